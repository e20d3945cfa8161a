//! `vltava balance` and `vltava decommission`.

use std::{
    fs,
    io::Write as _,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use vltava_app::{base::ports::Fs as _, os::OsFs};

use super::{assert_fails, assert_has, entries, placement, tool, write};
use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, requests};

fn replicas_on(node: &Node, broker: i32) -> usize {
    placement(node, "t").iter().filter(|(_, replicas)| replicas.contains(&broker)).count()
}

/// Settings under which the internal topics need only so many brokers.
pub(super) fn internal_factor(factor: i16) -> String {
    let topics = ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"];
    let min_isr = topics[1..].iter().map(|topic| format!("{topic}.min.isr=1\n"));
    let factors = topics.iter().map(|topic| format!("{topic}.replication.factor={factor}\n"));
    factors.chain(min_isr).collect()
}

fn add(cluster: &mut Cluster, id: i32, settings: &str) {
    cluster.add(id, Roles::Broker, settings).await_listening();
    cluster.await_brokers();
}

#[test]
fn a_new_broker_gets_its_share_and_is_decommissioned_across_a_controller_failover() {
    let mut cluster = Cluster::of(3, "");
    cluster.create("t", 20);
    write(&cluster, "t", 20, 0..8000);
    assert_fails(tool(cluster.node(1), "decommission 9"), "no such node");
    assert_fails(tool(cluster.node(1), "decommission 3"), "static quorum");
    add(&mut cluster, 4, "");
    eventually("doctor reports it", || {
        tool(cluster.node(1), "doctor").is_err_and(|text| text.contains("not balanced: broker 4"))
    });
    assert!(tool(cluster.node(1), "balance plan").unwrap().contains("15 move(s)"));
    assert_eq!(replicas_on(cluster.node(1), 4), 0);

    let done = tool(cluster.node(1), "balance run").unwrap();
    assert!(done.contains("The cluster is balanced.\n"), "{done}");
    assert_eq!([1, 2, 3, 4].map(|id| replicas_on(cluster.node(1), id)), [15; 4]);
    assert!(tool(cluster.node(1), "balance run").unwrap().contains("nothing to move"));

    tool(cluster.node(1), "decommission 4 --no-wait --throttle 400K").unwrap();
    let active = cluster.active();
    cluster.nodes[active].kill_and_restart();
    let output = tool(cluster.node(4), "decommission 4").unwrap();
    assert!(
        output.contains("Node 4 is decommissioned. Stop its process; its disks are no"),
        "{output}"
    );
    eventually("it is gone", || cluster.node(1).metadata().unwrap().brokers.len() == 3);
    assert_eq!([1, 2, 3, 4].map(|id| replicas_on(cluster.node(1), id)), [20, 20, 20, 0]);
    cluster.node(4).await_log("Not registering again");
    assert!(!cluster.node(4).log().contains("another process has its node.id"));
    cluster.nodes.pop();
    assert_has(&cluster, "t", 20, 8000);
}

#[test]
fn moves_are_throttled_visible_and_reverted_but_manual_ones_are_left_alone() {
    let mut cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    cluster.create("t", 4);
    write(&cluster, "t", 4, 0..16_000);
    assert_fails(tool(cluster.node(2), "decommission 2"), "last broker");
    add(&mut cluster, 3, "");
    let listed = |cluster: &Cluster| tool(cluster.node(2), "reassign-partitions --list").unwrap();
    tool(cluster.node(2), "balance run --no-wait --throttle 100K").unwrap();
    eventually("Kafka's tool sees them", || listed(&cluster).contains("adding: 3"));
    assert!(tool(cluster.node(2), "balance status").unwrap().contains("2 move(s)"));
    tool(cluster.node(2), "balance cancel").unwrap();
    eventually("they are reverted", || replicas_on(cluster.node(2), 3) == 0);

    let began = Instant::now();
    tool(cluster.node(2), "balance run --throttle 2M").unwrap();
    // 8 MiB, of which the first fetch and the last are not delayed.
    assert!(began.elapsed() > Duration::from_secs(2), "{:?}", began.elapsed());
    assert_eq!(replicas_on(cluster.node(2), 3), 2);
    assert!(
        !tool(cluster.node(2), "configs --describe --entity-type brokers")
            .unwrap()
            .contains("throttled")
    );

    cluster.node(2).make(&requests::place("wide", &[&[2, 3]]));
    assert_fails(tool(cluster.node(2), "decommission 3"), "too few brokers");
    add(&mut cluster, 4, "");
    cluster.node(4).freeze();
    let file = cluster.node(2).dir.join("manual.json");
    fs::write(
        &file,
        r#"{"version":1,"partitions":[{"topic":"wide","partition":0,"replicas":[2,4]}]}"#,
    )
    .unwrap();
    tool(
        cluster.node(2),
        &format!("reassign-partitions --execute --reassignment-json-file {}", file.display()),
    )
    .unwrap();
    assert!(tool(cluster.node(2), "balance cancel").unwrap().contains("No run to cancel"));
    assert!(listed(&cluster).contains("wide-0"));
    cluster.node(4).thaw();
    assert_has(&cluster, "t", 4, 16_000);
}

