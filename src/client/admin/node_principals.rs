//! The principals that a cluster cannot do without, which `vltava apply` and the web console spare.
//!
//! A node whose password or ACLs are gone keeps its open connections, so the damage shows only at its
//! next restart. Each broker is therefore queried for its principal and its `super.users`.
//! Two things cannot always be found out:
//! - The principal of a certificate, a ticket or a token. A node that is no super user needs
//!   ClusterAction, so whoever has that by an ACL is then spared too.
//! - The SCRAM user of a node that is down, Apache Kafka's or only a controller. No existing
//!   password is then known to be safe to change.
//!
//! An ALLOW can take something too. With `allow.everyone.if.no.acl.found`, nodes that are no super
//! users have ClusterAction only until the cluster gets its first ACL.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    Admin, AdminError, acls,
    changes::Change,
    configs::Kind,
    partitions::address,
    rules::{Entry, Resource, Rules},
};
use crate::{
    base::ErrorCode,
    metadata::acls::{Operation, Permission, ResourceKind},
    net::resolver,
    wire::{
        api::metadata::DescribeClusterBroker,
        frame::ApiKey,
        users::{NodeLogin, PasswordsRequest},
    },
};

const RESPONSE_WITHIN: Duration = Duration::from_secs(5);
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const MECHANISMS: [&str; 2] =
    ["sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol"];
/// They stand for clients too, so only their ClusterAction is the nodes'.
const SHARED: [&str; 2] = ["*", "ANONYMOUS"];

/// Why a change is not made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LockoutRisk {
    /// It concerns a principal of the nodes, for this reason.
    Spared(String),
    /// It concerns a principal with the nodes' permissions, while a node has not named its own.
    Suspected(String),
    /// It may, and this is why that is unknown.
    Unknown(String),
}

/// What one broker says of itself.
#[derive(Debug, Default)]
struct Report {
    logins: Vec<NodeLogin>,
    /// `None` if they are hidden, as by Apache Kafka.
    super_users: Option<String>,
    allows_everyone: bool,
}

/// What is known of the nodes' principals.
#[derive(Debug, Default)]
pub struct NodePrincipals {
    /// By the user's name, each with the reason.
    users: BTreeMap<String, String>,
    super_users: BTreeSet<String>,
    /// Why a node may authenticate as somebody else.
    unnamed: Option<String>,
    /// Why that may be a SCRAM user.
    unnamed_scram: Option<String>,
    /// Why a super user may be missing from `super_users`.
    hidden_super_users: Option<String>,
    /// The users with ClusterAction; read only if `unnamed` is set.
    cluster_actors: Vec<String>,
    /// While the cluster has no ACL and so is open to everyone: the named users of the nodes that
    /// rely on that.
    unprivileged: Option<BTreeSet<String>>,
}

fn is_cluster(resource: &Resource) -> bool {
    resource.kind == ResourceKind::Cluster.code()
}

fn governs_cluster_action(resource: &Resource, entry: &Entry) -> bool {
    is_cluster(resource)
        && [Operation::ClusterAction.code(), Operation::All.code()].contains(&entry.operation)
}

async fn query_broker(admin: &Admin, broker: &DescribeClusterBroker) -> Result<Report, AdminError> {
    if broker.is_fenced {
        return Err(AdminError::usage("it is down"));
    }
    let mut client = admin.scrub_client(address(broker)?).manager();

    let report =
        client.steps().within(RESPONSE_WITHIN, Box::pin(read_report(&mut client, broker))).await;
    report.unwrap_or_else(|_| Err(AdminError::usage("it does not respond")))
}

async fn read_report(
    client: &mut Admin,
    broker: &DescribeClusterBroker,
) -> Result<Report, AdminError> {
    let configs = match client.configs(Kind::Broker, &broker.broker_id.to_string(), false).await {
        // The broker may still name its user.
        Err(e) if e.code() == Some(ErrorCode::ClusterAuthorizationFailed) => None,
        configs => Some(configs?),
    };
    let is_denied = configs.is_none();
    let configs = configs.unwrap_or_default();
    let find = |key: &str| configs.iter().find(|entry| entry.name == key);
    let is_hidden = is_denied || find(SUPER_USERS).is_some_and(|entry| entry.is_sensitive);
    let value = |key: &str| find(key).and_then(|entry| entry.value.clone()).unwrap_or_default();

    let mut logins = Vec::new();
    if client.serves(ApiKey::VltavaPasswords) {
        logins = client.call(&PasswordsRequest::default(), |r| r.error_code).await?.node_logins;
    }
    // Apache Kafka, or a client without Alter on the cluster.
    if logins.is_empty() {
        let is_scram = is_denied || MECHANISMS.iter().any(|key| value(key).starts_with("SCRAM"));
        logins.push(NodeLogin { user: String::new(), is_scram });
    }
    let allows_everyone = value(ALLOW_EVERYONE).trim().eq_ignore_ascii_case("true");
    Ok(Report { logins, super_users: (!is_hidden).then(|| value(SUPER_USERS)), allows_everyone })
}

