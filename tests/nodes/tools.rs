//! The tools that administer a cluster, as people call them, against one small cluster: what they print
//! and what it did. `tests/system/clients/tools-vs-kafka` compares them with Kafka's own.

use std::{
    fs,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    time::Duration,
};

use rdkafka::{
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::harness::{Cluster, WAIT_TIMEOUT, eventually};

/// Members are heard of often, so that a rebalance takes no seconds.
const QUICK: &str = "group.consumer.min.heartbeat.interval.ms=200\n\
    group.consumer.heartbeat.interval.ms=200\ngroup.consumer.assignment.interval.ms=0\n";

/// Standard output, standard error and exit code of a tool that is run against `cluster`.
fn tool_output(cluster: &Cluster, name: &str, args: &str) -> (String, String, i32) {
    let servers = cluster.brokers().next().unwrap().address();
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.arg0(format!("kafka-{name}.sh")).args(["--bootstrap-server", &servers]);
    let output = command.args(args.split_whitespace()).stdin(Stdio::null()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(output.stdout), text(output.stderr), output.status.code().unwrap())
}

/// Standard output of a tool run against `cluster`, and its exit code.
fn stdout_and_code(cluster: &Cluster, name: &str, args: &str) -> (String, i32) {
    let (text, _, code) = tool_output(cluster, name, args);
    (text, code)
}

/// The output of a tool that succeeds.
fn stdout_of(cluster: &Cluster, name: &str, args: &str) -> String {
    let (text, error, code) = tool_output(cluster, name, args);
    assert_eq!(code, 0, "{name} {args}: {text}{error}");
    text
}

/// The tool exits with 1, and says `why`.
fn assert_rejected(cluster: &Cluster, name: &str, args: &str, why: &str) {
    let (text, error, code) = tool_output(cluster, name, args);
    let text = text + &error;
    assert!(code == 1 && text.contains(why), "{name} {args}: exit code {code}: {text}");
}

/// The fields of each line but the first ones.
fn rows(text: &str, head: usize) -> Vec<Vec<&str>> {
    text.lines().skip(head).map(|l| l.split_whitespace().collect()).collect()
}

/// A file with `text`, for the options that take one.
fn file(dir: &tempfile::TempDir, name: &str, text: &str) -> String {
    let path = dir.path().join(name);
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn send(cluster: &Cluster, topic: &str, count: i32) {
    let producer: BaseProducer = cluster.client().create().unwrap();
    for n in 0..count {
        let record = BaseRecord::<str, str>::to(topic).partition(0).payload("x");
        producer.send(record).map_err(|(e, _)| e).unwrap_or_else(|e| panic!("{n}: {e}"));
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

fn offsets_are_found_and_records_deleted(cluster: &Cluster, dir: &tempfile::TempDir) {
    send(cluster, "t", 10);
    assert_eq!(stdout_of(cluster, "get-offsets", "--topic t"), "t:0:10\nt:1:0\n");
    assert_eq!(stdout_of(cluster, "get-offsets", "--topic-partitions t:1-"), "t:1:0\n");
    let start = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"offset":4}]}"#;
    let file = file(dir, "records.json", start);
    let deleted = stdout_of(cluster, "delete-records", &format!("--offset-json-file {file}"));
    assert_eq!(deleted.lines().last(), Some("partition: t-0\tlow_watermark: 4"));
    assert_eq!(stdout_of(cluster, "get-offsets", "--topic t --time earliest"), "t:0:4\nt:1:0\n");
    let json = stdout_of(cluster, "get-offsets", "--topic t --partitions 0 --json");
    assert_eq!(json, "[{\"offset\":10,\"partition\":0,\"topic\":\"t\"}]\n");
    assert_eq!(stdout_and_code(cluster, "get-offsets", "--topic none"), (String::new(), 1));
}

fn groups_are_described_reset_and_deleted(cluster: &Cluster) {
    let groups = |args: &str| stdout_of(cluster, "consumer-groups", args);
    let mut config = cluster.client();
    config.set("group.id", "g").set("group.protocol", "consumer").set("client.id", "me");
    config.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["t"]).unwrap();
    eventually("a record is read and committed", || {
        let Some(Ok(record)) = consumer.poll(Duration::from_millis(50)) else { return false };
        consumer.commit_message(&record, CommitMode::Sync).is_ok()
    });
    let offsets = groups("--describe --group g");
    let found = rows(&offsets, 2);
    assert_eq!(found[0][..6], ["g", "t", "0", "5", "10", "5"], "{offsets}");
    assert_eq!(found[1][..6], ["g", "t", "1", "-", "0", "-"], "{offsets}");
    assert_eq!(found[0][7..], ["/127.0.0.1", "me"], "{offsets}");
    let members = groups("--describe --group g --members --verbose");
    let member = &rows(&members, 2)[0];
    assert_eq!((member[4], member[6]), ("2", "t:0,1"), "{members}");
    // How often the group came to a new epoch depends on when its coordinator saw the topic.
    assert!(member[5].parse::<i32>().is_ok_and(|epoch| epoch > 0), "{members}");
    let state = groups("--describe --all-groups --state");
    assert_eq!(rows(&state, 2)[0][3..], ["uniform", "Stable", "1"], "{state}");
    for (args, why) in [
        ("--reset-offsets --topic t --to-latest --execute", "but the current state is Stable"),
        ("--delete-offsets --topic t", "GroupSubscribedToTopicException"),
        ("--delete", "GroupNotEmptyException"),
        ("--delete --json", "not empty"),
    ] {
        assert_rejected(cluster, "consumer-groups", &format!("--group g {args}"), why);
    }

    drop(consumer);
    eventually("the group is empty", || {
        let listed = groups("--list --state --type");
        rows(&listed, 1) == [["g", "Consumer", "Empty"]]
    });
    let reset = |how: &str| groups(&format!("--reset-offsets --group g {how}"));
    let moved = "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\n\
                 g               t               0          7\n";
    assert_eq!(reset("--all-topics --shift-by 2 --dry-run"), moved);
    assert_eq!(
        reset("--topic t:0 --to-offset 99 --execute").lines().last().unwrap().trim_end(),
        "g               t               0          10"
    );
    assert_eq!(reset("--all-topics --to-current --dry-run --export"), "t,0,10\n\n");
    assert_eq!(
        reset("--topic t:0 --to-datetime 2000-01-01T00:00:00.000 --export --execute"),
        "t,0,4\n\n"
    );
    assert_eq!(
        stdout_and_code(
            cluster,
            "consumer-groups",
            "--reset-offsets --group g --topic t:9 --to-latest"
        )
        .1,
        1
    );
    let deleted = groups("--delete-offsets --group g --topic t");
    assert!(
        deleted.starts_with("Request succeeded for deleting offsets from group g."),
        "{deleted}"
    );
    let all = stdout_of(cluster, "groups", "--list");
    assert_eq!(rows(&all, 1), [["g", "Consumer", "consumer"]]);
    let deleted = groups("--delete --group g");
    assert_eq!(deleted, "Deletion of requested consumer groups ('g') was successful.\n");
    let gone = groups("--describe --group g");
    assert!(gone.contains("GroupIdNotFoundException"), "{gone}");
}

