//! Cutting a log at either end (`LocalLog.truncateTo`, `UnifiedLog.maybeIncrementLogStartOffset`)
//! and removing segments.

use std::ops::Range;

use super::{Log, Presence, SegmentPaths};
use crate::{
    base::{Now, Offset},
    log::{
        error::{LogError, is_missing},
        gate::{Permit, Reason},
        names,
        segment::Segment,
    },
};

impl Log {
    /// Drops everything at or above `offset`: what a follower does that diverged from its leader.
    /// A batch that holds `offset` in its middle goes as a whole. Returns whether
    /// `recovery-point-offset-checkpoint` must be written now, as [`Log::checkpoint_due`] does.
    ///
    /// # Errors
    /// `Io`, `Offline`. Not `Full`: cutting needs no space.
    pub fn truncate(&mut self, offset: Offset, reason: Reason, now: Now) -> Result<bool, LogError> {
        self.dir.check()?;
        self.load(now)?;
        self.epochs.truncate_end(offset);
        if offset >= self.end {
            return Ok(false);
        }
        self.forget_cleaning(offset);
        if self.segments.first().is_none_or(|s| s.base > offset) {
            return self.truncate_fully(offset, None, reason, now);
        }
        // A corrupt range goes as a whole, which must not bring deleted offsets back.
        let start = self.log_start;
        if offset >= start && self.corruption().iter().any(|r| r.from < start && offset < r.to) {
            return self.truncate_fully(start, None, reason, now);
        }
        let permit = self.permit(offset..self.end, reason);
        let keep = self.segments.partition_point(|s| s.base <= offset);
        // The last goes first: a crash in between leaves no gap.
        let gone = self.segments.split_off(keep);
        if let Some(kept) = self.segments.last() {
            SegmentPaths::of(&self.dir, &self.tp).remove(kept.base, names::SUMMARY)?;
            self.entries_changed = self.entries_changed.wrapping_add(1);
        }
        if !gone.is_empty() {
            gone.into_iter().rev().try_for_each(|s| self.unlink(s, &permit))?;
            // Or a crash could bring them back behind what is appended next.
            SegmentPaths::of(&self.dir, &self.tp).sync_dir()?;
        }
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let active = self.segments.last_mut();
        let end = active.map_or(Ok(offset), |s| s.truncate(paths, offset, &permit))?;
        self.recent.clear();
        self.closed_unsynced = true;
        self.truncations = self.truncations.wrapping_add(1);
        self.end = end;
        self.integrity.truncated(end);
        self.log_start = self.log_start.min(end);

        self.flushed = self.flushed.min(end);
        self.epochs.truncate_end(end);
        self.reload_producers(now)?;
        self.recovery_point = self.recovery_point.min(self.reliable());
        self.mark_current_start()?;
        Ok(self.checkpoint_due())
    }

    /// Drops everything and lets the next record have `offset`: what a follower does that fell
    /// behind its leader's log start. `log_start` may lie above `offset` where records were
    /// deleted out of the middle of a batch. Returns whether the checkpoint must be written now.
    ///
    /// # Errors
    /// `Full` if the new segment cannot be made: the log is empty then, or as it was if it had no
    /// files. `Io`, `Offline`.
    pub fn truncate_fully(
        &mut self,
        offset: Offset,
        log_start: Option<Offset>,
        reason: Reason,
        now: Now,
    ) -> Result<bool, LogError> {
        self.dir.check()?;
        self.load(now)?;
        let is_new = self.presence == Presence::Absent;
        if is_new && offset > 0 {
            // Whoever counts this replica as being here must find it here after a power cut: the
            // name of an empty segment shows it. Without space for it the log stays where it was.
            self.begin(offset, now)?;
            SegmentPaths::of(&self.dir, &self.tp).sync_dir()?;
            self.dir.sync_dir(self.dir.path())?;
        }
        self.forget_cleaning(offset);
        if !is_new {
            let what = format_args!("all segments, to start again at offset {offset}");
            let permit = reason.permit(&self.tp, what);
            // A marker below the first segment would show a loss after a crash. `begin` lowers it.
            if self.segments.first().is_some_and(|first| first.base < offset) {
                self.mark_start(offset, offset)?;
            }
            while let Some(segment) = self.segments.pop() {
                self.unlink(segment, &permit)?;
            }
        }
        self.recent.clear();
        self.truncations = self.truncations.wrapping_add(1);
        self.end = offset;
        self.integrity.truncated(offset);
        self.integrity.committed_epoch = None;
        self.log_start = log_start.unwrap_or(offset);
        self.flushed = offset;
        self.epochs.clear();
        self.recovery_point = self.recovery_point.min(offset);
        if is_new {
            self.mark_current_start()?;
        } else {
            self.drop_snapshots(|_| true)?;
            // The name of the empty segment keeps the position over a restart.
            self.begin(offset, now)?;
            SegmentPaths::of(&self.dir, &self.tp).sync_dir()?;
        }
        self.producers.clear_at(offset);
        Ok(self.checkpoint_due())
    }

