//! A listener of a server: its address, and what is set for it alone. Uses `endpoint`, `layers`, `sasl`,
//! `tls`.

use std::sync::Arc;

use super::{
    endpoint::{self, Endpoint, SecurityProtocol},
    layers::Layers,
    sasl::{self, ListenerSasl},
    tls::Tls,
};

/// A bound listener and what is set for it alone (`listener.name.<listener>.<key>`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Name, address and protocol.
    pub endpoint: Endpoint,
    /// Whether it is one of `controller.listener.names`.
    pub for_controllers: bool,
    /// `max.connections` for this listener, if set with its prefix.
    pub max_connections: Option<usize>,
    /// `max.connection.creation.rate` for this listener, if set with its prefix.
    pub max_connection_creation_rate: Option<usize>,
    /// `vltava.listener.tcp.congestion.control`.
    pub congestion_control: Option<String>,
    /// Who may log in there, where SASL is spoken.
    pub sasl: Option<Arc<ListenerSasl>>,
    /// How TLS is spoken there, if it is.
    pub tls: Option<Arc<Tls>>,
}

impl Listener {
    /// What is set for `endpoint`.
    pub(super) fn read(endpoint: Endpoint, controllers: &[String], layers: &Layers) -> Self {
        let prefix = endpoint::listener_prefix(&endpoint.name);
        let own = |key: &str| {
            let name = format!("{prefix}{key}");
            layers.given(&name).is_some().then(|| layers.get(&name))
        };
        let control = format!("{prefix}vltava.listener.tcp.congestion.control");
        Self {
            for_controllers: controllers.contains(&endpoint.name),
            max_connections: own("max.connections"),
            max_connection_creation_rate: own("max.connection.creation.rate"),
            congestion_control: layers.get::<Option<String>>(&control).filter(|c| !c.is_empty()),
            // `roles` reports its errors.
            sasl: endpoint
                .protocol
                .has_sasl()
                .then(|| sasl::read(&endpoint.name, layers).ok().map(Arc::new))
                .flatten(),
            tls: tls(&endpoint.name, endpoint.protocol, layers),
            endpoint,
        }
    }
}

/// The TLS config of a listener that uses TLS. `roles` reports its errors.
pub(super) fn tls(name: &str, protocol: SecurityProtocol, layers: &Layers) -> Option<Arc<Tls>> {
    protocol
        .has_tls()
        .then(|| Tls::of_listener(name, protocol, layers).ok().map(Arc::new))
        .flatten()
}
