//! A source that has lost its data or its metadata, what guards the copy's topics, and the way back.

use std::{fs, path::Path, process::Command};

use rdkafka::{
    message::{Header, Headers as _, Message as _, OwnedHeaders, OwnedMessage},
    producer::{BaseRecord, Producer as _},
};

use super::{
    assert_line, await_same_ends, clusters, done, places, producer, refused, run, send,
    start_mirror, topic_id,
};
use crate::{
    harness::{CLUSTER_ID, Cluster, Node, WAIT_TIMEOUT, eventually, read, requests},
    healing::hold::{back_up_metadata, recover_from_backup},
};

const OTHER_ID: &str = "AAAAAAAAAAAAAAAAAAAADA";
const PIN: &str = "vltava.mirror.source.cluster.id";
const PROTECTED: &str = "vltava.policy.topic.protected";
const SECURED: &str = "\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\n";

fn set_for_cluster(node: &Node, key: &str, value: Option<&str>) {
    assert_eq!(node.alter((requests::BROKER, ""), &[(key, value)]).error_message, None);
}

fn cluster_configs(node: &Node) -> String {
    done(node, "configs --describe --entity-type brokers --entity-default")
}

fn set_quota(node: &Node, user: &str) {
    let entity = format!("--entity-type users --entity-name {user}");
    done(node, &format!("configs --alter {entity} --add-config producer_byte_rate=1000000"));
}

fn has_quota(node: &Node, user: &str) -> bool {
    done(node, "configs --describe --entity-type users").contains(user)
}

/// Whether the ACL, the quota and the policy of [`mirror_with_guards`] are there.
fn guards(node: &Node) -> [bool; 3] {
    let has_acl = done(node, "acls --list").contains("User:bob");
    [has_acl, has_quota(node, "bob"), cluster_configs(node).contains(PROTECTED)]
}

/// Mirrors a topic `t` of 30 records with an ACL, a quota and a policy.
fn mirror_with_guards(clusters: &Cluster) {
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("t", 3);
    send(&producer(source), "t", 30);
    done(source, "acls --add --allow-principal User:bob --operation Read --topic t");
    set_quota(source, "bob");
    set_for_cluster(source, PROTECTED, Some("t"));

    start_mirror(source, copy, "t");
    eventually("all is copied", || guards(copy) == [true; 3]);
    await_same_ends(source, copy);
}

/// Starts `node` empty, with its old directory kept as `lost-data`.
fn format_again(node: &mut Node, cluster_id: &str) {
    node.kill();
    node.lose("data");
    node.format(cluster_id, &[]);
    node.restart();
    eventually("it serves", || node.metadata().is_some_and(|m| !m.brokers.is_empty()));
}

/// Waits until the mirror has gone through the source's ACLs, quotas and policies.
fn await_pass(source: &Node, copy: &Node) {
    for user in ["first", "second"] {
        set_quota(source, user);
        eventually("a new quota is copied", || has_quota(copy, user));
    }
}

#[test]
fn another_cluster_at_the_address_stops_the_mirror() {
    let mut clusters = clusters(1, 1, SECURED);
    mirror_with_guards(&clusters);
    format_again(clusters.node_mut(1), OTHER_ID);
    let [other, copy] = [1, 2].map(|id| clusters.node(id));
    _ = ["t", "new"].map(|topic| other.create(topic, 1));

    let cause = format!("its cluster id is {OTHER_ID}, and the mirror is of {CLUSTER_ID}");
    eventually("status says so", || super::status(copy).contains(&cause));
    let status = super::status(copy);
    assert!(status.contains(": stopped") && !status.contains("delete it"), "{status}");
    let output = refused(copy, "promote --quiet 1 --accept-differences --fence");
    assert!(output.contains(&cause), "{output}");
    assert!(!done(other, "configs --describe --topic t").contains("max.message.bytes=78"));

    assert_line(&done(copy, "mirror failover"), "stopped: ", &cause);
    assert_eq!(guards(copy), [true; 3]);
    assert_eq!(topic_id(copy, "new"), None);
    assert_eq!(places(copy.client(), "t", 30).len(), 30);
}

#[test]
fn a_mirror_without_a_pinned_id_takes_that_of_the_cluster_with_its_topics() {
    let mut clusters = clusters(1, 1, "");
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("t", 1);
    start_mirror(source, copy, "t");
    set_for_cluster(copy, PIN, None);
    eventually("it is pinned", || cluster_configs(copy).contains(PIN));

    // As an upgrade from 0.4.0 after the source was replaced.
    clusters.node_mut(1).kill();
    set_for_cluster(clusters.node(2), PIN, None);
    clusters.node_mut(2).stop();
    clusters.node_mut(1).restart();
    format_again(clusters.node_mut(1), OTHER_ID);
    clusters.node_mut(2).restart();
    let copy = clusters.node(2);
    eventually("status says so", || {
        run(copy, "mirror status").0.contains("it has none of the mirror topics")
    });
    assert!(!cluster_configs(copy).contains(PIN));
}

