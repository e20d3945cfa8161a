//! `kafka-share-groups`: lists and describes share groups, moves where they begin, and deletes them
//! (`ShareGroupCommand`). Unlike Kafka's, it exits with 1 after any failure.
//!
//! * [`describe`]: what is shown. [`change`]: what is done.

pub(super) mod change;
pub(super) mod describe;

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

use clap::Parser;

use super::{
    admin::{self, Admin, AdminError},
    output::{self, error, exit_code, fail, print},
    table::{Table, Width, json},
    when,
};
pub(crate) use crate::admin::share_groups::described;
use crate::base::ErrorCode;
use crate::bootstrap::Servers;
use crate::client::partial::Partial;
use crate::wire::api::groups::ListedGroup;

/// This tool helps to list, describe, reset and delete share groups.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// The share group id. May be repeated, except when resetting or deleting offsets.
    #[arg(long, value_name = "GROUP ID")]
    group: Vec<String>,
    /// The topic whose start offsets are deleted or reset; to reset them also topic:0,1,2. May be
    /// repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// Reset the offsets of all topics that the group reads.
    #[arg(long)]
    all_topics: bool,
    /// Apply to all share groups.
    #[arg(long)]
    all_groups: bool,
    /// List all share groups.
    #[arg(long)]
    list: bool,
    /// Describe share groups. Shows the start offsets by default.
    #[arg(long)]
    describe: bool,
    /// Delete share groups.
    #[arg(long)]
    delete: bool,
    /// Reset the start offsets of a share group without members.
    #[arg(long)]
    reset_offsets: bool,
    /// Delete the topic offsets of a share group without members.
    #[arg(long)]
    delete_offsets: bool,
    /// The response timeout in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u64,
    /// With --describe: the members of the groups.
    #[arg(long)]
    members: bool,
    /// With --describe: the start offsets of the groups in each partition.
    #[arg(long)]
    offsets: bool,
    /// With --describe: the state of the groups. With --list: include the state, or list only
    /// groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "STATES")]
    state: Option<String>,
    /// With --describe: show additional details.
    #[arg(long)]
    verbose: bool,
    /// Only show the new offsets.
    #[arg(long)]
    dry_run: bool,
    /// Reset the offsets.
    #[arg(long)]
    execute: bool,
    /// Reset offsets to a datetime: YYYY-MM-DDThh:mm:ss.sss, in UTC or with a UTC offset.
    #[arg(long, value_name = "DATETIME")]
    to_datetime: Option<String>,
    /// Reset offsets to the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// Reset offsets to the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// Reset offsets to the current start offset, or to the latest offset if there is none.
    #[arg(long)]
    to_current: bool,
    /// Reset offsets to this offset.
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Reset offsets to the values in a CSV file.
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Print the new offsets as CSV, in the format of --from-file.
    #[arg(long)]
    export: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// States that share groups can have.
