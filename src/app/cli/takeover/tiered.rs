//! The part of a takeover and a rollback that needs the bucket.

use std::{collections::BTreeMap, sync::Arc};

use vltava_client::partitioner::murmur2;

use crate::{
    base::ports::Fs,
    config::{
        ServerConfig,
        tier::{KAFKA_METADATA_TOPIC, Location, URL},
    },
    metadata::{
        Image, ResourceType,
        tiers::{Key, State, is_tiered},
    },
    node::tier_driver::with_bucket,
    quorum::salvage,
    takeover::{Findings, StoppedNode, Weight, tiered::kafka_records},
    tier::{
        Tier, adopt,
        list::{Summarized as _, epochs_between, is_skipped},
        names::{self, PartitionPrefix},
    },
};

const AIVEN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";

/// The URL that the keys of Aiven's plug-in mean.
fn url_of(keys: &BTreeMap<String, String>) -> Option<String> {
    let key = |name: &str| keys.get(&format!("rsm.config.{name}")).map(|value| value.trim());
    let services = [
        ("s3://", "s3.bucket.name"),
        ("gs://", "gcs.bucket.name"),
        ("az://", "azure.container.name"),
        ("file://", "root"),
    ];
    let (scheme, bucket) = services
        .iter()
        .find_map(|(scheme, name)| Some((scheme, key(&format!("storage.{name}"))?)))?;
    let prefix = key("key.prefix").unwrap_or_default();
    let star = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "*" };
    Some(format!("{scheme}{}/{prefix}{star}", bucket.trim_end_matches('/')))
}

/// Why the plug-in's objects cannot be read, by its configuration.
fn unsupported(keys: &BTreeMap<String, String>) -> Option<String> {
    let is = |key: &str, value: &str| {
        keys.get(key).is_some_and(|set| set.trim().eq_ignore_ascii_case(value))
    };
    match keys.get("remote.log.storage.manager.class.name").map(|class| class.trim()) {
        Some(class) if class != AIVEN => {
            Some(format!("{class} has uploaded them, and only Aiven's plug-in is supported"))
        }
        _ if is("rsm.config.encryption.enabled", "true") => {
            Some("they are encrypted (rsm.config.encryption.enabled)".to_owned())
        }
        _ if is("rsm.config.segment.format", "iceberg") => {
            Some("they are Iceberg tables (rsm.config.segment.format)".to_owned())
        }
        _ => None,
    }
}

/// Checks that the bucket has what the replicas here lack.
pub(super) fn judge(
    node: &StoppedNode<'_>,
    config: &ServerConfig,
    keys: &BTreeMap<String, String>,
    image: &Image,
    out: &mut Findings,
) {
    let mut topics = image
        .configs()
        .of_kind(ResourceType::Topic)
        .filter(|(name, configs)| is_tiered(name, configs));
    let Some((topic, _)) = topics.next().filter(|_| config.roles.broker) else { return };
    let rejection = if let Some(why) = unsupported(keys) {
        format!(
            "tiered topics such as {topic} have remote segments that cannot be read: {why}. Copy \
             the cluster with vltava mirror"
        )
    } else if !matches!(Location::read(&config.layers), Ok(Some(_))) {
        let url = url_of(keys).unwrap_or_else(|| "s3://BUCKET/PREFIX".to_owned());
        format!(
            "topic {topic} is tiered: add {URL}={url} to the file of every broker, with the \
             endpoint and credentials that docs/tiered-storage.md lists. Kafka ignores these keys"
        )
    } else {
        match with_bucket(config, async |tier| count_segments(tier, node, image).await) {
            Ok(count) => {
                return out.add(
                    Weight::Keeps,
                    format!("{count} remote segments of the replicas on this node, where they are"),
                );
            }
            Err(why) => format!("tiered storage: {why}"),
        }
    };
    out.add(Weight::Refuses, rejection);
}

