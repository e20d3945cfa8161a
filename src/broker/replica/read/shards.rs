//! The fetch sessions of a broker behind several locks, so that fetches of different clients do not
//! wait for each other (`FetchSessionCache`). A session's id names its shard.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::session::{FINAL_EPOCH, FetchSessions, INITIAL_EPOCH, NO_SESSION, SessionParams};

const SHARDS_MAX: usize = 32;
/// Eviction chooses within one shard, which needs some sessions to choose from.
const SLOTS_PER_SHARD_MIN: usize = 30;

#[derive(Debug)]
pub(in crate::replica) struct SessionShards(Box<[Mutex<FetchSessions>]>);

impl SessionShards {
    /// With capacity for `slots` sessions in all.
    pub(in crate::replica) fn new(slots: usize) -> Self {
        let count = (slots / SLOTS_PER_SHARD_MIN).clamp(1, SHARDS_MAX);
        let own = |shard| slots / count + usize::from(shard < slots % count);
        let shard = |shard| Mutex::new(FetchSessions::shard(own(shard), shard, count));
        Self((0..count).map(shard).collect())
    }

    fn lock(&self, number: usize) -> MutexGuard<'_, FetchSessions> {
        self.0[number % self.0.len()].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The shard of the session `id`.
    pub(super) fn of(&self, id: i32) -> MutexGuard<'_, FetchSessions> {
        self.lock(id.unsigned_abs() as usize)
    }

    /// The shard that is to [`FetchSessions::begin`] the request. A new session goes to one with
    /// a free slot, if there is any.
    pub(super) fn route(
        &self,
        params: SessionParams,
        entropy: u64,
    ) -> MutexGuard<'_, FetchSessions> {
        let first = (entropy >> 48) as usize;
        if params.epoch == FINAL_EPOCH && params.id == NO_SESSION {
            return self.lock(first);
        }
        if params.epoch != INITIAL_EPOCH {
            return self.of(params.id);
        }
        self.of(params.id).close(params.id);
        let mut all = (first..first + self.0.len()).map(|number| self.lock(number));
        all.find(|shard| shard.has_room()).unwrap_or_else(|| self.lock(first))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{
        base::{ErrorCode, Mono, Uuid},
        replica::read::session::{PartitionFetch, ReadOptions},
    };

    fn begin(shards: &SessionShards, id: i32, epoch: i32, entropy: u64) -> Result<i32, ErrorCode> {
        let params = SessionParams { id, epoch, by_id: false, follower: None };
        let wanted = PartitionFetch {
            topic: "t".into(),
            topic_id: Uuid::ZERO,
            partition: 0,
            fetch_offset: 0,
            max_bytes: 1,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
        };
        let begun = shards.route(params, entropy).begin(
            ReadOptions::default(),
            params,
            vec![wanted],
            vec![],
            Mono(0),
            entropy,
        );
        begun.map(|context| context.session_id)
    }

    #[test]
    fn every_slot_is_usable_and_every_session_is_found_again() {
        for (slots, entropy) in [(0, 0), (1, 0), (100, 0), (1000, u64::MAX), (1000, 77)] {
            let shards = SessionShards::new(slots);
            let ids: BTreeSet<_> =
                (0..slots).map(|_| begin(&shards, 0, 0, entropy).unwrap()).collect();
            assert!(ids.len() == slots && ids.iter().all(|id| *id > 0));
            assert_eq!(begin(&shards, 0, 0, entropy), Ok(NO_SESSION));
            for id in ids {
                assert_eq!(begin(&shards, id, 1, entropy), Ok(id));
                assert_ne!(begin(&shards, id, 0, 5), Ok(NO_SESSION), "it takes its own slot");
            }
        }
    }
}
