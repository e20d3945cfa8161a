//! Share groups (KIP-932): members are given partitions that others may have, too.
//!
//! `heartbeat` and `group` are as those of consumer groups, on the same index and timers
//! (`groups`). `state` decides what the share coordinators have to set up or to forget,
//! `state_driver` has them do it.
//!
//! Invariants: a group changes by its records alone. A partition is assigned only once the share
//! coordinator keeps state for it. Requests to the share coordinators are recorded first, so
//! that the next leader retries.
//!
//! Does not know records or their delivery: leaders of partitions do (`crate::share`).

pub mod calls;
pub(crate) mod group;
pub(crate) mod groups;
mod heartbeat;
pub mod records;
pub(crate) mod state;
pub(crate) mod state_driver;
