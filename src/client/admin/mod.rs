//! A client for the admin tools: finds a live node, negotiates versions, sends, and retries
//! where that can help (`KafkaAdminClient`). Every tool sends a few requests and exits, so they
//! are sent sequentially. Uses `wire` and `net`.
//!
//! * [`error`]: why a request failed.
//! * `properties`: the client's properties file.
//! * [`partitions`], [`groups`], [`configs`]: requests that several tools send.

pub mod acls;
pub mod backup;
pub mod changes;
pub mod configs;
pub mod coordinators;
pub mod credentials;
pub mod delegation_tokens;
pub mod error;
mod failure;
mod fan_out;
pub mod groups;
pub mod lists;
mod log_ends;
mod manage;
pub mod node_principals;
pub mod overload;
pub mod partitions;
mod properties;
pub mod repeats;
pub mod rules;
pub mod safe_copies;
pub mod scram;
pub mod scrubbers;
pub mod share_groups;
mod tier;
pub mod topics;
pub mod units;

use std::time::Duration;

use tokio::time::Instant;

use self::failure::Failure;
use crate::{
    base::ErrorCode,
    net::{PeerClient, PeerConfig, Steps},
    wire::{
        Request,
        api::{
            groups::FindCoordinatorRequest,
            metadata::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse},
            versions::{ApiVersionsRequest, ApiVersionsResponse},
        },
        frame::{self, ApiKey},
        scrub,
    },
};

pub use error::AdminError;
pub use properties::ClientProperties;

/// A tool that has no response after this time says what it waits for.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// What the tools are known by to the server (KIP-511).
const SOFTWARE: &str = "vltava";

/// What `--bootstrap-server` or `--bootstrap-controller` names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bootstrap {
    /// Brokers.
    Servers(String),
    /// Controllers.
    Controllers(String),
}

/// Where a node is: host and port.
pub type Address = (String, u16);

