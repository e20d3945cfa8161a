//! What a consumer is told of corrupt records. Java's `poll` throws on CORRUPT_MESSAGE, so that
//! error is for records that are known to be lost. Until every other replica has said that it
//! lacks them too, the error is retriable.

use super::{Isolation, Partition, Refusal, Role};
use crate::{base::ErrorCode, log::CorruptRange};

/// The corrupt ranges that a repair could get from nowhere.
#[derive(Debug)]
pub(super) struct Lost(Vec<CorruptRange>);

impl Partition {
    /// A repair has ended. `ranges` are left, and no other replica has them.
    pub(in crate::replica) fn set_lost(&mut self, ranges: Vec<CorruptRange>) {
        self.lost = (!ranges.is_empty()).then(|| Box::new(Lost(ranges)));
    }

    /// `refusal` of a local read, as that reader gets it.
    pub(super) fn unless_repairable(&self, refusal: Refusal, isolation: Isolation) -> Refusal {
        if refusal.code != ErrorCode::CorruptMessage || isolation == Isolation::LogEnd {
            return refusal;
        }
        let has_peers = match &self.role {
            Role::Leader(leader) => !leader.remotes().is_empty(),
            Role::Follower(_) | Role::None => true,
        };
        let is_lost = self.lost.as_ref().is_some_and(|lost| lost.0 == self.log.corruption());
        match (has_peers || self.is_tiered()) && !is_lost {
            true => Refusal { code: ErrorCode::KafkaStorageError, ..refusal },
            false => refusal,
        }
    }
}
