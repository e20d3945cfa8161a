//! What a copy lacks: topics and partitions. Pure.

use std::collections::{BTreeMap, BTreeSet};

use vltava_client::{admin::AdminError, pattern::TopicPattern};

use crate::{
    base::{ErrorCode, Uuid},
    wire::api::metadata::{MetadataResponse, MetadataResponseTopic},
};

/// Most partitions that are made by one request, but for a topic that has more.
const PARTITIONS_AT_ONCE: i32 = 1000;

/// A topic of the source that is not here yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub id: Uuid,
    pub partitions: i32,
    pub replicas: usize,
    /// The newest leader epoch of its partitions.
    pub leader_epoch: i32,
}

/// What is to be done about topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub create: Vec<NewTopic>,
    /// Topics that have so many partitions there.
    pub grow: Vec<(String, i32)>,
    /// Topics that are here and are no copies, or copies of what the source no longer has.
    pub others: Vec<String>,
    /// Topics without an id at the source, which Fetch cannot name.
    pub without_id: Vec<String>,
}

/// Why a topic of [`Plan::others`] is not mirrored, after its name.
pub(crate) const fn conflict(is_copy: bool) -> &'static str {
    if is_copy {
        "is not mirrored: the source now has another topic of that name, and this may be the last \
         copy of the earlier one. It gives way only if it is deleted here"
    } else {
        "is not mirrored: it exists here with different data; delete it here"
    }
}

/// Whether both are the same cluster. Those that come up from one container image may have one id.
pub fn is_one_cluster(a: &MetadataResponse, b: &MetadataResponse) -> bool {
    let places = |m: &MetadataResponse| -> BTreeSet<(String, i32)> {
        m.brokers.iter().map(|b| (b.host.clone(), b.port)).collect()
    };
    let topics = |m: &MetadataResponse| -> BTreeSet<Uuid> {
        m.topics.iter().map(|t| t.topic_id).filter(|id| !id.is_zero()).collect()
    };
    a.cluster_id == b.cluster_id
        && (!places(a).is_disjoint(&places(b)) || !topics(a).is_disjoint(&topics(b)))
}

/// The names of the source's topics that match the mirror's pattern.
///
/// # Errors
/// `Usage`: a match exceeds the limit on backtracking.
pub fn select(
    there: &MetadataResponse,
    pattern: &TopicPattern,
) -> Result<BTreeSet<String>, AdminError> {
    pattern.select(there.topics.iter().filter_map(|t| t.name.as_deref())).map_err(AdminError::Usage)
}

/// Whether a topic is copied: clusters keep their own state in topics that begin with `__`.
pub(crate) fn is_copied(topic: &MetadataResponseTopic, selected: &BTreeSet<String>) -> bool {
    let name = topic.name.as_deref().unwrap_or_default();
    let whole = topic.error_code == ErrorCode::None && !topic.partitions.is_empty();
    whole && !topic.is_internal && !name.starts_with("__") && selected.contains(name)
}

/// What to do, if `copies` are the topics here that are copies.
pub fn plan(
    there: &MetadataResponse,
    here: &MetadataResponse,
    copies: &BTreeSet<String>,
    selected: &BTreeSet<String>,
) -> Plan {
    let known: BTreeMap<&str, &MetadataResponseTopic> =
        here.topics.iter().filter_map(|t| Some((t.name.as_deref()?, t))).collect();
    let mut plan = Plan::default();
    for topic in there.topics.iter().filter(|t| is_copied(t, selected)) {
        let Some(name) = topic.name.clone() else { continue };
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        match known.get(name.as_str()) {
            _ if topic.topic_id.is_zero() => plan.without_id.push(name),
            None => plan.create.push(NewTopic {
                name,
                id: topic.topic_id,
                partitions,
                replicas: topic.partitions.iter().map(|p| p.replica_nodes.len()).max().unwrap_or(1),
                leader_epoch: topic.partitions.iter().map(|p| p.leader_epoch).max().unwrap_or(0),
            }),
            Some(own) if own.topic_id != topic.topic_id || !copies.contains(&name) => {
                plan.others.push(name);
            }
            Some(own) if own.partitions.len() < topic.partitions.len() => {
                plan.grow.push((name, partitions));
            }
            Some(_) => {}
        }
    }
    plan
}

