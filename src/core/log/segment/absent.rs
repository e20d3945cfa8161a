//! Stands in for a deleted file of a segment while the disk is too full to create it again. A read
//! then finds the loss, and the replica is reported as corrupt instead of failing with "no space".

use std::io;

use crate::base::ports::File;

/// An empty file that cannot grow.
#[derive(Debug)]
pub(in crate::log) struct Absent;

impl File for Absent {
    fn read_at(&self, _buf: &mut [u8], _pos: u64) -> io::Result<usize> {
        Ok(0)
    }

    fn write_all_at(&self, _parts: &[&[u8]], _pos: u64) -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    /// Truncation and retention must work on a full disk.
    fn set_len(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        Err(io::ErrorKind::StorageFull.into())
    }
}
