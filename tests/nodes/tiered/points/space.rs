//! Does a restore leave the disks to the other topics?

use std::{thread, time::Duration};

use super::{degraded::Watcher, *};
use crate::{harness::CLUSTER_ID, healing::balance::Tmpfs};

const DISK_MIB: u64 = 16;
const RECORD_BYTES: u64 = 50_000;

/// Nodes whose log directories are on small disks.
fn on_small_disks(roles: &[Roles], settings: &str) -> Option<(Cluster, Vec<Tmpfs>)> {
    let mut cluster = Cluster::unformatted(roles);
    let mount = |node: &Node| Tmpfs::of_size(node, DISK_MIB);
    let disks = cluster.nodes.iter().map(mount).collect::<Option<Vec<_>>>()?;

    let dirs = "log.dirs=DIR/small/data\nmetadata.log.dir=DIR/metadata\n";
    let settings = cluster.settings(&format!("{settings}{POINTS}{dirs}"));
    for node in &mut cluster.nodes {
        node.configure(&settings);
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    Some((cluster, disks))
}

fn large_value(offset: i64) -> Vec<u8> {
    value(offset).repeat(RECORD_BYTES as usize / 1000)
}

#[test]
fn a_tiered_topic_of_five_times_the_disks_is_restored_beside_a_producer() {
    let bucket = Bucket::new();
    let Some((cluster, disks)) = on_small_disks(&[Roles::Both; 3], &bucket.settings()) else {
        return;
    };
    let node = cluster.node(1);
    let configs = [("internal.segment.bytes", "2100000"), ("file.delete.delay.ms", "0")];
    node.make(&tiered(requests::place("t", &[&[1, 2, 3]]), &configs));
    node.make(&requests::place("live", &[&[1, 2, 3]]));
    await_first_point(node);

    let count = ((5 * DISK_MIB) << 20).div_ceil(RECORD_BYTES).next_multiple_of(10) as i64;
    let free_mib = || disks.iter().map(Tmpfs::free_mib).min().unwrap();
    for first in (0..count).step_by(10) {
        eventually("the tier keeps up", || free_mib() >= 5);
        let values = (first..first + 10).map(large_value).collect();
        send(node, 0, &Batch { values, timestamp: now_ms(), ..Batch::default() });
    }
    point(node);

    let words = "restore run --topic t --as back --bootstrap-server";
    let line = format!("{words} {} -c {}", node.address(), node.config());
    let restoring = thread::spawn(move || vltava(&line));
    let mut produced = 0;
    while !restoring.is_finished() {
        let batch =
            Batch { values: vec![value(produced)], timestamp: now_ms(), ..Batch::default() };
        let response = node.call(&requests::produce("live", &batch, None), 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
        assert!(free_mib() >= 2, "a disk is nearly full");
        produced += 1;
        thread::sleep(Duration::from_millis(50));
    }
    restoring.join().unwrap().unwrap();

    let records = read(cluster.client(), "back", 1, count as usize);
    assert!(records.iter().map(|record| record.offset()).eq(0..count));
    assert!(records.iter().all(|record| record.payload().unwrap() == large_value(record.offset())));
    assert_eq!(offsets_of(&cluster, "live"), all(0..produced));
}

#[test]
fn a_restore_that_does_not_fit_is_rejected_or_pauses_on_each_replica() {
    let bucket = Bucket::new();
    let settings = bucket.settings() + "replica.lag.time.max.ms=3000\n";
    let Some((cluster, disks)) = on_small_disks(&[Roles::Both, Roles::Broker], &settings) else {
        return;
    };
    let node = cluster.node(1);
    plain(node, &[1, 2], &[("min.insync.replicas", "1")]);
    await_first_point(node);
    write(node, 0..3000);
    point(node);

    let filler = |id: i32| cluster.node(id).dir.join("small/filler");
    for (id, disk) in (1..).zip(&disks) {
        fs::write(filler(id), vec![1_u8; ((disk.free_mib() - 1) << 20) as usize]).unwrap();
    }
    assert_fails(run(node, " --topic t --as x"), "needs 3 MiB on 2 brokers, but 0 can spare");
    assert!(node.partition("x", 0).is_none());

    let mut restoring = Watcher::start(node, " --topic t --as x --accept low-space");
    eventually("the topic is created", || node.partition("x", 0).is_some());
    let leader = node.partition("x", 0).unwrap().leader_id;
    cluster.node(leader).await_log("a restore leaves 3 MiB to other topics");

    let follower = 3 - leader;
    fs::remove_file(filler(leader)).unwrap();
    eventually("the ISR shrinks", || {
        node.partition("x", 0).is_some_and(|p| p.isr_nodes == [leader])
    });
    let pause = format!("x-0 is paused on broker {follower}");
    eventually(&pause, || tool(node, "backup status").is_err_and(|output| output.contains(&pause)));
    write(node, 3000..3010);
    // The leader has downloaded the 2.9 MiB twice, as its first append was rejected.
    assert_eq!(restoring.await_copied_mib(), 2);
    assert!(restoring.is_running());
    assert!(cluster.nodes.iter().all(|node| node.log_lines("No space left").is_empty()));

    fs::remove_file(filler(follower)).unwrap();
    restoring.end().unwrap();
    assert_eq!(offsets_of(&cluster, "x"), all(0..3000));
}

#[test]
fn a_plan_states_the_disk_space_that_the_restore_needs() {
    let (cluster, _bucket) = start(2, POINTS);
    let node = cluster.node(1);
    plain(node, &[1, 2], &[]);
    await_first_point(node);
    write(node, 0..3000);
    point(node);

    for (words, needs) in [
        ("plan", "needs 6 MiB of disk space for all replicas, and 3 MiB on one disk"),
        ("plan --topic t --as x --tiered", "needs 0 MiB"),
    ] {
        let output = restore(node, words).unwrap();
        assert!(output.contains(needs), "{words}: {output}");
    }
}

#[test]
fn transactions_that_span_segments_keep_their_outcome_on_the_way_to_the_tier() {
    let (cluster, bucket, _) = saved("transaction.partition.verification.enable=false\n", &[], 10);
    let node = cluster.node(1);
    for (producer, first, outcome) in [(7, 10, Some(false)), (8, 211, Some(true)), (9, 412, None)] {
        for sequence in (0..200_i32).step_by(10) {
            let base = first + i64::from(sequence);
            let values = (base..base + 10).map(value).collect();
            let batch = Batch { values, timestamp: now_ms(), ..Batch::default() };
            send(node, 0, &batch.by(producer, 0, sequence).in_txn());
        }
        if let Some(commits) = outcome {
            end_transaction(node, 0, producer, commits);
        }
    }
    write(node, 612..622);
    point(node);
    let expected = [all(0..10), all(211..411), all(612..622)].concat();

    run(node, " --topic t --as x --tiered").unwrap();
    assert_eq!(offsets_of(&cluster, "x"), expected);
    drop(cluster);

    let new = Cluster::of(1, &(bucket.settings() + POINTS));
    run(new.node(1), " --tiered --force").unwrap();
    assert_eq!(offset(new.node(1), LOCAL), 622);
    assert_eq!(offsets_of(&new, "t"), expected);
}
