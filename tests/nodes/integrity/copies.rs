//! Does a file-by-file copy of a running node start and serve, while real losses are still detected?

use std::{fs, time::UNIX_EPOCH};

use vltava_app::{base::ErrorCode, testing::batches::Batch};

use super::{
    repair::{fetch, fill, offsets, run, tool},
    restores::shell,
};
use crate::harness::{Cluster, Node, Roles, eventually, read, requests};

const WARNING: &str = "Starting from a copy";
const ONE_SEGMENT: &str = "1000000";
const METADATA: &str = "data/__cluster_metadata-0";
/// A file may vanish while it is copied, which `cp` reports.
const COPY_ALL: &str = "mkdir -p copy; cp -a data/. copy || true";
const NEW_PLACE: &str = "mv data old; mv copy data";
const EMPTIED_PLACE: &str = "find data -mindepth 1 -delete; cp -a copy/. data";
/// Every file keeps its inode.
const OVERWRITTEN: &str = "cp -a copy/. data";

fn write(node: &Node, batches: usize) {
    let timestamp = UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    let batch = Batch { key: Some("k".into()), ..Batch::of(10, 100, timestamp) };
    for _ in 0..batches {
        eventually("the records are written", || {
            let response = node.call(&requests::produce("t", &batch, None), 9);
            response.responses[0].partition_responses[0].error_code == ErrorCode::None
        });
    }
}

fn await_manifest(node: &Node, end: i64) {
    eventually("the manifest has the records", || {
        let text = fs::read_to_string(node.data.join(".vltava_manifest")).unwrap_or_default();
        text.lines().any(|l| l.starts_with("t 0 ") && l.split(' ').nth(5) == Some(&end.to_string()))
    });
}

/// Makes `copy`: first `early`, then after 100 more records and a new topic all the other files.
fn copy_slowly(node: &Node, early: &str, end: i64) {
    shell(node, &format!("mkdir early; cp -a --parents {early} early"));
    write(node, 10);
    node.create("later", 1);
    await_manifest(node, end);
    shell(node, &format!("{COPY_ALL}; cp -a early/data/. copy"));
}

/// A killed node with 200 records, whose `copy` has 100.
fn copied(early: &str) -> Node {
    let mut node = Node::alone("");
    fill(&node, &[1], ONE_SEGMENT, 10);
    copy_slowly(&node, early, 200);
    node.kill();
    node
}

fn accept(node: &Node, code: i32, parts: &[&str]) {
    run(&format!("storage accept-copy -c {}", node.config()), code, parts);
}

/// The base offsets of the segments in the copy.
fn bases(node: &Node) -> Vec<i64> {
    let names = fs::read_dir(node.dir.join("copy/t-0")).unwrap().map(|e| e.unwrap().file_name());
    let base = |name: std::ffi::OsString| name.to_str()?.strip_suffix(".log")?.parse().ok();
    let mut bases: Vec<_> = names.filter_map(base).collect();
    bases.sort_unstable();
    bases
}

/// Checks that `t` has `kept` and takes ten records at `end`, and that a crash changes nothing.
#[track_caller]
fn assert_serves(node: &mut Node, kept: impl IntoIterator<Item = i64>, end: i64) {
    let expected: Vec<_> = kept.into_iter().chain(end..end + 10).collect();
    node.restart();
    write(node, 1);
    assert_eq!(offsets(node, expected.len()), expected);
    node.kill_and_restart();
    assert_eq!(offsets(node, expected.len()), expected);
    tool(node, "scrub", 0, &["Result: intact"]);
}

#[test]
fn a_copy_of_a_running_node_serves_in_a_new_place_and_in_the_old_one() {
    for restore in [NEW_PLACE, EMPTIED_PLACE] {
        let mut node = copied(&format!("data/t-0 {METADATA}/*.log"));
        shell(&node, restore);
        assert_serves(&mut node, 0..100, 100);
        assert_eq!(node.log_lines(WARNING).len(), 1);
    }
}

