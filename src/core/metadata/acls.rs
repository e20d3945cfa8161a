//! Access control entries: who may do what to which resources (`StandardAcl`). What a request comes to
//! under them is `security/authorizer`'s.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use imbl::{OrdMap, OrdSet};

use crate::base::{Principal, Uuid};

use super::record::Record;

/// An enum whose members have Kafka's numbers and names.
macro_rules! kafkas {
    ($(#[$doc:meta])* $name:ident { $(
        $(#[$member_doc:meta])* $member:ident = $code:literal $text:literal,
    )+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$member_doc])* $member,)+ }

        impl $name {
            /// All members, by number.
            pub const ALL: &'static [Self] = &[$(Self::$member),+];

            /// Kafka's number.
            #[must_use]
            pub const fn code(self) -> i8 {
                match self { $(Self::$member => $code,)+ }
            }

            /// The member of that number; `None` for Kafka's UNKNOWN, ANY and what it does not know.
            #[must_use]
            pub const fn from_code(code: i32) -> Option<Self> {
                match code { $($code => Some(Self::$member),)+ _ => None }
            }

            /// Kafka's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$member => $text,)+ }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

kafkas! {
    /// What a rule is about (`ResourceType`).
    ResourceKind {
        /// A topic, by name.
        Topic = 2 "TOPIC",
        /// A group, by id.
        Group = 3 "GROUP",
        /// The cluster; its name is [`CLUSTER`].
        Cluster = 4 "CLUSTER",
        /// A transactional id.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// A delegation token, by id.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// A principal whose tokens are made and shown.
        User = 7 "USER",
    }
}

kafkas! {
    /// What somebody wants to do (`AclOperation`).
    Operation {
        /// All of the others.
        All = 2 "ALL",
        /// Reads records, joins groups.
        Read = 3 "READ",
        /// Writes records.
        Write = 4 "WRITE",
        /// Creates.
        Create = 5 "CREATE",
        /// Deletes.
        Delete = 6 "DELETE",
        /// Changes.
        Alter = 7 "ALTER",
        /// Sees that it is there.
        Describe = 8 "DESCRIBE",
        /// What only nodes of the cluster do.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// Reads configuration.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Changes configuration.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Writes as an idempotent producer.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Makes tokens for somebody else.
        CreateTokens = 13 "CREATE_TOKENS",
        /// Sees tokens of somebody else.
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        /// Prepares transactions whose end somebody else decides.
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

impl ResourceKind {
    /// As logs name it (`ResourceType` in capitals of a class).
    #[must_use]
    pub const fn log_name(self) -> &'static str {
        match self {
            Self::Topic => "Topic",
            Self::Group => "Group",
            Self::Cluster => "Cluster",
            Self::TransactionalId => "TransactionalId",
            Self::DelegationToken => "DelegationToken",
            Self::User => "User",
        }
    }
}

kafkas! {
    /// How a rule names resources (`PatternType`).
    PatternKind {
        /// By its whole name; `*` means all.
        Literal = 3 "LITERAL",
        /// By what their names begin with.
        Prefixed = 4 "PREFIXED",
    }
}

kafkas! {
    /// Which way a rule decides (`AclPermissionType`).
    Permission {
        /// It forbids, whatever others allow.
        Deny = 2 "DENY",
        /// It allows.
        Allow = 3 "ALLOW",
    }
}

/// The one name that the cluster has as a resource.
pub const CLUSTER: &str = "kafka-cluster";
/// As a literal name all resources of a kind; as a host every host.
pub const WILDCARD: &str = "*";

/// Resources as a rule names them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourcePattern {
    /// What they are.
    pub kind: ResourceKind,
    /// How `name` is meant.
    pub pattern: PatternKind,
    /// Their name, or what it begins with.
    pub name: Arc<str>,
}

impl ResourcePattern {
    /// Whether the resource `name` of its kind is meant.
    #[must_use]
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            PatternKind::Literal => *self.name == *name || &*self.name == WILDCARD,
            PatternKind::Prefixed => name.starts_with(&*self.name),
        }
    }
}

