//! The web console: the cluster in a browser. It is an ordinary client, authenticated as the
//! broker, so that every node can show all of the cluster; [`Viewer`] limits that to a user's ACLs.
//!
//! * [`layout`]: frame, style, what all views share; [`total`]: sums with unknown parts.
//! * [`table`]: sorting and paging; `console.js`: refresh in place, and local times.
//! * [`cluster`]: requests to brokers that may be down; [`lag`]: how far groups are behind.
//! * [`records`]: browsing, search and tail; [`schemas`]: decoding; [`worker`]: their thread.
//! * [`history`]: what the plots are made of, [`sampler_driver`] fills it, [`plot`] draws.
//! * [`health`]: `doctor`'s findings for the overview.
//! * One file a view; [`actions`]: the forms that write; [`connect`]: Kafka Connect.
//!
//! A page loads only the console's own two scripts, under a strict content security policy, and
//! shows the contents of records only as text. Status pages refresh every 10 s, and keep the focus
//! and the open sections. While text is selected or the node does not respond, they say that they
//! are out of date.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

mod access;
pub mod actions;
mod assignments;
mod brokers;
mod cluster;
pub mod connect;
pub mod download;
mod groups;
pub mod health;
mod history;
mod lag;
mod layout;
mod maintenance;
mod overview;
mod plot;
mod query;
mod records;
mod reports;
mod sampler_driver;
pub mod schemas;
mod share_group;
pub mod sign_in;
mod table;
mod topics;
mod total;
mod transactions;
mod viewer;
mod worker;

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use maud::Markup;
use tokio::{sync::Semaphore, time::timeout};

use self::{
    cluster::{Cluster, unavailable},
    history::History,
    layout::{Document, failure},
    query::Query,
    schemas::registry::{Origin, Registry},
};
pub use self::{
    query::{href, under_prefix},
    viewer::{Account, Viewer},
};
use vltava_client::{
    admin, base, config, metadata, net, notice::harmless, now_ms, os, record, sched, security, wire,
};

use crate::{
    base::ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, GroupIdNotFound,
        TopicAuthorizationFailed, UnknownTopicOrPartition,
    },
    config::http::SchemaRegistry,
    net::Credentials,
};
use admin::{Admin, AdminError, Bootstrap, ClientProperties};

/// How long a request to this node is retried, in milliseconds.
const RETRY_MS: u64 = 1_000;
/// The limit for a whole page, below that of the HTTP listener.
const PAGE_TIMEOUT: Duration = Duration::from_secs(20);
/// How many requests read records at a time, which bounds their memory.
const SCANS_MAX: usize = 2;

/// Why a group rebalanced, and how often; known where the group is coordinated.
pub type Reasons = Vec<(String, u64)>;

/// The page of one cluster.
pub struct Page {
    bootstrap: String,
    credentials: Credentials,
    /// Known from the first response of this node.
    cluster_id: OnceLock<String>,
    name: Option<String>,
    doctor: Option<health::Doctor>,
    history: Mutex<History>,
    reasons: Box<dyn Fn(&str) -> Reasons + Send + Sync>,
    quorum_problem: Box<dyn Fn() -> Option<String> + Send + Sync>,
    registry: Option<Registry>,
    own_registry: Option<Arc<vltava_registry::Registry>>,
    connect: Vec<connect::workers::Workers>,
    /// The brokers that did not respond when they were last queried.
    suspects: Mutex<BTreeSet<i32>>,
    scans: Semaphore,
    walks: Arc<Semaphore>,
    writers: actions::Writers,
    tickets: actions::Tickets,
}

impl fmt::Debug for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Page").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

/// What a browser gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageResponse {
    /// The HTTP status.
    pub status: u16,
    /// Its Content-Type.
    pub content_type: &'static str,
    /// The text.
    pub body: String,
}

