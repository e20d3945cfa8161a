//! Connects the schema registry to the broker: its log at the partition's leader, the creation and the
//! protection of its topic, and the validation of produced records.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use tokio::time::sleep;
use vltava_registry::{
    Appended, Chunk, Error, Limits, Position, Registry, Rejection, SchemaLog, Server, User,
};

use crate::{
    base::{ErrorCode, NodeId, Principal, Uuid, blocking::Mutex},
    config::{
        mirror::{Mirror, ORIGIN},
        registry::{self, EXCLUSIVE, OFF, PROTECTION, SHARED, Validation},
    },
    metadata::{ConfigResource, History, Image},
    net::{PeerClient, PeerConfig},
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    replica::partition::ApiError,
    security::quota::{Limited, rate_of},
    server::{
        Broker,
        api::creation,
        api::produce_schemas::{Identity, SchemaValidator, Verdict},
        context::Admin,
    },
    wire::{
        frame::{decode_response, encode_request},
        schemas::{SchemasRequest, SchemasResponse, action},
    },
};

const CONTROLLER_TIMEOUT_MS: i32 = 10_000;
/// Another program that wrote within this time is taken to be running.
const QUIET_MS: u64 = 30_000;
const IDLE_PAUSE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const CONNECTIONS_MAX: usize = 4;
/// A restore raises leader epochs by at least so much.
const RESTORED_EPOCHS: i32 = 100_000;
/// A mirror, a restore and a recovery each raise producer ids by at least so much.
const COPIED_PRODUCER_IDS: i64 = 1_000_000_000;
/// More than a registry has given, also one that begins at 100,001.
const FOREIGN_IDS: i32 = 1_000_000;
const TOPIC_RESOURCE: i32 = 2;
/// HTTP requests have none of their own, and quotas may be set by client id.
const CLIENT_ID: &str = "schema-registry";

/// It costs nothing until it is served, or a topic is validated.
pub(super) fn start(broker: &Arc<Broker>, copied_ms: Option<i64>) -> Arc<Registry> {
    let topic = registry::topic(&broker.settings).to_owned();
    let log = Log { broker: Arc::downgrade(broker), topic, copied_ms, idle: Mutex::default() };
    let limits = Limits {
        total: broker.settings.layers.get(registry::MAX_BYTES),
        per_user: broker.settings.layers.get(registry::USER_MAX_BYTES),
    };
    let registry = Registry::new(log, limits);
    broker.schemas.get_or_init(|| Box::new(Validator(Arc::clone(&registry))));
    registry
}

#[derive(Debug)]
struct Validator(Arc<Registry>);

impl SchemaValidator for Validator {
    fn check(
        &self,
        topic: &Arc<str>,
        rules: Validation,
        batch: &Bytes,
        producer: &dyn Fn() -> Option<Identity>,
    ) -> Option<Verdict> {
        if self.0.is_known_valid(topic, rules, batch) {
            return None;
        }
        let user = producer().map_or_else(User::unrestricted, |who| User {
            principal: who.principal,
            host: who.host,
            acls: Some((who.authorizer, who.acls)),
        });
        let verdict = Arc::clone(&self.0).validate(Arc::clone(topic), rules, batch.clone(), user);
        let refuse = |rejection| match rejection {
            Rejection::Invalid(issues) => {
                let message = issues.first().map(|issue| issue.message.clone());
                ApiError { code: ErrorCode::InvalidRecord, message, issues }
            }
            // Every client retries this one.
            Rejection::Unavailable(why) => {
                ApiError { message: Some(why), ..ErrorCode::NotEnoughReplicas.into() }
            }
        };
        Some(Box::pin(async move { verdict.await.map_err(refuse) }))
    }
}

struct Log {
    broker: Weak<Broker>,
    topic: String,
    copied_ms: Option<i64>,
    /// The oldest first.
    idle: Mutex<Vec<(NodeId, PeerClient)>>,
}

