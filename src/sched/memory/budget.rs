//! A `ledger` that tasks wait for, and that knows its holders.

use std::{collections::BTreeMap, mem::take, ops::RangeInclusive, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{sync::oneshot, time::Instant};

use super::ledger::{Grant, Ledger};
use crate::{
    Flow,
    base::blocking::Mutex,
    fair::{Owner, Ticket},
    usage::Usage,
};

/// A request that was refused memory counts as waiting for so long, as its client will retry.
const REJECTION_TTL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Waiter {
    flow: Option<Arc<Flow>>,
    granted: oneshot::Sender<Claim>,
}

#[derive(Debug)]
struct Holding {
    flow: Option<Arc<Flow>>,
    grant: Grant,
}

/// The id of a flow, or 0, and the number of a claim.
type Key = (u64, u64);

const fn keys_of(flow: &Flow) -> RangeInclusive<Key> {
    (flow.id, 0)..=(flow.id, u64::MAX)
}

fn owner_of(flow: Option<&Flow>) -> Owner {
    flow.map(Flow::owner).unwrap_or_default()
}

#[derive(Debug)]
struct State {
    ledger: Ledger<Waiter>,
    /// Exactly the grants that the ledger counts.
    holdings: BTreeMap<Key, Holding>,
    claims: u64,
    refused_at: Option<Instant>,
}

impl State {
    fn held_by(&self, flow: &Flow) -> usize {
        self.holdings.range(keys_of(flow)).map(|(_, holding)| holding.grant.bytes).sum()
    }

    fn release(&mut self, keys: RangeInclusive<Key>) {
        for (_, holding) in self.holdings.extract_if(keys, |_, _| true) {
            self.ledger.release(holding.grant);
        }
    }
}

/// Memory that connections share. Every claim is made for the current flow.
#[derive(Debug)]
pub struct Budget {
    /// No [`Claim`] is dropped under this lock, as that takes it.
    state: Mutex<State>,
}

/// A part of a budget, until it is dropped.
#[must_use]
pub struct Claim {
    budget: Arc<Budget>,
    key: Key,
}

/// Carries a rejection from a read, which cannot wait, to its driver; and the driver's claim back.
#[derive(Debug, Default)]
pub(crate) enum Piece {
    #[default]
    None,
    Rejected(usize),
    Granted(Claim, usize),
}

/// Releases a granted piece that no read has taken.
struct Offer(Arc<Flow>);

impl Drop for Offer {
    fn drop(&mut self) {
        let mut piece = self.0.piece.lock();
        if matches!(*piece, Piece::Granted(..)) {
            *piece = Piece::None;
        }
    }
}

/// Leaves the queue when it is dropped.
struct Queued<'a>(&'a Arc<Budget>, Ticket);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.ledger.cancel(self.1));
    }
}

impl Budget {
    /// A budget of `capacity` bytes.
    #[must_use]
    pub fn new(capacity: usize) -> Arc<Self> {
        let ledger = Ledger::new(capacity);
        let state = State { ledger, holdings: BTreeMap::new(), claims: 0, refused_at: None };
        Arc::new(Self { state: Mutex::new(state) })
    }

    pub(super) fn resize(self: &Arc<Self>, capacity: usize) {
        self.change(|state| state.ledger.capacity = capacity);
    }

    /// Its size in bytes.
    pub fn capacity(&self) -> usize {
        self.state.lock().ledger.capacity
    }

    /// The bytes that are claimed.
    pub fn used(&self) -> usize {
        self.state.lock().ledger.used()
    }

    /// Waits for `bytes`. A follower gets them at once: holders may be waiting for its fetch.
    pub async fn claim(self: Arc<Self>, bytes: usize) -> Claim {
        let flow = Flow::current();
        if flow.as_ref().is_some_and(|flow| flow.is_replication()) {
            return self.charge(bytes);
        }
        if let Some(claim) = self.try_claim(bytes) {
            return claim;
        }

        let (granted, claim) = oneshot::channel();
        let owner = owner_of(flow.as_deref());
        let waiter = Waiter { flow, granted };
        let _queued = Queued(&self, self.change(|s| s.ledger.enqueue(owner, bytes, waiter)));
        claim.await.unwrap_or_else(|_| unreachable!("only its own task cancels a waiter"))
    }

    fn try_claim(self: &Arc<Self>, bytes: usize) -> Option<Claim> {
        let flow = Flow::current();
        let mut state = self.state.lock();
        let grant = state.ledger.try_take(owner_of(flow.as_deref()).group, bytes)?;
        Some(self.record(&mut state, flow, grant))
    }

    /// Claims the next piece of a response that may as well end here. A flow gets no further piece
    /// once it has a quarter of what is free, so responses shrink as their number grows.
    pub fn try_claim_piece(self: &Arc<Self>, flow: &Arc<Flow>, bytes: usize) -> Option<Claim> {
        let mut piece = flow.piece.lock();
        // It may be another piece than the one that was refused.
        if let Piece::Granted(claim, granted) = take(&mut *piece)
            && granted >= bytes
        {
            return Some(claim);
        }

        let mut state = self.state.lock();
        let held = state.held_by(flow);
        let has_room = held <= state.ledger.main_free() / 4;
        let Some(grant) =
            has_room.then(|| state.ledger.try_take(flow.owner().group, bytes)).flatten()
        else {
            if held == 0 {
                state.refused_at = Some(Instant::now());
                *piece = Piece::Rejected(bytes);
            }
            return None;
        };
        Some(self.record(&mut state, Some(Arc::clone(flow)), grant))
    }

