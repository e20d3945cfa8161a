//! What members of a classic group do between joins: SyncGroup, Heartbeat, LeaveGroup, commits;
//! and what happens when they fail to (`GroupMetadataManager.classicGroupSync` and on). Synchronous.

use std::collections::BTreeMap;

use super::{
    calls::{HeartbeatCall, LeaveCall, LeaveReply, Leaving, SyncCall, SyncReply},
    group::{ClassicGroup, GroupState},
};
use crate::{
    base::{ErrorCode, Mono},
    coordinator::{
        group::{
            calls::Reply,
            consumer::groups::Timer,
            context::{AfterAppend, GroupContext},
            offsets::{calls::CommitCall, expiry::Owner},
            records::OffsetAndMetadata,
        },
        runtime::calls::Token,
    },
};

impl Owner for ClassicGroup {
    fn id(&self) -> &std::sync::Arc<str> {
        &self.id
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        Self::is_subscribed_to(self, topic)
    }

    fn retention_from(&self, offset: &OffsetAndMetadata) -> Option<i64> {
        self.counts_from(offset)
    }
}

impl ClassicGroup {
    /// SyncGroup, for a group that exists.
    pub(crate) fn sync(&mut self, token: Token, call: &SyncCall, ctx: &mut GroupContext<'_>) {
        let checked = self.check_sync(call);
        if let Err(error) = checked {
            return ctx.reply(token, Reply::Sync(SyncReply::error(error)));
        }
        self.pending_syncs.remove(&call.member_id);
        if self.pending_syncs.is_empty() {
            self.sync_at = None;
        }
        if self.is_second_assignment(call) {
            ctx.reply(token, Reply::Sync(SyncReply::error(ErrorCode::RebalanceInProgress)));
            return self.rebalance_or_complete("the leader sent a second assignment", ctx);
        }
        if self.state == GroupState::Stable {
            let assignment = self.members.get(&call.member_id).map(|m| m.assignment.clone());
            let reply = self.assigned_reply(assignment.unwrap_or_default());
            return ctx.reply(token, Reply::Sync(reply));
        }
        // One that is parked already comes from a connection that was given up.
        let again = SyncReply::error(ErrorCode::RebalanceInProgress);
        self.reply_sync(&call.member_id, again, ctx);
        if let Some(member) = self.members.get_mut(&call.member_id) {
            member.syncing = Some(token);
        }
        if self.is_leader(&call.member_id) && self.storing.is_none() {
            let given = call.assignments.iter().cloned();
            let assignments: BTreeMap<_, _> =
                given.filter(|(id, _)| self.members.contains_key(id)).collect();
            let record = self.to_record(Some(&assignments));
            self.storing = Some(assignments.clone());
            self.assigned_by = Some(call.member_id.clone());
            let (group, generation) = (self.id.clone(), self.generation);
            ctx.append(vec![record], AfterAppend::Assigned { group, generation, assignments });
        }
    }

    /// A leader that gave up its SyncGroup joins again, and computes another assignment from newer
    /// metadata. Kafka drops that silently, so nobody would consume a partition that is new in it.
    fn is_second_assignment(&self, call: &SyncCall) -> bool {
        let first = |id| {
            let member = self.members.get(id)?;
            match self.state {
                GroupState::Stable => Some(member.assignment.clone()),
                _ => Some(self.storing.as_ref()?.get(id).cloned().unwrap_or_default()),
            }
        };
        let mut shares = call.assignments.iter();
        self.assigned_by.as_ref() == Some(&call.member_id)
            && shares.any(|(id, share)| first(id).is_some_and(|first| first != *share))
    }

