//! Polls the task of one connection in time slices, and measures them.

use std::{
    future::poll_fn,
    mem::take,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::task::AtomicWaker;

use super::{
    ANNOUNCED, DEADLINE,
    gate::{GATE, Gate, Waiter},
    now,
    profile::Profile,
};
use crate::{Class, Flow, nanos, os::cpu, usage};

/// The table of usage has a lock, so a connection adds to it in portions of nanoseconds.
const REPORTED_FROM: u64 = 2_000_000;

/// Stands between the task and whatever wakes it.
#[derive(Debug)]
pub(super) struct Signal {
    task: AtomicWaker,
    /// The first wake-up since the last slice began; 0 if there was none.
    woken_at: AtomicU64,
    is_granted: AtomicBool,
}

impl Signal {
    pub(super) fn grant(&self) {
        self.is_granted.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.woken_at.load(Ordering::Relaxed) == 0 {
            self.woken_at.store(now(), Ordering::Relaxed);
        }
        self.task.wake();
    }
}

/// The time slices of one connection.
#[derive(Debug)]
pub struct TimeSlices {
    gate: &'static Gate,
    flow: Arc<Flow>,
    signal: Arc<Signal>,
    waker: Waker,
    is_queued: bool,

    profile: Profile,
    last_ended_at: u64,
    /// `None` if no client is to blame.
    unreported: Option<u64>,
}

/// Makes a task that a request has left behind use time slices too: such tasks are as many as
/// clients. All of them together have one share. To be called before the task is spawned.
pub fn follow_up(task: impl Future<Output = ()> + Send) -> impl Future<Output = ()> + Send {
    let flow = Flow::new();
    flow.set_class(Class::InterBroker);
    let mut slices = TimeSlices::new(flow);
    slices.unreported = None;
    async move { slices.run(pin!(task)).await }
}

impl TimeSlices {
    /// To be called before the task is spawned, as its first wait counts too.
    #[must_use]
    pub fn new(flow: Arc<Flow>) -> Self {
        let signal = Arc::new(Signal {
            task: AtomicWaker::new(),
            woken_at: AtomicU64::new(now()),
            is_granted: AtomicBool::new(false),
        });
        Self {
            gate: &GATE,
            flow,
            waker: Arc::clone(&signal).into(),
            signal,
            is_queued: false,
            profile: Profile::new(),
            last_ended_at: 0,
            unreported: Some(0),
        }
    }

    /// Runs `task` to its end.
    pub async fn run(mut self, mut task: Pin<&mut (dyn Future<Output = ()> + Send)>) {
        poll_fn(|cx| self.poll(task.as_mut(), cx)).await;
    }

    fn poll(
        &mut self,
        task: Pin<&mut (dyn Future<Output = ()> + Send)>,
        cx: &Context<'_>,
    ) -> Poll<()> {
        self.signal.task.register(cx.waker());
        if self.is_queued && !self.signal.is_granted.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }

        let began = now();
        let waited = match self.signal.woken_at.load(Ordering::Relaxed) {
            0 => 0,
            woken_at => began.saturating_sub(woken_at.max(self.last_ended_at)),
        };
        let was_queued = take(&mut self.is_queued);
        if !was_queued && self.gate.is_closed(waited, began) && !self.flow.is_replication() {
            self.enqueue(began);
            return Poll::Pending;
        }

        // Wall time would charge a pause of the process, such as a cgroup's throttling, to whoever
        // was running. CPU time takes a system call, so only long slices under overload read it.
        let cpu_before = (was_queued && !self.profile.is_brief()).then(cpu::used_by_thread);
        let length = self.gate.slice_length();
        self.signal.woken_at.store(0, Ordering::Relaxed);
        DEADLINE.set(Some(began + length));
        let poll = || task.poll(&mut Context::from_waker(&self.waker));
        let polled = Flow::scope(Some(Arc::clone(&self.flow)), poll);
        DEADLINE.set(None);

        self.last_ended_at = now();
        self.gate.on_slice_ended(waited, self.last_ended_at);
        self.charge(match cpu_before {
            Some(before) => nanos(cpu::used_by_thread().saturating_sub(before)),
            None => (self.last_ended_at - began).min(length),
        });
        self.profile.announce(ANNOUNCED.take());
        polled
    }

    fn enqueue(&mut self, now: u64) {
        let (owner, cost) = self.profile.place(self.flow.owner(), now - self.last_ended_at);
        let waiter = Waiter { signal: Arc::clone(&self.signal), estimate: self.profile.estimate() };
        self.is_queued = true;
        self.gate.push(owner, cost, waiter);
    }

    fn charge(&mut self, cost: u64) {
        self.profile.on_slice(cost, self.flow.requests.swap(0, Ordering::Relaxed));

        self.unreported = self.unreported.map(|sum| sum + cost);
        if self.unreported >= Some(REPORTED_FROM) {
            self.report();
        }
    }

    fn report(&mut self) {
        let Some(unreported) = &mut self.unreported else { return };
        let client = self.flow.client();
        usage::CPU.lock().add(client, take(unreported));
    }
}

impl Drop for TimeSlices {
    fn drop(&mut self) {
        self.report();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{runtime::Builder, sync::mpsc, task::JoinHandle};

    use super::*;

    fn spawn(
        gate: &'static Gate,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let mut slices = TimeSlices::new(Flow::new());
        slices.gate = gate;
        tokio::spawn(async move { slices.run(pin!(task)).await })
    }

    /// It counts slices, so the machine's speed does not matter.
    #[test]
    fn a_quiet_connection_waits_for_few_turns_of_a_hundred_busy_ones() {
        static GATE: Gate = Gate::new();
        static BUSY_SLICES: AtomicU64 = AtomicU64::new(0);
        let (requests, mut received) = mpsc::unbounded_channel();
        let busy = async |requests: mpsc::UnboundedSender<u64>| loop {
            let until = cpu::used_by_thread() + Duration::from_micros(500);
            while cpu::used_by_thread() < until {}

            let slice = BUSY_SLICES.fetch_add(1, Ordering::SeqCst);
            if slice > 1000 && slice.is_multiple_of(70) {
                _ = requests.send(slice);
                // Displaces the quiet task from the runtime's slot for the next one.
                tokio::spawn(async {});
            }
            tokio::task::yield_now().await;
        };
        let quiet = async move {
            for _ in 0..10 {
                let sent_at = received.recv().await.unwrap();
                Flow::current().unwrap().count_request();
                let slices = BUSY_SLICES.load(Ordering::SeqCst) - sent_at;
                assert!(slices <= 16, "it waited for {slices} turns");
            }
        };

        Builder::new_multi_thread().worker_threads(1).build().unwrap().block_on(async {
            tokio::spawn(GATE.dispatch());
            let quiet = spawn(&GATE, quiet);
            (0..100).for_each(|_| drop(spawn(&GATE, busy(requests.clone()))));
            quiet.await.unwrap();
        });
    }
}
