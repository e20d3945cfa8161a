//! What the requests that can fail name, and how their responses carry an error. No I/O.

use super::rules::{Filter, Names};
use crate::{
    base::{ErrorCode, Uuid},
    wire::{
        Records, Request,
        api::{cluster, consumer_groups, fetch, group_offsets, groups, produce, share_groups, txn},
    },
};

/// Whether a rule is about the topic with this name or id.
pub(super) type Selection<'a> = &'a (dyn Fn(&str, Uuid) -> bool + Sync);

pub(super) trait Target: Request {
    /// Besides the client.
    const FILTERS: &[Filter];

    /// Its group and transactional id.
    fn names(&self) -> Names {
        Names::new()
    }

    fn topics(&self) -> Vec<(&str, Uuid)> {
        Vec::new()
    }

    fn has_response(&self) -> bool {
        true
    }

    /// Changes what would hide later requests from the rules. Returns whether it did.
    fn adapt(&mut self) -> bool {
        false
    }

    /// The response for the selected topics, which it takes out of the request.
    fn reject(&mut self, selected: Selection<'_>, error_code: ErrorCode) -> Self::Response;

    /// Adds the result of [`Self::reject`] to the node's response for the other topics.
    fn merge(_response: &mut Self::Response, _rejected: Self::Response) {}

    fn took_effect(response: &Self::Response, selected: Selection<'_>) -> bool;
}

/// Requests without topics, whose response has one error code.
macro_rules! whole_requests {
    ($($request:ty: $($filter:ident = $field:ident),+;)*) => {$(
        impl Target for $request {
            const FILTERS: &[Filter] = &[$(Filter::$filter),+];

            fn names(&self) -> Names {
                [$(named(Filter::$filter, self.$field.clone())),+].concat()
            }

            fn reject(&mut self, _: Selection<'_>, error_code: ErrorCode) -> Self::Response {
                Self::Response { error_code, ..Default::default() }
            }

            fn took_effect(response: &Self::Response, _: Selection<'_>) -> bool {
                response.error_code == ErrorCode::None
            }
        }
    )*};
}

whole_requests! {
    groups::JoinGroupRequest: Group = group_id;
    groups::SyncGroupRequest: Group = group_id;
    groups::HeartbeatRequest: Group = group_id;
    consumer_groups::ConsumerGroupHeartbeatRequest: Group = group_id;
    share_groups::ShareGroupHeartbeatRequest: Group = group_id;
    cluster::InitProducerIdRequest: TransactionalId = transactional_id;
    txn::EndTxnRequest: TransactionalId = transactional_id;
}

/// The two ways to commit offsets, which differ only in the names of their types.
macro_rules! commits {
    ($($module:ident::{$request:ident, $topic:ident, $partition:ident}:
        $($filter:ident = $field:ident),+;)*) => {$(
        impl Target for $module::$request {
            const FILTERS: &[Filter] = &[Filter::Topic, $(Filter::$filter),+];

            fn names(&self) -> Names {
                [$(named(Filter::$filter, self.$field.clone())),+].concat()
            }

            fn topics(&self) -> Vec<(&str, Uuid)> {
                self.topics.iter().map(|topic| (topic.name.as_str(), topic.topic_id)).collect()
            }

            fn reject(&mut self, selected: Selection<'_>, error_code: ErrorCode) -> Self::Response {
                let failed = |partition_index| $module::$partition { partition_index, error_code };
                let taken = self.topics.extract_if(.., |t| selected(&t.name, t.topic_id));
                let topics = taken.map(|t| $module::$topic {
                    name: t.name,
                    topic_id: t.topic_id,
                    partitions: t.partitions.iter().map(|p| failed(p.partition_index)).collect(),
                });
                Self::Response { topics: topics.collect(), throttle_time_ms: 0 }
            }

            fn merge(response: &mut Self::Response, rejected: Self::Response) {
                response.topics.extend(rejected.topics);
            }

            fn took_effect(response: &Self::Response, selected: Selection<'_>) -> bool {
                let topics = response.topics.iter().filter(|t| selected(&t.name, t.topic_id));
                topics.flat_map(|t| &t.partitions).any(|p| p.error_code == ErrorCode::None)
            }
        }
    )*};
}

commits! {
    group_offsets::{OffsetCommitRequest, OffsetCommitResponseTopic, OffsetCommitResponsePartition}:
        Group = group_id;
    txn::{TxnOffsetCommitRequest, TxnOffsetCommitResponseTopic, TxnOffsetCommitResponsePartition}:
        Group = group_id, TransactionalId = transactional_id;
}

pub(super) fn named(filter: Filter, name: impl Into<Option<String>>) -> Names {
    name.into().map(|name| (filter, name)).into_iter().collect()
}

impl Target for produce::ProduceRequest {
    const FILTERS: &[Filter] = &[Filter::Topic, Filter::TransactionalId];

    fn names(&self) -> Names {
        named(Filter::TransactionalId, self.transactional_id.clone())
    }

    fn topics(&self) -> Vec<(&str, Uuid)> {
        self.topic_data.iter().map(|topic| (topic.name.as_str(), topic.topic_id)).collect()
    }

    fn has_response(&self) -> bool {
        self.acks != 0
    }

    fn reject(&mut self, selected: Selection<'_>, error_code: ErrorCode) -> Self::Response {
        let failed = |index| produce::PartitionProduceResponse {
            index,
            error_code,
            base_offset: -1,
            ..Default::default()
        };
        let taken = self.topic_data.extract_if(.., |topic| selected(&topic.name, topic.topic_id));
        let responses = taken.map(|topic| produce::TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: topic.partition_data.iter().map(|p| failed(p.index)).collect(),
        });
        Self::Response { responses: responses.collect(), ..Default::default() }
    }

    fn merge(response: &mut Self::Response, rejected: Self::Response) {
        response.responses.extend(rejected.responses);
    }

    fn took_effect(response: &Self::Response, selected: Selection<'_>) -> bool {
        let topics = response.responses.iter().filter(|t| selected(&t.name, t.topic_id));
        topics.flat_map(|t| &t.partition_responses).any(|p| p.error_code == ErrorCode::None)
    }
}

impl Target for fetch::FetchRequest {
    const FILTERS: &[Filter] = &[Filter::Topic];

