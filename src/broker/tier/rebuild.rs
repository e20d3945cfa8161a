//! A partition's list from its segments, whose manifests say all that a list does.
//!
//! Segments overlap: a leader was replaced during an upload, an unclean election has superseded
//! records, or a backup was rewritten after compaction. The history with the highest leader
//! epochs wins, as it does between replicas, and within it the newest upload. Where an epoch began
//! must not depend on the one segment that has that offset: if it is lost, a superseded upload would
//! take its place. So the epoch index of the latest segment decides, as far back as it reaches.
//!
//! Offsets without a segment become a *gap*, an entry that fails every read. Leaving them out would
//! make consumers skip records, which only an operator may decide.

use std::{collections::BTreeMap, ops::Range};

use super::{
    adopt::Candidate,
    list::{Summarized as _, is_gap, total},
};
use crate::{
    base::{LeaderEpoch, Offset, Uuid},
    metadata::tiers::{Head, Summary},
    pb::tier::{Epoch, Extent, List, Restored, Segment},
};

/// Which lists and segments can be of a head's log. After a restore from a point, a prefix has
/// several histories with the same offsets, and the highest epochs need not be the head's.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct History {
    restored: Option<Restored>,
    /// An end, below which no epoch is higher than this one.
    last: Option<(Offset, LeaderEpoch)>,
}

impl History {
    /// What `head` has, and what may continue that.
    pub(crate) const fn after(head: &Head) -> Self {
        Self { restored: head.restored, last: None }
    }

    /// Exactly what `head` has.
    pub(crate) fn of(head: &Head) -> Self {
        let last = (head.end_epoch >= 0).then(|| (head.end(), head.end_epoch));
        Self { last, ..Self::after(head) }
    }

    /// Whether the epochs that begin at `starts` can be part of it, up to `end`.
    fn admits(self, starts: &[(LeaderEpoch, Offset)], end: Offset) -> bool {
        let ends = starts.iter().skip(1).map(|(_, start)| *start).chain([end]);
        starts.iter().zip(ends).filter(|((_, start), end)| start < end).all(
            |(&(epoch, start), end)| {
                let is_later = self.last.is_some_and(|(own, last)| start < own && epoch > last);
                let is_abandoned = self.restored.is_some_and(|restored| {
                    epoch < restored.first_epoch
                        && (end > restored.end || epoch > restored.last_epoch)
                });
                !is_later && !is_abandoned
            },
        )
    }

    pub(crate) fn has_segment(self, Candidate { described, .. }: &Candidate) -> bool {
        let starts = described.segment_leader_epochs.iter().map(|(epoch, start)| (*epoch, *start));
        self.admits(&starts.collect::<Vec<_>>(), described.end_offset.saturating_add(1))
    }

    pub(super) fn has_root(self, root: &List) -> bool {
        let starts: Vec<_> = root.epochs.iter().map(|e| (e.epoch, e.start)).collect();
        self.admits(&starts, total(root).map_or(0, |all| all.end))
    }
}

/// The segment whose history wins.
pub(super) fn latest<'a>(all: impl Iterator<Item = &'a Candidate>) -> Option<&'a Candidate> {
    all.max_by_key(|Candidate { described, .. }| {
        (described.segment_leader_epochs.keys().next_back().copied(), described.end_offset)
    })
}

/// `known`, which holds below `known_end`, continued by the epochs of `all` and of `index`, the epoch
/// index of the [`latest`] segment. An epoch that the index skips is superseded.
pub(super) fn history(
    known: &[Epoch],
    known_end: Offset,
    all: &[Candidate],
    index: &[Epoch],
) -> Vec<Epoch> {
    let (last, mut starts) = (known.last().map_or(-1, |e| e.epoch), BTreeMap::<_, Offset>::new());
    let is_superseded = |(epoch, start): &(&LeaderEpoch, &Offset)| {
        let bounds = index.first().zip(index.last());
        bounds.is_some_and(|(first, last)| first.start <= **start && **epoch <= last.epoch)
            && index.binary_search_by_key(*epoch, |e| e.epoch).is_err()
    };
    let described = all.iter().flat_map(|c| &c.described.segment_leader_epochs);
    let later = described.filter(|entry| !is_superseded(entry));
    let later = later.chain(index.iter().map(|e| (&e.epoch, &e.start)));
    for (epoch, start) in later.filter(|(epoch, _)| **epoch > last) {
        let start = (*start).max(known_end);
        starts.entry(*epoch).and_modify(|at| *at = start.min(*at)).or_insert(start);
    }
    let mut epochs = known.to_vec();
    for (epoch, start) in starts {
        epochs.truncate(epochs.partition_point(|e| e.start < start));
        epochs.push(Epoch { epoch, start });
    }
    epochs
}

