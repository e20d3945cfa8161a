//! Can a replica that lost records erase those of the others?

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, UNIX_EPOCH},
};

use rdkafka::{
    Message as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{base::ErrorCode, testing::batches::Batch};

use crate::harness::{CLUSTER_ID, Cluster, Node, WAIT_TIMEOUT, eventually, read, requests};

const SETTINGS: &str = "log.dirs=DIR/data\nlog.cleaner.backoff.ms=20\nreplica.fetch.backoff.ms=50\n\
                        replica.fetch.wait.max.ms=50\n";
/// The first leads, and is stopped last.
const BROKERS: [i32; 3] = [2, 3, 4];

fn create(cluster: &Cluster, topic: &str, configs: &[(&str, &str)]) {
    cluster.node(2).make(&requests::with(requests::place(topic, &[&BROKERS]), configs));
}

/// The leader and the size of the ISR.
fn state(node: &Node, topic: &str) -> Option<(i32, usize)> {
    let topics = node.metadata()?.topics;
    let p = topics.iter().find(|t| t.name.as_deref() == Some(topic))?.partitions.first()?;
    Some((p.leader_id, p.isr_nodes.len()))
}

fn await_in_sync(cluster: &Cluster, topic: &str) {
    let in_sync = |node| state(node, topic).is_some_and(|(_, isr)| isr == 3);
    eventually(&format!("{topic} is in sync"), || cluster.brokers().all(in_sync));
}

fn append(leader: &Node, topic: &str, batch: &Batch) {
    let timestamp = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let request = requests::produce(topic, &Batch { timestamp, ..batch.clone() }, None);
    let response = leader.call(&request, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
}

/// Appends 500 records, in batches of 400 kB.
fn fill(cluster: &Cluster, topic: &str) {
    await_in_sync(cluster, topic);
    (0..5).for_each(|_| append(cluster.node(2), topic, &Batch::of(100, 4000, 0)));
}

fn segments(node: &Node, topic: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(node.data.join(format!("{topic}-0"))).into_iter().flatten();
    let mut logs: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    logs.retain(|path| path.extension().is_some_and(|e| e == "log"));
    logs.sort();
    logs
}

fn log_bytes(node: &Node, topic: &str) -> Vec<u8> {
    // A segment may be renamed just now.
    segments(node, topic).iter().filter_map(|path| fs::read(path).ok()).collect::<Vec<_>>().concat()
}

fn end_all(cluster: &mut Cluster, topic: &str, end: fn(&mut Node)) {
    for (id, left) in [(4, 2), (3, 1)] {
        end(cluster.node_mut(id));
        eventually("the ISR shrinks", || state(cluster.node(2), topic) == Some((2, left)));
    }
    end(cluster.node_mut(2));
}

/// The last leader comes first, so that it has every chance to be elected.
fn start_all(cluster: &mut Cluster) {
    BROKERS.iter().for_each(|id| cluster.node_mut(*id).restart());
    cluster.await_brokers();
}

fn assert_restored(cluster: &Cluster, topic: &str, bytes: &[u8], records: usize) {
    let restored = |node| log_bytes(node, topic) == bytes;
    eventually(&format!("all replicas of {topic} are whole"), || cluster.brokers().all(restored));
    await_in_sync(cluster, topic);
    assert_eq!(read(cluster.client(), topic, 1, records).len(), records, "{topic}");
}

fn flip_bit(segment: &Path) {
    let mut bytes = fs::read(segment).unwrap();
    bytes[100] ^= 1;
    fs::write(segment, bytes).unwrap();
}

/// Each topic suffers another fault in the last leader's active segment.
fn survives_faults_of_the_last_leader(end: fn(&mut Node), flips: bool) {
    let flipped = [("flip", "1000000"), ("flip-durable", "1")].into_iter().filter(|_| flips);
    let removed = [("segment", "1000000"), ("segment-durable", "1"), ("directory", "1000000")];
    let topics: Vec<_> = flipped.chain(removed).collect();
    let mut cluster = Cluster::with_brokers(3, SETTINGS);
    for (topic, flush) in &topics {
        create(&cluster, topic, &[("flush.messages", flush), ("segment.bytes", "1048576")]);
        fill(&cluster, topic);
    }
    end_all(&mut cluster, "segment", end);
    let mut before = Vec::new();
    for (topic, _) in topics {
        before.push((topic, log_bytes(cluster.node(2), topic)));
        let active = segments(cluster.node(2), topic).pop().unwrap();
        match topic {
            "flip" | "flip-durable" => flip_bit(&active),
            "directory" => fs::remove_dir_all(active.parent().unwrap()).unwrap(),
            _ => fs::remove_file(active).unwrap(),
        }
    }
    start_all(&mut cluster);
    for (topic, bytes) in before {
        assert_restored(&cluster, topic, &bytes, 500);
    }
}

#[test]
fn a_last_leader_that_lost_records_in_a_crash_gets_them_back() {
    survives_faults_of_the_last_leader(Node::kill, true);
}

#[test]
fn a_last_leader_that_lost_files_after_a_clean_stop_gets_them_back() {
    survives_faults_of_the_last_leader(Node::stop, false);
}

#[test]
fn a_last_leader_with_a_restored_or_replaced_disk_gets_its_records_back() {
    let mut cluster = Cluster::with_brokers(3, SETTINGS);
    create(&cluster, "t", &[]);
    fill(&cluster, "t");
    end_all(&mut cluster, "t", Node::stop);
    let (data, backup) = (cluster.node(2).data.clone(), cluster.node(2).dir.join("backup"));
    assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().unwrap().success());
    start_all(&mut cluster);
    fill(&cluster, "t");
    let bytes = log_bytes(cluster.node(2), "t");

    end_all(&mut cluster, "t", Node::stop);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    start_all(&mut cluster);
    assert_restored(&cluster, "t", &bytes, 1000);

    cluster.node_mut(4).kill();
    cluster.node_mut(3).kill();
    eventually("broker 2 leads alone", || state(cluster.node(2), "t") == Some((2, 1)));
    cluster.node_mut(2).kill();
    fs::remove_dir_all(&data).unwrap();
    cluster.node(2).format(CLUSTER_ID, &[]);
    cluster.node_mut(2).restart();
    eventually("the partition waits", || state(cluster.node(2), "t") == Some((-1, 0)));
    // The next active controller needs the report again.
    cluster.node_mut(1).kill_and_restart();
    cluster.node_mut(3).restart();
    cluster.node_mut(4).restart();
    assert_restored(&cluster, "t", &bytes, 1000);
}

#[test]
fn a_replica_that_was_away_serves_no_deleted_key_and_no_aborted_record() {
    let mut cluster = Cluster::with_brokers(3, SETTINGS);
    let eager = [("delete.retention.ms", "0"), ("min.cleanable.dirty.ratio", "0")];
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "1")];
    create(&cluster, "t", &[eager, compacted].concat());
    await_in_sync(&cluster, "t");
    let keyed = |key: &str, value: &str| Batch {
        key: Some(key.into()),
        values: vec![value.into()],
        ..Batch::default()
    };
    let holds = |node: &Node, text: &str| {
        log_bytes(node, "t").windows(text.len()).any(|w| w == text.as_bytes())
    };
    // Appends until the cleaner has removed `text`.
    let clean = |node: &Node, text: &str| {
        eventually(&format!("{text} is cleaned"), || {
            append(node, "t", &keyed("filler", ""));
            std::thread::sleep(Duration::from_millis(50));
            !holds(node, text)
        });
    };
    append(cluster.node(2), "t", &keyed("deleted", "old value"));
    let producer: BaseProducer = cluster.client().set("transactional.id", "x").create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::to("t").key("aborted").payload("v")).unwrap();
    producer.flush(WAIT_TIMEOUT).unwrap();

    cluster.node_mut(4).stop();
    producer.abort_transaction(WAIT_TIMEOUT).unwrap();
    // Without the abort marker, this commit would cover the aborted record too.
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<_, str>::to("t").key("deleted")).unwrap();
    producer.send(BaseRecord::to("t").key("kept").payload("v")).unwrap();
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    // Removing a marker takes three passes: its records, its delete horizon, itself.
    for pass in ["pass 1", "pass 2", "pass 3", "pass 4"] {
        append(cluster.node(2), "t", &keyed("filler", pass));
        clean(cluster.node(2), pass);
    }
    assert!(!holds(cluster.node(2), "old value") && !holds(cluster.node(2), "aborted"));

    cluster.node_mut(4).restart();
    await_in_sync(&cluster, "t");
    clean(cluster.node(2), "deleted");
    cluster.node_mut(3).kill();
    cluster.node_mut(2).kill();
    eventually("broker 4 leads", || state(cluster.node(4), "t") == Some((4, 1)));
    let records = read(cluster.node(4).client(), "t", 1, 2);
    let value = |key: &str| records.iter().rfind(|r| r.key() == Some(key.as_bytes()))?.payload();
    assert_eq!(["deleted", "aborted", "kept"].map(value), [None, None, Some(&b"v"[..])]);
}
