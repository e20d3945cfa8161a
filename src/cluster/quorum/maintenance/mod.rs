//! What a quorum member does beside Raft: says who leads and resigns without a majority, makes
//! checkpoints, keeps count of followers, names voters that do not respond, and as the leader ends
//! changes of the voters that were left half done. Uses `base`, `metadata`.

pub(super) mod election_backoff;
pub(super) mod failure_detector;
pub(super) mod followers;
pub(super) mod handover;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    Instant as _, ServerState, async_runtime::watch::WatchReceiver as _, metrics::RaftMetrics,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use self::followers::Followers;
use super::{
    machine::{Growth, Raft},
    observe::source::Publisher,
    rpc::{peer_check::PeerCheck, peers::Peers},
    settings::Leadership,
    types::{self, TypeConfig},
    voters::VoterChanges,
};
use crate::{
    base::{LeaderEpoch, NodeId, ports::Clock},
    metadata::{Position, features::KRAFT_VERSION},
};

/// A learner that was silent for so long is sent the log no longer
/// (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const LEARNER_FORGOTTEN: Duration = Duration::from_secs(300);
/// How often the leader looks after the members.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Recording the voters takes no longer, or is tried again.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// Voters that do not respond are named after this, and looked at again after each [`NAMED_EVERY`].
const NAMED_AFTER: Duration = Duration::from_secs(2);
const NAMED_EVERY: Duration = Duration::from_secs(10);

/// Follows leadership.
pub(crate) struct LeaderWatcher {
    pub(crate) raft: Raft,
    pub(crate) position: watch::Receiver<Position>,
    /// The leader resigns this long after a majority was last heard.
    pub(crate) lease: Duration,
    peers: Arc<Peers>,
    pub(crate) out: watch::Sender<Leadership>,
    /// Offset that must be applied before this member may lead again after it had resigned.
    barrier: Option<i64>,
    /// The epoch that this member was elected in, and when that was seen.
    elected: Option<(LeaderEpoch, Instant)>,
}

impl LeaderWatcher {
    pub(crate) fn new(
        raft: Raft,
        position: watch::Receiver<Position>,
        lease: Duration,
        peers: Arc<Peers>,
        out: watch::Sender<Leadership>,
    ) -> Self {
        Self { raft, position, lease, peers, out, barrier: None, elected: None }
    }

    /// Says who leads; `is_self` once the image has everything from before this member's epoch,
    /// and for as long as a majority responds.
    pub(crate) async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        loop {
            let wake = self.announce(&metrics.borrow_and_update());
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { break },
                changed = self.position.changed() => if changed.is_err() { break },
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }
        }
        // Raft has ended: nobody is known to lead.
        self.out.send_modify(|l| (l.leader, l.is_self) = (None, false));
    }

    /// Announces what `m` says; when to look again without news, if a lease is running.
    fn announce(&mut self, m: &RaftMetrics<TypeConfig>) -> Option<Instant> {
        let epoch = m.vote.leader_id.term;
        let applied = *self.position.borrow_and_update();
        let leads = m.state == ServerState::Leader && m.vote.committed;
        let until = self.lease_end(m, leads);
        let lost = until.is_some_and(|at| Instant::now() >= at);
        let led = self.out.borrow().is_self;
        if !leads {
            self.barrier = None;
        } else if lost || (self.barrier.is_some() && !led) {
            // What was proposed and not committed comes first, should a majority be heard again.
            self.barrier = m.last_log_index.and_then(|i| i64::try_from(i).ok());
        }
        let is_self = leads
            && !lost
            && m.current_leader == Some(m.id)
            && applied.epoch >= epoch
            && self.barrier.is_none_or(|at| applied.offset >= at);
        let next = Leadership { leader: m.current_leader.filter(|_| !lost), epoch, is_self };
        let was = *self.out.borrow();
        if was != next {
            if was.leader != next.leader || was.epoch != next.epoch {
                match next.leader.map(|l| l.0) {
                    Some(leader) => tracing::info!(leader, epoch, "Quorum leader changed"),
                    None => tracing::info!(epoch, "Quorum leader is unknown"),
                }
            }
            if was.is_self && lost {
                tracing::warn!(
                    epoch,
                    "Resigned as quorum leader: a majority of the voters does not respond"
                );
            }
            self.out.send_replace(next);
        }
        until.filter(|_| !lost)
    }

    /// Until when the responses of a majority let this leader lead; `None`: for ever, or it does
    /// not.
    fn lease_end(&mut self, m: &RaftMetrics<TypeConfig>, leads: bool) -> Option<Instant> {
        let epoch = m.vote.leader_id.term;
        if !leads {
            self.elected = None;
            return None;
        }
        let now = Instant::now();
        let elected = self.elected.filter(|(e, _)| *e == epoch).map_or(now, |(_, at)| at);
        self.elected = Some((epoch, elected));
        if m.membership_config.voter_ids().all(|id| id == m.id) {
            return None;
        }
        let last_contact = m.last_quorum_acked.and_then(|at| now.checked_sub(at.elapsed()));
        let slack = m.membership_config.voter_ids().map(|id| self.peers.distances.slack(id)).max();
        Some(last_contact.unwrap_or(elected).max(elected) + self.lease + slack.unwrap_or_default())
    }
}

