//! The local copy of uploaded records. A committed head shows that an upload once succeeded, not that
//! the bucket still has it. So local retention only marks segments as due, and
//! `replica/tiered/trim_driver` deletes each right after it has read the same offsets back.
//!
//! Invariants:
//! - Each replica reads for itself. Nothing here is stored, and only a bad segment outlives the role.
//! - Total retention and DeleteRecords are committed decisions, and need no bucket. They bound the
//!   disk during an outage, as they do while uploads stall.
//!
//! Rejected: a read-back after the upload, which says nothing hours later; a listing, which shows no
//! corruption; and the leader's word, which needs a new format, and is old when a follower acts.

use std::{ops::Range, sync::Arc, time::Duration};

use super::{Partition, follower::FetchedPartition};
use crate::{
    base::{Mono, NodeId, Now, Offset},
    log::{LogConfig, LogError, integrity::read_back::RemoteReadBack},
    metadata::tiers::Head,
    pb::tier::Segment,
    tier::{list::Summarized as _, names},
};

/// Local retention waits at least this long for a follower that starts at the local log start offset.
const FOLLOWER_START_MIN: Duration = Duration::from_secs(30);

/// A remote segment that has failed a read-back.
#[derive(Debug, Clone)]
pub(in crate::replica) struct BadSegment {
    pub(in crate::replica) id: String,
    pub(in crate::replica) base: Offset,
    pub(in crate::replica) why: String,
    /// When to read it again. `None` while only another broker has read it.
    pub(in crate::replica) recheck_at: Option<Mono>,
}

/// A move's new replica downloads what is within the local retention. Older records can still be on
/// the replica that goes, precisely when their object is bad, so the leader reads those.
#[derive(Debug)]
struct MoveCheck {
    partition_epoch: i32,
    unread: Range<Offset>,
}

#[derive(Debug, Default)]
pub(super) struct LocalCopy {
    /// Local retention has found segments to delete.
    is_due: bool,
    bad: Option<BadSegment>,
    /// A read-back has failed since the last survey began.
    has_failed: bool,
    move_check: Option<MoveCheck>,
    /// When a follower was last granted time to start at the local log start offset.
    follower_sent_at: Option<Mono>,
}

impl LocalCopy {
    /// A bad segment is a fact about the bucket, and the next leader may never read it.
    pub(super) fn for_next_role(&mut self) -> Self {
        Self { bad: self.bad.take(), ..Self::default() }
    }
}

/// What the driver is to read back.
#[derive(Debug)]
pub(in crate::replica) struct ReadBackWork {
    pub(in crate::replica) head: Arc<Head>,
    pub(in crate::replica) config: Arc<LogConfig>,
    /// The oldest local segment, if it has expired.
    pub(in crate::replica) expired: Option<Range<Offset>>,
    pub(in crate::replica) for_move: Option<Range<Offset>>,
}

/// Whether a follower has some offsets on its disk.
#[derive(Debug, Clone, Copy)]
pub(in crate::replica) enum FollowerCopy {
    None,
    /// It has them, or is in sync and has yet to say.
    On(NodeId),
    /// It is down, and may have them.
    Down(NodeId),
}

/// Those of `segments` that local retention has not given up, oldest first.
pub(in crate::replica) fn within_local_retention<'a>(
    segments: &'a [Segment],
    config: &LogConfig,
    now_ms: i64,
) -> Vec<&'a Segment> {
    let bytes_max = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
    let mut later_bytes: u64 = segments.iter().map(|segment| segment.sum().bytes).sum();
    let is_expired = |segment: &&Segment| {
        let summary = segment.sum();
        later_bytes -= summary.bytes;
        let age_ms = now_ms.saturating_sub(summary.newest_ms);
        later_bytes >= bytes_max || (0..age_ms).contains(&config.retention_ms)
    };
    segments.iter().skip_while(is_expired).collect()
}

impl Partition {
    fn local_copy(&mut self) -> &mut LocalCopy {
        &mut self.tiered.get_or_insert_default().local_copy
    }

    /// A follower was sent to the local log start offset, and needs several syncs before it fetches
    /// there. Retention pauses for that, but runs at least half the time.
    pub(super) fn grant_follower_time(&mut self, now: Mono) {
        let pause = self.follower_start();
        let sent_at = &mut self.local_copy().follower_sent_at;
        if sent_at.is_none_or(|at| now.since(at) >= pause.saturating_mul(2)) {
            *sent_at = Some(now);
        }
    }

