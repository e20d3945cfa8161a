//! The port for writes that need no system call, and still survive the end of the process.

use std::{fmt, io, sync::Arc};

use super::ports::File;

/// The start of a file, mapped into memory.
pub trait Mapping: Send + fmt::Debug {
    /// Writes `parts` one after the other. They must end within the mapping.
    ///
    /// # Errors
    /// Only in the simulation. A real mapping ends the process instead.
    fn write(&mut self, pos: usize, parts: &[&[u8]]) -> io::Result<()>;

    /// Writes an aligned word, which a kill neither tears nor leaves without the earlier writes.
    ///
    /// # Errors
    /// As [`Mapping::write`]. Nothing is written then.
    fn commit(&mut self, pos: usize, word: [u8; 8]) -> io::Result<()>;
}

/// Maps so many bytes of a file that has them.
pub type Mapper = fn(&Arc<dyn File>, usize) -> io::Result<Box<dyn Mapping>>;
