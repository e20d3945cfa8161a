//! The consumer group APIs (KIP-848): they exist once the feature `group.version` is finalized.

use crate::{
    base::ErrorCode,
    coordinator::{
        Client, Coordinators, Settings,
        group::{
            calls::{Call, Reply},
            consumer::{
                calls::{ConsumerHeartbeatCall, ConsumerHeartbeatReply, DescribedConsumerGroup},
                heartbeat::ApiError,
                member::{LEAVE_EPOCH, LEAVE_STATIC_EPOCH, without_epochs},
                records::Partitions,
            },
        },
        runtime::calls::expect_reply,
    },
    metadata::{Image, features::GROUP_VERSION},
    server::{
        api::{
            allowed,
            groups::{client, text},
        },
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
    },
    wire::api::consumer_groups::{
        self as wire, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
        ConsumerGroupDescribed, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    },
};

/// From this version on members make their ids themselves (KIP-1082).
const MEMBER_IDS_FROM: i16 = 1;

/// Whether the cluster has consumer groups, and this broker serves them
/// (`KafkaApis.isConsumerGroupProtocolEnabled`).
fn enabled(broker: &Broker) -> bool {
    let served = &broker.settings.group.rebalance_protocols;
    broker.image().features().level(GROUP_VERSION) >= 1
        && served.iter().any(|p| p.eq_ignore_ascii_case("consumer"))
}

/// ConsumerGroupHeartbeat.
pub(crate) async fn consumer_group_heartbeat(
    broker: &Broker,
    caller: &Caller,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if !enabled(broker) {
        let error_code = ErrorCode::UnsupportedVersion;
        return ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
    }
    broker.groups.consumer_group_heartbeat(request, caller.version, &client(caller)).await
}

/// ConsumerGroupDescribe.
pub(crate) fn consumer_group_describe(
    broker: &Broker,
    caller: &Caller,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    if !enabled(broker) {
        let refused = request.group_ids.into_iter().map(|group_id| ConsumerGroupDescribed {
            error_code: ErrorCode::UnsupportedVersion,
            group_id,
            ..Default::default()
        });
        return ConsumerGroupDescribeResponse { groups: refused.collect(), ..Default::default() };
    }
    let ids = std::mem::take(&mut request.group_ids);
    let describe = |id| {
        let one = ConsumerGroupDescribeRequest { group_ids: vec![id], ..request };
        broker.groups.consumer_group_describe(&one).groups.pop().unwrap_or_default()
    };
    let reject = |group_id, error_message| ConsumerGroupDescribed {
        error_code: EXCEEDED,
        error_message,
        group_id,
        ..Default::default()
    };
    let groups = Tally::new(&broker.settings, caller).entries(ids, describe, reject);
    let mut response = ConsumerGroupDescribeResponse { groups, ..Default::default() };
    if request.include_authorized_operations {
        for group in response.groups.iter_mut().filter(|g| g.error_code == ErrorCode::None) {
            group.authorized_operations = allowed::GROUP;
        }
    }
    response
}

impl Coordinators {
    /// ConsumerGroupHeartbeat.
    pub async fn consumer_group_heartbeat(
        &self,
        request: ConsumerGroupHeartbeatRequest,
        version: i16,
        client: &Client,
    ) -> ConsumerGroupHeartbeatResponse {
        let call = heartbeat_call(request, version, client, self.unique(), self.settings());
        let reply = match call {
            Ok(call) => {
                let partition = self.partition_of(&call.group);
                let result = self.call(partition, Call::ConsumerHeartbeat(Box::new(call))).await;
                let failed = |error| ConsumerHeartbeatReply::error(error, None);
                expect_reply!(result, Reply::ConsumerHeartbeat, failed)
            }
            Err(ApiError { error, message }) => ConsumerHeartbeatReply::error(error, message),
        };
        heartbeat_response(reply)
    }

    /// ConsumerGroupDescribe, for all the groups it names. Authorized operations are the handler's.
    #[must_use]
    pub fn consumer_group_describe(
        &self,
        request: &ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let image = self.image();
        let describe = |id: &String| match self
            .found(id, "consumer", |shard| shard.describe_consumer_group(id))
        {
            Ok(found) => described(found, &image),
            Err((error, why)) => not_described(id, error, why),
        };
        let groups = request.group_ids.iter().map(describe).collect();
        ConsumerGroupDescribeResponse { groups, ..Default::default() }
    }
}

/// ConsumerGroupHeartbeat, or what refuses it before it reaches a group
/// (`throwIfConsumerGroupHeartbeatRequestIsInvalid`).
///
/// # Errors
/// `InvalidRequest`, `UnsupportedAssignor`.
fn heartbeat_call(
    request: ConsumerGroupHeartbeatRequest,
    version: i16,
    client: &Client,
    unique: [u8; 16],
    settings: &Settings,
) -> Result<ConsumerHeartbeatCall, ApiError> {
    let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let epoch = request.member_epoch;
    let blank = |text: &Option<String>| text.as_ref().is_some_and(|t| t.trim().is_empty());
    let needs_id = version >= MEMBER_IDS_FROM || epoch > 0 || epoch == LEAVE_EPOCH;
    if needs_id && request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    } else if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    } else if blank(&request.instance_id) {
        return invalid("InstanceId can't be empty.");
    } else if blank(&request.rack_id) {
        return invalid("RackId can't be empty.");
    } else if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        } else if request.topic_partitions.as_ref().is_none_or(|t| !t.is_empty()) {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        } else if request.subscribed_topic_names.is_none()
            && request.subscribed_topic_regex.is_none()
        {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                 (re-)joining.",
            );
        }
    } else if epoch == LEAVE_STATIC_EPOCH && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if epoch < LEAVE_STATIC_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    let offered = || settings.consumer.assignors.iter().map(|a| a.name());
    if let Some(wanted) = &request.server_assignor
        && !offered().any(|name| name == wanted)
    {
        let offered: Vec<_> = offered().collect();
        return Err(ApiError::new(
            ErrorCode::UnsupportedAssignor,
            format!(
                "ServerAssignor {wanted} is not supported. Supported assignors: {}.",
                offered.join(", ")
            ),
        ));
    }
    let names = request.subscribed_topic_names;
    Ok(ConsumerHeartbeatCall {
        group: request.group_id.into(),
        client: client.clone(),
        member_id: request.member_id.into(),
        epoch,
        instance_id: text(request.instance_id),
        rack: text(request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: names.map(|names| names.into_iter().map(Into::into).collect()),
        regex: text(request.subscribed_topic_regex),
        assignor: text(request.server_assignor),
        owned: request.topic_partitions.map(partitions),
        unique,
    })
}

