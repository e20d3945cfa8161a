//! Where replicas are now: on which brokers, and in which of their log directories.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::super::admin::{
    Admin, AdminError,
    partitions::{TopicPartition, address},
};
use crate::{base::ErrorCode, wire::api::cluster::DescribeLogDirsRequest};

/// One replica, shown as `topic-0-1`. In the order in which Kafka lists them: by broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replica {
    pub(super) broker: i32,
    pub(super) tp: TopicPartition,
}

impl Replica {
    pub(super) fn new(tp: &TopicPartition, broker: i32) -> Self {
        Self { broker, tp: tp.clone() }
    }
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.tp, self.broker)
    }
}

/// The directory of a replica, and the one that it moves to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Dirs {
    pub(super) current: Option<String>,
    pub(super) future: Option<String>,
}

/// The replicas of all partitions of these topics.
///
/// # Errors
/// See [`AdminError`]; `Rejected` with the name of a topic that is not there.
pub(super) async fn current(
    admin: &mut Admin,
    topics: &BTreeSet<&str>,
) -> Result<BTreeMap<TopicPartition, Vec<i32>>, AdminError> {
    let mut out = BTreeMap::new();
    for topic in admin.metadata(Some(topics)).await?.topics {
        let name = topic.name.unwrap_or_default();
        let missing = topic.error_code == ErrorCode::UnknownTopicOrPartition;
        let text = missing.then(|| format!("Topic {name} not found."));
        AdminError::check(topic.error_code, text)?;
        let all = topic.partitions.into_iter();
        out.extend(
            all.map(|p| (TopicPartition::new(name.as_str(), p.partition_index), p.replica_nodes)),
        );
    }
    Ok(out)
}

/// The directories of these replicas, as far as their brokers are reachable.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn dirs(
    admin: &mut Admin,
    replicas: &BTreeMap<TopicPartition, Vec<i32>>,
) -> Result<BTreeMap<Replica, Dirs>, AdminError> {
    let ids: BTreeSet<i32> = replicas.values().flatten().copied().collect();
    let brokers = crate::output::accept(admin.running_brokers(&ids).await?);
    let mut out: BTreeMap<Replica, Dirs> = BTreeMap::new();
    for broker in brokers.iter().filter(|b| ids.contains(&b.broker_id)) {
        let request = DescribeLogDirsRequest { topics: None };
        let response = admin.call_node(&address(broker)?, &request).await?;
        AdminError::check(response.error_code, None)?;
        for dir in response.results {
            for (topic, p) in
                dir.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (&t.name, p)))
            {
                let tp = TopicPartition::new(topic.as_str(), p.partition_index);
                if !replicas.contains_key(&tp) {
                    continue;
                }
                let found = out.entry(Replica::new(&tp, broker.broker_id)).or_default();
                let place = if p.is_future_key { &mut found.future } else { &mut found.current };
                *place = Some(dir.log_dir.clone());
            }
        }
    }
    Ok(out)
}
