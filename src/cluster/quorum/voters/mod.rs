//! Changes of the voters (KIP-853): one at a time, a new voter catches up first, and a voter is
//! its node id and its directory. A controller that is no voter keeps the log as a learner.
//! Uses `base`.
//!
//! # Quorum voters
//! A voter is a node id and a directory id (KIP-853). Any other controller replicates the log as a
//! learner, registers with the leader (`quorum/voters/enrol`) and becomes a voter by AddRaftVoter
//! or `controller.quorum.auto.join.enable`. Voters change one at a time (`quorum/voters`).

pub(super) mod enrol;
pub(super) mod recall;
pub(super) mod status;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use openraft::{
    ChangeMembers,
    async_runtime::watch::WatchReceiver as _,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::{
    sync::{Mutex, MutexGuard, watch},
    time::{Instant, timeout_at},
};

use super::{
    machine::Raft,
    rpc::{peer_check::PeerCheck, peers::Peers},
    settings::{ControllerEndpoint, Leadership, Voter, VoterChangeError, VoterKey},
    types::{self, Peer, Voters},
};
use crate::base::{NodeId, Uuid};

/// Entries that a new voter may lack: it gets them while it is being added.
const CAUGHT_UP_LAG: u64 = 8;
/// A learner is looked at so often while it catches up.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Many heartbeat intervals. Other changes wait meanwhile.
const CONFIRMATION_MAX: Duration = Duration::from_secs(3);

type Change = ChangeMembers<NodeId, Peer>;

/// See the file's head.
#[derive(Clone)]
pub(crate) struct VoterChanges {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// The voters are recorded, not configured.
    pub(crate) dynamic: bool,
    /// The listener by which controllers reach one another.
    pub(crate) listener_name: String,
    /// Held while a change is under way.
    pub(crate) one: Arc<Mutex<()>>,
}

impl std::fmt::Debug for VoterChanges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VoterChanges").field("dynamic", &self.dynamic).finish_non_exhaustive()
    }
}

