//! Replaces a runtime worker that blocks in a system call, without a thread switch for the calls
//! that return promptly.
//!
//! `block_in_place` releases the worker's run queue, queues a job on the current blocking pool to
//! pick it up, and reclaims it afterwards if that job has not. Its cost is waking a pool thread. So
//! each worker enters a private pool first, whose only thread, the standby, is busy watching the
//! worker: the job is merely queued. When a call lasts too long, the standby stops watching, runs
//! the job and thereby becomes the worker.

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use tokio::runtime::{Builder, Runtime};

use crate::base::blocking;

/// A worker is replaced after one to two of these in a single call.
const INTERVAL: Duration = Duration::from_millis(25);
/// The same while a replaced worker is still blocked: many tasks are about to hit the same disk.
const INTERVAL_BLOCKED: Duration = Duration::from_millis(2);
/// Every call leaves a queued job behind. The pool is discarded with them after this many.
const CALLS_MAX: u64 = 2048;
/// Values of [`Standby::call`] other than the number of a running call.
const IDLE: u64 = 0;
const REPLACED: u64 = u64::MAX;

/// Replaced workers whose call has not returned.
static BLOCKED: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
    static STANDBY: Cell<Option<Standby>> = const { Cell::new(None) };
}

/// A multi-threaded runtime that keeps running however many tasks hang in [`blocking::call`].
#[must_use]
pub fn runtime_builder() -> Builder {
    blocking::set_hook(call);
    let mut builder = Builder::new_multi_thread();
    // The start hook cannot tell workers from blocking threads. Only workers park.
    builder.on_thread_park(|| IS_WORKER.set(true));
    builder
}

/// Runs `work` while other workers can reach all tasks of this one, even those that have yielded.
/// Only for a task of a multi-threaded runtime.
pub fn with_tasks_shared(mut work: impl FnMut()) {
    IS_WORKER.set(true);
    call(&mut work);
}

fn call(work: &mut dyn FnMut()) {
    if !IS_WORKER.replace(false) {
        // Does nothing, except on a worker that has not parked yet.
        return release_worker(work);
    }
    match STANDBY.take().or_else(Standby::start) {
        Some(standby) => STANDBY.set(standby.cover(work)),
        None => {
            release_worker(work);
            IS_WORKER.set(true);
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "see the module comment")]
fn release_worker(work: &mut dyn FnMut()) {
    tokio::task::block_in_place(work);
}

struct Standby {
    /// Only its blocking pool is used. `None` while it is dropped.
    pool: Option<Runtime>,
    calls: u64,
    call: Arc<AtomicU64>,
    wake: SyncSender<()>,
}

impl Standby {
    fn start() -> Option<Self> {
        let mut builder = Builder::new_current_thread();
        let pool = builder.max_blocking_threads(1).thread_name("vltava").build().ok()?;
        let ((wake, woken), call) = (sync_channel(1), Arc::new(AtomicU64::new(IDLE)));
        let watched = Arc::clone(&call);
        pool.spawn_blocking(move || watch(&watched, &woken));
        Some(Self { pool: Some(pool), calls: 0, call, wake })
    }

    /// Runs `work`. Returns the standby if it can cover another call.
    fn cover(mut self, work: &mut dyn FnMut()) -> Option<Self> {
        self.calls += 1;
        self.call.store(self.calls, Ordering::SeqCst);
        // A full channel wakes it as well.
        _ = self.wake.try_send(());
        let entered = self.pool.as_ref().map(Runtime::enter);
        release_worker(work);
        drop(entered);
        // Even if it was replaced, this thread may have won the race for the run queue.
        IS_WORKER.set(true);
        if self.call.swap(IDLE, Ordering::SeqCst) == REPLACED {
            BLOCKED.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        (self.calls < CALLS_MAX).then_some(self)
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.take() {
            pool.shutdown_background();
        }
    }
}

/// Returns when the worker is to be replaced, or the pool is discarded.
fn watch(call: &AtomicU64, woken: &Receiver<()>) {
    while woken.recv().is_ok() {
        let seen = call.load(Ordering::SeqCst);
        let any_blocked = BLOCKED.load(Ordering::Relaxed) > 0;
        thread::sleep(if any_blocked { INTERVAL_BLOCKED } else { INTERVAL });
        if seen != IDLE
            && call.compare_exchange(seen, REPLACED, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        {
            BLOCKED.fetch_add(1, Ordering::Relaxed);
            break;
        }
    }
    IS_WORKER.set(true);
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    /// Without the process-wide hook, which other tests' single-threaded runtimes must not get.
    fn one_worker() -> Runtime {
        Builder::new_multi_thread().worker_threads(1).build().unwrap()
    }

    #[test]
    fn more_tasks_can_block_than_there_are_workers() {
        let (runtime, barrier) = (one_worker(), Arc::new(Barrier::new(20)));
        let spawn = |_| {
            let barrier = Arc::clone(&barrier);
            runtime.spawn(async move {
                IS_WORKER.set(true);
                (0..CALLS_MAX + 5).for_each(|_| call(&mut || {}));
                call(&mut || _ = barrier.wait());
            })
        };
        let tasks: Vec<_> = (0..20).map(spawn).collect();
        tasks.into_iter().for_each(|task| runtime.block_on(task).unwrap());
    }

    /// Fails if tokio stops using the entered pool, which would cost a thread switch per append.
    #[test]
    fn calls_do_not_wake_the_runtimes_own_pool() {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).on_thread_start(|| _ = STARTED.fetch_add(1, Ordering::SeqCst));
        let runtime = builder.build().unwrap();
        let task = runtime.spawn(async {
            IS_WORKER.set(true);
            call(&mut || {});
        });
        runtime.block_on(task).unwrap();
        drop(runtime);
        assert_eq!(STARTED.load(Ordering::SeqCst), 1);
    }
}
