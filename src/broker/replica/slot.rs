//! One replica of this broker behind its lock, which only this module takes: what others want of a
//! partition they request here, and hold nothing afterwards.
//!
//! The holder may hang on a stalled disk. Code that also serves other directories therefore uses
//! `lock_for_io`, `try_lock` or `update` instead of `lock`.

use std::{
    cell::Cell,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use futures::channel::oneshot;

use super::{
    dirs::moves,
    partition::{
        ApiError, Committed, Isolation, Partition, TimedOffset,
        timed::{Seek, Unread},
    },
    settings::Writers,
    traffic::Traffic,
};
use crate::{
    base::{
        ErrorCode, LeaderEpoch, NodeId, Now, Offset, PartitionId, TopicPartition, Uuid,
        blocking::{self, Mutex, MutexGuard},
        contention::Contention,
    },
    log::{LogDir, ProducerEntry},
    sched::threads::{self, BLOCKED_PER_DISK},
};

const CROWDED_PAUSE: Duration = Duration::from_millis(2);

/// An offset, and the signal that it has come far enough, if it has not.
pub type Awaited = Result<(Offset, Option<oneshot::Receiver<Committed>>), ApiError>;

/// A change that waits for the lock.
struct Update(Box<dyn FnOnce(&mut Partition) + Send>);

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Update")
    }
}

// A runtime worker must not take a std mutex that is held across I/O: a stalled disk would block
// the worker.
/// One replica and its lock.
#[derive(Debug)]
pub struct Slot {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: PartitionId,
    /// Which of the table's directories it lives in.
    dir: AtomicUsize,
    /// The directory that it is moving to; otherwise the same.
    target: AtomicUsize,
    log_dirs: Arc<[Arc<LogDir>]>,
    state: Mutex<Partition>,
    contention: Contention,
    /// Applied in order by the next holder of `state`.
    deferred: Mutex<Vec<Update>>,
    /// Spares every request that lock.
    has_deferred: AtomicBool,
    /// The broker stops, and only the close may still touch the log.
    is_closing: AtomicBool,
    /// What clients write and read of the topic, if that is counted.
    pub(super) traffic: Option<Arc<Traffic>>,
}

/// What a replica takes on disk, or the copy of it that is being made in another directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Which of the table's directories it lies in.
    pub dir: usize,
    /// Its size.
    pub bytes: u64,
    /// Records it lacks: a copy those of the replica, a replica those below its high watermark, the
    /// leader of another cluster's topic those that it has yet to read there; -1 if it does not know.
    pub lag: Offset,
    /// Whether it is the copy.
    pub is_copy: bool,
}

/// How a replica stands, without anything being read for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Offset of the first record.
    pub log_start: Offset,
    /// The same of the local segments, if the topic is tiered.
    pub local_start: Offset,
    /// Offset after the last record that consumers see.
    pub high_watermark: Offset,
    /// The same for `read_committed` consumers; `None` until the log was used.
    pub last_stable: Option<Offset>,
    /// Size of all segments.
    pub bytes: u64,
    /// If this broker leads.
    pub led: Option<Led>,
    /// Of a leader that copies another cluster's: as in [`Usage::lag`].
    pub behind: Option<Offset>,
}

/// How many replicas a partition has that is led here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Led {
    /// In all.
    pub replicas: usize,
    /// In sync, this one among them.
    pub in_sync: usize,
    /// As `min.insync.replicas` requires.
    pub in_sync_min: usize,
}

/// Records that the leader of another cluster's topic has yet to read there, -1 if it does not know.
fn behind(partition: &Partition) -> Option<Offset> {
    let copies = partition.leads() && partition.settings().writers == Writers::Source;
    let is_silent = |source| partition.brokers.silent_sources.lock().contains(&source);
    // Any other lag remains a lower bound.
    let is_known = |lag: &Offset| *lag > 0 || !partition.source().is_some_and(is_silent);
    copies.then(|| partition.lag().filter(is_known).unwrap_or(-1))
}

