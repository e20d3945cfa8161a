//! Starts the two runtimes, and lets a task on either find the other.

use std::{
    fs::File,
    future::poll_fn,
    io,
    os::fd::OwnedFd,
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use futures::FutureExt as _;
use tokio::{
    io::AsyncWriteExt as _,
    runtime::{Builder, Handle, Runtime},
    task::{JoinSet, unconstrained},
};

use super::{BLOCKED_PER_DISK, RESOLVER_THREADS, cores, standby, supervisor::Supervisor};
use crate::{base::blocking::Mutex, cold, config::ServerConfig, pool, time_slice::GATE};

/// One may be busy with a large change of the metadata.
const CONTROL_WORKERS: usize = 2;
const CONTROL_BLOCKING_THREADS: usize = 16;
/// Workers that may be blocked besides those on disks: in a wait for a lock, or descheduled.
const BLOCKED_ELSEWHERE: usize = 16;
/// Threads with a fixed job, such as syncing, monitoring and scrubbing.
const FIXED_PER_NODE: usize = 12;
const FIXED_PER_DIRECTORY: usize = 31;
/// A very short session must not make a pause look like a hang.
const STUCK_AFTER_MIN: Duration = Duration::from_secs(3);

static NODES: Mutex<Vec<Handles>> = Mutex::new(Vec::new());
static THREADS_MAX: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug, Clone)]
struct Handles {
    control: Handle,
    requests: Handle,
}

impl Handles {
    /// Outside of a node, as in a tool, the current runtime is both.
    fn current() -> Self {
        let own = Handle::current();
        let is_own = |node: &&Self| [node.control.id(), node.requests.id()].contains(&own.id());
        let node = NODES.lock().iter().find(is_own).cloned();
        node.unwrap_or_else(|| Self { control: own.clone(), requests: own })
    }
}

/// The control runtime of the current node.
#[must_use]
pub fn control() -> Handle {
    Handles::current().control
}

/// The request runtime of the current node.
#[must_use]
pub fn requests() -> Handle {
    Handles::current().requests
}

/// Polls `work` on this thread. The tasks, sockets and timers that it creates belong to `runtime`.
pub async fn spawning_on<F: Future>(runtime: Handle, work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|cx| {
        let _entered = runtime.enter();
        work.as_mut().poll(cx)
    })
    .await
}

/// Runs `work` on the request runtime, until the result is dropped. `None` if the node stops.
pub fn on_requests<F>(work: F) -> impl Future<Output = Option<F::Output>>
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut task = JoinSet::new();
    task.spawn_on(work, &requests());
    async move { task.join_next().await?.ok() }
}

/// The most threads that the node has while it serves; 0 outside of a node.
#[must_use]
pub fn max() -> usize {
    THREADS_MAX.load(Relaxed)
}

/// The runtimes of one node.
#[derive(Debug)]
pub struct Runtimes {
    /// First, so that it is dropped first: a runtime with dormant workers cannot stop.
    supervisor: Supervisor,
    control: Runtime,
    requests: Runtime,
}

impl Runtimes {
    /// # Errors
    /// The system refuses a thread or a descriptor.
    pub fn start(config: &ServerConfig) -> io::Result<Self> {
        let workers = cores().max(2);
        let dirs = config.log_dirs.len();
        // For periodic work, and for the fetchers. A stalled directory keeps a few.
        let blocking = 16 + 4 * dirs;
        // All workers can enter a disk before the first of them counts as blocked.
        let blocked = (BLOCKED_PER_DISK + workers) * dirs + BLOCKED_ELSEWHERE;
        standby::set_blocked_max(blocked);

        // Each worker has a standby, and its first thread joins the blocking pool if it is replaced.
        let of_runtimes = 3 * (workers + CONTROL_WORKERS) + blocking + CONTROL_BLOCKING_THREADS;
        let fixed = FIXED_PER_NODE + FIXED_PER_DIRECTORY * dirs + config.logs.cleaner_threads;
        let pools = pool::threads_max() + cold::THREADS_PER_DEVICE * dirs + RESOLVER_THREADS;
        THREADS_MAX.store(of_runtimes + blocked + pools + fixed, Relaxed);

        let mut builder = standby::runtime_builder();
        let control =
            build(builder.thread_name("control"), CONTROL_WORKERS, CONTROL_BLOCKING_THREADS)?;
        // The dispatchers may all wait behind a long time slice on another worker.
        builder.on_thread_park(|| _ = GATE.release());
        let requests = build(builder.thread_name("vltava"), workers, blocking)?;
        (0..workers).for_each(|_| drop(requests.spawn(GATE.dispatch())));

        let session =
            Duration::from_millis(config.cluster.session_timeout_ms.unsigned_abs().into());
        let stuck_after = (session / 2).max(STUCK_AFTER_MIN);
        let supervisor = Supervisor::start(requests.handle().clone(), stuck_after)?;
        Ok(Self { supervisor, control, requests })
    }

    /// Runs `node` on this thread, with the request runtime as the current one, and then stops.
    pub fn run<F: Future>(self, node: F) -> F::Output {
        let Self { supervisor, control, requests } = self;
        let handles =
            Handles { control: control.handle().clone(), requests: requests.handle().clone() };
        NODES.lock().push(handles.clone());

        let result = requests.block_on(node);

        drop(supervisor);
        // Threads that hang on a stalled disk cannot be joined.
        requests.shutdown_timeout(Duration::from_secs(1));
        control.shutdown_timeout(Duration::from_secs(1));
        NODES.lock().retain(|node| node.control.id() != handles.control.id());
        result
    }
}

fn build(builder: &mut Builder, workers: usize, blocking_threads: usize) -> io::Result<Runtime> {
    with_blocking_thread(
        builder.worker_threads(workers).max_blocking_threads(blocking_threads).enable_all(),
    )
}

/// Builds a runtime whose blocking pool never lacks a thread. `spawn_blocking` panics if it can
/// start none and has none; with one, the job waits.
pub(super) fn with_blocking_thread(builder: &mut Builder) -> io::Result<Runtime> {
    const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);
    let (_reader, writer) = io::pipe()?;
    let runtime = builder.thread_keep_alive(FOREVER).build()?;

    // A write to a file is the only stable way into the pool that returns this failure.
    let entered = runtime.enter();
    let mut file = tokio::fs::File::from_std(File::from(OwnedFd::from(writer)));
    let submitted = unconstrained(file.write(&[])).now_or_never();
    drop(entered);

    if matches!(submitted, Some(Ok(_))) {
        return Ok(runtime);
    }
    runtime.shutdown_background();
    Err(io::Error::other("cannot start a thread: raise the limit of processes (ulimit -u)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_cannot_start_is_an_error() {
        assert!(with_blocking_thread(&mut Builder::new_current_thread()).is_ok());

        let mut impossible = Builder::new_current_thread();
        assert!(with_blocking_thread(impossible.thread_stack_size(1 << 60)).is_err());
    }
}
