//! Topics: their partitions, replicas, sizes, consumers and settings.

use std::{array::from_fn, slice::from_ref};

use maud::html;
use vltava_client::partial::Gap;

use super::{
    Page, Shown, Viewer,
    brokers::settings,
    cluster::{Cluster, topic_name},
    history::current,
    lag::{group_table, measure, visible_groups},
    layout::{REFRESH_S, bad_if_any, bytes, document, figures, finder, ids, needs, number},
    plot::plot,
    query::{Query, link},
    reports::{Reports, Selection},
    table::{
        Cell,
        Column::{self, Links, Number, Text},
        Table, table,
    },
    total::Total,
};
use crate::{
    admin::{
        configs::Kind,
        partitions::{EARLIEST, LATEST},
    },
    metadata::acls::{Operation, ResourceKind},
    now_ms,
    wire::api::metadata::{MetadataResponsePartition, MetadataResponseTopic},
};

/// What the brokers report about the logs of some topics.
#[derive(Default)]
struct Logs {
    starts: Reports,
    ends: Reports,
    /// Empty if the viewer may not see them.
    sizes: Reports,
}

fn select(
    topics: &[MetadataResponseTopic],
    brokers: fn(&MetadataResponsePartition) -> &[i32],
) -> Selection<'_> {
    let partitions = topics.iter().flat_map(|t| t.partitions.iter().map(|p| (topic_name(t), p)));
    partitions
        .flat_map(|(name, p)| brokers(p).iter().map(move |id| (*id, name, p.partition_index)))
        .collect()
}

impl Logs {
    async fn add_offsets(&mut self, cluster: &Cluster<'_>, topics: &[MetadataResponseTopic]) {
        let leaders = select(topics, |p| from_ref(&p.leader_id));
        (self.starts, self.ends) = tokio::join!(
            cluster.report_offsets(&leaders, EARLIEST, 0),
            cluster.report_offsets(&leaders, LATEST, 0)
        );
    }

    /// Of `topics`, or of all.
    async fn add_sizes(
        &mut self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        topics: Option<&[MetadataResponseTopic]>,
    ) {
        if viewer.can_see_cluster() {
            let replicas = topics.map(|topics| select(topics, |p| &p.replica_nodes));
            self.sizes = cluster.sizes(replicas).await;
        }
    }

    /// The bytes of all replicas of a partition.
    fn size(&self, topic: &str, p: &MetadataResponsePartition) -> Total {
        p.replica_nodes.iter().map(|id| self.sizes.get(*id, topic, p.partition_index)).sum()
    }

    fn topic_size(&self, topic: &MetadataResponseTopic) -> Total {
        topic.partitions.iter().map(|p| self.size(topic_name(topic), p)).sum()
    }

    fn start_and_end(&self, topic: &str, p: &MetadataResponsePartition) -> [Option<i64>; 2] {
        [&self.starts, &self.ends].map(|offsets| offsets.get(p.leader_id, topic, p.partition_index))
    }

    fn offsets(&self, topic: &MetadataResponseTopic) -> Total {
        let spans = topic.partitions.iter().map(|p| self.start_and_end(topic_name(topic), p));
        spans.map(|[start, end]| Some((end? - start?).max(0))).sum()
    }
}

/// A topic in the list.
struct Row<'a> {
    cluster: &'a Cluster<'a>,
    viewer: &'a Viewer,
    logs: &'a Logs,
    topic: &'a MetadataResponseTopic,
    name: &'a str,
}

