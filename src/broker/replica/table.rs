//! All replicas of this broker by topic and partition. Locks: the table (read), then one partition.
//! Never two partitions, never across a wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;

use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};

pub use super::slot::Slot;
use super::{
    brokers::Brokers,
    dirs::{DirChoice, moves::Moves},
    incarnation_gate::IncarnationGate,
    isr_queue::IsrQueue,
    partition::{ApiError, Partition, Served, lead::FollowerRead},
    partition_map::PartitionMap,
    quota::Quotas,
    read::shards::SessionShards,
    traffic::{Counted, Replication, Traffic},
};
use crate::{
    base::{
        ErrorCode::{self, UnknownTopicOrPartition},
        NodeId, Now, Offset, PartitionId, TopicPartition, Uuid, blocking,
        ports::{Clock, Entropy},
    },
    log::{FlushDriver, LogDir, integrity::Manifest},
    metadata::{self, Image},
};

/// A walk over all replicas releases the table after so many: a waiting writer blocks all requests.
const WALK_STEP: usize = 1024;

/// A log directory of this broker.
#[derive(Debug)]
pub struct Dir {
    /// The directory.
    pub log_dir: Arc<LogDir>,
    /// Its id in `meta.properties`.
    pub id: Uuid,
    /// Its name as the configuration has it.
    pub name: String,
    /// The group commit of this directory.
    pub flusher: Arc<FlushDriver>,
}

#[derive(Debug, Default)]
struct Slots {
    by_name: BTreeMap<Arc<str>, Uuid>,
    by_id: PartitionMap<Uuid, Arc<Slot>>,
    /// By topic, if it is counted.
    traffic: Option<BTreeMap<Uuid, Arc<Traffic>>>,
}

impl Slots {
    fn of_topic(&self, topic: Uuid) -> impl Iterator<Item = &Arc<Slot>> {
        let from = self.by_id.values_from((topic, PartitionId::MIN));
        from.take_while(move |slot| slot.topic_id == topic)
    }
}

/// How a client names a topic.
#[derive(Debug, Clone, Copy, Hash)]
pub enum TopicRef<'a> {
    /// By its id.
    Id(Uuid),
    /// By its name.
    Name(&'a str),
}

/// What `acks` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// 0: no response.
    None,
    /// 1: the leader has it; in the durable mode on disk.
    Leader,
    /// -1: the in-sync replicas have it.
    All,
}

impl Acks {
    /// The meaning of the number; `None` for any but -1, 0 and 1.
    #[must_use]
    pub(crate) fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// How far the start of a broker is with its logs.
#[derive(Debug, Default)]
pub struct Recovery {
    found: AtomicUsize,
    opened: AtomicUsize,
}

impl Recovery {
    /// So many more logs are there to be opened.
    pub fn found(&self, logs: usize) {
        self.found.fetch_add(logs, Ordering::Relaxed);
    }

    /// One more was opened, or cannot be.
    pub fn opened(&self) {
        self.opened.fetch_add(1, Ordering::Relaxed);
    }

    /// How many are done with, of how many.
    #[must_use]
    pub fn progress(&self) -> (usize, usize) {
        (self.opened.load(Ordering::Relaxed), self.found.load(Ordering::Relaxed))
    }
}

type CleanerPoints = Option<BTreeMap<TopicPartition, Offset>>;

/// Counters of topics by name.
type TrafficByTopic = Vec<(Arc<str>, Arc<Traffic>)>;

/// All replicas of this broker.
#[derive(Debug)]
pub struct ReplicaTable {
    /// This node.
    pub node_id: NodeId,
    /// The others, as its partitions see them.
    pub brokers: Arc<Brokers>,
    dirs: Vec<Dir>,
    log_dirs: Arc<[Arc<LogDir>]>,
    /// Replicas to be created when their directory is no longer stalled, and whether each is new.
    pub(super) postponed: blocking::Mutex<BTreeMap<(Uuid, PartitionId), bool>>,
    choice: DirChoice,
    pub(super) moves: Moves,
    /// Readers on different threads take different locks.
    slots: ShardedLock<Slots>,
    pub(super) sessions: SessionShards,
    /// For each directory, what its `cleaner-offset-checkpoint` says. Held while any of its
    /// checkpoints is collected and written, so that the newest is written last.
    checkpointing: Vec<Arc<Mutex<CleanerPoints>>>,
    /// What the ISR driver has to look at.
    pub isr: IsrQueue,
    /// Tiered storage.
    pub tiered: super::tiered::Work,
    /// Limits of replication traffic.
    pub quotas: Quotas,
    /// What is sent between brokers.
    pub replication: Replication,
    /// What was counted of topics that are gone.
    gone: Traffic,
    /// How far the start is with the logs.
    pub recovery: Recovery,
    /// Whether partitions may be led yet.
    pub incarnation_gate: IncarnationGate,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// Random bytes.
    pub entropy: Arc<dyn Entropy>,
}

impl ReplicaTable {
    /// An empty table over `dirs`, with capacity for `sessions_max` fetch sessions.
    #[must_use]
    pub fn new(
        node_id: NodeId,
        dirs: Vec<Dir>,
        sessions_max: usize,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            node_id,
            choice: DirChoice::new(dirs.len()),
            moves: Moves::default(),
            brokers: Brokers::new(node_id),
            log_dirs: dirs.iter().map(|d| Arc::clone(&d.log_dir)).collect(),
            postponed: blocking::Mutex::default(),
            checkpointing: dirs.iter().map(|_| Arc::default()).collect(),
            dirs,
            slots: ShardedLock::default(),
            sessions: SessionShards::new(sessions_max),
            isr: IsrQueue::default(),
            tiered: super::tiered::Work::default(),
            quotas: Quotas::default(),
            replication: Replication::default(),
            gone: Traffic::default(),
            recovery: Recovery::default(),
            incarnation_gate: IncarnationGate::default(),
            clock,
            entropy,
        }
    }

