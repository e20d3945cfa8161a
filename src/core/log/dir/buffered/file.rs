//! A segment's file with its buffered appends: to a reader, they are the end of the file.

use std::{fmt, io, os::fd::BorrowedFd, sync::Arc};

use super::{AppendBuffers, format::checksum};
use crate::{
    base::{
        blocking::{Mutex, MutexGuard},
        ports::{File, Space},
    },
    log::dir::{
        LogDir,
        journal::{Anchor, format},
        space::Grant,
        stall::{Kind, Monitor},
    },
};

/// A file ends after so many flush cycles in a row with fewer appends than are worth buffering.
const IDLE_CYCLES_MAX: u32 = 20;
const APPENDS_MIN: u32 = 2;
/// Space is preallocated for so many periods like the last, and renewed when half of it is used.
const PERIODS_AHEAD: u64 = 32;
const AHEAD_BYTES_MIN: u64 = 256 << 10;
const AHEAD_BYTES_MAX: u64 = 16 << 20;

/// What became of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) enum Appended {
    Buffered,
    /// It is to be written to this file.
    Declined,
    /// The file holds nothing, and never will again.
    Ended,
}

#[derive(Default)]
struct State {
    /// They belong at `start`, and the file has all before.
    buffered: Vec<u8>,
    start: u64,
    /// No byte beyond this position is buffered.
    allocated: u64,
    /// `fallocate` is running, and a write would wait for it.
    is_allocating: bool,
    /// It holds no further append.
    is_closed: bool,
    /// That of its lane, when it took the last record of this file.
    generation: Option<u32>,
    head: Vec<u8>,
    /// Since the last flush cycle, which found the file ending at `end_at_cycle`.
    appends: u32,
    end_at_cycle: u64,
    idle_cycles: u32,
}

impl State {
    const fn end(&self) -> u64 {
        self.start + self.buffered.len() as u64
    }
}

pub(in crate::log) struct BufferedFile {
    file: Arc<dyn File>,
    monitor: Arc<Monitor>,
    /// The name of the partition's directory.
    partition: String,
    lane: usize,
    write_bytes: usize,
    /// Held while the file is preallocated or truncated. Taken before `state`.
    grant: Mutex<Option<Grant>>,
    /// Held during a write.
    state: Mutex<State>,
}

impl fmt::Debug for BufferedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HeldFile").field(&self.file).finish()
    }
}

impl BufferedFile {
    pub(super) fn new(
        file: Arc<dyn File>,
        monitor: Arc<Monitor>,
        partition: String,
        lane: usize,
        size: u64,
        write_bytes: usize,
    ) -> Self {
        let state = Mutex::new(State { start: size, end_at_cycle: size, ..State::default() });
        Self { file, monitor, partition, lane, write_bytes, grant: Mutex::default(), state }
    }

