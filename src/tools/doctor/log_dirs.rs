//! Log directories that are offline. No other check notices one that has no replicas left.

use std::collections::BTreeMap;

use tokio::task::JoinSet;

use super::{Check, Finding, reports::REPORT_TIMEOUT};
use crate::{
    admin::{Admin, AdminError, partitions::address},
    base::ErrorCode,
    health_check::within,
    wire::api::{cluster::DescribeLogDirsRequest, metadata::DescribeClusterBroker},
};

const FIX: &str = "the broker's log has the error. Repair and remount the disk, or replace it and \
                   run vltava storage format --ignore-formatted. Then restart the broker";

/// `brokers` are those that respond.
pub(super) async fn examine(client: &Admin, brokers: &[DescribeClusterBroker]) -> Vec<Finding> {
    let mut calls = JoinSet::new();
    for broker in brokers {
        let id = broker.broker_id;
        let client = address(broker).map(|at| client.scrub_client(at));
        calls.spawn(async move { (id, of_broker(id, client).await) });
    }

    let mut out = Vec::new();
    for (id, findings) in BTreeMap::from_iter(calls.join_all().await) {
        Check::of(&format!("the log directories of broker {id}")).record(findings, &mut out);
    }
    out
}

async fn of_broker(id: i32, client: Result<Admin, AdminError>) -> Result<Vec<Finding>, AdminError> {
    // `None` would list every replica.
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let mut client = client?;
    let response =
        within(client.steps(), REPORT_TIMEOUT, client.call(&request, |_| ErrorCode::None)).await?;
    AdminError::check(response.error_code, None)?;

    let offline = response.results.iter().filter(|dir| dir.error_code != ErrorCode::None);
    let what =
        offline.map(|dir| format!("log directory {} of broker {id} is offline", dir.log_dir));
    Ok(what.map(|what| Finding::new(what, FIX)).collect())
}
