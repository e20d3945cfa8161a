//! `kafka-server-start`: reads the file, checks it and the directories, sets up logs, runs the node;
//! with `-daemon` in a session of its own.

use std::{
    error::Error,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use super::{container, container_node, fail, kubernetes, start_check};
use crate::{
    base::ports::Fs as _,
    config::{ServerConfig, Warning},
    http::strimzi::Agent,
    node,
    os::{OsFs, process},
    telemetry,
    tools::server_file,
    version::VERSION,
};

/// A locked or unwritable directory, or a port in use, ends a daemon in this time.
const EARLY_EXIT_WITHIN: Duration = Duration::from_secs(1);

/// Passed to the process that becomes the daemon; not for people.
pub(super) const DETACHED: &str = "--detached";
/// Followed by the id of the process with which this one dies; not for people either.
pub(super) const PARENT: &str = "--parent=";

/// Start a node from a server.properties.
#[derive(Debug, PartialEq, Eq, clap::Parser)]
#[command(version = VERSION, args_override_self = true)]
pub(super) struct Arguments {
    /// Run in the background, with logs in LOG_DIR. Kafka spells it -daemon.
    #[arg(long)]
    daemon: bool,
    /// The node's configuration file.
    pub(super) file: PathBuf,
    /// Override a property of the file. Can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pairs: Vec<String>,
    /// A JAAS file; the same as vltava.jaas.file.
    #[arg(long, value_name = "FILE")]
    jaas: Option<String>,
    #[arg(long, hide = true)]
    detached: bool,
    #[arg(long, hide = true)]
    parent: Option<u32>,
}

impl Arguments {
    /// What `--override` and `--jaas` set, as `key=value`.
    pub(super) fn overrides(&self) -> Vec<String> {
        let jaas = self.jaas.iter().map(|file| format!("vltava.jaas.file={file}"));
        self.pairs.iter().cloned().chain(jaas).collect()
    }
}

/// Runs the tool; returns when the node has stopped.
pub(super) fn run(args: Arguments) -> ExitCode {
    if let Some(Err(e)) = args.parent.map(process::die_with_parent) {
        return fail(&format!("cannot tie the node to its parent process: {e}"));
    }
    let (config, warnings) = match check(&args) {
        Ok(found) => found,
        Err(e) => return fail(&e),
    };
    if args.daemon {
        return match daemon(&args, &config) {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&format!("cannot start the daemon: {e}")),
        };
    }
    let left = if args.detached { process::detach() } else { Ok(()) };
    if let Err(e) = left {
        return fail(&format!("cannot detach the daemon from the terminal: {e}"));
    }
    if let Err(e) = telemetry::init(&config.logging) {
        return fail(&e.to_string());
    }
    let lines = container_node::is_in_image().then(|| container::ready_lines(&config, false));
    let ready = || lines.iter().flatten().for_each(|line| tracing::info!("{line}"));
    serve(config, &warnings, None, ready)
}

/// Runs the node until it has stopped; logs are set up. Calls `ready` when clients are served.
pub(super) fn serve(
    config: ServerConfig,
    warnings: &[Warning],
    agent: Option<Agent>,
    ready: impl FnOnce(),
) -> ExitCode {
    // A log in a file may be watched by nobody.
    let logs_to_file = config.logging.file.is_some();
    match node::run(config, warnings, agent, ready) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let text = with_causes(&e);
            tracing::error!("Stopping because of an error: {text}");
            if logs_to_file {
                return fail(&text);
            }
            ExitCode::FAILURE
        }
    }
}

/// The error and what caused it, each said once: many name their cause themselves.
fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&e| e.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// The configuration, if this node may start with it.
fn check(args: &Arguments) -> Result<(ServerConfig, Vec<Warning>), String> {
    let (config, warnings) = server_file::load_with(&args.file, args.overrides(), |sources| {
        kubernetes::with_retries(sources, ServerConfig::load)
    })?;
    start_check::check_files(&config)?;
    start_check::check_directories(&config, &args.file)?;
    Ok((config, warnings))
}

/// Starts this binary again in the background. Lines go to `server.log` in `LOG_DIR` (by default
/// `logs` beside `bin`), what is printed otherwise to `kafkaServer.out` there.
fn daemon(args: &Arguments, config: &ServerConfig) -> io::Result<()> {
    let exe = std::env::current_exe()?;
    let dir = std::env::var_os("LOG_DIR").filter(|d| !d.is_empty()).map_or_else(
        || exe.parent().and_then(Path::parent).unwrap_or_else(|| Path::new(".")).join("logs"),
        PathBuf::from,
    );
    let output = dir.join("kafkaServer.out");
    let open = |()| fs::OpenOptions::new().create(true).append(true).open(&output);
    let printed = OsFs.create_dir_all(&dir).and_then(open).map_err(|e| {
        io::Error::other(format!("{}: {e}. Set LOG_DIR to a writable directory", output.display()))
    })?;
    let mut command = Command::new(exe);
    command.args(["server", "start", DETACHED]).arg(&args.file);
    for pair in &args.overrides() {
        command.args(["--override", pair]);
    }
    if config.logging.file.is_none() {
        let file = dir.join("server.log");
        command.arg("--override").arg(format!("vltava.log.file={}", file.display()));
    }
    command.stdin(Stdio::null()).stdout(printed.try_clone()?).stderr(printed);
    let mut child = command.spawn()?;
    std::thread::sleep(EARLY_EXIT_WITHIN);
    let see = format!("see {} and the log", output.display());
    if let Some(status) = child.try_wait()? {
        return Err(io::Error::other(format!("it ended at once with {status}: {see}")));
    }
    let _ = writeln!(
        io::stderr().lock(),
        "started as process {}\nIf it does not come up, {see}",
        child.id()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::args::parse_quietly;

    fn parsed(text: &str) -> Option<Arguments> {
        parse_quietly(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_are_kafkas() {
        let args =
            parsed("-daemon f --override a=b --override=c=d -override e=f --jaas j").unwrap();
        assert_eq!(args.overrides(), ["a=b", "c=d", "e=f", "vltava.jaas.file=j"]);
        assert_eq!((args.daemon, args.detached, args.file), (true, false, "f".into()));

        let child = parsed(&format!("{DETACHED} {PARENT}7 f")).unwrap();
        assert_eq!((child.daemon, child.detached, child.parent), (false, true, Some(7)));

        for wrong in ["", "-daemon", "f --override", "f --jaas", "f g", "f --frobnicate"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
