//! Replicas that move between the log directories of their broker, whatever happens meanwhile.

use std::{fs, os::unix::fs::FileExt as _};

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::cluster::{
        AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
        DescribeLogDirsPartition,
    },
};

use crate::{
    harness::{
        Cluster, Node, eventually,
        requests::{self, BROKER, TOPIC},
    },
    healing::tool,
};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const MIB: usize = 1 << 20;

/// Has partition 0 of `topic` moved to the directory `dir` of the broker.
pub(super) fn move_to(node: &Node, topic: &str, dir: &str) -> ErrorCode {
    let request = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: node.dir.join(dir).display().to_string(),
            topics: vec![AlterReplicaLogDirTopic { name: topic.to_owned(), partitions: vec![0] }],
        }],
    };
    node.call(&request, 2).results[0].partitions[0].error_code
}

/// What lies of partition 0 in each directory: `a`, then `b`.
fn lies(node: &Node, topic: &str) -> [Vec<DescribeLogDirsPartition>; 2] {
    let of = |dir: &str| {
        let dir = node.log_dirs().into_iter().filter(|d| d.log_dir.ends_with(&format!("/{dir}")));
        let topics = dir.flat_map(|d| d.topics).filter(|t| t.name == topic);
        topics.flat_map(|t| t.partitions).collect()
    };
    [of("a"), of("b")]
}

/// The directory of the replica, and the other one.
fn home(node: &Node, topic: &str) -> (&'static str, &'static str) {
    match &lies(node, topic) {
        [a, b] if a.len() == 1 && b.is_empty() => ("a", "b"),
        [a, b] if b.len() == 1 && a.is_empty() => ("b", "a"),
        other => panic!("{other:?}"),
    }
}

fn is_there(node: &Node, topic: &str, dir: &str) -> bool {
    let [a, b] = lies(node, topic);
    let (here, there) = if dir == "a" { (a, b) } else { (b, a) };
    there.is_empty() && here.len() == 1 && !here[0].is_future_key
}

/// All records are there in order, as they were written `rounds` times.
fn check(cluster: &Cluster, at: i32, topic: &str, counts: &[usize]) {
    let keys = cluster.node(at).keys(topic, counts.iter().sum());
    let want: Vec<String> = counts.iter().flat_map(|n| (0..*n).map(|k| k.to_string())).collect();
    assert!(keys == want, "{} keys, {} wanted", keys.len(), want.len());
}

#[test]
fn leader_and_follower_move_while_records_come() {
    let mut cluster =
        Cluster::with_brokers(2, "log.segment.bytes=1048576\nlog.segment.delete.delay.ms=100\n");
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node(2).produce("t", 60, MIB / 10);
    let mut counts = vec![60];
    for id in [2, 3] {
        let node = cluster.node(id);
        let (from, to) = home(node, "t");
        assert_eq!(move_to(node, "t", from), ErrorCode::None, "it is there");
        assert_eq!(move_to(node, "t", to), ErrorCode::None);
        cluster.node(2).produce("t", 40, MIB / 10);
        counts.push(40);
        eventually("the replica moves", || is_there(node, "t", to));
        assert_eq!(node.on_disk(to, "t"), ["t-0"]);
        eventually("the old one goes", || node.on_disk(from, "t").is_empty());
        cluster.node(2).produce("t", 10, 100);
        counts.push(10);
    }
    assert_eq!(cluster.node(2).partition("t", 0).unwrap().isr_nodes.len(), 2);
    check(&cluster, 2, "t", &counts);
    // The disk has it all, and the metadata knows where.
    let to = home(cluster.node(2), "t").0;
    cluster.node_mut(2).kill_and_restart();
    eventually("broker 2 is back", || {
        cluster.node(2).partition("t", 0).is_some_and(|p| p.isr_nodes.len() == 2)
    });
    assert!(is_there(cluster.node(2), "t", to));
    check(&cluster, 3, "t", &counts);
}

