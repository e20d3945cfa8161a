//! Whether a batch still has the leader epoch that it was written with, in a segment without a summary.
//!
//! A batch's CRC does not cover its epoch, and replicas compare epochs to find where their logs
//! diverge. The manifest has a checksum, but only the last committed epoch. The epoch file has all
//! epochs, but may itself be corrupt or stale, so it overrules only a batch that breaks the order.
//! The partition's leader epoch in the metadata is an upper bound.
//!
//! A flipped bit goes unnoticed if the result is plausible: an epoch that the partition has had, or
//! may have had since the broker's last metadata. The same holds for an offset that only leaves a
//! gap in a compacted topic.

use std::ops::Range;

use crate::{
    base::{LeaderEpoch, Offset},
    log::{
        epochs::Epochs,
        integrity::Expected,
        segment::summary::{Contents, EpochRun},
    },
};

/// From this size on, a rise by one bit is not taken for elections that the epoch file has missed.
pub(super) const SUSPECT_RISE: LeaderEpoch = 1024;

pub(super) struct EpochEvidence {
    expected: Expected,
    file: Epochs,
    previous: Option<LeaderEpoch>,
    /// The manifest's epoch begins in this segment, and no batch has had it yet.
    awaits_last_epoch: bool,
}

impl EpochEvidence {
    pub(super) fn new(base: Offset, expected: Expected, file: Epochs) -> Self {
        let awaits_last_epoch = expected.last_epoch.is_some_and(|(_, start)| start >= base);
        Self { expected, file, previous: None, awaits_last_epoch }
    }

    /// The epoch that the next batch was written with: `found`, unless the evidence refutes that.
    pub(super) fn judge(
        &mut self,
        offset: Offset,
        found: LeaderEpoch,
        following: Option<LeaderEpoch>,
    ) -> LeaderEpoch {
        let refuted = || {
            self.by_manifest(offset, found, following)
                .or_else(|| self.by_file(offset, found, following))
                .or_else(|| self.by_metadata(found, following))
        };
        let epoch = (found >= 0).then(refuted).flatten().unwrap_or(found);

        self.awaits_last_epoch &= self.expected.last_epoch.is_some_and(|(last, _)| found != last);
        self.previous = Some(epoch);
        epoch
    }

    fn by_manifest(
        &self,
        offset: Offset,
        found: LeaderEpoch,
        following: Option<LeaderEpoch>,
    ) -> Option<LeaderEpoch> {
        let (last, _) = self.expected.last_epoch.filter(|(_, start)| *start <= offset)?;

        // An older version of the file, with records that were truncated since.
        let is_outdated = self.awaits_last_epoch && found < last;
        let is_flipped = offset < self.expected.acknowledged
            && differ_in_one_bit(found, last)
            && ![self.previous, following].contains(&Some(found));
        (is_outdated || is_flipped).then_some(last)
    }

    fn by_file(
        &self,
        offset: Offset,
        found: LeaderEpoch,
        following: Option<LeaderEpoch>,
    ) -> Option<LeaderEpoch> {
        // Without a file, an epoch is taken to last as long as that is plausible.
        let filed = self.file.epoch_at(offset).or(self.previous);
        let filed = filed.filter(|filed| differ_in_one_bit(*filed, found))?;
        let is_recorded =
            self.expected.last_epoch.is_some_and(|(last, start)| last == found && start <= offset);
        if self.previous == Some(found) || is_recorded {
            return None;
        }

        let low = self.previous.unwrap_or(0);
        let next = following.unwrap_or_else(|| self.highest_plausible(offset, filed));
        // Earlier batches may have the last epoch too: its start moves with the log start offset.
        let later = self.expected.last_epoch.filter(|(_, start)| offset < *start);
        let high = later.map_or(next, |(last, _)| next.min(last));
        let restores_order = (low..=high).contains(&filed) && !(low..=high).contains(&found);
        restores_order.then_some(filed)
    }

    /// The highest epoch that a last batch can have, if the epoch file says `filed`.
    ///
    /// The file and the metadata may both be stale. So the metadata's bound counts only where the
    /// file begins an epoch at this batch, and only after a power cut: the flush of a synced topic
    /// saves the file first if there is space. After a kill, an unflushed batch must survive too.
    fn highest_plausible(&self, offset: Offset, filed: LeaderEpoch) -> LeaderEpoch {
        let plausible = filed.saturating_add(SUSPECT_RISE - 1);
        let begins_epoch = self.file.epoch_at(offset - 1).is_some_and(|before| before < filed);
        let max =
            self.expected.epoch_max.filter(|_| begins_epoch && !self.expected.writes_survived);
        max.map_or(plausible, |max| max.min(plausible))
    }

    /// For a segment's last batch. If it has a predecessor, the metadata must be too far below it to
    /// be merely stale.
    fn by_metadata(
        &self,
        found: LeaderEpoch,
        following: Option<LeaderEpoch>,
    ) -> Option<LeaderEpoch> {
        let max = self.expected.epoch_max.filter(|max| following.is_none() && found > *max)?;
        if self.previous.is_some() && found < max.saturating_add(SUSPECT_RISE / 2) {
            return None;
        }

        let unflipped = (0..LeaderEpoch::BITS - 1).map(|bit| found & !(1 << bit));
        let mut possible = unflipped.filter(|epoch| *epoch <= max && Some(*epoch) >= self.previous);
        possible.next().filter(|_| possible.next().is_none())
    }
}

/// What `epochs` says of `offsets`.
pub(super) fn runs_in(epochs: &Epochs, offsets: &Range<Offset>) -> Vec<EpochRun> {
    let starts = epochs.starts();
    let ends = starts.iter().skip(1).map(|(_, start)| *start).chain([Offset::MAX]);
    let runs = starts.iter().zip(ends).map(|(&(epoch, start), end)| EpochRun {
        epoch,
        first: start.max(offsets.start),
        last: end.min(offsets.end) - 1,
    });
    runs.filter(|run| run.first <= run.last).collect()
}

const fn differ_in_one_bit(a: LeaderEpoch, b: LeaderEpoch) -> bool {
    (a ^ b).count_ones() == 1
}

/// `runs`, with the epoch file's for the `offsets` that compaction has emptied. Only an older version
/// of the segment has batches there, so a wrong epoch file refutes none of the right ones.
pub(super) fn fill_gaps(
    runs: &[EpochRun],
    file: &Epochs,
    offsets: &Range<Offset>,
) -> Vec<EpochRun> {
    let mut filled = Contents::default();
    let (mut from, mut low) = (offsets.start, 0);
    for next in runs.iter().map(Some).chain([None]) {
        let (to, high) = next.map_or((offsets.end, LeaderEpoch::MAX), |run| (run.first, run.epoch));
        let in_gap = (from < to).then(|| runs_in(file, &(from..to))).into_iter().flatten();
        in_gap.filter(|run| (low..=high).contains(&run.epoch)).for_each(|run| filled.add_run(run));

        if let Some(run) = next {
            filled.add_run(*run);
            (from, low) = (run.last + 1, run.epoch);
        }
    }
    filled.epochs
}
