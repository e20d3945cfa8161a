//! The periodic work on logs: retention, rolling by time, flushing by time, checkpoint files,
//! expiry of producers, removal of deleted files. One task for each directory, which
//! looks only at the logs that have files. Work that may touch the disk for long runs on the
//! blocking pool (`LogManager.java`).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet, time::Instant};

pub use super::close_driver::{close_clean, close_responsive};
use super::table::{ReplicaTable, Slot};
use crate::{
    base::{Offset, TopicPartition},
    log::{LogError, OffsetFile, integrity::Manifest},
};

/// Removals and flushes by time are looked for so often.
const TICK: Duration = Duration::from_secs(1);
/// With more logs in a directory, its manifest is written only along with the checkpoints.
const MANIFEST_EVERY_TICK_MAX: usize = 2000;
/// The disk is left to others for so many times as long as a part of a removal took.
const REST: u32 = 3;

/// How often each kind of work is done.
#[derive(Debug, Clone, Copy)]
pub struct Intervals {
    /// `log.retention.check.interval.ms`.
    pub retention: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermarks: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_points: Duration,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub log_starts: Duration,
    /// `producer.id.expiration.check.interval.ms`.
    pub producers: Duration,
}

/// Starts the tasks; they end when `stop` turns true.
pub fn start(
    tasks: &mut JoinSet<()>,
    table: Arc<ReplicaTable>,
    intervals: Intervals,
    stop: watch::Receiver<bool>,
) {
    for dir in 0..table.dirs().len() {
        start_in(tasks, Arc::clone(&table), dir, intervals, stop.clone());
    }
}

/// Each directory has its own tasks, which simply wait while it is stalled.
fn start_in(
    tasks: &mut JoinSet<()>,
    table: Arc<ReplicaTable>,
    dir: usize,
    intervals: Intervals,
    mut stop: watch::Receiver<bool>,
) {
    let (removing, mut removing_stop) = (Arc::clone(&table), stop.clone());
    tasks.spawn(async move {
        tokio::select! {
            () = remove_deleted(removing, dir) => {}
            _ = removing_stop.wait_for(|s| *s) => {}
        }
    });
    tasks.spawn(async move {
        let start = Instant::now();
        let mut next = [
            (start + TICK, TICK, Work::Tick),
            (start + intervals.retention, intervals.retention, Work::Retention),
            (start + intervals.high_watermarks, intervals.high_watermarks, Work::HighWatermarks),
            (start + intervals.recovery_points, intervals.recovery_points, Work::RecoveryPoints),
            (start + intervals.log_starts, intervals.log_starts, Work::LogStarts),
            (start + intervals.producers, intervals.producers, Work::Producers),
        ];
        loop {
            let due = next.iter().map(|(at, ..)| *at).min().unwrap_or(start);
            tokio::select! {
                () = tokio::time::sleep_until(due) => {}
                _ = stop.wait_for(|s| *s) => return,
            }
            for (at, every, work) in &mut next {
                if *at > Instant::now() {
                    continue;
                }
                let (table, work) = (Arc::clone(&table), *work);
                let done = tokio::task::spawn_blocking(move || work.run_in(&table, dir)).await;
                if let Err(e) = done {
                    tracing::error!("Log maintenance failed: {e}");
                }
                *at = Instant::now() + *every;
            }
        }
    });
}

/// A kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Flushes by time.
    Tick,
    /// Retention, and rolling by time.
    Retention,
    /// The checkpoint of high watermarks.
    HighWatermarks,
    /// The checkpoints of recovery points and of cleaned offsets.
    RecoveryPoints,
    /// The checkpoint of log start offsets.
    LogStarts,
    /// Forgetting producers that are idle.
    Producers,
}

impl Work {
    /// Does it once for all partitions of `table`, except in stalled directories. May take long.
    pub fn run(self, table: &ReplicaTable) {
        table.responsive_dirs().for_each(|(dir, _)| self.run_in(table, dir));
    }

