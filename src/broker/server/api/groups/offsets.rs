//! Offsets of groups: OffsetCommit, OffsetFetch, OffsetDelete.

use std::{collections::BTreeSet, sync::Arc};

use super::{Names, OFFSETS_TOPIC, TopicNames, recreated, text};
use crate::{
    base::{ErrorCode, PartitionId, Uuid},
    coordinator::{
        Coordinators,
        group::{
            calls::{Call, Reply},
            offsets::calls::{
                CommitCall, CommitPartition, CommitReply, CommitTopic, DeleteOffsetsCall,
                DeleteOffsetsReply, FetchCall, FetchReply, FetchTopic, FetchedPartition,
                FetchedTopic,
            },
        },
        runtime::{bounded_driver::join_bounded, calls::expect_reply},
    },
    metadata::acls::Operation,
    server::{
        api::leaders,
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
    },
    wire::api::group_offsets::{
        self as wire, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
        OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse,
    },
};

/// From this version on topics go by id.
const TOPIC_IDS_FROM: i16 = 10;
/// From this version on an OffsetFetch requests several groups.
const GROUPS_FROM: i16 = 8;

/// OffsetCommit.
pub(crate) async fn offset_commit(
    broker: &Broker,
    caller: &Caller,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let names = Names { image: broker.image(), caller, operation: Operation::Read };
    let mut commit = Commit::new(request, caller.version, &names);
    recreated::reject_stale(broker, &mut commit.call, &mut commit.topics).await;
    broker.groups.commit_offsets(commit).await
}

/// OffsetFetch.
pub(crate) async fn offset_fetch(
    broker: &Broker,
    caller: &Caller,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let names = Names { image: broker.image(), caller, operation: Operation::Describe };
    let (mut tally, mut groups) = (Tally::new(&broker.settings, caller), Vec::new());
    for fetch in Fetch::all(request, caller.version, &names) {
        let partition = broker.groups.partition_of(&fetch.call.group);
        // The shard stays loaded until the metadata arrives, and lacks the later commits.
        let has_moved =
            leaders::successor(broker, &names.image, OFFSETS_TOPIC, partition).is_some();
        groups.push(if has_moved {
            fetch.response(FetchReply::error(ErrorCode::NotCoordinator), &names)
        } else if tally.admit().is_ok() {
            tally.count(broker.groups.fetch_group(fetch, &names).await)
        } else {
            let group_id = fetch.call.group.to_string();
            fetch.group_error(group_id, EXCEEDED)
        });
    }
    fetch_response(groups, caller.version)
}

/// OffsetDelete.
pub(crate) async fn offset_delete(
    broker: &Broker,
    caller: &Caller,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let names = Names { image: broker.image(), caller, operation: Operation::Read };
    broker.groups.offset_delete(request, &names).await
}

impl Coordinators {
    /// OffsetCommit. Waits for the high watermark, at most `offsets.commit.timeout.ms`.
    pub async fn offset_commit(
        &self,
        request: OffsetCommitRequest,
        version: i16,
        names: &dyn TopicNames,
    ) -> OffsetCommitResponse {
        self.commit_offsets(Commit::new(request, version, names)).await
    }

    async fn commit_offsets(&self, mut commit: Commit) -> OffsetCommitResponse {
        let reply = match commit.take_call() {
            Some(call) => {
                let result = self.call(self.partition_of(&call.group), Call::Commit(call)).await;
                expect_reply!(result, Reply::Commit, CommitReply::error)
            }
            None => CommitReply::error(ErrorCode::None),
        };
        commit.response(&reply)
    }

    /// OffsetFetch, for all the groups it names.
    pub async fn offset_fetch(
        &self,
        request: OffsetFetchRequest,
        version: i16,
        names: &dyn TopicNames,
    ) -> OffsetFetchResponse {
        let groups = Fetch::all(request, version, names).into_iter();
        let groups = groups.map(|fetch| self.fetch_group(fetch, names));
        fetch_response(join_bounded(groups).await, version)
    }

    async fn fetch_group(
        &self,
        fetch: Fetch,
        names: &dyn TopicNames,
    ) -> wire::OffsetFetchResponseGroup {
        let partition = self.partition_of(&fetch.call.group);
        let result = self.call(partition, Call::Fetch(fetch.call.clone())).await;
        fetch.response(expect_reply!(result, Reply::Fetch, FetchReply::error), names)
    }

