//! What tiered storage needs of a log: the segments that are not uploaded yet, what goes with them,
//! and a new start where the remote segments end.

use super::{Log, SegmentPaths, retention::newest_ms};
use crate::{
    base::{LeaderEpoch, Now, Offset},
    log::{
        LogError,
        epochs::Epochs,
        gate::Reason,
        names,
        producers::{Producers, snapshot},
        segment::holes::Taint,
    },
};

/// The largest [`names::KAFKA_EPOCHS`] that is read.
const EPOCHS_BYTES_MAX: u64 = 64 << 20;

/// A segment, or its part from some offset on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The offset after its last record.
    pub end: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
    /// The time from which retention counts.
    pub newest_ms: i64,
    /// Whether it still takes appends.
    pub is_active: bool,
}

/// An aborted transaction: its producer id, first offset, marker, and the last stable offset then.
pub type AbortEntry = [i64; 4];

impl Log {
    /// As [`Log::read_if`] with at least one batch, but also below the log start while the segment is
    /// there. A backup has the log as of its cut, which a DeleteRecords may follow.
    ///
    /// # Errors
    /// As there.
    pub fn read_retained(
        &mut self,
        may_wait: bool,
        offsets: std::ops::Range<Offset>,
        max_bytes: usize,
        now: Now,
    ) -> Result<super::read::ReadSlices, LogError> {
        self.dir.check()?;
        self.load(now)?;
        let first = self.segments.first().map_or(self.log_start, |segment| segment.base);
        if !(first.min(self.log_start)..=self.end).contains(&offsets.start) {
            return Err(self.out_of_range(offsets.start));
        }
        self.read_stored(
            offsets.start,
            super::read::Limits::new(offsets.end, max_bytes, true, may_wait),
            &mut super::verified::Cursor::default(),
            now,
        )
    }

    /// The segments that have offsets from `from` on.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn spans_from(&mut self, from: Offset, now: Now) -> Result<Vec<Span>, LogError> {
        if from >= self.end {
            return Ok(Vec::new());
        }
        self.load(now)?;
        let (first, count) = (self.segment_at(from).unwrap_or(0), self.segments.len());
        let (paths, mut spans) = (SegmentPaths::of(&self.dir, &self.tp), Vec::new());
        for at in first..count {
            let end = self.segments.get(at + 1).map_or(self.end, |next| next.base);
            let segment = &mut self.segments[at];
            if segment.base >= end {
                continue;
            }
            let skipped = match segment.base < from {
                true => match segment.locate(paths, from) {
                    // Corruption stops the upload. Retention must go on, without counting too much.
                    Ok(None) | Err(LogError::Unreadable(_)) => segment.size,
                    found => found?.map_or(0, |(position, _)| position),
                },
                false => 0,
            };
            let newest_ms = newest_ms(segment, paths, &self.config, now.wall_ms)?;
            let bytes = segment.size.saturating_sub(skipped);
            spans.push(Span { end, bytes, newest_ms, is_active: at + 1 == count });
        }
        Ok(spans)
    }

    /// Closes the active segment, unless it is empty.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn close_active(&mut self, now: Now) -> Result<(), LogError> {
        match self.active_base(now)? < self.end {
            true => self.roll(self.end, now),
            false => Ok(()),
        }
    }

    /// Every leader epoch, and where it begins.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn epoch_starts(&mut self, now: Now) -> Result<Vec<(LeaderEpoch, Offset)>, LogError> {
        self.load(now)?;
        Ok(self.epochs.starts())
    }

    /// The epochs of both tiers that a takeover has saved; `None` if there is no such file.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn kafka_epochs(&self) -> Result<Option<Vec<(LeaderEpoch, Offset)>>, LogError> {
        let text = self
            .dir
            .read_text(&self.partition_dir().join(names::KAFKA_EPOCHS), EPOCHS_BYTES_MAX)?;
        Ok(text.and_then(|text| Epochs::parse(&text).ok()).map(|epochs| epochs.starts()))
    }

    /// The aborted transactions that have records or their marker in `from..upper`.
    ///
    /// # Errors
    /// As [`Log::aborted_transactions`].
    pub fn abort_entries(
        &mut self,
        from: Offset,
        upper: Offset,
        now: Now,
    ) -> Result<Vec<AbortEntry>, LogError> {
        self.load(now)?;
        let all = self.aborted_between(true, from, upper)?.into_iter();
        Ok(all
            .map(|e| [e.producer_id, e.first_offset, e.last_offset, e.last_stable_offset])
            .collect())
    }

    /// The snapshot of the producers at `offset`, where a segment ends. Snapshots are not synced,
    /// and are skipped on a full disk, so it may have to be rebuilt.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn snapshot_at(&mut self, offset: Offset, now: Now) -> Result<Vec<u8>, LogError> {
        self.load(now)?;
        let first = self.segments.first().map_or(offset, |s| s.base);
        let (mut producers, mut from) = (Producers::default(), first);
        for at in self.snapshots()?.into_iter().rev().filter(|at| (first..=offset).contains(at)) {
            if let Some(found) = self.read_snapshot(at)? {
                (producers, from) = (found, at);
                break;
            }
        }
        let (paths, at) =
            (SegmentPaths::of(&self.dir, &self.tp), self.segment_at(from).unwrap_or(0));
        for segment in self.segments.iter_mut().skip(at).take_while(|s| s.base < offset) {
            producers.replay(segment, paths, from, Offset::MAX, Taint::Producers)?;
        }
        Ok(snapshot::encode(producers.iter()))
    }

    /// The snapshot of the producers at the log end.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn snapshot_at_end(&mut self, now: Now) -> Result<Vec<u8>, LogError> {
        self.load(now)?;
        Ok(snapshot::encode(self.producers.iter()))
    }

    /// As [`Log::truncate_fully`], with the `producers` that a snapshot has for
    /// `offset`.
    ///
    /// # Errors
    /// `Full`, `Io`, `Offline`.
    pub fn start_with(
        &mut self,
        offset: Offset,
        producers: Vec<(i64, crate::log::ProducerEntry)>,
        now: Now,
    ) -> Result<(), LogError> {
        self.truncate_fully(offset, None, Reason::TierEnd(offset), now)?;
        self.adopt_producers(producers)
    }

    /// Gives an empty log the producers of the records before it.
    pub(in crate::log) fn adopt_producers(
        &mut self,
        producers: Vec<(i64, crate::log::ProducerEntry)>,
    ) -> Result<(), LogError> {
        if producers.is_empty() {
            return Ok(());
        }
        producers.into_iter().for_each(|(id, entry)| self.producers.insert(id, entry));
        // No batch here could rebuild it.
        let path = self.partition_dir().join(names::file(self.end, names::SNAPSHOT));
        let written = self.dir.fs().write_atomic(&path, &snapshot::encode(self.producers.iter()));
        written.map_err(|e| self.fault("writing", &path, e))
    }
}