    /// As [`Work::run`], but does not wait for a directory that stalls meanwhile.
    pub(crate) fn run_isolated(self, table: &Arc<ReplicaTable>) {
        for (dir, log_dir) in table.responsive_dirs() {
            let table = Arc::clone(table);
            log_dir.run(move || self.run_in(&table, dir));
        }
    }

    pub(super) fn run_in(self, table: &ReplicaTable, dir: usize) {
        match self {
            Self::Tick => tick(table, dir),
            Self::Retention => {
                table.stored_in(dir).iter().for_each(|slot| retention_of(table, slot))
            }
            Self::HighWatermarks => write(table, dir, OffsetFile::HighWatermark, |slot| {
                Some(slot.lock().high_watermark())
            }),
            Self::RecoveryPoints => {
                // A failure has taken the directory offline, which logs it.
                _ = table.dirs()[dir].log_dir.checkpoint_journal();
                write_recovery_points_in(table, dir);
                write_cleaner_points_in(table, dir);
            }
            Self::LogStarts => write(table, dir, OffsetFile::LogStart, |slot| {
                slot.lock().log.log_start_to_checkpoint()
            }),
            // A log without files may have transactions that were never verified.
            Self::Producers => {
                for slot in table.in_dir(dir) {
                    slot.lock().log.expire_producers(table.clock.now());
                }
            }
        }
    }
}

/// Removes the files of deleted segments and partitions little by little, so that those who wait for
/// the disk are not kept waiting; without a rest where space is scarce.
async fn remove_deleted(table: Arc<ReplicaTable>, dir: usize) {
    loop {
        let (began, removing) = (Instant::now(), Arc::clone(&table));
        let more = tokio::task::spawn_blocking(move || remove_some(&removing, dir)).await;
        let rest = match more {
            Ok(Some(roomy)) => began.elapsed() * if roomy { REST } else { 0 },
            _ => TICK,
        };
        tokio::time::sleep(rest).await;
    }
}

/// Removes a part of what is due. `None` if that was all; else whether there is space to spare.
fn remove_some(table: &ReplicaTable, dir: usize) -> Option<bool> {
    let dir = &table.dirs()[dir];
    match dir.log_dir.remove_some(table.clock.now().mono) {
        Ok(true) => return Some(dir.log_dir.is_roomy()),
        Ok(false) | Err(LogError::Offline { .. }) => {}
        Err(e) => tracing::error!(dir = %dir.name, "Failed to remove deleted files: {e}"),
    }
    None
}

fn tick(table: &ReplicaTable, dir: usize) {
    let now = table.clock.now();
    let slots = table.stored_in(dir);
    for slot in &slots {
        let due = slot.lock().flush_due(now);
        if due {
            table.flush(slot);
        }
    }
    if slots.len() <= MANIFEST_EVERY_TICK_MAX {
        let _guard = table.checkpointing(dir);
        write_manifest(table, dir, false);
    }
}

/// Writes the manifests once the logs are open. Without them, corruption after a kill in the first
/// second would be taken for a power cut and truncated.
pub fn write_manifests(table: &ReplicaTable) {
    for dir in 0..table.dirs().len() {
        let _guard = table.checkpointing(dir);
        write_manifest(table, dir, false);
    }
}

fn write_manifest(table: &ReplicaTable, dir: usize, durable: bool) {
    let entry = |slot: &Arc<Slot>| {
        let mut partition = slot.lock();
        let high_watermark = partition.high_watermark();
        Some((slot.id(), partition.log.manifest_entry(high_watermark)?))
    };
    let logs: Vec<_> = table.stored_in(dir).iter().filter_map(entry).collect();
    let dir = &table.dirs()[dir];
    match Manifest::write(&dir.log_dir, &logs, durable) {
        // The directory has logged these itself.
        Ok(()) | Err(LogError::Offline { .. } | LogError::Full(_)) => {}
        Err(e) => tracing::warn!(dir = %dir.name, "Failed to write the manifest: {e}"),
    }
}

