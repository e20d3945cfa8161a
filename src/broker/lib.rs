//! What a broker does: replicas, coordinators, share groups, and responses to clients.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

#[cfg(any(test, feature = "sim"))]
pub use vltava_cluster::testing;
pub use vltava_cluster::{
    base, config, controller, log, metadata, net, os, pb, quorum, record, sched, security,
    telemetry, wire,
};

pub mod backup;
pub mod coordinator;
pub mod replica;
pub mod server;
pub mod share;
pub mod tier;
