//! What `ssl.*` keys say of one listener, or of a client: where certificates and keys stand, whom to
//! trust, what to speak (`SslConfigs`, `DefaultSslEngineFactory`). Only config providers read
//! files here. Uses `endpoint`, `jaas`, `layers`, `principals`.

use std::path::PathBuf;

use super::{
    endpoint::{SecurityProtocol, listener_prefix},
    jaas::Secret,
    layers::Layers,
    principals::PrincipalRules,
    value::split_list,
};
use crate::base::ports::Fs;

/// TLS as one listener or one client speaks it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// The own certificate and its key (`ssl.keystore.*`).
    pub own: Option<Store>,
    /// Whose certificates count (`ssl.truststore.*`); `None`: those that the system trusts.
    pub trusted: Option<Store>,
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
    /// Of `ssl.enabled.protocols` what there is; not empty.
    pub versions: Vec<Version>,
    /// Of `ssl.cipher.suites` what there is, by Java's names; empty for all.
    pub suites: Vec<&'static str>,
    /// `ssl.endpoint.identification.algorithm`: whether a server's certificate must have its name.
    pub checks_host: bool,
    /// `ssl.principal.mapping.rules`.
    pub principals: PrincipalRules,
    /// `ssl.allow.dn.changes`: whether a new certificate may be another owner's.
    pub allows_other_owner: bool,
    /// `ssl.allow.san.changes`: whether a new certificate may lack names that the old one had.
    pub allows_other_names: bool,
    /// What was requested and is not there, one line each.
    pub left_out: Vec<String>,
}

/// Certificates, perhaps with a key. Their format is detected from the content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Store {
    /// The key of the configuration that gives it.
    pub key: String,
    /// Where it is.
    pub place: Place,
    /// What opens it.
    pub password: Option<Secret>,
    /// What opens the private key in it, if that is not the same.
    pub key_password: Option<Secret>,
}

/// Where certificates stand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// In a file.
    File(PathBuf),
    /// In the configuration itself, as PEM text.
    Text(Secret),
}

/// A file of certificate revocation lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrlFile {
    /// The key of the configuration that names it.
    pub key: String,
    /// Its path.
    pub path: PathBuf,
}

impl CrlFile {
    const KEY: &str = "vltava.ssl.crl.location";

    /// The file for `listener`. An empty value with the listener's prefix turns the check off there.
    #[must_use]
    pub fn of_listener(listener: &str, layers: &Layers) -> Option<Self> {
        let keys = [format!("{}{}", listener_prefix(listener), Self::KEY), Self::KEY.to_owned()];
        let key = keys.into_iter().find(|key| layers.fixed.contains(key))?;
        Self::all(layers).find(|file| file.key == key)
    }

    /// All that are configured.
    pub fn all(layers: &Layers) -> impl Iterator<Item = Self> {
        let given = layers.fixed.iter().map(|(key, setting)| (key, setting.value.trim()));
        given
            .filter(|(key, path)| key.ends_with(Self::KEY) && !path.is_empty())
            .map(|(key, path)| Self { key: key.to_owned(), path: path.into() })
    }
}

/// What a client has to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Nothing.
    None,
    /// A certificate, if it has one.
    Requested,
    /// A certificate.
    Required,
}

/// A version of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// TLS 1.2.
    V12,
    /// TLS 1.3.
    V13,
}

