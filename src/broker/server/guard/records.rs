//! Requests about records and their offsets. Handlers that respond in pieces authorize each topic
//! themselves: Produce, Fetch, ListOffsets, DeleteRecords.

use std::sync::Arc;

use super::{Access, Gated, Guarded, Verdict, partly, take_denied};
use crate::{
    base::ErrorCode::TopicAuthorizationFailed,
    metadata::acls::Operation,
    wire::api::{
        fetch::{FetchRequest, FetchResponse},
        offsets::{
            DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersPartitionResult,
            DescribeProducersRequest, DescribeProducersResponse, DescribeProducersTopicResult,
            EpochEndOffset, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest,
            OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
        },
        produce::{ProduceRequest, ProduceResponse},
    },
};

macro_rules! by_topic {
    ($($request:ident => $response:ident;)*) => { $(
        impl Gated for $request {
            fn rejection(&self, _: &Access) -> Option<$response> {
                None
            }
        }
    )* };
}

by_topic! {
    ProduceRequest => ProduceResponse;
    FetchRequest => FetchResponse;
    ListOffsetsRequest => ListOffsetsResponse;
    DeleteRecordsRequest => DeleteRecordsResponse;
}

impl Guarded for OffsetForLeaderEpochRequest {
    /// Followers send it, and consumers that check whether the log was truncated.
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<OffsetForLeaderEpochResponse> {
        let cluster = (Operation::ClusterAction, super::ResourceKind::Cluster, super::CLUSTER);
        if access.decide(cluster.0, cluster.1, cluster.2).allowed {
            return Verdict::Pass;
        }
        let denied = take_denied(&mut self.topics, |t| access.topic(Operation::Describe, &t.topic));
        partly(denied, |response: &mut OffsetForLeaderEpochResponse, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                OffsetForLeaderTopicResult {
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|p| EpochEndOffset {
                            error_code: TopicAuthorizationFailed,
                            partition: p.partition,
                            ..Default::default()
                        })
                        .collect(),
                    topic: topic.topic,
                }
            }));
        })
    }
}

impl Guarded for DescribeProducersRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeProducersResponse> {
        let denied = take_denied(&mut self.topics, |t| access.topic(Operation::Read, &t.name));
        partly(denied, |response: &mut DescribeProducersResponse, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                DescribeProducersTopicResult {
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|partition| DescribeProducersPartitionResult {
                            partition_index: *partition,
                            error_code: TopicAuthorizationFailed,
                            ..Default::default()
                        })
                        .collect(),
                    name: topic.name,
                }
            }));
        })
    }
}
