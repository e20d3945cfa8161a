//! ACLs, SCRAM users and quotas. Kafka's APIs for them return no secrets.

use maud::html;

use super::{
    Page, Shown, Viewer,
    cluster::Cluster,
    layout::{bytes, document, finder, may_open},
    query::{Query, link},
    table::{
        Cell,
        Column::{Links, Number, Text},
        table,
    },
};
use crate::{
    admin::{
        AdminError, acls,
        rules::{Entry, Resource, Rules, pattern_name},
        scram,
    },
    base::ErrorCode,
    metadata::acls::{CLUSTER, Operation, Permission, ResourceKind},
    wire::api::quotas::{DescribeClientQuotasRequest, QuotaEntry},
};

pub(super) async fn acls(cluster: &Cluster<'_>, viewer: &Viewer, query: &Query) -> Shown {
    viewer.require(Operation::Describe, ResourceKind::Cluster, CLUSTER)?;
    let (find, mut rules) = (query.get("find"), Rules::new());
    match acls::describe(&mut cluster.local()?, None, &mut rules).await {
        Err(e) if e.code() == Some(ErrorCode::SecurityDisabled) => {
            let content = html! {
                p {
                    "This broker has no authorizer, so every client may do everything. Set "
                    code { "authorizer.class.name" } " to use ACLs."
                }
            };
            return Ok(document("/acls", "ACLs", None, &content));
        }
        other => other?,
    }
    let all =
        rules.iter().flat_map(|(resource, entries)| entries.iter().map(move |e| (resource, e)));
    let mut found: Vec<_> =
        all.filter(|(r, e)| query.finds(&r.name) || query.finds(&e.principal)).collect();
    found.sort_by_key(|(_, entry)| &entry.principal);

    let columns = [
        Text("Principal"),
        Text("Permission"),
        Text("Operation"),
        Text("Type"),
        Text("Resource"),
        Text("Pattern"),
        Text("Host"),
        Links,
    ];
    let rows =
        table(columns, found, |(resource, entry)| acl_row(cluster.page, viewer, resource, entry));
    let content = html! {
        p.actions { (cluster.page.offer(viewer, &[("add-acl", "Add an ACL")], &[])) }
        (finder("/acls", find, "Filter by principal or resource"))
        (rows)
    };
    Ok(document("/acls", "ACLs", None, &content))
}

fn acl_row(page: &Page, viewer: &Viewer, resource: &Resource, entry: &Entry) -> [Cell; 8] {
    let permission = Permission::from_code(entry.permission.into());
    let operation = Operation::from_code(entry.operation.into());
    let values = [
        ("principal", &*entry.principal),
        ("permission", permission.map_or("", Permission::name)),
        ("operation", operation.map_or("", Operation::name)),
        ("type", resource.kind_name()),
        ("resource", &resource.name),
        ("pattern", pattern_name(resource.pattern)),
        ("host", &entry.host),
    ];
    let class = if permission == Some(Permission::Deny) { "bad" } else { "" };
    [
        Cell::text(&entry.principal),
        Cell::styled(permission.map_or("UNKNOWN", Permission::name), class),
        Cell::text(operation.map_or("UNKNOWN", Operation::name)),
        Cell::text(resource.kind_name()),
        Cell::text(&resource.name),
        Cell::text(pattern_name(resource.pattern)),
        Cell::text(&entry.host),
        Cell::EMPTY.shown(page.offer(viewer, &[("delete-acl", "Delete")], &values)),
    ]
}

pub(super) async fn users(cluster: &Cluster<'_>, viewer: &Viewer, query: &Query) -> Shown {
    viewer.require(Operation::Describe, ResourceKind::Cluster, CLUSTER)?;
    let find = query.get("find");
    let mut users = scram::find(&mut cluster.local()?, &[]).await?;
    users.retain(|user| query.finds(&user.user));
    let actions = [("set-user", "Password"), ("delete-user", "Delete")];
    let rows = table([Text("User"), Text("Credentials"), Links], users, |user| {
        let mut credentials = Vec::new();
        for (mechanism, iterations) in scram::credentials(user) {
            credentials.push(format!("{mechanism}, {iterations} iterations"));
        }
        let links = html! {
            a href=(link("/acls", &[("find", &format!("User:{}", user.user))])) { "ACLs" }
            @if may_open(viewer, "/quotas") {
                a href=(link("/quotas", &[("find", &user.user)])) { "Quotas" }
            }
            (cluster.page.offer(viewer, &actions, &[("user", &user.user)]))
        };
        [Cell::text(&user.user), Cell::text(credentials.join("; ")), Cell::EMPTY.shown(links)]
    });

    let content = html! {
        p.actions { (cluster.page.offer(viewer, &[("set-user", "Add a user")], &[])) }
        (finder("/users", find, "Filter by name"))
        (rows)
        p.quiet {
            "These are the SCRAM users. The cluster has no list of those who authenticate with \
             PLAIN, OAuth, Kerberos or a certificate."
        }
    };
    Ok(document("/users", "Users", None, &content))
}

pub(super) async fn quotas(cluster: &Cluster<'_>, viewer: &Viewer, query: &Query) -> Shown {
    viewer.require(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER)?;
    let (find, request) = (query.get("find"), DescribeClientQuotasRequest::default());
    let response = cluster.local()?.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut entries = response.entries.unwrap_or_default();
    let names = |entry: &QuotaEntry| entry.entity.iter().map(|e| e.entity_name.clone()).collect();
    entries.sort_by_cached_key::<Vec<_>, _>(names);
    entries.retain(|entry| {
        entry.entity.iter().any(|e| query.finds(e.entity_name.as_deref().unwrap_or_default()))
    });
    let all: Vec<_> = entries.iter().flat_map(|e| e.values.iter().map(move |v| (e, v))).collect();

    let columns =
        [Text("User"), Text("Client id"), Text("IP"), Text("Quota"), Number("Limit"), Links];
    let rows = table(columns, all, |(entry, quota)| {
        let (names, limit) = (
            entry
                .entity
                .iter()
                .map(|e| (&*e.entity_type, e.entity_name.as_deref().unwrap_or("<default>"))),
            quota.value.to_string(),
        );
        let values: Vec<_> = names.chain([("quota", &*quota.key), ("limit", &limit)]).collect();
        let [user, client, ip] = ["user", "client-id", "ip"].map(|kind| {
            match entry.entity.iter().find(|e| e.entity_type == kind).map(|e| &e.entity_name) {
                Some(Some(name)) => Cell::text(name),
                Some(None) => Cell::styled("default", "tag"),
                None => Cell::EMPTY,
            }
        });
        let shown = html! {
            @if quota.key.ends_with("_byte_rate") { (bytes(quota.value as i64)) "/s" }
            @else if quota.key == "request_percentage" { (quota.value) "\u{a0}%" }
            @else { (quota.value) "/s" }
        };
        let rate = Cell::integer((quota.value * 1000.0) as i64).shown(shown);
        let change = cluster.page.offer(viewer, &[("set-quota", "Change")], &values);
        [user, client, ip, Cell::text(&quota.key), rate, Cell::EMPTY.shown(change)]
    });

    let content = html! {
        p.actions { (cluster.page.offer(viewer, &[("set-quota", "Set a quota")], &[])) }
        (finder("/quotas", find, "Filter by user, client id or IP"))
        (rows)
        p.quiet { "A quota applies on each broker separately." }
    };
    Ok(document("/quotas", "Quotas", None, &content))
}
