//! `kafka-consumer-groups`: lists and describes groups of consumers, moves and deletes what they
//! committed (`ConsumerGroupCommand`). Unlike Kafka's, it exits with 1 after any failure.
//!
//! * [`list`], [`describe`], [`delete`], [`reset`]: what it does.

pub mod application;
pub(super) mod delete;
mod describe;
mod list;
mod reset;

use std::process::ExitCode;

use clap::Parser;
use regex::Regex;
use serde_json::json;

use super::{
    admin::{self, AdminError},
    new_offsets::reset::ResetOptions,
    output::{self, error, exit_code, fail, note, print},
};
use crate::{
    base::{ErrorCode, re2::expand_quotes},
    bootstrap::Servers,
};

/// This tool helps to list, describe, delete and manage the offsets of consumer groups.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// The consumer group id. May be repeated.
    #[arg(long, value_name = "GROUP ID")]
    group: Vec<String>,
    /// The topic whose offsets are deleted or reset, as topic or topic:0,1,2. May be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// Apply to all topics.
    #[arg(long)]
    all_topics: bool,
    /// Apply to all consumer groups.
    #[arg(long)]
    all_groups: bool,
    /// List all consumer groups.
    #[arg(long)]
    list: bool,
    /// Describe consumer groups. Shows the offsets of each partition by default.
    #[arg(long)]
    describe: bool,
    /// Delete consumer groups and their committed offsets.
    #[arg(long)]
    delete: bool,
    /// Reset offsets of groups without members.
    #[arg(long)]
    reset_offsets: bool,
    /// Delete offsets of a consumer group.
    #[arg(long)]
    delete_offsets: bool,
    /// Check whether a regular expression is valid for a subscription.
    #[arg(long, value_name = "REGEX")]
    validate_regex: Option<String>,
    /// The response timeout in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u64,
    /// With --describe: the members of the groups.
    #[arg(long)]
    members: bool,
    /// With --describe: the offsets of the groups in each partition.
    #[arg(long)]
    offsets: bool,
    /// With --describe: the state of the groups. With --list: include the state, or list only
    /// groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "STATES")]
    state: Option<String>,
    /// With --list: the types of the groups, or only groups of these types.
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "", value_name = "TYPES")]
    kind: Option<String>,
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
            // Where Java waits for a response's future, the exception's name is part of the text.
            let why = if arguments.reset_offsets { e.to_string() } else { e.with_class() };
            error(&format!("Executing consumer group command failed due to {why}"));
            // A group that does not exist is a result of --describe, and scripts poll for it.
            let is_expected = arguments.describe && e.code() == Some(ErrorCode::GroupIdNotFound);
            ExitCode::from(u8::from(!is_expected || output::is_strict()))
        }
    }
}

fn carry_out(a: &Arguments) -> Result<(), AdminError> {
    if let Some(regex) = &a.validate_regex {
        _ = print(&validated(regex));
        return Ok(());
    }
    let mut admin = a.servers.admin(Some(a.timeout))?;
    admin::run(async move {
        if a.list {
            list::list(&mut admin, a).await
        } else if a.describe {
            describe::describe(&mut admin, a).await
        } else if a.delete {
            delete::groups(&mut admin, a).await
        } else if a.delete_offsets {
            delete::offsets(&mut admin, a).await
        } else {
            reset::reset(&mut admin, a).await
        }
    })
}

/// The groups that are named, or all.
async fn wanted(admin: &mut admin::Admin, a: &Arguments) -> Result<Vec<String>, AdminError> {
    if !a.all_groups {
        return Ok(a.group.clone());
    }
    crate::groups::select_all(admin.consumer_groups(&[], &[]).await?, !a.describe)
}

