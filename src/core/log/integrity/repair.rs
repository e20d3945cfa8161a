//! Repair of a corrupt log: which ranges are replaced, and from where. `rewrite` does it, one segment
//! at a time. Synchronous and long; the log is locked for moments only.
//!
//! Normally only the corrupt ranges are fetched. Replicas compact independently, however, and a mix
//! of two could hold a value whose tombstone is gone. So unless a fetched range is provably what was
//! lost, the whole compacted part is taken from that replica.

use std::ops::Range;

use super::{
    fetch::{Fetcher, Part},
    peer::Peers,
    rewrite::{Job, rewrite},
    scrub::{Interrupted, LogAccess, ScrubScope, scrub},
};
use crate::{
    base::{Now, Offset},
    log::{
        Log, LogError,
        log::SegmentPaths,
        segment::{holes::Hole, summary::Contents},
    },
    record::batch::batches,
};

/// What a repair did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Repaired {
    /// Segments that were replaced.
    pub segments: u64,
    /// Bytes of records that came from other replicas.
    pub transferred: u64,
}

/// Fills the corrupt ranges of a log with what `peers` have. What none of them has stays corrupt,
/// unless it lies within one of `skip`: those records are given up, as if they were compacted.
///
/// # Errors
/// [`Interrupted`]. Segments that were replaced before stay.
pub fn repair(
    log: &impl LogAccess,
    peers: &mut dyn Peers,
    skip: &[Range<Offset>],
    now: Now,
) -> Result<Repaired, Interrupted> {
    // A read finds one hole; the segment should be rewritten once for all of them.
    scrub(log, ScrubScope::Suspects, now, &mut |_| true)?;
    let (epochs, log_end, intact_end, committed_end) = log.with(|log| {
        Ok((log.epochs.starts(), log.end, log.intact_end(), log.integrity.recorded_end))
    })?;
    let mut fetcher =
        Fetcher { peers, preferred: 0, epochs, log_end, intact_end, committed_end, transferred: 0 };
    let (mut segments, mut from) = (0, 0);
    while let Some((base, holes)) = log.with(|log| Ok(log.next_corrupt_segment(from)))? {
        from = base + 1;
        let skipped = holes.iter().any(|h| skip.iter().any(|s| h.overlaps(s)));
        if !skipped && !holes.iter().any(|h| fetcher.has_any(h.offsets.clone())) {
            continue;
        }
        let (compacts, uncompacted_from) = log.with(|log| {
            Ok((log.config.compact || log.first_dirty.is_some(), log.uncompacted_from(now)?))
        })?;
        let mut replace = Vec::new();
        if compacts && !holes.iter().all(|h| can_mix(&mut fetcher, h, uncompacted_from)) {
            let end = holes.iter().map(|h| h.offsets.end).fold(uncompacted_from, Offset::max);
            replace = readable_ranges(&mut fetcher, end)?;
            // The corrupt segment goes last: until then the replica counts as corrupt.
            let bases: Vec<_> =
                log.with(|log| Ok(log.segments.iter().map(|s| s.base).collect()))?;
            for other in bases.into_iter().filter(|b| *b < end && *b != base) {
                rewrite(
                    log,
                    &mut fetcher,
                    &Job { base: other, replace: &replace, skip: &[] },
                    now,
                )?;
                segments += 1;
            }
        }
        rewrite(log, &mut fetcher, &Job { base, replace: &replace, skip }, now)?;
        log.with(|log| log.split_off_missing(base, now))?;
        segments += 1;
    }
    Ok(Repaired { segments, transferred: fetcher.transferred })
}

/// Whether the peers' copy of `hole` fits between the local records: it has the size of what was
/// lost, or compaction has touched neither it nor anything local after it.
fn can_mix(fetcher: &mut Fetcher<'_>, hole: &Hole, uncompacted_from: Offset) -> bool {
    let mut offsets = hole.offsets.clone();
    let (mut contents, mut bytes, mut available) = (Contents::empty(offsets.start), 0, false);
    while !offsets.is_empty() {
        offsets.start = match fetcher.fetch(&offsets) {
            Part::Records(records, next) => {
                batches(&records).flatten().for_each(|(h, _)| contents.add(&h));
                contents.compacted |= contents.end != Some(next);
                (bytes, available) = (bytes + records.len() as u64, true);
                next
            }
            Part::Unavailable(next) => {
                contents.add_unknown(next);
                next
            }
        };
    }
    let same_size = bytes > 0 && hole.bytes.start + bytes == hole.bytes.end;
    !available || same_size || (!contents.compacted && uncompacted_from <= hole.offsets.start)
}

/// The offsets below `end` that the preferred peer can serve.
fn readable_ranges(
    fetcher: &mut Fetcher<'_>,
    end: Offset,
) -> Result<Vec<Range<Offset>>, Interrupted> {
    let peer = fetcher.peers.read(fetcher.preferred, end..end).ok_or(Interrupted::Changed)?;
    let starts = [peer.log_start].into_iter().chain(peer.corrupt.iter().map(|r| r.end));
    let ends = peer.corrupt.iter().map(|r| r.start).chain([peer.log_end]);
    Ok(starts.zip(ends).map(|(from, to)| from..to.min(end)).filter(|r| !r.is_empty()).collect())
}

impl Log {
    fn next_corrupt_segment(&self, from: Offset) -> Option<(Offset, Vec<Hole>)> {
        let segment = self.segments.iter().find(|s| s.base >= from && !s.holes().is_empty())?;
        let mut holes = segment.holes().to_vec();
        holes.iter_mut().for_each(|h| h.offsets.start = h.offsets.start.max(self.log_start));
        Some((segment.base, holes))
    }

    /// Gives records that are missing behind a full segment one of their own, so that many lost
    /// segments come back one at a time.
    fn split_off_missing(&mut self, base: Offset, now: Now) -> Result<(), LogError> {
        let Ok(at) = self.segments.binary_search_by_key(&base, |s| s.base) else { return Ok(()) };
        let segment = &self.segments[at];
        let Some((last, others)) = segment.holes().split_last() else { return Ok(()) };
        if last.offsets.start == base
            || !last.bytes.is_empty()
            || Some(last.offsets.end) != segment.next
        {
            return Ok(());
        }
        let (hole, others) = (Hole { bytes: 0..0, ..last.clone() }, others.to_vec());
        let start = hole.offsets.start;
        self.abort_cleaning();
        self.integrity.generation += 1;
        let mut lost = self.placeholder(hole.offsets.clone(), now)?;
        let (paths, segment) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments[at]);
        lost.add_hole(paths, hole)?;
        (segment.next, segment.contents.end) = (Some(start), Some(start));
        segment.set_holes(paths, others)?;
        segment.write_summary(paths)?;
        self.segments.insert(at + 1, lost);
        Ok(())
    }
}
