//! How fast replicas may move: rates that brokers have while a reassignment runs, and the replicas
//! that these count for, which are configurations of topics.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::{
        admin::{
            Admin, AdminError,
            configs::{Change, Kind},
            partitions::TopicPartition,
        },
        args,
        output::print,
    },
    Move,
};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const DIRS_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// From which brokers a partition is copied, and to which.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Copy {
    from: BTreeSet<i32>,
    to: BTreeSet<i32>,
}

/// Bounds the copies between brokers that `wanted` brings, and those under way.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn between_brokers(
    admin: &mut Admin,
    bytes_per_s: u64,
    under_way: &BTreeMap<TopicPartition, Move>,
    wanted: &BTreeMap<TopicPartition, Vec<i32>>,
    current: &BTreeMap<TopicPartition, Vec<i32>>,
) -> Result<(), AdminError> {
    let copies = copies(under_way, wanted, current);
    let mut topics: BTreeMap<String, (Vec<String>, Vec<String>)> = BTreeMap::new();
    for (tp, copy) in &copies {
        let (leaders, followers) = topics.entry(tp.topic.clone()).or_default();
        let replica = |id: &i32| format!("{}:{id}", tp.partition);
        leaders.extend(copy.from.iter().map(replica));
        followers.extend(copy.to.iter().map(replica));
    }
    let set = |key: &str, value: String| (key.to_owned(), Some(value));
    let changes = topics.into_iter().map(|(topic, (leaders, followers))| {
        let changes = vec![
            set(LEADER_REPLICAS, leaders.join(",")),
            set(FOLLOWER_REPLICAS, followers.join(",")),
        ];
        (topic, changes)
    });
    admin.alter_configs(Kind::Topic, changes).await?;
    let brokers: BTreeSet<i32> =
        copies.values().flat_map(|c| c.from.iter().chain(&c.to)).copied().collect();
    let rate = bytes_per_s.to_string();
    let changes = || vec![set(LEADER_RATE, rate.clone()), set(FOLLOWER_RATE, rate.clone())];
    admin.alter_configs(Kind::Broker, brokers.iter().map(|id| (id.to_string(), changes()))).await?;
    _ = print(&format!("The inter-broker throttle limit was set to {rate} B/s\n"));
    Ok(())
}

/// Bounds the copies between the directories of these brokers.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn between_dirs(
    admin: &mut Admin,
    bytes_per_s: u64,
    brokers: &BTreeSet<i32>,
) -> Result<(), AdminError> {
    let change = || vec![(DIRS_RATE.to_owned(), Some(bytes_per_s.to_string()))];
    admin.alter_configs(Kind::Broker, brokers.iter().map(|id| (id.to_string(), change()))).await?;
    _ = print(&format!("The replica-alter-dir throttle limit was set to {bytes_per_s} B/s\n"));
    Ok(())
}

/// Takes all bounds away from the cluster's brokers and from the topics of `wanted`.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn clear(
    admin: &mut Admin,
    wanted: &BTreeMap<TopicPartition, Vec<i32>>,
) -> Result<(), AdminError> {
    let none = |keys: &[&str]| -> Vec<Change> {
        keys.iter().map(|key| ((*key).to_owned(), None)).collect()
    };
    let brokers = admin.describe_cluster(false).await?.brokers;
    let brokers: BTreeSet<i32> = brokers.iter().map(|b| b.broker_id).collect();
    let down: BTreeSet<_> = wanted.values().flatten().filter(|id| !brokers.contains(id)).collect();
    let plural = |n: usize| if n == 1 { "" } else { "s" };
    let (s, ids) = (plural(brokers.len()), args::joined(&brokers));
    _ = print(&format!("Clearing broker-level throttles on broker{s} {ids}\n"));
    let rates = [LEADER_RATE, FOLLOWER_RATE, DIRS_RATE];
    admin
        .alter_configs(Kind::Broker, brokers.iter().map(|id| (id.to_string(), none(&rates))))
        .await?;
    let topics: BTreeSet<&str> = wanted.keys().map(|tp| tp.topic.as_str()).collect();
    let (s, names) = (plural(topics.len()), args::joined(&topics));
    _ = print(&format!("Clearing topic-level throttles on topic{s} {names}\n"));
    let replicas = [LEADER_REPLICAS, FOLLOWER_REPLICAS];
    admin
        .alter_configs(Kind::Topic, topics.iter().map(|t| ((*t).to_owned(), none(&replicas))))
        .await?;

    if down.is_empty() {
        return Ok(());
    }
    Err(AdminError::Usage(format!(
        "The throttles of brokers {} were not cleared, as they are down: start them, and run \
         --verify again.",
        args::joined(down)
    )))
}

fn copies(
    under_way: &BTreeMap<TopicPartition, Move>,
    wanted: &BTreeMap<TopicPartition, Vec<i32>>,
    current: &BTreeMap<TopicPartition, Vec<i32>>,
) -> BTreeMap<TopicPartition, Copy> {
    let copy = |m: &Move| {
        let to: BTreeSet<i32> = m.adding_replicas.iter().copied().collect();
        Copy { from: m.replicas.iter().copied().filter(|id| !to.contains(id)).collect(), to }
    };
    let mut out: BTreeMap<_, _> = under_way.iter().map(|(tp, m)| (tp.clone(), copy(m))).collect();
    for (tp, replicas) in wanted {
        let copy = out.entry(tp.clone()).or_insert_with(|| Copy {
            from: current.get(tp).into_iter().flatten().copied().collect(),
            to: BTreeSet::new(),
        });
        copy.to = replicas.iter().copied().filter(|id| !copy.from.contains(id)).collect();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_go_from_old_replicas_to_new_ones() {
        let tp = |p| TopicPartition::new("t", p);
        let under_way = Move {
            partition_index: 0,
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: vec![1],
        };
        let under_way = BTreeMap::from([(tp(0), under_way)]);
        let wanted = BTreeMap::from([(tp(1), vec![2, 3]), (tp(0), vec![2, 4])]);
        let current = BTreeMap::from([(tp(1), vec![1, 2])]);
        let copy = |from: &[i32], to: &[i32]| Copy {
            from: from.iter().copied().collect(),
            to: to.iter().copied().collect(),
        };
        let found = copies(&under_way, &wanted, &current);
        assert_eq!(
            found,
            BTreeMap::from([(tp(0), copy(&[1, 2], &[4])), (tp(1), copy(&[1, 2], &[3]))])
        );
        let found = copies(&under_way, &BTreeMap::new(), &current);
        assert_eq!(found, BTreeMap::from([(tp(0), copy(&[1, 2], &[3]))]));
    }
}
