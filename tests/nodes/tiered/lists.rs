//! Does a lost list cost nothing, and does an object go only by a decision?

use super::{restore::filled, *};

#[test]
fn a_lost_list_is_rebuilt_and_a_lost_segment_is_skipped_only_on_request() {
    let (mut cluster, bucket) = filled("");
    cluster.node_mut(1).stop();
    fs::remove_file(bucket.objects(".root").remove(0)).unwrap();
    let second = bucket.objects(".log").remove(1);
    fs::rename(&second, second.with_extension("away")).unwrap();
    cluster.node_mut(1).restart();
    let node = cluster.node(1);
    eventually("the rest is readable", || end_of(&fetch(node, &[180], 1 << 20)[0]) == Some(270));
    eventually("the gap is an error", || {
        fetch(node, &[90], 1 << 20)[0].error_code == ErrorCode::KafkaStorageError
    });
    node.await_log("Rebuilt the list of remote segments");
    assert_fails(tool(node, "bucket repair"), "offsets 90 to 179 cannot be read");
    let broken = bucket.objects(".root").pop();
    fs::rename(second.with_extension("away"), &second).unwrap();
    // The survey that follows the first repair may rebuild the list before this one does.
    tool(node, "bucket repair").unwrap();
    assert!(bucket.objects(".root").pop() > broken, "a newer list");
    assert_reads(&cluster, 0..400);

    fs::remove_file(bucket.objects(".indexes").remove(2)).unwrap();
    assert!(
        tool(node, "bucket repair --skip").unwrap().contains("would give up offsets 180 to 269")
    );
    tool(node, "bucket repair --skip --execute").unwrap();
    assert_eq!(read(cluster.client(), "t", 1, 310).len(), 310);
    tool(node, "doctor").unwrap();
}

#[test]
fn unknown_objects_stay_until_an_operator_or_retention_names_them() {
    let (mut cluster, bucket) = filled("");
    cluster.node_mut(1).kill();
    let (before, log) = (bucket.objects(""), bucket.objects(".log").remove(0));
    let [early, late, stranger] = [
        "00000000000000000000-BBBBBBBBBBBBBBBBBBBBBA.log",
        "00000000000000000360-CCCCCCCCCCCCCCCCCCCCCA.log#1",
        "notes.txt",
    ]
    .map(|name| log.with_file_name(name));
    [&early, &late, &stranger].iter().for_each(|path| fs::write(path, "x").unwrap());
    cluster.node_mut(1).restart();
    let node = cluster.node(1);
    await_doctor(node, "2 unknown objects of topic t");
    assert!(tool(node, "bucket clean").unwrap().contains("would remove 2 unknown objects"));
    assert_eq!(bucket.objects("").len(), before.len() + 3);
    delete_records(node, SEGMENT);
    cluster.node_mut(1).kill_and_restart();
    eventually("what lies below the start is gone", || !early.exists() && !log.exists());
    assert!(late.exists());
    tool(cluster.node(1), "bucket clean --execute").unwrap();
    assert!(!late.exists() && stranger.exists());
    assert_reads(&cluster, SEGMENT..400);
}

#[test]
fn a_start_from_an_older_snapshot_deletes_nothing_and_recover_adopts_the_rest() {
    let (mut cluster, bucket) = filled("");
    let node = cluster.node_mut(1);
    let snapshot = node.dir.join("snapshot");
    node.freeze();
    copy(&node.data, &snapshot);
    node.thaw();
    node.make(&tiered(requests::create("newer", 1, 1), &[]));
    write(node, 400..730);
    await_offset(node, LOCAL, 720);
    await_saved(node, "newer-0", 0);
    eventually("the snapshot's list is gone", || bucket.objects(".root").len() == 1);
    node.kill();
    copy(&snapshot, &node.data);
    let before = bucket.objects(".log");
    node.restart();
    (0..50).for_each(|_| send(node, 0, &Batch::of(10, 1000, now_ms())));
    await_doctor(node, "After a start from old disks, run `vltava recover`");
    await_saved(node, "newer-0", 0);
    eventually("old records are readable", || end_of(&fetch(node, &[0], 1 << 20)[0]) == Some(90));
    assert_eq!(bucket.objects(".log"), before);
    node.stop();
    recover_replacing(node, "have run from old disks");
    node.restart();
    await_offset(node, LATEST, 720);
    write(node, 720..900);
    await_offset(node, LOCAL, 810);
    assert_reads(&cluster, 0..900);
}