impl NodePrincipals {
    /// Queries all brokers. `stated` are the nodes' users as an operator has named them, which
    /// settles what the cluster cannot report.
    ///
    /// # Errors
    /// See [`AdminError`]. A broker that does not respond is none.
    pub async fn find(admin: &mut Admin, stated: Option<&[String]>) -> Result<Self, AdminError> {
        let mut admin = admin.manager();
        let mut brokers = admin.describe_cluster(false).await?.brokers;
        if admin.serves(ApiKey::VltavaPasswords) {
            brokers = admin.describe_cluster(true).await?.brokers;
        }

        // A first look-up can take longer than a broker has to respond.
        brokers.iter().for_each(|broker| resolver::prefetch(&broker.host));
        let mut reports = BTreeMap::new();
        for broker in &brokers {
            if !broker.is_fenced {
                _ = resolver::resolve(&broker.host, 0).await;
            }
            let report = query_broker(&admin, broker).await;
            reports.insert(broker.broker_id, report.map_err(|e| e.to_string()));
        }

        let mut found = Self::of(&reports);
        if let Some(stated) = stated {
            found = Self { users: found.users, super_users: found.super_users, ..Self::default() };
            let reason = "it is named as a user of the nodes";
            found.users.extend(stated.iter().map(|user| (user.clone(), reason.to_owned())));
        }

        let allows_everyone = reports.values().flatten().any(|report| report.allows_everyone);
        if found.unnamed.is_none() && !allows_everyone {
            return Ok(found);
        }
        let mut rules = Rules::new();
        match acls::describe(&mut admin, None, &mut rules).await {
            Err(e) if e.code() == Some(ErrorCode::SecurityDisabled) => return Ok(found),
            done => done?,
        }

        if found.unnamed.is_some() {
            found.add_cluster_actors(&rules);
        }
        if allows_everyone && !rules.keys().any(is_cluster) {
            let logins = reports.values().flatten().flat_map(|report| &report.logins);
            let users = logins.map(|login| &login.user).chain(found.users.keys());
            let users = users.filter(|user| !user.is_empty() && !found.super_users.contains(*user));
            found.unprivileged = Some(users.cloned().collect());
        }
        Ok(found)
    }

