//! TLS of the HTTP listener, and who may use the web console. The console has no users of its own: it
//! accepts the credentials that the broker's listeners accept, and the users of [`oidc`].

use std::net::IpAddr;

use super::{
    connect::Connect,
    endpoint::{SecurityProtocol, listener_prefix},
    jaas::Secret,
    layers::Layers,
    listener::Listener,
    oauth, oidc,
    public_url::PublicUrl,
    roles::Collector,
    sasl::{ListenerSasl, Mechanism},
    server::ServerConfig,
    tls::{Broken, ClientAuth, Tls},
};

/// The name of the HTTP listener under TLS, as in `listener.name.https.ssl.keystore.location`.
pub const HTTPS: &str = "HTTPS";
pub(super) const LISTENER: &str = "vltava.http.listener";
const SIGN_IN_LISTENERS: &str = "vltava.http.page.sign.in.listeners";
/// The prefix of the schema registry's keys.
pub const SCHEMA_REGISTRY: &str = "vltava.http.page.schema.registry.";
/// The prefix of the keys for Kafka Connect.
pub const CONNECT: &str = "vltava.http.page.connect.";

/// The schema registry that the console decodes records with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaRegistry {
    /// Without credentials or a trailing slash.
    pub url: String,
    /// `user:password`.
    pub basic: Option<Secret>,
    /// A bearer token.
    pub bearer: Option<Secret>,
    /// The truststore and the client certificate.
    pub tls: Tls,
}

impl SchemaRegistry {
    /// The registry that `layers` configure, if any.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn of(layers: &Layers) -> Result<Option<Self>, Broken> {
        let service = Service::of(layers, SCHEMA_REGISTRY, "url")?;
        let Some((key, url)) = given_under(layers, SCHEMA_REGISTRY, "url") else { return Ok(None) };

        let rule = "must be one http:// or https:// URL, such as http://schema-registry:8081";
        let url = service.check_url(&key, &url, rule)?;
        let Service { basic, bearer, tls, .. } = service;
        Ok(Some(Self { url, basic, bearer, tls }))
    }
}

/// How the console authenticates at an HTTP service.
pub(super) struct Service {
    prefix: &'static str,
    /// The key of a keystore or a truststore.
    store: Option<String>,
    pub(super) basic: Option<Secret>,
    pub(super) bearer: Option<Secret>,
    pub(super) tls: Tls,
}

impl Service {
    /// Reads the keys under `prefix`, which all require the one named `url`.
    pub(super) fn of(layers: &Layers, prefix: &'static str, url: &str) -> Result<Self, Broken> {
        let given = |name: &str| given_under(layers, prefix, name);
        let basic = given("basic.auth.user.info");
        let bearer = given("bearer.auth.token");
        let tls = Tls::of(&given)?;
        let store = tls.trusted.iter().chain(&tls.own).map(|store| store.key.clone()).next();

        let any = basic.iter().chain(&bearer).map(|(key, _)| key).chain(&store).next();
        if let Some(key) = any.filter(|_| given(url).is_none()) {
            return Err((key.clone(), format!("also requires {prefix}{url}")));
        }
        match (&basic, &bearer) {
            (Some((other, _)), Some((key, _))) => {
                let rule = format!("cannot be combined with {other}: set only one of them");
                return Err((key.clone(), rule));
            }
            (Some((key, pair)), None) if !pair.contains(':') => {
                return Err((key.clone(), "must be user:password".to_owned()));
            }
            (None, Some((key, token))) if !token.bytes().all(|b| b.is_ascii_graphic()) => {
                let rule = "must be the token alone, in printable ASCII without spaces";
                return Err((key.clone(), rule.to_owned()));
            }
            _ => {}
        }
        let [basic, bearer] = [basic, bearer].map(|pair| pair.map(|(_, text)| Secret::new(text)));
        Ok(Self { prefix, store, basic, bearer, tls })
    }

    /// Returns `url` without a trailing slash. `rule` describes the value of `key`.
    pub(super) fn check_url(&self, key: &str, url: &str, rule: &str) -> Result<String, Broken> {
        if url.contains('@') {
            let fix = format!("set {}basic.auth.user.info", self.prefix);
            return Err((key.to_owned(), format!("must not contain credentials: {fix}")));
        }
        if !is_http_url(url) {
            return Err((key.to_owned(), rule.to_owned()));
        }
        if let Some(store) = self.store.clone().filter(|_| !is_https_url(url)) {
            return Err((store, format!("needs an https:// URL in {key}")));
        }
        Ok(url.trim_end_matches('/').to_owned())
    }
}

