//! Is the space that a disk holds besides live replicas bounded, reported and freed in order?

use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::{
        api::partitions::{
            AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
        },
        manage::{ManageRequest, ManageResponse},
    },
};

use super::{
    disks::{B, create, start},
    repair::{fill, http, offsets, segment, tool},
};
use crate::harness::{Cluster, Node, Roles, eventually, requests};

const HTTP: &str = "vltava.http.listener=127.0.0.1:HTTP\nvltava.http.page=true\n";
const UNDELETE: &str = "vltava.topic.undelete.ms=3600000\n";
const MIB: usize = 1 << 20;

pub(super) fn write(node: &Node, topic: &str, batches: usize, bytes: usize) {
    for _ in 0..batches {
        let response = node.call(&requests::produce(topic, &Batch::of(1, bytes, -1), None), 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
    }
}

fn named(dir: &Path, part: &str) -> Vec<PathBuf> {
    let all = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).collect()
}

/// The bytes of one `kind` in all directories, by the metrics.
pub(super) fn held(node: &Node, kind: &str) -> u64 {
    let (_, page) = node.get("/metrics", "*/*").unwrap();
    let samples = page.lines().filter(|line| {
        line.starts_with("vltava_log_directory_held_bytes{")
            && line.contains(&format!("\"{kind}\""))
    });
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

pub(super) fn allow_early_purges(node: &Node) {
    let change = [("vltava.topic.undelete.purge.early", Some("true"))];
    assert_eq!(node.alter((requests::BROKER, ""), &change).error_code, ErrorCode::None);
}

fn status(node: &Node) -> ManageResponse {
    node.call(&ManageRequest::default(), 0)
}

/// Waits until the controller has acted on a report in which [`B`] is at least so full.
fn await_report(node: &Node, percent: i64) {
    eventually("the controller knows the free space", || {
        let mut dirs = status(node).directories.into_iter();
        dirs.any(|d| d.path.ends_with(B) && d.free_bytes <= d.total_bytes * (100 - percent) / 100)
    });
}

#[test]
fn a_purge_is_announced_frees_enough_at_once_and_spares_what_cannot_help() {
    let Some((cluster, disks)) = start(&[Roles::Both], UNDELETE) else { return };
    let node = cluster.node(1);
    for (topic, batches, bytes) in [("tiny1", 1, 100_000), ("tiny2", 1, 9), ("large", 20, MIB / 2)]
    {
        create(node, topic, B, &[1]);
        write(node, topic, batches, bytes);
        tool(node, &format!("topics --delete --topic {topic}"), 0, &[]);
    }
    let restorable = || {
        let mut names: Vec<_> = status(node).deleted.into_iter().map(|t| t.name).collect();
        names.sort();
        names
    };
    disks[0].fill_to(85);
    await_report(node, 84);
    tool(node, "doctor", 1, &["vltava undelete --purge"]);
    allow_early_purges(node);
    assert_eq!(restorable(), ["large", "tiny1", "tiny2"]);
    let warning = "at 10 % free, deleted topics are purged";
    tool(node, "doctor", 1, &["holds deleted topics 10.1 MiB", warning]);
    http(node, "/healthz?disk", 200, &[warning]);
    node.alter((requests::BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    tool(node, "recover confirm", 1, &["is nearly full, so they may be purged at once"]);
    tool(node, "recover confirm --yes", 0, &[]);

    disks[0].fill_to(92);
    eventually("space is freed", || disks[0].space().usable > disks[0].space().total / 5);
    assert_eq!(restorable(), ["tiny1", "tiny2"]);
    node.await_log("Reason: the deleted topic is no longer kept here as of metadata offset");
    eventually("the removal has ended", || held(node, "removing") == 0);
    disks[0].fill_to(96);
    await_report(node, 95);
    assert_eq!(restorable(), ["tiny1", "tiny2"]);
}

#[test]
fn a_full_disk_purges_deleted_topics_only_once_that_is_allowed() {
    let Some((cluster, disks)) = start(&[Roles::Both], UNDELETE) else { return };
    let node = cluster.node(1);
    create(node, "large", B, &[1]);
    write(node, "large", 20, MIB / 2);
    tool(node, "topics --delete --topic large", 0, &[]);
    disks[0].fill_to(92);
    await_report(node, 91);
    assert_eq!(status(node).deleted.len(), 1);

    node.alter((requests::BROKER, ""), &[("vltava.topic.undelete.purge.early", Some("true"))]);
    eventually("it is purged", || status(node).deleted.is_empty());
}

#[test]
fn by_default_a_full_disk_purges_deleted_topics_but_not_those_kept_by_choice() {
    let Some((cluster, disks)) = start(&[Roles::Both], "") else { return };
    let node = cluster.node(1);
    for (topic, undelete_ms) in [("chosen", Some("3600000")), ("large", None)] {
        create(node, topic, B, &[1]);
        write(node, topic, 20, MIB / 2);
        node.alter((requests::BROKER, ""), &[("vltava.topic.undelete.ms", undelete_ms)]);
        tool(node, &format!("topics --delete --topic {topic}"), 0, &[]);
    }
    assert_eq!(status(node).deleted.len(), 2);

    disks[0].fill_to(92);
    eventually("space is freed", || disks[0].space().usable > disks[0].space().total / 5);
    let kept: Vec<_> = status(node).deleted.into_iter().map(|topic| topic.name).collect();
    assert_eq!(kept, ["chosen"]);
}

#[test]
fn files_that_wait_and_the_oldest_quarantine_files_go_before_a_deleted_topic() {
    let settings = format!("{UNDELETE}log.segment.delete.delay.ms=3600000\nlog.retention.ms=-1\n");
    let Some((mut cluster, disks)) = start(&[Roles::Both], &settings) else { return };
    for topic in ["live", "kept", "gone"] {
        create(cluster.node(1), topic, B, &[1]);
        write(cluster.node(1), topic, 6, MIB / 2);
    }
    let partition_dir = cluster.node(1).dir.join(B).join("live-0");
    let quarantined = |at: u32| partition_dir.join(format!("quarantine-{:020}-{at}", 0));
    cluster.node_mut(1).stop();
    [1, 2].into_iter().for_each(|at| fs::write(quarantined(at), vec![1; 6 * MIB]).unwrap());
    cluster.node_mut(1).restart();
    let node = cluster.node(1);
    allow_early_purges(node);
    tool(node, "topics --delete --topic kept", 0, &[]);
    node.alter((requests::BROKER, ""), &[("vltava.topic.undelete.ms", Some("0"))]);
    tool(node, "topics --delete --topic gone", 0, &[]);
    eventually("all is counted", || {
        ["removing", "deleted_topics", "quarantine"].map(|kind| held(node, kind) >> 20)
            == [3, 3, 12]
    });
    disks[0].fill_to(87);
    eventually("the delay is cut short", || held(node, "removing") == 0);
    assert!(quarantined(1).exists());
    disks[0].fill_to(92);
    eventually("space is freed", || disks[0].space().usable > disks[0].space().total * 15 / 100);
    assert_eq!((quarantined(1).exists(), quarantined(2).exists()), (false, true));
    tool(node, "undelete kept", 0, &[]);
}

#[test]
fn the_quarantine_file_of_a_repair_is_counted_and_expires_with_the_retention() {
    let cluster = Cluster::of(2, HTTP);
    fill(cluster.node(1), &[1, 2], "20000", 30);
    let node = cluster.node(2);
    eventually("it has the segment", || {
        node.data.join("t-0").exists() && named(&node.data.join("t-0"), ".log").len() == 2
    });
    let file = fs::File::options().write(true).open(segment(node, "t-0")).unwrap();
    file.write_all_at(b"rot", 5000).unwrap();
    tool(node, "scrub", 0, &["Repaired: broker 2"]);
    assert_eq!(held(node, "quarantine"), file.metadata().unwrap().len());
    node.await_log("Reason: a repair replaces the segment");
    node.alter((requests::TOPIC, "t"), &[("retention.ms", Some("1"))]);
    eventually("it has expired", || named(&node.data.join("t-0"), "quarantine").is_empty());
    node.await_log("Reason: retention.ms=1");
}

/// Broker 3 is killed, and loses its replica of `t` meanwhile. It is not restarted yet.
fn reassigned_while_down() -> Cluster {
    let settings = format!("{HTTP}log.dirs=DIR/data\nlog.segment.delete.delay.ms=0\n");
    let mut cluster = Cluster::with_brokers(2, &settings);
    let manifest = cluster.node(3).data.join(".vltava_manifest");
    fs::copy(&manifest, cluster.node(3).dir.join("empty-manifest")).unwrap();
    fill(cluster.node(2), &[2, 3], "20000", 3);
    eventually("the manifest has it", || fs::read_to_string(&manifest).unwrap().contains("\nt 0 "));
    eventually("the metadata is noted", || cluster.node(3).data.join(".vltava_assigned").exists());
    cluster.node_mut(3).kill();
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![2]) }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let node = cluster.node(2);
    node.call(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }, 0);
    eventually("it has moved", || crate::healing::placement(node, "t") == [(2, vec![2])]);
    cluster
}

