//! A cluster that is copied to another one while it is used, and the switch to the copy: as planned,
//! and without the source.

mod degraded;
mod replaced;
mod verdicts;

use std::{
    fs,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    message::{Message as _, OwnedMessage},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use vltava_app::{
    base::{ErrorCode, Uuid},
    testing::batches::Batch,
    wire::api::{
        offsets::{DescribeProducersRequest, DescribeProducersTopic},
        txn::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    },
};

use crate::harness::{
    CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, authority::Authority, eventually, read,
    requests,
};

/// The id of the cluster that is a copy; the source has the usual one.
const COPY_ID: &str = "AAAAAAAAAAAAAAAAAAAACA";

/// Two clusters: so many nodes are the source, and the others become a copy. Each node has all replicas
/// of its cluster.
fn clusters(sources: usize, copies: usize, more: &str) -> Cluster {
    let mut all = Cluster::unformatted(&vec![Roles::Both; sources + copies]);
    for own in [0..sources, sources..sources + copies] {
        let nodes = &all.nodes[own.clone()];
        let voters = nodes.iter().map(|n| format!("{}@{}", n.id, n.controller_address()));
        let voters = voters.collect::<Vec<_>>().join(",");
        let replicas = nodes.len();
        let mut settings =
            format!("controller.quorum.voters={voters}\ndefault.replication.factor={replicas}\n");
        for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            settings += &format!("{topic}.replication.factor={replicas}\n");
        }
        for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
            settings += &format!("{topic}.min.isr=1\n");
        }
        let settings = all.settings(&settings) + more;
        for node in &mut all.nodes[own.clone()] {
            let settings = settings.replace("OPEN", &node.address());
            node.configure(&settings.replace("QUORUM", &node.controller_address()));
            node.format(if own.start == 0 { CLUSTER_ID } else { COPY_ID }, &[]);
            node.start();
        }
        eventually("all brokers are there", || {
            let whole = |n: &Node| n.metadata().is_some_and(|m| m.brokers.len() == replicas);
            all.nodes[own.clone()].iter().all(whole)
        });
    }
    all
}

/// Standard output and error of a command run against `node`, and whether it succeeded.
fn run(node: &Node, args: &str) -> (String, bool) {
    let built = || env!("CARGO_BIN_EXE_vltava").into();
    let mut command = Command::new(std::env::var_os("TESTED_BINARY").unwrap_or_else(built));
    command.args(args.split_whitespace()).args(["--bootstrap-server", &node.address()]);
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8(text).unwrap(), output.status.success())
}

/// What it says when it does it.
fn done(node: &Node, args: &str) -> String {
    let (text, done) = run(node, args);
    assert!(done, "{args}: {text}");
    text
}

/// What `vltava mirror` says when it refuses.
fn refused(node: &Node, args: &str) -> String {
    let (text, done) = run(node, &format!("mirror {args}"));
    assert!(!done, "{args}: {text}");
    text
}

/// The output of `mirror status`, which fails exactly if it lacks something, such as a new lag.
fn status(copy: &Node) -> String {
    let (text, is_success) = run(copy, "mirror status");
    assert_eq!(is_success, !text.contains("the result is incomplete"), "{text}");
    text
}

/// Whether all records of a topic with three partitions are there, as the mirror sees it.
fn is_whole(copy: &Node, topic: &str) -> bool {
    let output = status(copy);
    output.lines().any(|l| l.split_whitespace().eq([topic, "3", "0"]))
}

fn producer(node: &Node) -> BaseProducer {
    node.client().set("enable.idempotence", "true").create().unwrap()
}

