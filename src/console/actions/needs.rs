//! Which forms a user is offered. It spares them a form that would be denied; the brokers and the
//! registry still decide. Synchronous.

use crate::{
    Viewer,
    metadata::acls::{CLUSTER, Operation, ResourceKind},
};

#[derive(Clone, Copy)]
pub(super) enum Needs {
    Cluster(Operation),
    /// One of these on the topic.
    Topic(&'static [Operation]),
    Group(Operation),
    /// On the topic that the subject follows.
    Subject(Operation),
    /// On the topic, or else on the cluster.
    TopicOrCluster(Operation),
    /// Write on some topic, to copy records to.
    Target,
}

impl Needs {
    /// `values` are those of the link. If it names no resource, a permission on any is enough.
    pub(super) fn are_met(self, viewer: &Viewer, values: &[(&str, &str)]) -> bool {
        let named = |field| values.iter().find(|(name, _)| *name == field).map(|(_, value)| *value);
        let may = |operation, kind, name: Option<&str>| match name {
            Some(name) => viewer.may(operation, kind, name),
            None => viewer.may_on_any(operation, kind),
        };
        let on_cluster = |operation| viewer.may(operation, ResourceKind::Cluster, CLUSTER);
        let on_topic = |operation| may(operation, ResourceKind::Topic, named("topic"));

        match self {
            Self::Cluster(operation) => on_cluster(operation),
            Self::Topic(operations) => operations.iter().copied().any(on_topic),
            Self::Group(operation) => may(operation, ResourceKind::Group, named("group")),
            Self::Subject(operation) => {
                let topic = named("subject").map(|name| {
                    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
                    topic.unwrap_or(name)
                });
                may(operation, ResourceKind::Topic, topic)
            }
            Self::TopicOrCluster(operation) => on_topic(operation) || on_cluster(operation),
            Self::Target => may(Operation::Write, ResourceKind::Topic, None),
        }
    }
}
