//! What a listener requires of OAUTHBEARER tokens (`BrokerJwtValidator`,
//! `OAuthBearerUnsecuredValidatorCallbackHandler`), and where clients get theirs. Uses `endpoint`, `jaas`,
//! `layers`, `tls`.

use std::time::Duration;

use self::strimzi::{Options, StrimziConfig};
use super::{
    endpoint::listener_prefix,
    jaas::{LoginModule, Secret},
    layers::Layers,
    sasl::{Mechanism, module_key},
    server::ServerConfig,
    tls::{Given, Tls},
};

pub mod claim;
pub mod strimzi;

/// The key that selects how a client gets its tokens.
pub(super) const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";

/// The classes that check tokens in Kafka, of which a listener names one.
const SIGNED: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
const UNSIGNED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.\
                        OAuthBearerUnsecuredValidatorCallbackHandler";

/// Whether the behaviour of this login callback handler is built in.
pub(super) fn is_built_in_login(class: &str) -> bool {
    let of_kafka = class.strip_prefix("org.apache.kafka.common.security.oauthbearer.");
    class == strimzi::LOGIN || of_kafka.is_some_and(|name| name.ends_with("LoginCallbackHandler"))
}

fn has_scheme(url: &str, schemes: &[&str]) -> bool {
    schemes.iter().any(|scheme| url.to_ascii_lowercase().starts_with(scheme))
}

/// Where a client gets the tokens that it logs in with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSource {
    /// `sasl.oauthbearer.token.endpoint.url`: a `file:` that has one, or who issues them.
    pub url: String,
    /// The requesting client; `None` where a file is read.
    pub client: Option<TokenClient>,
    /// Whom to believe there: `ssl.*` options of the login module; without them the system's authorities.
    pub tls: Tls,
    /// A token in the configuration itself (`oauth.access.token`); `url` then only names that option.
    pub token: Option<Secret>,
}

