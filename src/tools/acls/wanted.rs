//! Which rules the options name: each resource with each principal, operation and host.

use std::collections::BTreeSet;

use super::{
    Arguments, Failure,
    rules::{Entry, Resource, Rules, operation, pattern_name},
};
use crate::{
    base::{Principal, principal::NoPrincipal},
    metadata::acls::{
        CLUSTER,
        Operation::{
            self, All, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
            DescribeConfigs, DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        },
        PatternKind, Permission,
        ResourceKind::{self, Cluster, DelegationToken, Group, Topic, TransactionalId, User},
        WILDCARD,
    },
};

/// The operations that a resource has besides all (`AclEntry.supportedOperations`).
pub(super) fn operations(kind: ResourceKind) -> &'static [Operation] {
    match kind {
        Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        Cluster => &[
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        TransactionalId => &[Write, Describe, TwoPhaseCommit],
        DelegationToken => &[Describe],
        User => &[CreateTokens, DescribeTokens],
    }
}

fn cluster() -> Resource {
    let pattern = PatternKind::Literal.code();
    Resource { kind: Cluster.code(), name: CLUSTER.to_owned(), pattern }
}

/// The resources that are named.
pub(super) fn resources(a: &Arguments) -> BTreeSet<Resource> {
    let pattern = a.resource_pattern_type;
    let named = [
        (Topic, &a.topic),
        (Group, &a.group),
        (TransactionalId, &a.transactional_id),
        (DelegationToken, &a.delegation_token),
        (User, &a.user_principal),
    ];
    let all = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |n| (kind, n)));
    // A transactional id may begin with a space, the others may not.
    let trimmed = |kind, name: &String| match kind {
        TransactionalId => name.clone(),
        _ => name.trim().to_owned(),
    };
    let resource = |(kind, name): (ResourceKind, _)| Resource {
        kind: kind.code(),
        name: trimmed(kind, name),
        pattern,
    };
    let is_cluster = pattern == PatternKind::Literal.code() && (a.cluster || a.idempotent);
    all.map(resource).chain(is_cluster.then(cluster)).collect()
}

/// The principals, each once.
pub(super) fn principals(given: &[String]) -> Result<Vec<String>, NoPrincipal> {
    let mut out = Vec::new();
    for text in given {
        let principal = text.trim().parse::<Principal>()?.to_string();
        if !out.contains(&principal) {
            out.push(principal);
        }
    }
    Ok(out)
}

/// Each principal with each operation, from each host; without any principal none.
fn entries(a: &Arguments, operations: &[Operation]) -> Result<BTreeSet<Entry>, NoPrincipal> {
    let mut out = BTreeSet::new();
    for (permission, given, hosts) in [
        (Permission::Allow, &a.allow_principal, &a.allow_host),
        (Permission::Deny, &a.deny_principal, &a.deny_host),
    ] {
        let any = [WILDCARD.to_owned()];
        let hosts = if hosts.is_empty() { &any[..] } else { hosts };
        for principal in principals(given)? {
            for host in hosts {
                out.extend(operations.iter().map(|operation| Entry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation: operation.code(),
                    permission: permission.code(),
                }));
            }
        }
    }
    Ok(out)
}

/// The rules that are to be added or removed.
///
/// # Errors
/// A resource or a principal is missing or is none; an operation that a resource does not have.
pub(super) fn rules(a: &Arguments) -> Result<Rules, Failure> {
    if a.add && PatternKind::from_code(a.resource_pattern_type.into()).is_none() {
        return Err(Failure::Usage(format!(
            "A '--resource-pattern-type' value of '{}' is not valid when adding acls.",
            pattern_name(a.resource_pattern_type)
        )));
    }
    let resources = resources(a);
    if resources.is_empty() {
        return Err(Failure::Usage(
            "You must provide at least one resource: --topic <topic> or --cluster or --group \
             <group> or --delegation-token <Delegation Token ID>"
                .to_owned(),
        ));
    }
    let mut out = Rules::new();
    if !a.producer && !a.consumer {
        let entries = entries(a, &given_operations(a, &resources)?)?;
        out.extend(resources.iter().map(|resource| (resource.clone(), entries.clone())));
    }
    // What each role may do, by type of resource.
    let producer = [(Topic, &[Write, Describe, Create][..]), (TransactionalId, &[Write, Describe])];
    let consumer = [(Topic, &[Read, Describe][..]), (Group, &[Read])];
    for (plays, role) in [(a.producer, producer), (a.consumer, consumer)] {
        for (kind, operations) in role.into_iter().filter(|_| plays) {
            for resource in resources.iter().filter(|r| r.kind == kind.code()) {
                out.entry(resource.clone()).or_default().extend(entries(a, operations)?);
            }
        }
    }
    if a.idempotent {
        out.insert(cluster(), entries(a, &[IdempotentWrite])?);
    }
    if a.add && out.values().any(BTreeSet::is_empty) {
        return Err(Failure::Usage(
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs."
                .to_owned(),
        ));
    }
    Ok(out)
}

