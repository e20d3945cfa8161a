//! Rules as a cluster sends them and as people read them (`ResourcePattern`, `AccessControlEntry`).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use serde_json::{Value, json};

use crate::{
    base::Uuid,
    metadata::{
        Delta, Image, Record,
        acls::{Acl, Acls, Operation, PatternKind, Permission, ResourceKind, ResourcePattern},
    },
    wire::api::acls::{AclCreation, DeleteAclsFilter, DescribeAclsRequest},
};

/// `PatternType`, by number: rules are of the last two, filters of all but the first.
const PATTERNS: [&str; 5] = ["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
/// Stands for everything in a filter, whatever it is about.
const ANY: i8 = 1;
/// What a newer cluster knows.
const UNKNOWN: &str = "UNKNOWN";

fn is_same(name: &str, given: &str) -> bool {
    name.replace('_', "").eq_ignore_ascii_case(&given.replace('_', ""))
}

/// The operation of that name, such as `DescribeConfigs`.
pub fn operation(text: &str) -> Option<Operation> {
    Operation::ALL.iter().copied().find(|operation| is_same(operation.name(), text))
}

/// The type of resource of that name, such as `transactional-id`.
pub fn kind(text: &str) -> Option<ResourceKind> {
    let text = text.replace('-', "_");
    ResourceKind::ALL.iter().copied().find(|kind| is_same(kind.name(), &text))
}

/// The number of `--resource-pattern-type`.
///
/// # Errors
/// One line: there is none of that name.
pub fn pattern(text: &str) -> Result<i8, String> {
    let mut known = (0..).zip(PATTERNS).skip(1);
    let found = known.find(|(_, name)| is_same(name, text));
    found
        .map(|(code, _)| code)
        .ok_or_else(|| format!("expected one of {}", PATTERNS[1..].join("|")))
}

/// The name of a type of pattern.
pub fn pattern_name(pattern: i8) -> &'static str {
    usize::try_from(pattern).ok().and_then(|n| PATTERNS.get(n)).unwrap_or(&UNKNOWN)
}

/// The name of an operation.
fn operation_name(operation: i8) -> &'static str {
    Operation::from_code(operation.into()).map_or(UNKNOWN, Operation::name)
}

/// The name of a permission.
fn permission_name(permission: i8) -> &'static str {
    Permission::from_code(permission.into()).map_or(UNKNOWN, Permission::name)
}

/// Resources as a rule or a filter names them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    pub kind: i8,
    pub name: String,
    pub pattern: i8,
}

impl Resource {
    /// The name of their type.
    pub fn kind_name(&self) -> &'static str {
        ResourceKind::from_code(self.kind.into()).map_or(UNKNOWN, ResourceKind::name)
    }

    /// Why a new ACL would not do what its `*` suggests. The name of a topic cannot have one.
    pub fn wildcard_warning(&self) -> Option<String> {
        let (prefix, _) = self.name.split_once('*')?;
        if self.name == "*" && pattern_name(self.pattern) == "LITERAL" {
            return None;
        }

        let (name, kind) = (&self.name, self.kind_name().to_lowercase().replace('_', " "));
        let effect = match self.kind == ResourceKind::Topic.code() {
            true => "matches no topic".to_owned(),
            false => format!("matches only a {kind} with a * in its name"),
        };
        let advice = match prefix {
            "" => "For all names, use a literal ACL on *".to_owned(),
            _ => format!("For all names that begin with \"{prefix}\", use a prefixed ACL on that"),
        };
        Some(format!("An ACL on \"{name}\" {effect}: * is a wildcard only by itself. {advice}"))
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, pattern) = (self.kind_name(), pattern_name(self.pattern));
        let name = &self.name;
        write!(f, "ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})")
    }
}

/// Who may, or may not, do what from where.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission: i8,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (operation, permission) =
            (operation_name(self.operation), permission_name(self.permission));
        let Self { principal, host, .. } = self;
        write!(
            f,
            "(principal={principal}, host={host}, operation={operation}, \
             permissionType={permission})"
        )
    }
}

