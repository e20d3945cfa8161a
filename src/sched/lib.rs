//! Decides who runs, on which thread and with how much memory, so that overload slows those who
//! cause it.
//!
//! | work | where it runs | who waits at the bound | why the wait ends |
//! |---|---|---|---|
//! | Raft, heartbeats, leases, probes, health | the control runtime ([`threads`]) | nobody | |
//! | requests | the workers, in [`time_slice`]s | the top CPU users | slices are short |
//! | what cannot be sliced, or waits for a disk | a [`pool`] | connections with the longest jobs | jobs wait for no other job |
//! | large requests and responses | within the [`memory`] budget | those who claimed the most | a holder finishes, or is disconnected |
//!
//! A connection is a [`Flow`]. All three kinds of wait use one order, that of `fair`: between
//! principals first, and then between their connections. [`overload`] reports who waits for whom.
//!
//! Invariants:
//! - Without overload a small request enters no queue of this module.
//! - The control runtime takes no lock of a partition or a coordinator.
//! - Nobody waits for a budget while holding a part of it for the same request.
//!
//! Rejected alternatives:
//! - Thread priorities. A cgroup's CPU quota stops all threads at once, and a thread of low
//!   priority that holds a partition's lock delays all others.
//! - A request queue in front of handler threads, as in Kafka. Its two thread switches cost more
//!   than a small request, and it serves in order of arrival.
//! - Default quotas. Any fixed rate is too low for an idle broker, or too high for a busy one.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub mod cold;
mod fair;
mod flow;
pub mod memory;
pub mod overload;
pub mod pool;
pub mod threads;
pub mod time_slice;
mod usage;

use std::time::Duration;

use vltava_core::{base, config, os};

pub use self::flow::{Class, Client, Flow, Mute, OnClose};

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
