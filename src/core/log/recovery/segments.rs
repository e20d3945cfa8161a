//! Opening the segment files of a log, and finding out which are missing.

use std::{collections::BTreeMap, ops::Range};

use super::{
    epoch_evidence::{SUSPECT_RISE, fill_gaps, runs_in},
    leftovers::Files,
};
use crate::{
    base::{Now, Offset},
    log::{
        checkpoint::CHECKPOINT_BYTES_MAX,
        error::LogError,
        log::{Log, Presence, SegmentPaths},
        names,
        segment::{
            Segment,
            holes::{self, Hole, Taint},
        },
    },
};

/// More offsets than one batch has.
const BATCH_OFFSETS_MAX: Offset = 1 << 24;

impl Log {
    /// Opens the segments. The derived files of those that end at or below `trusted_below` are
    /// checked against their summaries, and rebuilt where they differ.
    pub(super) fn open_segments(
        &mut self,
        files: &BTreeMap<Offset, Files>,
        trusted_below: Offset,
        now: Now,
    ) -> Result<(), LogError> {
        let all = files.iter().map(|(base, files)| (*base, *files));
        let (files, orphans): (BTreeMap<Offset, Files>, BTreeMap<Offset, Files>) =
            all.partition(|(_, files)| files.log.is_some());
        // Beside records, an empty epoch file is only outdated: a flush writes it.
        self.integrity.was_emptied &= files.values().all(|files| files.log == Some(0));

        self.segments.clear();
        if let Some((from, first)) =
            self.expected_start(files.keys().next().copied()).zip(files.keys().next())
            && from < *first
        {
            let base = self.lost_base(from);
            let lost = self.placeholder(base..*first, now)?;
            self.segments.push(lost);
        }
        let (mut rebuild, mut bases) = (Vec::new(), files.keys().copied().skip(1));
        for (base, files) in &files {
            let next = bases.next();
            let trusted = next.unwrap_or(Offset::MAX) <= trusted_below;
            let (segment, indexed) = self.open_segment(*base, files, next, trusted, now)?;
            if trusted && !indexed {
                rebuild.push(self.segments.len());
            }
            let gap = segment.next.zip(next).filter(|(own, next)| own < next);
            self.segments.push(segment);
            if let Some((from, to)) = gap {
                let lost = self.placeholder(from..to, now)?;
                self.segments.push(lost);
            }
        }

        // Only now, so that a start that is interrupted leaves the next one the signs of a loss.
        for base in orphans.into_keys() {
            if self.segments.binary_search_by_key(&base, |s| s.base).is_err() {
                self.remove(&names::file(base, names::INDEX))?;
                self.remove(&names::file(base, names::CORRUPT))?;
            }
        }

        // The active segment's end is not known yet: the caller scans it.
        if let Some(at) = rebuild.pop_if(|at| self.segments[*at].next.is_none()) {
            self.segments[at].suspect = true;
            self.segments[at].txns_stale = false;
        }
        // First, as a missing offset index may be the only sign that they are missing too.
        self.rebuild_txn_indexes()?;
        for at in rebuild {
            self.segments[at]
                .rebuild_indexes(SegmentPaths::of(&self.dir, &self.tp), &self.config)?;
            self.note_rebuilt(&names::file(self.segments[at].base, names::INDEX));
            self.closed_unsynced = true;
        }
        Ok(())
    }