#[test]
fn a_replica_that_the_cluster_moved_away_is_deleted_when_its_broker_returns() {
    // The manifest lacks a log of the last second, and the other file one of an earlier run.
    for lacking in [".vltava_manifest", ".vltava_created"] {
        let mut cluster = reassigned_while_down();
        let node = cluster.node(3);
        fs::copy(node.dir.join("empty-manifest"), node.data.join(lacking)).unwrap();
        cluster.node_mut(3).restart();
        let node = cluster.node(3);
        node.await_log("Reason: the replica is reassigned to other brokers as of metadata offset");
        eventually("its files are gone", || named(&node.data, "t-0").is_empty());
    }
}

#[test]
fn a_replica_that_no_decision_explains_is_kept_and_reported() {
    // An older version leaves no note.
    let mut cluster = reassigned_while_down();
    fs::remove_file(cluster.node(3).data.join(".vltava_assigned")).unwrap();
    cluster.node_mut(3).restart();
    let node = cluster.node(3);
    let strays = || status(node).directories.iter().map(|dir| dir.strays).sum::<i64>();
    eventually("it is reported", || strays() == 1);
    tool(node, "doctor", 1, &["of broker 3 has stray replicas: 1"]);
    http(node, "/maintenance", 200, &["Strays"]);
    let stray = named(&node.data, "-stray").remove(0);
    assert!(held(node, "stray") >= named(&stray, ".log")[0].metadata().unwrap().len().max(3000));
    fs::remove_dir_all(stray).unwrap();
    eventually("it is forgotten", || strays() == 0);
}

