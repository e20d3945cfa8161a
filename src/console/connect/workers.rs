//! The REST client of one Connect cluster.
//!
//! Every URL is a configured one plus a path that is built here; redirects are errors. A read takes
//! the first good response of any worker. A write goes to one worker, once: after a lost response, a
//! second attempt could restart a connector twice. No error quotes a response, which may hold secrets.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::{StreamExt as _, stream::FuturesUnordered};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::{
    sync::{Mutex, Semaphore},
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};
use vltava_registry::subject::escape;

use super::{redact::Config, status::Status};
use crate::{
    admin::AdminError,
    base::ErrorCode,
    cluster::unavailable,
    config::{connect::Connect, http::CONNECT},
    net::fetch::{Failure, api::Api},
    os::OsFs,
};

/// For all workers together.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Connect gives a task 5 s to stop.
const WRITE_TIMEOUT: Duration = Duration::from_secs(8);
/// The later workers are queried at even intervals within this time, until one has responded.
const FAILOVER_WITHIN: Duration = Duration::from_secs(1);
/// After this, a renewed truststore or keystore applies.
const CLIENT_LIFETIME: Duration = Duration::from_secs(60);
/// The list of connectors includes all traces.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// For each worker, which bounds the memory of responses.
const REQUESTS_MAX: usize = 4;

/// The path of a connector, with its name as exactly one segment.
pub(crate) struct ConnectorPath(String);

impl ConnectorPath {
    pub(crate) fn of(name: &str) -> Result<Self, AdminError> {
        // URL parsers resolve these even when they are percent-encoded.
        if matches!(name, "" | "." | "..") {
            return Err(AdminError::Usage(format!(
                "No URL can name the connector \"{name}\": create it under another name."
            )));
        }
        Ok(Self(format!("/connectors/{}", escape(name))))
    }
}

#[derive(Deserialize)]
pub(super) struct Listed {
    pub(super) status: Status,
}

pub(crate) struct Worker {
    url: String,
    config: Arc<Connect>,
    /// With its expiry.
    client: Mutex<Option<(Arc<Api>, Instant)>>,
    requests: Semaphore,
}

impl Worker {
    async fn client(&self) -> Result<Arc<Api>, String> {
        let mut kept = self.client.lock().await;
        if let Some((api, _)) = kept.as_ref().filter(|(_, expiry)| *expiry > Instant::now()) {
            return Ok(Arc::clone(api));
        }

        let Connect { basic, bearer, tls, .. } = &*self.config;
        let basic = basic.as_ref().map(|pair| format!("Basic {}", STANDARD.encode(pair.expose())));
        let header = basic.or_else(|| Some(format!("Bearer {}", bearer.as_ref()?.expose())));
        let url = self.url.clone();
        let tls = tls.clone();
        let opened = spawn_blocking(move || Api::open(&url, header, tls, &OsFs)).await;

        let api = Arc::new(opened.map_err(|e| e.to_string())??);
        *kept = Some((Arc::clone(&api), Instant::now() + CLIENT_LIFETIME));
        Ok(api)
    }

    async fn send(&self, method: &str, path: &str, limit: Duration) -> Result<Vec<u8>, Failure> {
        let exchange = Box::pin(async {
            let _permit = self.requests.acquire().await;
            let url = format!("{}{path}", self.url);
            self.client().await?.send(method, &url, String::new(), RESPONSE_BYTES_MAX).await
        });
        timeout(limit, exchange).await.map_err(|_| "timed out".to_owned())?
    }

    async fn get<T>(&self, path: &str, delay: Duration) -> Result<T, Failure>
    where
        T: DeserializeOwned + Send + 'static,
    {
        sleep(delay).await;
        let body = self.send("GET", path, READ_TIMEOUT.saturating_sub(delay)).await?;
        let parsed = spawn_blocking(move || serde_json::from_slice(&body).ok()).await;
        let invalid = || "the response is not that of Kafka Connect 3.0 or later".to_owned().into();
        parsed.ok().flatten().ok_or_else(invalid)
    }

