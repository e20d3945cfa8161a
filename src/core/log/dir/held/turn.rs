//! The life of the ring: its creation, its turns, and its removal.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    HeldFile, RING_FILE, Terms,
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

pub(super) enum Upkeep {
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

impl Default for Upkeep {
    fn default() -> Self {
        Self::Unused { busy_for: Duration::ZERO }
    }
}

/// Makes a turn, `elapsed` after the last. Returns whether another is due after a period.
///
/// # Errors
/// `Full`: the next turn tries again to begin. `Io`, `Offline`.
pub fn turn(dir: &LogDir, elapsed: Duration) -> Result<bool, LogError> {
    let holds = &dir.holds;
    let Some(terms) = holds.terms.get() else { return Ok(false) };
    let mut upkeep = blocking::lock(&holds.upkeep);
    dir.check()?;

    if holds.has_ring() && matches!(dir.fs.stat(&dir.path.join(RING_FILE)), Ok(None)) {
        tracing::warn!(
            dir = %dir.path.display(),
            "{RING_FILE} was deleted or moved, and is created again. Leave it in place: it has \
             acknowledged records that a kill would lose"
        );
        dir.end_ring(&mut upkeep, Upkeep::default())?;
    }

    let held: u64 = holds.for_lanes(Lane::take_appends).sum();
    let appends = held + holds.direct_appends.swap(0, Ordering::Relaxed);
    let is_busy = appends as f64 >= terms.busy_rate as f64 * elapsed.as_secs_f64();
    if let Upkeep::Unused { busy_for } = &mut *upkeep {
        *busy_for = if is_busy { *busy_for + elapsed } else { Duration::ZERO };
        if is_busy && *busy_for >= terms.busy_for {
            *upkeep = dir.open_ring(terms)?;
        }
    }
    let Upkeep::Open { ring_file, period } = &mut *upkeep else { return Ok(false) };

    *period = period.checked_add(1).unwrap_or(1);
    holds.period.store(if is_busy { *period } else { 0 }, Ordering::Relaxed);
    let files = dir.rotate_ring()?;

    let space = dir.fs.space(&dir.path).ok();
    files.iter().for_each(|file| file.plan(dir, is_busy, space));
    if holds.files.lock().covered.len() > COVERED_MAX {
        dir.sync_ring(&**ring_file)?;
    }

    let is_blank = holds.for_lanes(|lane| lane.is_blank()).all(|is_blank| is_blank);
    // A segment may have been admitted just before the period ended.
    Ok(is_busy || appends > 0 || !is_blank || !holds.files.lock().registered.is_empty())
}

impl LogDir {
    fn open_ring(&self, terms: &Terms) -> Result<Upkeep, LogError> {
        let space = self.space()?;
        let file_bytes_max = space.total / FILE_SYSTEM_SHARE;
        let half_bytes = terms.half_bytes.min(format::half_bytes_in(file_bytes_max, terms.lanes));
        // With less free, nothing is preallocated, and so nothing is held.
        if shortfall(space, PREALLOCATE_PERCENT) > 0 || half_bytes == 0 {
            return Ok(Upkeep::default());
        }

        let (ring_file, lanes) = match self.create_ring(&Terms { half_bytes, ..*terms }) {
            Ok(created) => created,
            Err(e) => {
                tracing::warn!(
                    dir = %self.path.display(),
                    "Failed to create {RING_FILE}: {e}. Small batches cost more CPU until the next \
                     start. Check the disk and its free space"
                );
                return self.remove_ring().map(|()| Upkeep::Closed);
            }
        };

        self.holds.has_ring.store(true, Ordering::Release);
        Manifest::relabel(self)?;
        for (slot, lane) in self.holds.lanes.iter().zip(lanes) {
            *slot.0.lock() = Some(lane);
        }
        Ok(Upkeep::Open { ring_file, period: 0 })
    }

