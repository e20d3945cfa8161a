//! The metadata quorum and the controller.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

#[cfg(any(test, feature = "sim"))]
pub use vltava_transport::testing;
pub use vltava_transport::{
    base, config, log, metadata, net, os, pb, record, sched, security, telemetry, wire,
};

pub mod controller;
pub mod quorum;
