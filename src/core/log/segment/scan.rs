//! Walks over the batches of a segment file, header by header; the bodies are read only on
//! request.

use std::{io, sync::Arc};

use crate::base::{limits::BATCH_HEADER_BYTES, ports::File};
use crate::record::{BatchError, BatchHeader};

/// Bytes read at once when only headers are looked at.
pub(in crate::log) const HEADERS_WINDOW: usize = 8 << 10;

/// A walk from one batch boundary to the end.
#[derive(Debug)]
pub struct Scanner {
    file: Arc<dyn File>,
    pos: u64,
    end: u64,
    window: usize,
    may_wait: bool,
    from_tail: bool,
    buf: Vec<u8>,
    buf_at: u64,
}

impl Scanner {
    /// A walk over `file` from `pos` to `end`, which must be within the file. It reads `window` bytes at
    /// once, or a whole batch where its body is wanted.
    pub fn new(file: Arc<dyn File>, pos: u64, end: u64, window: usize) -> Self {
        Self {
            file,
            pos,
            end,
            window,
            may_wait: true,
            from_tail: false,
            buf: Vec::new(),
            buf_at: 0,
        }
    }

    /// Unless it `may_wait` for the disk, the walk fails with `WouldBlock` where it would.
    #[must_use]
    pub fn waits_if(self, may_wait: bool) -> Self {
        Self { may_wait, ..self }
    }

    /// Where it may not wait, the walk reads by [`File::read_tail`].
    #[must_use]
    pub fn with_tail_cache(self) -> Self {
        Self { from_tail: true, ..self }
    }

    /// Where the next batch begins, or the first bad one.
    pub fn pos(&self) -> u64 {
        self.pos
    }

    /// The next batch's position and header; `None` at the end. A batch that has no valid header
    /// or does not end within the file is the last item.
    ///
    /// # Errors
    /// The file cannot be read; `WouldBlock` if that would take the disk and the walk may not wait.
    pub fn next_batch(&mut self) -> io::Result<Option<Result<(u64, BatchHeader), BatchError>>> {
        let pos = self.pos;
        let left = self.end.saturating_sub(pos);
        if left == 0 {
            return Ok(None);
        }
        let need = BATCH_HEADER_BYTES.min(usize::try_from(left).unwrap_or(usize::MAX));
        let header = match BatchHeader::read(self.bytes(pos, need)?) {
            Ok(h) => h,
            Err(e) => return Ok(Some(Err(e))),
        };
        if header.size as u64 > left {
            let have = usize::try_from(left).unwrap_or(usize::MAX);
            return Ok(Some(Err(BatchError::Truncated { have, need: header.size })));
        }
        self.pos += header.size as u64;
        Ok(Some(Ok((pos, header))))
    }

    /// All bytes of a batch that [`Scanner::next_batch`] gave.
    ///
    /// # Errors
    /// As there.
    pub fn body(&mut self, pos: u64, header: &BatchHeader) -> io::Result<&[u8]> {
        self.bytes(pos, header.size)
    }

    fn bytes(&mut self, pos: u64, len: usize) -> io::Result<&[u8]> {
        let held = pos.checked_sub(self.buf_at).and_then(|at| usize::try_from(at).ok());
        let at = match held.filter(|at| at.saturating_add(len) <= self.buf.len()) {
            Some(at) => at,
            None => {
                let left = usize::try_from(self.end - pos).unwrap_or(usize::MAX);
                self.buf.resize(self.window.max(len).min(left), 0);
                self.buf_at = pos;
                match self.from_tail && !self.may_wait {
                    true => self.file.read_tail(&mut self.buf, pos)?,
                    false => self.file.read_exact_at_if(self.may_wait, &mut self.buf, pos)?,
                }
                0
            }
        };
        Ok(&self.buf[at..at + len])
    }
}
