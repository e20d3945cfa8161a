//! What the cluster does to itself: balancer moves, decommissions, and topics that are kept for
//! undelete. It is in the metadata so that it survives a controller failover.

use std::sync::Arc;

use imbl::{OrdMap, Vector};

use super::{
    configs::Properties,
    delta::ReplayError,
    kept_markers::{FormerName, KeptMarker, KeptMarkers},
    record::{Partition, Record},
    topics::{PartitionRegistration, Topics},
};
use crate::base::{LeaderEpoch, NodeId, PartitionId, Uuid};

/// Why the balancer moves a replica, in the order of priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// Its broker is being decommissioned, or is dead.
    Evacuate,
    /// The partition should span more racks.
    Racks,
    /// Its disk is nearly full.
    FullDisk,
    /// Brokers should have equal replica counts.
    Replicas,
    /// Brokers should store equal bytes.
    Bytes,
    /// Brokers should lead equally many partitions.
    Leaders,
    /// Brokers should receive equal produce traffic.
    Traffic,
    /// The log directories of a broker should be equally full.
    Directories,
}

impl Goal {
    /// All goals. Records store the position in this list.
    pub const ALL: [Self; 8] = [
        Self::Evacuate,
        Self::Racks,
        Self::FullDisk,
        Self::Replicas,
        Self::Bytes,
        Self::Leaders,
        Self::Traffic,
        Self::Directories,
    ];

    /// The word that tools show.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Evacuate => "evacuate",
            Self::Racks => "racks",
            Self::FullDisk => "full-disk",
            Self::Replicas => "replicas",
            Self::Bytes => "bytes",
            Self::Leaders => "leaders",
            Self::Traffic => "traffic",
            Self::Directories => "directories",
        }
    }
}

/// A move that the balancer has started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaMove {
    /// Why.
    pub goal: Goal,
    /// Bytes a second that all moves may copy into one broker.
    pub throttle: u64,
    /// Bytes a second that producers write to the partition. The throttle grows by as much, or
    /// the new replica might never catch up.
    pub inflow: u64,
    /// The broker and the target, if the replica moves between log directories. Otherwise the
    /// partition's reassignment says what moves.
    pub directory: Option<(NodeId, Uuid)>,
}

/// The removal of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decommission {
    /// As in [`ReplicaMove`].
    pub throttle: u64,
    /// The node is gone. The record stays so that its process cannot register again.
    pub is_done: bool,
    /// Its log directories when it was unregistered. A broker with others may reuse the id.
    pub log_dirs: Vec<Uuid>,
}

/// A deleted topic that can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its id, which it keeps when it is restored.
    pub id: Uuid,
    /// Its last name.
    pub name: Arc<str>,
    /// Its configs.
    pub configs: Arc<Properties>,
    /// When it was deleted, in milliseconds since the Unix epoch.
    pub deleted_ms: i64,
    /// When it is purged.
    pub expires_ms: i64,
    /// It is kept only by default, so it gives way to a full disk and holds up no operation.
    pub is_default: bool,
}

/// A change of [`Management`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManagementRecord {
    /// An operator's run starts with this throttle, or ends.
    BalanceRun(Option<u64>),
    /// A move starts, changes or ends.
    Move((Uuid, PartitionId), Option<ReplicaMove>),
    /// A decommission starts, completes or is cancelled.
    Decommission(NodeId, Option<Decommission>),
    /// A topic is kept, with the partitions that it has now.
    DeletedTopic(Arc<DeletedTopic>),
    /// A partition of a kept topic that no longer exists, after its `DeletedTopic`.
    DeletedPartition(Partition),
    /// A kept topic was restored or purged.
    ForgetDeletedTopic(Uuid),
    /// A transaction ended while the topic was deleted.
    KeptMarker(KeptMarker),
    /// A topic is restored under another name.
    FormerName(FormerName),
}

impl ManagementRecord {
    /// The name of its kind, for logs and errors.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::BalanceRun(_) => "BalanceRun",
            Self::Move(..) => "ReplicaMove",
            Self::Decommission(..) => "Decommission",
            Self::DeletedTopic(_) => "DeletedTopic",
            Self::DeletedPartition(_) => "DeletedPartition",
            Self::ForgetDeletedTopic(_) => "ForgetDeletedTopic",
            Self::KeptMarker(_) => "KeptMarker",
            Self::FormerName(_) => "FormerTopicName",
        }
    }
}

impl From<ManagementRecord> for Record {
    fn from(record: ManagementRecord) -> Self {
        Self::Management(record)
    }
}

/// A deleted topic with its partitions as they last were.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retained {
    /// The topic.
    pub topic: Arc<DeletedTopic>,
    /// Its partitions, by number.
    pub partitions: Vector<Arc<PartitionRegistration>>,
}

impl Retained {
    /// The highest leader epoch of its partitions.
    #[must_use]
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.partitions.iter().map(|p| p.leader_epoch).max().unwrap_or(0)
    }
}

/// See the file's header.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Management {
    run: Option<u64>,
    moves: OrdMap<(Uuid, PartitionId), ReplicaMove>,
    decommissions: OrdMap<NodeId, Decommission>,
    deleted: OrdMap<Uuid, Retained>,
    kept_markers: KeptMarkers,
}

impl Management {
    /// The throttle of the operator's run, if one is active.
    #[must_use]
    pub const fn run(&self) -> Option<u64> {
        self.run
    }

