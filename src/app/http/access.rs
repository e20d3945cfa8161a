//! Authentication for the console and the registry: by session cookie, Authorization header or
//! client certificate.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::http::{HeaderMap, header};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use vltava_console::{Account, Viewer, sign_in::Credential};

use super::{
    cookies::Cookie,
    listener::Peer,
    oidc::{Failure, Provider},
    origin,
    sessions::Sessions,
    users::{self, Proof, User},
};
use crate::{
    base::Principal,
    config::{
        http::{AnonymousAccess, HTTPS, SignInMethods},
        jaas::Secret,
        public_url::PublicUrl,
    },
    metrics::Subject,
    net::nonce,
    os::limits,
    sched::pool,
    security::{
        audit::Attempt,
        authorizer::{Authorizer, for_member},
        groups::Groups,
    },
};

/// Decides who a request is from.
pub(super) struct Access {
    subject: Arc<Subject>,
    pub(super) methods: SignInMethods,
    authorizer: Option<Arc<Authorizer>>,
    /// The configured and the node's own host names.
    hosts: Vec<String>,
    pub(super) public: Option<PublicUrl>,
    pub(super) provider: Option<Arc<Provider>>,
    pub(super) cookie: Cookie,
    sessions: Mutex<Sessions>,
    /// The users of Authorization headers, by keyed digests of those: a password is hashed once.
    presented: Mutex<Sessions>,
    digest_keys: [RandomState; 2],
}

impl Access {
    pub(super) fn new(subject: Arc<Subject>) -> Self {
        let settings = &subject.settings;
        let (host, _) = settings.http_listener.clone().unwrap_or_default();
        let bound = settings.listeners.iter().map(|l| &l.endpoint);
        let own = bound.chain(&settings.advertised_listeners).map(|e| e.host.clone());
        let hosts =
            own.chain([host, limits::host_name()]).chain(settings.http.allowed_hosts.clone());
        // An invalid one has stopped the start.
        let public = PublicUrl::of(&settings.layers).ok().flatten();
        Self {
            methods: settings.sign_in_methods(),
            authorizer: Authorizer::of(settings),
            hosts: hosts.chain(public.as_ref().map(|url| url.host.clone())).collect(),
            provider: Provider::of(&subject),
            cookie: Cookie::of_session(settings, public.as_ref()),
            public,
            sessions: Mutex::default(),
            presented: Mutex::default(),
            digest_keys: Default::default(),

            subject,
        }
    }

    /// Whether a browser can begin a session.
    pub(super) const fn has_sign_in(&self) -> bool {
        self.methods.password || self.methods.token || self.provider.is_some()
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
        let session = self.resume_session(headers, peer).await;
        let (principal, groups, account) = if let Some(user) = session {
            (user.principal, user.groups, Account::Session)
        } else if let Some(credential) = parse_authorization(headers).filter(|_| has_form) {
            let user = self.verify_once(headers, credential, peer).await?;
            (user.principal, user.groups, Account::Presented)
        } else if self.methods.certificate && peer.principal != Principal::anonymous() {
            (peer.principal.clone(), Groups::default(), Account::Presented)
        } else if anonymous == AnonymousAccess::Acls {
            let account = if self.has_sign_in() { Account::Anonymous } else { Account::None };
            (Principal::anonymous(), Groups::default(), account)
        } else {
            return None;
        };
        let image = self.subject.broker.get()?.image();
        let authorizer = self.authorizer.as_ref().map(|node| for_member(node, &principal, &groups));
        let acls = authorizer.map(|authorizer| (authorizer, image.acls().clone()));
        Some(Viewer { principal, host: peer.address, acls, account })
    }

    /// Replaces the browser's session, and returns the Set-Cookie value.
    pub(super) fn begin_session(&self, user: User, headers: &HeaderMap) -> String {
        self.sign_out(headers);

        let id = nonce();
        let cookie = self.cookie.set(&id, headers);
        self.lock_sessions().insert(id, user, self.subject.now().mono);
        cookie
    }

    /// Ends the request's session and returns the Set-Cookie value that deletes its cookie.
    pub(super) fn sign_out(&self, headers: &HeaderMap) -> String {
        if let Some(id) = self.cookie.read(headers) {
            self.lock_sessions().remove(id);
        }
        self.cookie.delete(headers)
    }

    fn lock_sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn resume_session(&self, headers: &HeaderMap, peer: &Peer) -> Option<User> {
        let id = self.cookie.read(headers)?;
        let user = self.lock_sessions().get(id, self.subject.now().mono)?;

        if let (Proof::Provider(grant), Some(provider)) = (&user.proof, &self.provider) {
            match provider.confirm(grant).await {
                Ok(groups) => return Some(User { groups, ..user }),
                Err(Failure::Expired) => {}
                Err(failure) => {
                    self.log_provider_failure(&failure, peer);
                    // The session goes on when the provider is back.
                    if matches!(failure, Failure::Unavailable(_)) {
                        return None;
                    }
                }
            }
        } else if user.is_valid(&self.subject, &self.subject.broker.get()?.image()) {
            return Some(user);
        }

        self.lock_sessions().remove(id);
        None
    }

    pub(super) fn log_provider_failure(&self, failure: &Failure, peer: &Peer) {
        let listener = self.subject.settings.http_listener_name();
        let attempt = Attempt { mechanism: Some("OIDC"), user: None };
        attempt.log_failure(listener, peer.address, &failure.to_string());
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

    /// `None` if the credential is rejected.
    pub(super) async fn verify(&self, credential: Credential, peer: &Peer) -> Option<User> {
        let (subject, address) = (Arc::clone(&self.subject), peer.address);
        // The job logs, because it goes on when the client disconnects.
        let verified = pool::PASSWORDS.run(move || {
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
