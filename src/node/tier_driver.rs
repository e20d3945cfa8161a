//! Tiered storage on a broker: its bucket, and the backups that `vltava restore` needs.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::task::{JoinSet, spawn_blocking};

use super::boot::{NodeError, World};
use crate::{
    base::PartitionId,
    config::{
        Layers, ServerConfig,
        tier::{Location, TierKeys, URL},
    },
    metadata::{Image, ResourceType, tiers::is_tiered},
    net::bucket,
    pb::tier::{Backup, Commit, Offsets},
    replica::{
        table::ReplicaTable,
        tiered::driver::{TierDriver, is_janitor},
    },
    server::{Broker, context},
    tier::{Settings, Tier, backup_driver::backup_of},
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
    let settings = Settings {
        cluster_id: cluster_id.to_owned(),
        cache_bytes: location.keys.cache_bytes.unsigned_abs(),
        encryption_key: location.encryption_key,
        is_single_threaded: false,
    };
    Ok(Some(Tier::new(store, settings, Arc::clone(clock), Arc::clone(entropy))))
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
        tier.fetch_wait_ms.store(keys.fetch_wait_ms.unsigned_abs().into(), Relaxed);
    }
}

pub(super) fn start(tasks: &mut JoinSet<()>, broker: &Arc<Broker>) {
    let Some(tier) = broker.replicas.tiered.tier.get().cloned() else { return };
    let layers = &broker.settings.layers;
    let interval =
        Duration::from_millis(TierKeys::read(|name| layers.value(name)).interval_ms.unsigned_abs());
    let driver = TierDriver {
        table: Arc::clone(&broker.replicas),
        tier: Arc::clone(&tier),
        client: broker.controller.clone(),
        epoch: broker.lifecycle.watch_epoch(),
        interval,
        purge_delay_ms: broker.settings.topic_defaults.file_delete_delay_ms,
    };
    tasks.spawn(driver.run());
    tasks.spawn(back_up(Arc::clone(broker), tier, interval));
}

/// What was last uploaded, without its time.
#[derive(Default)]
struct Uploaded {
    metadata: Option<Backup>,
    offsets: BTreeMap<PartitionId, Vec<Commit>>,
}

/// The offsets of the groups that this broker coordinates, by partition of `__consumer_offsets`.
fn offsets(broker: &Broker) -> BTreeMap<PartitionId, Vec<Commit>> {
    let mut shards = BTreeMap::<_, Vec<_>>::new();
    for group in broker.groups.standing() {
        let commit = |(topic, partition, offset): (&Arc<str>, _, _)| Commit {
            group: group.group.to_string(),
            topic: topic.to_string(),
            partition,
            offset,
        };
        shards
            .entry(broker.groups.partition_of(&group.group))
            .or_default()
            .extend(group.committed().map(commit));
    }
    shards
}

async fn upload_changes(
    broker: &Arc<Broker>,
    tier: &Tier,
    uploaded: &mut Uploaded,
) -> Result<(), String> {
    // Without a token the bucket may hold the backups that this cluster is about to be restored
    // from.
    let image = broker.image();
    if image.tiers().owner().is_none() {
        return Ok(());
    }
    let (own, seen, encrypts) = (Arc::clone(broker), Arc::clone(&image), tier.encrypts());
    let collect = move || {
        let layers = context::layers(&own.settings, own.node_id, &seen);
        let backup = || backup_of(&seen, &layers, &own.cluster_id, encrypts);
        (is_janitor(&seen, own.node_id).then(backup), offsets(&own))
    };
    let (metadata, shards) = spawn_blocking(collect).await.map_err(|e| e.to_string())?;
    let taken_ms = broker.clock.now().wall_ms;
    if let Some(backup) = metadata.clone().filter(|_| metadata != uploaded.metadata) {
        tier.check_owner(image.tiers()).await?;
        tier.put_backup(&Backup { taken_ms, ..backup }).await.map_err(|e| e.to_string())?;
    }
    uploaded.metadata = metadata;
    uploaded.offsets.retain(|shard, _| shards.contains_key(shard));
    for (shard, commits) in shards {
        if uploaded.offsets.get(&shard) != Some(&commits) {
            tier.check_owner(image.tiers()).await?;
            let offsets = Offsets { taken_ms, commits };
            tier.put_offsets(shard, &offsets).await.map_err(|e| e.to_string())?;
            uploaded.offsets.insert(shard, offsets.commits);
        }
    }
    Ok(())
}

/// Uploads what has changed, until the task is dropped.
async fn back_up(broker: Arc<Broker>, tier: Arc<Tier>, interval: Duration) {
    let (mut uploaded, mut has_failed) = (Uploaded::default(), false);
    loop {
        tokio::time::sleep(interval).await;
        let done = upload_changes(&broker, &tier, &mut uploaded).await;
        tier.backups.count(done.as_ref().ok().map(|()| 0));
        if let Some(why) = done.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(
                "Failed to upload the metadata or group offsets to tiered storage: {why}"
            );
        }
        has_failed = done.is_err();
    }
}
