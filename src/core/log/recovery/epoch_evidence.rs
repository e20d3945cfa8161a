//! Whether a batch still has the leader epoch that it was written with, in a segment without a summary.
//!
//! A batch's CRC does not cover its epoch, and replicas compare epochs to find where their logs
//! diverge. The manifest has a checksum, but only the last committed epoch. The epoch file has all
//! epochs, but may itself be corrupt or stale, so it overrules only a batch that breaks the order.

use crate::{
    base::{LeaderEpoch, Offset},
    log::{epochs::Epochs, integrity::Expected},
};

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
        let filed = self.file.epoch_at(offset).filter(|filed| differ_in_one_bit(*filed, found))?;
        if self.previous == Some(found) {
            return None;
        }

        let low = self.previous.unwrap_or(0);
        let next = following.or(self.expected.epoch_max).unwrap_or(LeaderEpoch::MAX);
        let later = self.expected.last_epoch.filter(|(_, start)| offset < *start);
        let high = later.map_or(next, |(last, _)| next.min(last - 1));
        let restores_order = (low..=high).contains(&filed) && !(low..=high).contains(&found);
        restores_order.then_some(filed)
    }
}

const fn differ_in_one_bit(a: LeaderEpoch, b: LeaderEpoch) -> bool {
    (a ^ b).count_ones() == 1
}