#[test]
fn a_copy_over_a_cleanly_stopped_node_is_recognized() {
    let mut node = copied("data/t-0");
    node.restart();
    // A node that is stopped before it has loaded its logs does not stop cleanly.
    assert_eq!(offsets(&node, 200).len(), 200);
    node.stop();
    shell(&node, OVERWRITTEN);
    assert_serves(&mut node, 0..100, 100);
}

#[test]
fn segments_that_were_rolled_or_deleted_during_the_copy_cost_only_their_records() {
    let mut node = Node::alone("");
    fill(&node, &[1], "5000", 30);
    await_manifest(&node, 300);
    shell(&node, COPY_ALL);
    node.kill();
    let b = bases(&node);
    // Retention took the first between its index and its records, and the third as a whole. The
    // fifth was copied in the middle of its last append.
    let [first, third, fifth] = [0, 2, 4].map(|at| format!("copy/t-0/{:020}", b[at]));
    shell(&node, &format!("rm {first}.log {third}.*; truncate -s -50 {fifth}.log; {NEW_PLACE}"));
    let kept = (b[1]..b[2]).chain(b[3]..b[5] - 10).chain(b[5]..300);
    assert_serves(&mut node, kept, 300);
    assert_eq!(node.log_lines(&format!("Skipping offsets {} to {}", b[2], b[3] - 1)).len(), 1);
}

#[test]
fn a_segment_that_compaction_merged_during_the_copy_replaces_its_sources() {
    let mut node = Node::alone("log.cleaner.enable=false");
    let configs = [("internal.segment.bytes", "5000"), ("cleanup.policy", "compact")];
    node.make(&requests::with(requests::place("t", &[&[1]]), &configs));
    write(&node, 30);
    shell(&node, COPY_ALL);
    node.kill();
    let b = bases(&node);
    let [first, second, third] = [0, 1, 2].map(|at| format!("copy/t-0/{:020}", b[at]));
    shell(
        &node,
        &format!("cat {second}.log {third}.log >> {first}.log; rm {third}.*; {NEW_PLACE}"),
    );
    assert_serves(&mut node, 0..300, 300);
}

#[test]
fn a_short_log_in_a_copy_of_a_stopped_node_is_corrupt() {
    let mut node = Node::alone("metadata.log.dir=DIR/meta");
    fill(&node, &[1], ONE_SEGMENT, 10);
    node.stop();
    shell(&node, &format!("{COPY_ALL}; truncate -s -3000 copy/t-0/*.log; {NEW_PLACE}"));
    node.restart();
    eventually("the loss is an error", || fetch(&node, 90) == ErrorCode::CorruptMessage);
    node.stop();
    shell(&node, "mv meta was; cp -a was meta; truncate -s -100 meta/__cluster_metadata-0/*.log");
    assert!(node.rejection().contains("cannot be recovered"));
}

#[test]
fn a_copy_that_looks_like_a_lost_tail_is_accepted_by_one_command() {
    let mut node = copied(&format!("data/t-0 {METADATA}/*.log"));
    shell(&node, OVERWRITTEN);
    let dry_run = format!("storage accept-copy --dry-run -c {}", node.config());
    run(&dry_run, 0, &["t-0: gave up offsets 100 to 199", "Nothing was changed"]);
    assert!(node.rejection().contains("vltava storage accept-copy"));
    accept(&node, 0, &["The metadata log: gave up offsets", "t-0: gave up offsets 100 to 199"]);
    assert_serves(&mut node, 0..100, 100);
}

#[test]
fn the_command_also_gives_up_what_a_first_start_recorded_as_corrupt() {
    let mut node = copied("data/t-0");
    shell(&node, OVERWRITTEN);
    node.restart();
    eventually("the loss is an error", || fetch(&node, 100) == ErrorCode::CorruptMessage);
    node.await_log("vltava storage accept-copy");
    write(&node, 1);
    accept(&node, 1, &["The node is running"]);
    node.stop();
    accept(&node, 0, &["t-0: gave up offsets 100 to 199"]);
    assert_serves(&mut node, (0..100).chain(200..210), 210);
}

