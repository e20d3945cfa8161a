//! `vltava scrub`: its arguments, and the scrub of a stopped node. That of a running cluster is in
//! `tools::scrub`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Parser;

use super::{args, fail};
use crate::{
    base::{
        TopicPartition,
        limits::open_log_files_max,
        ports::{Clock as _, Fs},
    },
    config::{ServerConfig, meta_properties::META_PROPERTIES},
    log::{DirState, FileCache, LogDir, LogError, dir::Opener, integrity::scrub_offline},
    os::{OsClock, OsFs, limits, process},
    quorum::{QuorumError, verify_at_rest},
    server::integrity::metadata_corruption,
    takeover,
    tools::{
        progress::Progress,
        scrub::{self, CorruptOffsets, Report, Scanned, Scope, SkipOptions},
        server_file,
    },
};

/// Check logs for corruption now, repair them from other replicas, and compare the replicas. Exits
/// with 0 only if everything was checked and is intact.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub(super) struct Arguments {
    /// The configuration file of a stopped node. Its indexes are rebuilt now; corrupt records are
    /// repaired after its next start.
    #[arg(
        required_unless_present = "bootstrap_server",
        conflicts_with_all = [
            "bootstrap_server", "command_config", "skip", "execute", "ignore_unavailable_replicas"
        ]
    )]
    file: Option<PathBuf>,
    /// Brokers of a running cluster.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    options: SkipOptions,
}

/// Runs the tool.
pub(super) fn run(a: Arguments) -> ExitCode {
    match &a.file {
        Some(file) => scrub_node(file, &a.scope).map_or_else(|e| fail(&e), |report| report.print()),
        None => scrub::run(
            &a.bootstrap_server.unwrap_or_default(),
            a.command_config.as_deref(),
            &a.scope,
            &a.options,
        ),
    }
}

/// Prepares this process to write to the directories of a stopped node. Returns whether the node has
/// metadata, and the cache for its logs.
pub(super) fn prepare_stopped(
    fs: &dyn Fs,
    config: &ServerConfig,
) -> Result<(bool, Arc<FileCache>), String> {
    let paths = config.all_directories();
    let files =
        usize::try_from(open_log_files_max(limits::raise_open_files())).unwrap_or(usize::MAX);
    // The node creates the lock file; the directory may be a mount point that root owns.
    process::become_owner(paths.iter().flat_map(|path| [path.join(".lock"), path.clone()]))
        .map_err(|e| {
            format!(
                "Failed to switch to the owner of the log directories: {e}. Run this as that user."
            )
        })?;
    // Apache Kafka's directories must not be written to.
    let has_metadata = takeover::has_metadata(fs, config).map_err(|e| e.to_string())?;
    Ok((has_metadata, Arc::new(FileCache::new(files))))
}

fn scrub_node(file: &Path, scope: &Scope) -> Result<Report, String> {
    let (config, _) = server_file::load(file, Vec::new())?;
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let (_, cache) = prepare_stopped(&*fs, &config)?;
    let (mut report, mut dirs) = (Report::default(), Vec::new());
    for path in config.all_directories() {
        if matches!(fs.stat(&path.join(META_PROPERTIES)), Ok(None)) {
            report.unchecked.push(format!(
                "{} has no {META_PROPERTIES}: is the disk mounted and formatted?",
                path.display()
            ));
            continue;
        }
        match Opener::Tool.open(Arc::clone(&fs), &path, Arc::clone(&cache)) {
            Ok((dir, state)) => dirs.push((path, dir, state)),
            Err(e @ LogError::Locked(_)) => {
                return Err(format!(
                    "The node is running ({e}). Stop it, or scrub it online with `vltava scrub \
                     --bootstrap-server HOST:PORT`."
                ));
            }
            Err(e) => report.unchecked.push(e.to_string()),
        }
    }
    let mut replicas = 0;
    for (path, dir, state) in &dirs {
        if config.roles.broker && config.log_dirs.contains(path) {
            replicas += scrub_directory(dir, state, scope, &mut report);
        }
        if *path == config.metadata_log_dir && scope.topic.is_none() {
            scrub_metadata(&fs, path, &mut report);
        }
    }
    match &scope.topic {
        Some(topic) if replicas == 0 => report
            .unchecked
            .push(format!("no matching replica of topic {topic} was found on this node")),
        _ => report.notes.push("only a scrub with --bootstrap-server compares replicas".to_owned()),
    }
    Ok(report)
}

/// Returns the number of replicas that were checked.
fn scrub_directory(
    dir: &Arc<LogDir>,
    state: &DirState,
    scope: &Scope,
    report: &mut Report,
) -> usize {
    let (clock, path) = (OsClock::new(), dir.path().display());
    let (began, mut progress, mut total) = (clock.now(), Progress::new(true), 0_u64);
    let mut pace = |tp: &TopicPartition, bytes: u64| {
        total += bytes;
        progress.show(|| format!("Scrubbed {} MiB of {path}; at {tp}", total >> 20));
        if let Some(rate) = scope.max_bytes_per_second {
            let due = Duration::from_millis(total.saturating_mul(1000) / rate.unsigned_abs());
            std::thread::sleep(due.saturating_sub(clock.now().mono.since(began.mono)));
        }
    };
    let logs =
        scrub_offline(dir, state, &|tp| scope.contains(&tp.topic, tp.partition), began, &mut pace);
    let Ok(logs) = logs.map_err(|e| report.unchecked.push(format!("{path}: {e}"))) else {
        return 0;
    };
    report.checked.push(format!("{path}: {} replicas, {total} bytes", logs.len()));
    report.scanned.push(Scanned {
        broker: None,
        directory: Some(path.to_string()),
        replicas: logs.len() as u64,
        bytes: total,
    });
    if let files @ 1.. = dir.corrupt_logs().rebuilt_files() {
        report.repaired.push(format!("{path}: derived files rebuilt: {files}"));
    }
    let fix = "start the node: it fetches the records from another replica. If none has them, \
               restore the file from a backup or see `vltava scrub --skip`. If this is a copy of a \
               running node, run `vltava storage accept-copy`";
    for (tp, ranges) in &logs {
        report.corrupt_offsets.extend(ranges.iter().map(|range| CorruptOffsets {
            broker: None,
            topic: tp.topic.to_string(),
            partition: tp.partition,
            from: range.from,
            to: range.to,
        }));
        report
            .corrupt
            .extend(ranges.iter().map(|range| (format!("{tp}: {range}"), fix.to_owned())));
    }
    logs.len()
}

fn scrub_metadata(fs: &Arc<dyn Fs>, path: &Path, report: &mut Report) {
    let what = format!("the metadata in {}", path.display());
    match verify_at_rest(fs, path) {
        Ok(findings) => {
            let fix = "start the node while the other controllers run: it repairs the file or \
                       says what to restore";
            report.corrupt.extend(
                findings.iter().map(|f| (metadata_corruption(f).to_string(), fix.to_owned())),
            );
            report.checked.push(what);
        }
        Err(QuorumError::Foreign(_)) => report
            .notes
            .push(format!("{what} belongs to Apache Kafka, and this broker does not use it")),
        Err(e) => report.unchecked.push(format!("{what}: {e}")),
    }
}
