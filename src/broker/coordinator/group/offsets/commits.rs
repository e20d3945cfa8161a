//! Committed offsets: OffsetCommit, OffsetFetch, OffsetDelete (`OffsetMetadataManager`). Synchronous.
//!
//! The map is persistent: a copy costs nothing and keeps showing what was committed while later
//! writes still wait for the high watermark.

use std::{collections::BTreeMap, sync::Arc};

use imbl::OrdMap;

use super::{
    calls::{
        CommitCall, CommitReply, CommitTopic, DeleteOffsetsCall, DeleteOffsetsReply, FetchCall,
        FetchReply, FetchTopic, FetchedPartition, FetchedTopic,
    },
    deleted::{is_kept, is_of_another_topic},
    expiry::Owner,
};
use crate::{
    base::{ErrorCode, Now, PartitionId, Uuid},
    coordinator::{
        group::{
            calls::Reply,
            consumer::groups::accept_fetch,
            context::GroupContext,
            records::{OffsetAndMetadata, Record},
            settings::Settings,
            shard::{Shard, finish},
            streams::commits as streams,
        },
        runtime::calls::Token,
    },
    metadata::Image,
};

pub(crate) type GroupOffsets = OrdMap<(Arc<str>, PartitionId), OffsetAndMetadata>;

/// The offsets of all groups of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    pub(crate) groups: OrdMap<Arc<str>, GroupOffsets>,
}

impl Offsets {
    /// Whether the group has any.
    pub(crate) fn has(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// How many offsets there are in all.
    pub(crate) fn len(&self) -> usize {
        self.groups.values().map(OrdMap::len).sum()
    }

    /// Takes what an offset record says.
    pub(crate) fn replay(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: PartitionId,
        value: Option<&OffsetAndMetadata>,
    ) {
        let key = (topic.clone(), partition);
        match value {
            Some(value) => {
                self.groups.entry(group.clone()).or_default().insert(key, value.clone());
            }
            None => {
                let Some(offsets) = self.groups.get_mut(group) else { return };
                offsets.remove(&key);
                if offsets.is_empty() {
                    self.groups.remove(group);
                }
            }
        }
    }

    /// OffsetFetch of one group.
    pub(crate) fn fetch(&self, call: &FetchCall, image: &Image) -> FetchReply {
        let offsets = self.groups.get(&call.group);
        let topics = match &call.topics {
            Some(topics) => topics.iter().map(|t| fetch_topic(offsets, t, image)).collect(),
            None => offsets.map(|offsets| fetch_all(offsets, image)).unwrap_or_default(),
        };
        FetchReply { error: ErrorCode::None, topics }
    }

    /// Tombstones of what is requested and exists. Offsets of topics that members read stay.
    pub(crate) fn delete(
        &self,
        call: &DeleteOffsetsCall,
        group: &dyn Owner,
    ) -> (Vec<Record>, DeleteOffsetsReply) {
        let offsets = self.groups.get(&call.group);
        let (mut records, mut topics) = (Vec::new(), Vec::new());
        for (topic, partitions) in &call.topics {
            let error = match group.is_subscribed_to(topic) {
                true => ErrorCode::GroupSubscribedToTopic,
                false => ErrorCode::None,
            };
            for partition in partitions {
                let key = (topic.clone(), *partition);
                if error == ErrorCode::None && offsets.is_some_and(|o| o.contains_key(&key)) {
                    records.push(tombstone(&call.group, topic, *partition));
                }
            }
            topics.push((topic.clone(), partitions.iter().map(|p| (*p, error)).collect()));
        }
        (records, DeleteOffsetsReply { error: ErrorCode::None, topics })
    }

    /// Tombstones of all that the group has.
    pub(crate) fn delete_group(&self, group: &Arc<str>, records: &mut Vec<Record>) {
        for (topic, partition) in self.groups.get(group).into_iter().flat_map(OrdMap::keys) {
            records.push(tombstone(group, topic, *partition));
        }
    }

    /// Tombstones of all offsets of `topics`. One that was committed to another incarnation of the
    /// topic stays.
    pub(crate) fn delete_topics(&self, topics: &[(Arc<str>, Uuid)]) -> Vec<Record> {
        let gone: BTreeMap<&Arc<str>, Uuid> = topics.iter().map(|(name, id)| (name, *id)).collect();
        let mut records = Vec::new();
        for (group, offsets) in self.groups.iter().filter(|_| !gone.is_empty()) {
            for ((topic, partition), value) in offsets {
                let same = |id: &Uuid| value.topic_id.is_zero() || value.topic_id == *id;
                if gone.get(topic).is_some_and(same) {
                    records.push(tombstone(group, topic, *partition));
                }
            }
        }
        records
    }
}

impl Shard {
    /// Whether `group` has an offset above 0 in this very topic, not an earlier one of its name.
    pub(crate) fn has_progress(
        &self,
        group: &str,
        topic: &CommitTopic,
        partition: PartitionId,
    ) -> bool {
        let key = (Arc::clone(&topic.name), partition);
        let stored = self.offsets.groups.get(group).and_then(|offsets| offsets.get(&key));
        stored.is_some_and(|value| value.topic_id == topic.topic_id && value.offset > 0)
    }