/// Makes a checkpoint when the log grew enough, or by time if it grew at all.
pub(crate) async fn keep_checkpoints(raft: Raft, growth: Arc<Growth>, interval: Duration) {
    loop {
        let by_time = async {
            if interval.is_zero() {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(interval).await;
        };
        tokio::select! {
            () = growth.due.notified() => {}
            () = by_time => if !growth.is_any() { continue },
        }
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Notes how far the other members are, while this one leads.
pub(crate) async fn watch_followers(
    raft: Raft,
    followers: Arc<Followers>,
    peer_check: PeerCheck,
    clock: Arc<dyn Clock>,
) {
    let mut metrics = raft.data_metrics();
    while metrics.changed().await.is_ok() {
        let now_ms = clock.now().wall_ms;
        let members = raft.server_metrics().borrow_watched().membership_config.clone();
        let m = metrics.borrow_and_update();
        let Some(replication) = &m.replication else { continue };
        let leader_end = types::position(m.last_log.as_ref()).offset + 1;
        for (id, matched) in replication {
            let last_contact = m.heartbeat.as_ref().and_then(|h| h.get(id)).copied().flatten();
            let Some(last_contact) = last_contact else { continue };
            let age = i64::try_from(last_contact.elapsed().as_millis()).unwrap_or(i64::MAX);
            let end = types::position(matched.as_ref()).offset + 1;
            let recorded = members.membership().get_node(id).map(|n| n.directory_id);
            let directory = recorded.filter(|d| *d != crate::base::Uuid::ZERO);
            let directory = directory.unwrap_or_else(|| peer_check.directory_of(*id));
            followers.report(*id, directory, end, leader_end, now_ms.saturating_sub(age));
        }
    }
}

/// Names the voters that do not respond for as long as they leave the quorum without a leader.
pub(crate) async fn name_the_silent(
    changes: VoterChanges,
    peers: Arc<Peers>,
    mut leadership: watch::Receiver<Leadership>,
) {
    loop {
        if leadership.wait_for(|l| l.leader.is_none()).await.is_err() {
            return;
        }
        let mut due = Instant::now() + NAMED_AFTER;
        let mut named = String::new();
        loop {
            tokio::select! {
                found = leadership.wait_for(|l| l.leader.is_some()) => {
                    if found.is_err() {
                        return;
                    }
                    break;
                }
                () = sleep_until(due) => {}
            }
            due = Instant::now() + NAMED_EVERY;
            let ids: Vec<NodeId> = changes.voters().iter().map(|v| v.id).collect();
            let silent = peers.silent(&ids).join(", ");
            if !silent.is_empty() && silent != named {
                tracing::warn!(
                    voters = ids.len(),
                    "The metadata quorum has no leader; these voters do not respond: {silent}"
                );
                named = silent;
            }
        }
    }
}

/// Returns once the voters are recorded in the log. While this member leads, it records them as soon
/// as kraft.version is 1.
pub(crate) async fn record_voters(
    changes: &VoterChanges,
    peer_check: &PeerCheck,
    publisher: &Publisher,
) {
    let (mut position, mut leadership) = (publisher.position(), changes.leadership.clone());
    while !changes.is_dynamic() {
        let finalized = publisher.image().features().level(KRAFT_VERSION) > 0;
        if finalized && leadership.borrow_and_update().is_self {
            if let Err(e) = changes.record(peer_check, RECORD_TIMEOUT).await {
                tracing::warn!("kraft.version is 1, but the voters are not recorded yet: {e}");
                tokio::time::sleep(LOOK_EVERY).await;
            }
            continue;
        }
        tokio::select! {
            changed = position.changed() => if changed.is_err() { return },
            changed = leadership.changed() => if changed.is_err() { return },
        }
    }
}

/// While this member leads: ends changes of the voters that were left half done, and forgets
/// learners that are gone.
pub(crate) async fn look_after_members(changes: VoterChanges) {
    let mut leadership = changes.leadership.clone();
    let mut silent_since: BTreeMap<NodeId, Instant> = BTreeMap::new();
    while leadership.wait_for(|l| l.is_self).await.is_ok() {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = Instant::now();
        let (joint, silent) = silent_learners(&changes.raft);
        if joint {
            changes.settle().await;
        }
        silent_since.retain(|id, _| silent.contains(id));
        for id in silent {
            let since = *silent_since.entry(id).or_insert(now);
            if now.duration_since(since) > LEARNER_FORGOTTEN {
                changes.forget(id).await;
            }
        }
    }
}

/// Whether the voters are a joint set, and the learners that were silent for a while.
fn silent_learners(raft: &Raft) -> (bool, BTreeSet<NodeId>) {
    let metrics = raft.metrics();
    let m = metrics.borrow_watched();
    let members = m.membership_config.membership();
    let has_contact = |id: &NodeId| has_responded(&m, *id, LOOK_EVERY * 5);
    let silent = members.non_write_voter_ids().filter(|id| !has_contact(id)).collect();
    (members.get_joint_config().len() > 1, silent)
}

/// Whether this leader has had a response from the member `id` lately.
fn has_responded(m: &RaftMetrics<TypeConfig>, id: NodeId, within: Duration) -> bool {
    let at = m.heartbeat.as_ref().and_then(|h| h.get(&id)).copied().flatten();
    at.is_some_and(|at| at.elapsed() < within)
}