/// The destination of a request.
#[derive(Debug, Clone, Copy)]
enum Route<'a> {
    /// Any node, or the active controller where controllers are spoken to.
    Any,
    /// This node and no other.
    Node(&'a Address),
    /// The coordinator of a key, by [`KeyType`].
    Coordinator(KeyType, &'a str),
}

/// What a coordinator's key is.
#[derive(Debug, Clone, Copy)]
pub enum KeyType {
    /// The id of a group.
    Group = 0,
    /// A transactional id.
    Transaction = 1,
}

/// A connection, and the versions that its peer serves.
#[derive(Debug)]
struct Connection {
    address: Address,
    peer: PeerClient,
    versions: ApiVersionsResponse,
}

/// The client.
#[derive(Debug)]
pub struct Admin {
    bootstrap: Vec<Address>,
    /// Whether controllers are spoken to, not brokers.
    controllers: bool,
    properties: ClientProperties,
    open: Option<Connection>,
    /// Connections to nodes that were turned away from.
    others: Vec<Connection>,
    /// The node to switch to, where a response named it.
    next: Option<Address>,
    tried: usize,
    correlation_id: i32,
    /// Whether a user is watching, who is notified of long waits.
    is_watched: bool,
    /// Whether the last request was sent again because its response was lost.
    has_repeated: bool,
    software: &'static str,
    steps: Steps,
}

impl Admin {
    /// A client that has sent nothing yet.
    ///
    /// # Errors
    /// One line: an address is none.
    pub fn new(to: &Bootstrap, properties: ClientProperties) -> Result<Self, AdminError> {
        let (key, text, controllers) = match to {
            Bootstrap::Servers(text) => ("bootstrap.servers", text, false),
            Bootstrap::Controllers(text) => ("bootstrap.controllers", text, true),
        };
        let bootstrap = crate::bootstrap::parse(key, text).map_err(AdminError::Usage)?;
        Ok(Self {
            bootstrap,
            controllers,
            properties,
            open: None,
            others: Vec::new(),
            next: None,
            tried: 0,
            correlation_id: 0,
            is_watched: true,
            has_repeated: false,
            software: SOFTWARE,
            steps: Steps::default(),
        })
    }

    /// A client of one broker for VltavaScrub. It retries only briefly: a broker that is down is a result.
    pub fn scrub_client(&self, broker: Address) -> Self {
        Self {
            bootstrap: vec![broker],
            properties: self.properties.clone().within(1000),
            open: None,
            others: Vec::new(),
            next: None,
            is_watched: false,
            has_repeated: false,
            software: scrub::SOFTWARE,
            steps: Steps::default(),
            ..*self
        }
    }

    /// The same, which does not report what it waits for.
    pub fn silent(self) -> Self {
        Self { is_watched: false, ..self }
    }

    /// The progress of this client's connections, by which to time a probe. A client that is
    /// derived from this one has its own.
    pub fn steps(&self) -> Steps {
        self.steps.clone()
    }

    /// Whether the node that responded last has this API.
    pub fn serves(&self, key: ApiKey) -> bool {
        self.open.as_ref().is_some_and(|open| common_version(key, &open.versions).is_some())
    }

    /// Whether controllers are spoken to, not brokers.
    pub fn speaks_to_controllers(&self) -> bool {
        self.controllers
    }

    /// Switches to another node with the next request.
    pub fn switch_to(&mut self, host: &str, port: u16) {
        let address = (host.to_owned(), port);
        if self.open.as_ref().is_none_or(|c| c.address != address) {
            self.others.extend(self.open.take());
            let known = self.others.iter().position(|c| c.address == address);
            self.open = known.map(|at| self.others.swap_remove(at));
        }
        self.next = Some(address);
    }

    /// Calls the current node. If `error` finds in the response that it is not the active
    /// controller, that one is found and called; a node that cannot be reached gives way to the
    /// next.
    ///
    /// # Errors
    /// See [`AdminError`]. Other errors in the response are the caller's.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        error: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, AdminError> {
        self.persist(Route::Any, request, error).await
    }

    /// Calls this node and no other.
    ///
    /// # Errors
    /// See [`AdminError`]. Errors in the response are the caller's.
    pub async fn call_node<R: Request>(
        &mut self,
        node: &Address,
        request: &R,
    ) -> Result<R::Response, AdminError> {
        self.persist(Route::Node(node), request, |_| ErrorCode::None).await
    }

    /// Calls the coordinator of `key`, and the next one if `error` finds in the response that it
    /// moved.
    ///
    /// # Errors
    /// See [`AdminError`]. Other errors in the response are the caller's.
    pub async fn call_coordinator<R: Request>(
        &mut self,
        kind: KeyType,
        key: &str,
        request: &R,
        error: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, AdminError> {
        self.persist(Route::Coordinator(kind, key), request, error).await
    }

    async fn persist<R: Request>(
        &mut self,
        route: Route<'_>,
        request: &R,
        error: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, AdminError> {
        let begun = Instant::now();
        let deadline = begun + self.properties.api_timeout;
        let mut silent_until = self.is_watched.then(|| begun + SILENCE_MAX);
        self.has_repeated = false;
        let mut last = String::new();
        loop {
            let waiting = format!(
                "waiting for {}, up to {} s{last}",
                self.awaited(route),
                self.properties.api_timeout.as_secs()
            );
            let attempt = self.routed(route, request);
            let why = match telling(attempt, &mut silent_until, &waiting).await {
                Ok(response) => {
                    let code = error(&response);
                    if !is_for_later(code) {
                        return Ok(response);
                    }
                    if self.controllers {
                        self.find_active_controller().await;
                    }
                    match code == ErrorCode::NotController && !self.controllers {
                        true => {
                            format!("{code} (a controller's port needs --bootstrap-controller)")
                        }
                        false => code.to_string(),
                    }
                }
                Err(Failure::Final(e)) => return Err(e),
                Err(Failure::Passing(why)) => {
                    self.has_repeated |= self.open.is_some();
                    (self.open, self.next) = (None, None);
                    why
                }
            };
            let again = Instant::now() + self.properties.retry_backoff;
            if again >= deadline {
                return Err(AdminError::NoNode { call: R::KEY, last: why });
            }
            last = format!(": {why}");
            tokio::time::sleep_until(again).await;
        }
    }

    /// One attempt at the node that `route` leads to.
    async fn routed<R: Request>(
        &mut self,
        route: Route<'_>,
        request: &R,
    ) -> Result<R::Response, Failure> {
        match route {
            Route::Any => {}
            Route::Node((host, port)) => self.switch_to(host, *port),
            Route::Coordinator(kind, key) => {
                let (_, (host, port)) = self.find_coordinator(kind, key).await?;
                self.switch_to(&host, port);
            }
        }
        self.attempt(request).await
    }

    /// The id and the address of the coordinator of `key`.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn coordinator(
        &mut self,
        kind: KeyType,
        key: &str,
    ) -> Result<(i32, Address), AdminError> {
        let deadline = Instant::now() + self.properties.api_timeout;
        loop {
            let last = match self.find_coordinator(kind, key).await {
                Ok(found) => return Ok(found),
                Err(Failure::Final(e)) => return Err(e),
                Err(Failure::Passing(why)) => why,
            };
            (self.open, self.next) = (None, None);
            let again = Instant::now() + self.properties.retry_backoff;
            if again >= deadline {
                return Err(AdminError::NoNode { call: ApiKey::FindCoordinator, last });
            }
            tokio::time::sleep_until(again).await;
        }
    }

    /// Calls this node once.
    ///
    /// # Errors
    /// See [`AdminError`]; none if the node cannot be reached, which is `Ok(None)`.
    async fn call_once<R: Request>(
        &mut self,
        node: &Address,
        request: &R,
    ) -> Result<Option<R::Response>, AdminError> {
        match self.routed(Route::Node(node), request).await {
            Ok(response) => Ok(Some(response)),
            Err(Failure::Final(e)) => Err(e),
            Err(Failure::Passing(_)) => {
                (self.open, self.next) = (None, None);
                Ok(None)
            }
        }
    }

    /// The coordinator's id and address.
    async fn find_coordinator(
        &mut self,
        kind: KeyType,
        key: &str,
    ) -> Result<(i32, Address), Failure> {
        let request = FindCoordinatorRequest {
            key: key.to_owned(),
            key_type: match kind {
                KeyType::Group => 0,
                KeyType::Transaction => 1,
            },
            coordinator_keys: vec![key.to_owned()],
        };
        let response = self.attempt(&request).await?;
        let (code, message, id, host, port) = match response.coordinators.into_iter().next() {
            Some(c) => (c.error_code, c.error_message, c.node_id, c.host, c.port),
            None => (
                response.error_code,
                response.error_message,
                response.node_id,
                response.host,
                response.port,
            ),
        };
        if code.is_retriable() {
            return Err(Failure::Passing(code.to_string()));
        }
        AdminError::check(code, message).map_err(Failure::Final)?;
        let port = u16::try_from(port);
        let port = port.map_err(|_| {
            Failure::Passing(format!("the coordinator of {key} has an invalid port"))
        })?;
        Ok((id, (host, port)))
    }

    /// Queries a controller for the active one, and switches to it.
    async fn find_active_controller(&mut self) {
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        let Ok(response) = self.attempt(&request).await else {
            self.open = None;
            return;
        };
        let active = response.brokers.iter().find(|b| b.broker_id == response.controller_id);
        match active.and_then(|b| Some((b, u16::try_from(b.port).ok()?))) {
            Some((node, port)) => self.switch_to(&node.host, port),
            None => self.open = None,
        }
    }

    async fn attempt<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let connection = match self.open.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let connection = self.open.insert(connection);
        let version = common_version(R::KEY, &connection.versions);
        let version = version.ok_or(Failure::Final(AdminError::Unsupported(R::KEY)))?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let (id, client) = (self.correlation_id, self.properties.client_id.as_str());
        call(connection, request, version, (id, client)).await
    }

    /// The node to connect to next: the one that was named, or the next of the bootstrap list.
    fn next_node(&self) -> (String, u16) {
        let listed = || self.bootstrap.get(self.tried % self.bootstrap.len().max(1));
        self.next.as_ref().or_else(listed).cloned().unwrap_or_default()
    }

    /// What the next request waits for.
    fn awaited(&self, route: Route<'_>) -> String {
        match (route, &self.open, self.next_node()) {
            (Route::Node((host, port)), ..) => format!("{host}:{port}"),
            (_, None, (host, port)) => format!("{host}:{port}"),
            (_, Some(Connection { address: (host, port), .. }), _) => {
                format!("a response from {host}:{port}")
            }
        }
    }

    /// Connects to the next node, and queries its API versions.
    async fn connect(&mut self) -> Result<Connection, Failure> {
        let (host, port) = self.next_node();
        if self.next.take().is_none() {
            self.tried += 1;
        }
        let config = PeerConfig {
            request_timeout: self.properties.request_timeout,
            credentials: self.properties.credentials.clone(),
            steps: self.steps(),
            ..PeerConfig::default()
        };
        let peer = PeerClient::connect(&host, port, &config).await.map_err(Failure::of)?;
        let address = (host, port);
        let mut connection = Connection { address, peer, versions: ApiVersionsResponse::default() };
        let request = ApiVersionsRequest {
            client_software_name: self.software.to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..Default::default()
        };
        let as_ = (0, self.properties.client_id.as_str());
        let versions = call(&mut connection, &request, 3, as_).await?;
        AdminError::check(versions.error_code, None).map_err(Failure::Final)?;
        connection.versions = versions;
        Ok(connection)
    }

    /// What the node at hand serves; connects if none is at hand.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn versions(&mut self) -> Result<ApiVersionsResponse, AdminError> {
        let request = ApiVersionsRequest {
            client_software_name: SOFTWARE.to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..Default::default()
        };
        let response = self.call(&request, |r| r.error_code).await?;
        AdminError::check(response.error_code, None)?;
        Ok(response)
    }

    /// DescribeCluster, of the kind of node that is spoken to.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn describe_cluster(
        &mut self,
        include_fenced_brokers: bool,
    ) -> Result<DescribeClusterResponse, AdminError> {
        let request = DescribeClusterRequest {
            endpoint_type: if self.controllers { 2 } else { 1 },
            include_fenced_brokers,
            ..Default::default()
        };
        let response = match self.call(&request, |r| r.error_code).await {
            Err(AdminError::Unsupported(_)) if !self.controllers => {
                self.cluster_by_metadata().await?
            }
            response => response?,
        };
        AdminError::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }

    /// Switches to `node`.
    ///
    /// # Errors
    /// `Usage` if its port is none.
    pub fn switch_to_node(&mut self, node: &DescribeClusterBroker) -> Result<(), AdminError> {
        let port = u16::try_from(node.port)
            .map_err(|_| AdminError::Usage(format!("{} is not a valid port", node.port)))?;
        self.switch_to(&node.host, port);
        Ok(())
    }
}

