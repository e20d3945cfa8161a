//! Makes a copy survive a power cut before a switch says Done: the source may be destroyed next.
//!
//! Every replica in the cluster must be a safe copy, so also those of the coordinators' topics, which
//! hold the copied offsets. The metadata needs nothing: the quorum syncs a change before it commits.

use std::{collections::BTreeMap, time::Duration};

use super::named;
use crate::admin::{
    Admin, AdminError,
    partitions::TopicPartition,
    safe_copies::{self, CopyState, Replicas},
};

/// How long a follower may take to reach its leader's log end.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Syncs all replicas of this cluster. Returns a line for each reason why some are not safe copies.
pub async fn sync(here: &mut Admin) -> Result<Vec<String>, AdminError> {
    let nodes = here.describe_cluster(true).await?.brokers;
    let mut names = Vec::new();
    let mut partitions = Vec::new();
    for topic in here.metadata(None).await?.topics {
        let name = topic.name.unwrap_or_default();
        for p in topic.partitions {
            names.push(TopicPartition::new(name.as_str(), p.partition_index));
            partitions.push(Replicas {
                topic_id: topic.topic_id,
                partition: p.partition_index,
                leader: p.leader_id,
                brokers: p.replica_nodes,
            });
        }
    }

    let results = safe_copies::check(here, &nodes, &partitions, CATCH_UP).await;
    let mut reasons: BTreeMap<String, Vec<TopicPartition>> = BTreeMap::new();
    for (tp, result) in names.into_iter().zip(results) {
        let mut add = |why| reasons.entry(why).or_default().push(tp.clone());
        match result {
            Ok(copies) => {
                let others =
                    copies.by_broker.iter().filter(|(_, state)| **state != CopyState::Safe);
                others.for_each(|(id, state)| add(format!("broker {id} {state}")));
            }
            Err(why) => add(why),
        }
    }

    let line = |(why, mut partitions): (String, Vec<TopicPartition>)| {
        // Users' topics first: a line names only a few.
        partitions.sort_by_cached_key(|tp| (tp.topic.starts_with("__"), tp.clone()));
        let partitions: Vec<_> = partitions.iter().map(ToString::to_string).collect();
        format!("not every replica of {} is synced here: {why}", named(&partitions))
    };
    Ok(reasons.into_iter().map(line).collect())
}
