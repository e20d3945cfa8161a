//! When points expire. Their age is *backup time*: the monotonic time between points, and at most one
//! interval for each. So neither a clock step nor an outage expires any.
//!
//! Points expire in generations, oldest first, as each change of the oldest point costs a sweep.

use crate::pb::backup::Generation;

/// So many generations make a retention: each lasts an hour by default.
const GENERATIONS: i64 = 72;
/// Whatever may hold deleted records is rewritten after so much backup time.
pub(super) const ERASE_AFTER_MS: i64 = 7 * 86_400_000;

/// The backup time of a point whose parent has `parent_ms`. It always grows.
pub(super) fn clock_after(parent_ms: i64, elapsed_ms: i64, interval_ms: i64) -> i64 {
    parent_ms.saturating_add(elapsed_ms.min(interval_ms).max(1))
}

/// The last point that outlives one which is written at `clock_ms`, as its retention was longer.
pub(super) fn last_kept_longer(
    generations: &[Generation],
    clock_ms: i64,
    retention_ms: i64,
) -> Option<u64> {
    let expires_ms = clock_ms.saturating_add(retention_ms);
    generations.iter().rfind(|g| g.expires_ms > expires_ms).map(|g| g.through)
}

/// The kept points.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) oldest: u64,
    pub(super) generations: Vec<Generation>,
}

impl Line {
    /// Adds the points up to `number`, which are kept for `retention_ms` from now. Returns when
    /// they expire: no point does before an earlier one.
    pub(super) fn add(&mut self, number: u64, clock_ms: i64, retention_ms: i64) -> i64 {
        // An operator has deleted these, so they hold no later point back.
        let oldest = self.oldest;
        self.generations.retain(|generation| generation.through >= oldest);

        // A lower retention begins a generation, which must not inherit the longer one.
        let expires_ms = clock_ms.saturating_add(retention_ms);
        let is_open = |last: &&mut Generation| {
            clock_ms < last.opened_ms.saturating_add(retention_ms / GENERATIONS)
                && last.expires_ms <= expires_ms
        };
        match self.generations.last_mut().filter(is_open) {
            Some(last) => *last = Generation { through: number, expires_ms, ..*last },
            None => {
                let generation = Generation { through: number, opened_ms: clock_ms, expires_ms };
                self.generations.push(generation);
            }
        }

        self.generations.iter().map(|generation| generation.expires_ms).fold(expires_ms, i64::max)
    }

    /// Drops the generations that have expired, as far as they end before the point `needed`.
    pub(super) fn expire(&mut self, clock_ms: i64, needed: u64) {
        let has_expired = |g: &&Generation| g.expires_ms <= clock_ms && g.through < needed;
        let count = self.generations.iter().take_while(has_expired).count();
        if let Some(last) = self.generations.drain(..count).next_back() {
            self.oldest = self.oldest.max(last.through + 1);
        }
        assert!(self.oldest <= needed || count == 0, "a needed point has expired");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn a_point_keeps_the_retention_that_it_was_written_with() {
        let mut line = Line { oldest: 1, generations: Vec::new() };
        let mut oldest_at = |number: u64, retention_ms| {
            let clock_ms = number as i64 * HOUR / 4;
            line.add(number, clock_ms, retention_ms);
            line.expire(clock_ms, number);
            line.oldest
        };

        assert!((1..=8).all(|number| oldest_at(number, 72 * HOUR) == 1));
        assert!((9..4 + 4 * 72).all(|number| oldest_at(number, 0) == 1));
        assert_eq!(oldest_at(4 + 4 * 72, 0), 5);
        assert!((5 + 4 * 72..8 + 4 * 72).all(|number| oldest_at(number, 0) == 5));
        assert_eq!(oldest_at(8 + 4 * 72, 0), 8 + 4 * 72, "the newest stays");
    }

    #[test]
    fn an_outage_counts_as_one_interval() {
        assert_eq!([-5, 40, 100 * HOUR].map(|ms| clock_after(1000, ms, 100)), [1001, 1040, 1100]);
    }

    #[test]
    fn a_lower_retention_applies_once_the_earlier_points_are_deleted() {
        let mut line = Line { oldest: 1, generations: Vec::new() };
        line.add(1, 0, 8760 * HOUR);
        assert_eq!(line.add(2, 1, 72 * HOUR), 8760 * HOUR);
        assert_eq!(last_kept_longer(&line.generations, 1, 72 * HOUR), Some(1));

        line.oldest = 2;
        assert_eq!(line.add(3, 73 * HOUR, 72 * HOUR), 145 * HOUR);
        line.expire(73 * HOUR, 3);
        assert_eq!(line.oldest, 3);
        assert_eq!(last_kept_longer(&line.generations, 73 * HOUR, 72 * HOUR), None);
    }
}
