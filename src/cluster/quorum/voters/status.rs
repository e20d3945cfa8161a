//! Whether this member may act on what it has: a voter whose disk was replaced, or whose machine was
//! restored from a snapshot, has forgotten votes that it cast and entries that it confirmed. Decides
//! only; `recall` queries the others. Uses `base`.
//!
//! Raft is safe as long as every two majorities share a voter that remembers. So a voter that lacks
//! what it promised is *away*: it neither votes nor stands nor takes the log, until one of two is true.
//!
//! 1. A majority of the voters, without it, remembers and knows the newest leader. Whatever this one
//!    had a part in, that leader has: it was elected by voters of whom one remembers, or it leads
//!    since before. What it has committed in its own epoch, and what this member had confirmed to it,
//!    is what this member *owes*. (The recovery protocol of "Viewstamped Replication Revisited", 4.3.)
//! 2. So many have nothing to remember that the rest can elect nobody. That is a new cluster, or one
//!    whose majority was lost with its disks: what the best log among all that respond has is owed.
//!
//! A member that owes takes the log, from that leader or a later one, and votes for who has what it
//! owes. It stands for election once it has that itself.
//!
//! That it lacks something it knows by the vote file, which is missing, or by the leader, which
//! remembers for as long as it leads what each follower confirmed. A leader that was elected since
//! does not know that, and needs not: it was elected without this member, by a majority that has all.
//! What remains is a restored machine, a leader that dies in the same moment, and a third voter that
//! was away before: three faults at a time.

use std::sync::{Mutex, PoisonError};

use crate::{
    base::{LeaderEpoch, NodeId},
    quorum::types::{self, LogId},
};

/// See the file's head.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoterStatus {
    /// It queries the others. `forgot`: it lacks what it promised.
    Away { forgot: bool },
    /// It takes the log, and lacks entries up to this one.
    Owes(LogId),
    /// It has all that it ever confirmed.
    Whole,
}

/// What another voter says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VoterReport {
    pub(crate) id: NodeId,
    /// It has promised something, and lacks nothing of it.
    pub(crate) remembers: bool,
    /// The newest epoch that it knows.
    pub(crate) epoch: LeaderEpoch,
    /// If it leads: the last entry that it has applied, once that is one of its own epoch.
    pub(crate) led: Option<LogId>,
    /// The last entry of its log, or the one that it owes.
    pub(crate) last: Option<LogId>,
    /// The last entry that the requester has confirmed to it.
    pub(crate) confirmed: Option<LogId>,
    /// How many voters its log names.
    pub(crate) voters: usize,
}

/// What this member has itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Own {
    /// It is known to lack what it promised.
    pub(crate) forgot: bool,
    /// The last entry of its log.
    pub(crate) last: Option<LogId>,
    /// What it owed in its last life.
    pub(crate) owed: Option<LogId>,
    /// How many voters its log names.
    pub(crate) voters: usize,
}

/// What follows from the responses of all others that gave one.
pub(crate) fn judge(own: &Own, reports: &[VoterReport]) -> VoterStatus {
    let forgot = own.forgot || reports.iter().any(|a| a.confirmed > own.last);
    if !forgot {
        return VoterStatus::Whole;
    }
    let best = reports.iter().max_by_key(|a| a.last);
    let voters =
        best.filter(|a| a.last >= own.last && a.voters > 0).map_or(own.voters, |a| a.voters);
    if voters == 0 {
        return VoterStatus::Away { forgot };
    }
    let majority = voters / 2 + 1;
    let remember = || reports.iter().filter(|a| a.remembers);
    let owed = if remember().count() >= majority {
        let epoch = remember().map(|a| a.epoch).max();
        let leader = remember().find(|a| a.led.is_some() && Some(a.epoch) == epoch);
        let Some(leader) = leader else { return VoterStatus::Away { forgot } };
        leader.led.max(leader.confirmed)
    } else if voters.saturating_sub(1 + reports.len() - remember().count()) < majority {
        own.last.max(own.owed).max(best.and_then(|a| a.last))
    } else {
        return VoterStatus::Away { forgot };
    };
    // In epoch 0 there are no votes yet, and every log begins with the same entry.
    match owed {
        Some(owed) if types::term(&owed) > 0 || own.last < Some(owed) => VoterStatus::Owes(owed),
        _ => VoterStatus::Whole,
    }
}

/// Whether every other voter remembers. Each candidate that this member voted for is then among them,
/// and none is in a later epoch than their leader: an old vote that is still on its way elects nobody
/// whom this member, which owes an entry of that leader, would not elect again.
pub(crate) fn all_remember(reports: &[VoterReport]) -> bool {
    let voters = reports.iter().map(|a| a.voters).max().unwrap_or(0);
    reports.iter().filter(|a| a.remembers).count() + 1 >= voters.max(2)
}

/// The status, shared by all that act on it.
#[derive(Debug)]
pub(crate) struct SharedStatus(Mutex<VoterStatus>);

impl SharedStatus {
    pub(crate) fn new(first: VoterStatus) -> Self {
        Self(Mutex::new(first))
    }

