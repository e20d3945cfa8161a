//! Prepares a broker's stop. The controller then gives all its partitions away at once, each to any
//! member of its ISR. So the broker first acknowledges only what all of those have, and waits until
//! they have the rest. Where one lags, it hands that partition to a member that does not.
//!
//! An eligible leader replica that is down cannot catch up. The broker reports it to the
//! controller, which then keeps the partition for this broker's return.
//!
//! In a healthy cluster that takes one fetch and no request, so it also works under older
//! controllers and Apache Kafka's.
//!
//! The partition waits for the `acks=1` records that this broker has itself acknowledged since its
//! start. It waits for an earlier leader's uncommitted records only if this broker was elected
//! below `min.insync.replicas`, with at least three replicas in sync or eligible. Only in that case
//! can a topic with nothing but `acks=all` writes wait too.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    base::{Mono, TopicPartition},
    replica::table::{ReplicaTable, Slot},
};

/// All members of an ISR have so long to catch up before one of them is picked.
const GRACE: Duration = Duration::from_millis(100);
/// The drain ends if no follower has caught up any further for so long.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(3);
/// Partitions at risk that get a log line each.
const LOGGED_MAX: usize = 100;

/// A drain in progress. Synchronous, so that the simulation runs it too.
#[derive(Debug)]
pub struct Drain {
    /// Partitions whose followers may lack acknowledged records.
    open: Vec<Arc<Slot>>,
    began: Mono,
    /// The fewest offsets that were missing so far, and since when.
    fewest: (i64, Mono),
    /// The partition epoch in which replicas were reported as behind. The controller raises it.
    reported: BTreeMap<TopicPartition, i32>,
}

impl Drain {
    /// From now on, for good, an `acks=1` response waits for every follower that could be elected.
    #[must_use]
    pub fn begin(table: &ReplicaTable) -> Self {
        // First, so that a log that is not stored yet has acknowledged nothing on its own.
        table.brokers.handovers.begin_leaving();
        let began = table.clock.now().mono;
        Self { open: Vec::new(), began, fewest: (i64::MAX, began), reported: BTreeMap::new() }
    }

    /// Returns whether waiting any longer is of use.
    pub fn step(&mut self, table: &ReplicaTable) -> bool {
        let now = table.clock.now().mono;
        let mut missing = self.close_complete(table, now);
        if self.open.is_empty() {
            // Also at the end: this broker may have been elected while it waited.
            self.open = table.stored();
            missing = self.close_complete(table, now);
            self.fewest = (missing, now);
        }

        if missing < self.fewest.0 {
            self.fewest = (missing, now);
        }
        !self.open.is_empty() && now.since(self.fewest.1) < NO_PROGRESS_MAX
    }

    /// Returns how many offsets the followers of the partitions that stay open lack.
    fn close_complete(&mut self, table: &ReplicaTable, now: Mono) -> i64 {
        let picks = now.since(self.began) >= GRACE;
        let mut missing = 0_i64;
        self.open.retain(|slot| {
            // Followers cannot fetch from a stalled disk.
            let Ok(mut partition) = slot.lock_for_io() else { return false };
            let Some(shortfall) = partition.shortfall_of_heirs(now) else {
                let Some(behind) = partition.left_behind() else { return false };
                let reported_in = *self.reported.entry(slot.id()).or_insert_with(|| {
                    table.brokers.handovers.report_behind(slot, &partition, &behind);
                    partition.partition_epoch
                });
                let is_pending = reported_in == partition.partition_epoch;
                missing = missing.saturating_add(i64::from(is_pending));
                return is_pending;
            };

            missing = missing.saturating_add(shortfall.offsets.end - shortfall.offsets.start);
            if let Some(successor) = shortfall.complete.filter(|_| picks) {
                partition.hand_over(|handover| handover.insist(successor));
            }
            true
        });
        missing
    }
}

/// Logs the acknowledged records that an election could lose, and returns their partitions' number.
pub fn log_records_at_risk(table: &ReplicaTable) -> usize {
    let mut count = 0;
    for slot in table.stored() {
        let shortfall = slot.try_lock().ok().and_then(|partition| partition.shortfall_of_rivals());
        let Some(shortfall) = shortfall else { continue };

        count += 1;
        if count <= LOGGED_MAX {
            let brokers: Vec<_> = shortfall.lagging.iter().map(|id| id.0).collect();
            tracing::warn!(
                partition = %slot.id(),
                "Stopping with offsets {} to {} at risk: the replicas on brokers {brokers:?} lack \
                 them. If one of those is elected first, the acks=1 records there are lost",
                shortfall.offsets.start,
                shortfall.offsets.end - 1,
            );
        }
    }

    if count > LOGGED_MAX {
        tracing::warn!("Stopping with offsets of {} more partitions at risk", count - LOGGED_MAX);
    }
    count
}
