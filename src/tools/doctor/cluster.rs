//! A cluster as its brokers report it: the quorum, clocks, and replicas against the brokers there
//! are.

use std::{collections::BTreeSet, path::Path};

use super::{Check, Depth, Finding, listeners::ClientEndpoint};
use crate::{
    admin::{self, Admin, AdminError, ClientProperties, overload},
    args::joined,
    base::{ErrorCode, ports::Clock as _},
    config_file::broker_configs,
    metadata::hold,
    os::OsClock,
    quorum,
    scrub::brokers::describe_all,
    topics, topics_describe,
    wire::{
        api::{
            configs::DescribeConfigsResourceResult,
            metadata::{DescribeClusterBroker, MetadataResponsePartition, MetadataResponseTopic},
            quorum::QuorumPartition,
        },
        manage::ManageRequest,
        scrub::ScrubResponse,
    },
};

/// How far clocks may differ, in milliseconds.
const DRIFT_MAX_MS: i64 = 1_000;
/// A voter that has not contacted the leader for so long, in milliseconds, is silent.
const SILENCE_MAX_MS: i64 = 5_000;

/// Internal topics, which are made at their first use, each with the key that says how many copies it has.
const INTERNAL: [(&str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
    ("__share_group_state", "share.coordinator.state.topic.replication.factor"),
];

/// Goes in by all `endpoints`, and queries the cluster behind the first one that is for clients,
/// preferring one where ACLs denied nothing. For `connection`, see [`run_checks`].
///
/// # Errors
/// One line: the client's file cannot be read.
pub(super) fn examine(
    endpoints: &[ClientEndpoint],
    file: Option<&Path>,
    connection: &[String],
    out: &mut Vec<Finding>,
    bundle: Option<&mut super::bundle::Bundle>,
) -> Result<(), String> {
    let given = ClientProperties::read(file)?;
    let query = admin::run(async {
        let mut sessions = Vec::new();
        for endpoint in endpoints {
            let session = endpoint.examine(&given, out).await.map_err(AdminError::Usage)?;
            sessions.extend(session.filter(|_| endpoint.is_for_clients()));
        }
        match sessions.iter_mut().min_by_key(|session| session.is_restricted) {
            Some(session) => {
                if let Some(bundle) = bundle {
                    Box::pin(bundle.add_cluster(&session.client)).await;
                }
                Box::pin(run_checks(&mut session.client, Depth::Full, connection, out)).await
            }
            None if !endpoints.iter().any(ClientEndpoint::is_for_clients) => {
                let why = "this node is no broker; add --bootstrap-server";
                out.push(Finding::out_of_reach("the cluster", why));
                Ok(())
            }
            None if out.iter().any(Finding::is_problem) => {
                out.push(Finding::failed("the cluster", "no listener accepted a client"));
                Ok(())
            }
            None => {
                Err(AdminError::usage("the cluster was not checked: no listener accepted a client"))
            }
        }
    });
    query.map_err(|e| e.to_string())
}

/// Runs every check. One that fails is recorded, and the others go on. An advised command gets the
/// options in `connection`.
///
/// # Errors
/// The brokers cannot be listed.
pub(super) async fn run_checks(
    client: &mut Admin,
    depth: Depth,
    connection: &[String],
    out: &mut Vec<Finding>,
) -> Result<(), AdminError> {
    let all = client.describe_cluster(true).await?.brokers;
    let mut running: Vec<_> = all.iter().filter(|b| !b.is_fenced).map(|b| b.broker_id).collect();
    let responding = examine_brokers(client, &all, out).await;
    let ids: Vec<_> = responding.iter().map(|broker| broker.broker_id).collect();
    let (log_dirs, reports) = tokio::join!(
        Box::pin(super::log_dirs::examine(client, &responding)),
        Box::pin(super::reports::examine(client, &responding)),
    );
    out.extend(log_dirs.into_iter().chain(reports));

    let all_respond = responding.len() == all.len();
    if !Box::pin(examine_controllers(client, &all, all_respond, out)).await {
        // Without an active controller, a dead broker is not fenced.
        running.retain(|id| ids.contains(id));
    }
    out.extend(Box::pin(super::tier::examine(client, &responding, all_respond, depth)).await);

    let needs = "DescribeConfigs on the cluster";
    let hold = client.holds_deletion().await;
    let hold = hold.map(|is_on| is_on.then(|| Finding::new(hold::NOTICE, hold::FIX)));
    Check { subject: "the deletion hold", needs }.record(hold, out);
    Check { subject: "the mirror", needs }.record(super::mirror::examine(client).await, out);

    let needs = "DescribeConfigs on the cluster and on the topics";
    let policies = Box::pin(super::policies::examine(client)).await;
    Check { subject: "topic policies", needs }.record(policies, out);

    let found = client.metadata(None).await.map(|all| topics::by_name(all.topics));
    let check = Check { subject: "the topics", needs: "Describe on them" };
    let Some(found) = check.conclude(found, out) else { return Ok(()) };
    let names: Vec<String> = found.keys().cloned().collect();

    // A frozen broker is fenced while the checks wait for it, and must not pass for a lost disk.
    let has_offline = found.values().flat_map(|topic| &topic.partitions).any(|p| p.leader_id < 0);
    if has_offline && let Ok(now) = Box::pin(client.describe_cluster(true)).await {
        running.retain(|id| now.brokers.iter().any(|b| b.broker_id == *id && !b.is_fenced));
    }

    // Apache Kafka's brokers have these keys too.
    if let Some(broker) = responding.first().or_else(|| all.iter().find(|b| !b.is_fenced)) {
        // New replicas are placed on fenced brokers too.
        let internal = internal_topics(client, broker, &names, all.len()).await;
        Check { subject: "the creation of internal topics", needs }.record(internal, out);
    }

    let configs = match names.is_empty() {
        true => Ok(admin::topics::Configs::new()),
        false => topics_describe::configs(client, &names).await,
    };
    let check = Check { subject: "topic configs", needs: "DescribeConfigs on the topics" };
    let configs = check.conclude(configs, out).unwrap_or_default();
    for (name, topic) in &found {
        examine_topic(name, topic, configs.get(name).map(Vec::as_slice), &running, out);
    }
    out.extend(super::replicas::find_unreplicated(&found, all.len(), connection));
    out.extend(Box::pin(super::log_ends::examine(client, &responding, &found)).await);
    Ok(())
}

/// Checks the storage and load of each broker. Returns those that respond, which the other checks
/// query: each of the rest is recorded here, once.
async fn examine_brokers(
    client: &Admin,
    all: &[DescribeClusterBroker],
    out: &mut Vec<Finding>,
) -> Vec<DescribeClusterBroker> {
    let mut states = describe_all(client, all).await;
    let mut responding = Vec::new();
    for broker in all {
        let id = broker.broker_id;
        let subject = format!("the disks, transactions and connections of broker {id}");
        match states.remove(&id) {
            Some(Ok(state)) => {
                out.extend(of_storage(id, &state));
                out.extend(of_load(id, &state));
                responding.push(broker.clone());
            }
            Some(Err(why)) => {
                let what = format!("broker {id} was not checked for corrupt replicas: {why}");
                out.push(Finding::new(what, "see its /healthz?integrity&disk"));
                out.push(Finding::failed(load_subject(id), &why));
                out.push(Finding::failed(subject, why));
            }
            None if broker.is_fenced => {
                let what = format!("broker {id} is registered but not running");
                let fix = "start it or, if it was removed permanently, run vltava decommission. \
                            If it runs, its log says why no controller accepts it";
                out.push(Finding::new(what, fix));
                out.push(Finding::failed(subject, "it is down"));
            }
            None => {
                out.push(Finding::out_of_reach(subject, "it runs Apache Kafka"));
            }
        }
    }
    responding
}

/// The checks that need the active controller. Returns `false` if it cannot be reached.
async fn examine_controllers(
    client: &mut Admin,
    brokers: &[DescribeClusterBroker],
    all_respond: bool,
    out: &mut Vec<Finding>,
) -> bool {
    let described = quorum::describe(client).await;
    let denied = Some(ErrorCode::ClusterAuthorizationFailed);
    let is_denied = described.as_ref().is_err_and(|e| e.code() == denied);
    let Some((state, _)) = Check::of("the quorum").conclude(described, out) else {
        // Each would wait for its timeout, or be denied as well.
        out.push(Finding::failed("balance and disk space", "the quorum was not checked"));
        return is_denied;
    };
    out.extend(of_quorum(&state, OsClock::new().now().wall_ms));

    let voters = state.current_voters.iter().map(|voter| voter.replica_id);
    let isolated: Vec<_> = voters.filter(|id| brokers.iter().all(|b| b.broker_id != *id)).collect();
    if !isolated.is_empty() {
        out.push(Finding::note(format!(
            "clients cannot see the disks of controllers {}: their /healthz checks those",
            joined(isolated)
        )));
    }

    Check::of("balance").record(super::balance::examine(client, all_respond).await, out);
    let status = client.manager().manage(&ManageRequest::default()).await;
    if let Some(status) = Check::of("disk space").conclude(status, out) {
        out.extend(super::space::examine(&status));
        out.extend(super::replicas::find_stunted(&status));
    }
    true
}

async fn internal_topics(
    client: &Admin,
    broker: &DescribeClusterBroker,
    names: &[String],
    registered: usize,
) -> Result<Vec<Finding>, AdminError> {
    // Its own connection, so that the other checks stay with a broker that is known to work.
    let mut client = client.manager();
    client.switch_to_node(broker)?;
    let keys = INTERNAL.map(|(_, key)| key);
    let factors = broker_configs(&mut client, broker.broker_id, &keys).await?;

    // A default fits any number of brokers, except the 3 of Apache Kafka and of 0.6.0.
    let is_judged = |e: &&DescribeConfigsResourceResult| {
        e.config_source != crate::config::ConfigSource::Default.code()
            || e.value.as_deref() == Some("3")
    };
    let factor = |key: &str| {
        factors.iter().filter(is_judged).find(|e| e.name == key)?.value.as_deref()?.parse().ok()
    };
    Ok(not_to_be_made(names, registered, factor))
}

/// `configs` is `None` if they could not be read, which is recorded already.
fn examine_topic(
    name: &str,
    topic: &MetadataResponseTopic,
    configs: Option<&[DescribeConfigsResourceResult]>,
    running: &[i32],
    out: &mut Vec<Finding>,
) {
    let Some(copies) = topic.partitions.iter().map(|p| p.replica_nodes.len()).min() else {
        out.push(Finding::failed(format_args!("topic {name}"), topic.error_code));
        return;
    };

    if let Some(min_isr) =
        configs.and_then(topics_describe::stated_min_isr).filter(|min| copies < *min)
    {
        let what = format!(
            "topic {name} acknowledges acks=all with too few replicas: it has replication factor \
             {copies} and min.insync.replicas={min_isr}"
        );
        let fix =
            "raise --replication-factor or lower min.insync.replicas, with vltava topic alter";
        out.push(Finding::new(what, fix));
    }

    if let Some(finding) = of_offline(name, &topic.partitions, running) {
        out.insert(0, finding);
    }
    out.extend(of_replication(name, &topic.partitions, running));
}

/// The offline partitions of a topic. An unclean election is advised only once no broker is left to
/// start.
fn of_offline(
    name: &str,
    partitions: &[MetadataResponsePartition],
    running: &[i32],
) -> Option<Finding> {
    let offline = || partitions.iter().filter(|p| p.leader_id < 0);
    offline().next()?;
    let what = format!(
        "topic {name}: {} of {} partitions are offline",
        offline().count(),
        partitions.len()
    );

    let replicas = offline().flat_map(|p| &p.replica_nodes);
    let stopped: BTreeSet<_> = replicas.filter(|id| !running.contains(id)).collect();
    let fix = if stopped.is_empty() {
        "their brokers are running, so check their logs for a failed, unmounted or replaced disk. \
         If the data is gone for good, run vltava leader-election --election-type unclean, which \
         loses the records that the new leader lacks"
            .to_owned()
    } else {
        format!("start brokers {}, with all their disks", joined(stopped))
    };
    let hint = "kafka-topics.sh --describe --unavailable-partitions lists the partitions";
    Some(Finding::new(what, format!("{fix}; {hint}")))
}

/// The under-replicated partitions of a topic, and the brokers that are the likely cause.
fn of_replication(
    name: &str,
    partitions: &[MetadataResponsePartition],
    running: &[i32],
) -> Option<Finding> {
    let behind = || partitions.iter().filter(|p| p.isr_nodes.len() < p.replica_nodes.len());
    behind().next()?;
    let (count, all) = (behind().count(), partitions.len());
    let what = format!("topic {name}: {count} of {all} partitions are under-replicated");
    let in_sync: BTreeSet<_> = behind().flat_map(|p| &p.isr_nodes).collect();
    let missing: BTreeSet<_> = behind()
        .flat_map(|p| p.replica_nodes.iter().filter(|id| !p.isr_nodes.contains(id)))
        .collect();
    let fix = if !missing.iter().all(|id| running.contains(id)) {
        format!("start the stopped brokers ({} running) and mount missing disks", running.len())
    } else if in_sync.len() == 1 && missing.len() > 1 {
        format!(
            "check that the other brokers can connect to the leader, broker {}",
            joined(in_sync)
        )
    } else {
        format!("check the disks and the network of brokers {}", joined(missing))
    };
    let hint = "kafka-topics.sh --describe --under-replicated-partitions lists the partitions";
    Some(Finding::new(what, format!("{fix}; {hint}")))
}

fn load_subject(id: i32) -> String {
    format!("the load of broker {id}")
}

fn of_load(id: i32, state: &ScrubResponse) -> Vec<Finding> {
    let finding = |shortage: overload::Shortage| {
        let mut lines = vec![shortage.cause];
        lines.extend(shortage.users);
        Finding::new(lines.join("\n  "), shortage.fix)
    };
    overload::find_shortages(id, &state.resources).into_iter().map(finding).collect()
}

fn of_storage(id: i32, state: &ScrubResponse) -> impl Iterator<Item = Finding> {
    let corrupt = state.corrupt.iter().map(move |c| {
        Finding::new(format!("broker {id} has a corrupt replica of {c}"), c.next_step())
    });
    let dirs = [
        (
            &state.stalled_dirs,
            "stalled",
            "check the disk and its mount (dmesg); the directory recovers without a restart",
        ),
        (&state.full_dirs, "full", "free some space, or lower retention.ms or retention.bytes"),
    ];
    corrupt.chain(dirs.into_iter().flat_map(move |(dirs, status, fix)| {
        dirs.iter().map(move |dir| {
            Finding::new(format!("log directory {dir} of broker {id} is {status}"), fix)
        })
    }))
}

/// Internal topics that are not there yet and could not be made, by the number of their copies.
fn not_to_be_made(
    names: &[String],
    brokers: usize,
    factor: impl Fn(&str) -> Option<usize>,
) -> Vec<Finding> {
    let missing = INTERNAL.iter().filter(|(topic, _)| names.iter().all(|name| name != topic));
    let finding = |(topic, key): &(&str, &str)| {
        let copies = factor(key).filter(|copies| *copies > brokers)?;
        let what =
            format!("{topic} cannot be created: {key}={copies}, but registered brokers: {brokers}");
        let fix = format!("start more brokers, or set {key} to at most {brokers} and restart");
        Some(Finding::new(what, fix))
    };
    missing.filter_map(finding).collect()
}

/// What is wrong with the quorum, whose leader reports its own time.
fn of_quorum(state: &QuorumPartition, now_ms: i64) -> Vec<Finding> {
    let mut out = Vec::new();
    let voters = &state.current_voters;
    let Some(leader) = voters.iter().find(|v| v.replica_id == state.leader_id) else {
        let fix = "start the stopped controllers: a majority must be running";
        return vec![Finding::new("the quorum has no leader", fix)];
    };
    let leaders_ms = leader.last_fetch_timestamp;
    let drift = now_ms - leaders_ms;
    if leaders_ms > 0 && drift.abs() > DRIFT_MAX_MS {
        let side = if drift > 0 { "behind" } else { "ahead of" };
        out.push(Finding::new(
            format!(
                "the clock of controller {} is {} ms {side} this machine's",
                state.leader_id,
                drift.abs()
            ),
            "synchronize both clocks with NTP (chronyd, systemd-timesyncd): retention depends on \
             record timestamps",
        ));
    }
    for voter in voters {
        if leaders_ms.saturating_sub(voter.last_fetch_timestamp) > SILENCE_MAX_MS {
            let what =
                format!("controller {} is not following the quorum leader", voter.replica_id);
            out.push(Finding::new(what, "start it, or check its log"));
        }
    }
    if voters.len().is_multiple_of(2) {
        out.push(Finding::new(
            format!(
                "the quorum has {} voters: one fewer would tolerate as many failures",
                voters.len()
            ),
            "add a controller, or remove one: vltava metadata-quorum add-controller, \
             remove-controller",
        ));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::quorum::QuorumReplica;

    #[test]
    fn internal_topics_need_as_many_brokers_as_copies() {
        let names = ["__consumer_offsets".to_owned()];
        let found =
            not_to_be_made(&names, 1, |key| Some(if key.starts_with("share") { 1 } else { 3 }));
        let want = "__transaction_state cannot be created: \
                    transaction.state.log.replication.factor=3, but registered brokers: 1";
        assert_eq!(found.iter().map(|f| f.what.as_str()).collect::<Vec<_>>(), [want]);
    }

    #[test]
    fn under_replication_names_the_likely_broker() {
        let fix = |isr: &[i32], running: &[i32]| {
            let (replica_nodes, isr_nodes) = (vec![1, 2, 3], isr.to_vec());
            let p = MetadataResponsePartition { replica_nodes, isr_nodes, ..Default::default() };
            format!("{:?}", of_replication("t", &[p], running))
        };
        assert!(fix(&[1], &[1, 2, 3]).contains("the leader, broker 1;"));
        assert!(fix(&[2, 3], &[1, 2, 3]).contains("network of brokers 1;"));
        assert!(fix(&[1], &[1, 2]).contains("start the stopped brokers"));
        assert_eq!(fix(&[1, 2, 3], &[1, 2, 3]), "None");
    }

    #[test]
    fn a_quorum_is_judged_by_its_leaders_clock() {
        let state = |fetched: &[i64]| QuorumPartition {
            leader_id: 0,
            current_voters: (0..)
                .zip(fetched)
                .map(|(replica_id, last_fetch_timestamp)| QuorumReplica {
                    replica_id,
                    last_fetch_timestamp: *last_fetch_timestamp,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let describe = |fetched: &[i64], now| -> Vec<String> {
            of_quorum(&state(fetched), now).into_iter().map(|f| f.what).collect()
        };
        assert_eq!(describe(&[90_000, 89_000, 89_900], 90_100), [""; 0]);
        assert_eq!(describe(&[], 1), ["the quorum has no leader"]);
        let all = describe(&[90_000, 20_000], 95_000);
        assert!(all[0].contains("5000 ms behind"), "{all:?}");
        assert!(all[1].starts_with("controller 1 is not following"), "{all:?}");
        assert!(all[2].contains("2 voters"), "{all:?}");
    }
}