    fn follower_start(&self) -> Duration {
        self.settings.lag_max.max(FOLLOWER_START_MIN)
    }

    fn waits_for_follower(&self, now: Mono) -> bool {
        let sent_at = self.tiered.as_ref().and_then(|tiered| tiered.local_copy.follower_sent_at);
        sent_at.is_some_and(|at| now.since(at) < self.follower_start())
            && self.leader().is_some_and(|leader| leader.isr().len() <= leader.remotes().len())
            && !self.log.dir().is_full()
    }

    /// The oldest local segment, if it is uploaded and beyond the local retention. The log's own plan
    /// has the last word.
    fn first_expired(&mut self, now: Now) -> Result<Option<Range<Offset>>, LogError> {
        let config = Arc::clone(self.log.config());
        let start = self.log.log_start_offset();
        let uploaded = self.head().filter(|head| head.is_settled()).map_or(0, |head| head.end());
        let limit = uploaded.min(self.high_watermark).min(self.pinned_from(now.mono));
        if limit <= start || config.tier.is_none() || self.awaits_tier() || self.log.is_cleaning() {
            return Ok(None);
        }

        let spans = self.log.spans_from(start, now)?;
        let Some((first, later)) = spans.split_first() else { return Ok(None) };
        let later_bytes: u64 = later.iter().map(|span| span.bytes).sum();
        let is_excess = u64::try_from(config.retention_bytes).is_ok_and(|keep| later_bytes >= keep);
        let is_old =
            (0..now.wall_ms.saturating_sub(first.newest_ms)).contains(&config.retention_ms);
        Ok((config.delete && first.end <= limit && (is_excess || is_old))
            .then_some(start..first.end))
    }

    /// The end of the local segments that are past the total retention, and so need no read-back.
    /// The head cannot say so while its list is in a bucket that is down.
    pub(super) fn total_retention_end(&mut self, now: Now) -> Result<Offset, LogError> {
        let start = self.log.log_start_offset();
        let Some(total) = self.log.config().tier else { return Ok(start) };
        let bytes_max = u64::try_from(total.retention_bytes).unwrap_or(u64::MAX);

        let spans = self.log.spans_from(start, now)?;
        let mut later_bytes: u64 = spans.iter().map(|span| span.bytes).sum();
        let expired = spans.iter().take_while(|span| {
            later_bytes -= span.bytes;
            let age_ms = now.wall_ms.saturating_sub(span.newest_ms);
            later_bytes >= bytes_max || (0..age_ms).contains(&total.retention_ms)
        });
        Ok(expired.last().map_or(start, |span| span.end))
    }

    /// Whether this follower keeps the records below its leader's local log, as that leader may never
    /// have read them from the bucket. It keeps none that could have diverged.
    pub(super) fn keeps_local_copy(
        &mut self,
        fetched: &FetchedPartition,
        now: Now,
    ) -> Result<bool, LogError> {
        let head = self.head().filter(|head| head.has_segments() && head.start < fetched.log_start);
        let Some(head) =
            head.cloned().filter(|_| self.log.config().tier.is_some() && !self.leads())
        else {
            return Ok(false);
        };

        let end = fetched.fetch_offset;
        let is_confirmed_by_leader = end > fetched.log_start;
        Ok(is_confirmed_by_leader
            || (end == head.end() && self.log.epoch_at(end - 1, now)? == Some(head.end_epoch)))
    }

    pub(super) fn mark_expired(&mut self, now: Now) -> Result<(), LogError> {
        if self.first_expired(now)?.is_some() {
            self.local_copy().is_due = true;
        }
        Ok(())
    }

    /// Whether the driver has work although this replica may not lead.
    pub(in crate::replica) fn awaits_read_back(&self) -> bool {
        self.tiered.as_ref().is_some_and(|t| t.local_copy.is_due || t.local_copy.bad.is_some())
    }

    pub(in crate::replica) fn read_back_work(
        &mut self,
        now: Now,
    ) -> Result<Option<ReadBackWork>, LogError> {
        let Some(head) = self.head().filter(|head| head.is_settled()).cloned() else {
            self.tiered.iter_mut().for_each(|tiered| tiered.local_copy = LocalCopy::default());
            return Ok(None);
        };
        let expired = if self.local_copy().is_due { self.first_expired(now)? } else { None };
        let is_moving = self.handover.is_some();
        let is_paused = self.waits_for_follower(now.mono);

        let copy = self.local_copy();
        copy.is_due = expired.is_some();
        let expired = expired.filter(|_| !is_paused);
        let unread = copy.move_check.as_ref().map(|check| check.unread.clone());
        let for_move = unread.filter(|unread| is_moving && !unread.is_empty());
        Ok(Some(ReadBackWork { head, config: Arc::clone(self.log.config()), expired, for_move }))
    }

