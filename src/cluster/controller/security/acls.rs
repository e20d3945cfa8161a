//! Access control entries (`AclControlManager`, `AclApis`).

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use super::{ApiError, CommandContext, Outcome, invalid, results_of};
use crate::{
    base::Uuid,
    controller::command::{SubmitBody, error_fields},
    metadata::{
        Record,
        acls::{
            Acl, AclFilter, CLUSTER, Operation, PatternKind, Permission, ResourceKind,
            ResourcePattern,
        },
    },
    pb::controller as pb,
};

/// How many rules one request takes away, at most (`MAX_RECORDS_PER_USER_OP`).
const DELETED_MAX: usize = 10_000;
/// Kafka's ANY of all four enums, and MATCH of patterns.
const ANY: i32 = 1;
const MATCH: i32 = 2;

fn rule_of(c: &pb::Acl) -> Result<Acl, ApiError> {
    let bad = |what: &str, code: i32| {
        invalid(format!("Invalid {what} {}", if code == ANY { "ANY" } else { "UNKNOWN" }))
    };
    let kind = ResourceKind::from_code(c.resource_type);
    let kind = kind.ok_or_else(|| bad("resourceType", c.resource_type))?;
    let pattern = PatternKind::from_code(c.pattern_type);
    let pattern = pattern.ok_or_else(|| match c.pattern_type {
        MATCH => invalid("Invalid patternType MATCH"),
        code => bad("patternType", code),
    })?;
    let operation = Operation::from_code(c.operation);
    let operation = operation.ok_or_else(|| bad("operation", c.operation))?;
    let permission = Permission::from_code(c.permission_type);
    let permission = permission.ok_or_else(|| bad("permissionType", c.permission_type))?;
    if c.resource_name.is_empty() {
        return Err(invalid("Resource name should not be empty"));
    }
    if kind == ResourceKind::Cluster && c.resource_name != CLUSTER {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER}")));
    }
    let principal = c.principal.parse().map_err(|_| {
        invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal \
             type from the principal name)",
            c.principal
        ))
    })?;
    check_host(&c.host)?;
    let resource = ResourcePattern { kind, pattern, name: c.resource_name.as_str().into() };
    Ok(Acl { resource, principal, host: c.host.as_str().into(), operation, permission })
}

/// A host is any text, but an empty one; with a slash it is a network.
fn check_host(host: &str) -> Result<(), ApiError> {
    if host.is_empty() {
        return Err(invalid("Host should not be empty"));
    }
    let Some((address, bits)) = host.split_once('/') else { return Ok(()) };
    let longest = match address.parse() {
        Ok(IpAddr::V4(_)) => 32,
        Ok(IpAddr::V6(_)) => 128,
        Err(_) => {
            return Err(invalid(format!(
                "Host {host} is not a valid CIDR range: {address} is not an IP address"
            )));
        }
    };
    match bits.parse::<u8>() {
        Ok(bits) if bits <= longest => Ok(()),
        _ => Err(invalid(format!(
            "Host {host} is not a valid CIDR range: the prefix length must be 0 to {longest}"
        ))),
    }
}

fn filter_of(f: &pb::AclFilter) -> Result<AclFilter<'_>, ApiError> {
    let codes = (f.resource_type, f.pattern_type, f.operation, f.permission_type);
    let texts = (f.resource_name.as_deref(), f.principal.as_deref(), f.host.as_deref());
    AclFilter::new(codes, texts).map_err(invalid)
}

fn shown(acl: &Acl) -> pb::Acl {
    pb::Acl {
        resource_type: acl.resource.kind.code().into(),
        resource_name: acl.resource.name.to_string(),
        pattern_type: acl.resource.pattern.code().into(),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation.code().into(),
        permission_type: acl.permission.code().into(),
    }
}