fn validated(regex: &str) -> String {
    match Regex::new(&expand_quotes(regex)) {
        Ok(_) => output::render(
            format!("The regular expression `{regex}` is valid.\n"),
            || json!({ "regex": regex, "valid": true, "reason": null }),
        ),
        Err(e) => {
            let e = e.to_string();
            let why = e.lines().last().unwrap_or_default().trim_start_matches("error: ");
            output::render(
                format!("The regular expression `{regex}` is invalid: {why}.\n"),
                || json!({ "regex": regex, "valid": false, "reason": why }),
            )
        }
    }
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let actions = [
        (a.list, "list"),
        (a.describe, "describe"),
        (a.delete, "delete"),
        (a.reset_offsets, "reset-offsets"),
        (a.delete_offsets, "delete-offsets"),
        (a.validate_regex.is_some(), "validate-regex"),
    ];
    if actions.iter().filter(|(given, _)| *given).count() != 1 {
        let all = actions.map(|(_, name)| format!("--{name}")).join(", ");
        return Err(format!("Command must include exactly one action: {all}"));
    }
    let grouped = !a.group.is_empty() || a.all_groups;
    for (given, action) in
        [(a.describe, "describe"), (a.delete, "delete"), (a.reset_offsets, "reset-offsets")]
    {
        if given && !grouped {
            return Err(format!(
                "Option [{action}] takes one of these options: [group], [all-groups]"
            ));
        }
    }
    let views = [a.members, a.offsets, a.state.is_some()];
    if a.describe && views.iter().filter(|given| **given).count() > 1 {
        return Err("Option [describe] takes at most one of these options: [members], [offsets], \
                    [state]"
            .to_owned());
    }
    if a.describe && a.state.as_deref().is_some_and(|s| !s.is_empty()) {
        return Err("Option [describe] does not take a value for [state]".to_owned());
    }
    if a.delete && !a.topic.is_empty() {
        return Err(
            "The consumer does not support topic-specific offset deletion from a consumer \
                    group."
                .to_owned(),
        );
    }
    if a.delete_offsets && (a.group.is_empty() || a.topic.is_empty()) {
        return Err(
            "Option [delete-offsets] takes the following options: [group], [topic]".to_owned()
        );
    }
    for (given, option, allowed) in [
        (a.members, "members", a.describe),
        (a.offsets, "offsets", a.describe),
        (a.verbose, "verbose", a.describe),
        (a.state.is_some(), "state", a.describe || a.list),
        (a.kind.is_some(), "type", a.list),
    ] {
        if given && !allowed {
            return Err(format!(
                "Option(s) [{option}] are unavailable given other options on the command line"
            ));
        }
    }
    for (given, option, other, with) in [
        (!a.group.is_empty(), "group", a.all_groups, "all-groups"),
        (!a.group.is_empty(), "group", a.list, "list"),
        (!a.topic.is_empty(), "topic", a.list, "list"),
        (!a.topic.is_empty(), "topic", a.describe, "describe"),
    ] {
        if given && other {
            return Err(format!("Option \"[{option}]\" can't be used with option \"[{with}]\""));
        }
    }
    if a.reset_offsets {
        a.reset.check(a.all_topics || !a.topic.is_empty(), "--all-topics, --topic")?;
        if !a.reset.dry_run && !a.reset.execute {
            note("WARN: No action will be performed as the --execute option is missing.");
        }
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
            "--list --state --type classic",
            "--describe --group a --group b --members --verbose",
            "--desc --all-groups --state",
            "--reset-offsets --group a --topic t:0,1 --shift-by -5 --dry-run",
            "--delete-offsets --group a --topic t",
        ];
        let bad = [
            ("--list --delete", "exactly one action: --list, --describe"),
            ("--describe", "takes one of these options"),
            ("--describe --group g --members --state", "at most one of"),
            ("--describe --group g --state stable", "does not take a value"),
            ("--list --members", "[members] are unavailable"),
            ("--list --group g", "\"[group]\" can't be used with option \"[list]\""),
            ("--delete --group g --topic t", "topic-specific"),
            ("--reset-offsets --group g --topic t", "requires one of the following scenarios"),
            ("--reset-offsets --group g --topic t --to-latest --to-earliest", "can't be used with"),
            ("--reset-offsets --group g --to-latest", "One of the reset scopes"),
        ];
        crate::args::judge(check, "--bootstrap-server h:1", &good, &bad);
    }

    #[test]
    fn a_regular_expression_is_judged() {
        assert_eq!(validated("a.*"), "The regular expression `a.*` is valid.\n");
        assert!(validated("a(").starts_with("The regular expression `a(` is invalid: unclosed"));
    }
}
