//! SCRAM users, ACLs and quotas.

use super::{
    Action, Binding, Call, Needs, Outcome,
    form::{
        Field,
        Input::{Choice, Line, Password},
        optional, quote, required,
    },
    units,
};
use crate::{
    admin::{
        AdminError, acls,
        changes::{Change, Entity},
        node_principals::NodePrincipals,
        rules::{self, Entry, Resource},
        scram,
    },
    config::jaas::Secret,
    metadata::{
        acls::{CLUSTER, Operation, Permission, ResourceKind},
        credentials::ScramMechanism,
    },
    query::{Query, href, link},
    security::scram::ITERATIONS_MIN,
};

const USER: Field = required("user", "User", Line(""));
const DEFAULT: &str = "<default>";
/// Each field with its name in `--entity-type`.
const ENTITIES: [(&str, &str); 3] = [("user", "users"), ("client-id", "clients"), ("ip", "ips")];
const OPERATIONS: &[&str] = &[
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "CLUSTER_ACTION",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
    "ALL",
];
const ACL: &[Field] = &[
    required("principal", "Principal", Line("User:alice")),
    required("permission", "Permission", Choice(&["ALLOW", "DENY"])),
    required("operation", "Operation", Choice(OPERATIONS)),
    required(
        "type",
        "Resource type",
        Choice(&["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"]),
    ),
    optional("resource", "Resource", Line("a name, a prefix, or * for all")),
    required("pattern", "Pattern", Choice(&["LITERAL", "PREFIXED"])),
    optional("host", "Host", Line("*")),
];

/// They are in files or elsewhere, so no node knows them all.
const OTHER_CREDENTIALS: &str =
    "A PLAIN password, a certificate or a token for this name still works, if there is one.";

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "set-user",
        title: "Set a user's password",
        section: "/users",
        needs: Needs::Cluster(Operation::Alter),
        fields: &[
            USER,
            required("mechanism", "Mechanism", Choice(&["SCRAM-SHA-512", "SCRAM-SHA-256"])),
            required("password", "Password", Password),
        ],
        danger: Some(
            "If the user exists, clients with the old SCRAM password can no longer connect.",
        ),
        binding: Binding::None,
        has_preview: false,
        command: |q| {
            let set = format!("--add-config '{}=[password=PASSWORD]'", q.get("mechanism"));
            format!("# also for the other mechanism, if the user has it\n{}", user_command(q, &set))
        },
        run: |call| Box::pin(set_user(call)),
    },
    Action {
        name: "delete-user",
        title: "Delete a user",
        section: "/users",
        needs: Needs::Cluster(Operation::Alter),
        fields: &[USER],
        danger: Some("The user can no longer authenticate with SCRAM. Their ACLs and quotas stay."),
        binding: Binding::None,
        has_preview: false,
        command: |q| user_command(q, "--delete-config SCRAM-SHA-512  # or SCRAM-SHA-256"),
        run: |call| Box::pin(delete_user(call)),
    },
    Action {
        name: "add-acl",
        title: "Add an ACL",
        section: "/acls",
        needs: Needs::Cluster(Operation::Alter),
        fields: ACL,
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: |q| acl_command(q, "--add"),
        run: |call| Box::pin(add_acl(call)),
    },
    Action {
        name: "delete-acl",
        title: "Delete an ACL",
        section: "/acls",
        needs: Needs::Cluster(Operation::Alter),
        fields: ACL,
        danger: Some("Clients gain or lose this permission at once."),
        binding: Binding::None,
        has_preview: false,
        command: |q| acl_command(q, "--remove"),
        run: |call| Box::pin(delete_acl(call)),
    },
    Action {
        name: "set-quota",
        title: "Set a quota",
        section: "/quotas",
        needs: Needs::Cluster(Operation::AlterConfigs),
        fields: &[
            optional("user", "User", Line("a name, or <default>")),
            optional("client-id", "Client id", Line("a name, or <default>")),
            optional("ip", "IP", Line("an address, or <default>")),
            required(
                "quota",
                "Quota",
                Choice(&[
                    "producer_byte_rate",
                    "consumer_byte_rate",
                    "request_percentage",
                    "controller_mutation_rate",
                    "connection_creation_rate",
                ]),
            ),
            optional("limit", "Limit", Line("a number, or 10MiB; empty removes it")),
        ],
        danger: None,
        binding: Binding::None,
        has_preview: false,
        command: quota_command,
        run: |call| Box::pin(set_quota(call)),
    },
];

