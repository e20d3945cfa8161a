//! A controller and three brokers, with replication, elections and restarts.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use tokio::{task::JoinSet, time::Instant};
use vltava_app::{
    base::{ErrorCode, Mono, NodeId, Now, Offset, Uuid, ports::Clock},
    controller::command::SubmitCommand,
    log::{CleanOptions, Cleaning, SLOT_BYTES},
    metadata::{
        ConfigResource, Image, LeaderRecoveryState, PartitionRegistration, Record, features,
        record::{Partition, PartitionChange, RegisterBroker},
        tiers::{ENABLE, Key},
    },
    node::offsets_log::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC},
    replica::{
        maintenance_driver,
        partition::{
            backup::cleanable_below,
            follower::{FetchedPartition, Followed, LeaderBounds},
            lead::FollowerRead,
        },
        table::Slot,
    },
    testing::{clock::Seeded, fs::SimFs},
    tier::keeper_driver::FEATURE,
};

use super::{broker::Broker, store::Echoing};
use crate::tiered::{
    cluster::{Controller, NODES},
    oracle::bytes_of,
};

/// The two partitions of the transactions, and the two that can fork.
pub const PLAIN: Key = (Uuid([3; 16]), 0);
pub const TIERED: Key = (Uuid([4; 16]), 0);
pub const FORKING: Key = (Uuid([3; 16]), 1);
pub const COMPACTED: Key = (Uuid([5; 16]), 0);
pub const SAVED: [Key; 4] = [PLAIN, FORKING, TIERED, COMPACTED];
pub const TRANSACTIONS: Key = (Uuid([6; 16]), 0);
const OFFSETS: Key = (Uuid([7; 16]), 0);

/// The paused clock of the runtime, and a wall clock that can step.
#[derive(Debug)]
pub struct Time {
    began: Instant,
    pub stepped_ms: AtomicI64,
}

impl Time {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { began: Instant::now(), stepped_ms: AtomicI64::new(0) })
    }

    pub fn ms(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }
}

impl Clock for Time {
    fn now(&self) -> Now {
        let wall_ms = 1_700_000_000_000 + self.ms() + self.stepped_ms.load(Relaxed);
        Now { mono: Mono(0).after(self.began.elapsed()), wall_ms }
    }
}

/// All disks of a cluster at one moment.
pub struct Disks {
    metadata: Vec<Vec<Record>>,
    logs: [SimFs; 3],
}

/// Dropping its tasks kills it.
type Process = (Arc<Broker>, JoinSet<()>);

pub struct Cluster {
    /// What its points have as the cluster id.
    pub name: &'static str,
    pub store: Echoing,
    pub time: Arc<Time>,
    /// Since when a commit lacks markers.
    pub committing: Mutex<Option<Mono>>,
    /// Until then the followers of [`PLAIN`] do not fetch.
    pub lags_until: Mutex<Mono>,
    /// Of each group.
    pub offsets: Mutex<BTreeMap<String, Offset>>,
    controller: Mutex<Controller>,
    brokers: Mutex<BTreeMap<NodeId, Process>>,
    rng: Mutex<Seeded>,
}

fn topic(name: &str, keys: &[Key]) -> Vec<Record> {
    let mut records = vec![Record::Topic { name: name.into(), id: keys[0].0 }];
    for (topic_id, partition) in keys.iter().copied() {
        let mut nodes = NODES;
        nodes.rotate_left((usize::from(topic_id.0[0]) + partition as usize) % 3);
        let state = PartitionRegistration::new(&nodes, &[Uuid::ZERO; 3], &nodes);
        records.push(Record::Partition(Partition { topic_id, partition, state }));
    }
    records
}

