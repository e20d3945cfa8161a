//! What a leader contributes to `replica/handover`: its view for the state machine, and the records
//! that a stop would put at risk.

use std::ops::Range;

use super::{
    Partition,
    leader::{Leader, Remote},
    safe_copy::LogEnd,
};
use crate::{
    base::{Mono, NodeId, Now, Offset},
    log::LogError,
    metadata::PartitionRegistration,
    replica::handover::machine::{Effect, Handover, View},
};

/// Acknowledged records that a possible next leader lacks.
#[derive(Debug)]
pub(in crate::replica) struct Shortfall {
    pub(in crate::replica) offsets: Range<Offset>,
    pub(in crate::replica) lagging: Vec<NodeId>,
    /// A member of the ISR that lacks nothing.
    pub(in crate::replica) complete: Option<NodeId>,
}

impl Partition {
    /// To be called on a leader with each new registration.
    pub(super) fn assign_handover(&mut self, registration: &PartitionRegistration) {
        let is_moving = !registration.removing().is_empty();
        if !is_moving && self.handover.as_deref().is_some_and(Handover::has_reassignment) {
            let replicas: Vec<_> = registration.replicas.iter().map(|id| id.0).collect();
            tracing::info!(
                partition = %self.log.topic_partition(),
                "The reassignment has ended with replicas {replicas:?}"
            );
        }

        if self.handover.is_some() || is_moving {
            let min_isr = self.wanted_isr();
            let handover = self.handover.get_or_insert_default();
            handover.assign(registration);
            if handover.lacks_copies(min_isr) {
                tracing::warn!(
                    partition = %self.log.topic_partition(),
                    "The reassignment waits: fewer than min.insync.replicas of its target replicas \
                     are in sync. Start their brokers, or reassign the partition to running ones"
                );
            }
            self.wake_handover();
        }
    }

    pub(in crate::replica) fn hand_over(&mut self, name_successor: impl FnOnce(&mut Handover)) {
        if self.leads() {
            name_successor(self.handover.get_or_insert_default());
            self.wake_handover();
        }
    }

    pub(in crate::replica) fn wake_handover(&self) {
        if self.handover.is_some() {
            self.brokers.handovers.wake(self.log.topic_partition());
        }
    }

    /// Returns when to step again. May wait for the disk, to load the log.
    pub(in crate::replica) fn step_handover(
        &mut self,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Result<Option<Mono>, LogError> {
        let log_end = match self.handover.as_deref().is_some_and(Handover::has_reassignment) {
            true => self.log_end(now)?,
            // An election needs no epoch, and so loads no idle log.
            false => LogEnd { offset: self.log.log_end_offset(), last_epoch: -1 },
        };
        let (super::Role::Leader(leader), Some(handover)) = (&self.role, &mut self.handover) else {
            return Ok(None);
        };

        let ends: Vec<_> = leader.remotes().iter().map(|r| (r.id, r.log_end)).collect();
        let view = View {
            me: self.brokers.node_id,
            partition_epoch: self.partition_epoch,
            log_end,
            acked_end: leader.acked_end.min(log_end.offset),
            isr: leader.isr(),
            min_isr: leader.wanted_isr(self.settings.min_insync_replicas),
            ends: &ends,
        };
        let next = handover.step(&view, now.mono, out);

        self.handover.take_if(|handover| next.is_none() && !handover.has_reassignment());
        self.release_delayed_acks(now.mono);
        Ok(next)
    }

    /// What the running followers that could succeed this leader lack.
    pub(in crate::replica) fn shortfall_of_heirs(&mut self, now: Mono) -> Option<Shortfall> {
        let (leader, view) = self.leader_with_view(now)?;
        let heirs: Vec<_> = leader.heirs(&view).copied().collect();
        self.shortfall(&heirs)
    }

    /// What any replica lacks that could be elected, also once it returns.
    pub(in crate::replica) fn shortfall_of_rivals(&self) -> Option<Shortfall> {
        let rivals: Vec<_> = self.leader()?.rivals(self.rivalry()).copied().collect();
        self.shortfall(&rivals)
    }

    /// A new leader cannot tell which of its uncommitted records were acknowledged with `acks=1`.
    /// It protects them only if a third replica is eligible, lest topics with only `acks=all` wait
    /// for it too. Of two, the other one wrote them, or this one did and has protected them since.
    pub(super) fn protect_inherited(
        &mut self,
        leader: &Leader,
        registration: &PartitionRegistration,
    ) {
        let in_sync = registration.isr.len();
        let is_below_min = in_sync < leader.min_isr(self.wanted_isr());
        if is_below_min && in_sync + registration.elr().len() > 2 {
            self.protected_end = self.log.log_end_offset();
        }
    }

    /// The replicas that a clean election could prefer to this leader once it has stopped as the
    /// last member of the ISR, although they lack acknowledged records.
    pub(in crate::replica) fn left_behind(&self) -> Option<Vec<NodeId>> {
        let leader = self.leader()?;
        let is_committed = self.protected_end <= self.high_watermark;
        if is_committed || leader.isr().len() > 1 || self.settings.unclean_leader_election {
            return None;
        }

        let mut behind = self.shortfall_of_rivals()?.lagging;
        behind.retain(|id| Some(*id) != leader.predecessor);
        (!behind.is_empty()).then_some(behind)
    }

    fn shortfall(&self, followers: &[Remote]) -> Option<Shortfall> {
        let leader = self.leader()?;
        let acked_end = leader.acked_end.min(self.log.log_end_offset());
        // One that has not fetched from this leader yet is elected only with what is committed.
        let end_of = |r: &Remote| r.log_end.max(self.high_watermark);

        let (lagging, complete): (Vec<&Remote>, Vec<&Remote>) =
            followers.iter().partition(|r| end_of(r) < acked_end);
        Some(Shortfall {
            offsets: lagging.iter().map(|r| end_of(r)).min()?..acked_end,
            lagging: lagging.iter().map(|r| r.id).collect(),
            complete: complete.iter().map(|r| r.id).find(|id| leader.isr().contains(id)),
        })
    }
}