    /// Writes and syncs every page, so that no mapped write has to allocate a block.
    fn create_ring(&self, terms: &Terms) -> io::Result<(Arc<dyn File>, Vec<Lane>)> {
        self.raise_barrier(barrier::RING)?;
        let empty = format::empty_lane(terms.salt, terms.half_bytes, terms.lanes);
        let file = self.fs.open(&self.path.join(RING_FILE), OpenMode::Truncate)?;
        file.write_all_at(&vec![&empty[..]; terms.lanes], 0)?;
        file.sync()?;

        let map_lane = |number| {
            let mapping = (terms.mapper)(&file, terms.lanes * empty.len())?;
            Ok(Lane::new(mapping, number, terms.salt, terms.half_bytes))
        };
        let lanes = (0..terms.lanes).map(map_lane).collect::<io::Result<_>>()?;
        Ok((file, lanes))
    }

    /// Writes out all files, and empties one half of each lane. Returns the files that have not
    /// ended. `upkeep` is locked.
    fn rotate_ring(&self) -> Result<Vec<Arc<HeldFile>>, LogError> {
        let holds = &self.holds;
        let switch = |lane: &mut Lane| {
            lane.switch();
            lane.generation()
        };
        let generations: Vec<_> = holds.for_lanes(switch).collect();
        if generations.is_empty() {
            return Ok(Vec::new());
        }

        // A file that is admitted later has records only in the new half.
        let files: Vec<_> = holds.files.lock().registered.values().cloned().collect();
        let fault = |e| self.fault("writing held appends in", &self.path, e);
        if !mutant(Mutant::HeldReleasedEarly) {
            files.iter().try_for_each(|file| file.write_out()).map_err(fault)?;
        }
        holds.for_lanes(Lane::release).collect::<io::Result<()>>().map_err(fault)?;

        let (ended, open): (Vec<_>, _) =
            files.into_iter().partition(|file| file.has_ended(&generations));
        if !ended.is_empty() {
            let is_ended =
                |file: &Arc<HeldFile>| ended.iter().any(|other| Arc::ptr_eq(file, other));
            holds.files.lock().registered.retain(|_, file| !is_ended(file));
        }
        Ok(open)
    }

    /// Ends all files that are registered now. `upkeep` is locked.
    fn drain_ring(&self) -> Result<(), LogError> {
        let files: Vec<_> = self.holds.files.lock().registered.values().cloned().collect();
        files.iter().for_each(|file| file.close());

        // After a failed turn, both halves have records.
        self.rotate_ring()?;
        self.rotate_ring().map(drop)
    }

    /// `upkeep` is locked, so no file leaves the register meanwhile.
    fn sync_ring(&self, ring_file: &dyn File) -> Result<(), LogError> {
        self.sync_file(ring_file)?;
        let files = &mut *self.holds.files.lock();
        files.covered = files.registered.keys().cloned().collect();
        Ok(())
    }

    /// Makes sure that no record refers to the file at `path`, or to one in that directory, even
    /// after a power cut.
    pub(in crate::log::dir) fn uncover_held(&self, path: &Path) -> Result<(), LogError> {
        let holds = &self.holds;
        let is_covered = || holds.has_ring() && holds.files.lock().covers(path);
        if !is_covered() {
            return Ok(());
        }

        let upkeep = blocking::lock(&holds.upkeep);
        let Upkeep::Open { ring_file, .. } = &*upkeep else { return Ok(()) };
        self.check()?;
        // Draining all files lets the truncations of a failover share one sync.
        if holds.files.lock().under(path).next().is_some() {
            self.drain_ring()?;
        }

        if is_covered() && !mutant(Mutant::HeldOutlivesSegment) {
            self.sync_ring(&**ring_file)?;
        }
        Ok(())
    }

    /// Writes out all that is held, and removes the ring for good.
    pub(in crate::log::dir) fn close_ring(&self) -> Result<(), LogError> {
        self.end_ring(&mut blocking::lock(&self.holds.upkeep), Upkeep::Closed)
    }

    fn end_ring(&self, upkeep: &mut Upkeep, next: Upkeep) -> Result<(), LogError> {
        self.holds.period.store(0, Ordering::Relaxed);
        if !self.holds.has_ring() {
            *upkeep = next;
            return Ok(());
        }

        self.check()?;
        self.drain_ring()?;
        self.holds.lanes.iter().for_each(|slot| *slot.0.lock() = None);
        *upkeep = next;

        self.holds.has_ring.store(false, Ordering::Release);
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
