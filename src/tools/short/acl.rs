//! `vltava acl list`, `add` and `remove`.

use std::process::ExitCode;

use clap::{ArgGroup, Args, Parser};

use super::{Connection, Line, spare_nodes};
use crate::{
    acls,
    admin::{
        self, Admin, AdminError,
        changes::Change,
        rules::{self, Entry, Resource, Rules},
    },
    args,
    metadata::acls::{Operation, Permission, ResourceKind},
    output::{self, note, print},
    table::{Cell, Table, Width},
};

const EVERYONE: &str = "User:*";

/// List ACLs.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct List {
    /// Only those for this user or Group:NAME, and for all users.
    #[arg(value_parser = parse_principal)]
    user: Option<String>,
    /// Only those that apply to this topic.
    #[arg(long, conflicts_with = "group")]
    topic: Option<String>,
    /// Only those that apply to this consumer group.
    #[arg(long)]
    group: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

/// Allow or deny access, as in: vltava acl add alice --consumer --topic orders --group billing
#[derive(Debug, Parser)]
pub struct Add {
    #[command(flatten)]
    grant: Grant,
}

/// Remove the ACLs that `vltava acl add` creates with the same arguments.
#[derive(Debug, Parser)]
pub struct Remove {
    #[command(flatten)]
    grant: Grant,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("operations").required(true).multiple(true)))]
