//! How fetches of consumers, followers and share groups wait: for the disk, where what they read is
//! not in memory, and for news of their partitions. They hold neither a lock nor a thread then.

use std::{future::poll_fn, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use futures::future::OptionFuture;
use tokio::time::{Instant, sleep, timeout_at};

use super::{fetch::Fetch, sweep::Unfinished};
use crate::{
    base::ports::FileSlice,
    metadata::Image,
    replica::{table::ReplicaTable, wake_up::WakeUp},
    sched::{Mute, OnClose, cold, memory::RESPONSES, time_slice},
};

/// So often a fetch has something read into memory before it waits for the disk itself.
const WARMINGS_MAX: u32 = 8;
/// A fetch waits so much longer for the memory of its first tiered records, because tools take an
/// empty response for the log's end. It is half of the clients' request timeout.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(15);
const MEMORY_PAUSE: Duration = Duration::from_millis(500);

/// One pass over the partitions of a fetch. The first is the default.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// Partitions that have news, by the ids that their listener gave them.
    pub news: Vec<u64>,
    /// Whether it may wait for the disk.
    pub may_wait: bool,
    /// Whether it is the last one, as the time is over: little will do.
    pub is_last: bool,
}

/// What a pass came to.
#[derive(Debug)]
pub enum Seen {
    /// A response that need not wait.
    Enough,
    /// Too little; all partitions that may bring more wake the fetch from now on.
    Little,
    /// This has to be in memory first.
    Cold(Vec<FileSlice>),
}

/// The waits of one request.
pub(crate) struct Waits<'a> {
    wake_up: &'a WakeUp,
    request: u64,
    deadline: Instant,
    is_last: bool,
    /// Reads into memory since the last progress.
    warmings: u32,
}

impl<'a> Waits<'a> {
    pub(crate) fn new(wake_up: &'a WakeUp, request: u64, wait: Duration) -> Self {
        Self { wake_up, request, deadline: Instant::now() + wait, is_last: false, warmings: 0 }
    }

    /// Goes on for a little after the time is over, unless the client has moved on.
    fn prolong(&mut self, seen: Seen) -> Seen {
        if !matches!(seen, Seen::Enough) || self.wake_up.is_superseded(self.request) {
            return seen;
        }
        (self.deadline, self.is_last) = (Instant::now() + MEMORY_PAUSE, false);
        Seen::Little
    }

    /// Waits until another pass is worthwhile; `None` if the response is due.
    pub(crate) async fn next_pass(&mut self, seen: Seen) -> Option<Pass> {
        let Self { wake_up, request, .. } = *self;
        match seen {
            Seen::Cold(slices) => {
                // What fails here fails again in the next pass, and is reported there.
                let warmed = cold::prefetch(slices).await.is_ok();
                self.warmings += 1;

                // Where memory is short, what was read may be gone again each time.
                let may_wait = !warmed || self.warmings >= WARMINGS_MAX;
                Some(Pass { news: Vec::new(), may_wait, is_last: self.is_last })
            }
            Seen::Little if !self.is_last => {
                let woken = poll_fn(|cx| wake_up.poll_woken(request, cx));
                let is_over = timeout_at(self.deadline, woken).await.is_err()
                    || Instant::now() >= self.deadline;
                if is_over {
                    wake_up.release_high_watermarks();
                }

                // What has news from now on is the next request's.
                let is_superseded = wake_up.is_superseded(request);
                let news = if is_superseded { Vec::new() } else { wake_up.take() };
                (self.is_last, self.warmings) = (is_over || is_superseded, 0);
                Some(Pass { news, may_wait: false, is_last: self.is_last })
            }
            Seen::Enough | Seen::Little => None,
        }
    }
}

impl Fetch {
    /// Goes on from what the first pass has `seen`, until there is a response.
    pub async fn finish(&mut self, table: &ReplicaTable, image: &ArcSwap<Image>, mut seen: Seen) {
        let wake_up = Arc::clone(&self.context.wake_up);
        let mut waits = Waits::new(&wake_up, self.context.request, self.params.wait);
        let memory_deadline = waits.deadline + MEMORY_WAIT_MAX;
        let mut most_verified = 0;

        let (mut claiming, mut memory) = (None, None);

        loop {
            if self.only_awaits_bucket() && Instant::now() < memory_deadline {
                if claiming.is_none()
                    && let Some(claim) = Arc::clone(&RESPONSES).claim_refused_piece()
                {
                    // The last grant has brought no records, and the next may come at once.
                    let pause = memory.take().map(|_| sleep(MEMORY_PAUSE));
                    claiming = Some(Box::pin(async move {
                        OptionFuture::from(pause).await;
                        claim.await
                    }));
                }
                if claiming.is_some() || memory.is_some() {
                    seen = waits.prolong(seen);
                }
            }

            let pass = tokio::select! {
                biased;
                Some(granted) = OptionFuture::from(claiming.as_mut()) => {
                    (claiming, memory) = (None, Some(granted));
                    Some(Pass::default())
                }
                pass = waits.next_pass(seen) => pass,
            };
            let Some(pass) = pass else { return };
            if memory.is_some() || pass.is_last {
                self.retry_bucket();
            }

            self.restart(table, &pass);
            seen = match self.step(table, image) {
                Ok(seen) => seen,
                Err(unfinished) => self.complete_pass(table, image, unfinished).await,
            };

            if matches!(seen, Seen::Cold(_)) {
                let verified = self.parts.iter().map(|part| part.cursor.bytes()).sum();
                if verified > most_verified {
                    (most_verified, waits.warmings) = (verified, 0);
                }
            }
        }
    }

    /// Makes the remaining steps of a pass. The session's next request must not overtake them.
    pub(crate) async fn complete_pass(
        &mut self,
        table: &ReplicaTable,
        image: &ArcSwap<Image>,
        mut unfinished: Unfinished,
    ) -> Seen {
        let _mute = Mute::new(OnClose::Cancel);
        loop {
            match unfinished {
                Unfinished::Paused => time_slice::renew().await,
                Unfinished::Congested(slot) => time_slice::wait_while(|| slot.is_congested()).await,
            }
            match self.step(table, image) {
                Ok(seen) => return seen,
                Err(next) => unfinished = next,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_never_stays_in_memory_is_waited_for_in_the_end() {
        let (wake_up, mut passes) = (WakeUp::new(), 0);
        let mut waits = Waits::new(&wake_up, wake_up.begin_request(), Duration::ZERO);
        let mut seen = Seen::Cold(Vec::new());
        while let Some(pass) = waits.next_pass(seen).await {
            passes += 1;
            seen = if pass.may_wait { Seen::Enough } else { Seen::Cold(Vec::new()) };
        }
        assert_eq!(passes, WARMINGS_MAX);
    }
}
