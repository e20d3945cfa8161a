//! Fetch, for consumers and followers: their requests, and the results of `replica`, in Kafka's
//! words.

use std::{mem::take, sync::Arc, time::Duration};

use crate::{
    base::{ErrorCode, NodeId, Uuid},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    replica::{
        partition::{ApiError, Isolation, Served},
        read::{
            fetch::{Allowed, Fetch, FetchParams, Reader},
            read_driver::Seen,
            session::{PartitionFetch, SessionParams},
        },
    },
    sched::{Class, Flow, Mute, OnClose},
    security::quota::Limited,
    server::{
        api::leaders::Leaders,
        context::{Broker, Caller},
        dispatch::Outcome,
    },
    wire::{
        api::fetch::{
            AbortedTransaction, EpochEndOffset, FetchPartition, FetchRequest, FetchResponse,
            FetchableTopicResponse, PartitionData,
        },
        records::Records,
    },
};

/// Fetch.
pub(crate) fn fetch(
    broker: &Arc<Broker>,
    mut caller: Caller,
    mut request: FetchRequest,
) -> Outcome {
    let (mut wanted, mut forgotten) = (Vec::new(), Vec::new());
    for t in take(&mut request.topics) {
        wanted.extend(partitions(t.topic, t.topic_id, t.partitions));
    }
    for t in take(&mut request.forgotten_topics_data) {
        let named = |partition| FetchPartition { partition, ..Default::default() };
        let named = t.partitions.into_iter().map(named).collect();
        forgotten.extend(partitions(t.topic, t.topic_id, named));
    }
    let params = fetch_params(broker, &caller, request);
    if matches!(params.reader, Reader::Follower { .. }) {
        caller.allowance = None;
        if let Some(flow) = Flow::current().filter(|_| params.allowed.is_none()) {
            flow.set_class(Class::Replication);
        }
    }
    if caller.allowance.as_ref().is_some_and(|allowance| allowance.withholds_records()) {
        return caller.ready(&match Fetch::skip(&broker.replicas, &params, wanted, forgotten) {
            Ok(session_id) => FetchResponse { session_id, ..Default::default() },
            Err(error_code) => FetchResponse { error_code, ..Default::default() },
        });
    }
    let mut fetch = match Fetch::open(&broker.replicas, params, wanted, forgotten) {
        Ok(fetch) => fetch,
        Err(error_code) => {
            return caller.ready(&FetchResponse { error_code, ..Default::default() });
        }
    };
    let first = fetch.step(&broker.replicas, &broker.image);
    if matches!(first, Ok(Seen::Enough)) {
        return caller.ready(&respond(broker, &caller, fetch));
    }
    // The connection would dispatch its next request before it polls this one.
    let first = first.map_err(|unfinished| (unfinished, Mute::new(OnClose::Cancel)));
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        let seen = match first {
            Ok(seen) => seen,
            Err((unfinished, _mute)) => {
                fetch.complete_pass(&broker.replicas, &broker.image, unfinished).await
            }
        };
        fetch.finish(&broker.replicas, &broker.image, seen).await;
        caller.chunks(&respond(&broker, &caller, fetch))
    }))
}

/// The requester and its limits.
fn fetch_params(broker: &Broker, caller: &Caller, request: FetchRequest) -> FetchParams {
    let size = |n: i32| usize::try_from(n).unwrap_or(0);
    let settings = &broker.settings.replica;
    let by_rack = settings.selects_by_rack();
    let (replica, epoch) = match request.replica_state.replica_id {
        -1 => (request.replica_id, -1),
        replica => (replica, request.replica_state.replica_epoch),
    };
    let is_follower = replica >= 0;
    let mut bytes_max = size(request.max_bytes);
    let reader = if is_follower {
        Reader::Follower { replica: NodeId(replica), epoch, prompt: by_rack }
    } else {
        bytes_max = bytes_max.min(size(settings.client_fetch_max_bytes));
        // It would have to pause for too long.
        let longest = caller.allowance.as_ref().and_then(|allowance| allowance.sendable());
        bytes_max = bytes_max.min(longest.unwrap_or(usize::MAX));
        let anywhere = caller.version >= 11;
        let rack = Some(request.rack_id).filter(|r| anywhere && by_rack && !r.is_empty());
        Reader::Consumer { anywhere, rack }
    };
    FetchParams {
        reader,
        isolation: match request.isolation_level {
            _ if is_follower => Isolation::LogEnd,
            1 => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        },
        session: SessionParams {
            id: request.session_id,
            epoch: request.session_epoch,
            by_id: caller.version >= 13,
            follower: is_follower.then_some(epoch),
        },
        bytes_min: size(request.min_bytes).min(bytes_max),
        bytes_max,
        wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        allowed: allowed(caller, is_follower),
    }
}

