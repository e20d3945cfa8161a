//! [`Store`] over a directory that all brokers mount.
//!
//! A directory that is gone is not an empty bucket: every request then fails, and none creates it.
//! Nor is the mount point that an unmount leaves. A remount may change the directory's identity
//! too, so another directory is accepted if it has the owner objects.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::{runtime::Handle, task::spawn_blocking};

use super::{
    Call, Store, StoreError, Upload,
    cloud::{Cloud, failed},
    staged::Staged,
};
use crate::base::{blocking::Mutex, ports::Fs};

/// Linux's `NAME_MAX`.
const FILE_NAME_BYTES_MAX: usize = 255;
/// Every bucket that a cluster has used has this prefix.
const OWNERS: &str = "vltava/owner";

/// A directory's device, and its id there.
type Identity = (Option<u64>, Option<String>);

#[derive(Debug, Clone)]
struct Root {
    path: PathBuf,
    /// Where `path` led at the start, and where objects are still read.
    target: PathBuf,
    /// The path of [`OWNERS`].
    owners: PathBuf,
    /// The directory that was last seen with that prefix.
    used: Arc<Mutex<Option<Identity>>>,
    fs: Arc<dyn Fs>,
}

impl Root {
    /// Whether a directory that is no bucket has taken the place of one.
    fn is_replaced(&self) -> io::Result<bool> {
        let identify = || (self.fs.device(&self.target), self.fs.file_id(&self.target));
        let identity = identify();
        if self.used.lock().as_ref() == Some(&identity) {
            return Ok(false);
        }

        // A mount between the two calls would otherwise vouch for the mount point.
        if self.fs.stat(&self.owners)?.is_some() && identify() == identity {
            *self.used.lock() = Some(identity);
            return Ok(false);
        }
        Ok(self.used.lock().is_some())
    }

    fn check_mounted(&self) -> io::Result<()> {
        let why = match self.fs.canonical(&self.path) {
            Ok(target) if target == self.target => match self.is_replaced()? {
                true => "the bucket is no longer there: mount it, or restart the node",
                false => return Ok(()),
            },
            Ok(_) => "its link now leads to another directory: restore it, or restart the node",
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                "the directory does not exist: mount it"
            }
            Err(e) => return Err(e),
        };
        Err(io::Error::other(why))
    }

    /// Runs `work` off the runtime, for the object at `url`. Its result counts only if the
    /// directory was there before and after: a file that was not found may have gone with it.
    async fn run<T: Send + 'static>(
        &self,
        url: String,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let root = self.clone();
        let done = spawn_blocking(move || {
            root.check_mounted()?;
            let result = work(&root);
            root.check_mounted()?;
            result
        });
        done.await.unwrap_or_else(|e| Err(e.into())).map_err(|e| failed(url, &e))
    }
}

#[derive(Debug)]
pub(super) struct Directory {
    root: Root,
    /// Only reads. `object_store` would create a directory that is gone, and neither lists nor
    /// deletes the files that a killed upload leaves.
    reader: Cloud,
    /// A directory is read whole before it is filtered, so only one is at a time.
    listing: tokio::sync::Mutex<()>,
}

impl Directory {
    pub(super) fn new(path: PathBuf, fs: Arc<dyn Fs>, reader: Cloud) -> io::Result<Self> {
        let target = fs.canonical(&path)?;
        let owners = target.join(format!("{}{OWNERS}", reader.prefix));
        let root = Root { path, target, owners, used: Arc::default(), fs };
        Ok(Self { root, reader, listing: tokio::sync::Mutex::default() })
    }

    fn file_name(&self, name: &str) -> String {
        format!("{}{name}", self.reader.prefix)
    }

    /// Stages the object `name`, and passes it to `then`.
    async fn stage<T: Send + 'static>(
        &self,
        name: &str,
        then: impl FnOnce(Staged) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        // It rejects `..` and empty parts, which could lead out of the directory.
        let file = self.reader.path(name)?;
        let work = move |root: &Root| then(Staged::begin(&root.path, file.as_ref())?);
        self.root.run(self.url(name), work).await
    }
}

