//! Which of the segments that Apache Kafka has uploaded make up a partition. They overlap after
//! leader changes, and some are of histories that an unclean election has ended.

use super::{foreign::Described, list::epoch_at};
use crate::{
    base::{Offset, Uuid},
    metadata::tiers::Summary,
    pb::tier::{Epoch, Segment},
};

/// A segment with a manifest.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// From its name.
    pub id: Uuid,
    /// Of its batches.
    pub bytes: u64,
    /// From its manifest.
    pub described: Described,
}

impl Candidate {
    /// The offset from which it differs from the history `epochs`, or its end.
    pub(super) fn agrees_until(&self, epochs: &[Epoch]) -> Offset {
        let d = &self.described;
        let own: Vec<_> = d
            .segment_leader_epochs
            .iter()
            .map(|(epoch, start)| Epoch { epoch: *epoch, start: *start })
            .collect();
        let first = epochs.first().map_or(0, |e| e.start).max(d.start_offset);
        let changes = own.iter().chain(epochs).map(|e| e.start).chain([first]);
        let within = changes.filter(|at| (first..=d.end_offset).contains(at));
        let differing = within.filter(|at| epoch_at(&own, *at) != epoch_at(epochs, *at));
        differing.min().unwrap_or(d.end_offset + 1)
    }

    /// Its entry in a list, in which it ends at `end`.
    pub(crate) fn entry(&self, end: Offset) -> Segment {
        let d = &self.described;
        let newest_ms = if d.max_timestamp_ms < 0 {
            d.event_timestamp_ms
        } else {
            d.max_timestamp_ms.min(d.event_timestamp_ms)
        };
        let (bytes, max_timestamp) = (self.bytes, d.max_timestamp_ms);
        Segment {
            base: d.start_offset,
            id: self.id.to_string(),
            summary: Some(Summary { end, bytes, segments: 1, max_timestamp, newest_ms }),
            layout: None,
            is_cut: end <= d.end_offset,
        }
    }
}

/// The longest chain of segments that agrees with `epochs` and joins the local log, which has the
/// offsets from `local_start` to `committed`. The first epoch begins at the log start offset.
///
/// # Errors
/// The offsets that are in neither tier.
pub fn chain(
    mut all: Vec<Candidate>,
    epochs: &[Epoch],
    (local_start, committed): (Offset, Offset),
) -> Result<Vec<Segment>, std::ops::Range<Offset>> {
    let start = epochs.first().map_or(local_start, |e| e.start);
    all.sort_by_key(|c| (c.described.start_offset, c.id));
    let usable = |c: &Candidate| (c.agrees_until(epochs), c.described.start_offset.max(start));
    let all = all
        .iter()
        .map(|c| (c, usable(c)))
        .filter(|(_, (end, from))| from < end && *end <= committed);
    let mut all = all.map(|(c, (end, _))| (c, end)).peekable();
    // Kafka deletes the oldest segments before the new start is in its files.
    let mut at = all.peek().map_or(start, |(c, _)| c.described.start_offset.max(start));
    if at > local_start {
        return if start < local_start { Err(start..local_start) } else { Ok(Vec::new()) };
    }
    let mut segments = Vec::new();
    loop {
        let reachable = std::iter::from_fn(|| all.next_if(|(c, _)| c.described.start_offset <= at));
        let best = reachable.max_by_key(|(c, end)| (*end, *end > c.described.end_offset));
        let Some((candidate, end)) = best.filter(|(_, end)| *end > at) else { break };
        segments.push(candidate.entry(end));
        at = end;
    }
    let resumes =
        all.next().map_or(local_start, |(c, _)| c.described.start_offset.min(local_start));
    if at < local_start { Err(at..resumes) } else { Ok(segments) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::list::Summarized as _;

    fn segment(offsets: std::ops::Range<Offset>, epochs: &[(i32, Offset)]) -> Candidate {
        let described = Described {
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
            max_timestamp_ms: 5,
            event_timestamp_ms: 9,
            segment_leader_epochs: epochs.iter().copied().collect(),
        };
        Candidate { id: Uuid([offsets.end as u8; 16]), bytes: 1, described }
    }

    fn ends(
        all: &[Candidate],
        epochs: &[(i32, Offset)],
        local_start: Offset,
    ) -> Result<Vec<(Offset, bool)>, std::ops::Range<Offset>> {
        let epochs: Vec<_> = epochs.iter().map(|&(epoch, start)| Epoch { epoch, start }).collect();
        Ok(chain(all.to_vec(), &epochs, (local_start, 99))?
            .iter()
            .map(|s| (s.sum().end, s.is_cut))
            .collect())
    }

    #[test]
    fn overlaps_are_joined_and_superseded_records_are_cut_off() {
        let all = [
            segment(0..10, &[(0, 0)]),
            segment(10..20, &[(0, 10)]),
            segment(20..40, &[(0, 20)]),
            segment(15..30, &[(0, 15), (1, 17)]),
            segment(16..18, &[(0, 16), (1, 17)]),
        ];
        assert_eq!(
            ends(&all, &[(0, 0), (1, 17)], 30),
            Ok(vec![(10, false), (17, true), (30, false)])
        );
        assert_eq!(ends(&all, &[(0, 12)], 40), Ok(vec![(20, false), (40, false)]));
    }

    #[test]
    fn missing_offsets_are_an_error_unless_they_are_the_oldest() {
        let all = [segment(10..20, &[(0, 10)]), segment(30..40, &[(0, 30)])];
        assert_eq!(ends(&all, &[(0, 0)], 20), Ok(vec![(20, false)]));
        assert_eq!(ends(&all, &[(0, 0)], 40), Err(20..30));
        assert_eq!(ends(&[], &[(0, 0)], 40), Err(0..40));
        assert_eq!(ends(&[], &[(0, 40)], 40), Ok(Vec::new()));
    }
}
