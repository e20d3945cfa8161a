//! The response to a streams group member: its tasks, what holds the group up, who serves queries
//! about which partitions, and when to come back. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    calls::{
        EndpointPartitions, Status, StreamsHeartbeatCall, StreamsHeartbeatReply, TopicPartitions,
    },
    groups::ResolvedTopology,
    heartbeat::has_tasks,
    member::{StreamsMember, each, usable_tasks},
    records::{Endpoint, Tasks},
    target::Joining,
    topology::{Subtopology, TopologyError},
};
use crate::{
    coordinator::group::{
        consumer::{member::MemberState, pace::Wait},
        context::GroupContext,
        shard::Shard,
    },
    metadata::Image,
};

/// Who waits for internal topics looks so often, in milliseconds: they are made in less.
const TOPICS_MS: i32 = 100;

/// Where a member stands after its heartbeat.
pub(super) struct HeartbeatOutcome<'a> {
    pub(super) joining: Joining<'a>,
    /// As it was.
    pub(super) before: &'a StreamsMember,
    /// As it is from now on.
    pub(super) next: &'a StreamsMember,
    /// The group's epoch.
    pub(super) epoch: i32,
    /// The epoch of its target.
    pub(super) target_epoch: i32,
    /// It may not know its tasks, even if they are unchanged.
    pub(super) needs_assignment: bool,
}

impl Shard {
    pub(super) fn streams_response(
        &self,
        outcome: &HeartbeatOutcome<'_>,
        call: &StreamsHeartbeatCall,
        ctx: &GroupContext<'_>,
    ) -> StreamsHeartbeatReply {
        let HeartbeatOutcome { joining, before, next, .. } = outcome;
        let Joining { group, resolved, .. } = joining;
        let soft_state = self.streams.soft_state.get(&group.id);
        let endpoint_epoch = soft_state.map_or(0, |b| b.endpoint_epoch);
        let changed = call.epoch == 0 || next.assigned != before.assigned;
        // The endpoint epoch grows only when this heartbeat's records are written. The member gets
        // its own change now: interactive queries must find the tasks that it is given.
        let moved = next.endpoint != before.endpoint || (changed && next.endpoint.is_some());
        let knows = call.endpoint_epoch == endpoint_epoch && !moved;
        let s = &ctx.settings.streams;
        // Who copies state is waited for.
        let task_offset_interval_ms = match next.assigned.warmup.is_empty() {
            true => self.consumers.streams_task_offset_interval_ms(&group.id, s),
            false => self.consumers.streams_heartbeat_interval_ms(&group.id, s),
        };
        StreamsHeartbeatReply {
            member_id: next.id.clone(),
            epoch: next.epoch,
            heartbeat_interval_ms: self.streams_back_in_ms(outcome, ctx),
            task_offset_interval_ms,
            acceptable_recovery_lag: self.consumers.streams_recovery_lag(&group.id, s),
            status: self.status(outcome, ctx),
            tasks: (changed || outcome.needs_assignment).then(|| usable_tasks(&next.assigned)),
            endpoint_epoch,
            endpoints: (!knows).then(|| self.endpoints(joining, next)),
            missing: resolved.configured.missing.clone(),
            ..StreamsHeartbeatReply::default()
        }
    }

    fn status(
        &self,
        outcome: &HeartbeatOutcome<'_>,
        ctx: &GroupContext<'_>,
    ) -> Vec<(Status, String)> {
        let HeartbeatOutcome { joining, next, epoch, target_epoch, .. } = outcome;
        let Joining { group, topology, resolved, .. } = joining;
        let mut out = Vec::new();
        if next.topology_epoch < topology.epoch {
            let text = format!("The group's current topology epoch is {}.", topology.epoch);
            out.push((Status::StaleTopology, text));
        }
        out.extend(resolved.configured.topology_error.clone().map(|topology_error| {
            match topology_error {
                TopologyError::MissingSources(why) => (Status::MissingSourceTopics, why),
                TopologyError::Partitions(why) => (Status::IncorrectlyPartitionedTopics, why),
                TopologyError::MissingInternal(why) => (Status::MissingInternalTopics, why),
            }
        }));
        if self.streams.soft_state.get(&group.id).is_some_and(|b| b.shutdown) {
            let text = "A member requested the shutdown of the application.".to_owned();
            out.push((Status::ShutdownApplication, text));
        }
        // A member with tasks keeps them: it would stop processing if notified.
        let delayed = self.delayed_until(&group.id, ctx.now).is_some()
            || (joining.is_ready() && target_epoch < epoch);
        if delayed && !has_tasks(next) {
            let text = "The task assignment is delayed.".to_owned();
            out.push((Status::AssignmentDelayed, text));
        }
        let mut tags = self.consumers.streams_rack_tags(&group.id, &ctx.settings.streams);
        tags.retain(|tag| next.tags.iter().all(|(key, _)| **key != **tag));
        if !tags.is_empty() {
            let text = format!(
                "The application lacks the client tags [{}], which \
                 streams.rack.aware.assignment.tags names. Set client.tag.<name> for each.",
                tags.join(", ")
            );
            out.push((Status::MissingClientTags, text));
        }
        out
    }

