//! What a log remembers of idempotent and transactional producers (`ProducerStateManager.java`,
//! `ProducerAppendInfo.java`, KIP-98): the last five batches of each, for duplicates; its epoch;
//! its open transaction. Pure: `snapshot` gives the bytes, `recovery` reads and replays.
//!
//! Kafka expires a producer by its last timestamp alone, which the client chooses. Here its last
//! append must be as old, or a producer of old records would be forgotten before it retries.

mod aborted;
mod marker;
pub(super) mod replay;
mod skipped;
pub mod snapshot;
mod tracker;
pub(super) mod verification;

use std::collections::BTreeMap;

pub(in crate::log) use self::aborted::TxnSegments;
use self::verification::{Origin, Verifications};
use super::error::LogError;
use crate::{
    base::{Mutant, Offset, limits::PRODUCER_BATCHES_RETAINED, mutant},
    record::BatchHeader,
};
pub(super) use marker::Marker;
pub use skipped::TxnDecision;
pub use tracker::ProducerTracker;

/// A batch that was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SeenBatch {
    /// Sequence of its last record.
    pub last_sequence: i32,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// Last offset less first offset.
    pub offset_delta: i32,
    /// Its largest timestamp in milliseconds.
    pub timestamp: i64,
}

impl SeenBatch {
    /// Offset of its first record.
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        self.last_offset.saturating_sub(i64::from(self.offset_delta))
    }

    /// Sequence of its first record, before a wrap if there was one.
    #[must_use]
    pub fn first_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        // Modulo 2^31: the mask keeps it within i32.
        i32::try_from(first & 0x7fff_ffff).unwrap_or(0)
    }
}

/// One producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Its epoch; -1 if none is known.
    pub epoch: i16,
    /// Epoch of the coordinator that ended its last transaction; -1 if none did.
    pub coordinator_epoch: i32,
    /// Timestamp of its last batch or marker, in milliseconds.
    pub last_timestamp: i64,
    /// First offset of its open transaction.
    pub txn_first_offset: Option<Offset>,
    batches: [SeenBatch; PRODUCER_BATCHES_RETAINED],
    count: u8,
}

/// Whether `batch` is the marker of a committed transaction.
#[must_use]
pub fn is_commit_marker(header: &BatchHeader, batch: &[u8]) -> bool {
    header.is_control() && Marker::read(header, batch).is_some_and(|m| !m.aborted)
}

impl ProducerEntry {
    pub(super) fn new(epoch: i16, coordinator_epoch: i32, last_timestamp: i64) -> Self {
        Self {
            epoch,
            coordinator_epoch,
            last_timestamp,
            txn_first_offset: None,
            batches: Default::default(),
            count: 0,
        }
    }

    /// Its last batches, oldest first.
    #[must_use]
    pub fn batches(&self) -> &[SeenBatch] {
        &self.batches[..usize::from(self.count)]
    }

    /// Sequence of its last record; -1 if none is known.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(-1, |b| b.last_sequence)
    }

    pub(super) fn push(&mut self, batch: SeenBatch) {
        if usize::from(self.count) == PRODUCER_BATCHES_RETAINED {
            self.batches.rotate_left(1);
            self.count -= 1;
        }
        self.batches[usize::from(self.count)] = batch;
        self.count += 1;
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.count = 0;
            self.epoch = epoch;
        }
    }

    fn find(&self, h: &BatchHeader) -> Option<SeenBatch> {
        let same = |b: &&SeenBatch| {
            b.first_sequence() == h.base_sequence && b.last_sequence == h.last_sequence()
        };
        self.batches().iter().find(same).filter(|_| h.producer_epoch == self.epoch).copied()
    }

    /// Whether a transaction of this epoch is open; one of an older epoch may have ended.
    fn is_open(&self, epoch: i16) -> bool {
        self.txn_first_offset.is_some() && self.epoch == epoch
    }
}

/// A producer, and what its snapshot omits.
#[derive(Debug, Clone)]
struct Tracked {
    entry: ProducerEntry,
    /// When this replica appended its last batch, at the latest; `None` if that is unknown.
    appended_ms: Option<i64>,
}

impl Tracked {
    fn new(entry: ProducerEntry) -> Box<Self> {
        Box::new(Self { entry, appended_ms: None })
    }

