//! `vltava restore`.

use rdkafka::Offset;

use super::*;
use crate::healing::{commit, committed};

const SECURE: &str = "\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\n";
const KEY: &str = "vltava.remote.storage.encryption.key=0123456789abcdef0123456789abcdef\n";

/// A cluster of three, and then nothing but its bucket.
fn lost_cluster(settings: &str) -> Bucket {
    let (cluster, bucket) = start(3, settings);
    let node = cluster.node(1);
    node.make(&tiered(requests::place("t", &[&[1, 2, 3]]), &[("max.message.bytes", "123456")]));
    node.create("plain", 2);
    tool(node, "configs --alter --user bob --add-config SCRAM-SHA-256=[password=secret]").unwrap();
    tool(node, "configs --alter --user bob --add-config consumer_byte_rate=4096").unwrap();
    tool(node, "acls --add --allow-principal User:bob --operation Read --topic guarded").unwrap();
    write(node, 0..400);
    await_offset(node, PENDING, 360);
    delete_records(node, 15);
    commit(&cluster, "t", 390);
    eventually("all is uploaded", || {
        plan(node).is_ok_and(|plan| {
            plan.contains("1 groups (1 offsets lowered") && plan.contains("  15   ")
        })
    });
    bucket
}

#[test]
fn a_new_cluster_gets_records_configs_rights_and_offsets() {
    let settings = format!("{SECURE}{KEY}");
    let bucket = lost_cluster(&settings);
    for file in bucket.path().join("vltava/metadata").read_dir().unwrap() {
        assert!(!fs::read(file.unwrap().path()).unwrap().windows(3).any(|word| word == b"bob"));
    }
    let cluster = Cluster::of(2, &(bucket.settings() + &settings));
    let node = cluster.node(1);
    assert!(plan(node).unwrap().contains("not tiered, so restored empty: plain"));
    assert_fails(run(node, ""), "--max-replication-factor 2");
    run(node, " --max-replication-factor 2").unwrap();
    assert_reads(&cluster, 15..360);
    assert_eq!(committed(&cluster, "t"), Offset::Offset(360));
    for (command, part) in [
        ("configs --describe --topic t", "123456"),
        ("configs --describe --user bob", "SCRAM-SHA-256"),
        ("configs --describe --user bob", "consumer_byte_rate=4096"),
        ("acls --list", "guarded"),
        ("topics --describe --topic plain", "PartitionCount: 2"),
    ] {
        assert!(tool(node, command).unwrap().contains(part), "{command}");
    }
    let leader = cluster.node(crate::healing::placement(node, "t")[0].0);
    write(leader, 360..500);
    await_offset(leader, LOCAL, 450);
    assert_reads(&cluster, 15..500);
    assert_fails(run(node, " --max-replication-factor 2"), "already uses");
}

#[test]
fn what_cannot_be_restored_is_named_and_changes_nothing() {
    let bucket = lost_cluster(SECURE);
    let cluster = Cluster::of(1, &bucket.settings());
    let (node, one) = (cluster.node(1), " --max-replication-factor 1");
    assert!(plan(node).unwrap().contains("not restored: 1 SCRAM credentials"));
    node.create("t", 1);
    assert_fails(run(node, one), "has another topic t");
    tool(node, "topics --delete --topic t").unwrap();
    assert_fails(run(node, one), "would let everyone in");
    let last = bucket.objects(".log").remove(3);
    fs::write(&last, [0; 500]).unwrap();
    assert_fails(plan(node), &format!("{} is corrupt: it is truncated to 500", last.display()));
    let log = bucket.objects(".log").remove(1);
    fs::remove_file(&log).unwrap();
    assert_fails(run(node, one), &format!("{} does not exist", log.display()));
    let other = node.dir.join("other.properties");
    fs::write(&other, fs::read_to_string(node.config()).unwrap() + KEY).unwrap();
    assert_fails(vltava(&format!("restore plan -c {}", other.display())), "it is not encrypted");
    assert_eq!(bucket.path().join("vltava/owner").read_dir().unwrap().count(), 1);
    let output = run(node, &format!("{one} --ignore-problems")).unwrap();
    let count = |risk: &str, part: &str| {
        let start = format!("Warning: ignoring a problem ({risk}): ");
        output.lines().filter(|line| line.starts_with(&start) && line.contains(part)).count()
    };
    assert_eq!(count("wider-access", "would let everyone in"), 1, "{output}");
    assert!(count("missing-records", &format!("{} does not exist", log.display())) > 0, "{output}");
    eventually("the rest is readable", || end_of(&fetch(node, &[180], 1 << 20)[0]) == Some(270));
}