fn user_command(q: &Query, change: &str) -> String {
    format!("vltava configs --alter --user {} {change}", q.word("user"))
}

/// Fails if `change` could take something from a node. `needs` is what the user must be allowed on
/// the cluster, so that only an administrator learns who the nodes are.
async fn spare_nodes(call: &Call<'_>, needs: Operation, change: &Change) -> Result<(), AdminError> {
    if !NodePrincipals::could_concern(change) {
        return Ok(());
    }
    call.viewer.require(needs, ResourceKind::Cluster, CLUSTER)?;
    let changes = std::slice::from_ref(change);
    match NodePrincipals::find_objection(&mut call.node.admin()?, changes).await? {
        None => Ok(()),
        Some(why) => Err(AdminError::Usage(format!(
            "Nothing was changed. {why}. To do it on purpose, use the command below."
        ))),
    }
}

async fn set_user(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (q, user) = (call.input, call.input.get("user"));
    let known = scram::find(&mut call.admin, &[user.to_owned()]).await?;
    let known: Vec<_> = known.iter().flat_map(scram::credentials).collect();
    let mut changes = Vec::new();
    // The old password must not go on working with the other mechanism.
    for mechanism in ScramMechanism::ALL {
        let old = known
            .iter()
            .find(|(name, _)| *name == mechanism.name())
            .map(|(_, iterations)| iterations.unsigned_abs());
        if old.is_some() || mechanism.name() == q.get("mechanism") {
            let password = Some((Secret::new(q.get("password")), old.unwrap_or(ITERATIONS_MIN)));
            let change = Change::Password { user: user.to_owned(), mechanism, password };
            changes.push((mechanism.name(), change));
        }
    }

    if let Some((_, change)) = changes.first().filter(|_| !known.is_empty()) {
        spare_nodes(call, Operation::Alter, change).await?;
    }
    let mut changed = Vec::new();
    for (mechanism, change) in changes {
        call.admin.change(&change).await?;
        changed.push(mechanism);
    }
    Ok(Outcome::Done(
        format!("Set the password of {user} for {}. {OTHER_CREDENTIALS}", changed.join(" and ")),
        link("/users", &[("find", user)]),
    ))
}

async fn delete_user(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let user = call.input.get("user");
    let known = scram::find(&mut call.admin, &[user.to_owned()]).await?.pop();
    let known = known.ok_or_else(|| AdminError::Usage(format!("{user} is not a SCRAM user.")))?;
    let changes: Vec<_> = known
        .credential_infos
        .iter()
        .filter_map(|info| ScramMechanism::from_code(info.mechanism.into()))
        .map(|mechanism| Change::Password { user: user.to_owned(), mechanism, password: None })
        .collect();

    if let Some(change) = changes.first() {
        spare_nodes(call, Operation::Alter, change).await?;
    }
    for change in &changes {
        call.admin.change(change).await?;
    }
    Ok(Outcome::Done(
        format!("Deleted user {user} from SCRAM. {OTHER_CREDENTIALS}"),
        href("/users"),
    ))
}

fn acl_command(q: &Query, verb: &str) -> String {
    let lower = |name| q.get(name).to_lowercase().replace('_', "-");
    let resource = match &*lower("type") {
        "cluster" => "--cluster".to_owned(),
        "user" => format!("--user-principal {}", q.word("resource")),
        kind => format!("--{kind} {}", q.word("resource")),
    };
    let (side, operation) = (lower("permission"), q.get("operation"));
    let who = format!(
        "--{side}-principal {}{}",
        q.word("principal"),
        q.option(&format!("--{side}-host"), "host")
    );
    format!(
        "vltava acls {verb} {who} --operation {operation} {resource} --resource-pattern-type {}",
        lower("pattern")
    )
}

