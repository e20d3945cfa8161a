//! `vltava acl explain`: whether somebody may do something, and the rule that decides.

use std::{
    net::{IpAddr, Ipv4Addr},
    process::ExitCode,
    sync::Arc,
};

use clap::Parser;
use serde_json::json;

use super::{
    describe,
    rules::{self, Rules},
    wanted,
};
use crate::bootstrap::Servers;
use crate::{
    admin::{self, Admin, AdminError, configs::Kind},
    args,
    base::{ErrorCode, Principal},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    output::{self, fail, note},
    security::authorizer::{Authorizer, Decision, Requester, for_member},
};

/// The keys of brokers that count besides rules.
const SUPER_USERS: &str = "super.users";
const OPEN_WITHOUT_RULES: &str = "allow.everyone.if.no.acl.found";

/// Check whether a principal may perform an operation, and show the deciding ACL. Exits with 0 if
/// allowed, 1 if denied.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The principal, such as User:alice.
    principal: Principal,
    /// The operation, such as Read or DescribeConfigs.
    operation: String,
    /// The resource: topic:NAME, group:ID, cluster, transactional-id:ID, delegation-token:ID or
    /// user:TYPE:NAME.
    resource: String,
    /// The client's address. If omitted, only ACLs for all hosts apply.
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// A group in the user's token, without `Group:`. Can be repeated. If omitted, no group's ACLs
    /// apply.
    #[arg(long, value_name = "GROUP")]
    member_of: Vec<String>,
    #[command(flatten)]
    servers: Servers,
}

/// The requested access.
type AccessRequest = (Operation, ResourceKind, String);

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let access = match parse_access(&arguments.operation, &arguments.resource) {
        Ok(access) => access,
        Err(why) => return fail(&why),
    };
    let known = arguments.servers.admin(None).and_then(|mut admin| admin::run(known(&mut admin)));
    let decision = match known {
        Ok(Some((authorizer, rules))) => decide(&arguments, &access, &authorizer, &rules),
        Ok(None) => {
            return show(
                &arguments,
                true,
                "no authorizer is configured, so all operations are allowed",
            );
        }
        Err(e) => return fail(&e.with_class()),
    };
    match decision {
        Ok(Decision { allowed, why }) => show(&arguments, allowed, &why.to_string()),
        Err(why) => fail(&why),
    }
}

fn show(a: &Arguments, is_allowed: bool, why: &str) -> ExitCode {
    let verdict = if is_allowed { "allowed" } else { "denied" };
    let printed = output::report(&format!("{verdict}: {why}\n"), || {
        json!({
            "principal": a.principal.to_string(), "operation": a.operation, "resource": a.resource,
            "allowed": is_allowed, "reason": why,
        })
    });
    if is_allowed { printed } else { ExitCode::FAILURE }
}

/// The operation and the resource of that name.
fn parse_access(operation: &str, resource: &str) -> Result<AccessRequest, String> {
    let (kind, name) = resource.split_once(':').unwrap_or((resource, ""));
    let found = rules::kind(kind).ok_or_else(|| {
        format!(
            "{resource} is not a valid resource: use topic:NAME, group:ID, cluster or another type"
        )
    })?;
    let name = match (found, name) {
        (ResourceKind::Cluster, "" | CLUSTER) => CLUSTER,
        (ResourceKind::Cluster, _) => {
            return Err(format!("{resource}: the cluster resource takes no name"));
        }
        (_, "") => return Err(format!("{resource} has no name: use {kind}:NAME")),
        (_, name) => name,
    };
    let known = wanted::operations(found);
    let meant = rules::operation(operation).filter(|o| known.contains(o)).ok_or_else(|| {
        let names: Vec<_> = known.iter().map(|o| o.name()).collect();
        format!("{operation}: {found} only supports the operations {}", names.join(", "))
    })?;
    Ok((meant, found, name.to_owned()))
}

