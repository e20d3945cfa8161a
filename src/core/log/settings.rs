//! `LogConfig`: the resolved settings of one log, as plain numbers (`LogConfig.java`).

use super::clean::plan::RATIO_WHOLE;
use crate::config::{Layers, TopicConfig};

/// The settings of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it would grow beyond this.
    pub segment_bytes: u64,
    /// `segment.ms`: a non-empty segment older than this, in milliseconds, is rolled.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the most that is taken off `segment_ms` at random.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the largest size of an index file.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: an index entry is added when more than this was appended since.
    pub index_interval_bytes: u64,
    /// `retention.ms`: -1 keeps for ever.
    pub retention_ms: i64,
    /// `retention.bytes`: -1 is without bound.
    pub retention_bytes: i64,
    /// `flush.messages`: records after which a flush is due; `i64::MAX` leaves it to the system.
    pub flush_messages: i64,
    /// `flush.ms`: milliseconds after which a flush is due; `i64::MAX` leaves it to the system.
    pub flush_ms: i64,
    /// `file.delete.delay.ms`: how long a deleted file stays as `.deleted`.
    pub file_delete_delay_ms: i64,
    /// `cleanup.policy` names `delete`.
    pub delete: bool,
    /// `cleanup.policy` names `compact`.
    pub compact: bool,
    /// `max.compaction.lag.ms`: compacted logs roll at the smaller of this and `segment_ms`, and are
    /// cleaned once a record is older.
    pub max_compaction_lag_ms: i64,
    /// `min.compaction.lag.ms`: a segment with a record younger than this is not cleaned.
    pub min_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio` in billionths: a log is cleaned when more of it is dirty.
    pub min_cleanable_ratio: u64,
    /// `delete.retention.ms`: tombstones and markers stay for this long after the first cleaning
    /// that met them.
    pub delete_retention_ms: i64,
    /// `max.message.bytes`: what a cleaner's buffer grows to.
    pub max_message_bytes: usize,
    /// `producer.id.expiration.ms`: an idle producer is forgotten after this.
    pub producer_id_expiration_ms: i64,
    /// `transaction.partition.verification.enable`: a transaction begins in this log only with the
    /// word of its coordinator.
    pub verify_transactions: bool,
    /// `preallocate`: a new segment takes its full size at once.
    pub preallocate: bool,
    /// Of a tiered topic. Then `retention_ms` and `retention_bytes` are the local ones.
    pub tier: Option<crate::config::tier::TierConfig>,
    /// `vltava.deletion.hold`: see [`LogConfig::held`].
    pub is_held: bool,
}

/// Kafka's defaults.
impl Default for LogConfig {
    fn default() -> Self {
        Self::new(&TopicConfig::default(), &Layers::default())
    }
}

impl LogConfig {
    /// The settings of the logs of `topic` on a broker with these layers.
    #[must_use]
    pub fn new(topic: &TopicConfig, layers: &Layers) -> Self {
        let size = |n: i32| u64::try_from(n).unwrap_or(0);
        let tier =
            topic.remote_storage.then(|| crate::config::tier::TierConfig::new(topic, layers));
        Self {
            segment_bytes: size(topic.max_segment_bytes()),
            segment_ms: topic.segment_ms,
            segment_jitter_ms: topic.segment_jitter_ms,
            segment_index_bytes: size(topic.segment_index_bytes),
            index_interval_bytes: size(topic.index_interval_bytes),
            retention_ms: tier.map_or(topic.retention_ms, |tier| tier.local_ms),
            retention_bytes: tier.map_or(topic.retention_bytes, |tier| tier.local_bytes),
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            file_delete_delay_ms: topic.file_delete_delay_ms,
            delete: topic.cleanup.delete || tier.is_some(),
            compact: topic.cleanup.compact && tier.is_none(),
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            min_cleanable_ratio: (topic.min_cleanable_dirty_ratio * RATIO_WHOLE as f64) as u64,
            delete_retention_ms: topic.delete_retention_ms,
            max_message_bytes: usize::try_from(topic.max_message_bytes).unwrap_or(0),
            producer_id_expiration_ms: layers.get("producer.id.expiration.ms"),
            verify_transactions: layers.get("transaction.partition.verification.enable"),
            preallocate: topic.preallocate,
            tier,
            is_held: false,
        }
    }

    /// These settings while automatic deletion is on hold: no record expires, and the log is not
    /// compacted. A tiered log still drops local segments that the bucket has.
    #[must_use]
    pub fn held(mut self) -> Self {
        match &mut self.tier {
            Some(tier) => (tier.retention_ms, tier.retention_bytes) = (-1, -1),
            None => (self.retention_ms, self.retention_bytes) = (-1, -1),
        }
        Self { is_held: true, ..self }
    }

    /// Milliseconds after which a segment with `jitter_ms` taken off is rolled.
    pub(super) fn roll_after_ms(&self, jitter_ms: i64) -> i64 {
        let ms = if self.compact {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        };
        ms.saturating_sub(jitter_ms.min(ms))
    }
}
