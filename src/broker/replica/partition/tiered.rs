//! A partition with a remote log. Its local log starts where the local segments do; the head has
//! the log start offset that clients see. Every change of that start goes through the controller,
//! so the two tiers never have a gap: local records are deleted only below the end of a committed
//! head.

use std::{collections::VecDeque, sync::Arc};

use super::{Found, Isolation, Marks, Partition, Reading, Refusal};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, Mutant, Now, Offset, mutant},
    config::tier::URL,
    log::{Expired, FoundBatch, LogError, ProducerEntry, gate::Reason},
    metadata::{
        PartitionRegistration,
        tiers::{Head, State},
    },
    net::bucket::StoreError,
    replica::tiered::plan::{Lag, View},
    tier::{Miss, Remote, Tier},
};

/// What a search returns while it waits for the bucket. It is not sent to clients.
pub const AWAITS_BUCKET: ErrorCode = ErrorCode::ReplicaNotAvailable;

/// How finely the age of records that are not uploaded is known, as a part of its limit.
const AGE_STEPS: i64 = 16;

/// The tiered part of a [`Partition`].
#[derive(Debug, Default)]
pub(in crate::replica) struct Tiered {
    tier: Option<Arc<Tier>>,
    head: Option<Arc<Head>>,
    /// What DeleteRecords has asked for.
    wanted_start: Offset,
    /// It was elected, and leads once its log continues the remote one.
    elected: Option<PartitionRegistration>,
    /// The leader no longer has the records that this follower needs.
    is_left_behind: bool,
    /// Log ends above the remote end, and when they were seen.
    waiting: VecDeque<(Offset, Mono)>,
    pub(in crate::replica) lag: Lag,
    /// For each lane of `replica/tiered`, why its last step failed.
    pub(in crate::replica) problems: [Option<String>; 3],
}

fn refusal(miss: Miss) -> Refusal {
    let (code, error) = match miss {
        Miss::Pending => return AWAITS_BUCKET.into(),
        Miss::Failed(e @ StoreError::Failed(..)) => (AWAITS_BUCKET, e),
        Miss::Failed(e @ StoreError::Missing(_)) => (ErrorCode::KafkaStorageError, e),
        Miss::Failed(e @ StoreError::Corrupt(..)) => (ErrorCode::CorruptMessage, e),
    };
    Refusal { message: Some(error.to_string()), ..code.into() }
}

impl Partition {
    /// The head of its remote log.
    pub fn head(&self) -> Option<&Arc<Head>> {
        self.tiered.as_ref()?.head.as_ref()
    }

    /// Takes the head that the metadata has.
    pub fn set_head(&mut self, tier: Option<&Arc<Tier>>, head: Option<Arc<Head>>) {
        if self.head() == head.as_ref() {
            return;
        }
        let tiered = self.tiered.get_or_insert_default();
        (tiered.tier, tiered.head) = (tier.cloned(), head);
        self.readers.wake();
        self.tell_deleted();
    }

    /// Whether records below the local log may be in the bucket.
    fn has_remote(&self) -> bool {
        self.head().is_some_and(|head| head.has_segments() || !head.is_settled())
    }

    /// Whether the log start offset is the head's to change.
    pub(super) fn is_tiered(&self) -> bool {
        self.settings.log.tier.is_some() || self.has_remote()
    }

    /// The log start offset over both tiers.
    pub fn log_start(&self) -> Offset {
        let local = self.log.log_start_offset();
        match self.head() {
            Some(head) if self.is_tiered() && !mutant(Mutant::TierStartIsLocal) => head.start,
            Some(head) => head.start.min(self.log.log_end_offset()).max(local),
            None => local,
        }
    }

    /// Whether a read from `offset` goes to the bucket.
    pub fn is_remote(&self, offset: Offset) -> bool {
        self.tiered.is_some() && (self.log_start()..self.log.log_start_offset()).contains(&offset)
    }

