//! `vltava recover`: rebuilds a quorum that has lost its majority.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};
use vltava_client::admin::{self, Admin, AdminError, Bootstrap, ClientProperties};

use super::{
    args, container, fail, print,
    takeover::{lock_stopped, write_as_owner},
};
use crate::{
    base::ports::{Clock as _, Fs},
    config::ServerConfig,
    metadata::hold,
    node::identity::check_recovery,
    os::{OsClock, OsFs, process},
    recover::{self, Outcome, Survey},
    tools::{output, server_file},
};

/// Rebuild the metadata quorum after most or all controllers have lost their disks. Stop all nodes,
/// run `plan` on each node, copy all surveys to each controller, run `run` there, start all nodes,
/// run `verify`, check the configs, and run `confirm`.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, arg = args::json_flag())]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write this stopped node's survey to DIR, and show what a recovery from the surveys there
    /// would keep and may lose.
    Plan(Node),
    /// Give this stopped controller the recovered metadata. It can be interrupted and repeated.
    Run(Run),
    /// Check that the running cluster has all partitions and records of the surveys.
    Verify(Verify),
    /// Show what retention and compaction would delete under the present configs, and lift the
    /// hold on automatic deletion (vltava.deletion.hold).
    Confirm(Confirm),
}

#[derive(Debug, Args)]
struct Node {
    /// The node's configuration file. By default the variables of `vltava container` are used.
    #[arg(short, long, value_name = "CONFIG")]
    config: Option<PathBuf>,
    /// The directory of the surveys. They contain the cluster's secrets.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
}

#[derive(Debug, Args)]
struct Run {
    #[command(flatten)]
    node: Node,
    /// The nodes that have no survey because they are lost.
    #[arg(long, value_name = "ID,…", value_delimiter = ',')]
    without: Vec<i32>,
    /// Go on even if records in the bucket can replace acknowledged records on the disks.
    #[arg(long)]
    replace_records: bool,
}

#[derive(Debug, Args)]
struct Verify {
    /// The directory of the surveys.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    cluster: Running,
    /// How long to wait for elections and replication.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    wait: u32,
}

#[derive(Debug, Args)]
struct Confirm {
    #[command(flatten)]
    cluster: Running,
    /// Lift the hold even if data is then deleted.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
struct Running {
    /// Brokers of the recovered cluster.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl Running {
    fn with_client<T>(
        &self,
        work: impl AsyncFnOnce(&mut Admin) -> Result<T, AdminError>,
    ) -> Result<T, String> {
        let properties = ClientProperties::read(self.command_config.as_deref())?;
        let bootstrap = Bootstrap::Servers(self.bootstrap_server.clone());
        let done = admin::run(async { work(&mut Admin::new(&bootstrap, properties)?).await });
        done.map_err(|e| e.to_string())
    }
}

/// Runs the tool.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Plan(a) => a.stopped(|fs, config| plan(fs, config, &a.dir)),
        Command::Run(a) => a.node.stopped(|fs, config| install(fs, config, a)),
        Command::Verify(a) => verify(a),
        Command::Confirm(a) => confirm(a),
    };
    done.map_or_else(|e| fail(&e), |text| print(&text))
}

fn now_ms() -> i64 {
    OsClock::new().now().wall_ms
}

impl Node {
    /// Calls `work` while no node can run on the directories.
    fn stopped(
        &self,
        work: impl FnOnce(&Arc<dyn Fs>, &ServerConfig) -> Result<String, String>,
    ) -> Result<String, String> {
        let (config, _) = match &self.config {
            Some(file) => server_file::load(file, Vec::new())?,
            None => container::with_sources(container::load).map_err(|e| {
                format!("{e}\n(without -c FILE, the node is configured as by vltava container)")
            })?,
        };
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let _locked = lock_stopped(&fs, &config)?;
        work(&fs, &config)
    }
}

