//! Which nodes may speak with a controller at one of its listeners: those that log in there, or show a
//! certificate, and that stand for the cluster. Everybody else is `User:ANONYMOUS` and needs ClusterAction
//! too, unless no listener authenticates and they connect from a host of the cluster.
//!
//! The hosts of the cluster are looked up every 30 s and for each new connection. While DNS fails
//! or takes over 500 ms, its last response applies. A name that DNS reports as missing admits
//! nobody, unless the names of most voters went missing with it, which is a fault of DNS.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::{runtime::Handle, task::JoinSet};

use crate::{
    base::Principal,
    config::sasl::{ListenerSasl, Mechanism},
    metadata::{
        Image,
        acls::{CLUSTER, Operation, ResourceKind},
    },
    net::{nonce, resolver},
    quorum::Gate,
    security::{
        authorizer::{Authorizer, Requester},
        kerberos::Service,
        login::{AuthFailure, Exchange, Identity, Known, Progress},
    },
    server::{context::Admin, controller::Controller},
};

/// How often the metadata is checked for new hosts. The resolver limits the look-ups themselves.
const HOSTS_INTERVAL: Duration = Duration::from_secs(1);

/// See the file's head.
#[derive(Debug)]
pub struct Members {
    controller: Arc<Controller>,
    listener: String,
    opts: Option<Arc<ListenerSasl>>,
    authorizer: Option<Arc<Authorizer>>,
    /// What the cluster begins with: the nodes' own passwords are there before there is a quorum.
    bootstrap: Arc<Image>,
    /// Runs [`prefetch_hosts`] until it is dropped.
    _prefetch: JoinSet<()>,
}

impl Members {
    /// For the listener of that name.
    #[must_use]
    pub fn at(controller: &Arc<Controller>, listener: &str, bootstrap: &Arc<Image>) -> Self {
        let mut prefetch = JoinSet::new();
        if controller.settings.admits_nodes_by_host()
            && let Ok(runtime) = Handle::try_current()
        {
            prefetch.spawn_on(prefetch_hosts(Arc::clone(controller)), &runtime);
        }

        Self {
            controller: Arc::clone(controller),
            listener: listener.to_owned(),
            opts: controller.settings.listener(listener).and_then(|l| l.sasl.clone()),
            authorizer: Authorizer::of(&controller.settings),
            bootstrap: Arc::clone(bootstrap),
            _prefetch: prefetch,
        }
    }

    /// The newest metadata that says who somebody is.
    fn image(&self) -> Arc<Image> {
        let image = self.controller.image();
        if image.is_blank() { Arc::clone(&self.bootstrap) } else { image }
    }
}

/// The hosts of all controllers and registered brokers.
fn cluster_hosts(controller: &Controller, image: &Image) -> BTreeSet<String> {
    let settings = &controller.settings;
    let brokers = image.brokers().iter().flat_map(|b| &b.endpoints);
    let controllers = image.brokers().controllers().flat_map(|c| &c.endpoints);
    let mut hosts: BTreeSet<_> = brokers.chain(controllers).map(|e| e.host.to_string()).collect();
    hosts.extend(controller.handle.voters().into_iter().map(|voter| voter.host));
    // A controller without metadata knows the others only from its configuration.
    hosts.extend(settings.voters.iter().map(|voter| voter.host.clone()));
    hosts.extend(settings.bootstrap_servers.iter().map(|(host, _)| host.clone()));
    hosts
}

/// Most nodes first connect to a standby controller in a failover, when DNS may be down too.
async fn prefetch_hosts(controller: Arc<Controller>) {
    loop {
        for host in cluster_hosts(&controller, &controller.image()) {
            resolver::prefetch(&host);
        }
        tokio::time::sleep(HOSTS_INTERVAL).await;
    }
}

impl Gate for Members {
    fn listener(&self) -> &str {
        &self.listener
    }

    fn is_required(&self) -> bool {
        self.opts.is_some()
    }

    fn begin(&self, mechanism: &str) -> Option<Exchange> {
        let wanted = Mechanism::of_client(mechanism).ok()?;
        let enabled = self.opts.as_ref().is_some_and(|t| t.mechanisms.contains(&wanted));
        enabled.then(|| Exchange::new(wanted))
    }

    fn prepare<'a>(&'a self, exchange: &'a mut Exchange, message: &[u8]) -> BoxFuture<'a, ()> {
        let token = self.opts.as_ref().and_then(|t| exchange.token_to_introspect(message, t));
        Box::pin(async move {
            if let Some(token) = token {
                let response = self.controller.issuers.introspect(&self.listener, &token).await;
                exchange.set_introspection(response);
            }
        })
    }

    fn receive(&self, exchange: &mut Exchange, message: &[u8]) -> Result<Progress, AuthFailure> {
        let Some(opts) = &self.opts else {
            let why = "SASL is not enabled on this listener".to_owned();
            return Err(AuthFailure { client_message: why.clone(), why });
        };
        let issuer = opts.tokens.as_ref().and_then(|opts| opts.keys.as_deref());
        let issuer = issuer.map_or_else(Arc::default, |url| self.controller.issuers.keys(url));
        let token_key = self.controller.settings.token_key();
        let (issuers, kerberos) = (&self.controller.issuers, opts.kerberos.as_ref());
        let keytab = kerberos.and_then(|opts| issuers.keytab(&opts.keytab));
        let known = Known {
            opts,
            image: &self.image(),
            token_key: token_key.as_ref(),
            issuer: &issuer,
            tickets: kerberos.zip(keytab.as_deref()).map(|(opts, keytab)| Service {
                opts,
                keytab,
                replays: &issuers.replays,
            }),
            now_ms: self.controller.now_ms(),
        };
        let progress = exchange.receive(message, &known, &nonce());
        self.controller.issuers.reload_if_needed(opts, exchange);
        progress
    }

    fn is_member(&self, principal: &Principal, from: SocketAddr) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        let requester = Requester { principal, host: from.ip().to_canonical() };
        let (operation, kind) = (Operation::ClusterAction, ResourceKind::Cluster);
        authorizer.decide(self.image().acls(), requester, operation, kind, CLUSTER).allowed
    }

    fn admits_host(&self, host: IpAddr) -> BoxFuture<'_, bool> {
        let host = host.to_canonical();
        let matches = move |name: String| async move { resolver::resolves_to(&name, host).await };
        Box::pin(async move {
            if !self.controller.settings.admits_nodes_by_host() {
                return false;
            }
            if host.is_loopback() {
                return true;
            }
            // In any order: the name of a dead host may take long to fail.
            let hosts = cluster_hosts(&self.controller, &self.image());
            let all: FuturesUnordered<_> = hosts.iter().cloned().map(matches).collect();
            if all.any(std::future::ready).await {
                return true;
            }

            let voters = self.controller.handle.voters();
            let voters: Vec<_> = voters.into_iter().map(|voter| voter.host).collect();
            hosts.iter().any(|name| resolver::was_lost_with(name, host, &voters))
        })
    }

    fn session_lifetime(&self, identity: &Identity) -> Option<Duration> {
        // A JWT is accepted for this much longer, and its session must not end as it begins.
        let jwt = self.opts.as_ref().and_then(|opts| opts.tokens.as_ref());
        let skew = jwt.filter(|_| !identity.by_token).map_or(Duration::ZERO, |opts| opts.skew);
        let millis = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let end = millis(identity.until_ms?).saturating_add(skew);
        Some(end.saturating_sub(millis(self.controller.now_ms())))
    }
}
