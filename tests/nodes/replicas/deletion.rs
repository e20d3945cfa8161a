//! DeleteRecords completes when the records are gone on every live or eligible replica, and no
//! election brings them back.

use std::{
    fs::{self, File},
    time::{Duration, Instant},
};

use vltava_app::{
    base::ErrorCode,
    wire::api::offsets::{
        DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, ListOffsetsPartition,
        ListOffsetsRequest, ListOffsetsTopic,
    },
};

use crate::harness::{Cluster, Node, eventually};

fn delete(node: &Node, offset: i64, timeout_ms: i32) -> (ErrorCode, i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }],
        timeout_ms,
    };
    let done = node.call(&request, 2).topics.remove(0).partitions.remove(0);
    (done.error_code, done.low_watermark)
}

fn log_start(node: &Node) -> i64 {
    let partition =
        ListOffsetsPartition { partition_index: 0, current_leader_epoch: -1, timestamp: -2 };
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic { name: "t".to_owned(), partitions: vec![partition] }],
        ..ListOffsetsRequest::default()
    };
    node.call(&request, 7).topics[0].partitions[0].offset
}

#[test]
fn deleted_records_are_gone_everywhere_when_the_answer_comes() {
    let mut cluster = Cluster::with_brokers(2, "");
    cluster.node(2).place("t", &[&[2, 3]]);
    cluster.node(2).produce("t", 100, 10);
    let leader = cluster.node(2);

    assert_eq!(delete(leader, 40, 30_000), (ErrorCode::None, 40));
    assert_eq!(delete(leader, 40, 30_000), (ErrorCode::None, 40), "again");
    assert_eq!(delete(leader, 101, 30_000), (ErrorCode::OffsetOutOfRange, -1));

    // An unresponsive follower is waited for, up to the client's timeout.
    cluster.node(3).freeze();
    let start = Instant::now();
    let (code, low) = delete(leader, 70, 1000);
    assert_eq!((code, low), (ErrorCode::RequestTimedOut, 40));
    assert!(start.elapsed() >= Duration::from_secs(1));
    assert_eq!(log_start(leader), 70, "the leader has deleted them");
    cluster.node(3).thaw();
    assert_eq!(delete(leader, -1, 60_000), (ErrorCode::None, 100));

    // What is neither alive nor eligible is not waited for.
    cluster.node(2).produce("t", 10, 10);
    cluster.node_mut(3).kill();
    eventually("broker 3 is fenced", || {
        cluster.node(2).partition("t", 0).is_some_and(|p| p.isr_nodes == [2])
    });
    assert_eq!(delete(cluster.node(2), 105, 60_000), (ErrorCode::None, 105));
}

#[test]
fn a_new_replica_fetches_from_the_log_start_without_waiting_for_a_long_poll() {
    let settings = "replica.fetch.wait.max.ms=600000\nreplica.lag.time.max.ms=900000\n\
                    replica.socket.timeout.ms=900000\n";
    let cluster = Cluster::with_brokers(2, settings);
    let leader = cluster.node(2);
    leader.place("idle", &[&[2, 3]]);
    leader.produce("idle", 1, 10);
    leader.place("t", &[&[2]]);
    leader.produce("t", 10, 10);
    assert_eq!(delete(leader, 5, 30_000), (ErrorCode::None, 5));

    leader.reassign("t", &[2, 3]);

    eventually("it is in sync", || leader.partition("t", 0).unwrap().isr_nodes.len() == 2);
}

#[test]
fn a_deletion_does_not_succeed_while_an_eligible_replica_is_offline() {
    let mut cluster = Cluster::with_brokers(3, "");
    cluster.node(2).place("t", &[&[2, 3, 4]]);
    cluster.node(2).produce("t", 100, 10);
    cluster.node_mut(4).stop();
    assert_eq!(delete(cluster.node(2), 50, 30_000), (ErrorCode::None, 50), "two are in sync");

    cluster.node_mut(3).stop();
    assert_eq!(delete(cluster.node(2), 100, 1000).0, ErrorCode::RequestTimedOut);
    cluster.node_mut(3).restart();
    assert_eq!(delete(cluster.node(2), 100, 60_000), (ErrorCode::None, 100));

    cluster.node_mut(2).stop();
    let node = cluster.node(3);
    eventually("broker 3 leads", || node.partition("t", 0).is_some_and(|p| p.leader_id == 3));
    assert_eq!(log_start(node), 100);
}

#[test]
fn a_replica_that_missed_a_deletion_applies_it_before_it_wins_an_unclean_recovery() {
    let mut cluster = Cluster::with_brokers(2, "log.dirs=DIR/a\n");
    cluster.node(2).place("t", &[&[2, 3]]);
    (0..2).for_each(|_| cluster.node(2).produce("t", 50, 10));
    cluster.node_mut(3).stop();
    assert_eq!(delete(cluster.node(2), 40, 30_000), (ErrorCode::None, 40));

    // The leader crashes and loses its last batch. The clean stop writes the segment out.
    let leader = cluster.node_mut(2);
    leader.stop();
    leader.restart();
    eventually("it leads", || leader.partition("t", 0).is_some_and(|p| p.leader_id == 2));
    leader.kill();
    let path = leader.dir.join("a/t-0/00000000000000000000.log");
    let segment = File::options().write(true).open(path).unwrap();
    segment.set_len(segment.metadata().unwrap().len() - 1).unwrap();
    // As if it was never synced. A known loss would be repaired before the election.
    for name in [".vltava_manifest", "recovery-point-offset-checkpoint"] {
        fs::remove_file(leader.dir.join("a").join(name)).unwrap();
    }

    cluster.node_mut(3).restart();
    cluster.node_mut(2).restart();
    let node = cluster.node(3);
    eventually("broker 3 leads", || node.partition("t", 0).is_some_and(|p| p.leader_id == 3));
    assert_eq!(log_start(node), 40);
}
