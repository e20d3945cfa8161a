//! The way in at a listener with SASL (`SaslServerAuthenticator`). Until a client has logged in, only
//! ApiVersions, SaslHandshake and SaslAuthenticate are served, in short frames. Where logins end
//! after a time, SaslHandshake begins another on the same connection (KIP-368).

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::{BufMut as _, Bytes, BytesMut};
use tokio::time::Instant;

use crate::{
    base::{ErrorCode, Principal},
    config::{
        endpoint::listener_prefix,
        oauth::claim::{self, Claim},
        sasl::{ListenerSasl, Mechanism},
    },
    metadata::credentials::ScramMechanism,
    net::{ConnInfo, nonce},
    security::{
        audit::Attempt,
        kerberos::Service,
        login::{AuthFailure, Exchange, Identity, Known, Progress},
        scram::LEGACY_NONCE,
    },
    server::{
        api::versions,
        context::{Admin, Caller},
        dispatch::{Outcome, Session, Unserved},
    },
    wire::{
        api::{
            sasl::{
                SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
                SaslHandshakeResponse,
            },
            versions::{ApiVersionsRequest, ApiVersionsResponse},
        },
        codec::{Chunk, Reader},
        frame::{self, ApiKey},
        message::Message,
    },
};

/// A client may reauthenticate so often (`KafkaChannel.maybeBeginServerReauthentication`).
const BEGINS_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How far a connection is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No response was sent yet.
    New,
    /// The client knows our versions.
    Greeted,
    /// The client's proof is awaited: in SaslAuthenticate if it is `framed`, else as it stands.
    Proof { framed: bool },
    /// The provider is being queried about its token. It must send nothing meanwhile.
    Introspecting,
    /// It is in.
    Done,
    /// It gets the error, and nothing else.
    Rejected,
}

/// The login of one connection. A response that waits for a provider shares it.
#[derive(Debug, Clone)]
pub(super) struct Login(Arc<Mutex<State>>);

/// A proof that is yet to be checked, and whom to respond to; nobody if it came without a header.
struct Proof {
    message: Vec<u8>,
    caller: Option<Caller>,
}

/// What a frame calls for.
enum Step {
    /// It is a request of a client that is in.
    Serve,
    Respond(Outcome),
    Check(Box<Proof>),
}

#[derive(Debug)]
struct State {
    opts: Arc<ListenerSasl>,
    rejection_delay: Duration,
    accepts_legacy_nonce: bool,
    groups_claim: Option<Claim>,
    phase: Phase,
    exchange: Exchange,
    /// When they last began to reauthenticate.
    again: Option<Instant>,
    /// Who is in already.
    known: Option<Principal>,
    /// Who has come in since the last request, for the session to take over.
    admitted: Option<Identity>,
    /// When they have to log in again.
    ends: Option<Instant>,
    /// The id of the delegation token that admitted them.
    token_id: Option<String>,
    /// The SCRAM user whose deletion ends the connection.
    scram_user: Option<String>,
    /// For the audit log.
    attempt: Attempt,
    listener: Arc<str>,
    peer: IpAddr,
}

impl Drop for State {
    /// A rejected token is reported after the client's acknowledgement, which it can withhold.
    fn drop(&mut self) {
        let sent_token = self.attempt.mechanism == Some(Mechanism::OauthBearer.name());
        if sent_token && matches!(self.phase, Phase::Proof { .. }) {
            self.log_failure("the token was rejected, and the client disconnected");
        }
    }
}

