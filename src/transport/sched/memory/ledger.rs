//! Decides who gets bytes of a budget. A state machine.
//!
//! Three quarters are granted strictly in fair order, so that a large claim cannot starve. The rest
//! is a reserve, of which a claim may take a quarter of what is free. Claims of one size therefore
//! always leave room for smaller ones, however many they are and however long they stay.

use std::collections::BTreeSet;

use crate::sched::fair::{FairQueue, Owner, Ticket};

/// Bytes that were granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grant {
    pub(super) bytes: usize,
    is_of_reserve: bool,
}

#[derive(Debug)]
pub(super) struct Ledger<T> {
    pub(super) capacity: usize,
    /// Above three quarters of `capacity` only by a single grant, or by force.
    main_used: usize,
    reserve_used: usize,
    queue: FairQueue<T>,
    /// The same waiters.
    by_size: BTreeSet<Ticket>,
}

impl<T> Ledger<T> {
    pub(super) const fn new(capacity: usize) -> Self {
        Self {
            capacity,
            main_used: 0,
            reserve_used: 0,
            queue: FairQueue::new(),
            by_size: BTreeSet::new(),
        }
    }

    pub(super) const fn used(&self) -> usize {
        self.main_used + self.reserve_used
    }

    pub(super) const fn waiting(&self) -> usize {
        self.queue.len()
    }

    pub(super) const fn main_free(&self) -> usize {
        (self.capacity - self.capacity / 4).saturating_sub(self.main_used)
    }

    /// Grants `bytes` if that delays no waiter.
    pub(super) const fn try_take(&mut self, bytes: usize) -> Option<Grant> {
        self.take(bytes, self.waiting() == 0)
    }

    const fn take(&mut self, bytes: usize, is_first: bool) -> Option<Grant> {
        // A claim above the capacity is granted alone.
        if is_first && (bytes <= self.main_free() || self.main_used == 0) {
            return Some(self.force(bytes));
        }

        if bytes > (self.capacity / 4).saturating_sub(self.reserve_used) / 4 {
            return None;
        }
        self.reserve_used += bytes;
        Some(Grant { bytes, is_of_reserve: true })
    }

    /// Grants `bytes` whether or not they are free.
    pub(super) const fn force(&mut self, bytes: usize) -> Grant {
        self.main_used += bytes;
        Grant { bytes, is_of_reserve: false }
    }

    pub(super) fn release(&mut self, grant: Grant) {
        let used = if grant.is_of_reserve { &mut self.reserve_used } else { &mut self.main_used };
        assert!(*used >= grant.bytes, "a grant is released once");
        *used -= grant.bytes;
    }

    pub(super) fn enqueue(&mut self, owner: Owner, bytes: usize, waiter: T) -> Ticket {
        let ticket = self.queue.push(owner, bytes as u64, waiter);
        self.by_size.insert(ticket);
        ticket
    }

    pub(super) fn cancel(&mut self, ticket: Ticket) -> Option<T> {
        self.by_size.remove(&ticket);
        self.queue.cancel(ticket)
    }

    /// A waiter whose claim fits. To be called after every change, until it is `None`.
    pub(super) fn grant_next(&mut self) -> Option<(T, Grant)> {
        assert_eq!(self.by_size.len(), self.waiting());
        let first = self.queue.peek()?;
        if let Some(grant) = self.take(first.cost as usize, true) {
            self.by_size.remove(&first);
            return Some((self.queue.pop()?, grant));
        }

        let smallest = *self.by_size.first()?;
        let grant = self.take(smallest.cost as usize, false)?;
        Some((self.cancel(smallest)?, grant))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CAPACITY: usize = 48 << 20;

    #[test]
    fn holders_of_any_size_leave_room_for_a_smaller_claim() {
        for size in [200_000, 1 << 20, 5 << 20, 100 << 20] {
            let mut ledger = Ledger::new(CAPACITY);
            while ledger.try_take(size).is_some() {}
            ledger.enqueue(Owner::default(), size, ());

            assert!(ledger.try_take(100_000).is_some(), "{size}");
        }
    }

    #[test]
    fn the_reserve_serves_waiters_behind_a_large_one() {
        let mut ledger = Ledger::new(CAPACITY);
        ledger.try_take(20 << 20).unwrap();
        ledger.enqueue(Owner::default(), 20 << 20, "large");
        let burst: Vec<_> = std::iter::from_fn(|| ledger.try_take(1 << 20)).collect();
        ledger.enqueue(Owner::default(), 1 << 20, "small");
        assert_eq!(ledger.grant_next(), None);

        ledger.release(burst[0]);
        assert_eq!(ledger.grant_next(), Some(("small", burst[0])));
    }

    proptest! {
        #[test]
        fn every_claim_is_granted_within_the_bound(
            claims in prop::collection::vec((0..3_u64, 16..27_u32, any::<usize>()), 1..200),
        ) {
            let mut ledger = Ledger::new(CAPACITY);
            let mut held = Vec::new();
            for (flow, (group, exponent, _)) in (0..).zip(claims.clone()) {
                match ledger.try_take(1 << exponent) {
                    Some(grant) => held.push(grant),
                    None => _ = ledger.enqueue(Owner { group, flow, handicap: 0 }, 1 << exponent, ()),
                }
            }

            for (.., pick) in claims {
                held.extend(std::iter::from_fn(|| ledger.grant_next()).map(|((), grant)| grant));
                let largest = held.iter().map(|grant| grant.bytes).max();
                prop_assert!(largest.is_some(), "waiters without a holder");
                prop_assert!(ledger.used() <= CAPACITY.max(CAPACITY / 4 + largest.unwrap()));
                ledger.release(held.swap_remove(pick % held.len()));
            }
            prop_assert_eq!((ledger.used(), ledger.waiting()), (0, 0));
        }
    }
}
