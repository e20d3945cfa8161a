//! A leader that stops hands leadership over first, if there is anybody who can take it: the voter
//! that has most of the log and whose process is not gone, while a majority of them is there to
//! elect it. Uses `base`.

use std::time::Duration;

use openraft::{ServerState, async_runtime::watch::WatchReceiver as _};
use tokio::time::Instant;

use super::has_responded;
use crate::{
    base::NodeId,
    quorum::{machine::Raft, rpc::network::Caller, settings::Voter, types, voters::VoterChanges},
};

/// It waits so long for another to take over.
const TIMEOUT: Duration = Duration::from_secs(1);
/// While it waits, it looks so often whether the other is still there.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// A voter that was silent for so long, which is several heartbeats, is skipped.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Which voter is to take over.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Successor {
    /// The one that has most of the log.
    MostComplete,
    /// The one with the next id, cyclically, so that a series of transfers reaches every voter.
    RoundRobin,
}

/// See the file's head.
pub(crate) struct Handover<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) node_id: NodeId,
    pub(crate) successor: Successor,
    pub(crate) caller: &'a Caller,
    pub(crate) changes: &'a VoterChanges,
}

impl Handover<'_> {
    /// Returns once this member does not lead, or knows that nobody takes over. Whether there is still
    /// a quorum without it.
    pub(crate) async fn run(self) -> bool {
        let give_up = Instant::now() + TIMEOUT;
        while let Some(successors) = self.successors() {
            let voters = self.changes.voters();
            if self.caller.majority_gone(&voters).await {
                tracing::info!("Skipping the leadership transfer: the quorum has no majority");
                return false;
            }
            let Some(to) = self.first_alive(&successors).await else { return false };
            if self.raft.trigger().transfer_leader(to.id).await.is_err() {
                return false;
            }
            while !self.taken_over().await {
                if Instant::now() >= give_up {
                    tracing::warn!(successor = to.id.0, "The leadership transfer hit its timeout");
                    return false;
                }
                if self.caller.refuses(to.authority()).await {
                    break;
                }
            }
        }
        true
    }

    /// The other voters, best choice first; `None` if this member does not lead, or there are none.
    fn successors(&self) -> Option<Vec<Voter>> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let replication = now.replication.as_ref().filter(|_| now.state == ServerState::Leader)?;
        let mut others = self.changes.voters();
        others.retain(|v| v.id != self.node_id);

        let replicated = |id: NodeId| replication.get(&id).copied().flatten();
        // Not the whole log: a distant voter would never be chosen.
        let keeps_up = |id: NodeId| {
            types::position(replicated(id).as_ref()).epoch >= now.vote.leader_id.term
                && has_responded(&now, id, SILENCE_MAX)
        };
        match self.successor {
            Successor::MostComplete => others.sort_by_key(|v| std::cmp::Reverse(replicated(v.id))),
            // Cached, as the key depends on the time.
            Successor::RoundRobin => {
                others.sort_by_cached_key(|v| rank_round_robin(self.node_id, v.id, keeps_up(v.id)));
            }
        }
        (!others.is_empty()).then_some(others)
    }

    async fn first_alive<'a>(&self, successors: &'a [Voter]) -> Option<&'a Voter> {
        for voter in successors {
            if !self.caller.refuses(voter.authority()).await {
                return Some(voter);
            }
        }
        None
    }

    /// Waits for a moment.
    async fn taken_over(&self) -> bool {
        let wait = self.raft.wait(Some(LOOK_EVERY));
        let over = wait.metrics(|m| m.state != ServerState::Leader, "handed over");
        over.await.is_ok()
    }
}

/// Sorts the voters after `leader` before the others, and those that do not keep up last.
fn rank_round_robin(leader: NodeId, voter: NodeId, keeps_up: bool) -> (bool, bool, NodeId) {
    (!keeps_up, voter < leader, voter)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first six leaders among five voters, if each yields.
    fn leaders(first: i32, silent: &[i32]) -> Vec<i32> {
        let next = |leader: &i32| {
            let others = (1..=5).filter(|id| id != leader);
            others.min_by_key(|id| {
                rank_round_robin(NodeId(*leader), NodeId(*id), !silent.contains(id))
            })
        };
        std::iter::successors(Some(first), next).take(6).collect()
    }

    #[test]
    fn every_voter_that_keeps_up_has_its_turn() {
        assert_eq!(leaders(1, &[]), [1, 2, 3, 4, 5, 1]);
        assert_eq!(leaders(3, &[4]), [3, 5, 1, 2, 3, 5]);
    }
}
