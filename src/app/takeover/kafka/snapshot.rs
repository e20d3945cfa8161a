//! An image as a snapshot that Apache Kafka reads (`RecordsSnapshotWriter`, `MetadataImage.write`): the one
//! format in which metadata goes from node to node and back to Kafka.

use super::encode;
use crate::{
    base::{LeaderEpoch, Offset},
    metadata::{Image, Record, features::METADATA_VERSION},
    record::{
        BatchBuilder,
        bootstrap::{DynamicVoter, snapshot_footer, snapshot_header},
    },
    wire::EncodeError,
};

/// A batch is closed at about this many bytes; Kafka's limit is 8 MiB.
const BATCH_BYTES: usize = 256 * 1024;
const SUFFIX: &str = ".checkpoint";

/// Where a snapshot stands: its name says it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SnapshotId {
    /// The epoch of the last record in it: what Raft compares first.
    pub epoch: LeaderEpoch,
    /// The offset after that record.
    pub end: Offset,
}

impl SnapshotId {
    /// The file's name (`Snapshots.filenameFromSnapshotId`).
    #[must_use]
    pub(crate) fn file_name(self) -> String {
        format!("{:020}-{:010}{SUFFIX}", self.end, self.epoch)
    }

    /// Reads a file's name; `None` if it is no snapshot's.
    #[must_use]
    pub(crate) fn of_file(name: &str) -> Option<Self> {
        let (end, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let digits = |s: &str, n| s.len() == n && s.bytes().all(|b| b.is_ascii_digit());
        (digits(end, 20) && digits(epoch, 10))
            .then(|| Some(Self { epoch: epoch.parse().ok()?, end: end.parse().ok()? }))?
    }
}

/// The content of the snapshot `id` with `records`, which make an image; `voters` where they are recorded.
///
/// # Errors
/// A record that Kafka's format cannot hold.
pub(crate) fn encode(
    id: SnapshotId,
    records: impl IntoIterator<Item = Record>,
    version: i16,
    voters: Option<&[DynamicVoter]>,
    now_ms: i64,
) -> Result<Vec<u8>, EncodeError> {
    let (header, mut next) =
        snapshot_header(id.epoch, voters.map(|voters| (1, voters)), now_ms, now_ms);
    let mut out = header.to_vec();
    let begin = |at| BatchBuilder::default().base_offset(at).leader_epoch(id.epoch);
    let mut batch = begin(next);
    for record in records {
        let Some(value) = encode::value(&record, version)? else { continue };
        batch.append(now_ms, None, Some(&value), &[]).map_err(|_| EncodeError::TooLong)?;
        if batch.size() >= BATCH_BYTES {
            next += i64::from(batch.count());
            out.extend_from_slice(&std::mem::replace(&mut batch, begin(next)).finish());
        }
    }
    if !batch.is_empty() {
        next += i64::from(batch.count());
        out.extend_from_slice(&batch.finish());
    }
    out.extend_from_slice(&snapshot_footer(id.epoch, next, now_ms));
    Ok(out)
}

/// The metadata version of an image.
#[must_use]
pub(crate) fn version_of(image: &Image) -> i16 {
    image.features().level(METADATA_VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kafkas() {
        let id = SnapshotId { epoch: 50, end: 100_000 };
        assert_eq!(id.file_name(), "00000000000000100000-0000000050.checkpoint");
        assert_eq!(SnapshotId::of_file(&id.file_name()), Some(id));
        for other in ["00000000000000000000.log", "1-2.checkpoint", "bootstrap.checkpoint"] {
            assert_eq!(SnapshotId::of_file(other), None, "{other}");
        }
        let newer = SnapshotId { epoch: 51, end: 10 };
        assert!(newer > id, "the epoch decides");
    }
}
