//! The producer state of batches that pass through no log, as when a restore writes them straight
//! to tiered storage.

use super::{Marker, ProducerEntry, Producers, snapshot};
use crate::{base::Offset, log::AbortEntry, record::BatchHeader};

/// Follows committed batches, in order.
#[derive(Debug)]
pub struct ProducerTracker(Producers);

impl ProducerTracker {
    /// Continues after a snapshot with these `entries`.
    #[must_use]
    pub fn new(entries: Vec<(i64, ProducerEntry)>) -> Self {
        let mut producers = Producers::default();
        for (id, entry) in entries {
            producers.insert(id, entry);
        }
        Self(producers)
    }

    /// Applies the next batch. Returns the transaction that it aborts.
    pub fn apply(&mut self, header: &BatchHeader, batch: &[u8]) -> Option<AbortEntry> {
        let marker = if header.is_control() { Marker::read(header, batch) } else { None };
        let txn = self.0.apply(header, header.base_offset, marker)?;
        self.0.on_high_watermark(Offset::MAX);

        let entry = [txn.producer_id, txn.first_offset, txn.last_offset, txn.last_stable_offset];
        txn.aborted.then_some(entry)
    }

    /// Drops the producers that have been idle for `expiration_ms`, and encodes the others.
    pub fn snapshot(&mut self, now_ms: i64, expiration_ms: i64) -> Vec<u8> {
        self.0.expire(now_ms, expiration_ms);
        snapshot::encode(self.0.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batches::Batch;

    fn apply(tracker: &mut ProducerTracker, batch: &Batch) -> Option<AbortEntry> {
        let bytes = batch.bytes();
        tracker.apply(&BatchHeader::read(&bytes).unwrap(), &bytes)
    }

    #[test]
    fn an_open_transaction_outlives_a_snapshot_and_the_expiration() {
        let mut tracker = ProducerTracker::new(Vec::new());
        for (producer, offset) in [(7, 0), (8, 1)] {
            apply(&mut tracker, &Batch::of(1, 1, 0).by(producer, 0, 0).in_txn().at(offset, 0));
        }

        let entries = snapshot::decode(&tracker.snapshot(1000, 1)).unwrap();
        let mut resumed = ProducerTracker::new(entries);

        let abort = Batch::marker(7, 0, false, 0).at(2, 0);
        assert_eq!(apply(&mut resumed, &abort), Some([7, 0, 2, 1]));
        assert_eq!(apply(&mut resumed, &Batch::marker(8, 0, true, 0).at(3, 0)), None);
    }
}
