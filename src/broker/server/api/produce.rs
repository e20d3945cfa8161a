//! Produce: stage one appends, in the order of the connection, on the thread that read the
//! request; stage two waits for what `acks` asks for.

use std::{collections::BTreeMap, mem::take, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::channel::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::{
    base::{ErrorCode, Now, blocking, wake},
    metadata::{
        acls::{Operation, ResourceKind},
        backup::Backups,
    },
    record::batch::claims_transaction,
    replica::{
        partition::{Committed, Receipt, Refusal, lead::Producer},
        table::{Acks, Slot, TopicRef},
    },
    server::{
        api::{is_internal, leaders::Leaders, produce_schemas, produce_txn},
        context::{Broker, Caller},
        dispatch::Outcome,
        txn_verifier::Admission,
    },
    wire::api::produce::{
        BatchIndexAndErrorMessage, PartitionProduceResponse, ProduceRequest, ProduceResponse,
        TopicProduceData, TopicProduceResponse,
    },
    wire::records::Records,
};

/// The client id with which Kafka's admin client may write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// A replica that is given up tells who waits before the image with its new leader is shown, by so much
/// at most.
const SHOWN_WITHIN: Duration = Duration::from_millis(500);

/// Partitions whose batch would begin a transaction or has failed schema validation, by their places in
/// the request, and whether it may be appended.
pub(super) type Admitted = BTreeMap<(usize, usize), Admission>;

/// An answer that waits for its partition: topic and partition in the response, and the signal.
type Wait = (usize, usize, Arc<Slot>, oneshot::Receiver<Committed>);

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
    let may = |name: &str| match caller.may(Operation::Write, ResourceKind::Topic, name) {
        true => Ok(()),
        false => Err(ErrorCode::TopicAuthorizationFailed),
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
    mut request: ProduceRequest,
    admitted: Admitted,
) -> Outcome {
    let may_skip_batches = caller.software.is_librdkafka();
    let producer = Producer { guard: None, acks, api_version: caller.version, may_skip_batches };
    let mut stage = Stage {
        broker,
        caller: &caller,
        producer,
        admitted,
        now: None,
        waits: Vec::new(),
        flushes: Vec::new(),
    };
    let append_all = || request.topic_data.drain(..).enumerate().map(|t| stage.topic(t)).collect();
    let responses = wake::together(|| blocking::call(append_all));
    let mut response = ProduceResponse { responses, ..Default::default() };
    broker.replicas.flush_all(stage.flushes);
    let waits = stage.waits;
    if acks == Acks::None {
        let failed = response
            .responses
            .iter()
            .flat_map(|t| &t.partition_responses)
            .any(|p| p.error_code != ErrorCode::None);
        // Nobody reads an answer; a closed connection is the only way to tell.
        return if failed { Outcome::Close } else { Outcome::Silent };
    }
    if waits.is_empty() {
        point_to_leaders(broker, &caller, &mut response);
        return caller.ready(&response);
    }
    let broker = Arc::clone(broker);
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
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

struct Stage<'a> {
    broker: &'a Arc<Broker>,
    caller: &'a Caller,
    producer: Producer,
    admitted: Admitted,
    /// At the last append.
    now: Option<Now>,
    waits: Vec<Wait>,
    flushes: Vec<Arc<Slot>>,
}

impl Stage<'_> {
    fn topic(&mut self, (at, mut topic): (usize, TopicProduceData)) -> TopicProduceResponse {
        let partition_data = take(&mut topic.partition_data);
        let named = named(&topic, self.caller.version);
        let may = may_write(self.broker, self.caller, named);
        let mut partition_responses = Vec::with_capacity(partition_data.len());
        for data in partition_data {
            let (index, place) = (data.index, (at, partition_responses.len()));
            let records =
                if let Records::Bytes(bytes) = data.records { bytes } else { Bytes::new() };
            let (broker, caller) = (self.broker, self.caller);
            let done = caller.pipeline.in_order((named, index), &records, || {
                let slot = may.and_then(|()| broker.replicas.find(named, index, &broker.image))?;
                self.append(&slot, &records, place)
            });
            partition_responses.push(answer(index, done));
        }
        let TopicProduceData { name, topic_id, .. } = topic;
        TopicProduceResponse { name, topic_id, partition_responses }
    }

    /// A request reads the clock once. But `acks=1` relies on the lease, which may have ended
    /// while an earlier append waited for the disk.
    fn now(&mut self) -> Now {
        let known = self.now.filter(|_| self.producer.acks != Acks::Leader);
        *self.now.insert(known.unwrap_or_else(|| self.broker.clock.now()))
    }

    fn append(
        &mut self,
        slot: &Arc<Slot>,
        records: &Bytes,
        (topic, partition): (usize, usize),
    ) -> Result<Receipt, Refusal> {
        if is_internal(&slot.topic) && &*self.caller.client_id != ADMIN_CLIENT_ID {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        // Its partitions open one by one, and an abort of the restore removes them all.
        if Backups::of(self.broker.image.load().tiers()).is_loading(slot.topic_id) {
            let why =
                format!("Topic {} is being restored: see `vltava backup status`.", slot.topic);
            return Err(Refusal { message: Some(why), ..ErrorCode::LeaderNotAvailable.into() });
        }

        let now = self.now();
        let guard = self.admitted.remove(&(topic, partition)).unwrap_or(Ok(None))?;
        let producer = Producer { guard, ..self.producer };
        let (receipt, wait) =
            self.broker.replicas.produce_for(producer, slot, records, now, &mut self.flushes)?;
        self.waits.extend(wait.map(|w| (topic, partition, Arc::clone(slot), w)));
        Ok(receipt)
    }
}

fn answer(index: i32, done: Result<Receipt, Refusal>) -> PartitionProduceResponse {
    match done {
        Ok(receipt) => PartitionProduceResponse {
            index,
            base_offset: receipt.base_offset,
            log_append_time_ms: receipt.log_append_time_ms,
            log_start_offset: receipt.log_start_offset,
            ..Default::default()
        },
        Err(refusal) => PartitionProduceResponse {
            index,
            error_code: refusal.code,
            base_offset: -1,
            record_errors: refusal
                .issues
                .into_iter()
                .map(|i| BatchIndexAndErrorMessage {
                    batch_index: i.batch_index,
                    batch_index_error_message: Some(i.message),
                })
                .collect(),
            error_message: refusal.message,
            ..Default::default()
        },
    }
}

/// The same error for every partition. Who wants no answer is told by a closed connection.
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
            .map(|p| answer(p.index, Err(code.into())))
            .collect(),
    });
    caller.ready(&ProduceResponse { responses: responses.collect(), ..Default::default() })
}

/// From version 10 a client that asked the wrong broker is told the right one (KIP-951). Tells whether
/// that is about to be known.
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
            *p = answer(p.index, Err(code.into()));
        }
    }
}
