//! Writes the kept markers of restored partitions that no producer writes to, or `read_committed`
//! consumers would wait for ever.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use super::{
    partition::ApiError,
    table::{ReplicaTable, Slot},
};
use crate::base::Offset;

/// For a failed write, and for a tiered partition, which begins to lead without new metadata.
const RETRY: Duration = Duration::from_secs(1);

/// Runs until the broker stops. `published` follows the metadata that the replicas have applied.
pub async fn run(table: Arc<ReplicaTable>, mut published: watch::Receiver<Offset>) {
    while !matches!(timeout(RETRY, published.changed()).await, Ok(Err(_))) {
        for id in table.brokers.take_lacking_markers() {
            let Some(slot) = table.by_name(&id.topic, id.partition) else { continue };
            let owned = Arc::clone(&table);
            let job = move || Arc::clone(slot.log_dir()).run(move || write(&owned, &slot));
            match spawn_blocking(job).await {
                Ok(Some(Ok(()))) => continue,
                Ok(Some(Err(error))) => tracing::warn!(
                    partition = %id,
                    "Failed to end the transactions of a restored topic, retrying: {}",
                    error.message.unwrap_or_else(|| error.code.to_string()),
                ),
                // The directory is stalled, which is reported elsewhere.
                Ok(None) | Err(_) => {}
            }
            table.brokers.note_lacking_markers(&id);
        }
    }
}

fn write(table: &ReplicaTable, slot: &Arc<Slot>) -> Result<(), ApiError> {
    let (mut partition, now) = (slot.lock_for_io()?, table.clock.now());
    partition.write_kept_markers(now)?;
    let flush = table.look_after(slot, &mut partition, now);
    drop(partition);
    if flush {
        table.flush_isolated(slot);
    }
    Ok(())
}
