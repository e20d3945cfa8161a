//! Who may speak to this controller: nodes of this cluster and history only, and of two nodes with
//! one id only the one whose directory is known. Uses `base`.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;
use tonic::{Status, metadata::MetadataMap};

use super::network::{
    CLUSTER_ID, DIRECTORY_ID, HISTORY, INCONSISTENT_CLUSTER_ID, INCONSISTENT_DIRECTORY_ID,
    INCONSISTENT_HISTORY, NODE_ID, OTHER_NODE, RELEASE, TO_DIRECTORY_ID, TO_NODE_ID,
};
use crate::{
    base::{NodeId, Uuid},
    metadata::{
        History, Image,
        features::{RECORDS_VERSION, RELEASE_PREFIX},
    },
    quorum::{lineage::Lineage, settings::Voter, types::Voters},
};

/// A rejection is logged again after so long.
const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// Rejections that are remembered as logged.
const LOGGED_MAX: usize = 256;
/// A node that was silent for so long may come back with another directory where voters are
/// configured and their directories are not recorded.
const FACE_FADES: Duration = Duration::from_secs(10);
/// Nodes whose directories are remembered: an id that a caller makes up takes no more memory.
const FACES_MAX: usize = 1024;

/// Who calls, as the call says.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Visitor {
    /// The caller's node id.
    pub(crate) node_id: NodeId,
    /// Id of its metadata log directory; zero if it gave none.
    pub(crate) directory_id: Uuid,
    /// `None` if it has no metadata yet.
    history: Option<History>,
}

/// Checks callers. Clones share what is remembered.
#[derive(Debug, Clone)]
pub(crate) struct PeerCheck {
    cluster_id: Arc<str>,
    node_id: NodeId,
    directory_id: Uuid,
    seen: Arc<Mutex<Seen>>,
    lineage: Lineage,
}

#[derive(Debug, Default)]
struct Seen {
    /// The directory that a controller's node id came with, and when it last did.
    faces: BTreeMap<NodeId, (Uuid, Instant)>,
    /// What was logged, and when.
    logged: BTreeMap<String, Instant>,
}

fn missed_recovery(controller: NodeId) -> String {
    format!(
        "Controller {controller} has missed a recovery: stop it, move __cluster_metadata-0 out of \
         its metadata directory, and start it again"
    )
}

impl PeerCheck {
    pub(crate) fn new(cluster_id: &str, node_id: NodeId, directory_id: Uuid) -> Self {
        let (seen, lineage) = Default::default();
        Self { cluster_id: cluster_id.into(), node_id, directory_id, seen, lineage }
    }

