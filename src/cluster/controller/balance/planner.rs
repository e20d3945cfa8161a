//! Decides which replicas move. Goals are met in the order of [`Goal`], and none undoes an earlier
//! one.
//!
//! Work on a goal starts only when a broker is outside a wide band around the mean, and goes on
//! until all are within a narrow one, or no move gains enough. So a second run moves nothing.

use std::collections::BTreeSet;

use super::{
    model::{Load, Model, Place, State},
    placement::Placement,
};
use crate::{
    base::{NodeId, Uuid},
    controller::index::PartitionKey,
    metadata::management::Goal,
};

/// A disk that is fuller than this, in percent, is relieved. Evacuations may fill one up to here.
pub(super) const FULL: u64 = 90;
/// Other moves leave a disk at most so full.
pub(super) const ROOMY: u64 = 85;
/// Differences below this many bytes, or bytes a second, are noise.
const NOISE: f64 = (1 << 20) as f64;
/// Sweeps over all partitions for one goal of leadership.
const SWEEPS: usize = 8;

/// What becomes of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    /// Other replicas, or another order, each with its directory.
    Replicas { from: Vec<NodeId>, to: Vec<(NodeId, Uuid)> },
    /// One replica goes to another directory of its broker.
    Directory(NodeId, Uuid),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) key: PartitionKey,
    pub(super) goal: Goal,
    /// Of one replica.
    pub(super) bytes: u64,
    pub(super) change: Change,
}

impl Step {
    /// The brokers that get a copy.
    pub(super) fn receivers(&self) -> Vec<NodeId> {
        match &self.change {
            Change::Replicas { from, to } => {
                to.iter().map(|(id, _)| *id).filter(|id| !from.contains(id)).collect()
            }
            Change::Directory(broker, _) => vec![*broker],
        }
    }
}

/// What keeps a goal from being met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Every broker that could take this replica has one already.
    TooFewBrokers(PartitionKey, NodeId),
    /// No disk has space for this replica.
    NoSpace(PartitionKey, NodeId),
    /// This directory stays over [`FULL`].
    StaysFull(NodeId, Uuid),
    /// This broker should take replicas, but has no directory for them.
    TakesNothing(NodeId),
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) obstacles: Vec<Obstacle>,
    /// The cluster after all steps.
    pub(super) after: Model,
}

/// How far a value may be from its mean.
#[derive(Debug, Clone, Copy)]
struct Band {
    mean: f64,
    /// Work starts at this distance.
    wide: f64,
    /// Work ends within this distance.
    narrow: f64,
}

impl Band {
    fn is_outside(self, value: u64) -> bool {
        (value as f64 - self.mean).abs() >= self.wide
    }

    fn needs_transfer(self, from: u64, to: u64) -> bool {
        from as f64 > self.mean + self.narrow || (to as f64) < self.mean - self.narrow
    }

    /// Whether one may go from `from` to `to` without starting work on this band's goal.
    fn allows_one(self, from: u64, to: u64) -> bool {
        from as f64 - 1.0 > self.mean - self.wide && to as f64 + 1.0 < self.mean + self.wide
    }
}

struct Planner {
    cluster: Placement,
    obstacles: Vec<Obstacle>,
}

/// Empties the brokers that leave and, if it `balances`, those that are dead; then meets the other
/// goals.
pub(super) fn plan(model: Model, balances: bool) -> Plan {
    let has_leaving = model.brokers.iter().any(|b| b.state == State::Leaving);
    let mut planner = Planner { cluster: Placement::new(model), obstacles: Vec::new() };
    planner.evacuate(|state| state == State::Leaving || (balances && state == State::Dead));
    // The means would be wrong without a broker that comes back.
    if balances && planner.cluster.model.brokers.iter().all(|b| b.state != State::Down) {
        planner.spread_over_racks();
        planner.relieve_full_disks();
        planner.even_replicas();
        planner.even_bytes();
        planner.even_leaders();
        planner.even_traffic();
        planner.even_directories();
    } else if !planner.cluster.changed.is_empty() || has_leaving {
        planner.even_leaders();
    }
    let steps = planner.steps();
    Plan { steps, obstacles: planner.obstacles, after: planner.cluster.model }
}

