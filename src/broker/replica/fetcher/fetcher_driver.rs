//! One fetcher: a task that follows one leader for some of the partitions this broker follows
//! (`ReplicaFetcherThread`). It fetches, hands each result to its partition, and repeats at once;
//! a request waits at the leader until there is something to return.
//!
//! What came is flushed, in the durable mode, before the next request; what a truncation made
//! untrue is written to the recovery checkpoint before anything is appended behind it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{channel::oneshot, future::OptionFuture};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use super::{
    backoff,
    end::End,
    fetch_driver::{Address, Command, FetcherConfig},
    frames::{
        Bound, BoundsQuery, FetchingReplica, bounds_request, fetch_request, fetched, listed_offsets,
    },
    plan::{FetchPlan, Key, PlannedFetch, SessionOutcome},
    silence::Silence,
    supervisor_driver::{cancel_bounds, checkpoint, load_logs},
    versions_driver::{self, Versions},
};
use crate::{
    base::{ErrorCode, LeaderEpoch, NodeId, Now, Offset, blocking, wake},
    net::PeerClient,
    replica::{
        lost_driver::LostLeaders,
        partition::{
            Committed,
            follower::{FetchPosition, Followed, LeaderBounds},
        },
        table::{ReplicaTable, Slot},
    },
    wire::{
        api::{
            fetch::{FetchResponse, PartitionData},
            offsets::ListOffsetsResponse,
        },
        frame::{decode_response, encode_request},
        message::Request,
    },
};

/// How long a partition on a stalled directory is left out.
const STALL_PAUSE: Duration = Duration::from_millis(500);
/// The same for a log that could not be loaded, as on a full disk. An attempt may scan a segment.
const LOAD_PAUSE: Duration = Duration::from_secs(5);
/// With so many positions to look at, logs may have to be loaded: not on a thread that serves.
const MANY: usize = 64;
/// A request that is on its way.
#[derive(Debug)]
enum Call {
    Fetch(u64),
    Bounds(Bound, Vec<BoundsQuery>),
}

/// One fetcher.
#[derive(Debug)]
pub(super) struct Fetcher {
    table: Arc<ReplicaTable>,
    opts: Arc<FetcherConfig>,
    broker_epoch: watch::Receiver<i64>,
    lost: Arc<LostLeaders>,
    leader: NodeId,
    client_id: String,
    address: Option<Address>,
    commands: mpsc::UnboundedReceiver<Command>,
    plan: FetchPlan,
    /// Tiered partitions whose local log start has moved.
    trims: tokio::sync::broadcast::Receiver<Key>,
    calls: VecDeque<Call>,
    correlation_id: i32,
    versions: Versions,
    /// Partitions whose bounds are to be queried.
    out_of_range: BTreeMap<Key, BoundsQuery>,
    /// Where their leader's logs end, until it reports where they begin.
    ends: BTreeMap<Key, Result<Offset, ErrorCode>>,
    /// Partitions that wait for the disk.
    flushing: Vec<(Key, Arc<Slot>, oneshot::Receiver<Committed>)>,
    /// Directories whose recovery points are due.
    checkpoint: BTreeSet<usize>,
    /// How often in a row the leader refused a partition.
    rejections: BTreeMap<Key, u32>,
    /// How often in a row the connection failed.
    failures: u32,
    silence: Option<Silence>,
}

impl Fetcher {
    pub(super) fn new(
        table: Arc<ReplicaTable>,
        opts: Arc<FetcherConfig>,
        (broker_epoch, lost): (watch::Receiver<i64>, Arc<LostLeaders>),
        (leader, number): (NodeId, usize),
        address: Option<Address>,
        commands: mpsc::UnboundedReceiver<Command>,
    ) -> Self {
        let kind = if opts.from_source { "mirror" } else { "broker" };
        let client_id = format!("{kind}-{}-fetcher-{number}", table.node_id);
        Self {
            trims: table.tiered.trims().subscribe(),
            table,
            opts,
            broker_epoch,
            lost,
            leader,
            client_id,
            address,
            commands,
            plan: FetchPlan::default(),
            calls: VecDeque::new(),
            correlation_id: 0,
            versions: Versions::default(),
            out_of_range: BTreeMap::new(),
            ends: BTreeMap::new(),
            flushing: Vec::new(),
            checkpoint: BTreeSet::new(),
            rejections: BTreeMap::new(),
            failures: 0,
            silence: None,
        }
    }