/// Sends `n` records, one to each partition of three in turn.
fn send(producer: &BaseProducer, topic: &str, n: i32) {
    for i in 0..n {
        let value = i.to_string();
        let record = BaseRecord::<str, str>::to(topic).partition(i % 3).payload(&value);
        producer.send(record).map_err(|(e, _)| e).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// Where records are, and what they say.
fn places(client: ClientConfig, topic: &str, count: usize) -> Vec<(i32, i64, Vec<u8>)> {
    let place = |r: OwnedMessage| (r.partition(), r.offset(), r.payload().unwrap().to_vec());
    let mut places: Vec<_> = read(client, topic, 3, count).into_iter().map(place).collect();
    places.sort();
    places
}

/// The bytes of a partition's first segment. A node that runs has space set aside behind them.
fn segment(node: &Node, partition: &str) -> Vec<u8> {
    fs::read(node.data.join(partition).join("00000000000000000000.log")).unwrap()
}

fn consumer(node: &Node, group: &str) -> BaseConsumer {
    node.client().set("group.id", group).set("enable.auto.commit", "false").create().unwrap()
}

fn at(topic: &str, partition: i32, offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, partition, Offset::Offset(offset)).unwrap();
    list
}

fn committed(node: &Node, group: &str, topic: &str, partition: i32) -> Offset {
    let requested = at(topic, partition, 0);
    let known = consumer(node, group).committed_offsets(requested, WAIT_TIMEOUT).unwrap();
    known.elements()[0].offset()
}

/// The error that a producer gets from partition 0.
fn rejection(node: &Node, topic: &str) -> ErrorCode {
    let response = node.call(&requests::produce(topic, &Batch::default(), None), 9);
    response.responses[0].partition_responses[0].error_code
}

fn topic_id(node: &Node, topic: &str) -> Option<Uuid> {
    let topics = node.metadata()?.topics;
    Some(topics.into_iter().find(|t| t.name.as_deref() == Some(topic))?.topic_id)
}

fn start_mirror(source: &Node, copy: &Node, topic: &str) {
    done(copy, &format!("mirror create --source {}", source.address()));
    eventually("the topic is created", || topic_id(copy, topic).is_some());
}

fn await_same_ends(source: &Node, copy: &Node) {
    let ends = |node| run(node, "get-offsets --topic t").0;
    eventually("the copy has caught up", || ends(copy) == ends(source));
}

#[track_caller]
fn assert_line(output: &str, prefix: &str, part: &str) {
    assert!(output.lines().any(|line| line.starts_with(prefix) && line.contains(part)), "{output}");
}

/// Adds `settings` to the file of a stopped node.
fn append_settings(node: &Node, settings: &str) {
    let text = fs::read_to_string(node.config()).unwrap();
    fs::write(node.config(), format!("{text}\n{settings}")).unwrap();
}

#[test]
fn a_cluster_is_copied_and_promoted() {
    let mut clusters = clusters(1, 3, "");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    let settings = [("retention.ms", "3600001")];
    source.make(&requests::with(requests::create("orders", 3, 1), &settings));
    let client = producer(source);
    send(&client, "orders", 300);
    let group = consumer(source, "billing");
    group.commit(&at("orders", 1, 42), CommitMode::Sync).unwrap();

    let output = refused(copy, &format!("create --source {}", copy.address()));
    assert!(output.contains("is this cluster itself"), "{output}");
    let output = refused(copy, "create --source 127.0.0.1:1");
    assert!(output.contains("127.0.0.1:1") && output.contains("--source-config"), "{output}");
    copy.create("orders", 1);
    let create = format!("create --source {}", source.address());
    let output = refused(copy, &create);
    assert!(output.contains("orders") && output.contains("with different data"), "{output}");
    done(copy, "topics --delete --topic orders");
    assert!(refused(copy, "status").contains("is not a mirror"));
    done(copy, &format!("mirror {create}"));
    assert!(refused(copy, &create).contains("already exists: see vltava mirror status"));

    let first = places(source.client(), "orders", 300);
    eventually("the topic is copied", || topic_id(copy, "orders").is_some());
    assert_eq!(places(copy.client(), "orders", 300), first);
    assert_eq!(topic_id(copy, "orders"), topic_id(source, "orders"));
    let codes: Vec<_> = clusters.nodes[1..].iter().map(|n| rejection(n, "orders")).collect();
    assert!(codes.contains(&ErrorCode::PolicyViolation), "{codes:?}");
    eventually("offsets of groups are copied", || {
        committed(copy, "billing", "orders", 1) == Offset::Offset(42)
    });
    eventually("settings are copied", || {
        done(copy, "topics --describe --topic orders").contains("retention.ms=3600001")
    });

    // Others go on where a leader that is killed was, and it does so itself when it is back.
    clusters.nodes[1].kill();
    send(&client, "orders", 30);
    let all = places(clusters.nodes[0].client(), "orders", 330);
    assert_eq!(places(clusters.nodes[2].client(), "orders", 330), all);
    clusters.nodes[0].kill_and_restart();
    send(&client, "orders", 30);
    clusters.nodes[1].restart();
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    let all = places(source.client(), "orders", 360);
    assert_eq!(places(copy.client(), "orders", 360), all);
    eventually("nothing is missing", || is_whole(copy, "orders"));

    // It waits for producers that still write.
    let stop = AtomicBool::new(false);
    let output = thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Relaxed) {
                send(&client, "orders", 3);
            }
        });
        let output = refused(copy, "promote --timeout 3");
        stop.store(true, Relaxed);
        output
    });
    assert!(output.contains("producers still write to orders-"), "{output}");
    group.commit(&at("orders", 1, 50), CommitMode::Sync).unwrap();
    done(copy, "mirror promote --quiet 1");
    assert_eq!(committed(copy, "billing", "orders", 1), Offset::Offset(50));
    assert!(refused(copy, "status").contains("is not a mirror"));
    for action in ["promote", "failover"] {
        assert!(refused(copy, action).contains("an earlier command has switched over"));
    }
    // Producers and consumers go on here.
    let all = places(source.client(), "orders", 360);
    send(&producer(copy), "orders", 30);
    let more = places(copy.client(), "orders", all.len() + 30);
    assert_eq!(more.len(), all.len() + 30);
    assert!(all.iter().all(|place| more.contains(place)));
    clusters.nodes.iter().for_each(Node::terminate);
    for node in &mut clusters.nodes {
        node.ended();
    }
    for partition in ["orders-0", "orders-1", "orders-2"] {
        let old = segment(&clusters.nodes[0], partition);
        for node in &clusters.nodes[1..] {
            let new = segment(node, partition);
            let same = new.starts_with(&old) && new.len() > old.len();
            assert!(same, "{partition} is the same on node {}, and more", node.id);
        }
    }
}

