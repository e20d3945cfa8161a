//! A model that the planner changes: which moves are allowed, and which replica suits one best.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    capacity::footprint,
    model::{Load, Model, MoveBlocker, Partition, Place, State},
};
use crate::metadata::management::Goal;

/// A movable replica in a broker's index: its size, a number that shuffles equal sizes, its
/// partition.
type Entry = (u64, u32, usize);

/// Spreads neighbours, so that a topic's partitions are not taken one after the other.
const fn shuffle(n: usize) -> u32 {
    (n as u32).wrapping_mul(0x9e37_79b1)
}

#[derive(Debug)]
pub(super) struct Placement {
    pub(super) model: Model,
    /// The brokers that take replicas.
    pub(super) up: Vec<usize>,
    by_size: Vec<BTreeSet<Entry>>,
    /// Each changed partition, with its first reason and its places before.
    pub(super) changed: BTreeMap<usize, (Goal, Vec<Place>)>,
    changes: usize,
    pub(super) knows_racks: bool,
}

impl Placement {
    pub(super) fn new(model: Model) -> Self {
        let mut entries = vec![Vec::new(); model.brokers.len()];
        for (at, p) in model.partitions.iter().enumerate().filter(|(_, p)| p.is_movable()) {
            p.places
                .iter()
                .for_each(|place| entries[place.broker].push((p.bytes, shuffle(at), at)));
        }
        let up =
            (0..model.brokers.len()).filter(|b| model.brokers[*b].state == State::Up).collect();
        let by_size = entries.into_iter().map(BTreeSet::from_iter).collect();
        let knows_racks = model.knows_racks();
        Self { model, up, by_size, changed: BTreeMap::new(), changes: 0, knows_racks }
    }

    pub(super) fn load(&self, broker: usize) -> Load {
        self.model.brokers[broker].load
    }

    pub(super) fn partition(&self, at: usize) -> &Partition {
        &self.model.partitions[at]
    }

