//! A fetch from its request to its response (`ReplicaManager.fetchMessages`, `DelayedFetch`). `sweep`
//! reads its partitions, and `read_driver` has it wait.

use std::{mem::take, sync::Arc, time::Duration};

use arc_swap::ArcSwap;

use super::{
    read_driver::Seen,
    session::{
        FINAL_EPOCH, FetchContext, INITIAL_EPOCH, NO_SESSION, PartitionFetch, PartitionRead,
        PartitionSummary, ReadOptions, SessionParams,
    },
    sweep::Sweep,
};
use crate::{
    base::{ErrorCode, Mono, NodeId},
    log::Cursor,
    metadata::Image,
    replica::{
        isolation,
        partition::{ApiError, Isolation, Served},
        table::ReplicaTable,
        traffic::Traffic,
    },
};

/// Who fetches.
#[derive(Debug)]
pub enum Reader {
    /// A follower, with its broker epoch (-1: it does not say). One that is `prompt` is notified at
    /// once of what moved without records.
    Follower { replica: NodeId, epoch: i64, prompt: bool },
    /// A client. It may read from followers if it can do so `anywhere`, and with a `rack` is sent to
    /// a replica near to it (KIP-392).
    Consumer { anywhere: bool, rack: Option<String> },
}

/// What a consumer or a follower requests, but for the partitions.
#[derive(Debug)]
pub struct FetchParams {
    /// Who it is.
    pub reader: Reader,
    /// Up to where it sees.
    pub isolation: Isolation,
    /// Its session.
    pub session: SessionParams,
    /// Fewer bytes are not worth a response before the time is over.
    pub bytes_min: usize,
    /// More bytes are not sent, unless a single batch is longer.
    pub bytes_max: usize,
    /// How long it waits.
    pub wait: Duration,
    /// Which topics it may read; `None`: all.
    pub allowed: Option<Allowed>,
}

impl FetchParams {
    fn opts(&self) -> ReadOptions {
        let access = self.allowed.as_ref().map(|allowed| allowed.digest);
        ReadOptions { access, is_committed: self.isolation == Isolation::ReadCommitted }
    }
}

type MayRead = dyn Fn(Option<&str>) -> Result<(), ErrorCode> + Send + Sync;

/// Whether topics may be read, by their names; `None`: a topic by an id that is not known yet.
pub struct Allowed {
    pub(super) may: Box<MayRead>,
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

/// A partition's result.
#[derive(Debug)]
pub(super) struct Done {
    pub(super) result: Result<Served, ApiError>,
    /// Whether it wakes the fetch when there is more, so that nobody needs to look before.
    pub(super) settled: bool,
    /// Whether its records are being downloaded.
    pub(super) awaits_bucket: bool,
    /// Whether its records count against the quota of throttled leaders.
    pub(super) throttled: bool,
    /// Where a consumer's records are counted.
    pub(super) traffic: Option<Arc<Traffic>>,
}

impl From<ApiError> for Done {
    fn from(error: ApiError) -> Self {
        let (settled, awaits_bucket, throttled) = (false, false, false);
        Self { result: Err(error), settled, awaits_bucket, throttled, traffic: None }
    }
}

/// One partition of a fetch.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) look: PartitionRead,
    /// `None` if it is to be read, again or for the first time.
    pub(super) done: Option<Done>,
    /// Whether the metadata did not know it when the request came: being unknown still is no news.
    pub(super) is_unknown: bool,
    pub(super) cursor: Cursor,
}

impl Part {
    pub(super) fn awaits_bucket(&self) -> bool {
        self.done.as_ref().is_some_and(|done| done.awaits_bucket)
    }

    pub(super) fn new(look: PartitionRead) -> Self {
        Self { look, done: None, is_unknown: false, cursor: Cursor::default() }
    }
}

