//! What a fetch reads of each partition, and when that is enough to answer
//! (`ReplicaManager.fetchMessages`, `DelayedFetch`). `read_driver` has it wait.

use std::{
    mem::take,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use arc_swap::ArcSwap;

use super::{
    read_driver::{Pass, Seen},
    session::{
        FINAL_EPOCH, FetchContext, INITIAL_EPOCH, Look, NO_SESSION, PartitionFetch, SessionAsk,
        Terms, Told,
    },
};
use crate::{
    base::{
        ErrorCode::{self, OffsetOutOfRange, UnknownTopicId, UnknownTopicOrPartition},
        LeaderEpoch, NodeId, Now, PartitionId, Uuid, wake,
    },
    metadata::Image,
    replica::{
        isolation,
        partition::{Found, Isolation, Reading, Refusal, Served, lead::FollowerRead},
        table::{ReplicaTable, TopicRef},
        traffic::Traffic,
        wake_up::WakeUp,
    },
};

/// Who fetches.
#[derive(Debug)]
pub enum Reader {
    /// A follower, with its broker epoch (-1: it does not say). One that is `prompt` is told at
    /// once what moved without records.
    Follower { replica: NodeId, epoch: i64, prompt: bool },
    /// A client. It may read from followers if it can do so `anywhere`, and with a `rack` is sent to
    /// a replica near to it (KIP-392).
    Consumer { anywhere: bool, rack: Option<String> },
}

/// What a consumer or a follower asks for, but for the partitions.
#[derive(Debug)]
pub struct FetchAsk {
    /// Who it is.
    pub reader: Reader,
    /// Up to where it sees.
    pub isolation: Isolation,
    /// Its session.
    pub session: SessionAsk,
    /// Fewer bytes are not worth an answer before the time is over.
    pub bytes_min: usize,
    /// More bytes are not sent, unless a single batch is longer.
    pub bytes_max: usize,
    /// How long it waits.
    pub wait: Duration,
    /// Which topics it may read; `None`: all.
    pub allowed: Option<Allowed>,
}

impl FetchAsk {
    fn terms(&self) -> Terms {
        let access = self.allowed.as_ref().map(|allowed| allowed.digest);
        Terms { access, is_committed: self.isolation == Isolation::ReadCommitted }
    }
}

type MayRead = dyn Fn(Option<&str>) -> Result<(), ErrorCode> + Send + Sync;

/// Whether topics may be read, by their names; `None`: a topic by an id that is not known yet.
pub struct Allowed {
    may: Box<MayRead>,
    digest: u64,
}

impl Allowed {
    /// As `may` says.
    pub fn new(
        may: impl Fn(Option<&str>) -> Result<(), ErrorCode> + Send + Sync + 'static,
    ) -> Self {
        Self { may: Box::new(may), digest: 0 }
    }

    /// Another digest than in a session's last request has its idle partitions authorized again.
    pub(crate) fn with_digest(self, digest: u64) -> Self {
        Self { digest, ..self }
    }
}

impl std::fmt::Debug for Allowed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Allowed")
    }
}

/// What a partition answers.
#[derive(Debug)]
struct Done {
    result: Result<Served, Refusal>,
    /// Whether it wakes the fetch when there is more, so that nobody needs to look before.
    settled: bool,
    /// Whether its records are being downloaded.
    awaits_bucket: bool,
    /// Whether its records count against the quota of throttled leaders.
    throttled: bool,
    /// Where a consumer's records are counted.
    traffic: Option<Arc<Traffic>>,
}

impl From<Refusal> for Done {
    fn from(refusal: Refusal) -> Self {
        let (settled, awaits_bucket, throttled) = (false, false, false);
        Self { result: Err(refusal), settled, awaits_bucket, throttled, traffic: None }
    }
}

/// One partition of a fetch.
#[derive(Debug)]
struct Part {
    look: Look,
    /// `None` if it is to be read, again or for the first time.
    done: Option<Done>,
    /// Whether the metadata did not know it when the request came: being unknown still is no news.
    is_unknown: bool,
}

