//! Brokers: where they are, what they lead and hold, and their settings.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::{
    Page, Shown, Viewer,
    cluster::Cluster,
    layout::{REFRESH_S, bytes, document, figures, needs},
    query::{Query, link},
    table::{
        Cell,
        Column::{Number, Text},
        table, whole_table,
    },
};
use crate::{
    actions::abbreviate,
    admin::{AdminError, configs::Kind},
    base::ErrorCode,
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    wire::api::{
        cluster::{DescribeLogDirsRequest, DescribeLogDirsResult},
        configs::DescribeConfigsResourceResult,
    },
};

impl Page {
    pub(super) async fn brokers(&self, cluster: &Cluster<'_>, viewer: &Viewer) -> Shown {
        cluster.probe(|_| true).await;
        let has_quorum = (self.quorum_problem)().is_none();
        let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
        for p in viewer.list_topics(cluster).await?.iter().flat_map(|t| &t.partitions) {
            counts.entry(p.leader_id).or_default().0 += 1;
            p.replica_nodes.iter().for_each(|id| counts.entry(*id).or_default().1 += 1);
        }

        let columns = [
            Text("Id"),
            Text("Address"),
            Text("Rack"),
            Text("State"),
            Number("Leaders"),
            Number("Replicas"),
        ];
        let rows = table(columns, &cluster.brokers, |b| {
            let (leads, holds) = counts.get(&b.broker_id).copied().unwrap_or_default();
            let id = b.broker_id.to_string();
            let state = match (b.is_fenced, cluster.is_down(b.broker_id)) {
                (true, _) => Cell::styled("fenced", "bad"),
                (_, true) => Cell::styled("not responding", "bad"),
                _ if has_quorum => Cell::styled("active", "good"),
                _ => Cell::styled("responding", "unknown"),
            };
            [
                Cell::link(&id, &link("/broker", &[("id", &id)])),
                Cell::text(format!("{}:{}", b.host, b.port)),
                b.rack.as_ref().map_or(Cell::EMPTY, Cell::text),
                state,
                Cell::integer(leads),
                Cell::integer(holds),
            ]
        });

        Ok(document("/brokers", "Brokers", Some(REFRESH_S), &rows))
    }

    pub(super) async fn broker(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        let id = query.get("id");
        let Some(broker) = cluster.brokers.iter().find(|b| b.broker_id.to_string() == id) else {
            return Err(AdminError::usage(format!("Broker {id} does not exist.")));
        };
        let mut admin = cluster.connect(broker.broker_id).await?;
        let dirs = if viewer.can_see_cluster() {
            log_dirs(cluster, broker.broker_id).await?
        } else {
            Vec::new()
        };
        let rows = dirs.iter().map(|dir| {
            let sizes = dir.topics.iter().flat_map(|t| &t.partitions).map(|p| p.partition_size);
            let is_online = dir.error_code == ErrorCode::None;
            let (state, class) = if is_online { ("online", "good") } else { ("offline", "bad") };
            [
                Cell::text(&dir.log_dir),
                Cell::amount(is_online.then(|| sizes.sum::<i64>()), bytes),
                Cell::amount(dir.usable_bytes, bytes).only_if(dir.usable_bytes >= 0),
                Cell::styled(state, class),
            ]
        });
        let configs = match viewer.may(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER) {
            true => settings(&admin.configs(Kind::Broker, id, false).await?),
            false => needs("DescribeConfigs on the cluster"),
        };
        let rack = broker.rack.as_deref().unwrap_or("none");
        let address = html! { (broker.host) ":" (broker.port) };
        let columns = [Text("Directory"), Number("Size"), Number("Free"), Text("State")];
        let content = html! {
            (figures([("Address", address), ("Rack", html! { (rack) })]))
            h2 { "Log directories" }
            @if viewer.can_see_cluster() { (whole_table(columns, rows)) }
            @else { (needs("Describe on the cluster")) }
            h2 { "Settings" }
            (configs)
        };
        Ok(document("/brokers", &format!("Broker {id}"), None, &content))
    }
}

async fn log_dirs(
    cluster: &Cluster<'_>,
    id: i32,
) -> Result<Vec<DescribeLogDirsResult>, AdminError> {
    let response = cluster.call(id, &DescribeLogDirsRequest { topics: None }).await?;
    AdminError::check(response.error_code, None)?;
    Ok(response.results)
}

/// Settings with where each value comes from; those that nobody made are folded away.
pub(super) fn settings(configs: &[DescribeConfigsResourceResult]) -> Markup {
    let source = |code: i8| match code {
        1 => "topic",
        2 => "dynamic, this broker",
        3 => "dynamic, all brokers",
        4 => "file",
        7 => "client metrics",
        8 => "group",
        _ => "default",
    };
    let row = |c: &DescribeConfigsResourceResult| {
        let value = c.value.as_deref().unwrap_or_default();
        let value = match abbreviate(&c.name, value) {
            _ if c.is_sensitive => Cell::styled("hidden", "quiet"),
            Some(short) => Cell::text(format!("{value} ({short})")),
            None => Cell::text(value),
        };
        [Cell::text(&c.name), value, Cell::text(source(c.config_source))]
    };
    let rows = |is_default: bool| {
        let of = configs.iter().filter(|c| (source(c.config_source) == "default") == is_default);
        of.map(row).collect::<Vec<_>>()
    };
    let (made, defaults) = (rows(false), rows(true));
    let columns = || [Text("Key"), Text("Value"), Text("From")];
    html! {
        (whole_table(columns(), made))
        @if !defaults.is_empty() {
            details #defaults {
                summary { (defaults.len()) " more with default values" }
                (whole_table(columns(), defaults))
            }
        }
    }
}