impl Slot {
    pub(super) fn new(
        id: &TopicPartition,
        topic_id: Uuid,
        dir: usize,
        log_dirs: Arc<[Arc<LogDir>]>,
        state: Partition,
        traffic: Option<Arc<Traffic>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            topic: Arc::clone(&id.topic),
            topic_id,
            partition: id.partition,
            dir: AtomicUsize::new(dir),
            target: AtomicUsize::new(dir),
            log_dirs,
            state: Mutex::new(state),
            contention: Contention::default(),
            deferred: Mutex::default(),
            has_deferred: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            traffic,
        })
    }

    /// Locks the partition.
    #[cfg(not(any(test, feature = "sim")))]
    pub(super) fn lock(&self) -> MutexGuard<'_, Partition> {
        self.lock_unpoisoned()
    }

    /// Locks the partition. Outside of this module only tests may.
    #[cfg(any(test, feature = "sim"))]
    pub fn lock(&self) -> MutexGuard<'_, Partition> {
        self.lock_unpoisoned()
    }

    fn lock_unpoisoned(&self) -> MutexGuard<'_, Partition> {
        self.apply_deferred(blocking::lock(&self.state))
    }

    fn apply_deferred<'a>(
        &self,
        mut partition: MutexGuard<'a, Partition>,
    ) -> MutexGuard<'a, Partition> {
        if self.has_deferred.load(Ordering::SeqCst) {
            self.has_deferred.store(false, Ordering::SeqCst);
            let deferred = std::mem::take(&mut *self.deferred.lock());
            deferred.into_iter().for_each(|Update(update)| update(&mut partition));
        }
        partition
    }

    /// Locks the partition for work in memory. Waits for the holder unless its disk is stalled.
    pub(super) fn try_lock(&self) -> Result<MutexGuard<'_, Partition>, ErrorCode> {
        // Few holders touch the target of a move, so they get one interval to finish.
        let waited = Cell::new(false);
        let stalled = || {
            self.is_stalled() || (waited.replace(true) && self.log_dirs[self.target()].is_stalled())
        };
        let partition = self.contention.lock_unless(&self.state, stalled);
        Ok(self.apply_deferred(partition.ok_or(ErrorCode::KafkaStorageError)?))
    }

    /// Locks the partition for work that may touch the disk, unless that is stalled or the log is
    /// being closed.
    pub(super) fn lock_for_io(&self) -> Result<MutexGuard<'_, Partition>, ErrorCode> {
        // Unlike a wait in the disk, this one ends if the disk turns out to be stalled.
        while self.is_disk_crowded(BLOCKED_PER_DISK) && !self.is_stalled() {
            blocking::call(|| thread::sleep(CROWDED_PAUSE));
        }

        let partition = self.try_lock()?;
        if self.is_closing.load(Ordering::Acquire) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        match self.is_stalled() || blocking::is_abandoned() {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(partition),
        }
    }

    /// Fails every later [`Slot::lock_for_io`]. A stop cannot cancel work that has a thread already,
    /// such as retention, and the next start trusts what the close has recorded.
    pub(super) fn begin_closing(&self) {
        self.is_closing.store(true, Ordering::Release);
    }

    /// Whether another topic has taken this replica's directory name in `dir`, as it may while the
    /// removal waits for a stalled disk.
    pub(super) fn has_successor_in(&self, dir: &LogDir) -> bool {
        dir.topic_id(&self.id()).is_ok_and(|found| found.is_some_and(|id| id != self.topic_id))
    }

    /// Whether a client's request should wait without a thread, before it locks the partition.
    pub(crate) fn is_congested(&self) -> bool {
        (self.contention.is_high() || self.is_disk_crowded(BLOCKED_PER_DISK / 2))
            && !self.is_stalled()
    }

    fn is_disk_crowded(&self, requests: usize) -> bool {
        threads::blocked() >= requests && self.log_dir().requests_in_io() >= requests
    }

    /// Makes a change in memory that must not be lost. If the lock's holder hangs, this returns
    /// `None`, and the change is made before the next holder sees the partition.
    pub(super) fn update<T>(
        &self,
        update: impl FnOnce(&mut Partition) -> T + Send + 'static,
    ) -> Option<T> {
        if let Ok(mut partition) = self.try_lock() {
            return Some(update(&mut partition));
        }
        self.deferred.lock().push(Update(Box::new(|partition| _ = update(partition))));
        self.has_deferred.store(true, Ordering::SeqCst);
        None
    }

    /// [`LogDir::run`] for a job that waits for this lock, in the directory that can block it.
    pub(super) fn run(&self, job: impl FnOnce() + Send + 'static) {
        let blocked_by_move = self.try_lock().is_err() && !self.is_stalled();
        self.log_dirs[if blocked_by_move { self.target() } else { self.dir() }].run(job);
    }

    /// Whether its log directory is stalled.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.log_dir().is_stalled()
    }

    pub(super) fn log_dir(&self) -> &Arc<LogDir> {
        &self.log_dirs[self.dir()]
    }

    pub(super) fn target(&self) -> usize {
        self.target.load(Ordering::Acquire)
    }

    pub(super) fn set_target(&self, dir: usize) {
        self.target.store(dir, Ordering::Release);
    }

    /// Locks the partition if this broker leads it, under `leader_epoch` (-1: whichever it is in).
    pub(super) fn lock_led(
        &self,
        leader_epoch: LeaderEpoch,
    ) -> Result<MutexGuard<'_, Partition>, ErrorCode> {
        let partition = self.lock_for_io()?;
        let leads = partition.leads() && [-1, partition.leader_epoch].contains(&leader_epoch);
        if leads { Ok(partition) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Which of the table's directories it lives in.
    pub fn dir(&self) -> usize {
        self.dir.load(Ordering::Acquire)
    }

    /// It lives in that one from now on. The partition is locked.
    pub(super) fn moved(&self, dir: usize) {
        self.dir.store(dir, Ordering::Release);
    }

    /// Its topic and number.
    #[must_use]
    pub fn id(&self) -> TopicPartition {
        TopicPartition::new(Arc::clone(&self.topic), self.partition)
    }

    /// Has the fetches that wait for it read again.
    pub fn wake_readers(&self) {
        self.update(|partition| partition.readers.wake());
    }

    /// Whether its recovery point must be written down before anything is appended.
    #[must_use]
    pub fn checkpoint_due(&self) -> bool {
        self.lock().log.checkpoint_due()
    }

    /// Notifies all its waiters that it is over.
    pub fn dismiss(&self, code: ErrorCode) {
        if let Ok(mut partition) = self.try_lock() {
            partition.dismiss(code);
        }
    }

    /// The leader that this replica knows, itself maybe, and its epoch.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, LeaderEpoch)> {
        let partition = self.try_lock().ok()?;
        let own = partition.leads().then_some(partition.brokers.node_id);
        Some((own.or_else(|| partition.follows())?, partition.leader_epoch))
    }

    /// What it takes on disk, after what its copy does, if there is one. Empty while the lock is
    /// held on a stalled disk.
    #[must_use]
    pub fn usage(&self) -> Vec<Usage> {
        let Ok(partition) = self.try_lock() else { return Vec::new() };
        let (end, dir, bytes) = (partition.log.log_end_offset(), self.dir(), partition.log.size());
        let copy = partition.future().map(|copy| {
            let (bytes, lag) = (copy.size(), end - copy.end());
            Usage { dir: copy.dir, bytes, lag, is_copy: true }
        });
        let lag = behind(&partition).unwrap_or_else(|| (partition.high_watermark - end).max(0));
        copy.into_iter().chain([Usage { dir, bytes, lag, is_copy: false }]).collect()
    }

    /// How it stands now.
    #[must_use]
    pub fn status(&self, now: Now) -> ReplicaStatus {
        Self::status_of(self.lock(), now)
    }

    /// As [`Slot::status`]; `None` while the lock is held on a stalled disk.
    #[must_use]
    pub fn try_status(&self, now: Now) -> Option<ReplicaStatus> {
        Some(Self::status_of(self.try_lock().ok()?, now))
    }

    fn status_of(mut partition: MutexGuard<'_, Partition>, now: Now) -> ReplicaStatus {
        let high_watermark = partition.high_watermark;
        let needed = partition.wanted_isr();
        ReplicaStatus {
            log_start: partition.log_start(),
            local_start: partition.log.log_start_offset(),
            high_watermark,
            last_stable: partition.log.known_stable_offset(high_watermark, now),
            bytes: partition.log.size(),
            behind: behind(&partition),
            led: partition.leader().map(|leader| Led {
                replicas: leader.remotes().len() + 1,
                in_sync: leader.isr().len(),
                in_sync_min: leader.min_isr(needed),
            }),
        }
    }

    /// For a `read_committed` consumer that has read up to `offset`: the timestamp of the next record
    /// that it sees, `timed::NONE_YET` if there is none; and the last stable offset. Waits for the disk.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `OffsetOutOfRange`, storage errors.
    pub(crate) fn first_unread(&self, offset: Offset, now: Now) -> Result<TimedOffset, ApiError> {
        Unread::run(offset, |from| {
            let mut partition = self.lock_led(-1)?;
            partition.check_leader(-1)?;
            // What it did not read may be deleted by now.
            let from = from.max(partition.log_start());
            let found = partition.read(from, 1, true, Isolation::ReadCommitted, now)?;
            let waits = found.len == 0 && partition.is_remote(from);
            if waits { Err(super::partition::AWAITS_BUCKET.into()) } else { Ok(found) }
        })
    }

    /// What the log remembers of producers, each mapped by `reported`.
    ///
    /// # Errors
    /// Storage errors.
    pub fn producers<T>(
        &self,
        now: Now,
        reported: impl Fn(i64, &ProducerEntry) -> T,
    ) -> Result<Vec<T>, ApiError> {
        Ok(self
            .lock_for_io()?
            .log
            .producers(now)?
            .map(|(id, producer)| reported(id, producer))
            .collect())
    }

    /// The offset that ListOffsets requests from this leader, in `leader_epoch` (-1: whichever it
    /// is in). Waits for the disk where a record has to be looked for, but never with the lock
    /// held.
    ///
    /// # Errors
    /// As `Partition::check_leader` and `Partition::offset_for`.
    pub fn offset_for(
        &self,
        leader_epoch: LeaderEpoch,
        timestamp: i64,
        isolation: Isolation,
        now: Now,
    ) -> Result<TimedOffset, ApiError> {
        Seek::run(timestamp, isolation, |seek| {
            let mut partition = self.lock_for_io()?;
            partition.check_leader(leader_epoch)?;
            partition.seek(seek, now)
        })
    }

    /// [`Slot::offset_for`] up to the log end, which a follower serves too.
    pub(crate) fn local_offset_for(
        &self,
        leader_epoch: LeaderEpoch,
        timestamp: i64,
        now: Now,
    ) -> Result<TimedOffset, ApiError> {
        Seek::run(timestamp, Isolation::LogEnd, |seek| {
            let mut partition = self.lock_for_io()?;
            partition.check_replica(leader_epoch)?;
            partition.seek(seek, now)
        })
    }

    /// As `Partition::epoch_end`, of the leader in `leader_epoch` (-1: whichever it is in).
    ///
    /// # Errors
    /// As there and `Partition::check_leader`.
    pub(crate) fn epoch_end(
        &self,
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(LeaderEpoch, Offset), ApiError> {
        let mut partition = self.lock_for_io()?;
        partition.check_leader(leader_epoch)?;
        partition.epoch_end(epoch, now)
    }

    /// Where the log of this leader begins and ends.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, also once a successor is known.
    pub fn bounds(&self, leader_epoch: LeaderEpoch) -> Result<(Offset, Offset), ErrorCode> {
        let partition = self.lock_led(leader_epoch)?;
        partition.check_leader(-1)?;
        Ok((partition.log_start(), partition.log.log_end_offset()))
    }

    /// Whole batches of this leader up to the log end, at least one, and the high watermark. Waits
    /// for the disk, mostly without the lock.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`, `OffsetOutOfRange`, storage errors; `AWAITS_BUCKET` during a download.
    pub fn read(
        &self,
        leader_epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        now: Now,
    ) -> Result<(Vec<u8>, Offset), ApiError> {
        let mut partition = self.lock_led(leader_epoch)?;
        let found = partition.read(from, max_bytes, true, Isolation::LogEnd, now)?;
        if found.len == 0 && partition.is_remote(from) {
            return Err(super::partition::AWAITS_BUCKET.into());
        }
        drop(partition);
        let bytes = moves::read(&found.slices).map_err(|_| ErrorCode::KafkaStorageError)?;
        Ok((bytes, found.marks.high_watermark))
    }

    /// The high watermark of this leader, and what to wait for until it passes `offset`.
    ///
    /// # Errors
    /// `NotLeaderOrFollower`.
    pub fn await_committed(&self, leader_epoch: LeaderEpoch, offset: Offset) -> Awaited {
        let mut partition = self.lock_led(leader_epoch)?;
        Ok((partition.high_watermark, partition.await_committed(offset)))
    }

    /// As `Partition::delete_records`, of this leader. Gives the low watermark, and what to wait
    /// for until the records are gone on every live or eligible replica, if they are not.
    ///
    /// # Errors
    /// As there; `NotLeaderOrFollower`.
    pub fn delete_records(&self, leader_epoch: LeaderEpoch, before: Offset, now: Now) -> Awaited {
        let mut partition = self.lock_led(leader_epoch)?;
        let offset = partition.delete_records(before, now)?;
        let low = partition.low_watermark().ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok((low, partition.await_deleted(offset)))
    }
}
