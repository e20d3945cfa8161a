//! The end of the deletion hold: what the cluster would delete under its present configs, and the
//! switch. Brokers may have different defaults, so each is queried about its own replicas. What
//! cannot be measured is a gap.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::{Instant, sleep};
use vltava_client::{
    admin::{
        Admin, AdminError,
        configs::Kind,
        partitions::{EARLIEST, LATEST, TopicPartition, address},
        topics,
    },
    partial::{Gap, Gaps, Partial},
};

use super::some;
use crate::{
    config::mirror::ORIGIN,
    metadata::hold,
    wire::{
        api::{
            cluster::DescribeLogDirsRequest, configs::DescribeConfigsResourceResult,
            metadata::MetadataResponseTopic,
        },
        manage::ManageRequest,
    },
};

/// For a config change to reach the broker.
const LIFT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

/// The strictest cleanup that a broker applies to its replicas of one topic.
#[derive(Debug, Default)]
struct Cleanup {
    retention_ms: Option<i64>,
    /// `retention.bytes`, and the most that a replica has beyond it.
    excess: Option<(i64, i64)>,
    /// `retention.bytes` of a tiered topic, whose size the brokers do not report.
    tiered_bytes: Option<i64>,
    is_compacted: bool,
}

impl Cleanup {
    /// Adds a broker with these topic `configs`, whose largest replica has `bytes`.
    fn add(&mut self, configs: &[DescribeConfigsResourceResult], bytes: i64) {
        let value = |key: &str| configs.iter().find(|c| c.name == key)?.value.as_deref();
        let limit = |key| value(key)?.parse::<i64>().ok().filter(|limit| *limit >= 0);
        let policy = value("cleanup.policy").unwrap_or_default();
        self.is_compacted |= policy.contains("compact");
        // A mirror topic follows the log start of its source.
        if !policy.contains("delete") || value(ORIGIN).is_some() {
            return;
        }
        self.retention_ms = self.retention_ms.into_iter().chain(limit("retention.ms")).min();
        match limit("retention.bytes") {
            Some(max) if value("remote.storage.enable") == Some("true") => {
                self.tiered_bytes = Some(max);
            }
            Some(max) if self.excess.map_or(0, |(_, excess)| excess) < bytes - max => {
                self.excess = Some((max, bytes - max));
            }
            _ => {}
        }
    }
}

/// Their coordinators decide what is deleted.
const INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"];

/// Of each topic that has a replica on a running broker.
async fn cleanups(
    client: &mut Admin,
    topics: &BTreeMap<String, MetadataResponseTopic>,
) -> Result<Partial<BTreeMap<String, Cleanup>>, AdminError> {
    let mut gaps = Gaps::new();
    let mut all = BTreeMap::<String, Cleanup>::new();

    // Only the replicas name a broker that is not registered.
    let partitions = topics.values().flat_map(|topic| &topic.partitions);
    let needed: BTreeSet<i32> = partitions.flat_map(|p| &p.replica_nodes).copied().collect();
    for broker in client.running_brokers(&needed).await?.accept(&mut gaps) {
        let id = broker.broker_id;
        let held = topics
            .iter()
            .filter(|(_, topic)| topic.partitions.iter().any(|p| p.replica_nodes.contains(&id)));
        let names: Vec<_> = held.map(|(name, _)| name.clone()).collect();
        let request = DescribeLogDirsRequest { topics: None };
        let dirs = client.call_node(&address(&broker)?, &request).await?;
        AdminError::check(dirs.error_code, None)?;
        let mut sizes = BTreeMap::<&str, i64>::new();
        for topic in dirs.results.iter().flat_map(|dir| &dir.topics) {
            let size = sizes.entry(&topic.name).or_default();
            *size = topic.partitions.iter().map(|p| p.partition_size).fold(*size, i64::max);
        }
        // Metadata leaves out what ACLs hide, without an error. The directories do not.
        let is_hidden =
            |name: &&&str| !topics.contains_key(**name) && !INTERNAL_TOPICS.contains(name);
        if let hidden @ 1.. = sizes.keys().filter(is_hidden).count() {
            gaps.insert(Gap::Hidden {
                what: format!("{hidden} topics on broker {id} that the user may not describe"),
                needs: "Describe on them".to_owned(),
            });
        }
        if names.is_empty() {
            continue;
        }
        client.switch_to_node(&broker)?;
        for (name, configs) in topics::configs(client, &names).await? {
            let bytes = sizes.get(&*name).copied().unwrap_or(0);
            all.entry(name).or_default().add(&configs, bytes);
        }
    }
    Ok(Partial::new(all, gaps))
}

