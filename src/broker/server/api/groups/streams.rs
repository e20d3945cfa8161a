//! StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071): they exist once the feature
//! `streams.version` is finalized. Internal topics that an application lacks are made here, in its name
//! (`AutoTopicCreationManager.createStreamsInternalTopics`).

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    base::ErrorCode,
    config::mirror::is_mirror_key,
    coordinator::{
        Client, Coordinators,
        group::{
            calls::{Call, Reply},
            consumer::heartbeat::ApiError,
            streams::{
                assignor,
                calls::{
                    DescribedStreamsGroup, DescribedStreamsMember, EndpointPartitions, Status,
                    StreamsHeartbeatCall, StreamsHeartbeatReply, TaskOffsets, TopicPartitions,
                },
                group::LEAVE_STATIC_EPOCH,
                member::usable_tasks,
                records::{Endpoint, Pairs, TaskSets, Tasks},
                topology::{Copartition, InternalTopic, Subtopology, Topology},
            },
        },
        runtime::calls::expect_reply,
    },
    metadata::features::STREAMS_VERSION,
    pb::controller as pb,
    server::{
        api::{
            allowed, creation,
            groups::{
                client, text,
                topologies::{AVAILABLE, NOT_REQUESTED, NOT_STORED},
            },
            is_internal,
            metadata::valid_topic_name,
        },
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
        dispatch::Outcome,
    },
    wire::api::streams_groups::{
        self as wire, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
        StreamsGroupDescribed, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    },
};

/// The most reasons reported to a member for failed topic creation.
const REASONS: usize = 3;
/// The first version of heartbeats that can request a client's topology description.
const DESCRIBES_FROM: i16 = 1;
/// The first version of heartbeats whose clients know the status MISSING_CLIENT_TAGS.
const MISSING_TAGS_FROM: i16 = 1;

/// Whether the cluster has streams groups, and this broker serves them
/// (`KafkaApis.isStreamsGroupProtocolEnabled`).
pub(crate) fn enabled(broker: &Broker) -> bool {
    let served = &broker.settings.group.rebalance_protocols;
    broker.image().features().level(STREAMS_VERSION) >= 1
        && served.iter().any(|p| p.eq_ignore_ascii_case("streams"))
}

/// The topics that a topology names.
pub(crate) fn topics_of(topology: &wire::StreamsTopology) -> impl Iterator<Item = &String> {
    topology.subtopologies.iter().flat_map(|sub| {
        let inner = sub.state_changelog_topics.iter().chain(&sub.repartition_source_topics);
        let named = sub.source_topics.iter().chain(&sub.repartition_sink_topics);
        named.chain(inner.map(|topic| &topic.name))
    })
}

/// Whether a topology may name this topic.
pub(crate) fn may_be_named(topic: &str) -> bool {
    valid_topic_name(topic) && !is_internal(topic)
}

/// StreamsGroupHeartbeat.
pub(crate) fn streams_group_heartbeat(
    broker: &Arc<Broker>,
    caller: Caller,
    request: StreamsGroupHeartbeatRequest,
) -> Outcome {
    if !enabled(broker) {
        let refused = StreamsHeartbeatReply::error(ErrorCode::UnsupportedVersion, None);
        return caller.ready(&heartbeat_response(refused));
    }
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        let (client, can_describe) = (client(&caller), caller.version >= DESCRIBES_FROM);
        let result = broker.groups.streams_group_heartbeat(request, &client, can_describe);
        let mut reply = result.await;
        if caller.version < MISSING_TAGS_FROM {
            reply.status.retain(|(status, _)| *status != Status::MissingClientTags);
        }
        if !reply.missing.is_empty() {
            let more = make_missing(&broker, &caller, &reply.missing);
            let missing = |s: &&mut (Status, String)| s.0 == Status::MissingInternalTopics;
            if let Some((_, detail)) = reply.status.iter_mut().find(missing) {
                detail.push_str(&more);
            }
        }
        caller.chunks(&heartbeat_response(reply))
    }))
}