    /// Deletes the segment that was just read back from offset `from` on, if it is still due.
    pub(in crate::replica) fn delete_read_back(
        &mut self,
        from: Offset,
        read_back: RemoteReadBack,
        now: Now,
    ) -> Result<bool, LogError> {
        if self.waits_for_follower(now.mono) {
            return Ok(false);
        }
        let is_covered = self.first_expired(now)?.is_some_and(|due| due.start >= from);
        let is_deleted = is_covered && self.log.delete_read_back(read_back, now)?.is_some();
        self.local_copy().is_due = is_deleted;
        if is_deleted {
            self.log_start_moved();
        }
        Ok(is_deleted)
    }

    pub(in crate::replica) fn bad_segment(&self) -> Option<&BadSegment> {
        self.tiered.as_ref()?.local_copy.bad.as_ref()
    }

    pub(in crate::replica) fn set_bad_segment(&mut self, bad: Option<BadSegment>) {
        let copy = self.local_copy();
        copy.has_failed |= bad.as_ref().is_some_and(|bad| bad.recheck_at.is_some());
        copy.bad = bad;
    }

    pub(in crate::replica) fn take_failed_read_back(&mut self) -> bool {
        std::mem::take(&mut self.local_copy().has_failed)
    }

    /// Takes the object that another broker's `error` names as a hint, which the driver verifies.
    /// The response has no other field for it. Returns whether that is news.
    pub(in crate::replica) fn suspect_segment(&mut self, error: &str) -> bool {
        let named = error.split(['/', ' ']).find_map(names::parse_object);
        let Some((base, id, _)) = named.filter(|_| self.bad_segment().is_none()) else {
            return false;
        };
        let why = error.split_once(". ").map_or(error, |(cause, _fix)| cause);
        let why = format!("a reassignment waits for {why}");
        self.set_bad_segment(Some(BadSegment { id: id.to_string(), base, why, recheck_at: None }));
        true
    }

    /// Whether the bucket was seen to have the expired records that `target` lacks, and that another
    /// replica still has. Starts that check.
    pub(in crate::replica) fn check_move(&mut self, target: NodeId, partition_epoch: i32) -> bool {
        let head = self.head().filter(|head| head.is_settled());
        let Some((head, leader)) = head.zip(self.leader()) else { return true };
        let own = self.log.log_start_offset();
        let known =
            leader.remotes().iter().filter(|r| r.log_start >= 0 && self.brokers.is_alive(r.id));
        let unread = known.map(|r| r.log_start).fold(own, Offset::min).max(head.start)..head.end();
        let kept_from =
            leader.remotes().iter().find(|r| r.id == target).map_or(own, |r| r.log_start);
        if (0..=unread.start).contains(&kept_from) {
            return true;
        }

        let check = &mut self.local_copy().move_check;
        check.take_if(|check| check.partition_epoch != partition_epoch);
        check.get_or_insert(MoveCheck { partition_epoch, unread }).unread.is_empty()
    }

    pub(in crate::replica) fn advance_move_check(&mut self, done: &Range<Offset>) {
        let check = self.local_copy().move_check.as_mut();
        if let Some(check) = check.filter(|check| done.contains(&check.unread.start)) {
            check.unread.start = done.end;
        }
    }

    /// By the followers' last fetches.
    pub(in crate::replica) fn follower_copy(&self, offsets: &Range<Offset>) -> FollowerCopy {
        let mut found = FollowerCopy::None;
        for remote in self.leader().into_iter().flat_map(|leader| leader.remotes()) {
            let overlaps = remote.log_start.max(offsets.start) < remote.log_end.min(offsets.end);
            if overlaps || remote.log_start < 0 {
                // One whose log directory has failed never says what it has, and cannot be elected.
                let will_report =
                    overlaps || self.leader().is_some_and(|l| l.isr().contains(&remote.id));
                if will_report && self.brokers.is_alive(remote.id) {
                    return FollowerCopy::On(remote.id);
                }
                found = FollowerCopy::Down(remote.id);
            }
        }
        found
    }
}