impl Part {
    fn new(look: Look) -> Self {
        Self { look, done: None, is_unknown: false }
    }
}

/// A fetch under way.
#[derive(Debug)]
pub struct Fetch {
    pub(in crate::replica) ask: FetchAsk,
    /// How it is to be answered.
    pub context: FetchContext,
    /// In the order of their turns.
    parts: Vec<Part>,
    /// Whether nothing was read yet: what the request says of a follower is news.
    is_new: bool,
    /// Whether there was enough, if only all of it had been in memory.
    is_due: bool,
}

impl Fetch {
    /// Begins a fetch of what is `wanted`, and of what its session has but for what is `forgotten`,
    /// and looks for the first time. `image` is the metadata that clients are shown.
    ///
    /// # Errors
    /// As `FetchSessions::begin`.
    pub fn begin(
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
        ask: FetchAsk,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
    ) -> Result<(Self, Seen), ErrorCode> {
        let (now, entropy) = (table.clock.now(), table.entropy.u64());
        if let Reader::Follower { replica, .. } = ask.reader
            && !table.brokers.has_lease(now.mono)
            && ask.allowed.is_none()
        {
            isolation::note_fetch(table, replica, now.mono);
        }
        let mut shard = table.sessions.route(ask.session, entropy);
        let mut context =
            shard.begin_under(ask.terms(), ask.session, wanted, forgotten, now.mono, entropy)?;
        drop(shard);
        let parts = take(&mut context.looks).into_iter().map(Part::new).collect();
        let mut fetch = Self { ask, context, parts, is_new: true, is_due: false };
        // A follower's positions raise high watermarks, which consumers wait for.
        let seen = wake::together(|| fetch.look(table, image, Pass::default(), now));
        Ok((fetch, seen))
    }

    /// Notes a request in its session without reading anything, and returns the session's id. A full
    /// request gets no session, as from a throttling Kafka: the client would take it for complete.
    pub(crate) fn skip(
        table: &ReplicaTable,
        ask: &FetchAsk,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
    ) -> Result<i32, ErrorCode> {
        let mut session = ask.session;
        if session.epoch == INITIAL_EPOCH {
            session.epoch = FINAL_EPOCH;
        }
        let (now, mut shard) = (table.clock.now().mono, table.sessions.route(session, 0));
        Ok(shard.begin_under(ask.terms(), session, wanted, forgotten, now, 0)?.session_id)
    }

