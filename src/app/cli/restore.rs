//! `vltava restore`: a new cluster from the bucket of an old one.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use serde_json::json;
use vltava_client::admin::{Admin, Bootstrap, ClientProperties};

use super::{args, container, fail, print};
use crate::{
    config::{ServerConfig, describe::describe_topic},
    node::tier_driver::with_bucket,
    restore::{self, Choices, Options, Origin, Plan, PointChoice, Risk, Target},
    tools::{output, server_file},
};

/// Restore topics, configs, ACLs, users and group offsets from the bucket. Stop the old cluster,
/// start a newly formatted one with the same vltava.remote.storage.* keys, and run `plan`, then
/// `run`. With vltava.remote.storage.read.only=true in the new cluster, the old one can go on.
/// With --topic and --as, one topic is restored into the running cluster instead.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, arg = args::json_flag())]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the restore points, and the deleted topics that they still have.
    List(File),
    /// Show where each partition would end, and what is not in the bucket. Changes nothing.
    Plan(Bucket),
    /// As `plan`, and read every record and check its checksum. Needs no cluster.
    Verify(Bucket),
    /// Restore into a running, newly formatted cluster. It can be repeated after a failure.
    Run(Run),
}

#[derive(Debug, Args)]
struct File {
    /// The server.properties of a broker of the new cluster. Without it, the configuration of
    /// `vltava container`.
    #[arg(short, long, value_name = "CONFIG")]
    config: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Bucket {
    #[command(flatten)]
    file: File,
    /// This restore point instead of the newest, or the last one up to a time such as
    /// 2026-03-01T14:05:00Z.
    #[arg(long, value_name = "NUMBER|TIME")]
    point: Option<PointChoice>,
    /// Only this topic, which may have been deleted.
    #[arg(long, value_name = "NAME|ID", requires = "new_name", allow_hyphen_values = true)]
    topic: Option<String>,
    /// With --topic: the name that it gets.
    #[arg(long = "as", value_name = "NAME", requires = "topic", conflicts_with = "undelete")]
    new_name: Option<String>,
    /// Restore the tiered topics as they are now, and the backup of 0.4.0, instead of a point.
    #[arg(long, conflicts_with_all = ["point", "topic"])]
    no_points: bool,
    /// Set retention.ms=-1 on topics whose records have all expired by now.
    #[arg(long)]
    keep_expired: bool,
    /// Restore this deleted topic, whose objects are still in the bucket. May be repeated.
    #[arg(long, value_name = "NAME|ID")]
    undelete: Vec<String>,
    /// Make backed-up topics tiered, unless they are compacted, so that they need no disk space.
    #[arg(long)]
    tiered: bool,
    /// Go on despite these kinds of problems: missing-records, unreadable-objects, truncated-logs,
    /// other-cluster, wider-access or low-space.
    #[arg(long, value_name = "RISK,...", value_delimiter = ',')]
    accept: Vec<Risk>,
}

#[derive(Debug, Args)]
struct Run {
    #[command(flatten)]
    bucket: Bucket,
    /// A broker of the new cluster.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// Client properties. With ACLs, their user needs Alter and ClusterAction on the cluster, and
    /// Describe on the restored topics.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Lower replication factors to this, for a smaller cluster.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    max_replication_factor: Option<i32>,
    /// Only warn of problems, also of expired topics and a doubtful point. Prefer --accept.
    #[arg(long)]
    ignore_problems: bool,
    /// Take the bucket from a cluster that still runs, which stops its uploads. To undo that, run
    /// `vltava bucket claim` there.
    #[arg(long)]
    force: bool,
    /// End the unfinished restore, and remove the topics that it has not completed.
    #[arg(long)]
    abort: bool,
}

impl Bucket {
    fn choices(&self) -> Choices {
        Choices {
            undeleted: self.undelete.clone(),
            makes_tiered: self.tiered,
            point: self.point,
            ignores_points: self.no_points,
            copy: self.topic.clone().zip(self.new_name.clone()),
            accepted: self.accept.clone(),
        }
    }
}

impl File {
    fn load(&self) -> Result<ServerConfig, String> {
        let loaded = match &self.config {
            Some(file) => server_file::load(file, Vec::new()),
            None => container::with_sources(container::load).map_err(|e| {
                format!("{e}\n(without -c FILE, the node is configured as by vltava container)")
            }),
        };
        loaded.map(|(config, _)| config)
    }
}

fn plan(bucket: &Bucket, verifies: bool) -> Result<String, String> {
    let config = bucket.file.load()?;
    let defaults = describe_topic(&BTreeMap::new(), &config.layers).into_iter();
    let defaults = vec![defaults.filter_map(|entry| Some((entry.name, entry.value?))).collect()];
    let (plan, last) = with_bucket(&config, async |tier| {
        let (keeps_expired, now_ms) = (bucket.keep_expired, tier.clock.now().wall_ms);
        let target = Target { defaults, keeps_expired, now_ms };
        let mut plan = Box::pin(Plan::read(tier, &target, &bucket.choices())).await?;
        plan.note_space(!tier.is_read_only());
        if !verifies {
            plan.check_readable(tier).await;
        }
        let last = match (verifies, tier.is_read_only() || bucket.topic.is_some()) {
            (true, _) => format!("verified: {}", restore::verify(tier, &mut plan).await?),
            (false, true) => "next step: run `vltava restore run`".to_owned(),
            (false, false) => {
                "next step: stop the old cluster, and run `vltava restore run`".into()
            }
        };
        Ok((plan, last))
    })?;

    let open = plan.open_problems(&bucket.accept);
    let data = || json!({ "ok": open.is_empty(), "plan": plan.to_json() });
    if open.is_empty() {
        return Ok(output::render(format!("{plan}{last}\n"), data));
    }
    _ = output::report(&plan.to_string(), data);
    Err(restore::advice(&open))
}

fn restore(a: &Run) -> Result<String, String> {
    output::begin_change();
    let properties = ClientProperties::read(a.command_config.as_deref())?;
    let options = Options {
        replication_factor_max: a.max_replication_factor.unwrap_or(i32::MAX),
        ignores_problems: a.ignore_problems,
        keeps_expired: a.bucket.keep_expired,
        forces: a.force,
        choices: a.bucket.choices(),
    };
    with_bucket(&a.bucket.file.load()?, async |tier| {
        let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)
            .map_err(|e| e.to_string())?;
        if a.abort {
            let text = restore::watch::abort(&mut admin).await?;
            _ = output::report_json(|| json!({ "result": "aborted" }));
            return Ok(text);
        }

        let restored = Box::pin(restore::run(&mut admin, tier, &options)).await?;
        let done = match &restored.origin {
            Origin::Planned(plan) => format!("{plan}restored: every partition has these offsets"),
            Origin::Resumed(number) => {
                format!("restored: every partition is as in point {number}")
            }
        };
        let role = match tier.is_read_only() {
            _ if a.bucket.topic.is_some() => "",
            true => ", and this cluster only reads the bucket",
            false => ", and this cluster now owns the bucket",
        };
        let but = match restored.has_ignored_problems {
            true => {
                "\nnote: problems were ignored, so records may be missing: the brokers log which. \
                 Consumers stop at a bad tiered segment until `vltava bucket repair --skip`"
            }
            false => "",
        };

        Ok(output::render(format!("{done}{role}{but}\n"), || {
            let mut data = match &restored.origin {
                Origin::Planned(plan) => json!({ "plan": plan.to_json() }),
                Origin::Resumed(number) => json!({ "resumedPoint": number }),
            };
            data["result"] = "restored".into();
            data["ignoredProblems"] = restored.has_ignored_problems.into();
            data
        }))
    })
}

fn list(file: &File) -> Result<String, String> {
    with_bucket(&file.load()?, async |tier| restore::list(tier).await)
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::List(file) => list(file),
        Command::Plan(a) => plan(a, false),
        Command::Verify(a) => plan(a, true),
        Command::Run(a) => restore(a),
    };
    done.map_or_else(|e| fail(&e), |text| print(&text))
}