    fn check_sync(&self, call: &SyncCall) -> Result<(), ErrorCode> {
        if self.is_empty() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&call.member_id, call.instance_id.as_deref())?;
        let differs = |given: &Option<_>, ours: &Option<_>| {
            given.is_some() && ours.is_some() && given != ours
        };
        if call.generation != self.generation {
            Err(ErrorCode::IllegalGeneration)
        } else if differs(&call.protocol_type, &self.protocol_type)
            || differs(&call.protocol, &self.protocol)
        {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else if self.state == GroupState::PreparingRebalance {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    fn assigned_reply(&self, assignment: bytes::Bytes) -> SyncReply {
        SyncReply {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment,
        }
    }

    /// The assignment of `generation` is stored: every member gets its share.
    pub(crate) fn assigned(
        &mut self,
        generation: i32,
        assignments: &BTreeMap<std::sync::Arc<str>, bytes::Bytes>,
        ctx: &mut GroupContext<'_>,
    ) {
        if self.state != GroupState::CompletingRebalance || self.generation != generation {
            return;
        }
        self.storing = None;
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            let share = assignments.get(&id).cloned().unwrap_or_default();
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = share.clone();
            }
            let reply = self.assigned_reply(share);
            if self.reply_sync(&id, reply, ctx) {
                self.renew_session(&id, ctx.now);
            }
        }
        self.enter(GroupState::Stable, ctx.now);
    }

    /// The assignment of `generation` could not be stored: members are notified, and rejoin.
    pub(crate) fn not_assigned(
        &mut self,
        generation: i32,
        error: ErrorCode,
        ctx: &mut GroupContext<'_>,
    ) {
        if self.state == GroupState::CompletingRebalance && self.generation == generation {
            self.storing = None;
            self.drop_assignments(error, ctx);
            self.rebalance_or_complete("the assignment could not be stored", ctx);
        }
    }

    /// Heartbeat, for a group that exists.
    pub(crate) fn heartbeat(&mut self, call: &HeartbeatCall, ctx: &GroupContext<'_>) -> ErrorCode {
        if let Err(error) = self.check_member(&call.member_id, call.instance_id.as_deref()) {
            return error;
        }
        if call.generation != self.generation {
            return ErrorCode::IllegalGeneration;
        }
        self.renew_session(&call.member_id, ctx.now);
        match self.state {
            GroupState::Empty => ErrorCode::UnknownMemberId,
            GroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
            GroupState::CompletingRebalance | GroupState::Stable => ErrorCode::None,
        }
    }

    /// LeaveGroup, for a group that exists.
    pub(crate) fn leave(&mut self, token: Token, call: &LeaveCall, ctx: &mut GroupContext<'_>) {
        let mut members = Vec::with_capacity(call.members.len());
        for leaving in &call.members {
            let left = self.leave_one(leaving, ctx).err().unwrap_or(ErrorCode::None);
            members.push((leaving.clone(), left));
        }
        if members.iter().any(|(_, error)| *error == ErrorCode::None) && !self.is_empty() {
            self.rebalance_or_complete("a member left by LeaveGroup", ctx);
        }
        let reply = Reply::Leave(LeaveReply { error: ErrorCode::None, members });
        match ctx.appends.last_mut() {
            // The group is empty now; that is stored before it is said.
            Some((_, then)) if *then == AfterAppend::Nothing => {
                *then = AfterAppend::Replies(vec![(token, reply)])
            }
            _ => ctx.reply(token, reply),
        }
    }

    fn leave_one(
        &mut self,
        leaving: &Leaving,
        ctx: &mut GroupContext<'_>,
    ) -> Result<(), ErrorCode> {
        let instance = leaving.instance_id.as_deref();
        if leaving.member_id.is_empty() {
            let id = instance.and_then(|i| self.static_members.get(i).cloned());
            self.dismiss(&id.ok_or(ErrorCode::UnknownMemberId)?, ctx);
        } else if self.pending_joins.contains_key(&leaving.member_id) {
            self.remove(&leaving.member_id);
        } else {
            self.check_member(&leaving.member_id, instance)?;
            self.dismiss(&leaving.member_id, ctx);
        }
        Ok(())
    }

