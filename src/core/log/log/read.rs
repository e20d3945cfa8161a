//! Reading: offsets to slices of files, timestamps to batches (`LocalLog.read`,
//! `UnifiedLog.fetchOffsetByTimestamp`). Every batch is verified before it is served, except those
//! that were appended or verified a moment ago.

use super::{
    Log, SegmentPaths,
    verified::{Cursor, SKIPPED_MAX, Skipped},
};
use crate::{
    base::{Mutant, Now, Offset, mutant, ports::FileSlice},
    log::{error::LogError, segment::walk::Item},
    record::BatchHeader,
};

/// Whole batches of one read.
#[derive(Debug, Clone, Default)]
pub struct ReadSlices {
    /// Where the bytes are; empty if there is nothing to read.
    pub slices: Vec<FileSlice>,
    /// Bytes of all slices.
    pub bytes: usize,
    /// Base offset of the first batch, which may lie below the requested one.
    pub base_offset: Offset,
    /// Every record of the slices lies below this offset: the bound for aborted transactions.
    pub upper: Offset,
    /// How many bytes count for a reader who waits for more: all that are here, up to its limit, as
    /// whole batches may stay below it; `usize::MAX` where waiting brings nothing, as more stands in the
    /// next segment (`DelayedFetch.tryComplete`).
    pub available: usize,
}

/// A batch that a search found.
#[derive(Debug, Clone)]
pub struct FoundBatch {
    /// Its header.
    pub header: BatchHeader,
    /// Its bytes.
    pub slice: FileSlice,
}

impl Log {
    /// Whole batches from the one that holds `from` on, below offset `upper` (high watermark,
    /// last stable offset or log end), together at most `max_bytes` long; with `at_least_one` the
    /// first batch even if it is longer. One read stays within one segment.
    ///
    /// # Errors
    /// `OutOfRange` unless `from` lies between log start and log end. `Unreadable` if the batch
    /// at `from` is corrupt; a read ends before a later one. `Io`, `Offline`.
    pub fn read(
        &mut self,
        from: Offset,
        upper: Offset,
        max_bytes: usize,
        at_least_one: bool,
        now: Now,
    ) -> Result<ReadSlices, LogError> {
        self.read_if(true, from, upper, max_bytes, at_least_one, now)
    }

    /// As [`Log::read`]; unless it `may_wait`, it does not look at what is not in memory.
    ///
    /// # Errors
    /// As there; `Cold` with what to read first.
    pub fn read_if(
        &mut self,
        may_wait: bool,
        from: Offset,
        upper: Offset,
        max_bytes: usize,
        at_least_one: bool,
        now: Now,
    ) -> Result<ReadSlices, LogError> {
        Cursor::default().read(
            self,
            from,
            Limits::new(upper, max_bytes, at_least_one, may_wait),
            now,
        )
    }

