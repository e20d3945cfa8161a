//! Share groups (KIP-932): membership, then delivery.

use super::row::{
    Constraint::{AtLeast, Below, Bounds},
    keys,
};

keys! {
    /// Membership of share groups (KIP-932). For record delivery, see `ShareGroupSettings`.
    pub struct ShareConfig;

    /// Session timeout, in milliseconds, of share groups.
    "group.share.session.timeout.ms": int(45_000).min(1).beside(&[Bounds]).broker()
        => session_timeout_ms: i32;
    /// Minimum session timeout, in milliseconds, of share groups.
    "group.share.min.session.timeout.ms": int(45_000).min(1).broker()
        => min_session_timeout_ms: i32;
    /// Maximum session timeout, in milliseconds, of share groups.
    "group.share.max.session.timeout.ms": int(60_000).min(1).broker()
        => max_session_timeout_ms: i32;
    /// Heartbeat interval, in milliseconds, of share groups.
    "group.share.heartbeat.interval.ms": int(5000)
        .min(1).beside(&[Bounds, Below("group.share.session.timeout.ms")]).broker()
        => heartbeat_interval_ms: i32;
    /// Minimum heartbeat interval, in milliseconds, of share groups.
    "group.share.min.heartbeat.interval.ms": int(5000).min(1).broker()
        => min_heartbeat_interval_ms: i32;
    /// Maximum heartbeat interval, in milliseconds, of share groups.
    "group.share.max.heartbeat.interval.ms": int(15_000).min(1).broker()
        => max_heartbeat_interval_ms: i32;
    /// Maximum number of members in a share group.
    "group.share.max.size": int(200).range(1, 1000).broker() => max_size: usize;
    /// Assignor for share groups; exactly one.
    "group.share.assignors": list("simple").each_of(&["simple"]).broker() => assignors: Vec<String>;
    /// Minimum time, in milliseconds, between two target assignments of a share group.
    "group.share.assignment.interval.ms": int(1000).min(0).beside(&[Bounds]).cluster_wide().broker()
        => assignment_interval_ms: i32;
    /// Minimum value a share group may set for its assignment interval in milliseconds.
    "group.share.min.assignment.interval.ms": int(0).min(0).broker()
        => min_assignment_interval_ms: i32;
    /// Maximum value a share group may set for its assignment interval in milliseconds.
    "group.share.max.assignment.interval.ms": int(15_000).min(0).broker()
        => max_assignment_interval_ms: i32;
    /// Duration, in milliseconds, of a record's acquisition lock.
    "group.share.record.lock.duration.ms": int(30_000)
        .range(1000, 3_600_000).beside(&[Bounds]).broker();
    /// Minimum record lock duration, in milliseconds, that a group may set.
    "group.share.min.record.lock.duration.ms": int(15_000).range(1000, 30_000).broker();
    /// Maximum record lock duration, in milliseconds, that a group may set.
    "group.share.max.record.lock.duration.ms": int(60_000).range(30_000, 3_600_000).broker();
    /// Maximum number of delivery attempts for a record in a share group.
    "group.share.delivery.count.limit": int(5).range(2, 10).beside(&[Bounds]).broker();
    /// Minimum delivery count limit that a group may set.
    "group.share.min.delivery.count.limit": int(2).range(2, 5).broker();
    /// Maximum delivery count limit that a group may set.
    "group.share.max.delivery.count.limit": int(10).range(5, 25).broker();
    /// Maximum number of in-flight records per share partition.
    "group.share.partition.max.record.locks": int(2000)
        .range(100, 10_000).beside(&[Bounds]).broker();
    /// Minimum in-flight record limit that a group may set.
    "group.share.min.partition.max.record.locks": int(100).range(100, 2000).broker();
    /// Maximum in-flight record limit that a group may set.
    "group.share.max.partition.max.record.locks": int(4000).range(2000, 10_000).broker();
    /// Whether the dead-letter queue topics of share groups are created on first use.
    "errors.deadletterqueue.auto.create.topics.enable": boolean(false).cluster_wide().broker();
    /// Required prefix of dead-letter queue topic names.
    "errors.deadletterqueue.topic.name.prefix": string("dlq.").cluster_wide().broker();
    /// Maximum number of share sessions per broker.
    "group.share.max.share.sessions": int(2000)
        .min(1).beside(&[AtLeast("group.share.max.size")]).broker() => max_sessions: usize;
}
