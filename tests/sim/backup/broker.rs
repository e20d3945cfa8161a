//! One process of a broker: the product's replicas, backup, keeper and tier, with a stand-in for the
//! coordinators.

use std::{
    path::Path,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures::{TryFutureExt as _, future::BoxFuture};
use tokio::{sync::watch, task::JoinSet, time::sleep};
use vltava_app::{
    backup::{self, Limits, Offsets, Service},
    base::{
        LeaderEpoch, Mono, NodeId, PartitionId, Uuid,
        ports::{Clock as _, Fs as _},
    },
    config::tier::TierConfig,
    controller::command::SubmitCommand,
    coordinator::transaction::gate::{Commits, Gate},
    log::{FileCache, FlushDriver, LogConfig, LogDir},
    metadata::{
        Delta, Image,
        tiers::{Head, Key, Tiers},
    },
    node::{
        loading,
        offsets_log::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC},
    },
    pb::{
        backup::{Change, Commit, Group, Request, Response},
        controller::ChangeTier,
        tier::{Backup, Config, PartitionHead},
    },
    record::Rules,
    replica::{
        settings::{PartitionSettings, Writers},
        table::{Dir, ReplicaTable},
        tiered::{self, Backlog, Job, Worker},
    },
    testing::{clock::SimEntropy, fs::SimFs},
    tier::{
        self, Tier, TierError,
        backup_driver::{backup_of, stamped},
        keeper_driver::{Keeper, Metadata},
    },
};

use super::cluster::{Cluster, PLAIN, TIERED};
use crate::tiered::bucket::request;

pub const AGE_MS: i64 = 1000;
pub const RETENTION_MS: i64 = 8000;
const HEARTBEAT_MS: i64 = 500;

fn settings_of(topic: &str) -> Arc<PartitionSettings> {
    let tier = matches!(topic, "t" | "t-copy").then_some(TierConfig {
        retention_ms: -1,
        retention_bytes: if topic == "t" { 3000 } else { -1 },
        local_ms: -1,
        local_bytes: 700,
        copies: true,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
        max_age_ms: -1,
    });
    let log = LogConfig {
        segment_bytes: 600,
        segment_ms: i64::MAX / 4,
        retention_ms: -1,
        retention_bytes: tier.map_or(6000, |tier| tier.local_bytes),
        file_delete_delay_ms: 500,
        producer_id_expiration_ms: i64::MAX / 4,
        verify_transactions: false,
        delete: topic != "c",
        compact: topic == "c",
        min_cleanable_ratio: 0,
        delete_retention_ms: 0,
        tier,
        ..LogConfig::default()
    };
    Arc::new(PartitionSettings {
        rules: Rules { timestamp_after_max_ms: i64::MAX, ..Rules::default() },
        log: Arc::new(log),
        min_insync_replicas: Some(1),
        lag_max: Duration::from_secs(3600),
        followers_serve: false,
        writers: Writers::Clients,
        unclean_leader_election: true,
        throttled: Default::default(),
    })
}

pub struct Broker {
    pub id: NodeId,
    pub fs: SimFs,
    pub table: Arc<ReplicaTable>,
    pub tier: Arc<Tier>,
    pub gate: Mutex<Gate>,
    epoch: i64,
    flusher: Arc<FlushDriver>,
    /// It may be behind the controller's.
    image: Mutex<Arc<Image>>,
    /// Until then it gets no metadata.
    pub deaf_until: Mutex<Mono>,
    cluster: Weak<Cluster>,
}