#[test]
fn a_restore_deletes_no_record_by_retention_and_replaces_no_password() {
    const DAY_MS: i64 = 86_400_000;
    let defaults = "log.retention.hours=8760\nlog.cleaner.min.compaction.lag.ms=3600000\n";
    let (old, bucket) = start(1, &format!("{KEY}{defaults}"));
    let users = |node: &Node, names: &[&str], credential| {
        for name in names {
            tool(node, &format!("configs --alter --user {name} --add-config {credential}"))
                .unwrap();
        }
    };
    users(old.node(1), &["admin", "bob"], "SCRAM-SHA-256=[password=old]");
    create(old.node(1), &[]);
    eventually("a backup without any record", || plan(old.node(1)).is_ok());
    write_at(old.node(1), 0, 0..100, now_ms() - 30 * DAY_MS);
    await_offset(old.node(1), PENDING, SEGMENT);
    drop(old);
    let cluster = Cluster::of(1, &(bucket.settings() + KEY));
    let node = cluster.node(1);
    users(node, &["admin"], "SCRAM-SHA-512=[password=new]");
    let pinned = format!("retention.ms={}", 365 * DAY_MS);
    assert!(plan(node).unwrap().contains(&pinned));
    assert!(run(node, "").unwrap().contains("user \"admin\" keeps the password"));
    let configs = tool(node, "configs --describe --topic t").unwrap();
    assert!(configs.contains(&pinned), "{configs}");
    assert!(configs.contains("min.compaction.lag.ms=3600000"), "{configs}");
    let has_old = |name| {
        tool(node, &format!("configs --describe --user {name}")).unwrap().contains("SHA-256")
    };
    assert_eq!(["admin", "bob"].map(has_old), [false, true]);
    assert_reads(&cluster, 0..SEGMENT);
}

#[test]
fn a_restore_keeps_the_retention_of_the_leader_where_brokers_disagree() {
    let (old, bucket) = start(3, "");
    let node = old.node(1);
    let year = "retention.ms=31536000000";
    tool(node, &format!("configs --alter --broker 3 --add-config log.{year}")).unwrap();
    node.make(&tiered(requests::place("t", &[&[3]]), &[]));
    write_at(old.node(3), 0, 0..100, now_ms() - 30 * 86_400_000);
    eventually("the plan keeps them", || plan(node).is_ok_and(|plan| plan.contains(year)));
    drop(old);
    let cluster = Cluster::of(1, &bucket.settings());
    assert!(run(cluster.node(1), "").unwrap().contains(year));
}

/// A cluster of one with 400 records, of which 360 are remote.
pub(super) fn filled(settings: &str) -> (Cluster, Bucket) {
    let (cluster, bucket) = start(1, settings);
    create(cluster.node(1), &[]);
    write(cluster.node(1), 0..400);
    await_offset(cluster.node(1), LOCAL, 360);
    await_saved(cluster.node(1), "t-0", 360);
    eventually("old lists are gone", || bucket.objects(".root").len() == 1);
    (cluster, bucket)
}

#[test]
fn a_missing_object_of_the_newest_segment_costs_at_most_its_records() {
    let (old, bucket) = filled("");
    drop(old);
    let cluster = Cluster::of(1, &bucket.settings());
    let node = cluster.node(1);
    fs::remove_file(bucket.objects(".rsm-manifest").remove(3)).unwrap();
    await_saved(node, "t-0", 360);
    let verify = || vltava(&format!("restore verify -c {}", node.config()));
    assert!(verify().unwrap().contains("verified: 360 records in 4 segments"));
    let logs = bucket.objects(".log");
    let saved = fs::read(&logs[1]).unwrap();
    fs::write(&logs[1], vec![0; saved.len()]).unwrap();
    assert_fails(verify(), &format!("{} is corrupt", logs[1].display()));
    fs::write(&logs[1], saved).unwrap();
    let (first, away) =
        ([&logs[0], &bucket.path().join("vltava/lists")], bucket.path().join("away"));
    let away = [away.with_extension("0"), away.with_extension("1")];
    first.iter().zip(&away).for_each(|(path, away)| fs::rename(path, away).unwrap());
    assert_fails(verify(), "a segment for offsets 0 to 89");
    first.iter().zip(&away).for_each(|(path, away)| fs::rename(away, path).unwrap());
    fs::remove_file(&logs[3]).unwrap();
    assert_fails(run(node, ""), &format!("{} does not exist", logs[3].display()));
    run(node, " --ignore-problems").unwrap();
    write(node, 270..400);
    await_offset(node, LOCAL, 360);
    await_doctor(node, "1 unknown objects of topic t");
    assert_reads(&cluster, 0..400);
}

