//! A voter of the metadata quorum: opens the log, starts Raft, keeps leadership known and
//! checkpoints made, proposes, describes, stops. Uses `base`, `log`, `metadata`.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use openraft::{
    async_runtime::watch::WatchReceiver as _, errors::ClientWriteError, impls::ProgressResponder,
    vote::RaftLeaderId as _,
};
use tokio::{
    sync::{Mutex as AsyncMutex, mpsc, watch},
    task::JoinSet,
};
use tonic::service::Routes;

use super::{
    integrity::{
        MetadataFinding,
        commit_point::CommitPoint,
        scrub::{self, Scrubber},
    },
    launch::launch,
    lineage,
    machine::{Beginning, Growth, Machine, Raft},
    maintenance::{
        self,
        failure_detector::{FailureDetector, Granted, LeaderContact},
        followers::Followers,
        handover::{Handover, Successor},
    },
    observe::{
        service::{Feed, ObserverService},
        source::{MetadataSource, Publisher, Subscription},
    },
    options,
    rpc::{
        network::{Caller, MESSAGE_BYTES_MAX, Network},
        peer_check::PeerCheck,
        peers::Peers,
        service::RaftService,
    },
    settings::{
        ControllerEndpoint, Leadership, ProposeError, QuorumError, QuorumSettings, Voter,
        VoterChangeError, VoterKey,
    },
    statistics::{self, Election},
    storage::{
        checkpoint::CheckpointDir,
        disk::Disk,
        image_keeper::{ImageKeeper, OtherStorage},
        log_store::{LogStore, StoreLease, WriterThread},
    },
    types::{self, Applied, LeaderId, Proposal},
    voters::{
        VoterChanges,
        enrol::Enrolment,
        recall::{self, Recall},
        status::SharedStatus,
    },
};
use crate::{
    base::{LeaderEpoch, Mono, NodeId, limits::METADATA_BATCH_BYTES_MAX, ports::Clock},
    config::meta_properties::MetaProperties,
    log::LogDir,
    metadata::{Image, Position, Record, record::encode_batch},
    pb::quorum::{observers_server::ObserversServer, raft_server::RaftServer},
};

/// Who led waits so long for its successor's log, which shows what became of a proposal.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_millis(500);

/// A stop waits so long for Raft's own tasks. Only a request to a silent peer takes that long.
const LOAN_RETURNED: Duration = Duration::from_secs(2);

/// A running voter.
#[derive(Debug)]
pub struct Quorum {
    pub(super) settings: QuorumSettings,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) raft: RaftHandle,
    log: LogStore,
    checkpoints: Arc<CheckpointDir>,
    pub(super) publisher: Arc<Publisher>,
    pub(super) followers: Arc<Followers>,
    pub(super) peer_check: PeerCheck,
    caller: Caller,
    pub(super) changes: Arc<VoterChanges>,
    granted: Arc<Granted>,
    contact: Arc<LeaderContact>,
    voter_status: Arc<SharedStatus>,
    pub(super) leadership: watch::Receiver<Leadership>,
    /// The last entry of the log when this member began.
    pub(super) began: Position,
    commit_point: Arc<CommitPoint>,
    scrubs: scrub::Requests,
    partitions: usize,
    handed_over: AtomicBool,
    running: Mutex<Option<Running>>,
}

/// Raft's handle has no `Debug` of its own.
pub(super) struct RaftHandle(pub(super) Raft);

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Raft")
    }
}

/// What ends with the member.
#[derive(Debug)]
struct Running {
    tasks: JoinSet<()>,
    writer: WriterThread,
    store_lease: StoreLease,
}

impl Quorum {
    /// The leader that another controller has last named. It may have become a voter while this
    /// node was down, and must be admitted before it can send the log that says so.
    #[must_use]
    pub fn named_leader(&self) -> Option<Voter> {
        self.changes.peers.named_leader.borrow().clone()
    }

