//! `vltava decommission`.

use std::{process::ExitCode, time::Duration};

use clap::Parser;
use tokio::time::{sleep, timeout};

use super::{rate, report, wait, when_reported};
use crate::{
    admin::{Admin, AdminError, partitions::address},
    base::ErrorCode,
    bootstrap::Nodes,
    output::{fail, note, print},
    wire::api::{cluster::DescribeLogDirsRequest, metadata::DescribeClusterBroker},
    wire::manage::{ManageRequest, ManageResponse, NodeRemoval, action},
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// Nobody knows where the logs of a broker that is down end.
const UNLESS_CRASHED: &str = ", unless it crashed or was cut off while it led partitions: then \
    only they may have its last acks=1 records, which vltava dump-log reads. It deletes them once \
    it reaches a controller";

/// Remove a node from the cluster: move its replicas away, remove it as a voter, and unregister it.
/// The node may be running or dead.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// The id of the broker or controller.
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    #[command(flatten)]
    nodes: Nodes,
    /// Stop the decommission, or let a decommissioned node join again.
    #[arg(long, conflicts_with_all = ["throttle", "allow_fewer_racks", "no_wait"])]
    cancel: bool,
    /// Bytes a second to copy into each broker, such as 50M. Default:
    /// vltava.balancer.throttle.bytes.per.second.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    throttle: Option<i64>,
    /// Proceed even if partitions will span fewer racks.
    #[arg(long)]
    allow_fewer_racks: bool,
    /// Proceed even if the node has replicas of deleted topics. They are not moved, so an undelete
    /// can lose records that are intact only there.
    #[arg(long, conflicts_with = "cancel")]
    lose_deleted_topics: bool,
    /// Return once it has started; `vltava balance status` shows the progress.
    #[arg(long)]
    no_wait: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    super::run(a, &a.nodes, decommission)
}

fn find(status: &ManageResponse, node: i32) -> Option<&NodeRemoval> {
    status.decommissions.iter().find(|removal| removal.node == node)
}

/// Whether a broker that ran when the command began reports that it has no replica left. It deletes
/// them when it learns that they have moved, so one that still has any is down or cut off.
async fn is_empty(client: &Admin, broker: Option<DescribeClusterBroker>) -> bool {
    // A controller is listed whether or not it runs.
    let address = broker.filter(|_| !client.speaks_to_controllers()).map(|b| address(&b));
    let Some(Ok(address)) = address else { return false };

    let mut probe = client.scrub_client(address.clone());
    let request = DescribeLogDirsRequest { topics: None };
    let emptied = async {
        while let Ok(response) = probe.call_node(&address, &request).await {
            let mut dirs = response.results.iter();
            if response.error_code == ErrorCode::None
                && dirs.all(|dir| dir.error_code == ErrorCode::None && dir.topics.is_empty())
            {
                return true;
            }
            sleep(PROBE_PAUSE).await;
        }
        false
    };
    timeout(PROBE_TIMEOUT, emptied).await.unwrap_or(false)
}

async fn decommission(a: &Arguments, mut client: Admin) -> Result<ExitCode, AdminError> {
    let Arguments { node, allow_fewer_racks, lose_deleted_topics, .. } = *a;
    let action = if a.cancel { action::CANCEL_DECOMMISSION } else { action::DECOMMISSION };
    let throttle = a.throttle.unwrap_or(0);
    let request = ManageRequest {
        action,
        node,
        throttle,
        allow_fewer_racks,
        lose_deleted_topics,
        ..Default::default()
    };
    let running = client.describe_cluster(false).await?.brokers;
    let running = running.into_iter().find(|broker| broker.broker_id == node);
    client.learn_nodes(node).await?;
    let mut status = when_reported(&mut client, &request).await?;
    if a.cancel {
        return Ok(print(&format!(
            "The decommission of node {node} is cancelled. Replicas that have moved stay where \
             they are: `vltava balance run` evens them out.\n"
        )));
    }

    let is_only_controller = status.brokers.iter().all(|broker| broker.id != node)
        && find(&status, node).is_some_and(|removal| removal.is_voter);
    if !a.no_wait && find(&status, node).is_some_and(|removal| !removal.is_done) {
        note(&format!("Decommissioning node {node}: {}", report::remaining(&status)));
        status = wait(&mut client, status, |s| {
            find(s, node).filter(|removal| !removal.is_done).map(|removal| &removal.blockers)
        })
        .await?;
    }
    Ok(match find(&status, node) {
        None => fail(&format!("The decommission of node {node} was cancelled.")),
        Some(removal) if removal.is_done && !status.deleted.is_empty() => print(&format!(
            "Node {node} is decommissioned. Stop its process. Its replicas of deleted topics were \
             not moved, and the other copies were not verified: keep its disks while you may still \
             undelete one of those {} topics.\n",
            status.deleted.len()
        )),
        Some(removal) if removal.is_done => {
            let has_handed_over = is_only_controller || is_empty(&client, running).await;
            let caveat = if has_handed_over { "" } else { UNLESS_CRASHED };
            print(&format!(
                "Node {node} is decommissioned. \
                 Stop its process; its disks are no longer needed{caveat}.\n"
            ))
        }
        Some(removal) => {
            if !status.deleted.is_empty() {
                note(&format!(
                    "WARNING: replicas of deleted topics are not moved. Keep the disks of node \
                     {node} while you may still undelete one of those {} topics.",
                    status.deleted.len()
                ));
            }
            print(&report::removal(removal))
        }
    })
}
