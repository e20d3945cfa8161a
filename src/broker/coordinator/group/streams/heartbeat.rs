//! StreamsGroupHeartbeat: members join with their topology, are given tasks, leave and are fenced
//! (`GroupMetadataManager.streamsGroupHeartbeat` and on). Each decision is a list of records; the state
//! changes when they are in the log. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    calls::{StreamsHeartbeatCall, StreamsHeartbeatReply},
    group::{LEAVE_EPOCH, LEAVE_STATIC_EPOCH, StreamsGroup, topics},
    groups::{ResolvedTopology, configure},
    member::{StreamsMember, each, each_since, has, record, removal},
    reconcile::Reconciliation,
    records::{OwnedTasks, StreamsChange, StreamsEpoch, TaskSets},
    response::HeartbeatOutcome,
    target::Joining,
    topology::{Configured, Topology},
    warmups::Progress,
};
use crate::{
    base::{ErrorCode, Now},
    coordinator::{
        group::{
            calls::Reply,
            consumer::{
                groups::Timer,
                heartbeat::{ApiError, unknown_member},
                member::MemberState,
                records::TargetEpoch,
            },
            context::{AfterAppend, GroupContext},
            records::Record,
            shard::Shard,
        },
        runtime::calls::Token,
    },
};

type Decided = (Vec<Record>, StreamsHeartbeatReply);

impl Shard {
    pub(crate) fn streams_heartbeat(
        &mut self,
        token: Token,
        call: &StreamsHeartbeatCall,
        ctx: &mut GroupContext<'_>,
    ) {
        let decided = match (self.refused_for_streams(&call.group), call.epoch) {
            (Some(refused), _) => Ok((Vec::new(), refused)),
            (None, LEAVE_EPOCH | LEAVE_STATIC_EPOCH) => self.streams_leave(call, ctx),
            (None, _) => self.streams_beat(call, ctx),
        };
        match decided {
            Ok((records, reply)) => {
                self.conclude(records, token, Reply::StreamsHeartbeat(Box::new(reply)), ctx);
            }
            Err(ApiError { error, message }) => {
                let reply = StreamsHeartbeatReply::error(error, message);
                ctx.reply(token, Reply::StreamsHeartbeat(Box::new(reply)));
            }
        }
    }

