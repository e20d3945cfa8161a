//! Makes a copy survive a power cut before a switch says Done: the source may be destroyed next.
//!
//! Every replica in the cluster must be a safe copy, so also those of the coordinators' topics, which
//! hold the copied offsets. The metadata needs nothing: the quorum syncs a change before it commits.
//!
//! ACLs shorten the caller's list of topics without an error, so it is checked against the disks.

use std::{collections::BTreeMap, time::Duration};

use super::{named, view::View};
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
    let mut view = View::of_copy(here).await?;
    let metadata = view.metadata();
    // The partitions of a broker that is down are reported below.
    let hidden = view.hidden_topics(|_| Ok(true)).await.map(|seen| seen.accept(&mut Vec::new()));
    let unknown = hidden.as_ref().err();
    let unknown = unknown.map(|e| format!("it is unknown whether all topics are synced here: {e}"));
    let hidden = hidden.unwrap_or_default();

    let mut names = Vec::new();
    let mut partitions = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for p in &topic.partitions {
            names.push(TopicPartition::new(name, p.partition_index));
            partitions.push(Replicas {
                topic_id: topic.topic_id,
                partition: p.partition_index,
                leader: p.leader_id,
                brokers: p.replica_nodes.clone(),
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
    let unsynced = (!hidden.is_empty()).then(|| {
        let topics = named(&Vec::from_iter(hidden));
        format!("{topics} are not synced here: this user needs Describe on them")
    });
    Ok(unknown.into_iter().chain(reasons.into_iter().map(line)).chain(unsynced).collect())
}
