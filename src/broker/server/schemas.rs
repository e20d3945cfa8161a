//! VltavaSchemas: the leader's part in the schema registry. It knows no schemas, only the log.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::context::{Broker, Caller};
use crate::{
    base::{ErrorCode, Offset, blocking},
    config::registry,
    replica::{
        partition::ApiError,
        table::{Slot, TopicRef},
    },
    wire::schemas::{SchemasRequest, SchemasResponse, action},
};

const WAIT: Duration = Duration::from_secs(10);
/// The protocol type of the group in which Confluent's registry and Karapace elect their writer.
const ELECTION_PROTOCOL: &str = "sr";

pub(super) async fn schemas(
    broker: &Broker,
    _: &Caller,
    request: SchemasRequest,
) -> SchemasResponse {
    let failed =
        |rejection: ApiError| SchemasResponse { error_code: rejection.code, ..Default::default() };
    carry_out(broker, &request).await.unwrap_or_else(failed)
}

async fn carry_out(broker: &Broker, request: &SchemasRequest) -> Result<SchemasResponse, ApiError> {
    if request.action == action::GROUPS {
        let listed = broker.groups.list_groups(Default::default());
        let live = listed.groups.into_iter().filter(|group| {
            group.protocol_type == ELECTION_PROTOCOL
                && !["Empty", "Dead"].contains(&&*group.group_state)
        });
        let groups = live.map(|group| group.group_id).collect();
        return Ok(SchemasResponse { error_code: listed.error_code, groups, ..Default::default() });
    }
    let slot = broker.replicas.find(TopicRef::Id(request.topic_id), 0, &broker.image)?;
    if *slot.topic != *registry::topic(&broker.settings) {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    match request.action {
        action::READ => return blocking::call(|| slot.read_after(request, broker.clock.now())),
        action::WAIT => await_commit(&slot, request.offset).await?,
        action::APPEND => append(broker, &slot, request).await?,
        _ => return Err(ErrorCode::InvalidRequest.into()),
    }
    Ok(SchemasResponse::default())
}

async fn await_commit(slot: &Slot, offset: Offset) -> Result<(), ApiError> {
    if let (_, Some(committed)) = slot.await_committed(-1, offset.min(Offset::MAX - 1))? {
        _ = slot.wait(committed, Some(Instant::now() + WAIT)).await;
    }
    Ok(())
}

async fn append(
    broker: &Broker,
    slot: &Arc<Slot>,
    request: &SchemasRequest,
) -> Result<(), ApiError> {
    match broker.replicas.append_at(slot, (request.leader_epoch, request.offset), &request.records)
    {
        Ok(None) => Ok(()),
        // Whatever ends the wait, the next leader may have the records.
        Ok(Some(committed)) => match slot.wait(committed, Some(Instant::now() + WAIT)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(ErrorCode::RequestTimedOut.into()),
        },
        // The writer can go on only when it can read what has overtaken it.
        Err(rejection) if rejection.code == ErrorCode::OffsetOutOfRange => {
            await_commit(slot, request.offset).await.and(Err(rejection))
        }
        Err(rejection) => Err(rejection),
    }
}
