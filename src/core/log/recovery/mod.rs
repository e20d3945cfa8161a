//! Loading what is on disk (`LogLoader.java`). After a clean stop the names, sizes and summaries of
//! the files are enough, with a look at the end of the last segment. After an unclean one the segments
//! from the recovery point on are verified, and indexes, epochs and producers are rebuilt.
//!
//! The log is truncated only where a crash explains the damage. Anything else becomes a corrupt
//! range, and the records behind it stay. With no byte free on the disk, what cannot be written stays
//! in memory; only a log that must replace lost files waits for space (`opening`).

mod epoch_evidence;
mod epochs;
mod leftovers;
pub(super) mod opening;
mod rescan;
mod segments;

use super::{
    error::LogError,
    gate::Reason,
    integrity::{Expected, Outline},
    log::{Log, Presence, SegmentPaths},
    names,
    segment::walk::Item,
};
use crate::base::{Now, Offset};

impl Log {
    /// Loads a directory that was left by a clean stop.
    pub(super) fn load_clean(&mut self, now: Now) -> Result<(), LogError> {
        let files = self.survey(now)?;
        let bad_epochs = self.read_epochs()?;
        self.open_segments(&files, Offset::MAX, now)?;
        let Some(end) = self.tail_end()?.filter(|end| *end >= self.integrity.expected.end) else {
            let (base, known) =
                self.segments.last().map_or((0, None), |s| (s.base, s.contents.end));
            tracing::warn!(
                partition = %self.tp, base,
                "Recovering the last segment: it is not as the clean shutdown left it",
            );
            let expected = &mut self.integrity.expected;
            expected.end = expected.end.max(known.unwrap_or(0));
            // Where the end is known, what follows it was never a record.
            expected.writes_survived = known.is_none() && self.presence != Presence::Deferred;
            self.close_files();
            self.recover(base, now)?;
            self.checkpointed = Offset::MAX;
            // In the durable mode only flushed records are served, and no append may come to flush them.
            return self.flush(now);
        };
        self.presence = Presence::Loaded;
        if end != self.end && self.deferred_size > 0 {
            tracing::warn!(
                tp = %self.tp, end, remembered = self.end,
                "The log changed while the broker was stopped"
            );
        }
        self.end = end;
        (self.flushed, self.recovery_point) = (end, end);
        self.checkpointed = end;
        self.verify_epochs(bad_epochs)?;
        self.verify_tail_epochs();
        self.settle_start(now)?;
        // Indexes that were just rebuilt may be in memory only.
        if self.segments.iter().any(|s| s.index_unsynced) {
            self.recovery_point = self.recovery_point.min(self.reliable());
        }
        self.load_producers(self.end, true, now)
    }

    /// Loads a directory that was left by an unclean stop, trusting only what lies below
    /// `recovery_point`.
    pub(super) fn recover(&mut self, recovery_point: Offset, now: Now) -> Result<(), LogError> {
        let files = self.survey(now)?;
        let bad_epochs = self.read_epochs()?;
        self.raise_epoch_max();
        // Names from before a killed process are not durable, either.
        self.entries_changed = self.entries_changed.wrapping_add(1);
        self.open_segments(&files, recovery_point, now)?;
        self.end = self.segments.first().map_or(self.log_start, |s| s.base);
        let first = self.segment_at(recovery_point).unwrap_or(0);
        let rescanned = self.segments.get(first).map_or(self.end, |s| s.base);
        let (mut at, filed) = (first, self.epochs.clone());
        while at < self.segments.len() {
            self.rescan(at, recovery_point, &filed, now)?;
            self.raise_epoch_max();
            at += 1;
        }
        self.restore_end(now)?;
        self.integrity.committed_epoch.take_if(|(_, offset)| self.end < *offset);
        // The replay below indexes them.
        self.segments.iter_mut().skip(first).for_each(|s| s.txns_stale = false);
        let acknowledged = self.integrity.expected.acknowledged;
        if self.end.max(self.log_start) < acknowledged {
            tracing::warn!(
                partition = %self.tp,
                "Offsets {} to {} were acknowledged but not flushed before the machine failed, and \
                 are lost on this replica. Replication or flush.messages=1 protects against this",
                self.end, acknowledged - 1,
            );
        }
        // Where the log starts is written down now and then, its epochs at once: a start that was
        // forgotten brings back records of epochs that the file has dropped, and without them it
        // would not be seen where another replica's log parts from this one.
        let start = self.segments.first().map_or(self.end, |s| s.base).max(self.log_start);
        if let Some(first) = self.epochs.first().filter(|first| *first > start) {
            self.rebuild_epochs(first)?;
        }
        self.verify_epochs(bad_epochs)?;
        self.restore_last_epoch();
        self.verify_tail_epochs();
        self.checkpointed = recovery_point;
        self.flushed = recovery_point.min(self.end);
        self.recovery_point = self.flushed.min(self.reliable());
        self.settle_start(now)?;
        if self.log_start == self.end {
            // Without records the file may be behind, as it is written with them: a follower must
            // not query where an epoch ends that it had long left.
            self.epochs.clear();
        }
        self.drop_torn_snapshots(rescanned)?;
        self.replay_from(rescanned, now)
    }

