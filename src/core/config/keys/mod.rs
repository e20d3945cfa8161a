//! THE table of configuration keys, one file a subject. Everything else about configuration follows
//! from its rows: defaults, checks, what may change while a node runs, what DescribeConfigs
//! returns, `docs/config.md`. Names, types, defaults and bounds are Kafka 4.3.1's
//! (`AbstractKafkaConfig`, `LogConfig`); keys of our own begin with `vltava.`.
//!
//! To add a key, write its row in the file of its subject, and use the field where it counts:
//!
//! ```text
//! /// What it does, with the unit; then where Kafka differs.
//! "log.retention.check.interval.ms": long(300_000).min(1).broker()
//!     => retention_check_interval_ms: i64;
//! ```
//!
//! The type has the default in brackets (none: Kafka's null); what else a row may say, the setters of
//! `row` list. The value arrives as `config.logs.retention_check_interval_ms`. A row without `=>` has
//! no field: its user looks the value up in the layers by name. A key that nothing goes by says so
//! with `unused`. One that may change while a node runs is reread from the layers of each image,
//! and `node/dynamic_test` wants to see its effect. Then regenerate the page:
//! `UPDATE=1 cargo test --test house config::`.
//!
//! A new subject is a file here, a line in [`SERVER`] and a field of `ServerConfig`.

pub mod client_metrics;
pub mod cluster;
mod echoed;
pub mod group_coordinator;
pub mod groups;
pub mod http;
pub(crate) mod ignored;
mod inert;
pub mod logging;
pub mod logs;
pub mod network;
pub mod node;
pub mod policy;
pub mod quorum;
pub(crate) mod replication;
mod row;
pub mod security;
pub mod share_coordinator;
pub mod share_groups;
pub mod streams_groups;
pub mod tier;
pub mod topics;
pub mod transactions;

pub(crate) use row::Constraint;
pub use row::{Key, Kind, Mode, Rule, Scope, Shape};

/// The keys of a server's file by subject, in the order of the documentation.
pub(super) const SERVER: &[(&str, &[Key])] = &[
    ("Roles and listeners", node::KEYS),
    ("Connections and requests", network::KEYS),
    ("Quorum and metadata log", quorum::KEYS),
    ("Brokers, topics and elections", cluster::KEYS),
    ("Topic policies", policy::KEYS),
    ("Logs", logs::KEYS),
    ("Tiered storage", tier::KEYS),
    ("Replication, fetches and quotas", replication::KEYS),
    ("Groups and offsets", group_coordinator::KEYS),
    ("Share groups", share_groups::KEYS),
    ("Share coordinators", share_coordinator::KEYS),
    ("Streams groups", streams_groups::KEYS),
    ("Transactions", transactions::KEYS),
    ("Security", security::KEYS),
    ("Metrics and health", http::KEYS),
    ("Logging", logging::KEYS),
];

/// Every key of a server's file.
pub fn server_keys() -> impl Iterator<Item = &'static Key> {
    SERVER.iter().flat_map(|(_, keys)| keys.iter())
}

/// Every key of a topic.
pub fn topic_keys() -> impl Iterator<Item = &'static Key> {
    topics::KEYS.iter()
}

/// Whether `name` is a key of groups or of client metrics subscriptions. None of these holds a secret.
#[must_use]
pub fn is_group_or_subscription_key(name: &str) -> bool {
    groups::KEYS.iter().chain(client_metrics::KEYS).any(|key| key.name == name)
}

/// The server key of this name.
#[must_use]
pub fn server_key(name: &str) -> Option<&'static Key> {
    server_keys().find(|k| k.name == name)
}

/// The server key of this name, or the ignored key that Kafka updates dynamically.
#[must_use]
pub fn described_key(name: &str) -> Option<&'static Key> {
    server_key(name).or_else(|| inert::KEYS.iter().find(|k| k.name == name))
}