/// Awaits `attempt`. If `silent_until` comes first, reports what it waits for, once.
async fn telling<T>(
    attempt: impl Future<Output = T>,
    silent_until: &mut Option<Instant>,
    waiting: &str,
) -> T {
    tokio::pin!(attempt);
    if let Some(until) = *silent_until {
        tokio::select! {
            biased;
            done = &mut attempt => return done,
            () = tokio::time::sleep_until(until) => {}
        }
        *silent_until = None;
        crate::notice::note(waiting);
    }
    attempt.await
}

/// Whether another node has to be tried, or this one a little later.
fn is_for_later(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::ConcurrentTransactions
    )
}

fn common_version(key: ApiKey, served: &ApiVersionsResponse) -> Option<i16> {
    let theirs = served.api_keys.iter().find(|k| k.api_key == key.code());
    if key == ApiKey::ApiVersions {
        // The first request is in a version that every node knows.
        return Some(theirs.map_or(3, |k| k.max_version.clamp(3, key.max_version())));
    }
    let theirs = theirs?;
    let mine = match key {
        // Later versions name topics by their ids, and people do not.
        ApiKey::OffsetFetch | ApiKey::OffsetCommit => 9,
        _ => key.max_version(),
    };
    let version = theirs.max_version.min(mine);
    (version >= theirs.min_version.max(key.min_version())).then_some(version)
}

