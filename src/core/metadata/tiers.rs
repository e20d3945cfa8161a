//! The heads of tiered partitions. A head outlives its topic until the objects are deleted.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::{
    Record, RecordError,
    backup::{BackupRecord, Backups},
    configs::Properties,
    features::{RECORDS_VERSION, RECORDS_VERSION_TIERS},
    record_codec::Check,
};
pub use crate::pb::tier::{Head, Summary, head::State};
use crate::{
    base::{Offset, PartitionId, Uuid},
    pb::{metadata::record::Kind, tier::PartitionHead},
};

/// A topic id and a partition.
pub type Key = (Uuid, PartitionId);

/// The topic config that turns tiering on.
pub const ENABLE: &str = "remote.storage.enable";

/// The owner tokens of clusters that were taken over from Apache Kafka begin with it.
pub const TAKEN_OVER_OWNER: &str = "kafka-";

/// Whether a topic with this name and these configs is tiered.
#[must_use]
pub fn is_tiered(topic: &str, configs: &Properties) -> bool {
    let is_on = configs.get(ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    is_on && !crate::config::tier::is_never_tiered(topic)
}

/// Whether `name` can be one part of an object's name.
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-._".contains(&b);
    !["", ".", ".."].contains(&name) && name.bytes().all(is_plain)
}

impl Summary {
    /// No segments, at `end`.
    #[must_use]
    pub const fn empty(end: Offset) -> Self {
        Self { end, bytes: 0, segments: 0, max_timestamp: -1, newest_ms: -1 }
    }

    /// This run and the `next` one.
    #[must_use]
    pub fn then(self, next: Self) -> Self {
        Self {
            end: next.end,
            bytes: self.bytes.saturating_add(next.bytes),
            segments: self.segments.saturating_add(next.segments),
            max_timestamp: self.max_timestamp.max(next.max_timestamp),
            newest_ms: self.newest_ms.max(next.newest_ms),
        }
    }
}

impl Head {
    /// A head without segments, of a log that starts at `start`.
    #[must_use]
    pub fn empty(folder: &str, start: Offset, sequence: u64) -> Self {
        Self {
            sequence,
            folder: folder.to_owned(),
            start,
            start_epoch: -1,
            listed_start: start,
            end_epoch: -1,
            all: Some(Summary::empty(start)),
            ..Self::default()
        }
    }

    /// All its segments.
    #[must_use]
    pub fn summary(&self) -> Summary {
        self.all.unwrap_or_else(|| Summary::empty(self.start))
    }

    /// The offset after the last remote record.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.summary().end
    }

    /// Whether any record is remote.
    #[must_use]
    pub fn has_segments(&self) -> bool {
        !self.root.is_empty()
    }

    /// Segments that end at or below this offset, and are not listed, may be deleted.
    #[must_use]
    pub fn released(&self) -> Offset {
        self.released_below.unwrap_or(self.start)
    }

    /// Whether it starts where a local log did, and the bucket may have earlier records.
    #[must_use]
    pub fn is_unexplored(&self) -> bool {
        !self.has_segments() && self.released() < self.start
    }

    /// What is released if its list is replaced.
    #[must_use]
    pub fn listed_end(&self) -> Offset {
        if self.has_segments() { self.end() } else { 0 }
    }

    /// The offsets and lists of `next`, as the successor of this head. A decision has deleted what
    /// lies below `decided` and is not listed. A start that moves without one releases nothing.
    #[must_use]
    pub fn followed_by(&self, next: Self, decided: Offset) -> Self {
        let released = self.released().max(decided);
        Self {
            released_below: (released != next.start).then_some(released),
            is_discarded: self.is_discarded,
            is_backup: self.is_backup,
            is_paused: self.is_paused,
            is_restoring: self.is_restoring,
            skips_defects: self.skips_defects,
            restored: self.restored,
            ..next
        }
    }

    /// The same head with the next sequence. Its commit makes every other one in flight fail.
    #[must_use]
    pub fn again(&self) -> Self {
        Self { sequence: self.sequence + 1, ..self.clone() }
    }

    /// Whether it is known to describe the bucket.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.state() == State::Settled
    }

    /// Whether its offsets are in order, and its names cannot leave the partition's prefixes.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (0..=self.end()).contains(&self.start)
            && self.end() <= Offset::MAX / 2
            && (1..u64::MAX / 2).contains(&self.sequence)
            && State::try_from(self.state).is_ok()
            && is_plain_name(&self.folder)
            && (self.root.is_empty() || is_plain_name(&self.root))
    }
}

