//! The clean stop of the logs. Closing one takes about nine syncs, so a directory with several is
//! synced twice as a whole instead, where its file system allows that.

use std::{collections::BTreeMap, sync::Arc, thread};

use super::{
    maintenance_driver::Work,
    table::{ReplicaTable, Slot},
};
use crate::{
    base::Now,
    log::{CleanEntry, Closing, LogDir, LogError, dir::buffered},
    sched::threads,
};

/// Logs are closed side by side by at most so many threads, which mostly wait for the disk.
const THREADS_MAX: usize = 16;

/// Closes every log and leaves the clean-shutdown marker in each directory where all went well.
/// May take long: to be called where blocking is allowed.
pub fn close_clean(table: &ReplicaTable, broker_epoch: i64) {
    stop_moves(table);
    (0..table.dirs().len()).for_each(|dir| close_dir(table, dir, broker_epoch));
}

/// As [`close_clean`], but leaves a directory that is or becomes stalled to the next start.
pub fn close_responsive(table: &Arc<ReplicaTable>, broker_epoch: i64) {
    stop_moves(table);
    for (index, dir) in table.dirs().iter().enumerate() {
        let table = Arc::clone(table);
        let close = move || close_dir(&table, index, broker_epoch);
        if dir.log_dir.is_stalled() || dir.log_dir.run(close).is_none() {
            tracing::warn!(dir = %dir.name, "Log directory is stalled: the next start recovers it");
        }
    }
}

/// Afterwards no replica changes its directory.
fn stop_moves(table: &ReplicaTable) {
    table.moves.stop();
    let moving = table.moves.all().into_iter().filter_map(|key| table.by_id(key.0, key.1));
    moving.for_each(|slot| drop(slot.try_lock()));
}

fn close_dir(table: &ReplicaTable, index: usize, broker_epoch: i64) {
    let (dir, slots) = (&table.dirs()[index], table.stored_in(index));
    slots.iter().for_each(|slot| slot.begin_closing());

    let closed = close_logs(&dir.log_dir, &slots, table.clock.now());
    let (mut entries, mut clean) = (BTreeMap::new(), true);
    for (slot, closed) in slots.iter().zip(closed) {
        match closed {
            // The directory is stalled.
            None => return,
            Some(Ok(entry)) => entries.extend(entry.map(|entry| (slot.id(), entry))),
            Some(Err(e)) => {
                tracing::error!(partition = %slot.id(), "Failed to close the log cleanly: {e}");
                clean = false;
            }
        }
        if let Some(copy) = slot.try_lock().ok().and_then(|state| state.future().cloned()) {
            // The next start looks through all of it.
            table.dirs()[copy.dir].log_dir.run(move || copy.lock().close_files());
        }
    }
    for work in [Work::RecoveryPoints, Work::HighWatermarks, Work::LogStarts] {
        work.run_in(table, index);
    }
    if !clean {
        // It needs no free space. A failure takes the directory offline, which logs it.
        _ = buffered::close(&dir.log_dir);
    }
    if clean
        && dir.log_dir.offline_reason().is_none()
        && let Err(e) = dir.log_dir.mark_clean(broker_epoch, &entries)
    {
        tracing::error!(dir = %dir.name, "The next start will run log recovery: {e}");
    }
}

/// The result of [`Log::close_clean`](crate::log::Log::close_clean) for each of `slots`, which are
/// in `dir`; `None` where that is stalled.
pub(super) fn close_logs(
    dir: &LogDir,
    slots: &[Arc<Slot>],
    now: Now,
) -> Vec<Option<Result<Option<CleanEntry>, LogError>>> {
    let begun = sync_together(dir, slots);
    side_by_side(slots, |at, slot| {
        let mut state = slot.try_lock().ok()?;
        Some(match begun.get(at).and_then(Option::as_ref) {
            Some(closing) => state.log.end_close(closing, now),
            None => state.log.close_clean(now),
        })
    })
}

/// For each of `slots` whose log is now complete and durable, what ends its close. The others are
/// closed on their own, which also reports what failed here.
fn sync_together(dir: &LogDir, slots: &[Arc<Slot>]) -> Vec<Option<Closing>> {
    let is_loaded = |slot: &&Arc<Slot>| slot.try_lock().is_ok_and(|p| !p.log.is_deferred());
    if !dir.prefers_volume_sync(slots.iter().filter(is_loaded).count()) {
        return Vec::new();
    }
    let begun = side_by_side(slots, |_, slot| slot.try_lock().ok()?.log.begin_close().ok()?);
    if !dir.sync_volume() {
        return Vec::new();
    }
    let continued = side_by_side(slots, |at, slot| {
        slot.try_lock().ok()?.log.continue_close(begun[at].as_ref()?).ok()
    });
    if !dir.sync_volume() {
        return Vec::new();
    }
    continued.into_iter().zip(begun).map(|(continued, begun)| continued.and(begun)).collect()
}

/// The results of `work` for each slot and its index, in order.
fn side_by_side<T: Send>(slots: &[Arc<Slot>], work: impl Fn(usize, &Slot) -> T + Sync) -> Vec<T> {
    // Even for a few logs: on a throttled disk, their syncs in a row would take minutes.
    // The simulation has no threads, which keeps its order of writes.
    let size = slots.len().div_ceil(threads::max().clamp(1, THREADS_MAX)).max(1);
    let part = |first: usize| -> Vec<T> {
        slots.iter().enumerate().skip(first).take(size).map(|(at, slot)| work(at, slot)).collect()
    };
    thread::scope(|scope| {
        let spawn =
            |first| (first, thread::Builder::new().spawn_scoped(scope, move || part(first)));
        let others: Vec<_> = (size..slots.len()).step_by(size).map(spawn).collect();
        let mut all = part(0);
        for (first, spawned) in others {
            all.extend(match spawned {
                Ok(thread) => thread.join().unwrap_or_else(|e| std::panic::resume_unwind(e)),
                Err(_) => part(first),
            });
        }
        all
    })
}
