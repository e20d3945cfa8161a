//! One partition's records in the order of a scan, as far as they were fetched. Synchronous.
//!
//! A log can only be read forwards. To go backwards a lane reads a window that ends at its position,
//! and halves the window if the response does not reach that far.

use std::{
    borrow::Cow,
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use bytes::Bytes;
use vltava_client::range::Fetched;

use crate::{
    base::varint,
    record::{BatchHeader, EndTxnMarker, Record, Records, Scratch, records::section},
};

/// What one batch may become when it is decompressed.
const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;
pub(super) const FIRST_WINDOW: i64 = 64;
/// A backward window grows to this share of a response. One that exceeds it wastes that fetch.
const WINDOW_PERCENT: usize = 80;

/// What became of a record's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Committed, or not transactional.
    Final,
    Aborted,
    Open,
    /// After the last stable offset, and no marker was among the fetched batches.
    Undecided,
}

impl Outcome {
    pub(super) fn mark(self) -> Option<&'static str> {
        match self {
            Self::Final => None,
            Self::Aborted => Some("aborted"),
            Self::Open => Some("open transaction"),
            Self::Undecided => Some("not yet stable"),
        }
    }
}

/// A record that is not yet decoded.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) offset: i64,
    pub(super) timestamp: i64,
    pub(super) outcome: Outcome,
    bytes: Bytes,
}

impl Entry {
    pub(crate) fn record(&self) -> Option<Record<'_>> {
        Records::new(&self.bytes, 1).next()?.ok()
    }
}

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) partition: i32,
    /// The offsets that are not yet fetched.
    pub(super) unread: Range<i64>,
    pub(super) stable_end: i64,
    is_backward: bool,
    window: i64,
    pub(super) queue: VecDeque<Entry>,
    /// The fetched and decompressed bytes that the queue refers to, until it is empty.
    queued_bytes: usize,
    /// Why the lane cannot continue.
    pub(super) failure: Option<String>,
    /// The first batch that was skipped, and why.
    pub(super) skipped: Option<String>,
}

impl Lane {
    pub(super) fn new(
        partition: i32,
        unread: Range<i64>,
        stable_end: i64,
        is_backward: bool,
    ) -> Self {
        let (window, queue) = (FIRST_WINDOW, VecDeque::new());
        Self {
            partition,
            unread,
            stable_end,
            is_backward,
            window,
            queue,
            queued_bytes: 0,
            failure: None,
            skipped: None,
        }
    }

    pub(super) fn needs_fetch(&self) -> bool {
        self.queue.is_empty() && self.can_fetch()
    }

    pub(super) fn can_fetch(&self) -> bool {
        !self.unread.is_empty() && self.failure.is_none()
    }

    /// The offsets that were not taken from the lane.
    pub(super) fn remaining(&self) -> Range<i64> {
        match self.queue.front() {
            None => self.unread.clone(),
            Some(head) if self.is_backward => self.unread.start..head.offset + 1,
            Some(head) => head.offset..self.unread.end,
        }
    }

    /// How far back one fetch may go: it stays on one side of the last stable offset.
    fn floor(&self) -> i64 {
        let Range { start, end } = self.unread;
        if end > self.stable_end { start.max(self.stable_end) } else { start }
    }

    /// The offset of the next fetch, and whether it is `read_committed`. That one lists the aborted
    /// transactions, but ends at the last stable offset. Only [`Self::accept`] changes the result.
    pub(super) fn next_fetch(&self) -> (i64, bool) {
        let Range { start, end } = self.unread;
        let from = if self.is_backward {
            self.floor().max(end.saturating_sub(self.window))
        } else {
            start
        };
        (from, from < self.stable_end)
    }

