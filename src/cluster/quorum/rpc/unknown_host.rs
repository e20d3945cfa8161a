//! gRPC connections without authentication, from an address that is none of the cluster's hosts.
//!
//! A node behind NAT, with several interfaces or with a new pod address does not connect from the
//! host that it advertises. Closing its connection would lock it out at a restart or an upgrade. So
//! each call is served if it names a node of the cluster together with that node's random
//! directory id, which every release sends.

use std::{
    future::pending,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tonic::{Request, Status, metadata::MetadataMap, service::Interceptor};

use super::{
    login::{Gate, Security},
    network::{DIRECTORY_ID, NODE_ID},
};
use crate::{
    base::{NodeId, Principal, Uuid},
    config::ServerConfig,
    metadata::acls::ResourceKind,
    security::audit,
};

/// A connection none of whose calls was served by then is closed. Its node connects again, and its
/// host is checked again.
const PROOF_TIMEOUT: Duration = Duration::from_secs(3);

/// How often an open connection checks whether the cluster has become secured.
const SECURITY_INTERVAL: Duration = Duration::from_millis(250);

/// Completes when the cluster is secured and does not admit `host`. A node that it knows connects
/// again, and is then served by its directory id.
pub(super) async fn await_exclusion(gate: &dyn Gate, host: IpAddr) {
    while gate.security() != Security::Secured {
        tokio::time::sleep(SECURITY_INTERVAL).await;
    }
    if gate.admits_anonymous(host).await {
        pending::<()>().await;
    }
    tracing::info!(peer = %host, "Closing a connection to check it again: the cluster is secured");
}

/// One such connection.
#[derive(Debug)]
pub(super) struct UnknownHost {
    gate: Arc<dyn Gate>,
    from: SocketAddr,
    is_served: AtomicBool,
    is_logged: AtomicBool,
    /// Whether it was opened before the cluster was known to be secured.
    is_provisional: bool,
}

impl UnknownHost {
    pub(super) fn new(gate: &Arc<dyn Gate>, from: SocketAddr, is_provisional: bool) -> Arc<Self> {
        let (is_served, is_logged) = Default::default();
        Arc::new(Self { gate: Arc::clone(gate), from, is_served, is_logged, is_provisional })
    }

    /// Completes if the peer has not proven in time to be a node, or has to prove it again.
    pub(super) async fn await_timeout(&self) {
        tokio::time::sleep(PROOF_TIMEOUT).await;
        match (self.is_served.load(Relaxed), self.is_provisional) {
            (true, true) => await_exclusion(&*self.gate, self.from.ip()).await,
            (true, false) => pending().await,
            (false, _) => {}
        }
    }

    /// Whether the caller names itself as a node for which `is_known` holds.
    fn is_node(&self, meta: &MetadataMap, is_known: impl Fn(NodeId, Uuid) -> bool) -> bool {
        let text = |name| meta.get(name).and_then(|value| value.to_str().ok());
        let node = text(NODE_ID).and_then(|id| id.parse().ok()).map(NodeId);
        let directory = text(DIRECTORY_ID).and_then(|id| id.parse().ok());

        // DescribeQuorum shows directory ids, so they must not override an authorizer's denial.
        node.zip(directory).is_some_and(|(node, directory)| is_known(node, directory))
            && self.gate.is_member(&Principal::anonymous(), self.from)
    }
}

/// Checks each call of a server's connection from an unknown host, if it serves one.
#[derive(Debug, Clone)]
pub(super) struct CallCheck(pub(super) Option<Arc<UnknownHost>>);

impl Interceptor for CallCheck {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let Some(peer) = &self.0 else { return Ok(request) };
        let security = if peer.is_provisional { peer.gate.security() } else { Security::Secured };
        let (gate, meta) = (&peer.gate, request.metadata());
        if security == Security::Open || peer.is_node(meta, |node, dir| gate.knows(node, dir)) {
            peer.is_served.store(true, Relaxed);
            return Ok(request);
        }
        if security == Security::Unknown {
            if !peer.is_node(meta, |node, dir| gate.may_be_voter(node, dir)) {
                return Err(not_caught_up());
            }
            peer.is_served.store(true, Relaxed);
            request.extensions_mut().insert(PresumedVoter);
            return Ok(request);
        }

        if !peer.is_logged.swap(true, Relaxed) {
            log_rejection(peer.from.ip());
        }
        Err(Status::permission_denied(explain(peer.from.ip())))
    }
}

/// Marks a call that is admitted only so that a quorum can form.
#[derive(Debug, Clone, Copy)]
struct PresumedVoter;

fn not_caught_up() -> Status {
    Status::unavailable(format!(
        "the controller has not caught up with the quorum yet; if it cannot without this node, \
         add this node's host to {} in its file",
        ServerConfig::ALLOWED_HOSTS
    ))
}

/// Keeps a presumed voter to Raft's calls. Others would give it the metadata, with its secrets.
pub(crate) fn reject_presumed_voter<T>(request: &Request<T>) -> Result<(), Status> {
    request.extensions().get::<PresumedVoter>().map_or(Ok(()), |_| Err(not_caught_up()))
}

pub(super) fn log_rejection(peer: IpAddr) {
    audit::count_denial(ResourceKind::Cluster);
    tracing::warn!(%peer, "Rejected a connection: {}", explain(peer));
}

fn explain(host: IpAddr) -> String {
    let (host, key) = (host.to_canonical(), ServerConfig::ALLOWED_HOSTS);
    format!(
        "the controller listener does not authenticate, and {host} is not a host of this secured \
         cluster; to admit it, add it to {key} in the controllers' files, or run vltava configs \
         --alter --broker-defaults --add-config '{key}=[{host}]'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_presumed_voter_is_told_to_wait() {
        let mut request = Request::new(());
        assert!(reject_presumed_voter(&request).is_ok());
        request.extensions_mut().insert(PresumedVoter);
        assert_eq!(reject_presumed_voter(&request).unwrap_err().code(), tonic::Code::Unavailable);
    }
}