    /// Success means only that Connect has accepted the request.
    pub(crate) async fn change(
        &self,
        method: &str,
        connector: &ConnectorPath,
        operation: &str,
    ) -> Result<(), AdminError> {
        let path = format!("{}/{operation}", connector.0);
        let Err(failure) = self.send(method, &path, WRITE_TIMEOUT).await else { return Ok(()) };

        let why = self.explain(&failure);
        Err(match failure {
            Failure::Rejected(status, _) if !status.is_server_error() => {
                AdminError::Usage(format!("Nothing was changed: {why}."))
            }
            _ => unavailable(format!("The request failed: {why}.")),
        })
    }

    fn explain(&self, failure: &Failure) -> String {
        let fix = match failure {
            Failure::Rejected(status, _) => match status.as_u16() {
                300..=399 => format!("redirects are not followed: correct {CONNECT}urls"),
                401 | 403 => format!("check {CONNECT}basic.auth.user.info or bearer.auth.token"),
                404 => format!("wait until the worker has started, or correct {CONNECT}urls"),
                409 => "the workers are rebalancing: try again".to_owned(),
                _ => "see the worker's log".to_owned(),
            },
            Failure::TooLong(_) => "use the worker's REST API".to_owned(),
            Failure::Tls(_) | Failure::Failed(_) => format!("check the worker and {CONNECT}urls"),
        };
        format!("{}: {failure} ({fix})", self.url)
    }
}

/// A proxy, or a worker that is starting, responds with 404 too.
fn is_unknown_connector(failure: &Failure) -> bool {
    matches!(failure, Failure::Rejected(status, body) if status.as_u16() == 404
        && memchr::memmem::find(body, b"No status found for connector").is_some())
}

pub(crate) struct Workers {
    pub(crate) cluster: String,
    all: Vec<Worker>,
    /// The index of the worker that responded last, which is queried first.
    preferred: AtomicUsize,
}

impl Workers {
    pub(super) fn new(cluster: &str, urls: &[String], config: &Arc<Connect>) -> Self {
        let worker = |url: &String| Worker {
            url: url.clone(),
            config: Arc::clone(config),
            client: Mutex::default(),
            requests: Semaphore::new(REQUESTS_MAX),
        };
        Self {
            cluster: cluster.to_owned(),
            all: urls.iter().map(worker).collect(),
            preferred: AtomicUsize::new(0),
        }
    }

    /// A worker that has just started knows no connectors, so an empty result waits for the others.
    async fn get<T>(&self, path: &str, is_empty: fn(&T) -> bool) -> Result<(T, &Worker), AdminError>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let first = self.preferred.load(Relaxed);
        let count = u32::try_from(self.all.len()).unwrap_or(u32::MAX);
        let mut attempts = FuturesUnordered::new();
        for (attempt, index) in (0..count).zip((first..self.all.len()).chain(0..first)) {
            let delay = FAILOVER_WITHIN * attempt / count;
            attempts.push(async move { (index, self.all[index].get::<T>(path, delay).await) });
        }

        let mut causes = Vec::new();
        let mut absence = None;
        while let Some((index, result)) = attempts.next().await {
            match result {
                Ok(found) if is_empty(&found) => absence = Some(Ok((found, &self.all[index]))),
                Ok(found) => {
                    self.preferred.store(index, Relaxed);
                    return Ok((found, &self.all[index]));
                }
                Err(failure) if is_unknown_connector(&failure) => {
                    absence = Some(Err(AdminError::Usage(format!(
                        "Connect cluster {} has no such connector, or has not started it yet.",
                        self.cluster
                    ))));
                }
                Err(failure) => causes.push(self.all[index].explain(&failure)),
            }
        }
        if let Some(result) = absence {
            return result;
        }

        let message =
            format!("Failed to query Connect cluster {}: {}.", self.cluster, causes.join("; "));
        Err(AdminError::Rejected { code: ErrorCode::NetworkException, message: Some(message) })
    }

    pub(super) async fn list(&self) -> Result<BTreeMap<String, Listed>, AdminError> {
        Ok(self.get("/connectors?expand=status", BTreeMap::is_empty).await?.0)
    }

    /// With the worker that has responded.
    pub(crate) async fn status(&self, of: &ConnectorPath) -> Result<(Status, &Worker), AdminError> {
        self.get(&format!("{}/status", of.0), |_| false).await
    }

    pub(super) async fn config(&self, of: &ConnectorPath) -> Result<Config, AdminError> {
        Ok(self.get(&format!("{}/config", of.0), |_| false).await?.0)
    }
}
