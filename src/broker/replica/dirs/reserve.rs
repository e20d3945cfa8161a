//! The disk space that an operator's move may take. Nobody needs its copy yet, so it pauses at the
//! reserve of a restore, before the other topics on that disk fail. The balancer plans with a limit
//! of its own (`balanced`).

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::{
    base::{NodeId, TopicPartition, ports::Space},
    log::LogDir,
    metadata::PartitionRegistration,
    replica::{
        fetcher::plan::Key,
        partition::{
            Partition,
            restore::{available_bytes, reserved_bytes},
        },
        table::ReplicaTable,
    },
};

/// Why a move is paused.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{dir} has {free_mib} MiB free, and a move leaves {reserved_mib} MiB to other topics")]
pub(crate) struct Pause {
    dir: String,
    free_mib: u64,
    reserved_mib: u64,
}

#[derive(Debug, Default)]
struct Claim {
    /// The free space when copying began.
    usable_before: Option<u64>,
    pause: Option<Pause>,
    /// The size of the ISR, for an adding replica.
    in_sync: usize,
}

/// The copies of one kind that may be paused.
#[derive(Debug, Default)]
pub(in crate::replica) struct OptionalCopies(Mutex<BTreeMap<Key, Claim>>);

impl OptionalCopies {
    fn claims(&self) -> MutexGuard<'_, BTreeMap<Key, Claim>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, key: Key) {
        self.claims().insert(key, Claim::default());
    }

    pub(in crate::replica) fn end(&self, key: Key) {
        self.claims().remove(&key);
    }

    pub(super) fn resume(&self, key: Key) {
        self.claims().entry(key).and_modify(|claim| claim.pause = None);
    }

    /// Whether the copy of `key` may write `bytes` to `dir`.
    pub(super) fn admit(&self, key: Key, id: &TopicPartition, dir: &LogDir, bytes: u64) -> bool {
        // A disk that has failed also fails the append.
        let space = dir.fs().space(dir.path()).unwrap_or(Space { total: 0, usable: 0 });
        let mut claims = self.claims();
        let Some(claim) = claims.get_mut(&key) else { return true };

        let before = *claim.usable_before.get_or_insert(space.usable);
        let pause = (available_bytes(space, before) < bytes).then(|| Pause {
            dir: dir.path().display().to_string(),
            free_mib: space.usable >> 20,
            reserved_mib: reserved_bytes(space, before).div_ceil(1 << 20),
        });
        if let (None, Some(why)) = (&claim.pause, &pause) {
            tracing::warn!(
                partition = %id,
                "Pausing the replica move: {why}. Free or add disk space, or cancel the move"
            );
        }
        claim.pause = pause;
        claim.pause.is_none()
    }
}

/// Whether `me` is being added to a partition that is fully replicated without it.
fn is_optional(p: &PartitionRegistration, me: NodeId) -> bool {
    p.adding().contains(&me)
        && !p.isr.contains(&me)
        && !p.elr().contains(&me)
        && p.replicas.iter().all(|id| p.isr.contains(id) || p.adding().contains(id))
}

impl ReplicaTable {
    /// Takes the new registration of a replica of this broker.
    pub(in crate::replica) fn note_adding(&self, key: Key, new: &PartitionRegistration) {
        match is_optional(new, self.node_id) {
            true => self.moves.adding.claims().entry(key).or_default().in_sync = new.isr.len(),
            false => self.moves.adding.end(key),
        }
    }

    /// Whether the lagging follower `partition` is an adding replica that must wait for space.
    pub(super) fn pauses_adding(&self, key: Key, partition: &Partition) -> bool {
        let adding = &self.moves.adding;
        let in_sync = adding.claims().get(&key).map(|claim| claim.in_sync);
        // Below the minimum, producers may be waiting for this replica.
        if in_sync.is_none_or(|count| count < partition.wanted_isr()) {
            adding.resume(key);
            return false;
        }
        !adding.admit(key, partition.log.topic_partition(), partition.log.dir(), 1)
    }

    /// The moves that wait for space. Takes no partition lock and no I/O.
    pub(crate) fn paused_moves(&self) -> Vec<(TopicPartition, Pause)> {
        let mut paused = Vec::new();
        for copies in [&self.moves.futures, &self.moves.adding] {
            let claims = copies.claims();
            paused.extend(claims.iter().filter_map(|(key, c)| Some((*key, c.pause.clone()?))));
        }

        let name = |(key, why): (Key, Pause)| Some((self.by_id(key.0, key.1)?.id(), why));
        paused.into_iter().filter_map(name).collect()
    }
}
