//! What an operator does with replicas, on real processes: limits of replication traffic, records
//! that are deleted everywhere, directories that take no new replicas, moves between directories,
//! settings and log levels that change while nodes run.

mod creation;
mod deletion;
mod directories;
mod dynamic;
mod follower_reads;
mod handover;
mod lease;
mod moves;
mod pipelined;
mod reserve;
mod throttle;

use std::fs;

use rdkafka::{
    Message as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::ErrorCode,
    wire::api::{
        cluster::{DescribeLogDirsRequest, DescribeLogDirsResult},
        metadata::MetadataResponsePartition,
        partitions::{
            AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
        },
    },
};

use crate::harness::{Node, WAIT_TIMEOUT, eventually, read, requests};

/// Requests these replicas for partition 0.
fn reassignment(topic: &str, replicas: &[i32]) -> AlterPartitionReassignmentsRequest {
    let partition = ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) };
    AlterPartitionReassignmentsRequest {
        topics: vec![ReassignableTopic { name: topic.to_owned(), partitions: vec![partition] }],
        ..Default::default()
    }
}

impl Node {
    /// The log directories.
    fn log_dirs(&self) -> Vec<DescribeLogDirsResult> {
        self.call(&DescribeLogDirsRequest { topics: None }, 5).results
    }

    /// Directories of replicas of a topic in the log directory `dir`, by their names.
    fn on_disk(&self, dir: &str, topic: &str) -> Vec<String> {
        let entries = fs::read_dir(self.dir.join(dir)).unwrap();
        let names = entries.map(|e| e.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|n| n.starts_with(&format!("{topic}-"))).collect();
        names.sort_unstable();
        names
    }

    /// What this broker says of a partition.
    pub(crate) fn partition(
        &self,
        topic: &str,
        partition: i32,
    ) -> Option<MetadataResponsePartition> {
        let topic =
            self.metadata()?.topics.into_iter().find(|t| t.name.as_deref() == Some(topic))?;
        topic.partitions.into_iter().find(|p| p.partition_index == partition)
    }

    /// Makes a topic whose partitions have these replicas.
    fn place(&self, topic: &str, replicas: &[&[i32]]) {
        self.make(&requests::place(topic, replicas));
        let leader = |n| self.partition(topic, n).map_or(-1, |p| p.leader_id);
        let led = || (0..).zip(replicas).all(|(n, ids)| leader(n) == ids[0]);
        eventually("the topic is led", led);
    }

    /// Moves partition 0 of a topic to these replicas.
    pub(crate) fn reassign(&self, topic: &str, replicas: &[i32]) {
        let done = self.call(&reassignment(topic, replicas), 0);
        assert_eq!(done.error_code, ErrorCode::None);
        assert_eq!(done.responses[0].partitions[0].error_code, ErrorCode::None, "{done:?}");
    }

    /// Writes `count` records of `size` bytes to partition 0, acknowledged by all in sync.
    fn produce(&self, topic: &str, count: usize, size: usize) {
        let producer: BaseProducer = self.client().create().unwrap();
        for n in 0..count {
            let payload: Vec<u8> = (0..size).map(|i| (i * 7 + n) as u8).collect();
            let key = n.to_string();
            let record = BaseRecord::to(topic).key(&key).payload(&payload).partition(0);
            producer.send(record).map_err(|(e, _)| e).unwrap();
        }
        producer.flush(WAIT_TIMEOUT).unwrap();
    }

    /// The keys of all records of partition 0, in order.
    fn keys(&self, topic: &str, count: usize) -> Vec<String> {
        let records = read(self.client(), topic, 1, count);
        records.iter().map(|r| String::from_utf8(r.key().unwrap().to_vec()).unwrap()).collect()
    }
}
