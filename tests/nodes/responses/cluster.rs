//! Three nodes, of which one may be frozen.

use std::time::{Duration, Instant};

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::{
        fetch::FetchRequest,
        offsets::{DescribeProducersRequest, DescribeProducersTopic},
        partitions::{
            AlterPartitionReassignmentsRequest, ElectLeadersRequest, ReassignablePartition,
            ReassignableTopic, TopicPartitions,
        },
        produce::ProduceRequest,
        quorum::{DescribeQuorumRequest, QuorumPartitionRequest, QuorumTopicRequest},
    },
};

use super::{Named, fetch, named, only, partitions_of, produce};
use crate::harness::{Cluster, Node, Raw, WAIT_TIMEOUT, requests};

/// Ids of nodes: the active controller, and two others.
async fn roles(nodes: &[Node]) -> [i32; 3] {
    let partitions = vec![QuorumPartitionRequest { partition_index: 0 }];
    let topic = QuorumTopicRequest { topic_name: "__cluster_metadata".to_owned(), partitions };
    let request = DescribeQuorumRequest { topics: vec![topic] };
    let found = Raw::connect(&nodes[0]).await.call(&request, 2).await;
    let leader = found.topics[0].partitions[0].leader_id;
    assert!((1..=3).contains(&leader), "{found:?}");
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

fn at(nodes: &[Node], id: i32) -> &Node {
    &nodes[usize::try_from(id - 1).unwrap()]
}

#[tokio::test]
async fn what_a_broker_did_not_know_or_no_longer_leads() {
    let nodes = Cluster::of(3, "").nodes;
    let [active, requested, other] = roles(&nodes).await;
    a_session_finds_a_topic_that_was_not_known_yet(&nodes, active, requested).await;
    // Leadership moves to another replica, and with the replica. A lower replication factor waits
    // for every replica that stays, so the frozen one goes too.
    for (topic, to) in [("moves", vec![active, requested, other]), ("goes", vec![active])] {
        a_waiting_producer_is_sent_to_the_new_leader(
            &nodes,
            topic,
            &[requested, active, other],
            &to,
        )
        .await;
    }
}

/// A client may know of a topic before a broker that leads it does: its session recovers.
async fn a_session_finds_a_topic_that_was_not_known_yet(
    nodes: &[Node],
    active: i32,
    requested: i32,
) {
    let mut raw = Raw::connect(at(nodes, requested)).await;
    // The broker finds the request before it has made so many partitions.
    at(nodes, requested).freeze();
    let (own, count) = ([requested], 500);
    let replicas = vec![&own[..]; count];
    let id = at(nodes, active).make(&requests::place("early", &replicas));
    let topic = Named { name: "early", id };
    let first = FetchRequest { session_epoch: 0, ..fetch(&[topic], 500) };
    raw.send(&first, 13).await;
    at(nodes, requested).thaw();
    let response = raw.receive::<FetchRequest>(13).await.unwrap();
    let (session_id, start) = (response.session_id, Instant::now());
    assert!(session_id > 0, "{response:?}");

    let batch = Batch::of(1, 10, 1);
    let mut producer = Raw::connect(at(nodes, requested)).await;
    while only(&producer.call(&produce(topic, 0, -1, &batch), 13).await).error_code
        != ErrorCode::None
    {
        assert!(start.elapsed() < WAIT_TIMEOUT, "nobody leads the topic");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut codes = Vec::new();
    for session_epoch in 1.. {
        let next = FetchRequest { session_id, session_epoch, ..fetch(&[], 100) };
        let response = raw.call(&next, 13).await;
        if partitions_of(&response).iter().any(|p| !p.records.is_empty()) {
            break;
        }
        codes.extend(partitions_of(&response).iter().map(|p| p.error_code));
        assert!(start.elapsed() < Duration::from_secs(20), "the session reads nothing: {codes:?}");
    }
}

/// A producer that waits for followers while leadership moves is redirected, like one that sends to
/// the wrong broker.
async fn a_waiting_producer_is_sent_to_the_new_leader(
    nodes: &[Node],
    topic: &str,
    replicas: &[i32; 3],
    to: &[i32],
) {
    let [leader, active, silent] = *replicas;
    let mut admin = Raw::connect(at(nodes, active)).await;
    admin.make(&requests::place(topic, &[replicas])).await;
    let mut raw = Raw::connect(at(nodes, leader)).await;
    let batch = Batch::of(1, 10, 1).by(7, 0, 0);
    let start = Instant::now();
    while only(&raw.call(&produce(named(topic), 0, -1, &batch), 10).await).error_code
        != ErrorCode::None
    {
        assert!(start.elapsed() < WAIT_TIMEOUT, "nobody leads the topic");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for id in [leader, active] {
        let requested =
            DescribeProducersTopic { name: topic.to_owned(), partition_indexes: vec![0] };
        let request = DescribeProducersRequest { topics: vec![requested] };
        let found = Raw::connect(at(nodes, id)).await.call(&request, 0).await;
        let found = &found.topics[0].partitions[0];
        assert_eq!(found.error_code, ErrorCode::None, "leaders and followers answer");
        assert_eq!(found.active_producers[0].producer_id, 7);
    }

    at(nodes, silent).freeze();
    let waits = produce(named(topic), 0, -1, &Batch::of(1, 10, 1));
    raw.send(&waits, 10).await;
    let partitions =
        vec![ReassignablePartition { partition_index: 0, replicas: Some(to.to_vec()) }];
    let topics = vec![ReassignableTopic { name: topic.to_owned(), partitions }];
    let order = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let done = admin.call(&order, 0).await;
    assert_eq!(done.responses[0].partitions[0].error_code, ErrorCode::None);
    if to.contains(&leader) {
        let partitions = vec![TopicPartitions { topic: topic.to_owned(), partitions: vec![0] }];
        let elect =
            ElectLeadersRequest { topic_partitions: Some(partitions), ..Default::default() };
        let done = admin.call(&elect, 2).await;
        let done = &done.replica_election_results[0].partition_result[0];
        assert_eq!(done.error_code, ErrorCode::None);
    }

    let response = raw.receive::<ProduceRequest>(10).await.unwrap();
    at(nodes, silent).thaw();
    assert_eq!(only(&response).error_code, ErrorCode::NotLeaderOrFollower);
    assert_eq!(only(&response).current_leader.leader_id, active);
    let output: Vec<_> = response.node_endpoints.iter().map(|n| (n.node_id, n.port)).collect();
    assert_eq!(output, [(active, i32::from(at(nodes, active).port))]);
}
