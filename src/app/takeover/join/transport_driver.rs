//! Carries this broker's requests to the active controller, and its clients', to Apache Kafka's
//! controllers (`NodeToControllerChannelManager.java`, `ForwardingManager.java`). Uses `controller`, `net`.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    Lead, commands,
    line_driver::{Line, LineError},
};
use crate::{
    base::ErrorCode,
    controller::{
        ClientError, ClientRequest, ControllerTransport,
        command::{SubmitBody, SubmitCommand},
    },
    net::PeerConfig,
    pb::controller as pb,
    quorum::Address,
    wire::{ApiKey, Request, api::controllers as theirs},
};

/// Pause before retrying a controller.
const PAUSE: Duration = Duration::from_millis(20);
/// Connections that are kept for the next request.
const IDLE_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct KafkaTransport {
    pub(super) peer: PeerConfig,
    pub(super) lead: watch::Receiver<Lead>,
    pub(super) idle: Mutex<Vec<(Address, Line)>>,
}

/// Why there is no response yet.
enum Miss {
    /// The controller that was called does not lead, or is gone.
    Again(String),
    /// No controller of this release takes it.
    Never(String),
}

impl From<LineError> for Miss {
    fn from(e: LineError) -> Self {
        match e {
            LineError::Unserved(_) | LineError::Encode(..) => Self::Never(e.to_string()),
            _ => Self::Again(e.to_string()),
        }
    }
}

impl KafkaTransport {
    fn idle(&self) -> std::sync::MutexGuard<'_, Vec<(Address, Line)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn line(&self, at: &Address) -> Result<Line, LineError> {
        let kept = {
            let mut idle = self.idle();
            idle.retain(|(to, _)| to == at);
            idle.pop()
        };
        match kept {
            Some((_, line)) => Ok(line),
            None => Line::open(at, &self.peer).await,
        }
    }

    async fn call_once<R: Request>(
        &self,
        at: &Address,
        request: &R,
        error: fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, Miss> {
        let mut line = self.line(at).await?;
        let response = line.call(request).await?;
        if error(&response) == ErrorCode::NotController {
            return Err(Miss::Again(
                "the requested controller is not the active controller".to_owned(),
            ));
        }
        self.keep(at, line);
        Ok(response)
    }

    /// Keeps a connection for the next request.
    fn keep(&self, at: &Address, line: Line) {
        let mut idle = self.idle();
        if idle.len() < IDLE_MAX {
            idle.push((at.clone(), line));
        }
    }

    /// Calls the leader, retrying if it changes, until `deadline`. `error` is where a response says
    /// that another controller leads.
    async fn call<R: Request>(
        &self,
        request: &R,
        error: fn(&R::Response) -> ErrorCode,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        let mut last = "no Apache Kafka controller is active".to_owned();
        let mut lead = self.lead.clone();
        loop {
            let known = timeout_at(deadline, lead.wait_for(|l| *l != Lead::Unknown)).await;
            let Ok(Ok(Lead::At(at, _))) = known.map(|known| known.map(|l| l.clone())) else {
                return Err(ClientError::Timeout { last });
            };
            let response = tokio::select! {
                response = self.call_once(&at, request, error) => response,
                _ = lead.changed() => Err(Miss::Again("the active controller changed".to_owned())),
                () = sleep_until(deadline) => {
                    let last = "the controller is not responding".to_owned();
                    return Err(ClientError::Timeout { last });
                }
            };
            match response {
                Ok(response) => return Ok(response),
                Err(Miss::Never(why)) => return Err(ClientError::Incompatible(why)),
                Err(Miss::Again(why)) => last = why,
            }
            if Instant::now() >= deadline {
                return Err(ClientError::Timeout { last });
            }
            sleep_until(deadline.min(Instant::now() + PAUSE)).await;
        }
    }

    /// Offset of the last metadata record that is committed now; -1 if the leader does not say.
    async fn committed(&self) -> i64 {
        let Lead::At(at, _) = self.lead.borrow().clone() else { return -1 };
        let Ok(mut line) = self.line(&at).await else { return -1 };
        let Ok(Some(quorum)) = line.quorum().await else { return -1 };
        self.keep(&at, line);
        quorum.high_watermark - 1
    }

    async fn carry(
        &self,
        command: SubmitCommand,
        deadline: Instant,
    ) -> Result<SubmitBody, ClientError> {
        Ok(match command {
            SubmitCommand::RegisterBroker(r) => {
                let request = commands::registration(r);
                commands::registered(&self.call(&request, |r| r.error_code, deadline).await?)
            }
            SubmitCommand::AlterPartition(a) => {
                let requested = a.partitions.iter().map(|p| (p.topic_id.clone(), p.partition));
                let requested: Vec<_> = requested.collect();
                let request = commands::alteration(a);
                commands::altered(
                    &requested,
                    self.call(&request, |r| r.error_code, deadline).await?,
                )
            }
            SubmitCommand::AssignReplicasToDirs(a) => {
                let request = commands::assignment(a);
                commands::assigned(self.call(&request, |r| r.error_code, deadline).await?)
            }
            SubmitCommand::AllocateProducerIds(a) => {
                let request = theirs::AllocateProducerIdsRequest {
                    broker_id: a.broker_id,
                    broker_epoch: a.broker_epoch,
                };
                commands::allocated(&self.call(&request, |r| r.error_code, deadline).await?)
            }
            SubmitCommand::CreateTopics(c) => {
                let first = |r: &crate::wire::api::topics::CreateTopicsResponse| {
                    r.topics.first().map_or(ErrorCode::None, |t| t.error_code)
                };
                let request = commands::creation(c);
                commands::created(self.call(&request, first, deadline).await?)
            }
            _ if *self.lead.borrow() == Lead::Unknown => {
                let last = "no Apache Kafka controller is active".to_owned();
                return Err(ClientError::Timeout { last });
            }
            _ => {
                let why = "Apache Kafka's controllers accept this request only from clients";
                return Err(ClientError::Incompatible(why.to_owned()));
            }
        })
    }
}

