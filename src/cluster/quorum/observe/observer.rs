//! A node that is no voter follows the metadata log: one stream from a controller, preferably the
//! leader, folded into images. It keeps no log, and starts with the image that it stored in its
//! last life. Uses `base`, `log`, `metadata`, `pb`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Duration, Instant, MissedTickBehavior, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::source::{MetadataSource, Publisher, Subscription};
use crate::{
    base::{LeaderEpoch, NodeId, limits::suspicion_slack},
    config::meta_properties::MetaProperties,
    log::LogDir,
    metadata::{
        Delta, Image, Loader, Position, Record, RecordError, Update, loader::LoadError,
        record::decode_batch,
    },
    pb::quorum::{self as pb, observation::What, observers_client::ObserversClient},
    quorum::{
        entry::{EntryError, Frame, FrameKey},
        integrity::{MetadataFinding, small_files::scrub_identity},
        lineage,
        rpc::{
            foreign_peer::{self, Suspects},
            network::{
                Caller, DIVERGED, INCONSISTENT_CLUSTER_ID, INCONSISTENT_HISTORY, MESSAGE_BYTES_MAX,
                rejection_code, status_text,
            },
        },
        settings::{Leadership, METADATA_DIR_NAME, ObserverSettings, QuorumError, Voter},
        statistics::STATISTICS,
        storage::{
            checkpoint::{CheckpointError, Parser},
            image_keeper::{ImageKeeper, OtherStorage},
            image_store::{ImageStore, StorePlace},
        },
        types,
    },
    record::batch::batches,
};

/// How often an observer says where it stands, at least.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// A silent leader is not called again for so long.
const AVOID: Duration = Duration::from_secs(2);
/// More than the pings and window updates of a connection whose stream is stuck.
const PROGRESS_BYTES: usize = 2048;
/// Pause after an address where no controller of ours listens.
const FOREIGN_PEER_PAUSE: Duration = Duration::from_secs(1);

/// Follows the quorum. Dropping it ends the stream.
#[derive(Debug)]
pub struct Observer {
    /// Where the image is stored, if it is.
    files: Option<(Arc<LogDir>, StorePlace)>,
    identity: MetaProperties,
    caller: Caller,
    voters: watch::Receiver<Arc<[Voter]>>,
    publisher: Arc<Publisher>,
    leadership: watch::Receiver<Leadership>,
    high_watermark: watch::Receiver<i64>,
    task: Mutex<Option<JoinHandle<()>>>,
    /// Stores the image. It ends with the updates.
    keeper: Arc<Mutex<Option<JoinHandle<()>>>>,
}

