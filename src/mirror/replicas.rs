//! Gives a copy the replication factor of its source, as far as this cluster has brokers.
//!
//! A copy has too few replicas if a broker had not registered when it was created, or if the source
//! has added some since. Replicas are only added: fewer at the source are no reason to drop any.

use std::collections::{BTreeMap, BTreeSet};

use super::view::View;
use crate::{
    admin::{Admin, AdminError},
    wire::api::{
        metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponseTopic},
        partitions::{
            AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
            ReassignablePartition, ReassignableTopic,
        },
    },
};

/// Where nobody has set one, and there are enough brokers.
const DEFAULT_FACTOR: usize = 3;

/// The smallest number of replicas among the partitions of `topic`.
pub(crate) fn factor(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.iter().map(|p| p.replica_nodes.len()).min().unwrap_or(0)
}

/// The factor with which to create the copy of a topic that has `source` replicas; -1 for the
/// default, which grows to three as brokers join. `usual` is what somebody has set instead.
pub(crate) fn initial_factor(source: usize, usual: Option<usize>, brokers: usize) -> i16 {
    if usual.is_none() && source <= DEFAULT_FACTOR {
        return -1;
    }
    i16::try_from(source.max(usual.unwrap_or(1)).min(brokers)).unwrap_or(-1)
}

/// The number of brokers here, with those that are restarting or down.
pub(crate) async fn registered_brokers(here: &mut Admin) -> Result<usize, AdminError> {
    Ok(here.describe_cluster(true).await?.brokers.len())
}

/// Adds the missing replicas of the topics `copied`. With each of the `failures` so far it starts at
/// another broker, since Metadata does not show which ones take no replicas.
pub(crate) async fn add_missing(
    source: &mut View<'_>,
    here: &mut Admin,
    known: &MetadataResponse,
    copied: &BTreeSet<String>,
    failures: usize,
) -> Result<(), AdminError> {
    let mut topics = plan(&source.metadata(), known, copied, failures);
    if topics.is_empty() {
        return Ok(());
    }

    // A partition that is being moved lists its old and its new replicas.
    let moving = &reassigned(source.client()).await? | &reassigned(here).await?;
    topics.retain(|topic| !moving.contains(&topic.name));
    if topics.is_empty() {
        return Ok(());
    }

    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let response = here.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut results = response.responses.into_iter().flat_map(|topic| topic.partitions);
    results.try_for_each(|p| AdminError::check(p.error_code, p.error_message))
}

/// The topics with a reassignment in progress.
async fn reassigned(admin: &mut Admin) -> Result<BTreeSet<String>, AdminError> {
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    Ok(response.topics.into_iter().map(|topic| topic.name).collect())
}

/// New replicas go to the running brokers with the fewest, in racks that the partition lacks.
fn plan(
    there: &MetadataResponse,
    here: &MetadataResponse,
    copied: &BTreeSet<String>,
    skipped: usize,
) -> Vec<ReassignableTopic> {
    let wanted: BTreeMap<_, _> = there.topics.iter().map(|t| (t.topic_id, factor(t))).collect();
    let mut load: BTreeMap<i32, usize> = BTreeMap::new();
    for id in here.topics.iter().flat_map(|t| &t.partitions).flat_map(|p| &p.replica_nodes) {
        *load.entry(*id).or_default() += 1;
    }

    let mut topics = Vec::new();
    for topic in &here.topics {
        let name = topic.name.as_ref().filter(|name| copied.contains(*name));
        let Some((name, wanted)) = name.zip(wanted.get(&topic.topic_id)) else { continue };

        let mut partitions = Vec::new();
        for p in &topic.partitions {
            let mut replicas = p.replica_nodes.clone();
            while replicas.len() < *wanted {
                let Some(id) = next_broker(&here.brokers, &replicas, &load, skipped) else { break };
                *load.entry(id).or_default() += 1;
                replicas.push(id);
            }
            if replicas != p.replica_nodes {
                let partition_index = p.partition_index;
                partitions
                    .push(ReassignablePartition { partition_index, replicas: Some(replicas) });
            }
        }
        if !partitions.is_empty() {
            topics.push(ReassignableTopic { name: name.clone(), partitions });
        }
    }
    topics
}

fn next_broker(
    brokers: &[MetadataResponseBroker],
    replicas: &[i32],
    load: &BTreeMap<i32, usize>,
    skipped: usize,
) -> Option<i32> {
    let (used, mut free): (Vec<_>, Vec<_>) =
        brokers.iter().partition(|broker| replicas.contains(&broker.node_id));
    free.sort_by_key(|broker| {
        let in_rack = used.iter().filter(|other| other.rack == broker.rack).count();
        (in_rack, load.get(&broker.node_id).copied().unwrap_or(0), broker.node_id)
    });
    Some(free.get(skipped.checked_rem(free.len())?)?.node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_growing_unless_a_factor_is_set() {
        assert_eq!(initial_factor(1, None, 1), -1);
        assert_eq!(initial_factor(5, None, 4), 4);
        assert_eq!(initial_factor(2, Some(1), 3), 2);
        assert_eq!(initial_factor(1, Some(3), 2), 2);
    }

    #[test]
    fn a_new_replica_prefers_another_rack_and_then_an_empty_broker() {
        let broker = |(node_id, rack): (i32, &str)| MetadataResponseBroker {
            node_id,
            rack: Some(rack.to_owned()),
            ..Default::default()
        };
        let brokers = [(1, "a"), (2, "a"), (3, "b"), (4, "b")].map(broker);
        let load = [(3, 9), (4, 5)].into();
        let next = |replicas: &[i32], skipped| next_broker(&brokers, replicas, &load, skipped);
        assert_eq!([0, 1, 2, 3].map(|skipped| next(&[1], skipped)), [4, 3, 2, 4].map(Some));
        assert_eq!(next(&[1, 4], 0), Some(2));
        assert_eq!(next(&[1, 2, 3, 4], 0), None);
    }
}