/// A fetch under way.
#[derive(Debug)]
pub struct Fetch {
    pub(in crate::replica) params: FetchParams,
    /// How to build its response.
    pub context: FetchContext,
    /// In read order.
    pub(super) parts: Vec<Part>,
    pub(super) sweep: Sweep,
    pub(super) began: Mono,
    /// Whether there was enough, if only all of it had been in memory.
    pub(super) is_due: bool,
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
        params: FetchParams,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
    ) -> Result<(Self, Seen), ErrorCode> {
        let mut fetch = Self::open(table, params, wanted, forgotten)?;
        loop {
            match fetch.step(table, image) {
                Ok(seen) => return Ok((fetch, seen)),
                Err(_) => std::thread::yield_now(),
            }
        }
    }

    /// As [`Fetch::begin`], without reading.
    pub(crate) fn open(
        table: &ReplicaTable,
        params: FetchParams,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
    ) -> Result<Self, ErrorCode> {
        let (now, entropy) = (table.clock.now(), table.entropy.u64());
        // A query of `replica/succession` does not show that its sender follows this broker.
        let is_query = params.session.epoch == FINAL_EPOCH && params.wait.is_zero();
        if let Reader::Follower { replica, .. } = params.reader
            && !table.brokers.has_lease(now.mono)
            && params.allowed.is_none()
            && !is_query
        {
            isolation::note_fetch(table, replica, now.mono);
        }
        let mut shard = table.sessions.route(params.session, entropy);
        let mut context =
            shard.begin(params.opts(), params.session, wanted, forgotten, now.mono, entropy)?;
        drop(shard);
        let parts = take(&mut context.looks).into_iter().map(Part::new).collect();
        Ok(Self { params, context, parts, sweep: Sweep::first(), began: now.mono, is_due: false })
    }

    /// Notes a request in its session without reading anything, and returns the session's id. A full
    /// request gets no session, as from a throttling Kafka: the client would take it for complete.
    pub(crate) fn skip(
        table: &ReplicaTable,
        params: &FetchParams,
        wanted: Vec<PartitionFetch>,
        forgotten: Vec<PartitionFetch>,
    ) -> Result<i32, ErrorCode> {
        let mut session = params.session;
        if session.epoch == INITIAL_EPOCH {
            session.epoch = FINAL_EPOCH;
        }
        let (now, mut shard) = (table.clock.now().mono, table.sessions.route(session, 0));
        Ok(shard.begin(params.opts(), session, wanted, forgotten, now, 0)?.session_id)
    }

    /// Bytes of records that the response has.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let of = |part: &Part| Some(part.done.as_ref()?.result.as_ref().ok()?.found.len);
        self.parts.iter().filter_map(of).sum()
    }

    fn postpones_high_watermarks(&self, table: &ReplicaTable) -> bool {
        if !matches!(self.params.reader, Reader::Follower { prompt: false, .. }) {
            return false;
        }
        if self.bytes() == 0 {
            self.context.wake_up.release_high_watermarks();
            return false;
        }
        self.context.wake_up.postpone_high_watermarks(table.clock.now().mono)
    }

    /// The results of the partitions that the response includes.
    pub fn done(
        mut self,
        table: &ReplicaTable,
    ) -> impl Iterator<Item = (PartitionFetch, Result<Served, ApiError>)> {
        let (session_id, mut throttled_bytes) = (self.context.session_id, 0_usize);
        let mut sessions = (session_id != NO_SESSION).then(|| table.sessions.of(session_id));
        let is_follower = matches!(self.params.reader, Reader::Follower { .. });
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
            let summary = PartitionSummary {
                must_include: len > 0 || lacks_start || read.is_none_or(Served::sends_away),
                has_records: len > 0,
                settled: *settled,
                high_watermark: read.map_or(-1, |read| read.found.marks.high_watermark),
                log_start_offset,
            };
            let Some(sessions) = &mut sessions else { return true };
            if postpones && summary.settled && !summary.must_include {
                sessions.postpone(&self.context, look);
                return false;
            }
            sessions.should_include(&self.context, look, summary)
        });
        drop(sessions);
        if throttled_bytes > 0 {
            table.quotas.leader.record(throttled_bytes, table.clock.now().mono);
        }
        self.parts.into_iter().filter_map(|part| Some((part.look.fetch, part.done?.result)))
    }
}
