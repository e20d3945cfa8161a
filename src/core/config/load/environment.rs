//! The environment as configuration: which variable names which key, which ones are not ours, and
//! which ones of Kafka's start scripts and images have no effect here. Uses `keys`.
//!
//! The environment's name of a key is the key in capitals with `_` for `.`, after `VLTAVA_`:
//! `VLTAVA_NODE_ID`. Keys of our own do not repeat the prefix: `VLTAVA_LOG_LEVEL`.

use super::{bitnami, java};
use crate::config::keys::{self, Key};

/// What the names of our variables begin with.
pub(super) const PREFIX: &str = "VLTAVA_";

/// The environment's form of a key, without the prefix.
pub(super) fn variable(key: &str) -> String {
    key.strip_prefix("vltava.").unwrap_or(key).to_ascii_uppercase().replace('.', "_")
}

/// The key that a variable names, by its name without the prefix.
pub(super) fn key_of_variable(rest: &str) -> Option<String> {
    if let Some(key) = keys::server_keys().find(|k| variable(k.name) == rest) {
        return Some(key.name.to_owned());
    }
    if rest == "CONFIG_PROVIDERS" || rest.starts_with("CONFIG_PROVIDERS_") {
        return Some(rest.to_ascii_lowercase().replace('_', "."));
    }
    let rest = rest.strip_prefix("LISTENER_NAME_")?;
    let fits = |k: &&Key| {
        let end = format!("_{}", variable(k.name));
        rest.strip_suffix(&end).is_some_and(|listener| !listener.is_empty())
    };
    // The longest key that fits: `…_SSL_KEYSTORE_TYPE` is no listener named `…_SSL_KEYSTORE`.
    let key = keys::server_keys().filter(fits).max_by_key(|k| k.name.len())?;
    let listener = rest.get(..rest.len() - variable(key.name).len() - 1)?;
    Some(format!("listener.name.{}.{}", listener.to_ascii_lowercase(), key.name))
}

/// Whether Kubernetes sets a variable of this name in every pod beside a service: `…SERVICE_HOST`,
/// `…SERVICE_PORT`, `…SERVICE_PORT_<name>`, `…PORT`, `…PORT_9092_TCP`, `…PORT_9092_TCP_ADDR`.
pub(super) fn is_kubernetes(rest: &str) -> bool {
    let is_last = |word: &str| {
        rest.strip_suffix(word).is_some_and(|before| before.is_empty() || before.ends_with('_'))
    };
    let names_a_port = |after: &str| {
        let protocol = after.trim_start_matches(|c: char| c.is_ascii_digit());
        protocol.len() < after.len()
            && ["_TCP", "_UDP", "_SCTP"].iter().any(|p| protocol.starts_with(p))
    };
    is_last("SERVICE_HOST")
        || is_last("PORT")
        || rest.contains("SERVICE_PORT_")
        || rest.split("PORT_").skip(1).any(names_a_port)
}

/// The variable of a real key that `rest` looks like; `None` for what others set for themselves.
pub(super) fn near_miss(rest: &str) -> Option<String> {
    if is_kubernetes(rest) || ["TAKEOVER", "PROFILE", "BOOTSTRAP_SERVER"].contains(&rest) {
        return None;
    }
    // Other programs call it CRL_FILE or CRL_PATH, which is too far for a spelling check.
    if rest.split('_').any(|word| word == "CRL") {
        return Some(format!("{PREFIX}SSL_CRL_LOCATION"));
    }
    let dotted = rest.to_ascii_lowercase().replace('_', ".");
    let near = keys::nearest(&dotted).or_else(|| keys::nearest(&format!("vltava.{dotted}")))?;
    Some(format!("{PREFIX}{}", variable(near)))
}

/// Whether a node without this variable would admit more, expose more or keep less. As in a file, a
/// misspelling then stops the start.
pub(super) fn is_protection(variable: &str) -> bool {
    let key = variable.strip_prefix(PREFIX).and_then(key_of_variable).unwrap_or_default();
    let parts = [
        ".ssl.",
        ".jaas",
        ".anonymous",
        ".kms.",
        ".encryption",
        ".read.only",
        ".oidc.",
        ".oauthbearer.",
    ];
    super::protections::is_protection(&key)
        || key.starts_with("vltava.") && parts.iter().any(|part| key.contains(part))
}

