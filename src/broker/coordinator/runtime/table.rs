//! The shards this broker leads, by partition, behind the module's only locks: the table (read),
//! then one slot; never two slots; never across an await. Synchronous.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, PoisonError},
};

use crossbeam_utils::sync::ShardedLock;

use super::calls::Token;
use crate::base::{
    ErrorCode, PartitionId,
    blocking::{Mutex, MutexGuard},
    contention::Contention,
};

/// What a slot is.
#[derive(Debug)]
pub enum Role<S> {
    /// The log is being replayed.
    Loading,
    /// Takes calls.
    Active(Box<S>),
    /// This broker may no longer lead. The load resumes after a pause, or at the next election.
    Failed,
    /// Led elsewhere: the slot has left the table.
    Gone,
}

/// One partition. `W` is who waits for a reply.
#[derive(Debug)]
pub struct Slot<W, S> {
    /// Leader epoch of the election.
    pub epoch: i32,
    pub role: Role<S>,
    /// Whether someone waits for the high watermark already.
    pub watching: bool,
    waiters: BTreeMap<Token, W>,
    next_token: Token,
}

impl<W, S> Slot<W, S> {
    fn new(epoch: i32, role: Role<S>) -> Self {
        Self { epoch, role, watching: false, waiters: BTreeMap::new(), next_token: 0 }
    }

    /// The shard, if it takes calls.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress`, `NotCoordinator`.
    pub fn shard(&mut self) -> Result<&mut S, ErrorCode> {
        match &mut self.role {
            Role::Active(shard) => Ok(shard),
            Role::Loading => Err(ErrorCode::CoordinatorLoadInProgress),
            Role::Failed | Role::Gone => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Keeps `waiter` until its reply comes.
    pub fn park(&mut self, waiter: W) -> Token {
        let token = self.next_token;
        self.next_token += 1;
        self.waiters.insert(token, waiter);
        token
    }

    /// Who waits for `token`; nobody if it got its reply.
    pub fn unpark(&mut self, token: Token) -> Option<W> {
        self.waiters.remove(&token)
    }
}

/// A slot that several may hold.
#[derive(Debug)]
pub struct SharedSlot<W, S>(Arc<Evictable<W, S>>);

#[derive(Debug)]
struct Evictable<W, S> {
    slot: Mutex<Slot<W, S>>,
    contention: Contention,
    /// After an eviction, takes the place of `slot`, whose holder may hang on a stalled disk.
    gone: OnceLock<Mutex<Slot<W, S>>>,
}

impl<W, S> Clone for SharedSlot<W, S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<W, S> SharedSlot<W, S> {
    pub fn lock(&self) -> MutexGuard<'_, Slot<W, S>> {
        loop {
            if let Some(gone) = self.0.gone.get() {
                return gone.lock();
            }
            let slot = self.0.contention.lock_unless(&self.0.slot, || self.is_evicted());
            if let Some(slot) = slot.filter(|_| !self.is_evicted()) {
                return slot;
            }
        }
    }

    /// Sends clients elsewhere for now. False if the load of `epoch` is no longer the current one.
    pub(super) fn suspend_load(&self, epoch: i32) -> bool {
        let mut slot = self.lock();
        let is_current = slot.epoch == epoch && matches!(slot.role, Role::Loading);
        if is_current {
            slot.role = Role::Failed;
        }
        is_current
    }

    /// False after a resignation, or if an election has begun another load.
    pub(super) fn resume_load(&self, epoch: i32) -> bool {
        let mut slot = self.lock();
        let is_current = slot.epoch == epoch && matches!(slot.role, Role::Failed);
        if is_current {
            slot.role = Role::Loading;
        }
        is_current
    }

    /// Whether a request should wait without a thread, before it locks the slot.
    pub(super) fn is_congested(&self) -> bool {
        self.0.contention.is_high() && !self.is_evicted()
    }

    /// Whether [`Table::evict`] removed it.
    #[must_use]
    pub(crate) fn is_evicted(&self) -> bool {
        self.0.gone.get().is_some()
    }
}

/// All slots.
#[derive(Debug)]
pub struct Table<W, S> {
    slots: ShardedLock<BTreeMap<PartitionId, SharedSlot<W, S>>>,
}

impl<W, S> Default for Table<W, S> {
    fn default() -> Self {
        Self { slots: ShardedLock::default() }
    }
}

impl<W, S> Table<W, S> {
    pub fn get(&self, partition: PartitionId) -> Option<SharedSlot<W, S>> {
        self.slots.read().unwrap_or_else(PoisonError::into_inner).get(&partition).cloned()
    }

