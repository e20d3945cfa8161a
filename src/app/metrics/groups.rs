//! Groups that this broker coordinates, and how far they are behind. The coordinator knows what they have
//! committed; partition leaders are queried for end offsets and the next record's age: one
//! request each for the ends, and one more for what is not read yet. Only a scrape queries.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use super::{
    Detail,
    page::{Page, printable},
    table as t,
};
use crate::{
    base::{Offset, PartitionId},
    coordinator::GroupStatus,
    server::{
        Broker,
        end_offsets::{self, Ends, Name, Unread},
    },
};

/// A leader that has not responded by then is left out: the scrape needs a response, too.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A group and its lag.
#[derive(Debug)]
pub(super) struct Group {
    /// Its id, fit to be shown.
    name: String,
    status: GroupStatus,
    lags: Vec<Lag>,
}

/// What a group has yet to read of a partition.
#[derive(Debug, Clone, PartialEq)]
struct Lag {
    topic: Arc<str>,
    partition: PartitionId,
    /// `None` before the first commit.
    committed: Option<Offset>,
    /// `None` if the leader did not say.
    records: Option<i64>,
    /// `None` if the leader did not say, or the next record has no timestamp.
    seconds: Option<f64>,
}

/// `groups`, which this broker coordinates, with their lag.
pub(super) async fn status(broker: &Broker, groups: Vec<GroupStatus>) -> Vec<Group> {
    let image = broker.image();
    // What was committed to a topic that is gone says nothing of one that is there.
    let known = |topic: &str, partition| {
        image.topics().by_name(topic).is_some_and(|t| t.partition(partition).is_some())
    };
    let committed = |group: &GroupStatus| -> Vec<(Name, Offset)> {
        let all = group.committed().filter(|(topic, partition, _)| known(topic, *partition));
        all.map(|(topic, partition, at)| ((Arc::clone(topic), partition), at)).collect()
    };
    // Without a commit, all of a partition counts as unread.
    let uncommitted: Vec<_> = groups.iter().map(|g| g.uncommitted(&image)).collect();
    let names: BTreeSet<Name> = uncommitted.iter().flatten().cloned().collect();
    let starts = end_offsets::earliest(broker, names.into_iter().collect(), TIMEOUT).await;
    let start = |name: &Name| Some((name.clone(), (*starts.get(name)?).ok()?));
    let groups: Vec<(Vec<_>, _)> = groups
        .into_iter()
        .zip(&uncommitted)
        .map(|(g, more)| {
            (committed(&g).into_iter().chain(more.iter().filter_map(start)).collect(), g)
        })
        .collect();
    let names: BTreeSet<Name> =
        groups.iter().flat_map(|(read, _)| read).map(|(name, _)| name.clone()).collect();
    let ends = end_offsets::latest(broker, names.into_iter().collect(), TIMEOUT).await;
    let behind = |(name, at): &&(Name, Offset)| matches!(ends.get(name), Some(Ok(end)) if end > at);
    let behind = groups.iter().flat_map(|(read, _)| read).filter(behind).cloned().collect();
    let unread = end_offsets::unread(broker, behind, TIMEOUT).await;
    let now_ms = broker.clock.now().wall_ms;
    let groups = groups.into_iter().zip(uncommitted).map(|((read, status), uncommitted)| {
        let mut lags: BTreeMap<_, _> = read
            .into_iter()
            .map(|read| (read.0.clone(), lag(read, &ends, &unread, now_ms)))
            .collect();
        for name in uncommitted {
            let unknown = Lag {
                topic: Arc::clone(&name.0),
                partition: name.1,
                committed: None,
                records: None,
                seconds: None,
            };
            lags.entry(name).or_insert(unknown).committed = None;
        }
        Group {
            name: printable(&status.group).into_owned(),
            lags: lags.into_values().collect(),
            status,
        }
    });
    groups.collect()
}

fn lag(
    read: (Name, Offset),
    ends: &BTreeMap<Name, Ends>,
    unread: &BTreeMap<(Name, Offset), Unread>,
    now_ms: i64,
) -> Lag {
    let (records, seconds) = match (ends.get(&read.0), unread.get(&read)) {
        (Some(Ok(end)), _) if *end <= read.1 => (Some(0), Some(0.0)),
        // Markers and what was aborted may follow still, but no record that it will see.
        (_, Some(Unread { next_ms: None, .. })) => (Some(0), Some(0.0)),
        (_, Some(Unread { next_ms: Some(ms), last_stable })) => {
            let waits = (*ms >= 0).then(|| (now_ms - ms).max(0) as f64 / 1000.0);
            (Some((last_stable - read.1).max(0)), waits)
        }
        _ => (None, None),
    };
    let ((topic, partition), committed) = read;
    Lag { topic, partition, committed: Some(committed), records, seconds }
}

