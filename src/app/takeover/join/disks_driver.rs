//! Keeps a starting broker from joining controllers that were formatted again.
//!
//! A joined broker stores no metadata, and the cluster id proves nothing. Its logs do:
//! controllers that assigned them know one of their topic ids, or at least this broker. Unlike a
//! file of our own, they also cover the time in which Apache Kafka's broker ran on these disks.

use std::{collections::BTreeSet, sync::Arc};

use super::Joined;
use crate::{
    base::{Uuid, ports::Fs},
    config::ServerConfig,
    takeover::survey::topic_ids,
};

/// Waits for the controllers' metadata, and compares it with the logs. It must run before the
/// broker registers. Fails with the cause and the fix.
pub(crate) async fn check_disks(
    joined: &Joined,
    fs: Arc<dyn Fs>,
    config: &ServerConfig,
) -> Result<(), String> {
    // The relay's first image is complete.
    let mut metadata = joined.source().subscribe();
    while metadata.image.features().metadata_version().is_none() {
        metadata.image = metadata.updates.recv().await.ok_or("the node is shutting down")?.image;
    }
    let image = metadata.image;
    if image.brokers().get(config.node_id).is_some() {
        return Ok(());
    }

    // A directory that cannot be read goes offline when it is loaded, and loses nothing.
    let dirs = config.log_dirs.clone();
    let read = move || -> BTreeSet<Uuid> {
        dirs.iter().flat_map(|dir| topic_ids(&*fs, dir).unwrap_or_default()).collect()
    };
    let stored = tokio::task::spawn_blocking(read).await.map_err(|e| e.to_string())?;
    if stored.is_empty() || stored.iter().any(|id| image.topics().by_id(*id).is_some()) {
        return Ok(());
    }

    Err(format!(
        "the controllers know neither broker {} nor any of the {} topics in its log directories: \
         were they formatted again? Nothing was deleted. Restore their metadata, or move the \
         partition directories away to start without their records",
        config.node_id,
        stored.len()
    ))
}
