//! A partition as restore points see it: what compaction and retention must leave for the next
//! point, and the log of a restored leader, which opens once it is filled.

use std::{ops::Range, sync::Arc};

use super::{ApiError, Partition, restore::Restored};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, Mutant, Now, Offset, mutant},
    config::tier::is_never_tiered,
    log::{LogError, gate::Reason},
    metadata::{backup::Load, tiers::Head},
    record::batch::batches,
    replica::settings::Writers,
};

/// The part of a [`Partition`] that concerns points.
#[derive(Debug, Default)]
pub(in crate::replica) struct Backup {
    /// Compaction stays below it: 0 until the newest point is known.
    cleanable_below: Offset,
    /// Retention leaves the segments from this offset on, until that time.
    pin: Option<(Offset, Mono)>,
    saved: Option<Saved>,
    /// Producers are rejected: the broker is stopping and no later point would have their records.
    is_closed: bool,
    load: Option<Arc<Load>>,
    pub(super) restored: Restored,
}

/// What the newest point has of a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Saved {
    /// `None` if it has another log, or lacks an object.
    pub(crate) end: Option<Offset>,
    /// Its age was `age_ms` at that time.
    pub(crate) at: Mono,
    pub(crate) age_ms: u64,
}

/// Where a leader's log begins.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Start {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    /// The records below its end are in the tier.
    pub(crate) head: Option<Arc<Head>>,
    /// Whether the head describes the bucket, and the high watermark is known.
    pub(crate) is_settled: bool,
}

impl Start {
    /// The first offset that a chain must have.
    pub(crate) fn floor(&self) -> Offset {
        self.head.as_ref().map_or(self.offset, |head| head.end().max(self.offset))
    }
}

/// Where a leader's log ends, and how it is compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) high_watermark: Offset,
    pub(crate) log_end: Offset,
    /// Producers may have received acks for the records below it. With `acks=1` it can be
    /// above the high watermark.
    pub(crate) acked_end: Offset,
    /// Whether records with `acks=1` wait above the high watermark, as the ISR is below its minimum.
    pub(crate) has_uncommitted: bool,
    pub(crate) bytes: u64,
    pub(crate) is_compacted: bool,
    /// The cleaner's position.
    pub(crate) cleaned: Offset,
}

/// The offset below which `partition` may be compacted.
#[cfg(feature = "sim")]
#[must_use]
pub fn cleanable_below(partition: &Partition) -> Offset {
    partition.cleanable_below()
}

/// Acknowledges the whole log of `partition` as for `acks=1`. Returns whether it could at once.
#[cfg(feature = "sim")]
pub fn acknowledge(partition: &mut Partition, now: Mono) -> bool {
    let last = partition.log.log_end_offset() - 1;
    partition.await_leader_ack(last, now).is_none()
}

impl Partition {
    /// Whether points are to have its records.
    pub(crate) fn is_in_points(&self) -> bool {
        self.brokers.writes_points()
            && self.settings.writers == Writers::Clients
            && !is_never_tiered(&self.log.topic_partition().topic)
    }

    /// Compaction beyond a point's end would remove a key's only value there, or a tombstone that
    /// no point has yet.
    pub(super) fn cleanable_for_points(&self) -> Offset {
        match self.is_in_points() && !mutant(Mutant::CleanerIgnoresPoints) {
            true => self.backup.as_ref().map_or(0, |backup| backup.cleanable_below),
            false => Offset::MAX,
        }
    }

