//! What the objects mean that a partition's list does not name.
//!
//! "Not in my list" proves nothing: the metadata may be old, restored or a copy's. So an object is
//! deleted only if a decision names it, and every other one is kept and counted as unknown.
//!
//! | Object | Decision |
//! |---|---|
//! | A segment that ends at or below `Head::released` | Retention, DeleteRecords, compaction, or turning tiering off |
//! | A segment of this leader's failed upload | This leader's, once no later leader can need it |
//! | A list that a committed head has superseded | That head; a list has no records |
//!
//! Unknown segments beyond the end of the list are evidence too. If the local log has other records
//! there, or none, this is not the cluster that wrote them, and more uploads would mix two logs.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::{LeaderEpoch, Offset, Uuid},
    metadata::tiers::Head,
    tier::{
        adopt::Candidate,
        names,
        rebuild::History,
        rebuild_driver::{Inventory, SegmentKey},
    },
};

/// This leader's uploads that no head has named, each with its end if it may be complete.
pub(super) type Attempts = BTreeMap<Uuid, Option<Offset>>;

/// The unlisted objects of a partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sorted {
    pub(super) released: Vec<String>,
    pub(super) failed: Vec<String>,
    pub(super) unknown: Vec<String>,
}

/// What the leader knows of a partition's objects.
pub(super) struct Evidence<'a> {
    pub(super) head: &'a Head,
    pub(super) inventory: &'a Inventory,
    /// The lists and segments that are in use.
    pub(super) lists: BTreeSet<&'a str>,
    pub(super) segments: BTreeSet<SegmentKey>,
    /// Of the segments that [`Evidence::to_describe`] has requested, those with a manifest.
    pub(super) described: Vec<Candidate>,
    pub(super) needed: Option<Needed>,
}

/// What restore points may name of a partition's objects.
#[derive(Debug, Default)]
pub(super) struct Needed {
    /// The segments that end above this offset.
    pub(super) above: Offset,
    /// The lists from this sequence on, and `lists`.
    pub(super) from_sequence: u64,
    pub(super) lists: BTreeSet<String>,
}

/// Uploads that can reach beyond an offset are among the last so many that begin at or below it.
const STRADDLING_MAX: usize = 8;

fn end_of(candidate: &Candidate) -> Offset {
    candidate.described.end_offset + 1
}

