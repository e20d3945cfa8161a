//! Replicas that move between log directories of this broker (KIP-113): a copy, the *future*
//! replica, is made in the other directory and takes the current one's place once it has
//! everything (`Partition.maybeReplaceCurrentWithFutureReplica`, `ReplicaManager.alterReplicaLogDirs`).
//! What is done step by step is here; `moves_driver` does the steps. Synchronous but for the logs' files.
//!
//! Locks: the partition, then its copy. The copy is written without the partition's lock.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use futures::task::AtomicWaker;

use super::{Misplaced, balanced::Source, cancelled_driver::Cancelled, reserve::OptionalCopies};
use crate::{
    base::{ErrorCode, Mono, Now, Offset, PartitionId, TopicPartition, Uuid, ports::FileSlice},
    log::{
        Log, LogError,
        gate::Reason,
        integrity::read_back::{Progress, ReadBack},
    },
    record::batch::batches,
    replica::{
        fetcher::plan::Key,
        partition::{Partition, follower::truncation},
        table::{ReplicaTable, Slot},
    },
};

/// Bytes that are copied at once, unless one batch has more.
const COPY_BYTES: usize = 1 << 20;
/// Bytes that are read back at once.
const READ_BACK_BYTES: usize = 16 << 20;
/// Partitions that are not here yet and whose directory is remembered.
const PREFERRED_MAX: usize = 100_000;

/// A copy of a partition that is being made.
#[derive(Debug)]
pub struct FutureReplica {
    /// Which of the table's directories it is made in.
    pub dir: usize,
    log: Mutex<Log>,
    /// Locked after `log`.
    read_back: Mutex<Progress>,
    /// It has caught up once, and its read-back has not reached the end since.
    is_reading_back: AtomicBool,
    start: AtomicI64,
    end: AtomicI64,
    size: AtomicU64,
    /// It was given up.
    void: AtomicBool,
}

impl FutureReplica {
    /// The copy with the log `log`, as far as it has come.
    #[must_use]
    pub fn new(dir: usize, log: Log) -> Arc<Self> {
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let (start, end, void) =
            (AtomicI64::new(start), AtomicI64::new(end), AtomicBool::new(false));
        Arc::new(Self {
            dir,
            size: AtomicU64::new(log.size()),
            log: Mutex::new(log),
            read_back: Mutex::default(),
            is_reading_back: AtomicBool::new(false),
            start,
            end,
            void,
        })
    }

    /// Its log. Whoever needs the partition's lock, too, takes that first.
    pub fn lock(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its log start offset.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.start.load(Ordering::Acquire)
    }

    /// Its log end offset.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end.load(Ordering::Acquire)
    }

    /// Its size in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    fn note(&self, log: &Log) {
        self.size.store(log.size(), Ordering::Release);
        self.start.store(log.log_start_offset(), Ordering::Release);
        self.end.store(log.log_end_offset(), Ordering::Release);
    }
}

/// What a copy lacks next.
#[derive(Debug)]
pub(super) enum Missing {
    /// Nothing.
    Nothing,
    /// These bytes, from this offset on.
    Bytes {
        /// The copy's log end.
        from: Offset,
        /// The leader epoch that the partition knows.
        leader_epoch: i32,
        /// Where they lie.
        slices: Vec<FileSlice>,
    },
}

/// What moves, and what is requested while it does.
#[derive(Debug, Default)]
pub(in crate::replica) struct Moves {
    moving: Mutex<BTreeSet<Key>>,
    /// Replicas that stay where they are although another directory was reported to the controller.
    reverted: Mutex<Vec<Misplaced>>,
    /// Future replicas that wait for the read-back of the current one.
    pub(super) cancelled: Mutex<Vec<Cancelled>>,
    /// Where partitions shall lie that are not here yet.
    preferred: Mutex<BTreeMap<TopicPartition, usize>>,
    /// The replicas that the balancer copies to this broker or within it.
    pub(super) balanced: ArcSwap<BTreeMap<Key, Source>>,
    pub(super) futures: OptionalCopies,
    /// The replicas that a reassignment adds to this broker.
    pub(in crate::replica) adding: OptionalCopies,
    /// The broker closes its logs: nothing moves any more.
    stopped: AtomicBool,
    waker: AtomicWaker,
}