    fn is_expired(&self, now_ms: i64, after_ms: i64) -> bool {
        let active_ms = self.entry.last_timestamp.max(self.appended_ms.unwrap_or(i64::MIN));
        self.entry.txn_first_offset.is_none() && now_ms.saturating_sub(active_ms) >= after_ms
    }
}

/// A transaction whose end marker is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CompletedTxn {
    pub(super) producer_id: i64,
    pub(super) first_offset: Offset,
    /// Offset of the marker.
    pub(super) last_offset: Offset,
    pub(super) aborted: bool,
    /// The last stable offset once this transaction has ended.
    pub(super) last_stable_offset: Offset,
}

/// An aborted transaction, as a fetch response lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbortedTxn {
    /// The producer.
    pub producer_id: i64,
    /// The first offset of the transaction.
    pub first_offset: Offset,
}

/// A transaction that has records in a log and no marker yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenTxn {
    /// The producer.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// The first offset of the transaction.
    pub first_offset: Offset,
    /// Timestamp of the producer's last batch, in milliseconds.
    pub last_timestamp: i64,
}

/// The producers of one log.
#[derive(Debug, Clone, Default)]
pub(super) struct Producers {
    /// Boxed: every append searches the tree, whose nodes would otherwise span 30 cache lines.
    by_id: BTreeMap<i64, Box<Tracked>>,
    /// Open transactions: first offset to producer.
    ongoing: BTreeMap<Offset, i64>,
    /// Ended transactions whose marker may not be replicated: first offset to marker.
    unreplicated: BTreeMap<Offset, Offset>,
    /// A snapshot omits `unreplicated`, so such a marker may lie anywhere below this offset. It is
    /// 0 once the high watermark has been there.
    pub(super) markers_unknown_below: Offset,
    /// Everything below this offset is accounted for.
    pub(super) map_end: Offset,
    /// The offset of the newest snapshot, or the log start offset.
    pub(super) snapshot_end: Offset,
    /// The log had holes when this was loaded.
    pub(super) has_seen_holes: bool,
}

impl Producers {
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.by_id.iter().map(|(id, e)| (*id, &e.entry))
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn get(&self, id: i64) -> Option<&ProducerEntry> {
        self.by_id.get(&id).map(|tracked| &tracked.entry)
    }

    pub(super) fn epoch_of(&self, id: i64) -> Option<i16> {
        self.get(id).map(|e| e.epoch)
    }

    /// Takes in an entry of a snapshot.
    pub(super) fn insert(&mut self, id: i64, entry: ProducerEntry) {
        if let Some(first) = entry.txn_first_offset {
            self.ongoing.insert(first, id);
        }
        self.by_id.insert(id, Tracked::new(entry));
    }

    /// Whether a batch that a client or coordinator sent may be appended: `Some` is the batch
    /// it repeats. `verifications` has the producers that may begin a transaction; `None` lets all
    /// begin.
    pub(super) fn check(
        &self,
        h: &BatchHeader,
        origin: Origin,
        verifications: Option<&Verifications>,
    ) -> Result<Option<SeenBatch>, LogError> {
        let producer_id = h.producer_id;
        let entry = self.get(producer_id);
        let client = matches!(origin, Origin::Client(_)) && !h.is_control();
        if client && let Some((entry, seen)) = entry.and_then(|e| Some((e, e.find(h)?))) {
            // librdkafka reuses the sequence of a batch whose response was lost before an abort.
            // Kafka acknowledges the new batch as a duplicate, and so loses it.
            let is_in_later_txn = match entry.txn_first_offset {
                Some(first) => seen.last_offset < first,
                None => verifications.is_none_or(|a| a.admits(producer_id, origin.guard())),
            };
            if h.is_transactional() && is_in_later_txn {
                let (last, actual) = (entry.last_sequence(), h.base_sequence);
                return Err(LogError::OutOfOrderSequence { producer_id, last, actual });
            }
            return Ok(Some(seen));
        }
        if let Some(entry) = entry.filter(|e| h.producer_epoch < e.epoch) {
            if mutant(Mutant::AcceptOldProducerEpoch) {
                return Ok(None);
            }
            let (known, actual) = (entry.epoch, h.producer_epoch);
            return Err(LogError::ProducerFenced { producer_id, known, actual });
        }
        if h.is_control() {
            return Ok(None);
        }
        let is_open = entry.is_some_and(|e| e.is_open(h.producer_epoch));
        if h.is_transactional()
            && (!is_open || matches!(origin, Origin::Group(Some(_))))
            && verifications.is_some_and(|a| !a.admits(producer_id, origin.guard()))
            && !mutant(Mutant::SkipVerification)
        {
            return Err(LogError::Unverified { producer_id });
        }
        if client {
            check_sequence(entry, h, verifications)?;
        }
        if entry.is_some_and(|e| e.txn_first_offset.is_some()) && !h.is_transactional() {
            return Err(LogError::InvalidTxnState { producer_id });
        }
        Ok(None)
    }

