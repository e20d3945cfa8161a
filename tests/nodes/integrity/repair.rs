//! Is corruption detected, reported and repaired from a peer?

use std::{
    fs,
    os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _},
    path::PathBuf,
    process::Command,
    time::UNIX_EPOCH,
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::{ErrorCode, Uuid},
    record::batch::{CRC_FROM, batches, crc32c},
    testing::batches::Batch,
    wire::{
        api::{
            acls::{AclCreation, CreateAclsRequest},
            fetch::{FetchPartition, FetchRequest, FetchTopic},
            versions::ApiVersionsRequest,
        },
        frame::ApiKey,
        scrub::{SOFTWARE, ScrubRange, ScrubRequest, action},
    },
};

use crate::harness::{Cluster, Node, Roles, WAIT_TIMEOUT, eventually, read, requests};

const HTTP: &str = "vltava.http.listener=127.0.0.1:HTTP\nvltava.http.page=true\n";
const FIRST_SEGMENT: &str = "00000000000000000000.log";
const SKIP: &str = "scrub --skip --topic t --partition 0";

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

/// Runs the binary, and checks its exit code and output.
#[track_caller]
pub(super) fn run(line: &str, code: i32, parts: &[&str]) {
    let ran = Command::new(env!("CARGO_BIN_EXE_vltava")).args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    println!("$ vltava {line}\n{text}");
    assert_eq!(ran.status.code(), Some(code), "{text}");
    assert_has(&text, parts);
}

#[track_caller]
pub(super) fn tool(node: &Node, line: &str, code: i32, parts: &[&str]) {
    run(&format!("{line} --bootstrap-server {}", node.address()), code, parts);
}

#[track_caller]
pub(super) fn http(node: &Node, path: &str, status: u16, parts: &[&str]) {
    let (actual, text) = node.get(path, "*/*").unwrap();
    assert_eq!(actual, status, "{text}");
    assert_has(&text, parts);
}

pub(super) fn fetch(node: &Node, offset: i64) -> ErrorCode {
    fetch_at_level(node, offset, 0)
}

fn fetch_at_level(node: &Node, fetch_offset: i64, isolation_level: i8) -> ErrorCode {
    let partitions =
        vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".to_owned(), partitions, ..Default::default() }];
    node.call(&FetchRequest { topics, isolation_level, ..Default::default() }, 12).responses[0]
        .partitions[0]
        .error_code
}

/// Creates `t`, led by `leader`, with batches of ten records and about 1 KiB.
pub(super) fn fill(leader: &Node, replicas: &[i32], segment_bytes: &str, batches: usize) -> Uuid {
    let id = leader.make(&requests::with(
        requests::place("t", &[replicas]),
        &[("internal.segment.bytes", segment_bytes)],
    ));
    eventually("the topic has a leader", || fetch(leader, 0) == ErrorCode::None);
    let now = UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    for _ in 0..batches {
        let response = leader.call(&requests::produce("t", &Batch::of(10, 100, now), None), 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
    }
    id
}

/// Three nodes with 300 records in two segments.
fn filled_cluster(settings: &str) -> Cluster {
    let cluster = Cluster::of(3, &format!("{HTTP}{settings}"));
    fill(cluster.node(1), &[1, 2, 3], "20000", 30);
    cluster
}

pub(super) fn segment(node: &Node, partition: &str) -> PathBuf {
    node.data.join(partition).join(FIRST_SEGMENT)
}

/// Changes, in place, the batch that holds `offset`.
fn edit(node: &Node, partition: &str, offset: i64, change: fn(&mut [u8])) {
    let path = segment(node, partition);
    let (bytes, mut position) = (fs::read(&path).unwrap(), 0);
    for (header, batch) in batches(&bytes).flatten() {
        if offset < header.next_offset() {
            let mut batch = batch.to_vec();
            change(&mut batch);
            return fs::File::options()
                .write(true)
                .open(path)
                .unwrap()
                .write_all_at(&batch, position)
                .unwrap();
        }
        position += batch.len() as u64;
    }
    panic!("{} has no offset {offset}", path.display());
}

fn flip(batch: &mut [u8]) {
    batch[batch.len() - 2] ^= 1;
}

pub(super) fn offsets(node: &Node, count: usize) -> Vec<i64> {
    read(node.client(), "t", 1, count).iter().map(|record| record.offset()).collect()
}

fn restart_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
}

