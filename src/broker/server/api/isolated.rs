//! How a broker that is cut off from the cluster sends its clients away (`replica/isolation`).
//!
//! Naming no leader is not enough. librdkafka requests metadata only on connections it has, and
//! opens another only when it has none. So a redirected client that calls this broker again is
//! disconnected. Its first request is served, as a new client must learn of the other brokers.

use crate::{
    base::ErrorCode,
    replica::isolation,
    server::context::{Broker, Caller},
    wire::api::{metadata::MetadataResponse, produce::ProduceResponse},
};

/// Whether a Metadata request must close its connection.
pub(super) fn must_disconnect(broker: &Broker, caller: &Caller) -> bool {
    caller.pipeline.take_sent_away() && isolation::is_isolated(&broker.replicas)
}

/// Takes this broker out of `response` as the leader of the partitions that it has disowned.
pub(super) fn disown(broker: &Broker, caller: &Caller, response: &mut MetadataResponse) {
    if !isolation::is_isolated(&broker.replicas) {
        return;
    }

    for topic in &mut response.topics {
        for p in topic.partitions.iter_mut().filter(|p| p.leader_id == broker.node_id.0) {
            if isolation::disowns(&broker.replicas, topic.topic_id, p.partition_index) {
                p.error_code = ErrorCode::LeaderNotAvailable;
                p.leader_id = -1;
                caller.pipeline.note_sent_away();
            }
        }
    }
}

/// Notes a producer that `response` sends away. That also happens where no partition is disowned,
/// since a firewall that rejects connections looks like controllers that are gone.
pub(super) fn note_rejections(broker: &Broker, caller: &Caller, response: &ProduceResponse) {
    let mut partitions = response.responses.iter().flat_map(|t| &t.partition_responses);
    if partitions.any(|p| p.error_code == ErrorCode::NotLeaderOrFollower)
        && isolation::is_isolated(&broker.replicas)
    {
        caller.pipeline.note_sent_away();
    }
}
