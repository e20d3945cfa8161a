//! Early purges of deleted topics, for a file system that is nearly full.
//!
//! A purge cannot be undone and takes the topic from every broker, so it is the last step of the
//! order in `log/space`. It frees enough at once, spares every topic that it does not need, and is
//! not made if it cannot help. One topic per report, oldest first, would leave a disk full for as
//! many seconds as it has small topics.

use std::collections::BTreeMap;

use crate::{
    base::{
        Uuid,
        ports::Space,
        space::{PURGE_PERCENT, RELEASE_PERCENT, purge_helps, shortfall},
    },
    controller::turn::{Turn, uuid_of},
    metadata::management::ManagementRecord,
    pb::controller as pb,
};

/// A deleted topic with bytes on the file system. The order is by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    deleted_ms: i64,
    id: Uuid,
    bytes: u64,
}

/// The topics to purge from `space`, whose free bytes include those that are being freed.
fn choose(space: Space, mut topics: Vec<Candidate>) -> Vec<Uuid> {
    let all = topics.iter().map(|t| t.bytes).fold(0, u64::saturating_add);
    if shortfall(space, PURGE_PERCENT) == 0 || !purge_helps(space, all) {
        return Vec::new();
    }
    // Where even all are too few, those that hardly count are still spared.
    let needed = shortfall(space, RELEASE_PERCENT).min(all - all / 100);
    let mut spare = all - needed;
    topics.sort_unstable();
    let mut purged = Vec::new();
    for topic in topics.iter().rev() {
        match spare.checked_sub(topic.bytes) {
            Some(rest) => spare = rest,
            None => purged.push(topic.id),
        }
    }
    purged
}

impl Turn<'_> {
    /// Purges deleted topics for those of one broker's `dirs` that are nearly full.
    pub(in crate::controller) fn reclaim(&mut self, dirs: &[pb::DirUsage]) {
        if self.image().holds_deletion() {
            return;
        }
        let mut by_file_system = BTreeMap::<_, Vec<_>>::new();
        for (at, dir) in dirs.iter().enumerate() {
            let unknown = (dir.file_system == 0).then_some(at);
            by_file_system.entry((dir.file_system, unknown)).or_default().push(dir);
        }
        for shared in by_file_system.values() {
            for id in self.topics_to_purge(shared) {
                self.draft.push(ManagementRecord::ForgetDeletedTopic(id).into());
            }
        }
    }

    fn topics_to_purge(&self, dirs: &[&pb::DirUsage]) -> Vec<Uuid> {
        let Some(fullest) = dirs.iter().min_by_key(|dir| dir.free_bytes) else { return Vec::new() };
        let mut space = Space { total: fullest.total_bytes, usable: fullest.free_bytes };
        let mut topics = BTreeMap::<Uuid, Candidate>::new();
        for dir in dirs {
            for topic in dir.deleted.iter().filter(|topic| topic.bytes > 0) {
                let id = uuid_of(&topic.topic_id);
                match self.image().management().deleted().get(&id) {
                    Some(kept) => {
                        let new = Candidate { deleted_ms: kept.topic.deleted_ms, id, bytes: 0 };
                        let known = topics.entry(id).or_insert(new);
                        known.bytes = known.bytes.saturating_add(topic.bytes);
                    }
                    // An older broker does not report how much it is freeing.
                    None if dir.held.is_none() => return Vec::new(),
                    None => space.usable = space.usable.saturating_add(topic.bytes),
                }
            }
        }
        choose(space, topics.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The indexes of those of `sizes`, oldest first, that are purged from a disk of 100 MiB.
    fn purged(free: u64, sizes: &[u64]) -> Vec<u8> {
        let topics = (0..).zip(sizes).map(|(at, bytes): (u8, _)| Candidate {
            deleted_ms: at.into(),
            id: Uuid([at; 16]),
            bytes: *bytes,
        });
        let ids = choose(Space { total: 100 * MIB, usable: free }, topics.collect());
        ids.iter().rev().map(|id| id.0[0]).collect()
    }

    #[test]
    fn enough_is_purged_at_once_oldest_first_and_no_more() {
        assert_eq!(purged(11 * MIB, &[50 * MIB]), [0u8; 0]);
        assert_eq!(purged(9 * MIB, &[4 * MIB; 5]), [0, 1]);
        let tiny_then_large = [vec![200; 60], vec![69 * MIB]].concat();
        assert_eq!(purged(9 * MIB, &tiny_then_large), [60]);
        assert_eq!(purged(0, &[200, 3 * MIB, 2 * MIB]), [1, 2]);
    }

    #[test]
    fn a_purge_that_cannot_help_is_not_made() {
        assert_eq!(purged(9 * MIB, &[100_000]), [0u8; 0]);
        assert_eq!(purged(0, &[100_000]), [0u8; 0]);
        let large = |usable| Space { total: 1 << 40, usable };
        assert!(!purge_helps(large(1 << 36), 1 << 30) && purge_helps(large(1 << 30), 1 << 30));
    }
}
