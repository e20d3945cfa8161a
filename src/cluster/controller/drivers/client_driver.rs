//! The way from a broker to the active controller: finds it, submits commands, tries again where
//! it moved. Uses `base`, `metadata`, `pb`, `quorum`.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use tokio::{sync::watch, time::Instant};
use tonic::{Code, Status, service::interceptor::InterceptedService, transport::Channel};

use super::transport_driver::ControllerTransport;
use crate::{
    base::{ErrorCode, NodeId, limits::COMMAND_BYTES_MAX},
    controller::command::SubmitCommand,
    pb::controller::{self as pb, controller_client},
    quorum::{Caller, Leadership, MetadataSource, QuorumTimeouts, Voter, channel_to},
};

/// Why a command has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// No controller responded in time. Whether the command was carried out is unknown.
    #[error("no controller responded in time: {last}")]
    Timeout {
        /// What went wrong last.
        last: String,
    },
    /// The controller does not know the command, or its reply is invalid: versions differ.
    #[error("the controller is incompatible with this node: {0}")]
    Incompatible(String),
}

/// Submits commands to whoever is the active controller. Clones share it.
#[derive(Debug, Clone)]
pub struct ControllerClient {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    source: Arc<dyn MetadataSource>,
    timeouts: QuorumTimeouts,
    /// Where each controller was, and the way there.
    channels: Mutex<BTreeMap<NodeId, (Voter, Channel)>>,
    /// The controllers to call instead, for as long as they decide.
    transport: Option<Arc<dyn ControllerTransport>>,
}

/// Which controller to call next.
#[derive(Debug, Default)]
pub(super) struct Search {
    attempts: usize,
    hint: Option<NodeId>,
    /// Who was called last, and whether it was silent: somebody else may know better.
    last: Option<NodeId>,
    avoid: Option<NodeId>,
}

impl Search {
    /// The controller that was called named `leader` instead.
    pub(super) fn moved(&mut self, leader: Option<i32>) {
        self.hint = leader.map(NodeId);
    }

    /// The controller that was called did not respond.
    pub(super) fn silent(&mut self) {
        self.hint = None;
        self.avoid = self.last;
    }
}

pub(super) type Client = controller_client::ControllerClient<InterceptedService<Channel, Caller>>;
pub(super) type Replies<T> = tonic::Streaming<T>;

/// Waits until a node other than `target` is known to lead.
pub(super) async fn moved_from(
    target: NodeId,
    leadership: &mut watch::Receiver<Leadership>,
) -> NodeId {
    loop {
        if leadership.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        if let Some(leader) = leadership.borrow_and_update().leader.filter(|id| *id != target) {
            return leader;
        }
    }
}

impl ControllerClient {
    /// A client that learns from `source` who leads.
    #[must_use]
    pub fn new(source: Arc<dyn MetadataSource>, timeouts: QuorumTimeouts) -> Self {
        Self::with_transport(None, source, timeouts)
    }

    /// The same; while `transport` is open, commands go to it.
    #[must_use]
    pub fn with_transport(
        transport: Option<Arc<dyn ControllerTransport>>,
        source: Arc<dyn MetadataSource>,
        timeouts: QuorumTimeouts,
    ) -> Self {
        let channels = Mutex::default();
        Self { shared: Arc::new(Shared { source, timeouts, channels, transport }) }
    }

    /// The way to controllers that are not ours, while they decide.
    #[must_use]
    pub fn transport(&self) -> Option<&Arc<dyn ControllerTransport>> {
        self.shared.transport.as_ref().filter(|transport| transport.is_open())
    }

    /// Where metadata comes from.
    #[must_use]
    pub fn source(&self) -> &Arc<dyn MetadataSource> {
        &self.shared.source
    }

