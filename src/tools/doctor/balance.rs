//! Imbalance that is worth a balancer run, blocked decommissions, and brokers that lack a rack.

use super::Finding;
use crate::{
    admin::{Admin, AdminError},
    manage::{report::rack_warning, when_reported},
    wire::manage::{ManageRequest, ManageResponse, action},
};

/// A broker is reported if it is this part of its share away from it,
const TOLERANCE: u64 = 5;
/// and at least so many replicas or bytes.
const REPLICAS_MIN: u64 = 10;
const BYTES_MIN: u64 = 1 << 30;

/// If `all_respond`, it waits for the first reports of brokers that have just started.
pub(super) async fn examine(client: &Admin, all_respond: bool) -> Result<Vec<Finding>, AdminError> {
    let request = ManageRequest { action: action::PLAN, ..Default::default() };
    let mut manager = client.manager();
    let plan = match all_respond {
        true => when_reported(&mut manager, &request).await?,
        false => manager.manage(&request).await?,
    };
    Ok(findings(&plan))
}

fn findings(plan: &ManageResponse) -> Vec<Finding> {
    let mut out = Vec::new();
    for removal in &plan.decommissions {
        out.extend(removal.blockers.first().map(|why| {
            Finding::new(format!("the decommission of node {} is blocked", removal.node), why)
        }));
    }
    let fix = "set broker.rack on all brokers, or on none";
    out.extend(rack_warning(plan).map(|what| Finding::new(what, fix)));
    if plan.is_running || plan.is_auto || plan.decommissions.iter().any(|d| !d.is_done) {
        return out;
    }
    let hint = "run vltava balance plan, then vltava balance run";
    let is_off = |now: i64, share: i64, min: u64| {
        now.abs_diff(share) >= min.max(share.unsigned_abs() / TOLERANCE)
    };
    let uneven = plan.brokers.iter().filter(|b| {
        is_off(b.replicas, b.planned_replicas, REPLICAS_MIN)
            || is_off(b.bytes, b.planned_bytes, BYTES_MIN)
    });
    if let Some(b) = uneven.max_by_key(|b| b.replicas.abs_diff(b.planned_replicas)) {
        let what = format!(
            "the cluster is not balanced: broker {} has {} replicas with {} MiB, but its share is \
             {} with {} MiB",
            b.id,
            b.replicas,
            b.bytes >> 20,
            b.planned_replicas,
            b.planned_bytes >> 20
        );
        out.push(Finding::new(what, hint));
    }
    if let Some(m) = plan.moves.iter().find(|m| m.goal == "evacuate") {
        let what = format!(
            "partitions such as {}-{} have a replica in a failed log directory or on an \
             unregistered broker",
            m.topic, m.partition
        );
        out.push(Finding::new(what, hint));
    }
    if let Some(m) = plan.moves.iter().find(|m| m.goal == "racks") {
        let what = format!(
            "partitions such as {}-{} span fewer racks than they could",
            m.topic, m.partition
        );
        out.push(Finding::new(what, hint));
    }
    out
}
