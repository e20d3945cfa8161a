//! Why work on the bucket has failed, by what the caller does about it.

use crate::net::bucket::StoreError;

/// Why this broker may not write to the bucket.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotOwner {
    /// The check will pass by itself.
    #[error(
        "uploads wait until it is certain that no copy of this cluster is using the bucket, which \
         takes about 30 s after a restart of all brokers"
    )]
    Waiting,
    /// With the cause and the fix.
    #[error("{0}")]
    Denied(String),
}

/// Why a step that changes the bucket, or its record in the metadata, has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The check of the owner has not passed.
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
    /// The controller has rejected a change because another came first.
    #[error("{0}")]
    Conflict(String),
    /// Callers only report it. A write or a commit may have taken effect.
    #[error("{0}")]
    Failed(String),
}

impl TierError {
    /// Whether the step only waits for the check of the owner, which is no failure to report.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        matches!(self, Self::NotOwner(NotOwner::Waiting))
    }
}

impl From<StoreError> for TierError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<String> for TierError {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

impl From<&str> for TierError {
    fn from(message: &str) -> Self {
        Self::Failed(message.to_owned())
    }
}
