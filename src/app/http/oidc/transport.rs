//! Requests to the provider go through `net/fetch`, with its truststores, proxies and limits.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Semaphore, time::timeout};

use crate::{
    base::ports::Fs,
    config::{oidc::Oidc, tls::Tls},
    net::fetch::{Failure, Request, send},
    os::OsFs,
};

const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// An authorization code is good for one attempt, so that one must outlast a look-up of 15 s. Below
/// the listener's timeout, so that the user learns of a provider that hangs.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Anyone can cause a request.
const REQUESTS_MAX: usize = 4;

pub(super) struct Transport {
    tls: Tls,
    fs: Arc<dyn Fs>,
    allows_http: bool,
    permits: Semaphore,
}

impl Transport {
    pub(super) fn new(config: &Oidc) -> Self {
        Self {
            tls: config.tls.clone(),
            fs: Arc::new(OsFs),
            allows_http: config.issuer.to_ascii_lowercase().starts_with("http:"),
            permits: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// No endpoint may be less secure than the issuer.
    pub(super) fn check_scheme(&self, url: &str) -> Result<(), Failure> {
        if url.starts_with("https:") || (self.allows_http && url.starts_with("http:")) {
            return Ok(());
        }
        let endpoint = url.split('?').next().unwrap_or_default();
        Err(format!("its endpoint {endpoint} must use https").into())
    }

    /// The body of a successful response.
    pub(super) async fn send(&self, url: &str, request: Request<'_>) -> Result<Vec<u8>, Failure> {
        self.check_scheme(url)?;

        let exchange = Box::pin(async move {
            let _permit = self.permits.acquire().await;
            send(url, request, &self.tls, &self.fs, RESPONSE_BYTES_MAX).await
        });
        let result = timeout(TIMEOUT, exchange).await;
        result.map_err(|_| format!("no response within {} s", TIMEOUT.as_secs()))?
    }
}
