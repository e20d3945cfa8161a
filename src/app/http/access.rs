//! Authentication for the console and the registry: by session cookie, Authorization header or
//! client certificate.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::http::{HeaderMap, header};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use tokio::sync::Semaphore;
use vltava_console::{Account, Viewer, sign_in::Credential};

use super::{
    listener::Peer,
    origin,
    sessions::Sessions,
    users::{self, User},
};
use crate::{
    base::Principal,
    config::{
        http::{AnonymousAccess, HTTPS, SignInMethods},
        jaas::Secret,
    },
    metrics::Subject,
    net::nonce,
    os::limits,
    security::{audit::Attempt, authorizer::Authorizer},
};

/// Decides who a request is from.
pub(super) struct Access {
    subject: Arc<Subject>,
    pub(super) methods: SignInMethods,
    authorizer: Option<Arc<Authorizer>>,
    /// The configured and the node's own host names.
    hosts: Vec<String>,
    cookie_name: String,
    sessions: Mutex<Sessions>,
    /// The users of Authorization headers, by keyed digests of those: a password is hashed once.
    presented: Mutex<Sessions>,
    digest_keys: [RandomState; 2],
    /// Unlike on a SASL listener, the server hashes the password: guesses get one thread at most.
    hashing: Arc<Semaphore>,
}

impl Access {
    pub(super) fn new(subject: Arc<Subject>) -> Self {
        let settings = &subject.settings;
        let (host, port) = settings.http_listener.clone().unwrap_or_default();
        let bound = settings.listeners.iter().map(|l| &l.endpoint);
        let own = bound.chain(&settings.advertised_listeners).map(|e| e.host.clone());
        let hosts =
            own.chain([host, limits::host_name()]).chain(settings.http.allowed_hosts.clone());
        let prefix = if settings.https().is_some() { "__Host-" } else { "" };
        Self {
            methods: settings.sign_in_methods(),
            authorizer: Authorizer::of(settings),
            hosts: hosts.collect(),
            // Nodes on one host share the browser's cookies.
            cookie_name: format!("{prefix}vltava-{}-{port}", settings.node_id),
            sessions: Mutex::default(),
            presented: Mutex::default(),
            digest_keys: Default::default(),
            hashing: Arc::new(Semaphore::new(1)),
            subject,
        }
    }

    pub(super) fn allows_host(&self, host: &str) -> bool {
        let certificate = self.subject.certificates.server(HTTPS).map(|tls| tls.certificate());
        let names =
            certificate.iter().flat_map(|c| &c.names).filter_map(|n| n.strip_prefix("dns:"));
        origin::is_allowed(host, self.hosts.iter().map(String::as_str).chain(names))
    }

    /// The user of a request with their current ACLs; `None` if they have to sign in.
    pub(super) async fn identify(&self, headers: &HeaderMap, peer: &Peer) -> Option<Viewer> {
        let anonymous = self.subject.settings.anonymous_access();
        if anonymous == AnonymousAccess::All {
            return Some(Viewer { host: peer.address, ..Viewer::unrestricted() });
        }
        let has_form = self.methods.password || self.methods.token;
        let (principal, account) = if let Some(user) = self.resume_session(headers) {
            (user.principal, Account::Session)
        } else if let Some(credential) = parse_authorization(headers).filter(|_| has_form) {
            (self.verify_once(headers, credential, peer).await?.principal, Account::Presented)
        } else if self.methods.certificate && peer.principal != Principal::anonymous() {
            (peer.principal.clone(), Account::Presented)
        } else if anonymous == AnonymousAccess::Acls {
            (Principal::anonymous(), if has_form { Account::Anonymous } else { Account::None })
        } else {
            return None;
        };
        let image = self.subject.broker.get()?.image();
        let acls = self.authorizer.clone().map(|authorizer| (authorizer, image.acls().clone()));
        Some(Viewer { principal, host: peer.address, acls, account })
    }

