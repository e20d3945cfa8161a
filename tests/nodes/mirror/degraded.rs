//! A mirror and its switch while the source or the copy is degraded.

use std::{
    fs, io,
    net::{Shutdown, TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

use rdkafka::{
    Offset,
    consumer::{CommitMode, Consumer as _},
    producer::{BaseProducer, Producer as _},
};
use vltava_app::{base::ErrorCode, testing::batches::Batch, wire::api::produce::ProduceRequest};

use super::{
    COPY_ID, append_settings, assert_line, at, await_same_ends, clusters, committed, consumer,
    done, places, producer, refused, run, send, start_mirror,
};
use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, requests},
    integrity::disks::Disk,
};

/// Node 1 and the broker 2 are the source, and node 3 becomes the copy. `adjust` gets node 1 and
/// the settings of broker 2, and may change those.
fn source_with_a_broker(more: &str, adjust: impl Fn(&Node, String) -> String) -> Cluster {
    let mut all = Cluster::unformatted(&[Roles::Both, Roles::Broker, Roles::Both]);
    for (id, voter, cluster_id) in [(1, 1, CLUSTER_ID), (2, 1, CLUSTER_ID), (3, 3, COPY_ID)] {
        let voter = all.node(voter);
        let mut settings = all.settings(&format!(
            "controller.quorum.voters={}@{}\noffsets.topic.replication.factor=1\n\
             default.replication.factor=1\nmin.insync.replicas=1\n{more}",
            voter.id,
            voter.controller_address()
        ));
        if id == 2 {
            settings = adjust(voter, settings);
        }

        let node = all.node_mut(id);
        node.configure(&settings);
        node.format(cluster_id, &[]);
        node.restart();
    }
    await_brokers(all.node(1), 2);
    await_brokers(all.node(3), 1);
    all
}

fn await_brokers(node: &Node, count: usize) {
    eventually("the brokers are listed", || {
        node.metadata().is_some_and(|m| m.brokers.len() == count)
    });
}

/// Writes `count` records to `t-0`, once `node` leads it.
fn write(node: &Node, count: usize, acks: i16) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let batch = Batch::of(count, 10, i64::try_from(now_ms).unwrap());
    let request = ProduceRequest { acks, ..requests::produce("t", &batch, None) };
    eventually("the records are acknowledged", || {
        node.call(&request, 12).responses[0].partition_responses[0].error_code == ErrorCode::None
    });
}

#[test]
fn records_above_the_high_watermark_of_the_source_are_a_difference() {
    let mut clusters = source_with_a_broker("", |_, settings| settings);
    let topic = requests::with(requests::place("t", &[&[1, 2]]), &[("min.insync.replicas", "2")]);
    clusters.node(1).make(&topic);
    write(clusters.node(1), 50, -1);
    start_mirror(clusters.node(1), clusters.node(3), "t");
    clusters.node_mut(2).stop();
    write(clusters.node(1), 100, 1);

    let copy = clusters.node(3);
    let output = refused(copy, "promote --quiet 1 --compare-records");
    assert_line(&output, "differs: ", "t-0 has 100 records above its high watermark at the source");
    assert_line(&output, "differs: ", "at the source are below min.insync.replicas");
    eventually("status doubts BEHIND", || {
        super::status(copy).contains("unseen: partitions at the source are below")
    });
    let (examined, _) = run(copy, "doctor");
    assert!(examined.contains("is incomplete: unseen: partitions at the source"), "{examined}");

    clusters.node_mut(2).restart();
    let copy = clusters.node(3);
    eventually("they are copied", || done(copy, "get-offsets --topic t") == "t:0:150\n");
    assert!(done(copy, "mirror promote --quiet 1").contains("Done"));
}

#[test]
fn the_lag_is_unknown_while_a_leader_at_the_source_is_frozen() {
    // The source keeps the frozen broker as the leader.
    let clusters = source_with_a_broker("broker.session.timeout.ms=600000", |_, settings| settings);
    let (source, copy) = (clusters.node(1), clusters.node(3));
    source.make(&requests::place("t", &[&[2]]));
    write(clusters.node(2), 50, -1);
    start_mirror(source, copy, "t");
    let is_unknown = || run(copy, "mirror status").0.contains("BEHIND is -");
    eventually("the lag is known", || !is_unknown());

    clusters.node(2).freeze();
    eventually("the lag is unknown", is_unknown);
    clusters.node(2).thaw();
    eventually("the lag is known again", || !is_unknown());
}

