//! How a shard holds its streams groups: what is in memory of them, loading, metadata, deletion, what
//! readers see. What members do stands in `heartbeat`. The index by topic, hashes of topics and the
//! timers are those of the consumer groups: an id belongs to one group of one kind. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use imbl::OrdMap;

use super::{
    calls::{DescribedStreamsGroup, DescribedStreamsMember, StreamsHeartbeatReply, TaskOffsets},
    descriptions::Description,
    group::StreamsGroup,
    records::{StreamsChange, StreamsRecord},
    topology::{Configured, Topology},
    warmups::Warmups,
};
use crate::{
    base::{ErrorCode, Mono, Now},
    config::keys::streams_groups::StreamsConfig,
    coordinator::group::{
        calls::{Call, ListedGroup, Reply},
        classic::{
            calls::{JoinReply, LeaveReply, SyncReply},
            group::ClassicGroup,
        },
        consumer::{
            calls::{ChangedTopics, ConsumerHeartbeatReply},
            groups::{ConsumerGroups, Timer},
            member::MemberState,
        },
        context::GroupContext,
        records::Record,
        settings::Settings,
        shard::Shard,
    },
    metadata::{ConfigResource, Image, ResourceType},
};

/// All groups by id; a copy costs nothing.
pub(crate) type Groups = OrdMap<Arc<str>, Arc<StreamsGroup>>;

/// What a topology comes to, and since when.
#[derive(Debug, Clone)]
pub(super) struct ResolvedTopology {
    pub(super) configured: Arc<Configured>,
    pub(super) since: Mono,
}

/// What is known of a group beside its records; the next coordinator begins without it.
#[derive(Debug, Default)]
pub(super) struct SoftState {
    /// As of the metadata and the topology of now; `None` if either changed.
    pub(super) resolved: Option<ResolvedTopology>,
    /// The first target waits so long for more members.
    pub(super) delayed_until: Option<Mono>,
    /// A member requested shutdown of all.
    pub(super) shutdown: bool,
    /// Grows when other partitions can be queried somewhere.
    pub(super) endpoint_epoch: i32,
    /// How far the state of members is, and how far it could be.
    pub(super) offsets: BTreeMap<Arc<str>, [Arc<TaskOffsets>; 2]>,
    pub(super) description: Description,
}

/// The streams groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct StreamsGroups {
    pub(crate) groups: Groups,
    pub(super) soft_state: BTreeMap<Arc<str>, SoftState>,
    /// Endpoint epochs begin here, so that what members know of another coordinator does not count.
    first_endpoint_epoch: i32,
}

impl StreamsGroups {
    pub(crate) fn get(&self, group: &str) -> Option<&Arc<StreamsGroup>> {
        self.groups.get(group)
    }

    pub(crate) fn has(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub(super) fn soft_state(&mut self, group: &Arc<str>) -> &mut SoftState {
        let endpoint_epoch = self.first_endpoint_epoch;
        let new = || SoftState { endpoint_epoch, ..SoftState::default() };
        self.soft_state.entry(group.clone()).or_insert_with(new)
    }

    /// Forgets a group.
    pub(crate) fn forget(&mut self, group: &str) {
        self.groups.remove(group);
        self.soft_state.remove(group);
    }

    /// Forgets the soft state of nonexistent groups: their first records were rejected.
    pub(crate) fn forget_unknown(&mut self) {
        let groups = &self.groups;
        self.soft_state.retain(|id, _| groups.contains_key(id));
    }
}

// Settings of the group itself or of the broker, in milliseconds but for the numbers of tasks.
impl ConsumerGroups {
    fn of_streams(&self, group: &str, key: &str, broker: [i32; 3]) -> i32 {
        let [or, min, max] = broker;
        self.setting(group, key, or, min, max)
    }

    pub(super) fn streams_session_timeout_ms(&self, group: &str, s: &StreamsConfig) -> i32 {
        let own = [s.session_timeout_ms, s.min_session_timeout_ms, s.max_session_timeout_ms];
        self.of_streams(group, "streams.session.timeout.ms", own)
    }

