//! How far groups are behind, in records and in time.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use maud::Markup;
use tokio::time::Instant;
use vltava_client::partial::Gap;

use super::{
    Viewer,
    cluster::{Cluster, Leaders, leaders},
    layout::{number, seconds},
    query::link,
    records::first_timestamp,
    table::{
        Cell,
        Column::{self, Number, Text},
        table,
    },
    total::Total,
};
use crate::{
    admin::{
        AdminError,
        groups::type_name,
        partitions::{EARLIEST, LATEST, TopicPartition},
    },
    base::ErrorCode,
    now_ms,
    wire::api::{
        group_offsets::{OffsetFetchRequest, OffsetFetchRequestGroup},
        groups::ListGroupsRequest,
        share_groups::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup},
    },
};

/// How many groups the overview, a topic's consumers and the plots cover.
const GROUPS_MAX: usize = 1_000;
/// The time lag costs a Fetch per partition. A page spends this much on it; the rest is unknown.
const FETCHES_MAX: usize = 512;
const FETCH_TIME: Duration = Duration::from_secs(2);
const PARALLEL_FETCHES: usize = 4;

/// Where a group is in a partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    /// For a share group, its start offset. -1 if there is none.
    pub(super) committed: i64,
    pub(super) end: Option<i64>,
    pub(super) lag: Option<i64>,
    /// The age of the first unread record; see [`add_time_lags`].
    pub(super) seconds: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) kind: &'static str,
    pub(super) state: String,
    pub(super) coordinator: i32,
    pub(super) positions: BTreeMap<TopicPartition, Position>,
    /// Whether the coordinator returned all positions.
    pub(super) is_complete: bool,
}

impl Group {
    fn is_share(&self) -> bool {
        self.kind == "Share"
    }

    fn missing(&self) -> Total {
        if self.is_complete { Total::default() } else { None.into() }
    }

    pub(super) fn lag(&self) -> Total {
        self.positions.values().map(|p| p.lag).sum::<Total>() + self.missing()
    }

    pub(super) fn time_lag(&self) -> Total {
        self.positions.values().map(|p| p.seconds.into()).fold(self.missing(), Total::max)
    }

    /// A group that committed nothing is not behind by any number.
    pub(super) fn has_lag(&self) -> bool {
        !(self.is_complete && self.positions.is_empty())
    }

    /// A lag that includes a hidden topic would reveal that topic's traffic.
    pub(super) fn hide_lag_unless_visible(&mut self, viewer: &Viewer) {
        if !(viewer.can_see_group(&self.id)
            && self.positions.keys().all(|tp| viewer.can_see_topic(&tp.topic)))
        {
            (self.positions, self.is_complete) = (BTreeMap::new(), true);
        }
    }
}

/// The groups of all brokers that respond, by name, without positions.
pub(super) async fn list_groups(cluster: &Cluster<'_>) -> Result<Vec<Group>, AdminError> {
    let mut groups = BTreeMap::new();
    for (coordinator, response) in cluster.call_coordinators::<ListGroupsRequest>().await? {
        for listed in response.groups {
            let (id, kind, state) =
                (listed.group_id, type_name(&listed.group_type), listed.group_state);
            groups.insert(id.clone(), Group { id, kind, state, coordinator, ..Group::default() });
        }
    }
    Ok(groups.into_values().collect())
}

/// The first [`GROUPS_MAX`] groups that the viewer may describe, with their committed offsets.
pub(super) async fn visible_groups(
    cluster: &Cluster<'_>,
    viewer: &Viewer,
) -> Result<Vec<Group>, AdminError> {
    let mut groups = list_groups(cluster).await?;
    groups.retain(|group| viewer.can_see_group(&group.id));
    if groups.len() > GROUPS_MAX {
        let text = format!("it covers only the first {GROUPS_MAX} of {} groups", groups.len());
        cluster.add_gap(Gap::Other(text));
        groups.truncate(GROUPS_MAX);
    }
    add_positions(cluster, &mut groups).await;
    Ok(groups)
}

/// Reads the committed offsets, with a request per coordinator and kind of group.
pub(super) async fn add_positions(cluster: &Cluster<'_>, groups: &mut [Group]) {
    let (mut plain, mut share) = (BTreeMap::new(), BTreeMap::new());
    for group in groups.iter() {
        let group_id = group.id.clone();
        if group.is_share() {
            let request: &mut DescribeShareGroupOffsetsRequest =
                share.entry(group.coordinator).or_default();
            request.groups.push(DescribeShareGroupOffsetsRequestGroup { group_id, topics: None });
        } else {
            let request: &mut OffsetFetchRequest = plain.entry(group.coordinator).or_default();
            request.groups.push(OffsetFetchRequestGroup { group_id, ..Default::default() });
        }
    }
    let (plain, share) = tokio::join!(
        cluster.call_each(plain.into_iter().collect()),
        cluster.call_each(share.into_iter().collect())
    );
    let mut by_id: BTreeMap<_, _> = groups.iter_mut().map(|g| (g.id.clone(), g)).collect();
    let mut add = |id: &str, code, rows: Vec<(TopicPartition, ErrorCode, Position)>| {
        let Some(group) = by_id.get_mut(id) else { return };
        group.is_complete = code == ErrorCode::None;
        for (tp, code, position) in rows {
            group.is_complete &= code == ErrorCode::None;
            if code == ErrorCode::None && (position.committed >= 0 || group.is_share()) {
                group.positions.insert(tp, position);
            }
        }
    };
    for group in plain.into_iter().flat_map(|(_, response)| response.groups) {
        let rows = group.topics.iter().flat_map(|t| {
            t.partitions.iter().map(|p| {
                let position = Position { committed: p.committed_offset, ..Position::default() };
                (TopicPartition::new(&*t.name, p.partition_index), p.error_code, position)
            })
        });
        add(&group.group_id, group.error_code, rows.collect());
    }
    for group in share.into_iter().flat_map(|(_, response)| response.groups) {
        let rows = group.topics.iter().flat_map(|t| {
            t.partitions.iter().map(|p| {
                // Until its first fetch a share group has no start offset, and nothing to catch up on.
                let lag = if p.start_offset < 0 { Some(0) } else { (p.lag >= 0).then_some(p.lag) };
                let position = Position { committed: p.start_offset, lag, ..Position::default() };
                (TopicPartition::new(&*t.topic_name, p.partition_index), p.error_code, position)
            })
        });
        add(&group.group_id, group.error_code, rows.collect());
    }
    Box::pin(crate::assignments::add_uncommitted(cluster, groups)).await;
}

