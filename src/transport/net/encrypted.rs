//! Responses under TLS: what `sendfile` does for the others, one read into a buffer does here, from
//! which it is encrypted. Uses `writer`, `tls`.

use std::{cell::RefCell, io, io::IoSlice};

use tokio::net::TcpStream;

use super::{
    tls::Session,
    writer::{Flushed, Writer, short_file},
};
use crate::{sched::time_slice, wire::Chunk};

/// Bytes that are encrypted before they are sent: eight full records, which a core's own cache holds.
const STEP_BYTES: usize = 128 * 1024;

thread_local! {
    /// What was read of a file is encrypted at once: a thread needs one buffer for that.
    static READ: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl Writer {
    /// Encrypts and writes until all is written or the socket is full.
    ///
    /// # Errors
    /// As [`Writer::flush`].
    pub(super) fn flush_encrypted(
        &mut self,
        socket: &TcpStream,
        tls: &mut Session,
    ) -> io::Result<Flushed> {
        let before = self.written;
        loop {
            while tls.has_output() {
                match tls.send(socket) {
                    Ok(n) => self.written += n as u64,
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                        self.sealed = true;
                        return Ok(Flushed::Full);
                    }
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) => return Err(e),
                }
            }
            self.sealed = false;
            if self.queue.is_empty() {
                return Ok(Flushed::Done);
            }
            if self.written > before && time_slice::is_over() {
                return Ok(Flushed::SliceEnded);
            }
            if !self.encrypt_step(tls)? {
                return Ok(Flushed::Cold);
            }
        }
    }

    /// Encrypts the next bytes, so that a response's head and its records leave together. Whether
    /// there were any that are in memory.
    fn encrypt_step(&mut self, tls: &mut Session) -> io::Result<bool> {
        let mut room = STEP_BYTES;
        while room > 0 {
            self.join_short();
            let n = match self.queue.front() {
                None => break,
                Some(Chunk::Bytes(_)) => {
                    let (pieces, count) = self.pieces(room);
                    let pieces = pieces.get(..count).unwrap_or_default();
                    tls.encrypt(pieces)?;
                    let n = pieces.iter().map(|piece| piece.len()).sum();
                    self.take_memory(n);
                    n
                }
                Some(Chunk::File(_)) => match self.encrypt_file(room, tls) {
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                        return Ok(room < STEP_BYTES);
                    }
                    read => read?,
                },
            };
            room -= n;
        }
        Ok(true)
    }

    fn encrypt_file(&mut self, room: usize, tls: &mut Session) -> io::Result<usize> {
        let Some(Chunk::File(slice)) = self.queue.front() else { return Ok(0) };
        let n = READ.with_borrow_mut(|buffer| {
            buffer.resize(STEP_BYTES, 0);
            let step = buffer.get_mut(..room.min(slice.len)).unwrap_or_default();
            let n = slice.file.read_at_nowait(step, slice.pos)?;
            if n == 0 {
                return Err(short_file(slice));
            }
            tls.encrypt(&[IoSlice::new(step.get(..n).unwrap_or_default())])?;
            Ok(n)
        })?;
        self.take_file(n);
        Ok(n)
    }
}
