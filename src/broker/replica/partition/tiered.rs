//! A partition with a remote log. Its local log starts where the local segments do; the head has
//! the log start offset that clients see. Every change of that start goes through the controller,
//! so the two tiers never have a gap: local records are deleted only below the end of a committed
//! head, and only after a read-back (`local_copy`).

use std::sync::Arc;

use super::{
    ApiError, Found, Isolation, Marks, Partition, Reading, local_copy::LocalCopy, uploads::Unsaved,
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mutant, Now, Offset, mutant},
    config::tier::URL,
    log::{Expired, FoundBatch, LogError, ProducerEntry, gate::Reason},
    metadata::{
        PartitionRegistration,
        tiers::{Head, State},
    },
    net::bucket::StoreError,
    replica::tiered::plan::Lag,
    tier::{Aborts, Miss, Remote, Tier},
};

/// What a search returns while it waits for the bucket. It is not sent to clients.
pub(crate) const AWAITS_BUCKET: ErrorCode = ErrorCode::ReplicaNotAvailable;

/// `vltava recover` raises leader epochs by twice as much. Until the next upload, that shows a log
/// which a restart may have kept from being compared with the bucket.
const RECOVERY_EPOCHS_MIN: LeaderEpoch = 50_000;

/// The tiered part of a [`Partition`].
#[derive(Debug, Default)]
pub(in crate::replica) struct Tiered {
    tier: Option<Arc<Tier>>,
    head: Option<Arc<Head>>,
    /// Where the head ended when a recovery unsettled it. The bucket has the records below.
    recovered_end: Offset,
    /// What DeleteRecords has requested.
    pub(super) wanted_start: Offset,
    /// It was elected, and leads once its log continues the remote one.
    pub(super) elected: Option<PartitionRegistration>,
    /// The leader no longer has the records that this follower needs.
    is_left_behind: bool,
    pub(super) unsaved: Unsaved,
    pub(super) local_copy: LocalCopy,
    /// What the last survey has found.
    pub(in crate::replica) unknown_objects: u64,
    pub(in crate::replica) defect: Option<String>,
    /// The missing or corrupt object at which the last attempt to restore it has stopped.
    pub(in crate::replica) restore_defect: Option<String>,
    pub(in crate::replica) lag: Lag,
    /// For each lane of `replica/tiered`, why its last step failed.
    pub(in crate::replica) problems: [Option<String>; 4],
}

fn rejection(miss: Miss) -> ApiError {
    let (code, error) = match miss {
        Miss::Pending => return AWAITS_BUCKET.into(),
        Miss::Failed(e @ (StoreError::Archived(..) | StoreError::Failed(..))) => (AWAITS_BUCKET, e),
        Miss::Failed(e @ StoreError::Missing(_)) => (ErrorCode::KafkaStorageError, e),
        Miss::Failed(e @ StoreError::Corrupt(..)) => (ErrorCode::CorruptMessage, e),
    };
    ApiError { message: Some(error.to_string()), ..code.into() }
}

impl Partition {
    /// The head of its remote log. A backup is no part of the log.
    pub fn head(&self) -> Option<&Arc<Head>> {
        self.any_head().filter(|head| !head.is_backup)
    }

    /// The head of its remote log, or of its backup.
    pub(in crate::replica) fn any_head(&self) -> Option<&Arc<Head>> {
        self.tiered.as_ref()?.head.as_ref()
    }

    /// Takes the head that the metadata has.
    pub fn set_head(&mut self, tier: Option<&Arc<Tier>>, head: Option<Arc<Head>>) {
        if self.any_head() == head.as_ref() {
            return;
        }
        let tiered = self.tiered.get_or_insert_default();
        if let Some(head) = head.as_ref().filter(|head| head.state() == State::Recovered) {
            tiered.recovered_end = head.end();
        }
        (tiered.tier, tiered.head) = (tier.cloned(), head);
        self.readers.wake();
        self.notify_deleted();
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
    pub(crate) fn is_remote(&self, offset: Offset) -> bool {
        self.tiered.is_some() && (self.log_start()..self.log.log_start_offset()).contains(&offset)
    }

    /// This broker's bucket and the head, if some records are only there.
    pub(in crate::replica) fn remote_part(&self) -> Option<(Option<Arc<Tier>>, Arc<Head>)> {
        let head = self.head().filter(|head| head.has_segments())?;
        let tier = self.tiered.as_ref()?.tier.clone();
        self.is_remote(self.log_start()).then(|| (tier, Arc::clone(head)))
    }

    fn remote(&self, from: Offset) -> Result<Remote<'_>, ApiError> {
        // This broker's metadata may be behind its log.
        let head = self
            .head()
            .filter(|head| head.is_settled() && from < head.end())
            .ok_or(AWAITS_BUCKET)?;
        let tier = self.tiered.as_ref().and_then(|tiered| tiered.tier.as_ref());
        let message =
            || Some(format!("The records are in tiered storage, but this broker has no {URL}."));
        let tier = tier.ok_or_else(|| ApiError {
            message: message(),
            ..ErrorCode::KafkaStorageError.into()
        })?;
        let key = (self.log.topic_id().unwrap_or_default(), self.log.topic_partition().partition);
        Ok(Remote { tier, key, head })
    }

