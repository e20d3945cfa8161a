//! Decides which replicas move. Goals are met in the order of [`Goal`], and none undoes an earlier
//! one.
//!
//! Work on a goal starts only when a broker is outside a wide band around the mean, and goes on
//! until all are within a narrow one, or no move gains enough. So a second run moves nothing.

use std::collections::BTreeSet;

use super::{
    capacity::{FULL, ROOMY, UNBOUNDED},
    model::{Load, Model, MoveBlocker, OfflineReplica, Place, State},
    placement::Placement,
    sizes::SizeVariation,
};
use crate::{
    base::{NodeId, Uuid},
    controller::index::PartitionKey,
    metadata::management::Goal,
};

/// Differences below this many bytes, or bytes a second, are noise.
const NOISE: f64 = (1 << 20) as f64;
/// Sweeps over all partitions for one goal of leadership.
const SWEEPS: usize = 8;

/// What a plan is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// It only empties the brokers that leave.
    Evacuate,
    /// It also spreads the leaderships of those brokers. It touches no other partition.
    Drain,
    /// All goals, by the sizes of this moment.
    Run,
    /// All goals, but no imbalance of bytes that retention may undo.
    Auto,
}

/// What becomes of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    /// Other replicas, or another order, each with its directory.
    Replicas { from: Vec<NodeId>, to: Vec<(NodeId, Uuid)> },
    /// One replica goes to another directory of its broker. For [`Goal::Evacuate`] its old one has
    /// failed, and it is copied from the leader.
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
    /// The brokers that get a copy, each with its directory.
    pub(super) fn targets(&self) -> Vec<(NodeId, Uuid)> {
        match &self.change {
            Change::Replicas { from, to } => {
                to.iter().copied().filter(|(id, _)| !from.contains(id)).collect()
            }
            Change::Directory(broker, dir) => vec![(*broker, *dir)],
        }
    }

    pub(super) fn receivers(&self) -> Vec<NodeId> {
        self.targets().into_iter().map(|(broker, _)| broker).collect()
    }
}

/// What keeps a goal from being met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Every broker that could take this replica has one already.
    TooFewBrokers(PartitionKey, NodeId),
    /// No disk has space for this replica.
    NoSpace(PartitionKey, NodeId),
    /// This replica should be replaced, but its partition cannot move.
    Blocked(PartitionKey, NodeId, MoveBlocker),
    /// No directory can take this replica, whose own has failed.
    StaysOffline(PartitionKey, NodeId),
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

/// A replica that goes from one broker to another, and perhaps one that goes the other way.
struct Transfer {
    at: usize,
    back: Option<usize>,
}

struct Planner {
    cluster: Placement,
    scope: Scope,
    obstacles: Vec<Obstacle>,
}

/// Empties the brokers that leave. If all goals count, it also replaces the replicas of dead brokers
/// and failed directories, and then meets the other goals.
pub(super) fn plan(mut model: Model, scope: Scope) -> Plan {
    let balances = matches!(scope, Scope::Run | Scope::Auto);
    let offline = std::mem::take(&mut model.offline);
    let mut planner = Planner { cluster: Placement::new(model), scope, obstacles: Vec::new() };
    planner.evacuate(|state| state == State::Leaving || (balances && state == State::Dead));
    if balances {
        planner.replace_offline(offline);
    }
    // The means would be wrong without a broker that comes back.
    if balances && planner.cluster.model.brokers.iter().all(|b| b.state != State::Down) {
        planner.spread_over_racks();
        planner.relieve_full_disks();
        planner.even_replicas();
        planner.even_bytes();
        planner.even_leaders(planner.all_moved_first());
        planner.even_traffic();
        planner.even_directories();
    } else if scope != Scope::Evacuate {
        planner.even_leaders(planner.led_by_leaving());
    }
    let steps = planner.steps();
    Plan { steps, obstacles: planner.obstacles, after: planner.cluster.model }
}

impl Scope {
    /// The part of the `gap` between a fuller and an emptier place that is worth closing.
    fn lasting(self, gap: u64, fuller: SizeVariation, emptier: SizeVariation) -> u64 {
        match self {
            Self::Auto => gap.saturating_sub(fuller.down).saturating_sub(emptier.up),
            Self::Evacuate | Self::Drain | Self::Run => gap,
        }
    }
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
        let Model { brokers, partitions, .. } = &self.cluster.model;
        for p in partitions {
            let Some(move_blocker) =
                p.move_blocker.filter(|move_blocker| *move_blocker != MoveBlocker::Busy)
            else {
                continue;
            };
            let held = p.places.iter().map(|place| &brokers[place.broker]);
            let held = held.filter(|broker| leaves(broker.state));
            self.obstacles
                .extend(held.map(|broker| Obstacle::Blocked(p.key, broker.id, move_blocker)));
        }
        let brokers = brokers.iter().enumerate();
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

