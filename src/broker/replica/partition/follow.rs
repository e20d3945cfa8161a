//! A partition as its leader's follower: whom it follows, what it fetches next, and what it does
//! with the results: append, truncate what the leader does not have, raise its marks
//! (`Partition.scala`, `ReplicaFetcherThread.scala`). What a result means is decided in `follower`.
//!
//! In the durable mode the next request waits until what was appended is on disk: the offset that
//! it reads from tells the leader what this replica cannot lose.

use futures::channel::oneshot;

use super::{
    Committed, Partition, Role,
    follower::{
        FetchPosition, FetchedPartition, Followed, Follower, LeaderBounds, Reset, Verdict, reset,
        truncation,
    },
    report::ReportReason,
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mutant, NodeId, Now, Offset, mutant},
    log::{EpochEnd, LogError, gate::Reason},
    metadata::PartitionRegistration,
    record::batch::batches,
};

/// The source of a copy has nothing left of what is here.
const OUTLIVED: Followed = Followed::Failed(ErrorCode::OffsetOutOfRange);
/// The leader lacks committed records. It is retried, as the topic may come to allow that.
const SHORT_LEADER: Followed = Followed::BackOff(ErrorCode::OffsetOutOfRange);

impl Partition {
    /// Follows the leader of `registration`, if there is one. Returns whether fetching restarts:
    /// under a leader epoch that is new to this replica. Metadata older than what it knows is
    /// passed over.
    pub fn follow(&mut self, registration: &PartitionRegistration) -> bool {
        let deaf = mutant(Mutant::StaleLeaderServes) && self.leads();
        if registration.partition_epoch < self.partition_epoch || deaf {
            return false;
        }
        self.partition_epoch = registration.partition_epoch;
        self.update_tombstone_hold(registration.isr.len(), registration.replicas.len());
        let (leader, epoch) = (registration.leader, registration.leader_epoch);
        let same = |f: &Follower| (f.leader(), f.leader_epoch()) == (leader, epoch);
        let begins = !matches!(&self.role, Role::Follower(f) if same(f));
        if begins {
            self.stop_leading();
            self.leader_epoch = epoch;
            self.role = Role::Follower(Box::new(Follower::new(leader, epoch)));
        }
        let me = self.brokers.node_id;
        let eligible = registration.isr.contains(&me) || registration.elr().contains(&me);
        self.unclean_epoch = registration.unclean_epoch().filter(|_| !eligible);
        if registration.needs_unclean_recovery() && registration.replicas.len() > 1 {
            self.set_report_reason(Some(ReportReason::Recovery));
        }
        begins
    }

