//! DeleteRecords completes when the records are gone on every live replica.

use std::time::{Duration, Instant};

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

    // What is no longer alive is not waited for.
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