    pub(super) fn read_limited(
        &mut self,
        from: Offset,
        limits: Limits,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<ReadSlices, LogError> {
        self.dir.check()?;
        let deleted = from < self.log_start && !mutant(Mutant::ServeDeleted);
        if deleted || from > self.end {
            return Err(self.out_of_range(from));
        }
        let mut read = self.read_stored(from, limits, cursor, now)?;
        if limits.spans_segments && read.available == usize::MAX {
            let first_bytes = read.bytes;
            self.read_following(&mut read, limits, now);
            cursor.spend(read.bytes - first_bytes);
        }
        Ok(read)
    }

    /// `from` is within a segment, or is the log end.
    pub(super) fn read_stored(
        &mut self,
        from: Offset,
        limits: Limits,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<ReadSlices, LogError> {
        self.load(now)?;
        let (upper, may_wait) = (limits.upper.min(self.end), limits.may_wait);
        let mut at = self.segment_at(from).unwrap_or(0);
        let fresh = self.recent.is_fresh(from, now.mono);
        let (limits, mut skipped) = (Limits { upper, ..limits }, Skipped::default());
        while from < upper && at < self.segments.len() && skipped.count < SKIPPED_MAX {
            let segment = &self.segments[at];
            let may_skip = limits.skips_empty && segment.contents.compacted;
            if skipped.count > 0 && segment.base >= upper {
                break;
            }
            // Only the descriptor that a batch was appended through is known to have it.
            let trusted_from = segment.opened_at_size;
            if fresh
                && !may_skip
                && segment.holes().is_empty()
                && segment.is_open()
                && let Some((base_offset, pos, first_end)) = self.place(at, from, may_wait)?
                && pos >= trusted_from
            {
                if base_offset >= upper {
                    break;
                }
                return self.slice(at, base_offset, Limits { pos, first_end, ..limits });
            }
            match self.read_verified(at, from, limits, &mut skipped, cursor, now.mono) {
                Err(LogError::Unreadable(_)) if mutant(Mutant::CorruptionSkipped) => {}
                Ok(None) => {}
                Ok(Some(read)) => return Ok(read),
                Err(e) => return Err(e),
            }
            // The segment ends before `from` since it was cleaned: the next one follows.
            at += 1;
        }
        let nothing = ReadSlices { base_offset: from, upper: from, ..ReadSlices::default() };
        Ok(skipped.last.unwrap_or(nothing))
    }

    /// The first batch from the log start on that may have a record with at least `timestamp`:
    /// its largest timestamp is not below. The caller looks for the record.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn batch_for_timestamp(
        &mut self,
        timestamp: i64,
        now: Now,
    ) -> Result<Option<FoundBatch>, LogError> {
        self.batch_for_timestamp_from(true, timestamp, self.log_start, now)
    }

    /// As [`Log::batch_for_timestamp`], from the batch on that ends at or after `from`: where what
    /// was found had no such record left after a cleaning. Unless it `may_wait`, it does not look
    /// at what is not in memory.
    ///
    /// # Errors
    /// `Io`, `Offline`; `Cold` with what to read first.
    pub fn batch_for_timestamp_from(
        &mut self,
        may_wait: bool,
        timestamp: i64,
        from: Offset,
        now: Now,
    ) -> Result<Option<FoundBatch>, LogError> {
        self.dir.check()?;
        self.load(now)?;
        let first = self.segment_at(from).unwrap_or(0);
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        let mut segments = self.segments.iter_mut().skip(first).peekable();
        while let Some(segment) = segments.next() {
            if segment.max_stamp(paths)?.0 < timestamp {
                // The timestamps of lost batches are unknown, but hardly above those that follow them.
                if segment.holes().is_empty() || segment.contents.complete {
                    continue;
                }
                let later =
                    segments.peek_mut().map(|next| next.first_timestamp(paths)).transpose()?;
                if later.is_some_and(|later| (0..timestamp).contains(&later)) {
                    continue;
                }
            }
            if let Some((pos, header)) = segment.locate_timestamp(paths, timestamp, from)? {
                let file = segment.log_file(paths)?;
                let slice = FileSlice { file, pos, len: header.size };
                return Ok(Some(FoundBatch { header, slice }));
            }
        }
        Ok(None)
    }

    /// The batch with the largest timestamp, if there are records with one. Unless it `may_wait`, it
    /// does not look at what is not in memory.
    ///
    /// # Errors
    /// `Io`, `Offline`; `Cold` with what to read first.
    pub fn batch_with_max_timestamp(
        &mut self,
        may_wait: bool,
        now: Now,
    ) -> Result<Option<FoundBatch>, LogError> {
        self.dir.check()?;
        self.load(now)?;
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        let mut best = None;
        for (at, segment) in self.segments.iter_mut().enumerate() {
            let stamp = segment.max_stamp(paths)?;
            // Of equal timestamps the first counts.
            if stamp.0 >= 0 && best.is_none_or(|(_, b): (usize, (i64, Offset))| stamp.0 > b.0) {
                best = Some((at, stamp));
            }
        }
        let Some((at, (_, offset))) = best else { return Ok(None) };
        let segment = &mut self.segments[at];
        let Some((pos, header)) = segment.locate(paths, offset)? else { return Ok(None) };
        let file = segment.log_file(paths)?;
        Ok(Some(FoundBatch { header, slice: FileSlice { file, pos, len: header.size } }))
    }

    /// The largest timestamp in milliseconds; -1 if no record has one.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn max_timestamp(&mut self, now: Now) -> Result<i64, LogError> {
        self.load(now)?;
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let mut max = -1;
        for segment in &mut self.segments {
            max = max.max(segment.max_stamp(paths)?.0);
        }
        Ok(max)
    }

