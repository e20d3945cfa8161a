//! Planned changes of a partition: a preferred election, and the end of a reassignment that removes
//! replicas. The controller knows only the ISR, whose members may lack `acks=1` records and may
//! have synced nothing. So the leader proposes these changes with `HandOver`, once it has seen that
//! they lose nothing (`replica/handover`).
//!
//! A leader sees a reassignment in the metadata. For an election, the controller names the wanted
//! leader in its responses to heartbeats. That is soft state: the next controller forgets it.
//!
//! Invariants:
//! - A proposal ends only with its partition epoch. Even a rejected one raises that epoch: the
//!   leader resumes acknowledging then, and a delayed duplicate must not be accepted afterwards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::{ChangeBuilder, Election, elections::Effect};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, NodeId},
    controller::{
        backlog::SLICE,
        command::{ApiError, Outcome, SubmitBody, error_fields},
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{
        BrokerRegistration, PartitionRegistration, Record, Topic, record::PartitionChange,
        reverts::is_reverting,
    },
    pb::controller as pb,
};

/// A wanted leader is named again after this time: a response may be lost, or an attempt may fail.
const RESEND_MS: i64 = 1000;
/// After this time the election is left to the next request or automatic rebalance.
const EXPIRY_MS: i64 = 30_000;
/// The result for a partition whose request must be repeated once its leader has handed over.
pub(in crate::controller) const AWAITS_HANDOVER: ErrorCode = ErrorCode::RequestTimedOut;
/// The result for a cancellation that is committed, and ends by itself after a read-back. It is
/// repeated likewise, and never reaches a client (`retries::accept_reverting`).
pub(in crate::controller) const AWAITS_READ_BACK: ErrorCode = ErrorCode::ReassignmentInProgress;

/// The replicas that must be in sync, and safe copies, before a reassignment completes. A smaller
/// replication factor waits for every target, lest the ISR shrink needlessly.
#[must_use]
pub fn required_copies(replicas: &[NodeId], adding: &[NodeId], removing: &[NodeId]) -> Vec<NodeId> {
    match adding.len() < removing.len() {
        true => replicas.iter().copied().filter(|n| !removing.contains(n)).collect(),
        false => adding.to_vec(),
    }
}

/// How many replicas with all committed records the reassignment of `p` would leave, if its new
/// replicas are in sync, and it removes such a replica but keeps one that is behind.
///
/// Unlike in Kafka, it waits while that is less than `min.insync.replicas`: old and new replicas
/// have acknowledged records together, so its end would stop writes and leave those records one
/// failure from loss. Waiting for the whole target instead would keep an operator from replacing
/// two dead brokers one at a time.
#[must_use]
pub fn copies_left(p: &PartitionRegistration) -> Option<usize> {
    let is_complete = |n: &NodeId| p.isr.contains(n) || p.elr().contains(n);
    let staying = || p.replicas.iter().filter(|n| !p.removing().contains(n));

    let has_copied = !is_reverting(p) && p.adding().iter().all(|n| p.isr.contains(n));
    let loses_copy = p.removing().iter().any(is_complete) && !staying().all(is_complete);
    (has_copied && loses_copy).then(|| staying().filter(|n| is_complete(n)).count())
}

/// What a leader has confirmed.
#[derive(Debug, Default)]
pub(super) struct Confirmed {
    pub(super) safe_copies: Vec<NodeId>,
    pub(super) successor: Option<NodeId>,
}

#[derive(Debug, Clone, Copy)]
struct Wanted {
    successor: NodeId,
    leader_epoch: LeaderEpoch,
    expires: Mono,
}

/// The handovers that are wanted of one broker incarnation.
#[derive(Debug, Default)]
struct OfLeader {
    broker_epoch: i64,
    wanted: BTreeMap<PartitionKey, Wanted>,
    /// The keys of `wanted` that were never sent.
    unsent: BTreeSet<PartitionKey>,
    /// Sent keys with the time of the next sending, in that order. Some may have left `wanted`.
    sent: VecDeque<(Mono, PartitionKey)>,
}

