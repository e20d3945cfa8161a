//! What a caller may not do is removed from the request before its handler runs, and reported with
//! the rest (`KafkaApis`, `ControllerApis`, `AuthHelper`). Each request of the table of APIs has its
//! [`Guarded`] or [`Gated`]: without one it does not compile. Handlers check access if a request
//! means things that it does not name: [`Caller::may`].

mod cluster;
mod configs;
mod groups;
mod heartbeats;
mod mirror;
mod records;
mod registry;
mod share;
mod topics;
mod transactions;

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    mem::take,
    net::IpAddr,
    sync::Arc,
};

use crate::{
    base::Principal,
    metadata::{
        Image,
        acls::{CLUSTER, Operation, ResourceKind},
    },
    security::{
        audit,
        authorizer::{Authorizer, Decision, Reason, Requester},
        groups::Groups,
    },
    server::{
        api::{allowed, produce_schemas::Identity},
        context::{Caller, Role},
        members::hosts::AnonymousPeer,
    },
    wire::{Request, frame::ApiKey},
};

/// The rights of who sent a request, by the rules as they were when it came.
#[derive(Debug)]
pub struct Access {
    authorizer: Arc<Authorizer>,
    image: Arc<Image>,
    principal: Principal,
    host: IpAddr,
    api: ApiKey,
    version: i16,
    role: Role,
    /// Set if the caller may be a broker that does not authenticate.
    peer: Option<Arc<AnonymousPeer>>,
}

/// What becomes of a request.
pub(crate) enum Verdict<A> {
    /// All of it may be done.
    Pass,
    /// Nothing of it; this is the response.
    Rejected(A),
    /// What is left in it may be done; this completes the response.
    Partly(Box<dyn FnOnce(&mut A) + Send>),
}

impl<A> Verdict<A> {
    /// The response, where `handle` does what is left.
    pub(crate) fn settle(self, handle: impl FnOnce() -> A) -> A {
        match self {
            Self::Rejected(response) => response,
            other => {
                let mut response = handle();
                other.complete(&mut response);
                response
            }
        }
    }

    /// Adds what was denied to a handler's response.
    pub(crate) fn complete(self, response: &mut A) {
        if let Self::Partly(complete) = self {
            complete(response);
        }
    }
}

/// Checks what the caller may not do of `request`.
pub(crate) fn guard<R: Guarded>(request: &mut R, caller: &Caller) -> Verdict<R::Response> {
    caller.access.as_ref().map_or(Verdict::Pass, |access| request.guard(access))
}

/// The response if the caller may do nothing of `request`.
pub(crate) fn rejection<R: Gated>(request: &R, caller: &Caller) -> Option<R::Response> {
    caller.access.as_ref().and_then(|access| request.rejection(access))
}

/// A request that is looked through before its handler has it.
pub(crate) trait Guarded: Request {
    /// Takes out what the caller may not do.
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<Self::Response>;
}

/// A request whose handler responds in pieces, and authorizes its resources itself.
pub(crate) trait Gated: Request {
    /// The response if nothing of it may be done.
    fn rejection(&self, access: &Access) -> Option<Self::Response>;
}