    /// Prefers another directory of the same broker, which keeps the racks and the balance.
    fn replace_offline(&mut self, mut offline: Vec<OfflineReplica>) {
        offline.sort_by_key(|r| std::cmp::Reverse(self.cluster.partition(r.partition).bytes));
        for OfflineReplica { partition: at, broker: from, .. } in offline {
            let (cluster, p) = (&self.cluster, self.cluster.partition(at));
            let (key, id) = (p.key, cluster.model.brokers[from].id);
            let has_space = |to| cluster.dir_for(to, p.bytes, FULL).is_some();
            let elsewhere =
                || self.best_target(at, from, |to| p.place_on(to).is_none() && has_space(to));
            match (p.move_blocker, Some(from).filter(|from| has_space(*from)).or_else(elsewhere)) {
                (Some(MoveBlocker::Busy), _) => {}
                (Some(move_blocker), _) => {
                    self.obstacles.push(Obstacle::Blocked(key, id, move_blocker))
                }
                (None, None) => self.obstacles.push(Obstacle::StaysOffline(key, id)),
                (None, Some(to)) => {
                    self.cluster.move_to(at, from, to, FULL, Goal::Evacuate);
                    self.cluster.pin(at);
                }
            }
        }
    }

    fn spread_over_racks(&mut self) {
        if !self.cluster.knows_racks {
            return;
        }
        let rack = |cluster: &Placement, broker: usize| cluster.model.brokers[broker].rack;
        let racks: BTreeSet<_> = self.cluster.up.iter().map(|b| rack(&self.cluster, *b)).collect();
        for at in 0..self.cluster.model.partitions.len() {
            while self.cluster.partition(at).is_movable() {
                let (cluster, places) = (&self.cluster, &self.cluster.partition(at).places);
                let peers = |place: &Place| {
                    let own = rack(cluster, place.broker);
                    places.iter().filter(|other| rack(cluster, other.broker) == own).count()
                };
                let doubled = places.iter().filter(|place| peers(place) > 1).map(|p| p.broker);
                let Some(from) = doubled.max_by_key(|b| cluster.load(*b).replicas) else { break };
                let is_used =
                    |r: &Option<usize>| places.iter().any(|p| rack(cluster, p.broker) == *r);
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
            for at in 0..self.cluster.model.brokers[from].disks.len() {
                let disk = &self.cluster.model.brokers[from].disks[at];
                if disk.excess(FULL) > 0 && !disk.is_settling {
                    self.relieve(from, at);
                }
            }
        }
    }

    fn relieve(&mut self, from: usize, full: usize) {
        loop {
            let (cluster, broker) = (&self.cluster, &self.cluster.model.brokers[from]);
            let disk = &broker.disks[full];
            if disk.excess(ROOMY) == 0 {
                return;
            }
            let is_here = |place: &Place| {
                place.broker == from && place.dir.is_some_and(|dir| broker.dirs[dir].disk == full)
            };
            let target = |at: usize| {
                let p = cluster.partition(at);
                let here = (p.bytes > 0 && p.places.iter().any(is_here)).then_some(from)?;
                let elsewhere =
                    || self.best_target(at, from, |to| cluster.may_move(at, from, to, ROOMY));
                cluster.dir_for(here, p.bytes, ROOMY).map(|_| here).or_else(elsewhere)
            };
            let sizes = (disk.excess(ROOMY), u64::MAX);
            let found = cluster.nearest(from, sizes, |at| target(at).is_some());
            let Some((at, to)) = found.and_then(|at| Some((at, target(at)?))) else {
                let dir = broker.dirs.iter().find(|dir| dir.disk == full && disk.excess(FULL) > 0);
                self.obstacles.extend(dir.map(|dir| Obstacle::StaysFull(broker.id, dir.id)));
                return;
            };
            self.cluster.move_to(at, from, to, ROOMY, Goal::FullDisk);
        }
    }

    /// Makes the transfer that `find` returns for the most uneven pair of brokers and a bound of
    /// their disks, again and again. A pair without one is not tried again.
    fn even_out(
        &mut self,
        (goal, band): (Goal, Band),
        of: fn(Load) -> u64,
        find: impl Fn(&Placement, (usize, usize), u64) -> Option<Transfer>,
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
            let Some(Transfer { at, back }) = find(&self.cluster, (from, to), ROOMY) else {
                exhausted[from * count + to] = true;
                continue;
            };
            self.cluster.move_to(at, from, to, ROOMY, goal);
            back.into_iter().for_each(|at| self.cluster.move_to(at, to, from, ROOMY, goal));
        }
        let cluster = &self.cluster;
        for to in order.iter().copied() {
            let (value, id) = (of(cluster.load(to)), cluster.model.brokers[to].id);
            let lacks = band.is_outside(value) && (value as f64) < band.mean;
            let is_too_large = |from: &usize| {
                let transfer = || find(cluster, (*from, to), UNBOUNDED);
                value + 1 < of(cluster.load(*from))
                    && transfer().is_some_and(|t| !cluster.may_move(t.at, *from, to, ROOMY))
            };
            if lacks
                && (cluster.dir_for(to, 1, ROOMY).is_none() || order.iter().any(is_too_large))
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
            (Goal::Replicas, counts),
            |load| load.replicas,
            |cluster, (from, to), percent| {
                let size =
                    f64::midpoint(wanted(cluster.load(from)), wanted(cluster.load(to))) as u64;
                let suits = |at| cluster.may_move(at, from, to, percent);
                Some(Transfer { at: cluster.nearest(from, (size, u64::MAX), suits)?, back: None })
            },
        );
    }

