//! A mapping by ordinary writes, so that a simulated kill can come between any two of them.

use std::{io, sync::Arc};

use crate::base::{mapping::Mapping, ports::File};

#[derive(Debug)]
struct SimMapping {
    file: Arc<dyn File>,
    len: usize,
}

/// A [`Mapper`](crate::base::mapping::Mapper).
///
/// # Errors
/// None.
pub fn map(file: &Arc<dyn File>, len: usize) -> io::Result<Box<dyn Mapping>> {
    Ok(Box::new(SimMapping { file: Arc::clone(file), len }))
}

impl Mapping for SimMapping {
    fn write(&mut self, pos: usize, parts: &[&[u8]]) -> io::Result<()> {
        assert!(pos + parts.iter().map(|part| part.len()).sum::<usize>() <= self.len);
        self.file.write_all_at(parts, pos as u64)
    }

    fn commit(&mut self, pos: usize, word: [u8; 8]) -> io::Result<()> {
        let mut before = [0; 8];
        self.file.read_exact_at(&mut before, pos as u64)?;
        // An injected error leaves half of the write.
        self.write(pos, &[&word]).inspect_err(|_| _ = self.write(pos, &[&before]))
    }
}