#[test]
fn a_copy_takes_over_when_its_source_is_gone() {
    let mut clusters = clusters(1, 1, "");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("t", 3);
    send(&producer(source), "t", 30);
    let transactional: BaseProducer =
        source.client().set("transactional.id", "x").create().unwrap();
    transactional.init_transactions(WAIT_TIMEOUT).unwrap();
    transactional.begin_transaction().unwrap();
    send(&transactional, "t", 3);
    done(copy, &format!("mirror create --source {}", source.address()));
    eventually("all is copied", || is_whole(copy, "t"));
    let output = refused(copy, "promote --timeout 1");
    assert!(output.contains("a transaction is open in t-"), "{output}");

    clusters.nodes[0].kill();
    let copy = &clusters.nodes[1];
    done(copy, "mirror failover");
    let mut committed = copy.client();
    committed.set("isolation.level", "read_committed");
    // Nobody waits for the transaction's end, and what was written in it is not seen.
    assert_eq!(places(committed.clone(), "t", 30).len(), 30);
    send(&producer(copy), "t", 30);
    assert_eq!(places(committed, "t", 60).len(), 60);
}

#[test]
fn a_copy_goes_where_the_leaders_of_its_source_go() {
    let mut clusters = clusters(3, 1, "");
    clusters.nodes[0].make(&requests::create("t", 3, 3));
    let client = producer(&clusters.nodes[1]);
    done(&clusters.nodes[3], &format!("mirror create --source {}", clusters.nodes[1].address()));
    eventually("the topic is copied", || topic_id(&clusters.nodes[3], "t").is_some());
    // Each of the three leads something.
    for (killed, count) in [(0, 30), (2, 60)] {
        send(&client, "t", 30);
        assert_eq!(places(clusters.nodes[3].client(), "t", count).len(), count);
        clusters.nodes[killed].kill_and_restart();
    }
    send(&client, "t", 30);
    assert_eq!(places(clusters.nodes[3].client(), "t", 90).len(), 90);
}