#[test]
fn a_source_that_is_formatted_with_its_old_id_deletes_nothing() {
    let mut clusters = clusters(1, 1, SECURED);
    mirror_with_guards(&clusters);
    format_again(clusters.node_mut(1), CLUSTER_ID);
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("t", 1);

    await_pass(source, copy);
    assert_eq!(guards(copy), [true; 3]);
    let status = super::status(copy);
    assert!(status.contains("may be the last copy") && !status.contains("delete it"), "{status}");
}

#[test]
fn a_source_that_is_recovered_without_its_metadata_deletes_nothing() {
    let mut clusters = clusters(1, 1, &format!("{SECURED}metadata.log.dir=DIR/meta\n"));
    back_up_metadata(clusters.node_mut(1));
    mirror_with_guards(&clusters);
    recover_from_backup(clusters.node_mut(1));
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    assert_eq!(guards(source), [false; 3]);

    await_pass(source, copy);
    assert_eq!(guards(copy), [true; 3]);
}

#[test]
fn an_old_log_with_the_topics_id_gives_way_to_the_new_copy() {
    let mut clusters = clusters(1, 1, "");
    let source = clusters.node(1);
    source.create("t", 3);
    send(&producer(source), "t", 30);

    // As on a broker that was down while its only topic was deleted.
    let old = source.data.join("t-0");
    let copy = clusters.node_mut(2);
    copy.stop();
    assert!(Command::new("cp").arg("-r").arg(old).arg(&copy.data).status().unwrap().success());
    copy.restart();
    copy.await_log("Leaving all local partitions untouched");

    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    start_mirror(source, copy, "t");
    await_same_ends(source, copy);
    assert_eq!(places(copy.client(), "t", 30).len(), 30);
}

#[test]
fn policies_and_the_undelete_time_are_carried_over() {
    let clusters = clusters(1, 1, "");
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    _ = ["t", "other"].map(|topic| source.create(topic, 1));
    set_for_cluster(source, PROTECTED, Some("t"));
    set_for_cluster(source, "vltava.topic.undelete.ms", Some("3600000"));
    set_for_cluster(copy, PROTECTED, Some("own"));
    start_mirror(source, copy, "t");

    let output = refused(copy, "promote --quiet 1");
    assert_line(&output, "differs: ", "protected is own here and t at the source");
    set_for_cluster(copy, PROTECTED, None);
    assert!(done(copy, "mirror promote --quiet 1").contains("Done"));

    let (output, is_deleted) = run(copy, "topics --delete --topic t");
    assert!(!is_deleted && output.contains(PROTECTED), "{output}");
    done(copy, "topics --delete --topic other");
    assert!(cluster_configs(copy).contains("vltava.topic.undelete.ms=3600000"));
}

