//! Changes of many partitions at once: a broker is fenced, unfenced, stops, loses a directory; the
//! sweeps for preferred and unclean leaders (`ReplicationControlManager.generateLeaderAndIsrUpdates`).

use std::collections::BTreeSet;

use super::{ChangeBuilder, Election, Rules};
use crate::{
    base::{NodeId, PartitionId, Uuid},
    controller::{
        backlog::Task,
        context::CommandContext,
        index::{PartitionKey, is_imbalanced},
    },
    metadata::{
        BrokerRegistration, PartitionRegistration, Record, Topic,
        record::{BrokerRegistrationChange, PartitionChange},
    },
};

/// What happens to one broker; at most one of the three.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::controller) struct Effect {
    /// It leaves every ISR and leads nothing.
    pub(in crate::controller) remove: Option<NodeId>,
    /// It may lead although it is still fenced in the image.
    pub(in crate::controller) add: Option<NodeId>,
    /// It leaves ISR and ELR: what it holds is not to be trusted.
    pub(in crate::controller) unclean: Option<NodeId>,
}

impl Effect {
    pub(in crate::controller) fn removes(broker: NodeId) -> Self {
        Self { remove: Some(broker), ..Self::default() }
    }

    /// Whether the broker is out of the partitions from now on.
    pub(in crate::controller) fn takes(self, n: NodeId) -> bool {
        Some(n) == self.remove || Some(n) == self.unclean
    }
}

