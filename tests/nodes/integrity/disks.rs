//! Does a full or stalled log directory hand over its leaderships and recover?

use std::{
    ffi::OsStr,
    fs,
    io::Write as _,
    path::PathBuf,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use rdkafka::{
    Message as _,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::{
    base::{
        ErrorCode,
        ports::{Fs as _, Space},
    },
    os::OsFs,
    testing::batches::Batch,
    wire::api::{
        cluster::{
            AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
            DescribeLogDirsRequest,
        },
        group_offsets::{
            OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
        },
        topics::DeleteTopicsRequest,
    },
};

use super::repair::{http, tool};
use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, read, requests};

const STALLED: &str = "Log directory is stalled: I/O";
const RECOVERED: &str = "Log directory is no longer stalled";
/// The second log directory, which can be on a [`Disk`].
pub(super) const B: &str = "mnt/b";

fn run(program: &str, options: &[&str], path: impl AsRef<OsStr>) -> bool {
    Command::new(program).args(options).arg(path).output().is_ok_and(|o| o.status.success())
}

/// A loop mount. Must be dropped before its node, which cannot exit while it is frozen.
pub(crate) struct Disk(PathBuf);

impl Disk {
    pub(crate) fn mount(node: &Node) -> Option<Self> {
        let (image, root) = (node.dir.join("image"), node.dir.join("mnt"));
        fs::File::create(&image).unwrap().set_len(64 << 20).unwrap();
        fs::create_dir(&root).unwrap();
        let mounted = run("mkfs.ext4", &["-q", "-F", "-m", "0"], &image)
            && run("mount", &["-o", "loop", image.to_str().unwrap()], &root);
        if !mounted {
            crate::harness::cannot_run("needs mkfs.ext4 and permission to mount a loop device");
            return None;
        }
        Some(Self(root))
    }

    /// Drops what was not synced: the image has only what has reached the device. Kill its node first.
    pub(crate) fn cut_power(&self) {
        let image = self.0.with_file_name("image");
        let survivor = self.0.with_file_name("survivor");
        fs::copy(image, &survivor).unwrap();
        assert!(run("umount", &["-l"], &self.0));
        assert!(run("mount", &["-o", "loop", survivor.to_str().unwrap()], &self.0));
    }

    pub(super) fn freeze(&self) {
        assert!(run("fsfreeze", &["-f"], &self.0));
    }

    pub(super) fn thaw(&self) {
        assert!(run("fsfreeze", &["-u"], &self.0));
    }

    fn fill(&self) {
        let mut file = fs::File::create(self.0.join("filler")).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    pub(super) fn space(&self) -> Space {
        OsFs.space(&self.0).unwrap()
    }

    /// Fills it with another program's file, in one step.
    pub(super) fn fill_to(&self, percent: u64) {
        let Space { total, usable } = self.space();
        let bytes = usable - total * (100 - percent) / 100;
        let file = self.0.join(format!("filler-{percent}"));
        assert!(run("fallocate", &["-l", &bytes.to_string()], file));
    }

    fn free(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        run("fsfreeze", &["-u"], &self.0);
        run("umount", &["-l"], &self.0);
    }
}

/// A cluster in which every node has [`B`] on a disk of its own.
pub(super) fn start(roles: &[Roles], settings: &str) -> Option<(Cluster, Vec<Disk>)> {
    let mut cluster = Cluster::unformatted(roles);
    let disks = cluster.nodes.iter().map(Disk::mount).collect::<Option<_>>()?;
    let settings = cluster.settings(&format!(
        "log.dirs=DIR/a,DIR/{B}\nvltava.http.listener=127.0.0.1:HTTP\n\
         replica.lag.time.max.ms=300000\n{settings}"
    ));
    for node in &mut cluster.nodes {
        node.configure(&settings);
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.await_brokers();
    Some((cluster, disks))
}

/// Moves a partition to `dir`, or has it created there.
fn assign(node: &Node, topic: &str, partition: i32, dir: &str) {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![partition] }];
    let path = node.dir.join(dir).display().to_string();
    node.call(&AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path, topics }] }, 2);
}

/// Creates a topic whose replica on `node` is in `dir`.
pub(super) fn create(node: &Node, topic: &str, dir: &str, replicas: &[i32]) {
    assign(node, topic, 0, dir);
    node.make(&requests::place(topic, &[replicas]));
    eventually("the replica is created", || count_in(node, dir, topic) == 1);
}

fn count_in(node: &Node, dir: &str, topic: &str) -> usize {
    let dirs = node.call(&DescribeLogDirsRequest { topics: None }, 5).results.into_iter();
    let topics = dirs.filter(|d| d.log_dir.ends_with(dir)).flat_map(|d| d.topics);
    topics.filter(|t| t.name == topic).map(|t| t.partitions.len()).sum()
}

