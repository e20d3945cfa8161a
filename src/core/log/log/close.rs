//! Closing a log so that the next start needs no recovery: on its own, or in steps between which
//! one sync of the file system serves all logs of a directory.

use std::path::PathBuf;

use super::{
    Log, Presence, SegmentPaths,
    flush::{FlushMark, Scope},
};
use crate::{
    base::{Now, Offset, Uuid},
    log::{
        dir::state::CleanEntry,
        error::{LogError, is_missing},
        names,
    },
};

/// A log whose files are complete but not synced.
#[derive(Debug)]
pub struct Closing {
    /// Covers the log as it was then.
    mark: FlushMark,
    generation: u64,
    /// The text of the epoch file, if it waits under a temporary name.
    epochs: Option<String>,
}

impl Log {
    /// Ends the use of the log such that the next start needs no recovery: flushes, completes the
    /// index files, writes the producers' state and lets go of the files. Gives what
    /// [`LogDir::mark_clean`](crate::log::LogDir::mark_clean) remembers; `None` for a log without a directory, and for a corrupt
    /// one, which the next start must load at once.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`: the directory must not be marked clean.
    pub fn close_clean(&mut self, now: Now) -> Result<Option<CleanEntry>, LogError> {
        if self.presence == Presence::Absent {
            return Ok(None);
        }
        self.abort_cleaning();
        if self.integrity.postponed.is_some() {
            self.load(now)?;
        }
        if self.presence == Presence::Loaded {
            self.dir.check()?;
            self.seal_all()?;
            self.snapshot_at_close()?;
            if let Some(ticket) = self.ticket_of(Offset::MAX, Scope::All)? {
                let mark = ticket.sync()?;
                self.flushed(mark, now);
            }
        }
        self.closed_entry()
    }

