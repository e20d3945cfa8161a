//! Files of the operating system, by `std` and `rustix`.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    fs,
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use rustix::fs::FlockOperation;

use super::{retrying::with_retries, system};
use crate::base::ports::{DirEntry, File, FileLock, Fs, OpenMode, Space, Volume};

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsFs;

impl OsFs {
    /// The whole content of what a person named, at most `max` bytes: a file, or a pipe such as a
    /// shell makes for `<(command)`.
    ///
    /// # Errors
    /// `FileTooLarge` if there is more than `max`.
    pub fn read_named(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        fs::File::open(path)?.take(max.saturating_add(1)).read_to_end(&mut out)?;
        if out.len() as u64 > max {
            let text = format!("the file is larger than {max} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }
        Ok(out)
    }
}

/// Lends `content` by a path, to a library that takes nothing else.
///
/// # Errors
/// The temporary file cannot be written, or those of `using`.
pub fn with_path(content: &[u8], using: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    system::with_temporary_file(|mut file, path| {
        file.write_all(content)?;
        using(path)
    })
}

/// Large enough for one request of a network volume, and small enough for the CPU's cache.
const PREFETCH_STEP_BYTES: usize = 256 << 10;

#[derive(Debug)]
struct OsFile(fs::File);

/// Waits where the system is short of memory, and calls again what was interrupted.
fn again<T>(what: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    with_retries(|| {}, what)
}

impl File for OsFile {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        again(|| self.0.read_at(buf, pos))
    }

    fn read_at_nowait(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        system::read_cached(&self.0, buf, pos).unwrap_or_else(|| self.read_at(buf, pos))
    }

    fn prefetch(&self, pos: u64, len: usize) -> io::Result<()> {
        // Sequential reads start the kernel's read-ahead, which uses large folios. That takes half
        // the CPU of `POSIX_FADV_WILLNEED`, which saves this copy but allocates page by page.
        let mut buf = vec![0; len.min(PREFETCH_STEP_BYTES)];
        let mut done = 0;
        while done < len {
            let step = buf.len().min(len - done);
            match self.read_at(&mut buf[..step], pos + done as u64)? {
                0 => break,
                read => done += read,
            }
        }
        Ok(())
    }

    fn evict(&self, pos: u64, len: u64) {
        system::evict(&self.0, pos, len);
    }

    fn bypass_cache(&self, is_direct: bool) {
        system::bypass_cache(&self.0, is_direct);
    }

    fn write_all_at(&self, parts: &[&[u8]], mut pos: u64) -> io::Result<()> {
        if let [one] = parts {
            // What was written before memory ran short is written again.
            return again(|| self.0.write_all_at(one, pos));
        }
        let mut left: &mut [_] = match parts {
            // A leader's append needs no allocation.
            [prefix, rest] => &mut [io::IoSlice::new(prefix), io::IoSlice::new(rest)],
            _ => &mut parts.iter().map(|p| io::IoSlice::new(p)).collect::<Vec<_>>(),
        };
        while left.iter().any(|s| !s.is_empty()) {
            // The kernel takes at most IOV_MAX parts a call.
            let take = left.len().min(1024);
            match again(|| Ok(rustix::io::pwritev(&self.0, &left[..take], pos)?))? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                n => {
                    io::IoSlice::advance_slices(&mut left, n);
                    pos += n as u64;
                }
            }
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        again(|| Ok(self.0.metadata()?.len()))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        again(|| self.0.set_len(len))
    }

    fn reserve(&self, pos: u64, len: u64) -> io::Result<()> {
        system::reserve(&self.0, pos, len)
    }

    fn is_sole(&self) -> bool {
        rustix::fs::flock(&self.0, FlockOperation::NonBlockingLockExclusive).is_ok()
    }

    fn sync(&self) -> io::Result<()> {
        // Never tried again, not even for want of memory: the system has given up what it could not
        // write.
        system::sync_data(&self.0)
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let at = self.0.metadata()?.modified()?;
        let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

#[derive(Debug)]
struct OsLock(#[expect(dead_code, reason = "held for its lock")] fs::File);

impl FileLock for OsLock {}

fn gone_is_fine(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

impl Fs for OsFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut o = fs::OpenOptions::new();
        o.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => _ = o.write(true),
            OpenMode::Create => _ = o.write(true).create(true).truncate(false),
            OpenMode::Truncate => _ = o.write(true).create(true).truncate(true),
        }
        let file = o.open(path)?;
        // For `is_sole`. A file system without such locks has nothing shown to be sole.
        let _ = rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared);
        Ok(Arc::new(OsFile(file)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut out = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            // Operators move partitions and segments to other disks and link them, and Kafka follows.
            let follow = |m: fs::Metadata| {
                if m.is_symlink() { fs::metadata(entry.path()).unwrap_or(m) } else { m }
            };
            match entry.metadata().map(follow) {
                Ok(m) => {
                    let len = if m.is_dir() { 0 } else { m.len() };
                    out.push(DirEntry { name, is_dir: m.is_dir(), len });
                }
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                Err(e) => return Err(e),
            }
        }
        out.sort();
        Ok(out)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match fs::metadata(path) {
            Ok(m) => {
                let len = if m.is_dir() { 0 } else { m.len() };
                Ok(Some(DirEntry { name, is_dir: m.is_dir(), len }))
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        gone_is_fine(fs::remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        gone_is_fine(fs::remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        system::sync_all(&fs::File::open(path)?)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(e)) => return Err(e),
        }
        system::exclude_java(&file)?;
        Ok(Box::new(OsLock(file)))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let s = rustix::fs::statvfs(path)?;
        Ok(space_of(s.f_frsize, s.f_blocks, s.f_bfree, s.f_bavail))
    }

    fn volume(&self, path: &Path) -> Option<Box<dyn Volume>> {
        system::volume(path)
    }

    fn cache_id(&self, path: &Path) -> Option<String> {
        system::cache_id(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        system::file_id(path)
    }

    fn device(&self, path: &Path) -> Option<u64> {
        fs::metadata(path).ok().map(|found| found.dev())
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path)
    }
}

/// The size of the file system that holds `path`. Unlike [`Space::total`], it includes the blocks
/// that are reserved for root.
///
/// # Errors
/// Those of `statvfs`.
pub fn disk_bytes(path: &Path) -> io::Result<u64> {
    let status = rustix::fs::statvfs(path)?;
    Ok(status.f_blocks.saturating_mul(status.f_frsize))
}

/// Blocks that are free but reserved for root do not count towards the size, as in the `Use%` of `df`.
/// Otherwise a large reserve makes an empty disk look full, and deleted topics are purged for it.
fn space_of(block_bytes: u64, blocks: u64, free: u64, available: u64) -> Space {
    let reserved = free.saturating_sub(available);
    Space {
        total: blocks.saturating_sub(reserved).saturating_mul(block_bytes),
        usable: available.saturating_mul(block_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_blocks_are_neither_used_nor_free() {
        assert_eq!(space_of(4096, 252, 202, 30), Space { total: 80 * 4096, usable: 30 * 4096 });
        assert_eq!(space_of(512, 100, 40, 40), Space { total: 100 * 512, usable: 40 * 512 });
        assert_eq!(space_of(1, 100, 3, 0), Space { total: 97, usable: 0 });
    }

    #[test]
    fn a_lent_path_has_the_content() {
        let mut read = Vec::new();
        with_path(b"list", |path| fs::read(path).map(|found| read = found)).unwrap();
        assert_eq!(read, b"list");
    }

    #[test]
    fn a_listing_follows_symbolic_links() {
        let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(elsewhere.path(), dir.path().join("t-0")).unwrap();
        assert!(OsFs.read_dir(dir.path()).unwrap()[0].is_dir);
    }
}