/// One request for all `topics`. `None` if the connection was closed.
fn produce(node: &Node, topics: &[&str]) -> Option<Vec<ErrorCode>> {
    let one = |topic: &&str| requests::produce(topic, &Batch::of(1, 10, -1), None);
    let mut request = one(&"");
    request.topic_data = topics.iter().flat_map(|topic| one(topic).topic_data).collect();
    let topics = node.try_call(&request, 9)?.responses;
    Some(topics.iter().map(|t| t.partition_responses[0].error_code).collect())
}

fn leader(node: &Node, topic: &str) -> i32 {
    let mut topics = node.metadata().unwrap().topics.into_iter();
    topics.find(|t| t.name.as_deref() == Some(topic)).unwrap().partitions[0].leader_id
}

fn assert_reported(node: &Node, status: &str) {
    let dir = node.dir.join(B).display().to_string();
    http(node, "/healthz?disk", 503, &[&format!("{dir} is {status}")]);
    let sample = format!("vltava_log_directory_{status}{{logDirectory=\"{dir}\"}} 1");
    http(node, "/metrics", 200, &[&sample]);
    tool(node, "doctor", 1, &[&format!("{dir} of broker {} is {status}", node.id)]);
}

fn accepts(node: &Node, topic: &str) -> bool {
    produce(node, &[topic]) == Some(vec![ErrorCode::None])
}

fn commit(node: &Node, group: &str) -> Option<ErrorCode> {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topic = OffsetCommitRequestTopic { name: "good".into(), partitions, ..Default::default() };
    let request =
        OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
    Some(node.try_call(&request, 8)?.topics[0].partitions[0].error_code)
}

/// An idempotent producer that writes 0, 1, 2, ... until it is stopped.
struct Load {
    topic: &'static str,
    sent: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    fn start(cluster: &Cluster, topic: &'static str) -> Self {
        let producer: BaseProducer =
            cluster.client().set("enable.idempotence", "true").create().unwrap();
        let (sent, stop) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let (count, stopped) = (Arc::clone(&sent), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            while !stopped.load(SeqCst) {
                let value = count.load(SeqCst).to_string();
                producer.send(BaseRecord::<(), _>::to(topic).payload(&value)).unwrap();
                producer.flush(WAIT_TIMEOUT).unwrap();
                count.fetch_add(1, SeqCst);
            }
        });
        Self { topic, sent, stop, thread }
    }

    fn await_progress(&self) {
        let before = self.sent.load(SeqCst);
        eventually(&format!("{} is written", self.topic), || self.sent.load(SeqCst) > before + 2);
    }

    fn verify(self, cluster: &Cluster) {
        self.await_progress();
        self.stop.store(true, SeqCst);
        self.thread.join().unwrap();
        let sent: Vec<_> = (0..self.sent.load(SeqCst)).map(|n| n.to_string()).collect();
        let records = read(cluster.client(), self.topic, 1, sent.len());
        let values = records.iter().map(|r| String::from_utf8_lossy(r.payload().unwrap()));
        assert_eq!(values.collect::<Vec<_>>(), sent, "{}", self.topic);
    }
}

#[test]
fn a_frozen_directory_leaves_the_rest_of_the_node_working() {
    let settings = "replica.high.watermark.checkpoint.interval.ms=200\n";
    let Some((cluster, disks)) = start(&[Roles::Both], settings) else { return };
    let node = cluster.node(1);
    for (topic, dir) in [("good", "a"), ("bad", B), ("doomed", B), ("load", B)] {
        create(node, topic, dir, &[1]);
    }
    // Group "c" is in partition 0, group "a" in partition 1.
    assign(node, "__consumer_offsets", 0, "a");
    assign(node, "__consumer_offsets", 1, B);
    node.call(&requests::find(0, "a"), 6);
    let commits = |group| commit(node, group) == Some(ErrorCode::None);
    eventually("the coordinators are loaded", || commits("a") && commits("c"));
    assert!(accepts(node, "bad") && accepts(node, "doomed"));
    let load = Load::start(&cluster, "load");
    load.await_progress();

    disks[0].freeze();
    let frozen = Instant::now();
    thread::scope(|scope| {
        // Far more requests hang than there are workers, and the publisher does too.
        for _ in 0..20 {
            scope.spawn(|| {
                assert_ne!(produce(node, &["bad", "doomed"]).map(|c| c[0]), Some(ErrorCode::None))
            });
            scope.spawn(|| assert!(!commits("a")));
        }
        let topic_names = vec!["doomed".to_owned()];
        node.call(&DeleteTopicsRequest { topic_names, timeout_ms: 30_000, topics: vec![] }, 5);
    });
    assert!(frozen.elapsed() < WAIT_TIMEOUT / 2, "the requests failed before they timed out");
    node.await_log(STALLED);
    assert!(node.log_lines(STALLED)[0].contains(B));
    let expected = [ErrorCode::KafkaStorageError, ErrorCode::None];
    assert_eq!(produce(node, &["bad", "good"]).unwrap(), expected);
    assert_eq!(read(node.client(), "good", 1, 1).len(), 1);
    assert!(commits("c"));
    assert_eq!(commit(node, "a"), Some(ErrorCode::NotCoordinator));
    assert_eq!(node.get("/metrics", "*/*").unwrap().0, 200);
    assert!(node.get("/healthz", "*/*").is_some());
    node.alter((requests::TOPIC, "bad"), &[("max.message.bytes", Some("20"))]);
    node.create("new", 6);
    eventually("new replicas avoid it", || count_in(node, "a", "new") == 6);
    let checkpoint = || fs::read_to_string(node.dir.join("a/replication-offset-checkpoint"));
    eventually("checkpoints go on", || checkpoint().unwrap().contains("good 0 1\n"));

    disks[0].thaw();
    node.await_log(RECOVERED);
    assert_eq!(produce(node, &["bad"]).unwrap(), [ErrorCode::MessageTooLarge]);
    assert!(!node.dir.join(B).join("doomed-0").exists());
    eventually("the coordinator is back", || commits("a"));
    load.verify(&cluster);
    assert_eq!(node.log_lines(STALLED).len(), 1);
}

