//! Decides who gets bytes of a budget. A state machine.
//!
//! Three quarters are granted strictly in fair order, so that a large claim cannot starve. The rest
//! is a reserve, of which a claim may take a quarter of what is free. Claims of one size therefore
//! always leave room for smaller ones, however many they are and however long they stay.
//!
//! Memory cannot be taken back from a slow sender. So one claim at a time may overdraw the budget,
//! if its principal has nothing of the main part.

use std::collections::{BTreeMap, BTreeSet};

use crate::fair::{FairQueue, Owner, Ticket};

/// Bytes that were granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grant {
    pub(super) bytes: usize,
    source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Main { group: u64 },
    Reserve,
    Overdraft,
}

#[derive(Debug)]
pub(super) struct Ledger<T> {
    pub(super) capacity: usize,
    /// Above three quarters of `capacity` only by a single grant, or by force.
    main_used: usize,
    /// The same by group, without zeros.
    main_by_group: BTreeMap<u64, usize>,
    reserve_used: usize,
    overdraft: usize,
    queue: FairQueue<T>,
    /// The same waiters.
    by_size: BTreeSet<Ticket>,
}

impl<T> Ledger<T> {
    pub(super) const fn new(capacity: usize) -> Self {
        Self {
            capacity,
            main_used: 0,
            main_by_group: BTreeMap::new(),
            reserve_used: 0,
            overdraft: 0,
            queue: FairQueue::new(),
            by_size: BTreeSet::new(),
        }
    }

    pub(super) const fn used(&self) -> usize {
        self.main_used + self.reserve_used + self.overdraft
    }

    pub(super) const fn waiting(&self) -> usize {
        self.queue.len()
    }

    pub(super) const fn main_free(&self) -> usize {
        (self.capacity - self.capacity / 4).saturating_sub(self.main_used)
    }

    /// Grants `bytes` if that delays no waiter.
    pub(super) fn try_take(&mut self, group: u64, bytes: usize) -> Option<Grant> {
        match self.waiting() == 0 && self.fits_main(bytes) {
            true => Some(self.force(group, bytes)),
            false => self.take_reserve(bytes),
        }
    }

    /// A claim above the capacity is granted alone.
    const fn fits_main(&self, bytes: usize) -> bool {
        bytes <= self.main_free() || self.main_used == 0
    }

    const fn take_reserve(&mut self, bytes: usize) -> Option<Grant> {
        if bytes > (self.capacity / 4).saturating_sub(self.reserve_used) / 4 {
            return None;
        }
        self.reserve_used += bytes;
        Some(Grant { bytes, source: Source::Reserve })
    }

    /// Grants `bytes` whether or not they are free.
    pub(super) fn force(&mut self, group: u64, bytes: usize) -> Grant {
        self.main_used += bytes;
        *self.main_by_group.entry(group).or_default() += bytes;
        Grant { bytes, source: Source::Main { group } }
    }

    pub(super) fn release(&mut self, Grant { bytes, source }: Grant) {
        assert!(self.used() >= bytes, "a grant is released once");
        match source {
            Source::Main { group } => {
                self.main_used -= bytes;
                let rest = self.main_by_group.remove(&group).filter(|held| *held > bytes);
                self.main_by_group.extend(rest.map(|held| (group, held - bytes)));
            }
            Source::Reserve => self.reserve_used -= bytes,
            Source::Overdraft => self.overdraft = 0,
        }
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
        let first = self.queue.heads().next()?;
        let bytes = first.cost as usize;
        let main = self.fits_main(bytes).then(|| self.force(first.group, bytes));
        if let Some(grant) = main.or_else(|| self.take_reserve(bytes)) {
            self.by_size.remove(&first);
            return Some((self.queue.pop()?, grant));
        }

        let smallest = *self.by_size.first()?;
        if let Some(grant) = self.take_reserve(smallest.cost as usize) {
            return Some((self.cancel(smallest)?, grant));
        }

        if self.overdraft > 0 {
            return None;
        }
        let shut_out =
            self.queue.heads().find(|head| !self.main_by_group.contains_key(&head.group))?;
        self.overdraft = shut_out.cost as usize;
        Some((self.cancel(shut_out)?, Grant { bytes: self.overdraft, source: Source::Overdraft }))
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
            while ledger.try_take(0, size).is_some() {}
            ledger.enqueue(Owner::default(), size, ());

            assert!(ledger.try_take(0, 100_000).is_some(), "{size}");
        }
    }

    #[test]
    fn the_reserve_serves_waiters_behind_a_large_one() {
        let mut ledger = Ledger::new(CAPACITY);
        ledger.try_take(0, 20 << 20).unwrap();
        ledger.enqueue(Owner::default(), 20 << 20, "large");
        let burst: Vec<_> = std::iter::from_fn(|| ledger.try_take(0, 1 << 20)).collect();
        ledger.enqueue(Owner::default(), 1 << 20, "small");
        assert_eq!(ledger.grant_next(), None);

        ledger.release(burst[0]);
        assert_eq!(ledger.grant_next(), Some(("small", burst[0])));
    }

    #[test]
    fn slow_senders_do_not_shut_out_another_principal() {
        let mut ledger = Ledger::new(CAPACITY);
        while ledger.try_take(0, 5 << 20).is_some() {}
        for group in [0, 1, 1] {
            ledger.enqueue(Owner { group, ..Owner::default() }, 5 << 20, group);
        }

        for _ in 0..2 {
            let (group, grant) = ledger.grant_next().unwrap();
            assert_eq!((group, ledger.grant_next()), (1, None));
            ledger.release(grant);
        }
        assert_eq!(ledger.grant_next(), None);
    }

    proptest! {
        #[test]
        fn every_claim_is_granted_within_the_bound(
            claims in prop::collection::vec((0..3_u64, 16..27_u32, any::<usize>()), 1..200),
        ) {
            let mut ledger = Ledger::new(CAPACITY);
            let mut held = Vec::new();
            for (flow, (group, exponent, _)) in (0..).zip(claims.clone()) {
                match ledger.try_take(group, 1 << exponent) {
                    Some(grant) => held.push(grant),
                    None => _ = ledger.enqueue(Owner { group, flow }, 1 << exponent, ()),
                }
            }

            for (.., pick) in claims {
                held.extend(std::iter::from_fn(|| ledger.grant_next()).map(|((), grant)| grant));
                let largest = held.iter().map(|grant| grant.bytes).max();
                prop_assert!(largest.is_some(), "waiters without a holder");
                let bound = CAPACITY.max(CAPACITY / 4 + largest.unwrap()) + ledger.overdraft;
                prop_assert!(ledger.used() <= bound);
                ledger.release(held.swap_remove(pick % held.len()));
            }
            prop_assert_eq!((ledger.used(), ledger.waiting()), (0, 0));
        }
    }
}
