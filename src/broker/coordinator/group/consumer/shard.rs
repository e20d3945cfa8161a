//! How a shard holds its consumer groups: loading, metadata, expiry, deletion, what readers see.
//! What members do stands in `heartbeat` and `migration`. Synchronous.

use std::sync::Arc;

use super::{
    calls::{ChangedTopics, DescribedConsumerGroup, Rebalance, ResolvedRegexes},
    groups::{self, Groups, Timer},
    member::MemberState,
    records::ConsumerRecord,
};
use crate::{
    base::{ErrorCode, Now},
    coordinator::{
        group::{
            calls::{Call, Effect},
            classic::group::ClassicGroup,
            context::GroupContext,
            records::Record,
            shard::Shard,
        },
        runtime::calls::Token,
    },
    metadata::Image,
};

impl Shard {
    /// Takes a record of a consumer group that was written.
    pub(crate) fn apply_consumer(&mut self, record: &ConsumerRecord, now: Now) {
        let gone = self.consumers.replay(record);
        let id = &record.group;
        if self.consumers.has(id) {
            // What was here is the group that its first offsets made, or the one it replaces.
            self.groups.remove(id);
        } else if gone && self.has_offsets(id) && !self.groups.contains_key(id) {
            // Offsets never stand without a group.
            self.groups.insert(id.clone(), ClassicGroup::new(id.clone(), now));
        }
    }

    /// All records are replayed: sessions begin.
    pub(crate) fn consumers_loaded(&mut self, ctx: &GroupContext<'_>) {
        let groups = self.consumers.groups.clone();
        for group in groups.values() {
            let ms = self.consumers.session_timeout_ms(&group.id, ctx.settings);
            for member in group.members.values() {
                let session = member.classic.as_ref().map_or(ms, |c| c.session_timeout_ms);
                self.consumers.start(&group.id, &member.id, Timer::Session, session, ctx.now);
                self.unsent.insert((group.id.clone(), member.id.clone()));
                if member.state == MemberState::UnrevokedPartitions {
                    let ms = i64::from(member.rebalance_timeout_ms.max(0));
                    let (timer, at) = (Timer::Rebalance, ctx.now.mono.after_ms(ms));
                    self.consumers.timers.start(&group.id, &member.id, timer, at, member.epoch);
                }
            }
        }
    }

    /// The cluster's metadata is now `image`. Called before the shard is loaded, and whenever
    /// topics or settings of groups change.
    pub fn metadata_changed(&mut self, image: Arc<Image>, changed: &ChangedTopics) {
        self.consumers.metadata_changed(image, changed);
        self.shares_metadata_changed(changed);
        self.streams_metadata_changed(changed);
    }

    /// What came of an [`Effect::ResolveRegexes`].
    pub fn regexes_resolved(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        resolved: ResolvedRegexes,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        self.with_context(now, out, |shard, ctx| shard.take_regexes(group, member, resolved, ctx));
    }

    /// The consumer groups as readers see them: committed, or loaded.
    pub(crate) fn committed_consumers(&self) -> &Groups {
        self.pending.front().map_or(&self.consumers.groups, |p| &p.groups_before)
    }

    /// One consumer group in full, as readers see it; `None` if there is no such group.
    #[must_use]
    pub fn describe_consumer_group(&self, group: &str) -> Option<DescribedConsumerGroup> {
        let default = self.settings.consumer.default_assignor().name();
        let found = self.committed_consumers().get(group)?;
        Some(groups::describe(found, default))
    }

    /// Why a consumer group rebalanced the last times, the latest last.
    #[must_use]
    pub fn last_rebalances(&self, group: &str) -> Vec<Rebalance> {
        self.consumers.last_rebalances(group)
    }

    /// Whether a call of the classic protocol is for a consumer group. One without members is ended
    /// by a JoinGroup.
    pub(crate) fn is_for_consumers(&self, call: &Call) -> bool {
        let (group, joins) = match call {
            Call::Join(call) => (&call.group, true),
            Call::Sync(call) => (&call.group, false),
            Call::Heartbeat(call) => (&call.group, false),
            Call::Leave(call) => (&call.group, false),
            _ => return false,
        };
        self.consumers.get(group).is_some_and(|g| !joins || !g.is_empty())
    }

    pub(crate) fn consumer_call(&mut self, token: Token, call: &Call, ctx: &mut GroupContext<'_>) {
        match call {
            Call::Join(call) => self.classic_join(token, call, ctx),
            Call::Sync(call) => self.classic_sync(token, call, ctx),
            Call::Heartbeat(call) => self.classic_heartbeat(token, call, ctx),
            Call::Leave(call) => self.classic_leave(token, call, ctx),
            _ => {}
        }
    }

    /// Ends a consumer group or a streams group without members, so that a classic one of its name can
    /// begin.
    pub(crate) fn end_empty_group(&mut self, id: &Arc<str>) -> Vec<Record> {
        if let Some(group) = self.streams.get(id).filter(|g| g.is_empty()).cloned() {
            self.streams.forget(id);
            self.consumers.forget(id, &group.topics);
            return group.tombstones();
        }
        let Some(group) = self.consumers.get(id).filter(|g| g.is_empty()) else {
            return Vec::new();
        };
        let records = group.tombstones(None);
        self.consumers.remove(id);
        records
    }

    pub(crate) fn delete_consumer_group(
        &self,
        id: &Arc<str>,
        records: &mut Vec<Record>,
    ) -> ErrorCode {
        match self.consumers.get(id) {
            None => self.delete_share_group(id, records),
            Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
            Some(group) => {
                self.offsets.delete_group(id, records);
                self.txns.delete(id, |_, _| true, records);
                records.extend(group.tombstones(None));
                ErrorCode::None
            }
        }
    }
}