impl fmt::Display for ResourcePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, pattern, name } = self;
        write!(f, "{pattern} {kind} {name}")
    }
}

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// What it is about.
    pub resource: ResourcePattern,
    /// Whom it is about; the name `*` of type User means everybody.
    pub principal: Principal,
    /// From where: an address as Java prints it, a network (`10.0.0.0/8`), or [`WILDCARD`].
    pub host: Arc<str>,
    /// What it decides on.
    pub operation: Operation,
    /// How it decides.
    pub permission: Permission,
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, principal, host, operation, permission } = self;
        write!(f, "{permission} {principal} to {operation} on {resource} from host {host}")
    }
}

/// Which rules somebody means (`AclBindingFilter`); `None` in a field means all.
#[derive(Debug, Clone, Copy)]
pub struct AclFilter<'a> {
    kind: Option<ResourceKind>,
    name: Option<&'a str>,
    /// Kafka's number: one of [`PatternKind`], or those below.
    pattern: i32,
    principal: Option<&'a str>,
    host: Option<&'a str>,
    operation: Option<Operation>,
    permission: Option<Permission>,
}

/// Kafka's ANY of all four enums.
const ANY: i32 = 1;
/// All rules that concern the name, by whichever pattern.
const MATCH: i32 = 2;

impl<'a> AclFilter<'a> {
    /// A filter by Kafka's numbers of resource type, pattern type, operation and permission, and by the
    /// texts of resource name, principal and host.
    ///
    /// # Errors
    /// A number that is none.
    pub fn new(
        (kind, pattern, operation, permission): (i32, i32, i32, i32),
        (name, principal, host): (Option<&'a str>, Option<&'a str>, Option<&'a str>),
    ) -> Result<Self, &'static str> {
        fn or_any<T>(code: i32, found: Option<T>) -> Result<Option<T>, ()> {
            if found.is_none() && code != ANY { Err(()) } else { Ok(found) }
        }
        let kind =
            or_any(kind, ResourceKind::from_code(kind)).map_err(|()| "Unknown patternFilter.")?;
        if !(ANY..=i32::from(PatternKind::Prefixed.code())).contains(&pattern) {
            return Err("Unknown patternFilter.");
        }
        let operation = or_any(operation, Operation::from_code(operation));
        let permission = or_any(permission, Permission::from_code(permission));
        let (Ok(operation), Ok(permission)) = (operation, permission) else {
            return Err("Unknown entryFilter.");
        };
        Ok(Self { kind, name, pattern, principal, host, operation, permission })
    }

    /// Whether `acl` is meant.
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let r = &acl.resource;
        let named = self.name.is_none_or(|name| match self.pattern {
            MATCH => r.covers(name),
            _ => *r.name == *name,
        });
        named
            && (self.pattern <= MATCH || self.pattern == i32::from(r.pattern.code()))
            && self.kind.is_none_or(|kind| kind == r.kind)
            && self.principal.is_none_or(|p| is_named(&acl.principal, p))
            && self.host.is_none_or(|host| *acl.host == *host)
            && self.operation.is_none_or(|o| o == acl.operation)
            && self.permission.is_none_or(|p| p == acl.permission)
    }
}

fn is_named(principal: &Principal, text: &str) -> bool {
    let name = text.strip_prefix(&*principal.kind).and_then(|rest| rest.strip_prefix(':'));
    name == Some(&*principal.name)
}

type Rule = (Uuid, Arc<Acl>);

/// Those of the `rules` on one resource that name `principal`, found by binary search.
#[must_use]
pub fn of_principal<'a>(rules: &'a [Rule], (kind, name): (&str, &str)) -> &'a [Rule] {
    let order = |(_, acl): &Rule| (&*acl.principal.kind, &*acl.principal.name).cmp(&(kind, name));
    let from = &rules[rules.partition_point(|rule| order(rule).is_lt())..];
    &from[..from.partition_point(|rule| order(rule).is_eq())]
}

/// All rules, found by the resources that they are about.
#[derive(Debug, Clone, Default)]
pub struct Acls {
    by_id: OrdMap<Uuid, Arc<Acl>>,
    /// By resource, then by principal.
    sorted: OrdSet<(Arc<Acl>, Uuid)>,
    /// The part of `sorted` for each resource, copied at its first use: a change must not cost as
    /// much as the resource has rules.
    by_resource: OrdMap<ResourcePattern, Arc<OnceLock<Box<[Rule]>>>>,
    /// The XOR of all ids, which are random.
    digest: u128,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Eq for Acls {}

impl Acls {
    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Changes whenever a rule is added or removed.
    #[must_use]
    pub const fn digest(&self) -> u128 {
        self.digest
    }

