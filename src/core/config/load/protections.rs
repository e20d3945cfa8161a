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

/// The edits of a misspelling. With more, the keys of other programs would match.
const EDITS_MAX: usize = 2;

pub(super) fn is_protection(key: &str) -> bool {
    KEYS.contains(&key)
}

/// The protection that the unknown key `name` was meant to be: it is misspelled, has a unit that
/// does not exist, or has the name of the topic config.
pub(super) fn find_intended(name: &str) -> Option<&'static str> {
    let intended = match (keys::topic_key(name), ignored::find(name)) {
        (Some(topic), _) => topic.broker_key,
        (None, Some(_)) => None,
        (None, None) => match name.strip_prefix("log.retention.") {
            Some("day" | "days" | "weeks" | "seconds" | "secs" | "mins") => {
                Some("log.retention.ms")
            }
            _ => keys::nearest(name).filter(|near| strsim::osa_distance(name, near) <= EDITS_MAX),
        },
    };
    intended.filter(|key| is_protection(key))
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
            ("min.in.sync.replicas=2", "min.insync.replicas"),
            ("log.retention.hour=-1", "log.retention.hours"),
            ("log.retention.days=30", "log.retention.ms"),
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
        ] {
            assert_eq!(error_of(text), None, "{text}");
        }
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