    /// A read below the local log. While the bucket is slow or down it finds nothing.
    pub(super) fn read_remote(
        &mut self,
        reading: Reading,
        marks: Marks,
        now: Now,
    ) -> Result<Found, ApiError> {
        let Reading { from, max_bytes, at_least_one, isolation, may_wait } = reading;
        let wants_aborts = isolation == Isolation::ReadCommitted;
        let nothing = Found { aborted: wants_aborts.then(Vec::new), ..Found::nothing(marks) };
        let local_start = self.log.log_start_offset();
        let aborts = Aborts::new(wants_aborts, local_start);
        let read = self.remote(from).and_then(|remote| {
            Ok((
                remote.read(from, (max_bytes, at_least_one), aborts).map_err(rejection)?,
                remote.head.end(),
            ))
        });
        let (mut read, end) = match read {
            Err(rejection) if rejection.code == AWAITS_BUCKET => return Ok(nothing),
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
            if end < local_start || marks.last_stable < read.next {
                return Ok(nothing);
            }
            match self.log.aborted_transactions(may_wait, from, read.next, now) {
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
    ) -> Result<Option<FoundBatch>, ApiError> {
        if !self.is_remote(from) {
            return Ok(None);
        }
        // The offsets up to the local log must all be listed.
        let max = self.remote(self.log.log_start_offset() - 1)?.head.summary().max_timestamp;
        let timestamp = match timestamp {
            None if max < self.log.max_timestamp(now)?.max(0) => return Ok(None),
            timestamp => timestamp.unwrap_or(max),
        };
        self.remote(from)?.batch_for_timestamp(timestamp, from).map_err(rejection)
    }

    /// The offset and epoch for ListOffsets with the timestamp -2, -4, -5 or -6.
    pub(super) fn tier_bound(
        &mut self,
        kind: i64,
        now: Now,
    ) -> Result<(Offset, LeaderEpoch), ApiError> {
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

    /// Applies retention. What only local retention takes is left to the tier's worker, which first
    /// reads it back from the bucket.
    ///
    /// # Errors
    /// As `Log::delete_expired`.
    pub fn delete_expired(&mut self, now: Now) -> Result<Option<Expired>, LogError> {
        // The bucket may have other records at the same offsets, which only the local ones can show.
        if self.is_tiered() && self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some()) {
            return Ok(None);
        }

        let pinned = self.pinned_from(now.mono);
        let start = self.log_start().min(self.high_watermark);
        if start > self.log.log_start_offset() {
            self.log.delete_below(
                start.min(self.log.log_end_offset()),
                Reason::TierStart(start),
                now,
            )?;
        }
        self.mark_expired(now)?;
        let given_up = self.total_retention_end(now)?;
        let limit = match self.head().filter(|head| head.is_settled()) {
            _ if !self.is_tiered() || mutant(Mutant::TierDeletesEarly) => Offset::MAX,
            Some(head) if self.settings.log.tier.is_some() => head.end().min(given_up),
            head => head.map_or(0, |head| head.end()),
        };
        self.log.delete_expired(self.high_watermark.min(limit).min(pinned), now)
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

    /// The bucket has only committed records, so it wins over a log that is shorter or differs.
    fn waits_for_head(&mut self, registration: &PartitionRegistration, now: Now) -> bool {
        let head = self.any_head().filter(|head| !head.is_backup || head.is_restoring);
        let Some(head) = head.cloned().filter(|_| !mutant(Mutant::TierLogWins)) else {
            return false;
        };
        let end = self.log.log_end_offset();
        // Others are not loaded for this, which would slow every start.
        let follows_recovery = head.end_epoch >= 0
            && registration.leader_epoch.saturating_sub(head.end_epoch) >= RECOVERY_EPOCHS_MIN;
        let is_suspect = registration.unclean_epoch().is_some() || follows_recovery;
        self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some())
            || head.state() == State::Recovered
            || end < head.end()
            || (head.is_restoring && self.log.flushed_offset() < head.end())
            || (is_suspect && !head.is_backup && self.diverges(&head, now))
            || (end == head.end()
                && head.has_segments()
                && self.log.open_transactions().next().is_some())
    }

    /// Whether a new leader must wait for the driver of the tier, or of a restore.
    pub(super) fn defers_leading(
        &mut self,
        registration: &PartitionRegistration,
        now: Now,
    ) -> bool {
        let waits = self.load().is_some() || self.waits_for_head(registration, now);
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
            **tiered = Tiered {
                tier: tiered.tier.take(),
                head: tiered.head.take(),
                recovered_end: tiered.recovered_end,
                local_copy: tiered.local_copy.for_next_role(),
                ..Tiered::default()
            };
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
        tiered.elected.is_some() || (skips && self.head().is_some_and(is_short))
    }

    /// Whether the log must be replaced to continue `head`.
    pub(crate) fn must_restart(&mut self, head: &Head, now: Now) -> bool {
        self.awaits_tier() && (self.log.log_end_offset() < head.end() || self.diverges(head, now))
    }

    /// The offset from which the log may have acknowledged records that the bucket lacks.
    fn first_doubtful(&mut self, head: &Head, now: Now) -> Result<Option<Offset>, LogError> {
        if self.log.is_empty() {
            return Ok(None);
        }
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        let epoch = self.log.latest_epoch(now)?.unwrap_or(-1);
        // After an unclean election.
        if end >= head.end() || epoch > head.end_epoch {
            return Ok(Some(start));
        }

        // Old disks and other clusters use the same epochs again.
        let follows_recovery = self.leader_epoch.saturating_sub(epoch) >= RECOVERY_EPOCHS_MIN;
        let from = self.tiered.as_ref().map_or(0, |tiered| tiered.recovered_end).max(start);
        Ok((follows_recovery && from < end).then_some(from))
    }

    /// Replaces the log by an empty one at the end of `head`, where `producers` were known.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub(crate) fn restart_at(
        &mut self,
        head: &Head,
        producers: Vec<(i64, ProducerEntry)>,
        now: Now,
    ) -> Result<(), LogError> {
        if !self.must_restart(head, now) {
            return Ok(());
        }
        if self.follows().is_none()
            && let Some(from) = self.first_doubtful(head, now)?
        {
            self.log.set_aside_from(from, now)?;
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
    pub(crate) fn resume_leading(&mut self, now: Now) -> Result<(), ApiError> {
        if self.load().is_some() {
            return Ok(());
        }
        let Some(head) = self.any_head().cloned() else {
            // An earlier leader has finished the load that this one was waiting for.
            let elected = self.tiered.as_mut().and_then(|tiered| tiered.elected.take());
            elected.inspect(|registration| self.begin_leading(registration, now));
            return Ok(());
        };
        let is_short = match head.is_backup {
            true => head.is_restoring && self.log.log_end_offset() < head.end(),
            false => self.must_restart(&head, now),
        };
        if head.state() == State::Recovered || is_short {
            return Ok(());
        }
        let Some(registration) = self.tiered.as_mut().and_then(|tiered| tiered.elected.take())
        else {
            return Ok(());
        };
        if let Err(rejection) = self.complete_log(&head, now) {
            self.tiered.get_or_insert_default().elected = Some(registration);
            return Err(rejection);
        }
        self.begin_leading(&registration, now);
        Ok(())
    }

    fn complete_log(&mut self, head: &Head, now: Now) -> Result<(), ApiError> {
        if self.log.log_end_offset() == head.end() {
            self.abort_open(now)?;
        }
        // Once the restore has ended, nothing downloads these records again.
        if head.is_restoring {
            self.log.flush(now)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, time::Duration};

    use super::*;
    use crate::{
        base::{NodeId, TopicPartition, Uuid, ports::Fs as _},
        config::tier::TierConfig,
        log::{FileCache, Log, LogConfig, LogDir},
        metadata::tiers::Summary,
        record::Rules,
        replica::{
            brokers::Brokers,
            partition::local_copy::BadSegment,
            quota::ThrottledReplicas,
            settings::{PartitionSettings, Writers},
        },
        testing::{batches::Batch, fs::SimFs},
    };

    /// Has the offsets 0 to 8 of leader epoch 1, each in a segment that local retention would take.
    fn replica() -> Partition {
        let tier = TierConfig {
            retention_ms: -1,
            retention_bytes: -1,
            local_ms: -1,
            local_bytes: 1,
            copies: true,
            copy_lag_ms: 0,
            copy_lag_bytes: 0,
            max_age_ms: -1,
        };
        let config = Arc::new(LogConfig {
            segment_bytes: 200,
            retention_bytes: tier.local_bytes,
            tier: Some(tier),
            ..LogConfig::default()
        });
        let settings = PartitionSettings {
            rules: Rules::default(),
            log: Arc::clone(&config),
            min_insync_replicas: Some(1),
            lag_max: Duration::from_secs(30),
            followers_serve: false,
            writers: Writers::Clients,
            unclean_leader_election: false,
            throttled: ThrottledReplicas::default(),
        };

        let fs = SimFs::new(1);
        fs.create_dir_all(Path::new("/d")).unwrap();
        let dir =
            LogDir::open(Arc::new(fs), Path::new("/d"), Arc::new(FileCache::new(16))).unwrap();
        let id = TopicPartition::new("t", 0);
        let mut log = Log::create(dir.0, id, Some(Uuid([1; 16])), config, Now::default());
        for offset in 0..9 {
            let batch = Batch::of(1, 100, 0).at(offset, 1);
            log.append_follower(&batch.bytes(), 1, Now::default()).unwrap();
        }
        Partition::new(Brokers::new(NodeId(1)), log, Arc::new(settings), 9)
    }

    #[test]
    fn a_bad_remote_segment_is_still_reported_after_a_leader_change() {
        let mut partition = replica();
        let (id, why) = ("id".to_owned(), "corrupt".to_owned());
        partition.set_bad_segment(Some(BadSegment { id, base: 0, why, recheck_at: None }));

        partition.stop_leading();
        assert_eq!(partition.bad_segment().map(|bad| bad.why.as_str()), Some("corrupt"));
        assert!(partition.awaits_read_back(), "the driver clears it after a repair");
    }

    fn recovered_leader() -> PartitionRegistration {
        let registration = PartitionRegistration::new(&[NodeId(1)], &[Uuid::ZERO], &[NodeId(1)]);
        PartitionRegistration { leader_epoch: 100_001, ..registration }
    }

    /// The bucket has the offsets 3 to 6, and the last is of `end_epoch`.
    fn found(end_epoch: LeaderEpoch) -> Arc<Head> {
        let all = Some(Summary::empty(7));
        Arc::new(Head { root: "root".to_owned(), end_epoch, all, ..Head::empty("t", 3, 2) })
    }

    #[test]
    fn local_retention_waits_until_a_recovered_log_was_compared_with_the_bucket() {
        let now = Now::default();
        let mut partition = replica();
        let recovered = Head { state: State::Recovered.into(), ..Head::empty("t", 0, 1) };
        partition.set_head(None, Some(recovered.into()));
        partition.lead(&recovered_leader(), now);

        partition.set_head(None, Some(found(0)));
        partition.delete_expired(now).unwrap();

        assert_eq!(partition.log.log_start_offset(), 0);
        assert!(!partition.awaits_read_back());
        assert!(partition.must_restart(&found(0), now));
    }

    #[test]
    fn a_restored_log_is_synced_before_it_is_served() {
        let now = Now::default();
        let mut partition = replica();
        let all = Some(Summary::empty(12));
        let head = Head { is_backup: true, is_restoring: true, all, ..Head::clone(&found(1)) };
        partition.set_head(None, Some(head.into()));
        partition.lead(&recovered_leader(), now);
        assert!(!partition.leads());

        partition.append_restored(&Batch::of(3, 100, 0).at(9, 1).bytes(), 3..12, now).unwrap();
        partition.resume_leading(now).unwrap();

        assert!(partition.leads());
        assert_eq!(partition.log.flushed_offset(), 12);
    }

    #[test]
    fn a_recovered_log_is_compared_although_the_broker_restarted_after_the_head_was_found() {
        for (end_epoch, leads) in [(0, false), (1, true)] {
            let mut partition = replica();
            partition.set_head(None, Some(found(end_epoch)));

            partition.lead(&recovered_leader(), Now::default());

            assert_eq!(partition.leads(), leads, "{end_epoch}");
        }
    }
}
