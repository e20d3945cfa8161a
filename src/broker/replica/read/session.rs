//! Fetch sessions (KIP-227): what a client requested last time, so that it may send and receive
//! only differences. A pure state machine; `shards` holds its lock. Rules: `FetchSession.java`,
//! `FetchSessionCacheShard.java`, `FetchManager.java`.
//!
//! Unlike there, a request does not look at every partition of its session: only at those it names,
//! those that notified the session's wake-up, and those that had something to return last time. A
//! session of 100,000 idle partitions costs nothing.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::members::Members;
use crate::{
    base::{ErrorCode, Mono, Offset, PartitionId, Uuid},
    replica::wake_up::WakeUp,
};

/// A session that was idle this long gives way to any newcomer.
pub(super) const EVICTION_IDLE: Duration = Duration::from_secs(120);
/// The session id of a request without a session.
pub(crate) const NO_SESSION: i32 = 0;
/// The epoch of a full request that would like a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a full request that closes its session, or wants none.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// One partition of a fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFetch {
    /// The topic's name; empty if the request names topics by id.
    pub topic: Arc<str>,
    /// The topic's id; zero if the request names topics by name. Neither follows from the other
    /// here: sessions outlive topics, and may be older than what this broker knows of them.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset wanted.
    pub fetch_offset: Offset,
    /// At most so many bytes of it.
    pub max_bytes: i32,
    /// The leader epoch that the client believes in; -1 for none.
    pub current_leader_epoch: i32,
    /// The epoch of the last record a follower has; -1 for none (KIP-595).
    pub last_fetched_epoch: i32,
    /// A follower's log start offset; -1 from a consumer.
    pub log_start_offset: Offset,
}

/// What a response says of a partition, as far as sessions care.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionSummary {
    /// Records, an error, a divergence or a preferred replica: always included.
    pub must_include: bool,
    /// Whether the partition has records, and so goes to the end of the line.
    pub has_records: bool,
    /// Whether there is nothing to look at again before the partition has news.
    pub settled: bool,
    /// The high watermark in the response.
    pub high_watermark: Offset,
    /// The log start offset in the response.
    pub log_start_offset: Offset,
}

/// A partition to look at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRead {
    /// What it names itself by.
    pub id: u64,
    /// What is requested from it.
    pub fetch: PartitionFetch,
}

/// What a partition's response depends on, besides the partition. Idle partitions are read again when
/// it changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ReadOptions {
    /// A digest of the reader and the ACLs; `None` if it may read everything.
    pub(super) access: Option<u64>,
    /// Whether the isolation level is `read_committed`.
    pub(super) is_committed: bool,
}

#[derive(Debug)]
struct Session {
    opts: ReadOptions,
    by_id: bool,
    follower: Option<i64>,
    epoch: i32,
    created: Mono,
    last_used: Mono,
    /// The number of its latest request.
    request: u64,
    members: Members,
    wake_up: Arc<WakeUp>,
}

impl Session {
    fn new(opts: ReadOptions, params: SessionParams, now: Mono) -> Self {
        Self {
            opts,
            by_id: params.by_id,
            follower: params.follower,
            epoch: 1,
            created: now,
            last_used: now,
            request: 0,
            members: Members::default(),
            wake_up: WakeUp::new(),
        }
    }

    fn put(&mut self, fetch: PartitionFetch) {
        self.members.put(fetch, self.by_id, self.follower.is_some(), self.request);
    }

    /// Those of `ids` that are still members are to be looked at.
    fn woken(&mut self, ids: &[u64]) -> Vec<PartitionRead> {
        let mut looks = Vec::with_capacity(ids.len());
        looks.extend(ids.iter().filter_map(|id| self.members.unsettle(*id, self.request).cloned()));
        looks
    }

    /// How the response to `request` is to be built. A session without partitions is over.
    fn context(&mut self, id: i32, incremental: bool, request: u64) -> FetchContext {
        let looks = self.members.looks();
        FetchContext {
            looks_at_all: looks.len() == self.members.len(),
            looks,
            session_id: if self.members.len() == 0 { NO_SESSION } else { id },
            incremental,
            wake_up: Arc::clone(&self.wake_up),
            request,
        }
    }
}

