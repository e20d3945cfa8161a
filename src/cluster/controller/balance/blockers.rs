//! Why an operation does not advance, as the operator reads it: the obstacles of the last plan, the
//! started moves that copy nothing, and those that were reverted for lack of space.

use super::{
    capacity::{Arrival, FULL, ROOMY},
    model::MoveBlocker,
    moves::{FREED_AFTER_MS, receivers},
    planner::{Obstacle, Plan},
};
use crate::{
    base::{Mono, NodeId, Uuid},
    controller::{
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{PartitionRegistration, reverts::is_reverting},
};

/// Blockers of one kind that are named.
const NAMED_MAX: usize = 10;
/// A move that copies nothing for so long is named,
const IDLE_MS: i64 = 30_000;
/// plus the time for which the throttle delays the fetch after one of this size.
const FETCH_BYTES: u64 = 10 << 20;

#[derive(Debug, Clone)]
pub(super) struct Blocker {
    /// The brokers whose decommission it blocks; empty for all.
    nodes: Vec<NodeId>,
    pub(super) text: String,
}

/// Whether a move has copied everything, and waits for the check before it removes a replica. For a
/// large log that takes longer than any timeout.
pub(super) fn is_read_back(p: &PartitionRegistration) -> bool {
    let has_copied = p.adding().iter().all(|broker| p.isr.contains(broker));
    has_copied && !p.removing().is_empty()
}

impl Blocker {
    pub(super) const fn general(text: String) -> Self {
        Self { nodes: Vec::new(), text }
    }

    pub(super) fn concerns(&self, node: NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains(&node)
    }
}

/// A move that was reverted for lack of space.
#[derive(Debug)]
pub(super) struct Reverted {
    pub(super) key: PartitionKey,
    /// It is shown until its copy has been deleted.
    until: Mono,
    blocker: Blocker,
}

impl CommandContext<'_> {
    pub(super) fn partition_name(&self, (topic, partition): PartitionKey) -> String {
        let name = self.image().topics().by_id(topic).map_or("", |topic| &topic.name);
        format!("{name}-{partition}")
    }

    pub(super) fn dir_name(&self, broker: NodeId, dir: Uuid) -> String {
        let dirs = self.balancer.usage.dirs(broker).unwrap_or_default();
        let found = dirs.iter().find(|usage| uuid_of(&usage.id) == dir);
        found.map_or_else(|| dir.to_string(), |usage| usage.path.clone())
    }

    fn move_blocker_text(&self, key: PartitionKey, move_blocker: MoveBlocker) -> String {
        let name = self.partition_name(key);
        let p = self.image().topics().partition(key.0, key.1);
        match move_blocker {
            MoveBlocker::Busy if p.is_some_and(|p| is_reverting(p)) => format!(
                "the cancelled reassignment of {name} keeps its new replicas until the original \
                 ones are in sync and read back: start their brokers, or reassign the partition \
                 to running ones"
            ),
            MoveBlocker::Busy => {
                format!("{name} is in a manual reassignment: wait for it, or cancel it")
            }
            MoveBlocker::NoLeader => format!(
                "{name} has no leader to copy from: start its in-sync replicas, run an unclean \
                 election, or delete the topic"
            ),
            MoveBlocker::Corrupt => format!(
                "{name} cannot be copied: its leader's log is corrupt. If no replica can repair it \
                 (`vltava doctor`), give up the corrupt range with `vltava scrub --skip`"
            ),
        }
    }

    pub(super) fn obstacle_blocker(&self, obstacle: Obstacle) -> Blocker {
        let (broker, text) = match obstacle {
            Obstacle::TooFewBrokers(key, broker) => (
                broker,
                format!(
                    "{} cannot leave broker {broker}: there are too few brokers for its \
                     replication factor. Add a broker, or lower the factor with `vltava topic \
                     alter TOPIC... --replication-factor N`",
                    self.partition_name(key)
                ),
            ),
            Obstacle::NoSpace(key, broker) => (
                broker,
                format!(
                    "{} cannot leave broker {broker}: no log directory that could take it has \
                     space and is not cordoned. Add a disk or a broker, or lower retention",
                    self.partition_name(key)
                ),
            ),
            Obstacle::Blocked(key, broker, move_blocker) => {
                (broker, self.move_blocker_text(key, move_blocker))
            }
            Obstacle::StaysOffline(key, broker) => (
                broker,
                format!(
                    "the replica of {} on broker {broker} is in a failed log directory, and no \
                     other directory can take it. Replace the disk, or add a broker",
                    self.partition_name(key)
                ),
            ),
            Obstacle::StaysFull(broker, dir) => (
                broker,
                format!(
                    "{} on broker {broker} stays over {FULL} % full: no other disk has space for \
                     its replicas. Add a disk or a broker, or lower retention",
                    self.dir_name(broker, dir)
                ),
            ),
            Obstacle::TakesNothing(broker) => (
                broker,
                format!(
                    "broker {broker} cannot take replicas: all its log directories would be over \
                     {ROOMY} % full, or are cordoned or stalled"
                ),
            ),
        };
        Blocker { nodes: vec![broker], text }
    }

    pub(super) fn plan_blockers(&self, plan: &Plan) -> Vec<Blocker> {
        let named = plan.obstacles.iter().take(NAMED_MAX);
        let mut named: Vec<_> = named.map(|obstacle| self.obstacle_blocker(*obstacle)).collect();
        let more = plan.obstacles.len().saturating_sub(NAMED_MAX);
        named.extend((more > 0).then(|| Blocker::general(format!("and {more} more"))));
        named
    }

    fn replicas_of(&self, key: PartitionKey) -> Vec<NodeId> {
        let p = self.image().topics().partition(key.0, key.1);
        p.map(|p| p.replicas.to_vec()).unwrap_or_default()
    }

    /// To be called before the move is reverted.
    pub(super) fn overflow_blocker(&self, arrival: &Arrival, percent: u64) -> Blocker {
        let Arrival { key, broker, dir, .. } = *arrival;
        let text = format!(
            "the move of {} was reverted: it would fill {} on broker {broker} beyond {percent} %. \
             Free space there, or add a disk or a broker",
            self.partition_name(key),
            self.dir_name(broker, dir)
        );
        Blocker { nodes: self.replicas_of(key), text }
    }

    pub(super) fn note_revert(&mut self, arrival: &Arrival, blocker: Blocker) {
        let (until, balancer) = (self.now.mono.after_ms(FREED_AFTER_MS), &mut *self.balancer);
        balancer.usage.settling.insert(arrival.dir, until);
        balancer.reverted.insert(0, Reverted { key: arrival.key, until, blocker });
        balancer.reverted.truncate(NAMED_MAX);
        // The other steps rest on the same wrong assumption.
        balancer.queue.clear();
        balancer.next_plan = self.now.mono;
    }

    /// The started moves that do not advance.
    pub(super) fn move_blockers(&self) -> Vec<Blocker> {
        let pause_ms = i64::try_from(FETCH_BYTES * 1000 / self.throttle().max(1)).unwrap_or(0);
        let (image, mut capacity) = (self.image(), self.capacity());
        let blocked = image.management().moves().iter().filter_map(|(key, m)| {
            let p = image.topics().partition(key.0, key.1)?;
            let (name, progress) = (|| self.partition_name(*key), self.balancer.progress.get(key)?);
            let full = m.directory.filter(|(broker, dir)| {
                capacity.disk(*broker, *dir).is_some_and(|disk| disk.overflows(0, FULL))
            });
            let text = if m.directory.is_none() && self.has_corrupt_leader(*key, p) {
                self.move_blocker_text(*key, MoveBlocker::Corrupt)
            } else if let Some(broker) = self.awaited_replicas(*key).first() {
                format!(
                    "the move of {} would leave fewer than min.insync.replicas replicas in sync, \
                     and waits for broker {broker}: start it, or run `vltava decommission \
                     {broker}`",
                    name()
                )
            } else if let Some((broker, dir)) = full {
                format!(
                    "the copy of {} stops when {} on broker {broker} is {FULL} % full. Free space \
                     there, or lower retention",
                    name(),
                    self.dir_name(broker, dir)
                )
            } else if progress.1.after_ms(IDLE_MS + pause_ms) > self.now.mono {
                return None;
            } else if is_reverting(p) {
                format!(
                    "the reverted move of {} keeps its new replicas until the original ones are in \
                     sync and read back: if that lasts, see its leader's log, or reassign it",
                    name()
                )
            } else if let Some(leader) = p.leader.filter(|_| is_read_back(p)) {
                format!(
                    "the move of {} waits until its new copy is synced and read back: if that \
                     lasts, the log of broker {leader} says why",
                    name()
                )
            } else {
                let brokers: Vec<_> = receivers(m, p).iter().map(ToString::to_string).collect();
                format!(
                    "the move of {} copies nothing: check the log and the disk of broker {}, and \
                     its connection to the leader",
                    name(),
                    brokers.join(", ")
                )
            };
            Some(Blocker { nodes: p.replicas.to_vec(), text })
        });
        blocked.take(NAMED_MAX).collect()
    }

    /// Everything that holds the current work back.
    pub(super) fn blockers(&self) -> Vec<Blocker> {
        let reverted = self.balancer.reverted.iter().filter(|r| self.now.mono < r.until);
        let mut all = self.move_blockers();
        all.extend(reverted.map(|r| r.blocker.clone()));
        all.extend_from_slice(&self.balancer.blockers);
        all
    }
}