    /// Waits for the piece that the current flow was just refused, if any. While the result lives,
    /// its next [`Self::try_claim_piece`] succeeds.
    pub fn claim_refused_piece(self: Arc<Self>) -> Option<impl Future<Output: Send> + Send> {
        let flow = Flow::current()?;
        let Piece::Rejected(bytes) = *flow.piece.lock() else { return None };
        *flow.piece.lock() = Piece::None;

        Some(async move {
            let claim = self.claim(bytes).await;
            *flow.piece.lock() = Piece::Granted(claim, bytes);
            Offer(flow)
        })
    }

    /// Counts `bytes` that are allocated already, even beyond the capacity.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Claim {
        let flow = Flow::current();
        let mut state = self.state.lock();
        let grant = state.ledger.force(owner_of(flow.as_deref()).group, bytes);
        self.record(&mut state, flow, grant)
    }

    /// Stops counting what `flow` holds, as its task hangs on a stalled disk. Such tasks are bounded.
    pub fn write_off(self: &Arc<Self>, flow: &Flow) {
        self.change(|state| state.release(keys_of(flow)));
    }

    /// Notes that a request has failed for lack of this memory.
    pub fn note_rejection(&self) {
        self.state.lock().refused_at = Some(Instant::now());
    }

    /// How many wait for it. A recent rejection, or an excess by several claims, counts as one.
    pub(crate) fn waiting(&self) -> usize {
        let State { ledger, holdings, refused_at, .. } = &*self.state.lock();
        let has_refused = refused_at.is_some_and(|at| at.elapsed() < REJECTION_TTL);
        let is_exceeded = ledger.used() > ledger.capacity && holdings.len() > 1;
        ledger.waiting().max(usize::from(has_refused || is_exceeded))
    }

    /// The bytes that `flow` holds while others wait.
    pub fn withheld_by(&self, flow: &Flow) -> usize {
        if self.waiting() > 0 { self.state.lock().held_by(flow) } else { 0 }
    }

    pub(crate) fn usage(&self) -> Usage {
        let mut usage = Usage::new();
        for Holding { flow, grant } in self.state.lock().holdings.values() {
            usage.add(flow.as_deref().map(Flow::client).unwrap_or_default(), grant.bytes as u64);
        }
        usage
    }

    fn record(self: &Arc<Self>, state: &mut State, flow: Option<Arc<Flow>>, grant: Grant) -> Claim {
        state.claims += 1;
        let key = (owner_of(flow.as_deref()).flow, state.claims);
        state.holdings.insert(key, Holding { flow, grant });
        Claim { budget: Arc::clone(self), key }
    }

    /// Makes a change, and then serves the waiters whose claims fit.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);

        let mut served = Vec::new();
        while let Some((Waiter { flow, granted }, grant)) = state.ledger.grant_next() {
            served.push((granted, self.record(&mut state, flow, grant)));
        }
        drop(state);

        // The claim of a waiter that has just left is dropped, which releases it.
        served.into_iter().for_each(|(granted, claim)| drop(granted.send(claim)));
        result
    }
}

impl Claim {
    /// The same `bytes`, which keep this claim until their last slice is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        struct Claimed(Bytes, #[expect(dead_code, reason = "held for its drop")] Claim);
        impl AsRef<[u8]> for Claimed {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        Bytes::from_owner(Claimed(bytes, self))
    }
}

impl std::fmt::Debug for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Claim").field(&self.key).finish()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.budget.change(|state| state.release(self.key..=self.key));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_waiter_that_leaves_frees_its_place_and_its_grant() {
        let (budget, holder) = (Budget::new(16 * MIB), Flow::new());
        let held = Flow::scope(Some(Arc::clone(&holder)), || budget.charge(10 * MIB));
        assert_eq!(budget.withheld_by(&holder), 0);

        Flow::scope(Some(Flow::new()), || {
            let [mut large, mut small] = [8, 2].map(|n| Arc::clone(&budget).claim(n * MIB).boxed());
            assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
            assert_eq!(budget.withheld_by(&holder), 10 * MIB);

            drop(large);
            assert_eq!(budget.used(), 12 * MIB);
            budget.write_off(&holder);
            assert_eq!(budget.used(), 2 * MIB);
            drop((small, held));
            assert_eq!((budget.used(), budget.state.lock().holdings.len()), (0, 0));
        });
    }

    #[test]
    fn responses_shrink_as_unread_ones_pile_up() {
        let budget = Budget::new(64 * MIB);
        let piece = || {
            Some(
                budget
                    .try_claim_piece(&Flow::current()?, MIB)?
                    .attach(Bytes::from("records"))
                    .slice(1..),
            )
        };
        let respond = || Vec::from_iter(std::iter::from_fn(piece).take(50));
        let unread: Vec<_> = (0..200).map(|_| Flow::scope(Some(Flow::new()), respond)).collect();

        assert_eq!([0, 20, 199].map(|n| unread[n].len()), [10, 1, 0]);
        assert!(budget.used() <= 64 * MIB && budget.waiting() == 1);

        Flow::scope(Some(Flow::new()), || {
            assert!(piece().is_none());
            let mut waiting = Arc::clone(&budget).claim_refused_piece().unwrap().boxed();
            assert!((&mut waiting).now_or_never().is_none());

            drop(unread);
            let _offer = waiting.now_or_never().unwrap();
            let others = || Flow::scope(Some(Flow::new()), piece);
            let _rest: Vec<_> = std::iter::from_fn(others).collect();
            let used = budget.used();
            let _piece = piece().unwrap();
            assert_eq!(budget.used(), used);
            assert!(others().is_none());
        });
        assert_eq!(budget.used(), 0);
    }
}