/// As [`described_key`], or any other key whose type Kafka's broker knows.
pub(super) fn typed_key(name: &str) -> Option<&'static Key> {
    let mut others = echoed::KEYS.iter().chain([&echoed::PROVIDERS]);
    described_key(name).or_else(|| others.find(|k| k.name == name))
}

/// The topic key of this name.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static Key> {
    topic_keys().find(|k| k.name == name)
}

/// The names under which the value of a server key may be given, the strongest first
/// (`DynamicBrokerConfig.brokerConfigSynonyms`).
#[must_use]
pub fn server_synonyms(name: &str) -> &'static [&'static str] {
    server_key(name).map_or(&[], |key| key.synonyms)
}

/// The key that looks most like `name`, if one is near enough to be meant.
#[must_use]
pub fn nearest(name: &str) -> Option<&'static str> {
    // A client may send a name of any length.
    let name: String = name.chars().take(200).collect();
    let limit = (name.chars().count() / 4).clamp(1, 6);
    server_keys()
        .map(|k| (strsim::osa_distance(&name, k.name), k.name))
        .filter(|(d, _)| *d <= limit)
        .min()
        .map(|(_, n)| n)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::value::Value;

    #[test]
    fn every_row_is_sound() {
        let mut names = BTreeSet::new();
        for key in server_keys() {
            assert!(names.insert(key.name), "{} stands twice", key.name);
        }
        let others = topics::KEYS.iter().chain(groups::KEYS).chain(client_metrics::KEYS);
        for key in inert::KEYS {
            assert!(ignored::find(key.name).is_some(), "{} needs a reason", key.name);
        }
        for key in server_keys().chain(others).chain(inert::KEYS) {
            assert!(key.doc.len() > 15 && key.doc.ends_with('.'), "{}: doc", key.name);
            for why in key.unused.iter().chain(&key.refused) {
                assert!(!why.is_empty() && !why.ends_with('.'), "{}: why", key.name);
            }
            if let Some(default) = key.default {
                Value::parse(key, default).unwrap_or_else(|e| panic!("{}: {e}", key.name));
            }
        }
    }

    #[test]
    fn keys_of_topics_and_groups_fall_back_to_keys_of_the_same_kind() {
        for key in topics::KEYS.iter().chain(groups::KEYS) {
            let Some(broker) = key.broker_key.map(|name| server_key(name).unwrap()) else {
                continue;
            };
            // One assignor of those that the broker offers.
            if key.name == "streams.assignor.name" {
                continue;
            }
            assert_eq!(broker.kind, key.kind, "{}", key.name);
            if broker.synonyms.len() == 1 {
                let says = |key: &Key| (key.default, key.rule);
                assert_eq!(says(broker), says(key), "{}", key.name);
            }
        }
        // `DynamicLogConfig`.
        for name in topics::KEYS.iter().filter_map(|key| key.broker_key) {
            assert_eq!(server_key(name).unwrap().mode, Mode::ClusterWide, "{name}");
        }
    }

    #[test]
    fn keys_beside_others_name_numbers() {
        for key in server_keys() {
            for rule in key.beside {
                let others = match *rule {
                    Constraint::AtMost(name)
                    | Constraint::Below(name)
                    | Constraint::AtLeast(name) => {
                        vec![name.to_owned()]
                    }
                    Constraint::Bounds => vec![key.bounds().0, key.bounds().1],
                };
                for name in others {
                    let kind = server_key(&name).map(|key| key.kind);
                    assert!(matches!(kind, Some(Kind::Int | Kind::Long)), "{}: {name}", key.name);
                }
            }
        }
    }

    #[test]
    fn the_nearest_key_is_the_one_meant() {
        assert_eq!(nearest("num.io.treads"), Some("num.io.threads"));
        assert_eq!(nearest("log.retention.hour"), Some("log.retention.hours"));
        assert_eq!(nearest("advertised.listenres"), Some("advertised.listeners"));
        assert_eq!(nearest("completely.different"), None);
    }
}
