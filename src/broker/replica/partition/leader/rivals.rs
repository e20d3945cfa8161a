//! The followers that could replace a leader. It must not acknowledge what they lack while it
//! cannot rule out an election.

use std::time::Duration;

use super::{Leader, LeaderView, Remote};
use crate::base::{Mono, Offset};

impl Leader {
    /// The followers that the controller could elect cleanly: the maximal ISR, and below
    /// `min_isr` also the eligible leader replicas, which can be any.
    pub(in crate::replica) fn rivals(&self, min_isr: usize) -> impl Iterator<Item = &Remote> {
        // An unclean election may also pick a replica of a cancelled reassignment.
        let has_elr = min_isr == usize::MAX || self.isr.len() < self.min_isr(min_isr);
        self.remotes
            .iter()
            .filter(move |r| has_elr || self.isr.contains(&r.id) || self.is_added(r.id))
    }

    /// The offset below which all rivals have this leader's records.
    pub(in crate::replica) fn rivals_end(&self, min_isr: usize) -> Offset {
        self.rivals(min_isr).map(|r| r.log_end).min().unwrap_or(Offset::MAX)
    }

    pub(in crate::replica) fn rivals_are_silent(
        &self,
        min_isr: usize,
        now: Mono,
        silence: Duration,
    ) -> bool {
        // The fetches of an idle partition are not noted: silence counts from the first append.
        let silent =
            |r: &Remote| r.fetched.max(r.caught_up).is_none_or(|at| now.since(at) > silence);
        self.rivals(min_isr).next().is_some() && self.rivals(min_isr).all(silent)
    }

    /// The followers that the controller could elect if this leader stopped now. Unlike among the
    /// rivals, those about to join count, and those on a broker that is known to be down do not.
    /// Unless an open proposal adds one: the controller accepts that once the broker is back.
    pub(in crate::replica) fn heirs<'a>(
        &'a self,
        view: &'a LeaderView<'_>,
    ) -> impl Iterator<Item = &'a Remote> {
        let has_elr = self.isr.len() < self.min_isr(view.min_isr);
        self.remotes.iter().filter(move |r| {
            let is_active = view.brokers.active_epoch(r.id).is_some();
            let is_proposed = self.is_added(r.id) && !self.isr.contains(&r.id);
            is_proposed || (is_active && (has_elr || self.is_in_or_joining(r, view)))
        })
    }
}
