//! The other keys of Kafka 4.4's broker that have no effect here, with their types. DescribeConfigs
//! shows the value that the file gives one: Strimzi's operator restarts a node until it does.

use super::Key;

const DOC: &str = "It has no effect in Vltava.";

macro_rules! by_type {
    ($($kind:ident: $($name:literal)+;)+) => { &[$($(Key::$kind(&[$name], &[], DOC),)+)+] };
}

pub(super) const KEYS: &[Key] = by_type! {
    boolean:
        "remote.log.storage.system.enable"
        "sasl.oauthbearer.assertion.claim.jti.include";
    class:
        "client.quota.callback.class"
        "sasl.oauthbearer.jwt.retriever.class"
        "sasl.oauthbearer.jwt.validator.class";
    double:
        "remote.log.manager.task.retry.jitter";
    int:
        "internal.metadata.log.segment.bytes"
        "internal.metadata.max.batch.size.in.bytes"
        "group.share.initialize.retry.interval.ms"
        "kafka.metrics.polling.interval.secs"
        "metrics.num.samples"
        "remote.log.manager.copy.quota.window.num"
        "remote.log.manager.copy.quota.window.size.seconds"
        "remote.log.manager.fetch.quota.window.num"
        "remote.log.manager.fetch.quota.window.size.seconds"
        "remote.log.manager.thread.pool.size"
        "remote.log.metadata.custom.metadata.max.bytes"
        "remote.log.reader.max.pending.tasks"
        "sasl.login.connect.timeout.ms"
        "sasl.login.read.timeout.ms"
        "sasl.oauthbearer.assertion.claim.exp.seconds"
        "sasl.oauthbearer.assertion.claim.nbf.seconds"
        "share.coordinator.append.linger.ms"
        "share.coordinator.threads"
        "share.fetch.purgatory.purge.interval.requests";
    list:
        "kafka.metrics.reporters";
    long:
        "controller.performance.always.log.threshold.ms"
        "controller.performance.sample.period.ms"
        "internal.metadata.delete.delay.millis"
        "metrics.sample.window.ms"
        "remote.log.index.file.cache.ttl.ms"
        "remote.log.manager.task.retry.backoff.max.ms"
        "remote.log.manager.task.retry.backoff.ms"
        "sasl.login.retry.backoff.max.ms"
        "sasl.login.retry.backoff.ms"
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"
        "server.max.startup.time.ms";
    password:
        "sasl.oauthbearer.assertion.private.key.passphrase";
    string:
        "group.share.dlq.manager.class.name"
        "group.share.persister.class.name"
        "metrics.recording.level"
        "remote.log.metadata.manager.class.name"
        "remote.log.metadata.manager.class.path"
        "remote.log.metadata.manager.impl.prefix"
        "remote.log.metadata.manager.listener.name"
        "remote.log.storage.manager.class.name"
        "remote.log.storage.manager.class.path"
        "remote.log.storage.manager.impl.prefix"
        "sasl.oauthbearer.assertion.algorithm"
        "sasl.oauthbearer.assertion.claim.aud"
        "sasl.oauthbearer.assertion.claim.iss"
        "sasl.oauthbearer.assertion.claim.sub"
        "sasl.oauthbearer.assertion.file"
        "sasl.oauthbearer.assertion.private.key.file"
        "sasl.oauthbearer.assertion.template.file"
        "security.providers";
};

/// It has an effect, but is read before the table applies.
pub(super) const PROVIDERS: Key =
    Key::list(&["config.providers"], &[], "The providers that placeholders in values can name.");
