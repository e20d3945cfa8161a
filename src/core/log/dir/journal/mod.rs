//! The write-ahead journal of a log directory, for topics with `flush.messages=1`.
//!
//! A request appends to many partitions. An `fdatasync` of each segment writes an inode and flushes
//! the device's cache every time, and `syncfs` also waits for the dirty pages of every other
//! process. So a small batch is appended to its segment as always, and copied here. One sequential
//! write and one `fdatasync` of blocks that exist already, a *commit*, serve all waiting partitions.
//!
//! There are two files. While one takes commits, a *checkpoint* syncs the segments that the other
//! covers, and then empties it by raising the generation in its header. After a crash,
//! [`LogDir::open`] writes the remaining batches into their segments (`replay`), so recovery and
//! everything else that reads segments knows nothing of the journal.
//!
//! Invariants:
//! - A segment with entries is not truncated, replaced, renamed or removed, nor is its directory: a
//!   replay could restore deleted records, or miss the file. [`LogDir::uncover`] checkpoints first.
//!   The directory's `Fs` calls it for every such change of a path, and `Segment::cut` for the only
//!   change through a descriptor.
//! - The journal may decline any batch: while it is created or full, or if the disk lacks space. The
//!   log then syncs its own files (`log/journaled`).
//! - A clean shutdown removes the files, so Apache Kafka and older versions find everything.
//! - While the files may have entries, a visible file says so (`marker`).
//! - Locks are taken in the order partition, `maintenance`, `writer`, `state`.
//!
//! The journal takes batches of up to 128 KiB. It is created once a partition has had a few synced
//! appends, and takes at most 1 % of the file system. A truncated journal, or a corrupt last
//! commit, is detected only as far as the manifest was on disk. If a segment with entries is
//! missing, a start skips them, and the commands for a stopped node fail.

pub(super) mod format;
#[cfg(test)]
mod journal_test;
mod marker;
pub(super) mod replay;
mod state;

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

pub(in crate::log) use self::format::Anchor;
use self::{
    format::{HEADER_PAGES, PAGE_BYTES, PageBuffer},
    state::{State, Status, file_of},
};
use super::{LogDir, MANY_LOGS};
use crate::{
    base::{
        Mutant,
        blocking::{self, Mutex},
        mutant,
        ports::{File, OpenMode},
    },
    log::{LogError, log::flush::Unsynced},
};

const FILES: [&str; 2] = [".vltava_journal.0", ".vltava_journal.1"];
/// The size of each file. It bounds the time of a replay.
pub(super) const FILE_BYTES: u64 = 32 << 20;
/// Each file takes at most this fraction of the file system.
const FILE_SYSTEM_SHARE: u64 = 200;
const FILE_PAGES_MIN: usize = 8;
const FILL_PAGES: usize = 256;

#[derive(Default)]
struct Writer {
    files: Vec<Arc<dyn File>>,
    commit: Vec<u8>,
    buffer: PageBuffer,
    /// A commit found no space, so an empty queue no longer means that all entries are durable.
    has_dropped: bool,
}

#[derive(Default)]
pub(super) struct Journal {
    /// Held while the files are created, checkpointed or removed.
    maintenance: Mutex<()>,
    writer: Mutex<Writer>,
    state: Mutex<State>,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Journal")
    }
}

impl LogDir {
    /// Queues `batch`, which was appended to `segment` behind `anchor`, for the next commit. Returns
    /// the generation that accepted it; `known` is the last one that did so for this segment.
    pub(in crate::log) fn journal_batch(
        &self,
        partition: &str,
        anchor: &Anchor,
        batch: &[&[u8]],
        known: Option<u64>,
        segment: impl FnOnce() -> Unsynced,
    ) -> Option<u64> {
        let mut state = self.journal.state.lock();
        state.push(partition, anchor, batch).then(|| {
            if known != Some(state.generation) {
                state.cover(segment());
            }
            state.generation
        })
    }

    /// Makes every batch durable that the journal has accepted.
    pub(in crate::log) fn commit_journal(&self) -> Result<(), LogError> {
        match self.write_commit(|_| {}) {
            Err(LogError::Full(_)) => self.close_journal(),
            done => done.map(drop),
        }
    }

