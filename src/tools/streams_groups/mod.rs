//! `kafka-streams-groups`: lists and describes the groups of Kafka Streams applications, moves and deletes
//! what they committed, and deletes them with their internal topics (`StreamsGroupCommand`).
//!
//! * [`describe`]: what is shown. [`change`]: what is done.

mod change;
mod describe;
mod topology;

use std::process::ExitCode;

use clap::Parser;

use super::{
    admin::{self, Admin, AdminError, KeyType},
    new_offsets::reset::ResetOptions,
    output::{accept, error, exit_code, fail, print},
    table::{Table, Width, json},
};
use crate::bootstrap::Servers;
use crate::client::partial::Partial;
use crate::{
    base::ErrorCode,
    wire::api::{
        groups::ListedGroup,
        streams_groups::{StreamsGroupDescribeRequest, StreamsGroupDescribed},
    },
};

/// States that streams groups can have.
const STATES: [&str; 6] = ["Empty", "NotReady", "Stable", "Assigning", "Reconciling", "Dead"];

/// This tool helps to list, describe, delete and manage the offsets of streams groups.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// The streams group id, which is the application.id. May be repeated.
    #[arg(long, value_name = "GROUP ID")]
    group: Vec<String>,
    /// Apply to all streams groups.
    #[arg(long)]
    all_groups: bool,
    /// The input topic whose offsets are deleted or reset, as topic or topic:0,1,2. May be repeated.
    #[arg(long, value_name = "TOPIC")]
    input_topic: Vec<String>,
    /// Apply to all input topics of the application.
    #[arg(long)]
    all_input_topics: bool,
    /// List all streams groups.
    #[arg(long)]
    list: bool,
    /// Describe streams groups. Shows the lag of each partition by default.
    #[arg(long)]
    describe: bool,
    /// Delete streams groups and their committed offsets.
    #[arg(long)]
    delete: bool,
    /// Reset offsets of a stopped application.
    #[arg(long)]
    reset_offsets: bool,
    /// Delete offsets of a streams group.
    #[arg(long)]
    delete_offsets: bool,
    /// With --delete, or --reset-offsets --execute: delete the internal topics of the groups, too.
    #[arg(long)]
    delete_all_internal_topics: bool,
    /// With --reset-offsets --execute: delete this internal topic, too. May be repeated.
    #[arg(long, value_name = "TOPIC")]
    delete_internal_topic: Vec<String>,
    /// The response timeout in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u64,
    /// With --describe: the members of the groups, which are threads of their applications.
    #[arg(long)]
    members: bool,
    /// With --describe: the lag of the groups in each partition.
    #[arg(long)]
    offsets: bool,
    /// With --describe: the state of the groups. With --list: include the state, or list only
    /// groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "STATES")]
    state: Option<String>,
    /// With --describe: the nodes of the topology, or only its topics if the brokers do not collect
    /// topology descriptions.
    #[arg(long)]
    topology: bool,
    /// With --describe: show additional details.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    reset: ResetOptions,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match check(&arguments).map_err(AdminError::Usage).and_then(|()| carry_out(&arguments)) {
        Ok(()) => exit_code(),
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => {
            error(&format!("Executing streams group command failed due to {}", e.with_class()));
            ExitCode::FAILURE
        }
    }
}

fn carry_out(a: &Arguments) -> Result<(), AdminError> {
    let mut admin = a.servers.admin(Some(a.timeout))?;
    admin::run(async move {
        if a.list {
            list(&mut admin, a).await
        } else if a.describe {
            describe::describe(&mut admin, a).await
        } else if a.delete {
            change::groups(&mut admin, a).await
        } else if a.delete_offsets {
            change::offsets(&mut admin, a).await
        } else {
            change::reset(&mut admin, a).await
        }
    })
}

async fn streams_groups(admin: &mut Admin) -> Result<Partial<Vec<ListedGroup>>, AdminError> {
    Ok(admin.groups(&[], &["Streams".to_owned()]).await?.map(|mut groups| {
        // Brokers before 3.8 do not know types.
        groups.retain(|g| g.group_type.eq_ignore_ascii_case("streams"));
        groups
    }))
}

/// The groups that are named, or all.
async fn wanted(admin: &mut Admin, a: &Arguments) -> Result<Vec<String>, AdminError> {
    if !a.all_groups {
        return Ok(a.group.clone());
    }
    crate::groups::select_all(streams_groups(admin).await?, !a.describe)
}

/// One group.
///
/// # Errors
/// See [`AdminError`]; `Rejected` if there is no such group.
pub(super) async fn described(
    admin: &mut Admin,
    id: &str,
) -> Result<StreamsGroupDescribed, AdminError> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![id.to_owned()],
        include_topology_description: true,
        ..Default::default()
    };
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| {
        r.groups.first().map_or(ErrorCode::None, |g| g.error_code)
    });
    let missing = AdminError::Rejected { code: ErrorCode::GroupIdNotFound, message: None };
    let group = response.await?.groups.into_iter().next().ok_or(missing)?;
    AdminError::check(group.error_code, group.error_message.clone())?;
    Ok(group)
}

