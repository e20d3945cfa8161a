//! One login, message by message, whatever the mechanism. Uses `kerberos`, `oauth`, `plain`, `scram`,
//! `tokens`.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;

use super::{
    decoy,
    groups::Groups,
    kerberos::{Acceptor, Initiator, Service, Step},
    oauth::{self, KeySet},
    plain, scram, tokens,
};
use crate::{
    base::Principal,
    config::{
        jaas::Secret,
        oauth::claim::Claim,
        sasl::{ListenerSasl, Login, Mechanism},
    },
    metadata::{Image, credentials::ScramMechanism},
};

const fn scram_of(mechanism: Mechanism) -> Option<ScramMechanism> {
    match mechanism {
        Mechanism::Plain | Mechanism::OauthBearer | Mechanism::Gssapi => None,
        Mechanism::ScramSha256 => Some(ScramMechanism::Sha256),
        Mechanism::ScramSha512 => Some(ScramMechanism::Sha512),
    }
}

/// What a server knows of those who may come.
#[derive(Debug)]
pub struct Known<'a> {
    /// The listener's options, and users of PLAIN.
    pub opts: &'a ListenerSasl,
    /// Users of SCRAM, and delegation tokens.
    pub image: &'a Image,
    /// `delegation.token.secret.key`.
    pub token_key: Option<&'a Secret>,
    /// The keys that sign tokens for this listener.
    pub issuer: &'a KeySet,
    /// What Kerberos tickets are checked by, where they are taken.
    pub tickets: Option<Service<'a>>,
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
}

/// Who is in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// As whom they act.
    pub principal: Principal,
    /// Whether a delegation token let them in.
    pub by_token: bool,
    /// When what they showed ends, in milliseconds since the Unix epoch.
    pub until_ms: Option<i64>,
}

/// What a message came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// This goes back, and another message has to come.
    Goes(Vec<u8>),
    /// They are in; this goes back last.
    In(Identity, Vec<u8>),
}

/// Why a login ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthFailure {
    /// The message for the client; nothing if it is empty: it may try again at once.
    pub client_message: String,
    /// The reason, for the log.
    pub why: String,
}

impl AuthFailure {
    /// Most mechanisms give clients no reason (`SaslServerAuthenticator`).
    fn without_reason(why: &dyn std::fmt::Display, mechanism: Mechanism) -> Self {
        let client_message = format!(
            "Authentication failed during authentication due to invalid credentials with SASL \
             mechanism {mechanism}"
        );
        Self { client_message, why: why.to_string() }
    }
}

/// The server's side.
#[derive(Debug)]
pub struct Exchange {
    mechanism: Mechanism,
    /// Who responds to a challenge of SCRAM, and the challenge.
    challenged: Option<(Identity, scram::Challenge)>,
    /// Why a token did not do, which is reported when the client has taken note of it.
    refused: Option<AuthFailure>,
    needs_jwks_reload: bool,
    /// The provider's response about the token of the next message, or why there is none.
    introspected: Option<Result<Vec<u8>, String>>,
    kerberos: Acceptor,
    accepts_legacy_nonce: bool,
    groups_claim: Option<Claim>,
    /// Of the token that was accepted.
    groups: Groups,
}

impl Exchange {
    /// The groups of the user that this exchange has authenticated.
    #[must_use]
    pub const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Has this exchange read the groups of a token from `groups_claim`.
    #[must_use]
    pub fn with_groups(self, groups_claim: Option<Claim>) -> Self {
        Self { groups_claim, ..self }
    }

    /// Nothing was said yet.
    #[must_use]
    pub fn new(mechanism: Mechanism) -> Self {
        Self {
            mechanism,
            challenged: None,
            refused: None,
            needs_jwks_reload: false,
            introspected: None,
            kerberos: Acceptor::default(),
            accepts_legacy_nonce: false,
            groups_claim: None,
            groups: Groups::default(),
        }
    }

    /// Sets whether SCRAM admits librdkafka before 2.6.1.
    #[must_use]
    pub fn with_legacy_nonce(self, accepts_legacy_nonce: bool) -> Self {
        Self { accepts_legacy_nonce, ..self }
    }

    /// The mechanism.
    #[must_use]
    pub const fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Whether the last message had a token that a newer JWKS could make valid.
    #[must_use]
    pub const fn needs_jwks_reload(&self) -> bool {
        self.needs_jwks_reload
    }

    /// The token of `message`, if its provider must be queried before [`Exchange::receive`] takes
    /// it.
    #[must_use]
    pub fn token_to_introspect(&self, message: &[u8], opts: &ListenerSasl) -> Option<String> {
        const MESSAGE_BYTES_MAX: usize = 64 * 1024;
        opts.tokens.as_ref()?.introspection()?;
        let is_first = self.mechanism == Mechanism::OauthBearer && self.refused.is_none();
        let (_, token) = oauth::token_of(message).ok().filter(|_| is_first)?;
        (message.len() <= MESSAGE_BYTES_MAX).then(|| token.to_owned())
    }