fn files_below(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<(String, u64)>> {
    let entries = match fs.read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        if entry.is_dir {
            let below = files_below(fs, &dir.join(&entry.name))?;
            names.extend(
                below.into_iter().map(|(name, len)| (format!("{}/{name}", entry.name), len)),
            );
        } else {
            names.push((entry.name, entry.len));
        }
    }
    Ok(names)
}

impl Store for Directory {
    fn url(&self, name: &str) -> String {
        self.reader.url(name)
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes> {
        Box::pin(async move {
            let found = self.reader.get(name, range.clone()).await;
            if found.is_ok() {
                return found;
            }

            // The directory may have been away for just that read.
            self.root.run(self.url(name), |_| Ok(())).await?;
            let found = self.reader.get(name, range).await;
            if found.is_err() {
                self.root.run(self.url(name), |_| Ok(())).await?;
            }
            found
        })
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        Box::pin(self.stage(name, move |mut staged| {
            staged.write(&content)?;
            staged.replace()
        }))
    }

    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        Box::pin(self.stage(name, move |mut staged| {
            staged.write(&content)?;
            staged.create()
        }))
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let staged = Some(self.stage(name, Ok).await?);
            Ok(Box::new(Pieces { root: self.root.clone(), url: self.url(name), staged }) as _)
        })
    }

    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        Box::pin(async move {
            let _guard = self.listing.lock().await;
            let file = self.file_name(prefix);
            let list = move |root: &Root| files_below(&*root.fs, &root.path.join(file));
            let files = self.root.run(self.url(prefix), list).await?;
            Ok(files.into_iter().filter(|(name, _)| wanted(name)).collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        Box::pin(async move {
            for name in &names {
                let file = self.file_name(name);
                let remove = move |root: &Root| root.fs.remove_file(&root.path.join(file));
                self.root.run(self.url(name), remove).await?;
            }
            Ok(())
        })
    }

    fn examine<'a>(&'a self, name: &'a str) -> Call<'a, Vec<String>> {
        Box::pin(async move {
            // A hard link never replaces a file, but some file systems have none.
            let created = self.create(name, Bytes::from_static(b"first")).await;
            let deleted = self.delete(vec![name.to_owned()]).await;
            created.and(deleted).map(|()| Vec::new())
        })
    }

    fn name_part_bytes_max(&self) -> usize {
        // The prefix has no slash, and is joined to the first part.
        FILE_NAME_BYTES_MAX.saturating_sub(self.reader.prefix.len())
    }
}

struct Pieces {
    root: Root,
    url: String,
    /// `None` after a write that failed or was cancelled.
    staged: Option<Staged>,
}

impl Pieces {
    fn take(&mut self) -> Result<Staged, StoreError> {
        self.staged.take().ok_or_else(|| StoreError::lost_piece(&self.url))
    }
}

impl Upload for Pieces {
    fn write(&mut self, piece: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            let mut staged = self.take()?;
            let write = move |_: &Root| staged.write(&piece).map(|()| staged);
            self.staged = Some(self.root.run(self.url.clone(), write).await?);
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Call<'static, ()> {
        Box::pin(async move {
            let staged = self.take()?;
            self.root.run(self.url.clone(), move |_| staged.replace()).await
        })
    }

    fn abort(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        let staged = self.staged.take();
        Box::pin(async move { _ = spawn_blocking(move || drop(staged)).await })
    }
}

impl Drop for Pieces {
    fn drop(&mut self) {
        // The removal of the file can block on a mount that hangs.
        if let (Some(staged), Ok(runtime)) = (self.staged.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(staged));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use object_store::local::LocalFileSystem;

    use super::*;
    use crate::os::OsFs;

    fn bucket(parent: &Path) -> (Arc<dyn Store>, PathBuf) {
        let root = parent.join("bucket");
        fs::create_dir_all(&root).unwrap();
        let reader = Cloud {
            client: Arc::new(LocalFileSystem::new_with_prefix(&root).unwrap()),
            base: format!("file://{}", root.display()),
            prefix: "p-".to_owned(),
            always_has_versions: false,
        };
        (Arc::new(Directory::new(root.clone(), Arc::new(OsFs), reader).unwrap()), root)
    }

    async fn names(store: &dyn Store) -> Vec<String> {
        store.list("a", &|_| true).await.unwrap()
    }

    #[tokio::test]
    async fn objects_are_whole_and_leave_no_other_file() {
        let parent = tempfile::tempdir().unwrap();
        let (store, root) = bucket(parent.path());

        for content in ["first", "second"] {
            store.put("a/b/put", content.into()).await.unwrap();
            store.create("a/b/created", content.into()).await.unwrap();
        }
        let mut uploads = Vec::new();
        for content in ["aborted", "finished"] {
            let mut upload = store.upload("a/upload").await.unwrap();
            upload.write("it ".into()).await.unwrap();
            upload.write(content.into()).await.unwrap();
            uploads.push(upload);
        }
        assert!(matches!(store.get("a/upload", None).await, Err(StoreError::Missing(_))));
        uploads.pop().unwrap().finish().await.unwrap();
        uploads.pop().unwrap().abort().await;
        assert_eq!(store.examine("a/trial").await, Ok(Vec::new()));

        assert_eq!(names(&*store).await, ["b/created", "b/put", "upload"]);
        assert_eq!(store.get("a/b/put", None).await.unwrap(), "second");
        assert_eq!(store.get("a/b/created", None).await.unwrap(), "first");
        assert_eq!(fs::read(root.join("p-a/upload")).unwrap(), b"it finished");
        assert!(store.put("a/../../outside", Bytes::new()).await.is_err());
    }

    #[tokio::test]
    async fn nothing_is_written_where_it_would_not_be_read() {
        let parent = tempfile::tempdir().unwrap();
        let link_to = |name: &str| {
            fs::create_dir(parent.path().join(name)).unwrap();
            std::os::unix::fs::symlink(name, parent.path().join("bucket")).unwrap();
        };
        link_to("old");
        let (store, root) = bucket(parent.path());
        store.put("a/put", Bytes::new()).await.unwrap();

        fs::remove_file(root).unwrap();
        link_to("new");

        let error = store.put("a/put", Bytes::new()).await.unwrap_err();
        assert!(error.to_string().contains("another directory"), "{error}");
    }

    #[tokio::test]
    async fn an_upload_does_not_create_a_directory_that_went_away_meanwhile() {
        let parent = tempfile::tempdir().unwrap();
        let (store, root) = bucket(parent.path());
        let mut upload = store.upload("a/segment").await.unwrap();
        upload.write("records".into()).await.unwrap();

        fs::rename(&root, parent.path().join("away")).unwrap();

        let errors = [
            upload.finish().await.unwrap_err(),
            store.put("a/put", Bytes::new()).await.unwrap_err(),
            store.get("a/put", None).await.unwrap_err(),
            store.list("a", &|_| true).await.unwrap_err(),
        ];
        for error in errors {
            assert!(error.to_string().contains("mount it"), "{error}");
        }
        // As a write that passed the check just before.
        assert!(Staged::begin(&root, "p-a/put").is_err());
        assert!(!root.exists());
    }

    #[tokio::test]
    async fn nothing_is_written_under_the_mount_point_of_an_unmounted_bucket() {
        let parent = tempfile::tempdir().unwrap();
        let (store, root) = bucket(parent.path());
        store.put("vltava/owner/1", Bytes::new()).await.unwrap();

        fs::rename(&root, parent.path().join("away")).unwrap();
        fs::create_dir(&root).unwrap();
        let error = store.put("a/segment", Bytes::new()).await.unwrap_err();
        assert!(error.to_string().contains("mount it"), "{error}");
        assert_eq!(root.read_dir().unwrap().count(), 0);

        // As a remount on another device.
        fs::create_dir_all(root.join("p-vltava/owner")).unwrap();
        store.put("a/segment", Bytes::new()).await.unwrap();
    }
}
