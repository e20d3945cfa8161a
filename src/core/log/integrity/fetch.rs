//! Fetching an offset range from whichever replicas have its parts, and deciding whether what they
//! send belongs to this log.

use std::ops::Range;

use bytes::Bytes;

use super::peer::{PeerRead, Peers};
use crate::{
    base::{LeaderEpoch, Offset},
    record::batch::{batches, check_crc},
};

/// The beginning of a requested range.
#[derive(Debug)]
pub(super) enum Part {
    /// Verified batches, complete up to the offset.
    Records(Bytes, Offset),
    /// No replica has the records up to the offset.
    Unavailable(Offset),
}

pub(super) struct Fetcher<'a> {
    pub(super) peers: &'a mut dyn Peers,
    /// The peer to try first: the last one that had records.
    pub(super) preferred: usize,
    /// The local leader epochs and where they begin.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
    pub(super) log_end: Offset,
    /// Where the lost tail of the local log begins; its end if there is none.
    pub(super) intact_end: Offset,
    /// The manifest records that the offsets below this are committed.
    pub(super) committed_end: Offset,
    pub(super) transferred: u64,
}

fn epoch_at(epochs: &[(LeaderEpoch, Offset)], offset: Offset) -> Option<LeaderEpoch> {
    epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
}

impl Fetcher<'_> {
    pub(super) fn fetch(&mut self, offsets: &Range<Offset>) -> Part {
        let (count, mut resume) = (self.peers.count(), offsets.end);
        let (mut unconfirmed, mut divergent) = (None, None);
        let mut responses = 0;
        for peer in (self.preferred..count).chain(0..self.preferred) {
            let Some(read) = self.read(peer, offsets) else { continue };
            responses += 1;
            self.transferred += read.records.len() as u64;
            if read.next <= offsets.start {
                let corrupt = read.corrupt.iter().filter(|r| r.contains(&offsets.start));
                let readable = corrupt.map(|r| r.end).fold(read.log_start, Offset::max);
                if readable > offsets.start {
                    resume = resume.min(readable);
                }
            } else if self.shares_history(&read, offsets.end) && is_valid(&read, offsets) {
                if self.replaces_committed(&read) {
                    divergent.get_or_insert((peer, read));
                } else if self.is_confirmed(&read, offsets.end) {
                    return self.accept(peer, read);
                } else {
                    unconfirmed.get_or_insert((peer, read));
                }
            }
        }

        // Those may be a former leader's uncommitted records, while a silent replica has the right ones.
        match unconfirmed.or(divergent).filter(|_| responses == count) {
            Some((peer, read)) => self.accept(peer, read),
            None => Part::Unavailable(resume),
        }
    }

    /// A peer's log start may lie inside a batch. It counts from the beginning of that batch, so
    /// that no part ends inside one.
    fn read(&mut self, peer: usize, offsets: &Range<Offset>) -> Option<PeerRead> {
        let mut read = self.peers.read(peer, offsets.clone())?;
        if read.log_start <= offsets.start || read.log_start >= offsets.end {
            return Some(read);
        }

        let first = self.peers.read(peer, read.log_start..offsets.end)?;
        let header = batches(&first.records).next().and_then(Result::ok);
        let base = header.map_or(read.log_start, |(header, _)| header.base_offset);
        if base <= offsets.start {
            return Some(first);
        }
        read.log_start = read.log_start.min(base);
        Some(read)
    }

    fn accept(&mut self, peer: usize, read: PeerRead) -> Part {
        self.preferred = peer;
        Part::Records(read.records, read.next)
    }

    /// Whether the peer has a newer epoch at a committed offset of the lost tail. A leader that was
    /// elected without that record, and never committed one, has such a log.
    fn replaces_committed(&self, read: &PeerRead) -> bool {
        let last = self.committed_end.min(self.log_end).min(read.log_end) - 1;
        let own = epoch_at(&self.epochs, last);
        last >= self.intact_end && own.is_some() && epoch_at(&read.epochs, last) > own
    }

    /// Whether the peer's log reaches an epoch that this log is known to have at or after `end`.
    fn is_confirmed(&self, read: &PeerRead, end: Offset) -> bool {
        // Within a lost tail, only the last epoch is certain.
        let witness = if end < self.intact_end { end } else { self.log_end - 1 };
        let own = epoch_at(&self.epochs, witness);
        (own.is_some() && epoch_at(&read.epochs, witness.min(read.log_end - 1)) >= own)
            || self.agrees_later(read, end)
    }

    /// Whether both logs have the same epoch at their last common offset, if that is after `end`.
    /// Epochs that were learned from a compacted log begin late, so one in a gap may differ.
    fn agrees_later(&self, read: &PeerRead, end: Offset) -> bool {
        let newest = self.intact_end.min(read.log_end) - 1;
        let own = epoch_at(&self.epochs, newest);
        newest > end && own.is_some() && epoch_at(&read.epochs, newest) == own
    }

    /// Whether any replica has any record of `offsets`.
    pub(super) fn has_any(&mut self, mut offsets: Range<Offset>) -> bool {
        while !offsets.is_empty() {
            match self.fetch(&offsets) {
                Part::Records(..) => return true,
                Part::Unavailable(resume) => offsets.start = resume,
            }
        }
        false
    }

    /// Two logs with the same epoch at one offset are equal up to it. The offset after the range is
    /// the best witness, as the start of an epoch may have been lost with the range.
    fn shares_history(&self, read: &PeerRead, end: Offset) -> bool {
        let agree = |at| {
            epoch_at(&self.epochs, at).is_none_or(|own| epoch_at(&read.epochs, at) == Some(own))
        };
        let last = read.next - 1;
        // A lost tail has no such witness. Any continuation of the log will do that is not older.
        let continues = last >= self.intact_end
            && agree(self.intact_end - 1)
            && epoch_at(&read.epochs, last) >= epoch_at(&self.epochs, last);
        (end < self.log_end.min(read.log_end) && agree(end))
            || agree(last)
            || continues
            || self.agrees_later(read, end)
    }
}

fn is_valid(read: &PeerRead, offsets: &Range<Offset>) -> bool {
    let mut end = None;
    let in_order = batches(&read.records).all(|item| {
        item.is_ok_and(|(h, bytes)| {
            // The first batch begins earlier if the log starts inside it.
            let follows =
                end.map_or_else(|| h.last_offset() >= offsets.start, |end| h.base_offset >= end);
            end = Some(h.next_offset());
            follows && h.last_offset_delta >= 0 && check_crc(&h, bytes).is_ok()
        })
    });
    in_order && read.next <= offsets.end && end.is_none_or(|end| end == read.next)
}
