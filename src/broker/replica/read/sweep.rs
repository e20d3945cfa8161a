//! One pass of a fetch over its partitions, in steps of bounded work. No lock is held between steps.

use std::{
    mem::take,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use arc_swap::ArcSwap;

use super::{
    fetch::{Allowed, Done, Fetch, Part, Reader},
    read_driver::{Pass, Seen},
    session::{NO_SESSION, PartitionFetch, PartitionRead},
};
use crate::{
    base::{
        ErrorCode::{self, OffsetOutOfRange, UnknownTopicId, UnknownTopicOrPartition},
        LeaderEpoch, Now, PartitionId, Uuid,
        ports::FileSlice,
        wake,
    },
    log::Cursor,
    metadata::Image,
    replica::{
        partition::{ApiError, Found, Reading, Served, lead::FollowerRead},
        table::{ReplicaTable, Slot, TopicRef},
        wake_up::WakeUp,
    },
};

/// What one step verifies: under half a millisecond with the smallest batches.
const STEP_BYTES: usize = 256 << 10;
/// What a partition counts for besides its records.
const PARTITION_BYTES: usize = 1 << 10;
/// A share fetch reads under its share partition's lock, so it takes no more than this of each.
const SHARE_BYTES: usize = 1 << 20;

/// Reading may take so much longer than a fetch's wait. Many large fetches that share a slow broker
/// equally would otherwise all reach their clients' timeout, and none would get a response.
const READING_MAX: Duration = Duration::from_secs(2);

/// How far a pass is.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// Whether it is the first: what the request says of a follower is news.
    is_new: bool,
    may_wait: bool,
    is_last: bool,
    /// The index of the next part. The fields below sum up those before it.
    next: usize,
    total: usize,
    available: usize,
    at_once: bool,
    cold: Vec<FileSlice>,
}

impl Sweep {
    pub(super) fn first() -> Self {
        Self { is_new: true, ..Self::default() }
    }

    /// The response need not wait after an error, or for another place to read at. That a
    /// consumer's partition is unknown is no such error as long as there are others to wait for
    /// (`KafkaApis.handleFetchRequest` keeps it out of what `ReplicaManager.fetchMessages` sees),
    /// or the client would retry in a loop. A follower stops fetching it for a while.
    fn count(&mut self, done: &Done, is_unknown: &mut bool, is_consumer: bool) {
        self.next += 1;
        match &done.result {
            Ok(read) if !read.sends_away() => {
                self.total += read.found.len;
                self.available = self.available.saturating_add(read.found.available);
                self.cold.extend(read.found.cold.clone());
            }
            Err(ApiError { code: UnknownTopicId | UnknownTopicOrPartition, .. })
                if (self.is_new || *is_unknown) && is_consumer =>
            {
                *is_unknown = true;
            }
            Ok(_) | Err(_) => self.at_once = true,
        }
    }
}

/// Why a pass needs another step.
#[derive(Debug)]
pub(crate) enum Unfinished {
    /// The step has done its share.
    Paused,
    /// The next partition cannot be locked without a long wait.
    Congested(Arc<Slot>),
}

impl Fetch {
    /// Begins another pass.
    pub(super) fn restart(&mut self, table: &ReplicaTable, pass: &Pass) {
        if !pass.news.is_empty() {
            self.is_due |= matches!(self.params.reader, Reader::Follower { prompt: true, .. });
            self.again(table, &pass.news);
        }
        self.sweep = Sweep { may_wait: pass.may_wait, is_last: pass.is_last, ..Sweep::default() };
    }

    /// Whether it has nothing to respond with, and some of its records are in tiered storage.
    pub(super) fn only_awaits_bucket(&self) -> bool {
        !self.is_due && self.parts.iter().any(Part::awaits_bucket) && self.bytes() == 0
    }

    /// Has the next pass try those again.
    pub(super) fn retry_bucket(&mut self) {
        self.parts.iter_mut().filter(|part| part.awaits_bucket()).for_each(|part| part.done = None);
    }

