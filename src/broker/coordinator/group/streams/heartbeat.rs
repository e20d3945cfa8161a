//! StreamsGroupHeartbeat: members join with their topology, are given tasks, leave and are fenced
//! (`GroupMetadataManager.streamsGroupHeartbeat` and on). Each decision is a list of records; the state
//! changes when they are in the log. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    answer::Told,
    calls::{StreamsHeartbeatCall, StreamsHeartbeatReply},
    group::{LEAVE_EPOCH, LEAVE_STATIC_EPOCH, StreamsGroup, topics},
    groups::{Standing, configure},
    member::{StreamsMember, each, each_since, has, record, removal},
    reconcile::Reconciliation,
    records::{Held, StreamsChange, StreamsEpoch, TaskSets},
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
                heartbeat::{Refused, unknown_member},
                member::MemberState,
                records::TargetEpoch,
            },
            records::Record,
            shard::Shard,
            turn::{Then, Turn},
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
        turn: &mut Turn<'_>,
    ) {
        let decided = match (self.refused_for_streams(&call.group), call.epoch) {
            (Some(refused), _) => Ok((Vec::new(), refused)),
            (None, LEAVE_EPOCH | LEAVE_STATIC_EPOCH) => self.streams_leave(call, turn),
            (None, _) => self.streams_beat(call, turn),
        };
        match decided {
            Ok((records, reply)) => {
                self.conclude(records, token, Reply::StreamsHeartbeat(Box::new(reply)), turn);
            }
            Err(Refused { error, message }) => {
                let reply = StreamsHeartbeatReply::error(error, message);
                turn.reply(token, Reply::StreamsHeartbeat(Box::new(reply)));
            }
        }
    }

    fn streams_beat(
        &mut self,
        call: &StreamsHeartbeatCall,
        turn: &mut Turn<'_>,
    ) -> Result<Decided, Refused> {
        let mut records = Vec::new();
        let mut group = self.streams_group(&call.group, call.epoch == 0, &mut records)?;
        if call.epoch == 0
            && let Some(instance) = &call.instance_id
        {
            records.extend(replaced(&mut group, instance, &call.member_id)?);
        }
        let member = known_member(&group, call, turn.settings.streams.max_size)?;
        let updated = member.updated(call);
        if updated != member {
            records.push(updated.member_record(&group.id));
        }
        let topology = match (&group.topology, &call.topology) {
            (Some(known), Some(new)) if !known.admits(new) => {
                return Err(Refused::new(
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
                return Err(Refused::new(ErrorCode::FencedMemberEpoch, text));
            }
        };
        let standing = self.standing_of(&group, &topology, turn.now)?;
        check_owned(&topology, &standing.configured, call.owned.as_ref())?;
        let is_new = !group.members.contains_key(&updated.id);
        if is_new && group.is_empty() {
            let ms = self.consumers.streams_initial_delay_ms(&group.id, &turn.settings.streams);
            let until = (ms > 0).then(|| turn.now.mono.after_ms(i64::from(ms)));
            self.streams.beside(&group.id).delayed_until = until;
        }
        self.take_beside(call);
        let why = match (is_new, updated.counts_otherwise(&member)) {
            (true, _) => Some("a member joined"),
            (false, true) => Some("a member runs otherwise"),
            (false, false) if self.has_warmed_up(&group, &updated, call, turn) => {
                Some("a member has copied the state of a task")
            }
            (false, false) => None,
        };
        let joining =
            Joining { group: &group, updated: &updated, topology: &topology, standing: &standing };
        let epoch = self.streams_epoch(&joining, why, &mut records, turn);
        let (target_epoch, target) = self.streams_target(&joining, epoch, &mut records, turn);
        let reconciliation = Reconciliation {
            group: &group,
            target_epoch,
            target: &target,
            owned: call.owned.as_ref(),
        };
        let next = reconciliation.step(&updated).map_err(|_| {
            Refused::new(
                ErrorCode::FencedMemberEpoch,
                "The streams group member is in an unknown state. The member must abandon all its \
                 tasks and rejoin.",
            )
        })?;
        if next != updated || is_new {
            records.push(next.current_record(&group.id));
            match next.state {
                MemberState::UnrevokedPartitions => {
                    self.start_rebalance_timer(&group.id, &next, turn.now);
                }
                _ => self.consumers.timers.cancel(&group.id, &next.id, Timer::Rebalance),
            }
        }
        // As in a consumer group, a join must be committed.
        if call.epoch == 0 && records.is_empty() {
            records.push(next.current_record(&group.id));
        }
        let ms = self.consumers.streams_session_timeout_ms(&group.id, &turn.settings.streams);
        self.consumers.start(&group.id, &next.id, Timer::Session, ms, turn.now);
        let is_untold = self.take_untold(&group.id, &next.id);
        let told = Told { joining, before: &member, next: &next, epoch, target_epoch, is_untold };
        let mut reply = self.streams_answer(&told, call, turn);
        reply.describe = self.asks_for_description(call, &next, &topology, turn);
        Ok((records, reply))
    }

    /// The group of that name as it is to be changed; if `create`, a new one.
    fn streams_group(
        &self,
        id: &Arc<str>,
        create: bool,
        records: &mut Vec<Record>,
    ) -> Result<StreamsGroup, Refused> {
        if let Some(group) = self.streams.get(id) {
            return Ok(StreamsGroup::clone(group));
        }
        if !create {
            let text = format!("Streams group {id} not found.");
            return Err(Refused::new(ErrorCode::GroupIdNotFound, text));
        }
        if self.groups.contains_key(id) {
            records.push(Record::Group { group: id.clone(), value: None });
        }
        Ok(StreamsGroup::new(id.clone()))
    }

    /// What the topology comes to in the cluster of now.
    fn standing_of(
        &mut self,
        group: &StreamsGroup,
        topology: &Topology,
        now: Now,
    ) -> Result<Standing, Refused> {
        let known = group.topology.is_some();
        let beside = self.streams.beside.get(&group.id);
        if let Some(standing) = beside.and_then(|b| b.standing.clone()).filter(|_| known) {
            return Ok(standing);
        }
        let configured = configure(topology, &self.consumers.image)
            .map_err(|why| Refused::new(ErrorCode::StreamsInvalidTopology, why))?;
        let standing = Standing { configured: Arc::new(configured), since: now.mono };
        if known {
            self.streams.beside(&group.id).standing = Some(standing.clone());
        }
        Ok(standing)
    }

    /// What the member says that is kept in memory only.
    fn take_beside(&mut self, call: &StreamsHeartbeatCall) {
        if !call.shutdown && call.offsets.is_none() && call.end_offsets.is_none() {
            return;
        }
        let beside = self.streams.beside(&call.group);
        beside.shutdown |= call.shutdown;
        let known = beside.offsets.entry(call.member_id.clone()).or_default();
        let said = [&call.offsets, &call.end_offsets];
        for (known, said) in known.iter_mut().zip(said) {
            if let Some(said) = said {
                *known = Arc::new(said.clone());
            }
        }
    }

    /// Whether the member says that it has the state of a task that it warms up for.
    fn has_warmed_up(
        &self,
        group: &StreamsGroup,
        member: &StreamsMember,
        call: &StreamsHeartbeatCall,
        turn: &Turn<'_>,
    ) -> bool {
        let target = group.target(&member.id);
        if call.offsets.is_none() || target.warmup.is_empty() || group.target_epoch < group.epoch {
            return false;
        }
        let beside = self.streams.beside.get(&group.id);
        let told = group.members.values().filter_map(|m| Some((&**m, beside?.offsets.get(&m.id)?)));
        let lag = self.consumers.streams_recovery_lag(&group.id, &turn.settings.streams);
        Progress::of(told).is_ready(member, &target.warmup, lag)
    }

    /// The group's epoch after a heartbeat: one more if `why`, or if what assignments rest on changed.
    fn streams_epoch(
        &mut self,
        joining: &Joining<'_>,
        mut why: Option<&'static str>,
        records: &mut Vec<Record>,
        turn: &mut Turn<'_>,
    ) -> i32 {
        let Joining { group, updated, topology, standing } = joining;
        let by = why.map(|_| &updated.id);
        let is_new = group.topology.is_none();
        let mut metadata_hash = group.metadata_hash;
        if is_new || self.consumers.must_refresh(&group.id, group.epoch, turn.now) {
            metadata_hash = match is_new {
                true => self.consumers.metadata_hash(&topics(topology)),
                false => self.consumers.metadata_hash(&group.topics),
            };
        }
        let is_ready = standing.configured.trouble.is_none();
        let validated = if is_ready { topology.epoch } else { -1 };
        let standbys = self.consumers.streams_standbys(&group.id, &turn.settings.streams);
        let mut configs = vec![("num.standby.replicas".into(), standbys.to_string().into())];
        let tags = self.consumers.streams_rack_tags(&group.id, &turn.settings.streams);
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
            self.consumers.rebalances(&group.id, epoch, by, why, turn);
        }
        self.consumers.refreshed(&group.id, epoch, turn.now);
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
        turn: &mut Turn<'_>,
    ) -> Result<Decided, Refused> {
        let Some(group) = self.streams.get(&call.group).cloned() else {
            let text = self.no_such_group(&call.group, "streams");
            return Err(Refused::new(ErrorCode::GroupIdNotFound, text));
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
            _ => self.fence_streams(&group, &[member], "the member left", turn),
        };
        Ok((records, reply))
    }

    /// Fences members whose timers ran out.
    pub(crate) fn streams_timed_out(
        &mut self,
        id: &str,
        members: &BTreeMap<Arc<str>, Timer>,
        turn: &mut Turn<'_>,
    ) {
        let Some(group) = self.streams.get(id).cloned() else { return };
        let why = members.values().next().map_or("", |timer| timer.why());
        let members: Vec<_> =
            members.keys().filter_map(|id| group.members.get(id)).cloned().collect();
        let records = self.fence_streams(&group, &members, why, turn);
        if !records.is_empty() {
            turn.append(records, Then::Nothing);
        }
    }

    /// Takes members out of a group.
    fn fence_streams(
        &mut self,
        group: &StreamsGroup,
        members: &[Arc<StreamsMember>],
        why: &'static str,
        turn: &mut Turn<'_>,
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
        self.consumers.rebalances(&group.id, epoch, Some(&first.id), why, turn);
        records
    }
}

