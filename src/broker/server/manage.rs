//! VltavaManage: translates between the wire and the active controller.

use bytes::Bytes;

use super::{
    context::{Admin, Caller},
    forward::{Failure, uuid},
};
use crate::{
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    wire::manage::{
        BrokerLoad, ManageRequest, ManageResponse, NodeRemoval, PartitionMove, RestorableTopic,
    },
};

/// Below a client's default request timeout.
const TIMEOUT_MS: i32 = 20_000;

/// Moves the named fields from each `$from` into a `$to`.
macro_rules! each {
    ($all:expr => $to:ident { $($field:ident),* $(; $other:ident = $convert:expr)? }) => {
        $all.into_iter()
            .map(|one| $to { $($other: $convert(&one.$other),)? $($field: one.$field),* })
            .collect()
    };
}

/// VltavaManage.
pub(super) async fn manage(node: &dyn Admin, _: &Caller, r: ManageRequest) -> ManageResponse {
    let command = Command::Manage(pb::Manage {
        action: r.action.into(),
        node: r.node,
        topic_id: Bytes::copy_from_slice(&r.topic_id.0),
        name: r.name,
        throttle: r.throttle,
        allow_fewer_racks: r.allow_fewer_racks,
    });
    let reply = match node.submit(command, TIMEOUT_MS).await {
        Ok(Reply::Manage(reply)) => reply,
        other => {
            let Failure { code: error_code, message: error_message } = Failure::of(other);
            return ManageResponse { error_code, error_message, ..Default::default() };
        }
    };
    ManageResponse {
        is_running: reply.is_running,
        is_auto: reply.is_auto,
        moves_left: reply.moves_left,
        bytes_left: reply.bytes_left,
        seconds_left: reply.seconds_left,
        blockers: reply.blockers,
        brokers: each!(reply.brokers => BrokerLoad {
            id, rack, state, replicas, leaders, bytes, bytes_per_second, disk_percent,
            planned_replicas, planned_leaders, planned_bytes
        }),
        moves: each!(reply.moves => PartitionMove {
            topic, partition, from, to, directory, goal, bytes, copied
        }),
        decommissions: each!(reply.decommissions => NodeRemoval {
            node, is_done, replicas, is_voter, blockers
        }),
        deleted: each!(reply.deleted => RestorableTopic {
            name, partitions, bytes, deleted_ms, expires_ms; topic_id = uuid
        }),
        ..Default::default()
    }
}
