//! The state of share partitions, kept in `__share_group_state` (KIP-932,
//! `ShareCoordinatorShard.java`).
//!
//! `persister` is the port by which leaders of share partitions and the group coordinator reach it;
//! `persister_driver` finds the coordinator, here or on another broker, and speaks to that by
//! `requests`. `shard` keeps one partition of the topic; `batches` lays states over each other;
//! `driver` is what the runtime needs.
//!
//! Invariants: no reply, of reads too, leaves before all that it rests on is committed. A writer of
//! an older leader epoch or state epoch is rejected. Records below the oldest of all latest
//! snapshots are not needed.
//!
//! Does not know members or acknowledgements: it keeps what it is given.
//!
//! Known limit: each write of share state is a separate append.

mod batches;
pub mod calls;
pub mod driver;
pub mod persister;
pub mod persister_driver;
pub mod ports;
pub mod records;
mod requests;
pub mod settings;
pub mod shard;