type BuildCell = fn(&Row<'_>) -> Cell;

const LIST: [(Column, BuildCell); 9] =
    [
        (Text("Topic"), |row| Cell::link(row.name, &link("/topic", &[("name", row.name)]))),
        (Number("Partitions"), |row| Cell::integer(row.topic.partitions.len())),
        (Number("Replicas"), |row| {
            Cell::integer(row.topic.partitions.first().map_or(0, |p| p.replica_nodes.len()))
        }),
        (Number("Offline"), |row| Cell::problems(row.cluster.count_problems(row.topic).0)),
        (Number("Under-replicated"), |row| Cell::problems(row.cluster.count_problems(row.topic).1)),
        (Number("Offsets"), |row| Cell::amount(row.logs.offsets(row.topic), number)),
        (Number("Size on disk"), |row| {
            Cell::amount(row.logs.topic_size(row.topic), bytes)
                .only_if(row.viewer.can_see_cluster())
        }),
        (Number("Records in per second"), |row| {
            let rates = row.cluster.page.with_history(|history| history.topic_rate(row.name));
            Cell::amount(current(&rates, now_ms()), number)
        }),
        (Links, |row| {
            Cell::link("Messages", &link("/messages", &[("topic", row.name)]))
                .only_if(row.viewer.may(Operation::Read, ResourceKind::Topic, row.name))
        }),
    ];

impl Cluster<'_> {
    /// Without a quorum the metadata keeps a dead broker as the leader.
    pub(super) fn is_offline(&self, partition: &MetadataResponsePartition) -> bool {
        partition.leader_id < 0 || self.is_down(partition.leader_id)
    }

    /// The replicas that are out of sync, or whose broker does not respond.
    pub(super) fn lagging_replicas(&self, partition: &MetadataResponsePartition) -> Vec<i32> {
        let replicas = partition.replica_nodes.iter().copied();
        replicas.filter(|id| !partition.isr_nodes.contains(id) || self.is_down(*id)).collect()
    }

    /// How many partitions of `topic` are offline, and how many under-replicated.
    pub(super) fn count_problems(&self, topic: &MetadataResponseTopic) -> (usize, usize) {
        let offline = topic.partitions.iter().filter(|p| self.is_offline(p));
        let lacking = topic.partitions.iter().filter(|p| !self.lagging_replicas(p).is_empty());
        (offline.count(), lacking.count())
    }

    pub(super) fn show_leader(&self, partition: &MetadataResponsePartition) -> Cell {
        match partition.leader_id {
            ..0 => Cell::styled("no leader", "bad"),
            id if self.is_down(id) => Cell::styled(format!("{id}, not responding"), "bad"),
            id => Cell::text(id),
        }
    }
}

impl Page {
    pub(super) async fn topics(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        // Of all topics, the brokers are queried only about what the order depends on.
        let mut table = Table::new(LIST.map(|(column, _)| column));
        let by_name = table.is_sorted_by(&["Topic"]);
        let by_offsets = table.is_sorted_by(&["Offsets"]);
        let by_size = table.is_sorted_by(&["Size on disk"]);

        let mut logs = Logs::default();
        let (topics, ()) = tokio::join!(viewer.list_topics(cluster), async {
            cluster.probe(|_| true).await;
            if by_size {
                logs.add_sizes(cluster, viewer, None).await;
            }
        });
        let find = query.get("find");
        let mut topics = topics?;
        topics.retain(|t| find.is_empty() || query.finds(topic_name(t)));
        if by_offsets {
            logs.add_offsets(cluster, &topics).await;
        }

        let cell = |topic: &MetadataResponseTopic, logs: &Logs, column: usize| {
            (LIST[column].1)(&Row { cluster, viewer, logs, topic, name: topic_name(topic) })
        };
        topics.sort_by(|a, b| (a.is_internal, &a.name).cmp(&(b.is_internal, &b.name)));
        table.select_by(&mut topics, |topic, column| match by_name {
            // The order needs no link.
            true => Cell::text(topic_name(topic)),
            false => cell(topic, &logs, column),
        });

        if !by_offsets {
            logs.add_offsets(cluster, &topics).await;
        }
        if !by_size {
            logs.add_sizes(cluster, viewer, Some(&topics)).await;
        }

        let rows = topics.iter().map(|topic| from_fn(|column| cell(topic, &logs, column)));
        let content = html! {
            p.actions { (self.offer(viewer, &[("create-topic", "Create a topic")], &[])) }
            (finder("/topics", find, "Filter by name"))
            (table.render(rows))
            @if !viewer.can_see_cluster() { (needs("Describe on the cluster for sizes")) }
        };
        Ok(document("/topics", "Topics", None, &content))
    }