#[test]
fn corrupt_replicas_are_repaired_from_their_peers() {
    let cluster = filled_cluster("");
    let leader = cluster.node(1);
    let original = fs::read(segment(leader, "t-0")).unwrap();
    let is_whole =
        |node: &Node| fs::read(segment(node, "t-0")).is_ok_and(|bytes| bytes == original);

    edit(cluster.node(2), "t-0", 50, flip);
    tool(leader, "scrub", 0, &["Repaired: broker 2: t-0: offsets 50 to 59 in ", "Result: intact"]);
    assert!(is_whole(cluster.node(2)));
    http(
        cluster.node(2),
        "/metrics",
        200,
        &["vltava_repair_segments_total 1\n", "vltava_corrupt_replicas 0\n"],
    );

    // No replica is whole, but together they are.
    for node in &cluster.nodes {
        edit(node, "t-0", i64::from(node.id) * 30, flip);
    }
    tool(
        leader,
        "scrub --topic t --max-bytes-per-second 1000000",
        0,
        &["1: t-0: offsets 30 to 39", "2: t-0: offsets 60 to 69", "3: t-0: offsets 90 to 99"],
    );
    assert!(cluster.nodes.iter().all(is_whole));
    assert_eq!(offsets(leader, 300), Vec::from_iter(0..300));
    cluster.nodes.iter().for_each(|node| http(node, "/healthz?integrity", 200, &[]));
}

#[test]
fn a_replica_that_differs_is_named_and_repaired() {
    let mut cluster = filled_cluster("");
    cluster.node_mut(3).stop();
    // With its summary the replica would notice by itself. Apache Kafka's segments have none.
    fs::remove_file(segment(cluster.node(3), "t-0").with_extension("summary")).unwrap();
    for offset in [40, 110] {
        edit(cluster.node(3), "t-0", offset, |batch| {
            flip(batch);
            let crc = crc32c(&batch[CRC_FROM..]);
            batch[CRC_FROM - 4..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
        });
    }
    cluster.node_mut(3).restart();
    cluster.await_brokers();
    tool(
        cluster.node(1),
        "scrub",
        1,
        &["t-0: the replicas differ at offsets 40 to 119", "broker 3 disagrees", "being repaired"],
    );
    tool(cluster.node(1), "scrub", 0, &["of 1 partitions are equal"]);
    cluster.node_mut(3).stop();
    tool(cluster.node(1), "scrub", 1, &["NOT CHECKED: broker 3: ", "Result: incomplete"]);
    fs::remove_dir_all(cluster.node(3).data.join("t-0")).unwrap();
    cluster.node_mut(3).restart();
    cluster.await_brokers();
    tool(cluster.node(1), "scrub", 0, &["of 1 partitions are equal"]);
}

#[test]
fn committed_offsets_survive_corruption_on_every_replica() {
    let mut cluster = filled_cluster("offsets.topic.num.partitions=1\n");
    let client = cluster.client();
    let group = |n: i64| -> BaseConsumer {
        client.clone().set("group.id", format!("g{n}")).create().unwrap()
    };
    let position = |offset| {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset("t", 0, Offset::Offset(offset)).unwrap();
        list
    };
    for n in 0..5 {
        eventually("the offset is committed", || {
            group(n).commit(&position(100 + n), CommitMode::Sync).is_ok()
        });
    }
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &cluster.nodes {
        edit(node, "__consumer_offsets-0", node.id.into(), flip);
    }
    restart_all(&mut cluster);
    for n in 0..5 {
        let mut committed = None;
        eventually("the coordinator responds", || {
            committed = group(n).committed_offsets(position(0), WAIT_TIMEOUT).ok();
            committed.is_some()
        });
        assert_eq!(committed.unwrap().elements()[0].offset(), Offset::Offset(100 + n));
    }
    tool(cluster.node(1), "scrub", 0, &[]);
}

#[test]
fn without_a_peer_corruption_is_reported_until_it_is_skipped() {
    let mut node = Node::alone(HTTP);
    fill(&node, &[1], "20000", 30);
    tool(&node, SKIP, 0, &["Nothing to skip"]);
    tool(&node, "scrub --topic none", 1, &["topic none"]);
    tool(&node, "scrub --topic t --partition 1", 1, &["has no partition 1"]);
    edit(&node, "t-0", 50, flip);
    let named = ["t-0", "50 to 59", FIRST_SEGMENT];
    tool(&node, "scrub", 1, &named);
    tool(&node, "doctor", 1, &named);
    http(&node, "/", 200, &named);
    http(&node, "/metrics", 200, &named);
    for stop in [Node::stop, Node::kill] {
        stop(&mut node);
        node.restart();
        eventually("the logs are open", || node.metadata().is_some());
        http(&node, "/healthz?integrity", 503, &named);
        eventually("it leads", || fetch(&node, 0) == ErrorCode::None);
        let (ok, corrupt) = (ErrorCode::None, ErrorCode::CorruptMessage);
        assert_eq!([49, 50, 59, 60].map(|offset| fetch(&node, offset)), [ok, corrupt, corrupt, ok]);
    }
    tool(&node, SKIP, 0, &["  offsets 50 to 59\n", "Add --execute"]);
    http(&node, "/healthz", 503, &named);
    tool(&node, &format!("{SKIP} --execute"), 0, &["  offsets 50 to 59\n", "Result: intact"]);
    node.kill_and_restart();
    assert_eq!(offsets(&node, 290), Vec::from_iter((0..50).chain(60..300)));
    tool(&node, "scrub", 0, &[]);
    http(&node, "/healthz?integrity", 200, &[]);
}

#[test]
fn consumers_get_corrupt_message_only_for_what_no_replica_has() {
    let cluster = Cluster::with_brokers(2, "log.dirs=DIR/data\n");
    let (leader, follower) = (cluster.node(2), cluster.node(3));
    fill(leader, &[2, 3], "20000", 30);
    // Fresh batches are served from memory, unverified.
    std::thread::sleep(std::time::Duration::from_millis(1100));
    edit(leader, "t-0", 50, flip);
    eventually("it is repaired", || {
        let code = fetch(leader, 50);
        assert_ne!(code, ErrorCode::CorruptMessage);
        code == ErrorCode::None
    });
    assert_eq!(offsets(leader, 300), Vec::from_iter(0..300));
    [leader, follower].into_iter().for_each(|node| edit(node, "t-0", 70, flip));
    eventually("it is lost", || {
        [leader, follower].iter().any(|node| fetch(node, 70) == ErrorCode::CorruptMessage)
    });
}

#[test]
fn a_lost_last_marker_is_an_error_and_not_an_endless_wait() {
    let mut node = Node::alone("");
    fill(&node, &[1], "20000", 1);
    let producer: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("v")).unwrap();
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    // The next incarnation starts only once the coordinator is done with the marker.
    let next: BaseProducer = node.client().set("transactional.id", "x").create().unwrap();
    next.init_transactions(WAIT_TIMEOUT).unwrap();
    node.stop();
    edit(&node, "t-0", 11, |marker| marker.fill(0));
    node.restart();
    eventually("it leads", || fetch_at_level(&node, 0, 1) == ErrorCode::None);
    assert_eq!(fetch(&node, 10), ErrorCode::None);
    assert_eq!(fetch_at_level(&node, 10, 1), ErrorCode::CorruptMessage);
}

