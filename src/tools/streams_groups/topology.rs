//! `--describe --topology`: the nodes of a topology, if they were requested from the application
//! (`TopologyDescriptionFormatter`); otherwise what its coordinator knows by itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use serde_json::{Value, json};

use super::{
    super::{
        output::{note, print},
        table::{Table, Width},
    },
    describe::subtopologies,
};
use crate::wire::api::streams_groups::{
    StreamsGroupDescribed, StreamsNode, StreamsTopicInfo, StreamsTopologyDescription,
};

const SOURCE: i8 = 1;
const SINK: i8 = 3;

/// Shows the topology of a group.
pub(super) fn show(group: &StreamsGroupDescribed) {
    if let Some(description) = &group.topology_description {
        _ = print(&(text(description) + "\n"));
        return;
    }
    note(&format!(
        "The topology nodes of '{}' are unknown: brokers collect them only if \
         group.streams.topology.description.plugin.class is set.",
        group.group_id
    ));
    let table = topics(group);
    if !table.rows.is_empty() {
        _ = print(&format!("{}\n", table.lines().join("\n")));
    }
}

/// The same as objects: one for each node, or else for each topic.
pub(super) fn objects(group: &StreamsGroupDescribed) -> Vec<Value> {
    let Some(description) = &group.topology_description else {
        return topics(group).objects();
    };
    let object = |part: &str, node: &StreamsNode| {
        let topics = node.source_topics.iter().chain(&node.sink_topic);
        json!({
            "group": group.group_id,
            "subtopology": part,
            "node": node.name,
            "type": kind(node).to_lowercase(),
            "topics": topics.collect::<Vec<_>>(),
            "stores": node.stores,
            "successors": node.successors,
        })
    };
    let parts = description.subtopologies.iter();
    let parts = parts.flat_map(|sub| sub.nodes.iter().map(|n| object(&sub.subtopology_id, n)));
    let stores = description.global_stores.iter().flat_map(|s| [&s.source, &s.processor]);
    parts.chain(stores.map(|n| object("global", n))).collect()
}

const fn kind(node: &StreamsNode) -> &'static str {
    match node.node_type {
        SOURCE => "Source",
        SINK => "Sink",
        _ => "Processor",
    }
}

/// As Kafka's tool shows it.
fn text(description: &StreamsTopologyDescription) -> String {
    let mut out = "Topologies:\n".to_owned();
    for sub in &description.subtopologies {
        let _ = writeln!(out, "   Sub-topology: {}", sub.subtopology_id);
        add(&mut out, &sub.nodes.iter().collect::<Vec<_>>());
    }
    for (n, store) in (description.subtopologies.len()..).zip(&description.global_stores) {
        let _ = writeln!(out, "   Sub-topology: {n} for global store (will not generate tasks)");
        add(&mut out, &[&store.source, &store.processor]);
    }
    out
}

/// Adds connected nodes, and an empty line.
fn add(out: &mut String, nodes: &[&StreamsNode]) {
    let mut before: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
    for node in nodes {
        for next in &node.successors {
            before.entry(next).or_default().insert(&node.name);
        }
    }
    for node in nodes {
        let things = match node.node_type {
            SOURCE => format!("topics: [{}]", sorted(&node.source_topics)),
            SINK => format!("topic: {}", node.sink_topic.as_deref().unwrap_or("null")),
            _ => format!("stores: [{}]", sorted(&node.stores)),
        };
        let _ = writeln!(out, "    {}: {} ({things})", kind(node), node.name);
        let or_none = |names: String| if names.is_empty() { "none".to_owned() } else { names };
        if node.node_type != SINK {
            let _ = writeln!(out, "      --> {}", or_none(sorted(&node.successors)));
        }
        if node.node_type != SOURCE {
            let before = before.get(node.name.as_str()).into_iter().flatten().copied();
            let _ = writeln!(out, "      <-- {}", or_none(sorted(before)));
        }
    }
    out.push('\n');
}

fn sorted<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: BTreeSet<&str> = names.into_iter().map(String::as_str).collect();
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// A line for each topic of each part.
fn topics(group: &StreamsGroupDescribed) -> Table {
    let columns = vec![
        ("GROUP", Width::AtLeast(15)),
        ("SUBTOPOLOGY", Width::Fixed(11)),
        ("ROLE", Width::Fixed(18)),
        ("PARTITIONS", Width::Fixed(10)),
        ("TOPIC", Width::Fixed(0)),
    ];
    let mut rows = Vec::new();
    for sub in subtopologies(group) {
        let mut add = |role: &str, name: &str, partitions: Option<i32>| {
            let (id, part) = (group.group_id.as_str().into(), sub.subtopology_id.as_str().into());
            rows.push(vec![id, part, role.into(), partitions.into(), name.into()]);
        };
        let known = |t: &StreamsTopicInfo| Some(t.partitions).filter(|n| *n > 0);
        sub.source_topics.iter().for_each(|name| add("source", name, None));
        for topic in &sub.repartition_source_topics {
            add("repartition source", &topic.name, known(topic));
        }
        sub.repartition_sink_topics.iter().for_each(|name| add("repartition sink", name, None));
        for topic in &sub.state_changelog_topics {
            add("changelog", &topic.name, known(topic));
        }
    }
    Table { columns, rows }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::streams_groups::{StreamsGlobalStore, StreamsSubtopologyDescription};

    #[test]
    fn nodes_are_shown_as_kafka_shows_them() {
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let node = |node_type, name: &str, successors: &[&str]| StreamsNode {
            name: name.to_owned(),
            node_type,
            successors: names(successors),
            ..Default::default()
        };
        let source = |name, next, topics: &[&str]| StreamsNode {
            source_topics: names(topics),
            ..node(1, name, next)
        };
        let nodes = vec![
            source("in", &["count", "a"], &["u", "t"]),
            StreamsNode { stores: names(&["s"]), ..node(2, "count", &["out"]) },
            node(2, "a", &[]),
            StreamsNode { sink_topic: Some("o".to_owned()), ..node(3, "out", &[]) },
        ];
        let description = StreamsTopologyDescription {
            subtopologies: vec![StreamsSubtopologyDescription {
                subtopology_id: "0".to_owned(),
                nodes,
            }],
            global_stores: vec![StreamsGlobalStore {
                source: source("all", &["keep"], &["g"]),
                processor: node(2, "keep", &[]),
            }],
        };
        let expected = "Topologies:
   Sub-topology: 0
    Source: in (topics: [t, u])
      --> a, count
    Processor: count (stores: [s])
      --> out
      <-- in
    Processor: a (stores: [])
      --> none
      <-- in
    Sink: out (topic: o)
      <-- count

   Sub-topology: 1 for global store (will not generate tasks)
    Source: all (topics: [g])
      --> keep
    Processor: keep (stores: [])
      --> none
      <-- all

";
        assert_eq!(text(&description), expected);
    }
}
