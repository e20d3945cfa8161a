//! The controller and the brokers of one tiered partition, with the production steps as tasks.

use std::{
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use vltava_app::{
    base::{
        LeaderEpoch, Mono, NodeId, Now, TopicPartition, Uuid,
        ports::{Clock, Fs as _},
    },
    controller::{Command, Core, Draft, Reply, Settings, TopicDefaults, command::SubmitCommand},
    log::{FileCache, Log, LogDir, LogInit, Recovery},
    metadata::{
        ConfigResource, Image, Loader, PartitionRegistration, Position, Record, features,
        record::{Partition as PartitionRecord, RegisterBroker},
        tiers::{ENABLE, Head, Key, Tiers},
    },
    pb::{controller::ChangeTier, tier::PartitionHead},
    replica::{
        brokers::Brokers,
        partition::Partition,
        settings::PartitionSettings,
        tiered::{Backlog, Host, Job, Worker},
    },
    testing::{clock::SimEntropy, fs::SimFs},
    tier::{self, Tier, TierError},
};

use super::bucket::{Bucket, request};

pub const KEY: Key = (Uuid([9; 16]), 0);
pub const NODES: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

/// The paused clock of the runtime.
#[derive(Debug)]
pub struct Time(pub Instant);

impl Clock for Time {
    fn now(&self) -> Now {
        let passed = self.0.elapsed();
        Now { mono: Mono(0).after(passed), wall_ms: 1_000_000 + passed.as_millis() as i64 }
    }
}

pub struct Controller {
    core: Core,
    loader: Loader,
    /// Every batch that was written.
    pub history: Vec<Vec<Record>>,
}

impl Controller {
    pub fn new(now: Now) -> Self {
        let level = |name: &str, level| Record::FeatureLevel { name: name.into(), level };
        let mut bootstrap = vec![
            level(features::METADATA_VERSION, features::METADATA_VERSION_MAX),
            level(features::RECORDS_VERSION, features::RECORDS_VERSION_TIERS),
            Record::Topic { name: "t".into(), id: KEY.0 },
            Record::Config {
                resource: ConfigResource::topic("t"),
                key: ENABLE.into(),
                value: Some("true".into()),
            },
        ];
        bootstrap.extend(NODES.map(|id| {
            Record::RegisterBroker(RegisterBroker {
                id,
                epoch: Some(0),
                incarnation: Uuid::ONE,
                endpoints: Vec::new(),
                features: Default::default(),
                rack: None,
                log_dirs: Vec::new(),
                fenced: false,
                in_controlled_shutdown: false,
                cordoned_dirs: None,
            })
        }));
        let state = PartitionRegistration::new(&NODES, &[Uuid::ZERO; 3], &NODES);
        bootstrap.push(Record::Partition(PartitionRecord { topic_id: KEY.0, partition: 0, state }));
        Self::of(bootstrap, &[], now)
    }

    /// One that has written `history`, or else begins with `bootstrap`.
    pub fn of(bootstrap: Vec<Record>, history: &[Vec<Record>], now: Now) -> Self {
        let defaults = TopicDefaults {
            num_partitions: 1,
            replication_factor: Some(3),
            min_insync_replicas: Some(1),
            unclean_leader_election: false,
        };
        let core = Core::new(Settings {
            node: NodeId(9),
            cluster_id: "cluster".into(),
            controllers: Vec::new(),
            session_timeout_ms: 9000,
            rebalance_interval_ms: None,
            unclean_interval_ms: 300_000,
            token_interval_ms: 300_000,
            defaults,
            bootstrap,
            schema: Arc::new(crate::schema::AnyKey),
            seed: [7; 32],
        });
        let mut controller = Self { core, loader: Loader::default(), history: Vec::new() };
        history.iter().for_each(|records| controller.write(records));
        let mut draft = Draft::new(controller.loader.image());
        controller.core.became_active(1, &mut draft, now);
        controller.write(draft.records());
        controller
    }

    pub fn image(&self) -> Arc<Image> {
        Arc::clone(self.loader.image())
    }

    pub fn write(&mut self, records: &[Record]) {
        let at = Position { offset: self.loader.image().position.offset + 1, epoch: 1 };
        self.core.committed(&self.loader.load_batch(at, records).unwrap().unwrap().delta);
        self.history.push(records.to_vec());
    }

    pub fn submit(&mut self, command: SubmitCommand, now: Now) -> Result<(), String> {
        let mut draft = Draft::new(self.loader.image());
        let outcome = self.core.handle(Command::Submit(command), &mut draft, now);
        self.write(draft.records());
        match outcome.settle(self.loader.image()) {
            Reply::Submit(reply) if reply.error == 0 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }
}

/// What all brokers share.
#[derive(Clone)]
pub struct Shared {
    pub controller: Arc<Mutex<Controller>>,
    pub bucket: Bucket,
    pub time: Arc<Time>,
    pub settings: Arc<PartitionSettings>,
}

/// One process of a broker.
pub struct Broker {
    pub id: NodeId,
    pub fs: SimFs,
    pub partition: Mutex<Partition>,
    pub tier: Arc<Tier>,
    /// It may be behind the controller's.
    pub image: Mutex<Arc<Image>>,
    shared: Shared,
}

impl Host for Broker {
    fn node_id(&self) -> NodeId {
        self.id
    }

    fn tiers(&self) -> Tiers {
        self.image.lock().unwrap().tiers().clone()
    }

    fn run(&self, _: Key, job: Job) -> BoxFuture<'_, ()> {
        Box::pin(async { job(&mut self.partition.lock().unwrap(), self.shared.time.now()) })
    }

    fn settle(&self, _: Key) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn commit(
        &self,
        key: Key,
        leader_epoch: LeaderEpoch,
        previous: u64,
        head: Option<Head>,
    ) -> BoxFuture<'_, Result<(), TierError>> {
        let broker_epoch = self.image.lock().unwrap().brokers().get(self.id).unwrap().epoch;
        let change = ChangeTier {
            broker_id: self.id.0,
            broker_epoch,
            leader_epoch,
            previous,
            change: Some(PartitionHead::of(key, head).into()),
        };
        let Shared { controller, time, .. } = self.shared.clone();
        let effect = move || {
            controller.lock().unwrap().submit(SubmitCommand::ChangeTier(change), time.now())
        };
        Box::pin(async {
            request(&self.shared.bucket.weather, effect)
                .await
                .ok_or("timeout")?
                .map_err(TierError::Failed)
        })
    }
}

