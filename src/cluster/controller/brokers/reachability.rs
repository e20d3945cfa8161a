//! A broker that reaches the controller, but that the other brokers cannot reach: a firewall rule in
//! one direction, or a wrong advertised listener. It is never fenced, and as a leader it commits
//! nothing, because followers fetch.
//!
//! When all witnesses name a broker whose heartbeats go on, it is *suspected*: it gets no leader
//! lease, so it stops acknowledging records that only it has, and it may not shrink an ISR, so the
//! followers stay eligible. After [`GRACE_MS`] it is *unreachable*, which is a [`Fitness`]: in-sync
//! replicas take over its partitions. It leaves the ISRs that can do without it, so that health
//! checks name it, and not the followers that it would have removed.
//!
//! Fencing it would also take down the partitions that only it has, and it could not follow. Acting
//! at once would lose the `acks=1` records of the first second to a fault that heals by itself.
//!
//! [`Fitness`]: super::reports::Fitness

use crate::{
    base::{Mono, NodeId},
    controller::{backlog::Task, context::CommandContext},
    metadata::BrokerRegistration,
};

/// Kafka's default session, within which a network fault changes no leader.
const GRACE_MS: i64 = 9000;

/// Whether the other brokers can connect to one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::controller) enum Reachability {
    #[default]
    Reachable,
    Suspected {
        since: Mono,
    },
    Unreachable,
}

impl CommandContext<'_> {
    pub(in crate::controller) fn is_suspected(&self, broker: NodeId) -> bool {
        let report = self.report_of(broker);
        report.is_some_and(|report| matches!(report.reachability, Reachability::Suspected { .. }))
    }

    /// To be called with each heartbeat of `broker`. Returns whether it may have a lease, which
    /// releases the responses that it holds: not before the metadata has its successors.
    pub(super) fn check_reachability(&mut self, broker: &BrokerRegistration) -> bool {
        let Some(old) = self.report_of(broker.id).map(|r| r.reachability) else { return true };
        let (now, key) = (self.now.mono, (broker.id, broker.epoch));
        let is_named = broker.is_active() && self.witnesses.single_out(key, self.image(), now);
        // A witness that is late is no sign of recovery.
        let persists = || is_named || !self.witnesses.vouch_for(key, self.image(), now);
        let new = match old {
            Reachability::Reachable if is_named => Reachability::Suspected { since: now },
            Reachability::Suspected { since } if now < since.after_ms(GRACE_MS) && persists() => {
                old
            }
            _ if is_named => Reachability::Unreachable,
            Reachability::Unreachable if persists() => old,
            _ => Reachability::Reachable,
        };
        self.reports.set_reachability(broker.id, new);
        if new == Reachability::Unreachable && old != new {
            self.begin(Task::Review, self.in_isr_of(broker.id));
        }
        match new {
            Reachability::Reachable => true,
            Reachability::Suspected { .. } => false,
            Reachability::Unreachable => old == new && self.backlog.is_empty(),
        }
    }
}
