//! Are valid files that are stale or misplaced detected? Incomplete restores and moves by hand leave them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use vltava_app::base::ErrorCode;

use super::repair::{fetch, fill, http, offsets, segment, tool};
use crate::harness::{Node, WAIT_TIMEOUT, eventually, read, requests};

const HTTP: &str = "vltava.http.listener=127.0.0.1:HTTP\n";
const TWO_DISKS: &str = "log.dirs=DIR/data,DIR/other\n";

/// A stopped node with 300 records of `t`, in two segments.
fn stopped(settings: &str) -> Node {
    let mut node = Node::alone(&format!("{HTTP}{settings}"));
    fill(&node, &[1], "20000", 30);
    node.stop();
    node
}

pub(super) fn shell(node: &Node, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(&node.dir).status();
    assert!(status.unwrap().success(), "{script}");
}

/// The log directory that has `t-0`, and the other one.
fn disks(node: &Node) -> (&'static str, &'static str) {
    if node.data.join("t-0").exists() { ("data", "other") } else { ("other", "data") }
}

fn strays(dir: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.to_string_lossy().ends_with("-stray")).collect()
}

#[track_caller]
fn assert_lost_from(node: &Node, offset: i64) {
    eventually("the loss is an error", || fetch(node, offset) == ErrorCode::CorruptMessage);
    http(node, "/healthz?integrity", 503, &["t-0", "to 299"]);
}

#[test]
fn checkpoints_of_an_earlier_topic_delete_nothing() {
    let mut node = stopped("");
    shell(
        &node,
        r"printf '0\n1\nt 0 3000\n' > data/recovery-point-offset-checkpoint
          printf '0\n1\nt 0 3000\n' > data/replication-offset-checkpoint
          printf '0\n1\nt 0 2500\n' > data/log-start-offset-checkpoint",
    );
    node.restart();
    assert_eq!(offsets(&node, 300), Vec::from_iter(0..300));
    node.await_log("Were they restored from a backup?");
}

#[test]
fn a_renamed_start_marker_hides_nothing() {
    let mut node = stopped("");
    shell(&node, "mv data/t-0/vltava-start-* data/t-0/vltava-start-0-250");
    node.restart();
    assert_eq!(offsets(&node, 300), Vec::from_iter(0..300));
    node.await_log("Correcting the file vltava-start-0-250");
}

#[test]
fn the_directory_of_another_topic_is_not_served() {
    for is_clean in [true, false] {
        let mut node = stopped("");
        shell(
            &node,
            r"printf 'version: 0\ntopic_id: kN3dX0aQSmCyPz7LhUe1wg' > data/t-0/partition.metadata",
        );
        if !is_clean {
            shell(&node, "rm data/.kafka_cleanshutdown");
        }
        node.restart();
        assert_lost_from(&node, 0);
        assert!(strays(&node.data)[0].join("00000000000000000000.log").exists());
    }
}

#[test]
fn a_segment_of_another_log_is_reported() {
    let (mut node, other) = (stopped(""), stopped(""));
    fs::copy(segment(&other, "t-0"), segment(&node, "t-0")).unwrap();
    node.restart();
    eventually("the topic has a leader", || fetch(&node, 290) == ErrorCode::None);
    tool(&node, "scrub", 1, &["the batches differ from those originally written"]);
}

#[test]
fn aborted_records_stay_hidden_without_summaries_and_transaction_indexes() {
    let mut node = Node::alone("");
    node.make(&requests::with(
        requests::place("t", &[&[1]]),
        &[("internal.segment.bytes", "2000")],
    ));
    let producer: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for commits in [false, true, false, true, false, true] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::to("t").key("k").payload(&[0; 700])).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
        match commits {
            true => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
            false => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
        }
    }
    let committed = |node: &Node| {
        let mut client = node.client();
        client.set("isolation.level", "read_committed");
        read(client, "t", 1, 3).iter().map(rdkafka::Message::offset).collect::<Vec<_>>()
    };
    assert_eq!(committed(&node), [2, 6, 10]);
    node.stop();
    shell(&node, "rm data/t-0/*.txnindex data/t-0/*.summary");
    node.restart();
    assert_eq!(committed(&node), [2, 6, 10]);
}

#[test]
fn a_clean_shutdown_without_a_manifest_still_shows_a_truncated_segment() {
    let mut node = stopped("");
    // What Apache Kafka leaves.
    shell(
        &node,
        "rm data/.vltava* data/t-0/*.summary data/t-0/vltava-start-*
         truncate -s -3000 $(ls data/t-0/*.log | tail -1)",
    );
    node.restart();
    assert_lost_from(&node, 290);
}

#[test]
fn a_restore_without_hidden_files_warns_of_a_short_log() {
    let mut node = stopped("");
    shell(&node, "rm data/.vltava* data/.kafka_cleanshutdown; rm -r data/t-0");
    node.restart();
    node.await_log("The log ends at offset 0, but the checkpoints say 300");
}

#[test]
fn a_short_copy_on_another_disk_does_not_pass_for_the_log() {
    let mut node = stopped(TWO_DISKS);
    let (from, to) = disks(&node);
    shell(&node, &format!("mv {from}/t-0 {to}; f=$(ls {to}/t-0/*.log | tail -1); rm ${{f%log}}*"));
    node.restart();
    assert_lost_from(&node, 290);
}

#[test]
fn a_larger_second_replica_is_kept() {
    let mut node = stopped(TWO_DISKS);
    let (from, to) = disks(&node);
    shell(&node, &format!("cp -a {from}/t-0 {to}; rm {from}/t-0/*.log"));
    node.restart();
    assert_lost_from(&node, 0);
    assert_eq!(strays(&node.dir.join(to)).len(), 1);
}

#[test]
fn a_smaller_second_replica_with_other_records_is_kept() {
    let mut node = stopped(TWO_DISKS);
    let (from, to) = disks(&node);
    shell(&node, &format!("cp -a {from}/t-0 {to}; cd {to}/t-0; mv $(ls -r *.log)"));
    node.restart();
    eventually("the assigned replica is served", || fetch(&node, 0) == ErrorCode::None);

    let kept = strays(&node.dir.join(to));
    assert_eq!(kept.len(), 1);
    assert!(kept[0].join("00000000000000000000.log").exists());
}

#[test]
fn a_scrub_without_a_disk_is_incomplete() {
    let mut node = stopped("log.dirs=DIR/data,DIR/other\nmetadata.log.dir=DIR/metadata\n");
    let (from, _) = disks(&node);
    shell(&node, &format!("rm -r {from}; mkdir {from}"));
    assert!(node.rejection().contains("if a disk is not mounted, mount it"));
    node.format(crate::harness::CLUSTER_ID, &["--ignore-formatted"]);
    node.restart();
    node.await_log("is a disk not mounted?");
    tool(&node, "scrub", 1, &["t-0: it has no leader", "Result: incomplete"]);
}
