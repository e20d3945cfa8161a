//! What the registry needs of its broker: above all, the partition that holds it.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{
    base::{LeaderEpoch, Offset, Principal, Uuid},
    error::Error,
};

/// How far a node has read the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// Zero while there is no topic.
    pub topic_id: Uuid,
    /// Of the leader that it has read from last.
    pub leader_epoch: LeaderEpoch,
    /// The next offset.
    pub offset: Offset,
    /// Of the last batch.
    pub last_epoch: LeaderEpoch,
}

/// A part of the log.
#[derive(Debug, Default)]
pub struct Chunk {
    /// As in [`Position`].
    pub topic_id: Uuid,
    /// As in [`Position`].
    pub leader_epoch: LeaderEpoch,
    /// Whether the log is not the one that was read before. The records are then its first.
    pub restarts: bool,
    /// Whole batches, of which the last may be uncommitted.
    pub records: Bytes,
    /// The end of the committed records.
    pub high_watermark: Offset,
    /// Whether an earlier leader may have committed more than that.
    pub is_lagging: bool,
}

/// The outcome of an append.
#[derive(Debug)]
pub enum Appended {
    /// All in-sync replicas have it.
    Committed,
    /// The log has grown, and nothing was written.
    Overtaken,
    /// Nothing was written, for this transient reason.
    Failed(String),
    /// It may be committed later.
    Unknown(String),
}

/// What `/v1/metadata` returns.
#[derive(Debug, Default)]
pub struct Server {
    /// The id of the Kafka cluster.
    pub cluster_id: String,
    /// Of Vltava.
    pub version: &'static str,
    /// From which it was built.
    pub commit: &'static str,
}

/// The partition that holds the registry.
pub trait SchemaLog: Send + Sync {
    /// Reads from its leader.
    fn read(&self, from: Position) -> BoxFuture<'_, Result<Chunk, String>>;
    /// Waits for records after `from`, or for some seconds.
    fn wait(&self, from: Position) -> BoxFuture<'_, ()>;
    /// Waits until this node knows the current leader, and whether the topic exists.
    fn confirm_leader(&self) -> BoxFuture<'_, Result<(), String>>;
    /// Creates the topic, or closes it to other writers, the last of whom wrote at `foreign_ms`.
    fn claim(&self, foreign_ms: Option<i64>) -> BoxFuture<'_, Result<(), Error>>;
    /// Has the leader append `batch`, if its log ends `at`.
    fn append(&self, at: Position, batch: Bytes) -> BoxFuture<'_, Result<Appended, Error>>;
    /// Whether [`SchemaLog::claim`] has succeeded, on any node.
    fn is_claimed(&self) -> bool;
    /// Whether this cluster is a mirror of the topic, or an operator has taken it from the registry.
    fn is_read_only(&self) -> bool;
    /// Records in this cluster may have ids up to this one, which are in no record of the log.
    fn foreign_id_max(&self) -> i32;
    /// Which cluster and which build this is.
    fn server(&self) -> Server;
    /// Changes with every event after which the log may lack committed records.
    fn lineage(&self) -> String;
    /// When this node's files were created as a copy of older ones, if they are known to be one.
    fn copied_ms(&self) -> Option<i64>;
    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
    /// The produce quota of `user`, in bytes per second; infinite without one.
    fn quota(&self, user: &Principal) -> f64;
    /// Counts `bytes` against the produce quota of `user`, and returns how long they must pause.
    fn charge(&self, user: &Principal, bytes: usize) -> Duration;
}
