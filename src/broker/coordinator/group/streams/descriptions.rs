//! What applications say of the nodes of their topologies (KIP-1331;
//! `StreamsGroupTopologyDescriptionManager`). A heartbeat reply requests it of one member, and the
//! coordinator keeps it in memory, as Kafka's `InMemoryTopologyDescriptionPlugin` does. The next
//! coordinator begins without it, and requests it again. Synchronous.

use std::sync::Arc;
use std::time::Duration;

use super::{
    calls::{DescribeTopologyCall, StreamsHeartbeatCall},
    member::StreamsMember,
    topology::Topology,
};
use crate::{
    base::{Backoff, ErrorCode, Mono},
    coordinator::{
        group::{
            calls::Reply,
            consumer::heartbeat::{ApiError, unknown_member},
            context::GroupContext,
            shard::Shard,
        },
        runtime::calls::Token,
    },
    wire::api::streams_groups::StreamsTopologyDescription,
};

/// The backoff after a request without a response, in milliseconds; it doubles each time
/// (`StreamsGroupTopologyDescriptionBackoff`).
const PAUSE: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_hours(1);

/// The description of a group's topology, or when to request it. Each belongs to one topology
/// epoch.
#[derive(Debug, Default)]
pub(super) struct Description {
    kept: Option<(i32, Arc<StreamsTopologyDescription>)>,
    pending: Option<PendingRequest>,
}

#[derive(Debug, Clone, Copy)]
struct PendingRequest {
    epoch: i32,
    /// Requests for this epoch before this one.
    earlier: u32,
    again_at: Mono,
}

impl Description {
    /// The description of that epoch's topology.
    pub(super) fn of(&self, epoch: i32) -> Option<&Arc<StreamsTopologyDescription>> {
        self.kept.as_ref().filter(|(kept, _)| *kept == epoch).map(|(_, description)| description)
    }

    /// Whether to request it of a member now.
    fn is_due(&mut self, epoch: i32, now: Mono) -> bool {
        let requested = self.pending.filter(|requested| requested.epoch == epoch);
        if self.of(epoch).is_some() || requested.is_some_and(|requested| now < requested.again_at) {
            return false;
        }
        let earlier = requested.map_or(0, |requested| requested.earlier.saturating_add(1));
        let again_at = now.after(Backoff::new(PAUSE, PAUSE_MAX).delay_after(earlier));
        self.pending = Some(PendingRequest { epoch, earlier, again_at });
        true
    }
}

impl Shard {
    /// Whether the reply to this heartbeat requests the description of the topology.
    pub(super) fn requests_description(
        &mut self,
        call: &StreamsHeartbeatCall,
        member: &StreamsMember,
        topology: &Topology,
        ctx: &GroupContext<'_>,
    ) -> bool {
        ctx.settings.streams.topology_description_plugin.is_some()
            && call.can_describe
            && member.topology_epoch == topology.epoch
            && self.streams.soft_state(&call.group).description.is_due(topology.epoch, ctx.now.mono)
    }

    /// StreamsGroupTopologyDescriptionUpdate.
    pub(crate) fn describe_topology(
        &mut self,
        token: Token,
        call: DescribeTopologyCall,
        ctx: &mut GroupContext<'_>,
    ) {
        let reply = match self.take_description(call) {
            Ok(()) => (ErrorCode::None, None),
            Err(ApiError { error, message }) => (error, message),
        };
        ctx.reply(token, Reply::DescribeTopology(reply));
    }

    fn take_description(&mut self, call: DescribeTopologyCall) -> Result<(), ApiError> {
        let Some(group) = self.streams.get(&call.group) else {
            let text = self.no_such_group(&call.group, "streams");
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, text));
        };
        if !group.members.contains_key(&call.member_id) {
            return Err(unknown_member(&call.member_id, &group.id));
        }
        let current = group.topology.as_ref().map_or(-1, |topology| topology.epoch);
        if call.epoch != current {
            let text = format!(
                "Topology epoch {} does not match the group's current topology epoch {current}.",
                call.epoch
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        let description = &mut self.streams.soft_state(&call.group).description;
        description.kept = Some((call.epoch, call.description));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_says_nothing_is_asked_again_ever_more_rarely() {
        let mut description = Description::default();
        let at = |ms: i64| Mono(0).after_ms(ms);
        let requested: Vec<i64> =
            (0..10_000).map(|s| s * 1000).filter(|ms| description.is_due(0, at(*ms))).collect();
        assert_eq!(
            requested,
            [0, 30_000, 90_000, 210_000, 450_000, 930_000, 1_890_000, 3_810_000, 7_410_000]
        );
        // Another topology is requested at once, until it is there.
        assert!(description.is_due(1, at(7_410_001)));
        description.kept = Some((1, Arc::default()));
        assert!(!description.is_due(1, at(i64::from(i32::MAX))));
        assert!(description.of(1).is_some());
        assert!(description.of(0).is_none());
    }
}