impl CommandContext<'_> {
    pub(in crate::controller) fn rules(&self, topic: &Topic, election: Election) -> Rules {
        Rules {
            metadata_version: self.metadata_version(),
            min_isr: self.configured_min_isr(&topic.name),
            elr: self.image().elr_enabled(),
            election,
        }
    }

    /// The election that a topic's configuration selects.
    pub(in crate::controller) fn usual_election(&self, topic: &str) -> Election {
        if self.unclean_election(topic) { Election::Unclean } else { Election::Online }
    }

    pub(super) fn may_lead(&self, p: &PartitionRegistration, n: NodeId, effect: Effect) -> bool {
        let Some(b) = self.image().brokers().get(n) else { return false };
        let active = !effect.takes(n) && (Some(n) == effect.add || b.is_active());
        active && p.directory(n).is_some_and(|dir| b.has_online_dir(dir))
    }

    /// The change of one partition under `effect`; `None` if nothing changes.
    pub(in crate::controller) fn changed(
        &self,
        topic: &Topic,
        number: PartitionId,
        rules: Rules,
        effect: Effect,
    ) -> Option<PartitionChange> {
        let p = topic.partition(number)?;
        let isr = p.isr.iter().copied().filter(|n| !effect.takes(*n)).collect();
        let key = (topic.id, number);
        let emptied = self.emptied_candidate(key, p, rules, effect);
        let may_lead = |n| self.may_lead(p, n, effect) || Some(n) == emptied;
        let default_dir = |n| self.default_dir(n);

        let builder = ChangeBuilder::new(p, rules, &may_lead, &default_dir)
            .advice(self.advice(key, p, rules, effect))
            .isr(isr)
            .unclean_shutdown(effect.unclean);
        match emptied {
            Some(n) => builder.directory(n, default_dir(n)).build(topic.id, number),
            None => builder.build(topic.id, number),
        }
    }

    /// Changes leader and ISR of `partitions` as `effect` demands.
    pub(super) fn affect(&mut self, partitions: Vec<PartitionKey>, effect: Effect) {
        self.begin(Task::Affect(effect), partitions);
    }

    /// Partitions with a replica on the broker, the draft included, where `is` holds; those that it
    /// leads come first, for their clients wait.
    fn partitions_where(
        &self,
        broker: NodeId,
        is: impl Fn(&PartitionRegistration) -> bool,
    ) -> Vec<PartitionKey> {
        let drafted = self.draft.delta().changed_topics();
        let topics: BTreeSet<Uuid> = self.index.topics_on(broker).chain(drafted).collect();
        let (mut leads, mut rest) = (Vec::new(), Vec::new());
        for topic in topics.into_iter().filter_map(|id| self.image().topics().by_id(id)) {
            for (number, p) in topic.iter().filter(|(_, p)| p.has_replica(broker) && is(p)) {
                let keys = if p.leader == Some(broker) { &mut leads } else { &mut rest };
                keys.push((topic.id, number));
            }
        }
        leads.append(&mut rest);
        leads
    }

    pub(in crate::controller) fn in_isr_of(&self, broker: NodeId) -> Vec<PartitionKey> {
        self.partitions_where(broker, |p| p.isr.contains(&broker))
    }

    pub(in crate::controller) fn has_replicas(&self, broker: NodeId) -> bool {
        !self.partitions_where(broker, |_| true).is_empty()
    }

    fn in_isr_or_elr_of(&self, broker: NodeId) -> Vec<PartitionKey> {
        self.partitions_where(broker, |p| p.isr.contains(&broker) || p.elr().contains(&broker))
    }

    /// Whether the broker leads anything, the draft included, or is still to be taken out of
    /// partitions.
    pub(in crate::controller) fn leads_any(&self, broker: NodeId) -> bool {
        if self.backlog.holds(broker) {
            return true;
        }
        let is = |p: Option<&PartitionRegistration>| {
            isize::from(p.is_some_and(|p| p.leader == Some(broker)))
        };
        let drafted: isize =
            self.draft.delta().changed_partitions().map(|d| is(d.new) - is(d.old)).sum();
        isize::try_from(self.index.leads(broker)).unwrap_or(isize::MAX) + drafted > 0
    }

    /// Partitions of an index set as they are with the draft: `is` decides for each.
    pub(in crate::controller) fn still(
        &self,
        set: &BTreeSet<PartitionKey>,
        is: impl Fn(&PartitionRegistration) -> bool,
    ) -> Vec<PartitionKey> {
        let drafted: BTreeSet<PartitionKey> =
            self.draft.delta().changed_partitions().map(|d| (d.topic_id, d.partition)).collect();
        let all = set.union(&drafted).copied();
        all.filter(|(id, p)| self.image().topics().partition(*id, *p).is_some_and(|s| is(s)))
            .collect()
    }

    pub(in crate::controller) fn fence(&mut self, broker: &BrokerRegistration) {
        let mut change = BrokerRegistrationChange::of(broker.id, broker.epoch);
        change.fenced = Some(true);
        self.draft.push(Record::BrokerRegistrationChange(change));
        self.affect(self.in_isr_of(broker.id), Effect::removes(broker.id));
    }

    pub(in crate::controller) fn unfence(&mut self, broker: &BrokerRegistration) {
        let mut change = BrokerRegistrationChange::of(broker.id, broker.epoch);
        change.fenced = Some(false);
        self.draft.push(Record::BrokerRegistrationChange(change));
        self.follow_min_isr();
        let leaderless = self.still(self.index.leaderless(), |p| p.leader.is_none());
        self.affect(leaderless, Effect { add: Some(broker.id), ..Effect::default() });
    }

    pub(in crate::controller) fn begin_shutdown(&mut self, broker: &BrokerRegistration) {
        let mut change = BrokerRegistrationChange::of(broker.id, broker.epoch);
        change.in_controlled_shutdown = Some(true);
        self.draft.push(Record::BrokerRegistrationChange(change));
        self.affect(self.in_isr_of(broker.id), Effect::removes(broker.id));
    }

    pub(in crate::controller) fn unregister(&mut self, broker: &BrokerRegistration) {
        self.draft.push(Record::UnregisterBroker { broker: broker.id, epoch: broker.epoch });
        self.affect(self.in_isr_or_elr_of(broker.id), Effect::removes(broker.id));
        self.follow_min_isr();
    }

    /// An incarnation has ended, as its successor reports.
    pub(in crate::controller) fn incarnation_ended(&mut self, broker: NodeId, clean: bool) {
        // Without ELR the last member stays in the ISR. Registration is retried until no work is
        // left, so partitions that would not change must not count as work.
        let elr = self.image().elr_enabled();
        let is_done = |p: &PartitionRegistration| {
            let marked = clean || p.replicas.len() == 1 || p.needs_unclean_recovery();
            !elr && p.leader.is_none() && p.isr.len() == 1 && marked
        };
        let keys = self.partitions_where(broker, |p| {
            (p.isr.contains(&broker) && !is_done(p)) || (!clean && p.elr().contains(&broker))
        });
        let unclean = Effect { unclean: Some(broker), ..Effect::default() };
        self.begin_anew(Task::Affect(if clean { Effect::removes(broker) } else { unclean }), keys);
    }

    /// Log directories of the broker went offline: replicas in them leave their ISRs.
    pub(in crate::controller) fn directories_offline(
        &mut self,
        broker: &BrokerRegistration,
        offline: &[Uuid],
    ) {
        let (lost, left): (Vec<Uuid>, Vec<Uuid>) =
            broker.log_dirs.iter().copied().partition(|dir| offline.contains(dir));
        if lost.is_empty() {
            return;
        }
        let mut change = BrokerRegistrationChange::of(broker.id, broker.epoch);
        change.log_dirs = Some(left);
        self.draft.push(Record::BrokerRegistrationChange(change));
        let id = broker.id;
        let is_lost = |dir: Uuid| lost.contains(&dir);
        let keys = self.partitions_where(id, |p| p.directory(id).is_some_and(is_lost));
        self.affect(keys, Effect::removes(id));
    }

    /// Gives partitions back to their preferred leaders.
    pub(in crate::controller) fn elect_preferred(&mut self) {
        let keys = self.still(self.index.imbalanced(), is_imbalanced);
        self.begin_anew(Task::Prefer, keys);
    }

    /// Looks for a leader of every partition without one: outside the ISR where topics want that.
    pub(in crate::controller) fn elect_unclean(&mut self) {
        let keys = self.still(self.index.leaderless(), |p| p.leader.is_none());
        self.begin_anew(Task::Affect(Effect::default()), keys);
    }
}