    /// Reads what is to be read. The answer need not wait for enough bytes, an error, or another
    /// place to read at. That a consumer's partition is unknown is no such error as long as there
    /// are others to wait for (`KafkaApis.handleFetchRequest` keeps it out of what
    /// `ReplicaManager.fetchMessages` sees), or the client would ask in circles. A follower asks
    /// for it no more for a while.
    pub(in crate::replica) fn look(
        &mut self,
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
        pass: Pass,
        now: Now,
    ) -> Seen {
        if !pass.news.is_empty() {
            self.is_due |= matches!(self.ask.reader, Reader::Follower { prompt: true, .. });
            self.again(table, &pass.news);
        }
        let (is_new, mut parts) = (take(&mut self.is_new), take(&mut self.parts));
        let (mut total, mut available) = (0_usize, 0_usize);
        let (mut at_once, mut cold) = (false, Vec::new());
        // The topic that was authorized last.
        let mut allowed = None;
        for Part { look, done, is_unknown } in &mut parts {
            let look = &*look;
            // Records are read again, lest the answer become too long; the unknown is looked for.
            let found = done.as_ref().and_then(|done| Some(&done.result.as_ref().ok()?.found));
            if *is_unknown || found.is_some_and(|f| f.len > 0 || f.cold.is_some()) {
                *done = None;
            }
            let done = done.get_or_insert_with(|| {
                let room = self.ask.bytes_max.saturating_sub(total);
                let reading = Reading {
                    from: look.fetch.fetch_offset,
                    max_bytes: usize::try_from(look.fetch.max_bytes).unwrap_or(0).min(room),
                    at_least_one: total == 0,
                    isolation: self.ask.isolation,
                    may_wait: pass.may_wait,
                };
                self.check_allowed(&look.fetch, &mut allowed, image)
                    .and_then(|()| self.read(table, image, look, reading, is_new, now))
                    .unwrap_or_else(Done::from)
            });
            match &done.result {
                Ok(read) if !read.sends_away() => {
                    total += read.found.len;
                    available = available.saturating_add(read.found.available);
                    cold.extend(read.found.cold.clone());
                }
                Err(Refusal { code: UnknownTopicId | UnknownTopicOrPartition, .. })
                    if (is_new || *is_unknown) && self.ask.session.follower.is_none() =>
                {
                    *is_unknown = true;
                }
                Ok(_) | Err(_) => at_once = true,
            }
        }
        at_once |= self.context.looks_at_all && parts.iter().all(|part| part.is_unknown);
        // As in Kafka, whatever the request says: tools take an empty response for the log's end.
        let awaits = |part: &Part| part.done.as_ref().is_some_and(|done| done.awaits_bucket);
        if let Some(tier) = table.tiered.tier.get().filter(|_| is_new && total == 0)
            && parts.iter().any(awaits)
        {
            let wait = Duration::from_millis(tier.fetch_wait_ms.load(Ordering::Relaxed));
            self.ask.wait = self.ask.wait.max(wait);
            self.ask.bytes_min = self.ask.bytes_min.max(1);
        }
        self.parts = parts;
        self.is_due |= at_once || available >= self.ask.bytes_min;
        self.is_due = self.is_due || (is_new && self.owes_high_watermark(table));
        if !cold.is_empty() {
            return Seen::Cold(cold);
        }
        if self.is_due || pass.is_last || self.ask.wait.is_zero() {
            return Seen::Enough;
        }
        if is_new && total > 0 {
            // Those that have some wake the fetch from now on, too.
            return self.look(table, image, Pass::default(), now);
        }
        Seen::Little
    }

    /// Whether a follower that serves consumers lacks a high watermark. One that rose by this very
    /// fetch, or since the last, has woken nobody.
    fn owes_high_watermark(&self, table: &ReplicaTable) -> bool {
        let is_prompt = matches!(self.ask.reader, Reader::Follower { prompt: true, .. });
        if !is_prompt || self.context.session_id == NO_SESSION {
            return false;
        }

        let mut sessions = table.sessions.of(self.context.session_id);
        self.parts.iter().any(|Part { look, done, .. }| {
            let read = done.as_ref().and_then(|done| done.result.as_ref().ok());
            read.is_some_and(|r| sessions.lacks(&self.context, look, r.found.marks.high_watermark))
        })
    }

