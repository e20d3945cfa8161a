//! What a cluster has, as lines that are the same in Apache Kafka and in Vltava.

use std::fmt;

use super::{
    ConfigResource, ResourceType,
    acls::Acl,
    quotas::{Limit, QuotaEntity},
};
use crate::{
    base::Uuid,
    config::{keys::Key, load},
};

/// One thing of a cluster.
#[derive(Debug, Clone, Copy)]
pub enum Resource<'a> {
    /// A topic: name, id, and how many partitions it has.
    Topic(&'a str, Uuid, usize),
    /// A key that is set, and its value.
    Setting(&'a ConfigResource, &'a str, &'a str),
    /// A user, who has a password by the mechanism of this name, with so many iterations.
    User(&'a str, &'a str, u32),
    /// A rule on who may do what.
    Acl(&'a Acl),
    /// A limit of some clients by its key.
    Quota(&'a QuotaEntity, &'a str, Limit),
    /// The id of a delegation token, and its owner.
    Token(&'a str, &'a str),
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Topic(name, id, partitions) => {
                write!(f, "topic {name} {id}, {partitions} partitions")
            }
            Self::Setting(resource, key, value) => {
                // Secrets are not shown, and what a broker does not know may be one.
                let is_secret = resource.kind == ResourceType::Broker
                    && load::key_of(key).is_none_or(Key::is_sensitive);
                write!(f, "setting {resource} {key}={}", if is_secret { "" } else { value })
            }
            Self::User(name, mechanism, iterations) => {
                write!(f, "user {name} {mechanism}, {iterations} iterations")
            }
            Self::Acl(acl) => write!(f, "acl {acl}"),
            Self::Quota(entity, key, limit) => write!(f, "quota {entity:?} {key}={limit:?}"),
            Self::Token(id, owner) => write!(f, "token {id} of {owner}"),
        }
    }
}
