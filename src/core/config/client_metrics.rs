//! Subscriptions to clients' metrics (KIP-714, `ClientMetricsConfigs`): their keys, the rules of
//! these, and what DescribeConfigs returns. Uses `describe`, `keys`, `layers`, `value`.

use std::collections::BTreeMap;

use regex::Regex;

use super::{
    describe::{ConfigEntry, Synonym},
    keys::{Key, Kind, Rule, client_metrics::KEYS},
    layers::ConfigSource,
    value::{Value, split_list},
};
use crate::base::ErrorCode;

/// What a client may be known by.
const CLIENT: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Whether a key's value is a list.
#[must_use]
pub fn is_list(name: &str) -> bool {
    KEYS.iter().any(|key| key.name == name && key.kind == Kind::List)
}

/// Checks everything that is set for a subscription.
///
/// # Errors
/// The code and the message that Kafka returns.
pub fn validate(own: &BTreeMap<String, String>) -> Result<(), (ErrorCode, String)> {
    for (name, text) in own {
        let Some(key) = KEYS.iter().find(|k| k.name == name) else {
            let text = format!("Unknown client metrics configuration: {name}");
            return Err((ErrorCode::InvalidRequest, text));
        };
        if let (Rule::Range(least, most, _), Ok(n)) = (key.rule, text.trim().parse::<i32>())
            && !(least..=most).contains(&i64::from(n))
        {
            let text = format!(
                "Invalid value {n} for {name}, interval must be between {least} and {most} (1 hour)"
            );
            return Err((ErrorCode::InvalidRequest, text));
        }
        let value = Value::parse(key, text).map_err(|rule| {
            (
                ErrorCode::InvalidConfig,
                format!("Invalid value {text} for configuration {name}: {rule}"),
            )
        })?;
        if let (Value::List(patterns), "match") = (value, key.name)
            && let Some(wrong) = patterns.iter().find(|p| !is_pattern(p))
        {
            let text = format!("Illegal client matching pattern: {wrong}");
            return Err((ErrorCode::InvalidConfig, text));
        }
    }
    Ok(())
}

/// What a subscription requests, and from whom.
#[derive(Debug)]
pub struct Subscription {
    /// Beginnings of the names of metrics; `*` for all.
    pub metrics: Vec<String>,
    /// How often a client is to send them, in milliseconds.
    pub interval_ms: i32,
    /// Each with the place of its name in `CLIENT`.
    patterns: Vec<(usize, Regex)>,
}

impl Subscription {
    /// The subscription that has these settings, all of them valid.
    #[must_use]
    pub fn new(own: &BTreeMap<String, String>) -> Self {
        let text = |name: &str| {
            let default = || KEYS.iter().find(|key| key.name == name)?.default;
            own.get(name).map(String::as_str).or_else(default).unwrap_or_default()
        };
        let pattern = |text: &String| {
            let (name, pattern) = text.split_once('=')?;
            let place = CLIENT.iter().position(|known| *known == name.trim())?;
            Some((place, Regex::new(&format!(r"\A(?:{})\z", pattern.trim())).ok()?))
        };
        Self {
            metrics: split_list(text("metrics")),
            interval_ms: text("interval.ms").trim().parse().unwrap_or(i32::MAX),
            patterns: split_list(text("match")).iter().filter_map(pattern).collect(),
        }
    }

    /// Whether it is for the client that is known by these: its instance, `client.id`, software with
    /// version, address and port.
    #[must_use]
    pub fn is_for(&self, client: [&str; 6]) -> bool {
        self.patterns.iter().all(|(place, pattern)| pattern.is_match(client[*place]))
    }
}

fn is_pattern(text: &str) -> bool {
    let Some((name, pattern)) = text.split_once('=') else { return false };
    let pattern = pattern.trim();
    let plain = !pattern.is_empty() && !pattern.contains('=');
    plain && CLIENT.contains(&name.trim()) && Regex::new(pattern).is_ok()
}

/// All settings of a subscription with these of its own, by name.
#[must_use]
pub fn describe(own: &BTreeMap<String, String>) -> Vec<ConfigEntry> {
    let entry = |key: &Key| {
        let set = own.get(key.name).cloned();
        let source =
            if set.is_some() { ConfigSource::ClientMetrics } else { ConfigSource::Default };
        let synonym = |value: &String| Synonym {
            name: key.name.to_owned(),
            value: Some(value.clone()),
            source,
        };
        ConfigEntry {
            name: key.name.to_owned(),
            synonyms: set.iter().map(synonym).collect(),
            value: set.or_else(|| key.default.map(str::to_owned)),
            read_only: false,
            source,
            sensitive: false,
            kind: key.kind.code(),
            documentation: Some(key.doc),
        }
    };
    KEYS.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(name: &str, value: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn the_rules_are_kafkas() {
        for (name, value) in [
            ("interval.ms", "100"),
            ("metrics", "org.apache.kafka.producer.,org.apache.kafka.consumer."),
            ("match", "client_software_name=apache-kafka-java,client_software_version=3.[5-9].*"),
            ("match", ""),
        ] {
            assert_eq!(validate(&own(name, value)), Ok(()), "{name}={value}");
        }
        for (name, value, code, text) in [
            (
                "intervall",
                "1",
                ErrorCode::InvalidRequest,
                "Unknown client metrics configuration: in",
            ),
            ("interval.ms", "99", ErrorCode::InvalidRequest, "must be between 100 and 3600000"),
            ("interval.ms", "x", ErrorCode::InvalidConfig, "Invalid value x for configuration int"),
            ("match", "client_id", ErrorCode::InvalidConfig, "matching pattern: client_id"),
            ("match", "client=a", ErrorCode::InvalidConfig, "matching pattern: client=a"),
            ("match", "client_id=(", ErrorCode::InvalidConfig, "matching pattern: client_id=("),
        ] {
            let no = validate(&own(name, value)).unwrap_err();
            assert!(no.0 == code && no.1.contains(text), "{no:?}");
        }
    }

    #[test]
    fn a_subscription_is_for_clients_that_match_all_of_it_whole() {
        let is_for = |patterns: &str| {
            let client = ["id", "orders-1", "librdkafka", "2.12.1", "127.0.0.1", "40000"];
            Subscription::new(&own("match", patterns)).is_for(client)
        };
        for yes in ["", "client_id=orders-.*", "client_software_name=librdkafka,client_id=o.+"] {
            assert!(is_for(yes), "{yes}");
        }
        for no in ["client_id=orders", "client_id=.*,client_source_port=1", "client_id=a|b"] {
            assert!(!is_for(no), "{no}");
        }
        let plain = Subscription::new(&own("metrics", "org.apache.kafka.producer.,x"));
        assert_eq!((plain.metrics.len(), plain.interval_ms), (2, 300_000));
    }

    #[test]
    fn what_is_not_set_is_shown_with_its_default() {
        let all = describe(&own("interval.ms", "500"));
        let shown = all.iter().map(|e| (e.name.as_str(), e.value.as_deref(), e.source.code()));
        assert_eq!(
            shown.collect::<Vec<_>>(),
            [("interval.ms", Some("500"), 7), ("match", Some(""), 5), ("metrics", Some(""), 5)]
        );
        assert_eq!((all[0].synonyms.len(), all[1].synonyms.len()), (1, 0));
    }
}
