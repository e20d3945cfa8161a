//! Configs of Kafka releases before 4.0: what a stored topic or broker config becomes here, and which
//! defaults have changed since. Uses `keys`, `value`.

use std::collections::BTreeMap;

use super::{
    keys::{self, Key, Rule},
    value::Value,
};

/// A Kafka release: major and minor version.
pub type Release = (u8, u8);

/// The topic config that Kafka 3.6 split in two. Brokers have all three with the prefix `log.`.
pub const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// Its successors.
pub const TIMESTAMP_BOUNDS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];
/// The smallest `segment.bytes` before Kafka 4.
const SEGMENT_BYTES_MIN: i64 = 14;

/// The release that changed a default, the key, and its default before that.
pub const DEFAULTS: &[(Release, &str, &str)] = &[
    ((2, 3), "group.max.session.timeout.ms", "300000"),
    ((2, 5), "message.max.bytes", "1000012"),
    ((2, 5), "replica.lag.time.max.ms", "10000"),
    ((2, 5), "ssl.enabled.protocols", "TLSv1.2,TLSv1.1,TLSv1"),
    ((2, 5), "transaction.abort.timed.out.transaction.cleanup.interval.ms", "60000"),
    ((3, 4), "producer.id.expiration.ms", "604800000"),
    ((3, 6), "transaction.partition.verification.enable", "false"),
    ((4, 0), "log.message.timestamp.after.max.ms", "9223372036854775807"),
    ((4, 0), "num.recovery.threads.per.data.dir", "1"),
];

/// The release that a text such as `2.8.1` or `3.3-IV3` names.
#[must_use]
pub fn release(text: &str) -> Option<Release> {
    let mut numbers = text.trim().split(['.', '-']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// The value of a topic config that is already stored. A `segment.bytes` that only older releases
/// accept still counts.
#[must_use]
pub(crate) fn stored_value(key: &Key, text: &str) -> Option<Value> {
    Value::parse(key, text).ok().or_else(|| {
        let bytes = text.trim().parse::<i32>().ok().map(i64::from)?;
        (key.name == "segment.bytes" && bytes >= SEGMENT_BYTES_MIN).then_some(Value::Number(bytes))
    })
}

/// The minimum of `key`, if `text` is a number below it.
#[must_use]
pub fn raised(key: &Key, text: &str) -> Option<String> {
    let Rule::Min(min) = key.rule else { return None };
    (text.trim().parse::<i64>().ok()? < min).then(|| min.to_string())
}

/// Replaces [`TIMESTAMP_DIFFERENCE`] by those of its successors that are not set, and describes that.
/// `prefix` is `log.` for a broker.
pub fn split_timestamp_difference(
    configs: &mut BTreeMap<String, String>,
    prefix: &str,
) -> Option<String> {
    let old = format!("{prefix}{TIMESTAMP_DIFFERENCE}");
    let value = configs.remove(&old)?;
    let mut new = TIMESTAMP_BOUNDS.map(|name| format!("{prefix}{name}")).to_vec();
    // Kafka 3.6 to 3.9 treat a successor at its default as not set.
    new.retain(|name| configs.get(name).is_none_or(|set| set.trim() == i64::MAX.to_string()));
    configs.extend(new.iter().map(|name| (name.clone(), value.clone())));
    Some(match new.is_empty() {
        true => format!("{old}={value} is dropped: its replacements are set"),
        false => format!("{old}={value} becomes {}", new.join(" and ")),
    })
}

/// Translates the configs of a topic, and describes each change. With `is_stored`, a small
/// `segment.bytes` stays; without, the result can be given to CreateTopics.
pub fn translate_topic(configs: &mut BTreeMap<String, String>, is_stored: bool) -> Vec<String> {
    let mut changes: Vec<String> = split_timestamp_difference(configs, "").into_iter().collect();
    configs.retain(|name, value| {
        let Some(key) = keys::topic_key(name) else {
            changes.push(format!("{name}={value} is dropped: Kafka 4 has no such topic config"));
            return false;
        };
        let Err(rule) = Value::parse(key, value) else { return true };
        if is_stored && stored_value(key, value).is_some() {
            return true;
        }
        let Some(min) = raised(key, value) else {
            changes.push(format!("{name}={value} is dropped: {rule}"));
            return false;
        };
        changes.push(format!("{name}={value} becomes {min}, the minimum since Kafka 4"));
        *value = min;
        true
    });
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layers, TopicConfig};

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn every_config_is_kept_or_described() {
        let old = map(&[
            ("segment.bytes", "10000"),
            (TIMESTAMP_DIFFERENCE, "5"),
            (TIMESTAMP_BOUNDS[0], "7"),
            ("flush.messages", "0"),
            ("message.format.version", "2.3"),
        ]);
        let mut new = old.clone();
        assert_eq!(translate_topic(&mut new, true).len(), 3);
        let topic = TopicConfig::resolve(&new, &Layers::default());
        assert_eq!((topic.segment_bytes, topic.flush_messages), (10_000, 1));
        assert_eq!((topic.timestamp_before_max_ms, topic.timestamp_after_max_ms), (7, 5));
        let mut new = old;
        assert_eq!(translate_topic(&mut new, false).len(), 4);
        assert_eq!(new["segment.bytes"], "1048576");
    }

    #[test]
    fn old_defaults_are_of_known_keys_and_differ() {
        for (_, name, old) in DEFAULTS {
            assert_ne!(keys::server_key(name).unwrap().default, Some(*old), "{name}");
        }
    }
}
