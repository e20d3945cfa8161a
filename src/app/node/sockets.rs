//! The broker's listeners, from the configuration to open sockets; and the connections of a
//! controller's listener that speak Kafka.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use tokio::sync::mpsc;

use crate::{
    config::ServerConfig,
    metadata::{Image, ResourceType},
    net::{
        self, AddressRates, ConnLimits, ConnectionQuota, Listener, ListenerConfig, ListenerHandle,
        Shared, serve_accepted,
    },
    node::NodeError,
    quorum::{KafkaConnections, MetadataSource},
    sched::{
        memory::{Budget, Plan, REQUESTS},
        threads,
    },
    security::tls::Certificates,
    server::{Broker, Clients, Controller, Requests, context},
};

/// Memory for the requests of a controller's clients, unless `queued.max.request.bytes` is set.
const CONTROLLER_MEMORY_BYTES: usize = 8 << 20;
/// Connections to a controller that may wait until they are let in.
const ACCEPTED_MAX: usize = 64;

/// Sockets that are bound and not yet served.
pub(crate) struct Bound(Vec<Listener>, Vec<Arc<str>>);

impl Bound {
    /// The port that the listener of this name has.
    pub(crate) fn port_of(&self, name: &str) -> Option<u16> {
        let at = self.1.iter().position(|n| **n == *name)?;
        self.0.get(at).map(|l| l.address().port())
    }
}

fn size(n: i32) -> Option<u32> {
    u32::try_from(n).ok()
}

/// Binds every listener that is not the controllers'.
pub(crate) async fn bind(
    config: &ServerConfig,
    certificates: &Certificates,
) -> Result<Bound, NodeError> {
    // Wildcards last: one that shares its port with an IPv6 listener (KIP-797) takes only IPv4.
    let mut all: Vec<_> =
        config.listeners.iter().filter(|l| !l.for_controllers).enumerate().collect();
    all.sort_by_key(|(_, l)| net::listener::is_wildcard(&l.endpoint.host));

    let mut bound = BTreeMap::new();
    for (position, l) in all {
        let at = &l.endpoint;
        let name: Arc<str> = at.name.as_str().into();
        let mut opts = ListenerConfig::new(Arc::clone(&name), at.host.clone(), at.port);
        opts.backlog = size(config.net.backlog).unwrap_or(50);
        // Kafka's default of 100 KiB would cut a fetch into many small pieces: unless a size was
        // configured, the system tunes it.
        let given = |key: &str, bytes: i32| config.layers.given(key).and_then(|_| size(bytes));
        let net = &config.net;
        opts.send_buffer_bytes = given("socket.send.buffer.bytes", net.send_buffer_bytes);
        opts.receive_buffer_bytes = given("socket.receive.buffer.bytes", net.receive_buffer_bytes);
        opts.congestion_control.clone_from(&l.congestion_control);
        opts.conn = conn_limits(config);
        opts.tls = certificates.server(&at.name);
        bound.insert(position, (Listener::bind(opts).await?, name));
    }

    let (listeners, names) = bound.into_values().unzip();
    Ok(Bound(listeners, names))
}

fn conn_limits(config: &ServerConfig) -> ConnLimits {
    let idle = u64::try_from(config.net.connections_max_idle_ms).unwrap_or(u64::MAX);
    ConnLimits {
        frame_bytes_max: config.net.request_max_bytes,
        idle: Duration::from_millis(idle),
        spin: Duration::from_micros(u64::try_from(config.net.spin_us).unwrap_or(0)),
        ..ConnLimits::default()
    }
}

/// Lets clients in.
pub(crate) fn open(
    config: &ServerConfig,
    bound: Bound,
    broker: &Arc<Broker>,
    requests: &Option<Arc<Requests>>,
) -> Vec<ListenerHandle> {
    let memory = net::memory::within(Arc::clone(&REQUESTS), Plan::of(&config.layers).buffers);
    let shared = Shared { memory: Arc::new(memory), quota: Arc::clone(&broker.connections) };
    let serve = |listener: Listener| {
        let service = Clients::of_broker(Arc::clone(broker)).counted_in(requests.clone());
        service.serve(listener, shared.clone())
    };
    bound.0.into_iter().map(serve).collect()
}

/// Lets clients of the controller `listener` in, which was bound to `address`: what to do with each
/// connection that speaks Kafka, and what ends them. Counted apart from the broker's clients, who
/// thus cannot lock an operator out.
pub(crate) fn open_controller(
    config: &ServerConfig,
    listener: &str,
    address: SocketAddr,
    controller: &Arc<Controller>,
    metadata: &dyn MetadataSource,
    requests: Option<Arc<Requests>>,
) -> (KafkaConnections, ListenerHandle) {
    let mut opts = ListenerConfig::new(listener, "", address.port());
    opts.conn = conn_limits(config);
    let (to, accepted) = mpsc::channel(ACCEPTED_MAX);
    let service = Clients::of_controller(Arc::clone(controller)).counted_in(requests);
    let service = Arc::new(service);
    let quota = Arc::default();
    follow_limits(&quota, controller, metadata);
    let requested = usize::try_from(config.net.queued_max_request_bytes).ok().filter(|n| *n > 0);
    let memory = net::memory::within(Budget::new(requested.unwrap_or(CONTROLLER_MEMORY_BYTES)), 0);
    let shared = Shared { memory: Arc::new(memory), quota };
    let runtime = threads::requests();
    let _entered = runtime.enter();
    let handle = serve_accepted(opts, address, accepted, service, shared);
    let connections: KafkaConnections = Arc::new(move |stream, peer| {
        if to.try_send((stream, peer)).is_err() {
            tracing::debug!(%peer, "Closing connection: accept queue full or listener stopping");
        }
    });
    (connections, handle)
}

/// How often addresses may connect under `image`.
pub(super) fn address_rates(image: &Image) -> AddressRates {
    let mut rates = AddressRates::default();
    for (ip, rate) in image.quotas().connection_rates() {
        match ip {
            Some(ip) => _ = rates.by_ip.insert(ip.to_canonical(), rate),
            None => rates.default = Some(rate),
        }
    }
    rates
}

/// Has the limits of a controller's connections follow the metadata, while it serves.
fn follow_limits(
    quota: &Arc<ConnectionQuota>,
    controller: &Arc<Controller>,
    metadata: &dyn MetadataSource,
) {
    let (quota, config) = (Arc::downgrade(quota), Arc::clone(&controller.settings));
    let node = controller.node_id;
    let mut metadata = metadata.subscribe();
    tokio::spawn(async move {
        let mut image = metadata.image;
        while let Some(quota) = quota.upgrade() {
            let layers = context::layers(&config, node, &image);
            net::limits::configure(&quota, &config, &layers, true);
            quota.set_rates(address_rates(&image));
            drop(quota);
            image = loop {
                let Some(update) = metadata.updates.recv().await else { return };
                let delta = &update.delta;
                if delta.quotas_changed()
                    || delta.changed_configs().any(|c| c.kind == ResourceType::Broker)
                {
                    break update.image;
                }
            };
        }
    });
}
