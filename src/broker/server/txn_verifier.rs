//! A leader's requests to transaction coordinators before a transaction begins in one of its
//! partitions: whether the partition was added to it, or, of clients that leave it to the broker,
//! to add it (KIP-890, `AddPartitionsToTxnManager.java`). One request is in flight to a broker at
//! a time; what comes meanwhile goes together in the next.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures::channel::oneshot;

use crate::{
    base::{ErrorCode, NodeId},
    coordinator::partition_for,
    metadata::Image,
    net::{Credentials, NetError, PeerClient, PeerConfig},
    replica::{partition::ApiError, table::Slot, txn::VerificationGuard},
    server::context::Broker,
    wire::{
        DecodeError, EncodeError,
        api::txn::{
            AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
            AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
        },
        frame::{decode_response, encode_request},
    },
};

pub(super) const TXN_TOPIC: &str = "__transaction_state";
/// From this version on TRANSACTION_ABORTABLE is known.
const ADD_PARTITIONS_VERSION: i16 = 5;

/// What a client's request can mean for its transaction (`TransactionSupportedOperation`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    /// The client added the partition, and does not know TRANSACTION_ABORTABLE.
    VerifyOld,
    /// The client added the partition.
    Verify,
    /// The broker adds the partition; the client takes a new epoch for each transaction.
    Add,
}

impl Operation {
    /// Of a version of Produce.
    pub(crate) const fn of_produce(version: i16) -> Self {
        match version {
            12.. => Self::Add,
            11 => Self::Verify,
            _ => Self::VerifyOld,
        }
    }

    /// Of a version of TxnOffsetCommit.
    pub(crate) const fn of_offset_commit(version: i16) -> Self {
        match version {
            5.. => Self::Add,
            4 => Self::Verify,
            _ => Self::VerifyOld,
        }
    }
}

/// Who writes into which transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Writer {
    pub(crate) transactional_id: String,
    /// Id and epoch.
    pub(crate) producer: (i64, i16),
    pub(crate) operation: Operation,
}

/// Whether a batch may be appended, and what it then brings.
pub(crate) type Admission = Result<Option<VerificationGuard>, ApiError>;

/// A partition with the sequence of the first record for it; -1 for a group's.
pub(crate) type Wanted = (Arc<Slot>, i32);

impl Writer {
    /// Checks, without a request, whether the transaction is open in the partitions: a guard
    /// is worth nothing before [`Verifier::verify`].
    pub(crate) fn begin(&self, broker: &Broker, wanted: &[Wanted]) -> Vec<Admission> {
        if broker.transactions.holds_writes(&self.transactional_id) {
            let refused = |_| Err(ErrorCode::CoordinatorLoadInProgress.into());
            return wanted.iter().map(refused).collect();
        }

        let adds = self.operation == Operation::Add;
        let now = broker.clock.now();
        let one = |(slot, sequence): &Wanted| {
            slot.begin_verification(self.producer, *sequence, adds, now)
        };
        wanted.iter().map(one).collect()
    }
}

/// The requests. A cheap handle; clones share everything.
#[derive(Debug, Clone, Default)]
pub struct Verifier {
    lines: Arc<Mutex<BTreeMap<NodeId, Line>>>,
    pub(super) hanging: Arc<super::hanging::LastSearch>,
}

/// The pending requests to one broker.
#[derive(Debug, Default)]
struct Line {
    address: (Arc<str>, u16),
    /// How to come in there.
    credentials: Credentials,
    waiting: Vec<PendingVerify>,
    /// Whether a task is sending.
    running: bool,
    /// A connection that nobody uses now.
    peer: Option<PeerClient>,
}

#[derive(Debug)]
struct PendingVerify {
    txn: AddPartitionsToTxnTransaction,
    reply_tx: oneshot::Sender<VerifyResult>,
}

type VerifyResult = Result<Vec<AddPartitionsToTxnTopicResult>, ErrorCode>;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
enum NoResponse {
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("failed to encode the request: {0}")]
    Unwritable(#[from] EncodeError),
}

