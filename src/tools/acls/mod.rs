//! `kafka-acls`: who may do what (`AclCommand`).
//!
//! * [`rules`]: what rules look like. [`wanted`]: which ones the options name.
//! * [`explain`] and [`learn`] belong to `vltava acl`, which Kafka does not have.

pub mod explain;
pub mod learn;
mod wanted;

use std::{collections::BTreeSet, fmt::Write as _, io, process::ExitCode};

use clap::Parser;

use super::{
    admin::{self, Admin, AdminError},
    args,
    output::{fail, note, print},
    table,
};
use crate::admin::acls::{add, remove};
pub(crate) use crate::admin::{acls::describe, rules};
use crate::base::principal::NoPrincipal;
use crate::bootstrap::Nodes;
use rules::{Entry, Resource, Rules};

/// This tool helps to manage ACLs.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    nodes: Nodes,
    /// Add ACLs.
    #[arg(long)]
    add: bool,
    /// Remove the specified ACLs, or all ACLs of a resource.
    #[arg(long)]
    remove: bool,
    /// List the ACLs of the given resources, or all.
    #[arg(long)]
    list: bool,
    /// A topic; '*' means all of them.
    #[arg(long)]
    topic: Vec<String>,
    /// A consumer group; '*' means all of them.
    #[arg(long)]
    group: Vec<String>,
    /// The cluster itself.
    #[arg(long)]
    cluster: bool,
    /// A transactional id; '*' means all of them.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token, by its id; '*' means all of them.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user as a resource, whose tokens may be created or described.
    #[arg(long, value_name = "TYPE:NAME")]
    user_principal: Vec<String>,
    /// The resource pattern type. literal: exact names; prefixed: name prefixes. For listing and
    /// removing, also any: ACLs of either type with exactly that name; match: all ACLs that apply
    /// to the resource. Take care with match and --remove.
    #[arg(long, value_name = "PATTERN", value_parser = rules::pattern, default_value = "literal")]
    resource_pattern_type: i8,
    /// The operation to allow or deny: Read, Write, Create, Delete, Alter, Describe, ClusterAction,
    /// DescribeConfigs, AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit
    /// or All (the default).
    #[arg(long)]
    operation: Vec<String>,
    /// The principal to allow, such as User:alice; 'User:*' means all users.
    #[arg(long, value_name = "TYPE:NAME")]
    allow_principal: Vec<String>,
    /// The principal to deny. Takes precedence over ACLs that allow.
    #[arg(long, value_name = "TYPE:NAME")]
    deny_principal: Vec<String>,
    /// The host from which --allow-principal has access. Default: any.
    #[arg(long, value_name = "HOST")]
    allow_host: Vec<String>,
    /// The host from which --deny-principal is denied access. Default: any.
    #[arg(long, value_name = "HOST")]
    deny_host: Vec<String>,
    /// With --list: only the ACLs of this principal.
    #[arg(long, value_name = "TYPE:NAME", num_args = 0..=1)]
    principal: Vec<String>,
    /// The ACLs for a producer: Write, Describe and Create on the topic.
    #[arg(long)]
    producer: bool,
    /// With --producer: also the ACL for an idempotent producer without a transactional id.
    #[arg(long)]
    idempotent: bool,
    /// The ACLs for a consumer: Read and Describe on the topic, Read on the group.
    #[arg(long)]
    consumer: bool,
    /// Remove without prompting for confirmation.
    #[arg(long)]
    force: bool,
    /// Print the listed, added or removed ACLs as JSON.
    #[arg(long)]
    json: bool,
}

/// Why something was not done.
enum Failure {
    /// The options do not fit together.
    Usage(String),
    /// Printed on standard output, as by Kafka's tool.
    Other(String),
}

impl From<AdminError> for Failure {
    fn from(e: AdminError) -> Self {
        match e {
            AdminError::Usage(text) => Self::Usage(text),
            e => Self::Other(e.with_class()),
        }
    }
}

