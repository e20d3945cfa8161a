//! `kafka-storage`: identifies, formats and shows the directories of a node (`StorageTool`).

use std::{
    fmt::Write as _,
    path::{Component, Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};

use super::{
    accept_copy, args, fail, features,
    format::{self, Formatting},
    init::{self, Init},
    print, scram,
};
use crate::{
    base::ports::{Entropy as _, Fs as _},
    config::{
        ServerConfig,
        load::properties,
        meta_properties::{META_PROPERTIES, META_PROPERTIES_BYTES_MAX, MetaProperties},
    },
    metadata::features::METADATA_VERSION_SCRAM,
    os::{OsEntropy, OsFs},
    tools::releases,
    tools::{output, server_file},
};

/// The Kafka storage tool.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the log directories of this node.
    #[command(arg = args::json_flag())]
    Info(ConfigFile),
    /// Format the log directories of this node.
    Format(Format),
    /// Generate a secure cluster's certificates, admin user, and node and client configuration.
    Init(Init),
    /// Accept a stopped node's files as a copy of a running node, and give up what the copy lacks.
    AcceptCopy(accept_copy::AcceptCopy),
    /// Show the default feature levels of a release version.
    #[command(arg = args::json_flag())]
    VersionMapping(VersionMapping),
    /// Show the dependencies of feature levels.
    #[command(arg = args::json_flag())]
    FeatureDependencies(FeatureDependencies),
    /// Print a random UUID.
    #[command(arg = args::json_flag())]
    RandomUuid,
}

#[derive(Debug, Args)]
struct ConfigFile {
    /// The server's configuration file.
    #[arg(short, long, value_name = "CONFIG")]
    config: PathBuf,
}

#[derive(Debug, Args)]
struct Format {
    #[command(flatten)]
    file: ConfigFile,
    /// The cluster ID.
    #[arg(short = 't', long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// An initial SCRAM credential, such as 'SCRAM-SHA-256=[name=alice,password=secret]'.
    #[arg(short = 'S', long, value_name = "ADD_SCRAM")]
    add_scram: Vec<String>,
    /// Skip directories that are already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// The release version that determines the initial feature levels.
    #[arg(short, long, value_name = "RELEASE_VERSION")]
    release_version: Option<String>,
    /// An initial feature level, as name=level.
    #[arg(short, long, value_name = "FEATURE")]
    feature: Vec<String>,
    #[command(flatten)]
    quorum: Quorum,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct Quorum {
    /// Initialize a dynamic quorum with this controller as the only voter.
    #[arg(short, long)]
    standalone: bool,
    /// Format for a dynamic quorum without specifying its initial controllers.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// The initial controllers, as a comma-separated list of id@host:port:directory.
    #[arg(short = 'I', long, value_name = "INITIAL_CONTROLLERS")]
    initial_controllers: Option<String>,
}

#[derive(Debug, Args)]
struct VersionMapping {
    /// The release version. By default the latest.
    #[arg(short, long, value_name = "RELEASE_VERSION")]
    release_version: Option<String>,
}

#[derive(Debug, Args)]
struct FeatureDependencies {
    /// A feature, as name=level.
    #[arg(short, long, required = true, value_name = "FEATURE")]
    feature: Vec<String>,
}

/// Runs the tool.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    match arguments.command {
        Command::RandomUuid => {
            let uuid = OsEntropy.uuid().to_string();
            output::report(&format!("{uuid}\n"), || json!({ "uuid": uuid }))
        }
        Command::VersionMapping(a) => {
            match releases::version_mapping(a.release_version.as_deref()) {
                Ok(text) => print(&text),
                Err(e) => fail(&e),
            }
        }
        Command::FeatureDependencies(a) => {
            let (text, result) = releases::dependencies(&a.feature);
            _ = print(&text);
            result.map_or_else(|e| fail(&e), |()| ExitCode::SUCCESS)
        }
        Command::Info(a) => match server_file::load_for_storage(&a.config) {
            Ok(config) => info(&config),
            Err(e) => fail(&e),
        },
        Command::Init(a) => match init::run(&a) {
            Ok(steps) => print(&steps),
            Err(e) => fail(&e),
        },
        Command::AcceptCopy(a) => {
            accept_copy::run(&a).map_or_else(|e| fail(&e), |()| ExitCode::SUCCESS)
        }
        Command::Format(a) => match load_and_format(&a) {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&e),
        },
    }
}

/// Formats the directories of `config` for the cluster, as `kafka-storage format` does with `words`.
///
/// # Errors
/// One line, or what is wrong with the words.
pub(super) fn format_for(
    config: &ServerConfig,
    cluster_id: &str,
    words: &[String],
) -> Result<(), String> {
    format_with_output(config, cluster_id, words, |text| _ = print(text))
}

/// As [`format_for`], with `say` in place of standard output.
pub(super) fn format_with_output(
    config: &ServerConfig,
    cluster_id: &str,
    words: &[String],
    say: fn(&str),
) -> Result<(), String> {
    // The file is read already. With `=` a value may begin with a dash.
    let id = format!("--cluster-id={cluster_id}");
    let own = ["kafka-storage", "format", "--config=-", &id];
    let words = own.into_iter().chain(words.iter().map(String::as_str));
    match Arguments::try_parse_from(words).map_err(|e| e.to_string())?.command {
        Command::Format(a) => format_directories(config, &a, say),
        _ => Ok(()),
    }
}

fn load_and_format(a: &Format) -> Result<(), String> {
    format_directories(&server_file::load_for_storage(&a.file.config)?, a, |text| _ = print(text))
}

