//! Requests from `dev` to its running brokers. A test's client may use any, so a change counts
//! only when each of them reports it.

mod configs;
mod groups;
mod records;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::{Instant, sleep};
use vltava_client::admin::{Admin, AdminError, KeyType, configs::Kind};

pub(super) use self::{configs::Configs, groups::Deadline};
use super::{node::Node, protocol::NewTopic};
use crate::{
    base::ErrorCode,
    tools::health_check,
    wire::api::{
        metadata::{MetadataResponse, MetadataResponsePartition},
        topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
    },
};

pub(super) const NO_QUORUM: &str =
    "no majority of the controllers is running; restart or resume one";

const POLL: Duration = Duration::from_millis(5);
/// A node that responds sooner is not what a request waits for.
pub(super) const SILENCE: Duration = Duration::from_secs(2);
/// The sources of a broker's own dynamic configs, and of those of all brokers.
const DYNAMIC_SOURCES: [i8; 2] = [2, 3];
const CREATE_TIMEOUT_MS: i32 = 20_000;

/// A client of each broker that runs. Its waits have no deadline.
pub(super) struct Client {
    /// By id; never empty.
    brokers: BTreeMap<i32, Admin>,
    /// For the requests to leaders and coordinators, which redirect a client to other brokers.
    admin: Admin,
    /// The nodes that are paused or stopped.
    down: BTreeSet<i32>,
    /// What it waits for now, for the error after a timeout.
    pub(super) awaited: String,
    /// The node whose response is due, and since when.
    in_flight: Option<(i32, Instant)>,
}

