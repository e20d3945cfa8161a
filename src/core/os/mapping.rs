//! Memory-mapped files.

use std::{io, path::Path, sync::Arc};

use vltava_mapping::MappedFile;

use super::system;
use crate::base::{mapping::Mapping, ports::File};

/// Whether a mapped write to allocated blocks needs no space there. On a file system that copies on
/// write, a full disk would end the process with SIGBUS. XFS does so for a file that `cp` has cloned.
#[must_use]
pub fn is_safe_in(directory: &Path) -> bool {
    system::overwrites_in_place(directory)
}

/// A [`Mapper`](crate::base::mapping::Mapper).
///
/// # Errors
/// Those of `mmap`.
pub fn map(file: &Arc<dyn File>, len: usize) -> io::Result<Box<dyn Mapping>> {
    let descriptor = file.fd().ok_or(io::ErrorKind::Unsupported)?;
    Ok(Box::new(MappedFile::new(descriptor, len)?))
}

impl Mapping for MappedFile {
    fn write(&mut self, mut pos: usize, parts: &[&[u8]]) -> io::Result<()> {
        for part in parts {
            Self::write(self, pos, part);
            pos += part.len();
        }
        Ok(())
    }

    fn commit(&mut self, pos: usize, word: [u8; 8]) -> io::Result<()> {
        Self::commit(self, pos, word);
        Ok(())
    }
}
