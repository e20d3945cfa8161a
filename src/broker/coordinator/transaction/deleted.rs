//! What an ending transaction owes to topics that were deleted while it was open, and are kept for
//! undelete or were restored: see `metadata/kept_markers`. Synchronous.

use std::collections::BTreeSet;

use super::{recheck::CLOCK_SKEW_MS, records::TopicPartition};
use crate::{
    base::{LeaderEpoch, Uuid},
    metadata::Image,
};

/// One step before the transaction may complete.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PendingStep {
    /// The topic is deleted: the metadata must keep the marker.
    Keep { topic_id: Uuid, last_epoch: LeaderEpoch },
    /// The topic is back, and this partition has not been sent the marker.
    Write(TopicPartition),
}

/// Partitions of a transaction that have been dealt with under their names.
#[derive(Debug, Clone)]
pub(super) struct Handled {
    pub(super) partitions: Vec<TopicPartition>,
    /// No topic had these names, so no marker was sent.
    pub(super) were_gone: bool,
}

impl Handled {
    /// Whether [`Handled::pending_steps`] can have any: the quick test for every transaction.
    pub(super) fn may_owe(&self, image: &Image) -> bool {
        let kept = image.management().kept_markers();
        self.were_gone
            || self.partitions.iter().any(|(name, _)| kept.formerly(name).next().is_some())
    }

    /// The debts of a transaction that began at `start_ms`.
    pub(super) fn pending_steps(
        &self,
        image: &Image,
        producer_id: i64,
        start_ms: i64,
    ) -> BTreeSet<PendingStep> {
        let (management, topics) = (image.management(), image.topics());
        let (mut pending_steps, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        for (name, partition) in &self.partitions {
            // A transaction that began after the deletion wrote to another topic of that name.
            let former = management.kept_markers().formerly(name);
            let former = former.filter(|(_, at)| start_ms <= at.saturating_add(CLOCK_SKEW_MS));
            let restored = topics.id_of(name).filter(|_| self.were_gone);
            for id in former.map(|(id, _)| id).chain(restored) {
                match topics.by_id(id) {
                    Some(live) if live.partition(*partition).is_some() => {
                        pending_steps.insert(PendingStep::Write((live.name.clone(), *partition)));
                    }
                    Some(_) => {}
                    None => _ = deleted.insert(id),
                }
            }
        }
        for kept in deleted.iter().filter_map(|id| management.deleted().get(id)) {
            let (topic_id, last_epoch) = (kept.topic.id, kept.last_epoch());
            if !management.kept_markers().has(topic_id, last_epoch, producer_id) {
                pending_steps.insert(PendingStep::Keep { topic_id, last_epoch });
            }
        }
        pending_steps
    }
}
