//! Tiered storage: three replicas of one partition, the controller and a bad bucket, on a paused
//! clock. Transactions, kills, lost disks, stale leaders, and clean and unclean elections.

pub mod bucket;
pub mod cluster;
mod loss;
pub mod oracle;

use std::{
    collections::BTreeMap,
    panic,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use vltava_app::{
    base::{ErrorCode, NodeId, Now, Offset, ports::Clock as _},
    config::tier::TierConfig,
    log::{LogConfig, Origin},
    metadata::{
        Delta, Image, LeaderRecoveryState, PartitionRegistration, Record,
        record::PartitionChange,
        tiers::{Head, TierRecord},
    },
    net::bucket::Store as _,
    record::{Rules, Scratch, Validated},
    replica::{
        partition::{
            Isolation,
            follower::{FetchedPartition, Followed, LeaderBounds},
            lead::FollowerRead,
        },
        settings::{PartitionSettings, Writers},
    },
    testing::{batches::Batch, clock::Seeded, fs::SimFs},
    tier::names::{self, PartitionPrefix},
};

use self::{
    bucket::{Bucket, Weather},
    cluster::{Broker, Controller, KEY, NODES, Shared, Time},
    oracle::{Oracle, bytes_of},
};

const STEPS: usize = 1500;

struct World {
    rng: Seeded,
    shared: Shared,
    brokers: Vec<(Arc<Broker>, JoinSet<()>)>,
    /// The step until which each broker gets no metadata.
    deaf_until: [usize; 3],
    oracle: Oracle,
    deleted_to: Offset,
    /// Of every batch that was appended, committed or not.
    appended: Vec<(Offset, usize)>,
    retention_bytes: i64,
    retention: loss::Retention,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Seeded::new(seed);
        let retention_bytes = [-1, 6000][rng.below(2)];
        let tier = TierConfig {
            retention_ms: -1,
            retention_bytes,
            local_ms: -1,
            local_bytes: 700,
            copies: true,
            copy_lag_ms: 0,
            copy_lag_bytes: 0,
            max_age_ms: 3000,
        };
        let log = LogConfig {
            segment_bytes: 600,
            retention_ms: -1,
            retention_bytes: tier.local_bytes,
            file_delete_delay_ms: 500,
            producer_id_expiration_ms: i64::MAX / 4,
            verify_transactions: false,
            tier: Some(tier),
            ..LogConfig::default()
        };
        let settings = Arc::new(PartitionSettings {
            rules: Rules { timestamp_after_max_ms: i64::MAX, ..Rules::default() },
            log: Arc::new(log),
            min_insync_replicas: Some(1),
            lag_max: Duration::from_secs(30),
            followers_serve: false,
            writers: Writers::Clients,
            unclean_leader_election: true,
            throttled: Default::default(),
        });
        let (time, weather) = (
            Arc::new(Time(Instant::now())),
            Weather { rng: Seeded::new(rng.u64()), is_stormy: true, is_instant: false },
        );
        let bucket = Bucket { objects: Arc::default(), weather: Arc::new(weather.into()) };
        let shared = Shared {
            controller: Arc::new(Mutex::new(Controller::new(time.now()))),
            bucket,
            time,
            settings,
        };
        let brokers =
            NODES.map(|id| Broker::start(id, SimFs::new(rng.u64()), &shared, rng.u64())).into();
        Self {
            rng,
            shared,
            brokers,
            deaf_until: [0; 3],
            oracle: Oracle::default(),
            deleted_to: 0,
            appended: Vec::new(),
            retention: loss::Retention::On,
            retention_bytes,
        }
    }

    fn now(&self) -> Now {
        self.shared.time.now()
    }

    fn state(&self) -> (Arc<PartitionRegistration>, Head) {
        let image = self.shared.controller.lock().unwrap().image();
        let head = image
            .tiers()
            .heads()
            .get(&KEY)
            .map_or_else(|| Head::empty("t", 0, 0), |head| (**head).clone());
        (Arc::clone(image.topics().partition(KEY.0, 0).unwrap()), head)
    }

    fn leader(&self) -> Arc<Broker> {
        Arc::clone(&self.brokers[self.state().0.leader.unwrap().0 as usize].0)
    }

    fn change(
        &mut self,
        leader: Option<NodeId>,
        isr: Vec<NodeId>,
        recovery: Option<LeaderRecoveryState>,
    ) {
        let change = PartitionChange {
            leader: leader.map(Some),
            isr: Some(isr),
            recovery,
            ..PartitionChange::of(KEY.0, 0)
        };
        self.shared.controller.lock().unwrap().write(&[Record::PartitionChange(change)]);
        self.leader().learn();
    }

    /// Notes what the leader has committed.
    fn observe(&mut self) {
        let (leader, now) = (self.leader(), self.now());
        let mut p = leader.partition.lock().unwrap();
        while p.leads() && self.oracle.end.max(p.log_start()) < p.high_watermark() {
            let from = self.oracle.end.max(p.log_start());
            let found = p.read(from, 1 << 20, true, Isolation::ReadUncommitted, now).unwrap();
            assert!(
                found.len > 0,
                "offset {} was not seen before it left the disk",
                self.oracle.end
            );
            self.oracle.commit(&bytes_of(&found));
        }
    }

    fn produce(&mut self, ends_all: bool) {
        let (leader, now, producer) = (self.leader(), self.now(), self.rng.below(4) as i64);
        let mut p = leader.partition.lock().unwrap();
        let (epoch, end) = (p.leader_epoch(), p.log.log_end_offset());
        let open: Vec<_> = p.log.open_transactions().map(|txn| txn.producer_id).collect();
        let ending =
            open.into_iter().find(|id| ends_all || (*id == producer && self.rng.one_in(3)));
        let bytes: Bytes = if let Some(id) = ending {
            let marker = Bytes::from(Batch::marker(id, 0, self.rng.one_in(2), now.wall_ms).bytes());
            _ = p.append_own(
                &Validated::built(marker.clone()).unwrap(),
                epoch,
                Origin::Marker { transaction_version: 1 },
                now,
            );
            marker
        } else if ends_all {
            return;
        } else {
            let sequence = p
                .log
                .producers(now)
                .unwrap()
                .find(|(id, _)| *id == producer)
                .map_or(0, |(_, e)| e.last_sequence() + 1);
            let batch = Batch::of(1 + self.rng.below(3), self.rng.below(40), now.wall_ms)
                .by(producer, 0, sequence);
            let batch = if producer < 2 { batch.in_txn() } else { batch }.bytes().into();
            _ = p.produce(&batch, None, false, 11, now, &mut Scratch::default());
            batch
        };
        self.appended.push((end, bytes.len()));
    }

    fn replicate(&mut self, at: usize) {
        let (leader, follower, now) = (self.leader(), Arc::clone(&self.brokers[at].0), self.now());
        if leader.id == follower.id {
            return;
        }
        let (mut l, mut f) = (leader.partition.lock().unwrap(), follower.partition.lock().unwrap());
        let requests = f.follows() == Some(leader.id) && !f.awaits_tier();
        let Some(at) = requests.then(|| f.next_fetch(now)).flatten() else { return };
        let (fetch_offset, leader_epoch) = (at.offset, at.current_leader_epoch);
        let read = FollowerRead {
            replica: follower.id,
            replica_epoch: -1,
            current_leader_epoch: leader_epoch,
            fetch_offset,
            last_fetched_epoch: at.last_fetched_epoch,
            log_start: at.log_start,
            max_bytes: 1000,
            at_least_one: true,
            may_wait: true,
        };
        let served = l.fetch_as_follower(&read, now);
        let mut response = FetchedPartition {
            fetch_offset,
            leader_epoch,
            error: ErrorCode::None,
            high_watermark: -1,
            log_start: -1,
            diverging: None,
            records: Bytes::new(),
        };
        match served {
            Err(rejection) => response.error = rejection.code,
            Ok(s) => {
                (response.high_watermark, response.log_start) =
                    (s.found.marks.high_watermark, s.found.marks.log_start);
                (response.diverging, response.records) = (s.diverging, bytes_of(&s.found).into());
            }
        }
        let followed = f.fetched(&response, now);
        if followed == Followed::QueryBounds {
            f.bounded(
                LeaderBounds { leader_epoch, start: l.log_start(), end: l.log.log_end_offset() },
                now,
            );
        }
        drop((l, f));
        let isr = self.state().0.isr.to_vec();
        if followed == Followed::Same && !isr.contains(&follower.id) {
            self.change(
                None,
                [isr, vec![follower.id]].concat(),
                Some(LeaderRecoveryState::Recovered),
            );
        }
    }

    /// One read on the leader; returns where the next begins.
    fn read(&mut self, from: Offset) -> Offset {
        let (leader, now) = (self.leader(), self.now());
        let isolation =
            [Isolation::ReadCommitted, Isolation::ReadUncommitted][self.rng.below(4) / 3];
        let mut p = leader.partition.lock().unwrap();
        if !p.leads() || from < self.state().1.start || from > p.high_watermark() {
            return from;
        }
        match p.read(from, 400, true, isolation, now) {
            Ok(found) => self.oracle.check(from, &found),
            // Only a stale head names an object that is gone.
            Err(_) if p.head().is_some_and(|head| head.sequence < self.state().1.sequence) => from,
            Err(rejection) => panic!("a read at offset {from}: {rejection:?}"),
        }
    }

    fn check_leader(&self) {
        let (leader, start) = (self.leader(), self.state().1.start);
        let kept: usize =
            self.appended.iter().filter(|(at, _)| *at >= start).map(|(_, bytes)| bytes).sum();
        assert!(
            start <= self.deleted_to || (0..=kept as i64).contains(&self.retention_bytes),
            "the log starts at {start}"
        );
        let mut p = leader.partition.lock().unwrap();
        if p.leads() && p.log.log_end_offset() == self.oracle.end {
            let known: BTreeMap<_, _> = p
                .log
                .producers(self.now())
                .unwrap()
                .map(|(id, e)| (id, e.last_sequence()))
                .collect();
            let all =
                self.oracle.batches.range(start..).map(|(_, (h, _))| h).filter(|h| !h.is_control());
            let last: BTreeMap<_, _> = all.map(|h| (h.producer_id, h.last_sequence())).collect();
            assert!(
                last.iter().all(|(id, sequence)| known.get(id) == Some(sequence)),
                "producers: {known:?}, not {last:?}"
            );
        }
    }

    fn restart(&mut self, at: usize, fs: SimFs) {
        let (state, id) = (self.state().0, NODES[at]);
        let others: Vec<_> = state.isr.iter().copied().filter(|other| *other != id).collect();
        // A new leader is elected before the broker registers again.
        self.brokers[at].1.abort_all();
        match others.first().copied() {
            Some(next) => self.change((state.leader == Some(id)).then_some(next), others, None),
            None => self.change(Some(id), vec![id], None),
        }
        self.brokers[at] = Broker::start(id, fs, &self.shared, self.rng.u64());
    }

    fn strike(&mut self, step: usize, at: usize) {
        let ((state, head), id, now) = (self.state(), NODES[at], self.now());
        let leads = self.leader().partition.lock().unwrap().leads();
        match self.rng.below(8) {
            0 | 1 if state.isr.contains(&id) && leads => {
                self.deaf_until[self.leader().id.0 as usize] = step + self.rng.below(200);
                self.change(Some(id), state.isr.to_vec(), None);
            }
            2 => self.restart(at, self.brokers[at].0.fs.killed()),
            3 | 4 if *state.isr != [id] => self.restart(at, SimFs::new(step as u64)),
            5 if leads => {
                let leader = self.leader();
                let mut p = leader.partition.lock().unwrap();
                let to = head.start + self.rng.below(30) as i64;
                self.deleted_to =
                    p.delete_records(to, now).map_or(self.deleted_to, |to| to.max(self.deleted_to));
            }
            6 if state.leader != Some(id) => {
                self.deaf_until[at] = step + self.rng.below(200);
                self.change(
                    None,
                    state.isr.iter().copied().filter(|other| *other != id).collect(),
                    None,
                );
            }
            7 if !state.isr.contains(&id) => {
                self.oracle.cut(head.end());
                self.change(Some(id), vec![id], Some(LeaderRecoveryState::Recovering));
            }
            _ => {}
        }
    }

    async fn step(&mut self, step: usize, is_stormy: bool) {
        let at = self.rng.below(3);
        match self.rng.below(20) {
            0..=4 => self.produce(!is_stormy),
            5 if is_stormy && self.rng.one_in(2) => self.strike(step, at),
            6 | 7 => self.apply_retention(at),
            8..=10 => {
                let start = self.state().1.start;
                let from = start + self.rng.below((self.oracle.end - start).max(1) as usize) as i64;
                self.read(from);
            }
            _ => self.replicate(at),
        }
        self.observe();
        self.check_leader();
        sleep(Duration::from_millis(self.rng.below(60) as u64)).await;
        for at in (0..3).filter(|at| self.deaf_until[*at] <= step || self.leader().id == NODES[*at])
        {
            self.brokers[at].0.learn();
        }
        self.observe();
    }

    async fn run(&mut self) {
        for step in 0..STEPS {
            self.step(step, true).await;
        }
        self.shared.bucket.weather.lock().unwrap().is_stormy = false;
        // Until every write that hangs has completed; then a new leader epoch surveys.
        for step in STEPS..STEPS + 700 {
            self.step(step, false).await;
        }
        sleep(Duration::from_secs(90)).await;
        self.change(Some(self.leader().id), self.state().0.isr.to_vec(), None);
        for step in STEPS + 700..STEPS + 1200 {
            self.step(step, false).await;
        }
        let (state, head) = self.state();
        assert_eq!(
            (state.isr.len(), head.end()),
            (3, self.oracle.end),
            "all is replicated and uploaded"
        );
        let (mut from, deadline) = (head.start, Instant::now() + Duration::from_secs(600));
        while from < head.end() {
            from = self.read(from);
            assert!(Instant::now() < deadline, "a reader hangs at offset {from}");
            sleep(Duration::from_millis(50)).await;
        }
        let (tier, prefix) = (&self.leader().tier, PartitionPrefix::of(KEY, &head));
        // What a killed leader left stays, but not below the log start.
        let base =
            |name: &String| names::parse_object(name.rsplit('/').next()?).map(|(base, ..)| base);
        let unlisted = tier.unlisted(&prefix, Some(&head)).await.unwrap();
        let listed = tier.segments_of(&prefix, &head, head.start).await.unwrap();
        // No segment of 600 bytes has 60 offsets.
        let is_expired = |name: &&String| base(name).is_none_or(|base| base + 60 < head.released());
        assert_eq!(unlisted.iter().find(is_expired), None, "orphans");
        let newest = tier.newest_within(&prefix, Some(head.start..head.start)).await.unwrap();
        let restored = newest.found.map(|(.., segments)| segments).unwrap_or_default();
        assert!(restored.starts_with(&listed) && newest.problems.is_empty(), "a restore");
    }
}

