//! Names of files and directories, as `LogFileUtils.java` and `LocalLog.java` spell them.

use crate::base::{Offset, TopicPartition, Uuid};

/// Batches.
pub const LOG: &str = "log";
/// Offset index.
pub const INDEX: &str = "index";
/// Time index.
pub const TIME_INDEX: &str = "timeindex";
/// Aborted transactions.
pub const TXN_INDEX: &str = "txnindex";
/// Producer state.
pub const SNAPSHOT: &str = "snapshot";
/// What a segment held when it was closed. Kafka has no such file and ignores it.
pub const SUMMARY: &str = "summary";
/// The corrupt ranges of a segment. Kafka has no such file and ignores it.
pub const CORRUPT: &str = "corrupt";
/// Prefix of an empty file whose name has the first segment's base and the log start offset.
pub const START_MARKER: &str = "vltava-start-";
/// Suffix of a file that waits to be removed.
pub(crate) const DELETED: &str = ".deleted";
/// Suffix of a file that the cleaner has not finished.
pub(crate) const CLEANED: &str = ".cleaned";
/// Suffix of a file that is about to take its place.
pub(crate) const SWAP: &str = ".swap";
/// Suffix of a file that is being written.
pub const TMP: &str = ".tmp";
/// Text file of leader epochs in a partition's directory.
pub const EPOCHS: &str = "leader-epoch-checkpoint";
/// Text file with the topic id in a partition's directory.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// In a trashed log's directory: what the checkpoint files no longer say of it.
pub(crate) const TRASHED: &str = "vltava-shelved";
/// In a tiered partition: Kafka's epochs from the log start on, which a takeover has saved.
pub const KAFKA_EPOCHS: &str = "vltava-kafka-epochs";
/// The longest name of a file or directory.
const NAME_LEN_MAX: usize = 255;

/// `00000000000000000042.log` for base 42 and suffix `log`.
#[must_use]
pub fn file(base: Offset, suffix: &str) -> String {
    format!("{base:020}.{suffix}")
}

/// The topic id in the text of a [`PARTITION_METADATA`], if it is whole.
#[must_use]
pub fn topic_id_in(text: &str) -> Option<Uuid> {
    let mut version = None;
    let mut id = None;
    for line in text.lines() {
        match line.split_once(':').map(|(k, v)| (k.trim(), v.trim())) {
            Some(("version", v)) => version = v.parse::<u32>().ok(),
            Some(("topic_id", v)) => id = v.parse::<Uuid>().ok().filter(|id| !id.is_zero()),
            _ => {}
        }
    }
    version.and(id)
}

/// The name under which records of the segment at `base` are kept for the operator. It must not end
/// in `.log`, or Kafka would take it for a segment.
#[must_use]
pub(crate) fn quarantined(base: Offset, now_ms: i64) -> String {
    format!("quarantine-{base:020}-{now_ms}")
}

/// The time in a name that [`quarantined`] made.
pub(super) fn quarantined_since(name: &str) -> Option<i64> {
    name.strip_prefix("quarantine-")?.split_once('-')?.1.parse().ok()
}

/// Base offset and suffix of a segment file's name: `(42, "log")`. The suffix may have parts, as
/// in `log.deleted`.
#[must_use]
pub fn parse_file(name: &str) -> Option<(Offset, &str)> {
    let (base, suffix) = name.split_once('.')?;
    if base.is_empty() || !base.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    // Offsets within a segment are added to it.
    let base = base.parse().ok().filter(|base| *base <= Offset::MAX / 2)?;
    Some((base, suffix))
}

/// What a directory that is no live partition waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeftoverKind {
    /// `-delete`: to be removed.
    Delete,
    /// `-stray`: not in the metadata; kept for the operator.
    Stray,
    /// `-future`: a copy that moves between directories.
    Future,
}

impl LeftoverKind {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Delete => "-delete",
            Self::Stray => "-stray",
            Self::Future => "-future",
        }
    }
}

/// `orders-7.0123456789abcdef0123456789abcdef-delete`. The topic is cut such that the name fits
/// into 255 characters, except for a future copy.
#[must_use]
pub fn doomed_dir(tp: &TopicPartition, unique: Uuid, fate: LeftoverKind) -> String {
    let hex = hex::encode(unique.0);
    let tail = format!("-{}.{hex}{}", tp.partition, fate.suffix());
    let room = match fate {
        LeftoverKind::Delete | LeftoverKind::Stray => NAME_LEN_MAX.saturating_sub(tail.len()),
        LeftoverKind::Future => tp.topic.len(),
    };
    let topic: String = tp.topic.chars().take(room).collect();
    format!("{topic}{tail}")
}

/// Reads a name that [`doomed_dir`] made; the topic may be cut.
#[must_use]
pub fn parse_doomed_dir(name: &str) -> Option<(TopicPartition, LeftoverKind)> {
    let (rest, fate) = [LeftoverKind::Delete, LeftoverKind::Stray, LeftoverKind::Future]
        .into_iter()
        .find_map(|f| Some((name.strip_suffix(f.suffix())?, f)))?;
    let (tp, unique) = rest.rsplit_once('.')?;
    let hex = unique.len() == 32 && unique.bytes().all(|b| b.is_ascii_hexdigit());
    hex.then(|| Some((TopicPartition::from_dir_name(tp)?, fate)))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_files() {
        assert_eq!(file(42, LOG), "00000000000000000042.log");
        assert_eq!(parse_file("00000000000000000042.log"), Some((42, "log")));
        assert_eq!(parse_file("00000000000000000042.index.deleted"), Some((42, "index.deleted")));
        for bad in ["leader-epoch-checkpoint", ".log", "12a.log", "99999999999999999999.log", "7"] {
            assert_eq!(parse_file(bad), None, "{bad}");
        }
    }

    #[test]
    fn directories_that_wait() {
        let tp = TopicPartition::new("a.b-c", 3);
        let name = doomed_dir(&tp, Uuid([0xab; 16]), LeftoverKind::Delete);
        assert_eq!(name, format!("a.b-c-3.{}-delete", "ab".repeat(16)));
        assert_eq!(parse_doomed_dir(&name), Some((tp, LeftoverKind::Delete)));
        let long = TopicPartition::new("t".repeat(249), 12345);
        let name = doomed_dir(&long, Uuid([1; 16]), LeftoverKind::Stray);
        assert_eq!(name.len(), 255);
        assert_eq!(parse_doomed_dir(&name).unwrap().1, LeftoverKind::Stray);
        assert_eq!(parse_doomed_dir("a-3"), None);
        assert_eq!(parse_doomed_dir("a-3.xyz-delete"), None);
    }
}