impl Broker {
    /// Starts on `fs`, once it is registered. Dropping the tasks kills it.
    pub fn start(id: NodeId, fs: SimFs, cluster: &Arc<Cluster>) -> (Arc<Self>, JoinSet<()>) {
        fs.create_dir_all(Path::new("/data")).unwrap();
        let files = Arc::new(FileCache::new(16));
        let (log_dir, state) =
            LogDir::open(Arc::new(fs.clone()), Path::new("/data"), files).unwrap();
        let flusher = Arc::new(FlushDriver::stepped());
        let dir =
            Dir { log_dir, id: Uuid([9; 16]), name: "/data".into(), flusher: flusher.clone() };
        let (time, entropy) = (cluster.time.clone(), Arc::new(SimEntropy::new(cluster.random())));
        let table = Arc::new(ReplicaTable::new(id, vec![dir], 4, time.clone(), entropy.clone()));

        let settings = tier::Settings {
            cluster_id: "cluster".into(),
            cache_bytes: 128 << 10,
            encryption_key: None,
            is_single_threaded: true,
        };
        let tier = Tier::new(Arc::new(cluster.store.clone()), settings, time, entropy);
        _ = table.tiered.tier.set(tier.clone());
        let image = cluster.image();
        let epoch = image.brokers().get(id).unwrap().epoch;
        tier.follow_epoch(watch::channel(epoch).1);
        loading::load_all(&table, &[state], &image, 0, &mut settings_of);

        let broker = Arc::new(Self {
            id,
            fs,
            table,
            tier,
            gate: Mutex::default(),
            epoch,
            flusher,
            image: Mutex::default(),
            deaf_until: Mutex::default(),
            cluster: Arc::downgrade(cluster),
        });
        broker.learn();
        let tasks = broker.spawn_tasks();
        (broker, tasks)
    }

    fn spawn_tasks(self: &Arc<Self>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let host = Box::new(Host(self.clone()));
        tasks.spawn(Service::new(host, self.tier.clone(), self.table.clone()).run());
        let broker = self.clone();
        tasks.spawn(async move { broker.keeper().run().await });
        let keys = [TIERED, super::copy::TIERED_COPY].into_iter();
        for (key, lane) in keys.flat_map(|key| [0, 1, 2].map(|lane| (key, lane))) {
            let broker = self.clone();
            tasks.spawn(async move {
                let worker = Worker { host: &*broker, tier: &broker.tier, key };
                let mut backlog = Backlog::default();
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
        tasks
    }

    fn keeper(&self) -> Keeper<'_> {
        Keeper { tier: &self.tier, metadata: self, node: self.id, interval_ms: HEARTBEAT_MS }
    }

    fn cluster(&self) -> Arc<Cluster> {
        self.cluster.upgrade().unwrap()
    }

    /// Catches up with the controller's metadata, unless it is deaf. Returns whether it has.
    pub fn learn(&self) -> bool {
        while self.flusher.step() {}
        let cluster = self.cluster();
        if cluster.time.now().mono < *self.deaf_until.lock().unwrap() {
            return false;
        }
        let (old, new) = (self.image(), cluster.image());
        if !Arc::ptr_eq(&old, &new) {
            _ = self.table.publish(&Delta::between(&old, &new), &new, &mut settings_of);
            *self.image.lock().unwrap() = new;
        }
        true
    }

    /// The partitions of an internal topic that it takes itself for the coordinator of.
    fn shards(&self, topic: &str) -> Vec<PartitionId> {
        let slot = self.table.by_name(topic, 0).filter(|slot| slot.lock().leads());
        slot.map(|_| 0).into_iter().collect()
    }
}

impl Metadata for Broker {
    fn image(&self) -> Arc<Image> {
        self.image.lock().unwrap().clone()
    }

    fn submit(&self, command: SubmitCommand) -> BoxFuture<'_, Result<(), TierError>> {
        let (weak, weather) = (self.cluster.clone(), self.cluster().store.0.weather.clone());
        let effect = move || weak.upgrade().map(|cluster| cluster.submit(command));
        Box::pin(async move {
            let done = request(&weather, effect).await.flatten().ok_or("timeout")?;
            self.learn();
            done.map_err(TierError::Failed)
        })
    }
}

impl tiered::Host for Broker {
    fn node_id(&self) -> NodeId {
        self.id
    }

    fn tiers(&self) -> Tiers {
        self.image().tiers().clone()
    }

    fn run(&self, key: Key, job: Job) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(slot) = self.table.by_id(key.0, key.1) {
                job(&mut slot.lock(), self.table.clock.now());
            }
        })
    }

    fn settle(&self, _: Key) -> BoxFuture<'_, ()> {
        Box::pin(async {
            vltava_app::replica::maintenance_driver::write_recovery_points(&self.table)
        })
    }

    fn commit(
        &self,
        key: Key,
        leader_epoch: LeaderEpoch,
        previous: u64,
        head: Option<Head>,
    ) -> BoxFuture<'_, Result<(), TierError>> {
        self.submit(SubmitCommand::ChangeTier(ChangeTier {
            broker_id: self.id.0,
            broker_epoch: self.epoch,
            leader_epoch,
            previous,
            change: Some(PartitionHead::of(key, head).into()),
        }))
    }
}

