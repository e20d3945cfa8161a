//! Whether the members of an ISR have their leader's records. One that has stopped fetching stays in
//! the ISR for `replica.lag.time.max.ms`, and for good while the ISR cannot be changed.
//!
//! Only log ends are compared: the VltavaSync request syncs nothing. Under load every follower is
//! a little behind, so one counts only if it lacks the leader's earlier log end and never moves.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::{Check, Finding};
use crate::{
    admin::{Admin, AdminError, partitions::address},
    base::{ErrorCode, Uuid},
    health_check::within,
    wire::{
        api::metadata::{DescribeClusterBroker, MetadataResponseTopic},
        safe_copy::{REPLICAS_MAX, SyncReplica, SyncRequest, SyncResult},
    },
};

/// How long a follower may stand still.
const STALL_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// A member of an ISR.
#[derive(Debug, Clone)]
struct Replica<'a> {
    topic: &'a str,
    topic_id: Uuid,
    partition: i32,
    broker: i32,
}

/// A follower that has not been seen to have, or to approach, its leader's log end.
#[derive(Debug)]
struct Suspect<'a> {
    replica: Replica<'a>,
    leader_end: i64,
    /// Its last log end, or why it has none.
    end: Option<Result<i64, ErrorCode>>,
}

impl Suspect<'_> {
    /// Takes a response. Returns whether it is still a suspect.
    fn observe(&mut self, result: &SyncResult) -> bool {
        if result.error_code != ErrorCode::None {
            self.end = Some(Err(result.error_code));
            return true;
        }
        let has_moved = matches!(self.end, Some(Ok(end)) if end != result.log_end);
        self.end = Some(Ok(result.log_end));
        result.log_end < self.leader_end && !has_moved
    }
}

/// The brokers that can be queried. One that fails is recorded and dropped.
struct Brokers<'a> {
    client: Admin,
    nodes: BTreeMap<i32, &'a DescribeClusterBroker>,
    out: Vec<Finding>,
}

impl Brokers<'_> {
    /// A result for each of `replicas`, in their order; `None` if its broker cannot be queried.
    async fn query(&mut self, replicas: &[&Replica<'_>]) -> Vec<Option<SyncResult>> {
        let mut by_broker: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, replica) in replicas.iter().enumerate() {
            by_broker.entry(replica.broker).or_default().push(at);
        }

        let describe = |at: &usize| SyncReplica {
            topic_id: replicas[*at].topic_id,
            partition: replicas[*at].partition,
            ..SyncReplica::default()
        };
        let mut all = vec![None; replicas.len()];
        for (id, positions) in &by_broker {
            for chunk in positions.chunks(REPLICAS_MAX) {
                let results = self.call(*id, chunk.iter().map(describe).collect()).await;
                for (at, result) in chunk.iter().zip(results.into_iter().flatten()) {
                    all[*at] = Some(result);
                }
            }
        }
        all
    }

    async fn call(&mut self, id: i32, replicas: Vec<SyncReplica>) -> Option<Vec<SyncResult>> {
        let node = *self.nodes.get(&id)?;
        let request = SyncRequest { replicas };

        let steps = self.client.steps();
        let call = async {
            let response = self.client.call_node(&address(node)?, &request).await?;
            AdminError::check(response.error_code, response.error_message)?;
            match response.replicas.len() == request.replicas.len() {
                true => Ok(response.replicas),
                false => Err(AdminError::usage("its response does not match the request")),
            }
        };
        let results = within(steps, REQUEST_TIMEOUT, call).await;
        if results.is_err() {
            self.nodes.remove(&id);
            // A cancelled request would leave its response unread.
            self.client = self.client.manager();
        }
        Check::of(&format!("the log ends of broker {id}")).conclude(results, &mut self.out)
    }
}

