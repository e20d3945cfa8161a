//! ListOffsets, OffsetForLeaderEpoch, DeleteRecords, DescribeProducers: about the ends of logs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{channel::oneshot, future::join_all};

use crate::{
    base::{Backoff, ErrorCode, NodeId, Offset, PartitionId},
    config::policy::Policies,
    log::ProducerEntry,
    metadata::ConfigResource,
    metadata::acls::{Operation, ResourceKind},
    replica::{
        partition::{AWAITS_BUCKET, ApiError, Committed, Isolation, TimedOffset},
        succession::{self, Epochs},
        table::{Slot, TopicRef},
    },
    sched::{Mute, OnClose, pool::SEARCHES},
    server::{
        api::metadata::valid_topic_name,
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
        dispatch::Outcome,
        scheduling::unless_congested,
    },
    wire::api::offsets::{
        DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
        DeleteRecordsTopicResult, DescribeProducersPartitionResult, DescribeProducersRequest,
        DescribeProducersResponse, DescribeProducersTopicResult, EpochEndOffset,
        ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest,
        ListOffsetsResponse, ListOffsetsTopicResponse, OffsetForLeaderEpochRequest,
        OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult, ProducerState,
    },
};

/// With this replica id, ListOffsets queries the log of any replica, also a follower.
const DEBUGGING_REPLICA_ID: i32 = -2;
/// A request waits no longer for the query of `replica/succession`: the one before, and its own.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The replica of a partition, or why there is none.
fn find(broker: &Broker, topic: &str, partition: PartitionId) -> Result<Arc<Slot>, ErrorCode> {
    broker.replicas.find(TopicRef::Name(topic), partition, &broker.image)
}

/// ListOffsets. Where a record is looked for, on a thread that may wait for the disk.
pub(crate) fn list_offsets(
    broker: &Arc<Broker>,
    caller: Caller,
    request: ListOffsetsRequest,
) -> Outcome {
    let checks = check_leadership(broker, &caller, &request);
    if checks.is_empty() {
        return look_up_deferred(broker, caller, request);
    }

    let (broker, mute) = (Arc::clone(broker), Mute::new(OnClose::Cancel));
    Outcome::Deferred(Box::pin(async move {
        let _mute = mute;
        // Without proof of a successor, this broker is the leader.
        _ = tokio::time::timeout(CHECK_TIMEOUT, join_all(checks)).await;
        look_up_deferred(&broker, caller, request)
    }))
}

/// If this broker may have been replaced, queries the other replicas of the partitions whose result
/// depends on the log end. Takes no partition lock.
fn check_leadership(
    broker: &Broker,
    caller: &Caller,
    request: &ListOffsetsRequest,
) -> Vec<oneshot::Receiver<()>> {
    // Followers name their leader's epoch, and the debugging id requires no leader.
    if request.replica_id != -1 || !succession::is_in_doubt(&broker.replicas) {
        return Vec::new();
    }

    let image = broker.image();
    let mut queries: BTreeMap<NodeId, Epochs> = BTreeMap::new();
    for requested in &request.topics {
        let Some(topic) = image.topics().by_name(&requested.name) else { continue };
        if !caller.may_as_client_or_broker(Operation::Describe, &requested.name, || true) {
            continue;
        }
        for p in requested.partitions.iter().filter(|p| matches!(p.timestamp, -3 | -1..)) {
            let known = topic.partition(p.partition_index);
            let Some(led) = known.filter(|p| p.leader == Some(broker.node_id)) else { continue };
            let key = (topic.id, p.partition_index);
            for peer in led.replicas.iter().filter(|id| **id != broker.node_id) {
                queries.entry(*peer).or_default().insert(key, led.leader_epoch);
            }
        }
    }

    let check = |(peer, epochs)| succession::check(&broker.replicas, peer, epochs, true);
    queries.into_iter().map(check).collect()
}

fn look_up_deferred(broker: &Arc<Broker>, caller: Caller, request: ListOffsetsRequest) -> Outcome {
    let is_congested = |broker: &Broker, request: &ListOffsetsRequest| {
        request.topics.iter().any(|t| {
            let mut slots =
                t.partitions.iter().flat_map(|p| find(broker, &t.name, p.partition_index));
            slots.any(|slot| slot.is_congested())
        })
    };
    unless_congested(broker, request, is_congested, |broker, request| {
        look_up(broker, caller, request)
    })
}