    /// Whether a commit is let in. One from a member keeps its session alive.
    ///
    /// # Errors
    /// `UnknownMemberId`, `FencedInstanceId`, `IllegalGeneration`, `RebalanceInProgress`.
    pub(crate) fn accept_commit(
        &mut self,
        call: &CommitCall,
        ctx: &GroupContext<'_>,
    ) -> Result<(), ErrorCode> {
        if self.is_empty() && call.generation < 0 {
            return Ok(());
        }
        if call.generation < 0 && call.member_id.is_empty() && call.instance_id.is_none() {
            // Without membership only into an empty group.
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&call.member_id, call.instance_id.as_deref())?;
        if call.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if self.state == GroupState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.renew_session(&call.member_id, ctx.now);
        Ok(())
    }

    /// Whether offsets may be deleted by hand: of consumers always (those of topics they read are
    /// kept), of others only when the group is empty.
    ///
    /// # Errors
    /// `NonEmptyGroup`.
    pub(crate) fn accept_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.is_empty() || self.is_of_consumers() {
            true => Ok(()),
            false => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// As [`Owner::retention_from`].
    fn counts_from(&self, offset: &OffsetAndMetadata) -> Option<i64> {
        if self.protocol_type.is_none() {
            return Some(offset.commit_ms);
        }
        match self.state {
            GroupState::Empty => Some(self.state_since_ms.unwrap_or(offset.commit_ms)),
            GroupState::Stable if self.is_of_consumers() && self.subscribed.is_some() => {
                Some(offset.commit_ms)
            }
            _ => None,
        }
    }

    // Deadlines.

    /// Does all that is due.
    pub(crate) fn on_deadline(&mut self, ctx: &mut GroupContext<'_>) {
        let now = ctx.now.mono;
        let forgotten = self.pending_joins.iter().filter(|(_, at)| **at <= now);
        let forgotten: Vec<_> = forgotten.map(|(id, _)| id.clone()).collect();
        for id in forgotten {
            self.remove(&id);
            self.complete_if_unawaited(ctx);
        }
        let over = self.members.values().filter(|m| m.session_at <= now);
        let over: Vec<_> = over.map(|m| m.id.clone()).collect();
        for id in over {
            self.session_ended(&id, ctx);
        }
        if self.sync_at.is_some_and(|at| at <= now) {
            self.sync_timed_out(ctx);
        }
        if let Some(timer) = self.join_timer.filter(|t| t.at <= now) {
            self.join_timed_out(timer, ctx);
        }
    }

    fn session_ended(&mut self, member_id: &str, ctx: &mut GroupContext<'_>) {
        match self.members.get_mut(member_id) {
            // The end of the rebalance restarts its session.
            Some(m) if m.is_exempt() => m.session_at = Mono::NEVER,
            // A rebalance that another end began may have given it new time.
            Some(m) if m.session_at <= ctx.now.mono => {
                self.dismiss(member_id, ctx);
                match self.state {
                    GroupState::Stable | GroupState::CompletingRebalance => {
                        self.prepare_rebalance(Timer::Session.why(), ctx);
                    }
                    GroupState::Empty | GroupState::PreparingRebalance => {
                        self.complete_if_unawaited(ctx);
                    }
                }
            }
            _ => {}
        }
    }

    /// Ends the join phase, even a first one, if those that left were the last awaited.
    fn complete_if_unawaited(&mut self, ctx: &mut GroupContext<'_>) {
        if self.state == GroupState::PreparingRebalance && self.all_joined() {
            self.complete_join(ctx);
        }
    }

    /// Members that took a generation but never requested their assignment are removed.
    fn sync_timed_out(&mut self, ctx: &mut GroupContext<'_>) {
        self.sync_at = None;
        let missing = std::mem::take(&mut self.pending_syncs);
        let rebalancing = matches!(self.state, GroupState::Empty | GroupState::PreparingRebalance);
        if missing.is_empty() || rebalancing {
            return;
        }
        for id in &missing {
            self.dismiss(id, ctx);
        }
        self.prepare_rebalance(Timer::Sync.why(), ctx);
    }
}