impl Client {
    pub(super) fn new(nodes: &[Node]) -> Result<Self, String> {
        let mut brokers = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.is_running() && node.config.roles.broker) {
            brokers.insert(node.id(), health_check::node_client(&node.config, POLL)?);
        }
        let first = brokers.values().next().ok_or("no node is running: restart or resume one")?;
        let admin = first.with_properties(first.properties().clone()).silent();
        let down = nodes.iter().filter(|node| !node.is_running()).map(Node::id).collect();
        Ok(Self { brokers, admin, down, awaited: String::new(), in_flight: None })
    }

    /// What it was waiting for when its time ran out.
    pub(super) fn describe_wait(&self) -> String {
        match self.in_flight {
            Some((id, since)) if since.elapsed() > SILENCE => format!("node {id} to respond"),
            _ => self.awaited.clone(),
        }
    }

    fn running(&self) -> BTreeSet<i32> {
        self.brokers.keys().copied().collect()
    }

    /// The metadata of these topics, or of all, as each broker has it.
    async fn views(
        &mut self,
        topics: Option<&BTreeSet<&str>>,
    ) -> Result<Vec<MetadataResponse>, String> {
        let mut views = Vec::new();
        for (id, admin) in &mut self.brokers {
            self.in_flight = Some((*id, Instant::now()));
            views.push(admin.metadata(topics).await.map_err(|e| format!("node {id}: {e}"))?);
            self.in_flight = None;
        }
        Ok(views)
    }

    /// Waits until all brokers serve clients and know each other.
    pub(super) async fn await_brokers(&mut self, cluster_id: &str) -> Result<(), String> {
        loop {
            let views = self.views(Some(&BTreeSet::new())).await?;
            if views.iter().any(|view| view.cluster_id.as_deref() != Some(cluster_id)) {
                let why = "another cluster has taken a node's port. Choose another with --port";
                return Err(why.to_owned());
            }

            let is_listed = |id: &i32| {
                views.iter().all(|view| view.brokers.iter().any(|broker| broker.node_id == *id))
            };
            let Some(id) = self.brokers.keys().find(|id| !is_listed(id)) else { return Ok(()) };
            self.awaited = format!("node {id} to join the cluster");
            sleep(POLL).await;
        }
    }

    /// Waits until the running replicas are in sync, so that another node can fail next. A partition
    /// without a leader may need a replica that is down, and then is not waited for.
    pub(super) async fn await_in_sync(&mut self) -> Result<(), String> {
        let running = self.running();
        let lags = |partition: &MetadataResponsePartition| {
            let mut replicas = partition.replica_nodes.iter();
            match running.contains(&partition.leader_id) {
                true => {
                    replicas.any(|id| running.contains(id) && !partition.isr_nodes.contains(id))
                }
                false => replicas.all(|id| running.contains(id)),
            }
        };

        loop {
            let views = self.views(None).await?;
            let mut topics = views.iter().flat_map(|view| &view.topics);
            let Some(topic) = topics.find(|topic| topic.partitions.iter().any(lags)) else {
                return Ok(());
            };
            let name = topic.name.as_deref().unwrap_or_default();
            self.awaited = format!("the replicas of topic {name} to catch up");
            sleep(POLL * 4).await;
        }
    }

    /// Waits until the brokers that do not run are fenced, and so get no new leaders.
    pub(super) async fn await_fenced(&mut self) -> Result<(), String> {
        if self.down.is_empty() {
            return Ok(());
        }
        loop {
            let views = self.views(Some(&BTreeSet::new())).await?;
            let mut listed = views.iter().flat_map(|view| &view.brokers).map(|b| b.node_id);
            let Some(id) = listed.find(|id| self.down.contains(id)) else {
                return Ok(());
            };
            self.awaited = format!("node {id} to be fenced");
            sleep(POLL).await;
        }
    }

    /// Has the cluster create `__consumer_offsets`, which a client would back off for.
    pub(super) async fn await_group_coordinator(&mut self) -> Result<(), String> {
        self.awaited = "__consumer_offsets to be created".to_owned();
        for admin in self.brokers.values_mut() {
            admin.coordinator(KeyType::Group, "vltava-dev").await.map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// Fails if a broker has another dynamic value than `wanted`.
    pub(super) async fn check_configs(
        &mut self,
        wanted: &BTreeMap<&str, &str>,
    ) -> Result<(), String> {
        self.awaited = "the brokers' configs".to_owned();
        for (id, admin) in &mut self.brokers {
            let entries = admin.configs(Kind::Broker, &id.to_string(), true).await;
            let entries = entries.map_err(|e| format!("node {id}: {e}"))?;

            for entry in entries.iter().filter(|e| DYNAMIC_SOURCES.contains(&e.config_source)) {
                let Some(actual) = &entry.value else { continue };
                let name = &entry.name;
                // Such as log.retention.hours for log.retention.ms.
                let synonyms = entry.synonyms.iter().map(|synonym| &synonym.name);
                let mut keys = [name].into_iter().chain(synonyms);
                let Some((key, given)) = keys.find_map(|key| wanted.get_key_value(key.as_str()))
                else {
                    continue;
                };

                if key != name || !given.eq_ignore_ascii_case(actual) {
                    return Err(format!(
                        "--config {key}={given} has no effect: node {id} has the dynamic config \
                         {name}={actual}, from --apply or an earlier run. Omit it, and change that \
                         in the files or with `vltava configs`"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn ensure_topic(&mut self, name: &str) -> Result<(), String> {
        let views = self.views(Some(&BTreeSet::from([name]))).await?;
        if views.iter().any(|view| partitions(view).next().is_some()) {
            return self.await_leaders(name).await;
        }
        let name = name.to_owned();
        let configs = BTreeMap::new();
        self.create_topic(&NewTopic { name, partitions: None, replication_factor: None, configs })
            .await
    }

    /// Returns when each partition has a leader that runs.
    pub(super) async fn create_topic(&mut self, topic: &NewTopic) -> Result<(), String> {
        let name = topic.name.as_str();
        let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.clone(),
            value: Some(value.clone()),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.to_owned(),
                num_partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replication_factor.unwrap_or(-1),
                assignments: Vec::new(),
                configs: configs.collect(),
            }],
            timeout_ms: CREATE_TIMEOUT_MS,
            ..Default::default()
        };

        self.await_fenced().await?;
        self.awaited = format!("the controller to create topic {name}");
        let failed = |e: AdminError| format!("cannot create topic {name}: {e}");
        let admin = self.brokers.values_mut().next().ok_or("no node is running")?;
        let response = admin
            .call(&request, |response| {
                response.topics.first().map_or(ErrorCode::None, |topic| topic.error_code)
            })
            .await
            .map_err(failed)?;
        for result in response.topics {
            AdminError::check(result.error_code, result.error_message).map_err(failed)?;
        }
        self.await_leaders(name).await
    }

    async fn await_leaders(&mut self, name: &str) -> Result<(), String> {
        let running = self.running();
        let is_led = |view: &MetadataResponse| {
            let mut all = partitions(view).peekable();
            all.peek().is_some() && all.all(|partition| running.contains(&partition.leader_id))
        };
        self.awaited = format!("a running leader for each partition of topic {name}");
        while !self.views(Some(&BTreeSet::from([name]))).await?.iter().all(is_led) {
            sleep(POLL).await;
        }
        Ok(())
    }

    /// The leader of a partition. If that has failed and `can_elect`, waits for the next.
    pub(super) async fn leader(
        &mut self,
        topic: &str,
        index: i32,
        can_elect: bool,
    ) -> Result<i32, String> {
        let running = self.running();
        self.awaited = format!("a running leader of {topic}-{index}");

        loop {
            let views = self.views(Some(&BTreeSet::from([topic]))).await?;
            let found: Vec<_> = views
                .iter()
                .filter_map(|view| partitions(view).find(|p| p.partition_index == index))
                .collect();
            let Some(first) = found.first() else {
                return Err(match views.iter().map(|view| partitions(view).count()).max() {
                    None | Some(0) => format!("topic {topic} does not exist"),
                    Some(count) => {
                        format!("topic {topic} has no partition {index}, only 0 to {}", count - 1)
                    }
                });
            };

            let leader = first.leader_id;
            let is_agreed = found.iter().all(|partition| partition.leader_id == leader);
            if is_agreed && running.contains(&leader) {
                return Ok(leader);
            }
            if !first.replica_nodes.iter().any(|id| running.contains(id)) {
                let replicas = &first.replica_nodes;
                return Err(format!(
                    "{topic}-{index} has no leader: restart or resume a node of {replicas:?}"
                ));
            }
            if is_agreed && !can_elect {
                return Err(format!("{topic}-{index} has no leader: {NO_QUORUM}"));
            }
            sleep(POLL).await;
        }
    }
}

fn partitions(view: &MetadataResponse) -> impl Iterator<Item = &MetadataResponsePartition> {
    view.topics.iter().flat_map(|topic| &topic.partitions)
}
