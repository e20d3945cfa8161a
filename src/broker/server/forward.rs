//! Commands to the active controller, and the way back: the reply, or the one error of all.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{
    base::{
        ErrorCode, NodeId, Uuid,
        limits::{COMMAND_BYTES_MAX, COMMAND_ENTRIES_MAX},
    },
    config::{Layers, ServerConfig},
    controller::{ClientError, ClientRequest},
    metadata::Image,
    pb::controller::{SubmitReply, submit_reply::Reply, submit_request::Command},
    server::{
        api::Row,
        context::{Admin, Broker, Caller, NodeAddress, Role},
        issuers::Issuers,
    },
    wire::{
        ApiKey, Chunk, Message as _, Reader,
        api::configs::{AlterConfigsRequest, IncrementalAlterConfigsRequest},
        frame,
    },
};

/// How long a response waits at most for this broker's own image to show what the command did.
const PUBLISH_WAIT: Duration = Duration::from_secs(2);
/// What the request id adds to a command: tag, length and 16 bytes.
const REQUEST_ID_BYTES: usize = 19;

/// Why a command as a whole was not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Kafka's code.
    pub(crate) code: ErrorCode,
    /// The message for the user, if it adds to the error code.
    pub(crate) message: Option<String>,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.message.as_deref().unwrap_or_else(|| self.code.name()))
    }
}

impl Failure {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }

    /// The failure in `done`; a reply of the wrong kind is one too.
    pub(crate) fn of(done: Result<Reply, Self>) -> Self {
        match done {
            Err(failure) => failure,
            Ok(_) => Self::new(
                ErrorCode::UnknownServerError,
                "The controller's response does not match the request.",
            ),
        }
    }
}

/// The code of that number in a command's reply.
pub(crate) fn code(number: i32) -> ErrorCode {
    i16::try_from(number).map_or(ErrorCode::UnknownServerError, ErrorCode::from_code)
}

/// The id in `bytes`; zero if they are not 16.
pub(crate) fn uuid(bytes: &[u8]) -> Uuid {
    bytes.try_into().map(Uuid).unwrap_or_default()
}

/// What a whole reply comes to: the offset that it rests on and its body, or the failure.
///
/// # Errors
/// What the controller says of the whole command.
pub(crate) fn settled(reply: SubmitReply) -> Result<(i64, Reply), Failure> {
    let SubmitReply { error, error_message, offset, reply, .. } = reply;
    if error != 0 {
        return Err(Failure { code: code(error), message: error_message });
    }
    let empty =
        || Failure::new(ErrorCode::UnknownServerError, "The controller's response was empty.");
    reply.map(|body| (offset, body)).ok_or_else(empty)
}

/// The time that a request leaves for its command.
pub(crate) fn limit(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0).max(100))
}

/// Rejects a command that would occupy the controller for seconds, or that gRPC cannot carry and
/// would be retried until its timeout. The message is short, because each entry gets a copy.
///
/// # Errors
/// POLICY_VIOLATION, which Kafka returns above 10,000 metadata records.
pub(crate) fn check_size(command: &Command) -> Result<(), Failure> {
    let entries = match command {
        Command::CreateTopics(c) => c.topics.len(),
        Command::DeleteTopics(c) => c.topic_ids.len(),
        Command::CreatePartitions(c) => c.topics.len(),
        Command::AlterConfigs(c) => c.resources.len(),
        Command::IncrementalAlterConfigs(c) => c.resources.len(),
        Command::AlterClientQuotas(c) => c.entries.len(),
        Command::AlterScramCredentials(c) => c.deletions.len() + c.upsertions.len(),
        Command::CreateAcls(c) => c.acls.len(),
        Command::DeleteAcls(c) => c.filters.len(),
        // An election or a reassignment may name every partition of the cluster.
        _ => 0,
    };
    if entries <= COMMAND_ENTRIES_MAX
        && command.encoded_len() + REQUEST_ID_BYTES <= COMMAND_BYTES_MAX
    {
        return Ok(());
    }
    Err(Failure::new(
        ErrorCode::PolicyViolation,
        "Over 100,000 changes or 32 MiB: split the request.",
    ))
}

/// Why a command has no reply, as a client error.
fn error_code_for(e: &ClientError) -> ErrorCode {
    match e {
        ClientError::Timeout { .. } => ErrorCode::RequestTimedOut,
        // The controller does not know the command.
        ClientError::Incompatible(_) => ErrorCode::UnsupportedVersion,
    }
}

impl Broker {
    /// Has the active controller carry out `command`, and waits until this broker's image shows
    /// what it did, so that the client's next request is served from it.
    ///
    /// # Errors
    /// `RequestTimedOut` after `timeout_ms`, `UnsupportedVersion` if the controller does not know the
    /// command, or what the controller says of the whole command.
    pub async fn submit(&self, command: Command, timeout_ms: i32) -> Result<Reply, Failure> {
        check_size(&command)?;
        let reply = self
            .controller
            .submit(command, limit(timeout_ms))
            .await
            .map_err(|e| Failure::new(error_code_for(&e), e.to_string()))?;
        let (offset, reply) = settled(reply)?;
        self.published_past(offset).await;
        Ok(reply)
    }

