//! The deletion of expired points and of what only they name, as a state machine.
//!
//! No later point can name an object that the oldest kept point could have named and does not. So
//! the sweep needs that one point, and no lock. If any of its pages cannot be read, nothing is
//! deleted: a corrupt index is not an empty one. Points go before objects, so that every point that
//! exists is whole.

use std::collections::BTreeSet;

use super::names::{self, DATA, ObjectId, POINTS};
use crate::{
    base::{Mutant, mutant},
    net::bucket::StoreError,
};

#[derive(Debug)]
pub(super) enum Input {
    /// The names below the prefix of [`Effect::List`].
    Listed(Vec<String>),
    /// The objects that the point of [`Effect::Read`] names, directly or through pages.
    Named(BTreeSet<ObjectId>),
    Deleted,
    Failed(StoreError),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    List(&'static str),
    Read(u64),
    Delete(Vec<String>),
    /// The last effect.
    End(Result<Swept, StoreError>),
}

/// What a sweep has deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Swept {
    pub(super) points: usize,
    pub(super) objects: usize,
}

#[derive(Debug)]
enum State {
    ListingPoints,
    Reading { kept: u64, expired: Vec<String> },
    DeletingPoints { kept: u64, named: BTreeSet<ObjectId> },
    ListingData { kept: u64, named: BTreeSet<ObjectId> },
    DeletingData,
    Ended,
}

/// Which points a sweep keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    From(u64),
    /// Only when no more points are written.
    None,
}

#[derive(Debug)]
pub(super) struct Sweep {
    keep: Keep,
    state: State,
    swept: Swept,
}

impl Sweep {
    pub(super) const fn start(keep: Keep) -> (Self, Effect) {
        let swept = Swept { points: 0, objects: 0 };
        (Self { keep, state: State::ListingPoints, swept }, Effect::List(POINTS))
    }

    /// Each effect results in one input.
    pub(super) fn step(&mut self, input: Input) -> Effect {
        let (state, effect) = match (std::mem::replace(&mut self.state, State::Ended), input) {
            (_, Input::Failed(error)) => (State::Ended, Effect::End(Err(error))),
            (State::ListingPoints, Input::Listed(names)) => self.choose(&names),
            (State::Reading { kept, expired }, Input::Named(named)) => {
                (State::DeletingPoints { kept, named }, Effect::Delete(expired))
            }
            (State::DeletingPoints { kept, named }, Input::Deleted) => {
                (State::ListingData { kept, named }, Effect::List(DATA))
            }
            (State::ListingData { kept, named }, Input::Listed(all)) => {
                let is_garbage = |name: &&String| {
                    let is_old = |number| number <= kept || mutant(Mutant::SweepIgnoresNumbers);
                    names::number_of(name).is_some_and(is_old)
                        && names::parse_object(name).is_none_or(|id| !named.contains(&id))
                };
                let garbage: Vec<_> =
                    all.iter().filter(is_garbage).map(|name| format!("{DATA}/{name}")).collect();
                self.swept.objects = garbage.len();
                (State::DeletingData, Effect::Delete(garbage))
            }
            (State::DeletingData, Input::Deleted) => (State::Ended, Effect::End(Ok(self.swept))),
            (state, input) => unreachable!("{input:?} is no answer in {state:?}"),
        };
        self.state = state;
        effect
    }

    fn choose(&mut self, all: &[String]) -> (State, Effect) {
        let kept = match self.keep {
            // An operator may have expired more.
            Keep::From(oldest) => all
                .iter()
                .filter_map(|name| names::parse_point(name))
                .filter(|n| *n >= oldest)
                .min(),
            Keep::None => Some(u64::MAX),
        };
        // Without a kept point nothing is known.
        let Some(kept) = kept else { return (State::Ended, Effect::End(Ok(self.swept))) };

        let is_expired = |name: &&String| names::number_of(name).is_some_and(|n| n < kept);
        let expired: Vec<_> =
            all.iter().filter(is_expired).map(|name| format!("{POINTS}/{name}")).collect();
        self.swept.points = expired.len();
        match self.keep {
            Keep::From(_) => (State::Reading { kept, expired }, Effect::Read(kept)),
            Keep::None => {
                (State::DeletingPoints { kept, named: BTreeSet::new() }, Effect::Delete(expired))
            }
        }
    }
}