/// Variables of Kafka's start scripts, with what there is to say of them.
const SCRIPTS: &[(&[&str], &str)] = &[
    (
        &[
            "KAFKA_HEAP_OPTS",
            "KAFKA_OPTS",
            "KAFKA_JVM_PERFORMANCE_OPTS",
            "KAFKA_GC_LOG_OPTS",
            "KAFKA_DEBUG",
        ],
        "there is no JVM; no memory setting is needed",
    ),
    (
        &["JMX_PORT", "KAFKA_JMX_PORT", "KAFKA_JMX_OPTS", "KAFKA_JMX_HOSTNAME"],
        "metrics are served over HTTP: set vltava.http.listener=0.0.0.0:9644",
    ),
    (
        &[
            "KAFKA_LOG4J_OPTS",
            "KAFKA_LOG4J_CMD_OPTS",
            ROOT_LOG_LEVEL,
            "KAFKA_LOG4J_LOGGERS",
            "KAFKA_TOOLS_LOG4J_LOGLEVEL",
            "LOG_DIR",
        ],
        "see VLTAVA_LOG_LEVEL and VLTAVA_LOG_FILE",
    ),
    (
        &[
            "ALLOW_PLAINTEXT_LISTENER",
            "KAFKA_ENABLE_KRAFT",
            "KAFKA_KRAFT_VERSION",
            "KAFKA_SKIP_KRAFT_STORAGE_INIT",
        ],
        "no equivalent setting is needed",
    ),
    (
        &["KAFKA_CLIENT_LISTENER_NAME", "KAFKA_CLIENT_SASL_MECHANISM"],
        "no client properties are generated: pass --command-config to the tools",
    ),
    (
        bitnami::VARIABLES,
        "define users in `listener.name.<listener>.plain.sasl.jaas.config` and certificates with \
         `ssl.*`",
    ),
];

const ROOT_LOG_LEVEL: &str = "KAFKA_LOG4J_ROOT_LOGLEVEL";

/// Our name for the level that Apache's and Confluent's images give to Log4j's root logger.
pub(super) fn root_log_level(environment: &[(String, String)]) -> Option<&'static str> {
    let (_, level) = environment.iter().find(|(name, _)| name == ROOT_LOG_LEVEL)?;
    match level.trim().to_ascii_lowercase().as_str() {
        "fatal" => Some("error"),
        "all" => Some("trace"),
        level => {
            ["off", "error", "warn", "info", "debug", "trace"].into_iter().find(|l| *l == level)
        }
    }
}

/// Options of the Java process that a Kafka server is.
pub(super) const JAVA_OPTIONS: &str = "KAFKA_OPTS";

/// The key that names a JAAS file, too.
pub(super) const JAAS_FILE: &str = "vltava.jaas.file";

/// The JAAS file that they name.
pub(super) fn jaas_file(environment: &[(String, String)]) -> Option<&str> {
    let (_, options) = environment.iter().find(|(name, _)| name == JAVA_OPTIONS)?;
    crate::config::jaas::file_of(options)
}

/// One line about the variables that Kafka's scripts and images read and that count for nothing
/// here, with what takes their place; `None` if there are none. A file for the log (`has_log_file`)
/// is what `LOG_DIR` is for. In a `container` the settings among them count.
pub(super) fn without_effect(
    environment: &[(String, String)],
    has_log_file: bool,
    container: bool,
) -> Option<String> {
    let names_kerberos = |(name, options): &(String, String)| {
        name == JAVA_OPTIONS && options.contains("-Djava.security.krb5.")
    };
    let set = |name: &str| {
        let given = environment.iter().any(|(n, value)| n == name && !value.is_empty());
        let heeded = (has_log_file && name == "LOG_DIR")
            || (container && name == ROOT_LOG_LEVEL && root_log_level(environment).is_some())
            || (name == JAVA_OPTIONS && jaas_file(environment).is_some())
            || (name == JAVA_OPTIONS && environment.iter().any(names_kerberos));
        let for_oauth = name == JAVA_OPTIONS
            && environment.iter().any(|(n, value)| n == name && java::configures_oauth(value));
        given && !heeded && !for_oauth
    };
    let mut parts = Vec::new();
    for (names, why) in SCRIPTS.iter().filter(|row| !container || row.0 != bitnami::VARIABLES) {
        let seen: Vec<_> = names.iter().copied().filter(|name| set(name)).collect();
        if !seen.is_empty() {
            parts.push(format!("{} ({why})", seen.join(", ")));
        }
    }
    let settings = environment.iter().map(|(name, _)| name.as_str()).filter(|n| is_setting(n));
    let mut settings: Vec<_> = settings.collect();
    settings.sort_unstable();
    if let (Some(first), false) = (settings.first(), container) {
        let key = first.trim_start_matches("KAFKA_").trim_start_matches("CFG_");
        parts.push(format!("{} (use {PREFIX}{key} and so on)", settings.join(", ")));
    }
    let parts = parts.join("; ");
    (!parts.is_empty())
        .then(|| format!("environment: these Kafka variables have no effect: {parts}"))
}

