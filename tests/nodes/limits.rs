//! Real nodes at their limits: out of descriptors, with connections limited while they run, with
//! clients that keep sending impossible requests.

use std::{
    net::SocketAddr,
    process::Command,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig, ClientContext,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::KafkaError,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
};
use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::{
        api::{produce::ProduceRequest, sasl::SaslHandshakeRequest, versions::ApiVersionsRequest},
        frame::{ApiKey, encode_request},
    },
};

use crate::harness::{Node, Raw, WAIT_TIMEOUT, eventually, read, requests};

/// Sets `name` for broker 1, or for all (""). `None` deletes it.
async fn alter(
    raw: &mut Raw,
    broker: &str,
    name: &str,
    value: Option<&str>,
) -> (ErrorCode, String) {
    let request = requests::alter((requests::BROKER, broker), &[(name, value)]);
    let done = raw.call(&request, 1).await.responses.remove(0);
    (done.error_code, done.error_message.unwrap_or_default())
}

/// Connects from `host` (a loopback address).
async fn connect(host: &str, port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::new(host.parse().unwrap(), 0)).unwrap();
    socket.connect(SocketAddr::from(([127, 0, 0, 1], port))).await.unwrap()
}

/// Whether the server responds on this connection; it may have closed it.
async fn is_served(stream: &mut TcpStream) -> bool {
    let request = ApiVersionsRequest::default();
    for chunk in encode_request(1, Some("test"), &request, 0).unwrap() {
        let vltava_app::wire::Chunk::Bytes(bytes) = chunk else { panic!("bytes") };
        if stream.write_all(&bytes).await.is_err() {
            return false;
        }
    }
    stream.read_exact(&mut [0; 4]).await.is_ok()
}

fn client(node: &Node) -> ClientConfig {
    let mut config = node.client();
    config.set("message.timeout.ms", "30000").set("reconnect.backoff.max.ms", "200");
    config.set("log_level", "0");
    config
}

