//! One connection to a node, and the versions that it serves. Uses `wire`, `net`.

use std::sync::Arc;

use tokio::time::Instant;

use super::{
    Address, ClientError,
    sensors::{self, Metrics},
    settings::Common,
};
use crate::{
    net::{PeerClient, PeerConfig},
    wire::{
        Chunk, Request,
        api::versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse},
        frame::{self, ApiKey},
    },
};

/// What the tools are known by to the server (KIP-511).
const SOFTWARE: &str = "vltava";

/// After an error it is of no further use.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: Address,
    metrics: Metrics,
    peer: PeerClient,
    versions: Vec<ApiVersion>,
    client_id: Arc<str>,
    correlation_id: i32,
}

impl Connection {
    /// Connects, and queries the node's API versions.
    ///
    /// # Errors
    /// `Network`, `Rejected`.
    pub(super) async fn open(to: &Address, common: &Common) -> Result<Self, ClientError> {
        let config = PeerConfig {
            connect_timeout: common.request_timeout.min(PeerConfig::default().connect_timeout),
            request_timeout: common.request_timeout,
            receive_buffer_bytes: common.receive_buffer_bytes,
            credentials: common.credentials.clone(),
            ..PeerConfig::default()
        };
        let peer = PeerClient::connect(&to.0, to.1, &config).await?;
        let client_id = common.client_id.as_str().into();
        let (address, metrics) = (to.clone(), common.metrics.clone());
        metrics.record(sensors::CONNECTIONS, 1.0);
        let mut open =
            Self { address, metrics, peer, versions: Vec::new(), client_id, correlation_id: 0 };
        let request = ApiVersionsRequest {
            client_software_name: SOFTWARE.to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..Default::default()
        };
        let response: ApiVersionsResponse = open.call_in(&request, 3).await?;
        ClientError::check(response.error_code, None)?;
        open.versions = response.api_keys;
        Ok(open)
    }

    /// The newest version of an API up to `max` that both sides know.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(super) fn version(&self, key: ApiKey, max: i16) -> Result<i16, ClientError> {
        let theirs = self.versions.iter().find(|v| v.api_key == key.code());
        let theirs = theirs.ok_or(ClientError::Unsupported(key))?;
        let version = theirs.max_version.min(key.max_version()).min(max);
        let known = version >= theirs.min_version.max(key.min_version());
        if known { Ok(version) } else { Err(ClientError::Unsupported(key)) }
    }

    /// Sends a request, and awaits the response.
    ///
    /// # Errors
    /// `Network`, `Unsupported`. Errors in the response are the caller's.
    pub(super) async fn call<R: Request>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.call_up_to(request, i16::MAX).await
    }

    /// As [`Self::call`], in version `max` at most.
    ///
    /// # Errors
    /// As there.
    pub(super) async fn call_up_to<R: Request>(
        &mut self,
        request: &R,
        max: i16,
    ) -> Result<R::Response, ClientError> {
        self.call_in(request, self.version(R::KEY, max)?).await
    }

    async fn call_in<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let frame = self.frame(request, version)?;
        let begun = Instant::now();
        let reply = self.peer.call(frame).await?;
        self.metrics.record_response(R::KEY, reply.len() + size_of::<i32>(), begun.elapsed());
        let decoded = frame::decode_response::<R::Response>(&reply, version);
        let (_, response) = decoded.map_err(|e| self.garbled(R::KEY, &e))?;
        Ok(response)
    }

    /// Sends a request that has no response. Nothing else may be sent on this connection.
    ///
    /// # Errors
    /// `Network`, `Unsupported`.
    pub(super) async fn send_one_way<R: Request>(
        &mut self,
        request: &R,
        max: i16,
    ) -> Result<(), ClientError> {
        let frame = self.frame(request, self.version(R::KEY, max)?)?;
        Ok(self.peer.send(frame).await?)
    }

    fn frame<R: Request>(&mut self, request: &R, version: i16) -> Result<Vec<Chunk>, ClientError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame =
            frame::encode_request(self.correlation_id, Some(&self.client_id), request, version);
        let frame = frame.map_err(|e| ClientError::Usage(format!("{}: {e}", R::KEY)))?;
        self.metrics.record_request(frame.iter().map(Chunk::len).sum());
        Ok(frame)
    }

    fn garbled(&self, key: ApiKey, why: &dyn std::fmt::Display) -> ClientError {
        ClientError::Network(format!(
            "{} sent an invalid {key} response: {why}",
            self.peer.address()
        ))
    }
}