#[test]
fn a_topic_that_waits_for_a_broker_of_the_source_is_named() {
    let mut clusters = source_with_a_broker("", |_, settings| settings);
    clusters.node(1).make(&requests::place("t", &[&[1]]));
    clusters.node(1).make(&requests::place("u", &[&[2]]));
    clusters.node_mut(2).stop();
    await_brokers(clusters.node(1), 1);

    let copy = clusters.node(3);
    start_mirror(clusters.node(1), copy, "t");
    let gap = "topics u have no replica on a broker that responds";
    eventually("status names it", || super::status(copy).contains(gap));
    let output = super::status(copy);
    assert_line(&output, "not copied yet: ", gap);
    assert_line(&output, "Warning: the result is incomplete: ", gap);
    assert_line(&run(copy, "doctor").0, "the mirror of ", gap);

    clusters.node_mut(2).restart();
    eventually("it is copied", || {
        let output = super::status(clusters.node(3));
        !output.contains(gap) && output.lines().any(|l| l.split_whitespace().eq(["u", "1", "0"]))
    });
}

#[test]
fn a_coordinator_without_a_leader_is_a_difference() {
    let mut clusters = source_with_a_broker("", |_, settings| settings);
    let source = clusters.node(1);
    source.make(&requests::place("__consumer_offsets", &[&[2]]));
    source.make(&requests::place("t", &[&[1]]));
    write(source, 50, -1);
    consumer(source, "g").commit(&at("t", 0, 30), CommitMode::Sync).unwrap();
    clusters.node_mut(2).stop();

    let copy = clusters.node(3);
    start_mirror(clusters.node(1), copy, "t");
    let gap = "groups and their offsets at the source are not all visible";
    assert_line(&refused(copy, "promote --quiet 1"), "differs: ", gap);
    let output = done(copy, "mirror failover");
    assert_line(&output, "unseen: ", gap);
}

#[test]
fn offsets_in_an_open_transaction_are_a_difference() {
    let clusters = clusters(1, 1, "");
    let source = clusters.node(1);
    source.create("t", 3);
    send(&producer(source), "t", 30);
    let group = consumer(source, "g");
    group.commit(&at("t", 0, 3), CommitMode::Sync).unwrap();

    let txn: BaseProducer = source.client().set("transactional.id", "x").create().unwrap();
    txn.init_transactions(WAIT_TIMEOUT).unwrap();
    txn.begin_transaction().unwrap();
    let member = group.group_metadata().unwrap();
    txn.send_offsets_to_transaction(&at("t", 0, 7), &member, WAIT_TIMEOUT).unwrap();

    start_mirror(source, clusters.node(2), "t");
    let output = refused(clusters.node(2), "promote --quiet 1");
    assert_line(&output, "differs: ", "group g has an offset for t-0 in an open transaction");
}

/// Forwards connections until it is cut.
struct Link {
    listener: TcpListener,
    /// `None` after the cut.
    streams: Mutex<Option<Vec<TcpStream>>>,
}

impl Link {
    fn forward(&self, target: &str) {
        for near in self.listener.incoming().flatten() {
            let mut streams = self.streams.lock().unwrap();
            let Some(streams) = streams.as_mut() else { return };
            let Ok(far) = TcpStream::connect(target) else { continue };
            for (from, to) in [(&near, &far), (&far, &near)] {
                let mut from = from.try_clone().unwrap();
                let mut to = to.try_clone().unwrap();
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
            streams.extend([near, far]);
        }
    }

    fn cut(&self) {
        for stream in self.streams.lock().unwrap().take().unwrap() {
            _ = stream.shutdown(Shutdown::Both);
        }
    }
}

#[test]
fn a_mirror_leaves_a_source_broker_that_is_cut_off() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let link = Arc::new(Link { listener, streams: Mutex::new(Some(Vec::new())) });
    let timeouts = "broker.session.timeout.ms=3000\nbroker.heartbeat.interval.ms=300\n";
    let clusters = source_with_a_broker(timeouts, |controller, settings| {
        let target = controller.controller_address();
        let settings = settings.replace(&target, &link.listener.local_addr().unwrap().to_string());
        let link = Arc::clone(&link);
        thread::spawn(move || link.forward(&target));
        settings
    });
    let [healthy, cut_off, copy] = [1, 2, 3].map(|id| clusters.node(id));
    healthy.make(&requests::place("t", &[&[2, 1]]));
    write(cut_off, 50, -1);
    start_mirror(cut_off, copy, "t");
    await_same_ends(healthy, copy);

    link.cut();
    write(healthy, 100, -1);
    eventually("the new leader is read", || done(copy, "get-offsets --topic t") == "t:0:150\n");
}

