//! A controller that starts asks the others what it had promised them, and settles its status by
//! their responses. Where voters are configured it also says where it listens: that may be
//! elsewhere than their configuration says, and a leader sends the log there. Uses `base`, `pb`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use openraft::{ServerState, async_runtime::watch::WatchReceiver as _, raft::VoteRequest};
use tokio::time::{Instant, timeout};
use tonic::{Status, transport::Channel};

use super::{
    VoterChanges,
    status::{Own, SharedStatus, VoterReport, VoterStatus, all_remember, judge},
};
use crate::{
    base::{Backoff, NodeId},
    pb::quorum::{self as pb, raft_client::RaftClient},
    quorum::{
        machine::Raft,
        maintenance::failure_detector::{LeaderContact, PRE_VOTE_INTERVAL, STAGGER},
        rpc::{foreign_peer, network::Caller},
        settings::{Address, QuorumSettings, QuorumTimeouts, Voter},
        storage::log_store::LogStore,
        types::{self, BadMessage, LogId, Vote},
    },
};

/// Another controller that is silent for so long has nothing to say. Without a response this one
/// takes part all the same, if it remembers: it must not wait for a broken network.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Pause before all are queried again, at first and at most. The nodes of a test cluster start
/// within milliseconds of each other.
const AGAIN: Duration = Duration::from_millis(5);
const AGAIN_MAX: Duration = Duration::from_millis(100);
/// What it waits for is said after this, and again after each [`LOG_INTERVAL`].
const LOG_AFTER: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// See the file's head.
pub(crate) struct Recall {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) voter_status: Arc<SharedStatus>,
    pub(crate) changes: Arc<VoterChanges>,
    pub(crate) contact: Arc<LeaderContact>,
    /// This node, and where it listens.
    pub(crate) own: Voter,
    /// `controller.quorum.bootstrap.servers`.
    pub(crate) bootstrap: Vec<Address>,
    pub(crate) caller: Caller,
    pub(crate) timeouts: QuorumTimeouts,
    /// Partitions in this node's log directories: with any, the cluster is not new.
    pub(crate) partitions: usize,
}

impl Recall {
    /// Never ends.
    pub(crate) async fn run(self) {
        let mut channels = BTreeMap::new();
        if self.settle(&mut channels).await.is_err() {
            // The log's writer has ended, and so will Raft.
            return;
        }
        self.catch_up().await;
        self.raft.runtime_config().elect(true);
        _ = timeout(self.timeouts.election, self.elect_first_leader()).await;
        // A leader that knows this node by an old address only cannot send it anything.
        loop {
            tokio::time::sleep(self.timeouts.fetch / 4).await;
            if !self.changes.is_dynamic() && self.is_forgotten() {
                self.query_all(&mut channels, TIMEOUT).await;
            }
        }
    }