/// Rules by the resources that they are about. No entries: all that there are.
pub type Rules = BTreeMap<Resource, BTreeSet<Entry>>;

/// The rules as a node has them, to decide by.
///
/// # Errors
/// One line: a newer cluster has a rule that means nothing here.
pub fn acls(rules: &Rules) -> Result<Acls, String> {
    let mut delta = Delta::new(&Image::default());
    let pairs = rules.iter().flat_map(|(r, entries)| entries.iter().map(move |e| (r, e)));
    for (id, (resource, entry)) in (1_u128..).zip(pairs) {
        let acl = acl(resource, entry)
            .ok_or_else(|| format!("this version does not support the ACL {resource} {entry}"))?;
        let record = Record::Acl { id: Uuid(id.to_be_bytes()), acl: Arc::new(acl) };
        delta.replay(&record, 0).map_err(|e| e.to_string())?;
    }
    Ok(delta.image().acls().clone())
}

fn acl(resource: &Resource, entry: &Entry) -> Option<Acl> {
    Some(Acl {
        resource: ResourcePattern {
            kind: ResourceKind::from_code(resource.kind.into())?,
            pattern: PatternKind::from_code(resource.pattern.into())?,
            name: resource.name.as_str().into(),
        },
        principal: entry.principal.parse().ok()?,
        host: entry.host.as_str().into(),
        operation: Operation::from_code(entry.operation.into())?,
        permission: Permission::from_code(entry.permission.into())?,
    })
}

/// One line an entry.
pub fn lines<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    entries.into_iter().map(|entry| format!("\t{entry}")).collect::<Vec<_>>().join("\n")
}

/// One object a rule.
pub fn objects(rules: &Rules) -> Vec<Value> {
    let pairs = rules.iter().flat_map(|(r, entries)| entries.iter().map(move |e| (r, e)));
    let object = |(resource, entry): (&Resource, &Entry)| {
        json!({
            "resourceType": resource.kind_name(),
            "resourceName": resource.name,
            "patternType": pattern_name(resource.pattern),
            "principal": entry.principal,
            "host": entry.host,
            "operation": operation_name(entry.operation),
            "permissionType": permission_name(entry.permission),
        })
    };
    pairs.map(object).collect()
}

/// Requests the ACLs on `resource`, or all.
pub(crate) fn describe_request(resource: Option<&Resource>) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: resource.map_or(ANY, |r| r.kind),
        resource_name_filter: resource.map(|r| r.name.clone()),
        pattern_type_filter: resource.map_or(ANY, |r| r.pattern),
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

/// A new rule.
pub fn creation(resource: &Resource, entry: &Entry) -> AclCreation {
    AclCreation {
        resource_type: resource.kind,
        resource_name: resource.name.clone(),
        resource_pattern_type: resource.pattern,
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: entry.operation,
        permission_type: entry.permission,
    }
}

/// What to remove of the rules on `resource`: this entry, or all.
pub fn removal(resource: &Resource, entry: Option<&Entry>) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: resource.kind,
        resource_name_filter: Some(resource.name.clone()),
        pattern_type_filter: resource.pattern,
        principal_filter: entry.map(|e| e.principal.clone()),
        host_filter: entry.map(|e| e.host.clone()),
        operation: entry.map_or(ANY, |e| e.operation),
        permission_type: entry.map_or(ANY, |e| e.permission),
    }
}

/// Checks the host of a new ACL. Kafka would store a host name too, and never match it.
///
/// # Errors
/// The value and the rule.
pub fn check_host(host: &str) -> Result<(), String> {
    let (address, bits) = host.split_once('/').unwrap_or((host, "0"));
    let range = address.parse::<std::net::IpAddr>().ok().zip(bits.parse::<u8>().ok());
    if host == "*"
        || range.is_some_and(|(address, bits)| bits <= if address.is_ipv4() { 32 } else { 128 })
    {
        return Ok(());
    }
    Err(format!("{host} must be *, an IP address or a CIDR range"))
}