fn configurations_are_changed(cluster: &Cluster) {
    let configs = |args: &str| stdout_of(cluster, "configs", args);
    let done = configs(
        "--alter --topic t --add-config cleanup.policy=[compact,delete],retention.ms=99999999",
    );
    assert_eq!(done, "Completed updating config for topic t.\n");
    configs("--alter --entity-type topics --entity-name t --delete-config retention.ms");
    let shown = configs("--describe --topic t");
    assert!(
        shown.contains(
            "\n  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:"
        ),
        "{shown}"
    );
    assert!(!shown.contains("retention.ms"), "{shown}");
    // Records without a key are sent there later.
    configs("--alter --topic t --delete-config cleanup.policy");
    // Each broker reports its own file.
    for id in ["2", "3"] {
        let all = configs(&format!("--describe --broker {id} --all"));
        assert!(all.contains(&format!("\n  node.id={id} sensitive=false")), "{all}");
    }
    let logger = configs("--alter --broker-logger 3 --add-config kafka.log=DEBUG");
    assert_eq!(logger, "Completed updating config for broker-logger 3.\n");
    let (text, code) =
        stdout_and_code(cluster, "configs", "--alter --topic t --add-config no.such=1");
    assert_eq!((text.as_str(), code), ("", 1));

    let metrics = |args: &str| stdout_of(cluster, "client-metrics", args);
    metrics("--alter --name m --interval 1000 --metrics a,b");
    assert_eq!(metrics("--list"), "m\n");
    let shown = "Client metrics configs for m are:\n  interval.ms=1000\n  match=\n  metrics=a,b\n";
    assert_eq!(metrics("--describe").replace("  match=null\n", "  match=\n"), shown);
    metrics("--delete --name m");
    assert_eq!(metrics("--list"), "\n");
}

