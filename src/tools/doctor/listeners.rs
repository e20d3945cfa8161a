//! Every advertised address, dialled as clients would: through each listener the nodes behind it.

use std::time::Duration;

use super::Finding;
use crate::{
    admin::{Admin, AdminError, Bootstrap, ClientProperties},
    base::ErrorCode,
    config::{Listener, ServerConfig},
    config_file::broker_configs,
    health_check::within,
    local_client::{NodeIdentity, Verification},
    net::{PeerClient, PeerConfig, resolver},
    output::note,
    wire::api::metadata::DescribeClusterBroker,
};

/// How long a node may take to respond, after its name has been looked up.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node that refuses is retried, in milliseconds: less, so that the cause is reported.
const REFUSALS_MS: u64 = 500;

/// Where clients come in.
#[derive(Debug)]
pub(super) struct ClientEndpoint {
    /// The listener's name, if it is known.
    name: String,
    address: String,
    for_controllers: bool,
    /// Known for the listeners of a node on this machine.
    identity: Option<NodeIdentity>,
}

/// A client that a listener accepted.
pub(super) struct Session {
    pub(super) client: Admin,
    /// Whether ACLs denied one of its requests.
    pub(super) is_restricted: bool,
}

/// One set of credentials to try on a listener.
struct Access {
    /// For the address that the listener is bound to.
    bound: ClientProperties,
    /// For advertised addresses, with host name verification as configured.
    advertised: ClientProperties,
    /// Whether a rejection is a finding. A listener for clients may well reject the node itself.
    must_work: bool,
}

impl ClientEndpoint {
    /// All listeners of a node on this machine.
    pub(super) fn all_of(config: &ServerConfig) -> Vec<Self> {
        let identities = config.listeners.iter().map(|listener| NodeIdentity::of(config, listener));
        let each = identities.map(|identity| Self {
            name: format!("{}: ", identity.listener.endpoint.name),
            address: identity.address.clone(),
            for_controllers: identity.listener.for_controllers,
            identity: Some(identity),
        });
        each.collect()
    }

    /// The listener of brokers at `address`.
    pub(super) fn clients(address: String) -> Self {
        Self { name: String::new(), address, for_controllers: false, identity: None }
    }

    pub(super) fn is_for_clients(&self) -> bool {
        !self.for_controllers
    }

    /// Those of `--command-config` if they suit this listener, then the node's own.
    fn accesses(&self, given: &ClientProperties) -> Result<Vec<Access>, String> {
        let with = |bound, must_work| Access { bound, advertised: given.clone(), must_work };
        let Some(identity) = &self.identity else { return Ok(vec![with(given.clone(), true)]) };
        let mut all = Vec::new();
        if suits(given, &identity.listener) {
            let mut any_host = given.all.clone();
            any_host.insert("ssl.endpoint.identification.algorithm".to_owned(), String::new());
            all.push(with(ClientProperties::of(any_host)?, !identity.is_internal));
        }
        if identity.can_authenticate() {
            let own = [Verification::AnyHost, Verification::Configured];
            match own.map(|how| identity.properties(how)) {
                [Ok(bound), Ok(advertised)] => {
                    all.push(Access { bound, advertised, must_work: identity.is_internal });
                }
                [Err(e), _] | [_, Err(e)] if all.is_empty() => return Err(e),
                _ => {}
            }
        }
        Ok(all)
    }

    /// A client that only checks whether a node responds at `address`.
    fn visitor(&self, address: String, properties: &ClientProperties) -> Result<Admin, String> {
        self.client_of(address, properties.clone().within(REFUSALS_MS)).map(Admin::silent)
    }

    fn client_of(&self, address: String, properties: ClientProperties) -> Result<Admin, String> {
        let to = match self.for_controllers {
            true => Bootstrap::Controllers(address),
            false => Bootstrap::Servers(address),
        };
        Admin::new(&to, properties).map_err(|e| e.to_string())
    }

    /// Queries the nodes here, and dials each advertised address.
    ///
    /// # Errors
    /// One line: the address is invalid.
    pub(super) async fn examine(
        &self,
        given: &ClientProperties,
        out: &mut Vec<Finding>,
    ) -> Result<Option<Session>, String> {
        let Self { name, address, .. } = self;
        let accesses = self.accesses(given).unwrap_or_else(|why| {
            let hint = "fix the file, run as the server's user, or pass --command-config";
            out.push(Finding::new(format!("{name}{why}"), hint));
            Vec::new()
        });

        // Otherwise slow DNS would look like a node that is down.
        let servers = vltava_client::bootstrap::parse("bootstrap.servers", address);
        resolver::await_any(&servers.unwrap_or_default()).await;

        let mut obstacle = "the node has no credentials for this listener".to_owned();
        if accesses.is_empty()
            && let Err(why) = self.connect().await
        {
            out.push(self.unreachable(&why));
            return Ok(None);
        }
        for access in accesses {
            let mut first = self.visitor(address.clone(), &access.bound)?;
            match within(first.steps(), RESPONSE_TIMEOUT, first.describe_cluster(false)).await {
                Ok(cluster) => {
                    return self.visit(&mut first, cluster.brokers, access.advertised, out).await;
                }
                Err(AdminError::NotLetIn { why, .. }) => {
                    if access.must_work {
                        let what = format!("{name}authentication failed at {address}: {why}");
                        let hint =
                            "check the credentials and certificates; the node logs the cause";
                        out.push(Finding::new(what, hint));
                    }
                    obstacle = why;
                }
                Err(why) if is_denied(&why) => obstacle = why.to_string(),
                Err(why) => {
                    out.push(self.unreachable(&why));
                    return Ok(None);
                }
            }
        }
        note(&format!(
            "{name}advertised addresses were not checked ({obstacle}): pass suitable credentials \
             with --command-config"
        ));
        out.push(Finding::out_of_reach(
            format_args!("the addresses that {address} advertises"),
            "no credentials for that listener were accepted",
        ));
        Ok(None)
    }