    /// Reads one partition, which wakes the fetch from now on if nothing was found, or if the fetch
    /// waits for more: under the same lock, so that no news is lost in between.
    fn read(
        &self,
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
        Look { id, fetch }: &Look,
        mut reading: Reading,
        is_new: bool,
        now: Now,
    ) -> Result<Done, Refusal> {
        // A session may be older than the topic, or than what this broker knows of it.
        let topic = match self.ask.session.by_id {
            true => TopicRef::Id(fetch.topic_id),
            false => TopicRef::Name(&fetch.topic),
        };
        let slot = table.find(topic, fetch.partition, image)?;
        let mut partition = slot.lock_for_io()?;
        let mut throttled = false;
        let is_consumer = matches!(self.ask.reader, Reader::Consumer { .. });
        let traffic = slot.traffic.as_ref().filter(|_| is_consumer);
        if let Some(traffic) = traffic.filter(|_| is_new) {
            traffic.fetched();
        }
        let failed = |refusal: &Refusal| slot.traffic.iter().for_each(|t| t.fetch_failed(refusal));
        let read = match &self.ask.reader {
            Reader::Follower { replica, epoch, .. } => {
                throttled = partition.is_throttled_leader();
                // One that is in sync always gets something, lest it fall out of the ISR
                // (`ReplicaManager.shouldLeaderThrottle`).
                let in_sync = || partition.leader().is_some_and(|l| l.isr().contains(replica));
                if throttled && !in_sync() && table.quotas.leader.is_exceeded(now.mono) {
                    (reading.max_bytes, reading.at_least_one) = (0, false);
                }
                let read = FollowerRead {
                    replica: *replica,
                    replica_epoch: *epoch,
                    current_leader_epoch: fetch.current_leader_epoch,
                    fetch_offset: fetch.fetch_offset,
                    last_fetched_epoch: fetch.last_fetched_epoch,
                    log_start: fetch.log_start_offset,
                    max_bytes: reading.max_bytes,
                    at_least_one: reading.at_least_one,
                    may_wait: reading.may_wait,
                };
                table
                    .fetch_as_follower(&slot, &mut partition, &read, is_new, now)
                    .inspect_err(failed)?
            }
            Reader::Consumer { anywhere, rack } => {
                match anywhere {
                    true => partition.check_replica(fetch.current_leader_epoch)?,
                    false => partition.check_leader(fetch.current_leader_epoch)?,
                }
                if partition.is_disowned(now.mono) {
                    return Err(ErrorCode::NotLeaderOrFollower.into());
                }
                let nearer = rack.as_deref().and_then(|rack| {
                    let image = image.load();
                    let rack_of = |id| image.brokers().get(id).and_then(|b| b.rack.as_deref());
                    partition.nearest_replica(reading.from, rack, rack_of)
                });
                match nearer {
                    Some(_) => Served {
                        found: Found::nothing(partition.marks(now)?),
                        diverging: None,
                        nearer,
                    },
                    None => partition
                        .serve(reading, fetch.last_fetched_epoch, now)
                        .inspect_err(failed)?,
                }
            }
        };
        let (goes_on, end) = (!read.sends_away(), read.found.marks.end(reading.isolation));
        let settled = goes_on && read.found.len == 0 && reading.from >= end;
        // A download wakes the partition's readers.
        let is_remote = goes_on && partition.is_remote(reading.from);
        if settled || is_remote || (goes_on && !is_new) {
            let listeners = match self.ask.reader {
                Reader::Follower { .. } => &mut partition.followers,
                Reader::Consumer { .. } => &mut partition.readers,
            };
            listeners.add(&self.context.wake_up, *id);
        }
        let traffic = traffic.filter(|_| read.found.len > 0).cloned();
        let awaits_bucket = is_remote && read.found.len == 0;
        Ok(Done { result: Ok(read), settled, awaits_bucket, throttled, traffic })
    }

    /// # Errors
    /// `TopicAuthorizationFailed`, if the topic is there or not; `UnknownTopicId`.
    fn check_allowed<'a>(
        &self,
        fetch: &'a PartitionFetch,
        last: &mut Option<(Uuid, &'a str)>,
        image: &ArcSwap<Image>,
    ) -> Result<(), Refusal> {
        let Some(Allowed { may, .. }) = &self.ask.allowed else { return Ok(()) };
        let topic = Some((fetch.topic_id, &*fetch.topic));
        match self.ask.session.by_id {
            _ if *last == topic => {}
            true => may(image.load().topics().by_id(fetch.topic_id).map(|topic| &*topic.name))?,
            false => may(Some(&fetch.topic))?,
        }
        *last = topic;
        Ok(())
    }

    /// These have news: they are read again, or for the first time.
    fn again(&mut self, table: &ReplicaTable, ids: &[u64]) {
        // Each id, and whether it has its part.
        let mut news: Vec<_> = ids.iter().map(|id| (*id, false)).collect();
        news.sort_unstable_by_key(|(id, _)| *id);
        news.dedup();
        let mut claim = |look: &Look| {
            let found = news.binary_search_by_key(&look.id, |(id, _)| *id);
            found.is_ok_and(|at| !std::mem::replace(&mut news[at].1, true))
        };
        self.parts.iter_mut().filter(|part| claim(&part.look)).for_each(|part| part.done = None);
        if self.context.session_id == NO_SESSION {
            return;
        }
        let woken = table.sessions.of(self.context.session_id).woken(&self.context, ids);
        self.parts.reserve(woken.len());
        self.parts.extend(woken.into_iter().filter(claim).map(Part::new));
    }

