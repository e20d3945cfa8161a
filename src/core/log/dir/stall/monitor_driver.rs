//! The threads of a monitored log directory: one keeps time and never touches the disk, one probes
//! the disk, and helpers run jobs for callers that must not hang on it.

use std::{
    collections::VecDeque,
    fmt, io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use super::detector::{Detector, Kind, TIMEOUT_TICKS};
use crate::{
    base::{
        blocking::{self, CHECK_INTERVAL, Mutex, Replaceable},
        ports::Fs,
    },
    log::dir::{LogDir, disk_full::PROBE_FILE},
};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_HELPERS_MAX: usize = 4;

/// Threads report to different detectors, so that appends share no lock.
const DETECTORS: usize = 32;

static NEXT_DETECTOR: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static DETECTOR: usize = NEXT_DETECTOR.fetch_add(1, Ordering::Relaxed) % DETECTORS;
}

#[derive(Default)]
#[repr(align(128))]
struct Shard(Mutex<Detector<Arc<Replaceable>>>);

type Job = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct Jobs {
    /// Running or deferred. A stall lasts until there are none, so that no later work overtakes one.
    unfinished: usize,
    deferred: VecDeque<Job>,
    idle_helpers: Vec<mpsc::Sender<Job>>,
}

/// Shared by a directory and its open files.
pub(in crate::log::dir) struct Monitor {
    /// The underlying file system.
    pub(super) fs: Arc<dyn Fs>,
    enabled: AtomicBool,
    /// Incremented, under `jobs`, when a stall begins and when it ends.
    transitions: AtomicU64,
    detectors: [Shard; DETECTORS],
    jobs: Mutex<Jobs>,
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("stalled", &self.is_stalled()).finish()
    }
}

impl Monitor {
    pub(in crate::log::dir) fn new(fs: Arc<dyn Fs>) -> Arc<Self> {
        Arc::new(Self {
            fs,
            enabled: AtomicBool::new(false),
            transitions: AtomicU64::new(0),
            detectors: Default::default(),
            jobs: Mutex::default(),
        })
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.transitions.load(Ordering::Acquire) % 2 == 1
    }

    /// False in the simulation and in tools, where everything happens on the caller's thread.
    pub(in crate::log::dir) fn has_threads(&self) -> bool {
        self.enabled.load(Ordering::Relaxed)
    }

    /// Runs a file operation on this thread.
    pub(in crate::log::dir) fn track<T>(&self, kind: Kind, mut operation: impl FnMut() -> T) -> T {
        if !self.enabled.load(Ordering::Relaxed) {
            return operation();
        }
        let Shard(detector) = &self.detectors[DETECTOR.with(|own| *own)];
        let id = detector.lock().begin(kind, Replaceable::current());
        let result = blocking::call(operation);
        detector.lock().end(id);
        result
    }

    /// Leaves `job` to the probe thread without prolonging a stall. Checkpoints resume as soon as the
    /// disk does, and the files that they close would keep it stalled for ever.
    pub(super) fn defer(&self, job: impl FnOnce() + Send + 'static) {
        self.jobs.lock().deferred.push_back(Box::new(job));
    }

