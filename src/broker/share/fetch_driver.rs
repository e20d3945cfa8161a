//! Share fetches (`DelayedShareFetch`): has the logs of the share partitions of one request read
//! where they have something to acquire, and acquires it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{
    acquire::{Acquire, AcquireMode, Acquired},
    batches::{self, Unread},
    partition::SharePartition,
    session::{PartitionKey, SessionKey},
    settings::ShareSettings,
    table_driver::{Role, SharePartitions, Slot},
};
use crate::{
    base::{ErrorCode, Now, ports::FileSlice},
    replica::{
        partition::{Found, Isolation, Reading},
        read::read_driver::{Pass, Seen, Waits},
        wake_up::WakeUp,
    },
    sched::time_slice,
};

/// Looks at one partition in a row, as long as what was read is for nobody.
const LOOKS_MAX: usize = 16;

/// A request for records.
#[derive(Debug, Clone)]
pub struct ShareFetchParams {
    /// Whose.
    pub session: SessionKey,
    /// From where; those that come first are read first.
    pub partitions: Vec<PartitionKey>,
    /// Fewer bytes are not worth a response before the time is over.
    pub bytes_min: usize,
    /// More bytes are not sent, unless a single batch is longer.
    pub bytes_max: usize,
    /// How many records are wanted at most.
    pub records_max: i32,
    /// How many records an acquired batch should have.
    pub batch_size: i32,
    /// How exactly `records_max` counts.
    pub mode: AcquireMode,
}

/// Records that were acquired, and where they are.
#[derive(Debug, Clone, Default)]
pub struct AcquiredSlice {
    /// Whole batches, in which the records are.
    pub records: Vec<FileSlice>,
    /// The records.
    pub acquired: Vec<Acquired>,
}

impl AcquiredSlice {
    /// How many records.
    fn count(&self) -> i64 {
        self.acquired.iter().map(Acquired::count).sum()
    }

    /// Bytes of the batches.
    fn len(&self) -> usize {
        self.records.iter().map(|s| s.len).sum()
    }
}

#[derive(Debug)]
struct Part {
    key: PartitionKey,
    /// Whether it was reloaded for this request, which is done once.
    reloaded: bool,
    slot: Option<Arc<Slot>>,
    /// Whether so much of what was read is for nobody that the client may as well retry.
    fruitless: bool,
    result: Result<AcquiredSlice, ErrorCode>,
}

impl Part {
    fn has_records(&self) -> bool {
        self.result.as_ref().is_ok_and(|actual| !actual.acquired.is_empty())
    }
}

/// A share fetch under way.
#[derive(Debug)]
pub struct ShareFetch {
    all: SharePartitions,
    params: ShareFetchParams,
    parts: Vec<Part>,
    wake_up: Arc<WakeUp>,
    request: u64,
    /// What has to be in memory before the next look.
    cold: Vec<FileSlice>,
}

impl SharePartitions {
    /// Begins a fetch, and looks for the first time.
    #[must_use]
    pub fn fetch(&self, params: ShareFetchParams) -> (ShareFetch, Seen) {
        let part = |key: &PartitionKey| Part {
            key: *key,
            reloaded: false,
            slot: None,
            fruitless: false,
            result: Ok(AcquiredSlice::default()),
        };
        let wake_up = WakeUp::new();
        let mut fetch = ShareFetch {
            all: self.clone(),
            parts: params.partitions.iter().map(part).collect(),
            request: wake_up.begin_request(),
            wake_up,
            params,
            cold: Vec::new(),
        };
        let seen = fetch.look(Pass::default());
        (fetch, seen)
    }
}

