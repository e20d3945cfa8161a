//! SASL of one listener: which mechanisms it takes, and who may log in by them. Users of PLAIN stand in
//! its login module, which is looked for as Kafka does (`JaasContext.loadServerContext`); those of SCRAM
//! in the cluster's metadata. Uses `endpoint`, `jaas`, `kerberos`, `layers`, `oauth`.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use super::{
    endpoint::listener_prefix,
    jaas::{self, LoginModule, Secret},
    kerberos::{self, KerberosConfig, KerberosLogin},
    layers::Layers,
    oauth::{self, TokenConfig, TokenSource},
    tls::Given,
};

/// A way to log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// A name and a password, as they are.
    Plain,
    /// A proof that one knows the password, by SHA-256.
    ScramSha256,
    /// The same by SHA-512.
    ScramSha512,
    /// A token that somebody else issued.
    OauthBearer,
    /// A ticket of Kerberos.
    Gssapi,
}

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

impl Mechanism {
    const ALL: [Self; 5] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OauthBearer, Self::Gssapi];

    /// Its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism of that name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|m| m.name() == name)
    }

    /// The mechanism of that name, if nodes and tools log in by it.
    ///
    /// # Errors
    /// The end of a sentence that says by which they do.
    pub fn of_client(name: &str) -> Result<Self, String> {
        Self::from_name(name).ok_or_else(|| format!("by {}", Self::names()))
    }

    /// The Java class that logs in by it.
    #[must_use]
    pub const fn module(self) -> &'static str {
        match self {
            Self::Plain => PLAIN_MODULE,
            Self::ScramSha256 | Self::ScramSha512 => SCRAM_MODULE,
            Self::OauthBearer => OAUTH_MODULE,
            Self::Gssapi => KERBEROS_MODULE,
        }
    }

    /// All names, as errors list them.
    #[must_use]
    pub fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a listener requires of its clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerSasl {
    /// `sasl.enabled.mechanisms`: what clients may choose from.
    pub mechanisms: Vec<Mechanism>,
    /// Users of PLAIN and their passwords.
    pub users: BTreeMap<String, Secret>,
    /// Requirements for tokens, where they are accepted.
    pub tokens: Option<TokenConfig>,
    /// Requirements for Kerberos tickets, where they are accepted.
    pub kerberos: Option<KerberosConfig>,
    /// As whom this node logs in at such a listener of another.
    pub logins: BTreeMap<Mechanism, Arc<Login>>,
    /// `sasl.server.max.receive.size`: longest frame of who is not logged in yet.
    pub receive_bytes_max: usize,
    /// `connections.max.reauth.ms`: how long a login lasts, where it ends before the connection.
    pub lasts: BTreeMap<Mechanism, Duration>,
}

/// A name and what proves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// By which mechanism.
    pub mechanism: Mechanism,
    /// The user, or the id of a delegation token.
    pub user: String,
    /// The password.
    pub password: Secret,
    /// Whether it is a delegation token.
    pub by_token: bool,
    /// Where the tokens are that prove it, if it is by tokens that somebody issues.
    pub source: Option<Arc<TokenSource>>,
    /// How to get Kerberos tickets, if it is by GSSAPI.
    pub kerberos: Option<Arc<KerberosLogin>>,
}