    /// Fetches until its commands end.
    pub(super) async fn run(mut self) {
        while let Some(mut peer) = self.connect().await {
            self.lost.found(self.leader);
            let end = self.converse(&mut peer).await;
            drop(peer);
            if matches!(end, End::Net(_)) {
                self.lost.lost(self.leader);
            }
            self.hang_up();
            match end {
                End::Stopped => return,
                End::Moved => self.failures = 0,
                end => self.failed(&end),
            }
        }
    }

    /// Connects once there is something to fetch, a leader, and this broker is registered: a
    /// leader must not take what was fetched without an incarnation for what this one has. `None`
    /// at the end.
    async fn connect(&mut self) -> Option<PeerClient> {
        loop {
            if *self.broker_epoch.borrow_and_update() < 0 {
                let mut epoch = self.broker_epoch.clone();
                tokio::select! {
                    Ok(()) = epoch.changed() => {}
                    reported = self.obey() => {
                        reported?;
                    }
                }
                continue;
            }
            let Some(address) = self.address.clone().filter(|_| !self.plan.is_empty()) else {
                self.obey().await?;
                continue;
            };
            let pause = backoff::before_connecting(self.failures, self.opts.backoff);
            let config = self.opts.peer_config();
            let from_source = self.opts.from_source;
            let mut attempt = pin!(async {
                sleep(pause).await;
                let mut peer = PeerClient::connect(&address.host, address.port, &config).await?;
                let versions = match from_source {
                    true => versions_driver::agree(&mut peer).await?,
                    false => Versions::default(),
                };
                Ok::<_, End>((peer, versions))
            });
            loop {
                tokio::select! {
                    done = &mut attempt => match done {
                        Ok((peer, versions)) => {
                            self.versions = versions;
                            return Some(peer);
                        }
                        Err(e) => {
                            self.failed(&e);
                            break;
                        }
                    },
                    moved = self.obey() => if moved? {
                        self.failures = 0;
                        break;
                    }
                }
            }
        }
    }

    /// Takes the next command and all that came with it. Returns whether the leader's address
    /// changed; `None` at the end. Nothing is lost if it is dropped.
    async fn obey(&mut self) -> Option<bool> {
        let first = self.commands.recv().await?;
        let mut moved = self.apply(first);
        while let Ok(command) = self.commands.try_recv() {
            moved |= self.apply(command);
        }
        Some(moved)
    }

    fn apply(&mut self, command: Command) -> bool {
        match command {
            Command::Add(keys) => {
                for key in keys {
                    self.rejections.remove(&key);
                    self.plan.add(key);
                }
                false
            }
            Command::Remove(keys) => {
                for key in keys {
                    self.forget(key);
                }
                false
            }
            Command::Address(address) => {
                let moved = self.address != address;
                self.address = address;
                moved
            }
        }
    }

    fn forget(&mut self, key: Key) {
        self.rejections.remove(&key);
        self.plan.remove(key);
    }

    async fn converse(&mut self, peer: &mut PeerClient) -> End {
        let mut epoch = self.broker_epoch.clone();
        loop {
            if let Err(end) = self.speak(peer).await {
                return end;
            }
            let delay = self.plan.next_deadline().map(|at| at.since(self.table.clock.now().mono));
            let timeout = Silence::begins_after(&self.opts).filter(|_| self.silence.is_none());
            tokio::select! {
                frame = peer.receive(), if peer.in_flight() > 0 => {
                    let handled = frame.map_err(End::from).and_then(|f| self.hear(&f));
                    if let Err(end) = handled {
                        return end;
                    }
                }
                moved = self.obey() => match moved {
                    Some(false) => {}
                    Some(true) => return End::Moved,
                    None => return End::Stopped,
                },
                // Only a new session notifies the leader of partitions that are idle, too.
                Ok(()) = epoch.changed() => return End::Moved,
                Some(()) = OptionFuture::from(delay.map(sleep)) => {}
                Some(()) = OptionFuture::from(timeout.map(sleep)), if peer.in_flight() > 0 => {
                    // Also while a response trickles in: the last known lag is then too low.
                    self.silence = Some(Silence::of(&self.table.brokers, self.leader));
                }
            }
        }
    }