    /// Takes the response to [`Self::next_fetch`], and queues at most `queued_max` records. Returns the
    /// work in bytes.
    pub(super) fn accept(&mut self, fetched: &Fetched, queued_max: usize) -> usize {
        let (from, end) = (self.next_fetch().0, self.unread.end);
        let whole: Vec<_> = fetched.batches().collect();
        let reached = whole.last().map_or(fetched.visible_end, |(last, _)| last.next_offset());
        let mut work = fetched.bytes.len();
        if reached <= from {
            self.failure = Some(format!("the leader returned nothing at offset {from}"));
            return work;
        }
        if self.is_backward && reached < end {
            self.window = (reached - from).min((end - from) / 2).max(1);
            return work;
        }

        // The first batch is taken whole, or a large one would be fetched once for each window.
        let from = match whole.first().filter(|_| self.is_backward) {
            Some((first, _)) => first.base_offset.max(self.floor()).min(from),
            None => from,
        };
        let outcomes = outcomes(&whole, fetched);
        let mut todo: Vec<_> = whole.iter().zip(outcomes).collect();
        todo.retain(|((h, _), _)| !h.is_control() && h.base_offset < end && h.next_offset() > from);
        if self.is_backward {
            todo.reverse();
        }
        // The offsets that this response settles.
        let mut done = from..reached.min(end);
        for ((header, batch), outcome) in todo {
            let room = queued_max.saturating_sub(self.queue.len()).max(1);
            let entries = self.split(header, fetched.bytes.slice_ref(batch), outcome, room, &done);
            let (entries, decompressed) = entries.unwrap_or_else(|why| {
                let (first, last) = (header.base_offset, header.last_offset());
                self.skipped.get_or_insert_with(|| {
                    format!("offsets {first} to {last} were skipped: {why}")
                });
                (VecDeque::new(), DECOMPRESSED_BYTES_MAX)
            });
            work += decompressed;
            let cut = entries.back().filter(|_| entries.len() == room).map(|last| last.offset);
            self.queue.extend(entries);
            if cut.is_some() || work >= DECOMPRESSED_BYTES_MAX / 4 {
                match self.is_backward {
                    true => done.start = cut.unwrap_or(header.base_offset).max(from),
                    false => done.end = (cut.unwrap_or_else(|| header.last_offset()) + 1).min(end),
                }
                break;
            }
        }
        if self.is_backward {
            // Compaction leaves gaps of any size. The batches after the window only fill the
            // response up, and say nothing about its size.
            let within = whole.iter().filter(|(header, _)| header.base_offset < end);
            let bytes: usize = within.map(|(_, batch)| batch.len()).sum();
            if done.start == from {
                let percent = WINDOW_PERCENT * fetched.bytes_max / bytes.max(1);
                let percent = i64::try_from(percent.clamp(100, 400)).unwrap_or(100);
                self.window = self.window.saturating_mul(percent) / 100;
            }
            self.unread.end = done.start;
        } else {
            self.unread.start = done.end;
        }
        self.queued_bytes = work;
        work
    }

    pub(super) fn held_bytes(&self) -> usize {
        if self.queue.is_empty() { 0 } else { self.queued_bytes }
    }

    /// The next `room` records of a batch within `range`, in the lane's order, and the batch's size.
    fn split(
        &self,
        header: &BatchHeader,
        batch: Bytes,
        outcome: Outcome,
        room: usize,
        range: &Range<i64>,
    ) -> Result<(VecDeque<Entry>, usize), String> {
        let decompressed = section(header, &batch, DECOMPRESSED_BYTES_MAX, &mut Scratch::default());
        let all = match decompressed.map_err(|e| e.to_string())? {
            Cow::Borrowed(lent) => batch.slice_ref(lent),
            Cow::Owned(owned) => owned.into(),
        };
        let (mut entries, mut rest) = (VecDeque::new(), &all[..]);
        for record in Records::new(&all, header.records_count) {
            let record = record.map_err(|e| e.to_string())?;
            let bytes = take_record(&mut rest).ok_or("a record has an invalid length")?;
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            if !range.contains(&offset) {
                continue;
            }
            let timestamp = match header.is_log_append_time() {
                true => header.max_timestamp,
                false => header.base_timestamp.saturating_add(record.timestamp_delta),
            };
            let entry = Entry { offset, timestamp, outcome, bytes: all.slice_ref(bytes) };
            if self.is_backward {
                entries.truncate(room - 1);
                entries.push_front(entry);
            } else {
                entries.push_back(entry);
                if entries.len() == room {
                    break;
                }
            }
        }
        Ok((entries, all.len()))
    }
}

/// The next record with its length prefix.
fn take_record<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut body = *rest;
    let length = usize::try_from(varint::read_zigzag(&mut body).ok()?).ok()?;
    rest.split_off(..(rest.len() - body.len()).checked_add(length)?)
}

/// The outcome of each batch: by the next marker of its producer, or else by the aborted transactions.
fn outcomes(batches: &[(BatchHeader, &[u8])], fetched: &Fetched) -> Vec<Outcome> {
    let is_at_end = batches.last().is_some_and(|(h, _)| h.next_offset() >= fetched.visible_end);
    // Each producer's last marker in the response, and the outcome that its next one gives.
    let mut last_markers = BTreeMap::new();
    for (header, _) in batches.iter().filter(|(header, _)| header.is_control()) {
        last_markers.insert(header.producer_id, header.base_offset);
    }
    let mut aborted_from = BTreeMap::new();
    for txn in fetched.aborted.iter().flatten() {
        if last_markers.get(&txn.producer_id).is_none_or(|marker| txn.first_offset > *marker) {
            let first = aborted_from.entry(txn.producer_id).or_insert(txn.first_offset);
            *first = txn.first_offset.min(*first);
        }
    }
    let mut next_markers = BTreeMap::new();
    let outcome = |(header, batch): &(BatchHeader, &[u8])| {
        let producer = header.producer_id;
        if header.is_control() {
            next_markers.extend(read_marker(header, batch).map(|outcome| (producer, outcome)));
        }
        match (next_markers.get(&producer), aborted_from.get(&producer)) {
            _ if !header.is_transactional() => Outcome::Final,
            (Some(outcome), _) => *outcome,
            (None, Some(first)) if *first <= header.last_offset() => Outcome::Aborted,
            _ if fetched.aborted.is_some() => Outcome::Final,
            _ if is_at_end => Outcome::Open,
            _ => Outcome::Undecided,
        }
    };
    let mut outcomes: Vec<_> = batches.iter().rev().map(outcome).collect();
    outcomes.reverse();
    outcomes
}

