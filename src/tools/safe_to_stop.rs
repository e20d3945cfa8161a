//! `vltava safe-to-stop NODE`: whether a node can be stopped, or what would go offline, could not be
//! written to, could lose records, or would leave the quorum without a majority.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use clap::Parser;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    admin::{
        self, Admin, AdminError, Bootstrap, ClientProperties,
        safe_copies::{self, CopyState, Replicas},
    },
    args,
    output::{self, fail},
    quorum, topics, topics_describe,
};
use crate::client::partial::Gap;
use crate::metadata::defaults;
use crate::wire::api::{metadata::DescribeClusterBroker, quorum::QuorumPartition};

/// Voters have so long to be heard from, which happens several times a second.
const VOTER_TIMEOUT: Duration = Duration::from_secs(3);
const VOTER_POLL: Duration = Duration::from_millis(100);
/// Followers have so long to fetch what their leader had when it was queried.
const CATCH_UP: Duration = Duration::from_secs(2);
/// Most partitions that are named.
const NAMED: usize = 20;

/// Check whether a node can be stopped safely. Exits with 0 if so; otherwise prints the impact and
/// exits with 1.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The id of the broker or controller.
    node: i32,
    /// Comma-separated list of brokers to connect to, as host:port.
    #[arg(long, value_name = "SERVER")]
    bootstrap_server: String,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Accept an impact that the node's stop has in a healthy cluster too, such as on a partition
    /// with one replica. For scripts that wait until the answer is yes.
    #[arg(long)]
    allow_unavoidable: bool,
}

/// One consequence of stopping the node.
#[derive(Debug, PartialEq, Eq)]
struct Impact {
    text: String,
    kind: Kind,
    /// A fixed word for scripts.
    effect: &'static str,
    /// The partition, topic or broker; none for the quorum.
    subject: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It ends when all replicas and voters have caught up.
    Avoidable,
    Unavoidable,
    /// A Kafka broker has the records, but cannot be made to sync them. This is stated, but is no
    /// obstacle: the rolling restart that upgrades that broker would never begin.
    Unverified,
}

impl Impact {
    fn to_json(&self, allow_unavoidable: bool) -> Value {
        let kind = match self.kind {
            Kind::Avoidable => "avoidable",
            Kind::Unavoidable => "unavoidable",
            Kind::Unverified => "unverified",
        };
        json!({
            "kind": kind,
            "blocking": !self.kind.is_allowed(allow_unavoidable),
            "effect": self.effect,
            "subject": self.subject,
            "message": self.text,
        })
    }
}

impl Kind {
    const fn is_allowed(self, allow_unavoidable: bool) -> bool {
        match self {
            Self::Avoidable => false,
            Self::Unavoidable => allow_unavoidable,
            Self::Unverified => true,
        }
    }

    const fn unavoidable_if(condition: bool) -> Self {
        if condition { Self::Unavoidable } else { Self::Avoidable }
    }
}

/// A partition as far as it counts here.
#[derive(Debug)]
struct Partition {
    name: String,
    replicas: usize,
    isr: Vec<i32>,
    min_isr: usize,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let impacts = match harm(&arguments) {
        Ok(impacts) => impacts,
        Err(e) => return fail(&e.to_string()),
    };

    let Arguments { node, allow_unavoidable, .. } = arguments;
    let objects: Value = impacts.iter().map(|impact| impact.to_json(allow_unavoidable)).collect();
    let verdict = verdict(node, impacts, allow_unavoidable);
    let (Ok(text) | Err(text)) = &verdict;

    let is_safe = verdict.is_ok();
    let printed =
        output::report(text, || json!({ "node": node, "safe": is_safe, "impacts": objects }));
    if is_safe { printed } else { ExitCode::FAILURE }
}

