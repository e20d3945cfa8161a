//! Replacements for the replicas that a deleted topic had on brokers which have since been removed.
//! A decommission drains only live topics, so an undelete makes up for it, with the same planner.

use super::{
    model::{Model, MoveBlocker, Partition, Place, State},
    planner::{self, Scope},
    sizes::SizeVariation,
};
use crate::{
    base::{NodeId, Uuid},
    controller::{command::ApiError, context::CommandContext},
    metadata::PartitionRegistration,
};

/// Moves the replicas of leaving brokers to the `available` ones, where they fit.
fn evacuate(mut model: Model, available: &[NodeId]) -> Model {
    for broker in model.brokers.iter_mut().filter(|b| available.contains(&b.id)) {
        if broker.dirs.iter().any(|dir| dir.is_reported) {
            broker.state = State::Up;
        } else {
            broker.assume_up();
        }
    }
    planner::plan(model, Scope::Evacuate).after
}

impl CommandContext<'_> {
    /// Gives `partitions` of the deleted topic `id` other replicas in place of those on unregistered
    /// brokers. A replica for which no broker has space is dropped: fewer replicas are better than
    /// a topic that cannot be restored, or cannot reach `min.insync.replicas`.
    pub(in crate::controller) fn replace_unregistered(
        &mut self,
        id: Uuid,
        partitions: &mut [PartitionRegistration],
    ) -> Result<(), ApiError> {
        let states = self.broker_states();
        // An unclean recovery waits for the last leader, which may yet return.
        let is_gone = |node: &NodeId| self.image().brokers().get(*node).is_none();
        let waits = |p: &PartitionRegistration| p.isr.iter().chain(p.last_known_elr()).any(is_gone);
        let is_lost = |p: &PartitionRegistration, node: &NodeId| is_gone(node) && !waits(p);
        let has_lost = |p: &PartitionRegistration| p.replicas.iter().any(|node| is_lost(p, node));
        if !partitions.iter().any(has_lost) {
            return Ok(());
        }
        self.require_reports(&states)?;
        let mut model = self.model(&states);
        model.partitions.iter_mut().for_each(|p| p.move_blocker = Some(MoveBlocker::Busy));
        model.brokers.iter_mut().for_each(|broker| broker.state = State::Dead);
        let first = model.partitions.len();
        let average = self.balancer.usage.deleted_replica_bytes(id, partitions);
        for (number, p) in (0..).zip(partitions.iter()) {
            let key = (id, number);
            let mut places = Vec::new();
            for (node, dir) in p.replicas.iter().zip(&p.directories) {
                let place = model.place(*node, *dir);
                if is_lost(p, node) {
                    model.brokers[place.broker].state = State::Leaving;
                }
                places.push(place);
            }
            let bytes = self.balancer.usage.known_size(key).map_or(average, |size| size.bytes);
            let move_blocker = waits(p).then_some(MoveBlocker::NoLeader);
            model.add(Partition {
                key,
                places,
                bytes,
                variation: SizeVariation::default(),
                traffic: 0,
                move_blocker,
            });
        }
        // Brokers that are down come last, as for a new topic.
        for wanted in [State::Up, State::Down] {
            let available = states.iter().filter(|(_, state)| *state == wanted);
            model = evacuate(model, &available.map(|(node, _)| *node).collect::<Vec<_>>());
        }
        for (p, planned) in partitions.iter_mut().zip(&model.partitions[first..]) {
            let assign = |place: &Place| {
                let broker = &model.brokers[place.broker];
                let planned = place.dir.map_or(Uuid::UNASSIGNED_DIR, |dir| broker.dirs[dir].id);
                (broker.id, p.directory(broker.id).unwrap_or(planned))
            };
            let kept = planned.places.iter().map(assign).filter(|(node, _)| !is_lost(p, node));
            let (replicas, directories): (Vec<_>, Vec<_>) = kept.unzip();
            (p.replicas, p.directories) = (replicas.into(), directories.into());
        }
        Ok(())
    }
}
