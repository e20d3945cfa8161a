//! A follower's watch over its leader's process: it holds a stream open to the leader, and a broken
//! stream whose address then refuses connections, or whose other end no longer leads, is a failure
//! signal; so is a short silence. The follower lets go of the leader's lease and requests votes; a
//! majority must have seen the same, or have waited for the timeouts, to grant them. Uses `base`,
//! `pb`.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use openraft::{
    ServerState, async_runtime::watch::WatchReceiver as _, metrics::RaftServerMetrics,
    raft::TransferLeaderRequest,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tonic::Status;

use crate::{
    base::{Mono, NodeId, limits::suspicion_slack, ports::Clock},
    pb::quorum::{self as pb, raft_client::RaftClient},
    quorum::{
        machine::Raft,
        maintenance::election_backoff::ElectionBackoff,
        observe::source::Publisher,
        rpc::{
            network::{Caller, NOT_LEADER, rejection_code},
            peers::Peers,
        },
        settings::{QuorumTimeouts, Voter},
        types::{TypeConfig, Vote},
        voters::status::SharedStatus,
    },
};

/// Pause before the next stream to a leader that lives.
const AGAIN: Duration = Duration::from_millis(20);
/// Followers request votes one after the other, so far apart, lest they split the votes: longer
/// than an election takes on a slow disk.
pub(crate) const STAGGER: Duration = Duration::from_millis(150);
/// The interval between pre-votes: the others may notice later. A pre-vote alone
/// changes nothing.
pub(crate) const PRE_VOTE_INTERVAL: Duration = Duration::from_millis(50);
/// Time for an election to end before the same follower begins another: the votes may be split.
const ROUND: Duration = Duration::from_millis(400);
/// A timer that fires so late shows that this process stood still, not the leader.
const LATE: Duration = Duration::from_millis(150);
/// After this the timeouts are left to decide.
const CAMPAIGN: Duration = Duration::from_millis(1600);

/// When this member last granted a vote or a pre-vote to another.
#[derive(Debug, Default)]
pub(crate) struct Granted {
    at: Mutex<Option<Instant>>,
    /// Wakes a member that waits by rank: another campaigned in vain, with a log behind this one's.
    overtaken: Notify,
}

impl Granted {
    /// It said yes just now.
    pub(crate) fn note(&self) {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// It said no to one that has less of the log: rather this member is to be elected.
    pub(crate) fn overtook(&self) {
        self.overtaken.notify_waiters();
    }

    fn lately(&self) -> bool {
        let at = *self.at.lock().unwrap_or_else(PoisonError::into_inner);
        at.is_some_and(|at| at.elapsed() < ROUND)
    }
}

/// The other member that this one last took the log from as its leader, and when.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    clock: Arc<dyn Clock>,
    last: Mutex<Option<(NodeId, Mono)>>,
    /// Appends that wait for this member's disk: the leader sends no more meanwhile.
    appending: AtomicUsize,
    /// When the last append ended.
    appended: Mutex<Instant>,
}

/// An append is in progress until this is dropped.
pub(crate) struct Appending<'a>(&'a LeaderContact);

impl Drop for Appending<'_> {
    fn drop(&mut self) {
        *self.0.appended.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        self.0.appending.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LeaderContact {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let (appending, appended) = (AtomicUsize::new(0), Mutex::new(Instant::now()));
        Self { clock, last: Mutex::default(), appending, appended }
    }

    pub(crate) fn appending(&self) -> Appending<'_> {
        self.appending.fetch_add(1, Ordering::Relaxed);
        Appending(self)
    }

    fn idle_since(&self) -> Instant {
        match self.appending.load(Ordering::Relaxed) {
            0 => *self.appended.lock().unwrap_or_else(PoisonError::into_inner),
            _ => Instant::now(),
        }
    }

    /// An append of `leader` was taken just now.
    pub(crate) fn note(&self, leader: NodeId) {
        let now = self.clock.now().mono;
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some((leader, now));
    }

    /// Whether nothing came for `time`.
    pub(crate) fn silent_for(&self, time: Duration) -> bool {
        let now = self.clock.now().mono;
        self.last().is_none_or(|(_, at)| now.since(at) >= time)
    }

    /// The last of them.
    pub(crate) fn last(&self) -> Option<(NodeId, Mono)> {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// See the file's head.
pub(crate) struct FailureDetector {
    pub(crate) raft: Raft,
    pub(crate) node_id: NodeId,
    pub(crate) caller: Caller,
    pub(crate) timeouts: QuorumTimeouts,
    pub(crate) peers: Arc<Peers>,
    pub(crate) granted: Arc<Granted>,
    pub(crate) voter_status: Arc<SharedStatus>,
    pub(crate) contact: Arc<LeaderContact>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) election_backoff: Arc<ElectionBackoff>,
}

/// What is known of the leader once its stream has ended.
enum LeaderLiveness {
    /// It does not lead any more, for certain.
    Gone,
    /// It may lead, or the way to it is broken.
    Unknown,
}

