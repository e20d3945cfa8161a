//! Do buffered appends survive a kill, and does their preallocation yield to a full disk?

use std::{fs, os::unix::fs::MetadataExt as _, path::PathBuf, process::Command};

use super::{
    disks::{B, Disk},
    repair::offsets,
    space::{held, write},
};
use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, eventually},
    healing::{assert_fails, vltava},
};

const TOPICS: [&str; 8] = ["t", "b", "c", "d", "e", "f", "g", "h"];
/// What a file system adds to the lengths of so many files.
const ROUNDING_BYTES: u64 = 64 << 10;

/// A node that holds appends at any rate, in a directory on its own disk.
fn start() -> Option<(Cluster, Disk)> {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let disk = Disk::mount(cluster.node(1))?;
    let settings = cluster.settings(&format!(
        "log.dirs=DIR/{B}\nmetadata.log.dir=DIR/metadata\nvltava.http.listener=127.0.0.1:HTTP\n\
         vltava.log.hold.appends.min.rate=0\n"
    ));

    let node = cluster.node_mut(1);
    node.configure(&settings);
    node.format(CLUSTER_ID, &[]);
    node.start();
    cluster.await_brokers();
    TOPICS.iter().for_each(|topic| cluster.node(1).create(topic, 1));
    Some((cluster, disk))
}

fn segment(node: &Node, topic: &str) -> fs::Metadata {
    node.dir.join(B).join(format!("{topic}-0/00000000000000000000.log")).metadata().unwrap()
}

fn ring(node: &Node) -> PathBuf {
    node.dir.join(B).join("vltava-held-appends")
}

fn await_ring(node: &Node) {
    eventually("it holds appends", || {
        write(node, "t", 1, 100);
        has_buffering_manifest(node)
    });
}

/// From then on, a start can tell a kill from a power cut.
fn has_buffering_manifest(node: &Node) -> bool {
    let manifest = fs::read_to_string(node.dir.join(B).join(".vltava_manifest"));
    manifest.is_ok_and(|text| text.contains(" held\n"))
}

/// Writes to `t`, and kills the node, until a kill hits a buffered append. Returns the records.
fn kill_while_buffering(node: &mut Node) -> usize {
    kill_while_buffering_with(node, |node| node.restart())
}

/// `start` follows each kill that has met none.
fn kill_while_buffering_with(node: &mut Node, start: fn(&mut Node)) -> usize {
    write(node, "t", 1, 100);
    let batch_bytes = segment(node, "t").len();

    let mut records = 1;
    eventually("a kill meets a held append", || {
        write(node, "t", 1, 100);
        records += 1;
        let is_buffering = |node: &Node| segment(node, "t").len() < batch_bytes * records as u64;
        if !is_buffering(node) || !has_buffering_manifest(node) {
            return false;
        }

        node.kill();
        let has_met = is_buffering(node);
        if !has_met {
            start(node);
            assert_records(node, records);
        }
        has_met
    });
    records
}

fn restart(node: &mut Node, records: usize) {
    node.restart();
    assert_records(node, records);
}

fn assert_records(node: &Node, records: usize) {
    assert_eq!(offsets(node, records), (0..records as i64).collect::<Vec<_>>());
}

#[test]
fn a_kill_loses_no_held_append_and_a_clean_shutdown_leaves_no_ring() {
    let Some((mut cluster, disk)) = start() else { return };
    let node = cluster.node_mut(1);
    let records = kill_while_buffering(node);
    assert!(ring(node).metadata().unwrap().len() <= disk.space().total / 100);

    restart(node, records);
    node.await_log("Restored held-back appends");

    await_ring(node);
    node.stop();
    assert!(!ring(node).exists());
}

#[test]
fn the_lanes_of_a_large_host_are_replayed_on_a_small_one() {
    let Some((mut cluster, _disk)) = start() else { return };
    let start_on_32_cores = |node: &mut Node| {
        let mut server = Command::new(env!("CARGO_BIN_EXE_vltava"));
        node.start_by(server.env("FORCED_CORES", "32").args(["server", "start", &node.config()]));
        node.await_listening();
        node.await_metadata_everywhere();
    };
    let node = cluster.node_mut(1);
    node.stop();
    start_on_32_cores(node);

    let records = kill_while_buffering_with(node, start_on_32_cores);
    assert!(fs::read(ring(node)).unwrap().starts_with(b"vltava-held-2"));
    restart(node, records);
    node.await_log("Restored held-back appends");
}

