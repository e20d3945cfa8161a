//! Requests to partition leaders that only a mirror makes. Uses `admin`.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    admin::partitions::Offsets,
    admin::{
        Admin, AdminError,
        partitions::{PartitionResults, TopicPartition, by_topic},
    },
    base::Offset,
    wire::api::{
        offsets::{
            DescribeProducersRequest, DescribeProducersTopic, ListOffsetsPartition,
            ListOffsetsRequest, ListOffsetsTopic, OffsetForLeaderEpochRequest,
            OffsetForLeaderPartition, OffsetForLeaderTopic, ProducerState,
        },
        txn::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    },
};

/// What one fetch reads of a partition.
pub(super) const FETCH_BYTES: usize = 4 << 20;

fn all<T>(results: PartitionResults<T>) -> Result<BTreeMap<TopicPartition, T>, AdminError> {
    results.into_iter().map(|(tp, response)| Ok((tp, response?))).collect()
}

/// Offset and timestamp of the record that ListOffsets finds for `timestamp`, where it finds one.
pub(super) async fn records_at(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Result<BTreeMap<TopicPartition, (Offset, i64)>, AdminError> {
    let request = |requested: &BTreeSet<TopicPartition>| {
        let partition = |(partition_index, ())| ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        };
        let topics =
            by_topic(requested.iter().map(|tp| (tp, ()))).into_iter().map(|(name, list)| {
                ListOffsetsTopic {
                    name: name.to_owned(),
                    partitions: list.into_iter().map(partition).collect(),
                }
            });
        ListOffsetsRequest {
            replica_id: -1,
            isolation_level: 0,
            topics: topics.collect(),
            timeout_ms: 30_000,
        }
    };
    let results = admin.call_leaders(partitions, request, |response| {
        let rows = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        rows.map(|(t, p)| {
            (TopicPartition::new(&t.name, p.partition_index), p.error_code, (p.offset, p.timestamp))
        })
        .collect()
    });
    let mut found = all(results.await?)?;
    found.retain(|_, (offset, _)| *offset >= 0);
    Ok(found)
}

/// Where each partition ends in its leader epoch of `epochs`.
pub(super) async fn epoch_ends(
    admin: &mut Admin,
    epochs: &BTreeMap<TopicPartition, i32>,
) -> Result<Offsets, AdminError> {
    ends_of_epochs(admin, epochs, false).await
}

/// The log end offsets of leaders whose current epochs are `epochs`; -1 where one reports none. It
/// fails if a leader has another epoch.
pub(super) async fn log_ends(
    admin: &mut Admin,
    epochs: &BTreeMap<TopicPartition, i32>,
) -> Result<Offsets, AdminError> {
    ends_of_epochs(admin, epochs, true).await
}

async fn ends_of_epochs(
    admin: &mut Admin,
    epochs: &BTreeMap<TopicPartition, i32>,
    are_current: bool,
) -> Result<Offsets, AdminError> {
    let request = |requested: &BTreeSet<TopicPartition>| {
        let partition = |(partition, leader_epoch)| OffsetForLeaderPartition {
            partition,
            leader_epoch,
            current_leader_epoch: if are_current { leader_epoch } else { -1 },
        };
        let requested = requested.iter().filter_map(|tp| Some((tp, *epochs.get(tp)?)));
        let topics = by_topic(requested).into_iter().map(|(name, list)| OffsetForLeaderTopic {
            topic: name.to_owned(),
            partitions: list.into_iter().map(partition).collect(),
        });
        OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() }
    };
    let partitions = epochs.keys().cloned().collect();
    let results = admin.call_leaders(&partitions, request, |response| {
        let rows = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        rows.map(|(t, p)| (TopicPartition::new(&t.topic, p.partition), p.error_code, p.end_offset))
            .collect()
    });
    all(results.await?)
}

/// The producers that each partition remembers.
pub(super) async fn producers(
    admin: &mut Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>, AdminError> {
    let request = |requested: &BTreeSet<TopicPartition>| {
        let topics = by_topic(requested.iter().map(|tp| (tp, tp.partition))).into_iter().map(
            |(name, list)| DescribeProducersTopic {
                name: name.to_owned(),
                partition_indexes: list.into_iter().map(|p| p.1).collect(),
            },
        );
        DescribeProducersRequest { topics: topics.collect() }
    };
    let results = admin.call_leaders(partitions, request, |response| {
        let rows = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        rows.map(|(t, p)| {
            (
                TopicPartition::new(&t.name, p.partition_index),
                p.error_code,
                p.active_producers.clone(),
            )
        })
        .collect()
    });
    all(results.await?)
}

/// Ends the open transaction of `producer` in one partition.
pub(super) async fn write_marker(
    admin: &mut Admin,
    tp: &TopicPartition,
    producer: &ProducerState,
    commit: bool,
) -> Result<(), AdminError> {
    let request = |_: &BTreeSet<TopicPartition>| WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(-1),
            transaction_result: commit,
            topics: vec![WritableTxnMarkerTopic {
                name: tp.topic.clone(),
                partition_indexes: vec![tp.partition],
            }],
            coordinator_epoch: producer.coordinator_epoch.max(0),
            transaction_version: 0,
        }],
    };
    let one = BTreeSet::from([tp.clone()]);
    let results = admin.call_leaders(&one, request, |response| {
        let topics = response.markers.into_iter().flat_map(|m| m.topics);
        topics.flat_map(|t| t.partitions).map(|p| (tp.clone(), p.error_code, ())).collect()
    });
    all(results.await?).map(drop)
}
