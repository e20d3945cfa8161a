//! Classic groups: members join, one of them assigns, all get the result (`ClassicGroup`).
//!
//! `group` is one group and `member` one of its members; `join` runs a rebalance, `sync` is what
//! members do in between; `shard` holds the groups and wakes them; `protocol` reads what consumers
//! say to each other inside the requests.
//!
//! Invariants: a JoinGroup or SyncGroup is parked until its phase ends, and completed once. A
//! generation's assignment is in the log before any member has it. A group lives in memory; its
//! record is a copy.
//!
//! Does not know what an assignment means: the group's leader, a client, makes it.

pub mod calls;
pub(crate) mod group;
mod join;
pub(crate) mod member;
pub(crate) mod protocol;
mod shard;
mod sync;
