//! Quorums of real processes: they form, elect, lose their active controller by kill -9 and by a
//! clean stop, and brokers ride through it.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    thread::sleep,
    time::{Duration, Instant},
};

use vltava_app::{
    base::ErrorCode,
    wire::{
        api::{
            cluster::{FeatureUpdateKey, UpdateFeaturesRequest},
            metadata::DescribeClusterRequest,
            quorum::{
                DescribeQuorumRequest, QuorumPartitionRequest, QuorumTopicRequest,
                RemoveRaftVoterRequest,
            },
            topics::CreateTopicsRequest,
            versions::ApiVersionsRequest,
        },
        frame::ApiKey,
    },
};

use crate::harness::{
    CLUSTER_ID, Cluster, Node, Raw, Roles, WAIT_TIMEOUT, eventually, ports::free_port, requests,
};

/// Creates a topic through one broker, trying again as applications do; how long it took. Clients send
/// it to any broker, and a client's own choice may be one that was killed.
fn create(broker: &Node, name: &str) -> Duration {
    let request = CreateTopicsRequest { timeout_ms: 5_000, ..requests::create(name, 3, 1) };
    let (start, mut broken) = (Instant::now(), false);
    loop {
        let made = broker.try_call(&request, 7).map(|r| r.topics[0].error_code);
        match made {
            Some(ErrorCode::None) => return start.elapsed(),
            // Created by a request whose response was lost with its connection.
            Some(ErrorCode::TopicAlreadyExists) if broken => return start.elapsed(),
            _ => {
                broken |= made.is_none();
                assert!(start.elapsed() < WAIT_TIMEOUT, "{name}: {made:?}");
            }
        }
        sleep(Duration::from_millis(10));
    }
}

/// Waits until a broker, which may be about to hear of the last one, lists so many topics.
fn await_topics(broker: &Node, count: usize) {
    let listed = || broker.metadata().is_some_and(|m| m.topics.len() == count);
    eventually(&format!("{count} topics"), listed);
}

/// The place of a broker other than the node at `not`.
fn another(cluster: &Cluster, not: usize) -> usize {
    (0..cluster.nodes.len()).find(|n| *n != not && cluster.nodes[*n].is_broker()).unwrap()
}

/// A quorum of three outlives the loss of its active controller, twice.
fn survives(roles: &[Roles]) {
    // A silence that nobody waits for.
    let mut cluster = Cluster::with(roles, "controller.quorum.fetch.timeout.ms=20000\n");
    let active = cluster.active();
    let broker = another(&cluster, active);
    create(&cluster.nodes[broker], "before");
    cluster.nodes[active].kill();
    let took = create(&cluster.nodes[broker], "after-kill");
    println!("CreateTopics after kill -9 of the active controller: {took:?}");
    assert!(took < Duration::from_secs(5), "{took:?}");

    cluster.nodes[active].start();
    let again = cluster.active();
    assert_ne!(again, active);
    let broker = another(&cluster, again);
    cluster.nodes[broker].await_listening();
    create(&cluster.nodes[broker], "again");
    cluster.nodes[again].terminate();
    let took = create(&cluster.nodes[broker], "after-stop");
    println!("CreateTopics after a clean stop of the active controller: {took:?}");
    assert!(cluster.nodes[again].ended().success(), "a clean stop exits with 0");
    await_topics(&cluster.nodes[broker], 4);
    assert_ne!(cluster.active(), again);
}

#[test]
fn three_combined_nodes_outlive_their_active_controller() {
    survives(&[Roles::Both; 3]);
}

#[test]
fn three_controllers_and_three_brokers_outlive_the_active_controller() {
    use Roles::{Broker, Controller};
    survives(&[Controller, Controller, Controller, Broker, Broker, Broker]);
}