#[test]
fn a_transaction_that_spans_the_restored_end_shows_no_record() {
    let (old, bucket) = start(1, "transaction.partition.verification.enable=false\n");
    let node = old.node(1);
    node.make(&tiered(requests::create("t", 2, 1), &[]));
    let ten = |producer, sequence| Batch::of(10, 1000, now_ms()).by(producer, 0, sequence).in_txn();
    write(node, 0..10);
    send(node, 1, &ten(8, 0));
    // Of producer 8, partition 0 gets the marker into the bucket, and partition 1 nothing.
    send(node, 0, &ten(8, 0));
    (0..2).for_each(|partition| end_transaction(node, partition, 8, true));
    (0..20).for_each(|n| send(node, 0, &ten(7, n * 10)));
    end_transaction(node, 0, 7, true);
    await_saved(node, "t-0", 181);
    drop(old);
    let cluster = Cluster::of(1, &bucket.settings());
    let node = cluster.node(1);
    let output = run(node, "").unwrap();
    assert!(
        output.contains("cut: t-0: the transaction of producer 7 from offset 21 on"),
        "{output}"
    );
    assert!(output.contains("producer 8 that commit at the offsets [20] may lack"), "{output}");
    assert_eq!(read(cluster.client(), "t", 1, 20).len(), 20);
    // The marker moves to the bucket too.
    write(node, 182..392);
    eventually("the marker is remote", || offset(node, LOCAL) > 182);
    assert_eq!(read(cluster.client(), "t", 1, 230).len(), 230);
}

#[test]
fn a_deleted_group_stays_deleted_and_a_deleted_topic_returns_on_request() {
    let (old, bucket) = filled("vltava.topic.undelete.ms=3600000\n");
    let node = old.node(1);
    commit(&old, "t", 5);
    let await_plan = |part| eventually(part, || plan(node).is_ok_and(|plan| plan.contains(part)));
    await_plan(" 1 groups");
    let group = tool(node, "consumer-groups --list").unwrap();
    tool(node, &format!("consumer-groups --delete --group {}", group.trim())).unwrap();
    await_plan(" 0 groups");
    tool(node, "topics --delete --topic t").unwrap();
    await_plan("to restore it, pass --undelete t");
    drop(old);
    let cluster = Cluster::of(1, &bucket.settings());
    run(cluster.node(1), " --undelete t").unwrap();
    assert_reads(&cluster, 0..360);
}

#[test]
fn an_offset_is_not_restored_to_a_topic_that_took_the_name_while_its_coordinator_was_down() {
    let bucket = Bucket::new();
    let mut old = Cluster::with(&[Roles::Both, Roles::Broker], &bucket.settings());
    old.await_brokers();
    let fill = |node: &Node| {
        node.make(&tiered(requests::place("t", &[&[1]]), &[]));
        write(node, 0..SEGMENT + 10);
        await_offset(node, PENDING, SEGMENT);
    };
    let await_plan =
        |node: &Node, part| eventually(part, || plan(node).is_ok_and(|plan| plan.contains(part)));
    old.node(1).make(&requests::place("__consumer_offsets", &[&[2]]));
    fill(old.node(1));
    commit(&old, "t", 50);
    await_plan(old.node(1), " 1 groups");

    old.node_mut(2).stop();
    tool(old.node(1), "topics --delete --topic t").unwrap();
    fill(old.node(1));
    await_plan(old.node(1), " 0 groups");
}

#[test]
fn a_restore_that_stops_at_a_corrupt_segment_has_not_taken_the_bucket() {
    let bucket = lost_cluster(SECURE);
    let segment = bucket.objects(".log").into_iter().min().unwrap();
    let mut content = fs::read(&segment).unwrap();
    let at = content.len() / 2;
    content[at] ^= 1;
    fs::write(segment, content).unwrap();

    let owners = || {
        let all = bucket.path().join("vltava/owner").read_dir().unwrap();
        all.map(|entry| entry.unwrap().file_name()).collect::<std::collections::BTreeSet<_>>()
    };
    let before = owners();
    let cluster = Cluster::of(1, &(bucket.settings() + SECURE));
    assert_fails(run(cluster.node(1), " --max-replication-factor 1 --force"), "is corrupt");
    assert_eq!(owners(), before);
}