async fn count_segments(
    tier: &Tier,
    node: &StoppedNode<'_>,
    image: &Image,
) -> Result<usize, String> {
    let mut count = 0;
    for replica in node.tiered_replicas(image).map_err(|e| e.to_string())? {
        let prefix = PartitionPrefix { topic: replica.tp.topic.to_string(), key: replica.key };
        let all = tier.load_candidates(&prefix, usize::MAX).await.map_err(|e| e.to_string())?;
        let segments = adopt::chain(all, &replica.epochs, (replica.local_start, i64::MAX))
            .map_err(|gap| {
                let url = tier.store.url(&prefix.segments());
                format!(
                    "offsets {} to {} of {} are neither local nor in {url}: check {URL} against \
                     the plug-in's bucket and key.prefix",
                    gap.start,
                    gap.end - 1,
                    replica.tp
                )
            })?;
        if let Some(last) = segments.last() {
            let index = tier.load_index(&prefix, last).await.map_err(|e| e.to_string())?;
            tier.load_chunk(&prefix, last, &index, 0).await.map_err(|e| e.to_string())?;
        }
        count += segments.len();
    }
    Ok(count)
}

/// The metadata of a stopped Vltava node, if any partition has a head. A broker has a copy too.
fn tiered_image(fs: &Arc<dyn Fs>, config: &ServerConfig) -> Result<Option<Arc<Image>>, String> {
    if !matches!(Location::read(&config.layers), Ok(Some(_))) && config.roles.broker {
        return Ok(None);
    }
    let image = salvage(fs, &config.metadata_log_dir).map_err(|e| e.to_string())?.metadata.image;
    Ok(Some(image).filter(|image| !image.tiers().heads().is_empty()))
}

/// Why Kafka could not serve the tiered topics of `image`.
fn obstacle(image: &Image) -> Option<String> {
    let live = || {
        image
            .tiers()
            .heads()
            .iter()
            .filter_map(|(key, head)| Some((image.topics().by_id(key.0)?, key.1, head)))
    };
    if live().all(|(.., head)| head.state() == State::TakenOver) {
        return None;
    }
    live().find_map(|(topic, partition, head)| {
        let name = &topic.name;
        if !head.is_settled() {
            Some(format!(
                "the remote segments of {name}-{partition} are not listed yet: start the \
                     cluster, and see `vltava doctor`"
            ))
        } else if head.is_restoring {
            Some(format!("{name}-{partition} is still being restored: start the cluster, and wait"))
        } else if !head.has_segments() || head.is_backup {
            None
        } else if **name != *head.folder {
            Some(format!(
                "topic {name} was tiered as {}, under which name Aiven's plug-in would not \
                     look: delete it, and undelete it as that",
                head.folder
            ))
        } else {
            image.topics().by_name(KAFKA_METADATA_TOPIC).is_none().then(|| format!(
                "Apache Kafka needs the list of {name}'s remote segments. Start the cluster, and \
                 run: vltava topics --create --topic {KAFKA_METADATA_TOPIC} --partitions 50 \
                 --config retention.ms=-1"
            ))
        }
    })
}

pub(super) fn judge_rollback(
    fs: &Arc<dyn Fs>,
    config: &ServerConfig,
    keys: &BTreeMap<String, String>,
    out: &mut Findings,
) {
    match tiered_image(fs, config).map(|image| image.map(|image| obstacle(&image))) {
        Err(why) | Ok(Some(Some(why))) => out.add(Weight::Refuses, why),
        Ok(None) => {}
        Ok(Some(None)) => {
            out.add(
                Weight::Changes,
                format!("{KAFKA_METADATA_TOPIC} is written anew from the bucket"),
            );
            if !keys.contains_key("remote.log.storage.system.enable") {
                out.add(
                    Weight::Edit,
                    "set remote.log.storage.system.enable=true, and give brokers Aiven's \
                         plug-in for the same bucket",
                );
            }
        }
    }
}

