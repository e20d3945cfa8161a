//! Data of earlier versions opens, whole. `golden/format-N.tar.gz` is the log directory of a node of each
//! version that had a format of its own, as it was after a clean stop:
//!
//! * 1: commit `6b1ef67`.
//! * 2: commit `69c94ea`. The metadata holds a quota, a SCRAM user and an ACL.
//! * 3: commit `252ba0f`. The same, with metadata version 33 and a streams group.
//! * 4: commit `f7996ba`. Segments have summaries, and log directories a manifest.
//! * 5: commit `f57ec69`. The metadata has a history, and a deleted topic that can be restored.
//! * 6: commit `128f21b`. A topic is tiered, and its bucket is included.
//! * 7: commit `2608cea`. The metadata keeps a transaction marker for a deleted topic, and the bucket has a
//!   backup.
//! * 9: commit `fea10623`. The same, with topic ids beside the offsets in the bucket. Formats 8
//!   and 11 are files that a crash leaves, whose samples their own tests open.
//! * 10: version 0.5.0. The same, with restore points.
//!
//! This build writes format 16. The samples from format 12 on are single files and objects, which
//! unit tests read.
//!
//! `OLD=path/to/vltava FORMAT=N cargo test --test nodes formats::write -- --ignored` makes one.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::ErrorCode,
    wire::api::{
        cluster::{FeatureUpdateKey, UpdateFeaturesRequest},
        configs::{DescribeConfigsRequest, DescribeConfigsResource},
        quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
    },
};

use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, read},
    streams::join_streams_group,
};

const FORMATS: [u32; 9] = [1, 2, 3, 4, 5, 6, 7, 9, 10];
pub(crate) const SETTINGS: &str = "log.segment.bytes=1048576\nallow.everyone.if.no.acl.found=true\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

/// Records that format 2 added: the command that writes one, the one that shows it, and what it shows.
const SECURITY: [(&str, &str, &str); 3] = [
    (
        "configs --alter --user alice --add-config consumer_byte_rate=4096",
        "configs --describe --user alice",
        "consumer_byte_rate=4096",
    ),
    (
        "configs --alter --user bob --add-config SCRAM-SHA-256=[password=secret]",
        "configs --describe --user bob",
        "SCRAM-SHA-256=iterations=4096",
    ),
    (
        "acls --add --allow-principal User:bob --operation Read --topic guarded",
        "acls --list",
        "principal=User:bob",
    ),
];

