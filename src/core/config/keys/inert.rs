//! Keys of `ignored` that Kafka updates dynamically. An update is validated, stored and described
//! as in Kafka, so that scripts and operators that set one keep working. Nothing reads the value.

use super::row::keys;

keys! {
    /// Java metrics reporters. No effect.
    "metric.reporters": list().cluster_wide();
    /// Path of `kinit`. No effect.
    "sasl.kerberos.kinit.cmd": string().per_broker();
    /// Minimum time between Kerberos ticket refreshes. No effect.
    "sasl.kerberos.min.time.before.relogin": long().per_broker();
    /// Jitter of Kerberos ticket renewals. No effect.
    "sasl.kerberos.ticket.renew.jitter": double().per_broker();
    /// Part of a Kerberos ticket's lifetime after which it is renewed. No effect.
    "sasl.kerberos.ticket.renew.window.factor": double().per_broker();
    /// Time before a credential expires at which it is refreshed. No effect.
    "sasl.login.refresh.buffer.seconds": short().per_broker();
    /// Minimum time between credential refreshes. No effect.
    "sasl.login.refresh.min.period.seconds": short().per_broker();
    /// Part of a credential's lifetime after which it is refreshed. No effect.
    "sasl.login.refresh.window.factor": double().per_broker();
    /// Jitter of credential refreshes. No effect.
    "sasl.login.refresh.window.jitter": double().per_broker();
    /// Largest buffer that a share coordinator keeps between writes. No effect.
    "share.coordinator.cached.buffer.max.bytes": int().min(524_288).cluster_wide();
    /// Whether new followers skip tiered segments. No effect.
    "follower.fetch.last.tiered.offset.enable": boolean().cluster_wide();
    /// Size of the cache for indexes of tiered segments. No effect.
    "remote.log.index.file.cache.total.size.bytes": long().min(1).cluster_wide();
    /// Threads that copy segments to tiered storage. No effect.
    "remote.log.manager.copier.thread.pool.size": int().min(1).cluster_wide();
    /// Threads that delete tiered segments. No effect.
    "remote.log.manager.expiration.thread.pool.size": int().min(1).cluster_wide();
    /// Threads that track tiered segments on followers. No effect.
    "remote.log.manager.follower.thread.pool.size": int().min(1).cluster_wide();
    /// Threads that read from tiered storage. No effect.
    "remote.log.reader.threads": int().min(1).cluster_wide();
}
