//! `handover`: a leader that is replaced while it works, or after a drain that named no risk, leaves
//! its successor every record that it ever acknowledges, with acks=1 too.
//!
//! `safe-copy`: when a move completes, each new replica has synced what was committed before it began.
//!
//! `read-back`: a cancelled move drops its new replicas only after one that stays got a request to
//! vouch for its log.

use std::collections::BTreeMap;

use vltava_app::{
    base::{LeaderEpoch, NodeId, Offset},
    metadata::{Delta, PartitionRegistration, reverts::is_reverting},
};

use crate::{broker::handover::Leaving, net::Key, plan::Fault, world::World};

#[derive(Debug, Default)]
pub struct Planned {
    /// The end of what was acknowledged with acks=1 in each epoch.
    acked: BTreeMap<(Key, LeaderEpoch), Offset>,
    /// Who got the partition from the leader of that epoch.
    successors: BTreeMap<(Key, LeaderEpoch), NodeId>,
    /// What was committed when each move began.
    floors: BTreeMap<Key, Offset>,
    /// The replicas sent a safe copy request since each move began.
    pub read_back: BTreeMap<Key, Vec<NodeId>>,
}

impl World {
    /// Broker `b` acknowledges with acks=1 a batch that begins at `base`.
    pub fn check_acked_alone(&mut self, b: usize, key: Key, base: Offset) {
        let seen = self.brokers[b].life.as_ref().and_then(|life| life.seen.get(&key));
        let Some(epoch) = seen.filter(|seen| seen.leads).map(|seen| seen.epoch) else { return };

        let acked = self.oracle.planned.acked.entry((key, epoch)).or_default();
        *acked = (*acked).max(base + 1);
        self.check_successor(key, epoch);
    }

    pub fn check_planned(&mut self, delta: &Delta) {
        for d in delta.changed_partitions() {
            let key = (d.topic_id, d.partition);
            let Some((old, new)) = d.old.zip(d.new) else { continue };
            if let Some(successor) = self.planned_successor(delta, old, new) {
                self.oracle.planned.successors.insert((key, old.leader_epoch), successor);
                self.check_successor(key, old.leader_epoch);
            }

            self.check_read_back(key, old, new);
            if old.removing().is_empty() {
                self.oracle.planned.floors.insert(key, self.oracle.committed_end(key));
            } else if !is_reverting(old) && !old.removing().iter().any(|n| new.has_replica(*n)) {
                old.adding().iter().for_each(|n| self.check_safe_copy(key, *n));
            }
        }
    }

    fn check_read_back(
        &mut self,
        key: Key,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
    ) {
        let asked = self.oracle.planned.read_back.entry(key).or_default();
        if old.adding().is_empty() {
            asked.clear();
        } else if !old.adding().iter().chain(asked.iter()).any(|n| new.has_replica(*n)) {
            self.violate("read-back", format!("{key:?} has dropped {:?} unchecked", old.adding()));
        }
    }

    fn planned_successor(
        &self,
        delta: &Delta,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
    ) -> Option<NodeId> {
        let (leader, successor) = old.leader.zip(new.leader).filter(|(a, b)| a != b)?;
        let life = self.brokers[self.index_of(leader)].life.as_ref()?;
        // After a crash, a registration moves its partitions before it replaces the old one.
        let broker = delta.image().brokers().get(leader);
        let broker = broker.filter(|broker| broker.incarnation == life.incarnation)?;

        let may_be_unfit = self.plan.faults.contains(&Fault::DiskFull)
            || self.plan.bad_disk.is_some()
            || self.plan.is_managed() && new.has_replica(leader) && !new.isr.contains(&leader);
        let is_planned = match broker.in_controlled_shutdown {
            true => matches!(life.handovers.leaving, Leaving::Drained { is_lossless: true }),
            false => !may_be_unfit,
        };
        (is_planned && !broker.fenced && old.isr.contains(&successor)).then_some(successor)
    }

    fn check_successor(&mut self, key: Key, epoch: LeaderEpoch) {
        let planned = &self.oracle.planned;
        let Some(successor) = planned.successors.get(&(key, epoch)) else { return };
        let acked = planned.acked.get(&(key, epoch)).copied().unwrap_or(0);
        let broker = &self.brokers[self.index_of(*successor)];
        let life = broker.life.as_ref().filter(|_| !broker.frail);
        let Some(slot) = life.and_then(|life| life.table.by_id(key.0, key.1)) else { return };

        let partition = slot.lock();
        let end = match partition.leader() {
            Some(leader) if partition.leader_epoch() > epoch => leader.epoch_start(),
            // Its metadata lags, so it still leads in an earlier epoch, and its tail may diverge.
            Some(leader) => leader.epoch_start().max(partition.high_watermark()),
            None => partition.log.log_end_offset(),
        };
        if partition.leader_epoch() <= epoch + 1 && end < acked {
            let text =
                format!("{successor} takes {key:?} at {end}; epoch {epoch} acknowledged {acked}");
            self.violate("handover", text);
        }
    }

    fn check_safe_copy(&mut self, key: Key, replica: NodeId) {
        let floor = self.oracle.planned.floors.get(&key).copied().unwrap_or(0);
        let broker = &self.brokers[self.index_of(replica)];
        let life = broker.life.as_ref().filter(|_| !broker.frail);
        let Some(seen) = life.and_then(|life| life.seen.get(&key)) else { return };

        if seen.flushed.max(seen.start) < floor {
            let text = format!("{key:?} has moved to {replica} with {seen:?}; committed {floor}");
            self.violate("safe-copy", text);
        }
    }
}
