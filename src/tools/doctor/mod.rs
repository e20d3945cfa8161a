//! `vltava doctor`: what is wrong with a node or a cluster, or soon will be, each with its fix. It
//! only reads, and changes nothing. `outcome` says when that comes to "nothing is wrong".

mod balance;
mod bundle;
mod cluster;
mod embedded;
mod listeners;
mod log_dirs;
mod log_ends;
mod mirror;
mod node;
mod outcome;
mod policies;
mod replicas;
mod reports;
mod space;
mod tier;

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;

pub use self::embedded::diagnose;
use self::outcome::{Check, Finding};
use super::{
    args,
    output::{self, fail, print},
    server_file,
};
use crate::config::ServerConfig;

/// How much a run may cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// Writes probes to the bucket, and has its objects listed.
    Full,
    /// For a run that is repeated: takes what the brokers know of the bucket.
    Routine,
}

/// Diagnose problems of a node and its cluster, and suggest fixes. Exits with 0 if there are none.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
#[group(id = "patient", required = true, multiple = true, args = ["file", "bootstrap_server"])]
pub struct Arguments {
    /// The configuration file of a node on this machine. Checks its disks, resource limits and all
    /// its listeners.
    file: Option<PathBuf>,
    /// Comma-separated list of brokers to connect to, as host:port. Checks only this listener.
    #[arg(long, value_name = "SERVER")]
    bootstrap_server: Option<String>,
    /// Property file containing configs to be passed to the client. Listeners in FILE that it does
    /// not apply to are checked with the node's own credentials.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Also write a tar archive for a bug report. It has names and addresses, but no secrets, records
    /// or logs.
    #[arg(long, value_name = "FILE.tar", num_args = 0..=1)]
    #[arg(default_missing_value = "vltava-bundle.tar")]
    bundle: Option<PathBuf>,
    /// Also exit with 1 if a check is out of reach: on a Kafka broker, on a topic that ACLs hide, or on
    /// a listener without credentials.
    #[arg(long)]
    strict: bool,
}

/// Runs the tool. `preflight` gives the problems that the next start of a node would meet.
pub fn run(arguments: Arguments, preflight: fn(&ServerConfig) -> Vec<String>) -> ExitCode {
    let (mut findings, mut endpoints) = (Vec::new(), Vec::new());
    let mut bundle = arguments.bundle.as_ref().map(|_| bundle::Bundle::default());
    if let Some(file) = &arguments.file {
        let config = match server_file::load(file, Vec::new()) {
            Ok((config, _)) => config,
            Err(e) => return fail(&e),
        };
        let fix = "fix this before the node is restarted";
        findings.extend(preflight(&config).into_iter().map(|what| Finding::new(what, fix)));
        findings.extend(node::examine(&config));
        bundle.iter_mut().for_each(|bundle| bundle.add_node(&config));
        endpoints.extend(listeners::ClientEndpoint::all_of(&config));
    }
    let client_file = arguments.command_config.as_deref();
    let connection =
        replicas::connection_options(arguments.bootstrap_server.as_deref(), client_file);
    endpoints.extend(arguments.bootstrap_server.map(listeners::ClientEndpoint::clients));
    let query =
        cluster::examine(&endpoints, client_file, &connection, &mut findings, bundle.as_mut());
    if let Err(e) = &query {
        findings.push(Finding::failed("the cluster", e));
    }

    if let Some((mut bundle, path)) = bundle.zip(arguments.bundle) {
        let lines = findings.iter().map(|finding| format!("{}\n", finding.what));
        bundle.add("findings", lines.collect());
        bundle.add("version", format!("vltava {}\n", env!("CARGO_PKG_VERSION")));
        if let Err(e) = bundle.write(&path) {
            return fail(&format!("--bundle {}: {e}", path.display()));
        }
        _ = print(&format!("note: wrote {}\n", path.display()));
    }

    output::warn(findings.iter().filter_map(Finding::to_gap));
    let verdict = outcome::verdict(&findings, arguments.strict);
    let printed = output::report(&verdict.text, || outcome::to_json(&findings, &verdict));
    match query {
        Err(e) => fail(&e),
        Ok(()) if verdict.is_success => printed,
        Ok(()) => ExitCode::FAILURE,
    }
}
