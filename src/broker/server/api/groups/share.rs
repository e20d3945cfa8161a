//! ShareGroupHeartbeat and ShareGroupDescribe (KIP-932): they exist once the feature `share.version`
//! is finalized.

use crate::{
    base::ErrorCode,
    coordinator::{
        Client, Coordinators,
        group::{
            assignor::simple,
            calls::{Call, Reply},
            consumer::{heartbeat::ApiError, records::Partitions},
            share::{
                calls::{DescribedShareGroup, ShareHeartbeatCall, ShareHeartbeatReply},
                group::LEAVE_EPOCH,
            },
        },
        runtime::calls::expect_reply,
    },
    metadata::{Image, features::SHARE_VERSION},
    server::{
        api::{
            allowed,
            groups::{client, text},
        },
        budget::{EXCEEDED, Tally},
        context::{Broker, Caller},
    },
    wire::api::share_groups::{
        self as wire, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupDescribed,
        ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    },
};

/// A member id is at most as long as a UUID in text (`KafkaApis.isMemberIdValid`), in UTF-16 code
/// units.
const MEMBER_ID_MAX: usize = 36;

/// Whether the cluster has share groups (`KafkaApis.isShareGroupProtocolEnabled`).
pub(super) fn enabled(broker: &Broker) -> bool {
    broker.image().features().level(SHARE_VERSION) >= 1
}

/// ShareGroupHeartbeat.
pub(crate) async fn share_group_heartbeat(
    broker: &Broker,
    caller: &Caller,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    if !enabled(broker) {
        let error_code = ErrorCode::UnsupportedVersion;
        return ShareGroupHeartbeatResponse { error_code, ..Default::default() };
    }
    broker.groups.share_group_heartbeat(request, &client(caller)).await
}

/// ShareGroupDescribe.
pub(crate) fn share_group_describe(
    broker: &Broker,
    caller: &Caller,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    if !enabled(broker) {
        let refused = request.group_ids.into_iter().map(|group_id| ShareGroupDescribed {
            error_code: ErrorCode::UnsupportedVersion,
            group_id,
            ..Default::default()
        });
        return ShareGroupDescribeResponse { groups: refused.collect(), ..Default::default() };
    }
    let ids = std::mem::take(&mut request.group_ids);
    let describe = |id| {
        let one = ShareGroupDescribeRequest { group_ids: vec![id], ..request };
        broker.groups.share_group_describe(&one).groups.pop().unwrap_or_default()
    };
    let reject = |group_id, error_message| ShareGroupDescribed {
        error_code: EXCEEDED,
        error_message,
        group_id,
        ..Default::default()
    };
    let groups = Tally::new(&broker.settings, caller).entries(ids, describe, reject);
    let mut response = ShareGroupDescribeResponse { groups, ..Default::default() };
    if request.include_authorized_operations {
        for group in response.groups.iter_mut().filter(|g| g.error_code == ErrorCode::None) {
            group.authorized_operations = allowed::GROUP;
        }
    }
    response
}

impl Coordinators {
    /// ShareGroupHeartbeat. Partitions that the member's topics bring along are initialized beside;
    /// members are given them by a later heartbeat.
    pub(crate) async fn share_group_heartbeat(
        &self,
        request: ShareGroupHeartbeatRequest,
        client: &Client,
    ) -> ShareGroupHeartbeatResponse {
        let reply = match heartbeat_call(request, client) {
            Ok(call) => {
                let partition = self.partition_of(&call.group);
                let result = self.call(partition, Call::ShareHeartbeat(Box::new(call))).await;
                let failed = |error| ShareHeartbeatReply::error(error, None);
                expect_reply!(result, Reply::ShareHeartbeat, failed)
            }
            Err(ApiError { error, message }) => ShareHeartbeatReply::error(error, message),
        };
        heartbeat_response(reply)
    }

    /// ShareGroupDescribe, for all the groups it names. Authorized operations are the handler's.
    #[must_use]
    pub(crate) fn share_group_describe(
        &self,
        request: &ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let image = self.image();
        let describe =
            |id: &String| match self.found(id, "share", |shard| shard.describe_share_group(id)) {
                Ok(found) => described(found, &image),
                Err((error, why)) => not_described(id, error, why),
            };
        let groups = request.group_ids.iter().map(describe).collect();
        ShareGroupDescribeResponse { groups, ..Default::default() }
    }
}

