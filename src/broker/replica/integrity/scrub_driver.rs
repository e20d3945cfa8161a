//! The background scrub of each log directory, and scrubs that an operator requests.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use tokio::{runtime::Handle, sync::watch};

use super::{
    read_back_driver::ReadBacks,
    schedule::{ScrubSettings, Throttle},
};
use crate::{
    base::{Mono, TopicPartition},
    log::{
        CorruptRange, Log, LogError,
        integrity::{self, Interrupted, LogAccess, ScrubScope},
    },
    metadata::Image,
    replica::{
        fetcher::fetch_driver::FetcherConfig,
        table::{ReplicaTable, Slot},
    },
};

/// Names the last partition that an unfinished background scrub has checked.
const POSITION_FILE: &str = ".vltava_scrub_position";
const POSITION_EVERY: Duration = Duration::from_secs(60);
/// Files may have been changed while the broker was down, so a scrub follows every start.
const START_DELAY: Duration = Duration::from_secs(60);
/// What a partition counts against the rate besides its bytes: it takes several seeks.
const PARTITION_BYTES: u64 = 64 << 10;
const FAILURES_MAX: usize = 100;

/// What a [`Scrubber`] works with.
pub struct ScrubberInit {
    /// The replicas.
    pub table: Arc<ReplicaTable>,
    /// The `vltava.scrub.*` keys.
    pub settings: ScrubSettings,
    /// How to reach other brokers.
    pub opts: FetcherConfig,
    /// The current metadata.
    pub image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    /// No log is touched once this is true.
    pub stop: watch::Receiver<bool>,
}

impl fmt::Debug for ScrubberInit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScrubberInit").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// Counters since the start of the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubTotals {
    /// Bytes that scrubs have verified.
    pub scrubbed_bytes: u64,
    /// Background scrubs of a log directory that finished.
    pub cycles: u64,
    /// Indexes, snapshots and other derived files that were missing or corrupt.
    pub rebuilt_files: u64,
    /// Segments that a repair replaced.
    pub repaired_segments: u64,
    /// Bytes that repairs fetched from other replicas.
    pub repair_bytes: u64,
}

/// The last requested scrub.
#[derive(Debug, Clone, Default)]
pub(super) struct Run {
    pub(super) id: i64,
    pub(super) partitions: (u64, u64),
    pub(super) bytes: (u64, u64),
    pub(super) failures: Vec<String>,
    /// A repair may end before the operator's tool has seen the range.
    pub(super) repaired: Vec<(TopicPartition, CorruptRange)>,
}

impl Run {
    pub(super) fn is_running(&self) -> bool {
        self.partitions.0 < self.partitions.1
    }
}

/// A repair that left corrupt ranges.
#[derive(Debug)]
pub(super) struct Unrepaired {
    pub(super) ranges: Vec<CorruptRange>,
    pub(super) reason: String,
    pub(super) retry_at: Mono,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) totals: ScrubTotals,
    pub(super) run: Run,
    /// By directory and partition.
    pub(super) unrepaired: BTreeMap<(usize, TopicPartition), Unrepaired>,
}

/// Scrubs and repairs the replicas of this broker.
#[derive(Debug)]
pub struct Scrubber {
    pub(super) init: ScrubberInit,
    pub(super) runtime: Handle,
    state: Mutex<State>,
    /// One repair at a time in each directory.
    pub(super) repairing: Vec<Mutex<()>>,
    pub(super) read_backs: ReadBacks,
}

/// A replica's log, as long as it is neither deleted nor closed.
pub(super) struct Replica<'a>(pub(super) &'a Scrubber, pub(super) &'a Slot);

impl LogAccess for Replica<'_> {
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> Result<R, LogError>) -> Result<R, Interrupted> {
        let Self(scrubber, slot) = *self;
        let mut partition = slot.lock_for_io().map_err(|_| Interrupted::Changed)?;
        // A deleted replica has resigned with the highest epoch.
        if scrubber.is_stopping() || partition.leader_epoch() == i32::MAX {
            return Err(Interrupted::Changed);
        }
        Ok(f(&mut partition.log)?)
    }
}

fn by_name(mut slots: Vec<Arc<Slot>>) -> Vec<Arc<Slot>> {
    slots.sort_by_cached_key(|slot| slot.id());
    slots
}