    /// Whether it should respond with what it has.
    fn is_overdue(&self, now: Now) -> bool {
        now.mono.since(self.began) > self.params.wait + READING_MAX
    }

    /// Continues the pass.
    pub(crate) fn step(
        &mut self,
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
    ) -> Result<Seen, Unfinished> {
        let now = table.clock.now();
        let mut parts = take(&mut self.parts);
        // A follower's positions raise high watermarks, which consumers wait for.
        let read = wake::together(|| self.read_parts(&mut parts, table, image, now));
        self.parts = parts;

        read?;
        self.conclude(table, now).ok_or(Unfinished::Paused)
    }

    fn read_parts(
        &mut self,
        parts: &mut [Part],
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
        now: Now,
    ) -> Result<(), Unfinished> {
        let is_consumer = self.params.session.follower.is_none();
        let mut allowance = STEP_BYTES;
        // The topic that was authorized last.
        let mut allowed = None;

        for Part { look, done, is_unknown, cursor } in parts.iter_mut().skip(self.sweep.next) {
            // Records are read again, lest the response become too long; the unknown is looked for.
            let found = done.as_ref().and_then(|done| Some(&done.result.as_ref().ok()?.found));
            if *is_unknown || found.is_some_and(|f| f.len > 0 || f.cold.is_some()) {
                *done = None;
            }
            if let Some(done) = done {
                self.sweep.count(done, is_unknown, is_consumer);
                continue;
            }

            cursor.shares = is_consumer;
            cursor.allowance =
                Some(allowance.checked_sub(PARTITION_BYTES).ok_or(Unfinished::Paused)?);
            let slot = self
                .check_allowed(&look.fetch, &mut allowed, image)
                .and_then(|()| self.find(&look.fetch, table, image));
            let read = match slot {
                // Followers are few, and must not wait behind clients.
                Ok(slot) if is_consumer && slot.is_congested() => {
                    return Err(Unfinished::Congested(slot));
                }
                Ok(slot) => self.read(table, image, &slot, look, cursor, now),
                Err(rejection) => Err(rejection),
            };
            allowance = cursor.allowance.unwrap_or(0);

            if take(&mut cursor.is_cut) && read.is_ok() {
                return Err(Unfinished::Paused);
            }
            self.sweep.count(done.insert(read.unwrap_or_else(Done::from)), is_unknown, is_consumer);
        }
        Ok(())
    }

    /// Ends the pass; `None` if it has begun another.
    fn conclude(&mut self, table: &ReplicaTable, now: Now) -> Option<Seen> {
        let Sweep { is_new, is_last, total, available, at_once, cold, .. } = take(&mut self.sweep);

        // As in Kafka, whatever the request says: tools take an empty response for the log's end.

        if let Some(tier) = table.tiered.tier.get().filter(|_| is_new && total == 0)
            && self.parts.iter().any(Part::awaits_bucket)
        {
            let wait = Duration::from_millis(tier.fetch_wait_ms.load(Ordering::Relaxed));
            self.params.wait = self.params.wait.max(wait);
            self.params.bytes_min = self.params.bytes_min.max(1);
        }

        self.is_due |= at_once || available >= self.params.bytes_min;
        self.is_due |= self.context.looks_at_all && self.parts.iter().all(|part| part.is_unknown);
        self.is_due = self.is_due || (is_new && self.owes_high_watermark(table));

        if total > 0 && self.is_overdue(now) {
            return Some(Seen::Enough);
        }
        if !cold.is_empty() {
            return Some(Seen::Cold(cold));
        }
        if self.is_due || is_last || self.params.wait.is_zero() {
            return Some(Seen::Enough);
        }
        // In a second pass, those that have some begin to wake the fetch, too.
        (!is_new || total == 0).then_some(Seen::Little)
    }

