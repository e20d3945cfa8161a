//! Produce: stage one appends, in the order of the connection (`produce_append`); stage two waits for
//! what `acks` requires.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::channel::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::{
    base::ErrorCode,
    metadata::{ConfigResource, acls::Operation},
    record::batch::claims_transaction,
    replica::{
        partition::{ApiError, Committed, Receipt},
        table::{Acks, Slot, TopicRef},
    },
    sched::{Mute, OnClose},
    server::{
        api::{leaders::Leaders, produce_append::Appends, produce_schemas, produce_txn},
        context::{Broker, Caller},
        dispatch::Outcome,
        txn_verifier::Admission,
    },
    wire::api::produce::{
        BatchIndexAndErrorMessage, PartitionProduceResponse, ProduceRequest, ProduceResponse,
        TopicProduceData, TopicProduceResponse,
    },
};

/// A resigning replica notifies waiters before the image with its new leader is published, by this
/// at most.
const SHOWN_WITHIN: Duration = Duration::from_millis(500);

/// Partitions whose batch would begin a transaction or has failed schema validation, by their places in
/// the request, and whether it may be appended.
pub(super) type Admitted = BTreeMap<(usize, usize), Admission>;

/// A result that waits for its partition: topic and partition in the response, and the signal.
pub(super) type Wait = (usize, usize, Arc<Slot>, oneshot::Receiver<Committed>);

/// How a request names a topic.
pub(super) fn named(topic: &TopicProduceData, version: i16) -> TopicRef<'_> {
    match version {
        13.. => TopicRef::Id(topic.topic_id),
        _ => TopicRef::Name(&topic.name),
    }
}

/// Whether the caller may write to a topic.
///
/// # Errors
/// `TopicAuthorizationFailed`; `UnknownTopicId` as long as nobody can say which topic an id is of.
pub(super) fn may_write(
    broker: &Broker,
    caller: &Caller,
    topic: TopicRef<'_>,
) -> Result<(), ErrorCode> {
    let may = |name: &str| {
        let takes_dead_letters = || {
            let (topic, key) = (ConfigResource::topic(name), "errors.deadletterqueue.group.enable");
            broker.image().configs().value(&topic, key) == Some("true")
        };
        let may = caller.may_as_client_or_broker(Operation::Write, name, takes_dead_letters);
        may.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    };
    match topic {
        _ if caller.access.is_none() => Ok(()),
        TopicRef::Name(name) => may(name),
        TopicRef::Id(id) => match broker.image().topics().by_id(id) {
            Some(topic) => may(&topic.name),
            None => Err(ErrorCode::UnknownTopicId),
        },
    }
}

/// Produce.
pub(crate) fn produce(broker: &Arc<Broker>, caller: Caller, request: ProduceRequest) -> Outcome {
    let Some(acks) = Acks::from_wire(request.acks) else {
        return refuse_all(&caller, &request, ErrorCode::InvalidRequiredAcks);
    };
    produce_schemas::screen(broker, caller, request, move |broker, caller, request, rejected| {
        let batches = request.topic_data.iter().flat_map(|t| &t.partition_data);
        if batches.filter_map(|p| p.records.bytes()).any(|b| claims_transaction(b)) {
            return produce_txn::produce(broker, caller, acks, request, rejected);
        }
        append(broker, caller, acks, request, rejected)
    })
}

/// Stage one, with what begins a transaction admitted or refused before.
pub(super) fn append(
    broker: &Arc<Broker>,
    caller: Caller,
    acks: Acks,
    request: ProduceRequest,
    admitted: Admitted,
) -> Outcome {
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut appends = Appends::new(&caller, acks, request, admitted);
    let Err(pause) = appends.advance(broker, &caller) else {
        return respond(broker, caller, acks, appends, limit);
    };

    let mute = Mute::new(if acks == Acks::None { OnClose::Finish } else { OnClose::Cancel });
    let broker = Arc::clone(broker);
    Outcome::Deferred(Box::pin(async move {
        let _mute = mute;
        match appends.finish(&broker, &caller, pause).await {
            Ok(()) => respond(&broker, caller, acks, appends, limit),
            Err(_) => Outcome::Close,
        }
    }))
}