/// Has topics made that an application lacks, in the background: its next heartbeat finds them. Gives
/// what keeps them from being made, if anything does.
fn make_missing(broker: &Arc<Broker>, caller: &Caller, missing: &[InternalTopic]) -> String {
    let denied = missing.iter().filter(|topic| !caller.may_create(&topic.name));
    let denied: Vec<&str> = denied.map(|topic| &*topic.name).collect();
    if !denied.is_empty() {
        return format!(
            " They cannot be created: the application needs the CREATE permission on the cluster, \
             or on the topics {}.",
            denied.join(", ")
        );
    }
    // The broker creates them under its own identity, past the checks of CreateTopics.
    let mut configs = missing.iter().flat_map(|topic| topic.configs.iter());
    if let Some((key, _)) = configs.find(|(key, _)| is_mirror_key(key)) {
        return format!(" They are not created: remove {key}, which only vltava mirror sets.");
    }
    let reasons = missing.iter().filter_map(|topic| broker.creations.why(&topic.name));
    let mut reasons: Vec<String> = reasons.collect();
    reasons.dedup();
    reasons.truncate(REASONS);
    let (broker, topics) = (Arc::clone(broker), missing.iter().map(creatable).collect());
    let caller = caller.clone();
    tokio::spawn(async move { creation::create_topics(&broker, Some(&caller), topics).await });
    reasons.iter().map(|why| format!(" {why}")).collect()
}

fn creatable(topic: &InternalTopic) -> pb::CreatableTopic {
    let configs = topic.configs.iter().map(|(name, value)| pb::ConfigEntry {
        name: name.to_string(),
        value: Some(value.to_string()),
    });
    pb::CreatableTopic {
        name: topic.name.to_string(),
        num_partitions: topic.partitions,
        replication_factor: match topic.replication_factor {
            0 => -1,
            own => i32::from(own),
        },
        configs: configs.collect(),
        ..Default::default()
    }
}

/// StreamsGroupDescribe.
pub(crate) fn streams_group_describe(
    broker: &Broker,
    caller: &Caller,
    mut request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    if !enabled(broker) {
        let refused = request.group_ids.into_iter().map(|group_id| StreamsGroupDescribed {
            error_code: ErrorCode::UnsupportedVersion,
            group_id,
            ..Default::default()
        });
        return StreamsGroupDescribeResponse { groups: refused.collect(), ..Default::default() };
    }
    let ids = std::mem::take(&mut request.group_ids);
    let describe = |id| {
        let one = StreamsGroupDescribeRequest { group_ids: vec![id], ..request };
        broker.groups.streams_group_describe(&one).groups.pop().unwrap_or_default()
    };
    let reject = |group_id, error_message| StreamsGroupDescribed {
        error_code: EXCEEDED,
        error_message,
        group_id,
        ..Default::default()
    };
    let groups = Tally::new(&broker.settings, caller).entries(ids, describe, reject);
    let mut response = StreamsGroupDescribeResponse { groups, ..Default::default() };
    for group in response.groups.iter_mut().filter(|g| g.error_code == ErrorCode::None) {
        if request.include_authorized_operations {
            group.authorized_operations = allowed::GROUP;
        }
    }
    response
}

impl Coordinators {
    /// StreamsGroupHeartbeat. Topics that the reply names as missing are the handler's to create.
    /// `can_describe`: the client understands a request for its topology's nodes.
    pub async fn streams_group_heartbeat(
        &self,
        request: StreamsGroupHeartbeatRequest,
        client: &Client,
        can_describe: bool,
    ) -> StreamsHeartbeatReply {
        match heartbeat_call(request, client) {
            Ok(call) => {
                let call = StreamsHeartbeatCall { can_describe, ..call };
                let partition = self.partition_of(&call.group);
                let result = self.call(partition, Call::StreamsHeartbeat(Box::new(call))).await;
                let failed = |error| Box::new(StreamsHeartbeatReply::error(error, None));
                *expect_reply!(result, Reply::StreamsHeartbeat, failed)
            }
            Err(ApiError { error, message }) => StreamsHeartbeatReply::error(error, message),
        }
    }