fn acl(q: &Query) -> Result<(Resource, Entry), AdminError> {
    let (kind, operation) = rules::kind(q.get("type"))
        .zip(rules::operation(q.get("operation")))
        .ok_or_else(|| AdminError::usage("Unknown operation."))?;
    let name = if kind == ResourceKind::Cluster && q.get("resource").is_empty() {
        CLUSTER
    } else {
        q.get("resource")
    };
    let permission =
        if q.get("permission") == "DENY" { Permission::Deny } else { Permission::Allow };
    Ok((
        Resource {
            kind: kind.code(),
            name: name.to_owned(),
            pattern: rules::pattern(q.get("pattern")).map_err(AdminError::Usage)?,
        },
        Entry {
            principal: q.get("principal").to_owned(),
            host: q.given("host").unwrap_or("*").to_owned(),
            operation: operation.code(),
            permission: permission.code(),
        },
    ))
}

async fn add_acl(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (mut resource, mut entry) = acl(call.input)?;
    // With a pasted blank it would never match.
    (resource.name, entry.principal) =
        (resource.name.trim().to_owned(), entry.principal.trim().to_owned());
    rules::check_host(&entry.host).map_err(|why| AdminError::Usage(format!("Host {why}.")))?;
    let done = match resource.wildcard_warning() {
        None => "Added the ACL.".to_owned(),
        Some(why) if resource.kind == ResourceKind::Topic.code() => {
            return Err(AdminError::Usage(format!("{why}.")));
        }
        Some(why) => format!("Added the ACL. {why}."),
    };

    let next = link("/acls", &[("find", &entry.principal)]);
    let change = Change::AddAcl(resource, entry);
    spare_nodes(call, Operation::Alter, &change).await?;
    call.admin.change(&change).await?;
    Ok(Outcome::Done(done, next))
}

async fn delete_acl(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let (resource, entry) = acl(call.input)?;
    spare_nodes(call, Operation::Alter, &Change::RemoveAcl(resource.clone(), entry.clone()))
        .await?;
    if acls::remove(&mut call.admin, &[(resource, [entry].into())].into()).await?.is_empty() {
        return Err(AdminError::usage("There is no such ACL."));
    }
    Ok(Outcome::Done("Deleted the ACL.".to_owned(), href("/acls")))
}

/// The form with its limit as a plain number.
fn expand_limit(q: &Query) -> Result<Query, AdminError> {
    let limit = units::expand(q.get("quota"), q.get("limit").trim()).map_err(AdminError::Usage)?;
    let mut expanded = q.clone();
    expanded.set("limit", &limit);
    Ok(expanded)
}

fn quota_command(q: &Query) -> String {
    let q = expand_limit(q).unwrap_or_else(|_| q.clone());
    let entity = ENTITIES.map(|(field, kind)| match q.given(field) {
        None => String::new(),
        Some(DEFAULT) => format!(" --entity-type {kind} --entity-default"),
        Some(name) => format!(" --entity-type {kind} --entity-name {}", quote(name)),
    });
    let key = q.get("quota");
    let change = q.given("limit").map_or_else(
        || format!("--delete-config {key}"),
        |limit| format!("--add-config {key}={}", quote(limit)),
    );
    format!("vltava configs --alter{} {change}", entity.concat())
}

async fn set_quota(call: &mut Call<'_>) -> Result<Outcome, AdminError> {
    let q = expand_limit(call.input)?;
    let key = q.get("quota");
    let names = ENTITIES.iter().filter_map(|(field, _)| {
        Some(((*field).to_owned(), Some(q.given(field)?.to_owned()).filter(|name| name != DEFAULT)))
    });
    let (entity, limit): (Entity, _) = (names.collect(), q.number("limit")?);
    let change = Change::Quotas { entity, limits: vec![(key.to_owned(), limit)] };
    spare_nodes(call, Operation::AlterConfigs, &change).await?;
    call.admin.change(&change).await?;
    Ok(Outcome::Done(
        format!("{key} is now {}.", q.given("limit").unwrap_or("not set")),
        href("/quotas"),
    ))
}
