//! Operator tools for a node and its files: kafka-dump-log, doctor, safe-to-stop, config diff.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use rdkafka::{
    TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::harness::{Cluster, Node, WAIT_TIMEOUT};

fn vltava(words: &[&str]) -> (Option<i32>, String) {
    let Output { status, stdout, stderr } =
        Command::new(env!("CARGO_BIN_EXE_vltava")).args(words).output().unwrap();
    (status.code(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

fn dump(file: &Path, words: &[&str]) -> (Option<i32>, String) {
    vltava(&[&["dump-log", "--files", file.to_str().unwrap()], words].concat())
}

/// A committed and an aborted transaction with a record each, and an offset of a group.
fn write(node: &Node) {
    let producer: BaseProducer = node.client().set("transactional.id", "tx").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for value in ["kept", "gone"] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::to("t").key("k").payload(value)).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
        match value {
            "kept" => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
            _ => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
        }
    }
    let consumer: BaseConsumer = node.client().set("group.id", "g").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, rdkafka::Offset::Offset(1)).unwrap();
    consumer.commit(&offsets, rdkafka::consumer::CommitMode::Sync).unwrap();
}

#[test]
fn every_file_of_a_node_is_printed_whole_or_damaged() {
    let mut node =
        Node::alone("offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n");
    node.create("t", 1);
    write(&node);
    node.stop();
    let file = |dir: &str, suffix: &str| node.data.join(dir).join(format!("{:020}.{suffix}", 0));
    let log = file("t-0", "log");
    let (code, text) = dump(&log, &["--print-data-log"]);
    assert_eq!(code, Some(0), "{text}");
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines[1], "Log starting offset: 0");
    assert!(
        lines[2].starts_with("baseOffset: 0 lastOffset: 0 count: 1 baseSequence: 0 "),
        "{text}"
    );
    assert!(lines[2].ends_with(" isvalid: true"), "{text}");
    assert!(lines[3].ends_with("headerKeys: [] key: k payload: kept"), "{text}");
    assert!(text.contains(" endTxnMarker: COMMIT coordinatorEpoch: 0"), "{text}");
    assert!(text.contains(" endTxnMarker: ABORT coordinatorEpoch: 0"), "{text}");
    let (_, aborted) = dump(&file("t-0", "txnindex"), &[]);
    assert!(aborted.contains("firstOffset: 2 lastOffset: 3 lastStableOffset: 4"), "{aborted}");

    for (dir, decoder, wants) in [
        (
            "__consumer_offsets-0",
            "--offsets-decoder",
            [
                r#"key: {"type":"1","data":{"group":"g","topic":"t","partition":0}}"#,
                r#""offset":1,"#,
            ],
        ),
        (
            "__transaction_state-0",
            "--transaction-log-decoder",
            [
                r#"key: {"type":"0","data":{"transactionalId":"tx"}}"#,
                r#""transactionStatus":"CompleteAbort""#,
            ],
        ),
        (
            "__cluster_metadata-0",
            "--cluster-metadata-decoder",
            [
                r#"{"type":"TOPIC_RECORD","version":0,"data":{"name":"t","#,
                "KRaftVoters {\"voters\":[{",
            ],
        ),
    ] {
        let (code, text) = dump(&file(dir, "log"), &[decoder]);
        assert!(code == Some(0) && !text.contains("skipping"), "{text}");
        for want in wants {
            assert!(text.contains(want), "{dir}: {want}: {text}");
        }
    }
    for (suffix, flag) in [("index", "--index-sanity-check"), ("timeindex", "--verify-index-only")]
    {
        let (code, text) = dump(&file("t-0", suffix), &[flag]);
        assert!(code == Some(0) && text.lines().count() <= 2, "{text}");
    }

    // Cut short and changed anywhere, it says where, and never falls over.
    let whole = fs::read(&log).unwrap();
    let broken = node.dir.join("00000000000000000000.log");
    for at in (0..whole.len()).step_by(7) {
        fs::write(&broken, &whole[..at]).unwrap();
        assert_ne!(dump(&broken, &["--print-data-log"]).0, None);
        let mut changed = whole.clone();
        changed[at] ^= 0x55;
        fs::write(&broken, &changed).unwrap();
        assert_ne!(dump(&broken, &["--deep-iteration"]).0, None);
    }
    fs::write(&broken, &whole[..whole.len() - 1]).unwrap();
    let (_, text) = dump(&broken, &[]);
    assert!(text.contains("invalid bytes at the end of 00000000000000000000.log"), "{text}");
    assert!(text.contains("the batch is truncated"), "{text}");
}

