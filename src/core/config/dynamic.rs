//! Changes of a broker's configuration while it runs: which keys may change, for whom, to what
//! (`DynamicBrokerConfig`, `DynamicThreadPool`). Uses `keys`, `layers`, `load`, `server`, `value`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{
    keys::{self, Key, Mode, ignored},
    layers::Layers,
    load::{self, is_custom_class},
    server::ServerConfig,
    topic::describe_broken_rule,
    value::Value,
};

/// Longest value of a dynamic setting, in UTF-16 units (`ConfigurationControlManager`).
pub(crate) const VALUE_UNITS_MAX: usize = 32_767;

const CORDONED: &str = "cordoned.log.dirs";
const CUSTOM_CLASS: &str =
    "cannot be enforced: Java classes are not loaded, so its checks would be skipped";

/// Checks the length of a value that is about to be stored.
///
/// # Errors
/// Kafka's message; it returns INVALID_CONFIG.
pub fn check_length(value: &str) -> Result<(), String> {
    if value.encode_utf16().count() > VALUE_UNITS_MAX {
        return Err(format!(
            "The configuration value cannot be added because it exceeds the maximum value size of \
             {VALUE_UNITS_MAX} bytes."
        ));
    }
    Ok(())
}

/// Checks changed dynamic settings of a broker (`per_broker`) or of all brokers against the layers
/// of a node. A name that no key resembles is let through, as Kafka does: a tool may keep its own
/// there.
///
/// # Errors
/// One line that names the keys, and why. Kafka returns INVALID_REQUEST with it.
pub fn validate_broker_configs(
    settings: &BTreeMap<String, String>,
    per_broker: bool,
    current: &Layers,
) -> Result<(), String> {
    check_names(settings)?;
    for (name, value) in settings {
        let Some(key) = row(name) else { continue };
        let parsed = Value::parse(key, value)
            .map_err(|rule| describe_broken_rule(key.name, value, &rule))?;
        if key.changes() == Mode::ListenerLimit && parsed == Value::Number(0) {
            return Err(format!("Invalid {} 0", key.name));
        }
    }
    let is_store =
        |name: &&str| name.starts_with("ssl.") && row(name).is_none_or(|key| key.unused.is_none());
    let plain: Vec<&str> = settings.keys().map(String::as_str).filter(is_store).collect();
    if !plain.is_empty() {
        return Err(format!(
            "These security configs can be dynamically updated only per-listener using the \
             listener prefix: [{}]",
            plain.join(", ")
        ));
    }
    let alone: Vec<&str> =
        settings.keys().map(String::as_str).filter(|n| only_per_broker(n)).collect();
    if !per_broker && !alone.is_empty() {
        return Err(format!(
            "Cannot update these configs at default cluster level, broker id must be specified: \
             [{}]",
            alone.join(", ")
        ));
    }
    check_result(settings, per_broker, current)
}

fn row(name: &str) -> Option<&'static Key> {
    keys::described_key(load::split_listener_prefix(name).1)
}

/// A key that has no effect here is accepted where Kafka accepts it. A key that has one is rejected
/// unless a running broker applies it, and so is a security class that would be skipped.
fn check_names(settings: &BTreeMap<String, String>) -> Result<(), String> {
    let (mut names, mut reasons) = (Vec::new(), Vec::new());
    for (name, value) in settings {
        let (listener, base) = load::split_listener_prefix(name);
        let why = match keys::described_key(base) {
            _ if is_custom_class(name, value.trim()) => Some(CUSTOM_CLASS.to_owned()),
            Some(key) if key.changes() != Mode::ReadOnly => continue,
            // Kafka stores any key that has a listener prefix.
            Some(key) if listener.is_some() && key.unused.is_some() => continue,
            None if listener.is_some() && ignored::find(base).is_some() => continue,
            Some(key) => key.unused.map(|why| format!("has no effect: {why}")),
            None => match (ignored::find(base), keys::nearest(base)) {
                (Some(why), _) => Some(format!("has no effect: {}", why.reason)),
                (None, Some(near)) => Some(format!("is an unknown key; did you mean {near}?")),
                (None, None) => continue,
            },
        };
        names.push(name.as_str());
        reasons.push(format!("{name} {}", why.as_deref().unwrap_or("requires a restart")));
    }
    if names.is_empty() {
        return Ok(());
    }
    let (names, reasons) = (names.join(", "), reasons.join("; "));
    Err(format!("Cannot update these configs dynamically: [{names}]. {reasons}"))
}

