//! `kafka-groups`: all groups of a cluster, whatever their kind (`GroupsCommand`).

use std::process::ExitCode;

use clap::Parser;

use super::{
    admin::{self, AdminError, groups::type_name},
    output::{self, fail, print},
    table::{Cell, Table, Width, json},
};
use crate::bootstrap::Servers;
use crate::client::partial::{Gap, Gaps, Partial};
use crate::wire::api::groups::ListedGroup;

/// This tool helps to list groups of all types.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// List the groups.
    #[arg(long, required = true)]
    list: bool,
    /// Only groups of this type: classic, consumer, share or streams.
    #[arg(long, value_name = "TYPE")]
    group_type: Option<String>,
    /// Only groups with this protocol type.
    #[arg(long)]
    protocol: Option<String>,
    /// Only consumer groups of either protocol, including groups that only commit offsets.
    #[arg(long, conflicts_with_all = ["group_type", "protocol", "share", "streams"])]
    consumer: bool,
    /// Only share groups.
    #[arg(long, conflicts_with_all = ["group_type", "protocol", "streams"])]
    share: bool,
    /// Only streams groups.
    #[arg(long, conflicts_with_all = ["group_type", "protocol"])]
    streams: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let kind = arguments.group_type.as_deref().map(type_name);
    if kind == Some("Unknown") {
        return fail("--group-type must be a valid group type.");
    }
    match carry_out(&arguments) {
        Ok(table) => {
            _ = print(&if arguments.json { json(table.objects()) } else { text(&table) });
            output::exit_code()
        }
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => output::print_failure("Error while executing groups command : ", &e.to_string()),
    }
}

fn carry_out(a: &Arguments) -> Result<Table, AdminError> {
    let mut admin = a.servers.admin(None)?;
    let mut groups = output::accept(admin::run(admin.groups(&[], &[]))?);
    groups.retain(|g| is_shown(g, a));
    let row = |g: ListedGroup| {
        vec![g.group_id.into(), type_name(&g.group_type).into(), g.protocol_type.into()]
    };
    let rows: Vec<Vec<Cell>> = groups.into_iter().map(row).collect();
    let longest = rows.iter().flatten().map(|cell| cell.to_string().chars().count()).max();
    let width = Width::Fixed(longest.unwrap_or(0).max(20));
    Ok(Table { columns: ["GROUP", "TYPE", "PROTOCOL"].map(|name| (name, width)).into(), rows })
}

/// The ids that `--all-groups` stands for in the tools for one type of group.
///
/// # Errors
/// `Usage` if the groups are to be changed, and an outage hides some.
pub(super) fn select_all(
    listed: Partial<Vec<ListedGroup>>,
    is_change: bool,
) -> Result<Vec<String>, AdminError> {
    let ids: Partial<Vec<String>> = listed.map(|all| all.into_iter().map(|g| g.group_id).collect());
    if !is_change {
        return Ok(output::accept(ids));
    }

    let mut gaps = Gaps::new();
    let ids = ids.accept(&mut gaps);
    let is_outage = gaps.iter().any(Gap::is_outage);
    output::warn(gaps);

    if is_outage {
        return Err(AdminError::usage(
            "No group was changed, because --all-groups needs every coordinator: start the \
             brokers that are down, or name the groups with --group.",
        ));
    }
    Ok(ids)
}

/// The lines; those of groups end in a space.
fn text(table: &Table) -> String {
    let lines = table.lines().into_iter().enumerate();
    lines.map(|(at, line)| line + if at == 0 { "\n" } else { " \n" }).collect()
}

fn is_shown(group: &ListedGroup, a: &Arguments) -> bool {
    let (kind, protocol) = (type_name(&group.group_type), group.protocol_type.as_str());
    if a.consumer {
        return kind == "Consumer" || matches!(protocol, "" | "consumer");
    }
    let wanted = a.group_type.as_deref().map(type_name);
    let wanted =
        wanted.or_else(|| a.share.then_some("Share")).or_else(|| a.streams.then_some("Streams"));
    wanted.is_none_or(|w| w == kind) && a.protocol.as_deref().is_none_or(|p| p == protocol)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_shown_by_kind_and_protocol() {
        let group = |kind: &str, protocol: &str| ListedGroup {
            group_type: kind.to_owned(),
            protocol_type: protocol.to_owned(),
            ..Default::default()
        };
        let all = [
            group("classic", "consumer"),
            group("classic", "connect"),
            group("consumer", "consumer"),
            group("share", "share"),
            group("classic", ""),
        ];
        let shown = |options: &str| {
            let words = format!("tool --list {options}");
            let a = Arguments::try_parse_from(words.split_whitespace()).unwrap();
            all.iter().map(|g| if is_shown(g, &a) { 'x' } else { '.' }).collect::<String>()
        };
        assert_eq!(shown(""), "xxxxx");
        assert_eq!(shown("--consumer"), "x.x.x");
        assert_eq!(shown("--share"), "...x.");
        assert_eq!(shown("--group-type CLASSIC --protocol connect"), ".x...");
    }
}