#[command(group(ArgGroup::new("resources").required(true).multiple(true)))]
struct Grant {
    /// A user's name, Group:NAME, or '*' for all users.
    #[arg(value_parser = parse_principal)]
    user: String,
    /// Write, Describe and Create on the topics, and the use of the transactional ids.
    #[arg(long, group = "operations", requires = "topic")]
    producer: bool,
    /// Read and Describe on the topics, and Read on the groups.
    #[arg(long, group = "operations", requires = "topic", requires = "group")]
    consumer: bool,
    /// Operations, such as Read,Describe or All.
    #[arg(long, value_name = "LIST", value_delimiter = ',', group = "operations")]
    #[arg(conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<String>,
    /// A topic, or '*' for all. Can be repeated.
    #[arg(long, group = "resources")]
    topic: Vec<String>,
    /// A consumer group, or '*' for all. Can be repeated.
    #[arg(long, group = "resources")]
    group: Vec<String>,
    /// A transactional id, or '*' for all. Can be repeated.
    #[arg(long, value_name = "ID", group = "resources")]
    transactional_id: Vec<String>,
    /// The cluster itself.
    #[arg(long, group = "resources", conflicts_with_all = ["prefix", "producer", "consumer"])]
    cluster: bool,
    /// Apply to all names that begin with the given ones.
    #[arg(long)]
    prefix: bool,
    /// Deny the operations, which overrides any ACL that allows them.
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    deny: bool,
    /// Only from this IP address or range. Can be repeated [default: any].
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    host: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

fn parse_principal(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let is_type = |word: &str| ["user", "group"].contains(&word.to_lowercase().as_str());
    let (kind, name) =
        text.split_once(':').filter(|(kind, _)| is_type(kind)).unwrap_or(("User", text));

    match kind {
        _ if name.is_empty() => Err("the name is empty"),
        "User" | "Group" => Ok(format!("{kind}:{name}")),
        _ => Err("the type of a principal is case-sensitive: use User: or Group:"),
    }
}

fn parse_host(text: &str) -> Result<String, String> {
    rules::check_host(text).map(|()| text.to_owned())
}

impl Grant {
    fn rules(&self) -> Result<Rules, AdminError> {
        let side = if self.deny { "deny" } else { "allow" };
        let line = Line::default()
            .flag("add", true)
            .values(&format!("{side}-principal"), [&self.user])
            .values(&format!("{side}-host"), &self.host)
            .flag("producer", self.producer)
            .flag("consumer", self.consumer)
            .values("operation", &self.operation)
            .values("topic", &self.topic)
            .values("group", &self.group)
            .values("transactional-id", &self.transactional_id)
            .flag("cluster", self.cluster)
            .values("resource-pattern-type", self.prefix.then_some("prefixed"));

        // Kafka's tool would ignore the groups.
        if self.producer && !self.consumer && !self.group.is_empty() {
            return Err(AdminError::usage("--producer does not apply to --group: add --consumer"));
        }
        acls::named_by(&line.0).map_err(AdminError::Usage)
    }
}

pub fn list(arguments: List) -> ExitCode {
    super::run(arguments, |List { user, topic, group, connection }| {
        let pattern = rules::pattern("match").map_err(AdminError::Usage)?;
        let filter = |kind: ResourceKind, name| Resource { kind: kind.code(), name, pattern };
        let topic = topic.map(|name| filter(ResourceKind::Topic, name));
        let filter = topic.or_else(|| group.map(|name| filter(ResourceKind::Group, name)));

        let mut found = Rules::new();
        admin::run(admin::acls::describe(&mut connection.admin()?, filter.as_ref(), &mut found))?;
        if let Some(user) = user {
            for entries in found.values_mut() {
                entries.retain(|entry| entry.principal == user || entry.principal == EVERYONE);
            }
        }
        Ok(output::report(&table(&found), || rules::objects(&found).into()))
    })
}

pub fn add(arguments: Add) -> ExitCode {
    super::run(arguments, |Add { grant }| {
        let wanted = grant.rules()?;
        for resource in wanted.keys() {
            let Some(why) = resource.wildcard_warning() else { continue };
            if resource.kind == ResourceKind::Topic.code() {
                return Err(AdminError::Usage(format!("{why}: see --prefix.")));
            }
            note(&format!("Warning: {why}: see --prefix."));
        }

        let added = admin::run(create(&mut grant.connection.admin()?, wanted))?;
        Ok(match added.is_empty() {
            true => print("These ACLs exist already.\n"),
            false => print(&format!("Added:\n{}", table(&added))),
        })
    })
}

pub fn remove(arguments: Remove) -> ExitCode {
    super::run(arguments, |Remove { grant }| {
        let wanted = grant.rules()?;
        let removed = admin::run(delete(&mut grant.connection.admin()?, &wanted))?;

        match pairs(&removed).next() {
            None => Err(AdminError::usage("There is no such ACL: see vltava acl list.")),
            Some(_) => Ok(print(&format!("Removed:\n{}", table(&removed)))),
        }
    })
}

fn pairs(all: &Rules) -> impl Iterator<Item = (&Resource, &Entry)> {
    all.iter().flat_map(|(resource, entries)| entries.iter().map(move |entry| (resource, entry)))
}

fn changes(all: &Rules, change: fn(Resource, Entry) -> Change) -> Vec<Change> {
    pairs(all).map(|(resource, entry)| change(resource.clone(), entry.clone())).collect()
}

async fn create(admin: &mut Admin, wanted: Rules) -> Result<Rules, AdminError> {
    spare_nodes(admin, &changes(&wanted, Change::AddAcl), "acls").await?;
    admin::acls::add(admin, wanted, &mut String::new(), true).await
}

async fn delete(admin: &mut Admin, wanted: &Rules) -> Result<Rules, AdminError> {
    spare_nodes(admin, &changes(wanted, Change::RemoveAcl), "acls").await?;
    admin::acls::remove(admin, wanted).await
}

fn table(all: &Rules) -> String {
    let mut acls: Vec<_> = pairs(all).collect();
    acls.sort_by_key(|(_, entry)| &entry.principal);

    let row = |(resource, entry): (&Resource, &Entry)| {
        let cells = [
            entry.principal.as_str(),
            Permission::from_code(entry.permission.into()).map_or("UNKNOWN", Permission::name),
            Operation::from_code(entry.operation.into()).map_or("UNKNOWN", Operation::name),
            resource.kind_name(),
            resource.name.as_str(),
            rules::pattern_name(resource.pattern),
            entry.host.as_str(),
        ];
        Vec::from(cells.map(Cell::from))
    };
    let heads = ["PRINCIPAL", "PERMISSION", "OPERATION", "TYPE", "RESOURCE", "PATTERN", "HOST"];
    let columns = heads.map(|head| (head, Width::AtLeast(head.len()))).into();
    let lines = Table { columns, rows: acls.into_iter().map(row).collect() }.lines();
    lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
}
