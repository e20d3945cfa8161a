//! A restore as a state machine. Its state is the `Restore` record in the metadata, whose stages the
//! controller orders (`controller/topics/restore`). So it has no memory of its own: any broker can
//! derive the next step from its image, and a step that is repeated changes nothing.
//!
//! Topics are created with a *load* for each partition, which keeps it closed. Group offsets are
//! committed before any load begins, so no consumer meets records without them. Clients cannot write to a
//! topic until its last load has ended, so an abort removes nothing that was acknowledged.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    names,
    point::{self, Point},
};
use crate::{
    base::Offset,
    metadata::{
        Image,
        backup::{Backups, Load, Restore, Stage},
        tiers::{Head, Key, is_tiered},
    },
    pb::{
        backup::{Commit, Group, Partition, PartitionLoad, Selection},
        tier::{PartitionHead, Restored, Topic},
    },
    record::batch::{batches, set_producer_id},
};

/// The producer ids of a copied topic get this bit. No cluster issues such ids, so no live producer
/// is taken for one of them.
pub const COPIED_PRODUCER_BIT: i64 = 1 << 62;

/// What is to be done next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Make the bucket this cluster's.
    Claim,
    /// Create the ACLs, users and topics, and commit the group offsets.
    Create,
    /// Leaders fill their logs.
    Wait,
    Finish,
}

pub(super) fn next_step(image: &Image, restore: &Restore) -> Step {
    match restore.stage() {
        Stage::Claiming => Step::Claim,
        Stage::Creating => Step::Create,
        Stage::Loading if loading(image, restore.id).next().is_none() => Step::Finish,
        Stage::Loading | Stage::Done | Stage::Aborted => Step::Wait,
    }
}

/// The existing partitions that the restore `id` has yet to fill.
pub(super) fn loading(image: &Image, id: u64) -> impl Iterator<Item = Key> {
    let loads = Backups::of(image.tiers()).loads().iter();
    let own = loads.filter(move |(_, load)| load.restore == id).map(|(key, _)| *key);
    own.filter(|key| image.topics().by_id(key.0).is_some())
}

/// Whether leaders may carry out `load`: its restore has committed the group offsets.
pub(super) fn is_released(backups: &Backups, load: &Load) -> bool {
    backups.restore().is_none_or(|r| r.id != load.restore || r.stage() == Stage::Loading)
}

/// Whether the topic of `selection` is a copy with an id of its own, which shares no object with
/// the original.
pub(super) fn is_copy(selection: &Selection) -> bool {
    selection.topic.as_ref().is_some_and(|topic| topic.id != selection.source_id)
}

/// The batches of `chunk` as a copy has them.
pub(super) fn with_copied_producers(chunk: &[u8]) -> Bytes {
    let mut copy = Vec::with_capacity(chunk.len());
    for (header, batch) in batches(chunk).map_while(Result::ok) {
        let at = copy.len();
        copy.extend_from_slice(batch);
        if header.has_producer_id() {
            set_producer_id(&mut copy[at..], header.producer_id | COPIED_PRODUCER_BIT);
        }
    }
    copy.into()
}

/// Whether the partition that is restored from `entry` takes over its tiered segments.
#[must_use]
pub const fn keeps_segments(entry: &Partition, is_copy: bool) -> bool {
    entry.head.is_some() && !is_copy
}

/// The bytes that a restore copies of `entry`.
#[must_use]
pub fn copied_bytes(entry: &Partition, is_copy: bool) -> u64 {
    let tiered = entry.head.as_ref().filter(|_| is_copy).map_or(0, |head| head.summary().bytes);
    point::chain_bytes(entry).saturating_add(tiered)
}

/// Whether those go straight to tiered storage, given whether the restored topic `uploads`. A
/// partition that keeps its segments gets only the tail that was on its old disks too.
#[must_use]
pub const fn bypasses_disks(entry: &Partition, is_copy: bool, uploads: bool) -> bool {
    uploads && !keeps_segments(entry, is_copy)
}

/// The head with which a restored partition of a tiered topic begins. `sequence` is the highest in
/// the name of any of its lists.
fn head_of(selection: &Selection, topic: &Topic, entry: &Partition, sequence: u64) -> Head {
    let own = entry.head.clone().filter(|_| !is_copy(selection));
    let head = own.unwrap_or_else(|| Head::empty(&topic.name, entry.start, 0));
    let tip = entry.chain.as_ref().and_then(|chain| chain.tip).map_or(0, |tip| tip.epoch);
    let restored = (!is_copy(selection)).then(|| Restored {
        end: point::end(entry),
        last_epoch: tip.max(head.end_epoch),
        // The controller adds a gap to the topic's epoch.
        first_epoch: topic.leader_epoch.saturating_add(1),
    });
    Head { sequence: head.sequence.max(sequence) + 1, restored, gone_ms: 0, ..head }
}

/// Whether the partitions of `topic` need heads.
pub(super) fn is_topic_tiered(topic: &Topic) -> bool {
    is_tiered(
        &topic.name,
        &topic.configs.iter().map(|c| (c.key.clone(), c.value.clone())).collect(),
    )
}

/// The topic of `selection` with its heads, and its loads. `sequences` has the highest sequence of
/// each tiered partition's lists.
pub(super) fn creation(
    restore: &Restore,
    selection: &Selection,
    point: &Point,
    sequences: &BTreeMap<i32, u64>,
) -> (Topic, Vec<PartitionLoad>) {
    let mut topic = selection.topic.clone().unwrap_or_default();
    let entries = point.partitions_of(names::uuid(&selection.source_id));
    let id = names::uuid(&topic.id);

    let mut heads = Vec::new();
    let mut loads = Vec::new();
    for entry in entries.iter().filter(|entry| (0..topic.partitions).contains(&entry.index)) {
        if is_topic_tiered(&topic) || keeps_segments(entry, is_copy(selection)) {
            let sequence = sequences.get(&entry.index).copied().unwrap_or(0);
            let head = head_of(selection, &topic, entry, sequence);
            heads.push(PartitionHead::of((id, entry.index), Some(head)));
        }
        let load = Load {
            restore: restore.id,
            source: selection.source,
            source_id: selection.source_id.clone(),
            end: point::end(entry),
        };
        let topic_id = topic.id.clone();
        loads.push(PartitionLoad { topic_id, partition: entry.index, load: Some(load) });
    }
    topic.heads = heads;
    (topic, loads)
}

/// The group offsets that `point` has for the topics that `is_wanted` accepts, lowered to the ends
/// of their partitions, and how many were lowered. They are added to `groups`.
pub fn add_offsets(
    groups: &mut BTreeMap<(bool, String), Vec<Commit>>,
    point: &Point,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> usize {
    let counts: BTreeMap<_, _> = point.topics().iter().map(|t| (&t.id, t.partitions)).collect();
    let mut lowered = 0;
    for Group { name, is_share, commits, .. } in &point.body.groups {
        for commit in commits.iter().filter(|commit| is_wanted(&commit.topic_id)) {
            if counts.get(&commit.topic_id).is_none_or(|n| !(0..*n).contains(&commit.partition)) {
                continue;
            }
            let key = names::key(&commit.topic_id, commit.partition);
            let end: Offset = point.partition(key).map_or(0, point::end);
            lowered += usize::from(commit.offset > end);
            let commit = Commit { offset: commit.offset.min(end), ..commit.clone() };
            groups.entry((*is_share, name.clone())).or_default().push(commit);
        }
    }
    lowered
}
