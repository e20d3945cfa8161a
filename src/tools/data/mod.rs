//! The tools that carry data. Each stands on `client` and has a file; what they share:
//!
//! * `properties`: files, pairs and options in Kafka's order; `process`: runtime and signals.
//! * `input`, `lines`, `separator`: standard input as records; `formatter`, `deserializer`, `screen`: records as text.
//! * `payload`, `throttle`, `producer_stats`, `dates`, `metrics`: what the performance tools need.
//! * `idle`: what a console consumer does while no records come.
//! * `events`: the lines of the verifiable tools.

pub(super) mod console_consumer;
pub(super) mod console_producer;
pub(super) mod console_share_consumer;
pub(super) mod consumer_perf;
mod dates;
mod deserializer;
pub(super) mod e2e_latency;
mod events;
mod formatter;
mod idle;
mod input;
mod lines;
mod metrics;
mod payload;
pub(crate) mod process;
pub(super) mod producer_perf;
mod producer_stats;
mod properties;
pub(crate) mod screen;
mod separator;
pub(crate) mod serdes;
pub(super) mod share_consumer_perf;
mod throttle;
pub(super) mod verifiable_consumer;
pub(super) mod verifiable_producer;