    /// When the member is to come back, in milliseconds.
    fn streams_back_in_ms(&self, outcome: &HeartbeatOutcome<'_>, ctx: &GroupContext<'_>) -> i32 {
        let HeartbeatOutcome { joining, next, epoch, target_epoch, .. } = outcome;
        let Joining { group, resolved, .. } = joining;
        let (settings, now) = (ctx.settings, ctx.now);
        let interval_ms =
            self.consumers.streams_heartbeat_interval_ms(&group.id, &settings.streams);
        let lately =
            |at: &ResolvedTopology| now.mono < at.since.after_ms(2 * i64::from(interval_ms));
        if !resolved.configured.missing.is_empty() && lately(resolved) {
            return TOPICS_MS.min(interval_ms);
        }
        let delayed_until = self.delayed_until(&group.id, now);
        let target_age_ms = match *target_epoch > group.target_epoch || delayed_until.is_some() {
            true => 0,
            false => now.wall_ms.saturating_sub(group.target_ms),
        };
        let pause_ms = match delayed_until {
            Some(until) => {
                Some(i32::try_from(until.since(now.mono).as_millis()).unwrap_or(i32::MAX))
            }
            None if joining.is_ready() && target_epoch < epoch => {
                Some(self.consumers.streams_assignment_interval_ms(&group.id, settings))
            }
            None => None,
        };
        let wait = Wait {
            member: &next.id,
            members: group.members.len(),
            interval_ms,
            target_age_ms,
            pause_ms,
            for_others: next.state == MemberState::UnreleasedPartitions,
        };
        wait.back_in_ms()
    }

    /// Who serves queries about which partitions: one entry per endpoint, as clients up to 4.3.1
    /// keep only the last one. `next` is the calling member after its heartbeat.
    fn endpoints(&self, joining: &Joining<'_>, next: &StreamsMember) -> Vec<EndpointPartitions> {
        let Joining { group, topology, .. } = joining;
        let subs: Subtopologies<'_> =
            topology.subtopologies.iter().map(|sub| (&*sub.id, sub)).collect();
        let mut all: BTreeMap<&Endpoint, EndpointPartitions> = BTreeMap::new();
        let others = group.members.values().map(|m| &**m).filter(|m| m.id != next.id);
        for member in others.chain([next]) {
            let Some(endpoint) = &member.endpoint else { continue };
            let entry = all.entry(endpoint).or_insert_with(|| EndpointPartitions {
                endpoint: endpoint.clone(),
                active: TopicPartitions::new(),
                standby: TopicPartitions::new(),
            });
            let image = &self.consumers.image;
            let held = usable_tasks(&member.assigned);
            add(&mut entry.active, &held.active, &subs, image);
            add(&mut entry.standby, &held.standby, &subs, image);
            add(&mut entry.standby, &held.warmup, &subs, image);
        }
        all.into_values().collect()
    }
}

/// By id.
type Subtopologies<'a> = BTreeMap<&'a str, &'a Subtopology>;

/// Adds the partitions that `tasks` read. Topics of one subtopology may differ in size.
fn add(out: &mut TopicPartitions, tasks: &Tasks, subs: &Subtopologies<'_>, image: &Image) {
    for (id, partition) in each(tasks) {
        let Some(sub) = subs.get(&**id) else { continue };
        for name in sub.inputs() {
            let topic = image.topics().by_name(name);
            if topic.is_some_and(|t| partition < t.partition_count()) {
                out.entry(Arc::clone(name)).or_default().push(partition);
            }
        }
    }
}