impl CommandContext<'_> {
    /// Each rule by itself; one that is there already is left as it is.
    pub(in crate::controller) fn create_acls(&mut self, c: &pb::CreateAcls) -> Outcome {
        let results = c.acls.iter().map(|given| {
            let acl = rule_of(given)?;
            if self.image().acls().contains(&acl) {
                return Ok(());
            }
            let id = self.draw_acl_id();
            self.write_secured(vec![Record::Acl { id, acl: Arc::new(acl) }])
        });
        results_of(results.collect::<Vec<_>>())
    }

    fn draw_acl_id(&mut self) -> Uuid {
        loop {
            let mut bytes = [0; 16];
            rand::Rng::fill_bytes(self.rng, &mut bytes);
            if let Some(id) = Uuid::random_from(bytes)
                && self.image().acls().get(id).is_none()
            {
                return id;
            }
        }
    }

    /// All rules that any filter matches, or none if there are too many. Filters may overlap: each is
    /// returned with all that it matches.
    pub(in crate::controller) fn delete_acls(&mut self, c: &pb::DeleteAcls) -> Outcome {
        let (mut gone, mut matches) = (BTreeMap::new(), 0);
        let mut results = Vec::with_capacity(c.filters.len());
        for filter in &c.filters {
            let mut acls = Vec::new();
            let found = filter_of(filter).map(|filter| {
                for (id, acl) in self.image().acls().matching(&filter) {
                    gone.insert(id, Record::RemoveAcl { id });
                    acls.push(shown(acl));
                }
            });
            let (error, error_message) = error_fields(&found);
            // The response lists an ACL once for each filter that matches it.
            matches += acls.len();
            if matches > 10 * DELETED_MAX && gone.len() <= DELETED_MAX {
                return Outcome::refused(&invalid(format!(
                    "The filters have more than {} matches together: send fewer at a time.",
                    10 * DELETED_MAX
                )));
            }
            results.push(pb::DeletedAcls { error, error_message, acls });
            if gone.len() > DELETED_MAX {
                return Outcome::refused(&invalid(format!(
                    "Cannot remove more than {DELETED_MAX} acls in a single delete operation."
                )));
            }
        }
        match self.write_secured(gone.into_values().collect()) {
            Ok(()) => {
                let body = pb::DeleteAclsReply { results };
                Outcome::submit(0, None, SubmitBody::DeleteAcls(body))
            }
            Err(rejection) => Outcome::refused(&rejection),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ErrorCode;

    fn acl() -> pb::Acl {
        pb::Acl {
            resource_type: 2,
            resource_name: "orders".to_owned(),
            pattern_type: 3,
            principal: "User:alice".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
        }
    }

    #[test]
    fn rules_that_are_none_are_refused_by_name() {
        assert!(rule_of(&acl()).is_ok());
        let network = |host: &str| rule_of(&pb::Acl { host: host.to_owned(), ..acl() });
        for host in ["10.0.0.0/8", "::1", "fd00::/8", "0.0.0.0/0", "some.host"] {
            assert!(network(host).is_ok(), "{host}");
        }
        for (bad, why) in [
            (network(""), "Host should not be empty"),
            (network("10.0.0.0/33"), "must be 0 to 32"),
            (network("10.0.0/8"), "10.0.0 is not an IP address"),
            (rule_of(&pb::Acl { resource_type: 1, ..acl() }), "Invalid resourceType ANY"),
            (rule_of(&pb::Acl { resource_type: 4, ..acl() }), "CLUSTER resource is kafka-cluster"),
            (rule_of(&pb::Acl { pattern_type: 2, ..acl() }), "Invalid patternType MATCH"),
            (rule_of(&pb::Acl { operation: 99, ..acl() }), "Invalid operation UNKNOWN"),
            (rule_of(&pb::Acl { principal: "alice".to_owned(), ..acl() }), "no colon"),
            (rule_of(&pb::Acl { resource_name: String::new(), ..acl() }), "should not be empty"),
        ] {
            let rejection = bad.unwrap_err();
            assert_eq!(rejection.code, ErrorCode::InvalidRequest);
            assert!(rejection.message.as_ref().unwrap().contains(why), "{rejection:?}");
        }
    }

    #[test]
    fn filters_match_as_kafkas() {
        let all = pb::AclFilter {
            resource_type: 1,
            pattern_type: 1,
            operation: 1,
            permission_type: 1,
            ..pb::AclFilter::default()
        };
        let rule = |pattern_type, name: &str| {
            rule_of(&pb::Acl { pattern_type, resource_name: name.to_owned(), ..acl() }).unwrap()
        };
        let (orders, ord, any) = (rule(3, "orders"), rule(4, "ord"), rule(3, "*"));
        let by = |change: &dyn Fn(&mut pb::AclFilter)| {
            let mut filter = all.clone();
            change(&mut filter);
            let filter = filter_of(&filter).unwrap();
            [&orders, &ord, &any].map(|acl| filter.matches(acl))
        };
        let named = |pattern| {
            by(&move |f| {
                f.resource_name = Some("orders".to_owned());
                f.pattern_type = pattern;
            })
        };
        assert_eq!(by(&|_| {}), [true; 3]);
        assert_eq!(named(1), [true, false, false]);
        assert_eq!(named(2), [true; 3]);
        assert_eq!(named(3), [true, false, false]);
        assert_eq!(named(4), [false; 3]);
        assert_eq!(by(&|f| f.pattern_type = 4), [false, true, false]);
        assert_eq!(by(&|f| f.principal = Some("User:bob".to_owned())), [false; 3]);
        assert_eq!(by(&|f| f.host = Some("*".to_owned())), [true; 3]);
        assert_eq!(by(&|f| f.operation = 4), [false; 3]);
        assert!(filter_of(&pb::AclFilter { operation: 0, ..all }).is_err());
    }
}
