//! Rates and averages over the last half minute, for the gauges that Kafka computes over a window.
//! Totals are sampled by a timer, so that the window does not depend on who scrapes, or how often.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use tokio::runtime::Handle;

use super::subject::Subject;
use crate::{base::Mono, quorum::STATISTICS};

/// Kafka's default `metrics.sample.window.ms`.
const WINDOW: Duration = Duration::from_secs(30);
const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// Totals since the process started.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Mono,
    commits: u64,
    commit_micros: u64,
    fetched: u64,
    /// The time that an average worker thread was busy.
    busy: Duration,
}

impl Sample {
    fn take(at: Mono) -> Option<Self> {
        let runtime = Handle::try_current().ok()?.metrics();
        let workers = runtime.num_workers();
        let busy: Duration = (0..workers).map(|n| runtime.worker_total_busy_duration(n)).sum();
        let commits = STATISTICS.commits.counted();
        Some(Self {
            at,
            commits: commits.total(),
            commit_micros: commits.micros,
            fetched: STATISTICS.fetched.get(),
            busy: busy.checked_div(u32::try_from(workers).ok()?)?,
        })
    }
}

/// What happened within the window.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Recent {
    pub(super) appends_per_second: f64,
    pub(super) fetches_per_second: f64,
    /// NaN without a commit, as in Kafka.
    pub(super) commit_ms: f64,
    /// From 0 to 1.
    pub(super) idle: f64,
}

/// The samples of the window, oldest first.
#[derive(Debug, Default)]
pub(super) struct Window(Mutex<VecDeque<Sample>>);

impl Window {
    fn samples(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, sample: Sample) {
        let mut samples = self.samples();
        samples.push_back(sample);
        while samples.get(1).is_some_and(|next| sample.at.since(next.at) >= WINDOW) {
            samples.pop_front();
        }
    }

    /// `None` until some time has passed since the first sample.
    pub(super) fn recent(&self, now: Mono) -> Option<Recent> {
        self.until(Sample::take(now)?)
    }

    fn until(&self, last: Sample) -> Option<Recent> {
        let first = *self.samples().front()?;
        let seconds = Some(last.at.since(first.at)).filter(|d| !d.is_zero())?.as_secs_f64();
        let commits = last.commits.saturating_sub(first.commits) as f64;
        let commit_ms = last.commit_micros.saturating_sub(first.commit_micros) as f64 / 1000.0;
        Some(Recent {
            appends_per_second: commits / seconds,
            fetches_per_second: last.fetched.saturating_sub(first.fetched) as f64 / seconds,
            commit_ms: if commits > 0.0 { commit_ms / commits } else { f64::NAN },
            // A worker publishes its busy time afterwards, so a window can hold more than its length.
            idle: (1.0 - last.busy.saturating_sub(first.busy).as_secs_f64() / seconds).max(0.0),
        })
    }
}

/// Samples the node's totals for as long as it exists.
pub async fn sample(node: Weak<Subject>) {
    while let Some(subject) = node.upgrade() {
        if let Some(sample) = Sample::take(subject.now().mono) {
            subject.window.add(sample);
        }
        drop(subject);
        tokio::time::sleep(SAMPLE_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Totals at `second` of a node that committed 2 entries a second, in 4 ms each, fetched 3 and
    /// was busy a quarter of the time, until second 60.
    fn totals(second: u64) -> Sample {
        let worked = second.min(60);
        Sample {
            at: Mono::default().after(Duration::from_secs(second)),
            commits: 2 * worked,
            commit_micros: 8000 * worked,
            fetched: 3 * worked,
            busy: Duration::from_millis(250 * worked),
        }
    }

    #[test]
    fn rates_cover_the_last_half_minute() {
        let window = Window::default();
        assert_eq!(window.until(totals(0)), None);
        window.add(totals(0));
        assert_eq!(window.until(totals(0)), None);
        (1..=12).for_each(|n| window.add(totals(5 * n)));
        let busy =
            Recent { appends_per_second: 2.0, fetches_per_second: 3.0, commit_ms: 4.0, idle: 0.75 };
        assert_eq!(window.until(totals(60)), Some(busy));
        (13..=18).for_each(|n| window.add(totals(5 * n)));
        let quiet = window.until(totals(90)).unwrap();
        assert_eq!((quiet.appends_per_second, quiet.fetches_per_second), (0.0, 0.0));
        assert!(quiet.commit_ms.is_nan() && quiet.idle == 1.0, "{quiet:?}");
        assert_eq!(window.samples().len(), 7);
    }
}
