//! The quorum as one member sees it (DescribeQuorum).

use openraft::{ServerState, async_runtime::watch::WatchReceiver as _, metrics::RaftMetrics};

use super::{
    member::Quorum,
    settings::{QuorumDescription, ReplicaDescription, Voter},
    types::TypeConfig,
};

impl Quorum {
    /// The quorum as this member sees it. What followers have is known to the leader only.
    #[must_use]
    pub fn describe(&self) -> QuorumDescription {
        let metrics = self.raft.0.metrics().borrow_watched().clone();
        let leadership = *self.leadership.borrow();
        let now_ms = self.clock.now().wall_ms;
        let is_leader = metrics.state == ServerState::Leader;
        let members = self.changes.voters();
        let voter = |v: &Voter| self.describe_voter(v, &metrics, is_leader, now_ms);
        let voters: Vec<_> = members.iter().map(voter).collect();
        let is_voter = |id| members.iter().any(|v| v.id == id);
        let observers = if is_leader { self.followers.list(now_ms) } else { Vec::new() };
        QuorumDescription {
            leader: leadership.leader,
            epoch: leadership.epoch,
            high_watermark: self.local_high_watermark(),
            voters,
            observers: observers.into_iter().filter(|o| !is_voter(o.id)).collect(),
            endpoints: members,
            dynamic: self.changes.is_dynamic(),
            listener_name: self.settings.listener_name.clone(),
        }
    }

    /// After a restart nothing shows which entries of the log had been committed, and so acted on,
    /// before: all of them count as committed until they are applied, or until an entry of a later
    /// epoch is, behind which none can be missing.
    pub(super) fn local_high_watermark(&self) -> i64 {
        let applied = *self.publisher.position().borrow();
        let known = match applied.epoch > self.began.epoch {
            true => applied.offset,
            false => applied.offset.max(self.began.offset),
        };
        known.saturating_add(1)
    }

    fn describe_voter(
        &self,
        voter: &Voter,
        metrics: &RaftMetrics<TypeConfig>,
        is_leader: bool,
        now_ms: i64,
    ) -> ReplicaDescription {
        let id = voter.id;
        let unknown = ReplicaDescription {
            id,
            directory_id: self.peer_check.directory_of_voter(voter),
            log_end_offset: -1,
            last_fetch_ms: -1,
            last_caught_up_ms: -1,
        };
        if id == self.settings.node_id {
            let end = metrics.last_log_index.map_or(0, |i| i + 1);
            return ReplicaDescription {
                directory_id: self.settings.directory_id,
                log_end_offset: i64::try_from(end).unwrap_or(i64::MAX),
                last_fetch_ms: if is_leader { now_ms } else { -1 },
                last_caught_up_ms: if is_leader { now_ms } else { -1 },
                ..unknown
            };
        }
        if !is_leader {
            return unknown;
        }
        self.followers.describe(id).unwrap_or(unknown)
    }
}
