//! Groups: who is in them, how far behind they are, and why they rebalanced.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::{
    Page, Shown, Viewer,
    cluster::Cluster,
    lag::{GROUPS_MAX, Group, add_positions, group_table, list_groups, measure},
    layout::{
        Column::{Number, Text},
        REFRESH_S, document, figures, finder, more, number, seconds, table,
    },
    plot::plot,
    query::{Query, link},
    total::Total,
};
use crate::{
    admin::{AdminError, groups::Member},
    assignments::streams_group,
    base::ErrorCode,
    metadata::acls::{Operation, ResourceKind},
    now_ms,
};

pub(super) async fn groups(cluster: &Cluster<'_>, viewer: &Viewer, query: &Query) -> Shown {
    let find = query.get("find");
    let mut groups = list_groups(cluster).await?;
    groups.retain(|g| query.finds(&g.id) && (viewer.sees_cluster() || viewer.sees_group(&g.id)));
    let total = groups.len();
    groups.truncate(GROUPS_MAX);
    add_positions(cluster, &mut groups).await;
    groups.iter_mut().for_each(|group| group.hide_lag_unless_visible(viewer));
    measure(cluster, &mut groups).await?;
    let content = html! {
        (finder("/groups", find, "Filter by name"))
        (group_table(&groups))
        (more(total))
        p.quiet { "Time lag is the age of the oldest unread record." }
    };
    Ok(document("/groups", "Groups", None, &content))
}

impl Page {
    /// The group with its lags in the topics that the viewer may describe, and their plot.
    pub(super) async fn measure_group(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        group: Group,
    ) -> Result<(Group, Markup), AdminError> {
        let mut groups = [group];
        add_positions(cluster, &mut groups).await;
        groups[0].positions.retain(|tp, _| viewer.sees_topic(&tp.topic));
        measure(cluster, &mut groups).await?;
        let ([group], now) = (groups, now_ms());
        if !group.is_complete {
            cluster.warn(
                "Partitions may be missing: the group is rebalancing, or its coordinator did not \
                 return all offsets."
                    .to_owned(),
            );
        }
        let mut history = self.with_history(|h| h.lag(viewer, &group.id));
        history.push((now, group.lag()));
        Ok((group, plot("Lag", &history, now)))
    }

    pub(super) async fn group(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        let id = query.get("id");
        viewer.require(Operation::Describe, ResourceKind::Group, id)?;
        let (coordinator, mut admin) = cluster.group_coordinator(id).await?;
        let group = match admin.describe_group(id).await {
            Err(e) if e.code() == Some(ErrorCode::GroupIdNotFound) => {
                streams_group(cluster, coordinator, id).await.ok_or(e)?
            }
            other => other?,
        };
        if group.epochs.is_some() {
            let assigned = group.members.iter().flat_map(|m| m.assignment.iter().chain(&m.target));
            viewer.require_group_topics(assigned.map(|tp| &tp.topic))?;
        }
        let lags = Group { id: id.to_owned(), coordinator, ..Group::default() };
        let (lags, plot) = self.measure_group(cluster, viewer, lags).await?;
        let of: BTreeMap<_, _> =
            group.members.iter().flat_map(|m| m.assignment.iter().map(move |tp| (tp, m))).collect();
        let rows = lags.positions.iter().map(|(tp, position)| {
            let (partition, next) =
                (tp.partition.to_string(), position.committed.max(0).to_string());
            let place = [("topic", &*tp.topic), ("partition", &partition), ("offset", &next)];
            html! {
                tr {
                    td { a href=(link("/topic", &[("name", &tp.topic)])) { (tp) } }
                    td.n { a href=(link("/messages", &place)) {
                    @if position.committed < 0 { "none" } @else { (number(position.committed)) }
                } }
                    td.n { (Total::from(position.end).show(number)) }
                    td.n { (Total::from(position.lag).show(number)) }
                    td.n { (Total::from(position.seconds).show(seconds)) }
                    td { (of.get(tp).map(|m| m.client_id.as_str()).unwrap_or_default()) }
                }
            }
        });
        let coordinator = group.coordinator.0.to_string();
        let coordinator = html! {
            a href=(link("/broker", &[("id", &coordinator)])) { "broker " (coordinator) }
        };
        let assignor = Some(&*group.assignor).filter(|name| !name.is_empty()).unwrap_or("–");
        let columns = [
            Text("Partition"),
            Number("Committed"),
            Number("End offset"),
            Number("Lag"),
            Number("Time lag"),
            Text("Client"),
        ];
        let reset = self.offer(viewer, &[("reset-offsets", "Reset offsets")], &[("group", id)]);
        let content = html! {
            p.actions { (reset) }
            (figures([
                ("State", html! { (group.state) }),
                ("Members", html! { (group.members.len()) }),
                ("Lag", lags.lag().show(number)),
                ("Time lag", lags.time_lag().show(seconds)),
                ("Coordinator", coordinator),
                ("Assignor", html! { (assignor) }),
            ]))
            (plot)
            h2 { "Partitions" }
            (table(columns, rows))
            h2 { "Members" }
            (members(&group.members))
            h2 { "Rebalance reasons" }
            (self.rebalances(id, group.coordinator.0))
        };
        Ok(document("/groups", id, Some(REFRESH_S), &content))
    }

    fn rebalances(&self, id: &str, coordinator: i32) -> Markup {
        let reasons = (self.reasons)(id);
        if reasons.is_empty() {
            return html! {
                p.quiet {
                    "None on this node. They are counted by the group coordinator, broker "
                    (coordinator) "."
                }
            };
        }
        let row =
            |(reason, times): &(String, u64)| html! { tr { td { (reason) } td.n { (times) } } };
        table([Text("Reason"), Number("Times")], reasons.iter().map(row))
    }
}

fn members(members: &[Member]) -> Markup {
    let rows = members.iter().map(|m| {
        html! {
            tr {
                td { (m.client_id) }
                td { (m.instance_id.as_deref().unwrap_or_default()) }
                td { (m.host) }
                td.n { (m.assignment.len()) }
                td.quiet { (m.id) }
            }
        }
    });
    let columns =
        [Text("Client"), Text("Instance"), Text("Host"), Number("Partitions"), Text("Member id")];
    table(columns, rows)
}