impl From<NoPrincipal> for Failure {
    fn from(e: NoPrincipal) -> Self {
        Self::Other(e.to_string())
    }
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let mut out = String::new();
    let done = carry_out(&arguments, &mut out);
    _ = print(&out);
    match done {
        Ok(rules) if arguments.json => print(&table::json(rules::objects(&rules))),
        Ok(_) => ExitCode::SUCCESS,
        Err(Failure::Usage(text)) => fail(&text),
        Err(Failure::Other(text)) => {
            _ = print(&format!("Error while executing ACL command: {text}\n"));
            ExitCode::FAILURE
        }
    }
}

/// The ACLs that these arguments of the tool name.
pub(crate) fn named_by(words: &[String]) -> Result<Rules, String> {
    let line = std::iter::once("kafka-acls").chain(words.iter().map(String::as_str));
    let arguments = Arguments::try_parse_from(line).map_err(|e| e.to_string())?;

    check(&arguments)?;
    wanted::rules(&arguments).map_err(|(Failure::Usage(why) | Failure::Other(why))| why)
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    if args::one_of(&[(a.list, "list"), (a.add, "add"), (a.remove, "remove")]).is_none() {
        let text = "Command must include exactly one action: --list, --add, --remove.";
        return Err(text.to_owned());
    }
    let roles = [(a.producer, "producer"), (a.consumer, "consumer")];
    let allowing = [
        (!a.allow_host.is_empty(), "allow-host"),
        (!a.allow_principal.is_empty(), "allow-principal"),
    ];
    let denying =
        [(!a.deny_host.is_empty(), "deny-host"), (!a.deny_principal.is_empty(), "deny-principal")];
    let operation = [(!a.operation.is_empty(), "operation")];
    let to_list = [&roles[..], &allowing, &denying].concat();
    let to_roles = [&operation[..], &denying].concat();
    for (given, option, others) in [
        (a.list, "list", &to_list),
        (a.producer, "producer", &to_roles),
        (a.consumer, "consumer", &to_roles),
    ] {
        if let Some((_, other)) = others.iter().find(|(other, _)| given && *other) {
            return Err(format!("Option \"[{option}]\" can't be used with option \"[{other}]\""));
        }
    }
    let no_topic = a.topic.is_empty();
    let is_other = !a.producer && (a.cluster || !a.transactional_id.is_empty());
    let rules = [
        (
            !a.principal.is_empty() && !a.list,
            "The --principal option is only available if --list is set",
        ),
        (a.producer && no_topic, "With --producer you must specify a --topic"),
        (
            a.idempotent && !a.producer,
            "The --idempotent option is only available if --producer is set",
        ),
        (
            a.consumer && (no_topic || a.group.is_empty() || is_other),
            "With --consumer you must specify a --topic and a --group and no --cluster or \
             --transactional-id option should be specified.",
        ),
    ];
    match rules.iter().find(|(broken, _)| *broken) {
        Some((_, rule)) => Err((*rule).to_owned()),
        None => Ok(()),
    }
}

/// The rules that were listed, added or removed. What people read goes to `out`, unless it is JSON.
fn carry_out(a: &Arguments, out: &mut String) -> Result<Rules, Failure> {
    check(a).map_err(Failure::Usage)?;
    let mut admin = a.nodes.admin()?;
    if a.list {
        return list(&mut admin, a, out);
    }
    let mut wanted = wanted::rules(a)?;
    if a.add {
        for why in wanted.keys().filter_map(Resource::wildcard_warning) {
            note(&format!("Warning: {why}."));
        }
        return Ok(admin::run(add(&mut admin, wanted, out, a.json))?);
    }
    if !a.force {
        for (resource, entries) in std::mem::take(&mut wanted) {
            if is_confirmed(&removal_prompt(&resource, &entries), a.json)? {
                wanted.insert(resource, entries);
            }
        }
    }
    Ok(admin::run(remove(&mut admin, &wanted))?)
}

