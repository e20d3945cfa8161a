//! The transaction markers that a topic misses while it is deleted.
//!
//! The logs of a topic that is kept for undelete take no writes, but its open transactions go on
//! and end. Without its marker such a transaction would be decided by the producer's next one after
//! the restore. So the coordinator commits the outcome here before it completes the transaction
//! (`coordinator/transaction/deleted`), and every leader of the restored topic writes it before
//! anything else (`replica/partition/kept_markers`).
//!
//! Invariants:
//! - A marker is accepted only while its topic is deleted, so it precedes the restore in the
//!   metadata log, and no leader can lack it.
//! - Per deletion and producer the first outcome stays. A producer has one transaction at a time,
//!   so only the first to end can have been open in the deleted logs.
//! - The restored partitions begin above `last_epoch`, which separates old transactions from new
//!   ones.
//!   Markers therefore need no acknowledgement, and stay until the topic is gone for good.
//!
//! Writing to the deleted logs instead would need leaders and an ISR for them. Delaying the
//! transaction until the restore would block its producer for days.

use std::sync::Arc;

use imbl::OrdMap;

use super::record_codec::{Check, RecordError};
use crate::{
    base::{LeaderEpoch, Uuid},
    pb::metadata as pb,
};

/// The end of a transaction that may have been open when a topic was deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptMarker {
    /// The topic.
    pub topic_id: Uuid,
    /// Its highest leader epoch at the deletion.
    pub last_epoch: LeaderEpoch,
    /// The transaction's producer.
    pub producer_id: i64,
    /// The epoch of the marker.
    pub producer_epoch: i16,
    /// Otherwise it is aborted.
    pub commit: bool,
    /// The epoch of the transaction's coordinator.
    pub coordinator_epoch: i32,
    /// The `transaction.version` by which it ended.
    pub transaction_version: i16,
}

/// The name of a topic when it was deleted. Transactions know partitions only by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerName {
    /// The topic.
    pub topic_id: Uuid,
    /// Its name then.
    pub name: Arc<str>,
    /// When it was deleted, in milliseconds since the Unix epoch.
    pub deleted_ms: i64,
}

type Names = OrdMap<(Arc<str>, Uuid), i64>;

/// See the file's header.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeptMarkers {
    /// By topic, producer and `last_epoch`.
    markers: OrdMap<(Uuid, i64, LeaderEpoch), KeptMarker>,
    /// When the topics that were restored under another name had been deleted.
    pub(super) renamed: Names,
    /// The same for those that are deleted now: an index, without records of its own.
    pub(super) deleted: Names,
}

impl KeptMarkers {
    /// The markers of one topic, by producer, and then oldest first.
    pub fn of(&self, topic: Uuid) -> impl Iterator<Item = &KeptMarker> {
        let keys = (topic, i64::MIN, LeaderEpoch::MIN)..=(topic, i64::MAX, LeaderEpoch::MAX);
        self.markers.range(keys).map(|(_, marker)| marker)
    }

    /// Whether that deletion has an outcome for the producer.
    #[must_use]
    pub fn has(&self, topic: Uuid, last_epoch: LeaderEpoch, producer_id: i64) -> bool {
        self.markers.contains_key(&(topic, producer_id, last_epoch))
    }

    /// The topics that were deleted under `name` and still exist, each with the time of that.
    pub fn formerly(&self, name: &Arc<str>) -> impl Iterator<Item = (Uuid, i64)> + '_ {
        let keys = (Arc::clone(name), Uuid::ZERO)..=(Arc::clone(name), Uuid([u8::MAX; 16]));
        let all = self.deleted.range(keys.clone()).chain(self.renamed.range(keys));
        all.map(|((_, id), deleted_ms)| (*id, *deleted_ms))
    }

    pub(super) fn insert(&mut self, marker: KeptMarker) {
        let key = (marker.topic_id, marker.producer_id, marker.last_epoch);
        self.markers.entry(key).or_insert(marker);
    }

    /// The topic is gone for good. Returns whether anything was kept for it.
    pub(super) fn forget(&mut self, topic: Uuid) -> bool {
        let markers: Vec<_> =
            self.of(topic).map(|m| (topic, m.producer_id, m.last_epoch)).collect();
        let names: Vec<_> = self.renamed.keys().filter(|(_, id)| *id == topic).cloned().collect();
        markers.iter().for_each(|key| _ = self.markers.remove(key));
        names.iter().for_each(|key| _ = self.renamed.remove(key));
        !(markers.is_empty() && names.is_empty())
    }

    pub(super) fn markers(&self) -> impl Iterator<Item = KeptMarker> + '_ {
        self.markers.values().copied()
    }

    pub(super) fn former_names(&self) -> impl Iterator<Item = FormerName> + '_ {
        self.renamed.iter().map(|((name, topic_id), deleted_ms)| FormerName {
            topic_id: *topic_id,
            name: Arc::clone(name),
            deleted_ms: *deleted_ms,
        })
    }
}

impl From<KeptMarker> for pb::KeptMarker {
    fn from(m: KeptMarker) -> Self {
        Self {
            topic_id: m.topic_id.0.to_vec().into(),
            last_epoch: m.last_epoch,
            producer_id: m.producer_id,
            producer_epoch: m.producer_epoch.into(),
            commit: m.commit,
            coordinator_epoch: m.coordinator_epoch,
            transaction_version: m.transaction_version.into(),
        }
    }
}

impl TryFrom<pb::KeptMarker> for KeptMarker {
    type Error = RecordError;

    fn try_from(r: pb::KeptMarker) -> Result<Self, RecordError> {
        let c = Check("KeptMarker");
        let short = |field, n: i32| i16::try_from(n).map_err(|_| c.wrong(field, "exceeds 16 bits"));
        Ok(Self {
            topic_id: c.uuid("topic_id", &r.topic_id)?,
            last_epoch: r.last_epoch,
            producer_id: r.producer_id,
            producer_epoch: short("producer_epoch", r.producer_epoch)?,
            commit: r.commit,
            coordinator_epoch: r.coordinator_epoch,
            transaction_version: short("transaction_version", r.transaction_version)?,
        })
    }
}

impl From<&FormerName> for pb::FormerTopicName {
    fn from(n: &FormerName) -> Self {
        let topic_id = n.topic_id.0.to_vec().into();
        Self { topic_id, name: n.name.to_string(), deleted_ms: n.deleted_ms }
    }
}

impl TryFrom<pb::FormerTopicName> for FormerName {
    type Error = RecordError;

    fn try_from(r: pb::FormerTopicName) -> Result<Self, RecordError> {
        let topic_id = Check("FormerTopicName").uuid("topic_id", &r.topic_id)?;
        Ok(Self { topic_id, name: r.name.into(), deleted_ms: r.deleted_ms })
    }
}
