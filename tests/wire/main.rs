//! Do peers see what Apache Kafka would show them? Messages, record batches, connections.

#[path = "../nodes/harness/authority.rs"]
mod authority;
mod connections;
mod encrypted;
mod messages;
mod records;
mod search;