impl Access {
    pub(super) fn new(
        authorizer: &Arc<Authorizer>,
        (image, role): (Arc<Image>, Role),
        caller: &Caller,
        host: IpAddr,
        api: ApiKey,
        peer: Option<Arc<AnonymousPeer>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            authorizer: Arc::clone(authorizer),
            image,
            principal: caller.principal.clone(),
            host: host.to_canonical(),
            api,
            version: caller.version,
            role,
            peer,
        })
    }

    const fn requester(&self) -> Requester<'_> {
        Requester { principal: &self.principal, host: self.host }
    }

    fn decide(&self, operation: Operation, kind: ResourceKind, name: &str) -> Decision {
        let decision = self.decide_by_acls(operation, kind, name);
        let is_undecided = !decision.allowed && !matches!(decision.why, Reason::Rule(_));
        if is_undecided
            && operation == Operation::ClusterAction
            && self.peer.as_ref().is_some_and(|peer| peer.is_on_cluster_host(&self.image))
        {
            return Decision { allowed: true, why: Reason::ClusterHost };
        }
        decision
    }

    fn decide_by_acls(&self, operation: Operation, kind: ResourceKind, name: &str) -> Decision {
        self.authorizer.decide(self.image.acls(), self.requester(), operation, kind, name)
    }

    /// Those of the caller's token, if it has any.
    pub(crate) fn groups(&self) -> Option<&Groups> {
        self.authorizer.groups_of(&self.principal)
    }

    /// Changes with anything that a decision depends on.
    pub(crate) fn digest(&self) -> u64 {
        let (Principal { kind, name }, acls) = (&self.principal, self.image.acls().digest());
        BuildHasherDefault::<DefaultHasher>::new().hash_one((
            kind,
            name,
            self.groups(),
            self.host,
            acls,
        ))
    }

    /// What another service of this node needs to decide as the broker does.
    pub(crate) fn identity(&self) -> Identity {
        Identity {
            principal: self.principal.clone(),
            host: self.host,
            authorizer: Arc::clone(&self.authorizer),
            acls: self.image.acls().clone(),
        }
    }

    /// Whether they may. A denial goes to the audit log, with the ACL that decided.
    pub(crate) fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let decision = self.decide(operation, kind, name);
        audit::log_decision(self.requester(), (operation, kind, name), &self.api, &decision);
        decision.allowed
    }

    /// Whether they may, where a list is only to show what they see: nothing is logged.
    pub(crate) fn can_see(&self, kind: ResourceKind, name: &str) -> bool {
        self.decide(Operation::Describe, kind, name).allowed
    }

    /// Whether they see a topic by the rules of now. It may be kept: of the metadata it holds no more.
    pub(super) fn topic_filter(&self) -> impl Fn(&str) -> bool + Send + Sync + use<> {
        let (authorizer, acls) = (Arc::clone(&self.authorizer), self.image.acls().clone());
        let (principal, host) = (self.principal.clone(), self.host);
        move |name| {
            let requester = Requester { principal: &principal, host };
            authorizer
                .decide(&acls, requester, Operation::Describe, ResourceKind::Topic, name)
                .allowed
        }
    }

    fn topic(&self, operation: Operation, name: &str) -> bool {
        self.may(operation, ResourceKind::Topic, name)
    }

    fn group(&self, operation: Operation, name: &str) -> bool {
        self.may(operation, ResourceKind::Group, name)
    }

    fn txn(&self, operation: Operation, name: &str) -> bool {
        self.may(operation, ResourceKind::TransactionalId, name)
    }

    fn cluster(&self, operation: Operation) -> bool {
        self.may(operation, ResourceKind::Cluster, CLUSTER)
    }

    /// Whether they may do it to all of the cluster, or to this topic; a denial is about the topic.
    fn cluster_or_topic(&self, operation: Operation, topic: &str) -> bool {
        self.decide(operation, ResourceKind::Cluster, CLUSTER).allowed
            || self.topic(operation, topic)
    }

    /// Whether there can be a resource of `kind` that they may do it to.
    fn somewhere(&self, operation: Operation, kind: ResourceKind) -> bool {
        self.authorizer.may_to_any(self.image.acls(), self.requester(), operation, kind)
    }

    /// What they may do to a resource, as bits by the number of the operation
    /// (`AuthHelper.authorizedOperations`).
    fn operations(&self, kind: ResourceKind, name: &str) -> i32 {
        let all = match kind {
            ResourceKind::Topic => allowed::TOPIC,
            ResourceKind::Group => allowed::GROUP,
            _ => allowed::CLUSTER,
        };
        let bit = |operation: &Operation| 1_i32 << operation.code();
        let requested = Operation::ALL.iter().filter(|operation| all & bit(operation) != 0);
        requested.filter(|o| self.decide_by_acls(**o, kind, name).allowed).map(bit).sum()
    }
}

impl Caller {
    /// Whether they may do it; everybody may where there is no authorizer.
    pub(crate) fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.access.as_ref().is_none_or(|access| access.may(operation, kind, name))
    }

    /// As [`Self::may`] for a topic. Where `brokers_need_it`, ClusterAction also allows it, unless
    /// an ACL denies it.
    pub(crate) fn may_as_client_or_broker(
        &self,
        operation: Operation,
        topic: &str,
        brokers_need_it: impl FnOnce() -> bool,
    ) -> bool {
        let Some(access) = &self.access else { return true };
        let decision = access.decide(operation, ResourceKind::Topic, topic);
        let is_undecided = !decision.allowed && !matches!(decision.why, Reason::Rule(_));
        if is_undecided
            && brokers_need_it()
            && access.decide(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER).allowed
        {
            return access.cluster(Operation::ClusterAction);
        }

        let action = (operation, ResourceKind::Topic, topic);
        audit::log_decision(access.requester(), action, &access.api, &decision);
        decision.allowed
    }

    /// Whether a list shows them this topic.
    pub(crate) fn can_see_topic(&self, name: &str) -> bool {
        self.access.as_ref().is_none_or(|access| access.can_see(ResourceKind::Topic, name))
    }

    /// Whether they may create this topic.
    pub(crate) fn may_create(&self, topic: &str) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.cluster_or_topic(Operation::Create, topic))
    }

    /// Whether they may delete this topic.
    pub(crate) fn may_delete(&self, topic: &str) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.cluster_or_topic(Operation::Delete, topic))
    }

    /// What they may do to a topic.
    pub(crate) fn topic_operations(&self, name: &str) -> i32 {
        let access = self.access.as_ref();
        access.map_or(allowed::TOPIC, |access| access.operations(ResourceKind::Topic, name))
    }

    /// What they may do to the cluster; nothing is shown to those who may not see it.
    pub(crate) fn cluster_operations(&self) -> i32 {
        self.access.as_ref().map_or(allowed::CLUSTER, |access| {
            match access.can_see(ResourceKind::Cluster, CLUSTER) {
                true => access.operations(ResourceKind::Cluster, CLUSTER),
                false => 0,
            }
        })
    }
}

/// Takes out of `list` what is not `allowed`.
fn take_denied<T>(list: &mut Vec<T>, allowed: impl FnMut(&T) -> bool) -> Vec<T> {
    let (left, denied) = take(list).into_iter().partition(allowed);
    *list = left;
    denied
}

/// Completes a response with what was denied, if anything was.
fn partly<A, T: Send + 'static>(
    denied: Vec<T>,
    complete: impl FnOnce(&mut A, Vec<T>) + Send + 'static,
) -> Verdict<A> {
    match denied.is_empty() {
        true => Verdict::Pass,
        false => Verdict::Partly(Box::new(|response| complete(response, denied))),
    }
}