    pub(super) fn out_of_range(&self, offset: Offset) -> LogError {
        LogError::OutOfRange { offset, start: self.log_start, end: self.end }
    }

    /// Base offset, position and end of the first batch in segment `at` that ends at or after
    /// `offset`.
    fn place(
        &mut self,
        at: usize,
        offset: Offset,
        may_wait: bool,
    ) -> Result<Option<(Offset, u64, u64)>, LogError> {
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        let active = at + 1 == self.segments.len();
        let segment = &mut self.segments[at];
        if active && let Some(found) = self.recent.find(offset, segment.size) {
            return Ok(Some(found));
        }
        let found = segment.locate(paths, offset)?;
        Ok(found.map(|(pos, h)| (h.base_offset, pos, pos + h.size as u64)))
    }

    fn slice(
        &mut self,
        at: usize,
        base_offset: Offset,
        limits: Limits,
    ) -> Result<ReadSlices, LogError> {
        let Limits { pos, first_end, upper, max_bytes, at_least_one, may_wait, .. } = limits;
        let end = self.bound(at, upper, may_wait)?;
        let available = match self.segments.get(at + 1) {
            Some(next) if next.base < upper && max_bytes > 0 => usize::MAX,
            _ => usize::try_from(end.saturating_sub(pos)).unwrap_or(usize::MAX).min(max_bytes),
        };
        let (end, upper) = if end - pos <= max_bytes as u64 {
            (end, upper)
        } else if first_end - pos > max_bytes as u64 {
            (pos, upper)
        } else {
            self.fit(at, base_offset, limits, end)?
        };
        let end = if end <= pos && at_least_one { first_end } else { end };
        if end <= pos {
            let upper = base_offset;
            return Ok(ReadSlices { base_offset, upper, available, ..ReadSlices::default() });
        }
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let file = self.segments[at].log_file(paths)?;
        let len = usize::try_from(end - pos).unwrap_or(usize::MAX);
        let slices = vec![FileSlice { file, pos, len }];
        Ok(ReadSlices { slices, bytes: len, base_offset, upper, available: available.max(len) })
    }

    /// The position in segment `at` where batches at or above offset `upper` begin.
    fn bound(&mut self, at: usize, upper: Offset, may_wait: bool) -> Result<u64, LogError> {
        let next = self.segments.get(at + 1).map_or(self.end, |s| s.base);
        if upper >= next {
            return Ok(self.segments[at].size);
        }
        let size = self.segments[at].size;
        let found = self.place(at, upper, may_wait)?;
        // A batch that reaches over the bound is not given out.
        Ok(found.map_or(size, |(_, pos, _)| pos))
    }

    /// The end of the whole batches from `limits.pos` on that fit into `max_bytes`, and an offset
    /// that none of them reaches. Close below the bound by the index, exactly if it knows none.
    fn fit(
        &mut self,
        at: usize,
        from: Offset,
        limits: Limits,
        end: u64,
    ) -> Result<(u64, Offset), LogError> {
        let Limits { pos, max_bytes, upper, may_wait, .. } = limits;
        let limit = pos + max_bytes as u64;
        let active = at + 1 == self.segments.len();
        if active
            && let Some((cut, offset)) = self.recent.boundary(limit)
            && cut > pos
        {
            return Ok((cut, offset));
        }
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        let segment = &mut self.segments[at];
        if let Some((cut, last)) = segment.boundary(paths, limit)?
            && cut > pos
        {
            return Ok((cut, last));
        }
        let mut walk = segment.walk(paths, from)?;
        walk.check_crc_from(Offset::MAX);
        let mut fit = (pos, upper);
        while let Some(Item::Batch(pos, h)) = segment.step(paths, &mut walk)? {
            if h.last_offset() < from {
                continue;
            }
            let batch_end = pos + h.size as u64;
            if batch_end > limit || batch_end > end {
                break;
            }
            fit = (batch_end, h.next_offset());
        }
        Ok(fit)
    }
}

