//! What the metadata says about restore points: whether the cluster uses them, and how far the last
//! restore has come. The points themselves are only in the bucket.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::{
    Record, RecordError,
    record_codec::Check,
    tiers::{Key, TierRecord, Tiers},
};
pub use crate::pb::backup::{Load, Restore, State, Status, restore::Stage};
use crate::{
    base::Uuid,
    pb::{
        backup::{PartitionLoad, state},
        metadata::record::Kind,
    },
};

/// A change of [`Backups`].
#[derive(Debug, Clone, PartialEq)]
pub enum BackupRecord {
    /// The cluster uses points.
    State(State),
    /// A restore has begun, or has changed its stage.
    Restore(Arc<Restore>),
    /// A partition waits for its records, or has them.
    Load(Key, Option<Arc<Load>>),
}

// No message has a float.
impl Eq for BackupRecord {}

impl BackupRecord {
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::State(_) => "BackupState",
            Self::Restore(_) => "Restore",
            Self::Load(..) => "PartitionLoad",
        }
    }

    pub(super) fn to_pb(&self) -> Kind {
        match self {
            Self::State(state) => Kind::BackupState(*state),
            Self::Restore(restore) => Kind::Restore(Restore::clone(restore)),
            Self::Load((topic, partition), load) => Kind::PartitionLoad(PartitionLoad {
                topic_id: Bytes::copy_from_slice(&topic.0),
                partition: *partition,
                load: load.as_deref().cloned(),
            }),
        }
    }

    /// # Errors
    /// A field breaks its rule.
    pub fn of_load(record: PartitionLoad) -> Result<Self, RecordError> {
        let check = Check("PartitionLoad");
        let topic = check.uuid("topic_id", &record.topic_id)?;
        let partition = check.partition(record.partition)?;
        Ok(Self::Load((topic, partition), record.load.map(Arc::new)))
    }
}

impl From<BackupRecord> for Record {
    fn from(record: BackupRecord) -> Self {
        Self::Tier(TierRecord::Backup(record))
    }
}

/// The state in which a cluster begins to write points. An old backup is used until they cover it.
#[must_use]
pub fn first_state(tiers: &Tiers) -> State {
    let has_old_backup = tiers.heads().values().any(|head| head.is_backup);
    let stage = if has_old_backup { state::Stage::Starting } else { state::Stage::Active };
    State { stage: stage.into(), timeline: 0 }
}

/// See the file's header.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Backups {
    state: Option<State>,
    restore: Option<Arc<Restore>>,
    /// A load outlives its restore while its topic is deleted, which keeps that from an undelete.
    loads: OrdMap<Key, Arc<Load>>,
}

// No message has a float.
impl Eq for Backups {}

impl Backups {
    /// Those of `tiers`.
    #[must_use]
    pub const fn of(tiers: &Tiers) -> &Self {
        &tiers.backups
    }

    /// `None` unless the cluster uses points.
    #[must_use]
    pub const fn state(&self) -> Option<State> {
        self.state
    }

    /// Whether points have replaced the backup of earlier versions.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.state.is_some_and(|state| state.stage() == state::Stage::Active)
    }

    /// Whether a restore is filling `topic`. Until it is whole, no point has it and no client writes to it.
    #[must_use]
    pub fn is_loading(&self, topic: Uuid) -> bool {
        !self.loads.is_empty() && self.loads.range((topic, 0)..=(topic, i32::MAX)).next().is_some()
    }

    /// The last restore, which may have ended.
    #[must_use]
    pub const fn last_restore(&self) -> Option<&Arc<Restore>> {
        self.restore.as_ref()
    }

    /// The restore that is under way.
    #[must_use]
    pub fn restore(&self) -> Option<&Arc<Restore>> {
        let has_ended = |restore: &Restore| matches!(restore.stage(), Stage::Done | Stage::Aborted);
        self.restore.as_ref().filter(|restore| !has_ended(restore))
    }

    /// Whether the cluster lacks what its bucket has, as its restore is unfinished or was aborted.
    /// It must then write no backup, and delete nothing there.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.restore.as_ref().is_some_and(|last| last.is_whole && last.stage() != Stage::Done)
    }

    /// The partitions that wait for their records.
    #[must_use]
    pub const fn loads(&self) -> &OrdMap<Key, Arc<Load>> {
        &self.loads
    }

    pub(super) fn replay(&mut self, record: &BackupRecord) {
        match record {
            BackupRecord::State(state) => self.state = Some(*state),
            BackupRecord::Restore(restore) => self.restore = Some(Arc::clone(restore)),
            BackupRecord::Load(key, Some(load)) => _ = self.loads.insert(*key, Arc::clone(load)),
            BackupRecord::Load(key, None) => _ = self.loads.remove(key),
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let state = self.state.map(BackupRecord::State);
        let restore = self.restore.clone().map(BackupRecord::Restore);
        let loads = self.loads.iter().map(|(key, l)| BackupRecord::Load(*key, Some(Arc::clone(l))));
        state.into_iter().chain(restore).chain(loads).map(Record::from)
    }
}

impl Status {
    /// That in a response of VltavaTier. An older broker has none.
    #[must_use]
    pub fn read(content: &[u8]) -> Self {
        prost::Message::decode(content).unwrap_or_default()
    }

    /// Of all brokers, that with the most to say: only the writer knows why a point has failed.
    #[must_use]
    pub fn most_informative(all: impl IntoIterator<Item = Self>) -> Self {
        let length = |lines: &[String]| lines.iter().map(String::len).sum::<usize>();
        let most = all.into_iter().max_by_key(|s| (length(&s.problems), length(&s.notes)));
        most.unwrap_or_default()
    }
}
