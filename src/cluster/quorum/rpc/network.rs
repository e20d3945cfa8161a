//! The calling side of Raft's messages: votes, appends, checkpoints, transfers. Uses `base`, `pb`.

use std::{
    future::Future,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{BoxFuture, Either};
use openraft::{
    OptionalSend,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Request, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
    service::Interceptor,
    transport::Channel,
};

use super::{
    dial::{self, Connection, Dial},
    peers::Peers,
};
use crate::{
    base::{NodeId, Uuid},
    net::Steps,
    pb::quorum::{self as pb, raft_client::RaftClient},
    quorum::{
        entry,
        lineage::Lineage,
        maintenance::election_backoff::ElectionBackoff,
        settings::{QuorumTimeouts, Voter},
        statistics::STATISTICS,
        storage::checkpoint::CheckpointFile,
        types::{self, BadMessage, LogId, Peer, RaftCheckpoint, TypeConfig, Vote},
    },
};

/// Largest message of a peer, in bytes: one append is cut at `READ_BYTES_MAX` of `storage/log_store`
/// unless a single batch is larger.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A controller that may be gone is dialled for so long.
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// For a response that waits for the peer's disk: a retry would only wait for it again. A dead peer
/// is noticed earlier, by the connection's pings.
const DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes of a checkpoint in one part.
pub(crate) const PART_BYTES: usize = 256 * 1024;

pub(crate) const CLUSTER_ID: &str = "vltava-cluster-id";
pub(crate) const NODE_ID: &str = "vltava-node-id";
pub(crate) const DIRECTORY_ID: &str = "vltava-directory-id";
pub(crate) const HISTORY: &str = "vltava-history";
/// Releases up to 0.6.0 do not send it.
pub(crate) const RELEASE: &str = "vltava-release";
pub(crate) const TO_NODE_ID: &str = "vltava-to-node-id";
pub(crate) const TO_DIRECTORY_ID: &str = "vltava-to-directory-id";
/// What the message of a rejection begins with if the cluster ids differ.
pub(crate) const INCONSISTENT_CLUSTER_ID: &str = "INCONSISTENT_CLUSTER_ID";
/// What the message of a rejection begins with if a node id has another directory than the caller
/// or the called one says.
pub(crate) const INCONSISTENT_DIRECTORY_ID: &str = "INCONSISTENT_DIRECTORY_ID";
/// What the message of a rejection begins with if the nodes have different metadata histories.
pub(crate) const INCONSISTENT_HISTORY: &str = "INCONSISTENT_HISTORY";
/// What it begins with if an observer has read entries that the quorum has lost.
pub(crate) const DIVERGED: &str = "DIVERGED_METADATA";
/// What the message of a rejection begins with if another node was called than is there.
pub(crate) const OTHER_NODE: &str = "OTHER_NODE";
/// What the message of a rejection begins with if the called node does not lead.
pub(crate) const NOT_LEADER: &str = "NOT_LEADER";

/// Who calls, put into the gRPC metadata of each request, and by which way.
#[derive(Debug, Clone)]
pub struct Caller {
    cluster_id: MetadataValue<Ascii>,
    node_id: NodeId,
    directory_id: Uuid,
    dial: Arc<dyn Dial>,
    lineage: Lineage,
}

impl Caller {
    /// # Errors
    /// The cluster id has characters that no header may have.
    pub(crate) fn new(
        cluster_id: &str,
        node_id: NodeId,
        directory_id: Uuid,
        dial: Arc<dyn Dial>,
    ) -> Result<Self, BadMessage> {
        let cluster_id = cluster_id.parse().map_err(|_| BadMessage("cluster id"))?;
        Ok(Self { cluster_id, node_id, directory_id, dial, lineage: Lineage::default() })
    }

    pub(crate) fn with_lineage(self, lineage: &Lineage) -> Self {
        Self { lineage: lineage.clone(), ..self }
    }

    /// Why this node and one with another metadata history rejected each other just now.
    #[must_use]
    pub fn history_conflict(&self) -> Option<String> {
        self.lineage.conflict()
    }

    /// The way to `authority`.
    ///
    /// # Errors
    /// It is no address.
    pub(crate) fn channel(
        &self,
        authority: &str,
        timeouts: &QuorumTimeouts,
    ) -> Result<Channel, BadMessage> {
        self.counted_channel(authority, timeouts, Arc::default())
    }

    /// As [`Caller::channel`], and adds the bytes that arrive to `received`.
    pub(crate) fn counted_channel(
        &self,
        authority: &str,
        timeouts: &QuorumTimeouts,
        received: Arc<AtomicUsize>,
    ) -> Result<Channel, BadMessage> {
        dial::channel(&self.dial, authority, timeouts, Some(received))
    }

    /// As [`Caller::channel`], for requests to the active controller, which are not Raft's traffic.
    pub(crate) fn unmetered_channel(
        &self,
        authority: &str,
        timeouts: &QuorumTimeouts,
    ) -> Result<Channel, BadMessage> {
        dial::channel(&self.dial, authority, timeouts, None)
    }

    /// Connects to `authority` and says no word.
    pub(crate) fn dial(
        &self,
        authority: String,
        steps: Steps,
    ) -> BoxFuture<'static, std::io::Result<Box<dyn Connection>>> {
        self.dial.dial(authority, steps)
    }

    /// Whether `authority` refuses connections: its process is gone. Silence proves nothing.
    pub(crate) async fn refuses(&self, authority: String) -> bool {
        let dialled = self.dial(authority, Steps::default());
        let dialled = tokio::time::timeout(DIAL_TIMEOUT, dialled).await;
        matches!(dialled, Ok(Err(e)) if e.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    /// Whether the processes of so many of `voters` are gone that the rest cannot elect a leader.
    pub async fn majority_gone(&self, voters: &[Voter]) -> bool {
        let others = voters.iter().filter(|v| v.id != self.node_id);
        let dials = others.map(|v| self.refuses(v.authority()));
        let gone = futures::future::join_all(dials).await.into_iter().filter(|gone| *gone).count();
        !voters.is_empty() && voters.len() - gone <= voters.len() / 2
    }

    /// `message` with the caller's name on it, the id that the called node must have, and its directory
    /// unless that is zero.
    pub(crate) fn sign_to<T>(&self, message: T, id: NodeId, directory: Uuid) -> Request<T> {
        let mut request = self.sign(message);
        request.metadata_mut().insert(TO_NODE_ID, MetadataValue::from(id.0));
        if directory != Uuid::ZERO
            && let Ok(id) = directory.to_string().parse()
        {
            request.metadata_mut().insert(TO_DIRECTORY_ID, id);
        }
        request
    }

    /// `message` with the caller's name on it.
    pub(crate) fn sign<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        self.name(request.metadata_mut());
        request
    }

    fn name(&self, meta: &mut MetadataMap) {
        meta.insert(CLUSTER_ID, self.cluster_id.clone());
        meta.insert(RELEASE, MetadataValue::from_static(env!("CARGO_PKG_VERSION")));
        meta.insert(NODE_ID, MetadataValue::from(self.node_id.0));
        if let Ok(id) = self.directory_id.to_string().parse() {
            meta.insert(DIRECTORY_ID, id);
        }
        if let Some(history) = self.lineage.get().and_then(|h| h.to_string().parse().ok()) {
            meta.insert(HISTORY, history);
        }
    }
}

impl Interceptor for Caller {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.name(request.metadata_mut());
        Ok(request)
    }
}