impl Planner {
    fn band(&self, of: fn(Load) -> u64, (wide, narrow): (f64, f64), floor: f64) -> Band {
        let up = &self.cluster.up;
        let sum: f64 = up.iter().map(|b| of(self.cluster.load(*b)) as f64).sum();
        let mean = sum / up.len().max(1) as f64;
        Band { mean, wide: (mean * wide).max(floor), narrow: mean * narrow }
    }

    fn count_band(&self, of: fn(Load) -> u64) -> Band {
        self.band(of, (0.08, 0.02), 1.0)
    }

    fn bytes_band(&self) -> Band {
        self.band(|load| load.bytes, (0.08, 0.04), NOISE)
    }

    fn is_uneven(&self, band: Band, of: fn(Load) -> u64) -> bool {
        self.cluster.up.iter().any(|b| band.is_outside(of(self.cluster.load(*b))))
    }

    /// The broker that `suits` where the replica of `at` on `from` gains the most racks and adds
    /// least to the imbalance.
    fn best_target(&self, at: usize, from: usize, suits: impl Fn(usize) -> bool) -> Option<usize> {
        let cluster = &self.cluster;
        let has_bytes = cluster.partition(at).bytes > 0;
        let targets = cluster.up.iter().copied().filter(|to| suits(*to));
        targets.min_by_key(|to| {
            let Load { replicas, bytes, .. } = cluster.load(*to);
            (-cluster.rack_gain(at, from, *to), if has_bytes { bytes } else { 0 }, replicas)
        })
    }

    fn evacuate(&mut self, leaves: impl Fn(State) -> bool) {
        let brokers = self.cluster.model.brokers.iter().enumerate();
        let leaving = brokers.filter(|(_, b)| leaves(b.state)).map(|(from, _)| from);
        let mut replicas: Vec<_> =
            leaving.flat_map(|from| self.cluster.on(from).map(move |at| (at, from))).collect();
        // The small ones then fill the gaps.
        replicas.sort_by_key(|(at, _)| std::cmp::Reverse(self.cluster.partition(*at).bytes));
        for (at, from) in replicas {
            let (cluster, p) = (&self.cluster, self.cluster.partition(at));
            let is_free = |to: usize| p.place_on(to).is_none();
            let fits = |to| is_free(to) && cluster.dir_for(to, p.bytes, FULL).is_some();
            let (key, id) = (p.key, cluster.model.brokers[from].id);
            match self.best_target(at, from, fits) {
                Some(to) => self.cluster.move_to(at, from, to, FULL, Goal::Evacuate),
                None if cluster.up.iter().any(|to| is_free(*to)) => {
                    self.obstacles.push(Obstacle::NoSpace(key, id));
                }
                None => self.obstacles.push(Obstacle::TooFewBrokers(key, id)),
            }
        }
    }

    fn spread_over_racks(&mut self) {
        let rack = |cluster: &Placement, broker: usize| cluster.model.brokers[broker].rack;
        let racks: BTreeSet<_> = self.cluster.up.iter().map(|b| rack(&self.cluster, *b)).collect();
        for at in 0..self.cluster.model.partitions.len() {
            while self.cluster.partition(at).is_movable {
                let (cluster, places) = (&self.cluster, &self.cluster.partition(at).places);
                let peers = |place: &Place| {
                    let own = rack(cluster, place.broker);
                    places.iter().filter(|other| rack(cluster, other.broker) == own).count()
                };
                let doubled = places.iter().filter(|place| peers(place) > 1).map(|p| p.broker);
                let Some(from) = doubled.max_by_key(|b| cluster.load(*b).replicas) else { break };
                let is_used = |r: &usize| places.iter().any(|p| rack(cluster, p.broker) == *r);
                if racks.iter().all(is_used) {
                    break;
                }
                let gains = |to| {
                    cluster.rack_gain(at, from, to) > 0 && cluster.may_move(at, from, to, ROOMY)
                };
                let Some(to) = self.best_target(at, from, gains) else {
                    let (key, id) = (cluster.partition(at).key, cluster.model.brokers[from].id);
                    self.obstacles.push(Obstacle::NoSpace(key, id));
                    break;
                };
                self.cluster.move_to(at, from, to, ROOMY, Goal::Racks);
            }
        }
    }

