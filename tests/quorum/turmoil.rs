//! Whole quorum nodes (openraft and tonic) on a simulated network and simulated disks: seeded
//! cuts, one-way cuts, lost messages, kills, power cuts and a lost disk. Safety throughout: what is committed
//! never changes, the same position is the same image on every node, one leader an epoch, nothing
//! acknowledged is lost. Then everything is healed, and progress is demanded.
//!
//! A failing seed runs alone with `TURMOIL_SEED=n cargo test --test quorum turmoil::`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::{Server, server::Connected};
use turmoil::net::{TcpListener, TcpStream};
use vltava_app::{
    base::{NodeId, Uuid, ports::Fs as _},
    log::{FileCache, LogDir},
    metadata::{ConfigResource, Image, Record},
    net::Steps,
    quorum::{
        Connection, Dial, LogPolicy, MetadataSource, Observer, ObserverSettings, Quorum,
        QuorumSettings, QuorumTimeouts, Voter,
    },
    testing::{
        clock::{Seeded, SimClock},
        fs::SimFs,
    },
};

const SEEDS: u64 = 20;
const VOTERS: i32 = 3;
const OBSERVER: i32 = 9;
const PORT: u16 = 9093;
const TICK: Duration = Duration::from_millis(5);
/// Faults go on for so long.
const UNREST: Duration = Duration::from_secs(20);
/// And then everything must work within this.
const RECOVERY: Duration = Duration::from_secs(30);

fn name(id: i32) -> String {
    format!("n{id}")
}

fn timeouts() -> QuorumTimeouts {
    QuorumTimeouts::default()
}

/// A simulated machine whose process was killed says nothing; a real one refuses connections.
#[derive(Debug)]
struct TurmoilDial(Refusing);

/// The names of those machines.
type Refusing = Arc<Mutex<BTreeSet<String>>>;

impl Dial for TurmoilDial {
    fn dial(
        &self,
        authority: String,
        _: Steps,
    ) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let refusing = Arc::clone(&self.0);
        Box::pin(async move {
            let host = authority.split(':').next().unwrap_or_default();
            if refusing.lock().unwrap().contains(host) {
                tokio::time::sleep(Duration::from_millis(10)).await;
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let stream = TcpStream::connect(authority).await?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }
}

struct Accepted(TcpStream);

impl Connected for Accepted {
    type ConnectInfo = ();
    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// What all nodes together have shown.
#[derive(Default)]
struct History {
    /// The image at each position that anybody applied, and the epoch of its entry.
    applied: BTreeMap<i64, (i32, Arc<Image>)>,
    /// Who led, by epoch.
    leaders: BTreeMap<i32, NodeId>,
    /// Records whose commit was confirmed.
    acknowledged: Vec<String>,
    /// How far each node is.
    reached: BTreeMap<i32, i64>,
    proposed: u64,
    /// Records that were refused.
    refused: Vec<String>,
    /// How often the observer lost the leader.
    lost: u32,
}

type Shared = Arc<Mutex<History>>;

fn value(image: &Image, key: &str) -> Option<Arc<str>> {
    image.configs().value(&ConfigResource::topic("t"), key).map(Arc::from)
}

impl History {
    fn apply(&mut self, node: i32, image: &Arc<Image>) {
        let at = image.position;
        if at.offset >= 0 {
            let known =
                self.applied.entry(at.offset).or_insert_with(|| (at.epoch, Arc::clone(image)));
            assert_eq!(known.0, at.epoch, "node {node}: another entry at offset {}", at.offset);
            assert!(*known.1 == **image, "node {node}: another image at offset {}", at.offset);
        }
        self.reached.insert(node, at.offset);
    }

    fn on_reply(&mut self, key: String, committed: bool) {
        match committed {
            true => self.acknowledged.push(key),
            false => self.refused.push(key),
        }
    }

    fn lead(&mut self, epoch: i32, leader: NodeId) {
        let known = *self.leaders.entry(epoch).or_insert(leader);
        assert_eq!(known, leader, "two leaders in epoch {epoch}");
    }
}

/// What stays of a node when its process ends.
struct NodeState {
    fs: Mutex<SimFs>,
    history: Shared,
    refusing: Refusing,
    work: Work,
}

/// What leaders do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Propose,
    /// Propose and hand over at once.
    HandOver,
    Nothing,
}

fn directory(id: i32) -> Uuid {
    Uuid([id as u8 + 100; 16])
}

fn voters() -> Vec<Voter> {
    let voter = |id| Voter { id: NodeId(id), directory_id: Uuid::ZERO, host: name(id), port: PORT };
    (1..=VOTERS).map(voter).collect()
}

fn open(home: &NodeState) -> Arc<LogDir> {
    let fs = Arc::new(home.fs.lock().unwrap().clone());
    LogDir::open(fs, Path::new("/data"), Arc::new(FileCache::new(64))).unwrap().0
}

async fn serve(quorum: &Quorum) -> turmoil::Result {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    let incoming = futures::stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.map(|(stream, _)| Accepted(stream));
        Some((accepted, listener))
    });
    let routes = quorum.routes();
    tokio::spawn(async move {
        let server = Server::builder()
            .http2_keepalive_interval(Some(Duration::from_secs(2)))
            .http2_keepalive_timeout(Some(Duration::from_secs(2)))
            .add_routes(routes);
        server.serve_with_incoming(incoming).await.unwrap();
    });
    Ok(())
}