#[test]
fn a_copy_gets_the_replicas_of_its_source_whenever_its_brokers_start() {
    // Node 3 is to be the source here, with a second broker; nodes 1 and 2 are the copy.
    let mut clusters = source_with_a_broker("", |_, settings| settings);
    let voter = format!("controller.quorum.voters=3@{}\n", clusters.node(3).controller_address());
    let second = clusters.add(4, Roles::Broker, &voter);
    second.kill();
    _ = fs::remove_dir_all(&second.data);
    second.format(COPY_ID, &[]);
    second.restart();
    await_brokers(clusters.node(3), 2);

    clusters.node(3).make(&requests::place("t", &[&[3, 4]]));
    clusters.node(3).make(&requests::place("grown", &[&[3]]));
    clusters.node_mut(2).stop();
    let [copy, source] = [1, 3].map(|id| clusters.node(id));
    start_mirror(source, copy, "t");
    let has_two = |copy: &Node, topic: &str| {
        run(copy, &format!("topics --describe --topic {topic}")).0.contains("ReplicationFactor: 2")
    };
    assert!(has_two(copy, "t"), "the broker that is down gets a replica");

    let plan = source.dir.join("plan.json");
    let text = r#"{"version":1,"partitions":[{"topic":"grown","partition":0,"replicas":[3,4]}]}"#;
    fs::write(&plan, text).unwrap();
    done(
        source,
        &format!("reassign-partitions --execute --reassignment-json-file {}", plan.display()),
    );
    eventually("the source has grown", || has_two(source, "grown"));
    let output = refused(copy, "promote --quiet 1");
    assert_line(&output, "differs: ", "topic grown has 1 replicas here and 2 at the source");
    assert_line(&output, "differs: ", "t-0 is synced here: broker 2 cannot confirm its copy");

    clusters.node_mut(2).restart();
    let copy = clusters.node(1);
    eventually("the replica is added", || has_two(copy, "grown"));

    // With a replica that cannot be synced, a failover switches without Done.
    clusters.node_mut(2).stop();
    let output = done(clusters.node(1), "mirror failover");
    assert_line(&output, "differs: ", "broker 2 cannot confirm its copy");
    assert!(!output.contains("Done"), "{output}");
}

/// Switches by `command`, and cuts the copy's power right after Done.
fn survives_a_power_cut(command: &str) {
    let mut clusters = clusters(1, 1, "offsets.topic.num.partitions=1\n");
    let copy = clusters.node_mut(2);
    let Some(disk) = Disk::mount(copy) else { return };
    copy.stop();
    append_settings(copy, &format!("log.dirs={}/mnt/b\n", copy.dir.display()));
    copy.format(COPY_ID, &[]);
    assert!(Command::new("sync").arg("-f").arg(copy.dir.join("mnt")).status().unwrap().success());
    copy.restart();

    let [source, copy] = [1, 2].map(|id| clusters.node(id));
    source.create("t", 3);
    send(&producer(source), "t", 300);
    consumer(source, "g").commit(&at("t", 1, 42), CommitMode::Sync).unwrap();
    let records = places(source.client(), "t", 300);
    start_mirror(source, copy, "t");
    await_same_ends(source, copy);
    eventually("the offset is copied", || committed(copy, "g", "t", 1) == Offset::Offset(42));
    assert!(done(copy, command).contains("Done"));

    clusters.nodes.iter_mut().for_each(Node::kill);
    disk.cut_power();
    clusters.node_mut(2).restart();
    let copy = clusters.node(2);
    assert_eq!(places(copy.client(), "t", 300), records);
    assert_eq!(committed(copy, "g", "t", 1), Offset::Offset(42));
    assert!(refused(copy, "status").contains("is not a mirror"));
}

#[test]
fn a_promoted_copy_survives_a_power_cut() {
    survives_a_power_cut("mirror promote --quiet 1");
}

#[test]
fn a_copy_survives_a_power_cut_after_a_failover() {
    survives_a_power_cut("mirror failover");
}

#[test]
fn doctor_names_the_partitions_of_a_source_that_is_gone() {
    let mut clusters = clusters(1, 1, "");
    clusters.node(1).create("t", 1);
    start_mirror(clusters.node(1), clusters.node(2), "t");
    assert!(done(clusters.node(2), "doctor").contains("nothing is wrong"));

    clusters.node_mut(1).kill();
    eventually("doctor names it", || {
        run(clusters.node(2), "doctor")
            .0
            .contains("the source sends no response, or errors, for t-0")
    });
}

#[test]
fn the_list_of_late_records_names_what_a_degraded_source_hides() {
    let mut clusters = source_with_a_broker("", |_, settings| settings);
    let topic = requests::place("t", &[&[1, 2]]);
    clusters.node(1).make(&requests::with(topic, &[("min.insync.replicas", "2")]));
    clusters.node(1).make(&requests::place("u", &[&[2]]));
    write(clusters.node(1), 50, -1);
    start_mirror(clusters.node(1), clusters.node(3), "t");
    done(clusters.node(3), "mirror promote --quiet 1");

    clusters.node_mut(2).stop();
    write(clusters.node(1), 7, 1);
    for part in [
        "t-0 from offset 50",
        "unseen: partitions without a leader at the source: u-0",
        "unseen: t-0 has 7 records above its high watermark",
    ] {
        eventually(part, || refused(clusters.node(3), "status").contains(part));
    }
}