impl Broker {
    /// Starts on `fs`. Dropping the tasks kills it.
    pub fn start(id: NodeId, fs: SimFs, shared: &Shared, seed: u64) -> (Arc<Self>, JoinSet<()>) {
        fs.create_dir_all(Path::new("/data")).unwrap();
        let dir =
            LogDir::open(Arc::new(fs.clone()), Path::new("/data"), Arc::new(FileCache::new(16)))
                .unwrap()
                .0;
        let init = LogInit {
            tp: TopicPartition::new("t", 0),
            topic_id: Some(KEY.0),
            config: Arc::clone(&shared.settings.log),
            log_start: 0,
            first_dirty: None,
            recovery: Recovery::Unclean { recovery_point: i64::MAX / 2 },
        };
        let log = Log::open(dir, init, shared.time.now()).unwrap();
        let partition =
            Partition::new(Brokers::new(id), log, Arc::clone(&shared.settings), 0).into();
        let settings = tier::Settings {
            cluster_id: "cluster".into(),
            cache_bytes: 128 << 10,
            encryption_key: None,
            is_single_threaded: true,
        };
        let tier = Tier::new(
            Arc::new(shared.bucket.clone()),
            settings,
            shared.time.clone(),
            Arc::new(SimEntropy::new(seed)),
        );
        let broker = Arc::new(Self {
            id,
            fs,
            partition,
            tier,
            image: Mutex::default(),
            shared: shared.clone(),
        });
        broker.learn();
        let mut tasks = JoinSet::new();
        for lane in 0..3 {
            let broker = Arc::clone(&broker);
            tasks.spawn(async move {
                let (worker, mut backlog) =
                    (Worker { host: &*broker, tier: &broker.tier, key: KEY }, Backlog::default());
                loop {
                    let again = match lane {
                        0 => worker.move_start().await,
                        1 => worker.catch_up().await,
                        _ => Box::pin(worker.copy(&mut backlog)).await,
                    };
                    sleep(Duration::from_millis(if again == Ok(true) { 1 } else { 250 })).await;
                }
            });
        }
        (broker, tasks)
    }

    /// Catches up with the controller's metadata.
    pub fn learn(&self) {
        let image = self.shared.controller.lock().unwrap().image();
        let (mut partition, registration) =
            (self.partition.lock().unwrap(), image.topics().partition(KEY.0, 0).unwrap());
        partition.set_head(Some(&self.tier), image.tiers().heads().get(&KEY).cloned());
        match registration.leader == Some(self.id) {
            true => partition.lead(registration, self.shared.time.now()),
            false => _ = partition.follow(registration),
        }
        *self.image.lock().unwrap() = Arc::clone(&image);
    }
}