/// Stage two.
fn respond(
    broker: &Arc<Broker>,
    caller: Caller,
    acks: Acks,
    appends: Appends,
    limit: Duration,
) -> Outcome {
    let (mut response, waits) = appends.into_results();
    if acks == Acks::None {
        let failed = response
            .responses
            .iter()
            .flat_map(|t| &t.partition_responses)
            .any(|p| p.error_code != ErrorCode::None);
        // Nobody reads a response; a closed connection is the only way to report it.
        return if failed { Outcome::Close } else { Outcome::Silent };
    }
    if waits.is_empty() {
        point_to_leaders(broker, &caller, &mut response);
        return caller.ready(&response);
    }
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        await_all(&mut response, waits, limit).await;
        if point_to_leaders(&broker, &caller, &mut response) {
            let mut shown = broker.published.subscribe();
            let until = Instant::now() + SHOWN_WITHIN;
            while point_to_leaders(&broker, &caller, &mut response) {
                let Ok(Ok(())) = timeout_at(until, shown.changed()).await else { break };
            }
        }
        caller.chunks(&response)
    }))
}

pub(super) fn partition_response(
    index: i32,
    done: Result<Receipt, ApiError>,
) -> PartitionProduceResponse {
    match done {
        Ok(receipt) => PartitionProduceResponse {
            index,
            base_offset: receipt.base_offset,
            log_append_time_ms: receipt.log_append_time_ms,
            log_start_offset: receipt.log_start_offset,
            ..Default::default()
        },
        Err(error) => PartitionProduceResponse {
            index,
            error_code: error.code,
            base_offset: -1,
            record_errors: error
                .issues
                .into_iter()
                .map(|i| BatchIndexAndErrorMessage {
                    batch_index: i.batch_index,
                    batch_index_error_message: Some(i.message),
                })
                .collect(),
            error_message: error.message,
            ..Default::default()
        },
    }
}

/// The same error for every partition. With acks=0 the connection is closed instead.
pub(super) fn refuse_all(caller: &Caller, request: &ProduceRequest, code: ErrorCode) -> Outcome {
    if Acks::from_wire(request.acks) == Some(Acks::None) {
        return Outcome::Close;
    }
    let responses = request.topic_data.iter().map(|t| TopicProduceResponse {
        name: t.name.clone(),
        topic_id: t.topic_id,
        partition_responses: t
            .partition_data
            .iter()
            .map(|p| partition_response(p.index, Err(code.into())))
            .collect(),
    });
    caller.ready(&ProduceResponse { responses: responses.collect(), ..Default::default() })
}

/// From version 10 a client that called the wrong broker is redirected (KIP-951). Returns whether
/// the leader is about to be known.
fn point_to_leaders(broker: &Broker, caller: &Caller, response: &mut ProduceResponse) -> bool {
    super::isolated::note_rejections(broker, caller, response);
    let mut partitions = response.responses.iter().flat_map(|t| &t.partition_responses);
    if caller.version < 10 || !partitions.any(|p| Leaders::sends_away(p.error_code)) {
        return false;
    }
    let mut leaders = Leaders::new(broker, caller);
    for topic in &mut response.responses {
        for p in &mut topic.partition_responses {
            let named = (topic.topic_id, topic.name.as_str());
            p.current_leader = leaders.of(named, p.index, p.error_code);
        }
    }
    response.node_endpoints = leaders.endpoints;
    leaders.is_behind
}

async fn await_all(response: &mut ProduceResponse, waits: Vec<Wait>, limit: Duration) {
    let deadline = Instant::now() + limit;
    for (topic, partition, slot, wait) in waits {
        let Err(code) = slot.wait(wait, Some(deadline)).await else { continue };
        let place = response.responses.get_mut(topic);
        if let Some(p) = place.and_then(|t| t.partition_responses.get_mut(partition)) {
            *p = partition_response(p.index, Err(code.into()));
        }
    }
}
