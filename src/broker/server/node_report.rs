//! The checks of `vltava doctor` that a client cannot make: what ACLs hide from it, the state of the
//! CRLs, and whether this broker can still connect to the other nodes.
//!
//! Each probe opens a new connection. Those that exist outlive a deleted user or an expired
//! certificate, so a cluster can work until its next restart with credentials that nobody accepts.

use std::{io::ErrorKind, time::Duration};

use futures::future::{join_all, join3};

use super::{
    context::{Broker, Caller},
    hanging,
};
use crate::{
    base::{ErrorCode, NodeId},
    config::oauth,
    metadata::{
        BrokerRegistration, Image,
        features::{RECORDS_VERSION, RELEASE_PREFIX},
    },
    net::{
        NetError, PeerClient, PeerConfig, resolver,
        steps::{Step, Steps},
    },
    quorum::{self, Voter},
    wire::{
        Request,
        api::versions::ApiVersionsRequest,
        frame::{decode_response, encode_request},
        schemas::SchemasRequest,
        scrub::{HangingTransaction, NodeReport, PeerReport},
    },
};

/// For one exchange with a peer, with the connection and the authentication.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a peer gave no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("{0}")]
    Rejected(String),
    #[error("their user lacks ClusterAction on the cluster")]
    Denied,
    #[error("{0}")]
    Failed(String),
    #[error("no response within {} s", PEER_TIMEOUT.as_secs())]
    Silent,
    #[error("no response within {seconds} s: {0}", seconds = PEER_TIMEOUT.as_secs())]
    Slow(Step),
}

impl PeerError {
    fn late(host: &str, step: Option<Step>) -> Self {
        match step {
            Some(step) => Self::Slow(step),
            None => resolver::explain_timeout(host).map_or(Self::Silent, Self::Failed),
        }
    }
}

impl From<NetError> for PeerError {
    fn from(error: NetError) -> Self {
        match error.authentication() {
            Some(_) => Self::Rejected(error.to_string()),
            None => Self::Failed(error.to_string()),
        }
    }
}

pub(super) async fn compile(broker: &Broker, caller: &Caller) -> NodeReport {
    let image = broker.image();
    let source = broker.controller.source();
    // Apache Kafka's controllers do not speak the protocol of ours.
    let has_own_quorum = broker.controller.transport().is_none();
    let voters = source.voters();
    let voters = voters.iter().filter(|voter| has_own_quorum && voter.id.0 >= 0);

    let brokers: Vec<_> = image.brokers().alive().map(|peer| probe_broker(broker, peer)).collect();
    let voters: Vec<_> = voters.map(|voter| probe_controller(broker, &image, voter)).collect();
    let (mut peers, controllers, search) =
        join3(join_all(brokers), join_all(voters), hanging::search_all(broker)).await;
    peers.extend(controllers);

    let mut report = NodeReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        has_authorizer: !broker.settings.security.authorizer_class.is_empty(),
        acls: i64::try_from(image.acls().len()).unwrap_or(i64::MAX),
        peers,
        hanging: search.found,
        hanging_unknown: search.unknown,
        token_warnings: oauth::warnings(&broker.settings),
        paused_moves: broker.scrubber.paused_moves(|topic| caller.can_see_topic(topic)),
        slow_sync_ms: quorum::slow_sync_time()
            .map_or(0, |took| i64::try_from(took.as_millis()).unwrap_or(i64::MAX)),
        ..NodeReport::default()
    };

    let now_s = u64::try_from(broker.clock.now().wall_ms / 1000).unwrap_or(0);
    for (listener, crls) in broker.certificates.crl_health() {
        if crls.next_update.is_some_and(|at| at < now_s) {
            report.expired_crls.push(listener.to_owned());
        }
        if crls.has_reload_failed {
            report.unloaded_crls.push(listener.to_owned());
        }
    }
    hide_topics(&mut report, &image, caller);
    report
}