    pub(super) fn streams_heartbeat_interval_ms(&self, group: &str, s: &StreamsConfig) -> i32 {
        let min = s.min_heartbeat_interval_ms;
        let own = [s.heartbeat_interval_ms, min, s.max_heartbeat_interval_ms];
        self.of_streams(group, "streams.heartbeat.interval.ms", own)
    }

    pub(crate) fn streams_assignment_interval_ms(&self, group: &str, settings: &Settings) -> i32 {
        let s = &settings.streams;
        let key = "group.streams.assignment.interval.ms";
        let or = self.dynamic(settings.node_id, key, s.assignment_interval_ms);
        let own = [or, s.min_assignment_interval_ms, s.max_assignment_interval_ms];
        self.of_streams(group, "streams.assignment.interval.ms", own)
    }

    pub(super) fn streams_initial_delay_ms(&self, group: &str, s: &StreamsConfig) -> i32 {
        let own = [s.initial_rebalance_delay_ms, 0, i32::MAX];
        self.of_streams(group, "streams.initial.rebalance.delay.ms", own)
    }

    pub(super) fn streams_standbys(&self, group: &str, s: &StreamsConfig) -> i32 {
        let own = [s.num_standby_replicas, 0, s.max_standby_replicas];
        self.of_streams(group, "streams.num.standby.replicas", own)
    }

    pub(super) fn streams_warmups(&self, group: &str, s: &StreamsConfig) -> Warmups {
        let own = [s.num_warmup_replicas, 0, s.max_warmup_replicas];
        let most = self.of_streams(group, "streams.num.warmup.replicas", own);
        let lag = self.streams_recovery_lag(group, s);
        Warmups { most: usize::try_from(most).unwrap_or(0), lag }
    }

    pub(super) fn streams_task_offset_interval_ms(&self, group: &str, s: &StreamsConfig) -> i32 {
        let own = [s.task_offset_interval_ms, s.min_task_offset_interval_ms, i32::MAX];
        self.of_streams(group, "streams.task.offset.interval.ms", own)
    }

    /// In records.
    pub(super) fn streams_recovery_lag(&self, group: &str, s: &StreamsConfig) -> i64 {
        let own = self.group_config(group, "streams.acceptable.recovery.lag");
        own.and_then(|lag| lag.trim().parse().ok()).unwrap_or(s.acceptable_recovery_lag)
    }

    /// The client tags that each member should have.
    pub(super) fn streams_rack_tags<'a>(
        &'a self,
        group: &str,
        s: &'a StreamsConfig,
    ) -> Vec<&'a str> {
        match self.group_config(group, "streams.rack.aware.assignment.tags") {
            Some(own) => own.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect(),
            None => s.rack_aware_tags.iter().map(String::as_str).collect(),
        }
    }

    fn group_config(&self, group: &str, key: &str) -> Option<&str> {
        let resource = ConfigResource { kind: ResourceType::Group, name: group.into() };
        self.image.configs().value(&resource, key)
    }
}

/// What `topology` needs of the topics in `image`.
pub(super) fn configure(topology: &Topology, image: &Image) -> Result<Configured, String> {
    topology.configure(|name| image.topics().by_name(name).map(|t| t.partition_count()))
}

impl Shard {
    // Loading and metadata.

