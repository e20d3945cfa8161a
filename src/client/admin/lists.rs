//! Lists that no single response vouches for: each broker knows only a part, or ACLs filter them.
//!
//! Kafka's protocol reports neither. A fenced broker is not listed, the groups of an offline
//! coordinator are in no response, and a denied topic is left out. So each list here is a
//! [`Partial`], whose gaps come from comparing the responses with the metadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{Admin, AdminError};
use crate::{
    base::ErrorCode,
    metadata::acls::Operation,
    partial::{Gap, Gaps, Partial},
    wire::{
        Request,
        api::{
            groups::ListGroupsRequest,
            metadata::{DescribeClusterBroker, DescribeClusterRequest, MetadataResponseTopic},
            txn::ListTransactionsRequest,
        },
        scrub::{ScrubRequest, action},
    },
};

/// A request for all that a broker coordinates.
pub trait Listing: Request {
    /// The internal topic whose leaders are the coordinators.
    const TOPIC: &'static str;
    /// What is listed.
    const ITEMS: &'static str;

    fn error(response: &Self::Response) -> ErrorCode;
}

impl Listing for ListGroupsRequest {
    const TOPIC: &'static str = "__consumer_offsets";
    const ITEMS: &'static str = "groups";

    fn error(response: &Self::Response) -> ErrorCode {
        response.error_code
    }
}

impl Listing for ListTransactionsRequest {
    const TOPIC: &'static str = "__transaction_state";
    const ITEMS: &'static str = "transactions";

    fn error(response: &Self::Response) -> ErrorCode {
        response.error_code
    }
}

/// The leader of each partition of a topic; -1 for none.
type Leaders = BTreeMap<i32, i32>;

/// The pauses before a list is requested again while its coordinators move. The metadata of a busy
/// broker can lag by seconds.
const RETRY_PAUSES_MS: [u64; 6] = [100, 200, 400, 800, 1600, 3200];

