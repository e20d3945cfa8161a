//! What the table knows of tiered storage: the heads, the partitions that wait for the driver, and
//! how far behind the uploads are.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, atomic::Ordering},
};

use arc_swap::ArcSwap;
use futures::{channel::oneshot, task::AtomicWaker};

use super::{
    driver::Trims,
    order_driver::{Order, Outcome},
};
use crate::{
    base::blocking,
    metadata::{
        Delta, Image,
        backup::Backups,
        tiers::{Key, Tiers, is_tiered},
    },
    pb::tier::{Coverage, coverage},
    replica::table::{ReplicaTable, Slot},
    tier::{REPAIR_COMMAND, Tier},
};

/// Of one topic.
const PROBLEMS_MAX: usize = 10;
/// If a fetcher misses one, its leader only assumes more local records than there are.
const TRIMS_MAX: usize = 4096;

/// The table's part.
#[derive(Debug, Default)]
pub struct Work {
    /// Set at the start, if there is a bucket.
    pub tier: OnceLock<Arc<Tier>>,
    pub(in crate::replica) tiers: ArcSwap<Tiers>,
    pub(super) urgent: blocking::Mutex<BTreeSet<Key>>,
    pub(super) waker: AtomicWaker,
    pub(super) orders: blocking::Mutex<BTreeMap<Key, Vec<Ordered>>>,
    trims: OnceLock<Trims>,
}

/// An order queued for its partition.
#[derive(Debug)]
pub(super) struct Ordered {
    pub(super) order: Order,
    pub(super) reply: oneshot::Sender<Result<Outcome, String>>,
}

impl Work {
    /// Has the driver carry out `order`, unless the receiver is dropped before it begins.
    pub(crate) fn order(
        &self,
        key: Key,
        order: Order,
    ) -> oneshot::Receiver<Result<Outcome, String>> {
        let (reply, outcome) = oneshot::channel();
        self.orders.lock().entry(key).or_default().push(Ordered { order, reply });
        self.hurry(key);
        outcome
    }

    /// The followers whose local log start has moved. An idle one would not notify its leader.
    pub(in crate::replica) fn trims(&self) -> &Trims {
        self.trims.get_or_init(|| Trims::new(TRIMS_MAX))
    }

    /// As [`Work::hurry`], also in the lane of uploads and read-backs.
    pub(in crate::replica) fn hurry_read_back(&self, key: Key) {
        self.orders.lock().entry(key).or_default();
        self.hurry(key);
    }

    /// Has the driver look at a partition before its next round.
    pub(crate) fn hurry(&self, key: Key) {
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
    /// The age of the oldest record that is not in the bucket.
    pub unsaved_ms: u64,
    /// Objects that no list names, and that no decision has deleted.
    pub unknown_objects: u64,
}

impl ReplicaTable {
    /// Gives changed heads to the replicas that exist.
    pub(in crate::replica) fn publish_heads(&self, delta: &Delta, image: &Image) {
        self.tiered.tiers.store(Arc::new(image.tiers().clone()));
        let backups = Backups::of(image.tiers());
        for key in delta.changed_heads() {
            let Some(slot) = self.by_id(key.0, key.1) else { continue };
            let (tier, head) =
                (self.tiered.tier.get().cloned(), image.tiers().heads().get(&key).cloned());
            let (load, now) = (backups.loads().get(&key).cloned(), self.clock.now());
            let awaits = slot.update(move |partition| {
                partition.set_head(tier.as_ref(), head);
                partition.set_load(load);
                if partition.any_head().is_none() {
                    // Without a head it writes nothing, and cannot fail.
                    _ = partition.resume_leading(now);
                }
                partition.awaits_tier()
            });
            if awaits == Some(true) {
                self.tiered.hurry(key);
            }
        }
    }

    /// The replicas here of topics that are tiered or backed up, or still have heads.
    pub(super) fn tiered_slots(&self, image: &Image) -> Vec<Arc<Slot>> {
        if self
            .tiered
            .tier
            .get()
            .is_some_and(|tier| tier.backup_age_ms.load(Ordering::Relaxed) >= 0)
        {
            return self.all();
        }
        let configured = image.configs().of_kind(crate::metadata::ResourceType::Topic);
        let tiered = configured.filter(|(name, configs)| is_tiered(name, configs));
        let mut ids: BTreeSet<_> =
            tiered.filter_map(|(name, _)| image.topics().id_of(name)).collect();
        ids.extend(image.tiers().heads().keys().map(|key| key.0));
        ids.into_iter().flat_map(|id| self.of_topic(id)).collect()
    }

