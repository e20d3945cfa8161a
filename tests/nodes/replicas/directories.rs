//! Log directories that take no new replicas (KIP-1066), changed while brokers run.

use vltava_app::{
    base::ErrorCode,
    wire::api::topics::{
        CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
        CreateTopicsRequest,
    },
};

use super::reassignment;
use crate::harness::{
    Cluster, Node, eventually,
    requests::{self, BROKER},
};

fn cordon(node: &Node, of: i32, dirs: &str) -> (ErrorCode, String) {
    let done = node.alter((BROKER, &of.to_string()), &[("cordoned.log.dirs", Some(dirs))]);
    (done.error_code, done.error_message.unwrap_or_default())
}

fn is_cordoned(node: &Node) -> Vec<bool> {
    node.log_dirs().iter().map(|d| d.is_cordoned).collect()
}

/// No request that names broker `id` gives it a replica.
fn assert_takes_no_replicas(node: &Node, id: i32, why: &str) {
    node.place("other", &[&[node.id]]);
    let created = node.call(&requests::place("named", &[&[id]]), 7).topics.remove(0);
    let assignments = Some(vec![CreatePartitionsAssignment { broker_ids: vec![id] }]);
    let topics = vec![CreatePartitionsTopic { name: "other".into(), count: 2, assignments }];
    let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, validate_only: false };
    let grown = node.call(&request, 3).results.remove(0);
    let moved =
        node.call(&reassignment("other", &[id]), 0).responses.remove(0).partitions.remove(0);
    for (code, message) in [
        (created.error_code, created.error_message),
        (grown.error_code, grown.error_message),
        (moved.error_code, moved.error_message),
    ] {
        assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
        assert!(message.as_ref().is_some_and(|text| text.ends_with(why)), "{message:?}");
    }
}

#[test]
fn a_leaving_broker_takes_no_new_replicas() {
    let cluster = Cluster::with_brokers(
        2,
        "offsets.topic.replication.factor=1\n\
        transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
        share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n",
    );
    let node = cluster.node(2);
    // The throttle keeps the broker registered.
    node.place("t", &[&[3]]);
    node.produce("t", 60, 100_000);
    crate::healing::tool(node, "decommission 3 --no-wait --throttle 100K").unwrap();
    assert_takes_no_replicas(node, 3, "it is being decommissioned.");
}

#[test]
fn cordoned_directories_take_no_new_replicas() {
    let cluster = Cluster::with_brokers(2, "");
    let node = cluster.node(3);
    let path = |dir: &str| node.dir.join(dir).display().to_string();

    let (code, why) = cordon(node, 3, "/somewhere/else");
    assert_eq!(code, ErrorCode::InvalidRequest);
    assert!(why.ends_with("Missing entries : /somewhere/else"), "{why}");
    let (code, why) = cordon(cluster.node(2), 3, &path("a"));
    assert_eq!(code, ErrorCode::InvalidRequest);
    assert!(why.starts_with("Unexpected broker id, expected 2"), "{why}");

    assert_eq!(cordon(node, 3, &path("b/")).0, ErrorCode::None);
    eventually("a trailing slash names the same directory", || is_cordoned(node) == [false, true]);
    assert_eq!(cordon(node, 3, &path("a")).0, ErrorCode::None);
    eventually("a is cordoned", || is_cordoned(node) == [true, false]);
    cluster.node(2).place("t", &[&[3], &[3], &[3], &[3]]);
    assert_eq!(node.on_disk("b", "t").len(), 0, "an idle partition has no directory");
    let lie =
        |dir: usize| node.log_dirs()[dir].topics.iter().map(|t| t.partitions.len()).sum::<usize>();
    assert_eq!([lie(0), lie(1)], [0, 4]);

    // A broker that takes nothing is passed over where the cluster chooses.
    assert_eq!(cordon(node, 3, "*").0, ErrorCode::None);
    eventually("all are cordoned", || is_cordoned(node) == [true, true]);
    let spread = |name: &str| {
        let request = CreateTopicsRequest { validate_only: true, ..requests::create(name, 1, 2) };
        cluster.node(2).call(&request, 7).topics.remove(0).error_code
    };
    eventually("the controller knows", || spread("u") == ErrorCode::InvalidReplicationFactor);
    assert_takes_no_replicas(cluster.node(2), 3, "all its log directories are cordoned.");
    cluster.node(2).reassign("t", &[3, 2]);
    assert_eq!(cordon(node, 3, "").0, ErrorCode::None);
    eventually("nothing is cordoned", || is_cordoned(node) == [false, false]);
    eventually("the controller knows", || spread("u") == ErrorCode::None);
}
