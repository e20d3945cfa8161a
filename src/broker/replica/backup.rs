//! The table as restore points use it. All of this may wait for a lock or for the disk.

use std::ops::Range;

use super::{
    dirs::moves, maintenance_driver::write_recovery_points_in, partition::Partition,
    table::ReplicaTable,
};
use crate::{
    base::{LeaderEpoch, Now, Offset},
    log::LogError,
    metadata::tiers::Key,
    record::batch::batches,
};

/// One read holds the partition's lock for at most so many bytes.
const READ_BYTES_MAX: usize = 1 << 20;
/// After so many reads of uncached pages a read waits for the disk with the lock held.
const PREFETCHES_MAX: usize = 16;

/// Why a replica cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    #[error("the replica is gone, or its log directory is stalled")]
    Gone,
    #[error("its leader has changed")]
    NotLeader,
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl ReplicaTable {
    /// Runs `job` under the lock of one replica.
    pub(crate) fn with_partition<T>(
        &self,
        key: Key,
        job: impl FnOnce(&mut Partition, Now) -> T,
    ) -> Result<T, AccessError> {
        let slot = self.by_id(key.0, key.1).ok_or(AccessError::Gone)?;
        let mut partition = slot.lock_for_io().map_err(|_| AccessError::Gone)?;
        Ok(job(&mut partition, self.clock.now()))
    }

    /// Runs `job`, which must touch no file, for each replica whose lock can be had.
    pub(crate) fn each_partition(&self, mut job: impl FnMut(Key, &mut Partition)) {
        for slot in self.all() {
            if let Ok(mut partition) = slot.try_lock() {
                job((slot.topic_id, slot.partition), &mut partition);
            }
        }
    }

    /// Writes the checkpoints that a truncation has made due, and starts what a new leader needs.
    pub(crate) fn settle(&self, key: Key) -> Option<()> {
        let slot = self.by_id(key.0, key.1)?;
        if slot.lock_for_io().ok()?.log.checkpoint_due() {
            write_recovery_points_in(self, slot.dir());
        }
        let flush = self.look_after(&slot, &mut *slot.lock_for_io().ok()?, self.clock.now());
        flush.then(|| self.flush(&slot))
    }

    /// Whole batches of the leader in `epoch`, from the one that has `offsets.start` on. They are
    /// all of `offsets`, or else at least `bytes_min`.
    pub(crate) fn read_for_backup(
        &self,
        key: Key,
        epoch: LeaderEpoch,
        offsets: Range<Offset>,
        bytes_min: usize,
    ) -> Result<Vec<u8>, AccessError> {
        let mut all = Vec::new();
        let mut from = offsets.start;
        let mut prefetches = 0;
        while from < offsets.end && all.len() < bytes_min {
            let may_wait = prefetches >= PREFETCHES_MAX;
            let bytes_max = READ_BYTES_MAX.min(bytes_min - all.len());
            let read = self.with_partition(key, |partition, now| {
                partition.check_leader(epoch).map_err(|_| AccessError::NotLeader)?;
                Ok(partition.log.read_retained(may_wait, from..offsets.end, bytes_max, now)?)
            })?;

            let chunk = match read {
                Err(AccessError::Log(LogError::Cold(cold))) => {
                    // An error repeats in the next read.
                    _ = cold.file.prefetch(cold.pos, cold.len);
                    prefetches += 1;
                    continue;
                }
                read => moves::read(&read?.slices)?,
            };
            let last = batches(&chunk).map_while(Result::ok).last();
            let next = last.map(|(header, _)| header.next_offset()).filter(|next| *next > from);
            all.extend_from_slice(&chunk);

            let Some(next) = next else { break };
            from = next;
            prefetches = 0;
        }
        Ok(all)
    }
}
