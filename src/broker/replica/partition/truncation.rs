//! Whether a follower may truncate its log to match the leader's. A cleanly elected leader has every
//! committed record, so one that lacks any has lost data, and the follower's may be the last copy.
//!
//! Such a leader is replaced if it has committed nothing new. Otherwise its followers refuse to
//! truncate, and the operator chooses one of the logs.

use super::{Partition, report::ReportReason};
use crate::{
    base::{Now, Offset},
    log::LogError,
    replica::settings::Writers,
};

impl Partition {
    /// Returns whether the log may be truncated to `to`, after setting aside any records there that
    /// may have been committed. The leader has committed nothing from `leader_committed` on.
    pub(super) fn prepare_truncation(
        &mut self,
        to: Offset,
        leader_committed: Offset,
        now: Now,
    ) -> Result<bool, LogError> {
        // Truncating a lost tail discards nothing.
        let (from, end) = (to.max(self.log.log_start_offset()), self.log.intact_end());
        if from >= end {
            return Ok(true);
        }
        // The high watermark may come from an old checkpoint, so after an unclean election the
        // records above it are set aside too. A mirror's leader holds only what its source committed.
        let superseded = self.log.epoch_at(end - 1, now)? < self.unclean_epoch || self.leads();
        if !superseded && from >= self.high_watermark {
            return Ok(true);
        }
        let mirrored = self.settings.writers != Writers::Clients;
        // This log is the short one. An older version of it may hold records that were never committed.
        let outdated = end < self.high_watermark && self.high_watermark <= leader_committed;
        if superseded || mirrored || outdated || self.settings.unclean_leader_election {
            self.log.set_aside_from(from, now)?;
            self.set_report_reason(None);
            return Ok(true);
        }
        // Once the leader has committed other records at these offsets, either choice loses some.
        let replaceable = leader_committed <= to;
        self.set_report_reason(replaceable.then_some(ReportReason::ShortLeader));
        tracing::error!(
            partition = %self.log.topic_partition(),
            leader = self.follows().map(|id| id.0),
            "Refusing to truncate to offset {to}, below the high watermark {}: the leader lacks \
             committed records although no unclean election took place. If this persists, either \
             keep this replica's log (stop the brokers in the ISR, then run \
             kafka-leader-election.sh --election-type unclean) or accept the leader's (set \
             unclean.leader.election.enable=true on the topic). The other records are set aside",
            self.high_watermark,
        );
        Ok(false)
    }
}