    fn relieve_full_disks(&mut self) {
        for from in self.cluster.up.clone() {
            for dir in 0..self.cluster.model.brokers[from].dirs.len() {
                let disk = &self.cluster.model.brokers[from].dirs[dir];
                if !disk.fits(0, FULL) && !disk.is_settling {
                    self.relieve(from, dir);
                }
            }
        }
    }

    fn relieve(&mut self, from: usize, dir: usize) {
        let here = Place { broker: from, dir: Some(dir) };
        loop {
            let (cluster, broker) = (&self.cluster, &self.cluster.model.brokers[from]);
            let disk = &broker.dirs[dir];
            if disk.fits(0, ROOMY) {
                return;
            }
            let target = |at: usize| {
                let p = cluster.partition(at);
                let here = (p.bytes > 0 && p.places.contains(&here)).then_some(from)?;
                let elsewhere =
                    || self.best_target(at, from, |to| cluster.may_move(at, from, to, ROOMY));
                cluster.dir_for(here, p.bytes, ROOMY).map(|_| here).or_else(elsewhere)
            };
            let excess = disk.used - disk.total / 100 * ROOMY;
            let found = cluster.nearest(from, (excess, u64::MAX), |at| target(at).is_some());
            let Some((at, to)) = found.and_then(|at| Some((at, target(at)?))) else {
                let stays_full = Obstacle::StaysFull(broker.id, disk.id);
                self.obstacles.extend((!disk.fits(0, FULL)).then_some(stays_full));
                return;
            };
            self.cluster.move_to(at, from, to, ROOMY, Goal::FullDisk);
        }
    }

    /// Calls `transfer` for the most uneven pair of brokers, again and again. A pair for which it
    /// fails is not tried again.
    fn even_out(
        &mut self,
        band: Band,
        of: fn(Load) -> u64,
        transfer: impl Fn(&mut Placement, usize, usize) -> bool,
    ) {
        if !self.is_uneven(band, of) {
            return;
        }
        let (mut order, count) = (self.cluster.up.clone(), self.cluster.model.brokers.len());
        let mut exhausted = vec![false; count * count];
        loop {
            let value = |broker: usize| of(self.cluster.load(broker));
            order.sort_by_key(|broker| value(*broker));
            let pair = order.iter().rev().find_map(|from| {
                let lower = order.iter().take_while(|to| {
                    value(**to) + 1 < value(*from) && band.needs_transfer(value(*from), value(**to))
                });
                lower.map(|to| (*from, *to)).find(|(from, to)| !exhausted[from * count + to])
            });
            let Some((from, to)) = pair else { break };
            exhausted[from * count + to] = !transfer(&mut self.cluster, from, to);
        }
        for broker in order {
            let (value, id) =
                (of(self.cluster.load(broker)), self.cluster.model.brokers[broker].id);
            let lacks = band.is_outside(value) && (value as f64) < band.mean;
            if lacks
                && self.cluster.dir_for(broker, 1, ROOMY).is_none()
                && !self.obstacles.contains(&Obstacle::TakesNothing(id))
            {
                self.obstacles.push(Obstacle::TakesNothing(id));
            }
        }
    }

    /// Picks replicas by size, so that the bytes come out even too, without moves of their own.
    fn even_replicas(&mut self) {
        let (counts, bytes) = (self.count_band(|load| load.replicas), self.bytes_band());
        let wanted = move |load: Load| {
            let replicas = load.replicas as f64 - counts.mean;
            ((load.bytes as f64 - bytes.mean) / replicas.abs().max(1.0).copysign(replicas)).max(0.0)
        };
        self.even_out(
            counts,
            |load| load.replicas,
            |cluster, from, to| {
                let size =
                    f64::midpoint(wanted(cluster.load(from)), wanted(cluster.load(to))) as u64;
                let found = cluster
                    .nearest(from, (size, u64::MAX), |at| cluster.may_move(at, from, to, ROOMY));
                found.inspect(|at| cluster.move_to(*at, from, to, ROOMY, Goal::Replicas)).is_some()
            },
        );
    }