/// The bounds of a read.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pos: u64,
    first_end: u64,
    pub(super) upper: Offset,
    pub(super) max_bytes: usize,
    pub(super) at_least_one: bool,
    pub(super) may_wait: bool,
    pub(super) skips_empty: bool,
    spans_segments: bool,
}

impl Limits {
    /// For a consumer: without batches that have no records, on which kafka-go panics or hangs. If
    /// nothing else follows, the last of them is returned, so that its position reaches the end.
    #[must_use]
    pub const fn skipping_empty(self, skips_empty: bool) -> Self {
        Self { skips_empty, ..self }
    }

    /// Lets a read go on beyond the end of a segment.
    #[must_use]
    pub const fn spanning_segments(self, spans_segments: bool) -> Self {
        Self { spans_segments, ..self }
    }

    /// See [`Log::read_if`].
    #[must_use]
    pub const fn new(upper: Offset, max_bytes: usize, at_least_one: bool, may_wait: bool) -> Self {
        Self {
            pos: 0,
            first_end: 0,
            upper,
            max_bytes,
            at_least_one,
            may_wait,
            skips_empty: false,
            spans_segments: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use super::*;
    use crate::log::fixture::{append, at, new_log, open, read_all, sim, small};
    use crate::log::{FileCache, LogConfig, LogDir, Recovery};
    use crate::testing::batches::Batch;

    #[test]
    fn the_tail_is_read_without_touching_a_file() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for n in 0..4 {
            append(&mut log, &Batch::of(2, 50, n), n).unwrap();
        }
        fs.fail_always(crate::testing::fs::Op::Read, "", std::io::ErrorKind::Other);
        let size = log.size() / 4;
        let received = log.read(3, 8, 1 << 20, true, at(0)).unwrap();
        assert_eq!((received.base_offset, received.bytes as u64, received.upper), (2, size * 3, 8));
        let received = log.read(2, 6, 1 << 20, true, at(0)).unwrap();
        assert_eq!((received.bytes as u64, received.upper), (size * 2, 6), "below the bound");
        let received = log.read(2, 7, 1 << 20, true, at(0)).unwrap();
        assert_eq!(received.bytes as u64, size * 2, "not a batch that reaches over it");
        let received = log.read(0, 8, size as usize * 2 + 5, true, at(0)).unwrap();
        assert_eq!((received.bytes as u64, received.upper), (size * 2, 4), "whole batches");
        let received = log.read(0, 8, 3, true, at(0)).unwrap();
        assert_eq!(received.bytes as u64, size, "at least one");
        assert_eq!(log.read(0, 8, 3, false, at(0)).unwrap().bytes, 0);
        assert_eq!(log.read(8, 8, 99, true, at(0)).unwrap().bytes, 0);
        let beyond = log.read(9, 99, 99, true, at(0));
        assert!(matches!(beyond, Err(LogError::OutOfRange { start: 0, end: 8, .. })));
    }

    #[test]
    fn a_read_that_must_not_wait_tells_what_is_not_in_memory() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        for n in 0..200 {
            append(&mut log, &Batch::of(2, 50, n), n).unwrap();
        }
        let wanted = log.read(101, 400, 500, true, at(0)).unwrap();
        for part in [".index", ".log"] {
            let kind = std::io::ErrorKind::WouldBlock;
            fs.fail_next(crate::testing::fs::Op::ReadNowait, part, kind);
            let cold = log.read_if(false, 101, 400, 500, true, at(0));
            let Err(LogError::Cold(slice)) = cold else { panic!("{part}: {cold:?}") };
            slice.file.prefetch(slice.pos, slice.len).unwrap();
            assert!(format!("{:?}", slice.file).contains(part), "{slice:?}");
        }
        let received = log.read_if(false, 101, 400, 500, true, at(0)).unwrap();
        assert_eq!((received.base_offset, received.bytes), (wanted.base_offset, wanted.bytes));
        assert_eq!(received.slices[0].pos, wanted.slices[0].pos);

        append(&mut log, &Batch::of(2, 50, 200).by(7, 0, 0).in_txn(), 200).unwrap();
        append(&mut log, &Batch::marker(7, 0, false, 201), 201).unwrap();
        let mut is_cold = |part, look: fn(&mut Log) -> Result<bool, LogError>| {
            fs.fail_next(crate::testing::fs::Op::ReadNowait, part, std::io::ErrorKind::WouldBlock);
            let cold = look(&mut log);
            assert!(matches!(cold, Err(LogError::Cold(_))), "{part}: {cold:?}");
            assert!(look(&mut log).unwrap(), "{part}");
        };
        let aborted =
            |log: &mut Log| Ok(!log.aborted_transactions(false, 0, 500, at(0))?.is_empty());
        is_cold(".txnindex", aborted);
        let by_time = |log: &mut Log| {
            let found = log.batch_for_timestamp_from(false, 50, 0, at(0))?;
            Ok(found.is_some_and(|f| f.header.base_offset == 98))
        };
        is_cold(".timeindex", by_time);
        is_cold(".log", by_time);
        let newest = |log: &mut Log| {
            let found = log.batch_with_max_timestamp(false, at(0))?;
            Ok(found.is_some_and(|f| f.header.max_timestamp == 201))
        };
        is_cold(".log", newest);
    }

