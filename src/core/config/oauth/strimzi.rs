//! Maps the `oauth.*` options of Strimzi's callback handlers to the built-in validator and token client
//! (`JaasServerOauthValidatorCallbackHandler`, `JaasClientOauthLoginCallbackHandler`).

use std::{collections::BTreeMap, time::Duration};

use super::{TokenClient, TokenConfig, TokenSource, has_scheme};
use crate::config::{
    jaas::{self, LoginModule, Secret},
    load::java,
    tls::Tls,
};

pub(super) const VALIDATOR: &str =
    "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
pub(super) const LOGIN: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
/// Gives the same principal names as Kafka's builder.
pub(in crate::config) const PRINCIPAL_BUILDER: &str =
    "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder";

/// The internal key that carries the result of [`overrides`].
pub const OVERRIDES: &str = "vltava.oauth.overrides";

const JWKS: &str = "oauth.jwks.endpoint.uri";
const INTROSPECTION: &str = "oauth.introspection.endpoint.uri";
/// The limit of every request to a provider.
const TIMEOUT_MAX: Duration = Duration::from_secs(20);

/// Options that select a grant other than client credentials with a secret.
const OTHER_GRANTS: [&str; 5] = [
    "oauth.refresh.token",
    "oauth.refresh.token.location",
    "oauth.password.grant.username",
    "oauth.client.assertion",
    "oauth.client.assertion.location",
];

/// The rules in which Strimzi's validator differs from Kafka's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StrimziConfig {
    /// The claims that can give the user name, in order of preference.
    pub usernames: Vec<UsernameClaim>,
    /// `oauth.check.access.token.type`: the claim `typ` or `token_type` must be `Bearer`.
    pub checks_token_type: bool,
    /// `oauth.jwks.ignore.key.use`: keys without `"use":"sig"` verify tokens too.
    pub ignores_key_use: bool,
    /// `oauth.jwks.expiry.seconds`: how long keys are trusted without a successful refresh.
    pub key_expiry: Duration,
    /// How to authenticate to the JWKS or introspection endpoint.
    pub jwks_credential: Option<JwksCredential>,
    /// Set if the provider validates each token, instead of its keys.
    pub introspection: Option<Introspection>,
}

/// Token introspection (RFC 7662).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introspection {
    /// `oauth.introspection.endpoint.uri`.
    pub url: String,
    /// `oauth.introspection.token.param.name`.
    pub token_parameter: String,
    /// `oauth.valid.token.type`.
    pub token_type: Option<String>,
    /// `oauth.read.timeout.seconds`.
    pub timeout: Duration,
}

/// A claim that holds the user name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsernameClaim {
    /// The claim's name, preceded by those of the objects that contain it.
    pub path: Vec<String>,
    /// Whether it was given as JsonPath, whose result Strimzi trims.
    pub is_json_path: bool,
    /// Prepended to the value.
    pub prefix: String,
}

/// A credential for the JWKS endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JwksCredential {
    /// `oauth.client.id` and `oauth.client.secret`.
    Basic(String, Secret),
    /// `oauth.server.bearer.token`.
    Bearer(Secret),
    /// `oauth.server.bearer.token.location`, read for each request.
    BearerFile(String),
}

