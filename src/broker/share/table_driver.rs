//! The share partitions of this broker and its share sessions (`SharePartitionManager`,
//! `SharePartitionCache`): loaded when they are first fetched from, written when members acknowledge,
//! let go of when the partition is led elsewhere, is deleted, or nobody of the group is left. One timer for
//! all locks. May wait; a machine's step never does.
//!
//! Locks, in this order: the sessions, the table, one share partition, the replica it lies over; never
//! two share partitions, never across a wait.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crossbeam_utils::sync::ShardedLock;
use futures::FutureExt as _;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, oneshot, watch},
};

use super::{
    acknowledge::{AckBatch, Rejection},
    dead_letters::{DeadLetterQueues, DeadLetters},
    load_driver::{ResetOffsets, load},
    partition::{SharePartition, WriteNo},
    removed_partitions::RemovedPartitions,
    session::{Disconnected, Ended, PartitionKey, SessionKey, ShareSessions},
    settings::{GroupSettings, ShareSettings},
    stats::AckCounts,
};
use crate::{
    base::{ErrorCode, Mono, Now, blocking, ports::Clock},
    coordinator::share_state::persister::{ShareKey, SharePersister, ShareWrite},
    replica::{table::ReplicaTable, wake_up::Listeners},
};

/// The timer looks at the clock at least this often.
const TIMER_REST_MAX: Duration = Duration::from_secs(60);

/// See `Inner::to_queues`.
const TO_QUEUES_MAX: usize = 8;

/// What becomes of acknowledgements.
pub(crate) type Acked = Result<(), ErrorCode>;

/// Limits how many share partitions write to dead-letter queues at once.
pub type Permits = Arc<Semaphore>;

/// What a slot is.
#[derive(Debug)]
pub(super) enum Role {
    /// The share coordinator is being queried.
    Loading,
    /// Serves members.
    Active(Box<SharePartition>),
    /// Has left the table, for this reason.
    Gone(ErrorCode),
}

/// What the lock of a share partition protects.
#[derive(Debug)]
pub(super) struct State {
    pub(super) role: Role,
    /// Fetches that found nothing to acquire.
    pub(super) waiting: Listeners,
    /// Whether acquisition waits for a comparison of state epochs; see `load_driver`.
    pub(super) is_unverified: bool,
    /// Who waits for a write.
    acks: Vec<(WriteNo, oneshot::Sender<Acked>)>,
    /// When the timer looks at it.
    scheduled: Mono,
}

/// A share partition and its lock.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) key: ShareKey,
    id: u64,
    pub(super) leader_epoch: i32,
    /// Bounds the pieces that retry, and warn, while its dead-letter queue takes none.
    carriers: Semaphore,
    pub(super) state: blocking::Mutex<State>,
}

impl Slot {
    pub(super) fn lock(&self) -> blocking::MutexGuard<'_, State> {
        blocking::lock(&self.state)
    }

    fn is_at_rest(&self) -> bool {
        match &self.lock().role {
            Role::Active(p) => p.is_at_rest(),
            Role::Loading | Role::Gone(_) => true,
        }
    }
}

/// The share partitions this broker leads. A cheap handle; clones share everything.
#[derive(Debug, Clone)]
pub struct SharePartitions {
    pub(super) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) replicas: Arc<ReplicaTable>,
    pub(super) persister: Arc<dyn SharePersister>,
    pub(super) reset_offsets: ResetOffsets,
    pub(super) settings: Arc<dyn GroupSettings>,
    pub(super) clock: Arc<dyn Clock>,
    queues: Arc<dyn DeadLetterQueues>,
    /// So many pieces go to dead-letter queues at a time: each reads a part of a log.
    to_queues: Permits,
    pub(super) runtime: Handle,
    sessions: Mutex<ShareSessions>,
    pub(super) acknowledged: AckCounts,
    pub(super) table: ShardedLock<BTreeMap<ShareKey, Arc<Slot>>>,
    /// By when they are due, and their id.
    timers: Mutex<BTreeMap<(Mono, u64), Weak<Slot>>>,
    /// Wakes the timer early.
    earlier: Notify,
    next_id: AtomicU64,
    stopped: watch::Sender<bool>,
}

