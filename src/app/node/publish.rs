//! From metadata to the broker, in a fixed order: replicas, coordinators, and last the image that
//! requests are served from, so that no client learns of a leader that does not lead yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::sync::mpsc;

use crate::{
    base::{NodeId, Uuid},
    config::ServerConfig,
    coordinator::{
        Coordinators, ShareStates, Transactions,
        group::{consumer::calls::ChangedTopics, offsets::deleted::kept_name},
        runtime::shards_driver::{CoordinatorRuntime, Host},
    },
    metadata::{
        Delta, Image, PartitionRegistration, ResourceType, Topic, defaults::MinIsrSource,
        features::TRANSACTION_VERSION, hold,
    },
    node::{
        offsets_log::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC},
        schema,
    },
    replica::{
        dirs::Misplaced,
        publish::{Following, LeadershipChange},
        settings::PartitionSettings,
        table::ReplicaTable,
    },
    server::{Broker, context},
    share::{SharePartitions, removed_partitions::RemovedPartitions},
};

const STALL_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What an update reaches.
#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) node_id: NodeId,
    pub(crate) settings: Arc<ServerConfig>,
    pub(crate) replicas: Arc<ReplicaTable>,
    pub(crate) groups: Coordinators,
    pub(crate) transactions: Transactions,
    pub(crate) share_states: ShareStates,
    pub(crate) share: SharePartitions,
    /// Takes replicas that lie where the metadata does not say.
    pub(crate) misplaced: mpsc::UnboundedSender<Vec<Misplaced>>,
}

