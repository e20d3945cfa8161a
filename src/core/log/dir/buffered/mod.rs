//! Buffered appends: many small batches become one write to their segment.
//!
//! A `write` of 300 bytes costs more than all else that a broker does for the batch, on each replica.
//! So in a directory that takes thousands of them a second, a busy segment collects its appends in
//! memory (`file`), and readers get them from there. Each is also copied to a memory-mapped file, the
//! *ring* (`format`), which survives `kill -9` as a write does. [`LogDir::open`] puts what the ring has
//! into the segments (`replay`), so recovery knows nothing of it.
//!
//! The ring has two halves. A *flush cycle* (`run_cycle`), at least every 100 ms, lets the other
//! half take the appends, writes out all buffered bytes, and empties the first. It also
//! preallocates for these segments.
//!
//! With more than four cores the ring has several *lanes*, each with its own halves and lock, so that
//! appends share no lock of the whole node. A partition always uses the same lane, which keeps its
//! records in order. Reserving space in one lane without a lock would not do: a record counts only
//! once all before it are complete, so a preempted thread would delay all others.
//!
//! Invariants:
//! - A buffered byte is in the ring until it is in its segment.
//! - Bytes are buffered only where the segment is preallocated, so a full disk cannot strand them.
//! - Whatever reaches a segment by its path, such as a sync, writes out its buffered bytes first.
//! - The ring is not synced, so a power cut can bring back old records. A segment that had any is
//!   therefore not truncated, renamed or removed until the ring is durably free of them.
//! - While there is a ring, the manifest does not claim that the segments alone survive a kill. A
//!   start without the ring, or by another version, counts as a power cut.
//! - A shutdown removes the ring, unless the disk is stalled or has failed. The process then fails.
//! - Released records are overwritten within a few cycles, so that deleted data does not linger.
//! - Locks are taken in the order partition, `ring_state`, `files`, a file's own, one lane's.
//!
//! A `write` to the ring for each request, in place of the mapping, saves nothing at saturation.
//!
//! Appends are not buffered on XFS with reflinks: `cp` would share the ring's blocks, and a mapped
//! write could then end the process on a full disk.
//!
//! Only appends of up to 8 KiB are buffered, for at most 1,024 segments. A lane has at most 8 MiB.

#[cfg(test)]
mod buffered_test;
mod cycle;
mod driver;
mod file;
mod format;
#[cfg(test)]
mod lanes_test;
mod replay;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    ops::Bound,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
        mpsc::SyncSender,
    },
    time::Duration,
};

pub(in crate::log) use self::file::{Appended, BufferedFile};
use self::{cycle::RingState, format::Lane};
pub use self::{cycle::run_cycle, driver::start};
use super::LogDir;
use crate::{
    base::{
        Offset, TopicPartition,
        blocking::Mutex,
        mapping::Mapper,
        ports::{File, Fs},
    },
    log::{LogError, log::SegmentPaths, names},
    record::batch::crc32c,
};

/// Visible, so that `cp dir/*` takes it along.
pub(super) const RING_FILE: &str = "vltava-held-appends";
/// The longest time between two flush cycles.
const PERIOD: Duration = Duration::from_millis(100);
/// For a larger append, the two copies cost about as much as they save.
pub(in crate::log) const APPEND_BYTES_MAX: usize = 8 << 10;
/// Each keeps a descriptor open.
const FILES_MAX: usize = 1024;
const CORES_PER_LANE: usize = 4;
const LANES_MAX: usize = 8;
/// An idle driver looks at the rate after the small appends of a busy second, divided by this.
const LOOKS_A_SECOND: u64 = 4;

/// When appends are buffered, and how many.
#[derive(Debug, Clone, Copy)]
pub struct BufferConfig {
    /// The small appends a second from which the directory is busy.
    pub busy_rate: u64,
    /// How long it must be busy before it gets a ring.
    pub busy_for: Duration,
    /// The recent small appends from which a segment is busy: about twice those of a period.
    pub busy_appends: u32,
    /// From 1 to 8.
    pub lanes: usize,
    /// The size of each half of a lane, unless the file system is small.
    pub half_bytes: usize,
    /// A segment holds at most so much.
    pub write_bytes: usize,
    /// Random, so that a record's value cannot pose as a record of the ring.
    pub salt: u64,
    /// Maps the ring.
    pub mapper: Mapper,
}

impl BufferConfig {
    /// Those of a broker.
    #[must_use]
    pub const fn new(mapper: Mapper, salt: u64) -> Self {
        Self {
            busy_rate: 2000,
            busy_for: Duration::from_secs(1),
            busy_appends: 8,
            lanes: 1,
            half_bytes: 4 << 20,
            write_bytes: 64 << 10,
            salt,
            mapper,
        }
    }

    /// The same from `busy_rate` on. With 0, every segment that takes small appends holds them.
    #[must_use]
    pub const fn at_rate(self, busy_rate: u64) -> Self {
        match busy_rate {
            0 => Self { busy_rate, busy_for: Duration::ZERO, busy_appends: 1, ..self },
            _ => Self { busy_rate, ..self },
        }
    }

    /// The same for so many threads that append at once.
    #[must_use]
    pub fn on_cores(self, cores: usize) -> Self {
        Self { lanes: cores.div_ceil(CORES_PER_LANE).clamp(1, LANES_MAX), ..self }
    }
}

#[derive(Default)]
struct Files {
    /// Until they hold nothing, and the ring has no record of them.
    registered: BTreeMap<PathBuf, Arc<BufferedFile>>,
    /// Those that the ring may have records of after a power cut. It includes `registered`.
    covered: BTreeSet<PathBuf>,
}

impl Files {
    /// The file at `path`, or those in that directory.
    fn under<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Arc<BufferedFile>> {
        let from = self.registered.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        from.take_while(move |(other, _)| other.starts_with(path)).map(|(_, file)| file)
    }