/// Why a stream ended.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("{}", status_text(.0))]
    Rejected(#[from] Status),
    #[error("invalid controller address")]
    Address,
    #[error("the controller sent an invalid batch: {0}")]
    Batch(#[from] EntryError),
    #[error("failed to decode the controller's records: {0}")]
    Record(#[from] RecordError),
    #[error("the controller sent a corrupt checkpoint: {0}")]
    Checkpoint(#[from] CheckpointError),
    #[error("failed to apply the controller's records to the metadata image: {0}")]
    Load(#[from] LoadError),
    #[error("the controller closed the stream")]
    Closed,
    #[error("the controller does not respond")]
    Silent,
    #[error("another controller is the leader")]
    OtherLeader,
    #[error("the controller has no known leader")]
    Leaderless,
}

/// A controller to query.
#[derive(Debug, Clone)]
struct Target {
    /// Its node id, where it is known.
    id: Option<NodeId>,
    /// `host:port`.
    authority: String,
}

struct Follower {
    settings: ObserverSettings,
    caller: Caller,
    suspects: Arc<Suspects>,
    loader: Loader,
    publisher: Arc<Publisher>,
    voters: watch::Sender<Arc<[Voter]>>,
    leadership: watch::Sender<Leadership>,
    high_watermark: watch::Sender<i64>,
    /// The checkpoint that is coming in, and its records so far.
    checkpoint: Option<(Parser, Vec<Record>)>,
    /// The leader that has stopped responding, its epoch, and until when it is avoided.
    suspect: Option<(NodeId, LeaderEpoch, Instant)>,
    keeper: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Observer {
    /// Begins to follow. Returns at once: the first image is empty.
    ///
    /// # Errors
    /// `Settings` without a controller to query or with a cluster id that cannot be sent.
    pub fn start(settings: ObserverSettings) -> Result<Self, QuorumError> {
        if settings.voters.is_empty() && settings.bootstrap.is_empty() {
            let rule = "controller.quorum.voters: an observer needs at least one controller";
            return Err(QuorumError::Settings(rule.to_owned()));
        }
        let caller = settings.caller()?;
        let loader = Loader::default();
        let publisher = Arc::new(Publisher::new(Arc::clone(loader.image())));
        let caller = caller.with_lineage(&publisher.lineage);
        let leadership = watch::Sender::new(Leadership::default());
        // No leader has said yet what is committed.
        let high_watermark = watch::Sender::new(i64::MAX);
        let keeper = Arc::default();
        let voters = watch::Sender::new(Arc::from(settings.voters.clone()));
        let files = settings.dir.clone().map(|dir| {
            let place = StorePlace::new(Arc::clone(dir.fs()), &dir.path().join(METADATA_DIR_NAME));
            (dir, place)
        });
        let observer = Self {
            files: files.clone(),
            identity: MetaProperties::new(
                &settings.cluster_id,
                settings.node_id,
                settings.directory_id,
            ),
            caller: caller.clone(),
            voters: voters.subscribe(),
            publisher: Arc::clone(&publisher),
            leadership: leadership.subscribe(),
            high_watermark: high_watermark.subscribe(),
            task: Mutex::default(),
            keeper: Arc::clone(&keeper),
        };
        let follower = Follower {
            suspects: Suspects::new(caller.clone(), !settings.voters.is_empty()),
            settings,
            caller,
            loader,
            publisher,
            voters,
            leadership,
            high_watermark,
            checkpoint: None,
            suspect: None,
            keeper,
        };
        let task = tokio::spawn(follower.run(files));
        *observer.task.lock().unwrap_or_else(PoisonError::into_inner) = Some(task);
        Ok(observer)
    }

    fn take_task(&self) -> Option<JoinHandle<()>> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Ends the stream and all subscriptions; stores the last image.
    pub async fn shutdown(&self) {
        if let Some(task) = self.take_task() {
            task.abort();
            // It was aborted: the error says just that.
            let _ = task.await;
        }
        self.publisher.close();
        let keeper = self.keeper.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(keeper) = keeper
            && let Err(e) = keeper.await
        {
            tracing::error!("Failed to store the metadata image: {e}");
        }
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        if let Some(task) = self.take_task() {
            task.abort();
        }
    }
}

impl MetadataSource for Observer {
    fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }

    fn subscribe(&self) -> Subscription {
        self.publisher.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn voters(&self) -> Arc<[Voter]> {
        Arc::clone(&self.voters.borrow())
    }

    fn caller(&self) -> Caller {
        self.caller.clone()
    }

    fn high_watermark(&self) -> i64 {
        *self.high_watermark.borrow()
    }

    fn scrub(&self) -> Vec<MetadataFinding> {
        let Some((dir, place)) = &self.files else { return Vec::new() };
        place
            .scrub()
            .into_iter()
            .chain(scrub_identity(&**dir.fs(), dir.path(), &self.identity))
            .collect()
    }
}

impl Follower {
    /// Takes in the image of the last life, and stores those to come.
    async fn remember(&mut self, dir: &LogDir, place: StorePlace) {
        let path = dir.path().join(METADATA_DIR_NAME);
        let fs = Arc::clone(dir.fs());
        let home = place.clone();
        let loading = tokio::task::spawn_blocking(move || {
            if fs.stat(&path)?.is_none() {
                fs.create_dir_all(&path)?;
            }
            home.load()
        });
        let loaded = loading.await.map_err(std::io::Error::other).and_then(|loaded| loaded);
        let store: Option<Arc<ImageStore>> = match loaded {
            Ok(None) => None,
            Ok(Some((store, _, image))) => {
                let (image, empty) = (Arc::new(image), Arc::clone(self.loader.image()));
                self.loader = Loader::new(Arc::clone(&image));
                let delta = Arc::new(Delta::between(&empty, &image));
                self.publisher.publish(Update { image, delta, from_checkpoint: true });
                Some(Arc::new(store))
            }
            Err(e) => {
                tracing::warn!("Keeping the metadata image in memory only: {e}");
                return;
            }
        };
        let subscription = self.publisher.subscribe();
        let keeper =
            ImageKeeper { other_storage: OtherStorage::Nothing, place, store, subscription };
        let keeper = Some(tokio::spawn(keeper.run()));
        *self.keeper.lock().unwrap_or_else(PoisonError::into_inner) = keeper;
    }

    async fn run(mut self, files: Option<(Arc<LogDir>, StorePlace)>) {
        let Some((dir, place)) = files else { return self.follow_all().await };
        self.remember(&dir, place).await;
        let (fs, partition_dir) = (Arc::clone(dir.fs()), dir.path().join(METADATA_DIR_NAME));
        let stored = tokio::task::spawn_blocking({
            let (fs, partition_dir) = (Arc::clone(&fs), partition_dir.clone());
            move || lineage::read(&*fs, &partition_dir)
        });
        let stored = stored.await.map_err(std::io::Error::other).and_then(|read| read);
        let stored = stored.unwrap_or_else(|e| {
            tracing::warn!("Failed to read the identity of the metadata history: {e}");
            None
        });
        let lineage = self.publisher.lineage.clone();
        lineage.set(stored);
        tokio::select! {
            () = self.follow_all() => {}
            () = lineage.keep(fs, partition_dir, stored) => {}
        }
    }

    /// Follows one controller after the other.
    async fn follow_all(&mut self) {
        let mut at = 0;
        let mut unopened = 0;
        // What was said of each controller, so that it is not said again.
        let mut complaints: BTreeMap<String, String> = BTreeMap::new();
        loop {
            let Some(target) = self.target(at) else { return };
            at += 1;
            let began = Instant::now();
            let Err(end) = self.follow(&target, &mut unopened).await;
            let controller = &target.authority;
            if began.elapsed() > self.settings.timeouts.fetch {
                complaints.remove(controller);
            }
            if matches!(end, StreamEnd::OtherLeader) {
                continue;
            }
            self.checkpoint = None;
            self.leadership.send_modify(|l| l.leader = None);
            let mut pause = self.settings.timeouts.retry_backoff;
            if let StreamEnd::Rejected(status) = &end
                && foreign_peer::is_suspect(status)
            {
                self.suspects.look(controller.clone(), status);
                if self.suspects.is_foreign_peer(controller) {
                    pause = pause.max(FOREIGN_PEER_PAUSE);
                }
                tokio::time::sleep(pause).await;
                continue;
            }
            let message = end.to_string();
            let code = match &end {
                StreamEnd::Rejected(status) => rejection_code(status),
                _ => "",
            };
            let is_foreign = [INCONSISTENT_HISTORY, DIVERGED].contains(&code);
            if is_foreign {
                self.publisher.lineage.note_conflict(&message);
                pause = pause.max(FOREIGN_PEER_PAUSE);
            }
            if code == DIVERGED {
                self.publisher.lineage.diverge();
            }
            let is_denied =
                matches!(&end, StreamEnd::Rejected(s) if s.code() == tonic::Code::PermissionDenied);
            let before = complaints.insert(controller.clone(), message.clone());
            if before.as_ref() == Some(&message) {
                tracing::debug!(controller, "The metadata stream ended: {message}");
            } else if is_foreign
                || code == INCONSISTENT_CLUSTER_ID
                || matches!(end, StreamEnd::Load(_))
                || is_denied
            {
                tracing::error!(controller, "{message}");
            } else {
                tracing::info!(controller, "The metadata stream ended: {message}");
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// The leader if it is known, else each voter and each bootstrap server in turn.
    fn target(&self, at: usize) -> Option<Target> {
        let voters = Arc::clone(&self.voters.borrow());
        let leader = self.leadership.borrow().leader;
        let known = |v: &Voter| Target { id: Some(v.id), authority: v.authority() };
        if let Some(leader) = voters.iter().find(|v| Some(v.id) == leader && !self.avoids(v.id)) {
            return Some(known(leader));
        }
        let others: Vec<_> = voters.iter().filter(|v| !self.avoids(v.id)).collect();
        if !others.is_empty() && others.len() < voters.len() {
            return others.get(at % others.len()).map(|voter| known(voter));
        }
        let bootstrap = self.settings.bootstrap.iter();
        let bootstrap = bootstrap.map(|a| Target { id: None, authority: a.authority() });
        let configured = self.settings.voters.iter().map(known);
        let all: Vec<_> = voters.iter().map(known).chain(bootstrap).chain(configured).collect();
        all.get(at % all.len().max(1)).cloned()
    }

    /// Whether `id` has just stopped responding, and no later leader is known. The other voters
    /// still name it until they have elected one.
    fn avoids(&self, id: NodeId) -> bool {
        let epoch = self.leadership.borrow().epoch;
        self.suspect.is_some_and(|s| (s.0, s.1) == (id, epoch) && Instant::now() < s.2)
    }

    /// How long the leader `id` may be silent before the other voters are asked who leads.
    fn quick_silence(&self, id: Option<NodeId>) -> Option<Duration> {
        let image = self.loader.image();
        let is_current = image.position.offset.saturating_add(1) >= *self.high_watermark.borrow();
        let leads = id.is_some() && self.leadership.borrow().leader == id;
        let has_successors = self.voters.borrow().len() > 2;
        let silence = self.settings.timeouts.quick_silence()?;
        (leads && is_current && has_successors && self.checkpoint.is_none())
            .then(|| silence + suspicion_slack(image.topics().partition_count()))
    }

    /// Follows one controller until that ends.
    /// `unopened` counts the streams in a row that timed out before they opened.
    async fn follow(
        &mut self,
        target: &Target,
        unopened: &mut u32,
    ) -> Result<std::convert::Infallible, StreamEnd> {
        let timeouts = self.settings.timeouts;
        let received = Arc::new(AtomicUsize::new(0));
        let channel =
            self.caller.counted_channel(&target.authority, &timeouts, Arc::clone(&received));
        let channel = channel.map_err(|_| StreamEnd::Address)?;
        let mut client = ObserversClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (reports, outgoing) = mpsc::channel(4);
        self.report(&reports);
        let opening = client.observe(self.caller.sign(ReceiverStream::new(outgoing)));
        // One silent controller is skipped quickly. If all seem silent, the network may be slow.
        let timeout = timeouts.request * (1 + *unopened / 3).min(5);
        let opened = tokio::time::timeout(timeout, opening).await;
        *unopened = unopened.saturating_add(u32::from(opened.is_err()));
        let mut stream = opened.map_err(|_| StreamEnd::Silent)??.into_inner();
        *unopened = 0;
        let mut tick = tokio::time::interval(REPORT_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A controller says something every so often; and it may be one that nobody elects.
        let (mut last_contact, mut led) = (Instant::now(), Instant::now());
        loop {
            let quick = self.quick_silence(target.id).filter(|quick| *quick < timeouts.fetch);
            let silent_at = last_contact + quick.unwrap_or(timeouts.fetch);
            tokio::select! {
                biased;
                next = stream.message() => {
                    let observation = next?.ok_or(StreamEnd::Closed)?;
                    STATISTICS.responses.add(1);
                    received.store(0, Relaxed);
                    let applied = self.take(observation, target.id)?;
                    last_contact = Instant::now();
                    if self.leadership.borrow().leader.is_some() {
                        led = last_contact;
                    } else if last_contact >= led + timeouts.fetch {
                        return Err(StreamEnd::Leaderless);
                    }
                    if applied {
                        self.report(&reports);
                    }
                }
                _ = tick.tick() => self.report(&reports),
                () = sleep_until(silent_at.min(led + timeouts.fetch)) => {
                    // A message is arriving over a thin link. A new stream would begin it again.
                    if received.swap(0, Relaxed) >= PROGRESS_BYTES {
                        last_contact = Instant::now();
                        led = last_contact;
                        continue;
                    }
                    if Instant::now() < silent_at {
                        return Err(StreamEnd::Leaderless);
                    }
                    let (epoch, until) = (self.leadership.borrow().epoch, Instant::now() + AVOID);
                    self.suspect = quick.and(target.id).map(|id| (id, epoch, until));
                    return Err(StreamEnd::Silent);
                }
            }
        }
    }

    fn report(&self, reports: &mpsc::Sender<pb::ObserverPosition>) {
        let at = self.loader.image().position;
        // A full channel holds newer reports than are read: one more is no loss.
        if reports.try_send(pb::ObserverPosition { epoch: at.epoch, offset: at.offset }).is_ok() {
            STATISTICS.requests.add(1);
        }
    }

    /// Takes in one message; whether the image changed.
    fn take(&mut self, o: pb::Observation, from: Option<NodeId>) -> Result<bool, StreamEnd> {
        if let Some(voters) = o.voters {
            let recorded = |n: &pb::VoterNode| n.directory_id.iter().any(|b| *b != 0);
            match self.settings.voters.is_empty() || voters.nodes.iter().any(recorded) {
                true => self.learn(voters),
                false => self.learn_moves(&voters),
            }
        }
        self.high_watermark.send_if_modified(|known| {
            let advertised = o.high_watermark >= 0;
            let newer = advertised && (o.high_watermark > *known || *known == i64::MAX);
            if newer {
                *known = o.high_watermark;
            }
            newer
        });
        let applied = match o.what {
            None => false,
            Some(What::Batches(bytes)) => self.take_batches(&bytes)?,
            Some(What::Checkpoint(part)) => self.take_checkpoint(&part)?,
        };
        if let Some(news) = o.leader {
            let next =
                Leadership { leader: news.node.map(NodeId), epoch: news.epoch, is_self: false };
            self.leadership.send_if_modified(|known| {
                let newer = next.epoch >= known.epoch && next != *known;
                if newer {
                    *known = next;
                }
                newer
            });
            let elsewhere = next.leader.filter(|id| Some(*id) != from && !self.avoids(*id));
            if elsewhere.is_some_and(|id| self.voters.borrow().iter().any(|v| v.id == id)) {
                return Err(StreamEnd::OtherLeader);
            }
        }
        Ok(applied)
    }

    /// The voters changed, or are received for the first time.
    fn learn(&self, voters: pb::Voters) {
        let ids: BTreeSet<i32> = voters.sets.iter().flat_map(|s| s.ids.iter().copied()).collect();
        let nodes = voters.nodes.into_iter().filter(|n| ids.contains(&n.id));
        let known: Vec<Voter> = nodes.filter_map(|n| types::voter_from_pb(n).ok()).collect();
        if !known.is_empty() {
            self.voters.send_replace(known.into());
        }
    }

    /// The voters are configured, but one may say itself that it listens elsewhere.
    fn learn_moves(&self, voters: &pb::Voters) {
        let advertised = voters.nodes.iter().filter(|n| n.told);
        let advertised: Vec<Voter> =
            advertised.filter_map(|n| types::voter_from_pb(n.clone()).ok()).collect();
        self.voters.send_if_modified(|known| {
            let mut next = known.to_vec();
            for voter in &mut next {
                if let Some(advertised) = advertised.iter().find(|t| t.id == voter.id) {
                    (voter.host, voter.port) = (advertised.host.clone(), advertised.port);
                }
            }
            let changed = next[..] != known[..];
            *known = next.into();
            changed
        });
    }

    fn take_batches(&mut self, bytes: &Bytes) -> Result<bool, StreamEnd> {
        let mut entries = Vec::new();
        for batch in batches(bytes) {
            let (_, batch) = batch.map_err(EntryError::from)?;
            let frame = Frame::decode(&bytes.slice_ref(batch))?;
            let at = Position { offset: frame.offset, epoch: frame.epoch };
            let records = match frame.key {
                FrameKey::Data(epoch) if epoch == frame.epoch => decode_batch(frame.value)?,
                // Decided in an epoch that had ended, or none of the image's business.
                FrameKey::Data(_) | FrameKey::Control(_) => Vec::new(),
            };
            entries.push((at, records));
        }
        STATISTICS.fetched.add(entries.len() as u64);
        let entries = entries.iter().map(|(at, records)| (*at, &records[..]));
        let update = self.loader.load_batches(entries)?;
        let changed = update.is_some();
        if let Some(update) = update {
            self.publisher.publish(update);
        }
        Ok(changed)
    }

    fn take_checkpoint(&mut self, part: &pb::CheckpointBytes) -> Result<bool, StreamEnd> {
        let (parser, records) = self.checkpoint.get_or_insert_default();
        parser.push(&part.bytes);
        while let Some(more) = parser.take()? {
            records.extend(more);
        }
        if !part.last {
            return Ok(false);
        }
        let Some((parser, records)) = self.checkpoint.take() else { return Ok(false) };
        let at = parser.finish()?.position();
        let update = self.loader.load_checkpoint(at, records)?;
        self.publisher.publish(update);
        Ok(true)
    }
}