    fn even_bytes(&mut self) {
        let (counts, band) = (self.count_band(|load| load.replicas), self.bytes_band());
        self.even_out(
            band,
            |load| load.bytes,
            |cluster, from, to| {
                let (high, low) = (cluster.load(from), cluster.load(to));
                let gap = high.bytes - low.bytes;
                let need = (high.bytes as f64 - band.mean).min(band.mean - low.bytes as f64);
                let wanted = (need.max(band.narrow) as u64).min(gap / 2);
                // Where the counts allow no single move, a small replica goes the other way.
                let back = match counts.allows_one(high.replicas, low.replicas) {
                    true => None,
                    false => match cluster.on(to).find(|at| cluster.may_move(*at, to, from, ROOMY))
                    {
                        Some(at) => Some(at),
                        None => return false,
                    },
                };
                let returned = back.map_or(0, |at| cluster.partition(at).bytes);
                let worthwhile = returned + (returned / 8).max(gap / 10_000);
                let suits = |at| {
                    cluster.partition(at).bytes > worthwhile
                        && cluster.may_move(at, from, to, ROOMY)
                };
                let sizes = (returned + wanted, returned + gap / 5 * 4);
                let Some(at) = cluster.nearest(from, sizes, suits) else { return false };
                cluster.move_to(at, from, to, ROOMY, Goal::Bytes);
                back.into_iter().for_each(|at| cluster.move_to(at, to, from, ROOMY, Goal::Bytes));
                true
            },
        );
    }

    /// The preferred leader of `at`, and the replica with the least of `of`.
    fn leader_and_rival(&self, at: usize, of: fn(Load) -> u64) -> Option<(usize, usize)> {
        let (cluster, p) = (&self.cluster, self.cluster.partition(at));
        let up = p.places.iter().map(|place| place.broker);
        let up = up.filter(|b| p.is_movable && cluster.model.brokers[*b].state == State::Up);
        let leader = p.places.first()?.broker;
        let rival = up.min_by_key(|b| of(cluster.load(*b)))?;
        (cluster.model.brokers[leader].state == State::Up).then_some((leader, rival))
    }

    fn even_leaders(&mut self) {
        let of: fn(Load) -> u64 = |load| load.leaders;
        let band = self.count_band(of);
        let is_down = self.cluster.model.brokers.iter().any(|b| b.state == State::Down);
        if is_down || !self.is_uneven(band, of) {
            return;
        }
        // Those that move anyway cost no further election.
        let moved: Vec<_> = self.cluster.changed.keys().copied().collect();
        for _ in 0..SWEEPS {
            let mut is_done = true;
            for at in moved.iter().copied().chain(0..self.cluster.model.partitions.len()) {
                let Some((leader, rival)) = self.leader_and_rival(at, of) else { continue };
                let (high, low) = (of(self.cluster.load(leader)), of(self.cluster.load(rival)));
                if high > low + 1 && band.needs_transfer(high, low) {
                    self.cluster.prefer(at, rival, Goal::Leaders);
                    is_done = false;
                }
            }
            if is_done {
                break;
            }
        }
    }

