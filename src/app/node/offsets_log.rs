//! The logs of `__consumer_offsets`, `__transaction_state` and `__share_group_state` as coordinators
//! want them, over the replica table.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _, ready};

use crate::{
    base::{ErrorCode, Offset, PartitionId},
    coordinator::{
        runtime::ports::{Appended, Bounds, Chunk, ShardLog},
        share_state::ports::PrunedLog,
    },
    record::validate::Validated,
    replica::{
        partition::ApiError,
        table::{ReplicaTable, Slot},
        txn::Origin,
    },
};

/// The topic that groups live in.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic that transactions live in.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topic that the state of share partitions lives in.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// See the file's head. The second part is the topic.
#[derive(Debug)]
pub struct ReplicaOffsetsLog(pub Arc<ReplicaTable>, pub &'static str);

impl ReplicaOffsetsLog {
    fn slot(&self, partition: PartitionId) -> Result<Arc<Slot>, ErrorCode> {
        self.0.by_name(self.1, partition).ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

impl ShardLog for ReplicaOffsetsLog {
    fn append(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        batch: Bytes,
        origin: Origin,
    ) -> Result<Appended, ErrorCode> {
        let slot = self.slot(partition)?;
        let batch = Validated::built(batch).map_err(|_| ErrorCode::CorruptMessage)?;
        let done = self.0.append_from(&slot, &batch, Some(leader_epoch), origin);
        let (last_offset, high_watermark) = done.map_err(|r| r.code)?;
        Ok(Appended { last_offset, high_watermark })
    }

    fn committed(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        offset: Offset,
    ) -> BoxFuture<'static, Result<Offset, ErrorCode>> {
        let slot = self.slot(partition).map_err(ApiError::from);
        match slot.and_then(|slot| slot.await_committed(leader_epoch, offset)) {
            Err(error) => ready(Err(error.code)).boxed(),
            Ok((high_watermark, None)) => ready(Ok(high_watermark)).boxed(),
            Ok((_, Some(wait))) => {
                async move { wait.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)) }.boxed()
            }
        }
    }

    fn bounds(&self, partition: PartitionId, leader_epoch: i32) -> Result<Bounds, ErrorCode> {
        let (start, end) = self.slot(partition)?.bounds(leader_epoch)?;
        Ok(Bounds { start, end })
    }

    fn read(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        offset: Offset,
        max_bytes: usize,
    ) -> BoxFuture<'static, Result<Chunk, ErrorCode>> {
        let read = self.slot(partition).and_then(|slot| {
            let read = slot.read(leader_epoch, offset, max_bytes, self.0.clock.now());
            let (bytes, high_watermark) = read.map_err(|error| error.code)?;
            Ok(Chunk { bytes: bytes.into(), high_watermark })
        });
        ready(read).boxed()
    }
}

impl PrunedLog for ReplicaOffsetsLog {
    fn delete_before(
        &self,
        partition: PartitionId,
        leader_epoch: i32,
        before: Offset,
    ) -> Result<(), ErrorCode> {
        let now = self.0.clock.now();
        let done = self.slot(partition)?.delete_records(leader_epoch, before, now);
        done.map(|_| ()).map_err(|error| error.code)
    }
}
