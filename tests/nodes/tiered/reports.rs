//! Twelve reports about Apache Kafka's tiered storage, by their numbers.

use std::{thread::sleep, time::Duration};

use super::*;

/// The bytes of so many segments.
fn bytes(segments: usize) -> String {
    (segments * 9 * BATCH_BYTES).to_string()
}

#[test]
fn kafka_20732_a_new_leader_counts_bytes_in_both_tiers_once() {
    let (mut cluster, _bucket) = start(3, "");
    let configs = [("local.retention.bytes", "-2"), ("retention.bytes", &*bytes(4))];
    cluster.node(1).make(&tiered(requests::place("t", &[&[1, 2]]), &configs));
    write(cluster.node(1), 0..400);
    await_offset(cluster.node(1), PENDING, 360);
    cluster.node_mut(1).kill();
    await_offset(cluster.node(2), LATEST, 400);
    sleep(Duration::from_secs(1));
    assert_reads(&cluster, 0..400);
    write(cluster.node(2), 400..460);
    await_offset(cluster.node(2), EARLIEST, SEGMENT);
}

#[test]
fn kafka_17062_failed_uploads_do_not_count_towards_retention() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[("retention.bytes", &bytes(3))]);
    write(node, 0..100);
    await_offset(node, LOCAL, SEGMENT);
    bucket.unmount();
    write(node, 100..300);
    eventually("uploads fail", || metric(node, "remotecopyerrors") >= 5.0);
    assert_eq!([EARLIEST, LOCAL].map(|kind| offset(node, kind)), [0, SEGMENT]);
    bucket.mount();
    await_offset(node, LOCAL, 270);
    assert_reads(&cluster, 0..300);
}

#[test]
fn kafka_15241_an_unclean_leader_below_the_copied_offset_continues_the_bucket() {
    let (mut cluster, bucket) = start(3, "");
    cluster.add(4, Roles::Broker, &bucket.settings());
    cluster.await_brokers();
    cluster.node(1).make(&tiered(
        requests::place("t", &[&[4, 2]]),
        &[("unclean.leader.election.enable", "true")],
    ));
    write(cluster.node(4), 0..50);
    cluster.node_mut(2).stop();
    write(cluster.node(4), 50..300);
    await_offset(cluster.node(4), PENDING, 270);
    cluster.node_mut(4).kill();
    cluster.node_mut(2).restart();
    await_offset(cluster.node(2), LATEST, 270);
    write(cluster.node(2), 270..400);
    cluster.node_mut(4).restart();
    assert_reads(&cluster, 0..400);
}

#[test]
fn kafka_16890_segments_of_leaders_that_roll_differently_expire_without_a_trace() {
    let (mut cluster, bucket) = start(3, "");
    cluster
        .node(1)
        .make(&tiered(requests::place("t", &[&[1, 2]]), &[("local.retention.bytes", "-2")]));
    let age = |node: &Node, ms| {
        node.alter((requests::BROKER, ""), &[("vltava.remote.storage.max.age.ms", ms)])
    };
    age(cluster.node(1), Some("0"));
    write(cluster.node(1), 0..40);
    await_offset(cluster.node(1), PENDING, 40);
    cluster.node_mut(1).kill();
    write(cluster.node(2), 40..200);
    await_offset(cluster.node(2), PENDING, 200);
    assert_eq!(metric(cluster.node(2), "remotelogsizebytes"), 20.0 * BATCH_BYTES as f64);
    assert_eq!(alter(cluster.node(2), &[("retention.ms", "1")]), None);
    eventually("no object stays", || bucket.objects("").is_empty());
    assert_eq!([EARLIEST, LATEST].map(|kind| offset(cluster.node(2), kind)), [200, 200]);
}

#[test]
fn kafka_16146_and_17995_a_restart_and_an_endless_retention_keep_the_log_start() {
    let (mut cluster, _bucket) = start(1, "");
    create(cluster.node(1), &[("retention.ms", "9223372036854775807")]);
    write(cluster.node(1), 0..200);
    await_offset(cluster.node(1), LOCAL, 180);
    for end in [Node::stop, Node::kill] {
        end(cluster.node_mut(1));
        cluster.node_mut(1).restart();
        assert_reads(&cluster, 0..200);
    }
    assert_eq!(alter(cluster.node(1), &[("retention.bytes", &bytes(1))]), None);
    await_offset(cluster.node(1), EARLIEST, SEGMENT);
}

#[test]
fn kafka_17801_a_read_from_the_middle_of_a_segment_lists_every_abort() {
    let (cluster, _bucket) = start(1, "transaction.partition.verification.enable=false\n");
    let node = cluster.node(1);
    create(node, &[]);
    let begin = |producer| send(node, 0, &Batch::of(1, 10, now_ms()).by(producer, 0, 0).in_txn());
    let abort = |producer_id| end_transaction(node, 0, producer_id, false);
    begin(1);
    write(node, 1..41);
    begin(2);
    abort(1);
    write(node, 43..303);
    eventually("the open transaction holds uploads back", || {
        metric(node, "copy_lag_seconds") >= 1.0
    });
    assert_eq!(offset(node, TIERED), -1);
    abort(2);
    eventually("the first segments are remote", || offset(node, LOCAL) > 200);
    eventually("they are read", || end_of(&fetch(node, &[21], 1 << 20)[0]).is_some());
    let aborted = fetch(node, &[21], 1 << 20).remove(0).aborted_transactions.unwrap();
    assert_eq!(
        aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect::<Vec<_>>(),
        [(1, 0), (2, 41)]
    );
}

