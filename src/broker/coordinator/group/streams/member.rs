//! A member of a streams group (`StreamsGroupMember`): a thread of an application instance. Immutable; a
//! change makes another one. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    calls::StreamsHeartbeatCall,
    records::{
        Endpoint, OwnedTasks, Pairs, StreamsChange, StreamsCurrentValue, StreamsMemberValue,
        StreamsRecord, TaskEpochs, TaskSets, Tasks,
    },
};
use crate::{
    base::PartitionId,
    coordinator::group::{calls::Client, consumer::member::MemberState, records::Record},
};

/// A member of a streams group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamsMember {
    pub(crate) id: Arc<str>,
    pub(crate) epoch: i32,
    /// A call in this epoch is accepted too: the response with the next one may be lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client: Client,
    /// -1 if it never said.
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    pub(crate) process_id: Arc<str>,
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) tags: Pairs,
    /// What it may use.
    pub(crate) assigned: OwnedTasks,
    /// What it must give back.
    pub(crate) revoking: OwnedTasks,
}

impl StreamsMember {
    /// A member that nothing is known of.
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            instance_id: None,
            rack: None,
            client: Client::default(),
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            process_id: Arc::default(),
            endpoint: None,
            tags: Pairs::new(),
            assigned: OwnedTasks::default(),
            revoking: OwnedTasks::default(),
        }
    }

    /// Whether it has the target of `epoch`.
    pub(crate) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Whether it has nothing to do.
    pub(crate) fn is_idle(&self) -> bool {
        self.assigned == OwnedTasks::default()
    }

    /// The epoch in which it got an active task that it has or has to give back.
    pub(super) fn active_since(&self, subtopology: &str, partition: PartitionId) -> Option<i32> {
        let of = |held: &OwnedTasks| held.active.get(subtopology)?.get(&partition).copied();
        of(&self.assigned).or_else(|| of(&self.revoking))
    }

    /// Goes on to `epoch`; the one before is let in for a while.
    pub(super) fn advance(&mut self, epoch: i32) {
        if self.epoch != epoch {
            (self.previous_epoch, self.epoch) = (self.epoch, epoch);
        }
    }

    /// With what the heartbeat says.
    pub(super) fn updated(&self, call: &StreamsHeartbeatCall) -> Self {
        let mut next = self.clone();
        next.client = call.client.clone();
        next.instance_id = call.instance_id.clone().or(next.instance_id);
        next.rack = call.rack.clone().or(next.rack);
        // A joining member sends all that it has: without an endpoint it no longer has one.
        let kept = next.endpoint.filter(|_| call.epoch != 0);
        next.endpoint = call.endpoint.clone().or(kept);
        if let Some(ms) = call.rebalance_timeout_ms {
            next.rebalance_timeout_ms = ms;
        }
        if let Some(topology) = &call.topology {
            next.topology_epoch = topology.epoch;
        }
        if let Some(process_id) = &call.process_id {
            next.process_id = process_id.clone();
        }
        if let Some(tags) = &call.tags {
            next.tags.clone_from(tags);
        }
        next
    }

    /// Whether assignments may come out otherwise for what it says now.
    pub(super) fn counts_otherwise(&self, before: &Self) -> bool {
        let describe =
            |m: &Self| (m.topology_epoch, m.rack.clone(), m.tags.clone(), m.process_id.clone());
        describe(self) != describe(before)
    }

    /// With what its records say.
    pub(super) fn with_value(self, value: &StreamsMemberValue) -> Self {
        Self {
            instance_id: value.instance_id.clone(),
            rack: value.rack.clone(),
            client: value.client.clone(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topology_epoch: value.topology_epoch,
            process_id: value.process_id.clone(),
            endpoint: value.endpoint.clone(),
            tags: value.tags.clone(),
            ..self
        }
    }

    /// With what its records say that it has.
    pub(super) fn with_current(self, value: &StreamsCurrentValue) -> Self {
        Self {
            epoch: value.epoch,
            previous_epoch: value.previous_epoch,
            // Those of consumer groups count from 0.
            state: MemberState::from_code(value.state.saturating_sub(1)),
            assigned: value.assigned.clone(),
            revoking: value.revoking.clone(),
            ..self
        }
    }

    /// What it says about itself, as a record.
    pub(super) fn member_record(&self, group: &Arc<str>) -> Record {
        let value = StreamsMemberValue {
            instance_id: self.instance_id.clone(),
            rack: self.rack.clone(),
            client: self.client.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topology_epoch: self.topology_epoch,
            process_id: self.process_id.clone(),
            endpoint: self.endpoint.clone(),
            tags: self.tags.clone(),
        };
        record(group, StreamsChange::Member(self.id.clone(), Some(value)))
    }

    /// What it has, as a record.
    pub(super) fn current_record(&self, group: &Arc<str>) -> Record {
        let value = StreamsCurrentValue {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state: self.state.code().saturating_add(1),
            assigned: self.assigned.clone(),
            revoking: self.revoking.clone(),
        };
        record(group, StreamsChange::Current(self.id.clone(), Some(value)))
    }
}

/// A record of a streams group.
pub(super) fn record(group: &Arc<str>, change: StreamsChange) -> Record {
    Record::Streams(StreamsRecord { group: group.clone(), change })
}

/// Tombstones of a member.
pub(super) fn removal(group: &Arc<str>, member: &Arc<str>) -> [Record; 3] {
    [
        record(group, StreamsChange::Current(member.clone(), None)),
        record(group, StreamsChange::Target(member.clone(), None)),
        record(group, StreamsChange::Member(member.clone(), None)),
    ]
}

/// The tasks without their epochs.
pub(super) fn without_epochs(tasks: &TaskEpochs) -> Tasks {
    tasks.iter().map(|(id, p)| (id.clone(), p.keys().copied().collect())).collect()
}

/// What a member may use, as sent to it.
pub(crate) fn usable_tasks(held: &OwnedTasks) -> TaskSets {
    TaskSets {
        active: without_epochs(&held.active),
        standby: held.standby.clone(),
        warmup: held.warmup.clone(),
    }
}

/// Whether `tasks` has this one.
pub(super) fn has(tasks: &Tasks, id: &str, partition: PartitionId) -> bool {
    tasks.get(id).is_some_and(|p| p.contains(&partition))
}

/// Adds a task.
pub(super) fn put(tasks: &mut Tasks, id: &Arc<str>, partition: PartitionId) {
    tasks.entry(id.clone()).or_default().insert(partition);
}

/// Takes a task out; returns whether it was there.
pub(super) fn take(tasks: &mut Tasks, id: &str, partition: PartitionId) -> bool {
    let Some(partitions) = tasks.get_mut(id) else { return false };
    let was = partitions.remove(&partition);
    if partitions.is_empty() {
        tasks.remove(id);
    }
    was
}

/// The tasks one by one.
pub(super) fn each(tasks: &Tasks) -> impl Iterator<Item = (&Arc<str>, PartitionId)> {
    tasks.iter().flat_map(|(id, partitions)| partitions.iter().map(move |p| (id, *p)))
}

/// As [`each`], with epochs.
pub(super) fn each_since(
    tasks: &TaskEpochs,
) -> impl Iterator<Item = (&Arc<str>, PartitionId, i32)> {
    let each =
        |(id, p): (_, &BTreeMap<_, _>)| -> Vec<_> { p.iter().map(|(p, e)| (id, *p, *e)).collect() };
    tasks.iter().flat_map(each)
}
