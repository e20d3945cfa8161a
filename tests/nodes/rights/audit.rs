//! The audit log and its metrics.

use std::{io::Write as _, net::TcpStream};

use vltava_app::{
    config::sasl::Login,
    wire::{
        api::{
            cluster::{
                AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
                FeatureUpdateKey, UnregisterBrokerRequest, UnregisterControllerRequest,
                UpdateFeaturesRequest,
            },
            group_offsets::{
                OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
            },
            groups::DeleteGroupsRequest,
            partitions::ElectLeadersRequest,
            quorum::{AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest},
            quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
            share_groups::{
                AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
                AlterShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsRequest,
                DeleteShareGroupOffsetsRequestTopic,
            },
            tokens::{CreateDelegationTokenRequest, ExpireDelegationTokenRequest},
            topics::{DeleteTopicState, DeleteTopicsRequest},
            txn::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
        },
        frame::encode_request,
    },
};

use super::{
    PLAIN, Person, READ,
    console::{delete_all_acls, start},
    login,
};
use crate::harness::{
    Cluster, Raw, Roles, WAIT_TIMEOUT, eventually,
    requests::{BROKER, TOPIC, alter, create, with},
};

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_logged_without_secrets() {
    let (node, _, mut root) = start("delegation.token.secret.key=k\n").await;
    root.call(&alter((8, "1"), &[("root", Some("ERROR"))]), 1).await;
    let topic = with(create("t", 2, 1), &[("retention.ms", "5")]);
    let topic_id = root.call(&topic, 7).await.topics[0].topic_id;
    let topics = vec![DeleteTopicState { name: None, topic_id }];
    root.call(&DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() }, 6).await;
    root.named("auto", true, false).await;
    root.enrol("bob", "hunter2").await;
    root.allow("bob", 2, "t", READ).await;
    root.call(&delete_all_acls(), 3).await;
    let entity =
        vec![QuotaEntity { entity_type: "user".to_owned(), entity_name: Some("bob".to_owned()) }];
    let ops = vec![QuotaOp { key: "producer_byte_rate".to_owned(), value: 9.0, remove: false }];
    let entries = vec![QuotaAlteration { entity, ops }];
    root.call(&AlterClientQuotasRequest { entries, validate_only: false }, 1).await;
    let token = root.call(&CreateDelegationTokenRequest::default(), 2).await;
    root.call(&ExpireDelegationTokenRequest { hmac: token.hmac, expiry_time_period_ms: -1 }, 2)
        .await;
    for key in ["listener.name.safe.ssl.key.password", "plugin.key", "vltava.mirror.client"] {
        root.call(&alter((BROKER, "1"), &[(key, Some("hunter2"))]), 1).await;
        assert_eq!(node.log_lines(&format!("SET {key}=[hidden]")).len(), 1, "{key}");
    }
    let token = format!("DelegationToken:{}", token.token_id);
    for (operation, resource, detail) in [
        ("IncrementalAlterConfigs", "BrokerLogger:1", "SET root=ERROR"),
        ("CreateTopics", "Topic:t", "partitions=2, replication.factor=1, retention.ms=5"),
        ("DeleteTopics", "Topic:t", ""),
        ("AutoCreateTopics", "Topic:auto", ""),
        ("AlterUserScramCredentials", "User:bob", "SET SCRAM-SHA-256"),
        ("CreateAcls", "Topic:LITERAL:t", "ALLOW READ for User:bob from *"),
        ("DeleteAcls", "Topic:LITERAL:t", "ALLOW READ for User:bob from *"),
        ("AlterClientQuotas", "Quota:user=bob", "SET producer_byte_rate=9.0"),
        ("CreateDelegationToken", &token, "owner=User:root"),
        ("ExpireDelegationToken", &token, "expiry.ms="),
    ] {
        let lines = node.log_lines(&format!(
            "Audit operation={operation:?} resource={resource:?} outcome=\"SUCCESS\" \
             principal=\"User:root\" address=\"127.0.0.1\" listener=\"SAFE\""
        ));
        assert!(lines.len() == 1 && lines[0].contains(detail), "{operation}: {}", node.log());
    }
    assert!(!node.log().contains("hunter2"));

    // More identical lines than the log's rate limit lets through, and then a dry run.
    let mut change = alter((TOPIC, "orders"), &[("retention.ms", Some("7"))]);
    for n in 0..=150 {
        change.validate_only = n == 150;
        root.call(&change, 1).await;
    }
    assert_eq!(node.log_lines("SET retention.ms=7").len(), 150);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_logged_after_its_client_has_disconnected() {
    let cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    let (controller, broker) = (&cluster.nodes[0], &cluster.nodes[1]);
    controller.freeze();
    let mut client = Raw::connect(broker).await;
    client.send(&create("t", 1, 1), 7).await;
    // Brokers do not serve this API, and close the connection.
    assert!(client.try_call(&UpdateRaftVoterRequest::default(), 0).await.is_err());
    controller.thaw();
    broker.await_log("operation=\"CreateTopics\" resource=\"Topic:t\" outcome=\"SUCCESS\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_and_denials_are_logged_and_counted_and_cannot_forge_lines() {
    const FORGED: &str =
        "x\r\n[0] INFO Audit outcome=\"FORGED\" Principal = User:eve\u{1b}\u{2028}";
    let (node, mut browser, _) = start(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,\
         SAFE:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={PLAIN} \
         username=root password=r user_root=r;\n"
    ))
    .await;
    for login in
        [Login::plain("alice", "hunter2"), login("bob", "hunter2"), Login::plain(FORGED, "x")]
    {
        assert!(Person::enter(&node, login).await.is_err());
    }
    browser.sign_in("user=carol&password=hunter2");
    let mut grpc = TcpStream::connect(node.controller_address()).unwrap();
    grpc.write_all(b"NODE\0\0\0\x05PLAIN\0\0\0\x0d\0dave\0hunter2").unwrap();
    for (listener, mechanism, user) in [
        ("SAFE", "PLAIN", "alice"),
        ("SAFE", "SCRAM-SHA-256", "bob"),
        ("HTTP", "PASSWORD", "carol"),
        ("CONTROLLER", "PLAIN", "dave"),
    ] {
        let fields =
            format!("listener={listener:?} mechanism={mechanism:?} principal=\"User:{user}\"");
        node.await_log(&fields);
        assert!(node.log_lines(&fields)[0].contains("Failed authentication with /127.0.0.1 ("));
    }
    let mut alice = Person::enter(&node, Login::plain("alice", "alice")).await.unwrap();
    let change = alter((TOPIC, FORGED), &[(FORGED, None), ("retention.ms", Some(FORGED))]);
    alice.0.call(encode_request(1, Some(FORGED), &change, 1).unwrap()).await.unwrap();
    node.await_log("outcome=\"TOPIC_AUTHORIZATION_FAILED\" principal=\"User:alice\"");
    browser.sign_in("user=alice&password=alice");
    assert_eq!(browser.get("/topic?name=orders").0, 403);
    node.await_log("Topic:LITERAL:orders for request = Console");
    for text in
        ["hunter2", "\n[0]", "\r", "\u{1b}", "\u{2028}", "=\"FORGED", "Principal = User:eve"]
    {
        assert!(!node.log().contains(text), "{text:?}: {}", node.log());
    }
    for sample in [
        "failed_authentication_total{listener=\"SAFE\"} 3\n",
        "failed_authentication_total{listener=\"HTTP\"} 1\n",
        "failed_authentication_total{listener=\"CONTROLLER\"} 1\n",
        "failed_authentication_total{listener=\"PLAINTEXT\"} 0\n",
        "vltava_authorization_denials_total{resource_type=\"Topic\"} 2\n",
    ] {
        eventually(sample, || browser.get("/metrics").1.contains(sample));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operations_on_nodes_features_groups_and_transactions_are_logged() {
    let (node, _, mut root) = start("").await;
    let (group, topic) = (|| "g".to_owned(), || "orders".to_owned());
    root.call(&UnregisterBrokerRequest { broker_id: 8 }, 0).await;
    root.call(&UnregisterControllerRequest { controller_id: 8 }, 0).await;
    root.call(&AddRaftVoterRequest { voter_id: 8, ..Default::default() }, 0).await;
    root.call(&RemoveRaftVoterRequest { voter_id: 8, ..Default::default() }, 0).await;
    root.call(&ElectLeadersRequest { election_type: 1, ..Default::default() }, 2).await;
    let topics = vec![AlterReplicaLogDirTopic { name: topic(), partitions: vec![0] }];
    let dirs = vec![AlterReplicaLogDir { path: "/none".to_owned(), topics }];
    root.call(&AlterReplicaLogDirsRequest { dirs }, 2).await;
    root.call(&DeleteGroupsRequest { groups_names: vec![group()] }, 2).await;
    let partitions = vec![OffsetDeleteRequestPartition::default()];
    let topics = vec![OffsetDeleteRequestTopic { name: topic(), partitions }];
    root.call(&OffsetDeleteRequest { group_id: group(), topics }, 0).await;
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default()];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: topic(), partitions }];
    root.call(&AlterShareGroupOffsetsRequest { group_id: group(), topics }, 0).await;
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic() }];
    root.call(&DeleteShareGroupOffsetsRequest { group_id: group(), topics }, 0).await;
    let topics = vec![WritableTxnMarkerTopic { name: topic(), partition_indexes: vec![0] }];
    let markers = vec![WritableTxnMarker { producer_id: 5, topics, ..Default::default() }];
    let abort = WriteTxnMarkersRequest { markers };
    root.call(&abort, 1).await;
    // A coordinator's client id hides a marker only together with a broker's permission.
    let mut alice = Person::enter(&node, Login::plain("alice", "alice")).await.unwrap();
    for person in [&mut root, &mut alice] {
        let frame = encode_request(1, Some("txn-marker-sender"), &abort, 1).unwrap();
        person.0.call(frame).await.unwrap();
    }
    let update = FeatureUpdateKey {
        feature: "share.version".to_owned(),
        upgrade_type: 2,
        ..Default::default()
    };
    root.call(&UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }, 2)
        .await;
    for (operation, resource, detail, count) in [
        ("UnregisterBroker", "Broker:8", "", 1),
        ("UnregisterController", "Controller:8", "", 1),
        ("AddRaftVoter", "Controller:8", "directory=", 1),
        ("RemoveRaftVoter", "Controller:8", "directory=", 1),
        ("ElectLeaders", "Cluster:kafka-cluster", "UNCLEAN", 1),
        ("AlterReplicaLogDirs", "Topic:orders", "partition=0, directory=/none", 1),
        ("DeleteGroups", "Group:g", "", 1),
        ("OffsetDelete", "Group:g", "topic=orders, partition=0", 1),
        ("AlterShareGroupOffsets", "Group:g", "topic=orders, partition=0, offset=0", 1),
        ("DeleteShareGroupOffsets", "Group:g", "topic=orders", 1),
        ("WriteTxnMarkers", "Topic:orders", "ABORT partition=0, producer=5", 2),
        ("UpdateFeatures", "Feature:share.version", "outcome=\"SUCCESS\"", 1),
    ] {
        let lines = node.log_lines(&format!("Audit operation={operation:?} resource={resource:?}"));
        assert!(lines.len() == count && lines[0].contains(detail), "{operation}: {}", node.log());
    }
    eventually("the disabled feature is logged", || {
        node.log_lines("Feature share.version changed").iter().any(|line| line.contains(" to 0"))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_credentials_does_not_hide_a_wrong_password() {
    const ATTEMPTS: usize = 120;
    let (node, ..) = start("connection.failed.authentication.delay.ms=0\n").await;
    for _ in 0..ATTEMPTS {
        let mut client = Raw::dial(node.http, WAIT_TIMEOUT).await.unwrap();
        assert!(client.try_call(&create("t", 1, 1), 7).await.is_err());
    }
    node.await_log("Failed authentication");

    assert!(Person::enter(&node, Login::plain("alice", "wrong")).await.is_err());
    eventually("the wrong password has its own line", || {
        node.log_lines("principal=\"User:alice\"").iter().any(|line| !line.contains("suppressed"))
    });
}
