//! The requests and options of `vltava dev --control`.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
};

use serde_json::json;

use super::program::{Controlled, command, consume, failure, is_empty, produce, state_of};
use crate::harness::ports::free_port;

/// The response, with its head.
pub(super) fn http_get(url: &str, path: &str, headers: &str) -> String {
    let address = url.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\n{headers}Connection: close\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn one_node_serves_at_once_with_its_configs_and_without_the_environments() {
    let mut command = command("--config num.partitions=4 --config zookeeper.session.timeout.ms=1");
    command.env("VLTAVA_NODE_ID", "7").env("VLTAVA_LOG_RETENTION_MS", "12345");
    command.env("KAFKA_OPTS", "-Djava.security.auth.login.config=/no/such/file");
    let mut dev = Controlled::of(&mut command);

    assert_eq!(dev.ready["version"], 1);
    assert_eq!(dev.ready["clientConfig"], json!({}));
    assert_eq!(dev.ready["users"], json!({}));
    let node = dev.ready["nodes"][0].clone();
    assert_eq!(node["id"], 1);
    assert_eq!(node["bootstrapServer"], dev.ready["bootstrapServers"]);
    assert!(Path::new(node["logFile"].as_str().unwrap()).is_file());
    assert!(http_get(dev.text("registryUrl"), "/subjects", "").ends_with("[]"));
    assert!(http_get(dev.text("consoleUrl"), "/", "").starts_with("HTTP/1.1 200"));
    assert!(dev.notes().contains("zookeeper.session.timeout.ms"), "{}", dev.notes());

    dev.ok(json!({"request": "createTopic", "name": "t", "configs": {"segment.ms": 60000}}));
    let description = dev.tool("topics --describe --topic t");
    assert!(description.contains("PartitionCount: 4"), "{description}");
    assert!(description.contains("segment.ms=60000"), "{description}");
    assert!(!dev.tool("configs --describe --all --topic t").contains("retention.ms=12345"));

    // The only node keeps its records and its ports.
    produce(dev.client(), "t", "kept").unwrap();
    dev.on_node("kill", 1);
    assert!(dev.error(json!({"request": "leader", "topic": "t"})).contains("no node is running"));
    dev.on_node("restart", 1);
    assert_eq!(consume(dev.client(), "t", 1), ["kept"]);
    assert!(http_get(dev.text("registryUrl"), "/subjects", "").ends_with("[]"));

    dev.ok(json!({"request": "shutdown"}));
    assert!(dev.ended().success());
    assert!(!dev.directory().exists());
}

#[test]
fn each_fault_moves_the_leader_and_loses_no_record() {
    let mut dev = Controlled::start(3, "");
    dev.ok(json!({"request": "createTopic", "name": "t", "partitions": 1, "replicationFactor": 3}));
    let mut pids = dev.pids();

    let faults = [("kill", "restart"), ("pause", "resume"), ("stop", "restart")];
    for (fault, recovery) in faults {
        produce(dev.client(), "t", fault).unwrap();
        let old = dev.leader("t");
        let index = usize::try_from(old - 1).unwrap();

        dev.on_node(fault, old);
        assert_eq!(state_of(pids[index]), (fault == "pause").then_some('T'), "{fault}");
        assert_ne!(dev.leader("t"), old, "{fault}");

        if let Some(pid) = dev.on_node(recovery, old)["pid"].as_u64() {
            pids[index] = pid;
        }
        assert!(state_of(pids[index]).is_some_and(|state| state != 'T'), "{recovery}");
    }

    // Without a quorum, a restart must not block the one that brings it back.
    for node in 1..=3 {
        dev.on_node("kill", node);
    }
    dev.on_node("restart", 1);
    assert!(dev.error(json!({"request": "createTopic", "name": "u"})).contains("no majority"));
    assert!(dev.error(json!({"request": "leader", "topic": "t"})).contains("no majority"));
    dev.on_node("restart", 2);
    dev.on_node("restart", 3);
    assert_eq!(consume(dev.client(), "t", 3), ["kill", "pause", "stop"]);

    let response = dev.ok(json!({"request": "logs"}));
    let logs = response["logs"].as_str().unwrap();
    assert!(logs.contains("--- node 3 ---") && logs.contains("started node=3"), "{logs}");
    assert!(!dev.notes().contains("exited"), "{}", dev.notes());
}

#[test]
fn after_a_restart_of_all_nodes_another_may_fail_at_once() {
    let mut dev = Controlled::start(3, "--topic t");
    produce(dev.client(), "t", "kept").unwrap();

    for victim in 1..=3 {
        for request in ["kill", "restart"] {
            (1..=3).for_each(|node| _ = dev.on_node(request, node));
        }
        dev.on_node("kill", victim);
        assert_ne!(dev.leader("t"), victim);
    }
    assert_eq!(consume(dev.client(), "t", 1), ["kept"]);
}

#[test]
fn a_new_topic_avoids_a_node_that_was_just_paused() {
    let mut dev = Controlled::start(2, "");
    dev.on_node("pause", 2);
    dev.ok(json!({"request": "createTopic", "name": "t", "partitions": 2, "replicationFactor": 1}));
    assert_eq!(dev.leader("t"), 1);
}

#[test]
fn the_ports_of_a_node_that_is_down_refuse_connections_and_go_to_nobody_else() {
    let mut dev = Controlled::start(1, "");
    dev.on_node("kill", 1);
    let ports = ["bootstrapServers", "registryUrl", "consoleUrl"].map(|field| {
        let (_, port) = dev.text(field).trim_end_matches('/').rsplit_once(':').unwrap();
        port.parse::<u16>().unwrap()
    });

    for port in ports {
        let rejection = TcpStream::connect(("127.0.0.1", port)).unwrap_err();
        assert_eq!(rejection.kind(), ErrorKind::ConnectionRefused);
    }
    // Linux picks from about 7,000 ports, so some of these would get one that is free.
    for _ in 0..30_000 {
        let other = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        assert!(!ports.contains(&other.local_addr().unwrap().port()));
    }
}

#[test]
fn a_bad_request_gets_its_cause_and_the_next_one_works() {
    let mut dev = Controlled::start(1, "");
    dev.ok(json!({"request": "createTopic", "name": "t", "partitions": null, "unknown": 1}));

    for (request, cause) in [
        (json!([]), "must be a JSON object"),
        (json!({}), "field request is missing"),
        (json!({"request": "freeze"}), "request freeze is unknown"),
        (json!({"request": "kill"}), "field node is missing"),
        (json!({"request": "kill", "node": "2"}), "field node: invalid type: string \"2\""),
        (json!({"request": "createTopic", "name": "u", "replicationFactor": 70000}), "70000"),
        (json!({"request": "createTopic", "name": "u", "configs": {"a": []}}), "configs: a is []"),
        (json!({"request": "kill", "node": 2}), "there is no node 2"),
        (json!({"request": "createTopic", "name": "t"}), "already exists"),
        (json!({"request": "createTopic", "name": "u", "replicationFactor": 2}), "eplication"),
        (json!({"request": "createTopic", "name": "u", "configs": {"no.such": "1"}}), "no.such"),
        (json!({"request": "leader", "topic": "u"}), "topic u does not exist"),
        (json!({"request": "leader", "topic": "t", "partition": 1}), "has no partition 1"),
        (json!({"request": "logs", "padding": "x".repeat(1 << 20)}), "must have less than"),
    ] {
        let error = dev.error(request);
        assert!(error.contains(cause), "{cause}: {error}");
    }
    assert_eq!(dev.send("")["ok"], false);
    assert_eq!(dev.leader("t"), 1);

    dev.on_node("stop", 1);
    assert!(dev.error(json!({"request": "pause", "node": 1})).contains("restart it first"));
}

#[test]
fn a_failed_start_names_its_cause_and_leaves_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let port = taken.local_addr().unwrap().port();

    for (words, cause) in [
        ("--config num.partitions=many", "num.partitions"),
        ("--config num.partitions", "expected KEY=VALUE"),
        ("--config listeners=PLAINTEXT://:9092", "use --port"),
        ("--config offsets.topic.replication.factor=3", "--nodes 3"),
        (&format!("--port {port}"), "Choose another with --port"),
        (&format!("--registry-port {port}"), "Choose another with --registry-port"),
        ("--apply /no/such/file", "/no/such/file"),
    ] {
        let error = failure(command(words).env("TMPDIR", temporary.path()));
        assert!(error.contains(cause), "{words}: {error}");
        assert!(is_empty(temporary.path()), "{words}");
    }

    let error = failure(command("").env("TMPDIR", "/dev/null/tmp"));
    assert!(error.contains("Set TMPDIR to a writable directory"), "{error}");
}

#[test]
fn configs_leave_a_secure_cluster_secure_and_ignored_ones_are_reported() {
    for key in ["authorizer.class.name", "sasl.enabled.mechanisms"] {
        let error = failure(&mut command(&format!("--secure --config {key}=")));
        assert!(error.contains(&format!("--config {key}: a secure cluster sets it")), "{error}");
    }

    let words = "--secure --config super.users=User:shop --config auto.create.topic.enable=false";
    let dev = Controlled::start(1, words);
    let warnings = dev.ready["warnings"].as_array().unwrap();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].as_str().unwrap().contains("auto.create.topics.enable"), "{warnings:?}");
}

#[test]
fn an_internal_topic_that_needs_more_nodes_fails_the_start() {
    for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
        let error = failure(&mut command(&format!("--config {topic}.replication.factor=3")));
        assert!(error.contains("could work with 1 node(s)"), "{error}");
    }
}
