//! The server side of Raft's messages: checks the caller, translates, calls the member. Uses
//! `base`, `pb`.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use openraft::{
    ServerState,
    async_runtime::watch::WatchReceiver as _,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
        VoteResponse,
    },
};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::{
    network::{NOT_LEADER, last_sent},
    peer_check::{PeerCheck, Visitor},
};
use crate::{
    base::{LeaderEpoch, NodeId},
    pb::quorum::{self as pb, raft_server},
    quorum::{
        entry,
        integrity::commit_point::CommitPoint,
        machine::Raft,
        maintenance::failure_detector::{Granted, LeaderContact},
        observe::source::Publisher,
        settings::{Voter, VoterChangeError},
        statistics::STATISTICS,
        storage::{
            checkpoint::{CheckpointDir, Incoming},
            log_store::LogStore,
        },
        types::{self, BadMessage, CheckpointMeta, LogId, RaftCheckpoint, TypeConfig, Vote},
        voters::{VoterChanges, recall, status::SharedStatus},
    },
};

/// A controller that enrols as a voter is waited for so long: it has to catch up first.
const ENROL_TIMEOUT: Duration = Duration::from_secs(10);

impl From<BadMessage> for Status {
    fn from(e: BadMessage) -> Self {
        Self::invalid_argument(e.to_string())
    }
}

/// The member cannot respond: it has stopped.
fn stopped(e: impl std::fmt::Display) -> Status {
    Status::unavailable(e.to_string())
}

/// Raft's messages, handled by this member.
pub(crate) struct RaftService {
    pub(crate) raft: Raft,
    pub(crate) peer_check: PeerCheck,
    pub(crate) checkpoints: Arc<CheckpointDir>,
    pub(crate) changes: Arc<VoterChanges>,
    pub(crate) granted: Arc<Granted>,
    pub(crate) contact: Arc<LeaderContact>,
    pub(crate) voter_status: Arc<SharedStatus>,
    pub(crate) log: LogStore,
    pub(crate) commit_point: Arc<CommitPoint>,
    pub(crate) publisher: Arc<Publisher>,
}

impl RaftService {
    fn admit(&self, meta: &MetadataMap) -> Result<Visitor, Status> {
        let voters = self.raft.server_metrics().borrow_watched().membership_config.clone();
        self.peer_check.admit_controller(meta, voters.membership())
    }

    fn admit_candidate(&self, request: &Request<pb::VoteRequest>) -> Result<(), Status> {
        let meta = request.metadata();
        let candidate = self.admit(meta)?.node_id;

        // While this member was down, the candidate may have been upgraded. Only a leader can
        // update the image, so a denial could leave the quorum without one for ever.
        let last = request.get_ref().last_log_id.as_ref();
        let has_longer_log = last.is_some_and(|last| last.index >= self.log.bounds().1);
        if has_longer_log && self.contact.last().is_none() {
            return Ok(());
        }
        self.peer_check.check_candidate(candidate, meta, &self.publisher.image())
    }

    fn own_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// The response to a candidate that may not have this member's vote, whatever Raft says.
    fn rejection(&self) -> Response<pb::VoteReply> {
        vote_reply(&VoteResponse::new(self.own_vote(), None, false))
    }

    /// Takes the log from who leads in `epoch` only if this member's promises allow it.
    fn admit_leader(&self, epoch: LeaderEpoch) -> Result<(), Status> {
        let why = "this controller has just started, or lacks state that it had acknowledged";
        self.voter_status.follows(epoch).then_some(()).ok_or_else(|| Status::unavailable(why))
    }

    fn voted(&self, reply: &VoteResponse<TypeConfig>) -> Response<pb::VoteReply> {
        if reply.vote_granted {
            self.granted.note();
        }
        vote_reply(reply)
    }

    fn leads(raft: &Raft, epoch: LeaderEpoch) -> bool {
        let metrics = raft.server_metrics();
        let now = metrics.borrow_watched();
        now.state == ServerState::Leader && now.vote.leader_id.term == epoch
    }
}

/// The wire says only that a leader has requested the election. That is the leader of the epoch
/// before, since an epoch has at most one; `own` is its vote if this member follows it.
fn vote_request(r: pb::VoteRequest, own: Vote) -> Result<VoteRequest<TypeConfig>, BadMessage> {
    let vote = types::vote_from_pb(r.vote)?;
    let follows_predecessor = own.committed && own.leader_id.term == vote.leader_id.term - 1;
    Ok(VoteRequest {
        vote,
        last_log_id: types::log_id_from_pb(r.last_log_id)?,
        leadership_transfer_from: (r.leadership_transfer && follows_predecessor).then_some(own),
    })
}

