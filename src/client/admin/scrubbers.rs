//! VltavaScrub connections to several brokers, which are queried in parallel.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::task::JoinSet;

use crate::{
    admin::{Admin, AdminError, partitions::address},
    base::ErrorCode,
    partial::{Gap, Partial},
    wire::{
        api::metadata::DescribeClusterBroker,
        scrub::{ScrubRequest, ScrubResponse, action},
    },
};

/// How long `doctor` and the web console wait for one broker.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Brokers {
    clients: BTreeMap<i32, Admin>,
    /// Brokers that are no longer queried, and why.
    pub failed: BTreeMap<i32, String>,
}

impl Brokers {
    pub fn new(admin: &Admin, nodes: &[DescribeClusterBroker], ids: BTreeSet<i32>) -> Self {
        let mut out = Self { clients: BTreeMap::new(), failed: BTreeMap::new() };
        for id in ids {
            match nodes.iter().find(|node| node.broker_id == id && !node.is_fenced).map(address) {
                Some(Ok(at)) => _ = out.clients.insert(id, admin.scrub_client(at)),
                Some(Err(e)) => out.fail(id, e.to_string()),
                None => out.fail(id, "it is down"),
            }
        }
        out
    }

    pub fn is_available(&self, id: i32) -> bool {
        self.clients.contains_key(&id)
    }

    pub fn fail(&mut self, id: i32, why: impl Into<String>) {
        self.clients.remove(&id);
        self.failed.insert(id, why.into());
    }

    /// Sends each available broker its request, if it has one. A broker that fails has no response and
    /// moves to `failed`; "a scrub is still running" is not a failure.
    pub async fn call<'r>(
        &mut self,
        request: impl Fn(i32) -> Option<&'r ScrubRequest>,
    ) -> BTreeMap<i32, ScrubResponse> {
        let mut calls = JoinSet::new();
        for (id, mut client) in std::mem::take(&mut self.clients) {
            match request(id).cloned() {
                Some(request) => {
                    _ = calls.spawn(async move { (id, call(&mut client, &request).await, client) })
                }
                None => _ = self.clients.insert(id, client),
            }
        }
        let mut out = BTreeMap::new();
        for (id, result, client) in calls.join_all().await {
            self.clients.insert(id, client);
            match result {
                Ok(response) => _ = out.insert(id, response),
                Err(e) => self.fail(id, explain(&e)),
            }
        }
        out
    }
}

async fn call(client: &mut Admin, request: &ScrubRequest) -> Result<ScrubResponse, AdminError> {
    let response = client.call(request, |_| ErrorCode::None).await?;
    if (request.action, response.error_code) != (action::START, ErrorCode::OperationNotAttempted) {
        AdminError::check(response.error_code, response.error_message.clone())?;
    }
    match response.ranges.len() == request.ranges.len() {
        true => Ok(response),
        false => Err(AdminError::usage("its response does not match the request")),
    }
}

fn explain(error: &AdminError) -> String {
    match error {
        AdminError::Unsupported(_) => "it cannot scrub: it runs Apache Kafka".to_owned(),
        AdminError::NoNode { last, .. } => format!("it is unreachable: {last}"),
        other => other.to_string(),
    }
}

/// The known corruption, directory state and load of `nodes`, with a gap for each that has not
/// reported them.
pub async fn describe_states(
    admin: &Admin,
    nodes: &[DescribeClusterBroker],
) -> Partial<BTreeMap<i32, ScrubResponse>> {
    find_gaps(nodes, describe_all(admin, nodes).await)
}

fn find_gaps(
    nodes: &[DescribeClusterBroker],
    mut responses: BTreeMap<i32, Result<ScrubResponse, String>>,
) -> Partial<BTreeMap<i32, ScrubResponse>> {
    let state_of = |node: &DescribeClusterBroker| {
        let id = node.broker_id;
        let why = match responses.remove(&id) {
            Some(Ok(state)) => return Ok((id, state)),
            None if node.is_fenced => return Err(Gap::BrokerDown(id)),
            Some(Err(why)) => why,
            None => "it runs Apache Kafka".to_owned(),
        };
        Err(Gap::unchecked(format!("the disks of broker {id}"), why))
    };
    nodes.iter().map(state_of).collect()
}

/// The responses behind [`describe_states`], without fenced and Kafka brokers. Only for `doctor`,
/// which has its own finding for each kind of gap.
pub async fn describe_all(
    admin: &Admin,
    nodes: &[DescribeClusterBroker],
) -> BTreeMap<i32, Result<ScrubResponse, String>> {
    let mut calls = JoinSet::new();
    for node in nodes.iter().filter(|node| !node.is_fenced) {
        let (id, client) = (node.broker_id, address(node).map(|at| admin.scrub_client(at)));
        calls.spawn(async move {
            let request = ScrubRequest { action: action::DESCRIBE, ..ScrubRequest::default() };
            let steps = client.as_ref().map(Admin::steps).unwrap_or_default();
            let response = async { call(&mut client?, &request).await };
            match steps.within(DESCRIBE_TIMEOUT, Box::pin(response)).await {
                Ok(Err(AdminError::Unsupported(_))) => None,
                Ok(result) => Some((id, result.map_err(|e| explain(&e)))),
                Err(_) => Some((id, Err("it does not respond".to_owned()))),
            }
        });
    }
    calls.join_all().await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partial::Gaps;

    #[test]
    fn fenced_and_older_brokers_are_gaps() {
        let nodes = [1, 2, 3, 4].map(|broker_id| DescribeClusterBroker {
            broker_id,
            is_fenced: broker_id == 2,
            ..Default::default()
        });
        let responses = [(1, Ok(ScrubResponse::default())), (3, Err("timed out".to_owned()))];

        let mut gaps = Gaps::new();
        let states = find_gaps(&nodes, BTreeMap::from(responses)).accept(&mut gaps);

        assert_eq!(Vec::from_iter(states.into_keys()), [1]);
        let expected = [
            Gap::BrokerDown(2),
            Gap::unchecked("the disks of broker 3", "timed out"),
            Gap::unchecked("the disks of broker 4", "it runs Apache Kafka"),
        ];
        assert_eq!(gaps, Gaps::from(expected));
    }
}
