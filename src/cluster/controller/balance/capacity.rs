//! Disk space: what a plan may use, and the check that a started move still fits.
//!
//! A plan is made from reports that are a second old, and runs for hours. Meanwhile producers
//! write, other programs use the disk, and operators reassign partitions. So the same account is
//! taken three times: for the plan, when a move starts, and with every tick while it copies.
//!
//! Invariants:
//! - Space belongs to a file system, not to a log directory. Its used bytes are those of `df`, plus
//!   what the replicas on their way to it have yet to copy, whoever ordered them.
//! - A plan never counts on space that its own steps free: a replica that has left is deleted
//!   `file.delete.delay.ms` later. So its steps may run in any order.
//! - A plan leaves a margin that the later checks do not, or a move could be reverted and planned
//!   again for ever.
//!
//! A move that no longer fits is reverted, not paused: its partial copy would hold the space that
//! the other partitions on that disk need. While no controller is active, the receiving broker
//! stops copying by itself (`replica/dirs/balanced`).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    model::{Broker, Dir},
    moves::receivers,
};
use crate::{
    base::{NodeId, Uuid},
    controller::{
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{BrokerRegistration, management::Goal, reverts::is_reverting},
    pb::controller as pb,
};

/// A disk that is fuller than this, in percent, is relieved. Evacuations may fill one up to here.
pub(super) const FULL: u64 = 90;
/// Other moves leave a disk at most so full.
pub(super) const ROOMY: u64 = 85;
/// A bound that everything meets.
pub(super) const UNBOUNDED: u64 = u64::MAX;
/// The part of a disk that a plan leaves below the bound. Brokers round their free space.
const MARGIN_PART: u64 = 200;

/// How full a move for `goal` may make its target, in percent.
pub(super) const fn bound(goal: Goal) -> u64 {
    if matches!(goal, Goal::Evacuate) { FULL } else { ROOMY }
}

/// What a replica of `bytes` takes on a disk, with its indexes.
pub(super) const fn footprint(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 64)
}

/// A file system of a broker.
#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    /// 0 if the file system does not report a size.
    pub(super) total: u64,
    /// By whomever, with the replicas that are on their way here.
    pub(super) used: u64,
    /// The part of `used` that the broker releases before the disk reaches a bound.
    pub(super) preallocated: u64,
    /// The part of `used` that the plan moves away.
    pub(super) leaving: u64,
    /// `used` still counts replicas that have left.
    pub(super) is_settling: bool,
}

impl Disk {
    fn limit(&self, percent: u64) -> u64 {
        if self.total == 0 { u64::MAX } else { (self.total / 100).saturating_mul(percent) }
    }

    /// Whether a plan may add a replica of `bytes` within `percent`.
    pub(super) fn fits(&self, bytes: u64, percent: u64) -> bool {
        let more = footprint(bytes).saturating_add(self.total / MARGIN_PART);
        self.used.saturating_add(more) <= self.limit(percent)
    }

    /// The bytes above `percent` once the planned replicas have left.
    pub(super) fn excess(&self, percent: u64) -> u64 {
        self.used.saturating_sub(self.leaving).saturating_sub(self.limit(percent))
    }

    /// Whether it will be over `percent` when the started moves and `more` bytes have arrived.
    pub(super) fn overflows(&self, more: u64, percent: u64) -> bool {
        self.used.saturating_sub(self.preallocated).saturating_add(more) > self.limit(percent)
    }
}

/// A replica that is being copied to a broker, or was at the broker's last report.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub(super) key: PartitionKey,
    pub(super) broker: NodeId,
    pub(super) dir: Uuid,
    /// What the last report of the disk does not include.
    pub(super) bytes: u64,
}

/// The disks of all registered brokers, with the started moves counted.
#[derive(Debug)]
pub(super) struct Capacity {
    pub(super) brokers: BTreeMap<NodeId, Broker>,
    arrivals: Vec<Arrival>,
}

impl Capacity {
    pub(super) fn disk(&mut self, broker: NodeId, dir: Uuid) -> Option<&mut Disk> {
        let Broker { dirs, disks, .. } = self.brokers.get_mut(&broker)?;
        match dirs.iter().find(|d| d.id == dir) {
            Some(dir) => disks.get_mut(dir.disk),
            None if dir.is_reserved() && disks.len() == 1 => disks.first_mut(),
            None => None,
        }
    }

    /// Counts a replica of `bytes` on each of `targets`, unless one would pass `percent`.
    pub(super) fn claim(&mut self, targets: &[(NodeId, Uuid)], bytes: u64, percent: u64) -> bool {
        let fits = targets.iter().all(|(broker, dir)| {
            self.disk(*broker, *dir).is_some_and(|disk| !disk.overflows(bytes, percent))
        });
        for (broker, dir) in targets.iter().filter(|_| fits) {
            if let Some(disk) = self.disk(*broker, *dir) {
                disk.used = disk.used.saturating_add(bytes);
            }
        }
        fits
    }
}

