//! Runs the controller's core: while this node leads the quorum, takes queued commands in rounds,
//! each round into one draft, proposes it, and replies once it is part of the image. One proposal
//! is in flight at a time. Uses `base`, `metadata`, `quorum`.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};

use super::{
    handover_driver,
    lines_driver::{self, Lines},
    quorum_driver,
    stall_detector_driver::StallDetector,
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Mono, NodeId, Uuid, counters, ports::Clock},
    controller::{
        brokers::lease,
        changes::Changes,
        command::{ApiError, Command, Outcome, Reply, SubmitCommand},
        core::Core,
        draft::Draft,
        retries::Attempt,
    },
    metadata::{Image, Update},
    pb::controller as pb,
    quorum::{
        Leadership, MetadataSource as _, PeerCheck, ProposeError, Quorum, Subscription, Successor,
        Voter,
    },
};

/// Commands that may wait for the next round.
const QUEUED_MAX: usize = 4096;
/// A round takes no more commands once its records have so many bytes.
const ROUND_BYTES: usize = 1024 * 1024;
/// Nor once it has so many commands.
const ROUND_COMMANDS: usize = 1024;
/// A member that leads but rejected a proposal is tried again after this pause.
const REACTIVATE_AFTER: Duration = Duration::from_millis(100);
/// Without a deadline of the core's own the driver looks up this often.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);

/// A command on its way to the core.
#[derive(Debug)]
struct QueuedCommand {
    command: Command,
    /// Of a submitted command that its sender may retry.
    attempt: Option<Attempt>,
    reply_tx: oneshot::Sender<Reply>,
}

impl QueuedCommand {
    fn heartbeat_sender(&self) -> Option<(NodeId, i64)> {
        let Command::Heartbeat(request) = &self.command else { return None };
        Some((NodeId(request.broker_id), request.broker_epoch))
    }
}

/// Sends requests to this node's controller. Clones share it.
#[derive(Debug, Clone)]
pub struct ControllerHandle {
    queue_tx: mpsc::Sender<QueuedCommand>,
    /// What concerns the life of brokers goes by its own way, past all that is queued.
    signs: mpsc::Sender<QueuedCommand>,
    /// Why the controller must stop.
    fatal: mpsc::Sender<String>,
    quorum: Arc<Quorum>,
    lines: Arc<Lines>,
    /// `broker.session.timeout.ms`.
    session: Duration,
}

pub(super) fn refused(leader: Option<NodeId>) -> pb::SubmitReply {
    let error = ApiError::bare(ErrorCode::NotController);
    match Outcome::refused(&error).lost(leader) {
        Reply::Submit(reply) => reply,
        Reply::Heartbeat(_) | Reply::Nothing => pb::SubmitReply::default(),
    }
}

impl ControllerHandle {
    /// Waits for a command's reply. If this node does not lead, or stops leading before the reply
    /// is known, that is NOT_CONTROLLER with the leader's id.
    pub async fn submit(&self, command: SubmitCommand) -> pb::SubmitReply {
        self.execute(None, command).await
    }

    /// As [`ControllerHandle::submit`], for a request that may be a retry.
    pub(super) async fn submit_once(
        &self,
        request_id: Uuid,
        command: SubmitCommand,
    ) -> pb::SubmitReply {
        if matches!(command, SubmitCommand::AddVoter(_) | SubmitCommand::RemoveVoter(_)) {
            return self.change_voters(request_id, command).await;
        }
        self.execute(Some(request_id), command).await
    }

    /// The receipt is committed first, and proves that the request was there before its effect.
    async fn change_voters(&self, request_id: Uuid, command: SubmitCommand) -> pb::SubmitReply {
        if quorum_driver::is_outstanding(&self.quorum, &command) {
            let receipt = self.decide(Some(request_id), command.clone(), None).await;
            if receipt.error != 0 {
                return receipt;
            }
        }

        // Also for a retry: the quorum responds only once an earlier change is committed.
        let reply = self.execute(None, command.clone()).await;
        let redundant = [ErrorCode::DuplicateVoter, ErrorCode::VoterNotFound];
        let is_retry = redundant.iter().any(|code| reply.error == i32::from(code.code()))
            && !quorum_driver::is_outstanding(&self.quorum, &command)
            && self.image().stored_reply(request_id).is_some();
        if is_retry { self.decide(Some(request_id), command, None).await } else { reply }
    }