#[test]
fn a_broker_with_two_log_directories_says_why_it_holds_nothing() {
    let cluster = Cluster::of(1, "log.dirs=DIR/a,DIR/b\n");
    cluster.node(1).await_log("It needs a single entry in log.dirs");
}

#[test]
fn a_file_size_limit_below_the_ring_ends_no_process() {
    let Some((mut cluster, disk)) = start() else { return };
    let node = cluster.node_mut(1);
    write(node, "t", 1, 100);
    node.stop();

    let limit = format!("--fsize={}", disk.space().total / 200);
    let start = [&limit, env!("CARGO_BIN_EXE_vltava"), "server", "start", &node.config()];
    node.start_by(Command::new("prlimit").args(start));
    node.await_listening();
    assert_eq!(offsets(node, 1), [0]);

    write(node, "t", 1, 100);
    node.await_log("Failed to create vltava-held-appends");
    write(node, "t", 1, 100);
    // The warning comes before the removal.
    eventually("the partial ring is removed", || !ring(node).exists());
}

#[test]
fn dump_log_and_accept_copy_say_that_appends_were_held() {
    let Some((mut cluster, _disk)) = start() else { return };
    let node = cluster.node_mut(1);
    kill_while_buffering(node);

    let missing = node.dir.join(B).join("t-0/00000000000000000099.index");
    assert_fails(vltava(&format!("dump-log --files {}", missing.display())), "holds appends back");
    let accepted = vltava(&format!("storage accept-copy -c {}", node.config())).unwrap();
    assert!(accepted.contains("Held-back appends: restored"), "{accepted}");
}

#[test]
fn a_shutdown_that_leaves_the_ring_fails() {
    let Some((mut cluster, disk)) = start() else { return };
    let node = cluster.node_mut(1);
    await_ring(node);

    disk.freeze();
    node.await_log("Log directory is stalled: I/O");
    node.terminate();
    node.await_log("the next start recovers it");
    disk.thaw();

    assert!(!node.ended().success() && ring(node).exists());
    node.await_log("the shutdown was not clean");
}

#[test]
fn tools_give_up_no_held_record_of_a_partition_that_was_moved_away() {
    let Some((mut cluster, _disk)) = start() else { return };
    let node = cluster.node_mut(1);
    let records = kill_while_buffering(node);
    let partition = node.dir.join(B).join("t-0");
    let elsewhere = node.dir.join("mnt/elsewhere");
    fs::rename(&partition, &elsewhere).unwrap();

    for tool in ["scrub", "takeover rollback -c"] {
        assert_fails(vltava(&format!("{tool} {}", node.config())), "last records of t-0");
    }

    fs::rename(elsewhere, partition).unwrap();
    restart(node, records);
}

#[test]
fn a_new_mount_namespace_is_no_power_cut() {
    let Some((mut cluster, _disk)) = start() else { return };
    let node = cluster.node_mut(1);
    kill_while_buffering(node);
    fs::write(ring(node), "corrupt").unwrap();

    let scrub = ["--mount", env!("CARGO_BIN_EXE_vltava"), "scrub", &node.config()];
    let output = Command::new("unshare").args(scrub).output().unwrap();

    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("vltava-held-appends: it is corrupt"), "{text}");
}

#[test]
fn preallocation_is_bounded_and_is_released_when_the_disk_fills() {
    let Some((cluster, disk)) = start() else { return };
    let node = cluster.node(1);
    let excess = || -> u64 {
        let files = TOPICS.map(|topic| segment(node, topic));
        files.iter().map(|file| (file.blocks() * 512).saturating_sub(file.len())).sum()
    };

    eventually("space is preallocated and reported", || {
        TOPICS.iter().for_each(|topic| write(node, topic, 2, 100));
        excess() > ROUNDING_BYTES && held(node, "preallocated") > ROUNDING_BYTES
    });
    assert!(excess() < disk.space().total / 50 + ROUNDING_BYTES, "{}", excess());

    disk.fill_to(83);
    eventually("it is released", || excess() < ROUNDING_BYTES && held(node, "preallocated") == 0);
}
