//! `vltava backup`: the restore points of a running cluster.

use std::{process::ExitCode, time::Duration};

use clap::{ArgGroup, Parser, Subcommand};
use futures::StreamExt as _;
use serde_json::{Value, json};
use vltava_client::{
    admin::{Admin, AdminError, backup::checked_status},
    partial::Gap,
};

use super::{args, bucket::Cluster, fail};
use crate::{
    config::tier::{BACKUP_AGE, URL},
    pb::backup::{
        Report, Status, change,
        order::{Expire, Kind, Now},
    },
    restore::watch,
    tools::output,
    wire::tier::{TierResponse, action},
};

/// Write, check and expire the cluster's restore points. `vltava restore list` shows them.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, arg = args::json_flag())]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the newest point. Exits with 1 if it is too old, lacks objects or cannot be checked, or
    /// if a restore is unfinished.
    Status {
        #[command(flatten)]
        cluster: Cluster,
        /// How long to wait for the check of a large bucket.
        #[arg(long, value_name = "SECONDS", default_value_t = 600)]
        wait: u64,
    },
    /// Write a point, and wait for it. Exits with 1 unless it is exact.
    Now {
        #[command(flatten)]
        cluster: Cluster,
        /// Upload again what may still have records that the logs have deleted.
        #[arg(long)]
        rewrite: bool,
        /// First read the newest point, and upload again what is corrupt or archived.
        #[arg(long)]
        verify: bool,
    },
    /// Start restore points, and wait for one. The brokers also start them by themselves.
    Enable(Cluster),
    /// Print the history that goes if points are deleted before their retention ends.
    #[command(group(ArgGroup::new("points").required(true)))]
    Expire {
        #[command(flatten)]
        cluster: Cluster,
        /// The points before this one.
        #[arg(long, value_name = "NUMBER", group = "points")]
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        before: Option<u64>,
        /// All points. The backup must be off.
        #[arg(long, group = "points")]
        all: bool,
        /// Delete them permanently.
        #[arg(long)]
        execute: bool,
        /// Also if no exact point is left, so that a restore may have parts of transactions.
        #[arg(long, conflicts_with = "all")]
        discard_last_exact: bool,
    },
}

fn text(error: AdminError) -> String {
    error.to_string()
}

fn describe_broker(id: i32, state: Option<&TierResponse>) -> Value {
    json!({
        "id": id,
        "responded": state.is_some(),
        "url": state.map(|state| &state.url).filter(|url| !url.is_empty()),
        "readOnly": state.map(|state| state.is_read_only),
        "backupEnabled": state.map(|state| !state.url.is_empty() && state.backup_age_ms >= 0),
    })
}

/// What the brokers say. One that does not respond is a problem: it may be the one that knows.
async fn status(admin: &mut Admin, wait: Duration, data: &mut Value) -> Result<Report, String> {
    let (mut report, mut all) = (Report::default(), Vec::new());
    let mut states: Vec<_> = watch::call_each(admin, action::PROBE).await?.collect().await;
    states.sort_by_key(|(broker, _)| broker.broker_id);
    data["brokers"] = states
        .iter()
        .map(|(broker, state)| describe_broker(broker.broker_id, state.as_ref().ok()))
        .collect();

    for (broker, state) in states {
        let id = broker.broker_id;
        match state {
            Err(why) => {
                report.problems.push(format!("broker {id}: {why}"));
                output::warn([Gap::broker(id, why)]);
            }
            Ok(state) if state.url.is_empty() => {
                report.problems.push(format!("broker {id} has no {URL}"));
            }
            Ok(state) => {
                if !state.problem.is_empty() {
                    report.problems.push(format!("broker {id}: {}", state.problem));
                } else if state.backup_age_ms < 0 && !state.is_read_only {
                    report.problems.push(format!("the backup is off: set {BACKUP_AGE}"));
                }

                // A listing does not show the corrupt segments that brokers have come across.
                let defects = state.topics.iter().flat_map(|topic| topic.defects.iter().flatten());
                report.problems.extend(defects.map(|why| format!("broker {id}: {why}")));

                let status = Box::pin(checked_status(admin.manager(), &broker, &state, wait)).await;
                if !status.is_complete() {
                    report.problems.push("the check of the bucket is incomplete".to_owned());
                }
                all.push(output::accept(status));
            }
        }
    }
    report.problems.dedup();

    let status = Status::most_informative(all);
    data["restoringPartitions"] = status.loading.into();
    report.lines = status.notes;
    report.problems.extend(status.problems);
    if report.lines.is_empty() && report.problems.is_empty() {
        report.problems.push("the cluster writes no restore points".to_owned());
    }
    Ok(report)
}

async fn enable(admin: &mut Admin) -> Result<Report, String> {
    let states = watch::call_each(admin, action::STATUS).await?.map(|(_, state)| state);
    let is_off =
        |state: &Result<TierResponse, _>| state.as_ref().is_ok_and(|s| s.backup_age_ms < 0);
    if states.collect::<Vec<_>>().await.iter().all(is_off) {
        return Err(format!("the backup is off: set {BACKUP_AGE} first"));
    }
    watch::change(admin, change::Kind::Start(change::Start { is_automatic: false })).await?;
    eprintln!("Restore points are enabled. Waiting for the first, which uploads every topic");
    watch::order(admin, Kind::Now(Now::default())).await
}

/// Adds to the object `data` what only the JSON output has.
async fn execute(command: Command, data: &mut Value) -> Result<Report, String> {
    let (Command::Status { cluster, .. }
    | Command::Enable(cluster)
    | Command::Now { cluster, .. }
    | Command::Expire { cluster, .. }) = &command;
    if !matches!(command, Command::Status { .. } | Command::Expire { execute: false, .. }) {
        output::begin_change();
    }

    let admin = &mut cluster.connect().map_err(text)?;
    match command {
        Command::Status { wait, .. } => status(admin, Duration::from_secs(wait), data).await,
        Command::Enable(_) => enable(admin).await,
        Command::Now { rewrite, verify, .. } => {
            watch::order(admin, Kind::Now(Now { rewrites: rewrite, verifies: verify })).await
        }
        Command::Expire { before, execute, discard_last_exact, .. } => {
            data["dryRun"] = (!execute).into();
            let expire = Expire {
                before: before.unwrap_or(0),
                executes: execute,
                discards_last_exact: discard_last_exact,
            };
            watch::order(admin, Kind::Expire(expire)).await
        }
    }
}

fn show(report: &Report, mut data: Value) -> ExitCode {
    data["ok"] = report.problems.is_empty().into();
    data["notes"] = json!(report.lines);
    data["problems"] = json!(report.problems);

    let problems = report.problems.iter().map(|line| format!("problem: {line}"));
    let lines = report.lines.iter().cloned().chain(problems);
    let code = output::report(&lines.map(|line| line + "\n").collect::<String>(), || data);
    match report.problems.len() {
        0 => code,
        count => fail(&format!("{count} problems remain")),
    }
}

pub(super) fn run(Arguments { command }: Arguments) -> ExitCode {
    let mut data = json!({});
    let done = vltava_client::admin::run(async { Ok(execute(command, &mut data).await) });
    done.unwrap_or_else(|e| Err(text(e)))
        .map_or_else(|why| fail(&why), |report| show(&report, data))
}
