//! Reads partitions from given offsets, for the console, the tools and the mirror's checks.
//!
//! The consumer does not fit them: it has no end offsets, cannot hold back one partition for a merge,
//! and continues in a new topic of the same name. Here the caller keeps its positions, and calls
//! [`read`] until they reach its ends. Each call returns whole, verified batches, or the reason why
//! there are none: a quota and tiered storage also cause empty responses, which are not an end.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::{
    ClientError,
    admin::{
        Admin, AdminError,
        partitions::{EARLIEST_LOCAL, PartitionResults, TopicPartition, by_topic},
    },
    base::{ErrorCode, Offset, Uuid},
    fetched::{Part, Wanted},
    record::{
        BatchError, BatchHeader,
        batch::{batches, check_crc},
    },
    wire::api::fetch::{
        AbortedTransaction, FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
    },
};

/// Of all partitions of one leader.
pub const RESPONSE_BYTES_MAX: usize = 16 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a leader may hold a fetch of records that must exist.
const WAIT_MS: i32 = 500;

/// Where a partition is read next.
#[derive(Debug, Clone, Copy)]
pub struct Position {
    pub topic_id: Uuid,
    pub offset: Offset,
    /// The leader epoch of the record before it, by which the leader detects a truncation.
    pub last_epoch: Option<i32>,
}

impl Position {
    pub const fn new(topic_id: Uuid, offset: Offset) -> Self {
        Self { topic_id, offset, last_epoch: None }
    }
}

/// What is read, and how.
#[derive(Debug)]
pub struct Query {
    pub positions: BTreeMap<TopicPartition, Position>,
    /// Whether the isolation is `read_committed`.
    pub is_committed: bool,
    /// For each partition; a larger batch comes whole.
    pub bytes_max: usize,
    /// Whether a local log may have nothing from a position on, as after compaction. The result then
    /// has no batches. Otherwise the read waits for some.
    pub may_be_empty: bool,
    /// How long responses without records are retried.
    pub timeout: Duration,
}

/// One partition of a response.
#[derive(Debug)]
pub struct Reply {
    data: PartitionData,
    throttle: Duration,
}

impl Query {
    /// The request to the leader of `partitions`.
    pub fn request(&self, partitions: &BTreeSet<TopicPartition>) -> FetchRequest {
        let limit = |bytes: usize| i32::try_from(bytes.min(RESPONSE_BYTES_MAX)).unwrap_or(i32::MAX);
        let partition = |(partition, at): (i32, &Position)| FetchPartition {
            partition,
            fetch_offset: at.offset,
            last_fetched_epoch: at.last_epoch.unwrap_or(-1),
            partition_max_bytes: limit(self.bytes_max),
            ..FetchPartition::default()
        };
        let led = self.positions.iter().filter(|(tp, _)| partitions.contains(tp));
        let topics = by_topic(led).into_iter().map(|(name, list)| FetchTopic {
            topic: name.to_owned(),
            topic_id: list.first().map_or(Uuid::ZERO, |(_, at)| at.topic_id),
            partitions: list.into_iter().map(partition).collect(),
        });

        FetchRequest {
            max_wait_ms: if self.may_be_empty { 0 } else { WAIT_MS },
            min_bytes: (!self.may_be_empty).into(),
            max_bytes: limit(self.bytes_max.saturating_mul(partitions.len())),
            isolation_level: self.is_committed.into(),
            topics: topics.collect(),
            ..FetchRequest::default()
        }
    }

    /// The partitions of `response`. A throttled one may have none.
    pub fn replies(&self, response: FetchResponse) -> Vec<(TopicPartition, ErrorCode, Reply)> {
        let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
        let mut replies = Vec::new();
        for topic in response.responses {
            // Old versions have names, new ones ids.
            let requested = self.positions.iter().find(|(tp, at)| match topic.topic.as_str() {
                "" => at.topic_id == topic.topic_id,
                name => tp.topic == name,
            });
            let Some((requested, _)) = requested else { continue };
            for data in topic.partitions {
                let tp = TopicPartition::new(&requested.topic, data.partition_index);
                replies.push((tp, data.error_code, Reply { data, throttle }));
            }
        }
        replies
    }

