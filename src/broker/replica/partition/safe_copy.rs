//! The one definition of a *safe copy*: a replica that has every record up to the leader's log end
//! at the time of the query, and has synced them on request.
//!
//! Membership in the ISR proves neither. A member may be `replica.lag.time.max.ms` behind. Below
//! `min.insync.replicas` the high watermark stands still, so a follower joins although it lacks
//! every `acks=1` record since. And a new replica has all its records in the page cache only.
//!
//! Invariants:
//! - A log end is an offset and the epoch of the record before it. A follower that has yet to
//!   truncate may have other records at those offsets, and they have another epoch.
//! - A replica that cannot be queried is unknown, and never safe.
//! - A move deletes a replica on this word, so it also has the copy read back (`integrity`).
//!
//! Rejected: syncing before a follower joins the ISR, which would slow every restart and still not
//! cover members that are behind; and a field in Fetch, which tools could not use.

use super::Partition;
use crate::{
    base::{LeaderEpoch, Now, Offset},
    log::LogError,
};

/// Where a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    /// The offset after the last record.
    pub offset: Offset,
    /// The leader epoch of the last record; -1 if there is none.
    pub last_epoch: LeaderEpoch,
}

impl Partition {
    /// May wait for the disk, to load the log.
    pub(in crate::replica) fn log_end(&mut self, now: Now) -> Result<LogEnd, LogError> {
        let offset = self.log.log_end_offset().max(self.log.log_start_offset());
        let last_epoch = match offset > self.log.log_start_offset() {
            true => self.log.epoch_at(offset - 1, now)?.unwrap_or(-1),
            false => -1,
        };
        Ok(LogEnd { offset, last_epoch })
    }

    /// Whether this log has the records of a log that ends at `end`, synced or not.
    pub(in crate::replica) fn holds(&mut self, end: LogEnd, now: Now) -> Result<bool, LogError> {
        if self.log_end(now)?.offset < end.offset {
            return Ok(false);
        }

        let has_none_to_compare = end.last_epoch < 0 || self.log.log_start_offset() >= end.offset;
        Ok(has_none_to_compare || self.log.epoch_at(end.offset - 1, now)? == Some(end.last_epoch))
    }
}
