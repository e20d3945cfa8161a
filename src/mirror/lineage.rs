//! Whether the source still has the metadata that it had. Pure.
//!
//! An ACL that the source no longer lists was revoked, or lost: the source may have been formatted
//! again under the same cluster id, or recovered without its metadata. Only the first is a decision
//! to delete it here. Topic ids and leader epochs live in the same metadata, and tell the two apart:
//! after a loss the ids are gone, or the epochs have gone back or leapt.

use std::collections::BTreeMap;

use crate::{base::Uuid, wire::api::metadata::MetadataResponse};

/// `recover` and `restore` add 100,000 to leader epochs. No series of elections adds half of that.
const EPOCH_LEAP: i32 = 50_000;

/// The leader epoch of each partition at one time.
#[derive(Debug, Default)]
pub(crate) struct Lineage(BTreeMap<(Uuid, i32), i32>);

impl Lineage {
    pub(crate) fn of(metadata: &MetadataResponse) -> Self {
        let epochs = metadata.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|p| p.leader_epoch >= 0);
            partitions.map(|p| ((topic.topic_id, p.partition_index), p.leader_epoch))
        });
        Self(epochs.collect())
    }

    /// Whether `later` has grown out of this. Without a common partition that is unknown.
    pub(crate) fn continues_in(&self, later: &Self) -> bool {
        let steps = self.0.iter().filter_map(|(at, epoch)| Some(later.0.get(at)? - epoch));
        let mut steps = steps.peekable();
        steps.peek().is_some() && steps.all(|step| (0..EPOCH_LEAP).contains(&step))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_common_partitions_with_ordinary_elections_are_evidence() {
        let of = |rows: &[(u8, i32)]| {
            Lineage(rows.iter().map(|(id, epoch)| ((Uuid([*id; 16]), 0), *epoch)).collect())
        };
        let before = of(&[(1, 5), (2, 0)]);
        assert!(before.continues_in(&of(&[(1, 9), (3, 0)])));
        assert!(!before.continues_in(&of(&[(3, 5)])), "formatted again");
        assert!(!before.continues_in(&of(&[(1, 100_005), (2, 100_000)])), "recovered");
        assert!(!before.continues_in(&of(&[(1, 4), (2, 0)])), "older disks");
        assert!(!of(&[]).continues_in(&before));
    }
}
