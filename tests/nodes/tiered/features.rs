//! KIP-405 as clients and tools see it.

use super::*;

#[test]
fn every_kind_of_offset_and_every_reader_sees_both_tiers() {
    let (cluster, _bucket) = start(1, "vltava.http.page=true\n");
    let (node, base_ms) = (cluster.node(1), now_ms() - 100_000);
    create(node, &[]);
    assert_eq!([EARLIEST, LOCAL, TIERED, PENDING].map(|kind| offset(node, kind)), [0, 0, -1, -1]);
    write_at(node, 0, 0..100, base_ms);
    // The highest timestamp is remote.
    write_at(node, 0, 100..110, base_ms + 50_000);
    write_at(node, 0, 110..400, base_ms);
    await_offset(node, LOCAL, 360);
    assert_eq!(
        [EARLIEST, TIERED, PENDING, LATEST, -3].map(|kind| offset(node, kind)),
        [0, 359, 360, 400, 109]
    );
    assert_eq!(
        [0, 95, 300, 50_105, 60_000].map(|ms| offset(node, base_ms + ms)),
        [0, 95, 100, 105, -1]
    );
    assert_reads(&cluster, 0..400);
    node.alter((requests::GROUP, "s"), &[("share.auto.offset.reset", Some("earliest"))]);
    let shared =
        tool(node, "console-share-consumer --topic t --group s --max-messages 400").unwrap();
    assert_eq!(shared.lines().filter(|line| line.len() == 1000).count(), 400);
    assert_eq!(metric(node, "remotelogsizebytes{topic=\"t\"}"), 36.0 * BATCH_BYTES as f64);
    assert!(node.get("/maintenance", "text/html").unwrap().1.contains("Upload lag"));

    delete_records(node, 125);
    assert_eq!([EARLIEST, base_ms].map(|kind| offset(node, kind)), [125, 125]);
    assert_eq!(fetch(node, &[124], 1 << 20)[0].error_code, ErrorCode::OffsetOutOfRange);
    assert_reads(&cluster, 125..400);
}

#[test]
fn configs_are_checked_as_in_kafka() {
    let (cluster, _bucket) = start(1, "");
    let node = cluster.node(1);
    create(node, &[("retention.bytes", "1000000")]);
    for (configs, cause) in [
        (&[("cleanup.policy", "compact")][..], "cleanup.policy=delete"),
        (&[("local.retention.bytes", "1000001")], "must not be more than retention.bytes"),
        (&[("local.retention.ms", "-1")], "must not be -1"),
        (&[("remote.copy.lag.bytes", "2")], "local.retention.bytes"),
        (&[("remote.log.copy.disable", "true")], "identical value"),
        (&[("remote.storage.enable", "false")], "remote.log.delete.on.disable=true"),
    ] {
        assert!(alter(node, configs).is_some_and(|text| text.contains(cause)), "{configs:?}");
    }
    assert!(
        node.alter((requests::TOPIC, "t"), &[("remote.storage.enable", None)])
            .error_message
            .is_some()
    );
}

#[test]
fn tiering_needs_a_bucket_on_every_broker() {
    let (mut cluster, _bucket) = start(1, "");
    create(cluster.node(1), &[]);
    let plain = cluster.settings("");
    let node = cluster.node_mut(1);
    node.stop();
    node.configure(&plain);
    assert!(
        node.rejection().contains("topic t is tiered, but vltava.remote.storage.url is not set")
    );
    drop(cluster);
    let made = Node::alone("").call(&tiered(requests::create("t", 1, 1), &[]), 7).topics.remove(0);
    assert!(made.error_message.unwrap().contains("Set vltava.remote.storage.url on broker 1"));
}

#[test]
fn copying_waits_for_its_lag_its_quota_and_its_switch_but_not_beyond_the_age() {
    let (cluster, _bucket) = start(1, "");
    let node = cluster.node(1);
    let all = |key, value| {
        assert_eq!(node.alter((requests::BROKER, ""), &[(key, value)]).error_message, None)
    };
    create(
        node,
        &[
            ("local.retention.bytes", "-2"),
            ("remote.copy.lag.ms", "3600000"),
            ("remote.copy.lag.bytes", "200000"),
        ],
    );
    write(node, 0..400);
    await_offset(node, PENDING, 2 * SEGMENT);
    all("remote.log.manager.copy.max.bytes.per.second", Some("1"));
    all("vltava.remote.storage.max.age.ms", Some("200"));
    await_offset(node, PENDING, 3 * SEGMENT);
    eventually("the next one waits", || metric(node, "copy_lag_seconds") >= 1.0);
    assert_eq!(offset(node, PENDING), 3 * SEGMENT);
    all("remote.log.manager.copy.max.bytes.per.second", None);
    await_offset(node, PENDING, 400);
    assert_eq!(alter(node, &[("remote.log.copy.disable", "true")]), None);
    write(node, 400..600);
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(offset(node, PENDING), 400);
}

#[test]
fn disabling_and_deleting_remove_all_objects_but_undelete_keeps_them() {
    let (cluster, bucket) = start(1, "vltava.topic.undelete.ms=3600000\n");
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
    assert_eq!(
        alter(
            node,
            &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]
        ),
        None
    );
    eventually("the objects are gone", || bucket.objects("").is_empty());
    assert_reads(&cluster, 180..200);
    assert_eq!(alter(node, &[("remote.storage.enable", "true")]), None);
    write(node, 200..400);
    await_offset(node, LOCAL, 360);
    tool(node, "topics --delete --topic t").unwrap();
    std::thread::sleep(std::time::Duration::from_secs(1));
    tool(node, "undelete t --as u").unwrap();
    assert_eq!(read(cluster.client(), "u", 1, 220).len(), 220);
    tool(node, "topics --delete --topic u").unwrap();
    tool(node, "undelete --purge u").unwrap();
    eventually("the objects are gone", || bucket.objects("").is_empty());
}

