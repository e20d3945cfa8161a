//! Pays a transaction's debts to deleted topics (`deleted`) before its partitions count as marked.

use std::{collections::BTreeSet, time::Duration};

use super::{
    calls::MarkerResult,
    deleted::{Handled, PendingStep},
    driver::Transactions,
    markers_driver::{self, Piece},
    ports::Leader,
    recheck::ONLY_IF_OPEN,
    records::TopicPartition,
};
use crate::{
    base::ErrorCode, metadata::kept_markers::KeptMarker, net::PeerClient,
    wire::api::txn::WriteTxnMarkersRequest,
};

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Reports `handled` to the shard: at once, or when the debts are paid.
pub(super) fn finish(txns: &Transactions, piece: &Piece, handled: Handled) {
    if txns.host().broker.image().is_some_and(|image| handled.may_owe(&image)) {
        txns.spawn(pay_all(txns.clone(), piece.clone(), handled));
    } else {
        txns.marked(piece, &handled.partitions);
    }
}

async fn pay_all(txns: Transactions, piece: Piece, handled: Handled) {
    let (stopped, mut paid, mut peer) = (txns.stopped(), BTreeSet::new(), None);
    while !*stopped.borrow() {
        // The image first: a coordinator that sees a deletion has then also seen that it was
        // replaced before it, and does not report the outcome of an earlier transaction.
        let Some(image) = txns.host().broker.image() else { return };
        let Some(epoch) = txns.marker_epoch(&piece) else { return };
        let Ok(described) = txns.describe(&piece.markers.id) else { return };
        let pending_steps =
            handled.pending_steps(&image, piece.markers.producer.id, described.start_ms);
        let pending_steps: Vec<_> = pending_steps.difference(&paid).cloned().collect();
        if pending_steps.is_empty() {
            return txns.marked(&piece, &handled.partitions);
        }
        for pending_step in pending_steps {
            if !pay(&txns, &piece, epoch, &pending_step, &mut peer).await {
                tokio::time::sleep(RETRY_PAUSE).await;
                break;
            }
            paid.insert(pending_step);
        }
    }
}

/// False if it is to be tried again, with newer metadata.
async fn pay(
    txns: &Transactions,
    piece: &Piece,
    coordinator_epoch: i32,
    pending_step: &PendingStep,
    peer: &mut Option<PeerClient>,
) -> bool {
    let (topic_id, last_epoch) = match pending_step {
        PendingStep::Write(partition) => {
            return write(txns, piece, coordinator_epoch, partition, peer).await;
        }
        PendingStep::Keep { topic_id, last_epoch } => (*topic_id, *last_epoch),
    };
    let markers = &piece.markers;
    let marker = KeptMarker {
        topic_id,
        last_epoch,
        producer_id: markers.producer.id,
        producer_epoch: markers.producer.epoch,
        commit: markers.commit,
        coordinator_epoch,
        transaction_version: markers.transaction_version & !ONLY_IF_OPEN,
    };
    match txns.host().broker.keep_marker(marker).await {
        Ok(()) => true,
        // Waiting for the upgrade would block the producer.
        Err(ErrorCode::UnsupportedVersion) => {
            tracing::warn!(
                id = &*markers.id,
                %topic_id,
                commit = markers.commit,
                "Failed to keep a transaction's outcome for a deleted topic: not all nodes are \
                 upgraded. After an undelete, end it there with kafka-transactions.sh"
            );
            true
        }
        Err(_) => false,
    }
}

/// Writes the marker if the transaction is open in `partition`. False if it is to be tried again.
pub(super) async fn write(
    txns: &Transactions,
    piece: &Piece,
    coordinator_epoch: i32,
    partition: &TopicPartition,
    peer: &mut Option<PeerClient>,
) -> bool {
    let Leader::At { host, port, .. } = txns.host().broker.leader_of(partition, 0) else {
        return false;
    };
    let mut piece = piece.with(BTreeSet::from([partition.clone()]));
    piece.markers.transaction_version |= ONLY_IF_OPEN;
    let markers = vec![markers_driver::marker(&piece, coordinator_epoch)];
    let request = WriteTxnMarkersRequest { markers };
    let Ok(response) = markers_driver::call(txns, peer, &host, port, 0, &request).await else {
        *peer = None;
        return false;
    };
    let mut results = response.markers.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions);
    results.next().is_some_and(|p| MarkerResult::of(p.error_code) != MarkerResult::Again)
}
