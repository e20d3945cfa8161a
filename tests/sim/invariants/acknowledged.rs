//! `acknowledged`: whoever begins to serve as the leader has everything that was committed, and
//! everything that was acknowledged with acks=all.
//!
//! Two exceptions. In the first, all replicas have crashed, the last leader's disk has dropped records that are
//! newer than its manifest, and another replica stays silent for a whole session. No report differs
//! from those of an intact cluster that restarts without one broker, which must get a leader. The
//! winner's log is short, or has a former leader's uncommitted records at those offsets. The run
//! ends there. An election that does not wait is still found (`ShortReplicaElected`).
//!
//! In the second, a disk reverts a segment to before a truncation, and the manifest lacks the epoch
//! that followed. The log then equals that of a last leader whose rival wrote without committing.
//! Only a sync in every replica's first append of an epoch could tell them apart, and a disk that
//! drops completed writes may drop that one too. A follower that keeps such records without a bad
//! disk is still found (`SkipEpochTruncation`).

use std::collections::BTreeMap;

use vltava_app::{
    base::{LeaderEpoch, NodeId, Offset, Uuid},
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
    /// When a log was first reported, by controller epoch, broker, broker epoch and leader epoch.
    reported: BTreeMap<(Key, i32, NodeId, i64, LeaderEpoch), u64>,
    /// The winner and the last leader of each election that has waited in vain for a replica, until
    /// a leader has served.
    timed_out: BTreeMap<Key, (Option<NodeId>, NodeId)>,
}

impl Recoveries {
    pub fn hear(&mut self, controller_epoch: i32, heartbeat: &HeartbeatRequest, now: u64) {
        for log in heartbeat.report.iter().flat_map(|report| &report.logs) {
            let key = (Uuid(log.topic_id[..].try_into().unwrap()), log.partition);
            let report = (
                key,
                controller_epoch,
                NodeId(heartbeat.broker_id),
                heartbeat.broker_epoch,
                log.leader_epoch,
            );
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
                let since = self.reported.get(&(
                    key,
                    controller_epoch,
                    *broker,
                    epoch,
                    old.leader_epoch,
                ))?;
                Some(now - since).filter(|age| *age > crate::quorum::ONE_ROUND)
            };

            let has_waited = old.last_known_elr().first().and_then(age) >= Some(WAIT_US);
            if has_waited && old.replicas.iter().any(|broker| age(broker).is_none()) {
                // A winner that crashed before it served has added nothing to the earlier loss.
                let earlier = self.timed_out.get(&key).map(|(_, last)| *last);
                let last = earlier.unwrap_or_else(|| old.last_known_elr()[0]);
                self.timed_out.insert(key, (new.leader, last));
            }
        }
    }
}

impl World {
    /// Whether a reverted segment has brought back records that another epoch had replaced.
    fn has_reverted_records(&mut self, b: usize, key: Key, slot: &Slot, seen: Seen) -> bool {
        let from = self.bad_disk.struck_unseen.get(&key).filter(|_| self.has_bad_disk(b));
        let Some(from) = from.copied() else { return false };
        self.has_replaced_records(b, key, slot, seen, from)
    }

    /// Whether the log has a record from `from` on, in whose place another epoch's is committed. That
    /// epoch can be the older one, if a later leader has committed its records.
    fn has_replaced_records(
        &mut self,
        b: usize,
        key: Key,
        slot: &Slot,
        seen: Seen,
        from: Offset,
    ) -> bool {
        let content = self.content(b, slot, from.max(seen.start).min(seen.end), seen.end);
        let committed = self.oracle.committed.get(&key).map_or(&[][..], Vec::as_slice);
        content
            .iter()
            .any(|(at, rec)| committed.get(*at as usize).is_some_and(|c| c.epoch != rec.epoch))
    }

    pub fn check_new_leader(&mut self, b: usize, key: Key, slot: &Slot, seen: Seen) {
        let image = self.quorum.image().clone();
        let truth = image.topics().partition(key.0, key.1);
        let id = self.brokers[b].id;
        // One that was deposed and does not know it will hear of it; what it does until then is
        // looked at elsewhere.
        if truth.is_none_or(|p| p.leader != Some(id) || p.leader_epoch != seen.epoch) {
            return;
        }
        let timed_out = self.oracle.recoveries.timed_out.remove(&key);
        let last_leader = timed_out.filter(|(winner, _)| *winner == Some(id)).map(|(_, last)| last);
        let committed = self.oracle.committed_end(key);
        let acked = self.oracle.acked.get(&key);
        let acked_end = acked.and_then(|a| a.last_key_value()).map_or(0, |(o, _)| o + 1);
        if self.has_reverted_records(b, key, slot, seen) {
            return self.excuse("a segment was reverted before its epoch was recorded");
        }

        // What was deleted may come back after a power cut, be it what was committed or not.
        let deleted = self.oracle.deleted.get(&key).copied().unwrap_or(0);
        let is_short = seen.end < committed.max(acked_end);
        if last_leader.is_some_and(|last| self.has_bad_disk(self.index_of(last)))
            && (is_short || self.has_replaced_records(b, key, slot, seen, deleted))
        {
            return self.excuse("a replica was silent during an unclean recovery");
        }

        if is_short {
            let text = format!(
                "broker {b} leads {key:?} in epoch {} with a log that ends at {}; committed to \
                 {committed}, acknowledged to {acked_end}",
                seen.epoch, seen.end
            );
            self.violate(ID, text);
            return;
        }
        let content = self.content(b, slot, deleted, committed.max(acked_end));
        for (offset, rec) in content {
            self.check_known(key, offset, rec.value, "held by the new leader");
        }
    }
}
