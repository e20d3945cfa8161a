//! A leader of a restored topic writes the markers that it missed while it was deleted, before any
//! other batch: see `metadata/kept_markers`.

use super::{ApiError, Partition, Role};
use crate::{
    base::{ErrorCode, Now},
    log::Origin,
    metadata::kept_markers::KeptMarker,
    record::{Validated, control::EndTxnMarker},
};

impl Partition {
    /// To be called when a leader epoch begins. Touches no file.
    pub(super) fn expect_kept_markers(&mut self) {
        let (Role::Leader(leader), Some(topic)) = (&mut self.role, self.log.topic_id()) else {
            return;
        };
        leader.lacks_markers = self.brokers.kept_markers().of(topic).next().is_some();
        if leader.lacks_markers {
            self.brokers.note_lacking_markers(self.log.topic_partition());
        }
    }

    /// Ends the transactions that are still open from before a deletion.
    pub(in crate::replica) fn write_kept_markers(&mut self, now: Now) -> Result<(), ApiError> {
        let lacks = self.leader().is_some_and(|leader| leader.lacks_markers);
        let Some(topic) = self.log.topic_id().filter(|_| lacks) else { return Ok(()) };
        for marker in self.brokers.kept_markers().of(topic) {
            if self.awaits(marker, now)? {
                self.write_kept(marker, now)?;
            }
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.lacks_markers = false;
        }
        Ok(())
    }

    /// Whether the producer's transaction is open, and has written nothing since that deletion.
    fn awaits(&mut self, marker: &KeptMarker, now: Now) -> Result<bool, ApiError> {
        let end = self.log.end_offset_for(marker.last_epoch, now)?.map_or(-1, |epoch| epoch.end);
        Ok(self.log.producer(marker.producer_id, now)?.is_some_and(|producer| {
            let last = producer.batches().last().map(|batch| batch.last_offset);
            producer.epoch <= marker.producer_epoch
                && producer.txn_first_offset.is_some_and(|first| last.unwrap_or(first) < end)
        }))
    }

    fn write_kept(&mut self, kept: &KeptMarker, now: Now) -> Result<(), ApiError> {
        let KeptMarker { producer_id, producer_epoch, commit, transaction_version, .. } = *kept;
        let marker = EndTxnMarker { commit, coordinator_epoch: kept.coordinator_epoch };
        let batch = Validated::built(marker.batch(producer_id, producer_epoch, now.wall_ms));
        let batch = batch.map_err(|_| ErrorCode::UnknownServerError)?;
        self.append(&batch, Origin::Marker { transaction_version }, now)?;
        tracing::info!(
            partition = %self.log.topic_partition(),
            producer_id,
            commit,
            "Wrote the marker of a transaction that ended while the topic was deleted",
        );
        Ok(())
    }
}