    /// The leader it follows; `None` if it leads, or nobody does.
    #[must_use]
    pub fn follows(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(f) => f.leader(),
            Role::None | Role::Leader(_) => None,
        }
    }

    /// The broker that it fetches from, which for a mirror's leader is one of the source.
    pub(in crate::replica) fn source(&self) -> Option<NodeId> {
        self.follower()?.leader()
    }

    /// How far the leader's high watermark is ahead of this log, in records; `None` before it said.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        let progress_source =
            self.follower().filter(|f| (f.fetches() && !f.is_refused) || !self.leads())?;
        let reported = progress_source.leader_high_watermark();
        (reported >= 0).then(|| reported.saturating_sub(self.log.log_end_offset()).max(0))
    }

    /// What to fetch next; `None` while there is nothing to fetch: it has no leader, its
    /// bounds are being queried, it failed, its disk is too full to load the log, or
    /// [`Partition::follower_flush`] must end first.
    pub fn next_fetch(&mut self, now: Now) -> Option<FetchPosition> {
        if !self.fetches() {
            return None;
        }
        match self.position(now) {
            Ok(position) => position,
            Err(e @ LogError::Full(_)) => {
                self.stumbled(&e);
                None
            }
            Err(e) => {
                self.failed(&e);
                None
            }
        }
    }

    /// In the durable mode, what must end before the next request: a flush of all that was
    /// appended. The caller sees to the flush. `None` if nothing is missing on disk.
    pub fn follower_flush(&mut self) -> Option<oneshot::Receiver<Committed>> {
        if !self.fetches() || self.log.is_deferred() {
            return None;
        }
        self.await_flushed(self.log.log_end_offset() - 1)
    }

    /// Carries out what `result` means.
    pub fn fetched(&mut self, result: &FetchedPartition, now: Now) -> Followed {
        let end = self.fetch_offset();
        let Some(follower) = self.follower_mut() else { return Followed::Stale };
        let verdict = follower.judge(result, end);
        let done = match verdict {
            Verdict::Stale => return Followed::Stale,
            Verdict::QueryBounds => return Followed::QueryBounds,
            Verdict::BackOff(code) => {
                if code == ErrorCode::OffsetMovedToTieredStorage {
                    self.fall_behind();
                }
                return Followed::BackOff(code);
            }
            Verdict::Fail(code) => return Followed::Failed(code),
            Verdict::Diverged(at) => self.cut_at(at, result.high_watermark, now),
            Verdict::Take => self.take(result, now),
        };
        done.unwrap_or_else(|e| self.stumbled(&e))
    }

    /// Takes note of where the leader's log begins and ends, after [`Followed::QueryBounds`].
    pub fn bounded(&mut self, bounds: LeaderBounds, now: Now) -> Followed {
        let Some(follower) = self.follower_mut() else { return Followed::Stale };
        if !follower.take_bounds(bounds.leader_epoch) {
            return Followed::Stale;
        }
        let end = self.log.log_end_offset();
        let to = reset(bounds, end);
        let action = match to {
            Reset::TruncateTo(offset) => format!("truncating to offset {offset}"),
            Reset::StartAnew(offset) => format!("truncating fully and starting at offset {offset}"),
            Reset::GoOn => "in range again, resuming".to_owned(),
        };
        tracing::info!(
            partition = %self.log.topic_partition(),
            "Log end offset {end} is out of the leader's range {} to {}: {action}",
            bounds.start,
            bounds.end,
        );
        let done = match to {
            Reset::TruncateTo(offset) if self.outlives(offset) => return OUTLIVED,
            Reset::TruncateTo(offset) => match self.prepare_truncation(offset, offset, now) {
                Ok(true) => self.truncate(offset, Reason::LeaderLogEnd(bounds.end), now),
                Ok(false) => return SHORT_LEADER,
                Err(e) => Err(e),
            },
            Reset::StartAnew(offset) => {
                self.start_anew(offset, None, Reason::LeaderLogStart(bounds.start), now)
            }
            // It changed meanwhile. Were it the leader that contradicts itself, retrying at
            // once would never end.
            Reset::GoOn => return Followed::BackOff(ErrorCode::OffsetOutOfRange),
        };
        done.map_or_else(|e| self.stumbled(&e), |()| Followed::Moved { bytes: 0 })
    }

    /// The leader did not return its bounds, queried under `leader_epoch`.
    pub fn bounds_refused(&mut self, leader_epoch: LeaderEpoch, error: ErrorCode) -> Followed {
        let Some(follower) = self.follower_mut() else { return Followed::Stale };
        if !follower.take_bounds(leader_epoch) {
            return Followed::Stale;
        }
        match follower.refused(error) {
            Verdict::Fail(code) => Followed::Failed(code),
            _ => Followed::BackOff(error),
        }
    }

    pub(in crate::replica) fn fetches(&self) -> bool {
        self.follower().is_some_and(Follower::fetches)
    }

    /// Where the next fetch reads from: the log end, but for a log that was restarted with a batch
    /// whose first records are deleted.
    fn fetch_offset(&self) -> Offset {
        self.log.log_end_offset().max(self.log.log_start_offset())
    }

    fn position(&mut self, now: Now) -> Result<Option<FetchPosition>, LogError> {
        self.log.dir().check()?;
        let last_fetched_epoch = match self.log.latest_epoch(now)? {
            Some(epoch) => epoch,
            None => {
                // Nothing can show where such a log diverges from the leader's.
                self.truncate(self.high_watermark, Reason::NoLeaderEpoch, now)?;
                -1
            }
        };
        if self.settings.durable() && self.log.flushed_offset() < self.log.log_end_offset() {
            return Ok(None);
        }
        Ok(Some(FetchPosition {
            offset: self.fetch_offset(),
            last_fetched_epoch,
            current_leader_epoch: self.follower().map_or(-1, Follower::leader_epoch),
            log_start: self.log.log_start_offset(),
        }))
    }

    fn take(&mut self, result: &FetchedPartition, now: Now) -> Result<Followed, LogError> {
        let before = self.log.log_end_offset();
        let first = batches(&result.records).next().and_then(Result::ok);
        let straddles =
            first.is_some_and(|(h, _)| h.base_offset < before && h.next_offset() > before);
        if straddles && self.log.intact_end() < before {
            // The end of a lost tail was an estimate, and is no batch boundary.
            let to = self.log.intact_end().max(self.log.log_start_offset());
            self.truncate(to, Reason::LostTail, now)?;
            return Ok(Followed::Moved { bytes: 0 });
        }
        if let Some((header, _)) = first
            && straddles
            && (self.log.is_empty() || before <= result.log_start)
        {
            // Records were deleted out of the middle of the leader's first batch. This log's records
            // at these offsets are deleted too, and may be those of another leader.
            let log_start = self.fetch_offset();
            self.start_anew(
                header.base_offset,
                Some(log_start),
                Reason::LeaderLogStart(log_start),
                now,
            )?;
            return Ok(Followed::Moved { bytes: 0 });
        }
        let next_epoch = first.map_or(result.leader_epoch, |(h, _)| h.partition_leader_epoch);
        if before == result.log_start && self.may_diverge(next_epoch, now)? {
            // The leader has deleted the records that could show a divergence. Producer state from
            // uncommitted batches would outlive them here, and a retry would count as a duplicate.
            let reason = Reason::LeaderLogStart(before);
            if self.is_tiered() {
                // That leads to a restart at the end of the tier, with the producers of its records.
                self.truncate(self.high_watermark, reason, now)?;
            } else {
                self.start_anew(before, None, reason, now)?;
            }
            return Ok(Followed::Moved { bytes: 0 });
        }
        if let Some(follower) = self.follower_mut() {
            follower.is_matched = true;
        }
        // Before the append, after which an unconfirmed log would look confirmed.
        if self.is_tiered() && before == result.log_start {
            self.take_marks(result, now)?;
        }
        if !result.records.is_empty() {
            let epoch_max = self.epoch_max(result.leader_epoch);
            let done = self.log.append_follower(&result.records, epoch_max, now)?;
            self.rolled |= done.is_some_and(|d| d.rolled);
            self.copied(before, now);
        }
        self.take_marks(result, now)?;
        if self.log.log_end_offset() > before {
            return Ok(Followed::Moved { bytes: result.records.len() });
        }
        // A whole batch that was not taken is of an epoch that metadata has yet to report.
        Ok(match first {
            Some(_) => Followed::BackOff(ErrorCode::UnknownLeaderEpoch),
            None => Followed::Same,
        })
    }

    /// Whether nothing confirms the records above the high watermark, if the leader's log continues
    /// in `next_epoch`.
    fn may_diverge(&mut self, next_epoch: LeaderEpoch, now: Now) -> Result<bool, LogError> {
        let end = self.log.log_end_offset();
        // A mirror's leader holds only what its source committed.
        let is_confirmed = self.leads()
            || self.follower().is_some_and(|follower| follower.is_matched)
            || self.high_watermark >= end;
        if is_confirmed {
            return Ok(false);
        }

        let head = self.head().filter(|head| head.has_segments() && head.end() == end);
        let remote_epoch = head.map(|head| head.end_epoch);
        let epoch = self.log.epoch_at(end - 1, now)?;
        Ok(epoch.is_some_and(|epoch| epoch != next_epoch && Some(epoch) != remote_epoch))
    }

    fn take_marks(&mut self, result: &FetchedPartition, now: Now) -> Result<(), LogError> {
        let end = self.log.log_end_offset();
        if !self.leads() {
            self.raise_high_watermark(result.high_watermark.min(end));
        }
        let log_start = result.log_start.min(self.high_watermark).min(end);
        if log_start > self.log.log_start_offset() && !self.keeps_local_copy(result, now)? {
            self.log.delete_below(log_start, Reason::LeaderLogStart(result.log_start), now)?;
            if self.leads() {
                self.log_start_moved();
            }
        }
        Ok(())
    }

    /// Cuts the log where it parts from the leader's.
    fn cut_at(
        &mut self,
        leader: EpochEnd,
        leader_committed: Offset,
        now: Now,
    ) -> Result<Followed, LogError> {
        let own = self.log.end_offset_for(leader.epoch, now)?;
        let (end, epoch) = (self.log.log_end_offset(), self.log.latest_epoch(now)?);
        let to = truncation(leader, own, end);
        if self.outlives(to) {
            return Ok(OUTLIVED);
        }
        if !self.prepare_truncation(to, leader_committed, now)? {
            return Ok(SHORT_LEADER);
        }
        // After a clean change of leaders only an empty epoch is dropped.
        if to < end {
            tracing::info!(
                partition = %self.log.topic_partition(),
                "Truncating to offset {to} (log end offset was {end}): the log diverges from \
                     the leader's, where epoch {} ends at offset {}",
                leader.epoch,
                leader.end,
            );
        }
        self.truncate(to, Reason::Diverged { epoch: leader.epoch, end: leader.end }, now)?;
        if (self.log.log_end_offset(), self.log.latest_epoch(now)?) == (end, epoch) {
            // Retrying at once would get the same response.
            return Ok(Followed::BackOff(ErrorCode::UnknownServerError));
        }
        Ok(Followed::Moved { bytes: 0 })
    }

    fn truncate(&mut self, to: Offset, reason: Reason, now: Now) -> Result<(), LogError> {
        let high_watermark = self.high_watermark;
        self.log.truncate(to, reason, now)?;
        let end = self.fetch_offset();
        if end < high_watermark {
            tracing::warn!(
                partition = %self.log.topic_partition(),
                "Truncated to offset {end}, below the high watermark {high_watermark}",
            );
            self.high_watermark = end;
        }
        self.protected_end = self.protected_end.min(end);
        self.copy_cut(end);
        Ok(())
    }

    fn start_anew(
        &mut self,
        offset: Offset,
        log_start: Option<Offset>,
        reason: Reason,
        now: Now,
    ) -> Result<(), LogError> {
        let done = self.log.truncate_fully(offset, log_start, reason, now);
        self.high_watermark = self.log.log_end_offset().max(self.log.log_start_offset());
        self.copy_cut(self.high_watermark);
        done.map(|_| ())
    }

    /// What becomes of a follower whose log did not do what it should.
    fn stumbled(&mut self, e: &LogError) -> Followed {
        match e {
            LogError::Corrupt(_) | LogError::UnexpectedOffset { .. } => {
                tracing::error!(
                    partition = %self.log.topic_partition(),
                    log_end = self.log.log_end_offset(),
                    "Failed to append records from the leader: {e}",
                );
                Followed::BackOff(ErrorCode::CorruptMessage)
            }
            LogError::Full(_) => {
                tracing::warn!(partition = %self.log.topic_partition(), "{e}");
                Followed::BackOff(ErrorCode::KafkaStorageError)
            }
            _ => {
                self.failed(e);
                Followed::Failed(ErrorCode::KafkaStorageError)
            }
        }
    }

    fn failed(&mut self, e: &LogError) {
        tracing::error!(
            partition = %self.log.topic_partition(),
            "Stopping replication of the partition: {e}"
        );
        if let Some(follower) = self.follower_mut() {
            follower.fail();
        }
    }
}
