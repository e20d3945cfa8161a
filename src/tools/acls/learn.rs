//! `vltava acl learn`: the ACLs that allow what a node's log says was requested.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead as _},
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    process::ExitCode,
};

use clap::Parser;

use super::rules::{self, Entry, Resource, Rules};
use crate::{
    args,
    base::Principal,
    metadata::acls::{Operation, PatternKind, Permission, ResourceKind, WILDCARD},
    output::{self, fail, note, print},
    security::authorizer::{Authorizer, Requester},
};

/// The one option for a resource that takes no name.
const CLUSTER_OPTION: &str = "--cluster";
/// Longest log, in bytes.
const LOG_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Read a node's log and print the minimal ACLs that allow the logged requests.
/// kafka.authorizer.logger logs denied requests at INFO and allowed requests at DEBUG.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The log file. Default: standard input.
    file: Option<PathBuf>,
    /// The bootstrap servers to use in the printed commands.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9092")]
    bootstrap_server: String,
    /// The client property file to use in the printed commands.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
}

/// Runs the tool.
pub fn run(a: Arguments) -> ExitCode {
    let mut seen = Seen::default();
    let read = match &a.file {
        Some(path) => args::read_lossy(path, LOG_BYTES_MAX)
            .map(|text| text.lines().for_each(|line| seen.take_in(line))),
        None => io::stdin().lock().split(b'\n').try_for_each(|line| {
            let line = line.map_err(|e| format!("standard input: {e}"))?;
            seen.take_in(String::from_utf8_lossy(&line).trim_end());
            Ok(())
        }),
    };
    if let Err(why) = read {
        return fail(&why);
    }
    for line in &seen.forbidden {
        note(&format!("a DENY ACL applies, so a new ACL would have no effect: {line}"));
    }
    if seen.wanted.is_empty() {
        note("no logged request needs an ACL");
    }
    if output::is_json() {
        return match minimal(&seen.wanted) {
            Ok(acls) => output::report_json(|| rules::objects(&acls).into()),
            Err(why) => fail(&why),
        };
    }

    let file = a.command_config.iter().flat_map(|file| ["--command-config", file]);
    let to: Vec<_> = ["--bootstrap-server", &a.bootstrap_server].into_iter().chain(file).collect();
    match commands(&seen.wanted) {
        Ok(lines) => print(
            &lines
                .iter()
                .map(|line| format!("kafka-acls.sh {} --add {line}\n", quoted(&to)))
                .collect::<String>(),
        ),
        Err(why) => fail(&why),
    }
}

/// What a log says.
#[derive(Debug, Default)]
struct Seen {
    /// Rules that would allow it.
    wanted: Rules,
    /// What a rule denies.
    forbidden: BTreeSet<String>,
}

impl Seen {
    /// Lines that are about something else are passed over.
    fn take_in(&mut self, line: &str) {
        let Some((principal, operation, resource, why)) = parse_audit_line(line) else { return };
        if why.starts_with("SuperUser") {
            return;
        }
        if why.starts_with("DENY ") || why.contains("permissionType=DENY") {
            let (kind, name) = (resource.kind_name(), &resource.name);
            self.forbidden.insert(format!("{principal} {operation} {kind} {name}"));
            return;
        }
        let entry = Entry {
            principal: principal.to_string(),
            host: WILDCARD.to_owned(),
            operation: operation.code(),
            permission: Permission::Allow.code(),
        };
        self.wanted.entry(resource).or_default().insert(entry);
    }
}

