//! A connection to one controller, over Kafka's protocol, and the versions that it speaks. Uses `net`,
//! `wire`.

use crate::{
    base::ErrorCode,
    net::{NetError, PeerClient, PeerConfig},
    quorum::Address,
    wire::{
        ApiKey, DecodeError, EncodeError, Request,
        api::{
            metadata::DescribeClusterRequest,
            quorum::{
                DescribeQuorumRequest, QuorumPartition, QuorumPartitionRequest, QuorumTopicRequest,
            },
            versions::{ApiVersion, ApiVersionsRequest},
        },
        frame,
    },
};

/// The version in which every controller is queried for those that it speaks.
const FIRST_VERSION: i16 = 3;
/// What a broker calls itself.
const CLIENT_ID: &str = "vltava";
/// What DescribeCluster calls the controllers (KIP-919).
const CONTROLLERS: i8 = 2;
/// The topic that is the metadata log.
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";

/// Why a controller gave no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("cannot decode its {0} response: {1}")]
    Decode(ApiKey, DecodeError),
    #[error("cannot encode the {0} request: {1}")]
    Encode(ApiKey, EncodeError),
    #[error("no common version of {0}")]
    Unserved(ApiKey),
    #[error("it rejected {0}: {1}")]
    Rejected(ApiKey, ErrorCode),
}

/// An open connection.
#[derive(Debug)]
pub(super) struct Line {
    peer: PeerClient,
    versions: Vec<ApiVersion>,
    correlation_id: i32,
}

impl Line {
    pub(super) async fn open(at: &Address, config: &PeerConfig) -> Result<Self, LineError> {
        let peer = PeerClient::connect(&at.host, at.port, config).await?;
        let mut line = Self { peer, versions: Vec::new(), correlation_id: 0 };
        let request = ApiVersionsRequest {
            client_software_name: CLIENT_ID.to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..ApiVersionsRequest::default()
        };
        let response = line.call_in(&request, FIRST_VERSION).await?;
        if response.error_code != ErrorCode::None {
            return Err(LineError::Rejected(ApiKey::ApiVersions, response.error_code));
        }
        line.versions = response.api_keys;
        Ok(line)
    }

    /// The newest version of `api` that both sides know.
    pub(super) fn version(&self, api: ApiKey) -> Option<i16> {
        let theirs = self.versions.iter().find(|v| v.api_key == api.code())?;
        let newest = theirs.max_version.min(api.max_version());
        (newest >= theirs.min_version.max(api.min_version())).then_some(newest)
    }

    /// Whether a Vltava controller responds here: it takes no registration over Kafka's protocol.
    pub(super) fn is_ours(&self) -> bool {
        let serves = |api: ApiKey| self.versions.iter().any(|v| v.api_key == api.code());
        serves(ApiKey::DescribeQuorum)
            && !serves(ApiKey::BrokerRegistration)
            && !serves(ApiKey::Produce)
    }

    pub(super) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, LineError> {
        let version = self.version(R::KEY).ok_or(LineError::Unserved(R::KEY))?;
        self.call_in(request, version).await
    }

    async fn call_in<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, LineError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let encoded = frame::encode_request(self.correlation_id, Some(CLIENT_ID), request, version);
        let encoded = encoded.map_err(|e| LineError::Encode(R::KEY, e))?;
        let response = self.peer.call(encoded).await?;
        let (_, response) =
            frame::decode_response(&response, version).map_err(|e| LineError::Decode(R::KEY, e))?;
        Ok(response)
    }

    /// Where the controllers listen that this one knows.
    pub(super) async fn controllers(&mut self) -> Result<Vec<Address>, LineError> {
        let request = DescribeClusterRequest {
            endpoint_type: CONTROLLERS,
            ..DescribeClusterRequest::default()
        };
        let response = self.call(&request).await?;
        let known = response.brokers.into_iter();
        Ok(known
            .filter_map(|node| Some(Address { host: node.host, port: node.port.try_into().ok()? }))
            .collect())
    }

    /// The quorum as its leader sees it; `None` if this controller does not lead.
    pub(super) async fn quorum(&mut self) -> Result<Option<QuorumPartition>, LineError> {
        let topic = QuorumTopicRequest {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![QuorumPartitionRequest { partition_index: 0 }],
        };
        let mut response = self.call(&DescribeQuorumRequest { topics: vec![topic] }).await?;
        if response.error_code != ErrorCode::None {
            return Err(LineError::Rejected(ApiKey::DescribeQuorum, response.error_code));
        }
        let reported = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
        Ok(reported.filter(|p| p.error_code == ErrorCode::None))
    }
}