/// `RemoteLogMetadataTopicPartitioner`.
fn partition_for((id, partition): Key, count: i32) -> i32 {
    let id = u128::from_be_bytes(id.0);
    let of_long = |n: u64| (n ^ (n >> 32)) as i32;
    let parts = [of_long(id as u64), of_long((id >> 64) as u64), partition];
    let hash = parts.iter().fold(1_i32, |hash, part| hash.wrapping_mul(31).wrapping_add(*part));
    (murmur2(&hash.to_be_bytes()) & 0x7fff_ffff) as i32 % count
}

/// Writes what Kafka needs to serve the remote segments. It takes them from the bucket, which is
/// the same for all brokers, and can be repeated.
pub(super) fn give_back(
    fs: &Arc<dyn Fs>,
    node: &StoppedNode<'_>,
    config: &ServerConfig,
) -> Result<(), String> {
    let Some(image) = tiered_image(fs, config)?.filter(|_| config.roles.broker) else {
        return Ok(());
    };
    let heads = image.tiers().heads();
    let is_untouched = heads.values().all(|head| head.state() == State::TakenOver);
    let count =
        image.topics().by_name(KAFKA_METADATA_TOPIC).map_or(1, |topic| topic.partition_count());
    let (mut values, mut histories) = (BTreeMap::<i32, Vec<Vec<u8>>>::new(), BTreeMap::new());
    with_bucket(config, async |tier| {
        let roots = tier
            .store
            .list(names::LISTS, &|name| name.ends_with(names::ROOT) && !is_untouched)
            .await;
        let roots = roots.map_err(|e| e.to_string())?;
        let keys = roots.iter().filter_map(|name| names::key_of_list(name));
        // Kafka has no use for a backup.
        let is_backup = |key: &Key| heads.get(key).is_some_and(|head| head.is_backup);
        let keys: std::collections::BTreeSet<Key> = keys.filter(|key| !is_backup(key)).collect();
        if let Some((key, _)) = heads.iter().find(|(key, head)| {
            head.has_segments()
                && !head.is_backup
                && image.topics().by_id(key.0).is_some()
                && !keys.contains(key)
        }) {
            return Err(format!(
                "{} has no list: check {URL}",
                tier.store.url(&PartitionPrefix { topic: String::new(), key: *key }.lists())
            ));
        }
        for key in keys.into_iter().filter(|key| image.topics().by_id(key.0).is_some()) {
            let newest = tier
                .newest(&PartitionPrefix { topic: String::new(), key })
                .await
                .map_err(|e| e.to_string())?;
            let (_, root, segments) = newest.found.ok_or_else(|| {
                newest.problems.first().map(ToString::to_string).unwrap_or_default()
            })?;
            if let Some(problem) = newest.problems.first() {
                return Err(format!(
                    "{problem}: start the cluster, and run `vltava bucket repair`"
                ));
            }
            for segment in segments.iter().filter(|segment| !is_skipped(segment)) {
                let epochs = epochs_between(&root.epochs, segment.base, segment.sum().end);
                values.entry(partition_for(key, count)).or_default().extend(kafka_records(
                    &root.folder,
                    key,
                    segment,
                    &epochs,
                ));
            }
            let start = heads.get(&key).map_or(0, |head| head.start).max(root.start);
            let end = segments.last().map_or(start, |last| last.sum().end);
            histories
                .extend((start < end).then(|| (key, epochs_between(&root.epochs, start, end))));
        }
        Ok(())
    })?;
    let replicas = node.tiered_replicas(&image).map_err(|e| e.to_string())?;
    let remote = |key| (!is_untouched).then(|| histories.get(&key).cloned().unwrap_or_default());
    node.restore_tiered_epochs(&replicas, remote).map_err(|e| e.to_string())?;
    if is_untouched {
        Ok(())
    } else {
        node.replace_kafka_lists(&image, config.node_id, &values).map_err(|e| e.to_string())
    }
}