    pub(super) async fn topic(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        let name = query.get("name");
        viewer.require(Operation::Describe, ResourceKind::Topic, name)?;
        let may = |operation| viewer.may(operation, ResourceKind::Topic, name);
        let topic = cluster.topic(name).await?;
        let mut groups = visible_groups(cluster, viewer).await?;
        groups.iter_mut().for_each(|group| group.positions.retain(|tp, _| tp.topic == name));
        if groups.iter().any(|group| !group.is_complete && group.positions.is_empty()) {
            cluster.add_gap(Gap::unchecked("some consumer groups", "their offsets are unknown"));
        }
        groups.retain(|group| !group.positions.is_empty());
        measure(cluster, &mut groups).await?;

        let mut logs = Logs::default();
        logs.add_offsets(cluster, from_ref(&topic)).await;
        logs.add_sizes(cluster, viewer, Some(from_ref(&topic))).await;
        let configs = match may(Operation::DescribeConfigs) {
            true => settings(&cluster.local()?.configs(Kind::Topic, name, false).await?),
            false => needs("DescribeConfigs on the topic"),
        };

        let cells = |p: &&MetadataResponsePartition| {
            let index = p.partition_index.to_string();
            let [start, end] = logs.start_and_end(name, p);
            let messages = link("/messages", &[("topic", name), ("partition", &index)]);
            let health = if cluster.lagging_replicas(p).is_empty() { "" } else { "bad" };
            [
                Cell::text(index),
                cluster.show_leader(p),
                Cell::text(ids(&p.replica_nodes)),
                Cell::styled(ids(&p.isr_nodes), health),
                Cell::amount(start, number),
                Cell::amount(end, number),
                Cell::amount(logs.size(name, p), bytes).only_if(viewer.can_see_cluster()),
                Cell::link("Messages", &messages).only_if(may(Operation::Read)),
            ]
        };
        let columns = [
            Text("Partition"),
            Text("Leader"),
            Text("Replicas"),
            Text("In sync"),
            Number("Start offset"),
            Number("End offset"),
            Number("Size on disk"),
            Links,
        ];
        let (offline, lacking) = cluster.count_problems(&topic);
        let size = match viewer.can_see_cluster() {
            true => logs.topic_size(&topic).show(bytes),
            false => html! { small.quiet { "needs Describe on the cluster" } },
        };
        let (rates, sizes) = self.with_history(|h| (h.topic_rate(name), h.topic_size(name)));
        let actions = [
            ("produce", "Produce"),
            ("configure-topic", "Configure"),
            ("empty-topic", "Empty"),
            ("delete-topic", "Delete"),
        ];
        let id = topic.topic_id.to_string();
        let values = [("topic", name), (crate::actions::TOPIC_ID, &id)];
        let content = html! {
            p.actions {
                @if may(Operation::Read) {
                    a href=(link("/messages", &[("topic", name)])) { "Browse and search messages" }
                    a href=(link("/messages", &[("topic", name), ("tail", "1")])) { "Live tail" }
                }
                @if !topic.is_internal { (self.offer(viewer, &actions, &values)) }
            }
            (figures([
                ("Partitions", html! { (topic.partitions.len()) }),
                ("Offline", bad_if_any(offline)),
                ("Under-replicated", bad_if_any(lacking)),
                ("Records (upper bound)", logs.offsets(&topic).show(number)),
                ("Size on disk", size),
            ]))
            div.columns {
                (plot("Records in per second", &rates, now_ms()))
                @if viewer.can_see_cluster() { (plot("Bytes on the leaders", &sizes, now_ms())) }
            }
            h2 { "Consumers" }
            (group_table(&groups))
            h2 { "Partitions" }
            (table(columns, &topic.partitions, cells))
            h2 { "Settings" }
            (configs)
        };
        Ok(document("/topics", name, Some(REFRESH_S), &content))
    }
}