fn produce(producer: &BaseProducer, topic: &str, count: i32) {
    for partition in 0..count {
        let record = BaseRecord::<(), str>::to(topic).partition(partition).payload("x");
        producer.send(record).map_err(|(e, _)| e).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// Reads one record of each partition.
fn consume(node: &Node, topic: &str, count: i32) {
    let mut config = client(node);
    config.set("group.id", "g").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[topic]).unwrap();
    let (mut seen, start) = (0, Instant::now());
    while seen < count {
        assert!(start.elapsed() < WAIT_TIMEOUT, "{seen} of {count} records came");
        if let Some(Ok(_)) = consumer.poll(Duration::from_millis(100)) {
            seen += 1;
        }
    }
}

#[test]
fn clients_that_leak_connections_take_nothing_from_logs_and_others() {
    const FILES: u32 = 200;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut node = Node::alone("");
    node.stop();
    let mut shell = Command::new("sh");
    let script = format!("ulimit -n {FILES}; exec \"$0\" server start \"$1\"");
    node.start_by(shell.args(["-c", &script, env!("CARGO_BIN_EXE_vltava"), &node.config()]));
    node.await_listening();
    let old: BaseProducer = client(&node).create().unwrap();
    node.create("before", 1);
    produce(&old, "before", 1);
    let mut leaked = Vec::new();
    for _ in 0..FILES * 2 {
        leaked.push(runtime.block_on(connect("127.0.0.2", node.port)));
    }
    // New clients get in, and new logs can be made: each partition needs files of its own.
    let after = requests::create("after", 60, 1);
    eventually("a new client gets in", || node.try_call(&after, 7).is_some());
    let new: BaseProducer = client(&node).create().unwrap();
    produce(&new, "after", 60);
    consume(&node, "after", 60);
    // From their own address, those that are at work stay.
    for _ in 0..FILES * 2 {
        leaked.push(runtime.block_on(connect("127.0.0.1", node.port)));
    }
    produce(&old, "before", 1);
    produce(&new, "after", 60);
    assert!(node.is_running());
    let output = node.log_lines("file descriptors are in use");
    assert_eq!(output.len(), 1, "{output:?}");
    assert!(output[0].contains(&format!("of {FILES} file descriptors")), "{output:?}");
    assert_eq!(node.log_lines("ERROR"), Vec::<String>::new());
    drop(leaked);
    consume(&node, "before", 2);
    node.stop();
}

#[tokio::test]
async fn limits_of_connections_change_while_the_node_runs() {
    let mut node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    for (broker, name, value) in [
        ("1", "max.connections.per.ip", "3"),
        ("", "max.connections.per.ip", "3"),
        ("1", "max.connections.per.ip.overrides", "127.0.0.3:3"),
        ("1", "max.connections.per.ip.overrides", "localhost:1,127.0.0.3:3"),
    ] {
        assert_eq!(alter(&mut raw, broker, name, Some(value)).await.0, ErrorCode::None, "{name}");
        // It has taken effect once one is refused; the broker follows the metadata.
        let start = Instant::now();
        let mut held = Vec::new();
        loop {
            let mut next = connect("127.0.0.3", node.port).await;
            if !is_served(&mut next).await {
                break;
            }
            held.push(next);
            if held.len() > 3 {
                assert!(start.elapsed() < WAIT_TIMEOUT, "{name} has no effect");
                held.clear();
            }
        }
        assert_eq!(held.len(), 3, "{name}={value}");
        drop(held);
        assert_eq!(alter(&mut raw, broker, name, None).await.0, ErrorCode::None);
    }
    for name in ["max.connections", "listener.name.plaintext.max.connections"] {
        let refused = alter(&mut raw, "1", name, Some("0")).await;
        let want = (ErrorCode::InvalidRequest, "Invalid max.connections 0".to_owned());
        assert_eq!(refused, want);
        // With as many as there may be, the next one waits until another goes; after a restart, too.
        assert_eq!(alter(&mut raw, "1", name, Some("2")).await.0, ErrorCode::None);
        for _ in 0..2 {
            drop(raw);
            node.stop();
            node.restart();
            raw = Raw::connect(&node).await;
            raw.call(&ApiVersionsRequest::default(), 0).await;
            let mut second = connect("127.0.0.3", node.port).await;
            assert!(is_served(&mut second).await);
            let mut third = connect("127.0.0.3", node.port).await;
            let early = tokio::time::timeout(Duration::from_millis(300), is_served(&mut third));
            assert!(early.await.is_err(), "{name}=2 lets a third in");
            drop(second);
            assert!(third.read_exact(&mut [0; 4]).await.is_ok());
        }
        assert_eq!(alter(&mut raw, "1", name, None).await.0, ErrorCode::None);
    }
}

#[tokio::test]
async fn a_client_that_is_set_up_for_sasl_is_told_at_once() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let served = raw.call(&ApiVersionsRequest::default(), 0).await.api_keys;
    for key in [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate] {
        assert!(served.iter().any(|api| api.api_key == key.code()), "{key}");
    }
    let response = raw.call(&SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }, 1).await;
    assert_eq!((response.error_code, response.mechanisms), (ErrorCode::IllegalSaslState, vec![]));
    // The connection serves as before.
    raw.call(&ApiVersionsRequest::default(), 0).await;
}

/// What librdkafka reports to its application.
#[derive(Clone, Default)]
struct ClientLog(Arc<Mutex<Vec<String>>>);

impl ClientContext for ClientLog {
    fn error(&self, _: KafkaError, reason: &str) {
        self.0.lock().unwrap().push(reason.to_owned());
    }
}

impl ConsumerContext for ClientLog {}

#[test]
fn librdkafka_with_sasl_at_a_plain_port_says_what_is_wrong() {
    let node = Node::alone("");
    let mut config = client(&node);
    config.set("group.id", "g").set("security.protocol", "sasl_plaintext");
    config.set("sasl.mechanism", "PLAIN").set("sasl.username", "a").set("sasl.password", "b");
    let heard = ClientLog::default();
    let consumer: BaseConsumer<ClientLog> = config.create_with_context(heard.clone()).unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let start = Instant::now();
    while !heard.0.lock().unwrap().iter().any(|reason| reason.contains("SASL")) {
        assert!(start.elapsed() < WAIT_TIMEOUT, "{:?}", heard.0.lock().unwrap());
        let _ = consumer.poll(Duration::from_millis(50));
    }
}

