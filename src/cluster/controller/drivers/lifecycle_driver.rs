//! A broker's life as the controller sees it: it registers, catches up with the metadata, is let
//! in (unfenced), says every so often that it lives (`heartbeat_driver`), and leaves in order
//! (`BrokerLifecycleManager.java`). Uses `base`, `metadata`, `pb`, `quorum`.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use tokio::{sync::watch, task::JoinHandle, time::Instant};

use super::{client_driver::ControllerClient, heartbeat_driver::Ended};
use crate::{
    base::{Backoff, ErrorCode, NodeId, Offset, Uuid},
    controller::command::{SubmitBody, SubmitCommand},
    metadata::{Endpoint, VersionRange},
    pb::controller as pb,
    sched::threads,
};

/// Pause before a registration that was refused is tried again; it doubles each time, up to the
/// interval of heartbeats.
const REGISTER_PAUSE: Duration = Duration::from_millis(100);
/// After a restart, a duplicate registration is expected until the controller has ended the old session.
const OLD_SESSION_MAX: Duration = Duration::from_secs(10);

/// Where a broker is in its life (`BrokerState.java`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum BrokerState {
    /// Not started.
    NotRunning = 0,
    /// Registers.
    Starting = 1,
    /// Registered; catches up with the metadata.
    Recovery = 2,
    /// Unfenced: serves clients.
    Running = 3,
    /// Waits for the controller to move its leaderships.
    PendingControlledShutdown = 6,
    /// May stop, or must: registration failed for good.
    ShuttingDown = 7,
}

/// What a broker registers with.
#[derive(Debug, Clone)]
pub struct BrokerSettings {
    /// This node.
    pub node_id: NodeId,
    /// The cluster's id.
    pub cluster_id: String,
    /// This life of the process.
    pub incarnation: Uuid,
    /// Where clients and other brokers reach it.
    pub endpoints: Vec<Endpoint>,
    /// What it supports.
    pub features: Vec<(String, VersionRange)>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Its online log directories.
    pub log_dirs: Vec<Uuid>,
    /// The epoch kept from a clean shutdown; -1 if there is none.
    pub previous_broker_epoch: i64,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout: Duration,
}

/// The node's desired lifecycle state.
#[derive(Debug, Clone, Default)]
pub(super) struct DesiredState {
    pub(super) ready: bool,
    pub(super) shut_down: bool,
    pub(super) force: bool,
    pub(super) offline_dirs: Vec<Uuid>,
    pub(super) cordoned_dirs: Option<Vec<Uuid>>,
    pub(super) report: pb::ReplicaReport,
    pub(super) report_version: u64,
    pub(super) witness: Option<pb::WitnessReport>,
}

/// A leader lease, as the last heartbeat brought it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Granted {
    /// When it ends.
    pub until: Instant,
    /// It begins once the broker has read the metadata up to here.
    pub metadata_offset: Offset,
}

/// A broker's running life cycle. Dropping it ends the heartbeats.
#[derive(Debug)]
pub struct BrokerLifecycle {
    state: watch::Receiver<BrokerState>,
    epoch: watch::Receiver<i64>,
    reported_dirs: watch::Receiver<Vec<Uuid>>,
    last_response: watch::Receiver<Option<Instant>>,
    lease: watch::Receiver<Option<Granted>>,
    wanted_leaders: watch::Receiver<Vec<pb::WantedLeader>>,
    wanted_starts: watch::Receiver<Vec<pb::WantedStart>>,
    desired: watch::Sender<DesiredState>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl BrokerLifecycle {
    /// Begins to register. `published` is the offset of the newest metadata that the node acts
    /// upon, -1 at first.
    #[must_use]
    pub fn start(
        settings: BrokerSettings,
        client: ControllerClient,
        published: watch::Receiver<Offset>,
    ) -> Self {
        let (state_tx, state) = watch::channel(BrokerState::Starting);
        let (epoch_tx, epoch) = watch::channel(-1);
        let (desired, desired_rx) =
            watch::channel(DesiredState { report_version: 1, ..DesiredState::default() });
        let (reported_tx, reported_dirs) = watch::channel(Vec::new());
        let (responded_tx, last_response) = watch::channel(None);
        let (lease_tx, lease) = watch::channel(None);
        let (wanted_tx, wanted_leaders) = watch::channel(Vec::new());
        let (starts_tx, wanted_starts) = watch::channel(Vec::new());
        let lifecycle = LifecycleTask {
            settings,
            client,
            published,
            desired_rx,
            state: state_tx,
            epoch: epoch_tx,
            reported_dirs: reported_tx,
            last_response: responded_tx,
            lease: lease_tx,
            wanted_leaders: wanted_tx,
            wanted_starts: starts_tx,
            sent: Instant::now(),
            reported: -1,
            confirmed_report: 0,
            caught_up: false,
            fenced: false,
            silent_since: None,
            last_warning: String::new(),
        };
        let task = Mutex::new(Some(threads::control().spawn(lifecycle.run())));
        Self {
            state,
            epoch,
            reported_dirs,
            last_response,
            lease,
            wanted_leaders,
            wanted_starts,
            desired,
            task,
        }
    }

    /// Follows the state.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<BrokerState> {
        self.state.clone()
    }

