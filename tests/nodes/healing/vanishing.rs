//! A broker that freezes is fenced long before its session ends, unless the operator has set that.

use std::time::{Duration, Instant};

use super::placement;
use crate::harness::{Cluster, Roles, eventually, ports::free_port, requests};

/// How long it takes until a partition of the frozen active controller has another leader.
fn failover(settings: &str) -> Duration {
    let cluster = Cluster::of(3, settings);
    let at = cluster.active();
    let (frozen, other) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
    other.make(&requests::place("t", &[&[frozen.id, other.id]]));
    // Witnesses name only brokers that have responded to them.
    std::thread::sleep(Duration::from_secs(2));
    frozen.freeze();
    let began = Instant::now();
    eventually("another leader", || placement(other, "t")[0].0 == other.id);
    let took = began.elapsed();
    frozen.thaw();
    cluster.await_brokers();
    took
}

/// `scripts/failover` checks the exact bound, on a machine that does nothing else.
#[test]
fn witnesses_are_faster_than_the_session_but_an_explicit_one_is_respected() {
    // The last heartbeat may be 2 s old.
    let session = Duration::from_secs(7);
    assert!(failover("") < session);
    assert!(failover("broker.session.timeout.ms=9000\n") >= session);
}

#[test]
fn a_leader_that_no_follower_can_dial_hands_over_and_is_named() {
    let mut cluster = Cluster::of(2, "vltava.http.listener=127.0.0.1:HTTP\n");
    let closed = format!("advertised.listeners=PLAINTEXT://127.0.0.1:{}\n", free_port());
    cluster.add(3, Roles::Broker, &closed).await_listening();
    cluster.await_brokers();
    let node = cluster.node(1);
    node.make(&requests::place("t", &[&[3, 1, 2]]));
    eventually("another leader", || placement(node, "t").first().is_some_and(|p| p.0 != 3));
    let (status, text) = node.get("/healthz?isr", "*/*").unwrap();
    assert!(status == 503 && text.contains("network of brokers 3"), "{text}");
}

#[test]
fn a_controller_that_hears_no_broker_lets_another_one_lead() {
    use Roles::{Broker, Controller};
    let cluster = Cluster::with(&[Controller, Controller, Controller, Broker, Broker], "");
    let (deaf, brokers) = (cluster.active(), &cluster.nodes[3..]);

    // To the controller, this is the same as a link that drops everything.
    brokers.iter().for_each(|broker| broker.freeze());
    cluster.nodes[deaf].await_log("another voter may hear the brokers");
    eventually("another controller is active", || cluster.active() != deaf);
    for controller in &cluster.nodes[..3] {
        controller.await_log("This node is the active controller");
    }

    brokers.iter().for_each(|broker| broker.thaw());
    cluster.await_brokers();
    assert_eq!(cluster.nodes[deaf].log_lines("was fenced"), [""; 0]);
}
