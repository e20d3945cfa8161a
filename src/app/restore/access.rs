//! Whether a restore would give anyone access to records who did not have it.

use std::collections::BTreeSet;

use vltava_client::admin::{
    Admin, AdminError, acls,
    configs::Kind,
    rules::{Entry, Resource, Rules},
};

use super::Plan;
use crate::{
    base::ErrorCode,
    metadata::acls::{PatternKind, Permission, ResourceKind},
};

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// The ACLs of the topic `name`.
fn entries<'a>(rules: &'a Rules, name: &str) -> BTreeSet<&'a Entry> {
    let covers = |resource: &Resource| match resource.pattern == PatternKind::Prefixed.code() {
        true => name.starts_with(&resource.name),
        false => resource.name == name || resource.name == "*",
    };
    let topics = rules.iter().filter(|(resource, _)| resource.kind == ResourceKind::Topic.code());
    topics.filter(|(resource, _)| covers(resource)).flat_map(|(_, entries)| entries).collect()
}

/// ACLs go by name, so a copy does not have those of its original.
fn wider_access(
    rules: &Rules,
    (original, copy): (&str, &str),
    allows_everyone: bool,
) -> Option<String> {
    let (old, new) = (entries(rules, original), entries(rules, copy));
    let is_denial = |entry: &Entry| entry.permission == Permission::Deny.code();
    // Whoever has added an ACL for this very name means it.
    let is_meant = |entry: &Entry| {
        let own = |r: &Resource| r.name == copy && r.pattern != PatternKind::Prefixed.code();
        rules.iter().any(|(resource, entries)| own(resource) && entries.contains(entry))
    };

    if allows_everyone && new.is_empty() && !old.is_empty() {
        Some(format!("it has no ACLs, and {ALLOW_EVERYONE}=true"))
    } else if let Some(entry) = old.difference(&new).find(|entry| is_denial(entry)) {
        (allows_everyone || new.iter().any(|entry| !is_denial(entry)))
            .then(|| format!("it lacks {entry}"))
    } else {
        let added = new.difference(&old).find(|entry| !is_denial(entry) && !is_meant(entry));
        added.map(|entry| format!("it has {entry}"))
    }
}

/// A broker that allows access to resources without ACLs.
async fn open_broker(admin: &mut Admin) -> Result<Option<i32>, AdminError> {
    for id in admin.describe_cluster(false).await?.brokers.iter().map(|broker| broker.broker_id) {
        let entries = admin.configs(Kind::Broker, &id.to_string(), false).await?;
        let value =
            entries.iter().find(|e| e.name == ALLOW_EVERYONE).and_then(|e| e.value.as_ref());
        if value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// How the cluster would allow more than before, and the fix.
pub(super) async fn problem(admin: &mut Admin, plan: &Plan) -> Result<Option<String>, AdminError> {
    let was_closed = plan.backup.denies_by_default;
    if !was_closed && !plan.had_acls && plan.original.is_none() {
        return Ok(None);
    }

    let mut rules = Rules::new();
    match acls::describe(admin, None, &mut rules).await {
        Err(AdminError::Refused { code: ErrorCode::SecurityDisabled, .. }) => {
            let why = "the old cluster had ACLs, but this one would let everyone in: set \
                       authorizer.class.name";
            return Ok((was_closed || plan.had_acls).then(|| why.to_owned()));
        }
        described => described?,
    }

    let open = open_broker(admin).await?;
    if let Some(id) = open.filter(|_| was_closed) {
        return Ok(Some(format!(
            "the old cluster denied access to topics without ACLs, but broker {id} has \
             {ALLOW_EVERYONE}=true: remove that"
        )));
    }
    let names = plan.original.as_deref().zip(plan.backup.topics.first().map(|copy| &*copy.name));
    Ok(names.and_then(|names @ (original, copy)| {
        let why = wider_access(&rules, names, open.is_some())?;
        Some(format!("more users could read {copy} than {original}, as {why}: add its ACLs first"))
    }))
}