    /// Whether a marker that a coordinator sent may be appended (KIP-1228,
    /// `ProducerAppendInfo.checkProducerEpoch`).
    pub(super) fn check_marker(
        &self,
        h: &BatchHeader,
        marker: Marker,
        origin: Origin,
    ) -> Result<(), LogError> {
        let producer_id = h.producer_id;
        let Some(entry) = self.get(producer_id) else { return Ok(()) };
        let strict = match origin {
            Origin::Marker { transaction_version } => transaction_version >= 2,
            Origin::Client(_) | Origin::Group(_) => false,
        };
        let (known, actual) = (entry.epoch, h.producer_epoch);
        // With nothing open an equal epoch is that of a marker which is written again, after its
        // response was lost. The last epoch cannot be exceeded, and must not hang for ever.
        let again = actual == known && (entry.txn_first_offset.is_none() || actual == i16::MAX);
        if actual < known || (strict && actual == known && !again) {
            return Err(LogError::ProducerFenced { producer_id, known, actual });
        }
        let (known, actual) = (entry.coordinator_epoch, marker.coordinator_epoch);
        if known > actual && !mutant(Mutant::AcceptStaleCoordinator) {
            return Err(LogError::CoordinatorFenced { producer_id, known, actual });
        }
        Ok(())
    }

    /// Whether the producer has a transaction open in this epoch.
    ///
    /// # Errors
    /// `ProducerFenced` if a newer epoch is known.
    pub(super) fn has_open(&self, producer_id: i64, epoch: i16) -> Result<bool, LogError> {
        match self.get(producer_id) {
            Some(e) if epoch < e.epoch => {
                Err(LogError::ProducerFenced { producer_id, known: e.epoch, actual: epoch })
            }
            entry => Ok(entry.is_some_and(|e| e.is_open(epoch))),
        }
    }

    /// The open transactions, oldest first.
    pub(super) fn open(&self) -> impl Iterator<Item = OpenTxn> {
        self.ongoing.iter().filter_map(|(first_offset, producer_id)| {
            let entry = self.get(*producer_id)?;
            Some(OpenTxn {
                producer_id: *producer_id,
                producer_epoch: entry.epoch,
                first_offset: *first_offset,
                last_timestamp: entry.last_timestamp,
            })
        })
    }

    /// Takes in a batch that is in the log at `base_offset`. `marker` is what a control batch
    /// says. Gives the transaction that it ended.
    pub(super) fn apply(
        &mut self,
        h: &BatchHeader,
        base_offset: Offset,
        marker: Option<Marker>,
    ) -> Option<CompletedTxn> {
        self.apply_at(h, base_offset, marker, None)
    }

    /// As [`Self::apply`], for a batch that was appended at `appended_ms`.
    pub(super) fn apply_at(
        &mut self,
        h: &BatchHeader,
        base_offset: Offset,
        marker: Option<Marker>,
        appended_ms: Option<i64>,
    ) -> Option<CompletedTxn> {
        let last_offset = base_offset.saturating_add(i64::from(h.last_offset_delta));
        self.map_end = last_offset.saturating_add(1);
        if !h.has_producer_id() {
            return None;
        }
        if h.is_control() {
            return self.end_txn(h, base_offset, marker?);
        }
        let fresh = || Tracked::new(ProducerEntry::new(h.producer_epoch, -1, h.max_timestamp));
        let tracked = self.by_id.entry(h.producer_id).or_insert_with(fresh);
        tracked.appended_ms = appended_ms;
        let entry = &mut tracked.entry;
        entry.set_epoch(h.producer_epoch);
        entry.last_timestamp = h.max_timestamp;
        entry.push(SeenBatch {
            last_sequence: h.last_sequence(),
            last_offset,
            offset_delta: h.last_offset_delta,
            timestamp: h.max_timestamp,
        });
        if h.is_transactional() && entry.txn_first_offset.is_none() {
            entry.txn_first_offset = Some(base_offset);
            self.ongoing.insert(base_offset, h.producer_id);
        }
        None
    }