    fn remote(&self, from: Offset) -> Result<Remote<'_>, Refusal> {
        // This broker's metadata may be behind its log.
        let head = self
            .head()
            .filter(|head| head.is_settled() && from < head.end())
            .ok_or(AWAITS_BUCKET)?;
        let tier = self.tiered.as_ref().and_then(|tiered| tiered.tier.as_ref());
        let message =
            || Some(format!("The records are in tiered storage, but this broker has no {URL}."));
        let tier = tier
            .ok_or_else(|| Refusal { message: message(), ..ErrorCode::KafkaStorageError.into() })?;
        let key = (self.log.topic_id().unwrap_or_default(), self.log.topic_partition().partition);
        Ok(Remote { tier, key, head })
    }

    /// A read below the local log. While the bucket is slow or down it finds nothing.
    pub(super) fn read_remote(
        &mut self,
        reading: Reading,
        marks: Marks,
        now: Now,
    ) -> Result<Found, Refusal> {
        let Reading { from, max_bytes, at_least_one, isolation, may_wait } = reading;
        let wants_aborts = isolation == Isolation::ReadCommitted;
        let nothing = Found { aborted: wants_aborts.then(Vec::new), ..Found::nothing(marks) };
        let read = self.remote(from).and_then(|remote| {
            Ok((
                remote.read(from, (max_bytes, at_least_one), wants_aborts).map_err(refusal)?,
                remote.head.end(),
            ))
        });
        let (mut read, end) = match read {
            Err(refusal) if refusal.code == AWAITS_BUCKET => return Ok(nothing),
            read => read?,
        };
        if read.bytes == 0 {
            let goes_on = read.next > from && read.next <= marks.log_end;
            return if goes_on {
                self.read_if(Reading { from: read.next, ..reading }, now)
            } else {
                Ok(nothing)
            };
        }
        if read.needs_local_aborts {
            if end < self.log.log_start_offset() || marks.last_stable < read.next {
                return Ok(nothing);
            }
            match self.log.aborted_transactions(may_wait, end, read.next, now) {
                Err(LogError::Cold(slice)) => return Ok(Found { cold: Some(slice), ..nothing }),
                local => read.aborted.extend(local?),
            }
        }
        read.aborted.sort_unstable_by_key(|txn| (txn.first_offset, txn.producer_id));
        read.aborted.dedup();
        let aborted = wants_aborts.then_some(read.aborted);
        Ok(Found {
            slices: read.slices,
            len: read.bytes,
            available: usize::MAX,
            aborted,
            ..nothing
        })
    }

    /// The first batch from `from` on with at least `timestamp`, if it is only in the bucket. The
    /// highest of both tiers for `None`.
    pub(super) fn remote_batch(
        &mut self,
        timestamp: Option<i64>,
        from: Offset,
        now: Now,
    ) -> Result<Option<FoundBatch>, Refusal> {
        if !self.is_remote(from) {
            return Ok(None);
        }
        // The offsets up to the local log must all be listed.
        let max = self.remote(self.log.log_start_offset() - 1)?.head.summary().max_timestamp;
        let timestamp = match timestamp {
            None if max < self.log.max_timestamp(now)?.max(0) => return Ok(None),
            timestamp => timestamp.unwrap_or(max),
        };
        self.remote(from)?.batch_for_timestamp(timestamp, from).map_err(refusal)
    }

    /// The offset and epoch for ListOffsets with the timestamp -2, -4, -5 or -6.
    pub(super) fn tier_bound(
        &mut self,
        kind: i64,
        now: Now,
    ) -> Result<(Offset, LeaderEpoch), Refusal> {
        let (start, head) = (self.log_start(), self.head().cloned());
        if kind != -4 && head.as_ref().is_some_and(|head| !head.is_settled()) {
            return Err(AWAITS_BUCKET.into());
        }
        let head = head.filter(|head| head.has_segments());
        let (offset, known) = match (kind, head) {
            (-2, head) => (start, head.map_or(-1, |head| head.start_epoch)),
            (-4, _) => (start.max(self.log.log_start_offset()), -1),
            (-5, Some(head)) => return Ok((head.end() - 1, head.end_epoch)),
            (-6, Some(head)) => (head.end(), -1),
            (-6, None) if self.settings.log.tier.is_some() && start < self.log.log_end_offset() => {
                (start, -1)
            }
            _ => return Ok((-1, -1)),
        };
        Ok((offset, self.log.epoch_at(offset, now)?.unwrap_or(known)))
    }

    /// DeleteRecords: the driver is to move the head's start.
    pub(super) fn want_start(&mut self, offset: Offset) {
        let tiered = self.tiered.get_or_insert_default();
        tiered.wanted_start = tiered.wanted_start.max(offset);
    }

    /// Applies local retention, but only to what is uploaded or below the log start.
    ///
    /// # Errors
    /// As `Log::delete_expired`.
    pub fn delete_expired(&mut self, now: Now) -> Result<Option<Expired>, LogError> {
        let start = self.log_start().min(self.high_watermark);
        if start > self.log.log_start_offset() {
            self.log.delete_below(
                start.min(self.log.log_end_offset()),
                Reason::TierStart(start),
                now,
            )?;
        }
        let uploaded = match self.head().filter(|head| head.is_settled()) {
            _ if !self.is_tiered() || mutant(Mutant::TierDeletesEarly) => Offset::MAX,
            head => head.map_or(0, |head| head.end()),
        };
        self.log.delete_expired(self.high_watermark.min(uploaded), now)
    }

    /// Whether the log has other records than the bucket at the remote end.
    fn diverges(&mut self, head: &Head, now: Now) -> bool {
        let has_it = head.has_segments()
            && (self.log.log_start_offset()..self.log.log_end_offset()).contains(&(head.end() - 1));
        has_it
            && self
                .log
                .epoch_at(head.end() - 1, now)
                .is_ok_and(|e| e.is_some_and(|e| e != head.end_epoch))
    }

    /// Whether a new leader must wait for the driver. The bucket has only committed records, so it
    /// wins over a log that is shorter or differs.
    pub(super) fn defers_leading(
        &mut self,
        registration: &PartitionRegistration,
        now: Now,
    ) -> bool {
        let Some(head) = self.head().cloned().filter(|_| !mutant(Mutant::TierLogWins)) else {
            return false;
        };
        let end = self.log.log_end_offset();
        // Others are not loaded for this, which would slow every start.
        let is_suspect = registration.unclean_epoch().is_some();
        let waits = self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some())
            || head.state() == State::Recovered
            || end < head.end()
            || (is_suspect && self.diverges(&head, now))
            || (end == head.end()
                && head.has_segments()
                && self.log.open_transactions().next().is_some());
        if waits {
            self.stop_leading();
            self.leader_epoch = registration.leader_epoch;
            self.tiered.get_or_insert_default().elected = Some(registration.clone());
        }
        waits
    }

    /// The role ends.
    pub(super) fn leave_tier_role(&mut self) {
        if let Some(tiered) = &mut self.tiered {
            **tiered =
                Tiered { tier: tiered.tier.take(), head: tiered.head.take(), ..Tiered::default() };
        }
    }

    /// The leader has responded with OFFSET_MOVED_TO_TIERED_STORAGE.
    pub(super) fn fall_behind(&mut self) {
        self.tiered.get_or_insert_default().is_left_behind = true;
    }

    /// Whether it neither leads nor fetches until [`Partition::restart_at`]. An empty replica skips
    /// all that is uploaded (KIP-1023).
    pub fn awaits_tier(&self) -> bool {
        let Some(tiered) = &self.tiered else { return false };
        let is_short = |head: &Arc<Head>| {
            head.has_segments() && head.is_settled() && self.log.log_end_offset() < head.end()
        };
        let skips = self.follows().is_some() && (tiered.is_left_behind || self.log.is_empty());
        tiered.elected.is_some() || (skips && tiered.head.as_ref().is_some_and(is_short))
    }

    /// Whether the log must be replaced to continue `head`.
    pub fn must_restart(&mut self, head: &Head, now: Now) -> bool {
        self.awaits_tier() && (self.log.log_end_offset() < head.end() || self.diverges(head, now))
    }

    /// Replaces the log by an empty one at the end of `head`, where `producers` were known.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn restart_at(
        &mut self,
        head: &Head,
        producers: Vec<(i64, ProducerEntry)>,
        now: Now,
    ) -> Result<(), LogError> {
        if !self.must_restart(head, now) {
            return Ok(());
        }
        // Only an unclean election leaves acknowledged records that the bucket lacks.
        if !self.log.is_empty()
            && self.follows().is_none()
            && (self.log.log_end_offset() >= head.end()
                || self.log.latest_epoch(now)? > Some(head.end_epoch))
        {
            self.log.set_aside_from(self.log.log_start_offset(), now)?;
        }
        let (partition, end) = (self.log.topic_partition(), self.log.log_end_offset());
        let at = head.end();
        tracing::info!(%partition, "Skipping from offset {end} to {at}, the end of tiered storage");
        let producers = if mutant(Mutant::TierSnapshotSkipped) { Vec::new() } else { producers };
        let done = self.log.start_with(head.end(), producers, now);
        self.high_watermark = self.log.log_end_offset();
        self.tiered.get_or_insert_default().is_left_behind = false;
        done
    }

    /// Begins to lead if it was elected, and its log continues the remote one. Transactions that
    /// are open at the remote end have lost their markers.
    ///
    /// # Errors
    /// A marker cannot be written.
    pub fn resume_leading(&mut self, now: Now) -> Result<(), Refusal> {
        let Some(head) = self.head().cloned() else { return Ok(()) };
        if head.state() == State::Recovered || self.must_restart(&head, now) {
            return Ok(());
        }
        let Some(registration) = self.tiered.as_mut().and_then(|tiered| tiered.elected.take())
        else {
            return Ok(());
        };
        if self.log.log_end_offset() == head.end()
            && let Err(refusal) = self.abort_open(now)
        {
            self.tiered.get_or_insert_default().elected = Some(registration);
            return Err(refusal);
        }
        self.begin_leading(&registration, now);
        Ok(())
    }

    /// What the leader's driver decides on; `None` for a follower. It first closes the active
    /// segment if that is due for upload.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn tier_view(&mut self, now: Now) -> Result<Option<View>, LogError> {
        let is_elected = self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some());
        let (config, head) = (self.settings.log.tier, self.head().cloned());
        if !(self.leads() || is_elected) || (config.is_none() && head.is_none()) {
            return Ok(None);
        }
        let (local_start, log_end) = (self.log.log_start_offset(), self.log.log_end_offset());
        let from = head.as_ref().map_or(0, |head| head.end()).max(local_start);
        let tiered = self.tiered.get_or_insert_default();
        let max_age_ms = config.map_or(-1, |config| config.max_age_ms);
        tiered.waiting.retain(|(end, _)| *end > from && max_age_ms >= 0);
        let (seen, at) = tiered.waiting.back().copied().unwrap_or((from, Mono(0)));
        if log_end > seen
            && (seen == from || at.after_ms(max_age_ms / AGE_STEPS) <= now.mono)
            && max_age_ms >= 0
        {
            tiered.waiting.push_back((log_end, now.mono));
        }
        // One overdue end is enough, however long the bucket is down.
        while tiered.waiting.get(1).is_some_and(|(_, at)| at.after_ms(max_age_ms) <= now.mono) {
            tiered.waiting.pop_front();
        }
        let overdue = tiered.waiting.front().filter(|(_, at)| at.after_ms(max_age_ms) <= now.mono);
        let mut view = View {
            topic: Arc::clone(&self.log.topic_partition().topic),
            overdue_below: overdue.map_or(0, |(end, _)| *end),
            wanted_start: tiered.wanted_start,
            is_elected,
            leader_epoch: self.leader_epoch,
            garbage_delay_ms: self.settings.log.file_delete_delay_ms,
            is_held: self.settings.log.is_held,
            spans: Vec::new(),
            stable: from,
            head,
            config,
            local_start,
            log_end,
            from,
            now_ms: now.wall_ms,
        };
        if from < log_end && !is_elected {
            view.stable = if mutant(Mutant::TierUploadsUnstable) {
                log_end
            } else {
                self.log.last_stable_offset(self.high_watermark, now)?
            };
            view.spans = self.log.spans_from(from, now)?;
        }
        if view.closes_active() {
            match self.log.close_active(now) {
                Err(LogError::Full(_)) => {}
                done => {
                    (self.rolled, view.spans) =
                        (true, done.and_then(|()| self.log.spans_from(from, now))?)
                }
            }
        }
        self.tiered.get_or_insert_default().lag.update(&view, now.mono);
        Ok(Some(view))
    }
}