impl Scrubber {
    /// Starts the threads. They are never joined, as one may be stuck on a stalled disk. Must be
    /// called within a runtime.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(init: ScrubberInit) -> io::Result<Arc<Self>> {
        let repairing = init.table.dirs().iter().map(|_| Mutex::default()).collect();
        let scrubber = Arc::new(Self {
            init,
            runtime: Handle::current(),
            state: Mutex::default(),
            repairing,
            read_backs: ReadBacks::default(),
        });
        for dir in 0..scrubber.repairing.len() {
            scrubber.spawn("log-repair", move |s| s.repair_until_stopped(dir))?;
            if scrubber.init.settings.enabled {
                scrubber.spawn("log-scrub", move |s| s.scrub_until_stopped(dir))?;
            }
        }
        Ok(scrubber)
    }

    /// The counters.
    #[must_use]
    pub fn totals(&self) -> ScrubTotals {
        let rebuilt =
            self.init.table.dirs().iter().map(|d| d.log_dir.corrupt_logs().rebuilt_files());
        ScrubTotals { rebuilt_files: rebuilt.sum(), ..self.state().totals }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.init.stop.borrow() || self.init.stop.has_changed().is_err()
    }

    pub(super) fn now(&self) -> Mono {
        self.init.table.clock.now().mono
    }

    /// False if the broker stops.
    pub(super) fn sleep_until(&self, deadline: Mono) -> bool {
        while !self.is_stopping() && self.now() < deadline {
            thread::sleep(deadline.since(self.now()).min(Duration::from_secs(1)));
        }
        !self.is_stopping()
    }

    pub(super) fn spawn(
        self: &Arc<Self>,
        name: &str,
        work: impl FnOnce(&Self) + Send + 'static,
    ) -> io::Result<()> {
        let scrubber = Arc::clone(self);
        thread::Builder::new().name(name.to_owned()).spawn(move || work(&scrubber)).map(drop)
    }

    fn size_of(&self, slots: &[Arc<Slot>]) -> u64 {
        slots.iter().filter_map(|slot| Replica(self, slot).with(|log| Ok(log.size())).ok()).sum()
    }

    /// Scrubs one replica; the error says why it was not checked completely.
    pub(super) fn scrub(
        &self,
        slot: &Slot,
        throttle: &mut Throttle,
        requested: bool,
    ) -> Result<(), String> {
        self.sleep_until(throttle.resume_at(PARTITION_BYTES, self.now()));
        let mut pace = |bytes| {
            let mut state = self.state();
            state.totals.scrubbed_bytes += bytes;
            state.run.bytes.0 += if requested { bytes } else { 0 };
            drop(state);
            self.sleep_until(throttle.resume_at(bytes, self.now()))
        };
        let table = &self.init.table;
        match integrity::scrub(&Replica(self, slot), ScrubScope::All, table.clock.now(), &mut pace)
        {
            Err(_) if table.by_id(slot.topic_id, slot.partition).is_none() => Ok(()),
            Err(_) if table.dirs()[slot.dir()].log_dir.is_stalled() => {
                Err(format!("{}: its log directory is stalled", slot.id()))
            }
            done => done.map_err(|e| format!("{}: {e}", slot.id())),
        }
    }

    fn scrub_until_stopped(&self, dir: usize) {
        let interval = self.init.settings.interval;
        let mut next = self.now().after(interval.min(START_DELAY));
        while self.sleep_until(next) && self.init.table.dirs()[dir].log_dir.check().is_ok() {
            next = self.now().after(interval);
            self.scrub_directory(dir);
        }
    }

    fn scrub_directory(&self, number: usize) {
        let dir = &self.init.table.dirs()[number];
        let (fs, path) = (dir.log_dir.fs(), dir.log_dir.path().join(POSITION_FILE));
        let mut slots = by_name(self.init.table.stored_in(number));
        // The position only sets the order, so that frequent restarts starve no partition. Losing it
        // costs nothing else.
        let position = fs
            .read(&path, 4096)
            .ok()
            .and_then(|name| TopicPartition::from_dir_name(str::from_utf8(&name).ok()?));
        let checked = slots.partition_point(|slot| Some(slot.id()) <= position);
        slots.rotate_left(checked);
        let (bytes, mut saved, mut failed) = (self.size_of(&slots), self.now(), 0);
        let mut throttle =
            Throttle { bytes_per_second: self.init.settings.rate(bytes), resumed: self.now() };
        for slot in &slots {
            while dir.log_dir.is_stalled() && self.sleep_until(self.now().after_ms(1000)) {}
            let done = self.scrub(slot, &mut throttle, false);
            if self.is_stopping() || dir.log_dir.check().is_err() {
                return;
            }
            if let Err(failure) = done {
                failed += 1;
                tracing::warn!("Failed to scrub {failure}");
            }
            if self.now().since(saved) >= POSITION_EVERY {
                _ = fs.write_atomic(&path, slot.id().to_string().as_bytes());
                saved = self.now();
            }
        }
        _ = fs.remove_file(&path);
        self.state().totals.cycles += 1;
        let corrupt = dir.log_dir.corrupt_logs().all().len();
        tracing::info!(
            dir = %dir.name, partitions = slots.len(), bytes, corrupt, failed,
            "Finished the background scrub"
        );
    }

    /// Starts a scrub of the `wanted` replicas. False if one is running.
    pub(super) fn start_run(
        self: &Arc<Self>,
        wanted: impl Fn(&Slot) -> bool,
        bytes_per_second: u64,
    ) -> bool {
        let wanted_in = |dir| {
            by_name(self.init.table.in_dir(dir).into_iter().filter(|slot| wanted(slot)).collect())
        };
        let by_dir: Vec<_> = (0..self.repairing.len()).map(wanted_in).collect();
        let mut state = self.state();
        if state.run.is_running() {
            return false;
        }
        let id = (self.init.table.entropy.u64() >> 1).cast_signed().max(1);
        let partitions = (0, by_dir.iter().map(|slots| slots.len() as u64).sum());
        state.run = Run { id, partitions, ..Run::default() };
        // The operator waits for a fresh attempt.
        state.unrepaired.clear();
        for slots in by_dir {
            let count = slots.len() as u64;
            if let Err(e) = self.spawn("log-scrub", move |s| s.run(&slots, bytes_per_second)) {
                state.run.partitions.0 += count;
                state.run.failures.push(format!("failed to start a thread: {e}"));
            }
        }
        true
    }

    fn run(&self, slots: &[Arc<Slot>], bytes_per_second: u64) {
        let bytes = self.size_of(slots);
        self.state().run.bytes.1 += bytes;
        let mut throttle = Throttle { bytes_per_second, resumed: self.now() };
        for slot in slots {
            let failure = self.scrub(slot, &mut throttle, true).err();
            let run = &mut self.state().run;
            run.partitions.0 += 1;
            if run.failures.len() < FAILURES_MAX {
                run.failures.extend(failure);
            }
        }
    }
}
