//! `vltava takeover` on directories in Apache Kafka's format, which a rollback makes of ours. Real Kafka
//! releases are in `tests/system/migration`.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    process::Command,
};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, read, requests};

const MARKER_BYTES: u64 = 78;

fn vltava(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.args(words.split_whitespace());
    command
}

/// The output of a command, which must end with this exit code.
fn stdout_of(words: &str, code: i32) -> String {
    let output = vltava(words).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{words}: {text}");
    text
}

fn takeover(node: &Node, words: &str, code: i32) -> String {
    stdout_of(&format!("takeover {words} -c {}", node.config()), code)
}

fn send(producer: &BaseProducer) {
    for partition in 0..2 {
        producer
            .send(BaseRecord::<str, str>::to("t").partition(partition).payload("v"))
            .map_err(|(e, _)| e)
            .unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// A stopped Kafka with one record in each of two partitions of `t`.
fn kafka() -> Node {
    let mut node = Node::alone("");
    node.create("t", 2);
    send(&node.client().create().unwrap());
    node.stop();
    takeover(&node, "rollback", 0);
    fs::remove_file(node.data.join("takeover.json")).unwrap();
    node
}

fn append(node: &Node, lines: &str) {
    let text = fs::read_to_string(node.config()).unwrap();
    fs::write(node.config(), format!("{text}\n{lines}\n")).unwrap();
}

#[test]
fn plan_run_and_config_check_refuse_what_the_start_would() {
    let node = kafka();
    append(&node, "num.io.treads=4");
    assert!(takeover(&node, "plan", 0).contains("num.io.treads is ignored"));
    let taken = std::net::TcpListener::bind(node.controller_address()).unwrap();
    assert!(takeover(&node, "plan", 1).contains("is in use"));
    drop(taken);
    append(
        &node,
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\nssl.keystore.location=/no/such.jks",
    );
    for text in [
        takeover(&node, "plan", 1),
        takeover(&node, "run", 1),
        stdout_of(&format!("config check {}", node.config()), 1),
    ] {
        assert!(text.contains("ssl.keystore.location=/no/such.jks"), "{text}");
    }
}

#[test]
fn new_defaults_are_announced_and_expected_and_stay_out_of_a_rollback() {
    // With its default factor, the topic is marked to grow.
    let mut node = Node::alone("");
    node.make(&requests::create("t", 2, -1));
    send(&node.client().create().unwrap());
    node.stop();
    let rollback = takeover(&node, "rollback", 0);
    assert!(
        rollback.contains("the default of default.replication.factor is 1 again"),
        "{rollback}"
    );
    fs::remove_file(node.data.join("takeover.json")).unwrap();

    let snapshots = fs::read_dir(node.data.join("__cluster_metadata-0")).unwrap();
    let snapshots: Vec<_> = snapshots
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|suffix| suffix == "checkpoint"))
        .map(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned())
        .collect();
    assert!(!snapshots.is_empty() && snapshots.iter().all(|text| !text.contains("vltava.")));

    let plan = takeover(&node, "plan", 0);
    for key in ["default.replication.factor", "min.insync.replicas", "vltava.topic.undelete.ms"] {
        assert!(plan.contains(&format!("changes  the default of {key} is ")), "{plan}");
    }

    let (list, earlier) = (takeover(&node, "verify", 0), node.dir.join("before.txt"));
    fs::write(&earlier, &list).unwrap();
    append(&node, "min.insync.replicas=2");
    takeover(&node, "run", 0);
    node.restart();
    eventually("the broker is there", || node.metadata().is_some_and(|m| m.brokers.len() == 1));
    node.stop();
    let verify = format!("verify --against {}", earlier.display());
    takeover(&node, &verify, 0);

    // A value that was chosen must stay.
    assert!(list.contains("min.insync.replicas=1"), "{list}");
    fs::write(&earlier, list.replace("min.insync.replicas=1", "min.insync.replicas=3")).unwrap();
    assert!(takeover(&node, &verify, 1).contains("min.insync.replicas=3"));
}

