//! Early purges of deleted topics, for a file system that is nearly full, and for a bound on
//! their number. Unless a config says otherwise, they take only topics that are kept by default.
//!
//! A purge cannot be undone and takes the topic from every broker, so it is the last step of the
//! order in `log/dir/space`. It frees enough at once, spares every topic that it does not need, and is
//! not made if it cannot help. One topic per report, oldest first, would leave a disk full for as
//! many seconds as it has small topics.

use std::collections::BTreeMap;

use crate::{
    base::{Uuid, ports::Space, space::choose},
    controller::context::{CommandContext, uuid_of},
    metadata::management::{Management, ManagementRecord, Retained},
    pb::controller as pb,
};

/// Each costs metadata and a directory on its brokers, also if it is empty and so fills no disk.
const DEFAULT_PARTITIONS_MAX: usize = 10_000;

fn kept_by_default(management: &Management) -> impl Iterator<Item = &Retained> {
    management.deleted().values().filter(|kept| kept.topic.is_default)
}

/// A deleted topic with bytes on the file system. The order is by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    deleted_ms: i64,
    id: Uuid,
    bytes: u64,
}

impl CommandContext<'_> {
    /// Purges the oldest topics that were kept by default `before` a request, if it has exceeded
    /// [`DEFAULT_PARTITIONS_MAX`]. It frees no more than the request has added, and none of that: a
    /// mistaken deletion of all topics must stay reversible.
    pub(super) fn bound_deleted(&mut self, before: &Management) {
        let partitions =
            |all| kept_by_default(all).map(|kept| kept.partitions.len()).sum::<usize>();
        let allowed = partitions(before).max(DEFAULT_PARTITIONS_MAX);
        let mut excess = partitions(self.image().management()).saturating_sub(allowed);
        if excess == 0 || self.image().holds_deletion() {
            return;
        }

        let mut oldest: Vec<_> = kept_by_default(before).collect();
        oldest.sort_by_key(|kept| kept.topic.deleted_ms);
        for kept in oldest {
            self.draft.push(ManagementRecord::ForgetDeletedTopic(kept.topic.id).into());
            excess = excess.saturating_sub(kept.partitions.len());
            if excess == 0 {
                break;
            }
        }
    }

    /// Purges deleted topics for those of one broker's `dirs` that are nearly full.
    pub(in crate::controller) fn reclaim(&mut self, dirs: &[pb::DirUsage]) {
        if self.image().holds_deletion() || !self.image().purges_early() {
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
                    Some(kept) if !self.image().may_purge_early(&kept.topic) => {}
                    Some(kept) => {
                        let new = Candidate { deleted_ms: kept.topic.deleted_ms, id, bytes: 0 };
                        let known = topics.entry(id).or_insert(new);
                        known.bytes = known.bytes.saturating_add(topic.bytes);
                    }
                    None => space.usable = space.usable.saturating_add(topic.bytes),
                }
            }
        }
        let mut topics: Vec<_> = topics.into_values().collect();
        topics.sort_unstable();
        let sizes: Vec<_> = topics.iter().map(|topic| topic.bytes).collect();
        choose(space, &sizes).into_iter().map(|at| topics[at].id).collect()
    }
}
