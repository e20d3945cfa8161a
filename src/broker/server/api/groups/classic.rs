//! Requests of classic group members: JoinGroup, SyncGroup, Heartbeat, LeaveGroup.

use bytes::Bytes;

use super::{client, text};
use crate::{
    base::ErrorCode,
    coordinator::{
        Client, Coordinators, Settings,
        group::{
            calls::{Call, Reply},
            classic::calls::{
                HeartbeatCall, JoinCall, JoinReply, LeaveCall, LeaveReply, Leaving, Protocol,
                SyncCall, SyncReply,
            },
        },
        runtime::calls::expect_reply,
    },
    server::context::{Broker, Caller},
    wire::api::groups::{
        HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
        JoinGroupResponseMember, LeaveGroupRequest, LeaveGroupResponse, MemberResponse,
        SyncGroupRequest, SyncGroupResponse,
    },
};

/// JoinGroup.
pub(crate) async fn join_group(
    broker: &Broker,
    caller: &Caller,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    broker.groups.join_group(request, caller.version, &client(caller)).await
}

/// SyncGroup.
pub(crate) async fn sync_group(
    broker: &Broker,
    caller: &Caller,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    broker.groups.sync_group(request, caller.version).await
}

/// Heartbeat.
pub(crate) async fn heartbeat(
    broker: &Broker,
    _caller: &Caller,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    broker.groups.heartbeat(request).await
}

/// LeaveGroup.
pub(crate) async fn leave_group(
    broker: &Broker,
    caller: &Caller,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    broker.groups.leave_group(request, caller.version).await
}

impl Coordinators {
    /// JoinGroup. Waits until the rebalance ends.
    pub async fn join_group(
        &self,
        request: JoinGroupRequest,
        version: i16,
        client: &Client,
    ) -> JoinGroupResponse {
        let member_id = request.member_id.clone();
        let reply = match join_call(request, version, client, self.unique(), self.settings()) {
            Ok(call) => {
                let result = self.call(self.partition_of(&call.group), Call::Join(call)).await;
                expect_reply!(result, Reply::Join, |error| JoinReply::error("", error))
            }
            Err(error) => JoinReply::error(member_id, error),
        };
        join_response(reply)
    }

    /// SyncGroup. Waits until the leader's assignment is stored.
    pub async fn sync_group(&self, request: SyncGroupRequest, version: i16) -> SyncGroupResponse {
        let reply = match sync_call(request, version) {
            Ok(call) => {
                let result = self.call(self.partition_of(&call.group), Call::Sync(call)).await;
                expect_reply!(result, Reply::Sync, SyncReply::error)
            }
            Err(error) => SyncReply::error(error),
        };
        sync_response(reply)
    }

    /// Heartbeat. While the shard loads the member is left in peace.
    pub async fn heartbeat(&self, request: HeartbeatRequest) -> HeartbeatResponse {
        let error_code = match heartbeat_call(request) {
            Ok(call) => {
                let result = self.call(self.partition_of(&call.group), Call::Heartbeat(call)).await;
                expect_reply!(result, Reply::Heartbeat, |error| match error {
                    ErrorCode::CoordinatorLoadInProgress => ErrorCode::None,
                    e => e,
                })
            }
            Err(error) => error,
        };
        HeartbeatResponse { error_code, ..Default::default() }
    }

    /// LeaveGroup.
    pub async fn leave_group(
        &self,
        request: LeaveGroupRequest,
        version: i16,
    ) -> LeaveGroupResponse {
        let reply = match leave_call(request, version) {
            Ok(call) => {
                let result = self.call(self.partition_of(&call.group), Call::Leave(call)).await;
                expect_reply!(result, Reply::Leave, LeaveReply::error)
            }
            Err(error) => LeaveReply::error(error),
        };
        leave_response(reply, version)
    }
}

