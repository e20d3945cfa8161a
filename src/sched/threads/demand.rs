//! Decides how many workers are active.
//!
//! The hold on workers doubles without `base::Backoff`, because it also shrinks with time.

use std::time::Duration;

/// The time between two observations while a worker is dormant.
const TICK: Duration = Duration::from_millis(5);
/// So many ticks without progress wake all workers.
const STUCK_TICKS: u32 = 2;
/// So many ticks in which no worker ran out of tasks, just after one became dormant, do the same.
const STRANDED_TICKS: u32 = 3;
/// The load is judged once in a window. Those with dormant workers are short, to notice a peak.
const WINDOW: Duration = Duration::from_millis(100);
const QUIET_WINDOW: Duration = Duration::from_millis(500);
/// With fewer wake-ups and less CPU than this, the ticks would cost more than they save.
const QUIET_WAKE_UPS_PER_SECOND: f64 = 500.0;
const QUIET_CORES: f64 = 0.2;
/// The CPU that each active worker is meant to use at most, in cores.
const PLANNED_CORES: f64 = 0.7;
/// Workers are saturated if none is parked in this share of the ticks.
const SATURATED: f64 = 0.85;
/// Another worker can only help if the machine has so many idle cores.
const SPARE_CORES: f64 = 0.25;
/// How long all workers stay active after saturation. It doubles while that recurs, as it does if
/// they wait for a slow disk, which uses no CPU.
const HOLD_MIN: Duration = Duration::from_millis(500);
const HOLD_MAX: Duration = Duration::from_secs(30);

/// The workers at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tick {
    /// Whether one waits for work.
    pub(super) is_any_parked: bool,
    /// Whether one has run out of tasks since the last tick.
    pub(super) has_parked: bool,
    /// Whether one has parked, woken or finished a batch of tasks since the last tick.
    pub(super) has_progressed: bool,
}

/// The load during one window.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) duration: Duration,
    /// How often a parked worker woke.
    pub(super) wake_ups: u64,
    /// The CPU time of the process.
    pub(super) used: Duration,
    /// The idle time of the machine's cores, if it is known.
    pub(super) idle: Option<Duration>,
}

impl Load {
    fn cores(&self, time: Duration) -> f64 {
        time.div_duration_f64(self.duration)
    }

    fn is_quiet(&self) -> bool {
        self.wake_ups as f64 / self.duration.as_secs_f64() < QUIET_WAKE_UPS_PER_SECOND
            && self.cores(self.used) < QUIET_CORES
    }
}

#[derive(Debug)]
pub(super) struct Demand {
    workers: usize,
    /// From 1 to `workers`.
    active: usize,
    is_quiet: bool,
    /// The ticks of this window, and those in which no worker was parked.
    ticks: u32,
    busy_ticks: u32,
    stuck_ticks: u32,
    /// The ticks since a worker became dormant, while its queue may still have tasks. Only a worker
    /// that runs out of its own takes them.
    stranded_ticks: Option<u32>,
    /// What remains of the hold, and the length of the next one.
    held: Duration,
    next_hold: Duration,
}

impl Demand {
    pub(super) const fn new(workers: usize) -> Self {
        Self {
            workers,
            active: workers,
            is_quiet: true,
            ticks: 0,
            busy_ticks: 0,
            stuck_ticks: 0,
            stranded_ticks: None,
            held: Duration::ZERO,
            next_hold: HOLD_MIN,
        }
    }

    pub(super) const fn dormant(&self) -> usize {
        self.workers - self.active
    }

    /// When [`Demand::on_load`] is due, from the last call.
    pub(super) const fn window(&self) -> Duration {
        if self.is_quiet { QUIET_WINDOW } else { WINDOW }
    }

    /// When [`Demand::on_tick`] is due, from the last call.
    pub(super) const fn pause(&self) -> Duration {
        if self.dormant() > 0 { TICK } else { self.window() }
    }

    pub(super) fn on_tick(&mut self, tick: Tick) {
        self.ticks += 1;
        self.busy_ticks += u32::from(!tick.is_any_parked);

        let is_stuck = !tick.is_any_parked && !tick.has_progressed;
        self.stuck_ticks = if is_stuck { self.stuck_ticks + 1 } else { 0 };

        let has_taken_tasks = tick.is_any_parked || tick.has_parked;
        self.stranded_ticks = self.stranded_ticks.filter(|_| !has_taken_tasks).map(|n| n + 1);

        if self.stuck_ticks >= STUCK_TICKS || self.stranded_ticks >= Some(STRANDED_TICKS) {
            self.active = self.workers;
            self.stranded_ticks = None;
        }
    }

