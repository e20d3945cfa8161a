//! The cluster as the planner sees it: where each replica will be once the reassignments in
//! progress have ended, and how large it is.

use std::collections::BTreeMap;

use super::{capacity::Disk, sizes::SizeVariation};
use crate::{
    base::{NodeId, Uuid},
    controller::{
        brokers::reports::Fitness,
        context::CommandContext,
        index::{PartitionKey, is_reassigning},
    },
    metadata::{BrokerRegistration, PartitionRegistration},
};

/// What the balancer does with a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// It takes part.
    Up,
    /// It is fenced or stopping, and expected back.
    Down,
    /// It has been fenced for too long, or is not registered: its replicas go elsewhere.
    Dead,
    /// It is being decommissioned.
    Leaving,
}

impl State {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Dead => "dead",
            Self::Leaving => "leaving",
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Dir {
    pub(super) id: Uuid,
    /// Its file system, as a position in [`Broker::disks`].
    pub(super) disk: usize,
    /// Of the replicas here.
    pub(super) bytes: u64,
    pub(super) variation: SizeVariation,
    pub(super) replicas: u64,
    pub(super) is_cordoned: bool,
    /// A broker does not report a directory that is stalled.
    pub(super) is_reported: bool,
}

impl Dir {
    pub(super) const fn takes_replicas(&self) -> bool {
        self.is_reported && !self.is_cordoned
    }
}

#[derive(Debug, Clone)]
pub(super) struct Broker {
    pub(super) id: NodeId,
    /// Equal for brokers of one rack; `None` if it has none, or is not registered.
    pub(super) rack: Option<usize>,
    pub(super) state: State,
    pub(super) dirs: Vec<Dir>,
    pub(super) disks: Vec<Disk>,
    pub(super) load: Load,
}

impl Broker {
    /// One that is not registered.
    pub(super) fn new(id: NodeId) -> Self {
        let (dirs, disks, load) = Default::default();
        Self { id, rack: None, state: State::Dead, dirs, disks, load }
    }

    pub(super) fn disk_of(&self, dir: usize) -> &Disk {
        &self.disks[self.dirs[dir].disk]
    }

    /// The size of a directory: its equal part of the file system.
    pub(super) fn size_of(&self, dir: usize) -> u64 {
        let sharing = self.dirs.iter().filter(|other| other.disk == self.dirs[dir].disk).count();
        self.disk_of(dir).total / sharing as u64
    }

    /// Treats it as running, with space in the directories that it has not reported.
    pub(super) fn assume_up(&mut self) {
        self.state = State::Up;
        self.dirs.iter_mut().for_each(|dir| dir.is_reported = true);
    }
}

/// A broker's share. `leaders` and `traffic` go by the preferred leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) replicas: u64,
    pub(super) bytes: u64,
    pub(super) variation: SizeVariation,
    pub(super) leaders: u64,
    pub(super) traffic: u64,
}

/// Where a replica is, as positions in [`Model::brokers`] and [`Broker::dirs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) broker: usize,
    pub(super) dir: Option<usize>,
}

/// Why a partition cannot move now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MoveBlocker {
    /// It is being moved.
    Busy,
    NoLeader,
    /// A new replica would stop at the leader's corrupt range.
    Corrupt,
}

#[derive(Debug, Clone)]
pub(super) struct Partition {
    pub(super) key: PartitionKey,
    /// The preferred leader first.
    pub(super) places: Vec<Place>,
    pub(super) bytes: u64,
    pub(super) variation: SizeVariation,
    pub(super) traffic: u64,
    pub(super) move_blocker: Option<MoveBlocker>,
}

impl Partition {
    pub(super) fn place_on(&self, broker: usize) -> Option<usize> {
        self.places.iter().position(|place| place.broker == broker)
    }

    pub(super) const fn is_movable(&self) -> bool {
        self.move_blocker.is_none()
    }
}

/// A replica of a running broker whose log directory has failed or is missing.
#[derive(Debug, Clone, Copy)]
pub(super) struct OfflineReplica {
    /// A position in [`Model::partitions`].
    pub(super) partition: usize,
    /// A position in [`Model::brokers`].
    pub(super) broker: usize,
    pub(super) dir: Uuid,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Vec<Partition>,
    /// Those that are to be replaced.
    pub(super) offline: Vec<OfflineReplica>,
}

impl Model {
    pub(super) fn add(&mut self, partition: Partition) {
        self.partitions.push(partition);
        self.count(self.partitions.len() - 1, u64::saturating_add);
    }

    /// Adds a partition to the loads of its brokers, or subtracts it.
    pub(super) fn count(&mut self, partition: usize, apply: fn(u64, u64) -> u64) {
        let p = &self.partitions[partition];
        for (at, place) in p.places.iter().enumerate() {
            let Broker { load, dirs, .. } = &mut self.brokers[place.broker];
            (load.replicas, load.bytes) = (apply(load.replicas, 1), apply(load.bytes, p.bytes));
            load.variation = load.variation.combine(p.variation, apply);
            if at == 0 {
                load.leaders = apply(load.leaders, 1);
                load.traffic = apply(load.traffic, p.traffic);
            }
            if let Some(dir) = place.dir.map(|dir| &mut dirs[dir]) {
                (dir.replicas, dir.bytes) = (apply(dir.replicas, 1), apply(dir.bytes, p.bytes));
                dir.variation = dir.variation.combine(p.variation, apply);
            }
        }
    }