impl VoterChanges {
    /// Whether the voters are recorded in the log (kraft.version 1), not configured.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.dynamic || is_recorded(&self.members())
    }

    /// Waits until the voters are recorded.
    pub(crate) async fn until_dynamic(&self) {
        let mut metrics = self.raft.server_metrics();
        // An error says that Raft has ended: there will be no others.
        while !self.is_dynamic() {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The configured voters as the log is to name them from kraft.version 1 on: each with its
    /// directory (`KafkaRaftClient.upgradeKRaftVersion`).
    ///
    /// # Errors
    /// `Invalid`, with the voter whose directory is not known: it has to call first.
    fn to_record(
        &self,
        peer_check: &PeerCheck,
    ) -> Result<BTreeMap<NodeId, Peer>, VoterChangeError> {
        let own = self.raft.server_metrics().borrow_watched().id;
        let voters = self.voters().into_iter().map(|v| {
            let directory_id = match (v.directory_id, v.id == own) {
                (Uuid::ZERO, true) => peer_check.own_directory(),
                (Uuid::ZERO, false) => peer_check.directory_of(v.id),
                (known, _) => known,
            };
            if directory_id == Uuid::ZERO {
                return Err(VoterChangeError::Invalid(format!(
                    "The directory id of controller {} is unknown: all controllers must be \
                     running.",
                    v.id
                )));
            }
            Ok((v.id, Peer { host: v.host, port: v.port, directory_id }))
        });
        voters.collect()
    }

    /// Whether the configured voters could be recorded now.
    ///
    /// # Errors
    /// As [`VoterChanges::record`].
    pub(crate) fn may_record(&self, peer_check: &PeerCheck) -> Result<(), VoterChangeError> {
        self.to_record(peer_check).map(|_| ())
    }

    /// Records the configured voters in the log, so that they may change.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub(crate) async fn record(
        &self,
        peer_check: &PeerCheck,
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        let deadline = Instant::now() + timeout;
        let (_one, members) = self.begin_any(deadline).await?;
        if is_recorded(&members) {
            return Ok(());
        }
        let peers = self.to_record(peer_check)?;
        self.commit(Change::SetNodes(peers), deadline).await
    }

    /// The members as of the last entry of this node's log.
    pub(crate) fn members(&self) -> Voters {
        self.raft.server_metrics().borrow_watched().membership_config.membership().clone()
    }

    /// The voters, by id.
    pub(crate) fn voters(&self) -> Vec<Voter> {
        let members = self.members();
        let mut ids: Vec<_> = members.voter_ids().collect();
        ids.sort_unstable();
        ids.dedup();
        let voter = |id: &NodeId| members.get_node(id).map(|node| self.peers.voter(*id, node));
        ids.iter().filter_map(voter).collect()
    }

    /// Makes `key` a voter, once it has caught up.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub(crate) async fn add(
        &self,
        key: VoterKey,
        endpoints: &[ControllerEndpoint],
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        let deadline = Instant::now() + timeout;
        let peer = self.peer(key, endpoints)?;
        let (_one, members) = self.begin(deadline).await?;
        if members.voter_ids().any(|id| id == key.id) {
            return Err(VoterChangeError::Duplicate(key));
        }
        let known = members.get_node(&key.id).cloned();
        let added = async {
            self.make_learner(key.id, peer, known.as_ref(), deadline).await?;
            self.catch_up(key, deadline).await?;
            self.commit(Change::AddVoterIds([key.id].into()), deadline).await
        };
        let added = added.await;
        if added.is_err() && known.is_none() {
            // It may have been a wrong address. A controller that lives comes back by itself.
            let grace = Instant::now() + Duration::from_secs(1);
            if let Err(e) = self.commit(Change::RemoveNodes([key.id].into()), grace).await {
                tracing::warn!(
                    voter = %key,
                    "Failed to remove an observer that was not added as a voter: {e}"
                );
            }
        }
        added
    }

    /// Makes `key` no voter.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub(crate) async fn remove(
        &self,
        key: VoterKey,
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        let deadline = Instant::now() + timeout;
        let (_one, members) = self.begin(deadline).await?;
        self.find(&members, key)?;
        if members.voter_ids().count() == 1 {
            // Kafka's word for it (`RemoveVoterHandler`): no set of voters is without this one.
            return Err(VoterChangeError::OnlyVoter(key));
        }

        let staying = members.voter_ids().filter(|id| *id != key.id).collect();
        self.confirm_majority(key, staying, deadline.min(Instant::now() + CONFIRMATION_MAX))
            .await?;
        self.commit(Change::RemoveVoters([key.id].into()), deadline).await
    }

    /// Waits until a majority of `staying` has responded to a request that was sent after this
    /// call. The removal takes effect when it is appended, so without that majority it could be
    /// neither committed nor undone, and a voter that has just died still looks as if it were up.
    async fn confirm_majority(
        &self,
        leaving: VoterKey,
        staying: Vec<NodeId>,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        let requested_at = <openraft::TokioInstant as openraft::Instant>::now();
        let metrics = self.raft.metrics();

        loop {
            let silent: Vec<_> = {
                let now = metrics.borrow_watched();
                let Some(heartbeats) = &now.heartbeat else {
                    return Err(VoterChangeError::NotLeader { hint: now.current_leader });
                };
                let has_acked = |id: &NodeId| {
                    let sent = heartbeats.get(id).copied().flatten();
                    *id == now.id || sent.is_some_and(|sent| *sent > requested_at)
                };
                staying.iter().filter(|id| !has_acked(id)).map(ToString::to_string).collect()
            };
            if silent.len() * 2 < staying.len() {
                return Ok(());
            }

            if Instant::now() >= deadline {
                return Err(VoterChangeError::TimedOut(format!(
                    "without {leaving} the quorum would have no majority, as controllers {} do not \
                     respond: start them, or remove them first",
                    silent.join(", ")
                )));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Records where `key`, a voter, listens.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub(crate) async fn update(
        &self,
        key: VoterKey,
        endpoints: &[ControllerEndpoint],
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        let deadline = Instant::now() + timeout;
        let peer = self.peer(key, endpoints)?;
        let (_one, members) = self.begin(deadline).await?;
        if *self.find(&members, key)? == peer {
            return Ok(());
        }
        self.peers.learn(key.id, &peer);
        self.commit(Change::SetNodes([(key.id, peer)].into()), deadline).await
    }

    /// A controller says that it is there: a voter that moved is recorded again, any other is sent
    /// the log from now on and, if it requests it, made a voter.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub(crate) async fn enrol(
        &self,
        node: &Voter,
        as_voter: bool,
        timeout: Duration,
    ) -> Result<(), VoterChangeError> {
        let endpoint = ControllerEndpoint {
            name: self.listener_name.clone(),
            host: node.host.clone(),
            port: node.port,
        };
        let key = node.key();
        if as_voter && let Some(old) = self.replaced_by(key) {
            self.remove(old, timeout).await?;
        }
        let endpoints = [endpoint];
        if self.members().voter_ids().any(|id| id == key.id) {
            return self.update(key, &endpoints, timeout).await;
        }

        // A learner keeps receiving the log if it does not catch up within this attempt.
        let deadline = Instant::now() + timeout;
        let peer = self.peer(key, &endpoints)?;
        let (one, members) = self.begin(deadline).await?;
        let known = members.get_node(&key.id).cloned();
        self.make_learner(key.id, peer, known.as_ref(), deadline).await?;
        drop(one);

        if as_voter {
            self.add(key, &endpoints, deadline.saturating_duration_since(Instant::now())).await?;
        }
        Ok(())
    }

    /// The voter with the id of `new` and another directory, unless it still responds: two running
    /// nodes with one id would remove each other repeatedly.
    fn replaced_by(&self, new: VoterKey) -> Option<VoterKey> {
        let old = self.voters().iter().map(Voter::key).find(|old| old.id == new.id)?;
        (old != new && !self.peers.silent(&[old.id]).is_empty()).then_some(old)
    }

    /// Ends what a leader before this one left half done: leaves a joint set of voters.
    pub(crate) async fn settle(&self) {
        let deadline = Instant::now() + Duration::from_secs(5);
        match self.begin(deadline).await {
            Ok((_one, members)) if members.get_joint_config().len() > 1 => {
                let nothing = Change::AddVoterIds([].into());
                if let Err(e) = self.commit(nothing, deadline).await {
                    tracing::warn!("A change of the voters is incomplete: {e}");
                }
            }
            _ => {}
        }
    }

    /// Sends the log no longer to a learner.
    pub(crate) async fn forget(&self, id: NodeId) {
        let deadline = Instant::now() + Duration::from_secs(5);
        if let Ok((_one, members)) = self.begin(deadline).await
            && !members.voter_ids().any(|v| v == id)
            && let Err(e) = self.commit(Change::RemoveNodes([id].into()), deadline).await
        {
            tracing::warn!(controller = id.0, "Failed to stop replicating to a removed voter: {e}");
        }
    }

    fn find<'a>(&self, members: &'a Voters, key: VoterKey) -> Result<&'a Peer, VoterChangeError> {
        let is_voter = members.voter_ids().any(|id| id == key.id);
        let node = members.get_node(&key.id).filter(|n| n.directory_id == key.directory_id);
        node.filter(|_| is_voter).ok_or(VoterChangeError::NotFound(key))
    }

    fn peer(
        &self,
        key: VoterKey,
        endpoints: &[ControllerEndpoint],
    ) -> Result<Peer, VoterChangeError> {
        if key.id.0 < 0 || key.directory_id == Uuid::ZERO {
            return Err(VoterChangeError::Invalid(format!("{key} is not a valid voter")));
        }
        let own = endpoints.iter().find(|e| e.name == self.listener_name);
        let Some(e) = own.filter(|e| !e.host.is_empty() && e.port != 0) else {
            return Err(VoterChangeError::Invalid(format!(
                "{key} has no endpoint for listener {}",
                self.listener_name
            )));
        };
        Ok(Peer { host: e.host.clone(), port: e.port, directory_id: key.directory_id })
    }

    /// The right to make the next change, and the members as they are.
    async fn begin(
        &self,
        deadline: Instant,
    ) -> Result<(MutexGuard<'_, ()>, Voters), VoterChangeError> {
        let leadership = *self.leadership.borrow();
        if !leadership.is_self {
            return Err(VoterChangeError::NotLeader { hint: leadership.leader });
        }
        if !self.is_dynamic() {
            return Err(VoterChangeError::Static);
        }
        self.begin_any(deadline).await
    }

    /// As [`VoterChanges::begin`], also where voters are configured.
    async fn begin_any(
        &self,
        deadline: Instant,
    ) -> Result<(MutexGuard<'_, ()>, Voters), VoterChangeError> {
        let leadership = *self.leadership.borrow();
        if !leadership.is_self {
            return Err(VoterChangeError::NotLeader { hint: leadership.leader });
        }
        let begun = timeout_at(deadline, async {
            let one = self.one.lock().await;
            // A leader that was just elected learns only now that its predecessor's was committed.
            let mut metrics = self.raft.server_metrics();
            let settled =
                metrics.wait_until(|m| m.membership_config == m.committed_membership_config);
            settled.await.map(|m| (one, m.membership_config.membership().clone()))
        });
        match begun.await {
            Ok(Ok(begun)) => Ok(begun),
            Ok(Err(e)) => Err(VoterChangeError::Fatal(e.to_string())),
            Err(_) => {
                let under_way = "a previous voter change is still in progress";
                Err(VoterChangeError::TimedOut(under_way.to_owned()))
            }
        }
    }

    /// Lets the log be sent to `id`.
    async fn make_learner(
        &self,
        id: NodeId,
        peer: Peer,
        known: Option<&Peer>,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        if known == Some(&peer) {
            return Ok(());
        }
        if known.is_some_and(|k| k.directory_id != peer.directory_id) {
            // What is known of the other disk's log must be forgotten.
            self.commit(Change::RemoveNodes([id].into()), deadline).await?;
        }
        self.peers.learn(id, &peer);
        self.commit(Change::SetNodes([(id, peer)].into()), deadline).await
    }

    async fn catch_up(&self, key: VoterKey, deadline: Instant) -> Result<(), VoterChangeError> {
        let metrics = self.raft.metrics();
        loop {
            {
                let now = metrics.borrow_watched();
                let Some(replication) = &now.replication else {
                    return Err(VoterChangeError::NotLeader { hint: now.current_leader });
                };
                let has = replication.get(&key.id).and_then(|id| id.as_ref()).map(|id| id.index);
                let end = now.last_log_index.unwrap_or(0);
                if has.is_some_and(|has| has.saturating_add(CAUGHT_UP_LAG) >= end) {
                    return Ok(());
                }
            }
            if Instant::now() >= deadline {
                let why = format!("{key} is lagging behind or does not respond");
                return Err(VoterChangeError::TimedOut(why));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    async fn commit(&self, change: Change, deadline: Instant) -> Result<(), VoterChangeError> {
        let late = || VoterChangeError::TimedOut("the change was not committed in time".to_owned());
        let changed = timeout_at(deadline, self.raft.change_membership(change, true));
        match changed.await.map_err(|_| late())? {
            Ok(written) => {
                // The next change starts from the metrics, which can lag behind this response. It
                // would take a new learner for unknown, and remove it if it is slow to catch up.
                let (mut metrics, id) = (self.raft.server_metrics(), Some(written.log_id));
                let shown = metrics.wait_until(|m| *m.membership_config.log_id() >= id);
                shown.await.map_err(|e| VoterChangeError::Fatal(e.to_string()))?;

                tracing::info!(members = %self.members(), "The members of the quorum changed");
                Ok(())
            }
            Err(RaftError::APIError(e)) => Err(refused(e)),
            Err(RaftError::Fatal(e)) => Err(VoterChangeError::Fatal(e.to_string())),
        }
    }
}

/// Whether the log names the voters with their directories.
pub(crate) fn is_recorded(members: &Voters) -> bool {
    let mut ids = members.voter_ids().peekable();
    let known = |id| members.get_node(&id).is_some_and(|n| n.directory_id != Uuid::ZERO);
    ids.peek().is_some() && ids.all(known)
}

fn refused(e: ClientWriteError<types::TypeConfig>) -> VoterChangeError {
    match e {
        ClientWriteError::ForwardToLeader(to) => VoterChangeError::NotLeader { hint: to.leader_id },
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::EmptyMembership(e)) => {
            VoterChangeError::Invalid(e.to_string())
        }
        other => VoterChangeError::TimedOut(other.to_string()),
    }
}
