//! Transactions, kept in `__transaction_state` (`TransactionCoordinator.scala`; KIP-98, 360, 890).
//!
//! `state` is one transactional id: what may follow on what. `shard` keeps the ids of one
//! partition; calls that come while one is busy wait in `parked`. `driver` is what the runtime
//! needs, and `markers_driver` carries the end of a transaction to the leaders of its partitions.
//!
//! Invariants: an id has one change under way at a time, which is reported when it is committed.
//! A decided end is carried out until every partition has its marker, by the next leader if need
//! be.
//!
//! Does not know groups: their part in a transaction is a partition of `__consumer_offsets` like
//! others.

pub mod calls;
mod deleted;
mod deleted_driver;
pub mod driver;
pub mod gate;
mod gate_driver;
mod markers_driver;
mod parked;
pub mod ports;
pub(crate) mod recheck;
mod recheck_driver;
pub mod records;
pub mod settings;
pub mod shard;
mod state;
