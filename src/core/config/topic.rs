//! A topic's config: overrides over the broker's layers, typed; and the checks of a topic's
//! overrides in Kafka's words (`LogConfig`). Uses `keys`, `layers`, `value`.

use std::collections::BTreeMap;

pub use super::keys::topics::TopicConfig;
use super::{
    keys::{self, Key},
    layers::{ConfigSource, Layers},
    legacy,
    value::{FromValue, Value, ValueError},
};

/// `compression.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionType {
    /// As the producer sent it.
    Producer,
    /// None.
    Uncompressed,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd.
    Zstd,
}

impl FromValue for CompressionType {
    fn from_value(value: Option<Value>) -> Self {
        match String::from_value(value).as_str() {
            "uncompressed" => Self::Uncompressed,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => Self::Producer,
        }
    }
}

/// `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's, at the append.
    LogAppendTime,
}

impl FromValue for TimestampType {
    fn from_value(value: Option<Value>) -> Self {
        match String::from_value(value).as_str() {
            "LogAppendTime" => Self::LogAppendTime,
            _ => Self::CreateTime,
        }
    }
}

/// `cleanup.policy`: what happens to old segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cleanup {
    /// They are deleted.
    pub delete: bool,
    /// They are compacted.
    pub compact: bool,
}

impl FromValue for Cleanup {
    fn from_value(value: Option<Value>) -> Self {
        let policy = Vec::from_value(value);
        let has = |name: &str| policy.iter().any(|p: &String| p == name);
        Self { delete: has("delete"), compact: has("compact") }
    }
}

/// Why a topic's override is refused; prints as Kafka says it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicConfigError {
    /// No topic key has this name.
    #[error("Unknown topic config name: {0}")]
    Unknown(String),
    /// The value breaks its key's rule.
    #[error("{}", describe_broken_rule(.key, .value, .rule))]
    Invalid {
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The rule that it breaks.
        rule: ValueError,
    },
    /// Values contradict each other, or this build.
    #[error("{0}")]
    Conflict(String),
}

/// Kafka's sentence about a value; for rules about entries of a list it does not name the value.
pub(super) fn describe_broken_rule(key: &str, value: &str, error: &ValueError) -> String {
    match error {
        ValueError::EmptyEntry => format!("Configuration '{key}' {error}."),
        ValueError::Invalid(rule) => invalid(key, value, rule),
    }
}

/// Kafka's sentence about a value that breaks `rule`.
pub(super) fn invalid(key: &str, value: &str, rule: &str) -> String {
    format!("Invalid value {value} for configuration {key}: {rule}")
}

impl TopicConfig {
    /// The settings of a topic with these overrides on a broker with these layers. An override
    /// that is unknown or breaks its rule (an older version may have let it in) does not count.
    #[must_use]
    pub fn resolve(overrides: &BTreeMap<String, String>, layers: &Layers) -> Self {
        Self::read(|name| effective(keys::topic_key(name)?, overrides, layers).0)
    }

    /// Size at which a segment is closed.
    #[must_use]
    pub(crate) fn max_segment_bytes(&self) -> i32 {
        self.internal_segment_bytes.unwrap_or(self.segment_bytes)
    }
}

/// The value of a topic key and whether the topic itself says so.
pub(super) fn effective(
    key: &Key,
    overrides: &BTreeMap<String, String>,
    layers: &Layers,
) -> (Option<Value>, Option<ConfigSource>) {
    let own = overrides.get(key.name).and_then(|text| legacy::stored_value(key, text));
    if own.is_some() {
        return (own, Some(ConfigSource::Topic));
    }
    let names = key.broker_key.map(keys::server_synonyms).unwrap_or_default();
    let value = match layers.strongest(names) {
        // Any negative retention of the broker means for ever.
        Some((Value::Number(n), _)) if n < 0 && key.name == "retention.ms" => {
            Some(Value::Number(-1))
        }
        Some((Value::Number(n), unit)) => Some(Value::Number(n.saturating_mul(unit))),
        Some((value, _)) => Some(value),
        None => Value::default_of(key),
    };
    (value, None)
}

/// Checks all overrides of a topic, as they would stand after a change, against the table, each
/// other and the broker's layers (`LogConfig.validate`).
///
/// # Errors
/// The first override that is rejected. Kafka returns INVALID_CONFIG with the error's text.
pub fn validate_topic_configs(
    overrides: &BTreeMap<String, String>,
    layers: &Layers,
) -> Result<(), TopicConfigError> {
    for name in overrides.keys() {
        if keys::topic_key(name).is_none() {
            return Err(TopicConfigError::Unknown(name.clone()));
        }
    }
    for key in keys::topic_keys() {
        let Some(text) = overrides.get(key.name) else { continue };
        if let Err(rule) = Value::parse(key, text) {
            let (key, value) = (key.name.to_owned(), text.clone());
            return Err(TopicConfigError::Invalid { key, value, rule });
        }
    }
    let topic = TopicConfig::resolve(overrides, layers);
    let (min, max) = (topic.min_compaction_lag_ms, topic.max_compaction_lag_ms);
    if min > max {
        return Err(TopicConfigError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms \
             ({max})"
        )));
    }
    if topic.remote_storage {
        super::tier::check_topic(&topic, layers).map_err(TopicConfigError::Conflict)?;
    }
    Ok(())
}

