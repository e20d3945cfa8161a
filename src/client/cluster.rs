//! Who leads what, and connections to them (`Metadata`, `NetworkClient`). Uses `connection`, `settings`.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use super::{Address, ClientError, Partition, connection::Connection, settings::Common};
use crate::{
    base::{ErrorCode, Uuid},
    notice::note,
    wire::{
        Request,
        api::{
            groups::FindCoordinatorRequest,
            metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse},
        },
    },
};

/// A tool that waits longer for a cluster says so.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// What a coordinator's key is.
#[derive(Debug, Clone, Copy)]
pub(super) enum KeyType {
    Group,
    Transaction,
}

/// A topic as the cluster last reported it.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) name: Arc<str>,
    pub(super) id: Uuid,
    /// The leader of each partition; -1 for none.
    pub(super) leaders: Vec<i32>,
    known_since: Instant,
}

#[cfg(test)]
impl Topic {
    pub(super) fn with_leaders(name: &str, id: Uuid, leaders: Vec<i32>) -> Self {
        Self { name: name.into(), id, leaders, known_since: Instant::now() }
    }

    pub(super) fn known_since(&self) -> Instant {
        self.known_since
    }
}

#[derive(Debug, Default)]
struct Known {
    nodes: BTreeMap<i32, Address>,
    topics: BTreeMap<Arc<str>, Arc<Topic>>,
    /// Whether the user was warned that the cluster is silent.
    has_warned: bool,
}

/// What a client knows of its cluster. Cheap to clone; all clones know the same.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub(super) common: Arc<Common>,
    bootstrap: Arc<[Address]>,
    known: Arc<Mutex<Known>>,
}

impl Cluster {
    /// # Errors
    /// `Usage`: no address is given, or one is none.
    pub(super) fn new(common: Common) -> Result<Self, ClientError> {
        let bootstrap = crate::bootstrap::parse("bootstrap.servers", &common.servers);
        let bootstrap = bootstrap.map_err(ClientError::Usage)?.into();
        Ok(Self { common: Arc::new(common), bootstrap, known: Arc::default() })
    }

    /// The same cluster, for requests that must not create topics.
    pub(super) fn without_topic_creation(&self) -> Self {
        let common = Common { creates_topics: false, ..(*self.common).clone() };
        Self { common: Arc::new(common), ..self.clone() }
    }