const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match check(&arguments).map_err(AdminError::Usage).and_then(|()| carry_out(&arguments)) {
        Ok(()) => exit_code(),
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => {
            error(&format!("Executing share group command failed due to {}", e.with_class()));
            // A group that does not exist is a result of --describe, and scripts poll for it.
            let is_expected = arguments.describe && e.code() == Some(ErrorCode::GroupIdNotFound);
            ExitCode::from(u8::from(!is_expected || output::is_strict()))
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
            change::delete(&mut admin, a).await
        } else if a.delete_offsets {
            change::delete_offsets(&mut admin, a).await
        } else {
            change::reset(&mut admin, a).await
        }
    })
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let actions = [a.list, a.describe, a.delete, a.reset_offsets, a.delete_offsets];
    if actions.iter().filter(|given| **given).count() != 1 {
        return Err("Command must include exactly one action: --list, --describe, --delete, \
                    --reset-offsets, --delete-offsets."
            .to_owned());
    }
    let (grouped, topics) = (!a.group.is_empty(), !a.topic.is_empty());
    let views = [a.members, a.offsets, a.state.is_some()];
    let from_file = a.from_file.is_some();
    let scenarios = [
        a.to_datetime.is_some(),
        a.to_earliest,
        a.to_latest,
        a.to_current,
        a.to_offset.is_some(),
        from_file,
    ];
    let count = |given: &[bool]| given.iter().filter(|given| **given).count();
    let valued = a.state.as_deref().is_some_and(|s| !s.is_empty());
    for (wrong, text) in [
        (
            (a.describe || a.delete) && grouped == a.all_groups,
            "Takes one of these options: [all-groups], [group]",
        ),
        (
            a.describe && count(&views) > 1,
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        ),
        (a.describe && valued, "Option [describe] does not take a value for [state]"),
        (
            !a.describe && (a.members || a.offsets || a.verbose),
            "[members], [offsets] and [verbose] can only be used with [describe]",
        ),
        (
            a.delete && (topics || a.all_topics),
            "Option [delete] does not take the options [topic] or [all-topics].",
        ),
        (
            a.delete_offsets && !(grouped && topics),
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ),
        (
            a.reset_offsets && a.dry_run == a.execute,
            "Option [reset-offsets] takes the option: [execute] or [dry-run]",
        ),
        (a.reset_offsets && !grouped, "Option [reset-offsets] takes the option: [group]"),
        (
            a.reset_offsets && !from_file && topics == a.all_topics,
            "Option [reset-offsets] takes one of these options: [all-topics], [topic]",
        ),
        (from_file && topics, "Option \"[topic]\" can't be used with option \"[from-file]\""),
        (
            from_file && a.all_topics,
            "Option \"[all-topics]\" can't be used with option \"[from-file]\"",
        ),
        (
            a.reset_offsets && count(&scenarios) != 1,
            "Option [reset-offsets] takes one of these options: [from-file], [to-current], \
             [to-datetime], [to-earliest], [to-latest], [to-offset]",
        ),
        (
            (a.reset_offsets || a.delete_offsets) && a.group.len() > 1,
            "Offsets can be reset or deleted for only one group at a time",
        ),
        (a.list && grouped, "Option \"[group]\" can't be used with option \"[list]\""),
    ] {
        if wrong {
            return Err(text.to_owned());
        }
    }
    a.to_datetime.as_deref().map_or(Ok(()), |text| when::datetime_ms(text).map(|_| ()))
}

async fn share_groups(
    admin: &mut Admin,
    states: &[String],
) -> Result<Partial<Vec<ListedGroup>>, AdminError> {
    admin.groups(states, &["share".to_owned()]).await
}

/// The groups that are named, each once, or all.
async fn wanted(admin: &mut Admin, a: &Arguments) -> Result<Vec<String>, AdminError> {
    if !a.all_groups {
        let mut seen = BTreeSet::new();
        return Ok(a.group.iter().filter(|id| seen.insert(*id)).cloned().collect());
    }
    crate::groups::select_all(share_groups(admin, &[]).await?, !a.describe)
}

async fn list(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let states = a.state.as_deref().unwrap_or_default();
    let states = states.split(',').map(str::trim).filter(|s| !s.is_empty()).map(|name| {
        let known = STATES.iter().find(|known| known.eq_ignore_ascii_case(name));
        known.map(|known| (*known).to_owned()).ok_or_else(|| {
            let all = STATES.join(", ");
            AdminError::usage(format!("Invalid state list '{states}'. Valid states are: {all}"))
        })
    });
    let states = states.collect::<Result<Vec<_>, _>>()?;
    let groups = output::accept(share_groups(admin, &states).await?);
    if a.state.is_none() && !a.json {
        _ = print(&groups.iter().map(|g| format!("{}\n", g.group_id)).collect::<String>());
        return Ok(());
    }
    let columns = vec![("GROUP", Width::AtLeast(15)), ("STATE", Width::Fixed(0))];
    let rows = groups.into_iter().map(|g| vec![g.group_id.into(), g.group_state.into()]).collect();
    let table = Table { columns, rows };
    _ = print(&if a.json { json(table.objects()) } else { table.lines().join("\n") + "\n" });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_fit_together() {
        let good = [
            "--list --state",
            "--describe --all-groups --members",
            "--delete --group a --group b",
            "--delete-offsets --group a --topic t",
            "--reset-offsets --group a --all-topics --to-earliest --execute",
            "--reset-offsets --group a --topic t --to-offset 5 --export --dry-run",
            "--reset-offsets --group a --from-file f --execute",
        ];
        let bad = [
            ("--list --describe", "exactly one action"),
            ("--delete --group a --all-topics", "does not take the options"),
            ("--reset-offsets --group a --from-file f --topic t --execute", "[from-file]"),
            ("--describe", "[all-groups], [group]"),
            ("--describe --group a --state empty", "does not take a value"),
            ("--reset-offsets --group a --topic t --to-latest", "[execute] or [dry-run]"),
            ("--reset-offsets --group a --topic t --dry-run", "[to-earliest]"),
            (
                "--reset-offsets --group a --topic t --dry-run --to-datetime now",
                "now is not a datetime",
            ),
        ];
        crate::args::judge(check, "", &good, &bad);
    }
}