#[test]
fn records_that_would_not_be_served_are_refused() {
    let node = kafka();
    let file = node.data.join("t-0/partition.metadata");
    fs::write(&file, "version: 0\ntopic_id: BQUFBQUFBQUFBQUFBQUFBQ\n").unwrap();
    for command in ["plan", "verify", "run"] {
        assert!(takeover(&node, command, 1).contains("has topic id BQUFBQUFBQUFBQUFBQUFBQ"));
    }
    fs::remove_file(file).unwrap();
    takeover(&node, "plan", 0);
    fs::remove_dir_all(node.data.join("t-1")).unwrap();
    assert!(takeover(&node, "plan", 1).contains("replica t-1 has no directory here and no other"));
}

#[test]
fn the_metadata_of_another_cluster_is_refused() {
    let (node, other, dir) = (kafka(), kafka(), tempfile::tempdir().unwrap());
    takeover(&other, &format!("plan --output {}", dir.path().display()), 0);
    let file =
        fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path().display().to_string();
    assert!(
        takeover(&node, &format!("run --from {file}"), 1)
            .contains("another cluster with the same id")
    );
    let renamed = file.replace(CLUSTER_ID, "other");
    fs::rename(file, &renamed).unwrap();
    assert!(
        takeover(&node, &format!("run --from {renamed}"), 1)
            .contains("it belongs to cluster other")
    );
}

/// Gives the node's files to another user, if this is root. Returns their owner.
fn give_away(node: &Node) -> u32 {
    let owner = || fs::metadata(node.data.join("meta.properties")).unwrap().uid();
    if owner() == 0 {
        let home = node.data.parent().unwrap();
        for dir in home.ancestors().take_while(|dir| *dir != std::env::temp_dir()).take(2) {
            fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
        }
        assert!(
            Command::new("chown").args(["-R", "4321:4321"]).arg(home).status().unwrap().success()
        );
    }
    owner()
}

#[test]
fn a_plan_that_replays_held_appends_leaves_the_files_to_their_owner() {
    let mut node = Node::alone("");
    node.create("t", 2);
    send(&node.client().create().unwrap());
    eventually("there is a manifest", || node.data.join(".vltava_manifest").exists());
    node.kill();

    // A ring of format 11, with no record in its two halves.
    let mut ring = [&b"vltava-held-1\n\0\0"[..], &[0; 8], &4096_u64.to_be_bytes()].concat();
    ring.resize(3 * 4096, 0);
    let ring_file = node.data.join("vltava-held-appends");
    fs::write(&ring_file, ring).unwrap();
    let owner = give_away(&node);

    vltava(&format!("takeover plan -c {}", node.config())).output().unwrap();

    assert!(!ring_file.exists());
    for file in fs::read_dir(&node.data).unwrap().map(Result::unwrap) {
        assert_eq!(file.metadata().unwrap().uid(), owner, "{file:?}");
    }
}