/// How the response to one request is to be built.
#[derive(Debug, Clone)]
pub struct FetchContext {
    /// The partitions to read, in order.
    pub looks: Vec<PartitionRead>,
    /// Whether `looks` has every partition that is fetched, and none is left to wake the fetch.
    pub looks_at_all: bool,
    /// The session id that the response carries; 0 for none.
    pub session_id: i32,
    /// Whether only changed partitions are included.
    pub incremental: bool,
    /// What partitions notify.
    pub wake_up: Arc<WakeUp>,
    /// The number to wait with.
    pub request: u64,
}

/// What a request says of sessions.
#[derive(Debug, Clone, Copy)]
pub struct SessionParams {
    /// The session's id; 0 for none.
    pub id: i32,
    /// The request's number in the session; 0 and -1 are full requests.
    pub epoch: i32,
    /// Whether topics are named by id (Fetch v13 and later).
    pub by_id: bool,
    /// The broker epoch of the fetching follower; followers may push consumers out of the cache.
    pub follower: Option<i64>,
}

/// The sessions of this broker, or a shard of them.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    slots_max: usize,
    /// Its ids leave the first as the remainder of a division by the second.
    shard: (usize, usize),
    sessions: BTreeMap<i32, Session>,
}

impl FetchSessions {
    /// A cache of at most `slots_max` sessions (`max.incremental.fetch.session.cache.slots`).
    #[must_use]
    #[cfg(test)]
    pub(crate) fn new(slots_max: usize) -> Self {
        Self::shard(slots_max, 0, 1)
    }

    pub(super) fn shard(slots_max: usize, number: usize, shards: usize) -> Self {
        Self { slots_max, shard: (number, shards), sessions: BTreeMap::new() }
    }

    pub(super) fn has_room(&self) -> bool {
        self.sessions.len() < self.slots_max
    }

    pub(super) fn close(&mut self, id: i32) {
        if let Some(closed) = self.sessions.remove(&id) {
            // A client that restarts its session does not wait for its last response.
            closed.wake_up.begin_request();
        }
    }

    /// Sessions cached now.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether no session is cached.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Expands a request into the partitions to read. `entropy` gives the id of a new session.
    ///
    /// # Errors
    /// `FetchSessionIdNotFound`, `InvalidFetchSessionEpoch`, `FetchSessionTopicIdError`: errors of
    /// the whole request; the client starts over.
    pub(super) fn begin(
        &mut self,
        opts: ReadOptions,
        params: SessionParams,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
        now: Mono,
        entropy: u64,
    ) -> Result<FetchContext, ErrorCode> {
        if params.epoch != INITIAL_EPOCH && params.epoch != FINAL_EPOCH {
            return self.resume(opts, params, wanted, forgotten, now);
        }
        self.close(params.id);
        let wants = params.epoch == INITIAL_EPOCH && !wanted.is_empty();
        let has_room =
            wants && (self.has_room() || self.evict(params.follower.is_some(), wanted.len(), now));
        if has_room {
            return Ok(self.open(opts, params, wanted, now, entropy));
        }
        let looks = (0..).zip(wanted).map(|(id, fetch)| PartitionRead { id, fetch });
        let looks: Vec<_> = looks.collect();
        let wake_up = WakeUp::new();
        Ok(FetchContext {
            looks_at_all: true,
            looks,
            session_id: NO_SESSION,
            incremental: false,
            request: wake_up.begin_request(),
            wake_up,
        })
    }

