//! A lost quorum: foreign histories are rejected, and `vltava recover` brings every record back.

use std::{fs, path::Path, thread::sleep, time::Duration};

use rdkafka::Offset;
use vltava_app::wire::api::cluster::InitProducerIdRequest;

use super::{assert_fails, assert_has, commit, committed, entries, tool, vltava, write};
use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, requests};

const APART: [Roles; 5] =
    [Roles::Controller, Roles::Controller, Roles::Controller, Roles::Broker, Roles::Broker];
const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

pub(super) fn recover(step: &str, node: &Node, dir: &Path) -> Result<String, String> {
    vltava(&format!("recover {step} -c {} --dir {}", node.config(), dir.display()))
}

fn destroy(node: &Node, format: &[&str]) {
    fs::remove_dir_all(&node.data).unwrap();
    node.format(CLUSTER_ID, format);
}

fn producer_id(node: &Node) -> i64 {
    let request =
        InitProducerIdRequest { producer_id: -1, producer_epoch: -1, ..Default::default() };
    let mut id = -1;
    eventually("a producer id", || {
        id = node.call(&request, 4).producer_id;
        id >= 0
    });
    id
}

/// The runbook's steps on a stopped cluster. The controllers start in `order`, after the brokers.
fn recover_all(cluster: &mut Cluster, order: [i32; 3]) -> String {
    let dir = tempfile::tempdir().unwrap();
    cluster.nodes.iter().for_each(|node| _ = recover("plan", node, dir.path()).unwrap());
    let reports = order.map(|id| recover("run", cluster.node(id), dir.path()).unwrap());
    cluster.nodes.iter_mut().filter(|node| !node.is_controller()).for_each(Node::start);
    for id in order {
        cluster.node_mut(id).start();
        sleep(Duration::from_millis(300));
    }
    let broker = cluster.brokers().next().unwrap();
    tool(broker, &format!("recover verify --dir {}", dir.path().display())).unwrap();
    reports[0].clone()
}

#[test]
fn every_record_survives_the_loss_of_two_or_three_controllers_in_every_start_order() {
    let mut cluster = Cluster::with(&APART, "");
    cluster.create("t", 3);
    let mut last_id = -1;
    for (round, (order, lost)) in
        [2, 3].into_iter().flat_map(|n| ORDERS.map(|o| (o, n))).enumerate()
    {
        write(&cluster, "t", 3, round * 30..(round + 1) * 30);
        commit(&cluster, "t", round as i64 + 1);
        let before = producer_id(cluster.node(4));
        assert!(before > last_id);
        cluster.nodes.iter_mut().for_each(Node::kill);
        (1..=lost).for_each(|id| destroy(cluster.node(id), &[]));
        let report = recover_all(&mut cluster, order);
        assert!(report.contains(&format!("recovery {}", round + 1)), "{report}");
        assert_has(&cluster, "t", 3, (round + 1) * 30);
        assert_eq!(committed(&cluster, "t"), Offset::Offset(round as i64 + 1));
        last_id = before;
    }
}

#[test]
fn formatted_controllers_that_start_first_cannot_splice_their_history() {
    let mut cluster = Cluster::with(&APART, "vltava.http.listener=127.0.0.1:HTTP\n");
    cluster.create("t", 3);
    write(&cluster, "t", 3, 0..30);
    (1..=3).for_each(|id| cluster.node_mut(id).kill());
    for id in [1, 2] {
        destroy(cluster.node(id), &[]);
        cluster.node_mut(id).restart();
    }
    cluster.node(4).await_log("INCONSISTENT_HISTORY");
    cluster.node_mut(3).restart();
    for id in [1, 3, 4] {
        let health = || cluster.node(id).get("/healthz", "*/*");
        eventually("it is unhealthy", || {
            health().is_some_and(|(code, text)| code == 503 && text.contains("recover"))
        });
    }
    cluster.nodes.iter_mut().for_each(Node::kill);
    let report = recover_all(&mut cluster, [1, 2, 3]);
    assert!(report.contains("with 1 topic(s)"), "{report}");
    assert_has(&cluster, "t", 3, 30);
}

#[test]
fn a_dynamic_quorum_of_combined_nodes_is_recovered_from_old_metadata_and_the_disks() {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let all =
        |show: fn(&Node) -> String| cluster.nodes.iter().map(show).collect::<Vec<_>>().join(",");
    let voters =
        all(|n| format!("{}@{}:AAAAAAAAAAAAAAAAAAAA{}A", n.id, n.controller_address(), n.id));
    let settings = format!(
        "controller.quorum.bootstrap.servers={}\nmetadata.log.dir=DIR/meta\n",
        all(Node::controller_address)
    );
    let settings = cluster.settings(&settings);
    let settings = settings.split_once('\n').unwrap().1;
    for node in &mut cluster.nodes {
        node.configure(settings);
        node.format(CLUSTER_ID, &["--initial-controllers", &voters]);
        node.start();
    }
    cluster.await_brokers();
    cluster.create("t", 3);
    write(&cluster, "t", 3, 0..30);
    let (meta, backup) = (cluster.node(3).dir.join("meta"), cluster.node(3).dir.join("backup"));
    cluster.node_mut(3).stop();
    assert!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([&meta, &backup])
            .status()
            .unwrap()
            .success()
    );
    cluster.node_mut(3).restart();
    cluster.create("later", 2);
    write(&cluster, "later", 2, 0..20);
    commit(&cluster, "later", 7);

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter().for_each(|node| fs::remove_dir_all(node.dir.join("meta")).unwrap());
    fs::rename(backup, meta).unwrap();
    _ = [1, 2].map(|id| cluster.node(id).format(CLUSTER_ID, &["-g", "--no-initial-controllers"]));
    let report = recover_all(&mut cluster, [2, 1, 3]);
    assert!(
        report.contains("new dynamic quorum") && report.contains("found on disk: topic later"),
        "{report}"
    );
    assert_has(&cluster, "t", 3, 30);
    assert_has(&cluster, "later", 2, 20);
    assert_eq!(committed(&cluster, "later"), Offset::Offset(7));
}

