//! A broker that becomes the leader between two in-flight batches of an idempotent producer.

use std::time::{SystemTime, UNIX_EPOCH};

use tokio::runtime::Runtime;
use vltava_app::{
    base::ErrorCode, testing::batches::Batch, wire::api::versions::ApiVersionsRequest,
};

use crate::harness::{Cluster, Node, Raw, eventually, requests};

struct Producer(Runtime, Raw);

impl Producer {
    fn of(node: &Node) -> Self {
        let runtime = Runtime::new().unwrap();
        let raw = runtime.block_on(Raw::connect(node));
        Self(runtime, raw)
    }

    fn named(node: &Node, name: &str, version: &str) -> Self {
        let mut producer = Self::of(node);
        let request = ApiVersionsRequest {
            client_software_name: name.to_owned(),
            client_software_version: version.to_owned(),
            ..Default::default()
        };
        assert_eq!(producer.0.block_on(producer.1.call(&request, 3)).error_code, ErrorCode::None);
        producer
    }

    /// The offset of one record.
    fn send(&mut self, sequence: i32) -> Result<i64, ErrorCode> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let batch = Batch::of(1, 10, i64::try_from(now).unwrap()).by(7, 0, sequence);
        let response = self.0.block_on(self.1.call(&requests::produce("t", &batch, None), 12));
        let partition = &response.responses[0].partition_responses[0];
        match partition.error_code {
            ErrorCode::None => Ok(partition.base_offset),
            code => Err(code),
        }
    }
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER would make librdkafka resend other records under a new epoch.
#[test]
fn a_new_leader_reports_no_gap_that_it_made_itself() {
    let cluster = Cluster::with_brokers(2, "");
    let ids: Vec<i32> = cluster.brokers().map(|node| node.id).collect();
    let (old, new) = (cluster.node(ids[0]), cluster.node(ids[1]));
    old.place("t", &[&ids]);
    eventually("both know the topic", || new.partition("t", 0).is_some());
    assert_eq!(Producer::of(old).send(0), Ok(0));
    let mut producer = Producer::of(new);
    assert_eq!(producer.send(1), Err(ErrorCode::NotLeaderOrFollower));
    old.reassign("t", &ids[1..]);
    eventually("it leads", || new.partition("t", 0).is_some_and(|p| p.leader_id == ids[1]));
    assert_eq!(producer.send(2), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!([1, 2, 3].map(|sequence| producer.send(sequence)), [Ok(1), Ok(2), Ok(3)]);
}

/// KAFKA-15591: a log accepts any first sequence, and the batch before it can never be written.
#[test]
fn a_new_partition_does_not_begin_with_the_second_batch() {
    let cluster = Cluster::of(1, "");
    let node = cluster.node(1);
    let mut producer = Producer::of(node);
    assert_eq!(producer.send(0), Err(ErrorCode::UnknownTopicOrPartition));
    node.place("t", &[&[1]]);
    assert_eq!(producer.send(1), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!([0, 1].map(|sequence| producer.send(sequence)), [Ok(0), Ok(1)]);
}

/// The Java producer counts the error against `retries`, and the console producer has three.
#[test]
fn a_new_leader_defers_an_unknown_producer_only_for_librdkafka() {
    let cluster = Cluster::with_brokers(2, "");
    let (old, new) = (cluster.node(2), cluster.node(3));
    old.place("t", &[&[2, 3]]);
    old.reassign("t", &[3]);
    eventually("it leads", || new.partition("t", 0).is_some_and(|p| p.leader_id == 3));
    let deferred = Producer::named(new, "confluent-kafka-go", "2.12.0").send(5);
    assert_eq!(deferred, Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(Producer::named(new, "apache-kafka-java", "4.4.0").send(5), Ok(0));
}
