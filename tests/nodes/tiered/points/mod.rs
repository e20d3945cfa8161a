//! Restore points. `tests/sim/backup` has their rounds, chains and expiry under faults.

mod access;
mod claims;
mod cut;
mod degraded;
mod history;
mod objects;
mod restore;
mod space;
mod upgrade;

use rdkafka::Message as _;

use super::*;

/// Points are due so rarely that the tests decide when they are written.
const POINTS: &str = "vltava.remote.storage.backup.age.ms=3600000\nlog.cleaner.backoff.ms=100\n";
const OFTEN: &str = "vltava.remote.storage.backup.age.ms=1000\n";
const READ_ONLY: &str = "vltava.remote.storage.read.only=true\n";

fn plain(node: &Node, replicas: &[i32], configs: &[(&str, &str)]) {
    let configs = [&[("internal.segment.bytes", "100000")], configs].concat();
    node.make(&requests::with(requests::place("t", &[replicas]), &configs));
}

/// Waits until the cluster uses points.
fn await_first_point(node: &Node) {
    eventually("the first point", || {
        tool(node, "backup status").is_ok_and(|output| output.contains("newest restore point"))
    });
}

fn number_in(output: &str) -> u64 {
    let after = output.split_once("number ").unwrap_or_else(|| panic!("{output}")).1;
    after.split(',').next().unwrap().parse().unwrap()
}

/// Writes an exact point, and returns its number.
#[track_caller]
fn point(node: &Node) -> u64 {
    number_in(&tool(node, "backup now").unwrap())
}

/// A node with the topic `t`, whose offsets up to `end` are in the newest point.
fn saved(settings: &str, configs: &[(&str, &str)], end: i64) -> (Cluster, Bucket, u64) {
    let (cluster, bucket) = start(1, &format!("{POINTS}{settings}"));
    plain(cluster.node(1), &[1], configs);
    await_first_point(cluster.node(1));
    write(cluster.node(1), 0..end);
    let number = point(cluster.node(1));
    (cluster, bucket, number)
}

fn restore(node: &Node, words: &str) -> Result<String, String> {
    vltava(&format!("restore {words} -c {}", node.config()))
}

/// The offsets that a `read_committed` consumer gets, each of which has its value.
#[track_caller]
fn offsets_of(cluster: &Cluster, topic: &str) -> Vec<i64> {
    let records = read(cluster.client(), topic, 1, 0);
    assert!(records.iter().all(|r| r.payload().unwrap() == value(r.offset())));
    records.iter().map(|record| record.offset()).collect()
}

fn all(offsets: Range<i64>) -> Vec<i64> {
    offsets.collect()
}

impl Bucket {
    /// The files in `vltava/backup/{subdir}`, in order.
    fn of_points(&self, subdir: &str) -> Vec<PathBuf> {
        let entries = self.path().join("vltava/backup").join(subdir).read_dir();
        let mut all: Vec<_> = entries.into_iter().flatten().map(|e| e.unwrap().path()).collect();
        all.sort();
        all
    }

    fn has_bytes(&self, wanted: &[u8]) -> bool {
        let mut contents =
            self.of_points("data").into_iter().filter_map(|path| fs::read(path).ok());
        contents.any(|content| content.windows(wanted.len()).any(|window| window == wanted))
    }
}

/// Hides the second piece, so that a restore stops there. Returns its path and content.
fn spoil(bucket: &Bucket) -> (PathBuf, Vec<u8>) {
    let path = bucket.of_points("data").remove(1);
    let content = fs::read(&path).unwrap();
    fs::write(&path, vec![0; content.len()]).unwrap();
    (path, content)
}

fn commit(node: &Node, group: &str, offset: i64) {
    let reset = format!("consumer-groups --reset-offsets --group {group} --topic t --execute");
    tool(node, &format!("{reset} --to-offset {offset}")).unwrap();
}

fn committed(node: &Node, group: &str) -> Option<i64> {
    let output = tool(node, &format!("consumer-groups --describe --group {group}")).ok()?;
    let row = output.lines().find(|line| line.starts_with(&format!("{group} ")))?;
    row.split_whitespace().nth(3)?.parse().ok()
}
