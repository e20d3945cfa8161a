//! The committed offsets of deleted topics.
//!
//! Those of a topic that is kept for undelete wait under a name that no topic can have, so a new topic
//! of the old name starts without any, and compaction cannot overwrite them.
//!
//! A shard can miss a deletion, and its tombstones can fail to be written. So no response depends on
//! them: [`is_of_another_topic`] hides an offset from a later topic of its name. A shard that loads,
//! or whose write has failed, catches up. It then also removes the offsets of topics that are gone,
//! unless deletion is on hold, because recovered metadata can lack a topic that still exists.

use std::{collections::BTreeSet, sync::Arc};

use super::commits::tombstone;
use crate::{
    base::{Mono, Now, Uuid},
    coordinator::group::{
        context::{AfterAppend, GroupContext},
        records::{OffsetAndMetadata, Record},
        shard::Shard,
    },
    metadata::{
        Image,
        features::{RECORDS_VERSION, RECORDS_VERSION_MANAGEMENT},
    },
};

const PREFIX: &str = "deleted:";
/// The pause after the offsets failed to follow their topics.
const RETRY_MS: i64 = 1000;

/// The name under which the offsets of the deleted topic `id` wait.
#[must_use]
pub fn kept_name(id: Uuid) -> Arc<str> {
    format!("{PREFIX}{id}").into()
}

/// Whether `topic` is such a name.
pub(crate) fn is_kept(topic: &str) -> bool {
    topic.starts_with(PREFIX)
}

/// The topic that an offset was committed to. Old clients and old logs do not say its id.
fn owner(name: &Arc<str>, given: Uuid, gone: &[(Arc<str>, Uuid)], image: &Image) -> Option<Uuid> {
    if let Some(id) = name.strip_prefix(PREFIX) {
        return id.parse().ok();
    }
    let just_deleted = || gone.iter().find(|(other, _)| other == name).map(|(_, id)| *id);
    let last_deleted = || {
        let kept = image.management().deleted().values().map(|kept| &kept.topic);
        Some(kept.filter(|topic| topic.name == *name).max_by_key(|topic| topic.deleted_ms)?.id)
    };
    let known = Some(given).filter(|id| !id.is_zero()).or_else(just_deleted);
    known.or_else(|| image.topics().id_of(name)).or_else(last_deleted)
}

/// The name under which the offsets of topic `id` belong now; `None` if it is gone for good.
fn name_of(id: Uuid, image: &Image) -> Option<Arc<str>> {
    let live = image.topics().by_id(id).map(|topic| Arc::clone(&topic.name));
    live.or_else(|| image.management().deleted().contains_key(&id).then(|| kept_name(id)))
}

/// Whether the topic that has this name now is not the one that `value` was committed to. A broker's
/// shards get each image before its request handlers do, so `image` has the topic of every commit.
pub(super) fn is_of_another_topic(name: &str, value: &OffsetAndMetadata, image: &Image) -> bool {
    !value.topic_id.is_zero() && image.topics().id_of(name).is_some_and(|id| id != value.topic_id)
}

impl Shard {
    /// The records for the deletion of the topics `gone`, and for all that were kept, restored or
    /// purged since the last call. The offsets of open transactions follow them.
    pub(crate) fn topics_deleted(&mut self, gone: &[(Arc<str>, Uuid)], now: Now) -> Vec<Record> {
        let (mut records, mut removals) = (Vec::new(), self.offsets.delete_topics(gone));
        self.move_offsets(gone, now, &mut records, &mut removals);
        let image = &self.consumers.image;
        let renamed = |name: &Arc<str>, value: &OffsetAndMetadata| {
            let id = owner(name, value.topic_id, gone, image)?;
            Some((name_of(id, image).filter(|to| to != name)?, id))
        };
        self.txns.renamed = self.txns.rename(renamed, &mut removals);
        self.txns.delete_topics(gone, &mut removals);
        let key = |record: &Record| match record {
            Record::Offset { group, topic, partition, .. } => {
                Some((Arc::clone(group), Arc::clone(topic), *partition))
            }
            _ => None,
        };
        // The copies come first: a long write is made in parts, and may end after any.
        let mut written: BTreeSet<_> = records.iter().map(key).collect();
        records.extend(removals.into_iter().filter(|record| written.insert(key(record))));
        let image = &self.consumers.image;
        let purged =
            gone.iter().filter(|(name, id)| name_of(*id, image).is_none_or(|to| to == *name));
        self.share_topics_deleted(&purged.map(|(_, id)| *id).collect(), &mut records);
        records
    }