/// Runs `work` on a thread that is the owner of the node's files: reading a broker's image rewrites
/// its checksum.
fn as_owner<T: Send>(
    config: &ServerConfig,
    work: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    let work = || write_as_owner(config).map_err(|e| e.to_string()).and_then(|()| work());
    let done = std::thread::scope(|scope| scope.spawn(work).join());
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn outcome_in(fs: &dyn Fs, dir: &Path) -> Result<(Vec<Survey>, Outcome), String> {
    let surveys = Survey::read_all(fs, dir)?;
    if surveys.is_empty() {
        return Err(format!(
            "{} has no surveys: run `vltava recover plan` on each node",
            dir.display()
        ));
    }
    Outcome::of(&surveys).map(|outcome| (surveys, outcome))
}

fn describe(result: &str, surveys: &[Survey], outcome: &Outcome) -> Value {
    json!({
        "result": result,
        "surveyedNodes": surveys.iter().map(Survey::node).collect::<Value>(),
        "missingNodes": outcome.missing,
        "replacesRecords": outcome.replacement_risk.is_some(),
        "notes": outcome.report,
    })
}

fn lines(all: &[String]) -> String {
    all.iter().map(|line| format!("{line}\n")).collect()
}

fn ids(all: impl IntoIterator<Item = i32>) -> String {
    all.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(",")
}

fn plan(fs: &Arc<dyn Fs>, config: &ServerConfig, dir: &Path) -> Result<String, String> {
    check_recovery(&**fs, config)?;
    let (earlier, node) = (Survey::read_all(&**fs, dir)?, config.node_id);
    let own = as_owner(config, || {
        if Outcome::of(&earlier).is_ok_and(|outcome| recover::is_installed(fs, config, &outcome)) {
            return Err(format!(
                "node {node} was already recovered from {}. For another recovery use an empty \
                 directory",
                dir.display()
            ));
        }
        Survey::take(fs, config, now_ms())
    })?;
    own.check_cluster(&earlier)?;
    recover::check_quorum_is_lost(config, &own)?;
    // A new date would give another outcome than controllers may have installed.
    if !earlier.iter().any(|survey| survey.matches(&own)) {
        process::keep_files_private();
        _ = print(&format!("wrote {}\n", own.write(&**fs, dir)?.display()));
    }
    let collect =
        "run `vltava recover plan` on the other nodes, and collect all surveys in one directory";
    let planned = outcome_in(&**fs, dir);
    _ = output::report_json(|| match &planned {
        Ok((surveys, outcome)) => describe("planned", surveys, outcome),
        Err(why) => json!({ "result": "noPlan", "reason": why }),
    });
    Ok(match planned {
        Err(why) => format!("no plan yet: {why}\nnext step: {collect}\n"),
        Ok((_, outcome)) if outcome.missing.is_empty() => format!(
            "{}next step: once every controller has a survey, copy all surveys to each \
             controller, and run `vltava recover run{}` there\n",
            lines(&outcome.report),
            outcome.replacement_risk.map_or("", |_| " --replace-records")
        ),
        Ok((_, outcome)) => {
            let (report, missing) = (lines(&outcome.report), ids(outcome.missing));
            format!("{report}no survey yet: nodes {missing}\nnext step: {collect}\n")
        }
    })
}

fn install(fs: &Arc<dyn Fs>, config: &ServerConfig, a: &Run) -> Result<String, String> {
    let (node, dir) = (config.node_id, a.node.dir.display());
    if !config.roles.controller {
        return Err(format!(
            "node {node} is only a broker, and needs no `run`: start it with the others"
        ));
    }
    let (surveys, outcome) = outcome_in(&**fs, &a.node.dir)?;
    let missing = ids(outcome.missing.iter().copied().filter(|id| !a.without.contains(id)));
    if let Some(id) = a.without.iter().find(|id| !outcome.missing.contains(id)) {
        return Err(format!(
            "--without {id}: that node has a survey, or the recovery does not expect one of it"
        ));
    }
    as_owner(config, || {
        let is_begun =
            check_recovery(&**fs, config).is_err() || recover::is_installed(fs, config, &outcome);
        if !is_begun {
            let own = Survey::take(fs, config, now_ms())?;
            own.check_cluster(&surveys)?;
            recover::check_quorum_is_lost(config, &own)?;
            if !surveys.iter().any(|survey| survey.matches(&own)) {
                let why = match surveys.iter().any(|survey| survey.has_files_of(&own)) {
                    true => "the bucket has changed. Stop any cluster that writes to it, then ",
                    false => "",
                };
                return Err(format!(
                    "{dir} has no survey of node {node} as it is now: {why}run `vltava recover \
                     plan` here, and copy the new survey to all controllers"
                ));
            }
            if !missing.is_empty() {
                return Err(format!(
                    "{dir} has no survey of nodes {missing}, which may have newer metadata or \
                     records. Add their surveys or, if they are lost, pass --without {missing}"
                ));
            }
            if let Some(risk) = outcome.replacement_risk.as_ref().filter(|_| !a.replace_records) {
                return Err(format!("{risk}\nTo accept that, pass --replace-records"));
            }
        }
        recover::install(fs, config, &outcome, now_ms())
    })?;
    _ = output::report_json(|| describe("recovered", &surveys, &outcome));
    Ok(format!(
        "{}node {node} is recovered\nnext step: run this on the other controllers, which must \
         print the same history; then start all nodes, and run `vltava recover verify`\n",
        lines(&outcome.report)
    ))
}

fn verify(a: &Verify) -> Result<String, String> {
    let (_, outcome) = outcome_in(&OsFs, &a.dir)?;
    a.cluster.with_client(async |client| {
        let problems =
            recover::verify(client, &outcome, Duration::from_secs(a.wait.into())).await?;
        _ = output::report_json(|| json!({ "ok": problems.is_empty(), "problems": problems }));
        if !problems.is_empty() {
            return Err(AdminError::Usage(problems.join("\n")));
        }
        let next = match client.holds_deletion().await {
            Ok(true) => format!("{}\nnext step: {}\n", hold::NOTICE, hold::FIX),
            Ok(false) => String::new(),
            Err(e) => format!("failed to read {}: {e}\nnext step: {}\n", hold::KEY, hold::FIX),
        };
        Ok(format!(
            "every partition has a leader, and reaches the end of its best surveyed log\n{next}"
        ))
    })
}

fn confirm(a: &Confirm) -> Result<String, String> {
    let report = |hold: &str, pending: &[String]| {
        _ = output::report_json(|| json!({ "hold": hold, "pendingDeletions": pending }));
    };

    a.cluster.with_client(async |client| {
        if !client.holds_deletion().await? {
            report("off", &[]);
            return Ok("automatic deletion is not on hold\n".to_owned());
        }
        let pending = output::accept(recover::pending_deletions(client, now_ms()).await?);
        _ = print(&lines(&pending));
        if !pending.is_empty() && !a.yes {
            report("on", &pending);
            return Err(AdminError::usage(
                "the hold stays on. Correct the configs that are out of date and run this again, \
                 or accept the above with --yes",
            ));
        }
        output::begin_change();
        recover::lift_hold(client).await?;
        report("lifted", &pending);
        Ok("the hold is lifted: automatic deletion has resumed\n".to_owned())
    })
}
