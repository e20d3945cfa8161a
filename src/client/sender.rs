//! Sends batches to the leaders of their partitions, again where that can help (`Sender`). One request
//! a leader is under way at a time. Uses `batches`, `cluster`, `connection`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{sync::Notify, task::JoinSet, time::Instant};

use super::{
    ClientError, Partition,
    batches::{Batch, Batches, Identity},
    cluster::Cluster,
    connection::Connection,
    sensors::{self, Metrics, millis, number},
};
use crate::{
    base::ErrorCode,
    wire::{
        api::{
            cluster::InitProducerIdRequest,
            produce::{
                PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
            },
        },
        records::Records,
    },
};

/// Up to this version partitions are added to a transaction by a request of their own.
const PRODUCE_OLD_TRANSACTIONS: i16 = 11;

/// What became of a batch: where its first record is (-1 if the cluster does not report it), or why
/// it was not taken.
#[derive(Debug)]
pub struct Delivery<'a> {
    pub partition: &'a Partition,
    pub base_offset: Result<i64, &'a ClientError>,
}

/// Notified of each batch, with what was given for its records.
pub(super) type Listener<T> = Box<dyn Fn(Delivery<'_>, Vec<T>) + Send + Sync>;

/// How sending is done.
#[derive(Debug, Clone)]
pub(super) struct Sending {
    /// 0: no response; 1: the leader; -1: all replicas in sync.
    pub(super) acks: i16,
    pub(super) retries: u32,
    pub(super) idempotent: bool,
    pub(super) transactional_id: Option<String>,
    pub(super) delivery_timeout: Duration,
}

/// What a producer and its sender share.
pub(super) struct Shared<T> {
    pub(super) cluster: Cluster,
    pub(super) sending: Sending,
    batches: Mutex<Batches<T>>,
    identity: Mutex<Option<Identity>>,
    /// The first failure of the transaction that is open.
    pub(super) failure: Mutex<Option<ClientError>>,
    /// The number of records that were not sent.
    pub(super) failed: AtomicU64,
    listener: Listener<T>,
    /// There is more to send.
    pub(super) work: Notify,
    /// A batch is done with.
    pub(super) done: Notify,
}

impl<T> Shared<T> {
    pub(super) fn new(
        cluster: Cluster,
        sending: Sending,
        batches: Batches<T>,
        listener: Listener<T>,
    ) -> Self {
        Self {
            cluster,
            sending,
            batches: Mutex::new(batches),
            identity: Mutex::new(None),
            failure: Mutex::new(None),
            failed: AtomicU64::new(0),
            listener,
            work: Notify::new(),
            done: Notify::new(),
        }
    }

    pub(super) fn with<R>(&self, change: impl FnOnce(&mut Batches<T>) -> R) -> R {
        change(&mut self.batches.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.cluster.common.metrics
    }

    pub(super) fn count_failed(&self, topic: &Arc<str>, records: usize) {
        self.failed.fetch_add(u64::try_from(records).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.metrics().count_records(sensors::FAILED, topic, records);
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        *self.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_identity(&self, identity: Option<Identity>) {
        *self.identity.lock().unwrap_or_else(PoisonError::into_inner) = identity;
    }

    /// Waits until `is_so`, which may change with each batch that is done.
    pub(super) async fn until(&self, is_so: impl Fn(&mut Batches<T>) -> bool) {
        loop {
            let changed = self.done.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.with(&is_so) {
                return;
            }
            changed.await;
        }
    }

    /// Reports a batch's result to the caller, and frees its space.
    pub(super) fn finish(
        &self,
        partition: &Partition,
        batch: Batch<T>,
        base_offset: Result<i64, &ClientError>,
    ) {
        if base_offset.is_err() {
            self.count_failed(&partition.0, batch.notes.len());
        }
        (self.listener)(Delivery { partition, base_offset }, batch.notes);
        self.with(Batches::mark_reported);
        self.done.notify_waiters();
    }

    /// A batch will not be sent any more.
    fn fail(&self, partition: &Partition, batch: Batch<T>, error: &ClientError) {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        failure.get_or_insert_with(|| error.clone());
        drop(failure);
        self.with(|all| all.done(partition, batch.size(), true));
        if self.sending.idempotent && self.sending.transactional_id.is_none() {
            // Its sequences may be missing from the log: the next ones restart.
            self.set_identity(None);
        }
        self.finish(partition, batch, Err(error));
    }
}

/// Sends until the task is aborted.
pub(super) async fn run<T: Send + 'static>(shared: Arc<Shared<T>>) {
    let mut requests = JoinSet::new();
    let mut open: BTreeMap<i32, Connection> = BTreeMap::new();
    let mut busy = BTreeSet::new();
    loop {
        if shared.with(|all| all.count > 0)
            && shared.sending.idempotent
            && shared.identity().is_none()
        {
            identify(&shared).await;
        }
        let (identity, now) = (shared.identity(), Instant::now());
        let due = if shared.sending.idempotent && identity.is_none() {
            None
        } else {
            Some(shared.with(|all| all.due(now, identity, &busy, |p| shared.cluster.leader(p))))
        };
        let mut next =
            due.as_ref().map_or(Some(now + shared.cluster.common.retry_backoff), |d| d.next);
        if let Some(due) = due {
            for (partition, batch) in due.dropped {
                let why =
                    format!("given up, as another record for partition {} has failed", partition.1);
                shared.finish(&partition, batch, Err(&ClientError::Usage(why)));
            }
            for (node, parts) in due.requests {
                busy.insert(node);
                requests.spawn(request(Arc::clone(&shared), node, open.remove(&node), parts));
            }
            if !due.lost.is_empty() {
                let names: Vec<String> = due.lost.iter().map(|name| (**name).to_owned()).collect();
                let _ = shared.cluster.refresh(&names).await;
                give_up_late(&shared);
                let again = Instant::now() + shared.cluster.common.retry_backoff;
                next = Some(next.map_or(again, |next| next.min(again)));
            }
        }
        let until = next.unwrap_or_else(|| now + Duration::from_secs(3600));
        tokio::select! {
            Some(Ok((node, connection))) = requests.join_next(), if !requests.is_empty() => {
                busy.remove(&node);
                open.extend(connection.map(|connection| (node, connection)));
            }
            () = shared.work.notified() => {}
            () = tokio::time::sleep_until(until) => {}
        }
    }
}

/// Requests a producer id, by which the cluster detects duplicates.
async fn identify<T>(shared: &Shared<T>) {
    let request = InitProducerIdRequest {
        transaction_timeout_ms: i32::MAX,
        ..InitProducerIdRequest::default()
    };
    let failed = match shared.cluster.call_any(&request).await {
        Ok(response) => match ClientError::check(response.error_code, None) {
            Ok(()) => {
                let (id, epoch) = (response.producer_id, response.producer_epoch);
                shared.set_identity(Some(Identity { id, epoch, transactional: false }));
                return;
            }
            Err(e) => e,
        },
        Err(e) => e,
    };
    if failed.is_retriable() {
        give_up_late(shared);
    } else {
        give_up(shared, &failed);
    }
}

/// Gives up what waits if the oldest batch waited for too long.
fn give_up_late<T>(shared: &Shared<T>) {
    let limit = shared.sending.delivery_timeout;
    if shared.with(|all| all.oldest()).is_some_and(|since| since.elapsed() > limit) {
        let text =
            format!("Expiring records: {} ms have passed since batch creation", limit.as_millis());
        give_up(shared, &ClientError::TimedOut(text));
    }
}

fn give_up<T>(shared: &Shared<T>, why: &ClientError) {
    for (partition, batch) in shared.with(Batches::give_up) {
        let mut failure = shared.failure.lock().unwrap_or_else(PoisonError::into_inner);
        failure.get_or_insert_with(|| why.clone());
        drop(failure);
        shared.finish(&partition, batch, Err(why));
    }
}

/// Sends one request, and sees to what became of its batches. Gives the connection back if it is
/// still of use.
async fn request<T>(
    shared: Arc<Shared<T>>,
    node: i32,
    open: Option<Connection>,
    mut parts: Vec<(Partition, Batch<T>)>,
) -> (i32, Option<Connection>) {
    let query = async {
        let mut connection = match open {
            Some(connection) => connection,
            None => shared.cluster.connect(node).await?,
        };
        measure(shared.metrics(), &parts);
        let request = produce_request(&shared, &mut parts);
        let max = if shared.sending.transactional_id.is_some() {
            PRODUCE_OLD_TRANSACTIONS
        } else {
            i16::MAX
        };
        if shared.sending.acks == 0 {
            connection.send_one_way(&request, max).await?;
            return Ok((connection, None));
        }
        let response = connection.call_up_to(&request, max).await?;
        shared.metrics().record(sensors::PRODUCE_THROTTLE, response.throttle_time_ms.into());
        Ok((connection, Some(response)))
    };
    let query: Result<_, ClientError> = query.await;
    let (connection, responses) = match query {
        Ok((connection, None)) => {
            for (partition, batch) in parts {
                shared.with(|all| all.done(&partition, batch.size(), false));
                shared.finish(&partition, batch, Ok(-1));
            }
            return (node, Some(connection));
        }
        Ok((connection, Some(response))) => {
            let responses = response.responses.into_iter().flat_map(|topic| {
                let name: Option<Arc<str>> = if topic.name.is_empty() {
                    shared.cluster.name_of(topic.topic_id)
                } else {
                    Some(topic.name.into())
                };
                let of = move |p: PartitionProduceResponse| Some(((name.clone()?, p.index), p));
                topic.partition_responses.into_iter().filter_map(of).collect::<Vec<_>>()
            });
            (Some(connection), Ok(responses.collect::<BTreeMap<_, _>>()))
        }
        Err(e) => (None, Err(e)),
    };
    let mut moved = BTreeSet::new();
    for (partition, batch) in parts {
        let result = match &responses {
            Err(e) => Err(e.clone()),
            Ok(responses) => match responses.get(&partition) {
                None => Err(ClientError::Network(format!(
                    "the response of node {node} is missing a partition"
                ))),
                Some(response) => verdict(response),
            },
        };
        if result.as_ref().is_err_and(ClientError::is_retriable) {
            moved.insert((*partition.0).to_owned());
        }
        settle(&shared, &partition, batch, result);
    }
    if !moved.is_empty() {
        let _ = shared.cluster.refresh(&moved.into_iter().collect::<Vec<_>>()).await;
    }
    (node, connection)
}

fn measure<T>(measured: &Metrics, parts: &[(Partition, Batch<T>)]) {
    for ((topic, _), batch) in parts {
        let bytes = number(batch.bytes().len());
        let ratio = bytes / number(batch.size());
        measured.record(sensors::BATCH_SIZE, bytes);
        measured.record(sensors::COMPRESSION, ratio);
        measured.record(sensors::QUEUE_TIME, millis(batch.since.elapsed()));
        measured.record_topic(sensors::TOPIC_BYTES, topic, bytes);
        measured.record_topic(sensors::TOPIC_COMPRESSION, topic, ratio);
        measured.count_records(sensors::SENT, topic, batch.notes.len());
    }
    let records = parts.iter().map(|(_, batch)| batch.notes.len()).sum();
    measured.record(sensors::RECORDS_PER_PRODUCE, number(records));
}

fn produce_request<T>(shared: &Shared<T>, parts: &mut [(Partition, Batch<T>)]) -> ProduceRequest {
    let mut topics: BTreeMap<Arc<str>, TopicProduceData> = BTreeMap::new();
    for ((name, index), batch) in parts {
        let topic = topics.entry(Arc::clone(name)).or_insert_with(|| TopicProduceData {
            name: (**name).to_owned(),
            topic_id: shared.cluster.id_of(name),
            partition_data: Vec::new(),
        });
        let records = Records::Bytes(batch.bytes());
        topic.partition_data.push(PartitionProduceData { index: *index, records });
    }
    let timeout = shared.cluster.common.request_timeout.as_millis();
    ProduceRequest {
        transactional_id: shared.sending.transactional_id.clone(),
        acks: shared.sending.acks,
        timeout_ms: i32::try_from(timeout).unwrap_or(i32::MAX),
        topic_data: topics.into_values().collect(),
    }
}

/// The offset of the first record, or why there is none.
fn verdict(response: &PartitionProduceResponse) -> Result<i64, ClientError> {
    match response.error_code {
        ErrorCode::None => Ok(response.base_offset),
        // An earlier attempt was taken, and its response lost.
        ErrorCode::DuplicateSequenceNumber => Ok(-1),
        code => Err(ClientError::Rejected { code, message: response.error_message.clone() }),
    }
}

/// Sees to it that a batch is sent again, or is done with.
fn settle<T>(
    shared: &Shared<T>,
    partition: &Partition,
    mut batch: Batch<T>,
    result: Result<i64, ClientError>,
) {
    match result {
        Ok(base_offset) => {
            shared.with(|all| all.done(partition, batch.size(), false));
            shared.finish(partition, batch, Ok(base_offset));
        }
        Err(e) => {
            batch.attempts += 1;
            let backoff = shared.cluster.common.retry_backoff;
            let late = batch.since.elapsed() + backoff > shared.sending.delivery_timeout;
            if e.is_retriable() && batch.attempts <= shared.sending.retries && !late {
                shared.metrics().count_records(sensors::RETRIED, &partition.0, batch.notes.len());
                shared.with(|all| all.again(partition, batch, Instant::now() + backoff));
                shared.work.notify_one();
            } else {
                shared.fail(partition, batch, &e);
            }
        }
    }
}
