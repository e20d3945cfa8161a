//! The scrub of one log: reads every batch from the disk, records corrupt ranges, and rebuilds derived
//! files that do not match. Synchronous and long; the log is locked only before and after each segment.

use std::{io, path::PathBuf, sync::Arc};

use super::indexes::{IndexCheck, TxnCheck};
use crate::{
    base::{
        Now, Offset,
        ports::{File, OpenMode},
    },
    log::{
        Log, LogDir, LogError,
        checkpoint::CHECKPOINT_BYTES_MAX,
        clean::write::{Placed, Writer},
        epochs::Epochs,
        log::{SegmentPaths, append::read_marker},
        names,
        producers::snapshot,
        segment::{
            holes::{Hole, Taint},
            txn_index::{self, TxnEntry},
            walk::{Item, Layout, Walk},
            window::Access,
        },
    },
};

/// Bytes between two calls of `pace`.
const PACE_BYTES: u64 = 256 << 10;
/// A segment that was written this recently stays in the page cache: consumers still need it.
const HOT_MS: i64 = 600_000;
/// How often a segment is read if it keeps being replaced meanwhile.
const ATTEMPTS: usize = 3;

/// Why a scrub or a repair did not finish.
#[derive(Debug, thiserror::Error)]
pub enum Interrupted {
    /// The log changed, was deleted, or the process stops: try again later.
    #[error("the log changed or was closed meanwhile")]
    Changed,
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Access to a log, for moments, under its owner's lock.
pub trait LogAccess {
    /// Lets `f` use the log.
    ///
    /// # Errors
    /// What `f` returns; `Changed` once the log was deleted or closed.
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> Result<R, LogError>) -> Result<R, Interrupted>;
}

impl LogAccess for std::cell::RefCell<Log> {
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> Result<R, LogError>) -> Result<R, Interrupted> {
        Ok(f(&mut self.borrow_mut())?)
    }
}

/// Which segments to scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScrubScope {
    /// All, and the log's other files.
    All,
    /// Those in which something was found wrong since their last scrub.
    Suspects,
}

/// A segment as it was when its scrub began.
struct Target {
    dir: Arc<LogDir>,
    partition_dir: PathBuf,
    generation: (u64, u64),
    file: Arc<dyn File>,
    layout: Layout,
    index_bytes: [Option<u64>; 2],
    index_interval: u64,
    /// The transaction index, if it has no checksum yet.
    unverified_txns: Option<Vec<TxnEntry>>,
    is_hot: bool,
}

struct Findings {
    holes: Vec<Hole>,
    /// Has counted the batches, and holds the indexes that they should have.
    counted: Writer,
    valid_indexes: [bool; 2],
    valid_txns: bool,
}

