//! Streams groups (KIP-1071): Kafka Streams applications with `group.protocol=streams`.

use super::row::{
    Constraint::{AtLeast, AtMost, Below, Bounds},
    keys,
};

keys! {
    /// Streams groups (KIP-1071).
    pub struct StreamsConfig;

    /// Session timeout, in milliseconds, of streams groups.
    "group.streams.session.timeout.ms": int(45_000).min(1).beside(&[Bounds]).broker()
        => session_timeout_ms: i32;
    /// Minimum session timeout, in milliseconds, of streams groups.
    "group.streams.min.session.timeout.ms": int(45_000).min(1).broker()
        => min_session_timeout_ms: i32;
    /// Maximum session timeout, in milliseconds, of streams groups.
    "group.streams.max.session.timeout.ms": int(60_000).min(1).broker()
        => max_session_timeout_ms: i32;
    /// Heartbeat interval, in milliseconds, of streams groups.
    "group.streams.heartbeat.interval.ms": int(5000)
        .min(1).beside(&[Bounds, Below("group.streams.session.timeout.ms")]).broker()
        => heartbeat_interval_ms: i32;
    /// Minimum heartbeat interval, in milliseconds, of streams groups.
    "group.streams.min.heartbeat.interval.ms": int(5000).min(1).broker()
        => min_heartbeat_interval_ms: i32;
    /// Maximum heartbeat interval, in milliseconds, of streams groups.
    "group.streams.max.heartbeat.interval.ms": int(15_000).min(1).broker()
        => max_heartbeat_interval_ms: i32;
    /// Maximum number of members in a streams group: each thread of an application is one.
    "group.streams.max.size": int(2_147_483_647).min(1).broker() => max_size: usize;
    /// Server-side assignors for streams groups; only `sticky` is supported.
    "group.streams.assignors": list("sticky").each_of(&["sticky"]).broker()
        => assignors: Vec<String>;
    /// Client tags that members of streams groups should set; a member that lacks one gets the
    /// status MISSING_CLIENT_TAGS. The assignor ignores tags, as in Kafka 4.4.
    "group.streams.rack.aware.assignment.tags": list("").distinct().broker()
        => rack_aware_tags: Vec<String>;
    /// How long, in milliseconds, the first rebalance of a streams group waits for more members.
    "group.streams.initial.rebalance.delay.ms": int(3000).min(0).broker()
        => initial_rebalance_delay_ms: i32;
    /// Minimum time, in milliseconds, between two target assignments of a streams group.
    "group.streams.assignment.interval.ms": int(1000)
        .min(0).beside(&[Bounds]).cluster_wide().broker() => assignment_interval_ms: i32;
    /// Minimum value a streams group may set for its assignment interval in milliseconds.
    "group.streams.min.assignment.interval.ms": int(0).min(0).broker()
        => min_assignment_interval_ms: i32;
    /// Maximum value a streams group may set for its assignment interval in milliseconds.
    "group.streams.max.assignment.interval.ms": int(15_000).min(0).broker()
        => max_assignment_interval_ms: i32;
    /// Number of standby replicas of each stateful task, kept on other instances for fast failover.
    "group.streams.num.standby.replicas": int(0)
        .min(0).beside(&[AtMost("group.streams.max.standby.replicas")]).broker()
        => num_standby_replicas: i32;
    /// Maximum number of standby replicas that a streams group may set.
    "group.streams.max.standby.replicas": int(2).min(0).broker() => max_standby_replicas: i32;
    /// Maximum number of concurrent warmup replicas: a task keeps running while its new owner
    /// restores the state. With 0, tasks move immediately and wait for their state.
    "group.streams.num.warmup.replicas": int(0)
        .min(0).beside(&[AtMost("group.streams.max.warmup.replicas")]).broker().unlisted()
        => num_warmup_replicas: i32;
    /// Maximum number of warmup replicas that a streams group may set.
    "group.streams.max.warmup.replicas": int(20).min(0).broker().unlisted()
        => max_warmup_replicas: i32;
    /// Whether applications are asked to describe their topologies (KIP-1331), for
    /// `kafka-streams-groups --describe --topology`. Any class turns it on; it is not loaded: the group's
    /// coordinator keeps descriptions in memory, as
    /// `org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin` does.
    "group.streams.topology.description.plugin.class": class().broker()
        => topology_description_plugin: Option<String>;
    /// Interval, in milliseconds, at which streams group members report their task offsets.
    "group.streams.task.offset.interval.ms": int(60_000)
        .min(1).beside(&[AtLeast("group.streams.min.task.offset.interval.ms")]).broker().internal()
        => task_offset_interval_ms: i32;
    /// Minimum task offset interval, in milliseconds, of streams groups.
    "group.streams.min.task.offset.interval.ms": int(15_000).min(1).broker().internal()
        => min_task_offset_interval_ms: i32;
    /// Maximum lag, in records, at which a task is considered caught up.
    "group.streams.acceptable.recovery.lag": long(10_000).min(0).broker().internal()
        => acceptable_recovery_lag: i64;
}
