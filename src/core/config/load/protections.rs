//! Mistakes that would silently remove a protection, and so stop the start. Other unknown keys and
//! unresolved placeholders only get a warning, because a server's file is shared with other programs.

use crate::config::keys::{self, ignored};

/// Kafka's keys without which a node admits more, or keeps less, than its file seems to say.
const KEYS: [&str; 17] = [
    "authorizer.class.name",
    "ssl.client.auth",
    "connections.max.reauth.ms",
    "delete.topic.enable",
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
    "log.cleanup.policy",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.flush.interval.messages",
    "offsets.retention.minutes",
    "min.insync.replicas",
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "broker.rack",
];

/// The keys of the retention time, the strongest first, with their units in milliseconds.
const RETENTIONS: [(&str, i64); 3] = [
    ("log.retention.ms", 1),
    ("log.retention.minutes", 60_000),
    ("log.retention.hours", 3_600_000),
];

/// The edits of a misspelling. With more, the keys of other programs would match.
const EDITS_MAX: usize = 2;

pub(super) fn is_protection(key: &str) -> bool {
    KEYS.contains(&key)
}

/// The protection that the unknown key `name` was meant to be: it is misspelled, has a unit that
/// does not exist, or has the name of the topic config.
pub(super) fn find_intended(name: &str) -> Option<&'static str> {
    let intended = match (keys::topic_key(name), ignored::find(name)) {
        // Such as `//log.retention.ms`, which was meant as a comment.
        _ if name.starts_with(|c: char| c.is_ascii_punctuation()) => None,
        (Some(topic), _) => topic.broker_key,
        (None, Some(_)) => None,
        (None, None) if unknown_unit(name).is_some() => Some("log.retention.ms"),
        (None, None) if name.starts_with("ssl.client.auth") => Some("ssl.client.auth"),
        (None, None) if ["authorizer", "authorizer.class", "authorizer.name"].contains(&name) => {
            Some("authorizer.class.name")
        }
        (None, None) => {
            keys::nearest(name).filter(|near| strsim::osa_distance(name, near) <= EDITS_MAX)
        }
    };
    intended.filter(|key| is_protection(key))
}

/// The milliseconds of a retention unit that has no key.
fn unknown_unit(name: &str) -> Option<i64> {
    match name.strip_prefix("log.retention.")? {
        "s" | "sec" | "secs" | "second" | "seconds" => Some(1000),
        "m" | "min" | "mins" => Some(60_000),
        "h" | "hr" | "hrs" => Some(3_600_000),
        "d" | "day" | "days" => Some(86_400_000),
        "week" | "weeks" => Some(604_800_000),
        _ => None,
    }
}

/// The line to write for a retention in such a unit. The key alone would invite a rename, which
/// turns days into milliseconds.
pub(super) fn converted_line(name: &str, value: &str) -> Option<String> {
    let ms = match retention_ms(value, unknown_unit(name)?) {
        Some(i64::MAX) => "-1".to_owned(),
        Some(ms) => ms.to_string(),
        None => "<the time in milliseconds>".to_owned(),
    };
    Some(format!("log.retention.ms={ms}"))
}

fn retention_ms(value: &str, unit: i64) -> Option<i64> {
    let count: i64 = value.trim().parse().ok()?;
    Some(if count < 0 { i64::MAX } else { count.saturating_mul(unit) })
}

/// Whether `name=value`, read as `key`, would protect more than the value that applies. `given`
/// has the server's settings. A value that cannot be compared may protect more.
pub(super) fn would_protect_more<'a>(
    (name, value): (&str, &str),
    key: &str,
    given: impl Fn(&str) -> Option<&'a str>,
) -> bool {
    let effective = |key: &str| given(key).or_else(|| keys::server_key(key)?.default);
    let is_more = |mistaken: Option<i64>, applied: Option<i64>| {
        mistaken.zip(applied).is_none_or(|(mistaken, applied)| mistaken > applied)
    };
    let (value, applied) = (value.trim(), effective(key).unwrap_or_default());
    if value.is_empty() {
        return false;
    }

    if let Some((_, unit)) = RETENTIONS.into_iter().find(|(of, _)| *of == key) {
        let applied = RETENTIONS.into_iter().find_map(|(key, unit)| Some((effective(key)?, unit)));
        return is_more(
            retention_ms(value, unknown_unit(name).unwrap_or(unit)),
            applied.and_then(|(value, unit)| retention_ms(value, unit)),
        );
    }
    if key == "log.cleanup.policy" {
        // Each policy removes records.
        return ["compact", "delete"].iter().any(|p| applied.contains(p) && !value.contains(p));
    }
    is_more(strength(key, value), strength(key, applied))
}