    /// Takes a record of a streams group that was written.
    pub(crate) fn apply_streams(&mut self, record: &StreamsRecord, now: Now) {
        let id = &record.group;
        if matches!(record.change, StreamsChange::Epoch(None)) {
            let Some(group) = self.streams.get(id).cloned() else { return };
            self.streams.forget(id);
            self.consumers.forget(id, &group.topics);
            if self.has_offsets(id) && !self.groups.contains_key(id) {
                // Offsets never stand without a group.
                self.groups.insert(id.clone(), ClassicGroup::new(id.clone(), now));
            }
            return;
        }
        if !self.streams.has(id) {
            if is_tombstone(&record.change) {
                return;
            }
            // What was here is the group that its first offsets made, or the one it replaces.
            self.groups.remove(id);
            self.streams.groups.insert(id.clone(), Arc::new(StreamsGroup::new(id.clone())));
        }
        let Some(group) = self.streams.groups.get_mut(id) else { return };
        let before = group.clone();
        let group = Arc::make_mut(group);
        group.replay(&record.change);
        let after = group.clone();
        match &record.change {
            StreamsChange::Topology(_) => {
                self.consumers.index(id, &before.topics, &after.topics);
                self.streams.soft_state(id).resolved = None;
            }
            StreamsChange::Member(member, value) => {
                let soft_state = self.streams.soft_state(id);
                let at = |g: &StreamsGroup| g.members.get(member).and_then(|m| m.endpoint.clone());
                soft_state.endpoint_epoch += i32::from(at(&before) != at(&after));
                if value.is_none() {
                    soft_state.offsets.remove(member);
                    soft_state.shutdown &= !after.is_empty();
                    self.consumers.timers.cancel_member(id, member);
                }
            }
            StreamsChange::Current(member, _) => {
                let known = |g: &StreamsGroup| g.members.get(member).cloned();
                let (before, after) = (known(&before), known(&after));
                let tasks =
                    before.as_ref().map(|m| &m.assigned) != after.as_ref().map(|m| &m.assigned);
                if tasks && after.is_some_and(|m| m.endpoint.is_some()) {
                    self.streams.soft_state(id).endpoint_epoch += 1;
                }
            }
            _ => {}
        }
    }

    /// All records are replayed: sessions begin.
    pub(crate) fn streams_loaded(&mut self, ctx: &GroupContext<'_>) {
        // Milliseconds grow faster than tasks move: no member knows this epoch from an earlier coordinator.
        let ms = ctx.now.wall_ms & i64::from(i32::MAX >> 1);
        self.streams.first_endpoint_epoch = i32::try_from(ms).unwrap_or(0);
        self.streams.soft_state.clear();
        let groups = self.streams.groups.clone();
        for group in groups.values() {
            let ms = self.consumers.streams_session_timeout_ms(&group.id, &ctx.settings.streams);
            for member in group.members.values() {
                self.consumers.start(&group.id, &member.id, Timer::Session, ms, ctx.now);
                self.unsent.insert((group.id.clone(), member.id.clone()));
                if member.state == MemberState::UnrevokedPartitions {
                    self.start_rebalance_timer(&group.id, member, ctx.now);
                }
            }
        }
    }

    /// Topologies that name what changed are rechecked.
    pub(crate) fn streams_metadata_changed(&mut self, changed: &ChangedTopics) {
        for name in &changed.names {
            for group in self.consumers.readers_of(name) {
                if let Some(soft_state) = self.streams.soft_state.get_mut(group) {
                    soft_state.resolved = None;
                }
            }
        }
    }

    // What readers see.

    /// The streams groups as readers see them: committed, or loaded.
    pub(in crate::coordinator::group) fn committed_streams(&self) -> &Groups {
        self.pending.front().map_or(&self.streams.groups, |p| &p.streams_before)
    }