#[tokio::test]
async fn describe_cluster_waits_for_a_leader_only_for_the_java_client() {
    const WAIT: Duration = Duration::from_secs(5);
    let mut cluster = Cluster::with(&[Roles::Both; 3], "");
    cluster.nodes.iter_mut().for_each(Node::kill);
    // A node that learned of the leader without voting for it names that one after a restart.
    let knows_no_leader = |node: &Node| {
        let state = fs::read_to_string(node.data.join("__cluster_metadata-0/quorum-state"));
        state.is_ok_and(|state| state.contains(r#""leaderId":-1"#))
    };
    let voter = cluster.nodes.iter().rposition(knows_no_leader).unwrap();
    let mut alone = cluster.nodes.remove(voter);
    alone.start();
    eventually("the controller listens", || TcpStream::connect(alone.controller_address()).is_ok());

    let leader_for = async |software: &str| {
        let mut client = Raw::dial(alone.controller, WAIT_TIMEOUT).await.unwrap();
        let versions = ApiVersionsRequest {
            client_software_name: software.to_owned(),
            client_software_version: "1".to_owned(),
            ..Default::default()
        };
        client.call(&versions, 3).await;

        let began = Instant::now();
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        let response = client.call(&request, 1).await;
        assert_eq!(response.brokers.len(), 3);
        (response.controller_id, began.elapsed() >= WAIT)
    };
    assert_eq!(leader_for("vltava").await, (-1, false));
    assert_eq!(leader_for("apache-kafka-java").await, (-1, true));

    // On a busy machine, the election can take longer than one wait.
    cluster.nodes.iter_mut().for_each(Node::start);
    let began = Instant::now();
    let leader = loop {
        if let (leader, false) = leader_for("apache-kafka-java").await {
            break leader;
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "every request waits until its timeout");
    };
    assert!((1..=3).contains(&leader), "{leader}");
}

#[test]
fn a_dynamic_quorum_grows_from_one_formatted_node() {
    let roles = [Roles::Both, Roles::Controller, Roles::Both, Roles::Broker];
    let mut cluster = Cluster::unformatted(&roles);
    let controllers = cluster.nodes.iter().filter(|n| n.is_controller());
    let servers: Vec<_> = controllers.map(Node::controller_address).collect();
    let servers = format!("controller.quorum.bootstrap.servers={}\n", servers.join(","));
    for node in &mut cluster.nodes {
        let joins = node.is_controller() && node.id != 1;
        let join = if joins { "controller.quorum.auto.join.enable=true\n" } else { "" };
        node.configure(&format!("{servers}{join}"));
        let how: &[&str] = match (node.id, node.roles) {
            (1, _) => &["--standalone"],
            (_, Roles::Broker) => &[],
            _ => &["--no-initial-controllers"],
        };
        node.format(CLUSTER_ID, how);
        node.start();
    }
    cluster.brokers().for_each(Node::await_listening);
    cluster.await_brokers();
    create(&cluster.nodes[3], "before");
    assert_eq!(cluster.active(), 0);
    // The leader says so at each change; the last is the third voter's.
    eventually("all are voters", || {
        let changes = cluster.nodes[0].log_lines("The members of the quorum changed");
        changes.last().is_some_and(|l| {
            l.contains("learners:[]") && ["1:", "2:", "3:"].iter().all(|id| l.contains(id))
        })
    });
    cluster.nodes[0].kill();
    create(&cluster.nodes[3], "after");
    assert_ne!(cluster.active(), 0);
    cluster.nodes[0].restart();
    await_topics(&cluster.nodes[0], 2);
}

#[test]
fn a_node_of_another_cluster_is_refused_and_both_ids_are_named() {
    let mut cluster = Cluster::with(&[Roles::Both; 3], "");
    let active = cluster.active();
    let other = (active + 1) % 3;
    cluster.nodes[other].kill();
    fs::remove_dir_all(&cluster.nodes[other].data).unwrap();
    cluster.nodes[other].format("BBBBBBBBBBBBBBBBBBBBBA", &[]);
    cluster.nodes[other].start();
    for node in [&cluster.nodes[active], &cluster.nodes[other]] {
        node.await_log("INCONSISTENT_CLUSTER_ID");
        let log = node.log();
        let line = log.lines().find(|l| l.contains("INCONSISTENT_CLUSTER_ID")).unwrap();
        assert!(line.contains(CLUSTER_ID) && line.contains("BBBBBBBBBBBBBBBBBBBBBA"), "{line}");
    }
    assert_eq!(cluster.active(), active);
}

#[test]
fn a_node_without_a_majority_names_who_does_not_answer() {
    let mut cluster = Cluster::with(&[Roles::Controller; 3], "");
    let active = cluster.active();
    let (a, b) = ((active + 1) % 3, (active + 2) % 3);
    cluster.nodes[a].kill();
    cluster.nodes[b].kill();
    cluster.nodes[active]
        .await_log("Resigned as quorum leader: a majority of the voters does not respond");
    let both = [a, b].map(|n| &cluster.nodes[n]);
    let both = both.map(|n| format!("{} ({}", n.id, n.controller_address()));
    eventually("both are named", || {
        let lines = cluster.nodes[active].log_lines("these voters do not respond");
        lines.iter().any(|line| both.iter().all(|node| line.contains(node)))
    });
    cluster.nodes[a].start();
    cluster.nodes[active].await_log("Quorum leader changed leader=");
    cluster.active();
}

/// The disk of a controller was replaced; the leader, which knew its old log, goes on leading.
#[test]
fn a_controller_without_its_log_is_sent_it_again() {
    let mut cluster = Cluster::with(&[Roles::Controller; 3], "");
    let active = cluster.active();
    let other = (active + 1) % 3;
    cluster.nodes[other].await_log("Quorum leader changed leader=");
    cluster.nodes[other].kill();
    fs::remove_dir_all(cluster.nodes[other].data.join("__cluster_metadata-0")).unwrap();
    fs::remove_file(cluster.nodes[other].dir.join("node.log")).unwrap();
    cluster.nodes[other].start();
    cluster.nodes[other].await_log("this controller votes");
    assert_eq!(cluster.active(), active);
    cluster.nodes[active].kill();
    assert_ne!(cluster.active(), active, "the other two are a majority");
}

/// One machine after the other gets a new address, and its own `controller.quorum.voters` with it.
#[test]
fn a_controller_moves_while_the_others_keep_their_configuration() {
    let mut cluster = Cluster::with(&[Roles::Both; 3], "");
    let active = cluster.active();
    let moved = (active + 1) % 3;
    let node = &mut cluster.nodes[moved];
    node.stop();
    let (old, new) = (node.controller, free_port());
    let text = fs::read_to_string(node.config()).unwrap();
    fs::write(node.config(), text.replace(&format!(":{old}"), &format!(":{new}"))).unwrap();
    node.controller = new;
    node.restart();
    cluster.await_brokers();
    // Its broker follows the leader by now; and without that leader it is one of the two that elect.
    cluster.nodes[active].kill();
    assert_ne!(cluster.active(), active);
    create(&cluster.nodes[moved], "after");
}

/// Listens as a controller of Apache Kafka does: what is no frame of its protocol ends the connection.
fn kafka_controller() -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut head = [0; 14];
            if stream.read_exact(&mut head).is_err() || head[..4] != [0, 0, 0, 10] {
                continue;
            }
            let keys = [1i16, 18, 52, 53];
            let rows = keys.iter().flat_map(|k| [k.to_be_bytes(), [0, 0], [0, 1]].concat());
            let mut reply = vec![0, 0, 0, 34, 0, 0, 0, 1, 0, 0, 0, 0, 0, 4];
            reply.extend(rows);
            let _ = stream.write_all(&reply);
        }
    });
    port
}

