//! Copies that differ from their source although all offsets match, and what a source does not show.

use std::fs;

use rdkafka::{
    message::Message as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use super::{
    assert_line, await_same_ends, clusters, done, producer, refused, run, send, start_mirror,
    topic_id,
};
use crate::harness::{Cluster, Node, WAIT_TIMEOUT, eventually, read, requests};
use crate::healing::hold::{back_up_metadata, recover_from_backup};

#[test]
fn inherited_configs_come_from_the_brokers_that_hold_the_topic() {
    let clusters = clusters(2, 1, "");
    let (source, copy) = (clusters.node(1), clusters.node(3));
    for (id, ms) in [(1, "-1"), (2, "86400000")] {
        let (node, name) = (clusters.node(id), id.to_string());
        let set = node.alter((requests::BROKER, &name), &[("log.retention.ms", Some(ms))]);
        assert_eq!(set.error_message, None);
        let shown = || done(node, &format!("configs --describe --broker {id}"));
        eventually("the default applies", || shown().contains("log.retention.ms"));
    }
    for (topic, replicas) in [("one", &[1][..]), ("two", &[2]), ("both", &[2, 1])] {
        source.make(&requests::place(topic, &[replicas]));
    }
    start_mirror(source, copy, "both");
    let output = refused(copy, "promote --quiet 1");
    let differences: Vec<_> = output.lines().filter(|line| line.starts_with("differs:")).collect();
    let expected = "differs: topic both: retention.ms is -1 here and -1 (broker 1) or 86400000 \
        (broker 2) at the source";
    assert_eq!(differences, [expected]);
    assert_line(&output, "note: ", "replication factor is 1 here and 2 at the source (both)");
    for (topic, ms) in [("one", "-1"), ("two", "86400000"), ("both", "-1")] {
        let shown = done(copy, &format!("configs --describe --topic {topic}"));
        assert!(shown.contains(&format!(" retention.ms={ms} ")), "{shown}");
    }
}

fn put(producer: &BaseProducer, key: &str, value: Option<&str>) {
    let record = BaseRecord { payload: value, ..BaseRecord::<str, str>::to("t").key(key) };
    producer.send(record).map_err(|(e, _)| e).unwrap();
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// The keys that a `read_committed` consumer gets, but for those of the filler.
fn keys(node: &Node) -> Vec<String> {
    let key = |key: Option<&[u8]>| String::from_utf8_lossy(key.unwrap()).into_owned();
    let all = read(node.client(), "t", 1, 0);
    all.iter().map(|record| key(record.key())).filter(|key| key != "filler").collect()
}

/// A compacted topic whose copy was stopped until the source had dropped the tombstone of the key
/// `erased`, and the marker that aborted the key `aborted`.
fn copy_that_missed_a_compaction() -> Cluster {
    let settings = "log.cleaner.backoff.ms=50\nvltava.http.listener=127.0.0.1:HTTP\n";
    let mut clusters = clusters(1, 1, settings);
    let (source, copy) = (clusters.node(1), clusters.node(2));
    let configs = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "200"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    source.make(&requests::with(requests::create("t", 1, 1), &configs));
    let plain: BaseProducer = source.client().create().unwrap();
    let txn: BaseProducer = source.client().set("transactional.id", "x").create().unwrap();
    put(&plain, "erased", Some("v"));
    txn.init_transactions(WAIT_TIMEOUT).unwrap();
    txn.begin_transaction().unwrap();
    put(&txn, "aborted", Some("v"));
    start_mirror(source, copy, "t");
    let mut uncommitted = copy.client();
    uncommitted.set("isolation.level", "read_uncommitted");
    read(uncommitted, "t", 1, 2);

    clusters.node_mut(2).stop();
    txn.abort_transaction(WAIT_TIMEOUT).unwrap();
    txn.begin_transaction().unwrap();
    put(&txn, "committed", Some("v"));
    txn.commit_transaction(WAIT_TIMEOUT).unwrap();
    // Markers are kept for one pass longer than tombstones, so this one goes after them.
    for key in ["erased", "later"] {
        put(&plain, key, None);
        eventually("the tombstone is removed", || {
            put(&plain, "filler", Some("v"));
            keys(clusters.node(1)) == ["committed"]
        });
    }
    clusters.node_mut(2).restart();
    await_same_ends(clusters.node(1), clusters.node(2));
    clusters
}

#[test]
fn a_copy_that_missed_a_compaction_is_not_promoted_until_it_is_copied_again() {
    let clusters = copy_that_missed_a_compaction();
    let (source, copy) = (clusters.node(1), clusters.node(2));
    assert_eq!(keys(copy), ["erased", "aborted", "committed"]);
    assert_line(&refused(copy, "promote --quiet 1"), "differs: ", "t-0 has other records");
    let status = super::status(copy);
    assert!(status.lines().any(|line| line.split_whitespace().eq(["t", "1", "-"])), "{status}");
    for output in [status, run(copy, "doctor").0] {
        assert!(output.contains("topic t may keep deleted keys"), "{output}");
    }
    eventually("the metric shows it", || {
        let (_, page) = copy.get("/metrics", "*/*").unwrap();
        page.contains("vltava_mirror_topic_stale{topic=\"t\"} 1")
    });

    done(copy, "topics --delete --topic t");
    eventually("it is created again", || {
        let (configs, exists) = run(copy, "configs --describe --topic t");
        exists && configs.contains("vltava.mirror.origin") && !configs.contains("=stale")
    });
    await_same_ends(source, copy);
    assert!(done(copy, "mirror promote --quiet 1 --compare-records").contains("Done"));
    assert_eq!(keys(copy), ["committed"]);
    assert!(!done(copy, "configs --describe --topic t").contains("vltava.mirror"));
}

#[test]
fn failover_names_a_copy_that_missed_a_compaction() {
    let mut clusters = copy_that_missed_a_compaction();
    clusters.node_mut(1).kill();
    let output = done(clusters.node(2), "mirror failover");
    assert_line(&output, "differs: ", "topic t may keep deleted keys and aborted records");
    assert!(!output.contains("Done"), "{output}");
}

#[test]
fn what_the_source_filters_is_reported() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let settings = format!(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\ndelegation.token.secret.key=secret\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,\
         SAFE:SASL_PLAINTEXT\nlistener.name.safe.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.safe.plain.sasl.jaas.config={MODULE} user_mirror=\"word\";\n\
         listeners=PLAINTEXT://OPEN,CONTROLLER://QUORUM,SAFE://localhost:HTTP\n"
    );
    let clusters = clusters(1, 1, &settings);
    let (source, copy) = (clusters.node(1), clusters.node(2));
    _ = ["t", "secret"].map(|topic| source.create(topic, 1));
    let allow = "acls --add --allow-principal User:mirror --operation Describe --operation \
        DescribeConfigs";
    done(source, &format!("{allow} --cluster"));
    done(source, &format!("{allow} --operation Read --topic t"));
    let file = copy.dir.join("source.properties");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={MODULE} username=mirror password=word;\n"
    );
    fs::write(&file, login).unwrap();
    let options = format!("--source localhost:{} --source-config {}", source.http, file.display());
    done(copy, &format!("mirror create {options}"));
    eventually("the topic is created", || topic_id(copy, "t").is_some());
    let output = refused(copy, "promote --quiet 1");
    assert_line(&output, "differs: ", "topic secret is not mirrored");
    assert_line(&output, "not compared: ", "delegation tokens");

    // A failover cannot query the source, so the mirror must have found it out before.
    let hidden = "not copied: topics secret";
    eventually("status names it", || super::status(copy).contains(hidden));
    assert!(run(copy, "doctor").0.contains(hidden));
    let (output, _) = run(copy, "mirror failover");
    assert_line(&output, "differs: ", hidden);
    assert!(!output.contains("Done"), "{output}");
}

