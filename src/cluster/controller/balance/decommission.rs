//! The removal of a node: no new replicas go to it, the balancer drains it, the quorum removes it
//! as a voter, and it is unregistered.

use std::collections::BTreeSet;

use super::{
    model::{MoveBlocker, State},
    planner::{self, Obstacle, Scope},
};
use crate::{
    base::{ErrorCode, NodeId, Uuid},
    controller::{command::ApiError, context::CommandContext, index::is_reassigning},
    metadata::{
        Record,
        features::METADATA_VERSION_UNREGISTER,
        management::{Decommission, ManagementRecord},
    },
};

/// Blockers of one kind that are named.
const NAMED_MAX: usize = 5;

/// A voter, as the quorum's leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VoterState {
    /// Its node id.
    pub id: NodeId,
    /// Whether it has responded lately.
    pub is_up: bool,
}

/// The voters of the quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Voters {
    /// All of them.
    pub all: Vec<VoterState>,
    /// Whether one can be removed (`kraft.version` 1).
    pub is_dynamic: bool,
}

impl Voters {
    pub(super) fn has(&self, id: NodeId) -> bool {
        self.all.iter().any(|voter| voter.id == id)
    }

    /// Why `id` cannot be removed now.
    fn obstacle(&self, id: NodeId) -> Option<String> {
        let others = || self.all.iter().filter(|voter| voter.id != id);
        let (left, up) = (others().count(), others().filter(|voter| voter.is_up).count());
        if !self.has(id) {
            None
        } else if left == 0 {
            Some(format!("node {id} is the only controller: add another one first"))
        } else if !self.is_dynamic {
            Some(format!(
                "node {id} is a voter of a static quorum (controller.quorum.voters): first run \
                 `vltava features upgrade --feature kraft.version=1`"
            ))
        } else {
            (up * 2 <= left).then(|| {
                format!(
                    "without node {id} the quorum has no majority: {up} of the other {left} \
                     controllers are running. Start the others, or decommission them first"
                )
            })
        }
    }
}

fn rejected(node: NodeId, why: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, format!("Cannot decommission node {node}: {why}."))
}

