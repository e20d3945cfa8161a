//! Which resource is short, and who uses it. The supervisor samples the queues; a resource is short
//! if work was waiting for it in at least half of the samples of the last five seconds.

use std::time::Duration;

use super::{Client, cold, memory, pool, threads, time_slice::GATE, usage};
use crate::base::{Principal, blocking::Mutex};

pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const SAMPLES: usize = 10;
/// Use of the CPU and the disks counts half after so many samples.
const HALF_LIFE_SAMPLES: usize = 4;

/// Less disk time explains no shortage. Requests that hang on a stalled disk are not in it.
const DISK_NANOS_MIN: u64 = 500_000_000;

static HISTORY: Mutex<History> = Mutex::new(History::new());

/// What clients can wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// The workers, and the pools that compute.
    Cpu,
    /// The threads that wait for disks.
    Disk,
    /// [`memory::REQUESTS`].
    RequestMemory,
    /// [`memory::RESPONSES`].
    ResponseMemory,
}

impl Resource {
    /// In the order of declaration.
    pub const ALL: [Self; 4] = [Self::Cpu, Self::Disk, Self::RequestMemory, Self::ResponseMemory];

    /// Its name in metrics and reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Disk => "disk",
            Self::RequestMemory => "request_memory",
            Self::ResponseMemory => "response_memory",
        }
    }

    /// How many requests have waited for it lately; 0 unless it is short.
    #[must_use]
    pub fn backlog(self) -> usize {
        HISTORY.lock().backlog(self)
    }

    /// Its heaviest users. Only for those who may describe the cluster.
    #[must_use]
    pub fn users(self) -> Users {
        let usage = match self {
            Self::Cpu => usage::CPU.lock().clone(),
            Self::Disk => Some(usage::DISK.lock().clone())
                .filter(|usage| usage.total >= DISK_NANOS_MIN)
                .unwrap_or_else(usage::Usage::new),
            Self::RequestMemory => memory::REQUESTS.usage(),
            Self::ResponseMemory => memory::RESPONSES.usage(),
        };
        Users { principals: usage.principals(), clients: usage.clients() }
    }

    fn take_waiting(self) -> usize {
        match self {
            Self::Cpu => GATE.take_backlog() + pool::waiting_for(self),
            Self::Disk => threads::blocked() + cold::waiting() + pool::waiting_for(self),
            Self::RequestMemory => memory::REQUESTS.waiting(),
            Self::ResponseMemory => memory::RESPONSES.waiting(),
        }
    }
}

/// One user's part of what all connections use.
#[derive(Debug, Clone, PartialEq)]
pub struct Share<T> {
    /// Who it is.
    pub user: T,
    /// From 0 to 1.
    pub fraction: f64,
}

/// Up to five of each, the heaviest first.
#[derive(Debug, Clone)]
pub struct Users {
    /// `None` stands for connections that have not authenticated yet.
    pub principals: Vec<Share<Option<Principal>>>,
    /// By principal and client id.
    pub clients: Vec<Share<Client>>,
}

/// The waiting requests, by resource.
type Sample = [usize; Resource::ALL.len()];

#[derive(Debug)]
struct History {
    ring: [Sample; SAMPLES],
    count: usize,
}

impl History {
    const fn new() -> Self {
        Self { ring: [[0; _]; _], count: 0 }
    }

    const fn add(&mut self, sample: Sample) {
        self.ring[self.count % SAMPLES] = sample;
        self.count += 1;
    }

    /// The median, so that a burst is no shortage.
    fn backlog(&self, resource: Resource) -> usize {
        let mut waiting = self.ring.map(|sample| sample[resource as usize]);
        waiting.sort_unstable();
        waiting[SAMPLES / 2]
    }
}

/// To be called every [`SAMPLE_INTERVAL`].
pub(super) fn sample() {
    let sample = Resource::ALL.map(Resource::take_waiting);
    let mut history = HISTORY.lock();
    history.add(sample);

    if history.count.is_multiple_of(HALF_LIFE_SAMPLES) {
        usage::CPU.lock().halve();
        usage::DISK.lock().halve();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_no_shortage_and_a_shortage_ends() {
        let mut history = History::new();
        let mut after = |samples, waiting| {
            (0..samples).for_each(|_| history.add([0, waiting, 0, 0]));
            Resource::ALL.map(|resource| history.backlog(resource))
        };

        assert_eq!(after(4, 900), [0; 4]);
        assert_eq!(after(6, 30), [0, 30, 0, 0]);
        assert_eq!(after(6, 0), [0; 4]);
    }
}