#[test]
fn kafka_15388_reads_pass_the_gaps_of_a_topic_that_was_compacted() {
    use rdkafka::Message as _;
    let (cluster, _bucket) = start(1, "log.cleaner.backoff.ms=100\n");
    let node = cluster.node(1);
    create(
        node,
        &[
            ("remote.storage.enable", "false"),
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
        ],
    );
    for n in 0..40 {
        // Only the first batch of each segment, and the last, keep their records.
        let key = Some(if n % 9 == 0 { vec![n] } else { vec![255] });
        send(node, 0, &Batch { key, ..Batch::of(1, 10_000, now_ms()) });
    }
    let offsets =
        || read(cluster.client(), "t", 1, 1).iter().map(|r| r.offset()).collect::<Vec<_>>();
    eventually("it is compacted", || offsets().len() == 9);
    let before = offsets();
    assert_eq!(
        alter(node, &[("remote.storage.enable", "true"), ("cleanup.policy", "delete")]),
        None
    );
    await_offset(node, LOCAL, 36);
    assert_eq!(offsets(), before);
    for from in 0..36 {
        let next = before.iter().find(|offset| **offset >= from).unwrap();
        // As in Kafka, each pass of the cleaner has left its last batch, without records.
        let (mut at, mut records) = (from, 0);
        eventually("a batch with a record", || {
            let data = fetch(node, &[at], 1).remove(0);
            for (header, _) in batches(data.records.bytes().unwrap()).map(Result::unwrap) {
                (at, records) = (header.next_offset(), header.records_count);
            }
            records > 0
        });
        assert_eq!(at, next + 1, "from {from} in {before:?}");
    }
}

#[test]
fn kafka_14915_and_19763_many_remote_partitions_advance_within_the_limits() {
    const PARTITIONS: usize = 30;
    const CACHE: f64 = 8_388_608.0;
    let (cluster, _bucket) = start(1, &format!("vltava.remote.storage.cache.bytes={CACHE}\n"));
    let node = cluster.node(1);
    node.make(&tiered(
        requests::create("t", PARTITIONS as i32 + 1, 1),
        &[("internal.segment.bytes", "1000000")],
    ));
    for (partition, _) in
        (0..PARTITIONS as i32).flat_map(|partition| (0..11).map(move |n| (partition, n)))
    {
        send(node, partition, &Batch::of(1, 190_000, now_ms()));
    }
    eventually("all is remote", || {
        metric(node, "remotelogmetadatacount") == 2.0 * PARTITIONS as f64
    });
    await_offset(node, LOCAL, 10);
    // The last partition is at its end.
    let mut from = vec![0; PARTITIONS + 1];
    eventually("all are read", || {
        let all = fetch(node, &from, 3_000_000);
        assert!(all.iter().map(|data| data.records.len()).sum::<usize>() <= 3_000_000);
        for data in all {
            assert_eq!(data.error_code, ErrorCode::None);
            let at = &mut from[data.partition_index as usize];
            *at = end_of(&data).unwrap_or(*at);
        }
        assert!(metric(node, "remote_cache_bytes") <= CACHE);
        from[..PARTITIONS] == [11; PARTITIONS]
    });
}

#[test]
fn kafka_20609_a_copied_segment_with_a_timestamp_in_the_future_leaves_the_disk() {
    let (cluster, _bucket) = start(1, "");
    let node = cluster.node(1);
    let future = ("message.timestamp.after.max.ms", "9223372036854775807");
    create(node, &[future, ("local.retention.bytes", "-2"), ("local.retention.ms", "300")]);
    write_at(node, 0, 0..100, now_ms() + 86_400_000);
    await_offset(node, LOCAL, 100);
    assert_reads(&cluster, 0..100);
}

#[test]
fn old_timestamps_do_not_make_fresh_records_expire_in_either_tier() {
    let (cluster, _bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);
    write_at(node, 0, 0..200, now_ms() - 8 * 86_400_000);
    await_offset(node, LOCAL, 2 * SEGMENT);
    sleep(Duration::from_millis(500));
    assert_eq!(offset(node, EARLIEST), 0);
    assert_reads(&cluster, 0..200);

    assert_eq!(alter(node, &[("retention.ms", "1000")]), None);
    await_offset(node, EARLIEST, 200);
}

#[test]
fn kafka_19952_expired_files_go_while_the_bucket_is_down_and_the_lag_is_shown() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..100);
    await_offset(node, LOCAL, SEGMENT);
    bucket.unmount();
    write(node, 100..300);
    eventually("the lag is shown", || metric(node, "remotecopylagsegments") == 2.0);
    assert_eq!(alter(node, &[("retention.bytes", &(12 * BATCH_BYTES).to_string())]), None);
    eventually("the expired file is gone", || segments(node) == [180, 270]);
    assert_reads(&cluster, 180..300);
    bucket.mount();
    eventually("only what has not expired is in the bucket", || {
        offset(node, LOCAL) == 270 && bucket.objects(".log").len() == 1
    });
}

#[test]
fn batches_about_as_large_as_the_cache_are_read() {
    let (cluster, _bucket) = start(1, "vltava.remote.storage.cache.bytes=8388608\n");
    let node = cluster.node(1);
    create(node, &[("internal.segment.bytes", "20000000"), ("max.message.bytes", "20000000")]);
    for megabytes in [6, 6, 6, 9, 9, 9] {
        send(node, 0, &Batch::of(1, megabytes * 1_000_000, now_ms()));
    }
    await_offset(node, LOCAL, 5);

    for at in 0..5 {
        eventually("the next batch", || end_of(&fetch(node, &[at], 1 << 20)[0]) == Some(at + 1));
    }
}