impl Admin {
    /// All unfenced brokers, with a gap for each of `needed` that is not among them.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn running_brokers(
        &mut self,
        needed: &BTreeSet<i32>,
    ) -> Result<Partial<Vec<DescribeClusterBroker>>, AdminError> {
        let brokers = self.describe_cluster(false).await?.brokers;
        let running: BTreeSet<i32> = brokers.iter().map(|broker| broker.broker_id).collect();
        Ok(Partial::new(brokers, needed.difference(&running).copied().map(Gap::BrokerDown)))
    }

    /// All unfenced brokers, or the controllers, with a gap for each fenced broker.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn all_nodes(&mut self) -> Result<Partial<Vec<DescribeClusterBroker>>, AdminError> {
        let with_fenced = !self.controllers;
        let nodes = self.describe_cluster(with_fenced).await?.brokers;
        let check = |node: DescribeClusterBroker| {
            if node.is_fenced { Err(Gap::BrokerDown(node.broker_id)) } else { Ok(node) }
        };
        Ok(nodes.into_iter().map(check).collect())
    }

    /// All unfenced brokers, with a gap for each other one that may have a replica of `topics`, or
    /// of any topic. Only replicas name an unregistered broker, or a fenced one of Kafka 3.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn brokers_for(
        &mut self,
        topics: Option<&BTreeSet<&str>>,
    ) -> Result<Partial<Vec<DescribeClusterBroker>>, AdminError> {
        if self.controllers {
            return self.all_nodes().await;
        }

        let found = self.metadata(topics).await?.topics;
        let mut needed = BTreeSet::<i32>::new();
        for partition in found.iter().flat_map(|topic| &topic.partitions) {
            needed.extend(&partition.replica_nodes);
        }

        let mut gaps = Gaps::new();
        let brokers = self.running_brokers(&needed).await?.accept(&mut gaps);

        // A hidden topic can be anywhere.
        if topics.is_none() || found.iter().any(is_denied) {
            let registered = self.describe_cluster(true).await?.brokers;
            let empty = registered.iter().filter(|b| b.is_fenced && !needed.contains(&b.broker_id));
            gaps.extend(empty.map(|broker| Gap::EmptyBrokerDown(broker.broker_id)));
        }
        Ok(Partial::new(brokers, gaps))
    }

    /// The responses of all coordinators, by broker id. One that is loading is waited for.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn call_coordinators<R: Listing>(
        &mut self,
        request: &R,
    ) -> Result<Partial<BTreeMap<i32, R::Response>>, AdminError> {
        let operations = self.cluster_operations().await?;
        let is_filtered = !allows(operations, Operation::Describe);

        // Naming a hidden topic logs a denial. The list of all topics does not, but it is large, so
        // it is skipped for what is usually a super user, or a cluster without an authorizer.
        let is_visible = allows(operations, Operation::ClusterAction) || {
            let all = self.metadata(None).await?.topics;
            all.iter().any(|topic| topic.name.as_deref() == Some(R::TOPIC))
        };

        let mut pauses = RETRY_PAUSES_MS.into_iter();
        loop {
            let mut gaps = Gaps::new();
            let listed = Box::pin(self.call_coordinators_once(request, is_visible)).await?;
            let responses = listed.accept(&mut gaps);

            let Some(ms) = pauses.next().filter(|_| is_worth_retrying(R::TOPIC, &gaps)) else {
                gaps.extend(is_filtered.then(|| filtered(R::ITEMS)));
                return Ok(Partial::new(responses, gaps));
            };
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    }

    async fn call_coordinators_once<R: Listing>(
        &mut self,
        request: &R,
        is_visible: bool,
    ) -> Result<Partial<BTreeMap<i32, R::Response>>, AdminError> {
        // A fenced broker hides nothing once its coordinators have moved, or if there are none.
        let mut fenced = Gaps::new();
        let brokers = self.all_nodes().await?.accept(&mut fenced);
        let needs_leaders = is_visible || !fenced.is_empty();
        let leaders = if needs_leaders { self.leaders_of(R::TOPIC).await? } else { None };

        let mut gaps = Gaps::new();
        let can_see_topic = leaders.is_some();
        let send = |id, client| list_on_broker(client, id, request, can_see_topic);
        let listed = self.call_brokers(&brokers, send).await?.accept(&mut gaps);

        let mut responses = BTreeMap::new();
        let mut covered = BTreeSet::new();
        for (id, (response, led)) in listed {
            responses.insert(id, response);
            covered.extend(led);
        }

        match leaders {
            Some(leaders) => {
                let uncovered = find_uncovered(R::TOPIC, &leaders, &covered, &gaps);
                gaps.extend(uncovered);
            }
            None => gaps.extend((!fenced.is_empty()).then(|| {
                let why = format!("a broker is down, and this user lacks Describe on {}", R::TOPIC);
                Gap::unchecked("the coordinators", why)
            })),
        }
        Ok(Partial::new(responses, gaps))
    }

    /// Empty if the topic does not exist, and `None` if ACLs hide it.
    async fn leaders_of(&mut self, topic: &str) -> Result<Option<Leaders>, AdminError> {
        let found = self.metadata(Some(&BTreeSet::from([topic]))).await?.topics;
        let partitions = found.iter().flat_map(|topic| &topic.partitions);
        let leaders: Leaders = partitions.map(|p| (p.partition_index, p.leader_id)).collect();
        Ok((!found.iter().any(is_denied)).then_some(leaders))
    }

    /// All topics that this user may describe. For a caller that only looks for the topics `named`,
    /// separated by commas, a list that has them is complete.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn visible_topics(
        &mut self,
        named: Option<&str>,
    ) -> Result<Partial<Vec<MetadataResponseTopic>>, AdminError> {
        let topics = self.metadata(None).await?.topics;
        let is_listed = |pattern: &str| {
            let name = pattern.trim().replace("\\.", ".");
            topics.iter().any(|t| t.name.as_ref() == Some(&name))
        };
        let is_found = named.is_some_and(|names| names.split(',').all(is_listed));
        let gap = if is_found { None } else { self.find_hidden_topics().await };
        Ok(Partial::new(topics, gap))
    }

    /// What a Metadata response for all topics lacks.
    pub async fn find_hidden_topics(&mut self) -> Option<Gap> {
        match Box::pin(self.count_hidden_topics()).await {
            Ok(Some(0)) => None,
            Ok(Some(count)) => Some(Gap::Hidden {
                what: format!("{count} topic(s) of the cluster"),
                needs: "Describe on them".to_owned(),
            }),
            Ok(None) => Some(filtered("topics")),
            Err(e) => Some(Gap::unchecked("topics that ACLs hide", e)),
        }
    }

    /// The topics that the broker counts as hidden. Only the log directories name them.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn name_hidden_topics(&mut self) -> Result<Partial<BTreeSet<String>>, AdminError> {
        let count = match Box::pin(self.count_hidden_topics()).await? {
            None => return Ok(Partial::new(BTreeSet::new(), [filtered("topics")])),
            Some(0) => return Ok(Partial::default()),
            Some(count) => count,
        };

        let mut gaps = Gaps::new();
        let brokers = self.all_nodes().await?.accept(&mut gaps);
        let responses = self.log_dirs(&brokers).await?.accept(&mut gaps);
        let visible = self.metadata(None).await?.topics;

        let dirs = responses.into_values().flat_map(|response| response.results);
        let mut names: BTreeSet<String> = dirs.flat_map(|dir| dir.topics).map(|t| t.name).collect();
        for name in visible.into_iter().filter_map(|topic| topic.name) {
            names.remove(&name);
        }

        // If the other brokers have them all, one that is down hides nothing.
        if usize::try_from(count) == Ok(names.len()) {
            gaps.clear();
        }
        Ok(Partial::new(names, gaps))
    }

    /// `None` without Describe on the cluster. Kafka and Vltava before 0.6.0 count none.
    async fn count_hidden_topics(&mut self) -> Result<Option<i64>, AdminError> {
        if !allows(self.cluster_operations().await?, Operation::Describe) {
            return Ok(None);
        }

        // The broker that has just responded: another one may be frozen.
        let address = self.open.as_ref().map_or_else(|| self.next_node(), |c| c.address.clone());
        let mut client = self.scrub_client(address);
        let request = ScrubRequest { action: action::DESCRIBE, ..ScrubRequest::default() };
        let response = match client.call(&request, |_| ErrorCode::None).await {
            Err(AdminError::Unsupported(_)) => return Ok(Some(0)),
            response => response?,
        };

        AdminError::check(response.error_code, response.error_message)?;
        Ok(Some(response.report.hidden_topics))
    }

    /// What this user may do on the cluster, for [`allows`]. It leaves no denial in the audit log.
    async fn cluster_operations(&mut self) -> Result<i32, AdminError> {
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = match self.call(&request, |r| r.error_code).await {
            Err(AdminError::Unsupported(_)) => return Ok(i32::MIN),
            response => response?,
        };

        AdminError::check(response.error_code, response.error_message)?;
        Ok(response.cluster_authorized_operations)
    }
}