impl Login {
    /// For a connection to the listener at hand; `None` if it needs no authentication.
    pub(super) fn at(node: &dyn Admin, conn: &ConnInfo) -> Option<Self> {
        let settings = node.settings();
        let opts = settings.listener(&conn.listener)?.sasl.clone()?;
        let delay = u64::try_from(settings.net.failed_authentication_delay_ms).unwrap_or(0);
        let legacy_nonce = format!("{}{LEGACY_NONCE}", listener_prefix(&conn.listener));
        let state = State {
            groups_claim: opts
                .tokens
                .as_ref()
                .and_then(|_| claim::groups(settings, &conn.listener)),
            opts,
            accepts_legacy_nonce: settings.layers.get(&legacy_nonce),
            rejection_delay: Duration::from_millis(delay),
            phase: Phase::New,
            exchange: Exchange::new(Mechanism::Plain),
            again: None,
            known: None,
            admitted: None,
            ends: None,
            token_id: None,
            scram_user: None,
            attempt: Attempt::default(),
            listener: Arc::clone(&conn.listener),
            peer: conn.peer.ip(),
        };
        Some(Self(Arc::new(Mutex::new(state))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The longest frame that is read now, if there is such a limit.
    pub(super) fn frame_bytes_max(&self) -> Option<usize> {
        let state = self.state();
        (state.phase != Phase::Done).then_some(state.opts.receive_bytes_max)
    }

    /// Deals with `request`, unless it is one of a client that is in: then `None`.
    ///
    /// # Errors
    /// `Malformed`: the connection ends.
    pub(super) fn receive(
        &self,
        node: &Arc<dyn Admin>,
        conn: &ConnInfo,
        session: &mut Session,
        request: &Bytes,
    ) -> Result<Option<Outcome>, Unserved> {
        let mut state = self.state();
        if let Some(Identity { principal, by_token, .. }) = state.admitted.take() {
            (session.principal, session.by_token) = (principal, by_token);
            session.new_groups = Some(state.exchange.groups().clone());
        }
        let proof = match state.step(&**node, conn, session, request)? {
            Step::Serve => return Ok(None),
            Step::Respond(outcome) => return Ok(Some(outcome)),
            Step::Check(proof) => proof,
        };
        let Some(token) = state.exchange.token_to_introspect(&proof.message, &state.opts) else {
            return Ok(Some(state.authenticate(&**node, &proof)));
        };
        state.phase = Phase::Introspecting;
        let (login, node, listener) = (self.clone(), Arc::clone(node), Arc::clone(&conn.listener));
        Ok(Some(Outcome::Deferred(Box::pin(async move {
            let response = node.issuers().introspect(&listener, &token).await;
            let mut state = login.state();
            state.phase = Phase::Proof { framed: proof.caller.is_some() };
            state.exchange.set_introspection(response);
            state.authenticate(&*node, &proof)
        }))))
    }
}

impl State {
    fn step(
        &mut self,
        node: &dyn Admin,
        conn: &ConnInfo,
        session: &mut Session,
        request: &Bytes,
    ) -> Result<Step, Unserved> {
        let check = |message: &[u8], caller| {
            Ok(Step::Check(Box::new(Proof { message: message.to_vec(), caller })))
        };
        match self.phase {
            Phase::Done if self.begins_again(request) => {}
            Phase::Done => {
                let over =
                    self.ends.is_some_and(|end| end <= Instant::now()) || self.is_revoked(node);
                return Ok(if over { Step::Respond(Outcome::Close) } else { Step::Serve });
            }
            Phase::Rejected => return Ok(Step::Respond(Outcome::Silent)),
            Phase::Introspecting => {
                self.log_failure("Unexpected Kafka request during token introspection");
                return Ok(Step::Respond(Outcome::Close));
            }
            Phase::Proof { framed: false } => return check(request, None),
            Phase::New | Phase::Greeted | Phase::Proof { framed: true } => {}
        }
        let mut r = Reader::new(request);
        let header = frame::decode_request_header(&mut r)?;
        let mut caller = session.caller(conn, &header);
        let key = header.api().filter(|key| key.supports(header.version));
        let outcome = match (key, self.phase) {
            (Some(ApiKey::ApiVersions), Phase::New) => {
                let request = ApiVersionsRequest::decode(&mut r, header.version)?;
                session.introduce(request.clone());
                // Which node a client means is looked at once it is in.
                let request = ApiVersionsRequest { cluster_id: None, node_id: -1, ..request };
                let response = versions::api_versions(node, &caller, request);
                if response.error_code == ErrorCode::None {
                    self.phase = Phase::Greeted;
                }
                caller.ready(&response)
            }
            (None, Phase::New) if header.api() == Some(ApiKey::ApiVersions) => {
                caller.version = 0;
                caller.ready(&versions::unsupported())
            }
            (Some(ApiKey::SaslHandshake), Phase::New | Phase::Greeted | Phase::Done) => {
                self.choose(&caller, SaslHandshakeRequest::decode(&mut r, header.version)?)
            }
            (Some(ApiKey::SaslAuthenticate), Phase::Proof { .. }) => {
                let proof = SaslAuthenticateRequest::decode(&mut r, header.version)?.auth_bytes;
                return check(&proof, Some(caller));
            }
            _ => {
                let response = match key {
                    Some(key) if matches!(self.phase, Phase::Proof { .. }) => {
                        illegal_state(&caller, key)
                    }
                    _ => None,
                };
                let api = header.api().map_or("UNKNOWN", ApiKey::name);
                let api = constant_name(api);
                self.log_failure(&format!(
                    "Unexpected Kafka request of type {api} during SASL handshake"
                ));
                response.map_or(Outcome::Close, |response| self.refuse(response))
            }
        };
        Ok(Step::Respond(outcome))
    }

    /// Whether the connection's delegation token was expired early, or its SCRAM user was deleted.
    /// A new password or mechanism revokes nothing, so that a rotation causes no outage.
    fn is_revoked(&self, node: &dyn Admin) -> bool {
        let is_expired = |id: &str| {
            node.image().tokens().get(id).is_none_or(|token| token.expires_ms <= node.now_ms())
        };
        let is_deleted = |user: &str| {
            let image = node.image();
            ScramMechanism::ALL.into_iter().all(|by| image.scram().get(user, by).is_none())
        };
        self.token_id.as_deref().is_some_and(is_expired)
            || self.scram_user.as_deref().is_some_and(is_deleted)
    }

    /// Whether `user` is how this node connects to other brokers. Those connections outlive the
    /// user, so that a mistaken deletion stops no replication and can be undone.
    fn is_own_user(&self, node: &dyn Admin, user: &str) -> bool {
        *self.listener == *node.settings().inter_broker_listener
            && self.opts.logins.values().any(|login| login.user == user)
    }

    /// Whether a client that is in logs in once more. Where logins do not end, SaslHandshake is
    /// handled like any other request.
    fn begins_again(&self, request: &Bytes) -> bool {
        let is_handshake = frame::api_key_of(request) == ApiKey::SaslHandshake.code();
        let too_soon = self.again.is_some_and(|began| began.elapsed() < BEGINS_AGAIN_AFTER);
        is_handshake && self.ends.is_some() && !too_soon
    }

    fn choose(&mut self, caller: &Caller, request: SaslHandshakeRequest) -> Outcome {
        self.attempt = Attempt::default();
        let enabled = &self.opts.mechanisms;
        let mechanisms = enabled.iter().map(|m| m.name().to_owned()).collect();
        let wanted = enabled.iter().find(|m| m.name() == request.mechanism);
        let Some(wanted) = wanted else {
            self.log_failure(&format!("Unsupported SASL mechanism {}", request.mechanism));
            let error_code = ErrorCode::UnsupportedSaslMechanism;
            return self.refuse(caller.chunks(&SaslHandshakeResponse { error_code, mechanisms }));
        };
        let exchange = Exchange::new(*wanted).with_legacy_nonce(self.accepts_legacy_nonce);
        self.exchange = exchange.with_groups(self.groups_claim.clone());
        self.again = self.known.as_ref().map(|_| Instant::now());
        self.phase = Phase::Proof { framed: caller.version > 0 };
        caller.ready(&SaslHandshakeResponse { error_code: ErrorCode::None, mechanisms })
    }

    fn authenticate(&mut self, node: &dyn Admin, proof: &Proof) -> Outcome {
        match &proof.caller {
            Some(caller) => self.framed(node, caller, &proof.message),
            None => self.bare(node, &proof.message),
        }
    }

    fn framed(&mut self, node: &dyn Admin, caller: &Caller, proof: &[u8]) -> Outcome {
        match self.check(node, proof) {
            Ok((message, lasts)) => caller.ready(&SaslAuthenticateResponse {
                auth_bytes: message.into(),
                session_lifetime_ms: i64::try_from(lasts.as_millis()).unwrap_or(i64::MAX),
                ..SaslAuthenticateResponse::default()
            }),
            Err(why) if why.is_empty() => {
                self.phase = Phase::Rejected;
                Outcome::Close
            }
            Err(why) => {
                let response = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed,
                    error_message: Some(why),
                    ..SaslAuthenticateResponse::default()
                };
                self.refuse(caller.chunks(&response))
            }
        }
    }

    /// Clients of SaslHandshake version 0 send their proof without a header, as is the response.
    fn bare(&mut self, node: &dyn Admin, proof: &[u8]) -> Outcome {
        match self.check(node, proof) {
            // There the client has the last word.
            Ok(_) if self.is_in_by(Mechanism::Gssapi) => Outcome::Silent,
            Ok((message, _)) => {
                let mut frame = BytesMut::with_capacity(message.len().saturating_add(4));
                frame.put_i32(i32::try_from(message.len()).unwrap_or(0));
                frame.extend_from_slice(&message);
                Outcome::Ready(vec![Chunk::Bytes(frame.freeze())])
            }
            Err(_) => self.refuse(Vec::new()),
        }
    }

    fn is_in_by(&self, mechanism: Mechanism) -> bool {
        self.phase == Phase::Done && self.exchange.mechanism() == mechanism
    }

    /// Continues authentication: the response, and once they are in, for how long; zero: while
    /// they are connected.
    fn check(&mut self, node: &dyn Admin, proof: &[u8]) -> Result<(Vec<u8>, Duration), String> {
        let (image, now_ms) = (node.image(), node.now_ms());
        let token_key = node.settings().token_key();
        let issuer = self.opts.tokens.as_ref().and_then(|opts| opts.keys.as_deref());
        let issuer = issuer.map_or_else(Arc::default, |url| node.issuers().keys(url));
        let kerberos = self.opts.kerberos.as_ref();
        let keytab = kerberos.and_then(|opts| node.issuers().keytab(&opts.keytab));
        let known = Known {
            opts: &self.opts,
            image: &image,
            token_key: token_key.as_ref(),
            issuer: &issuer,
            tickets: kerberos.zip(keytab.as_deref()).map(|(opts, keytab)| Service {
                opts,
                keytab,
                replays: &node.issuers().replays,
            }),
            now_ms,
        };
        let outcome = self.exchange.receive(proof, &known, &nonce());
        let outcome = outcome.and_then(|progress| match (&self.known, &progress) {
            (Some(known), Progress::In(found, _)) if *known != found.principal => {
                let found = &found.principal;
                let client_message = format!(
                    "Cannot change principals during re-authentication from {known}: {found}"
                );
                Err(AuthFailure { why: client_message.clone(), client_message })
            }
            _ => Ok(progress),
        });
        let mechanism = self.exchange.mechanism();
        node.issuers().reload_if_needed(&self.opts, &self.exchange);
        self.attempt.observe(mechanism, proof);
        let outcome = outcome.map_err(|AuthFailure { client_message, why }| {
            // An outage of the token's provider is no fault of the client, and `issuers` logs it.
            let is_outage = client_message.is_empty() && mechanism == Mechanism::OauthBearer;
            if !is_outage {
                self.log_failure(&why);
            }
            client_message
        })?;
        let (identity, last) = match outcome {
            Progress::Goes(message) => return Ok((message, Duration::ZERO)),
            Progress::In(identity, last) => (identity, last),
        };
        let shown = identity.until_ms.map(|until| {
            Duration::from_millis(u64::try_from(until.saturating_sub(now_ms)).unwrap_or(0))
        });
        let lasts = self.opts.lasts.get(&mechanism).copied().into_iter().chain(shown).min();
        self.known = Some(identity.principal.clone());
        self.token_id = self.attempt.user.clone().filter(|_| identity.by_token);
        let by_password = !identity.by_token
            && matches!(mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha512);
        self.scram_user =
            self.attempt.user.clone().filter(|user| by_password && !self.is_own_user(node, user));
        self.admitted = Some(identity);
        self.phase = Phase::Done;
        self.ends = lasts.map(|lasts| Instant::now() + lasts);
        Ok((last, lasts.unwrap_or_default()))
    }

    fn log_failure(&mut self, reason: &str) {
        std::mem::take(&mut self.attempt).log_failure(&self.listener, self.peer, reason);
    }

    /// The last response, after a pause that makes guessing slow.
    fn refuse(&mut self, response: Vec<Chunk>) -> Outcome {
        self.phase = Phase::Rejected;
        let delay = self.rejection_delay;
        Outcome::Last(Box::pin(async move {
            tokio::time::sleep(delay).await;
            response
        }))
    }
}

/// The response to a request of the handshake that comes where SaslAuthenticate is due.
fn illegal_state(caller: &Caller, key: ApiKey) -> Option<Vec<Chunk>> {
    let error_code = ErrorCode::IllegalSaslState;
    match key {
        ApiKey::ApiVersions => {
            Some(caller.chunks(&ApiVersionsResponse { error_code, ..Default::default() }))
        }
        ApiKey::SaslHandshake => {
            Some(caller.chunks(&SaslHandshakeResponse { error_code, mechanisms: Vec::new() }))
        }
        _ => None,
    }
}

/// `ListOffsets` as `LIST_OFFSETS`, which is how Kafka logs it.
fn constant_name(api: &str) -> String {
    let mut out = String::new();
    let mut previous = '_';
    for c in api.chars() {
        if c.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
        previous = c;
    }
    out
}
