//! The fallbacks for `linux`, in POSIX calls.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    env,
    fs::{self, File},
    io,
    os::{
        fd::BorrowedFd,
        unix::{
            fs::{MetadataExt as _, OpenOptionsExt as _},
            net::SocketAddr,
        },
    },
    path::Path,
    time::UNIX_EPOCH,
};

use rustix::process::Signal;

use crate::base::ports::Volume;

/// `OPEN_MAX` of macOS, whose hard limit is "unlimited" but which may reject a higher soft one.
pub(crate) const OPEN_FILES_MAX: u64 = 10_240;

fn unsupported<T>(what: &str) -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, format!("{what} requires Linux")))
}

pub(crate) fn read_kernel_file(_: impl AsRef<Path>) -> io::Result<String> {
    unsupported("inspecting the system")
}

pub(crate) fn read_kernel_line(path: &str) -> io::Result<String> {
    read_kernel_file(path)
}

pub(crate) fn read_kernel_dir(_: impl AsRef<Path>) -> io::Result<fs::ReadDir> {
    unsupported("inspecting processes")
}

pub(crate) fn read_cached(_: &File, _: &mut [u8], _pos: u64) -> Option<io::Result<usize>> {
    None
}

pub(crate) fn evict(_: &File, _pos: u64, _len: u64) {}

pub(crate) fn bypass_cache(_: &File, _is_direct: bool) {}

pub(crate) fn reserve(_: &File, _pos: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync_all(file)
}

/// On macOS this survives a crash of the system, but not a power cut. `std` uses `F_FULLFSYNC`, which
/// flushes the whole drive for each file, and so stalls all the clusters of a test suite.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
}

/// On BSD both kinds of lock see each other, so a second would conflict with our own `flock`.
pub(crate) fn exclude_java(_: &File) -> io::Result<()> {
    Ok(())
}

pub(crate) fn cache_id(_: &Path) -> Option<String> {
    None
}

pub(crate) fn file_id(path: &Path) -> Option<String> {
    let file = fs::metadata(path).ok()?;
    let birth = file.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let birth = birth.unwrap_or_default();
    Some(format!("{} {}.{:09}", file.ino(), birth.as_secs(), birth.subsec_nanos()))
}

pub(crate) fn device_of(_: BorrowedFd<'_>) -> Option<u64> {
    None
}

pub(crate) fn overwrites_in_place(_: &Path) -> bool {
    false
}

pub(crate) fn volume(_: &Path) -> Option<Box<dyn Volume>> {
    None
}

pub(crate) fn with_temporary_file(
    using: impl FnOnce(&File, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let path = env::temp_dir().join(format!("vltava-{:032x}", rand::random::<u128>()));
    let explain = |e| io::Error::other(format!("cannot create {}: {e}", path.display()));
    let file =
        File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(explain)?;

    let used = using(&file, &path);
    let removed = fs::remove_file(&path);
    used.and(removed)
}

pub(crate) fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    unsupported("an abstract socket")
}

/// Not in `TMPDIR`, which on macOS leaves too little of an address's 104 bytes. With the user's id,
/// since only its owner can remove a stale socket.
pub(crate) fn marker_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(format!("/tmp/{name}.{}", rustix::process::geteuid().as_raw()))
}

pub(crate) fn switch_user(_uid: u32, _gid: u32, _groups: &[u32]) -> io::Result<()> {
    unsupported("switching from root to the owner of the files")
}

/// The reaper of `vltava dev` kills the nodes.
pub(crate) fn set_parent_death_signal(_: Signal) -> io::Result<()> {
    Ok(())
}