#[test]
fn a_new_disk_gets_its_share() {
    let mut cluster = Cluster::of(1, "");
    cluster.create("t", 8);
    write(&cluster, "t", 8, 0..16_000);
    let settings = cluster.settings("log.dirs=DIR/data,DIR/new\n");
    let node = cluster.node_mut(1);
    node.stop();
    node.configure(&settings);
    node.format(CLUSTER_ID, &["-g"]);
    node.restart();
    tool(node, "balance run").unwrap();
    let moved = |node: &Node| {
        entries(node, "new").iter().filter(|e| e.starts_with("t-") && e.len() == 3).count()
    };
    eventually("half of them are there", || moved(node) == 4);
    assert_has(&cluster, "t", 8, 16_000);
}

#[test]
fn auto_mode_replaces_the_replicas_of_a_dead_broker() {
    let mut cluster =
        Cluster::with(&[Roles::Both, Roles::Broker, Roles::Broker, Roles::Broker], "");
    cluster.create("t", 8);
    write(&cluster, "t", 8, 0..800);
    cluster.node(1).make(&requests::place("sole", &[&[4]]));
    let keys = [
        ("vltava.balancer.mode", Some("auto")),
        ("vltava.balancer.dead.broker.ms", Some("1000")),
        ("vltava.balancer.throttle.bytes.per.second", Some("10000000")),
    ];
    assert_eq!(cluster.node(1).alter((requests::BROKER, ""), &keys).error_message, None);
    cluster.node_mut(4).kill();
    eventually("its replicas are elsewhere", || replicas_on(cluster.node(1), 4) == 0);
    assert_eq!([1, 2, 3].map(|id| replicas_on(cluster.node(1), id)), [8; 3]);
    assert_fails(tool(cluster.node(1), "doctor"), "topic sole: 1 of 1 partitions are offline");
    let blocked = tool(cluster.node(1), "decommission 4 --no-wait").unwrap();
    assert!(blocked.contains("sole-0 has no leader"), "{blocked}");
    tool(cluster.node(1), "decommission 4 --cancel").unwrap();
    let warned = tool(cluster.node(1), "cluster unregister --id 4").unwrap();
    assert!(warned.contains("only in-sync replica of 1 partition(s), such as sole-0"), "{warned}");
    assert_has(&cluster, "t", 8, 800);
}

#[test]
fn the_active_controller_is_decommissioned_as_a_voter_and_kept_out() {
    let mut cluster = Cluster::of(3, &internal_factor(2));
    let server = cluster.node(1).address();
    let upgrade = format!("features --bootstrap-server {server} upgrade --feature kraft.version=1");
    eventually("all controllers are registered", || super::vltava(&upgrade).is_ok());
    cluster.node(1).make(&requests::create("t", 6, 2));
    write(&cluster, "t", 6, 0..600);
    let at = cluster.active();
    let (id, other) = (cluster.nodes[at].id, (at + 1) % 3);
    tool(&cluster.nodes[at], &format!("decommission {id}")).unwrap();
    let line = format!(
        "metadata-quorum --bootstrap-server {} describe --status",
        cluster.nodes[other].address()
    );
    let status = super::vltava(&line).unwrap();
    let voters = status.lines().find(|line| line.starts_with("CurrentVoters")).unwrap();
    assert_eq!(voters.matches("\"id\"").count(), 2, "{status}");
    cluster.nodes[at].kill();
    cluster.nodes[at].start();
    cluster.nodes[at].await_log("was decommissioned");
    cluster.nodes.remove(at);
    assert_has(&cluster, "t", 6, 600);
}