/// Checks what `cordoned.log.dirs` is to be on a broker with these directories.
///
/// # Errors
/// Kafka's message; it returns INVALID_REQUEST.
pub fn check_cordoned(list: &[&str], log_dirs: &[PathBuf]) -> Result<(), String> {
    if list.contains(&"*") {
        if list.len() > 1 {
            return Err(format!(
                "requirement failed: When {CORDONED} is set to *, it must not contain other values"
            ));
        }
        return Ok(());
    }
    let known = |dir: &&&str| log_dirs.iter().any(|d| d.as_path() == Path::new(**dir));
    let unknown: Vec<&str> = list.iter().filter(|d| !known(d)).copied().collect();
    if unknown.is_empty() {
        return Ok(());
    }
    Err(format!(
        "requirement failed: All entries in {CORDONED} must be present in log.dirs or log.dir. \
         Missing entries : {}",
        unknown.join(", ")
    ))
}

fn only_per_broker(name: &str) -> bool {
    let changes = row(name).map(Key::changes);
    match load::split_listener_prefix(name) {
        (Some(_), "num.network.threads") => false,
        (Some(_), _) => changes != Some(Mode::ListenerLimit),
        (None, _) => changes == Some(Mode::PerBroker),
    }
}

/// Checks that a pool grows or shrinks by at most a factor of two at a time. `current` are the
/// layers of the broker itself, as they are now.
///
/// # Errors
/// Kafka's message; it returns INVALID_REQUEST.
pub fn check_pools(settings: &BTreeMap<String, String>, current: &Layers) -> Result<(), String> {
    let pools = keys::server_keys().filter(|key| key.changes() == Mode::Pool);
    for name in pools.map(|key| key.name) {
        let Some(new) = settings.get(name).and_then(|v| v.trim().parse::<i64>().ok()) else {
            continue;
        };
        let old = current.number(name);
        let refuse = |rule: String| {
            Err(format!("Dynamic thread count update validation failed for {name}={new}, {rule}"))
        };
        if new == old {
            continue;
        }
        if new <= 0 {
            return refuse("value should be at least 1".to_owned());
        }
        if new < old / 2 {
            return refuse(format!("value should be at least half the current value {old}"));
        }
        if new > old.saturating_mul(2) {
            let rule = "value should not be greater than double the current value";
            return refuse(format!("{rule} {old}"));
        }
    }
    Ok(())
}

