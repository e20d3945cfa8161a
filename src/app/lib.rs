//! The server and the command line, and the other crates' modules under one root for the tests.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub(crate) use vltava_broker::sched;
#[cfg(any(test, feature = "sim"))]
pub use vltava_broker::testing;
pub use vltava_broker::{
    backup, base, config, controller, coordinator, log, metadata, net, os, pb, quorum, record,
    replica, security, server, share, telemetry, tier, wire,
};
pub use vltava_histcheck as histcheck;

pub mod cli;
pub mod http;
pub mod metrics;
pub mod node;
mod preflight;
mod recover;
mod restore;
pub(crate) mod takeover;
pub mod version;

/// The tools, the web console and the mirror.
pub mod tools {
    pub use vltava_console as page;
    pub(crate) use vltava_tools::releases;
    pub use vltava_tools::{
        args, contents, health_check, mirror, output, progress, schema, server_file,
    };
    pub(crate) use vltava_tools::{complete, doctor, scrub};
}