    /// Begins a session and returns its Set-Cookie value; `None` if the credential is rejected.
    pub(super) async fn sign_in(&self, credential: Credential, peer: &Peer) -> Option<String> {
        let user = self.verify(credential, peer).await?;
        let id = nonce();
        let cookie = self.format_cookie(&id, peer.claims_https);
        self.lock_sessions().insert(id, user, self.subject.now().mono);
        Some(cookie)
    }

    /// Ends the request's session and returns the Set-Cookie value that deletes its cookie.
    pub(super) fn sign_out(&self, headers: &HeaderMap) -> String {
        if let Some(id) = self.session_id(headers) {
            self.lock_sessions().remove(id);
        }
        format!("{}; Max-Age=0", self.format_cookie("", origin::claims_https(headers)))
    }

    fn format_cookie(&self, id: &str, claims_https: bool) -> String {
        let is_https = claims_https || self.subject.settings.https().is_some();
        let secure = if is_https { "; Secure" } else { "" };
        format!("{}={id}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie_name)
    }

    fn lock_sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn session_id<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        // As bytes: the cookies of other applications on this host need not be ASCII.
        let lines = headers.get_all(header::COOKIE).iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|b| *b == b';'));
        let mut cookies = cookies.filter_map(|c| str::from_utf8(c).ok()?.trim().split_once('='));
        cookies.find(|(name, _)| *name == self.cookie_name).map(|(_, id)| id)
    }

    fn resume_session(&self, headers: &HeaderMap) -> Option<User> {
        let id = self.session_id(headers)?;
        let user = self.lock_sessions().get(id, self.subject.now().mono)?;
        if user.is_valid(&self.subject, &self.subject.broker.get()?.image()) {
            return Some(user);
        }
        self.lock_sessions().remove(id);
        None
    }

    async fn verify_once(
        &self,
        headers: &HeaderMap,
        credential: Credential,
        peer: &Peer,
    ) -> Option<User> {
        let header = headers.get(header::AUTHORIZATION)?;
        let id = format!("{:x?}", self.digest_keys.each_ref().map(|key| key.hash_one(header)));
        let lock = || self.presented.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, image) = (self.subject.now().mono, self.subject.broker.get()?.image());
        let known = lock().get(&id, now);
        if let Some(user) = known.filter(|user| user.is_valid(&self.subject, &image)) {
            return Some(user);
        }
        self.verify(credential, peer).await.inspect(|user| lock().insert(id, user.clone(), now))
    }

    async fn verify(&self, credential: Credential, peer: &Peer) -> Option<User> {
        let permit = Arc::clone(&self.hashing).acquire_owned().await.ok()?;
        let (subject, address) = (Arc::clone(&self.subject), peer.address);
        // The task holds the permit and logs, because it goes on when the client disconnects.
        let verified = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let result = users::verify(&subject, &credential);
            let attempt = match credential {
                Credential::Password(user, _) => {
                    Attempt { mechanism: Some("PASSWORD"), user: Some(user) }
                }
                Credential::Token(_) => Attempt { mechanism: Some("OAUTHBEARER"), user: None },
            };
            let listener = subject.settings.http_listener_name();
            result.inspect_err(|reason| attempt.log_failure(listener, address, reason)).ok()
        });
        let user = verified.await.ok()?;
        if user.is_none() {
            let delay = self.subject.settings.net.failed_authentication_delay_ms;
            tokio::time::sleep(Duration::from_millis(u64::try_from(delay).unwrap_or(0))).await;
        }
        user
    }
}

fn parse_authorization(headers: &HeaderMap) -> Option<Credential> {
    let (scheme, value) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("Bearer") {
        return Some(Credential::Token(Secret::new(value.trim())));
    }
    let pair =
        STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("Basic"))?;
    let (user, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
    Some(Credential::Password(user.to_owned(), Secret::new(password)))
}
