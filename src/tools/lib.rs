//! Kafka's command-line tools, and what all commands of the binary share: arguments and output.
//! A tool is a module with its clap `Arguments` and a function `run`.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub mod acls;
pub mod apply;
pub mod args;
pub mod client_metrics;
pub mod cluster;
pub mod complete;
pub mod config_file;
pub mod configs;
pub mod connect_topics;
pub mod consumer_groups;
pub mod contents;
pub mod data;
pub mod delegation_tokens;
pub mod delete_records;
pub mod doctor;
pub mod features;
pub mod get_offsets;
pub mod groups;
pub mod health_check;
pub mod leader_election;
pub mod log_dirs;
pub mod manage;
pub mod mirror;
pub mod output;
pub mod profile;
pub mod progress;
pub mod quorum;
pub mod reassign;
pub mod records;
pub mod releases;
pub mod safe_to_stop;
pub mod schemas;
pub mod scrub;
pub mod server_file;
pub mod share_groups;
pub mod short;
pub mod streams_groups;
pub mod topics;
pub mod transactions;

mod bootstrap;
mod local_client;
mod new_offsets;
mod table;
mod topics_describe;
mod when;

pub use records::line::value_in_line;
pub use vltava_client::coordinator_records as schema;
use vltava_client::{
    self as client, admin, base, config, metadata, net, os, record, security, wire,
};
