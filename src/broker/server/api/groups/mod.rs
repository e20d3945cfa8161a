//! Groups and their offsets, as clients see them. Each API is a method of [`Coordinators`] from the
//! wire's request to the wire's response, which needs no broker, and a handler that adds what only the
//! broker knows: topics, features, authorized operations.
//!
//! Everything that is about wire structs and API versions ends here: the coordinator is handed calls,
//! and gives replies. Topics are resolved on the way: what the client may not see, or what does not
//! exist, never reaches a group.

pub(crate) mod admin;
pub(crate) mod classic;
pub(crate) mod consumer;
pub(crate) mod find;
pub(crate) mod offsets;
mod recreated;
pub(crate) mod share;
pub(crate) mod share_offsets;
pub(crate) mod streams;
pub(crate) mod topologies;
pub(crate) mod txn_offsets;

use std::sync::Arc;

use crate::{
    base::{ErrorCode, PartitionId, Uuid},
    coordinator::{
        Client, Coordinators,
        group::{calls::TopicFilter, shard::Shard},
    },
    metadata::{
        Image,
        acls::{Operation, ResourceKind},
    },
    server::context::Caller,
};

/// The topic that keeps groups and their offsets.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Topics as one request may see them: the error is what the client shall get for the topic.
pub trait TopicNames: Send + Sync {
    /// The id of topic `name`.
    ///
    /// # Errors
    /// `UnknownTopicOrPartition`, `TopicAuthorizationFailed`.
    fn id_of(&self, name: &str) -> Result<Uuid, ErrorCode>;

    /// The name of topic `id`.
    ///
    /// # Errors
    /// `UnknownTopicId`, `TopicAuthorizationFailed`.
    fn name_of(&self, id: Uuid) -> Result<Arc<str>, ErrorCode>;

    /// Whether topic `name` has partition `partition`.
    fn has_partition(&self, name: &str, partition: PartitionId) -> bool;
}

/// Topics as the image has them, and as far as the caller may do `operation` to them.
struct Names<'a> {
    image: Arc<Image>,
    caller: &'a Caller,
    operation: Operation,
}

impl Names<'_> {
    fn check(&self, name: &str) -> Result<(), ErrorCode> {
        match self.caller.may(self.operation, ResourceKind::Topic, name) {
            true => Ok(()),
            false => Err(ErrorCode::TopicAuthorizationFailed),
        }
    }
}

impl TopicNames for Names<'_> {
    fn id_of(&self, name: &str) -> Result<Uuid, ErrorCode> {
        self.check(name)?;
        self.image.topics().id_of(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn name_of(&self, id: Uuid) -> Result<Arc<str>, ErrorCode> {
        let topic = self.image.topics().by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        self.check(&topic.name)?;
        Ok(Arc::clone(&topic.name))
    }

    fn has_partition(&self, name: &str, partition: PartitionId) -> bool {
        self.image.topics().by_name(name).is_some_and(|t| t.partition(partition).is_some())
    }
}

impl Coordinators {
    /// What `look` finds of the group `id`, which has to be of this `kind`.
    ///
    /// # Errors
    /// A code, and what is said of a group that is not there.
    fn found<T>(
        &self,
        id: &str,
        kind: &str,
        look: impl FnOnce(&Shard) -> Option<T>,
    ) -> Result<T, (ErrorCode, Option<String>)> {
        if id.is_empty() {
            return Err((ErrorCode::InvalidGroupId, None));
        }
        let found = self.inspect(self.partition_of(id), |shard| {
            look(shard).ok_or_else(|| shard.no_such_group(id, kind))
        });
        match found {
            Ok(found) => found.map_err(|why| (ErrorCode::GroupIdNotFound, Some(why))),
            Err(error) => Err((error, None)),
        }
    }
}

/// Who sends a request, as group descriptions show it.
pub(crate) fn client(caller: &Caller) -> Client {
    let client = Client::new(Arc::clone(&caller.client_id), Arc::clone(&caller.host));
    let topic_filter = caller.access.as_ref().map(|access| TopicFilter::of(access.topic_filter()));
    Client { topic_filter: topic_filter.unwrap_or_default(), ..client }
}

/// A text that may be absent, as groups keep it.
fn text(text: Option<String>) -> Option<Arc<str>> {
    text.map(Into::into)
}
