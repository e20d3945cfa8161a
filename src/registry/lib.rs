//! The schema registry: Confluent's REST API over the log `_schemas`, in Confluent's record format.
//!
//! # One writer
//! An id that is given to two schemas makes records unreadable. Other registries elect a primary
//! beside the log, and a primary that does not know that it was replaced still writes. Here the log
//! decides. Each node builds a `store` from the committed records. `api` turns a request and a store
//! into a response and records, without I/O. `driver` forwards the records to the partition's leader,
//! which appends them only if its epoch and its log end are still those of that store. Otherwise the
//! node catches up and decides again. So:
//! - Every write was decided on all records before it, whichever node decided it.
//! - A response follows the commit, so an acknowledged id is on all in-sync replicas.
//! - The leader keeps no state of the registry: a failover loads nothing, and the leader need not
//!   serve the registry at all.
//!
//! # Reads
//! A schema never changes, so a known id is served from memory. All else first catches up with the
//! leader; a 404 also with the controller, in case that leader was replaced. What serializers need
//! is served from the last state while there is no leader.
//!
//! # Ids
//! Compaction can erase the highest id, so a counter is stored, in a `NOOP` record that other
//! registries ignore. A mirror, a backup or a recovered log may lack the last ids, which records of
//! other topics already have. So the counter names the log's lineage, and ids skip ahead when that has
//! changed, when another registry has left no counter, and after an import. After a mirror, a
//! restore or a recovery without the log, they begin far above those of any usual registry.
//!
//! A log can also lose records within one lineage. So every change has a counter, with the sum of
//! all contexts' counters, which compaction preserves. Ids skip ahead unless the last counter
//! accounts for the log: the sum is right, no placeholder for lost records follows, and this node
//! has never read a later counter. A log that merely ends early shows nothing. So ids also skip if
//! this node's files are a copy that is younger than the last record, and `node/loading` appends a
//! placeholder to the copy of a running node. Nothing reveals a block snapshot of all nodes: it would
//! also revert a witness in the metadata, and a skip at every start would use up the ids.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

mod access;
#[cfg(test)]
mod access_test;
mod api;
#[cfg(test)]
mod api_test;
mod contract;
pub mod document;
mod driver;
mod error;
mod ids;
mod limits;
mod metrics;
mod port;
mod records;
mod request;
mod store;
pub mod subject;
mod throttle_driver;
mod validation;
pub mod worker_driver;

pub use access::User;
pub use api::settings::LEVELS;
pub use driver::Registry;
pub use error::Error;
pub use limits::Limits;
pub use port::{Appended, Chunk, Position, SchemaLog, Server};
pub use request::{BODY_BYTES_MAX, Request};
pub use validation::Rejection;
use vltava_schema as schema;
use vltava_transport::{base, config, metadata, record, sched, security, telemetry};