    pub(crate) fn commit(&mut self, token: Token, call: &CommitCall, ctx: &mut GroupContext<'_>) {
        let accepted = match self.groups.get_mut(&call.group) {
            Some(group) => group.accept_commit(call, ctx),
            None if self.consumers.has(&call.group) => self.consumers.accept_commit(call),
            None if self.streams.has(&call.group) => {
                streams::accept_commit(&self.streams.groups, call, false)
            }
            // A client without membership; its group begins with its first offset.
            None if call.generation < 0 => Ok(()),
            None if call.knows_group_id_not_found => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        };
        self.arm(&call.group);
        match accepted {
            Ok(()) => {
                let (records, reply) = commit(call, ctx.now, ctx.settings);
                finish(records, token, Reply::Commit(reply), ctx);
            }
            Err(error) => ctx.reply(token, Reply::Commit(CommitReply::error(error))),
        }
    }

    pub(crate) fn fetch(&mut self, token: Token, call: &FetchCall, ctx: &mut GroupContext<'_>) {
        let accepted = accept_fetch(self.committed_consumers(), call)
            .and_then(|()| streams::accept_fetch(self.committed_streams(), call));
        let image = &self.consumers.image;
        let reply = match accepted {
            Err(error) => FetchReply::error(error),
            Ok(()) if call.require_stable => {
                let reply = Reply::Fetch(self.txns.stable(call, self.offsets.fetch(call, image)));
                return self.reply_after_writes(token, reply, ctx);
            }
            Ok(()) => self.pending.front().map_or(&self.offsets, |p| &p.before).fetch(call, image),
        };
        let reply = Reply::Fetch(reply);
        match self.pending.front_mut() {
            Some(above) if above.loaded.contains(&call.group) => {
                above.reply_after(token, reply, ctx);
            }
            _ => ctx.reply(token, reply),
        }
    }

    pub(crate) fn delete_offsets(
        &mut self,
        token: Token,
        call: &DeleteOffsetsCall,
        ctx: &mut GroupContext<'_>,
    ) {
        match self.offset_owner(&call.group) {
            Ok(group) => {
                let (mut records, reply) = self.offsets.delete(call, group);
                self.txns.delete_named(&call.group, &reply, &mut records);
                finish(records, token, Reply::DeleteOffsets(reply), ctx);
            }
            Err(error) => {
                ctx.reply(token, Reply::DeleteOffsets(DeleteOffsetsReply::error(error)));
            }
        }
    }

