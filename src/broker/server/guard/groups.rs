//! Groups and their offsets. Topics within them are resolved and authorized by `api/groups::Names`.

use std::sync::Arc;

use super::{Access, Guarded, Verdict, partly, take_denied};
use crate::{
    base::ErrorCode::{
        self, ClusterAuthorizationFailed, GroupAuthorizationFailed,
        TransactionalIdAuthorizationFailed,
    },
    metadata::acls::{Operation, ResourceKind},
    server::api::allowed,
    wire::api::{
        group_offsets::{
            OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
            OffsetCommitResponseTopic, OffsetDeleteRequest, OffsetDeleteResponse,
            OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponseGroup,
            OffsetFetchResponsePartition, OffsetFetchResponseTopic,
        },
        groups::{
            Coordinator, DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
            DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, FindCoordinatorRequest,
            FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
            JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
            ListGroupsResponse, SyncGroupRequest, SyncGroupResponse,
        },
    },
};

macro_rules! of_members {
    ($($request:ident => $response:ident: $operation:ident;)*) => { $(
        impl Guarded for $request {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$response> {
                if access.group(Operation::$operation, &self.group_id) {
                    return Verdict::Pass;
                }
                let error_code = GroupAuthorizationFailed;
                Verdict::Rejected($response { error_code, ..Default::default() })
            }
        }
    )* };
}

of_members! {
    JoinGroupRequest => JoinGroupResponse: Read;
    SyncGroupRequest => SyncGroupResponse: Read;
    HeartbeatRequest => HeartbeatResponse: Read;
    LeaveGroupRequest => LeaveGroupResponse: Read;
    OffsetDeleteRequest => OffsetDeleteResponse: Delete;
}

impl Guarded for FindCoordinatorRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<FindCoordinatorResponse> {
        let (kind, code) = match self.key_type {
            0 => (ResourceKind::Group, GroupAuthorizationFailed),
            1 => (ResourceKind::TransactionalId, TransactionalIdAuthorizationFailed),
            2 if access.version >= 6 => {
                return match access.cluster(Operation::ClusterAction) {
                    true => Verdict::Pass,
                    false => Verdict::Rejected(FindCoordinatorResponse {
                        coordinators: self
                            .coordinator_keys
                            .iter()
                            .map(|key| nowhere(key.clone(), ClusterAuthorizationFailed))
                            .collect(),
                        ..Default::default()
                    }),
                };
            }
            // The handler says that there are no such coordinators.
            _ => return Verdict::Pass,
        };
        if access.version < 4 {
            return match access.may(Operation::Describe, kind, &self.key) {
                true => Verdict::Pass,
                false => Verdict::Rejected(FindCoordinatorResponse {
                    error_code: code,
                    node_id: -1,
                    port: -1,
                    ..Default::default()
                }),
            };
        }
        let denied = take_denied(&mut self.coordinator_keys, |key| {
            access.may(Operation::Describe, kind, key)
        });
        partly(denied, move |reply: &mut FindCoordinatorResponse, denied| {
            reply.coordinators.extend(denied.into_iter().map(|key| nowhere(key, code)));
        })
    }
}

fn nowhere(key: String, error_code: ErrorCode) -> Coordinator {
    Coordinator { key, node_id: -1, port: -1, error_code, ..Default::default() }
}

impl Guarded for ListGroupsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<ListGroupsResponse> {
        if access.can_see(ResourceKind::Cluster, super::CLUSTER) {
            return Verdict::Pass;
        }
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |reply: &mut ListGroupsResponse| {
            reply.groups.retain(|group| access.can_see(ResourceKind::Group, &group.group_id));
        }))
    }
}

impl Guarded for DescribeGroupsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeGroupsResponse> {
        let denied = take_denied(&mut self.groups, |id| access.group(Operation::Describe, id));
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |reply: &mut DescribeGroupsResponse| {
            for group in &mut reply.groups {
                shown(&access, &group.group_id, &mut group.authorized_operations);
            }
            reply.groups.extend(denied.into_iter().map(|group_id| {
                let error_code = GroupAuthorizationFailed;
                DescribedGroup { error_code, group_id, ..Default::default() }
            }));
        }))
    }
}

/// What they may do to the group, if requested.
pub(super) fn shown(access: &Access, group: &str, operations: &mut i32) {
    if *operations != allowed::NOT_REQUESTED {
        *operations = access.operations(ResourceKind::Group, group);
    }
}

impl Guarded for DeleteGroupsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DeleteGroupsResponse> {
        let denied = take_denied(&mut self.groups_names, |id| access.group(Operation::Delete, id));
        partly(denied, |reply: &mut DeleteGroupsResponse, denied| {
            reply.results.extend(denied.into_iter().map(|group_id| DeletableGroupResult {
                group_id,
                error_code: GroupAuthorizationFailed,
                ..Default::default()
            }));
        })
    }
}

impl Guarded for OffsetCommitRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<OffsetCommitResponse> {
        if access.group(Operation::Read, &self.group_id) {
            return Verdict::Pass;
        }
        let topics = self.topics.iter().map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|p| OffsetCommitResponsePartition {
                    partition_index: p.partition_index,
                    error_code: GroupAuthorizationFailed,
                })
                .collect(),
        });
        Verdict::Rejected(OffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() })
    }
}

impl Guarded for OffsetFetchRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<OffsetFetchResponse> {
        let error_code = GroupAuthorizationFailed;
        if access.version >= 8 {
            let denied =
                take_denied(&mut self.groups, |g| access.group(Operation::Describe, &g.group_id));
            return partly(denied, move |reply: &mut OffsetFetchResponse, denied| {
                reply.groups.extend(denied.into_iter().map(|group| OffsetFetchResponseGroup {
                    group_id: group.group_id,
                    error_code,
                    ..Default::default()
                }));
            });
        }
        if access.group(Operation::Describe, &self.group_id) {
            return Verdict::Pass;
        }
        // Version 1 has only per-partition errors.
        let requested = self.topics.iter().flatten().filter(|_| access.version < 2);
        let topics = requested.map(|topic| OffsetFetchResponseTopic {
            name: topic.name.clone(),
            partitions: topic
                .partition_indexes
                .iter()
                .map(|partition| OffsetFetchResponsePartition {
                    partition_index: *partition,
                    committed_offset: -1,
                    metadata: Some(String::new()),
                    error_code,
                    ..Default::default()
                })
                .collect(),
        });
        let topics = topics.collect();
        Verdict::Rejected(OffsetFetchResponse { topics, error_code, ..Default::default() })
    }
}