/// Retention and rolling by time of one partition. Nothing is taken from under a cleaning; who
/// cleans calls this when it is done.
pub fn retention_of(table: &ReplicaTable, slot: &Slot) {
    let Ok(mut partition) = slot.lock_for_io() else { return };
    let now = table.clock.now();
    let rolled = partition.log.rest_if_idle(now).and_then(|()| partition.roll_if_due(now));
    let expired = rolled.and_then(|()| match partition.log.is_cleaning() {
        true => Ok(None),
        false => partition.delete_expired(now),
    });
    if matches!(expired, Ok(Some(_))) {
        partition.log_start_moved();
    }
    drop(partition);
    match expired {
        Ok(Some(e)) => tracing::info!(
                    partition = %slot.id(),
                    segments = e.segments,
                    bytes = e.bytes,
                    log_start = e.log_start,
                    reason = ?e.reason,
                    "Deleted segments due to retention"
        ),
        Ok(None) | Err(LogError::Offline { .. }) => {}
        Err(e) => tracing::warn!(partition = %slot.id(), "Failed to apply retention: {e}"),
    }
}

fn collect(
    table: &ReplicaTable,
    dir: usize,
    value: impl Fn(&Slot) -> Option<Offset>,
) -> BTreeMap<TopicPartition, Offset> {
    table.stored_in(dir).iter().filter_map(|slot| Some((slot.id(), value(slot)?))).collect()
}

fn write(
    table: &ReplicaTable,
    dir: usize,
    file: OffsetFile,
    value: impl Fn(&Slot) -> Option<Offset>,
) {
    let _guard = table.checkpointing(dir);
    let offsets = collect(table, dir, value);
    // A start prefers the manifest, so it must not be older than the checkpoint.
    write_manifest(table, dir, true);
    let dir = &table.dirs()[dir];
    match dir.log_dir.write_offsets(file, &offsets) {
        Ok(()) | Err(LogError::Offline { .. }) => {}
        Err(e) => tracing::warn!(dir = %dir.name, "Failed to write {}: {e}", file.name()),
    }
}

/// Writes the recovery points. To be called, too, before anything is appended to a log that was
/// recovered.
pub fn write_recovery_points(table: &ReplicaTable) {
    (0..table.dirs().len()).for_each(|dir| write_recovery_points_in(table, dir));
}

/// As [`write_recovery_points`], for one directory.
pub(crate) fn write_recovery_points_in(table: &ReplicaTable, dir: usize) {
    write(table, dir, OffsetFile::RecoveryPoint, |slot| {
        Some(slot.lock().log.checkpoint_recovery_point())
    });
}

/// Writes how far each log was compacted, where that changed since it was last written.
pub fn write_cleaner_points(table: &ReplicaTable) {
    (0..table.dirs().len()).for_each(|dir| write_cleaner_points_in(table, dir));
}

pub(super) fn write_cleaner_points_in(table: &ReplicaTable, dir: usize) {
    let mut written = table.checkpointing(dir);
    let points = collect(table, dir, |slot| slot.lock().log.first_dirty());
    let dir = &table.dirs()[dir];
    if dir.log_dir.offline_reason().is_some() || written.as_ref() == Some(&points) {
        return;
    }
    // Where nothing is compacted there need be no file.
    let path = dir.log_dir.path().join(OffsetFile::Cleaner.name());
    if points.is_empty() && matches!(dir.log_dir.fs().stat(&path), Ok(None)) {
        return;
    }
    match dir.log_dir.write_offsets(OffsetFile::Cleaner, &points) {
        Ok(()) => *written = Some(points),
        Err(e) => {
            tracing::warn!(dir = %dir.name, "Failed to write {}: {e}", OffsetFile::Cleaner.name());
        }
    }
}
