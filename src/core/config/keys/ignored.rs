//! Keys that Kafka knows, or knew, and that have no meaning in a server's file here: each with the
//! reason and the right key, if there is one. They are accepted and listed once at boot.

use super::topic_key;

/// Why a known key is passed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ignored {
    /// The reason, as the end of "… is ignored: ".
    pub reason: &'static str,
    /// What to use in its place.
    pub instead: Option<&'static str>,
}

struct Row(&'static str, &'static str, Option<&'static str>);

const NO_ZOOKEEPER: &str = "ZooKeeper is not used; the controller quorum replaces it";
const VERSION_FEATURE: &str = "the metadata.version feature replaces it in Kafka 4";
const ONE_FORMAT: &str = "Kafka 4 has one record format, version 2";
const CLIENT: &str = "it is a client config, not a server config";
const OWN_TIERS: &str = "tiered storage is built in, and needs only the bucket's URL";
const NO_LIST_TOPIC: &str = "the lists of remote segments are in the bucket, not in a topic";
const NO_JMX: &str = "Java metrics reporters are not supported";
const OWN_SHARE: &str = "share partition initialization is retried immediately";
const NO_KINIT: &str = "a node obtains a new ticket from its keytab when a connection needs one";
const BY_SECRET: &str = "tokens are requested with a client ID and secret, or read from a file";
const TUNING: &str = "it tunes a Kafka component that Vltava implements differently";
const RENAMED: &str = "it was replaced in an earlier Kafka version";
const REMOVED: &str = "it was removed in Kafka 4";
const VENDOR: &str = "it belongs to another distribution of Kafka";

/// A name, or a prefix that ends in `*`; the reason; the right key.
const ROWS: &[Row] = &[
    Row("zookeeper.*", NO_ZOOKEEPER, Some("controller.quorum.voters")),
    Row("password.encoder.*", NO_ZOOKEEPER, None),
    Row("broker.id.generation.enable", NO_ZOOKEEPER, Some("node.id")),
    Row("reserved.broker.max.id", NO_ZOOKEEPER, None),
    Row("control.plane.listener.name", NO_ZOOKEEPER, Some("controller.listener.names")),
    Row(
        "controlled.shutdown.max.retries",
        NO_ZOOKEEPER,
        Some("vltava.controlled.shutdown.wait.ms"),
    ),
    Row(
        "controlled.shutdown.retry.backoff.ms",
        NO_ZOOKEEPER,
        Some("vltava.controlled.shutdown.wait.ms"),
    ),
    Row(
        "controller.quorum.bootstrap.controllers",
        CLIENT,
        Some("controller.quorum.bootstrap.servers"),
    ),
    Row("inter.broker.protocol.version", VERSION_FEATURE, None),
    Row("log.message.format.version", ONE_FORMAT, None),
    Row("message.format.version", ONE_FORMAT, None),
    Row("log.message.downconversion.enable", ONE_FORMAT, None),
    Row("message.downconversion.enable", ONE_FORMAT, None),
    Row(
        "log.message.timestamp.difference.max.ms",
        "it was removed in Kafka 4; its value applies to its replacements if they are not set",
        Some("log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"),
    ),
    Row("leader.imbalance.per.broker.percentage", REMOVED, Some("auto.leader.rebalance.enable")),
    Row("eligible.leader.replicas.enable", "it is now a feature flag", None),
    Row("group.coordinator.new.enable", REMOVED, Some("group.coordinator.rebalance.protocols")),
    Row("offsets.commit.required.acks", REMOVED, None),
    Row("quota.producer.default", REMOVED, None),
    Row("quota.consumer.default", REMOVED, None),
    Row("delegation.token.master.key", RENAMED, Some("delegation.token.secret.key")),
    Row("host.name", RENAMED, Some("listeners")),
    Row("port", RENAMED, Some("listeners")),
    Row("advertised.host.name", RENAMED, Some("advertised.listeners")),
    Row("advertised.port", RENAMED, Some("advertised.listeners")),
    Row("replica.lag.max.messages", RENAMED, Some("replica.lag.time.max.ms")),
    Row("log.cleanup.interval.mins", RENAMED, Some("log.retention.check.interval.ms")),
    Row("log.delete.delay.ms", RENAMED, Some("log.segment.delete.delay.ms")),
    Row("metric.reporters", NO_JMX, None),
    Row("metrics.*", NO_JMX, None),
    Row("kafka.metrics.*", NO_JMX, None),
    Row("auto.include.jmx.reporter", NO_JMX, None),
    Row("remote.log.storage.*", OWN_TIERS, Some("vltava.remote.storage.url")),
    Row("rsm.config.*", OWN_TIERS, Some("vltava.remote.storage.url")),
    Row("remote.log.metadata.*", NO_LIST_TOPIC, None),
    Row("remote.log.index.*", TUNING, Some("vltava.remote.storage.cache.bytes")),
    Row("remote.log.reader.*", TUNING, None),
    Row("remote.log.manager.thread.*", TUNING, None),
    Row("remote.log.manager.copier.*", TUNING, None),
    Row("remote.log.manager.expiration.*", TUNING, None),
    Row("remote.log.manager.follower.*", TUNING, None),
    Row("remote.log.manager.task.retry.*", TUNING, None),
    Row("remote.log.manager.copy.quota.*", TUNING, None),
    Row("remote.log.manager.fetch.quota.*", TUNING, None),
    Row("rlmm.config.*", NO_LIST_TOPIC, None),
    Row(
        "follower.fetch.last.tiered.offset.enable",
        "an empty replica always skips uploaded records",
        None,
    ),
    Row("share.coordinator.threads", TUNING, None),
    Row("share.coordinator.append.linger.ms", TUNING, None),
    Row("share.coordinator.cached.buffer.max.bytes", TUNING, None),
    Row("group.share.initialize.retry.interval.ms", OWN_SHARE, None),
    Row("group.share.persister.class.name", "Java classes are not loaded", None),
    Row("share.fetch.purgatory.purge.interval.requests", TUNING, None),
    Row("security.providers", "Java security providers are not supported", None),
    Row("client.quota.callback.class", "Java classes are not loaded", None),
    Row("sasl.kerberos.kinit.cmd", NO_KINIT, None),
    Row("sasl.kerberos.ticket.renew.*", NO_KINIT, None),
    Row("sasl.kerberos.min.time.before.relogin", NO_KINIT, None),
    Row("sasl.oauthbearer.jwks.endpoint.retry.*", TUNING, None),
    Row("sasl.oauthbearer.jwt.*", BY_SECRET, None),
    Row("sasl.oauthbearer.assertion.*", BY_SECRET, None),
    Row("sasl.login.refresh.*", TUNING, None),
    Row("sasl.login.retry.*", TUNING, None),
    Row("sasl.login.connect.timeout.ms", TUNING, None),
    Row("sasl.login.read.timeout.ms", TUNING, None),
    Row("controller.performance.*", TUNING, None),
    Row("internal.metadata.*", TUNING, None),
    Row("server.max.startup.time.ms", TUNING, None),
    Row("confluent.*", VENDOR, None),
    Row("acks", CLIENT, Some("min.insync.replicas")),
    Row("allow.auto.create.topics", CLIENT, Some("auto.create.topics.enable")),
    Row("max.request.size", CLIENT, Some("message.max.bytes")),
    Row("fetch.max.wait.ms", CLIENT, Some("replica.fetch.wait.max.ms")),
    Row("fetch.min.bytes", CLIENT, Some("replica.fetch.min.bytes")),
    Row("heartbeat.interval.ms", CLIENT, Some("group.consumer.heartbeat.interval.ms")),
    Row(
        "session.timeout.ms",
        CLIENT,
        Some("group.min.session.timeout.ms and group.max.session.timeout.ms"),
    ),
    Row("transaction.timeout.ms", CLIENT, Some("transaction.max.timeout.ms")),
    Row("bootstrap.servers", CLIENT, Some("controller.quorum.bootstrap.servers")),
    Row("bootstrap.controllers", CLIENT, Some("controller.quorum.bootstrap.servers")),
    Row("security.protocol", CLIENT, Some("listener.security.protocol.map")),
    Row("sasl.mechanism", CLIENT, Some("sasl.enabled.mechanisms")),
    Row("send.buffer.bytes", CLIENT, Some("socket.send.buffer.bytes")),
    Row("receive.buffer.bytes", CLIENT, Some("socket.receive.buffer.bytes")),
];

/// Names of `ProducerConfig`, `ConsumerConfig` and `AdminClientConfig` with nothing to say more.
const CLIENT_KEYS: &[&str] = &[
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "batch.size",
    "buffer.memory",
    "check.crcs",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.auto.commit",
    "enable.idempotence",
    "enable.metrics.push",
    "exclude.internal.topics",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "interceptor.classes",
    "isolation.level",
    "key.deserializer",
    "key.serializer",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "metadata.max.age.ms",
    "metadata.max.idle.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "partition.assignment.strategy",
    "partitioner.adaptive.partitioning.enable",
    "partitioner.availability.timeout.ms",
    "partitioner.class",
    "partitioner.ignore.keys",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "transactional.id",
    "value.deserializer",
    "value.serializer",
];

/// Why `name` has no meaning in a server's file, if it is a key that Kafka knows elsewhere.
#[must_use]
pub(crate) fn find(name: &str) -> Option<Ignored> {
    let fits = |row: &&Row| match row.0.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == row.0,
    };
    if let Some(Row(_, reason, instead)) = ROWS.iter().find(fits) {
        return Some(Ignored { reason, instead: *instead });
    }
    if CLIENT_KEYS.contains(&name) {
        return Some(Ignored { reason: CLIENT, instead: None });
    }
    let topic = topic_key(name)?;
    let reason = "it is a topic config, not a server config";
    Some(Ignored { reason, instead: topic.broker_key })
}

