//! What shards need of the rest of the broker: their log. Implemented over its replicas.

use std::fmt;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{
    base::{ErrorCode, Offset, PartitionId},
    replica::txn::Origin,
};

/// An append that the log took.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the batch's last record.
    pub last_offset: Offset,
    /// The high watermark after the append: above `last_offset` if the batch is committed already.
    pub high_watermark: Offset,
}

/// Batches read from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// Whole record batches; the last one may be cut short and is then read again.
    pub bytes: Bytes,
    /// The high watermark at the time of the read.
    pub high_watermark: Offset,
}

/// Where a log begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Offset of the first record that still exists.
    pub start: Offset,
    /// Offset after the last record (the log end offset, not the high watermark).
    pub end: Offset,
}

/// The partitions of one internal topic that this broker leads. Every call names the leader epoch
/// that the caller was elected with, and fails with `NotLeaderOrFollower` once that is over.
pub trait ShardLog: Send + Sync + fmt::Debug {
    /// Appends one batch as the leader of `partition`, with acks=all and its check of
    /// `min.insync.replicas`; `origin` says whether it is transactional. Called with a shard
    /// locked: it must not wait for replication.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `NotEnoughReplicas`, `MessageTooLarge`, `KafkaStorageError`, …; for a
    /// batch of a transaction also `InvalidProducerEpoch`, `InvalidTxnState`,
    /// `TransactionCoordinatorFenced`: nothing was written.
    fn append(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        batch: Bytes,
        origin: Origin,
    ) -> Result<Appended, ErrorCode>;

    /// Waits until the high watermark passes `offset` and gives the watermark. Has no time limit
    /// of its own.
    ///
    /// # Errors
    /// `NotLeaderOrFollower` when the partition has another leader, or while this one is cut off.
    fn committed(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        offset: Offset,
    ) -> BoxFuture<'static, Result<Offset, ErrorCode>>;

    /// The bounds of the log.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `KafkaStorageError`.
    fn bounds(&self, partition: PartitionId, leader_epoch: i32) -> Result<Bounds, ErrorCode>;

    /// Reads from `offset` up to the log end. At least one whole batch is returned, even if it is
    /// larger than `max_bytes`; nothing at the log end.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `OffsetOutOfRange`, `KafkaStorageError`.
    fn read(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        offset: Offset,
        max_bytes: usize,
    ) -> BoxFuture<'static, Result<Chunk, ErrorCode>>;
}
