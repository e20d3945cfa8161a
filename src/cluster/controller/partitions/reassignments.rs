//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455). A partition that moves
//! first gains the replicas of its target; those that it leaves go once its leader confirms that
//! the added ones are safe copies (`handover`). Both its end and a cancellation must leave the
//! committed records on `min.insync.replicas` replicas. A cancellation drops the added ones only
//! after a read-back (`metadata/reverts`). Otherwise the rules are those of
//! `ReplicationControlManager`, `PartitionReassignmentReplicas` and `PartitionReassignmentRevert`.

use std::collections::{BTreeMap, BTreeSet};

use super::{ChangeBuilder, Election, elections::Effect, handover};
use crate::{
    base::{ErrorCode, Mutant, NodeId, PartitionId, Uuid, mutant},
    controller::{
        command::{ApiError, Outcome, SubmitBody, partition_result},
        context::CommandContext,
        index::{PartitionKey, is_reassigning},
    },
    metadata::{
        PartitionRegistration, Record, Topic, management::ManagementRecord,
        record::PartitionChange, reverts::is_reverting,
    },
    pb::controller as pb,
};

/// A partition on its way to other replicas.
#[derive(Debug, PartialEq, Eq)]
struct Move {
    /// The target, followed by what is to be removed.
    replicas: Vec<NodeId>,
    adding: Vec<NodeId>,
    removing: Vec<NodeId>,
}

impl Move {
    /// From where `p` is, or came from if it moves already, to `target`.
    fn to(target: &[NodeId], p: &PartitionRegistration) -> Self {
        let before: BTreeSet<NodeId> = original(p).collect();
        let added: BTreeSet<NodeId> =
            target.iter().copied().filter(|n| !before.contains(n)).collect();
        let removed: BTreeSet<NodeId> =
            p.replicas.iter().copied().filter(|n| !target.contains(n)).collect();
        let replicas = target.iter().chain(&removed).copied().collect();
        Self {
            replicas,
            adding: added.into_iter().collect(),
            removing: removed.into_iter().collect(),
        }
    }
}

/// The replicas before the reassignment under way, if there is one.
fn original(p: &PartitionRegistration) -> impl Iterator<Item = NodeId> + '_ {
    p.replicas.iter().copied().filter(|n| !p.adding().contains(n))
}

/// The replication factor that the partition has, or is on its way to.
fn factor_of(p: &PartitionRegistration) -> usize {
    let all: BTreeSet<NodeId> = p.replicas.iter().chain(p.adding()).copied().collect();
    all.iter().filter(|n| !p.removing().contains(n)).count()
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|n| n.0).collect()
}

/// Whether a cancellation in `p` waits for a read-back.
fn reads_back(p: &PartitionRegistration) -> bool {
    !p.adding().is_empty() && !mutant(Mutant::RevertWithoutReadBack)
}

