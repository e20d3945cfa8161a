//! Writes a segment again from its valid batches and those of other replicas, and swaps it in the way
//! the cleaner does, so that a crash leaves the old or the new one.

use std::{collections::VecDeque, io, ops::Range, sync::Arc};

use super::{
    fetch::{Fetcher, Part},
    scrub::{Interrupted, LogAccess},
};
use crate::{
    base::{
        Now, Offset,
        ports::{File, OpenMode},
    },
    log::{
        Assignment, DirtyRange, Log, LogDir, LogError,
        clean::write::{Placed, Writer, store_summary},
        epochs::Epochs,
        error::is_missing,
        gate::Reason,
        log::SegmentPaths,
        names,
        segment::{
            holes::Hole,
            txn_index::TxnEntry,
            walk::{Item, Walk},
            window::Access,
        },
    },
    record::{
        BatchHeader,
        batch::{assign, batches},
        control::EndTxnMarker,
        retain::placeholder,
    },
};

const BUFFER_BYTES: usize = 1 << 20;

pub(super) struct Job<'a> {
    pub(super) base: Offset,
    /// Taken from the preferred peer although they are readable here.
    pub(super) replace: &'a [Range<Offset>],
    /// Given up if no peer has them.
    pub(super) skip: &'a [Range<Offset>],
}

/// The segment as it was when the rewrite began.
struct Source {
    work: Assignment,
    dir: Arc<LogDir>,
    offsets: Range<Offset>,
    log_start: Offset,
    holes: Vec<Hole>,
    /// Aborted transactions, with their producers' epochs.
    txns: Vec<(TxnEntry, i16)>,
    epochs: Epochs,
    bytes_max: u64,
}

struct Output<'a> {
    source: &'a Source,
    job: &'a Job<'a>,
    writer: Writer,
    holes: Vec<Hole>,
    /// Some range came from a peer.
    has_fetched: bool,
}

pub(super) fn rewrite(
    log: &impl LogAccess,
    fetcher: &mut Fetcher<'_>,
    job: &Job<'_>,
    now: Now,
) -> Result<(), Interrupted> {
    let (source, walk) =
        log.with(|log| log.begin_rewrite(job.base, now))?.ok_or(Interrupted::Changed)?;
    let writer = Writer::new(job.base, source.work.config.index_interval_bytes, BUFFER_BYTES);
    let output = Output { source: &source, job, writer, holes: Vec::new(), has_fetched: false };
    let done = output.run(log, fetcher, walk, now);
    log.with(|log| {
        log.end_cleaning(&source.work, None);
        if done.is_err() { log.discard_cleaned(job.base) } else { Ok(()) }
    })?;
    done
}

impl Source {
    fn fault(&self, e: io::Error) -> Interrupted {
        self.dir.fault("repairing a segment in", self.dir.path(), e).into()
    }

    /// The ranges that come from peers, in order; holes with their description.
    fn ranges(&self, replace: &[Range<Offset>]) -> VecDeque<(Range<Offset>, Option<&Hole>)> {
        let (mut out, mut from) = (VecDeque::new(), self.offsets.start);
        for hole in self.holes.iter().map(Some).chain([None]) {
            let to = hole.map_or(self.offsets.end, |h| h.offsets.start);
            let between = replace.iter().map(|r| r.start.max(from)..r.end.min(to));
            out.extend(between.filter(|r| !r.is_empty()).map(|r| (r, None)));
            if let Some(hole) = hole {
                out.push_back((hole.offsets.clone(), Some(hole)));
                from = hole.offsets.end;
            }
        }
        out
    }
}

