//! Waits for the calls of one request, which can name a million groups or partitions.

use futures::{
    StreamExt as _,
    stream::{self, Buffered, Collect, Iter},
};

/// Each call takes over a KiB while it waits.
const IN_FLIGHT_MAX: usize = 4096;

/// As `join_all`, but takes calls from `calls` only while fewer than `IN_FLIGHT_MAX` wait.
pub(crate) fn join_bounded<F: Future, I: Iterator<Item = F>>(
    calls: I,
) -> Collect<Buffered<Iter<I>>, Vec<F::Output>> {
    stream::iter(calls).buffered(IN_FLIGHT_MAX).collect()
}
