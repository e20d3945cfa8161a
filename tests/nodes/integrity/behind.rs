//! Does a broker that cannot write metadata serve what it still leads, and nothing else?

use std::{
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    },
};

use super::disks::Disk;
use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, requests};

/// A broker waits at least so long for the other replicas, also if it was paused during a query.
const PEER_WAIT: Duration = Duration::from_millis(250);

fn write(node: &Node, topic: &str) -> ErrorCode {
    let response = node.call(&requests::produce(topic, &Batch::of(1, 10, -1), None), 9);
    response.responses[0].partition_responses[0].error_code
}

fn end_offset(node: &Node, topic: &str) -> Result<i64, ErrorCode> {
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let found = node.call(&request, 9).topics.remove(0).partitions.remove(0);
    if found.error_code == ErrorCode::None { Ok(found.offset) } else { Err(found.error_code) }
}

fn leader(node: &Node, topic: &str) -> i32 {
    node.partition(topic, 0).map_or(-1, |p| p.leader_id)
}

#[test]
fn a_leader_with_a_frozen_metadata_log_gives_way_to_its_successor_and_to_nobody_else() {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let disks: Option<Vec<_>> = cluster.nodes.iter().map(Disk::mount).collect();
    let Some(disks) = disks else { return };
    let settings = cluster.settings("metadata.log.dir=DIR/mnt/metadata\n");
    for node in &mut cluster.nodes {
        node.configure(&settings);
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.await_brokers();

    let active = cluster.active();
    let [next, old, third] = [0, 1, 2].map(|n| &cluster.nodes[(active + n) % 3]);
    for topic in ["listed", "fetched"] {
        old.make(&requests::place(topic, &[&[old.id, next.id, third.id]]));
        eventually("the first record is written", || write(old, topic) == ErrorCode::None);
    }

    // A voter still applies the entry whose write hangs, and receives none after it.
    let disk = &disks[(active + 1) % 3];
    disk.freeze();
    let change_metadata = |topic: &str| {
        let created = next.call(&requests::place(topic, &[&[next.id]]), 7);
        assert_eq!(created.topics[0].error_code, ErrorCode::None);
    };
    change_metadata("first");
    old.await_log("Log directory is stalled");
    change_metadata("missed");
    assert_eq!(write(old, "listed"), ErrorCode::None, "it is behind, but still the leader");
    assert_eq!(end_offset(old, "listed"), Ok(2));

    // Not `Node::freeze`, which would wait for the thread that hangs in the disk.
    old.signal(Signal::STOP);
    eventually("the successor writes", || write(next, "listed") == ErrorCode::None);
    assert_eq!(end_offset(next, "listed"), Ok(3));

    // The request is there when it resumes, and so comes before its periodic query.
    let rejected = ErrorCode::NotLeaderOrFollower;
    let (first, waited) = thread::scope(|scope| {
        let asking = scope.spawn(|| end_offset(old, "listed"));
        thread::sleep(Duration::from_millis(100));
        let thawed = Instant::now();
        old.thaw();
        (asking.join().unwrap(), thawed.elapsed())
    });
    assert!(first == Err(rejected) || waited >= PEER_WAIT, "{first:?} after {waited:?}");

    eventually("it returns no outdated end offset", || end_offset(old, "listed") == Err(rejected));
    eventually("it names the successor unasked", || leader(old, "fetched") == next.id);
    assert_eq!(write(old, "fetched"), rejected);
    let partitions = vec![FetchPartition::default()];
    let topics = vec![FetchTopic { topic: "fetched".to_owned(), partitions, ..Default::default() }];
    let mut fetched = old.call(&FetchRequest { topics, ..Default::default() }, 12);
    let fetched = fetched.responses.remove(0).partitions.remove(0);
    assert_eq!((fetched.error_code, fetched.current_leader.leader_id), (rejected, next.id));
    assert_eq!(leader(old, "missed"), -1, "all that without the metadata");

    disk.thaw();
    eventually("it is in sync again", || {
        next.partition("listed", 0).is_some_and(|p| p.isr_nodes.contains(&old.id))
    });
}