    /// The broker's metadata may be older than its log, so an epoch that the log has is possible.
    fn raise_epoch_max(&mut self) {
        let expected = &mut self.integrity.expected;
        let known = self.epochs.latest().max(expected.last_epoch.map(|(epoch, _)| epoch));
        expected.epoch_max = expected.epoch_max.map(|max| max.max(known.unwrap_or(max)));
    }

    /// Loads the log again if an operator has copied lost segments back while it was open.
    pub(super) fn load_restored_files(&mut self, now: Now) -> Result<(), LogError> {
        if self.corruption().is_empty() {
            return Ok(());
        }
        let restored = self.entries()?.iter().any(|file| {
            let Some((base, names::LOG)) = names::parse_file(&file.name) else { return false };
            self.segment_at(base).map(|at| &self.segments[at]).is_some_and(|s| {
                s.next.is_some() && !s.holes().is_empty() && (s.base != base || file.len > s.size)
            })
        });
        if !restored {
            return Ok(());
        }
        self.flush(now)?;
        self.close_files();
        self.recent.clear();
        let (active, epoch) = (self.active_base(now)?, self.epochs.latest());
        self.integrity.expected =
            Expected { start: Some(self.log_start), end: self.end, ..Expected::default() };
        self.integrity.outline = Outline::default();
        let checkpointed = self.checkpointed;
        // Half a log must not be served.
        self.recover(active, now)
            .inspect_err(|e| self.dir.fail(format!("reloading {}: {e}", self.tp)))?;
        self.checkpointed = checkpointed;
        self.epochs.assign(epoch.unwrap_or(-1), self.end);
        self.flush(now)
    }

    /// Rebuilds the producer state, and the transaction indexes of the segments from `base` on,
    /// which must be empty.
    pub(super) fn replay_from(&mut self, base: Offset, now: Now) -> Result<(), LogError> {
        self.load_producers(base, false, now)?;
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        for segment in self.segments.iter_mut().filter(|s| s.base >= base && s.next.is_some()) {
            segment.update_summary(paths)?;
        }
        if self.producers.len() > 0 {
            self.take_snapshot(self.end)?;
        }
        Ok(())
    }

