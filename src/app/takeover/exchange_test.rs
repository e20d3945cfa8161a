//! Exchanges on directories of Apache Kafka 4.3.1, cut short everywhere. Test code only.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    StoppedNode,
    kafka::{
        self,
        encode::known_at,
        snapshot::{self, SnapshotId},
    },
    swap::Direction,
};
use crate::{
    base::{
        Uuid,
        ports::{Fs, OpenMode},
    },
    config::{ServerConfig, Sources},
    metadata::{
        Image, Record,
        credentials::ScramMechanism,
        features::{METADATA_VERSION, METADATA_VERSION_MAX, METADATA_VERSION_MIN, RECORDS_VERSION},
        loader::image_of,
    },
    quorum::read_at_rest,
    testing::fs::SimFs,
};

/// What a node of Kafka 4.3.1 wrote that was given topics, a group, a user, a rule and a quota, and stopped.
const LOG: &[u8] = include_bytes!("../../../tests/golden/kafka/00000000000000000000.log");
const VOTE: &[u8] = br#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,
    "appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#;
const META: &[u8] = b"#\n#Wed Dec 23 22:37:34 UTC 2026\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n\
    directory.id=0p2gtpcJRdKnvyZ4ZvYKVA\nnode.id=1\nversion=1\n";
const PARTITION_DIR: &str = "/data/__cluster_metadata-0";

fn config() -> ServerConfig {
    let text = "process.roles=broker,controller\nnode.id=1\nlog.dirs=/data,/more\n\
                listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                controller.listener.names=CONTROLLER\n\
                controller.quorum.voters=1@localhost:9093\n";
    ServerConfig::load(&Sources { path: "f", text, ..Sources::default() }).unwrap().0
}

fn put(fs: &dyn Fs, path: &str, content: &[u8]) {
    fs.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
    fs.write_atomic(Path::new(path), content).unwrap();
}

/// A stopped node of Kafka.
fn kafkas() -> SimFs {
    let fs = SimFs::new(1);
    put(&fs, &format!("{PARTITION_DIR}/00000000000000000000.log"), LOG);
    put(&fs, &format!("{PARTITION_DIR}/quorum-state"), VOTE);
    for dir in ["/data", "/more"] {
        let meta = String::from_utf8_lossy(META);
        let meta = if dir == "/data" { meta } else { meta.replace("0p2g", "1p2g").into() };
        put(&fs, &format!("{dir}/meta.properties"), meta.as_bytes());
        put(&fs, &format!("{dir}/.lock"), b"");
        fs.sync_dir(Path::new(dir)).unwrap();
    }
    let image = kafka::log::read(&fs, Path::new(PARTITION_DIR)).unwrap().unwrap().image;
    for topic in image.topics().iter() {
        for (partition, _) in topic.iter() {
            fs.create_dir_all(Path::new(&format!("/data/{}-{partition}", topic.name))).unwrap();
        }
    }
    fs.sync_dir(Path::new("/data")).unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    let _ = fs.take_trace();
    fs
}

fn run(fs: &SimFs, way: Direction) -> Result<bool, String> {
    let (fs, config): (Arc<dyn Fs>, _) = (Arc::new(fs.clone()), config());
    let node = StoppedNode::lock(&fs, &config, 7).map_err(|e| e.to_string())?;
    let done = if way == Direction::ToVltava { node.run(&[]) } else { node.rollback(&[]) };
    done.map_err(|e| e.to_string())
}

fn digest(fs: &SimFs) -> Vec<String> {
    let (fs, config): (Arc<dyn Fs>, _) = (Arc::new(fs.clone()), config());
    StoppedNode::lock(&fs, &config, 7).unwrap().digest().unwrap()
}

/// All files and what is in them.
fn files(fs: &SimFs) -> Vec<(PathBuf, Vec<u8>)> {
    let (mut out, mut dirs) = (Vec::new(), vec![PathBuf::from("/")]);
    while let Some(dir) = dirs.pop() {
        for entry in fs.read_dir(&dir).unwrap() {
            let path = dir.join(&entry.name);
            if entry.is_dir {
                dirs.push(path);
            } else {
                let content = fs.read(&path, u64::MAX).unwrap();
                out.push((path, content));
            }
        }
    }
    out.sort();
    out
}

fn ours(fs: &SimFs) -> Arc<Image> {
    read_at_rest(&(Arc::new(fs.clone()) as Arc<dyn Fs>), Path::new("/data")).unwrap().image
}

