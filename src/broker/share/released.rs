//! Paths of earlier releases. Nothing in this repository uses them.

#[deprecated = "moved to `share::removed_partitions::RemovedPartitions`"]
pub mod leavers {
    pub use crate::share::removed_partitions::RemovedPartitions as Leavers;
}

impl super::partition::SharePartition {
    #[deprecated = "writes report their own completion"]
    #[must_use]
    pub fn is_written(&self) -> bool {
        self.writes.under_way.is_none() && self.writes.queued.is_empty()
    }
}
