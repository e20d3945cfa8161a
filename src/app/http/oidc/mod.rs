//! Sign-in with OpenID Connect: the authorization code flow with PKCE.
//!
//! - A session counts only while its ID token is valid. It is then renewed with the refresh token,
//!   so a user whom the provider has disabled or moved loses access within one token lifetime.
//! - UserInfo supplies the claims that an ID token lacks. If a groups claim is configured, a
//!   renewal without an ID token ends the session unless UserInfo returns that claim.
//! - A sign-in that is under way is stored in the browser. In the node, anonymous requests could
//!   evict it. The cookie needs no signature: the provider binds its code to the verifier.
//! - The provider is first called for a sign-in, so its outage does not delay the node's start.
//! - The `oauth2` crate builds the authorization request. We read the tokens, since an unusual type
//!   in a field that we do not use must not fail a sign-in. Signatures are verified as on
//!   OAUTHBEARER listeners, but RSA keys may be shorter.

mod identity;
mod metadata;
mod tokens;
mod transport;

use std::{fmt::Display, sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use oauth2::{
    AuthorizationCode, ClientId, CsrfToken, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    Scope,
    basic::BasicClient,
    url::{Url, form_urlencoded},
};
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};

use self::{identity::Identity, metadata::Metadata, tokens::Tokens, transport::Transport};
use super::users::{Proof, User};
use crate::{
    config::oidc::Oidc,
    metrics::Subject,
    net::fetch::Request,
    security::{groups::Groups, oauth::KeySet},
};

pub(super) const START: &str = "/sign-in/oidc";
pub(super) const CALLBACK: &str = "/sign-in/callback";

/// How long the provider's endpoints are used without another discovery.
const ENDPOINTS_AGE_MAX: Duration = Duration::from_secs(60);
/// With more, the cookie would exceed the 4 KiB that browsers and nginx take.
const NEXT_BYTES_MAX: usize = 1500;

/// The user sees its text, so it holds no token or secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the provider at vltava.http.page.oidc.issuer is unavailable or misconfigured: {0}")]
    Unavailable(String),
    #[error("{0}")]
    Rejected(String),
    #[error("the ID token has expired, and the provider does not renew it")]
    Expired,
}

fn unavailable(why: impl Display) -> Failure {
    Failure::Unavailable(why.to_string())
}

fn unavailable_at(url: &str, why: impl Display) -> Failure {
    Failure::Unavailable(format!("{url}: {why}"))
}

pub(super) fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// A sign-in that is under way.
pub(super) struct Pending {
    state: CsrfToken,
    nonce: CsrfToken,
    verifier: PkceCodeVerifier,
    /// The view to continue with, which the browser can change.
    pub(super) next: String,
}

impl Pending {
    pub(super) fn encode(&self) -> String {
        let next = URL_SAFE_NO_PAD.encode(&self.next);
        format!("{}.{}.{}.{next}", self.state.secret(), self.nonce.secret(), self.verifier.secret())
    }

    pub(super) fn decode(cookie: &str) -> Option<Self> {
        let mut parts = cookie.split('.').filter(|part| !part.is_empty()).map(str::to_owned);
        Some(Self {
            state: CsrfToken::new(parts.next()?),
            nonce: CsrfToken::new(parts.next()?),
            verifier: PkceCodeVerifier::new(parts.next()?),
            next: String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?,
        })
    }
}

/// What the provider has last said about the user of a session.
pub(super) struct Grant {
    identity: Identity,
    refresh_token: Option<String>,
}

struct Discovery {
    at: Instant,
    metadata: Metadata,
}

pub(super) struct Provider {
    config: Oidc,
    subject: Arc<Subject>,
    transport: Transport,
    discovery: ArcSwapOption<Discovery>,
}

impl Provider {
    pub(super) fn of(subject: &Arc<Subject>) -> Option<Arc<Self>> {
        // An invalid one has stopped the start.
        let config = Oidc::of(&subject.settings.layers).ok()??;
        Some(Arc::new(Self {
            transport: Transport::new(&config),
            config,
            subject: Arc::clone(subject),
            discovery: ArcSwapOption::empty(),
        }))
    }

