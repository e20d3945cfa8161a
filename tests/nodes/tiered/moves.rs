//! A move deletes a replica only if the one that stays can read all its records.

use std::{fs, os::unix::fs::FileExt as _};

use super::{Bucket, SEGMENT, TIERED, assert_reads, await_offset, start, tiered, write};
use crate::{
    harness::{Cluster, Node, Roles, eventually, requests},
    healing::tool,
};

const WAITS: &str = "A reassignment waits for broker";

fn replicas(node: &Node) -> Vec<i32> {
    let mut replicas = node.partition("t", 0).unwrap().replica_nodes;
    replicas.sort_unstable();
    replicas
}

/// The topic `t` on broker 1, with two segments that are both uploaded and local.
fn upload(node: &Node) {
    node.make(&tiered(requests::place("t", &[&[1]]), &[("local.retention.bytes", "-2")]));
    write(node, 0..2 * SEGMENT + 10);
    await_offset(node, TIERED, 2 * SEGMENT - 1);
}

#[test]
fn a_move_first_replaces_a_segment_that_the_bucket_has_lost() {
    let (cluster, bucket) = start(2, "");
    let node = cluster.node(1);
    upload(node);
    let object = bucket.objects(".log").remove(0);
    fs::remove_file(&object).unwrap();

    node.reassign("t", &[2]);
    eventually("the move ends", || replicas(node) == [2]);
    assert_reads(&cluster, 0..2 * SEGMENT + 10);
}

#[test]
fn a_move_to_a_broker_with_another_bucket_does_not_end() {
    let [own, other] = [(); 2].map(|()| Bucket::new());
    let mut cluster = Cluster::with(&[Roles::Both], &own.settings());
    cluster.add(2, Roles::Broker, &other.settings());
    cluster.await_brokers();
    let node = cluster.node(1);
    upload(node);

    node.reassign("t", &[2]);
    node.await_log(WAITS);
    assert_eq!(replicas(node), [1, 2]);
    assert_reads(&cluster, 0..2 * SEGMENT + 10);
}

fn corrupt_first_segment(node: &Node) {
    let segment = node.data.join("t-0/00000000000000000000.log");
    fs::File::options()
        .write(true)
        .open(segment)
        .unwrap()
        .write_all_at(&[0xff; 100], 5000)
        .unwrap();
}

#[test]
fn a_move_repairs_a_new_replica_that_was_corrupted_after_it_was_fetched() {
    let mut cluster =
        Cluster::with(&[Roles::Controller, Roles::Broker, Roles::Broker, Roles::Broker], "");
    let small = [("internal.segment.bytes", "100000")];
    cluster.node(2).make(&requests::with(requests::place("t", &[&[2]]), &small));
    write(cluster.node(2), 0..2 * SEGMENT);

    // The move cannot end before broker 4 is back.
    cluster.node_mut(4).stop();
    let node = cluster.node(2);
    node.reassign("t", &[3, 4]);
    eventually("broker 3 has a copy", || node.partition("t", 0).unwrap().isr_nodes.contains(&3));
    corrupt_first_segment(cluster.node(3));

    cluster.node_mut(4).restart();
    eventually("the move ends", || replicas(cluster.node(3)) == [3, 4]);
    let first = |id| fs::read(cluster.node(id).data.join("t-0/00000000000000000000.log")).unwrap();
    assert!(first(3)[..6000] == first(4)[..6000], "broker 3 still has the corrupt bytes");
}

#[test]
fn a_lower_replication_factor_repairs_the_replica_that_stays_first() {
    let cluster = Cluster::of(2, "");
    let node = cluster.node(1);
    let small = [("internal.segment.bytes", "100000")];
    node.make(&requests::with(requests::place("t", &[&[1, 2]]), &small));
    write(node, 0..2 * SEGMENT);

    corrupt_first_segment(node);

    node.reassign("t", &[1]);
    eventually("the move ends", || replicas(node) == [1]);
    assert_reads(&cluster, 0..2 * SEGMENT);
}

#[test]
fn a_cancelled_move_repairs_the_original_replica_from_the_new_one() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker, Roles::Broker], "");
    let small = [("internal.segment.bytes", "100000")];
    cluster.node(1).make(&requests::with(requests::place("t", &[&[1]]), &small));
    write(cluster.node(1), 0..2 * SEGMENT);

    // No move to broker 3 can end.
    cluster.node_mut(3).stop();
    let node = cluster.node(1);
    node.reassign("t", &[2, 3]);
    eventually("broker 2 has a copy", || node.partition("t", 0).unwrap().isr_nodes.contains(&2));
    corrupt_first_segment(node);

    let plan = node.dir.join("plan.json");
    let text = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3]}]}"#;
    fs::write(&plan, text).unwrap();
    let file = format!("--reassignment-json-file {}", plan.display());
    let cancel = format!("reassign-partitions --cancel --preserve-throttles {file}");
    tool(node, &cancel).unwrap();
    eventually("the move is reverted", || replicas(node) == [1]);
    assert_reads(&cluster, 0..2 * SEGMENT);

    node.reassign("t", &[3]);
    tool(node, &format!("{cancel} --allow-data-loss")).unwrap();
    eventually("the move is aborted", || replicas(node) == [1]);
}

#[test]
fn a_move_first_replaces_a_segment_whose_object_is_corrupt() {
    let (cluster, bucket) = start(2, "");
    let node = cluster.node(1);
    upload(node);
    let object = fs::File::options().write(true).open(bucket.objects(".log").remove(0));
    object.unwrap().write_all_at(&[0xff; 100], 5000).unwrap();

    node.reassign("t", &[2]);
    node.await_log(WAITS);
    assert!(node.log_lines(WAITS)[0].contains("checksum"));
    eventually("the move ends", || replicas(node) == [2]);
    assert_reads(&cluster, 0..2 * SEGMENT + 10);
}
