//! What one fetcher requests from its leader: which partitions, within which session, and which
//! responses still count (`FetchSessionHandler.java`). Pure: positions are handed in, frames are
//! the driver's.
//!
//! Only what changed costs work: a partition whose position is unchanged is in the leader's session
//! and is not named again. Requests may overlap: a response counts for a partition only if what was
//! last requested for it was in that request or an earlier one.

use std::collections::BTreeSet;

use crate::{
    base::{ErrorCode, Mono, PartitionId, Uuid},
    replica::{
        partition::follower::FetchPosition,
        partition_map::PartitionMap,
        read::session::{INITIAL_EPOCH, NO_SESSION},
    },
};

/// A partition: the id of its topic, and its number.
pub type Key = (Uuid, PartitionId);

/// One request to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlannedFetch {
    /// Its number; requests are counted from 1.
    pub number: u64,
    /// The session's id; 0 for none.
    pub session_id: i32,
    /// Its epoch; 0 opens a session.
    pub session_epoch: i32,
    /// Partitions to read, by topic: all of them, or within a session those that changed.
    pub wanted: Vec<(Key, FetchPosition)>,
    /// Partitions that leave the session.
    pub forgotten: Vec<Key>,
}

/// What a response means for the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionOutcome {
    /// Its partitions are to be dealt with.
    Taken,
    /// Its request no longer matters.
    Void,
    /// The leader does not know the session: retry at once.
    NoSession,
    /// The leader rejects it: retry after a while.
    Rejected(ErrorCode),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Session {
    /// There is none; the leader may drop this one.
    None { close: i32 },
    /// The request that opens one is in flight.
    Opening,
    /// The leader knows it.
    Open { id: i32, epoch: i32 },
}

#[derive(Debug, Clone, Default)]
struct Member {
    /// What was last requested and in which request; `None` once that is out of date.
    requested: Option<(FetchPosition, u64)>,
    /// Whether the leader's session names it.
    in_session: bool,
    /// Until when it is not fetched.
    delayed: Option<Mono>,
}

/// The partitions of one fetcher.
#[derive(Debug)]
pub(crate) struct FetchPlan {
    session: Session,
    members: PartitionMap<Uuid, Member>,
    /// Partitions that the leader's session names.
    named: usize,
    /// Partitions whose position is to be checked before the next request.
    changed: BTreeSet<Key>,
    /// Partitions that the session names and should not.
    forgotten: BTreeSet<Key>,
    delayed: BTreeSet<(Mono, Key)>,
    /// Whether something came that need not wait for a request in flight.
    urgent: bool,
    /// Whether the last response came without a session.
    is_sessionless: bool,
    last_number: u64,
    /// Responses to requests up to this one do not count.
    void_upto: u64,
}

impl Default for FetchPlan {
    fn default() -> Self {
        Self {
            session: Session::None { close: NO_SESSION },
            members: PartitionMap::default(),
            named: 0,
            changed: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            delayed: BTreeSet::new(),
            urgent: false,
            is_sessionless: false,
            last_number: 0,
            void_upto: 0,
        }
    }
}

