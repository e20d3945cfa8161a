//! Takes workers out of the runtime, by tasks that block them.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use tokio::runtime::Handle;

use super::standby;

#[derive(Debug, Default)]
struct Count {
    wanted: usize,
    /// Above `wanted` only until those that were notified have left.
    blocked: usize,
}

#[derive(Debug)]
pub(super) struct Dormant {
    runtime: Handle,
    count: Mutex<Count>,
    lowered: Condvar,
}

impl Dormant {
    pub(super) fn new(runtime: Handle) -> Arc<Self> {
        Arc::new(Self { runtime, count: Mutex::default(), lowered: Condvar::new() })
    }

    fn count(&self) -> MutexGuard<'_, Count> {
        self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(super) fn blocked(&self) -> usize {
        self.count().blocked
    }

    /// Blocks or releases workers until `wanted` are dormant.
    pub(super) fn set(self: &Arc<Self>, wanted: usize) {
        assert!(wanted < self.runtime.metrics().num_workers(), "one worker must stay active");
        let before = std::mem::replace(&mut self.count().wanted, wanted);

        if wanted < before {
            self.lowered.notify_all();
        }
        for _ in before..wanted {
            let this = Arc::clone(self);
            self.runtime.spawn(async move { this.block() });
        }
    }

    fn block(&self) {
        // The empty task wakes a worker, which steals this one's tasks and takes over the wait for
        // sockets and timers.
        if !standby::try_call(&mut || drop(self.runtime.spawn(async {}))) {
            return;
        }

        let mut count = self.count();
        count.blocked += 1;
        let waited = self.lowered.wait_while(count, |count| count.blocked <= count.wanted);
        waited.unwrap_or_else(PoisonError::into_inner).blocked -= 1;
    }
}
