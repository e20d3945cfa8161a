//! The errors that clients get for corrupt records. Java's `poll` throws on CORRUPT_MESSAGE, so
//! that error is for records that are known to be lost. Until every other replica has said that it
//! lacks them too, the error is retriable.

use std::time::Duration;

use super::{ApiError, Isolation, Partition, Role};
use crate::{
    base::{ErrorCode, Now},
    log::CorruptRange,
    record::BatchHeader,
};

/// How long after its election a leader lets producers wait for a repair. It is well below their
/// default `delivery.timeout.ms`, as the other replicas may stay down.
const REPAIR_WAIT: Duration = Duration::from_secs(30);

/// The corrupt ranges that a repair could get from nowhere.
#[derive(Debug)]
pub(super) struct Lost(Vec<CorruptRange>);

impl Partition {
    /// A repair has ended. `ranges` are left, and no other replica has them.
    pub(in crate::replica) fn set_lost(&mut self, ranges: Vec<CorruptRange>) {
        self.lost = (!ranges.is_empty()).then(|| Box::new(Lost(ranges)));
    }

    /// `rejection` of a local read, as that reader gets it.
    pub(super) fn unless_repairable(&self, rejection: ApiError, isolation: Isolation) -> ApiError {
        if rejection.code != ErrorCode::CorruptMessage || isolation == Isolation::LogEnd {
            return rejection;
        }
        match self.is_repairable() {
            true => ApiError { code: ErrorCode::KafkaStorageError, ..rejection },
            false => rejection,
        }
    }

    /// Rejects a batch that may be the retry of one in a corrupt range, until the repair decides.
    pub(super) fn check_producer_is_known(
        &mut self,
        batch: &BatchHeader,
        now: Now,
    ) -> Result<(), ApiError> {
        let must_wait = batch.has_producer_id()
            && self.gaps.is_elected_within(REPAIR_WAIT, now.mono)
            && self.log.may_lack_batches_of(batch.producer_id, now)?
            && self.is_repairable();
        if !must_wait {
            return Ok(());
        }

        let message = "the leader cannot detect duplicates until its corrupt log is repaired from \
                       another replica: retry, and start the brokers that are down";
        Err(ApiError { message: Some(message.to_owned()), ..ErrorCode::KafkaStorageError.into() })
    }

    fn is_repairable(&self) -> bool {
        let has_peers = match &self.role {
            Role::Leader(leader) => !leader.remotes().is_empty(),
            Role::Follower(_) | Role::None => true,
        };
        let is_lost = self.lost.as_ref().is_some_and(|lost| lost.0 == self.log.corruption());
        (has_peers || self.is_tiered()) && !is_lost
    }
}