impl Publisher {
    /// The settings of topics under `image`, each resolved once.
    pub(crate) fn settings_of<'a>(
        settings: &'a ServerConfig,
        node_id: NodeId,
        image: &'a Image,
    ) -> impl FnMut(&str) -> Arc<PartitionSettings> + 'a {
        let layers = context::layers(settings, node_id, image);
        let mut cache: BTreeMap<String, Arc<PartitionSettings>> = BTreeMap::new();
        move |topic| {
            let make = || schema::partition_settings(&layers, image, topic, settings);
            Arc::clone(cache.entry(topic.to_owned()).or_insert_with(make))
        }
    }

    /// Brings replicas and coordinators in line with `delta`, whose result is `image`. The caller
    /// then notifies the fetchers of the replicas that are returned, and publishes the image.
    #[must_use]
    pub(crate) fn publish(&self, delta: &Delta, image: &Image) -> Vec<Following> {
        let mut settings = Self::settings_of(&self.settings, self.node_id, image);
        let published = self.replicas.publish(delta, image, &mut settings);
        self.notify_coordinators(delta, image, &published.leadership_changes);
        self.reconfigure(delta, image, &mut settings);
        match (delta.base().holds_deletion(), image.holds_deletion()) {
            (false, true) => tracing::warn!("Note that {}. To resume, {}", hold::NOTICE, hold::FIX),
            (true, false) => tracing::info!("Resuming automatic deletion: the hold was lifted"),
            _ => {}
        }
        let misplaced = self.replicas.misplaced(delta);
        if !misplaced.is_empty() {
            self.log_renamed_dirs(&misplaced, image);
            // Nobody takes them when the broker stops.
            let _ = self.misplaced.send(misplaced);
        }
        published.following
    }

    /// Catches up on `image` in a directory that is no longer stalled, and reloads its shards.
    #[must_use]
    pub(crate) fn recover(&self, broker: &Broker, dir: usize, image: &Image) -> Vec<Following> {
        let mut settings = Self::settings_of(&self.settings, self.node_id, image);
        let all = Delta::between(&Image::default(), image);
        let published = self.replicas.dir_recovered(dir, &all, &mut settings);
        // Those that were elected during the stall have failed to load.
        evict_shards(broker, dir);
        self.notify_coordinators(
            &Delta::between(image, image),
            image,
            &published.leadership_changes,
        );
        // Nobody takes them when the broker stops.
        _ = self.misplaced.send(self.replicas.misplaced(&all));
        published.following
    }

    /// One line for what lies in a directory that had another id when the metadata was written, and
    /// one for what is gone with its directory while no other replica is in sync.
    fn log_renamed_dirs(&self, misplaced: &[Misplaced], image: &Image) {
        let dirs = self.replicas.dirs();
        let (mut found, mut lost) = (0, 0);
        for m in misplaced {
            let Some(p) = image.topics().partition(m.topic_id, m.partition) else { continue };
            let assigned_dir = p.directory(self.node_id).unwrap_or_default();
            if assigned_dir.is_reserved() || dirs.iter().any(|d| d.id == assigned_dir) {
                continue;
            }
            found += usize::from(m.whole);
            lost += usize::from(!m.whole && p.isr.iter().all(|n| *n == self.node_id));
        }
        if found > 0 {
            tracing::warn!(
                partitions = found,
                "Using replicas whose directory id differs from the one in the cluster metadata \
                 (meta.properties is newer than the replicas)"
            );
        }
        if lost > 0 {
            tracing::error!(
                partitions = lost,
                "The log directory of these partitions is missing, and no other replica is in \
                 sync: is a disk not mounted? If it is lost, and they stay offline, run `vltava \
                 leader-election --election-type unclean`, which gives up the missing records"
            );
        }
    }

    fn notify_coordinators(&self, delta: &Delta, image: &Image, changes: &[LeadershipChange]) {
        self.notify_metadata_change(delta, image);
        notify_shards(&self.groups, OFFSETS_TOPIC, image, changes);
        self.transactions.set_transaction_version(image.features().level(TRANSACTION_VERSION));
        if changes.iter().any(|o| o.leads && &*o.topic == TRANSACTIONS_TOPIC) {
            self.transactions.elections_as_of(image.position.offset);
        }
        notify_shards(&self.transactions, TRANSACTIONS_TOPIC, image, changes);
        notify_shards(&self.share_states, SHARE_STATE_TOPIC, image, changes);
        self.notify_share_partitions(delta, image, changes);
        self.notify_deleted_topics(delta, image);
    }

    /// Topics that are kept for undelete lose their share state only when they are purged.
    fn notify_deleted_topics(&self, delta: &Delta, image: &Image) {
        let mut gone: Vec<_> =
            delta.deleted_topics().map(|t| (Arc::clone(&t.name), t.id)).collect();
        let (before, after) = (delta.base().management().deleted(), image.management().deleted());
        let is_news = kept_or_renamed(delta);
        if is_news {
            let is_purged =
                |id: &&Uuid| !after.contains_key(*id) && image.topics().by_id(**id).is_none();
            gone.extend(before.keys().filter(is_purged).map(|id| (kept_name(*id), *id)));
        }
        if is_news || !gone.is_empty() {
            let purged = gone.iter().map(|(_, id)| *id).filter(|id| !after.contains_key(id));
            let purged = purged.collect();
            // Offsets without a topic id are found only by the name that their topic had.
            gone.extend(renamed(delta).map(|[old, _]| (Arc::clone(&old.name), old.id)));
            self.groups.topics_deleted(&gone);
            self.share_states.topics_deleted(&purged);
        }
    }

    /// Share partitions go with the partitions that this broker leads no longer.
    fn notify_share_partitions(&self, delta: &Delta, image: &Image, changes: &[LeadershipChange]) {
        let removed = RemovedPartitions::of(delta, image, changes);
        if !removed.is_empty() {
            self.share.left(&removed);
        }
    }

    /// Groups look at their topics again when these are new, gone, or have other partitions or
    /// replicas than before.
    fn notify_metadata_change(&self, delta: &Delta, image: &Image) {
        let mut changed = ChangedTopics::default();
        for topic in delta.created_topics() {
            changed.created = true;
            changed.names.insert(Arc::clone(&topic.name));
        }
        changed.names.extend(delta.deleted_topics().map(|t| Arc::clone(&t.name)));
        changed.created |= renamed(delta).next().is_some();
        changed.names.extend(renamed(delta).flatten().map(|topic| Arc::clone(&topic.name)));
        for p in delta.changed_partitions() {
            let replicas = |p: Option<&PartitionRegistration>| p.map(|p| p.replicas.clone());
            if replicas(p.old) != replicas(p.new) && !changed.names.contains(p.topic) {
                changed.names.insert(Arc::clone(p.topic));
            }
        }
        let configured = delta
            .changed_configs()
            .any(|c| matches!(c.kind, ResourceType::Group | ResourceType::Broker));
        let brokers = delta.changed_brokers().next().is_some();
        if !changed.names.is_empty() || configured || brokers || kept_or_renamed(delta) {
            let image = Arc::new(image.clone());
            self.groups.metadata_changed(&image, &changed);
            self.share_states.metadata_changed(&image);
        }
    }

    fn reconfigure(
        &self,
        delta: &Delta,
        image: &Image,
        settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
    ) {
        let mut topics: BTreeSet<Arc<str>> = BTreeSet::new();
        if MinIsrSource::of(delta.base()) != MinIsrSource::of(image) {
            topics.extend(image.topics().iter().map(|t| Arc::clone(&t.name)));
        }
        for resource in delta.changed_configs() {
            match resource.kind {
                ResourceType::Topic => {
                    let is_synced =
                        |image: &Image| schema::is_synced(&image.configs().topic(&resource.name));
                    if is_synced(delta.base()) != is_synced(image) {
                        topics.extend(schema::SYNCED_ALONG.map(Arc::from));
                    }
                    topics.insert(Arc::clone(&resource.name));
                }
                // Defaults of all topics may hang on it.
                ResourceType::Broker => {
                    topics.extend(image.topics().iter().map(|t| Arc::clone(&t.name)));
                }
                ResourceType::ClientMetrics | ResourceType::Group => {}
            }
        }
        for name in topics {
            if let Some(id) = image.topics().id_of(&name) {
                self.replicas.configure(id, &settings(&name));
            }
        }
    }
}

