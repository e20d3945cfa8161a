//! Does a move leave the disk to the other topics?

use std::fs;

use vltava_app::{base::ErrorCode, testing::batches::Batch};

use super::moves::move_to;
use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, requests},
    healing::{assert_fails, balance::Tmpfs, tool},
};

const SMALL: &str = "small/data";
/// Of 100 kB each. They fit beside the filler only by taking the reserve.
const RECORDS: usize = 70;

/// Broker 2 has the log directory [`SMALL`], with the topic `live` and 8 of 24 MiB free.
fn start(brokers: usize) -> Option<(Cluster, Tmpfs)> {
    let mut roles = vec![Roles::Broker; brokers + 1];
    roles[0] = Roles::Controller;
    let mut cluster = Cluster::unformatted(&roles);
    let disk = Tmpfs::of_size(cluster.node(2), 24)?;

    let settings = cluster.settings("log.dirs=DIR/a,DIR/small/data\n");
    for node in &mut cluster.nodes {
        node.configure(&settings);
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();

    let node = cluster.node(2);
    fs::write(node.dir.join("small/filler"), vec![1; 16 << 20]).unwrap();
    move_to(node, "live", SMALL);
    node.place("live", &[&[2]]);
    Some((cluster, disk))
}

fn assert_paused(node: &Node, disk: &Tmpfs) {
    node.await_log("Pausing the replica move");
    assert_fails(tool(node, "doctor"), "broker 2: the move of t-0 is paused");
    assert!(disk.free_mib() >= 2, "{} MiB", disk.free_mib());

    let response = node.call(&requests::produce("live", &Batch::of(1, 9000, 1), None), 12);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
}

#[test]
fn a_move_between_log_directories_pauses_until_there_is_space() {
    let Some((cluster, disk)) = start(1) else { return };
    let node = cluster.node(2);
    move_to(node, "t", "a");
    node.place("t", &[&[2]]);
    node.produce("t", RECORDS, 100_000);

    assert_eq!(move_to(node, "t", SMALL), ErrorCode::None);
    assert_paused(node, &disk);

    fs::remove_file(node.dir.join("small/filler")).unwrap();
    node.await_log("Moved the replica to another log directory");
    assert_eq!(node.keys("t", RECORDS).len(), RECORDS);
    assert!(!tool(node, "doctor").unwrap_or_else(|output| output).contains("is paused"));
}

#[test]
fn an_adding_replica_pauses_until_its_partition_needs_it() {
    let Some((mut cluster, disk)) = start(3) else { return };
    cluster.node(3).place("t", &[&[3, 4]]);
    cluster.node(3).produce("t", RECORDS, 100_000);

    move_to(cluster.node(2), "t", SMALL);
    cluster.node(3).reassign("t", &[3, 2]);
    assert_paused(cluster.node(2), &disk);

    cluster.node_mut(4).kill();
    eventually("it replaces the lost replica", || {
        cluster.node(3).partition("t", 0).is_some_and(|p| p.isr_nodes.contains(&2))
    });
}