    /// The moves that have started.
    #[must_use]
    pub const fn moves(&self) -> &OrdMap<(Uuid, PartitionId), ReplicaMove> {
        &self.moves
    }

    /// The decommission of `node`, complete or not.
    #[must_use]
    pub fn decommission(&self, node: NodeId) -> Option<&Decommission> {
        self.decommissions.get(&node)
    }

    /// All decommissions, complete or not.
    pub fn decommissions(&self) -> impl Iterator<Item = (NodeId, &Decommission)> {
        self.decommissions.iter().map(|(node, state)| (*node, state))
    }

    /// The nodes that are being decommissioned.
    pub fn leaving(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.decommissions().filter(|(_, state)| !state.is_done).map(|(node, _)| node)
    }

    /// The topics that can be restored, by id.
    #[must_use]
    pub const fn deleted(&self) -> &OrdMap<Uuid, Retained> {
        &self.deleted
    }

    /// What deleted and restored topics have missed.
    #[must_use]
    pub const fn kept_markers(&self) -> &KeptMarkers {
        &self.kept_markers
    }

    pub(super) fn replay(
        &mut self,
        record: &ManagementRecord,
        topics: &Topics,
    ) -> Result<(), ReplayError> {
        match record {
            ManagementRecord::BalanceRun(throttle) => self.run = *throttle,
            ManagementRecord::Move(key, Some(state)) => _ = self.moves.insert(*key, *state),
            ManagementRecord::Move(key, None) => _ = self.moves.remove(key),
            ManagementRecord::Decommission(node, Some(state)) => {
                self.decommissions.insert(*node, state.clone());
            }
            ManagementRecord::Decommission(node, None) => _ = self.decommissions.remove(node),
            ManagementRecord::DeletedTopic(topic) => {
                let live = topics.by_id(topic.id);
                let partitions = live.map(|live| live.partitions.clone()).unwrap_or_default();
                self.remove_deleted(topic.id);
                self.kept_markers
                    .deleted
                    .insert((Arc::clone(&topic.name), topic.id), topic.deleted_ms);
                self.deleted.insert(topic.id, Retained { topic: Arc::clone(topic), partitions });
            }
            ManagementRecord::DeletedPartition(p) => {
                let (id, partition) = (p.topic_id, p.partition);
                let kept = self.deleted.get_mut(&id).ok_or(ReplayError::UnknownTopic { id })?;
                let bad = |rule| ReplayError::BadPartition { id, partition, rule };
                if usize::try_from(partition) != Ok(kept.partitions.len()) {
                    return Err(bad("partitions must be created in order, without duplicates"));
                }
                p.state.check().map_err(bad)?;
                kept.partitions.push_back(Arc::new(p.state.clone()));
            }
            ManagementRecord::ForgetDeletedTopic(id) => {
                self.remove_deleted(*id);
                if topics.by_id(*id).is_none() {
                    self.kept_markers.forget(*id);
                }
            }
            ManagementRecord::KeptMarker(marker) => self.kept_markers.insert(*marker),
            ManagementRecord::FormerName(n) => {
                self.kept_markers.renamed.insert((Arc::clone(&n.name), n.topic_id), n.deleted_ms);
            }
        }
        Ok(())
    }

    fn remove_deleted(&mut self, id: Uuid) {
        if let Some(kept) = self.deleted.remove(&id) {
            self.kept_markers.deleted.remove(&(Arc::clone(&kept.topic.name), id));
        }
    }

    /// The topic is removed. Returns whether that changes anything here.
    pub(super) fn remove_topic(&mut self, topic: Uuid) -> bool {
        let is_for_good = !self.deleted.contains_key(&topic);
        self.end_moves_of(topic) | (is_for_good && self.kept_markers.forget(topic))
    }

    /// Returns whether the topic had any.
    fn end_moves_of(&mut self, topic: Uuid) -> bool {
        let range = (topic, PartitionId::MIN)..=(topic, PartitionId::MAX);
        let keys: Vec<_> = self.moves.range(range).map(|(key, _)| *key).collect();
        keys.iter().for_each(|key| _ = self.moves.remove(key));
        !keys.is_empty()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let run = self.run.map(|throttle| ManagementRecord::BalanceRun(Some(throttle)));
        let moves = self.moves.iter().map(|(key, m)| ManagementRecord::Move(*key, Some(*m)));
        let nodes = self.decommissions();
        let nodes = nodes.map(|(id, d)| ManagementRecord::Decommission(id, Some(d.clone())));
        let deleted = self.deleted.values().flat_map(|kept| {
            let partitions = (0..).zip(&kept.partitions).map(|(partition, state)| {
                let (topic_id, state) = (kept.topic.id, state.as_ref().clone());
                ManagementRecord::DeletedPartition(Partition { topic_id, partition, state })
            });
            [ManagementRecord::DeletedTopic(Arc::clone(&kept.topic))].into_iter().chain(partitions)
        });
        let markers = self.kept_markers.markers().map(ManagementRecord::KeptMarker);
        let names = self.kept_markers.former_names().map(ManagementRecord::FormerName);
        run.into_iter()
            .chain(moves)
            .chain(nodes)
            .chain(deleted)
            .chain(markers)
            .chain(names)
            .map(Record::Management)
    }
}
