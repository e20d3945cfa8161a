//! Committed offsets of classic and consumer groups (`OffsetMetadataManager`).
//!
//! `commits` are offsets that count, `transactions` those that wait for the end of a transaction,
//! `expiry` says how long they live.
//!
//! Invariants: which of two commits of a partition is newer follows from the order of their
//! records. An offset that is pending keeps its group, and is neither expired nor returned to a
//! fetch of stable ones.
//!
//! Does not know members: groups say which commits are let in, and which topics are read.

pub mod calls;
pub(crate) mod commits;
pub mod deleted;
pub mod expiry;
pub(crate) mod transactions;
