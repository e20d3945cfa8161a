//! What a mirror sees of a cluster, and what it cannot see.
//!
//! Kafka's protocol hides a failure in a response that looks complete. ListGroups leaves out the
//! groups of a dead coordinator, a high watermark the `acks=1` records of a partition below
//! `min.insync.replicas`, and a broker that is cut off serves the metadata that it last had.
//!
//! Invariants:
//! - The source is read only through a [`View`], and [`super::remote`] opens none of another cluster.
//! - A read that a failure can shorten returns a [`Seen`], whose value cannot be had without its gaps.
//! - [`View::client`] is for requests that name what they want and fail without it, and for lists
//!   that any broker has whole in its metadata, such as ACLs. [`View::cross_check`] finds a broker
//!   whose metadata is old.
//!
//! Rejected: failing such reads. A copy must go on with what a degraded source still shows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use vltava_client::partial::Partial;

use super::{
    configs::{Brokers, of_brokers},
    holders::{self, Described, addresses},
    named, reads,
};
use crate::{
    admin::{
        Admin, AdminError,
        partitions::{LATEST, Offsets, TopicPartition, found},
    },
    base::ErrorCode,
    wire::api::{
        cluster::DescribeLogDirsRequest,
        configs::DescribeConfigsResourceResult,
        groups::{ListGroupsRequest, ListedGroup},
        metadata::{MetadataRequest, MetadataResponse, MetadataResponsePartition},
    },
};

/// The topics of the coordinators, and what is unknown while a partition has no leader.
const COORDINATOR_TOPICS: [(&str, &str); 3] = [
    ("__consumer_offsets", "groups and their offsets"),
    ("__transaction_state", "transactions and the offsets that they commit"),
    ("__share_group_state", "the offsets of share groups"),
];

/// Something that could not be seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Gap {
    /// A failure can hide records or offsets there. It is a difference.
    Failure(String),
    /// Nothing suggests that anything is missing. It is reported as not compared.
    Unchecked(String),
}

/// The result of a read that may be incomplete.
pub(crate) type Seen<T> = Partial<T, Vec<Gap>>;

/// Where partitions end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    /// What a consumer, and so a mirror, can read.
    pub(crate) high_watermarks: Offsets,
    /// Of the leaders that report one.
    pub(crate) log_ends: Offsets,
}

/// A cluster as of one Metadata response.
#[derive(Debug)]
pub(crate) struct View<'a> {
    admin: &'a mut Admin,
    metadata: Arc<MetadataResponse>,
    /// Where it is, for messages.
    side: &'static str,
}

/// The ids of the brokers that a response lists, which are those that are not fenced.
pub(crate) fn broker_ids(metadata: &MetadataResponse) -> BTreeSet<i32> {
    metadata.brokers.iter().map(|broker| broker.node_id).collect()
}