    /// The holder may hang on a stalled disk, which the monitor must know of its waiters too.
    fn lock<'a, T>(&self, mutex: &'a Mutex<T>) -> MutexGuard<'a, T> {
        mutex.try_lock().unwrap_or_else(|| self.monitor.track(Kind::Other, || mutex.lock()))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.lock(&self.state)
    }

    /// Holds the batches in `parts`, which follow `anchor` at the end of the file.
    ///
    /// # Errors
    /// Those of writing out earlier appends. This one is not buffered then.
    pub(in crate::log) fn append(
        &self,
        buffers: &AppendBuffers,
        anchor: &Anchor,
        parts: &[&[u8]],
    ) -> io::Result<Appended> {
        // A mapped write waits for a frozen file system, but shows no progress of the disk.
        self.monitor
            .track(Kind::Probe, || self.buffer(&mut self.state.lock(), buffers, anchor, parts))
    }

    fn buffer(
        &self,
        state: &mut State,
        buffers: &AppendBuffers,
        anchor: &Anchor,
        parts: &[&[u8]],
    ) -> io::Result<Appended> {
        if state.is_closed {
            return Ok(if state.buffered.is_empty() {
                Appended::Ended
            } else {
                Appended::Declined
            });
        }
        state.appends = state.appends.saturating_add(1);

        let len: usize = parts.iter().map(|part| part.len()).sum();
        if anchor.end() != state.end() || state.end() + len as u64 > state.allocated {
            return Ok(Appended::Declined);
        }
        if state.buffered.len() + len > self.write_bytes && !state.is_allocating {
            self.write_buffered(state)?;
        }

        let before = state.buffered.len();
        parts.iter().for_each(|part| state.buffered.extend_from_slice(part));
        state.head.clear();
        format::push_entry(&mut state.head, &self.partition, anchor, &[]);
        let batches = &state.buffered[before..];
        let checksum = checksum(&state.head, batches);

        let pushed = buffers.lanes[self.lane].0.lock().as_mut().and_then(|lane| {
            lane.push(&state.head, batches, checksum).ok()?;
            Some((lane.generation(), lane.is_nearly_full()))
        });
        let Some((generation, is_nearly_full)) = pushed else {
            state.buffered.truncate(before);
            return Ok(Appended::Declined);
        };

        if is_nearly_full {
            buffers.wake();
        }
        state.generation = Some(generation);
        Ok(Appended::Buffered)
    }

    /// After an error the bytes stay buffered, and the file may have the first of them. A lack of
    /// space is a fault here: the space was preallocated, and a truncation cannot be retried
    /// halfway.
    fn write_buffered(&self, state: &mut State) -> io::Result<()> {
        if !state.buffered.is_empty() {
            let written = self.file.write_all_at(&[&state.buffered], state.start);
            written
                .map_err(|e| io::Error::other(format!("{e}, for appends that were held back")))?;
            state.start = state.end();
            state.buffered.clear();
        }
        Ok(())
    }

    pub(super) fn write_out(&self) -> io::Result<()> {
        self.write_buffered(&mut self.state())
    }

    /// Buffers no further append. The next flush cycle writes out the others.
    pub(in crate::log) fn close(&self) {
        self.state().is_closed = true;
    }

    /// Whether it is closed, and only the segment has its bytes, now that each lane has no records
    /// but those of its entry in `generations`.
    pub(super) fn has_ended(&self, generations: &[u32]) -> bool {
        let generation = generations[self.lane];
        let state = self.state();
        state.is_closed && state.buffered.is_empty() && state.generation != Some(generation)
    }

    /// Closes the file if it has become idle, and otherwise preallocates for the coming periods.
    pub(super) fn plan(&self, dir: &LogDir, is_busy: bool, space: Option<Space>) {
        let mut grant = self.lock(&self.grant);
        let mut state = self.state();
        let end = state.end();
        let grown = end.saturating_sub(std::mem::replace(&mut state.end_at_cycle, end));
        let is_idle = std::mem::take(&mut state.appends) < APPENDS_MIN || !is_busy;

        state.idle_cycles = if is_idle { state.idle_cycles + 1 } else { 0 };
        state.is_closed |= state.idle_cycles >= IDLE_CYCLES_MAX;
        state.buffered.shrink_to(usize::try_from(4 * grown).unwrap_or(usize::MAX));

        let ahead = (grown * PERIODS_AHEAD).clamp(AHEAD_BYTES_MIN, AHEAD_BYTES_MAX);
        if state.is_closed || state.allocated >= end + ahead / 2 {
            return;
        }
        // The last grant must not count against the next.
        *grant = None;
        *grant = space.and_then(|space| dir.grant(ahead, space));
        if grant.is_none() {
            return;
        }

        state.is_allocating = true;
        drop(state);
        let is_allocated = self.file.reserve(end, ahead).is_ok();

        let mut state = self.state();
        state.is_allocating = false;
        if is_allocated {
            state.allocated = end + ahead;
        }
    }

    /// Reads from the buffered bytes if `pos` is among them, and otherwise by `read`, up to them.
    fn read_with(
        &self,
        buf: &mut [u8],
        pos: u64,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let state = self.state();
        if state.buffered.is_empty() {
            drop(state);
            return read(buf);
        }

        let Some(skip) = pos.checked_sub(state.start) else {
            let written = usize::try_from(state.start - pos).unwrap_or(usize::MAX).min(buf.len());
            drop(state);
            return read(&mut buf[..written]);
        };

        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        let buffered = state.buffered.get(skip..).unwrap_or_default();
        let len = buffered.len().min(buf.len());
        buf[..len].copy_from_slice(&buffered[..len]);
        Ok(len)
    }

    fn write_with(
        &self,
        parts: &[&[u8]],
        pos: u64,
        write: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut state = self.state();
        self.write_buffered(&mut state)?;
        write()?;

        let len: usize = parts.iter().map(|part| part.len()).sum();
        state.start = state.start.max(pos + len as u64);
        Ok(())
    }
}

impl File for BufferedFile {
    fn read_at(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        self.read_with(buf, pos, |buf| self.file.read_at(buf, pos))
    }

    fn read_at_nowait(&self, buf: &mut [u8], pos: u64) -> io::Result<usize> {
        self.read_with(buf, pos, |buf| self.file.read_at_nowait(buf, pos))
    }

    fn read_tail(&self, mut buf: &mut [u8], mut pos: u64) -> io::Result<()> {
        while !buf.is_empty() {
            let read = |buf: &mut [u8]| self.file.read_tail(buf, pos).map(|()| buf.len());
            let len = self.read_with(buf, pos, read)?;
            if len == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            buf = &mut buf[len..];
            pos += len as u64;
        }
        Ok(())
    }

    fn prefetch(&self, pos: u64, len: usize) -> io::Result<()> {
        self.file.prefetch(pos, len)
    }

    fn evict(&self, pos: u64, len: u64) {
        self.file.evict(pos, len);
    }

    fn write_all_at(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        self.write_with(parts, pos, || self.file.write_all_at(parts, pos))
    }

    fn write_tail(&self, parts: &[&[u8]], pos: u64) -> io::Result<()> {
        self.write_with(parts, pos, || self.file.write_tail(parts, pos))
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.state();
        if state.buffered.is_empty() { self.file.len() } else { Ok(state.end()) }
    }

    /// It releases the preallocated space, and so closes the file.
    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut grant = self.lock(&self.grant);
        let mut state = self.state();
        state.is_closed = true;
        self.write_buffered(&mut state)?;

        *grant = None;
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.write_out()?;
        self.file.sync()
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file.modified_ms()
    }

    /// Without one, the caller reads the bytes instead.
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.write_out().ok()?;
        self.file.fd()
    }
}