impl OfLeader {
    fn next_due(&mut self, now: Mono) -> Option<PartitionKey> {
        let resent = || self.sent.pop_front_if(|(due, _)| *due <= now).map(|(_, key)| key);
        self.unsent.pop_first().or_else(resent)
    }
}

/// The elections that wait for their leaders.
#[derive(Debug, Default)]
pub(in crate::controller) struct Handovers {
    by_leader: BTreeMap<NodeId, OfLeader>,
}

impl Handovers {
    fn of(&mut self, broker: &BrokerRegistration) -> &mut OfLeader {
        let own = self.by_leader.entry(broker.id).or_default();
        if own.broker_epoch != broker.epoch {
            *own = OfLeader { broker_epoch: broker.epoch, ..OfLeader::default() };
        }
        own
    }
}

/// Lists the eligible leader replicas among `behind` after the leader in `last_known_elr`, so that
/// they wait for its return. Removing them from the ELR instead would risk committed records if the
/// leader comes back without its log.
fn mark_behind(key: PartitionKey, p: &PartitionRegistration, behind: &[i32]) -> PartitionChange {
    let behind = p.elr().iter().copied().filter(|n| behind.contains(&n.0));
    let marked: Vec<NodeId> = p.leader.into_iter().chain(behind).collect();
    let last_known_elr = (marked.len() > 1).then_some(marked);
    PartitionChange { last_known_elr, ..PartitionChange::of(key.0, key.1) }
}

/// The result of a request that waits for `successor`. It stands if that never catches up.
pub(super) fn awaits(successor: NodeId) -> ApiError {
    let text = format!(
        "Broker {successor} has not caught up with the leader, which keeps the partition so that \
         no acknowledged record is lost. Check that broker's log and its connection to the leader."
    );
    ApiError::new(AWAITS_HANDOVER, text)
}

