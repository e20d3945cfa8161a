//! What one user of a shared cluster cannot do to the others.

use vltava_app::{
    base::{ErrorCode, Uuid},
    config::sasl::Login,
    wire::{
        api::{
            configs::{DescribeConfigsRequest, DescribeConfigsResource},
            group_offsets::{OffsetFetchRequest, OffsetFetchRequestTopic},
            groups::DescribeGroupsRequest,
            metadata::{MetadataRequest, MetadataRequestTopic},
            tokens::{
                CreatableRenewers, CreateDelegationTokenRequest, DescribeDelegationTokenOwner,
                DescribeDelegationTokenRequest,
            },
            topics::{CreateTopicsRequest, DeleteTopicsRequest},
            txn::DescribeTransactionsRequest,
        },
        manage::{ManageRequest, action},
    },
};

use super::{DESCRIBE, Person, READ, console::start, guarded, guarded_with};
use crate::harness::{
    Node, Raw, eventually,
    requests::{TOPIC, create},
};

const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;

#[tokio::test(flavor = "multi_thread")]
async fn repeated_names_do_not_multiply_a_response() {
    let node = Node::alone("vltava.response.memory.max.bytes=1048576\n");
    node.create("t", 1);
    Raw::connect(&node).await.coordinator(0, "g").await;
    let configs = |times| {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: "t".to_owned(),
            configuration_keys: None,
        };
        node.call(
            &DescribeConfigsRequest { resources: vec![resource; times], ..Default::default() },
            4,
        )
        .results
    };
    let results = configs(300_000);
    let described = results.iter().take_while(|r| r.error_code == ErrorCode::None).count();
    assert!((100..1000).contains(&described), "{described}");
    assert!(results[described].error_message.as_ref().unwrap().contains("vltava.response.memory"));
    assert_eq!(results[299_999].error_code, ErrorCode::InvalidRequest);
    eventually("the budget is returned", || {
        configs(described - 10).iter().all(|r| r.error_code == ErrorCode::None)
    });

    let names = vec!["g".to_owned(); 50_000];
    let groups =
        node.call(&DescribeGroupsRequest { groups: names.clone(), ..Default::default() }, 5);
    assert_eq!(groups.groups[49_999].error_code, ErrorCode::InvalidRequest);
    let txns = node.call(&DescribeTransactionsRequest { transactional_ids: names }, 0);
    assert_eq!(txns.transaction_states[49_999].error_code, ErrorCode::InvalidRequest);

    let topic = MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic; 5000]), ..Default::default() };
    assert_eq!(node.call(&request, 12).topics.len(), 1);
    let topic = OffsetFetchRequestTopic { name: "t".to_owned(), partition_indexes: vec![0; 5000] };
    let request = OffsetFetchRequest {
        group_id: "g".to_owned(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    eventually("one offset is returned", || {
        node.call(&request, 7).topics.first().is_some_and(|t| t.partitions.len() == 1)
    });
}

#[test]
fn the_budget_does_not_limit_a_description_of_all_topics() {
    let node = Node::alone("vltava.response.memory.max.bytes=1048576\n");
    let names: Vec<_> = (0..400).map(|n| format!("t{n}")).collect();
    let topics = names.iter().flat_map(|name| create(name, 1, 1).topics).collect();
    node.call(&CreateTopicsRequest { topics, ..create("", 1, 1) }, 7);
    let all = MetadataRequest { topics: None, ..Default::default() };
    eventually("all topics exist", || node.call(&all, 12).topics.len() == names.len());
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.clone(),
        configuration_keys: None,
    };
    let resources = names.iter().chain(&names[..1]).map(resource).collect();
    let mut results =
        node.call(&DescribeConfigsRequest { resources, ..Default::default() }, 4).results;
    assert_eq!(results.pop().unwrap().error_code, ErrorCode::InvalidRequest, "the budget is spent");
    assert!(results.iter().all(|r| r.error_code == ErrorCode::None && !r.configs.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
async fn undelete_and_metrics_keep_the_topics_of_others_private() {
    let (node, browser, mut root) =
        start("vltava.topic.undelete.ms=600000\nvltava.http.metrics.detail.max=node\n").await;
    let (status, metrics) = browser.get("/metrics?detail=partition");
    assert!(status == 200 && !metrics.contains("orders"), "{metrics}");

    let topic_id = root.call(&create("bobs", 1, 1), 7).await.topics[0].topic_id;
    let delete = DeleteTopicsRequest {
        topic_names: vec!["bobs".to_owned()],
        timeout_ms: 60_000,
        ..Default::default()
    };
    assert_eq!(root.call(&delete, 5).await.responses[0].error_code, ErrorCode::None);
    root.allow("alice", 4, "kafka-cluster", ALTER).await;
    root.allow("alice", TOPIC, "hers", CREATE).await;
    let mut alice = Person::enter(&node, Login::plain("alice", "alice")).await.unwrap();
    let request = |action, topic_id, name: &str| ManageRequest {
        action,
        topic_id,
        name: name.to_owned(),
        ..Default::default()
    };
    for denied in [
        request(action::PURGE, topic_id, "bobs"),
        request(action::PURGE, Uuid([7; 16]), "bobs"),
        request(action::UNDELETE, topic_id, "bobs"),
        request(action::UNDELETE, topic_id, "hers"),
    ] {
        assert_eq!(
            alice.call(&denied, 0).await.error_code,
            ErrorCode::TopicAuthorizationFailed,
            "{denied:?}"
        );
    }
    assert_eq!(alice.call(&ManageRequest::default(), 0).await.deleted[0].name, "<hidden>");
    for operation in [DESCRIBE, READ, DELETE] {
        root.allow("alice", TOPIC, "bobs", operation).await;
    }
    assert_eq!(alice.call(&ManageRequest::default(), 0).await.deleted[0].name, "bobs");
    let purged = alice.call(&request(action::PURGE, topic_id, "bobs"), 0).await;
    assert_eq!(purged.error_code, ErrorCode::None, "{purged:?}");
}

#[test]
fn credentials_in_a_store_url_are_rejected_and_not_shown() {
    let mut node = Node::alone("");
    node.stop();
    let settings = std::fs::read_to_string(node.config()).unwrap();
    for (url, endpoint) in [
        ("s3://b", "http://id:hunter2@127.0.0.1:HTTP"),
        ("s3://id:hunter2@b", "http://127.0.0.1:HTTP"),
    ] {
        let endpoint = endpoint.replace("HTTP", &node.http.to_string());
        let more =
            format!("vltava.remote.storage.url={url}\nvltava.remote.storage.endpoint={endpoint}");
        std::fs::write(node.config(), format!("{settings}\n{more}\n")).unwrap();
        let rejection = node.rejection();
        assert!(rejection.contains("credentials") && !rejection.contains("hunter2"), "{rejection}");
    }
}

async fn enter(node: &Node, user: &str) -> Person {
    Person::enter(node, Login::plain(user, user)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_absent_topic_reveals_that_only_with_describe() {
    let node = guarded();
    let mut root = enter(&node, "root").await;
    root.call(&create("present", 1, 1), 7).await;
    for topic in ["present", "absent"] {
        root.allow("alice", 2, topic, DESCRIBE).await;
    }
    let mut alice = enter(&node, "alice").await;
    for (topic, code) in [
        ("absent", ErrorCode::UnknownTopicOrPartition),
        ("present", ErrorCode::TopicAuthorizationFailed),
        ("hidden", ErrorCode::TopicAuthorizationFailed),
    ] {
        let request = DeleteTopicsRequest { topic_names: vec![topic.into()], ..Default::default() };
        assert_eq!(alice.call(&request, 5).await.responses[0].error_code, code, "{topic}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_described_to_its_requester_and_renewers() {
    const USER: i8 = 7;
    const CREATE_TOKENS: i8 = 13;
    let node = guarded_with("delegation.token.secret.key=k\n");
    let mut root = enter(&node, "root").await;
    root.allow("alice", USER, "User:bob", CREATE_TOKENS).await;
    let renewer =
        CreatableRenewers { principal_type: "User".into(), principal_name: "node".into() };
    let for_bob = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("bob".into()),
        renewers: vec![renewer],
        max_lifetime_ms: -1,
    };
    let token = enter(&node, "alice").await.call(&for_bob, 3).await;
    let hidden =
        root.call(&CreateDelegationTokenRequest { renewers: Vec::new(), ..for_bob }, 3).await;
    assert_eq!([token.error_code, hidden.error_code], [ErrorCode::None; 2]);
    for user in ["alice", "node"] {
        let mut caller = enter(&node, user).await;
        for (filter, count) in [(None, 1), (Some("bob"), 1), (Some(user), 1), (Some("root"), 0)] {
            let owners = filter.map(|name| {
                let (principal_type, principal_name) = ("User".into(), name.into());
                vec![DescribeDelegationTokenOwner { principal_type, principal_name }]
            });
            let shown = caller.call(&DescribeDelegationTokenRequest { owners }, 3).await.tokens;
            let ids: Vec<_> = shown.iter().map(|t| &t.token_id).collect();
            assert_eq!(ids, vec![&token.token_id; count], "{user} asks for {filter:?}");
        }
    }
}
