//! How the groups of a shard stand, for who watches them: nothing is asked of anybody, and what was
//! committed is not copied. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    classic::group::ClassicGroup,
    offsets::{commits::GroupOffsets, deleted::is_kept},
    shard::Shard,
};
use crate::base::{Offset, PartitionId};

/// A group.
#[derive(Debug, Clone)]
pub struct GroupStanding {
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
}

impl GroupStanding {
    /// Committed offsets by topic and partition, as readers see them.
    pub fn committed(&self) -> impl Iterator<Item = (&Arc<str>, PartitionId, Offset)> {
        let live = self.committed.iter().filter(|((topic, _), _)| !is_kept(topic));
        live.map(|((topic, partition), at)| (topic, *partition, at.offset))
    }
}

impl Shard {
    /// How its groups stand, by kind and id.
    #[must_use]
    pub(super) fn all_groups(&self) -> Vec<GroupStanding> {
        let offsets = self.pending.front().map_or(&self.offsets, |p| &p.before);
        let committed = |id: &str| offsets.groups.get(id).cloned().unwrap_or_default();
        let classic = self.groups.values().map(|group: &ClassicGroup| GroupStanding {
            group: group.id.clone(),
            state: group.state.name(),
            group_type: "classic",
            members: group.members.len(),
            rebalances: group.rebalances.clone(),
            committed: committed(&group.id),
        });
        let consumers = self.committed_consumers().values().map(|group| GroupStanding {
            group: group.id.clone(),
            state: group.state(),
            group_type: "consumer",
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: committed(&group.id),
        });
        let shares = self.committed_shares().values().map(|group| GroupStanding {
            group: group.id.clone(),
            state: group.list().state,
            group_type: "share",
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: GroupOffsets::default(),
        });
        let streams = self.committed_streams().values().map(|group| GroupStanding {
            group: group.id.clone(),
            state: group.state(),
            group_type: "streams",
            members: group.members.len(),
            rebalances: self.consumers.rebalance_counts(&group.id),
            committed: committed(&group.id),
        });
        classic.chain(consumers).chain(shares).chain(streams).collect()
    }
}