/// Where a broker cannot identify its file systems, equal numbers are taken for one.
fn is_shared(a: &pb::DirUsage, b: &pb::DirUsage) -> bool {
    a.file_system == b.file_system
        && (a.file_system != 0 || (a.total_bytes, a.free_bytes) == (b.total_bytes, b.free_bytes))
}

impl CommandContext<'_> {
    /// `broker` with its directories and disks as it last reported them, and no replicas.
    fn storage_of(&self, broker: &BrokerRegistration) -> Broker {
        let usage = &self.balancer.usage;
        let reported = usage.dirs(broker.id).unwrap_or_default();
        let (mut out, mut firsts) = (Broker::new(broker.id), Vec::<Option<&pb::DirUsage>>::new());
        for id in &broker.log_dirs {
            let report = reported.iter().find(|dir| uuid_of(&dir.id) == *id);
            let shares =
                |first: &Option<_>| first.zip(report).is_some_and(|(a, b)| is_shared(a, b));
            let at = firsts.iter().position(shares).unwrap_or_else(|| {
                firsts.push(report);
                out.disks.push(Disk::default());
                firsts.len() - 1
            });
            let disk = &mut out.disks[at];
            if let Some(r) = report {
                disk.total = r.total_bytes;
                disk.used = disk.used.max(r.total_bytes.saturating_sub(r.free_bytes));
                let preallocated = r.held.as_ref().map_or(0, |held| held.preallocated_bytes);
                disk.preallocated = disk.preallocated.saturating_add(preallocated);
            }
            disk.is_settling |= usage.settling.get(id).is_some_and(|until| *until > self.now.mono);
            let is_cordoned = broker.cordoned_dirs.iter().flatten().any(|dir| dir == id);
            let is_reported = report.is_some();
            out.dirs.push(Dir { id: *id, disk: at, is_cordoned, is_reported, ..Dir::default() });
        }
        out
    }

    fn arrivals(&self) -> Vec<Arrival> {
        let (image, usage) = (self.image(), &self.balancer.usage);
        let moves = image.management().moves();
        let mut all: BTreeSet<_> = usage.arriving().collect();
        for key in moves.keys().chain(self.index.reassigning()) {
            let Some(p) = image.topics().partition(key.0, key.1) else { continue };
            let brokers = moves.get(key).map_or_else(|| p.adding().to_vec(), |m| receivers(m, p));
            all.extend(brokers.into_iter().map(|broker| (*key, broker)));
        }
        let arrival = |(key, broker): (PartitionKey, NodeId)| {
            let p = image.topics().partition(key.0, key.1).filter(|p| !is_reverting(p))?;
            let assigned = p.directory(broker)?;
            let target = moves.get(&key).and_then(|m| m.directory).filter(|(on, _)| *on == broker);
            let bytes = usage.size(key).bytes.saturating_sub(usage.copied_to(key, broker));
            Some(Arrival { key, broker, dir: target.map_or(assigned, |(_, dir)| dir), bytes })
        };
        all.into_iter().filter_map(arrival).collect()
    }

    pub(super) fn capacity(&self) -> Capacity {
        let brokers = self.image().brokers().iter().map(|b| (b.id, self.storage_of(b)));
        let mut capacity = Capacity { brokers: brokers.collect(), arrivals: Vec::new() };
        for arrival in self.arrivals() {
            if let Some(disk) = capacity.disk(arrival.broker, arrival.dir) {
                disk.used = disk.used.saturating_add(arrival.bytes);
                capacity.arrivals.push(arrival);
            }
        }
        capacity
    }

    /// Reverts started moves until no disk would pass its bound: the least urgent first, and of
    /// those the ones with most to copy. Returns the space that is left.
    pub(super) fn revert_overflowing(&mut self) -> Capacity {
        let mut capacity = self.capacity();
        let moves = self.image().management().moves().clone();
        let started = capacity.arrivals.iter().filter(|arrival| arrival.bytes > 0);
        let mut started: Vec<_> = started.filter_map(|a| Some((*a, *moves.get(&a.key)?))).collect();
        started.sort_by_key(|(arrival, m)| Reverse((m.goal, arrival.bytes)));
        let mut reverted = BTreeSet::new();
        for (arrival, m) in started {
            let Some(disk) = capacity.disk(arrival.broker, arrival.dir) else { continue };
            if !reverted.contains(&arrival.key) {
                if !disk.overflows(0, bound(m.goal)) {
                    continue;
                }
                let blocker = self.overflow_blocker(&arrival, bound(m.goal));
                if !self.revert(arrival.key, &m) {
                    continue;
                }
                reverted.insert(arrival.key);
                self.note_revert(&arrival, blocker);
            }
            disk.used = disk.used.saturating_sub(arrival.bytes);
        }
        capacity
    }
}