/// A static member that will be back: it keeps what it has until then, or until its session ends.
/// Commits of before count.
fn away(member: &StreamsMember) -> StreamsMember {
    let active = member.assigned.active.iter();
    let active = active.map(|(id, p)| (id.clone(), p.keys().map(|p| (*p, 0)).collect()));
    let assigned = Held { active: active.collect(), ..member.assigned.clone() };
    StreamsMember {
        epoch: LEAVE_STATIC_EPOCH,
        state: MemberState::Stable,
        assigned,
        revoking: Held::default(),
        ..member.clone()
    }
}

/// The static member of that instance, if `id` is who it is.
fn known_static<'a>(
    group: &'a StreamsGroup,
    instance: &str,
    id: &str,
) -> Result<&'a Arc<StreamsMember>, Refused> {
    let Some(member) = group.static_member(instance) else {
        let text = format!("Instance id {instance} is unknown.");
        return Err(Refused::new(ErrorCode::UnknownMemberId, text));
    };
    match *member.id == *id {
        true => Ok(member),
        false => Err(Refused::new(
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
) -> Result<Vec<Record>, Refused> {
    let Some(old) = group.static_member(instance).cloned() else { return Ok(Vec::new()) };
    if old.id == *id {
        return Ok(Vec::new());
    }
    if old.epoch != LEAVE_STATIC_EPOCH {
        return Err(Refused::new(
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
) -> Result<StreamsMember, Refused> {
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
            return Err(Refused::new(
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
fn check_epoch(member: &StreamsMember, call: &StreamsHeartbeatCall) -> Result<(), Refused> {
    let (said, known) = (call.epoch, member.epoch);
    let previous = || {
        said < known
            && said == member.previous_epoch
            && call.owned.as_ref().is_some_and(|owned| is_within(owned, &member.assigned))
    };
    if said == 0 || said == known || previous() {
        return Ok(());
    }
    let which = if said > known { "greater" } else { "smaller" };
    Err(Refused::new(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The streams group member has a {which} member epoch ({said}) than the one known by \
             the group coordinator ({known}). The member must abandon all its partitions and \
             rejoin."
        ),
    ))
}

fn is_within(owned: &TaskSets, held: &Held) -> bool {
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
) -> Result<(), Refused> {
    let Some(owned) = owned.filter(|owned| **owned != TaskSets::default()) else { return Ok(()) };
    let ids: BTreeSet<&str> = topology.subtopologies.iter().map(|sub| &*sub.id).collect();
    let all = [&owned.active, &owned.standby, &owned.warmup];
    for (id, partition) in all.into_iter().flat_map(each) {
        // While topics are missing the numbers are not known.
        let tasks = configured.tasks.get(id).copied().unwrap_or(i32::MAX);
        if !ids.contains(&**id) || !(0..tasks).contains(&partition) {
            let text = format!("Task {id}_{partition} is not in the application's topology.");
            return Err(Refused::new(ErrorCode::InvalidRequest, text));
        }
    }
    Ok(())
}

/// Whether the member has any task, in a role or to be given back.
pub(super) fn has_tasks(member: &StreamsMember) -> bool {
    !member.is_idle() || each_since(&member.revoking.active).next().is_some()
}