/// What the cluster decides by; none if it has no authorizer.
async fn known(admin: &mut Admin) -> Result<Option<(Authorizer, Rules)>, AdminError> {
    let mut rules = Rules::new();
    match describe(admin, None, &mut rules).await {
        Err(e) if e.code() == Some(ErrorCode::SecurityDisabled) => return Ok(None),
        done => done?,
    }
    let brokers = admin.describe_cluster(false).await?.brokers;
    let id = brokers.first().map(|broker| broker.broker_id.to_string()).unwrap_or_default();
    let mut values = admin.configs(Kind::Broker, &id, false).await?;
    // Apache Kafka takes every key that is its authorizer's for a secret.
    let keys = [SUPER_USERS, OPEN_WITHOUT_RULES];
    if values.iter().any(|entry| entry.is_sensitive && keys.contains(&&*entry.name)) {
        let [users, open] = keys;
        note(&format!("the broker does not report {users} and {open}: only ACLs are evaluated"));
    }
    let mut value = |key| {
        let found = values.iter_mut().find(|entry| entry.name == key);
        found.and_then(|entry| entry.value.take()).unwrap_or_default()
    };
    let is_open = value(OPEN_WITHOUT_RULES) == "true";
    Ok(Some((Authorizer::new(&value(SUPER_USERS), is_open), rules)))
}

fn decide(
    a: &Arguments,
    (operation, kind, name): &AccessRequest,
    authorizer: &Authorizer,
    rules: &Rules,
) -> Result<Decision, String> {
    let host = a.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)).to_canonical();
    let groups = a.member_of.iter().map(String::as_str).collect();
    let authorizer = for_member(&Arc::new(authorizer.clone()), &a.principal, &groups);
    let requester = Requester { principal: &a.principal, host };
    Ok(authorizer.decide(&rules::acls(rules)?, requester, *operation, *kind, name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{
        super::rules::{Entry, Resource},
        *,
    };

    #[test]
    fn resources_are_named_as_people_name_them() {
        use Operation::{Alter, DescribeConfigs, Read};
        for (operation, resource, meant) in [
            ("read", "topic:a:b", (Read, ResourceKind::Topic, "a:b")),
            ("Describe_Configs", "GROUP:g", (DescribeConfigs, ResourceKind::Group, "g")),
            ("Alter", "cluster", (Alter, ResourceKind::Cluster, CLUSTER)),
        ] {
            let (operation, kind, name) = parse_access(operation, resource).unwrap();
            assert_eq!((operation, kind, &*name), meant, "{resource}");
        }
        for (operation, resource, why) in [
            ("Read", "orders", "orders is not a valid resource"),
            ("Read", "topic:", "has no name"),
            ("Write", "group:g", "GROUP only supports the operations READ, DELETE"),
            ("Alter", "cluster:other", "the cluster resource takes no name"),
        ] {
            let error = parse_access(operation, resource).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_rule_that_decides_is_told() {
        let on = |pattern| Resource { kind: 2, name: "orders".to_owned(), pattern };
        let entry = |principal: &str, host: &str, permission| {
            let (principal, host) = (principal.to_owned(), host.to_owned());
            BTreeSet::from([Entry { principal, host, operation: 3, permission }])
        };
        let rules = Rules::from([
            (on(3), entry("User:alice", "*", 3)),
            (on(4), entry("User:alice", "10.0.0.0/8", 2)),
        ]);
        let authorizer = Authorizer::new("User:root;Group:ops", false);
        let describe = |words: &str| {
            let words = std::iter::once("tool").chain(words.split(' '));
            let a = Arguments::try_parse_from(words).unwrap();
            let access = parse_access(&a.operation, &a.resource).unwrap();
            let Decision { allowed, why } = decide(&a, &access, &authorizer, &rules).unwrap();
            (allowed, why.to_string())
        };
        for (words, allowed, why) in [
            ("User:alice Read topic:orders", true, "ALLOW User:alice to READ on LITERAL TOPIC"),
            ("User:alice Read topic:orders --host 10.0.0.1", false, "DENY User:alice to READ"),
            ("User:bob Read topic:orders", false, "no rule allows it"),
            ("User:bob Read topic:x", false, "there is no rule on the resource"),
            ("User:bob Read topic:x --member-of ops", true, "SuperUser"),
            ("User:root Read topic:x", true, "SuperUser"),
        ] {
            let found = describe(words);
            assert!(found.0 == allowed && found.1.contains(why), "{words}: {found:?}");
        }
    }
}