fn list(admin: &mut Admin, a: &Arguments, out: &mut String) -> Result<Rules, Failure> {
    let principals = wanted::principals(&a.principal)?;
    let resources = wanted::resources(a);
    let found = admin::run(async {
        let mut found = Rules::new();
        if resources.is_empty() {
            describe(admin, None, &mut found).await?;
        }
        for resource in &resources {
            describe(admin, Some(resource), &mut found).await?;
        }
        Ok(found)
    })?;
    if principals.is_empty() {
        out.push_str(&if a.json { String::new() } else { listed(&found) });
        return Ok(found);
    }
    for principal in principals.iter().filter(|_| !a.json) {
        let _ = writeln!(out, "ACLs for principal `{principal}`");
        out.push_str(&listed(&of(&found, std::slice::from_ref(principal))));
    }
    Ok(of(&found, &principals))
}

/// The rules about `principals`.
fn of(rules: &Rules, principals: &[String]) -> Rules {
    let own = |entries: &BTreeSet<Entry>| {
        entries.iter().filter(|e| principals.contains(&e.principal)).cloned().collect()
    };
    let all = rules.iter().map(|(resource, entries)| (resource.clone(), own(entries)));
    all.filter(|(_, entries): &(_, BTreeSet<_>)| !entries.is_empty()).collect()
}

fn listed(rules: &Rules) -> String {
    let text = |(resource, entries): (&Resource, &BTreeSet<Entry>)| {
        format!("Current ACLs for resource `{resource}`:\n{}\n\n", rules::lines(entries))
    };
    rules.iter().map(text).collect()
}

/// Whether the user answers `y`. A prompt beside JSON is no part of it.
fn is_confirmed(prompt: &str, as_json: bool) -> Result<bool, Failure> {
    if as_json {
        note(prompt);
    } else {
        _ = print(&format!("{prompt}\n"));
    }
    let mut response = String::new();
    match io::stdin().read_line(&mut response) {
        Ok(0) => Err(Failure::Other(
            "no confirmation on standard input; use --force to remove without prompting".to_owned(),
        )),
        Ok(_) => Ok(response.trim().eq_ignore_ascii_case("y")),
        Err(e) => Err(Failure::Other(format!("standard input: {e}"))),
    }
}

/// The prompt before ACLs are removed.
fn removal_prompt(resource: &Resource, entries: &BTreeSet<Entry>) -> String {
    if entries.is_empty() {
        return format!(
            "Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)"
        );
    }
    let lines = rules::lines(entries);
    format!(
        "Are you sure you want to remove ACLs: \n {lines}\n from resource filter \
         `{resource}`? (y/n)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_fit_together() {
        let good = [
            "--list --principal",
            "--add --producer --topic t --transactional-id x --allow-principal User:a",
            "--remove --consumer --topic t --group g --resource-pattern-type PREFIXED",
        ];
        let bad = [
            ("--topic t", "exactly one action"),
            ("--list --add", "exactly one action"),
            ("--list --producer", "Option \"[list]\" can't be used with option \"[producer]\""),
            ("--add --consumer --operation Read", "\"[operation]\""),
            ("--add --producer", "With --producer you must specify a --topic"),
            ("--add --idempotent", "only available if --producer"),
            ("--add --principal User:a", "only available if --list"),
            ("--add --consumer --topic t", "a --topic and a --group"),
        ];
        args::judge(check, "", &good, &bad);
    }

    #[test]
    fn rules_are_written_as_by_kafkas_tool() {
        let resource = Resource { kind: 2, name: "t".to_owned(), pattern: 4 };
        let (principal, host) = ("User:a".to_owned(), "*".to_owned());
        let entry = Entry { principal, host, operation: 3, permission: 3 };
        let expected = "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=t, \
                        patternType=PREFIXED)`:\n\t(principal=User:a, host=*, operation=READ, \
                        permissionType=ALLOW)\n\n";
        let rules = Rules::from([(resource, BTreeSet::from([entry]))]);
        assert_eq!(listed(&rules), expected);
        assert!(of(&rules, &["User:b".to_owned()]).is_empty());
    }
}