fn request(
    action: i8,
    Position { topic_id, leader_epoch, offset, last_epoch }: Position,
) -> SchemasRequest {
    SchemasRequest { action, topic_id, leader_epoch, offset, last_epoch, records: Bytes::new() }
}

fn succeeded(response: SchemasResponse) -> Result<SchemasResponse, String> {
    match response.error_code {
        ErrorCode::None => Ok(response),
        ErrorCode::InvalidTopicException => {
            Err("set the same vltava.registry.topic on all brokers".into())
        }
        ErrorCode::NotEnoughReplicas => {
            Err("too few of its replicas are in sync: start their brokers".into())
        }
        code => Err(format!("a broker responds with {code}")),
    }
}

impl Log {
    fn broker(&self) -> Result<Arc<Broker>, String> {
        self.broker.upgrade().ok_or_else(|| "the node is shutting down".to_owned())
    }

    /// The topic's id, which is zero while there is none, and its leader.
    fn place(&self, broker: &Broker) -> (Uuid, Option<NodeId>) {
        let image = broker.image();
        let topic = image.topics().by_name(&self.topic);
        topic.map(|topic| (topic.id, topic.partition(0).and_then(|p| p.leader))).unwrap_or_default()
    }

    async fn until_moved(&self, broker: &Broker, from: (Uuid, Option<NodeId>)) {
        let mut published = broker.published.subscribe();
        while self.place(broker) == from && published.changed().await.is_ok() {}
    }

    async fn call(
        &self,
        broker: &Broker,
        node: NodeId,
        request: &SchemasRequest,
    ) -> Result<SchemasResponse, String> {
        let failed = |e: &dyn std::fmt::Display| format!("broker {node}: {e}");
        let kept = self.idle.lock().extract_if(.., |(other, _)| *other == node).next();
        let mut peer = match kept {
            Some((_, peer)) => peer,
            None => {
                let (image, listener) = (broker.image(), &broker.settings.inter_broker_listener);
                let at = image.brokers().get(node).and_then(|other| other.endpoint(listener));
                let at = at.ok_or_else(|| format!("broker {node} has no listener {listener}"))?;
                let config = PeerConfig {
                    credentials: broker.credentials.clone(),
                    ..PeerConfig::of_broker()
                };
                Box::pin(PeerClient::connect(&at.host, at.port, &config))
                    .await
                    .map_err(|e| e.to_string())?
            }
        };
        let frame = encode_request(0, Some(CLIENT_ID), request, 0).map_err(|e| failed(&e))?;
        // The others are likely to be broken, too.
        let frame = peer.call(frame).await.inspect_err(|_| self.idle.lock().clear());
        let (_, response) =
            decode_response(&frame.map_err(|e| failed(&e))?, 0).map_err(|e| failed(&e))?;
        let mut idle = self.idle.lock();
        if idle.len() == CONNECTIONS_MAX {
            idle.remove(0);
        }
        idle.push((node, peer));
        Ok(response)
    }

    /// A frozen leader is waited for only until it is replaced.
    async fn call_leader(
        &self,
        broker: &Broker,
        request: &SchemasRequest,
    ) -> Result<SchemasResponse, String> {
        let place = self.place(broker);
        let leader =
            place.1.ok_or_else(|| format!("{}-0 has no leader: start its brokers", self.topic))?;
        tokio::select! {
            response = self.call(broker, leader, request) => response,
            () = self.until_moved(broker, place) => Err("its leader has changed".to_owned()),
        }
    }

