//! Does a report say what it could not see, and fail if an outage is the cause?

use std::{fs, process::Command, thread, time::Duration};

use serde_json::Value;
use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    tools::page::{Page, Viewer},
    wire::scrub::{ScrubRequest, action},
};

use crate::harness::{Cluster, Node, Roles, eventually, requests};

const WARNING: &str = "Warning: the result is incomplete: ";
/// Its text form checks only the bootstrap broker.
const PROBE: &str = "broker-api-versions";
const NO_GROUPS: &str = "__consumer_offsets is offline";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

/// Each report, and what it lacks without broker 2.
const REPORTS: [(&str, &str); 11] = [
    ("group list", NO_GROUPS),
    ("balance status", "broker 2 is down"),
    ("consumer-groups --list", NO_GROUPS),
    ("consumer-groups --describe --all-groups", NO_GROUPS),
    ("share-groups --list", NO_GROUPS),
    ("streams-groups --list", NO_GROUPS),
    ("groups --list", NO_GROUPS),
    ("transactions list", "__transaction_state is offline"),
    ("log-dirs --describe", "broker 2 is down"),
    ("configs --describe --entity-type brokers", "broker 2 is down"),
    ("broker-api-versions", "broker 2 is down"),
];

/// The same for the pages of the web console.
const PAGES: [(&str, &str); 4] = [
    ("/", "broker 2 is down"),
    ("/maintenance", "broker 2 is down"),
    ("/groups", NO_GROUPS),
    ("/transactions", "__transaction_state is offline"),
];

#[derive(Debug)]
struct Ran {
    is_success: bool,
    out: String,
    err: String,
}

impl Ran {
    fn warns(&self, gap: &str) -> bool {
        self.err.lines().any(|line| line.starts_with(WARNING) && line.contains(gap))
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap()
    }
}

fn run(node: &Node, line: &str) -> Ran {
    if line.starts_with("group ") {
        return run_line(&format!("{line} -b {}", node.address()));
    }
    let (tool, rest) = line.split_once(' ').unwrap_or((line, ""));
    run_line(&format!("{tool} --bootstrap-server {} {rest}", node.address()))
}

