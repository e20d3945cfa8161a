//! The logs that a run has created lately, which its manifest may not list yet.
//!
//! A returning broker deletes a reassigned replica only if that was its own in the last run. The
//! manifest shows that a second or more late, so each new log also takes a slot in this file. Slots
//! are reused, which bounds the file and needs no lock. It is not synced, and failures are ignored:
//! a log without an entry is only kept as a stray.

use super::LogDir;
use crate::base::{PartitionId, Uuid, ports::OpenMode};

const FILE: &str = ".vltava_created";
const SLOTS: u64 = 16_384;
/// A topic id and a partition.
const SLOT_BYTES: usize = 20;

fn slot(topic_id: Uuid, partition: PartitionId) -> Vec<u8> {
    [&topic_id.0[..], &partition.to_be_bytes()].concat()
}

/// Forgets the last run's logs, and records this run's from now on.
pub fn begin_run(dir: &LogDir) {
    _ = dir.fs.open(&dir.path.join(FILE), OpenMode::Truncate);
}

/// Whether the last run has created this log.
#[must_use]
pub fn contains(dir: &LogDir, topic_id: Uuid, partition: PartitionId) -> bool {
    let wanted = slot(topic_id, partition);
    let file = dir.fs.read(&dir.path.join(FILE), SLOTS * SLOT_BYTES as u64);
    file.is_ok_and(|bytes| bytes.chunks(SLOT_BYTES).any(|found| found == wanted))
}

pub(in crate::log) fn record(dir: &LogDir, log_id: u64, topic_id: Uuid, partition: PartitionId) {
    let position = log_id % SLOTS * SLOT_BYTES as u64;
    let file = dir.fs.open(&dir.path.join(FILE), OpenMode::ReadWrite);
    _ = file.and_then(|file| file.write_all_at(&[&slot(topic_id, partition)], position));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::ports::Fs as _,
        log::fixture::{dir, sim},
    };

    /// Partitions 0 and 258 of one topic, with an unused slot between them.
    const SAMPLE: &[u8] = include_bytes!("../../../../tests/golden/format-13.created");
    const TOPIC_ID: Uuid = Uuid([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);

    #[test]
    fn the_sample_of_format_13_is_read_and_written() {
        let fs = sim(1);
        let dir = dir(&fs);
        let path = dir.path.join(".vltava_created");
        fs.write_atomic(&path, SAMPLE).unwrap();
        assert_eq!([0, 1, 258].map(|p| contains(&dir, TOPIC_ID, p)), [true, false, true]);
        assert!(!contains(&dir, Uuid([1; 16]), 0));

        begin_run(&dir);
        record(&dir, 0, TOPIC_ID, 0);
        record(&dir, 2, TOPIC_ID, 258);
        assert_eq!(fs.read(&path, u64::MAX).unwrap(), SAMPLE);
    }
}