    fn even_traffic(&mut self) {
        let of: fn(Load) -> u64 = |load| load.traffic;
        // Rates vary more than sizes.
        let (band, counts) = (self.band(of, (0.2, 0.05), NOISE), self.count_band(|l| l.leaders));
        if !self.is_uneven(band, of) {
            return;
        }
        let traffic = |cluster: &Placement, at: usize| cluster.partition(at).traffic;
        let all = 0..self.cluster.model.partitions.len();
        let mut busy: Vec<_> = all.filter(|at| traffic(&self.cluster, *at) > 0).collect();
        busy.sort_by_key(|at| std::cmp::Reverse(traffic(&self.cluster, *at)));
        let mut without_idle = BTreeSet::new();
        for at in busy {
            let Some((leader, rival)) = self.leader_and_rival(at, of) else { continue };
            let (cluster, rate) = (&self.cluster, traffic(&self.cluster, at));
            let (high, low) = (cluster.load(leader), cluster.load(rival));
            if high.traffic < low.traffic + rate + rate / 4 + 1
                || !band.needs_transfer(high.traffic, low.traffic)
                || without_idle.contains(&(leader, rival))
            {
                continue;
            }
            if !counts.allows_one(high.leaders, low.leaders) {
                let is_idle = |other: &usize| {
                    let p = cluster.partition(*other);
                    p.place_on(rival) == Some(0)
                        && p.place_on(leader).is_some()
                        && p.traffic <= rate / 2
                };
                let Some(idle) = cluster.on(rival).find(is_idle) else {
                    without_idle.insert((leader, rival));
                    continue;
                };
                self.cluster.prefer(idle, leader, Goal::Traffic);
            }
            self.cluster.prefer(at, rival, Goal::Traffic);
        }
    }

    fn even_directories(&mut self) {
        for broker in self.cluster.up.clone() {
            let mut threshold = 0.1;
            while let Some((at, to)) = self.directory_move(broker, threshold) {
                self.cluster.relocate(at, broker, to, Goal::Directories);
                threshold = 0.04;
            }
        }
    }

    /// The next move within `broker`, if a directory is further than `threshold` from its share,
    /// which goes by the size of its disk.
    fn directory_move(&self, broker: usize, threshold: f64) -> Option<(usize, Place)> {
        let dirs = &self.cluster.model.brokers[broker].dirs;
        let open = || dirs.iter().enumerate().filter(|(_, dir)| !dir.is_cordoned && dir.total > 0);
        let (bytes, total) =
            open().fold((0.0, 0.0), |sum, (_, d)| (sum.0 + d.bytes as f64, sum.1 + d.total as f64));
        let share = |at: usize| bytes * dirs[at].total as f64 / total;
        let excess = |at: &usize| dirs[*at].bytes as f64 - share(*at);
        let from = open().map(|(at, _)| at).max_by_key(|at| excess(at) as i64)?;
        let to = open().map(|(at, _)| at).min_by_key(|at| excess(at) as i64)?;
        let is_off = |at: usize| excess(&at).abs() > (share(at) * threshold).max(NOISE);
        if !is_off(from) && !is_off(to) {
            return None;
        }
        let gap = excess(&from) - excess(&to);
        let sizes = (excess(&from).min(-excess(&to)) as u64, (gap * 0.8) as u64);
        let suits = |at| {
            let p = self.cluster.partition(at);
            p.bytes as f64 > gap / 10_000.0
                && p.places.contains(&Place { broker, dir: Some(from) })
                && dirs[to].fits(p.bytes, ROOMY)
        };
        Some((self.cluster.nearest(broker, sizes, suits)?, Place { broker, dir: Some(to) }))
    }

    /// The difference between the cluster before and now, most urgent first.
    fn steps(&self) -> Vec<Step> {
        let brokers = &self.cluster.model.brokers;
        let id = |place: &Place| brokers[place.broker].id;
        let dir = |place: &Place| {
            place.dir.map_or(Uuid::UNASSIGNED_DIR, |dir| brokers[place.broker].dirs[dir].id)
        };
        let mut steps = Vec::new();
        for (at, (goal, before)) in &self.cluster.changed {
            let p = self.cluster.partition(*at);
            let step = |goal, change| Step { key: p.key, goal, bytes: p.bytes, change };
            if !before.iter().map(id).eq(p.places.iter().map(id)) {
                let to = p.places.iter().map(|place| (id(place), dir(place))).collect();
                let from = before.iter().map(id).collect();
                steps.push(step(*goal, Change::Replicas { from, to }));
            }
            for place in &p.places {
                if before.iter().any(|old| old.broker == place.broker && old.dir != place.dir) {
                    let goal = if *goal == Goal::FullDisk { *goal } else { Goal::Directories };
                    steps.push(step(goal, Change::Directory(id(place), dir(place))));
                }
            }
        }
        steps.sort_by_key(|step| step.goal);
        steps
    }
}