impl Login {
    /// A login by PLAIN.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        let (user, password) = (user.into(), Secret::new(password));
        Self {
            mechanism: Mechanism::Plain,
            user,
            password,
            by_token: false,
            source: None,
            kerberos: None,
        }
    }

    fn by_kerberos(kerberos: KerberosLogin) -> Self {
        let user = kerberos.principal.as_deref().unwrap_or("the ticket cache's principal");
        let login = Self { mechanism: Mechanism::Gssapi, ..Self::plain(user, "") };
        Self { kerberos: Some(Arc::new(kerberos)), ..login }
    }

    /// What the options of a login module of `mechanism` say, and for tokens the `given` keys.
    ///
    /// # Errors
    /// Another module, or one that lacks what the mechanism needs.
    pub fn of(
        mechanism: Mechanism,
        module: &LoginModule,
        given: Given<'_>,
    ) -> Result<Self, String> {
        if module.class != mechanism.module() {
            return Err(of_another(mechanism));
        }
        if mechanism == Mechanism::Gssapi {
            let service = given(kerberos::SERVICE_NAME).map(|(_, value)| value.trim().to_owned());
            return KerberosLogin::of(module, service).map(Self::by_kerberos);
        }
        if mechanism == Mechanism::OauthBearer {
            return match TokenSource::of(module, given)? {
                Some(source) => Ok(Self::by(source)),
                None => Self::of_claims(module),
            };
        }
        let option = |name: &str| module.options.get(name).filter(|text| !text.expose().is_empty());
        let both = option("username").zip(option("password"));
        let (user, password) = both.ok_or("the login module needs username and password")?;
        let by_token = option("tokenauth").is_some_and(|v| v.expose().eq_ignore_ascii_case("true"));
        let user = user.expose().to_owned();
        Ok(Self {
            mechanism,
            user,
            password: password.clone(),
            by_token,
            source: None,
            kerberos: None,
        })
    }
}

/// What begins the options that say what an unsigned token claims
/// (`OAuthBearerUnsecuredLoginCallbackHandler`).
const CLAIMS: [&str; 2] = ["unsecuredLoginStringClaim_", "unsecuredLoginNumberClaim_"];

impl Login {
    /// A login by tokens that somebody issues.
    fn by(source: TokenSource) -> Self {
        let user = source.client.as_ref().map_or(&source.url, |client| &client.id).clone();
        let login = Self { mechanism: Mechanism::OauthBearer, ..Self::plain(user, "") };
        Self { source: Some(Arc::new(source)), ..login }
    }

    /// A login by a token that nobody signs: its claims stand for the password.
    fn of_claims(module: &LoginModule) -> Result<Self, String> {
        let claim = |(option, value): (&String, &Secret)| {
            let name = CLAIMS.iter().find_map(|prefix| option.strip_prefix(prefix))?;
            Some((name.to_owned(), value.expose().to_owned()))
        };
        let claims: BTreeMap<String, String> = module.options.iter().filter_map(claim).collect();
        let user = claims.get("sub").cloned().ok_or(
            "sasl.oauthbearer.token.endpoint.url must be set; for tests, \
             unsecuredLoginStringClaim_sub in the login module creates an unsigned token",
        )?;
        let lines: Vec<_> = claims.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Ok(Self { mechanism: Mechanism::OauthBearer, ..Self::plain(user, lines.join("\n")) })
    }
}

fn of_another(mechanism: Mechanism) -> String {
    format!("the login module for {mechanism} must be {}", mechanism.module())
}

/// The mechanisms that the listener `name` is to take and that are not built.
pub(super) fn unknown(name: &str, layers: &Layers) -> Vec<String> {
    let enabled: Vec<String> = layers.get(&format!("{}{ENABLED}", listener_prefix(name)));
    enabled.into_iter().filter(|name| Mechanism::from_name(name).is_none()).collect()
}

const LASTS: &str = "connections.max.reauth.ms";

/// Where a listener's mechanisms stand, after its prefix.
pub(super) const ENABLED: &str = "sasl.enabled.mechanisms";

/// Where the login module of a listener and mechanism stands.
pub(super) fn module_key(listener: &str, mechanism: Mechanism) -> String {
    let mechanism = mechanism.name().to_ascii_lowercase();
    format!("{}{mechanism}.sasl.jaas.config", listener_prefix(listener))
}