#[test]
fn a_source_is_read_by_a_login_under_tls_and_its_rules_are_copied() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let (ca, dir) = (Authority::new("ca"), tempfile::tempdir().unwrap());
    let file = |name: &str| dir.path().join(name);
    fs::write(file("ca.pem"), &ca.pem).unwrap();
    fs::write(file("node.pem"), ca.sign("node", &["localhost"])).unwrap();
    let clusters = clusters(
        1,
        1,
        &format!(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:ANONYMOUS;User:alice\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_SSL\n\
             ssl.keystore.location={}\nlistener.name.safe.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.safe.plain.sasl.jaas.config={MODULE} user_alice=\"wonderland\";\n\
             listeners=PLAINTEXT://OPEN,CONTROLLER://QUORUM,SAFE://localhost:HTTP\n",
            file("node.pem").display()
        ),
    );
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("t", 3);
    send(&producer(source), "t", 30);
    let allow = "--allow-principal User:bob --operation Read --topic t";
    done(source, &format!("acls --add {allow}"));
    let bob = "--entity-type users --entity-name bob";
    done(source, &format!("configs --alter {bob} --add-config producer_byte_rate=1000000"));

    let create = format!("create --source localhost:{}", source.http);
    let output = refused(copy, &create);
    assert!(output.contains("--source-config"), "{output}");
    let truststore = file("ca.pem");
    let file = file("source.properties");
    let login = |password: &str| {
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={MODULE} username=alice password=\"{password}\";\n",
            truststore.display()
        );
        fs::write(&file, text).unwrap();
        format!("{create} --source-config {}", file.display())
    };
    let output = refused(copy, &login("wrong"));
    assert!(output.contains("Authentication failed"), "{output}");
    done(copy, &format!("mirror {}", login("wonderland")));
    fs::remove_file(&file).unwrap();
    eventually("the topic is copied", || is_whole(copy, "t"));
    let rules = || done(copy, "acls --list");
    eventually("rules are copied", || rules().contains("User:bob"));
    eventually("quotas are copied", || {
        done(copy, &format!("configs --describe {bob}")).contains("producer_byte_rate=1000000")
    });
    let shown = done(copy, "configs --describe --entity-type brokers --entity-default");
    assert!(shown.contains("vltava.mirror.source") && !shown.contains("wonderland"), "{shown}");
    assert!(!copy.log().contains("wonderland"));
    done(source, &format!("acls --remove --force {}", allow));
    eventually("rules that are gone there are gone here", || !rules().contains("User:bob"));

    // What changes there of a topic changes here.
    done(source, "topics --alter --topic t --partitions 4");
    let start = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"offset":4}]}"#;
    fs::write(&file, start).unwrap();
    done(source, &format!("delete-records --offset-json-file {}", file.display()));
    let bounds = |time: &str| done(copy, &format!("get-offsets --topic t --time {time}"));
    eventually("records are gone here, too", || {
        bounds("earliest") == "t:0:4\nt:1:0\nt:2:0\nt:3:0\n"
    });
    let record = BaseRecord::<str, str>::to("t").partition(3).payload("new");
    let client = producer(source);
    client.send(record).map_err(|(e, _)| e).unwrap();
    client.flush(WAIT_TIMEOUT).unwrap();
    eventually("new partitions are copied", || bounds("latest").ends_with("t:3:1\n"));

    assert!(done(copy, "mirror delete").contains("1 topics would be deleted here: t"));
    done(copy, "mirror delete --execute");
    assert_eq!(topic_id(copy, "t"), None);
    assert!(refused(copy, "status").contains("is not a mirror"));
}