/// What the broker would be with the change must still be a configuration.
fn check_result(
    settings: &BTreeMap<String, String>,
    per_broker: bool,
    current: &Layers,
) -> Result<(), String> {
    let mut after = current.clone();
    if per_broker {
        after.dynamic_broker = settings.clone();
        // These layers may be another node's: the broker itself knows its directories.
        after.dynamic_broker.remove(CORDONED);
    } else {
        after.dynamic_default = settings.clone();
    }
    ServerConfig::resolve(after).map(|_| ()).map_err(|p| p.to_string().replace('\n', "; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::Sources;

    fn layers() -> Layers {
        let text = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:1,C://:2\n\
                    controller.listener.names=C\ncontroller.quorum.voters=1@localhost:2\n";
        let sources = Sources { path: "f", text, ..Sources::default() };
        ServerConfig::load(&sources).unwrap().0.layers
    }

    fn check(name: &str, value: &str, per_broker: bool) -> Result<(), String> {
        let settings = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        validate_broker_configs(&settings, per_broker, &layers())
    }

    #[test]
    fn only_dynamic_keys_change() {
        for (key, why) in [
            ("num.partitions", "num.partitions requires a restart"),
            ("listeners", "listeners requires a restart"),
            ("queued.max.requests", "queued.max.requests has no effect: the request queue"),
            ("principal.builder.class", "cannot be enforced"),
            ("listener.name.a.ssl.engine.factory.class", "cannot be enforced"),
            ("listener.name.a.ssl.client.auth", "requires a restart"),
            ("metrics.num.samples", "has no effect: Java metrics reporters are not supported"),
            ("log.retention.msec", "is an unknown key; did you mean log.retention.ms?"),
        ] {
            let no = check(key, "3", true).unwrap_err();
            let start = format!("Cannot update these configs dynamically: [{key}]. ");
            assert!(no.starts_with(&start) && no.contains(why), "{no}");
        }
        let no = check("ssl.keystore.location", "/k", true).unwrap_err();
        assert!(no.ends_with("using the listener prefix: [ssl.keystore.location]"), "{no}");
        let own = "listener.name.plaintext.ssl.keystore.location";
        assert_eq!(check(own, "/k", true), Ok(()));
        assert!(check(own, "/k", false).unwrap_err().contains("broker id must be specified"));
        assert_eq!(check("log.retention.ms", "5", false), Ok(()));
        assert_eq!(check("some.tool's.own", "5", false), Ok(()));
        assert_eq!(check("listener.name.plaintext.max.connections", "5", false), Ok(()));
        for name in ["max.connections", "listener.name.plaintext.max.connections"] {
            assert_eq!(check(name, "0", true).unwrap_err(), "Invalid max.connections 0");
        }
        let no = check("log.retention.ms", "x", true).unwrap_err();
        assert_eq!(
            no,
            "Invalid value x for configuration log.retention.ms: Not a number of type LONG"
        );
    }

    #[test]
    fn dynamic_keys_without_effect_are_validated_and_accepted() {
        let relogin = "sasl.kerberos.min.time.before.relogin";
        for (key, value, for_all) in [
            (relogin, "5", false),
            ("listener.name.a.sasl.login.refresh.window.factor", "0.7", false),
            ("ssl.protocol", "TLSv1.2", false),
            ("num.io.threads", "9", true),
            ("listener.name.a.num.network.threads", "4", true),
            ("remote.fetch.max.wait.ms", "5", true),
        ] {
            assert_eq!(check(key, value, true), Ok(()), "{key}");
            assert_eq!(check(key, value, false).is_ok(), for_all, "{key}");
        }
        assert!(check(relogin, "x", true).unwrap_err().ends_with("Not a number of type LONG"));
    }

    #[test]
    fn cordoned_directories_are_the_brokers_own() {
        let dirs = [PathBuf::from("/a"), PathBuf::from("/b")];
        for list in [&[][..], &["/a"], &["/b", "/a"], &["*"]] {
            assert_eq!(check_cordoned(list, &dirs), Ok(()));
        }
        assert!(check_cordoned(&["*", "/a"], &dirs).is_err());
        let no = check_cordoned(&["/a", "/c"], &dirs).unwrap_err();
        assert!(no.ends_with("Missing entries : /c"), "{no}");
        assert_eq!(check("cordoned.log.dirs", "/of/another", true), Ok(()));
        assert!(check("cordoned.log.dirs", "*", false).is_err(), "of one broker alone");
    }

    #[test]
    fn pools_change_by_a_factor_of_two_at_most() {
        let mut now = layers();
        now.dynamic_default.insert("num.replica.fetchers".to_owned(), "8".to_owned());
        let check = |name: &str, value: &str| {
            check_pools(&BTreeMap::from([(name.to_owned(), value.to_owned())]), &now)
        };
        for (value, fits) in [("8", true), ("4", true), ("16", true), ("3", false), ("17", false)] {
            assert_eq!(check("num.replica.fetchers", value).is_ok(), fits, "{value}");
        }
        let no = check("log.cleaner.threads", "0").unwrap_err();
        assert!(no.ends_with("value should be at least 1"), "{no}");
    }

    #[test]
    fn the_result_must_be_a_configuration() {
        let no = check("log.cleaner.dedupe.buffer.size", "5", true).unwrap_err();
        assert!(no.contains("1 MiB"), "{no}");
        assert!(check_length(&"x".repeat(32_767)).is_ok());
        assert!(check_length(&"x".repeat(32_768)).is_err());
    }
}
