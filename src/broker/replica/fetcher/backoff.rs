//! A fetcher's pauses after failures.

use std::time::Duration;

/// The first pause after a failure; each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// The pause after the failure that `n` others came before.
pub(super) fn after(n: u32, max: Duration) -> Duration {
    FIRST_PAUSE.saturating_mul(1_u32.checked_shl(n.min(16)).unwrap_or(1)).min(max)
}

pub(super) fn before_connecting(failures: u32, max: Duration) -> Duration {
    failures.checked_sub(1).map_or(Duration::ZERO, |n| after(n, max))
}