    /// When the remote logs that this broker leads were last complete.
    pub fn tier_coverage(&self, image: &Image) -> Coverage {
        let (mut topics, now_ms) = (BTreeMap::<_, Vec<_>>::new(), self.clock.now().wall_ms);
        for slot in self.tiered_slots(image) {
            let complete = slot.try_lock().ok().and_then(|p| p.remote_complete(now_ms));
            let entry = complete.map(|(end, at_ms)| coverage::Partition {
                index: slot.partition,
                end,
                at_ms,
            });
            entry
                .into_iter()
                .for_each(|entry| topics.entry(slot.topic_id).or_default().push(entry));
        }
        let topic = |(id, partitions): (crate::base::Uuid, _)| coverage::Topic {
            id: id.0.to_vec().into(),
            partitions,
        };
        Coverage { topics: topics.into_iter().map(topic).collect() }
    }

    /// For each topic whose restore has stopped at a missing or corrupt object, one such object.
    pub(crate) fn restore_defects(&self, image: &Image) -> BTreeMap<Arc<str>, String> {
        let defect = |slot: Arc<Slot>| {
            let partition = slot.try_lock().ok().filter(|p| p.awaits_tier())?;
            let why = partition.tiered.as_ref()?.restore_defect.as_ref()?;
            Some((Arc::clone(&slot.topic), format!("{}: {why}", slot.id())))
        };
        self.tiered_slots(image).into_iter().filter_map(defect).collect()
    }

    /// The bad segments of `topic` that followers here have found. Their leaders may not know.
    pub(crate) fn followers_defects(&self, topic: crate::base::Uuid) -> Vec<String> {
        let defect = |slot: Arc<Slot>| {
            let partition = slot.try_lock().ok().filter(|p| !p.leads())?;
            Some(format!(
                "{}: on broker {}, {}. If this persists, make that broker the leader",
                slot.id(),
                self.node_id,
                partition.bad_segment()?.why
            ))
        };
        self.of_topic(topic).into_iter().filter_map(defect).collect()
    }

    /// `min.insync.replicas` of a partition that has a replica here.
    pub(crate) fn min_insync_replicas(&self, key: Key) -> Option<usize> {
        let slot = self.by_id(key.0, key.1)?;
        slot.try_lock().ok().map(|partition| partition.wanted_isr())
    }

    /// By topic. Takes the lock of each tiered partition in turn.
    pub fn tier_status(&self, image: &Image) -> BTreeMap<Arc<str>, TopicStatus> {
        let all = self.tier_status_with_defects(image).into_iter();
        all.map(|(topic, (status, _))| (topic, status)).collect()
    }

    /// As [`Self::tier_status`], each with the problems that are missing or corrupt objects.
    pub(crate) fn tier_status_with_defects(
        &self,
        image: &Image,
    ) -> BTreeMap<Arc<str>, (TopicStatus, Vec<String>)> {
        let mut all = BTreeMap::<_, (TopicStatus, Vec<String>)>::new();
        let now = self.clock.now().mono;
        for slot in self.tiered_slots(image) {
            let Ok(partition) = slot.try_lock() else { continue };
            let is_in_points = partition.is_in_points();
            if !partition.is_uploaded() && partition.any_head().is_none() && !is_in_points {
                continue;
            }
            let tiered = partition.tiered.as_deref();
            let steps = tiered.into_iter().flat_map(|tiered| tiered.problems.iter().flatten());
            let mut problems: Vec<_> = steps.map(|why| format!("{}: {why}", slot.id())).collect();
            let mut defects = Vec::new();
            if let Some((tier, head)) = self.tiered.tier.get().zip(partition.head()) {
                defects.extend(tier.bad_objects((slot.topic_id, slot.partition), head));
            }
            let is_well = problems.is_empty() && defects.is_empty();
            let defect = tiered.and_then(|t| t.defect.as_ref()).filter(|_| is_well);
            let defect = partition.bad_segment().map(|bad| &bad.why).or(defect);
            defects.extend(defect.map(|e| format!("{}: {e}: run `{REPAIR_COMMAND}`", slot.id())));
            problems.extend_from_slice(&defects);
            if !partition.leads() && problems.is_empty() {
                continue;
            }
            let (status, listed) = all.entry(Arc::clone(&slot.topic)).or_default();
            listed.extend(defects.into_iter().take(PROBLEMS_MAX - listed.len()));
            status.problems.extend(problems.into_iter().take(PROBLEMS_MAX - status.problems.len()));
            if partition.leads() {
                status.unsaved_ms = status.unsaved_ms.max(match is_in_points {
                    true => partition.unsaved_by_points_ms(now),
                    false => partition.unsaved_ms(now),
                });
                status.unknown_objects += tiered.map_or(0, |tiered| tiered.unknown_objects);
                let remote = partition.any_head().map(|head| head.summary()).unwrap_or_default();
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