/// Proposes whenever it leads; what is confirmed is noted.
async fn propose(id: i32, quorum: Arc<Quorum>, history: Shared, work: Work) {
    let mut leadership = quorum.leadership();
    loop {
        let Ok(led) = leadership.wait_for(|l| l.is_self).await.map(|l| *l) else { return };
        history.lock().unwrap().lead(led.epoch, NodeId(id));
        let key = {
            let mut history = history.lock().unwrap();
            history.proposed += 1;
            history.proposed.to_string()
        };
        let records = [Record::Config {
            resource: ConfigResource::topic("t"),
            key: key.clone(),
            value: Some(id.to_string()),
        }];
        let leaves = async {
            if work == Work::HandOver {
                quorum.hand_over().await;
            }
        };
        let (committed, ()) = tokio::join!(quorum.propose(led.epoch, &records), leaves);
        history.lock().unwrap().on_reply(key, committed.is_ok());
        tokio::time::sleep(Duration::from_millis(40)).await;
    }
}

async fn follow(id: i32, source: &dyn MetadataSource, history: &Shared) -> turmoil::Result {
    let mut subscription = source.subscribe();
    history.lock().unwrap().apply(id, &subscription.image);
    while let Some(update) = subscription.updates.recv().await {
        history.lock().unwrap().apply(id, &update.image);
    }
    Err(format!("node {id} has ended").into())
}

async fn voter(id: i32, home: Arc<NodeState>) -> turmoil::Result {
    let settings = QuorumSettings {
        cluster_id: "cluster".into(),
        node_id: NodeId(id),
        directory_id: directory(id),
        voters: voters(),
        dynamic: None,
        listener_name: "CONTROLLER".into(),
        timeouts: match home.work {
            Work::Nothing => QuorumTimeouts { fetch: timeouts().fetch * 3 / 2, ..timeouts() },
            Work::Propose | Work::HandOver => timeouts(),
        },
        log: LogPolicy {
            checkpoint_bytes: 20_000,
            entries_kept: 20,
            own_thread: false,
            ..LogPolicy::default()
        },
        dial: Arc::new(TurmoilDial(Arc::clone(&home.refusing))),
    };
    let quorum = Quorum::start(0, settings, open(&home), Arc::new(SimClock::new(1)));
    let quorum = Arc::new(quorum.await?);
    serve(&quorum).await?;
    if home.work != Work::Nothing {
        tokio::spawn(propose(id, Arc::clone(&quorum), Arc::clone(&home.history), home.work));
    }
    follow(id, &*quorum, &home.history).await
}

