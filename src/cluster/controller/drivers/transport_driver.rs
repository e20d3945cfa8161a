//! Another way to the controllers than ours: while a cluster of Apache Kafka is taken over broker by broker,
//! its controllers decide. Uses `base`, `pb`.

use std::{fmt, net::IpAddr, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;

use super::client_driver::ClientError;
use crate::{base::Principal, controller::command::SubmitCommand, pb::controller as pb};

/// A request of a client that is for the controller.
#[derive(Debug, Clone)]
pub struct ClientRequest {
    /// It, with its header and without its length.
    pub frame: Bytes,
    /// Who sent it.
    pub principal: Principal,
    /// Whether a delegation token let them in.
    pub by_token: bool,
    /// From where.
    pub host: IpAddr,
}

/// Calls controllers that are not ours.
pub trait ControllerTransport: Send + Sync + fmt::Debug {
    /// Whether they decide still. If not, ours are called.
    fn is_open(&self) -> bool;

    /// Has them carry out `command`.
    ///
    /// # Errors
    /// See [`ClientError`].
    fn submit(
        &self,
        command: SubmitCommand,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<pb::SubmitReply, ClientError>>;

    /// Says that this broker lives.
    ///
    /// # Errors
    /// See [`ClientError`].
    fn heartbeat(
        &self,
        beat: pb::HeartbeatRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<pb::HeartbeatReply, ClientError>>;

    /// Hands a client's request on. The reply with its header, and the offset of the last metadata
    /// record that was committed by then; -1 if it is not known.
    ///
    /// # Errors
    /// See [`ClientError`].
    fn hand_on(
        &self,
        request: ClientRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<(Bytes, i64), ClientError>>;
}