    pub(crate) fn with_lineage(self, lineage: &Lineage) -> Self {
        Self { lineage: lineage.clone(), ..self }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        // A panic aborts the process in production; in tests the value is as good as before.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets in callers of this cluster. A call without a cluster id is let in, as Kafka does.
    ///
    /// # Errors
    /// The status to respond with.
    pub(crate) fn check_cluster(&self, meta: &MetadataMap) -> Result<(), Status> {
        self.admit(meta).map(|_| ())
    }

    /// The caller, if it is of this cluster.
    ///
    /// # Errors
    /// The status to respond with.
    pub(crate) fn admit(&self, meta: &MetadataMap) -> Result<Visitor, Status> {
        let text = |name| meta.get(name).and_then(|v| v.to_str().ok());
        let node_id = text(NODE_ID).and_then(|s| s.parse().ok()).map_or(NodeId(-1), NodeId);
        if let Some(theirs) = text(CLUSTER_ID)
            && *theirs != *self.cluster_id
        {
            let ours = &self.cluster_id;
            return Err(self.refuse(format!(
                "{INCONSISTENT_CLUSTER_ID}: node {node_id} belongs to cluster {theirs}, but the \
                 node it called belongs to cluster {ours}"
            )));
        }
        let directory_id = text(DIRECTORY_ID).and_then(|s| s.parse().ok()).unwrap_or_default();
        let history = text(HISTORY).and_then(|s| s.parse().ok());
        let visitor = Visitor { node_id, directory_id, history };
        self.check_history(visitor).map(|()| visitor)
    }

    /// A broker may follow a recovered history: all its offsets and epochs are above the broker's.
    pub(crate) fn check_history(&self, visitor: Visitor) -> Result<(), Status> {
        let Some((ours, theirs)) = self.lineage.get().zip(visitor.history) else { return Ok(()) };
        if ours == theirs || theirs.generation < ours.generation {
            return Ok(());
        }
        let (caller, own) = (visitor.node_id, self.node_id);
        let cause = match theirs.generation > ours.generation {
            true => missed_recovery(own),
            false => {
                "Controllers have lost their metadata, or were formatted again. Stop all nodes \
                      and run `vltava recover`"
                    .to_owned()
            }
        };
        let why = format!(
            "{INCONSISTENT_HISTORY}: node {caller} has metadata history {theirs}, but controller \
             {own} has {ours}. {cause}"
        );
        self.lineage.note_conflict(&why);
        Err(self.refuse(why))
    }

    /// As [`PeerCheck::admit`], for a controller: one that missed a recovery has a log and votes
    /// that no longer count.
    pub(crate) fn admit_member(&self, meta: &MetadataMap) -> Result<Visitor, Status> {
        let visitor = self.admit(meta)?;
        match self.lineage.get().zip(visitor.history) {
            Some((ours, theirs)) if ours != theirs => Err(self.refuse(format!(
                "{INCONSISTENT_HISTORY}: the quorum has metadata history {ours}, not {theirs}. {}",
                missed_recovery(visitor.node_id)
            ))),
            _ => Ok(visitor),
        }
    }

    /// The caller, if it is of this cluster, called this very disk, and has the disk that is
    /// recorded of it or, where none is, the disk that it came with before. So a voter whose disk
    /// was replaced neither votes nor is voted for, and of two nodes with one id one is heard.
    ///
    /// # Errors
    /// The status to respond with.
    pub(crate) fn admit_controller(
        &self,
        meta: &MetadataMap,
        voters: &Voters,
    ) -> Result<Visitor, Status> {
        let visitor = self.admit_member(meta)?;
        let to = meta.get(TO_NODE_ID).and_then(|v| v.to_str().ok()?.parse().ok()).map(NodeId);
        if let Some(to) = to.filter(|to| *to != self.node_id) {
            return Err(self.refuse(format!(
                "{OTHER_NODE}: node {} called controller {to}, but that address belongs to \
                 controller {}",
                visitor.node_id, self.node_id
            )));
        }
        let to = meta.get(TO_DIRECTORY_ID).and_then(|v| v.to_str().ok()?.parse().ok());
        if to.is_some_and(|to: Uuid| to != self.directory_id) {
            return Err(self.refuse(format!(
                "{INCONSISTENT_DIRECTORY_ID}: node {} called a node with directory id {}, this \
                 one has {}",
                visitor.node_id,
                to.unwrap_or_default(),
                self.directory_id
            )));
        }
        let recorded = voters.get_node(&visitor.node_id).map(|p| p.directory_id);
        let known = match recorded.filter(|id| *id != Uuid::ZERO) {
            Some(recorded) => recorded,
            None => self.face(visitor, Instant::now()),
        };
        if known == visitor.directory_id || visitor.directory_id == Uuid::ZERO {
            return Ok(visitor);
        }
        Err(self.refuse(format!(
            "{INCONSISTENT_DIRECTORY_ID}: node {} has directory id {}, expected {known}: two nodes \
             have the same id, or its disk was replaced",
            visitor.node_id, visitor.directory_id
        )))
    }

    /// Denies votes to a controller that is older than 0.6.0, so that it does not become active.
    ///
    /// Its calls look like those of 0.6.0, so its registration decides. That may be stale after an
    /// upgrade with all nodes stopped, but then the candidate names its release.
    ///
    /// # Errors
    /// The status to respond with.
    pub(crate) fn check_candidate(
        &self,
        candidate: NodeId,
        meta: &MetadataMap,
        image: &Image,
    ) -> Result<(), Status> {
        let is_older = image.brokers().controller(candidate).is_some_and(|registration| {
            let features = &registration.features;
            // Releases before 0.5.0 register none. Apache Kafka has neither feature.
            let release = features.keys().find_map(|name| name.strip_prefix(RELEASE_PREFIX));
            features.contains_key(RECORDS_VERSION) && matches!(release, None | Some("0.5.0"))
        });
        if is_older && !meta.contains_key(RELEASE) {
            return Err(self.reject_older(&format!("Controller {candidate}")));
        }
        Ok(())
    }

    /// Logs that `node` is too old for this cluster, and returns the same text for its log.
    pub(crate) fn reject_older(&self, node: &str) -> Status {
        self.refuse(format!(
            "{node} is rejected: it runs a Vltava release older than 0.6.0, which cannot run \
             beside the release of controller {}. Upgrade a running cluster through 0.6.0, or \
             upgrade with all nodes stopped",
            self.node_id
        ))
    }

    /// The directory that the caller's id is known with by its calls.
    fn face(&self, visitor: Visitor, now: Instant) -> Uuid {
        let mut seen = self.seen();
        if seen.faces.len() >= FACES_MAX && !seen.faces.contains_key(&visitor.node_id) {
            seen.faces.retain(|_, face| now.duration_since(face.1) <= FACE_FADES);
            if seen.faces.len() >= FACES_MAX {
                return visitor.directory_id;
            }
        }
        let face = seen.faces.entry(visitor.node_id).or_insert((visitor.directory_id, now));
        if face.0 == visitor.directory_id || now.duration_since(face.1) > FACE_FADES {
            *face = (visitor.directory_id, now);
        }
        face.0
    }

    /// This node's own directory.
    pub(crate) fn own_directory(&self) -> Uuid {
        self.directory_id
    }

    /// The directory that a controller came with; zero if it is not known.
    pub(crate) fn directory_of(&self, id: NodeId) -> Uuid {
        self.seen().faces.get(&id).map_or(Uuid::ZERO, |face| face.0)
    }

    /// The directory that is recorded of a voter, or else the one that it came with.
    pub(crate) fn directory_of_voter(&self, voter: &Voter) -> Uuid {
        match voter.directory_id {
            Uuid::ZERO => self.directory_of(voter.id),
            recorded => recorded,
        }
    }

    fn refuse(&self, why: String) -> Status {
        let now = Instant::now();
        let mut seen = self.seen();
        seen.logged.retain(|_, at| now.duration_since(*at) < LOG_INTERVAL);
        if !seen.logged.contains_key(&why) && seen.logged.len() < LOGGED_MAX {
            tracing::error!("{why}");
            seen.logged.insert(why.clone(), now);
        }
        Status::failed_precondition(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::{rpc::network::Caller, types::Peer};

    fn meta(cluster: &str, id: i32, own: u8, to: u8) -> MetadataMap {
        let dial = Arc::new(crate::quorum::rpc::dial::TcpDial);
        let caller = Caller::new(cluster, NodeId(id), Uuid([own; 16]), dial).unwrap();
        caller.sign_to((), NodeId(1), Uuid([to; 16])).metadata().clone()
    }

    fn voters(directory: u8) -> Voters {
        let peer = Peer { directory_id: Uuid([directory; 16]), ..Peer::default() };
        let nodes = BTreeMap::from([(NodeId(2), peer)]);
        Voters::new(vec![nodes.keys().copied().collect()], nodes).unwrap()
    }

    #[test]
    fn another_cluster_or_disk_is_refused() {
        let door = PeerCheck::new("ours", NodeId(1), Uuid([1; 16]));
        let refused = |r: Result<Visitor, Status>| r.unwrap_err().message().to_owned();
        let why = refused(door.admit(&meta("theirs", 2, 2, 0)));
        assert!(why.contains("INCONSISTENT_CLUSTER_ID") && why.contains("theirs"), "{why}");
        assert!(why.contains("ours"), "{why}");
        assert!(door.admit(&MetadataMap::new()).is_ok(), "no cluster id");

        let recorded = voters(2);
        let mut elsewhere = meta("ours", 2, 2, 0);
        elsewhere.insert(TO_NODE_ID, 3_i32.into());
        let why = refused(door.admit_controller(&elsewhere, &recorded));
        assert!(why.starts_with(OTHER_NODE), "{why}");
        assert!(door.admit_controller(&meta("ours", 2, 2, 1), &recorded).is_ok());
        for (own, to) in [(2, 9), (3, 1), (3, 0)] {
            let why = refused(door.admit_controller(&meta("ours", 2, own, to), &recorded));
            assert!(why.starts_with("INCONSISTENT_DIRECTORY_ID"), "{why}");
        }
    }

    #[test]
    fn of_two_nodes_with_one_id_the_first_is_heard() {
        let door = PeerCheck::new("ours", NodeId(1), Uuid([1; 16]));
        let configured = voters(0);
        assert!(door.admit_controller(&meta("ours", 2, 2, 0), &configured).is_ok());
        assert!(door.admit_controller(&meta("ours", 2, 3, 0), &configured).is_err());
        let other = Visitor { history: None, node_id: NodeId(2), directory_id: Uuid([3; 16]) };
        assert_eq!(door.face(other, Instant::now() + FACE_FADES * 2), other.directory_id);
        assert_eq!(door.directory_of(NodeId(2)), other.directory_id);
        assert!(door.admit_controller(&meta("ours", 2, 2, 0), &configured).is_err());
    }
}