    /// StreamsGroupDescribe, for all the groups it names. Authorized operations are the handler's.
    #[must_use]
    pub(crate) fn streams_group_describe(
        &self,
        request: &StreamsGroupDescribeRequest,
    ) -> StreamsGroupDescribeResponse {
        let describe = |id: &String| match self
            .found(id, "streams", |shard| shard.describe_streams_group(id))
        {
            Ok(found) => described(found, request.include_topology_description),
            Err((error_code, error_message)) => StreamsGroupDescribed {
                error_code,
                error_message,
                group_id: id.to_owned(),
                ..Default::default()
            },
        };
        let groups = request.group_ids.iter().map(describe).collect();
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    }
}

/// StreamsGroupHeartbeat, or what refuses it before it reaches a group
/// (`throwIfStreamsGroupHeartbeatRequestIsInvalid`).
///
/// # Errors
/// `InvalidRequest`, `StreamsInvalidTopology`.
fn heartbeat_call(
    request: StreamsGroupHeartbeatRequest,
    client: &Client,
) -> Result<StreamsHeartbeatCall, ApiError> {
    let topology = request.topology.as_ref();
    if let Some(name) = topology.and_then(|t| topics_of(t).find(|name| !may_be_named(name))) {
        let text = format!("The topology uses the prohibited topic {name:?}.");
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, text));
    }
    let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let is_blank = |text: &Option<String>| text.as_ref().is_some_and(|t| t.trim().is_empty());
    let joins = request.member_epoch == 0;
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let present = lists.iter().filter(|list| list.is_some()).count();
    let owns = lists.iter().any(|list| list.as_ref().is_some_and(|tasks| !tasks.is_empty()));
    let regexes = |t: &wire::StreamsTopology| {
        t.subtopologies.iter().any(|sub| !sub.source_topic_regex.is_empty())
    };
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    } else if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    } else if is_blank(&request.instance_id) {
        return invalid("InstanceId can't be empty.");
    } else if is_blank(&request.rack_id) {
        return invalid("RackId can't be empty.");
    } else if request.member_epoch < LEAVE_STATIC_EPOCH {
        return invalid("MemberEpoch is invalid.");
    } else if request.member_epoch == LEAVE_STATIC_EPOCH && request.instance_id.is_none() {
        return invalid("InstanceId can't be null for a static member that leaves temporarily.");
    } else if joins && request.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    } else if joins && topology.is_none() {
        return invalid("Topology must be set in first request.");
    } else if joins && owns {
        return invalid("A joining member can't own tasks.");
    } else if !joins && topology.is_some() {
        return invalid("Topology can only be provided when (re-)joining.");
    } else if present != 0 && present != lists.len() {
        return invalid("ActiveTasks, StandbyTasks and WarmupTasks can only be set together.");
    } else if topology.is_some_and(regexes) {
        return invalid("SourceTopicRegex is not supported.");
    }
    let owned = (present != 0).then(|| TaskSets {
        active: tasks(request.active_tasks),
        standby: tasks(request.standby_tasks),
        warmup: tasks(request.warmup_tasks),
    });
    Ok(StreamsHeartbeatCall {
        group: request.group_id.into(),
        client: client.clone(),
        member_id: request.member_id.into(),
        epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        instance_id: text(request.instance_id),
        rack: text(request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topology: request.topology.map(topology_of).transpose()?.map(Arc::new),
        process_id: text(request.process_id),
        endpoint: request.user_endpoint.map(|e| (e.host.into(), e.port)),
        tags: request.client_tags.map(pairs),
        owned,
        offsets: request.task_offsets.map(offsets).transpose()?,
        end_offsets: request.task_end_offsets.map(offsets).transpose()?,
        shutdown: request.shutdown_application,
        can_describe: false,
    })
}