    /// The URL to send the browser to, and what it must bring back.
    pub(super) async fn begin(&self, next: &str) -> Result<(String, Pending), Failure> {
        let endpoint = self.recent_discovery().await?.metadata.authorization_endpoint.clone();
        let id = ClientId::new(self.config.client_id.clone());
        let callback = RedirectUrl::new(self.config.console.join(CALLBACK)).map_err(unavailable)?;
        let client = BasicClient::new(id).set_auth_uri(endpoint).set_redirect_uri(callback);

        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random();
        let (mut url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scope(Scope::new("openid".to_owned()))
            .add_scopes(self.config.scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .add_extra_param("nonce", nonce.secret().as_str())
            .url();
        self.transport.check_scheme(url.as_str()).map_err(unavailable)?;
        for (name, value) in &self.config.parameters {
            url.query_pairs_mut().append_pair(name, value);
        }

        let next = if next.len() > NEXT_BYTES_MAX { "/" } else { next };
        Ok((url.into(), Pending { state, nonce, verifier, next: next.to_owned() }))
    }

    /// `query` is the authorization response.
    pub(super) async fn finish(&self, pending: Pending, query: &str) -> Result<User, Failure> {
        let code = self.read_response(&pending, query).map_err(Failure::Rejected)?;

        let callback = self.config.console.join(CALLBACK);
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code.secret().as_str()),
            ("code_verifier", pending.verifier.secret().as_str()),
            ("redirect_uri", callback.as_str()),
        ];
        let tokens = self.request_tokens(&form).await?;

        let identity = self.identify(&tokens, Some(pending.nonce.secret().as_str())).await?;
        let principal = identity.principal.clone();
        let groups = identity.groups.clone();
        let grant = Grant { identity, refresh_token: tokens.refresh };
        Ok(User { principal, groups, proof: Proof::Provider(Arc::new(Mutex::new(grant))) })
    }

    fn read_response(&self, pending: &Pending, query: &str) -> Result<AuthorizationCode, String> {
        // First, so that another site cannot have its own text shown.
        if parameter(query, "state").as_ref() != Some(pending.state.secret()) {
            return Err("the state is not that of this browser's last sign-in. Try again".into());
        }
        // RFC 9207.
        if parameter(query, "iss").is_some_and(|issuer| issuer != self.config.issuer) {
            return Err("the response is from another issuer".into());
        }
        if let Some(error) = parameter(query, "error") {
            let detail = parameter(query, "error_description").unwrap_or_default();
            return Err(format!("the provider says {error} {detail}").trim_end().to_owned());
        }

        let code = parameter(query, "code").ok_or("the provider has sent no code")?;
        Ok(AuthorizationCode::new(code))
    }

    /// The user's groups, if the provider still vouches for the user.
    pub(super) async fn confirm(
        self: &Arc<Self>,
        grant: &Arc<Mutex<Grant>>,
    ) -> Result<Groups, Failure> {
        let mut grant = Arc::clone(grant).lock_owned().await;
        if self.subject.now().wall_ms < grant.identity.expires_ms {
            return Ok(grant.identity.groups.clone());
        }

        // In a task, so that a browser that disconnects does not lose the new refresh token.
        let provider = Arc::clone(self);
        tokio::spawn(async move { provider.renew(&mut grant).await }).await.map_err(unavailable)?
    }

    async fn renew(&self, grant: &mut Grant) -> Result<Groups, Failure> {
        let refresh_token = grant.refresh_token.clone().ok_or(Failure::Expired)?;
        let form = [("grant_type", "refresh_token"), ("refresh_token", refresh_token.as_str())];
        let tokens = self.request_tokens(&form).await?;
        if let Some(rotated) = &tokens.refresh {
            grant.refresh_token = Some(rotated.clone());
        }
        if tokens.id.is_none() {
            return self.extend(&mut grant.identity, &tokens).await;
        }

        let identity = self.identify(&tokens, None).await?;
        let first = &grant.identity;
        if identity.subject != first.subject || identity.principal != first.principal {
            return Err(Failure::Rejected("the renewed ID token is of another user".to_owned()));
        }

        grant.identity = identity;
        Ok(grant.identity.groups.clone())
    }

