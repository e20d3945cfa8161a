//! Who may do what: users of SCRAM, ACLs, delegation tokens, on every broker.

mod audit;
mod console;
mod controller;
mod credentials;
mod crl_oracle;
mod fetches;
mod hold;
mod hosts;
mod introspection;
mod mirror;
mod oauth;
mod registry;
mod revocation;
mod safe_copies;
mod settings;
mod stores;
mod tenants;

use std::{
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::{ErrorCode, Uuid},
    config::sasl::{Login, Mechanism},
    metadata::credentials::ScramMechanism,
    net::{Credentials, NetError, PeerClient, PeerConfig},
    security::scram,
    wire::{
        Request,
        api::{
            acls::{AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest},
            fetch::{FetchPartition, FetchRequest, FetchTopic, ReplicaState},
            metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponseTopic},
            quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
            sasl::{
                AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
            },
            tokens::{
                CreateDelegationTokenRequest, DescribeDelegationTokenRequest,
                ExpireDelegationTokenRequest,
            },
            topics::{DeleteTopicState, DeleteTopicsRequest},
        },
        frame::{decode_response, encode_request},
    },
};

use crate::harness::{
    CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, read, requests::create,
};

const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const UNSIGNED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.\
                        OAuthBearerUnsecuredValidatorCallbackHandler";
const BY: &str = "SCRAM-SHA-256";
const READ: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;

/// Three nodes that log in at each other by SCRAM, brokers and controllers, and which nobody else may
/// enter.
fn cluster() -> Cluster {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let settings = cluster.settings(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol={BY}\n\
         listener.name.safe.sasl.enabled.mechanisms={BY},PLAIN\n\
         listener.name.safe.plain.sasl.jaas.config={PLAIN} user_alice=a;\n\
         listener.name.safe.scram-sha-256.sasl.jaas.config={MODULE} username=root password=r;\n\
         sasl.mechanism.controller.protocol={BY}\n\
         listener.name.controller.sasl.enabled.mechanisms={BY}\n\
         listener.name.controller.scram-sha-256.sasl.jaas.config={MODULE} username=root \
         password=r;\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:root\ndelegation.token.secret.key=k\n"
    ));
    for node in &mut cluster.nodes {
        let (open, controller) = (node.address(), node.controller_address());
        node.configure(&format!(
            "{settings}listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}\n",
            safe(node)
        ));
        node.format(CLUSTER_ID, &["--add-scram", "SCRAM-SHA-256=[name=root,password=r]"]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster
}

/// One node with an authorizer. Root, alice and node log in with PLAIN, each with their name as password.
fn guarded() -> Node {
    guarded_with("")
}

fn guarded_with(more: &str) -> Node {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings("");
    let mut node = cluster.nodes.remove(0);
    node.configure(&format!(
        "{settings}listeners=PLAINTEXT://{},CONTROLLER://{},SAFE://{}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nlistener.name.safe.plain.sasl.jaas.config={PLAIN} \
         username=root password=root user_root=root user_alice=alice user_node=node;\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:root\n{more}",
        node.address(),
        node.controller_address(),
        safe(&node)
    ));
    node.format(CLUSTER_ID, &[]);
    node.restart();
    eventually("the broker serves", || node.metadata().is_some_and(|m| m.brokers.len() == 1));
    node
}

/// What the binary prints on standard output.
fn vltava(args: &[&str]) -> String {
    let ran = Command::new(crate::harness::binary()).args(args).output().unwrap();
    String::from_utf8(ran.stdout).unwrap()
}

fn safe(node: &Node) -> String {
    format!("127.0.0.1:{}", node.http)
}

fn login(user: &str, password: &str) -> Login {
    Login { mechanism: Mechanism::ScramSha256, ..Login::plain(user, password) }
}

/// Somebody who is in at a node.
struct Person(PeerClient);

impl Person {
    async fn enter(node: &Node, login: Login) -> Result<Self, NetError> {
        let credentials = Credentials { login: Some(Arc::new(login)), ..Credentials::default() };
        let config = PeerConfig { credentials, ..PeerConfig::new() };
        PeerClient::connect("127.0.0.1", node.http, &config).await.map(Self)
    }

    async fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let frame = encode_request(1, None, request, version).unwrap();
        let response = self.0.call(frame).await.unwrap();
        decode_response(&response, version).unwrap().1
    }

    /// Gives `user` a password.
    async fn enrol(&mut self, user: &str, password: &str) {
        let (mechanism, salt) = (ScramMechanism::Sha256, b"salt");
        let password = Login::plain(user, password).password;
        let salted = scram::salted(mechanism, &password, salt, 4096);
        let upsertion = ScramCredentialUpsertion {
            name: user.to_owned(),
            mechanism: mechanism.code(),
            iterations: 4096,
            salt: salt.to_vec().into(),
            salted_password: salted.into(),
        };
        let upsertions = vec![upsertion];
        let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions };
        let response = self.call(&request, 0).await;
        assert_eq!(response.results[0].error_code, ErrorCode::None, "{response:?}");
    }

    /// Allows `user` to do it to a resource, by Kafka's numbers.
    async fn allow(&mut self, user: &str, resource_type: i8, name: &str, operation: i8) {
        let creation = AclCreation {
            resource_type,
            resource_name: name.to_owned(),
            resource_pattern_type: 3,
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation,
            permission_type: 3,
        };
        let response = self.call(&CreateAclsRequest { creations: vec![creation] }, 3).await;
        assert_eq!(response.results[0].error_code, ErrorCode::None, "{response:?}");
    }

    /// The metadata they get for one topic. `make`: create it if it is missing.
    async fn named(&mut self, topic: &str, make: bool, include: bool) -> MetadataResponseTopic {
        let requested = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![requested]),
            allow_auto_topic_creation: make,
            include_topic_authorized_operations: include,
            ..Default::default()
        };
        self.call(&request, 12).await.topics.remove(0)
    }

    /// The topics that they see.
    async fn topics(&mut self) -> Vec<String> {
        let response = self.call(&MetadataRequest { topics: None, ..Default::default() }, 12).await;
        response.topics.into_iter().filter_map(|topic| topic.name).collect()
    }
}

