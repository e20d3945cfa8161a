//! A bucket that is down, corrupt or another cluster's, and corruption on the disk.

use super::*;

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_bucket_that_is_down_delays_no_local_partition_and_loses_no_offset() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    node.make(&tiered(requests::create("t", 2, 1), &[]));
    write(node, 0..200);
    write_at(node, 1, 0..10, now_ms());
    await_offset(node, LOCAL, 180);
    bucket.unmount();
    let all = fetch(node, &[0, 0], 1 << 20);
    assert_eq!(
        all.iter().map(|data| (data.error_code, end_of(data))).collect::<Vec<_>>(),
        [(ErrorCode::None, None), (ErrorCode::None, Some(10))]
    );
    assert_eq!(
        [EARLIEST, 0].map(|kind| offset(node, kind)),
        [0, -100 - i64::from(ErrorCode::RequestTimedOut.code())]
    );
    assert_fails(tool(node, "doctor"), "the directory does not exist");
    delete_records(node, 95);
    bucket.mount();
    assert_reads(&cluster, 95..200);
}

#[test]
fn a_missing_truncated_or_corrupt_object_is_named_and_nothing_is_skipped() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..460);
    await_offset(node, LOCAL, 450);
    let (logs, indexes) = (bucket.objects(".log"), bucket.objects(".indexes"));
    let saved: Vec<_> =
        logs.iter().chain(&indexes).map(|path| (path, fs::read(path).unwrap())).collect();
    // The base offset, which is outside the batch's checksum.
    flip(&logs[0], 7);
    fs::remove_file(&logs[1]).unwrap();
    fs::write(&logs[2], &saved[2].1[..5000]).unwrap();
    fs::write(&logs[3], b"").unwrap();
    flip(&indexes[4], saved[9].1.len() - 1);
    for n in 0..5 {
        let code = if n == 1 { ErrorCode::KafkaStorageError } else { ErrorCode::CorruptMessage };
        eventually(&format!("{code} for segment {n}"), || {
            let data = fetch(node, &[n * SEGMENT], 1 << 20).remove(0);
            assert!(data.records.is_empty());
            data.error_code == code
        });
    }
    let error = tool(node, "doctor").unwrap_err();
    for (path, end) in logs[..4].iter().chain(&indexes[4..]).zip((1..).map(|n| n * SEGMENT)) {
        let name = path.display().to_string();
        node.await_log(&name);
        let fix = format!("before offset {end} of partition 0");
        assert!(error.lines().any(|line| line.contains(&name) && line.contains(&fix)), "{error}");
    }
    saved.iter().skip(1).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    delete_records(node, SEGMENT);
    assert_reads(&cluster, SEGMENT..460);
    tool(node, "doctor").unwrap();
}

#[test]
fn a_corrupt_local_segment_is_repaired_from_the_bucket_but_never_uploaded() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[("local.retention.bytes", "-2")]);
    write(node, 0..220);
    await_offset(node, PENDING, 180);
    flip(&node.data.join("t-0/00000000000000000090.log"), 3 * BATCH_BYTES + 100);
    _ = tool(node, "scrub");
    node.await_log("Repaired corrupt segments");
    assert_reads(&cluster, 0..220);
    flip(&node.data.join("t-0/00000000000000000180.log"), 100);
    write(node, 220..400);
    eventually("the upload fails", || metric(node, "remotecopyerrors") >= 1.0);
    assert_eq!((offset(node, PENDING), bucket.objects(".log").len()), (180, 2));
}

#[test]
fn another_cluster_with_the_same_id_neither_writes_nor_deletes() {
    let (cluster, bucket) = start(1, "");
    create(cluster.node(1), &[]);
    write(cluster.node(1), 0..200);
    await_offset(cluster.node(1), LOCAL, 180);
    eventually("old lists are gone", || bucket.objects(".root").len() == 1);
    drop(cluster);
    let (before, cluster) = (bucket.objects(""), Cluster::of(1, &bucket.settings()));
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..200);
    node.await_log("belongs to another cluster");
    node.await_log("whose owner object was deleted, run `vltava bucket claim`");
    assert_fails(tool(node, "doctor"), "vltava restore");
    assert_eq!((offset(node, LOCAL), bucket.objects("")), (0, before));
}

#[test]
fn a_quorum_recovered_from_older_metadata_finds_the_newer_segments() {
    let (mut cluster, _bucket) = start(1, "");
    let node = cluster.node_mut(1);
    let (metadata, old) = (node.data.join("__cluster_metadata-0"), node.dir.join("old"));
    create(node, &[]);
    write(node, 0..100);
    await_offset(node, LOCAL, SEGMENT);
    node.stop();
    copy(&metadata, &old);
    node.restart();
    write(node, 100..400);
    await_offset(node, LOCAL, 360);
    node.stop();
    fs::remove_dir_all(&metadata).unwrap();
    fs::rename(old, metadata).unwrap();
    recover_stopped(node);
    node.restart();
    write(node, 400..500);
    await_offset(node, LOCAL, 450);
    assert_reads(&cluster, 0..500);
}

#[test]
fn no_reader_takes_a_pending_download_for_the_end_of_the_log() {
    let (mut cluster, bucket) = start(1, "vltava.http.page=true\n");
    create(cluster.node(1), &[]);
    write(cluster.node(1), 0..400);
    await_offset(cluster.node(1), LOCAL, 360);
    cluster.node_mut(1).stop();
    let verify = format!("takeover verify --bootstrap-server {}", cluster.node(1).address());
    cluster.node_mut(1).restart();
    let node = cluster.node(1);
    await_offset(node, LATEST, 400);
    let wait = |ms| node.alter((requests::BROKER, ""), &[("remote.fetch.max.wait.ms", Some(ms))]);
    let page = || node.get("/messages?topic=t&partition=0&offset=0", "text/html").unwrap().1;
    wait("1");
    bucket.unmount();
    assert!(page().contains("tiered storage has not responded"));
    let listed = std::thread::scope(|scope| {
        let listed = scope.spawn(|| vltava(&verify).unwrap());
        std::thread::sleep(std::time::Duration::from_secs(1));
        bucket.mount();
        listed.join().unwrap()
    });
    assert!(listed.contains("log t-0 from 0 to 400, 40 batches"), "{listed}");

    wait("20000");
    cluster.node_mut(1).kill_and_restart();
    await_offset(cluster.node(1), LATEST, 400);
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let without_wait = FetchRequest { max_bytes: 1, topics, ..Default::default() };
    assert_eq!(
        end_of(&cluster.node(1).call(&without_wait, 12).responses[0].partitions[0]),
        Some(10)
    );
}