#[test]
fn the_hold_and_the_deleted_topics_of_the_source_are_reported() {
    let clusters = clusters(1, 1, "vltava.topic.undelete.ms=3600000\n");
    let (source, copy) = (clusters.node(1), clusters.node(2));
    _ = ["t", "gone"].map(|topic| source.make(&requests::create(topic, 1, 1)));
    done(source, "topics --delete --topic gone");
    let hold = source.alter((requests::BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    assert_eq!(hold.error_message, None);
    start_mirror(source, copy, "t");
    let output = refused(copy, "promote --quiet 1");
    assert_line(&output, "differs: ", "vltava.deletion.hold is true at the source");
    assert_line(&output, "note: ", "only at the source: gone");
}

#[test]
fn a_recovery_from_metadata_before_the_promotion_does_not_resume_the_mirror() {
    let mut clusters = clusters(1, 1, "metadata.log.dir=DIR/meta\n");
    let write = |node: &Node, key| put(&node.client().create().unwrap(), key, Some("v"));
    clusters.node(1).make(&requests::create("t", 1, 1));
    write(clusters.node(1), "copied");
    start_mirror(clusters.node(1), clusters.node(2), "t");
    back_up_metadata(clusters.node_mut(2));
    done(clusters.node(2), "mirror promote --quiet 1");
    write(clusters.node(2), "promoted");
    recover_from_backup(clusters.node_mut(2));
    write(clusters.node(2), "recovered");
    assert_eq!(keys(clusters.node(2)), ["copied", "promoted", "recovered"]);
}

#[test]
fn a_failover_says_that_it_has_not_compared_the_records() {
    let clusters = clusters(1, 1, "");
    clusters.node(1).make(&requests::create("t", 1, 1));
    start_mirror(clusters.node(1), clusters.node(2), "t");
    let output = done(clusters.node(2), "mirror failover");
    assert!(output.contains("Records were not compared"), "{output}");
}

#[test]
fn status_and_failover_name_a_topic_that_is_not_mirrored() {
    let clusters = clusters(1, 1, "");
    let (source, copy) = (clusters.node(1), clusters.node(2));
    source.make(&requests::create("t", 1, 1));
    copy.make(&requests::create("taken", 1, 1));
    start_mirror(source, copy, "t");
    source.make(&requests::create("taken", 1, 1));
    let note = "topic taken is not mirrored";
    eventually("status names it", || super::status(copy).contains(note));
    let output = done(copy, "mirror failover");
    assert!(output.contains("whole topics are missing") && output.contains(note), "{output}");
}

#[test]
fn promote_does_not_turn_schema_validation_off() {
    const KEY: &str = "confluent.value.schema.validation";
    let clusters = clusters(1, 1, "");
    let (source, copy) = (clusters.node(1), clusters.node(2));
    source.make(&requests::with(requests::create("t", 1, 1), &[(KEY, "true")]));
    start_mirror(source, copy, "t");

    assert_line(&refused(copy, "promote --quiet 1"), "differs: ", KEY);

    assert_eq!(copy.alter((requests::TOPIC, "t"), &[(KEY, Some("true"))]).error_message, None);
    done(copy, "mirror promote --quiet 1");
}

#[test]
fn the_way_back_names_a_topic_that_the_mirror_has_never_seen() {
    let mut clusters = clusters(1, 1, "");
    clusters.node(1).create("t", 3);
    start_mirror(clusters.node(1), clusters.node(2), "t");
    clusters.node_mut(2).stop();
    clusters.node(1).create("late", 3);
    clusters.node(1).create("same", 3);
    send(&producer(clusters.node(1)), "late", 2);
    send(&producer(clusters.node(1)), "same", 1);

    clusters.node_mut(1).stop();
    clusters.node_mut(2).restart();
    done(clusters.node(2), "mirror failover");
    let unknown = refused(clusters.node(2), "status --output json");
    assert_line(&unknown, "{\"incomplete\"", "\"lacksRecords\":null");
    assert_line(&done(clusters.node(2), "mirror delete"), "Warning: ", "was not checked");

    // An application of the new cluster takes the name of the second topic.
    clusters.node(2).create("same", 3);
    clusters.node_mut(1).restart();

    let copy = clusters.node(2);
    let places = "late-0 from offset 0, late-1 from offset 0, same-0 from offset 0";
    eventually("status names it", || refused(copy, "status").contains(places));
    assert_line(&refused(copy, "status --output json"), "{", "\"lacksRecords\":true");
    assert_line(&done(copy, "mirror delete"), "Warning: ", places);
    assert_line(&done(copy, "mirror delete --execute"), "Warning: ", places);
}
