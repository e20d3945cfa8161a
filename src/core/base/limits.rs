//! Every bound that is not a configuration key, by name.

/// Largest metadata batch, in bytes (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
pub const METADATA_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Length of the fixed header of a record batch v2, in bytes.
pub const BATCH_HEADER_BYTES: usize = 61;
/// Offset and length fields that stand before every batch, in bytes (`Records.LOG_OVERHEAD`).
pub(crate) const LOG_OVERHEAD_BYTES: usize = 12;
/// Batches a producer is remembered by, for duplicates (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub(crate) const PRODUCER_BATCHES_RETAINED: usize = 5;
/// Partitions that one CreateTopics request may add (`ReplicationControlManager`).
pub const PARTITIONS_PER_CREATE_MAX: usize = 10_000;
/// Most topics, configs, users, quotas or ACLs in one command to the controller.
pub const COMMAND_ENTRIES_MAX: usize = 100_000;
/// Largest command to the controller, and largest reply.
pub const COMMAND_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Longest topic name, in characters (`Topic.java`).
pub const TOPIC_NAME_LEN_MAX: usize = 249;
/// Producer ids in a block that the controller hands out (`ProducerIdsBlock.java`).
pub const PRODUCER_ID_BLOCK: i32 = 1000;
/// Responses that one connection may owe before it is read no further.
pub const IN_FLIGHT_PER_CONNECTION_MAX: usize = 64;
/// Descriptors that files and nodes need beside open log files, for each of the two shares below.
const fn spare_descriptors(limit: u64) -> u64 {
    let part = limit / 32;
    if part < 12 { 12 } else { part }
}

/// How many files of logs stay open, of `limit` descriptors (`ulimit -n`).
#[must_use]
pub const fn open_log_files_max(limit: u64) -> u64 {
    let part = limit / 4;
    if part < 16 { 16 } else { part }
}

/// With so many of `limit` descriptors in use no client is let in: the rest is for logs and nodes.
#[must_use]
pub const fn descriptors_for_clients(limit: u64) -> u64 {
    descriptors_for_nodes(limit).saturating_sub(spare_descriptors(limit))
}

/// With so many of `limit` descriptors in use no other node is let in: the rest is for logs.
#[must_use]
pub const fn descriptors_for_nodes(limit: u64) -> u64 {
    limit.saturating_sub(open_log_files_max(limit)).saturating_sub(spare_descriptors(limit))
}

const _: () = assert!(BATCH_HEADER_BYTES > LOG_OVERHEAD_BYTES);

/// How much longer a node may be silent before it is suspected, in a cluster of so many partitions.
/// Large metadata changes keep healthy nodes busy, and a false alarm there costs more.
#[must_use]
pub const fn suspicion_slack(partitions: usize) -> std::time::Duration {
    std::time::Duration::from_millis(partitions as u64 / 100)
}
