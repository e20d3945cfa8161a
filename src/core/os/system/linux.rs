//! Linux's own calls for files and processes.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader},
    num::NonZeroU64,
    os::{
        fd::{AsRawFd as _, BorrowedFd},
        linux::net::SocketAddrExt as _,
        unix::{fs::FileExt as _, net::SocketAddr},
    },
    path::Path,
};

use rustix::{
    fs::{Advice, AtFlags, CWD, FlockOperation, MemfdFlags, Mode, OFlags, StatxFlags},
    io::Errno,
    process::{self, Gid, Signal, Uid},
    thread,
};

use crate::base::ports::Volume;

/// The soft limit of open files is raised no further.
pub(crate) const OPEN_FILES_MAX: u64 = u64::MAX;

/// `syncfs` reports every failed write since Linux 5.17 only.
const SYNCFS_SINCE: (u32, u32) = (5, 17);
/// Their magic numbers.
const EXT4_AND_XFS: [u64; 2] = [0xef53, 0x5846_5342];

/// The text of a file in `/proc` or `/sys`.
pub(crate) fn read_kernel_file(path: impl AsRef<Path>) -> io::Result<String> {
    fs::read_to_string(path)
}

/// Its first line.
pub(crate) fn read_kernel_line(path: &str) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(File::open(path)?).read_line(&mut line)?;
    Ok(line)
}

/// Lists a directory in `/proc`.
pub(crate) fn read_kernel_dir(path: impl AsRef<Path>) -> io::Result<fs::ReadDir> {
    fs::read_dir(path)
}

/// Reads only what is in the page cache. `None` if only an ordinary read is possible.
#[inline]
pub(crate) fn read_cached(file: &File, buf: &mut [u8], pos: u64) -> Option<io::Result<usize>> {
    let mut parts = [io::IoSliceMut::new(buf)];
    let flags = rustix::io::ReadWriteFlags::NOWAIT;
    match rustix::io::retry_on_intr(|| rustix::io::preadv2(file, &mut parts, pos, flags)) {
        // A file system without the probe, or qemu-user.
        Err(Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS) => None,
        read => Some(read.map_err(Into::into)),
    }
}

pub(crate) fn evict(file: &File, pos: u64, len: u64) {
    if let Some(len) = NonZeroU64::new(len) {
        // Without the hint the cached copy is read, which is still correct.
        let _ = rustix::fs::fadvise(file, pos, Some(len), Advice::DontNeed);
    }
}

pub(crate) fn bypass_cache(file: &File, is_direct: bool) {
    let flags = if is_direct { OFlags::DIRECT } else { OFlags::empty() };
    // The page cache only costs more.
    let _ = rustix::fs::fcntl_setfl(file, flags);
}

pub(crate) fn reserve(file: &File, pos: u64, len: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, pos, len)?)
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Adds to a `flock` the lock that Java takes, which does not see the first. Apache Kafka may run here.
pub(crate) fn exclude_java(file: &File) -> io::Result<()> {
    match rustix::fs::fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(io::ErrorKind::WouldBlock.into()),
        // A file system without them has nobody who holds one.
        Ok(()) | Err(Errno::NOLCK | Errno::OPNOTSUPP | Errno::INVAL) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

pub(crate) fn cache_id(path: &Path) -> Option<String> {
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

/// The inode number and the birth time.
pub(crate) fn file_id(path: &Path) -> Option<String> {
    let wanted = StatxFlags::INO | StatxFlags::BTIME;
    let file = rustix::fs::statx(CWD, path, AtFlags::empty(), wanted).ok()?;
    // Inode numbers are reused at once. Some file systems have no birth time.
    let has_birth = file.stx_mask & StatxFlags::BTIME.bits() != 0;
    let birth = has_birth.then_some((file.stx_btime.tv_sec, file.stx_btime.tv_nsec));
    let (seconds, nanos) = birth.unwrap_or_default();
    Some(format!("{} {seconds}.{nanos:09}", file.stx_ino))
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

pub(crate) fn device_of(file: BorrowedFd<'_>) -> Option<u64> {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    let status = rustix::fs::statx(file, c"", flags, StatxFlags::empty()).ok()?;
    Some(rustix::fs::makedev(status.stx_dev_major, status.stx_dev_minor))
}

fn is_ext4_or_xfs(path: &Path) -> bool {
    let kind = rustix::fs::statfs(path).ok().and_then(|stat| u64::try_from(stat.f_type).ok());
    kind.is_some_and(|kind| EXT4_AND_XFS.contains(&kind))
}

/// Whether the file system is known never to copy a block that is overwritten.
pub(crate) fn overwrites_in_place(directory: &Path) -> bool {
    is_ext4_or_xfs(directory) && try_clone(directory) == Err(Errno::OPNOTSUPP)
}

/// Clones a file without a name. `OPNOTSUPP` only if the file system has no reflinks.
fn try_clone(directory: &Path) -> Result<(), Errno> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let create = || rustix::fs::open(directory, flags, Mode::RUSR).map_err(|_| Errno::IO);
    rustix::fs::ioctl_ficlone(create()?, create()?)
}

pub(crate) fn volume(path: &Path) -> Option<Box<dyn Volume>> {
    OsVolume::open(path).map(|v| Box::new(v) as _)
}

#[derive(Debug)]
struct OsVolume {
    /// Held open: it remembers which failures were reported.
    dir: File,
    meminfo: File,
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
        let (dir, meminfo) = (File::open(path).ok()?, File::open("/proc/meminfo").ok()?);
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

/// Calls `using` with an empty, private file and a path to it, neither of which outlives the call.
pub(crate) fn with_temporary_file(
    using: impl FnOnce(&File, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let file = File::from(rustix::fs::memfd_create("vltava", MemfdFlags::CLOEXEC)?);
    using(&file, Path::new(&format!("/proc/self/fd/{}", file.as_raw_fd())))
}

/// The address of a Unix socket that has a name but no path.
pub(crate) fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The same address for every process that passes `name`.
pub(crate) fn marker_address(name: &str) -> io::Result<SocketAddr> {
    abstract_address(name.as_bytes())
}

/// Switches this thread, and those that it starts, for good.
pub(crate) fn switch_user(uid: u32, gid: u32, groups: &[u32]) -> io::Result<()> {
    thread::set_thread_groups(&groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
    thread::set_thread_gid(Gid::from_raw(gid))?;
    Ok(thread::set_thread_uid(Uid::from_raw(uid))?)
}

pub(crate) fn set_parent_death_signal(signal: Signal) -> io::Result<()> {
    Ok(process::set_parent_process_death_signal(Some(signal))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;
    use crate::{
        base::ports::{Fs as _, OpenMode},
        os::OsFs,
    };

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
}
