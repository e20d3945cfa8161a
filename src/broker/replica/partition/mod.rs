//! One partition on this broker: its log, its role, its high watermark and who waits for it. Pure
//! but for the log's files; the table holds its lock (`Partition.scala`, `ReplicaManager.scala`).
//! What it does as a leader is in `lead`, as a follower in `follow`, for readers in `read`.
//!
//! With the durable mode on, the high watermark counts this replica only up to its flushed offset,
//! so that what is visible or acknowledged survives a power cut.
//!
//! Known limit: a read waits for the disk under the partition's lock at a log's first use after a
//! clean start, and while a transaction index or producer state is rebuilt after corruption.

pub mod backup;
mod delayed_acks;
mod follow;
pub mod follower;
mod gaps;
mod handover;
mod kept_markers;
pub mod lead;
#[cfg(test)]
mod lead_test;
pub mod leader;
#[cfg(test)]
mod leader_test;
pub(super) mod local_copy;
mod mirror;
mod read;
mod report;
pub mod restore;
mod results;
pub mod safe_copy;
mod tiered;
pub(crate) mod timed;
mod truncation;
mod unreadable;
mod uploads;

use std::sync::Arc;

use futures::channel::oneshot;

pub use self::results::{ApiError, Found, Isolation, Reading, Receipt, Served};
use self::{follower::Follower, gaps::Gaps, leader::Leader, report::ReportReason};
pub(crate) use self::{
    results::{Marks, TimedOffset},
    tiered::AWAITS_BUCKET,
};
use super::{
    brokers::Brokers, dirs::moves::FutureReplica, handover::machine::Handover,
    settings::PartitionSettings, waiters::Waiters, wake_up::Listeners,
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mutant, Now, Offset, mutant},
    log::{FlushMark, FlushTicket, Log, LogError},
};

/// Sent when what was appended is committed, or never will be here.
pub type Committed = Result<Offset, ErrorCode>;

/// What this replica is to the others.
#[derive(Debug)]
pub enum Role {
    /// Nothing yet: its role was not assigned, or the partition is no longer its.
    None,
    /// It leads.
    Leader(Box<Leader>),
    /// It follows.
    Follower(Box<Follower>),
}

/// One replica.
#[derive(Debug)]
pub struct Partition {
    /// Its log.
    pub log: Log,
    pub(super) brokers: Arc<Brokers>,
    pub(super) settings: Arc<PartitionSettings>,
    pub(super) role: Role,
    pub(super) leader_epoch: LeaderEpoch,
    /// -1 before the first registration.
    pub(super) partition_epoch: i32,
    pub(super) high_watermark: Offset,
    /// The end of the `acks=1` records that a stop must protect: those that this replica has
    /// acknowledged, or has taken over below `min.insync.replicas`. It outlasts the role.
    protected_end: Offset,
    pub(super) committed: Waiters<oneshot::Sender<Committed>>,
    pub(super) flushed: Waiters<oneshot::Sender<Committed>>,
    /// Producers with `acks=1` that wait for the lease or the followers, with their last offsets.
    delayed_acks: Waiters<(Offset, oneshot::Sender<Committed>)>,
    /// Who waits for the low watermark: until the replicas have deleted their records.
    pub(super) deleted: Waiters<oneshot::Sender<Committed>>,
    /// Fetches that wait for the high watermark.
    pub(super) readers: Listeners,
    /// Fetches of followers, which wait for the log end.
    pub(super) followers: Listeners,
    flush: Flush,
    /// Whether a segment was closed and is not yet on its way to the disk.
    pub(super) rolled: bool,
    gaps: Gaps,
    lost: Option<Box<unreadable::Lost>>,
    /// Of a leader whose topic is a copy of another cluster's: whom it follows there.
    pub(super) upstream: Option<Box<Follower>>,
    /// A copy that is being made in another directory.
    pub(super) future: Option<Arc<FutureReplica>>,
    /// The epoch of an unclean election since which this follower may not have been in sync.
    unclean_epoch: Option<LeaderEpoch>,
    report_reason: Option<ReportReason>,
    /// Kept here too, as a move to another directory replaces the log.
    pub(super) holds_tombstones: bool,
    pub(super) tiered: Option<Box<tiered::Tiered>>,
    backup: Option<Box<backup::Backup>>,
    /// Only on a leader, while a move or an election waits for it.
    pub(super) handover: Option<Box<Handover>>,
}

