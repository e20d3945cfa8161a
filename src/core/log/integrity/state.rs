//! What a log knows about its own corruption, and the quarantine for records that it gives up.

use std::{ops::Range, path::PathBuf};

use super::{corrupt::CorruptRange, expected::Expected, outline::Outline};
use crate::{
    base::{LeaderEpoch, Now, Offset, Uuid, ports::OpenMode},
    log::{
        Log, LogError, Recovery,
        error::is_missing,
        log::{SegmentPaths, shared::Shared},
        names,
        segment::{
            holes::{Hole, Taint},
            window::CHUNK_BYTES,
        },
    },
};

#[derive(Debug, Default)]
pub(in crate::log) struct Integrity {
    pub(in crate::log) expected: Expected,
    /// From the manifest, for loading the log.
    pub(in crate::log) outline: Outline,
    /// How the log is still to be loaded, after a full disk has prevented that.
    pub(in crate::log) postponed: Option<Recovery>,
    /// The first segment's base and the log start offset, as the start marker's name has them.
    pub(in crate::log) start_marker: Option<(Offset, Offset)>,
    /// Loading found an index below the first segment. A deletion would have removed it too.
    pub(in crate::log) lost_first_segment: bool,
    /// Loading found that a corrupt segment is gone. Later snapshots may lack its producers.
    pub(in crate::log) lost_holes: bool,
    /// Loading found an intact epoch file without entries, and no records.
    pub(in crate::log) was_emptied: bool,
    /// The highest log end that the directory's manifest may promise.
    pub(in crate::log) recorded_end: Offset,
    /// The log was truncated below that.
    pub(in crate::log) checkpoint_due: bool,
    /// The committed records had reached this epoch at this offset. It outlasts their deletion.
    pub(in crate::log) committed_epoch: Option<(LeaderEpoch, Offset)>,
    /// Changes when files are replaced, truncated or closed, which voids a scrub's findings.
    pub(in crate::log) generation: u64,
    pub(in crate::log) holds_tombstones: bool,
    /// The partition has no other replica, or only new ones that are still copying.
    pub(in crate::log) is_sole_replica: bool,
    pub(in crate::log) shared: Shared,
}

impl Integrity {
    pub(in crate::log) fn truncated(&mut self, end: Offset) {
        self.generation += 1;
        self.checkpoint_due |= end < self.recorded_end;
        self.committed_epoch.take_if(|(_, offset)| end <= *offset);
    }
}

