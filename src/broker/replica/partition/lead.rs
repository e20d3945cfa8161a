//! A partition as its leader: becoming it, appending what producers send, serving followers, the
//! high watermark and the in-sync replicas (`Partition.scala`).

use bytes::Bytes;
use futures::channel::oneshot;

use super::{
    ApiError, Committed, Isolation, Marks, Partition, Reading, Receipt, Role, Served,
    gaps::Gaps,
    leader::{CommittedIsr, FollowerAt, IsrNext, IsrProposal, Leader, LeaderView},
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, Mutant, NodeId, Now, Offset, mutant},
    log::{Cursor, Origin, VerificationGuard},
    metadata::PartitionRegistration,
    record::{BatchHeader, ProduceContext, Scratch, TimestampType, Validated, validate},
    replica::{settings::Writers, table::Acks},
};

/// The sender of a batch.
#[derive(Debug, Clone, Copy)]
pub struct Producer {
    /// The transaction coordinator's verification, for a batch that begins a transaction.
    pub guard: Option<VerificationGuard>,
    /// What the response waits for.
    pub acks: Acks,
    /// The version of the Produce request.
    pub api_version: i16,
    /// Whether the client needs the grace period of [`Gaps`].
    pub may_skip_batches: bool,
}

/// What a follower requests from one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerRead {
    /// Who fetches.
    pub replica: NodeId,
    /// Its broker epoch; -1 if it does not say.
    pub replica_epoch: i64,
    /// The leader epoch that it knows; -1 if it does not say.
    pub current_leader_epoch: LeaderEpoch,
    /// Its log end.
    pub fetch_offset: Offset,
    /// The epoch of its last record; -1 if it has none, or does not say.
    pub last_fetched_epoch: LeaderEpoch,
    /// Its log start offset.
    pub log_start: Offset,
    /// At most so many bytes.
    pub max_bytes: usize,
    /// Whether a first batch that is longer comes all the same.
    pub at_least_one: bool,
    /// Whether reading may wait for the disk; if not, [`Found::cold`] shows where it would.
    pub may_wait: bool,
}

impl Partition {
    /// Becomes the leader, or goes on with a changed ISR. Metadata that is older than what the controller
    /// returned in the meantime changes nothing.
    pub fn lead(&mut self, registration: &PartitionRegistration, now: Now) {
        let same_epoch = self.leads() && registration.leader_epoch == self.leader_epoch;
        if registration.partition_epoch < self.partition_epoch {
            return;
        }
        if same_epoch && registration.partition_epoch == self.partition_epoch {
            // The controller's response had the ISR, but not the ELR.
            if let Role::Leader(leader) = &mut self.role
                && leader.count_replicas(registration)
            {
                self.advance(now.mono);
            }
            self.assign_handover(registration);
            return;
        }

        let skipped = registration.leader_epoch.saturating_sub(self.leader_epoch) > 1;
        if (self.leads() && !skipped) || !self.defers_leading(registration, now) {
            self.begin_leading(registration, now);
        }
    }

    pub(super) fn begin_leading(&mut self, registration: &PartitionRegistration, now: Now) {
        let begins = registration.leader_epoch != self.leader_epoch || !self.leads();
        // The epochs of a copy are those of its batches.
        if begins && self.settings.writers == Writers::Clients {
            self.log.begin_epoch(registration.leader_epoch);
        }
        self.leader_epoch = registration.leader_epoch;
        self.partition_epoch = registration.partition_epoch;
        self.update_tombstone_hold(registration.isr.len(), registration.replicas.len());
        let end = self.log.log_end_offset();
        match &mut self.role {
            Role::Leader(leader) => leader.update(registration, end, now.mono),
            Role::None | Role::Follower(_) => {
                let has_peer = registration.replicas.len() > 1 || self.follows().is_some();
                if has_peer && registration.leader_epoch > 0 {
                    self.gaps = Gaps::after_election(now.mono);
                }
                self.dismiss(ErrorCode::NotLeaderOrFollower);
                self.upstream = None;
                self.set_report_reason(None);
                let mut leader = Leader::new(self.brokers.node_id, registration, end, now.mono);
                leader.predecessor = self.follows();
                self.protect_inherited(&leader, registration);
                self.role = Role::Leader(Box::new(leader));
            }
        }
        if let Role::Leader(leader) = &mut self.role
            && self.log.is_postponed()
        {
            leader.await_log_end();
        }
        if begins {
            self.expect_kept_markers();
        }
        self.assign_handover(registration);
        self.advance(now.mono);
    }

