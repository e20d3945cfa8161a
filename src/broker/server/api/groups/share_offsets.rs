//! The offsets of share groups (KIP-932): DescribeShareGroupOffsets, AlterShareGroupOffsets,
//! DeleteShareGroupOffsets. Start offsets come from the share coordinators, and the lag
//! from the partitions' leaders.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::share::enabled;
use crate::{
    base::{ErrorCode, Offset, PartitionId, Uuid},
    coordinator::{
        Coordinators,
        group::{
            calls::{Call, Reply},
            consumer::heartbeat::ApiError,
            share::{
                calls::{AlterShareOffsetsCall, AlterShareOffsetsReply, DeleteShareOffsetsCall},
                state_driver::Deleted,
            },
        },
        runtime::{bounded_driver::join_bounded, calls::expect_reply},
        share_state::persister::{ShareKey, ShareSummary},
    },
    metadata::Image,
    server::{
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
        end_offsets::{self, Ends},
    },
    wire::api::share_groups::{
        self as wire, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
        DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
        DeleteShareGroupOffsetsResponseTopic, DescribeShareGroupOffsetsRequest,
        DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponse,
        DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
        DescribeShareGroupOffsetsResponseTopic,
    },
};

/// What a start offset or a lag is while it is not known.
const UNKNOWN: i64 = -1;
const NOTHING_TO_DELETE: &str = "There is no offset information to delete.";
/// What Kafka says with `UnknownTopicOrPartition`.
const UNKNOWN_PARTITION: &str = "This server does not host this topic-partition.";

/// AlterShareGroupOffsets.
pub(crate) async fn alter_share_group_offsets(
    broker: &Broker,
    _caller: &Caller,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    if !enabled(broker) {
        let error_code = ErrorCode::UnsupportedVersion;
        return AlterShareGroupOffsetsResponse { error_code, ..Default::default() };
    }
    broker.groups.alter_share_group_offsets(request).await
}

/// DeleteShareGroupOffsets.
pub(crate) async fn delete_share_group_offsets(
    broker: &Broker,
    _caller: &Caller,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    if !enabled(broker) {
        let error_code = ErrorCode::UnsupportedVersion;
        return DeleteShareGroupOffsetsResponse { error_code, ..Default::default() };
    }
    broker.groups.delete_share_group_offsets(request).await
}

