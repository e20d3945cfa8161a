//! What a leader knows of its followers, and the in-sync replicas (ISR): who is caught up, how far
//! everybody has come, what to propose to the controller. A pure machine (`Partition.scala`,
//! `Replica.java`).
//!
//! While a proposal is under way the high watermark waits for the *maximal* ISR: the committed one
//! and whoever the proposal adds (KIP-497), so that it holds whichever way the controller decides.

mod rivals;
mod unloaded;

use std::time::Duration;

use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, Mutant, NodeId, Offset, mutant},
    metadata::{LeaderRecoveryState, PartitionRegistration, defaults, reverts},
    replica::brokers::Brokers,
};

/// Where a follower's fetch stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerAt {
    /// Who fetches.
    pub replica: NodeId,
    /// Its broker epoch; -1 if it does not say.
    pub replica_epoch: i64,
    /// The offset that it fetches: its log end.
    pub offset: Offset,
    /// Its log start offset.
    pub log_start: Offset,
}

/// What the controller last decided about a follower outside the ISR. One with a full or stalled
/// disk looks caught up until `replica.lag.time.max.ms` has passed, and must not delay commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Admission {
    /// Nothing against it.
    Open,
    /// Removed or rejected: the high watermark does not wait for it until its log grows again.
    Doubtful,
    /// Just rejected: it is proposed again after the driver's backoff, not with each fetch.
    Rejected,
}

/// A follower as its leader knows it (`ReplicaState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remote {
    /// Which broker.
    pub id: NodeId,
    /// Its log end; -1 before its first fetch.
    pub log_end: Offset,
    /// Its log start offset; -1 before its first fetch.
    pub log_start: Offset,
    /// Its broker epoch, as its last fetch reported; `None` before the first.
    pub broker_epoch: Option<i64>,
    /// When it last had all that the leader had.
    caught_up: Option<Mono>,
    /// When it last fetched.
    fetched: Option<Mono>,
    /// The leader's log end at that time.
    end_at_fetch: Offset,
    admission: Admission,
}

impl Remote {
    fn new(id: NodeId) -> Self {
        Self {
            id,
            log_end: -1,
            log_start: -1,
            broker_epoch: None,
            caught_up: None,
            fetched: None,
            end_at_fetch: -1,
            admission: Admission::Open,
        }
    }

    /// Whether it has all of the leader's log, which ends at `end`, or had it `lag` ago or later.
    fn is_caught_up(&self, end: Offset, now: Mono, lag: Duration) -> bool {
        self.log_end == end || self.caught_up.is_some_and(|at| now.since(at) <= lag)
    }

    /// When it last had all that the leader had.
    #[must_use]
    pub(crate) fn caught_up_at(&self) -> Option<Mono> {
        self.caught_up
    }

    /// A new leader epoch: an in-sync follower counts as caught up by now. One that is not in sync
    /// must not hold the high watermark back, and must fetch again before it joins: it may have been
    /// removed and assigned back, with an empty log, in metadata that this leader has skipped.
    fn reset(&mut self, in_sync: bool, end: Offset, now: Mono) {
        if !in_sync {
            *self = Self { admission: self.admission, ..Self::new(self.id) };
        }
        self.caught_up = in_sync.then_some(now);
        self.fetched = self.caught_up;
        self.end_at_fetch = end;
    }

    /// It fetches from `at` on, while the leader's log ends at `end`. Had it come to where the log
    /// ended at its last fetch, then it was caught up at that time.
    fn fetch(&mut self, at: &FollowerAt, end: Offset, now: Mono) {
        if at.offset >= end {
            self.caught_up = self.caught_up.max(Some(now));
        } else if at.offset >= self.end_at_fetch {
            self.caught_up = self.caught_up.max(self.fetched);
        }
        if self.admission == Admission::Doubtful && (0..at.offset).contains(&self.log_end) {
            self.admission = Admission::Open;
        }
        self.log_end = at.offset;
        self.log_start = at.log_start;
        self.broker_epoch = Some(at.replica_epoch);
        self.fetched = Some(now);
        self.end_at_fetch = self.end_at_fetch.max(end);
    }
}

/// An ISR proposed to the controller (AlterPartition, KIP-497).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The leader epoch of the proposer.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal changes.
    pub partition_epoch: i32,
    /// The proposed ISR with broker epochs, -1 where none is known (KIP-903).
    pub isr: Vec<(NodeId, i64)>,
    /// The recovery state: a leader that was elected has recovered (KIP-704).
    pub recovery: LeaderRecoveryState,
}

