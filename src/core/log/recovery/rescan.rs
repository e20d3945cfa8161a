//! Verifying one segment after an unclean stop, when it may have no summary.

use std::ops::Range;

use super::epoch_evidence::{EpochEvidence, runs_in};
use crate::{
    base::{Now, Offset},
    log::{
        epochs::Epochs,
        error::LogError,
        gate::Reason,
        integrity::Expected,
        log::{Log, SegmentPaths},
        names,
        segment::{
            holes::{Cause, Hole, Taint},
            summary::{Contents, EpochRun},
            walk::{Item, Layout, SUSPECT_GAP, Walk},
            window::Access,
        },
    },
    record::BatchHeader,
};

/// Whether the last batch of a log belongs at `from`, although compaction could explain its gap.
fn is_displaced(
    h: &BatchHeader,
    from: Offset,
    has_gaps: bool,
    expected: &Expected,
    recovery_point: Offset,
) -> bool {
    let fits_manifest = from + i64::from(h.last_offset_delta) + 1 == expected.acknowledged;
    let is_unconfirmed =
        expected.acknowledged.max(recovery_point) <= from + i64::from(h.last_offset_delta);
    let is_suspect = is_unconfirmed && !has_gaps && h.base_offset - from >= SUSPECT_GAP;
    (h.base_offset ^ from).count_ones() == 1 && (fits_manifest || is_suspect)
}

/// The end of the corrupt range, if the batch at `pos` is one that was `known` to have a flipped
/// offset. What showed that, its successor or the log's end, may have been lost since. The log had
/// reached `recorded_end`.
fn still_displaced(
    known: &Hole,
    (pos, h): (u64, &BatchHeader),
    is_tail: bool,
    recorded_end: Offset,
) -> Option<Offset> {
    let Range { start, end } = known.offsets;
    if known.bytes != (pos..pos + h.size as u64) || h.next_offset() <= end {
        return None;
    }

    // In a compacted log the range can begin with a gap. After an interrupted repair, the batch
    // that followed the range can be in its place.
    let bases = start..end - i64::from(h.last_offset_delta);
    let has_left = h.base_offset != end
        && (0..Offset::BITS - 1).any(|bit| bases.contains(&(h.base_offset ^ (1 << bit))));
    if h.next_offset() <= recorded_end {
        (has_left || (h.base_offset ^ start).count_ones() == 1).then_some(h.next_offset())
    } else {
        (has_left && is_tail).then_some(end)
    }
}

/// What a pass over a segment found.
struct Scan {
    holes: Vec<Hole>,
    torn: Option<Torn>,
    /// The position of the first batch that is older than the epoch recorded for its offset.
    overruled: Option<u64>,
    /// The segment's contents before the scan, from its summary or the epoch file.
    summarized: Contents,
}

/// A write that the crash interrupted.
struct Torn {
    hole: Hole,
    has_valid_crc: bool,
}

impl Log {
    /// What is `known` of closed segment `at`, with the epoch file's runs for the rest. `None` if that
    /// adds nothing, or if the next batch does not confirm the file, which may predate a truncation.
    fn with_filed_epochs(
        &mut self,
        at: usize,
        known: Contents,
    ) -> Result<Option<Contents>, LogError> {
        let from = known.epochs.last().map_or(self.segments[at].base, |run| run.last + 1);
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let Some(next) = self.segments.get_mut(at + 1).filter(|next| from < next.base) else {
            return Ok(None);
        };

        let mut walk = Walk::new(next.log_file(paths)?, next.layout(), Access::Blocking);
        let first = walk.peek().map_err(|e| paths.fault("reading", next.base, names::LOG, e))?;
        let runs = runs_in(&self.epochs, &(from..next.base));
        let confirms =
            |h: BatchHeader| self.epochs.epoch_at(h.base_offset) == Some(h.partition_leader_epoch);
        if runs.is_empty() || !first.is_some_and(confirms) {
            return Ok(None);
        }

        let mut contents =
            Contents { end: Some(next.base), epochs: known.epochs, ..Contents::default() };
        runs.into_iter().for_each(|run| contents.add_run(run));
        Ok(Some(contents))
    }

