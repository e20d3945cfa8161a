//! One segment: a file of batches with its indexes (`LogSegment.java`). Owns positions within the
//! file; which segment an offset belongs to is for `log`.

pub(super) mod absent;
mod buffering;
mod derived;
pub(super) mod holes;
pub(super) mod index;
pub(super) mod rescue;
pub(super) mod scan;
mod search;
pub(super) mod summary;
pub(super) mod txn_index;
pub(super) mod walk;
pub(super) mod window;

use std::sync::Arc;

use self::{
    buffering::BufferState,
    holes::Holes,
    index::{OffsetIndex, TimeIndex, offset_entry, read_offset_entry, read_time_entry, time_entry},
    summary::Contents,
    txn_index::TxnEntry,
    walk::Item,
};
use super::{
    error::LogError,
    files::{FileCache, FileRef},
    gate::Permit,
    log::{SegmentPaths, flush::Unsynced, retention::TIMESTAMP_MIN_MS},
    names,
    producers::CompletedTxn,
    settings::LogConfig,
};
use crate::{
    base::{
        Offset,
        ports::{File, OpenMode},
    },
    record::{BatchHeader, batch::crc32c},
};

/// A timestamp and the last offset of the batch that has it; -1 if there is none.
pub(super) type Stamp = (i64, Offset);

/// What decides whether the next append goes into a new segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Incoming {
    pub(super) bytes: u64,
    pub(super) last_offset: Offset,
    pub(super) max_timestamp: i64,
}

/// One segment.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) base: Offset,
    /// Bytes of whole batches: where the next append goes.
    pub(super) size: u64,
    file: FileRef,
    /// The size when the file was last opened. It may have been replaced while it was closed.
    pub(super) opened_at_size: u64,
    buffer_state: Option<Box<BufferState>>,
    offsets: OffsetIndex,
    times: TimeIndex,
    /// Largest timestamp; `None` until it is looked up.
    max: Option<Stamp>,
    /// Largest timestamp of the first batch; `None` until it is looked up.
    first_timestamp: Option<i64>,
    /// Bytes appended since the last index entry.
    since_entry: u64,
    pub(super) created_ms: i64,
    /// When it was last appended to; `None` if only the file knows.
    pub(super) appended_ms: Option<i64>,
    /// The file may take more than `size`: a failed write, or space taken in advance.
    pub(super) tail_dirty: bool,
    /// Index files changed since they were last durable.
    pub(super) index_unsynced: bool,
    has_txns: bool,
    /// No abort marker lies above this offset; the maximum until the index was read.
    last_abort: Offset,
    /// Entries of the transaction index that a full disk kept in memory.
    txns_unstored: Vec<TxnEntry>,
    /// The checksum that the transaction index must have; `None` if it was never verified.
    pub(super) txn_sum: Option<u32>,
    /// The transaction index must be rebuilt before it is used.
    pub(super) txns_stale: bool,
    /// The transaction index was built across a hole, and may lack aborts.
    pub(super) txns_incomplete: bool,
    /// It may have had holes whose `.corrupt` file is lost, and with it their taint.
    pub(super) may_be_tainted: bool,
    /// Offset and CRC of the last producer snapshot that was taken in it or at its end.
    pub(super) snapshot: Option<(Offset, u32)>,
    /// The base of the following segment; `None` for the active one.
    pub(super) next: Option<Offset>,
    pub(super) contents: Box<Contents>,
    /// Compaction may explain offsets that are missing at the end, where `contents` does not say.
    pub(super) may_have_gaps: bool,
    /// No batch in it can have a higher leader epoch.
    pub(super) epoch_max: i32,
    holes: Option<Box<Holes>>,
    /// Corruption below this offset does not matter: the log starts there.
    pub(super) deleted_below: Offset,
    /// Something was found wrong since the segment was last scrubbed.
    pub(super) suspect: bool,
}

