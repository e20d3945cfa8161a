//! The runtime for the shards of one internal topic, and all of it that waits: it loads them from
//! their logs when this broker is elected, carries out what they decide, wakes them for their
//! deadlines, and notifies them of the high watermark. Every step of a shard runs with its slot
//! locked and without waiting.

mod load_driver;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicI32, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::FutureExt as _;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, oneshot, watch},
};

use self::load_driver::load;
use super::{
    calls::Ticket,
    machine::{Job, Machine},
    ports::ShardLog,
    table::{Role, SharedSlot, Slot, Table, partition_for},
};
use crate::{
    base::{ErrorCode, Mono, Now, PartitionId, ports::Clock},
    sched::time_slice,
};

/// At most so many long logs are replayed at a time.
const LOADS_ASIDE: usize = 4;
/// The timer looks at the clock at least this often.
const TIMER_REST_MAX: Duration = Duration::from_secs(60);

/// Who waits for a reply.
pub type Waiter<H> = oneshot::Sender<Reply<H>>;
/// A shard behind its lock.
pub type Shared<H> = SharedSlot<Waiter<H>, <H as Host>::Shard>;
type Call<H> = <<H as Host>::Shard as Machine>::Call;
type Reply<H> = <<H as Host>::Shard as Machine>::Reply;
type Effect<H> = <<H as Host>::Shard as Machine>::Effect;
type At<H> = <<H as Host>::Shard as Machine>::At;
/// Gives the cause and the fix of an append that exceeds the topic's `max.message.bytes`.
type Explain<S> = fn(&S, Ticket) -> Option<String>;

/// What the shards of one topic need beside the runtime.
pub trait Host: Send + Sync + fmt::Debug + Sized + 'static {
    /// What keeps one partition.
    type Shard: Machine;
    /// What the shards keep, for the broker's log.
    const KEEPS: &'static str;

    /// A shard that has read nothing yet.
    fn shard(&self) -> Self::Shard;

    /// The present as a shard sees it.
    fn at(&self, now: Now) -> At<Self>;

    /// The shard has read all that it must.
    fn loaded(&self, shard: &mut Self::Shard, at: At<Self>, out: &mut Vec<Effect<Self>>);

    /// Carries out an effect that is not common to all shards, for the one in `shared`. Its slot is
    /// locked: without waiting, and its result is delivered by [`CoordinatorRuntime::notify`]
    /// later.
    fn carry_out(
        coordinator: &CoordinatorRuntime<Self>,
        shared: &Shared<Self>,
        place: (PartitionId, i32),
        effect: Effect<Self>,
    );
}

/// The shards of one internal topic that this broker leads. A cheap handle; clones share everything.
#[derive(Debug)]
pub struct CoordinatorRuntime<H: Host> {
    inner: Arc<Inner<H>>,
}

impl<H: Host> Clone for CoordinatorRuntime<H> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

#[derive(Debug)]
struct Inner<H: Host> {
    host: H,
    table: Table<Waiter<H>, H::Shard>,
    log: Arc<dyn ShardLog>,
    clock: Arc<dyn Clock>,
    runtime: Handle,
    load_buffer_bytes: usize,
    explain_too_large: Explain<H::Shard>,
    /// Partitions of the topic.
    partitions: AtomicI32,
    /// Permits to replay long logs.
    loads: Semaphore,
    /// When the timer will wake, as [`Mono`].
    wakes_at: AtomicU64,
    /// Wakes the timer early.
    earlier: Notify,
    /// Wakes all waiting requests after an eviction.
    evicted: Notify,
    /// Whether shards may be loaded.
    serving: watch::Sender<bool>,
    stopped: watch::Sender<bool>,
}

