//! How a leader learns of its successor without the metadata log.
//!
//! Each broker applies an election at its own pace. A former leader whose metadata is behind, for
//! milliseconds or for as long as its metadata disk is full or frozen, would return end offsets
//! below those that the new leader has committed. So a broker that is *in doubt* queries the other
//! replicas for the leader (`succession_driver`): before it responds to ListOffsets, and
//! periodically while it lacks metadata that the controller has. A successor commits nothing before
//! it knows its own epoch, so a query that is sent after a request has arrived finds every one that
//! matters.
//!
//! A broker is in doubt without a lease, as it may have been fenced. It is also in doubt once it
//! has given the controller a reason for an election, which then does not wait for the lease.
//!
//! Invariants:
//! - A leader gives up only on proof: another leader, or none, in a later epoch of the same topic
//!   id. Silence and errors prove nothing, so a broker that is only slow keeps serving.
//! - It then rejects requests, but keeps its role and its log. Only metadata changes those.
//!
//! Rejected: refusing reads without a lease, which turns a controller outage into one of the
//! partitions; and fencing a broker for its lag, which would add elections to an overload.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::channel::{mpsc, oneshot};

use super::{
    partition::{Partition, Role},
    table::{ReplicaTable, Slot},
};
use crate::base::{ErrorCode, LeaderEpoch, Mono, NodeId, PartitionId, Uuid};

/// Longer than a lease. One that is valid after this time began with a later heartbeat, and so with
/// the metadata of the election.
const LINGER: Duration = Duration::from_secs(1);

/// A partition by topic id.
pub(crate) type Key = (Uuid, PartitionId);
/// Partitions that this broker leads, with their epochs.
pub(crate) type Epochs = BTreeMap<Key, LeaderEpoch>;

/// A reason for an election that this broker has given. Each is one bit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    /// It reports a full or stalled directory, or a corrupt log.
    Unfit = 1,
    /// It proposes a handover.
    Handover = 2,
}

/// Whether an election may have happened although the lease is valid. A state machine.
#[derive(Debug, Default)]
pub(super) struct ElectionSuspicion {
    causes: AtomicU8,
    until: AtomicU64,
}

impl ElectionSuspicion {
    /// To be called before the controller hears of a cause, and after that has ended.
    pub(super) fn set(&self, cause: Cause, applies: bool, now: Mono) {
        let bit = cause as u8;
        if applies {
            self.causes.fetch_or(bit, SeqCst);
        } else if self.causes.load(SeqCst) & bit != 0 {
            // In this order, a reader sees one of the two.
            self.until.fetch_max(now.after(LINGER).0, SeqCst);
            self.causes.fetch_and(!bit, SeqCst);
        }
    }

    fn lasts(&self, now: Mono) -> bool {
        self.causes.load(SeqCst) != 0 || now.0 < self.until.load(SeqCst)
    }
}

/// The leadership of a partition, as another replica knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Successor {
    /// `None` if the partition is offline.
    pub(crate) leader: Option<NodeId>,
    pub(crate) epoch: LeaderEpoch,
}

/// A query for one broker. Its sender waits until this is dropped.
#[derive(Debug)]
pub(super) struct Check {
    pub(super) peer: NodeId,
    pub(super) epochs: Epochs,
    /// A client waits for it, and must not wait for a slow peer.
    pub(super) is_urgent: bool,
    pub(super) done: oneshot::Sender<()>,
}

/// The state of one broker.
#[derive(Debug, Default)]
pub(super) struct Succession {
    pub(super) suspicion: ElectionSuspicion,
    /// The last lease that was granted waits for metadata.
    pub(super) awaits_metadata: AtomicBool,
    /// The driver takes them at once, and drops the urgent ones of a peer that is slow.
    pub(super) checks: OnceLock<mpsc::UnboundedSender<Check>>,
    /// With the time at which each became known.
    successors: Mutex<BTreeMap<Key, (Successor, Mono)>>,
    /// Spares requests that lock.
    has_successors: AtomicBool,
}

