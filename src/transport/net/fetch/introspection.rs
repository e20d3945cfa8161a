//! Asks an OAuth provider whether a token is active (RFC 7662).
//!
//! Anyone who can connect causes such a request, so a listener has a fixed number in flight. A request
//! keeps its place until it ends, even if its client disconnects. The others wait in order, and the
//! timeout includes that wait. Responses are not cached, so a revoked token fails at once.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, timeout_at},
};

use super::{Failure, Request, authorization, client_keeping, exchange, parse};
use crate::{
    base::ports::Fs,
    config::oauth::{TokenConfig, strimzi::Introspection},
    security::oauth::introspection::{form, is_verdict},
};

const IN_FLIGHT_MAX: usize = 32;
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// Loading the CA certificates costs more than a request, but a renewed truststore must be noticed.
const CLIENT_LIFETIME: Duration = Duration::from_secs(60);

/// The introspection endpoint of one listener.
pub struct Introspector {
    opts: TokenConfig,
    endpoint: Introspection,
    fs: Arc<dyn Fs>,
    in_flight: Arc<Semaphore>,
    client: Mutex<Option<(Instant, reqwest::Client)>>,
    failures: AtomicU64,
}

impl fmt::Debug for Introspector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Introspector").finish_non_exhaustive()
    }
}

impl Introspector {
    /// `None` if `opts` have tokens validated locally. Sends nothing.
    ///
    /// # Errors
    /// The URL, the truststore or the credential cannot be used.
    pub async fn open(opts: &TokenConfig, fs: &Arc<dyn Fs>) -> Result<Option<Self>, String> {
        let Some(endpoint) = opts.introspection().cloned() else { return Ok(None) };
        let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        let (opts, fs, client) = (opts.clone(), Arc::clone(fs), Mutex::default());
        let this = Self { opts, endpoint, fs, in_flight, client, failures: 0.into() };
        this.client().await.map_err(|why| format!("oauth.introspection.endpoint.uri: {why}"))?;
        authorization(&this.opts, &this.fs).await?;
        Ok(Some(this))
    }

    /// How many introspections have ended without a verdict.
    #[must_use]
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// The body of the provider's verdict on `token`.
    ///
    /// # Errors
    /// Why there is none. The text has neither the token nor anything that the provider sent.
    pub async fn introspect(self: Arc<Self>, token: &str) -> Result<Vec<u8>, String> {
        let verdict = Arc::clone(&self).post_queued(token).await;
        verdict.inspect_err(|_| _ = self.failures.fetch_add(1, Ordering::Relaxed))
    }

    async fn post_queued(self: Arc<Self>, token: &str) -> Result<Vec<u8>, String> {
        let (deadline, seconds) =
            (Instant::now() + self.endpoint.timeout, self.endpoint.timeout.as_secs());
        let permit = timeout_at(deadline, Arc::clone(&self.in_flight).acquire_owned()).await;
        let permit = permit.map_err(|_| {
            format!("{IN_FLIGHT_MAX} earlier requests were still in flight after {seconds} s")
        })?;
        let form = form(&self.endpoint, token);
        let request = tokio::spawn(async move {
            let _permit = permit;
            let response = timeout_at(deadline, self.post(&form)).await;
            response.map_err(|_| format!("no response within {seconds} s"))?
        });
        request.await.map_err(|e| e.to_string())?
    }

    async fn post(&self, form: &str) -> Result<Vec<u8>, String> {
        let authorization = authorization(&self.opts, &self.fs).await?;
        let request = Request { authorization: authorization.as_deref(), form: Some(form) };
        let (client, url) = (self.client().await?, parse(&self.endpoint.url)?);
        let send = || exchange(&client, url.clone(), request, RESPONSE_BYTES_MAX);

        let mut response = send().await;
        if let Err(Failure::Tls(_) | Failure::Failed(_)) = response {
            // The provider may just have closed a kept connection, and the request changes nothing.
            response = send().await;
        }

        match response {
            Ok(body) if is_verdict(&body) => Ok(body),
            Ok(_) => Err("the response is not JSON with a boolean \"active\"".to_owned()),
            Err(Failure::Rejected(status, _)) if [401, 403].contains(&status.as_u16()) => {
                Err(format!(
                    "HTTP status {status}: check this node's oauth.client.id and its credential"
                ))
            }
            Err(failure) => Err(failure.to_string()),
        }
    }

    async fn client(&self) -> Result<reqwest::Client, String> {
        let mut held = self.client.lock().await;
        if let Some((_, client)) = held.as_ref().filter(|(at, _)| at.elapsed() < CLIENT_LIFETIME) {
            return Ok(client.clone());
        }
        let post = Request { authorization: None, form: Some("") };
        let url = parse(&self.endpoint.url)?;
        let client = client_keeping(IN_FLIGHT_MAX, &url, &post, &self.opts.tls, &self.fs).await;
        let client = client.map_err(|e| e.to_string())?;
        *held = Some((Instant::now(), client.clone()));
        Ok(client)
    }
}