/// What a browser may do with every response: load the style, the icon, the scripts and pages from
/// here, and nothing else from anywhere.
pub const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; img-src 'self'; \
     script-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; \
     frame-ancestors 'none'";

/// What a view comes to.
type Shown = Result<Document, AdminError>;

impl Page {
    /// The page of the cluster that `bootstrap` (`host:port`, …) is of. `reasons` returns why a
    /// group rebalanced, as far as this node knows.
    #[must_use]
    pub fn new(
        bootstrap: String,
        reasons: impl Fn(&str) -> Reasons + Send + Sync + 'static,
    ) -> Self {
        Self {
            bootstrap,
            credentials: Credentials::default(),
            cluster_id: OnceLock::new(),
            name: None,
            doctor: None,
            history: Mutex::default(),
            reasons: Box::new(reasons),
            quorum_problem: Box::new(|| None),
            registry: None,
            own_registry: None,
            connect: Vec::new(),
            suspects: Mutex::default(),
            scans: Semaphore::new(SCANS_MAX),
            walks: Arc::new(Semaphore::new(records::walk::WALKS_MAX)),
            writers: actions::Writers::Nobody,
            tickets: actions::Tickets::default(),
        }
    }

    /// The same, with a warning on every page while `problem` returns why this node has no current
    /// metadata.
    #[must_use]
    pub fn with_quorum_check(
        self,
        problem: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self { quorum_problem: Box::new(problem), ..self }
    }

    /// The same, decoding records with the schemas of `registry`.
    #[must_use]
    pub fn with_schema_registry(self, registry: Option<SchemaRegistry>) -> Self {
        Self {
            registry: registry.map(|config| Registry::new(Origin::Remote(config.into()))),
            ..self
        }
    }

    /// The same, showing the built-in registry. It decodes records unless another is configured.
    #[must_use]
    pub fn with_own_registry(self, own_registry: Option<Arc<vltava_registry::Registry>>) -> Self {
        let registry =
            self.registry.or_else(|| own_registry.clone().map(Origin::Own).map(Registry::new));
        Self { registry, own_registry, ..self }
    }

    /// The same, authenticating its requests.
    #[must_use]
    pub fn coming_in(self, credentials: Credentials) -> Self {
        Self { credentials, ..self }
    }

    /// The response to GET `path`, with its query string. It has only what `viewer`
    /// may see.
    pub async fn respond(&self, viewer: &Viewer, path: &str, query: &str) -> PageResponse {
        if let Some(file) = asset(path) {
            return file;
        }
        let query = Query::parse(query);
        let view = timeout(PAGE_TIMEOUT, Box::pin(self.load(viewer, path, &query)));
        // Records have their own order, over all pages.
        let loaded =
            if path == "/messages" { view.await } else { table::within(&query, view).await };
        let mut document = loaded.unwrap_or_else(|_| {
            let seconds = PAGE_TIMEOUT.as_secs();
            explain(&unavailable(format!("The brokers did not respond within {seconds} s.")))
        });
        if let Some(cause) = (self.quorum_problem)() {
            let warning = format!(
                "No controller quorum: {cause}. Brokers, leaders and replicas are shown as last \
                 known, and failed brokers are not replaced. Start the controllers that are down, \
                 or check the network."
            );
            document.warnings.insert(0, warning);
        }
        self.render(viewer, document)
    }

    fn render(&self, viewer: &Viewer, mut document: Document) -> PageResponse {
        let id = self.cluster_id.get().map_or("with an unknown id", String::as_str);
        document.cluster = Some(format!("{id} at {}", self.bootstrap));
        document.cluster_name.clone_from(&self.name);
        html(document.status, document.render(Some(viewer)))
    }

