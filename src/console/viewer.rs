//! The user of the console, and what their ACLs allow. The console reads the cluster as the broker, so every
//! view checks here what the Kafka API behind it would check.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use crate::{
    admin::AdminError,
    base::{ErrorCode, Principal},
    cluster::Cluster,
    metadata::acls::{Acls, CLUSTER, Operation, ResourceKind},
    net::ConsoleUser,
    security::{
        audit,
        authorizer::{Authorizer, Requester},
        groups::Groups,
    },
    wire::api::metadata::MetadataResponseTopic,
};

/// What the header says about the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Account {
    /// Nothing: there is no sign-in.
    None,
    /// A link to the sign-in form.
    Anonymous,
    /// The user, whose credentials come with every request.
    Presented,
    /// The user, and a button to sign out.
    Session,
}

/// The user of one request.
#[derive(Debug, Clone)]
pub struct Viewer {
    /// The authenticated principal.
    pub principal: Principal,
    /// The browser's address, which ACLs match as the host.
    pub host: IpAddr,
    /// The authorizer and the current ACLs; `None` allows everything.
    pub acls: Option<(Arc<Authorizer>, Acls)>,
    /// What the header shows.
    pub account: Account,
}

impl Viewer {
    /// A viewer who may see everything.
    #[must_use]
    pub fn unrestricted() -> Self {
        let host = Ipv4Addr::UNSPECIFIED.into();
        Self { principal: Principal::anonymous(), host, acls: None, account: Account::None }
    }

    /// The same user, for the schema registry.
    #[must_use]
    pub fn registry_user(&self) -> vltava_registry::User {
        let Self { principal, host, acls, .. } = self.clone();
        vltava_registry::User { principal, host, acls }
    }

    /// Those of the user's token, if it has any and ACLs apply.
    pub(super) fn groups(&self) -> Option<&Groups> {
        self.acls.as_ref()?.0.groups_of(&self.principal)
    }

    /// The same user, for the brokers.
    pub(super) fn console_user(&self) -> ConsoleUser {
        let groups = self.groups().cloned().unwrap_or_default();
        ConsoleUser { principal: self.principal.clone(), groups, host: self.host }
    }

    fn requester(&self) -> Requester<'_> {
        Requester { principal: &self.principal, host: self.host.to_canonical() }
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.acls.as_ref().is_none_or(|(authorizer, _)| authorizer.is_super_user(&self.principal))
    }

    /// For filtering: a denial is not logged.
    pub(super) fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.acls.as_ref().is_none_or(|(authorizer, acls)| {
            authorizer.decide(acls, self.requester(), operation, kind, name).allowed
        })
    }

    pub(super) fn may_on_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        self.acls.as_ref().is_none_or(|(authorizer, acls)| {
            authorizer.may_to_any(acls, self.requester(), operation, kind)
        })
    }

    pub(super) fn can_see_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, ResourceKind::Topic, name)
    }

    pub(super) fn can_see_group(&self, id: &str) -> bool {
        self.may(Operation::Describe, ResourceKind::Group, id)
    }

    pub(super) fn can_see_cluster(&self) -> bool {
        self.may(Operation::Describe, ResourceKind::Cluster, CLUSTER)
    }

    /// For the resource that a request names. Call it before looking the resource up, so that the
    /// response does not reveal whether it exists.
    pub(super) fn require(
        &self,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> Result<(), AdminError> {
        let Some((authorizer, acls)) = &self.acls else { return Ok(()) };
        let decision = authorizer.decide(acls, self.requester(), operation, kind, name);
        audit::log_decision(self.requester(), (operation, kind, name), &"Console", &decision);
        if decision.allowed {
            return Ok(());
        }
        let code = match kind {
            ResourceKind::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceKind::Cluster => ErrorCode::ClusterAuthorizationFailed,
            _ => ErrorCode::TopicAuthorizationFailed,
        };
        let name = if kind == ResourceKind::Cluster { String::new() } else { format!(" {name}") };
        let (Requester { principal, host }, kind) = (self.requester(), kind.name().to_lowercase());
        let mut message = format!("{principal} at {host} needs {operation:?} on the {kind}{name}.");
        if let Some(groups) = self.groups() {
            message += &format!(" Groups: {}.", groups.names().collect::<Vec<_>>().join(", "));
        }
        Err(AdminError::Rejected { code, message: Some(message) })
    }

    /// The topics that the viewer may describe.
    pub(super) async fn list_topics(
        &self,
        cluster: &Cluster<'_>,
    ) -> Result<Vec<MetadataResponseTopic>, AdminError> {
        let mut topics = cluster.topics(None).await?;
        topics.retain(|t| t.name.as_deref().is_some_and(|name| self.can_see_topic(name)));
        Ok(topics)
    }

    /// Kafka does not describe a consumer or share group whose members use a hidden topic.
    pub(super) fn require_group_topics<'a>(
        &self,
        mut topics: impl Iterator<Item = &'a String>,
    ) -> Result<(), AdminError> {
        if topics.all(|name| self.can_see_topic(name)) {
            return Ok(());
        }
        let message = format!("{} needs Describe on all topics of this group.", self.principal);
        Err(AdminError::Rejected {
            code: ErrorCode::TopicAuthorizationFailed,
            message: Some(message),
        })
    }
}