    fn end_txn(&mut self, h: &BatchHeader, offset: Offset, marker: Marker) -> Option<CompletedTxn> {
        let producer_id = h.producer_id;
        let fresh = || Tracked::new(ProducerEntry::new(h.producer_epoch, -1, h.max_timestamp));
        let entry = &mut self.by_id.entry(producer_id).or_insert_with(fresh).entry;
        entry.set_epoch(h.producer_epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = h.max_timestamp;
        // A marker without data changes neither the last stable offset nor the index.
        let first_offset = entry.txn_first_offset.take()?;
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, offset);
        let last_stable_offset =
            self.ongoing.keys().next().copied().unwrap_or_else(|| offset.saturating_add(1));
        let aborted = marker.aborted;
        let last_offset = offset;
        Some(CompletedTxn { producer_id, first_offset, last_offset, aborted, last_stable_offset })
    }

    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        let (open, ended) = (self.ongoing.keys().next(), self.unreplicated.keys().next());
        open.into_iter().chain(ended).min().copied()
    }

    /// Whether the transaction that began at `first_offset` is open, or its marker not replicated.
    pub(super) fn is_unstable(&self, first_offset: Offset) -> bool {
        self.ongoing.contains_key(&first_offset) || self.unreplicated.contains_key(&first_offset)
    }

    /// Transactions whose marker lies below `offset` are stable.
    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= offset);
        if offset >= self.markers_unknown_below {
            self.markers_unknown_below = 0;
        }
    }

    pub(super) fn on_log_start(&mut self, log_start: Offset) {
        self.on_high_watermark(log_start);
        self.map_end = self.map_end.max(log_start);
        self.snapshot_end = self.snapshot_end.max(log_start);
    }

    pub(super) fn expire(&mut self, now_ms: i64, after_ms: i64) {
        self.by_id.retain(|_, e| !e.is_expired(now_ms, after_ms));
    }

    pub(super) fn clear_at(&mut self, offset: Offset) {
        *self = Self { map_end: offset, snapshot_end: offset, ..Self::default() };
    }
}

/// Whether a client's batch follows what is known of its producer. Of one that nothing is known of,
/// any sequence is taken, as its state may have expired; but a producer that takes a new epoch for
/// each transaction begins with 0.
fn check_sequence(
    entry: Option<&ProducerEntry>,
    h: &BatchHeader,
    verifications: Option<&Verifications>,
) -> Result<(), LogError> {
    let (producer_id, actual) = (h.producer_id, h.base_sequence);
    let last = entry.map_or(-1, ProducerEntry::last_sequence);
    if let Some(waiting) = verifications.and_then(|a| a.get(producer_id)) {
        let fresh = entry.is_none_or(|e| e.batches().is_empty());
        if (waiting.bumps_epoch && actual != 0 && fresh) || actual > waiting.lowest_sequence {
            return Err(LogError::OutOfOrderSequence { producer_id, last, actual });
        }
    }
    let Some(entry) = entry else { return Ok(()) };
    let follows = if h.producer_epoch != entry.epoch {
        actual == 0 || entry.epoch < 0
    } else if h.is_transactional() && entry.batches().is_empty() {
        // A marker has no sequence, and this replica may begin after the batches that it ends.
        true
    } else {
        entry.epoch < 0
            || i64::from(actual) == i64::from(last) + 1
            || (actual == 0 && last == i32::MAX)
    };
    if follows {
        return Ok(());
    }
    Err(LogError::OutOfOrderSequence { producer_id, last, actual })
}

#[cfg(test)]
#[path = "producers_test.rs"]
mod tests;
