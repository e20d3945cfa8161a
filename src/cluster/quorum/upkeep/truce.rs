//! Keeps a slow disk from restarting elections.
//!
//! A vote costs the candidate two syncs, and then each voter two more. If that outlasts the election
//! timeout, every election is replaced before it ends. Likewise, a follower that syncs an append can
//! take the pause that it causes for the leader's silence.
//!
//! So while a member waits for its disk on behalf of a candidate or a leader, it neither requests nor
//! grants a pre-vote, which every election by timeout needs. A majority with faster disks still
//! elects without it. Longer or growing timeouts would slow down the failover of healthy clusters.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::blocking::Mutex;

/// After a wait, the truce lasts as long again, for the messages that follow; but at most this.
const AFTERMATH_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Truce(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waits: usize,
    until: Option<Instant>,
}

impl Truce {
    /// The member waits for its disk until the result is dropped.
    pub(crate) fn begin(&self) -> DiskWait<'_> {
        self.0.lock().waits += 1;
        DiskWait { truce: self, began: Instant::now() }
    }

    pub(crate) fn holds(&self) -> bool {
        let state = self.0.lock();
        state.waits > 0 || state.until.is_some_and(|until| Instant::now() < until)
    }
}

pub(crate) struct DiskWait<'a> {
    truce: &'a Truce,
    began: Instant,
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        let until = Instant::now() + self.began.elapsed().min(AFTERMATH_MAX);
        let mut state = self.truce.0.lock();
        state.waits -= 1;
        state.until = state.until.max(Some(until));
    }
}
