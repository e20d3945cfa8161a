//! Timeouts that a slow peer can meet, for requests whose retries start from nothing.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, error::Elapsed};

const TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// Other requests queue behind the one that waits.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Gives each attempt twice the time that the last one took.
#[derive(Debug, Default)]
pub struct Patience {
    last: Duration,
}

impl Patience {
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

/// The brokers whose last probe was slow. A probe has a short limit, to skip a frozen broker. But
/// with TLS and SCRAM it takes seven round trips, so a distant broker would miss it every time.
#[derive(Debug, Default)]
pub struct SlowBrokers {
    ids: Mutex<BTreeSet<i32>>,
}

impl SlowBrokers {
    /// Runs `probe` for at most `limit`, or twice that if the last probe of `broker` was slow.
    ///
    /// # Errors
    /// It timed out.
    pub async fn within<F: Future>(
        &self,
        broker: i32,
        limit: Duration,
        probe: F,
    ) -> Result<F::Output, Elapsed> {
        let was_slow = self.lock().contains(&broker);
        let began = Instant::now();
        let outcome = tokio::time::timeout(if was_slow { limit * 2 } else { limit }, probe).await;

        if began.elapsed() > limit / 2 {
            self.lock().insert(broker);
        } else {
            self.lock().remove(&broker);
        }
        outcome
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<i32>> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_waits_longer_until_responses_are_fast_again() {
        let mut patience = Patience::default();
        for (timeout, took) in [(10, 10), (20, 20), (40, 40), (60, 15), (30, 0), (10, 0)] {
            assert_eq!(patience.timeout().as_secs(), timeout);
            patience.record(Duration::from_secs(took));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_broker_misses_only_its_first_probe() {
        let slow = SlowBrokers::default();
        for (broker, ms, is_in_time) in [
            (1, 2100, false),
            (1, 2100, true),
            (2, 2100, false),
            (1, 2100, true),
            (1, 4100, false),
            (1, 10, true),
            (1, 2100, false),
        ] {
            let probe = tokio::time::sleep(Duration::from_millis(ms));
            let outcome = slow.within(broker, Duration::from_secs(2), probe).await;
            assert_eq!(outcome.is_ok(), is_in_time, "broker {broker}, {ms} ms");
        }
    }
}