    /// The broker epoch; -1 until registered.
    #[must_use]
    pub fn epoch(&self) -> i64 {
        *self.epoch.borrow()
    }

    /// Follows the broker epoch.
    #[must_use]
    pub fn watch_epoch(&self) -> watch::Receiver<i64> {
        self.epoch.clone()
    }

    /// The node can serve: from here on it asks to be unfenced.
    pub fn set_ready(&self) {
        self.desired.send_if_modified(|w| !std::mem::replace(&mut w.ready, true));
    }

    /// These log directories have failed. A directory never comes back before a restart.
    pub fn set_offline_dirs(&self, dirs: Vec<Uuid>) {
        self.desired.send_if_modified(|w| {
            let changed = w.offline_dirs != dirs;
            w.offline_dirs = dirs;
            changed
        });
    }

    /// Follows the failed directories reported to the controller.
    #[must_use]
    pub fn reported_offline_dirs(&self) -> watch::Receiver<Vec<Uuid>> {
        self.reported_dirs.clone()
    }

    /// Follows when the active controller last responded to a heartbeat; `None` before the first.
    #[must_use]
    pub fn last_response(&self) -> watch::Receiver<Option<Instant>> {
        self.last_response.clone()
    }

    /// Follows the leader lease; `None` while this broker is fenced or has no heartbeat stream.
    #[must_use]
    pub fn lease(&self) -> watch::Receiver<Option<Granted>> {
        self.lease.clone()
    }

    /// These log directories take no new replicas (KIP-1066). Not said before the first call.
    pub fn set_cordoned_dirs(&self, mut dirs: Vec<Uuid>) {
        dirs.sort_unstable();
        self.desired.send_if_modified(|w| {
            let changed = w.cordoned_dirs.as_ref() != Some(&dirs);
            w.cordoned_dirs = Some(dirs);
            changed
        });
    }

    /// Sets the replica report. The controller gets a changed one at once.
    pub fn set_replica_report(&self, report: pb::ReplicaReport) {
        self.desired.send_if_modified(|w| {
            let changed = w.report != report;
            w.report = report;
            w.report_version += u64::from(changed);
            changed
        });
    }

    /// Sets the brokers, with their epochs, that do not respond to this one; `None` while it probes
    /// none. A witness sends several heartbeats a second.
    pub fn set_silent_brokers(&self, silent: Option<&[(NodeId, i64)]>) {
        let member =
            |(id, epoch): &(NodeId, i64)| pb::IsrMember { broker_id: id.0, broker_epoch: *epoch };
        let report =
            silent.map(|all| pb::WitnessReport { silent: all.iter().map(member).collect() });
        self.desired.send_if_modified(|w| {
            let changed = w.witness != report;
            w.witness = report;
            changed
        });
    }

    /// Makes the next heartbeat come at once: somebody waits for how far this broker has read.
    pub fn report(&self) {
        self.desired.send_modify(|_| {});
    }

    /// Asks the controller to move what this broker leads. It may stop when the state is
    /// [`BrokerState::ShuttingDown`]. Not registered, that is at once. While partitions would fall
    /// below `min.insync.replicas` by it, the controller rejects it, which is logged, and
    /// the request is retried.
    pub fn begin_controlled_shutdown(&self) {
        self.desired.send_if_modified(|w| !std::mem::replace(&mut w.shut_down, true));
    }

