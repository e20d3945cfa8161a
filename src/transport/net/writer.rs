//! Responses into a socket: pieces in memory by vectored writes, long runs of files by `sendfile`,
//! short ones by a copy. Keeps its place when the socket is full. What is not in memory is read by another
//! thread first, so that who reads old records does not hold up the others.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
};

use bytes::{Buf as _, Bytes};
use tokio::net::TcpStream;

use super::{stream::write_now, system, tls::Session};
use crate::{
    base::{blocking, ports::FileSlice},
    sched::{cold, time_slice},
    wire::Chunk,
};

/// Pieces of memory in one write.
const PIECES_MAX: usize = 32;
/// Short pieces are joined up to this length.
const JOINED_BYTES_MAX: usize = 120 << 10;
/// Bytes of a file in one call, so that a disk that is slow does not hold a thread for long.
const FILE_STEP_BYTES: usize = 1 << 20;
/// Bytes of a file that are read ahead where they are not in memory.
const PREFETCH_BYTES: usize = 4 << 20;
/// Bytes that are copied at a time where there is no `sendfile`.
const COPY_STEP_BYTES: usize = 128 * 1024;
/// Bytes of memory in one write.
const WRITE_STEP_BYTES: usize = 256 * 1024;
const PAGE_BYTES: u64 = 4096;

/// How far a flush came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flushed {
    /// All is written.
    Done,
    /// The socket takes no more for now.
    Full,
    /// There is more to write, but others should run first.
    SliceEnded,
    /// The next bytes of a file are on disk only: [`Writer::warm`] waits for them.
    Cold,
}

/// What waits to be written.
#[derive(Debug, Default)]
pub(super) struct Writer {
    pub(super) queue: VecDeque<Chunk>,
    memory_bytes: usize,
    pub(super) written: u64,
    /// What remains of the bytes that were read ahead for the file in front.
    prefetched: usize,
    /// Encrypted bytes wait, too.
    pub(super) sealed: bool,
}

impl Writer {
    /// Adds the pieces of a response.
    pub(super) fn push(&mut self, chunks: Vec<Chunk>) {
        for chunk in chunks {
            let in_memory = |s: &FileSlice| {
                let (all, from) = (s.file.in_memory()?, usize::try_from(s.pos).ok()?);
                Some(all.slice_ref(all.get(from..from + s.len)?))
            };
            let chunk = match chunk {
                Chunk::File(slice) => in_memory(&slice).map_or(Chunk::File(slice), Chunk::Bytes),
                bytes => bytes,
            };
            if let Chunk::Bytes(b) = &chunk {
                self.memory_bytes += b.len();
            }
            if !chunk.is_empty() {
                self.queue.push_back(chunk);
            }
        }
    }

