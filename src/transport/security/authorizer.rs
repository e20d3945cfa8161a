//! What somebody may do (`StandardAuthorizerData`): the rules of the cluster, those who stand above them,
//! and what holds where there are none.

use std::{collections::BTreeSet, fmt, net::IpAddr, sync::Arc};

use ipnet::IpNet;

use super::groups::{GROUP, Groups};
use crate::{
    base::{Principal, principal::USER},
    config::ServerConfig,
    metadata::acls::{
        Acl, Acls, Operation, PatternKind, Permission, ResourceKind, WILDCARD, of_principal,
    },
};

/// The principal of a request, and its address.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    /// Who.
    pub principal: &'a Principal,
    /// From where.
    pub host: IpAddr,
}

/// Why something is allowed or not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// They are one of `super.users`.
    SuperUser,
    /// They are anonymous on the inter-broker listener, and on a host of the cluster.
    ClusterHost,
    /// This rule decided.
    Rule(Arc<Acl>),
    /// There are rules on the resource, and none allows it.
    NoRuleAllows,
    /// There is no rule on the resource: `allow.everyone.if.no.acl.found` decided so.
    NoRules(bool),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::ClusterHost => f.write_str("ClusterHost"),
            Self::Rule(acl) => write!(f, "{acl}"),
            Self::NoRuleAllows => f.write_str("DefaultDeny (no rule allows it)"),
            Self::NoRules(allowed) => {
                let default = if *allowed { "DefaultAllow" } else { "DefaultDeny" };
                write!(f, "{default} (there is no rule on the resource)")
            }
        }
    }
}

/// A decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether it may be done.
    pub allowed: bool,
    /// Why.
    pub why: Reason,
}

/// The part that a node's configuration has in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorizer {
    super_users: BTreeSet<Principal>,
    open_without_rules: bool,
    /// The user of one session, and their groups, of which there is at least one.
    member: Option<(Principal, Groups)>,
    /// Whether a name of those groups may be a list.
    has_group_lists: bool,
}

/// The authorizer for a session of `user`, who is in `groups`. `node` is the node's own.
#[must_use]
pub fn for_member(node: &Arc<Authorizer>, user: &Principal, groups: &Groups) -> Arc<Authorizer> {
    assert!(node.member.is_none(), "one session's groups must not reach another");
    if groups.is_empty() {
        return Arc::clone(node);
    }

    let mut own = Authorizer::clone(node);
    if own.super_users.iter().any(|principal| groups.include(principal)) {
        own.super_users.insert(user.clone());
    }
    own.has_group_lists = groups.possible_lists().next().is_some();
    own.member = Some((user.clone(), groups.clone()));
    Arc::new(own)
}

/// Whether a rule that allows `given` allows `wanted`, too. One that forbids implies nothing.
fn implies(given: Operation, wanted: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    match wanted {
        Describe => matches!(given, Read | Write | Delete | Alter),
        DescribeConfigs => given == AlterConfigs,
        _ => false,
    }
}

/// Whether the host of a rule is, or holds, `host`.
#[must_use]
pub fn is_from(rule: &str, host: IpAddr) -> bool {
    if rule == WILDCARD {
        return true;
    }
    let Some((network, bits)) = rule.split_once('/') else {
        return rule.parse::<IpAddr>().is_ok_and(|address| address.to_canonical() == host);
    };
    // `IpNet`'s own parser differs in what it accepts, and stored ACLs must keep their meaning.
    let (Ok(network), Ok(bits)) = (network.parse::<IpAddr>(), bits.parse::<u32>()) else {
        return false;
    };
    let longest = IpNet::from(network).max_prefix_len();
    let bits = u8::try_from(bits).map_or(longest, |bits| bits.min(longest));
    IpNet::new(network, bits).is_ok_and(|network| network.contains(&host))
}

/// Whether a rule is about the requester.
fn concerns(acl: &Acl, requester: Requester<'_>, groups: Option<&Groups>) -> bool {
    let is_member = groups.is_some_and(|groups| match acl.permission {
        Permission::Allow => groups.include(&acl.principal),
        Permission::Deny => groups.may_include(&acl.principal),
    });
    let everybody = &*acl.principal.kind == USER && &*acl.principal.name == WILDCARD;
    (everybody || is_member || acl.principal == *requester.principal)
        && is_from(&acl.host, requester.host)
}

impl Authorizer {
    /// The groups that this authorizer knows of `user`, if there are any.
    #[must_use]
    pub fn groups_of(&self, user: &Principal) -> Option<&Groups> {
        self.member.as_ref().filter(|(member, _)| member == user).map(|(_, groups)| groups)
    }

    /// The authorizer that a server is to have; `None`: everybody may do everything.
    #[must_use]
    pub fn of(config: &ServerConfig) -> Option<Arc<Self>> {
        let security = &config.security;
        let on = !security.authorizer_class.is_empty();
        let users = security.super_users.as_deref().unwrap_or_default();
        on.then(|| Arc::new(Self::new(users, security.allow_everyone_without_acls)))
    }

