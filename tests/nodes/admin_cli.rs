//! The admin tools against a real node: what they print, by a broker and by a controller.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::process::CommandExt as _,
    process::{Command, Output, Stdio},
    thread,
};

use vltava_app::{os::limits::host_name, wire::frame::ApiKey};

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, binary, eventually, ports::free_port};

/// The binary under the name of one of Kafka's scripts.
fn tool(name: &str, args: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.arg0(name).args(args).stdin(Stdio::null());
    command
}

fn text(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    // A node that is still starting has its port, and responds when it can serve.
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.lines().all(|line| line.starts_with("waiting for ")), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn run(name: &str, args: &[&str]) -> String {
    text(tool(name, args).output().unwrap())
}

/// What a tool says that fails: standard output and error.
fn refused(name: &str, args: &[&str]) -> String {
    let output = tool(name, args).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn topics(node: &Node, args: &str) -> Output {
    let servers = node.address();
    let words = ["--bootstrap-server", &servers].into_iter().chain(args.split(' '));
    tool("kafka-topics.sh", &words.collect::<Vec<_>>()).output().unwrap()
}

fn life_of_a_topic(node: &Node) {
    assert_eq!(text(topics(node, "--list")), "\n");
    let create = "--create --topic t.1 --partitions 2 --replication-factor 1 \
                  --config retention.ms=1000 --config min.insync.replicas=1";
    let text_of = |args: &str| text(topics(node, args));
    let created = text_of(create);
    let (warning, done) = created.split_once('\n').unwrap();
    assert!(warning.starts_with("WARNING: Due to limitations in metric names"), "{created}");
    assert_eq!(done, "Created topic t.1.\n");
    let again = topics(node, create);
    assert_eq!(again.status.code(), Some(1));
    let again = String::from_utf8(again.stdout).unwrap();
    let error = "Error while executing topic command : Topic 't.1' already exists.\n";
    assert!(again.ends_with(error), "{again}");
    text_of(&format!("{create} --if-not-exists"));
    text_of("--create --topic other --replica-assignment 1,1,1");
    assert_eq!(text_of("--list"), "other\nt.1\n");
    assert_eq!(text_of("--list --topic o.*"), "other\n");

    let described = text_of("--describe --topic t.1");
    let lines: Vec<Vec<&str>> = described.lines().map(|l| l.split('\t').collect()).collect();
    assert_eq!(lines[0][0], "Topic: t.1");
    let id = lines[0][1].strip_prefix("TopicId: ").unwrap();
    assert_eq!(lines[0][2..4], ["PartitionCount: 2", "ReplicationFactor: 1"]);
    let configs = lines[0][4].strip_prefix("Configs: ").unwrap();
    let mut configs: Vec<&str> = configs.split(',').collect();
    configs.sort_unstable();
    assert_eq!(configs, ["min.insync.replicas=1", "retention.ms=1000"]);
    let partition = ["", "Topic: t.1", "Partition: 0", "Leader: 1", "Replicas: 1", "Isr: 1"];
    assert_eq!(lines[1][..6], partition);
    assert_eq!(lines[1][6..], ["Elr: ", "LastKnownElr: "]);
    assert_eq!(lines.len(), 3);
    assert_eq!(text_of(&format!("--describe --topic-id {id}")), described);
    assert_eq!(text_of("--describe --under-replicated-partitions"), "");
    assert_eq!(text_of("--describe --topics-with-overrides").lines().count(), 1);

    assert_eq!(text_of("--alter --topic t.1 --partitions 3"), "");
    assert_eq!(text_of("--describe --topic t.1").lines().count(), 4);
    assert_eq!(text_of("--delete --topic .*"), "");
    assert_eq!(text_of("--list"), "\n");
    let missing = String::from_utf8(topics(node, "--delete --topic t.1").stdout).unwrap();
    let error = "Error while executing topic command : Topic 't.1' does not exist as expected\n";
    assert_eq!(missing, error);
    assert_eq!(text_of("--delete --topic t.1 --if-exists"), "");
}

fn check_quorum_via(connection: [&str; 2], node: &Node, observers: usize) {
    let quorum = |args: &[&str]| run("kafka-metadata-quorum.sh", &[&connection[..], args].concat());
    let status = quorum(&["describe", "--status"]);
    let labels: Vec<&str> = status.lines().map(|l| &l[..24]).map(str::trim_end).collect();
    let expected = [
        "ClusterId:",
        "LeaderId:",
        "LeaderEpoch:",
        "HighWatermark:",
        "MaxFollowerLag:",
        "MaxFollowerLagTimeMs:",
        "CurrentVoters:",
        "CurrentObservers:",
    ];
    assert_eq!(labels, expected);
    let values: Vec<&str> = status.lines().map(|l| &l[24..]).collect();
    assert_eq!(values[0], CLUSTER_ID);
    assert_eq!((values[1], values[4], values[5]), ("1", "0", "0"));
    let endpoint = format!("\"endpoints\": [\"CONTROLLER://{}\"]}}]", node.controller_address());
    assert!(values[6].starts_with("[{\"id\": 1, \"directoryId\": \""), "{status}");
    assert!(values[6].ends_with(&endpoint), "{status}");
    assert_eq!(values[7].matches("\"id\"").count(), observers, "{status}");

    let table = quorum(&["describe", "--replication", "--human-readable"]);
    let rows: Vec<Vec<&str>> =
        table.lines().map(|l| l.split('\t').map(str::trim).collect()).collect();
    let head = ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp"];
    assert_eq!(rows[0][..5], head);
    assert_eq!(rows[0][5..], ["LastCaughtUpTimestamp", "Status", ""]);
    assert_eq!((rows[1][0], rows[1][3], rows[1][6]), ("1", "0", "Leader"));
    assert!(rows[1][4].ends_with(" ms ago"), "{table}");
    assert_eq!(rows.len(), 2 + observers);
    assert!(rows[2..].iter().all(|r| r[6] == "Observer"), "{table}");

    let id = run("kafka-cluster.sh", &["cluster-id", connection[0], connection[1]]);
    assert_eq!(id, format!("Cluster ID: {CLUSTER_ID}\n"));
    let refused = refused(
        "kafka-metadata-quorum.sh",
        &[&connection[..], &["remove-controller", "-i", "7", "-d", CLUSTER_ID]].concat(),
    );
    assert!(refused.contains("kraft.version is 0"), "{refused}");
    let gone = ["unregister", connection[0], connection[1], "--id", "9"];
    let gone = self::refused("kafka-cluster.sh", &gone);
    assert!(gone.contains("Broker ID 9 is not currently registered"), "{gone}");
}

#[test]
fn one_node_tells_of_itself_by_both_listeners() {
    let mut node = Node::alone("");
    node.stop();
    node.start_by(&mut tool("kafka-server-start.sh", &[&node.config()]));
    node.await_listening();
    let (servers, controllers) = (node.address(), node.controller_address());
    life_of_a_topic(&node);
    check_quorum_via(["--bootstrap-server", &servers], &node, 0);
    check_quorum_via(["--bootstrap-controller", &controllers], &node, 0);

    let endpoints = |args: &[&str]| run("kafka-cluster.sh", args);
    let brokers = endpoints(&["list-endpoints", "--bootstrap-server", &servers]);
    let rows: Vec<Vec<&str>> = brokers.lines().map(|l| l.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    let port = node.port.to_string();
    assert_eq!(rows[1], ["1", "127.0.0.1", &port, "null", "unfenced", "broker"]);
    let listed = endpoints(&["list-endpoints", "--bootstrap-controller", &controllers]);
    let row: Vec<&str> = listed.lines().nth(1).unwrap().split_whitespace().collect();
    let port = node.controller.to_string();
    assert_eq!(row, ["1", "127.0.0.1", &port, "null", "controller"]);

    let versions = run("kafka-broker-api-versions.sh", &["--bootstrap-server", &servers]);
    let head = format!("{servers} (id: 1 rack: null isFenced: false) -> (");
    let lines: Vec<&str> = versions.lines().collect();
    assert_eq!(lines[..2], [&head, "\tProduce(0): 0 to 13 [usable: 13],"]);
    assert!(lines.contains(&"\tDescribeQuorum(55): 0 to 2 [usable: 2],"), "{versions}");
    assert_eq!(lines.last(), Some(&")"));
}

#[test]
fn a_broker_forwards_to_a_controller_of_its_own_process() {
    let cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    let (controller, broker) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (servers, controllers) = (broker.address(), controller.controller_address());
    check_quorum_via(["--bootstrap-server", &servers], controller, 1);
    check_quorum_via(["--bootstrap-controller", &controllers], controller, 1);
    let created = topics(broker, "--create --topic t --partitions 1");
    assert_eq!(text(created), "Created topic t.\n");
}

/// The rows of `describe --replication`: id, directory, status.
fn members(connection: [&str; 2]) -> Vec<[String; 3]> {
    let describe = ["describe", "--replication"];
    let table = run("kafka-metadata-quorum.sh", &[&connection[..], &describe].concat());
    let rows = table.lines().skip(1).map(|l| l.split('\t').map(str::trim).collect::<Vec<_>>());
    rows.map(|r| [r[0].to_owned(), r[1].to_owned(), r[6].to_owned()]).collect()
}

#[test]
fn a_controller_is_added_and_removed() {
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Controller]);
    let first = cluster.nodes[0].controller_address();
    for (node, how) in cluster.nodes.iter_mut().zip(["--standalone", "--no-initial-controllers"]) {
        node.configure(&format!("controller.quorum.bootstrap.servers={first}\n"));
        node.format(CLUSTER_ID, &[how]);
        node.restart();
    }
    let (one, two) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (servers, controllers) = (one.address(), one.controller_address());
    let by = [["--bootstrap-server", &servers], ["--bootstrap-controller", &controllers]];
    let status = |id: &str, status: &str| {
        let found = members(by[0]).into_iter().find(|m| m[0] == id);
        found.is_some_and(|m| m[2] == status)
    };
    let file = two.config();
    let file = ["--command-config", &file];
    let quorum =
        |by: [&str; 2], args: &[&str]| run("kafka-metadata-quorum.sh", &[&by[..], args].concat());
    for by in by {
        eventually("controller 2 observes", || status("2", "Observer"));
        let added = quorum(by, &[&file[..], &["add-controller"]].concat());
        let members = members(by);
        let [_, directory, status] = members.iter().find(|m| m[0] == "2").unwrap();
        assert_eq!(status, "Follower");
        let endpoint = format!("CONTROLLER://{}", two.controller_address());
        assert_eq!(
            added,
            format!("Added controller 2 with directory id {directory} and endpoints: {endpoint}\n")
        );
        let twice = [&by[..], &file, &["add-controller"]].concat();
        assert!(refused("kafka-metadata-quorum.sh", &twice).contains("already part of the set"));
        let removed = quorum(by, &["remove-controller", "-i", "2", "-d", directory]);
        let text = format!("Removed KRaft controller 2 with directory id {directory}\n");
        assert_eq!(removed, text);
    }

    // It is gone for good.
    cluster.nodes[1].kill();
    let forget = |id| ["unregister-controller", by[0][0], by[0][1], "--id", id];
    let rejection = refused("kafka-cluster.sh", &forget("1"));
    assert!(rejection.contains("is a quorum voter: remove it first"), "{rejection}");
    let output = run("kafka-cluster.sh", &forget("2"));
    assert_eq!(output, "Controller 2 is no longer registered.\n");
    let rejection = refused("kafka-cluster.sh", &forget("2"));
    assert!(rejection.contains("Controller ID 2 is not currently registered"), "{rejection}");
}

/// A dynamic quorum of three controllers, and the broker 4.
fn three_voters_and_a_broker() -> Cluster {
    let roles = [Roles::Controller, Roles::Controller, Roles::Controller, Roles::Broker];
    let mut cluster = Cluster::unformatted(&roles);
    let all: Vec<_> = cluster.nodes[..3].iter().map(|node| node.controller_address()).collect();
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        node.configure(&format!(
            "controller.quorum.bootstrap.servers={}\ncontroller.quorum.auto.join.enable={}\n",
            all.join(","),
            index < 3
        ));
        let how = if index == 0 { "--standalone" } else { "--no-initial-controllers" };
        node.format(CLUSTER_ID, &[how]);
        node.restart();
    }
    eventually("three voters", || with_status(&cluster, "Follower").len() == 2);
    cluster
}