/// Adds the end offsets and the lag in records. Returns the leaders of the groups' partitions.
pub(super) async fn add_lags(
    cluster: &Cluster<'_>,
    groups: &mut [Group],
) -> Result<Leaders, AdminError> {
    let partitions = groups.iter().flat_map(|group| group.positions.keys());
    let names: BTreeSet<_> = partitions.map(|tp| tp.topic.as_str()).collect();
    if names.is_empty() {
        return Ok(Leaders::new());
    }
    let leaders = leaders(&cluster.topics(Some(&names)).await?);
    let uncommitted =
        groups.iter().flat_map(|group| &group.positions).filter(|(_, at)| at.committed < 0);
    let uncommitted: Leaders =
        uncommitted.filter_map(|(tp, _)| Some((tp.clone(), *leaders.get(tp)?))).collect();
    let starts = cluster.offsets(&uncommitted, EARLIEST).await;
    let ends = cluster.offsets(&leaders, LATEST).await;
    for group in groups {
        let is_share = group.is_share();
        group.positions.retain(|tp, at| at.committed >= 0 || leaders.contains_key(tp));
        for (tp, position) in &mut group.positions {
            position.end = ends.get(tp).copied();
            if !is_share {
                let next = if position.committed < 0 {
                    starts.get(tp).copied()
                } else {
                    Some(position.committed)
                };
                position.lag =
                    position.end.zip(next).map(|(end, next)| end.saturating_sub(next).max(0));
            }
        }
    }
    Ok(leaders)
}

/// Adds the age of the first unread record of each partition. Describe on the topic suffices for that:
/// ListOffsets reveals timestamps too.
pub(super) async fn add_time_lags(cluster: &Cluster<'_>, leaders: &Leaders, groups: &mut [Group]) {
    let deadline = Instant::now() + FETCH_TIME;
    let starts = cluster.offsets(leaders, EARLIEST).await;
    // Retention may have deleted the record at the committed offset.
    let unread = |tp: &TopicPartition, position: &Position| {
        Some((tp.clone(), position.committed.max(*starts.get(tp)?), position.end?))
    };
    let all = groups.iter().flat_map(|group| &group.positions);
    let behind = all.filter(|(_, position)| position.lag.is_some_and(|lag| lag > 0));
    let wanted: BTreeSet<_> = behind.filter_map(|(tp, position)| unread(tp, position)).collect();
    let wanted: Vec<_> = wanted.into_iter().take(FETCHES_MAX).collect();
    let mut ages = BTreeMap::new();
    for chunk in wanted.chunks(PARALLEL_FETCHES) {
        if Instant::now() > deadline {
            break;
        }
        let mut calls = Vec::new();
        for (tp, from, end) in chunk {
            calls.push(first_timestamp(cluster, leaders, tp, *from..*end));
        }
        for (key, found) in chunk.iter().zip(join_all(calls).await) {
            let age = match found {
                Ok(Some(at)) => (at >= 0).then(|| now_ms().saturating_sub(at).max(0) / 1000),
                // Only transaction markers are left.
                Ok(None) => Some(0),
                Err(_) => None,
            };
            ages.insert(key, age);
        }
    }
    for (tp, position) in groups.iter_mut().flat_map(|group| &mut group.positions) {
        position.seconds = match position.lag {
            Some(0) => Some(0),
            _ => unread(tp, position).and_then(|key| *ages.get(&key)?),
        };
    }
}

/// Both lags.
pub(super) async fn measure(cluster: &Cluster<'_>, groups: &mut [Group]) -> Result<(), AdminError> {
    let leaders = add_lags(cluster, groups).await?;
    add_time_lags(cluster, &leaders, groups).await;
    Ok(())
}

pub(super) const GROUP_COLUMNS: [Column; 5] =
    [Text("Group"), Text("Type"), Text("State"), Number("Lag"), Number("Time lag")];

pub(super) fn group_cells(group: &Group) -> [Cell; 5] {
    let view = if group.is_share() { "/share-group" } else { "/group" };
    [
        Cell::link(&group.id, &link(view, &[("id", &group.id)])),
        Cell::text(group.kind),
        Cell::text(&group.state),
        Cell::amount(group.lag(), number).only_if(group.has_lag()),
        Cell::amount(group.time_lag(), seconds).only_if(group.has_lag()),
    ]
}

pub(super) fn group_table(groups: &[Group]) -> Markup {
    table(GROUP_COLUMNS, groups, |group| group_cells(group))
}