    /// All rules, by resource.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Arc<Acl>)> {
        self.sorted.iter().map(|(acl, id)| (*id, acl))
    }

    /// The rules that `filter` matches, by resource.
    #[must_use]
    pub fn matching(&self, filter: &AclFilter<'_>) -> Vec<(Uuid, &Arc<Acl>)> {
        let matches = |(_, acl): &(Uuid, &Arc<Acl>)| filter.matches(acl);
        let Some((kind, name)) = filter.kind.zip(filter.name).filter(|_| filter.pattern != MATCH)
        else {
            return self.iter().filter(matches).collect();
        };
        let principal = filter.principal.and_then(|text| text.split_once(':'));
        let named = PatternKind::ALL.iter().flat_map(|pattern| {
            let rules = self.on(&ResourcePattern { kind, pattern: *pattern, name: name.into() });
            principal.map_or(rules, |principal| of_principal(rules, principal))
        });
        named.map(|(id, acl)| (*id, acl)).filter(matches).collect()
    }

    /// The rule of that id.
    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    /// The rules on exactly these resources, by principal.
    #[must_use]
    pub fn on(&self, resource: &ResourcePattern) -> &[(Uuid, Arc<Acl>)] {
        let list = || self.sorted_on(resource).map(|(acl, id)| (*id, Arc::clone(acl))).collect();
        self.by_resource.get(resource).map_or(&[], |listed| listed.get_or_init(list))
    }

    fn sorted_on(&self, resource: &ResourcePattern) -> impl Iterator<Item = &(Arc<Acl>, Uuid)> {
        let lowest = Acl {
            resource: resource.clone(),
            principal: Principal { kind: Arc::default(), name: Arc::default() },
            host: Arc::default(),
            operation: Operation::All,
            permission: Permission::Deny,
        };
        let from = self.sorted.range((Arc::new(lowest), Uuid::ZERO)..);
        from.take_while(move |(acl, _)| acl.resource == *resource)
    }

    /// Whether there is such a rule.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        let next = self.sorted.get_next(&(Arc::new(acl.clone()), Uuid::ZERO));
        next.is_some_and(|(known, _)| **known == *acl)
    }

    /// All rules on resources of `kind`.
    pub fn of_kind(&self, kind: ResourceKind) -> impl Iterator<Item = &Arc<Acl>> {
        let first = ResourcePattern { kind, pattern: PatternKind::Literal, name: "".into() };
        let from = self.by_resource.range(first..).take_while(move |(r, _)| r.kind == kind);
        from.flat_map(|(resource, _)| self.on(resource).iter().map(|(_, acl)| acl))
    }

    /// Visits the rules that concern the resource `name` of `kind`: those on its name, on all, and on
    /// what it begins with, the longest first. Costs as many steps as there are such patterns, and a few
    /// more.
    pub fn concerning<'a>(
        &'a self,
        kind: ResourceKind,
        name: &str,
        mut visit: impl FnMut(&'a Arc<Acl>),
    ) {
        self.patterns_for(kind, name, |rules| rules.iter().for_each(|(_, acl)| visit(acl)));
    }

    /// As [`Acls::concerning`], with all rules of a pattern at once, as [`Acls::on`] returns them.
    pub fn patterns_for<'a>(
        &'a self,
        kind: ResourceKind,
        name: &str,
        mut all: impl FnMut(&'a [Rule]),
    ) {
        let literal =
            |name: &str| ResourcePattern { kind, pattern: PatternKind::Literal, name: name.into() };
        if self.by_resource.is_empty() {
            return;
        }
        all(self.on(&literal(name)));
        if name != WILDCARD {
            all(self.on(&literal(WILDCARD)));
        }
        let mut rest = name;
        loop {
            let pattern = PatternKind::Prefixed;
            let at = ResourcePattern { kind, pattern, name: rest.into() };
            let Some((found, _)) = self.by_resource.get_prev(&at) else { return };
            if found.kind != kind || found.pattern != pattern {
                return;
            }
            if rest.starts_with(&*found.name) {
                all(self.on(found));
                // Only shorter beginnings are left.
                let Some((last, _)) = found.name.char_indices().next_back() else { return };
                rest = &rest[..last];
            } else {
                // Whatever concerns it from here on begins both.
                rest = &rest[..common(rest, &found.name)];
            }
        }
    }

    pub(super) fn add(&mut self, id: Uuid, acl: &Arc<Acl>) -> bool {
        if self.by_id.contains_key(&id) {
            return false;
        }
        self.by_id.insert(id, Arc::clone(acl));
        self.digest ^= u128::from_be_bytes(id.0);
        self.sorted.insert((Arc::clone(acl), id));
        self.by_resource.insert(acl.resource.clone(), Arc::default());
        true
    }

    pub(super) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else { return false };
        self.sorted.remove(&(Arc::clone(&acl), id));
        self.digest ^= u128::from_be_bytes(id.0);
        if self.sorted_on(&acl.resource).next().is_none() {
            self.by_resource.remove(&acl.resource);
        } else {
            self.by_resource.insert(acl.resource.clone(), Arc::default());
        }
        true
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.by_id.iter().map(|(id, acl)| Record::Acl { id: *id, acl: Arc::clone(acl) })
    }
}