    fn streams_beat(
        &mut self,
        call: &StreamsHeartbeatCall,
        ctx: &mut GroupContext<'_>,
    ) -> Result<Decided, ApiError> {
        let mut records = Vec::new();
        let mut group = self.streams_group(&call.group, call.epoch == 0, &mut records)?;
        if call.epoch == 0
            && let Some(instance) = &call.instance_id
        {
            records.extend(replaced(&mut group, instance, &call.member_id)?);
        }
        let member = known_member(&group, call, ctx.settings.streams.max_size)?;
        let updated = member.updated(call);
        if updated != member {
            records.push(updated.member_record(&group.id));
        }
        let topology = match (&group.topology, &call.topology) {
            (Some(known), Some(new)) if !known.admits(new) => {
                return Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    "The application's topology differs from the group's. Stop all its instances \
                     and delete the group, or use a different application.id.",
                ));
            }
            (Some(known), _) => known.clone(),
            (None, Some(new)) => {
                records.push(record(&group.id, StreamsChange::Topology(Some(new.clone()))));
                new.clone()
            }
            (None, None) => {
                let text = "The group has no topology yet: a member must join with one.";
                return Err(ApiError::new(ErrorCode::FencedMemberEpoch, text));
            }
        };
        let resolved = self.resolve_topology(&group, &topology, ctx.now)?;
        check_owned(&topology, &resolved.configured, call.owned.as_ref())?;
        let is_new = !group.members.contains_key(&updated.id);
        if is_new && group.is_empty() {
            let ms = self.consumers.streams_initial_delay_ms(&group.id, &ctx.settings.streams);
            let until = (ms > 0).then(|| ctx.now.mono.after_ms(i64::from(ms)));
            self.streams.soft_state(&group.id).delayed_until = until;
        }
        self.take_beside(call);
        let why = match (is_new, updated.counts_otherwise(&member)) {
            (true, _) => Some("a member joined"),
            (false, true) => Some("a member runs otherwise"),
            (false, false) if self.has_warmed_up(&group, &updated, call, ctx) => {
                Some("a member has copied the state of a task")
            }
            (false, false) => None,
        };
        let joining =
            Joining { group: &group, updated: &updated, topology: &topology, resolved: &resolved };
        let epoch = self.streams_epoch(&joining, why, &mut records, ctx);
        let (target_epoch, target) = self.streams_target(&joining, epoch, &mut records, ctx);
        let reconciliation = Reconciliation {
            group: &group,
            target_epoch,
            target: &target,
            owned: call.owned.as_ref(),
        };
        let next = reconciliation.step(&updated).map_err(|_| {
            ApiError::new(
                ErrorCode::FencedMemberEpoch,
                "The streams group member is in an unknown state. The member must abandon all its \
                 tasks and rejoin.",
            )
        })?;
        if next != updated || is_new {
            records.push(next.current_record(&group.id));
            match next.state {
                MemberState::UnrevokedPartitions => {
                    self.start_rebalance_timer(&group.id, &next, ctx.now);
                }
                _ => self.consumers.timers.cancel(&group.id, &next.id, Timer::Rebalance),
            }
        }
        // As in a consumer group, a join must be committed.
        if call.epoch == 0 && records.is_empty() {
            records.push(next.current_record(&group.id));
        }
        let ms = self.consumers.streams_session_timeout_ms(&group.id, &ctx.settings.streams);
        self.consumers.start(&group.id, &next.id, Timer::Session, ms, ctx.now);
        let needs_assignment = self.take_unsent(&group.id, &next.id);
        let outcome = HeartbeatOutcome {
            joining,
            before: &member,
            next: &next,
            epoch,
            target_epoch,
            needs_assignment,
        };
        let mut reply = self.streams_response(&outcome, call, ctx);
        reply.describe = self.requests_description(call, &next, &topology, ctx);
        Ok((records, reply))
    }

    /// The group of that name as it is to be changed; if `create`, a new one.
    fn streams_group(
        &self,
        id: &Arc<str>,
        create: bool,
        records: &mut Vec<Record>,
    ) -> Result<StreamsGroup, ApiError> {
        if let Some(group) = self.streams.get(id) {
            return Ok(StreamsGroup::clone(group));
        }
        if !create {
            let text = format!("Streams group {id} not found.");
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, text));
        }
        if self.groups.contains_key(id) {
            records.push(Record::Group { group: id.clone(), value: None });
        }
        Ok(StreamsGroup::new(id.clone()))
    }

    /// What the topology comes to in the cluster of now.
    fn resolve_topology(
        &mut self,
        group: &StreamsGroup,
        topology: &Topology,
        now: Now,
    ) -> Result<ResolvedTopology, ApiError> {
        let known = group.topology.is_some();
        let soft_state = self.streams.soft_state.get(&group.id);
        if let Some(resolved) = soft_state.and_then(|b| b.resolved.clone()).filter(|_| known) {
            return Ok(resolved);
        }
        let configured = configure(topology, &self.consumers.image)
            .map_err(|why| ApiError::new(ErrorCode::StreamsInvalidTopology, why))?;
        let resolved = ResolvedTopology { configured: Arc::new(configured), since: now.mono };
        if known {
            self.streams.soft_state(&group.id).resolved = Some(resolved.clone());
        }
        Ok(resolved)
    }

    /// What the member says that is kept in memory only.
    fn take_beside(&mut self, call: &StreamsHeartbeatCall) {
        if !call.shutdown && call.offsets.is_none() && call.end_offsets.is_none() {
            return;
        }
        let soft_state = self.streams.soft_state(&call.group);
        soft_state.shutdown |= call.shutdown;
        let known = soft_state.offsets.entry(call.member_id.clone()).or_default();
        let given = [&call.offsets, &call.end_offsets];
        for (known, given) in known.iter_mut().zip(given) {
            if let Some(given) = given {
                *known = Arc::new(given.clone());
            }
        }
    }

    /// Whether the member says that it has the state of a task that it warms up for.
    fn has_warmed_up(
        &self,
        group: &StreamsGroup,
        member: &StreamsMember,
        call: &StreamsHeartbeatCall,
        ctx: &GroupContext<'_>,
    ) -> bool {
        let target = group.target(&member.id);
        if call.offsets.is_none() || target.warmup.is_empty() || group.target_epoch < group.epoch {
            return false;
        }
        let soft_state = self.streams.soft_state.get(&group.id);
        let reported =
            group.members.values().filter_map(|m| Some((&**m, soft_state?.offsets.get(&m.id)?)));
        let lag = self.consumers.streams_recovery_lag(&group.id, &ctx.settings.streams);
        Progress::of(reported).is_ready(member, &target.warmup, lag)
    }

    /// The group's epoch after a heartbeat: one more if `why`, or if what assignments rest on changed.
    fn streams_epoch(
        &mut self,
        joining: &Joining<'_>,
        mut why: Option<&'static str>,
        records: &mut Vec<Record>,
        ctx: &mut GroupContext<'_>,
    ) -> i32 {
        let Joining { group, updated, topology, resolved } = joining;
        let by = why.map(|_| &updated.id);
        let is_new = group.topology.is_none();
        let mut metadata_hash = group.metadata_hash;
        if is_new || self.consumers.must_refresh(&group.id, group.epoch, ctx.now) {
            metadata_hash = match is_new {
                true => self.consumers.metadata_hash(&topics(topology)),
                false => self.consumers.metadata_hash(&group.topics),
            };
        }
        let is_ready = resolved.configured.topology_error.is_none();
        let validated = if is_ready { topology.epoch } else { -1 };
        let standbys = self.consumers.streams_standbys(&group.id, &ctx.settings.streams);
        let mut configs = vec![("num.standby.replicas".into(), standbys.to_string().into())];
        let tags = self.consumers.streams_rack_tags(&group.id, &ctx.settings.streams);
        if !tags.is_empty() {
            configs.push(("rack.aware.assignment.tags".into(), tags.join(",").into()));
        }
        let configs = Some(configs);
        let others = [
            (validated != group.validated, "the topics of the application changed their standing"),
            (metadata_hash != group.metadata_hash, "topics of the group changed"),
            (configs != group.configs, "settings of the group changed"),
        ];
        why = why.or_else(|| others.into_iter().find(|(is, _)| *is).map(|(_, why)| why));
        let epoch = group.epoch + i32::from(why.is_some());
        if let Some(why) = why {
            let value = StreamsEpoch { epoch, metadata_hash, validated, configs };
            records.push(record(&group.id, StreamsChange::Epoch(Some(value))));
            self.consumers.rebalances(&group.id, epoch, by, why, ctx);
        }
        self.consumers.refreshed(&group.id, epoch, ctx.now);
        epoch
    }

    pub(super) fn start_rebalance_timer(
        &mut self,
        group: &Arc<str>,
        member: &StreamsMember,
        now: Now,
    ) {
        let at = now.mono.after_ms(i64::from(member.rebalance_timeout_ms.max(0)));
        self.consumers.timers.start(group, &member.id, Timer::Rebalance, at, member.epoch);
    }

    // Leaving.

    fn streams_leave(
        &mut self,
        call: &StreamsHeartbeatCall,
        ctx: &mut GroupContext<'_>,
    ) -> Result<Decided, ApiError> {
        let Some(group) = self.streams.get(&call.group).cloned() else {
            let text = self.no_such_group(&call.group, "streams");
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, text));
        };
        let member = match &call.instance_id {
            None => group.members.get(&call.member_id),
            Some(instance) => Some(known_static(&group, instance, &call.member_id)?),
        };
        let member = member.ok_or_else(|| unknown_member(&call.member_id, &group.id))?.clone();
        self.take_beside(call);
        let (member_id, epoch) = (call.member_id.clone(), call.epoch);
        let reply = StreamsHeartbeatReply { member_id, epoch, ..StreamsHeartbeatReply::default() };
        let records = match call.epoch {
            LEAVE_STATIC_EPOCH => vec![away(&member).current_record(&group.id)],
            _ => self.fence_streams(&group, &[member], "the member left", ctx),
        };
        Ok((records, reply))
    }

    /// Fences members whose timers ran out.
    pub(crate) fn streams_timed_out(
        &mut self,
        id: &str,
        members: &BTreeMap<Arc<str>, Timer>,
        ctx: &mut GroupContext<'_>,
    ) {
        let Some(group) = self.streams.get(id).cloned() else { return };
        let why = members.values().next().map_or("", |timer| timer.why());
        let members: Vec<_> =
            members.keys().filter_map(|id| group.members.get(id)).cloned().collect();
        let records = self.fence_streams(&group, &members, why, ctx);
        if !records.is_empty() {
            ctx.append(records, AfterAppend::Nothing);
        }
    }

    /// Takes members out of a group.
    fn fence_streams(
        &mut self,
        group: &StreamsGroup,
        members: &[Arc<StreamsMember>],
        why: &'static str,
        ctx: &mut GroupContext<'_>,
    ) -> Vec<Record> {
        let Some(first) = members.first() else { return Vec::new() };
        let mut records: Vec<_> =
            members.iter().flat_map(|member| removal(&group.id, &member.id)).collect();
        let epoch = group.epoch + 1;
        records.push(group.epoch_record(epoch));
        if members.len() == group.members.len() {
            // Nothing is left to share out: who comes next does not wait.
            let target = TargetEpoch { epoch, timestamp_ms: 0 };
            records.push(record(&group.id, StreamsChange::TargetEpoch(Some(target))));
        }
        self.consumers.rebalances(&group.id, epoch, Some(&first.id), why, ctx);
        records
    }
}