    /// A session may be older than the topic, or than what this broker knows of it.
    fn find(
        &self,
        fetch: &PartitionFetch,
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
    ) -> Result<Arc<Slot>, ApiError> {
        let topic = match self.params.session.by_id {
            true => TopicRef::Id(fetch.topic_id),
            false => TopicRef::Name(&fetch.topic),
        };
        Ok(table.find(topic, fetch.partition, image)?)
    }

    /// Whether a follower that serves consumers lacks a high watermark. One that rose by this very
    /// fetch, or since the last, has woken nobody.
    fn owes_high_watermark(&self, table: &ReplicaTable) -> bool {
        let is_prompt = matches!(self.params.reader, Reader::Follower { prompt: true, .. });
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
        slot: &Arc<Slot>,
        PartitionRead { id, fetch }: &PartitionRead,
        cursor: &mut Cursor,
        now: Now,
    ) -> Result<Done, ApiError> {
        let Sweep { is_new, may_wait, total, .. } = self.sweep;
        let is_first_read = is_new && cursor.bytes() == 0;
        let mut room = self.params.bytes_max.saturating_sub(total);
        if self.is_overdue(now) && total + cursor.bytes() > 0 {
            room = room.min(cursor.bytes());
        }
        let mut reading = Reading {
            from: fetch.fetch_offset,
            max_bytes: usize::try_from(fetch.max_bytes).unwrap_or(0).min(room),
            at_least_one: total == 0,
            isolation: self.params.isolation,
            may_wait,
        };

        let mut partition = slot.lock_for_io()?;
        let mut throttled = false;
        let is_consumer = matches!(self.params.reader, Reader::Consumer { .. });
        let traffic = slot.traffic.as_ref().filter(|_| is_consumer);
        if let Some(traffic) = traffic.filter(|_| is_first_read) {
            traffic.fetched();
        }
        let failed =
            |rejection: &ApiError| slot.traffic.iter().for_each(|t| t.fetch_failed(rejection));
        let read = match &self.params.reader {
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
                let served = partition.serve_follower(&read, cursor, now).inspect_err(failed)?;
                match is_first_read {
                    true => table.note_fetch(slot, &mut partition, &read, served, now)?,
                    false => served,
                }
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
                        .serve(reading, fetch.last_fetched_epoch, cursor, now)
                        .inspect_err(failed)?,
                }
            }
        };
        let (goes_on, end) = (!read.sends_away(), read.found.marks.end(reading.isolation));
        let settled = goes_on && read.found.len == 0 && reading.from >= end;
        // A download wakes the partition's readers.
        let is_remote = goes_on && partition.is_remote(reading.from);
        if settled || is_remote || (goes_on && !is_new) {
            let listeners = match self.params.reader {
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
    ) -> Result<(), ApiError> {
        let Some(Allowed { may, .. }) = &self.params.allowed else { return Ok(()) };
        let topic = Some((fetch.topic_id, &*fetch.topic));
        match self.params.session.by_id {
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
        let mut claim = |look: &PartitionRead| {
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
}

impl ReplicaTable {
    /// Reads a partition for a share partition that was loaded under `leader_epoch`: of what
    /// happened under another it knows nothing. Outside of the log nothing is found. Where that is
    /// so the fetch is woken when there is something, with `listen` in any case.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, storage errors.
    pub(crate) fn read_for_share(
        &self,
        (topic, partition): (Uuid, PartitionId),
        leader_epoch: LeaderEpoch,
        reading: Reading,
        (wake_up, id): (&Arc<WakeUp>, u64),
        listen: bool,
        now: Now,
    ) -> Result<Found, ApiError> {
        let slot = self.by_id(topic, partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut partition = slot.lock_led(leader_epoch)?;
        partition.check_leader(-1)?;
        let found = match partition.read_on(reading, &mut Cursor::with_allowance(SHARE_BYTES), now)
        {
            Err(rejection) if rejection.code == OffsetOutOfRange => {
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
