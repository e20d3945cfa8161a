//! `vltava restore`: a new cluster from the bucket of an old one.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use vltava_client::admin::{Admin, Bootstrap, ClientProperties};

use super::{args, container, fail, print};
use crate::{
    config::{ServerConfig, describe::describe_topic},
    node::tier_driver::with_bucket,
    restore::{self, Options, Plan, Target},
    tools::server_file,
};

/// Restore topics, configs, ACLs, users and group offsets from tiered storage. Stop the old
/// cluster, start a newly formatted one with the same vltava.remote.storage.* keys, and run `plan`,
/// then `run`.
#[derive(Debug, Parser)]
#[command(name = "vltava restore", disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show where each partition would end, and what is not in the bucket. Changes nothing.
    Plan(Bucket),
    /// Restore into a running, newly formatted cluster. It can be repeated after a failure.
    Run(Run),
}

#[derive(Debug, Args)]
struct Bucket {
    /// The server.properties of a broker of the new cluster. Without it, the configuration of
    /// `vltava container`.
    #[arg(short, long, value_name = "CONFIG")]
    config: Option<PathBuf>,
    /// Set retention.ms=-1 on topics whose records have all expired by now.
    #[arg(long)]
    keep_expired: bool,
}

#[derive(Debug, Args)]
struct Run {
    #[command(flatten)]
    bucket: Bucket,
    /// A broker of the new cluster.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// Client properties. With ACLs, those of a super user.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Lower replication factors to this, for a smaller cluster.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    max_replication_factor: Option<i32>,
    /// Restore although objects are missing or truncated, topics expire, or ACLs are not enforced.
    #[arg(long)]
    ignore_problems: bool,
}

impl Bucket {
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

fn plan(bucket: &Bucket) -> Result<String, String> {
    let config = bucket.load()?;
    let defaults = describe_topic(&BTreeMap::new(), &config.layers).into_iter();
    let defaults = vec![defaults.filter_map(|entry| Some((entry.name, entry.value?))).collect()];
    let plan = with_bucket(&config, async |tier| {
        let (keeps_expired, now_ms) = (bucket.keep_expired, tier.clock.now().wall_ms);
        Plan::read(tier, &Target { defaults, keeps_expired, now_ms }).await
    })?;
    if plan.problems.is_empty() {
        return Ok(format!(
            "{plan}next step: stop the old cluster, and run `vltava restore run`\n"
        ));
    }
    print(&plan.to_string());
    Err("fix these problems, or pass --ignore-problems to `run`".to_owned())
}

fn restore(a: &Run) -> Result<String, String> {
    let properties = ClientProperties::read(a.command_config.as_deref())?;
    let options = Options {
        replication_factor_max: a.max_replication_factor.unwrap_or(i32::MAX),
        ignores_problems: a.ignore_problems,
        keeps_expired: a.bucket.keep_expired,
    };
    let plan = with_bucket(&a.bucket.load()?, async |tier| {
        let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)
            .map_err(|e| e.to_string())?;
        Box::pin(restore::run(&mut admin, tier, &options)).await
    })?;
    Ok(format!(
        "{plan}restored: every partition has these offsets, and this cluster now owns the bucket\n"
    ))
}

pub(super) fn run(words: &[String]) -> ExitCode {
    args::parse(words).map_or_else(
        |code| code,
        |arguments: Arguments| {
            let done = match &arguments.command {
                Command::Plan(a) => plan(a),
                Command::Run(a) => restore(a),
            };
            done.map_or_else(|e| fail(&e), |text| print(&text))
        },
    )
}
