//! What a topic may set for itself. `broker_key` names the key that counts where it does not.

use super::row::keys;
use crate::config::{CompressionType, TimestampType, topic::Cleanup};

keys! {
    /// The settings of one topic.
    pub struct TopicConfig;

    /// Cleanup policy for old segments: `delete`, `compact`, or both.
    "cleanup.policy": list("delete")
        .each_of(&["compact", "delete"]).broker_key("log.cleanup.policy") => cleanup: Cleanup;
    /// Compression of stored batches; `producer` keeps what the producer chose.
    "compression.type": string("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .broker_key("compression.type") => compression: CompressionType;
    /// Level for batches that the broker compresses with gzip; -1 is the codec's own default.
    "compression.gzip.level": int(-1).range_or(1, 9, -1).broker_key("compression.gzip.level")
        => gzip_level: i32;
    /// Level for batches that the broker compresses with lz4.
    "compression.lz4.level": int(9).range(1, 17).broker_key("compression.lz4.level")
        => lz4_level: i32;
    /// Level for batches that the broker compresses with zstd.
    "compression.zstd.level": int(3).range(-131_072, 22).broker_key("compression.zstd.level")
        => zstd_level: i32;
    /// How long, in milliseconds, tombstones of a compacted topic are kept.
    "delete.retention.ms": long(86_400_000).min(0).broker_key("log.cleaner.delete.retention.ms")
        => delete_retention_ms: i64;
    /// Delay, in milliseconds, before the files of a removed segment are deleted.
    "file.delete.delay.ms": long(60_000).min(0).broker_key("log.segment.delete.delay.ms")
        => file_delete_delay_ms: i64;
    /// Number of records appended to a partition before it is flushed to disk; with 1, every
    /// acknowledgement waits for the flush.
    "flush.messages": long(9_223_372_036_854_775_807)
        .min(1).broker_key("log.flush.interval.messages") => flush_messages: i64;
    /// Time, in milliseconds, after which records are flushed to disk.
    "flush.ms": long(9_223_372_036_854_775_807).min(0).broker_key("log.flush.interval.ms")
        => flush_ms: i64;
    /// Replicas throttled on the follower side, as `partition:broker` pairs; `*` for all.
    "follower.replication.throttled.replicas": list("").throttled()
        => follower_throttled_replicas: Vec<String>;
    /// Replicas throttled on the leader side, as `partition:broker` pairs; `*` for all.
    "leader.replication.throttled.replicas": list("").throttled()
        => leader_throttled_replicas: Vec<String>;
    /// Whether share groups may name the topic as their dead-letter queue.
    "errors.deadletterqueue.group.enable": boolean(false);
    /// Bytes of log data between index entries.
    "index.interval.bytes": int(4096).min(0).broker_key("log.index.interval.bytes")
        => index_interval_bytes: i32;
    /// How long, in milliseconds, records are kept locally with tiered storage; -2 uses
    /// `retention.ms`.
    "local.retention.ms": long(-2).min(-2).broker_key("log.local.retention.ms")
        => local_retention_ms: i64;
    /// Bytes of a partition kept locally with tiered storage; -2 uses `retention.bytes`.
    "local.retention.bytes": long(-2).min(-2).broker_key("log.local.retention.bytes")
        => local_retention_bytes: i64;
    /// How long, in milliseconds, a record may stay uncompacted.
    "max.compaction.lag.ms": long(9_223_372_036_854_775_807)
        .min(1).broker_key("log.cleaner.max.compaction.lag.ms") => max_compaction_lag_ms: i64;
    /// Minimum time, in milliseconds, that a record stays uncompacted; at most
    /// `max.compaction.lag.ms`.
    "min.compaction.lag.ms": long(0).min(0).broker_key("log.cleaner.min.compaction.lag.ms")
        => min_compaction_lag_ms: i64;
    /// Maximum record batch size in bytes, as it is stored.
    "max.message.bytes": int(1_048_588).min(0).broker_key("message.max.bytes")
        => max_message_bytes: i32;
    /// Maximum decompressed size, in bytes, of a record in a compressed batch.
    "max.decompressed.message.bytes": int(2_147_483_639)
        .min(1).broker_key("max.decompressed.message.bytes")
        => max_decompressed_message_bytes: i32;
    /// Whether a record's timestamp is its create time or its log append time.
    "message.timestamp.type": string("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"]).broker_key("log.message.timestamp.type")
        => timestamp_type: TimestampType;
    /// How far, in milliseconds, a record's timestamp may be behind the broker's clock.
    "message.timestamp.before.max.ms": long(9_223_372_036_854_775_807)
        .min(0).broker_key("log.message.timestamp.before.max.ms") => timestamp_before_max_ms: i64;
    /// How far, in milliseconds, a record's timestamp may be ahead of the broker's clock.
    "message.timestamp.after.max.ms": long(3_600_000)
        .min(0).broker_key("log.message.timestamp.after.max.ms") => timestamp_after_max_ms: i64;
    /// Fraction of a log that must be uncompacted before it is compacted.
    "min.cleanable.dirty.ratio": double(0.5)
        .fraction().broker_key("log.cleaner.min.cleanable.ratio") => min_cleanable_dirty_ratio: f64;
    /// Minimum number of in-sync replicas required to acknowledge a write with acks=all.
    "min.insync.replicas": int(2).min(1).broker_key("min.insync.replicas")
        => min_insync_replicas: i32;
    /// Whether to preallocate the full size of a new segment.
    "preallocate": boolean(false).broker_key("log.preallocate") => preallocate: bool;
    /// Whether tiered storage is enabled for the topic.
    "remote.storage.enable": boolean(false) => remote_storage: bool;
    /// Age, in milliseconds, at which a closed segment is copied to tiered storage; 0 copies it
    /// immediately.
    "remote.copy.lag.ms": long(0).min(-1).broker_key("log.remote.copy.lag.ms")
        => remote_copy_lag_ms: i64;
    /// Distance, in bytes, from the log end at which a closed segment is copied to tiered storage.
    "remote.copy.lag.bytes": long(-1)
        .min(-1).broker_key("log.remote.copy.lag.bytes")
        => remote_copy_lag_bytes: i64;
    /// Whether copying to tiered storage is paused.
    "remote.log.copy.disable": boolean(false)
        => remote_copy_disabled: bool;
    /// Whether remote data is deleted when tiered storage is disabled.
    "remote.log.delete.on.disable": boolean(false);
    /// Maximum bytes retained per partition; -1 for no limit.
    "retention.bytes": long(-1).broker_key("log.retention.bytes") => retention_bytes: i64;
    /// Retention time in milliseconds; -1 for no limit. A segment's age is measured from its
    /// largest timestamp, or from its last append if that timestamp is in the future or below 10^11
    /// (as one in seconds is). Either way it stays for 24 hours after its last append, or for this
    /// time if that is shorter. Kafka uses only the timestamp.
    "retention.ms": long(604_800_000).min(-1).broker_key("log.retention.ms") => retention_ms: i64;
    /// Size, in bytes, at which a segment is rolled.
    "segment.bytes": int(1_073_741_824).min(1_048_576).broker_key("log.segment.bytes")
        => segment_bytes: i32;
    /// Maximum size of an offset or time index in bytes.
    "segment.index.bytes": int(10_485_760).min(4).broker_key("log.index.size.max.bytes")
        => segment_index_bytes: i32;
    /// Maximum random jitter, in milliseconds, subtracted from `segment.ms`.
    "segment.jitter.ms": long(0).min(0).broker_key("log.roll.jitter.ms") => segment_jitter_ms: i64;
    /// Age, in milliseconds, at which a segment is rolled.
    "segment.ms": long(604_800_000).min(1).broker_key("log.roll.ms") => segment_ms: i64;
    /// Whether a replica outside the ISR may be elected leader, at the risk of data loss.
    "unclean.leader.election.enable": boolean(false).broker_key("unclean.leader.election.enable")
        => unclean_leader_election: bool;
    /// Source of a mirror topic, set by `vltava mirror`. Mirror topics are read-only for clients.
    "vltava.mirror.origin": string();
    /// Set by `vltava mirror failover` while a partition without a leader may hold open transactions.
    "vltava.mirror.unfinished": string();
    /// Set by `vltava mirror` on a compacted mirror topic: when it last had all records of its
    /// source, or `stale` if it may have missed tombstones.
    "vltava.mirror.caught.up": string();
    /// Whether each key must have a schema id that is registered under its subject.
    "confluent.key.schema.validation": boolean(false);
    /// Whether each value must have a schema id that is registered under its subject.
    "confluent.value.schema.validation": boolean(false);
    /// How schema validation names the subject of a key.
    "confluent.key.subject.name.strategy":
        string("io.confluent.kafka.serializers.subject.TopicNameStrategy")
        .one_of(crate::config::registry::STRATEGIES);
    /// How schema validation names the subject of a value.
    "confluent.value.subject.name.strategy":
        string("io.confluent.kafka.serializers.subject.TopicNameStrategy")
        .one_of(crate::config::registry::STRATEGIES);
    /// Whether a validated key or value must also match its schema.
    "vltava.schema.validation.payload": boolean(false);
    /// Set by the schema registry on its topic, which is then only compacted and cannot be deleted.
    /// With `exclusive`, clients cannot produce to it. `off` ends this, and makes the registry
    /// read-only. Another value needs AlterConfigs on the cluster.
    "vltava.registry.protection": string().one_of(&["shared", "exclusive", "off"]);
    /// Size, in bytes, at which a segment is rolled, without a lower bound; for tests.
    "internal.segment.bytes": int().internal() => internal_segment_bytes: Option<i32>;
}
