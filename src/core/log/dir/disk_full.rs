//! Logs once that a log directory is full, and once that it has space again. Writers get
//! [`LogError::Full`](crate::log::LogError::Full) each time; an operator looks into the log.

use std::{
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use crate::{
    base::ports::{Fs, OpenMode, Space},
    log::error::is_full,
};

/// Exists only during a trial write.
pub(super) const PROBE_FILE: &str = ".vltava_probe";
/// The size of a trial write: that of a large batch.
const TRIAL_BYTES: usize = 1 << 20;
/// Probes between two trial writes.
const TRIAL_EVERY: u64 = 20;

/// So many bytes more than when it was full count as free space; on a small disk a part of it.
const ROOM_BYTES: u64 = 64 << 20;
const ROOM_PART: u64 = 64;
/// The directory is not full.
const NOT_FULL: u64 = u64::MAX;

/// Whether a directory is full, as far as writes have shown.
#[derive(Debug)]
pub(super) struct DiskFullState {
    /// Bytes that were free when a write failed for want of space.
    free_when_full: AtomicU64,
    /// Probes left until a trial write is allowed.
    until_trial: AtomicU64,
}

impl Default for DiskFullState {
    fn default() -> Self {
        Self { free_when_full: AtomicU64::new(NOT_FULL), until_trial: AtomicU64::new(0) }
    }
}

impl DiskFullState {
    /// A write in `dir` failed for want of space.
    pub(super) fn is_short(&self, fs: &dyn Fs, dir: &Path) {
        let space = fs.space(dir).unwrap_or(Space { total: 0, usable: 0 });
        // A value that means another thing is not to be stored.
        let free = space.usable.min(NOT_FULL - 1);
        if self.free_when_full.swap(free, Ordering::Relaxed) == NOT_FULL {
            self.until_trial.store(TRIAL_EVERY, Ordering::Relaxed);
            let (free, total) = (mib(space.usable), mib(space.total));
            tracing::error!(
                dir = %dir.display(),
                "No space left: {free} of {total} MiB are free. Producers get \
                 KAFKA_STORAGE_ERROR and retry; consumers are not affected. Free some space, or \
                 lower retention.ms or retention.bytes"
            );
        }
    }

    /// A file was written in `dir`: checks whether there is space again, if it was full.
    pub(super) fn look(&self, fs: &dyn Fs, dir: &Path) {
        let free_when_full = self.free_when_full.load(Ordering::Relaxed);
        if free_when_full == NOT_FULL {
            return;
        }
        let Ok(space) = fs.space(dir) else { return };
        if space.usable > free_when_full.saturating_add(margin(space)) {
            self.clear(dir, space);
        }
    }

    /// Called periodically, so that the state follows the disk when nothing is written there. Free
    /// space alone is not enough: quotas and inodes run out too, and root may use reserved blocks.
    pub(super) fn probe(&self, fs: &dyn Fs, dir: &Path) {
        self.look(fs, dir);
        if self.until_trial.load(Ordering::Relaxed) > 0 {
            self.until_trial.fetch_sub(1, Ordering::Relaxed);
            return;
        }
        let Ok(space) = fs.space(dir) else { return };
        let in_doubt = match self.is_full() {
            true => space.usable > margin(space),
            false => space.total > 0 && space.usable < TRIAL_BYTES as u64,
        };
        if !in_doubt {
            return;
        }
        self.until_trial.store(TRIAL_EVERY, Ordering::Relaxed);
        let path = dir.join(PROBE_FILE);
        let file = fs.open(&path, OpenMode::Truncate);
        let written = file.and_then(|file| file.write_all_at(&[&vec![0; TRIAL_BYTES]], 0));
        // The next probe removes it otherwise.
        _ = fs.remove_file(&path);
        match written {
            Ok(()) => self.clear(dir, space),
            Err(e) if is_full(&e) => self.is_short(fs, dir),
            Err(e) => tracing::debug!(dir = %dir.display(), "Trial write failed: {e}"),
        }
    }

    fn clear(&self, dir: &Path, space: Space) {
        if self.free_when_full.swap(NOT_FULL, Ordering::Relaxed) != NOT_FULL {
            let (free, total) = (mib(space.usable), mib(space.total));
            tracing::info!(
                dir = %dir.display(),
                "Disk space is available again: {free} of {total} MiB are free; accepting \
                 produce requests"
            );
        }
    }

    /// Whether the last that was said is that the directory is full.
    pub(super) fn is_full(&self) -> bool {
        self.free_when_full.load(Ordering::Relaxed) != NOT_FULL
    }
}

fn margin(space: Space) -> u64 {
    (space.total / ROOM_PART).clamp(TRIAL_BYTES as u64, ROOM_BYTES)
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}