fn with_status(cluster: &Cluster, status: &str) -> Vec<[String; 3]> {
    let members = members(["--bootstrap-server", &cluster.nodes[3].address()]);
    members.into_iter().filter(|member| member[2] == status).collect()
}

#[test]
fn the_removal_of_the_active_controller_succeeds_through_a_broker() {
    let cluster = three_voters_and_a_broker();
    let by = ["--bootstrap-server", &cluster.nodes[3].address()];
    for _ in 0..2 {
        eventually("a leader", || with_status(&cluster, "Leader").len() == 1);
        let [id, directory, _] = &with_status(&cluster, "Leader")[0];
        let remove = ["remove-controller", "-i", id, "-d", directory];
        run("kafka-metadata-quorum.sh", &[&by[..], &remove].concat());
    }
}

#[test]
fn a_voter_that_has_just_died_does_not_count_for_a_removal_or_a_stop() {
    let mut cluster = three_voters_and_a_broker();
    let servers = cluster.nodes[3].address();
    let by = ["--bootstrap-server", &servers];
    let followers = with_status(&cluster, "Follower");
    let [id, directory, _] = &followers[0];
    cluster.node_mut(followers[1][0].parse().unwrap()).kill();

    let requested =
        crate::healing::vltava(&format!("safe-to-stop {id} --bootstrap-server {servers}"));
    assert!(requested.is_err(), "{requested:?}");
    let remove = ["remove-controller", "-i", id, "-d", directory];
    let output = refused("kafka-metadata-quorum.sh", &[&by[..], &remove].concat());
    assert!(output.contains("the quorum would have no majority"), "{output}");

    assert_eq!(with_status(&cluster, "Follower").len(), 2);
    cluster.nodes[3].create("the-quorum-still-commits", 1);
}