impl ControllerTransport for KafkaTransport {
    fn is_open(&self) -> bool {
        *self.lead.borrow() != Lead::Ours
    }

    fn submit(
        &self,
        command: SubmitCommand,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<pb::SubmitReply, ClientError>> {
        Box::pin(async move {
            let shows = matches!(command, SubmitCommand::CreateTopics(_));
            let reply = Some(self.carry(command, Instant::now() + timeout).await?);
            let offset = if shows { self.committed().await } else { -1 };
            Ok(pb::SubmitReply { offset, reply, ..pb::SubmitReply::default() })
        })
    }

    fn heartbeat(
        &self,
        beat: pb::HeartbeatRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<pb::HeartbeatReply, ClientError>> {
        Box::pin(async move {
            let request = commands::heartbeat(&beat);
            let response = self.call(&request, |r| r.error_code, Instant::now() + timeout).await?;
            Ok(commands::heartbeat_reply(&response))
        })
    }

    fn hand_on(
        &self,
        request: ClientRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<(Bytes, i64), ClientError>> {
        Box::pin(async move {
            let unsaid = |e: crate::wire::EncodeError| ClientError::Incompatible(e.to_string());
            let principal = commands::principal(&request.principal, request.by_token);
            let envelope = theirs::EnvelopeRequest {
                request_data: request.frame,
                request_principal: Some(principal.map_err(unsaid)?),
                client_host_address: match request.host {
                    std::net::IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
                    std::net::IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
                },
            };
            let response = self.call(&envelope, |r| r.error_code, Instant::now() + timeout).await?;
            match response.response_data {
                Some(data) if response.error_code == ErrorCode::None => {
                    Ok((data, self.committed().await))
                }
                _ => {
                    let (api, code) = (ApiKey::Envelope, response.error_code);
                    Err(ClientError::Incompatible(LineError::Rejected(api, code).to_string()))
                }
            }
        })
    }
}
