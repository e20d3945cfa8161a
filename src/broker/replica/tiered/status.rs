//! What the table knows of tiered storage: the heads, the partitions that wait for the driver, and
//! how far behind the uploads are.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwap;
use futures::task::AtomicWaker;

use crate::{
    base::blocking,
    metadata::{
        Delta, Image,
        tiers::{Key, Tiers, is_tiered},
    },
    replica::table::{ReplicaTable, Slot},
    tier::Tier,
};

/// Of one topic.
const PROBLEMS_MAX: usize = 10;

/// The table's part.
#[derive(Debug, Default)]
pub struct Work {
    /// Set at the start, if there is a bucket.
    pub tier: OnceLock<Arc<Tier>>,
    pub(in crate::replica) tiers: ArcSwap<Tiers>,
    pub(super) urgent: blocking::Mutex<BTreeSet<Key>>,
    pub(super) waker: AtomicWaker,
}

impl Work {
    /// Has the driver look at a partition before its next round.
    pub fn hurry(&self, key: Key) {
        if self.tier.get().is_some() {
            self.urgent.lock().insert(key);
            self.waker.wake();
        }
    }
}

/// Sums over the partitions of a tiered topic that this broker leads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicStatus {
    /// Of the local segments.
    pub local_bytes: u64,
    /// Of the remote segments.
    pub remote_bytes: u64,
    /// Their number.
    pub remote_segments: u64,
    /// Of the segments that are due for upload.
    pub lag_bytes: u64,
    /// Their number.
    pub lag_segments: u64,
    /// The longest time for which a segment has been due without any upload.
    pub lag_seconds: u64,
    /// Steps that have failed, and objects that are missing or corrupt.
    pub problems: Vec<String>,
}

impl ReplicaTable {
    /// Gives changed heads to the replicas that exist.
    pub(in crate::replica) fn publish_heads(&self, delta: &Delta, image: &Image) {
        self.tiered.tiers.store(Arc::new(image.tiers().clone()));
        for key in delta.changed_heads() {
            let Some(slot) = self.by_id(key.0, key.1) else { continue };
            let (tier, head) =
                (self.tiered.tier.get().cloned(), image.tiers().heads().get(&key).cloned());
            let awaits = slot.update(move |partition| {
                partition.set_head(tier.as_ref(), head);
                partition.awaits_tier()
            });
            if awaits == Some(true) {
                self.tiered.hurry(key);
            }
        }
    }

    /// The replicas here of topics that are tiered, or still have heads.
    pub(super) fn tiered_slots(&self, image: &Image) -> Vec<Arc<Slot>> {
        let configured = image.configs().of_kind(crate::metadata::ResourceType::Topic);
        let tiered = configured.filter(|(name, configs)| is_tiered(name, configs));
        let mut ids: BTreeSet<_> =
            tiered.filter_map(|(name, _)| image.topics().id_of(name)).collect();
        ids.extend(image.tiers().heads().keys().map(|key| key.0));
        ids.into_iter().flat_map(|id| self.of_topic(id)).collect()
    }

    /// By topic. Takes the lock of each tiered partition in turn.
    pub fn tier_status(&self, image: &Image) -> BTreeMap<Arc<str>, TopicStatus> {
        let (mut all, now) = (BTreeMap::<_, TopicStatus>::new(), self.clock.now().mono);
        for slot in self.tiered_slots(image) {
            let Ok(partition) = slot.try_lock() else { continue };
            let tiered = partition.tiered.as_deref();
            let steps = tiered.into_iter().flat_map(|tiered| tiered.problems.iter().flatten());
            let mut problems: Vec<_> = steps.map(|why| format!("{}: {why}", slot.id())).collect();
            if let Some((tier, head)) = self.tiered.tier.get().zip(partition.head()) {
                problems.extend(tier.bad_objects((slot.topic_id, slot.partition), head));
            }
            if !partition.leads() && problems.is_empty() {
                continue;
            }
            let status = all.entry(Arc::clone(&slot.topic)).or_default();
            status.problems.extend(problems.into_iter().take(PROBLEMS_MAX - status.problems.len()));
            if partition.leads() {
                let remote = partition.head().map(|head| head.summary()).unwrap_or_default();
                let lag = tiered.map(|tiered| tiered.lag).unwrap_or_default();
                status.local_bytes += partition.log.size();
                status.remote_bytes += remote.bytes;
                status.remote_segments += remote.segments;
                status.lag_bytes += lag.bytes;
                status.lag_segments += lag.segments;
                status.lag_seconds =
                    status.lag_seconds.max(lag.since.map_or(0, |(_, at)| now.since(at).as_secs()));
            }
        }
        all
    }
}
