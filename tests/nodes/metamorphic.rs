//! One history in many forms: its batches are split and merged, in every codec, its leaders move, or one
//! of them is killed. Records, their offsets and the positions of groups come out the same.
//! `SEED=n` gives another history.

use std::{
    env,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    message::{Header, Headers as _, OwnedHeaders, OwnedMessage},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};
use vltava_app::{
    base::ErrorCode,
    wire::api::{
        metadata::MetadataResponsePartition,
        partitions::{
            AlterPartitionReassignmentsRequest, ElectLeadersRequest, ReassignablePartition,
            ReassignableTopic, TopicPartitions,
        },
        txn::DescribeTransactionsRequest,
    },
};

use crate::harness::{Cluster, Node, WAIT_TIMEOUT, eventually, read, requests};

const PARTITIONS: i32 = 3;
const STEPS: usize = 24;
/// The step, one of [`Step::Send`], in which a leader is killed.
const KILL: usize = 9;

type Client = ThreadedProducer<DefaultProducerContext>;

struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % sides
    }
}

struct Record {
    partition: i32,
    key: Option<String>,
    value: Option<String>,
    headers: OwnedHeaders,
    timestamp: i64,
}

/// What clients do, one after the other.
enum Step {
    /// Idempotent producers, one for each partition, write.
    Send(Vec<Record>),
    /// A producer writes to another topic, and moves a group of its own to `position`.
    Transaction { records: Vec<Record>, position: i64, commits: bool },
    /// The member of a group reads all there is, and commits a position so far before that.
    Commit { lag: i64 },
}

fn history(seed: u64) -> Vec<Step> {
    let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    let began = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let began = i64::try_from(began.as_millis()).unwrap();
    let mut count = 0;
    let mut record = |dice: &mut Dice| {
        count += 1;
        let mut headers = OwnedHeaders::new();
        for n in 0..dice.roll(3) {
            let value = (dice.roll(4) > 0).then(|| format!("{count}-{n}"));
            headers = headers.insert(Header { key: "h", value: value.as_ref() });
        }
        let long = usize::try_from(dice.roll(300)).unwrap();
        Record {
            partition: i32::try_from(dice.roll(3)).unwrap(),
            key: (dice.roll(4) > 0).then(|| format!("key-{}", dice.roll(20))),
            value: (dice.roll(9) > 0).then(|| format!("{count} {}", "much the same ".repeat(long))),
            headers,
            timestamp: began - i64::try_from(dice.roll(100_000)).unwrap(),
        }
    };
    let mut step = |n: usize| {
        let mut records =
            |most: u64| -> Vec<_> { (0..=dice.roll(most)).map(|_| record(&mut dice)).collect() };
        match n % 8 {
            3 => Step::Transaction { records: records(9), position: n as i64, commits: true },
            5 => Step::Transaction { records: records(9), position: n as i64, commits: false },
            7 => Step::Commit { lag: n as i64 % 3 },
            _ => Step::Send(records(40)),
        }
    };
    (0..STEPS).map(&mut step).collect()
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    LeadersMove,
    LeaderDies,
}

/// How a history is played.
struct Form {
    name: &'static str,
    codec: &'static str,
    /// What the topics are kept in.
    kept: &'static str,
    /// Records of a batch at most, and for how many milliseconds they are collected.
    batch: (&'static str, &'static str),
    fault: Fault,
}

const PLAIN: Form = Form {
    name: "plain",
    codec: "none",
    kept: "producer",
    batch: ("10000", "5"),
    fault: Fault::None,
};

const OTHERS: [Form; 5] = [
    Form { name: "split", codec: "gzip", batch: ("1", "0"), ..PLAIN },
    Form { name: "merged", codec: "snappy", batch: ("10000", "1000"), ..PLAIN },
    Form { name: "kept-otherwise", codec: "lz4", kept: "zstd", batch: ("7", "5"), ..PLAIN },
    Form { name: "led-by-others", codec: "zstd", fault: Fault::LeadersMove, ..PLAIN },
    Form { name: "killed", codec: "lz4", fault: Fault::LeaderDies, ..PLAIN },
];

impl Form {
    fn producer(&self, cluster: &Cluster) -> Client {
        self.configured(cluster).create().unwrap()
    }

    fn transactional(&self, cluster: &Cluster, id: &str) -> Client {
        let client: Client = self.configured(cluster).set("transactional.id", id).create().unwrap();
        client.init_transactions(WAIT_TIMEOUT).unwrap();
        client
    }

