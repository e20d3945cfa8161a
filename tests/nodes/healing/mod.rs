//! A cluster that manages itself, driven by the commands of `docs/runbook.md`.

pub(crate) mod balance;
pub(crate) mod hold;
mod recovery;
mod undelete;
mod undelete_txns;
mod vanishing;

use std::process::Command;

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};

use crate::harness::{Cluster, Node, WAIT_TIMEOUT, read};

/// The output of a command; `Err` if it fails.
pub(crate) fn vltava(line: &str) -> Result<String, String> {
    let ran = Command::new(env!("CARGO_BIN_EXE_vltava")).args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    if ran.status.success() { Ok(text) } else { Err(text) }
}

pub(crate) fn tool(node: &Node, line: &str) -> Result<String, String> {
    vltava(&format!("{line} --bootstrap-server {}", node.address()))
}

#[track_caller]
pub(crate) fn assert_fails(result: Result<String, String>, cause: &str) {
    assert!(result.as_ref().is_err_and(|text| text.contains(cause)), "{cause}: {result:?}");
}

fn value(n: usize) -> String {
    format!("{n:08}{}", "x".repeat(1016))
}

/// Writes the records `numbers`, of 1 KiB, to one partition after the other.
pub(crate) fn write(
    cluster: &Cluster,
    topic: &str,
    partitions: usize,
    numbers: std::ops::Range<usize>,
) {
    let producer: BaseProducer =
        cluster.client().set("enable.idempotence", "true").create().unwrap();
    for n in numbers {
        let value = value(n);
        let record =
            BaseRecord::<(), _>::to(topic).partition((n % partitions) as i32).payload(&value);
        producer.send(record).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

#[track_caller]
pub(crate) fn assert_has(cluster: &Cluster, topic: &str, partitions: i32, count: usize) {
    let records = read(cluster.client(), topic, partitions, count);
    let mut found: Vec<_> = records.iter().map(|r| r.payload().unwrap()).collect();
    found.sort_unstable();
    let expected: Vec<_> = (0..count).map(value).collect();
    assert!(
        found.iter().copied().eq(expected.iter().map(String::as_bytes)),
        "{} records",
        found.len()
    );
}

fn group(mut client: ClientConfig) -> BaseConsumer {
    client.set("group.id", "g").create().unwrap()
}

pub(crate) fn commit(cluster: &Cluster, topic: &str, offset: i64) {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(topic, 0, Offset::Offset(offset)).unwrap();
    group(cluster.client()).commit(&offsets, CommitMode::Sync).unwrap();
}

pub(crate) fn committed(cluster: &Cluster, topic: &str) -> Offset {
    let mut requested = TopicPartitionList::new();
    requested.add_partition(topic, 0);
    group(cluster.client()).committed_offsets(requested, WAIT_TIMEOUT).unwrap().elements()[0]
        .offset()
}

/// The leader and the replicas of each partition, as `node` sees them.
pub(crate) fn placement(node: &Node, topic: &str) -> Vec<(i32, Vec<i32>)> {
    let topics = node.metadata().unwrap().topics.into_iter();
    let partitions = topics.filter(|t| t.name.as_deref() == Some(topic)).flat_map(|t| t.partitions);
    partitions.map(|p| (p.leader_id, p.replica_nodes)).collect()
}

/// The names in one of the node's log directories.
fn entries(node: &Node, dir: &str) -> Vec<String> {
    let all = node.dir.join(dir).read_dir().unwrap();
    all.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}
