//! DescribeCluster, on brokers and controllers.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{
    base::ErrorCode,
    server::{
        api::allowed,
        context::{Admin, Caller, NodeAddress, Role},
    },
    wire::api::metadata::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse},
};

/// Enough for an election, or for the leader to reach a restarted controller.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const LEADER_POLL: Duration = Duration::from_millis(20);

/// DescribeCluster: the brokers from a broker, the controllers from a controller (KIP-919).
pub(crate) async fn describe_cluster(
    node: &dyn Admin,
    caller: &Caller,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let cluster_id = node.cluster_id().to_owned();
    if let Some((error_code, message)) = wrong_endpoint(node.role(), caller, request.endpoint_type)
    {
        return DescribeClusterResponse {
            error_code,
            error_message: Some(message),
            endpoint_type: request.endpoint_type,
            cluster_id,
            ..Default::default()
        };
    }

    // If the response names no leader, Java's admin client does not retry, and its requests time
    // out. Our tools must not wait: they diagnose a lost quorum within short timeouts.
    if node.role() == Role::Controller && caller.software.name == "apache-kafka-java" {
        let _ = timeout(LEADER_WAIT_MAX, await_leader(node, caller)).await;
    }

    let mut nodes = node.nodes(&caller.listener);
    nodes.retain(|n| request.include_fenced_brokers || !n.fenced);
    // A controller that clients could not find in the list would only confuse them.
    let controller_id = node.controller_for_clients();
    let listed = nodes.iter().any(|n| n.id.0 == controller_id);
    DescribeClusterResponse {
        endpoint_type: request.endpoint_type,
        cluster_id,
        controller_id: if listed { controller_id } else { -1 },
        brokers: nodes.into_iter().map(described_node).collect(),
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            caller.cluster_operations()
        } else {
            allowed::NOT_REQUESTED
        },
        ..Default::default()
    }
}

/// Until the leader and its address are known.
async fn await_leader(node: &dyn Admin, caller: &Caller) {
    while !node.nodes(&caller.listener).iter().any(|n| n.id.0 == node.controller_for_clients()) {
        sleep(LEADER_POLL).await;
    }
}

fn described_node(node: NodeAddress) -> DescribeClusterBroker {
    let NodeAddress { id, host, port, rack, fenced } = node;
    DescribeClusterBroker { broker_id: id.0, host, port, rack, is_fenced: fenced }
}

/// The error if nodes of another kind are requested than this listener knows.
pub(super) fn wrong_endpoint(
    role: Role,
    caller: &Caller,
    requested: i8,
) -> Option<(ErrorCode, String)> {
    let name = |kind| match kind {
        1 => Some("BROKER"),
        2 => Some("CONTROLLER"),
        _ => None,
    };
    let ours: i8 = match role {
        Role::Broker => 1,
        Role::Controller => 2,
    };
    // Version 0 has no endpoint types, and so none of their errors.
    let coded = |code| if caller.version == 0 { ErrorCode::InvalidRequest } else { code };
    match name(requested) {
        Some(_) if requested == ours => None,
        Some(wanted) => Some((
            coded(ErrorCode::MismatchedEndpointType),
            format!(
                "The request was sent to an endpoint of type {}, but we wanted an endpoint of \
                 type {wanted}",
                name(ours).unwrap_or_default()
            ),
        )),
        None => Some((
            coded(ErrorCode::UnsupportedEndpointType),
            format!("Unsupported endpoint type {requested}"),
        )),
    }
}