fn read_marker(header: &BatchHeader, batch: &[u8]) -> Option<Outcome> {
    let section = section(header, batch, 1024, &mut Scratch::default()).ok()?;
    let marker = EndTxnMarker::read(&Records::new(&section, 1).next()?.ok()?)?;
    Some(if marker.commit { Outcome::Final } else { Outcome::Aborted })
}

#[cfg(test)]
mod tests {
    use super::{Outcome::*, *};
    use crate::{
        record::{BatchBuilder, batch::assign},
        wire::api::fetch::AbortedTransaction,
    };

    fn data(offset: i64, producer: i64) -> Bytes {
        let mut batch =
            BatchBuilder::default().base_offset(offset).producer(producer, 0, 0).transactional();
        batch.append(0, None, Some(b"v"), &[]).unwrap();
        batch.append(0, None, Some(b"v"), &[]).unwrap();
        batch.finish()
    }

    fn marker(offset: i64, producer: i64, commit: bool) -> Bytes {
        let mut batch =
            EndTxnMarker { commit, coordinator_epoch: 0 }.batch(producer, 0, 0).to_vec();
        assign(&mut batch, offset, 0);
        batch.into()
    }

    /// Reads a log whose last stable offset is 100, with responses of `per_fetch` batches.
    fn read(is_backward: bool, per_fetch: usize, queued_max: usize) -> Vec<(i64, Outcome)> {
        let log = [
            data(0, 1),
            data(2, 2),
            marker(4, 1, false),
            data(5, 1),
            marker(7, 2, true),
            marker(8, 1, true),
            data(100, 3),
            data(102, 1),
            marker(104, 1, false),
        ];
        let (mut lane, mut out) = (Lane::new(0, 0..105, 100, is_backward), Vec::new());
        while lane.needs_fetch() {
            let (from, is_committed) = lane.next_fetch();
            let visible_end = if is_committed { 100 } else { 105 };
            let part = log.iter().filter(|batch| {
                let header = BatchHeader::read(batch).unwrap();
                header.next_offset() > from && header.base_offset < visible_end
            });
            let bytes = part.take(per_fetch).cloned().collect::<Vec<_>>().concat().into();
            let aborted =
                (from <= 4).then_some(AbortedTransaction { producer_id: 1, first_offset: 0 });
            let aborted = is_committed.then(|| aborted.into_iter().collect());
            lane.accept(&Fetched { bytes, bytes_max: 1 << 20, aborted, visible_end }, queued_max);
            out.extend(lane.queue.drain(..).map(|entry| (entry.offset, entry.outcome)));
        }
        assert_eq!((lane.failure, lane.skipped), (None, None));
        if is_backward {
            out.reverse();
        }
        out
    }

    /// The lanes of a wide topic have small responses.
    #[test]
    fn reading_backwards_uses_most_of_each_response() {
        let log: Vec<_> = (0..10_000).map(|n| data(2 * n, 1)).collect();
        for per_fetch in [20, 100, 400] {
            let (mut lane, mut fetches, mut records) = (Lane::new(0, 0..20_000, 0, true), 0, 0);
            while lane.needs_fetch() {
                let rest = &log[usize::try_from(lane.next_fetch().0 / 2).unwrap()..];
                let bytes = rest[..per_fetch.min(rest.len())].concat().into();
                let bytes_max = per_fetch * log[0].len();
                lane.accept(
                    &Fetched { bytes, bytes_max, aborted: None, visible_end: 20_000 },
                    9999,
                );
                records += std::mem::take(&mut lane.queue).len();
                fetches += 1;
            }
            assert_eq!(records, 20_000);
            assert!(fetches * per_fetch < log.len() * 3 / 2, "{fetches} fetches of {per_fetch}");
        }
    }

    #[test]
    fn every_record_comes_once_with_its_outcome_in_both_directions() {
        let pairs = [(0, Aborted), (2, Final), (5, Final), (100, Open), (102, Aborted)];
        let expected: Vec<_> = pairs.iter().flat_map(|&(at, o)| [(at, o), (at + 1, o)]).collect();
        for (is_backward, queued_max) in [(false, 1), (false, 50), (true, 1), (true, 3), (true, 50)]
        {
            assert_eq!(read(is_backward, 9, queued_max), expected);
            // Without the markers, only what is stable is certain.
            let blind = |&(at, outcome)| (at, if at < 100 { outcome } else { Undecided });
            assert_eq!(
                read(is_backward, 1, queued_max),
                expected.iter().map(blind).collect::<Vec<_>>()
            );
        }
    }
}
