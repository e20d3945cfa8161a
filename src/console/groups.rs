//! Groups: who is in them, how far behind they are, and why they rebalanced.

use std::collections::BTreeMap;

use maud::{Markup, html};
use vltava_client::partial::Gap;

use super::{
    Page, Shown, Viewer,
    cluster::Cluster,
    lag::{GROUP_COLUMNS, Group, add_positions, group_cells, list_groups, measure},
    layout::{REFRESH_S, document, figures, finder, number, seconds},
    plot::plot,
    query::{Query, link},
    table::{
        Cell,
        Column::{Number, Text},
        Table, table,
    },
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
    groups.retain(|g| {
        query.finds(&g.id) && (viewer.can_see_cluster() || viewer.can_see_group(&g.id))
    });

    // All groups are measured only if the order depends on it.
    let mut table = Table::new(GROUP_COLUMNS);
    let measures_all = table.is_sorted_by(&["Lag", "Time lag"]);
    if !measures_all {
        table.select(&mut groups, group_cells);
    }
    add_positions(cluster, &mut groups).await;
    groups.iter_mut().for_each(|group| group.hide_lag_unless_visible(viewer));
    measure(cluster, &mut groups).await?;
    if measures_all {
        table.select(&mut groups, group_cells);
    }

    let content = html! {
        (finder("/groups", find, "Filter by name"))
        (table.render(groups.iter().map(group_cells)))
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
        groups[0].positions.retain(|tp, _| viewer.can_see_topic(&tp.topic));
        measure(cluster, &mut groups).await?;
        let ([group], now) = (groups, now_ms());
        if !group.is_complete {
            let why = "the group is rebalancing, or its coordinator did not return all offsets";
            cluster.add_gap(Gap::unchecked("some partitions", why));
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
        let positions = table(columns, &lags.positions, |&(tp, position)| {
            let partition = tp.partition.to_string();
            let next = position.committed.max(0).to_string();
            let place = [("topic", &*tp.topic), ("partition", &partition), ("offset", &next)];
            let may_read = viewer.may(Operation::Read, ResourceKind::Topic, &tp.topic);
            let committed = html! { a href=[may_read.then(|| link("/messages", &place))] {
                @if position.committed < 0 { "none" } @else { (number(position.committed)) }
            } };
            [
                Cell::link(tp, &link("/topic", &[("name", &tp.topic)])),
                Cell::integer(position.committed).shown(committed),
                Cell::amount(position.end, number),
                Cell::amount(position.lag, number),
                Cell::amount(position.seconds, seconds),
                of.get(tp).map_or(Cell::EMPTY, |member| Cell::text(&member.client_id)),
            ]
        });

        let actions = [
            ("reset-offsets", "Reset offsets"),
            ("delete-offsets", "Delete offsets"),
            ("delete-group", "Delete"),
        ];
        let content = html! {
            p.actions { (self.offer(viewer, &actions, &[("group", id)])) }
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
            (positions)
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
        table([Text("Reason"), Number("Times")], reasons, |(reason, times)| {
            [Cell::text(reason), Cell::integer(*times)]
        })
    }
}

fn members(members: &[Member]) -> Markup {
    let columns =
        [Text("Client"), Text("Instance"), Text("Host"), Number("Partitions"), Text("Member id")];
    table(columns, members, |m| {
        [
            Cell::text(&m.client_id),
            m.instance_id.as_ref().map_or(Cell::EMPTY, Cell::text),
            Cell::text(&m.host),
            Cell::integer(m.assignment.len()),
            Cell::styled(&m.id, "quiet"),
        ]
    })
}