impl SharePartitions {
    /// Starts without any share partition, and with the timer. At most `sessions_max` members may
    /// have a session (`group.share.max.share.sessions`).
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start(
        replicas: Arc<ReplicaTable>,
        persister: Arc<dyn SharePersister>,
        settings: Arc<dyn GroupSettings>,
        queues: Arc<dyn DeadLetterQueues>,
        clock: Arc<dyn Clock>,
        sessions_max: usize,
    ) -> Self {
        let inner = Arc::new(Inner {
            replicas,
            persister,
            reset_offsets: ResetOffsets::default(),
            settings,
            clock,
            queues,
            to_queues: Arc::new(Semaphore::new(TO_QUEUES_MAX)),
            runtime: Handle::current(),
            sessions: Mutex::new(ShareSessions::new(sessions_max)),
            acknowledged: AckCounts::default(),
            table: ShardedLock::default(),
            timers: Mutex::default(),
            earlier: Notify::new(),
            next_id: AtomicU64::new(0),
            stopped: watch::Sender::new(false),
        });
        inner.runtime.spawn(timer(Arc::downgrade(&inner), inner.stopped.subscribe()));
        Self { inner }
    }

    /// Lets go of everything, and ends the timer.
    pub fn stop(&self) {
        self.inner.stopped.send_replace(true);
        self.inner.remove_where(ErrorCode::NotLeaderOrFollower, |_, _| true);
    }

    /// The sessions.
    pub fn sessions(&self) -> MutexGuard<'_, ShareSessions> {
        self.inner.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// [`ShareSessions::fetch`], which also refreshes the partitions that are new to the session.
    pub(crate) fn begin_fetch(
        &self,
        key: &SessionKey,
        epoch: i32,
        has_acks: bool,
        wanted: &[PartitionKey],
        forgotten: &[PartitionKey],
        conn: u64,
    ) -> Result<Vec<PartitionKey>, ErrorCode> {
        let mut sessions = self.sessions();
        let added = sessions.added(key, epoch, wanted);
        let partitions = sessions.fetch(key, epoch, has_acks, wanted, forgotten, conn)?;
        drop(sessions);
        for slot in added.into_iter().filter_map(|p| self.inner.find(&key.group, p)) {
            self.inner.refresh(&slot);
        }
        Ok(partitions)
    }

    /// The settings of `group` as they are now.
    #[must_use]
    pub fn settings_of(&self, group: &str) -> ShareSettings {
        self.inner.settings.of(group)
    }

    /// Those partitions are led by this broker no longer, or under another epoch, or deleted.
    /// Disabling share groups ends all of them, and all sessions.
    pub fn left(&self, removed: &RemovedPartitions) {
        if removed.is_disabled {
            self.sessions().clear();
        }
        let is_left = |key: &ShareKey, leader_epoch| {
            removed.is_disabled || removed.has(key.topic, key.partition, leader_epoch)
        };
        self.inner.remove_where(ErrorCode::NotLeaderOrFollower, is_left);
        self.inner.reset_offsets.forget(is_left);
    }

