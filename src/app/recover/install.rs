//! Puts an outcome in the place of a controller's metadata. The old metadata is kept as a `-stray`
//! directory. While the staging directory exists no node starts, and a repeated run completes the
//! work.

use std::sync::Arc;

use super::{Outcome, at};
use crate::{
    base::{TopicPartition, ports::Fs},
    config::{ServerConfig, meta_properties::METADATA_LOG},
    log::names::{LeftoverKind, doomed_dir},
    node::identity::RECOVERY_STAGING,
    os::access::restrict_to_owner,
    quorum::{begin_with, read_at_rest, salvage},
    record::bootstrap::{FIRST_CHECKPOINT, encode_first},
};

/// Whether this node's metadata is that of `outcome`, or has grown from it.
pub(crate) fn is_installed(fs: &Arc<dyn Fs>, config: &ServerConfig, outcome: &Outcome) -> bool {
    salvage(fs, &config.metadata_log_dir).is_ok_and(|found| found.history == Some(outcome.history))
}

/// See the file's header. The node must not run.
pub(crate) fn install(
    fs: &Arc<dyn Fs>,
    config: &ServerConfig,
    outcome: &Outcome,
    now_ms: i64,
) -> Result<(), String> {
    let (dir, staging) = (&config.metadata_log_dir, config.metadata_log_dir.join(RECOVERY_STAGING));
    let (current, next) = (dir.join(METADATA_LOG), staging.join(METADATA_LOG));
    if !is_installed(fs, config, outcome) {
        fs.create_dir_all(&staging).and_then(|()| fs.sync_dir(dir)).map_err(at(&staging))?;
        // The metadata has SCRAM credentials. The node warns at its start where this fails.
        _ = restrict_to_owner(&staging);
        fs.remove_dir_all(&next).map_err(at(&next))?;
        begin_with(fs, &staging, config.node_id, &outcome.metadata, now_ms).map_err(at(&next))?;
        if let Some(voters) = &outcome.dynamic_voters {
            let content = encode_first(&[], &[], Some((1, voters)), now_ms);
            fs.write_atomic(&next.join(FIRST_CHECKPOINT), &content).map_err(at(&next))?;
        }
        if read_at_rest(fs, &staging).map_err(at(&next))? != outcome.metadata {
            return Err(at(&next)("the metadata read back differs from what was written"));
        }
        _ = [&next, &current].map(|log| restrict_to_owner(log));
        if fs.stat(&current).map_err(at(&current))?.is_some() {
            let old = TopicPartition::new("__cluster_metadata", 0);
            let kept = dir.join(doomed_dir(&old, outcome.history.id, LeftoverKind::Stray));
            fs.rename(&current, &kept).and_then(|()| fs.sync_dir(dir)).map_err(at(&current))?;
        }
        fs.rename(&next, &current).and_then(|()| fs.sync_dir(dir)).map_err(at(&next))?;
    }
    fs.remove_dir_all(&staging).and_then(|()| fs.sync_dir(dir)).map_err(at(&staging))
}