/// DescribeShareGroupOffsets, for all the groups it names.
pub(crate) async fn describe_share_group_offsets(
    broker: &Broker,
    caller: &Caller,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let on = enabled(broker);
    let (mut tally, mut groups) = (Tally::new(&broker.settings, caller), Vec::new());
    for group in request.groups {
        let group_id = group.group_id.clone();
        let (found, error_message) = match tally.admit() {
            Ok(()) if on => (stand(broker, group).await, None),
            Ok(()) => (Err(ErrorCode::UnsupportedVersion), None),
            Err(message) => (Err(EXCEEDED), message),
        };
        let (error_code, topics) = match found {
            Ok(topics) => (ErrorCode::None, topics),
            Err(error) => (error, Vec::new()),
        };
        groups.push(tally.count(DescribeShareGroupOffsetsResponseGroup {
            group_id,
            topics,
            error_code,
            error_message,
        }));
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

impl Broker {
    /// By topic and partition, the lag of a share group that this broker coordinates, in records.
    /// `None` where it is unknown, and empty if the group's state cannot be read.
    pub async fn share_group_lag(&self, group: &str) -> BTreeMap<String, Vec<(i32, Option<i64>)>> {
        let all = DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None };
        let topics = stand(self, all).await.unwrap_or_default().into_iter().map(|topic| {
            let lags =
                topic.partitions.iter().map(|p| (p.partition_index, (p.lag >= 0).then_some(p.lag)));
            (topic.topic_name, lags.collect())
        });
        topics.collect()
    }
}

/// Partitions of one topic, and its id if it exists.
type RequestedTopic = (String, Option<Uuid>, Vec<PartitionId>);

/// Where one group stands.
async fn stand(
    broker: &Broker,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<DescribeShareGroupOffsetsResponseTopic>, ErrorCode> {
    let image = broker.image();
    let requested: Vec<RequestedTopic> = match group.topics {
        Some(topics) => {
            let id_of = |name: &str| image.topics().id_of(name);
            topics
                .into_iter()
                .map(|t| (t.topic_name.clone(), id_of(&t.topic_name), t.partitions))
                .collect()
        }
        None => {
            let all = broker.groups.initialized_shares(&group.group_id)?;
            let known = all.into_iter().filter_map(|(id, partitions)| {
                let name = image.topics().by_id(id)?.name.to_string();
                Some((name, Some(id), partitions.into_iter().collect()))
            });
            known.collect()
        }
    };
    let group: Arc<str> = group.group_id.into();
    let summaries = summaries(broker, &group, &requested).await?;
    let mut lagging = Vec::new();
    for ((name, ..), found) in requested.iter().zip(&summaries) {
        let known = found.iter().filter(|(_, s)| s.is_some_and(|s| has_lag(&s)));
        lagging.extend(known.map(|(partition, _)| (Arc::<str>::from(name.as_str()), *partition)));
    }
    let ends = end_offsets::latest(broker, lagging, end_offsets::TIMEOUT).await;
    let topics = requested.into_iter().zip(summaries).map(|((name, id, _), found)| {
        let partitions =
            found.into_iter().map(|(partition, summary)| shown(&name, partition, summary, &ends));
        DescribeShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_id: id.unwrap_or_default(),
            topic_name: name,
        }
    });
    Ok(topics.collect())
}

/// Of each partition of each topic; `None` where nothing is kept.
async fn summaries(
    broker: &Broker,
    group: &Arc<str>,
    requested: &[RequestedTopic],
) -> Result<Vec<Vec<(PartitionId, Option<ShareSummary>)>>, ErrorCode> {
    let (image, mut keys) = (broker.image(), Vec::new());
    for (_, topic, partitions) in requested {
        // A partition that does not exist has no state, so no coordinator is queried for it.
        let existing = |p| topic.filter(|id| image.topics().partition(*id, p).is_some());
        keys.extend(partitions.iter().map(|partition| (existing(*partition), *partition)));
    }
    let each = keys.into_iter().map(|(topic, partition)| async move {
        let Some(topic) = topic else { return Ok((partition, None)) };
        let key = ShareKey { group: Arc::clone(group), topic, partition };
        Ok((partition, kept(broker.groups.share_persister()?.summary(key, -1).await)?))
    });
    let mut found = join_bounded(each).await.into_iter();
    requested
        .iter()
        .map(|(.., partitions)| found.by_ref().take(partitions.len()).collect())
        .collect()
}

/// What is kept of a share partition. If no share coordinator could be queried, the client must try
/// again; Kafka responds as if nothing were kept.
fn kept(summary: Result<ShareSummary, ErrorCode>) -> Result<Option<ShareSummary>, ErrorCode> {
    match summary {
        Ok(summary) => Ok(Some(summary)),
        Err(
            error @ (ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator),
        ) => Err(error),
        Err(_) => Ok(None),
    }
}

/// Whether the lag can be computed (`shouldComputeSharePartitionLag`).
fn has_lag(summary: &ShareSummary) -> bool {
    summary.start_offset != UNKNOWN && i64::from(summary.delivery_complete) != UNKNOWN
}

fn shown(
    topic: &str,
    partition_index: PartitionId,
    summary: Option<ShareSummary>,
    ends: &BTreeMap<(Arc<str>, PartitionId), Ends>,
) -> DescribeShareGroupOffsetsResponsePartition {
    let empty = DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: UNKNOWN,
        lag: UNKNOWN,
        ..Default::default()
    };
    let Some(summary) = summary else { return empty };
    let (start_offset, leader_epoch) = (summary.start_offset, summary.leader_epoch);
    if !has_lag(&summary) {
        return DescribeShareGroupOffsetsResponsePartition { start_offset, leader_epoch, ..empty };
    }
    let end = ends.get(&(Arc::from(topic), partition_index));
    match end.copied().unwrap_or(Err(ErrorCode::UnknownServerError)) {
        Ok(end) => {
            let done = start_offset.saturating_add(i64::from(summary.delivery_complete));
            let lag = end.saturating_sub(done);
            DescribeShareGroupOffsetsResponsePartition { start_offset, leader_epoch, lag, ..empty }
        }
        Err(error_code) => DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            error_code,
            error_message: Some(error_code.name().to_owned()),
            ..Default::default()
        },
    }
}

impl Coordinators {
    /// AlterShareGroupOffsets. Waits for the share coordinators.
    pub(crate) async fn alter_share_group_offsets(
        &self,
        request: AlterShareGroupOffsetsRequest,
    ) -> AlterShareGroupOffsetsResponse {
        if request.group_id.is_empty() {
            let error_code = ErrorCode::InvalidGroupId;
            return AlterShareGroupOffsetsResponse { error_code, ..Default::default() };
        }
        let alter = Alter::new(request, &self.image());
        let partition = self.partition_of(&alter.call.group);
        let result = self.call(partition, Call::AlterShareOffsets(alter.call.clone())).await;
        let failed = |error| AlterShareOffsetsReply::error(error, None);
        alter.response(expect_reply!(result, Reply::AlterShareOffsets, failed))
    }

    /// DeleteShareGroupOffsets. Waits for the share coordinators.
    pub(crate) async fn delete_share_group_offsets(
        &self,
        request: DeleteShareGroupOffsetsRequest,
    ) -> DeleteShareGroupOffsetsResponse {
        if request.group_id.is_empty() {
            let error_code = ErrorCode::InvalidGroupId;
            return DeleteShareGroupOffsetsResponse { error_code, ..Default::default() };
        }
        let (group, topics) = (request.group_id.into(), distinct(request.topics));
        let image = self.image();
        match self.delete_share_offsets(DeleteShareOffsetsCall { group, topics }).await {
            Ok(topics) => DeleteShareGroupOffsetsResponse {
                responses: topics.into_iter().map(|topic| deleted(topic, &image)).collect(),
                ..Default::default()
            },
            Err(ApiError { error, message }) => DeleteShareGroupOffsetsResponse {
                error_code: error,
                error_message: message,
                ..Default::default()
            },
        }
    }
}