/// All cipher suites that are spoken, by Java's names.
pub(crate) const SUITES: [&str; 9] = [
    "TLS_AES_256_GCM_SHA384",
    "TLS_AES_128_GCM_SHA256",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// A key that breaks a rule, and the rule.
pub type Broken = (String, String);

/// The name and the value under which a key is given, if it is.
pub(super) type Given<'a> = &'a dyn Fn(&str) -> Option<(String, String)>;

impl Tls {
    /// What is set for a listener, be it for who serves there or for who connects to it.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn of_listener(
        name: &str,
        protocol: SecurityProtocol,
        layers: &Layers,
    ) -> Result<Self, Broken> {
        let prefix = listener_prefix(name);
        let given = |key: &str| {
            let own = format!("{prefix}{key}");
            if let Some((value, _)) = layers.given(&own) {
                return Some((own, value.to_owned()));
            }
            // There the login says who a client is, so Kafka requests a certificate only where that
            // is said for this very listener.
            if key == "ssl.client.auth" && protocol == SecurityProtocol::SaslSsl {
                return None;
            }
            layers.given(key).map(|(value, _)| (key.to_owned(), value.to_owned()))
        };
        Self::of(&given)
    }

    /// Resolves the placeholders of config providers that dynamic configs have put into passwords
    /// and PEM text. Other values stay literal: they are described and appear in errors, which
    /// would let an administrator read the broker's files and environment. For the same reason a
    /// placeholder must be the whole value: inside a certificate, a secret would be served.
    ///
    /// # Errors
    /// The store whose provider failed.
    pub fn resolve_secrets(mut self, layers: &Layers, fs: &dyn Fs) -> Result<Self, Broken> {
        let placeholders: Vec<_> =
            layers.dynamic_broker.values().filter(|v| v.contains("${")).collect();
        for Store { key, place, password, key_password } in
            self.own.iter_mut().chain(&mut self.trusted)
        {
            let text = match place {
                Place::Text(text) => Some(text),
                Place::File(_) => None,
            };
            for secret in text.into_iter().chain(password).chain(key_password) {
                let given = secret.clone();
                for value in placeholders.iter().filter(|v| given.expose().contains(v.as_str())) {
                    let resolved = resolve_whole(value, layers, fs);
                    let resolved = resolved.map_err(|rule| (key.clone(), rule.to_owned()))?;
                    *secret = Secret::new(secret.expose().replace(value.as_str(), &resolved));
                }
            }
        }
        Ok(self)
    }

    /// What `given` keys say.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn of(given: Given<'_>) -> Result<Self, Broken> {
        let text = |key: &str| given(key).filter(|(_, value)| !value.trim().is_empty());
        let yes =
            |key| text(key).is_some_and(|(_, value)| value.trim().eq_ignore_ascii_case("true"));
        let mut left_out = Vec::new();
        let client_auth = match text("ssl.client.auth") {
            None => ClientAuth::None,
            Some((name, value)) => match value.trim().to_ascii_lowercase().as_str() {
                "none" => ClientAuth::None,
                "requested" => ClientAuth::Requested,
                "required" => ClientAuth::Required,
                _ => return Err((name, "must be none, requested or required".to_owned())),
            },
        };
        let principals = match text("ssl.principal.mapping.rules") {
            None => PrincipalRules::default(),
            Some((name, rules)) => PrincipalRules::parse(&rules).map_err(|rule| (name, rule))?,
        };
        Ok(Self {
            own: own_store(given)?,
            trusted: trust_store(given)?,
            client_auth,
            versions: versions(text("ssl.enabled.protocols"), &mut left_out)?,
            suites: suites(text("ssl.cipher.suites"), &mut left_out)?,
            // An empty text says no, and is not the same as none.
            checks_host: given("ssl.endpoint.identification.algorithm")
                .is_none_or(|(_, value)| !value.trim().is_empty()),
            principals,
            allows_other_owner: yes("ssl.allow.dn.changes"),
            allows_other_names: yes("ssl.allow.san.changes"),
            left_out,
        })
    }
}

/// `value` itself if it names no provider: a password may contain `${`.
fn resolve_whole(value: &str, layers: &Layers, fs: &dyn Fs) -> Result<String, &'static str> {
    let resolved = layers.fixed.resolve(value, fs);
    let resolved = resolved.ok_or("a config provider cannot read what a placeholder names")?;
    let text = value.trim_matches(|c| c <= ' ');
    if resolved == text {
        return Ok(value.to_owned());
    }
    let inner = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    match inner.is_some_and(|inner| !inner.contains(['{', '}'])) {
        true => Ok(resolved),
        false => Err("a placeholder in a dynamic config must be the whole value"),
    }
}

fn secret(given: Given<'_>, key: &str) -> Option<(String, Secret)> {
    given(key).filter(|(_, value)| !value.is_empty()).map(|(name, text)| (name, Secret::new(text)))
}

