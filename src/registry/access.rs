//! Who may do what. Kafka's ACLs have no subjects, so a subject follows a topic: `T-key` and `T-value`
//! follow `T`, and any other the topic of its own name, which need not exist. `api/readable` adds the
//! versions that a topic's readers need beside those.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use crate::{
    base::Principal,
    error::{Error, FORBIDDEN, fail},
    metadata::acls::{Acls, CLUSTER, Operation, ResourceKind},
    security::{
        audit,
        authorizer::{Authorizer, Reason, Requester},
    },
    subject,
};

/// The operations of which one is enough.
pub(crate) type Right = &'static [Operation];

pub(crate) const LIST: Right = &[Operation::Describe];
/// Serializers look schemas up, too.
pub(crate) const READ: Right = &[Operation::Read, Operation::Write];
pub(crate) const WRITE: Right = &[Operation::Write];
pub(crate) const DELETE: Right = &[Operation::Delete];
pub(crate) const READ_SETTINGS: Right = &[Operation::Describe, Operation::DescribeConfigs];
pub(crate) const CONFIGURE: Right = &[Operation::AlterConfigs];
/// What lets a user store something under a subject.
pub(crate) const FILL: Right = &[Operation::Write, Operation::AlterConfigs];

/// The sender of a request.
#[derive(Debug, Clone)]
pub struct User {
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's address.
    pub host: IpAddr,
    /// The authorizer and the current ACLs; `None` allows everything.
    pub acls: Option<(Arc<Authorizer>, Acls)>,
}

/// A context, or the empty name, stands for the cluster.
fn resource(subject: &str) -> (ResourceKind, &str) {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    match subject::split(subject).1 {
        "" => (ResourceKind::Cluster, CLUSTER),
        _ => (ResourceKind::Topic, topic.unwrap_or(subject)),
    }
}

impl User {
    /// The node itself.
    #[must_use]
    pub fn unrestricted() -> Self {
        Self { principal: Principal::anonymous(), host: Ipv4Addr::UNSPECIFIED.into(), acls: None }
    }

    fn requester(&self) -> Requester<'_> {
        Requester { principal: &self.principal, host: self.host.to_canonical() }
    }

    /// For filtering: a denial is not logged.
    pub(crate) fn may(&self, right: Right, subject: &str) -> bool {
        self.acls.as_ref().is_none_or(|(authorizer, acls)| {
            let (kind, name) = resource(subject);
            right
                .iter()
                .any(|op| authorizer.decide(acls, self.requester(), *op, kind, name).allowed)
        })
    }

    /// Whether a DENY rule withholds `right`, as opposed to the lack of an ALLOW rule.
    pub(crate) fn is_denied(&self, right: Right, subject: &str) -> bool {
        self.acls.as_ref().is_some_and(|(authorizer, acls)| {
            let (kind, name) = resource(subject);
            right.iter().any(|op| {
                let decision = authorizer.decide(acls, self.requester(), *op, kind, name);
                !decision.allowed && matches!(decision.why, Reason::Rule(_))
            })
        })
    }

    /// Call it before looking the subject up, so that a response does not reveal whether it exists.
    pub(crate) fn require(&self, right: Right, subject: &str) -> Result<(), Error> {
        let Some((authorizer, acls)) = self.acls.as_ref().filter(|_| !self.may(right, subject))
        else {
            return Ok(());
        };
        let (kind, name) = resource(subject);
        let decision = authorizer.decide(acls, self.requester(), right[0], kind, name);
        audit::log_decision(self.requester(), (right[0], kind, name), &"SchemaRegistry", &decision);
        let needed: Vec<_> = right.iter().map(|operation| format!("{operation:?}")).collect();
        let (needed, kind) = (needed.join(" or "), kind.name().to_lowercase());
        fail(FORBIDDEN, format!("{} needs {needed} on the {kind} {name}.", self.principal))
    }
}