#[test]
fn a_move_outlives_a_crash_and_can_be_given_up() {
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.node(2).place("t", &[&[2]]);
    cluster.node(2).produce("t", 60, MIB / 10);
    let (from, to) = home(cluster.node(2), "t");
    let limit = |cluster: &Cluster, rate: &str| {
        let done = cluster.node(2).alter((BROKER, "2"), &[(RATE, Some(rate))]);
        assert_eq!(done.error_code, ErrorCode::None, "{done:?}");
    };
    let copy = |cluster: &Cluster| {
        let [a, b] = lies(cluster.node(2), "t");
        [a, b].concat().into_iter().find(|p| p.is_future_key)
    };
    limit(&cluster, "200000");
    assert_eq!(move_to(cluster.node(2), "t", to), ErrorCode::None);
    eventually("a part is copied", || {
        copy(&cluster).is_some_and(|c| c.partition_size > 0 && c.offset_lag > 0)
    });
    assert_eq!(move_to(cluster.node(2), "t", from), ErrorCode::None);
    assert_eq!(copy(&cluster), None, "given up");
    assert!(is_there(cluster.node(2), "t", from));

    assert_eq!(move_to(cluster.node(2), "t", to), ErrorCode::None);
    eventually("a part is copied", || copy(&cluster).is_some_and(|c| c.partition_size > 0));
    cluster.node_mut(2).kill_and_restart();
    eventually("it goes on", || {
        let up = cluster.node(2).partition("t", 0).is_some_and(|p| p.leader_id == 2);
        up && copy(&cluster).is_some_and(|c| c.offset_lag > 0)
    });
    limit(&cluster, "1000000000");
    eventually("the replica moves", || is_there(cluster.node(2), "t", to));
    check(&cluster, 2, "t", &[60]);

    // A crash between the two renames left the old one, too; or the copy not yet renamed.
    let dir = cluster.node(2).dir.clone();
    let disk = |name: &str| dir.join(name).join("t-0");
    eventually("the metadata knows", || cluster.node(2).on_disk(to, "t") == ["t-0"]);
    cluster.node_mut(2).kill();
    fs::create_dir_all(disk(from)).unwrap();
    for file in fs::read_dir(disk(to)).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), disk(from).join(file.file_name())).unwrap();
    }
    cluster.node_mut(2).restart();
    let led =
        |cluster: &Cluster| cluster.node(2).partition("t", 0).is_some_and(|p| p.leader_id == 2);
    eventually("it is up", || led(&cluster));
    assert!(is_there(cluster.node(2), "t", to));
    check(&cluster, 2, "t", &[60]);
    cluster.node_mut(2).kill();
    let name = format!("t-0.{}-future", "ab".repeat(16));
    fs::rename(disk(to), dir.join(to).join(name)).unwrap();
    cluster.node_mut(2).restart();
    eventually("it is up", || led(&cluster));
    assert!(is_there(cluster.node(2), "t", to));
    check(&cluster, 2, "t", &[60]);
}

