//! The bound on preallocation. Each segment that holds appends back may take up to 16 MiB ahead of
//! its end, so a thousand partitions could hide 16 GiB. All directories of this process on one file
//! system share one budget instead.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use crate::{
    base::{
        blocking,
        ports::Space,
        space::{PREALLOCATE_PERCENT, shortfall},
    },
    log::{Log, LogDir, LogError, log::SegmentPaths},
};

/// The part of a file system that may be preallocated.
const BUDGET_PART: u64 = 50;

/// The granted bytes on each file system.
static GRANTED: LazyLock<blocking::Mutex<BTreeMap<u64, Arc<AtomicU64>>>> =
    LazyLock::new(Default::default);

/// The granted bytes, as one directory sees them.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    on_file_system: Arc<AtomicU64>,
    here: Arc<AtomicU64>,
}

/// A part of the budget, which returns to it when this is dropped.
#[derive(Debug)]
pub(in crate::log) struct Grant {
    budget: Budget,
    bytes: u64,
}

impl Budget {
    pub(super) fn of(device: Option<u64>) -> Self {
        let shared = device.map(|device| Arc::clone(GRANTED.lock().entry(device).or_default()));
        Self { on_file_system: shared.unwrap_or_default(), here: Arc::default() }
    }

    pub(super) fn granted_here(&self) -> u64 {
        self.here.load(Relaxed)
    }

    fn take(&self, bytes: u64, space: Space) -> Option<Grant> {
        let after = Space { usable: space.usable.checked_sub(bytes)?, ..space };
        if shortfall(after, PREALLOCATE_PERCENT) > 0 {
            return None;
        }
        let granted = self.on_file_system.fetch_add(bytes, Relaxed) + bytes;
        self.here.fetch_add(bytes, Relaxed);
        let grant = Grant { budget: self.clone(), bytes };
        (granted <= space.total / BUDGET_PART).then_some(grant)
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.budget.on_file_system.fetch_sub(self.bytes, Relaxed);
        self.budget.here.fetch_sub(self.bytes, Relaxed);
    }
}

impl LogDir {
    /// The right to preallocate `bytes`, if the budget and the free `space` allow it.
    pub(in crate::log) fn grant(&self, bytes: u64, space: Space) -> Option<Grant> {
        self.ledger.budget.take(bytes, space)
    }

    /// Whether its logs are to release what they have preallocated.
    #[must_use]
    pub fn needs_preallocated_space(&self) -> bool {
        let is_short = |space| shortfall(space, PREALLOCATE_PERCENT) > 0;
        self.is_full() || self.fs.space(&self.path).is_ok_and(is_short)
    }
}

impl Log {
    /// Releases the space behind the end of the active segment, also what a killed process left.
    ///
    /// # Errors
    /// `Io`, `Offline`.
    pub fn release_preallocated(&mut self) -> Result<(), LogError> {
        self.dir.check()?;
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        self.segments.last_mut().map_or(Ok(()), |active| active.trim(paths))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_on_one_file_system_share_a_budget_that_ends_before_the_disk_does() {
        let (a, b) = (Budget::of(Some(u64::MAX)), Budget::of(Some(u64::MAX)));
        let space = |usable| Space { total: 1000, usable };
        let first = a.take(15, space(900)).unwrap();
        assert!(b.take(6, space(900)).is_none());
        assert!(Budget::of(None).take(6, space(900)).is_some());
        assert_eq!((a.granted_here(), b.granted_here()), (15, 0));
        drop(first);
        assert!(b.take(20, space(900)).is_some() && b.take(20, space(215)).is_none());
    }
}
