//! The leader lease. Freezing all other nodes is what a network partition looks like to a leader.

use std::{
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use vltava_app::{base::ErrorCode, testing::batches::Batch, wire::api::produce::ProduceRequest};

use crate::harness::{Cluster, Node, eventually, requests};

/// Longer than a lease, and shorter than the witnesses' silence.
const LAPSE: Duration = Duration::from_millis(600);

fn write(node: &Node, topic: &str, timeout_ms: i32) -> ErrorCode {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let batch = Batch::of(1, 10, i64::try_from(now).unwrap());
    let request = ProduceRequest { acks: 1, timeout_ms, ..requests::produce(topic, &batch, None) };
    node.ask(&request, 12).responses[0].partition_responses[0].error_code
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