    fn is_closed(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.is_closed)
    }

    /// Rejects producers from now on. Returns whether it has accepted them so far.
    pub(crate) fn close_for_last_point(&mut self) -> bool {
        !std::mem::replace(&mut self.backup.get_or_insert_default().is_closed, true)
    }

    /// Undoes that, as no point will be written.
    pub(crate) fn reopen_to_producers(&mut self) {
        if let Some(backup) = &mut self.backup {
            backup.is_closed = false;
        }
    }

    /// Fails with the error that producers would get a moment later, and retry.
    pub(super) fn check_last_point(&self) -> Result<(), ErrorCode> {
        if self.is_closed() { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }

    /// The offset from which retention must leave the segments.
    pub(super) fn pinned_from(&self, now: Mono) -> Offset {
        let pin = self.backup.as_ref().and_then(|backup| backup.pin);
        pin.filter(|(_, until)| now < *until).map_or(Offset::MAX, |(from, _)| from)
    }

    /// Keeps the segments from `from` on for a round's upload.
    pub(crate) fn pin(&mut self, from: Offset, until: Mono) {
        self.backup.get_or_insert_default().pin = Some((from, until));
    }

    /// Drops the pin if a round that cut the log at `end` had nothing to upload.
    pub(crate) fn unpin_if_saved(&mut self, end: Offset) {
        if let Some(backup) = &mut self.backup {
            backup.pin.take_if(|(from, _)| end <= *from);
        }
    }

    /// Takes over what a new point has.
    pub(crate) fn note_point(&mut self, cleanable_below: Offset, saved: Saved) {
        let backup = self.backup.get_or_insert_default();
        backup.cleanable_below = cleanable_below;
        backup.pin = None;
        backup.saved = Some(saved);
    }

    /// Stops compaction until the next point, so that the log can be uploaded as it is now.
    pub(crate) fn stop_compaction(&mut self) {
        self.backup.get_or_insert_default().cleanable_below = 0;
        self.log.abort_cleaning();
    }

    /// An upper bound for the age of the oldest record that the newest point lacks.
    pub(in crate::replica) fn unsaved_by_points_ms(&self, now: Mono) -> u64 {
        let saved = self.backup.as_ref().and_then(|backup| backup.saved);
        let end = saved.map_or_else(|| Some(self.log.log_start_offset()), |saved| saved.end);
        if end == Some(self.log.log_end_offset()) {
            return 0;
        }
        let since = |at: Mono| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        saved.map_or(0, |saved| saved.age_ms.saturating_add(since(saved.at))).max(1)
    }

    /// `None` unless it leads. Touches no file.
    pub(crate) fn backup_start(&self) -> Option<Start> {
        let leader = self.leader()?;
        let head = self.head().filter(|head| self.is_tiered() && !head.is_discarded).cloned();
        let offset = head.as_ref().map_or_else(|| self.log.log_start_offset(), |head| head.start);
        let is_settled = leader.epoch_start() <= self.high_watermark
            && head.as_ref().is_none_or(|head| head.is_settled());
        Some(Start { leader_epoch: self.leader_epoch, offset, head, is_settled })
    }

    /// From now on nothing is compacted beyond the end that this returns. Touches no file.
    pub(crate) fn backup_end(&mut self) -> End {
        if let Some(backup) = &mut self.backup {
            // The newest point may be of a longer log.
            backup.cleanable_below = backup.cleanable_below.min(self.high_watermark);
        }
        let log_end = self.log.log_end_offset();
        let needed = self.wanted_isr();
        let is_degraded = self.leader().is_some_and(|led| led.isr().len() < led.min_isr(needed));
        let acked_end = match self.leader() {
            // What is still being replicated is acknowledged before the stop.
            Some(_) if self.is_closed() => log_end,
            Some(leader) => leader.acked_end.min(log_end),
            None => 0,
        };

        End {
            high_watermark: self.high_watermark,
            log_end,
            acked_end,
            has_uncommitted: is_degraded && self.high_watermark < log_end,
            bytes: self.log.size(),
            is_compacted: self.settings.log.compact,
            cleaned: self.log.first_dirty().unwrap_or(0),
        }
    }

    // Restores.

    /// Takes the load that the metadata has.
    pub(in crate::replica) fn set_load(&mut self, load: Option<Arc<Load>>) {
        if let Some(load) = &load {
            self.backup.get_or_insert_default().restored.end = load.end;
        }
        if load.is_some() || self.backup.is_some() {
            self.backup.get_or_insert_default().load = load;
        }
        self.note_restore_space();
    }

    pub(super) fn load(&self) -> Option<&Load> {
        self.backup.as_ref()?.load.as_deref()
    }

    /// The log end, if it is elected and waits for the records from there on. A tiered log must
    /// first have skipped to the end of its head.
    pub(crate) fn awaited_offset(&self) -> Option<Offset> {
        let is_elected = self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some());
        let end = self.log.log_end_offset();
        let continues_tier = self.head().is_none_or(|head| head.end() <= end);
        (is_elected && continues_tier && self.load().is_some()).then_some(end)
    }

    /// Appends the batches of `chunk` that are within `offsets`, and that the log lacks.
    pub(crate) fn append_loaded(
        &mut self,
        chunk: &[u8],
        offsets: Range<Offset>,
        now: Now,
    ) -> Result<(), LogError> {
        if chunk.is_empty() {
            return self.skip_restored(offsets, now);
        }

        // DeleteRecords can leave the start of a tiered log within a batch.
        let end = self.log.log_end_offset();
        let mut headers = batches(chunk).map_while(Result::ok).map(|(header, _)| header);
        let straddling = headers.find(|h| h.base_offset < end && end <= h.last_offset());
        if let Some(header) = straddling.filter(|_| self.log.is_empty()) {
            self.log.truncate_fully(header.base_offset, Some(end), Reason::TierStart(end), now)?;
        }
        self.append_restored(chunk, offsets, now)
    }

    /// Ends the log at the end of `offsets`, durably, and begins to lead.
    pub(crate) fn open_loaded(&mut self, offsets: Range<Offset>, now: Now) -> Result<(), ApiError> {
        if self.awaited_offset().is_none() {
            return Ok(());
        }
        self.skip_restored(offsets.clone(), now)?;
        // An earlier leader may have opened it, so later transactions are live ones.
        if !mutant(Mutant::RestoreLeavesTransactionsOpen) {
            self.abort_open_below(offsets.end, now)?;
        }
        self.log.flush(now)?;

        if let Some(registration) = self.tiered.as_mut().and_then(|tiered| tiered.elected.take()) {
            self.begin_leading(&registration, now);
        }
        Ok(())
    }

    /// The leader epoch, if it leads and all that was loaded is committed and decided.
    pub(crate) fn loaded_epoch(&mut self, now: Now) -> Option<LeaderEpoch> {
        let end = self.load()?.end;
        let stable = match mutant(Mutant::RestoreLeavesTransactionsOpen) {
            true => self.high_watermark,
            false => self.log.last_stable_offset(self.high_watermark, now).ok()?,
        };
        // The high watermark begins at the log start, which the followers have to learn too.
        let is_replicated = end == 0 || self.leader()?.rivals_end(0) >= end;
        (self.leads() && stable >= end && is_replicated).then_some(self.leader_epoch)
    }
}
