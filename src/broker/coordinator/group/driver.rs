//! The groups that this broker coordinates: their shards' runtime hooks, and the work outside the
//! log: regular expressions looked up, share partitions initialized. May wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwap;
use futures::future::join_all;

use super::{
    calls::{Call, Effect, Reply},
    consumer::calls::{ChangedTopics, Rebalance},
    offsets::{calls::EndTxnCall, expiry::Name},
    regexes,
    settings::Settings,
    shard::Shard,
    status::GroupStatus,
};
use crate::{
    base::{
        ErrorCode, Now, Offset, PartitionId, Uuid,
        ports::{Clock, Entropy},
    },
    coordinator::{
        runtime::{
            calls::expect_reply,
            ports::ShardLog,
            shards_driver::{CoordinatorRuntime, Host, Shared},
        },
        share_state::persister::SharePersister,
    },
    metadata::Image,
    record::{Codec, Compression},
    sched::time_slice,
};

/// The groups this broker coordinates. A cheap handle; clones share everything.
pub type Coordinators = CoordinatorRuntime<GroupHost>;

/// What groups need beside the runtime.
#[derive(Debug)]
pub struct GroupHost {
    settings: Arc<Settings>,
    compression: Compression,
    entropy: Arc<dyn Entropy>,
    /// The metadata that groups see.
    image: ArcSwap<Image>,
    /// The way to the share coordinators.
    persister: OnceLock<Arc<dyn SharePersister>>,
}

impl Host for GroupHost {
    type Shard = Shard;
    const KEEPS: &'static str = "groups and offsets";

    fn shard(&self) -> Shard {
        let mut shard = Shard::new(Arc::clone(&self.settings));
        shard.compression = self.compression;
        shard
    }

    fn at(&self, now: Now) -> Now {
        now
    }

    fn loaded(&self, shard: &mut Shard, now: Now, out: &mut Vec<Effect>) {
        shard.metadata_changed(self.image.load_full(), &ChangedTopics::default());
        shard.loaded(now, out);
    }

    fn carry_out(
        coordinator: &CoordinatorRuntime<Self>,
        shared: &Shared<Self>,
        (partition, _): (PartitionId, i32),
        effect: Effect,
    ) {
        let (later, shared) = (coordinator.clone(), shared.clone());
        match effect {
            // There may be very many topics.
            Effect::ResolveRegexes { group, member, regexes, image, topic_filter } => {
                coordinator.spawn_blocking(move || {
                    let resolved =
                        regexes::resolve(&image, &regexes, &topic_filter, later.at().wall_ms);
                    later.notify(partition, &shared, |shard, now, out| {
                        shard.regexes_resolved(&group, &member, resolved, now, out);
                    });
                });
            }
            Effect::InitializeShares(requested) => {
                coordinator.spawn(time_slice::follow_up(async move {
                    let codes = later.initialize_shares(&requested).await;
                    later.notify(partition, &shared, |shard, now, out| {
                        shard.shares_initialized(requested.id, codes, now, out);
                    });
                }))
            }
            Effect::Rebalance(Rebalance { group, epoch, member, why, .. }) => {
                let (group, member) = (&*group, member.as_deref().unwrap_or_default());
                tracing::info!(group, epoch, member, why, "Preparing to rebalance group");
            }
            Effect::Reply { .. } | Effect::Append { .. } | Effect::AppendInTxn { .. } => {}
        }
    }
}

/// As [`Coordinators::start`], with the value of `offsets.topic.compression.codec`.
///
/// # Panics
/// Outside a tokio runtime.
#[must_use]
pub fn start(
    log: Arc<dyn ShardLog>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    settings: Settings,
    codec: i32,
) -> Coordinators {
    let codec = u8::try_from(codec).ok().and_then(|id| Codec::from_id(id).ok());
    let partitions = settings.partitions;
    let load_buffer_bytes = settings.load_buffer_bytes;

    let host = GroupHost {
        settings: Arc::new(settings),
        compression: codec.map_or(Compression::None, Compression::of),
        entropy,
        image: ArcSwap::default(),
        persister: OnceLock::new(),
    };
    CoordinatorRuntime::around(
        host,
        log,
        clock,
        partitions,
        load_buffer_bytes,
        Shard::explain_too_large,
    )
}

