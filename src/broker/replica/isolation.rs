//! Whether this broker must assume that it has lost a partition without being notified.
//!
//! A broker that reaches no controller keeps the metadata that it had, and would name itself as the
//! leader for as long as a network partition lasts. Clients that query only this broker would never
//! learn of the election. So it *disowns* a partition once every replica that could succeed it has
//! stopped fetching from it: it names no leader, and rejects consumers.
//!
//! It disowns nothing where only the controllers are away, as the followers go on fetching; nor
//! where a majority of them refuses connections, as nobody can be elected, and the last broker of a
//! cluster should still serve reads. `node/isolation_driver` reaches the verdict.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;

use super::{partition::Partition, table::ReplicaTable};
use crate::base::{Mono, NodeId, PartitionId, Uuid};

/// What this broker has concluded while no controller responds. The default: nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The brokers that no longer fetch from it.
    pub silent: BTreeSet<NodeId>,
    /// The controllers may be electing leaders.
    pub may_be_replaced: bool,
}

#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// When each broker last fetched. Noted only without a lease, so it costs nothing otherwise.
    fetched: Mutex<BTreeMap<NodeId, Mono>>,
    verdict: ArcSwap<Verdict>,
    heartbeats: AtomicU64,
}

impl Isolation {
    /// How many heartbeats a controller has accepted.
    pub(super) fn heartbeats(&self) -> u64 {
        self.heartbeats.load(Relaxed)
    }
}

/// A controller has accepted a heartbeat. Over a long distance, its lease may have ended on the way.
pub fn note_heartbeat(table: &ReplicaTable) {
    table.brokers.isolation.heartbeats.fetch_add(1, Relaxed);
}

/// An authorized follower has sent a Fetch request, for any partitions.
pub(super) fn note_fetch(table: &ReplicaTable, follower: NodeId, now: Mono) {
    if table.brokers.is_alive(follower) {
        let fetched = &table.brokers.isolation.fetched;
        fetched.lock().unwrap_or_else(PoisonError::into_inner).insert(follower, now);
    }
}

/// Whether `follower` has not fetched for `silence`. The lease must have lapsed before that.
#[must_use]
pub fn is_silent(table: &ReplicaTable, follower: NodeId, silence: Duration) -> bool {
    let now = table.clock.now().mono;
    let fetched = table.brokers.isolation.fetched.lock().unwrap_or_else(PoisonError::into_inner);
    fetched.get(&follower).is_none_or(|at| now.since(*at) > silence)
}

/// Returns whether it differs from the last one.
pub fn set_verdict(table: &ReplicaTable, verdict: Verdict) -> bool {
    let current = &table.brokers.isolation.verdict;
    if **current.load() == verdict {
        return false;
    }

    let disowns = verdict.may_be_replaced;
    current.store(Arc::new(verdict));
    if disowns {
        // A fetch session reads an idle partition again only when it is woken.
        table.all().iter().for_each(|slot| slot.wake_readers());
    }
    true
}

/// Whether no controller responds, and some broker has stopped fetching.
#[must_use]
pub(crate) fn is_isolated(table: &ReplicaTable) -> bool {
    !table.brokers.isolation.verdict.load().silent.is_empty()
}

/// Whether this broker leads the partition by its metadata, but has disowned it.
#[must_use]
pub(crate) fn disowns(table: &ReplicaTable, topic: Uuid, partition: PartitionId) -> bool {
    let now = table.clock.now().mono;
    let slot = is_isolated(table).then(|| table.by_id(topic, partition)).flatten();
    slot.is_some_and(|slot| slot.try_lock().is_ok_and(|partition| partition.is_disowned(now)))
}

impl Partition {
    pub(super) fn is_disowned(&self, now: Mono) -> bool {
        if self.brokers.has_lease(now) {
            return false;
        }

        let verdict = self.brokers.isolation.verdict.load();
        let Some(leader) = self.leader().filter(|_| verdict.may_be_replaced) else { return false };
        let rivals = || leader.rivals(self.rivalry()).map(|rival| rival.id);
        // One that was down before is silent anyway, which shows no network partition.
        rivals().any(|id| self.brokers.is_alive(id))
            && rivals().all(|id| verdict.silent.contains(&id))
    }
}