    async fn execute(&self, request_id: Option<Uuid>, command: SubmitCommand) -> pb::SubmitReply {
        // Boxed, or every caller's future would contain that of Raft's membership change.
        let command = match quorum_driver::handle_command(&self.quorum, command).boxed().await {
            Ok(reply) => return reply,
            Err(command) => command,
        };
        let reply = self.decide(request_id, command, None).await;
        let repeat = |command, partial| self.decide(request_id, command, Some(partial));
        handover_driver::settle(reply, repeat).await
    }

    async fn decide(
        &self,
        request_id: Option<Uuid>,
        command: SubmitCommand,
        partial: Option<pb::SubmitReply>,
    ) -> pb::SubmitReply {
        let attempt = request_id.map(|request_id| Attempt { request_id, partial });
        match put(&self.queue_tx, Command::Submit(command), attempt).await {
            Some(Reply::Submit(reply)) => reply,
            _ => refused(self.leadership().leader),
        }
    }

    /// Waits for the reply to a heartbeat; otherwise as [`ControllerHandle::submit`].
    pub async fn heartbeat(&self, request: pb::HeartbeatRequest) -> pb::HeartbeatReply {
        match put(&self.signs, Command::Heartbeat(request), None).await {
            Some(Reply::Heartbeat(reply)) => self.with_lease(reply),
            _ => pb::HeartbeatReply {
                error: i32::from(ErrorCode::NotController.code()),
                leader: self.leadership().leader.map(|id| id.0),
                ..pb::HeartbeatReply::default()
            },
        }
    }

    fn with_lease(&self, reply: pb::HeartbeatReply) -> pb::HeartbeatReply {
        let length = lease::length(self.session, self.quorum.majority_age());
        let lease = pb::LeaderLease {
            duration_ms: u32::try_from(length.as_millis()).unwrap_or(0),
            metadata_offset: self.image().position.offset,
        };
        pb::HeartbeatReply { lease: reply.lease.or(Some(lease)), ..reply }
    }

    /// A broker's process is known to be gone.
    pub(crate) async fn broker_gone(&self, broker: NodeId, epoch: i64) {
        put(&self.signs, Command::BrokerGone { broker, epoch }, None).await;
    }

    /// A broker's heartbeat stream broke.
    pub(super) async fn disconnected(&self, broker: NodeId, epoch: i64) {
        put(&self.signs, Command::Disconnected { broker, epoch }, None).await;
    }

    /// Ends the controller, and with it the node.
    pub(super) fn fail(&self, why: String) {
        // The first reason is enough.
        _ = self.fatal.try_send(why);
    }

    pub(super) fn lines(&self) -> &Lines {
        &self.lines
    }

    pub(super) fn is_active(&self) -> bool {
        self.quorum.leadership().borrow().is_self
    }

    /// Who leads the quorum, as far as this node knows.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        *self.quorum.leadership().borrow()
    }

    /// See [`Quorum::named_leader`].
    #[must_use]
    pub fn named_leader(&self) -> Option<Voter> {
        self.quorum.named_leader()
    }

    /// Where the voters listen.
    #[must_use]
    pub fn voters(&self) -> Vec<Voter> {
        self.quorum.voters().to_vec()
    }

    /// The latest image.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.quorum.image()
    }

    /// Who checks the callers of this node's controller listener.
    pub(super) fn peer_check(&self) -> &PeerCheck {
        self.quorum.peer_check()
    }
}

async fn put(
    queue: &mpsc::Sender<QueuedCommand>,
    command: Command,
    attempt: Option<Attempt>,
) -> Option<Reply> {
    let (reply_tx, reply) = oneshot::channel();
    queue.send(QueuedCommand { command, attempt, reply_tx }).await.ok()?;
    reply.await.ok()
}

