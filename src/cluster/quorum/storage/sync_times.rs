//! How long the last syncs of the metadata log took in this process, for `vltava doctor`.

use std::{sync::LazyLock, time::Duration};

use tokio::time::Instant;

use crate::base::blocking::Mutex;

pub(super) const SLOW_SYNC: Duration = Duration::from_secs(1);
/// A busy host has single slow syncs.
const SYNCS_IN_A_ROW: usize = 3;
/// An idle log has no sync that would show that the disk has recovered.
const AGE_MAX: Duration = Duration::from_secs(300);

static RECENT: LazyLock<Mutex<SyncTimes>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct SyncTimes {
    took: [Duration; SYNCS_IN_A_ROW],
    last_ended: Option<Instant>,
}

impl SyncTimes {
    fn record(&mut self, took: Duration, now: Instant) {
        self.took.rotate_right(1);
        self.took[0] = took;
        self.last_ended = Some(now);
    }

    fn slow(&self, now: Instant) -> Option<Duration> {
        let shortest = self.took.into_iter().min()?;
        (shortest >= SLOW_SYNC && now < self.last_ended? + AGE_MAX).then_some(shortest)
    }
}

pub(super) fn record(took: Duration) {
    RECENT.lock().record(took, Instant::now());
}

/// The shortest of the last syncs, if all of them were slow.
#[must_use]
pub fn slow_sync_time() -> Option<Duration> {
    RECENT.lock().slow(Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_slow_syncs_in_a_row_are_reported() {
        let now = Instant::now();
        let mut times = SyncTimes::default();
        for _ in 0..SYNCS_IN_A_ROW {
            assert_eq!(times.slow(now), None);
            times.record(SLOW_SYNC, now);
        }
        assert_eq!(times.slow(now), Some(SLOW_SYNC));
        assert_eq!(times.slow(now + AGE_MAX), None);

        times.record(SLOW_SYNC / 2, now);
        assert_eq!(times.slow(now), None);
    }
}