impl FetchPlan {
    /// Whether there is no partition.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.members.len() == 0
    }

    /// Adds a partition, or restarts one that is there: its leader epoch is another.
    pub(crate) fn add(&mut self, key: Key) {
        self.end_delay(key);
        if self.members.get(key).is_none() {
            self.members.insert(key, Member::default());
        }
        self.touch(key);
        self.urgent = true;
    }

    /// Takes a partition out.
    pub(crate) fn remove(&mut self, key: Key) {
        self.end_delay(key);
        self.changed.remove(&key);
        if let Some(member) = self.members.remove(key)
            && member.in_session
        {
            self.named -= 1;
            self.forgotten.insert(key);
            self.urgent = true;
        }
    }

    /// The position of a partition moved: what was requested is out of date.
    pub(crate) fn touch(&mut self, key: Key) {
        if let Some(member) = self.members.get_mut(key) {
            member.requested = None;
            if member.delayed.is_none() {
                self.changed.insert(key);
            }
        }
    }

    /// Lets the next request not wait for the response to the last.
    pub(crate) fn hurry(&mut self) {
        self.urgent = true;
    }

    /// Does not fetch a partition until then.
    pub(crate) fn delay(&mut self, key: Key, until: Mono) {
        self.end_delay(key);
        let Some(member) = self.members.get_mut(key) else { return };
        member.requested = None;
        member.delayed = Some(until);
        self.changed.remove(&key);
        self.delayed.insert((until, key));
        if std::mem::take(&mut member.in_session) {
            self.named -= 1;
            self.forgotten.insert(key);
        }
    }

    fn end_delay(&mut self, key: Key) {
        if let Some(until) = self.members.get_mut(key).and_then(|m| m.delayed.take()) {
            self.delayed.remove(&(until, key));
        }
    }

    /// Ends the delays that are over.
    pub(crate) fn wake_due(&mut self, now: Mono) {
        while let Some((until, key)) = self.delayed.first().copied() {
            if until > now {
                return;
            }
            self.end_delay(key);
            self.touch(key);
            self.urgent = true;
        }
    }

    /// When the next delay ends.
    #[must_use]
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.delayed.first().map(|(until, _)| *until)
    }

    /// The partitions whose position the next request checks.
    pub(crate) fn changed(&self) -> impl ExactSizeIterator<Item = Key> + '_ {
        self.changed.iter().copied()
    }

    /// Whether a request may be sent while `in_flight` others are outstanding. A second one only
    /// within a session, for what cannot wait: partitions that came, went, or end a delay.
    #[must_use]
    pub(crate) fn may_send(&self, in_flight: usize) -> bool {
        let news = !self.changed.is_empty() || !self.forgotten.is_empty();
        match (self.session, in_flight) {
            (Session::Opening, _) => false,
            (Session::None { .. }, 0) => !self.changed.is_empty(),
            (Session::Open { .. }, 0) => news || self.named > 0,
            (Session::Open { .. }, 1) => news && self.urgent,
            _ => false,
        }
    }

    /// The next request; `position` returns where a partition reads next, `None` if it cannot be
    /// fetched now. `None` if there is nothing to fetch.
    pub(crate) fn next_fetch(
        &mut self,
        position: &mut dyn FnMut(Key) -> Option<FetchPosition>,
    ) -> Option<PlannedFetch> {
        let number = self.last_number + 1;
        let mut wanted = Vec::with_capacity(self.changed.len());
        for key in std::mem::take(&mut self.changed) {
            let Some(member) = self.members.get_mut(key) else { continue };
            let Some(position) = position(key) else {
                member.requested = None;
                if std::mem::take(&mut member.in_session) {
                    self.named -= 1;
                    self.forgotten.insert(key);
                }
                continue;
            };
            member.requested = Some((position, number));
            if !std::mem::replace(&mut member.in_session, true) {
                self.named += 1;
            }
            self.forgotten.remove(&key);
            wanted.push((key, position));
        }
        self.urgent = false;
        let forgotten: Vec<_> = std::mem::take(&mut self.forgotten).into_iter().collect();
        let (session_id, session_epoch) = match &mut self.session {
            Session::None { .. } | Session::Opening if wanted.is_empty() => return None,
            Session::None { close } => (*close, INITIAL_EPOCH),
            Session::Opening => (NO_SESSION, INITIAL_EPOCH),
            Session::Open { .. } if self.named == 0 && forgotten.is_empty() => return None,
            Session::Open { id, epoch } => {
                let this = *epoch;
                *epoch = if this == i32::MAX { 1 } else { this + 1 };
                (*id, this)
            }
        };
        if session_epoch == INITIAL_EPOCH {
            self.session = Session::Opening;
        }
        self.last_number = number;
        Some(PlannedFetch { number, session_id, session_epoch, wanted, forgotten })
    }

    /// Handles the response to request `number`: its error as a whole, and its session.
    pub(crate) fn on_response(
        &mut self,
        number: u64,
        error: ErrorCode,
        session_id: i32,
    ) -> SessionOutcome {
        if number <= self.void_upto {
            return SessionOutcome::Void;
        }
        match error {
            ErrorCode::None => {
                self.note_session(session_id);
                SessionOutcome::Taken
            }
            ErrorCode::FetchSessionIdNotFound => {
                self.restart(NO_SESSION);
                SessionOutcome::NoSession
            }
            error => {
                let close = match self.session {
                    Session::Open { id, .. } => id,
                    Session::None { .. } | Session::Opening => NO_SESSION,
                };
                self.restart(close);
                match error {
                    ErrorCode::InvalidFetchSessionEpoch => SessionOutcome::NoSession,
                    error => SessionOutcome::Rejected(error),
                }
            }
        }
    }

    /// Whether the leader should respond to the last request at once. Nothing else can be sent
    /// while a session opens, so a partition that is added meanwhile would wait for a whole poll,
    /// and its producers with it. A leader without free sessions would be polled in a busy loop.
    #[must_use]
    pub(crate) fn needs_prompt_response(&self) -> bool {
        self.session == Session::Opening && !self.is_sessionless
    }

    fn note_session(&mut self, reported: i32) {
        self.is_sessionless = reported == NO_SESSION;
        match self.session {
            Session::Opening if reported != NO_SESSION => {
                self.session = Session::Open { id: reported, epoch: 1 };
            }
            Session::Open { id, .. } if reported == id => {}
            // The leader has no free slot for a session, or dropped it: the next request names all.
            Session::Opening | Session::Open { .. } | Session::None { .. } => {
                self.session = Session::None { close: NO_SESSION };
                self.unname();
            }
        }
    }

    /// What request `number` had for a partition; `None` if its response no longer counts.
    #[must_use]
    pub(crate) fn requested(&self, key: Key, number: u64) -> Option<FetchPosition> {
        let (position, since) = self.members.get(key)?.requested?;
        (since <= number).then_some(position)
    }

    /// The connection is gone: no response will come, and everything is requested again.
    pub(crate) fn disconnected(&mut self) {
        self.restart(NO_SESSION);
    }

    fn restart(&mut self, close: i32) {
        self.session = Session::None { close };
        self.void_upto = self.last_number;
        for (_, member) in self.members.iter_mut() {
            member.requested = None;
        }
        self.unname();
    }

    /// The leader's session names nothing any more: all that may be fetched is checked.
    fn unname(&mut self) {
        self.named = 0;
        self.forgotten.clear();
        for (key, member) in self.members.iter_mut() {
            member.in_session = false;
            if member.delayed.is_none() {
                self.changed.insert(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: PartitionId) -> Key {
        (Uuid([7; 16]), partition)
    }

    fn at(offset: i64) -> FetchPosition {
        FetchPosition { offset, last_fetched_epoch: 1, current_leader_epoch: 1, log_start: 0 }
    }

    /// A plan of partitions that all read from `offset`.
    fn plan(partitions: &[PartitionId]) -> FetchPlan {
        let mut plan = FetchPlan::default();
        partitions.iter().for_each(|p| plan.add(key(*p)));
        plan
    }

    fn next_fetch(plan: &mut FetchPlan, offset: i64) -> PlannedFetch {
        plan.next_fetch(&mut |_| Some(at(offset))).unwrap()
    }

    fn named(planned: &PlannedFetch) -> (i32, i32, Vec<PartitionId>, Vec<PartitionId>) {
        let wanted = planned.wanted.iter().map(|(k, _)| k.1).collect();
        let forgotten = planned.forgotten.iter().map(|k| k.1).collect();
        (planned.session_id, planned.session_epoch, wanted, forgotten)
    }

    #[test]
    fn a_session_names_only_what_changed() {
        let mut plan = plan(&[0, 1, 2]);
        assert!(plan.may_send(0));
        let first = next_fetch(&mut plan, 5);
        assert_eq!(named(&first), (0, 0, vec![0, 1, 2], vec![]));
        assert!(!plan.may_send(1), "nothing overlaps the question that opens the session");
        assert_eq!(plan.on_response(1, ErrorCode::None, 77), SessionOutcome::Taken);
        assert_eq!(plan.requested(key(1), 1), Some(at(5)));
        plan.touch(key(1));
        assert_eq!(plan.requested(key(1), 1), None);
        let second = next_fetch(&mut plan, 9);
        assert_eq!(named(&second), (77, 1, vec![1], vec![]));
        assert_eq!(plan.on_response(2, ErrorCode::None, 77), SessionOutcome::Taken);
        assert!(plan.may_send(0), "an idle session waits at the leader");
        assert_eq!(named(&next_fetch(&mut plan, 9)), (77, 2, vec![], vec![]));
    }

    #[test]
    fn what_cannot_be_asked_leaves_the_session_and_comes_back() {
        let mut plan = plan(&[0, 1]);
        next_fetch(&mut plan, 5);
        plan.on_response(1, ErrorCode::None, 77);
        plan.delay(key(0), Mono(100));
        plan.touch(key(0));
        plan.touch(key(1));
        let actual = plan.next_fetch(&mut |_| None).unwrap();
        assert_eq!(named(&actual), (77, 1, vec![], vec![0, 1]));
        assert_eq!(
            plan.on_response(2, ErrorCode::None, 0),
            SessionOutcome::Taken,
            "the leader dropped it"
        );
        assert_eq!(plan.next_deadline(), Some(Mono(100)));
        plan.wake_due(Mono(99));
        assert_eq!(named(&next_fetch(&mut plan, 5)), (0, 0, vec![1], vec![]));
        plan.on_response(3, ErrorCode::None, 78);
        plan.wake_due(Mono(100));
        assert_eq!(plan.next_deadline(), None);
        assert_eq!(named(&next_fetch(&mut plan, 5)), (78, 1, vec![0], vec![]));
        plan.remove(key(1));
        assert_eq!(named(&next_fetch(&mut plan, 5)), (78, 2, vec![], vec![1]));
    }

    #[test]
    fn partitions_that_come_do_not_wait_for_the_answer_on_its_way() {
        let mut plan = plan(&[0]);
        next_fetch(&mut plan, 5);
        plan.on_response(1, ErrorCode::None, 77);
        next_fetch(&mut plan, 5);
        assert!(!plan.may_send(1), "nothing is new");
        plan.add(key(1));
        plan.add(key(0));
        assert!(plan.may_send(1));
        assert!(!plan.may_send(2));
        let third = next_fetch(&mut plan, 6);
        assert_eq!(named(&third), (77, 2, vec![0, 1], vec![]));
        assert_eq!(plan.on_response(2, ErrorCode::None, 77), SessionOutcome::Taken);
        assert_eq!(plan.requested(key(0), 2), None, "requested again since");
        assert_eq!(plan.requested(key(0), 3), Some(at(6)));
        plan.touch(key(0));
        assert!(!plan.may_send(1), "what moved waits for the answer that is on its way");
    }

    #[test]
    fn a_lost_session_is_opened_anew() {
        for (error, close) in
            [(ErrorCode::FetchSessionIdNotFound, 0), (ErrorCode::InvalidFetchSessionEpoch, 77)]
        {
            let mut plan = plan(&[0, 1]);
            next_fetch(&mut plan, 5);
            plan.on_response(1, ErrorCode::None, 77);
            next_fetch(&mut plan, 5);
            plan.add(key(2));
            next_fetch(&mut plan, 5);
            assert_eq!(plan.on_response(2, error, 0), SessionOutcome::NoSession);
            assert_eq!(plan.on_response(3, error, 0), SessionOutcome::Void, "it was asked before");
            assert_eq!(plan.requested(key(0), 3), None);
            assert_eq!(named(&next_fetch(&mut plan, 5)), (close, 0, vec![0, 1, 2], vec![]));
            assert_eq!(plan.on_response(4, ErrorCode::None, 78), SessionOutcome::Taken);
            assert_eq!(plan.requested(key(0), 4), Some(at(5)));
        }
    }

    #[test]
    fn a_leader_without_room_for_a_session_is_asked_for_all_each_time() {
        let mut plan = plan(&[0, 1]);
        for number in 1..4 {
            assert_eq!(named(&next_fetch(&mut plan, 5)), (0, 0, vec![0, 1], vec![]));
            assert!(!plan.may_send(1));
            assert_eq!(plan.on_response(number, ErrorCode::None, 0), SessionOutcome::Taken);
            assert_eq!(plan.requested(key(0), number), Some(at(5)), "its data counts");
        }
    }

    #[test]
    fn refusals_and_broken_connections_begin_anew() {
        let mut plan = plan(&[0]);
        next_fetch(&mut plan, 5);
        let refused = ErrorCode::ClusterAuthorizationFailed;
        assert_eq!(plan.on_response(1, refused, 0), SessionOutcome::Rejected(refused));
        next_fetch(&mut plan, 5);
        plan.on_response(2, ErrorCode::None, 9);
        plan.delay(key(0), Mono(50));
        plan.disconnected();
        assert!(!plan.may_send(0), "its delay goes on");
        plan.wake_due(Mono(50));
        assert_eq!(named(&next_fetch(&mut plan, 5)), (0, 0, vec![0], vec![]));
        plan.remove(key(0));
        assert!(plan.is_empty());
    }

    #[test]
    fn epochs_wrap_to_one() {
        let mut plan = plan(&[0]);
        next_fetch(&mut plan, 5);
        plan.on_response(1, ErrorCode::None, 9);
        plan.session = Session::Open { id: 9, epoch: i32::MAX };
        assert_eq!(next_fetch(&mut plan, 5).session_epoch, i32::MAX);
        assert_eq!(next_fetch(&mut plan, 5).session_epoch, 1);
    }

    #[test]
    fn a_session_opens_without_a_poll_unless_the_leader_has_none() {
        for (session, next_is_prompt) in [(77, true), (NO_SESSION, false)] {
            let mut plan = plan(&[0]);
            next_fetch(&mut plan, 5);
            assert!(plan.needs_prompt_response());
            plan.on_response(1, ErrorCode::None, session);
            next_fetch(&mut plan, 5);
            assert!(!plan.needs_prompt_response());
            plan.disconnected();
            next_fetch(&mut plan, 5);
            assert_eq!(plan.needs_prompt_response(), next_is_prompt);
        }
    }
}