/// ShareGroupHeartbeat, or what refuses it before it reaches a group
/// (`throwIfShareGroupHeartbeatRequestIsInvalid`).
///
/// # Errors
/// `InvalidRequest`.
fn heartbeat_call(
    request: ShareGroupHeartbeatRequest,
    client: &Client,
) -> Result<ShareHeartbeatCall, ApiError> {
    let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let id = &request.member_id;
    let first = request.member_epoch == 0;
    if id.is_empty() || id.encode_utf16().count() > MEMBER_ID_MAX {
        return invalid("Invalid member id in the request.");
    } else if id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    } else if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        return invalid("RackId can't be empty.");
    } else if first && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) {
        return invalid("SubscribedTopicNames must be set in first request.");
    } else if request.member_epoch < LEAVE_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    let topics = request.subscribed_topic_names;
    Ok(ShareHeartbeatCall {
        group: request.group_id.into(),
        client: client.clone(),
        member_id: request.member_id.into(),
        epoch: request.member_epoch,
        rack: text(request.rack_id),
        topics: topics.map(|names| names.into_iter().map(Into::into).collect()),
    })
}

fn heartbeat_response(reply: ShareHeartbeatReply) -> ShareGroupHeartbeatResponse {
    let assignment = reply.assignment.map(|partitions| {
        let topics = partitions.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter().copied().collect();
            wire::ShareHeartbeatTopicPartitions { topic_id: *topic, partitions }
        });
        wire::ShareHeartbeatAssignment { topic_partitions: topics.collect() }
    });
    ShareGroupHeartbeatResponse {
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
) -> ShareGroupDescribed {
    let group_id = group_id.to_owned();
    ShareGroupDescribed { error_code, error_message, group_id, ..Default::default() }
}

/// Topics that are gone are left out.
fn described(group: DescribedShareGroup, image: &Image) -> ShareGroupDescribed {
    let members = group.members.into_iter().map(|m| wire::ShareGroupMember {
        member_id: m.member_id.to_string(),
        rack_id: m.rack.map(|r| r.to_string()),
        member_epoch: m.epoch,
        client_id: m.client.id.to_string(),
        client_host: m.client.host.to_string(),
        subscribed_topic_names: m.topics.iter().map(ToString::to_string).collect(),
        assignment: assignment(&m.assigned, image),
    });
    ShareGroupDescribed {
        group_id: group.group.to_string(),
        group_state: group.state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: simple::NAME.to_owned(),
        members: members.collect(),
        ..Default::default()
    }
}

fn assignment(partitions: &Partitions, image: &Image) -> wire::ShareGroupAssignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        let topic = image.topics().by_id(*id)?;
        Some(wire::ShareGroupTopicPartitions {
            topic_id: *id,
            topic_name: topic.name.to_string(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    wire::ShareGroupAssignment { topic_partitions: topics.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_no_client_should_send_are_refused() {
        let first = || ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(vec!["a".into()]),
            ..Default::default()
        };
        type Change = fn(&mut ShareGroupHeartbeatRequest);
        let wrong: [Change; 8] = [
            |r| r.group_id = " ".into(),
            |r| r.member_id = String::new(),
            |r| r.member_id = " ".into(),
            |r| r.member_id = "x".repeat(37),
            |r| r.rack_id = Some(String::new()),
            |r| r.subscribed_topic_names = None,
            |r| r.subscribed_topic_names = Some(Vec::new()),
            |r| r.member_epoch = -2,
        ];
        let check = |r| heartbeat_call(r, &Client::default()).err().map(|refused| refused.error);
        for (n, change) in wrong.into_iter().enumerate() {
            let mut request = first();
            change(&mut request);
            assert_eq!(check(request), Some(ErrorCode::InvalidRequest), "{n}");
        }
        assert_eq!(check(first()), None);
        let leaves = ShareGroupHeartbeatRequest {
            member_epoch: -1,
            subscribed_topic_names: None,
            ..first()
        };
        assert_eq!(check(leaves), None);
    }
}