/// A broker that does not report operations is taken to allow all.
pub const fn allows(operations: i32, operation: Operation) -> bool {
    operations == i32::MIN || operations & (1 << operation.code()) != 0
}

fn is_denied(topic: &MetadataResponseTopic) -> bool {
    topic.error_code == ErrorCode::TopicAuthorizationFailed
}

fn filtered(items: &str) -> Gap {
    Gap::Hidden {
        what: format!("any {items} that this user may not describe"),
        needs: "Describe on them and on the cluster".to_owned(),
    }
}

fn moved(topic: &str) -> Gap {
    Gap::unchecked(format!("a partition of {topic}"), "its coordinator is moving")
}

/// Whether coordinators are moving, and no broker would make a retry wait for its timeout again.
fn is_worth_retrying(topic: &str, gaps: &Gaps) -> bool {
    let was_fenced = gaps.iter().any(|gap| matches!(gap, Gap::BrokerFenced(_)));
    let has_timed_out = gaps.iter().any(|gap| matches!(gap, Gap::Broker { .. }));
    (was_fenced || gaps.contains(&moved(topic))) && !has_timed_out
}

/// The response of broker `id`, and the partitions that it covers. Those are the ones that it led
/// before and afterwards by its own metadata, which can lag behind that of other brokers.
async fn list_on_broker<R: Listing>(
    mut client: Admin,
    id: i32,
    request: &R,
    can_see_topic: bool,
) -> Result<(R::Response, Vec<i32>), AdminError> {
    let before = if can_see_topic { client.leaders_of(R::TOPIC).await? } else { None };
    let response = client.call(request, R::error).await?;
    AdminError::check(R::error(&response), None)?;

    let Some(mut led) = before else { return Ok((response, Vec::new())) };
    let after = client.leaders_of(R::TOPIC).await?.unwrap_or_default();
    led.retain(|partition, leader| *leader == id && after.get(partition) == Some(&id));
    Ok((response, led.into_keys().collect()))
}

/// The gaps for partitions that no response covers, except those of the brokers that `failed`.
fn find_uncovered(topic: &str, leaders: &Leaders, covered: &BTreeSet<i32>, failed: &Gaps) -> Gaps {
    let mut gaps = Gaps::new();
    for (partition, leader) in leaders {
        let has_failed = failed.iter().any(|g| matches!(g, Gap::Broker { id, .. } if id == leader));
        if covered.contains(partition) || has_failed {
            continue;
        }
        gaps.insert(if *leader < 0 { Gap::Coordinator(topic.to_owned()) } else { moved(topic) });
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_coordinator_partition_is_covered_or_a_gap() {
        let failed = Gaps::from([Gap::broker(3, "timed out")]);
        let gaps = |leader: i32, covered: &[i32]| {
            let leaders = Leaders::from([(0, 1), (1, leader)]);
            let covered: BTreeSet<i32> = covered.iter().copied().collect();
            Vec::from_iter(find_uncovered("t", &leaders, &covered, &failed))
        };

        assert!(gaps(2, &[0, 1]).is_empty());
        assert!(gaps(-1, &[0, 1]).is_empty(), "it was elected meanwhile");
        assert!(gaps(3, &[0]).is_empty(), "that broker is reported already");
        assert_eq!(gaps(-1, &[0]), [Gap::Coordinator("t".to_owned())]);
        assert_eq!(gaps(2, &[0]), [moved("t")]);
    }
}