/// Of two values of `key`, one that keeps and accepts all records that either does. Brokers
/// may disagree on a default, and too much data is the error that can be corrected.
#[must_use]
pub fn keeping_most(key: &str, a: &str, b: &str) -> String {
    if key == "cleanup.policy" && a != b {
        let in_both = |policy: &&str| b.split(',').any(|other| other.trim() == *policy);
        return a.split(',').map(str::trim).filter(in_both).collect::<Vec<_>>().join(",");
    }
    let rank = |text: &str| {
        text.parse::<f64>().ok().map(|number| match key {
            "retention.ms" | "retention.bytes" if number < 0.0 => f64::INFINITY,
            "flush.messages" | "flush.ms" => -number,
            _ => number,
        })
    };
    // Among words the first wins: `false` for unclean elections, and the producer's `CreateTime`.
    let order = rank(a).zip(rank(b)).map_or_else(|| b.cmp(a), |(a, b)| a.total_cmp(&b));
    if order.is_lt() { b } else { a }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    fn layers(text: &str) -> Layers {
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        Layers::fixed(loaded.settings)
    }

    #[test]
    fn defaults_are_kafkas() {
        let c = TopicConfig::resolve(&BTreeMap::new(), &Layers::default());
        assert_eq!(c.segment_bytes, 1 << 30);
        assert_eq!(c.retention_ms, 604_800_000);
        assert_eq!(c.max_message_bytes, 1_048_588);
        assert_eq!((c.cleanup.delete, c.cleanup.compact), (true, false));
        assert_eq!(c.compression, CompressionType::Producer);
        assert_eq!(c.timestamp_after_max_ms, 3_600_000);
        assert_eq!(c.flush_ms, i64::MAX);
    }

    #[test]
    fn a_topic_beats_dynamic_beats_static() {
        let mut l = layers("log.retention.hours=2\ncompression.type=lz4\nlog.roll.hours=1\n");
        let ms = |l: &Layers, o: &[(&str, &str)]| TopicConfig::resolve(&map(o), l).retention_ms;
        assert_eq!(ms(&l, &[]), 7_200_000);
        l.dynamic_default.insert("log.retention.ms".into(), "5".into());
        assert_eq!(ms(&l, &[]), 5);
        l.dynamic_broker.insert("log.retention.ms".into(), "6".into());
        assert_eq!(ms(&l, &[]), 6);
        assert_eq!(ms(&l, &[("retention.ms", "7")]), 7);
        assert_eq!(ms(&l, &[("retention.ms", "seven")]), 6, "a stored bad value does not count");
        let c = TopicConfig::resolve(&map(&[("cleanup.policy", "compact,delete")]), &l);
        assert_eq!((c.cleanup.delete, c.cleanup.compact, c.segment_ms), (true, true, 3_600_000));
        assert_eq!(c.compression, CompressionType::Lz4);
    }

    #[test]
    fn negative_retention_of_the_broker_is_for_ever() {
        let l = layers("log.retention.minutes=-5");
        assert_eq!(TopicConfig::resolve(&BTreeMap::new(), &l).retention_ms, -1);
    }

    #[test]
    fn overrides_are_refused_in_kafkas_words() {
        for (key, value, text) in [
            ("retention", "1", "Unknown topic config name: retention"),
            (
                "retention.ms",
                "-5",
                "Invalid value -5 for configuration retention.ms: Value must be at least -1",
            ),
            (
                "cleanup.policy",
                "delete,,compact",
                "Configuration 'cleanup.policy' values must not be empty.",
            ),
            (
                "max.compaction.lag.ms",
                "5",
                "conflict topic config setting min.compaction.lag.ms (10) > \
                 max.compaction.lag.ms (5)",
            ),
        ] {
            let overrides = map(&[("min.compaction.lag.ms", "10"), (key, value)]);
            let actual = validate_topic_configs(&overrides, &Layers::default()).unwrap_err();
            assert_eq!(actual.to_string(), text);
        }
        let fine = map(&[("internal.segment.bytes", "100"), ("cleanup.policy", "")]);
        assert_eq!(validate_topic_configs(&fine, &Layers::default()), Ok(()));
    }

    #[test]
    fn the_value_that_keeps_most_wins_in_either_order() {
        for (key, a, b, most) in [
            ("retention.ms", "-1", "86400000", "-1"),
            ("retention.bytes", "9", "10", "10"),
            ("max.message.bytes", "1048588", "5000000", "5000000"),
            ("min.cleanable.dirty.ratio", "0.5", "0.75", "0.75"),
            ("flush.messages", "1", "9223372036854775807", "1"),
            ("unclean.leader.election.enable", "true", "false", "false"),
            ("message.timestamp.type", "LogAppendTime", "CreateTime", "CreateTime"),
            ("cleanup.policy", "compact,delete", "compact", "compact"),
            ("cleanup.policy", "compact", "delete", ""),
        ] {
            assert_eq!([keeping_most(key, a, b), keeping_most(key, b, a)], [most, most], "{key}");
        }
    }
}
