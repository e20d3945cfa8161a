//! The broker keys that the share coordinator lives by, as one value. Synchronous.

use crate::{
    config::keys::share_coordinator::ShareCoordinatorConfig,
    record::{Codec, Compression},
};

/// Times in milliseconds, sizes in bytes. The names are those of the broker keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: i32,
    /// `share.coordinator.write.timeout.ms`: how long a write may take to be committed.
    pub write_timeout_ms: i64,
    /// `share.coordinator.state.topic.prune.interval.ms`: time between two looks for records that
    /// snapshots have replaced.
    pub prune_interval_ms: i64,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: state that has not changed for so
    /// long is snapshotted again.
    pub cold_snapshot_interval_ms: i64,
    /// `share.coordinator.load.buffer.size`: bytes requested per read while a shard loads.
    pub load_buffer_bytes: usize,
    /// `share.coordinator.state.topic.compression.codec`.
    pub compression: Compression,
    /// `share.coordinator.state.topic.num.partitions`, until the topic exists and has its own
    /// count.
    pub partitions: i32,
}

impl From<&ShareCoordinatorConfig> for ShareSettings {
    fn from(keys: &ShareCoordinatorConfig) -> Self {
        let codec = u8::try_from(keys.codec).ok().and_then(|id| Codec::from_id(id).ok());
        Self {
            updates_per_snapshot: keys.updates_per_snapshot,
            write_timeout_ms: i64::from(keys.write_timeout_ms),
            prune_interval_ms: i64::from(keys.prune_interval_ms),
            cold_snapshot_interval_ms: i64::from(keys.cold_snapshot_interval_ms),
            load_buffer_bytes: keys.load_buffer_bytes,
            compression: codec.map_or(Compression::None, Compression::of),
            partitions: keys.partitions,
        }
    }
}

/// Kafka's defaults.
impl Default for ShareSettings {
    fn default() -> Self {
        Self::from(&ShareCoordinatorConfig::default())
    }
}
