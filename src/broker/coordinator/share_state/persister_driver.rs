//! The way to share state (`DefaultStatePersister.java`, `PersisterStateManager.java`): finds the
//! coordinator of each share partition in the metadata, calls this broker's own directly and others
//! by their listener between brokers, and tries again what fails for a passing reason. One lane a
//! broker and API, with a bounded queue; all that waits for it goes out together: one request a
//! group, as the protocol has it. May wait.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep},
};

use super::{
    calls::{ShareOp, ShareReply},
    driver::ShareStates,
    persister::{ShareKey, SharePersister, ShareState, ShareSummary, ShareWrite},
    ports::{ShareBroker, ShareCoordinator},
    requests::{self, Kind, Replies, ShareOps},
};
use crate::{
    base::{Backoff, ErrorCode, NodeId, Offset},
    net::{NetError, PeerClient, PeerConfig},
    wire::{
        DecodeError, EncodeError,
        frame::{decode_response, encode_request},
        message::Request,
    },
};

const CLIENT_ID: &str = "share-persister";
/// Operations that may wait for one lane; further ones wait for space.
const LANE_OPS_MAX: usize = 1000;
/// Operations sent together.
const ROUND_OPS_MAX: usize = 1000;
/// Requests under way on one connection: neither side may wait for the other to read.
const IN_FLIGHT_MAX: usize = 5;
/// The pause after the first failure; each further one is twice as long, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// How long an operation is tried: like Kafka's five attempts with pauses of 1, 2, 4 and 8 seconds.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The way to share state. A cheap handle; clones share everything.
#[derive(Debug, Clone)]
pub struct Persister {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// This broker's own share coordinator.
    states: ShareStates,
    broker: Arc<dyn ShareBroker>,
    peers: PeerConfig,
    runtime: Handle,
    lanes: Mutex<BTreeMap<(NodeId, Kind), mpsc::Sender<PendingOp>>>,
    /// Held while the topic is created, so that it is requested once.
    creating: tokio::sync::Mutex<()>,
    /// With the broker's own share coordinator ends this, too.
    stopped: watch::Receiver<bool>,
}

/// One operation in flight.
#[derive(Debug)]
struct PendingOp {
    to: (Arc<str>, u16),
    key: ShareKey,
    op: ShareOp,
    reply_tx: oneshot::Sender<ShareReply>,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("failed to encode the request: {0}")]
    Unwritable(#[from] EncodeError),
}

impl Persister {
    /// Calls `states` where this broker is the coordinator, and others as configured in `peers`.
    /// Once `states` are stopped, everything fails with `CoordinatorNotAvailable`.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start(states: ShareStates, broker: Arc<dyn ShareBroker>, peers: PeerConfig) -> Self {
        let inner = Inner {
            stopped: states.stopped(),
            states,
            broker,
            peers,
            runtime: Handle::current(),
            lanes: Mutex::default(),
            creating: tokio::sync::Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    fn submit(&self, key: ShareKey, op: ShareOp) -> BoxFuture<'static, ShareReply> {
        let inner = Arc::clone(&self.inner);
        async move {
            let mut stopped = inner.stopped.clone();
            let refused = op.refused(ErrorCode::CoordinatorNotAvailable);
            tokio::select! {
                reply = inner.submit(key, op) => reply,
                _ = stopped.wait_for(|stopped| *stopped) => refused,
            }
        }
        .boxed()
    }
}

/// Errors that pass by themselves, or by trying another broker.
const fn is_passing(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
    )
}