#[test]
fn every_controller_leads_to_the_active_one() {
    let nodes = Cluster::with(&[Roles::Controller; 3], "").nodes;
    // The leader knows the directory of a follower that has called it.
    let unknown = "A".repeat(22);
    let first = nodes[0].controller_address();
    eventually("all followers call", || {
        members(["--bootstrap-controller", &first]).iter().all(|m| m[1] != unknown)
    });
    let output: Vec<Vec<[String; 3]>> = nodes
        .iter()
        .map(|n| members(["--bootstrap-controller", &n.controller_address()]))
        .collect();
    assert_eq!(
        output[0].iter().map(|m| &*m[2]).collect::<Vec<_>>(),
        ["Leader", "Follower", "Follower"]
    );
    assert_eq!(output, vec![output[0].clone(); 3]);
    for node in &nodes {
        let at = ["unregister", "--bootstrap-controller", &node.controller_address(), "--id", "9"];
        let gone = refused("kafka-cluster.sh", &at);
        assert!(gone.contains("Broker ID 9 is not currently registered"), "{gone}");
    }
}

#[test]
fn mistakes_are_named() {
    let quorum = |args: &[&str]| refused("kafka-metadata-quorum.sh", args);
    let at = ["--bootstrap-server", "127.0.0.1:1"];
    for (args, text) in [
        (&["describe"][..], "One of --status or --replication must be specified"),
        (&["describe", "--status", "--replication"][..], "Only one of --status or --replication"),
        (&["describe", "--status", "--human-readable"][..], "only supported along with"),
        (&["add-controller"][..], "You must supply the configuration file of the controller"),
        (
            &["remove-controller", "-i", "-1", "-d", CLUSTER_ID][..],
            "Invalid negative --controller-id",
        ),
        (&["remove-controller", "-i", "1", "-d", "x"][..], "Failed to parse"),
    ] {
        let output = quorum(&[&at[..], args].concat());
        assert!(output.contains(text), "{args:?}: {output}");
    }
    let neither = quorum(&["describe", "--status"]);
    assert!(neither.contains("--bootstrap-server"), "{neither}");
    let both = [&at[..], &["--bootstrap-controller", "h:1", "describe", "--status"]].concat();
    assert!(quorum(&both).contains("cannot be used with"));
    let dry = ["remove-controller", "-i", "3", "-d", CLUSTER_ID, "--dry-run"];
    let dry = run("kafka-metadata-quorum.sh", &[&at[..], &dry].concat());
    let expected =
        format!("DRY RUN of removing KRaft controller 3 with directory id {CLUSTER_ID}\n");
    assert_eq!(dry, expected);
}