impl Cluster {
    /// A newly formatted one, or one that starts on `disks`.
    pub fn start(
        name: &'static str,
        (store, time): (&Echoing, &Arc<Time>),
        disks: Option<Disks>,
        seed: u64,
    ) -> Arc<Self> {
        let level = |name: &str, level| Record::FeatureLevel { name: name.into(), level };
        let bootstrap = vec![
            level(features::METADATA_VERSION, features::METADATA_VERSION_MAX),
            level(features::RECORDS_VERSION, features::RECORDS_VERSION_POINTS),
        ];
        let is_new = disks.is_none();
        let fresh = || Disks { metadata: Vec::new(), logs: [1, 2, 3].map(SimFs::new) };
        let Disks { metadata, logs } = disks.unwrap_or_else(fresh);
        let cluster = Arc::new(Self {
            name,
            store: store.clone(),
            time: time.clone(),
            committing: Mutex::default(),
            lags_until: Mutex::default(),
            offsets: Mutex::default(),
            controller: Controller::of(bootstrap, &metadata, time.now()).into(),
            brokers: Mutex::default(),
            rng: Seeded::new(seed).into(),
        });

        NODES.into_iter().for_each(|id| cluster.register(id));
        if is_new {
            cluster.write(&topic(TRANSACTIONS_TOPIC, &[TRANSACTIONS]));
            cluster.write(&topic(OFFSETS_TOPIC, &[OFFSETS]));
        }
        for key in cluster.keys() {
            let state = cluster.state(key).unwrap();
            cluster.change(key, state.leader, state.isr.to_vec(), None);
        }
        for (id, fs) in NODES.into_iter().zip(logs) {
            let broker = Broker::start(id, fs, &cluster);
            cluster.brokers.lock().unwrap().insert(id, broker);
        }
        cluster
    }

    pub fn create_topics(&self) {
        let (resource, key) = (ConfigResource::topic("t"), ENABLE.into());
        self.write(&topic("a", &[PLAIN, FORKING]));
        self.write(&topic("c", &[COMPACTED]));
        let tiered = Record::Config { resource, key, value: Some("true".into()) };
        self.write(&[topic("t", &[TIERED]), vec![tiered]].concat());
    }

    /// Kills all brokers.
    pub fn stop(&self) {
        self.brokers.lock().unwrap().values_mut().for_each(|(_, tasks)| tasks.abort_all());
    }

    pub fn disks(&self) -> Disks {
        let metadata = self.controller.lock().unwrap().history.clone();
        Disks { metadata, logs: NODES.map(|id| self.broker(id).fs.killed()) }
    }

    pub fn random(&self) -> u64 {
        self.rng.lock().unwrap().u64()
    }

    pub fn below(&self, n: usize) -> usize {
        self.rng.lock().unwrap().below(n)
    }

    pub fn image(&self) -> Arc<Image> {
        self.controller.lock().unwrap().image()
    }

    fn write(&self, records: &[Record]) {
        self.controller.lock().unwrap().write(records);
    }

    pub fn submit(&self, command: SubmitCommand) -> Result<(), String> {
        self.controller.lock().unwrap().submit(command, self.time.now())
    }

    pub fn broker(&self, id: NodeId) -> Arc<Broker> {
        self.brokers.lock().unwrap()[&id].0.clone()
    }

    pub fn keys(&self) -> Vec<Key> {
        let image = self.image();
        image.topics().iter().flat_map(|t| t.iter().map(|(index, _)| (t.id, index))).collect()
    }

    pub fn state(&self, key: Key) -> Option<Arc<PartitionRegistration>> {
        self.image().topics().partition(key.0, key.1).cloned()
    }

    /// The replica that the controller has elected, if that leads in this epoch.
    pub fn leader(&self, key: Key) -> Option<Arc<Slot>> {
        let state = self.state(key)?;
        let slot = self.broker(state.leader?).table.by_id(key.0, key.1)?;
        let leads = {
            let partition = slot.lock();
            partition.leads() && partition.leader_epoch() == state.leader_epoch
        };
        leads.then_some(slot)
    }