    /// The place of a replica in `dir` of broker `id`. A broker that the model lacks is added as
    /// dead.
    pub(super) fn place(&mut self, id: NodeId, dir: Uuid) -> Place {
        let broker = self.brokers.iter().position(|b| b.id == id).unwrap_or_else(|| {
            self.brokers.push(Broker::new(id));
            self.brokers.len() - 1
        });
        Place { broker, dir: self.brokers[broker].dirs.iter().position(|d| d.id == dir) }
    }

    /// Whether every broker that stays has a rack. If only some have, the others may be in any.
    pub(super) fn knows_racks(&self) -> bool {
        let mut staying =
            self.brokers.iter().filter(|b| matches!(b.state, State::Up | State::Down));
        staying.all(|b| b.rack.is_some())
    }
}

impl CommandContext<'_> {
    /// The state of each registered broker.
    pub(super) fn broker_states(&mut self) -> Vec<(NodeId, State)> {
        let (policy, now) = (self.policy(), self.now.mono);
        let (image, down_since) = (self.draft.image(), &mut self.balancer.down_since);
        down_since.retain(|id, _| image.brokers().get(*id).is_some_and(|b| b.fenced));
        for broker in image.brokers().iter().filter(|b| b.fenced) {
            down_since.entry(broker.id).or_insert(now);
        }
        // With half of the brokers away the fault is more likely in the network.
        let repairs = policy.is_auto && down_since.len() * 2 < image.brokers().len();
        let state = |b: &BrokerRegistration| match down_since.get(&b.id) {
            _ if image.management().decommission(b.id).is_some() => State::Leaving,
            Some(since) if repairs && since.after_ms(policy.dead_broker_ms) <= now => State::Dead,
            _ if b.is_active() => State::Up,
            _ => State::Down,
        };
        image.brokers().iter().map(|b| (b.id, state(b))).collect()
    }

    /// Whether the leader of `p` has reported a corrupt range in its log.
    pub(super) fn has_corrupt_leader(&self, key: PartitionKey, p: &PartitionRegistration) -> bool {
        p.leader.is_some_and(|leader| self.fitness(key, p, leader) == Fitness::Corrupt)
    }

    /// Whether the replica on the registered broker `id` is in a directory that it no longer has.
    pub(in crate::controller) fn is_offline(&self, p: &PartitionRegistration, id: NodeId) -> bool {
        let replica = self.image().brokers().get(id).zip(p.directory(id));
        replica.is_some_and(|(broker, dir)| !broker.has_online_dir(dir))
    }

    fn move_blocker_of(&self, key: PartitionKey, p: &PartitionRegistration) -> Option<MoveBlocker> {
        if p.leader.is_none() {
            Some(MoveBlocker::NoLeader)
        } else if is_reassigning(p) || self.image().management().moves().contains_key(&key) {
            Some(MoveBlocker::Busy)
        } else {
            self.has_corrupt_leader(key, p).then_some(MoveBlocker::Corrupt)
        }
    }

    pub(super) fn model(&self, states: &[(NodeId, State)]) -> Model {
        let (image, usage) = (self.image(), &self.balancer.usage);
        let (mut model, mut racks) = (Model::default(), BTreeMap::new());
        let mut storage = self.capacity().brokers;
        for (id, state) in states {
            let Some(broker) = storage.remove(id) else { continue };
            let (name, next) =
                (image.brokers().get(*id).and_then(|b| b.rack.as_ref()), racks.len());
            let name = name.filter(|name| !name.is_empty());
            let rack = name.map(|name| *racks.entry(name).or_insert(next));
            model.brokers.push(Broker { rack, state: *state, ..broker });
        }
        for topic in image.topics().iter() {
            for (number, p) in topic.iter() {
                let key = (topic.id, number);
                let (size, moving) = (usage.size(key), image.management().moves().get(&key));
                let mut places = Vec::with_capacity(p.replicas.len());
                let all = p.replicas.iter().zip(&p.directories);
                for (id, dir) in all.filter(|(id, _)| !p.removing().contains(id)) {
                    let target = moving.and_then(|m| m.directory).filter(|(on, _)| on == id);
                    let place = model.place(*id, target.map_or(*dir, |t| t.1));
                    let Place { broker, .. } = place;
                    let is_up = model.brokers[broker].state == State::Up;
                    if place.dir.is_none() && is_up && self.is_offline(p, *id) {
                        let partition = model.partitions.len();
                        model.offline.push(OfflineReplica { partition, broker, dir: *dir });
                    }
                    places.push(place);
                }
                model.add(Partition {
                    key,
                    places,
                    bytes: size.bytes,
                    variation: size.variation(self.now.mono),
                    traffic: size.bytes_per_second,
                    move_blocker: self.move_blocker_of(key, p),
                });
            }
        }
        for broker in &mut model.brokers {
            if image.management().decommission(broker.id).is_some() {
                broker.state = State::Leaving;
            }
        }
        model
    }
}
