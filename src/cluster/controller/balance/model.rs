//! The cluster as the planner sees it: where each replica will be once the reassignments in
//! progress have ended, and how large it is.

use std::collections::BTreeMap;

use crate::{
    base::{NodeId, Uuid},
    controller::{
        index::{PartitionKey, is_reassigning},
        turn::{Turn, uuid_of},
    },
    metadata::BrokerRegistration,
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

#[derive(Debug, Clone)]
pub(super) struct Dir {
    pub(super) id: Uuid,
    /// Of the file system; 0 if unknown.
    pub(super) total: u64,
    /// Of the file system, by whomever.
    pub(super) used: u64,
    /// Of the replicas here.
    pub(super) bytes: u64,
    pub(super) replicas: u64,
    pub(super) is_cordoned: bool,
    /// `used` still counts replicas that have left.
    pub(super) is_settling: bool,
}

impl Dir {
    /// Whether it is at most `percent` full with `more` bytes.
    pub(super) fn fits(&self, more: u64, percent: u64) -> bool {
        self.total == 0 || self.used.saturating_add(more) <= self.total / 100 * percent
    }
}

#[derive(Debug, Clone)]
pub(super) struct Broker {
    pub(super) id: NodeId,
    /// Equal for brokers of one rack.
    pub(super) rack: usize,
    pub(super) state: State,
    pub(super) dirs: Vec<Dir>,
    pub(super) load: Load,
}

/// A broker's share. `leaders` and `traffic` go by the preferred leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) replicas: u64,
    pub(super) bytes: u64,
    pub(super) leaders: u64,
    pub(super) traffic: u64,
}

/// Where a replica is, as positions in [`Model::brokers`] and [`Broker::dirs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) broker: usize,
    pub(super) dir: Option<usize>,
}

#[derive(Debug, Clone)]
pub(super) struct Partition {
    pub(super) key: PartitionKey,
    /// The preferred leader first.
    pub(super) places: Vec<Place>,
    pub(super) bytes: u64,
    pub(super) traffic: u64,
    /// It has a leader, and is not being moved.
    pub(super) is_movable: bool,
}

impl Partition {
    pub(super) fn place_on(&self, broker: usize) -> Option<usize> {
        self.places.iter().position(|place| place.broker == broker)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Vec<Partition>,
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
            if at == 0 {
                load.leaders = apply(load.leaders, 1);
                load.traffic = apply(load.traffic, p.traffic);
            }
            if let Some(dir) = place.dir.map(|dir| &mut dirs[dir]) {
                (dir.replicas, dir.bytes) = (apply(dir.replicas, 1), apply(dir.bytes, p.bytes));
            }
        }
    }
}

impl Turn<'_> {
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

    fn dirs_of(&self, broker: &BrokerRegistration) -> Vec<Dir> {
        let usage = &self.balancer.usage;
        let reported = usage.dirs(broker.id).unwrap_or_default();
        let dir = |id: &Uuid| {
            let space = reported.iter().find(|dir| uuid_of(&dir.id) == *id);
            Dir {
                id: *id,
                total: space.map_or(0, |s| s.total_bytes),
                used: space.map_or(0, |s| s.total_bytes.saturating_sub(s.free_bytes)),
                bytes: 0,
                replicas: 0,
                is_cordoned: broker.cordoned_dirs.iter().flatten().any(|dir| dir == id),
                is_settling: usage.settling.get(id).is_some_and(|until| *until > self.now.mono),
            }
        };
        broker.log_dirs.iter().map(dir).collect()
    }

    pub(super) fn model(&self, states: &[(NodeId, State)]) -> Model {
        let (image, usage) = (self.image(), &self.balancer.usage);
        let (mut model, mut racks) = (Model::default(), BTreeMap::new());
        let mut positions = BTreeMap::new();
        for (id, state) in states {
            let Some(broker) = image.brokers().get(*id) else { continue };
            let next = racks.len();
            let (rack, dirs) = (*racks.entry(&broker.rack).or_insert(next), self.dirs_of(broker));
            positions.insert(*id, model.brokers.len());
            model.brokers.push(Broker {
                id: *id,
                rack,
                state: *state,
                dirs,
                load: Load::default(),
            });
        }
        for topic in image.topics().iter() {
            for (number, p) in topic.iter() {
                let key = (topic.id, number);
                let (size, moving) = (usage.size(key), image.management().moves().get(&key));
                let mut places = Vec::with_capacity(p.replicas.len());
                let all = p.replicas.iter().zip(&p.directories);
                for (id, dir) in all.filter(|(id, _)| !p.removing().contains(id)) {
                    let broker = *positions.entry(*id).or_insert_with(|| {
                        let state = match image.management().decommission(*id) {
                            Some(_) => State::Leaving,
                            None => State::Dead,
                        };
                        let (rack, dirs, load) = (usize::MAX, Vec::new(), Load::default());
                        model.brokers.push(Broker { id: *id, rack, state, dirs, load });
                        model.brokers.len() - 1
                    });
                    let target = moving.and_then(|m| m.directory).filter(|(on, _)| on == id);
                    let dirs = &mut model.brokers[broker].dirs;
                    let dir = dirs.iter().position(|d| d.id == target.map_or(*dir, |t| t.1));
                    if let Some(at) = dir.filter(|_| target.is_some() || p.adding().contains(id)) {
                        let to_come = size.bytes.saturating_sub(usage.copied(key));
                        dirs[at].used = dirs[at].used.saturating_add(to_come);
                    }
                    places.push(Place { broker, dir });
                }
                model.add(Partition {
                    key,
                    places,
                    bytes: size.bytes,
                    traffic: size.bytes_per_second,
                    is_movable: p.leader.is_some() && !is_reassigning(p) && moving.is_none(),
                });
            }
        }
        model
    }
}
