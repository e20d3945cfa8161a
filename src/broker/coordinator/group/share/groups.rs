//! How a shard holds its share groups: what is in memory of them, loading, metadata, deletion, what
//! readers see. What members do is in `heartbeat`, requests to the share coordinators in
//! `state`. The index by topic, hashes of topics and the timers are those of the consumer groups:
//! an id belongs to one group of one kind. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::OrdMap;

use super::{
    calls::DescribedShareGroup,
    group::{ShareGroup, record},
    records::{ShareChange, ShareRecord, ShareStateTopics},
    state::Work,
};
use crate::{
    base::{ErrorCode, Uuid},
    coordinator::{
        group::{
            calls::{Call, ListedGroup, Reply},
            classic::calls::JoinReply,
            consumer::{
                calls::{ChangedTopics, ConsumerHeartbeatReply},
                groups::{ConsumerGroups, Timer},
                records::Partitions,
            },
            context::GroupContext,
            offsets::calls::CommitReply,
            records::Record,
            settings::Settings,
            shard::Shard,
        },
        runtime::calls::Token,
    },
    metadata::Image,
};

/// All groups by id; a copy costs nothing.
pub(crate) type Groups = OrdMap<Arc<str>, Arc<ShareGroup>>;

/// The share groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct ShareGroups {
    pub(crate) groups: Groups,
    /// Groups that have nothing to initialize and nothing new to assign, as of the current
    /// metadata: their heartbeats need not look for either.
    pub(crate) settled: BTreeSet<Arc<str>>,
    /// Requests to the share coordinators: sent, or due once a record is committed.
    pub(super) works: BTreeMap<u64, Work>,
    pub(super) next_work: u64,
    /// The partitions in `works`, by group.
    pub(crate) under_way: BTreeMap<Arc<str>, Partitions>,
}

impl ShareGroups {
    pub(crate) fn get(&self, group: &str) -> Option<&Arc<ShareGroup>> {
        self.groups.get(group)
    }

    pub(crate) fn has(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }
}

// Settings of the group itself or of the broker.
impl ConsumerGroups {
    /// Of a share group, in milliseconds.
    pub(super) fn share_session_timeout_ms(&self, group: &str, settings: &Settings) -> i32 {
        let s = &settings.share;
        let (min, max) = (s.min_session_timeout_ms, s.max_session_timeout_ms);
        self.setting(group, "share.session.timeout.ms", s.session_timeout_ms, min, max)
    }

    /// Of a share group, in milliseconds.
    pub(super) fn share_heartbeat_interval_ms(&self, group: &str, settings: &Settings) -> i32 {
        let s = &settings.share;
        let (min, max) = (s.min_heartbeat_interval_ms, s.max_heartbeat_interval_ms);
        self.setting(group, "share.heartbeat.interval.ms", s.heartbeat_interval_ms, min, max)
    }

    /// Of a share group, in milliseconds.
    pub(crate) fn share_assignment_interval_ms(&self, group: &str, settings: &Settings) -> i32 {
        let s = &settings.share;
        let (min, max) = (s.min_assignment_interval_ms, s.max_assignment_interval_ms);
        let key = "group.share.assignment.interval.ms";
        let or = self.dynamic(settings.node_id, key, s.assignment_interval_ms);
        self.setting(group, "share.assignment.interval.ms", or, min, max)
    }
}

/// Partitions that can be given to members: initialized ones of topics that exist.
pub(crate) fn assignable(state: &ShareStateTopics, image: &Image) -> Partitions {
    let known = state.initialized.iter().filter_map(|(id, topic)| {
        let count = image.topics().by_id(*id)?.partition_count();
        let partitions: BTreeSet<_> = topic.partitions.range(0..count).copied().collect();
        (!partitions.is_empty()).then_some((*id, partitions))
    });
    known.collect()
}

impl Shard {
    // Loading and metadata.

    /// Takes a record of a share group that was written.
    pub(crate) fn apply_share(&mut self, record: &ShareRecord) {
        let id = &record.group;
        if matches!(record.change, ShareChange::Epoch(None)) {
            if let Some(group) = self.shares.groups.remove(id) {
                self.shares.settled.remove(id);
                self.consumers.forget(id, &group.topics);
            }
            return;
        }
        if !self.shares.has(id) {
            if is_tombstone(&record.change) {
                return;
            }
            self.shares.groups.insert(id.clone(), Arc::new(ShareGroup::new(id.clone())));
        }
        let Some(group) = self.shares.groups.get_mut(id) else { return };
        let before = group.topics.clone();
        let group = Arc::make_mut(group);
        group.replay(&record.change);
        match &record.change {
            ShareChange::Member(member, value) => {
                let after = group.topics.clone();
                self.consumers.index(id, &before, &after);
                if value.is_none() {
                    self.consumers.timers.cancel_member(id, member);
                }
            }
            ShareChange::Target(..) | ShareChange::State(_) => {}
            _ => return,
        }
        self.shares.settled.remove(id);
    }

    /// All records are replayed: sessions begin.
    pub(crate) fn shares_loaded(&mut self, ctx: &GroupContext<'_>) {
        let groups = self.shares.groups.clone();
        for group in groups.values() {
            let ms = self.consumers.share_session_timeout_ms(&group.id, ctx.settings);
            for member in group.members.keys() {
                self.consumers.start(&group.id, member, Timer::Session, ms, ctx.now);
                self.unsent.insert((group.id.clone(), member.clone()));
            }
        }
    }

