//! Tiered storage on a directory. `scripts/tiered-rounds` has S3, Azure and Apache Kafka.

mod backup;
mod faults;
mod features;
mod lists;
mod local_copies;
mod moves;
mod ownership;
mod points;
mod reports;
mod restore;

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use vltava_app::{
    base::ErrorCode,
    record::batch::batches,
    testing::batches::Batch,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData},
        offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    },
};

use crate::harness::{Cluster, Node, Roles, eventually, read, requests};
use crate::healing::{assert_fails, tool, vltava};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const LOCAL: i64 = -4;
const TIERED: i64 = -5;
const PENDING: i64 = -6;
/// Of each batch that [`write`] sends: ten records. A segment has nine.
const BATCH_BYTES: usize = 10_151;
const SEGMENT: i64 = 90;

/// The directory that stands for a bucket.
pub(crate) struct Bucket(tempfile::TempDir);

impl Bucket {
    pub(crate) fn new() -> Self {
        let bucket = Self(tempfile::tempdir().unwrap());
        fs::create_dir(bucket.path()).unwrap();
        bucket
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("bucket")
    }

    pub(crate) fn settings(&self) -> String {
        format!(
            "vltava.remote.storage.url=file://{}\nremote.log.manager.task.interval.ms=100\n\
             log.retention.check.interval.ms=100\nlog.segment.delete.delay.ms=200\n\
             vltava.remote.storage.delete.grace.ms=0\nvltava.http.listener=127.0.0.1:HTTP\n",
            self.path().display()
        )
    }

    fn unmount(&self) {
        fs::rename(self.path(), self.0.path().join("away")).unwrap();
    }

    fn mount(&self) {
        fs::rename(self.0.path().join("away"), self.path()).unwrap();
    }

    /// Its directory stays: another in its place would count as not mounted.
    fn empty(&self) {
        for entry in fs::read_dir(self.path()).unwrap().flatten() {
            fs::rename(entry.path(), self.path().with_file_name(entry.file_name())).unwrap();
        }
    }

    /// The objects of segments and lists whose names end with `suffix`, in order.
    fn objects(&self, suffix: &str) -> Vec<PathBuf> {
        fn below(dir: &Path) -> Vec<PathBuf> {
            let entries = dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
            entries.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] }).collect()
        }
        let mut all = below(&self.path());
        all.retain(|path| path.extension().is_some() && path.to_str().unwrap().ends_with(suffix));
        all.sort();
        all
    }
}

fn start(nodes: usize, settings: &str) -> (Cluster, Bucket) {
    let bucket = Bucket::new();
    (Cluster::of(nodes, &(bucket.settings() + settings)), bucket)
}

fn copy(from: &Path, to: &Path) {
    _ = fs::remove_dir_all(to);
    assert!(
        std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success()
    );
}

/// A cluster of one that runs on a copy of `data`.
fn clone_of(data: &Path, settings: &str) -> Cluster {
    let mut clone = Cluster::unformatted(&[Roles::Both]);
    clone.nodes[0].configure(&clone.settings(settings));
    copy(data, &clone.nodes[0].data);
    clone.nodes[0].restart();
    clone
}

fn plan(node: &Node) -> Result<String, String> {
    vltava(&format!("restore plan -c {}", node.config()))
}

fn run(node: &Node, more: &str) -> Result<String, String> {
    tool(node, &format!("restore run -c {}{more}", node.config()))
}

/// Waits until a restore would end `partition` at `end`.
#[track_caller]
fn await_saved(node: &Node, partition: &str, end: i64) {
    eventually(&format!("{partition} is in the bucket up to {end}"), || {
        saved_end(node, partition) == Some(end)
    });
}

fn saved_end(node: &Node, partition: &str) -> Option<i64> {
    let plan = plan(node).ok()?;
    let row = plan.lines().find(|line| line.starts_with(&format!("{partition} ")))?;
    row.split_whitespace().nth(2)?.parse().ok()
}

#[track_caller]
fn await_doctor(node: &Node, part: &str) {
    eventually(part, || tool(node, "doctor").unwrap_or_else(|output| output).contains(part));
}

fn recover(node: &Node, words: &str) -> Result<String, String> {
    let (config, dir) = (node.config(), node.dir.display());
    vltava(&format!("recover {words} -c {config} --dir {dir}/surveys"))
}

fn recover_stopped(node: &Node) {
    recover(node, "plan").unwrap();
    recover(node, "run").unwrap();
}

/// A recovery that is refused, for `reason`, until the operator accepts the loss.
#[track_caller]
fn recover_replacing(node: &Node, reason: &str) {
    let plan = recover(node, "plan").unwrap();
    assert!(plan.contains(reason) && plan.contains("run --replace-records"), "{plan}");
    assert_fails(recover(node, "run"), reason);
    recover(node, "run --replace-records").unwrap();
}

/// Ends the transaction of `producer_id` in a partition of `t`, without a coordinator.
fn end_transaction(node: &Node, partition: i32, producer_id: i64, commits: bool) {
    use vltava_app::wire::api::txn::{
        WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
    };
    let topics =
        vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![partition] }];
    let marker = WritableTxnMarker {
        producer_id,
        topics,
        transaction_result: commits,
        ..Default::default()
    };
    node.call(&WriteTxnMarkersRequest { markers: vec![marker] }, 1);
}