    /// The offset after the last batch; `None` if the last segment must be scanned.
    fn tail_end(&mut self) -> Result<Option<Offset>, LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let Some(segment) = self.segments.last_mut() else { return Ok(Some(self.log_start)) };
        if segment.suspect {
            return Ok(None);
        }
        let mut walk = segment.walk(paths, Offset::MAX)?;
        let mut last = None;
        while let Some(item) = walk.next_item().map_err(|e| segment.read_error(paths, &walk, e))? {
            let Item::Batch(_, h) = item else { return Ok(None) };
            last = Some(h);
        }
        if let Some(h) = last.filter(|_| segment.contents.end.is_none()) {
            segment.contents.add(&h);
        }
        Ok(Some(*segment.contents.end.get_or_insert(segment.base)))
    }

    /// Makes log start, log end, epochs and segments agree.
    fn settle_start(&mut self, now: Now) -> Result<(), LogError> {
        if self.log_start > self.end {
            let (tp, start, end) = (&self.tp, self.log_start, self.end);
            tracing::warn!(
                %tp, start, end,
                "Truncating the whole log: it ends below its log start offset"
            );
            // Only a checkpoint without a checksum says so.
            if self.integrity.expected.foreign || self.integrity.expected.start.is_none() {
                match self.quarantine_tail(0, 0, now) {
                    Err(LogError::Full(_)) => {}
                    done => done?,
                }
            }
            self.truncate_fully(start, None, Reason::LogStart(start), now)?;
            return Ok(());
        }
        let first = self.segments.first().map_or(self.end, |s| s.base);
        // The marker is newer than any checkpoint.
        let (_, marked) = self.integrity.start_marker.unwrap_or_default();
        self.log_start = self.log_start.max(first).max(marked.min(self.end));
        self.forget_deleted_holes()?;
        self.mark_current_start()?;
        self.epochs.truncate_end(self.end);
        self.epochs.truncate_start(self.log_start);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::base::{
        Uuid,
        ports::{Fs, OpenMode},
    };
    use crate::log::fixture::{append, at, dir, new_log, open, read_all, sim, small};
    use crate::log::{LogInit, Recovery};
    use crate::record::{BatchHeader, batch::check_crc};
    use crate::testing::{batches::Batch, fs::SimFs};

    const PARTITION_DIR: &str = "/data/t-0";

    fn path(name: &str) -> std::path::PathBuf {
        Path::new(PARTITION_DIR).join(name)
    }

    fn segment(base: Offset, suffix: &str) -> std::path::PathBuf {
        path(&names::file(base, suffix))
    }

    /// Two batches of 1500 bytes a segment, three segments and a half.
    fn filled(fs: &SimFs) -> Log {
        let mut log = new_log(fs, &small());
        for n in 0..7 {
            append(&mut log, &Batch::of(1, 1500, n * 10).by(7, 0, n as i32).at(0, 1), n).unwrap();
        }
        log
    }

    fn unclean(fs: &SimFs, recovery_point: Offset) -> Log {
        open(&dir(fs), &small(), Recovery::Unclean { recovery_point }).unwrap()
    }

    fn flip(fs: &SimFs, file: &Path, pos: u64) {
        let file = fs.open(file, OpenMode::ReadWrite).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, pos).unwrap();
        file.write_all_at(&[&[byte[0] ^ 1]], pos).unwrap();
    }

    #[test]
    fn a_torn_tail_is_cut_wherever_it_tore() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &Batch::of(2, 40, 1), 0).unwrap();
        let whole = log.size();
        append(&mut log, &Batch::of(3, 40, 2), 0).unwrap();
        let size = log.size();
        drop(log);
        for cut in (whole + 1..size).step_by(7) {
            let left = fs.killed();
            left.open(&segment(0, names::LOG), OpenMode::ReadWrite).unwrap().set_len(cut).unwrap();
            let mut log = unclean(&left, 0);
            assert_eq!((log.log_end_offset(), log.size()), (2, whole), "cut at {cut}");
            append(&mut log, &Batch::of(1, 9, 3), 0).unwrap();
            assert_eq!(read_all(&mut log, 0, 9999).len(), 2);
        }
    }

    #[test]
    fn a_truncation_that_a_power_cut_interrupted_is_completed() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &Batch::of(1, 600, 0), 0).unwrap();
        let kept = log.size();
        (1..4).for_each(|n| _ = append(&mut log, &Batch::of(1, 600, n), 0).unwrap());
        drop(log);

        // The zeros begin at the new end, or within a batch behind it. They are corruption without
        // a manifest, or if the records were committed.
        let cases = [
            (kept..1024, Some(0), 1, 1),
            (kept + 30..1024, Some(0), 1, 1),
            (kept..1024, None, 1, 4),
            (kept..1024, Some(0), 4, 4),
        ];
        for (zeros, start, acknowledged, end) in cases {
            let left = fs.killed();
            let file = left.open(&segment(0, names::LOG), OpenMode::ReadWrite).unwrap();
            file.write_all_at(&[&vec![0; zeros.clone().count()]], zeros.start).unwrap();

            let init = LogInit {
                tp: crate::base::TopicPartition::new("t", 0),
                topic_id: None,
                config: std::sync::Arc::new(small()),
                log_start: 0,
                first_dirty: None,
                recovery: Recovery::Unclean { recovery_point: 4 },
            };
            let expected =
                Expected { start, acknowledged, end: acknowledged, ..Expected::default() };
            let log = Log::open_expecting(dir(&left), init, expected, at(0)).unwrap();
            assert_eq!(log.log_end_offset(), end, "{zeros:?} {start:?}");
        }
    }

    #[test]
    fn damage_is_cut_only_past_the_recovery_point_and_ends_the_log() {
        let fs = sim(1);
        drop(filled(&fs));
        flip(&fs, &segment(2, names::LOG), 200);
        let log = unclean(&fs.killed(), 4);
        assert_eq!(log.log_end_offset(), 7, "below the recovery point nothing is read");
        let log = unclean(&fs.killed(), 1);
        assert_eq!(log.log_end_offset(), 2);
        assert_eq!(log.recovery_point(), 0, "the closed segment's new indexes are not durable");
        let left = fs.killed();
        drop(unclean(&left, 0));
        let names: Vec<_> = left.read_dir(Path::new(PARTITION_DIR)).unwrap();
        assert!(names.iter().all(|e| !e.name.starts_with("00000000000000000004")), "{names:?}");
        let mut log = unclean(&left, 0);
        append(&mut log, &Batch::of(1, 1, 0).by(7, 0, 2), 0).unwrap();
    }

    #[test]
    fn a_segment_that_lost_its_end_ends_the_log() {
        let fs = sim(1);
        let log = filled(&fs);
        let one = log.size() / 7;
        drop(log);
        let file = fs.open(&segment(2, names::LOG), OpenMode::ReadWrite).unwrap();
        file.set_len(one).unwrap();
        assert_eq!(unclean(&fs.killed(), 0).log_end_offset(), 3, "no hole in the middle");
        // Only Kafka's cleaner leaves such holes, and its segments have no summary.
        fs.remove_file(&segment(2, names::SUMMARY)).unwrap();
        for (first_dirty, end) in [(3, 3), (4, 7)] {
            let init = LogInit {
                tp: crate::base::TopicPartition::new("t", 0),
                topic_id: None,
                config: std::sync::Arc::new(small()),
                log_start: 0,
                first_dirty: Some(first_dirty),
                recovery: Recovery::Unclean { recovery_point: 0 },
            };
            let log = Log::open(dir(&fs.killed()), init, at(0)).unwrap();
            assert_eq!(log.log_end_offset(), end, "cleaning makes such holes");
        }
    }

    #[test]
    fn missing_or_damaged_indexes_are_made_anew() {
        let fs = sim(1);
        let mut log = filled(&fs);
        let all = read_all(&mut log, 0, 2000);
        log.close_clean(at(0)).unwrap();
        drop(log);
        let good = fs.read(&segment(2, names::INDEX), 999).unwrap();
        assert_eq!(good.len(), 8);
        fs.remove_file(&segment(2, names::INDEX)).unwrap();
        fs.remove_file(&segment(4, names::TIME_INDEX)).unwrap();
        let file = fs.open(&segment(0, names::INDEX), OpenMode::ReadWrite).unwrap();
        file.set_len(5).unwrap();
        let mut log = open(&dir(&fs), &small(), Recovery::Clean).unwrap();
        assert_eq!(read_all(&mut log, 0, 2000), all);
        assert_eq!(fs.read(&segment(2, names::INDEX), 999).unwrap(), good);
        assert_eq!(log.max_timestamp(at(0)).unwrap(), 60);
    }

    #[test]
    fn leftovers_of_deletion_and_cleaning() {
        let fs = sim(1);
        let mut log = filled(&fs);
        log.close_clean(at(0)).unwrap();
        drop(log);
        let copy = |from: &str, to: &str| {
            let bytes = fs.read(&path(from), 1 << 20).unwrap();
            let file = fs.open(&path(to), OpenMode::Truncate).unwrap();
            file.write_all_at(&[&bytes], 0).unwrap();
        };
        let zero = "00000000000000000000";
        copy(&format!("{zero}.log"), &format!("{zero}.log.deleted"));
        copy(&format!("{zero}.log"), "00000000000000000002.log.cleaned");
        copy(&format!("{zero}.log"), "00000000000000000004.log.swap");
        // A finished cleaning of the first two segments into one.
        let mut merged = fs.read(&path(&format!("{zero}.log")), 1 << 20).unwrap();
        merged.extend(fs.read(&path("00000000000000000002.log"), 1 << 20).unwrap());
        let file = fs.open(&path(&format!("{zero}.log.swap")), OpenMode::Truncate).unwrap();
        file.write_all_at(&[&merged], 0).unwrap();
        copy(&format!("{zero}.index"), "00000000000000000099.index");
        let mut log = unclean(&fs, 7);
        let names: Vec<_> = fs.read_dir(Path::new(PARTITION_DIR)).unwrap();
        let logs: Vec<_> = names.iter().filter(|e| e.name.contains(".log")).collect();
        let kept: Vec<_> = logs.iter().map(|e| (&e.name[18..], e.len)).collect();
        let one = merged.len() as u64 / 4;
        assert_eq!(kept, [("00.log", one * 4), ("04.log", one * 2), ("06.log", one)]);
        assert!(!names.iter().any(|e| e.name.contains("99")), "an index without batches");
        assert_eq!(read_all(&mut log, 0, 9999).len(), 7);
    }

    #[test]
    fn producers_survive_by_snapshot_and_replay() {
        let fs = sim(1);
        drop(filled(&fs));
        let repeated = Batch::of(1, 1500, 20).by(7, 0, 2);
        let next = Batch::of(1, 10, 60).by(7, 0, 7);
        let check = |mut log: Log| {
            assert!(append(&mut log, &repeated, 0).unwrap().duplicate_of.is_some());
            assert_eq!(append(&mut log, &next, 0).unwrap().base_offset, 7);
        };
        check(unclean(&fs.killed(), 0));
        check(unclean(&fs.killed(), 7));
        let torn = fs.killed();
        flip(&torn, &segment(6, names::SNAPSHOT), 7);
        check(unclean(&torn, 7));
        assert!(torn.stat(&segment(6, names::SNAPSHOT)).unwrap().is_none(), "damaged, removed");
        let bare = fs.killed();
        for base in [2, 4, 6] {
            bare.remove_file(&segment(base, names::SNAPSHOT)).unwrap();
        }
        check(unclean(&bare, 7));
        let mut log = unclean(&fs, 0);
        log.close_clean(at(0)).unwrap();
        drop(log);
        check(open(&dir(&fs), &small(), Recovery::Clean).unwrap());
    }

    #[test]
    fn aborted_transactions_survive() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for n in 0..3 {
            append(&mut log, &Batch::of(2, 900, 0).by(7, 0, n * 2).in_txn(), 0).unwrap();
            append(&mut log, &Batch::marker(7, 0, n == 1, 0), 0).unwrap();
        }
        append(&mut log, &Batch::of(1, 1, 0).by(7, 0, 6).in_txn(), 0).unwrap();
        let check = |log: &mut Log| {
            let actual = log.aborted_transactions(true, 0, 100, at(0)).unwrap();
            assert_eq!(actual.iter().map(|t| t.first_offset).collect::<Vec<_>>(), [0, 6]);
            assert_eq!(log.aborted_transactions(true, 0, 6, at(0)).unwrap().len(), 1);
            assert_eq!(log.last_stable_offset(10, at(0)).unwrap(), 9);
            assert_eq!(log.last_stable_offset(8, at(0)).unwrap(), 8);
        };
        check(&mut log);
        drop(log);
        check(&mut unclean(&fs.killed(), 0));
        check(&mut unclean(&fs.killed(), 5));
        let full = fs.killed();
        let dir = dir(&full);
        full.fill_disk();
        let point = Recovery::Unclean { recovery_point: 0 };
        let mut log = open(&dir, &small(), point).unwrap();
        check(&mut log);
        full.free_disk();
        log.close_clean(at(0)).unwrap();
        check(&mut open(&dir, &small(), Recovery::Clean).unwrap());
    }

    #[test]
    fn epochs_log_start_and_topic_id() {
        let fs = sim(1);
        let mut log = filled(&fs);
        log.close_clean(at(0)).unwrap();
        drop(log);
        let damaged = fs.killed();
        let file = damaged.open(&path(names::EPOCHS), OpenMode::Truncate).unwrap();
        file.write_all_at(&[b"0\n1\nx y\n"], 0).unwrap();
        let mut log = open(&dir(&damaged), &small(), Recovery::Clean).unwrap();
        assert_eq!(log.epoch_at(3, at(0)).unwrap(), Some(1));
        let mut init = LogInit {
            tp: crate::base::TopicPartition::new("t", 0),
            topic_id: Some(Uuid([1; 16])),
            config: std::sync::Arc::new(small()),
            log_start: 0,
            first_dirty: None,
            recovery: Recovery::Clean,
        };
        let dir = dir(&fs);
        let stray = Log::open(std::sync::Arc::clone(&dir), init.clone(), at(0));
        assert!(matches!(stray, Err(LogError::InconsistentTopicId { .. })));
        init.topic_id = None;
        init.log_start = 5;
        let log = Log::open(std::sync::Arc::clone(&dir), init.clone(), at(0)).unwrap();
        assert_eq!((log.log_start_offset(), log.log_start_to_checkpoint()), (5, Some(5)));
        drop(log);
        init.log_start = 50;
        let log = Log::open(dir, init, at(0)).unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (50, 50, 0));
    }

    #[test]
    fn no_damage_panics_or_shows_a_damaged_batch() {
        let mut seeded = crate::testing::clock::Seeded::new(11);
        let fs = sim(1);
        let mut log = filled(&fs);
        log.close_clean(at(0)).unwrap();
        drop(log);
        for round in 0..400 {
            let left = fs.killed();
            let files = left.read_dir(Path::new(PARTITION_DIR)).unwrap();
            for _ in 0..=seeded.below(3) {
                let victim = &files[seeded.below(files.len())];
                let file = left.open(&path(&victim.name), OpenMode::ReadWrite).unwrap();
                let pos = seeded.below(victim.len as usize + 1) as u64;
                let noise: Vec<_> = (0..seeded.below(30)).map(|_| seeded.u64() as u8).collect();
                match seeded.below(3) {
                    0 => file.set_len(pos).unwrap(),
                    1 => file.write_all_at(&[&noise], pos).unwrap(),
                    _ => file.write_all_at(&[&[0; 100]], pos).unwrap(),
                }
            }
            let point = if round % 2 == 0 { 0 } else { seeded.below(9) as i64 };
            let unclean = Recovery::Unclean { recovery_point: point };
            let recovery = if round % 3 == 0 { Recovery::Clean } else { unclean };
            let Ok(mut log) = open(&dir(&left), &small(), recovery) else { continue };
            let end = log.log_end_offset();
            _ = log.batch_for_timestamp(seeded.below(70) as i64, at(0));
            _ = log.aborted_transactions(true, 0, end, at(0));
            _ = log.read(seeded.below(9) as i64, end, 2000, true, at(0));
            if recovery == (Recovery::Unclean { recovery_point: 0 }) {
                let start = log.log_start_offset();
                for (_, batch) in read_all(&mut log, start, 5000) {
                    let h = BatchHeader::read(&batch).unwrap();
                    check_crc(&h, &batch).unwrap();
                }
            }
            append(&mut log, &Batch::of(1, 5, 0), 0).unwrap();
            log.close_clean(at(0)).unwrap();
        }
    }
}