    /// Sends all requests that may be sent now.
    async fn speak(&mut self, peer: &mut PeerClient) -> Result<(), End> {
        if self.plan.next_deadline().is_some() {
            self.plan.wake_due(self.table.clock.now().mono);
        }
        self.settle().await;
        let requested: Vec<_> = std::mem::take(&mut self.out_of_range).into_values().collect();
        if !requested.is_empty() {
            let replica = self.fetching_replica();
            for bound in [Bound::Latest, Bound::Earliest] {
                let request = bounds_request(&requested, bound, replica);
                self.send(peer, &request, self.versions.list_offsets).await?;
                self.calls.push_back(Call::Bounds(bound, requested.clone()));
            }
        }
        while self.calls.is_empty()
            && let Ok(key) = self.trims.try_recv()
        {
            self.plan.touch(key);
        }
        while self.plan.may_send(self.fetches_in_flight()) {
            if self.plan.changed().len() >= MANY {
                let keys = self.plan.changed().collect();
                load_logs(Arc::clone(&self.table), keys).await;
            }
            let planned = self.next_fetch();
            self.settle().await;
            let Some(planned) = planned else { continue };
            let mut request = fetch_request(&planned, self.fetching_replica(), self.opts.size);
            // Bounds get old during a long poll: retention may pass the new log start each time.
            let awaits_bounds = self.calls.iter().any(|call| matches!(call, Call::Bounds(..)));
            if awaits_bounds || self.plan.needs_prompt_response() {
                request.max_wait_ms = 0;
            }
            self.send(peer, &request, self.versions.fetch).await?;
            self.calls.push_back(Call::Fetch(planned.number));
        }
        Ok(())
    }

    fn fetches_in_flight(&self) -> usize {
        self.calls.iter().filter(|c| matches!(c, Call::Fetch(_))).count()
    }

    fn fetching_replica(&self) -> FetchingReplica {
        if self.opts.from_source {
            return FetchingReplica::CONSUMER;
        }
        FetchingReplica { node_id: self.table.node_id, broker_epoch: *self.broker_epoch.borrow() }
    }

