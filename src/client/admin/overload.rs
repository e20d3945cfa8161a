//! What `doctor` and the web console say about the resources that a broker is short of.

use crate::wire::scrub::{ResourceLoad, ResourceUser};

/// A resource that requests wait for. Each text is one line without control characters, but is not
/// escaped for HTML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// The broker, the resource and the backlog.
    pub cause: String,
    /// The heaviest principals, and the heaviest client ids, as far as the broker knows any.
    pub users: Vec<String>,
    /// What the operator should do.
    pub fix: &'static str,
}

/// The `resources` of `broker` that requests wait for.
#[must_use]
pub fn find_shortages(broker: i32, resources: &[ResourceLoad]) -> Vec<Shortage> {
    let short = resources.iter().filter(|resource| resource.waiting > 0);
    short.map(|resource| explain(broker, resource)).collect()
}

fn explain(broker: i32, resource: &ResourceLoad) -> Shortage {
    let (name, fix) = match resource.name.as_str() {
        "cpu" => ("CPU", "set client quotas for its heaviest users, or give the broker more CPU"),
        // Requests that hang have no measured use.
        "disk" if resource.clients.is_empty() => {
            ("disk I/O", "check whether a disk is slow or stalled")
        }
        "disk" => ("disk I/O", "set client quotas for its heaviest users, or use a faster disk"),
        "request_memory" => (
            "request memory",
            "set client quotas (producer_byte_rate) for its heaviest users, or raise \
             vltava.memory.budget.bytes (queued.max.request.bytes, if that is set)",
        ),
        "response_memory" => (
            "response memory",
            "set client quotas (consumer_byte_rate) for its heaviest users, or raise \
             vltava.memory.budget.bytes (vltava.response.memory.max.bytes, if that is set)",
        ),
        // Of a later version.
        other => (other, "set client quotas for its heaviest users"),
    };
    let name = name.escape_debug();
    let waiting = resource.waiting;
    let cause = format!("broker {broker} is short of {name} (waiting requests: {waiting})");

    let users = [
        list_users("principals", &resource.principals, name_principal),
        list_users("client ids", &resource.clients, name_client),
    ];
    Shortage { cause, users: users.into_iter().flatten().collect(), fix }
}

fn list_users(
    title: &str,
    users: &[ResourceUser],
    name: fn(&ResourceUser) -> String,
) -> Option<String> {
    let shares: Vec<_> = users.iter().map(|u| format!("{} ({} %)", name(u), u.percent)).collect();
    (!shares.is_empty()).then(|| format!("heaviest {title}: {}", shares.join(", ")))
}

/// Names are quoted and escaped, so that none can forge a line or another user's entry.
fn name_principal(user: &ResourceUser) -> String {
    match user.principal.as_str() {
        "" => "unauthenticated connections".to_owned(),
        name => format!("{name:?}"),
    }
}

fn name_client(user: &ResourceUser) -> String {
    format!("{:?} of {}", user.client_id, name_principal(user))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(name: &str, waiting: i64) -> ResourceLoad {
        ResourceLoad { name: name.to_owned(), waiting, ..ResourceLoad::default() }
    }

    fn user(principal: &str, client_id: &str, percent: i8) -> ResourceUser {
        ResourceUser { principal: principal.to_owned(), client_id: client_id.to_owned(), percent }
    }

    #[test]
    fn a_resource_of_a_later_version_is_reported() {
        assert_eq!(find_shortages(1, &[load("cpu", 0)]), []);

        let found = find_shortages(1, &[load("cpu", 0), load("network", 3)]);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].cause, "broker 1 is short of network (waiting requests: 3)");
        assert!(found[0].users.is_empty());
    }

    #[test]
    fn a_shortage_has_its_cause_users_and_fix() {
        let principals = vec![user("User:etl", "", 90), user("", "", 10)];
        let clients = vec![user("User:etl", "backfill", 75)];
        let shortage = explain(2, &ResourceLoad { principals, clients, ..load("cpu", 40) });

        assert_eq!(shortage.cause, "broker 2 is short of CPU (waiting requests: 40)");
        let users = [
            r#"heaviest principals: "User:etl" (90 %), unauthenticated connections (10 %)"#,
            r#"heaviest client ids: "backfill" of "User:etl" (75 %)"#,
        ];
        assert_eq!(shortage.users, users);
        assert!(shortage.fix.contains("more CPU"));
    }

    #[test]
    fn names_cannot_control_a_terminal_or_forge_a_line() {
        let name = name_client(&user("User:\u{202e}ň", "\u{1b}[2J\"\n", 1));
        assert_eq!(name, r#""\u{1b}[2J\"\n" of "User:\u{202e}ň""#);
    }
}
