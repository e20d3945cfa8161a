//! The OpenID Connect provider at which users of the web console sign in.

use super::{
    http::{AnonymousAccess, given_under, is_http_url, is_https_url},
    jaas::Secret,
    layers::Layers,
    oauth::claim::{self, Claim},
    public_url::{self, PublicUrl},
    roles::Collector,
    server::ServerConfig,
    tls::{Broken, Tls},
};

/// The prefix of the keys.
pub const PREFIX: &str = "vltava.http.page.oidc.";
const ISSUER: &str = "vltava.http.page.oidc.issuer";
const GROUPS_CLAIM: &str = "vltava.http.page.oidc.groups.claim.name";
const ALLOWED_GROUPS: &str = "vltava.http.page.oidc.allowed.groups";
/// As the value of [`ALLOWED_GROUPS`], it admits every user of the provider.
const EVERYONE: &str = "*";
const PARAMETERS: &str = "vltava.http.page.oidc.authorization.parameters";

/// The console sets these, or relies on their absence.
const RESERVED_PARAMETERS: [&str; 11] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// How the client secret is sent (OpenID Connect Core, 9).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMethod {
    /// By what the provider offers, which may be more than it accepts from this client.
    Auto,
    /// In the `Authorization` header.
    Basic,
    /// In the form.
    Post,
}

/// The provider, and this client of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oidc {
    /// Exactly as in the provider's tokens.
    pub issuer: String,
    /// The audience of ID tokens.
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<Secret>,
    /// How that secret is sent.
    pub auth_method: AuthMethod,
    /// Additional names and values for the authorization request.
    pub parameters: Vec<(String, String)>,
    /// Besides `openid`.
    pub scopes: Vec<String>,
    /// The claim with the user's name.
    pub user_claim: Claim,
    /// What precedes that name in the principal.
    pub user_prefix: String,
    /// The claim with the user's groups.
    pub groups_claim: Option<Claim>,
    /// A user must be in one of these, unless there are none.
    pub allowed_groups: Vec<String>,
    /// The provider's CA.
    pub tls: Tls,
    /// Where the provider sends browsers back to.
    pub console: PublicUrl,
}

impl Oidc {
    /// The provider that `layers` configure, if any.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn of(layers: &Layers) -> Result<Option<Self>, Broken> {
        let given = |name: &str| given_under(layers, PREFIX, name);
        let text = |name: &str| given(name).map(|(_, value)| value);
        let lacks = |key: &str, other: &str| (key.to_owned(), format!("also requires {other}"));

        let Some(issuer) = text("issuer") else {
            let stray = layers.fixed.iter().find_map(|(key, _)| given(key.strip_prefix(PREFIX)?));
            return stray.map_or(Ok(None), |(key, _)| Err(lacks(&key, ISSUER)));
        };
        if !is_http_url(&issuer) || issuer.contains("/.well-known/") {
            let rule = "must be the issuer's URL, without credentials, a query or /.well-known/, \
                 such as https://login.example.com/realms/staff";
            return Err((ISSUER.to_owned(), rule.to_owned()));
        }

        let tls = Tls::of(&given)?;
        if let Some(store) = tls.trusted.as_ref().filter(|_| !is_https_url(&issuer)) {
            return Err((store.key.clone(), format!("needs an https:// URL in {ISSUER}")));
        }

        let groups_claim = Claim::of(layers, GROUPS_CLAIM)?;
        let mut allowed_groups: Vec<String> = layers.get(ALLOWED_GROUPS);
        if allowed_groups == [EVERYONE] {
            allowed_groups.clear();
        }
        if groups_claim.is_none() && !allowed_groups.is_empty() {
            return Err(lacks(ALLOWED_GROUPS, GROUPS_CLAIM));
        }

        let scopes: Vec<String> = layers.get("vltava.http.page.oidc.scopes");
        let scopes = scopes.iter().flat_map(|scopes| scopes.split_whitespace());
        let user_claim = Claim::of(layers, "vltava.http.page.oidc.sub.claim.name")?;
        Ok(Some(Self {
            client_id: text("client.id")
                .ok_or_else(|| lacks(ISSUER, "vltava.http.page.oidc.client.id"))?,
            client_secret: text("client.secret").map(Secret::new),
            auth_method: match text("client.auth.method").as_deref() {
                Some("client_secret_basic") => AuthMethod::Basic,
                Some("client_secret_post") => AuthMethod::Post,
                _ => AuthMethod::Auto,
            },
            parameters: parameters(layers)?,
            scopes: scopes.filter(|scope| *scope != "openid").map(str::to_owned).collect(),
            user_claim: user_claim.unwrap_or_else(|| Claim(vec!["sub".to_owned()])),
            user_prefix: text("user.prefix").unwrap_or_default(),
            console: PublicUrl::of(layers)?.ok_or_else(|| lacks(ISSUER, public_url::KEY))?,
            issuer,
            groups_claim,
            allowed_groups,
            tls,
        }))
    }
}

