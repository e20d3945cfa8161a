//! The API table, handlers, forwarding to the controller: what a broker does for its clients,
//! and a controller for those who call it directly. Each request is one row of `api::ROWS`.
//!
//! # Decisions
//! - After a retriable produce error, the producer's later in-flight batches on that connection get
//!   the same error, even if the cause has ended (`server/pipeline`). OUT_OF_ORDER_SEQUENCE_NUMBER
//!   would make librdkafka bump its epoch and resend in-doubt records of other partitions, as
//!   duplicates.

pub mod api;
mod audit;
pub mod backup;
mod budget;
pub mod client_metrics;
pub mod context;
mod controller;
pub mod dead_letters;
pub(crate) mod dispatch;
pub mod end_offsets;
mod forward;
mod guard;
pub mod hanging;
pub mod idle_offsets;
pub mod integrity;
pub mod issuers;
mod login;
mod manage;
pub mod members;
mod node_report;
mod offload;
mod overload;
pub(crate) mod pipeline;
pub mod producer_ids;
pub mod producer_queues;
pub mod requests;
mod safe_copy;
pub mod scheduling;
mod schemas;
pub(crate) mod throttle;
mod tier;
pub mod txn_verifier;
mod users;

pub use api::groups::TopicNames;
pub use context::Broker;
pub use controller::Controller;
pub use dispatch::Clients;
pub use requests::Requests;