impl CommandContext<'_> {
    pub(in crate::controller) fn alter_partition_reassignments(
        &mut self,
        c: &pb::AlterPartitionReassignments,
    ) -> Outcome {
        let allow = c.allow_replication_factor_change;
        let one = |t: &pb::ReassignableTopic| pb::TopicPartitionResults {
            topic: t.topic.clone(),
            partitions: t
                .partitions
                .iter()
                .map(|p| partition_result(p.partition, &self.reassign(&t.topic, p, allow)))
                .collect(),
        };
        let topics = c.topics.iter().map(one).collect();
        let body = pb::AlterPartitionReassignmentsReply { topics };
        Outcome::submit(0, None, SubmitBody::AlterPartitionReassignments(body))
    }

    fn reassign(
        &mut self,
        name: &str,
        wanted: &pb::ReassignablePartition,
        allow_factor_change: bool,
    ) -> Result<(), ApiError> {
        let number = wanted.partition;
        let (topic, p) = self.find_partition(name, number)?;
        let change = match &wanted.replicas {
            None => self.cancel(topic, number, p),
            Some(target) => self.move_to(topic, number, p, &target.nodes, allow_factor_change),
        }?;
        let (key, factor) = ((topic.id, number), factor_of(p));
        if let Some(target) = &wanted.replicas {
            self.check_factor_policy(name, factor, target.nodes.len())?;
        }
        if wanted.replicas.is_none()
            && let Some(successor) = change.as_ref().and_then(|c| self.defer_to_leader(c))
        {
            return Err(handover::awaits(successor));
        }
        self.apply_manual(key, change);
        if let Some(target) = wanted.replicas.as_ref().filter(|to| to.nodes.len() != factor) {
            self.choose_factor(name, factor, target.nodes.len());
        }

        let after = self.image().topics().partition(key.0, key.1);
        match after.is_some_and(|p| is_reverting(p)) {
            true => Err(ApiError::new(
                handover::AWAITS_READ_BACK,
                "The reassignment is cancelled. Its new replicas stay until an original one is \
                 read back.",
            )),
            false => Ok(()),
        }
    }

    /// Cancels a reassignment at once. The operator has given up what only its new replicas hold.
    pub(in crate::controller) fn abort_reassignment(
        &mut self,
        name: &str,
        number: PartitionId,
    ) -> Result<(), ApiError> {
        let (topic, p) = self.find_partition(name, number)?;
        let key = (topic.id, number);
        let change = self.take_back(topic, number, p)?;
        self.apply_manual(key, change);
        Ok(())
    }

    fn find_partition(
        &self,
        name: &str,
        number: PartitionId,
    ) -> Result<(&Topic, &PartitionRegistration), ApiError> {
        let unknown = |text| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let topic = self.image().topics().by_name(name);
        let topic =
            topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
        let p = topic.partition(number);
        let p = p.ok_or_else(|| unknown(format!("Unable to find partition {name}:{number}.")))?;
        Ok((topic, p.as_ref()))
    }

    fn apply_manual(&mut self, key: PartitionKey, change: Option<PartitionChange>) {
        // From now on it is the operator's: the balancer neither throttles nor reverts it.
        if self.image().management().moves().contains_key(&key) {
            self.draft.push(ManagementRecord::Move(key, None).into());
        }
        if let Some(change) = change {
            self.draft.push(Record::PartitionChange(change));
        }
    }

    /// The change that cancels the reassignment of `p`, but keeps its new replicas for now. Of
    /// those, only the `needed` ones stay eligible to lead.
    fn begin_revert(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
        needed: &[NodeId],
    ) -> PartitionChange {
        // The minimum may fall, and the leader then commits without the eligible leader replicas.
        let is_below_min = p.isr.len() < self.min_isr(&topic.name, original(p).count());
        let stays = |n: &NodeId| is_below_min && (!p.adding().contains(n) || needed.contains(n));
        let elr: Vec<NodeId> = p.elr().iter().copied().filter(stays).collect();
        PartitionChange {
            removing: Some(p.adding().to_vec()),
            elr: (elr != p.elr()).then_some(elr),
            ..PartitionChange::of(topic.id, number)
        }
    }

    /// The record that starts a move of the balancer. New replicas go to the given directories.
    pub(in crate::controller) fn reassignment(
        &self,
        (id, number): PartitionKey,
        target: &[(NodeId, Uuid)],
    ) -> Option<Record> {
        let topic = self.image().topics().by_id(id)?;
        let brokers: Vec<_> = target.iter().map(|(broker, _)| *broker).collect();
        let planned = |n| target.iter().find(|(broker, _)| *broker == n).map(|(_, dir)| *dir);
        let dir = |n| planned(n).unwrap_or_else(|| self.default_dir(n));
        let change = self.change_to(topic, number, topic.partition(number)?, &brokers, &dir);
        change.map(Record::PartitionChange)
    }

    /// The records that rebuild the replica on `broker` in `dir`, because its log directory has
    /// failed. `None` unless it is offline, and another broker leads.
    pub(in crate::controller) fn rebuild(
        &self,
        (id, number): PartitionKey,
        broker: NodeId,
        dir: Uuid,
    ) -> Option<[Record; 2]> {
        let p = self.image().topics().partition(id, number)?;
        p.leader.filter(|leader| *leader != broker && self.is_offline(p, broker))?;
        let without = |all: &[NodeId]| all.iter().copied().filter(|n| *n != broker).collect();
        let placed = p.replicas.iter().zip(&p.directories);
        let next_epoch =
            PartitionChange { leader: Some(p.leader), ..PartitionChange::of(id, number) };
        let emptied = PartitionChange {
            directories: Some(
                placed.map(|(n, old)| if *n == broker { dir } else { *old }).collect(),
            ),
            isr: p.isr.contains(&broker).then(|| without(&p.isr)),
            elr: p.elr().contains(&broker).then(|| without(p.elr())),
            ..next_epoch.clone()
        };
        // The leader remembers where the lost log ended, and would let the empty one join the ISR.
        // It forgets its followers' positions when it skips an epoch.
        Some([emptied, next_epoch].map(Record::PartitionChange))
    }

    /// The added replicas that have all committed records, if too few of the original ones do. They
    /// have counted towards `min.insync.replicas`, so without them one failure could lose records.
    fn needed_copies(&self, topic: &Topic, p: &PartitionRegistration) -> Vec<NodeId> {
        let is_complete = |n: &NodeId| p.isr.contains(n) || p.elr().contains(n);
        let min_isr = self.min_isr(&topic.name, original(p).count());
        if original(p).filter(is_complete).count() >= min_isr {
            return Vec::new();
        }
        p.adding().iter().copied().filter(is_complete).collect()
    }

    /// The replicas that are behind, if a reassignment waits for them ([`handover::copies_left`]).
    pub(in crate::controller) fn awaited_replicas(
        &self,
        (id, number): PartitionKey,
    ) -> Vec<NodeId> {
        let Some(topic) = self.image().topics().by_id(id) else { return Vec::new() };
        let Some(p) = topic.partition(number) else { return Vec::new() };
        if handover::copies_left(p).is_none_or(|n| n >= self.min_isr(&topic.name, factor_of(p))) {
            return Vec::new();
        }

        let staying = p.replicas.iter().copied().filter(|n| !p.removing().contains(n));
        staying.filter(|n| !p.isr.contains(n) && !p.elr().contains(n)).collect()
    }

    /// The record that makes a move remove the replica on `lost`, which it would wait for in vain,
    /// instead of one that has all committed records.
    pub(in crate::controller) fn remove_instead(
        &self,
        (id, number): PartitionKey,
        lost: NodeId,
    ) -> Option<Record> {
        let topic = self.image().topics().by_id(id)?;
        let p = topic.partition(number)?;
        let kept = p.isr.iter().chain(p.elr()).copied().find(|n| p.removing().contains(n))?;

        let staying = p.replicas.iter().copied().filter(|n| !p.removing().contains(n));
        let target: Vec<_> = staying.map(|n| if n == lost { kept } else { n }).collect();
        let change = self.change_to(topic, number, p, &target, &|n| self.default_dir(n));
        change.map(Record::PartitionChange)
    }

    /// An operator's cancellation. As in Kafka, it always succeeds on a topic that allows unclean
    /// elections. The new replicas then keep serving until the original ones can replace them.
    fn cancel(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
    ) -> Result<Option<PartitionChange>, ApiError> {
        if is_reverting(p) && reads_back(p) {
            return Ok(None);
        }

        let change = self.take_back(topic, number, p)?;
        let needed = self.needed_copies(topic, p);
        if needed.is_empty() || self.unclean_election(&topic.name) {
            return Ok(match reads_back(p) {
                true => Some(self.begin_revert(topic, number, p, &needed)),
                false => change,
            });
        }

        let text = format!(
            "Unable to revert partition assignment for {}:{number}: without the new replicas {:?}, \
             acknowledged records would be on fewer than min.insync.replicas replicas. Wait until \
             the original replicas are in sync, or reassign the partition to running brokers. \
             To accept that risk, run `vltava reassign-partitions --cancel --allow-data-loss`.",
            topic.name,
            ids(&needed)
        );
        Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
    }

    /// Reverts a move of the balancer, or begins to, unless its new replicas are needed. A stalled
    /// move keeps only those in the ISR: one on a dead broker would block the partition's repair.
    pub(in crate::controller) fn revert_reassignment(
        &mut self,
        (id, number): PartitionKey,
        is_stalled: bool,
    ) -> bool {
        let Some(topic) = self.image().topics().by_id(id) else { return false };
        let is_clean = |p: &&PartitionRegistration| original(p).any(|n| p.isr.contains(&n));
        let Some(p) = topic.partition(number).map(AsRef::as_ref).filter(is_clean) else {
            return false;
        };

        if is_reverting(p) && reads_back(p) {
            return true;
        }

        let mut needed = self.needed_copies(topic, p);
        needed.retain(|n| !is_stalled || p.isr.contains(n));
        if !needed.is_empty() {
            if let Some(change) = self.narrow(topic, number, p, needed) {
                self.draft.push(Record::PartitionChange(change));
            }
            return false;
        }

        let change = match reads_back(p) {
            true => Some(self.begin_revert(topic, number, p, &[])),
            false => self.take_back(topic, number, p).ok().flatten(),
        };
        let change = change.filter(|change| self.defer_to_leader(change).is_none());
        change.map(|change| self.draft.push(Record::PartitionChange(change))).is_some()
    }

    /// Reduces a move to the added replicas `kept`, so that it can complete without the others. An
    /// original replica stays for each that is dropped, if possible one in the ISR.
    fn narrow(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
        kept: Vec<NodeId>,
    ) -> Option<PartitionChange> {
        let dropped: Vec<_> = p.adding().iter().filter(|n| !kept.contains(n)).collect();
        if dropped.is_empty() {
            return None;
        }

        let mut removing = p.removing().to_vec();
        removing.sort_by_key(|n| p.isr.contains(n));
        removing.truncate(removing.len().saturating_sub(dropped.len()));

        let may_lead = |n| self.may_lead(p, n, Effect::default());
        let rules = self.rules(topic, Election::Online);
        ChangeBuilder::new(p, rules, &may_lead, &|n| self.default_dir(n))
            .advice(self.advice((topic.id, number), p, rules, Effect::default()))
            .replicas(p.replicas.iter().filter(|n| !dropped.contains(n)).copied().collect())
            .reassigning(kept, removing)
            .build(topic.id, number)
    }

    fn move_to(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
        target: &[i32],
        allow_factor_change: bool,
    ) -> Result<Option<PartitionChange>, ApiError> {
        self.check_replicas(target, None, &p.replicas)?;
        let factor = factor_of(p);
        if !allow_factor_change && factor != target.len() {
            let text =
                format!("The replication factor is changed from {factor} to {}", target.len());
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        let target: Vec<NodeId> = target.iter().map(|id| NodeId(*id)).collect();
        self.check_no_old_log(topic, p, &target)?;
        Ok(self.change_to(topic, number, p, &target, &|n| self.default_dir(n)))
    }

    /// A fenced broker may not have learned that it lost this replica, and would resume its old log.
    /// Tombstones are kept only for assigned replicas, so deleted keys would return.
    fn check_no_old_log(
        &self,
        topic: &Topic,
        p: &PartitionRegistration,
        target: &[NodeId],
    ) -> Result<(), ApiError> {
        let is_fenced = |n: NodeId| self.image().brokers().get(n).is_some_and(|b| b.fenced);
        let Some(broker) = target.iter().find(|n| !p.has_replica(**n) && is_fenced(**n)) else {
            return Ok(());
        };
        if !self.is_compacted(&self.image().configs().topic(&topic.name)) {
            return Ok(());
        }
        let text = format!(
            "Broker {broker} is fenced, and may have an old replica of the compacted topic '{}' \
             with keys that were deleted since. Start the broker first.",
            topic.name
        );
        Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
    }

    fn change_to(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
        target: &[NodeId],
        dir: &dyn Fn(NodeId) -> Uuid,
    ) -> Option<PartitionChange> {
        let to = Move::to(target, p);
        let may_lead = |n| self.may_lead(p, n, Effect::default());
        let rules = self.rules(topic, Election::Online);
        ChangeBuilder::new(p, rules, &may_lead, dir)
            .advice(self.advice((topic.id, number), p, rules, Effect::default()))
            .replicas(to.replicas)
            .reassigning(to.adding, to.removing)
            .build(topic.id, number)
    }

    /// Undoes the reassignment under way, and drops its new replicas without a read-back.
    fn take_back(
        &self,
        topic: &Topic,
        number: PartitionId,
        p: &PartitionRegistration,
    ) -> Result<Option<PartitionChange>, ApiError> {
        if !is_reassigning(p) {
            let text = "No partition reassignment is in progress.";
            return Err(ApiError::new(ErrorCode::NoReassignmentInProgress, text));
        }
        let replicas: Vec<NodeId> = original(p).collect();
        let mut isr: Vec<NodeId> = p.isr.iter().copied().filter(|n| replicas.contains(n)).collect();
        if isr.is_empty() {
            let first = replicas.first().filter(|_| self.unclean_election(&topic.name));
            let name = &topic.name;
            isr.push(*first.ok_or_else(|| {
                let text = format!(
                    "Unable to revert partition assignment for {name}:{number} because it would \
                     require an unclean leader election."
                );
                ApiError::new(ErrorCode::InvalidReplicaAssignment, text)
            })?);
        }
        let may_lead = |n| self.may_lead(p, n, Effect::default());
        let rules = self.rules(topic, self.usual_election(&topic.name));
        Ok(ChangeBuilder::new(p, rules, &may_lead, &|n| self.default_dir(n))
            .advice(self.advice((topic.id, number), p, rules, Effect::default()))
            .isr(isr)
            .replicas(replicas)
            .reassigning(Vec::new(), Vec::new())
            .build(topic.id, number))
    }

    pub(in crate::controller) fn list_partition_reassignments(
        &self,
        c: &pb::ListPartitionReassignments,
    ) -> Outcome {
        let keys: Vec<PartitionKey> = if c.all {
            self.still(self.index.reassigning(), is_reassigning)
        } else {
            let topics = self.image().topics();
            let named = c.topics.iter().filter_map(|t| Some((topics.id_of(&t.topic)?, t)));
            named.flat_map(|(id, t)| t.partitions.iter().map(move |p| (id, *p))).collect()
        };
        let mut topics: BTreeMap<&str, Vec<pb::OngoingReassignment>> = BTreeMap::new();
        for (id, partition) in keys {
            let Some(topic) = self.image().topics().by_id(id) else { continue };
            let Some(p) = topic.partition(partition).filter(|p| is_reassigning(p)) else {
                continue;
            };
            topics.entry(&topic.name).or_default().push(pb::OngoingReassignment {
                partition,
                replicas: ids(&p.replicas),
                adding_replicas: ids(p.adding()),
                removing_replicas: ids(p.removing()),
            });
        }
        let topics = topics
            .into_iter()
            .map(|(topic, partitions)| pb::OngoingTopicReassignment {
                topic: topic.to_owned(),
                partitions,
            })
            .collect();
        let body = pb::ListPartitionReassignmentsReply { topics };
        Outcome::submit(0, None, SubmitBody::ListPartitionReassignments(body))
    }
}