/// The objects that are left, or what went wrong.
pub fn run(seed: u64) -> Result<Vec<String>, String> {
    run_with(seed, loss::Retention::On)
}

fn run_with(seed: u64, after_loss: loss::Retention) -> Result<Vec<String>, String> {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap()
    };
    let run = async {
        let mut world = World::new(seed);
        world.run().await;
        world.lose_objects(after_loss).await;
        world.shared.bucket.objects.lock().unwrap().keys().cloned().collect()
    };
    panic::catch_unwind(panic::AssertUnwindSafe(|| runtime().block_on(run))).map_err(|cause| {
        format!("seed {seed}: {}", cause.downcast_ref::<String>().map_or("a panic", String::as_str))
    })
}

#[test]
fn seeds_hold() {
    let (first, count) =
        (crate::number("SEED").unwrap_or(1), crate::number("SEEDS").unwrap_or(300).div_ceil(3));
    let bad: Vec<_> = (first..first + count).filter_map(|seed| run(seed).err()).collect();
    assert!(bad.is_empty(), "{} of {count} seeds fail: {bad:#?}", bad.len());
    assert_eq!(run(first), run(first), "the same seed is the same run");
}

#[tokio::test(start_paused = true)]
async fn a_check_during_a_claim_does_not_outlast_the_claim() {
    let mut world = World::new(1);
    world.brokers.iter_mut().for_each(|(_, tasks)| tasks.abort_all());
    world.shared.bucket.weather.lock().unwrap().is_instant = true;
    let tier = &world.brokers[0].0.tier;
    let former = tier.claim(None, "cluster", "old.1.a.9").await.unwrap();
    world.shared.bucket.create("vltava/heartbeat", "old.1.a.9 500".into()).await.unwrap();

    let token = "new.2.b.9";
    let mut committed = Delta::new(&Image::default());
    committed.replay(&TierRecord::Owner(token.into()).into(), 0).unwrap();
    let tiers = committed.image().tiers();
    assert!(
        tier.check_owner(tiers)
            .await
            .unwrap_err()
            .to_string()
            .contains("lacks this cluster's object")
    );

    tier.claim(former.as_ref(), "cluster", token).await.unwrap();
    assert_eq!(tier.check_owner(tiers).await, Ok(()));
}
