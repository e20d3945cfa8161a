//! Do points keep what a mistake or a fork has taken from the logs, and only for their retention?

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use rdkafka::producer::{BaseProducer, BaseRecord};

use super::*;
use crate::harness::{WAIT_TIMEOUT, binary};

#[test]
fn a_wrong_retention_is_undone_in_the_running_cluster() {
    let (cluster, _bucket, before) = saved("", &[], 200);
    let node = cluster.node(1);
    std::thread::sleep(Duration::from_millis(5));
    let mistake = vltava_app::base::civil::rfc3339(now_ms());

    assert_eq!(alter(node, &[("retention.ms", "1")]), None);
    await_offset(node, EARLIEST, 200);
    let after = point(node);

    run(node, &format!(" --point {mistake} --topic t --as by-time")).unwrap();
    run(node, &format!(" --point {before} --topic t --as by-number")).unwrap();
    run(node, " --topic t --as newest").unwrap();
    assert_eq!(offsets_of(&cluster, "by-time"), all(0..200));
    assert_eq!(offsets_of(&cluster, "by-number"), all(0..200));
    assert_eq!(offsets_of(&cluster, "newest"), all(0..0));

    assert_fails(run(node, " --topic t --as newest"), "has a topic of that name");
    assert_fails(run(node, " --topic typo --as x"), "no such topic");
    assert_fails(
        run(node, &format!(" --point {} --topic t --as x", after + 9)),
        "has the points 1 to",
    );
    assert_fails(
        run(node, " --point 2001-01-01T00:00:00Z --topic t --as x"),
        "the oldest point is",
    );
    assert_fails(run(node, ""), "pass --topic and --as");
    assert_eq!(restore(node, "list").unwrap().matches(" exact").count() as u64, after);
}

#[test]
fn a_deleted_topic_returns_with_all_partitions_although_its_name_was_reused() {
    let (cluster, _bucket) = start(1, POINTS);
    let node = cluster.node(1);
    let id = node.make(&requests::create("t", 3, 1));
    await_first_point(node);
    write(node, 0..30);
    point(node);
    tool(node, "topics --delete --topic t").unwrap();
    node.create("t", 1);
    write(node, 0..10);
    point(node);

    assert!(restore(node, "list").unwrap().contains(&format!("topic t (id {id})")));
    let live = restore(node, "plan --topic t --as x").unwrap();
    assert!(live.contains(&format!("pass --topic {id}")), "{live}");
    run(node, &format!(" --topic {id} --as old")).unwrap();

    assert_eq!(offsets_of(&cluster, "old"), all(0..30));
    assert_eq!(crate::healing::placement(node, "old").len(), 3);
    assert_eq!(offsets_of(&cluster, "t"), all(0..10));
    assert!(tool(node, "configs --describe --topic old").unwrap().contains(" retention.ms=-1"));
    assert_fails(run(node, " --topic t --as __share_group_state"), "an internal topic");

    let expiry = tool(node, &format!("backup expire --before {} --execute", point(node))).unwrap();
    assert!(expiry.contains("no later point has the deleted topic t"), "{expiry}");
}

/// The log loses its end, and then gets other records at those offsets, up to within a batch.
#[test]
fn a_log_that_has_forked_starts_a_new_chain_and_the_old_one_stays() {
    let dirs = "log.dirs=DIR/data\nmetadata.log.dir=DIR/metadata\n";
    let (mut cluster, _bucket, _) = saved(dirs, &[], 100);
    let node = cluster.node_mut(1);
    node.stop();
    let old = node.dir.join("old");
    copy(&node.data, &old);
    node.restart();
    write(node, 100..200);
    point(node);
    node.stop();
    copy(&old, &node.data);
    node.restart();

    let node = cluster.node(1);
    let values = vec![b"other".to_vec(); 133];
    send(node, 0, &Batch { values, timestamp: now_ms(), ..Batch::default() });
    point(node);

    let doctor = tool(node, "doctor").unwrap_or_else(|output| output);
    let advice = doctor.split_once("`vltava restore run").unwrap_or_else(|| panic!("{doctor}")).1;
    run(node, &advice.split('`').next().unwrap().replace("NAME", "lost")).unwrap();
    run(node, " --topic t --as now --accept truncated-logs").unwrap();
    assert_eq!(metric(node, "vltava_restore_point_partitions_forked"), 1.0);
    assert_eq!(offsets_of(&cluster, "lost"), all(0..200));
    let now = read(cluster.client(), "now", 1, 233);
    assert!(now[100..].iter().all(|record| record.payload() == Some(b"other")));

    tool(node, &format!("backup expire --before {} --execute", point(node))).unwrap();
    assert!(!tool(node, "backup status").unwrap().contains("has lost records"));
}

