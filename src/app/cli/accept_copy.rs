//! `vltava storage accept-copy`: declares a stopped node's files a copy of a running node, where the
//! node cannot detect that itself, and gives up what the copy lacks.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;

use super::{print, scrub::prepare_stopped};
use crate::{
    base::{
        Offset,
        ports::{Clock as _, Entropy as _, Fs},
    },
    config::{ServerConfig, meta_properties::META_PROPERTIES},
    log::{
        FileCache, LogDir, LogError,
        dir::{Opener, buffered},
        integrity::{Accepted, accept_offline},
    },
    node::loading::elsewhere,
    os::{OsClock, OsEntropy, OsFs, overlay::OverlayFs},
    quorum::{self, CopyFoundBy},
    tools::server_file,
};

#[derive(Debug, Args)]
pub(super) struct AcceptCopy {
    /// The configuration file of the stopped node.
    #[arg(short, long, value_name = "CONFIG")]
    config: PathBuf,
    /// Also give up missing records that another replica or tiered storage may have.
    #[arg(long)]
    ignore_other_replicas: bool,
    /// Print what would be given up, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command. It can be repeated after a failure.
pub(super) fn run(a: &AcceptCopy) -> Result<(), String> {
    let (config, _) = server_file::load(&a.config, Vec::new())?;
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let (has_metadata, cache) = prepare_stopped(&*fs, &config)?;
    let fs = if a.dry_run { begin_dry_run(fs)? } else { fs };
    let was_buffering = config.log_dirs.iter().any(|dir| buffered::has_ring_file(&*fs, dir));
    let dirs = lock_all(&fs, &config, &cache)?;
    if was_buffering {
        _ = print(
            "Held-back appends: restored those that are intact and fit their segments, and gave up \
             any others. Their offsets are not known\n",
        );
    }
    let metadata_dir = &config.metadata_log_dir;
    // Before a broker's stored image is set aside.
    let image = quorum::salvage(&fs, metadata_dir).map_err(|e| e.to_string())?.metadata.image;
    let voter = (config.roles.controller && has_metadata).then_some(config.node_id);
    let lost = quorum::accept_copy(&fs, metadata_dir, voter, CopyFoundBy::Operator)
        .map_err(|e| e.to_string())?;
    if !lost.is_empty() {
        _ = print(&format!("The metadata log: gave up {}, which are missing\n", offsets(&lost)));
    }
    let (mut logs, mut corrupt) = (0, 0);
    for (path, dir) in &dirs {
        let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", path.display());
        let state = dir.declare_copy().map_err(|e| failed(&e))?;
        if !config.roles.broker || !config.log_dirs.contains(path) {
            continue;
        }
        let mut report = |log: Accepted| {
            _ = print(&describe(&log));
            logs += 1;
            corrupt += usize::from(!log.corrupt.is_empty());
        };
        let (force, now) = (a.ignore_other_replicas, OsClock::new().now());
        let others = |id, tp: &_| elsewhere(&image, id, tp);
        accept_offline(dir, &state, &others, force, now, &mut report).map_err(|e| failed(&e))?;
    }
    _ = print(&match a.dry_run {
        true => {
            format!("Checked {logs} replicas. Nothing was changed: repeat without --dry-run.\n")
        }
        false => format!("Accepted the copy, with {logs} replicas. Start the node.\n"),
    });
    if corrupt > 0 {
        _ = print(&format!(
            "{corrupt} replicas keep corrupt ranges, which the node fetches from other replicas or \
             tiered storage. If none has them, run this with --ignore-other-replicas for missing \
             records, or `vltava scrub --skip` for corrupt ones.\n"
        ));
    }
    Ok(())
}

fn begin_dry_run(fs: Arc<dyn Fs>) -> Result<Arc<dyn Fs>, String> {
    let path = std::env::temp_dir().join(format!("vltava-dry-run-{}", OsEntropy.uuid()));
    let failed = |e| format!("Failed to create {}: {e}. Set TMPDIR.", path.display());
    let overlay = OverlayFs::new(fs, &path).map_err(failed)?;

    _ = print("Dry run. Without --dry-run, the result would be:\n");
    Ok(Arc::new(overlay))
}

/// Nothing is changed unless every directory is there and unused.
fn lock_all(
    fs: &Arc<dyn Fs>,
    config: &ServerConfig,
    cache: &Arc<FileCache>,
) -> Result<Vec<(PathBuf, Arc<LogDir>)>, String> {
    let lock = |path: &Path| {
        if matches!(fs.stat(&path.join(META_PROPERTIES)), Ok(None)) {
            return Err(format!(
                "{} has no {META_PROPERTIES}: restore every directory of the node first",
                path.display()
            ));
        }
        match Opener::AcceptCopy.open(Arc::clone(fs), path, Arc::clone(cache)) {
            Ok((dir, _)) => Ok(dir),
            Err(e @ LogError::Locked(_)) => {
                Err(format!("The node is running ({e}). Stop it first."))
            }
            Err(e) => Err(e.to_string()),
        }
    };
    config.all_directories().into_iter().map(|path| lock(&path).map(|dir| (path, dir))).collect()
}

fn offsets(range: &Range<Offset>) -> String {
    format!("offsets {} to {}", range.start, range.end - 1)
}

fn describe(Accepted { tp, skipped, tail, corrupt }: &Accepted) -> String {
    let skipped =
        skipped.iter().map(|gap| format!("{tp}: gave up {}; consumers skip them\n", offsets(gap)));
    let tail = (!tail.is_empty())
        .then(|| format!("{tp}: gave up {}; the log ends before them\n", offsets(tail)));
    let corrupt = corrupt.iter().map(|range| format!("{tp}: still corrupt: {range}\n"));
    skipped.chain(tail).chain(corrupt).collect()
}