fn deleted(
    (name, topic): (Arc<str>, Deleted),
    image: &Image,
) -> DeleteShareGroupOffsetsResponseTopic {
    let (topic_id, error_code, error_message) = match topic {
        Some((id, code)) => (id, code, partition_message(code)),
        None => {
            let code = ErrorCode::UnknownTopicOrPartition;
            let exists = image.topics().by_name(&name).is_some();
            let why = if exists { NOTHING_TO_DELETE } else { UNKNOWN_PARTITION };
            (Uuid::default(), code, Some(why.to_owned()))
        }
    };
    let topic_name = name.to_string();
    DeleteShareGroupOffsetsResponseTopic { topic_name, topic_id, error_code, error_message }
}

/// A partition, and its place in the call, or why it has none.
type Place = (PartitionId, Result<usize, ErrorCode>);

/// AlterShareGroupOffsets: the request to the group, and what is rejected here.
#[derive(Debug)]
struct Alter {
    pub(super) call: AlterShareOffsetsCall,
    topics: Vec<(String, Uuid, Vec<Place>)>,
}

impl Alter {
    /// Partitions that exist become part of the call; of one that is named twice the last counts.
    fn new(request: AlterShareGroupOffsetsRequest, image: &Image) -> Self {
        let mut offsets: Vec<(Uuid, PartitionId, Offset)> = Vec::new();
        let mut known: BTreeMap<(Uuid, PartitionId), usize> = BTreeMap::new();
        let mut topics = Vec::new();
        for topic in request.topics {
            let found = image.topics().by_name(&topic.topic_name);
            let id = found.map_or_else(Uuid::default, |t| t.id);
            let count = found.map_or(0, |t| t.partition_count());
            let partitions = topic.partitions.into_iter().map(|p| {
                let (index, offset) = (p.partition_index, p.start_offset);
                if !(0..count).contains(&index) {
                    return (index, Err(ErrorCode::UnknownTopicOrPartition));
                } else if offset < -1 {
                    return (index, Err(ErrorCode::InvalidRequest));
                }
                let at = *known.entry((id, index)).or_insert_with(|| {
                    offsets.push((id, index, offset));
                    offsets.len() - 1
                });
                if let Some(requested) = offsets.get_mut(at) {
                    requested.2 = offset;
                }
                (index, Ok(at))
            });
            let partitions = partitions.collect();
            topics.push((topic.topic_name, id, partitions));
        }
        let call = AlterShareOffsetsCall { group: request.group_id.into(), offsets };
        Self { call, topics }
    }

    fn response(self, reply: AlterShareOffsetsReply) -> AlterShareGroupOffsetsResponse {
        if reply.error != ErrorCode::None {
            return AlterShareGroupOffsetsResponse {
                error_code: reply.error,
                error_message: reply.message,
                ..Default::default()
            };
        }
        let topics = self.topics.into_iter().map(|(topic_name, topic_id, partitions)| {
            let partitions = partitions.into_iter().map(|(partition_index, requested)| {
                let code = |at: usize| reply.codes.get(at).copied();
                let error_code = match requested {
                    Ok(at) => code(at).unwrap_or(ErrorCode::UnknownServerError),
                    Err(error) => error,
                };
                wire::AlterShareGroupOffsetsResponsePartition {
                    partition_index,
                    error_code,
                    error_message: partition_message(error_code),
                }
            });
            let partitions = partitions.collect();
            wire::AlterShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions }
        });
        AlterShareGroupOffsetsResponse { responses: topics.collect(), ..Default::default() }
    }
}

/// Words for an error of a topic or partition.
fn partition_message(error: ErrorCode) -> Option<String> {
    match error {
        ErrorCode::None => None,
        ErrorCode::UnknownTopicOrPartition => Some(UNKNOWN_PARTITION.to_owned()),
        other => Some(other.name().to_owned()),
    }
}

/// Topics by name, each once, in their order.
fn distinct(topics: Vec<wire::DeleteShareGroupOffsetsRequestTopic>) -> Vec<Arc<str>> {
    let mut seen = BTreeSet::new();
    let names = topics.into_iter().map(|t| Arc::<str>::from(t.topic_name));
    names.filter(|name| seen.insert(name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_could_not_be_asked_has_not_said_that_nothing_is_kept() {
        let away = ErrorCode::CoordinatorNotAvailable;
        assert_eq!(kept(Err(away)), Err(away));
        assert_eq!(kept(Err(ErrorCode::UnknownTopicOrPartition)), Ok(None));
    }
}