impl Coordinators {
    /// Starts without any partition, and with the timer task.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start(
        log: Arc<dyn ShardLog>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        settings: Settings,
    ) -> Self {
        start(log, clock, entropy, settings, 0)
    }

    /// The port to the share coordinators; set once, before the first election. Until then share
    /// groups cannot have partitions initialized.
    pub fn set_share_persister(&self, persister: Arc<dyn SharePersister>) {
        // If set again, the first stays.
        let _ = self.host().persister.set(persister);
    }

    /// The way to the share coordinators.
    ///
    /// # Errors
    /// `CoordinatorNotAvailable` while there is none.
    pub(crate) fn share_persister(&self) -> Result<&Arc<dyn SharePersister>, ErrorCode> {
        self.host().persister.get().ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// The cluster's metadata is now `image`; `changed` says of which topics. Called before the
    /// elections of the same update.
    pub fn metadata_changed(&self, image: &Arc<Image>, changed: &ChangedTopics) {
        self.host().image.store(Arc::clone(image));
        self.update(|shard| shard.metadata_changed(Arc::clone(image), changed));
    }

    /// The metadata that groups see.
    pub(crate) fn image(&self) -> Arc<Image> {
        self.host().image.load_full()
    }

    /// Topics are gone, by name and id: offsets committed to them are removed, in the background. A
    /// shard that loads now compares its offsets with the metadata.
    pub fn topics_deleted(&self, topics: &[(Arc<str>, Uuid)]) {
        self.submit_to_all(&Call::TopicsDeleted(topics.to_vec()));
    }

    /// How the groups stand that this broker coordinates. Those that are still being loaded are left
    /// out.
    #[must_use]
    pub fn status(&self) -> Vec<GroupStatus> {
        self.look(Shard::all_groups).into_iter().flatten().collect()
    }

    /// The partitions whose log start offsets decide whether offsets of idle groups expire.
    #[must_use]
    pub fn wanted_log_starts(&self) -> BTreeSet<Name> {
        self.look(|shard| shard.log_starts.wanted.clone()).into_iter().flatten().collect()
    }

    /// Takes those that their leaders have reported, for the next sweep.
    pub fn set_log_starts(&self, starts: &BTreeMap<Name, Offset>) {
        self.update(|shard| {
            let wanted = shard.log_starts.wanted.iter();
            let known = wanted.filter_map(|name| Some((name.clone(), *starts.get(name)?)));
            shard.log_starts.known = known.collect();
        });
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.host().settings
    }

    /// Random bytes for a member id.
    pub(crate) fn unique(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.host().entropy.fill(&mut bytes);
        bytes
    }

    // What takes more than one call.

    /// Deletes groups of all kinds, each once; gives a code for each. The share coordinators forget
    /// first what they keep.
    pub(crate) async fn delete(
        &self,
        groups: impl Iterator<Item = Arc<str>>,
    ) -> Vec<(Arc<str>, ErrorCode)> {
        let mut by_partition: BTreeMap<PartitionId, Vec<Arc<str>>> = BTreeMap::new();
        let mut seen = BTreeSet::new();
        for group in groups.filter(move |group| seen.insert(Arc::clone(group))) {
            by_partition.entry(self.partition_of(&group)).or_default().push(group);
        }
        let deleted = by_partition.into_iter().map(|(partition, groups)| async move {
            let (groups, mut refused) = self.forget_share_groups(partition, groups).await;
            let result = self.call(partition, Call::DeleteGroups(groups.clone())).await;
            refused.extend(expect_reply!(result, Reply::DeleteGroups, |error| {
                groups.into_iter().map(|g| (g, error)).collect::<Vec<_>>()
            }));
            refused
        });
        join_all(deleted).await.into_iter().flatten().collect()
    }

    /// A transaction that has offsets in `partition` ends: they apply, or are dropped. Returns once
    /// the marker is committed; errors are as the transaction's coordinator knows them.
    pub async fn end_txn(&self, partition: PartitionId, call: EndTxnCall) -> ErrorCode {
        let result = self.call(partition, Call::EndTxn(call)).await;
        match expect_reply!(result, Reply::EndTxn, |error| error) {
            ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
            e => e,
        }
    }
}