fn parameters(layers: &Layers) -> Result<Vec<(String, String)>, Broken> {
    let entries: Vec<String> = layers.get(PARAMETERS);
    let mut parameters = Vec::new();
    for entry in &entries {
        let (name, value) = entry.split_once('=').unwrap_or_default();
        let name = name.trim();
        if name.is_empty() {
            let rule = "must be a list of NAME=VALUE, such as access_type=offline,prompt=consent";
            return Err((PARAMETERS.to_owned(), rule.to_owned()));
        }
        if RESERVED_PARAMETERS.contains(&name) {
            let rule = format!("cannot set {name}, on which the sign-in depends: remove it");
            return Err((PARAMETERS.to_owned(), rule));
        }
        parameters.push((name.to_owned(), value.trim().to_owned()));
    }
    Ok(parameters)
}

pub(super) fn is_enabled(config: &ServerConfig) -> bool {
    config.layers.given(ISSUER).is_some_and(|(issuer, _)| !issuer.trim().is_empty())
}

pub(super) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    for (key, _) in config.layers.fixed.iter().filter(|(key, _)| key.contains(PREFIX)) {
        out.require(key.starts_with(PREFIX), key, || "takes no listener prefix".to_owned());
    }

    match PublicUrl::of(&config.layers).and_then(|_| Oidc::of(&config.layers)) {
        Err((key, rule)) => out.add(&key, rule),
        Ok(None) => {}
        Ok(Some(oidc)) => {
            let has_acls = !config.security.authorizer_class.is_empty();
            let is_open = match config.anonymous_access() {
                AnonymousAccess::All => true,
                AnonymousAccess::Acls => !has_acls,
                AnonymousAccess::Deny => false,
            };
            out.require(!is_open, "vltava.http.page.anonymous", || {
                format!("shows everything without a sign-in: remove either it or {ISSUER}")
            });

            let denies_by_default = has_acls && !config.security.allow_everyone_without_acls;
            let is_stated = !config.layers.get::<Vec<String>>(ALLOWED_GROUPS).is_empty();
            out.require(denies_by_default || is_stated, ALLOWED_GROUPS, || {
                format!(
                    "must be set, or every user of {} gets access to the web console: name the \
                     groups that may sign in, or set it to {EVERYONE} to admit all",
                    oidc.issuer
                )
            });

            let mut listeners = config.listeners.iter().map(|listener| &listener.endpoint.name);
            if oidc.groups_claim.is_some() {
                claim::require_own_controllers(config, GROUPS_CLAIM, out);
            } else if listeners.any(|name| claim::groups(config, name).is_some()) {
                let why = "a sign-in without groups would escape the ACLs that deny them";
                out.add(GROUPS_CLAIM, format!("must be set with {}: {why}", claim::GROUPS));
            }
        }
    }
}

/// The risks of this configuration, each with its fix.
pub(super) fn warnings(config: &ServerConfig) -> Vec<String> {
    let Ok(Some(oidc)) = Oidc::of(&config.layers) else { return Vec::new() };
    let mut out = Vec::new();

    if !is_https_url(&oidc.issuer) {
        out.push(format!("{ISSUER}: tokens and signing keys travel unencrypted; use https://"));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::server::tests::{COMBINED, load};

    #[test]
    fn admitting_every_user_of_the_provider_must_be_stated() {
        const ACLS: &str =
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let allowed = |more: &str| {
            let keys = format!(
                "vltava.http.listener=:9644\nvltava.http.page=true\n\
                 vltava.http.page.public.url=https://console.test\n\
                 {ISSUER}=https://login.test\n{PREFIX}client.id=console\n{more}"
            );
            let (config, _) = load(COMBINED, &keys)?;
            Ok::<_, String>(Oidc::of(&config.layers).unwrap().unwrap().allowed_groups)
        };

        for open in [
            String::new(),
            format!("{GROUPS_CLAIM}=groups\n{ALLOWED_GROUPS}="),
            format!("{ACLS}\nallow.everyone.if.no.acl.found=true"),
        ] {
            let error = allowed(&open).unwrap_err();
            assert!(error.contains(ALLOWED_GROUPS) && error.contains("every user"), "{error}");
        }
        assert_eq!(allowed(&format!("{ALLOWED_GROUPS}=*")), Ok(vec![]));
        assert_eq!(allowed(ACLS), Ok(vec![]));
        let groups = format!("{GROUPS_CLAIM}=groups\n{ALLOWED_GROUPS}=dev");
        assert_eq!(allowed(&groups), Ok(vec!["dev".to_owned()]));
    }
}
