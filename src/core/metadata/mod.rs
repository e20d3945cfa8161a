//! Metadata records, image, delta and loader: the truth all nodes share. Synchronous. Uses `base`, `pb`.
//!
//! A record is a fact. [`Delta::replay`] is the only place that turns records into state; everything
//! else reads an [`Image`], whose clone costs nothing.
//!
//! # Decisions
//! - Persistent maps (`imbl`) for the image.

pub mod acls;
pub mod backup;
pub mod brokers;
pub mod configs;
pub mod credentials;
pub mod defaults;
pub mod delta;
pub mod features;
mod history;
pub mod hold;
pub mod image;
pub mod kept_markers;
pub mod listing;
pub mod loader;
pub mod management;
mod management_codec;
pub mod quotas;
pub mod receipts;
pub mod record;
mod record_codec;
pub mod reverts;
mod security_codec;
pub mod tiers;
pub mod topics;

pub use brokers::{BrokerRegistration, ControllerRegistration, Endpoint, VersionRange};
pub use configs::{ConfigResource, ResourceType};
pub use delta::{Delta, PartitionDiff, ReplayError};
pub use history::History;
pub use image::{Image, Position};
pub use loader::{Loader, Update};
pub use record::{Record, RecordError};
pub use topics::{LeaderRecoveryState, PartitionRegistration, Topic};
