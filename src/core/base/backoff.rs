//! Exponential backoff without jitter, a clock or a limit on attempts.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Delays that double up to a maximum, in whole milliseconds.
#[derive(Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    delays: ExponentialBackoff,
}

impl Backoff {
    /// Starts at `first`. No delay exceeds `max`, not even the first.
    #[must_use]
    pub fn new(first: Duration, max: Duration) -> Self {
        let builder =
            ExponentialBuilder::new().with_min_delay(first).with_max_delay(max).without_max_times();
        Self { builder, delays: builder.build() }
    }

    /// The delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        // backon doubles in `f32`, and timers would round the excess nanoseconds up to a millisecond.
        let nanos = self.delays.next().unwrap_or(Duration::MAX).as_nanos();
        Duration::from_millis(u64::try_from((nanos + 500_000) / 1_000_000).unwrap_or(u64::MAX))
    }

    /// The delay that follows `earlier` others, for a caller that keeps only a count.
    #[must_use]
    pub fn delay_after(mut self, earlier: u32) -> Duration {
        // By then a nanosecond has doubled beyond any maximum.
        for _ in 0..earlier.min(u64::BITS) {
            self.next_delay();
        }
        self.next_delay()
    }

    /// Starts again at the first delay.
    pub fn reset(&mut self) {
        self.delays = self.builder.build();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_exactly_up_to_the_maximum() {
        let max = Duration::from_secs(30);
        for first in [0, 1, 5, 10, 20, 50, 100, 500, 1000].map(Duration::from_millis) {
            let (mut backoff, mut expected) = (Backoff::new(first, max), first);
            for earlier in 0..20 {
                assert_eq!(Backoff::new(first, max).delay_after(earlier), expected);
                assert_eq!(backoff.next_delay(), expected);
                expected = (expected * 2).min(max);
            }
            backoff.reset();
            assert_eq!(backoff.next_delay(), first);
        }
    }
}