#[test]
fn a_tool_says_what_it_waits_for() {
    let dir = tempfile::tempdir().unwrap();
    let (file, port) = (dir.path().join("client"), free_port());
    fs::write(&file, "default.api.timeout.ms=1400\n").unwrap();
    let (file, at) = (file.to_str().unwrap(), format!("127.0.0.1:{port}"));
    for (name, args) in [
        ("kafka-topics.sh", &["--list"][..]),
        ("kafka-cluster.sh", &["cluster-id"]),
        ("kafka-metadata-quorum.sh", &["describe", "--status"]),
    ] {
        let (flag, before) = match name {
            "kafka-cluster.sh" => ("--config", false),
            _ => ("--command-config", true),
        };
        let to = ["--bootstrap-server", &at, flag, file];
        let args = if before { [&to, args].concat() } else { [args, &to].concat() };
        let ran = tool(name, &args).output().unwrap();
        let err = String::from_utf8(ran.stderr).unwrap();
        let waits = format!("waiting for {at}, up to 1 s: ");
        assert_eq!(err.matches(&waits).count(), 1, "{name}: {err}");
    }
}

#[test]
fn a_stopped_voter_of_an_idle_quorum_lags() {
    let mut cluster = Cluster::with(&[Roles::Controller; 3], "");
    let active = cluster.active();
    let address = cluster.nodes[active].controller_address();
    let status = |key: &str| {
        let args = ["--bootstrap-controller", &address, "describe", "--status", "--json"];
        let json: serde_json::Value = run("kafka-metadata-quorum.sh", &args).parse().unwrap();
        json[key].as_i64().unwrap()
    };
    eventually("all have caught up", || status("maxFollowerLag") == 0);

    // Not the first voter, which is the one to be reported among equal logs.
    cluster.nodes[if active == 2 { 1 } else { 2 }].kill();
    eventually("it lags", || !(0..2000).contains(&status("maxFollowerLagTimeMs")));
}