    /// Takes over what a member says of records of one partition. The result comes when it is
    /// written.
    ///
    /// # Errors
    /// A rejection that needs no write.
    pub(crate) fn acknowledge(
        &self,
        session: &SessionKey,
        partition: PartitionKey,
        acks: &[AckBatch],
    ) -> Result<oneshot::Receiver<Acked>, Rejection> {
        let slot = self.inner.find(&session.group, partition);
        let slot = slot.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let settings = self.inner.settings.of(&session.group);
        let now = self.inner.clock.now();
        let mut state = slot.lock();
        let write = match &mut state.role {
            Role::Active(p) => {
                let write = p.acknowledge(&session.member, acks, &settings, now)?;
                self.inner.acknowledged.add(acks, p.start_offset());
                write
            }
            Role::Loading => return Err(ErrorCode::InvalidRecordState.into()),
            Role::Gone(_) => return Err(ErrorCode::UnknownTopicOrPartition.into()),
        };
        let (reply_tx, reply_rx) = oneshot::channel();
        match write {
            Some(write) => state.acks.push((write, reply_tx)),
            None => _ = reply_tx.send(Ok(())),
        }
        let writing = self.inner.begin_write(&slot, &mut state);
        drop(state);
        // This broker's own coordinator often replies at once. A task for each partition would
        // cost more in thread wake-ups than the write itself.
        if let Some(mut writing) = writing.map(Box::pin)
            && (&mut writing).now_or_never().is_none()
        {
            self.inner.runtime.spawn(writing);
        }
        Ok(reply_rx)
    }

    /// The session of a member is over: what it has acquired goes back.
    pub(crate) fn end_session(&self, key: &SessionKey) {
        let mut sessions = self.sessions();
        let Some(ended) = sessions.end(key) else { return };
        let deserted = !sessions.has_group(&key.group);
        drop(sessions);
        self.inner.release(&ended);
        if deserted {
            self.inner.desert(&key.group);
        }
    }

    /// A connection ended, and with it the session that it opened.
    pub(crate) fn disconnected(&self, conn: u64) {
        let Disconnected { ended, deserted } = self.sessions().disconnected(conn);
        if let Some(ended) = ended {
            self.inner.release(&ended);
        }
        if let Some(group) = deserted {
            self.inner.desert(&group);
            self.inner.reset_offsets.forget(|key, _| key.group == group);
        }
    }
}