fn look_up(broker: &Arc<Broker>, caller: Caller, request: ListOffsetsRequest) -> Outcome {
    let mut requested = request.topics.iter().flat_map(|t| &t.partitions);
    let searches =
        requested.any(|p| matches!(p.timestamp, -3 | 0..) || unread_from(p.timestamp).is_some());
    if !searches {
        let response = listed(broker, &caller, &request);
        if !awaits_bucket(&response) {
            return caller.ready(&response);
        }
    }
    let (broker, requested) = (Arc::clone(broker), Arc::new((caller, request)));
    Outcome::Later(Box::pin(async move {
        let began = tokio::time::Instant::now();
        let mut backoff = Backoff::new(BUCKET_PAUSES.0, BUCKET_PAUSES.1);
        loop {
            let (own, shared) = (Arc::clone(&broker), Arc::clone(&requested));
            let search = move || listed(&own, &shared.0, &shared.1);
            // Without a response, as the process ends, the connection is closed.
            let Ok(mut response) = SEARCHES.run(search).await else { return Vec::new() };
            let pause = backoff.next_delay();
            if !awaits_bucket(&response)
                || began.elapsed() + pause >= bucket_timeout(&broker, &requested.1)
            {
                let all = response.topics.iter_mut().flat_map(|t| &mut t.partitions);
                all.filter(|p| p.error_code == AWAITS_BUCKET)
                    .for_each(|p| p.error_code = ErrorCode::RequestTimedOut);
                return requested.0.chunks(&response);
            }
            // Without a thread, so that a slow bucket delays no search of a local partition.
            tokio::time::sleep(pause).await;
        }
    }))
}

/// The first and the longest pause of a search that waits for the bucket.
const BUCKET_PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

fn awaits_bucket(response: &ListOffsetsResponse) -> bool {
    response.topics.iter().flat_map(|t| &t.partitions).any(|p| p.error_code == AWAITS_BUCKET)
}

fn bucket_timeout(broker: &Broker, request: &ListOffsetsRequest) -> Duration {
    let layers =
        || crate::server::context::layers(&broker.settings, broker.node_id, &broker.image());
    let requested = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    let configured =
        || layers().get::<i64>("remote.list.offsets.request.timeout.ms").unsigned_abs();
    Duration::from_millis(requested.unwrap_or_else(configured))
}

/// Partitions that a request names more than once: their query is ambiguous
/// (`ListOffsetsRequest.duplicatePartitions`).
fn named_twice(request: &ListOffsetsRequest) -> BTreeSet<(&str, PartitionId)> {
    let all = request.topics.iter();
    let all = all.flat_map(|t| t.partitions.iter().map(|p| (t.name.as_str(), p.partition_index)));
    let mut all: Vec<_> = all.collect();
    all.sort_unstable();
    all.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect()
}

fn listed(broker: &Broker, caller: &Caller, request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let twice = named_twice(request);
    let mut seen = BTreeSet::new();
    let may = |name: &str| caller.may_as_client_or_broker(Operation::Describe, name, || true);
    let denied = request.topics.iter().filter(|topic| !may(&topic.name));
    let denied: BTreeSet<String> = denied.map(|topic| topic.name.clone()).collect();
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        partitions: topic
            .partitions
            .iter()
            .filter_map(|p| {
                let found = match twice.get(&(topic.name.as_str(), p.partition_index)) {
                    Some(key) if !seen.insert(key) => return None,
                    _ if denied.contains(&topic.name) => {
                        Err(ErrorCode::TopicAuthorizationFailed.into())
                    }
                    Some(_) => Err(ErrorCode::InvalidRequest.into()),
                    None => list_one(broker, caller, request, &topic.name, p),
                };
                let (error_code, found) = match found {
                    Ok(found) => (ErrorCode::None, found),
                    Err(r) => (r.code, TimedOffset { timestamp: -1, offset: -1, leader_epoch: -1 }),
                };
                Some(ListOffsetsPartitionResponse {
                    partition_index: p.partition_index,
                    error_code,
                    timestamp: found.timestamp,
                    offset: found.offset,
                    leader_epoch: found.leader_epoch,
                })
            })
            .collect(),
        name: topic.name.clone(),
    });
    ListOffsetsResponse { throttle_time_ms: 0, topics: topics.collect() }
}

/// Added to an offset, it makes a timestamp no Kafka knows. It queries what a group that has read
/// up to there has yet to read: the response has the next record's timestamp (-2: none), and the
/// last stable offset. Brokers of this cluster query each other so for group lag; Kafka's would
/// say UNSUPPORTED_VERSION.
pub(crate) const UNREAD_FROM: i64 = i64::MIN;

/// The offset in such a timestamp; `None` if it is one of Kafka's.
fn unread_from(timestamp: i64) -> Option<Offset> {
    (timestamp < UNREAD_FROM / 2).then(|| timestamp - UNREAD_FROM)
}

