//! `vltava balance`.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};

use super::{rate, report, wait, when_reported};
use crate::client::partial::Gap;
use crate::{
    admin::{Admin, AdminError},
    bootstrap::Nodes,
    output::{note, print},
    wire::manage::{ManageRequest, ManageResponse, action},
};

/// Spread replicas, bytes and leaders evenly over racks, brokers and log directories.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// What to do.
    action: Action,
    #[command(flatten)]
    nodes: Nodes,
    /// Bytes a second to copy into each broker, such as 50M. With `run` it also changes the rate of
    /// a run in progress. Default: vltava.balancer.throttle.bytes.per.second.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    throttle: Option<i64>,
    /// Return once the run has started.
    #[arg(long)]
    no_wait: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Show the moves that a run would make.
    Plan,
    /// Make the moves, and wait until the cluster is balanced.
    Run,
    /// Show the moves in progress and the time remaining.
    Status,
    /// End the run, and revert its unfinished moves.
    Cancel,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    super::run(a, &a.nodes, balance)
}

async fn balance(a: &Arguments, mut client: Admin) -> Result<ExitCode, AdminError> {
    let action = match a.action {
        Action::Plan => action::PLAN,
        Action::Run => action::RUN,
        Action::Status => action::STATUS,
        Action::Cancel => action::CANCEL,
    };
    if matches!(a.action, Action::Run | Action::Cancel) {
        crate::output::begin_change();
    }

    let request = ManageRequest { action, throttle: a.throttle.unwrap_or(0), ..Default::default() };
    let cancels =
        a.action == Action::Cancel && client.manage(&ManageRequest::default()).await?.is_running;
    let mut status = when_reported(&mut client, &request).await?;
    let has_begun = status.is_running || cancels;
    if a.action == Action::Run && has_begun && !a.no_wait {
        note(&format!("Balancing: {}", report::remaining(&status)));
        client.learn_nodes(-1).await?;
        wait(&mut client, status, |s| s.is_running.then_some(&s.blockers)).await?;
        // The run may have been cancelled, or have met an obstacle.
        let plan = ManageRequest { action: action::PLAN, ..request };
        status = when_reported(&mut client, &plan).await?;
    }

    // Their sizes and disks are as last reported, or unknown.
    let down = status.brokers.iter().filter(|b| matches!(b.state.as_str(), "down" | "dead"));
    crate::output::warn(down.map(|b| Gap::BrokerDown(b.id)));

    let (verdict, is_good) = verdict(a.action, has_begun, &status);
    let text = if a.json { report::json(&status) } else { report::text(&status) + verdict + "\n" };
    let printed = print(&text);
    Ok(if is_good { printed } else { ExitCode::FAILURE })
}

/// The last line, and whether the command has succeeded.
fn verdict(action: Action, has_begun: bool, status: &ManageResponse) -> (&'static str, bool) {
    let (has_moves, is_free) = (status.moves_left > 0, status.blockers.is_empty());
    let is_draining = status.decommissions.iter().any(|removal| !removal.is_done);
    match action {
        Action::Cancel if status.is_auto => {
            ("No run is in progress, but vltava.balancer.mode=auto goes on balancing.", true)
        }
        Action::Cancel if has_begun => ("The run is cancelled. Completed moves stay.", true),
        Action::Cancel if is_draining => {
            ("No run to cancel. To stop a decommission: vltava decommission NODE --cancel", false)
        }
        Action::Cancel => ("No run to cancel.", true),
        _ if status.is_running => ("A run is in progress.", true),
        Action::Status if is_draining => ("A decommission is in progress.", true),
        Action::Status if status.is_auto => ("The balancer is in auto mode.", true),
        Action::Status => ("No run is in progress.", true),
        Action::Plan if has_moves => ("Next step: vltava balance run", true),
        _ if !is_free => ("The cluster cannot be balanced further.", false),
        _ if has_moves => {
            ("The run has ended with moves left: it was cancelled, or sizes changed.", false)
        }
        Action::Run if has_begun => ("The cluster is balanced.", true),
        Action::Plan | Action::Run => ("The cluster is balanced: nothing to move.", true),
    }
}