    /// OffsetDelete.
    pub async fn offset_delete(
        &self,
        request: OffsetDeleteRequest,
        names: &dyn TopicNames,
    ) -> OffsetDeleteResponse {
        match Delete::new(request, names) {
            Ok(delete) => {
                let partition = self.partition_of(&delete.call.group);
                let result = self.call(partition, Call::DeleteOffsets(delete.call.clone())).await;
                delete.response(&expect_reply!(
                    result,
                    Reply::DeleteOffsets,
                    DeleteOffsetsReply::error
                ))
            }
            Err(error_code) => OffsetDeleteResponse { error_code, ..Default::default() },
        }
    }
}

/// Codes for partitions, in the order of the request; `None` while the group is to decide.
pub(super) type Codes = Vec<(PartitionId, Option<ErrorCode>)>;

/// Topics in the order of the request, with the results already known.
pub(super) type Topics = Vec<(String, Uuid, Codes)>;

/// Sorts the partitions of a topic into those that can be committed, and those that get a result at
/// once, because the topic may not be seen or does not have them.
pub(super) fn sort(
    topic: Result<&str, ErrorCode>,
    partitions: impl Iterator<Item = CommitPartition>,
    names: &dyn TopicNames,
) -> (Codes, Vec<CommitPartition>) {
    let (mut codes, mut accepted) = (Vec::new(), Vec::new());
    for p in partitions {
        let code = match topic {
            Err(error) => Some(error),
            Ok(name) if names.has_partition(name, p.partition) => None,
            Ok(_) => Some(ErrorCode::UnknownTopicOrPartition),
        };
        codes.push((p.partition, code));
        if code.is_none() {
            accepted.push(p);
        }
    }
    (codes, accepted)
}

/// Fills what the group decided into `codes`: its results come in request order.
pub(super) fn decided(
    codes: Codes,
    responses: &mut impl Iterator<Item = ErrorCode>,
    error: ErrorCode,
) -> impl Iterator<Item = (PartitionId, ErrorCode)> {
    codes.into_iter().map(move |(partition, code)| {
        let decide = || match error {
            ErrorCode::None => responses.next().unwrap_or(ErrorCode::UnknownServerError),
            e => e,
        };
        (partition, code.unwrap_or_else(decide))
    })
}

/// An OffsetCommit on its way: the call, and the results already known.
#[derive(Debug)]
struct Commit {
    call: CommitCall,
    topics: Topics,
}

impl Commit {
    fn new(request: OffsetCommitRequest, version: i16, names: &dyn TopicNames) -> Self {
        let (mut accepted, mut topics) = (Vec::new(), Vec::new());
        for topic in request.topics {
            let found = resolve(&topic.name, topic.topic_id, version, names);
            let partitions = topic.partitions.into_iter().map(|p| CommitPartition {
                partition: p.partition_index,
                offset: p.committed_offset,
                leader_epoch: p.committed_leader_epoch,
                metadata: p.committed_metadata.unwrap_or_default().into(),
            });
            let name = found.as_ref().map(|(name, _)| &**name).map_err(|error| *error);
            let (codes, partitions) = sort(name, partitions, names);
            if let Ok((name, topic_id)) = found
                && !partitions.is_empty()
            {
                accepted.push(CommitTopic { name, topic_id, partitions });
            }
            topics.push((topic.name, topic.topic_id, codes));
        }
        let call = CommitCall {
            group: request.group_id.into(),
            generation: request.generation_id_or_member_epoch,
            member_id: request.member_id.into(),
            instance_id: text(request.group_instance_id),
            retention_ms: Some(request.retention_time_ms).filter(|ms| *ms != -1),
            knows_group_id_not_found: version >= 9,
            topics: accepted,
        };
        Self { call, topics }
    }

    /// The call, unless no partition is left to commit.
    fn take_call(&mut self) -> Option<CommitCall> {
        let empty = CommitCall { topics: Vec::new(), ..self.call.clone() };
        (!self.call.topics.is_empty()).then(|| std::mem::replace(&mut self.call, empty))
    }

    fn response(self, reply: &CommitReply) -> OffsetCommitResponse {
        let mut responses = reply.topics.iter().flat_map(|(_, _, p)| p.iter().map(|(_, e)| *e));
        let topics = self.topics.into_iter().map(|(name, topic_id, codes)| {
            let partitions =
                decided(codes, &mut responses, reply.error).map(|(partition_index, error_code)| {
                    wire::OffsetCommitResponsePartition { partition_index, error_code }
                });
            wire::OffsetCommitResponseTopic { name, topic_id, partitions: partitions.collect() }
        });
        OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
    }
}

