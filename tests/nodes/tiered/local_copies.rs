//! The bucket loses objects while replicas still have their records.

use super::*;

const END: i64 = 3 * SEGMENT + 10;
const POINTS: &str = "vltava.remote.storage.backup.age.ms=3600000\n";
const STAYS: &str = "local segments stay until they can be read back";

/// The topic `t`, with three segments that are both uploaded and local.
fn uploaded(nodes: usize, replicas: &[i32], settings: &str) -> (Cluster, Bucket) {
    // One controller, so that broker 2 can stop.
    let roles = [Roles::Both, Roles::Broker];
    let bucket = Bucket::new();
    let cluster = Cluster::with(&roles[..nodes], &(bucket.settings() + settings));
    let node = cluster.node(1);
    node.make(&tiered(requests::place("t", &[replicas]), &[("local.retention.bytes", "-2")]));
    write(node, 0..END);
    await_offset(node, PENDING, 3 * SEGMENT);
    (cluster, bucket)
}

fn expire_locally(node: &Node) {
    assert_eq!(alter(node, &[("local.retention.bytes", "1")]), None);
}

fn await_trimmed(cluster: &Cluster) {
    eventually("local retention", || cluster.nodes.iter().all(|n| !segments(n).contains(&0)));
    await_offset(cluster.node(1), LOCAL, 3 * SEGMENT);
}

fn corrupt(path: &Path) {
    use std::os::unix::fs::FileExt as _;
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"XXXX", 5000).unwrap();
}

#[test]
fn local_retention_first_replaces_missing_and_corrupt_objects() {
    let (cluster, bucket) = uploaded(2, &[1, 2], "");
    let objects = bucket.objects(".log");
    corrupt(&objects[0]);
    fs::remove_file(&objects[2]).unwrap();

    expire_locally(cluster.node(1));
    await_trimmed(&cluster);
    assert_reads(&cluster, 0..END);
    await_doctor(cluster.node(1), "nothing is wrong");
}

#[test]
fn an_emptied_bucket_stops_local_retention_and_is_filled_again_after_a_claim() {
    let (cluster, bucket) = uploaded(2, &[1, 2], "");
    let node = cluster.node(1);
    bucket.empty();
    await_doctor(node, "lacks this cluster's object");

    expire_locally(node);
    for node in &cluster.nodes {
        node.await_log(STAYS);
        assert_eq!(segments(node)[0], 0);
    }

    tool(node, "bucket claim --force").unwrap();
    await_trimmed(&cluster);
    assert_reads(&cluster, 0..END);
}

#[test]
fn total_retention_frees_the_disk_while_the_bucket_is_down() {
    let (cluster, bucket) = uploaded(1, &[1], "");
    let node = cluster.node(1);
    bucket.unmount();
    expire_locally(node);
    eventually("the read-back fails", || metric(node, "remotefetcherrors") >= 1.0);
    assert_eq!(offset(node, LOCAL), 0);

    assert_eq!(alter(node, &[("retention.bytes", "1")]), None);
    await_trimmed(&cluster);
}

#[test]
fn skip_gives_up_only_what_no_replica_has_and_a_restore_names_it() {
    let (cluster, bucket) = uploaded(2, &[1, 2], POINTS);
    let node = cluster.node(1);
    fs::remove_file(bucket.objects(".log").remove(0)).unwrap();
    assert!(!tool(node, "bucket repair --skip --execute").unwrap().contains("gave up"));
    expire_locally(node);
    await_trimmed(&cluster);

    fs::remove_file(bucket.objects(".log").remove(0)).unwrap();
    eventually("the follower has reported its start", || {
        tool(node, "bucket repair --skip --execute").is_ok()
    });
    tool(node, "backup now").unwrap();
    let output = run(node, " --topic t --as copy").unwrap();
    assert!(output.contains("copy-0 lacks offsets 0 to 89,"), "{output}");
}

#[test]
fn skip_spares_what_only_a_follower_has() {
    let (mut cluster, bucket) = uploaded(2, &[1, 2], "");
    cluster.node_mut(2).stop();
    expire_locally(cluster.node(1));
    await_offset(cluster.node(1), LOCAL, 3 * SEGMENT);
    fs::remove_file(bucket.objects(".log").remove(0)).unwrap();
    cluster.node_mut(2).restart();

    let node = cluster.node(1);
    eventually("it is in sync", || node.partition("t", 0).unwrap().isr_nodes.len() == 2);
    assert_fails(tool(node, "bucket repair --skip --execute"), "broker 2 may still have them");

    node.reassign("t", &[2, 1]);
    eventually("broker 2 leads", || {
        _ = tool(node, "leader-election --election-type preferred --topic t --partition 0");
        offset(cluster.node(2), LATEST) == END
    });
    await_offset(cluster.node(2), LOCAL, 3 * SEGMENT);
    assert_reads(&cluster, 0..END);
}

#[test]
fn a_corrupt_object_that_cannot_be_replaced_fails_every_report_and_holds_a_move() {
    let (cluster, bucket) = uploaded(2, &[1], POINTS);
    let node = cluster.node(1);
    let object = bucket.objects(".log").remove(0);
    corrupt(&object);
    corrupt(&node.data.join("t-0/00000000000000000000.log"));

    node.reassign("t", &[2]);
    node.await_log(STAYS);
    for command in ["doctor", "backup status", "bucket repair"] {
        assert_fails(tool(node, command), object.file_stem().unwrap().to_str().unwrap());
    }
    assert_eq!(segments(node)[0], 0);
}

#[test]
fn a_move_checks_the_objects_of_expired_segments_that_are_still_local() {
    let (cluster, bucket) = uploaded(2, &[1], "log.retention.check.interval.ms=3600000\n");
    let node = cluster.node(1);
    corrupt(&bucket.objects(".log")[0]);
    expire_locally(node);

    node.reassign("t", &[2]);
    eventually("the move ends", || node.partition("t", 0).unwrap().replica_nodes == [2]);
    assert_reads(&cluster, 0..END);
}
