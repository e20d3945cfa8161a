//! The device that a file is on.

use std::os::fd::BorrowedFd;

use super::system;

/// Its number. Unlike `fstat`, this never waits for the server of a network file system.
#[must_use]
pub fn number(file: BorrowedFd<'_>) -> Option<u64> {
    system::device_of(file)
}