/// A small file system for the log directory `small/data` of a node.
pub(crate) struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(node: &Node) -> Option<Self> {
        Self::of_size(node, 100)
    }

    pub(crate) fn of_size(node: &Node, mib: u64) -> Option<Self> {
        let root = node.dir.join("small");
        fs::create_dir(&root).unwrap();
        let size = format!("size={mib}m");
        let options = ["-t", "tmpfs", "-o", size.as_str(), "tmpfs"];
        if !Command::new("mount").args(options).arg(&root).status().is_ok_and(|s| s.success()) {
            crate::harness::cannot_run("needs permission to mount a tmpfs");
            return None;
        }
        Some(Self(root))
    }

    pub(crate) fn free_mib(&self) -> u64 {
        OsFs.space(&self.0).unwrap().usable >> 20
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn a_drain_does_not_fill_a_disk_that_shrinks_meanwhile_even_without_a_controller() {
    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Broker, Roles::Broker]);
    let Some(disk) = Tmpfs::mount(cluster.node(3)) else { return };
    let settings = cluster.settings(&format!(
        "log.dirs=DIR/small/a,DIR/small/b\nlog.segment.delete.delay.ms=0\n{}",
        internal_factor(1)
    ));
    for node in &mut cluster.nodes {
        node.configure(&settings);
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.await_brokers();
    cluster.node(2).make(&requests::place("t", &[&[2][..]; 4]));
    write(&cluster, "t", 4, 0..30_000);
    let send = |line: &str| tool(cluster.node(2), line).unwrap_or_else(|text| text);
    eventually("the sizes are reported", || send("balance status").contains(" 29."));
    let filler = disk.0.join("filler");
    fs::write(&filler, vec![1; 65 << 20]).unwrap();
    // Broker 2 reports the host's disk, which can be equally full.
    let is_filled = |row: &str| row.starts_with("3 ") && row.contains(" 66 %");
    eventually("the filler is reported", || send("balance status").lines().any(is_filled));
    assert_fails(tool(cluster.node(2), "decommission 2"), "no log directory that could take it");

    fs::remove_file(&filler).unwrap();
    eventually("it starts", || send("decommission 2 --no-wait --throttle 2M").contains("left"));
    eventually("it copies", || disk.free_mib() < 99);
    cluster.node(1).freeze();
    let mut file = fs::File::create(&filler).unwrap();
    while disk.free_mib() > 11 {
        file.write_all(&vec![1; 1 << 20]).unwrap();
    }
    drop(file);
    cluster.node(3).await_log("Pausing the balancer's moves");
    assert!(disk.free_mib() >= 4, "{} MiB", disk.free_mib());
    cluster.node(1).thaw();
    eventually("the blocker is named", || {
        send("balance status").contains("was reverted: it would")
    });

    fs::remove_file(&filler).unwrap();
    assert!(send("decommission 2 --throttle 100M").contains("Node 2 is decommissioned"));
    cluster.nodes.remove(1);
    assert_has(&cluster, "t", 4, 30_000);
}

#[test]
fn the_replicas_of_a_failed_log_directory_are_rebuilt_and_survive_its_return() {
    let mut cluster = Cluster::with(
        &[Roles::Controller, Roles::Broker, Roles::Broker],
        "log.dirs=DIR/data,DIR/b\nmetadata.log.dir=DIR/data\n",
    );
    cluster.node(2).make(&requests::create("t", 4, 2));
    write(&cluster, "t", 4, 0..400);
    let in_sync = |node: &Node| {
        let topics = node.metadata().unwrap().topics;
        topics.iter().flat_map(|t| &t.partitions).filter(|p| p.isr_nodes.len() == 2).count()
    };
    // Broker 3 loses it while it runs, and broker 2 while it is stopped.
    for (id, other) in [(3, 2), (2, 3)] {
        let node = cluster.node_mut(id);
        if id == 2 {
            node.stop();
        }
        fs::rename(node.dir.join("b"), node.dir.join("away")).unwrap();
        fs::write(node.dir.join("b"), "").unwrap();
        if id == 2 {
            node.restart();
            cluster.await_brokers();
        }
        let node = cluster.node(other);
        eventually("doctor reports it", || {
            tool(node, "doctor").is_err_and(|text| text.contains("in a failed log directory or"))
        });
        assert!(tool(node, "balance run").unwrap().contains("The cluster is balanced.\n"));
        eventually("all replicas are in sync", || in_sync(node) == 4);

        let dir = cluster.node(id).dir.join("b");
        let offline = format!("log directory {} of broker {id} is offline", dir.display());
        let error = tool(node, "doctor").unwrap_err();
        assert!(error.contains(&offline), "{error}");
    }
    write(&cluster, "t", 4, 400..800);
    let node = cluster.node_mut(3);
    node.stop();
    fs::remove_file(node.dir.join("b")).unwrap();
    fs::rename(node.dir.join("away"), node.dir.join("b")).unwrap();
    node.restart();
    eventually("it is in sync again", || in_sync(cluster.node(2)) == 4);
    cluster.node_mut(2).stop();
    cluster.nodes.remove(1);
    assert_has(&cluster, "t", 4, 800);
}

#[test]
fn brokers_without_a_rack_beside_others_with_one_are_reported() {
    let mut cluster = Cluster::of(1, "");
    add(&mut cluster, 2, "broker.rack=a\n");
    let warning = "does not spread replicas over racks: broker.rack is not set on 1";
    assert!(tool(cluster.node(1), "balance plan").unwrap().contains(warning));
    assert_fails(tool(cluster.node(1), "doctor"), warning);
}

#[test]
fn a_broker_is_not_decommissioned_if_groups_could_not_start_without_it() {
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    let cause = "__consumer_offsets does not exist yet, and could not be created with 1 broker(s)";
    assert_fails(tool(cluster.node(1), "decommission 2"), cause);
}
