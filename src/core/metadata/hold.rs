//! The deletion hold: one cluster-wide switch that stops all automatic deletion.
//!
//! Recovered metadata may be older than the data, so its retention, cleanup policies and expiry
//! times are not decisions that the operator still stands by. `vltava recover run` therefore sets
//! the hold, and `vltava recover confirm` lifts it. Operators can also set it in an emergency.
//!
//! Each kind of deletion checks `Image::holds_deletion` in one place:
//!
//! | held | place |
//! |---|---|
//! | retention, in both tiers | `LogConfig::held` |
//! | compaction | `replica/cleaner_driver` |
//! | deletion of objects in the bucket | `replica/tiered` |
//! | expiry of restore points | `backup/writer_driver` |
//! | expiry of deleted topics | `controller/topics` |
//! | expiry of committed offsets | `coordinator/group/offsets/expiry` |
//! | the balancer's `auto` mode | `controller/balance` |
//!
//! Explicit requests (DeleteTopics, DeleteRecords, a purge) still work. So does the local retention
//! of a tiered topic: it removes only what the bucket has, and such disks are sized for it.
//!
//! It is a config and not a metadata record, so that it needs no new format and Kafka's tools can
//! set it. Raising each topic's retention instead would lose the values that the operator has to
//! review.

use super::{ConfigResource, Image, Record, management::DeletedTopic};

/// The cluster-wide dynamic config.
pub const KEY: &str = "vltava.deletion.hold";
/// What the hold means, for the log, health checks and tools.
pub const NOTICE: &str = "automatic deletion is on hold (vltava.deletion.hold): retention, \
    compaction, bucket cleanup, the expiry of deleted topics and of committed offsets, and the \
    automatic balancer are paused, so disks fill up";
/// How to end it.
pub const FIX: &str = "check the retention and cleanup configs, then run `vltava recover confirm`";

/// Whether this value of [`KEY`] turns the hold on.
#[must_use]
pub fn is_on(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The record that turns the hold on.
#[must_use]
pub fn record() -> Record {
    let resource = ConfigResource::all_brokers();
    Record::Config { resource, key: KEY.to_owned(), value: Some("true".to_owned()) }
}

impl Image {
    /// Whether a nearly full disk may purge `topic` before it expires, unless the hold is on.
    #[must_use]
    pub fn may_purge_early(&self, topic: &DeletedTopic) -> bool {
        let key = "vltava.topic.undelete.purge.early";
        let value = self.configs().value(&ConfigResource::all_brokers(), key);
        if value.is_some() { is_on(value) } else { topic.is_default }
    }

    /// Whether that applies to any deleted topic.
    #[must_use]
    pub fn purges_early(&self) -> bool {
        self.management().deleted().values().any(|kept| self.may_purge_early(&kept.topic))
    }

    /// Whether automatic deletion is on hold.
    #[must_use]
    pub fn holds_deletion(&self) -> bool {
        is_on(self.configs().value(&ConfigResource::all_brokers(), KEY))
    }
}