    /// A renewal needs no ID token (Core, 12.2). It then vouches for the user, but not for groups.
    async fn extend(&self, identity: &mut Identity, tokens: &Tokens) -> Result<Groups, Failure> {
        if self.config.groups_claim.is_some() {
            let occasion = "the renewal has no ID token";
            let user_info = self.user_info(tokens, &identity.subject, occasion).await?;
            let groups = identity::renewed_groups(&user_info, &self.config);
            identity.groups = groups.map_err(Failure::Rejected)?;
        }

        // Not by `expires_in`: an access token may last much longer than an ID token.
        identity.expires_ms = self.subject.now().wall_ms.saturating_add(identity.lifetime_ms);
        Ok(identity.groups.clone())
    }

    async fn request_tokens(&self, grant: &[(&str, &str)]) -> Result<Tokens, Failure> {
        let discovery = self.recent_discovery().await?;
        tokens::request(grant, &discovery.metadata, &self.config, &self.transport).await
    }

    async fn identify(&self, tokens: &Tokens, nonce: Option<&str>) -> Result<Identity, Failure> {
        let missing = || Failure::Rejected("the provider has issued no ID token".to_owned());
        let token = tokens.id.as_deref().ok_or_else(missing)?;

        // Sign-ins are rare. With fresh keys for each, a rotation or a revocation applies at once.
        let discovery = self.discover().await?;
        let metadata = &discovery.metadata;
        let url = metadata.jwks_uri.as_str();
        let document = self.get(url).await?;
        let keys = KeySet::parse(&document).map_err(|why| unavailable_at(url, why))?;

        let now_ms = self.subject.now().wall_ms;
        let candidate = identity::verify(token, nonce, metadata, &keys, &self.config, now_ms)
            .map_err(|why| Failure::Rejected(format!("the ID token {why}")))?;

        let user_info = match candidate.missing_claim() {
            None => Value::Null,
            Some(claim) => {
                let occasion = format!("the ID token has no {claim}");
                self.user_info(tokens, candidate.subject(), &occasion).await?
            }
        };
        candidate.complete(&user_info, &self.config).map_err(Failure::Rejected)
    }

    /// Null if the provider has no such endpoint. `occasion` says in an error why it was needed.
    async fn user_info(
        &self,
        tokens: &Tokens,
        subject: &str,
        occasion: &str,
    ) -> Result<Value, Failure> {
        let discovery = self.recent_discovery().await?;
        let Some(endpoint) = &discovery.metadata.userinfo_endpoint else { return Ok(Value::Null) };
        let url = endpoint.as_str();

        let bearer = format!("Bearer {}", tokens.access);
        let request = Request { authorization: Some(bearer.as_str()), form: None };
        let response = self.transport.send(url, request).await;

        let failed = |why: &str| {
            Failure::Unavailable(format!("{occasion}, and UserInfo at {url} failed: {why}"))
        };
        let body = response.map_err(|why| failed(&why.to_string()))?;
        let claims: Value = serde_json::from_slice(&body)
            .map_err(|_| failed("its response must be JSON, not signed or encrypted"))?;
        if claims["sub"].as_str() != Some(subject) {
            return Err(Failure::Rejected("the UserInfo response is of another user".to_owned()));
        }
        Ok(claims)
    }

    async fn discover(&self) -> Result<Arc<Discovery>, Failure> {
        let issuer = &self.config.issuer;
        let base = issuer.strip_suffix('/').unwrap_or(issuer);
        let url = format!("{base}/.well-known/openid-configuration");
        let url = Url::parse(&url).map_err(unavailable)?;
        let document = self.get(url.as_str()).await?;

        let metadata: Metadata = serde_json::from_slice(&document)
            .map_err(|why| unavailable_at(url.as_str(), format!("malformed metadata: {why}")))?;
        let named = &metadata.issuer;
        if named != issuer {
            let why = format!("unexpected issuer {named}; the configured one must be identical");
            return Err(unavailable_at(url.as_str(), why));
        }

        let discovery = Arc::new(Discovery { at: Instant::now(), metadata });
        self.discovery.store(Some(Arc::clone(&discovery)));
        Ok(discovery)
    }

    async fn recent_discovery(&self) -> Result<Arc<Discovery>, Failure> {
        match self.discovery.load_full() {
            Some(known) if known.at.elapsed() < ENDPOINTS_AGE_MAX => Ok(known),
            _ => self.discover().await,
        }
    }

    async fn get(&self, url: &str) -> Result<Vec<u8>, Failure> {
        self.transport.send(url, Request::default()).await.map_err(|why| unavailable_at(url, why))
    }
}
