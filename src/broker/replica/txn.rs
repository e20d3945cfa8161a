//! A partition's part in transactions: who may begin one here, and the markers that end them
//! (KIP-98, KIP-890; `Partition.scala`, `ReplicaManager.scala`).

use std::sync::Arc;

use futures::channel::oneshot;

use super::{
    partition::{ApiError, Committed, Partition},
    table::{ReplicaTable, Slot},
};
pub use crate::log::{Origin, VerificationGuard, producers::TxnDecision};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mutant, Now, Offset, blocking::Replaceable, mutant},
    record::Validated,
};

impl Partition {
    /// A producer (id and epoch) wants to write into its transaction, or a group coordinator for
    /// it: `Some` if the transaction's coordinator must be queried first, and then the batch comes
    /// with it; `None` if the transaction is open here, or no query is needed. `sequence` is
    /// that of the first record, -1 for a group; `bumps_epoch` marks a client that takes a new
    /// epoch for each transaction: others are verified only where the topic's settings say so.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `InvalidProducerEpoch`, storage errors.
    pub fn begin_verification(
        &mut self,
        producer: (i64, i16),
        sequence: i32,
        bumps_epoch: bool,
        now: Now,
    ) -> Result<Option<VerificationGuard>, ApiError> {
        if !bumps_epoch && !self.settings.log.verify_transactions {
            return Ok(None);
        }
        self.check_leader(-1)?;
        self.write_kept_markers(now)?;
        if mutant(Mutant::SkipVerification) {
            return Ok(None);
        }
        Ok(self.log.begin_verification(producer, sequence, bumps_epoch, now)?)
    }
}

impl Slot {
    /// As [`Partition::begin_verification`].
    ///
    /// # Errors
    /// As there.
    pub fn begin_verification(
        &self,
        producer: (i64, i16),
        sequence: i32,
        bumps_epoch: bool,
        now: Now,
    ) -> Result<Option<VerificationGuard>, ApiError> {
        self.lock_for_io()?.begin_verification(producer, sequence, bumps_epoch, now)
    }

    /// Whether the producer has an open transaction here, of this epoch or an older one.
    pub(crate) fn has_open_transaction(
        &self,
        (id, epoch): (i64, i16),
        now: Now,
    ) -> Result<bool, ApiError> {
        let mut partition = self.lock_for_io()?;
        partition.check_leader(-1)?;
        partition.write_kept_markers(now)?;
        let mut producers = partition.log.producers(now)?;
        Ok(producers.any(|(own, p)| own == id && p.epoch <= epoch && p.txn_first_offset.is_some()))
    }

    /// As [`Log::lacks_marker`](crate::log::Log::lacks_marker). Waits for the disk.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, storage errors.
    pub fn lacks_marker(&self, decision: TxnDecision, now: Now) -> Result<bool, ApiError> {
        let mut partition = self.lock_for_io()?;
        partition.check_leader(-1)?;
        partition.write_kept_markers(now)?;
        Ok(partition.log.lacks_marker(decision, now)?)
    }
}

impl ReplicaTable {
    /// Appends a batch that this broker built, with acks=all, if it leads `slot`, and under
    /// `leader_epoch` if one is given. Returns the last offset and the high watermark.
    ///
    /// # Errors
    /// Those that a producer would get. If the directory stalls meanwhile, the batch may still be
    /// appended before the stall ends.
    pub fn append_from(
        &self,
        slot: &Arc<Slot>,
        batch: &Validated,
        leader_epoch: Option<LeaderEpoch>,
        origin: Origin,
    ) -> Result<(Offset, Offset), ApiError> {
        let now = self.clock.now();
        let (owned, batch) = (Arc::clone(slot), batch.clone());
        let append = move || {
            let mut partition = owned.lock_for_io()?;
            let epoch = leader_epoch.unwrap_or_else(|| partition.leader_epoch());
            let last = partition.append_own(&batch, epoch, origin, now)?.last_offset;
            let (due, lags) = (partition.flush_due(now), partition.begins_to_lag(now));
            Ok::<_, ApiError>((last, partition.high_watermark(), due, lags))
        };
        // A connection can be replaced if it hangs. Coordinator timers and the publisher cannot.
        let appended = match Replaceable::current() {
            Some(_) => Some(append()),
            None if slot.is_stalled() => None,
            None => slot.log_dir().run(append),
        };
        let (last, high_watermark, due, lags) = appended.ok_or(ErrorCode::KafkaStorageError)??;
        if lags {
            self.isr.watch(slot);
        }
        if due {
            self.flush_isolated(slot);
        }
        Ok((last, high_watermark))
    }

    /// Appends the marker that ends a transaction; with it comes what to wait for until it is
    /// committed, if it is not yet.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `NotEnoughReplicas`, `InvalidProducerEpoch`,
    /// `TransactionCoordinatorFenced`, storage errors.
    pub fn append_marker(
        &self,
        slot: &Arc<Slot>,
        marker: &Validated,
        transaction_version: i16,
    ) -> Result<Option<oneshot::Receiver<Committed>>, ApiError> {
        let origin = Origin::Marker { transaction_version };
        let (last, high_watermark) = self.append_from(slot, marker, None, origin)?;
        if high_watermark > last {
            return Ok(None);
        }
        Ok(slot.lock_for_io()?.await_committed(last))
    }
}