/// A topic on brokers 2 and 3 with 100 records.
fn with_unclean_elections() -> (Bucket, Cluster) {
    let bucket = Bucket::new();
    let settings = format!("{}{POINTS}offsets.topic.replication.factor=1\n", bucket.settings());
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker, Roles::Broker], &settings);
    plain(cluster.node(1), &[2, 3], &[("unclean.leader.election.enable", "true")]);
    await_first_point(cluster.node(1));
    write(cluster.node(2), 0..100);
    (bucket, cluster)
}

/// The second log ends within a batch of the first, which is then elected again.
#[test]
fn each_point_between_unclean_elections_has_the_log_that_was_served() {
    let (_bucket, mut cluster) = with_unclean_elections();
    cluster.node_mut(3).stop();
    write(cluster.node(2), 100..200);
    point(cluster.node(1));

    cluster.node_mut(2).stop();
    cluster.node_mut(3).restart();
    let values = vec![b"other".to_vec(); 33];
    send(cluster.node(3), 0, &Batch { values, timestamp: now_ms(), ..Batch::default() });
    let shorter = point(cluster.node(1));

    cluster.node_mut(3).stop();
    cluster.node_mut(2).restart();
    write(cluster.node(2), 200..210);
    point(cluster.node(1));

    cluster.node_mut(3).restart();
    cluster.await_brokers();
    run(cluster.node(1), " --topic t --as newest --accept truncated-logs").unwrap();
    run(cluster.node(1), &format!(" --point {shorter} --topic t --as between")).unwrap();
    assert_eq!(offsets_of(&cluster, "newest"), all(0..210));
    let between = read(cluster.client(), "between", 1, 133);
    assert_eq!(between.len(), 133);
    assert!(between[100..].iter().all(|record| record.payload() == Some(b"other")));
}

#[test]
fn a_fork_is_reported_while_the_chain_awaits_its_replacement() {
    let (bucket, mut cluster) = with_unclean_elections();
    point(cluster.node(1));
    cluster.node_mut(3).stop();
    write(cluster.node(2), 100..200);
    point(cluster.node(1));

    // Without a leader, nothing replaces the chain that has the corrupt piece.
    cluster.node_mut(2).stop();
    spoil(&bucket);
    let output = tool(cluster.node(1), "backup now --verify").unwrap_or_else(|output| output);
    assert!(output.contains("t-0 is uploaded again"), "{output}");

    cluster.node_mut(3).restart();
    await_offset(cluster.node(3), LATEST, 100);
    point(cluster.node(1));
    let output = tool(cluster.node(1), "backup status").unwrap_or_else(|output| output);
    assert!(output.contains("the log of t-0 has lost records"), "{output}");
}