    /// Opens the log in `dir` and starts the member. It responds to peers once [`Quorum::routes`]
    /// are served. The only voter is elected before this returns or shortly after.
    ///
    /// `partitions` counts those in the log directories of this node. With any, it does not help to
    /// start a new cluster.
    ///
    /// # Errors
    /// See [`QuorumError`].
    pub async fn start(
        partitions: usize,
        settings: QuorumSettings,
        dir: Arc<LogDir>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, QuorumError> {
        options::check(&settings)?;
        let config = Arc::new(options::raft_config(&settings)?);
        let dial = Arc::clone(&settings.dial);
        let (id, directory) = (settings.node_id, settings.directory_id);
        let caller = Caller::new(&settings.cluster_id, id, directory, dial)
            .map_err(|e| QuorumError::Settings(e.to_string()))?;
        let policy = settings.log;
        let opening = Arc::clone(&clock);
        let voters: Vec<_> = settings.voters.iter().map(|v| v.id).collect();
        let fs = Arc::clone(dir.fs());
        let found = tokio::task::spawn_blocking(move || {
            let found = Disk::open(dir, policy, opening, id, &voters)?;
            let (fs, path) = (found.disk.dir.fs(), found.disk.partition_dir.clone());
            let history = lineage::read(&**fs, &path);
            Ok((found, history.map_err(|source| QuorumError::Storage { path, source })?))
        });
        let found: Result<_, QuorumError> =
            found.await.map_err(|e| QuorumError::Raft(e.to_string()))?;
        let (found, history) = found?;
        let fatal = |e: &dyn std::fmt::Display| QuorumError::Raft(e.to_string());
        let (log, writer) =
            LogStore::start(found.disk, policy.own_thread).map_err(|e| fatal(&e))?;
        let (lent, store_lease) = log.lend();
        let beginning = Beginning {
            checkpoint: found.checkpoint,
            header: found.header,
            image: found.image,
            checkpoints: Arc::clone(&found.checkpoints),
            growth: Arc::new(Growth::new(policy.checkpoint_bytes)),
            log: lent.clone(),
            clock: Arc::clone(&clock),
        };
        let growth = Arc::clone(&beginning.growth);
        let (machine, publisher) = Machine::new(beginning);
        let (subscription, lineage) = (publisher.subscribe(), publisher.lineage.clone());
        lineage.set(history.filter(|_| lineage.get().is_none()));
        let caller = caller.with_lineage(&lineage);
        let configured = match settings.dynamic {
            Some(_) => Vec::new(),
            None => settings.voters.clone(),
        };
        let timeouts = settings.timeouts;
        let peers = Peers::new(caller.clone(), timeouts, configured);
        let suspect = Arc::clone(&log.disk().suspect);
        let network = Network {
            suspect,
            election_backoff: Arc::clone(&log.election_backoff),
            caller: caller.clone(),
            timeouts,
            peers: Arc::clone(&peers),
        };
        let raft = match launch(&settings, config, network, lent.clone(), machine).await {
            Ok(raft) => raft,
            Err(e) => {
                writer.stop().await;
                return Err(e);
            }
        };
        let voter_status = match recall::initial_status(&raft, &log, &settings).await {
            Ok(status) => Arc::new(SharedStatus::new(status)),
            Err(e) => {
                writer.stop().await;
                return Err(fatal(&e));
            }
        };
        let began = types::position(raft.data_metrics().borrow_watched().last_log.as_ref());
        let (leader_tx, leadership) = watch::channel(Leadership::default());
        let changes = Arc::new(VoterChanges {
            raft: raft.clone(),
            peers,
            leadership: leadership.clone(),
            dynamic: settings.dynamic.is_some(),
            listener_name: settings.listener_name.clone(),
            one: Arc::new(AsyncMutex::new(())),
        });
        let contact = Arc::new(LeaderContact::new(Arc::clone(&clock)));
        let (scrubs, requests) = mpsc::unbounded_channel();
        let scrubber = Scrubber {
            raft: raft.clone(),
            log: lent,
            growth: Arc::clone(&growth),
            place: found.place.clone(),
            identity: MetaProperties::new(&settings.cluster_id, id, directory),
        };
        let quorum = Self {
            peer_check: PeerCheck::new(&settings.cluster_id, id, directory).with_lineage(&lineage),
            partitions,
            settings,
            clock,
            raft: RaftHandle(raft),
            log,
            checkpoints: found.checkpoints,
            publisher,
            followers: Arc::default(),
            caller,
            changes,
            granted: Arc::default(),
            contact,
            voter_status,
            leadership,
            began,
            commit_point: Arc::default(),
            scrubs,
            handed_over: AtomicBool::new(false),
            running: Mutex::default(),
        };
        let (place, store) = (found.place, found.store);
        let raft = quorum.raft.0.clone();
        let other_storage = OtherStorage::Log(raft, quorum.log.clone());
        let keeper = ImageKeeper { other_storage, place, store, subscription };
        let mut tasks = quorum.tasks(leader_tx, growth, keeper);
        tasks.spawn(scrubber.run(requests));
        tasks.spawn(lineage.keep(fs, quorum.log.disk().partition_dir.clone(), history));
        let running = Some(Running { tasks, writer, store_lease });
        *quorum.running.lock().unwrap_or_else(PoisonError::into_inner) = running;
        Ok(quorum)
    }

    /// What runs beside Raft.
    fn tasks(
        &self,
        leader: watch::Sender<Leadership>,
        growth: Arc<Growth>,
        keeper: ImageKeeper,
    ) -> JoinSet<()> {
        let raft = || self.raft.0.clone();
        let s = &self.settings;
        let mut tasks = JoinSet::new();
        let position = self.publisher.position();
        let peers = Arc::clone(&self.changes.peers);
        tasks.spawn(
            maintenance::LeaderWatcher::new(raft(), position, options::lease(s), peers, leader)
                .run(),
        );
        tasks.spawn(keeper.run());
        tasks.spawn(maintenance::keep_checkpoints(raft(), growth, s.log.checkpoint_interval));
        let (changes, raft) = (self.changes.as_ref().clone(), raft());
        let (peer_check, publisher) = (self.peer_check.clone(), Arc::clone(&self.publisher));
        let recorded = async move {
            maintenance::record_voters(&changes, &peer_check, &publisher).await;
            raft.runtime_config().tick(true);
            maintenance::look_after_members(changes).await;
        };
        let among_others = self.among_others();
        if s.voters.len() > 1 || self.changes.is_dynamic() {
            tasks.spawn(recorded);
            among_others.into_iter().for_each(|task| drop(tasks.spawn(task)));
        } else {
            // There are no others unless voters can be added, from kraft.version 1 on.
            let changes = self.changes.as_ref().clone();
            tasks.spawn(async move {
                let others = async {
                    changes.until_dynamic().await;
                    futures::future::join_all(among_others).await;
                };
                tokio::join!(recorded, others);
            });
        }
        tasks
    }

    /// What runs because there are other controllers.
    fn among_others(&self) -> Vec<BoxFuture<'static, ()>> {
        let (s, own) = (&self.settings, self.settings.own_address());
        let raft = || self.raft.0.clone();
        let (followers, clock) = (Arc::clone(&self.followers), Arc::clone(&self.clock));
        let peers = || Arc::clone(&self.changes.peers);
        let changes = self.changes.as_ref().clone();
        let watch = FailureDetector {
            raft: raft(),
            node_id: s.node_id,
            caller: self.caller.clone(),
            timeouts: s.timeouts,
            peers: peers(),
            granted: Arc::clone(&self.granted),
            voter_status: Arc::clone(&self.voter_status),
            contact: Arc::clone(&self.contact),
            publisher: Arc::clone(&self.publisher),
            election_backoff: Arc::clone(&self.log.election_backoff),
        };
        let recall = Recall {
            raft: raft(),
            log: self.log.clone(),
            voter_status: Arc::clone(&self.voter_status),
            changes: Arc::clone(&self.changes),
            contact: Arc::clone(&self.contact),
            own: own.clone(),
            bootstrap: s.dynamic.as_ref().map_or_else(Vec::new, |d| d.bootstrap.clone()),
            caller: self.caller.clone(),
            timeouts: s.timeouts,
            partitions: self.partitions,
        };
        let mut tasks: Vec<BoxFuture<'static, ()>> = vec![
            Box::pin(maintenance::watch_followers(
                raft(),
                followers,
                self.peer_check.clone(),
                clock,
            )),
            Box::pin(maintenance::name_the_silent(changes, peers(), self.leadership.clone())),
            Box::pin(watch.run()),
            Box::pin(recall.run()),
        ];
        if let Some(dynamic) = s.how_voters_change(self.changes.is_dynamic()) {
            let enrolment = Enrolment {
                changes: Arc::clone(&self.changes),
                leadership: self.leadership.clone(),
                settings: dynamic,
                own,
                caller: self.caller.clone(),
                timeouts: s.timeouts,
            };
            tasks.push(Box::pin(enrolment.run()));
        }
        tasks
    }

    /// The gRPC services of this member: to be served on the controller listener.
    #[must_use]
    pub fn routes(&self) -> Routes {
        let peer_check = self.peer_check.clone();
        let raft = RaftService {
            raft: self.raft.0.clone(),
            peer_check: peer_check.clone(),
            checkpoints: Arc::clone(&self.checkpoints),
            changes: Arc::clone(&self.changes),
            granted: Arc::clone(&self.granted),
            contact: Arc::clone(&self.contact),
            voter_status: Arc::clone(&self.voter_status),
            log: self.log.clone(),
            commit_point: Arc::clone(&self.commit_point),
            publisher: Arc::clone(&self.publisher),
        };
        let feed = Feed {
            log: self.log.clone(),
            checkpoints: Arc::clone(&self.checkpoints),
            position: self.publisher.position(),
            leadership: self.leadership.clone(),
            followers: Arc::clone(&self.followers),
            clock: Arc::clone(&self.clock),
            changes: Arc::clone(&self.changes),
            news_every: self.settings.timeouts.fetch / 6,
        };
        let raft = RaftServer::new(raft)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let observers = ObserversServer::new(ObserverService { peer_check, feed })
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        Routes::new(raft).add_service(observers)
    }

    /// Checks that callers of other services of this node's controller listener are of its cluster.
    #[must_use]
    pub(crate) fn peer_check(&self) -> &PeerCheck {
        &self.peer_check
    }

    /// Makes `key` a voter once it has caught up (AddRaftVoter). Call it on the leader.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub async fn add_voter(
        &self,
        key: VoterKey,
        endpoints: &[ControllerEndpoint],
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        self.changes.add(key, endpoints, timeout).await
    }

    /// Makes `key` no voter (RemoveRaftVoter). Call it on the leader, which may be the one to
    /// be removed: it leads until the change is committed, and then hands over.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub async fn remove_voter(
        &self,
        key: VoterKey,
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        self.changes.remove(key, timeout).await?;
        // Raft lets it lead as a learner, but brokers send their requests only to voters.
        if key.id == self.settings.node_id {
            self.transfer_leadership(Successor::MostComplete).await;
        }
        Ok(())
    }

    /// Records where the voter `key` listens (UpdateRaftVoter). Call it on the leader.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub async fn update_voter(
        &self,
        key: VoterKey,
        endpoints: &[ControllerEndpoint],
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        self.changes.update(key, endpoints, timeout).await
    }

    /// Whether the voters that `controller.quorum.voters` names could be recorded in the log now, as
    /// kraft.version 1 wants them.
    ///
    /// # Errors
    /// `Invalid`: who has to be running for that.
    pub(crate) fn may_record_voters(&self) -> Result<(), VoterChangeError> {
        self.changes.may_record(&self.peer_check)
    }

    /// Commits `records`, decided on in `epoch`, as one batch: all or none. Returns once they are
    /// part of this node's image.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn propose(
        &self,
        epoch: LeaderEpoch,
        records: &[Record],
    ) -> Result<Position, ProposeError> {
        let records = encode_batch(records);
        if records.len() > METADATA_BATCH_BYTES_MAX {
            let (bytes, max) = (records.len(), METADATA_BATCH_BYTES_MAX);
            return Err(ProposeError::TooLarge { bytes, max });
        }
        let mut leadership = self.leadership.clone();
        // Raft rejects writes beyond its lease, while distant voters may be within their slack.
        let lease = options::lease(&self.settings);
        while self.majority_age() >= lease - lease / 20
            && leadership.has_changed().is_ok()
            && leadership.borrow().is_self
        {
            tokio::time::sleep(lease / 50).await;
        }
        let led = *leadership.borrow();
        let runs = || self.running.lock().unwrap_or_else(PoisonError::into_inner).is_some();
        if !led.is_self || led.epoch != epoch || !runs() {
            return Err(ProposeError::NotLeader { hint: led.leader.filter(|_| runs()) });
        }
        let proposed = self.clock.now();
        let proposal = Proposal { epoch, timestamp_ms: proposed.wall_ms, records };
        let (responder, reply) = ProgressResponder::complete_only();
        let leader = LeaderId::new(epoch, self.settings.node_id).to_committed();
        // A member that is being stopped has not failed.
        let fatal = |e: &dyn std::fmt::Display| match runs() {
            true => ProposeError::Fatal(e.to_string()),
            false => ProposeError::Superseded,
        };
        let write = self.raft.0.write(proposal).with_leader(leader).responder(responder);
        write.await.map_err(|e| fatal(&e))?;
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            // Its successor's log shows what became of it; without a majority nobody knows.
            () = async {
                // An error says that this member has ended.
                let _ = leadership.wait_for(|l| !l.is_self || l.epoch != epoch).await;
                tokio::time::sleep(SUCCESSOR_TIMEOUT).await;
            } => return Err(ProposeError::Superseded),
        };
        match reply.map_err(|_| fatal(&"its task has exited"))? {
            Ok(done) if done.data == Applied::Yes => {
                statistics::count_commit(self.clock.now().mono.since(proposed.mono));
                Ok(types::position(Some(&done.log_id)))
            }
            Ok(_) | Err(ClientWriteError::LogEntryDiscarded(_)) => Err(ProposeError::Superseded),
            Err(ClientWriteError::ForwardToLeader(to)) => {
                Err(ProposeError::NotLeader { hint: to.leader_id })
            }
            Err(e) => Err(fatal(&e)),
        }
    }

    /// The other member that this one last took the log from as its leader, and when: its
    /// predecessor, if it leads now.
    #[must_use]
    pub fn leader_contact(&self) -> Option<(NodeId, Mono)> {
        self.contact.last()
    }

    pub(crate) fn majority_age(&self) -> Duration {
        statistics::majority_age(&self.raft.0)
    }

    /// This member's part in the election of the current epoch.
    #[must_use]
    pub fn election(&self) -> Election {
        Election::of(&self.raft.0)
    }

    /// Hands leadership over if there is another voter to take it: to be called before
    /// [`Quorum::shutdown`]. `false` if this member leads and nobody can take over, so that nothing
    /// more may be committed.
    pub async fn hand_over(&self) -> bool {
        self.handed_over.store(true, Ordering::Relaxed);
        self.transfer_leadership(Successor::MostComplete).await
    }

    pub(crate) async fn transfer_leadership(&self, successor: Successor) -> bool {
        let (raft, node_id, changes) = (&self.raft.0, self.settings.node_id, &self.changes);
        Handover { raft, node_id, successor, caller: &self.caller, changes }.run().await
    }

    /// Hands leadership over, unless that was tried, and stops.
    pub async fn shutdown(&self) {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(mut running) = running else { return };
        if !self.handed_over.load(Ordering::Relaxed) {
            self.hand_over().await;
        }
        if let Err(e) = self.raft.0.shutdown().await {
            tracing::error!("Failed to stop the metadata quorum member cleanly: {e}");
        }
        self.changes.peers.close();
        running.tasks.shutdown().await;
        running.writer.stop().await;
        // After that the caller may open the directory again.
        _ = tokio::time::timeout(LOAN_RETURNED, running.store_lease.returned()).await;
        self.publisher.close();
    }
}

impl MetadataSource for Quorum {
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
        self.changes.voters().into()
    }

    fn caller(&self) -> Caller {
        self.caller.clone()
    }

    fn high_watermark(&self) -> i64 {
        let led = *self.leadership.borrow();
        if led.is_self {
            let applied = types::log_id_at(*self.publisher.position().borrow());
            self.commit_point.note(led.epoch, applied, true);
        }
        let known = self.voter_status.stands().then(|| self.commit_point.get()).flatten();
        known.map_or(i64::MAX, |end| end.max(self.local_high_watermark()))
    }

    fn scrub(&self) -> Vec<MetadataFinding> {
        scrub::request(&self.scrubs)
    }
}
