//! Transactions: by their ids, and by the topics and groups that they write to.

use std::sync::Arc;

use super::{Access, Gated, Guarded, Verdict, partly, take_denied};
use crate::{
    base::ErrorCode::{
        self, ClusterAuthorizationFailed, GroupAuthorizationFailed, OperationNotAttempted,
        TopicAuthorizationFailed, TransactionalIdAuthorizationFailed, UnknownTopicOrPartition,
    },
    metadata::acls::{Operation, ResourceKind},
    wire::api::{
        cluster::{InitProducerIdRequest, InitProducerIdResponse},
        txn::{
            AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnPartitionResult,
            AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
            AddPartitionsToTxnTopicResult, DescribeTransactionsRequest,
            DescribeTransactionsResponse, DescribedTransactionState, EndTxnRequest, EndTxnResponse,
            ListTransactionsRequest, ListTransactionsResponse, TxnOffsetCommitRequest,
            TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
            TxnOffsetCommitResponseTopic, WritableTxnMarkerPartitionResult,
            WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersRequest,
            WriteTxnMarkersResponse,
        },
    },
};

/// Up to this version clients send it themselves; from the next one brokers do it for them.
const ADD_CLIENT_VERSION_MAX: i16 = 3;

impl Guarded for InitProducerIdRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<InitProducerIdResponse> {
        let refused = |error_code| {
            let producer_epoch = -1;
            Verdict::Rejected(InitProducerIdResponse {
                error_code,
                producer_epoch,
                ..Default::default()
            })
        };
        match &self.transactional_id {
            Some(id) if !access.txn(Operation::Write, id) => {
                refused(TransactionalIdAuthorizationFailed)
            }
            None if !access.somewhere(Operation::Write, ResourceKind::Topic)
                && !access.cluster(Operation::IdempotentWrite) =>
            {
                refused(ClusterAuthorizationFailed)
            }
            _ => Verdict::Pass,
        }
    }
}

/// The same error for every partition of a topic, or by topic.
fn not_added(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topic = |topic: &AddPartitionsToTxnTopic| {
        let results = topic.partitions.iter().map(|partition| AddPartitionsToTxnPartitionResult {
            partition_index: *partition,
            partition_error_code: code(&topic.name, *partition),
        });
        let results_by_partition = results.collect();
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition }
    };
    topics.iter().map(topic).collect()
}

impl Guarded for AddPartitionsToTxnRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AddPartitionsToTxnResponse> {
        if access.version > ADD_CLIENT_VERSION_MAX {
            if access.cluster(Operation::ClusterAction) {
                return Verdict::Pass;
            }
            let error_code = ClusterAuthorizationFailed;
            return Verdict::Rejected(AddPartitionsToTxnResponse {
                error_code,
                ..Default::default()
            });
        }
        let topics = &self.v3_and_below_topics;
        let results = if access.txn(Operation::Write, &self.v3_and_below_transactional_id) {
            let may =
                |topic: &&AddPartitionsToTxnTopic| access.topic(Operation::Write, &topic.name);
            let denied: Vec<_> = topics.iter().filter(|t| !may(t)).map(|t| &*t.name).collect();
            if denied.is_empty() {
                return Verdict::Pass;
            }
            not_added(topics, |name, partition| {
                let known = access.image.topics().by_name(name);
                match known.and_then(|t| t.partition(partition)) {
                    _ if denied.contains(&name) => TopicAuthorizationFailed,
                    Some(_) => OperationNotAttempted,
                    None => UnknownTopicOrPartition,
                }
            })
        } else {
            not_added(topics, |_, _| TransactionalIdAuthorizationFailed)
        };
        Verdict::Rejected(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..Default::default()
        })
    }
}

impl Guarded for AddOffsetsToTxnRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<AddOffsetsToTxnResponse> {
        let error_code = if !access.txn(Operation::Write, &self.transactional_id) {
            TransactionalIdAuthorizationFailed
        } else if !access.group(Operation::Read, &self.group_id) {
            GroupAuthorizationFailed
        } else {
            return Verdict::Pass;
        };
        Verdict::Rejected(AddOffsetsToTxnResponse { throttle_time_ms: 0, error_code })
    }
}

impl Guarded for EndTxnRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<EndTxnResponse> {
        if access.txn(Operation::Write, &self.transactional_id) {
            return Verdict::Pass;
        }
        let error_code = TransactionalIdAuthorizationFailed;
        Verdict::Rejected(EndTxnResponse { error_code, ..Default::default() })
    }
}

impl Guarded for WriteTxnMarkersRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<WriteTxnMarkersResponse> {
        let alter = access.decide(Operation::Alter, ResourceKind::Cluster, super::CLUSTER);
        if alter.allowed || access.cluster(Operation::ClusterAction) {
            return Verdict::Pass;
        }
        let refused = |partition: &i32| WritableTxnMarkerPartitionResult {
            partition_index: *partition,
            error_code: ClusterAuthorizationFailed,
        };
        let markers = self.markers.iter().map(|marker| WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: marker
                .topics
                .iter()
                .map(|topic| WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: topic.partition_indexes.iter().map(refused).collect(),
                })
                .collect(),
        });
        Verdict::Rejected(WriteTxnMarkersResponse { markers: markers.collect() })
    }
}

impl Gated for TxnOffsetCommitRequest {
    fn rejection(&self, access: &Access) -> Option<TxnOffsetCommitResponse> {
        let error_code = if !access.txn(Operation::Write, &self.transactional_id) {
            TransactionalIdAuthorizationFailed
        } else if !access.group(Operation::Read, &self.group_id) {
            GroupAuthorizationFailed
        } else {
            return None;
        };
        let topics = self.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|p| TxnOffsetCommitResponsePartition {
                    partition_index: p.partition_index,
                    error_code,
                })
                .collect(),
        });
        Some(TxnOffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() })
    }
}

impl Guarded for DescribeTransactionsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeTransactionsResponse> {
        let denied =
            take_denied(&mut self.transactional_ids, |id| access.txn(Operation::Describe, id));
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |response: &mut DescribeTransactionsResponse| {
            for found in &mut response.transaction_states {
                found.topics.retain(|topic| access.can_see(ResourceKind::Topic, &topic.topic));
            }
            response.transaction_states.extend(denied.into_iter().map(|id| {
                let error_code = TransactionalIdAuthorizationFailed;
                DescribedTransactionState { error_code, transactional_id: id, ..Default::default() }
            }));
        }))
    }
}

impl Guarded for ListTransactionsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<ListTransactionsResponse> {
        let access = Arc::clone(access);
        let all = vec![()];
        partly(all, move |response: &mut ListTransactionsResponse, _| {
            let kind = ResourceKind::TransactionalId;
            response.transaction_states.retain(|txn| access.can_see(kind, &txn.transactional_id));
        })
    }
}