/// The rows with a reason and a right key, for the documentation; names of clients without either
/// are left out.
pub(in crate::config) fn documented() -> impl Iterator<Item = (&'static str, Ignored)> {
    ROWS.iter().map(|Row(name, reason, instead)| (*name, Ignored { reason, instead: *instead }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys;

    #[test]
    fn no_row_hides_a_key_of_the_table() {
        for key in keys::server_keys() {
            let fits = documented().find(|(n, _)| match n.strip_suffix('*') {
                Some(prefix) => key.name.starts_with(prefix),
                None => key.name == *n,
            });
            assert_eq!(fits, None, "{}", key.name);
            assert!(!CLIENT_KEYS.contains(&key.name), "{}", key.name);
        }
    }

    #[test]
    fn right_keys_exist() {
        for (name, row) in documented() {
            for right in row.instead.iter().flat_map(|i| i.split(" and ")) {
                assert!(keys::server_key(right).is_some(), "{name}: {right}");
            }
        }
    }

    #[test]
    fn reasons_name_the_right_key() {
        assert_eq!(find("zookeeper.connect").unwrap().instead, Some("controller.quorum.voters"));
        assert_eq!(find("retention.ms").unwrap().instead, Some("log.retention.ms"));
        assert!(find("group.id").is_some());
        assert_eq!(find("no.such.key"), None);
    }
}