    /// A segment, and whether its indexes can be used.
    fn open_segment(
        &mut self,
        base: Offset,
        files: &Files,
        next: Option<Offset>,
        trusted: bool,
        now: Now,
    ) -> Result<(Segment, bool), LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let mut segment = Segment::found(base, files.log.unwrap_or(0), now.wall_ms);
        (segment.next, segment.deleted_below) = (next, self.log_start);
        // Kafka's cleaner leaves gaps between segments. Above the recovery point one is accepted only
        // where the cleaner has been: elsewhere a power cut is the likelier cause.
        segment.may_have_gaps = match next {
            Some(next) if !trusted => next <= self.first_dirty.unwrap_or(0),
            _ => self.config.compact || self.first_dirty.is_some(),
        };
        if files.txn_index {
            segment.with_txns();
        }
        let sizes = files.index.zip(files.time_index);
        let mut indexed = sizes.is_some_and(|(index, time)| segment.with_indexes(index, time));
        let has_summary = files.summary && (trusted || next.is_some());
        let summary = if has_summary { segment.read_summary(paths)? } else { None };
        // A power cut that tears the summary may also take the manifest.
        let had_summary = self.integrity.expected.summarized || (has_summary && summary.is_none());
        let may_have_had_holes =
            summary.as_ref().map_or(had_summary, |s| !s.contents.complete || s.txn_sum.is_none());
        segment.may_be_tainted = may_have_had_holes && !files.corrupt;
        match summary {
            Some(summary)
                if summary.size == segment.size
                    && next.is_none_or(|next| summary.contents.end <= Some(next)) =>
            {
                indexed &= sizes == Some(summary.index_bytes);
                segment.txn_sum = summary.txn_sum;
                segment.snapshot = summary.snapshot;
                segment.adopt(summary.contents, summary.max);
                match (summary.next, next) {
                    (Some(own), Some(next)) if trusted && own > base => {
                        segment.next = Some(own.min(next))
                    }
                    (own, Some(next)) if own != Some(next) && segment.contents.end < Some(next) => {
                        segment.contents.add_unknown(next)
                    }
                    _ => {}
                }
            }
            Some(_) if self.integrity.expected.foreign => paths.remove(base, names::SUMMARY)?,
            // The file is not the one that was closed, so it must prove that it is complete.
            Some(summary) => {
                (segment.contents.end, indexed) = (next, false);
                // An older version of the file may have records that were truncated since.
                let is_current = trusted || self.integrity.expected.writes_survived;
                if is_current && next.is_some() && summary.next == next {
                    let offsets = base..next.unwrap_or(base);
                    segment.contents.epochs = match summary.contents.complete {
                        true => fill_gaps(&summary.contents.epochs, &self.epochs, &offsets),
                        false => summary.contents.epochs,
                    };
                }
            }
            None => {}
        }
        // Whatever removed the summary may have removed the transaction index too.
        let lost_summary = trusted && had_summary && segment.txn_sum.is_none();
        indexed &= !(lost_summary && next.is_none());
        segment.txns_stale = lost_summary || (trusted && !indexed && segment.txn_sum.is_none());
        // Without a summary, no neighbour bounds the epoch of a closed segment's last batch.
        if next.is_some() {
            segment.epoch_max = self.epochs.latest().unwrap_or(0).saturating_add(SUSPECT_RISE - 1);
        }
        if files.corrupt {
            let by_metadata = next.and(self.integrity.expected.epoch_max);
            segment.epoch_max = by_metadata.unwrap_or(segment.epoch_max);
            let text =
                self.dir.read_text(&paths.path(base, names::CORRUPT), CHECKPOINT_BYTES_MAX)?;
            let known = text.as_deref().and_then(holes::parse);
            if known.is_none() {
                indexed = false;
                segment.may_be_tainted = true;
                // Recovery indexes the others. A walk before that would take a torn write for a hole.
                segment.txns_stale |= trusted;
            }
            let mut known = known.unwrap_or_default();
            // Snapshots that were taken while a restored segment was missing lack its producers.
            if let Some(next) = next
                && known.iter().any(|h| h.taint == Taint::Producers && h.offsets.start >= next)
            {
                let snapshots = self.snapshots()?;
                snapshots
                    .iter()
                    .filter(|at| **at > next)
                    .try_for_each(|at| paths.remove(*at, names::SNAPSHOT))?;
            }
            for hole in &mut known {
                hole.offsets = hole.offsets.start.max(base)
                    ..hole.offsets.end.min(next.unwrap_or(Offset::MAX / 2));
            }
            // Without a summary, a lost end must still not pass for compaction.
            if known.last().is_some_and(|h| !h.offsets.is_empty() && Some(h.offsets.end) == next) {
                segment.contents.end = segment.contents.end.or(next);
            }
            // Nor may a scrub clear batches that only the summary had refuted.
            if segment.contents.epochs.is_empty() {
                let refuted = known.iter().filter(|h| h.has_wrong_epoch());
                let runs = refuted.flat_map(|h| runs_in(&self.epochs, &h.offsets));
                runs.for_each(|run| segment.contents.add_run(run));
            }
            segment.set_holes(paths, known)?;
            if segment.holes().is_empty() {
                paths.remove(base, names::CORRUPT)?;
            }
        }
        if !segment.contents.complete {
            self.integrity.outline.complete(&mut segment, self.integrity.expected.end);
        }
        Ok((segment, indexed))
    }

    /// The offset from which segments should exist, if they do from `first_base`; `None` if that is
    /// unknown.
    fn expected_start(&self, first_base: Option<Offset>) -> Option<Offset> {
        // A power cut may have taken the manifest. The marker moves before every deletion, so it
        // needs no other sign of a loss. It comes first: a log that has lost its directory knows
        // only its last epochs until the repair.
        let marked = self.integrity.start_marker.map(|(_, start)| start);
        let fallback =
            marked.or_else(|| self.epochs.first().filter(|_| self.integrity.lost_first_segment));
        // In a copy, retention may have come between the marker or an index and the segment.
        let fallback = fallback.filter(|_| !self.dir.is_copy());
        let start = self.integrity.expected.start.or(fallback)?.max(self.log_start);
        // The epochs also show deletions by a broker that does not move the marker. They are
        // weak evidence: they begin late as well where the first batches were compacted or corrupt.
        // So they count only if they explain all that is missing.
        let explains_all = |start: &Offset| first_base.is_some_and(|base| base <= *start);
        // Such a broker can also leave an index behind, so that only counts beside a manifest.
        let is_recorded = self.integrity.expected.start.is_some();
        let is_loss =
            self.integrity.lost_holes || (self.integrity.lost_first_segment && is_recorded);
        // Kafka keeps no epoch for a log that it has emptied.
        let emptied_at = first_base.filter(|_| self.integrity.was_emptied && !is_recorded);
        let by_epochs = self.epochs.first().or(emptied_at);
        let by_epochs = by_epochs.filter(|_| !is_loss).filter(explains_all);
        Some(
            start
                .max(self.integrity.start_marker.unwrap_or_default().1)
                .max(by_epochs.unwrap_or(0)),
        )
    }

    /// The base for a lost first segment of a log that starts at `start`, which may be inside a batch.
    fn lost_base(&mut self, start: Offset) -> Offset {
        self.log_start = start;
        self.integrity.start_marker.unwrap_or_default().0.max(start - BATCH_OFFSETS_MAX).min(start)
    }

    /// An empty segment that stands for lost ones.
    pub(in crate::log) fn placeholder(
        &mut self,
        offsets: Range<Offset>,
        now: Now,
    ) -> Result<Segment, LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let taint = if self.integrity.lost_holes { Taint::Producers } else { Taint::None };

        // The hole is recorded first: an empty file alone passes for a torn write or compaction.
        let mut lost = Segment::found(offsets.start, 0, now.wall_ms);
        lost.deleted_below = self.log_start;
        lost.add_hole(paths, Hole { taint, ..Hole::missing(offsets.clone(), 0) })?;

        let mut segment = Segment::create(paths, offsets.start, &self.config, now.wall_ms)?;
        (segment.next, segment.deleted_below) = (Some(offsets.end), self.log_start);
        segment.contents.add_unknown(offsets.end);
        segment.inherit_holes(&mut lost);
        segment.txns_stale = true;
        segment.seal(paths)?;
        self.entries_changed = self.entries_changed.wrapping_add(1);
        Ok(segment)
    }

    /// Records a lost tail as a hole and starts a segment behind it. The log end offset must not go
    /// back: offsets would be assigned twice, and followers would truncate their copies.
    pub(super) fn restore_end(&mut self, now: Now) -> Result<(), LogError> {
        self.presence = Presence::Loaded;
        let first_base = self.segments.first().map(|s| s.base);
        let start = self.expected_start(first_base).unwrap_or(self.log_start);
        let end = self.integrity.expected.end;
        if self.segments.is_empty() && start < end {
            // On a full disk, writing the topic id again would empty its file.
            if self.topic_id.is_none() || self.dir.topic_id(&self.tp)? != self.topic_id {
                self.ensure_dir()?;
            }
            self.end = self.lost_base(start);
            self.begin(self.end, now)?;
        }
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let Some(last) = self.segments.last_mut() else { return Ok(()) };
        if self.end.max(start) < end {
            let trailing = last.holes().last().filter(|h| h.offsets.end == self.end);
            let hole =
                Hole::missing(trailing.map_or(self.end, |h| h.offsets.start)..end, last.size);
            last.note_hole(&hole);
            last.add_hole(paths, hole)?;
            self.end = end;
        }
        if last.holes().last().is_some_and(|h| h.offsets.end == self.end) {
            last.next = Some(self.end);
            last.epoch_max = self.integrity.expected.epoch_max.unwrap_or(i32::MAX);
            last.seal(paths)?;
            self.segments.push(Segment::create(paths, self.end, &self.config, now.wall_ms)?);
        }
        Ok(())
    }
}
