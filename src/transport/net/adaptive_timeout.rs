//! A timeout that a slow controller can meet, for requests whose retries start from nothing.

use std::time::Duration;

const TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// Other requests queue behind the one that waits.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Gives each attempt twice the time that the last one took.
#[derive(Debug, Default)]
pub struct AdaptiveTimeout {
    last: Duration,
}

impl AdaptiveTimeout {
    /// For the next attempt.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.last.saturating_mul(2).clamp(TIMEOUT_MIN, TIMEOUT_MAX)
    }

    /// A slow success counts too, or the next request would lose its first attempt again.
    pub fn record(&mut self, took: Duration) {
        self.last = took;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_waits_longer_until_responses_are_fast_again() {
        let mut adaptive_timeout = AdaptiveTimeout::default();
        for (timeout, took) in [(10, 10), (20, 20), (40, 40), (60, 15), (30, 0), (10, 0)] {
            assert_eq!(adaptive_timeout.timeout().as_secs(), timeout);
            adaptive_timeout.record(Duration::from_secs(took));
        }
    }
}
