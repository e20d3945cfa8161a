//! `agreement`: what lies below any replica's high watermark is the same on all, for ever.
//!
//! Three exceptions. In the first, a disk flips a bit of the newest batch's leader epoch, which no CRC
//! covers, before the manifest has that epoch. If the result is an epoch that the partition has had,
//! only a sync in each first append of an epoch could refute it, which would make every failover wait
//! for the disks of all replicas. No record is lost or changed: they must still agree, so
//! `SkipEpochTruncation` is still found.
//!
//! In the second, the flip is in the last batch of a crashed log, which is newer than the manifest.
//! It raises the epoch to one that the partition has had, or moves the batch by a small gap in a
//! compacted topic. The files then equal those of a healthy follower that has just fetched the first
//! batch of an epoch, or a batch from a cleaned segment. Rejecting the batch would drop records from
//! intact disks, and telling the two apart would take a sync before such appends.
//!
//! In the third, a flipped bit moves a batch within a gap that compaction has left. The result is a
//! valid segment in Kafka's format. Only the sum of all its base offsets refutes it, as in a scrub,
//! and a fetch cannot wait for a whole segment to be read.
//!
//! The second and third end a run only at a batch that a disk has flipped. Records that differ for
//! any other reason still violate this invariant, so `SkipEpochTruncation` is still found.

use std::ops::Range;

use vltava_app::base::Offset;

use crate::{net::Key, oracle::Observation, records::Rec, world::World};

const ID: &str = "agreement";
/// Recovery suspects a gap from 2^8 offsets on (`SUSPECT_GAP`).
const PLAUSIBLE_GAP_BITS: u32 = 8;

impl World {
    /// Whether `content` has a wrong record where the disk has moved a batch within a gap.
    fn has_moved_batch(&self, b: usize, key: Key, content: &[(Offset, Rec)]) -> bool {
        let committed = self.oracle.committed.get(&key).map_or(&[][..], Vec::as_slice);
        let is_wrong_in = |offsets: &Range<Offset>| {
            let mut records = content.iter().filter(|(at, _)| offsets.contains(at));
            records.any(|(at, rec)| committed.get(*at as usize).is_some_and(|c| c != rec))
        };

        let mut moves = self.bad_disk.moved_within_gap.iter();
        self.has_bad_disk(b) && moves.any(|(of, offsets)| *of == key && is_wrong_in(offsets))
    }

    /// Whether a log that was just opened ends with a committed batch whose header has a plausible
    /// flipped bit. Its high watermark is still the recorded one.
    fn ends_with_plausible_flip(&mut self, b: usize, observation: &Observation) -> bool {
        let (key, now) = (observation.key, observation.now);
        let is_opened = observation.before.is_none() && self.has_bad_disk(b);
        if !is_opened || !self.bad_disk.flipped.remove(&key) || now.end <= now.high_watermark {
            return false;
        }

        let last = self.content(b, &observation.slot, now.end - 1, now.end).pop();
        let Some((offset, rec)) = last else { return false };
        let committed = self.oracle.committed.get(&key).map_or(&[][..], Vec::as_slice);
        let unrecorded = |at: Offset| {
            let index = usize::try_from(at).ok().filter(|_| at >= now.high_watermark)?;
            committed.get(index).copied()
        };

        let partition = self.quorum.image().topics().partition(key.0, key.1);
        let epoch_max = partition.map_or(-1, |p| p.leader_epoch);
        let is_raised = unrecorded(offset).is_some_and(|other| {
            other.epoch < rec.epoch && rec.epoch <= epoch_max && differ_in_epoch_bit(rec, other)
        });
        let is_moved = self.is_compacted(key.0)
            && unrecorded(offset) != Some(rec)
            && (0..PLAUSIBLE_GAP_BITS).any(|bit| unrecorded(offset - (1_i64 << bit)) == Some(rec));
        is_raised || is_moved
    }