    /// `super_users` are separated by `;`. What is no principal among them names nobody.
    #[must_use]
    pub fn new(super_users: &str, open_without_rules: bool) -> Self {
        let users = super_users.split(';').filter_map(|text| text.trim().parse().ok());
        Self {
            super_users: users.collect(),
            open_without_rules,
            member: None,
            has_group_lists: false,
        }
    }

    /// Whether `principal` is one of `super.users`.
    #[must_use]
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Whether `requester` may do `operation` to the resource `name` of `kind`.
    #[must_use]
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> Decision {
        if self.super_users.contains(requester.principal) {
            return Decision { allowed: true, why: Reason::SuperUser };
        }
        let groups = self.groups_of(requester.principal);
        let (mut allows, mut denies, mut any) = (None, None, false);
        let mut consider = |acl: &'a Arc<Acl>| {
            let fits = acl.operation == operation
                || acl.operation == Operation::All
                || (acl.permission == Permission::Allow && implies(acl.operation, operation));
            if !(fits && concerns(acl, requester, groups)) {
                return;
            }
            match acl.permission {
                Permission::Deny => denies.get_or_insert(acl),
                Permission::Allow => allows.get_or_insert(acl),
            };
        };
        let own = (&*requester.principal.kind, &*requester.principal.name);
        acls.patterns_for(kind, name, |rules| {
            any |= !rules.is_empty();
            if self.has_group_lists {
                // The index by principal finds no part of a name.
                return rules.iter().for_each(|(_, acl)| consider(acl));
            }
            let of_groups = groups.into_iter().flat_map(Groups::names).map(|name| (GROUP, name));
            for principal in [own, (USER, WILDCARD)].into_iter().chain(of_groups) {
                of_principal(rules, principal).iter().for_each(|(_, acl)| consider(acl));
            }
        });
        match (denies, allows) {
            (Some(acl), _) => Decision { allowed: false, why: Reason::Rule(Arc::clone(acl)) },
            (None, Some(acl)) => Decision { allowed: true, why: Reason::Rule(Arc::clone(acl)) },
            (None, None) if any => Decision { allowed: false, why: Reason::NoRuleAllows },
            (None, None) => {
                let allowed = self.open_without_rules;
                Decision { allowed, why: Reason::NoRules(allowed) }
            }
        }
    }

    /// Whether there can be a resource of `kind` that `requester` may do `operation` to
    /// (`Authorizer.authorizeByResourceType`).
    #[must_use]
    pub fn may_to_any(
        &self,
        acls: &Acls,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        // A name that nobody has rules on.
        if self.decide(acls, requester, operation, kind, "hardcode").allowed {
            return true;
        }
        let own = |permission| {
            let fits = move |acl: &&Arc<Acl>| {
                acl.permission == permission
                    && (acl.operation == Operation::All || acl.operation == operation)
                    && concerns(acl, requester, self.groups_of(requester.principal))
            };
            acls.of_kind(kind).filter(fits)
        };
        let is_forbidden = |allowed: &Acl| {
            let (name, pattern) = (&allowed.resource.name, allowed.resource.pattern);
            own(Permission::Deny).any(|deny| match deny.resource.pattern {
                PatternKind::Prefixed => name.starts_with(&*deny.resource.name),
                PatternKind::Literal if &*deny.resource.name == WILDCARD => true,
                PatternKind::Literal => {
                    pattern == PatternKind::Literal && deny.resource.name == *name
                }
            })
        };
        own(Permission::Allow).any(|allowed| !is_forbidden(allowed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Uuid,
        metadata::{Delta, Image, Record, acls::ResourcePattern},
    };

    /// The rules that lines such as `ALLOW User:a READ LITERAL orders 10.0.0.0/8` say, on topics.
    fn rules(lines: &[&str]) -> Acls {
        let mut delta = Delta::new(&Image::default());
        for (i, line) in lines.iter().enumerate() {
            let words: Vec<&str> = line.split(' ').collect();
            let pattern =
                if words[3] == "LITERAL" { PatternKind::Literal } else { PatternKind::Prefixed };
            let acl = Acl {
                resource: ResourcePattern {
                    kind: ResourceKind::Topic,
                    pattern,
                    name: words[4].into(),
                },
                principal: words[1].parse().unwrap(),
                host: words.get(5).copied().unwrap_or("*").into(),
                operation: *Operation::ALL.iter().find(|o| o.name() == words[2]).unwrap(),
                permission: *Permission::ALL.iter().find(|p| p.name() == words[0]).unwrap(),
            };
            let id = Uuid([u8::try_from(i + 1).unwrap(); 16]);
            delta.replay(&Record::Acl { id, acl: Arc::new(acl) }, 0).unwrap();
        }
        delta.image().acls().clone()
    }

    fn may(
        authorizer: &Authorizer,
        acls: &Acls,
        user: &str,
        operation: Operation,
        topic: &str,
    ) -> bool {
        let (principal, host) = (user.parse().unwrap(), "10.1.2.3".parse().unwrap());
        let requester = Requester { principal: &principal, host };
        authorizer.decide(acls, requester, operation, ResourceKind::Topic, topic).allowed
    }

    #[test]
    fn rules_decide_as_kafkas_do() {
        use Operation::{Alter, Describe, Read, Write};
        let acls = rules(&[
            "ALLOW User:a READ LITERAL orders",
            "ALLOW User:a WRITE PREFIXED ord",
            "DENY User:b ALL PREFIXED ord",
            "ALLOW User:* DESCRIBE LITERAL *",
            "ALLOW User:b READ LITERAL orders",
            "DENY User:c READ LITERAL orders",
            "ALLOW User:d READ LITERAL orders 10.0.0.0/8",
            "ALLOW User:e READ LITERAL orders 11.0.0.0/8",
            "ALLOW User:f READ LITERAL orders 10.1.2.3",
            "ALLOW Group:g ALL LITERAL *",
        ]);
        let closed = Authorizer::new("User:root; User:CN=x,O=y;", false);
        for (user, operation, topic, allowed) in [
            ("User:a", Read, "orders", true),
            ("User:a", Describe, "orders", true),
            ("User:a", Read, "orders2", false),
            ("User:a", Write, "orders2", true),
            ("User:a", Alter, "orders", false),
            ("User:b", Read, "orders", false),
            ("User:b", Describe, "orders", false),
            ("User:c", Read, "orders", false),
            ("User:c", Describe, "orders", true),
            ("User:d", Read, "orders", true),
            ("User:e", Read, "orders", false),
            ("User:f", Read, "orders", true),
            ("User:g", Write, "orders", false),
            ("Group:g", Write, "orders", true),
            ("User:root", Alter, "orders", true),
            ("User:CN=x,O=y", Alter, "x", true),
        ] {
            assert_eq!(
                may(&closed, &acls, user, operation, topic),
                allowed,
                "{user} {operation} {topic}"
            );
        }
        let none = Acls::default();
        let open = Authorizer::new("", true);
        assert!(
            may(&open, &none, "User:a", Write, "x") && !may(&closed, &none, "User:a", Write, "x")
        );
        let others = rules(&["ALLOW User:b READ LITERAL x"]);
        assert!(!may(&open, &others, "User:a", Write, "x"), "a rule for somebody else closes it");
    }

    #[test]
    fn a_group_matches_only_its_members_and_never_a_user() {
        let acls = rules(&[
            "ALLOW Group:dev READ PREFIXED dev",
            "DENY Group:guests READ LITERAL dev-pay",
            "ALLOW User:a READ LITERAL dev-pay",
            "ALLOW User:b READ LITERAL b",
        ]);
        let node = Arc::new(Authorizer::new("User:root;Group:ops", false));
        for (groups, user, topic, allowed) in [
            (&["dev"][..], "User:a", "dev-1", true),
            (&["dev"], "User:other", "dev-1", false),
            (&[], "User:dev", "dev-1", false),
            (&["dev", "guests"], "User:a", "dev-pay", false),
            (&["b", "User:b", "root", "User:root", "*"], "User:a", "b", false),
            (&["ops"], "User:a", "b", true),
            (&["ops"], "User:ops", "b", false),
        ] {
            let own = for_member(&node, &Principal::user("a"), &groups.iter().copied().collect());
            assert_eq!(
                may(&own, &acls, user, Operation::Read, topic),
                allowed,
                "{groups:?} {user}"
            );
        }
    }

    #[test]
    fn somewhere_is_found_unless_all_is_forbidden() {
        let closed = Authorizer::new("", false);
        for (lines, somewhere) in [
            (&[][..], false),
            (&["ALLOW User:a WRITE LITERAL x"], true),
            (&["ALLOW User:a READ LITERAL x"], false),
            (&["ALLOW User:a WRITE LITERAL x", "DENY User:a WRITE LITERAL x"], false),
            (&["ALLOW User:a WRITE PREFIXED x", "DENY User:a WRITE LITERAL x"], true),
            (&["ALLOW User:a WRITE PREFIXED xy", "DENY User:a WRITE PREFIXED x"], false),
            (&["ALLOW User:a WRITE PREFIXED xy", "DENY User:* ALL LITERAL *"], false),
            (&["ALLOW User:a ALL LITERAL *"], true),
            (&["ALLOW User:a WRITE LITERAL x ::/8"], true),
            (&["ALLOW User:a WRITE LITERAL x fd00::/8"], false),
        ] {
            let (principal, host) = (Principal::user("a"), "::1".parse().unwrap());
            let requester = Requester { principal: &principal, host };
            let found =
                closed.may_to_any(&rules(lines), requester, Operation::Write, ResourceKind::Topic);
            assert_eq!(found, somewhere, "{lines:?}");
        }
    }

    #[test]
    fn networks_hold_their_addresses() {
        for (rule, host, fits) in [
            ("0.0.0.0/0", "1.2.3.4", true),
            ("1.2.3.4/32", "1.2.3.4", true),
            ("1.2.3.5/32", "1.2.3.4", false),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "fe12::1", false),
            ("::/0", "1.2.3.4", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("localhost", "127.0.0.1", false),
        ] {
            assert_eq!(is_from(rule, host.parse().unwrap()), fits, "{rule} {host}");
        }
    }
}
