//! Share groups. A partition's leader reports what is in flight, while a member fetches from it. The
//! group's coordinator reports the lag, from the share coordinators' state, so also without members.

use std::{fmt, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};

use super::{
    Detail,
    page::{Page, printable},
    table as t,
};
use crate::{base::PartitionId, server::Broker};

/// Groups whose lag is not known by then are left out: the scrape needs a response.
const TIMEOUT: Duration = Duration::from_secs(2);
const GROUPS_AT_ONCE: usize = 32;

/// A group's lag on one topic: for each partition, in records, if it is known.
#[derive(Debug)]
pub(super) struct Lag {
    group: String,
    topic: String,
    partitions: Vec<(PartitionId, Option<i64>)>,
}

/// The lag of `groups`, which this broker coordinates.
pub(super) async fn lags(broker: &Broker, groups: Vec<Arc<str>>) -> Vec<Lag> {
    let of_group = |group: Arc<str>| async move {
        let topics = broker.share_group_lag(&group).await.into_iter();
        let group = printable(&group).into_owned();
        let lag = |(topic, partitions)| Lag { group: group.clone(), topic, partitions };
        topics.map(lag).collect::<Vec<_>>()
    };
    let lags = stream::iter(groups).map(of_group).buffer_unordered(GROUPS_AT_ONCE);
    lags.take_until(tokio::time::sleep(TIMEOUT)).concat().await
}

pub(super) fn write(
    broker: &Broker,
    lags: &[Lag],
    detail: Detail,
    page: &mut Page<'_>,
) -> fmt::Result {
    let sessions = broker.share.sessions();
    let (count, partitions) = (sessions.len(), sessions.partition_count());
    drop(sessions);
    page.one(&t::SHARE_SESSIONS, Some(count))?;
    page.one(&t::SHARE_SESSION_PARTITIONS, Some(partitions))?;
    let acknowledged = broker.share.acknowledgements();
    page.each(&t::SHARE_ACKNOWLEDGED, acknowledged.map(|(kind, n)| ([("ackType", kind)], n)))?;
    let sums = lags.iter().filter_map(|lag| {
        let sum: Option<i64> = lag.partitions.iter().map(|(_, records)| *records).sum();
        Some(([("group", &*lag.group), ("topic", &*lag.topic)], sum?))
    });
    page.each(&t::SHARE_TOPIC_LAG, sums)?;
    if detail < Detail::Partition {
        return Ok(());
    }
    let labels = |group: &str, topic: &str, partition: PartitionId| {
        ([("group", group.to_owned()), ("topic", topic.to_owned())], [("partition", partition)])
    };
    let each = lags.iter().flat_map(|lag| lag.partitions.iter().map(move |p| (lag, *p)));
    let known = each.filter_map(|(lag, (p, n))| Some((labels(&lag.group, &lag.topic, p), n?)));
    page.each(&t::SHARE_LAG, known)?;
    let image = broker.image();
    let loaded = broker.share.partition_stats().into_iter().filter_map(|stats| {
        let topic = &image.topics().by_id(stats.key.topic)?.name;
        Some((labels(&printable(&stats.key.group), topic, stats.key.partition), stats))
    });
    let loaded: Vec<_> = loaded.collect();
    page.each(&t::SHARE_IN_FLIGHT, loaded.iter().map(|(l, s)| (l.clone(), s.in_flight_records)))?;
    page.each(&t::SHARE_BATCHES, loaded.iter().map(|(l, s)| (l.clone(), s.in_flight_batches)))?;
    page.each(&t::SHARE_LOCK_TIMEOUTS, loaded.iter().map(|(l, s)| (l.clone(), s.lock_timeouts)))
}