/// Replaces what `caller` may not describe by counts.
pub(super) fn hide_topics(report: &mut NodeReport, image: &Image, caller: &Caller) {
    for txn in report.hanging.iter_mut().filter(|txn| !caller.can_see_topic(&txn.topic)) {
        *txn = HangingTransaction::default();
    }

    for topic in image.topics().iter().filter(|topic| !caller.can_see_topic(&topic.name)) {
        report.hidden_topics += 1;
        for (_, partition) in topic.iter() {
            let is_degraded =
                partition.leader.is_none() || partition.isr.len() < partition.replicas.len();
            report.hidden_degraded_partitions += i64::from(is_degraded);
        }
    }
}

/// Sends version 0 of `request` over a new connection to the inter-broker listener of `peer`.
pub(super) async fn call<R: Request>(
    broker: &Broker,
    peer: &BrokerRegistration,
    request: &R,
) -> Result<R::Response, PeerError> {
    let listener = &broker.settings.inter_broker_listener;
    let Some(at) = peer.endpoint(listener) else {
        return Err(PeerError::Failed(format!("it advertises no listener {listener}")));
    };
    let frame = encode_request(0, Some("self-test"), request, 0);
    let frame = frame.map_err(|e| PeerError::Failed(e.to_string()))?;

    let config = PeerConfig { credentials: broker.credentials.clone(), ..PeerConfig::of_broker() };
    let exchange =
        async { PeerClient::connect(&at.host, at.port, &config).await?.call(frame).await };
    let response = config.steps.clone().within(PEER_TIMEOUT, Box::pin(exchange)).await;
    let response = response.map_err(|step| PeerError::late(&at.host, step))??;

    let decoded = decode_response::<R::Response>(&response, 0);
    decoded.map(|(_, response)| response).map_err(|e| PeerError::Failed(e.to_string()))
}

async fn probe_broker(broker: &Broker, peer: &BrokerRegistration) -> PeerReport {
    let outcome = call(broker, peer, &ApiVersionsRequest::default()).await;
    if let Err(failure) = outcome {
        return peer_report(peer.id, Some(&failure));
    }

    // Any request for brokers only will do, and this one names no topic.
    let privileged = call(broker, peer, &SchemasRequest::default()).await;
    let is_denied = privileged.is_ok_and(|r| r.error_code == ErrorCode::ClusterAuthorizationFailed);
    peer_report(peer.id, is_denied.then_some(&PeerError::Denied))
}

async fn probe_controller(broker: &Broker, image: &Image, voter: &Voter) -> PeerReport {
    let caller = broker.controller.source().caller();
    let steps = Steps::default();
    let probe = Box::pin(quorum::probe(&caller, voter, steps.clone()));
    let failure = match steps.within(PEER_TIMEOUT, probe).await {
        Ok(Ok(())) => None,
        Ok(Err(e)) if matches!(e.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidData) => {
            Some(PeerError::Rejected(e.to_string()))
        }
        Ok(Err(e)) => Some(PeerError::Failed(format!("{}: {e}", voter.authority()))),
        Err(step) => Some(PeerError::late(&voter.host, step)),
    };

    // After a takeover, the registration is Apache Kafka's until the controller has replaced it.
    let registration = image.brokers().controller(voter.id);
    let version = registration.filter(|c| c.features.contains_key(RECORDS_VERSION)).map(|c| {
        let release = c.features.keys().find_map(|name| name.strip_prefix(RELEASE_PREFIX));
        release.unwrap_or_default().to_owned()
    });
    PeerReport { is_controller: true, version, ..peer_report(voter.id, failure.as_ref()) }
}

fn peer_report(id: NodeId, failure: Option<&PeerError>) -> PeerReport {
    PeerReport {
        id: id.0,
        failure: failure.map(ToString::to_string),
        is_rejected: matches!(failure, Some(PeerError::Rejected(_))),
        is_denied: matches!(failure, Some(PeerError::Denied)),
        ..PeerReport::default()
    }
}