    /// Raises the log start offset: records below it can no longer be read (DeleteRecords,
    /// retention, a leader's log start). Segments go with [`Log::delete_expired`]. The caller has
    /// checked it against the high watermark. Returns whether it moved.
    ///
    /// # Errors
    /// `OutOfRange` above the log end. `Io`, `Offline`.
    pub fn delete_below(
        &mut self,
        offset: Offset,
        reason: Reason,
        now: Now,
    ) -> Result<bool, LogError> {
        if offset > self.end {
            return Err(self.out_of_range(offset));
        }
        if offset <= self.log_start {
            return Ok(false);
        }
        self.load(now)?;
        let permit = self.permit(self.log_start..offset, reason);
        self.raise_start(offset, &permit).map(|()| true)
    }

    /// Logs that the records at `offsets` are about to be deleted.
    pub(in crate::log) fn permit(&self, offsets: Range<Offset>, reason: Reason) -> Permit {
        reason.permit(&self.tp, format_args!("offsets {} to {}", offsets.start, offsets.end - 1))
    }

    pub(super) fn raise_start(&mut self, offset: Offset, _: &Permit) -> Result<(), LogError> {
        // First, so that a failure deletes nothing.
        if let Some(first) = self.segments.first() {
            self.mark_start(first.base, offset)?;
        }
        self.log_start = offset;
        if let Some(epoch) = self.epochs.epoch_at(offset - 1) {
            self.integrity.committed_epoch = Some((epoch, offset - 1));
        }
        self.epochs.truncate_start(offset);
        let snapshot_end = self.producers.snapshot_end;
        self.producers.on_log_start(offset);
        if self.config.tier.is_some() {
            // The next roll must still write the producers of the remote records.
            self.producers.snapshot_end = snapshot_end;
        }
        self.forget_deleted_holes()
    }

    /// Takes `count` segments off the front: their files become `.deleted` at once and vanish
    /// after `file.delete.delay.ms`. The caller has made sure that one is left.
    pub(super) fn delete_front(
        &mut self,
        count: usize,
        permit: &Permit,
        now: Now,
    ) -> Result<(), LogError> {
        self.abort_cleaning();
        self.mark_start(self.segments.get(count).map_or(self.end, |s| s.base), self.log_start)?;
        let mut removals = Vec::new();
        for mut segment in self.segments.drain(..count) {
            segment.close_files(self.dir.files());
            let paths = SegmentPaths::of(&self.dir, &self.tp);
            for suffix in
                [names::LOG, names::INDEX, names::TIME_INDEX, names::TXN_INDEX, names::SNAPSHOT]
            {
                let from = paths.path(segment.base, suffix);
                let mut to = from.clone().into_os_string();
                to.push(names::DELETED);
                match self.dir.fs().rename(&from, to.as_ref()) {
                    Ok(()) => removals.push(to.into()),
                    Err(e) if is_missing(&e) => {}
                    Err(e) => return Err(self.dir.fault("renaming", &from, e)),
                }
            }
            paths.remove(segment.base, names::SUMMARY)?;
        }
        self.entries_changed = self.entries_changed.wrapping_add(1);
        let due = now.mono.after_ms(self.config.file_delete_delay_ms);
        self.dir.schedule_files(permit, removals, due);
        Ok(())
    }

    /// Removes the files of a segment that is out of the list, the batches last: indexes without
    /// batches are litter, batches without indexes are data.
    pub(in crate::log) fn unlink(
        &mut self,
        mut segment: Segment,
        permit: &Permit,
    ) -> Result<(), LogError> {
        segment.close_files(self.dir.files());
        self.entries_changed = self.entries_changed.wrapping_add(1);
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        for suffix in [
            names::SUMMARY,
            names::CORRUPT,
            names::INDEX,
            names::TIME_INDEX,
            names::TXN_INDEX,
            names::LOG,
        ] {
            let path = paths.path(segment.base, suffix);
            permit.remove(&**self.dir.fs(), &path).map_err(|e| self.fault("removing", &path, e))?;
        }
        Ok(())
    }

    /// The offsets of the snapshots on disk, rising.
    pub(in crate::log) fn snapshots(&self) -> Result<Vec<Offset>, LogError> {
        match SegmentPaths::of(&self.dir, &self.tp).restore_dir() {
            // A truncation must go on to rebuild the producers.
            Err(LogError::Full(_)) => return Ok(Vec::new()),
            restored => restored?,
        }
        let partition_dir = self.partition_dir();
        let entries = self.dir.fs().read_dir(&partition_dir);
        let entries = entries.map_err(|e| self.fault("listing", &partition_dir, e))?;
        let named = entries.iter().filter_map(|e| names::parse_file(&e.name));
        Ok(named.filter(|(_, s)| *s == names::SNAPSHOT).map(|(offset, _)| offset).collect())
    }

