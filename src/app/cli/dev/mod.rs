//! `vltava dev`: a cluster on loopback for trying things and for test suites, without a file or a
//! format step. Each node is a child process with an ordinary `server.properties`, so that it can
//! be killed and started by hand, or by the requests of `--control`.
//!
//! Invariants:
//! - No node outlives this process: the `reaper` kills it. With `--control` this process
//!   does not outlive its parent (`control`).
//! - The temporary directory goes after the last node, however this process ends (`reaper`).
//!   `--dir` is never removed.
//! - A port belongs to the cluster from its choice to the end, also while its node is down (`ports`).
//! - With `--control`, standard output has only the lines of `protocol`.
//!
//! Nodes as threads of one process would start sooner, but could not be killed or paused alone.

mod client;
mod cluster;
mod control;
mod directory;
mod faults;
mod layout;
mod listeners;
mod node;
mod ports;
mod prepare;
mod protocol;
pub(super) mod reaper;
mod relay;
mod welcome;

use std::{io, path::PathBuf, process::ExitCode};

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use self::{cluster::Cluster, control::Parent, directory::Directory};
use super::{fail, print};
use crate::{os::limits, tools::output::note};

const HOST: &str = "127.0.0.1";
const NODES_MAX: u16 = 30;
/// The exit code if a fault has never fired, so that the test did not test what it meant to.
const UNFIRED_FAULT: u8 = 3;

/// Start a cluster on this machine, with the web console and the schema registry. Ctrl-C stops it.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Number of nodes. By default 1, or as many as --dir has.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// Directory in which to keep configuration, data and logs across runs. By default a temporary
    /// directory, which is removed on exit.
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// The client port of the first node. Node N listens on PORT + 3 (N - 1) and the next two ports.
    /// By default the one that --dir has, or 9092, or with --control free ports.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    port: Option<u16>,
    /// The client port of each node, or 0 for a free one. The nodes' other ports are free ones.
    #[arg(long, value_name = "PORT,...", value_delimiter = ',', conflicts_with = "port")]
    ports: Vec<u16>,
    /// The port of the schema registry. By default a free one, which for a cluster on port 9092
    /// without --control is 8081 if possible.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    registry_port: Option<u16>,
    /// A broker config for all nodes, in this run. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = layout::parse_config)]
    config: Vec<String>,
    /// A topic to create with the broker's defaults, unless it exists. Can be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A YAML file or directory to apply before the cluster is ready, as `vltava apply` does.
    /// Replicas are capped at the number of nodes, and missing passwords are generated.
    #[arg(long, value_name = "FILE|DIR")]
    apply: Option<PathBuf>,
    /// With --apply, skip resources whose label strimzi.io/cluster is another.
    #[arg(long, value_name = "NAME", requires = "apply")]
    cluster: Option<String>,
    /// Require SASL/SCRAM authentication, and enforce ACLs.
    #[arg(long)]
    secure: bool,
    /// Run for a program: print a line of JSON when ready, take requests on standard input, and stop
    /// when that ends or the parent process does.
    #[arg(long)]
    control: bool,
    /// With --control, put a proxy in front of each node, which can fail or delay single requests, or
    /// lose their responses.
    #[arg(long, requires = "control")]
    faults: bool,
    /// With --control, give the last node the broker id 0, so that the ids are those of Spring's
    /// embedded broker.
    #[arg(long, requires = "control")]
    broker_zero: bool,
}

/// Runs the command; returns when the cluster has stopped.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    // First, as the parent may die at any time, and another process then takes its place.
    let parent = Parent::current();

    // Each port and each proxied connection takes two, and macOS begins with 256.
    _ = limits::raise_open_files();

    // All runs on the main thread: Linux kills a node when the thread that spawned it ends.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => return fail(&format!("cannot start the async runtime: {e}")),
    };
    let done = runtime.block_on(Box::pin(run_cluster(&arguments, parent)));
    // A thread may be blocked on standard output.
    runtime.shutdown_background();

    done.unwrap_or_else(|why| fail(&why))
}

async fn run_cluster(arguments: &Arguments, parent: Parent) -> Result<ExitCode, String> {
    let signalled = stop_signal().map_err(|e| format!("cannot handle signals: {e}"))?;
    let directory = Directory::open(arguments.dir.as_deref())?;
    let mut cluster = prepare::cluster(arguments, directory)?;

    let served = tokio::select! {
        biased;
        () = signalled => Ok(()),
        () = parent.ended(), if arguments.control => Ok(()),
        served = Box::pin(serve(&mut cluster, arguments)) => served,
    };

    let all_fired = cluster.clear_faults().inspect_err(|report| note(report)).is_ok();
    cluster.shut_down().await;
    served.map(|()| if all_fired { ExitCode::SUCCESS } else { UNFIRED_FAULT.into() })
}

async fn serve(cluster: &mut Cluster, arguments: &Arguments) -> Result<(), String> {
    cluster.start().await?;
    if arguments.control {
        cluster.prepare_for_tests().await?;
    }
    if let Some(files) = &arguments.apply {
        cluster.apply(files, arguments.cluster.clone()).await.map_err(|why| {
            format!("{why}\n--apply {}: failed, so the cluster is stopped", files.display())
        })?;
    }
    cluster.check_configs(&arguments.config).await?;
    for name in &arguments.topic {
        cluster.ensure_topic(name).await?;
    }

    if arguments.control {
        return control::serve(cluster).await;
    }
    _ = print(&welcome::text(cluster));
    match cluster.report_exits().await {}
}

/// Handles the signals from now on, and completes with the first.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}