    /// Bytes of records that the response has.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let of = |part: &Part| Some(part.done.as_ref()?.result.as_ref().ok()?.found.len);
        self.parts.iter().filter_map(of).sum()
    }

    fn postpones_high_watermarks(&self, table: &ReplicaTable) -> bool {
        if !matches!(self.ask.reader, Reader::Follower { prompt: false, .. }) {
            return false;
        }
        if self.bytes() == 0 {
            self.context.wake_up.release_high_watermarks();
            return false;
        }
        self.context.wake_up.postpone_high_watermarks(table.clock.now().mono)
    }

    /// What the response tells, of the partitions that it tells of.
    pub fn done(
        mut self,
        table: &ReplicaTable,
    ) -> impl Iterator<Item = (PartitionFetch, Result<Served, Refusal>)> {
        let (session_id, mut throttled_bytes) = (self.context.session_id, 0_usize);
        let mut sessions = (session_id != NO_SESSION).then(|| table.sessions.of(session_id));
        let is_follower = matches!(self.ask.reader, Reader::Follower { .. });
        let postpones = self.postpones_high_watermarks(table);
        self.parts.retain(|Part { look, done, .. }| {
            let Some(Done { result, settled, throttled, traffic, .. }) = done else { return false };
            let read = result.as_ref().ok();
            let len = read.map_or(0, |read| read.found.len);
            if *throttled {
                throttled_bytes = throttled_bytes.saturating_add(len);
            }
            if is_follower && len > 0 {
                table.replication.sent(len);
            } else if let Some(traffic) = traffic {
                traffic.sent(len);
            }
            let log_start_offset = read.map_or(-1, |read| read.found.marks.log_start);
            // It may have discarded the response that had it, and cannot join the ISR without it.
            let lacks_start =
                is_follower && (0..log_start_offset).contains(&look.fetch.log_start_offset);
            let told = Told {
                must_tell: len > 0 || lacks_start || read.is_none_or(Served::sends_away),
                has_records: len > 0,
                settled: *settled,
                high_watermark: read.map_or(-1, |read| read.found.marks.high_watermark),
                log_start_offset,
            };
            let Some(sessions) = &mut sessions else { return true };
            if postpones && told.settled && !told.must_tell {
                sessions.postpone(&self.context, look);
                return false;
            }
            sessions.tell(&self.context, look, told)
        });
        drop(sessions);
        if throttled_bytes > 0 {
            table.quotas.leader.record(throttled_bytes, table.clock.now().mono);
        }
        self.parts.into_iter().filter_map(|part| Some((part.look.fetch, part.done?.result)))
    }
}

impl ReplicaTable {
    /// Reads a partition for a share partition that was loaded under `leader_epoch`: of what
    /// happened under another it knows nothing. Outside of the log nothing is found. Where that is
    /// so the fetch is woken when there is something, with `listen` in any case.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, storage errors.
    pub fn read_for_share(
        &self,
        (topic, partition): (Uuid, PartitionId),
        leader_epoch: LeaderEpoch,
        reading: Reading,
        (wake_up, id): (&Arc<WakeUp>, u64),
        listen: bool,
        now: Now,
    ) -> Result<Found, Refusal> {
        let slot = self.by_id(topic, partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut partition = slot.lock_led(leader_epoch)?;
        let found = match partition.read_if(reading, now) {
            Err(refusal) if refusal.code == OffsetOutOfRange => {
                Found::nothing(partition.marks(now)?)
            }
            found => found?,
        };
        if found.cold.is_none() && (listen || found.len == 0) {
            partition.readers.add(wake_up, id);
        }
        Ok(found)
    }
}
