//! Share partitions of the partitions that this broker leads (KIP-932): which records each share
//! group has acquired, given back or finished with, and the share sessions of its members.
//!
//! One partition as one share group consumes it is a [`partition::SharePartition`]: a pure machine
//! over runs of records with one delivery state (`runs`). It acquires (`acquire`), takes
//! acknowledgements (`acknowledge`), and gives what changed as [`ShareWrite`]s, which the driver
//! takes to the share coordinator through [`SharePersister`]. `session` knows what members fetch.
//! `table_driver` loads share partitions when they are first fetched from
//! (`load_driver`), lets locks expire, and lets go of what is led no longer; `fetch_driver` has
//! `replica` read logs, and acquires. What is given up goes to the group's dead-letter queue first
//! (`dead_letters`).
//!
//! May use `base`, `config`, `record`, `wire`, `log`, `metadata`, `net`, `controller`, `replica`,
//! `coordinator`. Files named `*driver` may wait.
//!
//! [`ShareWrite`]: crate::coordinator::share_state::persister::ShareWrite
//! [`SharePersister`]: crate::coordinator::share_state::persister::SharePersister

pub mod acknowledge;
pub mod acquire;
pub mod batches;
pub mod dead_letters;
pub mod fetch_driver;
mod load_driver;
pub mod partition;
#[cfg(test)]
mod partition_model_test;
#[cfg(test)]
mod partition_test;
pub mod removed_partitions;
mod runs;
pub(crate) mod session;
pub mod settings;
mod stats;
pub(crate) mod table_driver;

pub use table_driver::{Permits, SharePartitions};