    /// Returns the generation that was written. No entry comes between the commit and `then`.
    fn write_commit(&self, then: fn(&mut State)) -> Result<u64, LogError> {
        let writer = &mut *blocking::lock(&self.journal.writer);
        self.check()?;
        if writer.has_dropped {
            return Err(LogError::Full("writing the journal".to_owned()));
        }
        let mut state = self.journal.state.lock();
        let place = state.take(&mut writer.commit);
        then(&mut state);
        drop(state);
        let (index, pages) = (file_of(place.generation), format::pages_for(writer.commit.len()));
        if let Some(file) = writer.files.get(index).filter(|_| pages > 0) {
            let bytes = writer.buffer.encode(place.generation, &writer.commit, pages);
            let written = self.write_pages(&**file, index, place.page, bytes);
            writer.has_dropped = written.is_err();
            written?;
        }
        Ok(place.generation)
    }

    /// Even an overwrite can fail with `Full`, on a file system that copies on write.
    fn write_pages(
        &self,
        file: &dyn File,
        index: usize,
        page: usize,
        bytes: &[u8],
    ) -> Result<(), LogError> {
        file.write_all_at(&[bytes], (page * PAGE_BYTES) as u64)
            .map_err(|e| self.fault("writing", &self.journal_path(index), e))?;
        if mutant(Mutant::JournalUnsynced) {
            return Ok(());
        }
        self.sync_file(file)
    }

    /// Whether [`LogDir::maintain_journal`] has work.
    pub(super) fn journal_needs_maintenance(&self) -> bool {
        let state = self.journal.state.lock();
        (state.status == Status::Wanted || state.is_nearly_full()) && self.offline.get().is_none()
    }

    /// Creates the files, or frees space in them. Commits go on meanwhile.
    pub(super) fn maintain_journal(&self, file_bytes: u64) -> Result<(), LogError> {
        self.create_journal(file_bytes)?;
        self.checkpoint_if(State::is_nearly_full)
    }