    async fn submit(broker: &Broker, command: Command) -> Result<(), CommandError> {
        let reply = Admin::submit(broker, command, CONTROLLER_TIMEOUT_MS).await;
        let result = match reply.map_err(|failure| CommandError::Other(failure.to_string()))? {
            Reply::CreateTopics(mut reply) => {
                reply.topics.pop().map(|t| (t.error, t.error_message))
            }
            Reply::AlterConfigs(mut reply) => {
                reply.resources.pop().map(|r| (r.error, r.error_message))
            }
            _ => None,
        };
        let empty = || CommandError::Other("the controller's response is empty".to_owned());
        let (code, message) = result.ok_or_else(empty)?;

        let why = message.unwrap_or_else(|| format!("error {code}"));
        match i16::try_from(code).map(ErrorCode::from_code) {
            Ok(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
            Ok(ErrorCode::InvalidConfig | ErrorCode::UnsupportedVersion) => {
                Err(CommandError::UnknownConfig(why))
            }
            _ => Err(CommandError::Other(why)),
        }
    }

    async fn create(&self, broker: &Broker) -> Result<(), String> {
        let factor_key = "offsets.topic.replication.factor";
        let configs = [
            (PROTECTION, EXCLUSIVE),
            ("cleanup.policy", "compact"),
            ("flush.messages", "1"),
            ("max.message.bytes", "8388608"),
            ("unclean.leader.election.enable", "false"),
        ];
        let min_isr = creation::internal_min_isr(broker, factor_key, None);
        let topic = creation::internal_topic(broker, &self.topic, 1, factor_key, min_isr, &configs);
        let command =
            Command::CreateTopics(pb::CreateTopics { topics: vec![topic], ..Default::default() });
        Self::submit(broker, command).await.map_err(|error| match error {
            CommandError::UnknownConfig(why) => {
                format!("{why}. The schema registry needs Vltava's controllers")
            }
            CommandError::Other(why) => {
                format!("{why} Its replicas follow offsets.topic.replication.factor")
            }
        })
    }

    async fn configure(&self, broker: &Broker, configs: &[(&str, &str)]) -> Result<(), String> {
        let set = |&(name, value): &(&str, &str)| pb::AlterOp {
            name: name.into(),
            operation: 0,
            value: Some(value.into()),
        };
        let resource =
            pb::ConfigResource { resource_type: TOPIC_RESOURCE, resource_name: self.topic.clone() };
        let ops = configs.iter().chain(&[("cleanup.policy", "compact")]).map(set).collect();
        let resources = vec![pb::IncrementalAlterConfigsResource { resource: Some(resource), ops }];
        let command = pb::IncrementalAlterConfigs { resources, ..Default::default() };
        let done = Self::submit(broker, Command::IncrementalAlterConfigs(command)).await;
        done.map_err(|(CommandError::UnknownConfig(why) | CommandError::Other(why))| why)?;
        tracing::info!(topic = self.topic, ?configs, "The schema registry has protected its topic");
        Ok(())
    }

    /// A mirror's source may yet create a topic that is missing here.
    fn is_mirrored(&self, image: &Image) -> bool {
        let cluster = image.configs().keys_of(&ConfigResource::all_brokers());
        match image.topics().by_name(&self.topic) {
            Some(_) => image.configs().topic(&self.topic).contains_key(ORIGIN),
            None => Mirror::of(&cluster).is_some(),
        }
    }

    /// Returns why the registry stays read-only, if it does.
    async fn try_claim(&self, foreign_ms: Option<i64>) -> Result<Option<String>, String> {
        let (broker, topic) = (self.broker()?, &self.topic);
        let image = broker.image();
        let (configs, exists) =
            (image.configs().topic(topic), image.topics().by_name(topic).is_some());
        if self.is_mirrored(&image) {
            return Ok(Some(
                "this cluster is a mirror. Register at its source until vltava mirror promote"
                    .into(),
            ));
        }
        if !exists {
            return self.create(&broker).await.map(|()| None);
        }
        match configs.get(PROTECTION).map(|value| value.trim()) {
            Some(EXCLUSIVE) => return Ok(None),
            Some(OFF) => {
                return Ok(Some(format!("{topic} has {PROTECTION}={OFF}. Delete that config")));
            }
            _ => {}
        }
        let listing = &request(action::GROUPS, Position::default());
        let list = async |node| succeeded(self.call(&broker, node, listing).await?);
        let nodes: Vec<_> = image.brokers().alive().map(|other| other.id).collect();
        let responses = try_join_all(nodes.into_iter().map(list)).await?;
        if let Some(group) = responses.iter().flat_map(|response| &response.groups).next() {
            return Ok(Some(format!(
                "another registry is running in the group {group}. Stop it; if it uses another \
                 topic, set {PROTECTION}={EXCLUSIVE} on {topic}"
            )));
        }
        if foreign_ms.is_some_and(|at| at.abs_diff(self.now_ms()) < QUIET_MS) {
            let seconds = QUIET_MS / 1000;
            return Ok(Some(format!(
                "another program has written to {topic} within {seconds} s. Stop it, and retry"
            )));
        }
        self.configure(&broker, &[(PROTECTION, EXCLUSIVE), ("flush.messages", "1")])
            .await
            .map(|()| None)
    }
}

/// Why the controller has not carried out a command.
enum CommandError {
    /// As from Apache Kafka's controllers, during a takeover.
    UnknownConfig(String),
    Other(String),
}

impl SchemaLog for Log {
    fn is_read_only(&self) -> bool {
        let Ok(image) = self.broker().map(|broker| broker.image()) else { return false };
        let configs = image.configs().topic(&self.topic);
        self.is_mirrored(&image) || configs.get(PROTECTION).is_some_and(|value| value.trim() == OFF)
    }

