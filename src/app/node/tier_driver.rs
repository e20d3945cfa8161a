//! Tiered storage on a broker: its bucket, and the backups that `vltava restore` needs.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use tokio::task::{JoinSet, spawn_blocking};

use super::{
    boot::{NodeError, World},
    offsets_log::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
};
use crate::{
    backup::Service,
    base::{PartitionId, Uuid},
    config::{
        Layers, ServerConfig,
        tier::{BACKUP_AGE, Location, TierKeys, URL},
    },
    metadata::{Image, ResourceType, backup::Backups, tiers::is_tiered},
    net::bucket,
    pb::tier::{Backup, Commit, Config, Offsets},
    replica::{table::ReplicaTable, tiered::driver::runs_cleanup},
    sched::memory::Plan,
    server::{Broker, context},
    tier::{
        Settings, Tier, TierError,
        backup_driver::{backup_of, inherited_retention, stamped},
    },
};

/// The access to the bucket of `config`; `None` if it has none. Must be called within a runtime.
pub(crate) fn open(
    config: &ServerConfig,
    cluster_id: &str,
    world: Ports<'_>,
) -> Result<Option<Arc<Tier>>, String> {
    let (fs, clock, entropy) = world;
    let location = Location::read(&config.layers).map_err(|(key, rule)| format!("{key} {rule}"))?;
    let Some(location) = location else { return Ok(None) };
    let store = bucket::open(&location, fs)?;
    let plan = Plan::of(&config.layers);
    let settings = Settings {
        cluster_id: cluster_id.to_owned(),
        cache_bytes: plan.remote_cache as u64,
        encryption_key: location.encryption_key,
        is_single_threaded: false,
    };
    let tier = Tier::new(store, settings, Arc::clone(clock), Arc::clone(entropy));
    tier.limit_transfers(plan.uploads);
    tier.read_only.store(location.keys.read_only, Relaxed);
    tier.set_decryption_keys(&config.layers);
    Ok(Some(tier))
}

type Ports<'a> = (
    &'a Arc<dyn crate::base::ports::Fs>,
    &'a Arc<dyn crate::base::ports::Clock>,
    &'a Arc<dyn crate::base::ports::Entropy>,
);

/// Runs the `work` of a tool with the bucket of `config`.
pub(crate) fn with_bucket<T>(
    config: &ServerConfig,
    work: impl AsyncFnOnce(&Tier) -> Result<T, String>,
) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| e.to_string())?.block_on(async {
        use crate::os::{OsClock, OsEntropy, OsFs};
        let ports: Ports<'_> =
            (&(Arc::new(OsFs) as _), &(Arc::new(OsClock::new()) as _), &(Arc::new(OsEntropy) as _));
        work(&*open(config, "", ports)?.ok_or_else(|| format!("{URL} is not set"))?).await
    })
}

/// The broker's bucket. Without one it could neither serve nor delete what tiered topics have.
pub(super) fn of_broker(
    config: &ServerConfig,
    world: &World,
    cluster_id: &str,
    image: &Image,
) -> Result<Option<Arc<Tier>>, NodeError> {
    let tier = open(config, cluster_id, (&world.fs, &world.clock, &world.entropy))
        .map_err(NodeError::Ended)?;
    let layers = context::layers(config, config.node_id, image);
    let keys = TierKeys::read(|name| layers.value(name));
    if tier.is_none() && keys.backup_age_ms >= 0 && !keys.read_only {
        return Err(NodeError::Ended(format!(
            "{BACKUP_AGE} is set, but {URL} is not on this broker"
        )));
    }
    let mut topics = image.configs().of_kind(ResourceType::Topic);
    match topics.find(|(name, configs)| tier.is_none() && is_tiered(name, configs)) {
        Some((name, _)) if !config.quorum.takeover_join => Err(NodeError::Ended(format!(
            "topic {name} is tiered, but {URL} is not set on this broker"
        ))),
        _ => Ok(tier),
    }
}