/// Bytes that both begin with, up to the last whole character.
fn common(a: &str, b: &str) -> usize {
    let same = a.char_indices().zip(b.chars()).find(|((_, x), y)| x != y);
    same.map_or_else(|| a.len().min(b.len()), |((at, _), _)| at)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn acl(pattern: PatternKind, name: &str) -> Arc<Acl> {
        Arc::new(Acl {
            resource: ResourcePattern { kind: ResourceKind::Topic, pattern, name: name.into() },
            principal: Principal::user("a"),
            host: WILDCARD.into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        })
    }

    proptest! {
        #[test]
        fn rules_are_found_as_if_each_was_asked(
            rules in prop::collection::vec((any::<bool>(), "[ab*é]{0,4}"), 0..20),
            name in "[abé]{1,5}",
        ) {
            let mut all = Acls::default();
            for (i, (literal, text)) in rules.iter().enumerate() {
                let pattern = if *literal { PatternKind::Literal } else { PatternKind::Prefixed };
                let mut id = [7; 16];
                id[15] = u8::try_from(i).unwrap();
                assert!(all.add(Uuid(id), &acl(pattern, text)));
            }
            let mut found = Vec::new();
            all.concerning(ResourceKind::Topic, &name, |acl| found.push(acl.to_string()));
            let each = all.iter().filter(|(_, acl)| acl.resource.covers(&name));
            let mut want: Vec<_> = each.map(|(_, acl)| acl.to_string()).collect();
            found.sort();
            want.sort();
            prop_assert_eq!(found, want);
            all.concerning(ResourceKind::Group, &name, |acl| panic!("{acl}"));
            for id in all.by_id.keys().copied().collect::<Vec<_>>() {
                assert!(all.remove(id) && !all.remove(id));
            }
            prop_assert!(all.is_empty() && all.sorted.is_empty() && all.by_resource.is_empty());
        }

        #[test]
        fn a_filter_finds_what_a_scan_would(
            rules in prop::collection::vec((any::<bool>(), "[ab]{1,2}", "[xy:]{0,2}"), 0..40),
            pattern in 1..5,
            name in prop::option::of("[ab]{1,2}"),
            principal in prop::option::of("(User:)?[xy:]{0,2}"),
        ) {
            let mut all = Acls::default();
            for (i, (literal, text, user)) in rules.iter().enumerate() {
                let pattern = if *literal { PatternKind::Literal } else { PatternKind::Prefixed };
                let principal = Principal::user(user.as_str());
                let rule = Arc::new(Acl { principal, ..Acl::clone(&acl(pattern, text)) });
                let before = all.clone();
                assert_eq!(all.contains(&rule), all.on(&rule.resource).iter().any(|r| r.1 == rule));
                all.add(Uuid([u8::try_from(i).unwrap(); 16]), &rule);
                assert_eq!(all.on(&rule.resource).len(), before.on(&rule.resource).len() + 1);
            }
            let texts = (name.as_deref(), principal.as_deref(), None);
            let filter = AclFilter::new((2, pattern, ANY, ANY), texts).unwrap();
            let scanned: Vec<_> = all.iter().filter(|(_, acl)| filter.matches(acl)).collect();
            prop_assert_eq!(all.matching(&filter), scanned);
        }
    }
}