    /// Takes note of all `changes` that are to be made in one request.
    pub fn note_planned<'a>(&mut self, changes: impl IntoIterator<Item = &'a Change>) {
        for change in changes {
            let Change::AddAcl(resource, entry) = change else { continue };
            let grants = entry.permission == Permission::Allow.code()
                && entry.host == "*"
                && governs_cluster_action(resource, entry);

            match entry.principal.strip_prefix("User:").filter(|_| grants) {
                Some("*") => self.unprivileged = None,
                Some(user) => _ = self.unprivileged.as_mut().map(|users| users.remove(user)),
                None => {}
            }
        }
    }

    /// Why the cluster must not get its first ACL.
    fn lockout(&self) -> Option<LockoutRisk> {
        let cause = format!("the first ACL on the cluster ends {ALLOW_EVERYONE} for it");
        let fix = format!("needs an ACL for ClusterAction with it, or a place in {SUPER_USERS}");
        match (self.unprivileged.as_ref()?.first(), &self.unnamed) {
            (Some(user), _) => {
                Some(LockoutRisk::Spared(format!("{cause}, and the nodes' user {user} {fix}")))
            }
            (None, Some(why)) => {
                Some(LockoutRisk::Unknown(format!("{cause}, the nodes' user {fix}, and {why}")))
            }
            (None, None) => None,
        }
    }

    fn of(reports: &BTreeMap<i32, Result<Report, String>>) -> Self {
        let mut found = Self::default();
        let received = || reports.values().flatten();
        // All nodes meet on the same listeners, so a silent one uses SCRAM if the others do.
        let may_use_scram = received().next().is_none()
            || received().flat_map(|report| &report.logins).any(|login| login.is_scram);

        for (id, report) in reports {
            let report = match report {
                Ok(report) => report,
                Err(why) => {
                    let why = format!("broker {id} cannot be asked for its user ({why})");
                    found.add_unnamed(why, may_use_scram);
                    continue;
                }
            };
            for NodeLogin { user, is_scram } in &report.logins {
                if user.is_empty() {
                    let why = format!("broker {id} does not name the users of all nodes");
                    found.add_unnamed(why, *is_scram);
                } else if !SHARED.contains(&user.as_str()) {
                    found.users.insert(user.clone(), format!("broker {id} authenticates as it"));
                }
            }

            let Some(super_users) = &report.super_users else {
                found.hidden_super_users = Some(format!("broker {id} hides its {SUPER_USERS}"));
                continue;
            };
            let names = super_users.split(';').filter_map(|one| one.trim().strip_prefix("User:"));
            found.super_users.extend(names.map(str::to_owned));
        }
        found
    }

    fn add_unnamed(&mut self, why: String, is_scram: bool) {
        if is_scram {
            self.unnamed_scram.get_or_insert_with(|| why.clone());
        }
        self.unnamed.get_or_insert(why);
    }

    fn add_cluster_actors(&mut self, rules: &Rules) {
        for (resource, entries) in rules {
            let granting = entries.iter().filter(|entry| {
                entry.permission == Permission::Allow.code()
                    && governs_cluster_action(resource, entry)
            });
            let users = granting.filter_map(|entry| entry.principal.strip_prefix("User:"));
            self.cluster_actors
                .extend(users.filter(|user| !SHARED.contains(user)).map(str::to_owned));
        }
    }

    /// Whether `change` could take something from a node. One that cannot needs no [`Self::find`].
    /// A user's first password cannot either, which only the caller knows.
    #[must_use]
    pub fn could_concern(change: &Change) -> bool {
        match change {
            Change::Password { .. } | Change::RemoveAcl(..) => true,
            Change::AddAcl(resource, entry) => {
                entry.permission == Permission::Deny.code() || is_cluster(resource)
            }
            Change::Quotas { entity, .. } => entity.get("user").is_some_and(Option::is_some),
            Change::CreateTopic { .. }
            | Change::AddPartitions { .. }
            | Change::DeleteTopic { .. }
            | Change::Configs { .. } => false,
        }
    }

    /// Why a single command must not make `changes`, if they could take something from a node.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn find_objection(
        admin: &mut Admin,
        changes: &[Change],
    ) -> Result<Option<String>, AdminError> {
        if !changes.iter().any(Self::could_concern) {
            return Ok(None);
        }

        let mut nodes = Self::find(admin, None).await?;
        nodes.note_planned(changes);
        let objection = changes.iter().find_map(|change| nodes.objection(change));
        Ok(objection.map(|objection| match objection {
            LockoutRisk::Spared(why) | LockoutRisk::Suspected(why) | LockoutRisk::Unknown(why) => {
                why
            }
        }))
    }

    /// Why `change` must not be made, if that is so.
    #[must_use]
    pub fn objection(&self, change: &Change) -> Option<LockoutRisk> {
        if !Self::could_concern(change) {
            return None;
        }
        let spared =
            |user: &str, why: &str| LockoutRisk::Spared(format!("{user} is spared: {why}"));
        let named = |user: &str| self.users.get(user).map(|why| spared(user, why));
        let suspected = |user: &str| {
            let why = self.unnamed.as_ref()?;
            let is_actor = self.cluster_actors.iter().any(|actor| actor == user);
            let why = format!("{user} is spared: it has ClusterAction, and {why}");
            is_actor.then_some(LockoutRisk::Suspected(why))
        };

        match change {
            Change::Password { user, password, .. } => named(user).or_else(|| {
                // With a new password, which the caller has, a super user is not locked out.
                if password.is_none() && self.super_users.contains(user) {
                    return Some(spared(user, &format!("it is in {SUPER_USERS}")));
                }
                let hidden = self.hidden_super_users.as_ref().filter(|_| password.is_none());
                let why = self.unnamed_scram.as_ref().or(hidden)?;
                Some(LockoutRisk::Unknown(format!("{user} may be a user of the nodes: {why}")))
            }),
            Change::AddAcl(resource, _) if is_cluster(resource) && self.lockout().is_some() => {
                self.lockout()
            }
            Change::AddAcl(_, entry) if entry.permission == Permission::Allow.code() => None,
            Change::AddAcl(resource, entry) | Change::RemoveAcl(resource, entry) => {
                let user = entry.principal.strip_prefix("User:")?;
                let needed = || {
                    let why = format!("{user} is spared: nodes may need ClusterAction");
                    match SHARED.contains(&user) {
                        true => Some(LockoutRisk::Spared(why)),
                        false => self.unnamed.is_some().then_some(LockoutRisk::Suspected(why)),
                    }
                };
                let needed = needed().filter(|_| governs_cluster_action(resource, entry));
                named(user).or_else(|| suspected(user)).or(needed)
            }
            Change::Quotas { entity, .. } => {
                let user = entity.get("user")?.as_deref()?;
                named(user).or_else(|| suspected(user))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::credentials::ScramMechanism;

    fn report(user: &str, is_scram: bool) -> Result<Report, String> {
        let logins = vec![NodeLogin { user: user.into(), is_scram }];
        Ok(Report { logins, super_users: Some("User:root; User:CN=a".into()), ..Report::default() })
    }

    fn verdict(nodes: &NodePrincipals, change: &Change) -> &'static str {
        match nodes.objection(change) {
            None => "free",
            Some(LockoutRisk::Spared(_)) => "spared",
            Some(LockoutRisk::Suspected(_)) => "suspected",
            Some(LockoutRisk::Unknown(_)) => "unknown",
        }
    }

    #[test]
    fn a_password_goes_only_if_no_node_can_have_it() {
        let down = || Err("it is down".to_owned());
        let kafka = || report("", false).map(|report| Report { super_users: None, ..report });
        for (first, second, expected) in [
            (report("a", true), report("b", true), ["spared", "spared", "free"]),
            (report("a", true), down(), ["spared", "unknown", "unknown"]),
            (report("a", true), report("", true), ["spared", "unknown", "unknown"]),
            (report("", false), down(), ["spared", "free", "free"]),
            (kafka(), kafka(), ["unknown"; 3]),
            (down(), down(), ["unknown"; 3]),
        ] {
            let nodes = NodePrincipals::of(&[(1, first), (2, second)].into());
            let found = ["root", "b", "client"].map(|user| {
                let mechanism = ScramMechanism::Sha512;
                verdict(&nodes, &Change::Password { user: user.into(), mechanism, password: None })
            });
            assert_eq!(found, expected, "{nodes:?}");
        }
    }

    #[test]
    fn the_first_acl_on_an_open_cluster_must_keep_cluster_action_for_the_nodes() {
        let allow = |user: &str, operation: Operation| {
            let kind = ResourceKind::Cluster.code();
            let entry = Entry {
                principal: format!("User:{user}"),
                host: "*".into(),
                operation: operation.code(),
                permission: Permission::Allow.code(),
            };
            Change::AddAcl(Resource { kind, name: "kafka-cluster".into(), pattern: 3 }, entry)
        };
        let monitor = allow("monitor", Operation::Describe);
        let mut nodes = NodePrincipals::of(&[(1, report("node", false))].into());
        assert_eq!(verdict(&nodes, &monitor), "free");

        nodes.unprivileged = Some(["node".to_owned()].into());
        nodes.note_planned([&monitor, &allow("node", Operation::Describe)]);
        assert_eq!(verdict(&nodes, &monitor), "spared");

        let grant = allow("node", Operation::ClusterAction);
        nodes.note_planned([&grant]);
        assert_eq!([&monitor, &grant].map(|change| verdict(&nodes, change)), ["free"; 2]);
    }

    #[test]
    fn cluster_action_marks_a_node_whose_principal_is_not_named() {
        let resource = |kind: ResourceKind| Resource {
            kind: kind.code(),
            name: "kafka-cluster".into(),
            pattern: 3,
        };
        let entry = |user: &str| Entry {
            principal: format!("User:{user}"),
            host: "*".into(),
            operation: Operation::All.code(),
            permission: Permission::Allow.code(),
        };
        let rules = [(resource(ResourceKind::Cluster), ["CN=n", "*"].map(entry).into())].into();
        for (login, expected) in [("", "suspected"), ("a", "free")] {
            let mut nodes = NodePrincipals::of(&[(1, report(login, false))].into());
            nodes.add_cluster_actors(&rules);
            let removal =
                |kind, user| verdict(&nodes, &Change::RemoveAcl(resource(kind), entry(user)));
            assert_eq!(removal(ResourceKind::Topic, "CN=n"), expected);
            assert_eq!(removal(ResourceKind::Cluster, "*"), "spared");
            assert_eq!(removal(ResourceKind::Topic, "*"), "free");
        }
    }
}
