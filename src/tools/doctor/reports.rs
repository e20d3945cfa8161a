//! What the brokers report of themselves (`server/node_report`): hanging transactions, new connections
//! between the nodes, versions, authorizers, CRLs and token checks, and the topics that ACLs hide from
//! this client.

use std::{collections::BTreeMap, time::Duration};

use tokio::task::JoinSet;

use super::{Check, Finding};
use crate::{
    admin::{Admin, AdminError, partitions::address},
    args::joined,
    base::ErrorCode,
    health_check::within,
    wire::{
        api::metadata::DescribeClusterBroker,
        scrub::{HangingTransaction, NodeReport, ScrubRequest, action},
    },
};

/// A broker waits 5 s for a peer, and may have to load its logs.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(25);

/// By broker id.
type Reports = BTreeMap<i32, NodeReport>;

/// `brokers` are those that respond.
pub(super) async fn examine(client: &Admin, brokers: &[DescribeClusterBroker]) -> Vec<Finding> {
    let mut calls = JoinSet::new();
    for broker in brokers {
        let id = broker.broker_id;
        let client = address(broker).map(|at| client.scrub_client(at));
        calls.spawn(async move { (id, fetch(client).await) });
    }

    let mut out = Vec::new();
    let mut reports = Reports::new();
    for (id, report) in BTreeMap::from_iter(calls.join_all().await) {
        let report = Check::of(&subject(id)).conclude(report, &mut out);
        out.extend(report.iter().flat_map(|report| of_moves(id, report)));
        reports.extend(report.map(|report| (id, report)));
    }
    out.extend(judge(reports));
    out
}

async fn fetch(client: Result<Admin, AdminError>) -> Result<NodeReport, AdminError> {
    let request =
        ScrubRequest { action: action::DESCRIBE, wants_report: true, ..Default::default() };
    let mut client = client?;
    let response =
        within(client.steps(), REPORT_TIMEOUT, client.call(&request, |_| ErrorCode::None)).await?;
    AdminError::check(response.error_code, response.error_message)?;
    Ok(response.report)
}

fn of_moves(id: i32, report: &NodeReport) -> Vec<Finding> {
    let fix = "free or add disk space, or cancel the move (vltava reassign-partitions --cancel)";
    report
        .paused_moves
        .iter()
        .map(|what| Finding::new(format!("broker {id}: {what}"), fix))
        .collect()
}

fn subject(id: i32) -> String {
    format!("the transactions, connections and authorizer of broker {id}")
}

fn judge(reports: Reports) -> Vec<Finding> {
    let mut out = of_versions(&reports);
    out.extend(of_connections(&reports));
    out.extend(reports.iter().filter_map(|(id, report)| of_syncs(*id, report)));
    out.extend(of_authorizers(&reports));
    out.extend(reports.iter().flat_map(|(id, report)| of_listeners(*id, report)));
    out.extend(reports.iter().flat_map(|(id, report)| of_transactions(*id, report)));
    out.extend(of_hidden_topics(&reports));
    out
}

fn of_versions(reports: &Reports) -> Vec<Finding> {
    // A broker's own word is newer than the registration of the controller in its process.
    let mut nodes: BTreeMap<_, _> =
        reports.iter().map(|(id, report)| (*id, Some(report.version.as_str()))).collect();
    for peer in reports.values().flat_map(|report| &report.peers).filter(|p| p.is_controller) {
        let known = nodes.entry(peer.id).or_default();
        *known = known.or(peer.version.as_deref());
    }

    let mut out = Vec::new();
    let mut older = Vec::new();
    let mut by_version: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, version) in nodes {
        match version {
            Some("" | "0.5.0") => older.push(id),
            Some(version) => by_version.entry(version).or_default().push(id),
            None => out.push(Finding::out_of_reach(
                format_args!("the version of controller {id}"),
                "it has not registered: start it, or raise metadata.version to 3.7-IV0",
            )),
        }
    }

    if !older.is_empty() {
        out.push(Finding::new(
            format!("nodes {} run a release older than 0.6.0", joined(&older)),
            "upgrade them through 0.6.0, or with all nodes stopped",
        ));
    }
    if by_version.len() > 1 {
        let groups =
            by_version.iter().map(|(version, ids)| format!("{version} on {}", joined(ids)));
        out.push(Finding::new(
            format!("the nodes run different versions: {}", Vec::from_iter(groups).join("; ")),
            "finish the rolling upgrade or the rollback, controllers included",
        ));
    }
    out
}

fn of_listeners(id: i32, report: &NodeReport) -> Vec<Finding> {
    let expired = report.expired_crls.iter().map(|listener| {
        Finding::new(
            format!("a CRL of listener {listener} on broker {id} has expired"),
            "replace the file of vltava.ssl.crl.location: later revocations are unknown until then",
        )
    });
    let unloaded = report.unloaded_crls.iter().map(|listener| {
        Finding::new(
            format!("broker {id} has failed to reload the CRLs of listener {listener}"),
            "replace the file of vltava.ssl.crl.location: the broker's log says what is wrong",
        )
    });
    let tokens = report.token_warnings.iter().map(|what| {
        Finding::new(format!("broker {id}: {what}"), "change that option, and restart the broker")
    });
    expired.chain(unloaded).chain(tokens).collect()
}

