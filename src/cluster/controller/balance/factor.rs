//! Changes the replication factor of topics with the balancer's moves, so that its throttle, its
//! budget and its account of the disks apply.
//!
//! The goal is not stored: each request starts what the budget allows, and the client repeats it.
//! Started moves end without the client.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
};

use super::{
    capacity::{ROOMY, footprint},
    model::{MoveBlocker, Partition, Place, State},
    placement::Placement,
    planner::{Change, Step},
};
use crate::{
    base::{ErrorCode, NodeId, Uuid},
    controller::{command::ApiError, context::CommandContext},
    metadata::{PartitionRegistration, Topic, management::Goal},
    pb::controller as pb,
};

fn refused(text: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicationFactor, text)
}

/// The places of partition `at` with `factor` replicas. They span as many racks as they can.
fn resize(
    cluster: &mut Placement,
    at: usize,
    p: &PartitionRegistration,
    factor: usize,
) -> Result<Vec<Place>, String> {
    let (mut places, bytes) = (cluster.partition(at).places.clone(), cluster.partition(at).bytes);
    while places.len() != factor {
        let brokers = &cluster.model.brokers;
        let crowding = |broker: usize| {
            let in_rack =
                places.iter().filter(|place| brokers[place.broker].rack == brokers[broker].rack);
            (in_rack.count(), brokers[broker].load.replicas)
        };
        if places.len() > factor {
            let worth = |index: &usize| {
                let broker = &brokers[places[*index].broker];
                (
                    p.leader == Some(broker.id),
                    p.isr.contains(&broker.id),
                    broker.state == State::Up,
                    Reverse(crowding(places[*index].broker)),
                )
            };
            let dropped = places.remove((0..places.len()).min_by_key(worth).unwrap_or_default());
            let load = &mut cluster.model.brokers[dropped.broker].load;
            load.replicas = load.replicas.saturating_sub(1);
            continue;
        }
        let free =
            cluster.up.iter().copied().filter(|up| places.iter().all(|place| place.broker != *up));
        let roomy =
            free.filter_map(|broker| Some((broker, cluster.dir_for(broker, bytes, ROOMY)?)));
        let (broker, dir) = roomy.min_by_key(|(broker, _)| crowding(*broker)).ok_or_else(|| {
            format!(
                "no further running broker has space below {ROOMY} % of its disk: start or add one"
            )
        })?;
        let host = &mut cluster.model.brokers[broker];
        let disk = &mut host.disks[host.dirs[dir].disk];
        disk.used = disk.used.saturating_add(footprint(bytes));
        host.load.replicas += 1;
        host.dirs[dir].replicas += 1;
        host.dirs[dir].bytes = host.dirs[dir].bytes.saturating_add(bytes);
        places.push(Place { broker, dir: Some(dir) });
    }
    Ok(places)
}

/// The move that gives partition `at` `factor` replicas; `None` while it is in another move.
pub(super) fn resizing(
    cluster: &mut Placement,
    at: usize,
    p: &PartitionRegistration,
    factor: usize,
) -> Result<Option<Step>, String> {
    let Partition { key, move_blocker, bytes, .. } = *cluster.partition(at);
    let places = match move_blocker {
        Some(MoveBlocker::Busy) => return Ok(None),
        Some(MoveBlocker::NoLeader) => Err("it has no leader".to_owned()),
        Some(MoveBlocker::Corrupt) => {
            Err("its leader's log is corrupt: run vltava scrub".to_owned())
        }
        None => resize(cluster, at, p, factor),
    }?;

    let to = places.iter().map(|place| {
        let broker = &cluster.model.brokers[place.broker];
        (broker.id, place.dir.map_or(Uuid::UNASSIGNED_DIR, |dir| broker.dirs[dir].id))
    });
    let change = Change::Replicas { from: p.replicas.to_vec(), to: to.collect() };
    Ok(Some(Step { key, goal: Goal::Replicas, bytes, change }))
}

fn check_kept_in_sync(step: &Step, p: &PartitionRegistration) -> Result<(), String> {
    let Change::Replicas { to, .. } = &step.change else { return Ok(()) };
    match to.iter().find(|(id, _)| p.has_replica(*id) && !p.isr.contains(id)) {
        Some((id, _)) => Err(format!("its replica on broker {id} is not in sync: wait for it")),
        None => Ok(()),
    }
}

impl CommandContext<'_> {
    pub(super) fn change_factor(
        &mut self,
        names: &str,
        factor: i32,
        only_checks: bool,
    ) -> Result<pb::ManageReply, ApiError> {
        let factor =
            usize::try_from(factor).ok().filter(|factor| *factor > 0).ok_or_else(|| {
                refused(format!("The replication factor {factor} must be at least 1."))
            })?;
        let mut topics = BTreeMap::new();
        for name in names.split(',') {
            let unknown = || {
                ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    format!("The topic '{name}' does not exist."),
                )
            };
            let topic = self.image().topics().by_name(name).ok_or_else(unknown)?;
            topics.insert(topic.id, name);
            self.check_factor_policy(name, topic.replication_factor(), factor)?;
        }
        let states = self.broker_states();
        self.require_reports(&states)?;
        self.management_unsupported().map_or(Ok(()), |why| Err(refused(why)))?;
        let (mut cluster, mut steps, mut moves_left) =
            (Placement::new(self.model(&states)), VecDeque::new(), 0);
        for at in 0..cluster.model.partitions.len() {
            let key = cluster.partition(at).key;
            let Some((name, p)) =
                topics.get(&key.0).zip(self.image().topics().partition(key.0, key.1))
            else {
                continue;
            };
            if cluster.partition(at).places.len() == factor
                && p.adding().len() == p.removing().len()
            {
                continue;
            }
            moves_left += 1;
            let cannot =
                |why| refused(format!("Cannot give {name}-{} {factor} replicas: {why}.", key.1));
            if let Some(step) = resizing(&mut cluster, at, p, factor).map_err(cannot)? {
                check_kept_in_sync(&step, p).map_err(cannot)?;
                steps.push_back(step);
            }
        }
        if !only_checks {
            for (id, name) in topics {
                let before = self.image().topics().by_id(id).map(Topic::replication_factor);
                self.choose_factor(name, before.unwrap_or(factor), factor);
            }
            self.start_beside_plan(steps, &states);
        }
        let blockers = self.move_blockers().into_iter().map(|blocker| blocker.text).collect();
        Ok(pb::ManageReply { moves_left, blockers, ..pb::ManageReply::default() })
    }

    /// Starts those of `steps` that the budget allows, and drops the rest.
    pub(super) fn start_beside_plan(&mut self, steps: VecDeque<Step>, states: &[(NodeId, State)]) {
        let (spent, capacity) = (self.watch_moves(states), self.capacity());
        let planned = std::mem::replace(&mut self.balancer.queue, steps);
        self.start_moves(spent, capacity);
        self.balancer.queue = planned;
    }
}
