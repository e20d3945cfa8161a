//! Produce within transactions. The first batch of a transaction for a partition waits until the
//! transaction's coordinator has said that it may come (KIP-890, `ReplicaManager.scala`), and with
//! it all that its producer sends later: a producer's batches are appended in the order they came.
//! Where the transaction is open already no request is sent, and nothing waits.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use crate::{
    base::ErrorCode,
    metadata::acls,
    record::{BatchHeader, batch::claims_transaction},
    replica::{partition::ApiError, table::Acks},
    sched::time_slice,
    server::{
        api::produce::{Admitted, append, may_write, named, refuse_all},
        context::{self, Broker, Caller},
        dispatch::Outcome,
        txn_verifier::{Admission, Operation, Wanted, Writer},
    },
    wire::api::produce::ProduceRequest,
};

/// The transactional batches of a request: where they go, and where they stand in it.
#[derive(Debug, Default)]
struct Batches {
    wanted: Vec<Wanted>,
    places: Vec<(usize, usize)>,
}

/// Produce, of a request with a transactional batch.
pub(super) fn produce(
    broker: &Arc<Broker>,
    caller: Caller,
    acks: Acks,
    request: ProduceRequest,
    rejected: Admitted,
) -> Outcome {
    let Some(transactional_id) = request.transactional_id.clone() else {
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        return refuse_all(&caller, &request, code);
    };
    if !caller.may(acls::Operation::Write, acls::ResourceKind::TransactionalId, &transactional_id) {
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        return refuse_all(&caller, &request, code);
    }
    let mut batches = Batches::default();
    let producer = match look(broker, &caller, &request, &mut batches) {
        Ok(Some(producer)) => producer,
        // No batch that can be read has a producer: all are refused where they are appended.
        Ok(None) => return append(broker, caller, acks, request, rejected),
        Err(code) => return refuse_all(&caller, &request, code),
    };
    let operation = Operation::of_produce(caller.version);
    let writer = Writer { transactional_id, producer, operation };
    if !broker.producer_queues.is_taken(producer) && !is_congested(&batches.wanted) {
        let found = writer.begin(broker, &batches.wanted);
        if !found.iter().any(|f| matches!(f, Ok(Some(_)))) {
            let admitted = admitted(&writer, &batches, found, rejected);
            return append(broker, caller, acks, request, admitted);
        }
    }
    let mut place = broker.producer_queues.take(producer);
    let broker = Arc::clone(broker);
    Outcome::Deferred(Box::pin(async move {
        place.reached().await;
        let found = verify(&broker, &writer, &batches.wanted).await;
        let admitted = admitted(&writer, &batches, found, rejected);
        append(&broker, caller, acks, request, admitted).holding(place)
    }))
}

fn is_congested(wanted: &[Wanted]) -> bool {
    wanted.iter().any(|(slot, _)| slot.is_congested())
}

/// Finds the transactional batches of partitions that are here, and their producer.
///
/// # Errors
/// `InvalidProducerIdMapping` if there are several.
fn look(
    broker: &Broker,
    caller: &Caller,
    request: &ProduceRequest,
    batches: &mut Batches,
) -> Result<Option<(i64, i16)>, ErrorCode> {
    let mut producer = None;
    for (at, topic) in request.topic_data.iter().enumerate() {
        // What may not be written begins no transaction; it is refused where it would be appended.
        let may = may_write(broker, caller, named(topic, caller.version)).is_ok();
        for (n, data) in topic.partition_data.iter().enumerate() {
            let bytes = data.records.bytes().filter(|b| claims_transaction(b));
            let header = bytes.and_then(|b| BatchHeader::read(b).ok());
            let Some(header) = header.filter(BatchHeader::has_producer_id) else { continue };
            let this = (header.producer_id, header.producer_epoch);
            if *producer.get_or_insert(this) != this {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
            let named = named(topic, caller.version);
            if let Ok(slot) = broker.replicas.find(named, data.index, &broker.image)
                && may
            {
                batches.wanted.push((slot, header.base_sequence));
                batches.places.push((at, n));
            }
        }
    }
    Ok(producer)
}

/// Queries the coordinator for the transactions that are not open. One that is about to end is
/// retried: the client would wait for longer, and send it all again.
async fn verify(broker: &Broker, writer: &Writer, wanted: &[Wanted]) -> Vec<Admission> {
    let layers = context::layers(&broker.settings, broker.node_id, &broker.image());
    let ms = |key: &str| {
        let value = layers.value(key).and_then(|v| v.text().parse().ok());
        Duration::from_millis(value.unwrap_or(0))
    };
    let until = Instant::now() + ms("add.partitions.to.txn.retry.backoff.max.ms");
    loop {
        time_slice::wait_while(|| is_congested(wanted)).await;
        let mut found = writer.begin(broker, wanted);
        broker.verifier.verify(broker, writer, wanted, &mut found).await;
        let busy = |f: &Admission| {
            matches!(f, Err(ApiError { code: ErrorCode::ConcurrentTransactions, .. }))
        };
        if writer.operation != Operation::Add || !found.iter().any(busy) || Instant::now() >= until
        {
            return found;
        }
        sleep(ms("add.partitions.to.txn.retry.backoff.ms")).await;
    }
}

/// The result, as reported to producers.
fn admitted(
    writer: &Writer,
    batches: &Batches,
    found: Vec<Admission>,
    rejected: Admitted,
) -> Admitted {
    let found =
        found.into_iter().map(|f| f.map_err(|error| producer_error(error, writer.operation)));
    let mut all: Admitted = batches.places.iter().copied().zip(found).collect();
    all.extend(rejected);
    all
}

/// Older clients try the right thing again on NOT_ENOUGH_REPLICAS, and request no metadata.
fn producer_error(error: ApiError, operation: Operation) -> ApiError {
    let (code, message) = match error.code {
        ErrorCode::InvalidTxnState => {
            (error.code, "the partition was not added to the transaction".to_owned())
        }
        ErrorCode::ConcurrentTransactions if operation == Operation::Add => return error,
        code @ (ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::ConcurrentTransactions) => (
            ErrorCode::NotEnoughReplicas,
            format!(
                "could not verify that the partition was added to the transaction: {}",
                code.name()
            ),
        ),
        _ => return error,
    };
    ApiError { code, message: Some(message), issues: Vec::new() }
}
