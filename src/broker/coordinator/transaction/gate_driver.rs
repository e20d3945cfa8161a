//! The waiting at the [`Gate`].

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::{sync::Notify, time::timeout};

use super::{
    driver::Transactions,
    gate::{Commits, Gate},
    shard::TxnShard,
};
use crate::base::{Mono, blocking};

#[derive(Debug, Default)]
pub(super) struct SharedGate {
    gate: blocking::Mutex<Gate>,
    /// Commits that have passed and have no response yet. Their shards may not know of them. It
    /// rises only under the lock of `gate`.
    in_flight: AtomicUsize,
    opened: Notify,
}

/// Counts a commit as in flight while it lives.
pub(super) struct Passed<'a>(&'a AtomicUsize);

impl Drop for Passed<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Transactions {
    pub(super) async fn pass_gate(&self) -> Passed<'_> {
        let shared = &self.host().gate;
        loop {
            let opened = shared.opened.notified();
            let now = self.at().now.mono;
            let until = {
                let mut gate = shared.gate.lock();
                let Err(until) = gate.pass(now) else {
                    shared.in_flight.fetch_add(1, Ordering::SeqCst);
                    return Passed(&shared.in_flight);
                };
                until
            };
            _ = timeout(until.since(now), opened).await;
        }
    }

    pub(crate) fn pause_commits(&self, round: u64, until: Mono) {
        self.host().gate.gate.lock().close(round, until);
    }

    pub(crate) fn resume_commits(&self, round: u64) {
        let shared = &self.host().gate;
        shared.gate.lock().open(round);
        shared.opened.notify_waiters();
    }

    pub(crate) fn commits(&self) -> Commits {
        // Before the shards, into which an in-flight commit may move meanwhile.
        let shared = &self.host().gate;
        let (passed, in_flight) = {
            let gate = shared.gate.lock();
            (gate.passed(), shared.in_flight.load(Ordering::SeqCst))
        };

        let in_shards = self.look(TxnShard::committing_since).into_iter().flatten().min();
        let busy_since = in_shards.or_else(|| (in_flight > 0).then(|| self.at().now.mono));
        Commits { passed, busy_since }
    }
}
