//! The cluster as one request sees it. Brokers are queried in parallel and briefly: one that does not
//! respond makes its data unknown, and adds a warning to the page.
//!
//! The admin client's own helpers retry until their timeout, which would add up over a page.
//!
//! The first page waits 2 s for a frozen broker, and later ones 0.4 s. A distant one gets longer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::timeout;
use vltava_client::partial::{Gap, Gaps};

use super::{
    Page,
    layout::ids,
    reports::{Reports, Selection},
};
use crate::{
    admin::{
        Admin, AdminError, KeyType,
        lists::Listing,
        partitions::{TopicPartition, address},
    },
    base::{ErrorCode, Uuid},
    wire::{
        Request,
        api::{
            cluster::{DescribableLogDirTopic, DescribeLogDirsRequest},
            metadata::{
                DescribeClusterBroker, DescribeTopicPartitionsRequest, MetadataResponseTopic,
            },
            offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        },
    },
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// For a broker that did not respond the last time. The sampler gives it the full time.
const RECONNECT_TIMEOUT: Duration = Duration::from_millis(400);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The leader (-1 for none) and the topic id of partitions.
pub(super) type Leaders = BTreeMap<TopicPartition, (i32, Uuid)>;
/// Offsets by partition; an unknown one is absent.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

pub(super) struct Cluster<'a> {
    pub(super) page: &'a Page,
    pub(super) id: String,
    /// Including the fenced ones.
    pub(super) brokers: Vec<DescribeClusterBroker>,
    may_wait: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Open connections by broker; `None` is this node.
    idle: BTreeMap<Option<i32>, Vec<Admin>>,
    /// Brokers that failed during this request, and why.
    down: BTreeMap<i32, String>,
    gaps: Gaps,
    warnings: Vec<String>,
}

impl<'a> Cluster<'a> {
    /// For a page. Checks the brokers that were last seen down, so that every page names them.
    pub(super) async fn open(page: &'a Page) -> Result<Self, AdminError> {
        let cluster = Self::describe(page, false).await?;
        let suspects = page.lock_suspects().clone();
        cluster.probe(|id| suspects.contains(&id)).await;
        Ok(cluster)
    }

    /// For the sampler, which checks all brokers.
    pub(super) async fn open_patiently(page: &'a Page) -> Result<Self, AdminError> {
        let cluster = Self::describe(page, true).await?;
        cluster.probe(|_| true).await;
        Ok(cluster)
    }

    async fn describe(page: &'a Page, may_wait: bool) -> Result<Self, AdminError> {
        let mut admin = page.admin()?;
        let mut cluster = admin.describe_cluster(true).await?;
        page.cluster_id.get_or_init(|| cluster.cluster_id.clone());
        cluster.brokers.sort_by_key(|broker| broker.broker_id);
        let state = State { idle: BTreeMap::from([(None, vec![admin])]), ..State::default() };
        let (id, brokers) = (cluster.cluster_id, cluster.brokers);
        Ok(Self { page, id, brokers, may_wait, state: Mutex::new(state) })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn unfenced(&self) -> impl Iterator<Item = i32> + use<'_> {
        self.brokers.iter().filter(|b| !b.is_fenced).map(|b| b.broker_id)
    }

    /// Connects to the selected brokers, to learn which are down.
    pub(super) async fn probe(&self, select: impl Fn(i32) -> bool) {
        let ids: Vec<_> = self.unfenced().filter(|id| select(*id)).collect();
        join_all(ids.into_iter().map(|id| async move {
            if let Ok(admin) = self.connect(id).await {
                self.release(Some(id), admin);
            }
        }))
        .await;
    }

    pub(super) fn is_down(&self, id: i32) -> bool {
        self.lock().down.contains_key(&id)
    }