#[test]
fn the_records_of_a_lost_disk_stay_when_retention_passes_their_offsets() {
    let dirs = "log.dirs=DIR/data\nmetadata.log.dir=DIR/metadata\n";
    let (mut cluster, _bucket, before) = saved(dirs, &[], 100);
    let node = cluster.node_mut(1);
    node.stop();
    fs::remove_dir_all(&node.data).unwrap();
    node.format(crate::harness::CLUSTER_ID, &["--ignore-formatted"]);
    node.restart();

    let node = cluster.node(1);
    await_doctor(node, "their brokers are running, so check");
    // The replica is offline until the controller has learned of its new directory.
    let elect = "leader-election --election-type unclean --topic t --partition 0";
    eventually("it is elected", || tool(node, elect).is_ok());
    await_offset(node, LATEST, 0);
    let empty = point(node);
    let lost = "the log of t-0 has lost records that point";
    assert_fails(restore(node, "verify"), lost);
    assert_fails(run(node, " --topic t --as x"), lost);
    assert!(restore(node, &format!("plan --point {empty}")).unwrap().contains(lost));

    write(node, 0..400);
    assert_eq!(alter(node, &[("retention.bytes", "1")]), None);
    eventually("retention has passed them", || offset(node, EARLIEST) > 100);
    point(node);

    run(node, &format!(" --point {before} --topic t --as lost")).unwrap();
    assert_eq!(offsets_of(&cluster, "lost"), all(0..100));
}

#[test]
fn a_clean_stop_writes_a_point() {
    let (mut old, bucket, _) = saved("", &[], 10);
    write(old.node(1), 10..110);
    await_doctor(old.node(1), "a restore would lose");
    old.node_mut(1).stop();

    let new = Cluster::of(1, &(bucket.settings() + READ_ONLY));
    run(new.node(1), "").unwrap();
    assert_eq!(offsets_of(&new, "t"), all(0..110));
}

#[test]
fn a_stop_right_after_a_restart_saves_every_acknowledged_record() {
    let (mut cluster, _bucket, _) = saved("", &[], 10);
    let node = cluster.node_mut(1);
    node.kill_and_restart();
    write(node, 10..20);

    let producer: BaseProducer = node.client().set("linger.ms", "0").create().unwrap();
    let has_stopped = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let began = Instant::now();
            while !has_stopped.load(Relaxed) && began.elapsed() < WAIT_TIMEOUT {
                _ = producer.send(BaseRecord::to("t").key("k").payload("v"));
                producer.poll(Duration::from_millis(1));
            }
        });
        eventually("records arrive", || offset(node, LATEST) > 20);
        node.stop();
        has_stopped.store(true, Relaxed);
    });
    drop(producer);

    let end = saved_end(node, "t-0").unwrap();
    node.restart();
    await_offset(node, LATEST, end);
}

#[test]
fn the_age_grows_while_no_point_is_written() {
    let (cluster, bucket) = start(1, OFTEN);
    let node = cluster.node(1);
    plain(node, &[1], &[]);
    await_first_point(node);
    write(node, 0..10);
    await_saved(node, "t-0", 10);

    bucket.unmount();
    write(node, 10..20);
    eventually("the age is shown", || metric(node, "vltava_restore_point_age_seconds") >= 3.0);
    assert!(metric(node, "vltava_remote_unsaved_seconds") >= 2.0);
    assert_fails(tool(node, "backup status"), "a restore can lack");
    assert_fails(tool(node, "backup now"), "does not exist");

    bucket.mount();
    await_saved(node, "t-0", 20);
    eventually("all is well", || tool(node, "backup status").is_ok());
}

#[test]
fn deleted_records_leave_the_bucket_with_the_retention_of_the_points() {
    // The retention comes first: a point keeps the one that it was written with.
    let retention = "vltava.remote.storage.backup.retention.ms";
    let (cluster, bucket) = start(1, "");
    let node = cluster.node(1);
    node.alter((requests::BROKER, ""), &[(retention, Some("2000"))]);
    node.alter((requests::BROKER, ""), &[("vltava.remote.storage.backup.age.ms", Some("1000"))]);
    plain(node, &[1], &[]);
    write(node, 0..100);
    await_saved(node, "t-0", 100);
    assert!(bucket.has_bytes(&value(5)));

    tool(node, "topics --delete --topic t").unwrap();
    eventually("they are gone", || !bucket.has_bytes(&value(5)));
    assert!(bucket.of_points("points").len() < 12);
}

