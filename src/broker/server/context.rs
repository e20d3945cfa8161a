//! What handlers work with: the broker's parts, and who calls.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, atomic::AtomicU64},
};

use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::{
    base::{
        NodeId, Principal,
        ports::{Clock, Entropy},
    },
    config::{Layers, ServerConfig},
    controller::{BrokerLifecycle, ControllerClient},
    coordinator::{SharePersister, ShareStates, Transactions, group::driver::Coordinators},
    metadata::{ConfigResource, Image, configs::Properties},
    net::{ConnectionQuota, Credentials},
    pb::controller::{DeleteTopics, submit_reply::Reply, submit_request::Command},
    replica::{integrity::Scrubber, lost_driver::LostLeaders, table::ReplicaTable},
    security::{quota::Quotas, tls::Certificates},
    server::{
        api::{creation::Creations, produce_schemas::SchemaValidator},
        client_metrics::ClientMetrics,
        forward::Failure,
        guard::Access,
        integrity::MetadataScrubber,
        issuers::Issuers,
        producer_ids::ProducerIds,
        producer_queues::ProducerQueues,
        throttle::Allowance,
        txn_verifier::Verifier,
    },
    share::SharePartitions,
};

/// What kind of listener a request came in by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A listener of a broker.
    Broker,
    /// A listener of a controller.
    Controller,
}

/// Where a node is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    pub(crate) id: NodeId,
    pub(crate) host: String,
    pub(crate) port: i32,
    pub(crate) rack: Option<String>,
    pub(crate) fenced: bool,
}

/// What the APIs work with that brokers and controllers both serve. A broker responds from its
/// published image and forwards commands; a controller responds from its own image, and carries
/// commands out if it is the active one.
pub trait Admin: std::fmt::Debug + Send + Sync {
    /// Which of the two it is.
    fn role(&self) -> Role;
    /// This node.
    fn node_id(&self) -> NodeId;
    /// The cluster's id.
    fn cluster_id(&self) -> &str;
    /// The static configuration.
    fn settings(&self) -> &ServerConfig;
    /// The image that requests are served from.
    fn image(&self) -> Arc<Image>;
    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
    /// Who signs tokens.
    fn issuers(&self) -> &Issuers;
    /// The nodes of this one's role, as `listener` shows them.
    fn nodes(&self, listener: &str) -> Vec<NodeAddress>;
    /// The node advertised to clients as the controller; -1 if there is none.
    fn controller_for_clients(&self) -> i32;
    /// The highest epoch of the quorum that this node knows of.
    fn quorum_epoch(&self) -> i32;
    /// Has `command` carried out, within `timeout_ms`.
    ///
    /// # Errors
    /// `RequestTimedOut`; `NotController` from a controller that is not the active one; or what
    /// the controller says of the whole command.
    fn submit(&self, command: Command, timeout_ms: i32) -> BoxFuture<'_, Result<Reply, Failure>>;
    /// Waits until the image is as new as the active controller's, at most `timeout_ms`.
    ///
    /// # Errors
    /// As those of [`Admin::submit`]: the image may be behind.
    fn catch_up(&self, timeout_ms: i32) -> BoxFuture<'_, Result<(), Failure>> {
        // A command that changes nothing returns the controller's own position.
        let nothing = Command::DeleteTopics(DeleteTopics::default());
        let done = self.submit(nothing, timeout_ms);
        Box::pin(async move { done.await.map(|_| ()) })
    }

    /// Whether its listeners can show and believe what `layers` say.
    ///
    /// # Errors
    /// Why not.
    fn check_certificates(&self, _layers: &Layers) -> Result<(), String> {
        Ok(())
    }

    /// So many changes of configuration were refused.
    fn refused_changes(&self, _count: usize) {}

    /// All layers of this node's configuration: what it was started with, and what `image` says.
    fn layers(&self, image: &Image) -> Layers {
        layers(self.settings(), self.node_id(), image)
    }
}