#[test]
fn a_controller_that_listens_everywhere_is_added_by_its_host_name() {
    let cluster = Cluster::unformatted(&[Roles::Controller]);
    let node = cluster.node(1);
    let (address, file) = (node.controller_address(), node.config());
    for host in ["", "0.0.0.0"] {
        node.configure(&format!(
            "controller.quorum.bootstrap.servers={address}\nlisteners=CONTROLLER://{host}:9093\n"
        ));
        node.format(CLUSTER_ID, &["--no-initial-controllers", "--ignore-formatted"]);

        let by = ["--bootstrap-controller", &address, "--command-config", &file];
        let args = [&by[..], &["add-controller", "--dry-run"]].concat();
        let output = run("kafka-metadata-quorum.sh", &args);
        assert!(output.ends_with(&format!("CONTROLLER://{}:9093\n", host_name())), "{output}");
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut body = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut body)?;
    Ok([&size[..], &body].concat())
}

/// Forwards one connection to `target`, and closes it in place of a response to `lost`.
fn forward(listener: &TcpListener, target: &str, lost: Option<ApiKey>) -> io::Result<()> {
    let (mut client, _) = listener.accept()?;
    let mut broker = TcpStream::connect(target)?;
    loop {
        let request = read_frame(&mut client)?;
        broker.write_all(&request)?;
        let response = read_frame(&mut broker)?;
        if lost.is_some_and(|key| request[4..6] == key.code().to_be_bytes()) {
            return Ok(());
        }
        client.write_all(&response)?;
    }
}

#[test]
fn a_change_whose_response_is_lost_is_not_called_a_failure() {
    let node = Node::alone("");
    for (action, key) in [
        ("--create --partitions 1", ApiKey::CreateTopics),
        ("--alter --partitions 2", ApiKey::CreatePartitions),
        ("--delete", ApiKey::DeleteTopics),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let line =
            format!("--bootstrap-server {} --topic t {action}", listener.local_addr().unwrap());
        let target = node.address();
        thread::spawn(move || [Some(key), None].map(|lost| forward(&listener, &target, lost)));

        let output = refused("kafka-topics.sh", &line.split(' ').collect::<Vec<_>>());
        assert!(output.contains("The outcome is unknown"), "{action}: {output}");
    }
}