fn run_line(line: &str) -> Ran {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let output = command.args(line.split_whitespace()).output().unwrap();
    Ran {
        is_success: output.status.success(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

/// A page of the web console.
fn view(node: &Node, path: &str) -> String {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let response = runtime.block_on(async {
        let page = Page::new(node.address(), |_| Vec::new());
        Box::pin(page.respond(&Viewer::unrestricted(), path, "")).await
    });

    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.body
}

#[test]
fn reports_name_frozen_brokers_and_offline_coordinators() {
    let settings = "broker.session.timeout.ms=300000\ntransaction.state.log.min.isr=1\n";
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], settings);
    let node = cluster.node(1);
    for topic in ["__consumer_offsets", "__transaction_state"] {
        node.make(&requests::place(topic, &[&[2], &[2], &[2]]));
    }
    for line in REPORTS.map(|(line, _)| line).into_iter().chain(["consumer-groups --list --json"]) {
        let ran = run(node, line);
        assert!(ran.is_success && !ran.err.contains(WARNING), "{line}: {ran:?}");
    }

    for (path, _) in PAGES {
        eventually(path, || !view(node, path).contains("is incomplete"));
    }

    let file = node.dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=1000\ndefault.api.timeout.ms=1000\n").unwrap();
    let line = format!("log-dirs --describe --output json --command-config {}", file.display());
    cluster.node(2).freeze();
    eventually("the broker that responds is reported", || {
        let ran = run(node, &line);
        assert!(!ran.is_success, "{ran:?}");
        ran.warns("broker 2")
            && ran.json()["brokers"][0]["broker"] == 1
            && ran.json()["incomplete"][0]["kind"] == "broker"
    });
    for (tool, seen) in [
        ("broker-api-versions", "-> ERROR"),
        ("configs --describe --entity-type brokers", "for broker 1"),
    ] {
        eventually(tool, || {
            let ran = run(node, &format!("{tool} --command-config {}", file.display()));
            ran.is_success == (tool == PROBE) && ran.warns("broker 2") && ran.out.contains(seen)
        });
    }
    assert!(view(node, "/maintenance").contains("not respond"));
    cluster.node(2).thaw();

    cluster.node_mut(2).stop();
    let node = cluster.node(1);
    eventually("it is fenced", || node.metadata().is_some_and(|m| m.brokers.len() == 1));
    for (line, gap) in REPORTS {
        for line in [line, &format!("{line} --output json")] {
            let ran = run(node, line);
            assert!(ran.is_success == (line == PROBE) && ran.warns(gap), "{line}: {ran:?}");
        }
    }
    for (path, gap) in PAGES {
        let page = view(node, path);
        assert!(page.contains("The result is incomplete") && page.contains(gap), "{path}: {page}");
    }
    for line in ["consumer-groups --list --json", "consumer-groups --delete --all-groups"] {
        let ran = run(node, line);
        assert!(!ran.is_success && ran.warns(NO_GROUPS), "{line}: {ran:?}");
        assert!(!ran.out.contains("successful"), "{line}: {ran:?}");
    }
    let ran = run(node, "balance cancel");
    assert!(ran.is_success && ran.warns("broker 2 is down"), "the change was made: {ran:?}");
    let ran = run(node, "transactions find-hanging --broker-id 2");
    assert!(!ran.is_success && ran.err.contains("broker 2 is down or does not exist"), "{ran:?}");
}

#[test]
fn a_fenced_broker_is_not_awaited_and_fails_nothing_if_it_is_empty() {
    let settings = format!(
        "{AUTHORIZER}allow.everyone.if.no.acl.found=true\n\
         broker.session.timeout.ms=4000\nbroker.heartbeat.interval.ms=200\n"
    );
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker], &settings);
    let node = cluster.node(1);
    node.make(&requests::place("secret", &[&[1]]));
    assert!(run(node, "acls --add --allow-principal User:bob --topic secret").is_success);

    cluster.node(2).freeze();
    let ran = run(node, "groups --list --output json");
    assert!(ran.is_success && !ran.err.contains(WARNING), "{ran:?}");

    let ran = run(node, "log-dirs --describe --output json");
    assert!(ran.is_success && ran.warns("broker 2 is down"), "{ran:?}");

    let file = node.dir.join("topic.yml");
    let topic = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: shop-a}\n\
        spec: {partitions: 1, replicas: 1}";
    fs::write(&file, topic).unwrap();
    let ran = run(node, &format!("apply -f {} --prune topics=shop-.*", file.display()));
    assert!(ran.is_success && !ran.err.contains(WARNING), "{ran:?}");
}

