//! Reads one partition, over the connections of a page.

use std::{ops::Range, time::Duration};

use vltava_client::range::{self, Fetched, Position, Query, Reply, Route};

use super::lane::{Entry, Lane, Outcome};
use crate::{
    admin::{
        AdminError,
        partitions::{EARLIEST_LOCAL, PartitionResults, TopicPartition},
    },
    cluster::{Cluster, Leaders},
    worker,
};

/// How much one request reads at most; a batch that is larger comes whole.
pub(super) const BYTES_MAX: usize = 1 << 20;
/// For records that a quota or tiered storage delays.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The leader that the page knows. Its failure becomes a warning, and is not retried.
struct Leader<'a> {
    cluster: &'a Cluster<'a>,
    id: i32,
}

impl Route for Leader<'_> {
    async fn fetch(&mut self, query: &Query) -> Result<PartitionResults<Reply>, AdminError> {
        let response = self.cluster.call(self.id, &query.request(&query.partitions())).await?;
        AdminError::check(response.error_code, None)?;
        let check = |(tp, code, reply)| (tp, AdminError::check(code, None).map(|()| reply));
        Ok(query.replies(response).into_iter().map(check).collect())
    }

    async fn local_starts(&mut self, query: &Query) -> Result<PartitionResults<i64>, AdminError> {
        let led: Leaders =
            query.positions.iter().map(|(tp, at)| (tp.clone(), (self.id, at.topic_id))).collect();
        let starts = Box::pin(self.cluster.offsets(&led, EARLIEST_LOCAL)).await;
        Ok(starts.into_iter().map(|(tp, start)| (tp, Ok(start))).collect())
    }
}

/// Reads from `offset`, with isolation `read_committed` or not.
pub(super) async fn fetch(
    cluster: &Cluster<'_>,
    leaders: &Leaders,
    tp: &TopicPartition,
    (offset, is_committed): (i64, bool),
    bytes_max: usize,
) -> Result<Fetched, String> {
    let &(id, topic_id) = leaders.get(tp).filter(|(id, _)| *id >= 0).ok_or("no leader")?;
    let query = Query {
        positions: [(tp.clone(), Position::new(topic_id, offset))].into(),
        is_committed,
        bytes_max,
        may_be_empty: true,
        timeout: READ_TIMEOUT,
    };
    let read = range::read(&mut Leader { cluster, id }, &query).await;
    Ok(read.map_err(|e| e.cause.to_string())?.remove(tp).ok_or("the leader returned nothing")?)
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

/// The record at `offset`, if `read_committed` consumers get it.
pub(crate) async fn entry_at(
    cluster: &Cluster<'_>,
    leaders: &Leaders,
    tp: &TopicPartition,
    offset: i64,
) -> Result<Entry, String> {
    let fetched = fetch(cluster, leaders, tp, (offset, true), 1).await?;
    let mut lane = Lane::new(tp.partition, offset..offset.saturating_add(1), i64::MAX, false);
    let entry = worker::run(move || {
        lane.accept(&fetched, 1);
        lane.queue.pop_front()
    })
    .await?;
    Ok(entry
        .filter(|entry| entry.outcome == Outcome::Final)
        .ok_or("there is no committed record")?)
}