    fn configured(&self, cluster: &Cluster) -> ClientConfig {
        let mut config = cluster.client();
        config.set("enable.idempotence", "true").set("compression.codec", self.codec);
        config.set("batch.num.messages", self.batch.0).set("linger.ms", self.batch.1);
        config
    }
}

fn send(producer: &Client, topic: &str, record: &Record) {
    let mut out = BaseRecord::<str, str>::to(topic).partition(record.partition);
    (out.key, out.payload) = (record.key.as_deref(), record.value.as_deref());
    out = out.timestamp(record.timestamp).headers(record.headers.clone());
    producer.send(out).map_err(|(e, _)| e).unwrap();
}

/// A group, of which one member may read `topic`.
fn group(cluster: &Cluster, id: &str) -> BaseConsumer {
    let mut config = cluster.client();
    config.set("group.id", id).set("auto.offset.reset", "earliest");
    config.set("enable.auto.commit", "false").set("heartbeat.interval.ms", "200");
    config.create().unwrap()
}

fn positions(topic: &str, offsets: &[i64]) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in (0..).zip(offsets) {
        list.add_partition_offset(topic, partition, Offset::Offset(*offset)).unwrap();
    }
    list
}

/// Has the member read from where it is up to `ends`, and commit what lies `lag` before them.
fn commit(member: &BaseConsumer, topic: &str, read: &mut [i64], ends: &[i64], lag: i64) {
    let at: Vec<_> = ends.iter().map(|end| (end - lag).max(0)).collect();
    eventually("the member reads all, and commits", || {
        while let Some(Ok(record)) = member.poll(Duration::from_millis(10)) {
            read[usize::try_from(record.partition()).unwrap()] = record.offset() + 1;
        }
        // Refused while the group's coordinator changes.
        read == ends && member.commit(&positions(topic, &at), CommitMode::Sync).is_ok()
    });
}

fn partitions(node: &Node, topic: &str) -> Vec<MetadataResponsePartition> {
    let topics = node.metadata().into_iter().flat_map(|m| m.topics);
    let mut of: Vec<_> =
        topics.filter(|t| t.name.as_deref() == Some(topic)).flat_map(|t| t.partitions).collect();
    of.sort_by_key(|p| p.partition_index);
    of
}

/// Each partition of the topic is led by its next replica.
fn move_leaders(node: &Node, topic: &str) {
    let name = topic.to_owned();
    let mut replicas: Vec<_> =
        partitions(node, topic).iter().map(|p| p.replica_nodes.clone()).collect();
    replicas.iter_mut().for_each(|ids| ids.rotate_left(1));
    let order = (0..).zip(&replicas).map(|(partition_index, ids)| ReassignablePartition {
        partition_index,
        replicas: Some(ids.clone()),
    });
    let topics = vec![ReassignableTopic { name: name.clone(), partitions: order.collect() }];
    let order = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    assert_eq!(node.call(&order, 0).error_code, ErrorCode::None);
    let all = TopicPartitions { topic: name, partitions: (0..PARTITIONS).collect() };
    let elect = ElectLeadersRequest { topic_partitions: Some(vec![all]), ..Default::default() };
    eventually("the leaders have moved", || {
        node.call(&elect, 2);
        partitions(node, topic).iter().zip(&replicas).all(|(p, ids)| p.leader_id == ids[0])
    });
}

/// Waits until the last transaction has all its markers: a coordinator that changes may write them twice.
fn await_markers(cluster: &Cluster, id: &str) {
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
    let over = |node: &Node| {
        let state =
            node.try_call(&request, 0).map(|r| r.transaction_states[0].transaction_state.clone());
        state.is_some_and(|s| ["Empty", "CompleteCommit", "CompleteAbort"].contains(&&*s))
    };
    eventually("the transaction is over", || cluster.brokers().any(over));
}

