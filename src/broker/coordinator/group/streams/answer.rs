//! What a member of a streams group is told: its tasks, what holds the group up, who answers queries
//! about which partitions, and when to come back. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    calls::{
        EndpointPartitions, Status, StreamsHeartbeatCall, StreamsHeartbeatReply, TopicPartitions,
    },
    groups::Standing,
    heartbeat::has_tasks,
    member::{StreamsMember, each, told},
    records::{Endpoint, Tasks},
    target::Joining,
    topology::{Subtopology, Trouble},
};
use crate::{
    coordinator::group::{
        consumer::{member::MemberState, pace::Wait},
        shard::Shard,
        turn::Turn,
    },
    metadata::Image,
};

/// Who waits for internal topics looks so often, in milliseconds: they are made in less.
const TOPICS_MS: i32 = 100;

/// Where a member stands after its heartbeat.
pub(super) struct Told<'a> {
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
    pub(super) is_untold: bool,
}

impl Shard {
    pub(super) fn streams_answer(
        &self,
        told_of: &Told<'_>,
        call: &StreamsHeartbeatCall,
        turn: &Turn<'_>,
    ) -> StreamsHeartbeatReply {
        let Told { joining, before, next, .. } = told_of;
        let Joining { group, standing, .. } = joining;
        let beside = self.streams.beside.get(&group.id);
        let endpoint_epoch = beside.map_or(0, |b| b.endpoint_epoch);
        let changed = call.epoch == 0 || next.assigned != before.assigned;
        // The endpoint epoch grows only when this heartbeat's records are written. The member gets
        // its own change now: interactive queries must find the tasks that it is given.
        let moved = next.endpoint != before.endpoint || (changed && next.endpoint.is_some());
        let knows = call.endpoint_epoch == endpoint_epoch && !moved;
        let s = &turn.settings.streams;
        // Who copies state is waited for.
        let task_offset_interval_ms = match next.assigned.warmup.is_empty() {
            true => self.consumers.streams_task_offset_interval_ms(&group.id, s),
            false => self.consumers.streams_heartbeat_interval_ms(&group.id, s),
        };
        StreamsHeartbeatReply {
            member_id: next.id.clone(),
            epoch: next.epoch,
            heartbeat_interval_ms: self.streams_back_in_ms(told_of, turn),
            task_offset_interval_ms,
            acceptable_recovery_lag: self.consumers.streams_recovery_lag(&group.id, s),
            status: self.status(told_of, turn),
            tasks: (changed || told_of.is_untold).then(|| told(&next.assigned)),
            endpoint_epoch,
            endpoints: (!knows).then(|| self.endpoints(joining, next)),
            missing: standing.configured.missing.clone(),
            ..StreamsHeartbeatReply::default()
        }
    }

    fn status(&self, told_of: &Told<'_>, turn: &Turn<'_>) -> Vec<(Status, String)> {
        let Told { joining, next, epoch, target_epoch, .. } = told_of;
        let Joining { group, topology, standing, .. } = joining;
        let mut out = Vec::new();
        if next.topology_epoch < topology.epoch {
            let text = format!("The group's current topology epoch is {}.", topology.epoch);
            out.push((Status::StaleTopology, text));
        }
        out.extend(standing.configured.trouble.clone().map(|trouble| match trouble {
            Trouble::MissingSources(why) => (Status::MissingSourceTopics, why),
            Trouble::Partitions(why) => (Status::IncorrectlyPartitionedTopics, why),
            Trouble::MissingInternal(why) => (Status::MissingInternalTopics, why),
        }));
        if self.streams.beside.get(&group.id).is_some_and(|b| b.shutdown) {
            let text = "A member requested the shutdown of the application.".to_owned();
            out.push((Status::ShutdownApplication, text));
        }
        // Who has tasks goes on with them: it would stop processing if it were told.
        let delayed = self.delayed_until(&group.id, turn.now).is_some()
            || (joining.is_ready() && target_epoch < epoch);
        if delayed && !has_tasks(next) {
            let text = "The task assignment is delayed.".to_owned();
            out.push((Status::AssignmentDelayed, text));
        }
        let mut tags = self.consumers.streams_rack_tags(&group.id, &turn.settings.streams);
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
    fn streams_back_in_ms(&self, told_of: &Told<'_>, turn: &Turn<'_>) -> i32 {
        let Told { joining, next, epoch, target_epoch, .. } = told_of;
        let Joining { group, standing, .. } = joining;
        let (settings, now) = (turn.settings, turn.now);
        let interval_ms =
            self.consumers.streams_heartbeat_interval_ms(&group.id, &settings.streams);
        let lately = |at: &Standing| now.mono < at.since.after_ms(2 * i64::from(interval_ms));
        if !standing.configured.missing.is_empty() && lately(standing) {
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

    /// Who answers queries about which partitions: one entry for each place, as clients up to 4.3.1 keep
    /// only the last one. `next` is the calling member after its heartbeat.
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
            let held = told(&member.assigned);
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
