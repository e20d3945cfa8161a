//! A log as a register: a reader learns whether its copy is still a prefix, and an append takes place
//! only behind what its writer has read. The schema registry is built on this.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::oneshot;

use super::{
    partition::{ApiError, Committed},
    table::{ReplicaTable, Slot},
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Now, Offset},
    record::Scratch,
    wire::schemas::{SchemasRequest, SchemasResponse},
};

const READ_BYTES: usize = 4 << 20;
/// Its batches are validated as those of this version of Produce.
const PRODUCE_VERSION: i16 = 12;

impl Slot {
    /// Waits for the disk.
    pub(crate) fn read_after(
        &self,
        read: &SchemasRequest,
        now: Now,
    ) -> Result<SchemasResponse, ApiError> {
        let mut partition = self.lock_led(-1)?;
        let (leader_epoch, marks) = (partition.leader_epoch(), partition.marks(now)?);
        let restarts = !(marks.log_start..=marks.log_end).contains(&read.offset)
            || (leader_epoch != read.leader_epoch
                && !matches!(partition.divergence(read.offset, read.last_epoch, now), Ok(None)));
        let is_lagging = partition.leader().is_some_and(|l| l.epoch_start() > marks.high_watermark);
        drop(partition);
        let from = if restarts { marks.log_start } else { read.offset };
        let (records, high_watermark) = self.read(leader_epoch, from, READ_BYTES, now)?;
        let records = records.into();
        Ok(SchemasResponse {
            leader_epoch,
            high_watermark,
            restarts,
            is_lagging,
            records,
            ..Default::default()
        })
    }
}

impl ReplicaTable {
    /// Appends `batch` if this broker leads under `leader_epoch` and the log ends at `offset`; if it ends
    /// elsewhere, fails with `OffsetOutOfRange`. Returns what to wait for until it is committed.
    pub(crate) fn append_at(
        &self,
        slot: &Arc<Slot>,
        (leader_epoch, offset): (LeaderEpoch, Offset),
        batch: &Bytes,
    ) -> Result<Option<oneshot::Receiver<Committed>>, ApiError> {
        let (mut partition, now) = (slot.lock_led(leader_epoch.max(0))?, self.clock.now());
        if partition.log.log_end_offset() != offset {
            return Err(ErrorCode::OffsetOutOfRange.into());
        }
        let receipt =
            partition.produce(batch, None, true, PRODUCE_VERSION, now, &mut Scratch::default())?;
        let committed = partition.await_committed(receipt.last_offset);
        let needs_flush = self.look_after(slot, &mut partition, now);
        drop(partition);
        if needs_flush {
            self.flush_isolated(slot);
        }
        Ok(committed)
    }
}
