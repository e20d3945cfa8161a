//! [`Store`] over the `object_store` crate.

use std::{collections::BTreeMap, error::Error, io, ops::Range, path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use object_store::{GetOptions, ObjectStore, PutMode, PutOptions, buffered::BufWriter, path::Path};
use tokio::{io::AsyncWriteExt as _, task::spawn_blocking};

use super::{Call, Store, StoreError, Upload};
use crate::base::ports::Fs;

/// S3 needs at least 5 MiB.
const PART_BYTES: usize = 8 << 20;
/// The memory of one upload: a part on its way, and the next.
pub const UPLOAD_BYTES_MAX: usize = 2 * PART_BYTES;
/// The largest object that is read as a whole.
const WHOLE_BYTES_MAX: u64 = 1 << 30;
/// Error responses are XML documents.
const CAUSE_CHARS_MAX: usize = 600;

#[derive(Debug)]
pub(super) struct Cloud {
    pub(super) client: Arc<dyn ObjectStore>,
    /// The URL of the bucket.
    pub(super) base: String,
    pub(super) prefix: String,
    /// The crate neither lists nor deletes the files that a killed upload leaves in a directory.
    pub(super) directory: Option<(PathBuf, Arc<dyn Fs>)>,
    /// A directory is read whole before it is filtered, so only one is at a time.
    pub(super) listing: tokio::sync::Mutex<()>,
}

/// An error with its causes, on one line, and the fix if it is a known one.
fn describe(error: &(dyn Error + 'static)) -> String {
    let mut text = String::new();
    for cause in std::iter::successors(Some(error), |e| (*e).source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text += &format!("{}{cause}", if text.is_empty() { "" } else { ": " });
        }
    }
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let fix = if has(&["NoSuchBucket", "ContainerNotFound"]) {
        "the bucket does not exist: create it, or correct vltava.remote.storage.url. "
    } else if has(&["403 Forbidden", "401 Unauthorized"]) {
        "access is denied: check the credentials, the clock, and the permissions to get, put, list \
         and delete. "
    } else if has(&["PermanentRedirect", "AuthorizationHeaderMalformed", "redirect without"]) {
        "the bucket is in another region: set vltava.remote.storage.region. "
    } else if has(&["InvalidContentType"]) {
        "the server does not use TLS: check the scheme of vltava.remote.storage.endpoint. "
    } else if has(&["list request"]) && has(&["NoSuchKey", "invalid list response"]) {
        "check that vltava.remote.storage.endpoint names only the server, without the bucket. "
    } else if has(&["error sending request"]) {
        "the server is unreachable: check it, and vltava.remote.storage.endpoint. "
    } else {
        ""
    };
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    fix.chars().chain(line.chars().take(CAUSE_CHARS_MAX)).collect()
}

fn failed(url: String, error: &(dyn Error + 'static)) -> StoreError {
    StoreError::Failed(url, describe(error))
}

impl Cloud {
    fn path(&self, name: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|e| failed(self.url(name), &e))
    }

    fn error(&self, name: &str, error: &object_store::Error) -> StoreError {
        let (url, cause) = (self.url(name), describe(error));
        let is_short = ["416 Range", "InvalidRange", "Requested range was invalid", "Wanted range"];
        match error {
            object_store::Error::NotFound { .. } if !cause.starts_with("the bucket") => {
                StoreError::Missing(url)
            }
            _ if is_short.iter().any(|words| cause.contains(words)) => {
                StoreError::Corrupt(url, "it is truncated".to_owned())
            }
            _ => StoreError::Failed(url, cause),
        }
    }

    async fn write(&self, name: &str, content: Bytes, mode: PutMode) -> Result<(), StoreError> {
        self.check_mounted(name).await?;
        let options = PutOptions { mode, ..PutOptions::default() };
        match self.client.put_opts(&self.path(name)?, content.into(), options).await {
            Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => Ok(()),
            Err(e) => Err(failed(self.url(name), &e)),
        }
    }

    /// The crate would create a directory that is gone, and take its objects for missing.
    async fn check_mounted(&self, name: &str) -> Result<(), StoreError> {
        self.in_directory(name, |_, _| Ok(())).await.unwrap_or(Ok(()))
    }

    /// Runs `work` with the directory's path for `name`, if the store is a directory.
    async fn in_directory<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&dyn Fs, PathBuf) -> io::Result<T> + Send + 'static,
    ) -> Option<Result<T, StoreError>> {
        let (root, fs) = self.directory.clone()?;
        let path = root.join(format!("{}{name}", self.prefix));
        let done = spawn_blocking(move || match fs.stat(&root)? {
            Some(_) => work(&*fs, path),
            None => Err(io::Error::other("the directory does not exist: mount it")),
        });
        Some(done.await.unwrap_or_else(|e| Err(e.into())).map_err(|e| failed(self.url(name), &e)))
    }
}

