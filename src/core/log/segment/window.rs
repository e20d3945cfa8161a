//! Buffered reads of a file that may be shorter than it should be, or have bad sectors.

use std::{cell::Cell, io, mem::take, ops::Range, sync::Arc};

use crate::{
    base::ports::{File, FileSlice},
    record::batch::{Crc32c, crc32c},
};

/// Stands in for unreadable bytes. Not zero: batches end in zeros, and would still pass their CRC.
const FILLER: u8 = 0xa5;
const PAGE_BYTES: usize = 4096;
const READ_AHEAD_MIN: usize = 2 * PAGE_BYTES;
/// Small enough to stay in the CPU's cache between the copy and the checksum.
pub(in crate::log) const CHUNK_BYTES: usize = 64 << 10;

thread_local! {
    /// The buffer of the last window. A fetch opens one for each step, and would zero it each time.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// How a read treats the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) enum Access {
    /// Fails with `WouldBlock` instead of waiting.
    Cached,
    Blocking,
    /// Waits, and reads bad sectors as corrupt bytes, so that one does not fail the directory.
    Salvaging,
}

#[derive(Debug)]
pub(super) struct Window {
    pub(super) file: Arc<dyn File>,
    /// The length that the file should have.
    size: u64,
    /// No byte exists from here on.
    pub(super) eof: u64,
    pub(super) read_ahead: usize,
    /// Bytes from here on will hardly be needed, and get the minimum read-ahead.
    pub(super) horizon: u64,
    access: Access,
    /// Begins with the bytes of `cached`. The rest may be of another file.
    buf: Vec<u8>,
    cached: Range<u64>,
}

impl Drop for Window {
    fn drop(&mut self) {
        if (1..=CHUNK_BYTES).contains(&self.buf.len()) {
            // It fails only while the thread ends.
            _ = SPARE.try_with(|spare| spare.set(take(&mut self.buf)));
        }
    }
}

impl Window {
    pub(super) fn new(file: Arc<dyn File>, size: u64, access: Access) -> Self {
        Self {
            file,
            size,
            eof: size,
            read_ahead: READ_AHEAD_MIN,
            horizon: size,
            access,
            buf: Vec::new(),
            cached: 0..0,
        }
    }

    /// `len` bytes from `pos`; fewer at the end.
    pub(super) fn bytes(&mut self, pos: u64, len: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.size.saturating_sub(pos)).unwrap_or(usize::MAX);
        let len = len.min(left);
        if pos < self.cached.start || pos + len as u64 > self.cached.end {
            let useful = usize::try_from(self.horizon.saturating_sub(pos)).unwrap_or(usize::MAX);
            let ahead = self.read_ahead.min(useful).max(READ_AHEAD_MIN);
            self.fill(pos, len.max(ahead).min(left))?;
        }
        Ok(&self.buf[(pos - self.cached.start) as usize..][..len])
    }

    /// The file's bytes from `pos` on that are in the buffer.
    pub(super) fn buffered(&self, pos: u64) -> &[u8] {
        let (start, end) = (self.cached.start, self.cached.end.min(self.eof));
        match (start..end).contains(&pos) {
            true => &self.buf[(pos - start) as usize..(end - start) as usize],
            false => &[],
        }
    }

    /// Whether `range` has the CRC-32C `crc`. Memory does not grow with a corrupt length.
    pub(super) fn has_crc(&mut self, range: Range<u64>, crc: u32) -> io::Result<bool> {
        let mut pos = range.start;
        if self.cached.start <= pos && range.end <= self.cached.end {
            return Ok(crc32c(self.bytes(pos, (range.end - pos) as usize)?) == crc);
        }
        let mut sum = Crc32c::default();
        while pos < range.end.min(self.eof) {
            let stop =
                if self.cached.contains(&pos) { self.cached.end } else { pos + CHUNK_BYTES as u64 };
            let stop = stop.min(range.end);
            sum.update(self.bytes(pos, (stop - pos) as usize)?);
            pos = stop;
        }
        Ok(sum.matches(crc))
    }

    /// `len` bytes from where the last read began.
    pub(super) fn ahead(&self, len: usize) -> FileSlice {
        let pos = self.cached.start;
        let left = usize::try_from(self.size.saturating_sub(pos)).unwrap_or(usize::MAX);
        FileSlice { file: Arc::clone(&self.file), pos, len: len.min(left) }
    }

    fn fill(&mut self, pos: u64, len: usize) -> io::Result<()> {
        self.cached = pos..pos;
        if self.buf.is_empty() {
            self.buf = SPARE.try_with(Cell::take).unwrap_or_default();
        }
        if self.buf.len() < len {
            self.buf = vec![0; len];
        }
        let (mut done, mut step) = (0, len);
        while done < len {
            let at = pos + done as u64;
            let part = &mut self.buf[done..len.min(done + step)];
            let read = match self.access {
                Access::Cached => self.file.read_at_nowait(part, at),
                Access::Blocking | Access::Salvaging => self.file.read_at(part, at),
            };
            match read {
                // Some kernels return 0 instead of EAGAIN from a read that must not wait.
                Ok(0) if self.access == Access::Cached && at < self.file.len()? => {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Ok(0) => {
                    self.eof = self.eof.min(at);
                    self.buf[done..len].fill(FILLER);
                    break;
                }
                Ok(n) => done += n,
                Err(e) if self.access != Access::Salvaging => return Err(e),
                Err(_) if step > PAGE_BYTES => step = PAGE_BYTES,
                Err(_) => {
                    part.fill(FILLER);
                    done += part.len();
                }
            }
        }
        self.cached.end = pos + len as u64;
        Ok(())
    }
}
