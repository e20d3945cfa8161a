//! Runs the rules of `log/dir/space` once a second in each log directory, and keeps its note of the
//! metadata (`log/dir/assigned`) current.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet};

use crate::{
    base::TopicPartition,
    log::{AssignedAt, LogError},
    metadata::{History, Image},
    replica::table::ReplicaTable,
};

const INTERVAL: Duration = Duration::from_secs(1);

/// The position of `image`; `None` while its history has no identity.
#[must_use]
pub fn position(image: &Image) -> Option<AssignedAt> {
    Some(AssignedAt { history: History::of(image)?.to_string(), offset: image.position.offset })
}

/// Starts a task for each directory. `image` returns the last image that the replicas were given.
pub fn start(
    tasks: &mut JoinSet<()>,
    table: &Arc<ReplicaTable>,
    image: impl Fn() -> Arc<Image> + Clone + Send + 'static,
    stop: &watch::Receiver<bool>,
) {
    for dir in 0..table.dirs().len() {
        let (table, image, mut stop) = (Arc::clone(table), image.clone(), stop.clone());
        tasks.spawn(async move {
            let mut noted = None;
            loop {
                let (table, image) = (Arc::clone(&table), image());
                let pass = move || pass(&table, dir, &image, noted);
                noted = tokio::task::spawn_blocking(pass).await.unwrap_or_default();
                tokio::select! {
                    () = tokio::time::sleep(INTERVAL) => {}
                    _ = stop.wait_for(|stop| *stop) => return,
                }
            }
        });
    }
}

/// Returns what the directory's note says afterwards.
fn pass(
    table: &ReplicaTable,
    dir: usize,
    image: &Image,
    noted: Option<AssignedAt>,
) -> Option<AssignedAt> {
    let log_dir = &table.dirs()[dir].log_dir;
    log_dir.check().ok()?;
    if log_dir.needs_preallocated_space() {
        for slot in table.stored_in(dir) {
            let Ok(mut partition) = slot.lock_for_io() else { continue };
            match partition.log.release_preallocated() {
                Ok(()) | Err(LogError::Offline { .. }) => {}
                Err(e) => {
                    let partition = slot.id();
                    tracing::warn!(%partition, "Failed to release preallocated space: {e}");
                }
            }
        }
    }
    log_dir.refresh_account();
    let retention_ms = |tp: &TopicPartition| {
        let slot = table.by_name(&tp.topic, tp.partition)?;
        let config = Arc::clone(slot.lock_for_io().ok()?.log.config());
        config.delete.then(|| config.tier.map_or(config.retention_ms, |tier| tier.retention_ms))
    };
    log_dir.free_space(image.holds_deletion(), &retention_ms, table.clock.now());
    // A failure is retried in the next pass.
    position(image).filter(|at| noted.as_ref() == Some(at) || log_dir.note_assigned(at).is_ok())
}