    async fn published_past(&self, offset: i64) {
        let mut published = Arc::clone(&self.published).subscribe();
        let reached = published.wait_for(|p| *p >= offset);
        // Later is no error: the image comes when it comes.
        let _ = tokio::time::timeout(PUBLISH_WAIT, reached).await;
    }
}

/// How long Apache Kafka's controllers may take for a client's request.
const HAND_ON: Duration = Duration::from_secs(30);

/// `ConfigResource.Type.BROKER_LOGGER`: what each node decides itself.
const BROKER_LOGGER: i8 = 8;

/// Which requests of an API a broker forwards to Apache Kafka's controllers
/// (`KafkaApis.forwardToController`).
#[derive(Debug, Clone, Copy)]
pub(super) enum Forward {
    Never,
    Always,
    /// Config changes, except those of this node's log levels.
    UnlessLoggers,
}

fn is_for_controllers(row: &Row, version: i16, request: &Bytes) -> bool {
    let mut r = Reader::new(request);
    if frame::decode_request_header(&mut r).is_err() {
        return false;
    }
    match (row.forward, row.key) {
        (Forward::Never, _) => false,
        (Forward::Always, _) => true,
        (Forward::UnlessLoggers, ApiKey::AlterConfigs) => {
            AlterConfigsRequest::decode(&mut r, version)
                .is_ok_and(|q| q.resources.iter().all(|r| r.resource_type != BROKER_LOGGER))
        }
        (Forward::UnlessLoggers, _) => IncrementalAlterConfigsRequest::decode(&mut r, version)
            .is_ok_and(|q| q.resources.iter().all(|r| r.resource_type != BROKER_LOGGER)),
    }
}

impl Broker {
    /// Hands a client's request on, where controllers of Apache Kafka decide and it is for them; `None` if
    /// it is to be served here. What comes is the response frame, or `None` if they gave none.
    pub(crate) fn hand_on(
        self: &Arc<Self>,
        row: &Row,
        caller: &Caller,
        host: IpAddr,
        request: &Bytes,
    ) -> Option<BoxFuture<'static, Option<Chunk>>> {
        let transport = Arc::clone(self.controller.transport()?);
        if !is_for_controllers(row, caller.version, request) {
            return None;
        }
        let (broker, key) = (Arc::clone(self), row.key);
        let (frame, principal) = (request.clone(), caller.principal.clone());
        let request = ClientRequest { frame, principal, by_token: caller.by_token, host };
        Some(Box::pin(async move {
            let (response, offset) = match transport.hand_on(request, HAND_ON).await {
                Ok(outcome) => outcome,
                Err(e) => {
                    tracing::info!(
                        api = %key,
                        "Failed to forward a request to the controller: {e}"
                    );
                    return None;
                }
            };
            broker.published_past(offset).await;
            let length = i32::try_from(response.len()).ok()?;
            Some(Chunk::Bytes([&length.to_be_bytes()[..], &response].concat().into()))
        }))
    }
}

impl Admin for Broker {
    fn role(&self) -> Role {
        Role::Broker
    }

    fn node_id(&self) -> NodeId {
        self.node_id
    }

    fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    fn settings(&self) -> &ServerConfig {
        &self.settings
    }

    fn image(&self) -> Arc<Image> {
        Self::image(self)
    }

    fn now_ms(&self) -> i64 {
        self.clock.now().wall_ms
    }

    fn issuers(&self) -> &Issuers {
        &self.issuers
    }

    fn check_certificates(&self, layers: &Layers) -> Result<(), String> {
        let now = u64::try_from(self.clock.now().wall_ms / 1000).unwrap_or(0);
        self.certificates.check(layers, now)
    }

    fn nodes(&self, listener: &str) -> Vec<NodeAddress> {
        let image = Self::image(self);
        let reached = image.brokers().iter().filter_map(|b| {
            let at = b.endpoint(listener)?;
            Some(NodeAddress {
                id: b.id,
                host: at.host.to_string(),
                port: i32::from(at.port),
                rack: b.rack.as_deref().map(str::to_owned),
                fenced: b.fenced,
            })
        });
        reached.collect()
    }

    /// Any broker that is alive: with KRaft, brokers forward what is for the controller.
    fn controller_for_clients(&self) -> i32 {
        let image = Self::image(self);
        let alive: Vec<NodeId> = image.brokers().alive().map(|b| b.id).collect();
        let count = u64::try_from(alive.len()).unwrap_or(0);
        let pick = self.entropy.u64().checked_rem(count).and_then(|i| usize::try_from(i).ok());
        pick.and_then(|i| alive.get(i)).map_or(-1, |id| id.0)
    }

    fn quorum_epoch(&self) -> i32 {
        self.controller.source().leadership().borrow().epoch
    }

    fn refused_changes(&self, count: usize) {
        self.config_rejections.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn submit(&self, command: Command, timeout_ms: i32) -> BoxFuture<'_, Result<Reply, Failure>> {
        Box::pin(Self::submit(self, command, timeout_ms))
    }
}
