//! The task of a group member: the connections and timers around the state machines.
//!
//! Metadata requests slow down without `base::Backoff`, because their maximum keeps changing.

use std::{collections::BTreeSet, time::Duration};

use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
    time::Instant,
};

use super::{
    Command, Selection,
    assignors::PartitionCounts,
    classic::Classic,
    consumer::Member,
    handover::{Change, Handover},
    offsets::{self, BY_NAME_MAX, Offsets},
    settings::{Protocol, Settings, has_classic_members, requires_classic},
};
use crate::{
    ClientError,
    base::{ErrorCode, ports::Entropy as _},
    cluster::{Cluster, KeyType},
    connection::Connection,
    os::OsEntropy,
    sensors,
    wire::{
        ApiKey, Request,
        api::{
            groups::{DescribeGroupsRequest, JoinGroupResponse, SyncGroupResponse},
            metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse},
        },
    },
};

/// How often a member looks for new topics and partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(5);
/// If the coordinator cannot be notified in this time, the member's session expires instead.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Added to the rebalance timeout, for which the coordinator may hold a JoinGroup.
const JOIN_MARGIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
enum State {
    /// No protocol is chosen yet.
    New,
    Classic(Box<Classic>),
    Consumer(Box<Member>),
}

/// The responses that the coordinator delays until the other members are ready.
#[derive(Debug)]
enum Delayed {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
}

/// The connection to the coordinator.
#[derive(Debug)]
struct Link {
    cluster: Cluster,
    group: String,
    open: Option<Connection>,
}

impl Link {
    async fn take(&mut self) -> Result<Connection, ClientError> {
        match self.open.take() {
            Some(open) => Ok(open),
            None => self.cluster.connect_coordinator(KeyType::Group, &self.group).await,
        }
    }

    async fn get(&mut self) -> Result<&Connection, ClientError> {
        let open = self.take().await?;
        Ok(self.open.insert(open))
    }

    /// The connection is dropped if the request fails or is cancelled.
    async fn call<R: Request>(
        &mut self,
        request: &R,
        max: i16,
    ) -> Result<R::Response, ClientError> {
        let mut open = self.take().await?;
        let response = open.call_up_to(request, max).await?;
        self.open = Some(open);
        Ok(response)
    }

    /// Queries the coordinator, which is known to respond: a silent broker would delay heartbeats.
    async fn metadata(
        &mut self,
        topics: Option<Vec<MetadataRequestTopic>>,
        creates: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: creates, ..Default::default() };
        self.call(&request, i16::MAX).await
    }

    async fn partition_counts(
        &mut self,
        names: BTreeSet<String>,
        creates: bool,
    ) -> Result<PartitionCounts, ClientError> {
        let mut counts: PartitionCounts = names.iter().map(|name| (name.clone(), 0)).collect();
        if names.is_empty() {
            return Ok(counts);
        }
        let topic = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
        let response = self.metadata(Some(names.into_iter().map(topic).collect()), creates).await?;
        for topic in &response.topics {
            let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            counts.extend(topic.name.clone().map(|name| (name, count)));
        }
        self.cluster.learn(response)?;
        Ok(counts)
    }
}

#[derive(Debug)]
pub(super) struct Driver {
    settings: Settings,
    selection: Selection,
    link: Link,
    state: State,
    /// The subscribed topics; `None` before the first metadata.
    topics: Option<BTreeSet<String>>,
    /// JoinGroup and SyncGroup have their own task and connection, so that commits need not wait.
    delayed: JoinSet<Result<(Connection, Delayed), ClientError>>,
    delayed_link: Option<Connection>,
    next_metadata: Instant,
    /// The pause between metadata requests while a topic is missing; it doubles each time.
    metadata_pause: Duration,
    next_heartbeat: Instant,
    rebalancing_since: Option<Instant>,
    has_joined: bool,
    changes: mpsc::UnboundedSender<Result<Change, ClientError>>,
    pub(super) obstacle: watch::Sender<Option<ClientError>>,
}

