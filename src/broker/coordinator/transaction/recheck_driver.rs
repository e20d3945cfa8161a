//! Repeats a decision that later records of its transactional id have superseded: see `recheck`.

use super::{
    deleted_driver::{RETRY_PAUSE, write},
    driver::Transactions,
    markers_driver::Piece,
    ports::Leader,
    recheck::{SUPERSEDED, Superseded},
    records::TopicPartition,
};
use crate::base::ErrorCode;

impl Transactions {
    /// Whether the producer of `id` must not write yet. A partition with an open transaction calls
    /// no coordinator, and a skipped marker would then decide the new records too.
    pub(crate) fn holds_writes(&self, id: &str) -> bool {
        if self.host().settings.takeover_ms.is_none() || self.has_several_brokers() {
            return false;
        }
        let is_rechecked = self.inspect(self.partition_of(id), |s| s.rechecks.is_superseded(id));
        is_rechecked.unwrap_or(true)
    }

    fn has_several_brokers(&self) -> bool {
        self.host().broker.image().is_some_and(|image| image.brokers().len() > 1)
    }
}

/// Writes the markers of `piece` that are missing, unless its shard is unloaded first.
pub(super) async fn repeat(txns: Transactions, mut piece: Piece) {
    piece.markers.transaction_version &= !SUPERSEDED;
    let found = txns.inspect(piece.partition, |shard| shard.rechecks.superseded(&piece.markers.id));
    let Ok(Some(superseded)) = found else { return };

    let stopped = txns.stopped();
    let mut peer = None;
    for partition in &piece.markers.partitions {
        loop {
            let needed = needs_marker(&txns, &superseded, partition).await;
            let Some(epoch) = txns.marker_epoch(&piece) else { return };
            match needed {
                Ok(false) => break,
                Ok(true) if write(&txns, &piece, epoch, partition, &mut peer).await => break,
                _ if *stopped.borrow() => return,
                _ => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        txns.marked(&piece, std::slice::from_ref(partition));
    }
}

/// Whether a transaction that the producer has open in `partition` is the superseded one.
async fn needs_marker(
    txns: &Transactions,
    superseded: &Superseded,
    partition: &TopicPartition,
) -> Result<bool, ErrorCode> {
    let host = txns.host();
    match host.broker.leader_of(partition, txns.as_of()) {
        Leader::Gone => return Ok(false),
        _ if !superseded.added_later.contains(partition) => return Ok(true),
        _ => {}
    }

    // The image may not be published yet, and unknown is not "several brokers".
    let image = host.broker.image().filter(|image| image.position.offset >= txns.as_of());
    let has_one_clock = image.ok_or(ErrorCode::CoordinatorLoadInProgress)?.brokers().len() == 1;
    let is_kafkas = host.settings.takeover_ms.is_some_and(|ms| superseded.decision.time_ms <= ms);
    let Some(search) = &host.search else { return Ok(false) };
    Ok(has_one_clock && is_kafkas && search.lacks_marker(partition, superseded.decision).await?)
}