    /// The movable partitions on `broker`, smallest first.
    pub(super) fn on(&self, broker: usize) -> impl DoubleEndedIterator<Item = usize> + '_ {
        self.by_size[broker].iter().map(|entry| entry.2)
    }

    /// The partition on `broker` whose size is nearest to `wanted`, among those of at most `max`
    /// bytes that `suits` accepts.
    pub(super) fn nearest(
        &self,
        broker: usize,
        (wanted, max): (u64, u64),
        suits: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let (all, wanted) = (&self.by_size[broker], wanted.min(max));
        let edge = (wanted, 0, 0);
        let around = [all.range(..edge).next_back(), all.range(edge..).next()];
        let sizes = around.into_iter().flatten().map(|entry| entry.0).filter(|size| *size <= max);
        // Among equal sizes each search starts elsewhere, or all would first pass those that the
        // earlier ones have rejected.
        let start = (sizes.min_by_key(|size| size.abs_diff(wanted))?, shuffle(self.changes), 0);
        let mut below = all.range(..start).rev().peekable();
        let mut above = all.range(start..).take_while(|entry| entry.0 <= max).peekable();
        loop {
            let distance =
                |entry: Option<&&Entry>| entry.map_or(u64::MAX, |e| e.0.abs_diff(wanted));
            let is_below = distance(below.peek()) < distance(above.peek());
            let entry = if is_below { below.next() } else { above.next() }?;
            if suits(entry.2) {
                return Some(entry.2);
            }
        }
    }

    /// How many racks partition `at` would gain or lose if its replica on `from` were on `to`.
    /// While some brokers have no rack nothing is a gain, and only a known rack twice is a loss.
    pub(super) fn rack_gain(&self, at: usize, from: usize, to: usize) -> i8 {
        let rack = |broker: usize| self.model.brokers[broker].rack;
        let others = || self.partition(at).places.iter().filter(|place| place.broker != from);
        let is_new = |broker| {
            rack(broker).is_none() || others().all(|place| rack(place.broker) != rack(broker))
        };
        let gain = i8::from(is_new(to)) - i8::from(is_new(from));
        if self.knows_racks { gain } else { gain.min(0) }
    }

    /// The emptiest directory of `broker` that is at most `percent` full with `bytes` more.
    pub(super) fn dir_for(&self, broker: usize, bytes: u64, percent: u64) -> Option<usize> {
        let broker = &self.model.brokers[broker];
        let open = broker.dirs.iter().enumerate();
        let open = open
            .filter(|(at, dir)| dir.takes_replicas() && broker.disk_of(*at).fits(bytes, percent));
        let filled = |bytes: u64, total: u64| (u128::from(bytes) << 40) / u128::from(total.max(1));
        // Empty partitions will grow, so they are spread by count.
        let best = open.min_by_key(|(at, dir)| match bytes {
            0 => (0, dir.replicas),
            _ => (filled(dir.bytes, broker.size_of(*at)), dir.replicas),
        });
        best.map(|(at, _)| at)
    }

    /// Whether the replica of `at` on `from` may go to `to` without losing a rack or filling a disk
    /// beyond `percent`.
    pub(super) fn may_move(&self, at: usize, from: usize, to: usize, percent: u64) -> bool {
        let p = self.partition(at);
        p.place_on(to).is_none()
            && self.rack_gain(at, from, to) >= 0
            && self.dir_for(to, p.bytes, percent).is_some()
    }

    fn change(&mut self, at: usize, goal: Goal, edit: impl FnOnce(&mut Vec<Place>)) {
        self.changes += 1;
        self.changed.entry(at).or_insert_with(|| (goal, self.model.partitions[at].places.clone()));
        self.model.count(at, u64::saturating_sub);
        edit(&mut self.model.partitions[at].places);
        self.model.count(at, u64::saturating_add);
    }

    /// Moves the replica of `at` on `from` to `to`, which may be another directory of that broker.
    pub(super) fn relocate(&mut self, at: usize, from: usize, to: Place, goal: Goal) {
        let Some(position) = self.partition(at).place_on(from) else { return };
        let (old, bytes) = (self.partition(at).places[position], self.partition(at).bytes);
        self.change(at, goal, |places| places[position] = to);
        for (place, arrives) in [(old, false), (to, true)] {
            let is_original = self.changed.get(&at).is_some_and(|(_, was)| was.contains(&place));
            let broker = &mut self.model.brokers[place.broker];
            let Some(disk) = place.dir.map(|dir| &mut broker.disks[broker.dirs[dir].disk]) else {
                continue;
            };
            // The space of a replica that exists stays in use until the move is long over.
            match (is_original, arrives) {
                (true, false) => disk.leaving = disk.leaving.saturating_add(bytes),
                (true, true) => disk.leaving = disk.leaving.saturating_sub(bytes),
                (false, true) => disk.used = disk.used.saturating_add(footprint(bytes)),
                (false, false) => disk.used = disk.used.saturating_sub(footprint(bytes)),
            }
        }
        self.by_size[from].remove(&(bytes, shuffle(at), at));
        self.by_size[to.broker].insert((bytes, shuffle(at), at));
    }

    /// As [`Placement::relocate`], to the best directory of another broker.
    pub(super) fn move_to(&mut self, at: usize, from: usize, to: usize, percent: u64, goal: Goal) {
        let dir = self.dir_for(to, self.partition(at).bytes, percent);
        self.relocate(at, from, Place { broker: to, dir }, goal);
    }

    /// Keeps the rest of the plan from changing partition `at`.
    pub(super) fn pin(&mut self, at: usize) {
        let p = &mut self.model.partitions[at];
        p.move_blocker = Some(MoveBlocker::Busy);
        for place in &p.places {
            self.by_size[place.broker].remove(&(p.bytes, shuffle(at), at));
        }
    }

    /// Makes the replica of `at` on `broker` the preferred leader.
    pub(super) fn prefer(&mut self, at: usize, broker: usize, goal: Goal) {
        if let Some(position) = self.partition(at).place_on(broker) {
            self.change(at, goal, |places| places[..=position].rotate_right(1));
        }
    }
}