/// Who wanted to do what, and why they might or might not (`StandardAuthorizerData.buildAuditMessage`).
fn parse_audit_line(line: &str) -> Option<(Principal, Operation, Resource, &str)> {
    let (_, line) = line.split_once("Principal = ")?;
    let decided = [" is Allowed operation = ", " is Denied operation = "];
    // A user whose name looks like the rest of the line must not have a rule proposed for another.
    if decided.iter().map(|text| line.matches(text).count()).sum::<usize>() != 1 {
        return None;
    }
    let (principal, line) = decided.iter().find_map(|text| line.split_once(text))?;
    let (operation, line) = line.split_once(" from host = ")?;
    let (_, line) = line.split_once(" on resource = ")?;
    let (kind, line) = line.split_once(":LITERAL:")?;
    // Kafka logs a topic by an id that nobody knows without a name.
    let (name, line) = line.rsplit_once(" for request = ").filter(|(name, _)| !name.is_empty())?;
    let (_, why) = line.split_once(" based on rule ")?;
    let pattern = PatternKind::Literal.code();
    let resource = Resource { kind: rules::kind(kind)?.code(), name: name.to_owned(), pattern };
    Some((principal.parse().ok()?, rules::operation(operation)?, resource, why))
}

/// The options of `kafka-acls --add` that give these rules, without those that others imply.
fn commands(wanted: &Rules) -> Result<Vec<String>, String> {
    // Resources with the same operations share a line, and so do principals with the same resources.
    let mut by_principal: BTreeMap<(&str, Vec<Operation>), Vec<&Resource>> = BTreeMap::new();
    for (resource, entries) in wanted {
        let mut left: BTreeMap<&str, Vec<Operation>> = BTreeMap::new();
        for entry in entries {
            if !is_implied(wanted, resource, entry)? {
                let operation = Operation::from_code(entry.operation.into());
                left.entry(&entry.principal).or_default().extend(operation);
            }
        }
        for key in left {
            by_principal.entry(key).or_default().push(resource);
        }
    }
    let mut lines: BTreeMap<(Vec<Operation>, Vec<&Resource>), Vec<&str>> = BTreeMap::new();
    for ((principal, operations), resources) in by_principal {
        lines.entry((operations, resources)).or_default().push(principal);
    }
    let line = |((operations, resources), principals): (&(Vec<_>, Vec<&Resource>), &Vec<&str>)| {
        let operations: Vec<_> = operations.iter().map(|o| in_words(*o)).collect();
        let mut words: Vec<&str> = Vec::new();
        words.extend(principals.iter().flat_map(|name| ["--allow-principal", name]));
        words.extend(operations.iter().flat_map(|name| ["--operation", name]));
        for resource in resources {
            let option = option(resource);
            words.push(option);
            words.extend((option != CLUSTER_OPTION).then_some(resource.name.as_str()));
        }
        quoted(&words)
    };
    Ok(lines.iter().map(line).collect())
}

/// The ACLs of `wanted` that no others imply.
fn minimal(wanted: &Rules) -> Result<Rules, String> {
    let mut kept = Rules::new();
    for (resource, entries) in wanted {
        for entry in entries {
            if !is_implied(wanted, resource, entry)? {
                kept.entry(resource.clone()).or_default().insert(entry.clone());
            }
        }
    }
    Ok(kept)
}

/// Whether the other rules allow it already, too.
fn is_implied(wanted: &Rules, resource: &Resource, entry: &Entry) -> Result<bool, String> {
    let (Some(operation), Some(kind)) = (
        Operation::from_code(entry.operation.into()),
        ResourceKind::from_code(resource.kind.into()),
    ) else {
        return Ok(false);
    };
    let own = |(at, all): (&Resource, &BTreeSet<Entry>)| {
        let is_other = |e: &&Entry| e.principal == entry.principal && (at, *e) != (resource, entry);
        (at.clone(), all.iter().filter(is_other).cloned().collect())
    };
    let about = |at: &Resource| at == resource || operation == Operation::IdempotentWrite;
    let others: Rules = wanted.iter().filter(|(at, _)| about(at)).map(own).collect();
    let (acls, authorizer) = (rules::acls(&others)?, Authorizer::new("", false));
    let principal: Principal = entry.principal.parse().map_err(|e| format!("{e}"))?;
    let requester = Requester { principal: &principal, host: IpAddr::V4(Ipv4Addr::UNSPECIFIED) };
    // Who may write to some topic may be an idempotent producer.
    let writes = operation == Operation::IdempotentWrite
        && authorizer.may_to_any(&acls, requester, Operation::Write, ResourceKind::Topic);
    Ok(writes || authorizer.decide(&acls, requester, operation, kind, &resource.name).allowed)
}

