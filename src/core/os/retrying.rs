//! A file system that waits where the system is short of descriptors or memory, or a call was
//! interrupted. That says nothing about a disk: whoever uses it may take every other error for one.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustix::io::Errno;

use crate::base::ports::{DirEntry, File, FileLock, Fs, OpenMode, Space, Volume};

/// Between two tries.
const PAUSE: Duration = Duration::from_millis(20);
/// After so many tries it is said.
const TRIES_SILENT: u32 = 50;

/// Whether `e` is about what the system has at the moment, not about a file or its disk.
#[must_use]
pub(crate) fn is_passing(e: &io::Error) -> bool {
    let passing = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR];
    let kind = matches!(e.kind(), io::ErrorKind::OutOfMemory | io::ErrorKind::Interrupted);
    kind || passing.iter().any(|p| e.raw_os_error() == Some(p.raw_os_error()))
}

/// Does `what` until it ends otherwise than for a passing reason; `relieve` is called before each new
/// try.
pub(super) fn with_retries<T>(
    relieve: impl Fn(),
    mut what: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut tries = 0;
    loop {
        match what() {
            Err(e) if is_passing(&e) => {
                relieve();
                if tries > 0 && e.kind() != io::ErrorKind::Interrupted {
                    std::thread::sleep(PAUSE);
                }
                tries += 1;
                if tries == TRIES_SILENT {
                    tracing::warn!("Retrying file I/O until the system has resources: {e}");
                }
            }
            done => return done,
        }
    }
}

/// See the file's head.
pub struct RetryingFs {
    fs: Arc<dyn Fs>,
    /// Lets go of descriptors that somebody can do without.
    relieve: Box<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for RetryingFs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PatientFs").field(&self.fs).finish()
    }
}

impl RetryingFs {
    /// `fs` with retries. `relieve` closes files that can be opened again.
    pub fn new(fs: Arc<dyn Fs>, relieve: impl Fn() + Send + Sync + 'static) -> Self {
        Self { fs, relieve: Box::new(relieve) }
    }

    fn with_retries<T>(&self, what: impl Fn(&dyn Fs) -> io::Result<T>) -> io::Result<T> {
        with_retries(&self.relieve, || what(&*self.fs))
    }
}

impl Fs for RetryingFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.with_retries(|fs| fs.open(path, mode))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with_retries(|fs| fs.create_dir_all(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.with_retries(|fs| fs.read_dir(path))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>> {
        self.with_retries(|fs| fs.stat(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_retries(|fs| fs.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.with_retries(|fs| fs.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with_retries(|fs| fs.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.with_retries(|fs| fs.sync_dir(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.with_retries(|fs| fs.lock(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.with_retries(|fs| fs.space(path))
    }

    fn volume(&self, path: &Path) -> Option<Box<dyn Volume>> {
        self.fs.volume(path)
    }

    fn cache_id(&self, path: &Path) -> Option<String> {
        self.fs.cache_id(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        self.fs.file_id(path)
    }

    fn device(&self, path: &Path) -> Option<u64> {
        self.fs.device(path)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.with_retries(|fs| fs.canonical(path))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::testing::fs::{Op, SimFs};

    #[test]
    fn what_passes_is_waited_for_and_the_rest_is_told() {
        let sim = SimFs::new(1);
        let relieved = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&relieved);
        let relieve = move || _ = count.fetch_add(1, Ordering::Relaxed);
        let fs = RetryingFs::new(Arc::new(sim.clone()), relieve);
        let root = Path::new("/");
        for kind in [io::ErrorKind::OutOfMemory, io::ErrorKind::Interrupted] {
            sim.fail_next(Op::ReadDir, "/", kind);
            assert!(fs.read_dir(root).unwrap().is_empty());
        }
        assert_eq!(relieved.load(Ordering::Relaxed), 2);
        sim.fail_next(Op::ReadDir, "/", io::ErrorKind::Other);
        assert!(fs.read_dir(root).is_err());
        for errno in [Errno::MFILE, Errno::NFILE] {
            assert!(is_passing(&errno.into()), "{errno}");
        }
        assert!(!is_passing(&Errno::IO.into()) && !is_passing(&Errno::NOSPC.into()));
    }
}