    /// Takes the provider's response about that token, or why there is none.
    pub fn set_introspection(&mut self, response: Result<Vec<u8>, String>) {
        self.introspected = Some(response);
    }

    /// Takes the client's next message. `nonce` is new each time.
    ///
    /// # Errors
    /// The login failed.
    pub fn receive(
        &mut self,
        message: &[u8],
        known: &Known<'_>,
        nonce: &str,
    ) -> Result<Progress, AuthFailure> {
        let mechanism = self.mechanism;
        if mechanism == Mechanism::OauthBearer {
            return self.bearer(message, known);
        }
        if mechanism == Mechanism::Gssapi {
            return self.ticket(message, known, nonce);
        }
        let Some(scram) = scram_of(mechanism) else {
            let user = plain::user(&known.opts.users, message).map_err(|e| {
                let client_message = e.to_string();
                AuthFailure { why: client_message.clone(), client_message }
            })?;
            let principal = Principal::user(user);
            let identity = Identity { principal, by_token: false, until_ms: None };
            return Ok(Progress::In(identity, Vec::new()));
        };
        let rejection = |why: scram::AuthError| {
            let mut rejection = AuthFailure::without_reason(&why, mechanism);
            // It reveals nothing about users, and a correct password would otherwise look wrong.
            if why == scram::AuthError::LegacyNonce {
                rejection.client_message = format!("Authentication failed: {why}");
            }
            rejection
        };
        if let Some((identity, challenge)) = self.challenged.take() {
            let last = challenge.verify(message).map_err(rejection)?;
            return Ok(Progress::In(identity, last));
        }
        let client_first = scram::ClientFirst::read(message).map_err(rejection)?;
        let (identity, credential) = who(&client_first, known, scram);
        // Made for known users too, so that both responses take the same time.
        let decoy =
            decoy::decoy(scram, &decoy::key(known.image), &client_first.user, known.image.scram());
        let (challenge, message) =
            scram::Challenge::with_decoy(scram, &client_first, credential, nonce, decoy);
        self.challenged = Some((identity, challenge.with_legacy_nonce(self.accepts_legacy_nonce)));
        Ok(Progress::Goes(message))
    }
}

impl Exchange {
    fn ticket(
        &mut self,
        message: &[u8],
        known: &Known<'_>,
        nonce: &str,
    ) -> Result<Progress, AuthFailure> {
        let tickets = known.tickets.as_ref().ok_or_else(|| {
            AuthFailure::without_reason(&"the keytab has not been loaded yet", self.mechanism)
        })?;
        match self.kerberos.receive(message, tickets, known.now_ms, nonce) {
            Ok(Step::Goes(message)) => Ok(Progress::Goes(message)),
            Ok(Step::In(user)) => {
                let principal = Principal::user(user);
                let identity = Identity { principal, by_token: false, until_ms: None };
                Ok(Progress::In(identity, Vec::new()))
            }
            Err(why) => {
                let rejection = AuthFailure::without_reason(&why, self.mechanism);
                let client_message =
                    if why.is_for_now() { String::new() } else { rejection.client_message };
                Err(AuthFailure { client_message, ..rejection })
            }
        }
    }

    /// A token that does not do first gets the reason, and is rejected after the client's next
    /// message (RFC 7628, section 3.2.3).
    fn bearer(&mut self, message: &[u8], known: &Known<'_>) -> Result<Progress, AuthFailure> {
        self.needs_jwks_reload = false;
        if let Some(rejection) = self.refused.take() {
            return Err(rejection);
        }
        // Clients treat a rejection as fatal, so while the provider fails they are only disconnected.
        let response = self.introspected.take().transpose().map_err(|why| AuthFailure {
            client_message: String::new(),
            why: format!("token introspection failed: {why}"),
        })?;
        let checked = oauth::token_of(message).and_then(|(acts_for, token)| {
            let opts = known.opts.tokens.as_ref().ok_or(oauth::AuthError::Malformed(""))?;
            let (user, until) = match &response {
                Some(response) => oauth::introspection::validate(response, opts, known.now_ms)?,
                None => oauth::check(token, opts, known.issuer, known.now_ms)?,
            };
            if !acts_for.is_empty() && acts_for != user {
                return Err(oauth::AuthError::ForAnother);
            }

            if let Some(claim) = &self.groups_claim {
                let claims = match &response {
                    Some(response) => serde_json::from_slice(response).ok(),
                    None => oauth::claims_of(token),
                };
                let claims = claims.ok_or(oauth::AuthError::Token("its claims are not JSON"))?;
                self.groups =
                    Groups::of_claims(&claims, claim).map_err(oauth::AuthError::Claims)?;
            }
            Ok((user, until))
        });
        match checked {
            Ok((user, until)) => {
                let principal = Principal::user(user);
                let identity = Identity { principal, by_token: false, until_ms: Some(until) };
                Ok(Progress::In(identity, Vec::new()))
            }
            // The token may be valid, so the client is only disconnected here too.
            Err(oauth::AuthError::UnknownKey(_)) if known.issuer.is_missing() => {
                self.needs_jwks_reload = true;
                Err(AuthFailure {
                    client_message: String::new(),
                    why: "the JWKS has not been loaded yet".into(),
                })
            }
            Err(why) => {
                let Some(status) = why.status() else {
                    return Err(AuthFailure::without_reason(&why, self.mechanism));
                };
                self.needs_jwks_reload = why.suggests_new_key();
                self.refused =
                    Some(AuthFailure { client_message: status.to_owned(), why: why.to_string() });
                Ok(Progress::Goes(status.as_bytes().to_vec()))
            }
        }
    }
}

