//! Checks the health of a node on this host, at the address in its own configuration,
//! and creates its initial topics the same way.

use std::{io, time::Duration};

use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties},
    local_client::{NodeIdentity, Verification},
};
use crate::{
    base::ErrorCode,
    config::{SecurityProtocol, ServerConfig, load::container::InitialTopic},
    net::Steps,
    os::marker::Marker,
    wire::api::topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
};

/// How long the node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const NO_CREDENTIALS: &str = "the node has no credentials for any of its listeners";

/// Checks whether the node that `config` describes takes part in its cluster.
///
/// # Errors
/// One line: it does not respond, or its cluster does not count on it.
pub fn probe(config: &ServerConfig) -> Result<(), String> {
    connect(config)?;
    if Unapplied::exists(config) { Err(Unapplied::NOTICE.to_owned()) } else { Ok(()) }
}

/// Held by a broker until its `vltava.apply.dir` is applied. The health check's process can see it.
#[derive(Debug)]
pub struct Unapplied {
    _marker: Marker,
}

impl Unapplied {
    /// What the probes say meanwhile.
    pub const NOTICE: &str = "vltava.apply.dir is not applied yet; the node's log has any error";

    fn name(config: &ServerConfig) -> String {
        let first = config
            .listeners
            .first()
            .map(|l| format!("{}-{:.60}", l.endpoint.port, l.endpoint.host));
        format!("vltava-apply-{}", first.unwrap_or_default())
    }

    /// The directory that this node applies.
    #[must_use]
    pub fn dir(config: &ServerConfig) -> Option<String> {
        Some(config.layers.get::<String>("vltava.apply.dir"))
            .filter(|dir| config.roles.broker && !dir.is_empty())
    }

    /// # Errors
    /// Another node has the same listener.
    pub fn hold(config: &ServerConfig) -> io::Result<Self> {
        Ok(Self { _marker: Marker::hold(&Self::name(config))? })
    }

    /// Whether the node of `config` holds it.
    #[must_use]
    pub fn exists(config: &ServerConfig) -> bool {
        Self::dir(config).is_some() && Marker::is_held(&Self::name(config))
    }
}

/// Creates `topic` with the node's own credentials, unless it exists. False if too few brokers are
/// active yet.
///
/// # Errors
/// One line: the node does not respond, or rejects the topic.
pub fn create_topic(config: &ServerConfig, topic: &InitialTopic) -> Result<bool, String> {
    let policy = |policy: &String| CreatableTopicConfig {
        name: "cleanup.policy".to_owned(),
        value: Some(policy.clone()),
    };
    let topics = vec![CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions,
        replication_factor: topic.replicas,
        assignments: Vec::new(),
        configs: topic.cleanup_policy.iter().map(policy).collect(),
    }];
    let request = CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    let mut node = connect(config)?;
    let created = admin::run(async {
        let response =
            node.call(&request, |r| r.topics.first().map_or(ErrorCode::None, |t| t.error_code));
        let mut topics = response.await?.topics.into_iter();
        topics.try_for_each(|topic| AdminError::check(topic.error_code, topic.error_message))
    });
    match created {
        Err(e) if e.code() == Some(ErrorCode::InvalidReplicationFactor) => Ok(false),
        Err(e) if e.code() != Some(ErrorCode::TopicAlreadyExists) => Err(e.to_string()),
        _ => Ok(true),
    }
}

/// A silent client with the node's own credentials, which has not connected yet.
///
/// # Errors
/// One line: the node has no credentials, or its keystore cannot be read.
pub fn node_client(config: &ServerConfig, retry_backoff: Duration) -> Result<Admin, String> {
    let identities = identities(config);
    let identity = identities.first().ok_or(NO_CREDENTIALS)?;
    let admin =
        client(config, identity, Verification::OwnCertificate).map_err(|e| e.to_string())?;

    let backoff = ("retry.backoff.ms".to_owned(), retry_backoff.as_millis().to_string());
    let credentials = admin.properties().credentials().clone();
    let properties = ClientProperties::of([backoff].into())?.coming_in(credentials);
    Ok(admin.with_properties(properties).silent())
}

fn identities(config: &ServerConfig) -> Vec<NodeIdentity> {
    let listeners = config.listeners.iter().filter(|l| l.for_controllers != config.roles.broker);
    let identities = listeners.map(|listener| NodeIdentity::of(config, listener));
    let mut identities: Vec<_> = identities.filter(NodeIdentity::can_authenticate).collect();
    // Each failed authentication is logged, so the listeners most likely to accept come first.
    identities.sort_by_key(|i| {
        (i.listener.endpoint.protocol != SecurityProtocol::Plaintext, !i.is_internal)
    });
    identities
}

/// A client of the node, if the node takes part in its cluster.
fn connect(config: &ServerConfig) -> Result<Admin, String> {
    let mut rejection = None;
    for identity in &identities(config) {
        let address = &identity.address;
        let mut how = Verification::OwnCertificate;
        let mut outcome = is_member(config, identity, how);
        if identity.listener.tls.is_some() && outcome.as_ref().is_err_and(is_about_credentials) {
            // During a renewal the keystore differs from the certificate in use.
            how = Verification::AnyHost;
            outcome = is_member(config, identity, how);
        }
        match outcome {
            Ok(true) => return client(config, identity, how).map_err(|e| e.to_string()),
            Ok(false) => {
                let id = config.node_id.0;
                return Err(format!("{address}: broker {id} is not yet active in the cluster"));
            }
            Err(e) if is_about_credentials(&e) => {
                rejection.get_or_insert_with(|| format!("{address}: {e}"));
            }
            Err(e) => return Err(format!("{address}: {e}")),
        }
    }
    Err(rejection.unwrap_or_else(|| NO_CREDENTIALS.to_owned()))
}

fn is_about_credentials(error: &AdminError) -> bool {
    matches!(error, AdminError::NotLetIn { .. } | AdminError::Usage(_))
}

fn client(
    config: &ServerConfig,
    identity: &NodeIdentity,
    how: Verification,
) -> Result<Admin, AdminError> {
    let address = identity.address.clone();
    let is_broker = config.roles.broker;
    let to = if is_broker { Bootstrap::Servers(address) } else { Bootstrap::Controllers(address) };
    Admin::new(&to, identity.properties(how).map_err(AdminError::Usage)?)
}

fn is_member(
    config: &ServerConfig,
    identity: &NodeIdentity,
    how: Verification,
) -> Result<bool, AdminError> {
    let (mut node, is_broker) = (client(config, identity, how)?, config.roles.broker);
    match admin::run(within(node.steps(), RESPONSE_TIMEOUT, node.describe_cluster(false))) {
        Ok(cluster) => {
            Ok(!is_broker || cluster.brokers.iter().any(|b| b.broker_id == config.node_id.0))
        }
        // On a controller this request needs ALTER, which a node need not have.
        Err(e) if !is_broker && e.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
        Err(e) => Err(e),
    }
}

/// The response, or `RequestTimedOut`. `steps` are those of the client that sends the request.
pub(super) async fn within<T>(
    steps: Steps,
    timeout: Duration,
    response: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    steps.within(timeout, Box::pin(response)).await.map_err(|step| {
        let step = step.map(|step| format!(": {step}")).unwrap_or_default();
        let message = Some(format!("no response within {} s{step}", timeout.as_secs()));
        AdminError::Rejected { code: ErrorCode::RequestTimedOut, message }
    })?
}
