//! Keeps this release apart from nodes that are older than 0.6.0. Those neither wait for a leader's
//! handover nor read back a cancelled reassignment, so records could be lost beside them.
//!
//! Whoever comes later yields, so that the running cluster keeps serving:
//! - An older node that starts is rejected. An older controller also gets no votes
//!   (`quorum/rpc/peer_check`).
//! - This node stops if it starts under an older active controller, or if it is the active
//!   controller of an older broker that serves clients. Fencing such brokers would be an outage.
//!
//! Only running nodes count. After an upgrade with all nodes stopped, the registrations in the
//! metadata are still those of the older release. Releases up to 0.6.0 do not name themselves in
//! their calls, so each check uses something that 0.6.0 added.

use std::time::Duration;

use super::{
    client_driver::{ClientError, ControllerClient},
    core_driver::ControllerHandle,
    lifecycle_driver::named,
};
use crate::{
    base::{ErrorCode, NodeId},
    controller::command::SubmitCommand,
    pb::controller::{self as pb, manage::Action},
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_PAUSE: Duration = Duration::from_secs(1);

fn stop_reason(node: &str) -> String {
    format!(
        "{node} runs a Vltava release older than 0.6.0, and this release cannot run beside it. \
         Start this node with 0.6.0 and upgrade all nodes to that release first, or upgrade with \
         all nodes stopped"
    )
}

/// Returns why this node must stop, if the first active controller that it reaches is older than
/// 0.6.0. Otherwise it never returns.
pub async fn await_older_controller(client: ControllerClient) -> String {
    // It names no partition, so it changes nothing. Older releases do not know the action.
    let probe = pb::Manage { action: Action::AbortMove.into(), ..Default::default() };
    let mut leadership = client.source().leadership();
    while let Ok(leader) = leadership.wait_for(|l| l.leader.is_some()).await.map(|l| l.leader) {
        match client.submit(SubmitCommand::Manage(probe.clone()), PROBE_TIMEOUT).await {
            Ok(reply) if named(reply.error) != ErrorCode::InvalidRequest => break,
            Ok(_) | Err(ClientError::Incompatible(_)) => {
                let id = leadership.borrow().leader.or(leader).unwrap_or(NodeId(-1));
                return stop_reason(&format!("the active controller, node {id},"));
            }
            Err(ClientError::Timeout { .. }) => tokio::time::sleep(PROBE_PAUSE).await,
        }
    }

    drop(client);
    std::future::pending().await
}

/// The reply to a command without a request id, which every release since 0.6.0 sends.
pub(super) async fn reject_command(
    controller: &ControllerHandle,
    command: SubmitCommand,
) -> pb::SubmitReply {
    let node = match command {
        SubmitCommand::RegisterBroker(broker) => format!("Broker {}", broker.broker_id),
        SubmitCommand::RegisterController(registration) => {
            // It is stored all the same: that is how the other voters learn to deny it their votes.
            let id = registration.controller_id;
            let reply = controller.submit(SubmitCommand::RegisterController(registration)).await;
            if reply.error != 0 {
                return reply;
            }
            format!("Controller {id}")
        }
        _ => "The sender of a request".to_owned(),
    };

    pb::SubmitReply {
        error: ErrorCode::UnsupportedVersion.code().into(),
        error_message: Some(controller.peer_check().reject_older(&node).message().to_owned()),
        offset: -1,
        ..Default::default()
    }
}

/// The reply to the heartbeat of an older broker, or `None` if this controller stops instead.
pub(super) fn reject_heartbeat(
    controller: &ControllerHandle,
    heartbeat: &pb::HeartbeatRequest,
) -> Option<pb::HeartbeatReply> {
    if !controller.is_active() {
        let error = ErrorCode::NotController.code().into();
        let leader = controller.leadership().leader.map(|id| id.0);
        return Some(pb::HeartbeatReply { error, leader, ..Default::default() });
    }

    let image = controller.image();
    let broker = image.brokers().get(NodeId(heartbeat.broker_id));
    if broker.is_some_and(|broker| broker.epoch == heartbeat.broker_epoch && !broker.fenced) {
        controller.fail(stop_reason(&format!("broker {}", heartbeat.broker_id)));
        return None;
    }

    // The broker then registers again, and logs why that fails.
    let error = ErrorCode::StaleBrokerEpoch.code().into();
    Some(pb::HeartbeatReply { error, ..Default::default() })
}