impl<H: Host> CoordinatorRuntime<H> {
    /// Starts without any partition, and with the timer. `partitions` counts until the topic's own
    /// number is known; a read of the log requests `load_buffer_bytes`.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub(crate) fn around(
        host: H,
        log: Arc<dyn ShardLog>,
        clock: Arc<dyn Clock>,
        partitions: i32,
        load_buffer_bytes: usize,
        explain_too_large: Explain<H::Shard>,
    ) -> Self {
        let inner = Inner {
            host,
            table: Table::default(),
            log,
            clock,
            runtime: Handle::current(),
            load_buffer_bytes,
            explain_too_large,
            partitions: AtomicI32::new(partitions),
            loads: Semaphore::new(LOADS_ASIDE),
            wakes_at: AtomicU64::new(Mono::NEVER.0),
            earlier: Notify::new(),
            evicted: Notify::new(),
            serving: watch::Sender::new(true),
            stopped: watch::Sender::new(false),
        };
        let coordinator = Self { inner: Arc::new(inner) };
        coordinator.inner.runtime.spawn(timer(coordinator.clone()));
        coordinator
    }

    // The broker's life, and who leads what.

    /// Shards are not loaded before [`CoordinatorRuntime::serve`]: a restarted broker ignores
    /// partitions that it led before, until the controller knows of its new start and it knows who
    /// leads now. What it would write in the meantime would be of an epoch in which others may have
    /// written something else at the same offsets, which it has lost.
    pub fn hold(&self) {
        self.inner.serving.send_replace(false);
    }

    /// Shards are loaded from now on.
    pub fn serve(&self) {
        self.inner.serving.send_replace(true);
    }

    /// Leaves all partitions and ends the tasks. Waiting requests get `NotCoordinator`.
    pub fn stop(&self) {
        self.inner.stopped.send_replace(true);
        for (partition, _) in self.inner.table.all() {
            self.resigned(partition, None);
        }
    }

    /// Signals when [`CoordinatorRuntime::stop`] is called.
    pub(crate) fn stopped(&self) -> watch::Receiver<bool> {
        self.inner.stopped.subscribe()
    }

    /// How many partitions the topic has. Called before the elections of its partitions.
    pub fn set_partition_count(&self, count: i32) {
        self.inner.partitions.store(count, Ordering::Release);
    }

    /// The partition that keeps `id`: its leader is the coordinator.
    #[must_use]
    pub fn partition_of(&self, id: &str) -> PartitionId {
        partition_for(id, self.inner.partitions.load(Ordering::Acquire))
    }

    /// This broker leads `partition` since `epoch`: the shard is loaded, and takes calls once it is.
    /// Called again, or with a higher epoch while it leads already, it keeps what it has.
    pub fn elected(&self, partition: PartitionId, epoch: i32) {
        if *self.inner.stopped.borrow() {
            return;
        }
        if let Some(shared) = self.inner.table.elect(partition, epoch) {
            tracing::debug!(partition, epoch, "Loading {}", H::KEEPS);
            self.spawn(load(self.clone(), partition, shared));
        }
    }

    /// This broker does not lead `partition` any more, as of `epoch` (`None`: the partition is
    /// gone). Waiting requests get `NotCoordinator`.
    pub fn resigned(&self, partition: PartitionId, epoch: Option<i32>) {
        let Some(shared) = self.inner.table.resign(partition, epoch) else { return };
        let mut slot = shared.lock();
        let Role::Active(mut shard) = std::mem::replace(&mut slot.role, Role::Gone) else { return };
        let (at, mut out) = (self.at(), Vec::new());
        shard.unload(at, &mut out);
        tracing::debug!(partition, epoch = slot.epoch, "Unloaded {}", H::KEEPS);
        for effect in out {
            if let Job::Reply(token, reply) = shard.job(effect, at) {
                send_reply(&mut slot, token, reply);
            }
        }
    }

    /// Drops the shard of `partition`, whose log directory has stalled, without waiting for its lock.
    /// Waiting requests get `NotCoordinator`.
    pub fn evict(&self, partition: PartitionId) {
        self.inner.table.evict(partition);
        self.inner.evicted.notify_waiters();
    }

    // Calls.

    /// Hands `call` to the shard of `partition` and waits for the reply.
    ///
    /// # Errors
    /// `NotCoordinator`, `CoordinatorLoadInProgress`.
    pub(crate) async fn call(
        &self,
        partition: PartitionId,
        call: Call<H>,
    ) -> Result<Reply<H>, ErrorCode> {
        let shared = self.slot(partition)?;
        time_slice::wait_in_order(|| shared.is_congested()).await;
        let mut reply = self.submit(partition, &shared, call)?;
        loop {
            let evicted = self.inner.evicted.notified();
            if shared.is_evicted() {
                return Err(ErrorCode::NotCoordinator);
            }
            tokio::select! {
                biased;
                reply = &mut reply => return reply.map_err(|_| ErrorCode::NotCoordinator),
                () = evicted => {}
            }
        }
    }

    fn submit(
        &self,
        partition: PartitionId,
        shared: &Shared<H>,
        call: Call<H>,
    ) -> Result<oneshot::Receiver<Reply<H>>, ErrorCode> {
        let mut slot = shared.lock();
        slot.shard()?;
        let (waiter, reply) = oneshot::channel();
        let token = slot.park(waiter);
        self.step(partition, shared, &mut slot, |shard, at, out| {
            shard.handle(token, call, at, out);
        });
        Ok(reply)
    }

    /// Hands `call` to every shard here, and waits for none. One that loads now is left out: it sees
    /// to the same by itself.
    pub(crate) fn submit_to_all(&self, call: &Call<H>)
    where
        Call<H>: Clone,
    {
        for (partition, shared) in self.inner.table.all() {
            if let Err(error) = self.submit(partition, &shared, call.clone()) {
                let error = error.name();
                tracing::debug!(partition, error, "Skipping a call to all {}", H::KEEPS);
            }
        }
    }

    /// Reads the shard of `partition`.
    ///
    /// # Errors
    /// `NotCoordinator`, `CoordinatorLoadInProgress`.
    pub(crate) fn inspect<T>(
        &self,
        partition: PartitionId,
        f: impl FnOnce(&H::Shard) -> T,
    ) -> Result<T, ErrorCode> {
        let shared = self.slot(partition)?;
        let mut slot = shared.lock();
        Ok(f(slot.shard()?))
    }

    /// What `f` gives for each shard here, in one list. A shard that loads makes the whole an
    /// error, so that nobody takes the list for complete.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress`.
    pub(crate) fn collect<T>(&self, f: impl Fn(&H::Shard) -> Vec<T>) -> Result<Vec<T>, ErrorCode> {
        let mut found = Vec::new();
        for (_, shared) in self.inner.table.all() {
            match shared.lock().shard() {
                Ok(shard) => found.extend(f(shard)),
                // Left between two looks, or unreadable: others may serve it.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// What `f` gives for each shard that takes calls.
    pub(crate) fn look<T>(&self, f: impl Fn(&H::Shard) -> T) -> Vec<T> {
        let all = self.inner.table.all().into_iter();
        all.filter_map(|(_, shared)| shared.lock().shard().ok().map(|shard| f(shard))).collect()
    }

    /// The partitions whose shards take calls.
    #[must_use]
    pub fn served(&self) -> Vec<PartitionId> {
        let all = self.inner.table.all().into_iter();
        all.filter(|(_, shared)| shared.lock().shard().is_ok()).map(|(at, _)| at).collect()
    }

    /// Changes every shard that takes calls, without effects.
    pub(crate) fn update(&self, f: impl Fn(&mut H::Shard)) {
        for (_, shared) in self.inner.table.all() {
            if let Ok(shard) = shared.lock().shard() {
                f(shard);
            }
        }
    }

    // For the host.

    /// What the runtime was created with.
    pub(crate) fn host(&self) -> &H {
        &self.inner.host
    }

    /// The slot of a partition that is led here.
    ///
    /// # Errors
    /// `NotCoordinator`.
    pub(crate) fn slot(&self, partition: PartitionId) -> Result<Shared<H>, ErrorCode> {
        self.inner.table.get(partition).ok_or(ErrorCode::NotCoordinator)
    }

    /// Notifies a shard of an effect's result.
    pub(crate) fn notify(
        &self,
        partition: PartitionId,
        shared: &Shared<H>,
        f: impl FnOnce(&mut H::Shard, At<H>, &mut Vec<Effect<H>>),
    ) {
        self.step(partition, shared, &mut shared.lock(), f);
    }

    /// Runs a task on the tokio runtime that this was started on.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.runtime.spawn(task);
    }

    /// Runs work that may take long, or wait for the disk, on a thread of its own.
    pub(crate) fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        self.inner.runtime.spawn_blocking(work);
    }

    // Steps.

    /// The present as the shards see it.
    pub(crate) fn at(&self) -> At<H> {
        self.inner.host.at(self.inner.clock.now())
    }

    /// Runs one step of an active shard and carries out its effects.
    fn step(
        &self,
        partition: PartitionId,
        shared: &Shared<H>,
        slot: &mut Slot<Waiter<H>, H::Shard>,
        f: impl FnOnce(&mut H::Shard, At<H>, &mut Vec<Effect<H>>),
    ) {
        let epoch = slot.epoch;
        let (at, mut out) = (self.at(), Vec::new());
        let Ok(shard) = slot.shard() else { return };
        f(shard, at, &mut out);
        while !out.is_empty() {
            for effect in std::mem::take(&mut out) {
                let Ok(shard) = slot.shard() else { return };
                match shard.job(effect, at) {
                    Job::Reply(token, reply) => send_reply(slot, token, reply),
                    Job::Append(ticket, batch, origin) => {
                        let append = |batch| self.inner.log.append(partition, epoch, batch, origin);
                        let bytes = batch.as_ref().map_or(0, bytes::Bytes::len);
                        let result = batch.and_then(append);
                        if let Err(error) = result {
                            let explain = || (self.inner.explain_too_large)(shard, ticket);
                            log_failed_append(partition, bytes, error, explain);
                        }
                        shard.appended(ticket, result, at, &mut out);
                    }
                    Job::Own(effect) => H::carry_out(self, shared, (partition, epoch), effect),
                }
            }
            // Without followers an append is committed at once, and needs no task to wait for that.
            if out.is_empty()
                && !slot.watching
                && let Ok(shard) = slot.shard()
                && let Some(offset) = shard.first_uncommitted()
                && let Some(Ok(high_watermark)) =
                    self.inner.log.committed(partition, epoch, offset).now_or_never()
            {
                shard.committed(high_watermark, at, &mut out);
            }
        }
        let Ok(shard) = slot.shard() else { return };
        let (deadline, uncommitted) = (shard.next_deadline(), shard.first_uncommitted().is_some());
        if deadline.0 < self.inner.wakes_at.fetch_min(deadline.0, Ordering::AcqRel) {
            self.inner.earlier.notify_one();
        }
        if uncommitted && !slot.watching {
            slot.watching = true;
            self.spawn(watch_commits(self.clone(), partition, shared.clone()));
        }
    }
}

