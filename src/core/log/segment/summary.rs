//! What a segment is known to hold, and the `.summary` file that keeps it.
//!
//! A batch's CRC covers neither its offset nor its epoch, and nothing in Kafka's format shows that a
//! file is shorter than it was, or that a `.txnindex` is gone. The summary does. A roll does not sync
//! it: a segment without a valid one is checked by weaker rules until the scrubber has written it
//! again. Compaction and repair sync it before they swap the segment in.
//!
//! A power failure can take the summary of a merged segment only just after a recovery or a repair
//! has written it again.

use std::{fmt::Write as _, ops::Range};

use super::Stamp;
use crate::{
    base::{LeaderEpoch, Offset},
    log::checkpoint::{checksummed, field, verified},
    record::BatchHeader,
};

/// Consecutive batches of one leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) struct EpochRun {
    pub(in crate::log) epoch: LeaderEpoch,
    pub(in crate::log) first: Offset,
    pub(in crate::log) last: Offset,
}

/// Facts about the batches of a segment, collected while they were written or verified.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(in crate::log) struct Contents {
    /// The offset that the batches must reach; `None` if it is unknown.
    pub(in crate::log) end: Option<Offset>,
    /// Every batch is counted, so `offset_sum`, `compacted` and `has_producers` are exact.
    pub(in crate::log) complete: bool,
    /// Wrapping sum of the base offsets: shows one that moved within a gap left by compaction.
    pub(in crate::log) offset_sum: i64,
    /// Wrapping sum of the batches' CRCs: shows a valid file that belongs to another log.
    pub(in crate::log) crc_sum: Option<u32>,
    /// Some offset has no record.
    pub(in crate::log) compacted: bool,
    /// Some batch has a producer id, so a missing snapshot does not mean "no producers".
    pub(in crate::log) has_producers: bool,
    pub(in crate::log) epochs: Vec<EpochRun>,
}

impl Contents {
    pub(in crate::log) fn empty(base: Offset) -> Self {
        Self { end: Some(base), complete: true, crc_sum: Some(0), ..Self::default() }
    }

    pub(in crate::log) fn add(&mut self, h: &BatchHeader) {
        self.compacted |= self.end.is_some_and(|end| end != h.base_offset)
            || h.records_count != h.last_offset_delta.wrapping_add(1);
        self.end = Some(h.next_offset());
        self.offset_sum = self.offset_sum.wrapping_add(h.base_offset);
        self.crc_sum = self.crc_sum.map(|sum| sum.wrapping_add(h.crc));
        self.has_producers |= h.has_producer_id();
        let epoch = h.partition_leader_epoch;
        self.add_run(EpochRun { epoch, first: h.base_offset, last: h.last_offset() });
    }

    pub(in crate::log) fn add_run(&mut self, new: EpochRun) {
        match self.epochs.last_mut() {
            Some(run) if run.epoch == new.epoch => run.last = new.last,
            _ => self.epochs.push(new),
        }
    }

    /// Adds the epochs that `known` has for unreadable `offsets`.
    pub(in crate::log) fn copy_epochs(&mut self, known: &Self, offsets: &Range<Offset>) {
        for run in &known.epochs {
            let first = run.first.max(offsets.start);
            let last = run.last.min(offsets.end - 1);
            if first <= last {
                self.add_run(EpochRun { first, last, ..*run });
            }
        }
    }

    /// Batches up to `to` belong here but could not be read.
    pub(in crate::log) fn add_unknown(&mut self, to: Offset) {
        (self.end, self.complete) = (Some(to), false);
    }

    /// The batches from `end` on were truncated.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.add_unknown(end);
        self.epochs.retain(|run| run.first < end);
        if let Some(run) = self.epochs.last_mut() {
            run.last = run.last.min(end - 1);
        }
    }

    pub(in crate::log) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let run = self.epochs.get(self.epochs.partition_point(|run| run.last < offset))?;
        (run.first <= offset).then_some(run.epoch)
    }

    /// No offset from `from` up to the result is known to have another epoch than `epoch`.
    pub(super) fn epoch_end(&self, epoch: LeaderEpoch, from: Offset) -> Offset {
        let later = &self.epochs[self.epochs.partition_point(|run| run.last < from)..];
        later.iter().find(|run| run.epoch != epoch).map_or(Offset::MAX, |run| run.first)
    }
}

/// The content of a `.summary` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::log) struct Summary {
    pub(in crate::log) base: Offset,
    pub(in crate::log) size: u64,
    /// The base of the following segment; `None` if this was the active one.
    pub(in crate::log) next: Option<Offset>,
    pub(in crate::log) index_bytes: (u64, u64),
    pub(in crate::log) max: Stamp,
    /// The checksum of the transaction index; `None` if that was never verified.
    pub(in crate::log) txn_sum: Option<u32>,
    /// Offset and CRC of a producer snapshot, whose content does not say which offset it is for.
    pub(in crate::log) snapshot: Option<(Offset, u32)>,
    pub(in crate::log) contents: Contents,
}

impl Summary {
    pub(in crate::log) fn text(&self) -> String {
        let Self { base, size, index_bytes: (index, times), max: (stamp, at), .. } = self;
        let Contents { end, complete, offset_sum, crc_sum, compacted, has_producers, epochs } =
            &self.contents;
        let (next, end) = (self.next.unwrap_or(-1), end.unwrap_or(-1));
        let txn_sum = self.txn_sum.map_or(-1, i64::from);
        let crc_sum = crc_sum.map_or(-1, i64::from);
        let (snapshot, crc) = self.snapshot.unwrap_or((-1, 0));
        let mut body = format!(
            "{base} {size} {next} {index} {times} {stamp} {at} {txn_sum} {snapshot} {crc} \
             {end} {complete} {offset_sum} {compacted} {has_producers} {crc_sum}\n"
        );
        for run in epochs {
            _ = writeln!(body, "{} {} {}", run.epoch, run.first, run.last);
        }
        checksummed(&body)
    }

    pub(in crate::log) fn parse(text: &str) -> Option<Self> {
        let mut lines = verified(text)?.lines();
        let w = &mut lines.next()?.split(' ');
        let known = |offset: Offset| (offset >= 0).then_some(offset);
        let run = |line: &str| {
            let w = &mut line.split(' ');
            Some(EpochRun { epoch: field(w)?, first: field(w)?, last: field(w)? })
        };
        Some(Self {
            base: field(w)?,
            size: field(w)?,
            next: known(field(w)?),
            index_bytes: (field(w)?, field(w)?),
            max: (field(w)?, field(w)?),
            txn_sum: u32::try_from(field::<i64>(w)?).ok(),
            snapshot: known(field(w)?).zip(Some(field(w)?)),
            contents: Contents {
                end: known(field(w)?),
                complete: field(w)?,
                offset_sum: field(w)?,
                compacted: field(w)?,
                has_producers: field(w)?,
                crc_sum: field(w),
                epochs: lines.map(run).collect::<Option<_>>()?,
            },
        })
    }
}