#[test]
fn new_files_get_the_owner_and_mode_of_the_old_ones() {
    let node = kafka();
    let meta = node.data.join("meta.properties");
    fs::set_permissions(&meta, fs::Permissions::from_mode(0o640)).unwrap();
    // As Kafka leaves them.
    let files = fs::read_dir(node.data.join("__cluster_metadata-0")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let snapshots = paths.filter(|path| path.extension().is_some_and(|end| end == "checkpoint"));
    let protect = |path| fs::set_permissions(path, fs::Permissions::from_mode(0o400)).unwrap();
    let kept = node.data.join("__cluster_metadata-0/0-0.checkpoint.kafka");
    fs::write(&kept, "").unwrap();
    assert!(snapshots.chain([kept]).map(protect).count() > 1);
    let owner = give_away(&node);
    takeover(&node, "run", 0);
    for name in ["meta.properties", "takeover.json", "__cluster_metadata-0/quorum-state"] {
        let found = fs::metadata(node.data.join(name)).unwrap();
        assert_eq!((found.uid(), found.mode() & 0o777), (owner, 0o640), "{name}");
    }
}

#[test]
fn a_container_takes_over_when_it_is_told_to() {
    let mut node = kafka();
    let mut command = vltava("container");
    for line in fs::read_to_string(node.config()).unwrap().lines() {
        if let Some((key, value)) = line.split_once('=') {
            command.env(format!("KAFKA_{}", key.to_uppercase().replace('.', "_")), value);
        }
    }
    let refused = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(refused.contains("VLTAVA_TAKEOVER=true"), "{refused}");
    node.start_by(command.env("VLTAVA_TAKEOVER", "true"));
    node.await_listening();
    assert_eq!(read(node.client(), "t", 2, 2).len(), 2);
}

#[test]
fn a_marker_that_kafka_skipped_is_written() {
    let mut node = Node::alone("");
    node.create("t", 2);
    let producer: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    send(&producer);
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    let servers = format!("--bootstrap-server {}", node.address());
    let is_complete =
        || stdout_of(&format!("transactions {servers} list"), 0).contains("CompleteCommit");
    eventually("the transaction is complete", is_complete);
    node.stop();
    takeover(&node, "rollback", 0);

    let partition_dir = node.data.join("t-1");
    let log = fs::OpenOptions::new()
        .write(true)
        .open(partition_dir.join("00000000000000000000.log"))
        .unwrap();
    log.set_len(log.metadata().unwrap().len() - MARKER_BYTES).unwrap();
    let derived = fs::read_dir(&partition_dir).unwrap().map(|entry| entry.unwrap().path());
    let derived =
        derived.filter(|path| path.extension().is_some_and(|e| e != "log" && e != "metadata"));
    let checkpoints =
        ["recovery-point-offset-checkpoint", "replication-offset-checkpoint", ".vltava_clean_logs"];
    for path in derived.chain(checkpoints.map(|name| node.data.join(name))) {
        fs::remove_file(path).unwrap();
    }
    takeover(&node, "run", 0);
    node.restart();
    // The abort of its next transaction must not take the committed record along.
    producer.begin_transaction().unwrap();
    send(&producer);
    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
    eventually("each partition has two markers", || {
        stdout_of(&format!("get-offsets {servers} --topic t"), 0) == "t:0:4\nt:1:4\n"
    });
    let mut committed = node.client();
    committed.set("isolation.level", "read_committed");
    assert_eq!(read(committed, "t", 2, 2).len(), 2);
}

#[test]
fn kafka_3_3_stays_reachable_until_a_feature_is_raised() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings(
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\n\
         super.users=User:ANONYMOUS\n",
    );
    let node = &mut cluster.nodes[0];
    node.configure(&settings);
    node.format(CLUSTER_ID, &["--release-version", "3.3"]);
    node.restart();
    node.create("t", 1);
    let consumer: BaseConsumer = node.client().set("group.id", "g").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, Offset::Offset(5)).unwrap();
    consumer.commit(&offsets, CommitMode::Sync).unwrap();
    node.stop();
    let plan = takeover(node, "plan", 0);
    assert!(
        plan.contains("Apache Kafka 3.3 to 4.4 can start")
            && plan.contains("edit     set authorizer.class.name="),
        "{plan}"
    );

    node.restart();
    assert_eq!(
        consumer.committed_offsets(offsets, WAIT_TIMEOUT).unwrap().elements()[0].offset(),
        Offset::Offset(5)
    );
    let output = stdout_of(
        &format!("features --bootstrap-server {} upgrade --release-version 4.0", node.address()),
        0,
    );
    assert!(output.contains("needs Apache Kafka 4.0 or later; before, 3.3"), "{output}");
    node.stop();
    assert!(takeover(node, "rollback", 0).contains("Apache Kafka 4.0 to 4.4 can start"));
}

#[test]
fn a_rollback_needs_a_kafka_that_can_load_the_metadata() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings("");
    let node = &mut cluster.nodes[0];
    node.configure(&settings);
    node.format(CLUSTER_ID, &["--release-version", "3.3"]);
    node.restart();
    let group = "--alter --group g --add-config consumer.session.timeout.ms=50000";
    stdout_of(&format!("configs --bootstrap-server {} {group}", node.address()), 0);
    node.stop();
    for words in ["plan", "rollback", "rollback --kafka-version 3.9.1"] {
        assert!(takeover(node, words, 1).contains("group configs require Apache Kafka 4.0"));
    }
    assert!(takeover(node, "rollback --kafka-version 4.0", 0).contains("4.0 to 4.4 can start"));
}

