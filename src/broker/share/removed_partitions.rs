//! Which share partitions an update of the metadata ends. Synchronous.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::{Mutant, PartitionId, Uuid, mutant},
    metadata::{Delta, Image, features::SHARE_VERSION},
    replica::publish::LeadershipChange,
};

/// See the file's head.
#[derive(Debug, Default)]
pub struct RemovedPartitions {
    gone: BTreeSet<Uuid>,
    /// Partitions whose leader changed: the epoch under which this broker leads now, if it does.
    changed: BTreeMap<(Uuid, PartitionId), Option<i32>>,
    /// Whether `share.version` is 0.
    pub(super) is_disabled: bool,
}

impl RemovedPartitions {
    /// What `delta`, whose result is `image`, means with these changes.
    #[must_use]
    pub fn of(delta: &Delta, image: &Image, changes: &[LeadershipChange]) -> Self {
        let changed = changes.iter().filter_map(|o| {
            let leads = o.leads.then_some(o.leader_epoch);
            Some(((image.topics().id_of(&o.topic)?, o.partition), leads))
        });
        Self {
            gone: delta.deleted_topics().map(|t| t.id).collect(),
            changed: changed.collect(),
            is_disabled: image.features().level(SHARE_VERSION) < 1,
        }
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.gone.is_empty() && self.changed.is_empty() && !self.is_disabled
    }

    /// Whether the share partitions of a partition end that were loaded under `leader_epoch`. So do
    /// those that this broker leads still, but under a later epoch: between the two epochs another
    /// may have led, which an update that covers both does not show, and what members sent that
    /// one is not known here.
    #[must_use]
    pub fn has(&self, topic: Uuid, partition: PartitionId, leader_epoch: i32) -> bool {
        let changed = self.changed.get(&(topic, partition));
        if mutant(Mutant::ShareOutlivesEpoch) {
            return self.gone.contains(&topic) || changed == Some(&None);
        }
        self.gone.contains(&topic) || changed.is_some_and(|now| *now != Some(leader_epoch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_loaded_under_another_epoch_ends() {
        let topic = Uuid([1; 16]);
        let changed = BTreeMap::from([((topic, 0), Some(7)), ((topic, 1), None)]);
        let removed = RemovedPartitions {
            gone: BTreeSet::from([Uuid([2; 16])]),
            changed,
            is_disabled: false,
        };
        assert!(removed.has(topic, 0, 5), "somebody else may have led under 6");
        assert!(!removed.has(topic, 0, 7));
        assert!(removed.has(topic, 1, 7));
        assert!(!removed.has(topic, 2, 7));
        assert!(removed.has(Uuid([2; 16]), 0, 0));
        assert!(!removed.is_empty() && RemovedPartitions::default().is_empty());
    }
}