#[test]
fn kafkas_log_is_read() {
    let found = kafka::log::read(&kafkas(), Path::new(PARTITION_DIR)).unwrap().unwrap();
    assert_eq!((found.id.end, found.id.epoch, found.epoch), (156, 1, 1));
    let image = &found.image;
    let names: Vec<_> = image.topics().iter().map(|t| t.name.to_string()).collect();
    assert_eq!(names, ["__consumer_offsets", "a", "c"]);
    assert_eq!(image.features().level(METADATA_VERSION), 30);
    assert!(image.scram().get("alice", ScramMechanism::Sha256).is_some());
    assert_eq!((image.acls().iter().count(), image.quotas().iter().count()), (1, 1));
    let broker = image.brokers().iter().next().unwrap();
    assert_eq!((broker.id.0, broker.log_dirs.len()), (1, 1));
}

#[test]
fn metadata_reads_back_as_written_at_every_version() {
    let fs = kafkas();
    let image = kafka::log::read(&fs, Path::new(PARTITION_DIR)).unwrap().unwrap().image;
    let id = SnapshotId { epoch: 9, end: 999 };
    let path = Path::new(PARTITION_DIR).join(id.file_name());
    for version in METADATA_VERSION_MIN..=METADATA_VERSION_MAX {
        let records: Vec<_> = image.to_records().map(|r| known_at(version, r)).collect();
        let content = snapshot::encode(id, records.clone(), version, None, 7).unwrap();
        fs.write_atomic(&path, &content).unwrap();
        let read = kafka::log::read_snapshot(&fs, id, &path).unwrap().image;
        assert_eq!(*read, image_of(read.position, records).unwrap(), "{version}");
    }
}

#[test]
fn an_exchange_that_is_cut_short_anywhere_goes_on() {
    for way in [Direction::ToVltava, Direction::ToKafka] {
        let start = || {
            let fs = kafkas();
            if way == Direction::ToKafka {
                run(&fs, Direction::ToVltava).unwrap();
                // As if it had run: what Kafka had is no longer the truth.
                fs.remove_file(&Path::new(PARTITION_DIR).join("quorum-state.kafka")).unwrap();
                fs.remove_file(&Path::new(PARTITION_DIR).join("00000000000000000000.log.kafka"))
                    .unwrap();
            }
            fs
        };
        let whole = start();
        run(&whole, way).unwrap();
        let whole = files(&whole);
        let mut cuts = 0;
        for changes in 0.. {
            let fs = start();
            fs.keep_after(changes);
            run(&fs, way).unwrap();
            let Some(killed) = fs.kept() else { break };
            cuts = changes;
            for left in [killed.crash(), killed] {
                run(&left, way).unwrap();
                let (left, wanted) = (files(&left), &whole);
                let names = |all: &[(PathBuf, Vec<u8>)]| -> Vec<PathBuf> {
                    all.iter().map(|(path, _)| path.clone()).collect()
                };
                assert_eq!(names(&left), names(wanted), "after {changes} changes");
                assert!(left == *wanted, "after {changes} changes");
            }
        }
        assert!(cuts > 20, "{cuts}");
    }
}

#[test]
fn what_was_not_used_comes_back_byte_for_byte() {
    let fs = kafkas();
    // With the zeros that `log.preallocate` leaves.
    put(&fs, "/data/a-1/00000000000000000000.log", &[LOG, &[0; 99]].concat());
    put(&fs, "/data/a-0/00000000000000000000.log", &[0; 4096]);
    let (before, all) = (files(&fs), digest(&fs));
    assert!(all.iter().any(|l| l.starts_with("log a-1 from 0 to 156, ")), "{all:?}");
    assert!(all.iter().any(|l| l.starts_with("topic a ")), "{all:?}");
    assert_eq!(run(&fs, Direction::ToVltava), Ok(true));
    assert_eq!(digest(&fs), all);
    let image = ours(&fs);
    assert_eq!((image.position.offset, image.position.epoch), (156, 1));
    assert_eq!(image.features().level(RECORDS_VERSION), 1);
    assert_eq!(image.features().level("streams.version"), 1);
    assert_eq!(run(&fs, Direction::ToKafka), Ok(true));
    let kept = |path: &Path| {
        let name = path.to_string_lossy();
        !name.ends_with(".vltava") && !name.ends_with("takeover.json")
    };
    let after: Vec<_> = files(&fs).into_iter().filter(|(path, _)| kept(path)).collect();
    assert_eq!(after, before);
}

