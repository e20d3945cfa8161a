//! Paths of earlier releases. Nothing in this repository uses them.

#[deprecated = "moved to `config::keys::ignored`"]
pub mod ignored {
    pub use crate::config::keys::ignored::*;
}
#[deprecated = "moved to `config::load::properties`"]
pub mod properties {
    pub use crate::config::load::properties::*;
    pub use crate::config::load::typed::BadLine as BadEscape;
}
#[deprecated = "moved to `config::keys`"]
pub mod sections {
    pub use crate::config::keys::{
        cluster::ClusterConfig, group_coordinator::GroupConfig, logging::LoggingConfig,
        logs::LogsConfig, network::NetConfig, quorum::QuorumConfig, replication::ReplicaConfig,
        share_coordinator::ShareCoordinatorConfig, share_groups::ShareConfig,
        transactions::TransactionConfig,
    };
}

impl super::TopicConfig {
    #[deprecated = "the log derives it from its own settings"]
    #[must_use]
    pub fn max_segment_ms(&self) -> i64 {
        if self.cleanup.compact && self.max_compaction_lag_ms > 0 {
            self.max_compaction_lag_ms.min(self.segment_ms)
        } else {
            self.segment_ms
        }
    }
}