#[test]
fn only_what_no_replica_has_is_skipped() {
    let mut cluster = filled_cluster("");
    cluster.node_mut(3).stop();
    cluster.nodes.iter().for_each(|node| edit(node, "t-0", 50, flip));
    cluster.nodes[..2].iter().for_each(|node| edit(node, "t-0", 60, flip));
    let execute = format!("{SKIP} --execute");
    tool(
        cluster.node(1),
        &execute,
        1,
        &["broker 3 has a replica", "  offsets 50 to 69\n", "--ignore-unavailable-replicas"],
    );
    cluster.node_mut(3).restart();
    cluster.await_brokers();
    tool(cluster.node(1), &execute, 0, &["  offsets 50 to 59\n", "Result: intact"]);
    assert_eq!(offsets(cluster.node(1), 290), Vec::from_iter((0..50).chain(60..300)));
}

#[test]
fn a_stopped_node_is_scrubbed_as_its_own_user() {
    let mut node = Node::alone(HTTP);
    fill(&node, &[1], "20000", 30);
    let scrub = format!("scrub {}", node.config());
    run(&scrub, 1, &["The node is running"]);
    node.stop();
    let index = segment(&node, "t-0").with_extension("index");
    fs::remove_file(&index).unwrap();
    // The node runs as the test's user, so its files get their owner after each run.
    let dir = node.dir.clone();
    let give_to_own_user = || {
        if rustix::process::geteuid().is_root() {
            fs::set_permissions(dir.parent().unwrap(), fs::Permissions::from_mode(0o755)).unwrap();
            let status = Command::new("chown").args(["-R", "4321:4321"]).arg(&dir).status();
            assert!(status.unwrap().success());
        }
    };
    give_to_own_user();
    run(&scrub, 0, &["derived files rebuilt", "Checked: the metadata in "]);
    assert_eq!(index.metadata().unwrap().uid(), node.data.metadata().unwrap().uid());
    run(&format!("{scrub} --topic none"), 1, &["NOT CHECKED"]);
    edit(&node, "t-0", 50, flip);
    run(&scrub, 1, &["CORRUPT: t-0: offsets 50 to 59"]);
    node.restart();
    eventually("the logs are open", || node.metadata().is_some());
    http(&node, "/healthz?integrity", 503, &["50 to 59"]);
    node.stop();
    give_to_own_user();
    edit(&node, "__cluster_metadata-0", 2, flip);
    run(&scrub, 1, &["CORRUPT: __cluster_metadata-0: "]);
}

