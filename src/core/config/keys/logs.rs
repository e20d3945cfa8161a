//! Partition logs: directories, segments, retention, flushing, compaction, compression. Most are
//! what a topic has that does not say otherwise (`topics.rs`).

use super::row::keys;

// Names of one setting in several units, the strongest first.
const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
const RETENTION: &[&str] = &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];

keys! {
    /// Log housekeeping; the settings of single logs are `TopicConfig`.
    pub struct LogsConfig;

    /// Directory of the partition logs, used when `log.dirs` is not set. `${data.dir}` is the
    /// installation's [data directory](deployment.md#data-directory).
    "log.dir": list("${data.dir}/kafka-logs").distinct().broker().paths();
    /// Directories of the partition logs, separated by commas.
    "log.dirs": list().distinct().broker().paths();
    /// Log directories that get no new replicas; `*` means all.
    "cordoned.log.dirs": list("").distinct().per_broker().broker().paths();
    /// How long, in milliseconds, a broker tries to report a failed directory before it shuts down.
    "log.dir.failure.timeout.ms": long(30_000).min(1).broker() => dir_failure_timeout_ms: i64;
    /// Size, in bytes, at which a segment is rolled.
    "log.segment.bytes": int(1_073_741_824).min(1_048_576).cluster_wide();
    /// Age, in milliseconds and at least 1, at which a segment is rolled; overrides
    /// `log.roll.hours`.
    "log.roll.ms": long().cluster_wide().synonyms(ROLL);
    /// Age, in hours, at which a segment is rolled.
    "log.roll.hours": int(168).min(1).synonyms(ROLL);
    /// Maximum random jitter, in milliseconds, subtracted from `log.roll.ms`; overrides
    /// `log.roll.jitter.hours`.
    "log.roll.jitter.ms": long().cluster_wide().synonyms(JITTER);
    /// Maximum random jitter, in hours, subtracted from `log.roll.hours`.
    "log.roll.jitter.hours": int(0).min(0).synonyms(JITTER);
    /// Retention time in milliseconds: at least 1, or -1 for no limit; overrides
    /// `log.retention.minutes` and `log.retention.hours`. See the topic config `retention.ms` for
    /// how a segment's age is measured.
    "log.retention.ms": long().cluster_wide().synonyms(RETENTION);
    /// Retention time in minutes; overrides `log.retention.hours`. Age is measured as for
    /// `log.retention.ms`.
    "log.retention.minutes": int().synonyms(RETENTION);
    /// Retention time in hours. Age is measured as for `log.retention.ms`.
    "log.retention.hours": int(168).synonyms(RETENTION);
    /// Maximum bytes retained per partition; -1 for no limit.
    "log.retention.bytes": long(-1).cluster_wide();
    /// Interval, in milliseconds, between checks for segments to delete.
    "log.retention.check.interval.ms": long(300_000).min(1).broker()
        => retention_check_interval_ms: i64;
    /// Cleanup policy for old segments: `delete`, `compact`, or both.
    "log.cleanup.policy": list("delete").each_of(&["compact", "delete"]).cluster_wide();
    /// Maximum size of an offset or time index in bytes.
    "log.index.size.max.bytes": int(10_485_760).min(4).cluster_wide();
    /// Bytes of log data between index entries.
    "log.index.interval.bytes": int(4096).min(0).cluster_wide();
    /// Number of records appended to a partition before it is flushed to disk; with 1, every
    /// acknowledgement waits for the flush.
    "log.flush.interval.messages": long(9_223_372_036_854_775_807).min(1).cluster_wide();
    /// Time, in milliseconds, after which records are flushed to disk;
    /// `log.flush.scheduler.interval.ms` when not set.
    "log.flush.interval.ms": long().cluster_wide().synonyms(FLUSH);
    /// Interval, in milliseconds, between checks for logs to flush to disk.
    "log.flush.scheduler.interval.ms": long(9_223_372_036_854_775_807).broker();
    /// Interval, in milliseconds, between writes of the recovery points.
    "log.flush.offset.checkpoint.interval.ms": int(60_000).min(0).broker()
        => flush_offset_checkpoint_interval_ms: i32;
    /// Interval, in milliseconds, between writes of the log start offsets.
    "log.flush.start.offset.checkpoint.interval.ms": int(60_000).min(0).broker()
        => flush_start_offset_checkpoint_interval_ms: i32;
    /// Delay, in milliseconds, before the files of a removed segment are deleted.
    "log.segment.delete.delay.ms": long(60_000).min(0).cluster_wide();
    /// Whether to preallocate the full size of a new segment.
    "log.preallocate": boolean(false).cluster_wide();
    /// Delay, in milliseconds, between startup and the first log maintenance tasks.
    "log.initial.task.delay.ms": long(30_000).min(0).broker().internal()
        .unused("log maintenance tasks first run after their own interval");
    /// Threads per log directory for log recovery at startup and flushing at shutdown.
    "num.recovery.threads.per.data.dir": int(2).min(1).pool().broker();
    /// Threads that move replicas between log directories; one for each directory when not set.
    "num.replica.alter.log.dirs.threads": int().min(1).broker() => alter_dirs_threads: usize;
    /// Whether a record's timestamp is its create time or its log append time.
    "log.message.timestamp.type": string("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"]).cluster_wide();
    /// How far, in milliseconds, a record's timestamp may be behind the broker's clock.
    "log.message.timestamp.before.max.ms": long(9_223_372_036_854_775_807).min(0).cluster_wide();
    /// How far, in milliseconds, a record's timestamp may be ahead of the broker's clock.
    "log.message.timestamp.after.max.ms": long(3_600_000).min(0).cluster_wide();
    /// Maximum record batch size in bytes, as it is stored.
    "message.max.bytes": int(1_048_588).min(0).cluster_wide();
    /// Maximum decompressed size, in bytes, of a record in a compressed batch.
    "max.decompressed.message.bytes": int(2_147_483_639).min(1).cluster_wide();
    /// Compression of stored batches; `producer` keeps what the producer chose.
    "compression.type": string("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]).cluster_wide();
    /// Level for batches that the broker compresses with gzip; -1 is the codec's own default.
    "compression.gzip.level": int(-1).range_or(1, 9, -1).cluster_wide();
    /// Level for batches that the broker compresses with lz4.
    "compression.lz4.level": int(9).range(1, 17).cluster_wide();
    /// Level for batches that the broker compresses with zstd.
    "compression.zstd.level": int(3).range(-131_072, 22).cluster_wide();
    /// Whether the log cleaner compacts topics.
    "log.cleaner.enable": boolean(true).broker() => cleaner: bool;
    /// Threads that compact logs.
    "log.cleaner.threads": int(1).min(0).pool().broker() => cleaner_threads: usize;
    /// Total deduplication buffer size, in bytes, across cleaner threads; more than 1 MiB per
    /// thread.
    /// Unless set, it scales with `vltava.memory.budget.bytes`.
    "log.cleaner.dedupe.buffer.size": long(134_217_728).cluster_wide().broker()
        => cleaner_dedupe_buffer_bytes: i64;
    /// Total I/O buffer size, in bytes, across cleaner threads.
    "log.cleaner.io.buffer.size": int(524_288).min(0).cluster_wide().broker()
        => cleaner_io_buffer_bytes: usize;
    /// Maximum load factor of the deduplication buffer.
    "log.cleaner.io.buffer.load.factor": double(0.9).cluster_wide().broker()
        => cleaner_io_buffer_load_factor: f64;
    /// Maximum combined read and write rate of the log cleaner, in bytes per second.
    "log.cleaner.io.max.bytes.per.second": double(1.7976931348623157E308).cluster_wide().broker()
        => cleaner_io_max_bytes_per_second: f64;
    /// Backoff, in milliseconds, when there are no logs to compact.
    "log.cleaner.backoff.ms": long(15_000).min(0).cluster_wide().broker()
        => cleaner_backoff_ms: i64;
    /// Fraction of a log that must be uncompacted before it is compacted.
    "log.cleaner.min.cleanable.ratio": double(0.5).fraction().cluster_wide();
    /// How long, in milliseconds, tombstones of compacted topics are kept.
    "log.cleaner.delete.retention.ms": long(86_400_000).min(0).cluster_wide();
    /// Minimum time, in milliseconds, that a record stays uncompacted; at most
    /// `log.cleaner.max.compaction.lag.ms`.
    "log.cleaner.min.compaction.lag.ms": long(0).min(0).cluster_wide();
    /// How long, in milliseconds, a record may stay uncompacted.
    "log.cleaner.max.compaction.lag.ms": long(9_223_372_036_854_775_807).min(1).cluster_wide();
    /// How long, in milliseconds, records are kept locally with tiered storage; -2 uses
    /// `log.retention.ms`.
    "log.local.retention.ms": long(-2).min(-2).cluster_wide();
    /// Bytes of a partition kept locally with tiered storage; -2 uses `log.retention.bytes`.
    "log.local.retention.bytes": long(-2).min(-2).cluster_wide();
    /// Age, in milliseconds, at which a closed segment is copied to tiered storage; 0 copies it
    /// immediately.
    "log.remote.copy.lag.ms": long(0).min(-1).cluster_wide();
    /// Distance, in bytes, from the log end at which a closed segment is copied to tiered storage.
    "log.remote.copy.lag.bytes": long(-1).min(-1).cluster_wide();
    /// Idle time, in milliseconds, after which a producer ID expires on a partition.
    "producer.id.expiration.ms": int(86_400_000).min(1).cluster_wide().broker();
    /// Interval, in milliseconds, between checks for expired producer IDs.
    "producer.id.expiration.check.interval.ms": int(600_000).min(1).broker().internal()
        => producer_id_expiration_check_interval_ms: i32;
    /// Whether logs are checked for corruption in the background. Reads are verified, and corrupt
    /// replicas repaired, in any case.
    "vltava.scrub.enable": boolean(true) => scrub: bool;
    /// Time, in milliseconds, from the start of one background scrub to the next.
    "vltava.scrub.interval.ms": long(604_800_000).min(1) => scrub_interval_ms: i64;
    /// Maximum read rate of the background scrub for each log directory. It reads 4 MiB/s, or
    /// faster if it must to finish in half of `vltava.scrub.interval.ms`.
    "vltava.scrub.max.bytes.per.second": long(33_554_432).min(1024).broker()
        => scrub_max_bytes_per_second: i64;
}