/// A static member that will be back: it keeps what it has until then, or until its session ends.
/// Commits of before count.
fn away(member: &StreamsMember) -> StreamsMember {
    let active = member.assigned.active.iter();
    let active = active.map(|(id, p)| (id.clone(), p.keys().map(|p| (*p, 0)).collect()));
    let assigned = OwnedTasks { active: active.collect(), ..member.assigned.clone() };
    StreamsMember {
        epoch: LEAVE_STATIC_EPOCH,
        state: MemberState::Stable,
        assigned,
        revoking: OwnedTasks::default(),
        ..member.clone()
    }
}

/// The static member of that instance, if `id` is who it is.
fn known_static<'a>(
    group: &'a StreamsGroup,
    instance: &str,
    id: &str,
) -> Result<&'a Arc<StreamsMember>, ApiError> {
    let Some(member) = group.static_member(instance) else {
        let text = format!("Instance id {instance} is unknown.");
        return Err(ApiError::new(ErrorCode::UnknownMemberId, text));
    };
    match *member.id == *id {
        true => Ok(member),
        false => Err(ApiError::new(
            ErrorCode::FencedInstanceId,
            format!(
                "Static member {id} with instance id {instance} was fenced by member {}.",
                member.id
            ),
        )),
    }
}

/// Has a member take the place of the one that its instance had before; gives the records of that.
fn replaced(
    group: &mut StreamsGroup,
    instance: &Arc<str>,
    id: &Arc<str>,
) -> Result<Vec<Record>, ApiError> {
    let Some(old) = group.static_member(instance).cloned() else { return Ok(Vec::new()) };
    if old.id == *id {
        return Ok(Vec::new());
    }
    if old.epoch != LEAVE_STATIC_EPOCH {
        return Err(ApiError::new(
            ErrorCode::UnreleasedInstanceId,
            format!(
                "Static member {id} with instance id {instance} cannot join the group because the \
                 instance id is owned by {} member.",
                old.id
            ),
        ));
    }
    let member =
        StreamsMember { id: id.clone(), epoch: 0, previous_epoch: 0, ..StreamsMember::clone(&old) };
    let target = StreamsChange::Target(id.clone(), Some(group.target(&old.id)));
    let mut records = removal(&group.id, &old.id).to_vec();
    records.push(member.member_record(&group.id));
    records.push(record(&group.id, target));
    records.push(member.current_record(&group.id));
    for record in &records {
        if let Record::Streams(record) = record {
            group.replay(&record.change);
        }
    }
    Ok(records)
}

