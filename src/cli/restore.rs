//! `vltava restore`: a new cluster from the bucket of an old one.

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use vltava_client::admin::{Admin, Bootstrap, ClientProperties};

use super::{args, container, fail, print};
use crate::{
    config::ServerConfig,
    node::tier_driver::with_bucket,
    restore::{self, Plan},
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
    /// Go on although the plan lists problems, without what is missing or corrupt.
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
    let plan = with_bucket(&bucket.load()?, Plan::read)?;
    if plan.problems.is_empty() {
        return Ok(format!(
            "{plan}next step: stop the old cluster, and run `vltava restore run`\n"
        ));
    }
    print(&plan.to_string());
    Err("objects are missing or corrupt: put them back, or pass --ignore-problems to `run`"
        .to_owned())
}

fn restore(a: &Run) -> Result<String, String> {
    let properties = ClientProperties::read(a.command_config.as_deref())?;
    let accept = |plan: &Plan| match plan.problems.first().filter(|_| !a.ignore_problems) {
        Some(first) => Err(format!(
            "{first}\nSee `vltava restore plan`, and put the objects back or pass --ignore-problems"
        )),
        None => Ok(()),
    };
    let plan = with_bucket(&a.bucket.load()?, async |tier| {
        let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)
            .map_err(|e| e.to_string())?;
        Box::pin(restore::run(
            &mut admin,
            tier,
            a.max_replication_factor.unwrap_or(i32::MAX),
            accept,
        ))
        .await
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
