//! Follows the metadata log of Apache Kafka's controllers as an observer does (`KafkaRaftClient.java`), and
//! ours once they have taken over. Uses `quorum`, `wire`.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use tokio::sync::watch;

use super::{
    Lead, Verdict,
    admission::rejection,
    line_driver::{Line, LineError, METADATA_TOPIC},
    tail::{Tail, TailError, TailEvent},
};
use crate::{
    base::{ErrorCode, NodeId, Uuid},
    net::PeerConfig,
    quorum::{
        Address, Leadership, MetadataSource as _, Observer, ObserverSettings, Relay, UNRELATED,
        continues,
    },
    takeover::{
        kafka::{fold::snapshot_of, snapshot::SnapshotId},
        swap::put_aside,
    },
    wire::{
        ApiKey,
        api::{
            controllers::{FetchSnapshotRequest, SnapshotPartition, SnapshotTopic, WantedSnapshot},
            fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData, ReplicaState},
        },
    },
};

/// The id of the metadata log's topic.
const METADATA_ID: Uuid = Uuid::ONE;
/// A controller with no new records responds after so long.
const WAIT_MS: i32 = 500;
/// The same while batches here are not known to be committed, and the controller does not respond
/// by itself once they are (Fetch before version 18).
const SHORT_WAIT_MS: i32 = 10;
const FETCH_BYTES: i32 = 8 << 20;
/// The version of Fetch that our followers send to their leaders, whoever these are: Kafka 3.9's.
const OLDEST_FETCH: i16 = 17;
/// The first version of Fetch in which followers say which high watermark they know (KIP-1166).
const HIGH_WATERMARK_VERSION: i16 = 18;
/// How often it is looked whether Apache Kafka's controllers are back, while ours have no leader.
const LOOK: Duration = Duration::from_secs(1);
/// Pause before retrying a controller that cannot help.
const PAUSE: Duration = Duration::from_millis(50);