#[test]
fn promote_compares_the_clusters_and_reports_late_records() {
    let clusters = clusters(1, 1, "");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    let brokers = "configs --alter --entity-type brokers --entity-default --add-config";
    done(source, &format!("{brokers} log.retention.ms=-1,message.max.bytes=5000000"));
    source.create("t", 3);
    let client = producer(source);
    send(&client, "t", 30);
    consumer(source, "g").commit(&at("t", 0, 4), CommitMode::Sync).unwrap();
    done(copy, &format!("mirror create --source {}", source.address()));
    eventually("the topic is created", || topic_id(copy, "t").is_some());
    let described = done(copy, "topics --describe --topic t");
    assert!(
        described.contains("retention.ms=-1") && described.contains("max.message.bytes=5000000"),
        "{described}"
    );

    copy.create("both", 1);
    source.create("both", 1);
    done(
        copy,
        "configs --alter --entity-type users --entity-name own --add-config \
         producer_byte_rate=9999999",
    );
    let member = consumer(copy, "g");
    member.subscribe(&["t"]).unwrap();
    eventually("the group has a member", || {
        member.poll(std::time::Duration::from_millis(50));
        member.assignment().unwrap().count() > 0
    });
    consumer(source, "g").commit(&at("t", 0, 7), CommitMode::Sync).unwrap();
    let output = refused(copy, "promote --quiet 1");
    for difference in [
        "topic both is not mirrored",
        "only here: quota",
        "group g has members here",
        "7 at the source",
    ] {
        assert!(
            output.lines().any(|l| l.starts_with("differs: ") && l.contains(difference)),
            "{output}"
        );
    }
    assert!(status(copy).contains("copying"));
    drop(member);
    let output = done(copy, "mirror promote --quiet 1 --accept-differences");
    assert!(output.contains("differs: topic both") && !output.contains("group g"), "{output}");

    send(&producer(copy), "t", 9);
    send(&client, "t", 2);
    eventually("late records are reported", || {
        refused(copy, "status")
            .contains("2 records that this cluster lacks, in t-0 from offset 10, t-1 from")
    });
    done(copy, "mirror delete --execute");
    assert!(topic_id(copy, "t").is_some());
}

#[test]
fn a_slow_producer_is_noticed_and_can_be_fenced() {
    let clusters = clusters(1, 1, "");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("t", 3);
    let (client, stop) = (producer(source), AtomicBool::new(false));
    done(copy, &format!("mirror create --source {}", source.address()));
    let output = thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Relaxed) {
                send(&client, "t", 1);
                thread::sleep(std::time::Duration::from_secs(4));
            }
        });
        let output = run(copy, "mirror promote --timeout 14");
        stop.store(true, Relaxed);
        output
    });
    assert!(!output.1 && output.0.contains("not promoted"), "{output:?}");

    source.create("both", 1);
    copy.create("both", 1);
    refused(copy, "promote --fence");
    eventually("a failed promotion lifts the fence", || rejection(source, "t") == ErrorCode::None);
    done(copy, "mirror promote --fence --accept-differences");
    assert_eq!(rejection(source, "t"), ErrorCode::MessageTooLarge);
    assert_eq!(rejection(copy, "t"), ErrorCode::None);
}

/// Commits a transaction over the three partitions of `t`, of which only `marked` get their marker.
fn commit_in_part(source: &Node, marked: &[i32]) -> BaseProducer {
    let client: BaseProducer = source.client().set("transactional.id", "x").create().unwrap();
    client.init_transactions(WAIT_TIMEOUT).unwrap();
    client.begin_transaction().unwrap();
    send(&client, "t", 3);
    let topics = vec![DescribeProducersTopic { name: "t".to_owned(), partition_indexes: vec![0] }];
    let described = source.call(&DescribeProducersRequest { topics }, 0);
    let open = &described.topics[0].partitions[0].active_producers[0];
    let marker = WritableTxnMarker {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch.try_into().unwrap(),
        transaction_result: true,
        topics: vec![WritableTxnMarkerTopic {
            name: "t".to_owned(),
            partition_indexes: marked.to_vec(),
        }],
        ..Default::default()
    };
    source.call(&WriteTxnMarkersRequest { markers: vec![marker] }, 1);
    client
}