    pub(in crate::log) fn drop_snapshots(
        &mut self,
        doomed: impl Fn(Offset) -> bool,
    ) -> Result<(), LogError> {
        for offset in self.snapshots()?.into_iter().filter(|o| doomed(*o)) {
            SegmentPaths::of(&self.dir, &self.tp).remove(offset, names::SNAPSHOT)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::base::ports::Fs;
    use crate::log::fixture::{append, at, dir, new_log, open, read_all, remove_all, sim, small};
    use crate::log::integrity::read_back::confirm_remote;
    use crate::log::{LogConfig, Recovery, log::retention::DeletionReason};
    use crate::testing::{batches::Batch, fs::SimFs};

    /// Two batches of two records a segment.
    fn filled(fs: &SimFs, config: &LogConfig) -> Log {
        let mut log = new_log(fs, config);
        for n in 0..7 {
            append(&mut log, &Batch::of(2, 800, n * 10).at(0, n as i32), n * 10).unwrap();
        }
        log
    }

    #[test]
    fn a_log_without_files_keeps_its_new_start_over_a_power_cut() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        fs.fill_disk();
        assert!(
            log.truncate_fully(40, None, Reason::LeaderLogStart(40), at(0))
                .unwrap_err()
                .is_retriable()
        );
        assert_eq!((log.log_end_offset(), log.flushed_offset()), (0, 0), "not there yet");
        fs.free_disk();
        log.truncate_fully(40, None, Reason::LeaderLogStart(40), at(0)).unwrap();
        assert_eq!(log.flushed_offset(), 40);
        let fs = fs.crash();
        let unclean = Recovery::Unclean { recovery_point: 0 };
        assert_eq!(open(&dir(&fs), &small(), unclean).unwrap().log_end_offset(), 40);
    }

    #[test]
    fn a_start_inside_the_first_batch_survives_a_kill() {
        for has_files in [false, true] {
            let fs = sim(1);
            let mut log = if has_files { filled(&fs, &small()) } else { new_log(&fs, &small()) };
            log.truncate_fully(100, Some(103), Reason::LeaderLogStart(100), at(0)).unwrap();
            log.append_follower(&Batch::of(8, 1, 0).at(100, 9).bytes(), 9, at(0)).unwrap();

            let unclean = Recovery::Unclean { recovery_point: 0 };
            let log = open(&dir(&fs.killed()), &small(), unclean).unwrap();
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (103, 108));
        }
    }

    #[test]
    fn a_kill_while_starting_over_below_the_first_segment_shows_no_loss() {
        for changes in 1.. {
            let fs = sim(1);
            let mut log = filled(&fs, &small());
            log.truncate_fully(103, None, Reason::LeaderLogStart(103), at(0)).unwrap();

            fs.keep_after(changes);
            log.truncate_fully(100, Some(103), Reason::LeaderLogStart(100), at(0)).unwrap();
            let Some(left) = fs.kept() else { break };

            let log = open(&dir(&left), &small(), Recovery::Unclean { recovery_point: 0 }).unwrap();
            assert!(log.corruption().is_empty(), "killed after {changes} changes");
        }
    }

    #[test]
    fn truncation_takes_whole_batches_and_their_epochs() {
        let fs = sim(1);
        let mut log = filled(&fs, &small());
        let all = read_all(&mut log, 0, 9999);
        log.flush(at(0)).unwrap();
        assert_eq!(log.checkpoint_recovery_point(), 13);
        assert!(!log.truncate(14, Reason::LostTail, at(0)).unwrap());
        assert!(log.truncate(9, Reason::LostTail, at(0)).unwrap(), "the checkpoint says 13");
        assert_eq!((log.log_end_offset(), log.recovery_point()), (8, 8));
        assert_eq!(read_all(&mut log, 0, 9999), all[..4]);
        assert_eq!(log.latest_epoch(at(0)).unwrap(), Some(3));
        assert_eq!(log.max_timestamp(at(0)).unwrap(), 31);
        append(&mut log, &Batch::of(1, 1, 99).at(0, 9), 0).unwrap();
        drop(log);
        let log = open(&dir(&fs), &small(), Recovery::Unclean { recovery_point: 8 }).unwrap();
        assert_eq!(log.log_end_offset(), 9);
    }