    /// As [`BrokerLifecycle::begin_controlled_shutdown`], whatever falls below
    /// `min.insync.replicas`.
    pub fn force_controlled_shutdown(&self) {
        self.desired.send_modify(|w| (w.shut_down, w.force) = (true, true));
    }

    fn take_task(&self) -> Option<JoinHandle<()>> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Ends the heartbeats at once.
    pub async fn close(&self) {
        if let Some(task) = self.take_task() {
            task.abort();
            // It was aborted: the error says just that.
            let _ = task.await;
        }
    }

    /// Follows the handovers that the controller requests. It repeats those that a reader misses.
    #[must_use]
    pub fn wanted_leaders(&self) -> watch::Receiver<Vec<pb::WantedLeader>> {
        self.wanted_leaders.clone()
    }

    /// The missed deletions that the last heartbeat response has named.
    #[must_use]
    pub fn wanted_starts(&self) -> Vec<pb::WantedStart> {
        self.wanted_starts.borrow().clone()
    }
}

impl Drop for BrokerLifecycle {
    fn drop(&mut self) {
        if let Some(task) = self.take_task() {
            task.abort();
        }
    }
}

/// What the running task has.
pub(super) struct LifecycleTask {
    pub(super) settings: BrokerSettings,
    pub(super) client: ControllerClient,
    pub(super) published: watch::Receiver<Offset>,
    pub(super) desired_rx: watch::Receiver<DesiredState>,
    pub(super) state: watch::Sender<BrokerState>,
    pub(super) epoch: watch::Sender<i64>,
    pub(super) reported_dirs: watch::Sender<Vec<Uuid>>,
    pub(super) last_response: watch::Sender<Option<Instant>>,
    pub(super) lease: watch::Sender<Option<Granted>>,
    pub(super) wanted_leaders: watch::Sender<Vec<pb::WantedLeader>>,
    pub(super) wanted_starts: watch::Sender<Vec<pb::WantedStart>>,
    /// When the last heartbeat was sent.
    pub(super) sent: Instant,
    /// The offset that the last heartbeat named.
    pub(super) reported: Offset,
    /// The version of the replica report that the controller holds.
    pub(super) confirmed_report: u64,
    /// The controller has said that this registration caught up.
    pub(super) caught_up: bool,
    /// The controller has fenced this broker after it had let it in.
    pub(super) fenced: bool,
    /// Since when no controller responds to the shutdown request.
    pub(super) silent_since: Option<Instant>,
    /// What was complained of last: not to be said twice.
    pub(super) last_warning: String,
}

pub(super) fn uuid_bytes(ids: &[Uuid]) -> Vec<Bytes> {
    ids.iter().map(|id| Bytes::copy_from_slice(&id.0)).collect()
}

impl LifecycleTask {
    async fn run(mut self) {
        let mut deadline = Instant::now().checked_add(self.settings.registration_timeout);
        while let Some(epoch) = self.register(deadline).await {
            self.epoch.send_replace(epoch);
            self.state.send_replace(BrokerState::Recovery);
            (self.caught_up, self.fenced) = (false, false);
            match self.beat().await {
                Ended::Granted => break,
                Ended::Stale if self.is_decommissioned() => {}
                Ended::Stale => tracing::error!(
                    epoch,
                    "Registering again: the controller no longer knows this registration. The \
                     broker was unregistered, or another process has its node.id"
                ),
                _ => return,
            }
            // It has served already: it may try for as long as it takes.
            (deadline, self.settings.previous_broker_epoch) = (None, epoch);
        }
        self.state.send_replace(BrokerState::ShuttingDown);
    }

    fn is_decommissioned(&self) -> bool {
        self.client.source().image().management().decommission(self.settings.node_id).is_some()
    }