fn vote_reply(r: &VoteResponse<TypeConfig>) -> Response<pb::VoteReply> {
    Response::new(pb::VoteReply {
        vote: Some(types::vote_to_pb(&r.vote)),
        granted: r.vote_granted,
        last_log_id: r.last_log_id.as_ref().map(types::log_id_to_pb),
    })
}

fn append_request(r: pb::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    let entries: Result<Vec<_>, _> = r.batches.iter().map(entry::decode).collect();
    Ok(AppendEntriesRequest {
        vote: types::vote_from_pb(r.vote)?,
        prev_log_id: types::log_id_from_pb(r.prev_log_id)?,
        entries: entries.map_err(|e| Status::invalid_argument(e.to_string()))?,
        leader_commit: types::log_id_from_pb(r.leader_commit)?,
    })
}

/// `sent`: the last entry of the request.
fn append_reply(r: AppendResult<TypeConfig>, sent: Option<LogId>) -> Response<pb::AppendReply> {
    use pb::append_reply::Result as VoterReport;
    let result = match r {
        Ok(last) if last == sent => VoterReport::Success(pb::Done {}),
        Ok(last) => {
            VoterReport::Partial(pb::Partial { last: last.as_ref().map(types::log_id_to_pb) })
        }
        Err(AppendError::Conflict { .. }) => VoterReport::Conflict(pb::Done {}),
        Err(AppendError::HigherVote(v)) => VoterReport::HigherVote(types::vote_to_pb(&v)),
    };
    Response::new(pb::AppendReply { result: Some(result) })
}

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteReply>, Status> {
        self.admit_candidate(&request)?;
        let request = vote_request(request.into_inner(), self.own_vote())?;
        if !self.voter_status.votes_for(request.last_log_id) {
            return Ok(self.rejection());
        }
        let reply = self.raft.vote(request).await;
        Ok(self.voted(&reply.map_err(stopped)?))
    }

    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteReply>, Status> {
        self.admit_candidate(&request)?;
        let request = vote_request(request.into_inner(), self.own_vote())?;
        let has = request.last_log_id;
        if !self.voter_status.votes_for(has) || self.log.election_backoff.is_active() {
            return Ok(self.rejection());
        }
        let reply = self.raft.pre_vote(request).await.map_err(stopped)?;
        // The request may have been queued behind a vote.
        if self.log.election_backoff.is_active() {
            return Ok(self.rejection());
        }
        if !reply.vote_granted && reply.last_log_id > has {
            self.granted.overtook();
        }
        Ok(self.voted(&reply))
    }

    async fn append(
        &self,
        request: Request<pb::AppendRequest>,
    ) -> Result<Response<pb::AppendReply>, Status> {
        self.admit(request.metadata())?;
        let _appending = self.contact.appending();
        let slack = super::distance::read_slack(request.metadata());
        let request = append_request(request.into_inner())?;
        let leader = request.vote.leader_id.voted_for;
        let (epoch, commit) = (request.vote.leader_id.term, request.leader_commit);
        self.admit_leader(epoch)?;
        let is_complete = self.voter_status.stands();
        let entries = request.entries.len() as u64;
        let sent = last_sent(&request);
        let _waiting = self.log.election_backoff.begin();
        let reply = self.raft.append_entries(request).await.map_err(stopped)?;
        if reply.is_ok() {
            STATISTICS.fetched.add(entries);
        }
        if !matches!(reply, Err(AppendError::HigherVote(_))) {
            self.contact.note(leader);
            self.log.election_backoff.await_leader(slack);
            self.commit_point.note(epoch, commit, is_complete);
        }
        Ok(append_reply(reply, sent))
    }

    async fn install_checkpoint(
        &self,
        request: Request<Streaming<pb::CheckpointPart>>,
    ) -> Result<Response<pb::CheckpointReply>, Status> {
        self.admit(request.metadata())?;
        let mut parts = request.into_inner();
        let first = parts.message().await?.ok_or(BadMessage("checkpoint part"))?;
        let vote = types::vote_from_pb(first.vote)?;
        let last = types::log_id_from_pb(first.last_log_id)?;
        self.admit_leader(vote.leader_id.term)?;
        let position = types::position(last.as_ref());
        let io = |e: std::io::Error| Status::internal(e.to_string());
        let mut incoming = Incoming::start(&self.checkpoints, position, first.total_bytes);
        let mut bytes = first.bytes;
        loop {
            incoming = tokio::task::spawn_blocking(move || incoming.and_then(|i| i.add(&bytes)))
                .await
                .map_err(stopped)?;
            match parts.message().await? {
                Some(part) => bytes = part.bytes,
                None => break,
            }
        }
        let finish = tokio::task::spawn_blocking(move || incoming.and_then(Incoming::finish));
        let (file, header) = finish.await.map_err(stopped)?.map_err(io)?;
        let meta =
            CheckpointMeta { last_log_id: header.last_log_id, last_membership: header.voters };
        let checkpoint = RaftCheckpoint { meta, snapshot: file };
        let reply = self.raft.install_full_snapshot(vote, checkpoint).await.map_err(stopped)?;
        Ok(Response::new(pb::CheckpointReply { vote: Some(types::vote_to_pb(&reply.vote)) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferRequest>,
    ) -> Result<Response<pb::TransferReply>, Status> {
        self.admit(request.metadata())?;
        let r = request.into_inner();
        let me = self.raft.server_metrics().borrow_watched().id;
        if r.to == me.0 && !self.voter_status.stands() {
            let refused = "it has not yet recovered its full metadata log".to_owned();
            return Ok(Response::new(pb::TransferReply { refused }));
        }
        let transfer = TransferLeaderRequest::new(
            types::vote_from_pb(r.from)?,
            NodeId(r.to),
            types::log_id_from_pb(r.last_log_id)?,
        );
        let reply = self.raft.handle_transfer_leader(transfer).await.map_err(stopped)?;
        let refused = reply.err().map_or_else(String::new, |e| e.to_string());
        Ok(Response::new(pb::TransferReply { refused }))
    }

    type AttendStream = LivenessStream;

    async fn attend(
        &self,
        request: Request<pb::AttendRequest>,
    ) -> Result<Response<LivenessStream>, Status> {
        self.admit(request.metadata())?;
        let epoch = request.into_inner().epoch;
        let (raft, mut metrics) = (self.raft.clone(), self.raft.server_metrics());
        let until_over = async move {
            while Self::leads(&raft, epoch) {
                if metrics.changed().await.is_err() {
                    return Err(Status::unavailable("the member has stopped"));
                }
            }
            Err(Status::failed_precondition(format!("{NOT_LEADER} in epoch {epoch}")))
        };
        Ok(Response::new(Box::pin(futures::stream::once(until_over))))
    }

    async fn recall(
        &self,
        request: Request<pb::RecallRequest>,
    ) -> Result<Response<pb::RecallReply>, Status> {
        let visitor = self.admit(request.metadata())?;
        let node = request.into_inner().node.ok_or(BadMessage("node"))?;
        let node = types::voter_from_pb(node)?;
        if node.id != visitor.node_id {
            return Err(BadMessage("node").into());
        }
        self.changes.peers.hear(&node);
        recall::handle_recall(&self.raft, &self.voter_status, &self.log, node.id).map(Response::new)
    }

    async fn enrol(
        &self,
        request: Request<pb::EnrolRequest>,
    ) -> Result<Response<pb::EnrolReply>, Status> {
        // Not by directory: a node whose disk was replaced must be able to say so.
        self.peer_check.admit_member(request.metadata())?;
        let r = request.into_inner();
        let node = types::voter_from_pb(r.node.ok_or(BadMessage("node"))?)?;
        let is_leaving = self.publisher.image().management().decommission(node.id).is_some();
        let done = self.changes.enrol(&node, r.as_voter && !is_leaving, ENROL_TIMEOUT).await;
        let mut reply = pb::EnrolReply { done: done.is_ok(), ..pb::EnrolReply::default() };
        match done {
            Ok(()) => {}
            Err(VoterChangeError::NotLeader { hint }) => {
                reply.leader = hint.and_then(|id| self.voter(id)).as_ref().map(types::voter_to_pb);
            }
            Err(e) => reply.refused = e.to_string(),
        }
        Ok(Response::new(reply))
    }
}

/// What a follower holds open to its leader.
type LivenessStream = Pin<Box<dyn Stream<Item = Result<pb::AttendReply, Status>> + Send>>;

impl RaftService {
    fn voter(&self, id: NodeId) -> Option<Voter> {
        self.changes.voters().iter().find(|v| v.id == id).cloned()
    }
}
