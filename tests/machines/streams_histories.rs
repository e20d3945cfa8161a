//! Random histories of streams groups (KIP-1071): application threads that come, go, die and return, a
//! log that refuses, a high watermark that lags, reloads. No task is ever processed twice, no process
//! has one twice, and once things calm down every task is processed, and its state followed elsewhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::group_world::World;
use vltava_app::{
    base::{ErrorCode, NodeId, Uuid},
    config::keys::streams_groups::StreamsConfig,
    coordinator::{
        Client, Settings,
        group::{
            calls::{Call, Reply},
            streams::{
                calls::{StreamsHeartbeatCall, StreamsHeartbeatReply, TaskOffsets},
                records::{TaskSets, Tasks},
                topology::{InternalTopic, Subtopology, Topology},
            },
        },
        runtime::calls::Token,
    },
    metadata::{PartitionRegistration, Record as Metadata, record::Partition},
};

struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % sides
    }
}

const PARTITIONS: i32 = 4;

/// Records of a task's state.
const STATE: i64 = 100;

/// Reads `in` and writes a repartition topic, whose reader keeps state.
fn topology() -> Topology {
    let topic = |name: &str| InternalTopic { name: name.into(), ..InternalTopic::default() };
    let first = Subtopology {
        id: "0".into(),
        sources: vec!["in".into()],
        sinks: vec!["r".into()],
        ..Subtopology::default()
    };
    let second = Subtopology {
        id: "1".into(),
        changelogs: vec![topic("c")],
        repartitions: vec![topic("r")],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

/// A thread that follows the protocol.
#[derive(Default)]
struct Agent {
    id: String,
    lives: usize,
    process: String,
    instance: Option<Arc<str>>,
    /// 0 while it is not in.
    epoch: i32,
    in_group: bool,
    /// What it uses.
    owned: TaskSets,
    /// What the coordinator last said it may use.
    may_use: TaskSets,
    /// Who serves queries for which partitions, and the epoch of that; as received.
    endpoints: Endpoints,
    endpoint_epoch: i32,
    waits: Option<Token>,
}

/// Partitions of `in` and of `r` that are processed at each port.
type Endpoints = BTreeMap<u16, BTreeSet<(Arc<str>, i32)>>;

struct History {
    world: World,
    agents: Vec<Agent>,
    topology: Arc<Topology>,
    /// How far each process has copied the state of tasks.
    copied: BTreeMap<String, TaskOffsets>,
    seed: u64,
}

fn each(tasks: &Tasks) -> impl Iterator<Item = (Arc<str>, i32)> {
    tasks.iter().flat_map(|(id, ps)| ps.iter().map(move |p| (id.clone(), *p)))
}

impl History {
    fn new(seed: u64) -> Self {
        let streams = StreamsConfig {
            assignment_interval_ms: if seed.is_multiple_of(2) { 0 } else { 1_000 },
            initial_rebalance_delay_ms: if seed.is_multiple_of(3) { 0 } else { 3_000 },
            num_standby_replicas: i32::from(!seed.is_multiple_of(4)),
            num_warmup_replicas: if seed.is_multiple_of(5) { 0 } else { 2 },
            acceptable_recovery_lag: 10,
            ..StreamsConfig::default()
        };
        let agent = |n: usize| Agent {
            id: format!("m{n}-0"),
            process: format!("p{}", n / 2),
            instance: n.is_multiple_of(3).then(|| format!("i{n}").into()),
            endpoint_epoch: -1,
            ..Agent::default()
        };
        let mut history = Self {
            world: World::new(Settings { streams, ..Settings::default() }),
            agents: (0..6).map(agent).collect(),
            topology: Arc::new(topology()),
            copied: BTreeMap::new(),
            seed,
        };
        history.create("in", PARTITIONS);
        history
    }

    fn create(&mut self, name: &str, count: i32) {
        if self.world.image.topics().by_name(name).is_some() {
            return;
        }
        let topic_id = Uuid([name.as_bytes()[0]; 16]);
        let state = PartitionRegistration::new(&[NodeId(1)], &[Uuid([9; 16])], &[NodeId(1)]);
        let mut records = vec![Metadata::Topic { name: name.into(), id: topic_id }];
        records.extend((0..count).map(|partition| {
            let state = state.clone();
            Metadata::Partition(Partition { topic_id, partition, state })
        }));
        self.world.metadata(&records);
    }

    fn heartbeat(&mut self, n: usize, epoch: i32) {
        let agent = &mut self.agents[n];
        let joins = epoch == 0;
        let copied = self.copied.entry(agent.process.clone()).or_default();
        for task in each(&agent.owned.active).filter(|(id, _)| **id == *"1") {
            // It is copied before it is worked on.
            copied.insert(task, STATE);
        }
        for task in each(&agent.owned.standby).chain(each(&agent.owned.warmup)) {
            let offset = copied.entry(task).or_default();
            *offset = (*offset + 40).min(STATE);
        }
        let call = StreamsHeartbeatCall {
            group: "g".into(),
            client: Client::default(),
            member_id: agent.id.as_str().into(),
            epoch,
            endpoint_epoch: agent.endpoint_epoch,
            instance_id: agent.instance.clone(),
            rack: None,
            rebalance_timeout_ms: joins.then_some(300_000),
            topology: joins.then(|| self.topology.clone()),
            process_id: joins.then(|| agent.process.as_str().into()),
            endpoint: joins.then(|| ("localhost".into(), agent.port())),
            tags: joins.then(Vec::new),
            owned: Some(if joins { TaskSets::default() } else { agent.owned.clone() }),
            offsets: Some(copied.clone()),
            end_offsets: None,
            shutdown: false,
            can_describe: true,
        };
        agent.waits = Some(self.world.tokens + 1);
        self.world.call(Call::StreamsHeartbeat(Box::new(call)));
    }

    fn act(&mut self, n: usize, dice: &mut Dice) {
        let agent = &mut self.agents[n];
        if agent.waits.is_some() {
            return;
        }
        if !agent.in_group {
            if dice.roll(3) == 0 {
                self.heartbeat(n, 0);
            }
            return;
        }
        match dice.roll(40) {
            0 => {
                // It stops using everything, and says so; a static one may be back.
                agent.forget_tasks();
                let for_a_while = agent.instance.is_some() && dice.roll(2) == 0;
                self.heartbeat(n, if for_a_while { -2 } else { -1 });
                self.agents[n].die();
            }
            1 if agent.instance.is_none() => agent.die(),
            2 => {
                // Its disk is new.
                let process = agent.process.clone();
                self.copied.remove(&process);
            }
            _ => {
                // It takes its time to give back.
                if dice.roll(3) != 0 {
                    agent.owned = agent.may_use.clone();
                }
                let epoch = agent.epoch;
                self.heartbeat(n, epoch);
            }
        }
    }

    fn hear(&mut self) {
        for (token, reply) in std::mem::take(&mut self.world.replies) {
            let Reply::StreamsHeartbeat(reply) = reply else { continue };
            for topic in &*reply.missing {
                self.create(&topic.name, topic.partitions);
            }
            let Some(agent) = self.agents.iter_mut().find(|a| a.waits == Some(token)) else {
                continue;
            };
            agent.waits = None;
            agent.hear(*reply);
        }
        self.check();
    }

    /// Nobody processes what another does, and no process has a task twice.
    fn check(&self) {
        let mut users = BTreeMap::new();
        let mut of_process = BTreeSet::new();
        for agent in &self.agents {
            for task in each(&agent.owned.active) {
                let other = users.insert(task.clone(), &agent.id);
                let (seed, id) = (self.seed, &agent.id);
                assert_eq!(other, None, "seed {seed}: {task:?} of {id} has two users");
            }
            let owned = &agent.owned;
            let followed = each(&owned.standby).chain(each(&owned.warmup));
            for task in each(&owned.active).chain(followed) {
                let first = of_process.insert((&agent.process, task.clone()));
                assert!(first, "seed {}: {task:?} twice in {}", self.seed, agent.process);
            }
        }
    }

    fn run(&mut self, steps: usize, dice: &mut Dice) {
        for _ in 0..steps {
            let n = dice.roll(self.agents.len() as u64) as usize;
            self.act(n, dice);
            match dice.roll(60) {
                0 => self.world.refuse = Some(ErrorCode::NotEnoughReplicas),
                1 => self.world.follows = !self.world.follows,
                2 | 3 => self.world.commit_all(),
                4 => {
                    // What is not committed may be lost or not: here it is kept.
                    self.world.load();
                    self.world.commit_all();
                }
                5..=20 => self.world.advance(200),
                _ => {}
            }
            self.hear();
        }
    }

    /// Everybody follows the protocol to the letter until nothing changes.
    fn calm(&mut self) {
        self.world.follows = true;
        self.world.refuse = None;
        self.world.commit_all();
        for _ in 0..40 {
            for n in 0..self.agents.len() {
                self.hear();
                let agent = &mut self.agents[n];
                if agent.waits.take().is_some() {
                    // The reply was lost: it may have been assigned anything, and rejoins.
                    agent.forget_tasks();
                    agent.epoch = 0;
                }
                agent.owned = agent.may_use.clone();
                if agent.in_group || n < 2 {
                    let epoch = if agent.in_group { agent.epoch } else { 0 };
                    self.heartbeat(n, epoch);
                }
                self.hear();
            }
            self.world.advance(11_000);
        }
        let (mut used, mut followed) = (BTreeSet::new(), BTreeSet::new());
        for agent in &self.agents {
            used.extend(each(&agent.owned.active));
            let waits = each(&agent.owned.warmup).next();
            assert_eq!(waits, None, "seed {}: a task does not move", self.seed);
            followed.extend(each(&agent.owned.standby));
        }
        let mut at = Endpoints::new();
        for agent in self.agents.iter().filter(|a| a.in_group) {
            let reads = |(id, p): (Arc<str>, i32)| (if *id == *"0" { "in" } else { "r" }.into(), p);
            at.entry(agent.port()).or_default().extend(each(&agent.owned.active).map(reads));
        }
        for agent in self.agents.iter().filter(|a| a.in_group) {
            let (seed, id, knows) = (self.seed, &agent.id, &agent.endpoints);
            assert_eq!(*knows, at, "seed {seed}: {id} does not know who answers queries");
        }
        let of = |id: &str| (0..PARTITIONS).map(|p| (Arc::from(id), p)).collect::<BTreeSet<_>>();
        let all: BTreeSet<_> = of("0").into_iter().chain(of("1")).collect();
        let shard = self.world.shard.as_ref().unwrap();
        let group = shard.describe_streams_group("g");
        assert_eq!(used, all, "seed {}: every task has a user: {group:#?}", self.seed);
        let processes: BTreeSet<_> =
            self.agents.iter().filter(|a| a.in_group).map(|a| &a.process).collect();
        if !self.seed.is_multiple_of(4) && processes.len() > 1 {
            assert_eq!(followed, of("1"), "seed {}: {group:#?}", self.seed);
        }
        assert_eq!(shard.list(|_| true)[0].state, "Stable", "seed {}", self.seed);
    }
}

impl Agent {
    /// Where its process serves queries.
    fn port(&self) -> u16 {
        self.process[1..].parse().unwrap()
    }

    fn die(&mut self) {
        self.lives += 1;
        let stem = self.id.split('-').next().unwrap().to_owned();
        self.id = format!("{stem}-{}", self.lives);
        self.forget();
    }

    fn forget(&mut self) {
        (self.in_group, self.epoch) = (false, 0);
        self.forget_tasks();
    }

    fn forget_tasks(&mut self) {
        (self.owned, self.may_use) = (TaskSets::default(), TaskSets::default());
    }

    fn hear(&mut self, reply: StreamsHeartbeatReply) {
        match reply.error {
            ErrorCode::None if *reply.member_id != *self.id || reply.epoch < 0 => {}
            ErrorCode::None => {
                (self.in_group, self.epoch) = (true, reply.epoch);
                if let Some(may) = reply.tasks {
                    self.may_use = may;
                }
                self.endpoint_epoch = reply.endpoint_epoch;
                if let Some(told) = reply.endpoints {
                    let parts = told.into_iter().map(|e| {
                        let parts = e.active.iter();
                        let parts = parts.flat_map(|(t, ps)| ps.iter().map(|p| (t.clone(), *p)));
                        (e.endpoint.1, parts.collect())
                    });
                    self.endpoints = parts.collect();
                }
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::FencedInstanceId => self.forget(),
            // The reply is lost: it gives up everything, and requests it by joining.
            _ => {
                self.forget_tasks();
                self.epoch = 0;
            }
        }
    }
}

fn histories(seeds: std::ops::RangeInclusive<u64>) {
    for seed in seeds {
        let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut history = History::new(seed);
        history.run(600, &mut dice);
        history.calm();
    }
}

#[test]
fn no_task_has_two_users_and_in_the_end_each_has_one() {
    let seeds = std::env::var("STREAMS_SEEDS").map_or(60, |count| count.parse().unwrap());
    histories(1..=seeds);
}

/// The response to the last heartbeat of agent `n`.
fn response(history: &mut History, n: usize) -> StreamsHeartbeatReply {
    let token = history.agents[n].waits.take().unwrap();
    match history.world.replies.iter().find(|(other, _)| *other == token) {
        Some((_, Reply::StreamsHeartbeat(reply))) => StreamsHeartbeatReply::clone(reply),
        other => panic!("{other:?}"),
    }
}

/// The tasks in the response to a heartbeat of agent 1.
fn given(history: &mut History, epoch: i32) -> Option<TaskSets> {
    history.heartbeat(1, epoch);
    let reply = response(history, 1);
    assert_eq!(reply.error, ErrorCode::None);
    reply.tasks
}

/// A group in which agent 1 is alone and uses all tasks, with its epoch and those tasks.
fn with_one_member() -> (History, i32, TaskSets) {
    // This seed has no delays, standby tasks or warm-up tasks.
    let mut history = History::new(60);
    history.create("r", PARTITIONS);
    history.create("c", PARTITIONS);
    history.heartbeat(1, 0);

    let joined = response(&mut history, 1);
    let tasks = joined.tasks.unwrap();
    assert_eq!(each(&tasks.active).count(), 8);
    history.agents[1].owned = tasks.clone();
    (history, joined.epoch, tasks)
}

#[test]
fn the_first_heartbeat_after_a_load_has_the_tasks() {
    let (mut history, epoch, tasks) = with_one_member();
    assert_eq!(given(&mut history, epoch), None);

    history.world.load();
    assert_eq!(given(&mut history, epoch), Some(tasks));
    assert_eq!(given(&mut history, epoch), None, "they are repeated only once");
}

/// Lets a heartbeat of agent 1 time out on slow followers, which then catch up.
fn time_out(history: &mut History, epoch: i32) {
    history.world.follows = false;
    history.heartbeat(1, epoch);
    history.world.advance(10_000);
    assert_eq!(response(history, 1).error, ErrorCode::CoordinatorNotAvailable);

    history.world.follows = true;
    history.world.commit_all();
}

#[test]
fn tasks_are_repeated_if_the_first_heartbeat_after_a_load_times_out() {
    let (mut history, epoch, tasks) = with_one_member();
    history.world.high_watermark = 0;
    history.world.load();

    time_out(&mut history, epoch);
    assert_eq!(given(&mut history, epoch), Some(tasks));
    assert_eq!(given(&mut history, epoch), None);
}

#[test]
fn tasks_are_repeated_if_the_heartbeat_that_changed_them_times_out() {
    let (mut history, epoch, _) = with_one_member();
    history.heartbeat(2, 0);

    time_out(&mut history, epoch);
    let left = given(&mut history, epoch).expect("the member learns what it must give up");
    assert!(each(&left.active).count() < 8);
}

/// In a process of its own, as a planted bug is there for all.
#[cfg(feature = "mutants")]
#[test]
fn a_planted_bug_is_found() {
    use vltava_app::base::mutant::{Mutant, plant};
    if std::env::var_os("STREAMS_BUG").is_some() {
        plant(Some(Mutant::TwoOwners));
        return histories(1..=60);
    }
    let me = std::env::current_exe().unwrap();
    let name = "streams_histories::a_planted_bug_is_found";
    let mut child = std::process::Command::new(me);
    let ran =
        child.args(["--exact", name, "--nocapture"]).env("STREAMS_BUG", "1").output().unwrap();
    let said = String::from_utf8_lossy(&ran.stderr).into_owned();
    assert!(!ran.status.success() && said.contains("has two users"), "{said}");
}
