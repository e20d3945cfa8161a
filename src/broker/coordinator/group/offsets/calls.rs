//! Calls and replies for committed offsets, and what transactions write of them.
//! Synchronous.

use std::sync::Arc;

use crate::{
    base::{ErrorCode, PartitionId, Uuid},
    coordinator::group::records::Record,
    replica::txn::{Origin, VerificationGuard},
};

/// OffsetCommit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitCall {
    /// May be empty.
    pub group: Arc<str>,
    /// -1 for a client that uses no group membership.
    pub generation: i32,
    /// Empty without membership.
    pub member_id: Arc<str>,
    /// Of a static member.
    pub instance_id: Option<Arc<str>>,
    /// From versions 2 to 4: how long the offsets are to live; `None` for the broker's rule.
    pub retention_ms: Option<i64>,
    /// From version 9, in transactions from version 6 an unknown group is `GroupIdNotFound`, before it
    /// `IllegalGeneration`.
    pub knows_group_id_not_found: bool,
    /// What to commit. Names and ids are resolved, and the partitions exist.
    pub topics: Vec<CommitTopic>,
}

/// TxnOffsetCommit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnCommitCall {
    /// The producer whose transaction it is.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// The word of the transaction's coordinator, where the transaction begins in this partition.
    pub guard: Option<VerificationGuard>,
    /// What to commit; the group is not empty.
    pub commit: CommitCall,
}

/// The end of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTxnCall {
    /// The producer whose transaction it is.
    pub producer_id: i64,
    /// The epoch of the marker.
    pub producer_epoch: i16,
    /// The leader epoch of the transaction's coordinator.
    pub coordinator_epoch: i32,
    /// Whether it is committed, else aborted.
    pub commit: bool,
    /// `transaction.version` of the transaction.
    pub transaction_version: i16,
}

/// What one producer's transaction has written into a shard's partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnWrite {
    /// Offsets, as a transactional batch.
    Offsets {
        /// The producer.
        producer_id: i64,
        /// Its epoch.
        producer_epoch: i16,
        /// As in [`TxnCommitCall`].
        guard: Option<VerificationGuard>,
        /// Not empty.
        records: Arc<[Record]>,
    },
    /// The marker.
    End(EndTxnCall),
}

impl TxnWrite {
    /// Its origin, as passed to the log.
    #[must_use]
    pub const fn origin(&self) -> Origin {
        match self {
            Self::Offsets { guard, .. } => Origin::Group(*guard),
            Self::End(call) => Origin::Marker { transaction_version: call.transaction_version },
        }
    }
}

/// The offsets of one topic to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitTopic {
    /// The topic's name.
    pub name: Arc<str>,
    /// The topic's id; zero if unknown.
    pub topic_id: Uuid,
    /// Its partitions.
    pub partitions: Vec<CommitPartition>,
}

/// One offset to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitPartition {
    /// The partition's number.
    pub partition: PartitionId,
    /// The next offset to read.
    pub offset: i64,
    /// Leader epoch of the last record read; -1 if unknown.
    pub leader_epoch: i32,
    /// What the client wants kept beside it.
    pub metadata: Arc<str>,
}

/// OffsetFetch of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchCall {
    /// May be empty.
    pub group: Arc<str>,
    /// The requesting member, in versions that carry it.
    pub member_id: Option<Arc<str>>,
    /// The epoch it is at; -1 if it does not say.
    pub member_epoch: i32,
    /// `None`: all that the group has.
    pub topics: Option<Vec<FetchTopic>>,
    /// Read what was written last and reply once that is committed (KIP-447).
    pub require_stable: bool,
}

/// The partitions of one topic whose offsets are requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchTopic {
    /// The topic's name.
    pub name: Arc<str>,
    /// Zero in versions that carry names; otherwise an offset of another incarnation is not given.
    pub topic_id: Uuid,
    /// Its partitions.
    pub partitions: Vec<PartitionId>,
}

/// OffsetDelete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteOffsetsCall {
    /// Not empty.
    pub group: Arc<str>,
    /// Topics and partitions; they exist.
    pub topics: Vec<(Arc<str>, Vec<PartitionId>)>,
}

/// A code for each partition, in the order they were named.
pub type Codes = Vec<(PartitionId, ErrorCode)>;

/// The reply to OffsetCommit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitReply {
    /// Stands for every partition if set; `topics` is then empty.
    pub error: ErrorCode,
    /// Name, id, and a code for each partition.
    pub topics: Vec<(Arc<str>, Uuid, Codes)>,
}

impl CommitReply {
    /// A rejection; or, with no error, that there was nothing to commit.
    #[must_use]
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, topics: Vec::new() }
    }
}

/// The reply to OffsetFetch for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchReply {
    /// Of the group as a whole.
    pub error: ErrorCode,
    /// What was requested, in order; or all, by topic name and partition.
    pub topics: Vec<FetchedTopic>,
}

impl FetchReply {
    /// An error reply.
    #[must_use]
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, topics: Vec::new() }
    }
}

/// The offsets of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    /// The topic's name.
    pub name: Arc<str>,
    /// As requested; zero when all were requested.
    pub topic_id: Uuid,
    /// Its partitions.
    pub partitions: Vec<FetchedPartition>,
}

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The partition's number.
    pub partition: PartitionId,
    /// -1 if there is none.
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// Kept beside it.
    pub metadata: Arc<str>,
    /// `None`, also when there is no offset.
    pub error: ErrorCode,
}

/// The reply to OffsetDelete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteOffsetsReply {
    /// Of the request as a whole; `topics` is then empty.
    pub error: ErrorCode,
    /// A code for each partition.
    pub topics: Vec<(Arc<str>, Codes)>,
}

impl DeleteOffsetsReply {
    /// An error reply.
    #[must_use]
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, topics: Vec::new() }
    }
}