/// The member that calls, if it may.
fn known_member(
    group: &StreamsGroup,
    call: &StreamsHeartbeatCall,
    max: usize,
) -> Result<StreamsMember, ApiError> {
    let member = match group.members.get(&call.member_id) {
        Some(member) => {
            if call.epoch != 0
                && let Some(instance) = &call.instance_id
            {
                known_static(group, instance, &call.member_id)?;
            }
            member
        }
        None if call.epoch != 0 => {
            if let Some(instance) = &call.instance_id {
                known_static(group, instance, &call.member_id)?;
            }
            return Err(unknown_member(&call.member_id, &group.id));
        }
        None if group.members.len() >= max => {
            return Err(ApiError::new(
                ErrorCode::GroupMaxSizeReached,
                format!("The streams group has reached its maximum capacity of {max} members."),
            ));
        }
        None => return Ok(StreamsMember::new(call.member_id.clone())),
    };
    check_epoch(member, call)?;
    Ok(StreamsMember::clone(member))
}

/// A member calls in its epoch, or in the one before if it has nothing that it may not have
/// (`throwIfStreamsGroupMemberEpochIsInvalid`).
fn check_epoch(member: &StreamsMember, call: &StreamsHeartbeatCall) -> Result<(), ApiError> {
    let (given, known) = (call.epoch, member.epoch);
    let previous = || {
        given < known
            && given == member.previous_epoch
            && call.owned.as_ref().is_some_and(|owned| is_within(owned, &member.assigned))
    };
    if given == 0 || given == known || previous() {
        return Ok(());
    }
    let which = if given > known { "greater" } else { "smaller" };
    Err(ApiError::new(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The streams group member has a {which} member epoch ({given}) than the one known by \
             the group coordinator ({known}). The member must abandon all its partitions and \
             rejoin."
        ),
    ))
}