/// The entries of `all` that cover as much of `offsets` as they can, in the history `epochs`.
pub(super) fn cover(all: &[Candidate], epochs: &[Epoch], offsets: Range<Offset>) -> Vec<Segment> {
    let usable = all.iter().map(|c| (c, c.agrees_until(epochs).min(offsets.end)));
    let mut usable: Vec<_> = usable.filter(|(c, end)| c.described.start_offset < *end).collect();
    usable.sort_by_key(|(c, _)| c.described.start_offset);
    let mut rest = usable.into_iter().peekable();
    let (mut at, mut open, mut segments) = (offsets.start, Vec::new(), Vec::new());
    loop {
        open.extend(std::iter::from_fn(|| rest.next_if(|(c, _)| c.described.start_offset <= at)));
        open.retain(|(_, end)| *end > at);
        let best = open.iter().max_by_key(|(c, end)| (c.described.event_timestamp_ms, *end, c.id));
        at = match (best, rest.peek()) {
            (Some((candidate, end)), _) => {
                // A manifest lacks the time of the last append, which kept fresh records with old
                // timestamps from expiring. The upload came after it.
                let mut entry = candidate.entry(*end);
                if let Some(summary) = &mut entry.summary {
                    summary.newest_ms = candidate.described.event_timestamp_ms;
                }
                segments.push(entry);
                *end
            }
            (None, Some((next, _))) => next.described.start_offset,
            (None, None) => return segments,
        };
    }
}

/// The parts of `offsets` that `segments` do not cover.
pub(super) fn uncovered(segments: &[Segment], offsets: Range<Offset>) -> Vec<Range<Offset>> {
    let ends = std::iter::once(offsets.start).chain(segments.iter().map(|s| s.sum().end));
    let bases = segments.iter().map(|s| s.base).chain([offsets.end]);
    ends.zip(bases).map(|(from, to)| from..to).filter(|range| !range.is_empty()).collect()
}

/// Adds a gap for each of the `offsets` that `segments` lack. It expires with the records after it.
pub(super) fn add_gaps(
    segments: &mut Vec<Segment>,
    offsets: Range<Offset>,
    now_ms: i64,
    mut id: impl FnMut() -> Uuid,
) {
    for range in uncovered(segments, offsets) {
        let at = segments.partition_point(|s| s.sum().end <= range.start);
        let newest_ms = segments.get(at).map_or(now_ms, |next| next.sum().newest_ms);
        let summary = Some(Summary { newest_ms, ..Summary::empty(range.end) });
        let gap =
            Segment { base: range.start, id: id().to_string(), summary, ..Segment::default() };
        segments.insert(at, gap);
    }
}

/// The entry that makes readers skip the offsets of `segment`.
pub(crate) fn skipped(segment: &Segment, id: Uuid) -> Segment {
    let sum = segment.sum();
    Segment {
        base: segment.base,
        id: id.to_string(),
        summary: Some(Summary { newest_ms: sum.newest_ms, ..Summary::empty(sum.end) }),
        layout: Some(Extent::default()),
        is_cut: false,
    }
}

