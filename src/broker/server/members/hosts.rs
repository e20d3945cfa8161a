//! The cluster's hosts: this one, those that voters and registered nodes advertise, and those of
//! `vltava.controller.allowed.hosts`.
//!
//! A controller looks them up every 30 s and for each new connection. While DNS fails or takes over
//! 500 ms, its last response applies. A name that DNS reports as missing admits nobody, unless the
//! names of most voters went missing with it, which is a fault of DNS.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures::{StreamExt as _, stream::FuturesUnordered};

use crate::{
    base::Principal,
    config::ServerConfig,
    metadata::{
        Image,
        acls::{Acls, Operation, Permission, ResourceKind, WILDCARD},
    },
    net::{ConnInfo, own_sockets, resolver},
    security::authorizer::is_from,
    server::context::Admin,
};

fn allowed(node: &dyn Admin, image: &Image) -> Vec<String> {
    node.layers(image).get(ServerConfig::ALLOWED_HOSTS)
}

/// Whether `address` is one of the hosts without a look-up.
pub(super) fn is_listed(node: &dyn Admin, image: &Image, address: IpAddr) -> bool {
    // Not all of 127.0.0.0/8: a sidecar proxy forwards remote peers from such an address.
    let address = address.to_canonical();
    address == Ipv4Addr::LOCALHOST
        || address == Ipv6Addr::LOCALHOST
        || allowed(node, image).iter().any(|entry| is_from(entry, address))
}

/// The hosts' names, or the addresses that are given in their place.
pub(super) fn names(node: &dyn Admin, image: &Image) -> BTreeSet<String> {
    let brokers = image.brokers().iter().flat_map(|b| &b.endpoints);
    let controllers = image.brokers().controllers().flat_map(|c| &c.endpoints);
    let mut names: BTreeSet<_> = brokers.chain(controllers).map(|e| e.host.to_string()).collect();

    // A controller without metadata knows the others only from its configuration.
    let settings = node.settings();
    names.extend(settings.voters.iter().map(|voter| voter.host.clone()));
    names.extend(settings.bootstrap_servers.iter().map(|(host, _)| host.clone()));

    names.extend(allowed(node, image).into_iter().filter(|entry| !entry.contains(['/', '*'])));
    names
}

/// Whether `address` is one of the hosts, without waiting for a look-up.
pub(crate) fn is_known(node: &dyn Admin, address: IpAddr) -> bool {
    let image = node.image();
    is_listed(node, &image, address)
        || names(node, &image).iter().any(|name| resolver::resolved_to(name, address))
}

/// Whether one of `names` has `address`.
pub(super) async fn resolve_to(names: &BTreeSet<String>, address: IpAddr) -> bool {
    let matches = move |name: String| async move { resolver::resolves_to(&name, address).await };
    // In any order: the name of a dead host may take long to fail.
    let all: FuturesUnordered<_> = names.iter().cloned().map(matches).collect();
    all.any(std::future::ready).await
}

/// Whether an ACL gives `User:ANONYMOUS` ClusterAction from this address or its network. One for
/// all users or all hosts was written for another listener.
pub(super) fn has_own_acl(acls: &Acls, address: IpAddr) -> bool {
    acls.of_kind(ResourceKind::Cluster).any(|acl| {
        acl.permission == Permission::Allow
            && matches!(acl.operation, Operation::ClusterAction | Operation::All)
            && acl.principal == Principal::anonymous()
            && &*acl.host != WILDCARD
            && is_from(&acl.host, address.to_canonical())
    })
}

/// An anonymous connection to the inter-broker listener, which has ClusterAction if it comes from
/// this broker itself, or from the host that another broker advertises for that listener. This
/// host alone does not count: a proxy on it forwards remote clients.
#[derive(Debug)]
pub(crate) struct AnonymousPeer {
    node: Arc<dyn Admin>,
    from: SocketAddr,
    to: SocketAddr,
    /// It stays set: an outage of DNS must not stop replication.
    is_known: AtomicBool,
}

impl AnonymousPeer {
    /// `None` unless brokers connect like this.
    pub(crate) fn of(node: &Arc<dyn Admin>, conn: &ConnInfo) -> Option<Arc<Self>> {
        let is_candidate = conn.principal == Principal::anonymous()
            && node.settings().admits_brokers_by_host(&conn.listener);
        is_candidate.then(|| {
            // A request cannot wait for DNS, so the look-ups run during the handshake.
            other_brokers(&**node, &node.image()).for_each(resolver::prefetch);
            Arc::new(Self {
                node: Arc::clone(node),
                from: conn.peer,
                to: conn.local,
                is_known: AtomicBool::new(false),
            })
        })
    }

    pub(crate) fn is_on_cluster_host(&self, image: &Image) -> bool {
        // Linux connects to all of 127.0.0.0/8, such as Debian's own host name, from 127.0.0.1.
        let (from, to) = (self.from.ip().to_canonical(), self.to.ip().to_canonical());
        let host = if from == Ipv4Addr::LOCALHOST && to.is_loopback() { to } else { from };
        let has_address = |name| [from, host].iter().any(|ip| resolver::resolved_to(name, *ip));
        let is_known = self.is_known.load(Relaxed)
            || own_sockets::contains(self.from, self.to)
            || other_brokers(&*self.node, image).any(has_address);
        self.is_known.fetch_or(is_known, Relaxed);
        is_known
    }
}

/// The hosts that the other brokers advertise for the inter-broker listener.
fn other_brokers<'a>(node: &'a dyn Admin, image: &'a Image) -> impl Iterator<Item = &'a str> {
    let others = image.brokers().iter().filter(|broker| broker.id != node.node_id());
    others.filter_map(|b| b.endpoint(&node.settings().inter_broker_listener)).map(|e| &*e.host)
}