#[test]
fn a_shelved_log_that_was_removed_by_hand_is_repaired_after_an_undelete() {
    let mut cluster = Cluster::of(2, UNDELETE);
    fill(cluster.node(1), &[1, 2], "20000", 30);
    tool(cluster.node(1), "topics --delete --topic t", 0, &[]);
    eventually("it is counted as shelved", || {
        status(cluster.node(1)).directories.iter().filter(|d| d.deleted_bytes > 0).count() == 2
    });
    fs::remove_dir_all(&named(&cluster.node(1).data, "-delete")[0]).unwrap();
    tool(cluster.node(2), "undelete t", 0, &[]);
    assert_eq!(offsets(cluster.node(2), 300), Vec::from_iter(0..300));
    let bytes = |id| {
        let logs = named(&cluster.node(id).data.join("t-0"), ".log");
        let logs = logs.iter().filter(|path| path.extension().unwrap() == "log");
        logs.filter_map(|path| Some(path.metadata().ok()?.len())).sum::<u64>()
    };
    eventually("the replica is complete again", || bytes(1) == bytes(2));
    assert!(cluster.node_mut(1).is_running());
}

#[test]
fn a_directory_that_fails_at_startup_fails_the_health_check() {
    let mut cluster = Cluster::of(1, &format!("{HTTP}log.dirs=DIR/a,DIR/b\n"));
    let node = cluster.node_mut(1);
    http(node, "/healthz?disk", 200, &[]);
    node.stop();
    let lock = node.dir.join("b/.lock");
    fs::remove_file(&lock).and_then(|()| fs::create_dir(&lock)).unwrap();
    node.restart();
    // It listens before its directories are loaded.
    eventually("it serves", || node.metadata().is_some());
    http(node, "/healthz?disk", 503, &["/b failed at startup"]);
}

#[test]
fn one_metric_has_the_disk_size_with_the_reserved_blocks() {
    let node = Node::alone(HTTP);
    let disk = rustix::fs::statvfs(&node.dir).unwrap();
    let size = format!("}} {}", disk.f_blocks * disk.f_frsize);

    eventually("the disk's size is exported", || {
        let (_, page) = node.get("/metrics", "*/*").unwrap_or_default();
        page.lines().any(|line| {
            line.starts_with("vltava_log_directory_disk_bytes{") && line.ends_with(&size)
        })
    });
}
