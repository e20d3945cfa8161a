//! `acknowledged`: whoever begins to serve as the leader has everything that was committed, and
//! everything that was acknowledged with acks=all.
//!
//! One exception: all replicas have crashed, the last leader's disk has dropped records that are
//! newer than its manifest, and another replica stays silent for a whole session. No report differs
//! from those of an intact cluster that restarts without one broker, which must get a leader. The
//! run ends there. An election that does not wait is still found (`ShortReplicaElected`).

use std::collections::{BTreeMap, BTreeSet};

use vltava_app::{
    base::{LeaderEpoch, NodeId, Uuid},
    metadata::Delta,
    pb::controller::HeartbeatRequest,
    replica::table::Slot,
};

use crate::{broker::Seen, net::Key, plan::MS, schema::SESSION_MS, world::World};

const ID: &str = "acknowledged";
/// A session, by the fastest clock that a controller has.
const WAIT_US: u64 = SESSION_MS as u64 * MS * 95 / 100;

/// What the controllers could know in unclean recoveries.
#[derive(Debug, Default)]
pub struct Recoveries {
    /// When a log was first reported, by controller epoch, broker epoch and leader epoch.
    reported: BTreeMap<(Key, i32, i64, LeaderEpoch), u64>,
    /// Elections that have waited in vain for a replica.
    timed_out: BTreeSet<(Key, LeaderEpoch)>,
}

impl Recoveries {
    pub fn hear(&mut self, controller_epoch: i32, heartbeat: &HeartbeatRequest, now: u64) {
        for log in heartbeat.report.iter().flat_map(|report| &report.logs) {
            let key = (Uuid(log.topic_id[..].try_into().unwrap()), log.partition);
            let report = (key, controller_epoch, heartbeat.broker_epoch, log.leader_epoch);
            self.reported.entry(report).or_insert(now);
        }
    }

    pub fn commit(&mut self, controller_epoch: i32, delta: &Delta, now: u64) {
        for d in delta.changed_partitions() {
            let key = (d.topic_id, d.partition);
            let Some((old, new)) = d.old.zip(d.new) else { continue };
            // A report that arrives during the commit comes too late.
            let age = |broker: &NodeId| {
                let epoch = delta.image().brokers().get(*broker)?.epoch;
                let since = self.reported.get(&(key, controller_epoch, epoch, old.leader_epoch))?;
                Some(now - since).filter(|age| *age > crate::quorum::ONE_ROUND)
            };

            let has_waited = old.last_known_elr().first().and_then(age) >= Some(WAIT_US);
            if has_waited && old.replicas.iter().any(|broker| age(broker).is_none()) {
                self.timed_out.insert((key, new.leader_epoch));
            }
        }
    }
}

impl World {
    pub fn check_new_leader(&mut self, b: usize, key: Key, slot: &Slot, seen: Seen) {
        let truth = self.quorum.image().topics().partition(key.0, key.1);
        let id = self.brokers[b].id;
        // One that was deposed and does not know it will hear of it; what it does until then is
        // looked at elsewhere.
        if truth.is_none_or(|p| p.leader != Some(id) || p.leader_epoch != seen.epoch) {
            return;
        }
        let committed = self.oracle.committed_end(key);
        let acked = self.oracle.acked.get(&key);
        let acked_end = acked.and_then(|a| a.last_key_value()).map_or(0, |(o, _)| o + 1);
        if seen.end < committed.max(acked_end) {
            let has_timed_out = self.oracle.recoveries.timed_out.contains(&(key, seen.epoch));
            if has_timed_out
                && truth.is_some_and(|p| {
                    p.replicas.iter().any(|n| self.has_bad_disk(self.index_of(*n)))
                })
            {
                return self.excuse("a replica was silent during an unclean recovery");
            }
            let text = format!(
                "broker {b} leads {key:?} in epoch {} with a log that ends at {}; committed to \
                 {committed}, acknowledged to {acked_end}",
                seen.epoch, seen.end
            );
            self.violate(ID, text);
            return;
        }
        // What was deleted may come back after a power cut, be it what was committed or not.
        let deleted = self.oracle.deleted.get(&key).copied().unwrap_or(0);
        let content = self.content(b, slot, deleted, committed.max(acked_end));
        for (offset, rec) in content {
            self.check_known(key, offset, rec.value, "held by the new leader");
        }
    }
}
