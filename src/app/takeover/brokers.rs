//! The brokers of a cluster in ZooKeeper, and the one quorum that all of them must agree on. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    plan::{Findings, Weight, some},
    zookeeper::{CONSUMERS, Znodes, children, json, topics_without_id},
};
use crate::{
    base::NodeId,
    config::{ServerConfig, endpoint::parse_host_port},
};

/// The znode of the active controller.
pub(crate) const CONTROLLER: &str = "/controller";
/// The field of our claim in it. Kafka ignores fields that it does not know.
const VOTERS: &str = "vltavaVoters";

/// One listener: name, host (empty for all interfaces), port.
pub(super) type Address = (String, String, u16);

/// What a running broker has registered.
#[derive(Debug, Clone, Default)]
pub(crate) struct Registration {
    pub(super) endpoints: Vec<Address>,
    pub(super) rack: Option<String>,
}

/// Parses `NAME://host:port`.
pub(super) fn address(text: &str) -> Result<Address, String> {
    let (name, rest) =
        text.split_once("://").ok_or_else(|| format!("listener {text} is not NAME://host:port"))?;
    let (host, port) = parse_host_port(rest).map_err(|e| format!("listener {text}: {e}"))?;
    Ok((name.to_ascii_uppercase(), host, port))
}

/// The brokers that run.
pub(crate) fn registered(znodes: &Znodes) -> Result<BTreeMap<NodeId, Registration>, String> {
    let read = |(path, id): (&str, &str)| {
        let wrong = || format!("znode {path} is not a valid broker registration");
        let value = json(znodes, path).ok_or_else(wrong)?;
        let endpoints = value["endpoints"].as_array().ok_or_else(wrong)?.iter();
        let endpoints =
            endpoints.map(|e| address(e.as_str().unwrap_or_default())).collect::<Result<_, _>>()?;
        let rack = value["rack"].as_str().map(str::to_owned);
        Ok((NodeId(id.parse().map_err(|_| wrong())?), Registration { endpoints, rack }))
    };
    children(znodes, "/brokers/ids").map(read).collect()
}

/// The brokers that run or have a replica.
pub(crate) fn all(znodes: &Znodes) -> BTreeSet<NodeId> {
    let mut ids: BTreeSet<_> =
        children(znodes, "/brokers/ids").filter_map(|(_, id)| id.parse().ok()).collect();
    for (path, name) in children(znodes, "/brokers/topics") {
        // Deletion often hangs on a broker that is gone for good.
        let topic = json(znodes, path)
            .filter(|_| !znodes.contains_key(&format!("/admin/delete_topics/{name}")));
        let lists = topic
            .iter()
            .filter_map(|topic| topic["partitions"].as_object())
            .flat_map(|all| all.values());
        ids.extend(
            lists
                .filter_map(Value::as_array)
                .flatten()
                .filter_map(|id| i32::try_from(id.as_i64()?).ok()),
        );
    }
    ids.into_iter().map(NodeId).collect()
}

/// `host:port`.
pub(super) fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn voters_of(config: &ServerConfig) -> String {
    let voters: BTreeMap<_, _> =
        config.voters.iter().map(|v| (v.id, authority(&v.host, v.port))).collect();
    voters.iter().map(|(id, at)| format!("{id}@{at}")).collect::<Vec<_>>().join(",")
}

/// The content of [`CONTROLLER`] by which the node of `config` claims the cluster for its quorum.
pub(crate) fn claim(config: &ServerConfig, epoch: i32) -> String {
    let claim = json!({
        "version": 2, "brokerid": config.node_id.0, "timestamp": "0", "kraftControllerEpoch": epoch,
        VOTERS: voters_of(config),
    });
    claim.to_string()
}

/// The voters of the quorum that has claimed the cluster.
pub(super) fn claimed_voters(znodes: &Znodes) -> Option<String> {
    Some(json(znodes, CONTROLLER)?[VOTERS].as_str()?.to_owned())
}

/// Whether the node of `config` joins the same quorum as the other brokers, and what is left behind in
/// ZooKeeper. `is_chosen`: the operator has named the controllers.
pub(crate) fn judge(znodes: &Znodes, config: &ServerConfig, is_chosen: bool, out: &mut Findings) {
    let (voters, brokers) = (voters_of(config), all(znodes));
    let is_alone = matches!(&config.voters[..], [voter] if voter.id == config.node_id);
    let fix = "use the files that `takeover plan --zookeeper … --output DIR` writes";
    match claimed_voters(znodes) {
        _ if voters.is_empty() => {
            out.add(Weight::Refuses, format!("controller.quorum.voters is not set: {fix}"))
        }
        Some(claimed) if claimed != voters => out.add(
            Weight::Refuses,
            format!(
                "another node took over this cluster with controller.quorum.voters={claimed}, and \
                 this one has {voters}, which would create a second cluster with the same id: \
                 {fix}"
            ),
        ),
        None if is_alone
            && !is_chosen
            && brokers.first().is_some_and(|first| *first < config.node_id) =>
        {
            out.add(Weight::Refuses, format!(
                "controller.quorum.voters={voters} names only this node, but the cluster has {} \
                 brokers, which must all have the same voters: {fix}, or confirm with \
                 --controllers {voters}",
                brokers.len()
            ));
        }
        _ => {}
    }
    let names = |root| children(znodes, root).map(|(_, name)| name.to_owned()).collect::<Vec<_>>();
    let (deleted, groups) = (names("/admin/delete_topics"), names(CONSUMERS));
    let without_id: Vec<_> = topics_without_id(znodes).into_iter().collect();
    if !without_id.is_empty() {
        let topics = some("topic", &without_id);
        out.add(
            Weight::Changes,
            format!("{topics} has no topic id in ZooKeeper and will get a new one"),
        );
    }
    if !deleted.is_empty() {
        out.add(
            Weight::Changes,
            format!("{} is marked for deletion and is not taken over", some("topic", &deleted)),
        );
    }
    if !groups.is_empty() {
        out.add(
            Weight::Changes,
            format!(
                "{} stores its offsets in ZooKeeper; they are not taken over",
                some("group", &groups)
            ),
        );
    }
}
