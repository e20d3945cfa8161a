//! Whether a producer's open transaction is one whose marker Apache Kafka skipped, or the next one:
//! see `coordinator/transaction/recheck`. Before KIP-890 both have the same epoch, so the time of
//! the producer's last marker decides. Clients choose the timestamps of records, which prove
//! nothing.

use std::ops::Range;

use crate::{
    base::{Now, Offset},
    log::{
        error::LogError,
        log::{Log, SegmentPaths},
        names,
        segment::walk::Item,
    },
    record::BatchHeader,
};

/// How many offsets one step of the backward search covers.
const SEARCH_STEP: Offset = 4096;

/// A coordinator's decision to end a transaction.
#[derive(Debug, Clone, Copy)]
pub struct TxnDecision {
    /// The producer.
    pub producer_id: i64,
    /// The highest epoch that the transaction's records can have.
    pub producer_epoch: i16,
    /// Whether it commits; otherwise it aborts.
    pub commit: bool,
    /// When it was made, by the clock that stamped the log's markers.
    pub time_ms: i64,
}

/// A producer's last marker in a range of offsets.
enum LastMarker {
    Found(BatchHeader),
    Absent,
    /// Retention, compaction or corruption may have removed it.
    Unknown,
}

impl Log {
    /// Whether the log proves that the producer's open transaction is the one that `decision` ended.
    ///
    /// # Errors
    /// `Io` or `Offline`.
    pub fn lacks_marker(&mut self, decision: TxnDecision, now: Now) -> Result<bool, LogError> {
        self.load(now)?;
        let entry = self.producers.get(decision.producer_id);
        let entry = entry.filter(|entry| entry.epoch <= decision.producer_epoch);
        let Some(first) = entry.and_then(|entry| entry.txn_first_offset) else { return Ok(false) };

        // A committed transaction wrote to its partitions. An aborted one may not have, and then
        // the next one began here under a later leader: the partition had none in between.
        let leader_epoch = self.epochs.epoch_at(first);
        let mut end = first;
        while end > 0 {
            let Some(at) = self.segment_at(end - 1) else { return Ok(false) };
            let start = self.segments[at].base.max(end - SEARCH_STEP);
            match self.last_marker(at, start..end, decision.producer_id)? {
                LastMarker::Found(marker) => {
                    let is_same_leader = leader_epoch == Some(marker.partition_leader_epoch);
                    let is_older = marker.max_timestamp < decision.time_ms;
                    return Ok(is_older && (decision.commit || is_same_leader));
                }
                LastMarker::Absent => end = start,
                LastMarker::Unknown => return Ok(false),
            }
        }
        Ok(decision.commit || leader_epoch == Some(0))
    }

    /// Searches `offsets` in segment `at`.
    fn last_marker(
        &mut self,
        at: usize,
        offsets: Range<Offset>,
        producer_id: i64,
    ) -> Result<LastMarker, LogError> {
        let paths = SegmentPaths::of(&self.dir, &self.tp);
        let base = self.segments[at].base;
        let fault = |e| paths.fault("reading", base, names::LOG, e);
        let mut walk = self.segments[at].walk(paths, offsets.start)?;

        let mut last = LastMarker::Absent;
        let mut next = offsets.start;
        while next < offsets.end {
            let Some(Item::Batch(_, header)) = walk.next_item().map_err(fault)? else {
                return Ok(LastMarker::Unknown);
            };
            if header.is_control() && header.producer_id == producer_id {
                last = LastMarker::Found(header);
            } else if header.base_offset > next {
                last = LastMarker::Unknown;
            }
            next = header.next_offset();
        }
        Ok(last)
    }
}
