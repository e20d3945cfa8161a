//! Transactions that Apache Kafka recorded as complete before a takeover. Its coordinator takes a
//! partition without a leader for deleted, as happens while it stops, and skips the marker. So the last
//! decisions of each id are sent again, oldest first, for the partitions where the transaction is still
//! open. Until then the id is busy: otherwise the marker of its next transaction would decide these
//! records too. Synchronous.
//!
//! The producer may have continued under Kafka, so that later records *supersede* the decision. If a
//! later transaction added the same partition, what is open there can belong to either. The marker is
//! then written only if the log proves that it is missing (`log/producers/skipped`). That compares
//! the coordinator's clock with the leader's, so it needs a cluster of one broker: clock skew would
//! end healthy transactions early. Nothing can separate two transactions once Kafka has appended
//! records of both without a marker in between.
//!
//! A quorum recovery can lose the markers that the metadata kept for deleted topics. The decisions
//! survive in this log, so those that name such a topic are sent again in the same way.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    records::{TopicPartition, TxnRecord, TxnState, TxnValue},
    state::{EPOCH_PER_TRANSACTION, Txn},
};
use crate::{
    metadata::{History, Image},
    replica::txn::TxnDecision,
};

/// A bit of the transaction version in WriteTxnMarkers: write the marker only where the producer has an
/// open transaction. Only set after a takeover of the controllers or an undelete, when no broker is Kafka's.
pub(crate) const ONLY_IF_OPEN: i16 = 0x40;
/// Another such bit, which is never sent: the markers are for `recheck_driver`.
pub(super) const SUPERSEDED: i16 = 0x20;
/// How many decisions of one id are repeated. A producer completes few while Kafka stops.
const DECISIONS_MAX: usize = 8;
/// How far the clock of a coordinator may be ahead of another node's.
pub(super) const CLOCK_SKEW_MS: i64 = 10 * 60 * 1000;

/// A decision after which the producer continued.
#[derive(Debug)]
pub(super) struct Superseded {
    pub(super) decision: TxnDecision,
    /// The partitions of the id's later transactions.
    pub(super) added_later: BTreeSet<TopicPartition>,
}

#[derive(Debug, Default)]
pub(super) struct Rechecks {
    /// By transactional id: the prepared states to repeat, oldest first; never empty. Once loaded,
    /// the first is being repeated, and the logged state to return to is at the end.
    states: BTreeMap<Arc<str>, VecDeque<TxnValue>>,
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
        let earlier = self.states.remove(&record.id);
        let (Some(Txn { value: prepared, .. }), Some(end)) = (before, &record.value) else {
            return;
        };
        let is_kafkas =
            takeover_ms.is_some_and(|ms| end.last_update_ms <= ms.saturating_add(CLOCK_SKEW_MS));
        let mut decisions = earlier.filter(|_| is_kafkas).unwrap_or_default();

        let is_end = prepared.state.is_prepared() && is_complete(end);
        let names_deleted = || prepared.partitions.iter().any(|(t, _)| self.deleted.contains(t));
        if is_end && (is_kafkas || names_deleted()) {
            if decisions.len() == DECISIONS_MAX {
                decisions.pop_front();
            }
            decisions.push_back(prepared);
        }
        if !decisions.is_empty() {
            self.states.insert(Arc::clone(&record.id), decisions);
        }
    }

    /// Puts the transactions back into their oldest prepared state, in memory only.
    pub(super) fn begin(&mut self, txns: &mut BTreeMap<Arc<str>, Txn>) {
        for (id, states) in &mut self.states {
            if let Some(txn) = txns.get_mut(id) {
                let logged = std::mem::replace(&mut txn.value, states[0].clone());
                states.push_back(logged);
            }
        }
    }

    /// Whether `id` is repeating a decision that is followed by more than its own completion. Its
    /// state may then have an old producer epoch, and must not serve any call.
    pub(super) fn is_superseded(&self, id: &str) -> bool {
        let is_last = |states: &VecDeque<_>| states.len() == 2 && is_complete(&states[1]);
        self.states.get(id).is_some_and(|states| !is_last(states))
    }

    /// The decision that `id` is repeating.
    pub(super) fn superseded(&self, id: &str) -> Option<Superseded> {
        let mut states = self.states.get(id)?.iter();
        let prepared = states.next()?;
        let has_own_epoch = prepared.client_version >= EPOCH_PER_TRANSACTION;
        let decision = TxnDecision {
            producer_id: prepared.producer_id,
            producer_epoch: prepared.producer_epoch.saturating_sub(i16::from(has_own_epoch)),
            commit: prepared.state == TxnState::PrepareCommit,
            time_ms: prepared.last_update_ms,
        };
        let added_later = states.flat_map(|later| later.partitions.iter().cloned()).collect();
        Some(Superseded { decision, added_later })
    }

    /// The bits to add to the transaction version of the markers of `id`.
    pub(super) fn flags(&self, id: &str) -> i16 {
        match self.states.contains_key(id) {
            true if self.is_superseded(id) => SUPERSEDED,
            true => ONLY_IF_OPEN,
            false => 0,
        }
    }

    /// The next state of `id`, if it was repeating a decision.
    pub(super) fn advance(&mut self, id: &str) -> Option<TxnValue> {
        let states = self.states.get_mut(id)?;
        states.pop_front();
        if states.len() > 1 {
            return states.front().cloned();
        }
        self.states.remove(id)?.pop_front()
    }
}

const fn is_complete(value: &TxnValue) -> bool {
    matches!(value.state, TxnState::CompleteCommit | TxnState::CompleteAbort)
}