/// A number that grows with the protection that `key=value` gives.
fn strength(key: &str, value: &str) -> Option<i64> {
    let rank = |order: &[&str]| {
        let found = (0..).zip(order).find(|(_, word)| word.eq_ignore_ascii_case(value));
        found.map(|(rank, _)| rank)
    };
    let number = value.parse::<i64>().ok();
    match key {
        "authorizer.class.name" | "broker.rack" => Some(i64::from(!value.is_empty())),
        "ssl.client.auth" => rank(&["none", "requested", "required"]),
        "delete.topic.enable" => rank(&["true", "false"]),
        "connections.max.reauth.ms" | "log.flush.interval.messages" => {
            number.map(|limit| if limit > 0 { -limit } else { i64::MIN })
        }
        _ => number,
    }
}

/// Whether the node checks others against this value, or encrypts with it. A placeholder that
/// stays literal there is a secret that anyone can guess. Other wrong passwords fail by themselves.
pub(super) fn is_own_secret(key: &str, value: &str) -> bool {
    match key {
        "sasl.jaas.config" => value.contains("PlainLoginModule") && value.contains("user_"),
        _ => ["delegation.token.secret.key", "vltava.remote.storage.encryption.key"].contains(&key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Sources, load};

    fn error_of(text: &str) -> Option<String> {
        load(&Sources { path: "f", text, ..Sources::default() }).err().map(|e| e.to_string())
    }

    #[test]
    fn a_mistaken_name_of_a_protection_stops_the_start() {
        assert!(KEYS.iter().all(|key| keys::server_key(key).is_some()));
        for (line, intended) in [
            ("authorizer.classname=a", "authorizer.class.name"),
            ("listener.name.a.ssl.client.auht=required", "listener.name.a.ssl.client.auth"),
            ("authorizer.class=a", "authorizer.class.name"),
            ("ssl.client.authentication=required", "ssl.client.auth"),
            ("log.retention.hour=720\nlog.retention.hours=168", "log.retention.hours"),
            ("min.in.sync.replicas=3", "min.insync.replicas"),
            ("log.retention.hour=-1", "log.retention.hours"),
            ("log.retention.days=30", "log.retention.ms=2592000000"),
            ("log.retention.hrs=720", "log.retention.ms=2592000000"),
            ("log.retention.days=7\nlog.retention.hours=1", "log.retention.ms=604800000"),
            ("delete.topics.enable=false", "delete.topic.enable"),
            ("retention.ms=-1", "log.retention.ms"),
            ("cleanup.policy=compact", "log.cleanup.policy"),
        ] {
            let error = error_of(line).unwrap();
            assert!(error.starts_with("f:1: ") && error.contains(intended), "{error}");
        }

        let environment = vec![("VLTAVA_AUTHORIZER_CLASSNAME".to_owned(), "a".to_owned())];
        assert!(load(&Sources { environment, ..Sources::default() }).is_err());
    }

    #[test]
    fn other_unknown_keys_do_not_stop_the_start() {
        for text in [
            "retention.ms=5\nlog.retention.ms=-1",
            "num.io.treads=8\nsegment.ms=1\nbroker.port=1\nssl.client.authentication=NONE",
            "acks=all\nreplication.factor=3\noffset.storage.replication.factor=1",
            "log.retention.byte=1",
            "cleanup.policy=delete\ndelete.retention.ms=86400000\ndelete.topics.enable=true",
            "retention.ms=604800000\nlog.retention.days=7\nlog.retention.hours=168",
            "log.retention.days=30\nlog.retention.hours=-1",
            "offset.topic.replication.factor=1\nssl.client.auht=none",
        ] {
            assert_eq!(error_of(text), None, "{text}");
        }

        let loaded = load(&Sources { text: "log.retention.days=7", ..Sources::default() }).unwrap();
        let lines = crate::config::load::warning::lines(&loaded.warnings);
        assert!(lines[0].contains("did you mean log.retention.ms=604800000?"), "{lines:?}");
    }

    #[test]
    fn a_placeholder_does_not_become_a_password() {
        let module = "listener.name.a.plain.sasl.jaas.config=\
                      org.apache.kafka.common.security.plain.PlainLoginModule required";
        for line in [
            &format!("{module} user_admin=\"${{env:ADMIN}}\" user_b=\"hunter2\";"),
            "delegation.token.secret.key=${env:KEY}",
            "vltava.remote.storage.encryption.key=${file:/etc/vltava/secrets.properties:key}",
        ] {
            let error = error_of(line).unwrap();
            assert!(error.contains("config.providers") && !error.contains("hunter2"), "{error}");
        }
    }
}
