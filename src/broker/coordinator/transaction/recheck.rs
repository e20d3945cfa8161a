//! Transactions that Apache Kafka recorded as complete before a takeover. While it stops, its coordinator
//! takes a partition without a leader for deleted, and skips the marker. So the last decision of each id
//! is sent again, for the partitions where the transaction is still open. Until then the id is busy:
//! otherwise the marker of its next transaction would decide these records too. Synchronous.
//!
//! A quorum recovery can lose the markers that the metadata kept for deleted topics. The decisions
//! survive in this log, so those that name such a topic are sent again in the same way.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    records::{TxnRecord, TxnState, TxnValue},
    state::Txn,
};
use crate::metadata::{History, Image};

/// A bit of the transaction version in WriteTxnMarkers: write the marker only where the producer has an
/// open transaction. Only set after a takeover of the controllers or an undelete, when no broker is Kafka's.
pub(crate) const ONLY_IF_OPEN: i16 = 0x40;
/// How far the clock of a coordinator may be ahead of another node's.
pub(super) const CLOCK_SKEW_MS: i64 = 10 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Rechecks {
    /// By transactional id: while loading, the prepared state; afterwards, the complete state to
    /// return to.
    states: BTreeMap<Arc<str>, TxnValue>,
    /// The deleted topics whose markers may be lost.
    deleted: BTreeSet<Arc<str>>,
}

impl Rechecks {
    /// For a shard that is loaded under `image`.
    pub(super) fn under(image: &Image) -> Self {
        let is_recovered = History::of(image).is_some_and(|history| history.generation > 0);
        let all = image.management().deleted().values().filter(|_| is_recovered);
        // With a reused name, the last decision may be about the other topic.
        let is_unambiguous = |name: &Arc<str>| {
            image.topics().id_of(name).is_none()
                && image.management().kept_markers().formerly(name).count() == 1
        };
        let deleted = all.map(|kept| Arc::clone(&kept.topic.name)).filter(is_unambiguous).collect();
        Self { states: BTreeMap::new(), deleted }
    }

    /// `record` replaces the state `before`.
    pub(super) fn replayed(
        &mut self,
        record: &TxnRecord,
        before: Option<Txn>,
        takeover_ms: Option<i64>,
    ) {
        self.states.remove(&record.id);
        let (Some(Txn { value: prepared, .. }), Some(end)) = (before, &record.value) else {
            return;
        };
        let is_end = prepared.state.is_prepared()
            && matches!(end.state, TxnState::CompleteCommit | TxnState::CompleteAbort);
        let is_kafkas =
            takeover_ms.is_some_and(|ms| end.last_update_ms <= ms.saturating_add(CLOCK_SKEW_MS));
        let names_deleted = || prepared.partitions.iter().any(|(t, _)| self.deleted.contains(t));
        if is_end && (is_kafkas || names_deleted()) {
            self.states.insert(Arc::clone(&record.id), prepared);
        }
    }

    /// Puts the transactions back into their prepared state, in memory only.
    pub(super) fn begin(&mut self, txns: &mut BTreeMap<Arc<str>, Txn>) {
        for (id, prepared) in &mut self.states {
            if let Some(txn) = txns.get_mut(id) {
                std::mem::swap(&mut txn.value, prepared);
            }
        }
    }

    /// The bits to add to the transaction version of the markers of `id`.
    pub(super) fn flags(&self, id: &str) -> i16 {
        if self.states.contains_key(id) { ONLY_IF_OPEN } else { 0 }
    }

    /// The complete state of `id`, if it was being rechecked.
    pub(super) fn end(&mut self, id: &str) -> Option<TxnValue> {
        self.states.remove(id)
    }
}
