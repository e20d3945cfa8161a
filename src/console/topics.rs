//! Topics: their partitions, replicas, sizes, consumers and settings.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::{
    Page, Shown, Viewer,
    brokers::settings,
    cluster::{Cluster, leaders, topic_name},
    history::current,
    lag::{group_table, measure, visible_groups},
    layout::{
        Column::{Number, Text},
        LISTED_MAX, REFRESH_S, bad_if_any, bytes, document, figures, finder, ids, more, needs,
        number, table,
    },
    plot::plot,
    query::{Query, link},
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

type Sizes = BTreeMap<(TopicPartition, i32), i64>;

/// The bytes of all replicas of a partition.
fn size(sizes: &Sizes, topic: &str, partition: &MetadataResponsePartition) -> Total {
    let tp = TopicPartition::new(topic, partition.partition_index);
    partition.replica_nodes.iter().map(|id| sizes.get(&(tp.clone(), *id)).copied()).sum()
}

fn topic_size(sizes: &Sizes, topic: &MetadataResponseTopic) -> Markup {
    topic.partitions.iter().map(|p| size(sizes, topic_name(topic), p)).sum::<Total>().show(bytes)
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

    pub(super) fn show_leader(&self, partition: &MetadataResponsePartition) -> Markup {
        html! {
            @match partition.leader_id {
                ..0 => span.bad { "no leader" },
                id if self.is_down(id) => span.bad { (id) ", not responding" },
                id => (id),
            }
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
        let leaders = leaders(topics.iter().take(LISTED_MAX));
        let starts = cluster.offsets(&leaders, EARLIEST).await;
        let ends = cluster.offsets(&leaders, LATEST).await;
        let listed = &topics[..topics.len().min(LISTED_MAX)];
        let sizes = if viewer.sees_cluster() { Some(cluster.sizes(listed).await) } else { None };
        let rows = topics.iter().take(LISTED_MAX).map(|t| {
            let name = topic_name(t);
            let (offline, lacking) = cluster.count_problems(t);
            let partitions =
                t.partitions.iter().map(|p| TopicPartition::new(name, p.partition_index));
            let records = partitions.map(|tp| Some((ends.get(&tp)? - starts.get(&tp)?).max(0)));
            let rates = self.with_history(|h| h.topic_rate(name));
            html! {
                tr {
                    td { a href=(link("/topic", &[("name", name)])) { (name) } }
                    td.n { (t.partitions.len()) }
                    td.n { (t.partitions.first().map_or(0, |p| p.replica_nodes.len())) }
                    td.n { (bad_if_any(offline)) }
                    td.n { (bad_if_any(lacking)) }
                    td.n { (records.sum::<Total>().show(number)) }
                    td.n { @if let Some(sizes) = &sizes { (topic_size(sizes, t)) } }
                    td.n { (current(&rates, now_ms()).show(number)) }
                    td.links {
                        @if viewer.may(Operation::Read, ResourceKind::Topic, name) {
                            a href=(link("/messages", &[("topic", name)])) { "Messages" }
                        }
                    }
                }
            }
        });
        let columns = [
            Text("Topic"),
            Number("Partitions"),
            Number("Replicas"),
            Number("Offline"),
            Number("Under-replicated"),
            Number("Offsets"),
            Number("Size on disk"),
            Number("Records in per second"),
            Text(""),
        ];
        let content = html! {
            p.actions { (self.offer(viewer, &[("create-topic", "Create a topic")], &[])) }
            (finder("/topics", find, "Filter by name"))
            (table(columns, rows))
            (more(topics.len()))
            @if sizes.is_none() { (needs("Describe on the cluster for sizes")) }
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
        let leaders = leaders([&topic]);
        let starts = cluster.offsets(&leaders, EARLIEST).await;
        let ends = cluster.offsets(&leaders, LATEST).await;
        let sizes = if viewer.sees_cluster() {
            Some(cluster.sizes(std::slice::from_ref(&topic)).await)
        } else {
            None
        };
        let configs = match may(Operation::DescribeConfigs) {
            true => settings(&cluster.local()?.configs(Kind::Topic, name, false).await?),
            false => needs("DescribeConfigs on the topic"),
        };
        let rows = topic.partitions.iter().map(|p| {
            let (index, tp) =
                (p.partition_index.to_string(), TopicPartition::new(name, p.partition_index));
            let messages = link("/messages", &[("topic", name), ("partition", &index)]);
            html! {
                tr {
                    td { (index) }
                    td { (cluster.show_leader(p)) }
                    td { (ids(&p.replica_nodes)) }
                    td { span.bad[!cluster.lagging_replicas(p).is_empty()] { (ids(&p.isr_nodes)) } }
                    td.n { (Total::from(starts.get(&tp).copied()).show(number)) }
                    td.n { (Total::from(ends.get(&tp).copied()).show(number)) }
                    td.n { @if let Some(sizes) = &sizes { (size(sizes, name, p).show(bytes)) } }
                    td.links { @if may(Operation::Read) { a href=(messages) { "Messages" } } }
                }
            }
        });
        let columns = [
            Text("Partition"),
            Text("Leader"),
            Text("Replicas"),
            Text("In sync"),
            Number("Start offset"),
            Number("End offset"),
            Number("Size on disk"),
            Text(""),
        ];
        let (offline, lacking) = cluster.count_problems(&topic);
        let records = leaders.keys().map(|tp| Some((ends.get(tp)? - starts.get(tp)?).max(0)));
        let hidden = || html! { small.quiet { "needs Describe on the cluster" } };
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
                ("Records (upper bound)", records.sum::<Total>().show(number)),
                ("Size on disk", sizes.as_ref().map_or_else(hidden, |all| topic_size(all, &topic))),
            ]))
            (plot("Records in per second", &self.with_history(|h| h.topic_rate(name)), now_ms()))
            h2 { "Consumers" }
            (group_table(&groups))
            h2 { "Partitions" }
            (table(columns, rows))
            h2 { "Settings" }
            (configs)
        };
        Ok(document("/topics", name, Some(REFRESH_S), &content))
    }
}
