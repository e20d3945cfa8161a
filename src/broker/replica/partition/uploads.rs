//! A partition as the driver of the bucket sees it: what is not uploaded and since when, and the
//! log of a restored leader, which is filled from its backup.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use super::Partition;
use crate::{
    base::{Mono, Mutant, Now, Offset, mutant},
    config::tier::TierConfig,
    log::{LogError, Span, gate::Reason},
    record::{batch::batches, retain::placeholder},
    replica::tiered::plan::{Cut, View},
};

/// How finely the age of records that are not uploaded is known, as a part of its limit.
const AGE_STEPS: i64 = 16;
/// That limit, if there is none.
const AGE_MS_DEFAULT: i64 = 3_600_000;

/// A log end above the remote end.
#[derive(Debug, Clone, Copy)]
struct Seen {
    end: Offset,
    /// The records below it have waited since then at most.
    since: Mono,
    /// When the log ended there.
    wall_ms: i64,
}

/// A leader's records that are not in the bucket.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    waiting: VecDeque<Seen>,
    /// The log end when this leader first looked. Nobody knows how long those records have waited.
    inherited: Option<Offset>,
    /// The last log end that the bucket has reached, and when the log ended there.
    complete: Option<(Offset, i64)>,
    cut: Option<Cut>,
}

impl Unsaved {
    /// Notes that the bucket ends at `from`, and the log at `end`. Returns the offset below which
    /// records have waited for `max_age_ms`.
    fn update(&mut self, from: Offset, end: Offset, max_age_ms: i64, now: Now) -> Offset {
        while let Some(saved) = self.waiting.pop_front_if(|seen| seen.end <= from) {
            self.complete = Some((saved.end, saved.wall_ms));
        }
        if end <= from {
            self.complete = Some((end, now.wall_ms));
        }
        let limit = if max_age_ms < 0 { AGE_MS_DEFAULT } else { max_age_ms };
        let is_new =
            |last: &Seen| last.end < end && last.since.after_ms(limit / AGE_STEPS) <= now.mono;
        if end > from && self.waiting.back().is_none_or(is_new) {
            self.waiting.push_back(Seen { end, since: now.mono, wall_ms: now.wall_ms });
        }
        // Two overdue ends are enough, however long the bucket is down: the first, for which an
        // upload is under way, and the last.
        let is_overdue = |seen: &Seen| seen.since.after_ms(limit) <= now.mono;
        while self.waiting.get(2).is_some_and(is_overdue) {
            let since = self.waiting.remove(1).map_or(now.mono, |merged| merged.since);
            self.waiting[1].since = since;
        }
        let inherited = *self.inherited.get_or_insert(end);
        let overdue = self.waiting.iter().take_while(|seen| is_overdue(seen)).last();
        if max_age_ms < 0 { 0 } else { overdue.map_or(0, |seen| seen.end).max(inherited) }
    }

    fn cut_at(&mut self, cut: Cut, now: Now) {
        if self.waiting.back().is_some_and(|last| last.end < cut.end) {
            self.waiting.push_back(Seen { end: cut.end, since: now.mono, wall_ms: now.wall_ms });
        } else if let Some(last) = self.waiting.back_mut() {
            last.wall_ms = now.wall_ms;
        }
        self.cut = Some(cut);
    }
}

/// Nothing expires from an old backup, and nothing is added to it.
const OLD_BACKUP: TierConfig = TierConfig {
    retention_ms: -1,
    retention_bytes: -1,
    local_ms: -1,
    local_bytes: -1,
    copies: false,
    copy_lag_ms: 0,
    copy_lag_bytes: 0,
    max_age_ms: -1,
};

impl Partition {
    /// Whether its configs make it tiered.
    pub(in crate::replica) fn is_uploaded(&self) -> bool {
        self.settings.log.tier.is_some()
    }

    /// The offset below which it may be compacted.
    pub(in crate::replica) fn cleanable_below(&self) -> Offset {
        // A leader of 0.6.0 continues an old backup that is not paused, which must then get every
        // tombstone and marker.
        let running = self.any_head().filter(|head| head.is_backup && !head.is_paused);
        let backed_up = running.map_or(Offset::MAX, |head| head.end());
        self.high_watermark.min(backed_up).min(self.cleanable_for_points())
    }

    /// For how long the oldest record that the bucket lacks has waited. It is 0 only if there is
    /// none, and 1 until the driver's next round has seen it.
    pub(in crate::replica) fn unsaved_ms(&self, now: Mono) -> u64 {
        let oldest = self.tiered.as_ref().and_then(|tiered| tiered.unsaved.waiting.front());
        let age = oldest.map_or(0, |seen| now.since(seen.since).as_millis());
        let saved = self.any_head().map_or(0, |head| head.end()).max(self.log.log_start_offset());
        u64::try_from(age).unwrap_or(0).max(u64::from(self.log.log_end_offset() > saved))
    }

    /// A log end that the bucket has reached, and when the log ended there; `None` on a follower.
    pub(in crate::replica) fn remote_complete(&self, now_ms: i64) -> Option<(Offset, i64)> {
        let head = self.any_head();
        if !self.leads() || !self.is_uploaded() || head.is_some_and(|head| head.is_backup) {
            return None;
        }
        let end = self.log.log_end_offset();
        match end <= head.map_or(0, |head| head.end()) {
            true => Some((end, now_ms)),
            false => self.tiered.as_ref()?.unsaved.complete,
        }
    }

    pub(in crate::replica) fn note_unknown_objects(&mut self, count: u64) {
        self.tiered.get_or_insert_default().unknown_objects = count;
    }