    /// Verifies segment `at` and rebuilds its indexes and epochs. The log ends at a write that the
    /// crash tore. `filed` has the epochs as the file had them.
    pub(super) fn rescan(
        &mut self,
        at: usize,
        recovery_point: Offset,
        filed: &Epochs,
        now: Now,
    ) -> Result<(), LogError> {
        // A hole is forgotten here if its repair was interrupted, or its file was restored.
        if self.segments[at].holes().iter().any(|h| h.taint == Taint::Producers) {
            let base = self.segments[at].base;
            self.drop_snapshots(|offset| offset > base)?;
        }

        let mut scan = self.scan(at, recovery_point)?;
        while self.correct_reverted(at, &scan, filed, now)? {
            scan = self.scan(at, recovery_point)?;
        }

        let (paths, segment) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments[at]);
        segment.set_holes(paths, scan.holes)?;
        segment.may_be_tainted = false;
        // A killed process may have left preallocated space.
        segment.tail_dirty = true;
        self.end = segment.contents.end.unwrap_or(segment.base);
        self.closed_unsynced = true;
        match scan.torn {
            Some(torn) => self.truncate_torn(at, &torn, recovery_point, now),
            None if segment.next.is_some() => segment.seal(paths),
            None => Ok(()),
        }
    }

    /// Rebuilds the indexes of segment `at`, up to its end or its first torn write.
    fn scan(&mut self, at: usize, recovery_point: Offset) -> Result<Scan, LogError> {
        let (paths, expected) = (SegmentPaths::of(&self.dir, &self.tp), self.integrity.expected);
        let segment = &mut self.segments[at];
        let (base, size) = (segment.base, segment.size);
        let fault = |e| paths.fault("reading", base, names::LOG, e);
        let mut layout = Layout {
            epoch_max: expected.epoch_max.unwrap_or(i32::MAX),
            confirmed_end: expected.acknowledged.max(recovery_point),
            ..segment.layout()
        };
        if !layout.may_have_gaps {
            layout.contents.end = layout.contents.end.or(layout.next);
        }
        let summarized = layout.contents.clone();
        let mut evidence = EpochEvidence::new(base, expected, self.epochs.clone());
        let mut walk = Walk::new(segment.log_file(paths)?, layout, Access::Blocking);
        walk.expect_bytes(usize::MAX);
        segment.reset_txns(paths)?;
        paths.remove(base, names::SUMMARY)?;
        segment.start_over();
        let (mut holes, mut torn, mut overruled) = (Vec::<Hole>::new(), None, None);
        while let Some(item) = walk.next_item().map_err(fault)? {
            let from = segment.contents.end.unwrap_or(base);
            let mut written_as = None;
            let has_valid_crc = match &item {
                Item::Batch(..) => true,
                Item::Corrupt(hole) => hole.has_wrong_epoch(),
            };
            let hole = match item {
                Item::Batch(pos, h)
                    if segment.next.is_none()
                        && pos + h.size as u64 == size
                        && is_displaced(
                            &h,
                            from,
                            segment.contents.compacted,
                            &expected,
                            recovery_point,
                        ) =>
                {
                    let cause = format!("wrong base offset at position {pos}");
                    Hole::new(from..from + i64::from(h.last_offset_delta) + 1, pos..size, cause)
                }
                Item::Batch(pos, h)
                    if let Some(end) = segment.holes().iter().find_map(|known| {
                        let is_tail = segment.next.is_none() && known.bytes.end == size;
                        still_displaced(known, (pos, &h), is_tail, expected.end)
                    }) =>
                {
                    let cause = format!("wrong base offset at position {pos}");
                    Hole::new(from..end, pos..pos + h.size as u64, cause)
                }
                Item::Batch(pos, h) => {
                    // The epoch file may be as old as the segment.
                    let recorded = expected.last_epoch.filter(|(_, start)| *start <= h.base_offset);
                    if self.epochs.epoch_at(h.base_offset).max(recorded.map(|(epoch, _)| epoch))
                        > Some(h.partition_leader_epoch)
                    {
                        overruled.get_or_insert(pos);
                    }

                    let following = walk.peek().map_err(fault)?.map(|f| f.partition_leader_epoch);
                    let epoch = evidence.judge(h.base_offset, h.partition_leader_epoch, following);
                    let epoch = summarized.epoch_at(h.base_offset).unwrap_or(epoch);
                    if self.epochs.latest().is_none_or(|known| epoch > known) {
                        self.epochs.assign(epoch, h.base_offset);
                    }
                    if epoch == h.partition_leader_epoch {
                        segment.note(paths, &h, &self.config)?;
                        continue;
                    }

                    written_as =
                        Some(EpochRun { epoch, first: h.base_offset, last: h.last_offset() });
                    let cause = Cause::WrongEpoch { position: pos };
                    Hole::new(from..h.next_offset(), pos..pos + h.size as u64, cause)
                }
                Item::Corrupt(hole) => hole,
            };
            let is_tail = segment.next.is_none() && hole.bytes.end == size;
            // The recovery point is lowered only after a truncation, which a power cut can tear
            // anywhere. Only a manifest shows which records none can have removed.
            let may_be_truncated = segment.next.is_none()
                && !expected.writes_survived
                && expected.start.is_some()
                && hole.offsets.start >= expected.acknowledged;
            let was_on_disk = hole.offsets.start < expected.end
                || segment.holes().iter().any(|known| known.overlaps(&hole.offsets))
                || (!is_tail && !may_be_truncated && hole.offsets.end <= recovery_point);
            let interrupted = is_tail
                && (self.config.preallocate
                    || walk.is_partial_write(hole.bytes.start).map_err(fault)?);
            let is_copied = self.dir.is_copy() && segment.next.is_some();
            if !was_on_disk && !is_copied && (interrupted || !expected.writes_survived) {
                torn = Some(Torn { hole, has_valid_crc });
                break;
            }
            // A later scrub has only these epochs to detect that the batches are still wrong.
            match written_as {
                Some(run) => segment.contents.add_run(run),
                // In a compacted segment, the hole may begin with a gap.
                None if hole.has_wrong_epoch()
                    && summarized.epoch_at(from).is_none()
                    && summarized.epoch_at(hole.offsets.end - 1).is_none() =>
                {
                    for run in runs_in(&self.epochs, &hole.offsets) {
                        segment.contents.add_run(run);
                    }
                }
                None => segment.contents.copy_epochs(&summarized, &hole.offsets),
            }
            // A repair accepts only records of these epochs.
            let runs = &segment.contents.epochs;
            for run in &runs[runs.partition_point(|run| run.last < from)..] {
                if self.epochs.latest() < Some(run.epoch) {
                    self.epochs.assign(run.epoch, run.first);
                }
            }
            segment.note_hole(&hole);
            // An outdated file can have millions of such batches in a row.
            match holes.last_mut().filter(|last| last.bytes.end == hole.bytes.start) {
                Some(last) if hole.has_wrong_epoch() => {
                    last.offsets.end = hole.offsets.end;
                    last.bytes.end = hole.bytes.end;
                }
                _ => holes.push(hole),
            }
        }
        Ok(Scan { holes, torn, overruled, summarized })
    }

    /// Handles a segment that the disk has reverted to an older version of itself, with records that
    /// were truncated since. Returns whether it must be scanned again.
    fn correct_reverted(
        &mut self,
        at: usize,
        scan: &Scan,
        filed: &Epochs,
        now: Now,
    ) -> Result<bool, LogError> {
        let Some(pos) = scan.overruled else { return Ok(false) };
        let (segment, expected) = (&self.segments[at], self.integrity.expected);

        // A full disk may have prevented a closed segment's summary.
        if let Some(next) = segment.next {
            let lost = scan.holes.last().filter(|h| h.bytes.is_empty() && h.offsets.end == next);
            if lost.is_some()
                && let Some(contents) = self.with_filed_epochs(at, scan.summarized.clone())?
            {
                *self.segments[at].contents = contents;
                return Ok(true);
            }
            return Ok(false);
        }

        // Besides contradicting the epochs, the last segment must be too short, or contradict the
        // segment before it.
        let is_short = segment.contents.end < Some(expected.end);
        let before = self.segments[..at].last().and_then(|s| s.contents.epochs.last());
        // A power cut may have taken that one's summary, so that a flipped epoch passed.
        let before = before
            .filter(|run| expected.writes_survived || filed.epoch_at(run.last) == Some(run.epoch));
        // All of its batches must be older, so that one flipped bit cuts no intact batch.
        let newest = segment.contents.epochs.iter().map(|run| run.epoch).max();
        let goes_back =
            newest.is_some_and(|newest| newest >= 0 && Some(newest) < before.map(|r| r.epoch));
        if !is_short && !goes_back {
            return Ok(false);
        }

        let base = segment.base;
        self.quarantine_tail(at, pos, now)?;
        let what = format_args!("segment {base} from position {pos}");
        let permit = Reason::OutdatedSegment.permit(&self.tp, what);
        self.segments[at].cut(SegmentPaths::of(&self.dir, &self.tp), pos, &permit)?;
        Ok(true)
    }

    /// Ends the log at a torn write in segment `at`.
    fn truncate_torn(
        &mut self,
        at: usize,
        Torn { hole: torn, has_valid_crc }: &Torn,
        recovery_point: Offset,
        now: Now,
    ) -> Result<(), LogError> {
        let (base, expected) = (self.segments[at].base, self.integrity.expected);
        tracing::warn!(
            partition = %self.tp, base,
            "Truncating to offset {} after an unclean shutdown: {}",
            self.end, torn.cause,
        );
        // A batch with a valid CRC was only suspected, so its bytes are kept.
        if self.end < expected.acknowledged.max(recovery_point) || *has_valid_crc {
            match self.quarantine_tail(at, torn.bytes.start, now) {
                Err(LogError::Full(_)) => {}
                done => done?,
            }
        }
        let permit = Reason::TornWrite.permit(&self.tp, format_args!("offsets from {}", self.end));
        while self.segments.len() > at + 1
            && let Some(segment) = self.segments.pop()
        {
            let (partition, base) = (&self.tp, segment.base);
            tracing::warn!(%partition, "Deleting segment {base}: an earlier segment was truncated");
            self.unlink(segment, &permit)?;
        }
        (self.segments[at].next, self.segments[at].epoch_max) = (None, i32::MAX);
        self.segments[at].cut(SegmentPaths::of(&self.dir, &self.tp), torn.bytes.start, &permit)
    }
}
