//! Keeps a slow disk from restarting elections.
//!
//! A vote costs the candidate two syncs, and then each voter two more. If that outlasts the election
//! timeout, every election is replaced before it ends. Likewise, a follower that syncs an append can
//! take the pause that it causes for the leader's silence.
//!
//! So while a member waits for its disk on behalf of a candidate or a leader, it neither requests nor
//! grants a pre-vote, which every election by timeout needs. A majority with faster disks still
//! elects without it. Longer or growing timeouts would slow down the failover of healthy clusters.
//!
//! The same holds while a distant leader is within its slack (`rpc/distance`).

use std::{pin::pin, time::Duration};

use tokio::time::{Instant, timeout};

use crate::base::blocking::Mutex;

/// After a wait, the backoff lasts as long again, for the messages that follow; but at most this.
const AFTERMATH_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct ElectionBackoff(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waits: usize,
    until: Option<Instant>,
    leader_awaited_until: Option<Instant>,
    /// How long the last vote took to save.
    vote_time: Duration,
}

impl ElectionBackoff {
    /// The member waits for its disk until the result is dropped.
    pub(crate) fn begin(&self) -> DiskWait<'_> {
        self.0.lock().waits += 1;
        DiskWait { election_backoff: self, began: Instant::now() }
    }

    /// Holds while `save` writes a vote.
    pub(crate) async fn while_saving<F: Future>(&self, save: F) -> F::Output {
        let wait = self.begin();
        let saved = save.await;
        self.0.lock().vote_time = wait.began.elapsed();
        saved
    }

    /// Holds while a voter's disk may delay `response`, if it is about as slow as this member's. Two
    /// candidates would otherwise start another election while the deciding vote is being saved.
    pub(crate) async fn while_voter_saves<F: Future>(&self, response: F) -> F::Output {
        let mut response = pin!(response);
        let max_wait = self.0.lock().vote_time * 2;

        let wait = self.begin();
        let early = timeout(max_wait, &mut response).await;
        drop(wait);
        match early {
            Ok(output) => output,
            Err(_) => response.await,
        }
    }

    /// Holds for `slack` from now, in place of the last call.
    pub(crate) fn await_leader(&self, slack: Duration) {
        self.0.lock().leader_awaited_until = Some(Instant::now() + slack);
    }

    pub(crate) fn leader_awaited_until(&self) -> Option<Instant> {
        self.0.lock().leader_awaited_until
    }

    pub(crate) fn is_active(&self) -> bool {
        let state = self.0.lock();
        state.waits > 0 || Some(Instant::now()) < state.until.max(state.leader_awaited_until)
    }
}

pub(crate) struct DiskWait<'a> {
    election_backoff: &'a ElectionBackoff,
    began: Instant,
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        let until = Instant::now() + self.began.elapsed().min(AFTERMATH_MAX);
        let mut state = self.election_backoff.0.lock();
        state.waits -= 1;
        state.until = state.until.max(Some(until));
    }
}