/// Bytes that are kept longer than the request they came in, which they would hold in memory.
fn kept(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// JoinGroup, or what refuses it before it reaches a group.
///
/// # Errors
/// `InvalidGroupId`, `InvalidSessionTimeout`.
fn join_call(
    request: JoinGroupRequest,
    version: i16,
    client: &Client,
    unique: [u8; 16],
    settings: &Settings,
) -> Result<JoinCall, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let allowed = settings.min_session_timeout_ms..=settings.max_session_timeout_ms;
    if !allowed.contains(&request.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    let protocols = request.protocols.into_iter();
    let protocols =
        protocols.map(|p| Protocol { name: p.name.into(), metadata: kept(&p.metadata) }).collect();
    Ok(JoinCall {
        group: request.group_id.into(),
        client: client.clone(),
        member_id: request.member_id.into(),
        instance_id: text(request.group_instance_id),
        protocol_type: request.protocol_type.into(),
        protocols,
        session_timeout_ms: request.session_timeout_ms,
        // Version 0 has one timeout for both.
        rebalance_timeout_ms: match version {
            0 => request.session_timeout_ms,
            _ => request.rebalance_timeout_ms,
        },
        must_know_id: version >= 4,
        can_skip_assignment: version >= 9,
        unique,
    })
}

fn join_response(reply: JoinReply) -> JoinGroupResponse {
    let members = reply.members.into_iter().map(|m| JoinGroupResponseMember {
        member_id: m.member_id.to_string(),
        group_instance_id: m.instance_id.map(|i| i.to_string()),
        metadata: m.metadata,
    });
    JoinGroupResponse {
        error_code: reply.error,
        generation_id: reply.generation,
        protocol_type: reply.protocol_type.map(|t| t.to_string()),
        // Before version 7 null is written as the empty string.
        protocol_name: reply.protocol.map(|p| p.to_string()),
        leader: reply.leader.to_string(),
        skip_assignment: reply.skip_assignment,
        member_id: reply.member_id.to_string(),
        members: members.collect(),
        ..Default::default()
    }
}

/// SyncGroup, or what refuses it before it reaches a group.
///
/// # Errors
/// `InvalidGroupId`; `InconsistentGroupProtocol` if version 5 names no protocol.
fn sync_call(request: SyncGroupRequest, version: i16) -> Result<SyncCall, ErrorCode> {
    if version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let assignments = request.assignments.into_iter();
    Ok(SyncCall {
        group: request.group_id.into(),
        generation: request.generation_id,
        member_id: request.member_id.into(),
        instance_id: text(request.group_instance_id),
        protocol_type: text(request.protocol_type),
        protocol: text(request.protocol_name),
        assignments: assignments.map(|a| (a.member_id.into(), kept(&a.assignment))).collect(),
    })
}

fn sync_response(reply: SyncReply) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code: reply.error,
        protocol_type: reply.protocol_type.map(|t| t.to_string()),
        protocol_name: reply.protocol.map(|p| p.to_string()),
        assignment: reply.assignment,
        ..Default::default()
    }
}

/// Heartbeat, or what refuses it before it reaches a group.
///
/// # Errors
/// `InvalidGroupId`.
fn heartbeat_call(request: HeartbeatRequest) -> Result<HeartbeatCall, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(HeartbeatCall {
        group: request.group_id.into(),
        generation: request.generation_id,
        member_id: request.member_id.into(),
        instance_id: text(request.group_instance_id),
    })
}

/// LeaveGroup, or what refuses it before it reaches a group. Up to version 2 one member leaves.
///
/// # Errors
/// `InvalidGroupId`.
fn leave_call(request: LeaveGroupRequest, version: i16) -> Result<LeaveCall, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let members = match version {
        ..=2 => vec![Leaving { member_id: request.member_id.into(), instance_id: None }],
        _ => request
            .members
            .into_iter()
            .map(|m| Leaving {
                member_id: m.member_id.into(),
                instance_id: text(m.group_instance_id),
            })
            .collect(),
    };
    Ok(LeaveCall { group: request.group_id.into(), members })
}

/// Up to version 2 the member's error is the error of the whole.
fn leave_response(reply: LeaveReply, version: i16) -> LeaveGroupResponse {
    let first = reply.members.first().map_or(ErrorCode::None, |(_, error)| *error);
    if version <= 2 {
        let error_code = if reply.error == ErrorCode::None { first } else { reply.error };
        return LeaveGroupResponse { error_code, ..Default::default() };
    }
    let members = reply.members.into_iter().map(|(leaving, error_code)| MemberResponse {
        member_id: leaving.member_id.to_string(),
        group_instance_id: leaving.instance_id.map(|i| i.to_string()),
        error_code,
    });
    LeaveGroupResponse { error_code: reply.error, members: members.collect(), ..Default::default() }
}