/// A partition as the controller committed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedIsr {
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch.
    pub partition_epoch: i32,
    /// The ISR.
    pub isr: Vec<NodeId>,
}

/// What follows from a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IsrNext {
    /// Nothing; or the metadata will follow.
    Wait,
    /// The ISR is committed; the partition has this partition epoch now.
    Committed(i32),
    /// There may be something to propose later.
    RetryLater,
}

#[derive(Debug)]
struct Proposed {
    proposal: IsrProposal,
    /// Whether it is on its way.
    sent: bool,
    /// Whether only metadata can end it: the controller refused it because this leader's
    /// knowledge is out of date.
    stale: bool,
}

/// What is true of the log and the clock when the leader decides something.
#[derive(Debug, Clone, Copy)]
pub struct LeaderView<'a> {
    /// The leader's own log end.
    pub end: Offset,
    /// How much of its own log counts for the high watermark: in the durable mode what is flushed.
    pub own: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// The other brokers.
    pub brokers: &'a Brokers,
    /// The present.
    pub now: Mono,
}

/// A leader of one partition.
#[derive(Debug)]
pub struct Leader {
    me: NodeId,
    epoch: LeaderEpoch,
    epoch_start: Offset,
    isr: Box<[NodeId]>,
    recovery: LeaderRecoveryState,
    remotes: Box<[Remote]>,
    /// Limits `min.insync.replicas`: see [`Leader::count_replicas`].
    replication_factor: usize,
    proposed: Option<Box<Proposed>>,
    watched: bool,
    /// The count of heartbeats when it sent its producers away, if no follower has fetched since.
    pub(super) cut_off_at: Option<u64>,
    /// The topic was restored, and this log may lack markers from that time.
    pub(super) lacks_markers: bool,
    /// The log start offset that a follower must have reported before it joins the ISR.
    pub(super) required_start: Offset,
    /// No `acks=1` record at or above it has been acknowledged, by this leader or an earlier one.
    pub(super) acked_end: Offset,
    /// The leader that it followed before, while that has all acknowledged records.
    pub(super) predecessor: Option<NodeId>,
    /// The broker is stopping, so a follower that joins the ISR may be elected at once.
    pub(super) is_leaving: bool,
    /// Another replica knows a later epoch with another leader (`replica/succession`).
    pub(in crate::replica) is_replaced: bool,
}

impl Leader {
    /// Becomes the leader by `registration` with a log that ends at `end`.
    #[must_use]
    pub fn new(me: NodeId, registration: &PartitionRegistration, end: Offset, now: Mono) -> Self {
        let mut leader = Self {
            me,
            epoch: registration.leader_epoch,
            epoch_start: end,
            isr: Box::default(),
            recovery: LeaderRecoveryState::Recovered,
            remotes: Box::default(),
            replication_factor: 1,
            proposed: None,
            watched: false,
            cut_off_at: None,
            lacks_markers: false,
            required_start: 0,
            acked_end: end,
            predecessor: None,
            is_leaving: false,
            is_replaced: false,
        };
        leader.assign(registration);
        for remote in &mut leader.remotes {
            remote.reset(leader.isr.contains(&remote.id), end, now);
        }
        leader
    }

    /// Goes on with a changed registration, under a new leader epoch or the same. A proposal that
    /// was under way is either what `registration` contains, or can no longer be accepted: the
    /// controller takes one only for the partition epoch it was made at.
    pub fn update(&mut self, registration: &PartitionRegistration, end: Offset, now: Mono) {
        self.assign(registration);
        if registration.leader_epoch.saturating_sub(self.epoch) > 1 {
            // Another broker may have led in between, and the followers truncated their logs to
            // its.
            self.remotes.iter_mut().for_each(|remote| *remote = Remote::new(remote.id));
        }
        if registration.leader_epoch != self.epoch {
            self.epoch = registration.leader_epoch;
            self.epoch_start = end;
            self.is_replaced = false;
            for remote in &mut self.remotes {
                remote.reset(self.isr.contains(&remote.id), end, now);
            }
        }
    }