    fn topics(&self) -> Vec<(&str, Uuid)> {
        self.topics.iter().map(|topic| (topic.topic.as_str(), topic.topic_id)).collect()
    }

    /// The requests of a fetch session omit their topics. So none begins, as on a broker whose
    /// session cache is full.
    fn adapt(&mut self) -> bool {
        let begins_session = self.session_epoch == 0;
        if begins_session {
            self.session_epoch = -1;
        }
        begins_session
    }

    fn reject(&mut self, selected: Selection<'_>, error_code: ErrorCode) -> Self::Response {
        // A broker does not wait for records when it has an error to return.
        self.max_wait_ms = 0;

        let failed = |partition_index| fetch::PartitionData {
            partition_index,
            error_code,
            high_watermark: -1,
            records: Records::EMPTY,
            ..Default::default()
        };
        let taken = self.topics.extract_if(.., |topic| selected(&topic.topic, topic.topic_id));
        let responses = taken.map(|topic| fetch::FetchableTopicResponse {
            topic: topic.topic,
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(|p| failed(p.partition)).collect(),
        });
        Self::Response { responses: responses.collect(), ..Default::default() }
    }

    fn merge(response: &mut Self::Response, rejected: Self::Response) {
        response.responses.extend(rejected.responses);
    }

    fn took_effect(response: &Self::Response, selected: Selection<'_>) -> bool {
        let topics = response.responses.iter().filter(|t| selected(&t.topic, t.topic_id));
        topics.flat_map(|t| &t.partitions).any(|p| p.error_code == ErrorCode::None)
    }
}
