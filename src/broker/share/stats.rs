//! What a metrics scrape reads of the share partitions and sessions of this broker.

use std::{
    sync::{
        Arc, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use super::{
    SharePartitions,
    acknowledge::{AckBatch, AckType},
    table_driver::Role,
};
use crate::{base::Offset, coordinator::share_state::persister::ShareKey};

/// A share partition whose lock is held for longer, as over a stalled disk, is left out.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// With Kafka's values of the label `ackType`.
const COUNTED: [(AckType, &str); 4] = [
    (AckType::Accept, "Accept"),
    (AckType::Release, "Release"),
    (AckType::Reject, "Reject"),
    (AckType::Renew, "Renew"),
];

/// Acknowledged records, in the order of [`COUNTED`].
#[derive(Debug, Default)]
pub(super) struct AckCounts([AtomicU64; COUNTED.len()]);

impl AckCounts {
    /// Counts valid acknowledgements. Those below the start offset have no effect.
    pub(super) fn add(&self, acks: &[AckBatch], start: Offset) {
        let parts =
            acks.iter().filter(|a| a.last >= start).flat_map(|a| a.parts(a.first.max(start)));
        for (first, last, kind) in parts {
            if let Some((_, count)) = COUNTED.iter().zip(&self.0).find(|((of, _), _)| *of == kind) {
                count.fetch_add(last.abs_diff(first) + 1, Relaxed);
            }
        }
    }
}

/// One loaded share partition.
#[derive(Debug)]
pub struct PartitionStats {
    /// Its group, topic and partition.
    pub key: ShareKey,
    /// Records from the start offset to the last one that was acquired.
    pub in_flight_records: i64,
    /// The batches that they were acquired in.
    pub in_flight_batches: usize,
    /// Records whose acquisition lock has expired since it was loaded.
    pub lock_timeouts: u64,
}

impl SharePartitions {
    /// Acknowledged records since the start, by type.
    pub fn acknowledgements(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = COUNTED.iter().zip(&self.inner.acknowledged.0);
        counts.map(|((_, name), count)| (*name, count.load(Relaxed)))
    }

    /// Takes the lock of each share partition in turn.
    #[must_use]
    pub fn partition_stats(&self) -> Vec<PartitionStats> {
        let table = self.inner.table.read().unwrap_or_else(PoisonError::into_inner);
        let slots: Vec<_> = table.values().map(Arc::clone).collect();
        drop(table);
        let stats = slots.iter().filter_map(|slot| {
            let state = slot.state.try_lock_for(LOCK_TIMEOUT)?;
            let Role::Active(partition) = &state.role else { return None };
            Some(PartitionStats {
                key: slot.key.clone(),
                in_flight_records: partition.in_flight(),
                in_flight_batches: partition.batches.len(),
                lock_timeouts: partition.lock_timeouts,
            })
        });
        stats.collect()
    }
}