    fn move_offsets(
        &self,
        gone: &[(Arc<str>, Uuid)],
        now: Now,
        copies: &mut Vec<Record>,
        removals: &mut Vec<Record>,
    ) {
        let image = &self.consumers.image;
        if image.features().level(RECORDS_VERSION) < RECORDS_VERSION_MANAGEMENT {
            return;
        }
        for (group, offsets) in &self.offsets.groups {
            for ((name, partition), value) in offsets {
                let Some(id) = owner(name, value.topic_id, gone, image) else { continue };
                let to = name_of(id, image);
                if to.as_ref().map_or_else(|| !is_kept(name), |to| to == name) {
                    continue;
                }
                removals.push(tombstone(group, name, *partition));
                let has_newer = |to: &Arc<str>| {
                    let there = offsets.get(&(Arc::clone(to), *partition));
                    there.is_some_and(|v| v.topic_id == id && v.commit_ms > value.commit_ms)
                };
                copies.extend(to.filter(|to| !has_newer(to)).map(|topic| Record::Offset {
                    group: Arc::clone(group),
                    topic,
                    partition: *partition,
                    // Retention starts again: nobody can commit to a deleted topic.
                    value: Some(OffsetAndMetadata {
                        topic_id: id,
                        commit_ms: now.wall_ms,
                        ..value.clone()
                    }),
                }));
            }
        }
    }

    /// Catches up on what was deleted or restored while this shard had no coordinator.
    pub(crate) fn follow_deleted_topics(&mut self, ctx: &mut GroupContext<'_>) {
        self.follow_at = Mono::NEVER;
        let mut records = self.topics_deleted(&[], ctx.now);

        // First, so that a restored offset replaces the tombstone of its key.
        let image = &self.consumers.image;
        if image.features().metadata_version().is_some() && !image.holds_deletion() {
            records.splice(..0, self.forget_vanished_topics());
        }

        if !records.is_empty() {
            ctx.append(records, AfterAppend::FollowedTopics);
        }
    }

    /// A new leader loads while it is alone in the ISR, and so below `min.insync.replicas`.
    pub(crate) fn follow_deleted_topics_later(&mut self, now: Now) {
        self.follow_at = self.follow_at.min(now.mono.after_ms(RETRY_MS));
    }

    /// The records that remove what groups have of topics that neither exist nor are kept.
    fn forget_vanished_topics(&self) -> Vec<Record> {
        let image = &self.consumers.image;
        let committed = self.offsets.groups.iter().flat_map(|(group, offsets)| {
            offsets
                .iter()
                .map(move |((topic, partition), value)| ((group, topic, *partition), value))
        });

        // A tombstone removes the committed and the pending offsets of its key together.
        let mut vanished = BTreeSet::new();
        let mut needed = BTreeSet::new();
        let pending_keys: BTreeSet<_> = self.txns.pending().map(|(key, _)| key).collect();
        for (key, value) in committed.chain(self.txns.pending()) {
            let id = owner(key.1, value.topic_id, &[], image);
            if id.and_then(|id| name_of(id, image)).is_none() {
                vanished.insert(key);
            } else if pending_keys.contains(&key) {
                needed.insert(key);
            }
        }
        let keys = vanished.difference(&needed);
        let mut records: Vec<_> =
            keys.map(|(group, topic, partition)| tombstone(group, topic, *partition)).collect();

        let mut topics = self.shared_topics();
        topics.retain(|id| name_of(*id, image).is_none());
        self.share_topics_deleted(&topics, &mut records);
        records
    }
}
