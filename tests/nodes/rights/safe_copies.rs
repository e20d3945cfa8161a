//! VltavaSync and `safe-to-stop`, for a user whom ACLs restrict.

use vltava_app::{
    base::ErrorCode,
    config::sasl::Login,
    wire::safe_copy::{SyncReplica, SyncRequest},
};

use super::{DESCRIBE, Person, guarded_with};
use crate::{
    harness::{eventually, requests::create},
    healing::{assert_fails, tool},
};

const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_the_user_cannot_see_is_neither_synced_nor_safe() {
    // On the inter-broker listener, this host would have ClusterAction.
    let node = guarded_with(
        "inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol=PLAIN\n",
    );
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    let topic_id = root.call(&create("hidden", 1, 1), 7).await.topics[0].topic_id;
    let request = SyncRequest { replicas: vec![SyncReplica { topic_id, ..Default::default() }] };
    let error = || node.call(&request, 0).error_code;
    assert_eq!(error(), ErrorCode::ClusterAuthorizationFailed);

    root.allow("ANONYMOUS", CLUSTER, "kafka-cluster", DESCRIBE).await;
    eventually("the topic is denied", || error() == ErrorCode::TopicAuthorizationFailed);
    let response = tool(&node, "safe-to-stop 1 --allow-unavoidable");
    assert_fails(response, "topic hidden cannot be checked");

    root.allow("ANONYMOUS", TOPIC, "hidden", DESCRIBE).await;
    eventually("it is allowed", || error() == ErrorCode::None);
}