/// A finding for each node that some brokers cannot connect to, with the cause of the first.
fn of_connections(reports: &Reports) -> Vec<Finding> {
    let mut failures: BTreeMap<_, (Vec<i32>, &str)> = BTreeMap::new();
    for (id, report) in reports {
        for peer in &report.peers {
            let Some(why) = &peer.failure else { continue };
            let target = (peer.is_rejected, peer.is_denied, peer.is_controller, peer.id);
            failures.entry(target).or_insert_with(|| (Vec::new(), why.as_str())).0.push(*id);
        }
    }

    let mut out = Vec::new();
    for ((is_rejected, is_denied, is_controller, id), (sources, why)) in failures {
        let role = if is_controller { "controller" } else { "broker" };
        let (verb, fix) = match is_rejected {
            true => (
                "authenticate",
                "restore the nodes' user (vltava configs --alter --user NAME --add-config), \
                 password or certificate, and restart no node until then: open connections still \
                 work",
            ),
            false if is_denied => (
                "send requests",
                "grant ClusterAction to the user that the brokers authenticate as (vltava acls \
                 --add --cluster --operation ClusterAction); if they do not authenticate, give the \
                 inter-broker listener SASL or client certificates, or add their addresses to \
                 vltava.controller.allowed.hosts: nothing is replicated until then",
            ),
            false => {
                ("connect", "start that node, or check its advertised listener and the firewall")
            }
        };
        let what = format!("brokers {} cannot {verb} to {role} {id}: {why}", joined(sources));
        out.push(Finding::new(what, fix));
    }
    out
}

/// Only a note: a slow disk costs time, and the cluster still works.
fn of_syncs(id: i32, report: &NodeReport) -> Option<Finding> {
    let ms = report.slow_sync_ms;
    (ms > 0).then(|| {
        Finding::note(format!(
            "syncs of the metadata log on node {id} take {ms} ms or more, which delays elections \
             and metadata changes: check the disk of metadata.log.dir for throttling"
        ))
    })
}

fn of_authorizers(reports: &Reports) -> Option<Finding> {
    let without = || reports.iter().filter(|(_, report)| !report.has_authorizer);
    let acls = without().map(|(_, report)| report.acls).max()?;
    let ids = joined(without().map(|(id, _)| id));

    let what = if acls > 0 {
        format!(
            "the cluster has {acls} ACLs, but brokers {ids} have no authorizer and allow everything"
        )
    } else if without().count() < reports.len() {
        format!("brokers {ids} have no authorizer and allow everything, unlike the others")
    } else {
        return None;
    };
    let fix = "set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
               and super.users on all nodes, and restart them";
    Some(Finding::new(what, fix))
}

fn of_transactions(id: i32, report: &NodeReport) -> Vec<Finding> {
    let finding = |HangingTransaction { topic, partition, first_offset }: &HangingTransaction| {
        if topic.is_empty() {
            let what = format!("a hidden topic has a hanging transaction on broker {id}");
            return Finding::new(what, "run this with Describe on all topics");
        }
        let what = format!(
            "{topic}-{partition} has a hanging transaction at offset {first_offset}: no \
             coordinator will end it, and read_committed consumers stop there"
        );
        Finding::new(what, HangingTransaction::FIX)
    };

    let subject = format!("hanging transactions on broker {id}");
    let gap = report.hanging_unknown.iter().map(|why| Finding::failed(&subject, why));
    report.hanging.iter().map(finding).chain(gap).collect()
}

fn of_hidden_topics(reports: &Reports) -> Vec<Finding> {
    let most = |count: fn(&NodeReport) -> i64| reports.values().map(count).max().filter(|n| *n > 0);
    let degraded = most(|report| report.hidden_degraded_partitions).map(|count| {
        Finding::new(
            format!("{count} partitions of hidden topics are offline or under-replicated"),
            "run this with Describe on all topics",
        )
    });
    let gap = most(|report| report.hidden_topics).map(|count| {
        let why = "it needs Describe and DescribeConfigs on them";
        Finding::out_of_reach(format_args!("{count} topics that ACLs hide"), why)
    });
    degraded.into_iter().chain(gap).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::scrub::PeerReport;

    fn lines(reports: impl IntoIterator<Item = NodeReport>) -> Vec<String> {
        judge((1..).zip(reports).collect()).into_iter().map(|finding| finding.what).collect()
    }

    /// Of a broker that sees controller 9 with this version.
    fn current(controller: Option<&str>) -> NodeReport {
        let version = controller.map(str::to_owned);
        let peer = PeerReport { id: 9, is_controller: true, version, ..Default::default() };
        NodeReport { version: "0.7.0".to_owned(), peers: vec![peer], ..Default::default() }
    }

    #[test]
    fn mixed_and_unsupported_versions_are_named() {
        let new = || current(Some("0.7.0"));
        assert_eq!(lines([new(), new()]), [""; 0]);

        let mixed = "the nodes run different versions: 0.6.0 on 9; 0.7.0 on 1";
        assert_eq!(lines([current(Some("0.6.0"))]), [mixed]);
        let older = "nodes 2,9 run a release older than 0.6.0";
        assert_eq!(lines([current(Some("0.5.0")), NodeReport::default()]), [older]);
        assert!(lines([current(None)])[0].starts_with("not checked: the version of controller 9"));
    }

    #[test]
    fn one_broker_without_an_authorizer_is_named_even_without_acls() {
        let open = current(Some("0.7.0"));
        let guarded = NodeReport { has_authorizer: true, ..open.clone() };
        assert!(lines([guarded, open])[0].starts_with("brokers 2 have no authorizer"));
    }

    #[test]
    fn slow_syncs_are_named_and_fail_nothing() {
        let report = NodeReport { slow_sync_ms: 1500, ..current(Some("0.7.0")) };
        let verdict = super::super::outcome::verdict(&judge(Reports::from([(1, report)])), true);
        assert!(verdict.is_success);
        assert!(verdict.text.contains("on node 1 take 1500 ms"), "{}", verdict.text);
    }
}
