//! A copy of the latest small appends in a log directory, from which followers and live consumers
//! are served without a system call for each partition.
//!
//! The copies lie in rings of a fixed size that all files share. A file only notes where its own
//! are, and a reader copies them out, so that neither idle files nor slow clients hold any.
//!
//! Not a cache crate: those hold an allocation for each entry, not ranges of shared rings.

use std::{
    collections::VecDeque,
    fmt,
    sync::atomic::{AtomicUsize, Ordering},
};

use crate::base::blocking::Mutex;

/// Each has its own lock.
const RINGS: usize = 16;
const RING_BYTES: usize = 256 << 10;
/// Larger appends are cheaper to send from the page cache. Clients' default batches are below it.
const APPEND_BYTES_MAX: usize = 20 << 10;
/// Appends that one file remembers.
const PIECES_MAX: usize = 32;

#[derive(Default)]
#[repr(align(128))]
struct Ring(Mutex<Buffer>);

#[derive(Default)]
struct Buffer {
    /// Empty until the first append.
    bytes: Vec<u8>,
    /// Counts all bytes that were ever added or skipped.
    head: u64,
}

impl Buffer {
    /// Returns the value of `head` at which the `len` bytes of `parts` begin.
    fn push(&mut self, parts: &[&[u8]], len: usize) -> u64 {
        if self.bytes.is_empty() {
            self.bytes = vec![0; RING_BYTES];
        }
        let room = RING_BYTES - index(self.head);
        if room < len {
            self.head += room as u64;
        }
        let start = self.head;
        for part in parts {
            self.bytes[index(self.head)..][..part.len()].copy_from_slice(part);
            self.head += part.len() as u64;
        }
        start
    }

    /// `None` if they were overwritten.
    fn get(&self, piece: &Piece) -> Option<&[u8]> {
        let is_kept = self.head - piece.start <= RING_BYTES as u64;
        is_kept.then(|| &self.bytes[index(piece.start)..][..piece.len])
    }
}

const fn index(head: u64) -> usize {
    (head % RING_BYTES as u64) as usize
}

/// The rings of one log directory.
#[derive(Default)]
pub(super) struct TailCache {
    rings: [Ring; RINGS],
    next: AtomicUsize,
}

impl fmt::Debug for TailCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TailCache")
    }
}

#[derive(Debug)]
struct Piece {
    /// In the file.
    pos: u64,
    /// In the ring.
    start: u64,
    len: usize,
}

/// Where the last appends of one file are.
#[derive(Debug, Default)]
pub(super) struct Tail {
    ring: Option<usize>,
    /// Each begins where the one before ends.
    pieces: VecDeque<Piece>,
}

impl Tail {
    /// Keeps a copy of `parts`, which were written at `pos`.
    pub(super) fn push(&mut self, cache: &TailCache, parts: &[&[u8]], pos: u64) {
        let len = parts.iter().map(|part| part.len()).sum();
        if len > APPEND_BYTES_MAX {
            return self.clear();
        }
        if self.pieces.back().is_some_and(|last| last.pos + last.len as u64 != pos) {
            self.clear();
        }
        if self.pieces.len() == PIECES_MAX {
            self.pieces.pop_front();
        }
        let next = || cache.next.fetch_add(1, Ordering::Relaxed) % RINGS;
        let start = cache.rings[*self.ring.get_or_insert_with(next)].0.lock().push(parts, len);
        self.pieces.push_back(Piece { pos, start, len });
    }

    /// To be called when the file changes in any other way.
    pub(super) fn clear(&mut self) {
        self.pieces.clear();
    }

    /// Fills `buf` with the bytes from `pos` on; `None` unless all of them are kept.
    pub(super) fn read(&self, cache: &TailCache, mut buf: &mut [u8], pos: u64) -> Option<()> {
        let first = self.pieces.iter().rposition(|piece| piece.pos <= pos)?;
        let mut skip = usize::try_from(pos - self.pieces[first].pos).ok()?;
        let ring = cache.rings[self.ring?].0.lock();
        for piece in self.pieces.range(first..) {
            let kept = ring.get(piece)?.get(std::mem::take(&mut skip)..)?;
            let (now, rest) = buf.split_at_mut(kept.len().min(buf.len()));
            now.copy_from_slice(&kept[..now.len()]);
            if rest.is_empty() {
                return Some(());
            }
            buf = rest;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    #[test]
    fn a_read_returns_the_files_bytes_or_nothing() {
        let (cache, mut rng) = (TailCache::default(), StdRng::seed_from_u64(1));
        let mut files: Vec<(Tail, Vec<u8>)> = (0..RINGS * 2).map(|_| Default::default()).collect();
        let (mut hits, mut misses) = (0, 0);
        for round in 0..4000_usize {
            let (tail, file) = &mut files[rng.random_range(0..3) * RINGS / 2];
            if rng.random_ratio(1, 50) {
                file.truncate(file.len().saturating_sub(rng.random_range(1..5000)));
            }
            let len = rng.random_range(16..APPEND_BYTES_MAX + 500);
            let batch: Vec<_> = (round..round + len).map(|n| (n % 251) as u8).collect();
            tail.ring.get_or_insert(round % 2);
            tail.push(&cache, &[&batch[..16], &batch[16..]], file.len() as u64);
            file.extend(&batch);
            let mut newest = vec![0; len];
            let read = tail.read(&cache, &mut newest, (file.len() - len) as u64);
            assert_eq!(read.is_some(), len <= APPEND_BYTES_MAX);

            let pos = file.len().saturating_sub(rng.random_range(1..RING_BYTES));
            let mut buf = vec![0; rng.random_range(1..40_000)];
            match tail.read(&cache, &mut buf, pos as u64) {
                Some(()) => {
                    assert!(buf == file[pos..pos + buf.len()], "round {round}");
                    hits += 1;
                }
                None => misses += 1,
            }
        }
        assert!(hits > 500 && misses > 500, "{hits} hits, {misses} misses");
    }
}
