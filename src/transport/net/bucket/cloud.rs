//! [`Store`] over the `object_store` crate.

use std::{collections::BTreeMap, error::Error, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use object_store::{GetOptions, ObjectStore, PutMode, PutResult, buffered::BufWriter, path::Path};
use tokio::io::AsyncWriteExt as _;

use super::{
    Call, Store, StoreError, Upload,
    causes::{Cause, NO_CONDITIONAL_WRITES},
};

/// S3 needs at least 5 MiB.
const PART_BYTES: usize = 8 << 20;
/// The memory of one upload: a part on its way, and the next.
pub const UPLOAD_BYTES_MAX: usize = 2 * PART_BYTES;
/// The largest object that is read as a whole.
pub(super) const WHOLE_BYTES_MAX: u64 = 1 << 30;
/// Before the retries of a conditional write that met another operation on its key.
const CONFLICT_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];
const VERSIONED: &str = "the bucket is versioned, so it keeps deleted and expired records until a \
                         lifecycle rule expires noncurrent versions: check that it has one";

#[derive(Debug)]
pub(super) struct Cloud {
    pub(super) client: Arc<dyn ObjectStore>,
    /// The URL of the bucket.
    pub(super) base: String,
    pub(super) prefix: String,
    /// Google Cloud gives every object a version, even in a bucket that keeps no old ones.
    pub(super) always_has_versions: bool,
}

pub(super) fn failed(url: String, error: &(dyn Error + 'static)) -> StoreError {
    Cause::of(error).to_error(url)
}

impl Cloud {
    pub(super) fn path(&self, name: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|e| failed(self.url(name), &e))
    }

    fn error(&self, name: &str, error: &object_store::Error) -> StoreError {
        let (url, cause) = (self.url(name), Cause::of(error));
        match error {
            object_store::Error::NotFound { .. } if cause.is_about_object() => {
                StoreError::Missing(url)
            }
            _ if cause.is_deleted_already() => StoreError::Missing(url),
            _ if cause.is_beyond_end() => StoreError::Corrupt(url, "it is truncated".to_owned()),
            _ => cause.to_error(url),
        }
    }

    async fn exists(&self, path: &Path, version: Option<String>) -> bool {
        let options = GetOptions { head: true, version, ..GetOptions::default() };
        self.client.get_opts(path, options).await.is_ok()
    }

    /// As [`Store::create`]. `None` if the object existed.
    async fn write_new(&self, name: &str, content: Bytes) -> Result<Option<PutResult>, StoreError> {
        let path = self.path(name)?;
        let mut pauses = CONFLICT_PAUSES.into_iter();
        let error = loop {
            let put = self.client.put_opts(&path, content.clone().into(), PutMode::Create.into());
            let error = match put.await {
                Ok(written) => return Ok(Some(written)),
                Err(e) => e,
            };
            // The crate says so for every 409, whatever the conflict was.
            if !matches!(error, object_store::Error::AlreadyExists { .. }) {
                break error;
            }
            if self.exists(&path, None).await {
                return Ok(None);
            }
            match pauses.next() {
                Some(pause) => tokio::time::sleep(pause).await,
                None => break error,
            }
        };
        let cause = Cause::of(&error);
        let why = if cause.is_not_implemented() {
            format!("{NO_CONDITIONAL_WRITES}. {}", cause.details())
        } else {
            cause.describe()
        };
        Err(StoreError::Failed(self.url(name), why))
    }

    /// Creates an object twice. Returns its version.
    async fn check_create(&self, name: &str) -> Result<Option<String>, StoreError> {
        let written = self.write_new(name, Bytes::from_static(b"first")).await?;
        // If the first was retried after a lost response, it has found its own object.
        self.write_new(name, Bytes::from_static(b"second")).await?;
        if self.get(name, None).await? == "second" {
            return Err(StoreError::Failed(self.url(name), NO_CONDITIONAL_WRITES.to_owned()));
        }
        // S3 has this version while versioning is suspended.
        Ok(written.and_then(|written| written.version).filter(|version| version != "null"))
    }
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
        Box::pin(async move {
            let (path, mode) = (self.path(name)?, PutMode::Overwrite);
            let written = self.client.put_opts(&path, content.into(), mode.into()).await;
            written.map(drop).map_err(|e| failed(self.url(name), &e))
        })
    }

    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        Box::pin(async move { self.write_new(name, content).await.map(drop) })
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let writer =
                BufWriter::with_capacity(Arc::clone(&self.client), self.path(name)?, PART_BYTES);
            let writer = writer.with_max_concurrency(1);
            Ok(Box::new(Parts { writer, url: self.url(name), is_whole: true }) as _)
        })
    }

    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        Box::pin(async move {
            let (path, mut sizes) = (self.path(prefix)?, BTreeMap::new());
            let (mut all, stem) = (self.client.list(Some(&path)), format!("{path}/"));
            while let Some(object) = all.next().await {
                let object = object.map_err(|e| failed(self.url(prefix), &e))?;
                let name = object.location.as_ref().strip_prefix(&stem).filter(|name| wanted(name));
                sizes.extend(name.map(|name| (name.to_owned(), object.size)));
            }
            Ok(sizes)
        })
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        Box::pin(async move {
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

    fn examine<'a>(&'a self, name: &'a str) -> Call<'a, Vec<String>> {
        Box::pin(async move {
            let checked = self.check_create(name).await;
            let deleted = self.delete(vec![name.to_owned()]).await;
            let version = checked?;
            deleted?;
            let is_versioned = version.is_some()
                && (!self.always_has_versions || self.exists(&self.path(name)?, version).await);
            Ok(is_versioned.then(|| VERSIONED.to_owned()).into_iter().collect())
        })
    }
}

struct Parts {
    writer: BufWriter,
    url: String,
    /// The crate drops the piece of a write that fails or is cancelled, and would finish without.
    is_whole: bool,
}

impl Upload for Parts {
    fn write(&mut self, piece: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            if !std::mem::take(&mut self.is_whole) {
                return Err(StoreError::lost_piece(&self.url));
            }
            self.writer.put(piece).await.map_err(|e| failed(self.url.clone(), &e))?;
            self.is_whole = true;
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Call<'static, ()> {
        Box::pin(async move {
            if !self.is_whole {
                let error = StoreError::lost_piece(&self.url);
                self.abort().await;
                return Err(error);
            }
            self.writer.shutdown().await.map_err(|e| failed(self.url.clone(), &e))
        })
    }

    fn abort(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        // What stays is for the bucket's lifecycle rule.
        Box::pin(async move { _ = self.writer.abort().await })
    }
}