/// A change of [`Tiers`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierRecord {
    /// A partition's head is new, changed or gone.
    Head(Key, Option<Arc<Head>>),
    /// The token by which the bucket knows this cluster. A cluster id would not do: an empty
    /// cluster that is formatted with the old id would take the objects for its garbage.
    Owner(Arc<str>),
    /// Restore points.
    Backup(BackupRecord),
}

impl TierRecord {
    pub(super) fn to_pb(&self) -> Kind {
        match self {
            Self::Head(key, head) => {
                Kind::TierHead(PartitionHead::of(*key, head.as_deref().cloned()))
            }
            Self::Owner(token) => Kind::TierOwner(token.to_string()),
            Self::Backup(record) => record.to_pb(),
        }
    }

    /// # Errors
    /// A field breaks its rule.
    pub fn from_pb(r: PartitionHead) -> Result<Self, RecordError> {
        let c = Check("TierHead");
        if r.head.as_ref().is_some_and(|head| !head.is_valid()) {
            return Err(c.wrong("head", "has an invalid offset, state or name"));
        }
        let key = (c.uuid("topic_id", &r.topic_id)?, c.partition(r.partition)?);
        Ok(Self::Head(key, r.head.map(Arc::new)))
    }
}

impl PartitionHead {
    /// The head of `key`.
    #[must_use]
    pub fn of((topic, partition): Key, head: Option<Head>) -> Self {
        Self { topic_id: Bytes::copy_from_slice(&topic.0), partition, head }
    }
}

impl From<TierRecord> for Record {
    fn from(record: TierRecord) -> Self {
        Self::Tier(record)
    }
}

/// Records that give every tiered partition of `image` a head in the unsettled `state`, so that its
/// next leader looks into the bucket.
#[must_use]
pub fn unsettled(image: &super::Image, state: State) -> Vec<Record> {
    let mut heads = image.tiers().heads().clone();
    let live = image
        .topics()
        .iter()
        .map(|t| (t.id, &t.name, image.configs().topic(&t.name), t.partitions.len()));
    let kept = image.management().deleted().values();
    let kept =
        kept.map(|k| (k.topic.id, &k.topic.name, Arc::clone(&k.topic.configs), k.partitions.len()));
    for (id, name, _, count) in
        live.chain(kept).filter(|(_, name, configs, _)| is_tiered(name, configs))
    {
        for partition in (0..).take(count) {
            heads.entry((id, partition)).or_insert_with(|| Arc::new(Head::empty(name, 0, 1)));
        }
    }
    let record = |(key, head): (Key, Arc<Head>)| {
        // No leader waits for its backup, which is compared with the log before the next upload.
        let state = if head.is_settled() && !head.is_backup { state.into() } else { head.state };
        TierRecord::Head(key, Some(Arc::new(Head { state, ..Head::clone(&head) }))).into()
    };
    let level = image.features().level(RECORDS_VERSION).max(RECORDS_VERSION_TIERS);
    let level = Record::FeatureLevel { name: RECORDS_VERSION.into(), level };
    (!heads.is_empty()).then_some(level).into_iter().chain(heads.into_iter().map(record)).collect()
}

/// See the file's header.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tiers {
    owner: Option<Arc<str>>,
    heads: OrdMap<Key, Arc<Head>>,
    pub(super) backups: Backups,
}

impl Tiers {
    /// See [`TierRecord::Owner`].
    #[must_use]
    pub const fn owner(&self) -> Option<&Arc<str>> {
        self.owner.as_ref()
    }

    /// All heads.
    #[must_use]
    pub const fn heads(&self) -> &OrdMap<Key, Arc<Head>> {
        &self.heads
    }

    /// The heads of one topic.
    pub fn of_topic(&self, topic: Uuid) -> impl Iterator<Item = (&Key, &Arc<Head>)> {
        self.heads.range((topic, PartitionId::MIN)..=(topic, PartitionId::MAX))
    }

    pub(super) fn replay(&mut self, record: &TierRecord) {
        match record {
            TierRecord::Head(key, Some(head)) => _ = self.heads.insert(*key, Arc::clone(head)),
            TierRecord::Head(key, None) => _ = self.heads.remove(key),
            TierRecord::Owner(token) => self.owner = Some(Arc::clone(token)),
            TierRecord::Backup(record) => self.backups.replay(record),
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let heads = self.heads.iter().map(|(key, h)| TierRecord::Head(*key, Some(Arc::clone(h))));
        let own = self.owner.clone().map(TierRecord::Owner).into_iter().chain(heads);
        own.map(Record::Tier).chain(self.backups.records())
    }
}
