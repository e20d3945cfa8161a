//! What a connection's past slices say about its next one. A state machine.
//!
//! An equal share is too little for a quiet client beside 200 that catch up: on a small node it is
//! a millisecond in each second. So a principal's connections queue in three groups with equal
//! shares: new ones, those with short requests, and those with long ones.

use std::mem::take;

use super::gate::SLICE_MIN;
use crate::fair::Owner;

/// The assumed length of a first slice, in nanoseconds like all times here.
const FIRST_COST: u64 = 50_000;
/// A connection is new for so many slices, which say little about its next one.
const UNKNOWN_SLICES: u8 = 16;
/// Below this, a slice is brief. Those of a new connection are not expected to be.
const BRIEF: u64 = SLICE_MIN / 2;
/// A long slice is forgiven after so long without one.
const FORGIVEN_AFTER: u64 = 1_000_000_000;
/// A short request takes no more than this on average.
const SHORT_REQUEST: u64 = 1_000_000;
/// Requests count as long from this excess on. Short ones reduce it, so one slow request does not.
const LONG_FROM: u64 = 12_000_000;
const FIRST_EXCESS: u64 = LONG_FROM - 2 * SHORT_REQUEST;
const EXCESS_MAX: u64 = 2 * LONG_FROM;

#[derive(Debug)]
pub(super) struct Profile {
    unknown_slices: u8,
    last_cost: u64,
    /// The part of `last_cost` that pays for the next slice in advance.
    announced: u64,
    /// Follows a rise of the cost at once, and a fall slowly.
    estimate: u64,
    /// The cost of its recent requests beyond [`SHORT_REQUEST`] each.
    excess: u64,
}

impl Profile {
    pub(super) const fn new() -> Self {
        Self {
            unknown_slices: UNKNOWN_SLICES,
            last_cost: FIRST_COST,
            announced: 0,
            estimate: FIRST_COST,
            excess: FIRST_EXCESS,
        }
    }

    pub(super) fn on_slice(&mut self, cost: u64, requests: u32) {
        self.unknown_slices = self.unknown_slices.saturating_sub(1);
        // A coarse clock, as in gVisor, often reads 0, and the queue's clock would stand still.
        self.last_cost = cost.saturating_sub(take(&mut self.announced)).max(1000);
        self.estimate = cost.max(self.estimate / 4 * 3);

        let allowed = u64::from(requests) * SHORT_REQUEST;
        self.excess = (self.excess + cost).saturating_sub(allowed).min(EXCESS_MAX);
    }

    /// After [`Profile::on_slice`]: the next slice will cost at least this.
    pub(super) fn announce(&mut self, cost: u64) {
        self.announced = cost;
        self.last_cost += cost;
        self.estimate = self.estimate.max(cost);
    }

    /// The expected length of its next slice.
    pub(super) fn estimate(&self) -> u64 {
        self.estimate.max(if self.unknown_slices > 0 { BRIEF } else { 0 })
    }

    pub(super) fn is_brief(&self) -> bool {
        self.estimate() < BRIEF
    }

    /// As whom it queues, and at what cost, `idle` after its last slice.
    pub(super) fn place(&self, mut owner: Owner, idle: u64) -> (Owner, u64) {
        // The lowest byte has the class.
        if self.excess >= LONG_FROM {
            owner.group ^= 1 << 8;
        } else if self.unknown_slices > 0 {
            owner.group ^= 2 << 8;
        }

        let cost_max = if idle >= FORGIVEN_AFTER { SLICE_MIN } else { u64::MAX };
        (owner, self.last_cost.min(cost_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fair::FairQueue;

    #[test]
    fn only_a_known_connection_without_a_recent_long_turn_is_brief() {
        let mut profile = Profile::new();
        for _ in 0..UNKNOWN_SLICES {
            assert!(!profile.is_brief());
            profile.on_slice(20_000, 1);
        }
        assert!(profile.is_brief());

        // What an unmeasured slice that overran is charged at least.
        for cost in [SLICE_MIN, 20_000, 20_000] {
            profile.on_slice(cost, 1);
            assert!(!profile.is_brief());
        }
    }

    #[test]
    fn a_small_request_goes_before_100_announced_appends_of_connections_with_brief_turns() {
        let with_slices_of = |cost| {
            let mut profile = Profile::new();
            (0..UNKNOWN_SLICES).for_each(|_| profile.on_slice(cost, 0));
            profile
        };
        let count_ahead = |announced| {
            let mut queue = FairQueue::new();
            for flow in 0..=100 {
                let mut profile = with_slices_of(if flow < 100 { 20_000 } else { 50_000 });
                profile.announce(if flow < 100 { announced } else { 0 });
                let (owner, cost) = profile.place(Owner { flow, ..Owner::default() }, 0);
                queue.push(owner, cost, flow);
            }
            std::iter::from_fn(|| queue.pop()).position(|flow| flow == 100)
        };

        assert_eq!(count_ahead(0), Some(100));
        assert_eq!(count_ahead(1_000_000), Some(0));
    }

    #[test]
    fn an_announced_turn_is_charged_once() {
        let cost = |profile: &Profile| profile.place(Owner::default(), 0).1;
        let mut profile = Profile::new();
        profile.on_slice(20_000, 1);
        profile.announce(1_000_000);
        assert_eq!((cost(&profile), profile.estimate()), (1_020_000, 1_000_000));

        profile.on_slice(5_000_000, 0);
        assert_eq!(cost(&profile), 4_000_000);
    }

    #[test]
    fn short_requests_get_half_of_the_cpu_beside_200_long_or_new_ones() {
        for reconnects in [false, true] {
            let mut queue = FairQueue::new();
            let push = |queue: &mut FairQueue<_>, flow, profile: Profile| {
                let (owner, cost) = profile.place(Owner { flow, ..Owner::default() }, 0);
                queue.push(owner, cost, (flow, profile));
            };
            (0..=200).for_each(|flow| push(&mut queue, flow, Profile::new()));

            let mut used = [0_u64; 2];
            for slice in 0..10_000 {
                let (flow, mut profile) = queue.pop().unwrap();
                // A connection takes a second slice to notice that its client has gone.
                let closes = reconnects && flow > 0 && profile.unknown_slices < UNKNOWN_SLICES;
                let cost = if closes { FIRST_COST } else { 500_000 };
                if slice >= 8000 {
                    used[usize::from(flow > 0)] += cost;
                }

                profile.on_slice(cost, u32::from(flow == 0));
                push(&mut queue, flow, if closes { Profile::new() } else { profile });
            }
            // A slice is charged with the next one, so the others can be a round ahead.
            assert!(used[0].abs_diff(used[1]) <= 201 * 500_000, "{used:?}");
        }
    }
}