/// How many offsets a topic has, and how many of them precede its first record since a time.
#[derive(Debug, Default)]
struct Expired {
    old: i64,
    all: i64,
}

/// By topic. Partitions that do not respond are added to `unknown`.
async fn expired(
    client: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
    before_ms: i64,
    unknown: &mut BTreeSet<TopicPartition>,
) -> Result<BTreeMap<String, Expired>, AdminError> {
    let starts = client.offsets(partitions, EARLIEST).await?;
    // Before the search, so that a record that arrives meanwhile does not count as old.
    let ends = client.offsets(partitions, LATEST).await?;
    let firsts = client.offsets(partitions, before_ms.max(0)).await?;
    let mut all = BTreeMap::<String, Expired>::new();
    for tp in partitions {
        let (Some(Ok(start)), Some(Ok(end)), Some(Ok(first))) =
            (starts.get(tp), ends.get(tp), firsts.get(tp))
        else {
            unknown.insert(tp.clone());
            continue;
        };
        let topic = all.entry(tp.topic.clone()).or_default();
        topic.old += (if *first < 0 { end } else { first.min(end) } - start).max(0);
        topic.all += end - start;
    }
    Ok(all)
}

/// What may be deleted once the hold is lifted, a line each.
pub(crate) async fn pending_deletions(
    client: &mut Admin,
    now_ms: i64,
) -> Result<Partial<Vec<String>>, AdminError> {
    let all = client.metadata(None).await?.topics.into_iter().filter(|topic| !topic.is_internal);
    let topics: BTreeMap<_, _> = all.filter_map(|t| Some((t.name.clone()?, t))).collect();
    let (mut lines, mut gaps, mut unknown) = (Vec::new(), Gaps::new(), BTreeSet::new());
    let mut by_retention = BTreeMap::<i64, BTreeSet<TopicPartition>>::new();
    for (name, cleanup) in cleanups(client, &topics).await?.accept(&mut gaps) {
        let partitions = topics.get(&name).into_iter().flat_map(|topic| &topic.partitions);
        for (p, ms) in partitions.filter_map(|p| Some((p, cleanup.retention_ms?))) {
            let tp = TopicPartition::new(name.as_str(), p.partition_index);
            match p.leader_id {
                0.. => _ = by_retention.entry(ms).or_default().insert(tp),
                _ => _ = unknown.insert(tp),
            }
        }
        lines.extend(cleanup.excess.map(|(max, excess)| {
            format!("topic {name}: retention.bytes={max} deletes up to {excess} bytes a partition")
        }));
        lines.extend(cleanup.tiered_bytes.map(|max| {
            format!("topic {name}: retention.bytes={max} deletes what exceeds it from the bucket")
        }));
        if cleanup.is_compacted {
            lines.push(format!("topic {name}: compaction deletes all but each key's last record"));
        }
    }
    for (ms, partitions) in by_retention {
        let found = expired(client, &partitions, now_ms.saturating_sub(ms), &mut unknown).await?;
        for (name, Expired { old, all }) in found.into_iter().filter(|(_, found)| found.old > 0) {
            lines.push(format!(
                "topic {name}: retention.ms={ms} deletes up to {old} of {all} records"
            ));
        }
    }
    lines.sort();
    let status = client.manager().manage(&ManageRequest::default()).await?;
    lines.extend(status.directories.iter().filter(|dir| dir.is_purge_near).map(|dir| {
        format!(
            "deleted topics: {} of broker {} is nearly full, so they may be purged at once",
            dir.path, dir.broker
        )
    }));
    let due = status.deleted.iter().filter(|topic| topic.expires_ms <= now_ms);
    lines.extend(due.map(|topic| format!("deleted topic {}: expired, and is purged", topic.name)));

    // The list is released output, in which no line means that lifting the hold is safe.
    gaps.extend(Gap::partitions(unknown));
    if !gaps.is_empty() {
        lines.push(format!("unknown, so not checked: {}", some(&gaps)));
    }
    Ok(Partial::new(lines, gaps))
}

/// Lifts the hold, and waits until a broker reports that.
pub(crate) async fn lift_hold(client: &mut Admin) -> Result<(), AdminError> {
    let change = (String::new(), vec![(hold::KEY.to_owned(), None)]);
    client.alter_configs(Kind::Broker, [change]).await?;
    let deadline = Instant::now() + LIFT_TIMEOUT;
    while client.holds_deletion().await? {
        if Instant::now() >= deadline {
            let text = format!("{} was removed, but a broker still reports it", hold::KEY);
            return Err(AdminError::Usage(text));
        }
        sleep(POLL).await;
    }
    Ok(())
}
