//! The broker keys that transactions live by, as one value. Synchronous.

use crate::{
    config::keys::{network::NetConfig, transactions::TransactionConfig},
    net::Credentials,
};

/// Times in milliseconds, sizes in bytes. The names are those of the broker keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnSettings {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: time between two looks for
    /// transactions that are open for too long.
    pub abort_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: time between two looks for ids
    /// that have expired.
    pub expire_interval_ms: i64,
    /// `transaction.state.log.load.buffer.size`: bytes requested per read while a shard loads.
    pub load_buffer_bytes: usize,
    /// `transaction.state.log.num.partitions`, until the topic exists and has its own count.
    pub partitions: i32,
    /// `request.timeout.ms`: how long a leader may take to write markers.
    pub request_timeout_ms: i64,
    /// How this broker comes in at the leaders.
    pub credentials: Credentials,
    /// When this node's directories were taken over from Apache Kafka, if they were.
    pub takeover_ms: Option<i64>,
}

impl TxnSettings {
    /// What the broker's keys say.
    #[must_use]
    pub fn new(keys: &TransactionConfig, net: &NetConfig) -> Self {
        Self {
            max_timeout_ms: keys.max_timeout_ms,
            id_expiration_ms: i64::from(keys.id_expiration_ms),
            abort_interval_ms: i64::from(keys.abort_interval_ms),
            expire_interval_ms: i64::from(keys.expire_interval_ms),
            load_buffer_bytes: keys.load_buffer_bytes,
            partitions: keys.partitions,
            request_timeout_ms: i64::from(net.request_timeout_ms),
            credentials: Credentials::default(),
            takeover_ms: None,
        }
    }
}

/// Kafka's defaults.
impl Default for TxnSettings {
    fn default() -> Self {
        Self::new(&TransactionConfig::default(), &NetConfig::default())
    }
}
