//! Commits to a topic that was deleted and created again.
//!
//! A running consumer keeps its position, and commits it by topic name, so the group would skip as
//! many records of the new topic. Nobody can have read beyond the end of a log: a member's first
//! commit to each partition of such a topic is compared with that end.
//!
//! Commits without membership pass, because tools and mirrors set offsets ahead of the records.
//! Other topics cost one look-up in the deleted topics that are kept for undelete.

use std::{collections::BTreeMap, sync::Arc};

use super::offsets::Topics;
use crate::{
    base::{ErrorCode, Offset},
    coordinator::group::offsets::calls::{CommitCall, CommitPartition, CommitTopic},
    server::{
        context::Broker,
        end_offsets::{self, Ends, Name},
    },
};

/// Moves the offsets of an earlier topic from `call` to the `results` that are already known.
pub(super) async fn reject_stale(broker: &Broker, call: &mut CommitCall, results: &mut Topics) {
    let unproven = first_commits(broker, call);
    if unproven.is_empty() {
        return;
    }
    // Boxed, as it would enlarge the future of every commit.
    let ends = Box::pin(end_offsets::latest(broker, unproven, end_offsets::TIMEOUT)).await;

    // The call has the partitions that lack a result, in the same order.
    let codes = results.iter_mut().flat_map(|(_, _, codes)| codes);
    let mut undecided = codes.map(|(_, code)| code).filter(|code| code.is_none());
    for CommitTopic { name, partitions, .. } in &mut call.topics {
        partitions.retain(|p| {
            let error = rejection(&ends, &(Arc::clone(name), p.partition), p.offset);
            if let Some(code) = undecided.next() {
                *code = error;
            }
            error.is_none()
        });
    }
    call.topics.retain(|topic| !topic.partitions.is_empty());
}

/// The partitions of recreated topics in `call` on which the group has made no progress yet.
fn first_commits(broker: &Broker, call: &CommitCall) -> Vec<Name> {
    let mut found = Vec::new();
    if call.generation < 0 {
        return found;
    }

    let image = broker.image();
    for topic in &call.topics {
        let mut earlier = image.management().kept_markers().formerly(&topic.name);
        if earlier.all(|(id, _)| id == topic.topic_id) {
            continue;
        }
        // A broker that is not the coordinator rejects the whole commit.
        let first = broker.groups.inspect(broker.groups.partition_of(&call.group), |shard| {
            let is_first = |p: &&CommitPartition| {
                p.offset > 0 && !shard.has_progress(&call.group, topic, p.partition)
            };
            let first = topic.partitions.iter().filter(is_first);
            first.map(|p| (Arc::clone(&topic.name), p.partition)).collect::<Vec<_>>()
        });
        found.extend(first.unwrap_or_default());
    }
    found.sort_unstable();
    found.dedup();
    found
}

fn rejection(ends: &BTreeMap<Name, Ends>, partition: &Name, offset: Offset) -> Option<ErrorCode> {
    match *ends.get(partition)? {
        // Not retriable: a retry would succeed once the new log is long enough.
        Ok(end) => (offset > end).then_some(ErrorCode::OffsetOutOfRange),
        // This broker may never learn the end, and the group must still be able to commit.
        Err(ErrorCode::TopicAuthorizationFailed) => None,
        // One that every client retries without rediscovering the coordinator.
        Err(_) => Some(ErrorCode::CoordinatorLoadInProgress),
    }
}
