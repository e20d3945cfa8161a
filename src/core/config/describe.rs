//! What DescribeConfigs returns for a topic or a broker, as plain structs (`ConfigHelper`): value,
//! source, synonyms in order of strength. Uses `keys`, `layers`, `load`, `topic`, `value`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    keys::{self, Key, Mode},
    layers::{ConfigSource, Layers},
    load::{self, is_custom_class},
    mirror::{CAUGHT_UP, UNFINISHED},
    topic,
    value::Value,
};

/// One value that a setting has in one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    /// The key in that layer.
    pub name: String,
    /// Its value; `None` if it must not be shown.
    pub value: Option<String>,
    /// The layer.
    pub source: ConfigSource,
}

/// One setting of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// The effective value; `None` for null and for what must not be shown.
    pub value: Option<String>,
    /// Whether it needs a restart to change; of a topic, whether it is valid only in this cluster.
    pub read_only: bool,
    /// The layer that the value comes from.
    pub source: ConfigSource,
    /// Whether the value must not be shown.
    pub sensitive: bool,
    /// The values in all layers, the strongest first. Only for requests that ask for them.
    pub synonyms: Vec<Synonym>,
    /// The number of its type; 0 when unknown.
    pub kind: i8,
    /// One sentence. Only for requests that ask for it.
    pub documentation: Option<&'static str>,
}

/// All settings of a topic with these overrides, by name.
#[must_use]
pub fn describe_topic(overrides: &BTreeMap<String, String>, layers: &Layers) -> Vec<ConfigEntry> {
    let mut out: Vec<_> = keys::topic_keys()
        .filter(|key| key.is_listed() || overrides.contains_key(key.name))
        // State that only `vltava mirror` sets is no default that a topic could inherit.
        .filter(|key| {
            ![UNFINISHED, CAUGHT_UP].contains(&key.name) || overrides.contains_key(key.name)
        })
        // Tools that copy all configs to Apache Kafka would fail on these.
        .filter(|key| !super::registry::is_topic_key(key.name) || overrides.contains_key(key.name))
        .map(|key| topic_entry(key, overrides, layers))
        .collect();
    out.sort_by(|a, b| a.name.cmp(&b.name));
    out
}

fn topic_entry(key: &Key, overrides: &BTreeMap<String, String>, layers: &Layers) -> ConfigEntry {
    let (value, own) = topic::effective(key, overrides, layers);
    let value = value.map(|v| v.text());
    let mut synonyms = key.broker_key.map(|name| layered(name, layers)).unwrap_or_default();
    if let Some(source) = own {
        let own = Synonym { name: key.name.to_owned(), value: value.clone(), source };
        synonyms.insert(0, own);
    }
    ConfigEntry {
        name: key.name.to_owned(),
        value,
        // MirrorMaker 2 copies every config but the read-only ones. Apache Kafka rejects these, and
        // on another Vltava they would reject MirrorMaker's own records. They can still be altered.
        read_only: key.name.starts_with("vltava.") || super::registry::is_topic_key(key.name),
        source: synonyms.first().map_or(ConfigSource::Default, |s| s.source),
        sensitive: key.is_sensitive(),
        synonyms,
        kind: key.kind.code(),
        documentation: Some(key.doc),
    }
}

/// All settings of the broker with these layers, by name.
#[must_use]
pub fn describe_broker(layers: &Layers) -> Vec<ConfigEntry> {
    let mut names: BTreeSet<&str> =
        keys::server_keys().filter(|key| key.is_listed()).map(|key| key.name).collect();
    names.extend(layers.fixed.iter().map(|(name, _)| name));
    names.extend(layers.fixed.unknown_keys().names());
    names.extend(layers.dynamic_default.keys().map(String::as_str));
    names.extend(layers.dynamic_broker.keys().map(String::as_str));
    names.into_iter().map(|name| broker_entry(name, layers)).collect()
}

/// The dynamic settings of all brokers (the BROKER resource without a name), by name.
#[must_use]
pub fn describe_cluster_default(layers: &Layers) -> Vec<ConfigEntry> {
    let entry = |(name, value): (&String, &String)| {
        let mut entry = broker_entry(name, layers);
        entry.synonyms.retain(|s| s.source == ConfigSource::DynamicDefaultBroker);
        entry.source = entry.synonyms.first().map_or(ConfigSource::Default, |s| s.source);
        entry.value = (!entry.sensitive).then(|| value.clone());
        entry
    };
    layers.dynamic_default.iter().map(entry).collect()
}

fn row(name: &str) -> Option<&'static Key> {
    keys::typed_key(load::split_listener_prefix(name).1)
}