    pub(crate) fn now(&self) -> VoterStatus {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, next: VoterStatus) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = next;
    }

    /// Whether a candidate whose log ends with `last` may have this member's vote.
    pub(crate) fn votes_for(&self, last: Option<LogId>) -> bool {
        match self.now() {
            VoterStatus::Away { .. } => false,
            VoterStatus::Owes(owed) => last >= Some(owed),
            VoterStatus::Whole => true,
        }
    }

    /// Whether the log is taken from the leader of `epoch`.
    pub(crate) fn follows(&self, epoch: LeaderEpoch) -> bool {
        match self.now() {
            VoterStatus::Away { .. } => false,
            VoterStatus::Owes(owed) => epoch >= types::term(&owed),
            VoterStatus::Whole => true,
        }
    }

    /// Whether this member may be a candidate.
    pub(crate) fn stands(&self) -> bool {
        self.now() == VoterStatus::Whole
    }

    /// The log has all up to `last`, and this member knows of `epoch`. Whether nothing is owed any
    /// longer.
    pub(crate) fn holds(&self, last: Option<LogId>, epoch: LeaderEpoch) -> bool {
        if let VoterStatus::Owes(owed) = self.now()
            && last >= Some(owed)
            && epoch >= types::term(&owed)
        {
            tracing::info!("The metadata log has caught up: this controller votes");
            self.set(VoterStatus::Whole);
        }
        self.stands()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: i32, index: u64) -> Option<LogId> {
        Some(types::log_id(term, index))
    }

    fn own(forgot: bool, last: Option<LogId>) -> Own {
        Own { forgot, last, owed: None, voters: 3 }
    }

    fn voter_report(id: i32, remembers: bool, last: Option<LogId>) -> VoterReport {
        let epoch = last.map_or(0, |l| types::term(&l));
        let id = NodeId(id);
        VoterReport { id, remembers, epoch, led: None, last, confirmed: None, voters: 3 }
    }

    #[test]
    fn who_remembers_needs_nobody() {
        assert_eq!(judge(&own(false, at(5, 9)), &[]), VoterStatus::Whole);
        let leader =
            VoterReport { led: at(5, 9), confirmed: at(5, 9), ..voter_report(2, true, at(5, 12)) };
        assert_eq!(judge(&own(false, at(5, 9)), &[leader]), VoterStatus::Whole);
    }

    #[test]
    fn an_older_log_than_was_confirmed_waits_for_a_majority_and_its_leader() {
        let older = own(false, at(4, 3));
        let leader =
            VoterReport { led: at(5, 9), confirmed: at(5, 9), ..voter_report(2, true, at(5, 12)) };
        let away = VoterStatus::Away { forgot: true };
        assert_eq!(judge(&older, &[leader]), away, "the third may know a newer leader");
        let third = voter_report(3, true, at(5, 7));
        assert_eq!(judge(&older, &[leader, third]), VoterStatus::Owes(types::log_id(5, 9)));
        let newer = VoterReport { epoch: 6, ..third };
        assert_eq!(judge(&older, &[leader, newer]), away, "this leader was deposed");
        let elected = VoterReport { epoch: 6, led: None, ..leader };
        assert_eq!(judge(&older, &[elected, newer]), away, "it has committed nothing yet");
    }

    #[test]
    fn an_empty_log_is_a_new_cluster_only_if_too_few_remember() {
        let away = VoterStatus::Away { forgot: true };
        let first = |id| voter_report(id, false, at(0, 0));
        let empty = own(true, at(0, 0));
        assert_eq!(judge(&empty, &[]), away, "the others are not there yet");
        assert_eq!(judge(&empty, &[first(2)]), VoterStatus::Whole, "two of three are new");
        assert_eq!(judge(&empty, &[voter_report(2, true, at(5, 9))]), away);
        let survivor = [voter_report(2, true, at(5, 9)), first(3)];
        let owed = VoterStatus::Owes(types::log_id(5, 9));
        assert_eq!(judge(&empty, &survivor), owed, "the only log that is left wins");
        let again = Own { owed: at(5, 9), ..own(true, at(5, 2)) };
        assert_eq!(judge(&again, &[first(3)]), owed);
        // By its own disk it cannot know how many voters there are.
        let joins = Own { voters: 0, ..own(true, None) };
        let only = VoterReport { led: at(2, 4), voters: 1, ..voter_report(1, true, at(2, 4)) };
        assert_eq!(judge(&joins, &[only]), VoterStatus::Owes(types::log_id(2, 4)));
        assert_eq!(judge(&joins, &[]), away);
    }

    #[test]
    fn only_who_was_heard_can_have_no_vote_of_before() {
        let (two, three) = (voter_report(2, true, at(5, 9)), voter_report(3, true, at(5, 9)));
        assert!(all_remember(&[two, three]));
        assert!(!all_remember(&[two]) && !all_remember(&[]));
        assert!(!all_remember(&[two, VoterReport { remembers: false, ..three }]));
        assert!(!all_remember(&[two, VoterReport { voters: 5, ..three }]), "a change adds two");
    }

    #[test]
    fn who_owes_votes_for_who_has_it_and_follows_no_older_leader() {
        let voter_status = SharedStatus::new(VoterStatus::Owes(types::log_id(5, 12)));
        assert!(voter_status.votes_for(at(5, 12)) && !voter_status.votes_for(at(5, 11)));
        assert!(voter_status.follows(5) && !voter_status.follows(4) && !voter_status.stands());
        assert!(!voter_status.holds(at(5, 11), 5) && !voter_status.holds(at(5, 12), 4));
        assert!(
            voter_status.holds(at(6, 4), 6)
                && voter_status.stands()
                && voter_status.votes_for(None)
        );
    }
}