    fn assign(&mut self, registration: &PartitionRegistration) {
        let known = |id: &NodeId| self.remotes.iter().find(|r| r.id == *id).copied();
        let others = registration.replicas.iter().filter(|id| **id != self.me);
        self.remotes = others.map(|id| known(id).unwrap_or_else(|| Remote::new(*id))).collect();
        self.count_replicas(registration);
        self.commit_isr(registration.isr.clone());
        self.recovery = registration.recovery;
    }

    /// Leaves the new replicas of a reassignment out only while the ELR is empty. A controller of
    /// 0.6.0 counts them, and takes the ELR to have all that is committed. Returns whether the count
    /// has changed.
    pub(super) fn count_replicas(&mut self, registration: &PartitionRegistration) -> bool {
        let count = match registration.elr() {
            [] => reverts::replication_factor(registration),
            _ => registration.replicas.len(),
        };
        std::mem::replace(&mut self.replication_factor, count) != count
    }

    fn commit_isr(&mut self, isr: Box<[NodeId]>) {
        for remote in &mut self.remotes {
            if isr.contains(&remote.id) {
                remote.admission = Admission::Open;
            } else if self.isr.contains(&remote.id) {
                remote.admission = Admission::Doubtful;
            }
        }
        self.isr = isr;
        self.proposed = None;
    }

    /// Marks the followers that `proposal` failed to add.
    fn mark_left_out(&mut self, proposal: &IsrProposal, admission: Admission) {
        for remote in self.remotes.iter_mut().filter(|r| !self.isr.contains(&r.id)) {
            if proposal.isr.iter().any(|(id, _)| *id == remote.id) {
                remote.admission = admission;
            }
        }
    }

    /// Where the log ended when it began to lead under its epoch.
    #[must_use]
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The log was cut to `end`, as a copy's may be: followers need not have come further.
    pub fn cut(&mut self, end: Offset) {
        self.epoch_start = self.epoch_start.min(end);
    }

    /// The committed ISR.
    #[must_use]
    pub fn isr(&self) -> &[NodeId] {
        &self.isr
    }

    /// The followers.
    #[must_use]
    pub fn remotes(&self) -> &[Remote] {
        &self.remotes
    }

    /// `min.insync.replicas`, or its default for this partition.
    #[must_use]
    pub(crate) fn wanted_isr(&self, configured: Option<usize>) -> usize {
        configured.unwrap_or_else(|| defaults::min_isr(None, self.replication_factor))
    }

    /// `min.insync.replicas`, as far as there are so many replicas.
    #[must_use]
    pub(crate) fn min_isr(&self, configured: usize) -> usize {
        configured.min(self.replication_factor)
    }

    fn is_added(&self, id: NodeId) -> bool {
        let proposed = self.proposed.as_ref();
        proposed.is_some_and(|p| p.proposal.isr.iter().any(|(member, _)| *member == id))
    }

    /// The leader appended, and its log had ended at `old_end`: whoever had it all up to there
    /// was caught up until now. So the followers of an idle partition, whose fetches need not be
    /// looked at, begin to lag only when there is something to lag behind.
    pub fn appended(&mut self, old_end: Offset, now: Mono) {
        for remote in self.remotes.iter_mut().filter(|r| r.log_end == old_end) {
            remote.caught_up = Some(now);
        }
    }