#[test]
fn replication_continues_beside_a_frozen_directory() {
    let Some((cluster, disks)) = start(&[Roles::Both, Roles::Broker], "") else { return };
    let node = cluster.node(1);
    let topics = [
        ("good-in", "a", [2, 1]),
        ("good-out", "a", [1, 2]),
        ("bad-in", B, [2, 1]),
        ("bad-out", B, [1, 2]),
    ];
    let loads = topics.map(|(topic, dir, replicas)| {
        create(node, topic, dir, &replicas);
        Load::start(&cluster, topic)
    });
    loads.iter().for_each(Load::await_progress);
    disks[0].freeze();
    node.await_log("Replacing a replica fetcher");
    eventually("leadership moves", || leader(node, "bad-out") == 2);
    loads.iter().for_each(Load::await_progress);
    let in_sync = |prefix: &str| {
        let topics = node.metadata().unwrap().topics.into_iter();
        let mut topics = topics.filter(|t| t.name.as_ref().unwrap().starts_with(prefix));
        topics.all(|t| t.partitions[0].isr_nodes.len() == 2)
    };
    assert!(in_sync("good"));
    disks[0].thaw();
    node.await_log(RECOVERED);
    eventually("all replicas are in sync", || in_sync(""));
    loads.into_iter().for_each(|load| load.verify(&cluster));
}

#[test]
fn an_idle_directory_stalls_and_does_not_hold_up_a_shutdown() {
    let Some((mut cluster, disks)) = start(&[Roles::Both], "") else { return };
    let node = cluster.node_mut(1);
    create(node, "bad", B, &[1]);
    assert!(accepts(node, "bad"));
    disks[0].freeze();
    node.await_log(STALLED);
    assert_reported(node, "stalled");
    node.terminate();
    node.await_log("the next start recovers it");
    node.await_log("INFO stopped (");
    let is_clean = |dir| node.dir.join(dir).join(".kafka_cleanshutdown").exists();
    assert!(is_clean("a") && !is_clean(B));
    // The kernel keeps a process until its writes return.
    disks[0].thaw();
    assert!(node.ended().success());
    node.restart();
    assert_eq!(read(node.client(), "bad", 1, 1).len(), 1);
}

#[test]
fn a_replica_for_the_only_directory_is_created_after_the_stall() {
    let roles = [Roles::Controller, Roles::Broker];
    let Some((cluster, disks)) = start(&roles, &format!("log.dirs=DIR/{B}\n")) else { return };
    let node = cluster.node(2);
    disks[1].freeze();
    node.await_log(STALLED);
    node.make(&requests::place("late", &[&[2]]));
    eventually("metadata is published", || node.metadata().unwrap().topics.len() == 1);
    assert!(!accepts(node, "late"));
    disks[1].thaw();
    eventually("the replica is created", || accepts(node, "late"));
}

