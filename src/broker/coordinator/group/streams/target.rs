//! What all members of a streams group shall have (`TargetAssignmentBuilder`): recomputed when the
//! group's epoch went on, the first members have come together, and the last target is old enough.
//! Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    assignor::{self, Candidate, Part},
    group::StreamsGroup,
    groups::ResolvedTopology,
    member::{StreamsMember, record},
    records::{StreamsChange, TaskSets},
    topology::Topology,
    warmups::{self, Progress},
};
use crate::{
    base::{Mono, Now},
    coordinator::group::{
        consumer::records::TargetEpoch, context::GroupContext, records::Record, shard::Shard,
    },
};

/// A group, and one of its members as it is from now on.
pub(super) struct Joining<'a> {
    pub(super) group: &'a StreamsGroup,
    pub(super) updated: &'a StreamsMember,
    pub(super) topology: &'a Topology,
    pub(super) resolved: &'a ResolvedTopology,
}

impl Joining<'_> {
    /// Whether the topology can be processed.
    pub(super) fn is_ready(&self) -> bool {
        self.resolved.configured.topology_error.is_none()
    }
}

impl Shard {
    /// When the first target may be made, if more members are waited for.
    pub(super) fn delayed_until(&self, group: &str, now: Now) -> Option<Mono> {
        let until = self.streams.soft_state.get(group).and_then(|b| b.delayed_until);
        until.filter(|until| now.mono < *until)
    }

    /// The target of the member: a new one for all if it is time.
    pub(super) fn streams_target(
        &self,
        joining: &Joining<'_>,
        epoch: i32,
        records: &mut Vec<Record>,
        ctx: &GroupContext<'_>,
    ) -> (i32, Arc<TaskSets>) {
        let Joining { group, updated, .. } = joining;
        let pause_ms = self.consumers.streams_assignment_interval_ms(&group.id, ctx.settings);
        let now_ms = ctx.now.wall_ms;
        // If the clock was set back since the last target, the group does not wait for it to catch up.
        let may = group.target_ms == 0
            || now_ms < group.target_ms
            || now_ms >= group.target_ms.saturating_add(i64::from(pause_ms));
        // Without its topics the application has no tasks; nobody waits for a target of nothing.
        let none = TaskSets::default();
        let is_bare = !joining.is_ready() && group.targets.values().all(|t| **t == none);
        let waits = self.delayed_until(&group.id, ctx.now).is_some();
        if group.target_epoch >= epoch || !may || is_bare || waits {
            return (group.target_epoch, group.target(&updated.id));
        }
        let others = group.members.values().map(|m| &**m).filter(|m| m.id != updated.id);
        let mut members: Vec<&StreamsMember> = others.chain([*updated]).collect();
        members.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        let mut own = Arc::default();
        for (member, share) in members.iter().zip(self.shares(joining, &members, ctx)) {
            let known = group.targets.get(&member.id);
            let share = match known.filter(|known| ***known == share) {
                Some(known) => known.clone(),
                None => {
                    let share = Arc::new(share);
                    let change = StreamsChange::Target(member.id.clone(), Some(share.clone()));
                    records.push(record(&group.id, change));
                    share
                }
            };
            if member.id == updated.id {
                own = share;
            }
        }
        let target = TargetEpoch { epoch, timestamp_ms: now_ms };
        records.push(record(&group.id, StreamsChange::TargetEpoch(Some(target))));
        (epoch, own)
    }

    fn shares(
        &self,
        joining: &Joining<'_>,
        members: &[&StreamsMember],
        ctx: &GroupContext<'_>,
    ) -> Vec<TaskSets> {
        let Joining { group, topology, resolved, .. } = joining;
        if !joining.is_ready() {
            return vec![TaskSets::default(); members.len()];
        }
        let tasks = &resolved.configured.tasks;
        let part = |s: &super::topology::Subtopology| {
            let tasks = tasks.get(&s.id).copied().unwrap_or(0);
            (s.id.clone(), Part { tasks, stateful: s.is_stateful() })
        };
        let parts: BTreeMap<Arc<str>, Part> = topology.subtopologies.iter().map(part).collect();
        let soft_state = self.streams.soft_state.get(&group.id);
        let candidate = |member: &&'_ StreamsMember| {
            let offsets = soft_state.and_then(|b| b.offsets.get(&member.id));
            let offsets = offsets.map(|[offsets, _]| offsets.clone()).unwrap_or_default();
            (group.target(&member.id), offsets)
        };
        let candidates: Vec<Candidate<'_>> = members
            .iter()
            .map(|member| {
                let (target, offsets) = candidate(member);
                Candidate { member, target, offsets }
            })
            .collect();
        let standbys = self.consumers.streams_standbys(&group.id, &ctx.settings.streams);
        let standbys = usize::try_from(standbys).unwrap_or(0);
        let mut shares = assignor::assign(&candidates, &parts, standbys);
        let warmups = self.consumers.streams_warmups(&group.id, &ctx.settings.streams);
        if warmups.most > 0 {
            let reported =
                members.iter().filter_map(|m| Some((*m, soft_state?.offsets.get(&m.id)?)));
            warmups::refine(&mut shares, &candidates, &Progress::of(reported), warmups);
        }
        shares
    }
}
