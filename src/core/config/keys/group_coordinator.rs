//! Groups and committed offsets, as their coordinators treat them.

use super::groups::INLINE;
use super::row::{
    Constraint::{Below, Bounds},
    ONE_POOL, keys,
};

keys! {
    /// Group coordinators and committed offsets.
    pub struct GroupConfig;

    /// Minimum session timeout, in milliseconds, that a member of a classic group may request.
    "group.min.session.timeout.ms": int(6000).broker() => min_session_timeout_ms: i32;
    /// Maximum session timeout, in milliseconds, that a member of a classic group may request.
    "group.max.session.timeout.ms": int(1_800_000).broker() => max_session_timeout_ms: i32;
    /// How long, in milliseconds, the first rebalance of an empty group waits for more members.
    "group.initial.rebalance.delay.ms": int(3000).broker() => initial_rebalance_delay_ms: i32;
    /// Maximum number of members in a classic group.
    "group.max.size": int(2_147_483_647).min(1).broker() => max_size: usize;
    /// Enabled group protocols; `classic` is always enabled.
    "group.coordinator.rebalance.protocols": list("classic,consumer,streams")
        .each_of(&["consumer", "classic", "share", "streams"]).broker()
        => rebalance_protocols: Vec<String>;
    /// Threads that run group coordinators.
    "group.coordinator.threads": int(4).min(1).broker().unused(ONE_POOL);
    /// Threads for the coordinators' background work.
    "group.coordinator.background.threads": int(2).min(1).broker().unused(ONE_POOL);
    /// How long, in milliseconds, a coordinator batches writes; -1 adapts to the load.
    "group.coordinator.append.linger.ms": int(-1).min(-1).broker()
        .unused("records that arrive during a write are batched into the next one");
    /// Maximum write buffer size in bytes that a coordinator keeps for the next write.
    "group.coordinator.cached.buffer.max.bytes": int(1_048_588)
        .min(524_288).cluster_wide().broker()
        .unused("no buffers are kept between writes");
    /// Session timeout, in milliseconds, of consumer groups.
    "group.consumer.session.timeout.ms": int(45_000).min(1).beside(&[Bounds]).broker()
        => consumer_session_timeout_ms: i32;
    /// Minimum session timeout, in milliseconds, of consumer groups.
    "group.consumer.min.session.timeout.ms": int(45_000).min(1).broker()
        => consumer_min_session_timeout_ms: i32;
    /// Maximum session timeout, in milliseconds, of consumer groups.
    "group.consumer.max.session.timeout.ms": int(60_000).min(1).broker()
        => consumer_max_session_timeout_ms: i32;
    /// Heartbeat interval, in milliseconds, of consumer groups.
    "group.consumer.heartbeat.interval.ms": int(5000)
        .min(1).beside(&[Bounds, Below("group.consumer.session.timeout.ms")]).broker()
        => consumer_heartbeat_interval_ms: i32;
    /// Minimum heartbeat interval, in milliseconds, of consumer groups.
    "group.consumer.min.heartbeat.interval.ms": int(5000).min(1).broker()
        => consumer_min_heartbeat_interval_ms: i32;
    /// Maximum heartbeat interval, in milliseconds, of consumer groups.
    "group.consumer.max.heartbeat.interval.ms": int(15_000).min(1).broker()
        => consumer_max_heartbeat_interval_ms: i32;
    /// Maximum number of members in a consumer group.
    "group.consumer.max.size": int(2_147_483_647).min(1).broker() => consumer_max_size: usize;
    /// Server-side assignors for consumer groups; the first is the default. `uniform` and `range`
    /// are supported; Kafka also loads Java classes.
    "group.consumer.assignors": list("uniform,range").broker() => consumer_assignors: Vec<String>;
    /// Allowed directions of online migration between the classic and consumer protocols.
    "group.consumer.migration.policy": string("bidirectional")
        .one_of_any_case(&["disabled", "downgrade", "upgrade", "bidirectional"]).broker()
        => consumer_migration_policy: String;
    /// Minimum time, in milliseconds, between two target assignments of a consumer group.
    "group.consumer.assignment.interval.ms": int(1000).min(0).cluster_wide().broker()
        => consumer_assignment_interval_ms: i32;
    /// Minimum value a group may set for its assignment interval in milliseconds.
    "group.consumer.min.assignment.interval.ms": int(0).min(0).broker()
        => consumer_min_assignment_interval_ms: i32;
    /// Maximum value a group may set for its assignment interval in milliseconds.
    "group.consumer.max.assignment.interval.ms": int(15_000).min(0).broker()
        => consumer_max_assignment_interval_ms: i32;
    /// Interval, in milliseconds, between evaluations of regular-expression subscriptions.
    "group.consumer.regex.refresh.interval.ms": int(600_000).min(10_000).broker().internal()
        => consumer_regex_refresh_interval_ms: i32;
    /// Number of partitions of `__consumer_offsets`.
    "offsets.topic.num.partitions": int(50).min(1).broker() => offsets_partitions: i32;
    /// Replication factor of `__consumer_offsets`. Unset, it is the number of
    /// brokers, up to three, and rises as brokers join. If set, the topic needs that many brokers.
    "offsets.topic.replication.factor": short(3).min(1).broker() => offsets_replication_factor: i16;
    /// Segment size of `__consumer_offsets` in bytes.
    "offsets.topic.segment.bytes": int(104_857_600).min(1).broker() => offsets_segment_bytes: i32;
    /// Compression codec of the offsets topic, by number: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    /// With a codec, a group's record can exceed `message.max.bytes` before compression.
    "offsets.topic.compression.codec": int(0).range(0, 4).broker() => offsets_codec: i32;
    /// Bytes read at a time while groups are loaded.
    "offsets.load.buffer.size": int(5_242_880).min(1).broker() => offsets_load_buffer_bytes: usize;
    /// How long, in minutes, offsets of an empty group are kept. Unless this key is set, an offset
    /// stays longer, for up to 365 days, until its partition's log starts above it.
    "offsets.retention.minutes": int(10_080).min(1).broker() => offsets_retention_minutes: i32;
    /// Interval, in milliseconds, between checks for expired offsets.
    "offsets.retention.check.interval.ms": long(600_000).min(1).broker()
        => offsets_retention_check_interval_ms: i64;
    /// Timeout, in milliseconds, for a coordinator write.
    "offsets.commit.timeout.ms": int(5000).min(1).broker() => offsets_commit_timeout_ms: i32;
    /// Maximum size of a committed offset's metadata, in UTF-16 code units as in Kafka.
    "offset.metadata.max.bytes": int(4096).broker() => offset_metadata_max_bytes: i32;
    /// Whether the assignors of consumer groups run on a background thread.
    "group.consumer.assignor.offload.enable": boolean(true)
        .cluster_wide().broker().internal().unused(INLINE);
    /// Whether the assignors of share groups run on a background thread.
    "group.share.assignor.offload.enable": boolean(true)
        .cluster_wide().broker().internal().unused(INLINE);
    /// Whether the assignors of streams groups run on a background thread.
    "group.streams.assignor.offload.enable": boolean(true)
        .cluster_wide().broker().internal().unused(INLINE);
}
