//! `vltava group`. Kafka has a tool for each type of group, and the coordinator reports which
//! applies.

use std::process::ExitCode;

use clap::{ArgGroup, Args, Parser, Subcommand};
use vltava_search::time;

use super::{Connection, Line, missing};
use crate::{
    admin::{self, Admin, AdminError, KeyType, groups::type_name},
    args,
    base::civil::rfc3339,
    client::{now_ms, partial::Gaps},
    consumer_groups, groups,
    output::note,
    share_groups, streams_groups,
    wire::api::groups::ListGroupsRequest,
};

/// List, describe, reset and delete consumer, share and streams groups.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, arg = args::json_flag())]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the groups of all types.
    List,
    /// Show a group's offsets and lag.
    Describe {
        /// The group's id.
        group: String,
        /// Show its members instead.
        #[arg(long, conflicts_with = "state")]
        members: bool,
        /// Show its state instead.
        #[arg(long)]
        state: bool,
    },
    /// Move the offsets of a group that has no members. Without --execute, only show them.
    Reset(Reset),
    /// Delete a group that has no members, and its offsets.
    Delete {
        /// The group's id.
        group: String,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true)))]
struct Reset {
    /// The group's id.
    group: String,
    /// earliest, latest, an age such as 2h or 7d, or a time such as "2026-01-31 14:30" (UTC).
    #[arg(long, value_name = "WHEN", group = "target", value_parser = parse_position)]
    to: Option<Position>,
    /// The same offset in each partition.
    #[arg(long, value_name = "OFFSET", group = "target")]
    #[arg(value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Skip so many records in each partition, or go back if it is negative.
    #[arg(long, value_name = "N", group = "target", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Only this topic, or its partitions as in orders:0,1. Can be repeated [default: all topics
    /// in which the group has offsets].
    #[arg(long)]
    topic: Vec<String>,
    /// Commit the new offsets.
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Earliest,
    Latest,
    /// In milliseconds since the Unix epoch.
    Time(i64),
}

fn parse_position(text: &str) -> Result<Position, String> {
    match text {
        "earliest" => Ok(Position::Earliest),
        "latest" => Ok(Position::Latest),
        // It would be the start of 1970.
        "0" => Err("for an offset, use --to-offset".to_owned()),
        _ => time::parse_time(text, now_ms()).map(Position::Time).ok_or_else(|| {
            format!("use earliest or latest, or --to-offset. For a time, {}", time::TIME_RULE)
        }),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    Consumer,
    Share,
    Streams,
}

impl Type {
    fn run_tool(self, line: Line) -> ExitCode {
        match self {
            Self::Consumer => line.run(consumer_groups::run),
            Self::Share => line.run(share_groups::run),
            Self::Streams => line.run(streams_groups::run),
        }
    }
}

pub fn run(arguments: Arguments) -> ExitCode {
    super::run(arguments, execute)
}

fn execute(Arguments { verb, connection }: Arguments) -> Result<ExitCode, AdminError> {
    match verb {
        Verb::List => Ok(connection.line("list")?.run(groups::run)),
        Verb::Describe { group, members, state } => {
            let kind = admin::run(require(&mut connection.admin()?, &group))?;
            let line = connection.line("describe")?.values("group", [group]);
            Ok(kind.run_tool(line.flag("members", members).flag("state", state)))
        }
        Verb::Reset(options) => reset(&connection, options),
        Verb::Delete { group } => {
            let kind = admin::run(require(&mut connection.admin()?, &group))?;
            Ok(kind.run_tool(connection.line("delete")?.values("group", [group])))
        }
    }
}

fn reset(connection: &Connection, options: Reset) -> Result<ExitCode, AdminError> {
    let Reset { group, to, to_offset, shift_by, topic, execute } = options;

    // With a topic, a group can be given offsets before its first member.
    let admin = &mut connection.admin()?;
    let kind = match topic.is_empty() {
        true => admin::run(require(admin, &group))?,
        false => admin::run(find(admin, &group))?.unwrap_or_else(|| {
            note(&format!("Group {group} does not exist yet: --execute creates it."));
            Type::Consumer
        }),
    };
    if kind == Type::Share && shift_by.is_some() {
        return Err(AdminError::Usage(format!(
            "{group} is a share group: use --to or --to-offset"
        )));
    }

    let (some, all) = match kind {
        Type::Streams => ("input-topic", "all-input-topics"),
        Type::Consumer | Type::Share => ("topic", "all-topics"),
    };
    let time = match to {
        Some(Position::Time(ms)) => Some(rfc3339(ms)),
        _ => None,
    };
    let line = connection
        .line("reset-offsets")?
        .values("group", [group])
        .flag(all, topic.is_empty())
        .values(some, topic)
        .flag("to-earliest", to == Some(Position::Earliest))
        .flag("to-latest", to == Some(Position::Latest))
        .values("to-datetime", time)
        .values("to-offset", to_offset)
        .values("shift-by", shift_by)
        .flag("execute", execute)
        .flag("dry-run", !execute);
    let code = kind.run_tool(line);

    if !execute && code == ExitCode::SUCCESS {
        note("Nothing was changed: add --execute to commit these offsets.");
    }
    Ok(code)
}

/// The groups that the user may describe, as far as their coordinators respond.
pub(crate) async fn names(admin: &mut Admin) -> Result<Vec<String>, AdminError> {
    let listed = admin.groups(&[], &[]).await?.accept(&mut Gaps::new());
    Ok(listed.into_iter().map(|group| group.group_id).collect())
}

/// Queries only the group's coordinator, so that other brokers may be down.
async fn find(admin: &mut Admin, id: &str) -> Result<Option<Type>, AdminError> {
    let request = ListGroupsRequest::default();
    let response = admin.call_coordinator(KeyType::Group, id, &request, |r| r.error_code).await?;
    AdminError::check(response.error_code, None)?;

    let found = response.groups.iter().find(|group| group.group_id == id);
    Ok(found.map(|group| match type_name(&group.group_type) {
        "Share" => Type::Share,
        "Streams" => Type::Streams,
        _ => Type::Consumer,
    }))
}

async fn require(admin: &mut Admin, id: &str) -> Result<Type, AdminError> {
    match find(admin, id).await? {
        Some(kind) => Ok(kind),
        None => Err(missing("Group", id, names(admin).await?.iter().map(String::as_str))),
    }
}
