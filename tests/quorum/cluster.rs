//! A quorum over real files and sockets, and how to send it requests.

use std::{sync::Arc, time::Duration};

use tokio::{net::TcpListener, time::timeout};
use vltava_app::{
    base::{NodeId, Uuid},
    controller::{ControllerDriver, ControllerHandle},
    log::{FileCache, LogDir},
    metadata::{ConfigResource, Image, Record},
    os::{OsClock, OsFs},
    quorum::{
        ControllerListener, LogPolicy, MetadataSource, ObserverSettings, ProposeError, Quorum,
        QuorumError, QuorumSettings, QuorumTimeouts, TcpDial, Voter, serve,
    },
};

pub(crate) const LONG: Duration = Duration::from_secs(20);

pub(crate) fn timeouts() -> QuorumTimeouts {
    QuorumTimeouts {
        election: Duration::from_millis(200),
        fetch: Duration::from_millis(400),
        request: Duration::from_millis(1000),
        retry_backoff: Duration::from_millis(10),
    }
}

/// A voter with its listener.
pub(crate) struct Member {
    pub(crate) quorum: Arc<Quorum>,
    pub(crate) listener: ControllerListener,
    pub(crate) controller: Option<(ControllerDriver, ControllerHandle)>,
}

impl Member {
    pub(crate) async fn stop(self) {
        if let Some((driver, _)) = self.controller {
            driver.shutdown().await;
        }
        self.quorum.shutdown().await;
        self.listener.shutdown().await;
    }

    /// As the loss of a process: peers see its connections break first.
    pub(crate) async fn kill(self) {
        self.listener.shutdown().await;
        self.quorum.shutdown().await;
    }

    pub(crate) fn config(&self, topic: &str) -> Option<Arc<str>> {
        config(&self.quorum.image(), topic)
    }
}

pub(crate) fn config(image: &Image, topic: &str) -> Option<Arc<str>> {
    image.configs().value(&ConfigResource::topic(topic), "k").map(Arc::from)
}

pub(crate) fn set(topic: &str, value: &str) -> Vec<Record> {
    vec![Record::Config {
        resource: ConfigResource::topic(topic),
        key: "k".into(),
        value: Some(value.into()),
    }]
}

pub(crate) struct Cluster {
    pub(crate) dirs: tempfile::TempDir,
    pub(crate) voters: Vec<Voter>,
    pub(crate) policy: LogPolicy,
}

impl Cluster {
    pub(crate) async fn of(n: i32, policy: LogPolicy) -> (Self, Vec<TcpListener>) {
        let (mut voters, mut listeners) = (Vec::new(), Vec::new());
        for id in 1..=n {
            let port = crate::ports::free_port();
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            voters.push(Voter {
                id: NodeId(id),
                directory_id: Uuid::ZERO,
                host: "127.0.0.1".into(),
                port,
            });
            listeners.push(listener);
        }
        (Self { dirs: tempfile::tempdir().unwrap(), voters, policy }, listeners)
    }

    pub(crate) fn settings(&self, id: i32) -> QuorumSettings {
        QuorumSettings {
            cluster_id: "cluster".into(),
            node_id: NodeId(id),
            directory_id: Uuid([id as u8 + 100; 16]),
            voters: self.voters.clone(),
            dynamic: None,
            listener_name: "CONTROLLER".into(),
            timeouts: timeouts(),
            log: self.policy,
            dial: Arc::new(TcpDial),
        }
    }

    pub(crate) fn dir(&self, id: i32) -> std::path::PathBuf {
        let dir = self.dirs.path().join(id.to_string());
        let _ = std::fs::create_dir(&dir);
        dir
    }

    pub(crate) async fn open(&self, id: i32) -> Result<Quorum, QuorumError> {
        let (dir, _) = LogDir::open(Arc::new(OsFs), &self.dir(id), files()).unwrap();
        Quorum::start(0, self.settings(id), dir, Arc::new(OsClock::new())).await
    }

    pub(crate) async fn start(&self, id: i32, listener: TcpListener) -> Member {
        let quorum = Arc::new(self.open(id).await.unwrap());
        let listener = serve(listener, None, None, quorum.routes(), Arc::new(|_, _| {})).unwrap();
        Member { quorum, listener, controller: None }
    }

    pub(crate) async fn restart(&self, id: i32) -> Member {
        let voter = self.voters.iter().find(|v| v.id == NodeId(id)).unwrap();
        let listener = TcpListener::bind(voter.authority()).await.unwrap();
        self.start(id, listener).await
    }

    pub(crate) fn observer(&self, id: i32) -> ObserverSettings {
        ObserverSettings {
            cluster_id: "cluster".into(),
            node_id: NodeId(id),
            directory_id: Uuid([id as u8 + 100; 16]),
            voters: self.voters.clone(),
            bootstrap: Vec::new(),
            dir: None,
            dial: Arc::new(TcpDial),
            timeouts: timeouts(),
        }
    }
}

pub(crate) fn files() -> Arc<FileCache> {
    Arc::new(FileCache::new(64))
}

/// The index of the member that leads and is ready, and its epoch.
pub(crate) async fn leader(members: &[Member]) -> (usize, i32) {
    timeout(LONG, async {
        loop {
            for (n, m) in members.iter().enumerate() {
                let l = *m.quorum.leadership().borrow();
                if l.is_self {
                    return (n, l.epoch);
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("a leader is elected")
}

/// Commits through whoever leads.
pub(crate) async fn commit(members: &[Member], records: &[Record]) -> i64 {
    timeout(LONG, async {
        loop {
            let (n, epoch) = leader(members).await;
            match members[n].quorum.propose(epoch, records).await {
                Ok(position) => return position.offset,
                Err(ProposeError::NotLeader { .. } | ProposeError::Superseded) => {}
                Err(e) => panic!("{e}"),
            }
        }
    })
    .await
    .expect("the records are committed")
}

/// Waits until every member has the same: one that started late has no vote before it has the log.
pub(crate) async fn together(members: &[Member]) {
    let offset = commit(members, &set("together", "1")).await;
    for m in members {
        reaches(&*m.quorum, offset).await;
    }
}

pub(crate) async fn reaches(source: &dyn MetadataSource, offset: i64) {
    let mut subscription = source.subscribe();
    let mut at = subscription.image.position.offset;
    while at < offset {
        let next = timeout(LONG, subscription.updates.recv()).await;
        at = next.expect("news in time").expect("the source lives").image.position.offset;
    }
}
