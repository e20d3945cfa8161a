//! Transactions that Apache Kafka recorded as complete before a takeover. While it stops, its coordinator
//! takes a partition without a leader for deleted, and skips the marker. So the last decision of each id
//! is sent again, for the partitions where the transaction is still open. Until then the id is busy:
//! otherwise the marker of its next transaction would decide these records too. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    records::{TxnRecord, TxnState, TxnValue},
    state::Txn,
};

/// A bit of the transaction version in WriteTxnMarkers: write the marker only where the producer has an
/// open transaction. Only set after a takeover of the controllers or an undelete, when no broker is Kafka's.
pub(crate) const ONLY_IF_OPEN: i16 = 0x40;
/// How far the clock of a coordinator may be ahead of another node's.
pub(super) const CLOCK_SKEW_MS: i64 = 10 * 60 * 1000;

/// By transactional id: while loading, the prepared state; afterwards, the complete state to return to.
#[derive(Debug, Default)]
pub(super) struct Rechecks(BTreeMap<Arc<str>, TxnValue>);

impl Rechecks {
    /// `record` replaces the state `before`.
    pub(super) fn replayed(
        &mut self,
        record: &TxnRecord,
        before: Option<Txn>,
        takeover_ms: Option<i64>,
    ) {
        let Some(takeover_ms) = takeover_ms else { return };
        self.0.remove(&record.id);
        let is_kafkas_end = record.value.as_ref().is_some_and(|value| {
            matches!(value.state, TxnState::CompleteCommit | TxnState::CompleteAbort)
                && value.last_update_ms <= takeover_ms.saturating_add(CLOCK_SKEW_MS)
        });
        if let Some(prepared) = before.filter(|txn| is_kafkas_end && txn.value.state.is_prepared())
        {
            self.0.insert(Arc::clone(&record.id), prepared.value);
        }
    }

    /// Puts the transactions back into their prepared state, in memory only.
    pub(super) fn begin(&mut self, txns: &mut BTreeMap<Arc<str>, Txn>) {
        for (id, prepared) in &mut self.0 {
            if let Some(txn) = txns.get_mut(id) {
                std::mem::swap(&mut txn.value, prepared);
            }
        }
    }

    /// The bits to add to the transaction version of the markers of `id`.
    pub(super) fn flags(&self, id: &str) -> i16 {
        if self.0.contains_key(id) { ONLY_IF_OPEN } else { 0 }
    }

    /// The complete state of `id`, if it was being rechecked.
    pub(super) fn end(&mut self, id: &str) -> Option<TxnValue> {
        self.0.remove(id)
    }
}
