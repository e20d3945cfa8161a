//! What was committed, and whether a read agrees with it.

use std::collections::BTreeMap;

use vltava_app::{
    base::Offset,
    record::batch::{BatchHeader, batches},
    replica::partition::Found,
};

pub fn bytes_of(found: &Found) -> Vec<u8> {
    let read = |slice: &vltava_app::base::ports::FileSlice| {
        let mut bytes = vec![0; slice.len];
        slice.file.read_exact_at(&mut bytes, slice.pos).unwrap();
        bytes
    };
    found.slices.iter().flat_map(read).collect()
}

/// The low byte of the control record's type.
fn is_abort(batch: &[u8]) -> bool {
    batch[69] == 0
}

#[derive(Default)]
pub struct Oracle {
    pub batches: BTreeMap<Offset, (BatchHeader, Vec<u8>)>,
    pub end: Offset,
    /// Of each transactional batch: its marker and whether that aborts; `None` once an unclean
    /// election has lost the marker.
    outcomes: BTreeMap<Offset, Option<(Offset, bool)>>,
}

impl Oracle {
    pub fn commit(&mut self, bytes: &[u8]) {
        for (h, batch) in batches(bytes).map(Result::unwrap) {
            if h.is_control() {
                let own = self
                    .batches
                    .values()
                    .filter(|(b, _)| b.producer_id == h.producer_id && !b.is_control());
                for (b, _) in own {
                    self.outcomes
                        .entry(b.base_offset)
                        .or_insert_with(|| Some((h.base_offset, is_abort(batch))));
                }
            }
            self.end = h.next_offset();
            self.batches.insert(h.base_offset, (h, batch.to_vec()));
        }
    }

    /// An unclean election: only what is in the bucket, below `end`, is certain.
    pub fn cut(&mut self, end: Offset) {
        self.batches.retain(|_, (h, _)| h.next_offset() <= end);
        self.outcomes.retain(|offset, _| *offset < end);
        self.outcomes
            .values_mut()
            .for_each(|outcome| _ = outcome.take_if(|(marker, _)| *marker >= end));
        self.end = end;
    }

    /// Returns the offset after `found`.
    pub fn check(&self, from: Offset, found: &Found) -> Offset {
        let (mut next, mut aborted) = (from, found.aborted.clone().unwrap_or_default());
        for (h, batch) in batches(&bytes_of(found)).map(Result::unwrap) {
            assert!((h.base_offset..h.next_offset()).contains(&next), "a gap at offset {next}");
            let known = self.batches.get(&h.base_offset).map(|(_, bytes)| &bytes[..]);
            // The batch in which the log started at an unclean election is not known.
            assert!(
                known == Some(batch) || (known.is_none() && h.base_offset < from),
                "other records at offset {next}"
            );
            let is_listed = |txn: &vltava_app::log::AbortedTxn| {
                txn.producer_id == h.producer_id && txn.first_offset <= h.base_offset
            };
            if h.is_control() && is_abort(batch) {
                aborted.retain(|txn| !is_listed(txn));
            } else if let Some(Some((_, is_aborted))) =
                self.outcomes.get(&h.base_offset).filter(|_| found.aborted.is_some())
            {
                assert_eq!(
                    aborted.iter().any(is_listed),
                    *is_aborted,
                    "the transaction at offset {next}"
                );
            }
            next = h.next_offset();
        }
        next
    }
}
