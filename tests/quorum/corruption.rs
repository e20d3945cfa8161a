//! Every file of the metadata directory under every kind of corruption: at a start, alone and with
//! other voters, and under a running member.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::time::{sleep, timeout};
use vltava_app::{
    base::ports::Fs,
    config::meta_properties::MetaProperties,
    log::LogDir,
    os::{OsClock, OsFs},
    quorum::{
        LogPolicy, METADATA_DIR_NAME, MetadataFinding, MetadataSource as _, Observer, Quorum,
        verify_at_rest,
    },
    record::batch::batches,
};

use super::{
    cluster::{self, Cluster, LONG, Member, commit, leader, reaches, set, timeouts, together},
    lost_logs::three,
};

type Files = BTreeMap<String, Vec<u8>>;

const FIRST_SEGMENT: &str = "00000000000000000000.log";

#[derive(Debug, Clone, Copy)]
enum Fault {
    BitFlip,
    ZeroedPage,
    Truncated,
    Deleted,
    Older,
}

const FAULTS: [Fault; 5] =
    [Fault::BitFlip, Fault::ZeroedPage, Fault::Truncated, Fault::Deleted, Fault::Older];

impl Fault {
    /// Changes the file in place. `false` if it stays as it was.
    fn inject(self, partition_dir: &Path, name: &str, older: &Files) -> bool {
        let path = partition_dir.join(name);
        let before = fs::read(&path).unwrap();
        let (mut bytes, half) = (before.clone(), before.len() / 2);
        match self {
            Self::BitFlip => bytes.iter_mut().skip(half).take(1).for_each(|b| *b ^= 1),
            Self::ZeroedPage => bytes.iter_mut().take(4096).for_each(|b| *b = 0),
            Self::Truncated => bytes.truncate(half),
            Self::Deleted => return fs::remove_file(path).is_ok(),
            Self::Older => match older.get(name) {
                Some(older) => bytes.clone_from(older),
                None if name.ends_with(".log") => {
                    bytes.truncate(starts(&before).pop().unwrap_or(0))
                }
                None => {}
            },
        }
        fs::write(path, &bytes).unwrap();
        bytes != before
    }
}

/// Where the batches of a segment start.
fn starts(segment: &[u8]) -> Vec<usize> {
    let sizes = batches(segment).map(|batch| batch.unwrap().0.size);
    sizes.scan(0, |at, size| Some(std::mem::replace(at, *at + size))).collect()
}

fn partition_dir(cluster: &Cluster, id: i32) -> PathBuf {
    cluster.dir(id).join(METADATA_DIR_NAME)
}

fn files(partition_dir: &Path) -> Files {
    let names =
        fs::read_dir(partition_dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap());
    let names = names.filter(|name| name != "reserve" && !name.ends_with(".deleted"));
    names
        .filter_map(|name| fs::read(partition_dir.join(&name)).ok().map(|bytes| (name, bytes)))
        .collect()
}

fn restore(partition_dir: &Path, files: &Files) {
    fs::remove_dir_all(partition_dir).unwrap();
    fs::create_dir(partition_dir).unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(partition_dir.join(name), bytes).unwrap());
}

fn newest(partition_dir: &Path, suffix: &str) -> String {
    files(partition_dir).into_keys().rfind(|name| name.ends_with(suffix)).unwrap()
}

fn verify(cluster: &Cluster, id: i32) -> Vec<MetadataFinding> {
    verify_at_rest(&(Arc::new(OsFs) as Arc<dyn Fs>), &cluster.dir(id)).unwrap()
}

async fn scrub(member: &Member) -> Vec<MetadataFinding> {
    let quorum = Arc::clone(&member.quorum);
    tokio::task::spawn_blocking(move || quorum.scrub()).await.unwrap()
}

/// The only voter, which needs no particular port.
async fn start_alone(cluster: &Cluster) -> [Member; 1] {
    let members =
        [cluster.start(1, tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap()).await];
    leader(&members).await;
    members
}

async fn stop(members: impl IntoIterator<Item = Member>) {
    for member in members {
        member.stop().await;
    }
}

async fn formatted(voters: i32, policy: LogPolicy) -> (Cluster, Vec<Member>) {
    let (cluster, listeners) = Cluster::of(voters, policy).await;
    let mut members = Vec::new();
    for (listener, id) in listeners.into_iter().zip(1..) {
        let s = cluster.settings(id);
        let text = MetaProperties::new(&s.cluster_id, s.node_id, s.directory_id).text(0);
        fs::write(cluster.dir(id).join("meta.properties"), text).unwrap();
        members.push(cluster.start(id, listener).await);
    }
    together(&members).await;
    (cluster, members)
}

/// A few commits give several segments and checkpoints.
fn small() -> LogPolicy {
    LogPolicy {
        segment_bytes: 700,
        checkpoint_bytes: 1200,
        entries_kept: 4,
        ..LogPolicy::default()
    }
}

