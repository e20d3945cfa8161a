//! Tokens that this process logs in with (`OAuthBearerLoginCallbackHandler`): fetched where they are issued,
//! shared by all connections, and renewed before they end.

use std::{fmt, sync::Arc, time::Duration};

use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::{
    fetch::{self, Failure, Request},
    login::now_ms,
};
use crate::{
    base::{Backoff, ports::Fs},
    config::{oauth::TokenSource, sasl::Login},
    security::oauth,
};

/// A response is no longer than this, in bytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// Where nobody responds, this is waited for before it is tried again, then twice as long, and so
/// on.
const RETRY: Duration = Duration::from_millis(100);
/// So often it is tried.
const TRIES: u32 = 5;
/// How long a connection waits for a refresh while the current token is usable. A slow provider
/// would otherwise take all of the connection's own timeout.
const REFRESH_WAIT: Duration = Duration::from_millis(250);
/// A token with less time left could expire during the authentication.
const USABLE_MS_MIN: i64 = 5000;

/// A token and its times, in milliseconds since the Unix epoch.
#[derive(Clone)]
struct CachedToken {
    token: String,
    renewed_from: i64,
    ends: i64,
}

/// Where tokens come from, and the one that is good now.
pub struct Tokens {
    source: Arc<TokenSource>,
    fs: Arc<dyn Fs>,
    /// Never locked during a request.
    cached: Mutex<Option<CachedToken>>,
    /// Locked during a refresh, so that there is one at a time.
    refresh: Mutex<()>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[tokens of {}]", self.source.url)
    }
}

impl PartialEq for Tokens {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Tokens {}

impl Tokens {
    /// Those that `login` needs, if it needs any.
    #[must_use]
    pub fn of(login: &Login, fs: &Arc<dyn Fs>) -> Option<Arc<Self>> {
        let source = login.source.as_ref().map(Arc::clone)?;
        Some(Arc::new(Self {
            source,
            fs: Arc::clone(fs),
            cached: Mutex::new(None),
            refresh: Mutex::new(()),
        }))
    }

    /// A token that is good for a while.
    ///
    /// # Errors
    /// Why there is none.
    pub(super) async fn token(self: &Arc<Self>) -> Result<String, String> {
        // The caller may not be polled for long, as gRPC's client, while others wait for the same
        // token.
        let this = Arc::clone(self);
        let mut fetched = tokio::spawn(async move { this.renewed().await });
        if let Ok(done) = timeout(REFRESH_WAIT, &mut fetched).await {
            return done.map_err(|e| e.to_string())?;
        }

        match self.usable().await {
            Some(token) => Ok(token),
            None => fetched.await.map_err(|e| e.to_string())?,
        }
    }

    async fn usable(&self) -> Option<String> {
        let cached = self.cached.lock().await.clone()?;
        (cached.ends.saturating_sub(now_ms()) > USABLE_MS_MIN).then_some(cached.token)
    }

    async fn renewed(&self) -> Result<String, String> {
        let is_refreshing = self.refresh.try_lock().is_err();
        if is_refreshing && let Some(token) = self.usable().await {
            return Ok(token);
        }

        let _refresh = self.refresh.lock().await;
        let cached = self.cached.lock().await.clone();
        let now = now_ms();
        if let Some(cached) = cached.as_ref().filter(|cached| now < cached.renewed_from) {
            return Ok(cached.token.clone());
        }
        let url = &self.source.url;
        let why = match self.fetch().await {
            Ok((token, ends)) if now < ends => {
                // As Kafka's `sasl.login.refresh.window.factor`.
                let renewed_from = now.saturating_add((ends - now) / 5 * 4);
                *self.cached.lock().await =
                    Some(CachedToken { token: token.clone(), renewed_from, ends });
                return Ok(token);
            }
            Ok(_) => "the token has expired".to_owned(),
            Err(why) => why,
        };
        match cached.as_ref().filter(|cached| now < cached.ends) {
            Some(cached) => {
                tracing::warn!(
                    url,
                    "Failed to refresh the OAuth token; using the current one until it expires: \
                     {why}"
                );
                Ok(cached.token.clone())
            }
            None => Err(format!("failed to get an OAuth token from {url}: {why}")),
        }
    }

    /// A new token, and when it ends.
    async fn fetch(&self) -> Result<(String, i64), String> {
        let source = &*self.source;
        if let Some(token) = &source.token {
            return given(token.expose());
        }
        let Some(client) = &source.client else {
            let text = fetch::fetch(&source.url, &source.tls, &self.fs, RESPONSE_BYTES_MAX).await?;
            return given(
                crate::config::load::text::decode_strict("the token file", &text)?.trim(),
            );
        };
        let (authorization, fields) = oauth::request(client);
        let mut backoff = Backoff::new(RETRY, Duration::MAX);
        for _ in 1..TRIES {
            let pause = backoff.next_delay();
            match self.post(&authorization, &fields).await {
                Err(Failure::Tls(_) | Failure::Failed(_)) => sleep(pause).await,
                Err(Failure::Rejected(status, _)) if status.is_server_error() => sleep(pause).await,
                other => return granted(other),
            }
        }
        granted(self.post(&authorization, &fields).await)
    }

