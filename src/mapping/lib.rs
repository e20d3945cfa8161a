//! Writes to a memory-mapped file: the only unsafe code of Vltava.
//!
//! Another process can change a file, so no reference to the mapped bytes is ever made, and nothing
//! is read from them. If the kernel cannot back a page, a write ends the process with SIGBUS.

use std::{
    io,
    os::fd::{AsRawFd as _, BorrowedFd},
    sync::atomic::{AtomicU64, Ordering},
};

use memmap2::{MmapOptions, MmapRaw};

/// The start of a file. What is written survives the end of the process, as with `write`.
#[derive(Debug)]
pub struct MappedFile(MmapRaw);

impl MappedFile {
    /// Maps `len` bytes, which the file must have.
    ///
    /// # Errors
    /// Those of `mmap`.
    pub fn new(file: BorrowedFd<'_>, len: usize) -> io::Result<Self> {
        MmapOptions::new().len(len).map_raw(file.as_raw_fd()).map(Self)
    }

    fn pointer(&mut self, pos: usize, len: usize) -> *mut u8 {
        let fits = pos.checked_add(len).is_some_and(|end| end <= self.0.len());
        assert!(fits, "{len} bytes at {pos} exceed a mapping of {}", self.0.len());
        self.0.as_mut_ptr().wrapping_add(pos)
    }

    /// # Panics
    /// If `bytes` end outside the mapping.
    #[inline]
    pub fn write(&mut self, pos: usize, bytes: &[u8]) {
        let target = self.pointer(pos, bytes.len());
        // SAFETY: The range is mapped and writable. `bytes` cannot overlap it, as nothing refers to it.
        unsafe { target.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) }
    }

    /// Writes `word` in one piece, after all earlier writes.
    ///
    /// # Panics
    /// If `pos` is not a multiple of 8, or is outside the mapping.
    #[inline]
    pub fn commit(&mut self, pos: usize, word: [u8; 8]) {
        let target = self.pointer(pos, word.len()).cast::<u64>();
        assert!(target.is_aligned(), "{pos} is not aligned");
        // SAFETY: The word is mapped, writable and aligned, and `&mut self` excludes other accesses.
        unsafe { AtomicU64::from_ptr(target) }.store(u64::from_ne_bytes(word), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::os::{fd::AsFd as _, unix::fs::FileExt as _};

    use super::*;

    fn mapped() -> (std::fs::File, MappedFile) {
        let file = tempfile::tempfile().unwrap();
        file.set_len(16).unwrap();
        let mapped = MappedFile::new(file.as_fd(), 16).unwrap();
        (file, mapped)
    }

    #[test]
    fn the_file_has_what_is_written() {
        let (file, mut mapped) = mapped();
        mapped.write(13, b"end");
        mapped.commit(0, *b"12345678");

        let mut content = [0; 16];
        file.read_exact_at(&mut content, 0).unwrap();
        assert_eq!(&content, b"12345678\0\0\0\0\0end");
    }

    #[test]
    #[should_panic(expected = "exceed a mapping")]
    fn a_write_beyond_the_end_panics() {
        mapped().1.write(14, b"end");
    }

    #[test]
    #[should_panic(expected = "not aligned")]
    fn an_unaligned_word_panics() {
        mapped().1.commit(4, [0; 8]);
    }
}
