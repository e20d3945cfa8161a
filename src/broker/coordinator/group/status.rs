//! The status of a shard's groups, for monitoring: no request is sent, and what was
//! committed is not copied. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    classic::{group::ClassicGroup, protocol::Assignment},
    consumer::member::ConsumerMember,
    offsets::{commits::GroupOffsets, deleted::is_kept},
    shard::Shard,
    streams::{member::StreamsMember, topology::Topology},
};
use crate::{
    base::{Offset, PartitionId, Uuid},
    metadata::{Image, Topic},
    pb::backup::Commit,
};

/// A member's assignment, which is read after the shard's lock is released.
#[derive(Debug, Clone)]
enum Assigned {
    Classic(bytes::Bytes),
    Consumer(Arc<ConsumerMember>),
    Streams(Arc<StreamsMember>, Option<Arc<Topology>>),
}

/// A group.
#[derive(Debug, Clone)]
pub struct GroupStatus {
    /// Its id.
    pub group: Arc<str>,
    /// As Kafka spells it, such as `PreparingRebalance`.
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: &'static str,
    /// How many members it has.
    pub members: usize,
    /// Rebalances since this broker coordinates it, by reason. A reason is a metric label: keep it.
    pub rebalances: BTreeMap<&'static str, u64>,
    committed: GroupOffsets,
    assigned: Vec<Assigned>,
}

impl GroupStatus {
    /// The partitions that members have, and for which nothing is committed.
    #[must_use]
    pub fn uncommitted(&self, image: &Image) -> BTreeSet<(Arc<str>, PartitionId)> {
        let mut all = BTreeSet::new();
        let mut add = |topic: Option<&Topic>,
                       partitions: &mut dyn Iterator<Item = &PartitionId>| {
            let Some(topic) = topic else { return };
            let existing = partitions.filter(|p| topic.partition(**p).is_some());
            all.extend(
                existing
                    .map(|p| (Arc::clone(&topic.name), *p))
                    .filter(|key| !self.committed.contains_key(key)),
            );
        };
        for assigned in &self.assigned {
            match assigned {
                Assigned::Classic(bytes) => {
                    for (id, partitions) in
                        Assignment::decode(bytes).iter().flat_map(|a| a.partitions(image))
                    {
                        add(image.topics().by_id(id), &mut partitions.iter());
                    }
                }
                Assigned::Consumer(member) => {
                    for (id, partitions) in &member.assigned {
                        add(image.topics().by_id(*id), &mut partitions.keys());
                    }
                }
                Assigned::Streams(member, topology) => {
                    for part in topology.iter().flat_map(|t| &t.subtopologies) {
                        let Some(tasks) = member.assigned.active.get(&part.id) else { continue };
                        for name in
                            part.sources.iter().chain(part.repartitions.iter().map(|t| &t.name))
                        {
                            add(image.topics().by_name(name), &mut tasks.keys());
                        }
                    }
                }
            }
        }
        all
    }

    /// Committed offsets by topic and partition, as readers see them.
    pub fn committed(&self) -> impl Iterator<Item = (&Arc<str>, PartitionId, Offset)> {
        self.committed_by_id().map(|(topic, _, partition, offset)| (topic, partition, offset))
    }

    /// As [`GroupStatus::committed`], each with the id of the topic that it was committed to.
    /// That is zero if it is unknown.
    pub fn committed_by_id(&self) -> impl Iterator<Item = (&Arc<str>, Uuid, PartitionId, Offset)> {
        let live = self.committed.iter().filter(|((topic, _), _)| !is_kept(topic));
        live.map(|((topic, partition), at)| (topic, at.topic_id, *partition, at.offset))
    }
}

impl GroupStatus {
    /// Its committed offsets, as a restore point has them.
    pub(crate) fn saved(&self, image: &Image) -> Vec<Commit> {
        let live = self.committed.iter().filter(|((topic, _), _)| !is_kept(topic));
        let saved = live.filter_map(|((topic, partition), at)| {
            let id = if at.topic_id.is_zero() { image.topics().id_of(topic)? } else { at.topic_id };
            Some(Commit {
                topic_id: id.0.to_vec().into(),
                partition: *partition,
                offset: at.offset,
                metadata: at.metadata.to_string(),
            })
        });
        saved.collect()
    }
}

impl Shard {
    /// How its groups stand, by kind and id.
    #[must_use]
    pub(super) fn all_groups(&self) -> Vec<GroupStatus> {
        let offsets = self.pending.front().map_or(&self.offsets, |p| &p.before);
        let committed = |id: &str| offsets.groups.get(id).cloned().unwrap_or_default();
        let classic = self.groups.values().map(|group: &ClassicGroup| GroupStatus {
            group: group.id.clone(),
            state: group.state.name(),
            group_type: "classic",
            assigned: group
                .members
                .values()
                .filter(|_| group.protocol_type.as_deref() == Some("consumer"))
                .map(|m| Assigned::Classic(m.assignment.clone()))
                .collect(),
            members: group.members.len(),
            rebalances: group.rebalances.clone(),
            committed: committed(&group.id),
        });
        let consumers = self.committed_consumers().values().map(|group| GroupStatus {
            group: group.id.clone(),
            state: group.state(),
            group_type: "consumer",
            assigned: group.members.values().cloned().map(Assigned::Consumer).collect(),
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: committed(&group.id),
        });
        let shares = self.committed_shares().values().map(|group| GroupStatus {
            group: group.id.clone(),
            state: group.list().state,
            group_type: "share",
            assigned: Vec::new(),
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: GroupOffsets::default(),
        });
        let streams = self.committed_streams().values().map(|group| GroupStatus {
            group: group.id.clone(),
            state: group.state(),
            group_type: "streams",
            assigned: group
                .members
                .values()
                .map(|m| Assigned::Streams(Arc::clone(m), group.topology.clone()))
                .collect(),
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: committed(&group.id),
        });
        classic.chain(consumers).chain(shares).chain(streams).collect()
    }
}
