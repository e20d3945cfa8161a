//! Consumers that read from followers (KIP-392).

use std::{thread::sleep, time::Duration};

use vltava_app::wire::api::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::handover::{RECORDS, write};
use crate::harness::Cluster;

#[test]
fn a_follower_learns_that_a_burst_is_committed_without_waiting_for_more_records() {
    let settings = "replica.fetch.wait.max.ms=25000\nreplica.selector.class=\
                    org.apache.kafka.common.replica.RackAwareReplicaSelector\n";
    let cluster = Cluster::with_brokers(2, settings);
    let [leader, follower] = [2, 3].map(|id| cluster.node(id));
    leader.place("t", &[&[2, 3]]);

    // So its last fetch finds records at once, and the one after it commits them.
    follower.freeze();
    write(leader);
    follower.thaw();

    let last =
        FetchPartition { fetch_offset: RECORDS - 1, partition_max_bytes: 1, ..Default::default() };
    let topics =
        vec![FetchTopic { topic: "t".to_owned(), partitions: vec![last], ..Default::default() }];
    let request = FetchRequest { topics, min_bytes: 1, max_wait_ms: 500, ..Default::default() };
    let is_served = |_| {
        sleep(Duration::from_millis(100));
        follower.call(&request, 12).responses[0].partitions[0].high_watermark == RECORDS
    };
    assert!((0..25).any(is_served), "not before the follower's fetch times out");
}
