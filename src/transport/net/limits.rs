//! The limits of connections, from the configuration. All may change while connections live.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use super::quota::ConnectionQuota;
use crate::config::{Layers, ServerConfig, endpoint, value::Value};

/// Kafka's default of all of them.
const NO_LIMIT: usize = 0x7fff_ffff;

/// What holds for one listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenerLimits {
    /// `max.connections`, with the listener's prefix or without.
    pub total: usize,
    /// `max.connection.creation.rate`, likewise.
    pub per_second: usize,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self { total: NO_LIMIT, per_second: NO_LIMIT }
    }
}

/// The limits of all connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// `max.connections`: with so many open, further ones wait.
    pub total: usize,
    /// `max.connection.creation.rate`: more in a second wait.
    pub per_second: usize,
    /// `max.connections.per.ip`: one more from the same address is closed at once.
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`: other limits for some addresses.
    pub overrides: BTreeMap<IpAddr, usize>,
    /// Those of single listeners, by name.
    pub listeners: BTreeMap<String, ListenerLimits>,
    /// The listener between brokers, if there are others: only its own limits hold there.
    pub protected: Option<String>,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            total: NO_LIMIT,
            per_second: NO_LIMIT,
            per_ip: NO_LIMIT,
            overrides: BTreeMap::new(),
            listeners: BTreeMap::new(),
            protected: None,
        }
    }
}

impl ConnectionLimits {
    /// What `layers` say for the listeners of brokers, or for those of controllers. Hosts that
    /// the overrides name have no address yet: see [`configure`].
    #[must_use]
    pub fn read(config: &ServerConfig, layers: &Layers, for_controllers: bool) -> Self {
        let count = |name: &str| match layers.value(name) {
            Some(Value::Number(n)) => usize::try_from(n).unwrap_or(0),
            _ => NO_LIMIT,
        };
        let names = config.listeners.iter().filter(|l| l.for_controllers == for_controllers);
        let listeners: BTreeMap<_, _> = names
            .map(|l| {
                let prefix = endpoint::listener_prefix(&l.endpoint.name);
                let of = ListenerLimits {
                    total: count(&format!("{prefix}max.connections")),
                    per_second: count(&format!("{prefix}max.connection.creation.rate")),
                };
                (l.endpoint.name.clone(), of)
            })
            .collect();
        let known = |(host, n): (String, usize)| Some((host.parse().ok()?, n));
        Self {
            total: count("max.connections"),
            per_second: count("max.connection.creation.rate"),
            per_ip: count("max.connections.per.ip"),
            overrides: overrides(layers).into_iter().filter_map(known).collect(),
            protected: (listeners.len() > 1).then(|| config.inter_broker_listener.clone()),
            listeners,
        }
    }

    pub(super) fn listener(&self, name: &str) -> ListenerLimits {
        self.listeners.get(name).copied().unwrap_or_default()
    }

    pub(super) fn is_protected(&self, listener: &str) -> bool {
        self.protected.as_deref() == Some(listener)
    }
}

fn overrides(layers: &Layers) -> BTreeMap<String, usize> {
    let Some(Value::Text(text)) = layers.value("max.connections.per.ip.overrides") else {
        return BTreeMap::new();
    };
    // It was checked when it was set.
    endpoint::parse_ip_limits(&text).unwrap_or_default()
}

/// Has `quota` count by what `layers` say, from here on. Addresses of hosts that are named are looked up
/// meanwhile. To be called within the runtime.
pub fn configure(
    quota: &Arc<ConnectionQuota>,
    config: &ServerConfig,
    layers: &Layers,
    for_controllers: bool,
) {
    let limits = ConnectionLimits::read(config, layers, for_controllers);
    quota.set_limits(limits.clone());
    let mut named = overrides(layers);
    named.retain(|host, _| host.parse::<IpAddr>().is_err());
    if named.is_empty() {
        return;
    }
    let quota = Arc::clone(quota);
    tokio::spawn(async move {
        let mut complete = limits.clone();
        for (host, n) in named {
            match super::resolver::resolve(&host, 0).await {
                Ok(found) => {
                    complete.overrides.extend(found.iter().map(|at| (at.ip().to_canonical(), n)));
                }
                Err(e) => tracing::warn!(
                    "Ignoring {host} in max.connections.per.ip.overrides: failed to resolve it: {e}"
                ),
            }
        }
        quota.replace_limits(&limits, complete);
    });
}