type Credential = Option<Arc<crate::metadata::credentials::ScramCredential>>;

/// As whom they will be in, and by what.
fn who(
    client_first: &scram::ClientFirst,
    known: &Known<'_>,
    scram: ScramMechanism,
) -> (Identity, Credential) {
    if !client_first.by_token {
        let principal = Principal::user(client_first.user.as_str());
        let credential = known.image.scram().get(&client_first.user, scram).map(Arc::clone);
        return (Identity { principal, by_token: false, until_ms: None }, credential);
    }
    let token =
        known.image.tokens().get(&client_first.user).filter(|t| t.expires_ms > known.now_ms);
    let Some((key, token)) = known.token_key.zip(token) else {
        let principal = Principal::anonymous();
        return (Identity { principal, by_token: true, until_ms: None }, None);
    };
    let (principal, until_ms) = (token.owner.clone(), Some(token.expires_ms));
    let credential = tokens::credential(key, &token.id, scram);
    (Identity { principal, by_token: true, until_ms }, Some(Arc::new(credential)))
}

/// The client's side.
#[derive(Debug)]
pub struct Client(Rounds);

/// What follows the first message.
#[derive(Debug)]
enum Rounds {
    None,
    Scram(scram::Client),
    Kerberos(Initiator),
}

impl From<Initiator> for Client {
    fn from(initiator: Initiator) -> Self {
        Self(Rounds::Kerberos(initiator))
    }
}

/// How long a token lasts that a client makes itself, in seconds.
const TOKEN_LASTS: i64 = 3600;

/// A token with the claims that stand in `login`.
fn token(login: &Login, now_ms: i64) -> String {
    let number = |text: &str| text.parse::<i64>().map_or_else(|_| text.into(), Value::from);
    let given = login.password.expose().lines().filter_map(|line| line.split_once('='));
    let mut claims: BTreeMap<String, Value> =
        given.map(|(name, value)| (name.to_owned(), number(value))).collect();
    claims.insert("sub".to_owned(), login.user.as_str().into());
    let now = now_ms / 1000;
    claims.entry("iat".to_owned()).or_insert_with(|| now.into());
    claims.entry("exp".to_owned()).or_insert_with(|| (now + TOKEN_LASTS).into());
    oauth::unsigned(&claims)
}

impl Client {
    /// Begins to log in: the first message, and what goes on. `issued` is a token that somebody issued, if the
    /// login is by such; `nonce` is new each time. GSSAPI begins with an [`Initiator`] instead.
    #[must_use]
    pub fn new(
        login: &Login,
        issued: Option<String>,
        nonce: String,
        now_ms: i64,
    ) -> (Self, Vec<u8>) {
        if login.mechanism == Mechanism::OauthBearer {
            let token = issued.unwrap_or_else(|| token(login, now_ms));
            return (Self(Rounds::None), oauth::message(&token));
        }
        match scram_of(login.mechanism) {
            None => (Self(Rounds::None), plain::message(login)),
            Some(scram) => {
                let (client, first) = scram::Client::new(scram, login, nonce);
                (Self(Rounds::Scram(client)), first)
            }
        }
    }

    /// Takes the server's next message: what to send, or `None` once both are content.
    ///
    /// # Errors
    /// The server does not do its part.
    pub fn receive(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match &mut self.0 {
            Rounds::None if message.is_empty() => Ok(None),
            // Of a token that does not do; the next response rejects it.
            Rounds::None => Ok(Some(vec![1])),
            Rounds::Scram(scram) => scram.receive(message).map_err(|e| e.to_string()),
            Rounds::Kerberos(initiator) => initiator.receive(message),
        }
    }
}
