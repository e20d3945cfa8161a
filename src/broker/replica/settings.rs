//! What one topic's configuration means for its replicas, resolved once and shared by them.

use std::{sync::Arc, time::Duration};

use super::quota::ThrottledReplicas;
use crate::{log::LogConfig, record::Rules};

/// Who writes to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writers {
    /// Clients, as to most topics.
    Clients,
    /// Its leaders copy what they read of another cluster.
    Source,
    /// It is to become a topic as others are: transactions that only the other cluster could have ended
    /// are aborted first.
    Nobody,
}

/// The settings of a topic's partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSettings {
    /// What a produced batch must be like.
    pub rules: Rules,
    /// Segments, retention, flushing.
    pub log: Arc<LogConfig>,
    /// `min.insync.replicas`; `None` follows the replication factor.
    pub min_insync_replicas: Option<usize>,
    /// `replica.lag.time.max.ms`: a follower that has not had all for so long leaves the ISR.
    pub lag_max: Duration,
    /// Whether consumers read from followers, too (`replica.selector.class`): followers then hear
    /// of a higher watermark at once.
    pub followers_serve: bool,
    /// Who writes to the topic.
    pub writers: Writers,
    /// `unclean.leader.election.enable`: followers give up committed records that the leader lacks.
    pub unclean_leader_election: bool,
    /// Which of its replicas here are throttled.
    pub throttled: ThrottledReplicas,
}

impl PartitionSettings {
    /// Whether an acknowledgement waits for `fdatasync` (`flush.messages=1`).
    #[must_use]
    pub fn durable(&self) -> bool {
        self.log.flush_messages == 1
    }
}