/// Plays the history; what there is in the end, a line for each record and each position of a group.
fn play(cluster: &mut Cluster, history: &[Step], form: &Form) -> Vec<String> {
    let [topic, other, member, mover] =
        ["t", "x", "member", "mover"].map(|s| format!("{s}-{}", form.name));
    for topic in [&topic, &other] {
        let configs = [("min.insync.replicas", "2"), ("compression.type", form.kept)];
        cluster.nodes[0].make(&requests::with(requests::create(topic, PARTITIONS, 3), &configs));
    }
    let producers: Vec<_> = (0..PARTITIONS).map(|_| form.producer(cluster)).collect();
    let mut transactional = form.transactional(cluster, &mover);
    let (reader, moved) = (group(cluster, &member), group(cluster, &mover));
    reader.subscribe(&[&topic]).unwrap();
    let (mut ends, mut read_up_to, mut committed) = ([0; 3], [0; 3], 0);
    for (n, step) in history.iter().enumerate() {
        if form.fault == Fault::LeadersMove && n % 8 == 4 {
            await_markers(cluster, &mover);
            move_leaders(&cluster.nodes[0], &topic);
            move_leaders(&cluster.nodes[0], &other);
        }
        match step {
            Step::Send(records) => {
                for record in records {
                    let partition = usize::try_from(record.partition).unwrap();
                    send(&producers[partition], &topic, record);
                    ends[partition] += 1;
                }
                if form.fault == Fault::LeaderDies && n == KILL {
                    await_markers(cluster, &mover);
                    let leader = partitions(&cluster.nodes[0], &topic)[0].leader_id;
                    cluster.node_mut(leader).kill_and_restart();
                    // The client before may wait for ever for a group's coordinator that was out of
                    // the metadata for a moment (librdkafka issue 5511).
                    transactional = form.transactional(cluster, &mover);
                }
            }
            Step::Transaction { records, position, commits } => {
                transactional.begin_transaction().unwrap();
                records.iter().for_each(|record| send(&transactional, &other, record));
                let (at, of) = (positions(&topic, &[*position]), moved.group_metadata().unwrap());
                transactional.send_offsets_to_transaction(&at, &of, WAIT_TIMEOUT).unwrap();
                transactional.flush(WAIT_TIMEOUT).unwrap();
                if *commits {
                    transactional.commit_transaction(WAIT_TIMEOUT).unwrap();
                    committed += records.len();
                } else {
                    transactional.abort_transaction(WAIT_TIMEOUT).unwrap();
                }
            }
            Step::Commit { lag } => {
                producers.iter().for_each(|p| p.flush(WAIT_TIMEOUT).unwrap());
                commit(&reader, &topic, &mut read_up_to, &ends, *lag);
            }
        }
    }
    producers.iter().for_each(|p| p.flush(WAIT_TIMEOUT).unwrap());
    let sent = usize::try_from(ends.iter().sum::<i64>()).unwrap();
    let mut lines = Vec::new();
    for (name, topic, count) in [("t", &topic, sent), ("x", &other, committed)] {
        let mut config = cluster.client();
        config.set("isolation.level", "read_committed");
        lines.extend(shown(name, &read(config, topic, PARTITIONS, count)));
    }
    for (name, group) in [("member", reader), ("mover", moved)] {
        // The coordinator may have changed since the group's last request.
        let mut response = None;
        eventually("the group's positions", || {
            response = group.committed_offsets(positions(&topic, &[0; 3]), WAIT_TIMEOUT).ok();
            response.is_some()
        });
        let at = response.unwrap();
        for e in at.elements() {
            lines.push(format!("{name} {}: {:?}", e.partition(), e.offset()));
        }
    }
    lines
}

/// A line for each record, in order.
fn shown(topic: &str, records: &[OwnedMessage]) -> Vec<String> {
    let text = |bytes: Option<&[u8]>| bytes.map(|b| String::from_utf8_lossy(b).into_owned());
    let line = |r: &OwnedMessage| {
        let headers = r.headers().into_iter().flat_map(|h| h.iter());
        let headers: Vec<_> = headers.map(|h| (h.key.to_owned(), text(h.value))).collect();
        let (key, value, time) = (text(r.key()), text(r.payload()), r.timestamp().to_millis());
        let at = format!("{topic} {} {:0>6}", r.partition(), r.offset());
        format!("{at}: {key:?} {headers:?} {time:?} {value:?}")
    };
    let mut lines: Vec<_> = records.iter().map(line).collect();
    lines.sort();
    lines
}

#[test]
fn a_history_gives_the_same_in_every_form() {
    let seed = env::var("SEED").map_or(1, |n| n.parse().unwrap());
    let history = history(seed);
    let mut cluster = Cluster::of(3, "");
    let plain = play(&mut cluster, &history, &PLAIN);
    for form in &OTHERS {
        let found = play(&mut cluster, &history, form);
        let differs = plain.iter().zip(&found).find(|(a, b)| a != b);
        assert!(differs.is_none(), "SEED={seed}, {}: {differs:#?}", form.name);
        assert_eq!(found.len(), plain.len(), "SEED={seed}, {}", form.name);
    }
}