    /// Every voter of a new cluster begins with a vote for itself, so its first election has no
    /// winner. They campaign again by rank, rather than after the election timeout.
    async fn elect_first_leader(&self) {
        let voters = self.changes.voters();
        let before = voters.iter().filter(|voter| voter.id < self.own.id).count();
        if voters.len() < 2 || voters.iter().all(|voter| voter.id != self.own.id) {
            return;
        }

        let is_new = || {
            let vote = self.raft.server_metrics().borrow_watched().vote;
            is_new(vote, self.own.id, self.raft.data_metrics().borrow_watched().last_log)
        };
        if is_new() {
            tokio::time::sleep(STAGGER * u32::try_from(before).unwrap_or(0)).await;
        }
        // A pre-vote changes nothing while the others are still starting.
        let mut backoff = Backoff::new(AGAIN, PRE_VOTE_INTERVAL);
        while is_new() && self.raft.trigger().elect(true).await.is_ok() {
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Waits until the log has what this member owes.
    async fn catch_up(&self) {
        let mut data = self.raft.data_metrics();
        let mut server = self.raft.server_metrics();
        loop {
            let (last, epoch) = {
                let epoch = server.borrow_and_update().vote.leader_id.term;
                (data.borrow_and_update().last_log, epoch)
            };
            if self.voter_status.holds(last, epoch) {
                return;
            }
            tokio::select! {
                changed = data.changed() => if changed.is_err() { break },
                changed = server.changed() => if changed.is_err() { break },
            }
        }
        // Raft has ended.
        std::future::pending::<()>().await;
    }

    /// Whether no leader has sent anything for a while.
    fn is_forgotten(&self) -> bool {
        let leads = self.raft.server_metrics().borrow_watched().state == ServerState::Leader;
        !leads && self.contact.silent_for(self.timeouts.fetch / 2)
    }

    /// Queries until this member's status is known.
    async fn settle(&self, channels: &mut Channels) -> std::io::Result<()> {
        let (remembers, owed) = self.log.remembers();
        let started = Instant::now();
        let (mut backoff, mut say) = (Backoff::new(AGAIN, AGAIN_MAX), started + LOG_AFTER);
        while let VoterStatus::Away { forgot } = self.voter_status.now() {
            // Each round waits longer, until it is long enough for a slow network.
            let max_wait = (started.elapsed() / 4).min(self.timeouts.request).max(TIMEOUT);
            let reports = self.query_all(channels, max_wait).await;
            let own = Own {
                forgot,
                last: self.raft.data_metrics().borrow_watched().last_log,
                owed,
                voters: self.changes.members().voter_ids().count(),
            };
            let mut next = judge(&own, &reports);
            let is_blank = own.last.is_none_or(|last| types::term(&last) == 0);
            let is_orphaned =
                next == VoterStatus::Whole && forgot && is_blank && self.partitions > 0;
            if is_orphaned {
                next = VoterStatus::Away { forgot };
            }
            match next {
                VoterStatus::Away { .. } => {
                    // As of now: it reports to others that it remembers nothing.
                    self.voter_status.set(next);
                    if Instant::now() >= say {
                        say = Instant::now() + LOG_INTERVAL;
                        match is_orphaned {
                            true => log_orphaned(self.partitions),
                            false => log_reports(&reports),
                        }
                    }
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                // A candidate that was not heard may have a vote of its last life.
                VoterStatus::Owes(_)
                    if !all_remember(&reports) && started.elapsed() < self.timeouts.election =>
                {
                    tokio::time::sleep_until(started + self.timeouts.election).await;
                }
                VoterStatus::Owes(owed) => {
                    let (offset, epoch) = (owed.index, types::term(&owed));
                    if remembers {
                        tracing::warn!(
                            offset,
                            epoch,
                            "The metadata log is older than what this controller had \
                             acknowledged (was its disk restored?): it votes again once it has \
                             caught up"
                        );
                    } else {
                        tracing::info!(
                            offset,
                            epoch,
                            "This controller has no metadata log: it votes once it has caught up"
                        );
                    }
                    self.log.owe(Some(owed)).await?;
                    self.voter_status.set(next);
                    if reports.iter().all(|a| !a.remembers) {
                        keep_epoch(&self.raft).await;
                    }
                }
                VoterStatus::Whole => {
                    if !remembers || owed.is_some() {
                        self.log.owe(None).await?;
                    }
                    self.voter_status.set(next);
                }
            }
        }
        Ok(())
    }

    /// Queries all other controllers at once.
    async fn query_all(&self, channels: &mut Channels, max_wait: Duration) -> Vec<VoterReport> {
        let voters = self.changes.voters();
        let others = voters.iter().filter(|v| v.id != self.own.id).map(Voter::authority);
        let own = self.own.authority();
        let known = self.bootstrap.iter().map(Address::authority).filter(|at| *at != own);
        let mut all: Vec<_> = others.chain(known).collect();
        all.sort_unstable();
        all.dedup();
        let calls = all.into_iter().filter_map(|at| {
            if !channels.contains_key(&at) {
                let channel = self.caller.channel(&at, &self.timeouts).ok()?;
                channels.insert(at.clone(), channel);
            }
            channels.get(&at).cloned().map(|channel| self.query(at, channel, max_wait))
        });
        let reports = futures::future::join_all(calls.collect::<Vec<_>>()).await;
        let by_id = reports.into_iter().flatten().map(|a| (a.id, a));
        let by_id: BTreeMap<_, _> = by_id.filter(|(id, _)| *id != self.own.id).collect();
        by_id.into_values().collect()
    }

    /// What another voter says; `None` if it says nothing, or is no voter.
    async fn query(&self, at: String, channel: Channel, max_wait: Duration) -> Option<VoterReport> {
        let node = Some(types::voter_to_pb(&self.own));
        let request = self.caller.sign(pb::RecallRequest { node });
        let mut client = RaftClient::new(channel);
        let reply = match timeout(max_wait, client.recall(request)).await.ok()? {
            Ok(reply) => reply.into_inner(),
            Err(status) => {
                if foreign_peer::is_suspect(&status) {
                    self.changes.peers.suspects.look(at, &status);
                }
                return None;
            }
        };
        let votes = reply.votes;
        report_from_pb(reply).ok().filter(|_| votes)
    }
}

type Channels = BTreeMap<String, Channel>;

/// What a member that starts may take for granted of itself.
///
/// # Errors
/// The vote file cannot be written.
pub(crate) async fn initial_status(
    raft: &Raft,
    log: &LogStore,
    settings: &QuorumSettings,
) -> std::io::Result<VoterStatus> {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let mut voters: Vec<_> = members.voter_ids().collect();
    if voters.is_empty() {
        voters.extend(settings.voters.iter().map(|v| v.id));
    }
    let (remembers, owed) = log.remembers();
    // Nobody else can know what the only voter promised.
    if voters != [settings.node_id] || log.is_incomplete() {
        return Ok(match owed {
            // What it promised since it learned that is on disk.
            Some(owed) if remembers && log.lacks(owed) => VoterStatus::Owes(owed),
            _ => VoterStatus::Away { forgot: !remembers },
        });
    }
    if !remembers {
        log.owe(None).await?;
    }
    Ok(VoterStatus::Whole)
}

/// The log proves an epoch that the vote file had, which is gone, and nobody else remembers it either:
/// no other leader may be elected in it.
pub(crate) async fn keep_epoch(raft: &Raft) {
    let (id, epoch) = {
        let metrics = raft.server_metrics();
        let now = metrics.borrow_watched();
        (now.id, now.vote.leader_id.term)
    };
    let last = raft.data_metrics().borrow_watched().last_log;
    if let Some(known) = last.as_ref().map(types::term).filter(|known| *known > epoch) {
        let request = VoteRequest::new(Vote::new(known, id), last);
        if let Err(e) = raft.vote(request).await {
            tracing::error!("Failed to store the epoch of the metadata log: {e}");
        }
    }
}

/// Whether the member `id` has done nothing since Raft's first start.
fn is_new(vote: Vote, id: NodeId, last: Option<LogId>) -> bool {
    vote == Vote::new(1, id) && last.is_none_or(|last| types::term(&last) == 0)
}

fn log_orphaned(partitions: usize) {
    tracing::error!(
        "No controller that responds has metadata, but the log directories contain {partitions} \
         partitions, so this is not a new cluster. Start the other controllers. If their metadata \
         is lost too, stop all nodes and run `vltava recover`; to start an empty cluster, move the \
         partition directories away"
    );
}

fn log_reports(reports: &[VoterReport]) {
    let there: Vec<_> = reports.iter().map(|a| a.id.0).collect();
    if reports.iter().any(|a| a.remembers) {
        tracing::warn!(
            answered = ?there,
            "The metadata log is empty or older than what this controller had acknowledged: it \
             does not vote until a majority of the other controllers has a leader"
        );
    } else {
        tracing::info!(answered = ?there, "Waiting for a majority of the controllers to start");
    }
}

fn report_from_pb(r: pb::RecallReply) -> Result<VoterReport, BadMessage> {
    Ok(VoterReport {
        id: NodeId(r.node),
        remembers: r.remembers,
        epoch: r.epoch,
        led: types::log_id_from_pb(r.led)?,
        last: types::log_id_from_pb(r.last_log_id)?,
        confirmed: types::log_id_from_pb(r.confirmed)?,
        voters: usize::try_from(r.voters).unwrap_or(0),
    })
}

/// What this member says to `caller`.
///
/// # Errors
/// It has just started, and does not know itself.
pub(crate) fn handle_recall(
    raft: &Raft,
    voter_status: &SharedStatus,
    log: &LogStore,
    caller: NodeId,
) -> Result<pb::RecallReply, Status> {
    let status = voter_status.now();
    if status == (VoterStatus::Away { forgot: false }) {
        return Err(Status::unavailable("this controller has just started"));
    }
    let (data, server) = (raft.data_metrics(), raft.server_metrics());
    let (data, server) = (data.borrow_watched(), server.borrow_watched());
    let owed = match status {
        VoterStatus::Owes(owed) => Some(owed),
        VoterStatus::Away { .. } => log.remembers().1,
        VoterStatus::Whole => None,
    };
    let members = server.membership_config.membership();
    let leads = server.state == ServerState::Leader && server.vote.committed;
    let epoch = server.vote.leader_id.term;
    let led = data.last_applied.filter(|at| leads && types::term(at) == epoch);
    let confirmed = data.replication.as_ref().and_then(|all| all.get(&caller)).copied().flatten();
    // Raft's first start votes for itself in epoch 1 without asking anyone. Reporting that as a promise
    // would make a second new voter wait for a leader that needs its vote.
    let is_new = is_new(server.vote, server.id, data.last_log);
    Ok(pb::RecallReply {
        node: server.id.0,
        votes: members.voter_ids().any(|id| id == server.id),
        remembers: status == VoterStatus::Whole && epoch > 0 && !is_new,
        epoch,
        led: led.as_ref().map(types::log_id_to_pb),
        last_log_id: data.last_log.max(owed).as_ref().map(types::log_id_to_pb),
        confirmed: confirmed.filter(|_| leads).as_ref().map(types::log_id_to_pb),
        voters: u32::try_from(members.voter_ids().count()).unwrap_or(u32::MAX),
    })
}
