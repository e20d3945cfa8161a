//! Requests to several brokers at once, so that one broker cannot hold up or spoil a report.
//!
//! A shorter timeout would give up on brokers that are only slow. The controller already decides
//! which are dead, so the wait for a broker also ends when it is fenced.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;

use super::{Admin, AdminError, partitions::address};
use crate::{
    base::ErrorCode,
    partial::{Gap, Partial},
    wire::api::{
        cluster::{DescribeLogDirsRequest, DescribeLogDirsResponse},
        metadata::DescribeClusterBroker,
        versions::ApiVersionsResponse,
    },
};

/// How often to check whether a broker that has not responded yet is fenced.
const FENCE_POLL: Duration = Duration::from_secs(1);

/// The APIs of a node, or why they are unknown.
type Versions = Result<ApiVersionsResponse, AdminError>;

impl Admin {
    /// A client of only `node`. After [`Admin::switch_to_node`], a retry goes to any node.
    ///
    /// # Errors
    /// `Usage` if its port is invalid.
    pub fn client_of(&self, node: &DescribeClusterBroker) -> Result<Self, AdminError> {
        let bootstrap = vec![address(node)?];
        Ok(Self { bootstrap, next: None, software: self.software, ..self.manager() })
    }

    /// Calls `call` for all `brokers` in parallel, with the id and a client of each. A broker that
    /// times out or is fenced meanwhile is a gap.
    ///
    /// # Errors
    /// Any other error of `call`, such as a denial.
    pub async fn call_brokers<T, F: Future<Output = Result<T, AdminError>>>(
        &self,
        brokers: &[DescribeClusterBroker],
        request: impl Fn(i32, Self) -> F,
    ) -> Result<Partial<BTreeMap<i32, T>>, AdminError> {
        let mut calls = Vec::new();
        for broker in brokers {
            let call = Box::pin(request(broker.broker_id, self.client_of(broker)?));
            let fencing = Box::pin(await_fencing(self.manager().silent(), broker.broker_id));
            calls.push(async move {
                tokio::select! {
                    biased;
                    result = call => Some(result),
                    () = fencing => None,
                }
            });
        }

        let outcomes = join_all(calls).await;
        let mut results = Vec::new();
        for (broker, outcome) in brokers.iter().zip(outcomes) {
            let id = broker.broker_id;
            results.push(match outcome {
                Some(Ok(value)) => Ok((id, value)),
                Some(Err(AdminError::NoNode { last, .. })) => Err(Gap::broker(id, last)),
                Some(Err(e)) => return Err(e),
                None => Err(Gap::BrokerFenced(id)),
            });
        }
        Ok(results.into_iter().collect())
    }

    /// The log directories of `brokers`, by id.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn log_dirs(
        &self,
        brokers: &[DescribeClusterBroker],
    ) -> Result<Partial<BTreeMap<i32, DescribeLogDirsResponse>>, AdminError> {
        self.call_brokers(brokers, |_, client| describe_log_dirs(client)).await
    }

    /// The APIs of `nodes`, by id.
    ///
    /// # Errors
    /// `Usage` if a port is invalid.
    pub async fn versions_of(
        &self,
        nodes: &[DescribeClusterBroker],
    ) -> Result<Partial<BTreeMap<i32, Versions>>, AdminError> {
        self.call_brokers(nodes, |_, client| query_versions_once(client)).await
    }
}

async fn await_fencing(mut client: Admin, id: i32) {
    loop {
        tokio::time::sleep(FENCE_POLL).await;
        let Ok(cluster) = client.describe_cluster(false).await else { continue };
        if cluster.brokers.iter().all(|broker| broker.broker_id != id) {
            return;
        }
    }
}

async fn describe_log_dirs(mut client: Admin) -> Result<DescribeLogDirsResponse, AdminError> {
    let request = DescribeLogDirsRequest { topics: None };
    let response = client.call(&request, |_| ErrorCode::None).await?;
    AdminError::check(response.error_code, None)?;
    Ok(response)
}

/// No retry: health checks run this in containers that cannot reach their advertised address.
async fn query_versions_once(mut client: Admin) -> Result<Versions, AdminError> {
    client.properties.api_timeout = Duration::ZERO;
    Ok(client.versions().await)
}