impl Verifier {
    /// Queries the transaction's coordinator for the partitions of `wanted` for which `found` has
    /// a guard, and puts errors in place of the guards it rejects.
    pub(crate) async fn verify(
        &self,
        broker: &Broker,
        writer: &Writer,
        wanted: &[Wanted],
        found: &mut [Admission],
    ) {
        let pending: Vec<_> = wanted
            .iter()
            .zip(found)
            .filter(|(_, found)| matches!(found, Ok(Some(_))))
            .map(|((slot, _), found)| (slot, found))
            .collect();
        if pending.is_empty() {
            return;
        }
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (slot, _) in &pending {
            topics.entry(&slot.topic).or_default().push(slot.partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
            name: name.to_owned(),
            partitions,
        });
        let txn = AddPartitionsToTxnTransaction {
            transactional_id: writer.transactional_id.clone(),
            producer_id: writer.producer.0,
            producer_epoch: writer.producer.1,
            verify_only: writer.operation != Operation::Add,
            topics: topics.collect(),
        };
        let response = match coordinator(broker, &writer.transactional_id) {
            Some((node, address)) => {
                let response = self.enqueue(node, address, broker.credentials.clone(), txn);
                response.await.unwrap_or(Err(ErrorCode::NetworkException))
            }
            None => Err(ErrorCode::CoordinatorNotAvailable),
        };
        for (slot, found) in pending {
            let code = match &response {
                Ok(topics) => code_of(topics, &slot.topic, slot.partition, writer.operation),
                Err(code) => *code,
            };
            if code != ErrorCode::None {
                *found = Err(code.into());
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Line>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enqueue(
        &self,
        node: NodeId,
        address: (Arc<str>, u16),
        credentials: Credentials,
        txn: AddPartitionsToTxnTransaction,
    ) -> oneshot::Receiver<VerifyResult> {
        let (reply_tx, receiver) = oneshot::channel();
        let mut lines = self.lock();
        let line = lines.entry(node).or_default();
        (line.address, line.credentials) = (address, credentials);
        line.waiting.push(PendingVerify { txn, reply_tx });
        if !std::mem::replace(&mut line.running, true) {
            tokio::spawn(self.clone().run(node));
        }
        receiver
    }

    /// Sends until nothing is pending.
    async fn run(self, node: NodeId) {
        let mut peer = self.lock().get_mut(&node).and_then(|line| line.peer.take());
        loop {
            let (address, credentials, pending) = {
                let mut lines = self.lock();
                let line = lines.entry(node).or_default();
                let pending = next(&mut line.waiting);
                if pending.is_empty() {
                    (line.running, line.peer) = (false, peer);
                    return;
                }
                (line.address.clone(), line.credentials.clone(), pending)
            };
            let (txns, responses): (Vec<_>, Vec<_>) =
                pending.into_iter().map(|a| (a.txn, a.reply_tx)).unzip();
            let ids: Vec<_> = txns.iter().map(|t| t.transactional_id.clone()).collect();
            let request = AddPartitionsToTxnRequest { transactions: txns, ..Default::default() };
            let config = PeerConfig { credentials, ..PeerConfig::of_broker() };
            let response = converse(&config, &mut peer, &address, &request).await;
            let mut response = response.inspect_err(|e| {
                peer = None;
                tracing::debug!(coordinator = %node, "Failed to verify a transaction: {e}");
            });
            for (id, reply) in ids.into_iter().zip(responses) {
                // The client may have gone.
                let _ = reply.send(take_result(&id, &mut response));
            }
        }
    }
}

/// Takes what goes into one request: of each transaction one query.
fn next(waiting: &mut Vec<PendingVerify>) -> Vec<PendingVerify> {
    waiting.retain(|a| !a.reply_tx.is_canceled());
    let mut ids = BTreeSet::new();
    let (now, later) = std::mem::take(waiting)
        .into_iter()
        .partition(|pending| ids.insert(pending.txn.transactional_id.clone()));
    *waiting = later;
    now
}

fn take_result(
    id: &str,
    response: &mut Result<AddPartitionsToTxnResponse, NoResponse>,
) -> VerifyResult {
    let Ok(response) = response else { return Err(ErrorCode::NetworkException) };
    match response.error_code {
        ErrorCode::None => {}
        // Between brokers; no matter of the client's.
        ErrorCode::ClusterAuthorizationFailed => return Err(ErrorCode::InvalidTxnState),
        code => return Err(code),
    }
    let mut results = response.results_by_transaction.iter_mut();
    let found = results.find(|r| r.transactional_id == id);
    let found = found.map(|r| std::mem::take(&mut r.topic_results));
    found.ok_or(ErrorCode::NetworkException)
}

/// The client's error code for a partition.
fn code_of(
    topics: &[AddPartitionsToTxnTopicResult],
    topic: &str,
    partition: i32,
    operation: Operation,
) -> ErrorCode {
    let topic = topics.iter().filter(|t| *t.name == *topic);
    let mut partitions = topic.flat_map(|t| &t.results_by_partition);
    let found = partitions.find(|p| p.partition_index == partition);
    match found.map_or(ErrorCode::NetworkException, |p| p.partition_error_code) {
        // What producers expect of a leader.
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if operation == Operation::VerifyOld => {
            ErrorCode::InvalidTxnState
        }
        code => code,
    }
}

/// Who coordinates the transactions of this id, and where it listens for brokers.
fn coordinator(broker: &Broker, transactional_id: &str) -> Option<(NodeId, (Arc<str>, u16))> {
    let image: Arc<Image> = broker.image();
    let topic = image.topics().by_name(TXN_TOPIC)?;
    let count = i32::try_from(topic.partitions.len()).ok()?;
    let leader = topic.partition(partition_for(transactional_id, count))?.leader?;
    let at = image.brokers().get(leader).filter(|b| !b.fenced)?;
    let endpoint = at.endpoint(&broker.settings.inter_broker_listener)?;
    Some((leader, (Arc::clone(&endpoint.host), endpoint.port)))
}

/// One request and its response. A connection that was idle may turn out to be closed: then a new
/// one is tried.
async fn converse(
    config: &PeerConfig,
    peer: &mut Option<PeerClient>,
    (host, port): &(Arc<str>, u16),
    request: &AddPartitionsToTxnRequest,
) -> Result<AddPartitionsToTxnResponse, NoResponse> {
    let version = ADD_PARTITIONS_VERSION;
    let frame = || encode_request(0, Some("txn-verifier"), request, version);
    let reused = peer.take().filter(|p| p.address() == format!("{host}:{port}"));
    if let Some(mut reused) = reused
        && let Ok(response) = reused.call(frame()?).await
    {
        *peer = Some(reused);
        return Ok(decode_response(&response, version)?.1);
    }
    let mut fresh = PeerClient::connect(host, *port, config).await?;
    let response = fresh.call(frame()?).await?;
    *peer = Some(fresh);
    Ok(decode_response(&response, version)?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(id: &str) -> (PendingVerify, oneshot::Receiver<VerifyResult>) {
        let (reply_tx, receiver) = oneshot::channel();
        let txn =
            AddPartitionsToTxnTransaction { transactional_id: id.to_owned(), ..Default::default() };
        (PendingVerify { txn, reply_tx }, receiver)
    }

    #[test]
    fn a_request_has_one_question_of_each_transaction_in_order() {
        let (mut waiting, _receivers): (Vec<_>, Vec<_>) =
            ["a", "b", "a", "c"].map(pending).into_iter().unzip();
        let (gone, receiver) = pending("d");
        waiting.push(gone);
        drop(receiver);
        let ids = |batch: Vec<PendingVerify>| -> String {
            batch.iter().map(|a| a.txn.transactional_id.as_str()).collect()
        };
        assert_eq!(ids(next(&mut waiting)), "abc");
        assert_eq!(ids(next(&mut waiting)), "a");
        assert_eq!(ids(next(&mut waiting)), "");
    }

    /// Handles each request on its own, in order; `None` closes the connection instead.
    async fn coordinator(
        listener: tokio::net::TcpListener,
        mut reply: impl FnMut(AddPartitionsToTxnRequest) -> Option<AddPartitionsToTxnResponse>,
    ) {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            while let Ok(len) = stream.read_i32().await {
                let mut frame = vec![0; usize::try_from(len).unwrap()];
                stream.read_exact(&mut frame).await.unwrap();
                let frame = bytes::Bytes::from(frame);
                let mut r = crate::wire::codec::Reader::new(&frame);
                let header = crate::wire::frame::decode_request_header(&mut r).unwrap();
                let request = crate::wire::message::Message::decode(&mut r, header.version);
                let Some(response) = reply(request.unwrap()) else { break };
                let (id, version) = (header.correlation_id, header.version);
                let chunks = crate::wire::frame::encode_response(id, &response, version).unwrap();
                for chunk in chunks {
                    let crate::wire::Chunk::Bytes(bytes) = chunk else { unreachable!() };
                    stream.write_all(&bytes).await.unwrap();
                }
            }
        }
    }

    #[tokio::test]
    async fn what_comes_meanwhile_goes_together_and_a_closed_connection_is_opened_again() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = (Arc::from("127.0.0.1"), listener.local_addr().unwrap().port());
        let (seen, sizes) = std::sync::mpsc::channel();
        let mut closed = false;
        let task = tokio::spawn(coordinator(listener, move |request| {
            let ids: Vec<_> = request.transactions.iter().map(|t| &*t.transactional_id).collect();
            if ids == ["again"] && !std::mem::replace(&mut closed, true) {
                return None;
            }
            seen.send(ids.len()).unwrap();
            let result = |id: &&str| crate::wire::api::txn::AddPartitionsToTxnResult {
                transactional_id: (*id).to_owned(),
                ..Default::default()
            };
            let results_by_transaction =
                ids.iter().filter(|id| **id != "unknown").map(result).collect();
            Some(AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() })
        }));
        let verifier = Verifier::default();
        let send = |id: &str| {
            let (pending, _) = pending(id);
            verifier.enqueue(NodeId(1), address.clone(), Credentials::default(), pending.txn)
        };
        let (a, b, c) = (send("a"), send("b"), send("unknown"));
        assert_eq!(a.await.unwrap(), Ok(Vec::new()));
        assert_eq!(b.await.unwrap(), Ok(Vec::new()));
        assert_eq!(c.await.unwrap(), Err(ErrorCode::NetworkException), "without an answer");
        assert_eq!(send("again").await.unwrap(), Ok(Vec::new()));
        assert_eq!(sizes.try_iter().collect::<Vec<_>>(), [3, 1]);
        task.abort();
        let _ = task.await;
        assert_eq!(send("gone").await.unwrap(), Err(ErrorCode::NetworkException));
    }

    #[test]
    fn clients_are_told_what_they_know() {
        let topic = |code| AddPartitionsToTxnTopicResult {
            name: "t".to_owned(),
            results_by_partition: vec![crate::wire::api::txn::AddPartitionsToTxnPartitionResult {
                partition_index: 3,
                partition_error_code: code,
            }],
        };
        use ErrorCode as E;
        for (given, operation, reported) in [
            (E::None, Operation::Add, E::None),
            (E::ProducerFenced, Operation::Add, E::InvalidProducerEpoch),
            (E::TransactionAbortable, Operation::VerifyOld, E::InvalidTxnState),
            (E::TransactionAbortable, Operation::Verify, E::TransactionAbortable),
            (E::ConcurrentTransactions, Operation::Add, E::ConcurrentTransactions),
        ] {
            assert_eq!(code_of(&[topic(given)], "t", 3, operation), reported);
            assert_eq!(code_of(&[topic(given)], "t", 4, operation), E::NetworkException);
        }
    }

    #[test]
    fn operations_come_with_versions() {
        use Operation::{Add, Verify, VerifyOld};
        let produce = [3, 10, 11, 12, 13].map(Operation::of_produce);
        assert_eq!(produce, [VerifyOld, VerifyOld, Verify, Add, Add]);
        let commit = [0, 3, 4, 5].map(Operation::of_offset_commit);
        assert_eq!(commit, [VerifyOld, VerifyOld, Verify, Add]);
    }
}