/// Reads what is set for the listener `name`.
///
/// # Errors
/// A key and the rule that it breaks.
pub(super) fn read(name: &str, layers: &Layers) -> Result<ListenerSasl, (String, String)> {
    let prefix = listener_prefix(name);
    let own = |key: &str| format!("{prefix}{key}");
    let enabled: Vec<String> = layers.get(&own(ENABLED));
    let mechanisms: Vec<_> = enabled.iter().filter_map(|name| Mechanism::from_name(name)).collect();
    let (mut users, mut logins, mut lasts) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    let (mut tokens, mut kerberos) = (None, None);
    for mechanism in mechanisms.iter().copied() {
        let module = module(name, mechanism, layers)?;
        if mechanism == Mechanism::Gssapi {
            let opts = kerberos::read(name, module.as_ref(), layers)?;
            let login = module.as_ref().and_then(|module| KerberosLogin::of_node(module, &opts));
            logins.extend(login.map(|login| (mechanism, Arc::new(Login::by_kerberos(login)))));
            kerberos = Some(opts);
        } else if let Some(module) = &module {
            let of_mechanism = mechanism.name().to_ascii_lowercase();
            let given = |key: &str| {
                let name = format!("{prefix}{of_mechanism}.{key}");
                layers.value(&name).map(|value| (name, value.text()))
            };
            // Without a login nobody comes from here: `logins` reports where one is needed.
            if let Ok(login) = Login::of(mechanism, module, &given) {
                logins.insert(mechanism, Arc::new(login));
            }
        }
        if mechanism == Mechanism::OauthBearer {
            tokens = Some(oauth::read(name, module.as_ref(), layers)?);
        }
        if mechanism == Mechanism::Plain {
            users = module.map(|module| users_of(&module)).ok_or_else(|| no_users(name))?;
        }
        let of_mechanism = mechanism.name().to_ascii_lowercase();
        let ms: i64 = layers.get(&format!("{prefix}{of_mechanism}.{LASTS}"));
        if let Some(ms) = u64::try_from(ms).ok().filter(|ms| *ms > 0) {
            lasts.insert(mechanism, Duration::from_millis(ms));
        }
    }
    let receive_bytes_max = layers.get(&own("sasl.server.max.receive.size"));
    Ok(ListenerSasl { mechanisms, users, tokens, kerberos, logins, receive_bytes_max, lasts })
}

fn users_of(module: &LoginModule) -> BTreeMap<String, Secret> {
    let user = |(option, password): (&String, &Secret)| {
        Some((option.strip_prefix("user_")?.to_owned(), password.clone()))
    };
    module.options.iter().filter_map(user).collect()
}

fn no_users(name: &str) -> (String, String) {
    let rule = format!(
        "listener {name} enables PLAIN but has no users: set it to \"{PLAIN_MODULE} required \
         user_alice=\"…\";\", or specify a JAAS file with a KafkaServer section in KAFKA_OPTS"
    );
    (module_key(name, Mechanism::Plain), rule)
}

/// The login module of a mechanism, if there is one: the listener's own, or the one of the JAAS file.
fn module(
    name: &str,
    mechanism: Mechanism,
    layers: &Layers,
) -> Result<Option<LoginModule>, (String, String)> {
    let key = module_key(name, mechanism);
    if let Some((text, _)) = layers.given(&key) {
        let parsed = jaas::parse_module(text);
        let checked = parsed.and_then(|module| match module.class == mechanism.module() {
            true => Ok(Some(module)),
            false => Err(of_another(mechanism)),
        });
        return checked.map_err(|rule| (key, rule));
    }
    let file = "vltava.jaas.config";
    let text: String = layers.get(file);
    let sections = jaas::parse_sections(&text).map_err(|rule| (file.to_owned(), rule))?;
    let own = format!("{}.KafkaServer", name.to_ascii_lowercase());
    let found = [own.as_str(), "KafkaServer"].into_iter().find_map(|name| sections.get(name));
    Ok(found.and_then(|all| all.iter().find(|m| m.class == mechanism.module())).cloned())
}
