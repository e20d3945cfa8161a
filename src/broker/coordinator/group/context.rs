//! The context of one shard step: the time, the settings, and its effects. Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{
    calls::{Effect, Reply},
    classic::calls::{JoinReply, LeaveReply, Protocol, SyncReply},
    consumer::calls::ConsumerHeartbeatReply,
    offsets::calls::{CommitReply, DeleteOffsetsReply, FetchReply},
    records::Record,
    settings::Settings,
    share::calls::{AlterShareOffsetsReply, DeleteShareOffsetsReply, ShareHeartbeatReply},
    streams::calls::StreamsHeartbeatReply,
};
use crate::{
    base::{ErrorCode, Now},
    coordinator::runtime::calls::Token,
};

/// A step's inputs and outputs.
#[derive(Debug)]
pub(crate) struct GroupContext<'a> {
    pub(super) now: Now,
    pub(super) settings: &'a Settings,
    pub(super) out: &'a mut Vec<Effect>,
    /// What to append; the shard makes effects of it when the step ends.
    pub(super) appends: Vec<(Vec<Record>, AfterAppend)>,
}

impl GroupContext<'_> {
    pub(super) fn reply(&mut self, token: Token, reply: Reply) {
        self.out.push(Effect::Reply { token, reply });
    }

    pub(super) fn append(&mut self, records: Vec<Record>, then: AfterAppend) {
        self.appends.push((records, then));
    }
}

/// What waits for an append: it happens when the high watermark passes the append, or happens as a
/// failure when that cannot be had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AfterAppend {
    /// Nobody waits.
    Nothing,
    /// Offsets follow their deleted or restored topics. If that fails, it is tried again.
    FollowedTopics,
    /// These replies, or the error instead.
    Replies(Vec<(Token, Reply)>),
    /// The share coordinators can be sent the work of this number, and a heartbeat can get its
    /// reply.
    Initialize(u64, Option<(Token, Reply)>),
    /// The record of a new group; `token` is the JoinGroup that made it.
    Created { group: Arc<str>, token: Token },
    /// The leader's assignment of a generation.
    Assigned { group: Arc<str>, generation: i32, assignments: BTreeMap<Arc<str>, Bytes> },
    /// A static member's new member id.
    Replaced(Box<Replaced>),
}

/// A static member came back under a new member id while the group was stable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Replaced {
    pub(super) group: Arc<str>,
    pub(super) generation: i32,
    pub(super) instance_id: Arc<str>,
    pub(super) old_id: Arc<str>,
    pub(super) new_id: Arc<str>,
    /// The previous leader: sent to old clients, so that they do not assign.
    pub(super) old_leader: Option<Arc<str>>,
    pub(super) can_skip_assignment: bool,
    // To take it back.
    pub(super) old_protocols: Vec<Protocol>,
    pub(super) old_rebalance_timeout_ms: i32,
    pub(super) old_session_timeout_ms: i32,
}

impl Reply {
    /// The same kind of reply, saying that the request failed with `error`.
    pub(super) fn failed(self, error: ErrorCode) -> Self {
        match self {
            Self::Join(r) => Self::Join(JoinReply::error(r.member_id, error)),
            Self::Sync(_) => Self::Sync(SyncReply::error(error)),
            Self::Heartbeat(_) => Self::Heartbeat(error),
            Self::ConsumerHeartbeat(_) => {
                Self::ConsumerHeartbeat(ConsumerHeartbeatReply::error(error, None))
            }
            Self::Leave(_) => Self::Leave(LeaveReply::error(error)),
            Self::Commit(_) => Self::Commit(CommitReply::error(error)),
            Self::Fetch(_) => Self::Fetch(FetchReply::error(fetch_error(error))),
            Self::DeleteGroups(groups) => {
                Self::DeleteGroups(groups.into_iter().map(|(g, _)| (g, error)).collect())
            }
            Self::DeleteOffsets(_) => Self::DeleteOffsets(DeleteOffsetsReply::error(error)),
            Self::TopicsDeleted(_) => Self::TopicsDeleted(error),
            Self::EndTxn(_) => Self::EndTxn(error),
            Self::ShareHeartbeat(_) => {
                Self::ShareHeartbeat(ShareHeartbeatReply::error(error, None))
            }
            Self::AlterShareOffsets(_) => {
                Self::AlterShareOffsets(AlterShareOffsetsReply::error(error, None))
            }
            Self::DeleteShareOffsets(_) => {
                Self::DeleteShareOffsets(DeleteShareOffsetsReply::error(error, None))
            }
            Self::ShareOffsetsDeleted(_) => Self::ShareOffsetsDeleted(error),
            Self::StreamsHeartbeat(_) => {
                Self::StreamsHeartbeat(Box::new(StreamsHeartbeatReply::error(error, None)))
            }
            Self::DescribeTopology(_) => Self::DescribeTopology((error, None)),
            Self::ShareDeletions(groups) => Self::ShareDeletions(
                groups.into_iter().map(|(group, _)| (group, Err(error))).collect(),
            ),
        }
    }
}

/// Consumers before 3.9 know no `CoordinatorNotAvailable` in OffsetFetch
/// (`GroupCoordinatorService.handleOffsetFetchException`).
const fn fetch_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        e => e,
    }
}
