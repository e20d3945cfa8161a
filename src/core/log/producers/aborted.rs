//! Aborted transactions: reading the transaction indexes, and rebuilding those that are missing or
//! corrupt before anything relies on them.

use super::{AbortedTxn, Producers};
use crate::{
    base::{Mutant, Now, Offset, mutant},
    log::{
        CorruptRange,
        error::LogError,
        log::{Log, SegmentPaths},
        names,
        segment::{
            holes::Taint,
            txn_index::{self, TxnEntry},
        },
    },
};

/// The closed segments that a search for aborted transactions must look at. Without it each fetch
/// would visit every later segment of a log that has few.
#[derive(Debug, Default)]
pub(in crate::log) struct TxnSegments {
    /// The log's generation and the version of its directory's corruption, for which it holds.
    as_of: (u64, u64),
    /// Segments from this base on are not listed yet.
    listed_to: Offset,
    bases: Vec<Offset>,
}

impl Log {
    /// The first segment from `at` on that is active, or has aborted transactions or corruption.
    fn skip_plain_segments(&mut self, at: usize) -> usize {
        let Some((active, closed)) = self.segments.split_last() else { return at };
        if at >= closed.len() {
            return at;
        }
        let as_of = (self.integrity.generation, self.dir.corrupt_logs().version());
        self.txn_segments.take_if(|known| known.as_of != as_of);
        let new = || Box::new(TxnSegments { as_of, ..TxnSegments::default() });
        let known = self.txn_segments.get_or_insert_with(new);
        if known.listed_to < active.base {
            known.bases.retain(|base| *base >= closed[0].base);
            let unlisted = &closed[closed.partition_point(|s| s.base < known.listed_to)..];
            known.bases.extend(unlisted.iter().filter(|s| s.may_have_txns()).map(|s| s.base));
            known.listed_to = active.base;
        }
        let next = known.bases.get(known.bases.partition_point(|base| *base < closed[at].base));
        next.map_or(closed.len(), |next| closed.partition_point(|s| s.base < *next))
    }

    /// Transactions that were aborted and have records in `from..upper`. Unless it `may_wait`, it does
    /// not look at what is not in memory.
    ///
    /// # Errors
    /// `Unreadable` if the outcome of a transaction there is lost in a corrupt range. `Io` or
    /// `Offline`; `Cold` with what to read first.
    pub fn aborted_transactions(
        &mut self,
        may_wait: bool,
        from: Offset,
        upper: Offset,
        now: Now,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        self.load(now)?;
        let aborted =
            |e: TxnEntry| AbortedTxn { producer_id: e.producer_id, first_offset: e.first_offset };
        Ok(self.aborted_between(may_wait, from, upper)?.into_iter().map(aborted).collect())
    }

