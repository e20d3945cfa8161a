//! Files of the operating system, by `std` and `rustix`.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    fs,
    io::{self, Read as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::FileExt as _,
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use rustix::{
    fs::{FlockOperation, OFlags},
    io::Errno,
};

use super::patient::patiently;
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

#[derive(Debug)]
struct OsFile(fs::File);

/// Waits where the system is short of memory, and calls again what was interrupted.
fn again<T>(what: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    patiently(|| {}, what)
}

impl File for OsFile {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        again(|| self.0.read_at(buf, pos))
    }

    fn read_at_nowait(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        let mut parts = [io::IoSliceMut::new(buf)];
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        match rustix::io::retry_on_intr(|| rustix::io::preadv2(&self.0, &mut parts, pos, flags)) {
            Ok(n) => Ok(n),
            // A file system without the probe, or qemu-user: an ordinary read is all there is.
            Err(Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS) => self.read_at(&mut parts[0], pos),
            Err(e) => Err(e.into()),
        }
    }

    fn prefetch(&self, pos: u64, len: usize) -> io::Result<()> {
        let ahead = std::num::NonZeroU64::new(len as u64 * 2);
        rustix::fs::fadvise(&self.0, pos, ahead, rustix::fs::Advice::WillNeed)?;
        // The advice only begins to read: the last byte is there when the rest is, or nearly.
        for at in [pos, pos + len.saturating_sub(1) as u64] {
            self.read_at(&mut [0], at)?;
        }
        Ok(())
    }

    fn evict(&self, pos: u64, len: u64) {
        if let Some(len) = std::num::NonZeroU64::new(len) {
            // Without the hint the cached copy is read, which is still correct.
            let _ = rustix::fs::fadvise(&self.0, pos, Some(len), rustix::fs::Advice::DontNeed);
        }
    }

    fn bypass_cache(&self, is_direct: bool) {
        let flags = if is_direct { OFlags::DIRECT } else { OFlags::empty() };
        // The page cache only costs more.
        let _ = rustix::fs::fcntl_setfl(&self.0, flags);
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
        Ok(rustix::fs::fallocate(&self.0, rustix::fs::FallocateFlags::KEEP_SIZE, pos, len)?)
    }

    fn is_sole(&self) -> bool {
        rustix::fs::flock(&self.0, FlockOperation::NonBlockingLockExclusive).is_ok()
    }

    fn sync(&self) -> io::Result<()> {
        // Never tried again, not even for want of memory: the system has given up what it could not
        // write.
        self.0.sync_data()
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

/// `syncfs` tells every failed write since Linux 5.17 only.
const SYNCFS_SINCE: (u32, u32) = (5, 17);
/// Their magic numbers.
const EXT4_AND_XFS: [u64; 2] = [0xef53, 0x5846_5342];

pub(super) fn is_ext4_or_xfs(path: &Path) -> bool {
    let kind = rustix::fs::statfs(path).ok().and_then(|stat| u64::try_from(stat.f_type).ok());
    kind.is_some_and(|kind| EXT4_AND_XFS.contains(&kind))
}

/// Identifies a mounted ext4 or XFS until its last mount ends. A mount's own id would not do: systemd
/// and container runtimes give each start new mounts of the same page cache. The file system's
/// directory in sysfs lives as long as that cache, and sysfs does not reuse inode numbers.
fn superblock_id(major: u32, minor: u32) -> Option<u64> {
    let device = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = device.file_name()?;
    let stat = |kind| rustix::fs::stat(Path::new(kind).join(name)).ok();
    ["/sys/fs/ext4", "/sys/fs/xfs"].into_iter().find_map(stat).map(|stat| stat.st_ino)
}

#[derive(Debug)]
struct OsVolume {
    /// Held open: it remembers which failures were told.
    dir: fs::File,
    meminfo: fs::File,
}

impl OsVolume {
    fn open(path: &Path) -> Option<Self> {
        let system = rustix::system::uname();
        let mut release = system.release().to_str().ok()?.split(['.', '-']).map(str::parse);
        let version = (release.next()?.ok()?, release.next()?.ok()?);
        // Only these are known to sync all there is.
        if version < SYNCFS_SINCE || !is_ext4_or_xfs(path) {
            return None;
        }
        let (dir, meminfo) = (fs::File::open(path).ok()?, fs::File::open("/proc/meminfo").ok()?);
        Some(Self { dir, meminfo })
    }
}

impl Volume for OsVolume {
    fn sync(&self) -> io::Result<()> {
        rustix::io::retry_on_intr(|| rustix::fs::syncfs(&self.dir))?;
        // Without a journal ext4 empties the device's cache before it writes the inodes: once more.
        self.dir.sync_all()
    }

    fn dirty(&self) -> io::Result<u64> {
        let mut text = [0; 4096];
        let len = self.meminfo.read_at(&mut text, 0)?;
        let text = std::str::from_utf8(text.get(..len).unwrap_or_default());
        dirty_bytes(text.unwrap_or_default()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

/// What `/proc/meminfo` says of pages that wait to be written.
fn dirty_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("Dirty:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.saturating_mul(1024))
}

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
        fs::File::open(path)?.sync_all()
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
        // Java takes a lock of the other kind, which does not see the first. Apache Kafka may run here.
        match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::AGAIN | Errno::ACCESS) => Err(io::ErrorKind::WouldBlock.into()),
            // A file system without them has nobody who holds one.
            Ok(()) | Err(Errno::NOLCK | Errno::OPNOTSUPP | Errno::INVAL) => {
                Ok(Box::new(OsLock(file)))
            }
            Err(e) => Err(e.into()),
        }
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let s = rustix::fs::statvfs(path)?;
        Ok(space_of(s.f_frsize, s.f_blocks, s.f_bfree, s.f_bavail))
    }

    fn volume(&self, path: &Path) -> Option<Box<dyn Volume>> {
        OsVolume::open(path).map(|v| Box::new(v) as _)
    }

    fn cache_id(&self, path: &Path) -> Option<String> {
        use rustix::fs::{AtFlags, CWD, StatxFlags};
        // STATX_MNT_ID_UNIQUE, since Linux 6.8. Older kernels return an id that a remount may reuse.
        let wanted = StatxFlags::from_bits_retain(0x4000) | StatxFlags::MNT_ID;
        let mount = rustix::fs::statx(CWD, path, AtFlags::empty(), wanted).ok()?;
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        if mount.stx_mask & wanted.bits() == 0 {
            return None;
        }

        Some(match superblock_id(mount.stx_dev_major, mount.stx_dev_minor) {
            Some(superblock) => format!("{} sb{superblock}", boot.trim()),
            None => format!("{} {}", boot.trim(), mount.stx_mnt_id),
        })
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        use rustix::fs::{AtFlags, CWD, StatxFlags};
        let wanted = StatxFlags::INO | StatxFlags::BTIME;
        let file = rustix::fs::statx(CWD, path, AtFlags::empty(), wanted).ok()?;
        // Inode numbers are reused at once. Some file systems have no birth time.
        let has_birth = file.stx_mask & StatxFlags::BTIME.bits() != 0;
        let birth = has_birth.then_some((file.stx_btime.tv_sec, file.stx_btime.tv_nsec));
        let (seconds, nanos) = birth.unwrap_or_default();
        Some(format!("{} {seconds}.{nanos:09}", file.stx_ino))
    }

    fn device(&self, path: &Path) -> Option<u64> {
        rustix::fs::stat(path).ok().map(|stat| stat.st_dev)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path)
    }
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
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn reserved_blocks_are_neither_used_nor_free() {
        assert_eq!(space_of(4096, 252, 202, 30), Space { total: 80 * 4096, usable: 30 * 4096 });
        assert_eq!(space_of(512, 100, 40, 40), Space { total: 100 * 512, usable: 40 * 512 });
        assert_eq!(space_of(1, 100, 3, 0), Space { total: 97, usable: 0 });
    }

    #[test]
    fn space_that_is_set_aside_shows_in_no_length_and_is_given_back() {
        let path = std::env::temp_dir().join(format!("vltava-reserve-{}", std::process::id()));
        let file = OsFs.open(&path, OpenMode::Truncate).unwrap();
        let kib = || fs::metadata(&path).unwrap().blocks() / 2;
        file.write_all_at(&[b"some"], 0).unwrap();
        file.reserve(4, 1 << 20).unwrap();
        assert!(file.len().unwrap() == 4 && kib() >= 1024);
        file.set_len(4).unwrap();
        assert!(file.len().unwrap() == 4 && kib() < 100);
        fs::remove_file(&path).unwrap();
    }

    #[test]
    fn what_waits_to_be_written() {
        let text = "MemFree:  9 kB\nDirty:              7200 kB\nWriteback:  0 kB\n";
        assert_eq!(dirty_bytes(text), Some(7200 * 1024));
        assert_eq!(dirty_bytes("MemFree: 9 kB\n"), None);
    }

    #[test]
    fn a_listing_follows_symbolic_links() {
        let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(elsewhere.path(), dir.path().join("t-0")).unwrap();
        assert!(OsFs.read_dir(dir.path()).unwrap()[0].is_dir);
    }
}
