//! The state of a mirror cannot be written as ordinary configuration.

use vltava_app::{
    base::{ErrorCode, Uuid},
    config::{
        mirror::{CLIENT, ORIGIN, SOURCE, STAGE, TOPICS},
        sasl::Login,
    },
    wire::api::{
        configs::{AlterConfigsRequest, AlterConfigsResource},
        streams_groups::{
            StreamsGroupHeartbeatRequest, StreamsKeyValue, StreamsSubtopology, StreamsTopicInfo,
            StreamsTopology,
        },
    },
};

use super::{Person, guarded};
use crate::harness::{
    Node, eventually,
    ports::free_port,
    requests::{BROKER, TOPIC, alter, create, with},
};

const DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const ALL_BROKERS: (i8, &str) = (BROKER, "");

impl Person {
    async fn set(&mut self, of: (i8, &str), keys: &[(&str, Option<&str>)]) -> ErrorCode {
        self.call(&alter(of, keys), 1).await.responses[0].error_code
    }

    async fn copy(&mut self, epoch: i32, producer_id: i64) -> ErrorCode {
        let origin = format!("{}/{epoch}/{producer_id}", Uuid([7; 16]));
        self.call(&with(create("t", 1, 1), &[(ORIGIN, &origin)]), 7).await.topics[0].error_code
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_super_users_manage_a_mirror() {
    let node = guarded();
    let enter = async |name| Person::enter(&node, Login::plain(name, name)).await.unwrap();
    let (mut root, mut alice, mut broker) =
        (enter("root").await, enter("alice").await, enter("node").await);
    // ALL on the topic and ALTER_CONFIGS on the cluster; CLUSTER_ACTION for the broker.
    for user in ["alice", "node"] {
        root.allow(user, 2, "t", 2).await;
        root.allow(user, 4, "kafka-cluster", 11).await;
    }
    root.allow("node", 4, "kafka-cluster", 9).await;
    assert_eq!(root.copy(0, 0).await, ErrorCode::InvalidConfig, "there is no mirror");

    let [source, other] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let keys = [
        (SOURCE, Some(&*source)),
        (CLIENT, Some("{}")),
        (TOPICS, Some("t")),
        (STAGE, Some("copy")),
    ];
    assert_eq!(root.set(ALL_BROKERS, &keys).await, ErrorCode::None);
    for key in keys {
        assert_eq!(alice.set(ALL_BROKERS, &[key]).await, DENIED, "{key:?}");
        assert_eq!(alice.set(ALL_BROKERS, &[(key.0, None)]).await, DENIED, "{key:?}");
        assert_eq!(broker.set(ALL_BROKERS, &[key]).await, DENIED, "{key:?}");
    }
    assert_eq!(broker.set(ALL_BROKERS, &[(TOPICS, None)]).await, DENIED);
    for (key, code) in [(TOPICS, DENIED), ("min.insync.replicas", ErrorCode::None)] {
        let mut all = AlterConfigsResource { resource_type: BROKER, ..Default::default() };
        all.configs.resize_with(1, Default::default);
        (all.configs[0].name, all.configs[0].value) = (key.to_owned(), Some("1".to_owned()));
        let replace = AlterConfigsRequest { resources: vec![all], validate_only: false };
        assert_eq!(alice.call(&replace, 2).await.responses[0].error_code, code);
    }

    // Replacing all other keys left the mirror and its credentials in place.
    let moved = (SOURCE, Some(&*other));
    assert_eq!(root.set(ALL_BROKERS, &[moved]).await, ErrorCode::InvalidConfig);
    assert_eq!(root.set(ALL_BROKERS, &[moved, keys[1]]).await, ErrorCode::None);

    assert_eq!(alice.copy(0, 0).await, DENIED);
    assert_eq!(root.copy(0, i64::MAX).await, ErrorCode::InvalidConfig);
    assert_eq!(root.copy(i32::MAX, 0).await, ErrorCode::InvalidConfig);
    assert_eq!(broker.copy(0, 0).await, ErrorCode::None);
    assert_eq!(alice.set((TOPIC, "t"), &[(ORIGIN, None)]).await, DENIED);
    assert_eq!(broker.set(ALL_BROKERS, &[(STAGE, Some("end"))]).await, ErrorCode::None);
    assert_eq!(broker.set((TOPIC, "t"), &[(ORIGIN, None)]).await, ErrorCode::None);
    assert_eq!(broker.set(ALL_BROKERS, &keys.map(|(key, _)| (key, None))).await, ErrorCode::None);
}

#[test]
fn a_streams_application_cannot_have_a_copy_created() {
    let node = Node::alone("");
    node.create("in", 1);
    let origin =
        StreamsKeyValue { key: ORIGIN.to_owned(), value: format!("{}/0/0", Uuid([7; 16])) };
    let changelog = StreamsTopicInfo {
        name: "app-changelog".to_owned(),
        topic_configs: vec![origin],
        ..Default::default()
    };
    let subtopologies = vec![StreamsSubtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["in".to_owned()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    }];
    let join = StreamsGroupHeartbeatRequest {
        group_id: "app".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 60_000,
        topology: Some(StreamsTopology { epoch: 0, subtopologies }),
        process_id: Some("p".to_owned()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    eventually("the application is told why", || {
        node.call(&crate::harness::requests::find(0, "app"), 6);
        format!("{:?}", node.call(&join, 1).status).contains("only vltava mirror sets")
    });
}
