//! Topics: their partitions, replicas, sizes, consumers and settings.

use std::collections::BTreeMap;

use maud::html;

use super::{
    Page, Shown, Viewer,
    brokers::settings,
    cluster::{Cluster, Offsets, leaders, topic_name},
    history::current,
    lag::{group_table, measure, visible_groups},
    layout::{REFRESH_S, bad_if_any, bytes, document, figures, finder, ids, needs, number},
    plot::plot,
    query::{Query, link},
    table::{
        Cell,
        Column::{Links, Number, Text},
        Table, table,
    },
    total::Total,
};
use crate::{
    admin::{
        configs::Kind,
        partitions::{EARLIEST, LATEST, TopicPartition},
    },
    metadata::acls::{Operation, ResourceKind},
    now_ms,
    wire::api::metadata::{MetadataResponsePartition, MetadataResponseTopic},
};

/// What the brokers report about the logs of some topics.
#[derive(Default)]
struct Logs {
    starts: Offsets,
    ends: Offsets,
    /// By partition and broker; empty if the viewer may not see them.
    sizes: BTreeMap<(TopicPartition, i32), i64>,
}

impl Logs {
    async fn query(
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        topics: &[MetadataResponseTopic],
    ) -> Self {
        let leaders = leaders(topics);
        Self {
            starts: cluster.offsets(&leaders, EARLIEST).await,
            ends: cluster.offsets(&leaders, LATEST).await,
            sizes: if viewer.sees_cluster() {
                cluster.sizes(&leaders).await
            } else {
                BTreeMap::new()
            },
        }
    }

    /// The bytes of all replicas of a partition.
    fn size(&self, topic: &str, partition: &MetadataResponsePartition) -> Total {
        let tp = TopicPartition::new(topic, partition.partition_index);
        partition.replica_nodes.iter().map(|id| self.sizes.get(&(tp.clone(), *id)).copied()).sum()
    }

    fn topic_size(&self, topic: &MetadataResponseTopic) -> Total {
        topic.partitions.iter().map(|p| self.size(topic_name(topic), p)).sum()
    }

    fn offsets(&self, topic: &MetadataResponseTopic) -> Total {
        let partitions = topic
            .partitions
            .iter()
            .map(|p| TopicPartition::new(topic_name(topic), p.partition_index));
        partitions.map(|tp| Some((self.ends.get(&tp)? - self.starts.get(&tp)?).max(0))).sum()
    }
}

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
        let find = query.get("find");
        let mut topics = viewer.list_topics(cluster).await?;
        topics.retain(|t| query.finds(topic_name(t)));
        topics.sort_by(|a, b| (a.is_internal, &a.name).cmp(&(b.is_internal, &b.name)));
        cluster.probe(|_| true).await;

        let cells =
            |t: &MetadataResponseTopic, logs: &Logs| {
                let name = topic_name(t);
                let (offline, lacking) = cluster.count_problems(t);
                let rates = self.with_history(|h| h.topic_rate(name));
                [
                    Cell::link(name, &link("/topic", &[("name", name)])),
                    Cell::integer(t.partitions.len()),
                    Cell::integer(t.partitions.first().map_or(0, |p| p.replica_nodes.len())),
                    Cell::problems(offline),
                    Cell::problems(lacking),
                    Cell::amount(logs.offsets(t), number),
                    Cell::amount(logs.topic_size(t), bytes).only_if(viewer.sees_cluster()),
                    Cell::amount(current(&rates, now_ms()), number),
                    Cell::link("Messages", &link("/messages", &[("topic", name)]))
                        .only_if(viewer.may(Operation::Read, ResourceKind::Topic, name)),
                ]
            };
        let columns = [
            Text("Topic"),
            Number("Partitions"),
            Number("Replicas"),
            Number("Offline"),
            Number("Under-replicated"),
            Number("Offsets"),
            Number("Size on disk"),
            Number("Records in per second"),
            Links,
        ];

        // The brokers are queried about all topics only if the order depends on it.
        let mut table = Table::new(columns);
        let logs = if table.is_sorted_by(&["Offsets", "Size on disk"]) {
            let logs = Logs::query(cluster, viewer, &topics).await;
            table.select(&mut topics, |topic| cells(topic, &logs));
            logs
        } else {
            table.select(&mut topics, |topic| cells(topic, &Logs::default()));
            Logs::query(cluster, viewer, &topics).await
        };

        let content = html! {
            p.actions { (self.offer(viewer, &[("create-topic", "Create a topic")], &[])) }
            (finder("/topics", find, "Filter by name"))
            (table.render(topics.iter().map(|topic| cells(topic, &logs))))
            @if !viewer.sees_cluster() { (needs("Describe on the cluster for sizes")) }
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
            cluster
                .warn("Consumers may be missing: the offsets of some groups are unknown.".into());
        }
        groups.retain(|group| !group.positions.is_empty());
        measure(cluster, &mut groups).await?;
        let logs = Logs::query(cluster, viewer, std::slice::from_ref(&topic)).await;
        let configs = match may(Operation::DescribeConfigs) {
            true => settings(&cluster.local()?.configs(Kind::Topic, name, false).await?),
            false => needs("DescribeConfigs on the topic"),
        };

        let cells = |p: &&MetadataResponsePartition| {
            let index = p.partition_index.to_string();
            let tp = TopicPartition::new(name, p.partition_index);
            let messages = link("/messages", &[("topic", name), ("partition", &index)]);
            let health = if cluster.lagging_replicas(p).is_empty() { "" } else { "bad" };
            [
                Cell::text(index),
                cluster.show_leader(p),
                Cell::text(ids(&p.replica_nodes)),
                Cell::styled(ids(&p.isr_nodes), health),
                Cell::amount(logs.starts.get(&tp).copied(), number),
                Cell::amount(logs.ends.get(&tp).copied(), number),
                Cell::amount(logs.size(name, p), bytes).only_if(viewer.sees_cluster()),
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
        let size = match viewer.sees_cluster() {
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
                @if viewer.sees_cluster() { (plot("Bytes on the leaders", &sizes, now_ms())) }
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