/// Alice's clients. This build of librdkafka knows no SCRAM.
fn client(node: &Node) -> ClientConfig {
    let mut config = node.client();
    config.set("bootstrap.servers", safe(node));
    config.set("security.protocol", "sasl_plaintext").set("sasl.mechanism", "PLAIN");
    config.set("sasl.username", "alice").set("sasl.password", "a");
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn users_do_what_rules_allow_on_every_broker() {
    let cluster = cluster();
    let node = cluster.node(1);
    let mut root = Person::enter(node, login("root", "r")).await.unwrap();
    root.enrol("alice", "wonder, land=").await;
    for name in ["open", "hidden"] {
        let made = root.call(&create(name, 1, 3), 7).await;
        assert_eq!(made.topics[0].error_code, ErrorCode::None, "{made:?}");
    }
    let enter = async |node| Person::enter(node, login("alice", "wonder, land=")).await;
    let mut alice = enter(node).await.unwrap();
    assert!(alice.topics().await.is_empty(), "nothing is seen without a rule");
    let made = alice.call(&create("hers", 1, 3), 7).await;
    assert_eq!(made.topics[0].error_code, ErrorCode::TopicAuthorizationFailed);
    let refused =
        alice.call(&CreateAclsRequest { creations: vec![AclCreation::default()] }, 3).await;
    assert_eq!(refused.results[0].error_code, ErrorCode::ClusterAuthorizationFailed);

    root.allow("alice", 2, "new", DESCRIBE).await;
    for _ in 0..100 {
        if alice.named("new", false, false).await.error_code != ErrorCode::TopicAuthorizationFailed
        {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for (include, operations) in [(true, 1 << DESCRIBE), (false, i32::MIN)] {
        let response = alice.named("new", false, include).await;
        assert_eq!(response.error_code, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(response.topic_authorized_operations, operations);
    }
    let made = alice.named("new", true, true).await;
    assert_eq!(made.error_code, ErrorCode::TopicAuthorizationFailed, "she may not make it");
    let nobody_knows = FetchTopic {
        topic_id: Uuid([7; 16]),
        partitions: vec![FetchPartition::default()],
        ..Default::default()
    };
    for (replica_id, code) in
        [(-1, ErrorCode::UnknownTopicId), (2, ErrorCode::TopicAuthorizationFailed)]
    {
        let replica_state = ReplicaState { replica_id, replica_epoch: -1 };
        let topics = vec![nobody_knows.clone()];
        let request = FetchRequest { replica_state, topics, ..Default::default() };
        let response = alice.call(&request, 15).await;
        assert_eq!(response.responses[0].partitions[0].error_code, code, "{response:?}");
    }

    let mut elsewhere = enter(cluster.node(3)).await.unwrap();
    let deleting = async {
        for i in 0..20 {
            let topic_id =
                root.call(&create(&format!("hers{i}"), 1, 3), 7).await.topics[0].topic_id;
            let topics = vec![DeleteTopicState { name: None, topic_id }];
            let request = DeleteTopicsRequest { topics, timeout_ms: 5000, ..Default::default() };
            let response = elsewhere.call(&request, 6).await.responses.remove(0);
            let expected = (ErrorCode::TopicAuthorizationFailed, None);
            let found = (response.error_code, response.name);
            assert_eq!(found, expected, "that broker may not know it yet");
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, deleting).await.expect("all are refused in time");

    root.allow("alice", 2, "open", READ).await;
    root.allow("alice", 2, "open", WRITE).await;
    root.allow("alice", 3, "g", READ).await;
    let mut sees = Vec::new();
    for node in &cluster.nodes {
        sees.push(enter(node).await.unwrap());
    }
    for alice in &mut sees {
        let mut topics = Vec::new();
        for _ in 0..100 {
            topics = alice.topics().await;
            if !topics.is_empty() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(topics, ["open"], "on every broker within a second");
    }
    tokio::task::block_in_place(|| {
        let clients = client(node);
        let producer: BaseProducer = clients.create().unwrap();
        producer.send(BaseRecord::<(), _>::to("open").payload("x")).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
        assert_eq!(read(clients.clone(), "open", 1, 1).len(), 1);
        let consumer: BaseConsumer = clients.clone().set("group.id", "other").create().unwrap();
        consumer.subscribe(&["open"]).unwrap();
        eventually("the group is refused", || {
            let error = consumer.poll(Duration::from_millis(100)).and_then(Result::err);
            let code = RDKafkaErrorCode::GroupAuthorizationFailed;
            matches!(error, Some(KafkaError::MessageConsumption(found)) if found == code)
        });
        let anonymous: BaseConsumer = node.client().set("group.id", "g").create().unwrap();
        let seen = anonymous.fetch_metadata(None, WAIT_TIMEOUT).unwrap();
        assert!(seen.topics().is_empty(), "who did not log in sees nothing either");
    });
    // The client queries any broker for its coordinator.
    let denial = "User:alice is Denied operation = DESCRIBE";
    assert!(
        cluster.nodes.iter().any(|node| !node.log_lines(denial).is_empty()),
        "refusals are logged"
    );
    assert!(node.log_lines("wonder").is_empty() && node.log_lines("password=r").is_empty());

    let filter = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        principal_filter: Some("User:alice".to_owned()),
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let gone = root.call(&DeleteAclsRequest { filters: vec![filter] }, 3).await;
    assert_eq!(gone.filter_results[0].matching_acls.len(), 4);
    // A new password leaves her connections open, so they show the loss of her ACLs.
    root.enrol("alice", "rotated").await;
    for (node, alice) in cluster.nodes.iter().zip(&mut sees) {
        let mut left = 100;
        while enter(node).await.is_ok() || !alice.topics().await.is_empty() {
            left -= 1;
            assert!(left > 0, "revoked on every broker within a second");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    let deletions = vec![ScramCredentialDeletion { name: "alice".to_owned(), mechanism: 1 }];
    let request = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
    assert_eq!(root.call(&request, 0).await.results[0].error_code, ErrorCode::None);
    for (node, alice) in cluster.nodes.iter().zip(&mut sees) {
        let mut left = 100;
        let request = || encode_request(0, None, &MetadataRequest::default(), 12).unwrap();
        while alice.0.call(request()).await.is_ok() {
            left -= 1;
            assert!(left > 0, "her connection to every broker ends within a second");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(Person::enter(node, login("alice", "rotated")).await.is_err());
    }
}

#[test]
fn a_node_with_a_wrong_password_stays_out() {
    let mut cluster = cluster();
    let (node, others) = cluster.nodes.split_last_mut().unwrap();
    node.stop();
    let settings = std::fs::read_to_string(node.config()).unwrap();
    std::fs::write(node.config(), settings.replace("password=r", "password=x")).unwrap();
    node.start();
    eventually("the others say so", || {
        let describe = |node: &Node| node.log().contains("of a node on the controller listener");
        others.iter().any(describe)
    });
    assert_eq!(node.log().matches("registered with the controller").count(), 1, "not again");
}

/// A producer at full speed, and then a consumer: each for so long, and so many bytes a second.
#[tokio::test(flavor = "multi_thread")]
async fn clients_are_held_to_their_quotas() {
    const LIMIT: f64 = 200_000.0;
    const LASTS: Duration = Duration::from_secs(12);
    let mut node = Node::alone("quota.window.num=3\n");
    node.await_listening();
    node.create("t", 1);
    let entity = vec![QuotaEntity { entity_type: "client-id".to_owned(), entity_name: None }];
    let op = |key: &str| QuotaOp { key: key.to_owned(), value: LIMIT, remove: false };
    let ops = vec![op("producer_byte_rate"), op("consumer_byte_rate")];
    let request = AlterClientQuotasRequest {
        entries: vec![QuotaAlteration { entity, ops }],
        validate_only: false,
    };
    assert_eq!(node.call(&request, 1).entries[0].error_code, ErrorCode::None);
    let config = node.client();
    let done = tokio::task::spawn_blocking(move || {
        let producer: BaseProducer = config
            .clone()
            .set("queue.buffering.max.messages", "100")
            .set("batch.size", "20000")
            .create()
            .unwrap();
        let (start, value, mut sent) = (Instant::now(), vec![b'x'; 5_000], 0_usize);
        while start.elapsed() < LASTS {
            match producer.send(BaseRecord::<(), _>::to("t").payload(&value)) {
                Ok(()) => sent += value.len(),
                Err(_) => producer.poll(Duration::from_millis(20)),
            }
        }
        producer.flush(WAIT_TIMEOUT).unwrap();
        let wrote = sent as f64 / start.elapsed().as_secs_f64();
        let start = Instant::now();
        let count = read(config.clone(), "t", 1, sent / value.len()).len();
        (wrote, (count * value.len()) as f64 / start.elapsed().as_secs_f64())
    });
    let (wrote, read) = done.await.unwrap();
    // A client's initial burst, before it is throttled, matters in so short a time.
    for rate in [wrote, read] {
        assert!((LIMIT * 0.8..LIMIT * 1.3).contains(&rate), "{wrote} {read}");
    }
    node.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_of_somebody_else_lets_in_whom_it_names() {
    let mut node = Node::alone("");
    node.stop();
    let (open, controller) = (node.address(), node.controller_address());
    node.configure(&format!(
        "controller.quorum.voters={}@{controller}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}\n\
         inter.broker.listener.name=PLAINTEXT\n\
         listener.name.safe.sasl.enabled.mechanisms=OAUTHBEARER\n\
         listener.name.safe.oauthbearer.sasl.server.callback.handler.class={UNSIGNED}\n",
        node.id,
        safe(&node)
    ));
    node.start();
    node.await_listening();
    let claims =
        |lines: &str| Login { mechanism: Mechanism::OauthBearer, ..Login::plain("alice", lines) };
    let mut alice = Person::enter(&node, claims("")).await.unwrap();
    assert!(alice.topics().await.is_empty());
    match Person::enter(&node, claims("exp=1")).await.err() {
        Some(NetError::Login { why, .. }) => assert!(why.contains("invalid_token"), "{why}"),
        other => panic!("{other:?}"),
    }
    assert!(!node.log_lines("the token has expired").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_lets_its_owner_in_until_it_ends() {
    let cluster = cluster();
    let node = cluster.node(2);
    let mut root = Person::enter(node, login("root", "r")).await.unwrap();
    let request = CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() };
    let token = root.call(&request, 3).await;
    assert_eq!(token.error_code, ErrorCode::None, "{token:?}");
    let password = vltava_app::security::tokens::password(&token.hmac);
    let by_token = Login { by_token: true, ..login(&token.token_id, &password) };
    let mut guest = Person::enter(node, by_token.clone()).await.unwrap();
    let made = guest.call(&create("t", 1, 1), 7).await;
    assert_eq!(made.topics[0].error_code, ErrorCode::None, "as its owner: {made:?}");
    let again = guest.call(&request, 3).await;
    assert_eq!(again.error_code, ErrorCode::DelegationTokenRequestNotAllowed);
    let shown = root.call(&DescribeDelegationTokenRequest { owners: None }, 3).await;
    assert_eq!(shown.tokens.len(), 1);
    let end = ExpireDelegationTokenRequest { hmac: token.hmac, expiry_time_period_ms: -1 };
    assert_eq!(root.call(&end, 2).await.error_code, ErrorCode::None);
    assert!(Person::enter(node, by_token).await.is_err(), "it has ended");
    let request = encode_request(0, None, &create("u", 1, 1), 7).unwrap();
    assert!(guest.0.call(request).await.is_err(), "its open connection has ended too");
}
