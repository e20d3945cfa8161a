//! One step of the keeper, as a state machine: what it reads of the bucket, and what it then does.
//! `keeper_driver` does the reading and the writing.

use super::{
    owner_driver::{Owner, ownership},
    ownership::{Liveness, Ownership, Token, TokenState},
};
use crate::base::{Mutant, mutant};

/// What a step is begun with.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepOptions<'a> {
    pub(super) token: Token<'a>,
    /// This broker's epoch, and the highest of all.
    pub(super) epoch: i64,
    pub(super) newest_epoch: i64,
    pub(super) period_ms: i64,
    pub(super) uses_points: bool,
}

/// The result of the [`Effect`] of the same name.
#[derive(Debug)]
pub(super) enum Event {
    Owner(Option<Owner>),
    Unclaimed(bool),
    Liveness(Liveness),
    Behind(bool),
    Copied(bool),
    /// Its token, unless it is corrupt; `None` if there is no heartbeat.
    Heartbeat(Option<Option<String>>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Read the newest owner.
    Owner,
    /// Find out whether the bucket is nobody's.
    Unclaimed,
    /// Watch the heartbeat.
    Liveness,
    /// Find out whether the backup has metadata that this cluster has never had.
    Behind,
    /// Find out whether this broker's log directory is a copy.
    Copied,
    /// Read the heartbeat.
    Heartbeat,
    /// The last effect.
    Act(Action),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Do nothing for so many milliseconds.
    Wait(i64),
    /// Record that this cluster must not write.
    Disown(TokenState),
    /// Replace the token by one that covers every broker. It names the token `succeeded`.
    Rotate {
        is_new_lineage: bool,
        succeeded: Option<String>,
    },
    /// Create the object of the committed token.
    Publish,
    Beat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    ReadingOwner,
    Vetting,
    Watching,
    Comparing,
    ReadingHeartbeat,
    ReadingOwnerAgain,
}

#[derive(Debug)]
pub(super) struct Step<'a> {
    opts: StepOptions<'a>,
    phase: Phase,
    pub(super) newest: Option<Owner>,
    /// As in [`Event::Heartbeat`].
    heartbeat: Option<Option<String>>,
}

impl<'a> Step<'a> {
    pub(super) const fn start(opts: StepOptions<'a>) -> (Self, Effect) {
        (Self { opts, phase: Phase::ReadingOwner, newest: None, heartbeat: None }, Effect::Owner)
    }

    fn ownership(&self) -> Ownership {
        ownership(self.opts.token, self.newest.as_ref())
    }

    fn is_ours(&self) -> bool {
        matches!(self.ownership(), Ownership::Owner | Ownership::Pending)
    }

    fn emit(&mut self, phase: Phase, effect: Effect) -> Effect {
        self.phase = phase;
        effect
    }