#[test]
fn bad_input_changes_nothing_and_an_interrupted_run_is_repeated() {
    let mut cluster = Cluster::of(3, "");
    cluster.create("t", 3);
    write(&cluster, "t", 3, 0..30);
    let surveys = tempfile::tempdir().unwrap();
    let dir = surveys.path();
    assert_fails(recover("plan", cluster.node(1), dir), "in use by a running node");
    cluster.node_mut(1).kill();
    assert_fails(recover("plan", cluster.node(1), dir), "a majority of the controllers is running");
    _ = [2, 3].map(|id| cluster.node_mut(id).kill());
    assert_fails(recover("run", cluster.node(1), dir), "has no surveys");
    recover("plan", cluster.node(1), dir).unwrap();
    assert_fails(recover("run", cluster.node(1), dir), "--without 2,3");
    assert_fails(recover("run --without 2,33", cluster.node(1), dir), "--without 33");
    fs::remove_dir_all(&cluster.node(2).data).unwrap();
    assert_fails(recover("plan", cluster.node(2), dir), "storage format");
    cluster.node(2).format("AAAAAAAAAAAAAAAAAAAACA", &[]);
    assert_fails(
        recover("plan", cluster.node(2), dir),
        "belongs to cluster AAAAAAAAAAAAAAAAAAAACA",
    );
    assert!(!entries(cluster.node(1), "data").iter().any(|name| name.ends_with("-stray")));
    _ = [2, 3].map(|id| destroy(cluster.node(id), &[]));
    _ = [2, 3].map(|id| recover("plan", cluster.node(id), dir).unwrap());

    // As a kill between the two renames leaves it.
    let (first, data) = (recover("run", cluster.node(1), dir).unwrap(), &cluster.node(1).data);
    fs::create_dir(data.join(".vltava_recovery")).unwrap();
    fs::rename(
        data.join("__cluster_metadata-0"),
        data.join(".vltava_recovery/__cluster_metadata-0"),
    )
    .unwrap();
    assert!(cluster.node(1).rejection().contains("was interrupted"));
    assert_fails(recover("plan", cluster.node(1), dir), "was interrupted");
    for _ in 0..2 {
        assert_eq!(recover("run", cluster.node(1), dir).unwrap(), first);
    }
    assert_fails(recover("plan", cluster.node(1), dir), "already recovered");
    _ = [2, 3].map(|id| recover("run", cluster.node(id), dir).unwrap());
    cluster.nodes.iter_mut().for_each(Node::start);
    tool(cluster.node(1), &format!("recover verify --dir {}", dir.display())).unwrap();
    assert_has(&cluster, "t", 3, 30);
}

#[test]
fn old_voters_that_return_are_kept_out() {
    let mut cluster = Cluster::with(&APART[..4], "");
    cluster.create("t", 1);
    write(&cluster, "t", 1, 0..10);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let dir = tempfile::tempdir().unwrap();
    let alone = cluster.settings(&format!(
        "controller.quorum.voters=1@{}\n",
        cluster.node(1).controller_address()
    ));
    cluster.node(1).configure(&alone);
    _ = [1, 4].map(|id| recover("plan", cluster.node(id), dir.path()).unwrap());
    recover("run", cluster.node(1), dir.path()).unwrap();
    _ = [1, 4].map(|id| cluster.node_mut(id).restart());
    _ = [2, 3].map(|id| cluster.node_mut(id).restart());
    cluster.node(1).await_log("has missed a recovery");
    cluster.create("after", 1);
    cluster.node_mut(4).kill_and_restart();
    write(&cluster, "after", 1, 0..5);
    assert_has(&cluster, "after", 1, 5);
    assert_has(&cluster, "t", 1, 10);
}

#[test]
fn a_deleted_topic_can_be_restored_after_all_metadata_was_lost() {
    let mut cluster =
        Cluster::of(1, "metadata.log.dir=DIR/meta\nvltava.topic.undelete.ms=3600000\n");
    cluster.create("t", 2);
    write(&cluster, "t", 2, 0..10);
    let (node, dir) = (cluster.node_mut(1), tempfile::tempdir().unwrap());
    tool(node, "topics --delete --topic t").unwrap();
    node.stop();
    fs::remove_dir_all(node.dir.join("meta")).unwrap();
    node.format(CLUSTER_ID, &["-g"]);
    assert!(recover("plan", node, dir.path()).unwrap().contains("deleted topic t with 2"));
    recover("run", node, dir.path()).unwrap();
    node.restart();
    tool(node, "undelete t").unwrap();
    assert_has(&cluster, "t", 2, 10);
}

#[test]
fn a_start_under_another_node_id_leaves_the_logs_alone() {
    let mut cluster = Cluster::with(&[Roles::Both, Roles::Broker], "");
    cluster.node(1).make(&requests::place("t", &[&[2]]));
    write(&cluster, "t", 1, 0..10);
    let node = cluster.node_mut(2);
    node.stop();
    let files = [node.config().into(), node.data.join("meta.properties")];
    let renumber = |from, to| {
        for file in &files {
            fs::write(file, fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
        }
    };
    renumber("node.id=2", "node.id=5");
    node.start();
    eventually("it is rejected", || node.log().contains("INVALID_REGISTRATION"));
    node.kill();
    renumber("node.id=5", "node.id=2");
    node.restart();
    assert_has(&cluster, "t", 1, 10);
}
