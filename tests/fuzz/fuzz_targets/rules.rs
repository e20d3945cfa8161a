//! Any rules on who may do what: those that are found for a resource are those that a filter for it
//! means, and one of them decides. And any text as a rule for names of Kerberos: it makes users of them.
//!
//! `scripts/fuzz/run rules`
#![no_main]

use std::{net::IpAddr, sync::Arc};

use libfuzzer_sys::fuzz_target;
use vltava::{
    base::{Principal, Uuid},
    config::kerberos::NameRules,
    metadata::{
        Delta, Image, Record,
        acls::{Acl, AclFilter, Operation, PatternKind, Permission, ResourceKind, ResourcePattern},
    },
    security::authorizer::{Authorizer, Reason, Requester},
};

/// What picks kind, pattern, operation and permission; the resource's name, whether it is about
/// everybody, and the host.
type Rule = ([u8; 4], Vec<u8>, bool, String);

/// Kafka's numbers in filters.
const ANY: i32 = 1;
const MATCH: i32 = 2;

/// Of few letters, so that names often begin alike. None is empty.
fn name(bytes: &[u8]) -> String {
    let letter = |byte: &u8| ['a', 'b', 'ž', '*'][usize::from(*byte % 4)];
    bytes.first().into_iter().chain(bytes.get(1..).unwrap_or(&[0])).map(letter).collect()
}

fn any<T: Copy>(all: &[T], byte: u8) -> T {
    all[usize::from(byte) % all.len()]
}

fn acl(([kind, pattern, operation, permission], named, everybody, host): &Rule) -> Acl {
    let resource = ResourcePattern {
        kind: any(&[ResourceKind::Topic, ResourceKind::Group], *kind),
        pattern: any(PatternKind::ALL, *pattern),
        name: name(named).into(),
    };
    Acl {
        resource,
        principal: Principal::user(if *everybody { "*" } else { "alice" }),
        host: host.as_str().into(),
        operation: any(Operation::ALL, *operation),
        permission: any(Permission::ALL, *permission),
    }
}

fuzz_target!(|input: (Vec<Rule>, Vec<u8>, u8, [u8; 4], String)| {
    let (rules, asked, operation, address, text) = input;
    if let Ok(names) = NameRules::parse(&[text])
        && let Ok(user) = names.user(&["kafka".to_owned(), "host".to_owned()], "REALM", "REALM")
    {
        assert!(!user.is_empty() && !user.contains(['/', '@']), "{user}");
    }
    let mut delta = Delta::new(&Image::default());
    for (n, rule) in rules.iter().enumerate() {
        let id = Uuid((n as u128 + 1).to_be_bytes());
        delta.replay(&Record::Acl { id, acl: Arc::new(acl(rule)) }, 0).unwrap();
    }
    let (acls, asked, kind) = (delta.image().acls(), name(&asked), ResourceKind::Topic);
    let codes = (kind.code().into(), MATCH, ANY, ANY);
    let filter = AclFilter::new(codes, (Some(&asked), None, None)).unwrap();
    let mut meant: Vec<_> = acls.iter().map(|(_, acl)| acl).filter(|a| filter.matches(a)).collect();
    let mut found = Vec::new();
    acls.concerning(kind, &asked, |acl| found.push(acl));
    meant.sort();
    found.sort();
    assert_eq!(found, meant, "{asked}");

    let (principal, host) = (&Principal::user("alice"), IpAddr::from(address));
    let (requester, operation) = (Requester { principal, host }, any(Operation::ALL, operation));
    let authorizer = Authorizer::new("", false);
    let decision = authorizer.decide(acls, requester, operation, kind, &asked);
    match &decision.why {
        Reason::Rule(acl) => {
            assert!(meant.contains(&acl));
            assert_eq!(decision.allowed, acl.permission == Permission::Allow);
        }
        _ => assert!(!decision.allowed),
    }
    _ = authorizer.may_to_any(acls, requester, operation, kind);
});
