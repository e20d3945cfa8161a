//! Share coordinators (KIP-932), which keep the state of share groups.

use super::row::keys;

keys! {
    /// Share coordinators (KIP-932).
    pub struct ShareCoordinatorConfig;

    /// Number of partitions of `__share_group_state`.
    "share.coordinator.state.topic.num.partitions": int(50).min(1).broker() => partitions: i32;
    /// Replication factor of `__share_group_state`. Unset, it is the number of
    /// brokers, up to three, and rises as brokers join. If set, the topic needs that many brokers.
    "share.coordinator.state.topic.replication.factor": short(3).min(1).broker()
        => replication_factor: i16;
    /// `min.insync.replicas` of `__share_group_state`. Unset, it is 1 below three replicas.
    "share.coordinator.state.topic.min.isr": short(2).min(1).broker() => min_insync_replicas: i16;
    /// Segment size of `__share_group_state` in bytes.
    "share.coordinator.state.topic.segment.bytes": int(104_857_600).min(1).broker()
        => segment_bytes: i32;
    /// Compression codec of `__share_group_state`, by number: 0 none, 1 gzip, 2 snappy, 3 lz4, 4
    /// zstd.
    "share.coordinator.state.topic.compression.codec": int(0).range(0, 4).broker() => codec: i32;
    /// Number of update records between snapshots of a share partition's state.
    "share.coordinator.snapshot.update.records.per.snapshot": int(500).range(0, 500).broker()
        => updates_per_snapshot: i32;
    /// Bytes read at a time while share state is loaded.
    "share.coordinator.load.buffer.size": int(5_242_880).min(1).broker()
        => load_buffer_bytes: usize;
    /// Timeout, in milliseconds, for replicating a write of share state.
    "share.coordinator.write.timeout.ms": int(5000).min(1).broker() => write_timeout_ms: i32;
    /// Interval, in milliseconds, between checks for share state to prune.
    "share.coordinator.state.topic.prune.interval.ms": int(300_000).min(1).broker().internal()
        => prune_interval_ms: i32;
    /// Time, in milliseconds, after which an idle share partition gets a new snapshot.
    "share.coordinator.cold.partition.snapshot.interval.ms": int(300_000).min(1).broker().internal()
        => cold_snapshot_interval_ms: i32;
}
