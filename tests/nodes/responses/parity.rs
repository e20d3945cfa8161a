//! Admin requests and settings that Kafka's own tests and tools rely on.

use vltava_app::{
    base::ErrorCode,
    record::{BatchBuilder, Compression},
    testing::batches::Batch,
    wire::{
        api::{
            cluster::DescribeLogDirsRequest,
            configs::{DescribeConfigsRequest, DescribeConfigsResource},
            offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
            sasl::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion},
        },
        records::Records,
    },
};

use super::only;
use crate::harness::{
    CLUSTER_ID, Cluster, Node, Roles, eventually,
    requests::{self, BROKER, GROUP, TOPIC},
};

fn describes(node: &Node, (resource_type, name): (i8, &str), key: &str) -> bool {
    let resource_name = name.to_owned();
    let resource =
        DescribeConfigsResource { resource_type, resource_name, configuration_keys: None };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let result = node.call(&request, 4).results.remove(0);
    assert_eq!(result.error_code, ErrorCode::None);
    result.configs.iter().any(|entry| entry.name == key)
}

#[test]
fn throttles_and_internal_keys_are_described_only_while_set() {
    let node = Node::alone("");
    node.create("t", 1);
    for (resource, key, value) in [
        ((BROKER, "1"), "leader.replication.throttled.rate", "5"),
        ((BROKER, "1"), "follower.replication.throttled.rate", "5"),
        ((BROKER, "1"), "replica.alter.log.dirs.io.max.bytes.per.second", "5"),
        ((TOPIC, "t"), "internal.segment.bytes", "5000"),
        ((GROUP, "g"), "streams.num.warmup.replicas", "1"),
        ((GROUP, "g"), "streams.task.offset.interval.ms", "60000"),
        ((GROUP, "g"), "streams.acceptable.recovery.lag", "5"),
    ] {
        for value in [Some(value), None] {
            assert_eq!(node.alter(resource, &[(key, value)]).error_code, ErrorCode::None, "{key}");
            assert_eq!(describes(&node, resource, key), value.is_some(), "{key}");
        }
    }
}

fn list_offset(node: &Node, replica_id: i32, timestamp: i64) -> (ErrorCode, i64) {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
    let found = node.call(&request, 7).topics.remove(0).partitions.remove(0);
    (found.error_code, found.offset)
}