/// `brokers` are those that respond; the others are recorded already, and so are offline partitions.
pub(super) async fn examine(
    client: &Admin,
    brokers: &[DescribeClusterBroker],
    topics: &BTreeMap<String, MetadataResponseTopic>,
) -> Vec<Finding> {
    let client = client.with_properties(client.properties().clone().within(1000)).silent();
    let nodes = brokers.iter().map(|broker| (broker.broker_id, broker)).collect();
    let mut brokers = Brokers { client, nodes, out: Vec::new() };

    let mut leaders = Vec::new();
    for (name, topic) in topics {
        for p in topic.partitions.iter().filter(|p| p.leader_id >= 0 && p.isr_nodes.len() > 1) {
            let leader = Replica {
                topic: name,
                topic_id: topic.topic_id,
                partition: p.partition_index,
                broker: p.leader_id,
            };
            leaders.push((leader, &p.isr_nodes));
        }
    }

    let results = brokers.query(&Vec::from_iter(leaders.iter().map(|(leader, _)| leader))).await;
    let mut unknown = BTreeMap::new();
    let mut suspects = Vec::<Suspect<'_>>::new();
    for ((leader, isr), result) in leaders.into_iter().zip(results) {
        let Some(result) = result else { continue };
        if result.error_code != ErrorCode::None {
            unknown.entry(leader.broker).or_insert((leader, result.error_code));
            continue;
        }
        suspects.extend(isr.iter().filter(|id| **id != leader.broker).map(|id| Suspect {
            replica: Replica { broker: *id, ..leader.clone() },
            leader_end: result.log_end,
            end: None,
        }));
    }

    let mut deadline = None;
    while !suspects.is_empty() {
        let results = brokers.query(&Vec::from_iter(suspects.iter().map(|s| &s.replica))).await;
        let mut results = results.into_iter();
        suspects
            .retain_mut(|suspect| results.next().flatten().is_some_and(|r| suspect.observe(&r)));

        // From the first responses on, which may have had to load logs.
        if Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + STALL_MAX) {
            break;
        }
        if !suspects.is_empty() {
            sleep(POLL).await;
        }
    }

    brokers.out.extend(of_stalled(&suspects));
    for Suspect { replica, end, .. } in suspects {
        if let Some(Err(code)) = end {
            unknown.entry(replica.broker).or_insert((replica, code));
        }
    }
    for (id, (Replica { topic, partition, .. }, code)) in unknown {
        let subject = format!("log ends on broker {id}, such as that of {topic}-{partition}");
        brokers.out.push(match code {
            ErrorCode::UnsupportedVersion
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TopicAuthorizationFailed => Finding::out_of_reach(subject, code),
            _ => Finding::failed(subject, code),
        });
    }
    brokers.out
}

/// A finding for each broker, with its first partition.
fn of_stalled(suspects: &[Suspect<'_>]) -> Vec<Finding> {
    let stalled = || suspects.iter().filter_map(|s| Some((s, s.end?.ok()?)));
    let mut named = BTreeSet::new();
    let first = stalled().filter(|(suspect, _)| named.insert(suspect.replica.broker));

    let finding = |(suspect, end): (&Suspect<'_>, i64)| {
        let Replica { topic, partition, broker, .. } = suspect.replica;
        let count = stalled().filter(|(other, _)| other.replica.broker == broker).count();
        let what = format!(
            "broker {broker} is in the ISR of {count} partitions whose last records it does not \
             fetch: {topic}-{partition} ends at {end} there, and at {} on its leader",
            suspect.leader_end
        );
        Finding::new(what, "check its log, its disks and its connection to the leader")
    };
    first.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_follower_that_is_behind_and_stands_still_is_named() {
        let after = |ends: &[i64]| {
            let replica = Replica { topic: "t", topic_id: Uuid::ZERO, partition: 0, broker: 2 };
            let mut suspect = Suspect { replica, leader_end: 10, end: None };
            let result = |log_end: &i64| SyncResult { log_end: *log_end, ..Default::default() };
            ends.iter().all(|end| suspect.observe(&result(end))).then_some(suspect)
        };
        assert!(after(&[10]).is_none() && after(&[12]).is_none() && after(&[3, 4]).is_none());

        let found = of_stalled(&Vec::from_iter(after(&[3, 3, 3])));
        assert!(
            found[0].what.ends_with("t-0 ends at 3 there, and at 10 on its leader"),
            "{found:?}"
        );
    }
}
