//! Replaces a runtime worker that blocks in a system call, without a thread switch for the calls
//! that return promptly.
//!
//! `block_in_place` releases the worker's run queue, queues a job on the current blocking pool to
//! pick it up, and reclaims it afterwards if that job has not. Its cost is waking a pool thread. So
//! each worker enters a private pool first, whose only thread, the standby, is busy watching the
//! worker: the job is merely queued. When a call lasts too long, the standby stops watching, runs
//! the job and thereby becomes the worker. One job is enough, so later calls enter a pool that has
//! shut down, which drops theirs.
//!
//! At the bound, or without a standby, the worker's tasks wait for its call or move to other workers.

use std::{
    cell::Cell,
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    task::{Context, Wake, Waker},
    thread,
    time::Duration,
};

use tokio::{
    runtime::{Builder, Handle, Runtime, RuntimeFlavor},
    time::Instant,
};

use super::runtimes::with_blocking_thread;
use crate::{Flow, base::blocking, time_slice, usage};

/// A worker is replaced after one to two of these in a single call.
const INTERVAL: Duration = Duration::from_millis(25);
/// The same while a replaced worker is still blocked: many tasks are about to hit the same disk.
const INTERVAL_BLOCKED: Duration = Duration::from_millis(2);
/// The pause after a standby has failed to start.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Values of [`Standby::call`] other than the number of a running call.
const IDLE: u64 = 0;
const REPLACED: u64 = u64::MAX;

/// Replaced workers whose call has not returned.
static BLOCKED: AtomicUsize = AtomicUsize::new(0);
static BLOCKED_MAX: AtomicUsize = AtomicUsize::new(64);

thread_local! {
    static STANDBY: Cell<Option<Box<Standby>>> = const { Cell::new(None) };
    static RETRY_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// A multi-threaded runtime that keeps running while tasks hang in [`blocking::call`].
#[must_use]
pub(crate) fn runtime_builder() -> Builder {
    blocking::set_hook(call);
    Builder::new_multi_thread()
}

/// The workers that were replaced, and are still blocked.
#[must_use]
pub fn blocked() -> usize {
    BLOCKED.load(Ordering::Relaxed)
}

pub(super) fn set_blocked_max(max: usize) {
    BLOCKED_MAX.store(max, Ordering::Relaxed);
}

/// Runs `work` while other workers can reach all tasks of this one, even those that have yielded.
/// Returns false, without running it, if this thread has no standby.
pub(super) fn try_call(work: &mut dyn FnMut()) -> bool {
    let Some(standby) = STANDBY.take().or_else(Standby::recruit) else { return false };
    STANDBY.set(standby.cover(work));
    true
}

fn call(work: &mut dyn FnMut()) {
    if !try_call(work) {
        work();
    }
}

/// Whether this thread has a worker's run queue: only then does a yield defer its wake-up.
fn is_worker() -> bool {
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    if !Handle::try_current().is_ok_and(|h| h.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return false;
    }

    let woken = Arc::new(Woken(AtomicBool::new(false)));
    let waker = Waker::from(Arc::clone(&woken));
    _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    !woken.0.load(Ordering::Relaxed)
}

struct Standby {
    /// Only its blocking pool is used. `None` while it is dropped.
    pool: Option<Runtime>,
    /// Of a runtime that has shut down.
    sink: Handle,
    calls: u64,
    call: Arc<AtomicU64>,
    wake: SyncSender<()>,
}

impl Standby {
    fn recruit() -> Option<Box<Self>> {
        if !is_worker() || RETRY_AT.get().is_some_and(|at| Instant::now() < at) {
            return None;
        }

        let standby = Self::start().ok().map(Box::new);
        if standby.is_none() {
            super::log_rejection();
            RETRY_AT.set(Some(Instant::now() + RETRY_PAUSE));
        }
        standby
    }

    fn start() -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        let stopped = builder.build()?;
        let sink = stopped.handle().clone();
        stopped.shutdown_background();

        builder.max_blocking_threads(1).thread_name(thread::current().name().unwrap_or("vltava"));
        let pool = with_blocking_thread(&mut builder)?;
        let (wake, woken) = sync_channel(1);
        let call = Arc::new(AtomicU64::new(IDLE));
        let watched = Arc::clone(&call);
        pool.spawn_blocking(move || watch(&watched, &woken));

        Ok(Self { pool: Some(pool), sink, calls: 0, call, wake })
    }

    /// Runs `work`. Returns the standby if it can cover another call.
    #[expect(clippy::disallowed_methods, reason = "see the module comment")]
    fn cover(mut self: Box<Self>, work: &mut dyn FnMut()) -> Option<Box<Self>> {
        self.calls += 1;
        let pool = self.pool.as_ref().filter(|_| self.calls == 1);
        let entered = pool.map_or(&self.sink, Runtime::handle).enter();
        let was_replaced = tokio::task::block_in_place(|| {
            // Only now, as the single job must find the run queue released.
            self.call.store(self.calls, Ordering::SeqCst);
            // A full channel wakes it as well.
            _ = self.wake.try_send(());
            work();
            self.call.swap(IDLE, Ordering::SeqCst) == REPLACED
        });
        drop(entered);
        if !was_replaced {
            return Some(self);
        }

        BLOCKED.fetch_sub(1, Ordering::Relaxed);
        if let Some(client) = Flow::current().map(|flow| flow.client()) {
            usage::DISK.lock().add(client, time_slice::overrun());
        }
        None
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
        thread::sleep(if blocked() > 0 { INTERVAL_BLOCKED } else { INTERVAL });

        while seen != IDLE && call.load(Ordering::SeqCst) == seen {
            if try_replace(call, seen) {
                return;
            }
            thread::sleep(INTERVAL);
        }
    }
}

