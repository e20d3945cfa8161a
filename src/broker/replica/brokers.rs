//! What the partitions of this broker know of the others: who may be in an ISR, and under which
//! broker epoch (KIP-841, KIP-903). Plain data, replaced as a whole when metadata changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;

use super::{handover::schedule, isolation::Isolation, succession::Succession};
use crate::{
    base::{Mono, NodeId, TopicPartition, blocking},
    metadata::{self, kept_markers::KeptMarkers},
};

/// The brokers as this one sees them; shared by all its partitions.
#[derive(Debug)]
pub struct Brokers {
    /// This broker.
    pub node_id: NodeId,
    active: ArcSwap<BTreeMap<NodeId, i64>>,
    alive: ArcSwap<BTreeSet<NodeId>>,
    /// Local replicas whose log position the controller needs. They list themselves here, so that
    /// finding them takes neither a scan nor a partition lock.
    reporting: Mutex<BTreeSet<TopicPartition>>,
    /// When this broker's leader lease ends. Never, unless a driver keeps it.
    lease: AtomicU64,
    /// Local leaders with responses that wait for the lease.
    with_delayed_acks: Mutex<BTreeSet<TopicPartition>>,
    kept_markers: ArcSwap<KeptMarkers>,
    /// Local leaders that have yet to write theirs.
    lacking_markers: Mutex<BTreeSet<TopicPartition>>,
    /// Whether restore points are expected.
    writes_points: AtomicBool,
    /// Brokers of a mirror's source, once for each fetcher that they leave waiting.
    pub(super) silent_sources: blocking::Mutex<Vec<NodeId>>,
    pub(super) handovers: schedule::Shared,
    pub(super) isolation: Isolation,
    pub(super) succession: Succession,
}

impl Brokers {
    /// What `node_id` knows before it has seen any metadata: nobody is active.
    #[must_use]
    pub fn new(node_id: NodeId) -> Arc<Self> {
        Arc::new(Self {
            node_id,
            active: ArcSwap::default(),
            alive: ArcSwap::default(),
            reporting: Mutex::default(),
            lease: AtomicU64::new(Mono::NEVER.0),
            with_delayed_acks: Mutex::default(),
            kept_markers: ArcSwap::default(),
            lacking_markers: Mutex::default(),
            writes_points: AtomicBool::default(),
            silent_sources: blocking::Mutex::default(),
            handovers: schedule::Shared::default(),
            isolation: Isolation::default(),
            succession: Succession::default(),
        })
    }

    /// Sets when this broker's leader lease ends.
    pub fn set_lease(&self, until: Mono) {
        self.lease.store(until.0, Ordering::Release);
    }

    pub(super) fn has_lease(&self, now: Mono) -> bool {
        now.0 < self.lease.load(Ordering::Acquire)
    }

    pub(crate) fn set_writes_points(&self, writes: bool) {
        self.writes_points.store(writes, Ordering::Release);
    }

    pub(super) fn writes_points(&self) -> bool {
        self.writes_points.load(Ordering::Acquire)
    }

    pub(super) fn note_delayed_acks(&self, tp: &TopicPartition) {
        self.with_delayed_acks.lock().unwrap_or_else(PoisonError::into_inner).insert(tp.clone());
    }

    pub(super) fn take_delayed_acks(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.with_delayed_acks.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set_kept_markers(&self, markers: &KeptMarkers) {
        self.kept_markers.store(Arc::new(markers.clone()));
    }

    pub(super) fn kept_markers(&self) -> Arc<KeptMarkers> {
        self.kept_markers.load_full()
    }

    pub(super) fn note_lacking_markers(&self, tp: &TopicPartition) {
        self.lacking_markers.lock().unwrap_or_else(PoisonError::into_inner).insert(tp.clone());
    }

    pub(super) fn take_lacking_markers(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.lacking_markers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set_reporting(&self, tp: &TopicPartition, reports: bool) {
        let mut all = self.reporting.lock().unwrap_or_else(PoisonError::into_inner);
        if reports {
            all.insert(tp.clone());
        } else {
            all.remove(tp);
        }
    }

    pub(super) fn reporting(&self) -> Vec<TopicPartition> {
        self.reporting.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Takes over who is active (neither fenced nor shutting down) with their epochs. Returns
    /// whether that is another set than before.
    pub fn set_active(&self, active: BTreeMap<NodeId, i64>) -> bool {
        let changed = **self.active.load() != active;
        if changed {
            self.active.store(Arc::new(active));
        }
        changed
    }

    /// Takes over who is not fenced. Returns whether that is another set than before.
    pub fn set_alive(&self, alive: BTreeSet<NodeId>) -> bool {
        let changed = **self.alive.load() != alive;
        if changed {
            self.alive.store(Arc::new(alive));
        }
        changed
    }

    /// As [`Brokers::set_active`] and [`Brokers::set_alive`], from the metadata.
    pub fn refresh(&self, brokers: &metadata::brokers::Brokers) -> bool {
        let alive = self.set_alive(brokers.iter().filter(|b| !b.fenced).map(|b| b.id).collect());
        let active = brokers.iter().filter(|b| b.is_active());
        self.set_active(active.map(|b| (b.id, b.epoch)).collect()) || alive
    }

    /// Whether a broker is not fenced (`MetadataCache.hasAliveBroker`).
    #[must_use]
    pub(crate) fn is_alive(&self, broker: NodeId) -> bool {
        self.alive.load().contains(&broker)
    }

    /// The epoch of a broker that is active.
    #[must_use]
    pub fn active_epoch(&self, broker: NodeId) -> Option<i64> {
        self.active.load().get(&broker).copied()
    }
}
