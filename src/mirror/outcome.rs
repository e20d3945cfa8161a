//! How a transaction that is open in one partition of a copy ended at the source, judged by the markers
//! that other partitions got. Pure.
//!
//! From `transaction.version` 2 on each transaction has its own epoch, and its marker the next one.
//! Before that a producer's transactions share an epoch, and only timestamps tell them apart.

/// The records of one transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Data {
    pub(super) epoch: i16,
    pub(super) first_ms: i64,
    pub(super) last_ms: i64,
}

/// A transaction marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) epoch: i16,
    pub(super) ms: i64,
    pub(super) commit: bool,
}

/// What a partition has of one transaction. Its data may lie before the part that was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) data: Option<Data>,
    pub(super) marker: Option<Marker>,
}

/// The marker of the last transaction in `own`, and the index of the partition among `others` that has
/// it. All spans are of one producer, in the order of their log.
pub(super) fn marker_of(own: &[Span], others: &[&[Span]]) -> Option<(usize, Marker)> {
    let (open, earlier) = own.split_last()?;
    let open = open.data?;
    let next_epoch = open.epoch.saturating_add(1);
    let spans =
        || others.iter().enumerate().flat_map(|(at, spans)| spans.iter().map(move |s| (at, s)));
    let bumps = |s: &Span| s.marker.zip(s.data).is_some_and(|(m, d)| m.commit && m.epoch > d.epoch);
    if earlier.iter().any(bumps) || spans().any(|(_, s)| bumps(s)) {
        return spans().find_map(|(at, s)| Some((at, s.marker.filter(|m| m.epoch == next_epoch)?)));
    }
    let previous_ms = earlier.last().and_then(|s| s.marker).map(|m| m.ms);
    let found = others
        .iter()
        .enumerate()
        .filter_map(|(at, spans)| Some((at, by_time(open, previous_ms, spans)?)));
    found.min_by_key(|(_, marker)| marker.ms)
}

/// The first marker in `spans` that can end `open`. `previous_ms` is when the producer's previous
/// transaction ended in the partition of `open`.
fn by_time(open: Data, previous_ms: Option<i64>, spans: &[Span]) -> Option<Marker> {
    // A transaction that began before `open` had its last record cannot be a later one, so all before it are over.
    let from =
        spans.iter().rposition(|s| s.data.is_some_and(|d| d.first_ms < open.last_ms)).unwrap_or(0);
    // Markers are written after the producer gets its response, so the previous one may be newer
    // than `open`.
    let previous = previous_ms.and_then(|ms| {
        let is_older =
            |s: &Span| s.data.is_none_or(|d| d.first_ms < ms && d.last_ms <= open.first_ms);
        let older = spans.iter().enumerate().filter(|(_, s)| is_older(s));
        older.filter_map(|(at, s)| Some((s.marker?.ms.abs_diff(ms), at))).min().map(|(_, at)| at)
    });
    let later = spans.iter().skip(from.max(previous.map_or(0, |at| at + 1)));
    let mut markers = later
        .filter_map(|s| s.marker.filter(|m| s.data.map_or(m.epoch, |d| d.epoch) == open.epoch));
    markers.find(|marker| marker.ms >= open.last_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(epoch: i16, first_ms: i64, last_ms: i64) -> Span {
        Span { data: Some(Data { epoch, first_ms, last_ms }), marker: None }
    }

    fn ended(span: Span, epoch: i16, ms: i64, commit: bool) -> Span {
        Span { marker: Some(Marker { epoch, ms, commit }), ..span }
    }

    fn outcome(own: &[Span], other: &[Span]) -> Option<bool> {
        marker_of(own, &[other]).map(|(_, marker)| marker.commit)
    }

    #[test]
    fn an_epoch_per_transaction_is_exact() {
        let (fourth, fifth) = (ended(open(4, 90, 90), 5, 101, true), open(5, 100, 100));
        assert_eq!(outcome(&[fifth], &[fourth]), None);
        assert_eq!(outcome(&[fifth], &[fourth, ended(fifth, 6, 0, true)]), Some(true));
        assert_eq!(outcome(&[fifth], &[fourth, ended(fifth, 6, 0, false)]), Some(false));
        assert_eq!(outcome(&[fifth], &[ended(open(6, 110, 110), 7, 120, true)]), None);
    }

    #[test]
    fn within_one_epoch_the_first_later_marker_decides() {
        let (own, before) = (open(0, 100, 100), ended(open(0, 50, 50), 0, 60, true));
        for at in [99, 100, 101] {
            let (aborted, next) =
                (ended(open(0, at, at), 0, 110, false), ended(open(0, 120, 120), 0, 130, true));
            assert_eq!(
                outcome(&[own], &[before, ended(open(0, at, at), 0, 110, true)]),
                Some(true)
            );
            assert_eq!(outcome(&[own], &[before, aborted, next]), Some(false));
        }
        assert_eq!(outcome(&[own], &[before]), None);
    }

    #[test]
    fn a_late_marker_of_the_previous_transaction_does_not_count() {
        let previous = ended(open(0, 90, 90), 0, 103, true);
        assert_eq!(outcome(&[previous, open(0, 100, 100)], &[previous]), None);
        assert_eq!(outcome(&[open(0, 100, 102)], &[previous, open(0, 101, 101)]), None);
        let own = ended(open(0, 100, 100), 0, 110, true);
        assert_eq!(outcome(&[previous, open(0, 100, 100)], &[previous, own]), Some(true));
    }
}