fn partitions(topics: Vec<wire::HeartbeatTopicPartitions>) -> Partitions {
    let mut out = Partitions::new();
    for topic in topics.into_iter().filter(|t| !t.partitions.is_empty()) {
        out.entry(topic.topic_id).or_default().extend(topic.partitions);
    }
    out
}

fn heartbeat_response(reply: ConsumerHeartbeatReply) -> ConsumerGroupHeartbeatResponse {
    let assignment = reply.assignment.map(|partitions| {
        let topics = partitions.into_iter().map(|(topic_id, partitions)| {
            let partitions = partitions.into_iter().collect();
            wire::HeartbeatTopicPartitions { topic_id, partitions }
        });
        wire::HeartbeatAssignment { topic_partitions: topics.collect() }
    });
    ConsumerGroupHeartbeatResponse {
        throttle_time_ms: 0,
        error_code: reply.error,
        error_message: reply.message,
        member_id: reply.member_id.map(|id| id.to_string()),
        member_epoch: reply.epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        assignment,
    }
}

/// A group that could not be described.
fn not_described(
    group_id: &str,
    error_code: ErrorCode,
    error_message: Option<String>,
) -> ConsumerGroupDescribed {
    ConsumerGroupDescribed {
        error_code,
        error_message,
        group_id: group_id.to_owned(),
        ..Default::default()
    }
}

/// Topics that are gone are left out.
fn described(group: DescribedConsumerGroup, image: &Image) -> ConsumerGroupDescribed {
    let members = group.members.into_iter().map(|m| {
        let mut has = without_epochs(&m.assigned);
        for (topic, partitions) in without_epochs(&m.revoking) {
            has.entry(topic).or_default().extend(partitions);
        }
        wire::ConsumerGroupMember {
            member_id: m.member_id.to_string(),
            instance_id: m.instance_id.map(|i| i.to_string()),
            rack_id: m.rack.map(|r| r.to_string()),
            member_epoch: m.epoch,
            client_id: m.client.id.to_string(),
            client_host: m.client.host.to_string(),
            subscribed_topic_names: m.topics.iter().map(ToString::to_string).collect(),
            subscribed_topic_regex: m.regex.map(|r| r.to_string()),
            assignment: assignment(&has, image),
            target_assignment: assignment(&m.target, image),
            member_type: i8::from(!m.classic),
        }
    });
    ConsumerGroupDescribed {
        error_code: ErrorCode::None,
        error_message: None,
        group_id: group.group.to_string(),
        group_state: group.state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: group.assignor.to_string(),
        members: members.collect(),
        ..Default::default()
    }
}

fn assignment(partitions: &Partitions, image: &Image) -> wire::DescribedAssignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        let topic = image.topics().by_id(*id)?;
        Some(wire::DescribedTopicPartitions {
            topic_id: *id,
            topic_name: topic.name.to_string(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    wire::DescribedAssignment { topic_partitions: topics.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first() -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 1_000,
            subscribed_topic_names: Some(vec!["a".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        }
    }

    fn check(request: ConsumerGroupHeartbeatRequest, version: i16) -> ErrorCode {
        let settings = Settings::default();
        let call = heartbeat_call(request, version, &Client::default(), [0; 16], &settings);
        call.err().map_or(ErrorCode::None, |refused| refused.error)
    }

    #[test]
    fn requests_that_no_client_should_send_are_refused() {
        type Change = fn(&mut ConsumerGroupHeartbeatRequest);
        let wrong: [Change; 8] = [
            |r| r.group_id = " ".into(),
            |r| r.member_id = String::new(),
            |r| r.instance_id = Some(String::new()),
            |r| r.rack_id = Some(String::new()),
            |r| r.rebalance_timeout_ms = -1,
            |r| r.topic_partitions = None,
            |r| r.subscribed_topic_names = None,
            |r| r.member_epoch = -3,
        ];
        for (n, change) in wrong.into_iter().enumerate() {
            let mut request = first();
            change(&mut request);
            assert_eq!(check(request, 1), ErrorCode::InvalidRequest, "{n}");
        }
        assert_eq!(check(first(), 1), ErrorCode::None);
        let old = ConsumerGroupHeartbeatRequest { member_id: String::new(), ..first() };
        assert_eq!(check(old, 0), ErrorCode::None, "the coordinator makes the id");
        let leaves = ConsumerGroupHeartbeatRequest { member_epoch: -2, ..first() };
        assert_eq!(check(leaves, 1), ErrorCode::InvalidRequest, "a dynamic member is not back");
        let assignor = Some("sticky".to_owned());
        let unknown = ConsumerGroupHeartbeatRequest { server_assignor: assignor, ..first() };
        assert_eq!(check(unknown, 1), ErrorCode::UnsupportedAssignor);
    }
}