    fn resume(
        &mut self,
        opts: ReadOptions,
        params: SessionParams,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
        now: Mono,
    ) -> Result<FetchContext, ErrorCode> {
        let session = self.sessions.get_mut(&params.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != params.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != params.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let request = session.wake_up.begin_request();
        session.request = request;
        // A follower may have registered meanwhile. Partitions without news must hear of that too: its
        // broker epoch decides whether it may be in sync (`Replica.updateFetchStateOrThrow`).
        if (session.follower, session.opts) != (params.follower, opts) {
            (session.follower, session.opts) = (params.follower, opts);
            session.members.unsettle_all(request);
        }
        for fetch in wanted {
            session.put(fetch);
        }
        for fetch in forgotten {
            session.members.forget(&fetch, params.by_id);
        }
        for id in session.wake_up.take() {
            session.members.unsettle(id, request);
        }
        session.epoch = if session.epoch == i32::MAX { 1 } else { session.epoch + 1 };
        session.last_used = now;
        let context = session.context(params.id, true, request);
        if context.session_id == NO_SESSION {
            self.sessions.remove(&params.id);
        }
        Ok(context)
    }

    fn open(
        &mut self,
        opts: ReadOptions,
        params: SessionParams,
        wanted: Vec<PartitionFetch>,
        now: Mono,
        entropy: u64,
    ) -> FetchContext {
        let mut id = i32::try_from(entropy & 0x7fff_ffff).unwrap_or(1).max(1);
        let (number, shards) = self.shard;
        while id.unsigned_abs() as usize % shards != number || self.sessions.contains_key(&id) {
            id = if id == i32::MAX { 1 } else { id + 1 };
        }
        let mut session = Session::new(opts, params, now);
        session.request = session.wake_up.begin_request();
        for fetch in wanted {
            session.put(fetch);
        }
        let context = session.context(id, false, session.request);
        self.sessions.insert(id, session);
        context
    }

    /// Partitions that have news while a request waits, to be looked at again. Those of a fetch without
    /// a session are known to the caller: only their ids count.
    pub(crate) fn woken(&mut self, context: &FetchContext, ids: &[u64]) -> Vec<PartitionRead> {
        let session = self.sessions.get_mut(&context.session_id);
        session.map_or(Vec::new(), |session| session.woken(ids))
    }

    /// Whether the response of `context` includes `look`, whose result is `summary`. Called once
    /// for every partition that was read, when the response is final.
    pub(crate) fn should_include(
        &mut self,
        context: &FetchContext,
        look: &PartitionRead,
        summary: PartitionSummary,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&context.session_id) else { return true };
        session.members.note(look.id, summary, context.request) || !context.incremental
    }

    /// Whether the client of `context` has yet to be sent this high watermark of `look`.
    pub(super) fn lacks(
        &mut self,
        context: &FetchContext,
        look: &PartitionRead,
        mark: Offset,
    ) -> bool {
        let session = self.sessions.get_mut(&context.session_id);
        session.is_some_and(|session| session.members.lacks(look.id, mark))
    }

    /// Instead of [`FetchSessions::should_include`], for a settled partition that a later response will have.
    pub(super) fn postpone(&mut self, context: &FetchContext, look: &PartitionRead) {
        if let Some(session) = self.sessions.get_mut(&context.session_id) {
            session.members.settle(look.id, context.request);
            session.wake_up.note_raised(look.id);
        }
    }

    /// Frees space for a new session of `size` partitions; `false` if no session may be evicted.
    fn evict(&mut self, privileged: bool, size: usize, now: Mono) -> bool {
        let idle = |s: &Session| now.since(s.last_used) > EVICTION_IDLE;
        let old = |s: &Session| now.since(s.created) > EVICTION_IDLE;
        let stale = self.sessions.iter().filter(|(_, s)| idle(s)).min_by_key(|(_, s)| s.last_used);
        let victim = stale.or_else(|| {
            let weaker = |s: &Session| s.follower.is_none() || privileged;
            let outranked = |s: &Session| {
                (privileged && s.follower.is_none()) || (size > s.members.len() && old(s))
            };
            self.sessions
                .iter()
                .filter(|(_, s)| weaker(s) && outranked(s))
                .min_by_key(|(_, s)| (s.follower.is_some(), s.members.len(), s.last_used))
        });
        let Some((&id, _)) = victim else { return false };
        self.sessions.remove(&id);
        true
    }
}
