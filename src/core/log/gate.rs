//! The one gate for deletion: nothing removes or truncates records without a [`Reason`].
//!
//! An operator who misses data must be able to tell which rule has taken it. And no rule may rest
//! on something being *absent* from the metadata, which may be old or restored.
//!
//! Invariants:
//! - A [`Reason`] names the decision: a committed metadata record or config, a client's request, or
//!   the elected leader's log. There is none for "unknown to the metadata": such a log becomes a
//!   stray, and is kept.
//! - The only way to a [`Permit`] is [`Reason::permit`], which logs the object and the reason first.
//!   So a crash may leave a line without its deletion, but no deletion without its line.
//! - The functions that destroy records take a permit: the two here, `LogDir::schedule_*` and the
//!   bucket's `delete_objects`. `tests/house/deletion.rs` lists every other call that can destroy a
//!   file, with the reason why it holds no records, and fails on a new one.
//!
//! # Deleting a copy
//! A copy goes only if another was read back, or a committed decision gives its records up.
//! - Within a broker, the reason carries a [`ReadBack`], which only `integrity/read_back` can make.
//!   The future replica of a cancelled move goes after a scrub of the current one
//!   (`replica/dirs/cancelled_driver`). One that a start cannot resume becomes a stray.
//! - Local retention carries a [`RemoteReadBack`] from `replica/tiered/trim_driver`, and deletes no
//!   further than that reaches. Total retention is a committed decision.
//! - A replica that is behind the committed end of tiered storage restarts there, and reads nothing
//!   back (`replica/partition/tiered`). A follower drops only records that have left its leader's
//!   disk, so it relies on the read-back of that local retention.
//! - Between brokers, the controller commits a removal once the leader has confirmed the read-back
//!   (`replica/handover`), whether the move completes or is cancelled (`metadata/reverts`).
//! - A descriptor can be a copy too: the scrub saves a deleted file if it fits.
//!
//! Otherwise the gate does not judge: whether a deletion is due is for the caller, who holds the
//! locks and knows the metadata. A check in the `Fs` port would see every call, but only paths, and
//! would cost the append path.
//!
//! # Disk space and deletion
//! 1. `log/dir/space` counts what a directory holds besides live logs, and frees it in one order.
//!    `replica/dirs/space_driver` runs it each second. Only the controller purges deleted topics
//!    (`controller/topics/reclaim`). Both use the levels in `base/space`.
//! 2. Whatever removes or truncates records takes a `Reason`, which is logged (`log/gate`).
//!    `tests/house/deletion.rs` lists every other call that can destroy a file.
//! 3. At startup, a replica that the metadata gives to others is deleted only if that metadata
//!    continues the history of the last run (`log/dir/assigned`). Otherwise it becomes a stray.

use std::{fmt, io, path::Path};

use super::integrity::read_back::{ReadBack, RemoteReadBack};
use crate::base::{
    LeaderEpoch, Offset,
    ports::{File, Fs},
};

/// The decision behind a deletion. A `metadata_offset` is that of the image that showed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Reason {
    #[error("retention.ms={0}")]
    RetentionMs(i64),
    #[error("retention.bytes={0}")]
    RetentionBytes(i64),
    #[error("local retention; tiered storage has the records below offset {}", .read_back.end)]
    LocalRetention { read_back: RemoteReadBack },
    #[error("the records below offset {0} are past the total retention of the tiered topic")]
    TotalRetention(Offset),
    #[error("the log start offset is {0}")]
    LogStart(Offset),
    #[error("a DeleteRecords request")]
    DeleteRecords,
    #[error("the leader's log start offset is {0}")]
    LeaderLogStart(Offset),
    #[error("the log in tiered storage starts at offset {0}")]
    TierStart(Offset),
    #[error("the log in tiered storage ends at offset {0}")]
    TierEnd(Offset),
    #[error("cleanup.policy=compact")]
    Compaction,
    #[error("a repair replaces the segment")]
    Repair,

    #[error("the log diverges from the leader's, where epoch {epoch} ends at offset {end}")]
    Diverged { epoch: LeaderEpoch, end: Offset },
    #[error("the leader's log ends at offset {0}")]
    LeaderLogEnd(Offset),
    #[error("a log without leader epochs is valid only up to its high watermark")]
    NoLeaderEpoch,
    #[error("the records there are lost, and are fetched from the leader again")]
    LostTail,
    #[error("the future replica follows the current one")]
    FutureReplica,

    #[error("the topic is deleted as of metadata offset {metadata_offset}")]
    TopicDeleted { metadata_offset: Offset },
    #[error("the deleted topic is no longer kept here as of metadata offset {metadata_offset}")]
    TopicPurged { metadata_offset: Offset },
    #[error("the replica is reassigned to other brokers as of metadata offset {metadata_offset}")]
    Reassigned { metadata_offset: Offset },
    #[error("the replica has moved to another log directory, and was read back there")]
    MovedToDirectory(ReadBack),
    #[error("its move to this log directory was cancelled, and the current replica was read back")]
    MoveCancelled(ReadBack),
    #[error("its move to this log directory was cancelled before any record was copied")]
    NothingMoved,

    #[error("an unclean shutdown left an incomplete write")]
    TornWrite,
    #[error("the file is an older version of the segment, which was truncated since")]
    OutdatedSegment,
    #[error("an earlier run began to delete or replace it")]
    Resumed,
    #[error("the disk is nearly full: {free} of {total} bytes are free")]
    DiskFull { free: u64, total: u64 },

    #[error("a committed head up to sequence {sequence} has dropped them")]
    DroppedFromHead { sequence: u64 },
    #[error("a committed head has released what lies below offset {offset}, or replaced the list")]
    Released { offset: Offset },
    #[error("this leader's upload of them failed")]
    FailedUpload,
    #[error("tiering or the backup is turned off for the topic")]
    TieringDisabled,
    #[error("an operator ran `vltava bucket clean`")]
    Cleaned,
    #[error("the topic is deleted, and cannot be restored any more")]
    TieredTopicDeleted,
    #[error("the restore points before number {oldest} have expired")]
    PointsExpired { oldest: u64 },

    #[error("a metadata snapshot covers the records")]
    MetadataSnapshot,
    #[error("the quorum leader has other entries there")]
    QuorumConflict,
}

/// Shows that a deletion was logged with its reason.
#[derive(Debug)]
pub struct Permit(());

impl Reason {
    /// Logs that `what` of `partition` is about to be deleted.
    #[must_use]
    pub fn permit(self, partition: &dyn fmt::Display, what: fmt::Arguments<'_>) -> Permit {
        tracing::info!(%partition, "Deleting {what}. Reason: {self}");
        Permit(())
    }
}

impl Permit {
    /// Removes a file of records at once.
    pub(super) fn remove(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        fs.remove_file(path)
    }

    /// Truncates a file of records.
    pub(super) fn truncate(&self, file: &dyn File, len: u64) -> io::Result<()> {
        file.set_len(len)
    }
}