    /// Whether a fetch may come from `replica`, and with this broker epoch.
    ///
    /// # Errors
    /// `UnknownLeaderEpoch` if it is no replica although it knows the leader epoch, which it does
    /// if `knows_epoch`: this leader has not yet heard of a reassignment. `NotLeaderOrFollower`
    /// otherwise, and for any epoch of an active broker but its own (KIP-903). Kafka accepts a
    /// higher one, but that may be of a clone of the cluster: its position would count as the real
    /// follower's, and on an idle partition no later fetch would correct it.
    pub(crate) fn check_follower(
        &self,
        replica: NodeId,
        replica_epoch: i64,
        knows_epoch: bool,
        brokers: &Brokers,
    ) -> Result<(), ErrorCode> {
        if !self.remotes.iter().any(|r| r.id == replica) {
            return Err(if knows_epoch {
                ErrorCode::UnknownLeaderEpoch
            } else {
                ErrorCode::NotLeaderOrFollower
            });
        }
        let known = brokers.active_epoch(replica);
        if replica_epoch != -1 && known.is_some_and(|known| known != replica_epoch) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// Notes a follower's fetch, which [`Leader::check_follower`] let pass. `end` is the leader's
    /// log end.
    pub fn fetched(&mut self, at: &FollowerAt, end: Offset, now: Mono) {
        if let Some(remote) = self.remotes.iter_mut().find(|r| r.id == at.replica) {
            remote.fetch(at, end, now);
            self.cut_off_at = None;
        }
    }

    /// Whether `remote` may be in an ISR: active, and heard of in this life. Of one that fetched without
    /// an epoch nobody knows whether it still has what it had then.
    fn is_eligible(remote: &Remote, brokers: &Brokers) -> bool {
        let (Some(reported), Some(known)) = (remote.broker_epoch, brokers.active_epoch(remote.id))
        else {
            return false;
        };
        reported == known
    }

    /// How far every member of the maximal ISR has come, and every follower that is caught up and
    /// about to join it: or the high watermark would run away from it for ever. `None` while the
    /// committed ISR is below `min.insync.replicas`.
    #[must_use]
    pub(crate) fn reached(&self, view: &LeaderView<'_>) -> Option<Offset> {
        if self.isr.len() < self.min_isr(view.min_isr) {
            return None;
        }
        let mut reached = view.own;
        if mutant(Mutant::HighWatermarkIsLogEnd) {
            return Some(reached);
        }
        for remote in self.remotes.iter().filter(|r| r.log_end < view.own) {
            if self.is_in_or_joining(remote, view) {
                reached = reached.min(remote.log_end);
            }
        }
        Some(reached)
    }

    fn is_in_or_joining(&self, remote: &Remote, view: &LeaderView<'_>) -> bool {
        self.isr.contains(&remote.id)
            || self.is_added(remote.id)
            || (remote.admission == Admission::Open
                && remote.is_caught_up(view.end, view.now, view.lag_max)
                && Self::is_eligible(remote, view.brokers))
    }

    /// The lowest log start offset of this replica, whose own is `own`, and of the followers on
    /// brokers that are alive (`Partition.lowWatermarkIfLeader`). -1 while a follower has yet to
    /// report its own. Unlike in Kafka, offline followers count if they could be elected.
    #[must_use]
    pub fn low_watermark(&self, own: Offset, min_isr: usize, brokers: &Brokers) -> Offset {
        let alive = self.remotes.iter().filter(|r| brokers.is_alive(r.id));
        alive.chain(self.rivals(min_isr)).map(|r| r.log_start).fold(own, Offset::min)
    }

    /// Whether [`Leader::propose`] has something that is not for time to bring about.
    #[must_use]
    pub fn is_due(&self, view: &LeaderView<'_>) -> bool {
        match &self.proposed {
            Some(proposed) => !proposed.sent && !proposed.stale,
            None => {
                self.recovery == LeaderRecoveryState::Recovering
                    || self.remotes.iter().any(|r| self.may_join(r, view))
            }
        }
    }

    /// A follower may join once it has all that is committed and has come into this leader's
    /// epoch: before, it may lack what earlier leaders committed. One that lacks anything must be
    /// heard of, or it would join only to be put out again. It must also have deleted what the
    /// leader has: elected, it would serve those records again.
    fn may_join(&self, remote: &Remote, view: &LeaderView<'_>) -> bool {
        let recently = |at| view.now.since(at) <= view.lag_max;
        (remote.log_end == view.end || remote.fetched.is_some_and(recently))
            && remote.log_end >= view.high_watermark
            && remote.log_end >= self.epoch_start
            && (!self.is_leaving || remote.log_end >= self.acked_end.min(view.end))
            && remote.log_start.max(0) >= self.required_start
            && remote.admission != Admission::Rejected
            && !self.isr.contains(&remote.id)
            && Self::is_eligible(remote, view.brokers)
    }

    /// What to send to the controller now, if anything: a proposal that must be sent again, an
    /// expansion, a shrink, or the end of recovery. It counts as sent with this.
    pub fn propose(&mut self, partition_epoch: i32, view: &LeaderView<'_>) -> Option<IsrProposal> {
        if let Some(proposed) = &mut self.proposed {
            let again = !proposed.sent && !proposed.stale;
            proposed.sent |= again;
            return again.then(|| proposed.proposal.clone());
        }
        for remote in self.remotes.iter_mut().filter(|r| r.admission == Admission::Rejected) {
            remote.admission = Admission::Doubtful;
        }
        // An expansion that is rejected again and again must not keep the ISR from shrinking.
        let shrinks = self.isr.iter().any(|id| self.is_out_of_sync(*id, view));
        let joins =
            |r: &&Remote| self.may_join(r, view) && (r.admission == Admission::Open || !shrinks);
        let mut isr: Vec<NodeId> = self.isr.to_vec();
        isr.extend(self.remotes.iter().filter(joins).map(|r| r.id));
        if isr.len() == self.isr.len() {
            isr.retain(|id| !self.is_out_of_sync(*id, view));
        }
        let recovered = self.recovery == LeaderRecoveryState::Recovering;
        if isr.len() == self.isr.len() && !recovered {
            return None;
        }
        let with_epoch = |id: NodeId| (id, self.broker_epoch(id, view.brokers));
        let proposal = IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch,
            isr: isr.into_iter().map(with_epoch).collect(),
            recovery: LeaderRecoveryState::Recovered,
        };
        if mutant(Mutant::ShrinkWithoutController) && proposal.isr.len() < self.isr.len() {
            self.isr = proposal.isr.iter().map(|(id, _)| *id).collect();
            return None;
        }
        let proposed = Proposed { proposal: proposal.clone(), sent: true, stale: false };
        self.proposed = Some(Box::new(proposed));
        Some(proposal)
    }

