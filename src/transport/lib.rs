//! Connections and their security: listeners, peers, TLS, SASL and the authorizer.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

#[cfg(any(test, feature = "sim"))]
pub use vltava_core::testing;
pub use vltava_core::{base, config, log, metadata, os, pb, record, telemetry, wire};
pub use vltava_sched as sched;

pub mod net;
pub mod security;
