//! Elections in which a vote takes longer to write than the election timeout.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use vltava_app::{
    base::ports::{DirEntry, File, FileLock, Fs, OpenMode, Space},
    log::LogDir,
    os::{OsClock, OsFs},
    quorum::{LogPolicy, Quorum, serve},
};

use crate::cluster::{Cluster, Member, commit, files, leader, set, timeouts, together};

/// The vote file is replaced, which ends with a sync of its directory.
#[derive(Debug, Default)]
struct SlowFs(AtomicBool);

impl Fs for SlowFs {
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) {
            std::thread::sleep(timeouts().request + timeouts().election);
        }
        OsFs.sync_dir(path)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        OsFs.open(path, mode)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        OsFs.create_dir_all(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        OsFs.read_dir(path)
    }
    fn stat(&self, path: &Path) -> io::Result<Option<DirEntry>> {
        OsFs.stat(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFs.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        OsFs.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        OsFs.remove_dir_all(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        OsFs.lock(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        OsFs.space(path)
    }
    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        OsFs.canonical(path)
    }
}

/// `are_slow`: the survivors, of which the first campaigns first.
async fn fail_over(are_slow: &[bool]) {
    let (cluster, listeners) = Cluster::of(are_slow.len() as i32 + 1, LogPolicy::default()).await;
    let (mut members, mut disks) = (Vec::new(), Vec::new());
    for (listener, id) in listeners.into_iter().zip(1..) {
        let disk = Arc::new(SlowFs::default());
        let (dir, _) = LogDir::open(disk.clone(), &cluster.dir(id), files()).unwrap();
        let quorum = Quorum::start(0, cluster.settings(id), dir, Arc::new(OsClock::new()));
        let quorum = Arc::new(quorum.await.unwrap());
        let listener = serve(listener, None, None, quorum.routes(), Arc::new(|_, _| {})).unwrap();
        members.push(Member { quorum, listener, controller: None });
        disks.push(disk);
    }
    together(&members).await;

    let (n, _) = leader(&members).await;
    disks.remove(n);
    disks.iter().zip(are_slow).for_each(|(disk, slow)| disk.0.store(*slow, Ordering::Relaxed));
    members.remove(n).kill().await;

    commit(&members, &set("a", "1")).await;
    assert!(members.iter().any(|member| member.config("a").is_some()));
    disks.iter().for_each(|disk| disk.0.store(false, Ordering::Relaxed));
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_whichever_disks_are_slow() {
    let cases: [&[bool]; 4] = [&[true, true], &[true, false], &[false, true], &[true; 4]];
    futures::future::join_all(cases.map(fail_over)).await;
}