/// The text to print: `Ok` if the node can be stopped.
fn verdict(node: i32, impacts: Vec<Impact>, allow_unavoidable: bool) -> Result<String, String> {
    let (allowed, blocking): (Vec<_>, Vec<_>) =
        impacts.into_iter().partition(|impact| impact.kind.is_allowed(allow_unavoidable));
    let list = |impacts: &[Impact]| {
        let more = impacts.len().saturating_sub(NAMED);
        let named: Vec<_> = impacts.iter().take(NAMED).map(|i| format!("  {}\n", i.text)).collect();
        let more = if more > 0 { format!("  and {more} more\n") } else { String::new() };
        named.concat() + &more
    };
    if !blocking.is_empty() {
        Err(format!("no: without node {node}\n{}", list(&blocking)))
    } else if allowed.is_empty() {
        Ok(format!("yes: node {node} can be stopped\n"))
    } else if allowed.iter().all(|impact| impact.kind == Kind::Unverified) {
        Ok(format!("yes: node {node} can be stopped, with unverified copies\n{}", list(&allowed)))
    } else {
        Ok(format!("yes: node {node} can be stopped, with unavoidable impact\n{}", list(&allowed)))
    }
}

/// What would be harmed.
fn harm(a: &Arguments) -> Result<Vec<Impact>, AdminError> {
    let properties = ClientProperties::read(a.command_config.as_deref());
    let properties = properties.map_err(AdminError::Usage)?;
    let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)?;
    admin::run(async move {
        let brokers = admin.describe_cluster(true).await?.brokers;
        let (quorum, _) = quorum::describe(&mut admin).await?;
        let voters = quorum.current_voters.iter().chain(&quorum.observers).map(|v| v.replica_id);
        let mut known: Vec<_> = brokers.iter().map(|b| b.broker_id).chain(voters).collect();
        known.sort_unstable();
        known.dedup();
        if !known.contains(&a.node) {
            let ids: Vec<_> = known.iter().map(i32::to_string).collect();
            let text =
                format!("node {} does not exist: the cluster has {}", a.node, ids.join(", "));
            return Err(AdminError::Usage(text));
        }
        let mut out = Vec::from_iter(confirm_majority(&mut admin, &quorum, a.node).await?);
        let topics = topics::by_name(admin.metadata(None).await?.topics);
        let names: Vec<String> = topics.keys().cloned().collect();
        let configs = if names.is_empty() {
            BTreeMap::new()
        } else {
            topics_describe::configs(&mut admin, &names).await?
        };
        let mut shared = Vec::new();
        for (topic, found) in &topics {
            let entries = configs.get(topic).map_or(&[][..], Vec::as_slice);
            // A topic describes the default of its smallest partition, as while it gains replicas.
            let is_by_partition = topics_describe::stated_min_isr(entries).is_none()
                && found.partitions.iter().any(|p| p.replica_nodes.len() < defaults::REPLICAS);
            let partitions = found.partitions.iter().map(|p| Partition {
                name: format!("{topic}-{}", p.partition_index),
                replicas: p.replica_nodes.len(),
                isr: p.isr_nodes.clone(),
                min_isr: match is_by_partition {
                    true => defaults::min_isr(None, p.replica_nodes.len()),
                    false => topics_describe::min_isr(entries),
                },
            });
            out.extend(partitions.filter_map(|p| lost(&p, a.node)));

            let is_shared = |isr: &[i32]| isr.len() > 1 && isr.contains(&a.node);
            for p in found.partitions.iter().filter(|p| is_shared(&p.isr_nodes)) {
                let replicas = Replicas {
                    topic_id: found.topic_id,
                    partition: p.partition_index,
                    leader: p.leader_id,
                    brokers: p.isr_nodes.iter().copied().filter(|id| *id != a.node).collect(),
                };
                shared.push((format!("{topic}-{}", p.partition_index), replicas));
            }
        }

        if let Some(broker) = brokers.iter().find(|b| b.broker_id == a.node && !b.is_fenced) {
            out.extend(hidden(&admin, broker, &names).await?);
        }
        out.splice(..0, unsafe_copies(&admin, &brokers, shared).await);
        Ok(out)
    })
}

