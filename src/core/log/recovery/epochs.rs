//! The leader epochs of a log that is loaded: from their file, and from the batches where the file
//! lacks them.

use crate::{
    base::Offset,
    log::{
        checkpoint::CHECKPOINT_BYTES_MAX,
        epochs::Epochs,
        error::LogError,
        integrity::Expected,
        log::{Log, SegmentPaths},
        names,
        segment::summary::EpochRun,
    },
};

impl Log {
    /// Reads the epoch file. Returns whether it is damaged.
    pub(super) fn read_epochs(&mut self) -> Result<bool, LogError> {
        let path = self.partition_dir().join(names::EPOCHS);
        let text = self.dir.read_text(&path, CHECKPOINT_BYTES_MAX)?.unwrap_or_default();
        let parsed = Epochs::parse(&text);

        let damaged = parsed.is_err();
        self.epochs = parsed.unwrap_or_default();
        self.integrity.was_emptied = text == Epochs::default().text();
        Ok(damaged)
    }

    /// Rebuilds the epochs if the file was `corrupt` or contradicts what is known of the batches.
    pub(in crate::log) fn verify_epochs(&mut self, corrupt: bool) -> Result<(), LogError> {
        self.verify_epochs_below(self.intact_end(), corrupt)
    }

    /// As [`Log::verify_epochs`], for a log whose readable records end at `intact_end`.
    pub(in crate::log) fn verify_epochs_below(
        &mut self,
        intact_end: Offset,
        corrupt: bool,
    ) -> Result<(), LogError> {
        let runs = self.segments.iter().flat_map(|s| &s.contents.epochs);
        let mut runs = runs.filter(|run| run.epoch >= 0 && run.last >= self.log_start);
        let agrees = runs.all(|run| {
            [run.first.max(self.log_start), run.last]
                .iter()
                .all(|at| self.epochs.epoch_at(*at) == Some(run.epoch))
        });
        if corrupt || !agrees {
            self.note_rebuilt(names::EPOCHS);
            self.rebuild_epochs(intact_end)?;

            // A start trusts the file below the recovery point, and no flush may come to write it.
            self.save_epochs(self.end, false)?;
            self.recovery_point = self.recovery_point.min(self.epochs.unsaved_from());
        }
        Ok(())
    }

    /// Corrects the epochs of a lost tail by the manifest. The epoch file has no checksum, and no
    /// batch there can refute it. With an epoch that never was, no replica could repair the tail,
    /// and no leader would accept this follower's fetches.
    pub(super) fn verify_tail_epochs(&mut self) {
        let Expected { end, acknowledged, last_epoch, .. } = self.integrity.expected;
        let from = self.intact_end().max(self.log_start);
        let to = end.min(self.end);
        let last_readable = self.epochs.epoch_at(from - 1).filter(|_| from > self.log_start);

        // The outline goes last, because it was taken from the batches themselves.
        let last =
            last_epoch.map(|(epoch, first)| EpochRun { epoch, first, last: acknowledged - 1 });
        for run in last.into_iter().chain(self.integrity.outline.runs()) {
            if Some(run.epoch) >= last_readable {
                self.epochs.overrule(run.epoch, run.first.max(from)..to.min(run.last + 1));
            }
        }
    }

    /// Takes the epoch of a lost tail from the manifest, if the epoch file was lost with it. A repair
    /// could otherwise fill the tail with what a former leader wrote and never committed.
    pub(super) fn restore_last_epoch(&mut self) {
        if let Some((epoch, start)) = self.integrity.expected.last_epoch
            && self.epochs.latest() < Some(epoch)
            && (self.intact_end()..self.end).contains(&start)
        {
            self.epochs.assign(epoch, start);
        }
    }

    /// Reads the epochs below an offset from the batches. Those after the last such batch are kept:
    /// compaction on the replica that served a repair may have removed all their records.
    pub(super) fn rebuild_epochs(&mut self, below: Offset) -> Result<(), LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let known = self.epochs.take();
        let mut assign = |epoch, start| {
            if self.epochs.latest().is_none_or(|latest| epoch > latest) {
                self.epochs.assign(epoch, start);
            }
        };
        let mut batches_end = 0;
        for segment in self.segments.iter_mut().take_while(|s| s.base < below) {
            if segment.contents.complete {
                for run in segment.contents.epochs.iter().filter(|run| run.first < below) {
                    assign(run.epoch, run.first);
                    batches_end = run.last + 1;
                }
                continue;
            }
            let mut walk = segment.walk(paths, segment.base)?;
            walk.check_crc_from(Offset::MAX);
            while let Some((_, h)) = segment.next_readable(paths, &mut walk)?
                && h.base_offset < below
            {
                assign(h.partition_leader_epoch, h.base_offset);
                batches_end = h.next_offset();
            }
        }
        let kept_from = below.min(batches_end);
        known.iter().filter(|e| e.start >= kept_from).for_each(|e| assign(e.epoch, e.start));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{
        base::ports::{Fs, OpenMode},
        log::{
            Origin, Recovery,
            clean::clean_test::{clean, compacting, opts},
            fixture::{append, at, dir, new_log, open, read_all, sim, small},
            names,
        },
        record::{BatchBuilder, BatchHeader},
        testing::batches::Batch,
    };

    #[test]
    fn a_follower_of_a_cleaned_log_learns_where_its_epochs_began() {
        let mut log = new_log(&sim(1), &compacting());
        for epoch in [1, 1, 2, 2, 3] {
            let mut batch = BatchBuilder::default().leader_epoch(epoch);
            batch.append(1, Some(b"key"), Some(b"value"), &[]).unwrap();
            let bytes = batch.finish();
            let header = BatchHeader::read(&bytes).unwrap();
            log.append_leader(&bytes, &header, epoch, Origin::Client(None), at(1)).unwrap();
        }
        log.roll(log.log_end_offset(), at(1)).unwrap();
        let (mut log, _) = clean(log, opts(1));
        let batches = read_all(&mut log, 0, 1);
        assert_eq!(batches.len(), 3, "the beginnings of epochs 1 and 2, and the newest record");
        let mut follower = new_log(&sim(2), &compacting());
        for (_, batch) in batches {
            follower.append_follower(&batch, 3, at(1)).unwrap().unwrap();
        }
        let end = follower.end_offset_for(1, at(1)).unwrap().unwrap();
        assert_eq!(end.end, 2);
        assert_eq!(follower.end_offset_for(0, at(1)).unwrap().unwrap().end, 0);
    }

    #[test]
    fn a_forgotten_log_start_brings_back_the_epochs_behind_it() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for (n, epoch) in [1, 1, 4, 4, 6, 6].into_iter().enumerate() {
            let at = i64::try_from(n).unwrap();
            append(&mut log, &Batch::of(1, 40, at).at(at, epoch), at).unwrap();
        }
        log.close_clean(at(0)).unwrap();
        // What is left of the file once the log started at 3, which itself got lost.
        let damaged = fs.killed();
        let file =
            damaged.open(&Path::new("/data/t-0").join(names::EPOCHS), OpenMode::Truncate).unwrap();
        file.write_all_at(&[b"0\n2\n4 3\n6 4\n"], 0).unwrap();
        let mut log =
            open(&dir(&damaged), &small(), Recovery::Unclean { recovery_point: 0 }).unwrap();
        assert_eq!(log.log_start_offset(), 0);
        let mut ends = |epoch| log.end_offset_for(epoch, at(0)).unwrap().map(|e| (e.epoch, e.end));
        assert_eq!((ends(1), ends(4), ends(6)), (Some((1, 2)), Some((4, 4)), Some((6, 6))));
    }
}