async fn call<R: Request>(
    connection: &mut Connection,
    request: &R,
    version: i16,
    (correlation_id, client_id): (i32, &str),
) -> Result<R::Response, Failure> {
    let cannot =
        |e: &dyn std::fmt::Display| Failure::Final(AdminError::Usage(format!("{}: {e}", R::KEY)));
    let frame = frame::encode_request(correlation_id, Some(client_id), request, version);
    let frame = frame.map_err(|e| cannot(&e))?;
    let reply = connection.peer.call(frame).await.map_err(|e| Failure::of_request(R::KEY, e))?;
    let (_, response) =
        frame::decode_response::<R::Response>(&reply, version).map_err(|e| cannot(&e))?;
    Ok(response)
}

/// Runs a tool's requests to their end.
///
/// # Errors
/// Those of `queries`; or one line if the system refuses a runtime.
pub fn run<T>(queries: impl Future<Output = Result<T, AdminError>>) -> Result<T, AdminError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|e| AdminError::Usage(format!("failed to start the async runtime: {e}")))?;
    runtime.block_on(queries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::versions::ApiVersion;

    #[test]
    fn versions_meet_in_the_middle() {
        let served = |min_version, max_version| ApiVersionsResponse {
            api_keys: vec![ApiVersion { api_key: 60, min_version, max_version }],
            ..Default::default()
        };
        let meet = |min, max| common_version(ApiKey::DescribeCluster, &served(min, max));
        assert_eq!(
            [meet(0, 9), meet(0, 1), meet(2, 3), meet(3, 4)],
            [Some(2), Some(1), Some(2), None]
        );
        assert_eq!(common_version(ApiKey::Metadata, &served(0, 1)), None);
    }

    #[test]
    fn addresses_are_checked_before_anything_is_asked() {
        let new = |text: &str| {
            Admin::new(&Bootstrap::Servers(text.to_owned()), ClientProperties::read(None).unwrap())
        };
        assert!(new("").is_err());
        assert!(new("host").is_err());
        assert_eq!(new("a:1, b:2").unwrap().bootstrap.len(), 2);
    }
}