    /// `UnifiedLog.collectAbortedTransactions`.
    pub(in crate::log) fn aborted_between(
        &mut self,
        may_wait: bool,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<TxnEntry>, LogError> {
        let mut out = Vec::new();
        let first = self.segment_at(from).unwrap_or(0);
        let mut at = self.skip_plain_segments(first);
        while at < self.segments.len() {
            let (changes, corruption) = (self.entries_changed, self.dir.corrupt_logs().version());
            let entries = match self.segments[at].may_abort_from(from) {
                true => self.txn_entries(at, may_wait)?,
                false => Vec::new(),
            };
            // Rebuilding the index may have found a corrupt range in a segment that was passed.
            if self.entries_changed != changes && self.dir.corrupt_logs().version() != corruption {
                out.clear();
                at = self.skip_plain_segments(first);
                continue;
            }

            let segment = &self.segments[at];
            let mut holes = segment.holes().iter();
            if let Some(hole) =
                holes.find(|h| h.undecided_from.max(from) < h.offsets.start.min(upper))
            {
                let range = hole.range(SegmentPaths::of(&self.dir, &self.tp), segment.base);
                let cause = format!("the end of a transaction may be lost: {}", range.cause);
                return Err(LogError::Unreadable(Box::new(CorruptRange {
                    from: hole.undecided_from,
                    cause,
                    ..range
                })));
            }
            if txn_index::collect(&entries, from, upper, &mut out) {
                break;
            }
            at = self.skip_plain_segments(at + 1);
        }
        Ok(out)
    }

    /// The transaction index of segment `at`.
    pub(in crate::log) fn txn_entries(
        &mut self,
        at: usize,
        may_wait: bool,
    ) -> Result<Vec<TxnEntry>, LogError> {
        let paths = SegmentPaths { may_wait, ..SegmentPaths::of(&self.dir, &self.tp) };
        if let Some(entries) = self.segments[at].txn_entries(paths)? {
            return Ok(entries);
        }
        self.rebuild_txn_indexes()?;
        let (paths, segment) = (SegmentPaths::of(&self.dir, &self.tp), &mut self.segments[at]);
        segment.txn_entries(paths)?.ok_or_else(|| {
            let cause = std::io::Error::other("the file read back differs from what was written");
            paths.fault("rebuilding", segment.base, names::TXN_INDEX, cause)
        })
    }

    /// Rebuilds every transaction index that is marked stale, in one pass.
    pub(in crate::log) fn rebuild_txn_indexes(&mut self) -> Result<(), LogError> {
        self.txn_segments = None;
        if !self.segments.iter().any(|s| s.txns_stale) || mutant(Mutant::TxnIndexTrusted) {
            return Ok(());
        }
        let mut snapshots = self.snapshots()?.into_iter().peekable();
        let (mut producers, mut from) = (Producers::default(), 0);
        // The segment that `producers` has come through last.
        let mut carried_from: Option<usize> = None;
        for at in 0..self.segments.len() {
            let (base, before) = (self.segments[at].base, self.segments[at].txn_sum);
            if !self.segments[at].txns_stale {
                continue;
            }
            let usable: Vec<_> = std::iter::from_fn(|| snapshots.next_if(|o| *o <= base)).collect();
            let first = self.segments[0].base.max(from);
            for offset in usable.into_iter().rev().take_while(|o| *o >= first) {
                if let Some(found) = self.read_snapshot(offset)? {
                    (producers, from, carried_from) = (found, offset, None);
                    break;
                }
            }
            let (paths, first) =
                (SegmentPaths::of(&self.dir, &self.tp), self.segment_at(from).unwrap_or(0));
            if let Some(previous) = carried_from.replace(at) {
                self.segments[previous].taint_producers(paths)?;
            }
            self.segments[at].reset_txns(paths)?;
            for segment in &mut self.segments[first..=at] {
                let taint = if segment.base == base { Taint::TxnIndex } else { Taint::Producers };
                producers.replay(segment, paths, from, base, taint)?;
            }
            producers.on_high_watermark(Offset::MAX);
            let segment = &mut self.segments[at];
            segment.update_summary(paths)?;
            from = segment.next.unwrap_or(Offset::MAX);
            if segment.txn_sum != Some(0) || before.is_some_and(|sum| sum != 0) {
                self.note_rebuilt(&names::file(base, names::TXN_INDEX));
            }
        }
        self.closed_unsynced = true;
        self.entries_changed = self.entries_changed.wrapping_add(1);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::log::gate::Reason;
    use crate::{
        log::fixture::{append, at, new_log, sim, small},
        testing::{batches::Batch, clock::Seeded},
    };

    /// Rare transactions among many segments, with truncation, against a list of all aborts.
    #[test]
    fn skipping_segments_misses_no_aborted_transaction() {
        for seed in 0..20 {
            let (mut log, mut seeded) = (new_log(&sim(seed), &small()), Seeded::new(seed));
            // By producer: the first offset, and the marker's offset and whether it aborts.
            let mut txns: BTreeMap<i64, (i64, Option<(i64, bool)>)> = BTreeMap::new();
            for producer in 0..300 {
                let end = log.log_end_offset();
                let open = txns.iter_mut().find(|(_, txn)| txn.1.is_none());
                match (seeded.below(40), open) {
                    (0..=2, _) => {
                        let batch = Batch::of(1, 10, 0).by(producer, 0, 0).in_txn();
                        append(&mut log, &batch, 0).unwrap();
                        txns.insert(producer, (end, None));
                    }
                    (3..=5, Some((id, txn))) => {
                        let commit = seeded.one_in(3);
                        append(&mut log, &Batch::marker(*id, 0, commit, 0), 0).unwrap();
                        txn.1 = Some((end, !commit));
                    }
                    (6, _) => {
                        let to = (end - seeded.below(12) as i64).max(0);
                        log.truncate(to, Reason::LostTail, at(0)).unwrap();
                        txns.retain(|_, txn| txn.0 < to);
                        txns.values_mut().for_each(|txn| _ = txn.1.take_if(|ended| ended.0 >= to));
                    }
                    _ => _ = append(&mut log, &Batch::of(1, 1500, 0), 0).unwrap(),
                }
                let from = seeded.below(log.log_end_offset() as usize + 1) as i64;
                let upper = from + 1 + seeded.below(8) as i64;
                let found = log.aborted_between(true, from, upper).unwrap();
                let mut found: Vec<_> = found.iter().map(|txn| txn.producer_id).collect();
                found.sort_unstable();
                let want = txns.iter().filter(|(_, (first, ended))| {
                    *first < upper && ended.is_some_and(|(last, aborts)| aborts && last >= from)
                });
                let want: Vec<_> = want.map(|(id, _)| *id).collect();
                assert_eq!(found, want, "seed {seed}: {from}..{upper}");
            }
        }
    }

    #[test]
    fn a_search_visits_only_segments_with_aborted_transactions_and_the_active_one() {
        let mut log = new_log(&sim(1), &small());
        for n in 0..200 {
            if n == 100 {
                append(&mut log, &Batch::of(1, 10, 0).by(7, 0, 0).in_txn(), 0).unwrap();
                append(&mut log, &Batch::marker(7, 0, false, 0), 0).unwrap();
            }
            append(&mut log, &Batch::of(1, 1500, 0), 0).unwrap();
        }
        let aborting = log.segment_at(101).unwrap();
        assert_eq!(log.skip_plain_segments(0), aborting);
        assert_eq!(log.skip_plain_segments(aborting + 1), log.segments.len() - 1);
    }
}
