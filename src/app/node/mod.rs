//! A node from start to stop: identity, log directories, quorum, broker, listeners, signals, and
//! the order in which metadata is published.

mod apply_driver;
mod boot;
mod broker;
mod buffering;
mod certificates;
mod dirs;
#[cfg(test)]
mod dynamic_test;
pub(crate) mod identity;
mod isolation_driver;
mod issuers_driver;
mod leader_tasks;
pub mod loading;
mod mirror;
mod moved;
pub mod offsets_log;
mod publish;
mod registry_driver;
mod report_driver;
mod schema;
mod selftest;
mod share_broker;
mod shutdown;
mod signals;
mod sockets;
pub(crate) mod tier_driver;
mod txn_broker;
mod usage_driver;
mod watchers;
mod witness_driver;

pub(crate) use boot::NodeError;
pub(crate) use boot::run;