    async fn send<R: Request>(
        &mut self,
        peer: &mut PeerClient,
        request: &R,
        version: i16,
    ) -> Result<(), End> {
        if blocking::is_abandoned() {
            return Err(End::Stopped);
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let id = Some(self.client_id.as_str());
        let frame = encode_request(self.correlation_id, id, request, version)?;
        Ok(peer.send(frame).await?)
    }

    /// The next request. What it finds to be flushed or written down first is noted.
    fn next_fetch(&mut self) -> Option<PlannedFetch> {
        let (table, now) = (Arc::clone(&self.table), self.table.clock.now());
        let (leader, from_source) = (Some(self.leader), self.opts.from_source);
        let (mut unflushed, mut delayed, mut unloaded) = (Vec::new(), Vec::new(), Vec::new());
        let planned = self.plan.next_fetch(&mut |key| {
            let slot = table.by_id(key.0, key.1)?;
            let Ok(mut partition) = slot.lock_for_io() else {
                delayed.push((key, now.mono.after(STALL_PAUSE)));
                return None;
            };
            if partition.fetch_source(from_source) != leader {
                return None;
            }
            if let Some(pause) = table.fetch_pause(key, &partition, now.mono) {
                delayed.push((key, now.mono.after(pause)));
                return None;
            }
            let position = partition.next_fetch(now);
            self.checkpoint.extend(partition.log.checkpoint_due().then(|| slot.dir()));
            if position.is_none() && partition.fetches() {
                match partition.follower_flush() {
                    Some(flushed) => unflushed.push((key, Arc::clone(&slot), flushed)),
                    None => unloaded.push(key),
                }
            }
            position
        });
        for (key, until) in delayed {
            self.plan.delay(key, until);
        }
        for key in unloaded {
            // From the end of all attempts, so that slow ones leave time for the other partitions.
            self.plan.delay(key, table.clock.now().mono.after(LOAD_PAUSE));
        }
        for (key, slot, flushed) in unflushed {
            self.table.flush(&slot);
            self.flushing.push((key, slot, flushed));
        }
        planned
    }

    /// Waits until all that was appended may be reported to the leader, and more be appended.
    async fn settle(&mut self) {
        for (key, slot, flushed) in std::mem::take(&mut self.flushing) {
            // A flush that failed shows when the position is looked at.
            let _ = slot.wait(flushed, None).await;
            self.plan.touch(key);
            self.plan.hurry();
        }
        checkpoint(&self.table, std::mem::take(&mut self.checkpoint)).await;
    }

    fn hear(&mut self, frame: &Bytes) -> Result<(), End> {
        match self.calls.pop_front() {
            Some(Call::Fetch(number)) => {
                let (_, response) = decode_response(frame, self.versions.fetch)?;
                self.hear_fetch(number, response)
            }
            Some(Call::Bounds(bound, requested)) => {
                let (_, response) = decode_response(frame, self.versions.list_offsets)?;
                self.hear_bounds(bound, requested, response);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn hear_fetch(&mut self, number: u64, response: FetchResponse) -> Result<(), End> {
        match self.plan.on_response(number, response.error_code, response.session_id) {
            SessionOutcome::Void => return Ok(()),
            SessionOutcome::NoSession => {
                tracing::debug!(leader = %self.leader, "Session error: {:?}", response.error_code);
                return Ok(());
            }
            SessionOutcome::Rejected(code) => return Err(End::Rejected(code)),
            SessionOutcome::Taken => self.silence = None,
        }
        if std::mem::take(&mut self.failures) > 0 {
            tracing::info!(leader = %self.leader, "Replica fetcher resumed");
        }
        let flushes = wake::together(|| blocking::call(|| self.hear_all(number, &response)));
        self.table.flush_all(flushes);
        Ok(())
    }

    /// Returns the partitions to flush.
    fn hear_all(&mut self, number: u64, response: &FetchResponse) -> Vec<Arc<Slot>> {
        let (mut flushes, now) = (Vec::new(), self.table.clock.now());
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let Some(requested) = self.plan.requested(key, number) else { continue };
                match self.table.by_id(key.0, key.1) {
                    Some(slot) => {
                        self.hear_partition(key, &slot, &requested, data, now, &mut flushes)
                    }
                    None => self.forget(key),
                }
            }
        }
        flushes
    }

    fn hear_partition(
        &mut self,
        key: Key,
        slot: &Arc<Slot>,
        requested: &FetchPosition,
        data: &PartitionData,
        now: Now,
        flushes: &mut Vec<Arc<Slot>>,
    ) {
        let Ok(mut partition) = slot.lock_for_io() else { return self.plan.touch(key) };
        if partition.fetch_source(self.opts.from_source) != Some(self.leader) {
            return self.plan.touch(key);
        }
        let followed = partition.fetched(&fetched(requested, data), now);
        let (flush, lags) = (partition.flush_due(now), partition.begins_to_lag(now));
        if lags {
            self.table.isr.watch(slot);
        }
        let moved = matches!(followed, Followed::Moved { .. });
        let flushed = if moved { partition.follower_flush() } else { None };
        let log_start = partition.log.log_start_offset();
        self.checkpoint.extend(partition.log.checkpoint_due().then(|| slot.dir()));
        // Whether it may be fetched again is checked with each response.
        let lags = self.table.lags_throttled(key, &partition);
        if let Followed::Moved { bytes } = followed {
            self.table.replication.took(bytes);
            self.table.fetch_quotas(key, &partition).for_each(|q| q.record(bytes, now.mono));
        }
        drop(partition);
        if flush || flushed.is_some() {
            flushes.push(Arc::clone(slot));
        }
        self.flushing.extend(flushed.map(|f| (key, Arc::clone(slot), f)));
        if followed == Followed::Same && (lags || log_start != requested.log_start) {
            self.plan.touch(key);
        }
        self.proceed(key, slot, requested.current_leader_epoch, followed);
    }

    /// Does what a partition needs next.
    fn proceed(&mut self, key: Key, slot: &Slot, leader_epoch: LeaderEpoch, followed: Followed) {
        match followed {
            Followed::Stale => self.plan.touch(key),
            Followed::Same => _ = self.rejections.remove(&key),
            Followed::Moved { .. } => {
                self.rejections.remove(&key);
                self.plan.touch(key);
            }
            Followed::QueryBounds => {
                let topic = Arc::clone(&slot.topic);
                self.out_of_range.insert(key, BoundsQuery { key, topic, leader_epoch });
                self.plan.touch(key);
            }
            Followed::BackOff(code) => self.back_off(key, slot, code),
            // Expected for each partition whose leader changes, and there may be a million.
            Followed::Failed(ErrorCode::FencedLeaderEpoch) => self.forget(key),
            Followed::Failed(code) => {
                let leader = self.leader;
                tracing::warn!(
                    partition = %slot.id(), %leader, ?code,
                    "Replica fetcher is waiting for metadata"
                );
                self.forget(key);
            }
        }
    }

    fn back_off(&mut self, key: Key, slot: &Slot, code: ErrorCode) {
        let rejections = self.rejections.entry(key).or_default();
        // A leader that is about to lead, or about to be known, is soon ready.
        let soon = matches!(
            code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::UnknownTopicId
                | ErrorCode::OffsetMovedToTieredStorage
                | ErrorCode::UnknownTopicOrPartition
        );
        let pause =
            if soon { backoff::after(*rejections, self.opts.backoff) } else { self.opts.backoff };
        *rejections = rejections.saturating_add(1);
        let leader = self.leader;
        if soon {
            tracing::debug!(partition = %slot.id(), %leader, ?code, "Replica fetch is delayed");
        } else {
            tracing::warn!(
                partition = %slot.id(), %leader, ?code,
                "Replica fetcher is backing off"
            );
        }
        self.plan.delay(key, self.table.clock.now().mono.after(pause));
    }

    fn hear_bounds(
        &mut self,
        bound: Bound,
        requested: Vec<BoundsQuery>,
        response: ListOffsetsResponse,
    ) {
        let mut offsets = listed_offsets(response);
        for a in requested {
            let reported = offsets.remove(&(a.topic.to_string(), a.key.1));
            let reported = reported.unwrap_or(Err(ErrorCode::UnknownServerError));
            match bound {
                Bound::Latest => _ = self.ends.insert(a.key, reported),
                Bound::Earliest => {
                    let end = self.ends.remove(&a.key);
                    let end = end.unwrap_or(Err(ErrorCode::UnknownServerError));
                    self.bounded(&a, end.and_then(|end| Ok((reported?, end))));
                }
            }
        }
    }

    /// Passes the bounds of its leader's log to a partition.
    fn bounded(&mut self, requested: &BoundsQuery, reported: Result<(Offset, Offset), ErrorCode>) {
        let Some(slot) = self.table.by_id(requested.key.0, requested.key.1) else { return };
        let leader_epoch = requested.leader_epoch;
        let Ok(mut partition) = slot.lock_for_io() else {
            cancel_bounds(&slot);
            return self.plan.touch(requested.key);
        };
        let followed = match reported {
            Ok((start, end)) => {
                let bounds = LeaderBounds { leader_epoch, start, end };
                partition.bounded(bounds, self.table.clock.now())
            }
            Err(code) => partition.bounds_refused(leader_epoch, code),
        };
        self.checkpoint.extend(partition.log.checkpoint_due().then(|| slot.dir()));
        drop(partition);
        self.proceed(requested.key, &slot, leader_epoch, followed);
    }

    /// The connection is closed: requests in flight get no response.
    fn hang_up(&mut self) {
        let mut requested: Vec<_> = std::mem::take(&mut self.out_of_range).into_values().collect();
        for call in std::mem::take(&mut self.calls) {
            if let Call::Bounds(Bound::Earliest, more) = call {
                requested.extend(more);
            }
        }
        self.ends.clear();
        self.plan.disconnected();
        for requested in requested {
            self.bounded(&requested, Err(ErrorCode::NetworkException));
        }
    }

    fn failed(&mut self, end: &End) {
        let leader = self.leader;
        if self.failures == 0 {
            tracing::warn!(%leader, "Error in replica fetcher, retrying: {end}");
        } else {
            tracing::debug!(%leader, "Error in replica fetcher: {end}");
        }
        self.failures = self.failures.saturating_add(1);
        self.silence = self.opts.from_source.then(|| Silence::of(&self.table.brokers, leader));
    }
}