#[test]
fn what_cannot_move_is_refused_and_what_comes_later_is_made_where_it_was_wished() {
    let cluster = Cluster::with_brokers(1, "");
    cluster.node(2).place("t", &[&[2]]);
    let node = cluster.node(2);
    assert_eq!(move_to(node, "t", "c"), ErrorCode::LogDirNotFound);
    for (topic, dir) in [("in-a", "a"), ("in-b", "b"), ("in-b-too", "b")] {
        assert_eq!(move_to(node, topic, dir), ErrorCode::UnknownTopicOrPartition);
        cluster.node(2).place(topic, &[&[2]]);
        assert!(is_there(node, topic, dir), "{topic}");
    }
    // One that holds nothing moves as well.
    let (_, to) = home(node, "t");
    assert_eq!(move_to(node, "t", to), ErrorCode::None);
    eventually("the replica moves", || is_there(node, "t", to));
    cluster.node(2).produce("t", 10, 100);
    check(&cluster, 2, "t", &[10]);
    let (_, to) = home(node, "t");
    let path = node.dir.join(to).display().to_string();
    let done = node.alter((BROKER, "2"), &[("cordoned.log.dirs", Some(&path))]);
    assert_eq!(done.error_code, ErrorCode::None);
    eventually("it is cordoned", || node.log_dirs().iter().any(|d| d.is_cordoned));
    assert_eq!(move_to(node, "t", to), ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn a_batch_above_a_lowered_segment_size_is_replicated_and_moved() {
    let cluster = Cluster::with_brokers(2, "message.max.bytes=3000000\n");
    let (leader, follower) = (cluster.node(2), cluster.node(3));
    leader.place("t", &[&[2]]);
    let produce = |bytes| {
        let batch = Batch { key: Some(b"0".to_vec()), ..Batch::of(1, bytes, 1) };
        let done = leader.call(&requests::produce("t", &batch, None), 12);
        done.responses[0].partition_responses[0].error_code
    };
    assert_eq!([9, 2 * MIB, 9].map(produce), [ErrorCode::None; 3]);
    leader.alter((TOPIC, "t"), &[("segment.bytes", Some("1048576"))]);
    assert_eq!(produce(2 * MIB), ErrorCode::RecordListTooLarge);

    let to = home(leader, "t").1;
    assert_eq!(move_to(leader, "t", to), ErrorCode::None);
    eventually("the replica moves", || is_there(leader, "t", to));
    leader.reassign("t", &[3]);
    eventually("the new replica leads", || follower.partition("t", 0).unwrap().leader_id == 3);
    check(&cluster, 3, "t", &[1, 1, 1]);
}

#[test]
fn a_corrupt_future_replica_does_not_replace_the_current_one() {
    let cluster = Cluster::with_brokers(1, "");
    let node = cluster.node(2);
    node.place("t", &[&[2]]);
    node.produce("t", 60, MIB / 10);
    let (from, to) = home(node, "t");
    node.alter((BROKER, "2"), &[(RATE, Some("200000"))]);
    assert_eq!(move_to(node, "t", to), ErrorCode::None);
    eventually("a part is copied", || {
        lies(node, "t").concat().iter().any(|p| p.is_future_key && p.partition_size > 0)
    });

    let future = node.dir.join(to).join(&node.on_disk(to, "t")[0]);
    let segment = fs::File::options().write(true).open(future.join("00000000000000000000.log"));
    segment.unwrap().write_all_at(b"rot", 5000).unwrap();
    node.alter((BROKER, "2"), &[(RATE, Some("1000000000"))]);

    node.await_log("The replica move is cancelled");
    eventually("the replica stays", || is_there(node, "t", from));
    check(&cluster, 2, "t", &[60]);
}

/// Begins a slow move of a new topic. Returns the directory of the replica, and the other one.
fn move_a_part(node: &Node, topic: &str) -> (&'static str, &'static str) {
    node.place(topic, &[&[2]]);
    node.produce(topic, 60, MIB / 10);
    let (from, to) = home(node, topic);
    node.alter((BROKER, "2"), &[(RATE, Some("200000"))]);
    assert_eq!(move_to(node, topic, to), ErrorCode::None);
    eventually("a part is copied", || {
        lies(node, topic).concat().iter().any(|p| p.is_future_key && p.partition_size > 0)
    });
    (from, to)
}

fn corrupt(node: &Node, dir: &str) {
    let path = node.dir.join(dir).join("t-0/00000000000000000000.log");
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"rot", 5000).unwrap();
}

#[test]
fn a_cancelled_move_deletes_the_future_replica_or_repairs_the_current_one_from_it() {
    for is_corrupt in [false, true] {
        let cluster = Cluster::with_brokers(1, "log.segment.delete.delay.ms=100\n");
        let node = cluster.node(2);
        let (from, to) = move_a_part(node, "t");
        if is_corrupt {
            corrupt(node, from);
        }

        assert_eq!(move_to(node, "t", from), ErrorCode::None);
        if is_corrupt {
            node.await_log("Repaired corrupt segments");
            tool(node, "scrub").unwrap();
            check(&cluster, 2, "t", &[60]);
        } else {
            eventually("the future replica goes", || node.on_disk(to, "t").is_empty());
        }
    }
}

#[test]
fn a_future_replica_that_cannot_repair_the_current_one_is_kept_and_named() {
    let cluster = Cluster::with_brokers(1, "log.segment.delete.delay.ms=100\n");
    let node = cluster.node(2);
    let (from, to) = move_a_part(node, "t");
    corrupt(node, from);

    // The CRC does not cover the leader epoch: this is a valid batch of another history.
    let future = node.dir.join(to).join(&node.on_disk(to, "t")[0]);
    let segment = fs::File::options().write(true).open(future.join("00000000000000000000.log"));
    segment.unwrap().write_all_at(&7_i32.to_be_bytes(), 12).unwrap();
    assert_eq!(move_to(node, "t", from), ErrorCode::None);
    node.await_log("Keeping the future replica");

    let stray = &node.on_disk(to, "t")[0];
    assert!(stray.ends_with("-stray"));
    for command in ["scrub", "doctor"] {
        eventually(command, || tool(node, command).is_err_and(|output| output.contains(stray)));
    }
    eventually("a skip warns", || {
        tool(node, "scrub --skip --topic t --partition 0").is_ok_and(|s| s.contains("has strays"))
    });
}

#[test]
fn the_future_replica_of_a_deleted_topic_goes_although_the_current_one_is_corrupt() {
    let settings = "log.segment.delete.delay.ms=100\nvltava.topic.undelete.ms=0\n";
    let cluster = Cluster::with_brokers(1, settings);
    let node = cluster.node(2);
    let (from, to) = move_a_part(node, "t");
    corrupt(node, from);
    assert!(tool(node, "scrub").is_err());

    assert!(tool(node, "topics --delete --topic t").is_ok());
    eventually("the future replica goes", || node.on_disk(to, "t").is_empty());
}

#[test]
fn the_future_replica_of_a_topic_that_can_be_undeleted_stays() {
    let cluster = Cluster::with_brokers(1, "vltava.topic.undelete.ms=3600000\n");
    let node = cluster.node(2);
    let (from, to) = move_a_part(node, "t");
    corrupt(node, from);

    assert!(tool(node, "topics --delete --topic t").is_ok());
    node.await_log("Keeping the future replica");
    assert!(node.on_disk(to, "t")[0].ends_with("-stray"));
}

#[test]
fn future_replicas_that_a_start_cannot_resume_become_strays() {
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.node(2).place("t", &[&[2]]);
    cluster.node(2).produce("t", 10, 100);
    let (from, to) = home(cluster.node(2), "t");
    cluster.node_mut(2).kill();

    // Beside its current replica; with another topic's id, so that it fails to open; of no topic.
    let futures = [(from, "t"), (to, "t"), (to, "unknown")];
    let other_id = "version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n";
    for (dir, topic) in futures {
        let name = format!("{topic}-0.{}-future", "ab".repeat(16));
        let path = cluster.node(2).dir.join(dir).join(name);
        fs::create_dir(&path).unwrap();
        fs::write(path.join("partition.metadata"), other_id).unwrap();
    }
    cluster.node_mut(2).restart();
    let node = cluster.node(2);
    eventually("it is up", || node.partition("t", 0).is_some_and(|p| p.leader_id == 2));

    for (dir, topic) in futures {
        let names = node.on_disk(dir, topic);
        assert!(names.iter().any(|name| name.ends_with("-stray")), "{topic} in {dir}: {names:?}");
    }
    eventually("doctor reports them", || {
        tool(node, "doctor").unwrap_or_else(|output| output).contains("stray")
    });
    check(&cluster, 2, "t", &[10]);
}