impl CommandContext<'_> {
    /// Whether a running broker has yet to hand over a partition.
    pub(in crate::controller) fn awaits_handovers(&self) -> bool {
        let mut all = self.handovers.by_leader.iter();
        all.any(|(id, own)| !own.wanted.is_empty() && self.image().brokers().is_active(*id))
    }

    /// If `change` replaces a leader that works, asks that one to hand over instead, and returns its
    /// successor. The caller must then drop the change.
    pub(in crate::controller) fn defer_to_leader(
        &mut self,
        change: &PartitionChange,
    ) -> Option<NodeId> {
        let key = (change.topic_id, change.partition);
        let p = self.image().topics().partition(key.0, key.1)?;
        let leader = p.leader?;
        let successor = change.leader.flatten().filter(|n| *n != leader && p.isr.contains(n))?;

        let works = self.may_lead(p, leader, Effect::default())
            && self.fitness(key, p, leader) <= self.fitness(key, p, successor);
        if !works {
            return None;
        }

        let expires = self.now.mono.after_ms(EXPIRY_MS);
        let wanted = Wanted { successor, leader_epoch: p.leader_epoch, expires };
        let broker = self.draft.image().brokers().get(leader)?;
        let own = self.handovers.of(broker);
        if own.wanted.insert(key, wanted).is_none() {
            own.unsent.insert(key);
        }
        Some(successor)
    }

    /// What the response to a heartbeat of `broker` requests.
    pub(in crate::controller) fn wanted_leaders(
        &mut self,
        broker: &BrokerRegistration,
    ) -> Vec<pb::WantedLeader> {
        let now = self.now.mono;
        let own = self.handovers.of(broker);

        let mut all = Vec::new();
        while all.len() < SLICE
            && let Some(key) = own.next_due(now)
        {
            let p = self.draft.image().topics().partition(key.0, key.1);
            let wanted = own.wanted.get(&key).filter(|wanted| {
                let is_possible = |p: &PartitionRegistration| {
                    p.leader_epoch == wanted.leader_epoch && p.isr.contains(&wanted.successor)
                };
                now < wanted.expires && p.is_some_and(|p| is_possible(p))
            });
            let Some(wanted) = wanted else {
                own.wanted.remove(&key);
                continue;
            };

            all.push(pb::WantedLeader {
                topic_id: Bytes::copy_from_slice(&key.0.0),
                partition: key.1,
                leader_epoch: wanted.leader_epoch,
                successor: wanted.successor.0,
            });
            own.sent.push_back((now.after_ms(RESEND_MS), key));
        }
        all
    }

    pub(in crate::controller) fn hand_over(&mut self, c: &pb::HandOver) -> Outcome {
        let sender = match self.broker_at(NodeId(c.broker_id), c.broker_epoch) {
            Ok(sender) => sender,
            Err(rejection) => return Outcome::refused(&rejection),
        };

        let results = c.partitions.iter().map(|item| {
            let (error, error_message) = error_fields(&self.hand_over_one(&sender, item));
            pb::Result { error, error_message }
        });
        let results = pb::Results { results: results.collect() };
        Outcome::submit(0, None, SubmitBody::Results(results))
    }

    fn hand_over_one(
        &mut self,
        sender: &BrokerRegistration,
        item: &pb::HandOverItem,
    ) -> Result<(), ApiError> {
        let key = (uuid_of(&item.topic_id), item.partition);
        let unknown = || ApiError::bare(ErrorCode::UnknownTopicId);
        let topic = self.image().topics().by_id(key.0).ok_or_else(unknown)?;
        let p = topic.partition(key.1).ok_or_else(unknown)?;
        let epochs = (item.leader_epoch, item.partition_epoch);
        super::alter_partition::check_epochs(sender.id, p, epochs).map_err(ApiError::bare)?;

        if !item.behind.is_empty() {
            let change = mark_behind(key, p, &item.behind);
            self.draft.push(Record::PartitionChange(change));
            return Ok(());
        }

        let Some(change) = self.confirmed_change(topic, p, item) else {
            self.draft.push(Record::PartitionChange(PartitionChange::of(key.0, key.1)));
            let text = "a broker has restarted, is stopping, or has a full, stalled or corrupt log";
            return Err(ApiError::new(ErrorCode::IneligibleReplica, text));
        };

        self.draft.push(Record::PartitionChange(change));
        if item.successor.is_some() {
            self.handovers.of(sender).wanted.remove(&key);
        }
        Ok(())
    }

    /// The change that `item` proposes; `None` if it would not be just that.
    fn confirmed_change(
        &self,
        topic: &Topic,
        p: &PartitionRegistration,
        item: &pb::HandOverItem,
    ) -> Option<PartitionChange> {
        self.check_members(&item.safe_copies).ok()?;
        self.check_members(item.successor.as_slice()).ok()?;

        let successor = item.successor.map(|member| NodeId(member.broker_id));
        // One that has asked to stop has ended its drain, and would pass the partition on at once.
        let broker = successor.and_then(|id| self.image().brokers().get(id));
        if broker.is_some_and(|b| self.sessions.stops(b.id, b.epoch)) {
            return None;
        }

        let safe_copies = item.safe_copies.iter().map(|member| NodeId(member.broker_id)).collect();
        let rules = self.rules(topic, Election::Online);
        let may_lead = |n| self.may_lead(p, n, Effect::default());
        let change = ChangeBuilder::new(p, rules, &may_lead, &|n| self.default_dir(n))
            .advice(self.advice((topic.id, item.partition), p, rules, Effect::default()))
            .confirmed(Confirmed { safe_copies, successor })
            .build(topic.id, item.partition)?;

        let is_awaited = || !self.awaited_replicas((topic.id, item.partition)).is_empty();
        if change.replicas.is_some() && is_awaited() {
            return None;
        }

        (change.leader.unwrap_or(p.leader) == successor.or(p.leader)).then_some(change)
    }
}
