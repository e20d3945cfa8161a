//! The tools that carry data. Each stands on `client` and has a file; what they share:
//!
//! * `properties`: files, pairs and options in Kafka's order; `process`: runtime and signals.
//! * `input`, `lines`, `separator`: standard input as records; `formatter`, `deserializer`, `screen`: records as text.
//! * `payload`, `throttle`, `producer_stats`, `dates`, `metrics`: what the performance tools need.
//! * `idle`: what a console consumer does while no records come.
//! * `events`: the lines of the verifiable tools.

pub mod console_consumer;
pub mod console_producer;
pub mod console_share_consumer;
pub mod consumer_perf;
mod dates;
mod deserializer;
pub mod e2e_latency;
mod events;
mod formatter;
mod idle;
mod input;
mod lines;
mod metrics;
mod payload;
pub(crate) mod process;
pub mod producer_perf;
mod producer_stats;
mod properties;
pub(crate) mod screen;
mod separator;
pub(crate) mod serdes;
pub mod share_consumer_perf;
mod throttle;
pub mod verifiable_consumer;
pub mod verifiable_producer;