#[test]
fn a_cluster_tells_what_a_node_is_needed_for() {
    let mut cluster = Cluster::of(3, "min.insync.replicas=2\ndefault.replication.factor=3\n");
    cluster.create("t", 1);
    let servers = cluster.nodes[0].address();
    let servers = ["--bootstrap-server", &servers];
    let run_tool = |words: &[&str]| vltava(&[words, &servers[..]].concat());
    assert_eq!(
        run_tool(&["safe-to-stop", "2"]),
        (Some(0), "yes: node 2 can be stopped\n".to_owned())
    );
    let (code, text) = run_tool(&["safe-to-stop", "9"]);
    assert!(code == Some(1) && text.contains("node 9 does not exist"), "{text}");
    let file = cluster.nodes[0].config();
    assert_eq!(vltava(&["config", "check", &file]).0, Some(0));
    let (code, text) = run_tool(&["config", "diff", &file]);
    assert_eq!(code, Some(0), "{text}");
    let (code, text) = run_tool(&["config", "diff", &file, "--override", "num.partitions=9"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(
        text.starts_with("num.partitions\n  file:    9 (--override)\n  running: 1 (default"),
        "{text}"
    );

    cluster.nodes[2].stop();
    let (code, text) = run_tool(&["safe-to-stop", "2"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("t-0 rejects writes with acks=all: 1 in sync"), "{text}");
    let (code, text) = vltava(&["doctor", &file]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("broker 3 is registered but not running\n  fix: "), "{text}");
}

/// The output of a tool run against these servers.
fn run_tool(servers: &str, words: &str) -> String {
    let words: Vec<&str> = words.split_whitespace().collect();
    let (code, text) = vltava(&[&words, &["--bootstrap-server", servers][..]].concat());
    assert_eq!(code, Some(0), "{words:?}: {text}");
    text
}

/// What `takeover verify > FILE` saves. Notes, such as that a response takes long, go to standard error.
fn listing(servers: &str) -> String {
    let words = ["takeover", "verify", "--bootstrap-server", servers];
    let ran = Command::new(env!("CARGO_BIN_EXE_vltava")).args(words).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).unwrap()
}

#[test]
fn what_a_cluster_has_is_the_same_running_and_stopped() {
    let mut node = Node::alone(
        "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n",
    );
    let (servers, file) = (node.address(), node.config());
    let run_tool = |words: &str| run_tool(&servers, words);
    run_tool("topics --create --topic t --partitions 2 --config retention.ms=86400000");
    write(&node);
    let first = node.dir.join("first.json");
    let partition = r#"{"topic": "t", "partition": 1, "offset": 1}"#;
    fs::write(&first, format!(r#"{{"version": 1, "partitions": [{partition}]}}"#)).unwrap();
    run_tool(&format!("delete-records --offset-json-file {}", first.display()));
    for change in [
        "configs --alter --entity-type users --entity-name alice --add-config \
         SCRAM-SHA-256=[iterations=8192,password=secret]",
        "configs --alter --entity-type users --entity-name alice --add-config \
         producer_byte_rate=1024",
        "configs --alter --entity-type brokers --entity-default --add-config log.cleaner.threads=2",
        "configs --alter --entity-type groups --entity-name g --add-config \
         consumer.session.timeout.ms=50000",
        "acls --add --allow-principal User:alice --operation Read --topic t",
    ] {
        run_tool(change);
    }
    let running = listing(&servers);
    for line in [
        "log t-1 from 1 to 4, 3 batches, ",
        ", 2 partitions",
        "setting ConfigResource(type=TOPIC, name='t') retention.ms=86400000",
        "setting ConfigResource(type=BROKER, name='') log.cleaner.threads=2",
        "setting ConfigResource(type=GROUP, name='g') consumer.session.timeout.ms=50000",
        "user alice SCRAM-SHA-256, 8192 iterations",
        "producer_byte_rate=1024.0",
        "acl ALLOW User:alice to READ",
    ] {
        assert!(running.contains(line), "{line}: {running}");
    }
    assert!(!running.contains("secret"), "{running}");
    let earlier = node.dir.join("running.txt");
    fs::write(&earlier, &running).unwrap();
    let compare = |words: &[&str]| {
        let against = ["takeover", "verify", "--against", earlier.to_str().unwrap()];
        vltava(&[&against, words].concat())
    };
    node.stop();
    let (code, text) = compare(&["-c", &file]);
    assert!(code == Some(0) && text.ends_with(" are the same\n"), "{text}");
    node.start();
    write(&node);
    let (code, text) = compare(&["--bootstrap-server", &servers]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("\n+ log t-1 from 1 to 8, 7 batches, "), "{text}");
}

/// A broker that throttles a client responds without records.
#[test]
fn a_quota_keeps_nothing_out_of_what_a_cluster_has() {
    let mut node = Node::alone("quota.window.num=3\n");
    let (servers, file) = (node.address(), node.config());
    let run_tool = |words: &str| run_tool(&servers, words);
    run_tool("topics --create --topic large --partitions 1");
    run_tool(
        "producer-perf-test --topic large --num-records 2500 --record-size 1000 --throughput -1",
    );
    run_tool(
        "configs --alter --entity-type clients --entity-default --add-config \
         consumer_byte_rate=500000",
    );
    let earlier = node.dir.join("running.txt");
    fs::write(&earlier, listing(&servers)).unwrap();
    node.stop();
    let (code, text) =
        vltava(&["takeover", "verify", "--against", earlier.to_str().unwrap(), "-c", &file]);
    assert!(code == Some(0) && text.ends_with(" are the same\n"), "{text}");
}

#[test]
fn a_daemon_without_a_place_for_its_output_names_the_variable() {
    let node = Node::alone("");
    let ran = Command::new(env!("CARGO_BIN_EXE_vltava"))
        .args(["server", "start", "-daemon", &node.config()])
        .env("LOG_DIR", format!("{}/below-a-file", node.config()))
        .output()
        .unwrap();
    let output = String::from_utf8(ran.stderr).unwrap();
    assert!(!ran.status.success() && output.contains("Set LOG_DIR"), "{output}");
}
