//! Does the backup of 0.4.0, which upgraded clusters keep, put everything into the bucket?

use std::collections::BTreeMap;

use rdkafka::Message as _;

use super::*;

const BACKUP: &str = "vltava.remote.storage.backup.age.ms=500\nlog.cleaner.backoff.ms=100\n\
                      vltava.remote.storage.backup.start.with.points=false\n";

fn plain(node: &Node, replicas: &[i32], configs: &[(&str, &str)]) {
    let configs = [&[("internal.segment.bytes", "100000")], configs].concat();
    node.make(&requests::with(requests::place("t", &[replicas]), &configs));
}

/// Waits until the backup of `t` is committed up to `end`. A plan counts a segment before that.
#[track_caller]
fn await_committed(node: &Node, end: usize) {
    let bytes = (end / 10 * BATCH_BYTES) as f64;
    eventually("the upload is committed", || metric(node, "remotelogsizebytes") == bytes);
}

#[test]
fn a_plain_topic_and_share_offsets_return_with_their_configs_on_every_replica() {
    let (old, bucket) = start(1, BACKUP);
    let node = old.node(1);
    plain(node, &[1], &[]);
    for end in [10, 20, 30] {
        write(node, end - 10..end);
        await_saved(node, "t-0", end);
    }
    assert_eq!(segments(node), [0], "a slow partition is not rolled");
    write(node, 30..200);
    delete_records(node, 15);
    node.alter((requests::GROUP, "s"), &[("share.auto.offset.reset", Some("earliest"))]);
    tool(node, "console-share-consumer --topic t --group s --max-messages 185").unwrap();
    await_saved(node, "t-0", 200);
    eventually("the start and the share group are uploaded", || {
        let is_shared = || bucket.path().join("vltava/share-offsets").exists();
        is_shared()
            && plan(node).is_ok_and(|plan| plan.contains("  15  ") && plan.contains(" 1 groups"))
    });
    let uploads = || metric(node, "vltava_remote_backup_errors");
    assert_eq!((uploads(), metric(node, "vltava_remote_unsaved_seconds")), (0.0, 0.0));
    write(node, 200..210);
    await_saved(node, "t-0", 210);
    drop(old);
    let new = Cluster::of(1, &(bucket.settings() + BACKUP));
    let node = new.node(1);
    run(node, "").unwrap();
    assert!(!tool(node, "configs --describe --topic t").unwrap().contains("remote.storage"));
    let shared = tool(node, "share-groups --describe --group s").unwrap();
    assert!(shared.contains(" 200 "), "{shared}");
    write(node, 210..220);
    await_saved(node, "t-0", 220);
    bucket.unmount();
    assert_reads(&new, 15..220);
    write(node, 220..230);
    eventually("the age is shown", || metric(node, "vltava_remote_unsaved_seconds") >= 1.0);
}

#[test]
fn a_compacted_topic_returns_with_its_last_values_and_its_backup_shrinks() {
    let (old, bucket) = start(3, BACKUP);
    let node = old.node(1);
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "1"),
    ];
    plain(node, &[1, 2, 3], &configs);
    let put = |key: u8, value: &[u8]| {
        let (key, values) = (Some(vec![key]), vec![value.repeat(10_000)]);
        send(node, 0, &Batch { key, values, timestamp: now_ms(), ..Batch::default() });
    };
    put(1, b"a");
    put(2, b"a");
    await_saved(node, "t-0", 2);
    // Compaction must not remove what the bucket has yet to get.
    bucket.unmount();
    put(2, b"b");
    (0..100).for_each(|n| put(3, &[n]));
    bucket.mount();
    await_saved(node, "t-0", 103);
    let remote = || {
        bucket.objects(".log").iter().map(|p| fs::metadata(p).map_or(0, |m| m.len())).sum::<u64>()
    };
    eventually("the backup is rewritten", || remote() < 600_000);
    await_saved(node, "t-0", 103);
    drop(old);
    let mut new = Cluster::of(3, &(bucket.settings() + BACKUP));
    run(new.node(1), "").unwrap();
    let leader = crate::healing::placement(new.node(1), "t")[0].0;
    new.node_mut(leader).kill();
    bucket.unmount();
    let last = |r: &rdkafka::message::OwnedMessage| (r.key().unwrap()[0], r.payload().unwrap()[0]);
    let state: BTreeMap<_, _> = read(new.client(), "t", 1, 3).iter().map(last).collect();
    assert_eq!(state, [(1, b'a'), (2, b'b'), (3, 99)].into());
}