fn log_failed_append(
    partition: PartitionId,
    bytes: usize,
    error: ErrorCode,
    explain_too_large: impl FnOnce() -> Option<String>,
) {
    let is_too_large = matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge);
    let error = error.name();
    match is_too_large.then(explain_too_large).flatten() {
        Some(why) => {
            tracing::warn!(partition, error, bytes, "Failed to append coordinator records: {why}");
        }
        None => tracing::warn!(partition, error, "Failed to append coordinator records"),
    }
}

fn send_reply<R, S>(slot: &mut Slot<oneshot::Sender<R>, S>, token: u64, reply: R) {
    if let Some(waiter) = slot.unpark(token) {
        // The client may have gone; the state stands all the same.
        let _ = waiter.send(reply);
    }
}

/// The timer of all shards: sleeps until the earliest deadline of any.
async fn timer<H: Host>(coordinator: CoordinatorRuntime<H>) {
    let inner = &*coordinator.inner;
    let mut stopped = coordinator.stopped();
    while !*stopped.borrow_and_update() {
        inner.wakes_at.store(Mono::NEVER.0, Ordering::Release);
        let now = inner.clock.now().mono;
        let mut earliest = Mono::NEVER;
        for (partition, shared) in inner.table.all() {
            let mut slot = shared.lock();
            let due = |slot: &mut Slot<_, H::Shard>| {
                slot.shard().map_or(Mono::NEVER, |shard| shard.next_deadline())
            };
            if due(&mut slot) <= now {
                coordinator.step(partition, &shared, &mut slot, H::Shard::on_deadline);
            }
            earliest = earliest.min(due(&mut slot));
        }
        let earliest = earliest.0.min(inner.wakes_at.fetch_min(earliest.0, Ordering::AcqRel));
        let rest = Mono(earliest).since(inner.clock.now().mono).min(TIMER_REST_MAX);
        tokio::select! {
            () = tokio::time::sleep(rest) => {}
            () = inner.earlier.notified() => {}
            _ = stopped.changed() => {}
        }
    }
}

