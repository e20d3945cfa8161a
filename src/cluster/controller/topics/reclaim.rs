//! Early purges of deleted topics, for a file system that is nearly full. They are off by default.
//!
//! A purge cannot be undone and takes the topic from every broker, so it is the last step of the
//! order in `log/dir/space`. It frees enough at once, spares every topic that it does not need, and is
//! not made if it cannot help. One topic per report, oldest first, would leave a disk full for as
//! many seconds as it has small topics.

use std::collections::BTreeMap;

use crate::{
    base::{Uuid, ports::Space, space::choose},
    controller::context::{CommandContext, uuid_of},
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

impl CommandContext<'_> {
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