struct Host(Arc<Broker>);

impl backup::Host for Host {
    fn image(&self) -> Arc<Image> {
        self.0.image()
    }

    fn settings(&self) -> backup::Settings {
        let limits = Limits { small_bytes: 700, piece_bytes: 1500, fan_in: 3, page_links: 2 };
        backup::Settings { age_ms: AGE_MS, retention_ms: RETENTION_MS, limits }
    }

    fn metadata(&self, image: &Image) -> Backup {
        stamped(backup_of(image, &Default::default(), self.0.cluster().name, false), image)
    }

    fn retention(&self) -> Vec<Config> {
        Vec::new()
    }

    fn allows_everyone(&self) -> bool {
        false
    }

    fn commit_head(
        &self,
        key: Key,
        epoch: LeaderEpoch,
        previous: u64,
        head: Head,
    ) -> BoxFuture<'_, Result<(), String>> {
        let committed = tiered::Host::commit(&*self.0, key, epoch, previous, Some(head));
        Box::pin(committed.map_err(|e| e.to_string()))
    }

    fn submit(&self, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let submitted = self.0.submit(SubmitCommand::ChangeBackup(Box::new(change)));
        Box::pin(submitted.map_err(|e| e.to_string()))
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let weather = self.0.cluster().store.0.weather.clone();
            let has_response = request(&weather, || ()).await.is_some();
            (has_response && self.0.learn()).then_some(()).ok_or_else(|| "timeout".to_owned())
        })
    }

    fn call(&self, broker: NodeId, call: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(async move {
            let weather = self.0.cluster().store.0.weather.clone();
            request(&weather, || ()).await.ok_or("no connection")?;
            let peer = self.0.cluster().broker(broker);
            let service = Service::of(&peer.table).ok_or("it has stopped")?;
            let is_alive = || Arc::ptr_eq(&self.0.cluster().broker(broker), &peer);
            let killed = async {
                while is_alive() {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::select! {
                biased;
                () = killed => Err("it was killed".to_owned()),
                response = service.handle(call) => response,
            }
        })
    }

    fn pause_commits(&self, round: u64, until: Mono) {
        self.0.gate.lock().unwrap().close(round, until);
    }

    fn resume_commits(&self, round: u64) {
        self.0.gate.lock().unwrap().open(round);
    }

    fn commits(&self) -> (Commits, Vec<PartitionId>) {
        let shards = self.0.shards(TRANSACTIONS_TOPIC);
        let busy_since = self.0.cluster().committing.lock().unwrap().filter(|_| !shards.is_empty());
        (Commits { passed: self.0.gate.lock().unwrap().passed(), busy_since }, shards)
    }

    fn offsets(&self) -> Offsets {
        let group = |(name, offset): (&String, &i64)| {
            let topic_id = PLAIN.0.0.to_vec().into();
            let commit =
                Commit { topic_id, partition: PLAIN.1, offset: *offset, ..Default::default() };
            Group { name: name.clone(), commits: vec![commit], ..Default::default() }
        };
        let groups: Vec<_> = self.0.cluster().offsets.lock().unwrap().iter().map(group).collect();
        let group_shards = self.0.shards(OFFSETS_TOPIC);
        Offsets { group_shards, share_shards: Vec::new(), groups: Box::new(|| groups) }
    }

    fn commit_offsets<'a>(&'a self, group: &'a Group) -> BoxFuture<'a, Result<bool, String>> {
        let coordinates = !self.0.shards(OFFSETS_TOPIC).is_empty();
        if coordinates {
            let cluster = self.0.cluster();
            cluster.offsets.lock().unwrap().insert(group.name.clone(), group.commits[0].offset);
        }
        Box::pin(async move { Ok(coordinates) })
    }

    fn stand_in(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.0.keeper().stand_in().await })
    }
}