#[test]
fn a_backup_outlives_its_switch_repairs_itself_and_can_become_the_remote_tier() {
    let (cluster, bucket) = start(1, "vltava.remote.storage.backup.start.with.points=false\n");
    let node = cluster.node(1);
    let age =
        |ms| node.alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", ms)]);
    plain(node, &[1], &[]);
    write(node, 0..200);
    assert_eq!(age(Some("500")).error_message, None);
    await_committed(node, 200);
    age(None);
    eventually("it has stopped", || plan(node).is_ok_and(|plan| plan.contains("was turned off")));
    write(node, 200..300);
    await_saved(node, "t-0", 200);
    age(Some("500"));
    await_saved(node, "t-0", 300);
    eventually("the old backup is gone", || bucket.objects(".log").len() == 4);
    fs::remove_file(bucket.objects(".log").remove(1)).unwrap();
    assert!(tool(node, "bucket repair").unwrap().contains("the backup is rewritten"));
    await_saved(node, "t-0", 300);
    let tiering = [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
    assert_eq!(alter(node, &tiering), None);
    await_offset(node, LOCAL, 270);
    assert_reads(&cluster, 0..300);
    let refused = Node::alone("")
        .alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", Some("1"))]);
    assert!(refused.error_message.unwrap().contains("needs a bucket"));
}

#[test]
fn a_backup_is_not_overwritten_by_a_log_that_has_lost_its_records() {
    let (mut cluster, bucket) =
        start(1, &format!("{BACKUP}log.dirs=DIR/data\nmetadata.log.dir=DIR/metadata\n"));
    let node = cluster.node_mut(1);
    plain(node, &[1], &[]);
    write(node, 0..20);
    node.stop();
    let old = node.dir.join("old");
    copy(&node.data, &old);
    node.restart();
    write(node, 20..200);
    await_committed(node, 200);
    node.stop();
    copy(&old, &node.data);
    node.restart();
    await_doctor(node, "its backup has records up to offset 199 that the log has lost");
    assert!(metric(node, "vltava_remote_problems") >= 1.0, "an alert fires");
    let drill = Cluster::of(1, &(bucket.settings() + "vltava.remote.storage.read.only=true\n"));
    run(drill.node(1), " --tiered").unwrap();
    assert_reads(&drill, 0..200);
    tool(node, "bucket clean --execute --discard-records").unwrap();
    await_saved(node, "t-0", 20);
}

#[test]
fn a_corrupt_segment_of_a_backup_stops_the_restore_until_it_is_given_up() {
    let (old, bucket) = start(1, BACKUP);
    plain(old.node(1), &[1], &[]);
    for end in [10, 20, 30] {
        write(old.node(1), end - 10..end);
        await_saved(old.node(1), "t-0", end);
    }
    drop(old);
    let second = bucket.objects(".log").remove(1);
    fs::write(&second, vec![0; BATCH_BYTES]).unwrap();
    let new = Cluster::of(1, &(bucket.settings() + BACKUP));
    assert_fails(run(new.node(1), ""), &format!("{} is corrupt", second.display()));
    let said = run(new.node(1), " --ignore-problems").unwrap();
    assert!(said.contains("Warning: ignoring a problem (missing-records)"), "{said}");
    assert!(said.contains("records may be missing"), "{said}");
    assert_eq!(read(new.client(), "t", 1, 20).len(), 20);
}

#[test]
fn a_backup_is_written_again_after_its_bucket_was_emptied() {
    let (cluster, bucket) = start(1, BACKUP);
    let node = cluster.node(1);
    plain(node, &[1], &[]);
    write(node, 0..100);
    await_saved(node, "t-0", 100);
    node.freeze();
    for entry in
        [bucket.path(), bucket.path().join("vltava")].iter().flat_map(|dir| dir.read_dir().unwrap())
    {
        let path = entry.unwrap().path();
        // The heartbeat stays, and so does the next one if it is staged.
        if path.is_dir() && !path.ends_with("vltava") {
            fs::remove_dir_all(path).unwrap();
        }
    }
    node.thaw();
    await_saved(node, "t-0", 100);
}

#[test]
fn doctor_knows_of_unsaved_records_before_the_next_round_of_uploads() {
    let slow = "vltava.remote.storage.backup.age.ms=36000000\nremote.log.manager.task.interval.ms=3600000\n";
    let (cluster, _bucket) =
        start(1, &format!("{slow}vltava.remote.storage.backup.start.with.points=false\n"));
    let node = cluster.node(1);
    plain(node, &[1], &[]);
    write(node, 0..3);
    let (Ok(said) | Err(said)) = tool(node, "doctor");
    assert!(said.contains("a restore would lose") && !said.contains("no record waits"), "{said}");
}
