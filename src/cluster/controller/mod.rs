//! Cluster decisions: commands in, records and replies out. Synchronous but for the drivers.
//!
//! [`Core`] holds what only the active controller knows (sessions, an index over the image) and
//! decides; every decision writes records into a [`Draft`], which the driver proposes to the quorum.
//! Uses `base`, `config`, `metadata`, `quorum`, `pb`.
//!
//! # Metadata changes
//! 1. The handler sends a command through `controller/drivers/client_driver` to the active
//!    controller.
//! 2. In `controller/drivers/core_driver` each queued command writes records and a reply into a
//!    draft: the image plus pending changes. One draft is proposed at a time.
//! 3. `quorum/storage/log_store` writes and syncs, Raft commits, `quorum/machine` applies. Replies
//!    are sent.
//! 4. On every broker `node/publish` publishes the changes: to replicas, coordinators, configs, and
//!    last to the image that serves Metadata. So a broker never advertises itself as leader before
//!    it leads.

mod backlog;
mod balance;
mod brokers;
mod changes;
pub mod command;
mod configs;
mod context;
mod core;
mod defaults;
mod draft;
mod drivers;
mod features;
mod index;
mod partitions;
mod producer_ids;
mod retries;
mod schema;
mod security;
mod topics;

pub use balance::Policy;
pub use command::{ApiError, Command, Outcome, Reply};
pub use core::{Core, Settings, TopicDefaults};
pub use draft::Draft;
pub use drivers::lifecycle_driver::Granted;
pub use drivers::{
    client_driver::{ClientError, ControllerClient},
    core_driver::{ControllerDriver, ControllerHandle},
    lifecycle_driver::{BrokerLifecycle, BrokerSettings, BrokerState},
    registration_driver::{ControllerRegistration, ControllerSettings},
    release_driver::await_older_controller,
    service_driver,
    transport_driver::{ClientRequest, ControllerTransport},
};
pub use partitions::handover::{copies_left, required_copies};
pub use retries::Attempt;
pub use schema::{ConfigSchema, EffectiveConfig};
