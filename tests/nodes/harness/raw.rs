//! A connection for requests in the wire's own schemas, several of which may be under way.

use std::time::{Duration, Instant};

use vltava_app::{
    base::{ErrorCode, Uuid},
    net::{NetError, PeerClient, PeerConfig},
    wire::{
        api::{groups::Coordinator, topics::CreateTopicsRequest},
        frame::{decode_response, encode_request},
        message::Request,
    },
};

use super::{Node, WAIT_TIMEOUT, requests};

pub(crate) struct Raw(PeerClient);

impl Raw {
    pub(crate) async fn connect(node: &Node) -> Self {
        Self::dial(node.port, WAIT_TIMEOUT).await.unwrap()
    }

    /// To any port of this machine, with this request timeout.
    pub(crate) async fn dial(port: u16, request_timeout: Duration) -> Result<Self, NetError> {
        Self::enter("127.0.0.1", port, &PeerConfig { request_timeout, ..PeerConfig::new() }).await
    }

    /// Comes in as `config` says.
    pub(crate) async fn enter(
        host: &str,
        port: u16,
        config: &PeerConfig,
    ) -> Result<Self, NetError> {
        Ok(Self(PeerClient::connect(host, port, config).await?))
    }

    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.0.send(encode_request(1, Some("test"), request, version).unwrap()).await.unwrap();
    }

    pub(crate) async fn receive<R: Request>(
        &mut self,
        version: i16,
    ) -> Result<R::Response, NetError> {
        let response = self.0.receive().await?;
        Ok(decode_response(&response, version).unwrap().1)
    }

    pub(crate) async fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.try_call(request, version).await.unwrap()
    }

    /// The response, if one comes.
    pub(crate) async fn try_call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, NetError> {
        let response =
            self.0.call(encode_request(1, Some("test"), request, version).unwrap()).await?;
        Ok(decode_response(&response, version).unwrap().1)
    }

    /// Makes a topic; its id.
    pub(crate) async fn make(&mut self, topic: &CreateTopicsRequest) -> Uuid {
        let made = self.call(topic, 7).await.topics.remove(0);
        assert_eq!(made.error_code, ErrorCode::None, "{made:?}");
        made.topic_id
    }

    /// The coordinator of a group (0), a transaction (1) or a share partition (2), as soon as there is
    /// one. The first request creates the topic that stores them.
    pub(crate) async fn coordinator(&mut self, key_type: i8, key: &str) -> Coordinator {
        let start = Instant::now();
        loop {
            let found = self.call(&requests::find(key_type, key), 6).await.coordinators.remove(0);
            if found.error_code == ErrorCode::None {
                return found;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{found:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
