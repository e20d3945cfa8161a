//! Nothing is lost with one disk, and `min.insync.replicas` is obeyed when it is added later.

use std::{fs, process::Command};

use rdkafka::Offset;
use vltava_app::{base::ErrorCode, testing::batches::Batch};

use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, binary, eventually, requests},
    healing,
    integrity::schema_ids::register,
};

/// What a user changes in a shipped file for each node, as the harness does.
const OWN_KEYS: [&str; 5] =
    ["node.id=", "listeners=", "advertised.listeners=", "controller.quorum.voters=", "log.dirs="];

/// Where a node's configuration comes from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The file in `config/kraft` for its roles.
    Files,
    /// `vltava container`, with a variable for each key of the usual guide.
    EntryPoint,
    /// A file with only the keys of the usual guide.
    Guide,
}

impl Source {
    fn configure(self, cluster: &Cluster, more: &str) {
        let controllers = cluster.nodes.iter().filter(|node| node.is_controller());
        let voters: Vec<_> =
            controllers.map(|node| format!("{}@{}", node.id, node.controller_address())).collect();
        let voters = voters.join(",");

        for node in &cluster.nodes {
            let name = match node.roles {
                Roles::Both => "server",
                Roles::Broker => "broker",
                Roles::Controller => "controller",
            };
            let shipped = match self {
                Self::Files => {
                    fs::read_to_string(format!("config/kraft/{name}.properties")).unwrap()
                }
                Self::EntryPoint | Self::Guide => String::new(),
            };
            let kept = shipped.lines().filter(|l| !OWN_KEYS.iter().any(|key| l.starts_with(key)));
            let kept = kept.collect::<Vec<_>>().join("\n");
            node.configure(&format!("{kept}\ncontroller.quorum.voters={voters}\n{more}"));
        }
    }

    /// Formats the node's directory if it is new.
    fn start(self, node: &mut Node) {
        if let Self::Files | Self::Guide = self {
            node.format(CLUSTER_ID, &["--ignore-formatted"]);
            return node.start();
        }

        let mut command = Command::new(binary());
        command.arg("container").env_clear().env("CLUSTER_ID", CLUSTER_ID);
        let text = fs::read_to_string(node.config()).unwrap();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let prefix = if key.starts_with("vltava.") { "" } else { "KAFKA_" };
            command.env(format!("{prefix}{}", key.to_uppercase().replace('.', "_")), value);
        }
        node.start_by(&mut command);
    }

    pub(super) fn start_all(self, cluster: &mut Cluster, more: &str) {
        self.configure(cluster, more);
        cluster.nodes.iter_mut().for_each(|node| self.start(node));
        cluster.await_brokers();
    }
}

/// Waits until each partition of `topics` has so many replicas in sync.
fn await_in_sync(node: &Node, topics: &[&str], count: usize) {
    for topic in topics {
        eventually(&format!("{topic} has {count} replicas in sync"), || {
            let all = node.metadata().map(|metadata| metadata.topics).unwrap_or_default();
            let found = all.iter().find(|t| t.name.as_deref() == Some(topic));
            found.is_some_and(|t| t.partitions.iter().all(|p| p.isr_nodes.len() == count))
        });
    }
}

fn one_lost_disk_loses_nothing(source: Source) {
    const TOPICS: [&str; 3] = ["t", "__consumer_offsets", "_schemas"];
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    source.start_all(&mut cluster, "vltava.registry.listener=127.0.0.1:HTTP\n");
    cluster.node(1).make(&requests::create("t", 3, -1));
    healing::write(&cluster, "t", 3, 0..300);
    healing::commit(&cluster, "t", 7);
    let schema = register(cluster.node(1), "int");
    await_in_sync(cluster.node(1), &TOPICS, 3);

    let (leader, _) = healing::placement(cluster.node(1), "_schemas")[0];
    let node = cluster.node_mut(leader);
    node.kill();
    node.lose("data");
    source.start(node);
    cluster.await_brokers();
    await_in_sync(cluster.node(leader), &TOPICS, 3);

    healing::assert_has(&cluster, "t", 3, 300);
    assert_eq!(healing::committed(&cluster, "t"), Offset::Offset(7));
    eventually("the schema is there", || {
        let response = cluster.node(leader).get(&format!("/schemas/ids/{schema}"), "*/*");
        response.is_some_and(|(status, body)| status == 200 && body.contains("int"))
    });
}

#[test]
fn one_lost_disk_loses_nothing_with_the_shipped_files() {
    one_lost_disk_loses_nothing(Source::Files);
}

#[test]
fn one_lost_disk_loses_nothing_with_the_keys_of_the_guide() {
    one_lost_disk_loses_nothing(Source::Guide);
}

#[test]
fn one_lost_disk_loses_nothing_with_the_entry_point() {
    one_lost_disk_loses_nothing(Source::EntryPoint);
}