    pub(super) fn on(&mut self, event: Event) -> Effect {
        let period_ms = self.opts.period_ms;
        match (self.phase, event) {
            (Phase::ReadingOwner, Event::Owner(newest)) => {
                self.newest = newest;
                match self.is_ours() {
                    true => self.check_cover(),
                    false => self.emit(Phase::Vetting, Effect::Unclaimed),
                }
            }
            // Every broker's own check reports it.
            (Phase::Vetting, Event::Unclaimed(false)) => Effect::Act(Action::Wait(period_ms)),
            (Phase::Vetting, Event::Unclaimed(true)) => self.check_cover(),

            (Phase::Watching, Event::Liveness(Liveness::Unknown(ms))) => {
                Effect::Act(Action::Wait(ms.min(period_ms / 2)))
            }
            (Phase::Watching, Event::Liveness(Liveness::Alive)) => {
                Effect::Act(Action::Disown(TokenState::Copy))
            }
            (Phase::Watching, Event::Liveness(Liveness::Silent)) => {
                self.emit(Phase::Comparing, Effect::Behind)
            }
            (Phase::Comparing, Event::Behind(true)) => {
                Effect::Act(Action::Disown(TokenState::Behind))
            }
            // An operator has said that this is the cluster.
            (Phase::Comparing, Event::Behind(false))
                if self.opts.token.state() == TokenState::Recovered =>
            {
                self.renew()
            }
            (Phase::Comparing, Event::Behind(false)) => Effect::Copied,
            (Phase::Comparing, Event::Copied(true)) => {
                Effect::Act(Action::Disown(TokenState::Copy))
            }
            (Phase::Comparing, Event::Copied(false)) => self.renew(),

            (Phase::ReadingHeartbeat, Event::Heartbeat(last)) => {
                self.heartbeat = last;
                self.emit(Phase::ReadingOwnerAgain, Effect::Owner)
            }
            // A claim creates its object and then its heartbeat. To act on that heartbeat without
            // that object would replace the claim's token by one that the bucket never gets.
            (Phase::ReadingOwnerAgain, Event::Owner(newest)) if newest != self.newest => {
                Effect::Act(Action::Wait(0))
            }
            (Phase::ReadingOwnerAgain, Event::Owner(_)) => {
                Effect::Act(self.reclaim(self.heartbeat.clone()))
            }
            (phase, event) => unreachable!("{event:?} while {phase:?}"),
        }
    }

    /// A broker that the token does not cover may be part of a copy.
    fn check_cover(&mut self) -> Effect {
        let is_covered = self.opts.epoch <= self.opts.token.covers;
        match is_covered || mutant(Mutant::KeeperSkipsWatch) {
            true => self.renew(),
            false => self.emit(Phase::Watching, Effect::Liveness),
        }
    }

    fn needs_new_token(&self) -> bool {
        let StepOptions { token, newest_epoch, uses_points, .. } = self.opts;
        token.state() == TokenState::Initial
            || newest_epoch > token.covers
            || (uses_points && token.is_first())
    }

    fn renew(&mut self) -> Effect {
        match self.ownership() {
            _ if !self.is_ours() => self.emit(Phase::ReadingHeartbeat, Effect::Heartbeat),
            // An earlier request for this token's object may still land. A token that replaced it
            // in the same generation would then find another's object there, as a copy does.
            Ownership::Pending => Effect::Act(Action::Publish),
            _ if self.needs_new_token() => {
                Effect::Act(Action::Rotate { is_new_lineage: false, succeeded: None })
            }
            _ => Effect::Act(Action::Beat),
        }
    }