    /// All slots, by partition.
    pub fn all(&self) -> Vec<(PartitionId, SharedSlot<W, S>)> {
        let slots = self.slots.read().unwrap_or_else(PoisonError::into_inner);
        slots.iter().map(|(p, slot)| (*p, slot.clone())).collect()
    }

    /// This broker leads `partition` since `epoch`. Gives the slot if it is to be loaded: a leader
    /// that stays leader in a higher epoch keeps its state.
    pub fn elect(&self, partition: PartitionId, epoch: i32) -> Option<SharedSlot<W, S>> {
        let mut slots = self.slots.write().unwrap_or_else(PoisonError::into_inner);
        let Some(shared) = slots.get(&partition).cloned() else {
            let slot = Mutex::new(Slot::new(epoch, Role::Loading));
            let shared = SharedSlot(Arc::new(Evictable {
                slot,
                contention: Contention::default(),
                gone: OnceLock::new(),
            }));
            slots.insert(partition, shared.clone());
            return Some(shared);
        };
        // The table must stay available while this waits.
        drop(slots);
        let mut slot = shared.lock();
        if epoch <= slot.epoch {
            return None;
        }
        slot.epoch = epoch;
        if !matches!(slot.role, Role::Failed) {
            return None;
        }
        slot.role = Role::Loading;
        drop(slot);
        Some(shared)
    }

    /// This broker no longer leads `partition` as of `epoch` (none: whatever the epoch, the
    /// partition is gone). Gives the slot that left the table; one of a later election stays.
    pub fn resign(&self, partition: PartitionId, epoch: Option<i32>) -> Option<SharedSlot<W, S>> {
        let shared = self.get(partition)?;
        let held = shared.lock();
        if epoch.is_some_and(|epoch| epoch < held.epoch) {
            return None;
        }
        self.slots.write().unwrap_or_else(PoisonError::into_inner).remove(&partition)
    }

    /// Removes the slot of `partition` without taking its lock. Its handles see it as gone.
    pub fn evict(&self, partition: PartitionId) {
        let removed = self.slots.write().unwrap_or_else(PoisonError::into_inner).remove(&partition);
        if let Some(shared) = removed {
            shared.0.gone.get_or_init(|| Mutex::new(Slot::new(-1, Role::Gone)));
        }
    }
}

/// The partition, of `count`, that keeps a group or a transactional id: Java's `String.hashCode`
/// over UTF-16 code units, made positive (`Utils.abs`, where the least number becomes 0).
#[must_use]
pub fn partition_for(id: &str, count: i32) -> PartitionId {
    let hash =
        id.encode_utf16().fold(0_i32, |h, unit| h.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let positive = hash.checked_abs().unwrap_or(0);
    positive % count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_placed_as_kafka_places_them() {
        // "polygenelubricants" hashes to Integer.MIN_VALUE.
        assert_eq!(partition_for("polygenelubricants", 50), 0);
        assert_eq!(partition_for("", 50), 0);
        // "test".hashCode() = 3556498, "hello".hashCode() = 99162322.
        assert_eq!(partition_for("test", 50), 3_556_498 % 50);
        assert_eq!(partition_for("hello", 50), 99_162_322 % 50);
        // Two UTF-16 units: 0xd83d * 31 + 0xde00.
        assert_eq!(partition_for("\u{1f600}", 50), (0xd83d * 31 + 0xde00) % 50);
    }

    #[test]
    fn elections_are_fenced_by_their_epoch() {
        let table = Table::<(), ()>::default();
        assert!(table.elect(3, 5).is_some());
        assert!(table.elect(3, 5).is_none(), "the same election again");
        assert!(table.elect(3, 7).is_none(), "still leader: the state stays");
        assert_eq!(table.get(3).unwrap().lock().epoch, 7);
        assert!(table.resign(3, Some(6)).is_none(), "an older resignation");
        assert!(table.get(3).is_some());
        assert!(table.resign(3, Some(8)).is_some());
        assert!(table.get(3).is_none());
        assert!(table.elect(3, 9).is_some());
        table.get(3).unwrap().lock().role = Role::Failed;
        assert!(table.elect(3, 10).is_some(), "a failed load is tried again");
        assert!(table.resign(3, None).is_some());
    }
}
