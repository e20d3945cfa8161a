//! Does a restore of the whole cluster end right, whatever interrupts it?

use rdkafka::{
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::*;

/// The bucket of a cluster that is gone, with 30 records in three pieces and the group `g`.
fn left_behind() -> Bucket {
    let (old, bucket, _) = saved("", &[], 10);
    for end in [20, 30] {
        write(old.node(1), end - 10..end);
        commit(old.node(1), "g", 7);
        point(old.node(1));
    }
    bucket
}

#[test]
fn a_repeated_command_says_that_the_restore_has_finished() {
    let bucket = left_behind();
    let new = Cluster::of(1, &(bucket.settings() + READ_ONLY));

    for (flags, what) in [("", "this cluster"), (" --topic t --as u", "topic u")] {
        run(new.node(1), flags).unwrap();
        assert_fails(run(new.node(1), flags), &format!("An earlier restore of {what}, from point"));
    }
}

#[test]
fn all_returns_on_every_replica_and_the_new_cluster_goes_on_with_the_points() {
    let (old, bucket) = start(3, POINTS);
    let node = old.node(1);
    plain(node, &[1, 2, 3], &[("max.message.bytes", "123456")]);
    await_first_point(node);
    write(node, 0..200);
    delete_records(node, 15);
    commit(node, "g", 123);
    node.alter((requests::GROUP, "s"), &[("share.auto.offset.reset", Some("earliest"))]);
    tool(node, "console-share-consumer --topic t --group s --max-messages 185").unwrap();
    let last = point(node);
    drop(old);

    let mut new = Cluster::of(3, &(bucket.settings() + POINTS));
    let output = run(new.node(1), "").unwrap();
    assert!(output.contains("exact") && output.contains("now owns the bucket"), "{output}");
    assert_fails(run(new.node(1), ""), "already uses");
    let node = new.node(1);
    assert!(tool(node, "configs --describe --topic t").unwrap().contains("=123456"));
    assert_eq!(committed(node, "g"), Some(123));
    assert!(tool(node, "share-groups --describe --group s").unwrap().contains(" 200 "));

    let leader = crate::healing::placement(node, "t")[0].0;
    write(new.node(leader), 200..210);
    assert!(point(node) > last);
    assert!(restore(node, "verify").unwrap().contains("records in"));
    restore(node, &format!("verify --point {last}")).unwrap();
    new.node_mut(leader).kill();
    bucket.unmount();
    assert_reads(&new, 15..210);
}

#[test]
fn a_tiered_topic_returns_as_of_the_point_although_the_tier_went_on() {
    let (new, _bucket, later) = restored_to_earlier();
    let node = new.node(1);
    assert_eq!(offsets_of(&new, "t"), all(0..200));

    write(node, 200..400);
    eventually("uploads go on", || offset(node, TIERED) >= 359);
    point(node);
    assert_fails(tool(node, "bucket clean --execute"), "restore points from before a restore");
    assert!(restore(node, &format!("verify --point {later}")).unwrap().contains("500 records"));
    assert!(restore(node, "verify").unwrap().contains("400 records"));
}

#[test]
fn an_unfinished_restore_survives_a_crash_and_nothing_harms_its_bucket() {
    let bucket = left_behind();
    let (path, content) = spoil(&bucket);
    let mut new = Cluster::of(1, &(bucket.settings() + OFTEN));
    assert_fails(run(new.node(1), ""), &format!("{} is corrupt", path.display()));
    let points = bucket.of_points("points");

    let node = new.node_mut(1);
    node.kill_and_restart();
    node.await_listening();
    await_doctor(node, "is unfinished, and goes on by itself");
    assert_fails(tool(node, "bucket claim --force"), "restore is unfinished");
    assert_fails(tool(node, "backup now"), "restore of this cluster is unfinished");
    assert!(offset(node, LATEST) < 0, "the partition is closed");
    assert_eq!(bucket.of_points("points"), points);

    fs::write(&path, content).unwrap();
    eventually("it ends by itself", || offset(node, LATEST) == 30);
    assert_eq!(committed(node, "g"), Some(7));
    assert_eq!(offsets_of(&new, "t"), all(0..30));
}

#[test]
fn a_restore_goes_on_without_a_corrupt_piece_only_if_the_operator_says_so() {
    let bucket = left_behind();
    spoil(&bucket);
    let new = Cluster::of(1, &(bucket.settings() + POINTS));

    assert_fails(run(new.node(1), ""), "--accept missing-records");
    let output = run(new.node(1), " --ignore-problems").unwrap();
    assert!(output.contains("Warning: ignoring a problem (missing-records)"), "{output}");
    assert!(output.contains("records may be missing"), "{output}");
    assert_eq!(offsets_of(&new, "t"), [all(0..10), all(20..30)].concat());
}

#[test]
fn after_an_abort_another_cluster_can_restore() {
    let bucket = left_behind();
    let (path, content) = spoil(&bucket);
    let first = Cluster::of(1, &(bucket.settings() + OFTEN));
    run(first.node(1), "").unwrap_err();

    run(first.node(1), " --abort").unwrap();
    assert_eq!(tool(first.node(1), "topics --list --exclude-internal").unwrap().trim(), "");
    assert_fails(run(first.node(1), " --abort"), "no restore is under way");
    assert_fails(tool(first.node(1), "backup status"), "was aborted");

    fs::write(&path, content).unwrap();
    let second = Cluster::of(1, &(bucket.settings() + POINTS));
    run(second.node(1), "").unwrap();
    assert_eq!(committed(second.node(1), "g"), Some(7));
}

#[test]
fn of_two_overlapping_restores_only_one_succeeds() {
    let bucket = left_behind();
    let (path, content) = spoil(&bucket);
    let [first, second] = [(); 2].map(|()| Cluster::of(1, &(bucket.settings() + POINTS)));
    run(first.node(1), "").unwrap_err();

    assert_fails(run(second.node(1), ""), "is running");
    run(second.node(1), " --force").unwrap_err();
    fs::write(&path, content).unwrap();

    await_doctor(first.node(1), "was aborted (another cluster has taken");
    eventually("the second ends", || offset(second.node(1), LATEST) == 30);
}

#[test]
fn a_rejected_restore_can_be_repeated_although_the_old_cluster_got_new_producers() {
    let (mut old, bucket, _) = saved("", &[], 10);
    let new = Cluster::of(1, &(bucket.settings() + POINTS));
    assert_fails(run(new.node(1), ""), "is running");

    // A restarted broker takes another block of producer ids.
    old.node_mut(1).stop();
    old.node_mut(1).restart();
    let mut producer = old.node(1).client();
    let producer: BaseProducer = producer.set("enable.idempotence", "true").create().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("new")).unwrap();
    producer.flush(crate::harness::WAIT_TIMEOUT).unwrap();
    point(old.node(1));
    old.node_mut(1).stop();

    run(new.node(1), " --force").unwrap();
    assert_eq!(offset(new.node(1), LATEST), 11);
}

