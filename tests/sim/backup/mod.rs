//! Restore points: the product's rounds, chains, expiry, restores and ownership on a paused clock,
//! with a bad bucket, kills, lost disks, stale leaders, unclean elections and clock steps. Each seed
//! ends with a clone, a start from old disks, or a restore under the same faults.

mod broker;
mod cluster;
mod copy;
mod load;
mod oracle;
mod store;

use std::{
    panic,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::time::sleep;
use vltava_app::{
    backup::point::{self, Point},
    base::{NodeId, ports::Clock as _},
    controller::command::SubmitCommand,
    metadata::{
        LeaderRecoveryState,
        backup::{Backups, Restore, Stage},
        tiers::Key,
    },
    pb::backup::{Change, Selection, change},
    testing::{clock::Seeded, fs::SimFs},
    tier::ownership::Token,
};

use self::{
    cluster::{COMPACTED, Cluster, FORKING, PLAIN, SAVED, TIERED, Time},
    load::{AT_LEAST_ONCE, Load},
    oracle::{Oracle, at_once, frozen, offset_of},
    store::Echoing,
};
use crate::tiered::cluster::NODES;

const STEP_MS: u64 = 50;
const CHECK_EVERY_MS: i64 = 250;

struct World {
    rng: Seeded,
    cluster: Arc<Cluster>,
    load: Arc<Load>,
    oracle: Oracle,
    checked_ms: i64,
    /// One in so many steps has a fault, and one in so many seconds a bad bucket and network.
    calm_steps: usize,
    calm_seconds: usize,
    /// When which partition elects which replica uncleanly.
    fork: Option<(i64, Key, NodeId)>,
}

fn submit(cluster: &Cluster, kind: change::Kind) {
    cluster.submit(SubmitCommand::ChangeBackup(Box::new(Change { kind: Some(kind) }))).unwrap();
}

/// Metadata spreads, and followers fetch.
fn settle(cluster: &Cluster) {
    NODES.into_iter().for_each(|id| _ = cluster.broker(id).learn());
    cluster.keys().into_iter().for_each(|key| cluster.replicate(key));
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Seeded::new(seed);
        let cluster =
            Cluster::start("first", (&Echoing::new(rng.u64()), &Time::new()), None, rng.u64());
        submit(&cluster, change::Kind::Start(change::Start::default()));
        cluster.create_topics();
        let (calm_steps, calm_seconds) = ([15, 40, 100][rng.below(3)], [2, 8, 30][rng.below(3)]);
        let (load, oracle) = Default::default();
        Self { rng, cluster, load, oracle, checked_ms: 0, calm_steps, calm_seconds, fork: None }
    }

    fn beside(&mut self, name: &'static str, disks: Option<cluster::Disks>) -> Arc<Cluster> {
        Cluster::start(name, (&self.cluster.store, &self.cluster.time), disks, self.rng.u64())
    }

    fn deafen(&mut self, id: NodeId) {
        let until = self.cluster.time.now().mono.after_ms(self.rng.below(4000) as i64);
        *self.cluster.broker(id).deaf_until.lock().unwrap() = until;
    }

    /// Notifies the oracle of the partition's current log.
    fn note_fork(&mut self, key: Key) {
        let broker = self.cluster.broker(self.cluster.state(key).unwrap().leader.unwrap());
        *broker.deaf_until.lock().unwrap() = Default::default();
        broker.learn();
        let slot = self.cluster.leader(key).unwrap();
        let end = slot.lock().high_watermark();
        self.oracle.fork(key, &oracle::read(&self.cluster, &slot, 0), end);
    }

    /// A fault that loses nothing.
    fn shake(&mut self, id: NodeId) {
        let (cluster, keys) = (self.cluster.clone(), self.cluster.keys());
        let key = keys[self.rng.below(keys.len())];
        let (state, image) = (cluster.state(key).unwrap(), cluster.image());
        let others: Vec<_> = state.isr.iter().copied().filter(|other| *other != id).collect();
        // If all restart at once, two late heartbeats would make the cluster take itself for a copy.
        let covers = Token::parse(image.tiers().owner().map_or("", |token| token)).covers;
        let is_covered = image.brokers().iter().all(|broker| broker.epoch <= covers);

        match self.rng.below(6) {
            0 | 1 if state.isr.contains(&id) => {
                self.deafen(state.leader.unwrap());
                cluster.change(key, Some(id), state.isr.to_vec(), None);
            }
            2 if is_covered => cluster.restart(id, cluster.broker(id).fs.killed()),
            3 if is_covered && keys.iter().all(|key| *cluster.state(*key).unwrap().isr != [id]) => {
                cluster.restart(id, SimFs::new(self.rng.u64()));
            }
            4 | 5 if state.leader != Some(id) => {
                self.deafen(id);
                cluster.change(key, state.leader, others, None);
            }
            _ => {}
        }
    }

    /// Elects a replica that is still out of sync, whose log may then grow past the lost end at once.
    fn fork_if_due(&mut self) {
        let cluster = self.cluster.clone();
        let Some((_, key, id)) = self.fork.take_if(|(ms, ..)| *ms <= cluster.time.ms()) else {
            return;
        };
        if !cluster.state(key).unwrap().isr.contains(&id) {
            cluster.change(key, Some(id), vec![id], Some(LeaderRecoveryState::Recovering));
            self.note_fork(key);
            (0..self.rng.below(40)).for_each(|_| self.load.append(&cluster, key));
            self.oracle.observe(&cluster);
        }
    }

    fn strike(&mut self) {
        let (cluster, id) = (self.cluster.clone(), NODES[self.rng.below(3)]);
        match self.rng.below(10) {
            0 | 1 => {
                let key = [FORKING, COMPACTED][self.rng.below(2)];
                let state = cluster.state(key).unwrap();
                if let Some(leader) = state.leader.filter(|leader| *leader != id) {
                    self.deafen(id);
                    cluster.change(key, Some(leader), vec![leader], None);
                    self.fork = Some((cluster.time.ms() + self.rng.below(3000) as i64, key, id));
                }
            }
            2 => {
                if let Some(slot) = cluster.leader([PLAIN, FORKING, TIERED][self.rng.below(3)]) {
                    let mut partition = slot.lock();
                    let to = partition.log_start() + self.rng.below(60) as i64;
                    _ = partition.delete_records(to, cluster.time.now());
                }
            }
            3 => {
                let goes_back = self.rng.one_in(8);
                self.oracle.has_clock_gone_back |= goes_back;
                cluster
                    .time
                    .stepped_ms
                    .fetch_add(if goes_back { -86_400_000 } else { 86_400_000 }, Relaxed);
            }
            _ => self.shake(id),
        }
    }

    async fn step(&mut self, is_stormy: bool) {
        sleep(Duration::from_millis(STEP_MS)).await;
        settle(&self.cluster);
        self.oracle.observe(&self.cluster);
        // A new leader's high watermark can be behind a point for a moment.
        let is_seen = SAVED.into_iter().all(|key| {
            let slot = self.cluster.leader(key);
            slot.is_some_and(|slot| {
                let partition = slot.lock();
                partition.high_watermark() == partition.log.log_end_offset()
            })
        });
        if is_seen && self.cluster.time.ms() >= self.checked_ms + CHECK_EVERY_MS {
            self.checked_ms = self.cluster.time.ms();
            self.oracle.check_bucket(&self.cluster, &self.load, false);
            self.oracle.check_ages(&self.cluster);
        }

        if is_seen && self.rng.one_in(3) {
            self.cluster.tidy(NODES[self.rng.below(3)]);
        }
        if is_seen && is_stormy {
            self.fork_if_due();
        }
        if is_seen && is_stormy && self.rng.one_in(self.calm_steps) {
            self.strike();
        }
    }

    async fn live(&mut self, seconds: u64, is_stormy: bool) {
        let _load = self.load.start(&self.cluster);
        for step in 0..seconds * 1000 / STEP_MS {
            if (step * STEP_MS).is_multiple_of(1000) {
                self.cluster.store.set_stormy(is_stormy && self.rng.one_in(self.calm_seconds));
            }
            self.step(is_stormy).await;
        }
        // The coordinator would finish a commit.
        self.cluster.store.set_stormy(false);
        while self.cluster.committing.lock().unwrap().is_some() {
            self.step(false).await;
        }
    }

    /// Without faults and load, an exact point must soon have everything.
    async fn calm_down(&mut self) {
        let deadline_ms = self.cluster.time.ms() + 180_000;
        loop {
            self.step(false).await;
            if self.oracle.is_all_saved() && self.checked_ms == self.cluster.time.ms() {
                return self.oracle.check_bucket(&self.cluster, &self.load, true);
            }
            let status = || {
                NODES.map(|id| {
                    vltava_app::backup::Service::of(&self.cluster.broker(id).table)
                        .map(|s| s.status(true))
                })
            };
            assert!(
                self.cluster.time.ms() < deadline_ms,
                "no point has everything: {:?}",
                status()
            );
        }
    }

    async fn run_beside_clone(&mut self) {
        // A keeper that still waits for a request of the storm cannot be told from a dead one.
        let store = self.cluster.store.clone();
        let heartbeat = || store.0.objects.lock().unwrap().get("vltava/heartbeat").cloned();
        let before = heartbeat();
        for _ in 0..10_000 / STEP_MS {
            self.step(false).await;
        }
        assert_ne!(heartbeat(), before, "the keeper has stopped");

        let disks = self.cluster.disks();
        let clone = self.beside("clone", Some(disks));
        for _ in 0..120 {
            settle(&clone);
            self.step(false).await;
        }
        clone.stop();
        self.live(2, false).await;
        self.calm_down().await;
    }

    async fn go_on_from_old_disks(&mut self, disks: cluster::Disks) {
        self.cluster.stop();
        self.cluster = self.beside("old", Some(disks));
        for _ in 0..5 {
            settle(&self.cluster);
        }
        SAVED.into_iter().for_each(|key| {
            if self.cluster.leader(key).is_some() {
                self.note_fork(key);
            }
        });
        self.live(10, false).await;
        self.oracle.check_bucket(&self.cluster, &self.load, true);
    }

    fn begin_restore(&mut self, point: &Point) {
        let owner = at_once(frozen(&self.cluster).owners()).unwrap().pop().unwrap();
        let source = Some(point.source());
        let newest = &self.oracle.points.last_key_value().unwrap().1.0;
        let selection = |topic: &vltava_app::pb::tier::Topic| {
            let later = newest.topics().iter().find(|later| later.id == topic.id).cloned();
            Selection { topic: later, source, source_id: topic.id.clone() }
        };
        let restore = Restore {
            id: 7,
            source,
            topics: point.topics().iter().map(selection).collect(),
            is_whole: true,
            token: "restored".to_owned(),
            owner_generation: owner.generation,
            ..Restore::default()
        };
        submit(&self.cluster, change::Kind::Begin(restore));
    }

    /// Elects an empty replica in place of a leader that has just loaded its partition.
    fn depose_loaded(&mut self) {
        let (cluster, image) = (self.cluster.clone(), self.cluster.image());
        for (key, load) in Backups::of(image.tiers()).loads() {
            let is_loaded =
                cluster.leader(*key).is_some_and(|slot| slot.lock().high_watermark() >= load.end);
            let leader = cluster.state(*key).unwrap().leader.unwrap();
            let next = NODES[(leader.0 as usize + 1) % 3];
            let is_needed = |key: Key| *cluster.state(key).unwrap().isr == [next];
            if is_loaded && !cluster.keys().into_iter().any(is_needed) && self.rng.one_in(4) {
                self.deafen(leader);
                cluster.restart(next, SimFs::new(self.rng.u64()));
                return cluster.change(
                    *key,
                    Some(next),
                    vec![next],
                    Some(LeaderRecoveryState::Recovering),
                );
            }
        }
    }

    async fn restore(&mut self) {
        self.cluster.stop();
        // Until its last requests have landed.
        sleep(Duration::from_secs(90)).await;
        self.oracle.check_bucket(&self.cluster, &self.load, true);
        let points = &self.oracle.points;
        let point = points.values().nth(self.rng.below(points.len())).unwrap().0.clone();
        let tier = frozen(&self.cluster);
        self.cluster = self.beside("restored", None);
        self.begin_restore(&point);

        let cluster = self.cluster.clone();
        let stage = || Backups::of(cluster.image().tiers()).last_restore().unwrap().stage();
        for step in 0.. {
            cluster.store.set_stormy(step < 200);
            sleep(Duration::from_millis(STEP_MS)).await;
            settle(&cluster);
            assert!(step < 2000 && stage() != Stage::Aborted, "the restore is {:?}", stage());
            if stage() == Stage::Done && SAVED.into_iter().all(|key| cluster.leader(key).is_some())
            {
                break;
            } else if step < 200 && self.rng.one_in(10) {
                let id = NODES[self.rng.below(3)];
                self.shake(id);
            } else if step < 200 {
                self.depose_loaded();
            }
        }

        cluster.store.set_stormy(false);
        for _ in 0..60 {
            sleep(Duration::from_millis(STEP_MS)).await;
            settle(&cluster);
        }
        SAVED.into_iter().for_each(|key| self.check_restored(&tier, &point, key));
        let end = point::end(point.partition(PLAIN).unwrap());
        let offset = cluster.offsets.lock().unwrap().get(AT_LEAST_ONCE).copied();
        assert_eq!(offset, offset_of(&point, AT_LEAST_ONCE).map(|offset| offset.min(end)));
        self.oracle.check_bucket(&cluster, &self.load, false);
    }

    fn check_restored(&self, tier: &vltava_app::tier::Tier, point: &Point, key: Key) {
        let (slot, end) =
            (self.cluster.leader(key).unwrap(), point::end(point.partition(key).unwrap()));
        let mut found = oracle::read(&self.cluster, &slot, 0);
        found.split_off(&end);
        let partition = slot.lock();
        let local = if key == TIERED {
            partition.log.log_start_offset().max(partition.log_start())
        } else {
            0
        };

        assert!(partition.high_watermark() >= end, "{key:?} ends before {end}");
        assert_eq!(found, oracle::load(tier, point, key).split_off(&local), "{key:?}");
        assert_eq!(partition.log.open_transactions().count(), 0, "{key:?} has an open transaction");
    }

    async fn run(&mut self) {
        self.live(15, true).await;
        let old = self.cluster.disks();
        self.live(15, true).await;
        self.calm_down().await;
        match self.rng.below(4) {
            0 => {
                self.run_beside_clone().await;
                Box::pin(self.restore_copies()).await;
            }
            1 => self.go_on_from_old_disks(old).await,
            _ => self.restore().await,
        }
        self.cluster.stop();
    }
}

/// The number of exact points and the objects that are left, or what went wrong.
pub fn run(seed: u64) -> Result<(usize, Vec<String>), String> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let run = async {
        let mut world = World::new(seed);
        world.run().await;
        let objects = world.cluster.store.0.objects.lock().unwrap().keys().cloned().collect();
        (world.oracle.exact, objects)
    };
    let run = || runtime.enable_time().start_paused(true).build().unwrap().block_on(run);
    panic::catch_unwind(panic::AssertUnwindSafe(run)).map_err(|cause| {
        format!("seed {seed}: {}", cause.downcast_ref::<String>().map_or("a panic", String::as_str))
    })
}

#[test]
fn seeds_hold() {
    let (first, count) =
        (crate::number("SEED").unwrap_or(1), crate::number("SEEDS").unwrap_or(300).div_ceil(10));
    let results: Vec<_> = (first..first + count).map(run).collect();
    let bad: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    assert!(bad.is_empty(), "{} of {count} seeds fail: {bad:#?}", bad.len());

    let exact: usize = results.iter().flatten().map(|(exact, _)| exact).sum();
    println!("{count} seeds hold, with {exact} exact points");
    assert!(exact as u64 >= count, "only {exact} points were exact");
}
