//! Who may connect to a controller listener.
//!
//! A node that authenticates needs ClusterAction, if there is an authorizer. In a secured cluster,
//! a caller that does not authenticate must come from one of the cluster's `hosts`, whatever the
//! authorizer allows; or it must be a node that the cluster has [`registered`]. From those hosts,
//! it needs ClusterAction only if another controller listener authenticates. Until a controller
//! has caught up after its start, it cannot rule out that the cluster is secured.

pub(super) mod hosts;
pub mod registered;

use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{runtime::Handle, task::JoinSet};

use self::registered::KnownNodes;
use crate::{
    base::{NodeId, Principal, Uuid},
    config::{
        sasl::{ListenerSasl, Mechanism},
        tls::ClientAuth,
    },
    metadata::{
        Image,
        acls::{CLUSTER, Operation, ResourceKind},
    },
    net::{nonce, resolver},
    quorum::{Gate, MetadataSource, Security},
    security::{
        authorizer::{Authorizer, Requester},
        kerberos::Service,
        login::{AuthFailure, Exchange, Identity, Known, Progress},
    },
    server::{
        context::{Admin, Role},
        controller::Controller,
    },
};

/// How often the metadata is checked for new hosts. The resolver limits the look-ups themselves.
const HOSTS_INTERVAL: Duration = Duration::from_secs(1);

/// See the file's head.
#[derive(Debug)]
pub struct Members {
    controller: Arc<Controller>,
    source: Arc<dyn MetadataSource>,
    /// It stays set: a later election does not take away what the controller knows.
    has_caught_up: AtomicBool,
    listener: String,
    opts: Option<Arc<ListenerSasl>>,
    authorizer: Option<Arc<Authorizer>>,
    /// What the cluster begins with: the nodes' own passwords are there before there is a quorum.
    bootstrap: Arc<Image>,
    known: Arc<KnownNodes>,
    /// Runs [`follow_metadata`] until it is dropped.
    _follower: JoinSet<()>,
}

impl Members {
    /// For the listener of that name. `directory` is this node's metadata directory.
    #[must_use]
    pub fn at(
        controller: &Arc<Controller>,
        source: Arc<dyn MetadataSource>,
        listener: &str,
        bootstrap: &Arc<Image>,
        directory: Uuid,
    ) -> Self {
        let opts = controller.settings.listener(listener).and_then(|l| l.sasl.clone());
        let known = Arc::new(KnownNodes::new(controller.node_id, directory));
        let mut follower = JoinSet::new();
        if opts.is_none()
            && let Ok(runtime) = Handle::try_current()
        {
            let follow = follow_metadata(Arc::clone(controller), Arc::clone(&known));
            follower.spawn_on(follow, &runtime);
        }

        Self {
            controller: Arc::clone(controller),
            source,
            has_caught_up: AtomicBool::new(false),
            listener: listener.to_owned(),
            opts,
            authorizer: Authorizer::of(&controller.settings),
            bootstrap: Arc::clone(bootstrap),
            known,
            _follower: follower,
        }
    }

    /// The newest metadata that says who somebody is.
    fn image(&self) -> Arc<Image> {
        let image = self.controller.image();
        if image.is_blank() { Arc::clone(&self.bootstrap) } else { image }
    }

    fn has_caught_up(&self) -> bool {
        if !self.has_caught_up.load(Relaxed) {
            let committed = self.source.high_watermark();
            let has_all = self.controller.image().position.offset + 1 >= committed;
            self.has_caught_up.fetch_or(has_all, Relaxed);
        }
        self.has_caught_up.load(Relaxed)
    }

    async fn is_cluster_host(&self, address: IpAddr) -> bool {
        let image = self.image();
        if hosts::is_listed(&*self.controller, &image, address) {
            return true;
        }

        let voters = voter_hosts(&self.controller);
        let mut names = hosts::names(&*self.controller, &image);
        names.extend(voters.iter().cloned());
        names.extend(self.controller.handle.named_leader().map(|leader| leader.host));
        hosts::resolve_to(&names, address).await
            || names.iter().any(|name| resolver::was_lost_with(name, address, &voters))
    }
}

fn voter_hosts(controller: &Controller) -> Vec<String> {
    controller.handle.voters().into_iter().map(|voter| voter.host).collect()
}

/// A dedicated controller's own file need not show that its brokers are secured, so the first one
/// tells it. Staying open for the others would also let in a peer that has no credentials.
fn is_secured(controller: &dyn Admin, image: &Image) -> bool {
    controller.settings().is_secured() || image.brokers().iter().any(|b| registered::is_secured(b))
}

/// Whether `node` is a controller that would admit any host now.
pub(super) fn is_open_controller(node: &dyn Admin) -> bool {
    node.role() == Role::Controller && !is_secured(node, &node.image())
}

async fn follow_metadata(controller: Arc<Controller>, known: Arc<KnownNodes>) {
    loop {
        let image = controller.image();
        known.observe(&image);

        // Most nodes first connect to a standby controller in a failover, when DNS may be down too.
        let requires_certificates = controller.settings.controller_tls.as_ref();
        let requires_certificates =
            requires_certificates.is_some_and(|tls| tls.client_auth == ClientAuth::Required);
        if !requires_certificates && is_secured(&*controller, &image) {
            let names = hosts::names(&*controller, &image).into_iter();
            names.chain(voter_hosts(&controller)).for_each(|name| resolver::prefetch(&name));
        }

        drop(image);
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
        Box::pin(async move {
            self.controller.settings.admits_nodes_by_host() && self.is_cluster_host(host).await
        })
    }

    fn admits_anonymous(&self, host: IpAddr) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let image = self.image();
            self.security() == Security::Open
                || (self.authorizer.is_some() && hosts::has_own_acl(image.acls(), host))
                || self.is_cluster_host(host).await
        })
    }

    fn security(&self) -> Security {
        // Before the image, which must be at least as new.
        let has_caught_up = self.has_caught_up();
        if is_secured(&*self.controller, &self.image()) {
            Security::Secured
        } else if has_caught_up {
            Security::Open
        } else {
            Security::Unknown
        }
    }

    fn may_be_voter(&self, node: NodeId, directory: Uuid) -> bool {
        let voters = self.controller.handle.voters();
        let directory_of = |id| voters.iter().find(|v| v.id == id).map(|v| v.directory_id);
        // A controller that joins a dynamic quorum learns the voters only from their leader.
        directory_of(self.controller.node_id).is_none()
            || match directory_of(node) {
                Some(known) => known.is_zero() || known == directory,
                // It may have become a voter while this node was down, in a cluster that was not
                // secured then.
                None => !self.image().topics().is_empty(),
            }
    }

    fn knows(&self, node: NodeId, directory: Uuid) -> bool {
        self.known.contains(&self.image(), &self.controller.handle.voters(), node, directory)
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