/// The topics on `broker` that are not among the sorted `visible` ones. ACLs hide them from every
/// list but that of its log directories.
async fn hidden(
    admin: &Admin,
    broker: &DescribeClusterBroker,
    visible: &[String],
) -> Result<Vec<Impact>, AdminError> {
    let responses = admin.log_dirs(std::slice::from_ref(broker)).await?.complete()?;
    let dirs = responses.into_values().flat_map(|response| response.results);

    let stored = dirs.flat_map(|dir| dir.topics).map(|topic| topic.name);
    let hidden: BTreeSet<_> = stored.filter(|name| visible.binary_search(name).is_err()).collect();
    output::warn((!hidden.is_empty()).then(|| Gap::Hidden {
        what: format!("{} topic(s) on broker {}", hidden.len(), broker.broker_id),
        needs: "Describe on them".to_owned(),
    }));

    let impact = |name| Impact {
        text: format!("topic {name} cannot be checked: this user needs Describe on it"),
        kind: Kind::Avoidable,
        effect: "topicHidden",
        subject: Some(name),
    };
    Ok(hidden.into_iter().map(impact).collect())
}

/// The other members of these ISRs that are no safe copies. Any of them may be elected.
async fn unsafe_copies(
    admin: &Admin,
    brokers: &[DescribeClusterBroker],
    partitions: Vec<(String, Replicas)>,
) -> Vec<Impact> {
    let (names, replicas): (Vec<_>, Vec<_>) = partitions.into_iter().unzip();
    let checked = safe_copies::check(admin, brokers, &replicas, CATCH_UP).await;

    let mut impacts = Vec::new();
    let mut older = BTreeSet::new();
    let mut unknown = BTreeSet::<&String>::new();
    for (name, copies) in names.iter().zip(checked) {
        let mut at_risk = |why: String| {
            let text = format!("{name} may lose records: {why}");
            impacts.push(Impact {
                text,
                kind: Kind::Avoidable,
                effect: "recordsAtRisk",
                subject: Some(name.clone()),
            });
        };
        let copies = copies.map_err(&mut at_risk);
        unknown.extend(copies.is_err().then_some(name));
        for (broker, state) in copies.into_iter().flat_map(|copies| copies.by_broker) {
            match state {
                CopyState::Safe => {}
                CopyState::Unsynced => _ = older.insert(broker),
                CopyState::Behind(_) | CopyState::Unknown(_) => {
                    unknown.extend(matches!(state, CopyState::Unknown(_)).then_some(name));
                    at_risk(format!("broker {broker} {state}"));
                }
            }
        }
    }

    output::warn(unknown.first().map(|first| {
        let count = unknown.len();
        Gap::Other(format!("replicas of {count} partition(s), such as {first}, were not checked"))
    }));
    impacts.extend(older.into_iter().map(|broker| Impact {
        text: format!("broker {broker} has all records, but {}", CopyState::Unsynced),
        kind: Kind::Unverified,
        effect: "brokerUnsynced",
        subject: Some(broker.to_string()),
    }));
    impacts
}

/// What a partition would lose with `node`.
fn lost(p: &Partition, node: i32) -> Option<Impact> {
    if !p.isr.contains(&node) {
        return None;
    }
    let (name, left) = (&p.name, p.isr.len() - 1);
    if left == 0 {
        let text = format!("{name} goes offline: no other replica is in sync");
        return Some(Impact {
            text,
            kind: Kind::unavoidable_if(p.replicas == 1),
            effect: "offline",
            subject: Some(name.clone()),
        });
    }
    (left < p.min_isr).then(|| {
        let min = p.min_isr;
        let text = format!(
            "{name} rejects writes with acks=all: {left} in sync, min.insync.replicas={min}"
        );
        Impact {
            text,
            kind: Kind::unavoidable_if(p.replicas <= min),
            effect: "belowMinIsr",
            subject: Some(name.clone()),
        }
    })
}

/// Waits until a majority without `node` has been heard from after `first` was described. One that
/// was heard just before may have stopped since, as in a rolling restart.
async fn confirm_majority(
    admin: &mut Admin,
    first: &QuorumPartition,
    node: i32,
) -> Result<Option<Impact>, AdminError> {
    let deadline = Instant::now() + VOTER_TIMEOUT;
    let mut requested = (first.leader_id, leader_time(first));
    let mut impact = without_majority(first, node, requested.1);

    while impact.as_ref().is_some_and(|i| i.kind == Kind::Avoidable) && Instant::now() < deadline {
        sleep(VOTER_POLL).await;
        let (now, _) = quorum::describe(admin).await?;
        // Each leader has its own clock.
        if now.leader_id != requested.0 {
            requested = (now.leader_id, leader_time(&now));
        }
        impact = without_majority(&now, node, requested.1);
    }
    Ok(impact)
}