/// The special timestamps came with versions: -3 with 7, -4 with 8, -5 with 9, -6 with 11.
fn timestamp_is_known(timestamp: i64, version: i16) -> bool {
    match timestamp {
        -3 => version >= 7,
        -4 => version >= 8,
        -5 => version >= 9,
        -6 => version >= 11,
        other => other >= -2,
    }
}

fn list_one(
    broker: &Broker,
    caller: &Caller,
    request: &ListOffsetsRequest,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Result<TimedOffset, ApiError> {
    let unread = unread_from(requested.timestamp);
    if unread.is_none() && !timestamp_is_known(requested.timestamp, caller.version) {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    let slot = find(broker, topic, requested.partition_index)?;
    let now = broker.clock.now();
    if let Some(offset) = unread {
        return slot.first_unread(offset, now);
    }
    let (epoch, timestamp) = (requested.current_leader_epoch, requested.timestamp);
    let found = match (request.replica_id, request.isolation_level) {
        (DEBUGGING_REPLICA_ID, _) => slot.local_offset_for(epoch, timestamp, now),
        (0.., _) => slot.offset_for(epoch, timestamp, Isolation::LogEnd, now),
        (_, 1) => slot.offset_for(epoch, timestamp, Isolation::ReadCommitted, now),
        _ => slot.offset_for(epoch, timestamp, Isolation::ReadUncommitted, now),
    };
    found.map_err(|error| match error.code {
        // Older clients do not know the code that says it.
        ErrorCode::OffsetNotAvailable if caller.version < 5 => ErrorCode::LeaderNotAvailable.into(),
        _ => error,
    })
}

/// The high watermark of a partition that this broker leads.
///
/// # Errors
/// Those of ListOffsets.
pub(crate) fn latest(
    broker: &Broker,
    topic: &str,
    partition: PartitionId,
) -> Result<Offset, ErrorCode> {
    let slot = find(broker, topic, partition)?;
    let found = slot.offset_for(-1, -1, Isolation::ReadUncommitted, broker.clock.now());
    found.map(|found| found.offset).map_err(|error| error.code)
}

/// OffsetForLeaderEpoch.
pub(crate) fn offset_for_leader_epoch(
    broker: &Broker,
    _caller: &Caller,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let look = |topic: &str, partition: PartitionId, client_epoch: i32, epoch: i32| {
        find(broker, topic, partition)?.epoch_end(client_epoch, epoch, broker.clock.now())
    };
    let topics = request.topics.into_iter().map(|topic| OffsetForLeaderTopicResult {
        partitions: topic
            .partitions
            .iter()
            .map(|p| {
                let done = look(&topic.topic, p.partition, p.current_leader_epoch, p.leader_epoch);
                let (error_code, (leader_epoch, end_offset)) = match done {
                    Ok(end) => (ErrorCode::None, end),
                    Err(error) => (error.code, (-1, -1)),
                };
                EpochEndOffset { error_code, partition: p.partition, leader_epoch, end_offset }
            })
            .collect(),
        topic: topic.topic,
    });
    OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: topics.collect() }
}

/// A deletion that other replicas have yet to follow: its topic and partition in the response,
/// where they are, and the signal.
struct Deletion {
    place: (usize, usize),
    slot: Arc<Slot>,
    done: oneshot::Receiver<Committed>,
}

/// DeleteRecords: responds once the records are gone on every replica that is alive or could be
/// elected. A follower learns of it by its next fetch.
pub(crate) fn delete_records(
    broker: &Arc<Broker>,
    caller: Caller,
    request: DeleteRecordsRequest,
) -> Outcome {
    let mut waits = Vec::new();
    let mut response = DeleteRecordsResponse::default();
    let policies =
        Policies::parse(&broker.image().configs().keys_of(&ConfigResource::all_brokers()));
    for (at, topic) in request.topics.into_iter().enumerate() {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let may = caller.may(Operation::Delete, ResourceKind::Topic, &topic.name);
        let is_protected = may && is_protected(broker, &policies, &topic.name);
        for p in &topic.partitions {
            let place = (at, partitions.len());
            let done = match may {
                true if is_protected => Err(ErrorCode::PolicyViolation.into()),
                true => delete_one(broker, &topic.name, p.partition_index, p.offset),
                false => Err(ErrorCode::TopicAuthorizationFailed.into()),
            };
            let (error_code, low_watermark) = match done {
                Ok((low, None)) => (ErrorCode::None, low),
                Ok((low, Some((slot, done)))) => {
                    waits.push(Deletion { place, slot, done });
                    (ErrorCode::RequestTimedOut, low)
                }
                Err(error) => (error.code, -1),
            };
            partitions.push(DeleteRecordsPartitionResult {
                partition_index: p.partition_index,
                low_watermark,
                error_code,
            });
        }
        response.topics.push(DeleteRecordsTopicResult { name: topic.name, partitions });
    }
    if waits.is_empty() {
        return caller.ready(&response);
    }
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        await_deletions(&broker, &mut response, waits, limit).await;
        caller.chunks(&response)
    }))
}