impl Inner {
    pub(super) fn find(&self, group: &Arc<str>, partition: PartitionKey) -> Option<Arc<Slot>> {
        let key = share_key(group, partition);
        self.table.read().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    /// The share partition, which is loaded if it is new.
    ///
    /// # Errors
    /// `NotLeaderOrFollower` if this broker does not lead the partition.
    pub(super) fn find_or_load(
        self: &Arc<Self>,
        group: &Arc<str>,
        partition: PartitionKey,
    ) -> Result<Arc<Slot>, ErrorCode> {
        if let Some(slot) = self.find(group, partition) {
            return Ok(slot);
        }
        let replica = self.replicas.by_id(partition.0, partition.1);
        let replica = replica.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let led = replica.leader().filter(|(leader, _)| *leader == self.replicas.node_id);
        let (_, leader_epoch) = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let key = share_key(group, partition);
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(slot) = table.get(&key) {
            return Ok(Arc::clone(slot));
        }
        let slot = Arc::new(Slot {
            key: key.clone(),
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            leader_epoch,
            carriers: Semaphore::new(TO_QUEUES_MAX),
            state: blocking::Mutex::new(State {
                role: Role::Loading,
                waiting: Listeners::default(),
                is_unverified: false,
                acks: Vec::new(),
                scheduled: Mono::NEVER,
            }),
        });
        table.insert(key, Arc::clone(&slot));
        drop(table);
        self.runtime.spawn(load(Arc::clone(self), Arc::clone(&slot)));
        Ok(slot)
    }

    /// After a step: the timer is set, and what changed is on its way to be written.
    pub(super) fn settle(self: &Arc<Self>, slot: &Arc<Slot>, state: &mut State) {
        if let Some(writing) = self.begin_write(slot, state) {
            self.runtime.spawn(writing);
        }
    }

    /// As [`Inner::settle`], but returns the write, which needs the lock of `slot`.
    fn begin_write(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        state: &mut State,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let Role::Active(partition) = &mut state.role else { return None };
        let due = partition.next_deadline();
        if due < state.scheduled {
            let mut timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
            timers.remove(&(state.scheduled, slot.id));
            timers.insert((due, slot.id), Arc::downgrade(slot));
            let first = timers.first_key_value().is_some_and(|((_, id), _)| *id == slot.id);
            drop(timers);
            state.scheduled = due;
            if first {
                self.earlier.notify_one();
            }
        }
        self.give_up(slot, partition);
        let (no, write) = partition.begin_write()?;
        Some(write_down(Arc::clone(self), Arc::clone(slot), no, write))
    }

    /// Has what was given up carried to the group's dead-letter queue.
    fn give_up(self: &Arc<Self>, slot: &Arc<Slot>, partition: &mut SharePartition) {
        let letters = partition.take_letters();
        if !letters.is_empty() {
            self.runtime.spawn(carry(Arc::clone(self), Arc::clone(slot), letters));
        }
    }

    fn release(self: &Arc<Self>, ended: &Ended) {
        let settings = self.settings.of(&ended.key.group);
        for partition in &ended.partitions {
            let Some(slot) = self.find(&ended.key.group, *partition) else { continue };
            let mut state = slot.lock();
            if let Role::Active(p) = &mut state.role {
                p.release(&ended.key.member, &settings);
            }
            self.settle(&slot, &mut state);
        }
    }

    /// Nobody of `group` has a session here any more: what it has goes once it is written, and is
    /// reloaded when somebody comes, who may find offsets that were altered meanwhile.
    fn desert(&self, group: &Arc<str>) {
        let group = |key: &ShareKey, _| key.group == *group;
        self.remove_if(ErrorCode::NotLeaderOrFollower, group, Slot::is_at_rest);
    }

    /// The same for `slot` alone, after something of it came to rest.
    fn let_go(&self, slot: &Arc<Slot>) {
        let sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        let is_deserted = !sessions.has_group(&slot.key.group);
        drop(sessions);
        if is_deserted && slot.is_at_rest() {
            self.remove(slot, ErrorCode::NotLeaderOrFollower);
        }
    }

    fn remove_where(&self, code: ErrorCode, which: impl Fn(&ShareKey, i32) -> bool) {
        self.remove_if(code, which, |_| true);
    }

    fn remove_if(
        &self,
        code: ErrorCode,
        which: impl Fn(&ShareKey, i32) -> bool,
        may: impl Fn(&Slot) -> bool,
    ) {
        let mut gone = Vec::new();
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        table.retain(|key, slot| {
            let goes = which(key, slot.leader_epoch) && may(slot);
            if goes {
                gone.push(Arc::clone(slot));
            }
            !goes
        });
        drop(table);
        for slot in gone {
            self.retire(&slot, code);
        }
    }

    /// Takes `slot` out of the table, if it is there still.
    pub(super) fn remove(&self, slot: &Arc<Slot>, code: ErrorCode) {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        if table.get(&slot.key).is_some_and(|other| Arc::ptr_eq(other, slot)) {
            table.remove(&slot.key);
        }
        drop(table);
        self.retire(slot, code);
    }

    /// Notifies all waiters of `slot` that it has left. The write under way goes on, and who
    /// waits for it hears its end.
    fn retire(&self, slot: &Slot, code: ErrorCode) {
        let mut state = slot.lock();
        let under_way = match &state.role {
            Role::Active(p) => p.write_under_way(),
            Role::Loading | Role::Gone(_) => None,
        };
        if !matches!(state.role, Role::Gone(_)) {
            state.role = Role::Gone(code);
        }
        for (no, reply_tx) in std::mem::take(&mut state.acks) {
            if under_way == Some(no) {
                state.acks.push((no, reply_tx));
            } else {
                let _ = reply_tx.send(Err(code));
            }
        }
        state.waiting.wake();
        let mut timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
        timers.remove(&(state.scheduled, slot.id));
    }
}

fn share_key(group: &Arc<str>, (topic, partition): PartitionKey) -> ShareKey {
    ShareKey { group: Arc::clone(group), topic, partition }
}

/// The error members get for a failure of the share coordinator
/// (`SharePartition.fetchPersisterError`).
pub(super) fn member_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => code,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::UnknownServerError,
    }
}