fn locked<T>(lock: &Mutex<T>) -> MutexGuard<'_, T> {
    lock.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Moves {
    /// Nothing is copied or put into place from here on by whoever does not hold a lock yet.
    pub(in crate::replica) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    pub(in crate::replica) fn begin(&self, key: Key) {
        self.futures.begin(key);
        locked(&self.moving).insert(key);
        self.waker.wake();
    }

    pub(in crate::replica) fn end(&self, key: Key) {
        locked(&self.moving).remove(&key);
        self.futures.end(key);
    }

    pub(in crate::replica) fn all(&self) -> Vec<Key> {
        locked(&self.moving).iter().copied().collect()
    }

    pub(super) fn take_reverted(&self) -> Vec<Misplaced> {
        std::mem::take(&mut *locked(&self.reverted))
    }

    /// The cancelled moves whose read-back is to be started. Each comes with a reverted one.
    pub(super) fn start_cancelled(&self) -> Vec<Cancelled> {
        let start = |copy: &mut Cancelled| {
            (!std::mem::replace(&mut copy.is_started, true)).then(|| copy.clone())
        };
        locked(&self.cancelled).iter_mut().filter_map(start).collect()
    }

    pub(super) fn poll_any(&self, cx: &mut std::task::Context<'_>) -> std::task::Poll<()> {
        self.waker.register(cx.waker());
        let any = !locked(&self.moving).is_empty() || !locked(&self.reverted).is_empty();
        if any { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    }

    pub(in crate::replica) fn take_preferred(&self, id: &TopicPartition) -> Option<usize> {
        locked(&self.preferred).remove(id)
    }
}

impl Partition {
    /// The copy that is being made.
    #[must_use]
    pub fn future(&self) -> Option<&Arc<FutureReplica>> {
        self.future.as_ref()
    }

    /// Brings `copy` in line with the log, as a follower with its leader's: cuts off what the log
    /// does not have, follows its start. Returns what it lacks.
    pub(super) fn align(&mut self, copy: &FutureReplica, now: Now) -> Result<Missing, LogError> {
        let mut log = copy.lock();
        log.set_config(Arc::clone(&self.settings.log));
        let result = self.align_log(&mut log, now);
        copy.note(&log);
        drop(log);
        self.advance(now.mono);
        result
    }

    fn align_log(&mut self, copy: &mut Log, now: Now) -> Result<Missing, LogError> {
        let end = self.log.log_end_offset();
        if let Some(epoch) = copy.latest_epoch(now)? {
            let ours = self.log.end_offset_for(epoch, now)?;
            let parts = ours.filter(|o| o.epoch < epoch || o.end < copy.log_end_offset());
            if let Some(ours) = parts {
                let own = copy.end_offset_for(ours.epoch, now)?;
                copy.truncate(
                    truncation(ours, own, copy.log_end_offset()),
                    Reason::FutureReplica,
                    now,
                )?;
                if let Some(left) = copy.latest_epoch(now)?
                    && left > ours.epoch
                {
                    // Logs that parted more than once: the rest is cut by the next look.
                    return self.align_log(copy, now);
                }
            }
        }
        if copy.log_end_offset() > end {
            copy.truncate(end, Reason::FutureReplica, now)?;
        }
        copy.follow_start(&mut self.log, now)?;
        let from = copy.log_end_offset();
        if from >= end {
            return Ok(Missing::Nothing);
        }
        let read = self.log.read(from, end, COPY_BYTES, true, now)?;
        if read.slices.is_empty() {
            return Ok(Missing::Nothing);
        }
        Ok(Missing::Bytes { from, leader_epoch: self.leader_epoch, slices: read.slices })
    }

    /// Lets the copy take the log's place, if it has everything; `old` gets the log then. The
    /// copy's directory is in its place already.
    fn swap(
        &mut self,
        copy: &FutureReplica,
        place: impl FnOnce() -> Result<(), LogError>,
        now: Now,
    ) -> Result<Option<ReadBack>, LogError> {
        if !matches!(self.align(copy, now)?, Missing::Nothing) {
            return Ok(None);
        }
        let mut log = copy.lock();
        let whole = (log.log_start_offset(), log.log_end_offset())
            == (self.log.log_start_offset(), self.log.log_end_offset());
        if !whole {
            return Ok(None);
        }
        let Some(proof) = locked(&copy.read_back).advance(&mut log, READ_BACK_BYTES, now)? else {
            return Ok(None);
        };
        log.close_files();
        log.succeed(&self.log);
        place()?;
        // What began without data is known to the log alone.
        if self.leads() {
            log.begin_epoch(self.leader_epoch);
        }
        self.log.close_files();
        std::mem::swap(&mut self.log, &mut *log);
        self.log.hold_tombstones(self.holds_tombstones);
        self.future = None;
        drop(log);
        self.notify_flushed();
        self.advance(now.mono);
        Ok(Some(proof))
    }
}

impl ReplicaTable {
    /// Begins to move a replica into the directory `dir`; a move to another one is given up. One
    /// that is there already stays.
    ///
    /// # Errors
    /// `InvalidTopicException`: the topic's name is too long. `KafkaStorageError`: a directory is
    /// offline. `InvalidReplicaAssignment`: it takes no replicas. `ReplicaNotAvailable`: the
    /// partition is not here; it will be made there should it come.
    pub(crate) fn alter_dir(
        &self,
        topic: &str,
        partition: PartitionId,
        dir: usize,
    ) -> Result<(), ErrorCode> {
        let target = &self.dirs()[dir];
        let id = TopicPartition::new(topic, partition);
        let unique = self.entropy.uuid();
        if crate::log::names::doomed_dir(&id, unique, crate::log::names::LeftoverKind::Future).len()
            > 255
        {
            return Err(ErrorCode::InvalidTopicException);
        }
        if target.log_dir.offline_reason().is_some() || target.log_dir.is_stalled() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if self.is_cordoned(target.id) {
            return Err(ErrorCode::InvalidReplicaAssignment);
        }
        let Some(slot) = self.by_name(topic, partition) else {
            let mut preferred = locked(&self.moves.preferred);
            if preferred.len() < PREFERRED_MAX {
                preferred.insert(id, dir);
            }
            return Err(ErrorCode::ReplicaNotAvailable);
        };
        let now = self.clock.now();
        let mut state = slot.lock_for_io()?;
        if state.future.as_ref().is_some_and(|f| f.dir != dir) {
            self.give_up(&slot, &mut state, now);
        }
        if slot.dir() == dir || state.future.is_some() {
            return Ok(());
        }
        if self.dirs().iter().any(|d| d.log_dir.offline_reason().is_some()) {
            return Err(ErrorCode::KafkaStorageError);
        }
        if !target.log_dir.begin_future(&id, unique) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let (log_dir, config) = (Arc::clone(&target.log_dir), Arc::clone(&state.settings.log));
        let log = Log::create(log_dir, id, Some(slot.topic_id), config, now);
        // A copy of what is cleaned meanwhile would never be equal.
        state.log.abort_cleaning();
        slot.set_target(dir);
        state.future = Some(FutureReplica::new(dir, log));
        drop(state);
        tracing::info!(
            partition = %slot.id(), to = %target.name,
            "Moving the replica to another log directory"
        );
        self.moves.begin((slot.topic_id, slot.partition));
        Ok(())
    }

    /// A copy that an earlier run left is completed.
    pub fn resume_move(&self, slot: &Slot, dir: usize, log: Log) {
        slot.set_target(dir);
        slot.lock().future = Some(FutureReplica::new(dir, log));
        self.moves.begin((slot.topic_id, slot.partition));
    }

    /// Ends a move; the replica stays where it is.
    pub(in crate::replica) fn give_up(&self, slot: &Slot, state: &mut Partition, now: Now) {
        let Some(copy) = state.future.take() else { return };
        self.moves.end((slot.topic_id, slot.partition));
        copy.void.store(true, Ordering::Release);
        let target = &self.dirs()[copy.dir].log_dir;
        let (dir, id, unique) = (Arc::clone(target), slot.id(), self.entropy.uuid());
        let cancelled = Cancelled {
            key: (slot.topic_id, slot.partition),
            id: slot.id(),
            dir: copy.dir,
            unique,
            end: copy.end(),
            delete_delay_ms: state.log.config().file_delete_delay_ms,
            is_started: false,
        };
        let is_empty = copy.size() == 0;
        target.run(move || {
            let mut log = copy.lock();
            log.close_files();
            if let Err(e) = dir.set_aside(&id, unique) {
                tracing::warn!(partition = %id, "Failed to rename the future replica: {e}");
            }
        });
        locked(&self.moves.cancelled).push(cancelled);
        if is_empty {
            self.settle_cancelled(|copy| copy.unique == unique, Some(Reason::NothingMoved));
        }

        slot.set_target(slot.dir());
        let dir = self.dirs()[slot.dir()].id;
        let stays =
            Misplaced { topic_id: slot.topic_id, partition: slot.partition, dir, whole: true };
        locked(&self.moves.reverted).push(stays);
        self.moves.waker.wake();
        state.advance(now.mono);
    }

    /// Copies what the copy of `slot` lacks, a part of it; returns how many bytes that were. If it
    /// `may_pause`, nothing is copied into the reserve of the disk.
    ///
    /// # Errors
    /// Of either log.
    pub(super) fn copy_more(
        &self,
        slot: &Slot,
        may_pause: bool,
        now: Now,
    ) -> Result<usize, LogError> {
        let (copy, missing) = {
            let mut state = slot.lock();
            let Some(copy) = state.future.clone().filter(|_| !self.moves.is_stopped()) else {
                return Ok(0);
            };
            let missing = state.align(&copy, now)?;
            (copy, missing)
        };

        let (key, futures) = ((slot.topic_id, slot.partition), &self.moves.futures);
        let Missing::Bytes { from, leader_epoch, slices } = missing else {
            futures.resume(key);
            return Ok(0);
        };
        let size = slices.iter().map(|slice| slice.len as u64).sum();
        if !may_pause {
            futures.resume(key);
        } else if !futures.admit(key, &slot.id(), &self.dirs()[copy.dir].log_dir, size) {
            return Ok(0);
        }

        let bytes = read(&slices).map_err(|source| {
            let context = format!("reading {} for its move", slot.id());
            LogError::Io { context, source }
        })?;
        let mut log = copy.lock();
        let over = copy.void.load(Ordering::Acquire) || self.moves.is_stopped();
        if over || log.log_end_offset() != from {
            return Ok(0);
        }
        let first = batches(&bytes).next().and_then(Result::ok).map(|(header, _)| header);
        if let Some(header) = first
            && log.is_empty()
            && header.base_offset < from
            && header.next_offset() > from
        {
            // Records were deleted out of the middle of the first batch.
            let start = log.log_start_offset();
            log.truncate_fully(header.base_offset, Some(start), Reason::FutureReplica, now)?;
        }
        let before = log.log_end_offset();
        log.append_follower(&bytes, leader_epoch, now)?;
        let moved = log.log_end_offset() > before;
        copy.note(&log);
        Ok(if moved { bytes.len() } else { 0 })
    }

    /// Syncs the copy of `slot` and reads a part of it back, without holding up the partition.
    /// Returns whether more is left.
    ///
    /// # Errors
    /// Of the copy's log, also if it is corrupt.
    pub(super) fn read_back_more(&self, slot: &Slot, now: Now) -> Result<bool, LogError> {
        let Some(copy) = slot.lock().future.clone() else { return Ok(false) };
        let mut log = copy.lock();
        if copy.void.load(Ordering::Acquire) || self.moves.is_stopped() {
            return Ok(false);
        }

        let has_more = locked(&copy.read_back).advance(&mut log, READ_BACK_BYTES, now)?.is_none();
        copy.is_reading_back.store(has_more, Ordering::Release);
        Ok(has_more)
    }

    /// Continues a read-back that has begun. A busy partition rarely has nothing to copy.
    ///
    /// # Errors
    /// As [`ReplicaTable::read_back_more`].
    pub(super) fn resume_read_back(&self, slot: &Slot, now: Now) -> Result<(), LogError> {
        let copy = slot.lock().future.clone();
        if copy.is_some_and(|copy| copy.is_reading_back.load(Ordering::Acquire)) {
            self.read_back_more(slot, now)?;
        }
        Ok(())
    }

    /// Lets the copy of `slot` take its place if it has everything; returns whether it did.
    ///
    /// # Errors
    /// Of either log: the replica is where it was.
    pub(super) fn complete_move(&self, slot: &Slot, now: Now) -> Result<bool, LogError> {
        let mut state = slot.lock();
        let Some(copy) = state.future.clone() else { return Ok(false) };
        let (id, from) = (slot.id(), slot.dir());
        if self.moves.is_stopped() {
            return Ok(false);
        }
        let place = || self.dirs()[copy.dir].log_dir.promote_future(&id);
        let Some(proof) = state.swap(&copy, place, now)? else { return Ok(false) };
        slot.moved(copy.dir);
        self.choice().added(copy.dir);
        self.choice().removed(from);
        self.moves.end((slot.topic_id, slot.partition));
        let delay = state.log.config().file_delete_delay_ms;
        drop(state);
        // From here on the old one is but in the way; the next start would remove it, too.
        let unique = self.entropy.uuid();
        let old = &self.dirs()[from].log_dir;
        if !slot.has_successor_in(old)
            && let Err(e) = old.delete_log(
                &id,
                Reason::MovedToDirectory(proof),
                unique,
                now.mono.after_ms(delay),
            )
        {
            tracing::error!(partition = %id, "Failed to delete the replica that was moved: {e}");
        }
        tracing::info!(
            partition = %id, to = %self.dirs()[copy.dir].name,
            "Moved the replica to another log directory"
        );
        Ok(true)
    }

    /// Where the copy of `slot` is made, and the id of that directory; with it whether it has all
    /// that the replica has.
    pub(super) fn move_of(&self, slot: &Slot) -> Option<(Uuid, bool)> {
        let state = slot.lock();
        let copy = state.future.as_ref()?;
        Some((self.dirs()[copy.dir].id, copy.end() == state.log.log_end_offset()))
    }

    /// Gives up the move of `slot`.
    pub(super) fn abandon_move(&self, slot: &Slot, now: Now) {
        let mut state = slot.lock();
        self.give_up(slot, &mut state, now);
    }

    /// Whether moves go on now; else when to look again.
    pub(super) fn moves_pause(&self, now: Mono) -> Option<std::time::Duration> {
        self.quotas.moves.pause(now)
    }
}

pub(in crate::replica) fn read(slices: &[FileSlice]) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; slices.iter().map(|s| s.len).sum()];
    let mut at = 0;
    for slice in slices {
        let Some(part) = bytes.get_mut(at..at + slice.len) else { break };
        slice.file.read_exact_at(part, slice.pos)?;
        at += slice.len;
    }
    Ok(bytes)
}