/// Whether both lists name the same objects for the same offsets.
pub(super) fn is_same(a: &[Segment], b: &[Segment]) -> bool {
    let same = |(a, b): (&Segment, &Segment)| {
        a.sum().end == b.sum().end && (a.id == b.id || (is_gap(a) && is_gap(b)))
    };
    a.len() == b.len() && a.iter().zip(b).all(same)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::foreign::Described;

    fn uploaded(at_ms: i64, offsets: Range<Offset>, epochs: &[(i32, Offset)]) -> Candidate {
        let described = Described {
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
            max_timestamp_ms: 1,
            event_timestamp_ms: at_ms,
            segment_leader_epochs: epochs.iter().copied().collect(),
        };
        Candidate { id: Uuid([at_ms as u8; 16]), bytes: at_ms.unsigned_abs(), described }
    }

    fn index(epochs: &[(i32, Offset)]) -> Vec<Epoch> {
        epochs.iter().map(|&(epoch, start)| Epoch { epoch, start }).collect()
    }

    /// Each entry's end and time of upload; 0 for a gap.
    fn rebuilt(all: &[Candidate], offsets: Range<Offset>) -> Vec<(Offset, u64)> {
        let mut segments = cover(all, &history(&[], 0, all, &[]), offsets.clone());
        add_gaps(&mut segments, offsets, 0, || Uuid::ONE);
        segments.iter().map(|s| (s.sum().end, s.sum().bytes)).collect()
    }

    #[test]
    fn a_superseded_upload_loses_to_the_higher_epoch() {
        let all = [
            uploaded(1, 0..100, &[(0, 0)]),
            uploaded(9, 100..200, &[(0, 100)]),
            uploaded(3, 100..140, &[(0, 100)]),
            uploaded(4, 140..180, &[(0, 140), (1, 150)]),
            uploaded(5, 180..260, &[(1, 180)]),
        ];
        assert_eq!(rebuilt(&all, 0..260), [(100, 1), (150, 9), (180, 4), (260, 5)]);
    }

    #[test]
    fn a_superseded_upload_does_not_replace_a_lost_segment() {
        let all = [
            uploaded(1, 0..100, &[(0, 0)]),
            uploaded(2, 100..200, &[(0, 100)]),
            uploaded(4, 150..250, &[(1, 150)]),
        ];
        assert_eq!(latest(all.iter()).map(|c| c.bytes), Some(4));

        let epochs = history(&[], 0, &all, &index(&[(0, 0), (1, 100)]));

        assert_eq!(uncovered(&cover(&all, &epochs, 0..250), 0..250).pop(), Some(100..150));
    }

    #[test]
    fn an_index_from_a_list_with_a_gap_does_not_cut_the_segment_that_filled_it() {
        let all = [uploaded(2, 0..200, &[(0, 0), (1, 150)]), uploaded(1, 200..300, &[(1, 200)])];

        let epochs = history(&[], 0, &all, &index(&[(0, 0), (1, 200)]));

        assert_eq!(uncovered(&cover(&all, &epochs, 0..300), 0..300), []);
    }

    #[test]
    fn a_superseded_upload_loses_although_its_epoch_is_higher() {
        let all = [
            uploaded(1, 0..100, &[(1, 0)]),
            uploaded(2, 100..200, &[(3, 100)]),
            uploaded(3, 100..200, &[(1, 100)]),
            uploaded(4, 200..400, &[(1, 200), (5, 300)]),
        ];

        let epochs = history(&[], 0, &all, &index(&[(1, 0), (5, 300)]));

        let chosen: Vec<_> = cover(&all, &epochs, 0..400).iter().map(|s| s.sum().bytes).collect();
        assert_eq!(chosen, [1, 3, 4]);
    }

    #[test]
    fn the_newest_upload_wins_and_missing_offsets_become_gaps() {
        let all = [
            uploaded(1, 10..20, &[(0, 10)]),
            uploaded(2, 20..30, &[(0, 20)]),
            uploaded(3, 10..30, &[(0, 10)]),
            uploaded(4, 40..50, &[(0, 40)]),
        ];
        assert_eq!(rebuilt(&all, 0..60), [(10, 0), (30, 3), (40, 0), (50, 4), (60, 0)]);
        assert_eq!(rebuilt(&all, 15..45), [(30, 3), (40, 0), (45, 4)]);
    }
}