#[test]
fn what_was_used_goes_back_with_higher_numbers() {
    let fs = kafkas();
    let before = kafka::log::read(&fs, Path::new(PARTITION_DIR)).unwrap().unwrap();
    run(&fs, Direction::ToVltava).unwrap();
    fs.remove_file(&Path::new(PARTITION_DIR).join("quorum-state.kafka")).unwrap();
    fs.remove_file(&Path::new(PARTITION_DIR).join("00000000000000000000.log.kafka")).unwrap();
    run(&fs, Direction::ToKafka).unwrap();
    let after = kafka::log::read(&fs, Path::new(PARTITION_DIR)).unwrap().unwrap();
    assert!(after.id > before.id && after.id.end > before.id.end);
    assert_eq!(after.image.features().level("streams.version"), 1);
    assert_eq!(after.image.features().level(RECORDS_VERSION), 0);
    // Twice one higher: once each way.
    let raised = before.image.to_records().map(|mut record| {
        if let Record::Partition(p) = &mut record {
            p.state.leader_epoch += 2;
            p.state.partition_epoch += 2;
        }
        record
    });
    let sorted = |records: Vec<Record>| {
        let mut all: Vec<_> = records.iter().map(|r| format!("{r:?}")).collect();
        all.sort();
        all
    };
    assert_eq!(sorted(after.image.to_records().collect()), sorted(raised.collect()));
}

/// Each of these is refused with its cause, and every byte is as it was.
#[test]
fn what_cannot_be_taken_over_is_left_alone() {
    let log = format!("{PARTITION_DIR}/00000000000000000000.log");
    /// What makes a directory one that is refused; it is given the path of the metadata log.
    type Spoil = fn(&SimFs, &str);
    let cases: [(&str, Spoil); 7] = [
        ("is in use by a running node", |_, _| {}),
        ("is corrupt at offset", |fs, log| {
            // Not at its end: no crash does that.
            put(fs, &log.replace("00.log", "99.log"), LOG);
            let mut bytes = LOG.to_vec();
            bytes[3000] ^= 1;
            put(fs, log, &bytes);
        }),
        ("/more not formatted", |fs, _| {
            fs.remove_file(Path::new("/more/meta.properties")).unwrap()
        }),
        ("Invalid cluster.id", |fs, _| {
            let other = String::from_utf8_lossy(META).replace("MkU3", "MkU4");
            put(fs, "/more/meta.properties", other.replace("0p2g", "1p2g").as_bytes());
        }),
        ("metadata is in ZooKeeper", |fs, _| {
            put(
                fs,
                "/more/meta.properties",
                b"version=0\nbroker.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n",
            );
        }),
        ("record format v0 or v1", |fs, _| put(fs, "/data/a-1/00000000000000000000.log", &[1; 40])),
        ("the metadata is out of date", |fs, _| {
            put(fs, "/data/a-0/leader-epoch-checkpoint", b"0\n2\n0 0\n9 40\n");
        }),
    ];
    for (cause, spoil) in cases {
        let fs = kafkas();
        spoil(&fs, &log);
        let lock = cause.contains("running").then(|| fs.lock(Path::new("/more/.lock")).unwrap());
        let before = files(&fs);
        let _ = fs.take_trace();
        let refused = run(&fs, Direction::ToVltava).unwrap_err();
        assert!(refused.contains(cause), "{refused}");
        assert_eq!(fs.take_trace(), Vec::<String>::new(), "{cause}");
        assert_eq!(files(&fs), before, "{cause}");
        drop(lock);
    }
}

#[test]
fn a_full_disk_ends_nothing() {
    let fs = kafkas();
    fs.set_room(Some(100));
    assert!(run(&fs, Direction::ToVltava).unwrap_err().contains("/data"));
    fs.free_disk();
    run(&fs, Direction::ToVltava).unwrap();
    assert!(ours(&fs).topics().by_name("a").is_some_and(|t| t.id != Uuid::ZERO));
    assert!(fs.open(Path::new("/data/takeover.json"), OpenMode::Read).is_ok());
}

#[test]
fn a_corrupt_replica_is_not_given_to_kafka() {
    let fs = kafkas();
    run(&fs, Direction::ToVltava).unwrap();
    put(&fs, "/data/a-0/00000000000000000000.corrupt", b"");
    assert!(
        run(&fs, Direction::ToKafka).unwrap_err().contains("00000000000000000000.log is corrupt")
    );
}
