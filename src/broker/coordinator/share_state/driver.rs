//! The share coordinator: what shards of share state need of the runtime. May wait.

use std::{collections::BTreeSet, sync::Arc};

use arc_swap::ArcSwap;

use super::{
    calls::{ShareCall, ShareEffect, ShareOp, ShareReply},
    persister::{ShareKey, ShareState, ShareSummary, ShareWrite},
    ports::PrunedLog,
    settings::ShareSettings,
    shard::ShareShard,
};
use crate::{
    base::{ErrorCode, Now, Offset, PartitionId, Uuid, ports::Clock},
    coordinator::runtime::{
        ports::ShardLog,
        shards_driver::{CoordinatorRuntime, Host, Shared},
    },
    metadata::Image,
};

/// The share partitions whose state this broker keeps. A cheap handle; clones share everything.
pub type ShareStates = CoordinatorRuntime<ShareHost>;

/// What share state needs beside the runtime.
#[derive(Debug)]
pub struct ShareHost {
    settings: Arc<ShareSettings>,
    log: Arc<dyn PrunedLog>,
    image: ArcSwap<Image>,
}

impl ShareHost {
    fn has_partition(&self, key: &ShareKey) -> bool {
        let image = self.image.load();
        image.topics().by_id(key.topic).is_some_and(|t| key.partition < t.partition_count())
            || image.management().deleted().contains_key(&key.topic)
    }
}

impl Host for ShareHost {
    type Shard = ShareShard;
    const KEEPS: &'static str = "share partitions";

    fn shard(&self) -> ShareShard {
        ShareShard::new(Arc::clone(&self.settings))
    }

    fn at(&self, now: Now) -> Now {
        now
    }

    fn loaded(&self, shard: &mut ShareShard, now: Now, out: &mut Vec<ShareEffect>) {
        // The image is at least as new as this broker's election, and that is newer than any topic
        // of which an earlier coordinator has kept state.
        let image = self.image.load();
        let deleted = image.management().deleted();
        // Recovered metadata can lack a topic that still exists.
        let is_held = image.holds_deletion();
        shard.loaded(
            |id| is_held || image.topics().by_id(id).is_some() || deleted.contains_key(&id),
            now,
            out,
        );
    }

    fn carry_out(
        coordinator: &CoordinatorRuntime<Self>,
        _shared: &Shared<Self>,
        (partition, epoch): (PartitionId, i32),
        effect: ShareEffect,
    ) {
        let ShareEffect::Prune(offset) = effect else { return };
        let log = Arc::clone(&coordinator.host().log);
        // Files may have to be removed.
        coordinator.spawn_blocking(move || prune(&*log, partition, epoch, offset));
    }
}

fn prune(log: &dyn PrunedLog, partition: PartitionId, epoch: i32, offset: Offset) {
    match log.delete_before(partition, epoch, offset) {
        Ok(()) => tracing::debug!(partition, offset, "Deleted old share state"),
        // It is tried again, with more to give up.
        Err(error) => {
            let error = error.name();
            tracing::info!(partition, offset, error, "Failed to delete old share state");
        }
    }
}

impl ShareStates {
    /// Starts without any partition.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start<L: PrunedLog + 'static>(
        log: Arc<L>,
        clock: Arc<dyn Clock>,
        settings: ShareSettings,
    ) -> Self {
        let (partitions, load_buffer_bytes) = (settings.partitions, settings.load_buffer_bytes);
        let shards: Arc<dyn ShardLog> = log.clone();
        let host = ShareHost { settings: Arc::new(settings), log, image: ArcSwap::default() };
        Self::around(host, shards, clock, partitions, load_buffer_bytes, |_, _| None)
    }

    /// The cluster's metadata is now `image`. Called before the elections of the same update, and
    /// whenever topics come, go, or get more partitions.
    pub fn metadata_changed(&self, image: &Arc<Image>) {
        self.host().image.store(Arc::clone(image));
    }

    /// These topics are gone: what is kept of them is forgotten, in the background. A shard that
    /// loads now looks itself.
    pub fn topics_deleted(&self, topics: &BTreeSet<Uuid>) {
        self.submit_to_all(&ShareCall::TopicsDeleted(topics.clone()));
    }

    /// The start offsets in the shards that take calls.
    #[must_use]
    pub fn start_offsets(&self) -> Vec<(ShareKey, Offset)> {
        self.look(ShareShard::start_offsets).into_iter().flatten().collect()
    }

    /// An operation on one share partition; returns once committed, as all that follow.
    pub(super) async fn submit_op(&self, key: ShareKey, op: ShareOp) -> ShareReply {
        let (partition, exists) =
            (self.partition_of(&key.to_string()), self.host().has_partition(&key));
        let refused = op.refused(ErrorCode::NotCoordinator);
        let reply = self.call(partition, ShareCall::Key { key, exists, op }).await;
        reply.unwrap_or_else(|error| refused.failed(error))
    }

    /// InitializeShareGroupState for one share partition.
    ///
    /// # Errors
    /// `InvalidRequest`, `FencedStateEpoch`, `UnknownTopicOrPartition`; `NotCoordinator`,
    /// `CoordinatorLoadInProgress`, `CoordinatorNotAvailable`.
    pub async fn initialize(
        &self,
        key: ShareKey,
        state_epoch: i32,
        start_offset: Offset,
    ) -> Result<(), ErrorCode> {
        self.submit_op(key, ShareOp::Initialize { state_epoch, start_offset }).await.done()
    }

    /// ReadShareGroupState for one share partition.
    ///
    /// # Errors
    /// As [`ShareStates::initialize`]; `FencedLeaderEpoch`.
    pub async fn read(&self, key: ShareKey, leader_epoch: i32) -> Result<ShareState, ErrorCode> {
        self.submit_op(key, ShareOp::Read { leader_epoch }).await.state()
    }

    /// WriteShareGroupState for one share partition.
    ///
    /// # Errors
    /// As [`ShareStates::read`].
    pub async fn write(&self, key: ShareKey, write: ShareWrite) -> Result<(), ErrorCode> {
        self.submit_op(key, ShareOp::Write(write)).await.done()
    }

    /// DeleteShareGroupState for one share partition; well, too, if nothing is kept of it.
    ///
    /// # Errors
    /// As [`ShareStates::initialize`], but for the epoch.
    pub async fn delete(&self, key: ShareKey) -> Result<(), ErrorCode> {
        self.submit_op(key, ShareOp::Delete).await.done()
    }

    /// ReadShareGroupStateSummary for one share partition; epochs of 0 and offsets of -1 if nothing
    /// is kept of it.
    ///
    /// # Errors
    /// As [`ShareStates::delete`].
    pub async fn summary(
        &self,
        key: ShareKey,
        leader_epoch: i32,
    ) -> Result<ShareSummary, ErrorCode> {
        self.submit_op(key, ShareOp::Summary { leader_epoch }).await.summary()
    }
}