    pub(in crate::replica) fn note_defect(&mut self, defect: Option<String>) {
        self.tiered.get_or_insert_default().defect = defect;
    }

    /// Makes sure that there is a cut above `offset`, if the log ends above it.
    fn cut_above(&mut self, offset: Offset, now: Now) -> Result<(), LogError> {
        let (end, unsaved) =
            (self.log.log_end_offset(), &self.tiered.get_or_insert_default().unsaved);
        if end > offset && unsaved.cut.as_ref().is_none_or(|cut| cut.end <= offset) {
            let cut = Cut { end, snapshot: self.log.snapshot_at_end(now)?.into() };
            self.tiered.get_or_insert_default().unsaved.cut_at(cut, now);
        }
        Ok(())
    }

    /// The local segment that has `from`, with a view whose cut and last stable offset show how
    /// much of it may be uploaded.
    pub(in crate::replica) fn tier_part(
        &mut self,
        from: Offset,
        now: Now,
    ) -> Result<Option<(Span, View)>, LogError> {
        let Some(span) = self.log.spans_from(from, now)?.first().copied() else { return Ok(None) };
        self.cut_above(from, now)?;
        let stable = self.log.last_stable_offset(self.high_watermark, now)?;

        let Some(mut view) = self.leader_view(now)? else { return Ok(None) };
        view.stable = stable;
        Ok(Some((span, view)))
    }

    /// What the leader's driver decides on; `None` for a follower. It first closes the active
    /// segment if that is due for upload.
    pub(in crate::replica) fn leader_view(&mut self, now: Now) -> Result<Option<View>, LogError> {
        let is_elected = self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some());
        let (log, head) = (Arc::clone(&self.settings.log), self.any_head().cloned());
        if !(self.leads() || is_elected) || (!self.is_uploaded() && head.is_none()) {
            return Ok(None);
        }
        let is_backup = head.as_ref().is_some_and(|head| head.is_backup);
        let config = if is_backup { Some(OLD_BACKUP) } else { log.tier };
        let (local_start, log_end) = (self.log.log_start_offset(), self.log.log_end_offset());
        let from = head.as_ref().map_or(0, |head| head.end()).max(local_start);
        let tiered = self.tiered.get_or_insert_default();
        let max_age_ms = config.map_or(-1, |config| config.max_age_ms);
        let overdue_below =
            if is_elected { 0 } else { tiered.unsaved.update(from, log_end, max_age_ms, now) };
        let wanted_start = tiered.wanted_start;
        if overdue_below > from {
            self.cut_above(from, now)?;
        }

        let mut view = View {
            topic: Arc::clone(&self.log.topic_partition().topic),
            leader_epoch: self.leader_epoch,
            garbage_delay_ms: log.file_delete_delay_ms,
            spans: Vec::new(),
            stable: from,
            now_ms: now.wall_ms,
            overdue_below,
            wanted_start,
            is_elected,
            head,
            config,
            local_start,
            log_end,
            from,
            is_held: log.is_held,
            becomes_tiered: is_backup && log.tier.is_some(),
            is_compacted: log.compact,
            high_watermark: self.high_watermark,
            cut: self.tiered.as_ref().and_then(|tiered| tiered.unsaved.cut.clone()),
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

    /// Whether its log is being filled from its backup, which starts at `start` and has its first
    /// batch at `base`.
    fn begin_restored(&mut self, start: Offset, base: Offset, now: Now) -> Result<bool, LogError> {
        let is_filled = self.tiered.as_ref().is_some_and(|tiered| tiered.elected.is_some());
        if is_filled && self.log.log_end_offset() < start && self.log.is_empty() {
            self.log.truncate_fully(base.min(start), Some(start), Reason::TierStart(start), now)?;
            self.high_watermark = start;
        }
        Ok(is_filled)
    }

    /// Appends the batches of `chunk` that are within `offsets`, and that the log lacks.
    pub(in crate::replica) fn append_restored(
        &mut self,
        chunk: &[u8],
        offsets: Range<Offset>,
        now: Now,
    ) -> Result<(), LogError> {
        let from = self.log.log_end_offset().max(offsets.start);
        let (mut skipped, mut len, mut base) = (0, 0, None);
        for (header, _) in batches(chunk).map_while(Result::ok) {
            if header.last_offset() < from {
                skipped += header.size;
            } else if header.next_offset() <= offsets.end {
                (len, base) = (len + header.size, base.or(Some(header.base_offset)));
            }
        }
        if let Some(base) = base
            && self.begin_restored(offsets.start, base, now)?
        {
            let done =
                self.log.append_follower(&chunk[skipped..skipped + len], self.leader_epoch, now)?;
            self.rolled |= done.is_some_and(|done| done.rolled);
        }
        Ok(())
    }

    /// Moves the log end to the end of `offsets`, where the backup has no batches before it. An
    /// empty batch does that: a bare gap would look like a truncated segment.
    pub(in crate::replica) fn skip_restored(
        &mut self,
        offsets: Range<Offset>,
        now: Now,
    ) -> Result<(), LogError> {
        if !self.begin_restored(offsets.start, offsets.start, now)? {
            return Ok(());
        }
        while self.log.log_end_offset() < offsets.end {
            let base_offset = self.log.log_end_offset();
            let delta = (offsets.end - base_offset - 1).min(1 << 30) as i32;
            let batch = placeholder(base_offset, delta, self.log.latest_epoch(now)?.unwrap_or(0));
            if self.log.append_follower(&batch, self.leader_epoch, now)?.is_none() {
                break;
            }
        }
        Ok(())
    }
}
