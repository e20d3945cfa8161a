//! `vltava bucket`: what only an operator may decide about a running cluster's bucket.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};
use vltava_client::admin::{Admin, AdminError, Bootstrap, ClientProperties};

use super::{args, fail, print};
use crate::tools::output;
use crate::wire::tier::{TierRequest, action};

const CLAIM_PAUSE: Duration = Duration::from_millis(250);

/// Claim the cluster's bucket, repair its lists of segments, or remove unknown objects. `vltava
/// doctor` says when one is needed.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, arg = args::json_flag())]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make this cluster the one that writes to the bucket: after its owner object was deleted, or
    /// a copy or a restored cluster has taken the bucket.
    Claim {
        #[command(flatten)]
        cluster: Cluster,
        /// Also if another cluster is using the bucket, which stops that one's uploads, or if the
        /// bucket lacks this cluster's segments or restore points.
        #[arg(long)]
        force: bool,
    },
    /// Rebuild lost lists from the segments, upload bad segments again from the leader, and name
    /// those that remain unreadable.
    Repair {
        #[command(flatten)]
        scope: Scope,
        /// Print the offsets that consumers would skip if those segments were given up.
        #[arg(long)]
        skip: bool,
        /// With --skip: give them up.
        #[arg(long, requires = "skip")]
        execute: bool,
    },
    /// Print the objects that no list names and no decision has deleted.
    Clean {
        #[command(flatten)]
        scope: Scope,
        /// Remove them permanently.
        #[arg(long)]
        execute: bool,
        /// Also those that may be the only copy of records: of unknown topics, and of forked logs.
        #[arg(long)]
        discard_records: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Cluster {
    /// A broker.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// Client properties. With ACLs, their user needs Alter and ClusterAction on the cluster.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Scope {
    #[command(flatten)]
    cluster: Cluster,
    /// Only this topic.
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    topic: Option<String>,
}

impl Cluster {
    pub(super) fn connect(&self) -> Result<Admin, AdminError> {
        let properties = ClientProperties::read(self.command_config.as_deref());
        let servers = Bootstrap::Servers(self.bootstrap_server.clone());
        Admin::new(&servers, properties.map_err(AdminError::Usage)?)
    }
}

async fn claim(cluster: &Cluster, force: bool) -> Result<ExitCode, AdminError> {
    let request = TierRequest { action: action::CLAIM, execute: force, ..Default::default() };
    let (mut admin, mut is_announced) = (cluster.connect()?.manager(), false);
    loop {
        let response = admin.tier(&request).await?;
        if response.is_owner {
            let text = format!("{}\n", response.notes.join("\n"));
            return Ok(output::report(&text, || json!({ "owner": true, "notes": response.notes })));
        } else if !std::mem::replace(&mut is_announced, true) {
            eprintln!("Waiting up to 31 s to see whether another cluster is using the bucket");
        }
        tokio::time::sleep(CLAIM_PAUSE).await;
    }
}

/// What the brokers have reported so far.
#[derive(Debug, Default)]
struct Findings {
    notes: Vec<Value>,
    problems: Vec<Value>,
}

impl Findings {
    /// Also prints them at once, since a later request may fail after objects were removed.
    fn add(&mut self, topic: &str, broker: Option<i32>, notes: &[String], problems: &[String]) {
        let topic = Some(topic).filter(|name| !name.is_empty());
        let object = |line: &String| json!({ "topic": topic, "broker": broker, "message": line });
        self.notes.extend(notes.iter().map(object));
        self.problems.extend(problems.iter().map(object));

        notes.iter().for_each(|line| _ = print(&format!("{line}\n")));
        problems.iter().for_each(|line| _ = print(&format!("problem: {line}\n")));
    }
}

/// Sends `request` to every broker for each topic in the bucket, and prints the lines.
async fn order(scope: &Scope, request: TierRequest, nothing: &str) -> Result<ExitCode, AdminError> {
    if request.execute {
        output::begin_change();
    }

    let mut admin = scope.cluster.connect()?;
    let listing = TierRequest { action: action::REPAIR, ..Default::default() };
    let mut all = admin.manager().tier(&listing).await?.topics;
    all.retain(|topic| scope.topic.as_ref().is_none_or(|name| *name == topic.name));
    if let Some(topic) = scope.topic.as_ref().filter(|_| all.is_empty()) {
        return Err(AdminError::Usage(format!("Topic {topic} is not in the bucket")));
    }

    let mut findings = Findings::default();
    for topic in &all {
        findings.add(&topic.name, None, &[], &topic.problems);
    }

    // No name stands for the objects of unknown topics.
    let unknown = (scope.topic.is_none() && request.action == action::CLEAN).then(String::new);
    let topics = all.into_iter().map(|topic| topic.name).chain(unknown);
    for topic in topics {
        let request = TierRequest { topic, ..request.clone() };
        for (broker, response) in output::accept(admin.tier_of_all(&request).await?) {
            let response = response?;
            findings.add(&request.topic, Some(broker), &response.notes, &response.problems);
        }
    }

    let is_dry_run = !request.execute && (request.skip || request.action == action::CLEAN);
    let Findings { notes, problems } = findings;
    _ = output::report_json(|| {
        json!({
            "ok": problems.is_empty(), "dryRun": is_dry_run, "notes": notes, "problems": problems,
        })
    });

    let problems = problems.len();
    Ok(match (problems, notes.len()) {
        (1.., _) => fail(&format!("{problems} problems remain")),
        (0, 0) => print(nothing),
        (0, _) if is_dry_run => print("To do that, add --execute.\n"),
        (0, _) => ExitCode::SUCCESS,
    })
}

async fn execute(command: Command) -> Result<ExitCode, AdminError> {
    match command {
        Command::Claim { cluster, force } => claim(&cluster, force).await,
        Command::Repair { scope, skip, execute } => {
            let request =
                TierRequest { action: action::REPAIR, skip, execute, ..Default::default() };
            let nothing = "Every list is intact, and its segments exist. `vltava restore verify` \
                           also checks their content.\n";
            order(&scope, request, nothing).await
        }
        Command::Clean { scope, execute, discard_records: skip } => {
            let request =
                TierRequest { action: action::CLEAN, skip, execute, ..Default::default() };
            order(&scope, request, "There are no unknown objects.\n").await
        }
    }
}

pub(super) fn run(Arguments { command }: Arguments) -> ExitCode {
    vltava_client::admin::run(execute(command)).unwrap_or_else(|e| fail(&e.to_string()))
}