impl Inner {
    async fn submit(self: &Arc<Self>, key: ShareKey, op: ShareOp) -> ShareReply {
        let deadline = Instant::now() + TIMEOUT;
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let reply = self.try_once(&key, &op).await;
            let error = match reply.error() {
                Some(error) if is_passing(error) => error,
                _ => return reply,
            };
            let pause = backoff.next_delay();
            if Instant::now() + pause > deadline {
                let (group, topic, partition) = (&*key.group, key.topic, key.partition);
                let code = error.name();
                tracing::warn!(
                    group, %topic, partition, code,
                    "Failed to reach the share coordinator"
                );
                return match error {
                    ErrorCode::NetworkException | ErrorCode::RequestTimedOut => {
                        reply.failed(ErrorCode::CoordinatorNotAvailable)
                    }
                    _ => reply,
                };
            }
            sleep(pause).await;
        }
    }

    async fn try_once(self: &Arc<Self>, key: &ShareKey, op: &ShareOp) -> ShareReply {
        let mut found = self.coordinator(key);
        if found == ShareCoordinator::NoTopic {
            let _creating = self.creating.lock().await;
            if self.coordinator(key) == ShareCoordinator::NoTopic {
                self.broker.create_topic().await;
            }
            found = self.coordinator(key);
        }
        match found {
            ShareCoordinator::Here => self.states.submit_op(key.clone(), op.clone()).await,
            ShareCoordinator::At { node, host, port } => {
                let (reply_tx, reply) = oneshot::channel();
                let (key, refused) = (key.clone(), op.refused(ErrorCode::NetworkException));
                let pending = PendingOp { to: (host, port), key, op: op.clone(), reply_tx };
                let lane = self.lane(node, op.kind());
                if lane.send(pending).await.is_err() {
                    return refused;
                }
                reply.await.unwrap_or(refused)
            }
            ShareCoordinator::Unknown | ShareCoordinator::NoTopic => {
                op.refused(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }

    fn coordinator(&self, key: &ShareKey) -> ShareCoordinator {
        self.broker.coordinator(&|count| key.state_partition(count))
    }

    fn lane(self: &Arc<Self>, node: NodeId, kind: Kind) -> mpsc::Sender<PendingOp> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        let lane = lanes.entry((node, kind)).or_insert_with(|| {
            let (lane, ops) = mpsc::channel(LANE_OPS_MAX);
            self.runtime.spawn(Arc::clone(self).run(node, kind, ops));
            lane
        });
        lane.clone()
    }

    /// One lane: sends what has come in, as much at a time as has come in.
    async fn run(self: Arc<Self>, node: NodeId, kind: Kind, mut ops: mpsc::Receiver<PendingOp>) {
        let mut stopped = self.stopped.clone();
        let mut peer: Option<PeerClient> = None;
        let mut waiting: VecDeque<PendingOp> = VecDeque::new();
        loop {
            if waiting.is_empty() {
                let first = tokio::select! {
                    first = ops.recv() => first,
                    _ = stopped.wait_for(|stopped| *stopped) => None,
                };
                let Some(first) = first else { return };
                waiting.push_back(first);
            }
            while waiting.len() < ROUND_OPS_MAX
                && let Ok(more) = ops.try_recv()
            {
                waiting.push_back(more);
            }
            let round = next_round(&mut waiting);
            let Some(to) = round.last().map(|pending| pending.to.clone()) else { continue };
            let responses = tokio::select! {
                responses = self.converse(&mut peer, &to, kind, &round) => responses,
                _ = stopped.wait_for(|stopped| *stopped) => return,
            };
            let mut responses = responses.unwrap_or_else(|error| {
                tracing::debug!(node = node.0, %error, "Failed to reach the share coordinator");
                BTreeMap::new()
            });
            for pending in round {
                let place = (pending.key.topic, pending.key.partition);
                let replies = responses.get_mut(&pending.key.group);
                let reply = replies.and_then(|replies| replies.remove(&place));
                let failed = || pending.op.refused(ErrorCode::NetworkException);
                // The requester may have gone.
                let _ = pending.reply_tx.send(reply.unwrap_or_else(failed));
            }
        }
    }

    /// Sends, and returns results by group. A connection that was idle may turn out to be closed:
    /// then a new one is tried, for nothing here is spoiled by being done twice.
    async fn converse(
        &self,
        peer: &mut Option<PeerClient>,
        to: &(Arc<str>, u16),
        kind: Kind,
        round: &[PendingOp],
    ) -> Result<BTreeMap<Arc<str>, Replies>, Failure> {
        let mut groups: BTreeMap<&Arc<str>, Vec<(&ShareKey, &ShareOp)>> = BTreeMap::new();
        for pending in round {
            groups.entry(&pending.key.group).or_default().push((&pending.key, &pending.op));
        }
        let (host, port) = to;
        let reused = peer.take().filter(|p| p.address() == format!("{host}:{port}"));
        if let Some(mut reused) = reused
            && let Ok(replies) = speak(&mut reused, kind, &groups).await
        {
            *peer = Some(reused);
            return Ok(replies);
        }
        let mut fresh = PeerClient::connect(host, *port, &self.peers).await?;
        let replies = speak(&mut fresh, kind, &groups).await?;
        *peer = Some(fresh);
        Ok(replies)
    }
}

/// What goes out next: of each share partition the first that waits, the rest later.
fn next_round(waiting: &mut VecDeque<PendingOp>) -> Vec<PendingOp> {
    waiting.retain(|pending| !pending.reply_tx.is_closed());
    let mut keys = BTreeSet::new();
    let (mut now, mut later) = (Vec::new(), VecDeque::new());
    for pending in waiting.drain(..) {
        match keys.insert(pending.key.clone()) {
            true => now.push(pending),
            false => later.push_back(pending),
        }
    }
    *waiting = later;
    now
}

type Groups<'a> = BTreeMap<&'a Arc<str>, Vec<(&'a ShareKey, &'a ShareOp)>>;

async fn speak(
    peer: &mut PeerClient,
    kind: Kind,
    groups: &Groups<'_>,
) -> Result<BTreeMap<Arc<str>, Replies>, Failure> {
    match kind {
        Kind::Initialize => {
            exchange(peer, groups, 0, requests::initialize_request, |r| {
                requests::done_replies(r.results)
            })
            .await
        }
        Kind::Read => {
            exchange(peer, groups, 0, requests::read_request, requests::read_replies).await
        }
        Kind::Write => {
            exchange(peer, groups, 1, requests::write_request, |r| {
                requests::done_replies(r.results)
            })
            .await
        }
        Kind::Delete => {
            exchange(peer, groups, 0, requests::delete_request, |r| {
                requests::done_replies(r.results)
            })
            .await
        }
        Kind::Summary => {
            exchange(peer, groups, 1, requests::summary_request, requests::summary_replies).await
        }
    }
}

/// Sends one request per group, some of them before the first response arrives.
async fn exchange<R: Request>(
    peer: &mut PeerClient,
    groups: &Groups<'_>,
    version: i16,
    request: impl Fn(&str, ShareOps<'_>) -> R,
    replies: impl Fn(R::Response) -> Replies,
) -> Result<BTreeMap<Arc<str>, Replies>, Failure> {
    let (mut responses, mut awaited) = (BTreeMap::new(), VecDeque::new());
    let mut rest = (1_i32..).zip(groups);
    loop {
        if awaited.len() < IN_FLIGHT_MAX
            && let Some((number, (group, ops))) = rest.next()
        {
            let request = request(group, ops);
            peer.send(encode_request(number, Some(CLIENT_ID), &request, version)?).await?;
            awaited.push_back(group);
            continue;
        }
        let Some(group) = awaited.pop_front() else { return Ok(responses) };
        let reply = peer.receive().await?;
        let (_, response) = decode_response::<R::Response>(&reply, version)?;
        responses.insert(Arc::clone(group), replies(response));
    }
}

impl SharePersister for Persister {
    fn initialize(
        &self,
        key: ShareKey,
        state_epoch: i32,
        start_offset: Offset,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let op = ShareOp::Initialize { state_epoch, start_offset };
        self.submit(key, op).map(ShareReply::done).boxed()
    }

    fn read(
        &self,
        key: ShareKey,
        leader_epoch: i32,
    ) -> BoxFuture<'static, Result<ShareState, ErrorCode>> {
        self.submit(key, ShareOp::Read { leader_epoch }).map(ShareReply::state).boxed()
    }

    fn write(&self, key: ShareKey, write: ShareWrite) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.submit(key, ShareOp::Write(write)).map(ShareReply::done).boxed()
    }

    fn delete(&self, key: ShareKey) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.submit(key, ShareOp::Delete).map(ShareReply::done).boxed()
    }

    fn summary(
        &self,
        key: ShareKey,
        leader_epoch: i32,
    ) -> BoxFuture<'static, Result<ShareSummary, ErrorCode>> {
        self.submit(key, ShareOp::Summary { leader_epoch }).map(ShareReply::summary).boxed()
    }
}