#[test]
fn the_metadata_log_is_scrubbed_on_request_and_in_the_background() {
    let node = Node::alone("");
    edit(&node, "__cluster_metadata-0", 2, flip);
    tool(&node, "scrub", 0, &["Repaired: broker 1: __cluster_metadata-0: "]);
    drop(node);

    let cluster =
        Cluster::with(&[Roles::Controller, Roles::Broker], "vltava.scrub.interval.ms=200\n");
    edit(cluster.node(1), "__cluster_metadata-0", 2, flip);
    cluster.node(1).await_log("Repaired corrupt metadata");
    tool(cluster.node(2), "scrub", 0, &["controller-only nodes (1)"]);
}

#[test]
fn each_action_needs_its_permission_and_only_the_scrub_tool_sees_the_api() {
    let node = Node::alone(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         allow.everyone.if.no.acl.found=true\n",
    );
    let topic_id = fill(&node, &[1], "20000", 1);
    for (name, is_advertised) in [("vltava", false), ("apache-kafka-java", false), (SOFTWARE, true)]
    {
        let request = ApiVersionsRequest {
            client_software_name: name.to_owned(),
            client_software_version: "1".to_owned(),
            ..Default::default()
        };
        let keys = node.call(&request, 3).api_keys;
        assert_eq!(keys.iter().any(|k| k.api_key == ApiKey::VltavaScrub.code()), is_advertised);
    }
    let acl = |(resource_type, name): (i8, &str), operation, permission_type| {
        let creation = AclCreation {
            resource_type,
            resource_name: name.to_owned(),
            resource_pattern_type: 3,
            principal: "User:ANONYMOUS".to_owned(),
            host: "*".to_owned(),
            operation,
            permission_type,
        };
        let response = node.call(&CreateAclsRequest { creations: vec![creation] }, 3);
        assert_eq!(response.results[0].error_code, ErrorCode::None);
    };
    let is_denied = |action, topic_id| {
        let ranges = vec![ScrubRange { topic_id, partition: 0, from: 0, to: 10 }];
        let code = node.call(&ScrubRequest { action, ranges, ..Default::default() }, 0).error_code;
        matches!(code, ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)
    };
    let (topic, cluster, deny, allow) = ((2, "t"), (4, "kafka-cluster"), 2, 3);
    let (all, delete, alter, describe, cluster_action, unknown_action) = (2, 6, 7, 8, 9, 7);
    acl(topic, all, allow);
    acl(cluster, all, allow);
    assert!(is_denied(action::SKIP, Uuid([9; 16])), "an unknown topic");
    let mut denied = Vec::new();
    for (resource, operation, actions) in [
        (topic, delete, vec![action::SKIP, action::DISTRUST]),
        (cluster, describe, vec![action::DESCRIBE]),
        (cluster, cluster_action, vec![action::READ, action::TRANSACTIONS, unknown_action]),
        (cluster, alter, vec![action::START, action::DIGEST]),
    ] {
        assert!(
            (0..=unknown_action).all(|a| is_denied(a, topic_id) == denied.contains(&a)),
            "{denied:?}"
        );
        acl(resource, operation, deny);
        eventually("the ACL applies", || actions.iter().all(|a| is_denied(*a, topic_id)));
        denied.extend(actions);
    }
    tool(&node, "scrub", 1, &["NOT CHECKED: broker 1: ", "needs Describe on the cluster"]);
}

#[test]
fn more_unsynced_segments_than_descriptors_are_flushed_at_a_clean_stop() {
    let mut node = Node::alone("");
    node.stop();
    let script = "ulimit -n 200; exec \"$0\" server start \"$1\"";
    node.start_by(Command::new("sh").args([
        "-c",
        script,
        env!("CARGO_BIN_EXE_vltava"),
        &node.config(),
    ]));
    node.await_listening();
    fill(&node, &[1], "1500", 600);
    node.terminate();
    eventually("SIGTERM ends it", || !node.is_running());
    assert!(node.ended().success());
    assert!(node.data.join(".kafka_cleanshutdown").exists());
    node.restart();
    assert_eq!(offsets(&node, 6000), Vec::from_iter(0..6000));
}
