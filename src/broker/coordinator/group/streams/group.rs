//! A streams group (KIP-1071; `StreamsGroup`): what its records say, and what follows from them. It
//! changes by records alone; a clone shares everything, so that readers can keep the group as it was
//! when it was last committed. Synchronous.

use std::sync::Arc;

use imbl::OrdMap;

use super::{
    member::{StreamsMember, record},
    records::{OwnedTasks, Pairs, StreamsChange, StreamsEpoch, TaskSets},
    topology::Topology,
};
use crate::coordinator::group::{
    calls::ListedGroup,
    consumer::{
        group::{SubscribedTopics, SubscriptionCount},
        records::TargetEpoch,
    },
    offsets::expiry::Owner,
    records::{OffsetAndMetadata, Record},
};

/// The protocol type, and the group type, of streams groups.
pub(super) const STREAMS: &str = "streams";
/// The epoch of a heartbeat that leaves.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The epoch of a static member that will be back.
pub(crate) const LEAVE_STATIC_EPOCH: i32 = -2;

/// A streams group.
#[derive(Debug, Clone)]
pub(crate) struct StreamsGroup {
    pub(crate) id: Arc<str>,
    pub(crate) epoch: i32,
    pub(crate) metadata_hash: i64,
    /// The epoch of the topology whose topics were last found in order; -1 if they are not.
    pub(crate) validated: i32,
    /// The settings that the last target rests on.
    pub(crate) configs: Option<Pairs>,
    /// The group epoch that the target was computed for; -1 once it is taken away.
    pub(crate) target_epoch: i32,
    /// When it was computed, in milliseconds since the Unix epoch; 0 if unknown.
    pub(crate) target_ms: i64,
    pub(crate) members: OrdMap<Arc<str>, Arc<StreamsMember>>,
    pub(crate) targets: OrdMap<Arc<str>, Arc<TaskSets>>,
    /// Member id by instance id.
    static_members: OrdMap<Arc<str>, Arc<str>>,
    pub(crate) topology: Option<Arc<Topology>>,
    /// The topics of the topology; those that it reads are counted as named.
    pub(crate) topics: SubscribedTopics,
}

impl StreamsGroup {
    /// A group without members. Its epochs begin at 1 (`TargetAssignmentMetadata.INITIAL`).
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: 1,
            metadata_hash: 0,
            validated: -1,
            configs: None,
            target_epoch: 1,
            target_ms: 0,
            members: OrdMap::new(),
            targets: OrdMap::new(),
            static_members: OrdMap::new(),
            topology: None,
            topics: SubscribedTopics::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Kafka's name of its state. Visits members.
    pub(crate) fn state(&self) -> &'static str {
        let topology = self.topology.as_ref().map_or(-1, |t| t.epoch);
        if self.members.is_empty() {
            "Empty"
        } else if self.validated < 0 || self.validated != topology {
            "NotReady"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.values().any(|m| !m.is_reconciled_to(self.target_epoch)) {
            "Reconciling"
        } else {
            "Stable"
        }
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Arc<StreamsMember>> {
        self.members.get(self.static_members.get(instance_id)?)
    }

    /// What a member shall have; nothing if there is no target for it.
    pub(crate) fn target(&self, member_id: &str) -> Arc<TaskSets> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Takes what a record says. A tombstone of the epoch is for the caller: the group is gone.
    pub(crate) fn replay(&mut self, change: &StreamsChange) {
        match change {
            StreamsChange::Epoch(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
                (self.validated, self.configs) = (value.validated, value.configs.clone());
            }
            StreamsChange::Epoch(None) => {}
            StreamsChange::Member(id, Some(value)) => {
                self.update(self.member_or_new(id).with_value(value));
            }
            StreamsChange::Member(id, None) => {
                if let Some(old) = self.members.remove(id) {
                    self.forget_instance(&old);
                }
            }
            StreamsChange::TargetEpoch(value) => {
                let none = TargetEpoch { epoch: -1, timestamp_ms: 0 };
                let TargetEpoch { epoch, timestamp_ms } = value.unwrap_or(none);
                (self.target_epoch, self.target_ms) = (epoch, timestamp_ms);
            }
            StreamsChange::Target(id, Some(value)) => {
                self.targets.insert(id.clone(), value.clone());
            }
            StreamsChange::Target(id, None) => _ = self.targets.remove(id),
            StreamsChange::Current(id, Some(value)) => {
                self.update(self.member_or_new(id).with_current(value));
            }
            StreamsChange::Current(id, None) => {
                if let Some(member) = self.members.get(id) {
                    self.update(StreamsMember {
                        epoch: LEAVE_EPOCH,
                        previous_epoch: LEAVE_EPOCH,
                        assigned: OwnedTasks::default(),
                        revoking: OwnedTasks::default(),
                        ..StreamsMember::clone(member)
                    });
                }
            }
            StreamsChange::Topology(value) => {
                self.topology.clone_from(value);
                self.topics = value.as_deref().map(topics).unwrap_or_default();
            }
        }
    }

    pub(super) fn member_or_new(&self, id: &Arc<str>) -> StreamsMember {
        let known = self.members.get(id).map(|m| StreamsMember::clone(m));
        known.unwrap_or_else(|| StreamsMember::new(id.clone()))
    }

    /// Puts a member in place of what it was.
    fn update(&mut self, member: StreamsMember) {
        if let Some(old) = self.members.get(&member.id).cloned()
            && old.instance_id != member.instance_id
        {
            self.forget_instance(&old);
        }
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.members.insert(member.id.clone(), Arc::new(member));
    }

    /// The instance may have another member already.
    fn forget_instance(&mut self, member: &StreamsMember) {
        if let Some(instance) = &member.instance_id
            && self.static_members.get(instance) == Some(&member.id)
        {
            self.static_members.remove(instance);
        }
    }

    /// Tombstones of all that the group has in the log.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let mut out = Vec::new();
        let mut push = |change| out.push(record(&self.id, change));
        self.members.keys().for_each(|id| push(StreamsChange::Current(id.clone(), None)));
        self.members.keys().for_each(|id| push(StreamsChange::Target(id.clone(), None)));
        push(StreamsChange::TargetEpoch(None));
        self.members.keys().for_each(|id| push(StreamsChange::Member(id.clone(), None)));
        push(StreamsChange::Epoch(None));
        push(StreamsChange::Topology(None));
        out
    }

    /// Another epoch, with all that stands beside it, as a record.
    pub(super) fn epoch_record(&self, epoch: i32) -> Record {
        let value = StreamsEpoch {
            epoch,
            metadata_hash: self.metadata_hash,
            validated: self.validated,
            configs: self.configs.clone(),
        };
        record(&self.id, StreamsChange::Epoch(Some(value)))
    }

    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group: self.id.clone(),
            protocol_type: STREAMS.into(),
            state: self.state(),
            group_type: STREAMS,
        }
    }
}

/// The topics of a topology.
pub(super) fn topics(topology: &Topology) -> SubscribedTopics {
    let mut topics = SubscribedTopics::new();
    for sub in &topology.subtopologies {
        for topic in &sub.changelogs {
            topics.entry(topic.name.clone()).or_default();
        }
        for name in sub.inputs() {
            topics.insert(name.clone(), SubscriptionCount { names: 1, regexes: 0 });
        }
    }
    topics
}

impl Owner for StreamsGroup {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    /// An application that does not run reads nothing.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.topics.get(topic).is_some_and(|count| count.names > 0)
    }

    fn retention_from(&self, offset: &OffsetAndMetadata) -> Option<i64> {
        Some(offset.commit_ms)
    }
}
