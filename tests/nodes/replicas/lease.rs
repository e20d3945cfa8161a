//! The leader lease. Freezing all other nodes is what a network partition looks like to a leader.

use std::{
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        metadata::MetadataRequest,
        produce::ProduceRequest,
    },
};

use crate::harness::{Cluster, Node, Raw, eventually, requests};

/// Longer than a lease, and shorter than the witnesses' silence.
const LAPSE: Duration = Duration::from_millis(600);

fn write(node: &Node, topic: &str, timeout_ms: i32) -> ErrorCode {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let batch = Batch::of(1, 10, i64::try_from(now).unwrap());
    let request = ProduceRequest { acks: 1, timeout_ms, ..requests::produce(topic, &batch, None) };
    node.call(&request, 12).responses[0].partition_responses[0].error_code
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing_even_as_the_active_controller() {
    let cluster = Cluster::of(3, "");
    let leader = &cluster.nodes[cluster.active()];
    let others: Vec<_> = cluster.nodes.iter().filter(|node| node.id != leader.id).collect();
    leader.place("t", &[&[leader.id, others[0].id, others[1].id]]);
    leader.place("alone", &[&[leader.id]]);
    assert_eq!(write(leader, "t", 30_000), ErrorCode::None);
    others.iter().for_each(|node| node.freeze());
    // The lease of an active controller ends 800 ms after the last response of a voter.
    sleep(LAPSE + Duration::from_millis(300));
    eventually("it redirects its producers", || {
        let code = write(leader, "t", 500);
        assert_ne!(code, ErrorCode::None);
        code == ErrorCode::NotLeaderOrFollower
    });
    assert_eq!(write(leader, "alone", 500), ErrorCode::None, "no other can be elected");
    others.iter().for_each(|node| node.thaw());
    eventually("writes resume", || {
        cluster.nodes.iter().any(|node| write(node, "t", 30_000) == ErrorCode::None)
    });
}

#[test]
fn writes_need_either_the_controller_or_the_followers() {
    let cluster = Cluster::with_brokers(2, "");
    let [controller, leader, follower] = [1, 2, 3].map(|id| cluster.node(id));
    leader.place("t", &[&[2, 3]]);
    controller.freeze();
    sleep(LAPSE);
    assert_eq!(write(leader, "t", 30_000), ErrorCode::None);
    follower.freeze();
    assert_eq!(write(leader, "t", 200), ErrorCode::RequestTimedOut);
    std::thread::scope(|scope| {
        let held = scope.spawn(|| write(leader, "t", 20_000));
        sleep(LAPSE);
        controller.thaw();
        assert_eq!(held.join().unwrap(), ErrorCode::None);
    });
    follower.thaw();
}

#[tokio::test]
async fn a_leader_that_is_cut_off_sends_its_clients_away() {
    let cluster = Cluster::of(3, "");
    let (leader, others) = cluster.nodes.split_first().unwrap();
    leader.place("t", &[&[1, 2, 3]]);
    leader.place("alone", &[&[1]]);
    let mut client = Raw::connect(leader).await;
    let leaders = || ["t", "alone"].map(|topic| leader.partition(topic, 0).unwrap().leader_id);

    others.iter().for_each(Node::freeze);
    eventually("it names no leader where another can be elected", || leaders() == [-1, 1]);
    let partitions = vec![FetchPartition::default()];
    let topics = vec![FetchTopic { topic: "t".to_owned(), partitions, ..Default::default() }];
    let fetched = leader.call(&FetchRequest { topics, ..Default::default() }, 12);
    assert_eq!(fetched.responses[0].partitions[0].error_code, ErrorCode::NotLeaderOrFollower);

    let request = MetadataRequest::default();
    assert_eq!(client.call(&request, 12).await.brokers.len(), 3);
    assert!(client.try_call(&request, 12).await.is_err(), "it must ask another broker");

    others.iter().for_each(Node::thaw);
    eventually("it names a leader again", || leaders()[0] > 0);
}

#[test]
fn the_last_broker_of_a_cluster_serves_reads() {
    let mut cluster = Cluster::of(3, "");
    cluster.node(1).place("t", &[&[1, 2, 3]]);
    cluster.node(1).produce("t", 3, 10);
    // Together, so that the ISR keeps both.
    cluster.nodes[1..].iter().for_each(Node::freeze);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);

    sleep(Duration::from_secs(3));
    assert_eq!(cluster.node(1).keys("t", 3), ["0", "1", "2"]);
}

#[test]
fn a_follower_that_was_down_before_the_controller_is_no_network_partition() {
    let config = "broker.session.timeout.ms=3000\nmin.insync.replicas=2\n";
    let mut cluster = Cluster::with_brokers(2, config);
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node(2).produce("t", 3, 10);
    cluster.node_mut(3).kill();
    let leader = cluster.node(2);
    eventually("it has left the ISR", || leader.partition("t", 0).unwrap().isr_nodes == [2]);

    cluster.node(1).freeze();
    sleep(Duration::from_secs(5));
    assert_eq!(leader.partition("t", 0).unwrap().leader_id, 2);
    assert_eq!(leader.keys("t", 3), ["0", "1", "2"]);
    cluster.node(1).thaw();
}