/// The options that Strimzi takes from the environment and from system properties, which override the
/// login module's. `None` unless one of the configuration's `values` names a handler of Strimzi.
///
/// The text is a login module, because a configuration value cannot be a map.
pub fn overrides<'a>(
    mut values: impl Iterator<Item = &'a str>,
    environment: &[(String, String)],
) -> Option<String> {
    values.find(|value| [VALIDATOR, LOGIN].contains(&value.trim()))?;
    let variables = || environment.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let upper_case = variables()
        .filter(|(name, _)| name.starts_with("OAUTH_"))
        .map(|(name, value)| (name.to_ascii_lowercase().replace('_', "."), value));
    // In ascending order of precedence.
    let mut options: BTreeMap<_, _> = variables().map(|(n, v)| (n.to_owned(), v)).collect();
    options.extend(upper_case);
    options.extend(java::properties_in(environment).into_iter().map(|(n, v)| (n.to_owned(), v)));
    options.retain(|name, _| name.starts_with("oauth."));
    let quote = |text: &str| {
        let escaped = text.replace('\\', r"\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', r"\n").replace('\r', r"\r"))
    };
    let pairs: Vec<_> = options.iter().map(|(n, v)| format!("{}={}", quote(n), quote(v))).collect();
    (!pairs.is_empty()).then(|| format!("environment required {};", pairs.join(" ")))
}

/// The effective options of one handler.
pub(super) struct Options(BTreeMap<String, Secret>);

impl Options {
    pub(super) fn new(module: Option<&LoginModule>, overrides: &str) -> Result<Self, String> {
        let mut options = module.map(|module| module.options.clone()).unwrap_or_default();
        if !overrides.is_empty() {
            let parsed = jaas::parse_module(overrides);
            options.extend(parsed.map_err(|rule| format!("{OVERRIDES}: {rule}"))?.options);
        }
        Ok(Self(options))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(Secret::expose)
    }

    fn require(&self, name: &str, condition: &str) -> Result<&str, String> {
        self.get(name).ok_or_else(|| format!("{name} must be set {condition}"))
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool, String> {
        let Some(value) = self.get(name) else { return Ok(default) };
        match value.to_ascii_lowercase().as_str() {
            "true" | "yes" | "y" | "1" => Ok(true),
            "false" | "no" | "n" | "0" => Ok(false),
            _ => Err(format!("{name}={value:?}: must be true or false")),
        }
    }

    fn seconds(&self, name: &str, default: u32) -> Result<Duration, String> {
        let seconds =
            match self.get(name) {
                None => default,
                Some(value) => value.parse().ok().filter(|n| *n > 0).ok_or_else(|| {
                    format!("{name}={value:?}: must be a positive number of seconds")
                })?,
            };
        Ok(Duration::from_secs(seconds.into()))
    }

    fn url(&self, name: &str, condition: &str) -> Result<String, String> {
        let url = self.require(name, condition)?;
        match has_scheme(url, &["http:", "https:"]) {
            true => Ok(url.to_owned()),
            false => Err(format!("{name}={url:?}: must be an http: or https: URL")),
        }
    }

    fn tls(&self) -> Result<Tls, String> {
        let given = |key: &str| {
            // Strimzi has no other `ssl.*` options.
            let exists = key.starts_with("ssl.truststore.") || key.starts_with("ssl.endpoint.");
            let name = format!("oauth.{key}");
            let value = self.get(&name).filter(|_| exists)?.to_owned();
            Some((name, value))
        };
        Tls::of(&given).map_err(|(name, rule)| format!("{name}: {rule}"))
    }

    /// The validator's configuration. `waived` is `vltava.security.waived.settings`.
    pub(super) fn validator(&self, waived: &[String]) -> Result<TokenConfig, String> {
        let introspection = self.introspection()?;
        // Options that decide who gets in and would not apply, with the reason.
        let unenforced = [
            ("oauth.custom.claim.check", true, "JsonPath filters are not evaluated"),
            (INTROSPECTION, introspection.is_none(), "oauth.jwks.endpoint.uri is set too"),
            ("oauth.userinfo.endpoint.uri", introspection.is_some(), "user info is not requested"),
        ];
        for (name, is_skipped, why) in unenforced {
            if is_skipped && self.get(name).is_some() && !waived.iter().any(|waived| waived == name)
            {
                return Err(format!(
                    "{name}: {why}, so its checks would be skipped: remove it, or start without it \
                     by adding {name} to vltava.security.waived.settings"
                ));
            }
        }
        let condition = format!("unless {INTROSPECTION} is");
        let keys = introspection.is_none().then(|| self.url(JWKS, &condition)).transpose()?;
        // An issuer that is set is checked whatever `oauth.check.issuer` says.
        if self.flag("oauth.check.issuer", true)? {
            self.require("oauth.valid.issuer.uri", "unless oauth.check.issuer=false")?;
        }
        let mut audience = Vec::new();
        if self.flag("oauth.check.audience", false)? {
            audience.push(self.require("oauth.client.id", "if oauth.check.audience=true")?.into());
        }
        let refresh = self.seconds("oauth.jwks.refresh.seconds", 300)?;
        let key_expiry = self.seconds("oauth.jwks.expiry.seconds", 360)?;
        if key_expiry <= refresh {
            return Err(format!(
                "oauth.jwks.expiry.seconds={}: must be greater than oauth.jwks.refresh.seconds={}",
                key_expiry.as_secs(),
                refresh.as_secs()
            ));
        }
        let strimzi = StrimziConfig {
            usernames: self.usernames()?,
            checks_token_type: self.checks_token_type(introspection.as_ref())?,
            ignores_key_use: self.flag("oauth.jwks.ignore.key.use", false)?,
            key_expiry,
            jwks_credential: self.jwks_credential(),
            introspection,
        };
        Ok(TokenConfig {
            keys,
            tls: self.tls()?,
            refresh,
            audience,
            issuer: self.get("oauth.valid.issuer.uri").map(str::to_owned),
            skew: Duration::ZERO,
            subject: "sub".to_owned(),
            scopes: "scope".to_owned(),
            required: Vec::new(),
            strimzi: Some(strimzi),
        })
    }

    fn checks_token_type(&self, introspection: Option<&Introspection>) -> Result<bool, String> {
        // RFC 7662 does not require a type in the response, so there the check is opt-in.
        let is_skipped = self.flag("oauth.validation.skip.type.check", false)?;
        let default = !is_skipped && introspection.is_none();
        let is_on = self.flag("oauth.check.access.token.type", default)?;

        // `oauth.valid.token.type` is the same check for a provider with another name for the type.
        let named = introspection.and_then(|opts| opts.token_type.as_deref());
        Ok(is_on && named.is_none_or(|name| name == "Bearer"))
    }

    fn introspection(&self) -> Result<Option<Introspection>, String> {
        if self.get(INTROSPECTION).is_none() || self.get(JWKS).is_some() {
            return Ok(None);
        }
        let parameter = self.get("oauth.introspection.token.param.name").map(str::trim);
        Ok(Some(Introspection {
            url: self.url(INTROSPECTION, "")?,
            token_parameter: parameter.filter(|p| !p.is_empty()).unwrap_or("token").to_owned(),
            token_type: self.get("oauth.valid.token.type").map(str::to_owned),
            timeout: self.seconds("oauth.read.timeout.seconds", 10)?.min(TIMEOUT_MAX),
        }))
    }

    fn usernames(&self) -> Result<Vec<UsernameClaim>, String> {
        const CLAIM: &str = "oauth.username.claim";
        const FALLBACK: &str = "oauth.fallback.username.claim";
        let forces_json_path = self.flag("oauth.force.jsonpath.username.extraction", false)?;
        let mut claims = Vec::new();
        for (name, prefix) in
            [(CLAIM, "oauth.username.prefix"), (FALLBACK, "oauth.fallback.username.prefix")]
        {
            let Some(claim) = self.get(name).map(str::trim).filter(|c| !c.is_empty()) else {
                if self.get(prefix).is_some() {
                    return Err(format!("{name} must be set if {prefix} is"));
                }
                continue;
            };
            if name == FALLBACK && claims.is_empty() {
                return Err(format!("{CLAIM} must be set if {FALLBACK} is"));
            }
            let is_json_path = forces_json_path || claim.starts_with('[');
            let path = if is_json_path { parse_path(claim) } else { Some(vec![claim.to_owned()]) };
            let path = path.ok_or_else(|| {
                format!("{name}={claim:?}: must be a claim name or a path like ['user'].['name']")
            })?;
            let prefix = self.get(prefix).unwrap_or_default().to_owned();
            claims.push(UsernameClaim { path, is_json_path, prefix });
        }
        if claims.is_empty() {
            let path = vec!["sub".to_owned()];
            claims.push(UsernameClaim { path, is_json_path: false, prefix: String::new() });
        }
        Ok(claims)
    }

    fn jwks_credential(&self) -> Option<JwksCredential> {
        if let Some(path) = self.get("oauth.server.bearer.token.location") {
            return Some(JwksCredential::BearerFile(path.to_owned()));
        }
        if let Some(token) = self.get("oauth.server.bearer.token") {
            return Some(JwksCredential::Bearer(Secret::new(token)));
        }
        let (id, secret) = self.get("oauth.client.id").zip(self.get("oauth.client.secret"))?;
        Some(JwksCredential::Basic(id.to_owned(), Secret::new(secret)))
    }

    /// Where the login handler gets its tokens.
    pub(super) fn token_source(&self) -> Result<TokenSource, String> {
        const TOKEN: &str = "oauth.access.token";
        const GRANT: &str = "oauth.client.credentials.grant.type";
        let source =
            TokenSource { url: String::new(), client: None, tls: self.tls()?, token: None };
        if let Some(path) = self.get("oauth.access.token.location") {
            return Ok(TokenSource { url: format!("file:{path}"), ..source });
        }
        if let Some(token) = self.get(TOKEN) {
            let token = Some(Secret::new(token.trim()));
            return Ok(TokenSource { url: TOKEN.to_owned(), token, ..source });
        }
        let custom = self.get(GRANT).filter(|grant| *grant != "client_credentials").map(|_| GRANT);
        let other = OTHER_GRANTS.into_iter().find(|name| self.get(name).is_some());
        if let Some(name) = other.or(custom) {
            return Err(format!(
                "{name} is not supported: use oauth.client.id with oauth.client.secret, or \
                 oauth.access.token.location"
            ));
        }
        let condition = "unless oauth.access.token or oauth.access.token.location is";
        let url = self.url("oauth.token.endpoint.uri", condition)?;
        let client = TokenClient {
            id: self.require("oauth.client.id", condition)?.to_owned(),
            secret: Secret::new(self.require("oauth.client.secret", condition)?),
            scope: self.get("oauth.scope").map(str::to_owned),
            // Strimzi encodes both since 0.18, as RFC 6749 requires.
            is_encoded: true,
            audience: self.get("oauth.audience").map(str::to_owned),
        };
        Ok(TokenSource { url, client: Some(client), ..source })
    }
}

/// The names in a JsonPath that only descends into objects: `['a.b'].['c']`, `['a']['b']`, `$.a.b`.
pub(super) fn parse_path(path: &str) -> Option<Vec<String>> {
    let mut rest = path.strip_prefix('$').unwrap_or(path);
    let mut names = Vec::new();
    while !rest.is_empty() {
        rest = rest.strip_prefix('.').unwrap_or(rest);
        let name;
        (name, rest) = if let Some(quoted) = rest.strip_prefix("['") {
            quoted.split_once("']")?
        } else if let Some(quoted) = rest.strip_prefix("[\"") {
            quoted.split_once("\"]")?
        } else {
            let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
            rest.split_at(rest.find(|c| !is_plain(c)).unwrap_or(rest.len()))
        };
        if name.is_empty() || name.contains(['\'', '"', '\\']) {
            return None;
        }
        names.push(name.to_owned());
    }
    (!names.is_empty()).then_some(names)
}