fn try_replace(call: &AtomicU64, seen: u64) -> bool {
    let has_room = BLOCKED.fetch_add(1, Ordering::Relaxed) < BLOCKED_MAX.load(Ordering::Relaxed);
    let is_replaced = has_room
        && call.compare_exchange(seen, REPLACED, Ordering::SeqCst, Ordering::SeqCst).is_ok();
    if !is_replaced {
        BLOCKED.fetch_sub(1, Ordering::Relaxed);
    }
    is_replaced
}

#[cfg(test)]
mod tests {
    use std::sync::RwLock;

    use super::*;

    /// Without the process-wide hook, which other tests must not get.
    fn one_worker() -> Runtime {
        Builder::new_multi_thread().worker_threads(1).build().unwrap()
    }

    #[test]
    fn blocked_workers_are_replaced_up_to_the_bound() {
        static DISK: RwLock<()> = RwLock::new(());
        static ENTERED: AtomicUsize = AtomicUsize::new(0);
        let (runtime, stall) = (one_worker(), DISK.write());
        let request = async || {
            (0..5).for_each(|_| call(&mut || {}));
            call(&mut || drop((ENTERED.fetch_add(1, Ordering::SeqCst), DISK.read())));
        };
        let tasks: Vec<_> = (0..300).map(|_| runtime.spawn(request())).collect();

        let bound = BLOCKED_MAX.load(Ordering::Relaxed);
        while ENTERED.load(Ordering::SeqCst) <= bound {
            thread::sleep(INTERVAL);
        }
        thread::sleep(20 * INTERVAL);
        let entered = ENTERED.load(Ordering::SeqCst);

        drop(stall);
        tasks.into_iter().for_each(|task| runtime.block_on(task).unwrap());
        // A thread that was replaced while descheduled goes on with its task, uncounted.
        assert!(entered < 2 * bound, "{entered}");
    }

    #[test]
    fn only_a_thread_with_a_run_queue_is_a_worker() {
        one_worker().block_on(async {
            assert!(tokio::spawn(async { is_worker() }).await.unwrap());
            assert!(!tokio::task::spawn_blocking(is_worker).await.unwrap());
            assert!(!is_worker());
        });
    }

    /// Fails if tokio stops using the entered pool, which would cost a thread switch per append.
    #[test]
    fn calls_do_not_wake_the_runtimes_own_pool() {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).on_thread_start(|| _ = STARTED.fetch_add(1, Ordering::SeqCst));
        let runtime = builder.build().unwrap();
        let task = runtime.spawn(async { (0..2).for_each(|_| call(&mut || {})) });
        runtime.block_on(task).unwrap();
        drop(runtime);
        assert_eq!(STARTED.load(Ordering::SeqCst), 1);
    }
}