    /// The first exception, while the leader's high watermark is still below that batch: a follower
    /// truncates its own copy, and fetches the leader's.
    pub fn leader_has_flipped_epoch_at(&mut self, key: Key, offset: Offset) -> bool {
        let is_unseen = self.bad_disk.struck_unseen.get(&key).is_some_and(|from| *from <= offset)
            || self.bad_disk.flipped_without_manifest.contains(&key);
        let Some(b) = self.plan.bad_disk.filter(|_| is_unseen) else { return false };
        let slots = self.brokers[b].life.as_ref().map(|life| life.table.all()).unwrap_or_default();
        let slot = slots.into_iter().find(|slot| (slot.topic_id, slot.partition) == key);
        let Some(slot) = slot.filter(|slot| slot.lock().leads()) else { return false };

        let committed = self.oracle.committed.get(&key).and_then(|all| all.get(offset as usize));
        let Some(&committed) = committed else { return false };
        let content = self.content(b, &slot, offset, offset + 1);
        content.iter().any(|&(at, rec)| at == offset && differ_in_epoch_bit(rec, committed))
    }

    pub fn compare_committed(&mut self, b: usize, observation: &Observation) {
        if self.ends_with_plausible_flip(b, observation) {
            return self.excuse("the last batch's header was flipped before it was recorded");
        }

        let (key, to) = (observation.key, observation.now.high_watermark);
        let from = observation.now.compared.min(observation.now.end).max(observation.now.start);
        if from >= to || self.failed.is_some() {
            return;
        }
        let content = self.content(b, &observation.slot, from, to);
        if self.awaits_space(b, &observation.slot) {
            return;
        }
        let (mut next, compacted) = (from, self.is_compacted(key.0));
        if compacted && self.has_moved_batch(b, key, &content) {
            return self.excuse("a batch was moved within a gap of a compacted segment");
        }
        if compacted && observation.before.is_none() {
            self.note_lost_tombstones(b, key, observation.now.end);
        }
        // A repair leaves out deleted records, and the log may have forgotten its start since.
        if self.plan.bad_disk.is_some() && from == observation.now.start {
            let deleted = self.oracle.deleted.get(&key).copied().unwrap_or(0);
            next = content.first().map_or(to, |(first, _)| *first).min(deleted).max(from);
        }
        for (offset, rec) in content {
            if offset != next && (!compacted || offset > self.oracle.committed_end(key)) {
                self.violate(ID, format!("broker {b} {key:?}: {offset} follows {next}"));
                return;
            }
            self.check_gap(key, next, offset, &format!("broker {b}"));
            next = offset + 1;
            let known = self.oracle.committed.entry(key).or_default();
            match known.get(usize::try_from(offset).unwrap()).copied() {
                None if offset != known.len() as Offset => {
                    let text = format!("broker {b} {key:?} at {offset}: nobody has the one before");
                    self.violate(ID, text);
                    return;
                }
                None => {
                    known.push(rec);
                    self.check_known(key, offset, rec.value, "committed");
                    self.check_sent(key, offset, rec);
                    self.take_in(key, offset, rec);
                }
                Some(other) if other != rec => {
                    let unseen = self.bad_disk.struck_unseen.get(&key);
                    let is_flipped = differ_in_epoch_bit(rec, other);
                    if is_flipped && unseen.is_some_and(|from| *from <= offset) {
                        return self.excuse("a leader epoch was flipped before it was recorded");
                    }
                    let text =
                        format!("broker {b} {key:?} at {offset}: {rec:?}, elsewhere {other:?}");
                    self.violate(ID, text);
                    return;
                }
                Some(_) => {}
            }
        }
        if next < to && self.failed.is_none() && self.is_readable(b) {
            self.check_gap(key, next, to, &format!("broker {b}"));
            next = to;
        }
        if self.has_bad_disk(b)
            && self.bad_disk.struck_unseen.get(&key).is_some_and(|end| *end < next)
            && next == self.oracle.committed_end(key)
        {
            self.bad_disk.struck_unseen.remove(&key);
        }
        if let Some(seen) = self.brokers[b].life.as_mut().and_then(|l| l.seen.get_mut(&key)) {
            seen.compared = next;
        }
    }
}

fn differ_in_epoch_bit(rec: Rec, other: Rec) -> bool {
    (rec.epoch ^ other.epoch).count_ones() == 1 && Rec { epoch: other.epoch, ..rec } == other
}
