//! How far new ids skip ahead when records may have ids that the log lacks.
//!
//! A fixed distance protects the ids of the original, but not those of its other copies: two
//! restores of one point would continue with the same id. All that copies share is the time. So the
//! clock moves through a cycle of ids, and a skip ends on the next id at its position. Whatever
//! their logs contain, two copies then begin at least as far apart as their positions are.
//!
//! Imports of one export are often made at the same time, by automation. So each lineage shifts
//! their position, and the clock only has to separate clusters that share an id.
//!
//! Rejected alternatives:
//! * A reservation in the bucket: a drill may only read it, and a mirror has none.
//! * The time itself as the id: 31 bits allow only one id a second, it is no help above a high
//!   imported id, and one wrong clock would use up the range.
//! * A random distance: it guarantees nothing.
//!
//! The ids last for 3,500 skips. Above one billion the cycle is shorter, so the distance between
//! two copies is guaranteed for two hours instead of 11 days.
//!
//! Outside that period, or after imports into different clusters, two copies with 100 new schemas
//! each share an id with a chance of 1 in 84,000.
//!
//! Within that period, the ids of two copies differ as long as each assigns at most 16 ids for
//! every second between the two skips, up to a million.

use md5::{Digest as _, Md5};

/// The least that is skipped: more than a mirror or a backup can have missed.
const SKIPPED_MIN: i64 = 10_000;
const IDS_PER_SECOND: i64 = 16;
/// 12 days, four times the default retention of restore points.
const CYCLE: i64 = 1 << 24;
/// 4.5 hours. It makes the upper half of the ids last for thousands of skips.
const SHORT_CYCLE: i64 = 1 << 18;

/// The highest id to avoid, if the log has `last` and may have lost ids so many `times`.
pub(crate) fn skip(last: i32, times: i32, now_ms: i64) -> i32 {
    let cycle = if last <= i32::MAX / 2 { CYCLE } else { SHORT_CYCLE };
    let position = now_ms.saturating_mul(IDS_PER_SECOND) / 1000;

    let least = i64::from(times) * SKIPPED_MIN;
    advance(last, least + (position - i64::from(last) - least).rem_euclid(cycle))
}

/// The highest id to avoid after importing `id` into a log of `lineage`: its source may have later
/// ones. The skip starts at `id`, not at the counter, so that those of many schemas do not add up.
pub(crate) fn skip_imported(id: i32, lineage: &str, now_ms: i64) -> i32 {
    let digest: [u8; 16] = Md5::new_with_prefix(lineage).finalize().into();
    let [a, b, c, d, ..] = digest;
    let shift_ms = i64::from(u32::from_be_bytes([a, b, c, d])) * 1000;

    skip(id, 1, now_ms.saturating_add(shift_ms))
}

/// Leaves at least half of the unused ids.
fn advance(last: i32, distance: i64) -> i32 {
    let unused = i32::MAX - last.max(0);
    last + i32::try_from(distance).unwrap_or(i32::MAX).min(unused / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;
    const DAY_SECONDS: i64 = 86_400;

    #[test]
    fn copies_begin_apart_whatever_their_logs_contain() {
        let first = skip(7, 1, NOW_MS);
        for seconds in [1, 60, 3600, DAY_SECONDS, 11 * DAY_SECONDS] {
            for last in [0, 7, 900, first - 10_000, first + 5, 500_000_000] {
                let second = skip(last, 1, NOW_MS + seconds * 1000);
                let distance = i64::from(first.abs_diff(second));

                assert!(second >= last + 10_000, "{last}");
                assert!(distance >= 16 * seconds.min(DAY_SECONDS), "{last} after {seconds} s");
            }
        }
    }

    #[test]
    fn imports_begin_apart_in_other_clusters_and_at_other_times() {
        let first = skip_imported(7, "a/0/0/0", NOW_MS);
        let elsewhere = skip_imported(7, "b/0/0/0", NOW_MS);
        let later = skip_imported(7, "a/0/0/0", NOW_MS + 3_600_000);

        assert!(first.abs_diff(elsewhere) > 1_000_000, "{first} and {elsewhere}");
        assert_eq!(first.abs_diff(later), 57_600);
        assert!(first.min(elsewhere).min(later) >= 10_007);
    }

    #[test]
    fn ids_remain_after_many_skips() {
        // With a clock that stands still, each skip takes a whole cycle.
        let last = (0..3500).fold(0, |last, _| skip(last, 1, NOW_MS));
        assert!(i32::MAX - last > 100_000_000, "{last}");

        for now_ms in [i64::MIN, i64::MAX] {
            assert_eq!(skip(i32::MAX, i32::MAX, now_ms), i32::MAX);
        }
    }
}
