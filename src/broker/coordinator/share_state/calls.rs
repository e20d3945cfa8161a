//! What goes into a shard of share state and what comes out: calls, replies, effects. Synchronous.

use std::collections::BTreeSet;

use super::{
    persister::{ShareKey, ShareState, ShareSummary, ShareWrite},
    records::ShareRecord,
};
use crate::{
    base::{ErrorCode, Offset, Uuid},
    coordinator::runtime::calls::{Ticket, Token},
};

/// A request to one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareCall {
    /// A call on one share partition.
    Key {
        /// Which.
        key: ShareKey,
        /// Whether the metadata has that partition of that topic.
        exists: bool,
        /// The operation.
        op: ShareOp,
    },
    /// These topics are gone.
    TopicsDeleted(BTreeSet<Uuid>),
}

/// An operation on a share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareOp {
    /// InitializeShareGroupState.
    Initialize {
        /// The state epoch; lower ones are fenced from then on.
        state_epoch: i32,
        /// -1 if it is not known.
        start_offset: Offset,
    },
    /// ReadShareGroupState.
    Read {
        /// The epoch of the requesting leader; -1 if it is none.
        leader_epoch: i32,
    },
    /// WriteShareGroupState.
    Write(ShareWrite),
    /// DeleteShareGroupState.
    Delete,
    /// ReadShareGroupStateSummary.
    Summary {
        /// Of the requesting leader; it changes nothing.
        leader_epoch: i32,
    },
}

/// The reply to a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareReply {
    /// To all but the two below.
    Done(Result<(), ErrorCode>),
    /// To [`ShareOp::Read`].
    State(Result<ShareState, ErrorCode>),
    /// To [`ShareOp::Summary`].
    Summary(Result<ShareSummary, ErrorCode>),
}

impl ShareReply {
    /// The same kind of reply, saying that the request failed with `error`.
    #[must_use]
    pub fn failed(&self, error: ErrorCode) -> Self {
        match self {
            Self::Done(_) => Self::Done(Err(error)),
            Self::State(_) => Self::State(Err(error)),
            Self::Summary(_) => Self::Summary(Err(error)),
        }
    }

    /// Why it failed.
    #[must_use]
    pub const fn error(&self) -> Option<ErrorCode> {
        match self {
            Self::Done(Err(error)) | Self::State(Err(error)) | Self::Summary(Err(error)) => {
                Some(*error)
            }
            Self::Done(Ok(())) | Self::State(Ok(_)) | Self::Summary(Ok(_)) => None,
        }
    }

    /// As the reply to what changes state.
    pub(crate) fn done(self) -> Result<(), ErrorCode> {
        match self {
            Self::Done(done) => done,
            other => unreachable!("a call was answered with {other:?}"),
        }
    }

    /// As the reply to [`ShareOp::Read`].
    pub(crate) fn state(self) -> Result<ShareState, ErrorCode> {
        match self {
            Self::State(state) => state,
            other => unreachable!("a call was answered with {other:?}"),
        }
    }

    /// As the reply to [`ShareOp::Summary`].
    pub(crate) fn summary(self) -> Result<ShareSummary, ErrorCode> {
        match self {
            Self::Summary(summary) => summary,
            other => unreachable!("a call was answered with {other:?}"),
        }
    }
}

impl ShareOp {
    /// The reply that rejects this.
    #[must_use]
    pub const fn refused(&self, error: ErrorCode) -> ShareReply {
        match self {
            Self::Initialize { .. } | Self::Write(_) | Self::Delete => ShareReply::Done(Err(error)),
            Self::Read { .. } => ShareReply::State(Err(error)),
            Self::Summary { .. } => ShareReply::Summary(Err(error)),
        }
    }
}

/// What a shard wants done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareEffect {
    /// Append these records as one batch, and say what came of it at once.
    Append {
        /// To be named in the reply.
        ticket: Ticket,
        /// At least one.
        records: Vec<ShareRecord>,
    },
    /// Reply to the caller.
    Reply {
        /// Who.
        token: Token,
        /// With what.
        reply: ShareReply,
    },
    /// Nothing below this offset is needed any more, and what took its place is committed.
    Prune(Offset),
}