fn broker_entry(name: &str, layers: &Layers) -> ConfigEntry {
    let key = row(name);
    let synonyms = layered(name, layers);
    // What nobody knows may be a secret.
    let sensitive = key.is_none_or(Key::is_sensitive);
    let value = match load::key_of(name) {
        Some(key) => match layers.value(name) {
            Some(value) => Some(value.text()),
            None if key.name == name => None,
            None => layers.value(key.name).map(|v| v.text()),
        },
        None => synonyms.first().and_then(|s| s.value.clone()).map(|text| {
            key.and_then(|key| Value::parse(key, &text).ok()).map_or(text, |value| value.text())
        }),
    };
    ConfigEntry {
        name: name.to_owned(),
        value: value.filter(|_| !sensitive),
        read_only: key.is_none_or(|key| key.name != name || key.changes() == Mode::ReadOnly),
        source: synonyms.first().map_or(ConfigSource::Default, |s| s.source),
        sensitive,
        synonyms,
        kind: key.map_or(0, |key| key.kind.code()),
        documentation: key.map(|key| key.doc),
    }
}

/// The values of a server key and its synonyms in all layers, the strongest layer first; what
/// stands before the first value of the key itself is left out, as Kafka does.
pub(super) fn layered(name: &str, layers: &Layers) -> Vec<Synonym> {
    let base = load::split_listener_prefix(name).1;
    let names: Vec<&str> = match keys::server_synonyms(name) {
        [] if base == name => vec![name],
        [] => vec![name, base],
        group => group.to_vec(),
    };
    let mut out = Vec::new();
    let mut add = |source, get: &dyn Fn(&str) -> Option<String>| {
        for name in &names {
            if let Some(value) = get(name) {
                let sensitive = row(name).is_none_or(Key::is_sensitive);
                let value = (!sensitive).then_some(value);
                out.push(Synonym { name: (*name).to_owned(), value, source });
            }
        }
    };
    // A stored value that is not enforced, one from Kafka for example, must not look as if it were.
    let counts = |n: &str, value: &str| {
        load::key_of(n).is_none_or(|k| k.changes() != Mode::ReadOnly) && !is_custom_class(n, value)
    };
    let dynamic = |layer: &BTreeMap<String, String>, n: &str| {
        layer.get(n).filter(|value| counts(n, value)).cloned()
    };
    add(ConfigSource::DynamicBroker, &|n| dynamic(&layers.dynamic_broker, n));
    add(ConfigSource::DynamicDefaultBroker, &|n| dynamic(&layers.dynamic_default, n));
    add(ConfigSource::StaticBroker, &|n| {
        layers
            .fixed
            .get(n)
            .map(|s| &s.value)
            .or_else(|| layers.fixed.unknown_keys().get(n))
            .cloned()
    });
    add(ConfigSource::Default, &|n| {
        let value = layers.default_of(keys::server_key(n)?)?;
        Some(value.text())
    });
    let first = out.iter().position(|s| s.name == name).unwrap_or(out.len());
    out.split_off(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    fn layers(text: &str) -> Layers {
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        Layers::fixed(loaded.settings)
    }

    fn find(entries: Vec<ConfigEntry>, name: &str) -> ConfigEntry {
        entries.into_iter().find(|e| e.name == name).unwrap()
    }

    fn sources(entry: &ConfigEntry) -> Vec<(&str, &str, i8)> {
        let show = |s: &'_ Synonym| s.source.code();
        entry
            .synonyms
            .iter()
            .map(|s| (s.name.as_str(), s.value.as_deref().unwrap_or("null"), show(s)))
            .collect()
    }

    #[test]
    fn a_topic_shows_every_layer_in_order() {
        let mut l = layers("log.segment.bytes=2000000");
        l.dynamic_default.insert("log.segment.bytes".into(), "3000000".into());
        let own = BTreeMap::from([("segment.bytes".to_owned(), "4000000".to_owned())]);
        let entry = find(describe_topic(&own, &l), "segment.bytes");
        assert_eq!((entry.value.as_deref(), entry.kind), (Some("4000000"), 3));
        assert_eq!(
            sources(&entry),
            [
                ("segment.bytes", "4000000", 1),
                ("log.segment.bytes", "3000000", 3),
                ("log.segment.bytes", "2000000", 4),
                ("log.segment.bytes", "1073741824", 5),
            ]
        );
        let entry = find(describe_topic(&BTreeMap::new(), &l), "segment.bytes");
        assert_eq!(entry.source, ConfigSource::DynamicDefaultBroker);
        let plain = find(describe_topic(&BTreeMap::new(), &l), "retention.ms");
        assert_eq!(plain.value.as_deref(), Some("604800000"));
        assert_eq!((plain.source, plain.synonyms.len()), (ConfigSource::Default, 0));
        let all = describe_topic(&BTreeMap::new(), &l);
        assert!(all.iter().all(|e| e.name != "internal.segment.bytes"));
    }

    #[test]
    fn mirror_maker_copies_only_the_topic_configs_of_apache_kafka() {
        let every = keys::topic_keys().map(|key| (key.name.to_owned(), "1".to_owned())).collect();
        for overrides in [BTreeMap::new(), every] {
            for entry in describe_topic(&overrides, &layers("")) {
                let is_ours = ["vltava.", "confluent."].iter().any(|p| entry.name.starts_with(p));
                assert_eq!(entry.read_only, is_ours, "{}", entry.name);
            }
        }
    }

    #[test]
    fn a_broker_hides_secrets_and_strangers() {
        let mut l = layers(
            "ssl.key.password=secret\nlistener.name.a.ssl.key.password=other\nnode.id=1\n\
             log.dirs=/a,/b\nlistener.name.a.max.connections=7",
        );
        l.dynamic_broker.insert("custom.key".into(), "x".into());
        let all = describe_broker(&l);
        for name in ["ssl.key.password", "listener.name.a.ssl.key.password", "custom.key"] {
            let entry = find(all.clone(), name);
            assert!(entry.sensitive && entry.value.is_none(), "{name}");
            assert!(entry.synonyms.iter().all(|s| s.value.is_none()), "{name}");
        }
        let dirs = find(all.clone(), "log.dirs");
        assert_eq!((dirs.value.as_deref(), dirs.read_only), (Some("/a,/b"), true));
        let limit = find(all.clone(), "listener.name.a.max.connections");
        assert_eq!(
            sources(&limit),
            [("listener.name.a.max.connections", "7", 4), ("max.connections", "2147483647", 5)]
        );
        assert_eq!(find(all.clone(), "broker.id").value.as_deref(), Some("1"));
        assert!(!find(all.clone(), "num.replica.fetchers").read_only);
        assert!(!find(all.clone(), "num.io.threads").read_only);
        assert!(find(all, "listeners").read_only);
    }

    #[test]
    fn a_key_without_effect_shows_its_dynamic_value_unless_it_is_a_security_class() {
        let mut l = layers("");
        let keys = ["num.io.threads", "sasl.kerberos.min.time.before.relogin"];
        l.dynamic_broker.extend(keys.map(|key| (key.to_owned(), "9".to_owned())));
        l.dynamic_broker.insert("principal.builder.class".into(), "com.example.Builder".into());
        for key in keys {
            let entry = find(describe_broker(&l), key);
            assert_eq!(entry.value.as_deref(), Some("9"), "{key}");
            assert_eq!((entry.source, entry.read_only), (ConfigSource::DynamicBroker, false));
        }
        let entry = find(describe_broker(&l), "principal.builder.class");
        assert_eq!(entry.source, ConfigSource::Default);
        assert!(entry.value.unwrap().ends_with("DefaultKafkaPrincipalBuilder"));
    }

    #[test]
    fn every_key_of_the_file_is_described_as_kafka_would() {
        let all = describe_broker(&layers(
            "metric.reporters=a.B, c.D\nmetrics.num.samples=03\nconfig.providers=env\n\
             config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
             rsm.config.secret=s\nsasl.oauthbearer.assertion.private.key.passphrase=s\nMIIEvQ==",
        ));
        for (name, value) in [
            ("metric.reporters", Some("a.B,c.D")),
            ("metrics.num.samples", Some("3")),
            ("config.providers", Some("env")),
            ("config.providers.env.class", None),
            ("rsm.config.secret", None),
            ("sasl.oauthbearer.assertion.private.key.passphrase", None),
        ] {
            let entry = find(all.clone(), name);
            assert_eq!((entry.value.as_deref(), entry.sensitive), (value, value.is_none()));
            assert_eq!(entry.source, ConfigSource::StaticBroker, "{name}");
            assert_eq!(entry.synonyms[0].value.is_some(), value.is_some(), "{name}");
        }
        assert!(all.iter().all(|entry| !entry.name.starts_with("MIIE")));
    }

    #[test]
    fn the_cluster_default_shows_what_was_set_there_alone() {
        let mut l = layers("num.replica.fetchers=8");
        l.dynamic_default.insert("num.replica.fetchers".into(), "9".into());
        l.dynamic_broker.insert("num.replica.fetchers".into(), "10".into());
        let all = describe_cluster_default(&l);
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].value.as_deref(), Some("9"));
        assert_eq!(sources(&all[0]), [("num.replica.fetchers", "9", 3)]);
    }
}