/// A client by its own name and password (RFC 6749, section 4.4).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenClient {
    /// Its id.
    pub id: String,
    /// Its secret.
    pub secret: Secret,
    /// The token's scope, if one is requested.
    pub scope: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`: whether id and secret are encoded as in a form, too.
    pub is_encoded: bool,
    /// `oauth.audience`: the audience to request the token for.
    pub audience: Option<String>,
}

impl TokenSource {
    /// What `module` and the `given` keys say, of which the keys count first
    /// (`ClientCredentialsJwtRetriever`); `None`: nobody issues tokens.
    ///
    /// # Errors
    /// What is missing or wrong.
    pub(super) fn of(module: &LoginModule, given: Given<'_>) -> Result<Option<Self>, String> {
        let key = |name: &str| {
            let value = given(name).map(|(_, value)| value.trim().to_owned());
            value.filter(|value| !value.is_empty())
        };
        if key(LOGIN_HANDLER).as_deref() == Some(strimzi::LOGIN) {
            let overrides = key(strimzi::OVERRIDES).unwrap_or_default();
            return Options::new(Some(module), &overrides)?.token_source().map(Some);
        }
        let option = |name: &str| {
            let value = module.options.get(name).map(|text| text.expose().trim().to_owned());
            value.filter(|value| !value.is_empty())
        };
        let tls = Tls::of(&|key| Some((key.to_owned(), option(key)?)));
        let tls = tls.map_err(|(option, rule)| format!("{option}: {rule}"))?;
        let Some(url) = key("sasl.oauthbearer.token.endpoint.url") else { return Ok(None) };
        let scheme = url.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let client = match scheme.as_str() {
            "file" => None,
            "http" | "https" => {
                let either = |name: &str, old: &str| {
                    key(name).or_else(|| option(old)).ok_or_else(|| {
                        format!("{url} requires client credentials: set {name} or the option {old}")
                    })
                };
                Some(TokenClient {
                    id: either("sasl.oauthbearer.client.credentials.client.id", "clientId")?,
                    secret: Secret::new(either(
                        "sasl.oauthbearer.client.credentials.client.secret",
                        "clientSecret",
                    )?),
                    scope: key("sasl.oauthbearer.scope").or_else(|| option("scope")),
                    is_encoded: key("sasl.oauthbearer.header.urlencode")
                        .is_some_and(|text| text.eq_ignore_ascii_case("true")),
                    audience: None,
                })
            }
            _ => {
                return Err(format!(
                    "sasl.oauthbearer.token.endpoint.url: {url} is not a file:, http: or https: URL"
                ));
            }
        };
        Ok(Some(Self { url, client, tls, token: None }))
    }
}

/// What makes a token good.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenConfig {
    /// Where the keys are that sign tokens (`sasl.oauthbearer.jwks.endpoint.url`); `None`: they are
    /// introspected, or else nobody signs them and everybody may write one, which is for tests only.
    pub keys: Option<String>,
    /// Whom to believe there: `ssl.*` options of the login module, as in Kafka; without them the system's
    /// authorities.
    pub tls: Tls,
    /// How often they are read again.
    pub refresh: Duration,
    /// Of these a token names one; empty: any will do.
    pub audience: Vec<String>,
    /// Who issues tokens; `None`: anybody.
    pub issuer: Option<String>,
    /// By how much clocks may differ.
    pub skew: Duration,
    /// The claim that has the user's name.
    pub subject: String,
    /// The claim that has the scopes.
    pub scopes: String,
    /// Scopes that a token must have.
    pub required: Vec<String>,
    /// Set if the listener names Strimzi's validator, whose rules then apply in place of Kafka's.
    pub strimzi: Option<StrimziConfig>,
}

impl TokenConfig {
    /// Set if the provider validates each token.
    #[must_use]
    pub fn introspection(&self) -> Option<&strimzi::Introspection> {
        self.strimzi.as_ref()?.introspection.as_ref()
    }
}

/// The checks that Strimzi's defaults leave out, each with its fix. Kafka's validator does not start
/// without an audience.
#[must_use]
pub fn warnings(config: &ServerConfig) -> Vec<String> {
    let mut out = Vec::new();
    for listener in &config.listeners {
        let Some(opts) = listener.sasl.as_ref().and_then(|sasl| sasl.tokens.as_ref()) else {
            continue;
        };
        let Some(strimzi) = &opts.strimzi else { continue };
        let key = module_key(&listener.endpoint.name, Mechanism::OauthBearer);

        if opts.audience.is_empty() {
            out.push(format!(
                "{key}: the audience of tokens is not checked, so tokens for other services are \
                 accepted; set oauth.check.audience=true, and have the provider put \
                 oauth.client.id into aud"
            ));
        }

        let lacks_type = opts.introspection().is_some_and(|opts| opts.token_type.is_none());
        if lacks_type && !strimzi.checks_token_type {
            out.push(format!(
                "{key}: the type of tokens is not checked, so refresh tokens and ID tokens may be \
                 accepted; set oauth.valid.token.type to the token_type that the provider reports \
                 for access tokens, usually Bearer"
            ));
        }
    }
    out
}

/// Reads what is set for the listener `name`, whose login module is `module`.
///
/// # Errors
/// A key and the rule that it breaks.
pub(super) fn read(
    name: &str,
    module: Option<&LoginModule>,
    layers: &Layers,
) -> Result<TokenConfig, (String, String)> {
    let own = |key: &str| format!("{}oauthbearer.{key}", listener_prefix(name));
    let option = |name: &str| {
        let given = module.and_then(|module| module.options.get(name));
        given.map(|text| text.expose().trim().to_owned()).filter(|text| !text.is_empty())
    };
    let tls = Tls::of(&|key| Some((key.to_owned(), option(key)?)))?;
    let handler = own("sasl.server.callback.handler.class");
    let class: Option<String> = layers.get(&handler);
    let millis = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    match class.as_deref() {
        Some(UNSIGNED) => {
            let skew = option("unsecuredValidatorAllowableClockSkewMs");
            let claim = |name: &str, default: &str| option(name).unwrap_or_else(|| default.into());
            Ok(TokenConfig {
                keys: None,
                tls,
                refresh: Duration::ZERO,
                audience: Vec::new(),
                issuer: None,
                skew: millis(skew.and_then(|text| text.parse().ok()).unwrap_or(0)),
                subject: claim("unsecuredValidatorPrincipalClaimName", "sub"),
                scopes: claim("unsecuredValidatorScopeClaimName", "scope"),
                required: claim("unsecuredValidatorRequiredScope", "")
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect(),
                strimzi: None,
            })
        }
        Some(class) if SIGNED.contains(&class) => signed(&own, tls, layers),
        Some(strimzi::VALIDATOR) => Options::new(module, &layers.text(&own(strimzi::OVERRIDES)))
            .and_then(|options| options.validator(&layers.list("vltava.security.waived.settings")))
            .map_err(|rule| (module_key(name, Mechanism::OauthBearer), rule)),
        _ => {
            let rule = format!(
                "listener {name} enables OAUTHBEARER: set it to {} to validate tokens with the \
                 keys from sasl.oauthbearer.jwks.endpoint.url, or to {UNSIGNED} to accept \
                 unsigned tokens (for tests only)",
                SIGNED[0]
            );
            Err((handler, rule))
        }
    }
}

fn signed(
    own: &dyn Fn(&str) -> String,
    tls: Tls,
    layers: &Layers,
) -> Result<TokenConfig, (String, String)> {
    let url = own("sasl.oauthbearer.jwks.endpoint.url");
    let keys: Option<String> = layers.get(&url);
    let keys = keys.filter(|url| has_scheme(url, &["file:", "http:", "https:"]));
    let keys = keys.ok_or_else(|| {
        (url, "must be the file:, http: or https: URL of the token signing keys (JWKS)".into())
    })?;
    let demanded = |key: &str, is_set: bool, allow: &str| {
        let waived: bool = layers.get(&own(allow));
        match is_set || waived {
            true => Ok(()),
            false => {
                let rule = format!(
                    "must be set unless {allow}=true: tokens meant for other services would \
                     be accepted"
                );
                Err((own(key), rule))
            }
        }
    };
    let audience: Vec<String> = layers.get(&own("sasl.oauthbearer.expected.audience"));
    let issuer: Option<String> = layers.get(&own("sasl.oauthbearer.expected.issuer"));
    let issuer = issuer.filter(|text| !text.is_empty());
    demanded(
        "sasl.oauthbearer.expected.audience",
        !audience.is_empty(),
        "sasl.oauthbearer.allow.unverified.audience",
    )?;
    demanded(
        "sasl.oauthbearer.expected.issuer",
        issuer.is_some(),
        "sasl.oauthbearer.allow.unverified.issuer",
    )?;
    let seconds: i32 = layers.get(&own("sasl.oauthbearer.clock.skew.seconds"));
    let refresh: i64 = layers.get(&own("sasl.oauthbearer.jwks.endpoint.refresh.ms"));
    Ok(TokenConfig {
        keys: Some(keys),
        tls,
        refresh: Duration::from_millis(u64::try_from(refresh).unwrap_or(0)),
        audience,
        issuer,
        skew: Duration::from_secs(u64::try_from(seconds).unwrap_or(0)),
        subject: layers.get(&own("sasl.oauthbearer.sub.claim.name")),
        scopes: layers.get(&own("sasl.oauthbearer.scope.claim.name")),
        required: Vec::new(),
        strimzi: None,
    })
}