    /// Groups that read what changed look at it at their next heartbeat.
    pub(crate) fn shares_metadata_changed(&mut self, changed: &ChangedTopics) {
        for name in &changed.names {
            for group in self.consumers.readers_of(name) {
                self.shares.settled.remove(group);
            }
        }
    }

    // What readers see.

    /// The share groups as readers see them: committed, or loaded.
    pub(in crate::coordinator::group) fn committed_shares(&self) -> &Groups {
        self.pending.front().map_or(&self.shares.groups, |p| &p.shares_before)
    }

    pub(crate) fn list_shares(&self) -> impl Iterator<Item = ListedGroup> + '_ {
        self.committed_shares().values().map(|group| group.list())
    }

    /// One share group in full, as readers see it; `None` if there is no such group.
    #[must_use]
    pub fn describe_share_group(&self, group: &str) -> Option<DescribedShareGroup> {
        Some(self.committed_shares().get(group)?.describe())
    }

    /// The initialized partitions of a share group, as readers see them.
    #[must_use]
    pub fn initialized_shares(&self, group: &str) -> Partitions {
        let group = self.committed_shares().get(group);
        let topics = group.into_iter().flat_map(|g| &g.state.initialized);
        topics.map(|(id, topic)| (*id, topic.partitions.clone())).collect()
    }

    // Calls.

    pub(crate) fn share_call(&mut self, token: Token, call: Call, ctx: &mut GroupContext<'_>) {
        match call {
            Call::ShareHeartbeat(call) => self.share_heartbeat(token, &call, ctx),
            Call::AlterShareOffsets(call) => self.alter_share_offsets(token, call, ctx),
            Call::BeginShareDeletions(groups) => self.begin_share_deletions(token, groups, ctx),
            Call::DeleteShareOffsets(call) => self.delete_share_offsets(token, &call, ctx),
            Call::ShareOffsetsDeleted(group, topics) => {
                self.share_offsets_deleted(token, &group, &topics, ctx);
            }
            _ => {}
        }
    }

    /// The share group of that name.
    ///
    /// # Errors
    /// `GroupIdNotFound`, and in words whether it is another kind of group.
    pub(super) fn share_group(&self, id: &str) -> Result<Option<Arc<ShareGroup>>, String> {
        match self.shares.get(id) {
            Some(group) => Ok(Some(group.clone())),
            None if self.groups.contains_key(id)
                || self.consumers.has(id)
                || self.streams.has(id) =>
            {
                Err(format!("Group {id} is not a share group."))
            }
            None => Ok(None),
        }
    }

    // Deletion.

    /// Deletes a group whose state the share coordinators have forgotten.
    pub(crate) fn delete_share_group(&self, id: &Arc<str>, records: &mut Vec<Record>) -> ErrorCode {
        match self.shares.get(id) {
            None => self.delete_streams_group(id, records),
            Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
            Some(group) => {
                records.extend(group.tombstones());
                ErrorCode::None
            }
        }
    }

    /// The topics of which share groups have state.
    pub(crate) fn shared_topics(&self) -> BTreeSet<Uuid> {
        let states = self.shares.groups.values().map(|group| &group.state);
        states.flat_map(|state| state.topic_ids()).collect()
    }

    /// The share coordinators forget topics that are gone by themselves; so do the groups
    /// (`maybeCleanupShareGroupState`).
    pub(crate) fn share_topics_deleted(&self, topics: &BTreeSet<Uuid>, records: &mut Vec<Record>) {
        for group in self.shares.groups.values() {
            if !group.state.topic_ids().any(|id| topics.contains(&id)) {
                continue;
            }
            let mut state = ShareStateTopics::clone(&group.state);
            for id in topics {
                state.initializing.remove(id);
                state.initialized.remove(id);
                state.deleting.remove(id);
            }
            let change = ShareChange::State(Some(Arc::new(state)));
            records.push(record(&group.id, change));
        }
    }

    /// Why a call of another protocol cannot be for this group, as a reply.
    pub(crate) fn refused_by_share_group(&self, call: &Call) -> Option<Reply> {
        let (group, reply) = match call {
            Call::Join(c) => {
                let error = ErrorCode::InconsistentGroupProtocol;
                (&c.group, Reply::Join(JoinReply::error("", error)))
            }
            Call::Commit(c) => (&c.group, not_found()),
            Call::TxnCommit(c) => (&c.commit.group, not_found()),
            Call::ConsumerHeartbeat(c) => {
                let text = format!("Group {} is not a consumer group.", c.group);
                let error = ErrorCode::GroupIdNotFound;
                let reply = ConsumerHeartbeatReply::error(error, Some(text));
                (&c.group, Reply::ConsumerHeartbeat(reply))
            }
            _ => return None,
        };
        self.shares.has(group).then_some(reply)
    }
}

/// An offset commit to a share group (`ShareGroup.validateOffsetCommit`).
fn not_found() -> Reply {
    let error = ErrorCode::GroupIdNotFound;
    Reply::Commit(CommitReply::error(error))
}

const fn is_tombstone(change: &ShareChange) -> bool {
    match change {
        ShareChange::Member(_, v) => v.is_none(),
        ShareChange::Epoch(v) => v.is_none(),
        ShareChange::TargetEpoch(v) => v.is_none(),
        ShareChange::Target(_, v) => v.is_none(),
        ShareChange::Current(_, v) => v.is_none(),
        ShareChange::State(v) => v.is_none(),
    }
}