    fn known<T>(&self, read: impl FnOnce(&mut Known) -> T) -> T {
        read(&mut self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The topic, if it is known and not too old.
    pub(super) fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        let topic = self.known(|known| known.topics.get(name).cloned())?;
        (topic.known_since.elapsed() < self.common.metadata_max_age).then_some(topic)
    }

    /// The id of a topic; zero if it is not known.
    pub(super) fn id_of(&self, name: &str) -> Uuid {
        self.known(|known| known.topics.get(name).map_or(Uuid::ZERO, |topic| topic.id))
    }

    /// The name of the topic with this id, if it is known.
    pub(super) fn name_of(&self, id: Uuid) -> Option<Arc<str>> {
        self.known(|known| known.topics.values().find(|t| t.id == id).map(|t| t.name.clone()))
    }

    /// The node that leads a partition, if it is known.
    pub(super) fn leader(&self, (topic, partition): &Partition) -> Option<i32> {
        let at = usize::try_from(*partition).ok()?;
        self.known(|known| known.topics.get(topic)?.leaders.get(at).copied()).filter(|id| *id >= 0)
    }

    /// The topic, with a leader for each partition; polls until the cluster has it, `within` this
    /// time.
    ///
    /// # Errors
    /// `TimedOut`, or what cannot get better.
    pub(super) async fn await_topic(
        &self,
        name: &str,
        within: Duration,
    ) -> Result<Arc<Topic>, ClientError> {
        if let Some(topic) = self.topic(name) {
            return Ok(topic);
        }
        let deadline = Instant::now() + within;
        loop {
            let refreshed =
                tokio::time::timeout_at(deadline, self.refresh(&[name.to_owned()])).await;
            let last = match refreshed {
                Ok(Ok(())) => match self.topic(name) {
                    Some(topic) => return Ok(topic),
                    None => "the topic does not exist".to_owned(),
                },
                Ok(Err(e)) if !e.is_retriable() => return Err(e),
                Ok(Err(e)) => e.to_string(),
                Err(_) => "no node is responding".to_owned(),
            };
            let again = Instant::now() + self.common.retry_backoff;
            if again >= deadline {
                return Err(ClientError::TimedOut(format!(
                    "Topic {name} not present in metadata after {} ms: {last}",
                    within.as_millis()
                )));
            }
            tokio::time::sleep_until(again).await;
        }
    }

    /// Queries the leaders of these topics.
    ///
    /// # Errors
    /// `Network`, `Rejected`.
    pub(super) async fn refresh(&self, names: &[String]) -> Result<(), ClientError> {
        let topic = |name: &String| MetadataRequestTopic {
            name: Some(name.clone()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(names.iter().map(topic).collect()),
            allow_auto_topic_creation: self.common.creates_topics,
            ..MetadataRequest::default()
        };
        let response = self.call_any(&request).await?;
        self.learn(response)
    }

    /// Queries the topics with these ids.
    ///
    /// # Errors
    /// `Network`, `Rejected`.
    pub(super) async fn refresh_ids(&self, ids: &[Uuid]) -> Result<(), ClientError> {
        let topic = |id: &Uuid| MetadataRequestTopic { topic_id: *id, name: None };
        let topics = Some(ids.iter().map(topic).collect());
        let request = MetadataRequest { topics, ..MetadataRequest::default() };
        let response = self.call_any(&request).await?;
        self.learn(response)
    }

    /// Takes over the brokers and leaders of a response.
    ///
    /// # Errors
    /// `Rejected`: the error of a topic that a retry does not fix.
    pub(super) fn learn(&self, response: MetadataResponse) -> Result<(), ClientError> {
        let nodes = response.brokers.into_iter();
        let nodes = nodes.filter_map(|b| Some((b.node_id, (b.host, u16::try_from(b.port).ok()?))));
        let nodes: BTreeMap<i32, Address> = nodes.collect();
        let mut refused = Ok(());
        self.known(|known| {
            known.nodes = nodes;
            for topic in response.topics {
                let Some(name) = topic.name else { continue };
                if topic.error_code != ErrorCode::None {
                    known.topics.remove(name.as_str());
                    if !topic.error_code.is_retriable() {
                        refused = ClientError::check(topic.error_code, Some(name));
                    }
                    continue;
                }
                let mut leaders = vec![-1; topic.partitions.len()];
                for p in &topic.partitions {
                    let at = usize::try_from(p.partition_index).ok();
                    if let Some(leader) = at.and_then(|at| leaders.get_mut(at)) {
                        *leader = p.leader_id;
                    }
                }
                let name: Arc<str> = name.into();
                let (id, known_since) = (topic.topic_id, Instant::now());
                let topic = Topic { name: Arc::clone(&name), id, leaders, known_since };
                known.topics.insert(name, Arc::new(topic));
            }
        });
        refused
    }

    /// Calls any node that responds. Warns the user if that takes long.
    ///
    /// # Errors
    /// `Network`, `Unsupported`. Errors in the response are the caller's.
    pub(super) async fn call_any<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let attempts = async {
            let mut last = ClientError::Network("no node is available".to_owned());
            // Those that were named last: the cluster's own word is newer.
            let nodes = self.known(|known| known.nodes.values().cloned().collect::<Vec<_>>());
            for node in nodes.iter().chain(self.bootstrap.iter()) {
                match self.call_node(node, request).await {
                    Err(e) if e.is_retriable() => last = e,
                    done => return done,
                }
            }
            Err(last)
        };
        tokio::pin!(attempts);
        tokio::select! {
            done = &mut attempts => {
                if let Err(e) = &done {
                    self.warn_slow(&e.to_string());
                }
                return done;
            }
            () = tokio::time::sleep(SILENCE_MAX) => {}
        }
        self.warn_slow("no node has responded yet");
        attempts.await
    }

    fn warn_slow(&self, why: &str) {
        if !self.known(|known| std::mem::replace(&mut known.has_warned, true)) {
            note(&format!("WARN waiting for {}: {why}", self.common.servers));
        }
    }

    async fn call_node<R: Request>(
        &self,
        node: &Address,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        Connection::open(node, &self.common).await?.call(request).await
    }

    /// Connects to a node by its id.
    ///
    /// # Errors
    /// `Network`; also if the node is not known.
    pub(super) async fn connect(&self, node: i32) -> Result<Connection, ClientError> {
        let address = self.known(|known| known.nodes.get(&node).cloned());
        let address = address.ok_or_else(|| {
            ClientError::Network(format!("node {node} is not in the cluster metadata"))
        })?;
        Connection::open(&address, &self.common).await
    }

    /// Connects to the coordinator of a group or a transactional id.
    ///
    /// # Errors
    /// `Network`, `Rejected`.
    pub(super) async fn connect_coordinator(
        &self,
        kind: KeyType,
        key: &str,
    ) -> Result<Connection, ClientError> {
        let request = FindCoordinatorRequest {
            key: key.to_owned(),
            key_type: match kind {
                KeyType::Group => 0,
                KeyType::Transaction => 1,
            },
            coordinator_keys: vec![key.to_owned()],
        };
        let response = self.call_any(&request).await?;
        let (code, message, host, port) = match response.coordinators.into_iter().next() {
            Some(c) => (c.error_code, c.error_message, c.host, c.port),
            None => (response.error_code, response.error_message, response.host, response.port),
        };
        ClientError::check(code, message)?;
        let port = u16::try_from(port);
        let port = port.map_err(|_| {
            ClientError::Network(format!("the coordinator of {key} has an invalid port"))
        })?;
        Connection::open(&(host, port), &self.common).await
    }
}