/// Makes links to peers.
#[derive(Debug)]
pub(crate) struct Network {
    /// Notified when a checkpoint turns out to be corrupt.
    pub(crate) suspect: Arc<tokio::sync::Notify>,
    pub(crate) election_backoff: Arc<ElectionBackoff>,
    pub(crate) caller: Caller,
    pub(crate) timeouts: QuorumTimeouts,
    pub(crate) peers: Arc<Peers>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerLink;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> PeerLink {
        self.peers.learn(target, node);
        PeerLink {
            suspect: Arc::clone(&self.suspect),
            election_backoff: Arc::clone(&self.election_backoff),
            caller: self.caller.clone(),
            timeouts: self.timeouts,
            target,
            peers: Arc::clone(&self.peers),
        }
    }
}

/// The way to one peer.
#[derive(Debug)]
pub(crate) struct PeerLink {
    suspect: Arc<tokio::sync::Notify>,
    election_backoff: Arc<ElectionBackoff>,
    caller: Caller,
    timeouts: QuorumTimeouts,
    target: NodeId,
    peers: Arc<Peers>,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// A client, and what its calls are signed with.
struct Line {
    client: RaftClient<Channel>,
    caller: Caller,
    target: NodeId,
    /// The directory that the peer is expected to have; zero if any will do.
    directory: Uuid,
    /// See [`Peers::channel`].
    number: u64,
}

impl Line {
    fn sign<T>(&self, message: T) -> Request<T> {
        self.caller.sign_to(message, self.target, self.directory)
    }
}

impl PeerLink {
    fn client(&self) -> RpcResult<Line> {
        let (channel, directory, number) =
            self.peers.channel(self.target).ok_or_else(|| unreachable("invalid peer address"))?;
        let client = RaftClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        Ok(Line { client, caller: self.caller.clone(), target: self.target, directory, number })
    }

