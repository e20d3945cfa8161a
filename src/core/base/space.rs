//! The levels of free space at which a disk gives up what it holds besides live replicas. Brokers,
//! the controller and the health checks must agree on them; `log/dir/space` has the whole order.

use super::ports::Space;

/// At or below this percentage of free space nothing is preallocated.
pub(crate) const PREALLOCATE_PERCENT: u64 = 20;
/// At or below this one deleted files are removed without their delay. A purge aims for it too.
pub const RELEASE_PERCENT: u64 = 15;
/// At or below this one quarantine files, and then deleted topics, are purged early.
pub const PURGE_PERCENT: u64 = 10;
/// Less does not even hold a large batch.
const USEFUL_BYTES_MIN: u64 = 1 << 20;

/// The bytes that must be freed for more than `percent` of `space` to be free.
#[must_use]
pub(crate) const fn shortfall(space: Space, percent: u64) -> u64 {
    match space.total {
        0 => 0,
        total => (total / 100 * percent + 1).saturating_sub(space.usable),
    }
}

/// Whether `bytes` are worth a purge, which cannot be undone: they are a hundredth of the disk, or
/// double its free space.
#[must_use]
pub fn purge_helps(space: Space, bytes: u64) -> bool {
    bytes > 0 && bytes >= (space.total / 100).min(space.usable.max(USEFUL_BYTES_MIN))
}

/// Whether `deleted` bytes will be purged early if the disk fills a little more.
#[must_use]
pub fn purge_is_near(space: Space, deleted: u64) -> bool {
    let later = Space { usable: space.usable.min(space.total / 100 * PURGE_PERCENT), ..space };
    shortfall(space, PREALLOCATE_PERCENT) > 0 && purge_helps(later, deleted)
}

/// The indexes of the oldest of `sizes` that free `needed` bytes, without any that the others make
/// needless. `None` if all together are too small.
#[must_use]
pub fn select(sizes: &[u64], needed: u64) -> Option<Vec<usize>> {
    let mut spare = sum(sizes).checked_sub(needed)?;
    let mut chosen = Vec::new();
    for (at, bytes) in sizes.iter().enumerate().rev() {
        match spare.checked_sub(*bytes) {
            Some(rest) => spare = rest,
            None => chosen.push(at),
        }
    }
    chosen.reverse();
    Some(chosen)
}

/// The indexes of those of `sizes`, oldest first, that are to be purged from `space`. Its free bytes
/// must include what is being freed already.
#[must_use]
pub fn choose(space: Space, sizes: &[u64]) -> Vec<usize> {
    let all = sum(sizes);
    if shortfall(space, PURGE_PERCENT) == 0 || !purge_helps(space, all) {
        return Vec::new();
    }
    // Where even all are too few, those that hardly count are still spared.
    select(sizes, shortfall(space, RELEASE_PERCENT).min(all - all / 100)).unwrap_or_default()
}

fn sum(sizes: &[u64]) -> u64 {
    sizes.iter().copied().fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn purged(usable: u64, sizes: &[u64]) -> Vec<usize> {
        choose(Space { total: 100 * MIB, usable }, sizes)
    }

    #[test]
    fn enough_is_purged_at_once_oldest_first_and_no_more() {
        assert_eq!(purged(11 * MIB, &[50 * MIB]), [0_usize; 0]);
        assert_eq!(purged(9 * MIB, &[4 * MIB; 5]), [0, 1]);
        let tiny_then_large = [vec![200; 60], vec![69 * MIB]].concat();
        assert_eq!(purged(9 * MIB, &tiny_then_large), [60]);
        assert_eq!(purged(0, &[200, 3 * MIB, 2 * MIB]), [1, 2]);
    }

    #[test]
    fn a_purge_that_cannot_help_is_not_made() {
        assert_eq!(purged(9 * MIB, &[100_000]), [0_usize; 0]);
        assert_eq!(purged(0, &[100_000]), [0_usize; 0]);
        let large = |usable| Space { total: 1 << 40, usable };
        assert!(!purge_helps(large(1 << 36), 1 << 30) && purge_helps(large(1 << 30), 1 << 30));
    }
}