impl Output<'_> {
    fn run(
        mut self,
        log: &impl LogAccess,
        fetcher: &mut Fetcher<'_>,
        mut walk: Walk,
        now: Now,
    ) -> Result<(), Interrupted> {
        let (source, base) = (self.source, self.job.base);
        let fault = |e| source.fault(e);
        let create = |suffix| -> Result<Arc<dyn File>, Interrupted> {
            log.with(|log| log.create_cleaned(&source.work, base, suffix))?
                .ok_or(Interrupted::Changed)
        };
        self.writer.begin(create(names::LOG)?, None).map_err(fault)?;
        // No peer fills a hole below the log start, so the batches before it go too. A power cut can
        // bring deleted records back, and these would lack their tombstones and markers.
        // A tiered log replays them on the producers of its remote records, and needs the markers.
        let first_hole = source.holes.first().map(|hole| hole.offsets.start);
        let first_hole = first_hole.filter(|_| source.work.config.tier.is_none());
        let mut done = first_hole.filter(|start| *start < source.log_start).unwrap_or(base);
        let mut ranges = source.ranges(self.job.replace);
        loop {
            let item = walk.next_item().map_err(fault)?;
            let end = match &item {
                Some(Item::Batch(_, h)) => h.next_offset(),
                Some(Item::Corrupt(hole)) => hole.offsets.end,
                None => Offset::MAX,
            };
            while let Some((range, hole)) = ranges.pop_front_if(|(r, _)| r.start < end) {
                done = done.max(range.end);
                self.fill(fetcher, range, hole)?;
            }
            match item {
                Some(Item::Batch(pos, h)) if end > done => {
                    self.write(&h, walk.body(pos, &h).map_err(fault)?)?
                }
                Some(Item::Corrupt(hole))
                    if !source
                        .holes
                        .iter()
                        .any(|h| h.offsets.start <= hole.offsets.start && end <= h.offsets.end) =>
                {
                    log.with(|log| log.report_hole(&source.work, base, hole))?;
                }
                Some(_) => {}
                None => break,
            }
        }
        let Self { mut writer, holes, job, has_fetched, .. } = self;
        writer.txns = source.txns.iter().map(|(entry, _)| *entry).collect();
        let txns = (!writer.txns.is_empty()).then(|| create(names::TXN_INDEX)).transpose()?;
        let (index, times) = (create(names::INDEX)?, create(names::TIME_INDEX)?);
        let mut new = writer.finish(&index, &times, txns.as_ref(), vec![base]).map_err(fault)?;

        let summary = log.with(|log| {
            // Copying an index does not verify it, and replaced records may need another one.
            let verified = log.segment_at(base).and_then(|at| log.segments[at].txn_sum);
            new.txn_sum = verified.and(new.txn_sum).filter(|_| job.replace.is_empty());
            Ok(log.cleaned_summary(&new))
        })?;
        store_summary(&create(names::SUMMARY)?, &summary).map_err(fault)?;

        let partition_dir = log.with(|log| {
            let Some(at) = log.segment_at(base) else { return Ok(None) };
            if !log.take_in(&source.work, new, now)? {
                return Ok(None);
            }
            if !job.replace.is_empty() {
                log.segments[at].txns_stale = true;
                log.first_dirty = log.first_dirty.map(|at| at.min(base));
            }
            log.replace_holes(at, holes, !has_fetched, now)?;
            Ok(Some(log.partition_dir()))
        })?;

        // A rebuilt transaction index has changed the summary.
        let (fs, partition_dir) = (source.dir.fs(), partition_dir.ok_or(Interrupted::Changed)?);
        let file =
            fs.open(&partition_dir.join(names::file(base, names::SUMMARY)), OpenMode::ReadWrite);
        if let Err(e) = file.and_then(|file| file.sync())
            && !is_missing(&e)
        {
            return Err(fault(e));
        }
        match fs.sync_dir(&partition_dir) {
            Err(e) if is_missing(&e) => Err(Interrupted::Changed),
            done => done.map_err(fault),
        }
    }

    fn fill(
        &mut self,
        fetcher: &mut Fetcher<'_>,
        range: Range<Offset>,
        hole: Option<&Hole>,
    ) -> Result<(), Interrupted> {
        let (mut left, preferred) =
            (range.start.max(self.source.log_start)..range.end, fetcher.preferred);
        // Whole segments may be missing here: more bytes or offsets than one can hold.
        let open_ended =
            hole.filter(|h| h.bytes.is_empty() && range.end == self.source.offsets.end);
        let mut limit =
            open_ended.map_or(range.end, |_| range.end.min(self.job.base + i64::from(i32::MAX)));
        // The rest becomes a segment, which must begin with a batch. The log start may be inside one.
        let first = (left.start > range.start).then_some(left.start);
        while left.start < limit
            && (open_ended.is_none()
                || self.writer.size() < self.source.bytes_max
                || first == Some(left.start))
        {
            left.start = match (fetcher.fetch(&left), hole) {
                (Part::Records(records, next), _)
                    if hole.is_some() || fetcher.preferred == preferred =>
                {
                    self.has_fetched = true;
                    for (h, bytes) in batches(&records).flatten() {
                        match h.next_offset() <= limit {
                            true => self.write(&h, bytes)?,
                            false => limit = limit.min(h.base_offset),
                        }
                    }
                    next.min(limit)
                }
                (Part::Unavailable(next), Some(hole)) => {
                    let lost = left.start..next.min(limit);
                    match self.job.skip.iter().any(|s| s.start <= lost.start && lost.end <= s.end) {
                        true => self.skip(lost)?,
                        false => self.leave_hole(lost, hole),
                    }
                    next.min(limit)
                }
                _ => return Err(Interrupted::Changed),
            };
        }
        if let Some(hole) = open_ended.filter(|_| !left.is_empty()) {
            // A segment's batches reach the next segment.
            if self.writer.contents.end < Some(left.start) {
                self.skip(left.start - 1..left.start)?;
            }
            let size = self.writer.size();
            self.writer.count_hole(0, left.end);
            self.holes.push(Hole::new(left, size..size, hole.cause.clone()));
        }
        fetcher.preferred = preferred;
        Ok(())
    }

    fn leave_hole(&mut self, offsets: Range<Offset>, old: &Hole) {
        // As a walk will find it: from the end of the previous batch, adjacent ones as one.
        let (mut from, mut pos) =
            (self.writer.contents.end.unwrap_or(offsets.start), self.writer.size());
        if let Some(previous) = self.holes.pop_if(|h| h.bytes.end == pos) {
            (from, pos) = (previous.offsets.start, previous.bytes.start);
        }
        self.writer.leave_hole(offsets.end);
        self.holes.push(Hole::new(from..offsets.end, pos..self.writer.size(), old.cause.clone()));
    }

    /// Covers `offsets` with empty batches, which clients and followers know from compaction. Abort
    /// markers are restored from the index: without them consumers would drop later transactions.
    fn skip(&mut self, offsets: Range<Offset>) -> Result<(), Interrupted> {
        let Source { txns, epochs, .. } = self.source;
        let mut at = offsets.start;
        while at < offsets.end {
            let abort = txns.iter().find(|(txn, _)| txn.last_offset >= at);
            let timestamp = self.writer.max.0;
            let mut bytes = match abort {
                Some((txn, epoch)) if txn.last_offset == at => {
                    EndTxnMarker { commit: false, coordinator_epoch: 0 }
                        .batch(txn.producer_id, *epoch, timestamp)
                        .to_vec()
                }
                _ => {
                    let stops = epochs
                        .boundaries()
                        .into_iter()
                        .chain(abort.map(|(txn, _)| txn.last_offset));
                    let end = stops.filter(|stop| *stop > at).fold(offsets.end, Offset::min);
                    placeholder(at, i32::try_from(end - at - 1).unwrap_or(i32::MAX - 1), -1)
                        .to_vec()
                }
            };
            assign(&mut bytes, at, epochs.epoch_at(at).unwrap_or(-1));
            let h = BatchHeader::read(&bytes).map_err(LogError::from)?;
            self.write(&h, &bytes)?;
            at = h.next_offset();
        }
        Ok(())
    }

    fn write(&mut self, h: &BatchHeader, bytes: &[u8]) -> Result<(), Interrupted> {
        let end = self.writer.contents.end.unwrap_or(self.job.base);
        if self.source.work.is_aborted() {
            return Err(Interrupted::Changed);
        }
        if h.base_offset < end {
            return Err(LogError::UnexpectedOffset { actual: h.base_offset, end }.into());
        }
        let (size, max) = (h.size as u64, i32::MAX as u64);
        if self.writer.size() + size > max {
            return Err(LogError::TooLarge { size, max }.into());
        }
        self.writer.copy(bytes, Placed::of(h, h.size)).map_err(|e| self.source.fault(e))
    }
}