#[test]
fn a_new_replica_copies_only_the_tail_and_knows_the_producers() {
    let (mut cluster, _bucket) = start(3, "");
    cluster
        .node(1)
        .make(&tiered(requests::place("t", &[&[1]]), &[("local.retention.bytes", "-2")]));
    let first =
        Batch { values: (0..10).map(value).collect(), timestamp: now_ms(), ..Batch::default() }
            .by(7, 0, 0);
    send(cluster.node(1), 0, &first);
    write(cluster.node(1), 10..400);
    await_offset(cluster.node(1), PENDING, 360);
    let file = cluster.node(1).dir.join("move.json");
    fs::write(&file, r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2]}]}"#)
        .unwrap();
    tool(
        cluster.node(1),
        &format!("reassign-partitions --execute --reassignment-json-file {}", file.display()),
    )
    .unwrap();
    await_offset(cluster.node(2), LATEST, 400);
    assert_eq!(segments(cluster.node(2)), [360]);
    cluster.node_mut(2).kill_and_restart();
    send(cluster.node(2), 0, &first);
    assert_reads(&cluster, 0..400);
}

#[test]
fn lists_of_several_pages_are_searched_and_expire() {
    // A segment for each batch, and 256 in a page.
    const END: i64 = 6000;
    let (cluster, bucket) = start(1, "");
    let (node, base_ms) = (cluster.node(1), now_ms() - 100_000);
    create(node, &[("internal.segment.bytes", "11000"), ("local.retention.bytes", "0")]);
    for first in (0..END).step_by(1000) {
        write_at(node, 0, first..first + 1000, base_ms);
        await_offset(node, LOCAL, first + 1000);
    }
    assert_eq!(bucket.objects(".page").len(), 2);
    assert_reads(&cluster, 0..END);
    let edges = [0, 2559, 2560, 5119, 5120, END - 1];
    assert_eq!(edges.map(|at| offset(node, base_ms + at)), edges);
    let counts = || [".page", ".log", ".root"].map(|suffix| bucket.objects(suffix).len());
    for (start, pages) in [(1005, 2), (2560, 1), (5500, 0)] {
        delete_records(node, start);
        eventually("the rest is deleted", || counts() == [pages, (600 - start / 10) as usize, 1]);
        assert_reads(&cluster, start..END);
    }
}

#[test]
fn broker_defaults_and_limits_on_reads_change_while_brokers_run() {
    let (cluster, _bucket) = start(1, "log.remote.copy.lag.ms=3600000\n");
    let node = cluster.node(1);
    let all = |key, value| {
        assert_eq!(node.alter((requests::BROKER, ""), &[(key, value)]).error_message, None);
    };
    let configs = [("remote.storage.enable", "true"), ("internal.segment.bytes", "100000")];
    node.make(&requests::with(requests::create("t", 1, 1), &configs));
    write(node, 0..400);
    all("log.remote.copy.lag.bytes", Some("200000"));
    await_offset(node, PENDING, 2 * SEGMENT);
    all("log.remote.copy.lag.ms", Some("0"));
    await_offset(node, PENDING, 4 * SEGMENT);
    all("log.local.retention.bytes", Some("200000"));
    await_offset(node, LOCAL, 2 * SEGMENT);
    all("log.local.retention.ms", Some("1"));
    await_offset(node, LOCAL, 400);

    all("remote.log.manager.fetch.max.bytes.per.second", Some("1"));
    all("remote.list.offsets.request.timeout.ms", Some("100"));
    eventually("a first read", || end_of(&fetch(node, &[0], 1)[0]).is_some());
    // Version 9 has no timeout of its own. The default is 30 s.
    let partitions = vec![ListOffsetsPartition { timestamp: -3, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let began = std::time::Instant::now();
    assert_eq!(
        node.call(&request, 9).topics[0].partitions[0].error_code,
        ErrorCode::RequestTimedOut
    );
    assert!(began.elapsed().as_secs() < 20);
    all("remote.log.manager.fetch.max.bytes.per.second", None);
    assert_reads(&cluster, 0..400);
}

#[test]
fn encryption_by_the_plug_in_stops_the_start() {
    let (cluster, bucket) = (Cluster::unformatted(&[Roles::Both]), Bucket::new());
    let settings = bucket.settings() + "rsm.config.encryption.enabled=TRUE \n";
    cluster.nodes[0].configure(&cluster.settings(&settings));
    let checked = vltava(&format!("config check {}", cluster.nodes[0].config()));
    assert_fails(checked, "segments would be uploaded unencrypted");
}

#[test]
fn the_deletion_hold_keeps_the_bucket_but_lets_local_segments_go() {
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    let hold = |value| node.alter((requests::BROKER, ""), &[("vltava.deletion.hold", value)]);
    assert_eq!(hold(Some("true")).error_message, None);
    create(node, &[("retention.bytes", "1")]);
    write(node, 0..400);
    await_offset(node, LOCAL, 360);
    assert_eq!(offset(node, EARLIEST), 0);
    tool(node, "topics --delete --topic t").unwrap();
    tool(node, "undelete t --purge").unwrap();
    // Five times the delay of a purge.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(bucket.objects(".log").len(), 4);
    assert_eq!(hold(None).error_message, None);
    eventually("the objects are deleted", || bucket.objects(".log").is_empty());
}