/// The response has no message, so the log names the rule.
fn is_protected(broker: &Broker, policies: &Result<Policies, String>, topic: &str) -> bool {
    let why = policies.as_ref().map_or_else(|why| Some(why.clone()), |all| all.protection(topic));
    let Some(why) = why.filter(|_| broker.image().topics().id_of(topic).is_some()) else {
        return false;
    };
    tracing::warn!("Deleting records of topic '{topic}' violates a policy: {why}");
    !policies.as_ref().is_ok_and(|all| all.only_logs)
}

/// The low watermark, and what to wait for if it has not come far enough.
type Deleted = (Offset, Option<(Arc<Slot>, oneshot::Receiver<Committed>)>);

fn delete_one(
    broker: &Broker,
    topic: &str,
    partition: PartitionId,
    before: Offset,
) -> Result<Deleted, ApiError> {
    let slot = find(broker, topic, partition);
    if super::is_internal(topic) && !matches!(slot, Err(ErrorCode::UnknownTopicOrPartition)) {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    let slot = slot?;
    let (low, wait) = slot.delete_records(-1, before, broker.clock.now())?;
    broker.replicas.tiered.hurry((slot.topic_id, partition));
    Ok((low, wait.map(|wait| (slot, wait))))
}

async fn await_deletions(
    broker: &Broker,
    response: &mut DeleteRecordsResponse,
    waits: Vec<Deletion>,
    limit: Duration,
) {
    let deadline = tokio::time::Instant::now() + limit;
    for Deletion { place: (topic, partition), slot, done } in waits {
        let (code, low) = match tokio::time::timeout_at(deadline, done).await {
            Ok(Ok(Ok(low))) => (ErrorCode::None, low),
            // The replica is no longer here at all.
            Ok(_) if broker.replicas.by_id(slot.topic_id, slot.partition).is_none() => {
                (ErrorCode::UnknownTopicOrPartition, -1)
            }
            Ok(Ok(Err(code))) => (code, -1),
            Ok(Err(_)) => (ErrorCode::NotLeaderOrFollower, -1),
            // It says so already, with the low watermark of the beginning.
            Err(_) => continue,
        };
        let place = response.topics.get_mut(topic);
        if let Some(p) = place.and_then(|t| t.partitions.get_mut(partition)) {
            (p.error_code, p.low_watermark) = (code, low);
        }
    }
}

/// DescribeProducers: what this replica's log remembers, whether it leads or follows.
pub(crate) fn describe_producers(
    broker: &Broker,
    caller: &Caller,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let now = broker.clock.now();
    let describe = |producer_id, p: &ProducerEntry| ProducerState {
        producer_id,
        producer_epoch: i32::from(p.epoch),
        last_sequence: p.last_sequence(),
        last_timestamp: p.last_timestamp,
        coordinator_epoch: p.coordinator_epoch,
        current_txn_start_offset: p.txn_first_offset.unwrap_or(-1),
    };
    let reject = |partition_index, error_message| DescribeProducersPartitionResult {
        partition_index,
        error_code: EXCEEDED,
        error_message,
        ..Default::default()
    };
    let mut tally = Tally::new(&broker.settings, caller);
    let topics = request.topics.into_iter().map(|topic| DescribeProducersTopicResult {
        partitions: tally.entries(
            topic.partition_indexes,
            |partition_index| {
                let found = match valid_topic_name(&topic.name) {
                    true => find(broker, &topic.name, partition_index),
                    false => Err(ErrorCode::InvalidTopicException),
                };
                let done =
                    found.map_err(ApiError::from).and_then(|slot| slot.producers(now, describe));
                match done {
                    Ok(active_producers) => DescribeProducersPartitionResult {
                        partition_index,
                        active_producers,
                        ..Default::default()
                    },
                    Err(error) => DescribeProducersPartitionResult {
                        partition_index,
                        error_code: error.code,
                        error_message: error.message,
                        ..Default::default()
                    },
                }
            },
            reject,
        ),
        name: topic.name,
    });
    DescribeProducersResponse { throttle_time_ms: 0, topics: topics.collect() }
}
