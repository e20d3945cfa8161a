//! The high watermark of a log that has crashed, and that no manifest describes.
//!
//! Kafka's checkpoint has only an offset. It would also cover the records of a segment that the disk
//! has reverted to before a truncation, and a follower keeps what it takes for committed. The epoch
//! file contradicts such records, but may itself be stale. So they stay, and only lose their status.

use crate::{
    base::{LeaderEpoch, Now, Offset, TopicPartition},
    log::{Log, LogDir, checkpoint::CHECKPOINT_BYTES_MAX, epochs::Epochs, names},
};

/// Where each epoch began by the epoch file, before a recovery has corrected that.
#[derive(Debug)]
pub struct FiledEpochs(Vec<(LeaderEpoch, Offset)>);

impl FiledEpochs {
    /// `None` if the file cannot be read, which opening the log reports.
    #[must_use]
    pub fn read(dir: &LogDir, tp: &TopicPartition) -> Option<Self> {
        let path = dir.path().join(tp.to_string()).join(names::EPOCHS);
        let bytes = dir.fs().read(&path, CHECKPOINT_BYTES_MAX).ok()?;
        Epochs::parse(str::from_utf8(&bytes).ok()?).ok().map(|epochs| Self(epochs.starts()))
    }

    /// `checkpointed`, or the first offset below it whose record is older than its filed epoch.
    pub fn confirm(&self, log: &mut Log, checkpointed: Offset, now: Now) -> Offset {
        let end = checkpointed.min(log.log_end_offset());
        for &(epoch, start) in self.0.iter().take_while(|(_, start)| *start < end) {
            let start = start.max(log.log_start_offset());
            if log.epoch_at(start, now).is_ok_and(|found| found.is_some_and(|found| found < epoch))
            {
                return start;
            }
        }
        checkpointed
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{
        base::ports::Fs as _,
        log::{
            Recovery,
            fixture::{append, at, dir, new_log, open, sim, small},
        },
        testing::batches::Batch,
    };

    #[test]
    fn a_checkpoint_ends_at_the_first_record_that_the_epoch_file_contradicts() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for (offset, epoch) in (0..).zip([1, 1, 1, 4, 4]) {
            append(&mut log, &Batch::of(1, 40, offset).at(offset, epoch), offset).unwrap();
        }
        let tp = log.topic_partition().clone();
        drop(log);

        let cases = [
            ("0\n2\n1 0\n4 3\n", 5, 5),
            ("0\n1\n1 0\n", 5, 5),
            ("0\n3\n1 0\n4 3\n6 5\n", 9, 9),
            ("0\n2\n1 0\n4 2\n", 5, 2),
            ("0\n2\n1 0\n4 2\n", 1, 1),
            ("0\n1\n2 0\n", 5, 0),
        ];
        for (text, checkpointed, confirmed) in cases {
            let left = fs.killed();
            left.write_atomic(&Path::new("/data/t-0").join(names::EPOCHS), text.as_bytes())
                .unwrap();

            let dir = dir(&left);
            let filed = FiledEpochs::read(&dir, &tp).unwrap();
            let mut log = open(&dir, &small(), Recovery::Unclean { recovery_point: 0 }).unwrap();

            assert_eq!(filed.confirm(&mut log, checkpointed, at(0)), confirmed, "{text:?}");
            assert_eq!(log.log_end_offset(), 5, "{text:?}");
        }
    }
}