/// `topics` in portions that a controller takes at once.
pub(crate) fn portions(topics: Vec<NewTopic>) -> Vec<Vec<NewTopic>> {
    let (mut portions, mut partitions) = (Vec::<Vec<NewTopic>>::new(), i32::MAX);
    for topic in topics {
        partitions = partitions.saturating_add(topic.partitions);
        match portions.last_mut().filter(|_| partitions <= PARTITIONS_AT_ONCE) {
            Some(portion) => portion.push(topic),
            None => {
                partitions = topic.partitions;
                portions.push(vec![topic]);
            }
        }
    }
    portions
}

/// Whether a topic of this name would be mirrored.
pub(crate) fn is_selected(name: &str, pattern: &TopicPattern) -> Result<bool, String> {
    Ok(!name.starts_with("__") && pattern.is_match(name)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::metadata::{MetadataResponseBroker, MetadataResponsePartition};

    fn topic(name: &str, id: u8, epochs: &[i32]) -> MetadataResponseTopic {
        let partition = |(partition_index, leader_epoch): (i32, &i32)| MetadataResponsePartition {
            partition_index,
            leader_epoch: *leader_epoch,
            replica_nodes: vec![1, 2],
            ..Default::default()
        };
        MetadataResponseTopic {
            name: Some(name.to_owned()),
            topic_id: Uuid([id; 16]),
            partitions: (0..).zip(epochs).map(partition).collect(),
            ..Default::default()
        }
    }

    fn cluster(topics: Vec<MetadataResponseTopic>) -> MetadataResponse {
        MetadataResponse { topics, ..Default::default() }
    }

    #[test]
    fn what_is_missing_is_made_and_what_is_not_a_copy_is_left_alone() {
        let there = cluster(vec![
            topic("new", 1, &[3, 7]),
            topic("more", 2, &[0, 0, 0]),
            topic("same", 3, &[0]),
            topic("other", 4, &[0]),
            topic("promoted", 5, &[0]),
            topic("__consumer_offsets", 6, &[0]),
            topic("old", 0, &[0]),
        ]);
        let here = cluster(vec![
            topic("more", 2, &[0]),
            topic("same", 3, &[0]),
            topic("other", 9, &[0]),
            topic("promoted", 5, &[0]),
        ]);
        let copies = ["more", "same", "other"].map(str::to_owned).into();
        let matching = |text| select(&there, &TopicPattern::parse(text).unwrap()).unwrap();
        let actual = plan(&there, &here, &copies, &matching(".*"));
        let new = NewTopic {
            name: "new".to_owned(),
            id: Uuid([1; 16]),
            partitions: 2,
            replicas: 2,
            leader_epoch: 7,
        };
        assert_eq!(actual.create, [new]);
        assert_eq!(actual.grow, [("more".to_owned(), 3)]);
        assert_eq!(actual.others, ["other", "promoted"]);
        assert_eq!(actual.without_id, ["old"]);
        let actual = plan(&there, &here, &copies, &matching("(?=s).*"));
        assert_eq!(actual, Plan::default());
    }

    #[test]
    fn clusters_are_told_apart_by_more_than_their_id() {
        let at = |port, topic| MetadataResponse {
            cluster_id: Some("of the image".to_owned()),
            brokers: vec![MetadataResponseBroker { port, ..Default::default() }],
            ..cluster(vec![topic])
        };
        let one = at(1, topic("a", 1, &[0]));
        assert!(is_one_cluster(&one, &at(1, topic("b", 2, &[0]))));
        assert!(is_one_cluster(&one, &at(2, topic("a", 1, &[0]))), "by another listener");
        assert!(!is_one_cluster(&one, &at(2, topic("a", 2, &[0]))));
    }

    #[test]
    fn many_topics_are_made_portion_by_portion() {
        let topic = |partitions| NewTopic {
            name: String::new(),
            id: Uuid::ZERO,
            partitions,
            replicas: 1,
            leader_epoch: 0,
        };
        let sizes = |all: &[i32]| -> Vec<usize> {
            portions(all.iter().copied().map(topic).collect()).iter().map(Vec::len).collect()
        };
        assert_eq!(sizes(&[400, 600, 1, 5000, 1, 999]), [2, 1, 1, 2]);
        assert!(sizes(&[]).is_empty());
    }
}