    /// What comes of a call on line `number`.
    async fn call<T>(
        &self,
        number: u64,
        action: RPCTypes,
        timeout: Duration,
        response: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> RpcResult<T> {
        STATISTICS.requests.add(1);
        let outcome = tokio::select! {
            biased;
            outcome = tokio::time::timeout(timeout, response) => outcome,
            () = self.until_replaced(number) => return Err(unreachable("the peer has moved")),
            () = self.peers.closed() => return Err(unreachable("this member has stopped")),
        };
        match outcome {
            Ok(Ok(reply)) => {
                STATISTICS.responses.add(1);
                self.peers.record_contact(self.target, number, None);
                Ok(reply.into_inner())
            }
            Ok(Err(status)) => Err(self.refused(number, &status)),
            Err(_) => {
                self.peers.record_contact(
                    self.target,
                    number,
                    Some("no response in time".to_owned()),
                );
                Err(RPCError::Timeout(Timeout {
                    action,
                    id: self.caller.node_id,
                    target: self.target,
                    timeout,
                }))
            }
        }
    }

    /// Returns once the peer is called at another address than that of line `number`.
    async fn until_replaced(&self, number: u64) {
        while self.peers.is_in_use(self.target, number) {
            tokio::time::sleep(self.timeouts.request).await;
        }
    }

    fn refused(&self, number: u64, status: &Status) -> RPCError<TypeConfig> {
        let rejections =
            [INCONSISTENT_CLUSTER_ID, INCONSISTENT_DIRECTORY_ID, INCONSISTENT_HISTORY, OTHER_NODE];
        let news = self.peers.failed(self.target, number, status);
        if news && rejections.contains(&rejection_code(status)) {
            tracing::error!(peer = self.target.0, "{}", status.message());
        }
        match status.code() {
            Code::Unavailable | Code::FailedPrecondition | Code::Unimplemented => {
                RPCError::Unreachable(Unreachable::from_string(status))
            }
            _ => RPCError::Network(NetworkError::from_string(status)),
        }
    }

    async fn request_vote(
        &self,
        rpc: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let mut line = self.client()?;
        let request = line.sign(pb::VoteRequest {
            vote: Some(types::vote_to_pb(&rpc.vote)),
            last_log_id: rpc.last_log_id.as_ref().map(types::log_id_to_pb),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
        });
        let number = line.number;
        let reply = if is_pre_vote {
            self.call(
                number,
                RPCTypes::PreVote,
                self.timeouts.request,
                line.client.pre_vote(request),
            )
            .await?
        } else {
            self.call(number, RPCTypes::Vote, DISK_TIMEOUT, line.client.vote(request)).await?
        };
        vote_reply(reply).map_err(senseless)
    }

    async fn send_checkpoint(
        &self,
        vote: Vote,
        checkpoint: RaftCheckpoint<CheckpointFile>,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (tx, rx) = tokio::sync::mpsc::channel(4);
        let file = checkpoint.snapshot;
        let reader = tokio::task::spawn_blocking(move || send_parts(&file, vote, &tx));
        let mut line = self.client()?;
        let request = line.sign(ReceiverStream::new(rx));
        let number = line.number;
        STATISTICS.requests.add(1);
        let reply = line.client.install_checkpoint(request).await;
        if let Ok(Err(e)) = reader.await {
            tracing::error!(peer = self.target.0, "Failed to read a metadata snapshot: {e}");
            self.suspect.notify_one();
        }
        let reply = reply.map_err(|status| self.refused(number, &status))?.into_inner();
        STATISTICS.responses.add(1);
        let vote = types::vote_from_pb(reply.vote).map_err(senseless)?;
        Ok(SnapshotResponse::new(vote))
    }
}

/// A status in few words.
pub(crate) fn status_text(status: &Status) -> String {
    let cause = std::error::Error::source(status).map(root).unwrap_or_default();
    if cause.is_empty() { status.message().to_owned() } else { cause }
}

/// The code of a rejection, such as [`NOT_LEADER`]. Nodes of all versions send it as the first word
/// of the status message; the rest is for people.
pub(crate) fn rejection_code(status: &Status) -> &str {
    status.message().split([':', ' ']).next().unwrap_or_default()
}

fn root(e: &(dyn std::error::Error + 'static)) -> String {
    let mut last = e;
    while let Some(cause) = last.source() {
        last = cause;
    }
    last.to_string()
}

fn unreachable(why: &str) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn senseless(e: BadMessage) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&e))
}

fn vote_reply(reply: pb::VoteReply) -> Result<VoteResponse<TypeConfig>, BadMessage> {
    let vote = types::vote_from_pb(reply.vote)?;
    Ok(VoteResponse::new(vote, types::log_id_from_pb(reply.last_log_id)?, reply.granted))
}

