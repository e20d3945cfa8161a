//! Cluster decisions: commands in, records and replies out. Synchronous but for the drivers.
//!
//! [`Core`] holds what only the active controller knows (sessions, an index over the image) and
//! decides; every decision writes records into a [`Draft`], which the driver proposes to the quorum.
//! Uses `base`, `config`, `metadata`, `quorum`, `pb`.

mod backlog;
mod balance;
mod brokers;
mod changes;
pub mod command;
mod configs;
mod core;
mod draft;
mod drivers;
mod features;
mod index;
mod partitions;
mod producer_ids;
mod schema;
mod security;
mod topics;
mod turn;

pub use balance::{Policy, VoterState, Voters};
pub use command::{Command, Outcome, Refusal, Reply};
pub use core::{Core, Settings, TopicDefaults};
pub use draft::Draft;
#[doc(hidden)]
pub use drivers::lifecycle_driver::Granted;
pub use drivers::{
    carrier_driver::{Carrier, ClientRequest},
    client_driver::{ClientError, ControllerClient},
    core_driver::{ControllerDriver, ControllerHandle},
    lifecycle_driver::{BrokerLifecycle, BrokerSettings, BrokerState},
    registration_driver::{ControllerRegistration, ControllerSettings},
    service_driver,
};
pub use schema::{ConfigSchema, EffectiveConfig};
