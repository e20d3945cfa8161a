//! A share group: where it stands in each partition, and who is in it.

use maud::html;

use super::{
    Page, Shown, Viewer,
    cluster::Cluster,
    lag::Group,
    layout::{REFRESH_S, document, figures, number, seconds},
    query::{Query, link},
    table::{
        Cell,
        Column::{Number, Text},
        table,
    },
};
use crate::{
    admin::share_groups::described,
    metadata::acls::{Operation, ResourceKind},
};

impl Page {
    pub(super) async fn share_group(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        let id = query.get("id");
        viewer.require(Operation::Describe, ResourceKind::Group, id)?;
        let (coordinator, mut admin) = cluster.group_coordinator(id).await?;
        let group = described(&mut admin, id).await?;
        let assigned = group.members.iter().flat_map(|m| &m.assignment.topic_partitions);
        viewer.require_group_topics(assigned.map(|t| &t.topic_name))?;
        let lags = Group { id: id.to_owned(), kind: "Share", coordinator, ..Group::default() };
        let (lags, plot) = self.measure_group(cluster, viewer, lags).await?;

        let columns =
            [Text("Partition"), Number("Start offset"), Number("Lag"), Number("Time lag")];
        let positions = table(columns, &lags.positions, |(tp, position)| {
            [
                Cell::link(tp, &link("/topic", &[("name", &tp.topic)])),
                Cell::amount(position.committed, number).only_if(position.committed >= 0),
                Cell::amount(position.lag, number),
                Cell::amount(position.seconds, seconds),
            ]
        });
        let columns = [Text("Client"), Text("Host"), Number("Partitions"), Text("Member id")];
        let members = table(columns, &group.members, |m| {
            let topics = m.assignment.topic_partitions.iter();
            [
                Cell::text(&m.client_id),
                Cell::text(&m.client_host),
                Cell::integer(topics.map(|t| t.partitions.len()).sum::<usize>()),
                Cell::styled(&m.member_id, "quiet"),
            ]
        });

        let delete = self.offer(viewer, &[("delete-share-group", "Delete")], &[("group", id)]);
        let content = html! {
            p.actions { (delete) }
            (figures([
                ("State", html! { (group.group_state) }),
                ("Members", html! { (group.members.len()) }),
                ("Lag", lags.lag().show(number)),
                ("Time lag", lags.time_lag().show(seconds)),
            ]))
            (plot)
            h2 { "Partitions" }
            (positions)
            h2 { "Members" }
            (members)
        };
        Ok(document("/groups", id, Some(REFRESH_S), &content))
    }
}