/// The topics that `delta` both deletes and restores under another name, before and after.
fn renamed(delta: &Delta) -> impl Iterator<Item = [&Topic; 2]> {
    delta.changed_topics().filter_map(|id| {
        let (old, new) = (delta.base().topics().by_id(id)?, delta.image().topics().by_id(id)?);
        (old.name != new.name).then_some([old, new])
    })
}

/// Whether a topic was kept for undelete, restored or purged.
fn kept_or_renamed(delta: &Delta) -> bool {
    let (before, after) = (delta.base().management(), delta.image().management());
    (delta.management_changed() && !before.deleted().keys().eq(after.deleted().keys()))
        || renamed(delta).next().is_some()
}

/// Notifies a coordinator of its topic's partition count, and of which this broker leads now, or
/// no longer.
fn notify_shards<H: Host>(
    shards: &CoordinatorRuntime<H>,
    topic: &str,
    image: &Image,
    changes: &[LeadershipChange],
) {
    if let Some(topic) = image.topics().by_name(topic) {
        shards.set_partition_count(topic.partition_count());
    }
    for change in changes.iter().filter(|o| &*o.topic == topic) {
        match change.leads {
            true => shards.elected(change.partition, change.leader_epoch),
            false => shards.resigned(change.partition, Some(change.leader_epoch)),
        }
    }
}

/// Sends the index of each directory that recovers to the metadata publisher. This is a task of its
/// own because the publisher may be waiting for a shard that has to be evicted.
pub(super) async fn watch_stalls(broker: Arc<Broker>, recovered: mpsc::UnboundedSender<usize>) {
    let dirs = broker.replicas.dirs();
    let mut known = vec![(0, false); dirs.len()];
    loop {
        tokio::time::sleep(STALL_POLL_INTERVAL).await;
        for (index, (dir, (count, stalled))) in dirs.iter().zip(&mut known).enumerate() {
            let stalls = dir.log_dir.stall_count();
            if std::mem::replace(count, stalls) != stalls {
                *stalled = true;
                evict_shards(&broker, index);
                broker.replicas.dir_stalled(index);
            }
            if !dir.log_dir.is_stalled() && std::mem::take(stalled) {
                // The publisher is gone when the broker stops.
                _ = recovered.send(index);
            }
        }
    }
}

/// An append that hangs reaches the log later, so the shard must be loaded again.
fn evict_shards(broker: &Broker, dir: usize) {
    for slot in broker.replicas.in_dir(dir) {
        match &*slot.topic {
            OFFSETS_TOPIC => broker.groups.evict(slot.partition),
            TRANSACTIONS_TOPIC => broker.transactions.evict(slot.partition),
            SHARE_STATE_TOPIC => broker.share_states.evict(slot.partition),
            _ => {}
        }
    }
}