    #[test]
    fn starting_over_keeps_the_position() {
        let fs = sim(1);
        let mut log = filled(&fs, &small());
        log.truncate_fully(100, Some(103), Reason::LeaderLogStart(100), at(0)).unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (103, 100, 0));
        log.append_follower(&Batch::of(8, 1, 0).at(100, 9).bytes(), 9, at(0)).unwrap();
        assert_eq!(log.read(104, 108, 999, true, at(0)).unwrap().base_offset, 100);
        log.truncate_fully(200, None, Reason::LeaderLogStart(200), at(0)).unwrap();
        log.flush(at(0)).unwrap();
        drop(log);
        let log = open(&dir(&fs.crash()), &small(), Recovery::Unclean { recovery_point: 0 });
        assert_eq!(log.unwrap().log_end_offset(), 200);
    }

    #[test]
    fn deleted_segments_vanish_after_a_while_and_readers_keep_them() {
        let fs = sim(1);
        let config = LogConfig { retention_bytes: 3000, ..small() };
        let mut log = filled(&fs, &config);
        let held = log.read(0, 14, 9999, true, at(0)).unwrap();
        let gone = log.delete_expired(14, at(100)).unwrap().unwrap();
        assert_eq!((gone.segments, gone.reason, gone.log_start), (2, DeletionReason::Size, 8));
        assert!(matches!(
            log.read(7, 14, 99, true, at(0)),
            Err(LogError::OutOfRange { start: 8, .. })
        ));
        let deleted = Path::new("/data/t-0/00000000000000000000.log.deleted");
        assert!(fs.stat(deleted).unwrap().is_some());
        remove_all(log.dir(), at(100));
        assert!(fs.stat(deleted).unwrap().is_some());
        remove_all(log.dir(), at(60_100));
        assert!(fs.stat(deleted).unwrap().is_none());
        let mut bytes = vec![0; held.bytes];
        held.slices[0].file.read_exact_at(&mut bytes, held.slices[0].pos).unwrap();
        assert_eq!(log.epoch_at(8, at(0)).unwrap(), Some(4));
        assert_eq!(log.log_start_to_checkpoint(), None);
    }

    #[test]
    fn local_retention_deletes_no_further_than_was_read_back() {
        let fs = sim(1);
        // The segments below offset 8 are due.
        let mut log = filled(&fs, &LogConfig { retention_bytes: 3000, ..small() });
        assert_eq!(log.delete_read_back(confirm_remote(3), at(100)).unwrap(), None);

        let gone = log.delete_read_back(confirm_remote(7), at(100)).unwrap().unwrap();
        assert_eq!((gone.segments, gone.log_start), (1, 4));
    }

    #[test]
    fn time_deletes_the_active_segment_too_and_a_future_timestamp_does_not_keep_it() {
        let fs = sim(1);
        let config = LogConfig { retention_ms: 1000, ..small() };
        let mut log = new_log(&fs, &config);
        fs.set_time_ms(50);
        append(&mut log, &Batch::of(2, 10, 99_999_999), 50).unwrap();
        assert_eq!(log.delete_expired(2, at(1050)).unwrap(), None);
        assert_eq!(log.delete_expired(1, at(1051)).unwrap(), None, "high watermark");
        let gone = log.delete_expired(2, at(1051)).unwrap().unwrap();
        assert_eq!((gone.reason, gone.log_start), (DeletionReason::Time, 2));
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (2, 2));
        assert_eq!(log.delete_expired(2, at(99_999)).unwrap(), None, "the empty one stays");
        log.close_clean(at(0)).unwrap();
        drop(log);
        let log = open(&dir(&fs), &config, Recovery::Clean);
        assert_eq!(log.unwrap().log_end_offset(), 2);
    }

    #[test]
    fn a_power_cut_brings_no_deleted_record_back() {
        let fs = sim(1);
        let mut log = filled(&fs, &small());
        log.flush(at(0)).unwrap();
        log.delete_below(5, Reason::DeleteRecords, at(0)).unwrap();

        for _ in 0..20 {
            let recovery = Recovery::Unclean { recovery_point: 0 };
            let log = open(&dir(&fs.crash()), &small(), recovery).unwrap();
            assert_eq!(log.log_start_offset(), 5);
        }
    }

    #[test]
    fn records_are_deleted_by_raising_the_start() {
        let fs = sim(1);
        let mut log = filled(&fs, &small());
        assert!(log.delete_below(5, Reason::DeleteRecords, at(0)).unwrap());
        assert!(!log.delete_below(4, Reason::DeleteRecords, at(0)).unwrap());
        assert!(log.delete_below(15, Reason::DeleteRecords, at(0)).is_err());
        assert_eq!(log.log_start_to_checkpoint(), Some(5));
        assert_eq!(log.read(5, 14, 1, true, at(0)).unwrap().base_offset, 4);
        let gone = log.delete_expired(14, at(0)).unwrap().unwrap();
        assert_eq!((gone.segments, gone.reason), (1, DeletionReason::LogStart));
        let found = log.batch_for_timestamp(0, at(0)).unwrap().unwrap();
        assert_eq!(found.header.base_offset, 4);
    }
}