async fn observer(home: Arc<NodeState>) -> turmoil::Result {
    let observer = Observer::start(ObserverSettings {
        cluster_id: "cluster".into(),
        node_id: NodeId(OBSERVER),
        directory_id: directory(OBSERVER),
        voters: voters(),
        bootstrap: Vec::new(),
        dir: None,
        dial: Arc::new(TurmoilDial(Arc::clone(&home.refusing))),
        timeouts: timeouts(),
    })?;
    let (mut leadership, history) = (observer.leadership(), Arc::clone(&home.history));
    tokio::spawn(async move {
        while leadership.wait_for(|l| l.leader.is_some()).await.is_ok()
            && leadership.wait_for(|l| l.leader.is_none()).await.is_ok()
        {
            history.lock().unwrap().lost += 1;
        }
    });
    follow(OBSERVER, &observer, &home.history).await
}

struct Storm {
    seeded: Seeded,
    homes: BTreeMap<i32, Arc<NodeState>>,
    down: Vec<i32>,
    refusing: Refusing,
    lost_disk: bool,
}

impl Storm {
    /// Two voters; often the first is the last that led.
    fn pair(&mut self) -> (i32, i32) {
        let led = self.homes[&1].history.lock().unwrap().leaders.values().next_back().copied();
        let any = 1 + self.seeded.below(VOTERS as usize) as i32;
        let a = led.filter(|_| self.seeded.one_in(2)).map_or(any, |id| id.0);
        let b = 1 + (a + self.seeded.below(VOTERS as usize - 1) as i32) % VOTERS;
        (a, b)
    }

    fn strike(&mut self, sim: &mut turmoil::Sim<'_>) {
        let (a, b) = self.pair();
        match self.seeded.below(11) {
            0 => sim.partition(name(a), name(b)),
            1 => sim.partition_oneway(name(a), name(b)),
            2 => {
                for other in (1..=VOTERS).filter(|other| *other != a) {
                    sim.partition(name(a), name(other));
                }
            }
            3 => sim.partition(name(OBSERVER), name(a)),
            4 | 5 => self.fell(sim, a),
            6 | 7 => self.raise(sim),
            8 => sim.set_fail_rate(0.002),
            9 if !self.lost_disk => self.lose_disk(sim, a),
            _ => self.repair(sim),
        }
    }

    /// Ends a node's process: by kill -9 or by a power cut.
    fn fell(&mut self, sim: &mut turmoil::Sim<'_>, id: i32) {
        if self.down.contains(&id) {
            return;
        }
        match self.seeded.one_in(2) {
            true => {
                sim.crash(name(id));
                let mut fs = self.homes[&id].fs.lock().unwrap();
                let left = fs.crash();
                *fs = left;
                self.down.push(id);
            }
            false => self.kill(sim, id),
        }
    }

    /// A node's process ends, and it comes back with an empty disk. Once only: a majority that forgets
    /// what it confirmed is beyond help.
    fn lose_disk(&mut self, sim: &mut turmoil::Sim<'_>, id: i32) {
        if self.down.contains(&id) {
            return;
        }
        self.lost_disk = true;
        self.kill(sim, id);
        *self.homes[&id].fs.lock().unwrap() = disk(self.seeded.u64());
    }

    fn kill(&mut self, sim: &mut turmoil::Sim<'_>, id: i32) {
        self.refusing.lock().unwrap().insert(name(id));
        sim.crash(name(id));
        let mut fs = self.homes[&id].fs.lock().unwrap();
        let left = fs.killed();
        *fs = left;
        self.down.push(id);
    }

    fn raise(&mut self, sim: &mut turmoil::Sim<'_>) {
        if let Some(id) = self.down.pop() {
            self.refusing.lock().unwrap().remove(&name(id));
            sim.bounce(name(id));
        }
    }

    fn repair(&mut self, sim: &mut turmoil::Sim<'_>) {
        sim.set_fail_rate(0.0);
        let all: Vec<_> = (1..=VOTERS).chain([OBSERVER]).collect();
        for (n, a) in all.iter().enumerate() {
            for b in &all[n + 1..] {
                sim.repair(name(*a), name(*b));
            }
        }
    }
}

