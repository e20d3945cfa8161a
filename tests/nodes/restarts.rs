//! A real node and a real client, librdkafka: produce, consume in a group, die by kill -9 in
//! between, and stop cleanly.

use std::{
    collections::BTreeMap,
    fs,
    net::{TcpListener, TcpStream},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, read};

fn send(producer: &BaseProducer, topic: &str, from: i32, to: i32) {
    for n in from..to {
        let value = n.to_string();
        let mut record = BaseRecord::to(topic).key(&value).payload(&value);
        while let Err((_, back)) = producer.send(record) {
            producer.poll(Duration::from_millis(10));
            record = back;
        }
    }
}

fn idempotent(node: &Node) -> BaseProducer {
    let mut config = node.client();
    config.set("enable.idempotence", "true").set("linger.ms", "1");
    config.set("compression.type", "lz4").set("message.timeout.ms", "60000");
    config.create().unwrap()
}

/// Reads until `count` values are there or nothing new comes.
fn consume(consumer: &BaseConsumer, count: usize) -> BTreeMap<String, usize> {
    let (mut seen, mut read, start) = (BTreeMap::new(), 0, Instant::now());
    while read < count && start.elapsed() < WAIT_TIMEOUT {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            let value = String::from_utf8(message.payload().unwrap().to_vec()).unwrap();
            *seen.entry(value).or_default() += 1;
            read += 1;
        }
    }
    seen
}

fn group(node: &Node, id: &str) -> BaseConsumer {
    let mut config = node.client();
    config.set("group.id", id).set("auto.offset.reset", "earliest");
    config.set("enable.auto.commit", "false");
    config.create().unwrap()
}

#[test]
fn acknowledged_records_survive_kill_and_each_is_there_once() {
    let mut node = Node::alone("");
    node.create("t", 3);
    let producer = idempotent(&node);
    send(&producer, "t", 0, 5_000);
    node.kill_and_restart();
    send(&producer, "t", 5_000, 10_000);
    producer.flush(WAIT_TIMEOUT).unwrap();

    let consumer = group(&node, "readers");
    consumer.subscribe(&["t"]).unwrap();
    let seen = consume(&consumer, 10_000);
    assert_eq!(seen.len(), 10_000, "every acknowledged record");
    assert!(seen.values().all(|n| *n == 1), "each once");
    // Nothing follows.
    assert!(consumer.poll(Duration::from_millis(300)).is_none());
}

#[test]
fn a_group_goes_on_where_it_committed_after_a_clean_stop() {
    let mut node = Node::alone("");
    node.create("t", 1);
    let producer = idempotent(&node);
    send(&producer, "t", 0, 100);
    producer.flush(WAIT_TIMEOUT).unwrap();

    let consumer = group(&node, "readers");
    consumer.subscribe(&["t"]).unwrap();
    assert_eq!(consume(&consumer, 100).len(), 100);
    let mut at = TopicPartitionList::new();
    at.add_partition_offset("t", 0, Offset::Offset(60)).unwrap();
    consumer.commit(&at, CommitMode::Sync).unwrap();
    drop(consumer);

    node.stop();
    assert!(node.data.join(".kafka_cleanshutdown").exists(), "the marker is left");
    node.restart();
    let consumer = group(&node, "readers");
    consumer.subscribe(&["t"]).unwrap();
    let seen = consume(&consumer, 40);
    let expected: BTreeMap<String, usize> = (60..100).map(|n| (n.to_string(), 1)).collect();
    assert_eq!(seen, expected, "the rest, from the committed offset on");
    assert_eq!(consumer.fetch_watermarks("t", 0, WAIT_TIMEOUT).unwrap(), (0, 100));
}

#[test]
fn old_records_are_read_from_a_cold_disk() {
    let node = Node::alone("log.segment.bytes=1048576\n");
    node.create("old", 1);
    let producer: BaseProducer = node.client().set("linger.ms", "1").create().unwrap();
    let long = |n: i32| format!("{n:0>1000}");
    let began = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let time = |n: i32| i64::try_from(began.as_millis()).unwrap() - 10_000 + i64::from(n);
    for n in 0..6_000 {
        let value = long(n);
        let mut record = BaseRecord::<(), _>::to("old").payload(&value).timestamp(time(n));
        while let Err((_, back)) = producer.send(record) {
            producer.poll(Duration::from_millis(10));
            record = back;
        }
    }
    producer.flush(WAIT_TIMEOUT).unwrap();

    for from in [500, 2_500, 4_500] {
        node.cool("old-0");
        let consumer = group(&node, "readers");
        let mut at = TopicPartitionList::new();
        at.add_partition_offset("old", 0, Offset::Offset(time(from))).unwrap();
        let at = consumer.offsets_for_times(at, WAIT_TIMEOUT).unwrap();
        assert_eq!(at.elements()[0].offset(), Offset::Offset(from.into()));
        node.cool("old-0");
        consumer.assign(&at).unwrap();
        let expected: BTreeMap<_, _> = (from..6_000).map(|n| (long(n), 1)).collect();
        assert_eq!(consume(&consumer, expected.len()), expected, "from {from} on");
    }
}