/// Whether `without_effect` knows this variable.
pub(super) fn is_of_scripts(name: &str) -> bool {
    SCRIPTS.iter().any(|(names, _)| names.contains(&name))
}

/// The variable that names `key` in the manner of `other`, which an image reads.
pub(super) fn like(other: &str, key: &str) -> String {
    let prefix = if other.starts_with("KAFKA_CFG_") { "KAFKA_CFG_" } else { "KAFKA_" };
    format!("{prefix}{}", variable(key))
}

/// Whether an image of Kafka makes a line of `server.properties` of this variable.
fn is_setting(name: &str) -> bool {
    let Some(rest) = name.strip_prefix("KAFKA_") else { return false };
    rest.starts_with("CFG_") || !is_kubernetes(rest) && key_of_variable(rest).is_some()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_environment_names_every_key_alone() {
        let mut seen = BTreeSet::new();
        for key in keys::server_keys() {
            let name = variable(key.name);
            assert_eq!(key_of_variable(&name).as_deref(), Some(key.name));
            assert!(!is_kubernetes(&name), "Kubernetes sets {name} beside a service of that name");
            assert!(seen.insert(name), "{}", key.name);
        }
    }

    #[test]
    fn what_others_set_is_no_near_miss() {
        for rest in [
            "SERVICE_HOST",
            "SERVICE_PORT",
            "SERVICE_PORT_KAFKA",
            "PORT",
            "PORT_9092_TCP",
            "PORT_9092_TCP_ADDR",
            "0_SERVICE_HOST",
            "CONTROLLER_PORT_9093_TCP_PROTO",
            "HEADLESS_PORT",
            "HOME",
            "VERSION",
            "DATA_DIR",
            "CONFIG",
            "IMAGE",
            "CLUSTER_ID",
            "OPTS",
            "KEEP_LOG",
            "BIN",
        ] {
            assert_eq!(near_miss(rest), None, "{rest}");
        }
        assert_eq!(near_miss("NUM_IO_TREADS").as_deref(), Some("VLTAVA_NUM_IO_THREADS"));
        assert!(near_miss("SSL_CRL_FILE").is_some_and(|near| is_protection(&near)));
        assert_eq!(near_miss("LOG_LEVL").as_deref(), Some("VLTAVA_LOG_LEVEL"));
    }

    #[test]
    fn variables_of_kafkas_scripts_are_told_in_one_line() {
        let describe = |names: &[&str], file| {
            let set: Vec<_> = names.iter().map(|n| ((*n).to_owned(), "1".to_owned())).collect();
            without_effect(&set, file, false)
        };
        let line = describe(
            &["JMX_PORT", "KAFKA_HEAP_OPTS", "KAFKA_CFG_NODE_ID", "KAFKA_PORT", "KAFKA_HOME"],
            false,
        );
        assert_eq!(
            line.as_deref(),
            Some(
                "environment: these Kafka variables have no effect: KAFKA_HEAP_OPTS (there is no \
                 JVM; no memory setting is needed); JMX_PORT (metrics are served over HTTP: set \
                 vltava.http.listener=0.0.0.0:9644); KAFKA_CFG_NODE_ID (use VLTAVA_NODE_ID and so \
                 on)"
            )
        );
        assert!(describe(&["LOG_DIR"], false).is_some());
        assert_eq!(describe(&["LOG_DIR", "KAFKA_SERVICE_HOST", "PATH"], true), None);
    }
}
