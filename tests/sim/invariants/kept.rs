//! `deleted-early`: a log begins where somebody requested, or where `retention.bytes` are left.
//! `deleted-late`: what a replica has deleted it does not serve, and its log start never goes back.
//! `deleted-returns`: a new leader's log starts at or above every DeleteRecords that has succeeded,
//! unless a disk drops completed writes.

use std::collections::BTreeMap;

use futures::channel::oneshot::Receiver;
use vltava_app::{base::Offset, replica::partition::Committed};

use crate::{broker::Seen, clients::TOPIC, net::Key, oracle::Observation, world::World};

/// The DeleteRecords requests of each partition, each with its response if that had to wait.
pub type Deletions = BTreeMap<Key, Vec<(Offset, Option<Receiver<Committed>>)>>;

impl World {
    pub fn check_deletions(&mut self, b: usize, key: Key, seen: Seen) {
        let truth = self.quorum.image().topics().partition(key.0, key.1);
        let is_current = truth.is_some_and(|p| p.leader_epoch == seen.epoch);
        if !is_current || self.plan.bad_disk.is_some() {
            return;
        }

        let mut deleted = 0;
        for (offset, response) in self.oracle.deletions.entry(key).or_default() {
            response.take_if(|response| matches!(response.try_recv(), Ok(Some(Ok(_)))));
            if response.is_none() {
                deleted = deleted.max(*offset);
            }
        }
        if seen.start < deleted {
            let text = format!("broker {b} leads {key:?}, deleted below {deleted}: {seen:?}");
            self.violate("deleted-returns", text);
        }
    }

    pub fn check_kept(&mut self, b: usize, observation: &Observation) {
        let (key, now) = (observation.key, observation.now);
        let before = observation.before.map(|s| s.start);
        if before.is_some_and(|before| now.start < before) {
            let text = format!("broker {b} {key:?}: the log began at {before:?}: {now:?}");
            self.violate("deleted-late", text);
        }
        let known = self.oracle.deleted.get(&key).copied().unwrap_or(0);
        if before == Some(now.start) || now.start <= known {
            return;
        }
        let keep = u64::try_from(self.plan.retention_bytes).ok();
        // By the broker's name for it: one that is cut off applies retention to a deleted topic too.
        let named = *observation.slot.topic == *TOPIC;
        let left = observation.slot.lock().log.size();
        if named && keep.is_some_and(|keep| left >= keep) && now.start <= now.high_watermark {
            self.oracle.deleted.insert(key, now.start);
            return;
        }
        let text = format!(
            "broker {b} {key:?} begins at {}, {known} was asked: {left} of {keep:?} bytes \
             are left",
            now.start
        );
        self.violate("deleted-early", text);
    }
}