    /// Whether nothing waits.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty() && !self.sealed
    }

    /// Bytes of memory that wait.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Bytes written in all.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Writes until all is written or the socket is full.
    ///
    /// # Errors
    /// Those of the socket and the file; `UnexpectedEof` if a file is shorter than its slice. The
    /// connection cannot go on after any of them.
    pub(super) fn flush(
        &mut self,
        socket: &TcpStream,
        tls: Option<&mut Session>,
    ) -> io::Result<Flushed> {
        if let Some(tls) = tls {
            return self.flush_encrypted(socket, tls);
        }

        loop {
            self.join_short();
            let done = match self.queue.front() {
                None => return Ok(Flushed::Done),
                Some(Chunk::File(slice)) if is_cold(slice) => {
                    return Ok(Flushed::Cold);
                }
                Some(Chunk::Bytes(_)) => self.write_memory(socket),
                Some(Chunk::File(slice)) if slice.file.fd().is_some() => self.send_file(socket),
                Some(Chunk::File(_)) => self.load().map(|()| 0),
            };
            match done {
                Ok(n) => self.written += n as u64,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(Flushed::Full),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
            if !self.queue.is_empty() && time_slice::is_over() {
                return Ok(Flushed::SliceEnded);
            }
        }
    }

    /// Replaces the short pieces in front by one in memory, if some are of files. It ends before one
    /// that cannot be read at once, which `sendfile` then waits for or fails on.
    pub(super) fn join_short(&mut self) {
        let (mut len, mut count, mut has_file) = (0, 0, false);
        for chunk in self.queue.iter().take_while(|chunk| chunk.len() <= FileSlice::SHORT_BYTES) {
            if len + chunk.len() > JOINED_BYTES_MAX {
                break;
            }
            (len, count) = (len + chunk.len(), count + 1);
            has_file |= matches!(chunk, Chunk::File(_));
        }
        if !has_file {
            return;
        }
        let mut joined = Vec::with_capacity(len);
        while count > 0
            && let Some(chunk) = self.queue.front()
        {
            match chunk {
                Chunk::Bytes(bytes) => joined.extend_from_slice(bytes),
                Chunk::File(slice) => {
                    let start = joined.len();
                    joined.resize(start + slice.len, 0);
                    if slice.file.read_tail(joined.split_at_mut(start).1, slice.pos).is_err() {
                        joined.truncate(start);
                        break;
                    }
                    self.memory_bytes += slice.len;
                }
            }
            self.queue.pop_front();
            count -= 1;
        }
        if !joined.is_empty() {
            self.queue.push_front(Chunk::Bytes(joined.into()));
        }
    }

    /// Has the next bytes of the file in front read into memory, on a thread that may wait.
    ///
    /// # Errors
    /// Those of the file.
    pub(super) async fn warm(&mut self) -> io::Result<()> {
        let Some(Chunk::File(slice)) = self.queue.front() else { return Ok(()) };
        let (device, slice) = (cold::device_of(slice), slice.clone());
        // Where memory is short, pages are evicted before they are sent. They are not read ahead
        // twice: the copy makes progress even then, and no worker waits for the disk.
        let is_new = self.prefetched < slice.len.min(FILE_STEP_BYTES);
        let ahead = is_new.then_some(slice.len.min(PREFETCH_BYTES));
        let read = move || {
            ahead.map_or(Ok(()), |len| slice.file.prefetch(slice.pos, len))?;
            copy_step(&slice)
        };

        let bytes = cold::run(device, read).await?;
        self.prefetched = ahead.unwrap_or(self.prefetched);
        self.replace_file_start(bytes);
        Ok(())
    }

    /// The pieces of memory in front, as many as go into one write and up to `bytes` of them.
    pub(super) fn pieces(&self, mut bytes: usize) -> ([IoSlice<'_>; PIECES_MAX], usize) {
        let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
        let mut count = 0;
        for (piece, chunk) in pieces.iter_mut().zip(&self.queue) {
            let Chunk::Bytes(chunk) = chunk else { break };
            let now = chunk.get(..bytes.min(chunk.len())).unwrap_or_default();
            if now.is_empty() {
                break;
            }
            *piece = IoSlice::new(now);
            bytes -= now.len();
            count += 1;
        }
        (pieces, count)
    }

    fn write_memory(&mut self, socket: &TcpStream) -> io::Result<usize> {
        let (pieces, count) = self.pieces(WRITE_STEP_BYTES);
        // What a file follows waits for it, so that both leave in full segments.
        let more = self.queue.len() > count;
        let pieces = pieces.get(..count).unwrap_or_default();
        let n = write_now(socket, || system::send(socket, pieces, more))?;
        self.take_memory(n);
        Ok(n)
    }

    /// `n` bytes of the pieces in front are written.
    pub(super) fn take_memory(&mut self, mut n: usize) {
        self.memory_bytes -= n;
        while n > 0 {
            let Some(Chunk::Bytes(bytes)) = self.queue.front_mut() else { break };
            let now = n.min(bytes.len());
            bytes.advance(now);
            n -= now;
            if bytes.is_empty() {
                self.queue.pop_front();
            }
        }
    }

    fn send_file(&mut self, socket: &TcpStream) -> io::Result<usize> {
        let Some(Chunk::File(slice)) = self.queue.front_mut() else { return Ok(0) };
        let Some(fd) = slice.file.fd() else { return Ok(0) };
        let count = slice.len.min(FILE_STEP_BYTES);
        // Pages between the two that `is_cold` has probed can be missing.
        let send = || system::send_file(socket, fd, slice.pos, count);
        let n = write_now(socket, || blocking::call(send))?;
        if n == 0 {
            return Err(short_file(slice));
        }
        self.take_file(n);
        Ok(n)
    }

    /// `n` bytes of the file in front are written.
    pub(super) fn take_file(&mut self, n: usize) {
        let Some(Chunk::File(slice)) = self.queue.front_mut() else { return };
        slice.pos += n as u64;
        slice.len -= n;
        self.prefetched = self.prefetched.saturating_sub(n);
        if slice.len == 0 {
            self.queue.pop_front();
        }
    }

    /// Puts the next bytes of a file without a descriptor in front of the queue.
    fn load(&mut self) -> io::Result<()> {
        let Some(Chunk::File(slice)) = self.queue.front() else { return Ok(()) };
        self.replace_file_start(copy_step(slice)?);
        Ok(())
    }

    fn replace_file_start(&mut self, copy: Bytes) {
        self.take_file(copy.len());
        self.memory_bytes += copy.len();
        self.queue.push_front(Chunk::Bytes(copy));
    }
}

/// The first bytes of `slice`. It may wait for the disk.
fn copy_step(slice: &FileSlice) -> io::Result<Bytes> {
    let mut bytes = vec![0; slice.len.min(COPY_STEP_BYTES)];
    let count = slice.file.read_at(&mut bytes, slice.pos)?;
    if count == 0 {
        return Err(short_file(slice));
    }
    bytes.truncate(count);
    Ok(bytes.into())
}

/// Whether `sendfile` would have to wait for the disk, as far as both ends of its step show.
fn is_cold(slice: &FileSlice) -> bool {
    let last = slice.len.clamp(1, FILE_STEP_BYTES) as u64 - 1;
    let waits = |at| {
        let probe = slice.file.read_at_nowait(&mut [0], at);
        probe.is_err_and(|e| e.kind() == io::ErrorKind::WouldBlock)
    };
    slice.file.fd().is_some()
        && (waits(slice.pos) || (last >= PAGE_BYTES && waits(slice.pos + last)))
}

pub(super) fn short_file(slice: &FileSlice) -> io::Error {
    let text = format!(
        "unexpected end of file while sending {} + {} bytes of a response",
        slice.pos, slice.len
    );
    io::Error::new(io::ErrorKind::UnexpectedEof, text)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{
        base::ports::{Fs as _, OpenMode},
        testing::fs::SimFs,
    };

    /// The writer after joining a header and each of `slices` (position, length) of 100,000 bytes.
    fn joined(slices: &[(u64, usize)]) -> (Writer, Vec<u8>) {
        let content: Vec<u8> = (0..100_000).map(|n| (n % 251) as u8).collect();
        let file = SimFs::new(1).open(Path::new("/f"), OpenMode::Truncate).unwrap();
        file.write_all_at(&[&content], 0).unwrap();
        let mut writer = Writer::default();
        for &(pos, len) in slices {
            let slice = FileSlice { file: file.clone(), pos, len };
            writer.push(vec![Chunk::Bytes("head".into()), Chunk::File(slice)]);
        }
        writer.join_short();
        (writer, content)
    }

    fn lengths(writer: &Writer) -> Vec<usize> {
        writer.queue.iter().map(Chunk::len).collect()
    }

    #[test]
    fn short_slices_become_one_write_up_to_a_long_one() {
        let (writer, content) =
            joined(&[(7, 100), (900, 50), (0, FileSlice::SHORT_BYTES + 1), (5, 1)]);
        let want = [b"head", &content[7..107], b"head", &content[900..950], b"head"].concat();
        assert!(matches!(&writer.queue[0], Chunk::Bytes(bytes) if *bytes == want));
        assert_eq!(lengths(&writer), [162, FileSlice::SHORT_BYTES + 1, 4, 1]);
        assert_eq!(writer.memory_bytes(), 166);
    }

    #[test]
    fn a_slice_that_cannot_be_read_is_left_to_sendfile() {
        let (writer, _) = joined(&[(7, 100), (99_990, 50), (5, 1)]);
        assert_eq!(lengths(&writer), [108, 50, 4, 1]);
        assert_eq!(writer.memory_bytes(), 112);
    }

    #[test]
    fn joining_is_bounded() {
        let (writer, _) = joined(&[(0, 30_000); 20]);
        assert_eq!(writer.queue[0].len(), 4 * 30_004 + 4);
    }
}
