//! CreateTopics, CreatePartitions: forwarded to the active controller.

use std::collections::BTreeSet;

use crate::{
    base::ErrorCode,
    metadata::Topic,
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    server::{
        context::{Admin, Caller},
        forward::{Failure, code, uuid},
    },
    wire::api::topics::{
        CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreatePartitionsRequest,
        CreatePartitionsResponse, CreatePartitionsTopicResult, CreateTopicsRequest,
        CreateTopicsResponse,
    },
};

/// A topic to create, as the controller wants it.
pub(crate) fn creatable(topic: CreatableTopic) -> pb::CreatableTopic {
    pb::CreatableTopic {
        name: topic.name,
        num_partitions: topic.num_partitions,
        replication_factor: i32::from(topic.replication_factor),
        is_default_factor: false,
        assignments: topic
            .assignments
            .into_iter()
            .map(|a| pb::ReplicaAssignment {
                partition: a.partition_index,
                broker_ids: a.broker_ids,
            })
            .collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|c| pb::ConfigEntry { name: c.name, value: c.value })
            .collect(),
    }
}

/// CreateTopics.
pub(crate) async fn create_topics(
    node: &dyn Admin,
    caller: &Caller,
    mut request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let default = node.settings().cluster.num_partitions;
    let late = if request.validate_only {
        Vec::new()
    } else {
        // The first version that knows the error.
        put_off(caller, 6, &mut request.topics, |t| match (t.assignments.len(), t.num_partitions) {
            (0, -1) => default,
            (0, count) => count,
            (count, _) => i32::try_from(count).unwrap_or(i32::MAX),
        })
    };
    let names: Vec<String> = request.topics.iter().map(|t| t.name.clone()).collect();
    let command = pb::CreateTopics {
        describable: names.clone(),
        topics: request.topics.into_iter().map(creatable).collect(),
        validate_only: request.validate_only,
    };
    let done = node.submit(Command::CreateTopics(command), request.timeout_ms).await;
    let mut topics: Vec<_> = match done {
        Ok(Reply::CreateTopics(reply)) => {
            reply.topics.into_iter().map(|t| created(t, caller.version)).collect()
        }
        other => {
            let failure = Failure::of(other);
            let unique: BTreeSet<String> = names.into_iter().collect();
            unique
                .into_iter()
                .map(|name| CreatableTopicResult {
                    name,
                    error_code: failure.code,
                    error_message: failure.message.clone(),
                    ..Default::default()
                })
                .collect()
        }
    };
    topics.extend(late.into_iter().map(|topic| CreatableTopicResult {
        name: topic.name,
        error_code: ErrorCode::ThrottlingQuotaExceeded,
        error_message: Some(QUOTA_EXCEEDED.to_owned()),
        ..Default::default()
    }));
    CreateTopicsResponse { throttle_time_ms: 0, topics }
}

/// What Kafka says with `ThrottlingQuotaExceeded`.
pub(super) const QUOTA_EXCEEDED: &str = "The throttling quota has been exceeded.";

/// Counts the partitions that a request makes or deletes, and takes out what is too much for the
/// client's quota; clients before version `strict` only wait afterwards.
pub(super) fn put_off<T>(
    caller: &Caller,
    strict: i16,
    topics: &mut Vec<T>,
    partitions: impl Fn(&T) -> i32,
) -> Vec<T> {
    let Some(allowance) = &caller.allowance else { return Vec::new() };
    let may = |topic: &T| {
        let count = usize::try_from(partitions(topic)).unwrap_or(0);
        allowance.may_mutate(count, caller.version >= strict)
    };
    let (now, late) = std::mem::take(topics).into_iter().partition(may);
    *topics = now;
    late
}

fn created(topic: pb::CreatableTopicResult, version: i16) -> CreatableTopicResult {
    let configs = topic.configs.into_iter().map(|c| CreatableTopicConfigs {
        name: c.name,
        value: c.value,
        read_only: c.read_only,
        config_source: i8::try_from(c.source).unwrap_or(-1),
        is_sensitive: c.is_sensitive,
    });
    let error_code = code(topic.error);
    let refused = error_code != ErrorCode::None;
    CreatableTopicResult {
        name: topic.name,
        topic_id: uuid(&topic.topic_id),
        error_code,
        error_message: topic.error_message,
        topic_config_error_code: code(topic.topic_config_error),
        num_partitions: if refused { -1 } else { topic.num_partitions },
        replication_factor: if refused {
            -1
        } else {
            i16::try_from(topic.replication_factor).unwrap_or(-1)
        },
        configs: (version >= 5 && !refused).then(|| configs.collect()),
    }
}

/// CreatePartitions.
pub(crate) async fn create_partitions(
    node: &dyn Admin,
    caller: &Caller,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let image = node.image();
    let late = put_off(caller, 3, &mut request.topics, |t| {
        t.count - image.topics().by_name(&t.name).map_or(0, Topic::partition_count)
    });
    let names: Vec<String> = request.topics.iter().map(|t| t.name.clone()).collect();
    let topics = request.topics.into_iter().map(|t| pb::CreatePartitionsTopic {
        name: t.name,
        count: t.count,
        has_assignments: t.assignments.is_some(),
        assignments: t
            .assignments
            .unwrap_or_default()
            .into_iter()
            .map(|a| pb::NodeList { nodes: a.broker_ids })
            .collect(),
    });
    let command =
        pb::CreatePartitions { topics: topics.collect(), validate_only: request.validate_only };
    let done = node.submit(Command::CreatePartitions(command), request.timeout_ms).await;
    let mut results: Vec<_> = match done {
        Ok(Reply::CreatePartitions(reply)) => reply
            .topics
            .into_iter()
            .map(|t| CreatePartitionsTopicResult {
                name: t.name,
                error_code: code(t.error),
                error_message: t.error_message,
            })
            .collect(),
        other => {
            let failure = Failure::of(other);
            names
                .into_iter()
                .map(|name| CreatePartitionsTopicResult {
                    name,
                    error_code: failure.code,
                    error_message: failure.message.clone(),
                })
                .collect()
        }
    };
    results.extend(late.into_iter().map(|topic| CreatePartitionsTopicResult {
        name: topic.name,
        error_code: ErrorCode::ThrottlingQuotaExceeded,
        error_message: Some(QUOTA_EXCEEDED.to_owned()),
    }));
    CreatePartitionsResponse { throttle_time_ms: 0, results }
}
