//! Compaction by a real node, seen by a real client, librdkafka: the topic gets small, the last value
//! of every key stays, and a node that starts again has the same.

use std::{
    collections::BTreeMap,
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use rdkafka::{
    Message as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::base::ErrorCode;

use crate::harness::{Node, WAIT_TIMEOUT, read, requests};

const TOPIC: &str = "t";
const KEYS: usize = 50;
const UPDATES: usize = 6000;

/// Cleans without pause.
const EAGER: &str = "log.cleaner.backoff.ms=20\nlog.retention.check.interval.ms=200\n";

impl Node {
    /// Ends it, by kill -9 or cleanly, and starts it again.
    fn end_and_restart(&mut self, clean: bool) {
        if clean {
            self.stop();
            self.restart();
        } else {
            self.kill_and_restart();
        }
    }

    /// Bytes of batches in the topic's only partition.
    fn bytes(&self) -> u64 {
        let partition_dir = fs::read_dir(self.data.join(format!("{TOPIC}-0"))).unwrap();
        let logs = partition_dir.map(Result::unwrap).filter(|e| {
            let name = e.file_name().into_string().unwrap();
            name.ends_with(".log")
        });
        // A file may be renamed just now.
        logs.filter_map(|e| e.metadata().ok()).map(|m| m.len()).sum()
    }

    fn await_size(&self, what: &str, fits: impl Fn(u64) -> bool) -> u64 {
        let start = Instant::now();
        loop {
            let bytes = self.bytes();
            if fits(bytes) {
                return bytes;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{what}: still {bytes} bytes");
            sleep(Duration::from_millis(20));
        }
    }
}

/// Update `n` of its key; every seventh key is deleted by its last one.
fn update(n: usize) -> (String, Option<String>) {
    let deletes = n % KEYS % 7 == 3 && n + KEYS >= UPDATES;
    // Digits that no codec makes small.
    let mut random = n as u64 + 1;
    let noise: String = (0..45)
        .map(|_| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            format!("{random:020}")
        })
        .collect();
    (format!("key-{}", n % KEYS), (!deletes).then(|| format!("{n} {noise}")))
}

fn produce(node: &Node) {
    let mut config = node.client();
    config.set("enable.idempotence", "true").set("linger.ms", "5");
    config.set("compression.type", "lz4").set("batch.num.messages", "100");
    let producer: BaseProducer = config.create().unwrap();
    for n in 0..UPDATES {
        let (key, value) = update(n);
        let mut record = BaseRecord::to(TOPIC).partition(0).key(&key);
        record.payload = value.as_ref();
        while let Err((_, back)) = producer.send(record) {
            producer.poll(Duration::from_millis(10));
            record = back;
        }
        producer.poll(Duration::ZERO);
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
}

/// What each key says, and how many records there are; deleted keys say nothing.
fn contents(node: &Node) -> (BTreeMap<String, String>, usize) {
    let records = read(node.client(), TOPIC, 1, 0);
    let mut out = BTreeMap::new();
    for record in &records {
        let key = String::from_utf8(record.key().unwrap().to_vec()).unwrap();
        match record.payload() {
            Some(v) => _ = out.insert(key, String::from_utf8(v.to_vec()).unwrap()),
            None => _ = out.remove(&key),
        }
    }
    (out, records.len())
}

fn expected() -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    for n in 0..UPDATES {
        match update(n) {
            (key, Some(value)) => _ = out.insert(key, value),
            (key, None) => _ = out.remove(&key),
        }
    }
    out
}

#[test]
fn a_compacted_topic_gets_small_and_keeps_the_last_value_of_every_key() {
    let mut node = Node::alone(EAGER);
    // The policy is changed at run time: nothing is compacted before.
    let settings = [("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];
    node.make(&requests::with(requests::create(TOPIC, 1, 1), &settings));
    produce(&node);
    assert!(node.bytes() > 2 << 20, "several segments");
    let change = [("cleanup.policy", Some("compact")), ("segment.ms", Some("500"))];
    let done = node.alter((requests::TOPIC, TOPIC), &change);
    assert_eq!(done.error_code, ErrorCode::None, "{done:?}");
    // The active segment is closed by its age, then cleaned.
    let small = node.await_size("compaction", |bytes| bytes > 0 && bytes < 100_000);
    let (found, count) = contents(&node);
    assert_eq!(found, expected());
    assert!(count <= 2 * KEYS, "{count} records in {small} bytes");
    for clean in [false, true] {
        node.end_and_restart(clean);
        assert_eq!(contents(&node).0, expected());
    }
    // It goes on: the same again, and small again.
    produce(&node);
    node.await_size("compaction", |bytes| bytes > 0 && bytes < 100_000);
    assert_eq!(contents(&node).0, expected());
    let points = fs::read_to_string(node.data.join("cleaner-offset-checkpoint")).unwrap();
    assert!(points.lines().any(|l| l.starts_with("t 0 ")), "{points}");
}
