//! The device that a file is on.

use std::os::fd::BorrowedFd;

use rustix::fs::{AtFlags, StatxFlags, makedev, statx};

/// Its number. Unlike `fstat`, this never waits for the server of a network file system.
#[must_use]
pub fn number(file: BorrowedFd<'_>) -> Option<u64> {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    let status = statx(file, c"", flags, StatxFlags::empty()).ok()?;
    Some(makedev(status.stx_dev_major, status.stx_dev_minor))
}