    /// Submits a command and waits at most `timeout` for its reply. Tries again as long as
    /// nobody leads, the leader moved or cannot be reached. A retry gets the result of the first
    /// execution (`controller/retries`).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn submit(
        &self,
        command: SubmitCommand,
        timeout: Duration,
    ) -> Result<pb::SubmitReply, ClientError> {
        let deadline = Instant::now() + timeout;
        if let Some(transport) = self.transport() {
            let response = transport.submit(command.clone(), timeout).await;
            if response.is_ok() || transport.is_open() {
                return response;
            }
        }
        let request_id = Bytes::copy_from_slice(&rand::random::<u128>().to_be_bytes());
        let mut search = Search::default();
        let mut last = "no controller is known".to_owned();
        loop {
            let Some((target, mut client)) = self.next_client(&mut search, deadline).await else {
                return Err(ClientError::Timeout { last });
            };
            let mut leadership = self.shared.source.leadership();
            leadership.mark_unchanged();
            let request = pb::SubmitRequest {
                command: Some(command.clone()),
                request_id: request_id.clone(),
            };
            let response = tokio::select! {
                response = tokio::time::timeout_at(deadline, client.submit(request)) => response,
                // The target may be frozen or cut off: it no longer responds.
                leader = moved_from(target, &mut leadership) => {
                    "another controller took over".clone_into(&mut last);
                    search.moved(Some(leader.0));
                    continue;
                }
            };
            match response {
                Err(_) => {
                    return Err(ClientError::Timeout {
                        last: "the controller does not respond".into(),
                    });
                }
                Ok(Ok(reply)) => {
                    let reply = reply.into_inner();
                    if reply.error != i32::from(ErrorCode::NotController.code()) {
                        return Ok(reply);
                    }
                    "the contacted controller is not the active controller".clone_into(&mut last);
                    search.moved(reply.leader);
                }
                Ok(Err(status)) => {
                    last = retry(&status)?;
                    search.silent();
                }
            }
            self.pause(deadline).await;
        }
    }

    /// The controller to call, and how: the one that was named by the last reply, the one that the
    /// quorum is known to follow, or each in turn. Waits for a leader to be known, but not long.
    pub(super) async fn next_client(
        &self,
        search: &mut Search,
        deadline: Instant,
    ) -> Option<(NodeId, Client)> {
        if Instant::now() >= deadline {
            return None;
        }
        let shared = &self.shared;
        let mut leadership = shared.source.leadership();
        let known = leadership.wait_for(|l| l.leader.is_some());
        let known = match search.hint.take() {
            Some(hint) => Some(hint),
            None => {
                let timeout = shared.timeouts.election.min(deadline - Instant::now());
                let known = tokio::time::timeout(timeout, known).await;
                known.ok().and_then(Result::ok).and_then(|l| l.leader)
            }
        };
        let voters = shared.source.voters();
        let avoid = search.avoid.take();
        let leader = voters.iter().find(|v| Some(v.id) == known && known != avoid);
        let voter = leader.or_else(|| voters.get(search.attempts % voters.len().max(1)))?;
        search.attempts += 1;
        search.last = Some(voter.id);
        Some((voter.id, self.client(voter)?))
    }

    /// `error` with the controllers' addresses, for the node's log: clients may not see those.
    pub(super) fn explain(&self, error: &ClientError) -> String {
        let ClientError::Timeout { .. } = error else { return error.to_string() };
        let addresses: Vec<_> = self.shared.source.voters().iter().map(Voter::authority).collect();
        format!("{error}. Check that this node can resolve and reach {}", addresses.join(", "))
    }

    /// Whether so many controllers are gone, for certain, that the rest cannot elect an active one.
    pub(super) async fn quorum_is_gone(&self) -> bool {
        let source = &self.shared.source;
        source.caller().majority_gone(&source.voters()).await
    }

    fn client(&self, voter: &Voter) -> Option<Client> {
        let caller = self.shared.source.caller();
        let mut channels = self.shared.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = match channels.get(&voter.id) {
            Some((at, channel)) if at == voter => channel.clone(),
            _ => {
                let channel = channel_to(voter, &self.shared.timeouts, &caller)?;
                channels.insert(voter.id, (voter.clone(), channel.clone()));
                channel
            }
        };
        Some(
            Client::new(InterceptedService::new(channel, caller))
                .max_decoding_message_size(COMMAND_BYTES_MAX)
                .max_encoding_message_size(COMMAND_BYTES_MAX),
        )
    }

    pub(super) async fn pause(&self, deadline: Instant) {
        let until = (Instant::now() + self.shared.timeouts.retry_backoff).min(deadline);
        tokio::time::sleep_until(until).await;
    }
}

/// What went wrong, if trying again can help.
fn retry(status: &Status) -> Result<String, ClientError> {
    match status.code() {
        Code::Unimplemented | Code::InvalidArgument | Code::OutOfRange => {
            Err(ClientError::Incompatible(status.to_string()))
        }
        _ => Ok(crate::quorum::status_text(status)),
    }
}