    async fn load(&self, viewer: &Viewer, path: &str, query: &Query) -> Document {
        if let Some(name) = path.strip_prefix("/do/") {
            return self.form(viewer, name, query).await;
        }
        let cluster = &match Cluster::open(self).await {
            Ok(cluster) => cluster,
            Err(e) => return explain(&e),
        };
        let shown = match path {
            "/" => self.overview(cluster, viewer).await,
            "/brokers" => self.brokers(cluster, viewer).await,
            "/broker" => self.broker(cluster, viewer, query).await,
            "/topics" => self.topics(cluster, viewer, query).await,
            "/topic" => self.topic(cluster, viewer, query).await,
            "/messages" => self.messages(cluster, viewer, query).await,
            "/schemas" => Ok(self.schemas(viewer, query).await),
            "/connect" => Box::pin(self.connectors(viewer, query)).await,
            "/connector" => Box::pin(self.connector(viewer, query)).await,
            "/groups" => groups::groups(cluster, viewer, query).await,
            "/group" => self.group(cluster, viewer, query).await,
            "/share-group" => self.share_group(cluster, viewer, query).await,
            "/transactions" => transactions::transactions(cluster, viewer, query).await,
            "/maintenance" => maintenance::maintenance(cluster, viewer).await,
            "/acls" => access::acls(cluster, viewer, query).await,
            "/users" => access::users(cluster, viewer, query).await,
            "/quotas" => access::quotas(cluster, viewer, query).await,
            _ => return failure(404, "Not found", "This page does not exist."),
        };
        let mut document = shown.unwrap_or_else(|e| explain(&e));
        document.warnings = cluster.warnings();
        document
    }

    /// A client of this node.
    fn admin(&self) -> Result<Admin, AdminError> {
        self.admin_at(self.bootstrap.clone(), RETRY_MS)
    }

    fn admin_at(&self, address: String, retry_ms: u64) -> Result<Admin, AdminError> {
        let properties = ClientProperties::read(None).map_err(AdminError::Usage)?;
        let properties = properties.within(retry_ms).coming_in(self.credentials.clone());
        Ok(Admin::new(&Bootstrap::Servers(address), properties)?.silent())
    }

    fn lock_suspects(&self) -> MutexGuard<'_, BTreeSet<i32>> {
        self.suspects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_history<T>(&self, read: impl FnOnce(&mut History) -> T) -> T {
        read(&mut self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The page that replaces a view that failed.
fn explain(error: &AdminError) -> Document {
    let (status, title) = match (error, error.code()) {
        (
            _,
            Some(TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed),
        ) => (403, "Access denied"),
        (AdminError::Usage(_), _) | (_, Some(GroupIdNotFound | UnknownTopicOrPartition)) => {
            (404, "Not found")
        }
        _ => (502, "Failed to load the page"),
    };
    match error {
        AdminError::NoNode { call, last } => {
            failure(status, title, &format!("{call} failed: {last}"))
        }
        other => failure(status, title, &other.to_string()),
    }
}

/// The static file at `path`, which needs no sign-in.
#[must_use]
pub fn asset(path: &str) -> Option<PageResponse> {
    let (content_type, text) = match path {
        "/style.css" => ("text/css; charset=utf-8", layout::STYLE),
        "/icon.svg" => ("image/svg+xml", layout::ICON),
        "/console.js" => ("text/javascript; charset=utf-8", include_str!("console.js")),
        "/records.js" => ("text/javascript; charset=utf-8", include_str!("records/records.js")),
        _ => return None,
    };
    Some(PageResponse { status: 200, content_type, body: text.to_owned() })
}

/// A document. Our own markup has no character that is obeyed: those that are found came from users.
fn html(status: u16, markup: Markup) -> PageResponse {
    let body = harmless(&markup.into_string()).into_owned();
    PageResponse { status, content_type: "text/html; charset=utf-8", body }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_told_and_not_sent() {
        let response = html(200, failure(404, "a\u{1b}[2J", "b\u{202e}").render(None));
        assert!(response.body.contains("a\\u{1b}[2J") && response.body.contains("b\\u{202e}"));
        assert!(!response.body.contains(['\u{1b}', '\u{202e}']));
    }
}