#[test]
fn a_broker_without_access_to_the_bucket_stops_neither_points_nor_heartbeats() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let link = bucket.0.path().join("link");
    std::os::unix::fs::symlink(bucket.path(), &link).unwrap();
    let settings = cluster.settings(&(bucket.settings() + OFTEN));
    for node in &mut cluster.nodes {
        let own = settings.replace("/bucket\n", if node.id == 1 { "/link\n" } else { "/bucket\n" });
        node.configure(&own);
        node.format(crate::harness::CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    let node = cluster.node(2);
    plain(node, &[2, 3], &[]);
    await_first_point(node);

    fs::remove_file(link).unwrap();
    write(node, 0..10);
    let holds =
        |output: String| output.lines().any(|l| l.starts_with("t-0 ") && l.contains(" 10 "));
    eventually("a point has them", || holds(plan(node).unwrap_or_else(|output| output)));
    let new = Cluster::of(1, &(bucket.settings() + POINTS));
    assert_fails(run(new.node(1), " --ignore-problems --max-replication-factor 1"), "is running");
}

#[test]
fn a_restore_does_not_open_topics_that_were_closed() {
    let closed = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                  super.users=User:ANONYMOUS\n";
    let (_old, bucket, _) = saved(closed, &[], 10);
    let new = |more: &str| Cluster::of(1, &(bucket.settings() + READ_ONLY + more));

    assert_fails(run(new("").node(1), ""), "would let everyone in");
    let open = format!("{closed}allow.everyone.if.no.acl.found=true\n");
    assert_fails(run(new(&open).node(1), ""), "allow.everyone.if.no.acl.found=true: remove that");
    run(new(closed).node(1), "").unwrap();
}

/// The old cluster has tiered the offsets up to 450 after the first point, which ends at 200.
fn restored_to_earlier() -> (Cluster, Bucket, u64) {
    let (old, bucket) = start(1, POINTS);
    let node = old.node(1);
    create(node, &[]);
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
    let earlier = point(node);
    write(node, 200..500);
    await_offset(node, LOCAL, 450);
    let later = point(node);
    drop(old);

    let new = Cluster::of(1, &(bucket.settings() + POINTS));
    run(new.node(1), &format!(" --point {earlier}")).unwrap();
    (new, bucket, later)
}

fn write_own(node: &Node, batches: usize) {
    for _ in 0..batches {
        let values = vec![vec![b'n'; 1000]; 10];
        send(node, 0, &Batch { values, timestamp: now_ms(), ..Batch::default() });
    }
}

#[test]
fn a_recovery_does_not_adopt_what_the_restore_has_left_behind() {
    let (mut new, _bucket, _) = restored_to_earlier();
    let node = new.node_mut(1);
    write_own(node, 1);
    point(node);
    node.stop();
    recover_stopped(node);

    // Metadata from before the restore would get its timeline from here.
    let survey = fs::read_to_string(node.dir.join("surveys/node-1.survey")).unwrap();
    let survey: serde_json::Value = serde_json::from_str(survey.lines().nth(1).unwrap()).unwrap();
    let seen = &survey["bucket"];
    assert!(seen["timeline"].as_u64().is_some_and(|timeline| timeline != 0), "{seen}");
    node.restart();

    let records = read(new.client(), "t", 1, 210);
    assert_eq!(records.len(), 210);
    assert!(records[200..].iter().all(|record| record.payload().unwrap()[0] == b'n'));
}

#[test]
fn without_its_lists_each_point_still_has_its_own_history() {
    let (new, bucket, later) = restored_to_earlier();
    let node = new.node(1);
    write_own(node, 30);
    eventually("they are tiered", || offset(node, LOCAL) >= 450);
    let own = point(node);
    fs::remove_dir_all(bucket.path().join("vltava/lists")).unwrap();

    run(node, &format!(" --point {later} --topic t --as old")).unwrap();
    run(node, &format!(" --point {own} --topic t --as own")).unwrap();
    assert_eq!(offsets_of(&new, "old"), all(0..500));
    let records = read(new.client(), "own", 1, 500);
    assert!(records[200..].iter().all(|record| record.payload().unwrap()[0] == b'n'));
}

#[test]
fn a_copy_of_a_validated_topic_names_the_alias_for_its_schemas() {
    let (cluster, _bucket, unvalidated) = saved("", &[], 10);
    let node = cluster.node(1);
    assert_eq!(alter(node, &[("confluent.value.schema.validation", "true")]), None);
    point(node);

    for output in [restore(node, "plan --topic t --as u"), run(node, " --topic t --as u")] {
        let output = output.unwrap();
        assert!(output.contains(r#"PUT /config/u-value with {"alias": "t-value"}"#), "{output}");
    }
    for flags in ["--as t".to_owned(), format!("--as u --point {unvalidated}")] {
        let output = restore(node, &format!("plan --topic t {flags}")).unwrap();
        assert!(!output.contains("PUT /config"), "{output}");
    }
}

#[test]
fn a_stuck_copy_is_not_taken_for_another() {
    let (cluster, bucket, first) = saved("", &[], 10);
    let node = cluster.node(1);
    write(node, 10..20);
    point(node);
    spoil(&bucket);
    run(node, " --topic t --as x").unwrap_err();

    assert_fails(run(node, &format!(" --point {first} --topic t --as x")), "another restore");
    assert_fails(run(node, " --topic t --as x"), "is corrupt");
    run(node, " --abort").unwrap();
    run(node, &format!(" --point {first} --topic t --as y")).unwrap();
}

#[test]
fn a_copy_that_was_deleted_while_it_loaded_is_not_undeleted() {
    let (cluster, bucket, _) = saved("vltava.topic.undelete.ms=600000\n", &[], 10);
    let node = cluster.node(1);
    write(node, 10..20);
    point(node);
    spoil(&bucket);
    run(node, " --topic t --as x").unwrap_err();

    tool(node, "topics --delete --topic x").unwrap();
    eventually("the restore has ended", || tool(node, "backup status").is_ok());
    assert_fails(tool(node, "undelete x"), "was deleted during its restore");
}

#[test]
fn a_topic_takes_no_record_that_an_abort_would_remove() {
    let (cluster, bucket) = start(1, POINTS);
    let node = cluster.node(1);
    node.make(&requests::place("t", &[&[1], &[1]]));
    await_first_point(node);
    for partition in [0, 1] {
        write_at(node, partition, 0..10, now_ms());
        point(node);
    }
    let (path, content) = spoil(&bucket);
    assert_fails(run(node, " --topic t --as x"), "x-1");
    let produce = || {
        let request = requests::produce("x", &Batch::of(1, 10, -1), None);
        node.call(&request, 9).responses.remove(0).partition_responses.remove(0)
    };

    let end = || tool(node, "get-offsets --topic-partitions x:0");
    eventually("x-0 is loaded", || end().is_ok_and(|output| output.contains("x:0:10")));
    let rejected = produce();
    assert_eq!(rejected.error_code, ErrorCode::LeaderNotAvailable);
    assert!(rejected.error_message.unwrap().contains("is being restored"));

    fs::write(path, content).unwrap();
    eventually("the restore has ended", || tool(node, "backup status").is_ok());
    assert_eq!(produce().base_offset, 10);
}

#[test]
fn offsets_return_although_their_metadata_exceeds_the_new_limit() {
    let (old, bucket, _) = saved("", &[], 10);
    let mut offsets = rdkafka::TopicPartitionList::new();
    let mut entry = offsets.add_partition("t", 0);
    entry.set_offset(rdkafka::Offset::Offset(7)).unwrap();
    entry.set_metadata("m".repeat(100));
    let consumer: BaseConsumer = old.client().set("group.id", "g").create().unwrap();
    consumer.commit(&offsets, CommitMode::Sync).unwrap();
    point(old.node(1));

    let new = Cluster::of(1, &(bucket.settings() + READ_ONLY + "offset.metadata.max.bytes=10\n"));
    run(new.node(1), "").unwrap();
    assert_eq!(committed(new.node(1), "g"), Some(7));
    new.node(1).await_log("Restoring offsets without their metadata");
}

#[test]
fn the_records_of_a_mirror_topic_are_saved_once_it_is_promoted() {
    let source = Cluster::of(1, "");
    plain(source.node(1), &[1], &[]);
    write(source.node(1), 0..100);
    let bucket = Bucket::new();
    let mut copy = Cluster::unformatted(&[Roles::Both]);
    let settings = copy.settings(&(bucket.settings() + POINTS));
    copy.nodes[0].configure(&settings);
    copy.nodes[0].format("AAAAAAAAAAAAAAAAAAAACA", &[]);
    copy.nodes[0].restart();

    let node = copy.node(1);
    tool(node, &format!("mirror create --source {}", source.node(1).address())).unwrap();
    await_first_point(node);
    await_offset(node, LATEST, 100);
    point(node);
    assert_fails(restore(node, "verify"), "was a mirror topic");

    tool(node, "mirror promote --quiet 1 --fence").unwrap();
    await_saved(node, "t-0", 100);
}

#[test]
fn a_point_is_readable_behind_any_number_of_unreadable_ones() {
    let (cluster, bucket, number) = saved("", &[], 10);
    let node = cluster.node(1);
    node.freeze();
    let last = bucket.of_points("points").pop().unwrap();
    for later in number + 1..number + 100 {
        fs::write(last.with_file_name(format!("{later:020}")), [1; 600]).unwrap();
    }

    assert!(restore(node, &format!("verify --point {number}")).unwrap().contains("10 records"));
    let list = restore(node, "list").unwrap_err();
    assert!(list.contains("unreadable") && list.contains("incomplete: 99 of"), "{list}");
    for words in ["plan", "plan --point 2100-01-01T00:00:00Z"] {
        assert_fails(restore(node, words), &format!("Pass --point {number}"));
    }
    node.thaw();
}

#[test]
fn a_time_long_after_the_last_point_is_not_taken_for_that_point() {
    let (cluster, _bucket, _) = saved("", &[], 10);
    let plan = restore(cluster.node(1), "plan --point 2100-01-01T00:00:00Z");
    assert_fails(plan, "has written no point since");
}

#[test]
fn a_corrupt_tiered_segment_stops_a_copy_and_a_whole_restore() {
    let (old, bucket) = start(1, POINTS);
    let node = old.node(1);
    create(node, &[]);
    write(node, 0..200);
    await_offset(node, LOCAL, 180);
    point(node);
    let path = bucket.objects(".log").remove(1);
    fs::write(&path, vec![0; 9 * BATCH_BYTES]).unwrap();
    let cause = format!("{} is corrupt", path.display());

    let new = Cluster::of(1, &(bucket.settings() + READ_ONLY));
    assert_fails(run(new.node(1), ""), &cause);

    assert_fails(run(node, " --topic t --as aborted"), &cause);
    assert_eq!(bucket.objects(".log").len(), 3);
    assert_fails(tool(node, "bucket clean --topic aborted --execute"), "is being restored");
    run(node, " --abort").unwrap();
    eventually("its segment is purged", || {
        _ = tool(node, &format!("backup expire --before {} --execute", point(node)));
        bucket.objects(".log").iter().all(|path| !path.to_str().unwrap().contains("/aborted-"))
    });

    assert_fails(run(node, " --topic t --as x"), &cause);
    run(node, " --topic t --as x --accept missing-records").unwrap();
    assert_eq!(offsets_of(&old, "x"), [all(0..90), all(180..200)].concat());
}