    fn even_bytes(&mut self) {
        let (counts, band) = (self.count_band(|load| load.replicas), self.bytes_band());
        let scope = self.scope;
        self.even_out(
            (Goal::Bytes, band),
            |load| load.bytes,
            |cluster, (from, to), percent| {
                let (high, low) = (cluster.load(from), cluster.load(to));
                let gap = scope.lasting(high.bytes - low.bytes, high.variation, low.variation);
                let need = (high.bytes as f64 - band.mean).min(band.mean - low.bytes as f64);
                let wanted = (need.max(band.narrow) as u64).min(gap / 2);
                // Where the counts allow no single move, a small replica goes the other way.
                let back = match counts.allows_one(high.replicas, low.replicas) {
                    true => None,
                    false => {
                        Some(cluster.on(to).find(|at| cluster.may_move(*at, to, from, percent))?)
                    }
                };
                let returned = back.map_or(0, |at| cluster.partition(at).bytes);
                let worthwhile = returned + (returned / 8).max(gap / 10_000);
                let suits = |at| {
                    cluster.partition(at).bytes > worthwhile
                        && cluster.may_move(at, from, to, percent)
                };
                let sizes = (returned + wanted, returned + gap / 5 * 4);
                Some(Transfer { at: cluster.nearest(from, sizes, suits)?, back })
            },
        );
    }

    /// The preferred leader of `at`, and the replica with the least of `of`.
    fn leader_and_rival(&self, at: usize, of: fn(Load) -> u64) -> Option<(usize, usize)> {
        let (cluster, p) = (&self.cluster, self.cluster.partition(at));
        let up = p.places.iter().map(|place| place.broker);
        let up = up.filter(|b| p.is_movable() && cluster.model.brokers[*b].state == State::Up);
        let leader = p.places.first()?.broker;
        let rival = up.min_by_key(|b| of(cluster.load(*b)))?;
        (cluster.model.brokers[leader].state == State::Up).then_some((leader, rival))
    }

    /// Those that move anyway cost no further election.
    fn all_moved_first(&self) -> Vec<usize> {
        self.cluster.changed.keys().copied().chain(0..self.cluster.model.partitions.len()).collect()
    }

    fn led_by_leaving(&self) -> Vec<usize> {
        let leaves = |place: &Place| self.cluster.model.brokers[place.broker].state != State::Up;
        let changed = self.cluster.changed.iter();
        changed.filter(|(_, (_, old))| old.first().is_some_and(leaves)).map(|(at, _)| *at).collect()
    }

    fn even_leaders(&mut self, partitions: Vec<usize>) {
        let of: fn(Load) -> u64 = |load| load.leaders;
        let band = self.count_band(of);
        let is_down = self.cluster.model.brokers.iter().any(|b| b.state == State::Down);
        if is_down || !self.is_uneven(band, of) {
            return;
        }
        for _ in 0..SWEEPS {
            let mut is_done = true;
            for at in partitions.iter().copied() {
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
        let host = &self.cluster.model.brokers[broker];
        let dirs = &host.dirs;
        let open =
            || (0..dirs.len()).filter(|at| dirs[*at].takes_replicas() && host.size_of(*at) > 0);
        let bytes: f64 = open().map(|at| dirs[at].bytes as f64).sum();
        let total: f64 = open().map(|at| host.size_of(at) as f64).sum();
        let share = |at: usize| bytes * host.size_of(at) as f64 / total;
        let excess = |at: &usize| dirs[*at].bytes as f64 - share(*at);
        let from = open().max_by_key(|at| excess(at) as i64)?;
        let to = open().min_by_key(|at| excess(at) as i64)?;
        let is_off = |at: usize| excess(&at).abs() > (share(at) * threshold).max(NOISE);
        if !is_off(from) && !is_off(to) {
            return None;
        }
        let gap = (excess(&from) - excess(&to)) as u64;
        let gap = self.scope.lasting(gap, dirs[from].variation, dirs[to].variation) as f64;
        let sizes = (excess(&from).min(-excess(&to)) as u64, (gap * 0.8) as u64);
        let suits = |at| {
            let p = self.cluster.partition(at);
            p.bytes as f64 > gap / 10_000.0
                && p.places.contains(&Place { broker, dir: Some(from) })
                && host.disk_of(to).fits(p.bytes, ROOMY)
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
                let old = before.iter().find(|old| old.broker == place.broker);
                let goal = match (old.filter(|old| old.dir != place.dir).map(|old| old.dir), goal) {
                    (None, _) => continue,
                    (Some(None), Goal::Evacuate) | (_, Goal::FullDisk) => *goal,
                    _ => Goal::Directories,
                };
                steps.push(step(goal, Change::Directory(id(place), dir(place))));
            }
        }
        steps.sort_by_key(|step| step.goal);
        steps
    }
}