/// The operations that are given, all of which each resource must have.
fn given_operations(
    a: &Arguments,
    resources: &BTreeSet<Resource>,
) -> Result<Vec<Operation>, Failure> {
    if a.operation.is_empty() {
        return Ok(vec![All]);
    }
    let given: Option<Vec<_>> = a.operation.iter().map(|text| operation(text.trim())).collect();
    for resource in resources {
        let known = ResourceKind::from_code(resource.kind.into()).map_or(&[][..], operations);
        let known = [&[All], known].concat();
        if given.as_ref().is_none_or(|given| given.iter().any(|o| !known.contains(o))) {
            let names: Vec<_> = known.iter().map(|o| o.name()).collect();
            return Err(Failure::Usage(format!(
                "ResourceType {} only supports operations [{}]",
                resource.kind_name(),
                names.join(", ")
            )));
        }
    }
    Ok(given.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    /// `TOPIC t: User:a READ *; …`, or why not.
    fn of(text: &str) -> Result<Vec<String>, String> {
        let words = std::iter::once("tool").chain(text.split(' '));
        let a = Arguments::try_parse_from(words).map_err(|e| e.to_string())?;
        let found = rules(&a).map_err(|e| match e {
            Failure::Usage(text) | Failure::Other(text) => text,
        })?;
        let name = |code: i8| Operation::from_code(code.into()).unwrap().name();
        let entry = |e: &Entry| format!("{} {} {}", e.principal, name(e.operation), e.host);
        let line = |(r, entries): (&Resource, &BTreeSet<Entry>)| {
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("{} {}: {}", r.kind_name(), r.name, entries.join("; "))
        };
        Ok(found.iter().map(line).collect())
    }

    #[test]
    fn options_name_resources_and_who_may_do_what() {
        assert_eq!(
            of(
                "--add --topic t --allow-principal User:a --operation read --operation Describe_Configs"
            ),
            Ok(vec!["TOPIC t: User:a READ *; User:a DESCRIBE_CONFIGS *".to_owned()])
        );
        assert_eq!(
            of(
                "--add --cluster --group g --deny-principal User:a --deny-host ::1 --deny-host 10.0.0.1"
            ),
            Ok(vec![
                "GROUP g: User:a ALL 10.0.0.1; User:a ALL ::1".to_owned(),
                "CLUSTER kafka-cluster: User:a ALL 10.0.0.1; User:a ALL ::1".to_owned(),
            ])
        );
        assert_eq!(
            of(
                "--add --producer --consumer --idempotent --topic t --group g --allow-principal User:a"
            ),
            Ok(vec![
                "TOPIC t: User:a READ *; User:a WRITE *; User:a CREATE *; User:a DESCRIBE *"
                    .to_owned(),
                "GROUP g: User:a READ *".to_owned(),
                "CLUSTER kafka-cluster: User:a IDEMPOTENT_WRITE *".to_owned(),
            ])
        );
        assert_eq!(of("--remove --topic t"), Ok(vec!["TOPIC t: ".to_owned()]), "all of them");
    }

    #[test]
    fn what_cannot_be_a_rule_is_refused() {
        for (bad, why) in [
            ("--add --topic t", "You must specify one of: --allow-principal"),
            ("--add --allow-principal User:a", "at least one resource"),
            ("--add --topic t --allow-principal a", "principalType:principalName but got a"),
            ("--add --topic t --allow-principal User:a --operation Fly", "TOPIC only supports"),
            ("--add --group g --allow-principal User:a --operation Write", "GROUP only supports"),
            (
                "--add --topic t --allow-principal User:a --resource-pattern-type match",
                "value of 'MATCH' is not valid",
            ),
            ("--list --resource-pattern-type odd", "expected one of ANY|MATCH|LITERAL|PREFIXED"),
        ] {
            let error = of(bad).unwrap_err();
            assert!(error.contains(why), "{bad}: {error}");
        }
    }
}