/// The running driver.
#[derive(Debug)]
pub struct ControllerDriver {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    failed: watch::Receiver<Option<String>>,
}

impl ControllerDriver {
    /// Runs `core` over `quorum`.
    #[must_use]
    pub fn start(
        core: Core,
        quorum: Arc<Quorum>,
        clock: Arc<dyn Clock>,
    ) -> (Self, ControllerHandle) {
        let (queue_tx, queue_rx) = mpsc::channel(QUEUED_MAX);
        let (signs, signed) = mpsc::channel(QUEUED_MAX);
        let (fatal, fatal_reasons) = mpsc::channel(1);
        let (stop, stopping) = watch::channel(false);
        let (failure, failed) = watch::channel(None);
        let Subscription { image, updates } = quorum.subscribe();
        let lines = Arc::default();
        let session = Duration::from_millis(core.session_timeout_ms().try_into().unwrap_or(0));
        let handle = ControllerHandle {
            queue_tx,
            signs,
            fatal,
            quorum: Arc::clone(&quorum),
            lines,
            session,
        };
        let leadership = quorum.leadership();
        let run = Run {
            core,
            stall_detector: StallDetector::start(&clock),
            handle: handle.clone(),
            quorum,
            clock,
            image,
            updates,
            leadership,
            queue_rx,
            signed,
            fatal_reasons,
            failure,
            removal: None,
        };
        let task = tokio::spawn(run.until(stopping));
        (Self { stop, task, failed }, handle)
    }