    /// The leader's state, if this broker leads.
    #[must_use]
    pub fn leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::None | Role::Follower(_) => None,
        }
    }

    /// Checks that this broker leads under the epoch that a client believes in (-1: any).
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `FencedLeaderEpoch`, `UnknownLeaderEpoch`.
    pub fn check_leader(&self, client_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.check_epoch(client_epoch)?;
        self.serving_leader().map(|_| ())
    }

    /// The leader's state, unless a successor is known.
    fn serving_leader(&self) -> Result<&Leader, ErrorCode> {
        self.leader().filter(|leader| !leader.is_replaced).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// As [`Partition::check_leader`], but a follower will do, too (KIP-392).
    ///
    /// # Errors
    /// As there; `NotLeaderOrFollower` if it is not even a follower.
    pub fn check_replica(&self, client_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.check_epoch(client_epoch)?;
        match self.role {
            Role::None | Role::Leader(_) => self.serving_leader().map(|_| ()),
            Role::Follower(_) => Ok(()),
        }
    }

    fn check_epoch(&self, client_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        if client_epoch >= 0 && client_epoch < self.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if client_epoch > self.leader_epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        Ok(())
    }

    /// Appends what a client sent. `guard` is the transaction coordinator's verification, for a
    /// batch that begins a transaction here.
    ///
    /// # Errors
    /// The client's error; nothing was written. `InvalidTxnState` if the batch would begin a
    /// transaction without a guard.
    pub fn produce(
        &mut self,
        records: &Bytes,
        guard: Option<VerificationGuard>,
        acks_all: bool,
        api_version: i16,
        now: Now,
        scratch: &mut Scratch,
    ) -> Result<Receipt, ApiError> {
        let acks = if acks_all { Acks::All } else { Acks::Leader };
        let producer = Producer { guard, acks, api_version, may_skip_batches: true };
        let context = self.admit(producer, now)?;
        let batch = validate(records, &self.settings.rules, context, scratch)?;
        self.append_produced(producer, &batch, now)
    }

    /// The checks that come before those of the batch.
    pub(in crate::replica) fn admit(
        &mut self,
        producer: Producer,
        now: Now,
    ) -> Result<ProduceContext, ApiError> {
        self.check_append(producer.acks == Acks::All)?;
        self.check_cut_off(now.mono)?;
        self.check_last_point()?;
        self.check_writers()?;
        self.write_kept_markers(now)?;
        Ok(ProduceContext { now_ms: now.wall_ms, api_version: producer.api_version })
    }

    /// To be called after [`Partition::admit`], under the same lock.
    pub(in crate::replica) fn append_produced(
        &mut self,
        producer: Producer,
        batch: &Validated,
        now: Now,
    ) -> Result<Receipt, ApiError> {
        self.check_producer_is_known(&batch.header, now)?;
        if producer.may_skip_batches {
            self.check_gap(&batch.header, now)?;
        }
        self.append(batch, Origin::Client(producer.guard), now)
    }

    fn check_gap(&mut self, batch: &BatchHeader, now: Now) -> Result<(), ApiError> {
        if !batch.has_producer_id() || !self.gaps.are_expected(now.mono) {
            return Ok(());
        }
        if !self.gaps.defer(batch, self.log.producer(batch.producer_id, now)?, now.mono) {
            return Ok(());
        }
        let message = format!(
            "the leader has changed and lacks the batch before sequence {}: retry both, in order",
            batch.base_sequence
        );
        Err(ApiError { message: Some(message), ..ErrorCode::NotLeaderOrFollower.into() })
    }

    /// Appends a batch that this broker built: of a coordinator.
    ///
    /// # Errors
    /// As [`Partition::produce`].
    pub fn append_own(
        &mut self,
        batch: &Validated,
        leader_epoch: LeaderEpoch,
        origin: Origin,
        now: Now,
    ) -> Result<Receipt, ApiError> {
        if leader_epoch != self.leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        self.check_append(true)?;
        self.write_kept_markers(now)?;
        // A marker completes records that were accepted already.
        let is_marker = matches!(origin, Origin::Marker { .. });
        if !is_marker && batch.batch.len() > self.settings.rules.batch_bytes_max {
            return Err(ErrorCode::MessageTooLarge.into());
        }
        self.append(batch, origin, now)
    }

    fn check_append(&self, acks_all: bool) -> Result<(), ErrorCode> {
        let leader = self.serving_leader()?;
        let needed = leader.min_isr(leader.wanted_isr(self.settings.min_insync_replicas));
        if acks_all && leader.isr().len() < needed {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        Ok(())
    }

    pub(super) fn append(
        &mut self,
        batch: &Validated,
        origin: Origin,
        now: Now,
    ) -> Result<Receipt, ApiError> {
        let old_end = self.log.log_end_offset();
        let (bytes, header) = (&batch.batch, &batch.header);
        let done = self.log.append_leader(bytes, header, self.leader_epoch, origin, now)?;
        self.rolled |= done.rolled;
        let stamped = self.settings.rules.timestamp_type == TimestampType::LogAppendTime;
        if done.duplicate_of.is_none() {
            if let Role::Leader(leader) = &mut self.role {
                leader.appended(old_end, now.mono);
            }
            self.followers.wake();
            self.advance(now.mono);
        }
        Ok(Receipt {
            base_offset: done.base_offset,
            last_offset: done.last_offset,
            log_append_time_ms: if stamped { done.duplicate_of.unwrap_or(now.wall_ms) } else { -1 },
            log_start_offset: self.log_start(),
        })
    }

    /// Raises the high watermark as far as the maximal ISR has come, and notifies waiters. While
    /// the ISR is below `min.insync.replicas` it stays, with eligible leader replicas or without
    /// (`Partition.maybeIncrementLeaderHW`, KIP-966): an offset is acknowledged under the
    /// same lock by as many as it takes. Kafka looks at the ISR once more after that
    /// (`checkEnoughReplicasReachOffset`) and returns NOT_ENOUGH_REPLICAS_AFTER_APPEND if it shrank
    /// in between; here is no between.
    pub fn advance(&mut self, now: Mono) {
        let Some((leader, view)) = self.leader_with_view(now) else { return };
        if let Some(reached) = leader.reached(&view) {
            self.raise_high_watermark(reached);
        }
        self.release_delayed_acks(now);
        self.notify_deleted();
    }

    /// Below which offset no live or eligible replica has records; `None` if another broker leads.
    #[must_use]
    pub fn low_watermark(&self) -> Option<Offset> {
        if self.is_tiered() {
            // The quorum has it, so no replica can go back below it.
            return self.leads().then(|| self.log_start());
        }
        let own = self.log.log_start_offset();
        let own = self.future().map_or(own, |copy| own.min(copy.start()));
        Some(self.leader()?.low_watermark(own, self.wanted_isr(), &self.brokers))
    }

    /// Waits until the low watermark reaches `offset` (`DelayedDeleteRecords`); what comes is the
    /// low watermark then. `None` if it is so.
    pub fn await_deleted(&mut self, offset: Offset) -> Option<oneshot::Receiver<Committed>> {
        if self.low_watermark().is_some_and(|low| low >= offset) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.deleted.make_room(oneshot::Sender::is_canceled);
        self.deleted.park(offset, sender);
        Some(receiver)
    }

    pub(super) fn notify_deleted(&mut self) {
        if self.deleted.is_empty() {
            return;
        }
        let Some(low) = self.low_watermark() else { return };
        for waiter in self.deleted.reached(low) {
            let _ = waiter.send(Ok(low));
        }
    }

    pub(super) fn leader_with_view(&mut self, now: Mono) -> Option<(&mut Leader, LeaderView<'_>)> {
        // The log start offset of a tiered partition is in the metadata, which every replica has.
        let required_start = if self.is_tiered() { 0 } else { self.log.log_start_offset() };
        let Role::Leader(leader) = &mut self.role else { return None };
        leader.required_start = required_start;
        leader.is_leaving = self.brokers.handovers.is_leaving();
        let end = self.log.log_end_offset();
        if leader.awaits_log_end() && !self.log.is_postponed() {
            leader.learn_log_end(end);
        }
        let durable = self.settings.durable() && !mutant(Mutant::AckBeforeSync);
        let view = LeaderView {
            end,
            own: if durable { self.log.flushed_offset() } else { end },
            high_watermark: self.high_watermark,
            min_isr: leader.wanted_isr(self.settings.min_insync_replicas),
            lag_max: self.settings.lag_max,
            brokers: &self.brokers,
            now,
        };
        Some((leader, view))
    }

    /// Serves a follower's fetch and notes how far the follower is. A response that says where the
    /// logs diverge notes nothing.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `FencedLeaderEpoch`, `UnknownLeaderEpoch`: the follower looks at the
    /// metadata again. `OffsetOutOfRange`: it has to begin elsewhere. Storage errors.
    pub fn fetch_as_follower(&mut self, read: &FollowerRead, now: Now) -> Result<Served, ApiError> {
        let received = self.read_as_follower(read, now)?;
        self.note_fetch(read, received, now)
    }

    /// Notes how far the follower is that `received` was read for.
    pub(in crate::replica) fn note_fetch(
        &mut self,
        read: &FollowerRead,
        mut received: Served,
        now: Now,
    ) -> Result<Served, ApiError> {
        if received.diverging.is_none()
            && let Role::Leader(leader) = &mut self.role
        {
            let at = FollowerAt {
                replica: read.replica,
                replica_epoch: read.replica_epoch,
                offset: read.fetch_offset,
                log_start: read.log_start,
            };
            leader.fetched(&at, self.log.log_end_offset(), now.mono);
            self.advance(now.mono);
            received.found.marks =
                Marks { log_start: received.found.marks.log_start, ..self.marks(now)? };
        }
        Ok(received)
    }

    /// As [`Partition::fetch_as_follower`], but notes nothing: for a fetch that has waited, whose
    /// offset is no news.
    ///
    /// # Errors
    /// As there.
    pub(crate) fn read_as_follower(
        &mut self,
        read: &FollowerRead,
        now: Now,
    ) -> Result<Served, ApiError> {
        self.serve_follower(read, &mut Cursor::default(), now)
    }

    pub(in crate::replica) fn serve_follower(
        &mut self,
        read: &FollowerRead,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<Served, ApiError> {
        self.check_leader(read.current_leader_epoch)?;
        if let Role::Leader(leader) = &self.role {
            let knows_epoch = read.current_leader_epoch >= 0;
            leader.check_follower(read.replica, read.replica_epoch, knows_epoch, &self.brokers)?;
        }
        let reading = Reading {
            from: read.fetch_offset,
            max_bytes: read.max_bytes,
            at_least_one: read.at_least_one,
            isolation: Isolation::LogEnd,
            may_wait: read.may_wait,
        };
        if self.is_remote(read.fetch_offset) {
            self.grant_follower_time(now.mono);
            return Err(ErrorCode::OffsetMovedToTieredStorage.into());
        }
        let mut served = self.serve(reading, read.last_fetched_epoch, cursor, now)?;
        // A follower keeps no records whose epochs this log could not confirm.
        served.found.marks.log_start =
            served.found.marks.log_start.max(self.log.log_start_offset());
        Ok(served)
    }

    /// What this leader proposes to the controller now, if anything. It counts as sent: the reply
    /// goes to [`Partition::on_isr_response`].
    pub fn isr_proposal(&mut self, now: Now) -> Option<IsrProposal> {
        let partition_epoch = self.partition_epoch;
        let (leader, view) = self.leader_with_view(now.mono)?;
        leader.propose(partition_epoch, &view)
    }

    /// The controller replied to `proposal`, or nobody did (an error that is not the controller's
    /// decision). Returns whether [`Partition::isr_proposal`] should be called again after a pause.
    pub fn on_isr_response(
        &mut self,
        proposal: &IsrProposal,
        result: Result<CommittedIsr, ErrorCode>,
        now: Now,
    ) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        match leader.on_response(proposal, result) {
            IsrNext::Wait => false,
            IsrNext::RetryLater => {
                // The high watermark may have been waiting for a follower that was rejected.
                self.advance(now.mono);
                true
            }
            IsrNext::Committed(partition_epoch) => {
                let (in_sync, replicas) = (leader.isr().len(), leader.remotes().len() + 1);
                self.update_tombstone_hold(in_sync, replicas);
                self.partition_epoch = partition_epoch;
                self.wake_handover();
                self.advance(now.mono);
                self.wants_proposal(now)
            }
        }
    }

    /// Whether a proposal is due that need not wait for a follower to lag for too long.
    pub fn wants_proposal(&mut self, now: Now) -> bool {
        self.leader_with_view(now.mono).is_some_and(|(leader, view)| leader.is_due(&view))
    }

    /// Whether time alone may change something, and nobody looks after that yet; from now on
    /// somebody does, who calls [`Partition::look_after`].
    pub fn begins_to_lag(&mut self, now: Now) -> bool {
        let Some((leader, view)) = self.leader_with_view(now.mono) else { return false };
        !leader.is_watched() && leader.lags(&view) && {
            leader.set_watched(true);
            true
        }
    }

    /// Looks at what time has changed: the high watermark may no longer have to wait for a
    /// follower. Returns whether to check again; [`Partition::isr_proposal`] returns who has to
    /// leave.
    pub fn look_after(&mut self, now: Now) -> bool {
        self.advance(now.mono);
        let Some((leader, view)) = self.leader_with_view(now.mono) else { return false };
        let lags = leader.lags(&view);
        leader.set_watched(lags);
        lags
    }

    /// The replica in `rack` that a consumer at `offset` should rather read from (KIP-392,
    /// `RackAwareReplicaSelector`): `None` for the leader. `rack_of` returns a broker's rack.
    pub fn nearest_replica<'a>(
        &self,
        offset: Offset,
        rack: &str,
        rack_of: impl Fn(NodeId) -> Option<&'a str>,
    ) -> Option<NodeId> {
        let leader = self.leader()?;
        let near = |id: NodeId| rack_of(id) == Some(rack);
        if rack.is_empty() || near(self.brokers.node_id) {
            return None;
        }
        leader
            .remotes()
            .iter()
            .filter(|r| leader.isr().contains(&r.id) && near(r.id))
            .filter(|r| r.log_start <= offset && offset <= r.log_end)
            .max_by_key(|r| (r.log_end, r.caught_up_at(), r.id))
            .map(|r| r.id)
    }
}