async fn list(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let groups = accept(streams_groups(admin).await?);
    let Some(states) = a.state.as_deref().or_else(|| a.json.then_some("")) else {
        _ = print(&groups.iter().map(|g| format!("{}\n", g.group_id)).collect::<String>());
        return Ok(());
    };
    let states: Vec<&str> = states.split(',').map(str::trim).filter(|s| !s.is_empty()).collect();
    if let Some(odd) = states.iter().find(|s| STATES.iter().all(|t| !t.eq_ignore_ascii_case(s))) {
        return Err(AdminError::usage(format!(
            "Invalid state list '{odd}'. Valid states are: {}",
            STATES.join(", ")
        )));
    }
    let fits = |g: &ListedGroup| {
        states.is_empty() || states.iter().any(|s| s.eq_ignore_ascii_case(&g.group_state))
    };
    let rows = groups.into_iter().filter(fits);
    let table = Table {
        columns: vec![("GROUP", Width::AtLeast(15)), ("STATE", Width::Fixed(0))],
        rows: rows.map(|g| vec![g.group_id.into(), g.group_state.into()]).collect(),
    };
    _ = print(&if a.json { json(table.objects()) } else { table.lines().join("\n") + "\n" });
    Ok(())
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let actions = [a.list, a.describe, a.delete, a.reset_offsets, a.delete_offsets];
    if actions.iter().filter(|given| **given).count() != 1 {
        return Err("Command must include exactly one action: --list, --describe, --delete, \
                    --reset-offsets, or --delete-offsets."
            .to_owned());
    }
    if a.reset_offsets && !a.reset.dry_run && !a.reset.execute {
        return Err("Option [reset-offsets] takes the option: [execute] or [dry-run]".to_owned());
    }
    // Kafka rejects --execute here too; ignoring that one does no harm.
    if a.reset.dry_run && !a.reset_offsets {
        return Err("Only Option [reset-offsets] accepts [execute] or [dry-run]".to_owned());
    }
    for (given, action) in
        [(a.describe, "describe"), (a.delete, "delete"), (a.reset_offsets, "reset-offsets")]
    {
        if given && a.group.is_empty() && !a.all_groups {
            return Err(format!(
                "Option [{action}] takes one of these options: [all-groups], [group]"
            ));
        }
    }
    let views = [a.members, a.offsets, a.state.is_some(), a.topology];
    if a.describe && views.iter().filter(|given| **given).count() > 1 {
        return Err("Option [describe] takes at most one of these options: [members], [offsets], \
                    [state], [topology]"
            .to_owned());
    }
    if a.describe && a.state.as_deref().is_some_and(|s| !s.is_empty()) {
        return Err("Option [describe] does not take a value for [state]".to_owned());
    }
    let scoped = a.all_input_topics || !a.input_topic.is_empty();
    if a.delete_offsets && (a.group.len() != 1 || !scoped) {
        return Err("Option [delete-offsets] takes one [group], and [input-topic] or \
                    [all-input-topics]"
            .to_owned());
    }
    let resets = a.reset_offsets && a.reset.execute;
    for (given, option, allowed) in [
        (a.members, "members", a.describe),
        (a.offsets, "offsets", a.describe),
        (a.topology, "topology", a.describe),
        (a.verbose, "verbose", a.describe),
        (a.state.is_some(), "state", a.describe || a.list),
        (scoped, "input-topic", a.reset_offsets || a.delete_offsets),
        (a.delete_all_internal_topics, "delete-all-internal-topics", a.delete || resets),
        (!a.delete_internal_topic.is_empty(), "delete-internal-topic", resets),
    ] {
        if given && !allowed {
            return Err(format!(
                "Option(s) [{option}] are unavailable given other options on the command line"
            ));
        }
    }
    if !a.group.is_empty() && (a.all_groups || a.list) {
        let other = if a.list { "list" } else { "all-groups" };
        return Err(format!("Option \"[group]\" can't be used with option \"[{other}]\""));
    }
    if a.reset_offsets {
        a.reset.check(scoped, "--all-input-topics, --input-topic")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_fit_together() {
        let good = [
            "--list",
            "--list --state stable,notready",
            "--describe --group a --members --verbose",
            "--describe --all-groups --topology",
            "--reset-offsets --group a --input-topic t:0,1 --shift-by -5 --dry-run",
            "--reset-offsets --group a --all-input-topics --to-earliest --execute \
             --delete-all-internal-topics",
            "--delete-offsets --group a --input-topic t",
            "--delete --all-groups --delete-all-internal-topics",
        ];
        let bad = [
            ("--list --delete", "exactly one action: --list, --describe"),
            ("--describe", "takes one of these options: [all-groups], [group]"),
            ("--describe --group g --members --topology", "at most one of"),
            ("--list --members", "[members] are unavailable"),
            ("--reset-offsets --group g --input-topic t --to-latest", "[execute] or [dry-run]"),
            ("--reset-offsets --group g --to-latest --dry-run", "One of the reset scopes"),
            (
                "--reset-offsets --group g --input-topic t --to-latest --dry-run \
                 --delete-all-internal-topics",
                "[delete-all-internal-topics] are unavailable",
            ),
            ("--delete-offsets --group a", "[input-topic]"),
            ("--delete --group a --dry-run", "Only Option [reset-offsets] accepts"),
        ];
        crate::args::judge(check, "--bootstrap-server h:1", &good, &bad);
    }
}
