//! THE table of pools: threads for work that cannot be time-sliced, or that waits for a disk.
//!
//! Each kind of job has its own pool, so that one that hangs or floods delays no other kind. Jobs
//! wait in fair order, and one whose caller has gone is dropped unless it has begun. Threads start
//! on demand, and end when idle. The pools for reads from disks are in `cold`.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError, atomic::Ordering::Relaxed},
    thread,
    time::Duration,
};

use tokio::{runtime::Handle, sync::oneshot, time::Instant};

use super::{
    Flow,
    fair::{FairQueue, Ticket},
    nanos,
    overload::Resource::{self, Cpu, Disk},
    threads, usage,
};
use crate::os::{cpu, memory};

const IDLE_MAX: Duration = Duration::from_secs(5);
/// What a job counts for at least, in nanoseconds.
const COST_MIN: u64 = 100_000;
/// A decompressed batch or a large response is outside the memory budget while it is built, so a
/// small container on a large host gets few threads for them.
const MEMORY_PER_THREAD: u64 = 256 << 20;
/// For deeply nested schemas.
pub const DEEP_STACK_BYTES: usize = 128 << 20;

macro_rules! pools {
    ($($(#[$doc:meta])* $pool:ident: $name:literal, $size:expr, $kind:expr;)*) => {
        $($(#[$doc])* pub static $pool: Pool = Pool::new($name, || $size, $kind);)*
        static ALL: &[&Pool] = &[$(&$pool),*];
    };
}

pools! {
    /// Validates large batches, and recompresses.
    BATCHES: "batches", computing_threads(), Kind::Clients(Cpu);
    /// Builds large responses from the metadata image alone.
    METADATA: "metadata", computing_threads().div_ceil(2), Kind::Clients(Cpu);
    /// Lists and describes groups and transactions, for which it takes their locks.
    DESCRIPTIONS: "descriptions", 2, Kind::Clients(Cpu);
    /// Signs and verifies for TLS.
    HANDSHAKES: "handshakes", (threads::cores() / 2).max(1), Kind::Clients(Cpu);
    /// Finds offsets by timestamp. Each job may hold a decompressed batch.
    SEARCHES: "searches", 4, Kind::Clients(Disk);
    /// Serves checksums and records to replicas that repair themselves.
    SCRUB_REQUESTS: "scrub-request", 32, Kind::Node;
    /// Loads and syncs logs before a copy is deleted elsewhere.
    SYNC_REQUESTS: "sync-request", 8, Kind::Node;
    /// Scrubs them.
    READ_BACKS: "read-backs", 1, Kind::Node;
    /// Looks for hanging transactions.
    TRANSACTION_SCANS: "txn-scans", 1, Kind::Node;
    /// Checks the partitions and disks for `/healthz`.
    HEALTH: "health", 4, Kind::Node;
    /// Hashes the passwords of HTTP clients. One thread, which slows guessing.
    PASSWORDS: "passwords", 1, Kind::Node;
    /// Serves the schema registry. Two threads, so that one slow job delays nobody.
    SCHEMA_REQUESTS: "schemas", 2, Kind::Schemas;
    /// Checks records against their schemas.
    SCHEMA_VALIDATION: "validation", 2, Kind::Schemas;
    /// Decodes and searches records for the web console.
    CONSOLE: "console", 1, Kind::Schemas;
    /// Applies files at startup.
    APPLY: "apply", 1, Kind::Schemas;
}

fn computing_threads() -> usize {
    let affordable = usize::try_from(memory::limit().bytes / MEMORY_PER_THREAD);
    // With two, a short job passes a long one.
    threads::cores().min(affordable.unwrap_or(usize::MAX)).max(2)
}

/// The threads of all pools together.
pub(super) fn threads_max() -> usize {
    ALL.iter().map(|pool| *pool.size).sum()
}

/// The queued jobs of clients.
pub(super) fn waiting_for(resource: Resource) -> usize {
    let pools = ALL.iter().filter(|pool| pool.kind == Kind::Clients(resource));
    pools.map(|pool| pool.waiting()).sum()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Its queue shows that this resource is short.
    Clients(Resource),
    /// It is small on purpose, so its queue shows nothing.
    Node,
    /// The same, with [`DEEP_STACK_BYTES`].
    Schemas,
}

/// Why a job has no result.
#[derive(Debug, thiserror::Error)]
pub enum PoolError {
    /// The pool has no thread, and can borrow none.
    #[error("failed to start a thread: {0}. Raise the limit of processes (ulimit -u, pids.max)")]
    NoThread(io::Error),
    /// The job panicked.
    #[error("a thread ended without a result")]
    Interrupted,
}

type Job = Box<dyn FnOnce() + Send>;

struct State {
    queue: FairQueue<Job>,
    /// At least one while `queue` has jobs.
    threads: usize,
    idle: usize,
}

/// A bounded number of threads for one kind of job.
pub struct Pool {
    name: &'static str,
    size: LazyLock<usize>,
    kind: Kind,
    state: Mutex<State>,
    filled: Condvar,
}

/// Removes a job from the queue when it is dropped.
struct Queued(&'static Pool, Ticket);

impl Drop for Queued {
    fn drop(&mut self) {
        let job = self.0.state().queue.cancel(self.1);
        // Without the lock: a job may own the last handle of a file.
        drop(job);
    }
}

impl Pool {
    const fn new(name: &'static str, size: fn() -> usize, kind: Kind) -> Self {
        Self {
            name,
            size: LazyLock::new(size),
            kind,
            state: Mutex::new(State { queue: FairQueue::new(), threads: 0, idle: 0 }),
            filled: Condvar::new(),
        }
    }

    pub(super) const fn for_disk(name: &'static str, size: fn() -> usize) -> Self {
        Self::new(name, size, Kind::Clients(Disk))
    }

    pub(super) fn waiting(&self) -> usize {
        self.state().queue.len()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` for the current flow, outside of any runtime.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolError> {
        let (done, result) = oneshot::channel();
        let flow = Flow::current();
        let job = move || {
            let meter = Meter::start();
            let value = Flow::scope(flow.clone(), work);
            meter.charge(flow, self.kind);
            // The caller may have gone.
            _ = done.send(value);
        };

        let _queued = self.submit(Box::new(job)).map_err(PoolError::NoThread)?;
        result.await.map_err(|_| PoolError::Interrupted)
    }

    fn submit(&'static self, job: Job) -> io::Result<Queued> {
        let flow = Flow::current();
        let owner = flow.as_ref().map(|flow| flow.owner()).unwrap_or_default();
        let cost = flow.map_or(0, |flow| flow.job_nanos.load(Relaxed)).max(COST_MIN);

        let mut state = self.state();
        if state.queue.len() >= state.idle && state.threads < *self.size {
            self.grow(&mut state)?;
        }
        assert!(state.threads > 0, "somebody must run the job");
        let ticket = state.queue.push(owner, cost, job);
        drop(state);

        self.filled.notify_one();
        Ok(Queued(self, ticket))
    }

    fn grow(&'static self, state: &mut State) -> io::Result<()> {
        let mut builder = thread::Builder::new().name(self.name.to_owned());
        if self.kind == Kind::Schemas {
            builder = builder.stack_size(DEEP_STACK_BYTES);
        }

        if let Err(error) = builder.spawn(|| self.work(IDLE_MAX)) {
            threads::log_rejection();
            if state.threads > 0 {
                return Ok(());
            }
            // A node's runtimes always have blocking threads.
            let runtime = Handle::try_current().ok().filter(|_| self.kind != Kind::Schemas);
            runtime.ok_or(error)?.spawn_blocking(|| self.work(Duration::ZERO));
        }
        state.threads += 1;
        Ok(())
    }

    fn work(&self, idle_max: Duration) {
        loop {
            let mut state = self.state();
            state.idle += 1;
            let waited = self.filled.wait_timeout_while(state, idle_max, |s| s.queue.len() == 0);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            state.idle -= 1;

            let Some(job) = state.queue.pop() else {
                state.threads -= 1;
                return;
            };
            drop(state);
            // Only a debug build unwinds. The caller gets `Interrupted`.
            _ = catch_unwind(AssertUnwindSafe(job));
        }
    }
}

/// The clocks at the start of a job.
struct Meter {
    wall: Instant,
    cpu: Duration,
}

impl Meter {
    fn start() -> Self {
        Self { wall: Instant::now(), cpu: cpu::used_by_thread() }
    }

    fn charge(self, flow: Option<Arc<Flow>>, kind: Kind) {
        let Some(flow) = flow else { return };
        let (usage, cost) = match kind {
            Kind::Clients(Disk) => (&usage::DISK, self.wall.elapsed()),
            _ => (&usage::CPU, cpu::used_by_thread().saturating_sub(self.cpu)),
        };

        flow.job_nanos.store(nanos(cost), Relaxed);
        let client = flow.client();
        usage.lock().add(client, nanos(cost));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::base::Principal;

    #[test]
    fn principals_alternate_on_a_bounded_pool_and_abandoned_jobs_never_run() {
        static POOL: Pool = Pool::new("test", || 1, Kind::Node);
        let (ran, order) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let begun = ran.clone();
        let _blocker = POOL.submit(Box::new(move || _ = (begun.send(""), released.recv())));
        order.recv().unwrap();

        let submit = |name: &'static str| {
            let (flow, ran) = (Flow::new(), ran.clone());
            flow.identify(&Principal::user(name), "");
            Flow::scope(Some(flow), || POOL.submit(Box::new(move || _ = ran.send(name))).unwrap())
        };
        drop(submit("gone"));
        let _queued: Vec<_> = ["flood"; 50].into_iter().chain(["quiet"]).map(submit).collect();
        assert_eq!(POOL.state().threads, 1);

        drop((release, ran));
        let order: Vec<_> = order.iter().collect();
        assert!(order[..2].contains(&"quiet"), "{order:?}");
        assert_eq!(order.len(), 51);
    }
}