/// `pair` has two replicas, so its minimum is 2 only if the added line applies.
fn an_added_minimum_is_obeyed(source: Source) {
    const TOPICS: [&str; 2] = ["three", "pair"];
    let mut cluster =
        Cluster::unformatted(&[Roles::Controller, Roles::Broker, Roles::Broker, Roles::Broker]);
    source.start_all(&mut cluster, "");
    cluster.node(2).make(&requests::create("three", 1, -1));
    cluster.node(2).make(&requests::place("pair", &[&[2, 3]]));
    for topic in TOPICS {
        healing::write(&cluster, topic, 1, 0..100);
    }

    cluster.nodes.iter_mut().rev().for_each(Node::stop);
    source.start_all(&mut cluster, "min.insync.replicas=2\n");
    await_in_sync(cluster.node(2), &["three"], 3);
    await_in_sync(cluster.node(2), &["pair"], 2);

    for id in [4, 3] {
        cluster.node_mut(id).stop();
    }
    await_in_sync(cluster.node(2), &TOPICS, 1);
    for topic in TOPICS {
        let request = requests::produce(topic, &Batch::of(1, 10, -1), None);
        eventually("one replica rejects acks=all", || {
            let response = cluster.node(2).call(&request, 9);
            let error = response.responses[0].partition_responses[0].error_code;
            assert_ne!(error, ErrorCode::None, "{topic}");
            error == ErrorCode::NotEnoughReplicas
        });
    }

    cluster.node_mut(2).stop();
    cluster.node(2).lose("data");
    for id in [2, 3, 4] {
        source.start(cluster.node_mut(id));
    }
    cluster.await_brokers();
    for topic in TOPICS {
        healing::assert_has(&cluster, topic, 1, 100);
    }
}

#[test]
fn an_added_minimum_is_obeyed_with_the_shipped_files() {
    an_added_minimum_is_obeyed(Source::Files);
}

#[test]
fn an_added_minimum_is_obeyed_with_the_keys_of_the_guide() {
    an_added_minimum_is_obeyed(Source::Guide);
}

#[test]
fn an_added_minimum_is_obeyed_with_the_entry_point() {
    an_added_minimum_is_obeyed(Source::EntryPoint);
}

#[test]
fn topics_grow_as_a_cluster_starts_one_node_at_a_time() {
    const TOPICS: [&str; 3] = ["t", "__consumer_offsets", "_schemas"];
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker, Roles::Broker]);
    Source::Guide.configure(&cluster, "vltava.registry.listener=127.0.0.1:HTTP\n");
    let mut later = cluster.nodes.split_off(1);
    Source::Guide.start(cluster.node_mut(1));
    cluster.await_brokers();
    cluster.node(1).make(&requests::create("t", 3, -1));
    cluster.node(1).make(&requests::create("chosen", 1, 1));
    healing::write(&cluster, "t", 3, 0..300);
    healing::commit(&cluster, "t", 7);
    register(cluster.node(1), "int");

    let min_isr = |node: &Node, topic: &str, value: usize| {
        let line = format!("configs --describe --all --topic {topic}");
        let expected = format!("  min.insync.replicas={value} sensitive=false synonyms={{DEFAULT");
        eventually(&expected, || healing::tool(node, &line).unwrap().contains(&expected));
    };
    for (count, minimum) in [(2, 1), (3, 2)] {
        cluster.nodes.push(later.remove(0));
        Source::Guide.start(cluster.node_mut(count as i32));
        await_in_sync(cluster.node(1), &TOPICS, count);
        TOPICS.iter().for_each(|topic| min_isr(cluster.node(1), topic, minimum));
    }

    await_in_sync(cluster.node(1), &["chosen"], 1);
    healing::assert_has(&cluster, "t", 3, 300);
    assert_eq!(healing::committed(&cluster, "t"), Offset::Offset(7));
}

#[test]
fn a_partition_that_has_lost_its_newest_records_waits_for_a_forced_election() {
    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Broker, Roles::Broker]);
    Source::Guide.start_all(&mut cluster, "");
    cluster.node(2).make(&requests::place("pair", &[&[2, 3]]));
    cluster.node(2).make(&requests::place("single", &[&[2]]));
    healing::write(&cluster, "pair", 1, 0..100);
    healing::write(&cluster, "single", 1, 0..100);
    cluster.node_mut(3).stop();
    await_in_sync(cluster.node(2), &["pair"], 1);
    let request = requests::produce("pair", &Batch::of(1, 10, -1), None);
    let response = cluster.node(2).call(&request, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);

    cluster.node_mut(2).stop();
    cluster.node(2).lose("data");
    for id in [2, 3] {
        Source::Guide.start(cluster.node_mut(id));
    }
    cluster.await_brokers();
    // Every sweep for leaders, such as that of a broker that starts, is a chance to elect one.
    cluster.node(2).await_log("is a disk not mounted?");
    cluster.node_mut(3).stop();
    cluster.node_mut(3).restart();
    cluster.await_brokers();
    let leaders =
        || ["pair", "single"].map(|topic| healing::placement(cluster.node(3), topic)[0].0);
    assert_eq!(leaders(), [-1, -1]);

    let force = "leader-election --election-type unclean --all-topic-partitions";
    healing::tool(cluster.node(3), force).unwrap();
    eventually("both have leaders", || leaders() == [3, 2]);
    await_in_sync(cluster.node(3), &["pair"], 2);
    healing::assert_has(&cluster, "pair", 1, 100);
}