/// The whole key and its value, unless that is empty.
pub(super) fn given_under(layers: &Layers, prefix: &str, name: &str) -> Option<(String, String)> {
    let key = format!("{prefix}{name}");
    let value = layers.given(&key)?.0.trim().to_owned();
    (!value.is_empty()).then_some((key, value))
}

/// Whether it is one HTTP or HTTPS URL without credentials or a query.
pub(super) fn is_http_url(url: &str) -> bool {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    (is_https_url(url) || scheme.eq_ignore_ascii_case("http"))
        && has_host(rest)
        && !rest.contains(|c: char| c.is_whitespace() || ",?#@".contains(c))
}

pub(super) fn is_https_url(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
}

/// Whether what follows the scheme of a URL begins with a host and, optionally, a valid port.
fn has_host(rest: &str) -> bool {
    let authority = rest.split('/').next().unwrap_or_default();
    match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => !host.is_empty() && port.parse::<u16>().is_ok(),
        None => !authority.is_empty(),
    }
}

/// What the console shows without a sign-in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnonymousAccess {
    /// Nothing.
    Deny,
    /// What the ACLs allow `User:ANONYMOUS`.
    Acls,
    /// Everything; there is no sign-in.
    All,
}

/// The kinds of credentials that the console accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SignInMethods {
    /// A PLAIN or SCRAM password.
    pub password: bool,
    /// An OAUTHBEARER token.
    pub token: bool,
    /// A client certificate.
    pub certificate: bool,
}

/// The HTTP listener under TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Https {
    /// The SSL listener whose client certificates sign in to the console.
    certificate_listener: Option<String>,
}

impl Https {
    /// Its TLS settings under `layers`.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn tls(&self, layers: &Layers) -> Result<Tls, Broken> {
        // As on SASL_SSL, the unprefixed ssl.client.auth does not apply: probes have no certificate.
        let mut tls = Tls::of_listener(HTTPS, SecurityProtocol::SaslSsl, layers)?;
        if let Some(name) = &self.certificate_listener {
            let kafka = Tls::of_listener(name, SecurityProtocol::Ssl, layers)?;
            (tls.trusted, tls.principals) = (kafka.trusted, kafka.principals);
            if tls.client_auth == ClientAuth::None {
                tls.client_auth = ClientAuth::Requested;
            }
        }
        Ok(tls)
    }

    /// The listener whose truststore verifies client certificates, and whose CRLs therefore apply.
    #[must_use]
    pub fn trusts_like(&self) -> &str {
        self.certificate_listener.as_deref().unwrap_or(HTTPS)
    }
}

fn requests_certificates(tls: Option<&Tls>) -> bool {
    tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
}

fn authenticates(listener: &Listener) -> bool {
    listener.endpoint.protocol.has_sasl() || requests_certificates(listener.tls.as_deref())
}

/// Whether the console's check would be weaker than the listener's, which needs both SASL and a certificate.
fn needs_two_factors(listener: &Listener) -> bool {
    listener.sasl.is_some()
        && listener.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required)
}