#[test]
fn a_list_causes_no_denial_on_a_healthy_cluster() {
    let node = Node::alone(&format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"));
    for resource in ["--topic *", "--cluster"] {
        let ran = run(&node, &format!("acls --add --allow-principal User:bob {resource}"));
        assert!(ran.is_success, "{ran:?}");
    }
    eventually("groups are filtered", || run(&node, "groups --list").warns("any groups"));

    // The log has every earlier denial once it has this one.
    let count_denials = |marker: &str| {
        run(&node, &format!("transactions describe-producers --topic {marker} --partition 0"));
        node.await_log(marker);
        node.log_lines("is Denied").iter().filter(|line| line.contains("LITERAL:__")).count()
    };
    let before = count_denials("first-marker");
    for line in ["groups --list", "transactions list", "topics --list"] {
        let ran = run(&node, line);
        assert!(ran.is_success && ran.warns("ACLs hide"), "{line}: {ran:?}");
    }

    assert_eq!(count_denials("second-marker"), before, "{}", node.log());
}

#[test]
fn reports_count_the_topics_that_acls_hide() {
    let node = Node::alone(&format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"));
    node.create("open", 1);
    node.create("secret", 1);
    assert!(!run(&node, "topics --list").err.contains(WARNING));

    assert!(run(&node, "acls --add --allow-principal User:bob --topic secret").is_success);
    eventually("it is hidden", || run(&node, "topics --list").out == "open\n");
    for line in ["topics --describe", "get-offsets --output json", "export", "doctor"] {
        let ran = run(&node, line);
        assert!(ran.is_success && ran.warns("ACLs hide"), "{line}: {ran:?}");
    }
    assert_eq!(run(&node, "doctor --output json").json()["result"], "incomplete");
    for line in ["topics --describe --topic open", "get-offsets --topic-partitions open:0,open:1"] {
        assert!(!run(&node, line).err.contains(WARNING), "{line}");
    }

    let ran = run(&node, "safe-to-stop 1 --allow-unavoidable --output json");
    assert!(!ran.is_success && ran.warns("1 topic(s) on broker 1"), "{ran:?}");
    assert_eq!(ran.json()["incomplete"][0]["kind"], "hidden");
}

#[test]
fn a_prune_warns_if_it_cannot_count_the_hidden_topics() {
    let node = Node::alone(&format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"));
    node.create("shop-a", 1);
    node.create("shop-x", 1);
    for acl in ["User:bob --topic shop-x", "User:ANONYMOUS --cluster --operation DescribeConfigs"] {
        assert!(run(&node, &format!("acls --add --allow-principal {acl}")).is_success);
    }
    eventually("the count is hidden", || run(&node, "topics --list").warns("any topics"));

    let file = node.dir.join("topic.yml");
    let topic = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: shop-a}\n\
        spec: {partitions: 1, replicas: 1}";
    fs::write(&file, topic).unwrap();
    let ran = run(&node, &format!("apply -f {} --check --prune topics=shop-.*", file.display()));
    assert!(ran.is_success && ran.warns("any topics"), "{ran:?}");
}

#[test]
fn an_undelete_warns_if_its_scrub_times_out() {
    let node = Node::alone("vltava.topic.undelete.ms=3600000\n");
    node.create("t", 1);
    node.create("large", 1);
    let batch = requests::produce("large", &Batch::of(1, 500_000, -1), None);
    for _ in 0..8 {
        eventually("it is written", || {
            node.call(&batch, 9).responses[0].partition_responses[0].error_code == ErrorCode::None
        });
    }

    // A broker runs one scrub at a time, and this one takes an hour.
    let slow = ScrubRequest {
        action: action::START,
        topic: "large".to_owned(),
        partition: -1,
        bytes_per_second: 1024,
        ..ScrubRequest::default()
    };
    assert_eq!(node.call(&slow, 0).error_code, ErrorCode::None);

    // The same timeout limits the wait for the topic's leader.
    eventually("only the scrub times out", || {
        run(&node, "topics --delete --topic t");
        let ran = run(&node, "undelete t --timeout 2");
        ran.is_success
            && ran.out.starts_with("Restored topic t")
            && ran.warns("exceeds --timeout. Run `vltava scrub --topic t`")
    });
}

#[test]
fn a_scrub_without_a_quorum_says_what_it_lacks() {
    let cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    let node = cluster.node(2);
    node.create("t", 1);
    let file = node.dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=3000\ndefault.api.timeout.ms=3000\n").unwrap();

    cluster.node(1).freeze();
    eventually("the scrub has a note", || {
        let ran = run(node, &format!("scrub --command-config {}", file.display()));
        ran.out.contains("any deleted topics are not part of this scrub")
            && ran.warns("a majority of the controllers")
    });
}

#[test]
fn the_deletion_hold_stays_on_for_replicas_that_cannot_be_checked() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    cluster.node(1).make(&requests::place("t", &[&[1], &[2]]));
    let hold = [("vltava.deletion.hold", Some("true"))];
    assert_eq!(cluster.node(1).alter((requests::BROKER, ""), &hold).error_message, None);
    cluster.node_mut(2).stop();
    let node = cluster.node(1);
    eventually("it is fenced", || node.metadata().is_some_and(|m| m.brokers.len() == 1));

    let address = node.address();
    let ran = run_line(&format!("recover confirm --output json --bootstrap-server {address}"));

    assert!(!ran.is_success && ran.warns("broker 2 is down") && ran.warns("t-1"), "{ran:?}");
    let report = ran.json();
    assert_eq!(report["hold"], "on");
    assert_eq!(report["incomplete"][0]["kind"], "broker");
    assert!(report["pendingDeletions"][0].as_str().unwrap().starts_with("unknown"), "{ran:?}");

    assert!(run_line(&format!("cluster unregister --id 2 -b {address}")).is_success);
    let endpoints = format!("cluster list-endpoints --include-fenced-brokers -b {address}");
    eventually("it is unregistered", || !run_line(&endpoints).out.contains("\n2 "));
    let ran = run_line(&format!("recover confirm --bootstrap-server {address}"));
    assert!(!ran.is_success && ran.warns("broker 2 is down"), "{ran:?}");
}

#[test]
fn a_missing_group_fails_only_with_json_output() {
    let node = Node::alone("");
    node.make(&requests::place("__consumer_offsets", &[&[1]]));

    for (options, is_success) in [("", true), (" --json", false), (" --output json", false)] {
        let ran = run(&node, &format!("consumer-groups --describe --group none{options}"));
        assert_eq!(ran.is_success, is_success, "{options}: {ran:?}");
        assert!(format!("{}{}", ran.out, ran.err).contains("Group none not found"), "{ran:?}");
    }
}

#[test]
fn topics_are_described_without_a_controller_quorum() {
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.node(2).create("t", 1);
    let whole = run(cluster.node(2), "topics --describe");
    assert!(whole.is_success && !whole.err.contains(WARNING), "{whole:?}");

    cluster.node_mut(1).kill();
    let node = cluster.node(2);
    let file = node.dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=2000\ndefault.api.timeout.ms=2000\n").unwrap();
    let line = format!("topics --describe --command-config {}", file.display());

    // On a busy host, the broker can miss the short timeout too.
    eventually("the text has the topic", || {
        let ran = run(node, &line);
        assert!(!ran.is_success, "{ran:?}");
        ran.warns("ongoing reassignments") && ran.out == whole.out
    });
    eventually("the JSON has the topic", || {
        let ran = run(node, &format!("{line} --output json"));
        assert!(!ran.is_success, "{ran:?}");
        ran.warns("ongoing reassignments") && ran.json()[0]["topic"] == "t"
    });
}

#[test]
fn a_timeout_without_a_quorum_does_not_blame_the_broker_alone() {
    let mut cluster = Cluster::with_brokers(1, "");
    cluster.node_mut(1).kill();
    let node = cluster.node(2);
    let file = node.dir.join("client.properties");
    fs::write(&file, "request.timeout.ms=2000\ndefault.api.timeout.ms=2000\n").unwrap();

    for command in ["safe-to-stop 2", "reassign-partitions --list"] {
        eventually(command, || {
            let ran = run(node, &format!("{command} --command-config {}", file.display()));
            assert!(!ran.is_success, "{ran:?}");
            // Some of Kafka's tools print their errors on standard output.
            (ran.out + &ran.err).contains("check that a majority of the controllers is running")
        });
    }
}

#[test]
fn a_description_of_topics_waits_for_a_slow_controller() {
    let cluster = Cluster::with_brokers(1, "");
    let (controller, broker) = (cluster.node(1), cluster.node(2));
    broker.create("t", 1);

    controller.freeze();
    let line = format!("topics --describe --bootstrap-server {}", broker.address());
    let describing = thread::spawn(move || run_line(&line));
    thread::sleep(Duration::from_secs(8));
    controller.thaw();

    let ran = describing.join().unwrap();
    assert!(ran.is_success && !ran.err.contains(WARNING), "{ran:?}");
    assert!(ran.out.starts_with("Topic: t"), "{ran:?}");
}
