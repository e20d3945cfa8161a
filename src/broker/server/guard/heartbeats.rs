//! Groups whose members say by heartbeats what they want: consumer groups (KIP-848), share groups
//! (KIP-932) and streams groups (KIP-1071).

use std::{mem::take, sync::Arc};

use super::{Access, Gated, Guarded, Verdict, groups::shown, take_denied};
use crate::{
    base::ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed},
    metadata::{
        acls::{Operation, ResourceKind},
        features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION},
    },
    server::api::groups::{
        streams::{may_be_named, topics_of},
        topologies::{NOT_TO_BE_HAD, topics_named},
    },
    wire::api::{
        consumer_groups::{
            ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupDescribed,
            ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
        },
        share_groups::{
            ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupDescribed,
            ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
        },
        streams_groups::{
            StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupDescribed,
            StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
            StreamsGroupTopologyDescriptionUpdateRequest,
            StreamsGroupTopologyDescriptionUpdateResponse,
        },
    },
};

/// What is said of a group that has a topic which is not to be seen.
const HIDDEN_TOPIC: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// Each kind of group by the feature that it needs: without it the handler refuses before anything else.
macro_rules! groups {
    ($(
        $feature:ident:
        $heartbeat:ident => $response:ident,
        $describe:ident => $descriptions:ident of $described:ident with $($assignment:ident)+;
    )*) => { $(
        /// Topics that a regular expression matches are authorized where it is looked up.
        impl Guarded for $heartbeat {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$response> {
                let mut topics = self.subscribed_topic_names.iter().flatten();
                let error_code = if access.image.features().level($feature) < 1 {
                    return Verdict::Pass;
                } else if !access.group(Operation::Read, &self.group_id) {
                    GroupAuthorizationFailed
                } else if !topics.all(|name| access.topic(Operation::Describe, name)) {
                    TopicAuthorizationFailed
                } else {
                    return Verdict::Pass;
                };
                Verdict::Rejected($response { error_code, ..Default::default() })
            }
        }

        impl Guarded for $describe {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$descriptions> {
                if access.image.features().level($feature) < 1 {
                    return Verdict::Pass;
                }
                let denied =
                    take_denied(&mut self.group_ids, |id| access.group(Operation::Describe, id));
                let access = Arc::clone(access);
                Verdict::Partly(Box::new(move |response: &mut $descriptions| {
                    for group in &mut response.groups {
                        shown(&access, &group.group_id, &mut group.authorized_operations);
                        let can_see_all = group.members.iter().all(|member| {
                            let assigned = [$(&member.$assignment),+].into_iter();
                            let assigned = assigned.flat_map(|all| &all.topic_partitions);
                            let mut topics = assigned
                                .map(|t| &t.topic_name)
                                .chain(&member.subscribed_topic_names);
                            topics.all(|name| access.can_see(ResourceKind::Topic, name))
                        });
                        if !can_see_all {
                            *group = $described {
                                error_code: TopicAuthorizationFailed,
                                error_message: Some(HIDDEN_TOPIC.to_owned()),
                                group_id: take(&mut group.group_id),
                                ..Default::default()
                            };
                        }
                    }
                    response.groups.extend(denied.into_iter().map(|group_id| {
                        let error_code = GroupAuthorizationFailed;
                        $described { error_code, group_id, ..Default::default() }
                    }));
                }))
            }
        }
    )* };
}

groups! {
    GROUP_VERSION:
        ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse,
        ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse of ConsumerGroupDescribed
            with assignment target_assignment;
    SHARE_VERSION:
        ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse,
        ShareGroupDescribeRequest => ShareGroupDescribeResponse of ShareGroupDescribed
            with assignment;
}

/// The handler itself checks whether missing topics may be created. A topology that names what no
/// application may use is rejected by it, too.
impl Gated for StreamsGroupHeartbeatRequest {
    fn rejection(&self, access: &Access) -> Option<StreamsGroupHeartbeatResponse> {
        let topics = || self.topology.iter().flat_map(topics_of);
        let error_code = if access.image.features().level(STREAMS_VERSION) < 1 {
            return None;
        } else if !access.group(Operation::Read, &self.group_id) {
            GroupAuthorizationFailed
        } else if topics().all(|name| may_be_named(name))
            && !topics().all(|name| access.topic(Operation::Describe, name))
        {
            TopicAuthorizationFailed
        } else {
            return None;
        };
        let status = Some(Vec::new());
        Some(StreamsGroupHeartbeatResponse { error_code, status, ..Default::default() })
    }
}

impl Guarded for StreamsGroupTopologyDescriptionUpdateRequest {
    fn guard(
        &mut self,
        access: &Arc<Access>,
    ) -> Verdict<StreamsGroupTopologyDescriptionUpdateResponse> {
        let is_on = access.image.features().level(STREAMS_VERSION) >= 1;
        if !is_on || access.group(Operation::Read, &self.group_id) {
            return Verdict::Pass;
        }
        let error_code = GroupAuthorizationFailed;
        Verdict::Rejected(StreamsGroupTopologyDescriptionUpdateResponse {
            error_code,
            ..Default::default()
        })
    }
}

impl Guarded for StreamsGroupDescribeRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<StreamsGroupDescribeResponse> {
        if access.image.features().level(STREAMS_VERSION) < 1 {
            return Verdict::Pass;
        }
        let denied = take_denied(&mut self.group_ids, |id| access.group(Operation::Describe, id));
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |response: &mut StreamsGroupDescribeResponse| {
            for group in &mut response.groups {
                shown(&access, &group.group_id, &mut group.authorized_operations);
                let parts = group.topology.iter().flat_map(|t| t.subtopologies.iter().flatten());
                let mut topics = parts.flat_map(|sub| {
                    let inner =
                        sub.state_changelog_topics.iter().chain(&sub.repartition_source_topics);
                    let named = sub.source_topics.iter().chain(&sub.repartition_sink_topics);
                    named.chain(inner.map(|topic| &topic.name))
                });
                if !topics.all(|name| access.can_see(ResourceKind::Topic, name)) {
                    *group = StreamsGroupDescribed {
                        error_code: TopicAuthorizationFailed,
                        error_message: Some(HIDDEN_TOPIC.to_owned()),
                        group_id: take(&mut group.group_id),
                        ..Default::default()
                    };
                }
                // It also names topics that are only written; Kafka shows those to everybody.
                let is_hidden = |name: &String| !access.can_see(ResourceKind::Topic, name);
                if group.topology_description.iter().flat_map(topics_named).any(is_hidden) {
                    group.topology_description = None;
                    group.topology_description_status = NOT_TO_BE_HAD;
                }
            }
            response.groups.extend(denied.into_iter().map(|group_id| {
                let error_code = GroupAuthorizationFailed;
                StreamsGroupDescribed { error_code, group_id, ..Default::default() }
            }));
        }))
    }
}
