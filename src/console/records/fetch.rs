//! Fetch requests for one partition.

use std::ops::Range;

use super::lane::{Fetched, Lane, Outcome};
use crate::{
    admin::{
        AdminError,
        partitions::{EARLIEST_LOCAL, TopicPartition},
    },
    base::Uuid,
    cluster::{Cluster, Leaders},
    record::Record,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    },
    worker,
};

/// How much one request reads at most; a batch that is larger comes whole.
pub(super) const BYTES_MAX: usize = 1 << 20;
/// Each waits `remote.fetch.max.wait.ms` for the bucket.
const REMOTE_ATTEMPTS: usize = 4;

/// Reads from `offset`, with isolation `read_committed` or not.
pub(super) async fn fetch(
    cluster: &Cluster<'_>,
    leaders: &Leaders,
    tp: &TopicPartition,
    from: (i64, bool),
    bytes_max: usize,
) -> Result<Fetched, String> {
    let &leader = leaders.get(tp).filter(|(id, _)| *id >= 0).ok_or("no leader")?;
    for _ in 0..REMOTE_ATTEMPTS {
        let fetched = fetch_once(cluster, leader, tp, from, bytes_max).await?;
        let is_short = fetched.bytes.is_empty() && from.0 < fetched.visible_end;
        if !is_short || local_start(cluster, leader.0, tp).await? <= from.0 {
            return Ok(fetched);
        }
    }
    Err("tiered storage has not responded in time; reload the page".to_owned())
}

async fn local_start(
    cluster: &Cluster<'_>,
    leader: i32,
    tp: &TopicPartition,
) -> Result<i64, String> {
    let partition = ListOffsetsPartition {
        partition_index: tp.partition,
        timestamp: EARLIEST_LOCAL,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic { name: tp.topic.clone(), partitions: vec![partition] }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let response = cluster.ask(leader, &request).await.map_err(|e| e.to_string())?;
    let part = response.topics.into_iter().flat_map(|t| t.partitions).next().unwrap_or_default();
    AdminError::check(part.error_code, None).map_err(|e| e.to_string())?;
    Ok(part.offset)
}

async fn fetch_once(
    cluster: &Cluster<'_>,
    (leader, topic_id): (i32, Uuid),
    tp: &TopicPartition,
    (offset, is_committed): (i64, bool),
    bytes_max: usize,
) -> Result<Fetched, String> {
    let max_bytes = i32::try_from(bytes_max).unwrap_or(i32::MAX);
    let partition = FetchPartition {
        partition: tp.partition,
        fetch_offset: offset,
        partition_max_bytes: max_bytes,
        ..Default::default()
    };
    let request = FetchRequest {
        max_bytes,
        isolation_level: is_committed.into(),
        topics: vec![FetchTopic { topic: tp.topic.clone(), topic_id, partitions: vec![partition] }],
        ..Default::default()
    };
    let response = cluster.ask(leader, &request).await.map_err(|e| e.to_string())?;
    AdminError::check(response.error_code, None).map_err(|e| e.to_string())?;
    let part = response.responses.into_iter().flat_map(|t| t.partitions).next();
    let part = part.ok_or("the fetch was throttled")?;
    AdminError::check(part.error_code, None).map_err(|e| e.to_string())?;
    let bytes = part.records.bytes().cloned().unwrap_or_default();
    // Otherwise, in the local log, it means that compaction left no record before the visible end.
    if bytes.is_empty() && response.throttle_time_ms > 0 {
        return Err("the fetch was throttled".to_owned());
    }
    Ok(Fetched {
        bytes,
        bytes_max,
        aborted: is_committed.then(|| part.aborted_transactions.unwrap_or_default()),
        visible_end: if is_committed { part.last_stable_offset } else { part.high_watermark },
    })
}

/// The timestamp of the first record in `range`; `None` if it has none.
pub(crate) async fn first_timestamp(
    cluster: &Cluster<'_>,
    leaders: &Leaders,
    tp: &TopicPartition,
    range: Range<i64>,
) -> Result<Option<i64>, String> {
    let mut lane = Lane::new(tp.partition, range, 0, false);
    // The first batches can be transaction markers.
    for bytes_max in [1, 16 << 10, BYTES_MAX] {
        if !lane.needs_fetch() {
            break;
        }
        let fetched = fetch(cluster, leaders, tp, lane.next_fetch(), bytes_max).await?;
        lane = worker::run(move || {
            lane.accept(&fetched, 1);
            lane
        })
        .await?;
    }
    match (lane.queue.front(), lane.failure.or(lane.skipped)) {
        (_, Some(why)) => Err(why),
        (None, None) if !lane.unread.is_empty() => Err("no record was found".to_owned()),
        (first, None) => Ok(first.map(|entry| entry.timestamp)),
    }
}

/// What `read` makes of the record at `offset`, if `read_committed` consumers get it.
pub(crate) async fn with_record<T>(
    cluster: &Cluster<'_>,
    leaders: &Leaders,
    tp: &TopicPartition,
    offset: i64,
    read: impl FnOnce(&Record<'_>) -> T,
) -> Result<T, String> {
    let fetched = fetch(cluster, leaders, tp, (offset, true), 1).await?;
    let mut lane = Lane::new(tp.partition, offset..offset.saturating_add(1), i64::MAX, false);
    let entry = worker::run(move || {
        lane.accept(&fetched, 1);
        lane.queue.pop_front()
    })
    .await?;
    let record = entry
        .as_ref()
        .filter(|entry| entry.outcome == Outcome::Final)
        .and_then(|entry| entry.record());
    Ok(read(&record.ok_or("there is no committed record")?))
}