#[test]
fn acls_that_would_have_another_effect_are_reported() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n",
    );
    let node = &mut cluster.nodes[0];
    node.configure(&settings);
    node.format(CLUSTER_ID, &["--release-version", "3.9"]);
    node.restart();
    let acl = "--add --allow-principal User:a --allow-host 127.0.0.0/8 --operation All --topic t";
    stdout_of(&format!("acls --bootstrap-server {} {acl}", node.address()), 0);
    node.stop();
    takeover(node, "rollback --kafka-version 4.4", 0);
    append(node, "authorizer.class.name=");
    let plan = takeover(node, "plan", 1);
    assert!(plan.contains("REFUSES  ACL User:a from 127.0.0.0/8 on t has a CIDR host"), "{plan}");
    assert!(plan.contains("changes  the ACLs are NOT ENFORCED"), "{plan}");
}

#[test]
fn a_rollback_drops_protections_only_by_name() {
    let mut node = Node::alone(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n",
    );
    let acl = "--add --deny-principal Group:interns --operation Read --topic t";
    stdout_of(&format!("acls --bootstrap-server {} {acl}", node.address()), 0);
    let hold = node.alter((requests::BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    assert_eq!(hold.error_message, None);
    node.stop();

    assert!(takeover(&node, "rollback --drop-deletion-hold", 1).contains("Group:interns on t"));
    assert!(takeover(&node, "rollback --drop-group-denials", 1).contains("no deletion hold"));
    takeover(&node, "rollback --drop-group-denials --drop-deletion-hold", 0);
}

#[test]
fn a_rollback_names_deleted_topics_and_waits_only_for_those_kept_by_choice() {
    for (settings, code) in [("", 0), ("vltava.topic.undelete.ms=3600000\n", 1)] {
        let mut node = Node::alone(settings);
        node.create("gone", 1);
        stdout_of(
            &format!("topics --bootstrap-server {} --delete --topic gone", node.address()),
            0,
        );
        node.stop();

        let output = takeover(&node, "rollback", code);
        assert!(output.contains("deleted topic gone for good"), "{output}");
    }
}

#[test]
fn a_joined_broker_does_not_start_under_empty_controllers() {
    let mut cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    let broker = cluster.node_mut(2);
    broker.create("t", 2);
    send(&broker.client().create().unwrap());
    broker.stop();
    append(broker, "vltava.takeover.join=true");

    let controller = cluster.node_mut(1);
    controller.kill();
    controller.lose("data");
    controller.format(CLUSTER_ID, &[]);
    controller.restart();

    let broker = cluster.node_mut(2);
    broker.start();
    broker.await_log("know neither broker 2");
    assert!(!broker.ended().success());
    assert!(broker.data.join("t-0").exists());
}

#[test]
fn a_running_joined_broker_does_not_register_with_empty_controllers() {
    let mut cluster = Cluster::with(&[Roles::Controller, Roles::Broker], "");
    let broker = cluster.node_mut(2);
    broker.stop();
    append(broker, "vltava.takeover.join=true");
    broker.restart();
    broker.create("t", 2);
    send(&broker.client().create().unwrap());

    // A controller compares histories only once it has one.
    broker.freeze();
    let controller = cluster.node_mut(1);
    controller.kill();
    controller.lose("data");
    controller.format(CLUSTER_ID, &[]);
    controller.start();
    let history = controller.data.join("__cluster_metadata-0/history");
    eventually("the controller has a history", || history.exists());

    let broker = cluster.node_mut(2);
    broker.thaw();
    broker.await_log("Failed to send a heartbeat to the controller: INCONSISTENT_HISTORY");

    // A registration would let the next start pass.
    broker.kill();
    broker.start();
    broker.await_log("know neither broker 2");
    assert!(!broker.ended().success());
    assert!(broker.data.join("t-0").exists());
}

#[test]
fn a_file_that_does_not_fit_the_quorum_is_refused() {
    let node = kafka();
    let state = r#"{"leaderEpoch":9,"currentVoters":[{"voterId":1}],"data_version":0}"#;
    fs::write(node.data.join("__cluster_metadata-0/quorum-state"), state).unwrap();
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    append(&node, &format!("controller.quorum.voters=1@{free}"));
    assert!(takeover(&node, "plan", 1).contains("where it has no listener"));
    let listener = format!("PLAINTEXT://{}", node.address());
    append(
        &node,
        &format!(
            "process.roles=broker\ncontroller.quorum.voters=5@{free}\nlisteners={listener}\n\
         advertised.listeners={listener}"
        ),
    );
    assert!(takeover(&node, "run", 1).contains("node 1 is a controller of Apache Kafka's quorum"));
}
