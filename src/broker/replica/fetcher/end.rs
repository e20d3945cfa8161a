//! Why a fetcher's conversation with its leader ends.

use crate::{
    base::ErrorCode,
    net::NetError,
    wire::{DecodeError, EncodeError},
};

#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    #[error("the fetcher is stopped")]
    Stopped,
    #[error("the leader moved or restarted, or this broker re-registered")]
    Moved,
    #[error(transparent)]
    Net(#[from] NetError),
    #[error("failed to decode the response: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("failed to encode the request: {0}")]
    Unwritable(#[from] EncodeError),
    #[error("the leader returned {0:?}")]
    Rejected(ErrorCode),
}
