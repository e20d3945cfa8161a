//! Do schema ids skip ahead when `_schemas` has lost records, and only then?

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use serde_json::{Value, json};

use super::{repair::tool, restores::shell};
use crate::{
    harness::{Cluster, Node, WAIT_TIMEOUT, eventually},
    healing,
    tiered::Bucket,
};

const REGISTRY: &str = "vltava.registry.listener=127.0.0.1:HTTP\n";

/// The id of the Avro type `name`, under a subject of its own.
fn try_register(node: &Node, name: &str) -> Option<i64> {
    let body = json!({"schema": json!(name).to_string()}).to_string();
    let request = format!(
        "POST /subjects/{name}/versions HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(("127.0.0.1", node.http)).ok()?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).ok()?;

    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (_, body) = response.split_once("\r\n\r\n")?;
    serde_json::from_str::<Value>(body).ok()?["id"].as_i64()
}

pub(crate) fn register(node: &Node, name: &str) -> i64 {
    let mut id = None;
    eventually("the schema is registered", || {
        id = try_register(node, name);
        id.is_some()
    });
    id.unwrap()
}

#[track_caller]
fn assert_skips_once(node: &mut Node) {
    let id = register(node, "string");
    assert!(id > 10_000, "{id}");

    node.kill_and_restart();
    assert_eq!(register(node, "bytes"), id + 1);
    assert_eq!(register(node, "int"), 1);
    tool(node, "scrub", 0, &["Result: intact"]);
}

#[test]
fn ids_skip_after_a_file_copy_but_not_after_a_crash() {
    let mut node = Node::alone(REGISTRY);
    assert_eq!(register(&node, "int"), 1);
    node.kill();
    shell(&node, "cp -a data copy");
    node.restart();
    assert_eq!(register(&node, "long"), 2);

    node.kill();
    shell(&node, "mv data old; mv copy data");
    node.restart();
    assert_skips_once(&mut node);
}

#[test]
fn ids_skip_after_the_copies_of_a_stopped_cluster_are_put_back() {
    let whole = "mv data old; cp -a backup data";
    // As rsync does, which leaves the files that have not changed.
    let changed = "mv data old; cp -a backup data; mv old/meta.properties data";

    for (nodes, put_back) in [(1, whole), (3, whole), (1, changed)] {
        let mut cluster = Cluster::of(nodes, REGISTRY);
        let restart_after = |cluster: &mut Cluster, script: &str| {
            cluster.nodes.iter().for_each(Node::terminate);
            cluster.nodes.iter_mut().for_each(|node| assert!(node.ended().success()));
            cluster.nodes.iter().for_each(|node| shell(node, script));
            cluster.nodes.iter_mut().for_each(Node::start);
            cluster.nodes.iter().for_each(Node::await_listening);
        };
        assert_eq!(register(cluster.node(1), "int"), 1);

        restart_after(&mut cluster, "cp -a data backup");
        assert_eq!(register(cluster.node(1), "long"), 2);

        restart_after(&mut cluster, put_back);
        let id = register(cluster.node(1), "string");
        assert!(id > 10_000, "{id}");

        restart_after(&mut cluster, "true");
        assert_eq!(register(cluster.node(1), "bytes"), id + 1);
    }
}

/// The placeholder and the counter of the skip take the offsets of that schema.
#[test]
fn the_backup_reports_the_one_schema_that_a_file_copy_lacks() {
    assert_backup_reports_loss(&["long"], &[]);
}

/// The new schema has the offsets and the leader epoch of the last one in the backup.
#[test]
fn the_backup_reports_lost_schemas_after_the_log_has_grown_again() {
    assert_backup_reports_loss(&["long", "float"], &["double"]);
}

fn assert_backup_reports_loss(lost: &[&str], added: &[&str]) {
    let bucket = Bucket::new();
    let settings = bucket.settings().replace("vltava.http.listener", "vltava.registry.listener");
    let mut node = Node::alone(&format!("{settings}vltava.remote.storage.backup.age.ms=3600000\n"));
    let run = |node: &Node, line: &str| eventually(line, || healing::tool(node, line).is_ok());

    node.create("t", 1);
    register(&node, "int");
    run(&node, "backup now");
    node.kill();
    shell(&node, "cp -a data copy");
    node.restart();
    for name in lost {
        register(&node, name);
    }
    run(&node, "backup now");

    node.kill();
    shell(&node, "mv data old; mv copy data");
    node.restart();
    node.await_log("New schema ids skip ahead");
    for name in added {
        register(&node, name);
    }
    run(&node, "bucket claim");
    run(&node, "backup now");
    let output = healing::tool(&node, "backup status").unwrap_or_else(|output| output);
    assert!(output.contains("the log of _schemas-0 has lost records"), "{output}");
}

#[test]
fn ids_skip_after_scrub_has_skipped_the_last_schema() {
    let mut node = Node::alone(REGISTRY);
    assert_eq!([register(&node, "int"), register(&node, "long")], [1, 2]);
    node.stop();

    let segment = node.data.join("_schemas-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let in_last_batch = bytes.len() - 20;
    bytes[in_last_batch] ^= 1;
    fs::write(&segment, bytes).unwrap();

    node.restart();
    tool(&node, "scrub", 1, &["Result: corrupt"]);
    tool(&node, "scrub --skip --topic _schemas --partition 0 --execute", 0, &["offsets 2 to 3"]);
    assert_skips_once(&mut node);
}
