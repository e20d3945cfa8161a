//! `vltava balance` and `vltava decommission`.

use std::time::{Duration, Instant};

use super::{assert_fails, assert_has, entries, placement, tool, write};
use crate::harness::{Cluster, Node, Roles, eventually, requests};

fn replicas_on(node: &Node, broker: i32) -> usize {
    placement(node, "t").iter().filter(|(_, replicas)| replicas.contains(&broker)).count()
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
    assert!(tool(cluster.node(4), "decommission 4").unwrap().contains("Node 4 is decommissioned"));
    eventually("it is gone", || cluster.node(1).metadata().unwrap().brokers.len() == 3);
    assert_eq!([1, 2, 3, 4].map(|id| replicas_on(cluster.node(1), id)), [20, 20, 20, 0]);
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
    std::fs::write(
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
    node.format(crate::harness::CLUSTER_ID, &["-g"]);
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
    let mut cluster = Cluster::of(3, "");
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