/// Name and id of a topic that a request names one way or the other.
fn resolve(
    name: &str,
    topic_id: Uuid,
    version: i16,
    names: &dyn TopicNames,
) -> Result<(Arc<str>, Uuid), ErrorCode> {
    match version >= TOPIC_IDS_FROM {
        true => Ok((names.name_of(topic_id)?, topic_id)),
        false => Ok((name.into(), names.id_of(name)?)),
    }
}

/// One group of an OffsetFetch on its way.
#[derive(Debug)]
struct Fetch {
    call: FetchCall,
    /// Topics that are rejected before the group is queried.
    refused: Vec<FetchedTopic>,
    version: i16,
}

impl Fetch {
    /// The groups of a request; up to version 7 there is one.
    fn all(request: OffsetFetchRequest, version: i16, names: &dyn TopicNames) -> Vec<Self> {
        let stable = request.require_stable;
        if version < GROUPS_FROM {
            let topics = request.topics.map(|topics| {
                let all = topics.into_iter();
                all.map(|t| (t.name, Uuid::ZERO, t.partition_indexes)).collect()
            });
            return vec![Self::new((request.group_id, None, -1), topics, stable, version, names)];
        }
        let group = |g: wire::OffsetFetchRequestGroup| {
            let topics = g.topics.map(|topics| {
                let all = topics.into_iter();
                all.map(|t| (t.name, t.topic_id, t.partition_indexes)).collect()
            });
            Self::new((g.group_id, g.member_id, g.member_epoch), topics, stable, version, names)
        };
        request.groups.into_iter().map(group).collect()
    }

    fn new(
        (group, member_id, member_epoch): (String, Option<String>, i32),
        topics: Option<Vec<(String, Uuid, Vec<PartitionId>)>>,
        require_stable: bool,
        version: i16,
        names: &dyn TopicNames,
    ) -> Self {
        let mut refused = Vec::new();
        let mut send = |(name, topic_id, partitions): (String, Uuid, Vec<PartitionId>)| {
            let name = match resolve(&name, topic_id, version, names) {
                Ok((name, _)) => name,
                // By name, offsets may be requested that outlived their topic.
                Err(ErrorCode::UnknownTopicOrPartition) if version < TOPIC_IDS_FROM => name.into(),
                Err(error) => {
                    refused.push(refuse(name.into(), topic_id, partitions, error));
                    return None;
                }
            };
            Some(FetchTopic { name, topic_id, partitions })
        };
        let mut topics: Option<Vec<_>> =
            topics.map(|topics| topics.into_iter().filter_map(&mut send).collect());
        drop_repeats(topics.as_deref_mut().unwrap_or_default());
        let member_id = text(member_id);
        let group = group.into();
        let call = FetchCall { group, member_id, member_epoch, topics, require_stable };
        Self { call, refused, version }
    }

    /// The group's reply, with what was rejected, and without what the client may not see.
    fn response(self, reply: FetchReply, names: &dyn TopicNames) -> wire::OffsetFetchResponseGroup {
        let group_id = self.call.group.to_string();
        if reply.error != ErrorCode::None {
            return self.group_error(group_id, reply.error);
        }
        let by_id = self.version >= TOPIC_IDS_FROM;
        let all = self.call.topics.is_none();
        let mut topics = Vec::new();
        for mut topic in reply.topics.into_iter().chain(self.refused) {
            if all {
                match names.id_of(&topic.name) {
                    Ok(id) => topic.topic_id = id,
                    Err(ErrorCode::UnknownTopicOrPartition) if !by_id => {}
                    Err(_) => continue,
                }
            }
            topics.push(fetched(topic));
        }
        wire::OffsetFetchResponseGroup { group_id, topics, ..Default::default() }
    }

    /// Version 1 has only per-partition errors.
    fn group_error(self, group_id: String, error: ErrorCode) -> wire::OffsetFetchResponseGroup {
        if self.version >= 2 {
            return wire::OffsetFetchResponseGroup {
                group_id,
                error_code: error,
                ..Default::default()
            };
        }
        let requested = self.call.topics.into_iter().flatten();
        let topics = requested.map(|t| fetched(refuse(t.name, t.topic_id, t.partitions, error)));
        let topics = topics.chain(self.refused.into_iter().map(fetched)).collect();
        wire::OffsetFetchResponseGroup { group_id, topics, ..Default::default() }
    }
}