#[test]
fn the_cluster_survives_a_frozen_metadata_log() {
    let settings = format!("metadata.log.dir=DIR/{B}\n");
    let Some((cluster, disks)) = start(&[Roles::Both; 3], &settings) else { return };
    let active = cluster.active();
    let (node, other) = (&cluster.nodes[active], &cluster.nodes[(active + 1) % 3]);
    create(node, "good", "a", &[node.id, other.id]);
    disks[active].freeze();
    node.await_log(STALLED);
    other.make(&requests::place("new", &[&[other.id, node.id]]));
    eventually("the frozen node follows the new topic", || accepts(other, "new"));
    assert!(accepts(node, "good"));
    assert_eq!(node.get("/metrics", "*/*").unwrap().0, 200);
    node.terminate();
    node.await_log("INFO stopped (");
}

#[test]
fn a_paused_process_has_no_stalled_directory() {
    let cluster = Cluster::of(1, "");
    cluster.create("t", 1);
    let (node, load) = (cluster.node(1), Load::start(&cluster, "t"));
    load.await_progress();
    node.freeze();
    thread::sleep(Duration::from_secs(3));
    node.thaw();
    load.verify(&cluster);
    assert!(node.log_lines(STALLED).is_empty());
}

#[test]
fn a_full_directory_hands_over_its_leadership_and_catches_up_later() {
    let Some((cluster, disks)) = start(&[Roles::Both, Roles::Broker], "") else { return };
    let node = cluster.node(1);
    create(node, "t", B, &[1, 2]);
    let load = Load::start(&cluster, "t");
    load.await_progress();
    disks[0].fill();
    let in_sync = || node.metadata().unwrap().topics[0].partitions[0].isr_nodes.len();
    eventually("leadership moves", || leader(node, "t") == 2 && in_sync() == 1);
    load.await_progress();
    disks[0].free();
    eventually("the replica is in sync again", || in_sync() == 2);
    load.verify(&cluster);
}

#[test]
fn a_scrub_on_a_full_disk_keeps_the_deleted_segment_of_a_sole_replica() {
    let Some((cluster, disks)) = start(&[Roles::Both], "") else { return };
    let node = cluster.node(1);
    create(node, "t", B, &[1]);
    eventually("it takes a write", || produce(node, &["t"]) == Some(vec![ErrorCode::None]));
    for _ in 0..4 {
        node.call(&requests::produce("t", &Batch::of(900, 1000, -1), None), 9);
    }
    let segment = node.dir.join(B).join("t-0/00000000000000000000.log");
    fs::remove_file(&segment).unwrap();

    disks[0].fill();
    tool(node, "scrub", 1, &["it has no other replica"]);
    disks[0].free();
    tool(node, "scrub", 0, &["intact"]);
    assert!(fs::metadata(segment).unwrap().len() > 3_600_000);
}

#[test]
fn an_idle_directory_is_full_for_as_long_as_its_disk_is() {
    let settings = "replica.high.watermark.checkpoint.interval.ms=300000\n";
    let Some((cluster, disks)) = start(&[Roles::Both], settings) else { return };
    let node = cluster.node(1);
    disks[0].fill();
    node.await_log("No space left");
    assert_reported(node, "full");
    node.create("first", 4);
    eventually("new replicas avoid it", || count_in(node, "a", "first") == 4);
    disks[0].free();
    node.await_log("Disk space is available again");
    node.create("second", 4);
    eventually("new replicas use it", || count_in(node, B, "second") == 4);
}

#[test]
fn a_filling_disk_purges_deleted_topics_and_is_relieved_by_the_balancer() {
    let Some((cluster, disks)) = start(&[Roles::Both], "vltava.topic.undelete.ms=3600000\n") else {
        return;
    };
    let node = cluster.node(1);
    super::space::allow_early_purges(node);
    for (topic, dir) in [("gone", B), ("elsewhere", "a"), ("live", B)] {
        create(node, topic, dir, &[1]);
        node.call(&requests::produce(topic, &Batch::of(100, 1000, -1), None), 9);
    }
    // Less would not be worth a purge.
    node.call(&requests::produce("gone", &Batch::of(900, 1000, -1), None), 9);
    tool(node, "topics --delete --topic gone,elsewhere", 0, &[]);
    tool(node, "undelete", 0, &["gone", "elsewhere"]);
    disks[0].fill();
    let has_deleted = |dir: &str| {
        let mut entries = node.dir.join(dir).read_dir().unwrap();
        entries.any(|entry| entry.unwrap().file_name().to_string_lossy().ends_with("-delete"))
    };
    eventually("the topic on the full disk is purged", || !has_deleted(B));
    tool(node, "undelete gone", 1, &["No deleted topic gone"]);
    tool(node, "undelete elsewhere", 0, &[]);
    tool(node, "balance plan", 0, &["live-0", "full-disk"]);
    tool(node, "balance run --no-wait", 0, &[]);
    eventually("the replica has moved", || {
        (count_in(node, "a", "live"), count_in(node, B, "live")) == (1, 0)
    });
    assert_eq!(read(node.client(), "live", 1, 100).len(), 100);
}