#[test]
fn a_follower_lists_offsets_for_the_debugging_replica_id() {
    let cluster = Cluster::with_brokers(2, "");
    let (leader, follower) = (cluster.node(2), cluster.node(3));
    leader.make(&requests::place("t", &[&[2, 3]]));
    let done = leader.call(&requests::produce("t", &Batch::of(5, 9, 100), None), 12);
    assert_eq!(only(&done).error_code, ErrorCode::None);
    for (timestamp, offset) in [(-1, 5), (-2, 0), (102, 2)] {
        assert_eq!(list_offset(follower, -2, timestamp), (ErrorCode::None, offset));
    }
    assert_eq!(list_offset(follower, -1, -1).0, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_highly_compressed_batch_is_searched_and_compacted_after_its_limit_was_lowered() {
    let node = Node::alone("log.cleaner.backoff.ms=50\n");
    let configs = [("segment.ms", "1"), ("retention.ms", "-1")];
    node.make(&requests::with(requests::create("t", 1, 1), &configs));
    let mut batch = BatchBuilder::new(Compression::Zstd(1));
    let value = vec![0; 1 << 20];
    for n in 0..66 {
        batch.append(100 + n, Some(b"k"), Some(&value), &[]).unwrap();
    }
    let next = Batch { key: Some(b"j".to_vec()), ..Batch::of(1, 9, 1000) };
    let next = requests::produce("t", &next, None);
    let mut large = next.clone();
    large.topic_data[0].partition_data[0].records = Records::Bytes(batch.finish());
    for request in [large, next] {
        assert_eq!(only(&node.call(&request, 12)).error_code, ErrorCode::None);
    }
    node.alter((TOPIC, "t"), &[("max.message.bytes", Some("1000"))]);
    assert_eq!(list_offset(&node, -1, 101), (ErrorCode::None, 1));
    node.alter((TOPIC, "t"), &[("cleanup.policy", Some("compact"))]);
    eventually("it is compacted", || list_offset(&node, -1, 101) == (ErrorCode::None, 65));
}

/// The error of a request with a SCRAM credential for each user and mechanism.
fn enrol(node: &Node, users: &[(&str, i8)]) -> ErrorCode {
    let upsertion = |(name, mechanism): &(&str, i8)| ScramCredentialUpsertion {
        name: (*name).to_owned(),
        mechanism: *mechanism,
        iterations: 4096,
        salt: vec![1; 16].into(),
        salted_password: vec![2; 32].into(),
    };
    let upsertions = users.iter().map(upsertion).collect();
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions };
    node.call(&request, 0).results[0].error_code
}

#[test]
fn a_bad_scram_entry_is_reported_before_its_duplicate() {
    let node = Node::alone("");
    assert_eq!(enrol(&node, &[("", 1), ("", 1)]), ErrorCode::UnacceptableCredential);
    assert_eq!(enrol(&node, &[("a", 9), ("a", 1)]), ErrorCode::UnsupportedSaslMechanism);
    assert_eq!(enrol(&node, &[("a", 1), ("a", 9)]), ErrorCode::DuplicateResource);
    assert_eq!(enrol(&node, &[("a", 1)]), ErrorCode::None);
}

#[test]
fn an_old_metadata_version_has_no_scram_and_no_cordons() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings("cordoned.log.dirs=*\n");
    let node = &mut cluster.nodes[0];
    node.configure(&settings);
    node.format(CLUSTER_ID, &["--release-version", "3.4"]);
    node.restart();
    assert_eq!(enrol(node, &[("a", 1)]), ErrorCode::UnsupportedVersion);
    assert!(!node.call(&DescribeLogDirsRequest { topics: None }, 5).results[0].is_cordoned);
}

#[test]
fn a_broker_without_controllers_exits_at_its_registration_timeout() {
    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Broker]);
    let settings = cluster.settings("initial.broker.registration.timeout.ms=300\n");
    let broker = cluster.node_mut(2);
    broker.configure(&settings);
    broker.format(CLUSTER_ID, &[]);
    broker.start();
    eventually("the broker exits", || !broker.is_running());
    assert_eq!(broker.ended().code(), Some(1));
    assert!(broker.rejection().contains("within 300 ms (initial.broker.registration.timeout.ms)"));
}

#[test]
fn a_node_starts_with_trailing_commas_and_the_key_of_two_phase_commit() {
    let node = Node::alone(
        "controller.listener.names=CONTROLLER,\nprocess.roles=broker,controller,\n\
         log.dirs=DIR/data,\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,\n\
         transaction.two.phase.commit.enable=true\n",
    );
    node.create("t", 1);
    assert_eq!(node.call(&DescribeLogDirsRequest { topics: None }, 5).results.len(), 1);
    let stored = node.alter((TOPIC, "t"), &[("cleanup.policy", Some("compact,"))]);
    assert_eq!(stored.error_code, ErrorCode::InvalidConfig, "as in Kafka 4.4");
}

#[test]
fn a_failed_registration_names_the_address_of_the_controller() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    // The node listens on 127.0.0.1 only.
    let wrong = format!("127.0.0.9:{}", cluster.nodes[0].controller);
    let settings = cluster.settings(&format!(
        "controller.quorum.voters=1@{wrong}\ninitial.broker.registration.timeout.ms=3000\n"
    ));
    let node = &mut cluster.nodes[0];
    node.configure(&settings);
    node.format(CLUSTER_ID, &[]);
    node.start();
    eventually("the node exits", || !node.is_running());
    let log = node.log();
    assert!(log.contains(&format!("resolve and reach {wrong}")), "{log}");
    assert!(!log.contains("rejected"), "{log}");
}