#[test]
fn an_operator_erases_records_at_once_and_is_told_what_history_goes() {
    let (cluster, bucket, first) = saved("", &[], 100);
    let node = cluster.node(1);
    delete_records(node, 50);
    point(node);
    assert!(bucket.has_bytes(&value(5)));

    delete_records(node, 55);
    assert_fails(tool(node, "backup now --rewrite"), "offsets 50 to 54 of t-0 share a batch");
    delete_records(node, 60);
    let clean = number_in(&tool(node, "backup now --rewrite").unwrap());
    let dry = tool(node, &format!("backup expire --before {clean}")).unwrap();
    assert!(dry.contains("would delete") && dry.contains("the history from"), "{dry}");
    restore(node, &format!("verify --point {first}")).unwrap();

    tool(node, &format!("backup expire --before {clean} --execute")).unwrap();
    assert!(!bucket.has_bytes(&value(5)) && !bucket.has_bytes(&value(59)));
    assert_fails(restore(node, &format!("verify --point {first}")), "the bucket has the points");
    assert_fails(tool(node, "backup expire --all --execute"), "needs the backup to be off");
    run(node, " --topic t --as kept").unwrap();
    assert_eq!(offsets_of(&cluster, "kept"), all(60..100));
}

#[test]
fn a_lower_retention_applies_after_the_earlier_points_are_deleted() {
    let (cluster, _bucket, first) = saved("", &[], 10);
    let node = cluster.node(1);
    let lower = [("vltava.remote.storage.backup.retention.ms", Some("1000"))];
    assert_eq!(node.alter((requests::BROKER, ""), &lower).error_message, None);
    let kept = point(node);
    let advice = format!("`vltava backup expire --before {kept}` deletes them");
    eventually(&advice, || {
        tool(node, "backup status").is_ok_and(|output| output.contains(&advice))
    });
    restore(node, &format!("verify --point {first}")).unwrap();

    tool(node, &format!("backup expire --before {kept} --execute")).unwrap();
    eventually("a later point expires", || {
        point(node);
        let verified = restore(node, &format!("verify --point {kept}"));
        verified.is_err_and(|output| output.contains("the bucket has the points"))
    });
}

#[test]
fn the_tier_keeps_what_a_point_names_until_that_has_expired() {
    let (cluster, bucket) = start(1, POINTS);
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..400);
    await_offset(node, LOCAL, 360);
    let before = point(node);

    delete_records(node, 400);
    write(node, 400..600);
    await_offset(node, TIERED, 539);
    let after = point(node);
    std::thread::sleep(Duration::from_secs(1));
    run(node, &format!(" --point {before} --topic t --as back")).unwrap();
    assert_eq!(offsets_of(&cluster, "back"), all(0..400));
    let drill = Cluster::of(1, &(bucket.settings() + READ_ONLY));
    run(drill.node(1), &format!(" --point {before}")).unwrap();
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(offsets_of(&drill, "t"), all(0..400), "the owner's later start is not the point's");

    let first = bucket.objects(".log").into_iter();
    let first = first.filter(|path| path.to_str().unwrap().contains("/t-")).min().unwrap();
    tool(node, &format!("backup expire --before {after} --execute")).unwrap();
    eventually("the tier has deleted them", || !first.exists());
    eventually("the drill has noticed", || offset(drill.node(1), EARLIEST) > 0);
    restore(node, "verify").unwrap();
}

