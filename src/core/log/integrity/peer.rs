//! What one replica gives another: verified batches for a repair, and digests for a comparison.

use std::ops::Range;

use bytes::Bytes;

use super::scrub::{Interrupted, LogAccess};
use crate::{
    base::{LeaderEpoch, Now, Offset},
    log::{Log, LogError, ReadSlices, segment::summary::EpochRun},
    record::batch::{CRC_FROM, batches, crc32c},
};

/// Bytes in one response, unless a single batch is larger.
const READ_BYTES: usize = 1 << 20;
/// So often a read is prefetched before it waits for the disk under the lock.
const PREFETCHES_MAX: usize = 16;

/// A replica's response to a read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerRead {
    /// Its log start offset.
    pub log_start: Offset,
    /// Its log end offset.
    pub log_end: Offset,
    /// Its leader epochs and where they begin.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Its corrupt ranges.
    pub corrupt: Vec<Range<Offset>>,
    /// All of its batches from the requested offset up to `next`.
    pub records: Bytes,
    /// The requested offset if it cannot read there.
    pub next: Offset,
}

/// The other replicas of a partition.
pub trait Peers {
    /// How many there are.
    fn count(&self) -> usize;

    /// Has replica number `peer` run [`read_for_peer`]; `None` if it does not respond.
    fn read(&mut self, peer: usize, offsets: Range<Offset>) -> Option<PeerRead>;
}

/// Reads the first batches of `offsets`, waiting for the disk without the lock.
fn read(
    log: &impl LogAccess,
    offsets: &Range<Offset>,
    now: Now,
) -> Result<(Vec<u8>, Offset), Interrupted> {
    let mut prefetches = 0;
    let ReadSlices { slices, .. } = loop {
        let may_wait = prefetches == PREFETCHES_MAX;
        match log
            .with(|log| log.read_if(may_wait, offsets.start, offsets.end, READ_BYTES, true, now))
        {
            // An error repeats in the next read.
            Err(Interrupted::Log(LogError::Cold(cold))) => {
                _ = cold.file.prefetch(cold.pos, cold.len)
            }
            done => break done?,
        }
        prefetches += 1;
    };
    let Some(slice) = slices.first() else { return Ok((Vec::new(), offsets.end)) };
    let mut bytes = vec![0; slice.len];
    slice.file.read_exact_at(&mut bytes, slice.pos).map_err(|_| Interrupted::Changed)?;
    let (last, _) = batches(&bytes).last().and_then(Result::ok).ok_or(Interrupted::Changed)?;
    Ok((bytes, last.next_offset()))
}

/// Serves another replica's read, whether this one leads or follows.
///
/// # Errors
/// [`Interrupted`].
pub fn read_for_peer(
    log: &impl LogAccess,
    offsets: Range<Offset>,
    now: Now,
) -> Result<PeerRead, Interrupted> {
    let (end, truncations) = log.with(|log| log.load(now).map(|()| (log.end, log.truncations)))?;
    let (records, next) = match read(log, &(offsets.start..offsets.end.min(end)), now) {
        Err(Interrupted::Log(LogError::Unreadable(_) | LogError::OutOfRange { .. })) => {
            (Vec::new(), offsets.start)
        }
        done => done?,
    };
    let response = |log: &mut Log| PeerRead {
        log_start: log.log_start,
        log_end: log.end,
        epochs: log.epochs.starts(),
        corrupt: log.corruption().iter().map(|r| r.from..r.to).collect(),
        records: records.into(),
        next,
    };
    log.with(|log| Ok((log.truncations == truncations).then(|| response(log))))?
        .ok_or(Interrupted::Changed)
}

/// A digest of the offsets, lengths, epochs and CRCs of the verified batches in `offsets`, and the
/// offset that it reached: it stops at the first batch boundary after `bytes_max`.
///
/// # Errors
/// [`Interrupted`], with `Unreadable` or `OutOfRange` if the log cannot serve the offsets.
pub fn digest(
    log: &impl LogAccess,
    mut offsets: Range<Offset>,
    bytes_max: u64,
    now: Now,
) -> Result<(u64, Offset), Interrupted> {
    let (mut digest, mut total) = (0_u64, 0);
    while !offsets.is_empty() {
        let (bytes, next) = read(log, &offsets, now)?;
        for (h, batch) in batches(&bytes).flatten() {
            // FNV-1a's step, over one checksum a batch.
            digest = (digest ^ u64::from(crc32c(&batch[..CRC_FROM]))).wrapping_mul(0x100_0000_01b3);
            total += h.size as u64;
            if total >= bytes_max {
                return Ok((digest, h.next_offset()));
            }
        }
        offsets.start = next;
    }
    Ok((digest, offsets.end))
}

impl Log {
    /// The offset from which compaction has changed nothing, so that replicas must be equal.
    ///
    /// # Errors
    /// `Io` or `Offline` if the log must first be loaded.
    pub fn uncompacted_from(&mut self, now: Now) -> Result<Offset, LogError> {
        self.load(now)?;
        let is_cleaned = self.config.compact || self.first_dirty.is_some();
        let compacted = self.segments.iter().rfind(|s| {
            let ends_early = |next| s.contents.end.map_or(s.may_have_gaps, |end| end < next);
            // A repair leaves out the batches below the log start offset.
            let begins_late =
                |first: &EpochRun| (s.base + 1..=self.log_start).contains(&first.first);
            let is_repaired = !is_cleaned && s.contents.epochs.first().is_some_and(begins_late);
            (s.contents.compacted && !is_repaired) || s.next.is_some_and(ends_early)
        });
        let from = compacted.map_or(0, |s| s.next.unwrap_or(self.end));
        Ok(from.max(self.first_dirty.unwrap_or(0)).min(self.end).max(self.log_start))
    }
}