impl ServerConfig {
    /// `Some` if `vltava.http.listener` begins with `https://`.
    #[must_use]
    pub fn https(&self) -> Option<Https> {
        let (address, _) = self.layers.given(LISTENER)?;
        address
            .trim()
            .split_once("://")
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(HTTPS))?;
        let own = |key: &str| self.layers.given(&format!("{}ssl.{key}", listener_prefix(HTTPS)));
        // A truststore of its own is for scrapers, whose certificates name no user of the cluster.
        let is_separate = own("truststore.location").is_some()
            || own("truststore.certificates").is_some()
            || own("client.auth").is_some_and(|(v, _)| v.trim().eq_ignore_ascii_case("none"));
        let mut listeners = self.sign_in_listeners().into_iter();
        let found =
            listeners.find(|l| l.endpoint.protocol == SecurityProtocol::Ssl && !is_separate);
        Some(Https { certificate_listener: found.map(|l| l.endpoint.name.clone()) })
    }

    /// The name of the HTTP listener in logs and metrics.
    #[must_use]
    pub fn http_listener_name(&self) -> &'static str {
        if self.https().is_some() { HTTPS } else { "HTTP" }
    }

    /// The schema registry of this node's console.
    #[must_use]
    pub fn schema_registry(&self) -> Option<SchemaRegistry> {
        // An invalid one has failed the check of the configuration.
        SchemaRegistry::of(&self.layers).ok()?.filter(|_| self.http.page && self.roles.broker)
    }

    #[must_use]
    pub fn is_secured(&self) -> bool {
        !self.security.authorizer_class.is_empty()
            || self.listeners.iter().any(authenticates)
            || self.controller_protocol.has_sasl()
            || requests_certificates(self.controller_tls.as_deref())
    }

    /// What the console shows without a sign-in.
    #[must_use]
    pub fn anonymous_access(&self) -> AnonymousAccess {
        match self.http.page_anonymous.as_str() {
            "all" => AnonymousAccess::All,
            "auto" if !self.is_secured() && !oidc::is_enabled(self) => AnonymousAccess::All,
            "acls" => AnonymousAccess::Acls,
            _ => AnonymousAccess::Deny,
        }
    }

    fn sign_in_listeners(&self) -> Vec<&Listener> {
        if !self.http.page || self.anonymous_access() == AnonymousAccess::All {
            return Vec::new();
        }
        let all = self.listeners.iter().filter(|l| !l.for_controllers && authenticates(l));
        let mut all: Vec<_> = all.collect();
        let named = &self.http.sign_in_listeners;
        if named.is_empty() {
            // The brokers' own credentials often rely on a private network.
            if all.len() > 1 {
                all.retain(|l| l.endpoint.name != self.inter_broker_listener);
            }
            all.retain(|l| !needs_two_factors(l));
        } else {
            all.retain(|l| named.iter().any(|name| name.eq_ignore_ascii_case(&l.endpoint.name)));
        }
        all
    }

    /// The SASL mechanisms that check a sign-in, each with the settings of its listener.
    #[must_use]
    pub fn sign_in_mechanisms(&self) -> Vec<(&ListenerSasl, Mechanism)> {
        let is_usable = |(sasl, mechanism): &(&ListenerSasl, Mechanism)| match mechanism {
            Mechanism::Gssapi => false,
            // A session's token is checked on each request, without waiting for a provider.
            Mechanism::OauthBearer
                if sasl.tokens.as_ref().is_some_and(|opts| opts.introspection().is_some()) =>
            {
                false
            }
            // Anyone can write an unsigned token, so its listener has to be named.
            Mechanism::OauthBearer => {
                !self.http.sign_in_listeners.is_empty()
                    || sasl.tokens.as_ref().is_some_and(|opts| opts.keys.is_some())
            }
            Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha512 => true,
        };
        let all = self.sign_in_listeners().into_iter().filter_map(|l| l.sasl.as_deref());
        all.flat_map(|sasl| sasl.mechanisms.iter().map(move |m| (sasl, *m)))
            .filter(is_usable)
            .collect()
    }

    /// The kinds of credentials that the console accepts.
    #[must_use]
    pub fn sign_in_methods(&self) -> SignInMethods {
        let mechanisms = self.sign_in_mechanisms();
        SignInMethods {
            password: mechanisms.iter().any(|(_, m)| *m != Mechanism::OauthBearer),
            token: mechanisms.iter().any(|(_, m)| *m == Mechanism::OauthBearer),
            certificate: self.https().is_some_and(|https| https.certificate_listener.is_some()),
        }
    }

    /// The TLS settings of the services that this node's console calls, where they name a store.
    #[must_use]
    pub fn console_stores(&self) -> Vec<Tls> {
        if !(self.http.page && self.roles.broker) {
            return Vec::new();
        }

        let all = [
            self.schema_registry().map(|registry| registry.tls),
            Connect::of(&self.layers).ok().flatten().map(|connect| connect.tls),
            oidc::Oidc::of(&self.layers).ok().flatten().map(|provider| provider.tls),
        ];
        all.into_iter().flatten().filter(|tls| tls.trusted.is_some() || tls.own.is_some()).collect()
    }
}