    pub fn partitions(&self) -> BTreeSet<TopicPartition> {
        self.positions.keys().cloned().collect()
    }
}

impl Reply {
    fn has_records(&self) -> bool {
        self.data.records.bytes().is_some_and(|bytes| !bytes.is_empty())
    }
}

/// The way to the leaders. [`Admin`] follows them until its timeout; a page cannot wait that long.
pub trait Route {
    /// Sends [`Query::request`] to each leader, and returns the [`Query::replies`].
    fn fetch(
        &mut self,
        query: &Query,
    ) -> impl Future<Output = Result<PartitionResults<Reply>, AdminError>> + Send;

    /// The first offsets that are not only in tiered storage.
    fn local_starts(
        &mut self,
        query: &Query,
    ) -> impl Future<Output = Result<PartitionResults<Offset>, AdminError>> + Send;
}

impl Route for Admin {
    async fn fetch(&mut self, query: &Query) -> Result<PartitionResults<Reply>, AdminError> {
        let all = query.partitions();
        let requested = self.call_leaders(&all, |led| query.request(led), |r| query.replies(r));
        let replies = Box::pin(requested).await?;

        // A throttling broker holds the next request back, which would be reported as its silence.
        // `read` itself waits after a response without records.
        let served = replies.values().flatten().filter(|reply| reply.has_records());
        if let Some(throttle) = served.map(|reply| reply.throttle).max().filter(|t| !t.is_zero()) {
            sleep(throttle).await;
        }
        Ok(replies)
    }

    async fn local_starts(
        &mut self,
        query: &Query,
    ) -> Result<PartitionResults<Offset>, AdminError> {
        Box::pin(self.offsets(&query.partitions(), EARLIEST_LOCAL)).await
    }
}

/// The next batches of one partition.
#[derive(Debug)]
pub struct Fetched {
    /// Whole batches with valid checksums.
    pub bytes: Bytes,
    /// The limit of the request.
    pub bytes_max: usize,
    /// Only a `read_committed` fetch has them.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The offset that the response could not go beyond.
    pub visible_end: Offset,
}

impl Fetched {
    fn verify(data: PartitionData, from: Offset, query: &Query) -> Result<Self, Cause> {
        if let end @ 0.. = data.diverging_epoch.end_offset {
            return Err(Cause::Truncated(end));
        }

        let bytes = data.records.bytes().cloned().unwrap_or_default();
        let mut length = 0;
        let mut next = from;
        for batch in batches(&bytes) {
            match batch.and_then(|(header, batch)| check_crc(&header, batch).map(|()| header)) {
                Ok(header) => {
                    length += header.size;
                    next = header.next_offset();
                }
                // A response may end within a batch. A corrupt one fails the read that needs it.
                Err(BatchError::Truncated { .. }) if query.positions.len() > 1 => break,
                Err(_) if next > from => break,
                Err(e) => return Err(Cause::Corrupt(e)),
            }
        }

        let Query { is_committed, bytes_max, .. } = *query;
        Ok(Self {
            bytes: bytes.slice(..if next > from { length } else { 0 }),
            bytes_max,
            aborted: is_committed.then(|| data.aborted_transactions.unwrap_or_default()),
            visible_end: if is_committed { data.last_stable_offset } else { data.high_watermark },
        })
    }

    pub fn batches(&self) -> impl Iterator<Item = (BatchHeader, &[u8])> {
        batches(&self.bytes).map_while(Result::ok)
    }

