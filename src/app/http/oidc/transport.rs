//! Carries the library's requests through `net/fetch`, with its truststores, proxies and limits.

use std::{sync::Arc, time::Duration};

use axum::http::{Method, StatusCode, header};
use futures::future::BoxFuture;
use openidconnect::{AccessToken, AsyncHttpClient, HttpRequest, HttpResponse};
use serde_json::Value;
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    base::ports::Fs,
    config::{oidc::Oidc, tls::Tls},
    net::fetch::{Failure, Request, send},
    os::OsFs,
};

const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The requests of a sign-in must end before the listener's timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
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

    /// The library's own request would fail on a claim that we do not use, if its type is unusual.
    pub(super) async fn user_info(&self, url: &str, token: &AccessToken) -> Result<Value, Failure> {
        let request = axum::http::Request::get(url)
            .header(header::AUTHORIZATION, format!("Bearer {}", token.secret()))
            .body(Vec::new());
        let response = self.call(request.map_err(|error| error.to_string())?).await?;
        if response.status() != StatusCode::OK {
            return Err(format!("HTTP {}", response.status()).into());
        }

        let claims = serde_json::from_slice(response.body());
        claims.map_err(|_| "its response must be JSON, not signed or encrypted".to_owned().into())
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let url = request.uri().to_string();
        self.check_scheme(&url)?;

        let authorization = request.headers().get(header::AUTHORIZATION);
        let form = String::from_utf8_lossy(request.body());
        let request = Request {
            authorization: authorization.and_then(|value| value.to_str().ok()),
            form: (request.method() == Method::POST).then_some(&form),
        };

        let _permit = self.permits.acquire().await;
        let sent = send(&url, request, &self.tls, &self.fs, RESPONSE_BYTES_MAX).await;
        let (status, body) = match sent {
            Ok(body) => (StatusCode::OK, body),
            // These carry the provider's verdict. Any other status is an outage.
            Err(Failure::Refused(status, body)) if matches!(status.as_u16(), 400..=403) => {
                (status, body)
            }
            Err(failure) => return Err(format!("{url}: {failure}").into()),
        };

        let mut response = HttpResponse::new(body);
        *response.status_mut() = status;
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = Failure;
    type Future = BoxFuture<'c, Result<HttpResponse, Failure>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let late = |_| format!("no response within {} s", TIMEOUT.as_secs());
            timeout(TIMEOUT, self.exchange(request)).await.map_err(late)?
        })
    }
}