    /// Syncs the segments that depend on the journal, and lets one that lacked space try again. To
    /// be called now and then.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn checkpoint_journal(&self) -> Result<(), LogError> {
        self.checkpoint_if(State::has_entries)?;
        let _guard = blocking::lock(&self.journal.maintenance);
        let mut state = self.journal.state.lock();
        if state.status == Status::Closed {
            state.status = Status::Unused;
        }
        Ok(())
    }

    /// Makes sure that no entry, and no buffered append, refers to the file at `path` or to one in
    /// that directory.
    pub(in crate::log) fn uncover(&self, path: &Path) -> Result<(), LogError> {
        self.uncover_buffered(path)?;
        self.checkpoint_if(|state| state.covers(path) && !mutant(Mutant::JournalOutlivesSegment))
    }

    fn checkpoint_if(&self, is_due: impl Fn(&State) -> bool) -> Result<(), LogError> {
        let is_due = || is_due(&self.journal.state.lock());
        if !is_due() {
            return Ok(());
        }
        let _guard = blocking::lock(&self.journal.maintenance);
        if !is_due() {
            return Ok(());
        }
        match self.checkpoint() {
            Err(LogError::Full(_)) => self.drain_journal(),
            done => done,
        }
    }

    fn checkpoint(&self) -> Result<(), LogError> {
        let generation = self.write_commit(State::switch)?;
        let index = file_of(generation);
        self.sync_covered(index)?;
        let file = blocking::lock(&self.journal.writer).files.get(index).cloned();
        if let Some(file) = file {
            let mut buffer = PageBuffer::default();
            self.write_pages(&*file, index, 0, buffer.encode(generation + 2, &[], HEADER_PAGES))?;
        }
        self.journal.state.lock().release(index);
        Ok(())
    }

    fn sync_covered(&self, index: usize) -> Result<(), LogError> {
        let segments = self.journal.state.lock().segments(index);
        if mutant(Mutant::JournalEmptiedEarly) { Ok(()) } else { self.sync_segments(&segments) }
    }

    /// One at a time, unless they are many: a commit then waits for one segment's pages at most.
    fn sync_segments(&self, segments: &[Unsynced]) -> Result<(), LogError> {
        let is_whole = segments.len() >= MANY_LOGS && self.prefers_volume_sync(segments.len());
        if !(is_whole && self.sync_volume()) {
            return self.sync_files_one_by_one(segments);
        }
        // Operators link partitions to other disks.
        let own = self.fs.device(&self.path);
        let linked = segments.iter().filter(|segment| self.fs.device(&segment.path) != own);
        self.sync_files_one_by_one(&linked.cloned().collect::<Vec<_>>())
    }

    fn create_journal(&self, file_bytes: u64) -> Result<(), LogError> {
        let _guard = blocking::lock(&self.journal.maintenance);
        let mut state = self.journal.state.lock();
        if state.status != Status::Wanted {
            return Ok(());
        }
        state.status = Status::Closed;
        let generation = (state.generation + 1).next_multiple_of(2);
        drop(state);
        self.check()?;
        let space = self.space()?;
        let bytes = file_bytes.min(space.total / FILE_SYSTEM_SHARE);
        let pages = usize::try_from(bytes).unwrap_or(0) / PAGE_BYTES;
        // With less free, the directory already gives up its preallocation.
        if pages < FILE_PAGES_MIN || space.usable < space.total / 5 {
            return Ok(());
        }
        let files = (generation..generation + 2).map(|generation| self.fill(generation, pages));
        let mut files = files.collect::<io::Result<Vec<_>>>();
        if files.is_ok() {
            self.sync_files(&[], std::slice::from_ref(&self.path))?;
            files = self.write_journal_marker().and(files);
        }
        match files {
            Ok(files) => {
                *blocking::lock(&self.journal.writer) = Writer { files, ..Writer::default() };
                self.journal.state.lock().open(generation, pages);
                Ok(())
            }
            Err(e) => {
                tracing::warn!(
                    dir = %self.path.display(),
                    "Failed to create the journal: {e}. Topics with flush.messages=1 stay durable, \
                     but are slower. Check the disk and its free space"
                );
                self.remove_journal()
            }
        }
    }

    /// Writes every page, so that no commit has to allocate a block or to sync the inode.
    fn fill(&self, generation: u64, pages: usize) -> io::Result<Arc<dyn File>> {
        let file = self.fs.open(&self.journal_path(file_of(generation)), OpenMode::Truncate)?;
        let mut buffer = PageBuffer::default();
        let empty = buffer.encode(generation, &[], pages.min(FILL_PAGES));
        // Some file systems accept the flag, but not our alignment.
        file.bypass_cache(true);
        if file.write_all_at(&[&empty[..PAGE_BYTES]], PAGE_BYTES as u64).is_err() {
            file.bypass_cache(false);
        }
        for page in (0..pages).step_by(FILL_PAGES) {
            let bytes = (pages - page).min(FILL_PAGES) * PAGE_BYTES;
            file.write_all_at(&[&empty[..bytes]], (page * PAGE_BYTES) as u64)?;
            // Logs are being synced meanwhile, and each waits for all that the device has cached.
            file.sync()?;
        }
        Ok(file)
    }

    /// Syncs the segments that depend on the journal, and removes it.
    pub(super) fn close_journal(&self) -> Result<(), LogError> {
        let _guard = blocking::lock(&self.journal.maintenance);
        self.drain_journal()
    }

    fn drain_journal(&self) -> Result<(), LogError> {
        self.check()?;
        let before = std::mem::replace(&mut self.journal.state.lock().status, Status::Closed);
        if before != Status::Open {
            return Ok(());
        }
        (0..FILES.len()).try_for_each(|index| self.sync_covered(index))?;
        *blocking::lock(&self.journal.writer) = Writer::default();
        self.remove_journal()?;
        (0..FILES.len()).for_each(|index| self.journal.state.lock().release(index));
        Ok(())
    }

    fn remove_journal(&self) -> Result<(), LogError> {
        self.remove_journal_marker()?;
        for name in FILES {
            let removed = self.fs.remove_file(&self.path.join(name));
            removed.map_err(|e| self.fatal("removing the journal in", e))?;
        }
        self.lift_barrier(super::barrier::JOURNAL)?;
        self.sync_files(&[], std::slice::from_ref(&self.path))
    }

    fn journal_path(&self, index: usize) -> PathBuf {
        self.path.join(FILES[index])
    }
}