    /// The bucket is nobody's, and its last heartbeat is `heartbeat`.
    fn reclaim(&self, heartbeat: Option<Option<String>>) -> Action {
        let token = self.opts.token;
        // A keeper can fail between the commit of a lineage's first token and its object. Yet another
        // lineage would then make this cluster foreign to its own earlier metadata.
        let is_first = token.generation == 1 && self.newest.is_none() && heartbeat.is_none();
        let succeeded = heartbeat.flatten();
        let is_successor =
            succeeded.as_ref().is_some_and(|last| token.succeeds(&Token::parse(last)));
        let is_next = token.generation == self.newest.as_ref().map_or(0, |o| o.generation) + 1;

        if !is_first && !is_successor {
            // What has taken the owner object may have taken more. A new lineage has every broker
            // survey its partitions.
            Action::Rotate { is_new_lineage: token.state() != TokenState::Initial, succeeded }
        } else if !is_next {
            Action::Rotate { is_new_lineage: false, succeeded }
        } else {
            Action::Publish
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The action of a keeper in `epoch`, if the newest owner object has `newest`.
    fn action(token: &str, epoch: i64, newest: &str, more: Vec<Event>) -> Effect {
        let token = Token::parse(token);
        let opts =
            StepOptions { token, epoch, newest_epoch: epoch, period_ms: 1000, uses_points: false };
        action_with(opts, newest, more)
    }

    fn action_with(opts: StepOptions<'_>, newest: &str, more: Vec<Event>) -> Effect {
        let (mut step, _) = Step::start(opts);
        let generation = Token::parse(newest).generation;
        let owner = Owner { generation, cluster_id: String::new(), token: newest.to_owned() };
        let first = step.on(Event::Owner((!newest.is_empty()).then_some(owner)));
        more.into_iter().fold(first, |_, event| step.on(event))
    }

    #[test]
    fn with_points_the_first_token_is_replaced_once_it_has_its_object() {
        let action = |token, newest, more| {
            let token = Token::parse(token);
            let opts = StepOptions {
                token,
                epoch: 7,
                newest_epoch: 7,
                period_ms: 1000,
                uses_points: true,
            };
            action_with(opts, newest, more)
        };
        let empty = vec![Event::Unclaimed(true), Event::Heartbeat(None), Event::Owner(None)];
        let rotate = Action::Rotate { is_new_lineage: false, succeeded: None };

        assert_eq!(action("a.1.x.7", "", empty), Effect::Act(Action::Publish));
        assert_eq!(action("a.1.x.7", "a.1.x.7", vec![]), Effect::Act(rotate));
        assert_eq!(action("a.2.y.7", "a.2.y.7", vec![]), Effect::Act(Action::Beat));
    }

    #[test]
    fn a_restarted_keeper_replaces_the_token_only_after_silence() {
        let after = |events| action("a.3.x.7", 9, "a.3.x.7", events);
        let silent = |is_behind| vec![Event::Liveness(Liveness::Silent), Event::Behind(is_behind)];
        let rotate = Action::Rotate { is_new_lineage: false, succeeded: None };

        assert_eq!(action("a.3.x.7", 7, "a.3.x.7", vec![]), Effect::Act(Action::Beat));
        assert_eq!(after(vec![]), Effect::Liveness);
        let on_disk =
            |is_copy| silent(false).into_iter().chain([Event::Copied(is_copy)]).collect::<Vec<_>>();
        assert_eq!(after(on_disk(false)), Effect::Act(rotate));
        assert_eq!(after(on_disk(true)), Effect::Act(Action::Disown(TokenState::Copy)));
        assert_eq!(after(silent(true)), Effect::Act(Action::Disown(TokenState::Behind)));
        let alive = vec![Event::Liveness(Liveness::Alive)];
        assert_eq!(after(alive), Effect::Act(Action::Disown(TokenState::Copy)));
    }

    #[test]
    fn a_token_is_published_before_it_is_replaced() {
        let silent =
            || vec![Event::Liveness(Liveness::Silent), Event::Behind(false), Event::Copied(false)];
        let publish = Effect::Act(Action::Publish);
        assert_eq!(action("a.4.y.7", 9, "a.3.x.7", silent()), publish);

        let mut first = vec![Event::Unclaimed(true)];
        first.extend(silent());
        first.extend([Event::Heartbeat(None), Event::Owner(None)]);
        assert_eq!(action("a.1.x.7", 9, "", first), publish);
    }

    #[test]
    fn a_lost_owner_object_begins_one_new_lineage() {
        let last = || Some("a.3.x.7".to_owned());
        let lost =
            || vec![Event::Unclaimed(true), Event::Heartbeat(Some(last())), Event::Owner(None)];
        let rotate = Action::Rotate { is_new_lineage: true, succeeded: last() };

        assert_eq!(action("a.3.x.7", 7, "", lost()), Effect::Act(rotate));
        assert_eq!(action("b.1.y~x.7", 7, "", lost()), Effect::Act(Action::Publish));
    }

    #[test]
    fn a_claim_whose_object_lands_during_a_step_is_left_alone() {
        let claim = "b.4.y.7";
        let landed = Owner { generation: 4, cluster_id: String::new(), token: claim.to_owned() };
        let events = vec![
            Event::Unclaimed(true),
            Event::Heartbeat(Some(Some(claim.to_owned()))),
            Event::Owner(Some(landed)),
        ];

        assert_eq!(action(claim, 7, "a.3.x.7", events), Effect::Act(Action::Wait(0)));
    }
}