/// The parts of a broker that requests need. One for all connections.
#[derive(Debug)]
pub struct Broker {
    /// This node.
    pub node_id: NodeId,
    /// The cluster's id.
    pub cluster_id: Arc<str>,
    /// The static configuration.
    pub settings: Arc<ServerConfig>,
    /// What its listeners show.
    pub certificates: Arc<Certificates>,
    /// How this broker comes in at others.
    pub credentials: Credentials,
    /// The replicas of this broker.
    pub replicas: Arc<ReplicaTable>,
    /// Scrubs and repairs them.
    pub scrubber: Arc<Scrubber>,
    /// Scrubs this node's metadata directory.
    pub metadata_scrubber: Arc<MetadataScrubber>,
    /// The image that requests are served from: the last that was published whole.
    pub image: ArcSwap<Image>,
    /// Offset of the last metadata record in `image`.
    pub published: Arc<watch::Sender<i64>>,
    /// Leaders whose connection to this broker's fetchers broke just now.
    pub lost_leaders: Arc<LostLeaders>,
    /// The way to the active controller.
    pub controller: ControllerClient,
    /// This broker's registration and heartbeats.
    pub lifecycle: BrokerLifecycle,
    /// Groups and their offsets.
    pub groups: Coordinators,
    /// Transactions.
    pub transactions: Transactions,
    /// The state of share partitions that this broker keeps.
    pub share_states: ShareStates,
    /// The way to the state of all share partitions.
    pub share_persister: Arc<dyn SharePersister>,
    /// Share partitions of the partitions that this broker leads.
    pub share: SharePartitions,
    /// Ids for producers.
    pub producer_ids: ProducerIds,
    /// Requests to the transaction coordinators.
    pub verifier: Verifier,
    /// The order of requests that wait for their responses.
    pub producer_queues: ProducerQueues,
    /// Checks records for topics with schema validation.
    pub schemas: OnceLock<Box<dyn SchemaValidator>>,
    /// Metrics that clients send of themselves.
    pub client_metrics: ClientMetrics,
    /// Topics that clients need and that could not be made.
    pub creations: Creations,
    /// Who signs tokens.
    pub issuers: Arc<Issuers>,
    /// What clients used of their limits.
    pub quotas: Arc<Quotas>,
    /// How many clients there are and may be.
    pub connections: Arc<ConnectionQuota>,
    /// Changes of configuration that clients of this broker were refused.
    pub config_rejections: AtomicU64,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// Random bytes.
    pub entropy: Arc<dyn Entropy>,
}

impl Broker {
    /// `host:port` of its inter-broker listener, which can be reached wherever the cluster works.
    #[must_use]
    pub fn own_address(&self) -> Option<String> {
        let image = self.image();
        let at =
            image.brokers().get(self.node_id)?.endpoint(&self.settings.inter_broker_listener)?;
        let (host, port) = (&at.host, at.port);
        Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }

    /// The image that requests are served from.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }
}

/// A client's software, as its first request named it (KIP-511); empty if it did not.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Software {
    /// Such as `apache-kafka-java`.
    pub name: String,
    /// Its version.
    pub version: String,
}

impl Software {
    /// Whether it is librdkafka or a client built on it. Those that set a name of their own keep the
    /// library's in their version, or are Confluent's.
    pub(crate) fn is_librdkafka(&self) -> bool {
        self.name.starts_with("confluent-kafka-")
            || self.name.contains("rdkafka")
            || self.version.contains("rdkafka")
    }
}

/// Who sent the request at hand, and in which version.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The listener it came in by.
    pub listener: Arc<str>,
    /// Different for every connection.
    pub conn: u64,
    /// The peer's address as Java prints it: `/127.0.0.1`.
    pub host: Arc<str>,
    /// The peer's port.
    pub port: u16,
    /// Who it is.
    pub principal: Principal,
    /// Whether a delegation token let them in.
    pub by_token: bool,
    /// `client.id`; empty if none was sent.
    pub client_id: Arc<str>,
    /// What the client is.
    pub software: Arc<Software>,
    /// The request's version.
    pub version: i16,
    /// What the client matches the response by.
    pub correlation_id: i32,
    /// What they may do; `None` where everybody may do everything.
    pub access: Option<Arc<Access>>,
    /// How much they may do; `None` where nobody is limited.
    pub allowance: Option<Arc<Allowance>>,
    /// The batches of this connection that its producer has to send again.
    pub pipeline: Arc<super::pipeline::Pipeline>,
}

/// All layers of broker `node`: what it was started with, and what the image says of it.
pub fn layers(settings: &ServerConfig, node: NodeId, image: &Image) -> Layers {
    let of = |resource: &ConfigResource| {
        image.configs().get(resource).map(|p| owned(p)).unwrap_or_default()
    };
    let mut layers = Layers {
        dynamic_broker: of(&ConfigResource::broker(node)),
        dynamic_default: of(&ConfigResource::all_brokers()),
        fixed: Arc::clone(&settings.layers.fixed),
        derived: BTreeMap::new(),
    };
    image.derive_defaults(&mut layers);
    layers
}

/// Owned copies of what the image keeps shared.
pub fn owned(properties: &Properties) -> BTreeMap<String, String> {
    properties.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
}