/// Reads the file and hands it over part by part; ends early when nobody takes the parts.
fn send_parts(
    file: &CheckpointFile,
    vote: Vote,
    to: &tokio::sync::mpsc::Sender<pb::CheckpointPart>,
) -> std::io::Result<()> {
    file.verify()?;
    let mut first = Some(vote);
    let mut pos = 0;
    while first.is_some() || pos < file.len {
        let bytes = file.read_part(pos, PART_BYTES)?;
        pos += bytes.len() as u64;
        let part = pb::CheckpointPart {
            vote: first.take().as_ref().map(types::vote_to_pb),
            total_bytes: file.len,
            last_log_id: types::log_id_at(file.position).as_ref().map(types::log_id_to_pb),
            bytes,
        };
        if to.blocking_send(part).is_err() {
            break;
        }
    }
    Ok(())
}

impl RaftNetworkV2<TypeConfig> for PeerLink {
    type SnapshotData = CheckpointFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let mut line = self.client()?;
        let batches: Result<Vec<Bytes>, _> = rpc.entries.iter().map(entry::encode).collect();
        let batches = batches.map_err(|e| RPCError::Network(NetworkError::new(&e)))?;
        let mut request = line.sign(pb::AppendRequest {
            vote: Some(types::vote_to_pb(&rpc.vote)),
            prev_log_id: rpc.prev_log_id.as_ref().map(types::log_id_to_pb),
            batches,
            leader_commit: rpc.leader_commit.as_ref().map(types::log_id_to_pb),
        });
        self.peers.distances.write_slack(self.target, request.metadata_mut());

        let sent = tokio::time::Instant::now();
        let number = line.number;
        let response = line.client.append(request);
        let reply = self.call(number, RPCTypes::AppendEntries, DISK_TIMEOUT, response).await?;
        self.peers.distances.record(self.target, sent.elapsed());
        append_reply(reply, &rpc).map_err(senseless)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.election_backoff.while_voter_saves(self.request_vote(rpc, false)).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        // Again afterwards, since a grant starts an election.
        let check = || match self.election_backoff.is_active() {
            true => Err(unreachable("this member waits for its disk, or for a distant leader")),
            false => Ok(()),
        };
        check()?;
        let response = self.request_vote(rpc, true).await?;
        check().map(|()| response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftCheckpoint<CheckpointFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (send, cancel) = (self.send_checkpoint(vote, snapshot), std::pin::pin!(cancel));
        match futures::future::select(std::pin::pin!(send), cancel).await {
            Either::Left((reply, _)) => reply,
            Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let mut line = self.client()?;
        let request = line.sign(pb::TransferRequest {
            from: Some(types::vote_to_pb(req.from_leader())),
            to: req.to_node_id().0,
            last_log_id: req.last_log_id().map(types::log_id_to_pb),
        });
        let ttl = option.hard_ttl().max(self.timeouts.request);
        let number = line.number;
        let response = line.client.transfer_leader(request);
        let reply = self.call(number, RPCTypes::TransferLeader, ttl, response).await?;
        if reply.refused.is_empty() {
            return Ok(Ok(()));
        }
        tracing::warn!(
            peer = self.target.0,
            "Failed to transfer the quorum leadership: {}",
            reply.refused
        );
        let vote = *req.from_leader();
        Ok(Err(TransferLeaderError::VoteChanged { expected: vote, actual: vote }))
    }

    fn backoff(&self) -> Option<Backoff> {
        let first = self.timeouts.retry_backoff.max(Duration::from_millis(1));
        // The maximum is low, as a peer that restarts is soon back.
        let mut pauses = crate::base::Backoff::new(first, first * 16);
        Some(Backoff::new(std::iter::repeat_with(move || pauses.next_delay())))
    }
}

/// The last entry that a follower has if it accepts `request`.
pub(super) fn last_sent(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

fn append_reply(
    reply: pb::AppendReply,
    request: &AppendEntriesRequest<TypeConfig>,
) -> Result<AppendResult<TypeConfig>, BadMessage> {
    use pb::append_reply::Result as VoterReport;
    Ok(match reply.result.ok_or(BadMessage("append result"))? {
        VoterReport::Success(_) => Ok(last_sent(request)),
        VoterReport::Partial(partial) => {
            let last = types::log_id_from_pb(partial.last)?;
            let was_sent = (request.prev_log_id..=last_sent(request)).contains(&last);
            Ok(was_sent.then_some(last).ok_or(BadMessage("last appended entry"))?)
        }
        VoterReport::Conflict(_) => {
            let log_id = request.prev_log_id.ok_or(BadMessage("conflicting entry"))?;
            Err(AppendError::Conflict { log_id, hint: None })
        }
        VoterReport::HigherVote(vote) => {
            Err(AppendError::HigherVote(types::vote_from_pb(Some(vote))?))
        }
    })
}