impl Log {
    /// Closes the segment at `base` if it is active, and keeps the cleaner and retention away.
    fn begin_rewrite(
        &mut self,
        base: Offset,
        now: Now,
    ) -> Result<Option<(Source, Walk)>, LogError> {
        self.dir.check()?;
        let Ok(at) = self.segments.binary_search_by_key(&base, |s| s.base) else { return Ok(None) };
        // Filling the disk would take the leaderships of healthy replicas too.
        let size = self.segments[at].size;
        if self.dir.space()?.usable < size {
            self.dir.want_space(size);
            return Err(LogError::Full(format!(
                "repairing {}, which needs {size} free bytes",
                self.tp
            )));
        }
        if self.segments[at].next.is_none() && self.end > base {
            self.roll(self.end, now)?;
        }
        let Some(next) = self.segments[at].next else { return Ok(None) };
        let txns = self.txn_entries(at, true)?;
        let txns = txns
            .into_iter()
            .map(|e| (e, self.producers.epoch_of(e.producer_id).unwrap_or(0)))
            .collect();
        self.abort_cleaning();
        self.discard_cleaned(base)?;
        let segment = &mut self.segments[at];
        let file = segment.log_file(SegmentPaths::of(&self.dir, &self.tp))?;
        let mut walk = Walk::new(file, segment.layout(), Access::Salvaging);
        walk.expect_bytes(usize::MAX);
        let nothing =
            DirtyRange { first_dirty: 0, upto: 0, clean_bytes: 0, dirty_bytes: 0, overdue: false };
        let mut holes = segment.holes().to_vec();
        // Batches of an outdated file need not end where the right ones do.
        holes.dedup_by(|later, hole| {
            let joins = hole.has_wrong_epoch() && hole.offsets.end == later.offsets.start;
            if joins {
                hole.offsets.end = later.offsets.end;
                hole.bytes.end = later.bytes.end;
            }
            joins
        });
        let mut work = self.begin_cleaning(nothing);
        work.reason = Reason::Repair;
        let source = Source {
            holes,
            work,
            dir: Arc::clone(&self.dir),
            offsets: base..next,
            log_start: self.log_start,
            txns,
            epochs: self.epochs.clone(),
            bytes_max: self.config.segment_bytes.min(1 << 30),
        };
        Ok(Some((source, walk)))
    }
}
