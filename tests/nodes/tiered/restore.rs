//! `vltava restore`.

use rdkafka::Offset;

use super::*;
use crate::healing::{commit, committed};

const SECURE: &str = "\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\n";
const KEY: &str = "vltava.remote.storage.encryption.key=0123456789abcdef0123456789abcdef\n";

fn plan(node: &Node) -> Result<String, String> {
    vltava(&format!("restore plan -c {}", node.config()))
}

fn run(node: &Node, more: &str) -> Result<String, String> {
    tool(node, &format!("restore run -c {}{more}", node.config()))
}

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
    run(node, &format!("{one} --ignore-problems")).unwrap();
    eventually("the rest is readable", || end_of(&fetch(node, &[180], 1 << 20)[0]) == Some(270));
}

#[test]
fn a_restore_deletes_no_record_by_retention_and_replaces_no_password() {
    const DAY_MS: i64 = 86_400_000;
    let (old, bucket) = start(1, &format!("{KEY}log.retention.hours=8760\n"));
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
    assert!(tool(node, "configs --describe --topic t").unwrap().contains(&pinned));
    let has_old = |name| {
        tool(node, &format!("configs --describe --user {name}")).unwrap().contains("SHA-256")
    };
    assert_eq!(["admin", "bob"].map(has_old), [false, true]);
    assert_reads(&cluster, 0..SEGMENT);
}