/// A tiered topic that keeps little locally.
fn tiered(
    request: vltava_app::wire::api::topics::CreateTopicsRequest,
    more: &[(&str, &str)],
) -> vltava_app::wire::api::topics::CreateTopicsRequest {
    let own = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "100000"),
        ("local.retention.bytes", "1"),
    ];
    let own = own.into_iter().filter(|(key, _)| more.iter().all(|(other, _)| other != key));
    requests::with(request, &own.chain(more.iter().copied()).collect::<Vec<_>>())
}

fn create(node: &Node, more: &[(&str, &str)]) {
    node.make(&tiered(requests::create("t", 1, 1), more));
}

fn alter(node: &Node, configs: &[(&str, &str)]) -> Option<String> {
    let configs: Vec<_> = configs.iter().map(|(key, value)| (*key, Some(*value))).collect();
    node.alter((requests::TOPIC, "t"), &configs).error_message
}

pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

fn value(offset: i64) -> Vec<u8> {
    format!("{offset:01000}").into_bytes()
}

fn send(node: &Node, partition: i32, batch: &Batch) {
    let mut request =
        requests::produce("t", batch, (batch.attributes != 0).then_some("transaction"));
    request.topic_data[0].partition_data[0].index = partition;
    eventually("the batch is written", || {
        node.call(&request, 9).responses[0].partition_responses[0].error_code == ErrorCode::None
    });
}

/// Records that say their offsets, with the timestamps `base_ms` + offset.
fn write_at(node: &Node, partition: i32, offsets: Range<i64>, base_ms: i64) {
    for first in offsets.step_by(10) {
        let values = (first..first + 10).map(value).collect();
        send(node, partition, &Batch { values, timestamp: base_ms + first, ..Batch::default() });
    }
}

fn write(node: &Node, offsets: Range<i64>) {
    write_at(node, 0, offsets, now_ms() - 10_000);
}

/// ListOffsets of partition 0: the offset, or the error's negated code less 100.
fn offset(node: &Node, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
    let request =
        ListOffsetsRequest { replica_id: -1, topics, timeout_ms: 3000, ..Default::default() };
    let found = node.call(&request, 11).topics.remove(0).partitions.remove(0);
    if found.error_code == ErrorCode::None {
        found.offset
    } else {
        -100 - i64::from(found.error_code.code())
    }
}

#[track_caller]
fn await_offset(node: &Node, timestamp: i64, wanted: i64) {
    eventually(&format!("offset {wanted} for {timestamp}"), || offset(node, timestamp) == wanted);
}

/// One `read_committed` fetch of each partition from its offset.
fn fetch(node: &Node, from: &[i64], max_bytes: i32) -> Vec<PartitionData> {
    let partition = |(partition, offset): (i32, &i64)| FetchPartition {
        partition,
        fetch_offset: *offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions: (0..).zip(from).map(partition).collect(),
        ..Default::default()
    }];
    let request = FetchRequest {
        max_wait_ms: 300,
        min_bytes: 1,
        max_bytes,
        isolation_level: 1,
        topics,
        ..Default::default()
    };
    node.call(&request, 12).responses.remove(0).partitions
}

/// The offset after the batches of `data`.
fn end_of(data: &PartitionData) -> Option<i64> {
    batches(data.records.bytes()?).map(|batch| batch.unwrap().0.next_offset()).last()
}

/// What a consumer reads from the beginning is exactly these offsets, each with its value.
#[track_caller]
fn assert_reads(cluster: &Cluster, offsets: Range<i64>) {
    use rdkafka::Message as _;
    let records = read(cluster.client(), "t", 1, offsets.clone().count());
    assert!(
        records.iter().map(|r| r.offset()).eq(offsets.clone()),
        "{} records for {offsets:?}",
        records.len()
    );
    assert!(records.iter().all(|r| r.payload().unwrap() == value(r.offset())));
}

fn delete_records(node: &Node, before: i64) {
    let file = node.dir.join("offsets.json");
    fs::write(
        &file,
        format!(
            r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"offset":{before}}}]}}"#
        ),
    )
    .unwrap();
    let output =
        tool(node, &format!("delete-records --offset-json-file {}", file.display())).unwrap();
    assert!(output.contains(&format!("low_watermark: {before}")), "{output}");
}

/// The first sample of the metric whose name contains `part`.
fn metric(node: &Node, part: &str) -> f64 {
    let page = node.get("/metrics", "*/*").unwrap().1;
    let line = page.lines().find(|line| !line.starts_with('#') && line.contains(part));
    line.map_or(-1.0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// The base offsets of the local segments.
fn segments(node: &Node) -> Vec<i64> {
    let names = node
        .data
        .join("t-0")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.file_name());
    let mut bases: Vec<_> =
        names.filter_map(|name| name.to_str()?.strip_suffix(".log")?.parse().ok()).collect();
    bases.sort_unstable();
    bases
}