impl CommandContext<'_> {
    pub(super) fn begin_decommission(
        &mut self,
        node: NodeId,
        throttle: u64,
        allow_fewer_racks: bool,
    ) -> Result<(), ApiError> {
        let (image, brokers) = (self.image(), self.image().brokers());
        match image.management().decommission(node) {
            Some(known) if known.is_done || throttle == 0 => return Ok(()),
            Some(_) => {}
            None => {
                let is_known = brokers.get(node).is_some()
                    || brokers.controller(node).is_some()
                    || self.voters.has(node)
                    || self.index.topics_on(node).next().is_some();
                if !is_known {
                    return Err(rejected(node, "the cluster has no such node"));
                }
                let states = self.broker_states();
                let checked = self.check_removal(node, &states, allow_fewer_racks);
                checked.map_err(|why| rejected(node, &why))?;
                // Without the reports the checks have passed unseen.
                self.require_reports(&states)?;
            }
        }
        let state = Decommission { throttle, is_done: false, log_dirs: Vec::new() };
        self.write_managed(vec![ManagementRecord::Decommission(node, Some(state)).into()])?;
        self.balancer.plan_again(self.now.mono);
        Ok(())
    }

    /// Rejects a new decommission that would leave replicas of deleted topics behind. Nothing moves
    /// those, or reads back the ones that remain. ACLs may hide their names from the caller.
    /// For topics that are kept only by default, the tool's warning must do.
    pub(super) fn check_deleted_topics(&self, node: NodeId) -> Result<(), ApiError> {
        let management = self.image().management();
        let deleted = management.deleted().values().filter(|kept| !kept.topic.is_default);
        let count =
            deleted.filter(|kept| kept.partitions.iter().any(|p| p.has_replica(node))).count();
        if count == 0 || management.decommission(node).is_some() {
            return Ok(());
        }

        let why = format!(
            "it has replicas of {count} deleted topic(s), which are not moved and may be the only \
             intact ones. Restore or purge them with `vltava undelete`, or pass \
             --lose-deleted-topics"
        );
        Err(rejected(node, &why))
    }

    /// Whether the cluster can do without `node`. Brokers that are down count as if they were back.
    fn check_removal(
        &self,
        node: NodeId,
        states: &[(NodeId, State)],
        allow_fewer_racks: bool,
    ) -> Result<(), String> {
        if self.has_fixed_voters && self.voters.has(node) {
            return Err("it is a controller, and the voters cannot change, as under Strimzi \
                        (vltava.quorum.fixed.voters=true). To move its replicas away, use `vltava \
                        reassign-partitions`"
                .to_owned());
        }

        let mut voters = self.voters.clone();
        voters.all.retain(|voter| self.image().management().decommission(voter.id).is_none());
        voters.obstacle(node).map_or(Ok(()), Err)?;
        let mut model = self.model(states);
        for broker in &mut model.brokers {
            match broker.state {
                _ if broker.id == node => broker.state = State::Leaving,
                State::Up | State::Down => broker.assume_up(),
                State::Dead | State::Leaving => {}
            }
        }
        let staying = || model.brokers.iter().filter(|broker| broker.state == State::Up);
        if staying().next().is_none() && self.image().brokers().get(node).is_some() {
            return Err("it is the last broker".to_owned());
        }
        let stranded =
            self.stranded_internal_topic(node, &staying().map(|b| b.id).collect::<Vec<_>>());
        let racks =
            staying().filter_map(|broker| broker.rack).collect::<BTreeSet<_>>().len().max(1);
        let narrowed = model.partitions.iter().find(|p| {
            let brokers = || p.places.iter().map(|place| &model.brokers[place.broker]);
            let known = brokers().filter_map(|broker| broker.rack);
            brokers().any(|broker| broker.id == node)
                && known.collect::<BTreeSet<_>>().len() > racks
        });
        let narrowed = narrowed.filter(|_| !allow_fewer_racks).map(|p| self.partition_name(p.key));
        // Whatever holds these back may pass, but not the lack of a place to go.
        model.partitions.iter_mut().for_each(|p| p.move_blocker = None);
        let plan = planner::plan(model, Scope::Evacuate);
        let blocker = plan.obstacles.first().map(|obstacle| self.obstacle_blocker(*obstacle).text);
        if let Some(why) = blocker.or(stranded) {
            return Err(why);
        }
        narrowed.map_or(Ok(()), |name| {
            Err(format!(
                "only {racks} rack(s) would be left, fewer than {name} spans now. Add a broker to \
                 its rack, or pass --allow-fewer-racks"
            ))
        })
    }

    /// An internal topic that is created at its first use, which is possible with `node` but not
    /// with only the `staying` brokers.
    fn stranded_internal_topic(&self, node: NodeId, staying: &[NodeId]) -> Option<String> {
        self.image().brokers().get(node)?;
        let (left, usage) = (staying.len(), &self.balancer.usage);
        let topic = staying.iter().flat_map(|id| usage.internal_topics(*id)).find(|topic| {
            usize::try_from(topic.replication_factor) == Ok(left + 1)
                && self.image().topics().id_of(&topic.name).is_none()
        })?;
        Some(format!(
            "{} does not exist yet, and could not be created with {left} broker(s): {}={}. Add a \
             broker, or set that key to {left} on the other brokers and restart them",
            topic.name, topic.key, topic.replication_factor
        ))
    }

    pub(super) fn cancel_decommission(&mut self, node: NodeId) -> Result<(), ApiError> {
        if self.image().management().decommission(node).is_none() {
            let text = format!("Node {node} is not being decommissioned.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        self.draft.push(ManagementRecord::Decommission(node, None).into());
        self.balancer.plan_again(self.now.mono);
        Ok(())
    }

    /// A deleted topic that is kept by choice, and could not be restored without `node`.
    fn sole_keeper(&self, node: NodeId) -> Option<String> {
        let management = self.image().management();
        let stays = |id: &NodeId| {
            management.decommission(*id).is_none() && self.image().brokers().get(*id).is_some()
        };
        let mut chosen = management.deleted().values().filter(|kept| !kept.topic.is_default);
        let kept = chosen.find(|kept| {
            (0..).zip(&kept.partitions).any(|(partition, p)| {
                let keeps = |id| self.balancer.usage.keeps(id, (kept.topic.id, partition));
                let has_closed = |id| self.balancer.usage.has_closed(id, &kept.topic);
                // The metadata does not know of files that were removed since.
                let replaces =
                    |id: &NodeId| stays(id) && has_closed(*id) && (keeps(*id) || !keeps(node));
                // An eligible leader replica lacks what the ISR took with acks=1 after it left,
                // and a last leader that is no longer eligible may lack committed records.
                let ranks = [&p.isr[..], p.elr(), p.last_known_elr()];
                let own = ranks.iter().position(|nodes| nodes.contains(&node));
                own.is_some_and(|own| !ranks[..=own].iter().copied().flatten().any(replaces))
            })
        })?;
        let name = &kept.topic.name;
        let namesakes = management.deleted().values().filter(|other| other.topic.name == *name);
        let unique =
            if namesakes.count() > 1 { kept.topic.id.to_string() } else { name.to_string() };
        Some(format!(
            "node {node} has the last copy of the deleted topic {name}, unless another broker \
             reports one: wait until it expires, restore it, or run `vltava undelete --purge \
             {unique}`"
        ))
    }

    /// What holds the decommission of `node` back.
    pub(super) fn decommission_blockers(&self, node: NodeId) -> Vec<String> {
        let known = self.blockers().into_iter().filter(|blocker| blocker.concerns(node));
        let mut blockers: Vec<_> = known.map(|blocker| blocker.text).collect();
        let (image, moves) = (self.image(), self.image().management().moves());
        let keys = self.index.leaderless().iter().chain(self.index.reassigning());
        let stuck = keys.filter_map(|key| {
            let p = image.topics().partition(key.0, key.1).filter(|p| p.has_replica(node))?;
            let move_blocker = if p.leader.is_none() {
                MoveBlocker::NoLeader
            } else if is_reassigning(p) && !moves.contains_key(key) {
                MoveBlocker::Busy
            } else {
                return None;
            };
            Some(self.obstacle_blocker(Obstacle::Blocked(*key, node, move_blocker)).text)
        });
        let stuck: Vec<_> = stuck.take(NAMED_MAX).filter(|why| !blockers.contains(why)).collect();
        blockers.extend(stuck);
        blockers.extend(self.sole_keeper(node));
        blockers.extend(self.voters.obstacle(node));
        blockers
    }

    pub(super) fn advance_decommissions(&mut self) {
        self.balancer.voter_to_remove = None;
        for node in self.image().management().leaving().collect::<Vec<_>>() {
            let holds = self.index.topics_on(node).next().is_some() || self.has_replicas(node);
            if holds || self.sole_keeper(node).is_some() {
                continue;
            }
            if !self.voters.has(node) {
                self.complete_decommission(node);
            } else if self.voters.obstacle(node).is_none() {
                self.balancer.voter_to_remove.get_or_insert(node);
            }
        }
    }

    fn complete_decommission(&mut self, node: NodeId) {
        let brokers = self.image().brokers();
        let broker = brokers.get(node);
        let log_dirs = broker.map(|broker| broker.log_dirs.clone()).unwrap_or_default();
        let done = Decommission { throttle: 0, is_done: true, log_dirs };
        let mut records = vec![ManagementRecord::Decommission(node, Some(done)).into()];
        records.extend(broker.map(|b| Record::UnregisterBroker { broker: node, epoch: b.epoch }));
        if brokers.controller(node).is_some()
            && self.metadata_version() >= METADATA_VERSION_UNREGISTER
        {
            records.push(Record::UnregisterController { id: node });
        }
        // Three small records always fit.
        _ = self.draft.push_group(records);
    }

    /// Keeps the process of a decommissioned node out. A broker with new log directories is another
    /// node, which may have the id.
    pub(in crate::controller) fn admit_after_decommission(
        &mut self,
        node: NodeId,
        log_dirs: &[Uuid],
    ) -> Result<(), ApiError> {
        let Some(done) = self.image().management().decommission(node).filter(|d| d.is_done) else {
            return Ok(());
        };
        if log_dirs.is_empty() || log_dirs.iter().any(|dir| done.log_dirs.contains(dir)) {
            let text = format!(
                "Node {node} was decommissioned: stop it. To let it join again, run `vltava \
                 decommission --cancel {node}`."
            );
            return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
        }
        self.draft.push(ManagementRecord::Decommission(node, None).into());
        Ok(())
    }
}