async fn fill(members: &[Member], prefix: &str, count: usize) {
    for n in 0..count {
        commit(members, &set(&format!("{prefix}{n}"), "v")).await;
    }
    together(members).await;
}

/// Starts the only voter; whether it did. It either has `count` configs or has changed nothing.
async fn recovers(cluster: &Cluster, count: usize, case: &str) -> bool {
    let partition_dir = partition_dir(cluster, 1);
    let before = files(&partition_dir);
    let findings = verify(cluster, 1);
    let opened = cluster.open(1).await;
    match &opened {
        Ok(quorum) => {
            timeout(LONG, quorum.leadership().wait_for(|l| l.is_self)).await.expect(case).unwrap();
            assert_eq!(quorum.image().configs().iter().count(), count, "{case}");
            quorum.shutdown().await;
            assert!(
                verify(cluster, 1)
                    .iter()
                    .all(|f| f.file.extension().is_some_and(|e| e == "checkpoint")),
                "{case}"
            );
        }
        Err(e) => {
            let (text, finding) = (e.to_string(), findings.first().expect(case).to_string());
            assert!(text.contains(&finding) && text.contains("Restore"), "{case}: {text}");
            assert!(files(&partition_dir) == before, "{case}");
        }
    }
    opened.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_voter_recovers_fully_or_refuses_to_start() {
    for segment_bytes in [700, 1 << 20] {
        let (cluster, members) = formatted(1, LogPolicy { segment_bytes, ..small() }).await;
        let partition_dir = partition_dir(&cluster, 1);
        fill(&members, "a", 20).await;
        stop(members).await;
        let older = files(&partition_dir);
        let members = start_alone(&cluster).await;
        fill(&members, "b", 2).await;
        stop(members).await;
        let intact = files(&partition_dir);
        assert_eq!(verify(&cluster, 1), []);
        for (name, fault) in intact.keys().flat_map(|name| FAULTS.map(|fault| (name, fault))) {
            restore(&partition_dir, &intact);
            if fault.inject(&partition_dir, name, &older) {
                let case = format!("{name} {fault:?}");
                let only_copy = name.ends_with(".log")
                    || (name.ends_with(".checkpoint") && segment_bytes == 700);
                assert!(recovers(&cluster, 23, &case).await || only_copy, "{case}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_voter_holds_its_directory_no_longer() {
    let (cluster, members) = formatted(1, small()).await;
    stop(members).await;
    // Some of these stop while a checkpoint is written.
    for commits in 0..40 {
        let (dir, _) = LogDir::open(Arc::new(OsFs), &cluster.dir(1), cluster::files()).unwrap();
        let held = Arc::downgrade(&dir);
        let quorum = Quorum::start(0, cluster.settings(1), dir, Arc::new(OsClock::new()));
        let quorum = quorum.await.unwrap();
        let epoch = quorum.leadership().wait_for(|l| l.is_self).await.unwrap().epoch;
        for _ in 0..commits % 8 {
            quorum.propose(epoch, &set("a", &"v".repeat(300))).await.unwrap();
        }
        quorum.shutdown().await;
        drop(quorum);
        assert_eq!(held.strong_count(), 0, "after {commits} starts");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_flipped_bit_passes_for_a_torn_tail() {
    let (cluster, members) = formatted(1, LogPolicy::default()).await;
    fill(&members, "a", 2).await;
    stop(members).await;
    let partition_dir = partition_dir(&cluster, 1);
    let (intact, path) = (files(&partition_dir), partition_dir.join(FIRST_SEGMENT));
    let segment = &intact[FIRST_SEGMENT];
    let last = starts(segment).pop().unwrap();
    // The second time as an older version left it: then only later batches are proof.
    for end in [segment.len(), last] {
        for at in 0..end {
            let mut bytes = segment.clone();
            bytes[at] ^= 1 << (at % 7);
            fs::write(&path, bytes).unwrap();
            assert!(!recovers(&cluster, 3, &format!("byte {at}")).await, "byte {at}");
        }
        let _ = fs::remove_file(partition_dir.join("flushed-position"));
    }
    restore(&partition_dir, &intact);
    fs::write(&path, [segment, &segment[last..last + 40]].concat()).unwrap();
    assert_eq!(verify(&cluster, 1), []);
    assert!(recovers(&cluster, 3, "a torn tail").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_heals_from_the_others_before_it_reports_a_commit_point() {
    let (cluster, mut members) = formatted(3, small()).await;
    let partition_dir = partition_dir(&cluster, 3);
    let older = files(&partition_dir);
    fill(&members, "a", 15).await;
    for suffix in [".log", ".checkpoint", "quorum-state"] {
        for fault in FAULTS {
            let case = format!("{suffix} {fault:?}");
            fill(&members, &case, 11).await;
            let image = members[2].quorum.image();
            stop(members.pop()).await;
            fault.inject(&partition_dir, &newest(&partition_dir, suffix), &older);
            members.push(cluster.restart(3).await);
            let quorum = &members[2].quorum;
            let known = async {
                while quorum.high_watermark() == i64::MAX {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            timeout(LONG, known).await.expect(&case);
            assert!(quorum.high_watermark() > image.position.offset, "{case}");
            together(&members).await;
            assert_eq!(quorum.image().configs(), image.configs(), "{case}");
        }
    }
    assert!(!files(&partition_dir.join("quarantine")).is_empty());
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_corrupt_voters_wait_for_the_intact_one() {
    let (cluster, members) = three().await;
    fill(&members, "a", 10).await;
    futures::future::join_all(members.into_iter().map(Member::kill)).await;
    let mut members = Vec::new();
    for (id, fault) in [(1, Fault::BitFlip), (2, Fault::Deleted)] {
        fault.inject(&partition_dir(&cluster, id), FIRST_SEGMENT, &Files::new());
        members.push(cluster.restart(id).await);
    }
    assert!(timeout(timeouts().fetch * 4, leader(&members)).await.is_err(), "they elected one");
    assert!(members.iter().all(|m| m.quorum.high_watermark() == i64::MAX));
    members.push(cluster.restart(3).await);
    together(&members).await;
    assert!(members.iter().all(|m| m.config("a9").is_some()));
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrub_repairs_a_sole_voter_from_memory() {
    let (cluster, members) = formatted(1, LogPolicy::default()).await;
    let partition_dir = partition_dir(&cluster, 1);
    let older = files(&partition_dir);
    stop(members).await;
    let mut count = 1;
    for suffix in [".log", ".checkpoint", "quorum-state", "../meta.properties"] {
        for fault in FAULTS {
            let case = format!("{suffix} {fault:?}");
            let members = start_alone(&cluster).await;
            fill(&members, &case, 3).await;
            assert_eq!(scrub(&members[0]).await, [], "{case}");
            let name = if suffix.starts_with("..") {
                suffix.to_owned()
            } else {
                newest(&partition_dir, suffix)
            };
            let changed = fault.inject(&partition_dir, &name, &older);
            let findings = scrub(&members[0]).await;
            assert_eq!(findings.is_empty(), !changed, "{case}");
            assert!(findings.iter().all(|f| f.repaired), "{case}: {findings:?}");
            assert_eq!(scrub(&members[0]).await, [], "{case}");
            commit(&members, &set(&case, "after")).await;
            stop(members).await;
            count += 4;
            assert_eq!(verify(&cluster, 1), [], "{case}");
            assert!(recovers(&cluster, count, &case).await, "{case}");
        }
    }
    assert!(files(&partition_dir.join("quarantine")).contains_key(&format!("{FIRST_SEGMENT}.1")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_repairs_its_files_while_a_voter_is_down_and_for_readers() {
    let (cluster, mut members) = formatted(3, LogPolicy::default()).await;
    let away = (leader(&members).await.0 + 1) % 3;
    members.remove(away).kill().await;
    fill(&members, "a", 5).await;
    let leading = &members[leader(&members).await.0];
    let partition_dir = partition_dir(&cluster, leading.quorum.describe().leader.unwrap().0);
    Fault::BitFlip.inject(&partition_dir, FIRST_SEGMENT, &Files::new());
    let findings = scrub(leading).await;
    assert!(matches!(&findings[..], [finding] if finding.repaired), "{findings:?}");
    // Nobody requests a scrub now.
    Fault::BitFlip.inject(&partition_dir, &newest(&partition_dir, ".checkpoint"), &Files::new());
    let observer = Observer::start(cluster.observer(9)).unwrap();
    members.push(cluster.restart(i32::try_from(away).unwrap() + 1).await);
    together(&members).await;
    reaches(&observer, members[0].quorum.image().position.offset).await;
    observer.shutdown().await;
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrubs_find_nothing_in_a_log_that_rolls_and_is_purged() {
    let (_cluster, members) = formatted(1, small()).await;
    let scrubs = async {
        loop {
            assert_eq!(scrub(&members[0]).await, []);
        }
    };
    tokio::select! {
        () = fill(&members, "a", 200) => {}
        () = scrubs => {}
    }
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpoint_with_the_largest_record_can_be_read() {
    let (cluster, members) = formatted(1, LogPolicy::default()).await;
    commit(&members, &set("a", &"x".repeat(60_000))).await;
    commit(&members, &set("b", &"x".repeat((8 << 20) - 100))).await;
    let written = async {
        while super::checkpoints(&cluster.dir(1)).is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(LONG, written).await.unwrap();
    stop(members).await;
    assert_eq!(verify(&cluster, 1), []);
}