fn leader_time(quorum: &QuorumPartition) -> i64 {
    let leader = quorum.current_voters.iter().find(|v| v.replica_id == quorum.leader_id);
    leader.map_or(i64::MAX, |leader| leader.last_fetch_timestamp)
}

/// Whether the voters that were heard from since `since_ms` would be no majority without `node`.
fn without_majority(quorum: &QuorumPartition, node: i32, since_ms: i64) -> Option<Impact> {
    let voters = &quorum.current_voters;
    if voters.iter().all(|v| v.replica_id != node) {
        return None;
    }

    let well = voters.iter().filter(|v| v.replica_id != node && v.last_fetch_timestamp >= since_ms);
    let (well, needed) = (well.count(), voters.len() / 2 + 1);
    (well < needed).then(|| Impact {
        text: format!(
            "the quorum has no majority: {well} of {} controllers, {needed} needed",
            voters.len()
        ),
        kind: Kind::unavoidable_if(voters.len() <= needed),
        effect: "noMajority",
        subject: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::quorum::QuorumReplica;

    fn partition(replicas: usize, isr: &[i32], min_isr: usize) -> Partition {
        Partition { name: "t-0".to_owned(), replicas, isr: isr.to_vec(), min_isr }
    }

    #[test]
    fn only_unavoidable_impact_can_be_allowed() {
        let send = |replicas, isr: &[i32], min_isr, allow| {
            verdict(1, lost(&partition(replicas, isr, min_isr), 1).into_iter().collect(), allow)
        };
        assert!(send(1, &[1], 1, false).is_err());
        assert!(send(1, &[1], 2, true).unwrap().contains("t-0 goes offline"));
        assert!(send(2, &[1, 2], 2, true).unwrap().contains("t-0 rejects writes"));
        assert!(send(2, &[1], 2, true).is_err(), "the other replica can keep it readable");
        assert!(send(3, &[1, 2], 2, true).is_err());
        assert_eq!(send(3, &[1, 2, 3], 2, true).unwrap(), "yes: node 1 can be stopped\n");
    }

    #[test]
    fn partitions_are_lost_with_their_last_replicas() {
        let lost =
            |isr: &[i32], min_isr| lost(&partition(3, isr, min_isr), 1).map(|impact| impact.text);
        assert_eq!(lost(&[1, 2, 3], 2), None);
        assert_eq!(lost(&[2], 2), None);
        assert!(lost(&[1], 1).unwrap().starts_with("t-0 goes offline"));
        assert!(lost(&[1, 2], 2).unwrap().ends_with("1 in sync, min.insync.replicas=2"));
    }

    #[test]
    fn a_quorum_needs_its_majority() {
        let quorum = |fetched: &[(i32, i64)]| QuorumPartition {
            leader_id: 1,
            current_voters: fetched
                .iter()
                .map(|(replica_id, last_fetch_timestamp)| QuorumReplica {
                    replica_id: *replica_id,
                    last_fetch_timestamp: *last_fetch_timestamp,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let without =
            |fetched: &[(i32, i64)], node| without_majority(&quorum(fetched), node, 99_800);
        let well = [(1, 100_000), (2, 99_900), (3, 99_800)];
        assert_eq!(without(&well, 1), None);
        assert_eq!(without(&well, 9), None);

        let one_has_just_stopped = [(1, 100_000), (2, 99_900), (3, 99_799)];
        let impact = without(&one_has_just_stopped, 2).unwrap();
        assert!(impact.text.contains("1 of 3") && impact.kind == Kind::Avoidable);
        assert_eq!(without(&one_has_just_stopped, 3), None);
        assert_eq!(without(&well[..1], 1).unwrap().kind, Kind::Unavoidable);
        assert_eq!(without(&well[..2], 1).unwrap().kind, Kind::Unavoidable);
    }
}