    /// The log directories, in the order of the configuration.
    #[must_use]
    pub fn dirs(&self) -> &[Dir] {
        &self.dirs
    }

    pub(super) const fn choice(&self) -> &DirChoice {
        &self.choice
    }

    /// Locks the checkpoint files of a directory.
    pub(super) fn checkpointing(&self, dir: usize) -> MutexGuard<'_, CleanerPoints> {
        self.checkpointing[dir].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// To be called before logs are deleted whose partitions still exist. If one is assigned back,
    /// a start after a crash must not take it for lost.
    pub(super) fn drop_from_manifest(&self, dir: usize, logs: BTreeSet<TopicPartition>) {
        let (mutex, log_dir) =
            (Arc::clone(&self.checkpointing[dir]), Arc::clone(&self.log_dirs[dir]));
        let done = self.log_dirs[dir].run(move || {
            let _guard = mutex.lock().unwrap_or_else(PoisonError::into_inner);
            Manifest::forget(&log_dir, &logs)
        });
        if let Some(Err(e)) = done {
            tracing::warn!(dir = %self.dirs[dir].name, "Failed to write the manifest: {e}");
        }
    }

    fn read_slots(&self) -> ShardedLockReadGuard<'_, Slots> {
        self.slots.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_slots(&self) -> ShardedLockWriteGuard<'_, Slots> {
        self.slots.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// The replica of a partition by its topic's name.
    #[must_use]
    pub fn by_name(&self, topic: &str, partition: PartitionId) -> Option<Arc<Slot>> {
        let slots = self.read_slots();
        let id = *slots.by_name.get(topic)?;
        slots.by_id.get((id, partition)).cloned()
    }

    /// The replica of a partition by its topic's id.
    #[must_use]
    pub fn by_id(&self, topic: Uuid, partition: PartitionId) -> Option<Arc<Slot>> {
        self.read_slots().by_id.get((topic, partition)).cloned()
    }

    /// See `Slot::is_congested`.
    pub(crate) fn is_any_congested(&self, keys: impl Iterator<Item = (Uuid, PartitionId)>) -> bool {
        keys.filter_map(|key| self.by_id(key.0, key.1)).any(|slot| slot.is_congested())
    }

    /// The replica of a partition that a client names; `image` is the metadata that clients are
    /// shown.
    ///
    /// # Errors
    /// `NotLeaderOrFollower` if others have it, `UnknownTopicId`, `UnknownTopicOrPartition`.
    pub fn find(
        &self,
        topic: TopicRef<'_>,
        partition: PartitionId,
        image: &ArcSwap<Image>,
    ) -> Result<Arc<Slot>, ErrorCode> {
        let slot = match topic {
            TopicRef::Id(id) => self.by_id(id, partition),
            TopicRef::Name(name) => self.by_name(name, partition),
        };
        slot.ok_or_else(|| {
            let image = image.load();
            let (known, unknown) = match topic {
                TopicRef::Id(id) => (image.topics().by_id(id), ErrorCode::UnknownTopicId),
                TopicRef::Name(name) => (image.topics().by_name(name), UnknownTopicOrPartition),
            };
            match known.map(|known| known.partition(partition)) {
                Some(Some(_)) => ErrorCode::NotLeaderOrFollower,
                Some(None) => UnknownTopicOrPartition,
                None => unknown,
            }
        })
    }

