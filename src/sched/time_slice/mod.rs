//! Shares the workers between connections.
//!
//! A *time slice* is one poll of a connection's task. The runtime cannot preempt it, so long work
//! checks [`is_over`] between its steps. Short slices alone are not enough: the runtime polls in
//! order of arrival, and 200 slices of 2 ms delay every step of every request by 400 ms.
//!
//! So each task measures how long it waited for its slice. While slices begin late, tasks wait in
//! the fair queue of the `gate` instead of the runtime's. The runtime's queue then stays short,
//! which also serves the tasks that are no connections: fetchers, timers and metadata updates.
//!
//! A task's place in that queue depends on its past slices. Those mislead if it has read a request
//! in many brief slices and handles it in a long one, so such a step must [`announce`] its size.

mod gate;
mod profile;
mod task;

use std::{
    cell::Cell,
    sync::LazyLock,
    time::{Duration, Instant},
};

pub(super) use self::gate::GATE;
pub use self::task::{TimeSlices, follow_up};
use super::{Flow, Mute, OnClose};
use crate::base::Backoff;

/// The first and the longest pause of [`wait_while`].
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(16);

thread_local! {
    /// The end of the slice on this thread.
    static DEADLINE: Cell<Option<u64>> = const { Cell::new(None) };
    /// The cost that this slice has announced for the next one of its task.
    static ANNOUNCED: Cell<u64> = const { Cell::new(0) };
}

/// Nanoseconds since the first call; never 0.
#[expect(clippy::disallowed_methods, reason = "only real threads take turns")]
fn now() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    super::nanos(START.elapsed()).max(1)
}

/// Whether the current connection should let others run. False outside of a slice.
#[must_use]
pub fn is_over() -> bool {
    DEADLINE.get().is_some_and(|deadline| now() >= deadline)
}

/// The nanoseconds since the slice was over.
pub(super) fn overrun() -> u64 {
    DEADLINE.get().map_or(0, |deadline| now().saturating_sub(deadline))
}

/// Waits for the next time slice, if this one is over.
pub async fn renew() {
    if is_over() {
        tokio::task::yield_now().await;
    }
}

/// Whether a step that moves so many bytes at once would delay other connections.
#[must_use]
pub fn must_announce(bytes: usize) -> bool {
    bytes as u64 > gate::SLICE_MIN && is_contended() && DEADLINE.get().is_some()
}

/// Waits for a slice in which to move so many bytes, at about a nanosecond each.
pub async fn announce(bytes: usize) {
    if DEADLINE.get().is_some() {
        ANNOUNCED.set(bytes as u64);
    }
    // The connection may poll this again within the slice, whose end takes the announcement.
    while ANNOUNCED.get() != 0 {
        tokio::task::yield_now().await;
    }
}

/// Whether connections are waiting for slices.
#[must_use]
pub fn is_contended() -> bool {
    GATE.waiting() > 0
}

/// Waits without a thread for a congested lock or disk. It polls, because a waiter that was handed
/// the lock would keep it idle until its next slice.
pub async fn wait_while(mut is_congested: impl FnMut() -> bool) {
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    while is_congested() {
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// As [`wait_while`], for requests that may be pipelined: those of one connection return in the
/// order of their calls. Otherwise a later offset commit could be overwritten by an earlier one.
pub async fn wait_in_order(mut is_congested: impl FnMut() -> bool) {
    let Some(flow) = Flow::current() else { return };
    if flow.line.try_lock().is_ok() && !is_congested() {
        return;
    }

    Box::pin(async {
        // A client may close right after its last commit.
        let _mute = Mute::new(OnClose::Finish);
        // Out of budget, the runtime would make it yield before it has its place.
        let _place = tokio::task::unconstrained(flow.line.lock()).await;
        wait_while(is_congested).await;
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Arc};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_request_does_not_overtake_one_that_met_a_congested_lock() {
        let flow = Flow::new();
        let is_congested = Cell::new(true);
        let wait = || wait_in_order(|| is_congested.get());
        let (mut first, mut second) = (pin!(wait()), pin!(wait()));

        Flow::scope(Some(Arc::clone(&flow)), || {
            assert_eq!(first.as_mut().now_or_never(), None);
            is_congested.set(false);
            assert_eq!(second.as_mut().now_or_never(), None);
        });
        assert_eq!(flow.muted(), Some(OnClose::Finish));

        first.await;
        second.await;
        assert_eq!(flow.muted(), None);
    }
}
