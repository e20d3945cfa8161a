//! Listeners where clients and other brokers log in (SASL/PLAIN).

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Shutdown, TcpStream},
    process::Command,
    sync::Arc,
    thread::sleep,
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::ErrorCode,
    config::sasl::Login,
    net::{Credentials, NetError, PeerClient, PeerConfig},
    tools::page::{Page, Viewer},
    wire::{
        Chunk, Request,
        api::{
            metadata::MetadataRequest, sasl::SaslHandshakeRequest, versions::ApiVersionsRequest,
        },
        frame::encode_request,
    },
};

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, read};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
/// So long a login lasts.
const LASTS: Duration = Duration::from_millis(2_000);

/// Three nodes whose brokers reach each other where clients log in, too.
fn cluster() -> Cluster {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let settings = cluster.settings(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.safe.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.safe.plain.connections.max.reauth.ms={}\n\
         listener.name.safe.plain.sasl.jaas.config={MODULE} username=\"broker\" password=\"b\" \
         user_broker=\"b\" user_alice=\"wonder land\";\n",
        LASTS.as_millis()
    ));
    for node in &mut cluster.nodes {
        let (open, controller) = (node.address(), node.controller_address());
        node.configure(&format!(
            "{settings}listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}\n",
            safe(node)
        ));
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster
}

/// Where one has to log in.
fn safe(node: &Node) -> String {
    format!("127.0.0.1:{}", node.http)
}

fn client(node: &Node, password: &str) -> ClientConfig {
    let mut config = node.client();
    config.set("bootstrap.servers", safe(node));
    config.set("security.protocol", "sasl_plaintext").set("sasl.mechanism", "PLAIN");
    config.set("sasl.username", "alice").set("sasl.password", password);
    config
}

#[test]
fn clients_and_brokers_log_in_and_stay() {
    let cluster = cluster();
    cluster.create("t", 1);
    let node = cluster.node(1);
    let producer: BaseProducer =
        client(node, "wonder land").set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for value in ["before", "after"] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
        // Markers and what must be in sync go from broker to broker.
        producer.commit_transaction(WAIT_TIMEOUT).unwrap();
        // Logins end meanwhile.
        sleep(LASTS);
    }
    assert_eq!(read(client(node, "wonder land"), "t", 1, 2).len(), 2);

    let file = node.dir.join("client.properties");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={MODULE} username=alice password=\"wonder land\";\n"
    );
    fs::write(&file, login).unwrap();
    let listed = Command::new(env!("CARGO_BIN_EXE_vltava"))
        .args(["topics", "--list", "--bootstrap-server", &safe(node), "--command-config"])
        .arg(&file)
        .output()
        .unwrap();
    assert!(String::from_utf8(listed.stdout).unwrap().lines().any(|line| line == "t"));
}

/// Without TLS.
fn of(login: Login) -> Credentials {
    Credentials { login: Some(Arc::new(login)), ..Credentials::default() }
}

#[tokio::test]
async fn nobody_else_gets_in() {
    let cluster = cluster();
    let node = cluster.node(1);
    let dial = async |user: &str, password: &str| {
        let login = Login::plain(user, password);
        let config = PeerConfig { credentials: of(login), ..PeerConfig::new() };
        PeerClient::connect("127.0.0.1", node.http, &config).await
    };
    assert!(dial("alice", "wonder land").await.is_ok());
    let page = || Page::new(safe(node), |_| Vec::new());
    let login = Login::plain("alice", "wonder land");
    assert_eq!(page().respond(&Viewer::unrestricted(), "/", "").await.status, 502);
    assert_eq!(
        page().coming_in(of(login)).respond(&Viewer::unrestricted(), "/", "").await.status,
        200
    );
    let mut responses = Vec::new();
    for (user, password) in [("alice", "wonder"), ("carol", "wonder land")] {
        match dial(user, password).await {
            Err(NetError::Login { why, .. }) => responses.push(why),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(responses[0], responses[1], "no name is confirmed");
    assert!(
        node.log_lines("Failed authentication with").iter().all(|line| !line.contains("wonder"))
    );

    let consumer: BaseConsumer = client(node, "wonder").set("group.id", "g").create().unwrap();
    assert!(consumer.fetch_metadata(None, Duration::from_secs(1)).is_err());

    let early = frame(&MetadataRequest::default(), 12);
    assert!(raw_exchange(node, &[&early]).is_empty(), "who has not logged in is told nothing");
    let long = 600_000_i32.to_be_bytes();
    assert!(raw_exchange(node, &[&long, &[0; 70_000]]).is_empty(), "a long frame is not read");
    let greeting = frame(&ApiVersionsRequest::default(), 0);
    assert!(!raw_exchange(node, &[&greeting]).is_empty(), "versions are told");
    let twice = raw_exchange(node, &[&greeting, &greeting]);
    assert!(twice.len() <= raw_exchange(node, &[&greeting]).len(), "once");
}

/// Clients of before Kafka 1.0 send their proof without a header.
#[test]
fn old_clients_log_in_their_way() {
    let cluster = cluster();
    let chosen = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
    let chosen = frame(&chosen, 0);
    let proof = |password: &str| {
        let message = format!("\0alice\0{password}");
        let length = i32::try_from(message.len()).unwrap().to_be_bytes();
        [&length[..], message.as_bytes()].concat()
    };
    let node = cluster.node(1);
    let first = raw_exchange(node, &[&chosen]);
    let metadata = frame(&MetadataRequest::default(), 12);
    let after = raw_exchange(node, &[&chosen, &proof("wonder land"), &metadata]);
    let rest = after.strip_prefix(&first[..]).unwrap();
    assert!(rest.starts_with(&[0; 4]) && rest.len() > 100, "in, and served: {rest:?}");
    assert_eq!(raw_exchange(node, &[&chosen, &proof("x"), &metadata]), first, "closed in silence");
    let twice =
        raw_exchange(node, &[&chosen, &proof("wonder land"), &chosen, &proof("wonder land")]);
    assert_eq!(twice, [&first[..], &[0; 4]].concat().repeat(2), "once more as soon as they are in");

    let framed = frame(&SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }, 1);
    for late in [&frame(&ApiVersionsRequest::default(), 0), &framed] {
        let (mut stream, mut responses) = (TcpStream::connect(safe(node)).unwrap(), Vec::new());
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.write_all(&[&framed[..], late].concat()).unwrap();
        stream.read_to_end(&mut responses).expect("the node closes the connection");
        // After the length and the correlation id.
        let code = responses.get(first.len() + 8..first.len() + 10);
        assert_eq!(code, Some(&ErrorCode::IllegalSaslState.code().to_be_bytes()[..]));
    }
}

fn frame<R: Request>(request: &R, version: i16) -> Vec<u8> {
    let chunks = encode_request(1, None, request, version).unwrap();
    let bytes = chunks.iter().map(|chunk| match chunk {
        Chunk::Bytes(bytes) => &bytes[..],
        Chunk::File(_) => panic!("no request has files"),
    });
    bytes.collect::<Vec<_>>().concat()
}

/// The node's whole response to these bytes, after which nothing comes.
fn raw_exchange(node: &Node, bytes: &[&[u8]]) -> Vec<u8> {
    let mut stream = TcpStream::connect(safe(node)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    for part in bytes {
        // It may be closed already.
        let _ = stream.write_all(part);
    }
    let _ = stream.shutdown(Shutdown::Write);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    response
}
