//! The levels of free space at which a disk gives up what it holds besides live replicas. Brokers,
//! the controller and the health checks must agree on them; `log/space` has the whole order.

use super::ports::Space;

/// At or below this percentage of free space nothing is preallocated.
pub const PREALLOCATE_PERCENT: u64 = 20;
/// At or below this one a broker frees what it decides on itself. A purge aims for it too.
pub const RELEASE_PERCENT: u64 = 15;
/// At or below this one the controller purges deleted topics early.
pub const PURGE_PERCENT: u64 = 10;
/// Less does not even hold a large batch.
const USEFUL_BYTES_MIN: u64 = 1 << 20;

/// The bytes that must be freed for more than `percent` of `space` to be free.
#[must_use]
pub const fn shortfall(space: Space, percent: u64) -> u64 {
    match space.total {
        0 => 0,
        total => (total / 100 * percent + 1).saturating_sub(space.usable),
    }
}

/// Whether `bytes` are worth a purge, which takes topics from every broker: they are a hundredth of
/// the disk, or double its free space.
#[must_use]
pub fn purge_helps(space: Space, bytes: u64) -> bool {
    bytes > 0 && bytes >= (space.total / 100).min(space.usable.max(USEFUL_BYTES_MIN))
}

/// Whether `deleted` bytes of deleted topics will be purged early if the disk fills a little more.
#[must_use]
pub fn purge_is_near(space: Space, deleted: u64) -> bool {
    let later = Space { usable: space.usable.min(space.total / 100 * PURGE_PERCENT), ..space };
    shortfall(space, PREALLOCATE_PERCENT) > 0 && purge_helps(later, deleted)
}
