//! When one sync of the whole file system replaces those of many logs.

use std::{collections::BTreeSet, path::PathBuf, sync::atomic::Ordering};

use super::{LogDir, MANY_LOGS, stall::Kind};
use crate::base::{Mutant, mutant};

/// What may wait to be written, of whomever, for a sync of the whole file system: a fraction of a
/// second for a disk.
const QUIET_BYTES: u64 = 64 << 20;
/// So many logs must wait for a sync of the file system as a whole.
pub(super) const WHOLE_FROM: usize = 3;

impl LogDir {
    /// Whether [`LogDir::sync_volume`] may be used, and is the cheapest way for several logs: little
    /// else waits to be written than what is to be synced here.
    pub(in crate::log) fn is_volume_quiet(&self) -> bool {
        let dirty = self.volume.as_ref().and_then(|v| v.dirty().ok());
        !self.volume_failed.load(Ordering::Acquire) && dirty.is_some_and(|n| n <= QUIET_BYTES)
    }

    /// Whether one [`LogDir::sync_volume`] is cheaper than syncing the files of so many `logs`.
    #[must_use]
    pub fn prefers_volume_sync(&self, logs: usize) -> bool {
        let is_usable = self.volume.is_some() && !self.volume_failed.load(Ordering::Acquire);
        (logs >= MANY_LOGS && is_usable) || (logs >= WHOLE_FROM && self.is_volume_quiet())
    }

    /// Whether [`LogDir::sync_volume`] covers these files and directories. Operators link partitions
    /// to other disks.
    pub(in crate::log) fn is_on_volume<'a>(
        &self,
        paths: impl Iterator<Item = &'a PathBuf>,
    ) -> bool {
        let below = paths.filter_map(|path| path.strip_prefix(&self.path).ok()?.iter().next());
        let own = self.fs.device(&self.path);
        let is_own = |name| self.fs.device(&self.path.join(name)) == own;
        below.collect::<BTreeSet<_>>().into_iter().all(is_own)
    }

    /// Makes all durable that was written in the directory. False if a write failed, perhaps one of
    /// another log or process: from then on only a log's own files show whether it was affected.
    #[must_use]
    pub fn sync_volume(&self) -> bool {
        if self.buffers.write_out(&self.path).is_err() {
            return false;
        }
        let _alone = self.volume_syncing.lock();
        let sync = || self.volume.as_ref().is_some_and(|v| v.sync().is_ok());
        let synced = mutant(Mutant::VolumeSyncSkipped) || self.monitor.track(Kind::Sync, sync);
        !self.volume_failed.fetch_or(!synced, Ordering::AcqRel) && synced
    }
}