fn tool(node: &Node, words: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.args(words.split(' ')).args(["--bootstrap-server", &node.address()]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn archive(format: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/format-{format}.tar.gz"))
}

fn tar(words: &[&str], archive: &Path, subdir: &Path) {
    let mut command = Command::new("tar");
    command.args(words).arg("-f").arg(archive).arg("-C").arg(subdir);
    if words.contains(&"-c") {
        command.args(["data", "bucket"].iter().filter(|name| subdir.join(name).exists()));
    }
    assert!(command.status().unwrap().success(), "{}", archive.display());
}

/// Creates `data` in `dir`, and `bucket` if that format has one.
pub(crate) fn extract(format: u32, dir: &Path) {
    tar(&["-x", "-z"], &archive(format), dir);
}

fn node() -> Cluster {
    let cluster = Cluster::unformatted(&[Roles::Both]);
    cluster.nodes[0].configure(&cluster.settings(SETTINGS));
    cluster
}

/// Gives the node a bucket if that format has one.
fn node_of(format: u32) -> Cluster {
    let cluster = node();
    if format >= 6 {
        let bucket = cluster.nodes[0].dir.join("bucket");
        std::fs::create_dir(&bucket).unwrap();
        cluster.nodes[0].configure(&cluster.settings(&format!(
            "{SETTINGS}vltava.remote.storage.url=file://{}\n\
             vltava.remote.storage.encryption.key=0123456789abcdef0123456789abcdef\n\
             remote.log.manager.task.interval.ms=100\nlog.retention.check.interval.ms=100\n\
             log.retention.ms=-1\n",
            bucket.display()
        )));
    }
    cluster
}

fn records(from: i32, to: i32) -> Vec<String> {
    (from..to).map(|n| format!("{n} {}", "x".repeat(100))).collect()
}

fn send(producer: &BaseProducer, topic: &str, values: &[String]) {
    for value in values {
        producer.send(BaseRecord::to(topic).key("k").payload(value)).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// Writes something of every kind.
fn fill(node: &Node) {
    node.create("plain", 1);
    node.create("kept", 1);
    let keys = [("retention.ms", Some("-1")), ("cleanup.policy", Some("compact"))];
    assert_eq!(node.alter((2, "kept"), &keys).error_code, ErrorCode::None);
    let producer: BaseProducer = node
        .client()
        .set("enable.idempotence", "true")
        .set("compression.type", "lz4")
        .create()
        .unwrap();
    send(&producer, "plain", &records(0, 500));
    send(&producer, "kept", &records(0, 10));
    let producer: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for (from, commits) in [(500, true), (600, false), (700, true)] {
        producer.begin_transaction().unwrap();
        send(&producer, "plain", &records(from, from + 10));
        match commits {
            true => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
            false => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
        }
    }
    let group: BaseConsumer = node.client().set("group.id", "g").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("plain", 0, Offset::Offset(123)).unwrap();
    group.commit(&offsets, CommitMode::Sync).unwrap();
}

/// Finds all that [`fill`] wrote.
pub(crate) fn check(node: &Node) {
    let mut committed = node.client();
    committed.set("isolation.level", "read_committed");
    let found = read(committed, "plain", 1, 520);
    let found: Vec<_> =
        found.iter().map(|r| String::from_utf8_lossy(r.payload().unwrap())).collect();
    assert_eq!(found, [records(0, 510), records(700, 710)].concat());
    let kept = read(node.client(), "kept", 1, 1);
    assert_eq!(kept.last().unwrap().payload().unwrap(), records(9, 10)[0].as_bytes());
    let group: BaseConsumer = node.client().set("group.id", "g").create().unwrap();
    let mut requested = TopicPartitionList::new();
    requested.add_partition("plain", 0);
    let offsets = group.committed_offsets(requested, WAIT_TIMEOUT).unwrap();
    assert_eq!(offsets.elements()[0].offset(), Offset::Offset(123));
    let resource = DescribeConfigsResource {
        resource_type: 2,
        resource_name: "kept".to_owned(),
        configuration_keys: Some(vec!["retention.ms".to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let configs = node.call(&request, 4).results.remove(0).configs;
    assert_eq!(configs[0].value.as_deref(), Some("-1"));
    // Whoever wrote in a transaction goes on in one.
    let producer: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
}

/// `kafka-features.sh upgrade --release-version 4.4`, while a client writes.
fn upgrade(node: &Node) {
    let newest = [("metadata.version", 33), ("share.version", 2), ("streams.version", 1)];
    let feature_updates = newest.map(|(name, max_version_level)| FeatureUpdateKey {
        feature: name.to_owned(),
        max_version_level,
        upgrade_type: 1,
        ..Default::default()
    });
    let request = UpdateFeaturesRequest {
        feature_updates: feature_updates.to_vec(),
        timeout_ms: 60_000,
        ..Default::default()
    };
    node.create("busy", 1);
    let producer: BaseProducer = node.client().set("acks", "all").create().unwrap();
    std::thread::scope(|scope| {
        let writes = scope.spawn(|| send(&producer, "busy", &records(0, 1000)));
        let response = node.call(&request, 1);
        assert_eq!(response.error_code, ErrorCode::None, "{response:?}");
        writes.join().unwrap();
    });
    assert_eq!(read(node.client(), "busy", 1, 1000).len(), 1000);
}

#[test]
fn data_of_every_format_opens_whole_and_takes_what_is_new() {
    for format in FORMATS {
        let mut cluster = node_of(format);
        let node = &mut cluster.nodes[0];
        extract(format, &node.dir);
        if format >= 6 {
            let verified = crate::healing::vltava(&format!("restore verify -c {}", node.config()));
            let records = if format == 6 { 10 } else { 553 };
            assert!(verified.unwrap().contains(&format!("verified: {records} records")));
        }
        node.start();
        node.await_listening();
        check(node);
        // Format 4 differs in its logs only, and 9 in its bucket.
        let level = match format {
            4 => 3,
            9 => 7,
            _ => format,
        };
        node.await_log(&format!("Metadata format level {level}"));
        if format == 5 {
            tool(node, "undelete gone");
            assert_eq!(read(node.client(), "gone", 1, 10).len(), 10);
        }
        if format == 6 {
            assert_eq!(tool(node, "get-offsets --topic old --time earliest-local"), "old:0:10\n");
            assert_eq!(read(node.client(), "old", 1, 10).len(), 10);
            let plan = crate::healing::vltava(&format!("restore plan -c {}", node.config()));
            assert!(plan.unwrap().contains("1 ACLs, 1 SCRAM credentials, 1 quotas, 1 groups"));
        }
        if format >= 7 {
            let plan = crate::healing::vltava(&format!("restore plan -c {}", node.config()));
            assert!(plan.unwrap().contains(" 1 groups"), "format {format}");
            tool(node, "undelete renamed");
            let mut committed = node.client();
            committed.set("isolation.level", "read_committed");
            assert_eq!(read(committed, "renamed", 1, 10).len(), 10);
        }
        for (_, show, shown) in SECURITY.iter().filter(|_| matches!(format, 2 | 3)) {
            assert!(tool(node, show).contains(shown), "format {format}: {show}");
        }
        if format == 3 {
            assert_eq!(tool(node, "streams-groups --list").trim(), "app");
        }
        // Records of the newest format, which this one lacks.
        let entity = vec![QuotaEntity { entity_type: "user".to_owned(), entity_name: None }];
        let (key, value) = ("producer_byte_rate".to_owned(), 1e9);
        let ops = vec![QuotaOp { key, value, remove: false }];
        let entries = vec![QuotaAlteration { entity, ops }];
        let quota = AlterClientQuotasRequest { entries, validate_only: false };
        assert_eq!(node.call(&quota, 1).entries[0].error_code, ErrorCode::None);
        if format == 1 {
            node.await_log("Metadata format level rose from 1 to 2 because of the first quota");
        }
        upgrade(node);
        node.kill_and_restart();
        node.await_listening();
        check(node);
    }
}

#[test]
fn a_new_disk_that_was_formatted_first_starts_when_listed_last() {
    let mut cluster = node();
    let (old, new) = (cluster.nodes[0].dir.join("data"), cluster.nodes[0].dir.join("new"));
    let order = |first: &Path, last: &Path| {
        cluster.settings(&format!("log.dirs={},{}\n", first.display(), last.display()))
    };
    let (new_first, new_last) = (order(&new, &old), order(&old, &new));
    let node = &mut cluster.nodes[0];
    extract(1, &node.dir);
    node.configure(&new_first);
    let words = ["storage", "format", "-g", "-t", CLUSTER_ID, "-c", &node.config()];
    assert!(Command::new(env!("CARGO_BIN_EXE_vltava")).args(words).status().unwrap().success());
    assert!(node.rejection().contains("list a new disk last"));
    node.configure(&new_last);
    node.start();
    node.await_listening();
    check(node);
}

#[test]
#[ignore = "writes a file for the test above, by the binary in OLD"]
fn write() {
    let old = env::var("OLD").unwrap();
    let format = env::var("FORMAT").unwrap().parse().unwrap();
    let mut cluster = node_of(format);
    let node = &mut cluster.nodes[0];
    let config = node.config();
    let words = ["storage", "format", "-t", CLUSTER_ID, "-c", &config];
    assert!(Command::new(&old).args(words).status().unwrap().success());
    node.start_by(Command::new(&old).args(["server", "start", &config]));
    node.await_listening();
    fill(node);
    for (write, ..) in SECURITY.iter().filter(|_| format >= 2) {
        tool(node, write);
    }
    if format >= 3 {
        join_streams_group(node);
    }
    if format >= 5 {
        // For ever, or the sample would expire.
        node.alter((4, ""), &[("vltava.topic.undelete.ms", Some("9223372036854775807"))]);
        node.create("gone", 1);
        send(&node.client().create().unwrap(), "gone", &records(0, 10));
        tool(node, "topics --delete --topic gone");
    }
    if format >= 6 {
        let kept = "--config retention.ms=-1 --config local.retention.ms=1";
        tool(
            node,
            &format!("topics --create --topic old --config remote.storage.enable=true {kept}"),
        );
        send(&node.client().create().unwrap(), "old", &records(0, 10));
    }
    if format >= 7 {
        node.alter((4, ""), &[("vltava.remote.storage.backup.age.ms", Some("500"))]);
        node.create("open", 1);
        let producer: BaseProducer = node.client().set("transactional.id", "y").create().unwrap();
        producer.init_transactions(WAIT_TIMEOUT).unwrap();
        producer.begin_transaction().unwrap();
        send(&producer, "open", &records(0, 10));
        tool(node, "topics --delete --topic open");
        tool(node, "undelete open --as renamed");
        tool(node, "topics --delete --topic renamed");
        producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    }
    std::thread::sleep(Duration::from_secs(3));
    node.stop();
    tar(&["-c", "-z", "--sparse"], &archive(format), &node.dir);
}
