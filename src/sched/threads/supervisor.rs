//! The thread that observes the request runtime. It is no task, as it must run when none does.

use std::{
    io,
    sync::{
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Handle, RuntimeMetrics},
    task::JoinHandle,
};

use super::{
    demand::{Demand, Load, Tick},
    dormant::Dormant,
};
use crate::{
    os::cpu,
    overload::{self, SAMPLE_INTERVAL},
};

static IS_STUCK: AtomicBool = AtomicBool::new(false);

/// Whether the request runtime has not begun a new task for half a broker session.
#[must_use]
pub fn is_stuck() -> bool {
    IS_STUCK.load(Relaxed)
}

/// Dropping it releases all dormant workers.
#[derive(Debug)]
pub(super) struct Supervisor {
    _stop: Sender<()>,
}

impl Supervisor {
    pub(super) fn start(runtime: Handle, stuck_after: Duration) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("supervisor".to_owned());
        thread.spawn(move || run(&runtime, stuck_after, &stopped))?;
        Ok(Self { _stop: stop })
    }
}

/// Sums over all workers.
#[derive(Debug, Default, PartialEq, Eq)]
struct Activity {
    parked: u64,
    wake_ups: u64,
    /// A worker adds to it when it parks, and after each batch of tasks.
    busy: Duration,
}

impl Activity {
    fn of(metrics: &RuntimeMetrics) -> Self {
        let mut sum = Self::default();
        for worker in 0..metrics.num_workers() {
            let transitions = metrics.worker_park_unpark_count(worker);
            sum.parked += transitions % 2;
            sum.wake_ups += transitions / 2;
            sum.busy += metrics.worker_total_busy_duration(worker);
        }
        sum
    }

    const fn parks(&self) -> u64 {
        self.wake_ups + self.parked
    }
}

/// The counters at the start or end of a window.
struct Reading {
    at: Instant,
    wake_ups: u64,
    used: Duration,
    idle: Option<Duration>,
}

impl Reading {
    #[expect(clippy::disallowed_methods, reason = "only real threads are observed")]
    fn now(activity: &Activity) -> Self {
        Self {
            at: Instant::now(),
            wake_ups: activity.wake_ups,
            used: cpu::used(),
            idle: cpu::idle(),
        }
    }

    fn since(&self, start: &Self) -> Load {
        Load {
            duration: self.at - start.at,
            wake_ups: self.wake_ups.saturating_sub(start.wake_ups),
            used: self.used.saturating_sub(start.used),
            idle: self.idle.zip(start.idle).map(|(end, start)| end.saturating_sub(start)),
        }
    }
}

/// Notices a runtime that runs no task.
struct Watchdog {
    limit: Duration,
    probe: JoinHandle<()>,
    /// Counted in samples, so that a pause of the whole process is one of them.
    unresponsive_for: Duration,
}

impl Watchdog {
    fn sample(&mut self, runtime: &Handle) {
        if self.probe.is_finished() {
            self.probe = runtime.spawn(async {});
            self.unresponsive_for = Duration::ZERO;
        } else {
            self.unresponsive_for += SAMPLE_INTERVAL;
        }

        let is_stuck = self.unresponsive_for >= self.limit;
        match (IS_STUCK.swap(is_stuck, Relaxed), is_stuck) {
            (false, true) => tracing::error!(
                "No request has been processed for {:?}: this node gives up its partitions. Check \
                 its disks (dmesg), and restart it if this persists",
                self.limit
            ),
            (true, false) => tracing::info!("Requests are processed again"),
            _ => {}
        }
    }
}

fn run(runtime: &Handle, stuck_after: Duration, stopped: &Receiver<()>) {
    let metrics = runtime.metrics();
    let dormant = Dormant::new(runtime.clone());
    let mut demand = Demand::new(metrics.num_workers());
    let mut last = Activity::of(&metrics);
    let mut window_start = Reading::now(&last);
    let mut sampled_at = window_start.at;
    let probe = runtime.spawn(async {});
    let mut watchdog = Watchdog { limit: stuck_after, probe, unresponsive_for: Duration::ZERO };

    while stopped.recv_timeout(demand.pause()) == Err(RecvTimeoutError::Timeout) {
        let activity = Activity::of(&metrics);
        demand.on_tick(Tick {
            is_any_parked: activity.parked > 0,
            has_parked: activity.parks() > last.parks(),
            has_progressed: activity != last,
        });
        last = activity;

        if window_start.at.elapsed() >= demand.window() {
            let window_end = Reading::now(&last);
            demand.on_load(window_end.since(&window_start));
            window_start = window_end;
        }
        dormant.set(demand.dormant());

        if window_start.at - sampled_at >= SAMPLE_INTERVAL {
            sampled_at = window_start.at;
            watchdog.sample(runtime);
            overload::sample();
        }
    }
    dormant.set(0);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::runtime::{Builder, Runtime};

    use super::*;

    fn four_workers() -> (Runtime, Arc<Dormant>) {
        let runtime = Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
        let dormant = Dormant::new(runtime.handle().clone());
        (runtime, dormant)
    }

    #[test]
    fn tasks_and_timers_run_while_workers_come_and_go() {
        let (runtime, dormant) = four_workers();

        for wanted in [3, 0, 2, 3, 1].repeat(60) {
            let work = || async {
                for _ in 0..20 {
                    tokio::task::yield_now().await;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            };
            let tasks: Vec<_> = (0..10).map(|_| runtime.spawn(work())).collect();
            dormant.set(wanted);
            tasks.into_iter().for_each(|task| runtime.block_on(task).unwrap());
        }
        dormant.set(0);
    }

    #[test]
    fn a_blocked_worker_shows_no_progress_and_dormant_ones_take_over() {
        let (runtime, dormant) = four_workers();
        let activity = || Activity::of(&runtime.metrics());
        dormant.set(3);
        while dormant.blocked() < 3 {
            thread::yield_now();
        }

        // More than one worker is active if a standby has replaced one that was descheduled on its
        // way to becoming dormant.
        let mut releases = Vec::new();
        while releases.is_empty() || activity().parked > 0 {
            let (begin, begun) = mpsc::channel();
            let (release, released) = mpsc::channel::<()>();
            runtime.spawn(async move { begin.send(()).map(|()| released.recv()) });
            begun.recv().unwrap();
            releases.push(release);
            thread::sleep(Duration::from_millis(50));
        }

        let helper = runtime.spawn(async move { drop(releases) });
        let before = activity();
        thread::sleep(Duration::from_millis(20));
        let seen = (activity(), helper.is_finished());

        // Before the assertion: a runtime with dormant workers cannot be dropped.
        dormant.set(0);
        runtime.block_on(helper).unwrap();
        assert_eq!(seen, (before, false));
    }
}
