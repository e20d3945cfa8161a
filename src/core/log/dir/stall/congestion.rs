//! Decides when a directory stops preallocating. A write to the page cache allocates no blocks, but
//! `fallocate` does, and on a busy disk it can wait half a second for the file system's bitmaps.
//! Another thread would not help: the call holds the lock that appends to the file need.

use std::time::{Duration, Instant};

/// A preallocation that takes longer has waited for the device.
const SLOW: Duration = Duration::from_millis(20);
/// Long, because a pause costs only some CPU, and each new attempt may delay appends.
const PAUSE: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Congestion {
    until: Option<Instant>,
}

impl Congestion {
    pub(super) fn preallocated(&mut self, began: Instant, ended: Instant) {
        if ended - began > SLOW {
            self.until = Some(ended + PAUSE);
        }
    }

    pub(super) fn allows_preallocation(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "any instant will do")]
    fn a_slow_preallocation_pauses_the_next_ones() {
        let (mut congestion, start) = (Congestion::default(), Instant::now());
        congestion.preallocated(start, start + SLOW);
        assert!(congestion.allows_preallocation(start + SLOW));
        let ended = start + 2 * SLOW;
        congestion.preallocated(start, ended);
        // A concurrent one that was quick does not end the pause.
        congestion.preallocated(ended, ended);
        assert!(!congestion.allows_preallocation(ended + PAUSE - SLOW));
        assert!(congestion.allows_preallocation(ended + PAUSE));
    }
}