    /// See [`LogDir::run`].
    pub(super) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if !self.enabled.load(Ordering::Relaxed) {
            return Some(job());
        }
        let ((done, result), this) = (mpsc::sync_channel(1), Arc::clone(self));
        let job: Job = Box::new(move || {
            let value = job();
            this.jobs.lock().unfinished -= 1;
            // The caller may have given up.
            _ = done.send(value);
        });
        let mut jobs = self.jobs.lock();
        jobs.unfinished += 1;
        if self.is_stalled() {
            jobs.deferred.push_back(job);
            return None;
        }
        let idle = jobs.idle_helpers.pop();
        drop(jobs);
        let helper = idle.unwrap_or_else(start_helper);
        if let Err(mpsc::SendError(job)) = helper.send(job) {
            job();
            return result.try_recv().ok();
        }
        let value = loop {
            match blocking::call(|| result.recv_timeout(CHECK_INTERVAL)) {
                Err(RecvTimeoutError::Timeout) if !self.is_stalled() => {}
                outcome => break outcome.ok()?,
            }
        };
        let mut jobs = self.jobs.lock();
        if jobs.idle_helpers.len() < IDLE_HELPERS_MAX {
            jobs.idle_helpers.push(helper);
        }
        Some(value)
    }

    /// Returns whether the directory is stalled, if that changed.
    fn tick(&self) -> Option<bool> {
        let jobs = self.jobs.lock();
        let mut detectors = self.detectors.each_ref().map(|shard| shard.0.lock());
        let stalled = Detector::tick_all(&mut detectors, jobs.unfinished == 0);
        let changed = stalled != self.is_stalled();
        self.transitions.fetch_add(u64::from(changed), Ordering::AcqRel);
        // Under the lock, so that a task knows by the time its operation returns.
        detectors.iter().flat_map(|one| one.hanging()).for_each(|task| task.abandon());
        changed.then_some(stalled)
    }
}

fn start_helper() -> mpsc::Sender<Job> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let thread = thread::Builder::new().name("log-dir-io".to_owned());
    // Without a thread the channel is closed, and the caller runs the job itself.
    _ = thread.spawn(move || jobs.into_iter().for_each(|job| job()));
    sender
}

/// Calls `step` on a new thread for as long as the directory is open.
fn repeat(name: &str, dir: Weak<LogDir>, every: Duration, step: fn(&LogDir)) -> io::Result<()> {
    let run = move || {
        loop {
            thread::sleep(every);
            let Some(dir) = dir.upgrade() else { return };
            step(&dir);
        }
    };
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

impl LogDir {
    /// How many connections and fetchers are in a file operation here. It takes many locks.
    #[must_use]
    pub fn requests_in_io(&self) -> usize {
        self.monitor.detectors.iter().map(|shard| shard.0.lock().tasks()).sum()
    }

    /// Keeps [`LogDir::is_stalled`] and [`LogDir::is_full`] up to date from now on. A second call
    /// does nothing.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub fn start_monitor(self: &Arc<Self>, stall_timeout: Duration) -> io::Result<()> {
        if self.monitor.enabled.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        repeat("log-dir-monitor", Arc::downgrade(self), stall_timeout / TIMEOUT_TICKS, Self::tick)?;
        repeat("log-dir-probe", Arc::downgrade(self), PROBE_INTERVAL, Self::probe)
    }

    /// Whether the disk has stopped completing I/O. Takes no lock and does no I/O.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.monitor.is_stalled()
    }

    /// How many stalls have begun.
    #[must_use]
    pub fn stall_count(&self) -> u64 {
        self.monitor.transitions.load(Ordering::Acquire).div_ceil(2)
    }

    /// Runs `job` on a helper thread and waits for it. Returns `None` if the directory is or becomes
    /// stalled; the job then still completes before the stall ends. For callers that also serve other
    /// directories and can afford a thread switch.
    pub fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        self.monitor.run(job)
    }

    fn tick(&self) {
        let dir = self.path.display();
        match self.monitor.tick() {
            Some(true) => tracing::error!(
                %dir,
                "Log directory is stalled: I/O does not complete \
                 (vltava.log.dir.stall.timeout.ms). Its partitions return KAFKA_STORAGE_ERROR \
                 until it responds. Check the disk, and whether the file system is frozen"
            ),
            Some(false) => tracing::info!(%dir, "Log directory is no longer stalled"),
            None => {}
        }
    }

    fn probe(&self) {
        let (monitor, path) = (&self.monitor, self.path.join(PROBE_FILE));
        // Unlinking waits for write access before it looks up the name. So it hangs on a frozen file
        // system, yet writes nothing and needs no space. Only its duration matters.
        _ = monitor.track(Kind::Probe, || monitor.fs.remove_file(&path));
        std::iter::from_fn(|| monitor.jobs.lock().deferred.pop_front()).for_each(|job| job());
        if self.offline_reason().is_none() {
            self.disk_full.probe(&*self.fs, &self.path);
        }
    }
}