    fn register(&self, id: NodeId) {
        let own = [(features::REMOTE_STORAGE, FEATURE)];
        let features = features::supported().chain(own).map(|(name, range)| (name.into(), range));
        self.write(&[Record::RegisterBroker(RegisterBroker {
            id,
            epoch: Some(self.image().position.offset + 1),
            incarnation: Uuid(u128::from(self.random()).to_be_bytes()),
            endpoints: Vec::new(),
            features: features.collect(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            cordoned_dirs: None,
        })]);
    }

    /// With a `leader`, a new leader epoch begins.
    pub fn change(
        &self,
        key: Key,
        leader: Option<NodeId>,
        isr: Vec<NodeId>,
        recovery: Option<LeaderRecoveryState>,
    ) {
        let (leader, isr) = (leader.map(Some), Some(isr));
        let change = PartitionChange { leader, isr, recovery, ..PartitionChange::of(key.0, key.1) };
        self.write(&[Record::PartitionChange(change)]);
    }

    /// Kills a broker, and starts it on `fs`. Others lead in its place where they can.
    pub fn restart(self: &Arc<Self>, id: NodeId, fs: SimFs) {
        self.brokers.lock().unwrap().get_mut(&id).unwrap().1.abort_all();
        for key in self.keys() {
            let state = self.state(key).unwrap();
            let others: Vec<_> = state.isr.iter().copied().filter(|other| *other != id).collect();
            match others.first().copied() {
                Some(next) => {
                    self.change(key, (state.leader == Some(id)).then_some(next), others, None)
                }
                None => self.change(key, Some(id), vec![id], None),
            }
        }
        self.register(id);
        let broker = Broker::start(id, fs, self);
        self.brokers.lock().unwrap().insert(id, broker);
    }

    /// Each follower of the partition fetches once.
    pub fn replicate(&self, key: Key) {
        if key == PLAIN && self.time.now().mono < *self.lags_until.lock().unwrap() {
            return;
        }
        let Some(state) = self.state(key) else { return };
        for id in state.replicas.iter().copied().filter(|id| Some(*id) != state.leader) {
            let slots = self.leader(key).zip(self.broker(id).table.by_id(key.0, key.1));
            let is_caught_up = slots.is_some_and(|(leader, own)| self.fetch(&leader, id, &own));
            let isr = self.state(key).unwrap().isr.to_vec();
            if is_caught_up && !isr.contains(&id) {
                self.change(
                    key,
                    None,
                    [isr, vec![id]].concat(),
                    Some(LeaderRecoveryState::Recovered),
                );
                // A real leader counts the follower before it requests that.
                let leader = self.broker(state.leader.unwrap());
                *leader.deaf_until.lock().unwrap() = Mono(0);
                leader.learn();
            }
        }
    }

    /// Returns whether the follower has all.
    fn fetch(&self, leader: &Slot, id: NodeId, follower: &Slot) -> bool {
        let (mut l, mut f, now) = (leader.lock(), follower.lock(), self.time.now());
        let requests =
            f.leader_epoch() == l.leader_epoch() && !f.awaits_tier() && f.restore_pause().is_none();
        let Some(at) = requests.then(|| f.next_fetch(now)).flatten() else { return false };
        let (fetch_offset, leader_epoch) = (at.offset, at.current_leader_epoch);
        let read = FollowerRead {
            replica: id,
            replica_epoch: -1,
            current_leader_epoch: leader_epoch,
            fetch_offset,
            last_fetched_epoch: at.last_fetched_epoch,
            log_start: at.log_start,
            max_bytes: 3000,
            at_least_one: true,
            may_wait: true,
        };
        let mut response = FetchedPartition {
            fetch_offset,
            leader_epoch,
            error: ErrorCode::None,
            high_watermark: -1,
            log_start: -1,
            diverging: None,
            records: Bytes::new(),
        };
        match l.fetch_as_follower(&read, now) {
            Err(rejection) => response.error = rejection.code,
            Ok(served) => {
                response.high_watermark = served.found.marks.high_watermark;
                response.log_start = served.found.marks.log_start;
                response.diverging = served.diverging;
                response.records = bytes_of(&served.found).into();
            }
        }
        let followed = f.fetched(&response, now);
        if followed == Followed::QueryBounds {
            let (start, end) = (l.log_start(), l.log.log_end_offset());
            f.bounded(LeaderBounds { leader_epoch, start, end }, now);
        }
        followed == Followed::Same
    }

    /// Applies retention and compaction to the replicas of one broker.
    pub fn tidy(&self, id: NodeId) {
        let (table, now) = (self.broker(id).table.clone(), self.time.now());
        table.all().iter().for_each(|slot| maintenance_driver::retention_of(&table, slot));

        let Some(slot) = table.by_id(COMPACTED.0, COMPACTED.1) else { return };
        let mut partition = slot.lock();
        let below = cleanable_below(&partition);
        let Some(dirty_range) = partition.log.dirty_range(below, now).unwrap() else { return };
        let work = partition.log.begin_cleaning(dirty_range);
        drop(partition);

        let map_bytes = SLOT_BYTES * 256;
        let opts =
            CleanOptions { map_bytes, map_load: 0.9, buffer_bytes: 4096, secret: [1, 2], now };
        let mut pace = |_| true;
        let mut cleaning = Cleaning::new(&*slot, &work, opts, &mut pace);
        let done = cleaning.index().and_then(|()| cleaning.rewrite());
        slot.lock().log.end_cleaning(&work, done.ok());
        maintenance_driver::write_cleaner_points(&table);
    }
}