    fn foreign_id_max(&self) -> i32 {
        let Ok(image) = self.broker().map(|broker| broker.image()) else { return 0 };
        let partition = image.topics().by_name(&self.topic).and_then(|topic| topic.partition(0));
        let has_copied_log = partition.is_some_and(|p| p.leader_epoch >= RESTORED_EPOCHS);
        let has_copied_records = image.next_producer_id() >= COPIED_PRODUCER_IDS;
        if has_copied_records && !has_copied_log { FOREIGN_IDS } else { 0 }
    }

    fn server(&self) -> Server {
        let cluster_id = self.broker().map(|broker| broker.cluster_id.to_string());
        Server {
            cluster_id: cluster_id.unwrap_or_default(),
            version: crate::version::VERSION,
            commit: crate::version::commit(),
        }
    }

    fn read(&self, from: Position) -> BoxFuture<'_, Result<Chunk, String>> {
        Box::pin(async move {
            let broker = self.broker()?;
            let topic_id = self.place(&broker).0;
            if topic_id == Uuid::ZERO {
                return Ok(Chunk { restarts: true, ..Chunk::default() });
            }
            if broker.image().topics().partition(topic_id, 1).is_some() {
                return Err(format!(
                    "{} has more than one partition: name another in vltava.registry.topic",
                    self.topic
                ));
            }
            let offset = if topic_id == from.topic_id { from.offset } else { -1 };
            let read = request(action::READ, Position { topic_id, offset, ..from });
            let SchemasResponse {
                leader_epoch, high_watermark, restarts, is_lagging, records, ..
            } = succeeded(self.call_leader(&broker, &read).await?)?;
            Ok(Chunk { topic_id, leader_epoch, restarts, records, high_watermark, is_lagging })
        })
    }

