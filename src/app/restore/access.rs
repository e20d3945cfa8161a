//! Whether a restore would give anyone access to records who did not have it.

use std::collections::BTreeSet;

use vltava_client::admin::{
    Admin, AdminError, acls,
    rules::{Entry, Resource, Rules},
};

use super::{Plan, destination::Broker, plan::id_of};
use crate::{
    base::{ErrorCode, Uuid},
    metadata::{
        Record,
        acls::{PatternKind, Permission, ResourceKind},
    },
    pb::tier::Topic,
    wire::api::metadata::MetadataRequest,
};

pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// A topic whose records are restored without its ACLs.
#[derive(Debug)]
pub(super) struct Original {
    id: Uuid,
    name: String,
    /// The name that its records get.
    copy: String,
    /// The ACLs in its point.
    rules: Rules,
}

impl Original {
    pub(super) fn new(topic: &Topic, copy: &str, records: &[Record]) -> Self {
        let mut rules = Rules::new();
        add_rules(&mut rules, records);
        Self { id: id_of(topic), name: topic.name.clone(), copy: copy.to_owned(), rules }
    }
}

fn add_rules(rules: &mut Rules, records: &[Record]) {
    for record in records {
        let Record::Acl { acl, .. } = record else { continue };
        let resource = Resource {
            kind: acl.resource.kind.code(),
            name: acl.resource.name.to_string(),
            pattern: acl.resource.pattern.code(),
        };
        rules.entry(resource).or_default().insert(Entry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation.code(),
            permission: acl.permission.code(),
        });
    }
}

/// The ACLs of the topic `name`.
fn entries<'a>(rules: &'a Rules, name: &str) -> BTreeSet<&'a Entry> {
    let covers = |resource: &Resource| match resource.pattern == PatternKind::Prefixed.code() {
        true => name.starts_with(&resource.name),
        false => resource.name == name || resource.name == "*",
    };
    let topics = rules.iter().filter(|(resource, _)| resource.kind == ResourceKind::Topic.code());
    topics.filter(|(resource, _)| covers(resource)).flat_map(|(_, entries)| entries).collect()
}

/// ACLs go by name, so a copy does not have those of its original, which are `old`.
fn wider_access(
    rules: &Rules,
    old: &BTreeSet<&Entry>,
    copy: &str,
    allows_everyone: bool,
) -> Option<String> {
    let new = entries(rules, copy);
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
        let added = new.difference(old).find(|entry| !is_denial(entry) && !is_meant(entry));
        added.map(|entry| format!("it has {entry}"))
    }
}

/// How the cluster would allow more than before, and the fix.
pub(super) async fn problem(
    admin: &mut Admin,
    plan: &Plan,
    brokers: &[Broker],
) -> Result<Option<String>, AdminError> {
    let was_closed = plan.backup.denies_by_default;
    if !was_closed && !plan.had_acls && plan.originals.is_empty() {
        return Ok(None);
    }

    let mut rules = Rules::new();
    match acls::describe(admin, None, &mut rules).await {
        Err(AdminError::Rejected { code: ErrorCode::SecurityDisabled, .. }) => {
            let why = "the old cluster had ACLs, but this one would let everyone in: set \
                       authorizer.class.name";
            return Ok((was_closed || plan.had_acls).then(|| why.to_owned()));
        }
        described => described?,
    }

    let open = brokers.iter().find(|broker| broker.allows_everyone).map(|broker| broker.id);
    if let Some(id) = open.filter(|_| was_closed) {
        return Ok(Some(format!(
            "the old cluster denied access to topics without ACLs, but broker {id} has \
             {ALLOW_EVERYONE}=true: remove that"
        )));
    }

    add_rules(&mut rules, &plan.records);
    let topics = admin.call(&MetadataRequest::default(), |_| ErrorCode::None).await?.topics;
    Ok(plan.originals.iter().find_map(|original| {
        let Original { id, name, copy, .. } = original;
        let wider_than = |old| wider_access(&rules, &old, copy, open.is_some());

        // The cluster's ACLs of that name say little about a topic that it does not have.
        let is_here = topics.iter().any(|topic| topic.topic_id == *id);
        let former = entries(&original.rules, name);
        let was_restricted = was_closed || !former.is_empty();
        let former = (was_restricted && !is_here).then_some(former);

        let why = wider_than(entries(&rules, name)).or_else(|| former.and_then(wider_than))?;
        Some(format!(
            "more users could read {copy} than {name} before, as {why}: add its ACLs first"
        ))
    }))
}
