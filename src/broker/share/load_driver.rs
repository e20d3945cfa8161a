//! Loads a share partition from the share coordinator (`SharePartition.maybeInitialize`). May wait.
//!
//! Nobody notifies a leader that a group's offsets were altered or deleted. That happens only while
//! the group is empty, but the session of a hung member outlives its membership, and keeps the
//! share partition loaded. So a member that adds a partition to its session acquires nothing until
//! the share coordinator was queried again. An idle share partition is loaded again. One with locks
//! or unwritten changes is kept unless its state epoch is stale, which every reset makes it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use super::{
    partition::SharePartition,
    settings::OffsetReset,
    table_driver::{Inner, Role, Slot, member_error},
};
use crate::{
    base::{ErrorCode, LeaderEpoch, Offset},
    coordinator::share_state::persister::ShareKey,
    replica::partition::Isolation,
};

/// The pause before an unavailable share coordinator is retried.
const VERIFY_PAUSE: Duration = Duration::from_millis(100);

/// The state epoch and the leader epoch that an offset was resolved in.
type Epochs = (i32, LeaderEpoch);

/// Start offsets that `share.auto.offset.reset` resolved to and that no write has persisted yet.
///
/// A consumer closes its session when it has no partitions here, and opens another later. The share
/// partition is unloaded in between, and resolving `latest` again would skip what was produced
/// meanwhile. As in Kafka, the offset lasts until the group's last connection ends.
#[derive(Debug, Default)]
pub(super) struct ResetOffsets(Mutex<BTreeMap<ShareKey, (Epochs, Offset)>>);

impl ResetOffsets {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ShareKey, (Epochs, Offset)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, key: &ShareKey, epochs: Epochs) -> Option<Offset> {
        self.lock().get(key).filter(|(of, _)| *of == epochs).map(|(_, offset)| *offset)
    }

    pub(super) fn forget(&self, which: impl Fn(&ShareKey, LeaderEpoch) -> bool) {
        self.lock().retain(|key, ((_, leader_epoch), _)| !which(key, *leader_epoch));
    }
}

/// Queries the share coordinator, once.
pub(super) async fn load(inner: Arc<Inner>, slot: Arc<Slot>) {
    // Whoever lets go of what is led no longer may have come before it stood in the table.
    if !inner.leads(&slot) {
        inner.remove(&slot, ErrorCode::NotLeaderOrFollower);
        return;
    }
    let read = inner.persister.read(slot.key.clone(), slot.leader_epoch).await;
    let loaded = read.map_err(member_error).and_then(|kept| {
        if kept.start_offset >= 0 {
            return Ok((SharePartition::load(&kept, -1, slot.leader_epoch)?, None));
        }
        let epochs = (kept.state_epoch, slot.leader_epoch);
        let start = match inner.reset_offsets.get(&slot.key, epochs) {
            Some(start) => start,
            None => inner.first_offset(&slot)?,
        };
        Ok((SharePartition::load(&kept, start, slot.leader_epoch)?, Some((epochs, start))))
    });
    match loaded {
        Ok((partition, reset)) => {
            let mut state = slot.lock();
            if matches!(state.role, Role::Loading) {
                match reset {
                    Some(reset) => inner.reset_offsets.lock().insert(slot.key.clone(), reset),
                    None => inner.reset_offsets.lock().remove(&slot.key),
                };
                state.role = Role::Active(Box::new(partition));
                state.waiting.wake();
                // An earlier leader may have given something up.
                inner.settle(&slot, &mut state);
            }
        }
        Err(code) => {
            let ShareKey { group, topic, partition } = &slot.key;
            tracing::debug!(%group, %topic, partition, %code, "Failed to load a share partition");
            inner.remove(&slot, code);
        }
    }
}

/// Resumes acquisition if `state_epoch` is still the coordinator's, and else unloads `slot`.
async fn verify(inner: Arc<Inner>, slot: Arc<Slot>, state_epoch: i32) {
    while matches!(slot.lock().role, Role::Active(_)) {
        let summary = inner.persister.summary(slot.key.clone(), slot.leader_epoch).await;
        match summary.map_err(member_error) {
            Ok(summary) if summary.state_epoch == state_epoch => {
                let mut state = slot.lock();
                state.is_unverified = false;
                state.waiting.wake();
                return;
            }
            // Unloading would take the members' locks away.
            Err(ErrorCode::CoordinatorNotAvailable) => tokio::time::sleep(VERIFY_PAUSE).await,
            // With this code a waiting fetch loads it again.
            Ok(_) | Err(_) => inner.remove(&slot, ErrorCode::NotLeaderOrFollower),
        }
    }
}

impl Inner {
    /// A member begins to fetch from `slot`, whose offsets may have been reset since it was loaded.
    pub(super) fn refresh(self: &Arc<Self>, slot: &Arc<Slot>) {
        let mut state = slot.lock();
        match &state.role {
            Role::Active(_) if state.is_unverified => {}
            Role::Active(partition) if partition.is_idle() => {
                state.role = Role::Loading;
                self.runtime.spawn(load(Arc::clone(self), Arc::clone(slot)));
            }
            Role::Active(partition) => {
                let state_epoch = partition.state_epoch;
                state.is_unverified = true;
                self.runtime.spawn(verify(Arc::clone(self), Arc::clone(slot), state_epoch));
            }
            Role::Loading | Role::Gone(_) => {}
        }
    }

    fn leads(&self, slot: &Slot) -> bool {
        let replica = self.replicas.by_id(slot.key.topic, slot.key.partition);
        replica.is_some_and(|r| r.leader() == Some((self.replicas.node_id, slot.leader_epoch)))
    }

    /// Where a group begins of which nothing is kept (`startOffsetDuringInitialization`).
    fn first_offset(&self, slot: &Slot) -> Result<Offset, ErrorCode> {
        let replica = self.replicas.by_id(slot.key.topic, slot.key.partition);
        let replica = replica.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let now = self.clock.now();
        let timestamp = match self.settings.of(&slot.key.group).offset_reset {
            OffsetReset::Earliest => -2,
            OffsetReset::Latest => -1,
            OffsetReset::ByDuration(ms) => now.wall_ms.saturating_sub(ms).max(0),
        };
        let offset_for =
            |ts| replica.offset_for(-1, ts, Isolation::ReadUncommitted, now).map_err(|e| e.code);
        match offset_for(timestamp)?.offset {
            // Nothing is as new as that: it begins with what comes.
            -1 => Ok(offset_for(-1)?.offset),
            offset => Ok(offset),
        }
    }
}