    fn wait(&self, from: Position) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Ok(broker) = self.broker() else { return };
            if from.topic_id == Uuid::ZERO {
                _ = tokio::time::timeout(IDLE_PAUSE, self.until_moved(&broker, Default::default()))
                    .await;
                return;
            }
            let configs = broker.image().configs().topic(&self.topic);
            if registry::address(&broker.settings).is_some()
                && ![PROTECTION, ORIGIN].iter().any(|key| configs.contains_key(*key))
                && let Err(why) = self.configure(&broker, &[(PROTECTION, SHARED)]).await
            {
                tracing::warn!(
                    topic = self.topic,
                    "Failed to protect the schema registry's topic: {why}"
                );
            }
            if self
                .call_leader(&broker, &request(action::WAIT, from))
                .await
                .and_then(succeeded)
                .is_err()
            {
                sleep(RETRY_PAUSE).await;
            }
        })
    }

    fn confirm_leader(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let caught_up = self.broker()?.catch_up(CONTROLLER_TIMEOUT_MS).await;
            caught_up.map_err(|f| format!("no controller confirms its leader ({f})"))
        })
    }

    fn claim(&self, foreign_ms: Option<i64>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let failed = |why| {
                Error::new(
                    Error::STORE,
                    format!("Failed to prepare the topic {}: {why}.", self.topic),
                )
            };
            let Some(why) = self.try_claim(foreign_ms).await.map_err(failed)? else {
                return Ok(());
            };
            tracing::warn!("The schema registry is read-only: {why}");
            Err(Error::new(
                Error::NOT_PERMITTED,
                format!("The schema registry is read-only: {why}."),
            ))
        })
    }

    fn append(&self, at: Position, records: Bytes) -> BoxFuture<'_, Result<Appended, Error>> {
        Box::pin(async move {
            let broker = self.broker().map_err(|why| Error::new(Error::STORE, why))?;
            let append = SchemasRequest { records, ..request(action::APPEND, at) };
            let response = match self.call_leader(&broker, &append).await {
                Ok(response) => response,
                Err(why) => return Ok(Appended::Unknown(why)),
            };
            Ok(match (response.error_code, succeeded(response)) {
                (_, Ok(_)) => Appended::Committed,
                (ErrorCode::OffsetOutOfRange, _) => Appended::Overtaken,
                (ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, _) => {
                    let why = format!(
                        "The change is too large: raise max.message.bytes of {}.",
                        self.topic
                    );
                    return Err(Error::new(Error::TOO_LARGE, why));
                }
                (ErrorCode::RequestTimedOut | ErrorCode::KafkaStorageError, Err(why)) => {
                    Appended::Unknown(why)
                }
                (_, Err(why)) => Appended::Failed(why),
            })
        })
    }

    fn is_claimed(&self) -> bool {
        let configs = self.broker().map(|broker| broker.image().configs().topic(&self.topic));
        configs.is_ok_and(|all| all.get(PROTECTION).is_some_and(|value| value.trim() == EXCLUSIVE))
    }

    fn lineage(&self) -> String {
        let Ok(broker) = self.broker() else { return String::new() };
        let image = broker.image();
        let partition = image.topics().by_name(&self.topic).and_then(|topic| topic.partition(0));
        let recoveries = History::of(&image).map_or(0, |history| history.generation);
        let restores = partition.map_or(0, |p| p.leader_epoch / RESTORED_EPOCHS);
        let unclean = partition.and_then(|p| p.unclean_epoch()).unwrap_or(0);
        format!("{}/{recoveries}/{restores}/{unclean}", broker.cluster_id)
    }

    fn copied_ms(&self) -> Option<i64> {
        self.copied_ms
    }

    fn now_ms(&self) -> i64 {
        self.broker().map_or(0, |broker| broker.clock.now().wall_ms)
    }

    fn quota(&self, user: &Principal) -> f64 {
        let client = (&user.name, &Arc::from(CLIENT_ID));
        let of = |broker: Arc<Broker>| rate_of(broker.image().quotas(), client, Limited::Produce);
        self.broker().ok().and_then(of).unwrap_or(f64::INFINITY)
    }

    fn charge(&self, user: &Principal, bytes: usize) -> Duration {
        let Ok(broker) = self.broker() else { return Duration::ZERO };
        let client = (&user.name, &Arc::from(CLIENT_ID));
        let now = broker.clock.now().mono;
        broker.quotas.record(broker.image().quotas(), client, Limited::Produce, bytes as f64, now)
    }
}
