//! When the checks run, and for how long a result is shown. Synchronous.
//!
//! A run is followed by a pause of 8 s, or of the run's own length if that is longer.

use std::time::Duration;

/// Below the refresh of a page, so that each refresh of a quick cluster starts a run.
const PAUSE_MIN: Duration = Duration::from_secs(8);
/// An older result says nothing about the present. It covers two runs that time out, and their pause.
const AGE_MAX: Duration = Duration::from_secs(90);

/// Times are durations since any fixed moment.
#[derive(Debug, Default)]
pub(super) struct Schedule<T> {
    running_since: Option<Duration>,
    next: Duration,
    /// With the start of its run: that is how old its first finding may be.
    latest: Option<(Duration, T)>,
}

impl<T: Clone> Schedule<T> {
    /// Whether the caller is to start a run, which must [`Self::finish`].
    pub(super) fn begin(&mut self, now: Duration) -> bool {
        let is_due = self.running_since.is_none() && now >= self.next;
        if is_due {
            self.running_since = Some(now);
        }
        is_due
    }

    /// A slow cluster gets at least as much rest as the run has taken.
    pub(super) fn finish(&mut self, now: Duration, result: T) {
        let began = self.running_since.take().unwrap_or(now);
        self.next = now + now.saturating_sub(began).max(PAUSE_MIN);
        self.latest = Some((began, result));
    }

    /// The last result with its age, unless it is too old.
    pub(super) fn latest(&self, now: Duration) -> Option<(Duration, T)> {
        let (began, result) = self.latest.as_ref()?;
        let age = now.saturating_sub(*began);
        (age <= AGE_MAX).then(|| (age, result.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn runs_never_overlap_and_a_slow_one_is_followed_by_a_longer_pause() {
        let mut schedule = Schedule::default();
        assert!(schedule.begin(at(0)));
        assert!(!schedule.begin(at(19)));

        schedule.finish(at(20), "slow");
        assert!(!schedule.begin(at(39)));
        assert!(schedule.begin(at(40)));

        schedule.finish(at(41), "quick");
        assert!(!schedule.begin(at(48)));
        assert!(schedule.begin(at(49)));
    }

    #[test]
    fn a_result_is_as_old_as_its_run_and_expires() {
        let mut schedule = Schedule::default();
        schedule.begin(at(10));
        schedule.finish(at(15), "well");

        assert_eq!(schedule.latest(at(16)), Some((at(6), "well")));
        assert_eq!(schedule.latest(at(101)), None);
    }
}