impl FailureDetector {
    /// Watches each leader in turn.
    pub(crate) async fn run(self) {
        let mut metrics = self.raft.server_metrics();
        let mut watched = (metrics.borrow_watched().vote, Instant::now());
        loop {
            let (vote, leader) = self.look(&metrics.borrow_and_update());
            let known = self.peers.address(leader).filter(|_| vote.committed);
            let Some(voter) = known.filter(|_| leader != self.node_id && vote.leader_id.term > 0)
            else {
                if metrics.changed().await.is_err() {
                    return;
                }
                continue;
            };
            if watched.0 != vote {
                watched = (vote, Instant::now());
            }
            let moved_on = async {
                while metrics.borrow_and_update().vote == vote {
                    if metrics.changed().await.is_err() {
                        return false;
                    }
                }
                true
            };
            tokio::select! {
                is_running = moved_on => if !is_running {
                    return;
                },
                () = self.silence(&mut watched.1) => self.campaign(vote).await,
                liveness = self.watch_leader(&voter, vote) => match liveness {
                    LeaderLiveness::Gone => self.campaign(vote).await,
                    LeaderLiveness::Unknown => tokio::time::sleep(AGAIN).await,
                },
            }
        }
    }

    /// The vote, and whom it is for: a leader whose address the log names. This member may never
    /// have called it.
    fn look(&self, m: &RaftServerMetrics<TypeConfig>) -> (Vote, NodeId) {
        let leader = m.vote.leader_id.voted_for;
        if let Some(node) = m.membership_config.membership().get_node(&leader) {
            self.peers.learn(leader, node);
        }
        (m.vote, leader)
    }

    /// Returns when no append has come for a while, counted from `since` at the earliest.
    async fn silence(&self, since: &mut Instant) {
        let Some(quick) = self.timeouts.quick_silence() else {
            return std::future::pending().await;
        };
        loop {
            let slack = suspicion_slack(self.publisher.image().topics().partition_count());
            let from = self.contact.idle_since().max(*since);
            let due = self
                .election_backoff
                .leader_awaited_until()
                .unwrap_or(from)
                .max(from + quick + slack);
            tokio::time::sleep_until(due).await;
            if due.elapsed() > LATE {
                *since = Instant::now();
            } else if self.contact.idle_since() <= from {
                *since = Instant::now();
                return;
            }
        }
    }

    /// Holds a stream open to the leader for as long as it leads.
    async fn watch_leader(&self, leader: &Voter, vote: Vote) -> LeaderLiveness {
        let Some((channel, directory, _)) = self.peers.channel(leader.id) else {
            return LeaderLiveness::Unknown;
        };
        let mut client = RaftClient::new(channel);
        let epoch = pb::AttendRequest { epoch: vote.leader_id.term };
        let opening = client.attend(self.caller.sign_to(epoch, leader.id, directory));
        let why = match timeout(self.timeouts.request, opening).await {
            Ok(Ok(stream)) => stream.into_inner().message().await.err(),
            Ok(Err(status)) => Some(status),
            Err(_) => None,
        };
        if why.as_ref().is_some_and(not_leader) {
            return LeaderLiveness::Gone;
        }
        match self.caller.refuses(leader.authority()).await {
            true => LeaderLiveness::Gone,
            false => LeaderLiveness::Unknown,
        }
    }

    /// The leader of `vote` is gone: no lease of it holds any longer. Requests votes by rank.
    async fn campaign(&self, vote: Vote) {
        let leader = vote.leader_id.voted_for;
        tracing::info!(
            leader = leader.0,
            epoch = vote.leader_id.term,
            "Lost the connection to the quorum leader"
        );
        self.election_backoff.await_leader(Duration::ZERO);
        // Raft knows this as the leader's leave to elect another one.
        let leave = TransferLeaderRequest::new(vote, leader, None);
        if self.raft.handle_transfer_leader(leave).await.is_err() || !self.voter_status.stands() {
            tokio::time::sleep(AGAIN).await;
            return;
        }
        let delay = STAGGER * self.rank(leader);
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            () = self.granted.overtaken.notified() => {}
        }
        let give_up = Instant::now() + CAMPAIGN;
        let (mut has_requested, mut seen) = (false, (vote, Instant::now()));
        while Instant::now() < give_up {
            let (now, state) = {
                let metrics = self.raft.server_metrics();
                let now = metrics.borrow_watched();
                (now.vote, now.state)
            };
            let led = state == ServerState::Leader || (now.committed && now != vote);
            // Before it requested votes, a change is another's election, as of the leader's
            // successor.
            if led || (!has_requested && now != vote) {
                return;
            }
            if now != seen.0 {
                seen = (now, Instant::now());
            }
            let election = now != vote && seen.1.elapsed() < ROUND + delay;
            // Another follower's election may be under way, or is about to be.
            if !election && !self.granted.lately() {
                has_requested = true;
                if self.raft.trigger().elect(true).await.is_err() {
                    return;
                }
            }
            tokio::time::sleep(PRE_VOTE_INTERVAL).await;
        }
    }

    /// How many voters other than `leader` come before this one.
    fn rank(&self, leader: NodeId) -> u32 {
        let metrics = self.raft.server_metrics();
        let members = metrics.borrow_watched().membership_config.clone();
        let before = members.voter_ids().filter(|id| *id != leader && *id < self.node_id);
        u32::try_from(before.count()).unwrap_or(u32::MAX).min(16)
    }
}

fn not_leader(status: &Status) -> bool {
    rejection_code(status) == NOT_LEADER
}
