//! The producers' state of a log that is loaded or was truncated: from a snapshot and the batches
//! after it (`ProducerStateManager.truncateAndReload`, `UnifiedLog.rebuildProducerState`).

use super::{Producers, snapshot};
use crate::{
    base::{Mutant, Now, Offset, mutant},
    log::{
        error::LogError,
        log::{Log, SegmentPaths, append::read_marker},
        names,
        segment::{Segment, holes::Taint, walk::Item},
    },
    record::BatchHeader,
};

impl Log {
    /// Whether the producer's last batch may lie in a corrupt range, so that its retry would be
    /// appended again.
    ///
    /// # Errors
    /// `Io` or `Offline` if the log must first be loaded.
    pub fn may_lack_batches_of(&mut self, producer_id: i64, now: Now) -> Result<bool, LogError> {
        self.load(now)?;
        if !self.producers.has_seen_holes {
            return Ok(false);
        }

        let known = self.producers.get(producer_id).and_then(|entry| entry.batches().last());
        let known_end = known.map_or(0, |batch| batch.last_offset + 1);
        let mut holes = self.segments.iter().flat_map(Segment::holes);
        Ok(holes.any(|hole| hole.taint == Taint::Producers && hole.offsets.end > known_end))
    }

    /// From where snapshots count. In a tiered log the records below its start still exist, and the
    /// snapshot at its first segment stands for their producers.
    fn producers_start(&self) -> Offset {
        let first = self.segments.first().filter(|_| self.config.tier.is_some());
        first.map_or(self.log_start, |first| first.base.min(self.log_start))
    }

    /// Reads the newest usable snapshot and replays the batches after it: after a truncation.
    pub(in crate::log) fn reload_producers(&mut self, now: Now) -> Result<(), LogError> {
        let end = self.end;
        let oldest = self.producers_start() + Offset::from(self.config.tier.is_none());
        self.drop_snapshots(|at| at > end || at < oldest)?;
        self.load_producers(self.end, false, now)
    }

    /// Makes the producers' state from the newest usable snapshot at or below `at_most` and the
    /// batches after it. Without a snapshot all batches are replayed, unless the stop was clean and
    /// none can have a producer. Transaction indexes of segments from `at_most` on are rebuilt.
    pub(in crate::log) fn load_producers(
        &mut self,
        at_most: Offset,
        clean: bool,
        now: Now,
    ) -> Result<(), LogError> {
        let mut producers = Producers::default();
        let (end, mut from) =
            (self.end, if clean && !self.may_have_producers() { self.end } else { self.log_start });
        let mut snapshots = self.snapshots()?;
        while let Some(offset) = snapshots.pop() {
            let name = names::file(offset, names::SNAPSHOT);
            if offset > end {
                self.remove(&name)?;
                continue;
            }
            if offset > at_most || offset < self.producers_start() {
                continue;
            }
            if let Some(found) = self.read_snapshot(offset)? {
                (producers, from) = (found, offset);
                break;
            }
            // Not knowing is not the same as there being none.
            from = self.log_start;
        }
        (producers.map_end, producers.snapshot_end) = (from, from);
        if producers.iter().any(|(_, entry)| entry.coordinator_epoch >= 0) {
            producers.markers_unknown_below = from;
        }
        self.producers = producers;
        self.date_producers(now);
        self.producers.expire(now.wall_ms, self.config.producer_id_expiration_ms);
        if mutant(Mutant::DedupeLostOnRestart) {
            self.producers = Producers::default();
            return Ok(());
        }
        self.replay(from, at_most)?;
        self.date_producers(now);
        self.producers.has_seen_holes = self.segments.iter().any(|s| !s.holes().is_empty());
        self.store_taints().map(drop)
    }

    /// Snapshots and batches lack the time of an append, so the last change of the segment stands
    /// in for it. Without that, only the producer's timestamp counts.
    fn date_producers(&mut self, now: Now) {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        for tracked in self.producers.by_id.values_mut().filter(|t| t.appended_ms.is_none()) {
            let Some(last) = tracked.entry.batches().last() else { continue };
            let after = self.segments.partition_point(|s| s.base <= last.last_offset);
            let segment = self.segments[..after].last_mut();
            let changed_ms = segment.and_then(|segment| segment.appended_ms(paths).ok());
            tracked.appended_ms = changed_ms.map(|ms| ms.min(now.wall_ms));
        }
    }