fn partitions_move(cluster: &Cluster, dir: &tempfile::TempDir) {
    let reassign = |args: &str| stdout_of(cluster, "reassign-partitions", args);
    let topics = file(dir, "topics.json", r#"{"version":1,"topics":[{"topic":"moved"}]}"#);
    let generated =
        reassign(&format!("--generate --topics-to-move-json-file {topics} --broker-list 3"));
    let plan = generated.lines().last().unwrap();
    let expected = r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[3],"log_dirs":["any"]}]}"#;
    assert_eq!(plan, expected);
    let plan = file(dir, "plan.json", plan);
    let begun = reassign(&format!("--execute --reassignment-json-file {plan} --throttle 9000000"));
    assert!(
        begun.ends_with("Successfully started partition reassignment for moved-0\n"),
        "{begun}"
    );
    let done = "Reassignment of partition moved-0 is completed.\n";
    eventually("the partition has moved", || {
        reassign(&format!("--verify --reassignment-json-file {plan}")).contains(done)
    });
    assert_eq!(reassign("--list"), "No partition reassignments found.\n");
    let throttled = stdout_of(cluster, "configs", "--describe --topic moved");
    assert_eq!(throttled, "Dynamic configs for topic moved are:\n");
    let cancelled = reassign(&format!("--cancel --reassignment-json-file {plan}"));
    assert!(cancelled.starts_with("None of the specified partition reassignments are active.\n"));

    let dirs = stdout_of(cluster, "log-dirs", "--describe --broker-list 3 --topic-list moved");
    assert!(dirs.contains(r#""partition":"moved-0""#), "{dirs}");
    assert_eq!(dirs.lines().count(), 3);
    assert_eq!(stdout_and_code(cluster, "log-dirs", "--describe --broker-list 9").1, 1);

    let elect = |args: &str| {
        stdout_and_code(cluster, "leader-election", &format!("--election-type {args}"))
    };
    let idle = "Valid replica already elected for partitions moved-0\n".to_owned();
    assert_eq!(elect("preferred --topic moved --partition 0"), (idle, 0));
    let (text, code) = elect("unclean --topic none --partition 0");
    assert!(code == 1 && text.contains("for partition: none-0: org.apache.kafka."), "{text}");
}

fn transactions_are_seen_and_ended(cluster: &Cluster) {
    let mut config = cluster.client();
    config.set("transactional.id", "tx").set("transaction.timeout.ms", "60000");
    let producer: BaseProducer = config.create().unwrap();
    let begin = || {
        producer.init_transactions(WAIT_TIMEOUT).unwrap();
        producer.begin_transaction().unwrap();
        let record = BaseRecord::<str, str>::to("t").partition(1).payload("x");
        producer.send(record).map_err(|(e, _)| e).unwrap();
        producer.flush(WAIT_TIMEOUT).unwrap();
    };
    begin();
    let transactions = |args: &str| stdout_of(cluster, "transactions", args);
    let listed = transactions("list");
    assert_eq!(rows(&listed, 1)[0][3], "Ongoing", "{listed}");
    let described = transactions("describe --transactional-id tx");
    assert_eq!(rows(&described, 1)[0][8], "t-1", "{described}");
    let open = || {
        let text = transactions("describe-producers --topic t --partition 1");
        rows(&text, 1).last().unwrap()[5].to_owned()
    };
    let start = open();
    assert!(start.parse::<i64>().is_ok(), "{start}");
    let hanging = transactions("find-hanging --topic t --max-transaction-timeout 0");
    assert_eq!(hanging.lines().count(), 1, "its coordinator knows it: {hanging}");
    transactions(&format!("abort --topic t --partition 1 --start-offset {start}"));
    assert_eq!(open(), "None");
    transactions("forceTerminateTransaction --transactionalId tx");
    eventually("the transaction has ended", || {
        let listed = transactions("list");
        rows(&listed, 1)[0][3] != "Ongoing"
    });
}

fn check_features(cluster: &Cluster) {
    let features = |args: &str| stdout_and_code(cluster, "features", args);
    let (text, _) = features("describe");
    let metadata = text.lines().find(|l| l.starts_with("Feature: metadata.version ")).unwrap();
    assert!(metadata.contains("FinalizedVersionLevel: 4.4-IV2 "), "{metadata}");
    assert!(text.contains("Feature: group.version "), "{text}");
    let same = features("upgrade --feature group.version=1 --dry-run");
    assert_eq!(same, ("group.version can be upgraded to 1.\n".to_owned(), 0));
    let (text, code) = features("upgrade --feature group.version=9");
    assert!(code == 1 && text.starts_with("Could not upgrade group.version to 9. "), "{text}");
}

/// Each row of a JSON array that the tool prints.
fn objects(cluster: &Cluster, name: &str, args: &str) -> Vec<serde_json::Value> {
    serde_json::from_str(&stdout_of(cluster, name, &format!("{args} --json"))).unwrap()
}

fn the_same_is_told_as_json(cluster: &Cluster) {
    let topics = objects(cluster, "topics", "--describe --topic t");
    assert_eq!(topics[0]["partitions"].as_array().unwrap().len(), 2);
    let brokers = cluster.brokers().count();
    assert_eq!(objects(cluster, "broker-api-versions", "").len(), brokers);
    let servers = cluster.brokers().next().unwrap().address();
    for command in ["cluster-id", "list-endpoints"] {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_vltava"));
        let output = tool.args(["cluster", command, "--json", "--bootstrap-server", &servers]);
        serde_json::from_slice::<serde_json::Value>(&output.output().unwrap().stdout).unwrap();
    }
    for what in ["--status", "--replication"] {
        let text = stdout_of(cluster, "metadata-quorum", &format!("describe {what} --json"));
        assert!(text.contains("\"leaderId\":") || text.contains("\"nodeId\":"), "{text}");
    }
    let none = objects(cluster, "client-metrics", "--describe --name none");
    assert!(none.is_empty());
    let text = stdout_of(cluster, "client-metrics", "--describe --name none");
    assert!(text.contains("none doesn't exist"), "{text}");
}

/// The first heartbeat of a member is the only one for a quarter of a minute, and for all of this test.
const SLOW: &str = "group.consumer.max.heartbeat.interval.ms=15000\n\
    group.consumer.heartbeat.interval.ms=15000\n";

#[test]
fn records_come_before_the_second_heartbeat_and_are_shown_as_they_are() {
    let cluster = Cluster::with_brokers(1, SLOW);
    let node = cluster.brokers().next().unwrap();
    node.make(&crate::harness::requests::place("t", &[&[node.id]]));
    send(&cluster, "t", 3);
    let read = |args: &str| stdout_of(&cluster, "console-consumer", args);
    assert_eq!(
        read("--include t.* --from-beginning --timeout-ms 10000 --max-messages 3"),
        "x\nx\nx\n"
    );
    read("--topic t --group g --from-beginning --max-messages 2");
    // Its consumer waits for more, and commits meanwhile.
    let servers = node.address();
    let mut idle = Command::new(env!("CARGO_BIN_EXE_vltava"));
    idle.args([
        "console-consumer",
        "--bootstrap-server",
        &servers,
        "--topic",
        "t",
        "--group",
        "idle",
    ]);
    idle.args(["--from-beginning", "--command-property", "auto.commit.interval.ms=100"]);
    let mut idle = idle.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    eventually("what was read is committed", || {
        let text = stdout_and_code(&cluster, "consumer-groups", "--describe --group idle").0;
        rows(&text, 2).first().is_some_and(|row| row[3] == "3")
    });
    idle.kill().unwrap();
    idle.wait().unwrap();
    let commits = "--topic __consumer_offsets --from-beginning --max-messages 50 --timeout-ms 2000 \
                   --formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
    let commits = read(commits);
    let commit = "{\"key\":{\"type\":1,\"data\":{\"group\":\"g\",\"topic\":\"t\",\"partition\":0}},\
                  \"value\":{\"version\":";
    assert!(commits.lines().any(|line| line.starts_with(commit)), "{commits}");
    let events = stdout_of(
        &cluster,
        "verifiable-consumer",
        "--topic t --group-id v --group-protocol consumer --max-messages 3",
    );
    let events: Vec<serde_json::Value> =
        events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let names: Vec<&str> = events.iter().filter_map(|e| e["name"].as_str()).collect();
    let expected = [
        "startup_complete",
        "partitions_assigned",
        "records_consumed",
        "offsets_committed",
        "partitions_revoked",
        "shutdown_complete",
    ];
    assert_eq!(names, expected);
}

#[test]
fn a_cluster_is_administered_with_kafkas_tools() {
    let cluster = Cluster::with_brokers(2, QUICK);
    let dir = tempfile::tempdir().unwrap();
    let node = cluster.node(2);
    node.make(&crate::harness::requests::place("t", &[&[2, 3], &[3, 2]]));
    node.make(&crate::harness::requests::place("moved", &[&[2]]));
    offsets_are_found_and_records_deleted(&cluster, &dir);
    groups_are_described_reset_and_deleted(&cluster);
    configurations_are_changed(&cluster);
    partitions_move(&cluster, &dir);
    transactions_are_seen_and_ended(&cluster);
    check_features(&cluster);
    the_same_is_told_as_json(&cluster);
}

#[test]
fn consumers_commit_only_what_they_wrote_out() {
    let cluster = Cluster::of(1, &format!("{QUICK}group.share.assignment.interval.ms=0\n"));
    let node = &cluster.nodes[0];
    node.create("t", 1);
    let producer: BaseProducer = cluster.client().create().unwrap();
    for value in ["\0\0\0\x01", "\0\0\0\x02", "no integer", "last"] {
        producer.send(BaseRecord::<str, str>::to("t").payload(value)).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
    let from_start =
        [("share.auto.offset.reset", Some("earliest")), ("share.delivery.count.limit", Some("10"))];
    node.alter((crate::harness::requests::GROUP, "s"), &from_start);
    let run = |tool: &str, args: &str, out: Stdio| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
        command.args([tool, "--bootstrap-server", &node.address()]).args(args.split(' '));
        let output = command.stdout(out).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(error.contains("Unable to write to standard out"), "{tool}: {error}");
        output.status.code()
    };
    let full = || fs::File::options().write(true).open("/dev/full").unwrap().into();
    let closed = || {
        // Unlike a dropped pipe end, this holds while a child of another test has a copy of it.
        let (ours, _) = std::os::unix::net::UnixStream::pair().unwrap();
        ours.shutdown(std::net::Shutdown::Write).unwrap();
        std::os::fd::OwnedFd::from(ours).into()
    };
    run(
        "verifiable-consumer",
        "--topic t --group-id g --max-messages 4 --enable-autocommit",
        full(),
    );
    for (tool, group) in
        [("console-consumer", "g --from-beginning"), ("console-share-consumer", "s")]
    {
        let args = format!("--topic t --timeout-ms 30000 --group {group}");
        assert_eq!(run(tool, &args, full()), Some(1));
        assert_eq!(run(tool, &args, closed()), Some(0));
        let integers =
            "--value-deserializer org.apache.kafka.common.serialization.IntegerDeserializer";
        assert_eq!(
            stdout_and_code(&cluster, tool, &format!("{args} {integers}")),
            ("1\n2\n".to_owned(), 1)
        );
        assert_eq!(
            stdout_of(&cluster, tool, &format!("{args} --max-messages 2")),
            "no integer\nlast\n"
        );
    }
}

#[test]
fn the_share_consumer_reads_past_transaction_markers() {
    let cluster = Cluster::of(1, "group.share.partition.max.record.locks=100");
    cluster.create("t", 1);
    let reset = [("share.auto.offset.reset", Some("earliest"))];
    cluster.node(1).alter((crate::harness::requests::GROUP, "s"), &reset);
    let producer: BaseProducer = cluster.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    for _ in 0..6 {
        producer.begin_transaction().unwrap();
        (0..60).for_each(|_| producer.send(BaseRecord::to("t").key("k").payload("v")).unwrap());
        producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    }
    // Shorter than the lock on an unacknowledged marker.
    let args = "--topic t --group s --max-messages 360 --timeout-ms 20000";
    assert_eq!(stdout_of(&cluster, "console-share-consumer", args).lines().count(), 360);
}

#[test]
fn every_rejected_change_exits_with_1() {
    let cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    let dir = tempfile::tempdir().unwrap();
    let reset = "--reset-offsets --execute --group";
    stdout_of(&cluster, "consumer-groups", &format!("{reset} c --topic t --to-latest"));
    stdout_of(&cluster, "share-groups", &format!("{reset} s --topic t --to-latest"));
    let csv = file(&dir, "offsets.csv", "typo,0,0\n");
    let plan = file(&dir, "plan.csv", "c,t,0,0\n");
    let beyond = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"offset":9}]}"#;
    let beyond = format!("--offset-json-file {}", file(&dir, "records.json", beyond));
    let rejected = |name: &str, args: &str, why: &str| assert_rejected(&cluster, name, args, why);
    for (name, group, other) in [("consumer-groups", "c", "s"), ("share-groups", "s", "c")] {
        rejected(name, &format!("{reset} {group} --topic typo --to-latest"), "\"typo\" does not");
        rejected(name, &format!("{reset} {group} --from-file {csv}"), "\"typo\" does not");
        rejected(name, &format!("{reset} {other} --topic t --to-latest"), "Error: ");
        rejected(name, &format!("--delete-offsets --group {group} --topic typo"), "Error: ");
        rejected(name, "--delete-offsets --group none --topic t", "Error: ");
        stdout_of(&cluster, name, "--describe --group none");
    }
    for name in ["consumer-groups", "share-groups", "streams-groups"] {
        rejected(name, "--delete --group none", "could not be deleted");
    }
    let unplanned = format!("{reset} c --group d --from-file {plan}");
    rejected("consumer-groups", &unplanned, "No reset plan for group d");
    rejected("delete-records", &beyond, "OffsetOutOfRangeException");
    rejected("topics", "--create --topic t", "already exists");
    rejected("topics", "--alter --topic t --partitions 1", "already has 1");
    rejected("configs", "--alter --topic t --add-config retention.ms=x", "Not a number");
    rejected("client-metrics", "--alter --name m --interval 1", "Error");
    rejected("acls", "--add --allow-principal User:a --topic t", "SecurityDisabled");
    rejected("leader-election", "--election-type preferred --topic typo --partition 0", "typo");
    rejected("transactions", "abort --topic t --partition 0 --start-offset 9", "Could not find");
}