pub(super) fn write(groups: &[Group], detail: Detail, page: &mut Page<'_>) -> fmt::Result {
    let name = |g: &'_ Group| ("consumergroup", g.name.clone());
    page.each(&t::MEMBERS, groups.iter().map(|g| ([name(g)], g.status.members)))?;
    let state = groups.iter().map(|g| {
        let (state, kind) = (g.status.state, g.status.group_type);
        (([name(g)], [("state", state), ("type", kind)]), 1)
    });
    page.each(&t::GROUP_STATE, state)?;
    let why = groups.iter().flat_map(|g| {
        let reasons = g.status.rebalances.iter();
        reasons.map(move |(why, n)| (([name(g)], [("reason", *why)]), *n))
    });
    page.each(&t::REBALANCES, why)?;
    write_topics(groups, page)?;
    if detail < Detail::Partition {
        return Ok(());
    }
    let labels = |g: &Group, lag: &Lag| {
        let topic = [("consumergroup", g.name.clone()), ("topic", lag.topic.to_string())];
        (topic, [("partition", lag.partition)])
    };
    let lags = || groups.iter().flat_map(|g| g.lags.iter().map(move |lag| (g, lag)));
    page.each(&t::COMMITTED, lags().filter_map(|(g, lag)| Some((labels(g, lag), lag.committed?))))?;
    page.each(&t::LAG, lags().filter_map(|(g, lag)| Some((labels(g, lag), lag.records?))))?;
    page.each(&t::LAG_SECONDS, lags().filter_map(|(g, lag)| Some((labels(g, lag), lag.seconds?))))
}

/// Of each topic that a group reads, as far as all of its partitions are known.
fn write_topics(groups: &[Group], page: &mut Page<'_>) -> fmt::Result {
    let (mut records, mut seconds) = (Vec::new(), Vec::new());
    for group in groups {
        for topic in group.lags.chunk_by(|a, b| a.topic == b.topic) {
            let Some(first) = topic.first() else { continue };
            let labels = [("consumergroup", &*group.name), ("topic", &*first.topic)];
            let sum: Option<i64> = topic.iter().map(|lag| lag.records).sum();
            records.extend(sum.map(|sum| (labels, sum)));
            let all: Option<Vec<f64>> = topic.iter().map(|lag| lag.seconds).collect();
            let longest = all.and_then(|all| all.into_iter().reduce(f64::max));
            seconds.extend(longest.map(|longest| (labels, longest)));
        }
    }
    page.each(&t::TOPIC_LAG, records)?;
    page.each(&t::TOPIC_LAG_SECONDS, seconds)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ErrorCode;

    /// Records and seconds of a group that has read up to 10, at second 100.
    fn behind(end: Ends, unread: Option<Unread>) -> (Option<i64>, Option<f64>) {
        let read: (Name, Offset) = (("t".into(), 0), 10);
        let ends = BTreeMap::from([(read.0.clone(), end)]);
        let unread = unread.map(|unread| (read.clone(), unread)).into_iter().collect();
        let lag = lag(read, &ends, &unread, 100_000);
        (lag.records, lag.seconds)
    }

    #[test]
    fn the_lag_is_what_a_group_will_read() {
        let unread = |next_ms, last_stable| Some(Unread { next_ms, last_stable });
        assert_eq!(behind(Ok(10), None), (Some(0), Some(0.0)));
        assert_eq!(behind(Ok(15), unread(Some(40_000), 15)), (Some(5), Some(60.0)));
        assert_eq!(behind(Ok(15), unread(Some(40_000), 12)), (Some(2), Some(60.0)), "stable only");
        assert_eq!(behind(Ok(11), unread(None, 11)), (Some(0), Some(0.0)), "a marker is no record");
        assert_eq!(behind(Ok(15), unread(Some(-1), 15)), (Some(5), None), "it has no timestamp");
        assert_eq!(
            behind(Ok(15), unread(Some(101_000), 15)),
            (Some(5), Some(0.0)),
            "clocks differ"
        );
    }

    #[test]
    fn what_a_leader_did_not_say_is_not_made_up() {
        assert_eq!(behind(Ok(15), None), (None, None));
        assert_eq!(behind(Err(ErrorCode::NetworkException), None), (None, None));
    }
}