    fn is_out_of_sync(&self, id: NodeId, view: &LeaderView<'_>) -> bool {
        let remote = self.remotes.iter().find(|r| r.id == id);
        let caught_up = |r: &Remote| r.is_caught_up(view.end, view.now, view.lag_max);
        id != self.me && !remote.is_some_and(caught_up)
    }

    /// The epoch under which a member is proposed. Of one that has not fetched yet none is known,
    /// and need not be: if it restarts, the controller takes it out of the ISR itself.
    pub(in crate::replica) fn broker_epoch(&self, id: NodeId, brokers: &Brokers) -> i64 {
        if id == self.me {
            return brokers.active_epoch(id).unwrap_or(-1);
        }
        self.remotes.iter().find(|r| r.id == id).and_then(|r| r.broker_epoch).unwrap_or(-1)
    }

    /// The controller replied to `proposal`. A reply to another one than the present changes
    /// nothing.
    pub(crate) fn on_response(
        &mut self,
        proposal: &IsrProposal,
        result: Result<CommittedIsr, ErrorCode>,
    ) -> IsrNext {
        let Some(proposed) = self.proposed.as_mut().filter(|p| p.proposal == *proposal) else {
            return IsrNext::Wait;
        };
        match result {
            Ok(result) => {
                let fits = result.leader_epoch == proposal.leader_epoch
                    && result.partition_epoch >= proposal.partition_epoch;
                if !fits {
                    proposed.stale = true;
                    return IsrNext::Wait;
                }
                if self.isr.iter().any(|id| !result.isr.contains(id)) {
                    // Only the metadata shows whether that member has entered the ELR.
                    self.replication_factor = self.remotes.len() + 1;
                }
                self.commit_isr(result.isr.into());
                self.mark_left_out(proposal, Admission::Doubtful);
                self.recovery = proposal.recovery;
                IsrNext::Committed(result.partition_epoch)
            }
            // The controller knew this partition epoch and did not do it: nothing is open.
            Err(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => {
                self.mark_left_out(proposal, Admission::Rejected);
                self.proposed = None;
                IsrNext::RetryLater
            }
            Err(
                ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest
                | ErrorCode::NewLeaderElected,
            ) => {
                proposed.stale = true;
                IsrNext::Wait
            }
            Err(_) => {
                proposed.sent = false;
                IsrNext::RetryLater
            }
        }
    }

    /// Whether somebody must look again when time has passed: a follower lags that is in the ISR,
    /// or that the high watermark waits for.
    #[must_use]
    pub fn lags(&self, view: &LeaderView<'_>) -> bool {
        let lags = |r: &Remote| {
            let counts =
                self.isr.contains(&r.id) || r.is_caught_up(view.end, view.now, view.lag_max);
            counts && r.log_end != view.end
        };
        self.remotes.iter().any(lags)
    }

    /// Whether somebody looks again when time has passed.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        self.watched
    }

    /// Notes whether somebody does.
    pub(crate) fn set_watched(&mut self, watched: bool) {
        self.watched = watched;
    }
}