/// Registers a schema of one field under `subject`, and returns the tool's output.
fn register(node: &Node, subject: &str) -> String {
    let file = node.dir.join("schema.avsc");
    let fields = format!(r#"[{{"name":"{subject}_id","type":"int"}}]"#);
    fs::write(&file, format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#)).unwrap();
    let url = format!("http://127.0.0.1:{}", node.http);
    let line = format!("schemas --url {url} register {subject} {}", file.display());
    let mut output = None;
    eventually("it is registered", || {
        output = crate::healing::vltava(&line).ok();
        output.is_some()
    });
    output.unwrap()
}

#[test]
fn schema_ids_keep_their_meaning_after_a_mirror_of_selected_topics() {
    let clusters = clusters(1, 1, "vltava.registry.listener=127.0.0.1:HTTP\n");
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    _ = ["orders", "stays"].map(|topic| source.create(topic, 1));
    register(source, "order");
    let create = format!("mirror create --topics orders --source {}", source.address());

    done(copy, &format!("{create} --without-schemas"));
    let cause = "topic _schemas is not mirrored, so the schema registry here would give the ids";
    assert_line(&refused(copy, "promote --quiet 1"), "differs: ", cause);
    assert!(super::status(copy).contains(cause));
    done(copy, "mirror delete --execute");

    done(copy, &create);
    assert!(done(copy, "mirror promote --quiet 1 --fence").contains("Done"));
    register(copy, "user");
    let (_, first) = copy.get("/schemas/ids/1", "application/json").unwrap();
    assert!(first.contains("order_id"), "{first}");
    // The fence has left the source's registry alone.
    register(source, "late");
}

#[test]
fn schema_ids_are_not_given_again_after_a_failover_without_the_registrys_topic() {
    let clusters = clusters(1, 1, "vltava.registry.listener=127.0.0.1:HTTP\n");
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("orders", 1);
    register(source, "order");
    done(
        copy,
        &format!("mirror create --topics orders --without-schemas --source {}", source.address()),
    );
    let cause = "topic _schemas is not mirrored";
    eventually("status names it", || super::status(copy).contains(cause));

    assert_line(&run(copy, "mirror failover").0, "differs: ", cause);
    register(copy, "user");
    let (_, first) = copy.get("/subjects/user/versions/1", "application/json").unwrap();
    let first: serde_json::Value = serde_json::from_str(&first).unwrap();
    assert!(first["id"].as_i64() > Some(1_000_000), "{first}");
}

/// Writes a binary value, an empty one and a tombstone to `orders-0`, each with headers.
fn send_binary(node: &Node) {
    let binary: &[u8] = b"\0\0\0\0\x01\xff\n\t";
    let producer = producer(node);
    for payload in [Some(binary), Some(&binary[..0]), None] {
        let headers = OwnedHeaders::new()
            .insert(Header { key: "trace", value: Some(binary) })
            .insert(Header { key: "trace", value: payload });
        let record =
            BaseRecord::<[u8], [u8]>::to("orders").partition(0).key(binary).headers(headers);
        producer.send(BaseRecord { payload, ..record }).map_err(|(e, _)| e).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// All but the offsets of the three records of `orders-0` from `offset` on.
fn contents(node: &Node, offset: usize) -> Vec<String> {
    let describe = |record: &OwnedMessage| {
        let headers: Vec<_> = record.headers().unwrap().iter().map(|h| (h.key, h.value)).collect();
        format!("{:?}", (record.timestamp(), record.key(), record.payload(), headers))
    };
    read(node.client(), "orders", 1, offset + 3)[offset..].iter().map(describe).collect()
}

#[test]
fn the_way_back_of_the_manual_saves_the_records_that_were_never_mirrored() {
    let mut clusters = clusters(1, 1, "");
    let [old, new] = [1, 2].map(|id| clusters.node(id));
    old.create("orders", 3);
    send(&producer(old), "orders", 30);
    start_mirror(old, new, "orders");
    assert_eq!(places(new.client(), "orders", 30).len(), 30);
    done(new, "mirror failover");
    send_binary(old);
    send(&producer(new), "orders", 6);

    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/mirror.md");
    let manual = fs::read_to_string(manual).unwrap();
    let section = manual.split_once("## The way back").unwrap().1.split("\n## ").next().unwrap();
    let lines = section.lines().filter_map(|line| line.trim().strip_prefix("vltava "));
    let lines: Vec<_> = lines
        .map(|line| line.replace("old1:9092", &old.address()).replace("new:9092", &new.address()))
        .collect();
    let dir = old.dir.clone();
    let follow = |line: &str| {
        let line = format!("2>&1 {} {line}", env!("CARGO_BIN_EXE_vltava"));
        let output = Command::new("sh").args(["-c", &line]).current_dir(&dir).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let [status, save, replay, end_watch, create] = &lines[..] else { panic!("{lines:?}") };

    eventually("they are named", || follow(status).contains("orders-0 from offset 10"));
    follow(save);
    let message = follow(replay);
    assert!(message.contains("Wrote 3 records"), "{message}");
    assert_eq!(contents(new, 12), contents(old, 10));

    assert!(follow(end_watch).contains("no longer watched"));
    format_again(clusters.node_mut(1), OTHER_ID);
    assert!(follow(create).contains("Started"));
    let [old, new] = [1, 2].map(|id| clusters.node(id));
    eventually("the topic is created", || topic_id(old, "orders").is_some());
    assert_eq!(read(old.client(), "orders", 3, 39).len(), 39);
    assert_eq!(contents(old, 12), contents(new, 12));
}

#[test]
fn a_cluster_that_producers_have_used_becomes_a_mirror_only_on_request() {
    let clusters = clusters(1, 1, "");
    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("orders", 1);
    copy.create("own", 3);
    send(&producer(copy), "own", 3);
    let create = format!("create --source {}", source.address());

    let output = refused(copy, &create);

    assert!(output.contains("producers have written to own"), "{output}");
    done(copy, &format!("mirror {create} --allow-used-cluster"));
}