/// Gives the table its bucket, before any metadata is published.
pub(super) fn attach(tier: Arc<Tier>, table: &Arc<ReplicaTable>) {
    let replicas = Arc::downgrade(table);
    tier.on_loaded(move |(topic, partition)| {
        replicas
            .upgrade()
            .and_then(|table| table.by_id(topic, partition))
            .inspect(|slot| slot.wake_readers());
    });
    _ = table.tiered.tier.set(tier);
}

/// Applies the quotas of `layers`.
pub(super) fn reconfigure(table: &ReplicaTable, layers: &Layers) {
    if let Some(tier) = table.tiered.tier.get() {
        let keys = TierKeys::read(|name| layers.value(name));
        tier.copy_pace.set(keys.copy_bytes_per_second);
        tier.fetch_pace.set(keys.fetch_bytes_per_second);
        tier.delete_grace_ms.store(keys.delete_grace_ms, Relaxed);
        let age_ms = if keys.read_only { -1 } else { keys.backup_age_ms };
        tier.backup_age_ms.store(age_ms, Relaxed);
        tier.fetch_wait_ms.store(keys.fetch_wait_ms.unsigned_abs().into(), Relaxed);
    }
}

pub(super) fn start(tasks: &mut JoinSet<()>, broker: &Arc<Broker>, backup: Option<Arc<Service>>) {
    let Some(tier) = broker.replicas.tiered.tier.get().cloned() else { return };
    tier.follow_epoch(broker.lifecycle.watch_epoch());
    let driver = broker.tier_driver(&tier);
    if !tier.is_read_only() {
        tasks.spawn(back_up(Arc::clone(broker), Arc::clone(&tier), driver.interval));
        let broker = Arc::clone(broker);
        tasks.spawn(async move { broker.tier_keeper(&tier).run().await });
    }
    tasks.spawn(driver.run());
    if let Some(backup) = backup {
        tasks.spawn(backup.run());
    }
}

/// The offsets in each partition of an internal topic that this broker coordinates.
type Shards = BTreeMap<PartitionId, Vec<Commit>>;

/// What was last uploaded, without its time.
#[derive(Default)]
struct Uploaded {
    /// The owner's token then. A new one may follow another owner, or an emptied bucket.
    token: String,
    metadata: Option<Backup>,
    defaults: Vec<Config>,
    /// Of `__consumer_offsets` and of `__share_group_state`.
    offsets: [Shards; 2],
}

/// Sorts `commits` into the shards that were served both before and after they were read. A shard
/// without any is uploaded too: its last group may have been deleted.
fn shards(
    served: impl Fn() -> Vec<PartitionId>,
    commits: impl FnOnce() -> Vec<(PartitionId, Commit)>,
) -> Shards {
    let mut shards: Shards = served().into_iter().map(|shard| (shard, Vec::new())).collect();
    for (shard, commit) in commits() {
        shards.entry(shard).and_modify(|commits| commits.push(commit));
    }
    let after = served();
    shards.retain(|shard, _| after.contains(shard));
    shards
}

fn offsets(broker: &Broker, image: &Image) -> [Shards; 2] {
    let commit = |group: &str, topic: &str, id: Uuid, partition, offset| Commit {
        group: group.to_owned(),
        topic: topic.to_owned(),
        topic_id: if id.is_zero() { Bytes::new() } else { Bytes::copy_from_slice(&id.0) },
        partition,
        offset,
    };
    let committed = || {
        let mut all = Vec::new();
        for g in broker.groups.status() {
            let shard = broker.groups.partition_of(&g.group);
            for (topic, id, partition, offset) in g.committed_by_id() {
                all.push((shard, commit(&g.group, topic, id, partition, offset)));
            }
        }
        all
    };
    let started = || {
        let each = broker.share_states.start_offsets().into_iter().filter_map(|(key, offset)| {
            let topic = &image.topics().by_id(key.topic)?.name;
            let shard = broker.share_states.partition_of(&key.to_string());
            Some((shard, commit(&key.group, topic, key.topic, key.partition, offset)))
        });
        each.collect()
    };
    [shards(|| broker.groups.served(), committed), shards(|| broker.share_states.served(), started)]
}