fn file(given: Given<'_>, key: &str) -> Option<(String, Place)> {
    let found = given(key).filter(|(_, path)| !path.trim().is_empty());
    found.map(|(name, path)| (name, Place::File(PathBuf::from(path.trim()))))
}

/// The formats that Kafka has. A store's content determines its format.
fn check_format(given: Given<'_>, key: &str) -> Result<(), Broken> {
    let known = |format: &str| {
        ["", "JKS", "JCEKS", "PKCS12", "PEM"]
            .iter()
            .any(|known| known.eq_ignore_ascii_case(format.trim()))
    };
    match given(key) {
        Some((name, format)) if !known(&format) => Err((
            name,
            "must be JKS, JCEKS, PKCS12 or PEM: other types are not supported".to_owned(),
        )),
        _ => Ok(()),
    }
}

fn own_store(given: Given<'_>) -> Result<Option<Store>, Broken> {
    check_format(given, "ssl.keystore.type")?;
    let (key, chain) = ("ssl.keystore.key", "ssl.keystore.certificate.chain");
    let at = file(given, "ssl.keystore.location");
    let inline = match (secret(given, key), secret(given, chain)) {
        (Some((name, key)), Some((_, chain))) => {
            let both = format!("{}\n{}", key.expose(), chain.expose());
            Some((name, Place::Text(Secret::new(both))))
        }
        (Some((name, _)), None) => return Err((name, format!("also requires {chain}"))),
        (None, Some((name, _))) => return Err((name, format!("also requires {key}"))),
        (None, None) => None,
    };
    let password = secret(given, "ssl.keystore.password");
    let key_password = secret(given, "ssl.key.password").map(|(_, password)| password);
    store("ssl.keystore.location", at, inline, password, key_password)
}

fn trust_store(given: Given<'_>) -> Result<Option<Store>, Broken> {
    check_format(given, "ssl.truststore.type")?;
    let at = file(given, "ssl.truststore.location");
    let inline = secret(given, "ssl.truststore.certificates");
    let inline = inline.map(|(name, text)| (name, Place::Text(text)));
    store("ssl.truststore.location", at, inline, secret(given, "ssl.truststore.password"), None)
}

fn store(
    location: &str,
    at: Option<(String, Place)>,
    inline: Option<(String, Place)>,
    password: Option<(String, Secret)>,
    key_password: Option<Secret>,
) -> Result<Option<Store>, Broken> {
    let (key, place) = match (at, inline) {
        (Some(_), Some((name, _))) => {
            return Err((
                name,
                format!("cannot be combined with {location}: set only one of them"),
            ));
        }
        (Some(found), None) | (None, Some(found)) => found,
        (None, None) => match password {
            Some((name, _)) => return Err((name, format!("also requires {location}"))),
            None => return Ok(None),
        },
    };
    let password = password.map(|(_, password)| password);
    Ok(Some(Store { key, place, password, key_password }))
}

fn versions(
    given: Option<(String, String)>,
    left_out: &mut Vec<String>,
) -> Result<Vec<Version>, Broken> {
    let Some((key, text)) = given else { return Ok(vec![Version::V12, Version::V13]) };
    let mut out = Vec::new();
    for name in split_list(&text) {
        match name.as_str() {
            "TLSv1.2" => out.push(Version::V12),
            "TLSv1.3" => out.push(Version::V13),
            "TLSv1" | "TLSv1.1" | "SSLv3" | "SSLv2Hello" => left_out.push(format!(
                "{key}: {name} is insecure and not supported: clients need TLSv1.2 or TLSv1.3"
            )),
            _ => return Err((key, format!("\"{name}\" is not a TLS version"))),
        }
    }
    if out.is_empty() {
        return Err((
            key,
            "must name TLSv1.2, TLSv1.3 or both: other versions are not supported".to_owned(),
        ));
    }
    Ok(out)
}