impl Succession {
    fn successors(&self) -> MutexGuard<'_, BTreeMap<Key, (Successor, Mono)>> {
        self.successors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a partition that this broker leads by its metadata may have another leader.
pub(crate) fn is_in_doubt(table: &ReplicaTable) -> bool {
    let (brokers, now) = (&table.brokers, table.clock.now().mono);
    !brokers.has_lease(now)
        || brokers.succession.suspicion.lasts(now)
        || brokers.handovers.is_leaving()
}

/// Has `peer` queried. The receiver completes, as cancelled, once the partitions for which it knows
/// a successor reject requests, or the query has failed.
pub(crate) fn check(
    table: &ReplicaTable,
    peer: NodeId,
    epochs: Epochs,
    is_urgent: bool,
) -> oneshot::Receiver<()> {
    let (done, receiver) = oneshot::channel();
    if let Some(checks) = table.brokers.succession.checks.get() {
        // The driver is gone when the broker stops.
        _ = checks.unbounded_send(Check { peer, epochs, is_urgent, done });
    }
    receiver
}

/// Whether [`successor`] can find any.
pub(crate) fn has_successors(table: &ReplicaTable) -> bool {
    table.brokers.succession.has_successors.load(SeqCst)
}

/// Who has replaced this broker as the leader of a partition, in a later epoch than `known`.
pub(crate) fn successor(table: &ReplicaTable, key: Key, known: LeaderEpoch) -> Option<Successor> {
    let successors = has_successors(table).then(|| table.brokers.succession.successors())?;
    successors.get(&key).map(|(successor, _)| *successor).filter(|s| s.epoch > known)
}

/// The query for each broker: the partitions of `slots` that this one leads, with their epochs.
pub(super) fn epoch_queries(slots: &[Arc<Slot>]) -> BTreeMap<NodeId, Epochs> {
    let mut queries: BTreeMap<NodeId, Epochs> = BTreeMap::new();
    for slot in slots {
        let Ok(partition) = slot.try_lock() else { continue };
        let key = (slot.topic_id, slot.partition);
        for remote in partition.leader().into_iter().flat_map(|leader| leader.remotes()) {
            queries.entry(remote.id).or_default().insert(key, partition.leader_epoch);
        }
    }
    queries
}

/// Applies what another replica knows of a partition. Returns whether that has just ended this
/// broker's leadership.
pub(super) fn learn(table: &ReplicaTable, key: Key, successor: Successor) -> bool {
    let Some(slot) = table.by_id(key.0, key.1) else { return false };
    let now = table.clock.now().mono;

    // The lock may be held on a stalled disk, and then the update comes later.
    slot.update(move |partition| {
        if !partition.is_succeeded_by(successor) {
            return false;
        }

        let state = &partition.brokers.succession;
        let mut successors = state.successors();
        let known = successors.entry(key).or_insert((successor, now));
        if known.0.epoch < successor.epoch {
            *known = (successor, now);
        }
        state.has_successors.store(true, SeqCst);
        drop(successors);

        partition.give_way()
    })
    .unwrap_or(false)
}

/// Forgets the successors that a later lease has overruled. The metadata is current then, while the
/// peer may have been behind itself, with the epochs of a topic from before it was created again.
pub(super) fn forget_successors(table: &ReplicaTable) {
    let now = table.clock.now().mono;
    if !table.brokers.has_lease(now) {
        return;
    }

    let state = &table.brokers.succession;
    let mut successors = state.successors();
    let mut forgotten = Vec::new();
    successors.retain(|key, (_, learned)| {
        let is_recent = now.since(*learned) < LINGER;
        forgotten.extend((!is_recent).then_some(*key));
        is_recent
    });
    state.has_successors.store(!successors.is_empty(), SeqCst);
    drop(successors);

    for slot in forgotten.into_iter().filter_map(|key| table.by_id(key.0, key.1)) {
        slot.update(|partition| {
            if let Role::Leader(leader) = &mut partition.role {
                leader.is_replaced = false;
            }
        });
    }
}

impl Partition {
    pub(super) fn is_succeeded_by(&self, successor: Successor) -> bool {
        self.leads()
            && successor.epoch > self.leader_epoch
            && successor.leader != Some(self.brokers.node_id)
    }

    /// Sends clients away until the metadata has caught up. Returns whether that is new.
    pub(super) fn give_way(&mut self) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        if std::mem::replace(&mut leader.is_replaced, true) {
            return false;
        }

        self.dismiss(ErrorCode::NotLeaderOrFollower);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubt_outlasts_its_last_cause_by_more_than_a_lease() {
        let at = |ms| Mono(0).after_ms(ms);
        let suspicion = ElectionSuspicion::default();
        let steps = [
            (Cause::Unfit, false, 0, false),
            (Cause::Unfit, true, 100, true),
            (Cause::Handover, true, 200, true),
            (Cause::Handover, false, 300, true),
            (Cause::Handover, false, 5000, true),
            (Cause::Unfit, false, 6000, true),
            (Cause::Unfit, false, 6999, true),
            (Cause::Unfit, false, 7000, false),
        ];
        for (cause, applies, ms, lasts) in steps {
            suspicion.set(cause, applies, at(ms));
            assert_eq!(suspicion.lasts(at(ms)), lasts, "at {ms} ms");
        }
    }
}