/// An empty disk.
fn disk(seed: u64) -> SimFs {
    let fs = SimFs::new(seed);
    fs.create_dir_all(Path::new("/data")).unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    fs
}

fn run(sim: &mut turmoil::Sim<'_>, time: Duration) {
    let until = sim.elapsed() + time;
    while sim.elapsed() < until {
        sim.step().unwrap();
    }
}

fn world(seed: u64, work: Work) -> (turmoil::Sim<'static>, Storm, Shared) {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).tick_duration(TICK).simulation_duration(Duration::from_secs(600));
    builder.min_message_latency(Duration::from_millis(1));
    builder.max_message_latency(Duration::from_millis(30));
    builder.repair_rate(0.5).tcp_capacity(100_000);
    let mut sim = builder.build();
    let history = Shared::default();
    let mut storm = Storm {
        seeded: Seeded::new(seed),
        homes: BTreeMap::new(),
        down: Vec::new(),
        refusing: Refusing::default(),
        lost_disk: false,
    };
    let refusing = Arc::clone(&storm.refusing);
    for id in 1..=VOTERS {
        let fs = disk(seed * 100 + id as u64);
        let refusing = Arc::clone(&refusing);
        let home = NodeState { fs: Mutex::new(fs), history: Arc::clone(&history), refusing, work };
        let home = Arc::new(home);
        storm.homes.insert(id, Arc::clone(&home));
        sim.host(name(id), move || voter(id, Arc::clone(&home)));
    }
    let fs = Mutex::new(SimFs::new(seed));
    let refusing = Arc::clone(&refusing);
    let home = Arc::new(NodeState { fs, history: Arc::clone(&history), refusing, work });
    sim.host(name(OBSERVER), move || observer(Arc::clone(&home)));
    (sim, storm, history)
}

fn one_seed(seed: u64) {
    let (mut sim, mut storm, history) = world(seed, Work::Propose);
    run(&mut sim, Duration::from_secs(3));
    while sim.elapsed() < UNREST {
        storm.strike(&mut sim);
        let pause = 20 + storm.seeded.below(900) as u64;
        run(&mut sim, Duration::from_millis(pause));
    }
    storm.repair(&mut sim);
    while !storm.down.is_empty() {
        storm.raise(&mut sim);
    }
    let healed = sim.elapsed();
    let (committed, acknowledged) = {
        let history = history.lock().unwrap();
        let last = history.applied.keys().next_back().copied().unwrap_or(-1);
        (last, history.acknowledged.len())
    };
    loop {
        run(&mut sim, Duration::from_millis(100));
        let history = history.lock().unwrap();
        let all = history.reached.len() == VOTERS as usize + 1
            && history.reached.values().all(|at| *at > committed);
        if all && history.acknowledged.len() > acknowledged + 5 {
            break;
        }
        let took = sim.elapsed() - healed;
        assert!(took < RECOVERY, "no progress {took:?} after healing: {:?}", history.reached);
    }
    let acknowledged = history.lock().unwrap().acknowledged.clone();
    run(&mut sim, Duration::from_secs(1));
    let history = history.lock().unwrap();
    let (_, last) = history.applied.values().next_back().unwrap();
    for key in &acknowledged {
        assert!(value(last, key).is_some(), "the acknowledged record {key} is lost");
    }
    println!(
        "seed {seed}: {} epochs led, {} records acknowledged of {}, healed in {:?}",
        history.leaders.len(),
        history.acknowledged.len(),
        history.proposed,
        sim.elapsed() - healed
    );
}

