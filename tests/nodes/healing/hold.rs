//! Recovery from metadata that is older than the disks, and the hold on automatic deletion.

use std::{fs, process::Command};

use rdkafka::{
    Offset,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::{assert_fails, assert_has, commit, committed, recovery::recover, tool, write};
use crate::harness::{Cluster, Node, WAIT_TIMEOUT, eventually, read, requests};

const HOLD: &str = "vltava.deletion.hold";
const SETTINGS: &str = "metadata.log.dir=DIR/meta\nvltava.topic.undelete.ms=3600000\n\
    log.retention.check.interval.ms=50\nlog.cleaner.backoff.ms=50\n\
    vltava.http.listener=127.0.0.1:HTTP\n";

pub(crate) fn back_up_metadata(node: &mut Node) {
    node.stop();
    let paths = [node.dir.join("meta"), node.dir.join("backup")];
    assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    node.restart();
}

/// Returns the output of `verify`.
pub(crate) fn recover_from_backup(node: &mut Node) -> String {
    node.stop();
    let (meta, surveys) = (node.dir.join("meta"), node.dir.join("surveys"));
    fs::remove_dir_all(&meta).unwrap();
    fs::rename(node.dir.join("backup"), meta).unwrap();
    _ = ["plan", "run"].map(|step| recover(step, node, &surveys).unwrap());
    let log = fs::metadata(node.dir.join("meta/__cluster_metadata-0")).unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&log) & 0o077, 0, "it may have credentials");
    node.restart();
    tool(node, &format!("recover verify --dir {}", surveys.display())).unwrap()
}

fn set(node: &Node, topic: &str, key: &str, value: &str) {
    assert_eq!(node.alter((requests::TOPIC, topic), &[(key, Some(value))]).error_message, None);
    let shows = || tool(node, &format!("configs --describe --topic {topic}")).unwrap();
    eventually("the config applies", || shows().contains(&format!("{key}={value}")));
}

/// Waits for a pass of retention over all logs, which rolls this topic's segment.
fn await_retention_pass(cluster: &Cluster, topic: &str) {
    let node = cluster.node(1);
    node.make(&requests::with(requests::create(topic, 1, 1), &[("segment.ms", "1")]));
    for segments in 2..4 {
        write(cluster, topic, 1, 0..1);
        let files = || super::entries(node, &format!("data/{topic}-0")).into_iter();
        eventually("a roll", || files().filter(|name| name.ends_with(".log")).count() >= segments);
    }
}

#[test]
fn an_old_retention_deletes_nothing_until_the_operator_confirms() {
    let mut cluster = Cluster::of(1, SETTINGS);
    for topic in ["t", "short"] {
        cluster
            .node(1)
            .make(&requests::with(requests::create(topic, 1, 1), &[("retention.ms", "1")]));
    }
    back_up_metadata(cluster.node_mut(1));
    for topic in ["t", "short"] {
        set(cluster.node(1), topic, "retention.ms", "-1");
        write(&cluster, topic, 1, 0..100);
    }
    let verified = recover_from_backup(cluster.node_mut(1));
    await_retention_pass(&cluster, "clock");
    assert_has(&cluster, "t", 1, 100);

    let node = cluster.node(1);
    let (code, health) = node.get("/healthz", "*/*").unwrap();
    assert_eq!(code, 200, "{health}");
    for output in [verified, health, node.log(), tool(node, "doctor").unwrap_err()] {
        assert!(output.contains("vltava recover confirm"), "{output}");
    }
    assert_fails(tool(node, "recover confirm"), "t: retention.ms=1 deletes up to 100 of 100");
    set(node, "t", "retention.ms", "-1");
    let confirmed = tool(node, "recover confirm --yes").unwrap();
    assert!(confirmed.contains("topic short:") && !confirmed.contains("topic t:"), "{confirmed}");
    eventually("retention resumes", || read(cluster.client(), "short", 1, 0).is_empty());
    assert_has(&cluster, "t", 1, 100);
    assert!(tool(node, "recover confirm").unwrap().contains("not on hold"));
}

#[test]
fn recreated_and_renamed_topics_keep_their_names_records_and_offsets() {
    let mut cluster = Cluster::of(1, SETTINGS);
    for topic in ["t", "before"] {
        cluster.create(topic, 1);
        write(&cluster, topic, 1, 0..10);
        commit(&cluster, topic, 7);
    }
    set(cluster.node(1), "before", "retention.ms", "123456789");
    back_up_metadata(cluster.node_mut(1));
    let node = cluster.node(1);
    tool(node, "topics --delete --topic t,before").unwrap();
    eventually("it is restored", || tool(node, "undelete before --as after").is_ok());
    eventually("its offset has moved", || committed(&cluster, "after") == Offset::Offset(7));
    cluster.create("t", 1);
    write(&cluster, "t", 1, 0..60);
    commit(&cluster, "t", 50);

    recover_from_backup(cluster.node_mut(1));
    let node = cluster.node(1);
    assert_has(&cluster, "t", 1, 60);
    assert_has(&cluster, "after", 1, 10);
    assert_eq!(["t", "after"].map(|t| committed(&cluster, t)), [50, 7].map(Offset::Offset));
    assert!(tool(node, "configs --describe --topic after").unwrap().contains("123456789"));
    tool(node, "undelete t --as first").unwrap();
    assert_has(&cluster, "first", 1, 10);
    eventually("its offset is back", || committed(&cluster, "first") == Offset::Offset(7));
}

#[test]
fn the_hold_keeps_what_would_be_compacted_or_purged_until_it_is_lifted() {
    let cluster = Cluster::of(1, SETTINGS);
    let node = cluster.node(1);
    let one_broker = node.alter((requests::BROKER, "1"), &[(HOLD, Some("true"))]);
    assert!(one_broker.error_message.unwrap().contains("whole cluster"));
    let keys = [(HOLD, Some("true")), ("vltava.topic.undelete.ms", Some("1"))];
    assert_eq!(node.alter((requests::BROKER, ""), &keys).error_message, None);
    cluster.create("gone", 1);
    tool(node, "topics --delete --topic gone").unwrap();
    let configs = [("cleanup.policy", "compact"), ("segment.ms", "1")];
    node.make(&requests::with(requests::create("keyed", 1, 1), &configs));
    let producer: BaseProducer = cluster.client().create().unwrap();
    for value in ["1", "2", "3"] {
        producer.send(BaseRecord::to("keyed").key("k").payload(value)).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
    }
    await_retention_pass(&cluster, "clock");
    // The controller looks for expired topics once a second.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    assert_eq!(read(cluster.client(), "keyed", 1, 0).len(), 3);
    let pending = tool(node, "recover confirm").unwrap_err();
    assert!(pending.contains("keyed: compaction") && pending.contains("topic gone"), "{pending}");

    tool(node, "recover confirm --yes").unwrap();
    eventually("it is compacted", || read(cluster.client(), "keyed", 1, 0).len() == 1);
    eventually("it is purged", || tool(node, "undelete").unwrap().starts_with("No topic"));
}
