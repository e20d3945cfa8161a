//! The resources of this broker, for VltavaScrub's `DESCRIBE`. That request needs Describe on the
//! cluster, which protects the names. The broker may be busy, so this only reads bounded tables.

use crate::{
    base::Principal,
    sched::overload::Resource,
    wire::scrub::{ResourceLoad, ResourceUser},
};

/// A token or a certificate can carry a name that is too long for a string of the protocol.
const PRINCIPAL_BYTES_MAX: usize = 512;

pub(super) fn describe() -> Vec<ResourceLoad> {
    Resource::ALL.into_iter().map(describe_resource).collect()
}

fn describe_resource(resource: Resource) -> ResourceLoad {
    let name = resource.name().to_owned();
    let waiting = i64::try_from(resource.backlog()).unwrap_or(i64::MAX);
    if waiting == 0 {
        return ResourceLoad { name, ..ResourceLoad::default() };
    }

    let users = resource.users();
    let principals = users.principals.iter().map(|s| to_wire(s.user.as_ref(), "", s.fraction));
    let clients =
        users.clients.iter().map(|s| to_wire(s.user.principal.as_ref(), &s.user.id, s.fraction));
    ResourceLoad { name, waiting, principals: principals.collect(), clients: clients.collect() }
}

fn to_wire(principal: Option<&Principal>, client_id: &str, fraction: f64) -> ResourceUser {
    let mut principal = principal.map(ToString::to_string).unwrap_or_default();
    principal.truncate(principal.floor_char_boundary(PRINCIPAL_BYTES_MAX));
    let percent = (fraction * 100.0).round() as i8;
    ResourceUser { principal, client_id: client_id.to_owned(), percent }
}