/// Why a controller is followed no longer.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error(transparent)]
    Line(#[from] LineError),
    #[error(transparent)]
    Tail(#[from] TailError),
    #[error("the controller's response lacks the requested data")]
    Incomplete,
    #[error("the controller returned {0}")]
    Rejected(ErrorCode),
    /// The controllers that it knows, which may lead.
    #[error("it is not the active controller")]
    NotLeader(Vec<Address>),
    #[error("a Vltava controller responded")]
    Ours,
    #[error("{0}")]
    Inadmissible(String),
    #[error("{}", UNRELATED)]
    Unrelated,
}

pub(super) struct Follower {
    pub(super) settings: ObserverSettings,
    pub(super) peer: PeerConfig,
    pub(super) relay: Arc<Relay>,
    pub(super) lead: watch::Sender<Lead>,
    pub(super) verdict: watch::Sender<Verdict>,
    pub(super) tail: Tail,
    /// Kafka's controllers had unrelated metadata. That holds until a restart: their log grows by
    /// itself, and would soon pass for a later one, also after a takeover.
    pub(super) found_unrelated: bool,
}

impl Follower {
    pub(super) async fn run(mut self) {
        let mut all = self.controllers();
        // What was said of each controller, so that it is not said again.
        let mut complaints = BTreeMap::new();
        // Controllers in a row that could not be followed.
        let mut misses = 0;
        for attempt in 0.. {
            let Some(at) = all.get(attempt % all.len().max(1)).cloned() else { return };
            let Err(end) = self.follow(&at).await;
            self.found_unrelated |= matches!(end, End::Unrelated | End::Tail(TailError::Diverged));
            let followed = self.lead.send_replace(Lead::Unknown) != Lead::Unknown;
            self.tail.leave();
            self.relay.leads(Leadership { leader: None, ..self.leadership() });
            misses = if followed { 0 } else { misses + 1 };
            if followed {
                complaints.clear();
            }
            match end {
                // One that was started by mistake leads nobody while Apache Kafka's do.
                End::Ours if misses >= all.len() => self.go_over(&all).await,
                End::Inadmissible(why) if *self.verdict.borrow() == Verdict::Open => {
                    self.verdict.send_replace(Verdict::Rejected(why));
                    return;
                }
                End::Ours => {}
                // Those that are configured are all there are; bootstrap servers may be a few of them.
                End::NotLeader(others) if self.settings.voters.is_empty() => {
                    let news = others.into_iter().filter(|a| !all.contains(a));
                    all.extend(news.collect::<Vec<_>>());
                }
                End::NotLeader(_) => {}
                end => {
                    let (controller, why) = (at.authority(), end.to_string());
                    if complaints.get(&controller) != Some(&why) {
                        tracing::warn!(
                            controller,
                            "Failed to fetch metadata from the controller: {why}"
                        );
                        complaints.insert(controller, why);
                    }
                }
            }
            tokio::time::sleep(if self.found_unrelated { LOOK } else { PAUSE }).await;
        }
    }

    /// Where controllers listen.
    fn controllers(&self) -> Vec<Address> {
        let voters = self.settings.voters.iter();
        let voters = voters.map(|v| Address { host: v.host.clone(), port: v.port });
        voters.chain(self.settings.bootstrap.iter().cloned()).collect()
    }

    fn leadership(&self) -> Leadership {
        *self.relay.leadership().borrow()
    }

    /// Follows the controller at `at` for as long as it leads.
    async fn follow(&mut self, at: &Address) -> Result<Infallible, End> {
        if self.found_unrelated {
            return Err(End::Unrelated);
        }

        let mut line = Line::open(at, &self.peer).await?;
        if line.is_ours() {
            return Err(End::Ours);
        }
        if line.version(ApiKey::Fetch).is_none_or(|v| v < OLDEST_FETCH) {
            let why = "Apache Kafka is older than 3.9: upgrade it first";
            return Err(End::Inadmissible(why.to_owned()));
        }
        let Some(quorum) = line.quorum().await? else {
            return Err(End::NotLeader(line.controllers().await?));
        };
        let me = self.settings.node_id;
        if quorum.current_voters.iter().any(|v| v.replica_id == me.0) {
            return Err(End::Inadmissible(format!(
                "node {me} is an Apache Kafka controller, and a rolling takeover of brokers \
                 requires dedicated controllers: move the controllers to separate nodes, or stop \
                 the cluster and take it over as a whole (vltava takeover plan)"
            )));
        }
        let epoch = quorum.leader_epoch;
        let leader = Some(NodeId(quorum.leader_id));
        self.relay.leads(Leadership { leader, epoch, is_self: false });
        self.lead.send_replace(Lead::At(at.clone(), epoch));
        tracing::info!(
            leader = quorum.leader_id,
            epoch,
            "Following the metadata of Apache Kafka's controllers"
        );
        loop {
            let request = self.fetch(&line, epoch);
            let response = line.call(&request).await?;
            if response.error_code != ErrorCode::None {
                return Err(End::Rejected(response.error_code));
            }
            let data = response.responses.into_iter().next();
            let data = data.and_then(|topic| topic.partitions.into_iter().next());
            let data = data.ok_or(End::Incomplete)?;
            match data.error_code {
                ErrorCode::None => {}
                ErrorCode::NotLeaderOrFollower
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch => return Err(End::NotLeader(Vec::new())),
                other => return Err(End::Rejected(other)),
            }
            if data.snapshot_id.end_offset >= 0 {
                let id =
                    SnapshotId { end: data.snapshot_id.end_offset, epoch: data.snapshot_id.epoch };
                self.load_snapshot(&mut line, id, epoch).await?;
                continue;
            }
            self.take(&data)?;
        }
    }

    /// Requests what comes after all that is here.
    fn fetch(&self, line: &Line, epoch: i32) -> FetchRequest {
        let (fetch_offset, last_fetched_epoch) = self.tail.next();
        let sends_watermark =
            line.version(ApiKey::Fetch).is_some_and(|v| v >= HIGH_WATERMARK_VERSION);
        let may_wait = sends_watermark || !self.tail.is_ahead();
        let known = self.relay.high_watermark();
        FetchRequest {
            cluster_id: Some(self.settings.cluster_id.clone()),
            replica_state: ReplicaState { replica_id: self.settings.node_id.0, replica_epoch: -1 },
            max_wait_ms: if may_wait { WAIT_MS } else { SHORT_WAIT_MS },
            max_bytes: FETCH_BYTES,
            topics: vec![FetchTopic {
                topic: METADATA_TOPIC.to_owned(),
                topic_id: METADATA_ID,
                partitions: vec![FetchPartition {
                    current_leader_epoch: epoch,
                    fetch_offset,
                    last_fetched_epoch,
                    partition_max_bytes: FETCH_BYTES,
                    replica_directory_id: self.settings.directory_id,
                    high_watermark: if known == i64::MAX { -1 } else { known },
                    ..FetchPartition::default()
                }],
            }],
            ..FetchRequest::default()
        }
    }

    /// Takes in what a controller sent, and hands on what is committed.
    fn take(&mut self, data: &PartitionData) -> Result<(), End> {
        let mut news = Vec::new();
        let taken = self.tail.take(data, &mut news);
        if data.high_watermark >= 0 {
            self.relay.committed(data.high_watermark);
        }
        for news in news {
            match news {
                TailEvent::Change(update) => self.relay.publish(update),
                TailEvent::Complete => {
                    self.admit()?;
                    if !continues(&self.relay.image(), &self.tail.found().image) {
                        return Err(End::Unrelated);
                    }
                    self.relay.replace(Arc::clone(&self.tail.found().image));
                }
            }
        }
        Ok(taken?)
    }

    /// Restarts from a snapshot.
    async fn load_snapshot(
        &mut self,
        line: &mut Line,
        id: SnapshotId,
        epoch: i32,
    ) -> Result<(), End> {
        let mut bytes = Vec::new();
        loop {
            let position = i64::try_from(bytes.len()).unwrap_or(i64::MAX);
            let partition = SnapshotPartition {
                partition: 0,
                current_leader_epoch: epoch,
                snapshot_id: WantedSnapshot { end_offset: id.end, epoch: id.epoch },
                position,
                replica_directory_id: self.settings.directory_id,
            };
            let request = FetchSnapshotRequest {
                cluster_id: Some(self.settings.cluster_id.clone()),
                replica_id: self.settings.node_id.0,
                max_bytes: FETCH_BYTES,
                topics: vec![SnapshotTopic {
                    name: METADATA_TOPIC.to_owned(),
                    partitions: vec![partition],
                }],
            };
            let response = line.call(&request).await?;
            if response.error_code != ErrorCode::None {
                return Err(End::Rejected(response.error_code));
            }
            let part = response.topics.into_iter().next();
            let part = part.and_then(|topic| topic.partitions.into_iter().next());
            let part = part.ok_or(End::Incomplete)?;
            if part.error_code != ErrorCode::None {
                return Err(End::Rejected(part.error_code));
            }
            let more = part.unaligned_records;
            if more.is_empty() || part.position != position {
                return Err(End::Incomplete);
            }
            bytes.extend_from_slice(&more);
            if i64::try_from(bytes.len()).unwrap_or(i64::MAX) >= part.size {
                break;
            }
        }
        self.tail = Tail::after(snapshot_of(id, &bytes).map_err(TailError::Fault)?);
        Ok(())
    }

    /// Judges the cluster, whose metadata is complete.
    fn admit(&self) -> Result<(), End> {
        if *self.verdict.borrow() == Verdict::Open {
            if let Some(why) = rejection(self.tail.found()) {
                return Err(End::Inadmissible(why));
            }
            self.verdict.send_replace(Verdict::Admitted);
        }
        Ok(())
    }

    /// Follows our own controllers, which took over, until Apache Kafka's are back.
    async fn go_over(&mut self, all: &[Address]) {
        // The directory may hold Apache Kafka's metadata still.
        let settings = ObserverSettings { dir: None, ..self.settings.clone() };
        let observer = match Observer::start(settings) {
            Ok(observer) => observer,
            Err(e) => {
                tracing::error!("Failed to follow Vltava's controllers: {e}");
                return;
            }
        };
        tracing::info!("Vltava's controllers have taken over from Apache Kafka's");
        self.lead.send_replace(Lead::Ours);
        if *self.verdict.borrow() == Verdict::Open {
            self.verdict.send_replace(Verdict::Admitted);
        }
        let following = async {
            let Some(theirs) = self.relay.join(&observer).await else { return };
            self.put_aside().await;
            self.relay.follow(&observer, theirs).await;
        };
        tokio::select! {
            () = following => {}
            () = self.until_they_are_back(all) => {
                tracing::info!("Apache Kafka's controllers are back");
            }
        }
        observer.shutdown().await;
        // What follows has another history.
        self.tail = Tail::default();
    }

    /// Waits until controllers of Apache Kafka respond, and none of ours leads.
    async fn until_they_are_back(&self, all: &[Address]) {
        for at in all.iter().cycle() {
            tokio::time::sleep(LOOK).await;
            let is_led = self.relay.leadership().borrow().leader.is_some();
            if !is_led && Line::open(at, &self.peer).await.is_ok_and(|line| !line.is_ours()) {
                return;
            }
        }
    }

    /// Keeps the metadata of Apache Kafka's broker under other names: it is no longer the newest, and in the
    /// way when this node starts without [`join`](super).
    async fn put_aside(&self) {
        let Some(dir) = self.settings.dir.clone() else { return };
        let moving = tokio::task::spawn_blocking(move || put_aside(&**dir.fs(), dir.path()));
        let moved = moving.await.map_err(std::io::Error::other).and_then(|moved| moved);
        if let Err(e) = moved {
            tracing::warn!("Failed to rename Apache Kafka's metadata files: {e}");
        }
    }
}