    pub(super) fn on_load(&mut self, load: Load) {
        self.is_quiet = load.is_quiet();
        self.held = self.held.saturating_sub(load.duration);

        if self.dormant() > 0 && self.is_saturated(load) {
            self.held = self.next_hold;
            self.next_hold = (self.next_hold * 2).min(HOLD_MAX);
        } else if self.held.is_zero() {
            self.next_hold = self.next_hold.saturating_sub(load.duration).max(HOLD_MIN);
        }
        (self.ticks, self.busy_ticks) = (0, 0);

        let needed = (load.cores(load.used) / PLANNED_CORES).ceil() as usize;
        let needs_all = self.is_quiet || !self.held.is_zero() || self.stuck_ticks >= STUCK_TICKS;
        let wanted = if needs_all { self.workers } else { needed.clamp(1, self.workers) };

        if wanted >= self.active {
            self.active = wanted;
        } else if load.wake_ups > 0 {
            self.active = wanted;
            self.stranded_ticks.get_or_insert(0);
        }
    }

    fn is_saturated(&self, load: Load) -> bool {
        let is_busy = f64::from(self.busy_ticks) >= SATURATED * f64::from(self.ticks);
        // On a full machine, workers are busy because they wait for a core.
        let has_spare_core = load.idle.is_none_or(|idle| load.cores(idle) >= SPARE_CORES);
        // Workers that never park may have been left with the tasks of a dormant one.
        is_busy && (has_spare_core || load.wake_ups == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARKED: Tick = Tick { is_any_parked: true, has_parked: true, has_progressed: true };
    const BUSY: Tick = Tick { is_any_parked: false, ..PARKED };
    const SWAMPED: Tick = Tick { has_parked: false, ..BUSY };
    const STUCK: Tick = Tick { has_progressed: false, ..SWAMPED };

    fn load(used_cores: f64, idle_cores: f64) -> Load {
        let idle = Some(WINDOW.mul_f64(idle_cores));
        Load { duration: WINDOW, wake_ups: 300, used: WINDOW.mul_f64(used_cores), idle }
    }

    /// The active workers after a window of `tick`.
    fn active_after(demand: &mut Demand, tick: Tick, load: Load) -> usize {
        (0..20).for_each(|_| demand.on_tick(tick));
        demand.on_load(load);
        demand.active
    }

    fn with_one_active() -> Demand {
        let mut demand = Demand::new(8);
        assert_eq!(active_after(&mut demand, PARKED, load(0.3, 7.0)), 1);
        demand
    }

    #[test]
    fn active_workers_follow_the_cpu() {
        let mut demand = with_one_active();
        for (cores, active) in [(0.65, 1), (0.75, 2), (3.0, 5), (7.9, 8), (0.1, 1)] {
            assert_eq!(active_after(&mut demand, PARKED, load(cores, 0.1)), active, "{cores}");
        }
    }

    #[test]
    fn a_quiet_node_has_no_ticks() {
        let mut demand = with_one_active();
        assert_eq!(demand.pause(), TICK);

        let quiet = Load { wake_ups: 10, ..load(0.01, 7.9) };
        assert_eq!(active_after(&mut demand, PARKED, quiet), 8);
        assert_eq!(demand.pause(), QUIET_WINDOW);
    }

    #[test]
    fn a_stuck_worker_wakes_all_others_until_there_is_progress() {
        let mut demand = with_one_active();
        [STUCK, BUSY, STUCK].into_iter().for_each(|tick| demand.on_tick(tick));
        assert_eq!(demand.active, 1);

        demand.on_tick(STUCK);
        assert_eq!(demand.active, 8);
        assert_eq!(active_after(&mut demand, STUCK, load(0.3, 7.0)), 8);
        assert_eq!(active_after(&mut demand, PARKED, load(0.3, 7.0)), 1);
    }

    #[test]
    fn tasks_that_a_dormant_worker_left_do_not_wait_for_the_window() {
        let mut demand = with_one_active();
        [SWAMPED; 3].into_iter().for_each(|tick| demand.on_tick(tick));
        assert_eq!(demand.active, 8);

        let never_parked = Load { wake_ups: 0, ..load(0.5, 0.0) };
        assert_eq!(active_after(&mut demand, SWAMPED, never_parked), 8);

        assert_eq!(active_after(&mut demand, BUSY, load(0.5, 0.0)), 1);
        [SWAMPED, BUSY].into_iter().chain([SWAMPED; 9]).for_each(|tick| demand.on_tick(tick));
        assert_eq!(demand.active, 1);
    }

    #[test]
    fn busy_workers_get_help_unless_the_machine_is_full() {
        let mut demand = with_one_active();
        assert_eq!(active_after(&mut demand, BUSY, load(0.5, 0.0)), 1);

        let never_parked = Load { wake_ups: 0, ..load(0.5, 0.0) };
        let unknown = Load { idle: None, ..load(0.5, 0.0) };
        for load in [load(0.5, 7.0), never_parked, unknown] {
            assert_eq!(active_after(&mut with_one_active(), BUSY, load), 8, "{load:?}");
        }
    }

    #[test]
    fn workers_that_wait_for_a_slow_disk_are_rarely_too_few() {
        let mut demand = with_one_active();
        let windows = 1000;

        let mut too_few = 0;
        for _ in 0..windows {
            let tick = if demand.active == 1 { BUSY } else { PARKED };
            too_few += usize::from(active_after(&mut demand, tick, load(0.3, 7.0)) == 1);
        }
        assert!((1..windows / 100).contains(&too_few), "{too_few}");
    }
}
