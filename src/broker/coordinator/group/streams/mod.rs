//! Streams groups (KIP-1071): the coordinator knows an application's topology, has its internal topics
//! made, and shares its tasks out.
//!
//! `topology` decides what the topology needs of the cluster's topics. `heartbeat` takes a heartbeat
//! through its steps, on the same index and timers as consumer groups: `target` (the target of all, by
//! `assignor` and `warmups`), `reconcile` (the member's next step towards it) and `response`.
//! `group` and `member` are the state, `groups` what a shard does with them beside, `commits` says
//! which offsets are let in, `descriptions` keeps what applications say of their topologies.
//!
//! Invariants: a group changes by its records alone. An active task is given to nobody before the
//! process that had it has given it back. A process has a task in one role at most.
//!
//! Does not know how topics are made, nor who may make them: it only says which are missing.

pub(crate) mod assignor;
pub mod calls;
pub(in crate::coordinator::group) mod commits;
mod descriptions;
pub(crate) mod group;
pub(crate) mod groups;
mod heartbeat;
pub(crate) mod member;
mod reconcile;
pub mod records;
#[cfg(test)]
mod records_test;
mod response;
mod target;
pub mod topology;
mod warmups;