    async fn post(&self, authorization: &str, fields: &str) -> Result<Vec<u8>, Failure> {
        let request = Request { authorization: Some(authorization), form: Some(fields) };
        fetch::send(&self.source.url, request, &self.source.tls, &self.fs, RESPONSE_BYTES_MAX).await
    }
}

/// A token from a file or an option. An opaque one does not say when it expires, so it is soon read again.
fn given(token: &str) -> Result<(String, i64), String> {
    const OPAQUE_KEPT_MS: i64 = 5000;
    let is_opaque = !token.is_empty() && token.split('.').count() != 3;
    if is_opaque { Ok((token.to_owned(), now_ms() + OPAQUE_KEPT_MS)) } else { oauth::issued(token) }
}

fn granted(response: Result<Vec<u8>, Failure>) -> Result<(String, i64), String> {
    match response {
        Ok(response) => oauth::granted(&response).or_else(|why| {
            let (token, lifetime_ms) = oauth::granted_opaque(&response).ok_or(why)?;
            Ok((token, now_ms().saturating_add(lifetime_ms)))
        }),
        Err(Failure::Rejected(status, response)) => match oauth::denied(&response) {
            Some(why) => Err(format!("HTTP status {status}: {why}")),
            None => Err(format!("HTTP status {status}")),
        },
        Err(other) => Err(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::net::TcpListener;

    use super::{super::fetch::tests::serve, *};
    use crate::{
        config::{jaas::Secret, oauth::TokenClient, sasl::Mechanism, tls::Tls},
        testing::fs::SimFs,
    };

    fn token(ends_in_s: i64) -> String {
        let ends = now_ms() / 1000 + ends_in_s;
        oauth::unsigned(&BTreeMap::from([("exp".to_owned(), ends.into())]))
    }

    fn tokens(url: String, client: Option<TokenClient>) -> Arc<Tokens> {
        let source = TokenSource { url, client, tls: Tls::of(&|_| None).unwrap(), token: None };
        let login = Login {
            mechanism: Mechanism::OauthBearer,
            source: Some(Arc::new(source)),
            ..Login::plain("", "")
        };
        let fs: Arc<dyn Fs> = Arc::new(SimFs::new(1));
        Tokens::of(&login, &fs).unwrap()
    }

    #[tokio::test]
    async fn a_token_is_asked_for_once_and_again_before_it_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TokenClient {
            id: "a b".to_owned(),
            secret: Secret::new("s&t"),
            scope: Some("read write".to_owned()),
            is_encoded: false,
            audience: None,
        };
        let url = format!("http://{}/token", listener.local_addr().unwrap());
        let tokens = tokens(url, Some(client));
        let first = token(600);
        let response = format!("{{\"access_token\":\"{first}\",\"expires_in\":600}}");
        let serves = async {
            serve(&listener, "503 Busy", "").await;
            serve(&listener, "200 OK", &response).await
        };
        let (actual, requests) = tokio::join!(tokens.token(), serves);
        assert_eq!(actual, Ok(first.clone()));
        assert!(requests.starts_with("POST /token HTTP/1.1\r\n"), "{requests}");
        let head = requests.to_ascii_lowercase();
        assert!(head.contains("content-type: application/x-www-form-urlencoded\r\n"), "{requests}");
        assert!(requests.contains("Basic YSBiOnMmdA==\r\n"), "{requests}");
        assert!(
            requests.ends_with("\r\n\r\ngrant_type=client_credentials&scope=read+write"),
            "{requests}"
        );
        assert_eq!(tokens.token().await, Ok(first.clone()), "nobody is asked");

        // When most of its time is over, a new one is had; while there is none, the old one is used.
        tokens.cached.lock().await.as_mut().unwrap().renewed_from = 0;
        let denial = r#"{"error":"invalid_client","error_description":"no such client"}"#;
        let (actual, _) =
            tokio::join!(tokens.token(), serve(&listener, "401 Unauthorized", denial));
        assert_eq!(actual, Ok(first));
        *tokens.cached.lock().await = None;
        let (actual, _) =
            tokio::join!(tokens.token(), serve(&listener, "401 Unauthorized", denial));
        let error = actual.unwrap_err();
        assert!(error.ends_with("401 Unauthorized: invalid_client: no such client"), "{error}");
        let (actual, _) = tokio::join!(tokens.token(), serve(&listener, "200 OK", "{}"));
        assert!(actual.unwrap_err().ends_with("the response has no access_token"));
        let old = format!("{{\"access_token\":\"{}\"}}", token(-5));
        let (actual, _) = tokio::join!(tokens.token(), serve(&listener, "200 OK", &old));
        assert!(actual.unwrap_err().ends_with("the token has expired"));
    }

    #[tokio::test]
    async fn the_current_token_is_used_during_a_slow_refresh() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tokens = tokens(format!("http://{}/token", listener.local_addr().unwrap()), None);
        let (old, new) = (token(600), token(1200));
        let ends = now_ms() + 600_000;
        *tokens.cached.lock().await =
            Some(CachedToken { token: old.clone(), renewed_from: 0, ends });

        for _ in 0..2 {
            let received = timeout(Duration::from_secs(10), tokens.token()).await;
            assert_eq!(received.unwrap(), Ok(old.clone()));
        }

        serve(&listener, "200 OK", &new).await;
        drop(tokens.refresh.lock().await);
        assert_eq!(tokens.token().await, Ok(new), "the late response is kept");
    }

    #[tokio::test]
    async fn a_token_may_lie_in_a_file() {
        let tokens = tokens("file:///token".to_owned(), None);
        let error = tokens.token().await.unwrap_err();
        assert!(error.starts_with("failed to get an OAuth token from file:///token: "), "{error}");
        let text = token(60);
        let file = tokens.fs.open("/token".as_ref(), crate::base::ports::OpenMode::Create).unwrap();
        file.write_all_at(&[text.as_bytes(), b"\n"], 0).unwrap();
        assert_eq!(tokens.token().await, Ok(text));
    }
}