    /// All replicas, by topic id and partition.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Slot>> {
        let (mut all, mut from) = (Vec::new(), (Uuid::ZERO, PartitionId::MIN));
        loop {
            let slots = self.read_slots();
            let mut rest = slots.by_id.values_from(from);
            all.extend(rest.by_ref().take(WALK_STEP).cloned());
            let Some(next) = rest.next() else { return all };
            from = (next.topic_id, next.partition);
        }
    }

    /// The replicas in one directory.
    #[must_use]
    pub fn in_dir(&self, dir: usize) -> Vec<Arc<Slot>> {
        self.all().into_iter().filter(|slot| slot.dir() == dir).collect()
    }

    /// The replicas that have files.
    #[must_use]
    pub fn stored(&self) -> Vec<Arc<Slot>> {
        (0..self.dirs.len()).flat_map(|dir| self.stored_in(dir)).collect()
    }

    /// The replicas that have files in one directory, by topic id and partition.
    #[must_use]
    pub(crate) fn stored_in(&self, dir: usize) -> Vec<Arc<Slot>> {
        let logs = self.log_dirs[dir].stored_logs();
        let slots = logs.iter().filter_map(|tp| self.by_name(&tp.topic, tp.partition));
        let mut slots: Vec<_> = slots.filter(|slot| slot.dir() == dir).collect();
        slots.sort_by_cached_key(|slot| (slot.topic_id, slot.partition));
        // The log of a deleted topic may still be open beside its successor's.
        slots.dedup_by(|a, b| Arc::ptr_eq(a, b));
        slots
    }

    /// The replicas of one topic.
    #[must_use]
    pub fn of_topic(&self, topic: Uuid) -> Vec<Arc<Slot>> {
        self.read_slots().of_topic(topic).cloned().collect()
    }

    /// How many replicas there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.read_slots().by_id.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a replica; one that is there already is replaced.
    pub fn add(&self, id: &TopicPartition, topic_id: Uuid, dir: usize, state: Partition) {
        let mut slots = self.write_slots();
        let traffic = slots.traffic.as_mut().map(|t| Arc::clone(t.entry(topic_id).or_default()));
        let slot = Slot::new(id, topic_id, dir, Arc::clone(&self.log_dirs), state, traffic);
        slots.by_name.insert(Arc::clone(&id.topic), topic_id);
        let before = slots.by_id.insert((topic_id, id.partition), slot);
        self.choice.added(dir);
        if let Some(before) = before {
            self.choice.removed(before.dir());
        }
    }

    /// Takes a replica out.
    pub fn remove(&self, topic: Uuid, partition: PartitionId) -> Option<Arc<Slot>> {
        let mut slots = self.write_slots();
        let slot = slots.by_id.remove((topic, partition))?;
        self.choice.removed(slot.dir());
        if slots.of_topic(topic).next().is_none() {
            if slots.by_name.get(&slot.topic) == Some(&topic) {
                slots.by_name.remove(&slot.topic);
            }
            if let Some(traffic) = slots.traffic.as_mut().and_then(|t| t.remove(&topic)) {
                self.gone.add(&traffic.counted());
            }
        }
        Some(slot)
    }

    /// From now on what clients write and read is counted: called before replicas are added.
    pub fn count_traffic(&self) {
        self.write_slots().traffic.get_or_insert_default();
    }

    /// The sum of topics that are gone, and the counters of the others by name.
    pub(super) fn topics_traffic(&self) -> (Counted, TrafficByTopic) {
        let slots = self.read_slots();
        let counters = |id: &Uuid| slots.traffic.as_ref()?.get(id).cloned();
        let by_name = slots.by_name.iter();
        let by_topic = by_name.filter_map(|(name, id)| Some((Arc::clone(name), counters(id)?)));
        (self.gone.counted(), by_topic.collect())
    }

    /// Serves a follower's fetch of one partition; with `first` the fetch is new and reports how
    /// far the follower is, else it has waited.
    ///
    /// # Errors
    /// As [`Partition::fetch_as_follower`].
    pub fn fetch_as_follower(
        &self,
        slot: &Arc<Slot>,
        partition: &mut Partition,
        read: &FollowerRead,
        first: bool,
        now: Now,
    ) -> Result<Served, ApiError> {
        let served = partition.read_as_follower(read, now)?;
        if first { self.note_fetch(slot, partition, read, served, now) } else { Ok(served) }
    }

    /// As `Partition::note_fetch`; the follower may join the ISR by it.
    pub(super) fn note_fetch(
        &self,
        slot: &Arc<Slot>,
        partition: &mut Partition,
        read: &FollowerRead,
        served: Served,
        now: Now,
    ) -> Result<Served, ApiError> {
        let found = partition.note_fetch(read, served, now)?;
        if partition.wants_proposal(now) {
            self.isr.propose(slot);
        }
        Ok(found)
    }

    /// Takes over which brokers are active. Where that changed, every partition that is led here is
    /// looked at: a follower may join its ISR, or the high watermark need not wait for one.
    pub(crate) fn refresh_brokers(&self, brokers: &metadata::brokers::Brokers) {
        if !self.brokers.refresh(brokers) {
            return;
        }
        let now = self.clock.now();
        for slot in self.all() {
            // The end of a stall does the same.
            let Ok(mut partition) = slot.try_lock() else { continue };
            partition.advance(now.mono);
            if partition.wants_proposal(now) {
                drop(partition);
                self.isr.propose(&slot);
            }
        }
    }
}