#[tokio::test]
async fn what_clients_ask_again_and_again_is_said_once() {
    // Two replicas too many for one node.
    let topics = ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"];
    let node = Node::alone(&topics.map(|t| format!("{t}.replication.factor=3\n")).concat());
    let mut raw = Raw::connect(&node).await;
    for _ in 0..2000 {
        for (key_type, key) in [(0, "group"), (1, "transaction"), (2, "g:AQEBAQEBAQEBAQEBAQEBAQ:0")]
        {
            let found = raw.call(&requests::find(key_type, key), 6).await.coordinators.remove(0);
            assert_eq!(found.error_code, ErrorCode::CoordinatorNotAvailable);
        }
    }
    for topic in topics {
        let key = format!("{topic}.replication.factor is 3");
        assert_eq!(node.log_lines(&key).len(), 1, "{key}: {:?}", node.log_lines("WARN"));
    }
    // A peer that speaks another protocol, as health checks do.
    for _ in 0..200 {
        let mut stream = connect("127.0.0.1", node.port).await;
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        assert_eq!(stream.read(&mut [0; 1]).await.unwrap_or(0), 0);
    }
    assert_eq!(node.log_lines("appears to use HTTP").len(), 1);
    assert!(node.log_lines("").len() < 60, "{:#?}", node.log_lines(""));
}

#[test]
fn the_partition_limit_rejects_topics_and_partitions_but_not_internal_topics() {
    let node = Node::alone("vltava.cluster.max.partitions=10\n");
    let topics = |args: &str| {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_vltava"));
        tool.args(["topics", "--bootstrap-server", &node.address()]).args(args.split(' '));
        let output = tool.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    };
    node.create("a", 8);
    let refused = node.call(&requests::create("b", 3, 1), 7).topics.remove(0);
    assert_eq!(refused.error_code, ErrorCode::PolicyViolation);
    let message = refused.error_message.unwrap();
    let cause = "the cluster has 8, and vltava.cluster.max.partitions is 10";
    assert!(message.contains(cause), "{message}");
    let (done, text) = topics("--alter --topic a --partitions 11");
    assert!(!done && text.contains(cause), "{text}");

    let mut both = requests::create("b", 2, 1);
    both.topics.extend(requests::create("c", 2, 1).topics);
    both.validate_only = true;
    let codes: Vec<_> = node.call(&both, 7).topics.iter().map(|t| t.error_code).collect();
    assert_eq!(codes, [ErrorCode::None, ErrorCode::PolicyViolation]);

    eventually("the offsets topic is created", || {
        node.call(&requests::find(0, "g"), 4).coordinators[0].error_code == ErrorCode::None
    });
    node.create("b", 2);
    assert!(!topics("--create --topic c").0);
    assert!(topics("--delete --topic b").0);
    assert!(topics("--alter --topic a --partitions 10").0);
}

/// Batches for the first topic wait for a thread that recompresses them.
fn with_a_recompressing_topic() -> Node {
    let node = Node::alone("");
    let configs = [("compression.type", "gzip"), ("message.timestamp.type", "LogAppendTime")];
    node.make(&requests::with(requests::create("slow", 1, 1), &configs));
    node.create("fast", 1);
    node
}

#[tokio::test]
async fn pipelined_batches_keep_their_order_while_they_are_recompressed() {
    let node = with_a_recompressing_topic();
    let mut raw = Raw::connect(&node).await;
    for sequence in 0..40 {
        let batch = Batch::of(1, [500_000, 10][sequence as usize % 2], 1).by(7, 0, sequence);
        let mut request = requests::produce("slow", &batch, None);
        request.topic_data.extend(requests::produce("fast", &batch, None).topic_data);
        raw.send(&request, 9).await;
    }

    for offset in 0..40 {
        let response = raw.receive::<ProduceRequest>(9).await.unwrap();
        let results = response.responses.iter().map(|t| (&*t.name, &t.partition_responses[0]));
        let results: Vec<_> = results.map(|(t, p)| (t, p.error_code, p.base_offset)).collect();
        assert_eq!(results, ["slow", "fast"].map(|topic| (topic, ErrorCode::None, offset)));
    }
}

#[tokio::test]
async fn records_with_acks_0_are_appended_after_their_producer_has_closed() {
    let node = with_a_recompressing_topic();
    let request = requests::produce("slow", &Batch::of(1, 100_000, 1), None);
    let request = ProduceRequest { acks: 0, ..request };

    let mut raw = Raw::connect(&node).await;
    for _ in 0..20 {
        raw.send(&request, 9).await;
    }
    drop(raw);
    eventually("all records", || read(node.client(), "slow", 1, 20).len() == 20);
}
