//! Security settings that Apache Kafka or one of its images would enforce and this server cannot.
//! Ignoring one could admit clients that Kafka rejects, so each stops the start until it is waived.

use std::collections::BTreeMap;

use super::{Problem, Sources, java};
use crate::config::{oauth::strimzi, tier, value::split_list};

const WAIVED: &str = "vltava.security.waived.settings";
/// Of Aiven's plug-in for tiered storage.
const ENCRYPTION: &str = "rsm.config.encryption.enabled";
const HANDLER: &str = "sasl.server.callback.handler.class";

/// Keys whose class decides who gets in, with the classes below [`PACKAGE`] whose behaviour is built in.
const CLASSES: [(&str, &[&str]); 4] = [
    ("principal.builder.class", &["authenticator.DefaultKafkaPrincipalBuilder"]),
    ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory"]),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &["oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"],
    ),
    (
        HANDLER,
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "authenticator.SaslServerCallbackHandler",
        ],
    ),
];
const PACKAGE: &str = "org.apache.kafka.common.security.";

/// One problem for each such setting that is not waived.
pub(super) fn problems(given: &BTreeMap<&str, &str>, sources: &Sources<'_>) -> Vec<Problem> {
    let custom = given.iter().filter(|(name, class)| is_custom_class(name, class.trim()));
    let why = "Java classes are not loaded, so its checks would be skipped: remove it";
    let mut found: Vec<_> = custom.map(|(name, _)| (*name, why.to_owned())).collect();
    found.extend(java_properties(given, sources).map(|(name, why)| (name, why.to_owned())));
    let encrypts = given.get(ENCRYPTION).is_some_and(|on| on.trim().eq_ignore_ascii_case("true"));
    if encrypts && given.get(tier::URL).is_some_and(|url| !url.is_empty()) {
        let why = "segments would be uploaded unencrypted, and encrypted ones cannot be read: \
                   use the bucket's own encryption and remove it";
        found.push((ENCRYPTION, why.to_owned()));
    }
    let waived = split_list(given.get(WAIVED).copied().unwrap_or_default());
    found.retain(|(name, _)| !waived.iter().any(|waived| waived == name));
    let problem = |(name, why): (&str, String)| Problem {
        origin: None,
        key: name.to_owned(),
        value: None,
        rule: format!("{why}, or start without it by adding {name} to {WAIVED}"),
    };
    found.into_iter().map(problem).collect()
}

/// The JVM's properties that restrict which client certificates Kafka accepts, with the reason.
fn java_properties(
    given: &BTreeMap<&str, &str>,
    sources: &Sources<'_>,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    const REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
    const TRUSTSTORE: &str = "javax.net.ssl.trustStore";
    let properties = java::properties_in(&sources.environment);
    let mut listeners = given.iter().filter_map(|(name, value)| {
        name.strip_suffix("ssl.client.auth").filter(|_| !value.trim().eq_ignore_ascii_case("none"))
    });
    let has_truststore = |prefix: &str| {
        let keys = ["ssl.truststore.location", "ssl.truststore.certificates"];
        let is_for_listener = |own: &str| own.is_empty() || own == prefix;
        given
            .keys()
            .any(|name| keys.iter().filter_map(|k| name.strip_suffix(k)).any(is_for_listener))
    };
    let checks_revocation = listeners.clone().next().is_some()
        && properties.get(REVOCATION).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let trusts_default =
        properties.contains_key(TRUSTSTORE) && listeners.any(|prefix| !has_truststore(prefix));
    let revocation = "OCSP and CRL distribution points are not queried, so revoked certificates \
                      would be accepted: set vltava.ssl.crl.location and remove it from the JVM \
                      options";
    let truststore = "listeners do not use it, so any public CA could sign client certificates: \
                      set ssl.truststore.location";
    [
        checks_revocation.then_some((REVOCATION, revocation)),
        trusts_default.then_some((TRUSTSTORE, truststore)),
    ]
    .into_iter()
    .flatten()
}

/// The row of [`CLASSES`] for `name`, if that selects a Java class that decides who gets in.
pub(super) fn class_row(name: &str) -> Option<(&'static str, &'static [&'static str])> {
    CLASSES.into_iter().find(|(key, _)| {
        let Some(prefix) = name.strip_suffix(key) else { return false };
        let of_listener = prefix.starts_with("listener.name.");
        match *key {
            // Kafka reads it only with a prefix, and `config/oauth` checks that of OAUTHBEARER.
            HANDLER => of_listener && !prefix.ends_with(".oauthbearer."),
            _ => of_listener || prefix.is_empty(),
        }
    })
}

/// Whether `name` selects a Java class that decides who gets in, and `class` is not built in.
#[must_use]
pub fn is_custom_class(name: &str, class: &str) -> bool {
    class_row(name).is_some_and(|(key, built_in)| {
        let is_built_in = class.strip_prefix(PACKAGE).is_some_and(|c| built_in.contains(&c))
            || (key, class) == ("principal.builder.class", strimzi::PRINCIPAL_BUILDER);
        !class.is_empty() && !is_built_in
    })
}