async fn upload_changes(
    broker: &Arc<Broker>,
    tier: &Tier,
    uploaded: &mut Uploaded,
) -> Result<(), TierError> {
    // Without a token the bucket may hold the backups that this cluster is about to be restored
    // from.
    let image = broker.image();
    let Some(token) = image.tiers().owner() else { return Ok(()) };
    // Points have all this. Until the first is complete, newer group offsets would run ahead of the
    // records in an old backup.
    if Backups::of(image.tiers()).is_incomplete() || tier.backup_age_ms.load(Relaxed) >= 0 {
        *uploaded = Uploaded::default();
        return Ok(());
    }
    if *uploaded.token != **token {
        *uploaded = Uploaded { token: token.to_string(), ..Uploaded::default() };
    }
    let (own, seen, encrypts) = (Arc::clone(broker), Arc::clone(&image), tier.encrypts());
    let collect = move || {
        let layers = context::layers(&own.settings, own.node_id, &seen);
        let backup = || backup_of(&seen, &layers, &own.cluster_id, encrypts);
        let coverage = own.replicas.tier_coverage(&seen);
        let defaults = inherited_retention(&layers);
        (runs_cleanup(&seen, own.node_id).then(backup), offsets(&own, &seen), coverage, defaults)
    };
    let (metadata, offsets, coverage, defaults) =
        spawn_blocking(collect).await.map_err(|e| e.to_string())?;
    let taken_ms = broker.clock.now().wall_ms;
    // A round can outlast the token with which it began.
    let check_owner = async || tier.check_owner(broker.image().tiers()).await;
    if defaults != uploaded.defaults {
        check_owner().await?;
        tier.put_defaults(broker.node_id, defaults.clone()).await.map_err(|e| e.to_string())?;
        uploaded.defaults = defaults;
    }
    if let Some(backup) = metadata.clone().filter(|_| metadata != uploaded.metadata) {
        check_owner().await?;
        let backup = stamped(Backup { taken_ms, ..backup }, &image);
        tier.put_backup(&backup).await.map_err(|e| e.to_string())?;
    }
    uploaded.metadata = metadata;
    let kinds = [OFFSETS_TOPIC, SHARE_STATE_TOPIC].into_iter().zip(offsets);
    for ((topic, mut shards), uploaded) in kinds.zip(&mut uploaded.offsets) {
        uploaded.retain(|shard, commits| shards.get(shard) == Some(commits));
        shards.retain(|shard, _| !uploaded.contains_key(shard));
        let count = image.topics().by_name(topic).map_or(0, |topic| topic.partition_count());
        for (shard, commits) in shards {
            check_owner().await?;
            let offsets = Offsets { taken_ms, commits, shards: count };
            let done = match topic {
                OFFSETS_TOPIC => tier.put_offsets(shard, &offsets).await,
                _ => tier.put_share_offsets(shard, &offsets).await,
            };
            done.map_err(|e| e.to_string())?;
            uploaded.insert(shard, offsets.commits);
        }
    }
    if !coverage.topics.is_empty() {
        check_owner().await?;
        tier.put_coverage(broker.node_id, &coverage).await.map_err(|e| e.to_string())?;
    }
    Ok(())
}

/// Uploads what has changed, until the task is dropped.
async fn back_up(broker: Arc<Broker>, tier: Arc<Tier>, interval: Duration) {
    let mut uploaded = Uploaded::default();
    loop {
        tokio::time::sleep(interval).await;
        let done = upload_changes(&broker, &tier, &mut uploaded).await;
        let failure = done.err().filter(|e| !e.is_waiting());
        tier.backups.count(failure.is_none().then_some(0));
        let failure = failure.map(|why| format!("failed to upload the metadata or offsets: {why}"));
        let before = std::mem::replace(&mut tier.round_failures.lock()[1], failure.clone());
        if let Some(why) = failure.filter(|_| before.is_none()) {
            tracing::warn!("Tiered storage {why}");
        }
    }
}
