//! The queue of connections that wait for a time slice.
//!
//! Each worker has a dispatcher task, which releases about a millisecond of work and then yields
//! until its worker has run that and polled the sockets. A running task holds no permit, so one
//! that hangs on a disk blocks nobody here.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use tokio::{sync::Notify, task::yield_now};

use super::task::Signal;
use crate::{
    base::blocking::Mutex,
    fair::{FairQueue, Owner},
};

const MS: u64 = 1_000_000;
/// A slice that begins so long after its wake-up is late. A broker that is saturated with small
/// requests stays below it, and does not pay for the queue.
const LATE: u64 = 5 * MS;
/// All connections queue for so long after a late slice.
const HOLD: u64 = 10 * MS;
/// Slices are shortened so that everyone who waits has one within this time.
const ROUND: u64 = 20 * MS;
pub(super) const SLICE_MIN: u64 = MS / 4;
const SLICE_MAX: u64 = 2 * MS;
/// The work that is released at once. The count limits the harm of wrong estimates.
const BATCH: u64 = MS;
const BATCH_TASKS_MAX: usize = 24;
/// A longer wait counts as overload.
const NOTICEABLE: u64 = 20 * MS;

/// Of the process, as its cores are.
pub(crate) static GATE: Gate = Gate::new();

#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) signal: Arc<Signal>,
    /// The expected length of its slice.
    pub(super) estimate: u64,
}

#[derive(Debug)]
pub(crate) struct Gate {
    queue: Mutex<FairQueue<Waiter>>,
    /// The length of `queue`; written under its lock.
    waiting: AtomicUsize,
    filled: Notify,
    /// Nobody queues without one, as in a tool.
    dispatchers: AtomicUsize,
    closed_until: AtomicU64,
    /// Since the last [`Gate::take_backlog`].
    longest_wait: AtomicU64,
}

impl Gate {
    pub(super) const fn new() -> Self {
        Self {
            queue: Mutex::new(FairQueue::new()),
            waiting: AtomicUsize::new(0),
            filled: Notify::const_new(),
            dispatchers: AtomicUsize::new(0),
            closed_until: AtomicU64::new(0),
            longest_wait: AtomicU64::new(0),
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Relaxed)
    }

    /// How many connections wait, if any has waited noticeably since the last call.
    pub(crate) fn take_backlog(&self) -> usize {
        if self.longest_wait.swap(0, Relaxed) >= NOTICEABLE { self.waiting() } else { 0 }
    }

    /// Whether a task that has `waited` in the runtime's queue must wait here as well.
    pub(super) fn is_closed(&self, waited: u64, now: u64) -> bool {
        let is_late = waited >= LATE || now < self.closed_until.load(Relaxed);
        is_late && self.dispatchers.load(Relaxed) > 0
    }

    pub(super) fn slice_length(&self) -> u64 {
        (ROUND / (self.waiting() as u64 + 1)).clamp(SLICE_MIN, SLICE_MAX)
    }

    pub(super) fn on_slice_ended(&self, waited: u64, now: u64) {
        if waited >= LATE {
            self.closed_until.store(now + HOLD, Relaxed);
            self.longest_wait.fetch_max(waited, Relaxed);
        }
    }

    pub(super) fn push(&self, owner: Owner, cost: u64, waiter: Waiter) {
        let mut queue = self.queue.lock();
        queue.push(owner, cost, waiter);
        self.waiting.store(queue.len(), Relaxed);
        drop(queue);

        self.filled.notify_one();
    }

    /// Grants the next slices. Returns whether anyone waited.
    pub(crate) fn release(&self) -> bool {
        if self.waiting() == 0 {
            return false;
        }

        let mut batch = Vec::with_capacity(BATCH_TASKS_MAX);
        let mut work = 0;
        let mut queue = self.queue.lock();
        while work < BATCH
            && batch.len() < BATCH_TASKS_MAX
            && let Some(waiter) = queue.pop()
        {
            work += waiter.estimate;
            batch.push(waiter.signal);
        }
        self.waiting.store(queue.len(), Relaxed);
        drop(queue);

        // The runtime runs the task that was woken last before the others.
        batch.iter().skip(1).chain(batch.first()).for_each(|signal| signal.grant());
        true
    }

    /// A dispatcher. It never ends.
    pub(crate) async fn dispatch(&self) {
        struct Running<'a>(&'a Gate);
        impl Drop for Running<'_> {
            fn drop(&mut self) {
                self.0.dispatchers.fetch_sub(1, Relaxed);
                while self.0.release() {}
            }
        }
        self.dispatchers.fetch_add(1, Relaxed);
        let _running = Running(self);

        loop {
            self.filled.notified().await;
            while self.release() {
                yield_now().await;
                // A disk call ends the first yield early, before the sockets are polled.
                yield_now().await;
            }
        }
    }
}
