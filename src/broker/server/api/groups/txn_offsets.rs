//! TxnOffsetCommit: a transaction commits offsets of a group
//! (`KafkaApis.handleTxnOffsetCommitRequest`).

use std::sync::Arc;

use super::{
    Names, OFFSETS_TOPIC, TopicNames,
    offsets::{Topics, decided, sort},
    recreated, text,
};
use crate::{
    base::{ErrorCode, PartitionId, Uuid},
    coordinator::{
        group::{
            calls::{Call, Reply},
            offsets::calls::{
                CommitCall, CommitPartition, CommitReply, CommitTopic, TxnCommitCall,
            },
        },
        runtime::calls::{append_error, expect_reply},
    },
    metadata::acls,
    replica::{partition::ApiError, table::Slot, txn::VerificationGuard},
    server::{
        context::{Broker, Caller},
        dispatch::Outcome,
        txn_verifier::{Operation, Writer},
    },
    wire::api::txn::{
        TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
        TxnOffsetCommitResponseTopic,
    },
};

/// Producers before this version may crash at an unexpected COORDINATOR_LOAD_IN_PROGRESS.
const KNOWS_LOADING_FROM: i16 = 2;
/// From this version on topics go by id, and the errors of member epochs are known (KIP-1319).
const TOPIC_IDS_FROM: i16 = 6;

/// TxnOffsetCommit.
pub(crate) fn txn_offset_commit(
    broker: &Arc<Broker>,
    caller: Caller,
    request: TxnOffsetCommitRequest,
) -> Outcome {
    let broker = Arc::clone(broker);
    Outcome::Later(Box::pin(async move {
        let writer = Writer {
            transactional_id: request.transactional_id.clone(),
            producer: (request.producer_id, request.producer_epoch),
            operation: Operation::of_offset_commit(caller.version),
        };
        let names =
            Names { image: broker.image(), caller: &caller, operation: acls::Operation::Read };
        let (mut call, mut topics) = commit_call(request, caller.version, &names);
        recreated::reject_stale(&broker, &mut call, &mut topics).await;
        let reply = commit(&broker, &writer, call).await;
        let reply = reply.unwrap_or_else(CommitReply::error);
        caller.chunks(&response(topics, &reply, caller.version))
    }))
}

async fn commit(
    broker: &Broker,
    writer: &Writer,
    commit: CommitCall,
) -> Result<CommitReply, ErrorCode> {
    if commit.topics.is_empty() {
        return Ok(CommitReply::error(ErrorCode::None));
    }
    if commit.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let partition = broker.groups.partition_of(&commit.group);
    let guard = admission(broker, writer, partition).await.map_err(|error| match error {
        // One that every client retries without rediscovering the coordinator.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        e => append_error(e),
    })?;
    let (producer_id, producer_epoch) = writer.producer;
    let call = TxnCommitCall { producer_id, producer_epoch, guard, commit };
    let result = broker.groups.call(partition, Call::TxnCommit(call)).await;
    Ok(expect_reply!(result, Reply::Commit, CommitReply::error))
}

/// What the transaction's coordinator says to the partition of `__consumer_offsets` that keeps the
/// group: `None` if the transaction is open there already, and no request is needed.
async fn admission(
    broker: &Broker,
    writer: &Writer,
    partition: PartitionId,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let slot: Option<Arc<Slot>> = broker.replicas.by_name(OFFSETS_TOPIC, partition);
    let wanted = [(slot.ok_or(ErrorCode::NotLeaderOrFollower)?, -1)];
    let mut found = writer.begin(broker, &wanted);
    broker.verifier.verify(broker, writer, &wanted, &mut found).await;
    let found = found.pop().unwrap_or_else(|| Err(ApiError::from(ErrorCode::NetworkException)));
    found.map_err(|error| error.code)
}

/// What the group is to commit; without topics if nothing is left.
fn commit_call(
    request: TxnOffsetCommitRequest,
    version: i16,
    names: &dyn TopicNames,
) -> (CommitCall, Topics) {
    let (mut accepted, mut topics) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let partitions = topic.partitions.into_iter().map(|p| CommitPartition {
            partition: p.partition_index,
            offset: p.committed_offset,
            leader_epoch: p.committed_leader_epoch,
            metadata: p.committed_metadata.unwrap_or_default().into(),
        });
        // The group needs the id in every version: it checks an earlier member epoch against the
        // epoch in which each partition was assigned (KIP-1251).
        let found: Result<(Arc<str>, Uuid), ErrorCode> = match version >= TOPIC_IDS_FROM {
            true => names.name_of(topic.topic_id).map(|name| (name, topic.topic_id)),
            false => names.id_of(&topic.name).map(|id| (topic.name.as_str().into(), id)),
        };
        let name = found.as_ref().map(|(name, _)| &**name).map_err(|error| *error);
        let (codes, partitions) = sort(name, partitions, names);
        if let Ok((name, topic_id)) = found
            && !partitions.is_empty()
        {
            accepted.push(CommitTopic { name, topic_id, partitions });
        }
        topics.push((topic.name, topic.topic_id, codes));
    }
    let call = CommitCall {
        group: request.group_id.into(),
        generation: request.generation_id,
        member_id: request.member_id.into(),
        instance_id: text(request.group_instance_id),
        retention_ms: None,
        knows_group_id_not_found: version >= TOPIC_IDS_FROM,
        topics: accepted,
    };
    (call, topics)
}

fn response(topics: Topics, reply: &CommitReply, version: i16) -> TxnOffsetCommitResponse {
    let mut responses = reply.topics.iter().flat_map(|(_, _, p)| p.iter().map(|(_, e)| *e));
    let topics = topics.into_iter().map(|(name, topic_id, codes)| {
        let partition = |(partition_index, code)| TxnOffsetCommitResponsePartition {
            partition_index,
            error_code: match code {
                ErrorCode::CoordinatorLoadInProgress if version < KNOWS_LOADING_FROM => {
                    ErrorCode::CoordinatorNotAvailable
                }
                code => code,
            },
        };
        let partitions = decided(codes, &mut responses, reply.error).map(partition).collect();
        TxnOffsetCommitResponseTopic { name, topic_id, partitions }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}