impl Log {
    /// The known corrupt ranges, in offset order.
    #[must_use]
    pub fn corruption(&self) -> Vec<CorruptRange> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        self.segments
            .iter()
            .flat_map(|s| s.holes().iter().map(move |h| h.range(paths, s.base)))
            .collect()
    }

    /// The offset after the last readable record. It is below the log end offset when the log lost
    /// its tail: the log end offset stays, so that no offset is assigned twice.
    #[must_use]
    pub fn intact_end(&self) -> Offset {
        self.intact_end_with(None)
    }

    /// As [`Log::intact_end`], if the segment with this index had these holes.
    fn intact_end_with(&self, replaced: Option<(usize, &[Hole])>) -> Offset {
        let mut end = self.end;
        for (at, segment) in self.segments.iter().enumerate().rev() {
            let holes = match replaced {
                Some((index, holes)) if index == at => holes,
                _ => segment.holes(),
            };
            for hole in holes.iter().rev() {
                if hole.offsets.end >= end {
                    end = end.min(hole.offsets.start);
                }
            }
            if end > segment.base {
                break;
            }
        }
        end
    }

    /// Marks the segments that hold `offsets` corrupt although their batches are valid. False if one
    /// of them has no complete summary, without which a scrub would clear the mark.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn distrust(
        &mut self,
        offsets: Range<Offset>,
        cause: &str,
        now: Now,
    ) -> Result<bool, LogError> {
        self.load(now)?;
        self.abort_cleaning();
        self.integrity.generation += 1;
        let (paths, first) =
            (SegmentPaths::of(&self.dir, &self.tp), self.segment_at(offsets.start).unwrap_or(0));
        for segment in self.segments.iter_mut().skip(first).take_while(|s| s.base < offsets.end) {
            if !segment.contents.complete {
                return Ok(false);
            }
            segment.contents.offset_sum = segment.contents.offset_sum.wrapping_add(1);
            segment.write_summary(paths)?;
            let hole = Hole::new(
                segment.base..segment.next.unwrap_or(self.end),
                0..segment.size,
                cause.to_owned(),
            );
            segment.add_hole(paths, Hole { taint: Taint::Producers, ..hole })?;
        }
        Ok(true)
    }

    /// Copies the records from `offset` on into durable `quarantine-*` files in the partition's
    /// directory, before they are truncated.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn set_aside_from(&mut self, offset: Offset, now: Now) -> Result<(), LogError> {
        self.dir.check()?;
        self.load(now)?;
        let at = self.segment_at(offset).unwrap_or(0);
        let Some(segment) = self.segments.get_mut(at) else { return Ok(()) };
        let pos = match segment.locate(SegmentPaths::of(&self.dir, &self.tp), offset) {
            Ok(found) => found.map_or(segment.size, |(pos, _)| pos),
            Err(LogError::Unreadable(_)) => {
                segment.holes().iter().find(|h| h.offsets.end > offset).map_or(0, |h| h.bytes.start)
            }
            Err(e) => return Err(e),
        };
        self.quarantine_tail(at, pos, now)
    }

    /// Copies segment `first` from `pos` on, and all later segments. On an error no copy is left.
    pub(in crate::log) fn quarantine_tail(
        &mut self,
        first: usize,
        mut pos: u64,
        now: Now,
    ) -> Result<(), LogError> {
        let (mut buf, mut copies) = (vec![0; CHUNK_BYTES], Vec::new());
        for at in first..self.segments.len() {
            let path = self.quarantine_path(self.segments[at].base, now)?;
            let paths = SegmentPaths::of(&self.dir, &self.tp);
            let source = self.segments[at].log_file(paths)?;
            let start = std::mem::take(&mut pos);
            let mut copy = || {
                if source.len()? <= start {
                    return Ok(());
                }
                copies.push(path.clone());
                let (target, mut done) = (paths.create(&path)?, 0);
                while let n @ 1.. = source.read_at(&mut buf, start + done)? {
                    target.write_all_at(&[&buf[..n]], done)?;
                    done += n as u64;
                }
                target.sync()
            };
            if let Err(e) = copy() {
                // The first error is the one to report.
                _ = copies.iter().try_for_each(|path| self.dir.fs().remove_file(path));
                return Err(self.fault("writing", &path, e));
            }
        }
        for path in &copies {
            tracing::warn!(
                partition = %self.tp,
                "Truncated records are kept in {}",
                path.display(),
            );
        }
        self.dir.count_quarantined(&self.tp);
        SegmentPaths::of(&self.dir, &self.tp).sync_dir()
    }

    /// An unused name for quarantined records of the segment at `base`.
    pub(in crate::log) fn quarantine_path(
        &self,
        base: Offset,
        now: Now,
    ) -> Result<PathBuf, LogError> {
        let mut stamp = now.wall_ms;
        loop {
            let path = self.partition_dir().join(names::quarantined(base, stamp));
            match self.dir.fs().stat(&path).map_err(|e| self.fault("reading", &path, e))? {
                Some(_) => stamp += 1,
                None => return Ok(path),
            }
        }
    }

    /// Records that segments below `base` and records below `start` are deleted on purpose. A rename
    /// needs no space, and reaches the disk before the deletions that follow in the same directory.
    ///
    /// A higher start is synced before anybody learns of it. That includes retention's, because a
    /// later DeleteRecords below it has nothing left to do, and succeeds at once.
    pub(in crate::log) fn mark_start(
        &mut self,
        base: Offset,
        start: Offset,
    ) -> Result<(), LogError> {
        let (old, new) = (self.integrity.start_marker, (base, start.max(base)));
        if old == Some(new) {
            return Ok(());
        }
        match SegmentPaths::of(&self.dir, &self.tp).restore_dir() {
            Err(LogError::Full(_)) => return Ok(()),
            restored => restored?,
        }
        let (fs, to) = (self.dir.fs(), self.start_marker_path(new));
        let renamed = old.map(|old| fs.rename(&self.start_marker_path(old), &to));
        let done = renamed
            .filter(|done| !done.as_ref().is_err_and(is_missing))
            .unwrap_or_else(|| fs.open(&to, OpenMode::Create).map(drop));
        match done.map_err(|e| self.fault("creating", &to, e)) {
            Ok(()) => self.integrity.start_marker = Some(new),
            // Deleting segments is the fix for a full disk.
            Err(LogError::Full(_)) => {}
            Err(e) => return Err(e),
        }

        if old.map_or(base, |(_, before)| before) >= new.1 {
            return Ok(());
        }
        match SegmentPaths::of(&self.dir, &self.tp).sync_dir() {
            Err(LogError::Full(_)) => Ok(()),
            synced => synced,
        }
    }

    fn start_marker_path(&self, (base, start): (Offset, Offset)) -> PathBuf {
        self.partition_dir().join(format!("{}{base}-{start}", names::START_MARKER))
    }

    /// Creates the start marker again if somebody has deleted it.
    pub(super) fn restore_start_marker(&mut self) -> Result<(), LogError> {
        let Some(marker) = self.integrity.start_marker else { return Ok(()) };
        let path = self.start_marker_path(marker);
        if self.dir.fs().stat(&path).map_err(|e| self.fault("reading", &path, e))?.is_some() {
            return Ok(());
        }

        self.integrity.start_marker = None;
        self.mark_current_start()?;
        // On a full disk, the next scrub tries again.
        self.integrity.start_marker.get_or_insert(marker);
        SegmentPaths::of(&self.dir, &self.tp).sync_dir()
    }

    /// Brings the start marker up to date.
    pub(in crate::log) fn mark_current_start(&mut self) -> Result<(), LogError> {
        match self.segments.first() {
            Some(first) => self.mark_start(first.base, self.log_start),
            None => Ok(()),
        }
    }

    /// Corruption below the log start offset no longer matters.
    pub(in crate::log) fn forget_deleted_holes(&mut self) -> Result<(), LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        for segment in self.segments.iter_mut().take_while(|s| s.base < self.log_start) {
            segment.deleted_below = self.log_start;
            segment.set_holes(paths, segment.holes().to_vec())?;
        }
        Ok(())
    }

    /// Sets the holes of segment `at` after a repair or a scrub, and rebuilds what was derived while
    /// records that are readable now were not. With `is_given_up`, no record has come back.
    pub(super) fn replace_holes(
        &mut self,
        at: usize,
        holes: Vec<Hole>,
        is_given_up: bool,
        now: Now,
    ) -> Result<(), LogError> {
        let base = self.segments[at].base;
        let stays = |old: &Hole| {
            holes
                .iter()
                .any(|h| h.offsets.start <= old.offsets.start && old.offsets.end <= h.offsets.end)
        };
        // A taint may be only a precaution, and a replay would miss the commit markers that were
        // skipped. It can correct the state only if an earlier one left a transaction undecided.
        let taint_of = |old: &Hole| match is_given_up && old.undecided_from >= old.offsets.start {
            true => Taint::None,
            false => old.taint,
        };
        let taint = self.segments[at].holes().iter().filter(|old| !stays(old)).map(taint_of).max();
        self.txn_segments = None;
        // The old holes are cleared last, so that a crash in between repeats this.
        match taint {
            Some(Taint::Producers) => {
                self.drop_snapshots(|offset| offset > base)?;
                for segment in &mut self.segments[at..] {
                    segment.reset_txns(SegmentPaths::of(&self.dir, &self.tp))?;
                }
                self.closed_unsynced = true;
                self.entries_changed = self.entries_changed.wrapping_add(1);
                self.replay_from(base, now)?;
            }
            Some(Taint::TxnIndex) => self.segments[at].txns_stale = true,
            Some(Taint::None) | None => {}
        }
        self.rebuild_txn_indexes()?;
        if taint > Some(Taint::None) {
            self.flush(now)?;
        }
        let segment = &mut self.segments[at];
        let is_new = |hole: &Hole| !segment.holes().iter().any(|h| h.overlaps(&hole.offsets));
        let lost_file = holes.iter().any(|h| h.bytes.is_empty() && is_new(h));
        segment.txns_stale |= lost_file;
        if taint.is_some() {
            let intact_end = self.intact_end_with(Some((at, holes.as_slice())));
            self.verify_epochs_below(intact_end, false)?;
            self.epochs.truncate_start(self.log_start);
        }

        let segment = &mut self.segments[at];
        segment.set_holes(SegmentPaths::of(&self.dir, &self.tp), holes)?;
        segment.suspect = false;
        Ok(())
    }

    /// Whether `found` is this topic's id with a corrupt character. Two random ids are never that close.
    pub(in crate::log) fn is_corrupt_topic_id(&self, found: Uuid) -> bool {
        let Some(id) = self.topic_id.filter(|_| self.integrity.expected.start.is_some()) else {
            return false;
        };
        (1..=2).contains(&id.0.iter().zip(found.0).filter(|(a, b)| **a != *b).count())
    }

    pub(in crate::log) fn note_rebuilt(&self, name: &str) {
        self.dir.corrupt_logs().count_rebuilt();
        let path = self.partition_dir().join(name);
        tracing::warn!(
            partition = %self.tp,
            "Found a missing or corrupt file {}; rebuilding its content from the log",
            path.display(),
        );
    }
}