/// Scrubs a log. `pace` gets the bytes read since its last call, may sleep, and returns false to stop.
///
/// # Errors
/// [`Interrupted`]. Corruption is no error: it is in [`Log::corruption`] afterwards.
pub fn scrub(
    log: &impl LogAccess,
    scope: ScrubScope,
    now: Now,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<(), Interrupted> {
    // All at once: the scrub's own reads push descriptors out of the cache.
    let deleted = log.with(|log| {
        log.dir.check()?;
        log.load(now)?;
        log.find_deleted(0..log.segments.len())
    })?;
    deleted.into_iter().try_for_each(|segment| segment.rescue(log))?;

    let end = log.with(|log| {
        if log.is_on_disk() {
            if scope == ScrubScope::All {
                log.load_restored_files(now)?;
            }
            log.verify_small_files()?;
        }
        Ok(log.end)
    })?;
    let (mut from, mut txns, mut attempts) = (0, TxnCheck::default(), 0);
    while let Some(target) = next_target(log, from, scope, now)? {
        if target.layout.base != from || attempts > 0 {
            txns.skip();
        }
        let read = target
            .read(&mut txns, pace)
            .map_err(|e| target.dir.fault("scrubbing", &target.partition_dir, e))?;
        let findings = read.ok_or(Interrupted::Changed)?;
        attempts += 1;
        if log.with(|log| log.end_scrub(&target, findings, now))? {
            let Some(next) = target.layout.next.filter(|next| *next <= end) else { break };
            (from, attempts) = (next, 0);
        } else if attempts == ATTEMPTS {
            return Err(Interrupted::Changed);
        }
    }
    if scope == ScrubScope::All { verify_snapshots(log) } else { Ok(()) }
}

/// Begins the scrub of the next segment, which may have been deleted since the scrub began.
fn next_target(
    log: &impl LogAccess,
    from: Offset,
    scope: ScrubScope,
    now: Now,
) -> Result<Option<Target>, Interrupted> {
    let deleted = log.with(|log| {
        let next = log.next_to_scrub(from, scope);
        log.find_deleted(next.map_or(0..0, |at| at..at + 1))
    })?;
    deleted.into_iter().try_for_each(|segment| segment.rescue(log))?;
    log.with(|log| log.begin_scrub(from, scope, now))
}

fn verify_snapshots(log: &impl LogAccess) -> Result<(), Interrupted> {
    let list = |log: &mut Log| if log.is_on_disk() { log.snapshots() } else { Ok(Vec::new()) };
    let (dir, partition_dir) = log.with(|log| Ok(log.dir_to_sync()))?;
    for offset in log.with(list)? {
        let crc = log.with(|log| Ok(log.snapshot_crc(offset)))?;
        let read = snapshot::read(
            &**dir.fs(),
            &partition_dir.join(names::file(offset, names::SNAPSHOT)),
            crc,
        );
        if !matches!(read, Ok(Some(_))) {
            // Again under the lock: it may have been written or deleted meanwhile.
            log.with(|log| {
                if list(log)?.contains(&offset) {
                    log.read_snapshot(offset).map(drop)
                } else {
                    Ok(())
                }
            })?;
        }
    }
    Ok(())
}

impl Target {
    /// The first `len` bytes of an index file; `None` if they cannot be read, so it is rebuilt.
    fn read_index(&self, suffix: &str, len: Option<u64>) -> Option<Vec<u8>> {
        let Some(len) = len else { return Some(Vec::new()) };
        let path = self.partition_dir.join(names::file(self.layout.base, suffix));
        let file = self.dir.fs().open(&path, OpenMode::Read).ok()?;
        if !self.is_hot {
            file.evict(0, len);
        }
        // An index has at most one entry for each batch.
        let mut bytes = vec![0; usize::try_from(len).ok().filter(|_| len <= self.layout.size)?];
        file.read_exact_at(&mut bytes, 0).ok().map(|()| bytes)
    }

    /// `None` if `pace` stopped it.
    fn read(
        &self,
        txns: &mut TxnCheck,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> io::Result<Option<Findings>> {
        let Layout { base, size, ref contents, .. } = self.layout;
        let offsets = self.read_index(names::INDEX, self.index_bytes[0]);
        let times = self.read_index(names::TIME_INDEX, self.index_bytes[1]);
        let mut indexes = IndexCheck::new(
            base,
            offsets.as_deref().unwrap_or_default(),
            times.as_deref().unwrap_or_default(),
        );
        txns.begin_segment(self.unverified_txns.clone().unwrap_or_default());
        let evict = |len| {
            if !self.is_hot {
                self.file.evict(0, len)
            }
        };
        evict(size);
        let mut walk = Walk::new(Arc::clone(&self.file), self.layout.clone(), Access::Salvaging);
        walk.expect_bytes(usize::MAX);
        let mut counted = Writer::new(base, self.index_interval, usize::MAX);
        let (mut holes, mut paced) = (Vec::new(), 0);
        while let Some(item) = walk.next_item()? {
            match item {
                Item::Batch(pos, h) => {
                    indexes.add(pos, &h);
                    txns.add(
                        &h,
                        if h.is_control() { read_marker(&h, walk.body(pos, &h)?) } else { None },
                    );
                    counted.count(Placed::of(&h, h.size))?;
                }
                Item::Corrupt(hole) => {
                    txns.skip();
                    counted.count_hole(hole.bytes.end - hole.bytes.start, hole.offsets.end);
                    holes.push(hole);
                }
            }
            if counted.size() - paced >= PACE_BYTES {
                // What was scrubbed must not push useful pages out.
                evict(counted.size());
                if !pace(counted.size() - std::mem::replace(&mut paced, counted.size())) {
                    return Ok(None);
                }
            }
        }
        if holes.is_empty()
            && contents.complete
            && (contents.offset_sum != counted.contents.offset_sum
                || contents.crc_sum.is_some_and(|sum| Some(sum) != counted.contents.crc_sum))
        {
            let cause = "the batches differ from those originally written".to_owned();
            let offsets = base..self.layout.next.or(contents.end).unwrap_or(base);
            // No walk sees this hole, so a replay may have taken its batches for the right ones.
            holes.push(Hole { taint: Taint::Producers, ..Hole::new(offsets, 0..size, cause) });
        }
        let [valid_offsets, valid_times] = indexes.confirmed();
        let valid_indexes = [valid_offsets && offsets.is_some(), valid_times && times.is_some()];
        let findings = Findings { holes, counted, valid_indexes, valid_txns: txns.confirmed() };
        Ok(pace(size.saturating_sub(paced)).then_some(findings))
    }
}

impl Log {
    fn verify_small_files(&mut self) -> Result<(), LogError> {
        SegmentPaths::of(&self.dir, &self.tp).restore_dir()?;
        self.restore_start_marker()?;
        if self.topic_id.is_some() && self.dir.topic_id(&self.tp)? != self.topic_id {
            self.note_rebuilt(names::PARTITION_METADATA);
            self.write_topic_id()?;
        }
        self.verify_epochs(false)?;
        let (path, text) = (self.partition_dir().join(names::EPOCHS), self.epochs.text());
        let stored = self.dir.read_text(&path, CHECKPOINT_BYTES_MAX)?.unwrap_or_default();
        // The file may lag at both ends.
        let settled = |mut epochs: Epochs| {
            epochs.truncate_start(self.log_start);
            epochs.truncate_end(self.epochs.unsaved_from().min(self.end));
            epochs.text()
        };
        if Epochs::parse(&stored).map(settled) != Ok(settled(self.epochs.clone())) {
            self.note_rebuilt(names::EPOCHS);
            self.dir.write_atomic(&path, &text)?;
            self.epochs.saved();
        }
        Ok(())
    }

    /// The first segment in `scope` that ends after `from`.
    fn next_to_scrub(&self, from: Offset, scope: ScrubScope) -> Option<usize> {
        let mut candidates = self.segment_at(from).unwrap_or(0)..self.segments.len();
        candidates.find(|at| scope == ScrubScope::All || self.segments[*at].suspect)
    }

    fn begin_scrub(
        &mut self,
        from: Offset,
        scope: ScrubScope,
        now: Now,
    ) -> Result<Option<Target>, LogError> {
        self.dir.check()?;
        let Some(at) = self.next_to_scrub(from, scope) else { return Ok(None) };
        let txns = self.txn_entries(at, true)?;
        let (dir, partition_dir) = self.dir_to_sync();
        let (paths, segment) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments[at]);
        // An open descriptor would hide that the file was deleted or replaced.
        segment.close_files(dir.files());
        let is_hot = match segment.appended_ms(paths) {
            // It is gone, and the disk has no space for an empty one.
            Err(LogError::Full(_)) => false,
            appended_ms => now.wall_ms.saturating_sub(appended_ms?) < HOT_MS,
        };
        Ok(Some(Target {
            dir,
            partition_dir,
            generation: (self.id, self.integrity.generation),
            file: segment.log_file(paths)?,
            layout: segment.layout(),
            index_bytes: segment.stored_index_bytes(),
            index_interval: self.config.index_interval_bytes,
            unverified_txns: segment.txn_sum.is_none().then_some(txns),
            is_hot,
        }))
    }

    /// Applies the findings. False if they are out of date.
    fn end_scrub(
        &mut self,
        target: &Target,
        findings: Findings,
        now: Now,
    ) -> Result<bool, LogError> {
        if !Arc::ptr_eq(&self.dir, &target.dir)
            || target.generation != (self.id, self.integrity.generation)
        {
            return Ok(false);
        }
        let base = target.layout.base;
        // Retention may have deleted it.
        let Ok(at) = self.segments.binary_search_by_key(&base, |s| s.base) else { return Ok(true) };
        let Findings { mut holes, counted, valid_indexes, valid_txns } = findings;
        let (paths, segment) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments[at]);
        let has_grown = segment.size != target.layout.size;
        let later =
            segment.holes().iter().filter(|h| has_grown && h.bytes.start >= target.layout.size);
        holes.extend(later.cloned());
        // The derived files still describe corrupt batches correctly, and a repair replaces them.
        if !holes.is_empty() {
            segment.restore_evidence(paths)?;
            return self.replace_holes(at, holes, false, now).map(|()| true);
        }
        segment.may_be_tainted = false;
        if let Some(entries) = &target.unverified_txns {
            segment.txns_stale |= !valid_txns;
            if valid_txns && !has_grown && segment.txn_sum.is_none() {
                segment.txn_sum = Some(txn_index::sum(entries));
            }
        }
        if !has_grown {
            segment.adopt(counted.contents.clone(), counted.max);
        }
        if valid_indexes.contains(&false) {
            if has_grown {
                segment.rebuild_indexes(paths, &self.config)?;
            } else {
                let (offsets, times) = counted.into_indexes();
                segment.install_indexes(paths, offsets, times)?;
            }
            self.closed_unsynced = true;
        }
        if segment.next.is_some() {
            segment.update_summary(paths)?;
        }
        for (suffix, valid) in [names::INDEX, names::TIME_INDEX].into_iter().zip(valid_indexes) {
            if !valid {
                self.note_rebuilt(&names::file(base, suffix));
            }
        }
        self.replace_holes(at, holes, false, now).map(|()| true)
    }
}
