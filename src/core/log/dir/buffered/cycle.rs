//! The ring's lifecycle: creation, flush cycles, and removal.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    BufferConfig, BufferedFile, RING_FILE,
    format::{self, Lane},
};
use crate::{
    base::{
        Mutant, blocking, mutant,
        ports::{File, OpenMode},
        space::{PREALLOCATE_PERCENT, shortfall},
    },
    log::{LogDir, LogError, dir::barrier, integrity::Manifest},
};

/// The ring takes at most this fraction of the file system.
const FILE_SYSTEM_SHARE: u64 = 100;
/// With so many covered segments, a sync of the ring lets it forget the closed ones.
const COVERED_MAX: usize = 10_000;

pub(super) enum RingState {
    /// The directory was never busy for long.
    Unused { busy_for: Duration },
    Open {
        ring_file: Arc<dyn File>,
        /// Counts from 1.
        period: u32,
    },
    /// The broker stops, or the ring could not be created.
    Closed,
}

impl Default for RingState {
    fn default() -> Self {
        Self::Unused { busy_for: Duration::ZERO }
    }
}

/// Runs a flush cycle, `elapsed` after the last. Returns whether another is due after a period.
///
/// # Errors
/// `Full`: the next cycle tries again to begin. `Io`, `Offline`.
pub fn run_cycle(dir: &LogDir, elapsed: Duration) -> Result<bool, LogError> {
    let buffers = &dir.buffers;
    let Some(opts) = buffers.opts.get() else { return Ok(false) };
    let mut ring_state = blocking::lock(&buffers.ring_state);
    dir.check()?;

    if buffers.has_ring() && matches!(dir.fs.stat(&dir.path.join(RING_FILE)), Ok(None)) {
        tracing::warn!(
            dir = %dir.path.display(),
            "{RING_FILE} was deleted or moved, and is created again. Leave it in place: it has \
             acknowledged records that a kill would lose"
        );
        dir.end_ring(&mut ring_state, RingState::default())?;
    }

    let buffered: u64 = buffers.for_lanes(Lane::take_appends).sum();
    let appends = buffered + buffers.direct_appends.swap(0, Ordering::Relaxed);
    let is_busy = appends as f64 >= opts.busy_rate as f64 * elapsed.as_secs_f64();
    if let RingState::Unused { busy_for } = &mut *ring_state {
        *busy_for = if is_busy { *busy_for + elapsed } else { Duration::ZERO };
        if is_busy && *busy_for >= opts.busy_for {
            *ring_state = dir.open_ring(opts)?;
        }
    }
    let RingState::Open { ring_file, period } = &mut *ring_state else { return Ok(false) };

    *period = period.checked_add(1).unwrap_or(1);
    buffers.period.store(if is_busy { *period } else { 0 }, Ordering::Relaxed);
    let files = dir.rotate_ring()?;

    let space = dir.fs.space(&dir.path).ok();
    files.iter().for_each(|file| file.plan(dir, is_busy, space));
    if buffers.files.lock().covered.len() > COVERED_MAX {
        dir.sync_ring(&**ring_file)?;
    }

    let is_blank = buffers.for_lanes(|lane| lane.is_blank()).all(|is_blank| is_blank);
    // A segment may have been admitted just before the period ended.
    Ok(is_busy || appends > 0 || !is_blank || !buffers.files.lock().registered.is_empty())
}

impl LogDir {
    fn open_ring(&self, opts: &BufferConfig) -> Result<RingState, LogError> {
        let space = self.space()?;
        let file_bytes_max = space.total / FILE_SYSTEM_SHARE;
        let half_bytes = opts.half_bytes.min(format::half_bytes_in(file_bytes_max, opts.lanes));
        // With less free, nothing is preallocated, and so nothing is buffered.
        if shortfall(space, PREALLOCATE_PERCENT) > 0 || half_bytes == 0 {
            return Ok(RingState::default());
        }

        let (ring_file, lanes) = match self.create_ring(&BufferConfig { half_bytes, ..*opts }) {
            Ok(created) => created,
            Err(e) => {
                tracing::warn!(
                    dir = %self.path.display(),
                    "Failed to create {RING_FILE}: {e}. Small batches cost more CPU until the next \
                     start. Check the disk and its free space"
                );
                return self.remove_ring().map(|()| RingState::Closed);
            }
        };

        self.buffers.has_ring.store(true, Ordering::Release);
        Manifest::relabel(self)?;
        for (slot, lane) in self.buffers.lanes.iter().zip(lanes) {
            *slot.0.lock() = Some(lane);
        }
        Ok(RingState::Open { ring_file, period: 0 })
    }

    /// Writes and syncs every page, so that no mapped write has to allocate a block.
    fn create_ring(&self, opts: &BufferConfig) -> io::Result<(Arc<dyn File>, Vec<Lane>)> {
        self.raise_barrier(barrier::RING)?;
        let empty = format::empty_lane(opts.salt, opts.half_bytes, opts.lanes);
        let file = self.fs.open(&self.path.join(RING_FILE), OpenMode::Truncate)?;
        file.write_all_at(&vec![&empty[..]; opts.lanes], 0)?;
        file.sync()?;

        let map_lane = |number| {
            let mapping = (opts.mapper)(&file, opts.lanes * empty.len())?;
            Ok(Lane::new(mapping, number, opts.salt, opts.half_bytes))
        };
        let lanes = (0..opts.lanes).map(map_lane).collect::<io::Result<_>>()?;
        Ok((file, lanes))
    }