    /// Returns whether a snapshot may be written. While a full disk keeps a tainted hole from being
    /// recorded, no snapshot lies above it: the next start then replays across it, and taints it again.
    pub(in crate::log) fn store_taints(&mut self) -> Result<bool, LogError> {
        for at in 0..self.segments.len() {
            let base = self.segments[at].base;
            if !self.segments[at].store_taint(SegmentPaths::of(&self.dir, &self.tp))? {
                self.drop_snapshots(|offset| offset > base)?;
                self.producers.snapshot_end = self.producers.snapshot_end.min(base);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes the snapshots that a crash has left empty or torn. They are not synced, so that is no
    /// sign of a bad disk. Those above `unflushed_from` are read; of the others only the size counts.
    pub(in crate::log) fn drop_torn_snapshots(
        &self,
        unflushed_from: Offset,
    ) -> Result<(), LogError> {
        for entry in self.entries()? {
            let Some((offset, names::SNAPSHOT)) = names::parse_file(&entry.name) else { continue };
            let path = self.partition_dir().join(&entry.name);
            let is_torn = entry.len == 0
                || (offset > unflushed_from
                    && snapshot::read(&**self.dir.fs(), &path, None)
                        .map_err(|e| self.fault("reading", &path, e))?
                        .is_none());
            if is_torn {
                self.remove(&entry.name)?;
            }
        }
        Ok(())
    }

    /// Whether any batch may have a producer id. Only a count of all batches rules that out: what
    /// took the snapshots may have taken segments or their summaries too.
    pub(in crate::log) fn may_have_producers(&self) -> bool {
        self.segments.iter().any(|s| s.contents.has_producers || !s.contents.complete)
    }

    /// The CRC that the snapshot at `offset` was written with, if it is known.
    pub(in crate::log) fn snapshot_crc(&self, offset: Offset) -> Option<u32> {
        let (taken_at, crc) = self.segments[self.segment_at(offset - 1)?].snapshot?;
        (taken_at == offset).then_some(crc)
    }

    /// The snapshot at `offset`; `None` if it was corrupt and is now deleted.
    pub(in crate::log) fn read_snapshot(
        &mut self,
        offset: Offset,
    ) -> Result<Option<Producers>, LogError> {
        let name = names::file(offset, names::SNAPSHOT);
        let path = self.partition_dir().join(&name);
        let read = snapshot::read(&**self.dir.fs(), &path, self.snapshot_crc(offset));
        let Some(entries) = read.map_err(|e| self.fault("reading", &path, e))? else {
            self.note_rebuilt(&name);
            self.producers.snapshot_end = self.producers.snapshot_end.min(offset - 1);
            return self.remove(&name).map(|()| None);
        };
        let mut producers = Producers::default();
        entries.into_iter().for_each(|(id, entry)| producers.insert(id, entry));
        Ok(Some(producers))
    }

    fn replay(&mut self, from: Offset, txns_from: Offset) -> Result<(), LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let first = self.segments.partition_point(|s| s.base <= from).saturating_sub(1);
        if from >= self.end {
            return Ok(());
        }
        for segment in self.segments.iter_mut().skip(first) {
            self.producers.replay(segment, paths, from, txns_from, Taint::Producers)?;
        }
        self.producers.map_end = self.end;
        Ok(())
    }
}

impl Producers {
    /// Applies the batches of `segment` from `from` on, and indexes the transactions that were
    /// aborted from `txns_from` on. Holes get `taint`.
    pub(in crate::log) fn replay(
        &mut self,
        segment: &mut Segment,
        paths: SegmentPaths<'_>,
        from: Offset,
        txns_from: Offset,
        taint: Taint,
    ) -> Result<(), LogError> {
        let mut walk = segment.walk(paths, from)?;
        let base = segment.base;
        let fault = |e| paths.fault("reading", base, names::LOG, e);
        loop {
            // Checking every CRC would make each truncation read a whole segment. An expected header
            // is enough, unless the bytes of a known hole could be taken for one.
            let header = walk.peek().map_err(fault)?;
            let is_trusted = segment.holes().is_empty() && header.is_some_and(|h| self.expects(&h));
            walk.check_crc_from(if is_trusted { Offset::MAX } else { from });

            let Some(item) = walk.next_item().map_err(fault)? else { return Ok(()) };
            match item {
                Item::Batch(pos, h) if h.last_offset() >= from => {
                    let marker = if h.is_control() {
                        read_marker(&h, walk.body(pos, &h).map_err(fault)?)
                    } else {
                        None
                    };
                    let ended = self.apply(&h, h.base_offset, marker);
                    if let Some(txn) = ended.filter(|t| t.last_offset >= txns_from) {
                        segment.note_txn(paths, &txn)?;
                    }
                }
                Item::Corrupt(mut hole) if hole.offsets.end > from => {
                    hole.taint = taint;
                    segment.txns_incomplete |= hole.offsets.end > txns_from;
                    if let Some(open) = self.open().next() {
                        hole.undecided_from = open.first_offset;
                    }
                    segment.add_hole(paths, hole)?;
                }
                Item::Batch(..) | Item::Corrupt(_) => {}
            }
        }
    }

    /// Whether the batch has no producer, or only continues what its producer was doing. Corruption
    /// of the fields that [`Producers::apply`] reads hardly ever leaves such a header.
    fn expects(&self, h: &BatchHeader) -> bool {
        let Some(entry) = self.get(h.producer_id) else { return h.producer_id == -1 };
        let is_in_txn = entry.txn_first_offset.is_some();
        let is_between_txns = !is_in_txn && entry.coordinator_epoch >= 0;

        h.producer_epoch == entry.epoch
            && Some(h.base_sequence) == entry.last_sequence().checked_add(1)
            && h.max_timestamp >= entry.last_timestamp
            && h.is_transactional() == is_in_txn
            && !is_between_txns
    }
}