impl Driver {
    pub(super) fn new(
        cluster: Cluster,
        settings: Settings,
        selection: Selection,
        changes: mpsc::UnboundedSender<Result<Change, ClientError>>,
    ) -> Self {
        let now = Instant::now();
        let silent = format!("no response from {}", cluster.common.servers);
        Self {
            metadata_pause: Duration::from_millis(50),
            link: Link { cluster, group: settings.group.clone(), open: None },
            settings,
            selection,
            state: State::New,
            topics: None,
            delayed: JoinSet::new(),
            delayed_link: None,
            next_metadata: now,
            next_heartbeat: now,
            rebalancing_since: Some(now),
            has_joined: false,
            changes,
            obstacle: watch::Sender::new(Some(ClientError::Network(silent))),
        }
    }

    pub(super) async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<Command>,
        stop: oneshot::Receiver<()>,
    ) {
        tokio::select! {
            _ = stop => {}
            () = Box::pin(self.serve(&mut commands)) => {}
        }
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, self.leave()).await;
    }

    async fn serve(&mut self, commands: &mut mpsc::UnboundedReceiver<Command>) {
        let backoff = self.link.cluster.common.retry_backoff;
        let mut wake = Instant::now();
        let fatal = loop {
            let outcome = tokio::select! {
                Some(command) = commands.recv() => {
                    self.execute(command).await;
                    Ok(Instant::now())
                }
                Some(Ok(response)) = self.delayed.join_next() => {
                    self.on_delayed(response).map(|()| Instant::now())
                }
                () = tokio::time::sleep_until(wake) => self.advance().await,
            };
            self.send_changes();
            wake = match outcome {
                Ok(next) => next,
                Err(e) if e.is_retriable() => {
                    (self.link.open, self.delayed_link) = (None, None);
                    let text = format!("Failed to join group {}: {e}", self.settings.group);
                    self.obstacle.send_replace(Some(ClientError::Network(text)));
                    Instant::now() + backoff
                }
                Err(e) => break e,
            };
        };
        let _ = self.changes.send(Err(fatal));
        // The consumer may still commit what it has processed.
        while let Some(command) = commands.recv().await {
            self.execute(command).await;
        }
    }

    fn handover(&mut self) -> Option<&mut Handover> {
        match &mut self.state {
            State::New => None,
            State::Classic(classic) => Some(&mut classic.handover),
            State::Consumer(member) => Some(&mut member.handover),
        }
    }

    fn send_changes(&mut self) {
        while let Some(change) = self.handover().and_then(Handover::next_unsent) {
            if matches!(change, Change::Assign(_)) {
                let took = self.rebalancing_since.take().map(|since| since.elapsed());
                sensors::record_rebalance(&self.link.cluster.common.metrics, took);
                self.has_joined = true;
                self.obstacle.send_replace(None);
            }
            let _ = self.changes.send(Ok(change));
        }
    }

    /// Sends what is due. Returns when to call it again.
    async fn advance(&mut self) -> Result<Instant, ClientError> {
        if self.next_metadata <= Instant::now() {
            self.refresh_metadata().await?;
        }
        let Some(topics) = &self.topics else { return Ok(self.next_metadata) };
        match &mut self.state {
            // Kafka rejects a member without topics.
            State::New if topics.is_empty() => {
                self.obstacle.send_replace(None);
                return Ok(self.next_metadata);
            }
            State::New => {
                let protocol = self.choose_protocol().await?;
                self.start(protocol);
                return Ok(Instant::now());
            }
            State::Classic(classic) => {
                classic.subscribe(topics);
                self.advance_classic().await?;
            }
            State::Consumer(member) => {
                member.subscribe(topics);
                self.advance_consumer().await?;
            }
        }
        let is_joining = format!("still joining group {}", self.settings.group);
        self.obstacle.send_replace((!self.has_joined).then_some(ClientError::Network(is_joining)));
        Ok(self.next_heartbeat.min(self.next_metadata))
    }

    async fn choose_protocol(&mut self) -> Result<Protocol, ClientError> {
        if let Some(protocol) = self.settings.protocol {
            return Ok(protocol);
        }
        // Version 0 is the preview in Kafka 3.7 to 3.9.
        let version = self.link.get().await?.version(ApiKey::ConsumerGroupHeartbeat, i16::MAX);
        if !version.is_ok_and(|version| version >= 1) {
            return Ok(Protocol::Classic);
        }
        let groups = vec![self.settings.group.clone()];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let groups = self.link.call(&request, i16::MAX).await?.groups;
        if let Some(group) = groups.iter().find(|group| group.error_code.is_retriable()) {
            ClientError::check(group.error_code, None)?;
        }
        let is_classic = groups.iter().any(has_classic_members);
        Ok(if is_classic { Protocol::Classic } else { Protocol::Consumer })
    }

    fn start(&mut self, protocol: Protocol) {
        let settings = self.settings.clone();
        self.state = match protocol {
            Protocol::Classic => State::Classic(Box::new(Classic::new(settings))),
            Protocol::Consumer => {
                State::Consumer(Box::new(Member::new(settings, OsEntropy.uuid().to_string())))
            }
        };
        self.next_heartbeat = Instant::now();
    }

    /// Patterns are matched here, as in Java: the coordinator knows only RE2's syntax.
    async fn refresh_metadata(&mut self) -> Result<(), ClientError> {
        self.link.get().await?;
        let begun = Instant::now();
        let (topics, mut is_missing) = match &self.selection {
            Selection::Named(names) => {
                let creates = self.link.cluster.common.creates_topics;
                let counts = self.link.partition_counts(names.clone(), creates).await?;
                (names.clone(), counts.values().any(|count| *count == 0))
            }
            Selection::Matching(pattern) => {
                let all = self.link.metadata(None, false).await?.topics;
                let all =
                    all.iter().filter(|t| !(t.is_internal && self.settings.excludes_internal));
                let names = pattern.select(all.filter_map(|topic| topic.name.as_deref()));
                let names = names.map_err(ClientError::Usage)?;
                let is_missing = names.is_empty();
                (names, is_missing)
            }
        };
        self.topics = Some(topics);
        if let State::Classic(classic) = &mut self.state {
            let counts = self.link.partition_counts(classic.group_topics(), false).await?;
            is_missing |= counts.values().any(|count| *count == 0);
            classic.on_metadata(&counts);
        }
        // The metadata of a large cluster is requested less often.
        let interval = METADATA_INTERVAL.max(begun.elapsed() * 20);
        let interval = interval.min(self.link.cluster.common.metadata_max_age);
        self.metadata_pause = (self.metadata_pause * 2).min(interval);
        let pause = if is_missing { self.metadata_pause } else { interval };
        self.next_metadata = Instant::now() + pause.max(self.link.cluster.common.retry_backoff);
        Ok(())
    }

    async fn advance_classic(&mut self) -> Result<(), ClientError> {
        let State::Classic(classic) = &mut self.state else { return Ok(()) };
        if self.next_heartbeat <= Instant::now() {
            if let Some(request) = classic.heartbeat_request() {
                classic.on_error(self.link.call(&request, i16::MAX).await?.error_code)?;
            }
            self.next_heartbeat = Instant::now() + self.settings.heartbeat_interval;
        }
        if classic.is_stable() || !self.delayed.is_empty() {
            return Ok(());
        }
        self.rebalancing_since.get_or_insert_with(Instant::now);
        let counts = self.link.partition_counts(classic.group_topics(), false).await?;
        let mut open = match self.delayed_link.take() {
            Some(open) => open,
            None => {
                let mut common = (*self.link.cluster.common).clone();
                let timeout = self.settings.rebalance_timeout.saturating_add(JOIN_MARGIN);
                common.request_timeout = common.request_timeout.max(timeout);
                let address = self.link.get().await?.address.clone();
                Connection::open(&address, &common).await?
            }
        };
        if let Some(request) = classic.join_request()? {
            self.delayed.spawn(async move {
                let response = open.call(&request).await?;
                Ok((open, Delayed::Join(response)))
            });
        } else if let Some(request) = classic.sync_request(counts)? {
            self.delayed.spawn(async move {
                let response = open.call(&request).await?;
                Ok((open, Delayed::Sync(response)))
            });
        } else {
            self.delayed_link = Some(open);
        }
        Ok(())
    }

    fn on_delayed(
        &mut self,
        response: Result<(Connection, Delayed), ClientError>,
    ) -> Result<(), ClientError> {
        let State::Classic(classic) = &mut self.state else { return Ok(()) };
        let (open, response) = response.inspect_err(|_| classic.rejoin())?;
        match response {
            Delayed::Join(response) => {
                self.delayed_link = Some(open);
                classic.on_join(response)
            }
            Delayed::Sync(response) => {
                self.next_heartbeat = Instant::now() + self.settings.heartbeat_interval;
                // A topic may have been created during the rebalance.
                self.next_metadata = Instant::now();
                classic.on_sync(&response)
            }
        }
    }

    async fn advance_consumer(&mut self) -> Result<(), ClientError> {
        let State::Consumer(member) = &mut self.state else { return Ok(()) };
        if !member.has_news() && Instant::now() < self.next_heartbeat {
            return Ok(());
        }
        if let Some(request) = member.heartbeat_request() {
            let response = match self.link.call(&request, i16::MAX).await {
                Err(ClientError::Unsupported(_)) => return Err(consumer_protocol_disabled()),
                response => response?,
            };
            let may_fall_back = self.settings.protocol.is_none() && !self.has_joined;
            if may_fall_back && requires_classic(response.error_code) {
                self.start(Protocol::Classic);
                return Ok(());
            }
            if response.error_code == ErrorCode::UnsupportedVersion {
                return Err(consumer_protocol_disabled());
            }
            member.on_heartbeat(response)?;
        }
        let cluster = self.link.cluster.clone();
        let unknown = member.unnamed().into_iter().filter(|id| cluster.name_of(*id).is_none());
        let topic = |topic_id| MetadataRequestTopic { topic_id, name: None };
        let unknown: Vec<_> = unknown.map(topic).collect();
        if !unknown.is_empty() {
            cluster.learn(self.link.metadata(Some(unknown), false).await?)?;
        }
        member.reconcile(|id| cluster.name_of(id));
        self.next_heartbeat = Instant::now() + member.next_pause();
        Ok(())
    }

    async fn execute(&mut self, command: Command) {
        match command {
            Command::Applied => self.handover().into_iter().for_each(Handover::on_applied),
            // The caller has given up.
            Command::Commit(_, reply) if reply.is_closed() => {}
            Command::Commit(offsets, reply) => {
                let done = self.commit(&offsets).await;
                let _ = reply.send(done.inspect_err(|_| self.link.open = None));
            }
            Command::FetchOffsets(partitions, reply) => {
                let request = offsets::fetch_request(&self.settings.group, &partitions);
                let response = self.link.call(&request, BY_NAME_MAX).await;
                let found = response.and_then(|response| offsets::fetched(&response));
                let _ = reply.send(found.inspect_err(|_| self.link.open = None));
            }
        }
    }

    async fn commit(&mut self, offsets: &Offsets) -> Result<(), ClientError> {
        let member = match &self.state {
            State::Classic(c) if !c.handover.is_lost() => (c.member_id.as_str(), c.generation),
            State::Consumer(m) if !m.handover.is_lost() => (m.id.as_str(), m.epoch),
            _ => {
                let message = "the consumer is no longer a member of its group".to_owned();
                return ClientError::check(ErrorCode::UnknownMemberId, Some(message));
            }
        };
        let request = offsets::commit_request(&self.settings, member, offsets);
        let code = offsets::commit_error(&self.link.call(&request, BY_NAME_MAX).await?);
        let is_outdated = match code {
            ErrorCode::StaleMemberEpoch => true,
            // A cooperative member keeps its partitions, and commits with the next generation.
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => {
                self.settings.is_cooperative()
            }
            _ => false,
        };
        if is_outdated {
            self.next_heartbeat = Instant::now();
            return Err(ClientError::Network(format!("the group is rebalancing: {}", code.name())));
        }
        ClientError::check(code, None)
    }

    async fn leave(&mut self) -> Result<(), ClientError> {
        match &self.state {
            State::New => {}
            State::Classic(classic) => {
                if let Some(request) = classic.leave_request() {
                    self.link.call(&request, i16::MAX).await?;
                }
            }
            State::Consumer(member) => {
                if let Some(request) = member.leave_request() {
                    self.link.call(&request, i16::MAX).await?;
                }
            }
        }
        Ok(())
    }
}

fn consumer_protocol_disabled() -> ClientError {
    let message = "the cluster does not support the consumer group protocol (KIP-848), which needs \
                   Kafka 4.0 and group.version=1: set group.protocol=classic";
    ClientError::Rejected { code: ErrorCode::UnsupportedVersion, message: Some(message.to_owned()) }
}