#[test]
fn points_go_on_after_delete_records_under_a_hold() {
    let (cluster, _bucket, _) = saved("", &[], 100);
    let node = cluster.node(1);
    node.alter((requests::BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    write(node, 100..300);
    delete_records(node, 200);

    point(node);
    assert!(restore(node, "verify").unwrap().contains("verified: 100 records"));
}

#[test]
fn every_point_has_the_local_records_while_tiering_is_turned_off() {
    let (cluster, _bucket) = start(1, POINTS);
    let node = cluster.node(1);
    create(node, &[]);
    write(node, 0..400);
    await_offset(node, LOCAL, 360);
    let before = point(node);

    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    assert_eq!(alter(node, &off), None);
    let during = point(node);
    await_offset(node, EARLIEST, 360);
    let after = point(node);

    for (number, start) in [(before, 0), (during, 360), (after, 360)] {
        run(node, &format!(" --point {number} --topic t --as at-{number}")).unwrap();
        assert!(offsets_of(&cluster, &format!("at-{number}")).ends_with(&all(start..400)));
    }
}

#[test]
fn a_broker_whose_file_lacks_the_age_takes_part() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::of(1, &(bucket.settings() + OFTEN));
    cluster.add(2, Roles::Broker, &bucket.settings());
    cluster.await_brokers();
    plain(cluster.node(1), &[2], &[]);

    write(cluster.node(2), 0..10);
    await_saved(cluster.node(1), "t-0", 10);
}

#[test]
fn an_erasure_includes_what_a_compaction_has_removed_before_a_restart() {
    erase_after_compaction("");
    // So slow that the change of the policy ends it midway.
    erase_after_compaction("log.cleaner.io.max.bytes.per.second=2000000\n");
}

fn erase_after_compaction(settings: &str) {
    let (mut cluster, bucket, _) = saved(settings, &[("min.cleanable.dirty.ratio", "0")], 0);
    let node = cluster.node(1);
    let put = |value: &[u8]| {
        let (key, values) = (Some(b"k".to_vec()), vec![value.repeat(10_000)]);
        send(node, 0, &Batch { key, values, timestamp: now_ms(), ..Batch::default() });
    };
    put(b"secret");
    // So that the piece is too large for a pack.
    (0..75).for_each(|_| put(b"public"));
    point(node);

    alter(node, &[("cleanup.policy", "compact")]);
    eventually("it is compacted", || {
        point(node);
        read(cluster.client(), "t", 1, 1)[0].offset() > 0
    });
    alter(node, &[("cleanup.policy", "delete")]);
    cluster.node_mut(1).kill_and_restart();

    let node = cluster.node(1);
    await_offset(node, LATEST, 76);
    let clean = number_in(&tool(node, "backup now --rewrite").unwrap());
    tool(node, &format!("backup expire --before {clean} --execute")).unwrap();
    assert!(!bucket.has_bytes(b"secret"));
}

#[test]
fn an_erasure_after_a_restore_names_a_deleted_tiered_topic() {
    let (old, bucket) = start(1, POINTS);
    create(old.node(1), &[]);
    old.node(1).create("other", 1);
    write(old.node(1), 0..100);
    await_offset(old.node(1), LOCAL, SEGMENT);
    point(old.node(1));
    tool(old.node(1), "topics --delete --topic t").unwrap();
    tool(old.node(1), "undelete t --purge").unwrap();
    point(old.node(1));
    drop(old);

    let new = Cluster::of(1, &(bucket.settings() + POINTS));
    let node = new.node(1);
    run(node, " --force").unwrap();
    assert_fails(tool(node, "backup now --rewrite"), "segments of topic t,");

    tool(node, &format!("backup expire --before {} --execute", point(node))).unwrap();
    assert_fails(tool(node, "bucket clean --execute"), "--discard-records");
    assert!(!bucket.objects(".log").is_empty());
    tool(node, "bucket clean --execute --discard-records").unwrap();
    assert!(bucket.objects(".log").is_empty());
}

#[test]
fn a_point_right_after_a_restart_says_what_it_waits_for() {
    let (mut cluster, bucket, _) = saved("", &[], 10);
    let usual = bucket.settings().replace("remote.log.manager.task.interval.ms=100\n", "");
    let settings = cluster.settings(&(usual + POINTS));
    let node = cluster.node_mut(1);
    node.configure(&settings);
    node.kill_and_restart();

    let mut command = Command::new(binary());
    command.args(["backup", "now", "--bootstrap-server", &node.address()]);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let is_named = lines.any(|line| line.unwrap().contains("after a restart of all brokers"));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(is_named);
}