/// A broken connection to a leader whose address then refuses others is enough: nobody waits for the
/// election timeout, whoever led or called whom before.
#[test]
fn a_killed_leader_is_succeeded_before_any_timeout() {
    for seed in 1..=3 {
        let (mut sim, mut storm, history) = world(seed, Work::Propose);
        run(&mut sim, Duration::from_secs(4));
        for kill in 0..3 {
            let led = history.lock().unwrap().leaders.values().next_back().copied();
            let leader = led.expect("somebody leads").0;
            storm.kill(&mut sim, leader);
            let before = history.lock().unwrap().acknowledged.len();
            let killed = sim.elapsed();
            while history.lock().unwrap().acknowledged.len() == before {
                run(&mut sim, TICK);
                let took = sim.elapsed() - killed;
                let limit = Duration::from_millis(700);
                assert!(took < limit, "seed {seed}, kill {kill} of {leader}: nobody leads");
            }
            println!("seed {seed}, kill {kill} of {leader}: {:?}", sim.elapsed() - killed);
            storm.raise(&mut sim);
            run(&mut sim, Duration::from_secs(2));
        }
    }
}

/// Over 300 ms, a packet that is lost twice holds up its connection for 2 s.
#[test]
fn retransmissions_over_a_long_distance_replace_no_leader() {
    let (mut sim, _storm, history) = world(1, Work::Propose);
    let links = || (1..=VOTERS).flat_map(|a| (1..a).map(move |b| (name(a), name(b))));
    links().for_each(|(a, b)| sim.set_link_latency(a, b, Duration::from_millis(150)));
    run(&mut sim, Duration::from_secs(20));
    let state = || {
        let history = history.lock().unwrap();
        ((history.leaders.clone(), history.refused.len()), history.acknowledged.len())
    };

    for _ in 0..3 {
        let (before, acknowledged) = state();
        links().for_each(|(a, b)| sim.hold(a, b));
        run(&mut sim, Duration::from_secs(2));
        links().for_each(|(a, b)| sim.release(a, b));
        run(&mut sim, Duration::from_secs(5));

        assert_eq!(state().0, before);
        assert!(state().1 > acknowledged);
    }
}

#[test]
fn a_new_quorum_elects_a_leader_before_any_timeout() {
    let took = |seed| {
        let (mut sim, _storm, history) = world(seed, Work::Propose);
        while history.lock().unwrap().leaders.is_empty() {
            run(&mut sim, TICK);
        }
        sim.elapsed()
    };

    let mut times: Vec<_> = (1..=7).map(took).collect();
    times.sort_unstable();
    // The median, as the votes may be split again.
    assert!(times[3] < timeouts().election * 3 / 4, "{times:?}");
}

/// Also where nothing is committed, and observers report more often than they are notified.
#[test]
fn an_idle_quorum_keeps_its_observers() {
    let (mut sim, _storm, history) = world(1, Work::Nothing);
    run(&mut sim, Duration::from_secs(15));
    let history = history.lock().unwrap();
    assert!(history.reached.get(&OBSERVER).is_some_and(|at| *at >= 0), "it follows");
    assert_eq!(history.lost, 0, "the observer lost sight of the leader");
}

/// Its followers have its last proposal: their new leader commits it, and the requester learns so.
#[test]
fn a_leader_that_hands_over_knows_what_became_of_its_proposals() {
    let (mut sim, _storm, history) = world(1, Work::HandOver);
    run(&mut sim, Duration::from_secs(10));
    let history = history.lock().unwrap();
    let (_, last) = history.applied.values().next_back().unwrap();
    let committed: Vec<_> = history.refused.iter().filter(|k| value(last, k).is_some()).collect();
    assert!(history.leaders.len() > 10 && history.acknowledged.len() > 10, "leaders change");
    assert!(committed.is_empty(), "refused, but committed: {committed:?}");
}

#[test]
fn committed_metadata_outlives_every_storm() {
    match std::env::var("TURMOIL_SEED").ok().and_then(|s| s.parse().ok()) {
        Some(seed) => one_seed(seed),
        None => {
            let number =
                |name, default| std::env::var(name).map_or(default, |n| n.parse().unwrap());
            let first: u64 = number("SEED", 1);
            (first..first + number("STORMS", SEEDS)).for_each(|seed| {
                println!("seed {seed}");
                one_seed(seed);
            })
        }
    }
}
