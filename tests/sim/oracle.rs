//! What the world knows that no node does: what was sent, acknowledged, committed and read.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use vltava_app::{
    base::{NodeId, Offset},
    replica::table::Slot,
};

use crate::{
    broker::Seen,
    invariants::{
        acknowledged::Recoveries, compaction::Compaction, names::Names, shares::ShareOracle,
    },
    net::Key,
    records::{self, Rec},
    txn_log::Histories,
    world::World,
};

/// Who sent a value, and as what.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sent {
    pub producer: i64,
    pub epoch: i16,
    pub sequence: i32,
}

/// See the file's head.
#[derive(Debug, Default)]
pub struct Oracle {
    /// By value.
    pub sent: Vec<Sent>,
    /// What lies below some replica's high watermark: the index is the offset.
    pub committed: BTreeMap<Key, Vec<Rec>>,
    /// Acknowledged with acks=all.
    pub acked: BTreeMap<Key, BTreeMap<Offset, u64>>,
    pub acked_total: usize,
    /// Up to where record deletion was requested.
    pub deleted: BTreeMap<Key, Offset>,
    pub deletions: crate::invariants::kept::Deletions,
    /// Who led under which epoch.
    pub leaders: BTreeMap<(Key, i32), NodeId>,
    pub recoveries: Recoveries,
    pub histories: Histories,
    pub compaction: Compaction,
    pub shares: ShareOracle,
    pub names: Names,
    pub planned: crate::invariants::planned::Planned,
    /// A group's last offset reported to a client as committed.
    pub floors: BTreeMap<u64, Offset>,
    /// Ends reported to producers, and commits of members.
    pub txns_reported: usize,
    pub commits: usize,
    /// When a reader last made progress with a long backlog.
    pub backlog_read: u64,
}

impl Oracle {
    /// A client learns that an offset of a group is committed.
    pub fn raise_floor(&mut self, of: u64, offset: Offset) {
        let floor = self.floors.entry(of).or_insert(-1);
        *floor = (*floor).max(offset);
    }

    pub fn committed_total(&self) -> usize {
        self.committed.values().map(Vec::len).sum()
    }

    /// The end of what is known to be committed.
    pub fn committed_end(&self, key: Key) -> Offset {
        self.committed.get(&key).map_or(0, |c| c.len() as Offset)
    }
}

/// One replica after something happened to its broker.
pub struct Observation {
    pub key: Key,
    pub slot: Arc<Slot>,
    pub before: Option<Seen>,
    pub now: Seen,
}

fn look(slot: &Slot, compared: Offset) -> Seen {
    let p = slot.lock();
    Seen {
        leads: p.leads(),
        follows: p.follows(),
        epoch: p.leader_epoch(),
        high_watermark: p.high_watermark(),
        start: p.log.log_start_offset(),
        end: p.log.log_end_offset(),
        intact_end: p.log.intact_end(),
        flushed: p.log.flushed_offset(),
        compared,
    }
}

impl World {
    /// Looks at every replica of a broker, and checks what must hold of it.
    pub fn observe(&mut self, b: usize) {
        let Some(life) = &mut self.brokers[b].life else { return };
        let (mut sights, mut serving) = (Vec::new(), Vec::new());
        let slots = life.table.all();

        // This runs after every event, so the two sorted lists are walked together.
        let keys = || slots.iter().map(|slot| (slot.topic_id, slot.partition));
        let mut added = Vec::new();
        if !keys().eq(life.seen.keys().copied()) {
            added.extend(keys().filter(|key| !life.seen.contains_key(key)));
            let mut gone = std::mem::take(&mut life.seen);
            life.seen = keys().map(|key| (key, gone.remove(&key).unwrap_or_default())).collect();
            let deleted = life.loader.image().management().deleted();
            life.deleted.retain(|key, _| !life.seen.contains_key(key));
            life.deleted.extend(gone.into_iter().filter(|(key, _)| deleted.contains_key(&key.0)));
            assert!(keys().eq(life.seen.keys().copied()), "the table is sorted by key");
        }

        for (slot, (&key, seen)) in slots.into_iter().zip(&mut life.seen) {
            let now = look(&slot, seen.compared);
            if life.running && now.leads && life.serves.get(&key) != Some(&now.epoch) {
                life.serves.insert(key, now.epoch);
                serving.push((key, Arc::clone(&slot), now));
            }
            let before = (!added.contains(&key)).then_some(*seen);
            if before != Some(now) {
                *seen = now;
                sights.push(Observation { key, slot, before, now });
            }
        }
        for (key, slot, seen) in serving {
            self.check_new_leader(b, key, &slot, seen);
            self.check_deletions(b, key, seen);
        }
        for observation in sights {
            self.check_kept(b, &observation);
            self.check_leadership(b, &observation);
            self.check_high_watermark(b, &observation);
            self.check_isr_has_it(b, &observation);
            self.compare_committed(b, &observation);
        }
    }

    /// How far a replica's log is known to reach: on disk in the durable mode. `None` if unknown.
    pub fn reach(&self, b: usize, key: Key) -> Option<Offset> {
        let broker = &self.brokers[b];
        // It may have lost what it once confirmed, and is on its way out of the ISR.
        if self.has_bad_disk(b) && broker.frail {
            return None;
        }
        match &broker.life {
            Some(life) => {
                let seen = life.seen.get(&key).copied().unwrap_or_default();
                Some(if self.plan.durable { seen.flushed } else { seen.end })
            }
            None => broker.on_disk.get(&key).copied().unwrap_or(Some(0)),
        }
    }

    /// Whether a broker has its copy under another name, as it has not yet applied an undelete.
    pub fn is_trashed(&self, b: usize, key: Key) -> bool {
        match &self.brokers[b].life {
            Some(life) => life.table.trash_dir_of(key).is_some(),
            None => self.brokers[b].trashed.contains(&key),
        }
    }

    /// Takes in the records of a batch that is acknowledged.
    pub fn check_acknowledged(&mut self, b: usize, key: Key, base: Offset, records: &Bytes) {
        let meant = Self::meant(records);
        let acked = self.oracle.acked.entry(key).or_default();
        for (n, rec) in (0..).zip(&meant) {
            acked.insert(base + n, rec.value);
        }
        self.oracle.acked_total += meant.len();
        let last = base + meant.len() as Offset - 1;
        for (n, rec) in (0..).zip(&meant) {
            self.check_known(key, base + n, rec.value, "acknowledged");
        }
        self.check_enough(b, key, last);
    }

    /// The content of a replica's log in `from..to`.
    pub fn content(
        &mut self,
        b: usize,
        slot: &Slot,
        from: Offset,
        to: Offset,
    ) -> Vec<(Offset, Rec)> {
        let now = self.brokers[b].life.as_ref().map(|l| l.table.clock.now()).unwrap_or_default();
        let read = records::log_records(&mut slot.lock(), from, to, now);
        match read {
            Ok(records) => records,
            Err(e) => {
                if let Some(content) = self.content_around_corruption(b, slot, from..to) {
                    return content;
                }
                if self.is_readable(b) && !self.awaits_space(b, slot) {
                    let text = format!("broker {b} {} {from}..{to}: {e}", slot.id());
                    self.violate("readable", text);
                }
                Vec::new()
            }
        }
    }
    /// Whether a broker lives and its disk works.
    pub fn is_readable(&self, b: usize) -> bool {
        self.brokers[b]
            .life
            .as_ref()
            .is_some_and(|l| l.table.dirs().iter().all(|d| d.log_dir.offline_reason().is_none()))
    }
}
