//! Whether a broker's log directory holds appends back (`log/dir/buffered`), and still does at the end.

use std::{io, sync::Arc};

use crate::{
    base::ports::Entropy,
    config::ServerConfig,
    log::{LogDir, LogError, dir::buffered},
    os::mapping,
    sched::threads,
};

/// Lets `dir` hold appends, if the configuration and its file system allow that.
pub(super) fn start(
    config: &ServerConfig,
    dir: &Arc<LogDir>,
    entropy: &dyn Entropy,
) -> io::Result<()> {
    if !config.roles.broker || !config.replica.hold_appends {
        return Ok(());
    }

    if let Some(why) = find_obstacle(config, dir) {
        tracing::info!(
            dir = %dir.path().display(),
            "Small appends are not combined, and cost more CPU (vltava.log.hold.appends.enable). \
             Combining them uses a memory-mapped file, {why}"
        );
        return Ok(());
    }

    let opts = buffered::BufferConfig::new(mapping::map, entropy.u64()).on_cores(threads::cores());
    buffered::start(dir, opts.at_rate(config.replica.hold_appends_rate as u64))
}

/// A mapped write that fails ends the process.
fn find_obstacle(config: &ServerConfig, dir: &LogDir) -> Option<&'static str> {
    if config.log_dirs.len() != 1 {
        Some("so one failed disk would stop the whole broker. It needs a single entry in log.dirs")
    } else if !mapping::is_safe_in(dir.path()) {
        Some(
            "so a full disk could crash the broker on this file system. It needs ext4, or XFS \
             created with `mkfs.xfs -m reflink=0`",
        )
    } else {
        None
    }
}

/// Writes out what `dirs` hold, and removes their rings.
pub(super) fn close(dirs: &[Arc<LogDir>]) {
    // A failure takes the directory offline, which logs it.
    dirs.iter().for_each(|dir| _ = buffered::close(dir));
}

/// Fails if a shutdown has left records that only this version finds. Whoever rolls back or moves
/// the data next must not take it for clean.
pub(super) fn check_closed(dirs: &[Arc<LogDir>]) -> Result<(), LogError> {
    let Some(ring) = dirs.iter().find_map(|dir| buffered::ring_in_use(dir)) else { return Ok(()) };

    let why = "the disk is stalled or has failed, and this file may hold acknowledged records. The \
               next start of this version restores them. Until then, do not start Apache Kafka \
               here, and move no partition";
    let context = format!("the shutdown was not clean, and has left {}", ring.display());
    Err(LogError::Io { context, source: io::Error::other(why) })
}