    fn registration(&self) -> SubmitCommand {
        let s = &self.settings;
        let offline = self.desired_rx.borrow().offline_dirs.clone();
        let mut log_dirs = s.log_dirs.clone();
        log_dirs.retain(|dir| !offline.contains(dir));
        log_dirs.sort_unstable();
        SubmitCommand::RegisterBroker(pb::RegisterBroker {
            broker_id: s.node_id.0,
            cluster_id: s.cluster_id.clone(),
            incarnation_id: Bytes::copy_from_slice(&s.incarnation.0),
            endpoints: s.endpoints.iter().map(endpoint_to_pb).collect(),
            features: s.features.iter().map(feature_to_pb).collect(),
            rack: s.rack.clone(),
            log_dirs: uuid_bytes(&log_dirs),
            previous_broker_epoch: s.previous_broker_epoch,
        })
    }

    /// Registers until it is done; `None` if it cannot be done by `deadline`, or the node shuts
    /// down.
    async fn register(&mut self, deadline: Option<Instant>) -> Option<i64> {
        let mut backoff = Backoff::new(REGISTER_PAUSE, self.settings.heartbeat_interval);
        let (began, mut warned) = (Instant::now(), false);
        loop {
            let left = deadline.map_or(self.settings.registration_timeout, |at| {
                at.saturating_duration_since(Instant::now())
            });
            if left.is_zero() {
                tracing::error!(
                    "Broker registration hit its timeout (initial.broker.registration.timeout.ms)"
                );
                return None;
            }
            match self.register_once(left).await? {
                Ok(epoch) => {
                    tracing::info!(epoch, "Successfully registered with the controller");
                    return Some(epoch);
                }
                Err(Unregistered::IdInUse(why)) if began.elapsed() < OLD_SESSION_MAX => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!("Retrying the registration: {why}");
                    }
                }
                // It keeps trying, as the decommission can be cancelled.
                Err(Unregistered::Decommissioned(why)) if why != self.last_warning => {
                    tracing::warn!("Not registering again: {why}");
                    self.last_warning = why;
                }
                Err(Unregistered::IdInUse(why) | Unregistered::Other(why))
                    if why != self.last_warning =>
                {
                    tracing::error!("Failed to register with the controller: {why}");
                    self.last_warning = why;
                }
                Err(_) => {}
            }
            let until = Instant::now() + backoff.next_delay();
            tokio::time::sleep_until(deadline.map_or(until, |at| until.min(at))).await;
        }
    }

    /// `None` if the node shuts down.
    async fn register_once(&mut self, left: Duration) -> Option<Result<i64, Unregistered>> {
        let submitted = self.client.submit(self.registration(), left);
        let mut desired_rx = self.desired_rx.clone();
        let response = tokio::select! {
            response = submitted => response,
            _ = desired_rx.wait_for(|w| w.shut_down) => return None,
        };
        let reply = match response {
            Ok(reply) => reply,
            Err(e) => return Some(Err(Unregistered::Other(self.client.explain(&e)))),
        };
        let (error, message) = match reply.reply {
            Some(SubmitBody::RegisterBroker(b)) if (reply.error, b.error) == (0, 0) => {
                return Some(Ok(b.broker_epoch));
            }
            Some(SubmitBody::RegisterBroker(b)) if reply.error == 0 => (b.error, b.error_message),
            _ => (reply.error, reply.error_message),
        };

        let why = format!("{} {}", named(error).name(), message.unwrap_or_default());
        Some(Err(match named(error) {
            ErrorCode::DuplicateBrokerRegistration => Unregistered::IdInUse(why),
            ErrorCode::InvalidRegistration if self.is_decommissioned() => {
                Unregistered::Decommissioned(why)
            }
            _ => Unregistered::Other(why),
        }))
    }
}

/// Why a registration failed, with the text for the log.
enum Unregistered {
    /// The session of the previous process may not have expired yet.
    IdInUse(String),
    Decommissioned(String),
    Other(String),
}

pub(super) fn endpoint_to_pb(e: &Endpoint) -> pb::Endpoint {
    pb::Endpoint {
        name: e.name.to_string(),
        host: e.host.to_string(),
        port: u32::from(e.port),
        security_protocol: i32::from(e.security_protocol),
    }
}

pub(super) fn feature_to_pb((name, range): &(String, VersionRange)) -> pb::FeatureRange {
    pb::FeatureRange { name: name.clone(), min: i32::from(range.min), max: i32::from(range.max) }
}

/// The error of that number.
pub(super) fn named(code: i32) -> ErrorCode {
    i16::try_from(code).map_or(ErrorCode::UnknownServerError, ErrorCode::from_code)
}