#[test]
fn failover_keeps_a_committed_transaction_whole_also_without_a_leader() {
    let mut clusters = clusters(1, 3, "default.replication.factor=1\n");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("t", 3);
    done(copy, &format!("mirror create --source {}", source.address()));
    eventually("the topic is copied", || is_whole(copy, "t"));
    let topics = copy.metadata().unwrap().topics;
    let led_by = |node: &Node| {
        let all = &topics.iter().find(|t| t.name.as_deref() == Some("t")).unwrap().partitions;
        all.iter().find(|p| p.leader_id == node.id).unwrap().partition_index
    };
    let (marked, leaderless) = (led_by(copy), led_by(&clusters.nodes[3]));
    let _open = commit_in_part(source, &[marked]);
    let mut uncommitted = copy.client();
    uncommitted.set("isolation.level", "read_uncommitted");
    assert_eq!(places(uncommitted, "t", 3).len(), 3);
    let ends = |node| done(node, "get-offsets --topic t");
    eventually("the marker is copied", || ends(copy) == ends(source));

    clusters.nodes[0].kill();
    clusters.nodes[3].stop();
    let output = done(&clusters.nodes[1], "mirror failover");
    assert!(output.contains(&format!("is committed, as in t-{marked}")), "{output}");
    assert!(output.contains(&format!("unproven: no leader for t-{leaderless}")), "{output}");
    clusters.nodes[3].restart();
    let mut committed = clusters.nodes[1].client();
    committed.set("isolation.level", "read_committed");
    assert_eq!(places(committed, "t", 3).len(), 3);
}

#[test]
fn promote_notices_an_open_target_and_an_empty_selection() {
    let mut clusters = clusters(1, 1, "");
    let copy = &mut clusters.nodes[1];
    copy.stop();
    append_settings(copy, "allow.everyone.if.no.acl.found=true\noffsets.retention.minutes=1\n");
    copy.restart();
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("orders", 1);
    done(copy, &format!("mirror create --topics order* --source {}", source.address()));
    let output = refused(copy, "promote --quiet 1");
    for difference in [
        "no topic is mirrored",
        "allow.everyone.if.no.acl.found is true here",
        "offsets.retention.minutes is 1 here",
    ] {
        assert!(output.contains(&format!("differs: {difference}")), "{output}");
    }
}

#[test]
fn a_promotion_ends_with_its_command() {
    let clusters = clusters(1, 1, "");
    let (source, copy) = (&clusters.nodes[0], &clusters.nodes[1]);
    source.create("t", 3);
    done(copy, &format!("mirror create --source {}", source.address()));
    eventually("the topic is created", || topic_id(copy, "t").is_some());
    let is_promoting = || status(copy).contains("ending once caught up");
    for (signal, options) in [("-INT", "--fence --timeout 600"), ("-KILL", "--timeout 4")] {
        let words =
            format!("mirror promote --quiet 600 {options} --bootstrap-server {}", copy.address());
        let mut command =
            Command::new(env!("CARGO_BIN_EXE_vltava")).args(words.split(' ')).spawn().unwrap();
        eventually("the promotion begins", is_promoting);
        Command::new("sh")
            .args(["-c", &format!("kill {signal} {}", command.id())])
            .status()
            .unwrap();
        assert!(!command.wait().unwrap().success());
        eventually("the mirror continues", || !is_promoting());
        eventually("no fence is left", || rejection(source, "t") == ErrorCode::None);
    }
}