    /// Checks only that the port is open.
    async fn connect(&self) -> Result<(), AdminError> {
        let addresses = vltava_client::bootstrap::parse("bootstrap.servers", &self.address);
        let config = PeerConfig::default();
        let attempts = async {
            let mut outcome = Ok(());
            for (host, port) in addresses.map_err(AdminError::Usage)? {
                outcome = PeerClient::connect(&host, port, &config).await.map(drop);
                if outcome.is_ok() {
                    break;
                }
            }
            outcome.map_err(|e| AdminError::Usage(e.to_string()))
        };
        within(config.steps.clone(), RESPONSE_TIMEOUT, attempts).await
    }

    fn unreachable(&self, why: &AdminError) -> Finding {
        let what = format!("{}no response from {}: {why}", self.name, self.address);
        Finding::new(what, "start the node, or open the port to this machine")
    }

    /// Dials `nodes`, which `first` has listed, at their advertised addresses.
    async fn visit(
        &self,
        first: &mut Admin,
        nodes: Vec<DescribeClusterBroker>,
        properties: ClientProperties,
        out: &mut Vec<Finding>,
    ) -> Result<Option<Session>, String> {
        // With TLS only an advertised address passes host name verification.
        let needs_name = self.identity.as_ref().is_some_and(|i| i.listener.tls.is_some());
        let mut bootstrap = (!needs_name).then(|| self.address.clone());
        let mut is_restricted = false;
        let (mut failures, mut has_reached_any) = (Vec::new(), false);
        // All at once, so that slow look-ups do not add up.
        nodes.iter().for_each(|node| resolver::prefetch(&node.host));
        for node in nodes {
            let host = if node.host.contains(':') {
                format!("[{}]", node.host)
            } else {
                node.host.clone()
            };
            let advertised = format!("{host}:{}", node.port);
            let (id, name) = (node.broker_id, &self.name);
            let Ok(mut client) = self.visitor(advertised.clone(), &properties) else {
                let what = format!(
                    "{name}node {id} advertises {advertised}, which is not a valid address"
                );
                out.push(Finding::new(what, hint(id)));
                continue;
            };
            _ = resolver::resolve(&node.host, 0).await;
            let why = match self.for_controllers {
                true => within(client.steps(), RESPONSE_TIMEOUT, client.versions()).await.err(),
                false => within(client.steps(), RESPONSE_TIMEOUT, is_itself(&mut client, &node))
                    .await
                    .err(),
            };
            is_restricted |= why.as_ref().is_some_and(is_denied);
            if let Some(why) = why.filter(|why| !is_denied(why)) {
                let what = format!(
                    "{name}node {id} advertises {advertised}, but cannot be reached there from \
                     this machine: {why}"
                );
                failures.push((node, what, is_silence(&why)));
            } else {
                has_reached_any = true;
                bootstrap.get_or_insert(advertised);
            }
        }

        // A node that is down looks like a wrong address. But the one that has listed the nodes is
        // running, so its address is at fault if it is among the failures.
        for (node, what, is_silent) in failures {
            let may_be_down = is_silent && has_reached_any && !self.leads_to(first, &node).await;
            let fix = if may_be_down { fix_if_down(node.broker_id) } else { hint(node.broker_id) };
            out.push(Finding::new(what, fix));
        }

        if is_restricted {
            let name = &self.name;
            note(&format!("{name}node ids were not checked: DescribeConfigs was denied"));
            out.push(Finding::out_of_reach(
                format_args!("the node ids behind {}", self.address),
                "it needs DescribeConfigs on the cluster",
            ));
        }
        let client = bootstrap.map(|address| self.client_of(address, properties)).transpose()?;
        Ok(client.map(|client| Session { client, is_restricted }))
    }

    /// Whether `first`, the client of this listener, is known to be connected to `node`.
    async fn leads_to(&self, first: &mut Admin, node: &DescribeClusterBroker) -> bool {
        self.is_for_clients()
            && within(first.steps(), RESPONSE_TIMEOUT, Box::pin(is_itself(first, node)))
                .await
                .is_ok()
    }
}

/// Whether the client has the listener's security protocol and one of its mechanisms.
fn suits(client: &ClientProperties, listener: &Listener) -> bool {
    let credentials = client.credentials();
    let has_mechanism = match (&credentials.login, &listener.sasl) {
        (Some(login), Some(sasl)) => sasl.mechanisms.contains(&login.mechanism),
        (login, sasl) => login.is_none() && sasl.is_none(),
    };
    has_mechanism && credentials.tls.is_some() == listener.tls.is_some()
}

fn is_denied(error: &AdminError) -> bool {
    error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
}

/// Whether nothing has responded, as opposed to another node, or one with the wrong certificate.
fn is_silence(error: &AdminError) -> bool {
    matches!(error, AdminError::NoNode { .. }) || error.code() == Some(ErrorCode::RequestTimedOut)
}

fn fix_if_down(id: i32) -> String {
    format!(
        "node {id} is probably stopped, paused or overloaded, as other nodes can be reached: start \
         or resume it, and check its log. If it runs normally, check the firewall and the address \
         that it advertises"
    )
}

fn hint(id: i32) -> String {
    format!(
        "set advertised.listeners of node {id} to an address that its clients can reach; if they \
         are in a different network than this machine, run the check from there"
    )
}

/// Only the broker itself reports its own config.
async fn is_itself(client: &mut Admin, node: &DescribeClusterBroker) -> Result<(), AdminError> {
    broker_configs(client, node.broker_id, &["node.id"]).await.map(|_| ())
}
