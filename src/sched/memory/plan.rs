//! Divides the memory budget between its uses.

use crate::{
    config::Layers,
    os::memory::{self, Limit},
};

const MIB: usize = 1 << 20;
/// Below this, the parts would not hold a few requests or chunks of the default size.
const BUDGET_MIN: usize = 64 * MIB;

/// The parts of the budget, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// Large requests.
    pub requests: usize,
    /// Their buffers, between two uses.
    pub buffers: usize,
    /// Large responses, and records from tiered storage until they are sent.
    pub responses: usize,
    /// The read cache of tiered storage.
    pub remote_cache: usize,
    /// Uploads to tiered storage.
    pub uploads: usize,
    /// The key maps of compaction.
    pub compaction: usize,
}

impl Plan {
    /// Where memory is ample. More of it serves better as page cache.
    pub const FULL: Self = Self {
        requests: 128 * MIB,
        buffers: 32 * MIB,
        responses: 256 * MIB,
        remote_cache: 96 * MIB,
        uploads: 64 * MIB,
        compaction: 128 * MIB,
    };

    /// The plan of a node with this configuration, on this host.
    #[must_use]
    pub fn of(layers: &Layers) -> Self {
        Self::within(memory::limit(), |key| {
            layers.given(key)?;
            usize::try_from(layers.get::<i64>(key)).ok()
        })
    }

    fn within(limit: Limit, given: impl Fn(&str) -> Option<usize>) -> Self {
        let full = Self::FULL;
        // The rest is for metadata, connections and the page cache, and on a host for others too.
        let affordable = limit.bytes / if limit.is_of_cgroup { 2 } else { 4 };
        let default = usize::try_from(affordable).unwrap_or(usize::MAX).min(full.total());
        let budget = given("vltava.memory.budget.bytes").unwrap_or(default).max(BUDGET_MIN);

        let share = |part: usize| budget / (full.total() / MIB) * (part / MIB);
        let part = |key, part| given(key).filter(|bytes| *bytes > 0).unwrap_or_else(|| share(part));
        Self {
            requests: part("queued.max.request.bytes", full.requests),
            buffers: share(full.buffers),
            responses: part("vltava.response.memory.max.bytes", full.responses),
            remote_cache: part("vltava.remote.storage.cache.bytes", full.remote_cache),
            uploads: share(full.uploads).min(full.uploads),
            compaction: part("log.cleaner.dedupe.buffer.size", full.compaction),
        }
    }

    /// The sum of the parts.
    #[must_use]
    pub fn total(&self) -> usize {
        let Self { requests, buffers, responses, remote_cache, uploads, compaction } = *self;
        let parts = [requests, buffers, responses, remote_cache, uploads, compaction];
        parts.into_iter().fold(0, usize::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(mib: u64, is_of_cgroup: bool, given: &[(&str, usize)]) -> Plan {
        let value = |key: &str| given.iter().find(|(k, _)| *k == key).map(|(_, mib)| mib * MIB);
        Plan::within(Limit { bytes: mib << 20, is_of_cgroup }, value)
    }

    #[test]
    fn the_budget_follows_the_limit() {
        assert_eq!(plan(65_536, false, &[]), Plan::FULL);
        for (limit, is_of_cgroup, budget) in [(512, true, 256), (512, false, 128), (64, true, 64)] {
            assert_eq!(plan(limit, is_of_cgroup, &[]).total().div_ceil(MIB), budget);
        }
    }

    #[test]
    fn a_key_overrides_its_own_part_only() {
        let expected = Plan { compaction: 300 * MIB, ..plan(512, true, &[]) };
        assert_eq!(plan(512, true, &[("log.cleaner.dedupe.buffer.size", 300)]), expected);
        assert_eq!(plan(512, true, &[("vltava.memory.budget.bytes", 1408)]).requests, 256 * MIB);
    }
}