/// Which topics may be read: followers read all, or none.
fn allowed(caller: &Caller, is_follower: bool) -> Option<Allowed> {
    let access = Arc::clone(caller.access.as_ref()?);
    if is_follower {
        let all = access.may(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER);
        let deny = |_: Option<&str>| Err(ErrorCode::TopicAuthorizationFailed);
        return (!all).then(|| Allowed::new(deny).with_digest(access.digest()));
    }
    let digest = access.digest();
    let allowed = Allowed::new(move |name| match name {
        None => Err(ErrorCode::UnknownTopicId),
        Some(name) if access.may(Operation::Read, ResourceKind::Topic, name) => Ok(()),
        Some(_) => Err(ErrorCode::TopicAuthorizationFailed),
    });
    Some(allowed.with_digest(digest))
}

/// The partitions of one topic.
fn partitions(
    topic: String,
    topic_id: Uuid,
    partitions: Vec<FetchPartition>,
) -> impl Iterator<Item = PartitionFetch> {
    let topic = Arc::<str>::from(topic);
    partitions.into_iter().map(move |p| PartitionFetch {
        topic: Arc::clone(&topic),
        topic_id,
        partition: p.partition,
        fetch_offset: p.fetch_offset,
        max_bytes: p.partition_max_bytes,
        current_leader_epoch: p.current_leader_epoch,
        last_fetched_epoch: p.last_fetched_epoch,
        log_start_offset: p.log_start_offset,
    })
}

fn respond(broker: &Broker, caller: &Caller, fetch: Fetch) -> FetchResponse {
    if let Some(allowance) = &caller.allowance {
        // They are sent all the same, and the client pauses for them: Kafka sends nothing until they fit,
        // and clients with large fetches get less than their limit.
        allowance.spend(Limited::Consume, fetch.bytes());
    }
    let mut response =
        FetchResponse { session_id: fetch.context.session_id, ..FetchResponse::default() };
    // In the order of the request, even if that names a topic twice: the Java consumer rotates its
    // partitions by this order, so that none starves (KIP-74).
    let results = fetch.done(&broker.replicas);
    // Most responses have one topic.
    let mut partitions = Vec::with_capacity(results.size_hint().1.unwrap_or(0));
    for (fetch, result) in results {
        let data = partition_data(fetch.partition, result, caller.version);
        match response.responses.last_mut() {
            Some(last) if last.topic_id == fetch.topic_id && *last.topic == *fetch.topic => {
                last.partitions.push(data);
            }
            _ => {
                partitions.reserve_exact(1);
                partitions.push(data);
                response.responses.push(FetchableTopicResponse {
                    topic: fetch.topic.to_string(),
                    topic_id: fetch.topic_id,
                    partitions: take(&mut partitions),
                });
            }
        }
    }
    point_to_leaders(broker, caller, &mut response);
    response
}

fn partition_data(
    partition_index: i32,
    result: Result<Served, ApiError>,
    version: i16,
) -> PartitionData {
    let Served { found, diverging, nearer } = match result {
        Ok(read) => read,
        Err(error) => {
            return PartitionData {
                partition_index,
                error_code: match error.code {
                    // Older clients do not know the code, and would not look for another leader.
                    ErrorCode::KafkaStorageError if version <= 5 => ErrorCode::NotLeaderOrFollower,
                    code => code,
                },
                high_watermark: -1,
                records: Records::EMPTY,
                ..Default::default()
            };
        }
    };
    let diverging = diverging.map(|at| EpochEndOffset { epoch: at.epoch, end_offset: at.end });
    PartitionData {
        partition_index,
        high_watermark: found.marks.high_watermark,
        last_stable_offset: found.marks.last_stable,
        log_start_offset: found.marks.log_start,
        diverging_epoch: diverging.unwrap_or_default(),
        preferred_read_replica: nearer.map_or(-1, |replica| replica.0),
        aborted_transactions: found.aborted.map(|all| {
            all.iter()
                .map(|a| AbortedTransaction {
                    producer_id: a.producer_id,
                    first_offset: a.first_offset,
                })
                .collect()
        }),
        records: if found.len == 0 { Records::EMPTY } else { Records::from_slices(found.slices) },
        ..Default::default()
    }
}

/// From version 12 a client that called the wrong broker is redirected (KIP-951).
fn point_to_leaders(broker: &Broker, caller: &Caller, response: &mut FetchResponse) {
    let partitions = response.responses.iter().flat_map(|t| &t.partitions);
    if caller.version < 12 || !partitions.into_iter().any(|p| Leaders::sends_away(p.error_code)) {
        return;
    }
    let mut leaders = Leaders::new(broker, caller);
    for topic in &mut response.responses {
        for p in &mut topic.partitions {
            let named = (topic.topic_id, topic.topic.as_str());
            p.current_leader = leaders.of(named, p.partition_index, p.error_code);
        }
    }
    response.node_endpoints = leaders.endpoints;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_do_not_know_a_failed_disk_look_for_another_leader() {
        let describe = |version| {
            let failed = Err(ErrorCode::KafkaStorageError.into());
            partition_data(0, failed, version).error_code
        };
        assert_eq!([4, 5].map(describe), [ErrorCode::NotLeaderOrFollower; 2]);
        assert_eq!(describe(6), ErrorCode::KafkaStorageError);
    }
}
