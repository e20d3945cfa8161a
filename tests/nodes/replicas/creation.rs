//! Auto-created topics, with separate controllers.

use vltava_app::wire::api::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::{
    harness::{Cluster, Node, Roles, eventually},
    healing::placement,
};

/// The partitions and replicas of a topic that `node` creates for a Metadata request.
fn auto_create(node: &Node, name: &str) -> (usize, usize) {
    let topic = MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    eventually("the topic exists", || !node.call(&request, 12).topics[0].partitions.is_empty());
    let partitions = placement(node, name);
    (partitions.len(), partitions[0].1.len())
}

#[test]
fn the_brokers_defaults_apply_where_it_has_any() {
    let mut cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "num.partitions=2\n");
    cluster.add(3, Roles::Broker, "num.partitions=6\ndefault.replication.factor=3\n");
    cluster.add(4, Roles::Broker, "");
    cluster.await_brokers();
    assert_eq!(auto_create(cluster.node(3), "own"), (6, 3));
    // The controller has no factor of its own, so it takes the one that a broker has.
    assert_eq!(auto_create(cluster.node(4), "controllers"), (2, 3));
}