#[test]
fn a_recovery_after_a_start_from_a_stopped_nodes_copy_needs_the_option() {
    let (mut cluster, _bucket) = filled("");
    let node = cluster.node_mut(1);
    let snapshot = node.dir.join("snapshot");
    node.stop();
    copy(&node.data, &snapshot);
    node.restart();
    write(node, 400..730);
    await_offset(node, LOCAL, 720);
    node.stop();
    copy(&snapshot, &node.data);
    node.restart();
    await_doctor(node, "After a start from old disks");
    node.stop();

    recover_replacing(node, "have run from old disks");
}

/// Recovers from metadata that lacks the topic `t`, or only its tiering.
fn recover_from_before_tiering(is_known: bool, has_bucket: bool) -> (Cluster, Bucket) {
    let (mut cluster, bucket) = start(1, "");
    let node = cluster.node_mut(1);
    let (metadata, old) = (node.data.join("__cluster_metadata-0"), node.dir.join("old"));
    let untiered = |node: &Node| create(node, &[("remote.storage.enable", "false")]);
    node.make(&tiered(requests::create("other", 1, 1), &[]));
    if is_known {
        untiered(node);
    }
    eventually("the bucket has an owner", || plan(node).is_ok());
    node.stop();
    copy(&metadata, &old);
    node.restart();
    if !is_known {
        untiered(node);
    }
    assert_eq!(alter(node, &[("remote.storage.enable", "true")]), None);
    write(node, 0..400);
    await_offset(node, LOCAL, 360);
    node.stop();
    copy(&old, &metadata);
    if !has_bucket {
        bucket.unmount();
    }
    recover_stopped(node);
    if !has_bucket {
        bucket.mount();
    }
    node.restart();
    eventually("the hold is lifted", || tool(node, "recover confirm --yes").is_ok());
    (cluster, bucket)
}

#[test]
fn recover_finds_in_the_bucket_that_a_topic_was_tiered() {
    for is_known in [false, true] {
        let (cluster, _bucket) = recover_from_before_tiering(is_known, true);
        // A topic that was only on disk has lost its configs.
        assert_eq!(alter(cluster.node(1), &[("internal.segment.bytes", "100000")]), None);
        write(cluster.node(1), 400..500);
        await_saved(cluster.node(1), "t-0", 450);
        assert_reads(&cluster, 0..500);
    }
}

#[test]
fn after_a_recovery_without_the_bucket_the_config_brings_the_remote_records_back() {
    let (cluster, _bucket) = recover_from_before_tiering(false, false);
    let node = cluster.node(1);
    await_doctor(node, "records of topic t that the cluster does not serve");
    let is_whole = |row: &str| row.split_whitespace().take(2).eq(["t-0", "0"]);
    eventually("a restore has them", || plan(node).is_ok_and(|plan| plan.lines().any(is_whole)));
    assert_eq!(alter(node, &[("remote.storage.enable", "true")]), None);
    await_offset(node, EARLIEST, 0);
    assert_reads(&cluster, 0..400);
}

#[test]
fn tiering_that_is_turned_off_and_on_at_once_deletes_the_remote_records() {
    let (mut cluster, bucket) = filled("");
    let slow = bucket.settings().replace("interval.ms=100\nlog", "interval.ms=2000\nlog");
    let settings = cluster.settings(&slow);
    let node = cluster.node_mut(1);
    node.stop();
    node.configure(&settings);
    node.restart();
    await_offset(node, EARLIEST, 0);
    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    assert_eq!(
        [alter(node, &off), alter(node, &[("remote.storage.enable", "true")])],
        [None, None]
    );
    await_offset(node, EARLIEST, 360);
    eventually("the objects are gone", || bucket.objects(".log").is_empty());
}

#[test]
fn the_longest_topic_name_fits_into_a_directory() {
    let (cluster, bucket) = start(1, "vltava.remote.storage.max.age.ms=0\n");
    let (node, name) = (cluster.node(1), "n".repeat(249));
    node.make(&tiered(requests::create(&name, 1, 1), &[]));
    let request = requests::produce(&name, &Batch::of(10, 100, now_ms()), None);
    eventually("the batch is written", || {
        node.call(&request, 9).responses[0].partition_responses[0].error_code == ErrorCode::None
    });
    eventually("it is uploaded", || bucket.objects(".rsm-manifest").len() == 1);
}