#[test]
fn partitions_are_led_at_the_first_start_under_another_directory_id() {
    let mut node = Node::alone("");
    node.create("t", 1);
    node.create("unwritten", 1);
    let producer = idempotent(&node);
    send(&producer, "t", 0, 10);
    producer.flush(WAIT_TIMEOUT).unwrap();
    node.stop();
    fs::remove_file(node.data.join("meta.properties")).unwrap();
    node.format(CLUSTER_ID, &[]);
    node.restart();
    let producer = idempotent(&node);
    send(&producer, "t", 10, 20);
    send(&producer, "unwritten", 0, 5);
    producer.flush(WAIT_TIMEOUT).unwrap();
    let count = |topic: &str, count: usize| read(node.client(), topic, 1, count).len();
    assert_eq!((count("t", 20), count("unwritten", 5)), (20, 5));
    let log = node.log();
    assert_eq!(log.matches("whose directory id differs").count(), 1, "{log}");
}

#[test]
fn partitions_without_their_metadata_stay_as_they_are() {
    let mut node = Node::alone("");
    node.create("t", 1);
    let producer = idempotent(&node);
    send(&producer, "t", 0, 10);
    producer.flush(WAIT_TIMEOUT).unwrap();
    node.stop();
    let (metadata, away) = (node.data.join("__cluster_metadata-0"), node.data.join("../away"));
    fs::rename(&metadata, &away).unwrap();
    let names = || {
        let mut names: Vec<_> =
            node.data.read_dir().unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        names
    };
    let before = names();
    let rejection = node.rejection();
    assert!(
        rejection.contains("has no metadata, nor") && rejection.contains("1 partitions"),
        "{rejection}"
    );
    assert_eq!(names(), before);
    fs::rename(&away, &metadata).unwrap();
    node.restart();
    assert_eq!(read(node.client(), "t", 1, 10).len(), 10);
}

#[test]
fn a_port_that_is_taken_is_named_once_with_the_process_that_has_it() {
    let mut node = Node::alone("");
    // It serves: a stop before that leaves no marker.
    node.create("t", 1);
    node.stop();
    let holder = TcpListener::bind(("127.0.0.1", node.port)).unwrap();
    let rejection = node.rejection();
    let expected = format!(
        "listener PLAINTEXT: 127.0.0.1:{} is in use by process {} (",
        node.port,
        std::process::id()
    );
    assert!(rejection.starts_with(&expected) && rejection.lines().count() == 1, "{rejection}");
    assert!(node.data.join(".kafka_cleanshutdown").exists(), "no recovery for that");
    drop(holder);
    node.restart();
}

#[test]
fn a_port_that_an_outgoing_connection_has_is_reported_with_cause_and_fix() {
    let mut node = Node::alone("");
    node.stop();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let outgoing = TcpStream::connect(server.local_addr().unwrap()).unwrap();
    node.port = outgoing.local_addr().unwrap().port();
    node.configure(&format!("controller.quorum.voters=1@{}", node.controller_address()));
    let rejection = node.rejection();
    for part in [&node.address(), "outgoing connection", "ip_local_port_range"] {
        assert!(rejection.contains(part), "{rejection}");
    }
}

#[test]
fn a_second_signal_gives_no_false_warning() {
    let mut cluster = Cluster::of(2, "");
    // With the only other controller gone nobody lets the broker go.
    cluster.nodes[1].kill();
    let node = &mut cluster.nodes[0];
    node.terminate();
    let begun = Instant::now();
    while node.is_running() {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "a further signal ends a wait");
        std::thread::sleep(Duration::from_millis(100));
        node.terminate();
    }
    let log = node.log();
    assert!(!log.contains("hit its timeout") && !log.contains("min.insync.replicas"), "{log}");
    assert!(!log.contains("Controlled shutdown timed out"), "{log}");
}

#[test]
fn the_log_is_reopened_while_a_node_waits_for_its_quorum() {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    cluster.nodes[0].configure(&cluster.settings(""));
    let node = &mut cluster.nodes[0];
    node.format(CLUSTER_ID, &[]);
    node.start();
    node.await_log("durability");
    let log = node.dir.join("node.log");
    fs::rename(&log, node.dir.join("rotated.log")).unwrap();
    node.signal(rustix::process::Signal::HUP);
    eventually("there is a new log", || log.exists());
}