    fn covers(&self, path: &Path) -> bool {
        let mut from = self.covered.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        from.next().is_some_and(|other| other.starts_with(path))
    }
}

/// Aligned, so that two lanes share no cache line.
#[derive(Default)]
#[repr(align(128))]
struct LaneSlot(Mutex<Option<Lane>>);

/// The buffered appends of one log directory.
#[derive(Default)]
pub(in crate::log) struct AppendBuffers {
    /// Unset where appends are never buffered.
    opts: OnceLock<BufferConfig>,
    wake_driver: OnceLock<SyncSender<()>>,
    /// From before the manifest says so, until after it has ceased to.
    has_ring: AtomicBool,
    /// The number of this period while the directory is busy, otherwise 0.
    period: AtomicU32,
    /// Small appends since the last flush cycle that were not buffered.
    direct_appends: AtomicU64,
    /// Held during a flush cycle.
    ring_state: Mutex<RingState>,
    files: Mutex<Files>,
    /// The first [`BufferConfig::lanes`] are set while the ring takes records.
    lanes: [LaneSlot; LANES_MAX],
}

impl fmt::Debug for AppendBuffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Holds")
    }
}

/// Lets `dir` buffer appends from now on. The caller runs the flush cycles; [`start`] has a thread
/// for that.
pub fn enable(dir: &LogDir, opts: BufferConfig) {
    assert!((1..=LANES_MAX).contains(&opts.lanes));
    dir.buffers.opts.get_or_init(|| opts);
}

/// Writes out what `dir` holds, and removes its ring. Later appends go straight to their segments.
///
/// # Errors
/// `Io`, `Offline`: the ring stays for the next start.
pub fn close(dir: &LogDir) -> Result<(), LogError> {
    dir.close_ring()
}

/// The ring of `dir`, while it may have records that the segments lack. Does no I/O.
#[must_use]
pub fn ring_in_use(dir: &LogDir) -> Option<PathBuf> {
    dir.buffers.has_ring().then(|| dir.path.join(RING_FILE))
}

/// Whether the directory at `path` has a ring, so that its segments may lack their last appends.
#[must_use]
pub fn has_ring_file(fs: &dyn Fs, path: &Path) -> bool {
    fs.stat(&path.join(RING_FILE)).is_ok_and(|found| found.is_some())
}

impl AppendBuffers {
    pub(in crate::log) fn has_ring(&self) -> bool {
        self.has_ring.load(Ordering::Acquire)
    }

    /// Counts a small append that is not buffered. While the directory is busy, returns the number
    /// of the period, and the appends that make a segment busy.
    pub(in crate::log) fn count_direct(&self) -> Option<(u32, u32)> {
        let opts = self.opts.get()?;
        let count = self.direct_appends.fetch_add(1, Ordering::Relaxed) + 1;

        let period = self.period.load(Ordering::Relaxed);
        if period == 0 && count.is_multiple_of((opts.busy_rate / LOOKS_A_SECOND).max(1)) {
            self.wake();
        }
        (period != 0).then_some((period, opts.busy_appends))
    }

    /// Calls `work` for the lanes that are set, in order, with one of them locked at a time.
    fn for_lanes<T>(&self, mut work: impl FnMut(&mut Lane) -> T) -> impl Iterator<Item = T> {
        self.lanes.iter().map_while(move |slot| slot.0.lock().as_mut().map(&mut work))
    }

    fn wake(&self) {
        if let Some(driver) = self.wake_driver.get() {
            // A full channel wakes it as well.
            _ = driver.try_send(());
        }
    }

    /// Writes out what the file at `path` holds, or all files in that directory.
    pub(in crate::log) fn write_out(&self, path: &Path) -> io::Result<()> {
        if !self.has_ring() {
            return Ok(());
        }
        let files: Vec<_> = self.files.lock().under(path).cloned().collect();
        files.iter().try_for_each(|file| file.write_out())
    }

    /// Wraps the active segment `base`, which has `size` bytes. Its owner must use only the result
    /// from now on, until that has ended.
    pub(in crate::log) fn admit(
        &self,
        paths: SegmentPaths<'_>,
        base: Offset,
        size: u64,
        file: Arc<dyn File>,
    ) -> Option<Arc<BufferedFile>> {
        let opts = self.opts.get()?;
        let files_max = FILES_MAX.min(paths.dir.files().capacity() / 2);
        if self.files.lock().registered.len() >= files_max {
            return None;
        }

        let path = paths.path(base, names::LOG);
        // A replay finds the segment by its partition, which a future replica is not named after.
        let partition = paths.tp.to_string();
        if is_metadata(paths.tp) || !path.parent()?.ends_with(&partition) {
            return None;
        }

        // Operators link partitions to other disks, where preallocation may promise nothing.
        if paths.dir.fs.device(&path) != paths.dir.fs.device(&paths.dir.path) {
            return None;
        }

        let mut files = self.files.lock();
        if files.registered.len() >= files_max || files.registered.contains_key(&path) {
            return None;
        }

        let monitor = Arc::clone(&paths.dir.monitor);
        let first_lane = crc32c(paths.tp.topic.as_bytes());
        let lane = first_lane.wrapping_add_signed(paths.tp.partition) as usize % opts.lanes;
        let file =
            Arc::new(BufferedFile::new(file, monitor, partition, lane, size, opts.write_bytes));
        files.covered.insert(path.clone());
        files.registered.insert(path, Arc::clone(&file));
        Some(file)
    }
}

/// Its readers open the segments by other means.
fn is_metadata(tp: &TopicPartition) -> bool {
    super::METADATA_LOG.strip_suffix("-0") == Some(&*tp.topic)
}