fn tasks(tasks: Option<Vec<wire::StreamsTaskIds>>) -> Tasks {
    let mut out = Tasks::new();
    for task in tasks.into_iter().flatten().filter(|task| !task.partitions.is_empty()) {
        out.entry(task.subtopology_id.into()).or_default().extend(task.partitions);
    }
    out
}

fn offsets(offsets: Vec<wire::StreamsTaskOffset>) -> Result<TaskOffsets, ApiError> {
    let mut out = TaskOffsets::new();
    for at in offsets {
        let (id, partition) = (at.subtopology_id, at.partition);
        if out.insert((id.clone().into(), partition), at.offset).is_some() {
            let text = format!("Duplicate offset for task {id}_{partition}.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    }
    Ok(out)
}

fn pairs(pairs: Vec<wire::StreamsKeyValue>) -> Pairs {
    pairs.into_iter().map(|pair| (pair.key.into(), pair.value.into())).collect()
}

/// # Errors
/// `StreamsInvalidTopology`: a changelog with a number of partitions of its own, or two parts of one id.
fn topology_of(topology: wire::StreamsTopology) -> Result<Topology, ApiError> {
    let names = |names: Vec<String>| names.into_iter().map(Arc::from).collect();
    let topics = |topics: Vec<wire::StreamsTopicInfo>| {
        let topic = |t: wire::StreamsTopicInfo| InternalTopic {
            name: t.name.into(),
            partitions: t.partitions,
            replication_factor: t.replication_factor,
            configs: pairs(t.topic_configs),
        };
        topics.into_iter().map(topic).collect::<Vec<_>>()
    };
    let invalid = |text| ApiError::new(ErrorCode::StreamsInvalidTopology, text);
    let mut ids = std::collections::BTreeSet::new();
    let mut subtopologies = Vec::new();
    for sub in topology.subtopologies {
        if let Some(topic) = sub.state_changelog_topics.iter().find(|t| t.partitions != 0) {
            let name = &topic.name;
            return Err(invalid(format!(
                "The changelog topic {name} must not set a partition count."
            )));
        }
        let id: Arc<str> = sub.subtopology_id.into();
        if !ids.insert(id.clone()) {
            return Err(invalid(format!("Duplicate subtopology {id}.")));
        }
        let copartitions = sub.copartition_groups.into_iter().map(|group| Copartition {
            sources: group.source_topics,
            source_regexes: group.source_topic_regex,
            repartitions: group.repartition_source_topics,
        });
        subtopologies.push(Subtopology {
            id,
            sources: names(sub.source_topics),
            source_regexes: Vec::new(),
            changelogs: topics(sub.state_changelog_topics),
            sinks: names(sub.repartition_sink_topics),
            repartitions: topics(sub.repartition_source_topics),
            copartitions: copartitions.collect(),
        });
    }
    Ok(Topology { epoch: topology.epoch, subtopologies })
}

fn heartbeat_response(reply: StreamsHeartbeatReply) -> StreamsGroupHeartbeatResponse {
    let status = reply.status.into_iter().map(|(status, status_detail)| wire::StreamsStatus {
        status_code: status as i8,
        status_detail,
    });
    let [active_tasks, standby_tasks, warmup_tasks] = match reply.tasks {
        Some(t) => [&t.active, &t.standby, &t.warmup].map(|tasks| Some(task_ids(tasks))),
        None => [None, None, None],
    };
    let endpoints = reply.endpoints.map(|all| all.into_iter().map(endpoint_partitions).collect());
    StreamsGroupHeartbeatResponse {
        error_code: reply.error,
        error_message: reply.message,
        member_id: reply.member_id.to_string(),
        member_epoch: reply.epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        task_offset_interval_ms: reply.task_offset_interval_ms,
        acceptable_recovery_lag: reply.acceptable_recovery_lag,
        // Null would keep alive what was sent to clients before.
        status: Some(status.collect()),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        endpoint_information_epoch: reply.endpoint_epoch,
        partitions_by_user_endpoint: endpoints,
        topology_description_required: reply.describe,
        ..Default::default()
    }
}

fn task_ids(tasks: &Tasks) -> Vec<wire::StreamsTaskIds> {
    let ids = |(id, partitions): (&Arc<str>, &std::collections::BTreeSet<i32>)| {
        let partitions = partitions.iter().copied().collect();
        wire::StreamsTaskIds { subtopology_id: id.to_string(), partitions }
    };
    tasks.iter().map(ids).collect()
}

fn endpoint((host, port): Endpoint) -> wire::StreamsEndpoint {
    wire::StreamsEndpoint { host: host.to_string(), port }
}

fn endpoint_partitions(all: EndpointPartitions) -> wire::StreamsEndpointPartitions {
    let partitions = |topics: TopicPartitions| {
        let of = |(topic, partitions): (Arc<str>, Vec<i32>)| wire::StreamsTopicPartitions {
            topic: topic.to_string(),
            partitions,
        };
        topics.into_iter().map(of).collect()
    };
    wire::StreamsEndpointPartitions {
        user_endpoint: endpoint(all.endpoint),
        active_partitions: partitions(all.active),
        standby_partitions: partitions(all.standby),
    }
}

// Descriptions.

/// `in_full`: with what the application says of its nodes.
fn described(group: DescribedStreamsGroup, in_full: bool) -> StreamsGroupDescribed {
    let topology = group.topology.unwrap_or_default();
    let partitions = &group.configured.partitions;
    let subtopologies = topology.subtopologies.iter().map(|sub| described_part(sub, partitions));
    StreamsGroupDescribed {
        group_id: group.group.to_string(),
        group_state: group.state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        topology: Some(wire::StreamsDescribedTopology {
            epoch: topology.epoch,
            subtopologies: Some(subtopologies.collect()),
        }),
        members: group.members.into_iter().map(described_member).collect(),
        topology_description_status: match &group.description {
            _ if !in_full => NOT_REQUESTED,
            None => NOT_STORED,
            Some(_) => AVAILABLE,
        },
        topology_description: group.description.filter(|_| in_full).map(Arc::unwrap_or_clone),
        assignor_name: Some(assignor::NAME.to_owned()),
        ..Default::default()
    }
}

/// Internal topics have the number of partitions that was decided, if it was.
fn described_part(
    sub: &Subtopology,
    partitions: &BTreeMap<Arc<str>, i32>,
) -> wire::StreamsDescribedSubtopology {
    let names = |names: &[Arc<str>]| names.iter().map(ToString::to_string).collect();
    let topics = |topics: &[InternalTopic]| {
        let topic = |topic: &InternalTopic| wire::StreamsTopicInfo {
            name: topic.name.to_string(),
            partitions: partitions.get(&topic.name).copied().unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: key_values(&topic.configs),
        };
        topics.iter().map(topic).collect()
    };
    wire::StreamsDescribedSubtopology {
        subtopology_id: sub.id.to_string(),
        source_topics: names(&sub.sources),
        repartition_sink_topics: names(&sub.sinks),
        state_changelog_topics: topics(&sub.changelogs),
        repartition_source_topics: topics(&sub.repartitions),
    }
}

fn key_values(pairs: &Pairs) -> Vec<wire::StreamsKeyValue> {
    let pair = |(key, value): &(Arc<str>, Arc<str>)| wire::StreamsKeyValue {
        key: key.to_string(),
        value: value.to_string(),
    };
    pairs.iter().map(pair).collect()
}

fn described_member(m: DescribedStreamsMember) -> wire::StreamsGroupMember {
    let offsets = |all: &TaskOffsets| {
        let at = |((id, partition), offset): (&(Arc<str>, i32), &i64)| wire::StreamsTaskOffset {
            subtopology_id: id.to_string(),
            partition: *partition,
            offset: *offset,
        };
        all.iter().map(at).collect()
    };
    let assignment = |tasks: &TaskSets| wire::StreamsAssignment {
        active_tasks: task_ids(&tasks.active),
        standby_tasks: task_ids(&tasks.standby),
        warmup_tasks: task_ids(&tasks.warmup),
    };
    wire::StreamsGroupMember {
        member_id: m.member_id.to_string(),
        member_epoch: m.epoch,
        instance_id: m.instance_id.map(|i| i.to_string()),
        rack_id: m.rack.map(|r| r.to_string()),
        client_id: m.client.id.to_string(),
        client_host: m.client.host.to_string(),
        topology_epoch: m.topology_epoch,
        process_id: m.process_id.to_string(),
        user_endpoint: m.endpoint.map(endpoint),
        client_tags: key_values(&m.tags),
        task_offsets: offsets(&m.offsets),
        task_end_offsets: offsets(&m.end_offsets),
        assignment: assignment(&usable_tasks(&m.assigned)),
        target_assignment: assignment(&m.target),
        is_classic: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_no_client_should_send_are_refused() {
        let sub = |id: &str| wire::StreamsSubtopology {
            subtopology_id: id.into(),
            source_topics: vec!["in".into()],
            ..Default::default()
        };
        let first = || StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 1,
            topology: Some(wire::StreamsTopology { epoch: 0, subtopologies: vec![sub("0")] }),
            active_tasks: Some(vec![]),
            standby_tasks: Some(vec![]),
            warmup_tasks: Some(vec![]),
            ..Default::default()
        };
        let parts = |r: &mut StreamsGroupHeartbeatRequest| {
            r.topology.take().map(|t| t.subtopologies).unwrap_or_default()
        };
        let with = |change: &dyn Fn(&mut Vec<wire::StreamsSubtopology>)| {
            let mut request = first();
            let mut subtopologies = parts(&mut request);
            change(&mut subtopologies);
            request.topology = Some(wire::StreamsTopology { epoch: 0, subtopologies });
            request
        };
        let check = |r| heartbeat_call(r, &Client::default()).err().map(|refused| refused.error);
        assert_eq!(check(first()), None);
        type Change = fn(&mut StreamsGroupHeartbeatRequest);
        let wrong: [Change; 11] = [
            |r| r.group_id = " ".into(),
            |r| r.member_id = String::new(),
            |r| r.instance_id = Some(String::new()),
            |r| r.rack_id = Some(" ".into()),
            |r| r.member_epoch = -3,
            |r| (r.member_epoch, r.topology) = (-2, None),
            |r| r.rebalance_timeout_ms = -1,
            |r| r.topology = None,
            |r| r.member_epoch = 1,
            |r| r.standby_tasks = None,
            |r| r.active_tasks = Some(vec![wire::StreamsTaskIds::default()]),
        ];
        for (n, change) in wrong.into_iter().enumerate() {
            let mut request = first();
            change(&mut request);
            assert_eq!(check(request), Some(ErrorCode::InvalidRequest), "{n}");
        }
        let invalid = Some(ErrorCode::StreamsInvalidTopology);
        let changelog =
            wire::StreamsTopicInfo { name: "c".into(), partitions: 1, ..Default::default() };
        assert_eq!(check(with(&|t| t[0].source_topics = vec!["a b".into()])), invalid);
        assert_eq!(
            check(with(&|t| t[0].source_topics = vec!["__consumer_offsets".into()])),
            invalid
        );
        assert_eq!(
            check(with(&|t| t[0].state_changelog_topics = vec![changelog.clone()])),
            invalid
        );
        assert_eq!(check(with(&|t| t.push(sub("0")))), invalid);
        let regex = with(&|t| t[0].source_topic_regex = vec!["a.*".into()]);
        assert_eq!(check(regex), Some(ErrorCode::InvalidRequest));
    }
}
