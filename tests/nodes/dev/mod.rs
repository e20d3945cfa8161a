//! `vltava dev`, and what an operator finds in the logs and metrics of its nodes.

mod control;
mod files;
mod lifetime;
mod program;

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::harness::{Cluster, Roles, eventually};

/// Stops its cluster when dropped.
struct Dev(Child);

impl Dev {
    /// Returns when the cluster is ready, with what it printed.
    fn start(dir: &Path, words: &str) -> (Self, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
        command.args(["dev", "--dir"]).arg(dir).args(words.split_whitespace());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let output: Vec<_> = lines.take_while(|line| !line.starts_with("Ctrl-C")).collect();
        (Self(child), output.join("\n"))
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        kill("-TERM", &self.0.id().to_string());
        self.0.wait().unwrap();
    }
}

fn kill(signal: &str, pid: &str) {
    Command::new("sh").args(["-c", &format!("kill {signal} {pid}")]).status().unwrap();
}

/// The first of nine free ports among the 1,000 from `start`, which no other test may name. They are
/// below the ephemeral ports, which parallel tests get while a cluster is stopped.
fn ports_in_a_row(start: u16) -> u16 {
    let is_free =
        |first: &u16| (*first..first + 9).all(|p| TcpListener::bind(("127.0.0.1", p)).is_ok());
    (start..start + 990).step_by(9).find(is_free).unwrap()
}

fn tool(port: u16, words: &str) -> String {
    let words = format!("{words} --bootstrap-server 127.0.0.1:{port}");
    let output =
        Command::new(env!("CARGO_BIN_EXE_vltava")).args(words.split(' ')).output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_cluster_starts_without_a_file_and_logs_what_happens() {
    let dir = tempfile::tempdir().unwrap();
    let port = ports_in_a_row(17_000);
    let log = |id| fs::read_to_string(dir.path().join(format!("node-{id}/server.log"))).unwrap();
    let logs = || (1..=3).map(log).collect::<String>();

    let (dev, message) = Dev::start(dir.path(), &format!("--nodes 3 --port {port}"));
    assert!(message.contains(&format!("http://127.0.0.1:{}/", port + 2)), "{message}");
    let registry =
        message.lines().find_map(|line| line.strip_prefix("  schema registry    ")).unwrap();
    assert!(!registry.ends_with(":8081"), "only a cluster on port 9092 takes that");
    assert!(control::http_get(registry, "/subjects", "").ends_with("[]"));
    tool(port, "topics --create --topic kept --replica-assignment 3:1:2");
    // Only node 1 is sure to know of it by now, and the doctor queries its leader once.
    eventually("node 3 has the topic", || tool(port + 6, "topics --list").contains("kept"));
    let diagnosis = tool(port, "doctor --strict");
    assert!(diagnosis.ends_with("nothing is wrong\n"), "{diagnosis}");
    tool(port, "topics --create --topic gone");
    tool(port, "topics --delete --topic gone");
    let third = message.lines().find(|line| line.trim_start().starts_with("node 3")).unwrap();
    kill("-KILL", third.rsplit(' ').next().unwrap());
    eventually("the leader moves", || {
        tool(port, "topics --describe --topic kept").contains("Leader: 1")
    });
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_vltava"));
    doctor.args(["doctor", "--bootstrap-server", &format!("127.0.0.1:{port}")]);
    let diagnosis = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
    assert!(diagnosis.contains("broker 3 is registered but not running"), "{diagnosis}");
    assert!(!diagnosis.contains("cannot be created"), "{diagnosis}");
    for text in [
        "Starting Vltava",
        "Deleted topic gone",
        "Shrinking ISR, as broker 3 was fenced: kept-0",
        "Leader changed from 3 to 1 (the old leader was fenced)",
    ] {
        eventually(text, || logs().contains(text));
    }
    drop(dev);

    let errors = || logs().lines().filter(|line| line.contains(" ERROR ")).count();
    let before = errors();
    let (dev, _) = Dev::start(dir.path(), "");
    assert_eq!(tool(port, "topics --list"), "kept\n");
    drop(dev);
    assert_eq!(errors(), before, "a clean start and stop logs no error:\n{}", logs());

    let elsewhere = tempfile::tempdir().unwrap();
    let moved = elsewhere.path().join("moved");
    fs::rename(dir.path(), &moved).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let output = command.args(["dev", "--dir"]).arg(&moved).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("was copied or moved"), "{output:?}");
    assert!(!dir.path().exists());
}

#[test]
fn every_isr_change_that_a_leader_requests_is_logged() {
    let settings = "replica.lag.time.max.ms=1000\nreplica.fetch.wait.max.ms=100\n\
        broker.session.timeout.ms=60000\n";
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker], settings);
    cluster.await_brokers();
    // On the active controller the metadata reaches the partition before the response does.
    let (leader, follower) = (cluster.node(1), cluster.node(2));
    let port = leader.address().rsplit(':').next().unwrap().parse().unwrap();
    tool(port, "topics --create --topic t --replica-assignment 1:2");
    let count = |text: &str| leader.log().lines().filter(|line| line.contains(text)).count();
    follower.freeze();
    tool(port, "verifiable-producer --topic t --max-messages 1 --acks 1");
    eventually("the ISR shrinks", || count("Shrinking ISR from [1, 2] to [1]") == 1);
    follower.thaw();
    eventually("the ISR expands", || count("Expanding ISR from [1] to [1, 2]") == 1);
}

#[test]
fn a_replica_that_is_reassigned_away_is_not_logged_as_lagging() {
    let cluster = Cluster::with(&[Roles::Both, Roles::Broker, Roles::Broker], "");
    cluster.await_brokers();
    let leader = cluster.node(1);
    let port = leader.address().rsplit(':').next().unwrap().parse().unwrap();
    tool(port, "topics --create --topic t --replica-assignment 1:2");
    let plan = leader.dir.join("plan.json");
    let moves = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,3]}]}"#;
    fs::write(&plan, moves).unwrap();
    tool(
        port,
        &format!("reassign-partitions --execute --reassignment-json-file {}", plan.display()),
    );
    leader.await_log("The reassignment has ended with replicas [1, 3]");
    assert!(!leader.log().contains("Out of sync"));
}