fn format_directories(config: &ServerConfig, a: &Format, say: fn(&str)) -> Result<(), String> {
    let dynamic = config.voters.is_empty();
    // Where controller.quorum.voters names this node alone, --standalone requests the same.
    let alone = a.quorum.standalone && matches!(&config.voters[..], [v] if v.id == config.node_id);
    if !dynamic && !alone && (a.quorum.standalone || a.quorum.initial_controllers.is_some()) {
        return Err("You cannot specify controller.quorum.voters and format the node with \
             --initial-controllers or --standalone. If you want to use dynamic quorum, please \
             remove controller.quorum.voters and specify controller.quorum.bootstrap.servers \
             instead."
            .to_owned());
    }
    let voters = match &a.quorum.initial_controllers {
        Some(list) => format::parse_voters(list, &config.controller_listener_names)?,
        None if a.quorum.standalone && dynamic => format::standalone(config, &OsEntropy)?,
        None => Vec::new(),
    };
    if !a.quorum.no_initial_controllers && config.roles.controller && dynamic && voters.is_empty() {
        return Err(
            "Because controller.quorum.voters is not set on this controller, you must specify one \
             of the following: --standalone, --initial-controllers, or --no-initial-controllers."
                .to_owned(),
        );
    }
    let (levels, version) = features::levels(&features::Wanted {
        release: a.release_version.as_deref(),
        features: &a.feature,
        dynamic_quorum: dynamic,
    })?;
    let user = |text: &String| scram::parse(text, &OsEntropy.uuid().to_string());
    let users: Vec<_> = a.add_scram.iter().map(user).collect::<Result<_, _>>()?;
    if !users.is_empty() && version.level < METADATA_VERSION_SCRAM {
        return Err("SCRAM is only supported in metadata.version 3.5-IV2 or later.".to_owned());
    }
    format::run(&Formatting {
        config,
        cluster_id: &a.cluster_id,
        ignore_formatted: a.ignore_formatted,
        levels: &levels,
        version,
        users: &users,
        voters: &voters,
        say,
    })
}

/// Prints what `info` finds; 1 if there is a problem.
fn info(config: &ServerConfig) -> ExitCode {
    let (text, fine) = look(&config.all_directories());
    _ = print(&text);
    if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// What `info` prints about `directories`, and whether there is no problem.
fn look(directories: &[PathBuf]) -> (String, bool) {
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    let mut first: Option<MetaProperties> = None;
    for dir in directories.iter().map(|d| plain(d)) {
        match OsFs.stat(&dir) {
            Ok(Some(entry)) if entry.is_dir => {}
            Ok(Some(_)) => {
                problems.push(format!("{} is not a directory", dir.display()));
                continue;
            }
            Ok(None) => {
                problems.push(format!("{} does not exist", dir.display()));
                continue;
            }
            Err(e) => {
                problems.push(format!("{}: {e}", dir.display()));
                continue;
            }
        }
        found.push(dir.display().to_string());
        let path = dir.join(META_PROPERTIES);
        match (read_meta(&path), &first) {
            (Ok(None), _) => problems.push(format!("{} is not formatted.", dir.display())),
            (Err(e), _) => problems.push(format!("Error loading {}: {e}", path.display())),
            (Ok(Some(meta)), None) => first = Some(meta),
            (Ok(Some(meta)), Some(one)) if meta.cluster_id != one.cluster_id => {
                problems.push("Mismatched cluster IDs between storage directories.".to_owned());
            }
            (Ok(Some(meta)), Some(one)) if meta.node_id != one.node_id => {
                problems.push("Mismatched node IDs between storage directories.".to_owned());
            }
            (Ok(Some(_)), Some(_)) => {}
        }
    }
    if first.as_ref().is_some_and(|meta| meta.version == 0) {
        problems.push(
            "The kafka configuration file appears to be for a cluster in KRaft mode, but the \
             directories are formatted for legacy mode."
                .to_owned(),
        );
    }
    let mut out = String::new();
    section(&mut out, "Found log directory:", "Found log directories:", &found);
    if let Some(meta) = &first {
        let pairs: Vec<_> = meta.pairs().iter().map(|(k, v)| format!("{k}={v}")).collect();
        let _ = write!(out, "Found metadata: {{{}}}\n\n", pairs.join(", "));
    }
    section(&mut out, "Found problem:", "Found problems:", &problems);

    let out = output::render(out, || {
        let metadata: Option<Value> = first.map(|meta| meta.pairs().into_iter().collect());
        json!({
            "ok": problems.is_empty(), "directories": found, "metadata": metadata,
            "problems": problems,
        })
    });
    (out, problems.is_empty())
}

fn section(out: &mut String, one: &str, many: &str, lines: &[String]) {
    if lines.is_empty() {
        return;
    }
    let _ = writeln!(out, "{}", if lines.len() == 1 { one } else { many });
    for line in lines {
        let _ = writeln!(out, "  {line}");
    }
    out.push('\n');
}

fn read_meta(path: &Path) -> Result<Option<MetaProperties>, String> {
    if OsFs.stat(path).map_err(|e| e.to_string())?.is_none() {
        return Ok(None);
    }
    let bytes = OsFs.read(path, META_PROPERTIES_BYTES_MAX).map_err(|e| e.to_string())?;
    MetaProperties::parse(&properties::decode(bytes)).map(Some)
}

/// The path without a slash at its end or twice, as Java shows it.
fn plain(path: &Path) -> PathBuf {
    path.components().filter(|c| !matches!(c, Component::CurDir)).collect()
}