fn files_below(fs: &dyn Fs, folder: PathBuf) -> io::Result<Vec<(String, u64)>> {
    let entries = match fs.read_dir(&folder) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        if entry.is_dir {
            let below = files_below(fs, folder.join(&entry.name))?;
            names.extend(
                below.into_iter().map(|(name, len)| (format!("{}/{name}", entry.name), len)),
            );
        } else {
            names.push((entry.name, entry.len));
        }
    }
    Ok(names)
}

impl Store for Cloud {
    fn url(&self, name: &str) -> String {
        format!("{}/{}{name}", self.base, self.prefix)
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes> {
        Box::pin(async move {
            if range.as_ref().is_some_and(Range::is_empty) {
                return Ok(Bytes::new());
            }
            let options = GetOptions { range: range.clone().map(Into::into), ..Default::default() };
            let found = self.client.get_opts(&self.path(name)?, options).await;
            if found.is_err() {
                self.check_mounted(name).await?;
            }
            let found = found.map_err(|e| self.error(name, &e))?;
            let size = found.meta.size;
            let corrupt = |why: String| Err(StoreError::Corrupt(self.url(name), why));
            match range {
                Some(range) if size < range.end => {
                    corrupt(format!("it is truncated to {size} bytes"))
                }
                None if size > WHOLE_BYTES_MAX => corrupt(format!("it has {size} bytes")),
                _ => found.bytes().await.map_err(|e| self.error(name, &e)),
            }
        })
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        Box::pin(self.write(name, content, PutMode::Overwrite))
    }

    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        Box::pin(self.write(name, content, PutMode::Create))
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        Box::pin(async move {
            self.check_mounted(name).await?;
            let writer =
                BufWriter::with_capacity(Arc::clone(&self.client), self.path(name)?, PART_BYTES);
            let writer = writer.with_max_concurrency(1);
            Ok(Box::new(Parts { writer, url: self.url(name) }) as _)
        })
    }

    fn sizes<'a>(
        &'a self,
        folder: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        Box::pin(async move {
            if self.directory.is_some() {
                let _turn = self.listing.lock().await;
                let files = self.in_directory(folder, files_below).await.transpose()?;
                return Ok(files.into_iter().flatten().filter(|(name, _)| wanted(name)).collect());
            }
            let (path, mut sizes) = (self.path(folder)?, BTreeMap::new());
            let (mut all, stem) = (self.client.list(Some(&path)), format!("{path}/"));
            while let Some(object) = all.next().await {
                let object = object.map_err(|e| failed(self.url(folder), &e))?;
                let name = object.location.as_ref().strip_prefix(&stem).filter(|name| wanted(name));
                sizes.extend(name.map(|name| (name.to_owned(), object.size)));
            }
            Ok(sizes)
        })
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        Box::pin(async move {
            if self.directory.is_some() {
                for name in &names {
                    self.in_directory(name, |fs, path| fs.remove_file(&path)).await.transpose()?;
                }
                return Ok(());
            }
            let paths = names.iter().map(|name| self.path(name)).collect::<Result<Vec<_>, _>>()?;
            let mut all = self.client.delete_stream(stream::iter(paths).map(Ok).boxed());
            while let Some(done) = all.next().await {
                let first = names.first().map_or("", String::as_str);
                match done.map_err(|e| self.error(first, &e)) {
                    Ok(_) | Err(StoreError::Missing(_)) => {}
                    Err(e) => return Err(e),
                }
            }
            Ok(())
        })
    }
}

struct Parts {
    writer: BufWriter,
    url: String,
}

impl Upload for Parts {
    fn write(&mut self, piece: Bytes) -> Call<'_, ()> {
        Box::pin(
            async move { self.writer.put(piece).await.map_err(|e| failed(self.url.clone(), &e)) },
        )
    }

    fn finish(mut self: Box<Self>) -> Call<'static, ()> {
        Box::pin(
            async move { self.writer.shutdown().await.map_err(|e| failed(self.url.clone(), &e)) },
        )
    }

    fn abort(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        // What stays is for the bucket's lifecycle rule.
        Box::pin(async move { _ = self.writer.abort().await })
    }
}