fn suites(
    given: Option<(String, String)>,
    left_out: &mut Vec<String>,
) -> Result<Vec<&'static str>, Broken> {
    let Some((key, text)) = given else { return Ok(Vec::new()) };
    let mut out = Vec::new();
    for name in split_list(&text) {
        match SUITES.iter().find(|suite| **suite == name) {
            Some(suite) => out.push(*suite),
            None => left_out.push(format!("{key}: ignoring unsupported cipher suite {name}")),
        }
    }
    if out.is_empty() {
        return Err((
            key,
            format!("contains no supported cipher suite; supported: {}", SUITES.join(", ")),
        ));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    fn layers(text: &str) -> Layers {
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        Layers::fixed(loaded.settings)
    }

    fn of(protocol: SecurityProtocol, text: &str) -> Result<Tls, Broken> {
        Tls::of_listener("OUT", protocol, &layers(text))
    }

    const STORE: &str = "ssl.keystore.location=/k.p12\nssl.keystore.password=secret\n";

    #[test]
    fn a_listeners_own_keys_come_first() {
        let text = format!(
            "{STORE}listener.name.out.ssl.keystore.location=/own.pem\n\
             ssl.truststore.location=/t.pem\nssl.client.auth=required\nssl.cipher.suites=\n"
        );
        let tls = of(SecurityProtocol::Ssl, &text).unwrap();
        let own = tls.own.unwrap();
        assert_eq!(own.place, Place::File("/own.pem".into()));
        assert_eq!(own.key, "listener.name.out.ssl.keystore.location");
        assert_eq!(own.password.unwrap().expose(), "secret");
        assert_eq!((tls.client_auth, tls.checks_host), (ClientAuth::Required, true));
        assert_eq!(tls.versions, [Version::V12, Version::V13]);
        assert!(tls.suites.is_empty() && tls.left_out.is_empty());

        // Who logs in needs no certificate, unless this listener says so.
        let tls = of(SecurityProtocol::SaslSsl, &text).unwrap();
        assert_eq!(tls.client_auth, ClientAuth::None);
        let own = format!("{text}listener.name.out.ssl.client.auth=requested\n");
        let tls = of(SecurityProtocol::SaslSsl, &own).unwrap();
        assert_eq!(tls.client_auth, ClientAuth::Requested);
    }

    #[test]
    fn what_contradicts_itself_is_refused_without_secrets() {
        for (text, key, rule) in [
            (
                "ssl.keystore.password=secret",
                "ssl.keystore.password",
                "requires ssl.keystore.location",
            ),
            (
                "ssl.keystore.key=secret",
                "ssl.keystore.key",
                "requires ssl.keystore.certificate.chain",
            ),
            (
                "ssl.keystore.certificate.chain=secret",
                "ssl.keystore.certificate.chain",
                "requires ssl.keystore.key",
            ),
            (
                "ssl.truststore.location=/t\nssl.truststore.certificates=secret",
                "ssl.truststore.certificates",
                "cannot be combined with ssl.truststore.location",
            ),
            (
                "ssl.enabled.protocols=TLSv1.1",
                "ssl.enabled.protocols",
                "other versions are not supported",
            ),
            ("ssl.enabled.protocols=TLSv1.4", "ssl.enabled.protocols", "is not a TLS version"),
            ("ssl.keystore.type=BCFKS", "ssl.keystore.type", "must be JKS, JCEKS, PKCS12 or PEM"),
            (
                "ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA",
                "ssl.cipher.suites",
                "no supported cipher suite",
            ),
            ("ssl.principal.mapping.rules=x", "ssl.principal.mapping.rules", "expected a rule"),
        ] {
            let store = if text.contains("keystore") { "" } else { STORE };
            let error = of(SecurityProtocol::Ssl, &format!("{store}{text}\n")).unwrap_err();
            assert!(error.0 == key && error.1.contains(rule), "{text}: {error:?}");
            assert!(!error.1.contains("secret"), "{error:?}");
        }
    }

    #[test]
    fn what_is_not_spoken_is_told_by_name() {
        let text = format!(
            "{STORE}ssl.enabled.protocols=TLSv1.1,TLSv1.2\n\
             ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\n\
             ssl.endpoint.identification.algorithm=\n"
        );
        let tls = of(SecurityProtocol::Ssl, &text).unwrap();
        assert_eq!((tls.versions, tls.checks_host), (vec![Version::V12], false));
        assert_eq!(tls.suites, ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]);
        assert!(tls.left_out[0].contains("TLSv1.1") && tls.left_out[1].contains("CBC"));
    }
}