/// Each offset comes with up to 4 KiB of metadata, so a long list gets each partition once. A short
/// one is handled entry by entry, as in Kafka.
fn drop_repeats(topics: &mut [FetchTopic]) {
    const SHORT_LIST_MAX: usize = 1000;
    if topics.iter().map(|t| t.partitions.len()).sum::<usize>() > SHORT_LIST_MAX {
        let mut seen = BTreeSet::new();
        for FetchTopic { name, partitions, .. } in topics {
            partitions.retain(|partition| seen.insert((Arc::clone(name), *partition)));
        }
    }
}

fn refuse(
    name: Arc<str>,
    topic_id: Uuid,
    partitions: Vec<PartitionId>,
    error: ErrorCode,
) -> FetchedTopic {
    let partitions = partitions.into_iter().map(|partition| FetchedPartition {
        partition,
        offset: -1,
        leader_epoch: -1,
        metadata: Arc::default(),
        error,
    });
    FetchedTopic { name, topic_id, partitions: partitions.collect() }
}

fn fetched(topic: FetchedTopic) -> wire::OffsetFetchResponseTopics {
    let partitions = topic.partitions.into_iter().map(|p| wire::OffsetFetchResponsePartitions {
        partition_index: p.partition,
        committed_offset: p.offset,
        committed_leader_epoch: p.leader_epoch,
        metadata: Some(p.metadata.to_string()),
        error_code: p.error,
    });
    wire::OffsetFetchResponseTopics {
        name: topic.name.to_string(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

/// All groups in one response; up to version 7 the one group is the response.
fn fetch_response(
    mut groups: Vec<wire::OffsetFetchResponseGroup>,
    version: i16,
) -> OffsetFetchResponse {
    if version >= GROUPS_FROM {
        return OffsetFetchResponse { groups, ..Default::default() };
    }
    let Some(group) = groups.pop() else { return OffsetFetchResponse::default() };
    let topics = group.topics.into_iter().map(|t| wire::OffsetFetchResponseTopic {
        name: t.name,
        partitions: t
            .partitions
            .into_iter()
            .map(|p| wire::OffsetFetchResponsePartition {
                partition_index: p.partition_index,
                committed_offset: p.committed_offset,
                committed_leader_epoch: p.committed_leader_epoch,
                metadata: p.metadata,
                error_code: p.error_code,
            })
            .collect(),
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}

/// An OffsetDelete on its way.
#[derive(Debug)]
struct Delete {
    call: DeleteOffsetsCall,
    topics: Vec<(String, Codes)>,
}

impl Delete {
    /// # Errors
    /// `InvalidGroupId`.
    fn new(request: OffsetDeleteRequest, names: &dyn TopicNames) -> Result<Self, ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let (mut accepted, mut topics) = (Vec::new(), Vec::new());
        for topic in request.topics {
            let refused = names.id_of(&topic.name).err();
            let code = |p: PartitionId| match refused {
                None if names.has_partition(&topic.name, p) => None,
                None => Some(ErrorCode::UnknownTopicOrPartition),
                refused => refused,
            };
            let partitions = topic.partitions.iter().map(|p| p.partition_index);
            let codes: Codes = partitions.map(|p| (p, code(p))).collect();
            let left: Vec<_> =
                codes.iter().filter(|(_, code)| code.is_none()).map(|(p, _)| *p).collect();
            if !left.is_empty() {
                accepted.push((Arc::from(&*topic.name), left));
            }
            topics.push((topic.name, codes));
        }
        let call = DeleteOffsetsCall { group: request.group_id.into(), topics: accepted };
        Ok(Self { call, topics })
    }

    /// An error of the whole stands alone.
    fn response(self, reply: &DeleteOffsetsReply) -> OffsetDeleteResponse {
        if reply.error != ErrorCode::None {
            return OffsetDeleteResponse { error_code: reply.error, ..Default::default() };
        }
        let mut responses = reply.topics.iter().flat_map(|(_, p)| p.iter().map(|(_, e)| *e));
        let topics = self.topics.into_iter().map(|(name, codes)| {
            let partitions =
                decided(codes, &mut responses, reply.error).map(|(partition_index, error_code)| {
                    wire::OffsetDeleteResponsePartition { partition_index, error_code }
                });
            wire::OffsetDeleteResponseTopic { name, partitions: partitions.collect() }
        });
        OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
    }
}