    /// The first step of [`Log::close_clean`]: writes everything and syncs nothing. `None` if the log
    /// has nothing to write, or is linked to another disk. After a
    /// [`LogDir::sync_volume`](crate::log::LogDir::sync_volume), [`Log::continue_close`] follows.
    /// The steps may be abandoned for `close_clean` at any point.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn begin_close(&mut self) -> Result<Option<Closing>, LogError> {
        if self.presence != Presence::Loaded
            || !self.dir.is_on_volume([self.partition_dir()].iter())
        {
            return Ok(None);
        }
        self.abort_cleaning();
        self.dir.check()?;
        self.seal_all()?;
        self.snapshot_at_close()?;
        let is_due = self.epochs.unsaved_from() < self.end || self.epochs.is_stale();
        let epochs = is_due.then(|| self.epochs.text());
        if let Some(text) = &epochs {
            let path = self.unsynced_epochs();
            let file = SegmentPaths::of(&self.dir, &self.tp).create(&path);
            file.and_then(|file| file.write_all_at(&[text.as_bytes()], 0))
                .map_err(|e| self.fault("writing", &path, e))?;
        }
        let (mark, generation) = (self.mark(self.end, Scope::All), self.integrity.generation);
        Ok(Some(Closing { mark, generation, epochs }))
    }

    /// The second step: puts the epoch file, which is durable now, in its place. After another sync
    /// of the file system, [`Log::end_close`] follows.
    ///
    /// # Errors
    /// `Full`, `Io`.
    pub fn continue_close(&mut self, closing: &Closing) -> Result<(), LogError> {
        if closing.epochs.is_none() {
            return Ok(());
        }
        let (from, to) = (self.unsynced_epochs(), self.partition_dir().join(names::EPOCHS));
        if !self.is_unchanged(closing) {
            // The next load removes it otherwise.
            _ = self.dir.fs().remove_file(&from);
            return Ok(());
        }
        self.dir.fs().rename(&from, &to).map_err(|source| match is_missing(&source) {
            // Somebody has deleted it. The disk is sound, and `close_clean` writes the file again.
            true => LogError::Io { context: format!("renaming {}", from.display()), source },
            false => self.fault("renaming", &from, source),
        })
    }

    /// The last step, with the result of [`Log::close_clean`].
    ///
    /// # Errors
    /// As there.
    pub fn end_close(
        &mut self,
        closing: &Closing,
        now: Now,
    ) -> Result<Option<CleanEntry>, LogError> {
        if !self.is_unchanged(closing) {
            return self.close_clean(now);
        }
        self.dir.check()?;
        if closing.epochs.is_some() {
            self.epochs.saved();
        }
        self.flushed(closing.mark, now);
        self.closed_entry()
    }

    /// Its lock is released between the steps, and a repair may not have stopped yet.
    fn is_unchanged(&self, closing: &Closing) -> bool {
        closing.mark == self.mark(self.end, Scope::All)
            && closing.generation == self.integrity.generation
            && closing.epochs.as_ref().is_none_or(|text| *text == self.epochs.text())
    }

    /// Not the name that `write_atomic` uses: a flush may write the epoch file between the steps.
    fn unsynced_epochs(&self) -> PathBuf {
        self.partition_dir().join(format!("{}.closing{}", names::EPOCHS, names::TMP))
    }

    fn closed_entry(&mut self) -> Result<Option<CleanEntry>, LogError> {
        if self.presence == Presence::Loaded {
            self.check_complete()?;
            self.recovery_point = self.end;
        }
        let (size, topic_id) = (self.size(), self.topic_id.unwrap_or(Uuid::ZERO));
        self.close_files();
        let entry = CleanEntry { topic_id, log_start: self.log_start, end: self.end, size };
        // After a truncation into a gap that compaction left, the files do not reach the log end.
        let reaches_end = self.segments.last().is_none_or(|s| s.contents.end == Some(self.end));
        Ok((reaches_end && self.corruption().is_empty()).then_some(entry))
    }

    fn seal_all(&mut self) -> Result<(), LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let last = self.segments.len().saturating_sub(1);
        for (at, segment) in self.segments.iter_mut().enumerate() {
            if at == last || !segment.is_stored() {
                segment.seal(paths)?;
            }
        }
        Ok(())
    }

    fn check_complete(&self) -> Result<(), LogError> {
        let unstored = self.segments.iter().any(|s| !s.is_stored());
        if unstored || self.epochs.unsaved_from() < self.end {
            return Err(LogError::Full(format!("closing {}", self.partition_dir().display())));
        }
        Ok(())
    }

    /// Without producers, now and before, there is nothing to remember: the summaries show that to
    /// a clean start. Where they cannot, the snapshot saves it a replay.
    fn snapshot_at_close(&mut self) -> Result<(), LogError> {
        if self.producers.len() > 0 || self.may_have_producers() || !self.snapshots()?.is_empty() {
            self.take_snapshot(self.end)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        log::{
            Log, Recovery,
            fixture::{append, at, dir, new_log, open, read_all, sim, small},
        },
        testing::{batches::Batch, fs::SimFs},
    };

    /// Batch `n` of an idempotent producer; every third has a new leader epoch.
    fn batch(n: i32) -> Batch {
        Batch::of(1, 1500, i64::from(n)).by(4, 0, n).at(0, n / 3)
    }

    /// Closes a log of five batches in steps, with one more append before step `append_before`.
    fn closed_in_steps(fs: &SimFs, append_before: Option<usize>) -> Log {
        let mut log = new_log(fs, &small());
        (0..5).for_each(|n| _ = append(&mut log, &batch(n), 0).unwrap());
        let step = |log: &mut Log, step| {
            assert!(log.dir.sync_volume());
            if append_before == Some(step) {
                append(log, &batch(5), 0).unwrap();
            }
        };
        let closing = log.begin_close().unwrap().unwrap();
        step(&mut log, 1);
        log.continue_close(&closing).unwrap();
        step(&mut log, 2);
        let entry = log.end_close(&closing, at(9)).unwrap().unwrap();
        assert_eq!(entry.end, log.log_end_offset());
        log
    }

    #[test]
    fn a_close_in_steps_survives_a_power_cut_even_with_a_late_append() {
        for seed in 0..60 {
            let (fs, late) = (sim(seed), [None, Some(1), Some(2)][seed as usize % 3]);
            let mut closed = closed_in_steps(&fs, late);
            let mut log = open(&dir(&fs.crash()), &small(), Recovery::Clean).unwrap();
            let end = 5 + i32::from(late.is_some());
            assert_eq!(read_all(&mut log, 0, 9999), read_all(&mut closed, 0, 9999), "{seed}");
            assert_eq!(log.epochs.text(), "0\n2\n0 0\n1 3\n", "{seed}");
            append(&mut log, &batch(end - 1), 0).unwrap();
            assert_eq!(log.log_end_offset(), i64::from(end), "{seed}: a retry is no new record");
        }
    }

    #[test]
    fn a_flush_or_a_deletion_between_the_steps_leaves_the_directory_online() {
        for deletes in [false, true] {
            let fs = sim(1);
            let mut log = new_log(&fs, &small());
            append(&mut log, &batch(0), 0).unwrap();
            let closing = log.begin_close().unwrap().unwrap();
            match deletes {
                true => log.dir.fs().remove_file(&log.unsynced_epochs()).unwrap(),
                false => log.flush(at(1)).unwrap(),
            }

            assert_eq!(log.continue_close(&closing).is_err(), deletes);
            assert_eq!(log.dir.offline_reason(), None);
            assert!(log.close_clean(at(9)).unwrap().is_some());
        }
    }

    #[test]
    fn a_close_in_steps_syncs_no_file_of_its_own() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        append(&mut log, &batch(0), 0).unwrap();
        _ = fs.take_trace();
        let closing = log.begin_close().unwrap().unwrap();
        log.continue_close(&closing).unwrap();
        log.end_close(&closing, at(9)).unwrap().unwrap();
        let trace = fs.take_trace();
        assert!(!trace.iter().any(|step| step.starts_with("sync")), "{trace:#?}");
    }

    #[test]
    fn a_log_counts_as_stored_from_its_first_append_until_it_is_dropped() {
        let dir = dir(&sim(1));
        let mut log = Log::create(
            dir.clone(),
            crate::base::TopicPartition::new("t", 0),
            None,
            small().into(),
            at(0),
        );
        assert_eq!(dir.stored_logs(), []);
        append(&mut log, &batch(0), 0).unwrap();
        assert_eq!(dir.stored_logs(), [log.tp.clone()]);
        drop(log);
        assert_eq!(dir.stored_logs(), []);
    }
}