/// Between a failed wait for the high watermark and the next.
const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// Notifies one shard of the high watermark until nothing of it lies above.
async fn watch_commits<H: Host>(
    coordinator: CoordinatorRuntime<H>,
    partition: PartitionId,
    shared: Shared<H>,
) {
    let mut stopped = coordinator.stopped();
    loop {
        let (epoch, offset) = {
            let mut slot = shared.lock();
            let Some(offset) = slot.shard().ok().and_then(|s| s.first_uncommitted()) else {
                slot.watching = false;
                return;
            };
            (slot.epoch, offset)
        };
        let passed = tokio::select! {
            passed = coordinator.inner.log.committed(partition, epoch, offset) => passed,
            _ = stopped.changed() => return,
        };

        {
            let mut slot = shared.lock();
            // Elected again meanwhile: the new epoch is queried.
            if passed.is_err() && slot.epoch != epoch {
                continue;
            }
            coordinator.step(partition, &shared, &mut slot, |shard, at, out| match passed {
                Ok(high_watermark) => shard.committed(high_watermark, at, out),
                Err(error) => shard.commit_lost(error, at, out),
            });
        }
        // A leader that was cut off may still commit what it has written, in the same epoch.
        if passed.is_err() {
            tokio::time::sleep(WATCH_PAUSE).await;
        }
    }
}
