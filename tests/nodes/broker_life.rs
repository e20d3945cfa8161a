//! The life of brokers with real processes: killed, frozen, started twice, stopped in order or not
//! let go, and with a log directory that fails. Sessions are long where the point is that nobody
//! waits for their end.

use std::{
    fs,
    time::{Duration, Instant},
};

use crate::harness::{
    Cluster, Node, Roles, eventually,
    requests::{place, with},
};

/// Followers know soon after a restart what is committed.
const SOON: &str = "replica.high.watermark.checkpoint.interval.ms=200\n";

/// The brokers that `node` advertises to clients, and the leaders of topic `t`; nothing while it
/// is unreachable.
fn seen(node: &Node) -> (Vec<i32>, Vec<i32>) {
    let Some(metadata) = node.metadata() else { return Default::default() };
    let mut brokers: Vec<i32> = metadata.brokers.iter().map(|b| b.node_id).collect();
    brokers.sort_unstable();
    let topics = metadata.topics.iter().filter(|t| t.name.as_deref() == Some("t"));
    let leaders = topics.flat_map(|t| t.partitions.iter().map(|p| p.leader_id)).collect();
    (brokers, leaders)
}

fn await_brokers(cluster: &Cluster, ids: &[i32]) {
    eventually(&format!("brokers {ids:?}"), || seen(cluster.node(ids[0])).0 == ids);
}

fn create(cluster: &Cluster, replicas: &[&[i32]], min_insync: &str) {
    let request = with(place("t", replicas), &[("min.insync.replicas", min_insync)]);
    cluster.node(2).make(&request);
}

#[test]
fn a_killed_broker_is_fenced_at_once_and_comes_back_and_a_live_one_keeps_its_id() {
    let mut cluster = Cluster::with_brokers(2, SOON);
    create(&cluster, &[&[3, 2]], "1");
    eventually("broker 3 leads", || seen(cluster.node(2)).1 == [3]);

    let twin = cluster.add(3, Roles::Broker, "");
    twin.await_log("DUPLICATE_BROKER_REGISTRATION");
    twin.kill();
    cluster.nodes.pop();
    assert_eq!(seen(cluster.node(2)), (vec![2, 3], vec![3]), "the first one stays");

    cluster.node_mut(3).kill();
    eventually("broker 2 takes over", || seen(cluster.node(2)) == (vec![2], vec![2]));

    cluster.node_mut(3).restart();
    await_brokers(&cluster, &[2, 3]);
    // Killed and started again before anybody looks.
    cluster.node_mut(3).kill();
    cluster.node_mut(3).start();
    await_brokers(&cluster, &[2, 3]);
}

#[test]
fn a_frozen_broker_is_fenced_when_its_session_ends() {
    let cluster = Cluster::with_brokers(2, "broker.session.timeout.ms=4000\n");
    cluster.node(3).freeze();
    let frozen = Instant::now();
    eventually("broker 3 is fenced", || seen(cluster.node(2)).0 == [2]);
    // It was last heard of within an interval of heartbeats before.
    assert!(frozen.elapsed() > Duration::from_millis(3400), "{:?}", frozen.elapsed());
    cluster.node(3).thaw();
    await_brokers(&cluster, &[2, 3]);
}

#[test]
fn brokers_outlive_their_controller_and_the_next_one_finds_who_died_with_it() {
    let mut cluster = Cluster::of(3, "broker.session.timeout.ms=300000\n");
    let active = cluster.nodes[cluster.active()].id;
    let rest: Vec<i32> = [1, 2, 3].into_iter().filter(|id| *id != active).collect();
    cluster.node_mut(active).kill();
    eventually("the other brokers go on", || seen(cluster.node(rest[0])).0 == rest);
    assert!(!cluster.node(rest[1]).log().contains("fenced this broker"));
}

#[test]
fn a_stop_is_refused_below_min_insync_and_a_second_signal_forces_it() {
    let mut cluster = Cluster::with_brokers(3, SOON);
    create(&cluster, &[&[3, 2, 4]], "2");
    cluster.node_mut(4).kill();
    await_brokers(&cluster, &[2, 3]);

    cluster.node(3).terminate();
    cluster.node(3).await_log("partition t-0 would have 1 in-sync replica(s)");
    assert!(cluster.node_mut(3).is_running());
    assert_eq!(seen(cluster.node(2)), (vec![2, 3], vec![3]), "it serves on");

    cluster.node(3).terminate();
    assert!(cluster.node_mut(3).ended().success(), "a clean stop exits with 0");
    eventually("broker 2 takes over", || seen(cluster.node(2)) == (vec![2], vec![2]));
    cluster.node_mut(3).restart();
    await_brokers(&cluster, &[2, 3]);
}

#[test]
fn leaders_leave_a_failed_directory_and_a_broker_without_any_ends() {
    let mut cluster = Cluster::with_brokers(2, SOON);
    let replicas: [&[i32]; 4] = [&[3, 2]; 4];
    create(&cluster, &replicas, "1");
    eventually("broker 3 leads", || seen(cluster.node(2)).1 == [3; 4]);
    cluster.node(3).lose("a");
    eventually("half of the leaders moved", || {
        let mut leaders = seen(cluster.node(2)).1;
        leaders.sort_unstable();
        leaders == [2, 2, 3, 3]
    });
    assert!(cluster.node_mut(3).is_running());
    cluster.node(3).lose("b");
    assert!(!cluster.node_mut(3).ended().success());
    eventually("broker 2 leads all", || seen(cluster.node(2)) == (vec![2], vec![2; 4]));
}

#[test]
fn a_broker_that_joined_apache_kafka_goes_on_under_our_controllers() {
    const KAFKAS_VOTE: &str = r#"{"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#;
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.add(3, Roles::Broker, "vltava.takeover.join=true\n");
    await_brokers(&cluster, &[2, 3]);

    // As Apache Kafka's broker left it.
    let node = cluster.node_mut(3);
    node.stop();
    let partition_dir = node.data.join("__cluster_metadata-0");
    fs::create_dir_all(&partition_dir).unwrap();
    fs::write(partition_dir.join("quorum-state"), KAFKAS_VOTE).unwrap();
    node.restart();
    await_brokers(&cluster, &[2, 3]);
    let aside = || fs::read(partition_dir.join("quorum-state.kafka")).ok();
    eventually("it is put aside", || aside().as_deref() == Some(KAFKAS_VOTE.as_bytes()));

    // The controller is lost for a moment, as any may be.
    cluster.node_mut(1).kill_and_restart();
    create(&cluster, &[&[3, 2]], "1");
    eventually("broker 3 leads", || seen(cluster.node(2)).1 == [3]);

    // Nothing is in the way of a start without the key.
    let settings = cluster.settings("");
    let node = cluster.node_mut(3);
    node.stop();
    node.configure(&settings);
    node.restart();
    await_brokers(&cluster, &[2, 3]);
}