    pub(crate) fn list_streams(&self) -> impl Iterator<Item = ListedGroup> + '_ {
        self.committed_streams().values().map(|group| group.list())
    }

    /// One streams group in full, as readers see it; `None` if there is no such group.
    #[must_use]
    pub fn describe_streams_group(&self, group: &str) -> Option<DescribedStreamsGroup> {
        let group = self.committed_streams().get(group)?;
        let soft_state = self.streams.soft_state.get(&group.id);
        let members = group.members.values().map(|m| {
            let offsets = soft_state.and_then(|b| b.offsets.get(&m.id)).cloned();
            let [offsets, end_offsets] = offsets.unwrap_or_default();
            DescribedStreamsMember {
                member_id: m.id.clone(),
                instance_id: m.instance_id.clone(),
                rack: m.rack.clone(),
                epoch: m.epoch,
                client: m.client.clone(),
                topology_epoch: m.topology_epoch,
                process_id: m.process_id.clone(),
                endpoint: m.endpoint.clone(),
                tags: m.tags.clone(),
                offsets,
                end_offsets,
                assigned: m.assigned.clone(),
                target: group.target(&m.id),
            }
        });
        let epoch = group.topology.as_ref().map(|t| t.epoch);
        let description =
            epoch.zip(soft_state).and_then(|(epoch, b)| b.description.of(epoch).cloned());
        let configured = group.topology.as_deref().map(|t| configure(t, &self.consumers.image));
        Some(DescribedStreamsGroup {
            group: group.id.clone(),
            state: group.state(),
            epoch: group.epoch,
            target_epoch: group.target_epoch,
            topology: group.topology.clone(),
            configured: configured.and_then(Result::ok).unwrap_or_default(),
            description,
            members: members.collect(),
        })
    }

    // Calls that are for groups of other kinds, deletion.

    /// Deletes a group without members.
    pub(crate) fn delete_streams_group(
        &self,
        id: &Arc<str>,
        records: &mut Vec<Record>,
    ) -> ErrorCode {
        match self.streams.get(id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if !group.is_empty() => ErrorCode::NonEmptyGroup,
            Some(group) => {
                self.offsets.delete_group(id, records);
                self.txns.delete(id, |_, _| true, records);
                records.extend(group.tombstones());
                ErrorCode::None
            }
        }
    }

    /// Why a call of another protocol cannot be for this group, as a reply. A group without members is
    /// ended by a JoinGroup.
    pub(crate) fn refused_by_streams_group(&self, call: &Call) -> Option<Reply> {
        let unknown = ErrorCode::UnknownMemberId;
        let (group, reply) = match call {
            Call::Join(c) => {
                let error = ErrorCode::InconsistentGroupProtocol;
                let is_empty = self.streams.get(&c.group).is_some_and(|g| g.is_empty());
                return (self.streams.has(&c.group) && !is_empty)
                    .then(|| Reply::Join(JoinReply::error("", error)));
            }
            Call::Sync(c) => (&c.group, Reply::Sync(SyncReply::error(unknown))),
            Call::Heartbeat(c) => (&c.group, Reply::Heartbeat(unknown)),
            Call::Leave(c) => (&c.group, Reply::Leave(LeaveReply::error(unknown))),
            Call::ConsumerHeartbeat(c) => {
                let text = format!("Group {} is not a consumer group.", c.group);
                let reply = ConsumerHeartbeatReply::error(ErrorCode::GroupIdNotFound, Some(text));
                (&c.group, Reply::ConsumerHeartbeat(reply))
            }
            _ => return None,
        };
        self.streams.has(group).then_some(reply)
    }

    /// Why a streams heartbeat cannot be for a group of another kind, as a reply.
    pub(super) fn refused_for_streams(&self, id: &str) -> Option<StreamsHeartbeatReply> {
        let other = self.consumers.has(id)
            || self.shares.has(id)
            || self.groups.get(id).is_some_and(|group| !group.is_empty());
        let text = || format!("Group {id} is not a streams group.");
        other.then(|| StreamsHeartbeatReply::error(ErrorCode::GroupIdNotFound, Some(text())))
    }

    /// Adds tombstones of offsets that have expired, and of groups with nothing left.
    pub(in crate::coordinator::group) fn sweep_streams(
        &mut self,
        ctx: &GroupContext<'_>,
        records: &mut Vec<Record>,
    ) {
        for group in self.streams.groups.values() {
            let from = records.len();
            let empty_since = self.changed_ms.get(&group.id).copied().filter(|_| group.is_empty());
            let (image, starts) = (&self.consumers.image, &mut self.log_starts);
            let bare = self.offsets.expire(&**group, empty_since, image, starts, ctx, records);
            let bare = self.txns.spare(&group.id, records, from) && bare;
            if bare && group.is_empty() {
                records.extend(group.tombstones());
            }
        }
        self.streams.forget_unknown();
    }
}

const fn is_tombstone(change: &StreamsChange) -> bool {
    match change {
        StreamsChange::Member(_, v) => v.is_none(),
        StreamsChange::Epoch(v) => v.is_none(),
        StreamsChange::TargetEpoch(v) => v.is_none(),
        StreamsChange::Target(_, v) => v.is_none(),
        StreamsChange::Current(_, v) => v.is_none(),
        StreamsChange::Topology(v) => v.is_none(),
    }
}
