//! Keeps a tool near the number of records a second that was requested (`ThroughputThrottler`).
//! Uses nothing.

use std::time::Duration;

/// Shorter rests are saved up: the system does not wake so exactly.
const REST_MIN: Duration = Duration::from_millis(2);

/// The rests between records.
#[derive(Debug)]
pub(super) struct Throttle {
    /// Records a second; below 0 there is no limit.
    target: f64,
    owed: Duration,
}

impl Throttle {
    pub(super) fn new(target: f64) -> Self {
        Self { target, owed: Duration::ZERO }
    }

    /// How long to rest when `records` were sent in `elapsed`; `None`: not at all.
    pub(super) fn rest(&mut self, records: u64, elapsed: Duration) -> Option<Duration> {
        // Exact enough up to 2^52 records.
        #[allow(clippy::cast_precision_loss)]
        let rate = records as f64 / elapsed.as_secs_f64().max(1e-3);
        if self.target < 0.0 || rate <= self.target {
            return None;
        }
        if self.target == 0.0 {
            return Some(Duration::MAX);
        }
        self.owed += Duration::try_from_secs_f64(1.0 / self.target).unwrap_or(Duration::MAX / 2);
        (self.owed >= REST_MIN).then(|| std::mem::take(&mut self.owed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rests_are_as_long_as_records_take() {
        let second = Duration::from_secs(1);
        assert_eq!(Throttle::new(-1.0).rest(1 << 40, second), None);
        let mut throttle = Throttle::new(1000.0);
        assert_eq!(throttle.rest(1000, second), None);
        assert_eq!(throttle.rest(1001, second), None, "a rest of 1 ms is saved up");
        assert_eq!(throttle.rest(1002, second), Some(Duration::from_millis(2)));
        assert_eq!(Throttle::new(0.0).rest(1, second), Some(Duration::MAX));
    }
}
