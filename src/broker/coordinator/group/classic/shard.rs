//! How a shard holds its classic groups: their calls, and when it wakes which. Synchronous.

use std::sync::Arc;

use super::{
    calls::{
        DescribedGroup, HeartbeatCall, JoinCall, JoinReply, LeaveCall, LeaveReply, SyncCall,
        SyncReply,
    },
    group::ClassicGroup,
};
use crate::{
    base::{ErrorCode, Mono},
    coordinator::{
        group::{
            calls::Reply,
            context::{AfterAppend, GroupContext},
            records::{GroupMetadata, Record},
            shard::Shard,
        },
        runtime::calls::Token,
    },
};

impl Shard {
    /// All records are replayed: sessions begin.
    pub(crate) fn classics_loaded(&mut self, ctx: &mut GroupContext<'_>) {
        for group in self.groups.values_mut() {
            let ids: Vec<_> = group.members.keys().cloned().collect();
            for id in ids {
                group.renew_session(&id, ctx.now);
            }
            // The limit was lowered: a rebalance lets members commit before some are rejected.
            if group.members.len() > ctx.settings.max_size {
                group.prepare_rebalance("the group has more members than it may", ctx);
            }
        }
        let ids: Vec<_> = self.groups.keys().cloned().collect();
        for id in ids {
            self.arm(&id);
        }
    }

    // Calls.

    pub(crate) fn join(&mut self, token: Token, call: &JoinCall, ctx: &mut GroupContext<'_>) {
        let is_new = !self.groups.contains_key(&call.group);
        if is_new && !call.member_id.is_empty() {
            let unknown = JoinReply::error(call.member_id.clone(), ErrorCode::UnknownMemberId);
            return ctx.reply(token, Reply::Join(unknown));
        }
        let mut records = self.end_empty_group(&call.group);
        let make = || ClassicGroup::new(call.group.clone(), ctx.now);
        let group = self.groups.entry(call.group.clone()).or_insert_with(make);
        group.join(token, call, ctx);
        if is_new && ctx.appends.is_empty() {
            let value = GroupMetadata {
                protocol_type: Arc::default(),
                generation: 0,
                protocol: None,
                leader: None,
                state_since_ms: group.state_since_ms.unwrap_or(-1),
                members: Vec::new(),
            };
            let record = Record::Group { group: call.group.clone(), value: Some(value) };
            records.push(record);
            ctx.append(records, AfterAppend::Created { group: call.group.clone(), token });
        }
        self.arm(&call.group);
    }

    pub(crate) fn sync(&mut self, token: Token, call: &SyncCall, ctx: &mut GroupContext<'_>) {
        let unknown = Reply::Sync(SyncReply::error(ErrorCode::UnknownMemberId));
        self.with(&call.group, token, unknown, ctx, |g, ctx| g.sync(token, call, ctx));
    }

    pub(crate) fn heartbeat(
        &mut self,
        token: Token,
        call: &HeartbeatCall,
        ctx: &mut GroupContext<'_>,
    ) {
        let unknown = Reply::Heartbeat(ErrorCode::UnknownMemberId);
        self.with(&call.group, token, unknown, ctx, |g, ctx| {
            let error = g.heartbeat(call, ctx);
            ctx.reply(token, Reply::Heartbeat(error));
        });
    }

    /// Lets a group that exists do `f`, or replies `unknown`.
    fn with(
        &mut self,
        id: &Arc<str>,
        token: Token,
        unknown: Reply,
        ctx: &mut GroupContext<'_>,
        f: impl FnOnce(&mut ClassicGroup, &mut GroupContext<'_>),
    ) {
        match self.groups.get_mut(id) {
            Some(group) => f(group, ctx),
            None => ctx.reply(token, unknown),
        }
        self.arm(id);
    }

    pub(crate) fn leave(&mut self, token: Token, call: &LeaveCall, ctx: &mut GroupContext<'_>) {
        let error = ErrorCode::UnknownMemberId;
        let members = call.members.iter().map(|m| (m.clone(), error)).collect();
        let unknown = Reply::Leave(LeaveReply { error: ErrorCode::None, members });
        self.with(&call.group, token, unknown, ctx, |g, ctx| g.leave(token, call, ctx));
    }

    /// One classic group in full; others are as if they were not there.
    #[must_use]
    pub fn describe(&self, group: &Arc<str>) -> DescribedGroup {
        let unknown = || DescribedGroup {
            group: group.clone(),
            missing: Some(self.no_such_group(group, "classic")),
            state: "Dead",
            protocol_type: Arc::default(),
            protocol: Arc::default(),
            members: Vec::new(),
        };
        self.groups.get(group).map_or_else(unknown, ClassicGroup::describe)
    }

    // Time.

    /// Wakes the groups that are due.
    pub(crate) fn classic_deadlines(&mut self, ctx: &mut GroupContext<'_>) {
        while self.wakes.first().is_some_and(|(at, _)| *at <= ctx.now.mono) {
            let Some((at, id)) = self.wakes.pop_first() else { break };
            let group = self.groups.get_mut(&id).filter(|g| g.wake_at == at);
            let Some(group) = group else { continue };
            group.on_deadline(ctx);
            (group.wake_at, group.earliest) = (Mono::NEVER, group.next_deadline());
            self.arm(&id);
        }
    }

    /// Sees to it that a group is woken for its earliest deadline.
    pub(crate) fn arm(&mut self, id: &Arc<str>) {
        let Some(group) = self.groups.get_mut(id) else { return };
        if group.earliest < group.wake_at {
            self.wakes.remove(&(group.wake_at, id.clone()));
            group.wake_at = group.earliest;
            self.wakes.insert((group.wake_at, id.clone()));
        }
    }
}