    /// The records from `from` on, without those that are known to be aborted.
    ///
    /// # Errors
    /// A batch cannot be decompressed.
    pub fn into_part(self, tp: &TopicPartition, from: Offset) -> Result<Part, ClientError> {
        let wanted = Wanted { from, aborted: self.aborted, check_crcs: false };
        Part::read((tp.topic.as_str().into(), tp.partition), &self.bytes, wanted)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Cause {
    #[error(transparent)]
    Failed(#[from] AdminError),
    #[error("it was truncated to offset {0} or below")]
    Truncated(Offset),
    #[error("its records are corrupt: {0}")]
    Corrupt(BatchError),
    #[error("the fetch was throttled")]
    Throttled,
    #[error("tiered storage has not responded in time: try again, or see the broker's log")]
    Tiered,
    #[error("the leader returned no records")]
    Empty,
}

/// Of the first partition that has failed.
#[derive(Debug, thiserror::Error)]
#[error("Failed to read {partition} at offset {offset}: {cause}")]
pub struct ReadError {
    pub partition: TopicPartition,
    pub offset: Offset,
    pub cause: Cause,
}

impl From<ReadError> for AdminError {
    fn from(error: ReadError) -> Self {
        let message = Some(error.to_string());
        let code = match error.cause {
            Cause::Failed(Self::Rejected { code, .. }) => code,
            Cause::Failed(other) => return other,
            Cause::Truncated(_) => ErrorCode::OffsetOutOfRange,
            Cause::Corrupt(_) => ErrorCode::CorruptMessage,
            Cause::Throttled | Cause::Tiered | Cause::Empty => ErrorCode::RequestTimedOut,
        };
        Self::Rejected { code, message }
    }
}

/// The next batches of at least one of the query's partitions.
///
/// # Errors
/// A partition cannot be read, or none has had records within the timeout.
pub async fn read(
    route: &mut impl Route,
    query: &Query,
) -> Result<BTreeMap<TopicPartition, Fetched>, ReadError> {
    let Some(first) = query.positions.keys().next() else { return Ok(BTreeMap::new()) };
    let fail = |tp: &TopicPartition, cause: Cause| ReadError {
        partition: tp.clone(),
        offset: query.positions[tp].offset,
        cause,
    };

    let deadline = Instant::now() + query.timeout;
    loop {
        let mut replies = route.fetch(query).await.map_err(|e| fail(first, e.into()))?;
        let mut all = BTreeMap::new();
        let mut throttle = Duration::ZERO;
        for (tp, at) in &query.positions {
            let Some(reply) = replies.remove(tp) else {
                throttle = throttle.max(RETRY_PAUSE);
                continue;
            };
            let reply = reply.map_err(|e| fail(tp, e.into()))?;
            throttle = throttle.max(reply.throttle);
            let fetched = Fetched::verify(reply.data, at.offset, query);
            all.insert(tp.clone(), fetched.map_err(|cause| fail(tp, cause))?);
        }

        // Beside records, an empty partition only means that the response was full.
        if all.values().any(|fetched| !fetched.bytes.is_empty()) {
            all.retain(|_, fetched| !fetched.bytes.is_empty());
            return Ok(all);
        }

        let cause = if !throttle.is_zero() {
            Cause::Throttled
        } else if query.may_be_empty {
            let starts = route.local_starts(query).await.map_err(|e| fail(first, e.into()))?;
            for (tp, at) in &query.positions {
                match starts.get(tp) {
                    Some(Ok(start)) if *start <= at.offset => {}
                    // Brokers that are too old for this have no tiered storage.
                    Some(Err(e)) if e.code() == Some(ErrorCode::UnsupportedVersion) => {}
                    Some(Err(e)) => return Err(fail(tp, e.clone().into())),
                    Some(Ok(_)) | None => _ = all.remove(tp),
                }
            }
            if !all.is_empty() {
                return Ok(all);
            }
            Cause::Tiered
        } else {
            Cause::Empty
        };

        let pause = throttle.max(RETRY_PAUSE);
        if Instant::now() + pause >= deadline {
            return Err(fail(first, cause));
        }
        sleep(pause).await;
    }
}
