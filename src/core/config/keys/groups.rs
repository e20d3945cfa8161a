//! What a group may set for itself (`GroupConfig`). `broker_key` names the key that counts where it
//! does not; the keys with `min.` and `max.` beside that one say how far it may go.

use super::row::keys;
use crate::config::ShareReset;

/// Why the keys `*.assignor.offload.enable` are unused.
pub(super) const INLINE: &str = "assignors run inline";

keys! {
    /// How records are delivered to a share group, by its own keys or the broker's.
    pub struct ShareGroupSettings;

    /// Where a share group starts to read a partition: `earliest`, `latest`, or
    /// `by_duration:<PnDTnHnMn.nS>` for records of at most that age.
    "share.auto.offset.reset": string("latest") => reset: ShareReset;
    /// Whether a share group receives transactional records only after they are committed.
    "share.isolation.level": string("read_uncommitted")
        .one_of(&["read_committed", "read_uncommitted"]) => isolation_level: String;
    /// Whether share consumers may renew the acquisition lock of a record.
    "share.renew.acknowledge.enable": boolean(true) => renew: bool;
    /// Dead-letter queue topic for records that a share group fails to process; none if empty.
    /// Requires share.version 2. While the topic is missing or rejects them, the records wait and
    /// hold the group's start offset; removing this key drops them.
    "errors.deadletterqueue.topic.name": string("") => dead_letter_topic: String;
    /// Whether record keys and values are also copied to the dead-letter queue.
    "errors.deadletterqueue.copy.record.enable": boolean(false) => copies_dead_letters: bool;
    /// Heartbeat interval, in milliseconds, of consumer groups.
    "consumer.heartbeat.interval.ms": int(5000)
        .min(1).broker_key("group.consumer.heartbeat.interval.ms");
    /// Session timeout, in milliseconds, of consumer groups.
    "consumer.session.timeout.ms": int(45_000)
        .min(1).broker_key("group.consumer.session.timeout.ms");
    /// Minimum time, in milliseconds, between two target assignments of a consumer group.
    "consumer.assignment.interval.ms": int(1000)
        .min(0).broker_key("group.consumer.assignment.interval.ms");
    /// Heartbeat interval, in milliseconds, of share groups.
    "share.heartbeat.interval.ms": int(5000)
        .min(1).broker_key("group.share.heartbeat.interval.ms");
    /// Session timeout, in milliseconds, of share groups.
    "share.session.timeout.ms": int(45_000).min(1).broker_key("group.share.session.timeout.ms");
    /// Duration, in milliseconds, of a record's acquisition lock.
    "share.record.lock.duration.ms": int(30_000)
        .range(1000, 3_600_000).broker_key("group.share.record.lock.duration.ms")
        => record_lock_ms: i32;
    /// Maximum number of delivery attempts for a record in a share group.
    "share.delivery.count.limit": int(5)
        .range(2, 10).broker_key("group.share.delivery.count.limit") => delivery_count_limit: i32;
    /// Maximum number of in-flight records per share partition.
    "share.partition.max.record.locks": int(2000)
        .range(100, 10_000).broker_key("group.share.partition.max.record.locks")
        => max_record_locks: i32;
    /// Minimum time, in milliseconds, between two target assignments of a share group.
    "share.assignment.interval.ms": int(1000)
        .min(0).broker_key("group.share.assignment.interval.ms");
    /// Heartbeat interval, in milliseconds, of streams groups.
    "streams.heartbeat.interval.ms": int(5000)
        .min(1).broker_key("group.streams.heartbeat.interval.ms");
    /// Session timeout, in milliseconds, of streams groups.
    "streams.session.timeout.ms": int(45_000)
        .min(1).broker_key("group.streams.session.timeout.ms");
    /// Minimum time, in milliseconds, between two target assignments of a streams group.
    "streams.assignment.interval.ms": int(1000)
        .min(0).broker_key("group.streams.assignment.interval.ms");
    /// How long, in milliseconds, the first rebalance of a streams group waits for more members.
    "streams.initial.rebalance.delay.ms": int(3000)
        .min(0).broker_key("group.streams.initial.rebalance.delay.ms");
    /// Number of standby replicas of each stateful task, kept on other instances for fast failover.
    "streams.num.standby.replicas": int(0)
        .min(0).broker_key("group.streams.num.standby.replicas");
    /// Maximum number of concurrent warmup replicas: a task keeps running while its new owner
    /// restores the state. With 0, tasks move immediately and wait for their state.
    "streams.num.warmup.replicas": int(0)
        .min(0).broker_key("group.streams.num.warmup.replicas").unlisted();
    /// Assignor of a streams group.
    "streams.assignor.name": string("sticky")
        .one_of(&["sticky"]).broker_key("group.streams.assignors");
    /// Client tags that members of a streams group should set; a member that lacks one gets the
    /// status MISSING_CLIENT_TAGS. The assignor ignores tags, as in Kafka 4.4.
    "streams.rack.aware.assignment.tags": list("")
        .distinct().broker_key("group.streams.rack.aware.assignment.tags");
    /// Interval, in milliseconds, at which members of a streams group report their task offsets.
    "streams.task.offset.interval.ms": int(60_000)
        .min(1).broker_key("group.streams.task.offset.interval.ms").internal();
    /// Maximum lag, in records, at which a task is considered caught up.
    "streams.acceptable.recovery.lag": long(10_000)
        .min(0).broker_key("group.streams.acceptable.recovery.lag").internal();
    /// Whether the assignor of a consumer group runs on a background thread.
    "consumer.assignor.offload.enable": boolean(true).internal().unused(INLINE);
    /// Whether the assignor of a share group runs on a background thread.
    "share.assignor.offload.enable": boolean(true).internal().unused(INLINE);
    /// Whether the assignor of a streams group runs on a background thread.
    "streams.assignor.offload.enable": boolean(true).internal().unused(INLINE);
}
