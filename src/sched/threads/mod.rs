//! A node's two runtimes, and the bound on its threads.
//!
//! The *control* runtime runs what reports to the cluster that this node is alive. The *request*
//! runtime has a worker for each core, and runs everything else. Three things change which threads
//! those are:
//!
//! - A worker writes to disks itself. If that blocks, a `standby` takes its place. Their number is
//!   bounded, and requests stop entering a disk on which [`BLOCKED_PER_DISK`] of them hang.
//! - The runtime wakes a second worker whenever two tasks are ready. For requests of microseconds
//!   that costs more than the request, and replication runs in more and smaller rounds. So workers
//!   that the load does not need are `dormant`, as `demand` decides.
//! - The `supervisor` wakes them all within three ticks if the active ones make no progress. If no
//!   task runs at all, the node [`is_stuck`], and its heartbeats ask to be fenced.
//!
//! One worker is always active. A quiet node has no dormant worker, and no ticks.
//!
//! A runtime for each core, with connections assigned to them, would wake another thread for every
//! follower fetch. And one long request would delay all connections of its thread.

mod demand;
mod dormant;
mod runtimes;
mod standby;
mod supervisor;

use std::{env, num::NonZero, sync::LazyLock, thread::available_parallelism};

pub use self::{
    runtimes::{Runtimes, control, max, on_requests, requests, spawning_on},
    standby::blocked,
    supervisor::is_stuck,
};

/// With so many requests blocked on one disk, no further one begins I/O there. From half of it on,
/// producers and consumers wait without a thread, which leaves the rest to fetchers and coordinators.
pub const BLOCKED_PER_DISK: usize = 16;

/// Name look-ups at a time. They have their own threads, since a name server can hold each for long.
pub const RESOLVER_THREADS: usize = 16;

/// The cores that this process may use, by its affinity and its cgroup's quota. Tests imitate a
/// larger host with `FORCED_CORES`.
#[must_use]
pub fn cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| {
        let forced = env::var("FORCED_CORES").ok().and_then(|text| text.parse::<u8>().ok());
        let forced = forced.and_then(|count| NonZero::new(usize::from(count)));
        forced.or_else(|| available_parallelism().ok()).map_or(2, NonZero::get)
    });
    *CORES
}

pub(super) fn log_rejection() {
    tracing::warn!(
        "Failed to start a thread; continuing with fewer. Raise the limit of processes (ulimit -u, \
         TasksMax, pids.max) to at least {}",
        max()
    );
}