/// The option of `kafka-acls` that names a resource.
fn option(resource: &Resource) -> &'static str {
    match ResourceKind::from_code(resource.kind.into()) {
        Some(ResourceKind::Topic) => "--topic",
        Some(ResourceKind::Group) => "--group",
        Some(ResourceKind::TransactionalId) => "--transactional-id",
        Some(ResourceKind::DelegationToken) => "--delegation-token",
        Some(ResourceKind::User) => "--user-principal",
        Some(ResourceKind::Cluster) | None => CLUSTER_OPTION,
    }
}

/// `DescribeConfigs`, as `kafka-acls` takes it.
fn in_words(operation: Operation) -> String {
    let word = |word: &str| {
        let (first, rest) = word.split_at(1);
        format!("{first}{}", rest.to_lowercase())
    };
    operation.name().split('_').map(word).collect()
}

/// Words for a shell.
fn quoted(words: &[&str]) -> String {
    // With NUL allowed, quoting cannot fail.
    shlex::Quoter::new().allow_nul(true).join(words.iter().copied()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learned(lines: &[(&str, &str, &str, &str)]) -> (Vec<String>, usize) {
        let mut seen = Seen::default();
        for (principal, decided, resource, rule) in lines {
            let (decided, operation) = decided.split_once(' ').unwrap();
            seen.take_in(&format!(
                "[2026-01-02 03:04:05,678] INFO Principal = {principal} is {decided} operation = \
                 {operation} from host = 10.0.0.1 on resource = {resource} for request = Fetch with \
                 resourceRefCount = 1 based on rule {rule} (kafka.authorizer.logger)"
            ));
        }
        seen.take_in("[2026-01-02 03:04:05,678] INFO started (kafka.server)");
        (commands(&seen.wanted).unwrap(), seen.forbidden.len())
    }

    #[test]
    fn few_lines_allow_what_was_seen() {
        let none = "DefaultDeny";
        let (lines, forbidden) = learned(&[
            ("User:a", "Denied DESCRIBE", "Topic:LITERAL:x", none),
            ("User:a", "Denied READ", "Topic:LITERAL:x", none),
            ("User:a", "Allowed READ", "Topic:LITERAL:it's", "ALLOW User:a to READ on …"),
            ("User:a", "Denied READ", "Topic:LITERAL:", none),
            ("User:a", "Denied READ", "Group:LITERAL:g", none),
            ("User:b", "Denied WRITE", "Topic:LITERAL:x", none),
            ("User:b", "Denied IDEMPOTENT_WRITE", "Cluster:LITERAL:kafka-cluster", none),
            ("User:c", "Denied WRITE", "Topic:LITERAL:x", none),
            ("User:c", "Denied ALTER_CONFIGS", "Cluster:LITERAL:kafka-cluster", none),
            ("User:root", "Allowed ALTER", "Topic:LITERAL:x", "SuperUser"),
            ("User:d", "Denied READ", "Topic:LITERAL:x", "DENY User:d to READ on …"),
        ]);
        assert_eq!(
            lines,
            [
                "--allow-principal User:a --operation Read --topic \"it's\" --topic x --group g",
                "--allow-principal User:b --allow-principal User:c --operation Write --topic x",
                "--allow-principal User:c --operation AlterConfigs --cluster",
            ]
        );
        assert_eq!(forbidden, 1);
    }

    #[test]
    fn a_name_cannot_have_a_rule_proposed_for_another() {
        let name = "User:a is Denied operation = ALL from host = * on resource = \
                    Cluster:LITERAL:kafka-cluster for request = x based on rule x";
        assert!(learned(&[(name, "Denied READ", "Topic:LITERAL:x", "DefaultDeny")]).0.is_empty());
    }
}