/// In the durable mode nobody reads past what is on disk, so what a recovery found is flushed at
/// once: no append may come to do it.
///
/// # Errors
/// `Io`, `Offline`.
pub fn made_durable(mut log: Log, settings: &PartitionSettings, now: Now) -> Result<Log, LogError> {
    match settings.durable().then(|| log.flush(now)) {
        // The flush stays due, and is repeated every second.
        None | Some(Ok(()) | Err(LogError::Full(_))) => Ok(log),
        Some(Err(e)) => Err(e),
    }
}

/// A flush of this partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flush {
    /// None is under way.
    Idle,
    /// One is under way.
    Running,
    /// One is under way, and another was requested since it began.
    RunningAndRequested,
}
impl Partition {
    /// A replica with the log `log`, whose high watermark was last written down as
    /// `high_watermark`. Leads nothing until [`Partition::lead`].
    #[must_use]
    pub fn new(
        brokers: Arc<Brokers>,
        mut log: Log,
        settings: Arc<PartitionSettings>,
        high_watermark: Offset,
    ) -> Self {
        // Until metadata shows that no replica is away.
        log.hold_tombstones(true);
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        Self {
            log,
            brokers,
            settings,
            role: Role::None,
            leader_epoch: -1,
            partition_epoch: -1,
            high_watermark: high_watermark.clamp(start, end.max(start)),
            protected_end: 0,
            committed: Waiters::default(),
            flushed: Waiters::default(),
            delayed_acks: Waiters::default(),
            deleted: Waiters::default(),
            readers: Listeners::default(),
            followers: Listeners::default(),
            flush: Flush::Idle,
            rolled: false,
            gaps: Gaps::default(),
            lost: None,
            upstream: None,
            future: None,
            unclean_epoch: None,
            report_reason: None,
            holds_tombstones: true,
            tiered: None,
            backup: None,
            handover: None,
        }
    }

    /// The topic's settings.
    #[must_use]
    pub fn settings(&self) -> &Arc<PartitionSettings> {
        &self.settings
    }

    /// The brokers as it sees them.
    #[must_use]
    pub fn brokers(&self) -> &Arc<Brokers> {
        &self.brokers
    }

    /// Whether what it sends to followers counts against the leaders' quota.
    #[must_use]
    pub(crate) fn is_throttled_leader(&self) -> bool {
        self.settings.throttled.leader.has(self.log.topic_partition().partition)
    }

    /// Whether what it fetches counts against the followers' quota.
    #[must_use]
    pub(crate) fn is_throttled_follower(&self) -> bool {
        self.settings.throttled.follower.has(self.log.topic_partition().partition)
    }

    /// Takes over changed settings.
    pub fn configure(&mut self, settings: Arc<PartitionSettings>) {
        self.log.set_config(Arc::clone(&settings.log));
        if let Some(copy) = &self.future {
            copy.lock().set_config(Arc::clone(&settings.log));
        }
        let before = std::mem::replace(&mut self.settings, settings).writers;
        self.writers_changed(before);
    }

    /// The high watermark.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The leader epoch this replica knows; -1 before the first.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Whether this broker leads it.
    #[must_use]
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Notifies all waiters that it is over.
    pub fn dismiss(&mut self, code: ErrorCode) {
        for waiters in [&mut self.committed, &mut self.flushed, &mut self.deleted] {
            for waiter in waiters.all() {
                let _ = waiter.send(Err(code));
            }
        }
        self.delayed_acks.all().into_iter().for_each(|(_, waiter)| _ = waiter.send(Err(code)));
        self.readers.wake();
        self.followers.wake();
    }

    /// Waits for `offset` to be committed; `None` if it is.
    pub fn await_committed(&mut self, offset: Offset) -> Option<oneshot::Receiver<Committed>> {
        if self.high_watermark > offset || mutant(Mutant::AckBeforeIsr) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.committed.make_room(oneshot::Sender::is_canceled);
        self.committed.park(offset.saturating_add(1), sender);
        Some(receiver)
    }

