//! Describing, creating and deleting ACLs.

use std::{collections::BTreeSet, fmt::Write as _};

use super::{
    Admin, AdminError,
    rules::{self, Entry, Resource, Rules},
};
use crate::{
    base::ErrorCode,
    wire::api::acls::{CreateAclsRequest, DeleteAclsRequest},
};

/// Adds to `found` what rules there are on `resource`, or on all.
pub async fn describe(
    admin: &mut Admin,
    resource: Option<&Resource>,
    found: &mut Rules,
) -> Result<(), AdminError> {
    let response = admin.call(&rules::describe_request(resource), |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    for r in response.resources {
        let resource =
            Resource { kind: r.resource_type, name: r.resource_name, pattern: r.pattern_type };
        found.entry(resource).or_default().extend(r.acls.into_iter().map(|acl| Entry {
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission: acl.permission_type,
        }));
    }
    Ok(())
}

/// Adds what is not there yet.
pub async fn add(
    admin: &mut Admin,
    wanted: Rules,
    out: &mut String,
    is_silent: bool,
) -> Result<Rules, AdminError> {
    let mut added = Rules::new();
    for (resource, entries) in wanted {
        let mut there = Rules::new();
        describe(admin, Some(&resource), &mut there).await?;
        let there = there.remove(&resource).unwrap_or_default();
        let (old, new): (BTreeSet<_>, BTreeSet<_>) =
            entries.into_iter().partition(|entry| there.contains(entry));
        for entry in old.iter().filter(|_| !is_silent) {
            let _ = writeln!(out, "Acl (pattern={resource}, entry={entry}) already exists.");
        }
        if new.is_empty() {
            continue;
        }
        if !is_silent {
            let lines = rules::lines(&new);
            let _ = write!(out, "Adding ACLs for resource `{resource}`: \n {lines}\n\n");
        }
        let creations = new.iter().map(|entry| rules::creation(&resource, entry)).collect();
        let request = CreateAclsRequest { creations };
        let response = admin
            .call(&request, |r| r.results.first().map_or(ErrorCode::None, |r| r.error_code))
            .await?;
        for result in response.results {
            AdminError::check(result.error_code, result.error_message)?;
        }
        added.insert(resource, new);
    }
    Ok(added)
}

pub async fn remove(admin: &mut Admin, wanted: &Rules) -> Result<Rules, AdminError> {
    let mut removed = Rules::new();
    for (resource, entries) in wanted {
        let mut filters: Vec<_> =
            entries.iter().map(|entry| rules::removal(resource, Some(entry))).collect();
        if filters.is_empty() {
            filters.push(rules::removal(resource, None));
        }
        let request = DeleteAclsRequest { filters };
        let response = admin
            .call(&request, |r| r.filter_results.first().map_or(ErrorCode::None, |f| f.error_code))
            .await?;
        for result in response.filter_results {
            AdminError::check(result.error_code, result.error_message)?;
            for acl in result.matching_acls {
                AdminError::check(acl.error_code, acl.error_message)?;
                let (name, pattern) = (acl.resource_name, acl.pattern_type);
                let resource = Resource { kind: acl.resource_type, name, pattern };
                removed.entry(resource).or_default().insert(Entry {
                    principal: acl.principal,
                    host: acl.host,
                    operation: acl.operation,
                    permission: acl.permission_type,
                });
            }
        }
    }
    Ok(removed)
}