    /// Writes out all files, and empties one half of each lane. Returns the files that have not
    /// ended. `ring_state` is locked.
    fn rotate_ring(&self) -> Result<Vec<Arc<BufferedFile>>, LogError> {
        let buffers = &self.buffers;
        let switch = |lane: &mut Lane| {
            lane.switch();
            lane.generation()
        };
        let generations: Vec<_> = buffers.for_lanes(switch).collect();
        if generations.is_empty() {
            return Ok(Vec::new());
        }

        // A file that is admitted later has records only in the new half.
        let files: Vec<_> = buffers.files.lock().registered.values().cloned().collect();
        let fault = |e| self.fault("writing held appends in", &self.path, e);
        if !mutant(Mutant::BufferReleasedEarly) {
            files.iter().try_for_each(|file| file.write_out()).map_err(fault)?;
        }
        buffers.for_lanes(Lane::release).collect::<io::Result<()>>().map_err(fault)?;

        let (ended, open): (Vec<_>, _) =
            files.into_iter().partition(|file| file.has_ended(&generations));
        if !ended.is_empty() {
            let is_ended =
                |file: &Arc<BufferedFile>| ended.iter().any(|other| Arc::ptr_eq(file, other));
            buffers.files.lock().registered.retain(|_, file| !is_ended(file));
        }
        Ok(open)
    }

    /// Ends all files that are registered now. `ring_state` is locked.
    fn drain_ring(&self) -> Result<(), LogError> {
        let files: Vec<_> = self.buffers.files.lock().registered.values().cloned().collect();
        files.iter().for_each(|file| file.close());

        // After a failed cycle, both halves have records.
        self.rotate_ring()?;
        self.rotate_ring().map(drop)
    }

    /// `ring_state` is locked, so no file leaves the register meanwhile.
    fn sync_ring(&self, ring_file: &dyn File) -> Result<(), LogError> {
        self.sync_file(ring_file)?;
        let files = &mut *self.buffers.files.lock();
        files.covered = files.registered.keys().cloned().collect();
        Ok(())
    }

    /// Makes sure that no record refers to the file at `path`, or to one in that directory, even
    /// after a power cut.
    pub(in crate::log::dir) fn uncover_buffered(&self, path: &Path) -> Result<(), LogError> {
        let buffers = &self.buffers;
        let is_covered = || buffers.has_ring() && buffers.files.lock().covers(path);
        if !is_covered() {
            return Ok(());
        }

        let ring_state = blocking::lock(&buffers.ring_state);
        let RingState::Open { ring_file, .. } = &*ring_state else { return Ok(()) };
        self.check()?;
        // Draining all files lets the truncations of a failover share one sync.
        if buffers.files.lock().under(path).next().is_some() {
            self.drain_ring()?;
        }

        if is_covered() && !mutant(Mutant::BufferOutlivesSegment) {
            self.sync_ring(&**ring_file)?;
        }
        Ok(())
    }

    /// Writes out all buffered bytes, and removes the ring for good.
    pub(in crate::log::dir) fn close_ring(&self) -> Result<(), LogError> {
        self.end_ring(&mut blocking::lock(&self.buffers.ring_state), RingState::Closed)
    }

    fn end_ring(&self, ring_state: &mut RingState, next: RingState) -> Result<(), LogError> {
        self.buffers.period.store(0, Ordering::Relaxed);
        if !self.buffers.has_ring() {
            *ring_state = next;
            return Ok(());
        }

        self.check()?;
        self.drain_ring()?;
        self.buffers.lanes.iter().for_each(|slot| *slot.0.lock() = None);
        *ring_state = next;

        self.buffers.has_ring.store(false, Ordering::Release);
        self.retire_ring()
    }

    /// Removes a ring of which the segments have every record, and has the manifest say so.
    pub(super) fn retire_ring(&self) -> Result<(), LogError> {
        match Manifest::relabel(self) {
            Ok(()) => return self.remove_ring(),
            // The ring's space may be what the manifest lacks.
            Err(LogError::Full(_)) => self.remove_ring()?,
            Err(e) => return Err(e),
        }

        match Manifest::relabel(self) {
            // With the old label, an unclean start only counts as a power cut.
            Err(LogError::Full(_)) => Ok(()),
            relabeled => relabeled,
        }
    }

    /// Durably, or its records could come back after a truncation.
    pub(super) fn remove_ring(&self) -> Result<(), LogError> {
        let removed = self.fs.remove_file(&self.path.join(RING_FILE));
        removed.map_err(|e| self.fatal("removing the held appends in", e))?;
        self.lift_barrier(barrier::RING)?;
        self.sync_files(&[], std::slice::from_ref(&self.path))
    }
}