/// Has records carried to the dead-letter queue, and is done with them then.
async fn carry(inner: Arc<Inner>, slot: Arc<Slot>, letters: Vec<DeadLetters>) {
    // It is never closed.
    let _carrier = slot.carriers.acquire().await;
    let permits = Arc::clone(&inner.to_queues);
    inner.queues.put(slot.key.clone(), slot.leader_epoch, letters.clone(), permits).await;
    let mut state = slot.lock();
    if let Role::Active(partition) = &mut state.role {
        letters.iter().for_each(|letters| partition.letters_sent(letters));
    }
    inner.settle(&slot, &mut state);
    drop(state);
    inner.let_go(&slot);
}

/// Writes down what changed, until nothing is left.
async fn write_down(inner: Arc<Inner>, slot: Arc<Slot>, mut no: WriteNo, mut write: ShareWrite) {
    loop {
        let done = inner.persister.write(slot.key.clone(), write).await;
        let done = done.map_err(member_error);
        let next = end_write(&inner, &slot, no, done);
        if let Err(code) = done
            && is_fenced(code)
        {
            inner.remove(&slot, code);
            return;
        }
        match next {
            Some(next) => (no, write) = next,
            None => break,
        }
    }
    inner.let_go(&slot);
}

fn end_write(
    inner: &Arc<Inner>,
    slot: &Arc<Slot>,
    no: WriteNo,
    done: Acked,
) -> Option<(WriteNo, ShareWrite)> {
    let now = inner.clock.now();
    let mut state = slot.lock();
    let next = match &mut state.role {
        Role::Active(p) => {
            p.end_write(done.is_ok(), now.mono);
            inner.give_up(slot, p);
            p.begin_write()
        }
        Role::Loading | Role::Gone(_) => None,
    };
    for (of, reply_tx) in std::mem::take(&mut state.acks) {
        if of <= no {
            let _ = reply_tx.send(done);
        } else {
            state.acks.push((of, reply_tx));
        }
    }
    state.waiting.wake();
    next
}

/// Whether the share partition must be reloaded
/// (`SharePartitionManager.fencedSharePartitionHandler`).
fn is_fenced(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::GroupIdNotFound
            | ErrorCode::UnknownTopicOrPartition
    )
}

/// Lets locks end.
async fn timer(inner: Weak<Inner>, mut stopped: watch::Receiver<bool>) {
    while !*stopped.borrow_and_update() {
        let Some(strong) = inner.upgrade() else { return };
        let rest = strong.expire(strong.clock.now());
        tokio::select! {
            () = tokio::time::sleep(rest.min(TIMER_REST_MAX)) => {}
            () = strong.earlier.notified() => {}
            _ = stopped.changed() => {}
        }
    }
}

impl Inner {
    /// Ends the locks that are over; returns the time until the next may be.
    fn expire(self: &Arc<Self>, now: Now) -> Duration {
        loop {
            let mut timers = self.timers.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(first) = timers.first_entry() else { return TIMER_REST_MAX };
            let due = first.key().0;
            if due > now.mono {
                return due.since(now.mono);
            }
            let slot = first.remove().upgrade();
            drop(timers);
            let Some(slot) = slot else { continue };
            let settings = self.settings.of(&slot.key.group);
            let mut state = slot.lock();
            if state.scheduled <= now.mono {
                state.scheduled = Mono::NEVER;
            }
            if let Role::Active(p) = &mut state.role
                && p.on_deadline(&settings, now.mono)
            {
                state.waiting.wake();
            }
            self.settle(&slot, &mut state);
        }
    }
}