fn await_in_sync(cluster: &Cluster) {
    let in_sync = |node: &Node| {
        let topics = node.metadata().map(|m| m.topics).unwrap_or_default();
        let t = topics.iter().find(|t| t.name.as_deref() == Some("t"));
        t.is_some_and(|t| t.partitions[0].isr_nodes.len() == 3)
    };
    eventually("all replicas are in sync", || cluster.brokers().all(in_sync));
}

fn log_bytes(node: &Node) -> u64 {
    let files = fs::read_dir(node.data.join("t-0")).unwrap().map(|entry| entry.unwrap().path());
    let logs = files.filter(|path| path.extension().is_some_and(|e| e == "log"));
    logs.filter_map(|path| fs::metadata(path).ok()).map(|file| file.len()).sum()
}

#[test]
fn a_voter_and_leader_from_a_copy_gets_what_it_lacks_from_the_others() {
    let mut cluster = Cluster::of(3, "");
    fill(cluster.node(1), &[1, 2, 3], "5000", 30);
    await_in_sync(&cluster);
    shell(cluster.node(1), COPY_ALL);
    write(cluster.node(1), 10);
    let (bytes, gap) = (log_bytes(cluster.node(1)), bases(cluster.node(1))[2]);
    let node = cluster.node_mut(1);
    node.kill();
    shell(node, &format!("rm copy/t-0/{gap:020}.*; {NEW_PLACE}"));
    node.restart();
    node.await_log("The metadata log has caught up: this controller votes");
    eventually("the replica is whole", || log_bytes(cluster.node(1)) == bytes);
    await_in_sync(&cluster);
    assert_eq!(offsets(cluster.node(1), 400), Vec::from_iter(0..400));
    assert!(cluster.node(1).log_lines("Skipping offsets").is_empty());
}

#[test]
fn a_whole_cluster_starts_from_copies_of_different_times() {
    let roles = [Roles::Both, Roles::Both, Roles::Controller, Roles::Broker];
    let mut cluster = Cluster::with(&roles, "");
    fill(cluster.node(1), &[1, 2, 4], ONE_SEGMENT, 10);
    await_in_sync(&cluster);
    for node in &cluster.nodes[..3] {
        shell(node, &format!("mkdir early; cp -a --parents {METADATA}/*.log early"));
    }
    // The broker stores an image with a topic that no controller's copy has.
    cluster.create("later", 1);
    cluster.node_mut(4).stop();
    cluster.node_mut(4).restart();
    cluster.await_brokers();
    cluster.nodes.iter().for_each(|node| shell(node, COPY_ALL));
    cluster.nodes.iter_mut().for_each(Node::kill);
    for node in &mut cluster.nodes {
        shell(node, &format!("if [ -d early ]; then cp -a early/data/. copy; fi; {NEW_PLACE}"));
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    await_in_sync(&cluster);
    assert_eq!(read(cluster.client(), "t", 1, 100).len(), 100);
}

#[test]
fn a_copy_without_its_hidden_journal_does_not_start() {
    // The journal needs a file system with 20 % free.
    let home = tempfile::tempdir_in("/dev/shm").unwrap();
    let data = home.path().join("data");
    let there = |script: &str| format!("cd {}; {script}", home.path().display());
    let mut node = Node::alone(&format!("log.dirs={}\n", data.display()));
    node.make(&requests::with(requests::create("t", 1, 1), &[("flush.messages", "1")]));
    let mut batches = 0;
    eventually("the journal is in use", || {
        write(&node, 1);
        batches += 1;
        data.join(".vltava_journal.1").exists() && data.join("vltava-journal-required").exists()
    });
    node.kill();

    shell(&node, &there(&format!("mkdir copy; cp -a data/* copy; {NEW_PLACE}")));
    run(&format!("scrub {}", node.config()), 1, &["the journal", "is missing"]);
    let rejection = node.rejection();
    assert!(rejection.contains("cp -a dir/. target"), "{rejection}");

    shell(&node, &there("cp -a old/. data"));
    assert_serves(&mut node, 0..batches * 10, batches * 10);
    node.stop();
    assert!(!data.join("vltava-journal-required").exists());
}
