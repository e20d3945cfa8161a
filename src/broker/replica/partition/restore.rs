//! The disk space that a restore may take. It shares the disks with production, so it pauses before
//! other producers fail, and before the broker purges deleted topics to make space.
//!
//! Each replica guards its own disk, the leader before an append and a follower before a fetch.
//! The check of `vltava restore run` is not enough: it knows neither where the replicas will be
//! placed, nor what others will write meanwhile.

use super::Partition;
use crate::base::{
    Offset,
    ports::Space,
    space::{PURGE_PERCENT, RELEASE_PERCENT},
};

/// The margin above the purge level is for appends and fetches in flight, which do not grow with
/// the disk.
const MARGIN_BYTES_MAX: u64 = 1 << 30;
/// Of a disk that is already below the purge level, a restore may take this part of what is free.
const SCARCE_PERCENT: u64 = 10;

/// The part of a [`Partition`] that concerns the space of a restore.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Restored {
    /// The end of the restored records. It outlives the load, which ends without the followers
    /// that are out of sync.
    pub(super) end: Offset,
    /// The size of the leader's append that did not fit; 0 if the last one did.
    rejected_bytes: u64,
    /// The free space when this replica learned of the restore. A share of the current free space
    /// would let a large restore take all of it, append by append.
    usable_before: Option<u64>,
}

/// Why a replica takes no more restored records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{dir} has {free_mib} MiB free, and a restore leaves {reserved_mib} MiB to other topics: free \
     or add disk space"
)]
pub struct LowSpace {
    dir: String,
    free_mib: u64,
    reserved_mib: u64,
}

/// A large disk that is mostly used still has space for a small restore, so the reserve is lower
/// there. It is never below the margin, or the usual reserve of a small disk.
pub(crate) fn reserved_bytes(space: Space, usable_before: u64) -> u64 {
    let percent = space.total / 100;
    let purge_level = percent * PURGE_PERCENT;
    let usual = purge_level + MARGIN_BYTES_MAX.min(percent * (RELEASE_PERCENT - PURGE_PERCENT));

    let lowered = match space.usable > purge_level {
        true => purge_level + usable_before.saturating_sub(purge_level) / 2,
        false => usable_before / 100 * (100 - SCARCE_PERCENT),
    };
    usual.min(lowered.max(MARGIN_BYTES_MAX))
}

/// The bytes of `space` that a restore may still take, which began with `usable_before` free. A
/// file system without a size has no limit.
pub(crate) fn available_bytes(space: Space, usable_before: u64) -> u64 {
    match space.total {
        0 => u64::MAX,
        _ => space.usable.saturating_sub(reserved_bytes(space, usable_before)),
    }
}

impl Partition {
    /// Why this partition must not copy the restored records that it still lacks.
    #[must_use]
    pub fn restore_pause(&self) -> Option<LowSpace> {
        let restored = self.backup.as_ref().map(|backup| backup.restored).unwrap_or_default();
        let old_backup = self.any_head().filter(|head| head.is_restoring);
        let end = old_backup.map_or(restored.end, |head| head.end());
        if self.log.log_end_offset() >= end {
            return None;
        }

        self.low_space(if self.follows().is_some() { 1 } else { restored.rejected_bytes })
    }

    /// Records the free space once, if this replica is being restored.
    pub(super) fn note_restore_space(&mut self) {
        if self.load().is_none() && !self.any_head().is_some_and(|head| head.is_restoring) {
            return;
        }

        let dir = self.log.dir();
        let restored = &mut self.backup.get_or_insert_default().restored;
        if restored.usable_before.is_none() && !dir.is_stalled() {
            restored.usable_before = dir.fs().space(dir.path()).ok().map(|space| space.usable);
        }
    }

    fn low_space(&self, bytes: u64) -> Option<LowSpace> {
        let dir = self.log.dir();
        // A disk that has failed also fails the append.
        let space = dir.fs().space(dir.path()).ok()?;
        let before = self.backup.as_ref().and_then(|backup| backup.restored.usable_before);
        let before = before.unwrap_or(space.total);

        (available_bytes(space, before) < bytes).then(|| LowSpace {
            dir: dir.path().display().to_string(),
            free_mib: space.usable >> 20,
            reserved_mib: reserved_bytes(space, before).div_ceil(1 << 20),
        })
    }

    /// Checks that the leader may append `bytes` of restored records. If not,
    /// [`Self::restore_pause`] holds until they fit, so that they are not downloaded again and again.
    pub(crate) fn admit_restored(&mut self, bytes: u64) -> Result<(), LowSpace> {
        let low = self.low_space(bytes);
        let restored = &mut self.backup.get_or_insert_default().restored;
        restored.rejected_bytes = if low.is_some() { bytes } else { 0 };
        low.map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_stops_above_the_purge_level() {
        let available = |total, usable| available_bytes(Space { total, usable }, usable);
        assert_eq!(available(100 << 20, 40 << 20), 25 << 20);
        assert_eq!(available(100 << 20, 12 << 20), 0);
        assert_eq!(available(1000 << 30, 120 << 30), 19 << 30);
        assert_eq!(available(0, 0), u64::MAX);
    }

    #[test]
    fn a_mostly_used_disk_takes_a_small_restore_but_no_large_one() {
        let available_mib = |usable: u64, before: u64| {
            available_bytes(Space { total: 1000 << 30, usable: usable << 30 }, before << 30) >> 20
        };
        assert_eq!(available_mib(101, 101), 512);
        assert_eq!(available_mib(50, 50), 5 << 10);
        assert_eq!(available_mib(45, 50), 0);
        assert_eq!(available_mib(99, 500), 0);
        assert_eq!(available_mib(1, 1), 0);
    }
}