    /// Waits for `offset` to be on disk, in the durable mode; `None` if it is, or need not be.
    pub(crate) fn await_flushed(&mut self, offset: Offset) -> Option<oneshot::Receiver<Committed>> {
        if !self.settings.durable() || self.log.flushed_offset() > offset {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.flushed.park(offset.saturating_add(1), sender);
        Some(receiver)
    }

    /// Whether `flush.messages` or `flush.ms` requires a flush now.
    #[must_use]
    pub fn flush_due(&self, now: Now) -> bool {
        self.rolled || self.log.flush_due(now)
    }

    /// Rolls by time. As after any roll, a flush of the closed segment is then due.
    pub(super) fn roll_if_due(&mut self, now: Now) -> Result<(), LogError> {
        self.rolled |= self.log.roll_if_due(now)?;
        Ok(())
    }

    /// Begins a flush; `None` if there is nothing to flush or one is under way, which is then
    /// followed by another.
    pub fn begin_flush(&mut self) -> Option<FlushTicket> {
        if self.flush != Flush::Idle {
            self.flush = Flush::RunningAndRequested;
            return None;
        }
        if self.settings.durable() {
            self.log.use_journal();
        }
        // Where nobody waits for the disk, only what no append touches any more goes there.
        let closed_only = std::mem::take(&mut self.rolled) && !self.settings.durable();
        let ticket =
            if closed_only { self.log.flush_ticket_closed() } else { self.log.flush_ticket() };
        match ticket {
            Ok(ticket) => {
                if ticket.is_some() {
                    self.flush = Flush::Running;
                }
                ticket
            }
            Err(_) => {
                self.dismiss(ErrorCode::KafkaStorageError);
                None
            }
        }
    }

    /// A flush is done: its waiters are notified. Returns whether the next must begin.
    pub fn end_flush(&mut self, done: Result<FlushMark, LogError>, now: Now) -> bool {
        let again = self.flush == Flush::RunningAndRequested;
        self.flush = Flush::Idle;
        match done {
            Ok(mark) => {
                self.note_flushed(mark, now);
                again
            }
            Err(_) => {
                self.dismiss(ErrorCode::KafkaStorageError);
                false
            }
        }
    }

    /// A ticket of this log was synced.
    pub(super) fn note_flushed(&mut self, mark: FlushMark, now: Now) {
        self.log.flushed(mark, now);
        self.notify_flushed();
        self.advance(now.mono);
    }

    /// Notifies those waiting for the disk, leader or follower.
    pub(super) fn notify_flushed(&mut self) {
        let flushed = self.log.flushed_offset();
        while let Some(waiter) = self.flushed.next_reached(flushed) {
            let _ = waiter.send(Ok(flushed));
        }
    }

    /// The log start moved: readers get it with the next response.
    pub(crate) fn log_start_moved(&mut self) {
        self.readers.note();
        self.followers.note();
    }

    /// Stops leading: whoever waits is sent to the new leader.
    pub fn resign(&mut self, leader_epoch: LeaderEpoch) {
        self.leader_epoch = leader_epoch;
        self.stop_leading();
    }

    /// Keeps tombstones and transaction markers while any replica is out of sync. One that missed
    /// them would keep the deleted keys and the aborted records for ever.
    fn update_tombstone_hold(&mut self, in_sync: usize, replicas: usize) {
        self.holds_tombstones = in_sync < replicas;
        self.log.hold_tombstones(self.holds_tombstones);
    }

    /// Gives up the role; waiters are notified.
    pub(super) fn stop_leading(&mut self) {
        self.role = Role::None;
        self.handover = None;
        self.leave_tier_role();
        self.set_report_reason(None);
        self.upstream = None;
        self.dismiss(ErrorCode::NotLeaderOrFollower);
    }

    /// Raises the high watermark to `offset`, which must not lie beyond the log end, and notifies
    /// waiters; a lower one changes nothing.
    pub(super) fn raise_high_watermark(&mut self, offset: Offset) {
        assert!(offset <= self.log.log_end_offset(), "a high watermark lies within the log");
        if offset <= self.high_watermark {
            return;
        }
        self.high_watermark = offset;
        while let Some(waiter) = self.committed.next_reached(offset) {
            let _ = waiter.send(Ok(offset));
        }
        self.readers.wake();
        if self.settings.followers_serve {
            self.followers.wake();
        } else {
            self.followers.note_raised();
        }
    }
}