impl Segment {
    /// A new, empty segment. Only the file of batches is made.
    pub(super) fn create(
        paths: SegmentPaths<'_>,
        base: Offset,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<Self, LogError> {
        let mut out = Self::found(base, 0, now_ms);
        out.offsets.reset();
        out.times.reset();
        out.adopt(Contents::empty(base), (-1, base));
        out.txn_sum = Some(0);
        let path = paths.path(base, names::LOG);
        let file = paths.dir.files().get(&mut out.file, || paths.create(&path));
        let file = file.map_err(|e| paths.fault("creating", base, names::LOG, e))?;
        if config.preallocate {
            // Space taken in advance only saves time; without it the segment works as well.
            out.tail_dirty = file.set_len(config.segment_bytes).is_ok();
        }
        Ok(out)
    }

    /// A segment that is on disk with `size` bytes of batches.
    pub(super) fn found(base: Offset, size: u64, now_ms: i64) -> Self {
        Self {
            base,
            size,
            file: FileRef::default(),
            opened_at_size: 0,
            buffer_state: None,
            offsets: OffsetIndex::default(),
            times: TimeIndex::default(),
            max: None,

            first_timestamp: None,
            since_entry: 0,
            created_ms: now_ms,
            appended_ms: None,
            tail_dirty: false,
            index_unsynced: false,
            has_txns: false,
            last_abort: Offset::MAX,
            txns_unstored: Vec::new(),
            txn_sum: None,
            txns_stale: false,
            txns_incomplete: false,
            may_be_tainted: false,
            snapshot: None,
            next: None,
            contents: Box::default(),
            may_have_gaps: false,
            epoch_max: i32::MAX,
            holes: None,
            deleted_below: base,
            suspect: false,
        }
    }

    /// There is a transaction index on disk.
    pub(super) fn with_txns(&mut self) {
        self.has_txns = true;
    }

    /// Takes over index files of these sizes; `false` if either cannot be an index.
    pub(super) fn with_indexes(&mut self, offset_bytes: u64, time_bytes: u64) -> bool {
        match (OffsetIndex::found(offset_bytes), TimeIndex::found(time_bytes)) {
            (Some(offsets), Some(times)) => {
                (self.offsets, self.times) = (offsets, times);
                true
            }
            _ => false,
        }
    }

    /// Forgets offset and time index, to rebuild them.
    pub(super) fn reset_indexes(&mut self) {
        self.offsets.reset();
        self.times.reset();
        self.max = Some((-1, self.base));
        self.since_entry = 0;
        self.index_unsynced = true;
    }

    /// Removes the transaction index, to rebuild it.
    pub(super) fn reset_txns(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        let path = paths.path(self.base, names::TXN_INDEX);
        paths.dir.fs().remove_file(&path).map_err(|e| paths.dir.fault("removing", &path, e))?;
        self.has_txns = false;
        self.txns_unstored.clear();
        (self.txn_sum, self.txns_stale) = (Some(0), false);
        self.txns_incomplete = false;
        Ok(())
    }

    /// The file of batches, open.
    pub(super) fn log_file(&mut self, paths: SegmentPaths<'_>) -> Result<Arc<dyn File>, LogError> {
        if let Some(file) = self.buffered_file() {
            return Ok(file);
        }
        if !self.file.is_open() {
            self.opened_at_size = self.size;
        }
        paths.open_cached(&mut self.file, self.base, names::LOG, OpenMode::ReadWrite)
    }

    /// Whether [`Segment::log_file`] needs no new descriptor.
    pub(super) fn is_open(&self) -> bool {
        self.file.is_open() || self.buffered_file().is_some()
    }

    /// Whether `next` must go into a new segment (`LogSegment.shouldRoll`).
    pub(super) fn should_roll(
        &mut self,
        paths: SegmentPaths<'_>,
        next: Incoming,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        if self.size == 0 {
            return Ok(next.last_offset - self.base > i64::from(i32::MAX));
        }
        if self.size + next.bytes > config.segment_bytes.min(i32::MAX as u64)
            || next.last_offset - self.base > i64::from(i32::MAX)
            || u64::from(self.offsets.len()) >= config.segment_index_bytes / 8
            || u64::from(self.times.len()) + 1 >= config.segment_index_bytes / 12
        {
            return Ok(true);
        }
        let first = self.first_timestamp(paths)?;
        let (span, open) =
            (next.max_timestamp.saturating_sub(first), now_ms.saturating_sub(self.created_ms));
        let age = match first {
            ..0 => open,
            // Timestamps in seconds would take 1,000 times as long, and retention needs the roll.
            0..TIMESTAMP_MIN_MS => span.max(open),
            _ => span,
        };
        Ok(age > config.roll_after_ms(config.segment_jitter_ms)
            && age > config.roll_after_ms(self.jitter_ms(paths, config)))
    }

    /// Whether time alone requires a new segment.
    pub(super) fn is_due(&self, paths: SegmentPaths<'_>, config: &LogConfig, now_ms: i64) -> bool {
        self.size > 0
            && now_ms.saturating_sub(self.created_ms)
                > config.roll_after_ms(self.jitter_ms(paths, config))
    }

    /// Drawn from names, so that segments differ and a restart changes nothing.
    fn jitter_ms(&self, paths: SegmentPaths<'_>, config: &LogConfig) -> i64 {
        if config.segment_jitter_ms <= 0 {
            return 0;
        }
        let mut seed = paths.tp.to_string().into_bytes();
        seed.extend_from_slice(&self.base.to_be_bytes());
        i64::from(crc32c(&seed)) % config.segment_jitter_ms.saturating_add(1)
    }

    /// Appends `parts` in one write. Nothing counts until [`Segment::note`] is called. What a leader
    /// appends `is_awaited` by readers.
    pub(super) fn write(
        &mut self,
        paths: SegmentPaths<'_>,
        parts: &[&[u8]],
        is_awaited: bool,
    ) -> Result<(), LogError> {
        let file = self.log_file(paths)?;
        let write = if is_awaited { File::write_tail } else { File::write_all_at };
        if let Err(e) = write(&*file, parts, self.size) {
            // What got there lies behind the end: the next append overwrites it.
            self.tail_dirty = file.set_len(self.size).is_err();
            return Err(paths.fault("appending to", self.base, names::LOG, e));
        }
        Ok(())
    }

    /// Counts a batch that lies at the end, and indexes it.
    pub(super) fn note(
        &mut self,
        paths: SegmentPaths<'_>,
        header: &BatchHeader,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        let (last_offset, size, max_timestamp) =
            (header.last_offset(), header.size, header.max_timestamp);
        let mut max = self.max_stamp(paths)?;
        self.anchor(header);
        self.contents.add(header);
        if max_timestamp > max.0 {
            max = (max_timestamp, last_offset);
            self.max = Some(max);
        }
        if self.size == 0 {
            self.first_timestamp = Some(max_timestamp);
        }
        if self.since_entry > config.index_interval_bytes {
            self.offsets.push(offset_entry(self.base, last_offset, self.size));
            self.offsets.spill(paths, self.base)?;
            self.push_time(paths, max)?;
            self.times.spill(paths, self.base)?;
            self.since_entry = 0;
            self.index_unsynced = true;
        }
        self.since_entry += size as u64;
        self.size += size as u64;
        Ok(())
    }

    fn push_time(
        &mut self,
        paths: SegmentPaths<'_>,
        (timestamp, at): Stamp,
    ) -> Result<(), LogError> {
        let last = self.times.last(paths, self.base)?;
        let last = last.map_or(-1, |e| read_time_entry(self.base, &e).0);
        if timestamp > last {
            self.times.push(time_entry(self.base, timestamp, at));
        }
        Ok(())
    }

    /// Writes index entries that fill memory. A full disk is no error.
    pub(super) fn store_heavy(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        if self.offsets.is_heavy() || self.times.is_heavy() {
            self.store(paths)?;
        }
        Ok(())
    }

    fn store(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        for done in [self.offsets.store(paths, self.base), self.times.store(paths, self.base)] {
            match done {
                Ok(()) | Err(LogError::Full(_)) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Makes the files what Kafka expects of a segment that takes no more appends: last time
    /// entry, indexes complete, nothing behind the last batch. A full disk is no error: the
    /// indexes stay in memory and the next start rebuilds them.
    pub(super) fn seal(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        self.trim(paths)?;
        let max = self.max_stamp(paths)?;
        if self.size > 0 {
            self.push_time(paths, max)?;
        }
        if self.has_txns || !(self.offsets.is_stored() && self.times.is_stored()) {
            self.index_unsynced = true;
        }
        self.store_txns(paths)?;
        self.store(paths)?;
        self.write_summary(paths)
    }

    /// Frees what lies behind the last batch, such as space that this process, or one that was
    /// killed, has preallocated.
    pub(super) fn trim(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        if self.tail_dirty {
            self.log_file(paths)?
                .set_len(self.size)
                .map_err(|e| paths.fault("cutting", self.base, names::LOG, e))?;
            self.tail_dirty = false;
        }
        Ok(())
    }

    /// The file of batches, for a sync.
    pub(super) fn data_file(&self, paths: SegmentPaths<'_>) -> Unsynced {
        Unsynced { path: paths.path(self.base, names::LOG), file: self.file.clone() }
    }

    /// The index files, for a sync. Empty if the disk was too full to write them.
    pub(super) fn index_files(&self, paths: SegmentPaths<'_>) -> Vec<Unsynced> {
        let mut out = Vec::new();
        if self.offsets.is_stored() && self.times.is_stored() {
            out.push(self.offsets.unsynced(paths, self.base));
            out.push(self.times.unsynced(paths, self.base));
        }
        if self.has_txns {
            out.push(Unsynced::at(paths.path(self.base, names::TXN_INDEX)));
            // Nothing else shows that there should be a transaction index.
            out.push(Unsynced::at(paths.path(self.base, names::SUMMARY)));
        }
        out
    }

    /// Whether the index files on disk are complete.
    pub(super) fn is_stored(&self) -> bool {
        self.offsets.is_stored() && self.times.is_stored() && self.txns_unstored.is_empty()
    }

    /// The largest batch boundary that the index knows at or below position `limit`, and the last
    /// offset of the batch that begins there.
    pub(super) fn boundary(
        &mut self,
        paths: SegmentPaths<'_>,
        limit: u64,
    ) -> Result<Option<(u64, Offset)>, LogError> {
        let base = self.base;
        let split = self.offsets.split(paths, base, |e| read_offset_entry(base, e).1 <= limit)?;
        let (last, pos) = match split.before {
            Some(e) => read_offset_entry(base, &e),
            None => return Ok(None),
        };
        Ok(Some((pos, last)))
    }

    /// When the file last changed, in milliseconds since the epoch.
    pub(super) fn appended_ms(&mut self, paths: SegmentPaths<'_>) -> Result<i64, LogError> {
        if let Some(ms) = self.appended_ms {
            return Ok(ms);
        }
        let ms = self.log_file(paths)?.modified_ms().map_err(|e| {
            paths.fault("reading the modification time of", self.base, names::LOG, e)
        })?;
        self.appended_ms = Some(ms);
        Ok(ms)
    }

    /// Drops the batch or hole that holds `offset` and all after it; returns the offset where the
    /// segment ends now.
    pub(super) fn truncate(
        &mut self,
        paths: SegmentPaths<'_>,
        offset: Offset,
        permit: &Permit,
    ) -> Result<Offset, LogError> {
        let mut walk = self.walk(paths, offset)?;
        // In a compacted log the last batch may end below the log end offset.
        let mut batches_end = self.base;
        let (pos, end) = loop {
            match self.step(paths, &mut walk)? {
                Some(Item::Batch(_, h)) if h.last_offset() < offset => {
                    batches_end = h.next_offset()
                }
                Some(Item::Corrupt(hole)) if hole.offsets.end <= offset => {
                    batches_end = hole.offsets.end
                }
                Some(Item::Batch(pos, h)) => break (pos, offset.min(h.base_offset)),
                Some(Item::Corrupt(hole)) => break (hole.bytes.start, hole.offsets.start),
                None => break (self.size, offset),
            }
        };
        (self.next, self.epoch_max) = (None, i32::MAX);
        self.deleted_below = self.deleted_below.min(end);
        self.contents.truncate(batches_end);
        let mut holes = self.holes().to_vec();
        holes.iter_mut().for_each(|h| h.offsets.end = h.offsets.end.min(end));
        self.set_holes(paths, holes)?;
        self.cut(paths, pos, permit)?;
        let base = self.base;
        let keep = self.offsets.split(paths, base, |e| read_offset_entry(base, e).1 < pos)?.n;
        self.offsets.truncate(paths, base, keep)?;
        let keep = self.times.split(paths, base, |e| read_time_entry(base, e).1 < end)?.n;
        self.times.truncate(paths, base, keep)?;
        self.truncate_txns(paths, end)?;
        self.since_entry = 0;
        self.index_unsynced = true;
        self.max = None;
        if pos == 0 {
            self.first_timestamp = None;
            *self.contents = Contents::empty(base);
        }
        self.max_stamp(paths)?;
        Ok(end)
    }

    /// Ends the file at position `pos`, durably.
    pub(super) fn cut(
        &mut self,
        paths: SegmentPaths<'_>,
        pos: u64,
        permit: &Permit,
    ) -> Result<(), LogError> {
        let path = paths.path(self.base, names::LOG);
        paths.dir.uncover(&path)?;
        let file = self.log_file(paths)?;
        permit
            .truncate(&*file, pos)
            .map_err(|e| paths.fault("cutting", self.base, names::LOG, e))?;
        paths.dir.sync_log_file(&*file, &path)?;
        self.stop_buffering();
        self.size = pos;
        self.opened_at_size = self.opened_at_size.min(pos);
        self.tail_dirty = false;
        Ok(())
    }

    /// Adds a completed transaction to the index if it was aborted. If the disk is full, it waits
    /// in memory.
    pub(super) fn note_txn(
        &mut self,
        paths: SegmentPaths<'_>,
        txn: &CompletedTxn,
    ) -> Result<(), LogError> {
        if txn.aborted {
            let entry = TxnEntry::of(txn);
            self.txn_sum = self.txn_sum.map(|sum| sum.wrapping_add(txn_index::sum(&[entry])));
            self.txns_unstored.push(entry);
            self.last_abort = self.last_abort.max(entry.last_offset);
            self.index_unsynced = true;
            self.store_txns(paths)?;
        }
        Ok(())
    }

    fn store_txns(&mut self, paths: SegmentPaths<'_>) -> Result<(), LogError> {
        if self.txns_unstored.is_empty() {
            return Ok(());
        }
        match txn_index::append(paths, self.base, &self.txns_unstored) {
            Ok(()) => {
                self.has_txns = true;
                self.txns_unstored = Vec::new();
                Ok(())
            }
            Err(LogError::Full(_)) => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// Bytes of the offset index and of the time index.
    pub(super) fn index_bytes(&self) -> (u64, u64) {
        (u64::from(self.offsets.len()) * 8, u64::from(self.times.len()) * 12)
    }

    /// Lets go of the open files.
    pub(super) fn close_files(&mut self, files: &FileCache) {
        self.stop_buffering();
        files.forget(&mut self.file);
        self.offsets.close(files);
        self.times.close(files);
    }
}
