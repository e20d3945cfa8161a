//! Sign-in with OpenID Connect: the authorization code flow with PKCE, by the `openidconnect` crate.
//!
//! - A session counts only while its ID token is valid. It is then renewed with the refresh token,
//!   so a user whom the provider has disabled or moved loses access within one token lifetime.
//! - A sign-in that is under way is stored in the browser. In the node, anonymous requests could
//!   evict it. The cookie needs no signature: the provider binds its code to the verifier.
//! - The provider is first called for a sign-in, so its outage does not delay the node's start.

mod identity;
mod transport;

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, IssuerUrl, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope, TokenResponse as _,
    core::{
        CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata,
        CoreRequestTokenError, CoreTokenResponse,
    },
    url::form_urlencoded,
};
use tokio::{sync::Mutex, time::Instant};

use self::{identity::Identity, transport::Transport};
use super::users::{Proof, User};
use crate::{config::oidc::Oidc, metrics::Subject, net::fetch, security::groups::Groups};

pub(super) const START: &str = "/sign-in/oidc";
pub(super) const CALLBACK: &str = "/sign-in/callback";

/// How long the provider's endpoints are used without another discovery.
const ENDPOINTS_AGE_MAX: Duration = Duration::from_secs(60);
/// With more, the cookie would exceed the 4 KiB that browsers and nginx take.
const NEXT_BYTES_MAX: usize = 1500;

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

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

/// An error with its sources, where the library has the details.
fn describe(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn unavailable(error: impl std::error::Error) -> Failure {
    Failure::Unavailable(describe(&error))
}

fn of_token_request(error: CoreRequestTokenError<fetch::Failure>) -> Failure {
    match error {
        RequestTokenError::ServerResponse(response) => {
            Failure::Rejected(format!("the provider has issued no token: {response}"))
        }
        // The parser's message could quote a token.
        RequestTokenError::Parse(error, _) => {
            Failure::Unavailable(format!("its token response is malformed at `{}`", error.path()))
        }
        other => unavailable(other),
    }
}

pub(super) fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// A sign-in that is under way.
pub(super) struct Pending {
    state: CsrfToken,
    nonce: Nonce,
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
            nonce: Nonce::new(parts.next()?),
            verifier: PkceCodeVerifier::new(parts.next()?),
            next: String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?,
        })
    }
}

/// What the provider has last said about the user of a session.
pub(super) struct Grant {
    identity: Identity,
    refresh_token: Option<RefreshToken>,
}

struct Discovery {
    at: Instant,
    metadata: CoreProviderMetadata,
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
        let client = self.client().await?;

        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let (url, state, nonce) = client
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(self.config.scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        self.transport.check_scheme(url.as_str()).map_err(unavailable)?;

        let next = if next.len() > NEXT_BYTES_MAX { "/" } else { next };
        Ok((url.into(), Pending { state, nonce, verifier, next: next.to_owned() }))
    }

    /// `query` is the authorization response.
    pub(super) async fn finish(&self, pending: Pending, query: &str) -> Result<User, Failure> {
        let code = self.read_response(&pending, query).map_err(Failure::Rejected)?;

        let client = self.client().await?;
        let request = client.exchange_code(code).map_err(unavailable)?;
        let request = request.set_pkce_verifier(pending.verifier);
        let tokens = request.request_async(&self.transport).await.map_err(of_token_request)?;

        let identity = self.identify(&tokens, Some(&pending.nonce)).await?;
        let principal = identity.principal.clone();
        let groups = identity.groups.clone();
        let grant = Grant { identity, refresh_token: tokens.refresh_token().cloned() };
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
        let client = self.client().await?;
        let request = client.exchange_refresh_token(&refresh_token).map_err(unavailable)?;
        let tokens = request.request_async(&self.transport).await.map_err(of_token_request)?;
        if let Some(rotated) = tokens.refresh_token() {
            grant.refresh_token = Some(rotated.clone());
        }

        let identity = self.identify(&tokens, None).await?;
        let first = &grant.identity;
        if identity.subject != first.subject || identity.principal != first.principal {
            return Err(Failure::Rejected("the renewed ID token is of another user".to_owned()));
        }

        grant.identity = identity;
        Ok(grant.identity.groups.clone())
    }

    async fn identify(
        &self,
        tokens: &CoreTokenResponse,
        nonce: Option<&Nonce>,
    ) -> Result<Identity, Failure> {
        let missing = || Failure::Rejected("the provider has issued no ID token".to_owned());
        let token = tokens.id_token().ok_or_else(missing)?;

        // Sign-ins are rare. With fresh keys for each, a rotation or a revocation applies at once.
        let metadata = &self.discover().await?.metadata;
        let now_ms = self.subject.now().wall_ms;
        let identity = identity::verify(token, nonce, metadata, &self.config, now_ms);
        let rejected = |what: &str, why: String| Failure::Rejected(format!("{what} {why}"));
        let mut identity = identity.map_err(|why| rejected("the ID token", why))?;

        // A provider may keep claims for UserInfo (Core, 5.4), as Okta does. A denial needs them.
        if let Some(url) = metadata.userinfo_endpoint().filter(|_| identity.lacks_groups_claim) {
            let claims = self.transport.user_info(url, tokens.access_token()).await;
            let claims = claims.map_err(|why| {
                Failure::Unavailable(format!(
                    "the ID token has no groups claim, and UserInfo at {} failed: {why}",
                    url.as_str()
                ))
            })?;
            if claims["sub"] != identity.subject {
                return Err(Failure::Rejected("the UserInfo response is of another user".into()));
            }
            let groups = identity::groups(&claims, &self.config);
            identity.groups = groups.map_err(|why| rejected("the UserInfo response", why))?;
        }

        identity::admit(&identity.groups, &self.config).map_err(|why| rejected("the user", why))?;
        Ok(identity)
    }

    async fn discover(&self) -> Result<Arc<Discovery>, Failure> {
        let issuer = IssuerUrl::new(self.config.issuer.clone()).map_err(unavailable)?;
        let metadata = CoreProviderMetadata::discover_async(issuer, &self.transport).await;
        let metadata = metadata.map_err(unavailable)?;

        let discovery = Arc::new(Discovery { at: Instant::now(), metadata });
        self.discovery.store(Some(Arc::clone(&discovery)));
        Ok(discovery)
    }

    async fn client(&self) -> Result<Client, Failure> {
        let discovery = match self.discovery.load_full() {
            Some(known) if known.at.elapsed() < ENDPOINTS_AGE_MAX => known,
            _ => self.discover().await?,
        };

        let methods = discovery.metadata.token_endpoint_auth_methods_supported();
        let has_basic =
            methods.is_none_or(|m| m.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let auth_type = if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody };

        let id = ClientId::new(self.config.client_id.clone());
        let secret = self.config.client_secret.as_ref();
        let secret = secret.map(|secret| ClientSecret::new(secret.expose().to_owned()));
        let callback = RedirectUrl::new(self.config.console.join(CALLBACK)).map_err(unavailable)?;
        let client = CoreClient::from_provider_metadata(discovery.metadata.clone(), id, secret);
        Ok(client.set_auth_type(auth_type).set_redirect_uri(callback))
    }
}
