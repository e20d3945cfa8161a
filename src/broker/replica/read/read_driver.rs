//! How fetches of consumers, followers and share groups wait: for the disk, where what they read is
//! not in memory, and for news of their partitions. They hold neither a lock nor a thread then.

use std::{future::poll_fn, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use super::fetch::Fetch;
use crate::{
    base::ports::FileSlice,
    metadata::Image,
    replica::{table::ReplicaTable, wake_up::WakeUp},
};

/// So often a fetch has something read into memory before it waits for the disk itself.
const WARMINGS_MAX: u32 = 8;

/// One pass over the partitions of a fetch. The first is the default.
#[derive(Debug, Default)]
pub struct Pass {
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
    /// An answer that need not wait.
    Enough,
    /// Too little; all partitions that may bring more wake the fetch from now on.
    Little,
    /// This has to be in memory first.
    Cold(Vec<FileSlice>),
}

/// Goes on from what the first pass has `seen`, until there is enough, the time is over, or the
/// client has gone on to its next request.
pub async fn finish(
    (wake_up, request): (&WakeUp, u64),
    wait: Duration,
    mut seen: Seen,
    mut look: impl FnMut(Pass) -> Seen,
) {
    let deadline = Instant::now() + wait;
    let (mut is_last, mut warmings) = (false, 0);
    loop {
        let (mut news, mut may_wait) = (Vec::new(), false);
        match seen {
            Seen::Cold(slices) => {
                let read = move || slices.iter().try_for_each(|s| s.file.prefetch(s.pos, s.len));
                // What fails here fails again in the next pass, and is told there.
                let warmed = matches!(spawn_blocking(read).await, Ok(Ok(())));
                warmings += 1;
                // Where memory is short, what was read may be gone again each time.
                may_wait = !warmed || warmings >= WARMINGS_MAX;
            }
            Seen::Little if !is_last => {
                let woken = poll_fn(|cx| wake_up.poll_woken(request, cx));
                let is_over = timeout_at(deadline, woken).await.is_err();
                if is_over {
                    wake_up.release_high_watermarks();
                }
                // What has news from now on is the next request's.
                let is_superseded = wake_up.is_superseded(request);
                if !is_superseded {
                    news = wake_up.take();
                }
                (is_last, warmings) = (is_over || is_superseded, 0);
            }
            Seen::Enough | Seen::Little => return,
        }
        seen = look(Pass { news, may_wait, is_last });
    }
}

impl Fetch {
    /// Goes on from what the first pass has `seen`, until there is an answer.
    pub async fn finish(&mut self, table: &ReplicaTable, image: &ArcSwap<Image>, seen: Seen) {
        let (wake_up, request) = (Arc::clone(&self.context.wake_up), self.context.request);
        let (wait, look) = (self.ask.wait, |pass| self.look(table, image, pass, table.clock.now()));
        finish((&wake_up, request), wait, seen, look).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_never_stays_in_memory_is_waited_for_in_the_end() {
        let (wake_up, mut passes) = (WakeUp::new(), 0);
        let look = |pass: Pass| {
            passes += 1;
            if pass.may_wait { Seen::Enough } else { Seen::Cold(Vec::new()) }
        };
        let request = wake_up.begin_request();
        finish((&wake_up, request), Duration::ZERO, Seen::Cold(Vec::new()), look).await;
        assert_eq!(passes, WARMINGS_MAX);
    }
}