impl ShareFetch {
    /// Looks at the partitions that may have something. Records that were acquired and errors are
    /// a response, once nothing is left on disk that could be read.
    fn look(&mut self, pass: Pass) -> Seen {
        if self.params.records_max <= 0 || self.params.bytes_max == 0 || self.parts.is_empty() {
            return Seen::Enough;
        }
        let settings = self.all.settings_of(&self.params.session.group);
        let now = self.all.inner.clock.now();
        // Without news it is the first look, or one at what was on disk only. Many a little makes
        // enough, and in the end little does.
        let news: BTreeSet<u64> = pass.news.into_iter().collect();
        let all = news.is_empty() || pass.is_last || self.params.bytes_min > 1;
        let mut ready = Vec::new();
        for at in 0..self.parts.len() {
            let may_have = !self.parts[at].has_records() && (all || news.contains(&id(at)));
            if may_have && self.is_ready(at, &settings) {
                ready.push(at);
            }
        }
        // Of an earlier look, which found others on disk only.
        let had = self.parts.iter().filter_map(|p| p.result.as_ref().ok());
        let (mut records, mut bytes) =
            had.fold((0, 0), |(r, b), actual| (r + actual.count(), b + actual.len()));
        let few = !pass.is_last && self.params.bytes_min > 1 && records == 0;
        let reading = Reading {
            from: 0,
            max_bytes: (self.params.bytes_max / ready.len().max(1)).max(1),
            at_least_one: true,
            isolation: match settings.read_committed {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            may_wait: pass.may_wait,
        };
        if few && !self.has_enough(&ready, reading, now) {
            ready.clear();
        }
        for at in ready {
            let left = i64::from(self.params.records_max) - records;
            let Ok(left @ 1..) = i32::try_from(left) else { break };
            let reading = Reading { at_least_one: bytes == 0, ..reading };
            let result = self.acquire(at, reading, left, &settings, now);
            if let Ok(actual) = &result {
                (records, bytes) = (records + actual.count(), bytes + actual.len());
            }
            self.parts[at].result = result;
        }
        let is_complete =
            records > 0 || self.parts.iter().any(|p| p.fruitless || p.result.is_err());
        match std::mem::take(&mut self.cold) {
            cold if !cold.is_empty() => Seen::Cold(cold),
            _ if is_complete => Seen::Enough,
            _ => Seen::Little,
        }
    }

    /// Goes on from what the first look has `seen`, until there is something or `wait` is over.
    pub async fn finish(&mut self, mut seen: Seen, wait: Duration) {
        let (wake_up, request) = (Arc::clone(&self.wake_up), self.request);
        let mut waits = Waits::new(&wake_up, request, wait);
        while let Some(pass) = waits.next_pass(seen).await {
            let keys = || self.parts.iter().map(|part| part.key);
            time_slice::wait_while(|| self.all.inner.replicas.is_any_congested(keys())).await;
            seen = self.look(pass);
        }
    }

    /// What became of each partition.
    pub fn done(self) -> impl Iterator<Item = (PartitionKey, Result<AcquiredSlice, ErrorCode>)> {
        self.parts.into_iter().map(|p| (p.key, p.result))
    }

    /// Whether a partition may have something to acquire. It wakes the fetch from now on if not.
    fn is_ready(&mut self, at: usize, settings: &ShareSettings) -> bool {
        let (wake_up, inner) = (Arc::clone(&self.wake_up), Arc::clone(&self.all.inner));
        let group = Arc::clone(&self.params.session.group);
        let part = &mut self.parts[at];
        loop {
            let found = match part.slot.take() {
                Some(slot) => Ok(slot),
                None => inner.find_or_load(&group, part.key),
            };
            let slot = match found {
                Ok(slot) => slot,
                Err(code) => {
                    part.result = Err(code);
                    return false;
                }
            };
            let mut state = slot.lock();
            let is_verified = !state.is_unverified;
            let ready = match &mut state.role {
                Role::Loading => false,
                Role::Active(p) => is_verified && p.can_acquire(settings),
                Role::Gone(ErrorCode::NotLeaderOrFollower) if !part.reloaded => {
                    part.reloaded = true;
                    continue;
                }
                Role::Gone(code) => {
                    part.result = Err(*code);
                    return false;
                }
            };
            if !ready {
                state.waiting.add(&wake_up, id(at));
            }
            drop(state);
            part.slot = Some(slot);
            return ready;
        }
    }

    /// Whether there are as many bytes to read as are worth a response. All wake the fetch if not.
    fn has_enough(&mut self, ready: &[usize], reading: Reading, now: Now) -> bool {
        let mut available = 0_usize;
        for &at in ready {
            let Some(slot) = self.parts[at].slot.clone() else { continue };
            let mut state = slot.lock();
            let Role::Active(partition) = &mut state.role else { continue };
            let from = partition.next_fetch_offset();
            let reading = Reading { from, at_least_one: available == 0, ..reading };
            match self.read(at, slot.leader_epoch, reading, true, now) {
                Ok(found) if found.marks.has(from) => {
                    available = available.saturating_add(found.available)
                }
                // Let the response report it, or the log start be taken over.
                Ok(_) | Err(_) => return true,
            }
            state.waiting.add(&self.wake_up, id(at));
        }
        available >= self.params.bytes_min
    }

    /// Reads one partition and acquires what is there. It wakes the fetch from now on if there is nothing.
    fn acquire(
        &mut self,
        at: usize,
        mut reading: Reading,
        records_max: i32,
        settings: &ShareSettings,
        now: Now,
    ) -> Result<AcquiredSlice, ErrorCode> {
        let Some(slot) = self.parts[at].slot.clone() else { return Ok(AcquiredSlice::default()) };
        let mut state = slot.lock();
        let (mut actual, mut looks) = (AcquiredSlice::default(), 0);
        while looks < LOOKS_MAX {
            looks += 1;
            let Role::Active(partition) = &mut state.role else { break };
            if !partition.can_acquire(settings) {
                break;
            }
            reading.from = partition.next_fetch_offset();
            let found = self.read(at, slot.leader_epoch, reading, false, now)?;
            if found.len > 0 {
                let may_wait = reading.may_wait;
                actual = self.take(partition, found, may_wait, records_max, settings, now)?;
            } else if !found.marks.has(reading.from) {
                partition.log_starts_at(found.marks.log_start);
            } else {
                break;
            }
            if !actual.acquired.is_empty() || partition.next_fetch_offset() == reading.from {
                looks = 0;
                break;
            }
        }
        let fruitless = looks == LOOKS_MAX;
        if actual.acquired.is_empty() {
            state.waiting.add(&self.wake_up, id(at));
        }
        self.all.inner.settle(&slot, &mut state);
        drop(state);
        self.parts[at].fruitless = fruitless;
        Ok(actual)
    }

    /// What the log has; nothing if the disk would have to be waited for. Where there is nothing it
    /// wakes the fetch when there is something, with `listen` in any case.
    fn read(
        &mut self,
        at: usize,
        leader_epoch: i32,
        reading: Reading,
        listen: bool,
        now: Now,
    ) -> Result<Found, ErrorCode> {
        let (replicas, key) = (&self.all.inner.replicas, self.parts[at].key);
        let wakes = (&self.wake_up, id(at));
        let found = replicas.read_for_share(key, leader_epoch, reading, wakes, listen, now);
        let mut found = found.map_err(|rejection| rejection.code)?;
        self.cold.extend(found.cold.take());
        Ok(found)
    }

    /// Acquires what was found from the next fetch offset on.
    fn take(
        &mut self,
        partition: &mut SharePartition,
        found: Found,
        may_wait: bool,
        records_max: i32,
        settings: &ShareSettings,
        now: Now,
    ) -> Result<AcquiredSlice, ErrorCode> {
        let aborted = found.aborted.unwrap_or_default();
        let fetch_offset = partition.next_fetch_offset();
        // New records are acquired behind those in flight, and at most as many as are requested.
        let (known_to, most) = (partition.next_offset(), i64::from(records_max));
        let mut new_from = None;
        let markers = !aborted.is_empty();
        let batches = batches::headers(&found.slices, may_wait, markers, |batch| {
            if batch.last < known_to {
                return false;
            }
            let from = *new_from.get_or_insert_with(|| batch.base.max(known_to));
            batch.base - from >= most
        });
        let batches = match batches {
            Err(Unread::Cold(slice)) => {
                self.cold.push(slice);
                return Ok(AcquiredSlice::default());
            }
            Err(Unread::Failed(e)) if e.kind() == std::io::ErrorKind::InvalidData => {
                let group = &*self.params.session.group;
                tracing::error!(
                    group,
                    "Failed to read offset {fetch_offset} for a share fetch: {e}"
                );
                return Err(ErrorCode::CorruptMessage);
            }
            batches => batches.map_err(|_| ErrorCode::KafkaStorageError)?,
        };
        let acquired = partition.acquire(
            Acquire {
                member: &self.params.session.member,
                mode: self.params.mode,
                batch_size: self.params.batch_size,
                max_records: records_max,
                fetch_offset,
                batches: &batches,
                aborted: &batches::aborted(&batches, &aborted),
            },
            settings,
            now.mono,
        );
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return Ok(AcquiredSlice::default());
        };
        let (skip, len) = batches::cut(&batches, first.first, last.last);
        Ok(AcquiredSlice { records: batches::part_of(&found.slices, skip, len), acquired })
    }
}

/// What a partition names itself by.
fn id(at: usize) -> u64 {
    u64::try_from(at).unwrap_or(u64::MAX)
}