fn is_within(owned: &TaskSets, held: &OwnedTasks) -> bool {
    let active = |id: &str, p| held.active.get(id).is_some_and(|a| a.contains_key(&p));
    each(&owned.active).all(|(id, p)| active(id, p))
        && each(&owned.standby).all(|(id, p)| has(&held.standby, id, p))
        && each(&owned.warmup).all(|(id, p)| has(&held.warmup, id, p))
}

/// A member can only have tasks that there are.
fn check_owned(
    topology: &Topology,
    configured: &Configured,
    owned: Option<&TaskSets>,
) -> Result<(), ApiError> {
    let Some(owned) = owned.filter(|owned| **owned != TaskSets::default()) else { return Ok(()) };
    let ids: BTreeSet<&str> = topology.subtopologies.iter().map(|sub| &*sub.id).collect();
    let all = [&owned.active, &owned.standby, &owned.warmup];
    for (id, partition) in all.into_iter().flat_map(each) {
        // While topics are missing the numbers are not known.
        let tasks = configured.tasks.get(id).copied().unwrap_or(i32::MAX);
        if !ids.contains(&**id) || !(0..tasks).contains(&partition) {
            let text = format!("Task {id}_{partition} is not in the application's topology.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    }
    Ok(())
}

/// Whether the member has any task, in a role or to be given back.
pub(super) fn has_tasks(member: &StreamsMember) -> bool {
    !member.is_idle() || each_since(&member.revoking.active).next().is_some()
}
