//! Share groups. ShareFetch and ShareAcknowledge partitions are authorized by their handler, which
//! finds their names.

use std::sync::Arc;

use super::{Access, Gated, Guarded, Verdict, partly, take_denied};
use crate::{
    base::ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    },
    metadata::{
        acls::{Operation, ResourceKind},
        features::SHARE_VERSION,
    },
    wire::api::{
        share_fetch::{
            ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest,
            ShareFetchResponse,
        },
        share_groups::{
            AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
            AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
            DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
            DeleteShareGroupOffsetsResponseTopic, DescribeShareGroupOffsetsRequest,
            DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
            DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
        },
        share_state::{
            DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
            InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
            ReadShareGroupStateRequest, ReadShareGroupStateResponse,
            ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
            ReadStatePartitionResult, ReadStateResult, ReadStateSummaryPartitionResult,
            ReadStateSummaryResult, StatePartitionResult, StateResult, WriteShareGroupStateRequest,
            WriteShareGroupStateResponse,
        },
    },
};

/// Whether there are share groups; if not, the handler says so before anything else.
fn is_off(access: &Access) -> bool {
    access.image.features().level(SHARE_VERSION) < 1
}

macro_rules! of_members {
    ($($request:ident => $response:ident;)*) => { $(
        impl Gated for $request {
            fn rejection(&self, access: &Access) -> Option<$response> {
                let group = self.group_id.as_deref().unwrap_or_default();
                if is_off(access) || access.group(Operation::Read, group) {
                    return None;
                }
                Some($response { error_code: GroupAuthorizationFailed, ..Default::default() })
            }
        }
    )* };
}

of_members! {
    ShareFetchRequest => ShareFetchResponse;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse;
}

impl Guarded for DescribeShareGroupOffsetsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeShareGroupOffsetsResponse> {
        if is_off(access) {
            return Verdict::Pass;
        }
        let denied =
            take_denied(&mut self.groups, |g| access.group(Operation::Describe, &g.group_id));
        let mut hidden = Vec::new();
        for group in &mut self.groups {
            let named = group.topics.as_mut();
            hidden.push(named.map(|topics| {
                take_denied(topics, |t| access.topic(Operation::Describe, &t.topic_name))
            }));
        }
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |reply: &mut DescribeShareGroupOffsetsResponse| {
            for (group, hidden) in reply.groups.iter_mut().zip(hidden) {
                let Some(hidden) = hidden else {
                    group.topics.retain(|t| access.can_see(ResourceKind::Topic, &t.topic_name));
                    continue;
                };
                group.topics.extend(hidden.into_iter().map(|topic| {
                    let refused = |partition: &i32| DescribeShareGroupOffsetsResponsePartition {
                        partition_index: *partition,
                        start_offset: -1,
                        error_code: TopicAuthorizationFailed,
                        ..Default::default()
                    };
                    DescribeShareGroupOffsetsResponseTopic {
                        partitions: topic.partitions.iter().map(refused).collect(),
                        topic_name: topic.topic_name,
                        ..Default::default()
                    }
                }));
            }
            reply.groups.extend(denied.into_iter().map(|group| {
                DescribeShareGroupOffsetsResponseGroup {
                    group_id: group.group_id,
                    error_code: GroupAuthorizationFailed,
                    ..Default::default()
                }
            }));
        }))
    }
}

impl Guarded for AlterShareGroupOffsetsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AlterShareGroupOffsetsResponse> {
        if is_off(access) {
            return Verdict::Pass;
        }
        if !access.group(Operation::Read, &self.group_id) {
            let error_code = GroupAuthorizationFailed;
            return Verdict::Rejected(AlterShareGroupOffsetsResponse {
                error_code,
                ..Default::default()
            });
        }
        let denied =
            take_denied(&mut self.topics, |t| access.topic(Operation::Read, &t.topic_name));
        partly(denied, |reply: &mut AlterShareGroupOffsetsResponse, denied| {
            reply.responses.extend(denied.into_iter().map(|topic| {
                let refused =
                    topic.partitions.iter().map(|p| AlterShareGroupOffsetsResponsePartition {
                        partition_index: p.partition_index,
                        error_code: TopicAuthorizationFailed,
                        error_message: None,
                    });
                AlterShareGroupOffsetsResponseTopic {
                    partitions: refused.collect(),
                    topic_name: topic.topic_name,
                    ..Default::default()
                }
            }));
        })
    }
}

impl Guarded for DeleteShareGroupOffsetsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DeleteShareGroupOffsetsResponse> {
        if is_off(access) {
            return Verdict::Pass;
        }
        if !access.group(Operation::Delete, &self.group_id) {
            let error_code = GroupAuthorizationFailed;
            return Verdict::Rejected(DeleteShareGroupOffsetsResponse {
                error_code,
                ..Default::default()
            });
        }
        let denied =
            take_denied(&mut self.topics, |t| access.topic(Operation::Read, &t.topic_name));
        partly(denied, |reply: &mut DeleteShareGroupOffsetsResponse, denied| {
            reply.responses.extend(denied.into_iter().map(|topic| {
                DeleteShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name,
                    error_code: TopicAuthorizationFailed,
                    ..Default::default()
                }
            }));
        })
    }
}

/// Requests to share coordinators: from brokers alone.
macro_rules! of_brokers {
    ($($request:ident => $response:ident, $topic:ident, $partition:ident;)*) => { $(
        impl Guarded for $request {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$response> {
                if access.cluster(Operation::ClusterAction) {
                    return Verdict::Pass;
                }
                let results = self.topics.iter().map(|topic| $topic {
                    topic_id: topic.topic_id,
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|p| $partition {
                            partition: p.partition,
                            error_code: ClusterAuthorizationFailed,
                            ..Default::default()
                        })
                        .collect(),
                });
                Verdict::Rejected($response { results: results.collect() })
            }
        }
    )* };
}

of_brokers! {
    InitializeShareGroupStateRequest
        => InitializeShareGroupStateResponse, StateResult, StatePartitionResult;
    ReadShareGroupStateRequest
        => ReadShareGroupStateResponse, ReadStateResult, ReadStatePartitionResult;
    WriteShareGroupStateRequest
        => WriteShareGroupStateResponse, StateResult, StatePartitionResult;
    DeleteShareGroupStateRequest
        => DeleteShareGroupStateResponse, StateResult, StatePartitionResult;
    ReadShareGroupStateSummaryRequest
        => ReadShareGroupStateSummaryResponse, ReadStateSummaryResult,
           ReadStateSummaryPartitionResult;
}
