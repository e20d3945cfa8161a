//! Responses to `acks=1` that wait for followers, because the broker's lease has lapsed
//! (`replica/lease`), or because it is about to give the partition away (`replica/handover`).

use std::time::Duration;

use futures::channel::oneshot;

use super::{ApiError, Committed, Partition, Role};
use crate::base::{ErrorCode, Mono, Offset};

impl Partition {
    /// Waits until the record at `offset` may be acknowledged with `acks=1`. `None` if it may now.
    pub(in crate::replica) fn await_leader_ack(
        &mut self,
        offset: Offset,
        now: Mono,
    ) -> Option<oneshot::Receiver<Committed>> {
        if self.safe_below(now) > offset {
            self.note_acked(offset);
            return self.await_flushed(offset);
        }
        let (sender, receiver) = oneshot::channel();
        if self.delayed_acks.is_empty() {
            self.brokers.note_delayed_acks(self.log.topic_partition());
        }
        self.delayed_acks.make_room(|(_, sender)| sender.is_canceled());
        self.delayed_acks.park(offset.saturating_add(1), (offset, sender));
        Some(receiver)
    }

    fn note_acked(&mut self, offset: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.acked_end = leader.acked_end.max(offset.saturating_add(1));
            leader.predecessor = None;
            self.protected_end = self.protected_end.max(offset.saturating_add(1));
        }
    }

    /// `min.insync.replicas`, which may exceed the replication factor. Only a leader knows the
    /// factor, and so the default.
    pub(in crate::replica) fn wanted_isr(&self) -> usize {
        let configured = self.settings.min_insync_replicas;
        self.leader().map(|leader| leader.wanted_isr(configured)).or(configured).unwrap_or(1)
    }

    /// The ISR size below which any replica may be elected.
    pub(in crate::replica) fn rivalry(&self) -> usize {
        match self.settings.unclean_leader_election {
            true => usize::MAX,
            false => self.wanted_isr(),
        }
    }

    /// The offset below which records are on every broker that can be the leader now, or is about
    /// to be.
    fn safe_below(&mut self, now: Mono) -> Offset {
        let Some(leader) = self.leader() else { return -1 };
        let mut safe = match self.brokers.has_lease(now) {
            true => Offset::MAX,
            false => leader.rivals_end(self.rivalry()),
        };

        if let Some(successor) = self.handover.as_ref().and_then(|handover| handover.successor()) {
            let remote = leader.remotes().iter().find(|r| r.id == successor);
            safe = safe.min(remote.map_or(-1, |r| r.log_end));
        }

        if self.brokers.handovers.is_leaving()
            && let Some((leader, view)) = self.leader_with_view(now)
        {
            safe = leader.heirs(&view).map(|r| r.log_end).fold(safe, Offset::min);
        }
        safe
    }

    /// Sends the delayed acks that have become safe.
    pub(in crate::replica) fn release_delayed_acks(&mut self, now: Mono) {
        if self.delayed_acks.is_empty() {
            return;
        }
        let safe_below = self.safe_below(now);
        for (offset, sender) in self.delayed_acks.reached(safe_below) {
            self.note_acked(offset);
            if self.settings.durable() && self.log.flushed_offset() <= offset {
                self.flushed.park(offset.saturating_add(1), sender);
            } else {
                _ = sender.send(Ok(offset));
            }
        }
        if !self.delayed_acks.is_empty() {
            self.brokers.note_delayed_acks(self.log.topic_partition());
        }
    }

    /// Whether somebody waits for followers none of which has fetched for `silence`.
    #[must_use]
    pub(crate) fn waits_in_vain(&self, now: Mono, silence: Duration) -> bool {
        let (end, min_isr) = (self.log.log_end_offset(), self.rivalry());
        let is_alone = |leader: &super::Leader| {
            leader.rivals_end(min_isr) < end && leader.rivals_are_silent(min_isr, now, silence)
        };
        !(self.committed.is_empty() && self.delayed_acks.is_empty())
            && self.leader().is_some_and(is_alone)
    }

    /// Sends the producers away, until a follower fetches or a controller responds. Followers alone
    /// would not do: their fetch sessions skip a partition without new records.
    pub(in crate::replica) fn give_up_producers(&mut self) {
        self.dismiss(ErrorCode::NotLeaderOrFollower);
        if let Role::Leader(leader) = &mut self.role {
            leader.cut_off_at = Some(self.brokers.isolation.heartbeats());
        }
    }

    /// Each retry of a producer that was sent away would otherwise append its batch again.
    pub(super) fn check_cut_off(&mut self, now: Mono) -> Result<(), ApiError> {
        let Role::Leader(leader) = &mut self.role else { return Ok(()) };
        let brokers = &self.brokers;
        leader
            .cut_off_at
            .take_if(|at| *at != brokers.isolation.heartbeats() || brokers.has_lease(now));
        if leader.cut_off_at.is_none() {
            return Ok(());
        }
        let message = "this broker reaches neither the controller nor the partition's followers, \
                       so another may be the leader: check its network";
        Err(ApiError { message: Some(message.to_owned()), ..ErrorCode::NotLeaderOrFollower.into() })
    }
}
