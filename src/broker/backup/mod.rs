//! The backup: one line of immutable *restore points* in the bucket.
//!
//! A changing copy of each log, like the old backup that `tier` can still restore, follows every
//! mistake within minutes. Its parts end at different times, and nothing says which objects a
//! restore needs.
//!
//! # Objects
//! Nothing in `vltava/backup` is overwritten. A *piece* is a run of one partition's batches; small
//! ones share a *pack*. A *chain* is the pieces of one log, and long ones list them in *pages*. A
//! *point* is created last, and conditionally. It has the metadata, the group offsets, and each
//! partition's chain, with checksums. Of a tiered partition it has the head, and a chain above that.
//!
//! # A round
//! One broker, the *writer* (`schedule`), leads all others through the steps of `round`: they note
//! their log starts, delay commits, read group offsets, read high watermarks, and let the commits go
//! on. `cut` judges what they report. Leaders then extend their chains (`chain`, `upload_driver`),
//! and the writer creates the point (`point`).
//!
//! # Invariants
//! - **A point names only what its parent names, or objects with its own number.** So a sweep may
//!   delete every object up to the oldest kept point's number that this point does not name, and a
//!   stale or second sweeper only deletes less (`sweep`). Cluster metadata plays no part in that.
//! - A chain is one log. A leader continues it only if its log has the chain's last batch, and
//!   compaction stays below that batch.
//! - In an exact point every transaction is whole or absent, and no group offset is ahead of what
//!   its application had written.
//! - Points age by the monotonic time between them, and keep the retention that they were written
//!   with (`expiry`). No config, deletion or clock step shortens it. They expire only in favor of a
//!   point that has every partition, and the last exact point only in favor of an exact one.
//! - A restore is a metadata record. Any broker may repeat any of its steps (`restore`).
//!
//! # Decisions
//! - Commit decisions are delayed, as no order of reads makes transactions atomic: trimming one
//!   splits others, and the markers of older clients do not identify it. Delaying only the markers
//!   would let a client commit its offsets after output that the restore then aborts.
//! - No upload outlives its round. A long one continues in the next, and an unfinished replacement
//!   is named by the points meanwhile. Uploads that span rounds would need a fence against sweeps.
//! - The controller does not appoint the writer. Two writers cannot create the same point, so a
//!   second one only wastes work, and points go on without a quorum.
//! - Pieces are merged from the log, and compared with their checksums. Reading them from the bucket
//!   would cost a request each.

mod chain;
mod check_driver;
mod cut;
mod destination_driver;
mod evidence_driver;
mod expiry;
mod history_driver;
mod load_driver;
mod member_driver;
mod names;
mod order_driver;
pub mod point;
mod progress;
pub mod restore;
mod restore_driver;
mod round;
mod schedule;
mod service_driver;
pub mod status;
mod stop_driver;
mod store_driver;
mod sweep;
mod sweep_driver;
mod transfer_driver;
mod upload_driver;
mod writer_driver;

use futures::future::BoxFuture;

pub(crate) use self::stop_driver::StopOptions;
pub use self::{
    chain::Limits,
    evidence_driver::Discard,
    load_driver::{LoadError, Loader, Sink},
    service_driver::Service,
    store_driver::Bucket,
};
use crate::{
    base::{LeaderEpoch, Mono, NodeId, PartitionId},
    coordinator::transaction::gate::Commits,
    metadata::{
        Image,
        tiers::{Head, Key},
    },
    pb::{
        backup::{Change, Group, Request, Response},
        tier::{Backup, Config},
    },
};

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(crate) const SHARE_STATE_TOPIC: &str = "__share_group_state";
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// A broker's configuration, as it is now.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// `vltava.remote.storage.backup.age.ms`; negative if the backup is off.
    pub age_ms: i64,
    /// `vltava.remote.storage.backup.retention.ms`.
    pub retention_ms: i64,
    /// Sizes that only tests change.
    pub limits: Limits,
}

impl Settings {
    const fn is_on(&self) -> bool {
        self.age_ms >= 0
    }

    /// Half the age: the other half is for the upload.
    fn interval_ms(&self) -> i64 {
        (self.age_ms / 2).max(100)
    }
}

/// The committed offsets of one broker's coordinators, at one moment.
pub struct Offsets {
    /// The partitions of `__consumer_offsets` whose coordinators were loaded.
    pub group_shards: Vec<PartitionId>,
    /// The same of `__share_group_state`.
    pub share_shards: Vec<PartitionId>,
    /// Copies them out. That takes long, so it waits until commits go on again.
    pub groups: Box<dyn FnOnce() -> Vec<Group> + Send>,
}

/// What a [`Service`] needs of its broker, besides the replicas and the bucket.
pub trait Host: Send + Sync {
    /// The metadata that this broker has applied.
    fn image(&self) -> std::sync::Arc<Image>;

    /// See [`Settings`].
    fn settings(&self) -> Settings;

    /// What a restore needs of `image`.
    fn metadata(&self, image: &Image) -> Backup;

    /// What topics inherit from this broker, for the keys that delete records.
    fn retention(&self) -> Vec<Config>;

    /// `allow.everyone.if.no.acl.found`.
    fn allows_everyone(&self) -> bool;

    /// Has the controller replace the head with the sequence `previous`, for the leader in `epoch`.
    /// After an error it may have done so, or may still.
    fn commit_head(
        &self,
        key: Key,
        epoch: LeaderEpoch,
        previous: u64,
        head: Head,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Has the controller make `change`. After an error it may have done so, or may still.
    fn submit(&self, change: Change) -> BoxFuture<'_, Result<(), String>>;

    /// Waits until [`Host::image`] is as new as the controller's.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Has another broker's service handle `request`.
    fn call(&self, broker: NodeId, request: Request) -> BoxFuture<'_, Result<Response, String>>;

    /// Delays new commit decisions for `round`.
    fn pause_commits(&self, round: u64, until: Mono);

    /// Ends that delay.
    fn resume_commits(&self, round: u64);

    /// The commits, and the partitions of `__transaction_state` whose coordinators are loaded.
    fn commits(&self) -> (Commits, Vec<PartitionId>);

    /// See [`Offsets`].
    fn offsets(&self) -> Offsets;

    /// Commits the offsets of `group`. `false` if this broker is not its coordinator.
    fn commit_offsets<'a>(&'a self, group: &'a Group) -> BoxFuture<'a, Result<bool, String>>;

    /// Renews the bucket's ownership once.
    fn stand_in(&self) -> BoxFuture<'_, Result<(), String>>;
}