/// `listener` is the key of the address.
pub(super) fn check_tls(config: &ServerConfig, listener: &str, out: &mut Collector<'_>) {
    if let Some(https) = config.https() {
        if config.listener(HTTPS).is_some()
            || config.controller_listener_names.iter().any(|n| n == HTTPS)
        {
            out.add(
                listener,
                "https:// reserves the listener name HTTPS: rename that Kafka listener",
            );
        }
        match https.tls(&config.layers) {
            Err((key, rule)) => out.add(&key, rule),
            Ok(tls) => out.require(tls.own.is_some(), listener, || {
                "https:// needs a certificate: set ssl.keystore.location or \
                 listener.name.https.ssl.keystore.location"
                    .to_owned()
            }),
        }
    }
}

/// The first listener that accepts a token decides, so one without groups would drop their denials.
pub(super) fn check_groups(config: &ServerConfig, out: &mut Collector<'_>) {
    let takes_tokens = |l: &&Listener| l.sasl.as_ref().is_some_and(|sasl| sasl.tokens.is_some());
    let listeners = config.sign_in_listeners().into_iter().filter(takes_tokens);
    let (with, without): (Vec<_>, Vec<_>) = listeners
        .map(|listener| &listener.endpoint.name)
        .partition(|name| oauth::claim::groups(config, name).is_some());

    if let Some((with, without)) = with.first().zip(without.first()) {
        let key = oauth::claim::GROUPS;
        let rule = format!("{with} has {key}, and {without} has not: set it for both, or list one");
        out.add(SIGN_IN_LISTENERS, rule);
    }
}

pub(super) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    check_tls(config, LISTENER, out);
    super::registry::check(config, out);
    super::policy::check(config, out);
    oauth::claim::check(config, out);
    oidc::check(config, out);
    check_groups(config, out);
    let broken = [SchemaRegistry::of(&config.layers).err(), Connect::of(&config.layers).err()];
    for (key, rule) in broken.into_iter().flatten() {
        out.add(&key, rule);
        if let Some(problem) = out.problems.last_mut() {
            // A URL with a password.
            problem.value.take_if(|value| value.contains('@'));
        }
    }
    for name in config.http.sign_in_listeners.iter().filter(|_| config.roles.broker) {
        let listener = config.listener(&name.to_ascii_uppercase());
        let is_usable = listener.is_some_and(|l| !l.for_controllers && authenticates(l));
        out.require(is_usable, SIGN_IN_LISTENERS, || {
            format!("{name} must be a broker listener with SASL or ssl.client.auth")
        });
    }
    for host in config.http.allowed_hosts.iter().filter(|host| *host != "*") {
        let name = host.strip_prefix("*.").unwrap_or(host);
        let is_name = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        out.require(is_name && !name.is_empty(), "vltava.http.allowed.hosts", || {
            format!("{host} must be a host name without scheme or port, *.domain, or *")
        });
    }
}

/// A risk of the console's configuration, with its fix.
pub(super) fn warning(config: &ServerConfig) -> Option<&'static str> {
    let (host, _) =
        config.http_listener.as_ref().filter(|_| config.http.page && config.roles.broker)?;
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let has_sign_in =
        config.sign_in_methods() != SignInMethods::default() || oidc::is_enabled(config);
    let is_encrypted = config.https().is_some()
        || matches!(PublicUrl::of(&config.layers), Ok(Some(url)) if url.is_https());
    let has_acls = !config.security.authorizer_class.is_empty();
    match (config.anonymous_access(), has_acls) {
        (AnonymousAccess::All, _) | (AnonymousAccess::Acls, false) => {
            config.is_secured().then_some(
                "vltava.http.page.anonymous: anyone who reaches vltava.http.listener can read all \
             records; remove the key to require a sign-in",
            )
        }
        (AnonymousAccess::Deny, _) if !has_sign_in => Some(
            "vltava.http.page: nobody can sign in to the web console: name a listener with PLAIN, \
             SCRAM, OAUTHBEARER or (under https://) client certificates in \
             vltava.http.page.sign.in.listeners, or set vltava.http.page.anonymous",
        ),
        _ => (has_sign_in && !is_local && !is_encrypted).then_some(
            "vltava.http.listener: the web console receives credentials unencrypted; use \
             https://host:port, or a proxy that terminates TLS",
        ),
    }
}