    /// Becomes `Some` when the controller or its quorum member has failed for good: the node
    /// cannot be a controller any longer.
    #[must_use]
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.failed.clone()
    }

    /// Stops at once: a proposal in flight cannot be committed any more.
    pub fn abandon(self) {
        self.task.abort();
    }

    /// Stops after the proposal in flight, if any, or at once if that does not end soon.
    pub async fn shutdown(mut self) {
        // The task may have ended already.
        let _ = self.stop.send(true);
        let grace = Duration::from_secs(1);
        if tokio::time::timeout(grace, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}

/// What a wait ended with.
enum Woken {
    Stop,
    /// The quorum member is no more.
    Ended,
    Fatal(String),
    Leadership,
    Update(Update),
    Command(Box<QueuedCommand>),
    Deadline,
}

struct Run {
    core: Core,
    stall_detector: StallDetector,
    handle: ControllerHandle,
    quorum: Arc<Quorum>,
    clock: Arc<dyn Clock>,
    image: Arc<Image>,
    updates: mpsc::UnboundedReceiver<Update>,
    leadership: watch::Receiver<Leadership>,
    queue_rx: mpsc::Receiver<QueuedCommand>,
    signed: mpsc::Receiver<QueuedCommand>,
    fatal_reasons: mpsc::Receiver<String>,
    failure: watch::Sender<Option<String>>,
    /// The removal of a decommissioned voter.
    removal: Option<JoinHandle<()>>,
}

/// Replies that wait for the round's commit.
type Waiting = Vec<(Outcome, oneshot::Sender<Reply>)>;

impl Run {
    async fn until(mut self, mut stopping: watch::Receiver<bool>) {
        self.leadership.mark_changed();
        loop {
            let mut commands = Vec::new();
            match self.wait(&mut stopping).await {
                Woken::Stop => return,
                Woken::Ended => {
                    let why = "the metadata quorum member has stopped".to_owned();
                    self.failure.send_replace(Some(why));
                    return;
                }
                Woken::Fatal(why) => {
                    self.failure.send_replace(Some(why));
                    return;
                }
                Woken::Leadership => self.on_leadership().await,
                Woken::Update(update) => self.take_in(&update),
                Woken::Command(queued) => commands.push(*queued),
                Woken::Deadline => {}
            }
            self.take_in_all();
            if self.core.active_epoch().is_some() {
                self.round(commands).await;
            } else {
                self.reject_as_standby(commands);
            }
            if self.failure.borrow().is_some() {
                return;
            }
        }
    }

    async fn wait(&mut self, stopping: &mut watch::Receiver<bool>) -> Woken {
        let now = self.clock.now().mono;
        let deadline = match self.core.next_deadline() {
            Mono::NEVER => LONGEST_WAIT,
            at => at.since(now).min(LONGEST_WAIT),
        };
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => Woken::Stop,
            Some(why) = self.fatal_reasons.recv() => Woken::Fatal(why),
            changed = self.leadership.changed() => match changed {
                Ok(()) => Woken::Leadership,
                Err(_) => Woken::Ended,
            },
            update = self.updates.recv() => update.map_or(Woken::Ended, Woken::Update),
            Some(queued) = self.signed.recv() => Woken::Command(Box::new(queued)),
            Some(queued) = self.queue_rx.recv() => Woken::Command(Box::new(queued)),
            () = tokio::time::sleep(deadline) => Woken::Deadline,
        }
    }

    fn take_in(&mut self, update: &Update) {
        if self.core.active_epoch().is_some() {
            let changes = Changes::of(&update.delta);
            changes.lines.iter().for_each(|line| tracing::info!("{line}"));
            changes.warnings.iter().for_each(|line| tracing::warn!("{line}"));
            counters::ELECTIONS.add(changes.elections);
            counters::UNCLEAN_ELECTIONS.add(changes.unclean_elections);
        }
        self.core.committed(&update.delta);
        self.image = Arc::clone(&update.image);
    }

    fn take_in_all(&mut self) {
        while let Ok(update) = self.updates.try_recv() {
            self.take_in(&update);
        }
    }

    async fn on_leadership(&mut self) {
        let now = *self.leadership.borrow_and_update();
        let active = self.core.active_epoch();
        if active.is_some_and(|epoch| !now.is_self || epoch != now.epoch) {
            tracing::info!(epoch = active, "This node is no longer the active controller");
            self.core.resigned();
        }
        if !now.is_self || self.core.active_epoch().is_some() {
            return;
        }
        // Leadership is announced once the image has all from before the epoch; the updates that
        // made it so are in the queue.
        while self.image.position.epoch < now.epoch {
            match self.updates.recv().await {
                Some(update) => self.take_in(&update),
                None => return,
            }
        }
        self.take_in_all();
        tracing::info!(epoch = now.epoch, "This node is the active controller");
        let mut draft = Draft::new(&self.image);
        let at = self.clock.now();
        // Only what stands still while it is active keeps it from hearing brokers.
        self.stall_detector.stood_still(at.mono);
        self.core.became_active(now.epoch, &mut draft, at);
        // A combined node's broker may have ended with its controller.
        let predecessor = self.quorum.leader_contact();
        if let Some((node, last_contact)) = predecessor {
            self.core.record_earlier_contact(node, last_contact, at);
        }
        // It ends with the sessions of this controller at the latest.
        let predecessor = predecessor.map(|(node, _)| node);
        tokio::spawn(lines_driver::probe_brokers(self.handle.clone(), predecessor));
        self.commit(now.epoch, draft, Vec::new()).await;
    }

    /// Not the active controller: says who is.
    fn reject_as_standby(&mut self, commands: Vec<QueuedCommand>) {
        let leader = self.leadership.borrow().leader;
        let signed = std::iter::from_fn(|| self.signed.try_recv().ok()).take(QUEUED_MAX);
        let queued = std::iter::from_fn(|| self.queue_rx.try_recv().ok()).take(QUEUED_MAX);
        for waiter in commands.into_iter().chain(signed).chain(queued) {
            let mut draft = Draft::new(&self.image);
            let outcome = self.core.handle(waiter.command, &mut draft, self.clock.now());
            // The caller may have gone.
            let _ = waiter.reply_tx.send(outcome.lost(leader));
        }
    }

    /// Decides all that is queued, and what is due, in one draft.
    async fn round(&mut self, mut commands: Vec<QueuedCommand>) {
        let Some(epoch) = self.core.active_epoch() else { return };
        let now = self.clock.now();
        let mut draft = Draft::new(&self.image);
        let mut waiting = Waiting::new();
        // All that is known of brokers' lives comes before any of them is given up.
        commands.extend(std::iter::from_fn(|| self.signed.try_recv().ok()).take(QUEUED_MAX));
        let senders: Vec<_> = commands.iter().filter_map(QueuedCommand::heartbeat_sender).collect();
        loop {
            for queued in commands.drain(..) {
                if matches!(queued.command, Command::Submit(SubmitCommand::Manage(_))) {
                    self.core.set_voters(quorum_driver::voters(&self.quorum, now.wall_ms));
                }
                let outcome = match (queued.command, queued.attempt) {
                    (Command::Submit(command), Some(attempt)) => {
                        self.core.handle_once(attempt, command, &mut draft, now)
                    }
                    (command, _) => self.core.handle(command, &mut draft, now),
                };
                waiting.push((outcome, queued.reply_tx));
            }
            if draft.bytes() >= ROUND_BYTES || waiting.len() >= ROUND_COMMANDS {
                break;
            }
            match self.queue_rx.try_recv() {
                Ok(queued) => commands.push(queued),
                Err(_) => break,
            }
        }
        if self.stall_detector.stood_still(now.mono) {
            self.core.stood_still(now);
        }
        if self.core.next_deadline() <= now.mono {
            if draft.image().management().leaving().next().is_some() {
                self.core.set_voters(quorum_driver::voters(&self.quorum, now.wall_ms));
            }
            let was_in_doubt = self.core.is_in_doubt();
            self.core.on_deadline(&mut draft, now);
            if self.core.is_in_doubt() && !was_in_doubt {
                tracing::warn!(
                    "No heartbeat of any broker arrives, so fencing is postponed. Check that \
                     brokers can resolve and reach this controller"
                );
            }
        }
        self.commit(epoch, draft, waiting).await;
        self.core.responded(&senders, self.clock.now());
        if self.quorum.voters().len() > 1 && self.core.take_yield(now.mono) {
            tracing::warn!(
                "Transferring the quorum leadership: another voter may hear the brokers"
            );
            let quorum = Arc::clone(&self.quorum);
            tokio::spawn(async move { quorum.transfer_leadership(Successor::RoundRobin).await });
        }
        if let Some(voter) = self.core.voter_to_remove()
            && self.removal.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let removal = quorum_driver::remove_decommissioned(Arc::clone(&self.quorum), voter);
            self.removal = Some(tokio::spawn(removal));
        }
    }

    /// Proposes the draft entry by entry and replies with what was decided with it.
    async fn commit(&mut self, epoch: LeaderEpoch, draft: Draft, waiting: Waiting) {
        let mut reached = self.image.position;
        for entry in draft.into_entries(ROUND_BYTES) {
            match self.quorum.propose(epoch, &entry).await {
                Ok(position) => reached = position,
                Err(e) => return self.lost(&e, waiting).await,
            }
        }
        while self.image.position.offset < reached.offset {
            match self.updates.recv().await {
                Some(update) => self.take_in(&update),
                None => return,
            }
        }
        for (outcome, reply) in waiting {
            // The caller may have gone.
            let _ = reply.send(outcome.settle(&self.image));
        }
    }

    async fn lost(&mut self, why: &ProposeError, waiting: Waiting) {
        let leader = match why {
            ProposeError::NotLeader { hint } => *hint,
            ProposeError::Superseded | ProposeError::TooLarge { .. } => None,
            ProposeError::Fatal(e) => {
                tracing::error!("Stopping the controller: {e}");
                self.failure.send_replace(Some(e.clone()));
                None
            }
        };
        tracing::warn!(commands = waiting.len(), "Failed to commit metadata records: {why}");
        self.core.resigned();
        for (outcome, reply) in waiting {
            let _ = reply.send(outcome.lost(leader));
        }
        // If this member leads after all, its next activation begins with the committed image.
        tokio::time::sleep(REACTIVATE_AFTER).await;
        self.leadership.mark_changed();
    }
}