    /// The group whose offsets may be deleted by hand.
    fn offset_owner(&self, id: &str) -> Result<&dyn Owner, ErrorCode> {
        if let Some(group) = self.groups.get(id) {
            return group.accept_offset_delete().map(|()| group as &dyn Owner);
        }
        if let Some(group) = self.streams.get(id) {
            return Ok(&**group);
        }
        let group = self.consumers.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
        Ok(&**group)
    }
}

/// The records of a commit that was accepted, and its reply.
pub(crate) fn commit(
    call: &CommitCall,
    now: Now,
    settings: &Settings,
) -> (Vec<Record>, CommitReply) {
    let expire_ms = call.retention_ms.map(|ms| now.wall_ms.saturating_add(ms));
    let mut records = Vec::new();
    let mut commit_topic = |topic: &CommitTopic| {
        let mut codes = Vec::with_capacity(topic.partitions.len());
        for p in &topic.partitions {
            if is_longer(&p.metadata, settings.metadata_max) {
                codes.push((p.partition, ErrorCode::OffsetMetadataTooLarge));
                continue;
            }
            codes.push((p.partition, ErrorCode::None));
            records.push(Record::Offset {
                group: call.group.clone(),
                topic: topic.name.clone(),
                partition: p.partition,
                value: Some(OffsetAndMetadata {
                    offset: p.offset,
                    leader_epoch: p.leader_epoch,
                    metadata: p.metadata.clone(),
                    commit_ms: now.wall_ms,
                    expire_ms,
                    topic_id: topic.topic_id,
                }),
            });
        }
        (topic.name.clone(), topic.topic_id, codes)
    };
    let topics = call.topics.iter().map(&mut commit_topic).collect();
    (records, CommitReply { error: ErrorCode::None, topics })
}

/// Whether `s` has more than `max` UTF-16 code units, as Java counts.
fn is_longer(s: &str, max: usize) -> bool {
    s.len() > max && s.encode_utf16().count() > max
}

fn fetch_topic(
    offsets: Option<&GroupOffsets>,
    requested: &FetchTopic,
    image: &Image,
) -> FetchedTopic {
    let one = |partition: &PartitionId| {
        let key = (requested.name.clone(), *partition);
        // An offset of another incarnation of the topic means nothing in this one.
        let same = |v: &&OffsetAndMetadata| match requested.topic_id.is_zero() {
            true => !is_of_another_topic(&requested.name, v, image),
            false => v.topic_id.is_zero() || v.topic_id == requested.topic_id,
        };
        fetched(*partition, offsets.and_then(|o| o.get(&key)).filter(same))
    };
    FetchedTopic {
        name: requested.name.clone(),
        topic_id: requested.topic_id,
        partitions: requested.partitions.iter().map(one).collect(),
    }
}

fn fetch_all(offsets: &GroupOffsets, image: &Image) -> Vec<FetchedTopic> {
    let mut topics: Vec<FetchedTopic> = Vec::new();
    for ((name, partition), value) in offsets {
        if is_kept(name) || is_of_another_topic(name, value, image) {
            continue;
        }
        let partition = fetched(*partition, Some(value));
        match topics.last_mut() {
            Some(topic) if topic.name == *name => topic.partitions.push(partition),
            _ => topics.push(FetchedTopic {
                name: name.clone(),
                topic_id: Uuid::ZERO,
                partitions: vec![partition],
            }),
        }
    }
    topics
}

fn fetched(partition: PartitionId, value: Option<&OffsetAndMetadata>) -> FetchedPartition {
    FetchedPartition {
        partition,
        offset: value.map_or(-1, |v| v.offset),
        leader_epoch: value.map_or(-1, |v| v.leader_epoch),
        metadata: value.map(|v| v.metadata.clone()).unwrap_or_default(),
        error: ErrorCode::None,
    }
}

pub(super) fn tombstone(group: &Arc<str>, topic: &Arc<str>, partition: PartitionId) -> Record {
    Record::Offset { group: group.clone(), topic: topic.clone(), partition, value: None }
}
