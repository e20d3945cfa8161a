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
        dir::future,
        integrity::{self, Interrupted, LogAccess, ScrubScope},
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
        let is_intact = match self.by_id(copy.key.0, copy.key.1) {
            None => false,
            Some(slot) => match self.is_intact_below(&slot, copy.end) {
                Err(Interrupted::Changed) => return false,
                Err(Interrupted::Log(e)) if e.is_retriable() => return false,
                done => done.unwrap_or(false),
            },
        };
        self.settle_cancelled(|other| other.unique == copy.unique, is_intact);
        true
    }

    fn is_intact_below(&self, slot: &Slot, end: Offset) -> Result<bool, Interrupted> {
        let current = Current(self, slot);
        let mut pace = |bytes| {
            thread::sleep(Duration::from_micros(bytes / SCRUB_BYTES_PER_MICROSECOND));
            !self.moves.is_stopped()
        };
        integrity::scrub(&current, ScrubScope::All, self.clock.now(), &mut pace)?;
        current.with(|log| Ok(log.corruption().iter().all(|range| range.from >= end)))
    }

    /// Settles the future replicas of `key` without a read-back, as the replica is taken out.
    pub(in crate::replica) fn end_cancelled(&self, key: Key, is_given_up: bool) {
        self.settle_cancelled(|copy| copy.key == key, is_given_up);
    }

    /// Deletes the `chosen` ones of those that still wait, or makes them strays.
    pub(super) fn settle_cancelled(&self, chosen: impl Fn(&Cancelled) -> bool, may_delete: bool) {
        let mut waiting = self.moves.cancelled.lock().unwrap_or_else(PoisonError::into_inner);
        let copies: Vec<_> = waiting.extract_if(.., |copy| chosen(copy)).collect();
        drop(waiting);

        for Cancelled { id, dir, unique, delete_delay_ms, .. } in copies {
            let log_dir = Arc::clone(&self.dirs()[dir].log_dir);
            let due = self.clock.now().mono.after_ms(delete_delay_ms);
            self.dirs()[dir].log_dir.run(move || {
                if !may_delete {
                    future::keep_set_aside(&log_dir, &id, unique);
                } else if let Err(e) = future::drop_set_aside(&log_dir, &id, unique, due) {
                    tracing::warn!(partition = %id, "Failed to delete the future replica: {e}");
                }
            });
        }
    }
}