    /// Adds a warning to the page. It must name only what the viewer may see.
    pub(super) fn warn(&self, text: String) {
        let warnings = &mut self.lock().warnings;
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Records what the page lacks. It must name only what the viewer may see.
    pub(super) fn add_gap(&self, gap: Gap) {
        self.lock().gaps.insert(gap);
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let state = self.lock();
        let down: Vec<_> = state.down.keys().copied().collect();
        let summary = state.down.first_key_value().map(|(first, why)| {
            let (who, whose, why) = match down.len() {
                1 => (format!("Broker {first} does"), "its", why.clone()),
                _ => (format!("Brokers {} do", ids(&down)), "their", format!("{first}: {why}")),
            };
            format!(
                "{who} not respond ({why}): {whose} partitions, groups and transactions are \
                 unknown or missing here. Check the broker processes and the network."
            )
        });
        let gaps = state.gaps.iter().map(|gap| format!("The result is incomplete: {gap}."));
        summary.into_iter().chain(gaps).chain(state.warnings.iter().cloned()).collect()
    }

    fn fail(&self, id: i32, why: String) -> AdminError {
        self.page.lock_suspects().insert(id);
        let error = unavailable(format!("Broker {id} does not respond."));
        self.lock().down.entry(id).or_insert(why);
        error
    }

    fn take_idle(&self, id: Option<i32>) -> Option<Admin> {
        self.lock().idle.get_mut(&id)?.pop()
    }

    fn release(&self, id: Option<i32>, admin: Admin) {
        self.lock().idle.entry(id).or_default().push(admin);
    }

    /// A client whose requests go to broker `id`.
    pub(super) async fn connect(&self, id: i32) -> Result<Admin, AdminError> {
        if self.is_down(id) {
            return Err(unavailable(format!("Broker {id} does not respond.")));
        }
        if let Some(admin) = self.take_idle(Some(id)) {
            return Ok(admin);
        }
        let broker = self.brokers.iter().find(|b| b.broker_id == id && !b.is_fenced);
        let broker = broker.ok_or_else(|| unavailable(format!("Broker {id} is fenced.")))?;
        let (host, port) = address(broker)?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let mut admin = self.page.admin_at(format!("{host}:{port}"), 0)?;
        let is_suspect = !self.may_wait && self.page.lock_suspects().contains(&id);
        let limit = if is_suspect { RECONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        match admin.steps().within(limit, Box::pin(admin.versions())).await {
            Ok(Ok(_)) => {
                self.page.lock_suspects().remove(&id);
                Ok(admin)
            }
            // The client's error has the address of the inter-broker listener and the cause.
            Ok(Err(AdminError::NoNode { last, .. })) => Err(self.fail(id, last)),
            Ok(Err(e)) => Err(self.fail(id, e.to_string())),
            Err(_) => Err(self.fail(id, "timed out".to_owned())),
        }
    }

    /// Sends one request to broker `id`. Errors in the response are the caller's.
    pub(super) async fn call<R: Request>(
        &self,
        id: i32,
        request: &R,
    ) -> Result<R::Response, AdminError> {
        let mut admin = self.connect(id).await?;
        match timeout(REQUEST_TIMEOUT, admin.call(request, |_| ErrorCode::None)).await {
            Ok(Err(AdminError::NoNode { last, .. })) => Err(self.fail(id, last)),
            Err(_) => Err(self.fail(id, "timed out".to_owned())),
            Ok(result) => {
                self.release(Some(id), admin);
                result
            }
        }
    }

    /// The responses of those brokers that give one.
    pub(super) async fn call_each<R: Request>(
        &self,
        requests: Vec<(i32, R)>,
    ) -> Vec<(i32, R::Response)> {
        let mut calls = Vec::new();
        for (id, request) in requests {
            calls.push(async move { (id, self.call(id, &request).await) });
        }
        let mut responses = Vec::new();
        for (id, result) in join_all(calls).await {
            match result {
                Ok(response) => responses.push((id, response)),
                Err(_) if self.is_down(id) => {}
                Err(e) => self.add_gap(Gap::broker(id, format!("{}: {e}", R::KEY))),
            }
        }
        responses
    }

    /// A client of this node, which responds from its own metadata.
    pub(super) fn local(&self) -> Result<Admin, AdminError> {
        self.take_idle(None).map_or_else(|| self.page.admin(), Ok)
    }

    /// The named topics that exist, or all.
    pub(super) async fn topics(
        &self,
        names: Option<&BTreeSet<&str>>,
    ) -> Result<Vec<MetadataResponseTopic>, AdminError> {
        let mut admin = self.local()?;
        let mut topics = admin.metadata(names).await?.topics;
        self.release(None, admin);
        topics.retain(|topic| !topic.partitions.is_empty());
        topics.iter_mut().for_each(|t| t.partitions.sort_by_key(|p| p.partition_index));
        Ok(topics)
    }

    /// The leaders of the first `count` partitions or a few more, and whether there are others.
    pub(super) async fn first_leaders(&self, count: usize) -> Result<(Leaders, bool), AdminError> {
        let (mut admin, mut leaders) = (self.local()?, Leaders::new());
        let mut request = DescribeTopicPartitionsRequest::default();
        loop {
            let response = admin.call(&request, |_| ErrorCode::None).await?;
            for topic in response.topics {
                for p in topic.partitions {
                    let tp = TopicPartition::new(
                        topic.name.clone().unwrap_or_default(),
                        p.partition_index,
                    );
                    leaders.insert(tp, (p.leader_id, topic.topic_id));
                }
            }
            request.cursor = response.next_cursor;
            if request.cursor.is_none() || leaders.len() >= count {
                self.release(None, admin);
                return Ok((leaders, request.cursor.is_some()));
            }
        }
    }

    pub(super) async fn topic(&self, name: &str) -> Result<MetadataResponseTopic, AdminError> {
        let found = self.topics(Some(&BTreeSet::from([name]))).await?.pop();
        found.ok_or_else(|| AdminError::usage(format!("Topic {name} does not exist.")))
    }

    /// The id of a group's coordinator, and a client of it.
    pub(super) async fn group_coordinator(&self, group: &str) -> Result<(i32, Admin), AdminError> {
        let mut admin = self.local()?;
        let found = admin.coordinator(KeyType::Group, group).await;
        self.release(None, admin);
        let (id, _) = found.map_err(|e| match e {
            AdminError::NoNode { last, .. } => {
                unavailable(format!("The group has no coordinator: {last}."))
            }
            other => other,
        })?;
        match self.connect(id).await {
            Ok(admin) => Ok((id, admin)),
            Err(e) => Err(unavailable(format!("The group's coordinator is unavailable. {e}"))),
        }
    }

    /// The responses of all coordinators. One that is offline or loading is a gap of the page.
    pub(super) async fn call_coordinators<R: Listing>(
        &self,
    ) -> Result<Vec<(i32, R::Response)>, AdminError> {
        let topics = self.topics(Some(&BTreeSet::from([R::TOPIC]))).await?;
        if topics.iter().flat_map(|t| &t.partitions).any(|p| p.leader_id < 0) {
            self.add_gap(Gap::Coordinator(R::TOPIC.to_owned()));
        }

        let requests: Vec<(i32, R)> = self.unfenced().map(|id| (id, R::default())).collect();
        let responses = self.call_each(requests).await;
        for (id, response) in &responses {
            let code = R::error(response);
            if code != ErrorCode::None {
                self.add_gap(Gap::unchecked(format!("the {} of broker {id}", R::ITEMS), code));
            }
        }
        Ok(responses)
    }

    /// For a view that needs every broker.
    pub(super) fn add_fenced_gaps(&self) {
        for broker in self.brokers.iter().filter(|broker| broker.is_fenced) {
            self.add_gap(Gap::BrokerDown(broker.broker_id));
        }
    }

    /// What ListOffsets finds for `timestamp`, which is -1 where no record is that new.
    pub(super) async fn offsets(&self, leaders: &Leaders, timestamp: i64) -> Offsets {
        self.list_offsets(leaders, timestamp, 0).await
    }

    /// The last stable offsets.
    pub(super) async fn stable_ends(&self, leaders: &Leaders) -> Offsets {
        self.list_offsets(leaders, crate::admin::partitions::LATEST, 1).await
    }

    async fn list_offsets(&self, leaders: &Leaders, timestamp: i64, isolation: i8) -> Offsets {
        let reports = self.report_offsets(&select_leaders(leaders), timestamp, isolation).await;
        let known = leaders.iter().filter_map(|(tp, (leader, _))| {
            Some((tp.clone(), reports.get(*leader, &tp.topic, tp.partition)?))
        });
        known.collect()
    }

    pub(super) async fn report_offsets(
        &self,
        leaders: &Selection<'_>,
        timestamp: i64,
        isolation_level: i8,
    ) -> Reports {
        let partition = |index: &i32| ListOffsetsPartition {
            partition_index: *index,
            timestamp,
            ..Default::default()
        };
        let request = |id| {
            let topics = leaders.0.get(&id)?.iter().map(|(name, partitions)| ListOffsetsTopic {
                name: (*name).to_owned(),
                partitions: partitions.iter().map(partition).collect(),
            });
            let topics = topics.collect();
            let request =
                ListOffsetsRequest { replica_id: -1, isolation_level, topics, timeout_ms: 3_000 };
            Some((id, request))
        };
        let requests = self.unfenced().filter_map(request).collect();

        let mut reports = Reports::default();
        for (id, response) in self.call_each(requests).await {
            let topics = response.topics.into_iter().map(|topic| {
                let known =
                    topic.partitions.into_iter().filter(|p| p.error_code == ErrorCode::None);
                (topic.name, known.map(|p| (p.partition_index, p.offset)).collect())
            });
            reports.insert(id, topics.collect());
        }
        reports
    }

    /// The bytes on disk of these replicas, or of all.
    pub(super) async fn sizes(&self, mut replicas: Option<Selection<'_>>) -> Reports {
        let topic = |(name, partitions): (&str, _)| DescribableLogDirTopic {
            topic: name.to_owned(),
            partitions,
        };
        let request = |id| {
            let topics = match &mut replicas {
                Some(selected) => Some(selected.0.remove(&id)?.into_iter().map(topic).collect()),
                None => None,
            };
            Some((id, DescribeLogDirsRequest { topics }))
        };
        let requests = self.unfenced().filter_map(request).collect();

        let mut reports = Reports::default();
        for (id, response) in self.call_each(requests).await {
            let topics = response.results.into_iter().flat_map(|dir| dir.topics).map(|topic| {
                let current = topic.partitions.into_iter().filter(|p| !p.is_future_key);
                (topic.name, current.map(|p| (p.partition_index, p.partition_size)).collect())
            });
            reports.insert(id, topics.collect());
        }
        reports
    }
}

pub(super) fn select_leaders(leaders: &Leaders) -> Selection<'_> {
    leaders.iter().map(|(tp, (leader, _))| (*leader, tp.topic.as_str(), tp.partition)).collect()
}

pub(super) fn topic_name(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

pub(super) fn leaders<'a>(topics: impl IntoIterator<Item = &'a MetadataResponseTopic>) -> Leaders {
    let mut leaders = Vec::new();
    for topic in topics {
        for p in &topic.partitions {
            let tp = TopicPartition::new(topic_name(topic), p.partition_index);
            leaders.push((tp, (p.leader_id, topic.topic_id)));
        }
    }
    leaders.into_iter().collect()
}

/// An error that an outage causes, and that ends with it.
pub(super) fn unavailable(message: String) -> AdminError {
    AdminError::Rejected { code: ErrorCode::BrokerNotAvailable, message: Some(message) }
}