    /// Writes a log with every kind of file through the real file system. The directory is kept
    /// where `VLTAVA_KEEP_LOG` says, to be looked at with `kafka-dump-log`.
    #[test]
    fn on_the_real_file_system() {
        use crate::base::ports::Fs as _;
        let scratch = tempfile::tempdir().unwrap();
        let kept = std::env::var_os("VLTAVA_KEEP_LOG").map(std::path::PathBuf::from);
        let path = kept.as_deref().unwrap_or_else(|| scratch.path());
        let fs = Arc::new(crate::os::OsFs);
        let open_dir = || {
            let files = Arc::new(FileCache::new(8));
            LogDir::open(fs.clone(), path, files).unwrap()
        };
        let (dir, _) = open_dir();
        let config = LogConfig { segment_bytes: 200_000, ..LogConfig::default() };
        let mut log = open(&dir, &config, Recovery::Clean).unwrap();
        for n in 0..400 {
            let sequence = n * 3;
            let stamp = 1_700_000_000_000 + i64::from(n * 7 % 50) * 1000 + i64::from(n);
            let batch = Batch::of(3, 500, stamp).at(0, n / 100);
            append(&mut log, &batch.by(7, 0, sequence), i64::from(n)).unwrap();
            if n % 40 == 39 {
                let txn = Batch::of(2, 50, stamp).at(0, n / 100).in_txn();
                append(&mut log, &txn.by(8, 0, n / 40 * 2), 0).unwrap();
                let marker = Batch::marker(8, 0, n % 80 == 39, stamp).at(0, n / 100);
                append(&mut log, &marker, 0).unwrap();
            }
        }
        let all = read_all(&mut log, 0, 100_000);
        assert_eq!(all.len(), 420);
        let entry = log.close_clean(at(0)).unwrap().unwrap();
        dir.mark_clean(1, &BTreeMap::from([(log.tp.clone(), entry)])).unwrap();
        drop((log, dir));
        let (dir, state) = open_dir();
        dir.take_marker().unwrap();
        assert!(state.clean && fs.stat(&path.join(".kafka_cleanshutdown")).unwrap().is_none());
        let mut log = open(&dir, &config, Recovery::Clean).unwrap();
        assert_eq!(read_all(&mut log, 0, 1_000_000), all);
        assert_eq!(log.aborted_transactions(true, 0, log.end, at(0)).unwrap().len(), 5);
        log.close_clean(at(0)).unwrap();
    }
}