#[test]
fn a_broker_at_apache_kafkas_controllers_says_so_once() {
    let mut cluster = Cluster::unformatted(&[Roles::Broker]);
    let node = &mut cluster.nodes[0];
    let ports = [kafka_controller(), kafka_controller()];
    let voters = ports.iter().enumerate().map(|(n, p)| format!("{}@127.0.0.1:{p}", n + 2));
    node.configure(&format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(",")));
    node.format(CLUSTER_ID, &[]);
    node.start();
    for port in ports {
        node.await_log(&format!("127.0.0.1:{port} is an Apache Kafka controller"));
    }
    // Time for a dozen attempts more.
    sleep(Duration::from_secs(2));
    let log = node.log();
    let lines: Vec<_> = log.lines().filter(|l| l.contains("Apache Kafka controller")).collect();
    assert_eq!(lines.len(), 2, "{log}");
    assert!(lines[0].contains("controller.quorum.voters"), "{log}");
    assert!(log.lines().count() < 30, "{log}");
}

/// What `kafka-features.sh upgrade --release-version 4.4` sends, and the response.
#[test]
fn a_release_is_upgraded() {
    let cluster = Cluster::with(&[Roles::Both], "");
    let broker = &cluster.nodes[0];
    let versions = broker.call(&ApiVersionsRequest::default(), 0).api_keys;
    let key = ApiKey::UpdateFeatures.code();
    let version = versions.iter().find(|k| k.api_key == key).unwrap().max_version;
    assert_eq!(version, 2);
    let wanted = [
        ("metadata.version", 33),
        ("kraft.version", 1),
        ("transaction.version", 2),
        ("group.version", 1),
        ("eligible.leader.replicas.version", 1),
        ("share.version", 2),
        ("streams.version", 1),
    ];
    let updates = wanted.map(|(name, max_version_level)| FeatureUpdateKey {
        feature: name.to_owned(),
        max_version_level,
        upgrade_type: 1,
        ..Default::default()
    });
    let request = UpdateFeaturesRequest { feature_updates: updates.to_vec(), ..Default::default() };
    let reply = broker.call(&request, version);
    assert_eq!(reply.error_code, ErrorCode::None, "{reply:?}");

    let me = ApiVersionsRequest {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    let features = broker.call(&me, 3).finalized_features;
    let kraft = features.iter().find(|f| f.name == "kraft.version");
    assert_eq!(kraft.map(|f| f.max_version_level), Some(1), "{features:?}");

    // The voters are recorded, so they may change; but not the only one.
    let partitions = vec![QuorumPartitionRequest { partition_index: 0 }];
    let topic = QuorumTopicRequest { topic_name: "__cluster_metadata".to_owned(), partitions };
    let describe = DescribeQuorumRequest { topics: vec![topic] };
    eventually("the only voter is not removed", || {
        let quorum = broker.call(&describe, 2);
        let voter = &quorum.topics[0].partitions[0].current_voters[0];
        let remove = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: voter.replica_id,
            voter_directory_id: voter.replica_directory_id,
        };
        broker.call(&remove, 0).error_code == ErrorCode::VoterNotFound
    });
}