impl Evidence<'_> {
    fn unlisted(&self) -> impl DoubleEndedIterator<Item = SegmentKey> {
        self.inventory.segments.keys().copied().filter(|key| !self.segments.contains(key))
    }

    /// The offset up to which segments may be deleted.
    fn deletable(&self) -> Offset {
        self.head.released().min(self.needed.as_ref().map_or(Offset::MAX, |needed| needed.above))
    }

    /// The segments whose manifests matter: not all, which would cost a request each in every round
    /// of a partition that has forked. The next upload begins at `from`.
    pub(super) fn to_describe(&self, from: Offset) -> Vec<SegmentKey> {
        let complete = || self.unlisted().filter(|key| self.inventory.is_complete(*key));
        let before =
            |offset| complete().rev().filter(move |key| key.0 <= offset).take(STRADDLING_MAX);
        let released = complete().filter(|key| key.0 < self.deletable());
        let all = released.chain(before(from)).chain(before(self.head.start - 1));
        all.chain(complete().next_back()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The segments that reach beyond the list, and are not released.
    pub(super) fn beyond(&self) -> impl Iterator<Item = &Candidate> {
        let end = self.head.end().max(self.head.released());
        let history = History::after(self.head);
        self.described.iter().filter(move |c| end_of(c) > end && history.has_segment(c))
    }

    /// Whether there are records below the log start that no decision has deleted.
    pub(super) fn has_earlier(&self) -> bool {
        let (released, start) = (self.head.released(), self.head.start);
        self.described.iter().any(|c| released < end_of(c) && c.described.start_offset < start)
            && released < start
    }

    /// Whether what lies beyond the list can be the last upload of earlier leaders, whose records an
    /// unclean election has since dropped.
    pub(super) fn is_superseded(&self, from: Offset, epoch: LeaderEpoch) -> bool {
        self.beyond().all(|Candidate { described, .. }| {
            described.start_offset <= from
                && described.segment_leader_epochs.keys().all(|own| *own < epoch)
        })
    }

    /// Sorts the unlisted objects. A fence precedes their deletion, so that the next sequence is
    /// superseded too.
    pub(super) fn sort(&self, attempts: &Attempts) -> Sorted {
        let (mut sorted, released) = (Sorted::default(), self.deletable());
        let ends: BTreeMap<_, _> = self.described.iter().map(|c| (c.id, end_of(c))).collect();
        for name in self.inventory.lists.iter().filter(|name| !self.lists.contains(name.as_str())) {
            let is_needed = self.needed.as_ref().is_some_and(|needed| {
                needed.lists.contains(name)
                    || names::sequence_of(name).is_some_and(|n| n >= needed.from_sequence)
            });
            if is_needed {
                continue;
            }
            let is_old = names::sequence_of(name).is_some_and(|n| n <= self.head.sequence + 1);
            let kind = if is_old { &mut sorted.released } else { &mut sorted.unknown };
            kind.push(self.inventory.prefix.list(name));
        }
        for key @ (base, id) in self.unlisted() {
            let kind = match attempts.get(&id) {
                _ if base < released && ends.get(&id).is_none_or(|end| *end <= released) => {
                    &mut sorted.released
                }
                // Also an attempt: its commit may have succeeded although the response was lost.
                _ if self.needed.is_some() && base < self.head.released() => continue,
                // A complete segment beyond the list can be adopted by a restore or a later leader.
                Some(end) if end.is_none_or(|end| end <= self.head.end()) => &mut sorted.failed,
                Some(_) => continue,
                None => &mut sorted.unknown,
            };
            kind.extend(self.inventory.names(key));
        }
        sorted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        metadata::tiers::Summary,
        tier::{foreign::Described, names::PartitionPrefix},
    };

    /// The kind of one unlisted segment, if the log has the offsets 100 to 200.
    fn kind(
        offsets: std::ops::Range<Offset>,
        released: Option<Offset>,
        own: &[Option<Offset>],
    ) -> u8 {
        let all = Some(Summary::empty(200));
        let head = Head { all, released_below: released, ..Head::empty("t", 100, 5) };
        let objects = names::SUFFIXES.iter().map(|suffix| ((*suffix).to_owned(), 1)).collect();
        let inventory = Inventory {
            prefix: PartitionPrefix::of((Uuid::ONE, 0), &head),
            lists: Vec::new(),
            segments: [((offsets.start, Uuid::ONE), objects)].into(),
        };
        let described = Described {
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
            max_timestamp_ms: 0,
            event_timestamp_ms: 0,
            segment_leader_epochs: BTreeMap::new(),
        };
        let evidence = Evidence {
            head: &head,
            inventory: &inventory,
            lists: BTreeSet::new(),
            segments: BTreeSet::new(),
            described: vec![Candidate { id: Uuid::ONE, bytes: 1, described }],
            needed: None,
        };
        let sorted = evidence.sort(&own.iter().map(|end| (Uuid::ONE, *end)).collect());
        let kinds = [(b'r', sorted.released), (b'f', sorted.failed), (b'u', sorted.unknown)];
        kinds.iter().find(|(_, names)| names.len() == 3).map_or(b'-', |(kind, _)| *kind)
    }

    #[test]
    fn only_a_decision_deletes_a_segment() {
        assert_eq!(kind(0..100, None, &[]), b'r');
        assert_eq!(kind(0..100, Some(0), &[]), b'u', "the start is only the local log's");
        assert_eq!(kind(50..101, None, &[]), b'u');
        assert_eq!(kind(100..200, None, &[]), b'u');
        assert_eq!(kind(100..200, Some(200), &[]), b'r', "the list was replaced");
        assert_eq!(kind(200..300, None, &[]), b'u');
        assert_eq!(kind(100..200, None, &[Some(200)]), b'f');
        assert_eq!(kind(200..300, None, &[None]), b'f');
        assert_eq!(kind(200..300, None, &[Some(300)]), b'-', "it waits for its replacement");
    }
}