/// Requests only the brokers.
pub(crate) fn brokers_request() -> MetadataRequest {
    MetadataRequest {
        topics: Some(Vec::new()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

/// Each partition of `metadata`.
pub(crate) fn each_partition(
    metadata: &MetadataResponse,
) -> impl Iterator<Item = (TopicPartition, &MetadataResponsePartition)> {
    metadata.topics.iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.partitions.iter().map(move |p| (TopicPartition::new(name, p.partition_index), p))
    })
}

impl<'a> View<'a> {
    /// For [`super::remote`], which has checked whose `metadata` it is.
    pub(crate) fn of_source(admin: &'a mut Admin, metadata: MetadataResponse) -> Self {
        Self { admin, metadata: Arc::new(metadata), side: "at the source" }
    }

    /// Of this cluster.
    pub(crate) async fn of_copy(admin: &'a mut Admin) -> Result<Self, AdminError> {
        let metadata = Arc::new(admin.metadata(None).await?);
        Ok(Self { admin, metadata, side: "here" })
    }

    pub(crate) fn metadata(&self) -> Arc<MetadataResponse> {
        Arc::clone(&self.metadata)
    }

    /// See the file's header for the allowed requests.
    pub(crate) const fn client(&mut self) -> &mut Admin {
        self.admin
    }

    /// The metadata of now. Since a client reconnects silently, this follows the reads that a change
    /// rests on: it fails if another cluster has responded.
    pub(crate) async fn confirm(&mut self) -> Result<MetadataResponse, AdminError> {
        let now = self.admin.metadata(None).await?;
        if now.cluster_id != self.metadata.cluster_id {
            return Err(AdminError::usage(format!("the cluster id {} has changed", self.side)));
        }
        Ok(now)
    }

    /// Whether every broker and leader is still as this view has it.
    pub(crate) async fn is_current(&mut self) -> Result<bool, AdminError> {
        let now = self.confirm().await?;
        let leaders = |metadata: &MetadataResponse| -> BTreeMap<_, _> {
            each_partition(metadata).map(|(tp, p)| (tp, (p.leader_id, p.leader_epoch))).collect()
        };
        let before = leaders(&self.metadata);
        let is_same = |(tp, leader): (&TopicPartition, &(i32, i32))| {
            before.get(tp).is_none_or(|known| known == leader)
        };
        Ok(broker_ids(&now) == broker_ids(&self.metadata) && leaders(&now).iter().all(is_same))
    }

    /// The brokers that have replicas and are not listed.
    fn down(&self) -> BTreeSet<i32> {
        let partitions = self.metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let holders: BTreeSet<i32> = partitions.flat_map(|p| &p.replica_nodes).copied().collect();
        &holders - &broker_ids(&self.metadata)
    }

    /// A gap for each broker that is down, about `what` only it can report.
    fn unreachable_gaps(&self, what: &str) -> Vec<Gap> {
        let gap = |id| Gap::Unchecked(format!("{what} broker {id} {}, which is down", self.side));
        self.down().into_iter().map(gap).collect()
    }

    /// What makes this view itself doubtful: brokers that disagree with it, and coordinator topics
    /// that ACLs hide.
    pub(crate) async fn cross_check(&mut self) -> Result<Vec<Gap>, AdminError> {
        let side = self.side;
        let mut gaps = Vec::new();

        for (id, address) in addresses(&self.metadata) {
            let why = match self.admin.call_node(&address, &brokers_request()).await {
                Ok(other) if other.cluster_id != self.metadata.cluster_id => {
                    "has another cluster id"
                }
                Ok(other) if broker_ids(&other) != broker_ids(&self.metadata) => {
                    "lists other brokers than the rest, so one of them is cut off"
                }
                Ok(_) => continue,
                Err(AdminError::NoNode { .. }) => "is listed, but does not respond",
                Err(e) => return Err(e),
            };
            gaps.push(Gap::Failure(format!(
                "broker {id} {side} {why}: topics, configs and ACLs may be out of date"
            )));
        }

        let mut unlisted: BTreeSet<&str> = COORDINATOR_TOPICS.iter().map(|topic| topic.0).collect();
        unlisted
            .retain(|name| self.metadata.topics.iter().all(|t| t.name.as_deref() != Some(*name)));
        let mut hidden = Vec::new();
        if !unlisted.is_empty() {
            let mut query = self.admin.metadata(Some(&unlisted)).await?.topics;
            query.retain(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed);
            hidden.extend(query.into_iter().filter_map(|topic| topic.name));
        }
        if !hidden.is_empty() {
            let text = format!(
                "whether all coordinators {side} are running: grant the mirror's user Describe \
                 on {}",
                named(&hidden)
            );
            // Kafka lists fenced brokers from 4.0 on.
            let registered = self.admin.describe_cluster(true).await;
            let has_fenced = registered.is_ok_and(|all| all.brokers.iter().any(|b| b.is_fenced));
            gaps.push(match has_fenced || !self.down().is_empty() {
                true => Gap::Failure(format!("a broker is down, and it is unknown {text}")),
                false => Gap::Unchecked(text),
            });
        }
        Ok(gaps)
    }

    /// All groups, by id. Each broker lists only those that it coordinates.
    pub(crate) async fn groups(
        &mut self,
    ) -> Result<Seen<BTreeMap<String, ListedGroup>>, AdminError> {
        let mut groups = BTreeMap::new();
        let mut responding = BTreeSet::new();
        for (id, address) in addresses(&self.metadata) {
            let response = match self.admin.call_node(&address, &ListGroupsRequest::default()).await
            {
                Err(AdminError::NoNode { .. }) => continue,
                response => response?,
            };
            AdminError::check(response.error_code, None)?;
            groups.extend(response.groups.into_iter().map(|g| (g.group_id.clone(), g)));
            responding.insert(id);
        }

        Ok(Seen::with_gaps(groups, coordinator_gaps(&self.metadata, &responding, self.side)))
    }

    /// Where `partitions` end. OffsetForLeaderEpoch gives any client the log end of the current epoch.
    pub(crate) async fn ends(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Seen<Ends>, AdminError> {
        let side = self.side;
        let mut epochs = BTreeMap::new();
        for (tp, p) in each_partition(&self.metadata).filter(|(tp, _)| partitions.contains(tp)) {
            if p.leader_id < 0 {
                return Err(AdminError::usage(format!("{tp} has no leader {side}")));
            }
            epochs.insert(tp, p.leader_epoch);
        }

        // In this order, a record that is written in between is not taken for a hidden one.
        let mut log_ends = reads::log_ends(self.admin, &epochs).await?;
        log_ends.retain(|_, end| *end >= 0);
        let high_watermarks = found(self.admin.offsets(partitions, LATEST).await?)?;

        let mut gaps = Vec::new();
        let mut unknown = Vec::new();
        for (tp, readable) in &high_watermarks {
            match log_ends.get(tp) {
                Some(end) if end > readable => gaps.push(Gap::Failure(format!(
                    "{tp} has {} records above its high watermark {side}, which cannot be copied \
                     until more of its replicas are in sync",
                    end - readable
                ))),
                Some(_) => {}
                None => unknown.push(tp.to_string()),
            }
        }
        if !unknown.is_empty() {
            let text = format!("log end offsets that the leader hides: {}", named(&unknown));
            gaps.push(Gap::Unchecked(text));
        }
        Ok(Seen::with_gaps(Ends { high_watermarks, log_ends }, gaps))
    }

    /// The configs of `topics` on each broker with a replica. They also show which of their
    /// partitions are degraded.
    pub(crate) async fn topic_configs(
        &mut self,
        topics: &BTreeSet<String>,
    ) -> Result<Seen<BTreeMap<String, Described>>, AdminError> {
        let described = holders::describe(self.admin, &self.metadata, topics).await?;
        let gaps = partition_gaps(&self.metadata, &described, self.side);
        Ok(Seen::with_gaps(described, gaps))
    }

    /// The degraded partitions of the topics in `min_isr`, by the metadata alone. A request to the
    /// broker that has failed would take until its timeout.
    pub(crate) fn degraded(&self, min_isr: &BTreeMap<String, usize>) -> Vec<Gap> {
        let wanted = |tp: &TopicPartition, p: &MetadataResponsePartition| {
            min_isr.get(&tp.topic).map(|wanted| (p.leader_id >= 0).then_some(*wanted))
        };
        failures(&self.metadata, wanted, self.side).collect()
    }

    /// The configs of each broker.
    pub(crate) async fn broker_configs(&mut self) -> Result<Seen<Brokers>, AdminError> {
        let value = of_brokers(self.admin, &self.metadata).await?;
        Ok(Seen::with_gaps(value, self.unreachable_gaps("the configs of")))
    }

    /// The topics that `is_wanted` selects and that ACLs hide from Metadata. DescribeLogDirs lists
    /// them all the same.
    pub(crate) async fn hidden_topics(
        &mut self,
        is_wanted: impl Fn(&str) -> Result<bool, String>,
    ) -> Result<Seen<BTreeSet<String>>, AdminError> {
        let mut stored = BTreeSet::new();
        for address in addresses(&self.metadata).values() {
            let request = DescribeLogDirsRequest { topics: None };
            let dirs = self.admin.call_node(address, &request).await?;
            AdminError::check(dirs.error_code, None)?;
            stored.extend(dirs.results.into_iter().flat_map(|dir| dir.topics).map(|t| t.name));
        }
        for name in self.metadata.topics.iter().filter_map(|topic| topic.name.as_ref()) {
            stored.remove(name);
        }

        let mut unlisted = BTreeSet::new();
        for name in &stored {
            if is_wanted(name).map_err(AdminError::Usage)? {
                unlisted.insert(name.as_str());
            }
        }

        // The others were just created or deleted.
        let mut value = BTreeSet::new();
        if !unlisted.is_empty() {
            let query = self.admin.metadata(Some(&unlisted)).await?.topics.into_iter();
            let denied = query.filter(|t| t.error_code == ErrorCode::TopicAuthorizationFailed);
            value.extend(denied.filter_map(|topic| topic.name));
        }
        Ok(Seen::with_gaps(value, self.unreachable_gaps("topics that ACLs hide, on")))
    }
}

/// The partitions of the coordinators whose leader is not among the `responding` brokers.
fn coordinator_gaps(
    metadata: &MetadataResponse,
    responding: &BTreeSet<i32>,
    side: &str,
) -> Vec<Gap> {
    let gap = |(topic, what): (&str, &str)| {
        let topic = metadata.topics.iter().find(|t| t.name.as_deref() == Some(topic))?;
        let unled = topic.partitions.iter().filter(|p| !responding.contains(&p.leader_id));
        let brokers: BTreeSet<i32> =
            unled.clone().flat_map(|p| &p.replica_nodes).copied().collect();
        let brokers: Vec<_> = brokers.iter().map(i32::to_string).collect();
        let count = unled.count();
        (count > 0).then(|| {
            Gap::Failure(format!(
                "{what} {side} are not all visible: {count} partitions of {} have no leader that \
                 responds. Start broker {}",
                topic.name.as_deref().unwrap_or_default(),
                named(&brokers)
            ))
        })
    };
    COORDINATOR_TOPICS.into_iter().filter_map(gap).collect()
}

/// The `min.insync.replicas` among a topic's configs. If it is hidden, every replica counts.
pub(crate) fn min_isr(entries: &[DescribeConfigsResourceResult]) -> usize {
    let wanted = holders::value(entries, "min.insync.replicas");
    wanted.and_then(|count| count.parse().ok()).unwrap_or(usize::MAX)
}

/// The partitions that can hide records. `min_isr` gives `None` for one that is of no interest, and
/// `Some(None)` for one without a leader that responds.
fn failures(
    metadata: &MetadataResponse,
    min_isr: impl Fn(&TopicPartition, &MetadataResponsePartition) -> Option<Option<usize>>,
    side: &str,
) -> impl Iterator<Item = Gap> {
    let mut failures: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (tp, p) in each_partition(metadata) {
        let why = match min_isr(&tp, p) {
            Some(None) => "have no leader that responds",
            Some(Some(wanted)) if p.isr_nodes.len() < wanted.min(p.replica_nodes.len()) => {
                "are below min.insync.replicas"
            }
            Some(Some(_)) | None => continue,
        };
        failures.entry(why).or_default().push(tp.to_string());
    }

    failures.into_iter().map(move |(why, partitions)| {
        Gap::Failure(format!(
            "partitions {side} {why}, so their newest records are not visible: {}. Start their \
             replicas",
            named(&partitions)
        ))
    })
}

/// The partitions of the `described` topics that can hide records, and the configs that are missing.
fn partition_gaps(
    metadata: &MetadataResponse,
    described: &BTreeMap<String, Described>,
    side: &str,
) -> Vec<Gap> {
    let wanted = |tp: &TopicPartition, p: &MetadataResponsePartition| {
        let of_leader = described.get(&tp.topic)?.by_broker.get(&p.leader_id);
        Some(of_leader.map(|entries| min_isr(entries)))
    };

    let mut missing: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for (name, topic) in described {
        topic.missing.iter().for_each(|id| missing.entry(*id).or_default().push(name.clone()));
    }
    let missing = missing.into_iter().map(|(id, topics)| {
        let topics = named(&topics);
        Gap::Unchecked(format!("topic configs on broker {id} {side}, which is down ({topics})"))
    });

    failures(metadata, wanted, side).chain(missing).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::{
        configs::DescribeConfigsResourceResult as Entry, metadata::MetadataResponseTopic,
    };

    /// One partition on the brokers 1 and 2.
    fn cluster(topic: &str, leader_id: i32, isr: &[i32]) -> MetadataResponse {
        let partition = MetadataResponsePartition {
            leader_id,
            replica_nodes: vec![1, 2],
            isr_nodes: isr.to_vec(),
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            name: Some(topic.to_owned()),
            partitions: vec![partition],
            ..Default::default()
        };
        MetadataResponse { topics: vec![topic], ..Default::default() }
    }

    #[test]
    fn every_coordinator_partition_needs_a_leader_that_responded() {
        for (topic, _) in COORDINATOR_TOPICS {
            let gaps =
                |leader| coordinator_gaps(&cluster(topic, leader, &[1]), &[1].into(), "here");
            assert_eq!(gaps(1), []);
            assert!(matches!(&gaps(2)[..], [Gap::Failure(text)] if text.contains(topic)));
            assert!(matches!(&gaps(-1)[..], [Gap::Failure(_)]));
        }
    }

    #[test]
    fn the_minimum_isr_is_at_most_the_replication_factor() {
        let failures = |minimum: &str, leader, isr: &[i32]| {
            let entry = Entry {
                name: "min.insync.replicas".to_owned(),
                value: Some(minimum.to_owned()),
                ..Default::default()
            };
            let topic = Described { by_broker: [(1, vec![entry])].into(), ..Default::default() };
            partition_gaps(&cluster("t", leader, isr), &[("t".to_owned(), topic)].into(), "").len()
        };
        assert_eq!(failures("1", 1, &[1]), 0);
        assert_eq!(failures("2", 1, &[1]), 1);
        assert_eq!(failures("3", 1, &[1, 2]), 0);
        assert_eq!(failures("1", 2, &[1, 2]), 1, "its leader did not respond");
    }
}
