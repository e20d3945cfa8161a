//! The future replica of a cancelled move may be the only intact copy of some records. It is set
//! aside at once, so that another move can begin, and deleted once the current replica is scrubbed.
//!
//! Nothing of this is stored: after a restart, one that still waited is a stray.
//!
//! It also stays as a stray if the current replica is corrupt or offline, or if its topic is
//! deleted but can still be undeleted. A move whose future replica is corrupt is cancelled.

use std::{
    sync::{Arc, PoisonError},
    thread,
    time::Duration,
};

use crate::{
    base::{Offset, TopicPartition, Uuid},
    log::{
        Log, LogError,
        gate::Reason,
        integrity::{
            Interrupted, LogAccess,
            read_back::{self, ReadBack},
        },
    },
    replica::{
        fetcher::plan::Key,
        table::{ReplicaTable, Slot},
    },
    sched::pool::READ_BACKS,
};

const SCRUB_BYTES_PER_MICROSECOND: u64 = 200;
/// The pause after a scrub that a stalled disk or a change of the log has interrupted.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A future replica that was set aside.
#[derive(Debug, Clone)]
pub(super) struct Cancelled {
    pub(super) key: Key,
    pub(super) id: TopicPartition,
    pub(super) dir: usize,
    /// Names its directory.
    pub(super) unique: Uuid,
    /// Its log end offset.
    pub(super) end: Offset,
    pub(super) delete_delay_ms: i64,
    pub(super) is_started: bool,
}

/// The current replica's log, until it is deleted or closed.
struct Current<'a>(&'a ReplicaTable, &'a Slot);

impl LogAccess for Current<'_> {
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> Result<R, LogError>) -> Result<R, Interrupted> {
        let Self(table, slot) = *self;
        let mut partition = slot.lock_for_io().map_err(|_| Interrupted::Changed)?;
        // A deleted replica has resigned with the highest epoch.
        if table.moves.is_stopped() || partition.leader_epoch() == i32::MAX {
            return Err(Interrupted::Changed);
        }
        Ok(f(&mut partition.log)?)
    }
}

/// Reads the current replica back, and then deletes or keeps `copy`.
pub(super) async fn settle(table: Arc<ReplicaTable>, copy: Cancelled) {
    while !table.moves.is_stopped() {
        let (table, copy) = (Arc::clone(&table), copy.clone());
        if READ_BACKS.run(move || table.try_settle(&copy)).await.unwrap_or(false) {
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

impl ReplicaTable {
    /// False if it is to be tried again.
    fn try_settle(&self, copy: &Cancelled) -> bool {
        let proof = match self.by_id(copy.key.0, copy.key.1) {
            None => None,
            Some(slot) => match self.read_back_below(&slot, copy.end) {
                Err(Interrupted::Changed) => return false,
                Err(Interrupted::Log(e)) if e.is_retriable() => return false,
                done => done.ok().flatten(),
            },
        };
        self.settle_cancelled(
            |other| other.unique == copy.unique,
            proof.map(Reason::MoveCancelled),
        );
        true
    }

    fn read_back_below(&self, slot: &Slot, end: Offset) -> Result<Option<ReadBack>, Interrupted> {
        let mut pace = |bytes| {
            thread::sleep(Duration::from_micros(bytes / SCRUB_BYTES_PER_MICROSECOND));
            !self.moves.is_stopped()
        };
        read_back::scrub_below(&Current(self, slot), end, self.clock.now(), &mut pace)
    }

    /// Settles the future replicas of `key` without a read-back, as the replica is taken out.
    pub(in crate::replica) fn end_cancelled(&self, key: Key, decision: Option<Reason>) {
        self.settle_cancelled(|copy| copy.key == key, decision);
    }

    /// Deletes the `chosen` ones of those that still wait, or makes them strays without a `reason`.
    pub(super) fn settle_cancelled(
        &self,
        chosen: impl Fn(&Cancelled) -> bool,
        reason: Option<Reason>,
    ) {
        let mut waiting = self.moves.cancelled.lock().unwrap_or_else(PoisonError::into_inner);
        let copies: Vec<_> = waiting.extract_if(.., |copy| chosen(copy)).collect();
        drop(waiting);

        for Cancelled { id, dir, unique, delete_delay_ms, .. } in copies {
            let log_dir = Arc::clone(&self.dirs()[dir].log_dir);
            let due = self.clock.now().mono.after_ms(delete_delay_ms);
            self.dirs()[dir].log_dir.run(move || {
                let Some(reason) = reason else {
                    return log_dir.keep_set_aside(&id, unique);
                };
                if let Err(e) = log_dir.drop_set_aside(&id, unique, reason, due) {
                    tracing::warn!(partition = %id, "Failed to delete the future replica: {e}");
                }
            });
        }
    }
}
